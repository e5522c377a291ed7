"""Measures the listener for Kafka's clients: durable records a second from librdkafka, beside the same batches over
HTTP, and the time from the `send` of one record to its row in DuckDB.

It needs kcat, which is librdkafka without the cost of Python. kcat still takes about one core, so the batches are also
sent prepared, as those over HTTP are.
"""

import argparse
import contextlib
import functools
import http.client
import json
import pathlib
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

from goals import at_least, at_most
from operators import spread
from serve_kit import ask, free_port, in_turns, processor_seconds, running
from serve_tables import Engine

RECORDS, RECORD_BYTES = 2_000_000, 128
# librdkafka puts so many of these records into a batch of a megabyte.
BATCH, BATCH_BYTES = 7_250, 1_000_000
PARTITIONS = 12
RECORDS_PATH = "/v1/streams/t/records"
# The place of the batch in the response to a fetch of version 4, and that of the number of records in a batch.
FETCH_HEAD_BYTES, COUNT_OF_BATCH = 49, slice(57, 61)
# The place of the partition in a request that produces.
PARTITION_AT = slice(33, 37)
LOOKS = 300
TOPICS, SINGLES = 300, 2_000


@contextlib.contextmanager
def daemon(binary: str, partitions: int = 1) -> Iterator[tuple[int, int, int]]:
    """Gives the ports for Kafka's clients, for HTTP and for engines."""
    kafka, api, engines = free_port(), free_port(), free_port()
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        words = [binary, "-q", "serve", home, "--kafka", str(kafka), "--http", str(api), "--s3", str(engines), "--kafka-partitions", str(partitions)]
        with running(words, kafka):
            yield kafka, api, engines


def by_kcat(file: pathlib.Path, kafka: int) -> None:
    subprocess.run(["kcat", "-P", "-b", f"127.0.0.1:{kafka}", "-t", "t", "-l", file], check=True)


def by_http(bodies: list[bytes], api: int) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", api)
    for body in bodies:
        ask(connection, "POST", RECORDS_PATH, body)


def exchange(kafka: int, requests: list[bytes]) -> list[bytes]:
    """Sends requests of Kafka's protocol without waiting in between, as its clients do, and returns the responses."""
    with socket.create_connection(("127.0.0.1", kafka)) as connection, connection.makefile("rb") as answers:
        for request in requests:
            connection.sendall(request)
        return [answers.read(int.from_bytes(answers.read(4))) for _ in requests]


def request(key: int, version: int, before: bytes, partition: bytes) -> bytes:
    """Returns a request about the only partition of the topic."""
    body = struct.pack(">hhih", key, version, 0, -1) + before + struct.pack(">ih1sii", 1, 1, b"t", 1, 0) + partition
    return len(body).to_bytes(4) + body


def prepared(binary: str, file: pathlib.Path) -> list[bytes]:
    """Returns requests that produce the records of a file. Their batches are those that a consumer gets."""
    requests: list[bytes] = []
    with daemon(binary) as (kafka, _, _):
        by_kcat(file, kafka)
        offset = 0
        while offset < RECORDS:
            [fetched] = exchange(kafka, [request(1, 4, struct.pack(">iiiib", -1, 0, 1, BATCH_BYTES, 0), struct.pack(">qi", offset, BATCH_BYTES))])
            batch = fetched[FETCH_HEAD_BYTES:]
            offset += int.from_bytes(batch[COUNT_OF_BATCH])
            requests.append(request(0, 3, struct.pack(">hhi", -1, -1, 30_000), len(batch).to_bytes(4) + batch))
    return requests


def rate(binary: str, send: Callable[[int, int], object], partitions: int = 1) -> float:
    """Returns the records a second of a sender, which gets the ports for Kafka's clients and for HTTP."""
    with daemon(binary) as (kafka, api, _):
        connection = http.client.HTTPConnection("127.0.0.1", api)
        ask(connection, "POST", RECORDS_PATH, b"{}")
        if partitions > 1:
            ask(connection, "PATCH", f"/v1/streams/t?partitions={partitions}", b"")
        began = time.monotonic()
        send(kafka, api)
        seconds = time.monotonic() - began
        assert json.loads(ask(connection, "POST", RECORDS_PATH, b"{}"))["first"] == RECORDS + 2
    return RECORDS / seconds


def in_turn(requests: list[bytes]) -> list[bytes]:
    """Returns the same requests, each for the next partition."""
    return [one[: PARTITION_AT.start] + (number % PARTITIONS).to_bytes(4) + one[PARTITION_AT.stop :] for number, one in enumerate(requests)]


def reading_rate(binary: str, requests: list[bytes], partitions: int) -> float:
    with daemon(binary, partitions) as (kafka, _, _):
        subprocess.run(["kcat", "-L", "-b", f"127.0.0.1:{kafka}", "-t", "t"], check=True, capture_output=True)
        exchange(kafka, requests)
        words = ["kcat", "-C", "-b", f"127.0.0.1:{kafka}", "-t", "t", "-o", "0", "-c", str(RECORDS), "-f", "."]
        # librdkafka pauses for a second when its queue is full.
        words += ["-X", f"queued.min.messages={RECORDS}", "-X", "queued.max.messages.kbytes=2000000"]
        began = time.monotonic()
        assert len(subprocess.run(words, check=True, capture_output=True).stdout) == RECORDS
        return RECORDS / (time.monotonic() - began)


