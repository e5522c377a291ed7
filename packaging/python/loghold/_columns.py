"""The columns that a frame needs in a table. The rules are those of `loghold append` for Parquet files."""

from __future__ import annotations

import dataclasses
import fractions
import json
import re
from collections.abc import Iterable, Iterator

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]
import pyarrow.compute as pc  # type: ignore[import-untyped, unused-ignore]

COLUMNS_MAX = 1000

DECIMAL_DIGITS_MAX = 38

# The most steps in the path of a column. Anything deeper is stored as JSON.
DEPTH_MAX = 8

# The step from a list to its items.
ITEMS = "[]"

# The digits after the point of a decimal column whose scale nobody has chosen. The product of two such numbers still has 20 before it.
DEFAULT_SCALE = 9

# The digits of the largest long.
LONG_DIGITS = 19

# A double has all integers up to this one.
INTEGER_IN_DOUBLE_MAX = 2**53


@dataclasses.dataclass
class Column:
    """A column of a frame, a field of a struct, the items of a list, or the keys or values of a map."""

    key: str
    # The keys that lead to it, as a pin names them.
    path: str
    depth: int
    # Its type in a table, or None if it has none.
    kind: str | None
    children: list[Column]
    # The unit of durations.
    unit: str | None = None
    # The type that the stream already has for it, or else why the stream cannot get this column.
    existing: str | None = None
    obstacle: str | None = None
    # Whether no person has pinned that type, and whether a fraction alone would turn it from a long to a double.
    may_widen: bool = False
    takes_fractions: bool = False
    # Whether `existing` is wider than the stream's type, which has to be changed before the rows are sent.
    needs_widening: bool = False
    # Whether a record has had a value here. Until then, a table shows an empty list or map as NULL.
    has_value: bool = False

    @property
    def is_container(self) -> bool:
        return self.kind in ("struct", "list")


def columns_of(fields: Iterable[pa.Field], parent: str = "", depth: int = 1) -> list[Column]:
    """Returns the columns of a schema or a struct. A name that occurs twice gets a number."""
    fields = list(fields)
    names, columns = {field.name for field in fields}, dict[str, Column]()
    for field in fields:
        key, number = field.name, 1
        while key in columns or (number > 1 and key in names):
            number += 1
            key = f"{field.name}_{number}"
        column = columns[key] = _column(key, path_of(parent, key), depth, field.type)
        # Only a pin gives such a key a column, and a struct or a list cannot be pinned.
        if column.is_container and looks_like_data(key):
            column.kind = "json"
    return list(columns.values())


def path_of(parent: str, key: str) -> str:
    step = json.dumps(key, ensure_ascii=False) if not key or re.search(r'[.\["]', key) else key
    return f"{parent}.{step}" if parent else step


def walk(columns: Iterable[Column]) -> Iterator[Column]:
    """Yields the columns and all columns in them, but nothing inside JSON."""
    for column in columns:
        yield column
        if column.is_container:
            yield from walk(column.children)


def is_list(type: pa.DataType) -> bool:
    return isinstance(type, (pa.ListType, pa.LargeListType, pa.FixedSizeListType, pa.ListViewType, pa.LargeListViewType))


def is_string(type: pa.DataType) -> bool:
    return type in (pa.string(), pa.large_string(), pa.string_view())


def is_binary(type: pa.DataType) -> bool:
    return type in (pa.binary(), pa.large_binary(), pa.binary_view()) or pa.types.is_fixed_size_binary(type)


def _column(key: str, path: str, depth: int, type: pa.DataType) -> Column:
    if pa.types.is_dictionary(type) or pa.types.is_run_end_encoded(type):
        return _column(key, path, depth, type.value_type)
    if pa.types.is_map(type):
        return Column(key, path, depth, "json", [_column(key, path, depth, part) for part in (type.key_type, type.item_type)])
    if is_list(type):
        items = _column(ITEMS, path + ITEMS, depth + 1, type.value_type)
        return Column(key, path, depth, "list" if depth < DEPTH_MAX else "json", [items])
    if pa.types.is_struct(type):
        fields = columns_of(type, path, depth + 1)
        can_be_pinned = depth < DEPTH_MAX and all(field.key != ITEMS for field in fields)
        return Column(key, path, depth, "struct" if can_be_pinned else "json", fields)
    return Column(key, path, depth, _scalar_kind(path, type), [], type.unit if pa.types.is_duration(type) else None)


