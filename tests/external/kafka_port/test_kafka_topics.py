"""What Kafka's applications need: partitions, settings, groups that outlive the daemon, and epochs."""

import contextlib
import json
import random
import shutil
import socket
import struct
import time
from collections.abc import Iterator
from concurrent.futures import Future

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, Message, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from hold import RUN_SECONDS_MAX, until
from kafka import KafkaConsumer
from kafka import TopicPartition as Partition
from kafka_client import BROKER, member, refused, send, take
from query_client import rows
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import FIXTURES, sealed


def make(name: str, partitions: int = 1, replicas: int = 1, **settings: str) -> None:
    admin = AdminClient(BROKER)
    config = {key.replace("_", "."): value for key, value in settings.items()}
    admin.create_topics([NewTopic(name, partitions, replicas, config=config)])[name].result(RUN_SECONDS_MAX)


def described(topic: str, *names: str) -> list[str]:
    admin = AdminClient(BROKER)
    [answer] = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return [answer.result(RUN_SECONDS_MAX)[name].value for name in names]


@contextlib.contextmanager
def reading(starts: dict[int, int], **settings: object) -> Iterator[Consumer]:
    with contextlib.closing(Consumer(BROKER | {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "earliest"} | settings)) as consumer:
        consumer.assign([TopicPartition("t", partition, offset) for partition, offset in starts.items()])
        yield consumer


def places(found: list[Message]) -> list[tuple[int, int, int]]:
    return sorted((one.partition(), one.offset(), json.loads(one.value())["n"]) for one in found)


def numbered(numbers: range, padding: int = 0) -> list[dict[str, object]]:
    return [{"value": json.dumps({"n": n, "padding": "x" * padding})} for n in numbers]


def test_each_partition_has_offsets_without_gaps_through_growth_kills_and_trims(idle: Daemon, dice: random.Random) -> None:
    expected, count = list[tuple[int, int, int]](), 1
    options = ("--seal-after", "1s")
    idle.serve(*options)

    def note(partition: int) -> int:
        expected.append((partition, sum(own == partition for own, _, _ in expected), len(expected)))
        return len(expected) - 1

    for grown in (3, 3, 5, 5):
        idle.post("t", json.dumps({"n": note(0)}).encode())
        before, partitions = len(expected), [dice.randrange(count) for _ in range(300)]
        records = [{"partition": own, "value": json.dumps({"n": note(own), "padding": "x" * dice.randrange(4000)})} for own in partitions]
        assert sorted(send("t", *records, **{"enable.idempotence": True, "batch.size": 20_000})) == sorted(offset for _, offset, _ in expected[before:])
        if grown > count:
            admin = AdminClient(BROKER)
            admin.create_partitions([NewPartitions("t", count := grown)])["t"].result(RUN_SECONDS_MAX)
        idle.kill()
        idle.serve(*options)
        starts = {own: dice.randint(0, sum(other == own for other, _, _ in expected)) for own in range(count)}
        wanted = sorted(one for one in expected if one[1] >= starts[one[0]])
        with reading(starts, **{"max.partition.fetch.bytes": dice.choice([3000, 50_000, 1 << 20])}) as consumer:
            assert places(take(consumer, len(wanted))) == wanted
    sealed(idle)
    # The first rows are older than the columns.
    found = rows("SELECT coalesce(_partition, 0) AS p, coalesce(_offset, _record - 1) AS o, n FROM t WHERE _partition IS NOT NULL OR n <= 301")
    assert len(found) >= len(expected) - 3 and {tuple(row.values()) for row in found} <= set(expected)
    idle.run("stream", "erase", "t", "--yes", stdin=str(len(expected)).encode())
    idle.kill()
    for marks in (idle.place / "data").rglob("marks.json"):
        marks.unlink()
    idle.serve(*options)
    ends = [sum(other == own for other, _, _ in expected) for own in range(count)]
    assert [send("t", {"partition": own, "value": b"{}"}) for own in range(count)] == [[end] for end in ends]


