"""Queries whose state exceeds their memory limit, over ten million events. DuckDB runs each of them too, with the same threads and
memory, over a Parquet file of the same rows. Its results are the reference."""

import datetime
import http.client
import pathlib
import shutil
import time

import duckdb

from query_duckdb import CSV, PARQUET, Query, Table, connect
from serve_kit import processor_seconds
from streams import Daemon

START, STEP = datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC), datetime.timedelta(milliseconds=259)
# One event for each `STEP` from `START` on. Ten million of these span 30 days, and have 3 GB as JSON.
EVENTS = """SELECT
  i + 1 AS _record,
  strftime(TIMESTAMP '2026-03-01' + to_milliseconds(i * 259), '%Y-%m-%dT%H:%M:%S.%gZ') AS ts,
  hex(h) || hex(hash(h)) AS event_id,
  'user-' || hash(i // 8) % 500000 AS user_id,
  ['view', 'view', 'view', 'view', 'cart', 'buy'][1 + (h % 6)::INT] AS event,
  'svc-' || (h >> 8) % 20 AS service,
  if((h >> 16) % 50 = 0, 500, 200) AS status,
  ((h >> 24) % 997)::BIGINT AS ms,
  {variant: 'v' || (h >> 34) % 3, pod: 'pod-' || (h >> 36) % 200} AS labels,
  if(h % 100003 = 0, 'Deadlock found while updating order ', ['GET request completed for order ', 'upstream timeout while reading order ',
     'cache miss, loading from the database order '][1 + ((h >> 44) % 3)::INT])
    || (h >> 20) % 9999991 || ' from 10.0.' || (h >> 48) % 256 || '.' || (h >> 56) || ' in ' || (h >> 24) % 997 || ' ms' AS message
FROM (SELECT i, hash(i + 1) AS h FROM range(ROWS) t(i))"""
BIG = Table("big", EVENTS)

AS_CSV = Query("all rows as CSV", "SELECT * FROM big", is_ordered=True)
QUERIES = [
    Query("all rows by _record", "SELECT * FROM big ORDER BY _record", is_ordered=True),
    Query("all rows by a string", "SELECT * FROM big ORDER BY event_id", is_ordered=True),
    Query("the most frequent messages", "SELECT message, count(*) AS n FROM big GROUP BY 1 ORDER BY n DESC, message LIMIT 10", is_ordered=True),
    Query("the latest row by user", "SELECT user_id, ts, event, message FROM big QUALIFY row_number() OVER (PARTITION BY user_id ORDER BY ts DESC) = 1"),
    Query("duplicate ids", "SELECT event_id, count(*) AS n FROM big GROUP BY 1 HAVING count(*) > 1"),
    Query("a distinct count", "SELECT count(*) AS n, count(DISTINCT event_id) AS ids FROM big"),
    Query("two distinct counts", "SELECT count(DISTINCT event_id) AS ids, count(DISTINCT message) AS messages FROM big"),
    Query(
        "retention",
        """WITH cohorts AS (SELECT user_id, min(ts) AS since FROM big GROUP BY 1)
        SELECT since::DATE AS cohort, ts::DATE AS day, count(DISTINCT big.user_id) AS users
        FROM big JOIN cohorts ON big.user_id = cohorts.user_id GROUP BY 1, 2""",
    ),
    Query("a self-join", "SELECT count(*) AS n FROM big a JOIN big b ON a.event_id = b.event_id WHERE a.message = b.message"),
    Query("a count over a sorted WITH", "WITH s AS (SELECT * FROM big ORDER BY message) SELECT event, count(*) AS n FROM s GROUP BY 1"),
    Query("the slowest rows by user", "SELECT user_id, message FROM big QUALIFY ms = max(ms) OVER (PARTITION BY user_id)"),
    Query("group by a JSON path", "SELECT labels->>'variant' AS variant, count(*) AS n FROM big GROUP BY 1"),
    AS_CSV,
    Query(
        "visits",
        """SELECT count(*) AS visits FROM (SELECT ts, lag(ts) OVER (PARTITION BY user_id ORDER BY ts) AS previous FROM big)
        WHERE previous IS NULL OR ts > previous + INTERVAL 30 MINUTE""",
    ),
    Query("a word by LIKE", "SELECT count(*) AS n FROM big WHERE message LIKE '%Deadlock%'"),
    Query("a word by ILIKE", "SELECT count(*) AS n FROM big WHERE message ILIKE '%deadlock%'"),
]


def run_in_loghold(served: Daemon, query: Query, result: pathlib.Path) -> float:
    """Returns the CPU seconds of the server and its engines."""
    began = processor_seconds(served.pid)
    served.api.close()
    served.api.request("POST", "/v1/query?cache=false", query.sql.encode(), {"Accept": CSV if query is AS_CSV else PARQUET})
    response = served.api.getresponse()
    assert response.status == 200, response.read()
    with result.open("wb") as file:
        shutil.copyfileobj(response, file, 1 << 20)
    # An engine that has spilled exits now, and its time would be missed between its exit and its reaping.
    served.wait_until_idle()
    return processor_seconds(served.pid) - began


def run_in_duckdb(folder: pathlib.Path, memory: str, query: Query, result: pathlib.Path) -> float:
    with connect(folder, memory) as duck:
        duck.execute(f"CREATE VIEW big AS FROM '{BIG.file(folder)}'")
        began = time.process_time()
        duck.execute(f"COPY ({query.sql}) TO '{result}'")
        return time.process_time() - began


def assert_same_rows(folder: pathlib.Path, query: Query, ours: pathlib.Path, theirs: pathlib.Path) -> None:
    """Compares a checksum of the columns that DuckDB's result has. `SELECT *` gives Loghold's result more."""
    with connect(folder, "4GiB") as duck:
        values = [f'"{name}"::{kind}' for name, kind, *_ in duck.execute(f"DESCRIBE FROM '{theirs}'").fetchall()]
        if query.is_ordered:
            values.append("row_number() OVER ()")
        found, expected = (
            duck.execute(f"SELECT count(*), sum(row_hash) FROM (SELECT hash({', '.join(values)}) AS row_hash FROM '{file}')").fetchall()
            for file in (ours, theirs)
        )
    assert found == expected, f"the row counts and checksums of Loghold and DuckDB are {found} and {expected}"


def measure(served: Daemon, folder: pathlib.Path, memory: str) -> None:
    failed = []
    for query in QUERIES:
        ours, theirs = (folder / f"{name}.{'csv' if query is AS_CSV else 'parquet'}" for name in ("ours", "theirs"))
        try:
            seconds = run_in_loghold(served, query, ours)
            try:
                reference = run_in_duckdb(folder, memory, query, theirs)
                ratio = f"{seconds / reference:.2f}x of DuckDB, {reference:.1f} s"
            except duckdb.OutOfMemoryException:
                ratio = f"DuckDB runs out of memory, and takes {run_in_duckdb(folder, '8GiB', query, theirs):.1f} s with 8 GiB"
            assert_same_rows(folder, query, ours, theirs)
            print(f"  {query.name}: {seconds:.1f} s of CPU time, {ratio}", flush=True)
        except (AssertionError, http.client.IncompleteRead) as error:
            failed.append(query.name)
            print(f"  {query.name}: FAILED: {error}", flush=True)
    assert not failed, failed
