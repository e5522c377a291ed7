"""librdkafka's consumers and its admin client with the consumer protocol (KIP-848), and with a compacted topic."""

import contextlib
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, ConsumerGroupState, ConsumerGroupType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from hold import RUN_SECONDS_MAX, until
from kafka_client import BROKER, member, send, take
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import sealed

PARTITIONS = 12
SETTINGS = BROKER | {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest", "reconnect.backoff.max.ms": 2000}


def create(name: str, partitions: int, config: dict[str, str] | None = None) -> None:
    admin = AdminClient(BROKER)
    admin.create_topics([NewTopic(name, partitions, 1, config=config or {})])[name].result(RUN_SECONDS_MAX)


class Group:
    """Consumers that are polled in turn, and never hold a partition together."""

    def __init__(self) -> None:
        self.members: list[Consumer] = []
        self.received: set[int] = set()
        self.sent = 0

    def join(self, topic: str = "t") -> None:
        self.members.append(Consumer(SETTINGS))
        self.members[-1].subscribe([topic])

    def poll(self) -> list[int]:
        for consumer in self.members:
            self.received.update(int(message.value() or b"") for message in consumer.consume(100, 0.05) if not message.error())
        held = [(one.topic, one.partition) for consumer in self.members for one in consumer.assignment()]
        assert len(held) == len(set(held)), "two members hold a partition"
        return [len(consumer.assignment()) for consumer in self.members]

    def expect(self, shares: list[int]) -> None:
        until(lambda: self.poll() == shares, f"the members hold {shares} partitions")
        send("t", *({"value": b"%d" % (self.sent + n), "partition": n} for n in range(PARTITIONS)))
        self.sent += PARTITIONS
        until(lambda: self.poll() == shares and len(self.received) == self.sent, "every record is received")


@pytest.fixture(name="group")
def empty_group() -> Iterator[Group]:
    group = Group()
    yield group
    for consumer in group.members:
        consumer.close()


@pytest.mark.waits
def test_members_share_partitions_through_joins_a_kill_and_a_failover(idle: Daemon, group: Group) -> None:
    (idle.place / "store").mkdir()
    options = ("--seal-after", "1s", "--store", f"file://{idle.place}/store")
    idle.serve(*options)
    create("t", PARTITIONS)
    for shares in [12], [6, 6], [4, 4, 4]:
        group.join()
        group.expect(shares)
    idle.kill()
    idle.serve(*options)
    group.members.pop(0).close()
    group.expect([6, 6])

    sealed(idle)
    idle.kill()
    idle.serve(*options, "--take-over", directory="other")
    group.join()
    group.expect([4, 4, 4])
    while group.members:
        group.members.pop().close()


def test_a_pattern_gets_new_topics_and_the_admin_client_describes_the_group(daemon: Daemon, group: Group) -> None:
    create("t", PARTITIONS)
    group.join("^t.*")
    group.expect([PARTITIONS])
    create("t2", 2)
    create("other", 1)
    group.expect([PARTITIONS + 2])

    admin = AdminClient(BROKER)
    [listed] = admin.list_consumer_groups(states={ConsumerGroupState.STABLE}).result(RUN_SECONDS_MAX).valid
    assert (listed.group_id, listed.type) == ("g", ConsumerGroupType.CONSUMER)
    assert admin.list_consumer_groups(states={ConsumerGroupState.EMPTY}).result(RUN_SECONDS_MAX).valid == []
    [described] = admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).members
    assert len(described.assignment.topic_partitions) == PARTITIONS + 2
    group.members.pop().close()


def test_an_empty_group_changes_its_protocol_and_keeps_its_offsets(daemon: Daemon, group: Group) -> None:
    create("t", PARTITIONS)
    send("t", {"value": b"-1", "partition": 0})
    with member("g", "t") as classic:
        take(classic, 1)
        with contextlib.closing(Consumer(SETTINGS)) as refused:
            refused.subscribe(["t"])
            message = refused.poll(RUN_SECONDS_MAX)
            assert message is not None and "group" in str(message.error()).lower()
    group.join()
    group.expect([PARTITIONS])
    assert -1 not in group.received
    group.members.pop().close()


@pytest.mark.waits
def test_a_compacted_topic_serves_its_last_values_from_its_base_also_in_a_backup(idle: Daemon) -> None:
    idle.serve("--seal-after", "1s")
    create("t", 3, {"cleanup.policy": "compact"})
    now = int(time.time() * 1000)
    send("t", *({"key": f"k{n % 400}", "value": b"%8000d" % n, "partition": n % 2, "timestamp": now - abs(n - 900)} for n in range(1200)))
    send("t", {"key": "k0", "value": None, "partition": 0, "timestamp": 1})
    until(lambda: idle.ask("/v1/streams/t")["first"] > 1 and idle.open("/v1/streams/t/records").read().count(b"\n") == 400, "only the last values are left")
    send("t", {"key": "k1", "value": b"1", "partition": 1, "timestamp": 1})
    expected = sorted([(n % 2, n // 2, b"%8000d" % n) for n in range(801, 1200)] + [(0, 600, b""), (1, 600, b"1")])

    def check() -> None:
        with contextlib.closing(Consumer(SETTINGS | {"enable.auto.commit": False})) as consumer:
            consumer.subscribe(["t"])
            assert sorted((one.partition(), one.offset(), one.value() or b"") for one in take(consumer, len(expected))) == expected
        admin = AdminClient(BROKER)
        for spec, offset in (OffsetSpec.earliest(), 0), (OffsetSpec.max_timestamp(), 450), (OffsetSpec.for_timestamp(now - 10), 445):
            [found] = admin.list_offsets({TopicPartition("t", 0): spec}).values()
            assert found.result(RUN_SECONDS_MAX).offset == offset

    check()
    idle.run("backup", idle.place / "data", idle.place / "copy")
    idle.kill()
    idle.serve(directory="copy")
    check()
