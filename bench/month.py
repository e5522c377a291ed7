"""Measures a month of logs in a bucket with 30 ms per request, beside ClickHouse with a text index and Bloom filters on a local
disk: searches, cold lookups, a dashboard and its refresh, the price of the search index, and figures for sizing."""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import functools
import io
import json
import math
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import polars

import month_sql as sql
from goals import at_most
from local_minio import minio
from month_clickhouse import Peer
from month_proxy import Proxy
from month_rows import BATCH_ROWS, DAY_MS, RARE_WORDS, Month
from month_server import CACHED, UNCACHED, Rows, Server, new_server
from serve_kit import processor_seconds, stay_on_this_machine

# How many values each kind of search is measured with. Each value is searched for only once.
SEARCHES = 5
# Large inserts spare ClickHouse most merges.
PEER_INSERT_ROWS = 1_000_000
# A day less than the table, so that a dashboard's range cuts the oldest file.
DASHBOARD_MS = 29 * DAY_MS
# The kernel reports CPU time in these steps.
TICK_SECONDS = 0.01


@dataclasses.dataclass(frozen=True)
class Cost:
    """What some statements have taken together, and their results."""

    cpu_seconds: float
    wall_seconds: float
    downloaded_mb: float
    results: list[Rows]

    def line(self) -> str:
        return f"{self.cpu_seconds:.2f} CPU seconds, {self.wall_seconds:.2f} s, {self.downloaded_mb:,.1f} MB downloaded"


@dataclasses.dataclass
class Bench:
    binary: str
    home: pathlib.Path
    month: Month
    proxy: Proxy
    peer: Peer

    def __post_init__(self) -> None:
        self._samples = self.month.samples()
        self._words = iter(RARE_WORDS)

    def new_id(self) -> str:
        return next(self._samples)[0]

    def new_uuid(self) -> str:
        return next(self._samples)[1]

    def new_word(self) -> str:
        return next(self._words)

    def last(self, milliseconds: int) -> sql.TimeRange:
        """Returns the range that ends with the newest row."""
        end_ms = self.month.time_ms(self.peer.count())
        return sql.TimeRange(end_ms - milliseconds, end_ms)

    @contextlib.contextmanager
    def cold_server(self) -> Iterator[Server]:
        with new_server(self.binary, "tables", self.proxy, self.home) as server:
            server.wait_for_table()
            yield server

    @contextlib.contextmanager
    def warm_server(self) -> Iterator[Server]:
        """All files are in its disk cache, and it has no partial aggregates."""
        with self.cold_server() as server:
            server.fill_cache()
            yield server

    def cost(self, server: Server, statements: list[str], path: str = UNCACHED) -> Cost:
        """Starting the engine does not count, as starting ClickHouse does not."""
        server.rows("SELECT 1")
        return self._cost(server.served.pid, functools.partial(server.rows, path=path), statements)

    def peer_cost(self, statements: list[str]) -> Cost:
        return self._cost(self.peer.process.pid, self.peer.rows, statements)

    def _cost(self, pid: int, run: Callable[[str], Rows], statements: list[str]) -> Cost:
        received = self.proxy.received
        cpu_seconds = processor_seconds(pid)
        began = time.perf_counter()
        results = [run(statement) for statement in statements]
        wall_seconds = time.perf_counter() - began
        return Cost(max(processor_seconds(pid) - cpu_seconds, TICK_SECONDS), wall_seconds, (self.proxy.received - received) / 1e6, results)


