"""Measures `POST /v1/query`: five analytical queries and the search for one trace beside embedded ClickHouse, the newest rows
of a large table beside those of a small one, how soon an appended record is a row, appends beside queries, a dashboard's panels at once,
and beside DuckDB everyday queries, those of analysts, and queries that spill. Four workloads (clicks, social, dashboard and search) run
beside both, each with a table of its own, and so do ClickBench's queries from a copy of its repository."""

import argparse
import contextlib
import csv
import dataclasses
import functools
import json
import pathlib
import random
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

import query_analysts
import query_chart
import query_clickbench
import query_clicks
import query_comparison
import query_dashboard
import query_duckdb
import query_events as events
import query_everyday
import query_large
import query_panels
import query_search
import query_social
from goals import at_most
from operators import spread
from query_rival import ClickHouse
from query_workload import Workload
from serve_kit import ask, in_turns, processor_seconds, stay_on_this_machine
from streams import BATCH, RECORDS_A_SECOND, SEAL_AFTER, Daemon, daemon, times_to_row

SMALL = 1_000_000
WORKLOADS = {"clicks": query_clicks.WORKLOAD, "social": query_social.WORKLOAD, "dashboard": query_dashboard.WORKLOAD, "search": query_search.WORKLOAD}
# One runs out of time, and the other out of memory.
EXHAUSTING = [
    "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9",
    "SELECT repeat('x', 1000) || n AS text FROM range(100000000) t(n) ORDER BY text",
]
CREATED = "kind = 'change' AND change.operation = 'create'"
POSTS = f"FROM social WHERE {CREATED} AND change.collection = 'social.feed.post' GROUP BY author"
# Both engines understand these as they are.
FIVE = {
    "events of each kind": "SELECT change.collection AS event, count(*) AS events FROM social GROUP BY event ORDER BY events DESC",
    "the same with their users": f"""SELECT change.collection AS event, count(*) AS events, count(DISTINCT author) AS users
        FROM social WHERE {CREATED} GROUP BY event ORDER BY events DESC""",
    "events in each hour": f"""SELECT change.collection AS event, hour(time) AS hour_of_day, count(*) AS events FROM social WHERE {CREATED}
        AND change.collection IN ('social.feed.post', 'social.feed.repost', 'social.feed.like') GROUP BY event, hour_of_day ORDER BY hour_of_day, event""",
    "who has posted first": f"SELECT author, min(time) AS first_post {POSTS} ORDER BY first_post LIMIT 3",
    "who has posted longest": f"SELECT author, date_diff('millisecond', min(time), max(time)) AS span {POSTS} ORDER BY span DESC LIMIT 3",
}
# As in JSONBench, ClickHouse is told the types of the fields that the queries name.
SOCIAL_TABLE = """CREATE TABLE social (author String, time DateTime64(6, 'UTC'), kind LowCardinality(String), account JSON,
    change JSON(operation LowCardinality(String), collection LowCardinality(String))) ENGINE = MergeTree ORDER BY time
    SETTINGS default_compression_codec = 'ZSTD(1)'"""
SPAN_COLUMNS = "trace_id, span_id, parent_span_id, time, name, duration_ns, attributes"
SPANS_TABLE = """CREATE TABLE otel_traces (trace_id String, span_id String, parent_span_id String, time DateTime64(6, 'UTC'),
    name LowCardinality(String), duration_ns Int64, attributes String, INDEX ids trace_id TYPE bloom_filter(0.001) GRANULARITY 1)
    ENGINE = MergeTree ORDER BY time SETTINGS default_compression_codec = 'ZSTD(1)'"""


@dataclasses.dataclass
class Bench:
    binary: str
    home: pathlib.Path
    rounds: int

    @contextlib.contextmanager
    def served(self, name: str, *more: str) -> Iterator[Daemon]:
        with daemon(self.binary, "--seal-after", SEAL_AFTER, "--keep", "256MiB", "--query-time", "10m", *more, home=self.home / name) as served:
            yield served

    def prepared(self, name: str, table: query_duckdb.Table, count: int) -> pathlib.Path:
        """Returns a folder with the table twice: in the data directory `data`, and as a Parquet file."""
        (folder := self.home / f"{name}-{count}").mkdir(exist_ok=True)
        with self.served(f"{folder.name}/data") as served:
            query_duckdb.fill(served, folder, table, count)
        return folder

    def clickhouse(self) -> contextlib.closing[ClickHouse]:
        return contextlib.closing(ClickHouse(self.home / "clickhouse"))


