"""Queries that dashboards and people ask of logs every day, as CPU time beside DuckDB's."""

import pathlib

import query_duckdb
from query_duckdb import Query, Table
from query_large import EVENTS
from streams import Daemon

# `labels` has 600 distinct documents. `attributes` is like OpenTelemetry's, and no two of its documents are equal.
LOGS = Table(
    "logs",
    f"""SELECT * EXCLUDE (g), {{
      'http.request.method': ['GET', 'GET', 'GET', 'POST', 'PUT'][1 + (g % 5)::INT],
      'http.route': '/api/' || service || '/' || ['items', 'orders', 'users'][1 + ((g >> 8) % 3)::INT],
      'url.scheme': 'https',
      'client.address': '10.0.' || (g >> 16) % 256 || '.' || (g >> 24) % 256,
      'request.id': lower(hex(g)),
      'http.response.status_code': status,
      'user.id': user_id
    }} AS attributes FROM (SELECT *, hash(event_id) AS g FROM ({EVENTS}))""",
    json_columns=("labels", "attributes"),
)

QUERIES = [
    Query("a count by category", "SELECT event, count(*) AS n FROM logs GROUP BY 1 ORDER BY 1", is_ordered=True),
    Query(
        "errors by hour",
        "SELECT time_bucket(INTERVAL 1 HOUR, ts) AS hour, count(*) AS n FROM logs WHERE status >= 500 GROUP BY 1 ORDER BY 1",
        is_ordered=True,
    ),
    Query("percentiles by service", "SELECT service, median(ms) AS p50, quantile_cont(ms, 0.95) AS p95 FROM logs GROUP BY 1 ORDER BY 1", is_ordered=True),
    Query("distinct users by day", "SELECT ts::DATE AS day, count(DISTINCT user_id) AS users FROM logs GROUP BY 1 ORDER BY 1", is_ordered=True),
    Query("the top users", "SELECT user_id, count(*) AS n, sum(ms) AS total FROM logs GROUP BY 1 ORDER BY n DESC, user_id LIMIT 10", is_ordered=True),
    Query("a word by LIKE", "SELECT count(*) AS n FROM logs WHERE message LIKE '%Deadlock%'"),
    Query("a word by ILIKE", "SELECT count(*) AS n FROM logs WHERE message ILIKE '%deadlock%'"),
    Query("the newest lines with a word", "SELECT ts, service, message FROM logs WHERE message LIKE '%timeout%' ORDER BY ts DESC LIMIT 100", is_ordered=True),
    Query(
        "filter and group by a JSON path in labels",
        "SELECT labels->>'pod' AS pod, count(*) AS n FROM logs WHERE (labels->>'variant') = 'v1' GROUP BY 1",
        goal=0.8,
    ),
    Query(
        "filter and group by a JSON path in attributes",
        "SELECT attributes->>'http.route' AS route, count(*) AS n FROM logs WHERE (attributes->>'http.request.method') = 'POST' GROUP BY 1",
        goal=0.8,
    ),
    Query(
        "the latest row by key",
        "SELECT user_id, ts, event, message FROM logs QUALIFY row_number() OVER (PARTITION BY user_id ORDER BY ts DESC) = 1",
        goal=1.2,
    ),
    Query(
        "a join with an aggregate of the same table",
        """SELECT event, count(*) AS slower_than_usual FROM logs
        JOIN (SELECT user_id, avg(ms) AS usual FROM logs GROUP BY 1) users USING (user_id) WHERE ms > usual GROUP BY 1""",
        goal=1.2,
    ),
    Query(
        "visits",
        """SELECT count(*) AS visits FROM (SELECT ts, lag(ts) OVER (PARTITION BY user_id ORDER BY ts) AS previous FROM logs)
        WHERE previous IS NULL OR ts > previous + INTERVAL 30 MINUTE""",
    ),
]


def measure(served: Daemon, folder: pathlib.Path, rounds: int) -> None:
    ratios, differences = {}, {}
    with query_duckdb.reference(folder, LOGS) as duck:
        for query in QUERIES:
            ratios[query.name], found = query_duckdb.measure(served, duck, query, rounds)
            if found:
                differences[query.name] = found
    query_duckdb.summarize(ratios, mean_goal=0.8, worst_goal=1.5)
    assert not differences, differences
