"""Measures the journal on MinIO, behind a delay of 70 ms for each put and 25 ms for other requests: appends with
--ack bucket, take-overs, and what its requests would cost at S3."""

import argparse
import base64
import collections
import contextlib
import http.client
import json
import pathlib
import random
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from goals import at_least, at_most
from local_minio import minio, variables_for
from serve_kit import ask, free_port, stay_on_this_machine
from streams import flat_event

PUT_SECONDS, OTHER_SECONDS = 0.070, 0.025
# S3 Standard in us-east-1. Lists cost as much as puts, and removals are free.
DOLLARS = {"write": 0.005 / 1000, "read": 0.0004 / 1000, "removal": 0.0}
MONTH_SECONDS = 30 * 24 * 3600


class FarBucket:
    """Delays and counts the requests to MinIO."""

    def __init__(self, target: int) -> None:
        self.target, self.listener, self.counts = target, socket.create_server(("127.0.0.1", 0), backlog=512), collections.Counter[tuple[str, str]]()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.target))
            for ends in ((near, far), (far, near)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._pass, args=ends, daemon=True).start()

    def _pass(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError), source:
            # A client sends its next request only after an answer, so each one begins a piece.
            while piece := source.recv(1 << 20):
                if piece.startswith((b"PUT /", b"GET /", b"HEAD /", b"POST /", b"DELETE /")):
                    line = piece[: piece.find(b"\r")]
                    is_removal, is_write = line.startswith(b"DELETE") or b"?delete" in line, line.startswith(b"P") or b"list-type" in line
                    kind = "removal" if is_removal else "write" if is_write else "read"
                    self.counts[kind, "tables" if re.search(rb"(/|%2F)default(/|%2F)t\d", line) else "journal"] += 1
                    time.sleep(PUT_SECONDS if line.startswith(b"PUT") else OTHER_SECONDS)
                target.sendall(piece)
            target.shutdown(socket.SHUT_WR)

    def dollars_during(self, work: Callable[[], object]) -> tuple[float, float]:
        """Returns what a month of such requests costs: all of them, and those that concern no table."""
        self.counts.clear()
        seconds = timed(work)
        costs = [(part, DOLLARS[kind] * count * MONTH_SECONDS / seconds) for (kind, part), count in self.counts.copy().items()]
        return sum(cost for _, cost in costs), sum(cost for part, cost in costs if part == "journal")


class Member:
    def __init__(self, binary: str, bucket: FarBucket, home: pathlib.Path, store: str) -> None:
        self.port, self.home = free_port(), pathlib.Path(tempfile.mkdtemp(dir=home))
        words = [binary, "-q", "serve", str(self.home), "--store", f"s3://lake/{store}", "--ack", "bucket"]
        words += ["--http", str(self.port), "--s3", "0", "--kafka", "off"]
        self.process = subprocess.Popen(words, env=variables_for(bucket.listener.getsockname()[1]), stdout=subprocess.DEVNULL)

    def append(self, body: bytes = b'{"n":1}', stream: str = "t") -> None:
        """Repeats it until it is acknowledged."""
        while True:
            assert self.process.poll() is None
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection, contextlib.suppress(ConnectionError):
                connection.request("POST", f"/v1/streams/{stream}/records", body)
                if (status := connection.getresponse().status) == 201:
                    return
                assert status == 503, status
            time.sleep(0.02)

    def until_sealed(self) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            while any(stream["unsealed"] for stream in json.loads(ask(connection, "GET", "/v1/streams"))["streams"]):
                time.sleep(1)

    def lose(self) -> None:
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.home, ignore_errors=True)


Start = Callable[[], Member]


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def repeat(senders: int, seconds: float, send: Callable[[int], object]) -> list[float]:
    """Returns the time of each call."""
    end = time.monotonic() + seconds

    def until_end(sender: int) -> Iterator[float]:
        while time.monotonic() < end:
            yield timed(lambda: send(sender))

    with ThreadPoolExecutor(senders) as threads:
        return [one for times in threads.map(lambda sender: list(until_end(sender)), range(senders)) for one in times]


def report(name: str, value: float, unit: str, bound: float) -> None:
    print(f"{name}: {value:,.1f} {unit} ({at_most(value, bound)})", flush=True)


