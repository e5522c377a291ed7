"""Runs a workload in Loghold and in its peers, and compares their results and CPU time."""

import contextlib
import functools
import pathlib
import shutil
import statistics
import subprocess
from collections.abc import Callable

import pyarrow  # type: ignore[import-untyped]

from operators import spread
from query_duckdb import Query, QueryFailed, arrow_result, difference, loghold_milliseconds, summarize
from query_peers import ClickHouse, Peer, open_peers
from query_workload import Workload, standard_sql, without_limit
from serve_kit import in_turns
from streams import Daemon

LOGHOLD = "Loghold"

# Starts a server on the workload's data directory.
Start = Callable[[], contextlib.AbstractContextManager[Daemon]]
# The CPU milliseconds of a query in each round, by system.
Times = dict[str, list[float]]


def fill(binary: str, start: Start, folder: pathlib.Path, workload: Workload, rows: int) -> None:
    """Loads one generated file into all systems, unless an earlier run has. An interrupted load starts over."""
    if (marker := folder / "loaded").exists():
        return
    if folder.exists():
        shutil.rmtree(folder)
    folder.mkdir()

    file, schema = workload.write(folder, rows)
    with start() as served:
        subprocess.run([binary, "-q", "append", workload.table, file, "--server", str(served.api.port)], check=True, stdout=subprocess.DEVNULL)
        served.wait_until_idle()
    with open_peers(folder) as peers:
        for peer in peers:
            peer.load(workload, file, schema)

    file.unlink()
    marker.touch()


def without_system_columns(result: pyarrow.Table) -> pyarrow.Table:
    """In Loghold, `*` includes them."""
    return result.select([position for position, name in enumerate(result.column_names) if not name.startswith("_")])


def without_null_strings(result: pyarrow.Table) -> pyarrow.Table:
    """ClickHouse returns an empty string for a typed JSON path that is missing."""
    strings = (pyarrow.string(), pyarrow.large_string(), pyarrow.string_view())
    columns = [column.cast(pyarrow.string()).fill_null("") if column.type in strings else column for column in result.columns]
    return pyarrow.table(columns, names=result.column_names)


def differences(served: Daemon, peers: list[Peer], name: str, sql: str) -> list[str]:
    ours, found = without_system_columns(arrow_result(served, standard_sql(sql))), []
    if not len(ours):
        print(f"  {name}: the result is empty at this scale")

    for peer in peers:
        compared, theirs = without_null_strings(ours) if isinstance(peer, ClickHouse) else ours, peer.result(sql)
        if (len(ours) or len(theirs)) and (described := difference(Query(name, sql, is_ordered=True), compared, theirs, peer.name)):
            found.append(described)
    return found


def differences_despite_ties(served: Daemon, duck: Peer, name: str, sql: str) -> list[str]:
    """Compares all rows in any order, and only with DuckDB, because ClickHouse lets an average of large integers overflow."""
    sql = without_limit(standard_sql(sql))
    ours, theirs = without_system_columns(arrow_result(served, sql)), duck.result(sql)
    described = difference(Query(name, sql), ours, theirs)
    return [described] if described else []


def first_milliseconds(start: Start, sql: str) -> float:
    """Measures the first query of a new server. The operating system's page cache stays warm."""
    with start() as served:
        served.wait_until_idle()
        return loghold_milliseconds(served, standard_sql(sql))


def warm_times(served: Daemon, peers: list[Peer], sql: str, rounds: int) -> Times:
    measures: dict[str, Callable[[], float]] = {LOGHOLD: functools.partial(loghold_milliseconds, served, standard_sql(sql))}
    return in_turns(rounds, measures | {peer.name: functools.partial(peer.milliseconds, sql) for peer in peers})


def ratios(times: Times, peer: Peer) -> list[float]:
    return [ours / theirs for ours, theirs in zip(times[LOGHOLD], times[peer.name], strict=True)]


def measure_warm(served: Daemon, peers: list[Peer], workload: Workload, rounds: int) -> dict[str, Times]:
    """Prints a line for each query, and returns the times of those whose results agree."""
    measured = {}
    for name, sql in workload.queries.items():
        try:
            found = differences_despite_ties(served, peers[-1], name, sql) if workload.has_ties else differences(served, peers, name, sql)
        except QueryFailed as error:
            found = [str(error)]
        if found:
            print(f"  {name}: FAILED: {'; '.join(found)}", flush=True)
            continue

        measured[name] = times = warm_times(served, peers, sql, rounds)
        beside = [f"{spread(ratios(times, peer), '.2f')}x of {peer.name}, {statistics.median(times[peer.name]):.1f} ms" for peer in peers]
        print(f"  {name}: {statistics.median(times[LOGHOLD]):.1f} ms; {'; '.join(beside)}", flush=True)
    return measured


def measure_first_runs(start: Start, workload: Workload, measured: dict[str, Times]) -> None:
    print("the first run after a start of the server, beside the warm runs:", flush=True)
    first = {}
    for name, times in measured.items():
        first[name] = first_milliseconds(start, workload.queries[name])
        print(f"  {name}: {first[name]:.1f} ms, {first[name] / statistics.median(times[LOGHOLD]):.2f}x of Loghold", flush=True)

    systems = next(iter(measured.values()))
    means = {system: statistics.geometric_mean(first[name] / statistics.median(measured[name][system]) for name in first) for system in systems}
    print(f"  geometric mean of {len(first)}: {', '.join(f'{mean:.2f}x of {system}' for system, mean in means.items())}", flush=True)


def measure(start: Start, folder: pathlib.Path, workload: Workload, rounds: int) -> dict[str, float]:
    """Returns the geometric mean of the ratios to each peer."""
    with start() as served, open_peers(folder) as peers:
        served.wait_until_idle()
        measured = measure_warm(served, peers, workload, rounds)

    means = {}
    if measured:
        for peer in peers:
            print(f"the warm runs beside {peer.name}:")
            medians = {name: statistics.median(ratios(times, peer)) for name, times in measured.items()}
            summarize(medians)
            print(f"  the peer is more than a tenth faster in {sum(ratio > 1.1 for ratio in medians.values())}")
            means[peer.name] = statistics.geometric_mean(medians.values())
        measure_first_runs(start, workload, measured)

    failed = [name for name in workload.queries if name not in measured]
    assert not failed, failed
    return means
