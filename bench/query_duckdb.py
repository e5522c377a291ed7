"""Loads the same rows into Loghold and into a Parquet file for DuckDB, runs a query in both, and compares results and CPU time."""

import contextlib
import dataclasses
import os
import pathlib
import statistics
import time
from collections.abc import Iterator

import duckdb
import numpy
import pyarrow  # type: ignore[import-untyped]

from goals import at_most
from operators import spread
from serve_kit import ask, in_turns
from streams import Daemon

ARROW, PARQUET, CSV = "application/vnd.apache.arrow.stream", "application/vnd.apache.parquet", "text/csv"
# The default of `--query-memory`. An engine starts a thread for each core, but at most one for each 128 MiB.
MEMORY, THREADS = "1GiB", min(len(os.sched_getaffinity(0)), 8)


@dataclasses.dataclass(frozen=True)
class Table:
    name: str
    # DuckDB's SQL that generates `ROWS` events, with `_record`, and with `ts` as a string.
    events: str
    json_columns: tuple[str, ...] = ("labels",)

    def file(self, folder: pathlib.Path) -> pathlib.Path:
        return folder / f"{self.name}.parquet"


@dataclasses.dataclass(frozen=True)
class Query:
    name: str
    sql: str
    is_ordered: bool = False
    # An upper bound for the ratio to DuckDB's CPU time.
    goal: float | None = None
    # Gives DuckDB's exact result, if `sql` does not. The times are always those of `sql`.
    exact_sql: str | None = None


def connect(folder: pathlib.Path, memory: str) -> duckdb.DuckDBPyConnection:
    duck = duckdb.connect(config={"autoinstall_known_extensions": "false", "temp_directory": str(folder / "duckdb"), "memory_limit": memory})
    duck.execute("SET enable_progress_bar = false; SET TimeZone = 'UTC'")
    return duck


def fill(served: Daemon, folder: pathlib.Path, table: Table, rows: int) -> None:
    """Appends the events to a stream, and writes them to a Parquet file, unless an earlier run has."""
    if not table.file(folder).exists():
        events, file = table.events.replace("ROWS", str(rows)), folder / f"{table.name}.json"
        with connect(folder, "4GiB") as duck:
            duck.execute(f"COPY (SELECT * EXCLUDE (_record) FROM ({events})) TO '{file}'")
            served.api.close()
            for column in table.json_columns:
                ask(served.api, "PUT", f"/v1/streams/{table.name}/pins?column={column}&type=json")
            with file.open("rb") as lines:
                while batch := lines.readlines(4 << 20):
                    served.post(f"/v1/streams/{table.name}/records", b"".join(batch), {})
            file.unlink()
            documents = ", ".join(f"to_json({column})::VARCHAR AS {column}" for column in table.json_columns)
            typed = f"SELECT * REPLACE (ts::TIMESTAMPTZ AS ts, {documents}) FROM ({events})"
            duck.execute(f"COPY ({typed}) TO '{table.file(folder)}' (COMPRESSION zstd)")
    served.api.close()
    served.wait_until_idle()


@contextlib.contextmanager
def reference(folder: pathlib.Path, table: Table, memory: str = MEMORY) -> Iterator[duckdb.DuckDBPyConnection]:
    """Opens DuckDB with an engine's threads, and by default its memory. Like an engine, it caches the file's metadata."""
    with connect(folder, memory) as duck:
        duck.execute(f"SET threads = {THREADS}; SET parquet_metadata_cache = true")
        duck.execute(f"CREATE VIEW {table.name} AS FROM '{table.file(folder)}'")
        yield duck


class QueryFailed(Exception):
    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(f"{status} {body.decode(errors='replace')}")
        self.status = status


def arrow_result(served: Daemon, sql: str) -> pyarrow.Table:
    """Uses a connection of its own, so several threads may call it."""
    with contextlib.closing(served.again()) as client:
        client.api.request("POST", "/v1/query?cache=false", sql.encode(), {"Accept": ARROW})
        response = client.api.getresponse()
        if response.status != 200:
            raise QueryFailed(response.status, response.read())
        return pyarrow.ipc.open_stream(response.read()).read_all()


def process_tree_usage(pid: int) -> tuple[float, bool]:
    """Returns the CPU seconds of a process and its descendants, and whether one of their threads is runnable. The times in
    `/proc` have steps of 10 ms, so only reaped children are read from there."""

    def stat(folder: pathlib.Path) -> list[str]:
        return (folder / "stat").read_text().rsplit(")", 1)[1].split()

    process = pathlib.Path(f"/proc/{pid}")
    # The clock that `clock_getcpuclockid` returns on Linux.
    seconds = time.clock_gettime(~pid << 3 | 2) + sum(map(int, stat(process)[13:15])) / os.sysconf("SC_CLK_TCK")
    is_running = False
    for thread in (process / "task").iterdir():
        is_running |= stat(thread)[0] in "RD"
        for child in (thread / "children").read_text().split():
            child_seconds, is_child_running = process_tree_usage(int(child))
            seconds, is_running = seconds + child_seconds, is_running or is_child_running
    return seconds, is_running


