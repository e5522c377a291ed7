"""Each query shape gives the rows of a reference engine, in the same order, on both ports. No listed difference applies."""

import random
from collections.abc import Iterator

import pytest

import sql_shapes
from hold import number_of, repetitions
from postgres_server import Endpoint, postgresql
from sql_comparison import Outcome, Reference, Verdict, mismatch
from sql_duckdb import DuckDb
from sql_postgres import Postgres
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import Streams, connected_streams  # noqa: F401 - a fixture
from test_generated_sql import POSTGRES_PORT, load_tables

# For each family of shapes. `prove` runs all of them.
SAMPLE_SIZE = number_of("LOGHOLD_SHAPES", repetitions(20, 40))


@pytest.fixture(params=["http", "postgres"])
def reference(request: pytest.FixtureRequest, streams: Streams, dice: random.Random) -> Iterator[Reference]:
    streams.options = ["--postgres", str(POSTGRES_PORT)]
    dice.seed(f"{dice.random()} {request.param}")
    names = sql_shapes.create(streams, dice)
    if request.param == "http":
        duckdb = DuckDb()
        load_tables(duckdb, names)
        # DuckDB's optimizer has wrong results of its own for such shapes.
        duckdb.connection.execute("PRAGMA disable_optimizer")
        yield duckdb
    else:
        with postgresql() as server, server.connect() as real, Endpoint(POSTGRES_PORT).connect() as own:
            postgres = Postgres(real, own)
            postgres.set_time_zone("UTC")
            load_tables(postgres, names)
            yield postgres


def finding(sql: str, reference: Reference, may_refuse: bool) -> str:
    own = reference.run_own(sql)
    if isinstance(own, Outcome):
        return "" if may_refuse and own.verdict == Verdict.REFUSED else f"{own.verdict.value}: {own.detail}"
    return mismatch(own, reference.run(sql), is_sorted=True)


def test_query_shapes_are_right(reference: Reference, dice: random.Random) -> None:
    findings = []
    for queries, may_refuse in (sql_shapes.triples(dice), False), (sql_shapes.supported_subqueries(), False), (sql_shapes.refusable_subqueries(), True):
        for sql in dice.sample(queries, min(SAMPLE_SIZE, len(queries))):
            if detail := finding(sql, reference, may_refuse):
                findings.append(f"{sql}\n  {detail}")
    assert not findings, f"{len(findings)} findings:\n" + "\n".join(findings[:20])
