"""A rolling update from the last release to this build, under load. `cargo xtask prove "rolling update"` builds that release."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import threading
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from daemons import Member, by_sql, three_members  # noqa: F401 - a fixture
from hold import until
from stream_steps import column, sealed, troubles

RELEASED = os.environ.get("LOGHOLD_RELEASED_BINARY", "")
__test__ = bool(RELEASED)

BATCH = 20
PARTITIONS = 3
HTTP_SENDERS = 4
# Each step of the update serves at least this many records by each protocol.
RECORDS_PER_STEP = 5_000


class Load:
    """HTTP senders and a Kafka producer that know both servers, and retry as the manual asks."""

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        self.brokers = ",".join(f"127.0.0.1:{member.kafka}" for member in members)
        self.ids: dict[int, int] = {}
        """The number in each acknowledged record of `events`, by the record's id."""
        self.offsets: dict[tuple[int | None, int | None], bytes | None] = {}
        """Each acknowledged value of `orders`, by its partition and offset."""
        self._batches = itertools.count()
        self._ending = threading.Event()
        self._senders: list[concurrent.futures.Future[None]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with concurrent.futures.ThreadPoolExecutor(HTTP_SENDERS + 1) as threads:
            self._senders = [threads.submit(self._append) for _ in range(HTTP_SENDERS)] + [threads.submit(self._produce)]
            try:
                yield
            finally:
                self._ending.set()
        for sender in self._senders:
            sender.result()

    def wait_for_progress(self) -> None:
        ids, offsets = len(self.ids) + RECORDS_PER_STEP, len(self.offsets) + RECORDS_PER_STEP

        def has_progressed() -> bool:
            for sender in self._senders:
                if sender.done():
                    sender.result()
            return len(self.ids) >= ids and len(self.offsets) >= offsets

        until(has_progressed, "appends are acknowledged", 120)

    def _append(self) -> None:
        while not self._ending.is_set():
            self._append_batch(next(self._batches))

    def _append_batch(self, batch: int) -> None:
        numbers = range(batch * BATCH, (batch + 1) * BATCH)
        body = json.dumps([{"n": number, "message": f"request {number} is done"} for number in numbers])
        servers = itertools.cycle(self.members if batch % 2 else reversed(self.members))
        first = until(lambda: try_append(next(servers), body, f"batch-{batch}"), f"batch {batch} is acknowledged", 60)
        for record, number in enumerate(numbers, first):
            assert self.ids.setdefault(record, number) == number, f"the id {record} was given twice"

    def _produce(self) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            assert error is None, error
            assert self.offsets.setdefault((message.partition(), message.offset()), message.value()) == message.value()

        producer = Producer({"bootstrap.servers": self.brokers, "enable.idempotence": True, "reconnect.backoff.max.ms": 500, "log_level": 0})
        numbers = itertools.count()
        while not self._ending.is_set():
            for number in itertools.islice(numbers, 5 * BATCH):
                producer.produce("orders", json.dumps({"n": number}), partition=number % PARTITIONS, on_delivery=delivered)
            assert producer.flush(60) == 0


def try_append(member: Member, body: str, key: str) -> int | None:
    """Returns the first id, or nothing if the request has to be retried."""
    with contextlib.closing(http.client.HTTPConnection(member.address, timeout=60)) as connection:
        try:
            connection.request("POST", "/v1/streams/events/records", body, {"Idempotency-Key": key})
            response = connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException):
            return None
    if response.status in (502, 503):
        return None
    assert response.status in (200, 201), text
    return int(json.loads(text)["first"])


def consume(brokers: str) -> dict[tuple[int | None, int | None], bytes | None]:
    values = {}
    with contextlib.closing(Consumer({"bootstrap.servers": brokers, "group.id": "audit", "enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition("orders", partition, 0) for partition in range(PARTITIONS)])
        ended = set()
        while len(ended) < PARTITIONS:
            message = consumer.poll(60)
            assert message is not None
            if error := message.error():
                assert error.name() == "_PARTITION_EOF", error
                ended.add(message.partition())
            else:
                values[message.partition(), message.offset()] = message.value()
    return values


@pytest.mark.parametrize("ack", ["disk", "bucket"])
def test_a_rolling_update_keeps_each_acknowledged_record_once(members: list[Member], binary: pathlib.Path, ack: str) -> None:
    owner, standby, _ = members
    options = ("--ack", ack, "--seal-after", "2s")
    for member in (owner, standby):
        member.binary = pathlib.Path(RELEASED)
        member.join(*options)
    load = Load([owner, standby])
    admin = AdminClient({"bootstrap.servers": load.brokers, "log_level": 0})
    admin.create_topics([NewTopic("orders", PARTITIONS)])["orders"].result(30)

    with load.running():
        load.wait_for_progress()
        # The last restart makes the first owner open its old directory with this build.
        for member, successor in ((standby, owner), (owner, standby), (standby, owner)):
            member.stop()
            successor.until_role("owner")
            member.binary = binary
            member.join(*options)
            assert member.role() == "standby"
            load.wait_for_progress()

    print(f"acknowledged: {len(load.ids):,} records by HTTP, and {len(load.offsets):,} by Kafka")
    assert consume(load.brokers) == load.offsets
    sealed(owner)
    assert by_sql(owner, "SELECT _record, n FROM events ORDER BY 1") == [{"_record": record, "n": number} for record, number in sorted(load.ids.items())]
    assert sorted(column(owner, "default.events", "n")) == sorted(load.ids.values())
    assert sorted(column(owner, "default.orders", "n")) == list(range(len(load.offsets)))
    assert troubles(owner) == []