def settled_cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its descendants once all are idle. An engine frees memory, or exits, after its response."""
    previous = -1.0
    while True:
        # A thread or an engine may exit while it is read.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            seconds, is_running = process_tree_usage(pid)
            if not is_running and abs(seconds - previous) < 0.001:
                return seconds
            previous = seconds
        time.sleep(0.005)


def loghold_milliseconds(served: Daemon, sql: str) -> float:
    began = settled_cpu_seconds(served.pid)
    arrow_result(served, sql)
    return (settled_cpu_seconds(served.pid) - began) * 1000


def duckdb_milliseconds(duck: duckdb.DuckDBPyConnection, sql: str) -> float:
    began = time.process_time()
    duck.sql(sql).to_arrow_table()
    return (time.process_time() - began) * 1000


def is_same_column(ours: pyarrow.Array, theirs: pyarrow.Array) -> bool:
    """Ignores how the values are encoded. Only floats have a tolerance, because their sum depends on the order."""
    if not ours.is_null().equals(theirs.is_null()):
        return False
    if pyarrow.types.is_list(theirs.type):
        return ours.value_lengths().to_pylist() == theirs.value_lengths().to_pylist() and is_same_column(ours.flatten(), theirs.flatten())
    ours, theirs = ours.drop_null(), theirs.drop_null()
    if pyarrow.types.is_floating(theirs.type):
        return bool(numpy.allclose(ours.cast(theirs.type), theirs, rtol=1e-9, atol=0, equal_nan=True))
    if pyarrow.types.is_interval(theirs.type) and pyarrow.types.is_duration(ours.type):
        nanoseconds = [(30 * months + days) * 86_400 * 10**9 + rest for months, days, rest in theirs.to_pylist()]
        theirs = pyarrow.array(nanoseconds, pyarrow.duration("ns"))
    try:
        return bool(ours.cast(theirs.type).equals(theirs))
    except pyarrow.ArrowInvalid:
        return False


def difference(query: Query, ours: pyarrow.Table, theirs: pyarrow.Table, peer: str = "DuckDB") -> str | None:
    """Describes how two results differ. Columns are matched by position, because the engines name expressions differently."""
    if ours.shape != theirs.shape:
        return f"Loghold has {ours.shape} rows and columns, and {peer} {theirs.shape}"
    if not len(theirs):
        return "both results are empty, so the table is too small for this query"
    if not query.is_ordered:
        names = [str(position) for position in range(theirs.num_columns)]
        ours, theirs = (table.rename_columns(names).sort_by([(name, "ascending") for name in names]) for table in (ours, theirs))
    for position, (our, their) in enumerate(zip(ours.columns, theirs.columns, strict=True), 1):
        if not is_same_column(our.combine_chunks(), their.combine_chunks()):
            return f"column {position} differs. It begins with {our[:3].to_pylist()} in Loghold, and with {their[:3].to_pylist()} in {peer}"
    return None


def measure(served: Daemon, duck: duckdb.DuckDBPyConnection, query: Query, rounds: int) -> tuple[float, str | None]:
    """Prints a line, and returns the median ratio of the CPU times and the difference of the results. Both deliver Arrow."""
    found = difference(query, arrow_result(served, query.sql), duck.sql(query.exact_sql or query.sql).to_arrow_table())
    times = in_turns(rounds, {"ours": lambda: loghold_milliseconds(served, query.sql), "theirs": lambda: duckdb_milliseconds(duck, query.sql)})
    ratios = [ours / theirs for ours, theirs in zip(times["ours"], times["theirs"], strict=True)]
    ratio, (ours, theirs) = statistics.median(ratios), (statistics.median(times[who]) for who in ("ours", "theirs"))
    verdict = f" ({at_most(ratio, query.goal)})" if query.goal else ""
    print(f"  {query.name}: {ours:.0f} ms, {spread(ratios, '.2f')}x of DuckDB, {theirs:.0f} ms{verdict}", flush=True)
    return ratio, found


def summarize(ratios: dict[str, float], mean_goal: float | None = None, worst_goal: float | None = None) -> None:
    mean, worst = statistics.geometric_mean(ratios.values()), max(ratios, key=lambda name: ratios[name])
    print(f"  geometric mean of {len(ratios)}: {mean:.2f}x" + (f" ({at_most(mean, mean_goal)})" if mean_goal else ""))
    # One query that skips most of the table can decide the mean.
    print(f"  median: {statistics.median(ratios.values()):.2f}x")
    print(f"  worst: {ratios[worst]:.2f}x, {worst}" + (f" ({at_most(ratios[worst], worst_goal)})" if worst_goal else ""), flush=True)
