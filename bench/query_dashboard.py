"""Dashboard panels over a web server's access log, with the kinds of queries that ClickHouse's simple-logging-benchmark has."""

import numpy
import polars

from month_rows import Random
from query_random import Array, addresses, chance, either, hashed, pick, skewed, text, timestamps, words
from query_workload import Workload

# The log covers the 36 hours before 2019-02-24.
END, SECONDS = 1_550_966_400, 36 * 3600
STATUS_SHARES = {200: 0.92, 304: 0.033, 302: 0.02, 404: 0.012, 301: 0.007, 499: 0.005, 500: 0.003}
BROWSERS = 8000


def clients(dice: Random, rows: int) -> Array:
    """Most clients come and go, and 200 are there all the time."""
    passing = numpy.arange(rows) // 400 + skewed(dice, 3000, rows) + skewed(dice, 40, rows) % 2
    return numpy.where(chance(dice, 0.15, rows), skewed(dice, 200, rows), passing)


def site_paths(dice: Random, count: int) -> polars.Series:
    sections = pick(["image", "static", "product", "filter", "m"], skewed(dice, 5, count))
    return "/" + sections + "/" + text(dice.integers(0, 70_000, count)) + "/" + words(dice, count, 1, 4, "-")


def user_agents(dice: Random, client: Array) -> polars.Series:
    platforms, versions = words(dice, BROWSERS, 3, 6, "; "), text(dice.integers(50, 72, BROWSERS))
    browsers = "Mozilla/5.0 (" + platforms + ") AppleWebKit/537.36 (KHTML, like Gecko) Chrome/" + versions + ".0 Safari/537.36"
    return browsers.gather(((BROWSERS + 1.0) ** (hashed(client, 1) % 10**6 / 1e6) - 1).astype(numpy.int64))


def generate(rows: int) -> polars.DataFrame:
    dice = numpy.random.default_rng(3)
    client, paths = clients(dice, rows), site_paths(dice, rows // 4)
    status, page = dice.choice(list(STATUS_SHARES), rows, p=list(STATUS_SHARES.values())), skewed(dice, len(paths), rows)

    columns = {
        "moment": timestamps((END - (rows - numpy.arange(rows)) * SECONDS // rows) * 10**6),
        "client": addresses(client),
        "login": either(chance(dice, 0.001, rows), "admin", "-"),
        "millis": dice.integers(1, 10_000, rows),
        "method": pick(["GET", "POST", "HEAD"], dice.choice(3, rows, p=[0.98, 0.015, 0.005])),
        "path": either((status == 404) & chance(dice, 0.2, rows), "/icon.png", paths.gather(page)),
        "protocol": polars.repeat("HTTP/1.1", rows, eager=True),
        "status": status,
        "bytes": numpy.where(status == 200, hashed(page) % 60_000, 0),
        "referrer": either(chance(dice, 0.85, rows), "https://shop.example" + paths.gather(hashed(client) % (rows // 50)), "-"),
        "agent": user_agents(dice, client),
    }
    return polars.DataFrame(columns)


def panels(where: str) -> dict[str, str]:
    source, minute = f"FROM requests WHERE {where}", "date_trunc('minute', moment)"
    p99 = "{quantile_cont(millis, 0.99)|quantileExactInclusive(0.99)(millis)}"
    return {
        "statuses by minute": f"SELECT {minute}, status, count(*) {source} GROUP BY 1, 2 ORDER BY 1, 2",
        "distinct clients": f"SELECT count(DISTINCT client) {source}",
        "top paths": f"SELECT path, count(*) AS n {source} GROUP BY 1 ORDER BY n DESC, 1 LIMIT 5",
        "latency by minute": f"SELECT {minute}, avg(millis), {p99} {source} GROUP BY 1 ORDER BY 1",
        "bytes by method": f"SELECT method, sum(bytes) {source} GROUP BY 1 ORDER BY 1",
    }


RECENT = "moment >= '2019-02-23 18:00:00'"
FILTERS = {
    "the last six hours": RECENT,
    "404s of the last six hours": f"{RECENT} AND status = 404",
    "slow 404s of one path": "status = 404 AND path = '/icon.png' AND millis > 4000",
}
QUERIES = {f"{panel}, {name}": sql for name, where in FILTERS.items() for panel, sql in panels(where).items()}
BEST_KEY = "toStartOfHour(moment), status, path, client"
TYPES = {"method": "LowCardinality(String)", "status": "UInt16", "millis": "UInt32", "bytes": "UInt32"}
WORKLOAD = Workload("requests", 1_500_000, generate, QUERIES, arrival_key="moment", best_key=BEST_KEY, clickhouse_types=TYPES)