def appends(start: Start) -> None:
    (owner := start()).append()
    lone = []
    for _ in range(20):
        time.sleep(0.4)
        lone.append(timed(owner.append))
    report("a lone append, median", 1000 * statistics.median(lone), "ms", 130)
    report("16 senders, p99", 1000 * statistics.quantiles(repeat(16, 10, lambda _: owner.append()), n=100)[-1], "ms", 450)
    dice = random.Random(1)
    batch = "".join(json.dumps(flat_event(number, dice), separators=(",", ":")) + "\n" for number in range(25_000)).encode()
    for name, seconds in (("12 senders with batches of 25,000", 10), ("  in the next half minute, while appends wait for sealing", 30)):
        began = time.monotonic()
        rate = 25_000 * len(repeat(12, seconds, lambda _: owner.append(batch))) / (time.monotonic() - began)
        print(f"{name}: {rate:,.0f} records a second ({at_least(rate, 300_000)})", flush=True)


def take_overs(start: Start) -> None:
    (first := start()).append()
    (second := start()).append()
    with ThreadPoolExecutor() as threads:
        sending = threads.submit(repeat, 1, 5, lambda _: second.append())
        time.sleep(1)
        first.process.terminate()
    report("the pause in a rolling update", max(sending.result()), "s", 2)
    (third := start()).append()
    second.process.kill()
    report("a standby takes over", timed(third.append), "s", 3)


def empty_machine(start: Start, gib: int) -> None:
    (owner := start()).append()
    # The texts repeat too far apart for the journal to compress them. The table's dictionary does, so that sealing is quick.
    texts = [base64.b64encode(random.Random(number).randbytes(12_000)).decode() for number in range(48)]
    batch = "".join(json.dumps({"text": text}) + "\n" for text in texts).encode() * 11
    with ThreadPoolExecutor(6) as threads:
        list(threads.map(owner.append, [batch] * ((gib << 30) // len(batch))))
    owner.until_sealed()
    owner.process.kill()
    began = time.monotonic()
    (successor := start()).append()
    report(f"an empty machine takes over, with {gib} GiB kept", time.monotonic() - began, "s", 15)
    successor.process.kill()
    time.sleep(10)
    report("  if it starts ten seconds after the failure", timed(lambda: start().append()), "s", 5)


def costs(start: Start, bucket: FarBucket, seconds: float) -> None:
    (owner := start()).append()
    start().append()
    owner.until_sealed()
    report("a month with a standby, idle", bucket.dollars_during(lambda: time.sleep(seconds / 2))[0], "dollars", 7)

    def send(sender: int) -> None:
        owner.append(stream=f"t{sender}")

    # Making a table and its first chunk takes requests that a month has only once.
    repeat(100, 90, send)
    whole, of_journal = bucket.dollars_during(lambda: repeat(100, seconds, send))
    report("a month with a standby and 100 busy streams", whole, "dollars", 65)
    report("  without the requests for their tables", of_journal, "dollars", 65)
    print(f"  requests in {seconds:.0f} s: {dict(bucket.counts)}", flush=True)


def main() -> None:
    cases = ["appends", "take-overs", "empty-machine", "costs"]
    parser = argparse.ArgumentParser(prog="cargo xtask bench journal", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--case", choices=cases, action="append", help="run only this one; repeatable")
    parser.add_argument("--gib", type=int, default=10, help="how much the log keeps; the disk needs twice as much")
    parser.add_argument("--seconds", type=float, default=300, help="how long the requests of busy streams are counted; a checkpoint comes every 300")
    options = parser.parse_args()
    stay_on_this_machine()
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home, minio(pathlib.Path(home)) as port:
        for case in options.case or cases:
            measure(case, options, FarBucket(port), pathlib.Path(home))


def measure(case: str, options: argparse.Namespace, bucket: FarBucket, home: pathlib.Path) -> None:
    with contextlib.ExitStack() as members:

        def start() -> Member:
            members.callback((member := Member(options.loghold, bucket, home, case)).lose)
            return member

        match case:
            case "appends":
                appends(start)
            case "take-overs":
                take_overs(start)
            case "empty-machine":
                empty_machine(start, options.gib)
            case _:
                costs(start, bucket, options.seconds)


if __name__ == "__main__":
    main()