def test_members_share_partitions_and_notice_no_restart(idle: Daemon) -> None:
    idle.serve("--kafka-partitions", "4")
    send("t", *[record | {"partition": n % 4} for n, record in enumerate(numbered(range(8)))])
    manual = {"enable.auto.commit": False}
    with member("g", "t", **manual) as first, member("g", "t", **manual) as second:
        until(lambda: first.poll(0.05) is not second.poll(0.05) or len(first.assignment()) == len(second.assignment()) == 2, "both have two")
        until(lambda: not first.poll(0.05) and not second.poll(0.05) and len(first.assignment()) == len(second.assignment()) == 2, "both keep two")
        ids, own = [first.memberid(), second.memberid()], first.assignment()[0].partition
        idle.kill()
        idle.serve()
        [done] = first.commit(offsets=[TopicPartition("t", own, 1, metadata="é 1")], asynchronous=False)
        assert done.error is None
        idle.kill()
        idle.serve()
        # Both ask, because a client that has not found its coordinator again closes without leaving the group.
        for consumer in (first, second):
            offsets = consumer.committed([TopicPartition("t", number) for number in range(4)], RUN_SECONDS_MAX)
            assert [(one.partition, one.offset, one.metadata) for one in offsets if one.offset >= 0] == [(own, 1, "é 1")]
        assert [first.memberid(), second.memberid()] == ids
        admin = AdminClient(BROKER)
        assert sorted(one.member_id for one in admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).members) == sorted(ids)
    idle.kill()
    idle.serve()
    admin = AdminClient(BROKER)
    assert admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).members == []
    [listed] = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("g")]).values()
    assert [(one.partition, one.offset) for one in listed.result(RUN_SECONDS_MAX).topic_partitions] == [(own, 1)]


@pytest.mark.parametrize("partitions", [1, 3])
def test_a_reader_goes_back_with_its_log(idle: Daemon, partitions: int) -> None:
    """An older copy of the directory comes back, so that the same offsets get other records."""
    idle.serve("--kafka-partitions", str(partitions))
    own = {"partition": partitions - 1}
    send("t", *[record | own for record in numbered(range(5))])
    idle.kill()
    shutil.copytree(idle.place / "data", idle.place / "copy", ignore=shutil.ignore_patterns(".ask"))
    idle.serve()
    send("t", *[record | own for record in numbered(range(5, 10))])
    with reading({partitions - 1: 0}) as consumer:
        take(consumer, 10)
        idle.kill()
        shutil.rmtree(idle.place / "data")
        (idle.place / "copy").rename(idle.place / "data")
        # An epoch is a time, which may be a few seconds ahead.
        time.sleep(3.5)
        idle.serve("--kafka", "127.0.0.1:9093")
        send("t", *[record | own for record in numbered(range(10, 20))], **{"bootstrap.servers": "127.0.0.1:9093"})
        idle.kill()
        idle.serve()
        assert [n for _, _, n in places(take(consumer, 10))] == list(range(10, 20))


def test_a_reader_and_a_new_group_get_every_record_that_an_erasure_has_spared(daemon: Daemon) -> None:
    send("t", *numbered(range(1000), 1000))
    with reading({0: 0}, **{"queued.max.messages.kbytes": 20, "max.partition.fetch.bytes": 20_000, "fetch.queue.backoff.ms": 10}) as consumer:
        take(consumer, 10)
        daemon.run("stream", "erase", "t", "--yes", stdin=b"500")
        assert daemon.ask("/v1/streams/t/erasures")["in_log"] == 0
        spared = [offset for offset in range(1000) if offset != 499]
        assert [one.offset() for one in take(consumer, 989)] == spared[10:]
    daemon.kill()
    daemon.serve()
    with member("new", "t") as consumer:
        assert [one.offset() for one in take(consumer, 999)] == spared


def test_a_group_keeps_the_partitions_in_which_it_has_no_offset_yet(daemon: Daemon) -> None:
    make("t", 2)
    send("t", {"partition": 1, "value": b"{}"})
    send("t", {"partition": 0, "value": b"{}"})
    with reading({}) as consumer:
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        daemon.run("stream", "erase", "t", "--yes", stdin=b"2")
        assert "kafka.g" in daemon.ask("/v1/streams/t/trim?before=3", 409, "POST")["detail"]
        consumer.commit(offsets=[TopicPartition("t", 1, 1)], asynchronous=False)
    assert daemon.ask("/v1/streams/t/trim?before=3", 200, "POST")["records_removed"] == 1


def test_many_topics_with_short_names_are_listed(daemon: Daemon) -> None:
    for name in "abcdefghijklmnopqrst":
        daemon.post(name, b"{}")
    assert len(AdminClient(BROKER).list_topics(timeout=10).topics) == 20
    make("u", 256)
    assert len(AdminClient(BROKER).list_topics(timeout=RUN_SECONDS_MAX).topics) == 21


