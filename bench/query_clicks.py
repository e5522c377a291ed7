"""Web analytics over a wide table of page views, with the kinds of queries that ClickBench has."""

from query_clicks_rows import REPORTED_SITE, SORT_KEY, generate
from query_workload import Workload

VIEWS, VISITORS = "count(*) AS n", "count(DISTINCT visitor) AS n"
ONE_SITE = f"site = {REPORTED_SITE} AND day BETWEEN '2013-07-02' AND '2013-07-30' AND is_reload = 0"


def top(keys: str, where: str = "true", aggregates: str = VIEWS, limit: str = "10") -> str:
    """Returns a query for the groups with the largest `n`. The keys break ties."""
    positions = ", ".join(str(position + 1) for position in range(keys.count(",") + 1))
    return f"SELECT {keys}, {aggregates} FROM clicks WHERE {where} GROUP BY {positions} ORDER BY n DESC, {positions} LIMIT {limit}"


QUERIES = {
    "a filtered count": "SELECT count(*) FROM clicks WHERE ad_network > 0",
    "an average and a sum": "SELECT avg(screen_width), sum(ad_network) FROM clicks",
    "the first and the last day": "SELECT min(day), max(day) FROM clicks",
    "distinct visitors": f"SELECT {VISITORS} FROM clicks",
    "distinct phrases": "SELECT count(DISTINCT phrase) FROM clicks",
    "top ad networks": top("ad_network", "ad_network > 0"),
    "top regions by visitors": top("region", aggregates=VISITORS),
    "top regions with three aggregates": top("region", aggregates=f"{VIEWS}, avg(screen_width), count(DISTINCT visitor)"),
    "top phones by visitors": top("phone, phone_model", "phone_model <> ''", VISITORS),
    "top phrases": top("phrase", "phrase <> ''"),
    "top phrases by visitors": top("phrase", "phrase <> ''", VISITORS),
    "top visitors": top("visitor"),
    "top pairs of visitor and phrase": top("visitor, phrase"),
    "top URLs": top("url"),
    "top addresses with a derived key": top("address, address + 1"),
    "groups of one row": top("view_id, address", "phrase <> ''", f"{VIEWS}, sum(is_reload), avg(screen_width)"),
    "a lookup of an absent visitor": "SELECT count(*) FROM clicks WHERE visitor = 4611686018427387904",
    "a substring of URLs": "SELECT count(*) FROM clicks WHERE url LIKE '%google%'",
    "top phrases for a substring of titles": top("phrase", "title LIKE '%Google%' AND phrase <> ''", f"{VIEWS}, min(url)"),
    "all columns of the first matches": "SELECT * FROM clicks WHERE url LIKE '%google%' ORDER BY moment, view_id LIMIT 10",
    "the first phrases": "SELECT phrase FROM clicks WHERE phrase <> '' ORDER BY moment, phrase LIMIT 10",
    "top sites by URL length": top("site", "url <> ''", "avg({strlen|length}(url)) AS n"),
    "top referring hosts": """SELECT {regexp_extract|regexpExtract}(referrer, '//([^/]+)/', 1), count(*) AS n FROM clicks WHERE referrer <> ''
        GROUP BY 1 ORDER BY n DESC, 1 LIMIT 10""",
    "thirty sums": f"SELECT {', '.join(f'sum(window_width + {number})' for number in range(30))} FROM clicks",
    "top titles of one site": top("title", f"{ONE_SITE} AND is_ignored = 0"),
    "a late page of one site's sources": top("channel, referrer, url", ONE_SITE, limit="10 OFFSET 500"),
    "top window sizes of one site": top("window_width, window_height", f"{ONE_SITE} AND is_link > 0"),
}
WORKLOAD = Workload("clicks", 750_000, generate, QUERIES, arrival_key="tuple()", best_key=", ".join(SORT_KEY))
