"""ClickBench's own 43 queries and its table's definition, over generated rows. Its licence differs from ours, so they are read from
a clone of https://github.com/ClickHouse/ClickBench."""

import functools
import pathlib
import re

import polars

import query_clicks_rows
from query_clicks_rows import REPORTED_SITE, Views, other_column
from query_workload import Workload

# The generated columns that play the parts of those which the queries name.
PARTS = {
    "WatchID": "view_id",
    "EventTime": "moment",
    "EventDate": "day",
    "CounterID": "site",
    "UserID": "visitor",
    "ClientIP": "address",
    "RegionID": "region",
    "URL": "url",
    "Title": "title",
    "Referer": "referrer",
    "SearchPhrase": "phrase",
    "SearchEngineID": "search_engine",
    "AdvEngineID": "ad_network",
    "TraficSourceID": "channel",
    "MobilePhone": "phone",
    "MobilePhoneModel": "phone_model",
    "ResolutionWidth": "screen_width",
    "WindowClientWidth": "window_width",
    "WindowClientHeight": "window_height",
    "IsRefresh": "is_reload",
    "IsLink": "is_link",
    "IsDownload": "is_download",
    "DontCountHits": "is_ignored",
    "URLHash": "url_hash",
    "RefererHash": "referrer_hash",
}
INTEGERS = {"SMALLINT": polars.Int16, "INTEGER": polars.Int32, "BIGINT": polars.Int64}
# The remainders for which `other_column` returns strings, small integers and large ones.
TEXTS, SMALL_INTEGERS, LARGE_INTEGERS = (2, 2, 4), (0, 1, 3, 6), (5, 7)


def filler(views: Views, position: int, kind: str) -> polars.Series:
    kinds = SMALL_INTEGERS if kind == "SMALLINT" else LARGE_INTEGERS if kind in INTEGERS else TEXTS
    column = polars.Series(other_column(views, 8 * position + kinds[position % len(kinds)]))
    return column.cast(INTEGERS[kind]) if kind in INTEGERS else column


def generate(kinds: dict[str, str], looked_up: dict[str, int], rows: int) -> polars.DataFrame:
    """The values that the queries look up replace frequent ones of the reported site."""
    clicks, views = query_clicks_rows.generate(rows), Views(rows)
    columns = {}
    for position, (name, kind) in enumerate(kinds.items()):
        if name in PARTS:
            columns[name] = clicks[PARTS[name]]
        else:
            columns[name] = clicks["moment"] if kind == "TIMESTAMP" else filler(views, position, kind)

    for name, value in looked_up.items():
        frequent = columns[name].filter(clicks["site"] == REPORTED_SITE).mode().min()
        columns[name] = columns[name].replace(frequent, value)
    return polars.DataFrame(columns).sort("CounterID", "EventDate", "UserID", "EventTime", "WatchID")


def workload(clone: pathlib.Path) -> Workload:
    """Loghold gets the queries in DuckDB's spelling."""
    definition = (clone / "clickhouse/create.sql").read_text()
    kinds = dict(re.findall(r"^\s+(\w+) (\w+)\S* NOT NULL", definition, re.MULTILINE))
    [key] = re.findall(r"PRIMARY KEY \((.+)\)", definition)

    standard, clickhouse = ((clone / folder / "queries.sql").read_text().replace(";", "").splitlines() for folder in ("duckdb", "clickhouse"))
    queries = {f"Q{number}": f"{{{one}|{other}}}" for number, (one, other) in enumerate(zip(standard, clickhouse, strict=True))}
    looked_up = {name: int(value) for name, value in re.findall(r"(\w+) = (\d{15,})", " ".join(standard))}
    return Workload("hits", 3_000_000, functools.partial(generate, kinds, looked_up), queries, arrival_key="tuple()", best_key=key, has_ties=True)
