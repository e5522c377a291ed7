"""Erasure with DuckDB as the reference, with Kafka's clients, through a failover, and on a small disk."""

import base64
import contextlib
import json
import pathlib
import random
import re
import shutil
import subprocess
from collections.abc import Iterator

import pytest

import condition_grammar
import kafka_client
import query_client
from daemons import Member, three_members  # noqa: F401 - a fixture
from file_systems import mounted
from hold import RUN_SECONDS_MAX, repetitions, until
from kafka import KafkaConsumer, TopicPartition
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_engines import Refused, Streams, connected_streams  # noqa: F401 - a fixture
from stream_steps import AT_ONCE, sealed, send, show


def selected(condition: str) -> set[int] | None:
    """Returns None if Loghold rejects the query."""
    response = query_client.send(f"SELECT _record FROM t WHERE {condition}").getresponse()
    body = response.read()
    assert response.status in (200, 400), (condition, body)
    return {json.loads(line)["_record"] for line in body.splitlines()} if response.status == 200 else None


def test_generated_conditions_select_the_rows_of_duckdb_or_are_rejected(streams: Streams, dice: random.Random) -> None:
    streams.restart("1ms")
    streams.connect("DuckDB")
    streams.pin("t", "price", "decimal(9,2)")
    streams.daemon.post("t", condition_grammar.records(dice, 80))
    streams.await_seals()
    # DuckDB 1.5's optimizer makes `date_trunc('day', ts) <> noon` true for NULL.
    streams.ask("DuckDB", "arrow", "", "CREATE TEMP TABLE copied AS FROM t; PRAGMA disable_optimizer; SELECT 1")
    count = repetitions(30, 5000)
    compared = 0
    for number in range(count):
        condition = condition_grammar.condition(dice)
        # The second form is that of `stream erase`.
        own = selected(condition if number % 2 else f"CASE WHEN {condition} THEN true END")
        if own is not None:
            with contextlib.suppress(Refused):
                # In DuckDB 2, `~` matches a substring.
                anchored = re.sub(r"~ '([^']*)'", r"~ '^(?:\1)$'", condition)
                expected = streams.ask("DuckDB", "arrow", "", f"WITH t AS (FROM copied) SELECT _record FROM t WHERE {anchored}")
                assert own == set(expected["_record"].to_pylist()), condition
                compared += 1
    assert compared > 0.7 * count
    for _ in range(count // 10):
        condition = condition_grammar.unlike_comparison(dice)
        assert selected(condition) is None, condition


def offsets_by_kcat(port: int, topic: str, *options: str) -> list[int]:
    """It exits only when it has reached the end of the partition."""
    command = ["kcat", "-b", f"127.0.0.1:{port}", "-Ceqt", topic, "-f", "%o\n", *options]
    return list(map(int, subprocess.check_output(command, timeout=RUN_SECONDS_MAX).split()))


def test_kafka_consumers_skip_erased_records_and_reach_the_end(daemon: Daemon) -> None:
    kafka_client.send("t", *({"key": key, "value": b"{}"} for key in "abcbde"))
    daemon.run("stream", "set", "t", "cleanup-policy=compact", "log-compaction=off")
    assert "for 1 key of t, an older value" in daemon.run("stream", "erase", "t", "--dry-run", stdin=b"4\n5", code=2).stderr
    assert "older value" not in daemon.run("stream", "erase", "t", "--dry-run", stdin=b"2\n4").stderr
    daemon.run("stream", "erase", "t", "--yes", stdin=b"1\n3\n5\n6")
    for first, expected in ((0, [1, 3]), (4, [])):
        assert offsets_by_kcat(9092, "t", "-o", str(first)) == expected
        with contextlib.closing(KafkaConsumer(bootstrap_servers="127.0.0.1:9092")) as consumer:
            assert offsets_until(consumer, first, 6) == expected
    assert kafka_client.send("t", {"key": "f", "value": b"{}"}) == [6]
    with kafka_client.member("g", "t") as member:
        assert [(one.offset(), one.key()) for one in kafka_client.take(member, 3)] == [(1, b"b"), (3, b"b"), (6, b"f")]


def offsets_until(consumer: KafkaConsumer, first: int, end: int) -> list[int]:
    partition = TopicPartition("t", 0)
    consumer.assign([partition])
    consumer.seek(partition, first)
    offsets: list[int] = []

    def poll() -> bool:
        offsets.extend(record.offset for record in consumer.poll(timeout_ms=100).get(partition, []))
        return bool(consumer.position(partition) == end)

    until(poll, "the consumer is at the end")
    return offsets


@pytest.mark.waits
def test_an_erased_record_stays_unreadable_after_a_failover(members: list[Member]) -> None:
    owner, standby, _ = members
    owner.join("--ack", "bucket")
    standby.join("--ack", "bucket")
    send(owner, "a", 1, 2, 3)
    owner.ask("/v1/streams/a/consumers/slow?position=0", method="PUT")
    owner.run("stream", "erase", "a", "--where", "n = 2", "--yes")
    owner.lose()
    standby.until_role("owner")
    assert [line["id"] for line in standby.lines("a")] == [1, 3]
    assert offsets_by_kcat(standby.kafka, "a") == [0, 2]
    standby.ask("/v1/streams/a/consumers/slow?position=3", method="PUT")
    until(lambda: standby.ask("/v1/streams/a/erasures")["in_log"] == 0, "the other records have moved to the base")
    assert [line["id"] for line in standby.lines("a")] == [1, 3]


def test_foreign_objects_in_a_bucket_are_never_deleted(members: list[Member]) -> None:
    server, other, _ = members
    bucket = server.way.minio
    bucket.put("shared", "tables/sales/a/p.parquet", b"mine")
    assert "sales/a/p.parquet" in other.run("serve", other.place / "data", *other.options("--namespace", "sales"), code=2).stderr
    assert list(bucket.objects()) == ["tables/sales/a/p.parquet"]
    server.join(*AT_ONCE, "--limit-rate", "1MiB/s")
    assert "not the bucket cache" in server.said()
    send(server, "a", 1)
    sealed(server)
    foreign = ["tables/default/a/chunks/mine/p.parquet", "tables/default/a/p.parquet"]
    for key in foreign:
        bucket.put("shared", key, b"mine")
    server.run("stream", "rm", "a", "--yes")
    assert [key for key in bucket.objects() if key.startswith("tables/default/")] == foreign


@pytest.fixture
def half_full(idle: Daemon, dice: random.Random) -> Iterator[Daemon]:
    """Gives a table of 24 MB in twelve chunks, on a disk with 8 MiB beyond the third that appends leave free."""
    data = idle.place / "data"
    data.mkdir()
    with mounted("-t", "tmpfs", "-o", "size=1g", "tmpfs", data), contextlib.ExitStack() as stack:
        stack.callback(idle.kill)
        idle.serve(*AT_ONCE)
        for _ in range(12):
            assert accepts(idle, "debug", json.dumps([{"who": who, "text": dice.randbytes(20_000).hex()} for who in range(100)]))
            sealed(idle)
        send(idle, "orders", 1)
        # Low space makes the server free the log's files, which must not happen during the test.
        leave_8_mib(data)
        until(lambda: shutil.disk_usage(data).used < 28 << 20, "the log's files are freed")
        leave_8_mib(data)
        yield idle


def leave_8_mib(disk: pathlib.Path) -> None:
    size = (shutil.disk_usage(disk).used + (8 << 20)) * 3 // 2
    subprocess.run(["mount", "--options-mode", "ignore", "-o", f"remount,size={size}", disk], check=True)


def accepts(daemon: Daemon, stream: str, body: str = "{}") -> bool:
    return daemon.open(f"/v1/streams/{stream}/records", "POST", body).status == 201


def test_an_erasure_that_rewrites_more_than_is_free_stops_no_append(half_full: Daemon) -> None:
    erase = half_full.start("stream", "erase", "debug", "--where", "who = 7", "--yes")
    until(lambda: send(half_full, "orders", 1) and erase.poll() is not None, "the command ends", RUN_SECONDS_MAX)
    assert erase.returncode == 0, erase.communicate()
    until(lambda: send(half_full, "orders", 1) and show(half_full, "debug")["erasing"] is None, "the replaced files are deleted")
    assert query_client.rows("SELECT count(*) AS n, count_if(who = 7) AS erased FROM debug") == [{"n": 12 * 99, "erased": 0}]


def test_the_advice_for_a_full_disk_frees_space(half_full: Daemon) -> None:
    half_full.file("data/filler", bytes(shutil.disk_usage(half_full.place / "data").free - (10 << 20)))
    until(lambda: not accepts(half_full, "orders") and "expire=SIZE keep=SIZE" in half_full.run("status").stdout, "the disk is full")
    half_full.run("stream", "set", "debug", "expire=1MiB", "keep=1MiB", "--yes")
    until(lambda: accepts(half_full, "orders"), "appends work again")


def test_a_burst_on_a_tiny_disk_leaves_space_for_sealing(idle: Daemon, dice: random.Random) -> None:
    data = idle.place / "data"
    data.mkdir()
    with mounted("-t", "tmpfs", "-o", "size=48m", "tmpfs", data), contextlib.ExitStack() as stack:
        stack.callback(idle.kill)
        idle.serve("--seal-after", "1h")
        until(lambda: not accepts(idle, "burst", json.dumps([{"text": base64.b85encode(dice.randbytes(400_000)).decode()}])), "the disk is full")
        idle.run("stream", "set", "burst", "seal-after=1ms")
        sealed(idle)
        until(lambda: accepts(idle, "orders"), "appends work again")


def test_the_advice_for_a_disk_that_a_compacted_topic_has_filled_frees_space(half_full: Daemon, dice: random.Random) -> None:
    send(half_full, "state", 1)
    half_full.run("stream", "rm", "debug", "--yes")
    # Without the lag, log compaction frees the disk by itself after ten seconds.
    half_full.run("stream", "set", "state", "cleanup-policy=compact", "compaction-lag=1h")
    until(lambda: not accepts(half_full, "state", json.dumps([{"text": dice.randbytes(1).hex() * 200_000}])), "an append is rejected")

    def is_full() -> bool:
        return not accepts(half_full, "state", json.dumps([{"text": "a" * 100_000}])) and "cleanup-policy=delete" in half_full.run("status").stdout

    until(is_full, "the status names the cleanup policy")
    half_full.run("stream", "set", "state", "cleanup-policy=delete")
    until(lambda: "cleanup-policy" not in half_full.run("status").stdout and show(half_full, "state")["first"] != 1, "the log is trimmed")
    until(lambda: accepts(half_full, "orders"), "appends work again")
