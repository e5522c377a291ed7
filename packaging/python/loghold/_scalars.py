"""Converts Arrow arrays of scalars to arrays of JSON texts, in the spellings that `loghold append` gives the values of a Parquet file.

A NULL stays NULL. Only bytes and rare types take Python code for each value.
"""

from __future__ import annotations

import decimal
import json
import re
import typing
import uuid
from collections.abc import Callable

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]
import pyarrow.compute as pc  # type: ignore[import-untyped, unused-ignore]

from loghold._columns import is_binary, is_string

TEXT = pa.large_string()

UNITS_IN_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
SECONDS_IN_DAY = 86_400

# The years 1 to 9999, in days since 1970.
FIRST_DAY, END_DAY = -719_162, 2_932_897

CONTROL_CHARACTERS = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]")


def text(value: str) -> pa.Scalar:
    return pa.scalar(value, TEXT)


def concat(*parts: pa.Array | str) -> pa.Array:
    """Concatenates strings row by row. A row is NULL if any of its parts is."""
    return pc.binary_join_element_wise(*(text(part) if isinstance(part, str) else part for part in parts), text(""))


def has_any(mask: pa.Array) -> bool:
    return bool(pc.any(mask).as_py())


def scalar_texts(array: pa.Array, kind: str | None) -> pa.Array:
    """Returns the values as JSON, for a column of the type `kind`. Raises `ValueError` for a value that has no such form."""
    type = array.type
    if pa.types.is_floating(type):
        # The shortest spelling of a float32 is what its writer meant: 19.99, and not 19.989999771118164.
        return _floats((array.cast(TEXT) if type == pa.float32() else array).cast(pa.float64()))
    if pa.types.is_decimal(type):
        _check_range(array, "it has a decimal with more digits than its type")
        texts = array.cast(TEXT)
        if has_any(pc.match_substring(texts, "E")):
            texts = _each(texts, lambda value: f"{decimal.Decimal(value):f}")
        return concat('"', texts, '"') if kind == "text" else texts
    if pa.types.is_duration(type):
        return array.view(pa.int64()).cast(TEXT)
    if pa.types.is_date(type) or pa.types.is_timestamp(type) or pa.types.is_time(type):
        return concat('"', _temporal(array), 'Z"' if kind == "time" else '"')
    if is_string(type):
        return _strings(array.cast(TEXT))
    if is_binary(type):
        return _strings(_each(array, _text_of_bytes))
    if type == pa.month_day_nano_interval():
        return _each(array, _interval)
    if isinstance(type, pa.BaseExtensionType):
        return _each(array.storage, _json if kind == "json" else lambda value: f'"{uuid.UUID(bytes=value)}"')
    return array.cast(TEXT)


def _each(array: pa.Array, convert: Callable[[typing.Any], str]) -> pa.Array:
    return pa.array([None if value is None else convert(value) for value in array.to_pylist()], TEXT)


def _floats(array: pa.Array) -> pa.Array:
    texts = array.cast(TEXT)
    is_integer = pc.ascii_is_decimal(pc.ascii_ltrim(texts, "-"))
    if has_any(is_integer):
        texts = pc.if_else(is_integer, concat(texts, ".0"), texts)
    is_finite = pc.is_finite(array)
    if has_any(pc.invert(is_finite)):
        infinities = pc.if_else(pc.less(array, 0), text('"-Infinity"'), text('"Infinity"'))
        texts = pc.if_else(is_finite, texts, pc.if_else(pc.is_nan(array), text('"NaN"'), infinities))
    return texts


def _temporal(array: pa.Array) -> pa.Array:
    type = array.type
    if pa.types.is_time(type):
        _check_range(array, "it has a time outside 00:00 to 23:59")
        # Parquet has no seconds as a unit.
        return (array.cast(pa.time32("ms")) if type.unit == "s" else array).cast(TEXT)
    if pa.types.is_date(type):
        days = array.cast(pa.date32())
        _check_years(days.view(pa.int32()), 1)
        return days.cast(TEXT)
    _check_years(array.view(pa.int64()), SECONDS_IN_DAY * UNITS_IN_SECOND[type.unit])
    in_utc = array.view(pa.timestamp(type.unit)).cast(pa.timestamp("ms" if type.unit == "s" else type.unit))
    return pc.binary_replace_slice(in_utc.cast(TEXT), 10, 11, "T")


def _check_range(array: pa.Array, problem: str) -> None:
    """Arrow does not check an imported array. DuckDB, for one, exports 39 digits as 38, and the time 24:00."""
    try:
        array.validate(full=True)
    except pa.ArrowInvalid:
        raise ValueError(f"{problem}; cast the column to strings where it comes from") from None


def _check_years(units: pa.Array, units_in_day: int) -> None:
    extremes = pc.min_max(units).as_py().values()
    if any(value is not None and not FIRST_DAY <= value // units_in_day < END_DAY for value in extremes):
        raise ValueError("it has a year outside 1 to 9999; replace such values with nulls, or cast the column to an integer")


def _strings(texts: pa.Array) -> pa.Array:
    if has_any(pc.match_substring_regex(texts, r'[\x00-\x1f"\\]')):
        texts = _escape(texts, '\\"\n\r\t')
        if has_any(pc.match_substring_regex(texts, r"[\x00-\x1f]")):
            texts = _escape(texts, "".join(map(chr, range(0x20))))
    quoted = concat('"', texts, '"')
    # Arrow does not check UTF-8 when it reads a file or imports an array.
    quoted.validate(full=True)
    return quoted


def _escape(texts: pa.Array, characters: str) -> pa.Array:
    for character in characters:
        texts = pc.replace_substring(texts, character, json.dumps(character)[1:-1])
    return texts


def _text_of_bytes(value: bytes) -> str:
    """Returns plain text as it is, and other bytes in hexadecimal. No two values get the same text."""
    try:
        if not value.startswith(b"\\x") and not CONTROL_CHARACTERS.search(value):
            return value.decode()
    except UnicodeDecodeError:
        pass
    return f"\\x{value.hex()}"


def _interval(value: pa.MonthDayNano) -> str:
    seconds = f"{'-' if value.nanoseconds < 0 else ''}{abs(value.nanoseconds) // 10**9}.{abs(value.nanoseconds) % 10**9:09}"
    return f'"P{value.months}M{value.days}DT{seconds.removesuffix("000000")}S"'


def _json(value: str) -> str:
    def reject(constant: str) -> None:
        raise ValueError(f"{constant} is not valid JSON")

    # Anything but one valid value would corrupt its record.
    json.loads(value, parse_constant=reject)
    return value.strip().replace("\n", "").replace("\r", "")
