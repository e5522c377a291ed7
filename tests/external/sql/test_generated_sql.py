"""Each generated query gives the result of a reference engine, is refused, or shows a difference that the manual lists.

The reference is DuckDB for HTTP, and PostgreSQL for the PostgreSQL port.
"""

import collections
import pathlib
import random
import re
from collections.abc import Iterator

import pyarrow
import pytest

import sql_tables
from postgres_server import Endpoint, postgresql
from query_client import ARROW, ask
from sql_comparison import FINDINGS, Outcome, Reference, Verdict, compare
from sql_duckdb import DuckDb
from sql_generator import Generator, Phrase, shrink
from sql_grammar_postgres import portable
from sql_postgres import Postgres
from sql_rules import GUARDED_CASTS, RULES
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import Streams, connected_streams  # noqa: F401 - a fixture

DOCS = pathlib.Path(__file__).resolve().parents[3] / "docs"
POSTGRES_PORT = 5433
# These limits keep the test from passing with queries that were never compared.
SHARES_MAX = {Verdict.REFUSED: 0.06, Verdict.NO_REFERENCE: 0.04}
SHRUNK_FINDINGS_MAX = 10
RULE_TEMPLATES = [template for rule in RULES.values() for template in rule.templates]
IN_PROVE = pytest.mark.prove(part="generated SQL")
WITH_SMALL_TABLES = pytest.mark.parametrize("has_large_table", [False], ids=["small"])


def load_tables(reference: Reference, names: list[str]) -> None:
    for name in names:
        reference.load(name, pyarrow.ipc.open_stream(ask(f"SELECT * FROM {name}", Accept=ARROW)).read_all())


@pytest.fixture
def has_large_table() -> bool:
    return True


@pytest.fixture
def duckdb(streams: Streams, dice: random.Random, has_large_table: bool) -> DuckDb:
    names = sql_tables.create(streams, dice, has_large_table)
    reference = DuckDb()
    load_tables(reference, names)
    return reference


@pytest.fixture
def postgres(streams: Streams, dice: random.Random, has_large_table: bool) -> Iterator[Postgres]:
    streams.options = ["--postgres", str(POSTGRES_PORT)]
    names = sql_tables.create(streams, dice, has_large_table)
    with postgresql() as server, server.connect() as real, Endpoint(POSTGRES_PORT).connect() as own:
        reference = Postgres(real, own)
        load_tables(reference, names)
        yield reference


def report(query: Phrase, outcome: Outcome, reference: Reference) -> str:
    smallest = shrink(reference.grammar, query, lambda other: compare(other, reference).verdict == outcome.verdict)
    detail = outcome.detail if smallest is query else compare(smallest, reference).detail
    return f"{outcome.verdict.value}: {smallest.sql()}\n  {detail}\n  shrunk from: {query.sql()}"


def check_rules_apply(reference: Reference, generator: Generator) -> None:
    for name, rule in RULES.items():
        if isinstance(reference, Postgres) and not rule.applies_on_port:
            continue
        query = generator.query_like(rule.templates[0])
        plan = str(reference.run_own(f"EXPLAIN {query.sql()}"))
        assert re.search(rule.plan, plan), (name, query.sql(), plan)
    for sql in GUARDED_CASTS:
        assert compare(Phrase("projection", sql), reference) == Outcome(Verdict.EQUAL), sql


def check_generated_queries(reference: Reference, dice: random.Random, sweeps: int, count: int, templates: list[str]) -> None:
    generator = Generator(reference.grammar, dice)
    results = [(query, compare(query, reference, expects_errors=True)) for _ in range(sweeps) for query in generator.operations()]
    results += [(query, compare(query, reference)) for query in (generator.query() for _ in range(count))]
    results += [(query, compare(query, reference)) for query in map(generator.query_like, templates * sweeps**2)]
    counts = collections.Counter(outcome.verdict for _, outcome in results)
    print(f"{len(results)} queries:", ", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict))
    findings = [(query, outcome) for query, outcome in results if outcome.verdict in FINDINGS]
    assert not findings, "\n".join(report(query, outcome, reference) for query, outcome in findings[:SHRUNK_FINDINGS_MAX])
    for verdict, share in SHARES_MAX.items():
        messages = collections.Counter(outcome.detail for _, outcome in results if outcome.verdict == verdict)
        assert counts[verdict] <= share * len(results), (verdict.value, messages.most_common(10))
    check_rules_apply(reference, generator)


def check_listed_differences(reference: Reference, page: str, heading: str) -> None:
    section = (DOCS / page).read_text().partition(f"## {heading}\n")[2].partition("\n#")[0]
    subjects = [line.split(" | ")[0].removeprefix("| ") for line in section.splitlines() if line.startswith("| ")][1:]
    assert subjects == [difference.subject for difference in reference.differences]
    for difference in reference.differences:
        outcome = compare(Phrase("projection", difference.example), reference, expects_errors=True)
        assert outcome.verdict in (Verdict.DIFFERENT, Verdict.MISSED_ERROR, Verdict.NO_REFERENCE), (difference.subject, outcome)
        assert not isinstance(reference.run_own(difference.example), Outcome), difference.subject


@pytest.mark.parametrize(("sweeps", "count"), [(1, 40), pytest.param(8, 6000, marks=IN_PROVE)])
def test_generated_queries_are_right_refused_or_listed(duckdb: DuckDb, dice: random.Random, sweeps: int, count: int) -> None:
    check_generated_queries(duckdb, dice, sweeps, count, RULE_TEMPLATES)


@WITH_SMALL_TABLES
def test_the_manual_lists_the_differences_that_the_test_accepts(duckdb: DuckDb) -> None:
    check_listed_differences(duckdb, "reference/sql.md", "Differences from DuckDB")


@pytest.mark.parametrize(
    ("zone", "sweeps", "count"),
    [("Europe/Oslo", 1, 20), *(pytest.param(zone, 2, 1000, marks=IN_PROVE) for zone in ("UTC", "Europe/Oslo", "Asia/Kolkata"))],
)
def test_generated_queries_have_the_meaning_of_postgresql_on_its_port(postgres: Postgres, dice: random.Random, zone: str, sweeps: int, count: int) -> None:
    postgres.set_time_zone(zone)
    dice.seed(f"{dice.random()} {zone}")
    check_generated_queries(postgres, dice, sweeps, count, portable(RULE_TEMPLATES))


@WITH_SMALL_TABLES
def test_the_manual_lists_the_differences_from_postgresql_that_the_test_accepts(postgres: Postgres) -> None:
    check_listed_differences(postgres, "reference/postgres.md", "Differences from PostgreSQL")
