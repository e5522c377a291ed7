"""Generated queries run again after appends, a compaction and an erasure, so that they meet cached aggregates."""

import json
import random
import re

import pyarrow
import pytest

import sql_tables
from hold import until
from query_client import ARROW, ask, rows
from sql_comparison import FINDINGS, compare
from sql_duckdb import DuckDb
from sql_generator import Generator
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import AT_ONCE, Streams, connected_streams  # noqa: F401 - a fixture

# So many small chunks are merged.
MERGED_CHUNKS = 16
# Most generated queries have no aggregate, or one that is not cached.
GENERATED_PER_CACHED = 40


def reference_for(names: list[str]) -> DuckDb:
    reference = DuckDb()
    for name in names:
        reference.load(name, pyarrow.ipc.open_stream(ask(f"SELECT * FROM {name}", Accept=ARROW)).read_all())
    return reference


def cached_rows(streams: Streams) -> int:
    found = re.search(r'query_rows_total\{outcome="cached"\} (\d+)', streams.daemon.open("/metrics").read().decode())
    assert found
    return int(found[1])


@pytest.mark.parametrize("count", [6, pytest.param(300, marks=pytest.mark.prove(part="generated SQL"))])
def test_generated_aggregates_stay_right_while_their_tables_change(streams: Streams, dice: random.Random, count: int) -> None:
    names = sql_tables.create(streams, dice, has_large_table=True)
    streams.restart(AT_ONCE)
    streams.await_seals()
    reference = reference_for(names)
    generator = Generator(reference.grammar, dice)
    candidates = (generator.query() for _ in range(GENERATED_PER_CACHED * count))
    aggregates = (query for query in candidates if re.search(r"\b(count|sum|avg|min|max)\(", query.sql()))
    cached = (query for query in aggregates if "cached=true" in str(reference.run_own(f"EXPLAIN {query.sql()}")))
    queries = [query for _, query in zip(range(count), cached, strict=False)]
    assert len(queries) == count

    def check(stage: str) -> None:
        reference = reference_for(names)
        for query in queries:
            outcome = compare(query, reference)
            assert outcome.verdict not in FINDINGS, (stage, query.sql(), outcome)

    def append(records: list[sql_tables.Record]) -> None:
        for name in names:
            first_id = streams.show(name)["next"]
            numbered = [record | {"id": first_id + index} for index, record in enumerate(records)]
            streams.daemon.post(name, json.dumps(numbered).encode())
        streams.await_seals()

    check("at first")
    before = cached_rows(streams)
    append(sql_tables.records(dice, 4))
    check("after an append")
    assert cached_rows(streams) > before

    for record in sql_tables.records(dice, MERGED_CHUNKS):
        append([record])
    until(lambda: all(streams.show(name)["chunks"] < MERGED_CHUNKS for name in names), "the chunks are merged")
    check("after a compaction")

    for name in names:
        streams.daemon.run("stream", "erase", name, "--yes", "--where", "id % 5 = 2 AND id < 100")
        until(lambda name=name: not rows(f"SELECT id FROM {name} WHERE id % 5 = 2 AND id < 100"), "the rows are erased")
    check("after an erasure")