def main() -> None:
    warm_parts = {"storage": storage, "search": search, "web": web_search, "panels": panels, "sizing": warm_sizing}
    # `refresh` is last, because it adds rows.
    other_parts = {"sizing": cold_sizing, "lookup": lookup, "refresh": refresh}
    names = list(warm_parts | other_parts)
    parser = argparse.ArgumentParser(prog="cargo xtask bench month", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rows", type=int, default=30_000_000, help="the size of the table")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="leave the other parts out")
    parser.add_argument("--baseline", metavar="PROGRAM", help="an earlier release, whose CPU time for the same load is compared")
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIR", help="keep the tables here, and use them again in the next run")
    given = parser.parse_args()
    if given.rows < BATCH_ROWS:
        parser.error(f"--rows must be at least {BATCH_ROWS}")
    stay_on_this_machine()
    with (
        # /tmp is often in memory.
        tempfile.TemporaryDirectory(prefix="loghold-bench-", dir="/var/tmp") as empty,
        loaded(given.loghold, given.baseline, (given.keep or pathlib.Path(empty)).resolve(), given.rows) as bench,
    ):
        if chosen := [part for name, part in warm_parts.items() if name in given.only]:
            with bench.warm_server() as server:
                for warm_part in chosen:
                    warm_part(bench, server)
        for name, other_part in other_parts.items():
            if name in given.only:
                other_part(bench)


@contextlib.contextmanager
def loaded(binary: str, baseline: str | None, home: pathlib.Path, rows: int) -> Iterator[Bench]:
    """Loads the rows, unless an earlier run has. `month.json` is written last, so an interrupted load is never used."""
    home.mkdir(parents=True, exist_ok=True)
    marker = home / "month.json"
    is_loaded = marker.exists()
    if not is_loaded and any(home.iterdir()):
        raise SystemExit(f"{home} is neither empty nor has a complete load")
    month = Month(**json.loads(marker.read_text())) if is_loaded else Month(rows, int(time.time()) * 1000)
    if month.rows != rows:
        raise SystemExit(f"{home} was loaded with --rows {month.rows}")
    if is_loaded and baseline:
        raise SystemExit(f"--baseline needs a new load, but {home} has one")
    with lasting_minio(home) as port, contextlib.closing(Peer(home)) as peer:
        bench = Bench(binary, home, month, Proxy(port), peer)
        if not is_loaded:
            load(bench, baseline)
            marker.write_text(json.dumps(dataclasses.asdict(month)))
        peer.finish_merges()
        yield bench


@contextlib.contextmanager
def lasting_minio(home: pathlib.Path) -> Iterator[int]:
    """`minio` starts with an empty bucket. The bucket of an earlier run replaces it before the first request."""
    bucket = home / "minio/lake"
    earlier = home / "earlier-bucket"
    if bucket.exists() and not earlier.exists():
        bucket.rename(earlier)
    with minio(home) as port:
        if earlier.exists():
            earlier.rename(bucket)
        yield port


def load(bench: Bench, baseline: str | None) -> None:
    """Both releases get each batch in turn, so that they run under the same conditions."""
    programs = {"tables": bench.binary} | ({"baseline": baseline} if baseline else {})
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(new_server(program, prefix, bench.proxy, bench.home)) for prefix, program in programs.items()]
        send(bench, servers, 0, bench.month.rows)
        for server in servers:
            server.seal()
        seconds = [server.cpu_seconds() * 1e6 / bench.month.rows for server in servers]
    show(f"ingest with compaction of {bench.month.rows:,} rows: {seconds[0]:.1f} CPU seconds per million")
    if baseline:
        ratio = round(seconds[0] / seconds[1], 3)
        show(f"  {ratio:.2f}x of the baseline, {seconds[1]:.1f} CPU seconds per million ({at_most(ratio, 1.15)})")


def send(bench: Bench, servers: list[Server], start: int, end: int) -> None:
    """ClickHouse inserts in the background, with at most one insert pending."""
    pending: list[polars.DataFrame] = []
    sent = start
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        insert = pool.submit(lambda: None)
        for batch in bench.month.batches(start, end):
            body = io.BytesIO()
            batch.write_ndjson(body)
            for server in servers:
                server.append(body.getvalue())
            pending.append(batch)
            sent += len(batch)
            if sent == end or len(pending) * BATCH_ROWS >= PEER_INSERT_ROWS:
                insert.result()
                insert = pool.submit(bench.peer.insert, pending)
                pending = []
                print(f"sent {sent - start:,} of {end - start:,} rows", file=sys.stderr)
        insert.result()


