"""Runs a generated query on Loghold and on a reference engine, and compares the results."""

import collections
import contextlib
import dataclasses
import decimal
import enum
import json
import math
import re
from typing import Any, Protocol

import pyarrow

from query_client import ARROW, send
from sql_generator import Phrase

Row = tuple[Any, ...]
NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
DAY = 86_400 * NANOSECONDS["s"]
# These are equal keys, so either one can stand for a group.
EQUAL_INTERVALS = {"INTERVAL 1 MONTH", "INTERVAL 30 DAY"}
# What no message may show: Rust's debug output, a panic, or a broken invariant of the engine.
INTERNALS = re.compile(r"\w \{ \w+: |\b(Some|Literal|Column|Field|ScalarUDF)\(|\bNone[,)]|panick|[Ii]nternal error|bug in DataFusion|Assertion failed")


class InvalidQuery(Exception):
    """The reference engine does not accept the query."""


class EvaluationError(Exception):
    """The reference engine has failed on a value, as at an overflow."""


@dataclasses.dataclass(frozen=True)
class Difference:
    """An entry of the manual's list. It excuses a result only if the reference gives exactly that result after `rewrites`."""

    subject: str
    example: str
    # For templates of the grammar, the reference's SQL that has Loghold's meaning. `$1` is the first operand.
    rewrites: dict[str, str] = dataclasses.field(default_factory=dict)


class Reference(Protocol):
    """An engine whose results count as right."""

    differences: list[Difference]

    def load(self, name: str, table: pyarrow.Table) -> None: ...

    def run(self, sql: str) -> pyarrow.Table:
        """Raises `InvalidQuery` or `EvaluationError`."""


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
    own = run_own(query.sql())
    expected = run_reference(query.sql(), reference)
    if isinstance(own, Outcome):
        return Outcome(Verdict.NO_REFERENCE, str(expected)) if own.verdict == Verdict.REFUSED and isinstance(expected, Exception) else own
    if not isinstance(expected, Exception) and not mismatch(own, expected, query.is_sorted()):
        return Outcome(Verdict.EQUAL)
    templates = {phrase.template for phrase in query.walk()}
    if templates >= EQUAL_INTERVALS and not isinstance(expected, Exception) and not mismatch(in_days(own), in_days(expected), query.is_sorted()):
        return Outcome(Verdict.EQUAL)
    if listed := [difference for difference in reference.differences if templates & difference.rewrites.keys()]:
        expected = run_reference(query.sql({old: new for difference in listed for old, new in difference.rewrites.items()}), reference)
    if isinstance(expected, Exception):
        is_missed = expects_errors and isinstance(expected, EvaluationError)
        return Outcome(Verdict.MISSED_ERROR if is_missed else Verdict.NO_REFERENCE, str(expected))
    if detail := mismatch(own, expected, query.is_sorted()):
        return Outcome(Verdict.DIFFERENT, detail)
    return Outcome(Verdict.LISTED, ", ".join(difference.subject for difference in listed))


def run_own(sql: str) -> list[Row] | Outcome:
    with contextlib.closing(send(sql, Accept=ARROW)) as connection:
        response = connection.getresponse()
        body = response.read()
    if response.status == 200:
        return rows_of(pyarrow.ipc.open_stream(body).read_all())
    problem = json.loads(body)
    message = f"{response.status} {problem['detail']} {problem.get('hint', '')}"
    return Outcome(Verdict.REFUSED if response.status == 400 and not INTERNALS.search(message) else Verdict.BROKEN, message)


def run_reference(sql: str, reference: Reference) -> list[Row] | InvalidQuery | EvaluationError:
    try:
        return rows_of(reference.run(sql))
    except (InvalidQuery, EvaluationError) as error:
        return error


def rows_of(table: pyarrow.Table) -> list[Row]:
    return list(zip(*([plain(cell) for cell in column] for column in table.columns), strict=True))


def plain(cell: pyarrow.Scalar) -> Any:
    """Returns a value without the details of its type. A date equals its midnight, and a local timestamp that instant in UTC."""
    if not cell.is_valid:
        return None
    match cell:
        case pyarrow.TimestampScalar():
            return "timestamp", cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.Date32Scalar():
            return "timestamp", cell.value * DAY
        case pyarrow.Time64Scalar():
            return "time", cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.DurationScalar():
            return "interval", 0, cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.MonthDayNanoIntervalScalar():
            return "interval", cell.value.months, cell.value.days * DAY + cell.value.nanoseconds
        case pyarrow.ListScalar():
            return "list", *map(plain, cell.values)
        case pyarrow.StructScalar():
            return "struct", *((name, plain(cell[name])) for name in cell)
        case pyarrow.BooleanScalar():
            return "boolean", cell.as_py()
    value = cell.as_py()
    return ("NaN",) if isinstance(value, float) and math.isnan(value) else value


def in_days(rows: list[Row]) -> list[Row]:
    return [tuple(("interval", 0, 30 * DAY) if cell == ("interval", 1, 0) else cell for cell in row) for row in rows]


def is_close(own: Any, expected: Any) -> bool:
    """Only a double of the reference has a tolerance. A double does not stand for an integer that it cannot represent."""
    if isinstance(own, tuple) and isinstance(expected, tuple):
        return len(own) == len(expected) and all(map(is_close, own, expected))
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
