"""Measures the listener for Kafka's clients: durable records a second from librdkafka, beside the same batches over
HTTP, and the time from the `send` of one record to its row in DuckDB.

It needs kcat, which is librdkafka without the cost of Python.
"""

import argparse
import contextlib
import http.client
import json
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

from confluent_kafka import Producer

from operators import spread
from serve_kit import free_port, in_turns, running, timed
from serve_tables import Engine

RECORDS, RECORD_BYTES = 2_000_000, 128
# librdkafka puts so many of these records into a batch of a megabyte.
BATCH = 7_250
LOOKS = 300


@contextlib.contextmanager
def daemon(binary: str) -> Iterator[tuple[int, int, int]]:
    """Gives the ports for Kafka's clients, for HTTP and for engines."""
    kafka, api, engines = free_port(), free_port(), free_port()
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        words = [binary, "-q", "serve", home, "--kafka", str(kafka), "--http", str(api), "--s3", str(engines)]
        with running(words, kafka):
            yield kafka, api, engines


def ask(connection: http.client.HTTPConnection, method: str, path: str, body: bytes | None = None) -> bytes:
    connection.request(method, path, body)
    answer = connection.getresponse()
    assert answer.status < 300, answer.read()
    return answer.read()


def rate(binary: str, file: pathlib.Path, bodies: list[bytes] | None) -> float:
    """Returns the records a second of one connection: those of these bodies over HTTP, or those of the file with kcat."""
    with daemon(binary) as (kafka, api, _):
        connection = http.client.HTTPConnection("127.0.0.1", api)
        ask(connection, "POST", "/v1/streams/t/records", b"{}")

        def send() -> None:
            if bodies is None:
                subprocess.run(["kcat", "-P", "-b", f"127.0.0.1:{kafka}", "-t", "t", "-l", file], check=True)
            for body in bodies or []:
                ask(connection, "POST", "/v1/streams/t/records", body)

        seconds = timed(send)
        assert json.loads(ask(connection, "POST", "/v1/streams/t/records", b"{}"))["first"] == RECORDS + 2
    return RECORDS / seconds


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
        producer.flush()
    return times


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
        rates = in_turns(given.rounds, {"kafka": lambda: rate(given.loghold, file, None), "http": lambda: rate(given.loghold, file, bodies)})
    ratios = [own / other for own, other in zip(rates["kafka"], rates["http"], strict=True)]
    print(f"HTTP: {spread(rates['http'], ',.0f')} records a second")
    print(f"librdkafka: {spread(rates['kafka'], ',.0f')} records a second, {spread(ratios, '.2f')}x of it")
    times = delays(given.loghold)
    print(f"from send to row: {statistics.median(times):.1f} ms (p50), {statistics.quantiles(times, n=100)[98]:.1f} ms (p99)")


if __name__ == "__main__":
    main()