def answer(served: Daemon, sql: str, kind: str = "text/csv") -> bytes:
    served.api.request("POST", "/v1/query?cache=false", sql.encode(), {"Accept": kind})
    given = served.api.getresponse()
    assert given.status == 200, given.read()
    return given.read()


def rows(served: Daemon, sql: str) -> list[list[str]]:
    return list(csv.reader(answer(served, sql).decode().splitlines()[1:]))


def fill(served: Daemon, stream: str, bodies: Iterable[bytes]) -> None:
    """Sends the events, unless an earlier run has."""
    if stream not in [one["name"] for one in json.loads(ask(served.api, "GET", "/v1/streams"))["streams"]]:
        path, headers = ("/v1/traces", {"Content-Type": "application/x-protobuf"}) if stream == "otel_traces" else (f"/v1/streams/{stream}/records", {})
        for body in bodies:
            served.post(path, body, headers)
    served.wait_until_idle()


def milliseconds(call: Callable[..., object], *arguments: object) -> float:
    began = time.perf_counter()
    call(*arguments)
    return (time.perf_counter() - began) * 1000


def report(name: str, ours: list[float], other: str, theirs: list[float], goal: float | None = None) -> None:
    ratios = [one / two for one, two in zip(ours, theirs, strict=True)]
    verdict = f" ({at_most(statistics.median(ratios), goal)})" if goal else ""
    print(f"{name}: {spread(ours, '.1f')} ms, {spread(ratios, '.2f')}x of {other}, {statistics.median(theirs):.1f} ms{verdict}", flush=True)


def five(bench: Bench) -> None:
    with bench.served("social") as served, bench.clickhouse() as rival:
        if not rival.has("social"):
            (file := bench.home / "social.jsonl").write_bytes(b"".join(batches := list(events.social(SMALL))))
            fill(served, "social", batches)
            rival.ask(SOCIAL_TABLE)
            rival.ask(f"INSERT INTO social FROM INFILE '{file}' SETTINGS date_time_input_format = 'best_effort' FORMAT JSONEachRow")
            rival.ask("OPTIMIZE TABLE social FINAL")
            file.unlink()
            # The server closes a connection that is idle for long.
            served.api.close()
        served.wait_until_idle()
        sums, seconds = {"ours": [0.0] * bench.rounds, "theirs": [0.0] * bench.rounds}, {served.pid: 0.0, rival.process.pid: 0.0}
        for name, sql in FIVE.items():
            # The two write times in other ways.
            both = rows(served, sql), list(csv.reader(rival.ask(sql).splitlines()))
            ours, theirs = ([[cell for cell in row if not cell.startswith("2026-")] for row in found] for found in both)
            assert ours == theirs, (ours, theirs)
            began = {pid: processor_seconds(pid) for pid in seconds}
            measures = {"ours": functools.partial(milliseconds, answer, served, sql), "theirs": functools.partial(milliseconds, rival.ask, sql)}
            times = in_turns(bench.rounds, dict(measures))
            seconds = {pid: so_far + processor_seconds(pid) - began[pid] for pid, so_far in seconds.items()}
            report(f"  {name}", times["ours"], "ClickHouse", times["theirs"])
            sums = {who: [one + other for one, other in zip(sums[who], times[who], strict=True)] for who in sums}
        report("five queries over a million nested events", sums["ours"], "ClickHouse", sums["theirs"], 1.0)
        print(f"  processor time: {seconds[served.pid] / seconds[rival.process.pid]:.2f}x of ClickHouse", flush=True)


def newest(bench: Bench, large: int) -> None:
    sizes = {"small": SMALL, "large": large}
    with bench.served("flat") as served:
        for table, size in sizes.items():
            fill(served, table, events.flat(size))
        latest = {table: f"SELECT * FROM {table} ORDER BY _record DESC LIMIT 100" for table in sizes}
        minute = {table: f"SELECT count(*) FROM {table} WHERE time >= '{events.moment(size // BATCH - 60)}'" for table, size in sizes.items()}
        for table, size in sizes.items():
            assert rows(served, latest[table].replace("*", "_record")) == [[str(size - back)] for back in range(100)]
            assert rows(served, minute[table]) == [[str(60 * BATCH)]]
        for name, queries in {"the newest 100 rows": latest, "a count over the last minute": minute}.items():
            times = in_turns(bench.rounds, {table: functools.partial(milliseconds, answer, served, sql) for table, sql in queries.items()})
            report(f"{name} of {large:,}", times["large"], "a million", times["small"], 1.5)
            print(f"  in milliseconds, {at_most(statistics.median(times['large']), 20)}", flush=True)


