"""The wall time of queries that arrive together: the panels of a dashboard, and the two queries of a search in the web UI."""

import concurrent.futures
import datetime
import functools
import pathlib
import statistics
import time

import query_duckdb
from goals import at_most
from operators import spread
from query_duckdb import Query, arrow_result
from query_large import BIG, START, STEP
from serve_kit import in_turns
from streams import Daemon

SIX_HOURS = "time_bucket(INTERVAL 6 HOUR, ts) AS bucket"
PANELS = [
    Query("totals", "SELECT count(*) AS n, count_if(status >= 500) AS errors, avg(ms) AS mean FROM big"),
    Query("events over time", f"SELECT {SIX_HOURS}, event, count(*) AS n FROM big GROUP BY 1, 2"),
    Query("the error rate over time", f"SELECT {SIX_HOURS}, avg((status >= 500)::INT) AS rate FROM big GROUP BY 1"),
    Query("latency over time", f"SELECT {SIX_HOURS}, quantile_cont(ms, 0.95) AS p95 FROM big GROUP BY 1"),
    Query("errors by service", "SELECT service, count(*) AS n FROM big WHERE status >= 500 GROUP BY 1"),
    Query("a histogram of latency", "SELECT ms // 50 AS bucket, count(*) AS n FROM big GROUP BY 1"),
    Query("users by day", "SELECT ts::DATE AS day, count(DISTINCT user_id) AS users FROM big GROUP BY 1"),
    Query("the top buyers", "SELECT user_id, count(*) AS n FROM big WHERE event = 'buy' GROUP BY 1 ORDER BY n DESC, user_id LIMIT 10", is_ordered=True),
    Query("events by variant", "SELECT labels->>'variant' AS variant, event, count(*) AS n FROM big GROUP BY 1, 2"),
    Query("errors by pod", "SELECT labels->>'pod' AS pod, count(*) AS n FROM big WHERE status >= 500 GROUP BY 1"),
    Query("deadlocks by day", "SELECT ts::DATE AS day, count(*) AS n FROM big WHERE message ILIKE '%deadlock%' GROUP BY 1"),
    Query("the newest errors", "SELECT ts, service, message FROM big WHERE status >= 500 ORDER BY ts DESC LIMIT 100", is_ordered=True),
]


def last_hour(rows: int) -> datetime.datetime:
    return START + rows * STEP - datetime.timedelta(hours=1)


def web_ui_queries(since: datetime.datetime) -> list[Query]:
    rows = f"FROM big WHERE ts >= '{since.isoformat()}'"
    return [
        Query("the newest rows", f"SELECT * {rows} ORDER BY ts DESC, _record DESC LIMIT 200", is_ordered=True),
        Query("the histogram", f"SELECT count(*), (epoch_ms(ts) - {round(since.timestamp() * 1000)}) // 60000, event {rows} GROUP BY ALL"),
    ]


def wall_milliseconds(served: Daemon, queries: list[Query], clients: int) -> float:
    """Returns the time until the last result has arrived, and raises if a query fails."""
    query_duckdb.settled_cpu_seconds(served.pid)
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        began = time.perf_counter()
        list(pool.map(lambda query: arrow_result(served, query.sql), queries))
        return (time.perf_counter() - began) * 1000


def assert_same_results(served: Daemon, folder: pathlib.Path, queries: list[Query]) -> None:
    """Sends the queries together, and compares their results with DuckDB's."""
    with concurrent.futures.ThreadPoolExecutor(len(queries)) as pool:
        results = list(pool.map(lambda query: arrow_result(served, query.sql), queries))
    # DuckDB is not timed here, and needs more than 1 GiB for the newest rows of all time.
    with query_duckdb.reference(folder, BIG, "8GiB") as duck:
        for query, ours in zip(queries, results, strict=True):
            theirs = duck.sql(query.sql).to_arrow_table()
            # `SELECT *` gives Loghold's result more columns.
            shared = ours.select(theirs.column_names) if query.sql.startswith("SELECT * ") else ours
            found = query_duckdb.difference(query, shared, theirs)
            assert not found, f"{query.name}: {found}"


def measure(served: Daemon, folder: pathlib.Path, rows: int, rounds: int) -> None:
    assert_same_results(served, folder, PANELS)
    panels = functools.partial(wall_milliseconds, served, PANELS)
    times = in_turns(rounds, {"at once": lambda: panels(len(PANELS)), "one by one": lambda: panels(1)})
    ratios = [together / serial for together, serial in zip(times["at once"], times["one by one"], strict=True)]
    beside = f"{spread(ratios, '.2f')}x of one by one, {statistics.median(times['one by one']):.0f} ms ({at_most(statistics.median(ratios), 1.0)})"
    print(f"  {len(PANELS)} panels at once: {spread(times['at once'], '.0f')} ms, {beside}; none failed", flush=True)

    for name, since, goal in [("the last hour", last_hour(rows), 500), ("all time", START, None)]:
        queries = web_ui_queries(since)
        assert_same_results(served, folder, queries)
        waits = [wall_milliseconds(served, queries, len(queries)) for _ in range(rounds)]
        verdict = f" ({at_most(statistics.median(waits), goal)})" if goal else ""
        print(f"  the web UI's rows and histogram for {name}: {spread(waits, '.0f')} ms{verdict}", flush=True)
