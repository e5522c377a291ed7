"""Converts a pandas frame to Arrow.

Arrow's own conversion changes values in columns of objects: it drops nanoseconds, time zones, and the time of a `datetime` among dates.
"""

from __future__ import annotations

import datetime
import decimal
import itertools
import json
import typing
import uuid
from collections.abc import Mapping

import numpy
import pandas  # type: ignore[import-not-found, import-untyped, unused-ignore]
import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]

from loghold._columns import COLUMNS_MAX, DECIMAL_DIGITS_MAX, DEFAULT_SCALE
from loghold._values import as_json

# The first match counts, because a bool and a timedelta64 are integers too, and a datetime is a date.
KINDS: list[tuple[str, tuple[type, ...]]] = [
    ("bool", (bool, numpy.bool_)),
    ("timedelta", (datetime.timedelta, numpy.timedelta64)),
    ("int", (int, numpy.integer)),
    ("float", (float, numpy.float32, numpy.float16)),
    ("Decimal", (decimal.Decimal,)),
    ("datetime", (datetime.datetime, numpy.datetime64)),
    ("date", (datetime.date,)),
    ("time", (datetime.time,)),
    ("str", (str,)),
    ("bytes", (bytes, bytearray)),
    ("UUID", (uuid.UUID,)),
    ("list", (list, tuple, numpy.ndarray)),
    ("dict", (Mapping,)),
]


def to_arrow(frame: pandas.DataFrame) -> pa.Table:
    """The index becomes the first columns, unless it only numbers the rows."""
    columns = [(_name(label), column) for label, column in frame.items()]
    index = frame.index
    if index.nlevels > 1 or index.name is not None or not (index.empty or pandas.api.types.is_integer_dtype(index.dtype)):
        defaults = ["index"] if index.nlevels == 1 else [f"level_{level}" for level in range(index.nlevels)]
        levels = [(defaults[level] if label is None else _name(label), index.get_level_values(level)) for level, label in enumerate(index.names)]
        # `set_index(…, drop=False)` leaves a copy among the columns.
        originals = [(name, level) for name, level in levels if not any(name == other and level.array.equals(column.array) for other, column in columns)]
        columns = originals + columns
    arrays = []
    for name, column in columns:
        try:
            arrays.append(_array(column))
        except UnicodeEncodeError:
            repair = 'column.str.encode("utf-8", "backslashreplace").str.decode("utf-8")'
            raise TypeError(f"the column {name} has a string with a lone surrogate, which UTF-8 cannot encode. Escape it, as in `{repair}`.") from None
        except (TypeError, ValueError, OverflowError, pa.ArrowNotImplementedError) as error:
            raise TypeError(f'the column {name} cannot be appended: {error}. Convert it to one type, as in `column.map(str, na_action="ignore")`.') from None
    return pa.Table.from_arrays(arrays, [name for name, _ in columns])


def _name(label: object) -> str:
    return "_".join(str(part) for part in label if part != "") if isinstance(label, tuple) else str(label)


def _array(column: pandas.Series | pandas.Index) -> pa.Array | pa.ChunkedArray:
    if isinstance(column.dtype, pandas.CategoricalDtype):
        codes = column.array.codes
        return _array(column.dtype.categories).take(pa.array(codes, mask=codes < 0))
    if isinstance(column.dtype, pandas.SparseDtype):
        return _array(pandas.Series(column.array.to_dense()))
    # pandas gives this type to any column without values, such as an empty one of a CSV file.
    if column.dtype == numpy.float64 and column.isna().all():
        return pa.nulls(len(column))
    if column.dtype != object or pandas.api.types.infer_dtype(column) == "string":
        return pa.array(column, from_pandas=True)
    return _objects(column.tolist())


def _objects(values: list[typing.Any]) -> pa.Array:
    """Infers a type that holds all values exactly. Whatever pandas counts as missing becomes NULL."""
    is_missing = pandas.isna(numpy.fromiter(values, object, len(values)))
    if is_missing.any():
        values = [None if missing else value for value, missing in zip(values, is_missing.tolist(), strict=True)]
    classes = set(map(type, values)) - {type(None)}
    kinds = {next((kind for kind, bases in KINDS if issubclass(each, bases)), each.__name__) for each in classes}
    if kinds == {"list"}:
        offsets = [0, *itertools.accumulate(0 if value is None else len(value) for value in values)]
        items = _objects(list(itertools.chain.from_iterable(value for value in values if value is not None)))
        return pa.LargeListArray.from_arrays(offsets, items, mask=pa.array(is_missing))
    if kinds == {"dict"}:
        keys = list(dict.fromkeys(key for value in values if value for key in value))
        if not keys:
            return pa.array(values, pa.struct([]))
        if len(keys) > COLUMNS_MAX:
            return pa.array([None if value is None else json.dumps(value, default=as_json, allow_nan=False) for value in values], pa.json_())
        fields = [_objects([value.get(key) if value else None for value in values]) for key in keys]
        return pa.StructArray.from_arrays(fields, list(map(str, keys)), mask=pa.array(is_missing))
    if any(issubclass(each, numpy.generic) for each in classes) and kinds <= {"int", "float", "Decimal"}:
        values = [value.item() if isinstance(value, numpy.generic) else value for value in values]
    if kinds == {"int"}:
        return _integers(values)
    if kinds in ({"float"}, {"float", "int"}):
        return pa.array(values, pa.float64())
    if kinds in ({"Decimal"}, {"Decimal", "int"}):
        return _decimals(values, DEFAULT_SCALE)
    return _scalars(values, kinds)


def _integers(values: list[int | None]) -> pa.Array:
    try:
        return pa.array(values, pa.int64())
    except (OverflowError, pa.ArrowInvalid):
        return _decimals(values, 0)


def _decimals(values: list[typing.Any], scale: int) -> pa.Array:
    """The column gets all digits, and at least this scale if its values leave room. The next frame may need more, and widening rewrites the table."""
    numbers = [None if value is None else decimal.Decimal(value) for value in values]
    if any(number is not None and number.is_infinite() for number in numbers):
        raise ValueError("it has an infinite Decimal")
    array = pa.array(numbers)
    spare_digits = DECIMAL_DIGITS_MAX - array.type.precision
    if spare_digits < 0:
        return array
    return array.cast(pa.decimal128(DECIMAL_DIGITS_MAX, max(array.type.scale, min(scale, array.type.scale + spare_digits))))


def _scalars(values: list[typing.Any], kinds: set[str]) -> pa.Array:
    if len(kinds) > 1:
        raise TypeError(f"it mixes {' and '.join(sorted(kinds))}")
    if not kinds <= {kind for kind, _ in KINDS}:
        raise TypeError(f"a table has no type for {kinds.pop()}")
    if kinds == {"datetime"}:
        has_zone = {getattr(value, "tzinfo", None) is not None for value in values if value is not None}
        if len(has_zone) > 1:
            raise TypeError("it mixes timestamps with and without a time zone")
        return pa.array(pandas.to_datetime(values, utc=has_zone.pop()))
    if kinds == {"timedelta"}:
        return pa.array(pandas.to_timedelta(values))
    if kinds == {"time"} and any(value is not None and value.tzinfo for value in values):
        raise TypeError("it has times of day with a time zone")
    if kinds == {"UUID"}:
        values = [None if value is None else str(value) for value in values]
    return pa.array(values)