def storage(bench: Bench, server: Server) -> None:
    rows = bench.peer.count()
    ensure_same([server.rows("SELECT count(*) FROM logs")], [[[str(rows)]]])
    ours, our_index = server.stored_bytes()
    theirs, their_index = bench.peer.stored_bytes()
    show(f"stored: {ours / 1e6:,.1f} MB, {ours / rows:.1f} bytes per row, {ours / theirs:.2f}x of ClickHouse, {theirs / 1e6:,.1f} MB")
    percent = 100 * our_index / (ours - our_index)
    verdict = at_most(percent, 12) if our_index else "no file has one"
    show(f"  the search index: {our_index / 1e6:,.1f} MB, adds {percent:.1f} % ({verdict})")
    show(f"  ClickHouse's text index: {their_index / 1e6:,.1f} MB, adds {100 * their_index / (theirs - their_index):.1f} %")


def search(bench: Bench, server: Server) -> None:
    kinds = {
        "a UUID in the message by LIKE": [sql.has_text(bench.new_uuid()) for _ in range(SEARCHES + 1)],
        "a rare word by ILIKE": [sql.has_word(bench.new_word()) for _ in range(SEARCHES + 1)],
    }
    for name, conditions in kinds.items():
        # The first search loads footers and the headers of indexes, and does not count.
        first, *statements = map(sql.search, conditions)
        ensure_same([server.rows(first)], [bench.peer.rows(first)])
        ours = bench.cost(server, statements)
        theirs = bench.peer_cost(statements)
        ensure_same(ours.results, theirs.results)
        report(f"{SEARCHES} searches for {name}, warm", ours, "ClickHouse", theirs, 1.0)
        show(f"  {bench.peer.index_use('words', first)}")


def web_search(bench: Bench, server: Server) -> None:
    """The full scan takes long, so it runs for one value of each kind."""
    times = bench.last(31 * DAY_MS)
    for name, new_value in {"a UUID": bench.new_uuid, "a rare word": bench.new_word}.items():
        first, scanned, *values = (new_value() for _ in range(SEARCHES + 2))
        bench.cost(server, sql.web_search(sql.has_text_anywhere(first), times))
        ours = bench.cost(server, [statement for value in values for statement in sql.web_search(sql.has_text_anywhere(value), times)])
        scan = bench.cost(server, sql.web_search(sql.without_index(sql.has_text_anywhere(scanned)), times))
        results = ours.results + scan.results
        for value, rows, histogram in zip([*values, scanned], results[0::2], results[1::2], strict=True):
            # The values occur only in messages, where ClickHouse finds them without a scan.
            expected = bench.peer.rows(sql.search(sql.has_text(value)))
            ensure_same([[row[:2] for row in rows], [row[:1] for row in histogram]], [expected, [["1"]]])
        mean = Cost(ours.cpu_seconds / SEARCHES, ours.wall_seconds / SEARCHES, ours.downloaded_mb / SEARCHES, [])
        report(f"the web UI's search for {name}, warm", mean, "a full scan", scan, 0.05)


def panels(bench: Bench, server: Server) -> None:
    times = bench.last(DASHBOARD_MS)
    ours = bench.cost(server, sql.panels(sql.LOGHOLD, times))
    theirs = bench.peer_cost(sql.panels(sql.CLICKHOUSE, times))
    ensure_same(ours.results, theirs.results)
    report("the first run of twelve panels, files cached", ours, "ClickHouse", theirs, 1.2)


def warm_sizing(bench: Bench, server: Server) -> None:
    for name, statement, reference in sizing_statements(bench):
        cost = bench.cost(server, [statement])
        ensure_same(cost.results, [bench.peer.rows(reference)])
        show(f"{name}, warm: {cost.line()}")


def cold_sizing(bench: Bench) -> None:
    for name, statement, reference in sizing_statements(bench):
        with bench.cold_server() as server:
            cost = bench.cost(server, [statement])
        ensure_same(cost.results, [bench.peer.rows(reference)])
        show(f"{name}, cold: {cost.line()}")


