"""Measures the way from an event to a row: the daemon's processor time from HTTP to sealed and merged Parquet, beside
embedded ClickHouse, DuckDB and PostgreSQL. Also measures its memory, whether sealing keeps up, how soon DuckDB sees a
row, and how fast it reads the table."""

import argparse
import contextlib
import dataclasses
import functools
import http.client
import itertools
import json
import pathlib
import random
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

import spans
import streams_rivals as rivals
from goals import at_most
from local_minio import minio, variables_for
from operators import spread
from serve_kit import ask, free_port, in_turns, processor_seconds, running, stay_on_this_machine
from serve_tables import Engine
from streams_rivals import Work

FLAT_EVENTS, NESTED_BYTES, STREAMS = 1_000_000, 170_000_000, 100
BATCH, LARGE_BATCH = 1_000, 100_000
# A large batch that both sides take: 100,000 events exceed the 16 MiB of a request.
COMMON_BATCH = 50_000
# Longer than a burst, so that only its last chunk is cut by age.
SEAL_AFTER = "4s"
# Sending to 100 streams takes longer.
MANY_SEAL_AFTER = "8s"
RECORDS_A_SECOND, LOOK_SECONDS = 100_000, 20
# The goals for flat events in one stream: the processor time beside that of each rival, and the memory.
GOALS = {"ClickHouse with the same batches": 0.3, "ClickHouse with batches of 100,000": 0.8, "DuckDB's COPY of the whole file": 1.1}
MIB_MAX = 128
SPANS = 1_000 * spans.BATCH
QUERIES = {
    "a condition on two columns": "{} WHERE country = 'DE' AND amount > 50",
    "a search in texts": "{} WHERE page LIKE '%/77%'",
    "a sum for each user": "(SELECT sum(amount) AS total FROM {} GROUP BY user_id) WHERE total > 0",
}