def test_a_compacted_topic_without_log_compaction_keeps_every_record(idle: Daemon) -> None:
    idle.serve("--keep", "1s", "--expire", "2s", "--seal-after", "1s")
    make("t", cleanup_policy="compact", retention_ms="1000")
    idle.run("stream", "set", "t", "log-compaction=off")
    send("t", *numbered(range(3)))
    send("plain", *numbered(range(3)))
    erased = idle.run("stream", "erase", "t", "--yes", stdin=b"2")
    assert "still in the log, which has cleanup-policy compact" in erased.stdout
    with reading({0: 0}) as consumer:
        until(lambda: consumer.get_watermark_offsets(TopicPartition("plain", 0), RUN_SECONDS_MAX) == (3, 3), "the other topic is empty")
        assert consumer.get_watermark_offsets(TopicPartition("t", 0), RUN_SECONDS_MAX) == (0, 3)
    assert described("t", "cleanup.policy", "retention.ms") == ["compact", "-1"]


@pytest.mark.parametrize("mishap", ["an old copy", "a lost log", "an erasure and a lost log"])
def test_a_compacted_topic_gets_its_records_back_from_the_table(idle: Daemon, mishap: str) -> None:
    data, options = idle.place / "data", ("--seal-after", "1s", "--store", f"file://{idle.place}/store")
    (idle.place / "store").mkdir()

    def add(numbers: range) -> None:
        values = {n: None if n == 4 else b"\xff" * n if n % 2 else b'{"n":%d}' % n for n in numbers}
        send("t", *({"key": f"k{n}", "value": value, "partition": n % 3} for n, value in values.items()))
        sealed(idle)

    def everything(count: int) -> list[tuple[int, int, bytes, bytes | None, object]]:
        with reading(dict.fromkeys(range(3), OFFSET_BEGINNING)) as consumer:
            return sorted((one.partition(), one.offset(), one.key(), one.value(), one.timestamp()) for one in take(consumer, count))

    idle.serve(*options)
    make("t", 3, cleanup_policy="compact")
    add(range(6))
    idle.kill()
    shutil.copytree(data, idle.place / "copy", ignore=shutil.ignore_patterns(".ask"))
    idle.serve(*options)
    add(range(6, 12))
    expected = everything(12)
    if "erasure" in mishap:
        idle.run("stream", "erase", "t", "--yes", stdin=b"2")
        until(lambda: len(rows("SELECT _record FROM t")) == 11, "the row is gone")
        kept = {row["_key"].encode() for row in rows("SELECT _key FROM t")}
        expected = [record for record in expected if record[2] in kept]
    idle.kill()
    shutil.rmtree(data if mishap == "an old copy" else data / "streams/t/log")
    if mishap == "an old copy":
        shutil.copytree(idle.place / "copy", data)
    idle.serve(*options, "--take-over")
    assert everything(len(expected)) == expected
    add(range(12, 15))
    assert [record[:3] for record in everything(len(expected) + 3) if record not in expected] == [(n % 3, 4, b"k%d" % n) for n in range(12, 15)]
    assert "whose commits were lost" in (idle.place / "serve.log").read_text()


def test_the_settings_of_a_topic_are_those_of_its_stream(idle: Daemon) -> None:
    idle.serve("--expire", "30d", "--kafka-accept-replicas")
    make("t", 4, 3, retention_ms="3600000", retention_bytes="1000", max_message_bytes="2000", min_insync_replicas="2", segment_ms="5")

    def stored() -> dict[str, str]:
        return {one["name"]: one["value"] for one in idle.ask("/v1/streams/t")["settings"]}

    assert stored() == {"expire": "30d 00h", "keep": "1h,4000B", "seal-after": "1m", "partitions": "4", "batch-bytes": "2000B"}
    assert send("t", {"value": bytes(3000)}) == ["MSG_SIZE_TOO_LARGE"]
    admin = AdminClient(BROKER)

    def change(name: str, value: str | None, operation: AlterConfigOpType = AlterConfigOpType.SET) -> dict[str, Future[None]]:
        resource = ConfigResource("topic", "t", incremental_configs=[ConfigEntry(name, value, incremental_operation=operation)])
        return {"t": admin.incremental_alter_configs([resource])[resource]}

    assert "the table retention" in refused(change("retention.ms", "-1")).str()
    change("retention.ms", "1500")["t"].result(RUN_SECONDS_MAX)
    assert described("t", "retention.ms", "retention.bytes", "min.insync.replicas") == ["1500", "1000", "1"]
    admin.create_partitions([NewPartitions("t", 5)])["t"].result(RUN_SECONDS_MAX)
    assert described("t", "retention.bytes") == ["1000"]
    assert "can only increase" in idle.run("stream", "set", "t", "partitions=2", code=2).stderr
    idle.run("stream", "set", "t", "keep=all", "partitions=6")
    assert described("t", "retention.ms", "retention.bytes") == [str(30 * 86_400_000), "-1"]
    assert len(admin.list_topics("t").topics["t"].partitions) == 6
    with pytest.deprecated_call():
        [answer] = admin.alter_configs([ConfigResource("topic", "t", {"cleanup.policy": "compact,delete"})]).values()
    answer.result(RUN_SECONDS_MAX)
    assert stored() == {"expire": "30d 00h", "keep": "7d", "seal-after": "1m", "partitions": "6", "cleanup-policy": "compact,delete", "log-compaction": "on"}


