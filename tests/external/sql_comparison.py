"""Runs a generated query on Loghold and on a reference engine, and compares the results."""

import collections
import contextlib
import dataclasses
import decimal
import enum
import math
import re
from collections.abc import Callable
from typing import Any, Protocol

import pyarrow

from sql_generator import Phrase
from sql_grammar import Grammar

Row = tuple[Any, ...]
NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
DAY = 86_400 * NANOSECONDS["s"]
# These are equal keys, so either one can stand for a group.
EQUAL_INTERVALS = [{"INTERVAL 1 MONTH", "INTERVAL 30 DAY"}, {"INTERVAL '1 month'", "INTERVAL '30 days'"}]
# What no message may show: Rust's debug output, a panic, or a broken invariant of the engine.
INTERNALS = re.compile(r"\w \{ \w+: |\b(Some|Literal|Column|Field|ScalarUDF)\(|\bNone[,)]|panick|[Ii]nternal error|bug in DataFusion|Assertion failed")


class InvalidQuery(Exception):
    """The reference engine does not accept the query."""


class EvaluationError(Exception):
    """The reference engine has failed on a value, as at an overflow."""


@dataclasses.dataclass(frozen=True)
class Difference:
    """An entry of the manual's list. It excuses a result only if the reference gives exactly that result after its rewrites."""

    subject: str
    example: str
    # For templates of the grammar, the reference's SQL that has Loghold's meaning. `$1` is the first operand.
    rewrites: dict[str, str] = dataclasses.field(default_factory=dict)
    # The same for a phrase whose meaning depends on the types of its operands.
    adapt: Callable[[Phrase], Phrase] = lambda phrase: phrase


class Reference(Protocol):
    """An engine whose results count as right, and the protocol by which Loghold follows its dialect."""

    grammar: Grammar
    differences: list[Difference]

    def load(self, name: str, table: pyarrow.Table) -> None: ...

    def run(self, sql: str) -> list[Row]:
        """Raises `InvalidQuery` or `EvaluationError`."""

    def unoptimized(self) -> contextlib.AbstractContextManager[None]:
        """Turns off the engine's optimizer, if that has wrong results of its own."""

    def run_own(self, sql: str) -> list[Row] | Outcome:
        """Runs a query on Loghold."""


class Verdict(enum.Enum):
    EQUAL = "equal"
    LISTED = "listed"
    REFUSED = "refused"
    NO_REFERENCE = "failed in the reference"
    DIFFERENT = "different"
    MISSED_ERROR = "missed an error"
    BROKEN = "broken"


FINDINGS = {Verdict.DIFFERENT, Verdict.MISSED_ERROR, Verdict.BROKEN}


@dataclasses.dataclass(frozen=True)
class Outcome:
    verdict: Verdict
    detail: str = ""


def compare(query: Phrase, reference: Reference, expects_errors: bool = False) -> Outcome:
    """Engines may skip different parts of a query, and so an error. Set `expects_errors` if nothing can be skipped."""
    own = reference.run_own(query.sql())
    outcome = judge(own, query, reference, expects_errors)
    if outcome.verdict == Verdict.DIFFERENT:
        with reference.unoptimized():
            again = judge(own, query, reference, expects_errors)
        if again.verdict in (Verdict.EQUAL, Verdict.LISTED):
            return again
    return outcome


def judge(own: list[Row] | Outcome, query: Phrase, reference: Reference, expects_errors: bool) -> Outcome:
    expected = run_reference(query.sql(), reference)
    if isinstance(own, Outcome):
        return Outcome(Verdict.NO_REFERENCE, str(expected)) if own.verdict == Verdict.REFUSED and isinstance(expected, Exception) else own
    if not isinstance(expected, Exception) and not mismatch(own, expected, query.is_sorted()):
        return Outcome(Verdict.EQUAL)
    templates = {phrase.template for phrase in query.walk()}
    has_equal_intervals = any(templates >= pair for pair in EQUAL_INTERVALS)
    if has_equal_intervals and not isinstance(expected, Exception) and not mismatch(in_days(own), in_days(expected), query.is_sorted()):
        return Outcome(Verdict.EQUAL)
    listed, adapted = [], query
    for difference in reference.differences:
        previous, adapted = adapted, adapted.transform(difference.adapt)
        if adapted != previous or any(phrase.template in difference.rewrites for phrase in adapted.walk()):
            listed.append(difference)
    if listed:
        expected = run_reference(adapted.sql({old: new for difference in listed for old, new in difference.rewrites.items()}), reference)
    if isinstance(expected, Exception):
        is_missed = expects_errors and isinstance(expected, EvaluationError)
        return Outcome(Verdict.MISSED_ERROR if is_missed else Verdict.NO_REFERENCE, str(expected))
    if detail := mismatch(own, expected, query.is_sorted()):
        # The rewrite for one difference can change the types that another one depends on.
        listed = [difference for difference in listed if explains_alone(difference, own, query, reference)]
        if not listed:
            return Outcome(Verdict.DIFFERENT, detail)
    return Outcome(Verdict.LISTED, ", ".join(difference.subject for difference in listed))


def explains_alone(difference: Difference, own: list[Row], query: Phrase, reference: Reference) -> bool:
    expected = run_reference(query.transform(difference.adapt).sql(difference.rewrites), reference)
    return not isinstance(expected, Exception) and not mismatch(own, expected, query.is_sorted())


def run_reference(sql: str, reference: Reference) -> list[Row] | InvalidQuery | EvaluationError:
    try:
        return reference.run(sql)
    except (InvalidQuery, EvaluationError) as error:
        return error


def in_days(rows: list[Row]) -> list[Row]:
    return [tuple(("interval", 0, 30 * DAY) if cell == ("interval", 1, 0) else cell for cell in row) for row in rows]


def is_close(own: Any, expected: Any) -> bool:
    """Only a double of the reference has a tolerance. A double does not stand for an integer that it cannot represent."""
    if isinstance(own, tuple) and isinstance(expected, tuple):
        return len(own) == len(expected) and all(map(is_close, own, expected, strict=True))
    if isinstance(expected, float) and isinstance(own, int | float | decimal.Decimal):
        return math.isclose(own, expected, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(own, float) and isinstance(expected, decimal.Decimal):
        return decimal.Decimal(repr(own)) == expected
    return bool(own == expected)


def mismatch(own: list[Row], expected: list[Row], is_sorted: bool) -> str:
    """Describes how two results differ, or returns an empty string."""
    if is_sorted and len(own) == len(expected):
        wrong = [
            f"row {number} is {mine}, not {theirs}" for number, (mine, theirs) in enumerate(zip(own, expected, strict=True), 1) if not is_close(mine, theirs)
        ]
        return wrong[0] if wrong else ""
    lacking = list((collections.Counter(expected) - collections.Counter(own)).elements())
    extra = []
    for row in (collections.Counter(own) - collections.Counter(expected)).elements():
        match = next((other for other in lacking if is_close(row, other)), None)
        if match is None:
            extra.append(row)
        else:
            lacking.remove(match)
    return f"has {sorted(extra, key=repr)[:2]}, lacks {sorted(lacking, key=repr)[:2]}" if extra or lacking else ""