def trace(bench: Bench, count: int) -> None:
    with bench.served("traces") as served, bench.clickhouse() as rival:
        fill(served, "otel_traces", events.traces(count))
        [[count_text]] = rows(served, "SELECT count(*) FROM otel_traces")
        count = int(count_text)
        if not rival.has("otel_traces"):
            rival.ask(SPANS_TABLE)
            for first in range(0, count, SMALL):
                part = f"SELECT {SPAN_COLUMNS} FROM otel_traces WHERE _record > {first} AND _record <= {first + SMALL}"
                (file := bench.home / "spans.parquet").write_bytes(answer(served, part, "application/vnd.apache.parquet"))
                rival.ask(f"INSERT INTO otel_traces FROM INFILE '{file}' FORMAT Parquet")
        rival.wait_until_idle()
        # Each search is for another trace, so that no cache of results helps.
        places = random.Random(1).sample(range(1, count + 1), bench.rounds + 1)
        ids = [rows(served, f"SELECT trace_id FROM otel_traces WHERE _record = {place}")[0][0] for place in places]

        def searching(find: Callable[[str], list[object]]) -> Callable[[], float]:
            left = iter(ids)

            def search() -> None:
                assert len(find(f"SELECT {SPAN_COLUMNS} FROM otel_traces WHERE trace_id = '{next(left)}' ORDER BY time")) == 4

            return lambda: milliseconds(search)

        ours, theirs = searching(lambda sql: list(rows(served, sql))), searching(lambda sql: list(rival.ask(sql).splitlines()))
        times = in_turns(bench.rounds, {"ours": ours, "theirs": theirs})
        report(f"one trace among {count:,} spans", times["ours"], "ClickHouse with a Bloom filter", times["theirs"], 1.0)


def freshness(binary: str) -> None:
    batches = list(events.flat(SMALL))
    with daemon(binary) as served, contextlib.closing(served.again()) as asking:
        served.send(batches[:1])

        def seen_at(record: int) -> float:
            while not rows(asking, f"SELECT id FROM t0 WHERE _record = {record}"):
                pass
            return time.monotonic()

        seen_at(1)
        times = times_to_row(served, batches, seen_at)
    p99 = statistics.quantiles(times, n=100)[98]
    took = f"{statistics.median(times):.0f} ms (p50), {p99:.0f} ms (p99; {at_most(p99, 20)})"
    print(f"append to row at {RECORDS_A_SECOND:,} records a second: {took}", flush=True)


def appends(binary: str, rounds: int) -> None:
    with daemon(binary, "--query-time", "2s", "--query-memory", "512MiB") as served:
        done = threading.Event()

        def p99() -> float:
            times = [milliseconds(ask, served.api, "POST", "/v1/streams/t/records", b'{"n":1}') for _ in range(2000)]
            return statistics.quantiles(times, n=100)[98]

        def exhaust(sql: str) -> None:
            while not done.is_set():
                with contextlib.closing(served.again()) as asking:
                    asking.api.request("POST", "/v1/query", sql.encode())
                    assert asking.api.getresponse().status in (422, 504)

        alone, beside = [], []
        for _ in range(rounds):
            alone.append(p99())
            done.clear()
            with ThreadPoolExecutor() as threads:
                queries = threads.map(exhaust, EXHAUSTING)
                try:
                    beside.append(p99())
                finally:
                    done.set()
                list(queries)
    report("p99 of an append beside queries that exhaust memory and time", beside, "an idle server", alone, 2)


def everyday(bench: Bench, count: int) -> None:
    folder = bench.prepared("everyday", query_everyday.LOGS, count)
    with bench.served(f"{folder.name}/data") as served:
        print(f"CPU time of everyday queries over {count:,} events:", flush=True)
        query_everyday.measure(served, folder, bench.rounds)