def test_a_full_response_does_not_wait(daemon: Daemon) -> None:
    send("t", *numbered(range(3000), 1000))
    consumer = KafkaConsumer(bootstrap_servers="127.0.0.1:9092", fetch_min_bytes=1 << 20, fetch_max_wait_ms=25_000, max_poll_records=10_000)
    with contextlib.closing(consumer):
        consumer.assign([Partition("t", 0)])
        consumer.seek_to_beginning()
        assert consumer.poll(15_000)


def test_a_waiting_fetch_of_many_topics_gets_the_records_of_each_under_its_name(daemon: Daemon) -> None:
    names = [f"t{number}" for number in range(8)]
    for number, name in enumerate(names):
        make(name, partitions=1 + number % 2)
    with reading({}, **{"fetch.wait.max.ms": 30_000}) as consumer:
        consumer.assign([TopicPartition(name, 0, 0) for name in names])
        for name in names:
            daemon.post(name, b"{}")
        assert sorted(one.topic() for one in take(consumer, len(names))) == names
        # From here on, each fetch names all topics, and only a change ends its wait in time.
        for offset, name in [(1, "t5"), (1, "t0"), (2, "t5"), (1, "t6"), (1, "t3")]:
            assert consumer.poll(0.1) is None
            daemon.post(name, json.dumps({"in": name}).encode())
            one = consumer.poll(20)
            assert one and (one.topic(), one.offset(), json.loads(one.value())) == (name, offset, {"in": name})


def test_a_repeated_fetch_sees_each_acknowledged_record_and_a_removal(daemon: Daemon) -> None:
    """A client takes an empty answer for the end of its partition. Real ones cannot be made to ask at these moments."""
    make("t")
    with socket.create_connection(("127.0.0.1", 9092), timeout=RUN_SECONDS_MAX) as connection, connection.makefile("rb") as answers:

        def fetch(offset: int) -> tuple[int, int, bool]:
            """Returns the code, the end of the partition, and whether there are records. It does not wait for any."""
            request = struct.pack(">hhihiiiibih1siiqi", 1, 4, 0, -1, -1, 0, 1, 1 << 20, 0, 1, 1, b"t", 1, 0, offset, 1 << 20)
            connection.sendall(struct.pack(">i", len(request)) + request)
            code, end, _, _, length = struct.unpack_from(">hqqii", answers.read(int.from_bytes(answers.read(4))), 23)
            return code, end, length > 0

        for offset in range(20):
            assert fetch(offset) == fetch(offset) == (0, offset, False)
            daemon.post("t", b"{}")
            assert fetch(offset) == (0, offset + 1, True)
        assert [fetch(offset) for offset in (20, 19, 20, 21)] == [(0, 20, False), (0, 20, True), (0, 20, False), (1, -1, False)]
        assert fetch(20) == (0, 20, False)
        daemon.run("stream", "rm", "t", "--yes")
        until(lambda: fetch(20) == (3, -1, False), "the topic is unknown")


def test_a_stored_topic_opens_with_its_partitions_and_its_group(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "partitions-1", idle.place / "data")
    idle.serve("--keep", "all")
    admin = AdminClient(BROKER)
    [reader] = admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).members
    assert (reader.client_id, len(reader.assignment.topic_partitions)) == ("reader", 3)
    [listed] = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("g")]).values()
    assert [(one.partition, one.offset, one.metadata) for one in listed.result(RUN_SECONDS_MAX).topic_partitions] == [(0, 2, None), (2, 1, "text")]
    assert [send("orders", {"partition": own, "value": b"{}"}) for own in range(3)] == [[2], [1], [2]]
    found = rows("SELECT n, _partition, _offset, _schema_id FROM orders WHERE n > 0 ORDER BY n")
    assert [list(row.values()) for row in found] == [[1, 2, 0, 7], [2, 0, 1, 7], [3, 2, 1, 7], [4, 1, 0, 7]]