def flat_event(number: int, dice: random.Random) -> dict[str, object]:
    """Returns an event of about 170 bytes."""
    return {
        "id": number,
        "time": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(1_790_000_000 + number // 1000)) + f".{number % 1000:03}Z",
        "user_id": dice.randrange(100_000),
        "event": dice.choice(["view", "click", "add_to_cart", "purchase"]),
        "page": f"/products/{dice.randrange(5000)}/details",
        "country": dice.choice(["DE", "US", "IN", "BR", "JP", "FR"]),
        "amount": dice.randrange(10_000) / 100,
        "session": f"{dice.getrandbits(48):012x}",
    }


def write_flat(path: pathlib.Path) -> None:
    dice = random.Random(1)
    path.write_text("".join(json.dumps(flat_event(number, dice), separators=(",", ":")) + "\n" for number in range(FLAT_EVENTS)))


@dataclasses.dataclass
class Daemon:
    pid: int
    api: http.client.HTTPConnection
    engines: int

    def send(self, batches: list[bytes], tables: int = 1) -> None:
        for number, batch in enumerate(batches):
            ask(self.api, "POST", f"/v1/streams/t{number % tables}/records", batch)

    def post(self, path: str, body: bytes, headers: dict[str, str]) -> None:
        """Repeats it while the daemon asks for patience."""
        while True:
            self.api.request("POST", path, body, headers)
            answer = self.api.getresponse()
            said = answer.read()
            if answer.status not in (429, 503):
                assert answer.status in (200, 201), said
                return
            time.sleep(0.1)

    def again(self) -> Daemon:
        """Returns it with another connection, for another thread."""
        return dataclasses.replace(self, api=http.client.HTTPConnection(self.api.host, self.api.port))

    def close(self) -> None:
        self.api.close()

    def unsealed(self) -> int:
        return sum(stream["unsealed"] for stream in json.loads(ask(self.api, "GET", "/v1/streams"))["streams"])

    def wait_until_idle(self) -> None:
        """Waits until all records are sealed, and the daemon has nothing left to merge."""
        before = -1.0
        while (now := processor_seconds(self.pid)) - before > 0.02 or self.unsealed():
            before = now
            time.sleep(1)

    def peak_mib(self) -> float:
        """Returns the most memory that it has had, with the pages of files that it has mapped."""
        lines = pathlib.Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM"))


@contextlib.contextmanager
def daemon(binary: str, *more: str, kafka: str = "off", home: pathlib.Path | None = None, variables: dict[str, str] | None = None) -> Iterator[Daemon]:
    api, engines = free_port(), free_port()
    words = [binary, "-q", "serve", "--kafka", kafka, "--http", str(api), "--s3", str(engines), *more]
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as empty, running([*words, str(home or empty)], api, **variables or {}) as pid:
        yield Daemon(pid, http.client.HTTPConnection("127.0.0.1", api), engines)


def loghold(
    binary: str, work: Work, memory: list[float], *more: str, variables: dict[str, str] | None = None, seal_after: str = SEAL_AFTER, batch: int = BATCH
) -> float:
    batches = work.batches(batch)
    with daemon(binary, "--seal-after", seal_after, *more, variables=variables) as served:
        served.unsealed()
        began = processor_seconds(served.pid)
        served.send(batches, work.tables)
        served.wait_until_idle()
        memory.append(served.peak_mib())
        return processor_seconds(served.pid) - began


def compare(name: str, binary: str, work: Work, rounds: int, rival_filter: str, has_goals: bool = False) -> None:
    memory: list[float] = []
    measures: dict[str, Callable[[], float]] = {
        "Loghold": lambda: loghold(binary, work, memory),
        "ClickHouse with the same batches": lambda: rivals.clickhouse(work, BATCH),
    }
    if work.tables == 1:
        measures["ClickHouse with batches of 100,000"] = lambda: rivals.clickhouse(work, LARGE_BATCH)
        measures["DuckDB's COPY of the whole file"] = lambda: rivals.duckdb(work)
    if programs := rivals.postgres_folder():
        measures["PostgreSQL with the same batches"] = functools.partial(rivals.postgres, work, BATCH, programs)
    else:
        print("PostgreSQL is left out: apt-get install postgresql")
    seconds = in_turns(rounds, {who: measure for who, measure in measures.items() if who == "Loghold" or who.startswith(rival_filter)})
    ours = seconds.pop("Loghold")
    verdict = f" ({at_most(statistics.median(memory), MIB_MAX)})" if has_goals else ""
    print(f"{name}: {spread(ours, '.2f')} s of processor time, and {spread(memory, '.0f')} MiB{verdict}")
    for rival, theirs in seconds.items():
        ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
        verdict = f" ({at_most(statistics.median(ratios), GOALS[rival])})" if has_goals and rival in GOALS else ""
        print(f"  {spread(ratios, '.2f')}x of {rival}, {spread(theirs, '.2f')} s{verdict}", flush=True)


def large(binary: str, work: Work, rounds: int) -> None:
    """Both get the same large batches."""
    memory: list[float] = []
    seconds = in_turns(rounds, {"ours": lambda: loghold(binary, work, memory, batch=COMMON_BATCH), "theirs": lambda: rivals.clickhouse(work, COMMON_BATCH)})
    ratios = [one / other for one, other in zip(seconds["ours"], seconds["theirs"], strict=True)]
    print(f"the flat events in batches of {COMMON_BATCH:,}: {spread(seconds['ours'], '.2f')} s of processor time, and {spread(memory, '.0f')} MiB")
    print(f"  {spread(ratios, '.2f')}x of ClickHouse with the same batches, {spread(seconds['theirs'], '.2f')} s", flush=True)


def beside_one_stream(name: str, one_stream: Callable[[], float], measured: Callable[[], float], rounds: int, goal: float) -> None:
    seconds = in_turns(rounds, {"one": one_stream, "other": measured})
    ratios = [other / one for other, one in zip(seconds["other"], seconds["one"], strict=True)]
    print(f"{name}: {spread(seconds['other'], '.2f')} s of processor time")
    verdict = at_most(statistics.median(ratios), goal)
    print(f"  {spread(ratios, '.2f')}x of one stream in a directory, {spread(seconds['one'], '.2f')} s ({verdict})", flush=True)


def many(binary: str, work: Work, rounds: int) -> None:
    def seconds(streams: int) -> float:
        return loghold(binary, Work(work.file, streams), [], seal_after=MANY_SEAL_AFTER)

    beside_one_stream(f"the flat events in {STREAMS} streams", lambda: seconds(1), lambda: seconds(STREAMS), rounds, 2)


def bucket(binary: str, work: Work, rounds: int) -> None:
    """The store is on MinIO, so the journal copies the log there. The time of MinIO does not count."""
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home, minio(pathlib.Path(home)) as port:
        stores = (f"s3://lake/round-{number}" for number in itertools.count())

        def seconds() -> float:
            return loghold(binary, work, [], "--store", next(stores), variables=variables_for(port))

        beside_one_stream("the flat events in a bucket", lambda: loghold(binary, work, []), seconds, rounds, 1.3)


def telemetry(binary: str, rounds: int) -> None:
    """Sends spans over OTLP, and the rows that they make as JSON lines to a stream with the same columns."""
    requests, protobuf = spans.requests(SPANS), {"Content-Type": "application/x-protobuf"}

    def send(served: Daemon, path: str, bodies: list[bytes], headers: dict[str, str]) -> None:
        for body in bodies:
            served.post(path, body, headers)

    with daemon(binary) as served:
        send(served, "/v1/traces", requests, protobuf)
        read = ask(served.api, "GET", f"/v1/streams/otel_traces/records?limit={SPANS}")
        rows = [json.loads(line)["text"].encode() for line in read.splitlines()]
    lines = [b"\n".join(rows[first : first + spans.BATCH]) + b"\n" for first in range(0, SPANS, spans.BATCH)]

    def seconds(path: str, bodies: list[bytes], headers: dict[str, str]) -> float:
        with daemon(binary, "--seal-after", SEAL_AFTER) as served:
            send(served, "/v1/traces", requests[:1], protobuf)
            began = processor_seconds(served.pid)
            send(served, path, bodies, headers)
            served.wait_until_idle()
            return processor_seconds(served.pid) - began

    found = in_turns(rounds, {"otlp": lambda: seconds("/v1/traces", requests, protobuf), "json": lambda: seconds("/v1/streams/otel_traces/records", lines, {})})
    ratios = [one / other for one, other in zip(found["otlp"], found["json"], strict=True)]
    print(f"{SPANS:,} spans over OTLP: {spread(found['otlp'], '.2f')} s of processor time")
    print(f"  {spread(ratios, '.2f')}x of the same rows as JSON lines ({at_most(statistics.median(ratios), 1.5)})", flush=True)


def burst(binary: str, work: Work) -> None:
    """Sends the events ten times, as fast as one connection can."""
    batches, waiting = work.batches(BATCH), []
    with daemon(binary, "--seal-after", SEAL_AFTER) as served:
        began = time.monotonic()
        for _ in range(10):
            served.send(batches)
            waiting.append(served.unsealed())
        rate = 10 * FLAT_EVENTS / (time.monotonic() - began)
        served.wait_until_idle()
        seconds, memory = processor_seconds(served.pid), served.peak_mib()
    print(f"ten times the events: {rate:,.0f} a second, {seconds:.1f} s of processor time, and {memory:.0f} MiB ({at_most(memory, MIB_MAX)})")
    print(f"  unsealed after each million: {', '.join(f'{count:,}' for count in waiting)}", flush=True)


def times_to_row(served: Daemon, batches: list[bytes], seen_at: Callable[[int], float]) -> list[float]:
    """Returns the milliseconds from the request with a batch to its last row, while batches keep coming. The stream has one already."""
    sent, times = [time.monotonic()], []

    def send() -> None:
        began = time.monotonic()
        for number in range(1, LOOK_SECONDS * RECORDS_A_SECOND // BATCH):
            time.sleep(max(0, began + number * BATCH / RECORDS_A_SECOND - time.monotonic()))
            sent.append(time.monotonic())
            served.send([batches[number % len(batches)]])

    sender = threading.Thread(target=send)
    sender.start()
    while sender.is_alive():
        count = len(sent)
        if count > 1:
            times.append((seen_at(count * BATCH) - sent[count - 1]) * 1000)
    return times


def freshness(binary: str, work: Work) -> None:
    batches = work.batches(BATCH)
    with daemon(binary) as served:
        served.send(batches[:1])
        engine = Engine(served.engines, 'lh."default".t0')
        engine.ask("true", 1)
        times = times_to_row(served, batches, lambda record: engine.ask(f"_record = {record}", 1))
        engine.close()
    p99 = statistics.quantiles(times, n=100)[98]
    took = f"{statistics.median(times):.0f} ms (p50), {p99:.0f} ms (p99; {at_most(p99, 50)})"
    print(f"append to row in DuckDB at {RECORDS_A_SECOND:,} records a second: {took}", flush=True)


def queries(binary: str, work: Work, rounds: int) -> None:
    rivals.duckdb(work)
    with daemon(binary, "--seal-after", SEAL_AFTER) as served:
        served.send(work.batches(BATCH))
        served.wait_until_idle()
        for name, query in QUERIES.items():
            sources = {"table": 'lh."default".t0', "file": f"'{work.file.parent}/events.parquet'"}
            engines = {place: Engine(served.engines, f"(FROM {query.format(source)})") for place, source in sources.items()}

            def milliseconds(engine: Engine) -> float:
                began = time.monotonic()
                return (engine.ask("true", 1) - began) * 1000

            times = in_turns(5 * rounds, {place: functools.partial(milliseconds, engine) for place, engine in engines.items()})
            ratios = [one / other for one, other in zip(times["table"], times["file"], strict=True)]
            verdict = at_most(statistics.median(ratios), 1.3)
            print(f"{name}: {statistics.median(times['table']):.0f} ms, {spread(ratios, '.2f')}x of one local file ({verdict})", flush=True)
            for engine in engines.values():
                engine.close()


def main() -> None:
    cases = ["flat", "large", "nested", "many", "many-beside-rivals", "bucket", "spans", "burst", "freshness", "queries"]
    parser = argparse.ArgumentParser(prog="cargo xtask bench streams", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=cases, default=cases, help="leave the other parts out")
    parser.add_argument("--rival", choices=["ClickHouse", "DuckDB", "PostgreSQL"], default="", help="leave the other rivals out")
    parser.add_argument("--nested", type=pathlib.Path, metavar="FILE", help="real events, one on each line, which are repeated to 170 MB")
    given = parser.parse_args()
    stay_on_this_machine()
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        flat, nested = Work(pathlib.Path(home, "flat.jsonl")), Work(pathlib.Path(home, "nested.jsonl"))
        write_flat(flat.file)
        if given.nested:
            events = given.nested.read_bytes().strip() + b"\n"
            nested.file.write_bytes(events * max(1, NESTED_BYTES // len(events)))
        parts: dict[str, Callable[[], None]] = {
            "flat": lambda: compare("a million flat events", given.loghold, flat, given.rounds, given.rival, has_goals=True),
            "large": lambda: large(given.loghold, flat, given.rounds),
            "nested": lambda: (
                compare("nested events", given.loghold, nested, given.rounds, given.rival) if given.nested else print("nested events need --nested FILE")
            ),
            "many": lambda: many(given.loghold, flat, given.rounds),
            "bucket": lambda: bucket(given.loghold, flat, given.rounds),
            "many-beside-rivals": lambda: compare(f"the flat events in {STREAMS} streams", given.loghold, Work(flat.file, STREAMS), given.rounds, given.rival),
            "spans": lambda: telemetry(given.loghold, given.rounds),
            "burst": lambda: burst(given.loghold, flat),
            "freshness": lambda: freshness(given.loghold, flat),
            "queries": lambda: queries(given.loghold, flat, given.rounds),
        }
        for case in given.only:
            parts[case]()


if __name__ == "__main__":
    main()