def analysts(bench: Bench, count: int) -> None:
    folder = bench.prepared("analysts", query_analysts.SHOP, count)
    with bench.served(f"{folder.name}/data") as served:
        print(f"CPU time of the queries of analysts over {count:,} events:", flush=True)
        query_analysts.measure(served, folder, bench.rounds)


def panels(bench: Bench, count: int) -> None:
    folder = bench.prepared("spill", query_large.BIG, count)
    # `--query-time` keeps its default, because it decides when a queued query fails.
    with daemon(bench.binary, home=folder / "data") as served:
        print(f"wall time of concurrent queries over {count:,} events:", flush=True)
        query_panels.measure(served, folder, count, bench.rounds)


def spill(bench: Bench, count: int, memory: str) -> None:
    folder = bench.prepared("spill", query_large.BIG, count)
    with bench.served(f"{folder.name}/data", "--query-memory", memory) as served:
        print(f"queries over {count:,} events with {memory}:", flush=True)
        query_large.measure(served, folder, memory)


def beside_peers(bench: Bench, name: str, workload: Workload, scale: float, means: query_chart.Ratios) -> None:
    count = workload.rows_at(scale)
    folder = bench.home / f"{name}-{count}"
    start = functools.partial(bench.served, f"{folder.name}/data")
    query_comparison.fill(bench.binary, start, folder, workload, count)

    print(f"CPU time of the workload `{name}` over {count:,} rows:", flush=True)
    means[name] = query_comparison.measure(start, folder, workload, bench.rounds)


def main() -> None:
    cases = ["five", "newest", "trace", "freshness", "appends", "everyday", "analysts", "panels", "spill", "clickbench", *WORKLOADS]
    parser = argparse.ArgumentParser(prog="cargo xtask bench query", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--only", nargs="+", choices=cases, default=cases, help="leave the other parts out")
    parser.add_argument("--rows", type=int, default=100 * SMALL, help="the size of the large table")
    parser.add_argument("--spans", type=int, default=50 * SMALL, help="how many spans are searched")
    parser.add_argument("--everyday-events", type=int, default=3 * SMALL, metavar="N", help="the size of the table for everyday queries")
    parser.add_argument("--analyst-events", type=int, default=SMALL // 2, metavar="N", help="the size of the table for the queries of analysts")
    parser.add_argument("--events", type=int, default=10 * SMALL, help="the size of the table for the panels, and for the queries that spill")
    parser.add_argument("--query-memory", default="1GiB", metavar="SIZE", help="the memory limit of the queries that spill")
    parser.add_argument("--scale", type=float, default=1, metavar="FACTOR", help=f"multiplies the row counts of {', '.join(WORKLOADS)}")
    parser.add_argument("--home", type=pathlib.Path, metavar="DIR", help="keep the tables here, and use them again in the next run")
    parser.add_argument("--clickbench", type=pathlib.Path, metavar="DIR", help="a clone of ClickBench, without which that case is skipped")
    parser.add_argument("--chart", type=pathlib.Path, metavar="FILE", help="draw the ratios of the workloads as SVG")
    given = parser.parse_args()
    workloads = WORKLOADS | ({"clickbench": query_clickbench.workload(given.clickbench)} if given.clickbench else {})
    means: query_chart.Ratios = {}
    stay_on_this_machine()
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        bench = Bench(given.loghold, given.home or pathlib.Path(home), given.rounds)
        bench.home.mkdir(exist_ok=True)
        parts: dict[str, Callable[[], None]] = {
            "five": lambda: five(bench),
            "newest": lambda: newest(bench, given.rows),
            "trace": lambda: trace(bench, given.spans),
            "freshness": lambda: freshness(given.loghold),
            "appends": lambda: appends(given.loghold, given.rounds),
            "everyday": lambda: everyday(bench, given.everyday_events),
            "analysts": lambda: analysts(bench, given.analyst_events),
            "panels": lambda: panels(bench, given.events),
            "spill": lambda: spill(bench, given.events, given.query_memory),
            "clickbench": lambda: print("clickbench is skipped: it needs --clickbench DIR"),
        }
        parts |= {name: functools.partial(beside_peers, bench, name, workload, given.scale, means) for name, workload in workloads.items()}
        for case in given.only:
            parts[case]()
    if given.chart and means:
        given.chart.write_text(query_chart.draw(means))


if __name__ == "__main__":
    main()
