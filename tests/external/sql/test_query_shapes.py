"""Each query shape gives the rows of a reference engine, in the same order, on both ports. No listed difference applies."""

import random
import time
from collections.abc import Callable, Iterator

import pytest

import sql_rereads
import sql_shapes
from hold import number_of, repetitions
from postgres_server import Endpoint, postgresql
from sql_comparison import Outcome, Reference, mismatch, run_reference
from sql_duckdb import DuckDb
from sql_postgres import Postgres
from sql_rereads import VIEW, Case
from sql_subqueries import nested_query
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_engines import Streams, connected_streams  # noqa: F401 - a fixture
from test_generated_sql import POSTGRES_PORT, load_tables

# Each port gets five times as many queries, and two fifths of them are from the correlated families. `prove` runs all
# chains and the whole grid.
SAMPLE_SIZE = number_of("LOGHOLD_SHAPES", repetitions(6, 40))
RANDOM_SAMPLE_SIZE = min(SAMPLE_SIZE, 1000)
NESTED = "nested subqueries"
FINDINGS_SHOWN_MAX = 10


@pytest.fixture
def postgres(streams: Streams, dice: random.Random, port: str) -> Iterator[Postgres]:
    streams.options = ["--postgres", str(POSTGRES_PORT)]
    dice.seed(f"{dice.random()} {port}")
    names = sql_shapes.create(streams, dice)
    with postgresql() as server, server.connect() as real, Endpoint(POSTGRES_PORT).connect() as own:
        reference = Postgres(real, own)
        reference.set_time_zone("UTC")
        load_tables(reference, names)
        yield reference


@pytest.fixture
def reference(postgres: Postgres, port: str) -> Reference:
    if port == "postgres":
        return postgres
    duckdb = DuckDb()
    load_tables(duckdb, list(sql_shapes.ROWS))
    # DuckDB's optimizer has wrong results of its own for such shapes.
    duckdb.connection.execute("PRAGMA disable_optimizer")
    return duckdb


def families(dice: random.Random) -> dict[str, list[Case]]:
    def sample(queries: list[str]) -> list[Case]:
        return [Case(sql) for sql in dice.sample(queries, min(SAMPLE_SIZE, len(queries)))]

    def generate(case: Callable[[random.Random], Case], percent: int) -> list[Case]:
        return [case(dice) for _ in range(RANDOM_SAMPLE_SIZE * percent // 100)]

    return {
        "chains": sample(sql_shapes.triples(dice)),
        "grid of subqueries": sample(sql_shapes.subquery_grid()),
        NESTED: generate(lambda dice: Case(nested_query(dice)), 100),
        "CTEs read twice": generate(sql_rereads.cte_read_twice, 70),
        "views": generate(sql_rereads.view_read, 70),
        "ordered views": generate(sql_rereads.ordered_view_read, 35),
        "self-consistency": generate(sql_rereads.self_consistency, 25),
    }


def finding(case: Case, daemon: Daemon, client: Reference, judge: Reference) -> str:
    """Runs the case on Loghold by the protocol of `client`, and compares the result with that of `judge`."""
    expected = run_reference(case.equivalent or case.sql, judge)
    if isinstance(expected, Exception):
        return f"failed in the reference: {expected}"
    if case.view:
        answer = daemon.open(f"/v1/views/{VIEW}?replace=true", "PUT", case.view.encode())
        if answer.status != 200:
            return f"the view is not created: {answer.status} {answer.read().decode()}"
    own = client.run_own(case.sql)
    return f"{own.verdict.value}: {own.detail}" if isinstance(own, Outcome) else mismatch(own, expected, is_sorted=True)


@pytest.mark.parametrize("port", ["http", "postgres"])
def test_query_shapes_are_right(streams: Streams, reference: Reference, postgres: Postgres, dice: random.Random) -> None:
    shown = []
    for family, cases in families(dice).items():
        # DuckDB gets some deep correlations wrong, and these queries mean the same in both dialects.
        judge = postgres if family == NESTED else reference
        start = time.monotonic()
        findings = [(case, detail) for case in cases if (detail := finding(case, streams.daemon, reference, judge))]
        print(f"{family}: {len(cases)} queries, {len(findings)} findings, {time.monotonic() - start:.0f} s")
        for case, detail in sorted(findings, key=lambda found: len(found[0].sql + found[0].view))[:FINDINGS_SHOWN_MAX]:
            shown.append(case.sql + (f"\n  view {VIEW}: {case.view}" if case.view else "") + f"\n  {detail[:500]}")
    if shown:
        pytest.fail("The shortest findings of each family:\n" + "\n".join(shown), pytrace=False)
