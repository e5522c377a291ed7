"""Converts single values to JSON and back. It imports neither NumPy nor pandas: a program that has their values has imported them."""

from __future__ import annotations

import datetime
import decimal
import json
import sys
import typing
import uuid
from collections.abc import Mapping

# A double tells all numbers of 15 digits apart. The 16th character is the point.
EXACT_FLOAT_CHARACTERS = 16


def as_json(value: object) -> object:
    """The `default` of `json.dumps`, for records and parameters."""
    pandas, numpy = sys.modules.get("pandas"), sys.modules.get("numpy")
    # NaT is a `datetime`.
    if pandas and (value is pandas.NaT or value is pandas.NA):
        return None
    if isinstance(value, datetime.datetime) and (offset := value.utcoffset()) and offset.total_seconds() % 60:
        # RFC 3339 has no seconds in an offset, but many zones had them before 1972.
        return value.astimezone(datetime.timezone.utc).isoformat()  # noqa: UP017 - Python 3.10 has no alias
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, (decimal.Decimal, uuid.UUID)):
        return str(value)
    if isinstance(value, Mapping):
        return dict(value)
    if numpy and isinstance(value, (numpy.generic, numpy.ndarray)):
        return _numpy_as_json(numpy, value)
    raise _no_json(value)


def _numpy_as_json(numpy: typing.Any, value: typing.Any) -> object:
    kind = value.dtype.kind
    if isinstance(value, numpy.ndarray):
        # `tolist` would turn nanosecond timestamps and durations into integers.
        if kind not in "MmV":
            return value.tolist()
        return list(value) if value.ndim else value[()]
    if kind in "Mm" and numpy.isnat(value):
        return None
    if kind == "M":
        unit = numpy.datetime_data(value.dtype)[0]
        return str(numpy.datetime_as_string(value, unit={"Y": "D", "M": "D", "W": "D", "h": "s", "m": "s"}.get(unit, unit)))
    if kind in "biu":
        return value.item()
    # A long double may have more digits than a float.
    if kind == "f" and (float(value) == value or numpy.isnan(value)):
        return float(value)
    raise _no_json(value)


def _no_json(value: object) -> TypeError:
    name = type(value).__name__
    hint = "a number in a unit of your choice, such as seconds" if name.lower().startswith("timedelta") else "a string, a number or a list"
    return TypeError(f"a value of the type {name} is not JSON serializable: convert it to {hint}")


def parse_rows(text: bytes) -> list[dict[str, typing.Any]]:
    """Parses a JSON result. A column of decimals gives `Decimal` values if a float would lose digits of one of them."""
    has_decimals = False

    def parse_fraction(digits: str) -> float | decimal.Decimal:
        nonlocal has_decimals
        number = float(digits)
        if len(digits) <= EXACT_FLOAT_CHARACTERS or (shortest := repr(number)) == digits or decimal.Decimal(shortest) == decimal.Decimal(digits):
            return number
        has_decimals = True
        return decimal.Decimal(digits)

    rows = list(json.loads(text, parse_float=parse_fraction))
    if has_decimals:
        # Python cannot add a float to a `Decimal`, so a column must not have both.
        names = {name for row in rows for name, value in row.items() if isinstance(value, decimal.Decimal)}
        for row in rows:
            row.update({name: decimal.Decimal(repr(row[name])) for name in names if isinstance(row[name], float)})
    return rows