def sizing_statements(bench: Bench) -> list[tuple[str, str, str]]:
    """Returns names, Loghold's statements, and statements that give the same results in ClickHouse."""
    times = bench.last(31 * DAY_MS)
    searched = sql.has_text(bench.new_uuid())
    scanned = sql.has_text(bench.new_uuid())
    return [
        ("an hourly count", sql.hourly_count(sql.LOGHOLD, times), sql.hourly_count(sql.CLICKHOUSE, times)),
        ("a UUID in the message", sql.search(searched), sql.search(searched)),
        ("a full scan of the message", sql.search(sql.without_index(scanned)), sql.search(scanned)),
    ]


def lookup(bench: Bench) -> None:
    """Counting round trips delays requests, so the wall time comes from another server and another value."""
    kinds = {
        "one request id": ("request_ids", [sql.has_id(bench.new_id()) for _ in range(2)]),
        "a UUID in the message": ("words", [sql.has_text(bench.new_uuid()) for _ in range(2)]),
    }
    for name, (index, conditions) in kinds.items():
        counted, timed = map(sql.search, conditions)
        with bench.cold_server() as server:
            before = bench.proxy.requests
            trips = bench.proxy.round_trips(functools.partial(server.rows, counted), server.served.pid)
            requests = bench.proxy.requests - before
        with bench.cold_server() as server:
            cost = bench.cost(server, [timed])
        ensure_same(cost.results, [bench.peer.rows(timed)])
        show(f"{name} on a new server: {trips} sequential round trips ({at_most(trips, 10)}) for {requests:,} requests; {cost.line()}")
        show(f"  {bench.peer.index_use(index, timed)}")


def refresh(bench: Bench) -> None:
    """The only part that uses the cache of partial aggregates. The new rows are unsealed, as on a live dashboard."""
    with bench.warm_server() as server:
        first = bench.cost(server, sql.dashboard_requests(bench.last(DASHBOARD_MS)), CACHED)
        rows = bench.peer.count()
        send(bench, [server], rows, rows + bench.month.rows // 1000)
        try:
            times = bench.last(DASHBOARD_MS)
            again = bench.cost(server, sql.dashboard_requests(times), CACHED)
        finally:
            # The next run with `--keep` finds only what is in the bucket.
            server.seal()
    ensure_same(again.results, bench.peer_cost(sql.mergeable_panels(sql.CLICKHOUSE, times.condition())).results)
    report("a refresh of nine panels after 0.1 % more rows", again, "their first run", first, 0.1)


def ensure_same(ours: list[Rows], theirs: list[Rows]) -> None:
    """An empty result fails too, because every statement is meant to match."""
    for number, (our_rows, their_rows) in enumerate(zip(ours, theirs, strict=True), 1):
        if not our_rows or len(our_rows) != len(their_rows):
            raise SystemExit(f"statement {number} gives {len(our_rows)} rows in Loghold, and {len(their_rows)} in ClickHouse")
        for our_row, their_row in zip(our_rows, their_rows, strict=True):
            if len(our_row) != len(their_row) or not all(map(is_same_cell, our_row, their_row, strict=True)):
                raise SystemExit(f"statement {number} gives {our_row} in Loghold, and {their_row} in ClickHouse")


def is_same_cell(ours: str, theirs: str) -> bool:
    """Sums of floating-point numbers depend on their order."""
    try:
        return ours == theirs or math.isclose(float(ours), float(theirs), rel_tol=1e-9)
    except ValueError:
        return False


def report(name: str, ours: Cost, other: str, theirs: Cost, goal: float) -> None:
    ratio = ours.cpu_seconds / theirs.cpu_seconds
    show(f"{name}: {ratio:.3f}x of the CPU time of {other} ({at_most(ratio, goal)})")
    show(f"  {ours.line()}, beside {theirs.cpu_seconds:.2f} CPU seconds and {theirs.wall_seconds:.2f} s")


def show(line: str) -> None:
    print(line, flush=True)


if __name__ == "__main__":
    main()
