"""PostgreSQL as the reference for Loghold's PostgreSQL port, and where `docs/reference/postgres.md` says that the two differ."""

import contextlib
import decimal
import json
import math
import re
from typing import Any

import psycopg
import pyarrow
from psycopg.types.json import Jsonb, set_json_loads
from psycopg.types.string import TextLoader

from sql_comparison import DAY, INTERNALS, NANOSECONDS, Difference, EvaluationError, InvalidQuery, Outcome, Row, Verdict
from sql_grammar_postgres import GRAMMAR

DIFFERENCES = [
    Difference("names", 'SELECT "X" FROM (SELECT 1 AS x) t'),
    Difference("the scale of a `numeric`", "SELECT (10 / 4.0)::text"),
    Difference("the precision of a `numeric`", "SELECT sqrt(2.0000000000000000000)::text"),
    Difference("result types", "SELECT pg_typeof('a'::varchar)::text"),
    Difference("`ILIKE` and `~*`", "SELECT 'ς' ILIKE 'Σ'"),  # noqa: RUF001 - Greek on purpose
    Difference("groups in a pattern", "SELECT regexp_match('ab', '(?:(a)|b)+')::text"),
    Difference("JSON as text", "SELECT to_json(1e20::float8)::text"),
]

TYPES = {
    "int64": "bigint",
    "double": "float8",
    "decimal128(18, 2)": "numeric(18, 2)",
    "string": "text",
    "bool": "boolean",
    "binary": "bytea",
    "date32[day]": "date",
    "timestamp[us]": "timestamp",
    "timestamp[us, tz=UTC]": "timestamptz",
}
# These are compared as PostgreSQL prints them, so the type and the offset count too.
COMPARED_AS_TEXT = ["date", "time", "timestamp", "timestamptz"]
INTERVAL = re.compile(r"(?:([-+]?\d+) years? ?)?(?:([-+]?\d+) mons? ?)?(?:([-+]?\d+) days? ?)?(?:([-+]?)(\d+):(\d\d):([\d.]+))?")
# A quotient of numerics has at least 16 significant digits in PostgreSQL, so a shorter value is exact.
QUOTIENT_DIGITS_MIN = 16


class IntervalLoader(psycopg.adapt.Loader):
    """Keeps the months apart, which `timedelta` would turn into days."""

    def load(self, data: Any) -> tuple[str, int, int]:
        found = INTERVAL.fullmatch(bytes(data).decode())
        assert found, data
        years, months, days, sign, hours, minutes, seconds = found.groups("0")
        time = int((3600 * int(hours) + 60 * int(minutes) + decimal.Decimal(seconds)) * NANOSECONDS["s"])
        return "interval", 12 * int(years) + int(months), int(days) * DAY + (-time if sign == "-" else time)


def prepare(connection: psycopg.Connection[Row]) -> None:
    connection.autocommit = True
    connection.prepare_threshold = None
    for name in COMPARED_AS_TEXT:
        connection.adapters.register_loader(name, TextLoader)
    connection.adapters.register_loader("interval", IntervalLoader)
    set_json_loads(lambda text: json.loads(text, parse_float=decimal.Decimal), connection)


def plain(value: Any) -> Any:
    """Returns a hashable value. An array equals the JSON array that Loghold sends for it."""
    match value:
        case list():
            return "list", *map(plain, value)
        case dict():
            return "struct", *sorted((name, plain(member)) for name, member in value.items())
        case bool():
            return "boolean", value
        case float() | decimal.Decimal() if math.isnan(value):
            return ("NaN",)
    return value


def as_sent(value: Any) -> Any:
    """Returns a struct or list as the records have it. Arrow has a NULL for each key that they lack. A double is
    spelled as by PostgreSQL's `to_jsonb`, without `.0`."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, dict):
        return {name: as_sent(member) for name, member in value.items() if member is not None}
    return list(map(as_sent, value)) if isinstance(value, list) else value


def with_tolerance(value: Any) -> Any:
    """Turns a rounded quotient into a double, which the comparison gives a tolerance."""
    if isinstance(value, decimal.Decimal):
        _, digits, exponent = value.normalize(decimal.Context(prec=1000)).as_tuple()
        if len(digits) >= QUOTIENT_DIGITS_MIN - 1 and int(exponent) < -6:
            return float(value)
    return value


class Postgres:
    grammar = GRAMMAR
    differences = DIFFERENCES

    def __init__(self, reference: psycopg.Connection[Row], own: psycopg.Connection[Row]) -> None:
        self.reference, self.own = reference, own
        prepare(reference)
        prepare(own)

    def load(self, name: str, table: pyarrow.Table) -> None:
        types = ["jsonb" if pyarrow.types.is_nested(field.type) else TYPES[str(field.type)] for field in table.schema]
        columns = ", ".join(f"{column} {kind}" for column, kind in zip(table.column_names, types, strict=True))
        self.reference.execute(f"CREATE TABLE {name} ({columns})")
        with self.reference.cursor().copy(f"COPY {name} FROM STDIN") as copy:
            for row in table.to_pylist():
                copy.write_row([Jsonb(as_sent(value)) if isinstance(value, list | dict) else value for value in row.values()])

    def set_time_zone(self, zone: str) -> None:
        for connection in self.reference, self.own:
            connection.execute(f"SET TIME ZONE '{zone}'")

    def run(self, sql: str) -> list[Row]:
        try:
            return [tuple(with_tolerance(plain(value)) for value in row) for row in self.reference.execute(sql)]
        except psycopg.DataError as error:
            raise EvaluationError(error.diag.message_primary) from error
        except (psycopg.ProgrammingError, psycopg.NotSupportedError) as error:
            raise InvalidQuery(error.diag.message_primary) from error

    def unoptimized(self) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    def run_own(self, sql: str) -> list[Row] | Outcome:
        try:
            return [tuple(map(plain, row)) for row in self.own.execute(sql)]
        except psycopg.Error as error:
            message = f"{error.sqlstate} {error.diag.message_primary or error} {error.diag.message_hint or ''}"
            is_refusal = error.sqlstate and isinstance(error, psycopg.DataError | psycopg.ProgrammingError | psycopg.NotSupportedError)
            return Outcome(Verdict.REFUSED if is_refusal and not INTERNALS.search(message) else Verdict.BROKEN, message)