def _scalar_kind(path: str, type: pa.DataType) -> str | None:
    extension = getattr(type, "extension_name", None)
    if pa.types.is_null(type):
        return None
    if pa.types.is_boolean(type):
        return "bool"
    if pa.types.is_uint64(type):
        return "decimal(20,0)"
    if pa.types.is_integer(type) or pa.types.is_duration(type):
        return "long"
    if pa.types.is_floating(type):
        return "double"
    if pa.types.is_decimal(type):
        digits = max(type.precision - min(type.scale, 0), type.scale)
        return f"decimal({digits},{max(type.scale, 0)})" if digits <= DECIMAL_DIGITS_MAX else "text"
    if pa.types.is_date(type):
        return "date"
    if pa.types.is_timestamp(type):
        return "time" if type.tz else "local_time"
    if is_string(type) or is_binary(type) or pa.types.is_time(type) or type == pa.month_day_nano_interval() or extension == "arrow.uuid":
        return "text"
    if extension == "arrow.json":
        return "json"
    raise TypeError(f"the column {path} has the type {type}, which tables do not support: cast it to a string or a number")


def looks_like_data(key: str) -> bool:
    return not 1 <= len(key.encode()) <= 64 or key[0] in "0123456789" or "/" in key or len(re.findall("[0-9]", key)) > 4


def widen(column: Column, texts: pa.Array) -> None:
    """Notes a wider type for the stream's column, if that holds these JSON values and all earlier ones."""
    if column.takes_fractions and column.kind == "double" and fits(dataclasses.replace(column, existing="double"), texts):
        column.existing, column.takes_fractions = "double", False
    elif column.may_widen and (kind := common_kind(column, texts)) not in (None, "text"):
        column.existing, column.takes_fractions, column.needs_widening = kind, False, True


def common_kind(column: Column, texts: pa.Array) -> str | None:
    """Returns a type that holds these JSON values of the frame's column, and any value that the stream's column can have."""
    if column.kind == "text" and _name(column.existing) in ("bool", "long", "double", "decimal", "date", "time", "local_time"):
        return "text"
    if (column.existing, column.kind) == ("date", "local_time"):
        return "local_time"
    if decimal := re.fullmatch(r"decimal\((\d+),(\d+)\)", f"decimal({LONG_DIGITS},0)" if column.existing == "long" else str(column.existing)):
        digits, scale = map(int, decimal.groups())
        largest = DECIMAL_DIGITS_MAX - (digits - scale)
        for candidate in scale, max(scale, min(DEFAULT_SCALE, largest)), largest:
            kind = f"decimal({DECIMAL_DIGITS_MAX},{candidate})"
            if fits(dataclasses.replace(column, existing=kind), texts):
                return kind
    return None


def _name(kind: str | None) -> str:
    """Returns a type without its arguments."""
    return (kind or "").partition("(")[0]


def fits(column: Column, texts: pa.Array) -> bool:
    """Returns whether the stream's existing column shows these JSON values of the frame's column unchanged."""
    kind, existing = column.kind or "", column.existing
    # The stream's owner has dropped such a column on purpose.
    if existing in (None, kind, "dropped"):
        return True
    name, _, argument = str(existing).removesuffix(")").partition("(")
    if argument and name != "decimal":
        # Such a pin is there to parse strings, and also takes values of its own type.
        if kind in ("text", name):
            return True
        argument = ""
    if not {_name(kind), name} <= {"long", "double", "decimal"}:
        return False
    digits, scale = map(int, argument.split(",")) if argument else (15, 0)
    # Most values are short enough for a pattern to decide.
    whole = rf"\d{{1,{digits - scale}}}" if digits > scale else "0"
    fraction = rf"\d{{0,{scale}}}0*"
    # A string is NaN or an infinity, which no type shows.
    others = texts.filter(pc.invert(pc.match_substring_regex(texts, rf'^"|^-?{whole}(\.{fraction})?$')))
    for text in pc.unique(others).to_pylist():
        number = fractions.Fraction(text)
        units = number * 10**scale
        if name == "double":
            is_exact = fractions.Fraction(repr(float(text))) == number
        elif kind == "double" and abs(number) > INTEGER_IN_DOUBLE_MAX:
            # Its shortest spelling may be another integer.
            is_exact = False
        else:
            is_exact = units.denominator == 1 and (-(2**63) <= units < 2**63 if name == "long" else abs(units) < 10**digits)
        if not is_exact:
            return False
    return True
