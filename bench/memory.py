"""Measures the daemon's memory under a budget while many kinds of wasteful clients use it at once, and how long a small
producer waits meanwhile. Also seals 100 streams of 900 columns."""

import argparse
import contextlib
import gzip
import http.client
import json
import multiprocessing
import multiprocessing.connection
import pathlib
import random
import re
import socket
import statistics
import struct
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from goals import at_most
from kafka import request
from serve_kit import free_port, stay_on_this_machine
from streams import Daemon, daemon

BUDGET_MIB, P99_MS = 512, 100
COLUMNS, WIDE_STREAMS = 900, 100


def letters(number: int) -> str:
    return "".join(chr(97 + number // 26**place % 26) for place in range(4))


def lines(records: Iterable[object]) -> bytes:
    return "".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records).encode()


def wide(rows: int) -> bytes:
    return lines({f"c{column}": row * column % 97 for column in range(COLUMNS)} for row in range(rows))


def wasteful_bodies() -> dict[str, list[bytes]]:
    """Returns the appends of each stream. Each kind makes much of few bytes."""
    return {
        "words_as_keys": [lines({letters(number): 1} for number in range(5_000))],
        "many_keys": [lines([{f"k{number}": 1 for number in range(500_000)}])],
        "many_cells": [lines([{"items": [{letters(item % 7): {letters(item % 113): 1}} for item in range(60_000)]}])],
        "many_objects": [lines([{"items": [{letters(item % 120): 1} for item in range(60_000)]}])],
        "many_numbers": [lines([{"samples": [7] * 4_000_000}])],
        "long_texts": [lines([{"text": random.Random(1).randbytes(7 << 20).hex()}])] * 4,
        "empty_records": [b"{}\n" * 1_000_000],
    } | {f"wide{number}": [wide(1_000)] for number in range(8)}


def append(port: int, stream: str, body: bytes, headers: dict[str, str] | None = None) -> None:
    """Appends as a shipper does, which repeats what gets 503."""
    while True:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            try:
                connection.request("POST", f"/v1/streams/{stream}/records", body, headers or {})
                status = connection.getresponse().status
            except ConnectionError:
                status = 503
        if status == 201:
            return
        assert status == 503, f"{stream} got {status}"
        time.sleep(1)


def produce(port: int, pipe: multiprocessing.connection.Connection) -> None:
    """Sends small events until it is told to end, and answers with their times. The clients' threads would delay it, so it has a process."""
    connection, times = http.client.HTTPConnection("127.0.0.1", port), []
    while not pipe.poll(0.01):
        began = time.monotonic()
        connection.request("POST", "/v1/streams/small/records", b'{"n":1}')
        answer = connection.getresponse()
        assert answer.read() and answer.status == 201
        times.append(1000 * (time.monotonic() - began))
    pipe.send(times)


def watch(name: str, served: Daemon, clients: list[Callable[[], object]]) -> None:
    """Runs the clients at once, and reports until all their records are sealed."""
    port, (own, other), ending, samples = served.api.port, multiprocessing.Pipe(), threading.Event(), list[int]()

    def sample() -> None:
        while not ending.wait(0.01):
            samples.extend(int(size) >> 10 for size in re.findall(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{served.pid}/status").read_text()))

    append(port, "small", b"{}")
    multiprocessing.Process(target=produce, args=(port, other), daemon=True).start()
    threading.Thread(target=sample, daemon=True).start()
    began = time.monotonic()
    with ThreadPoolExecutor(len(clients)) as threads:
        for client in [threads.submit(client) for client in clients]:
            client.result()
    while unsealed(port):
        time.sleep(1)
    ending.set()
    own.send(None)
    p99 = statistics.quantiles(own.recv(), n=100)[-1]
    print(f"{name}: sealed after {time.monotonic() - began:.0f} s, with {max(samples)} MiB ({at_most(max(samples), BUDGET_MIB)})")
    print(f"  a small producer's p99: {p99:.0f} ms ({at_most(p99, P99_MS)})", flush=True)


def unsealed(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("GET", "/v1/streams")
        return any(stream["unsealed"] for stream in json.load(connection.getresponse())["streams"] if stream["name"] != "small")


def stall(port: int, first: bytes, count: int) -> None:
    """Opens connections that send something, and then neither send nor read."""
    with contextlib.ExitStack() as held:
        for _ in range(count):
            with contextlib.suppress(OSError):
                held.enter_context(socket.create_connection(("127.0.0.1", port), 5)).sendall(first)
        time.sleep(15)


def consume(port: int, fetch: bytes) -> None:
    for _ in range(4):
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as answers:
            connection.sendall(fetch)
            answers.read(int.from_bytes(answers.read(4)))


def all_at_once(served: Daemon, kafka: int) -> list[Callable[[], object]]:
    port, packed = served.api.port, gzip.compress(b'{"text":"' + b"x" * 15_000_000 + b'"}')
    for seed in range(4):
        append(port, "t", lines([{"text": random.Random(seed).randbytes(2_000_000).hex()}]))
    fetch = request(1, 4, struct.pack(">iiiib", -1, 0, 1, 50 << 20, 0), struct.pack(">qi", 0, 1 << 20))
    head = b"POST /v1/streams/slow/records HTTP/1.1\r\nHost: localhost\r\n"

    def sender(stream: str, bodies: list[bytes]) -> Callable[[], object]:
        def send() -> None:
            for body in bodies:
                append(port, stream, body)

        return send

    clients = [sender(stream, bodies) for stream, bodies in wasteful_bodies().items()]
    clients += [lambda: append(port, "packed", packed, {"Content-Encoding": "gzip"})] * 20
    clients += [lambda: consume(kafka, fetch)] * 100
    clients += [lambda: stall(kafka, fetch * 12, 100), lambda: stall(port, head + b"X-Pad: " + b"x" * 20_000, 200)]
    return [*clients, lambda: stall(port, head + b"Content-Length: 16000000\r\n\r\n{}", 100)]


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench memory", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    binary = parser.parse_args().loghold
    stay_on_this_machine()
    options, kafka, body = ("--memory", f"{BUDGET_MIB}MiB", "--seal-after", "3s"), free_port(), wide(200)
    with daemon(binary, *options, kafka=str(kafka)) as served:
        watch("all wasteful clients at once", served, all_at_once(served, kafka))
    with daemon(binary, *options) as served:

        def send_wide() -> None:
            for number in range(WIDE_STREAMS):
                append(served.api.port, f"wide{number}", body)

        watch(f"{WIDE_STREAMS} streams of {COLUMNS} columns", served, [send_wide])


if __name__ == "__main__":
    main()
