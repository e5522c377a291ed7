"""Each generated query gives the result of a reference engine, is refused, or shows a difference that `docs/sql.md` lists."""

import collections
import pathlib
import random

import pyarrow
import pytest

import sql_tables
from query_client import ARROW, ask
from sql_comparison import FINDINGS, Outcome, Reference, Verdict, compare
from sql_duckdb import DuckDb
from sql_generator import Generator, Phrase, shrink
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import Streams, connected_streams  # noqa: F401 - a fixture

MANUAL = pathlib.Path(__file__).resolve().parents[2] / "docs/sql.md"
# These limits keep the test from passing with queries that were never compared.
SHARES_MAX = {Verdict.REFUSED: 0.06, Verdict.NO_REFERENCE: 0.04}
SHRUNK_FINDINGS_MAX = 10


@pytest.fixture
def reference(streams: Streams, dice: random.Random) -> Reference:
    sql_tables.create(streams, dice)
    engine = DuckDb()
    for name in sql_tables.ROWS:
        engine.load(name, pyarrow.ipc.open_stream(ask(f"SELECT * FROM {name}", Accept=ARROW)).read_all())
    return engine


def report(query: Phrase, outcome: Outcome, reference: Reference) -> str:
    smallest = shrink(query, lambda other: compare(other, reference).verdict == outcome.verdict)
    detail = outcome.detail if smallest is query else compare(smallest, reference).detail
    return f"{outcome.verdict.value}: {smallest.sql()}\n  {detail}\n  shrunk from: {query.sql()}"


@pytest.mark.parametrize(("sweeps", "count"), [(1, 250), pytest.param(8, 6000, marks=pytest.mark.prove(part="generated SQL"))])
def test_generated_queries_are_right_refused_or_listed(reference: Reference, dice: random.Random, sweeps: int, count: int) -> None:
    generator = Generator(dice)
    results = [(query, compare(query, reference, expects_errors=True)) for _ in range(sweeps) for query in generator.operations()]
    results += [(query, compare(query, reference)) for query in (generator.query() for _ in range(count))]
    counts = collections.Counter(outcome.verdict for _, outcome in results)
    print(f"{len(results)} queries:", ", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict))
    findings = [(query, outcome) for query, outcome in results if outcome.verdict in FINDINGS]
    assert not findings, "\n".join(report(query, outcome, reference) for query, outcome in findings[:SHRUNK_FINDINGS_MAX])
    for verdict, share in SHARES_MAX.items():
        messages = collections.Counter(outcome.detail for _, outcome in results if outcome.verdict == verdict)
        assert counts[verdict] <= share * len(results), (verdict.value, messages.most_common(10))


def test_the_manual_lists_the_differences_that_the_test_accepts(reference: Reference) -> None:
    section = MANUAL.read_text().partition("## Differences from DuckDB\n")[2].partition("\n#")[0]
    subjects = [line.split(" | ")[0].removeprefix("| ") for line in section.splitlines() if line.startswith("| ")][1:]
    assert subjects == [difference.subject for difference in reference.differences]
    for difference in reference.differences:
        outcome = compare(Phrase("projection", difference.example), reference, expects_errors=True)
        assert outcome.verdict in (Verdict.DIFFERENT, Verdict.MISSED_ERROR, Verdict.NO_REFERENCE), (difference.subject, outcome)
        ask(difference.example)