def delays(binary: str) -> list[float]:
    """Returns the milliseconds from each `send` to its row. The producer has its default settings, so it lingers for 5 ms."""
    with daemon(binary) as (kafka, _, engines):
        producer, times = Producer({"bootstrap.servers": f"127.0.0.1:{kafka}"}), []
        producer.produce("t", b'{"n":0}')
        producer.flush()
        engine = Engine(engines, 'lh."default".t')
        engine.ask("true", 1)
        for number in range(1, LOOKS + 1):
            began = time.monotonic()
            producer.produce("t", b'{"n":%d}' % number)
            times.append((engine.ask("true", number + 1) - began) * 1000)
            producer.poll(0)
        engine.close()
        producer.close()
    return times


def costs_of_topics(binary: str, rounds: int) -> dict[str, list[float]]:
    """Returns the daemon's milliseconds for a single record that reaches a consumer of one topic, and one of all."""
    kafka, api = free_port(), free_port()
    settings = {"bootstrap.servers": f"127.0.0.1:{kafka}", "group.id": "g", "enable.auto.commit": False}
    # Sealing would add the same cost to both.
    options = ["--kafka", str(kafka), "--http", str(api), "--s3", "0", "--seal-after", "1h"]
    with (
        tempfile.TemporaryDirectory(prefix="loghold-bench-") as home,
        running([binary, "-q", "serve", home, *options], kafka) as pid,
    ):
        connection = http.client.HTTPConnection("127.0.0.1", api)
        for number in range(TOPICS):
            ask(connection, "POST", f"/v1/streams/t{number}/records", b"{}")

        def cost(count: int) -> float:
            with contextlib.closing(Consumer(settings)) as consumer:
                _, end = consumer.get_watermark_offsets(TopicPartition("t0", 0))
                consumer.assign([TopicPartition(f"t{number}", 0, 1 if number else end) for number in range(count)])

                def pass_on(records: int) -> None:
                    for _ in range(records):
                        ask(connection, "POST", "/v1/streams/t0/records", b'{"n":1}')
                        assert (message := consumer.poll(30)) and not message.error()

                pass_on(SINGLES // 4)
                began = processor_seconds(pid)
                pass_on(SINGLES)
                return 1000 * (processor_seconds(pid) - began) / SINGLES

        return in_turns(rounds, {"one": functools.partial(cost, 1), "many": functools.partial(cost, TOPICS)})


def compare_topics(binary: str, rounds: int) -> None:
    both = costs_of_topics(binary, rounds)
    ratios = [many / one for one, many in zip(both["one"], both["many"], strict=True)]
    verdict = at_most(statistics.median(ratios), 1)
    print(f"a consumer of {TOPICS} topics: {spread(both['many'], '.2f')} ms for a record, {spread(ratios, '.2f')}x of one ({verdict})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loghold", required=True, help="the program")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    lines = [(b'{"n":%d,"text":"' % number).ljust(RECORD_BYTES - 2, b"x") + b'"}\n' for number in range(RECORDS)]
    bodies = [b"".join(lines[first : first + BATCH]) for first in range(0, RECORDS, BATCH)]
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        file = pathlib.Path(home, "records.jsonl")
        file.write_bytes(b"".join(bodies))
        requests = prepared(given.loghold, file)
        measures = {
            "HTTP, prepared batches": lambda: rate(given.loghold, lambda _, api: by_http(bodies, api)),
            "Kafka, prepared batches": lambda: rate(given.loghold, lambda kafka, _: exchange(kafka, requests)),
            "Kafka, from librdkafka": lambda: rate(given.loghold, lambda kafka, _: by_kcat(file, kafka)),
        }
        rates, shared = in_turns(given.rounds, measures), in_turn(requests)
        pairs: dict[str, Callable[[int], float]] = {
            "prepared batches": lambda count: rate(given.loghold, lambda kafka, _: exchange(kafka, shared if count > 1 else requests), count),
            "from librdkafka": lambda count: rate(given.loghold, lambda kafka, _: by_kcat(file, kafka), count),
            "read by librdkafka": lambda count: reading_rate(given.loghold, shared if count > 1 else requests, count),
        }
        for name, measure in pairs.items():
            both = in_turns(given.rounds, {"one": functools.partial(measure, 1), "many": functools.partial(measure, PARTITIONS)})
            ratios = [many / one for one, many in zip(both["one"], both["many"], strict=True)]
            verdict = at_least(statistics.median(ratios), 0.8)
            print(f"{PARTITIONS} partitions, {name}: {spread(both['many'], ',.0f')} records a second, {spread(ratios, '.2f')}x of one ({verdict})")
    for name, own in rates.items():
        ratios = [one / other for one, other in zip(own, rates["HTTP, prepared batches"], strict=True)]
        verdicts = {"Kafka, prepared batches": at_least(statistics.median(ratios), 1), "Kafka, from librdkafka": at_least(statistics.median(own), 500_000)}
        verdict = f" ({verdicts[name]})" if name in verdicts else ""
        print(f"{name}: {spread(own, ',.0f')} records a second, {spread(ratios, '.2f')}x of HTTP{verdict}")
    compare_topics(given.loghold, given.rounds)
    times = delays(given.loghold)
    p99 = statistics.quantiles(times, n=100)[98]
    print(f"from send to row: {statistics.median(times):.1f} ms (p50), {p99:.1f} ms (p99; {at_most(p99, 50)})")


if __name__ == "__main__":
    main()
