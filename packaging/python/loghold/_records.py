"""Converts Arrow record batches to JSON records, and rejects the values that a table would not return unchanged."""

from __future__ import annotations

import json
import shlex

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]
import pyarrow.compute as pc  # type: ignore[import-untyped, unused-ignore]

from loghold._columns import Column, common_kind, fits, is_binary, is_list, is_string, widen
from loghold._scalars import TEXT, concat, has_any, scalar_texts, text

# A request has 16 MiB at most, including the length before each record.
RECORD_BYTES_MAX = (16 << 20) - 4

# A table shows a longer list only in `_rest`.
LIST_ITEMS_MAX, LIST_STRUCTS_MAX = 524_288, 65_536

# JSON without any value in it, such as {"a":[null]}.
EMPTY_JSON = r'^([\s\[\]{},]|null|"([^"\\]|\\.)*"\s*:)*$'

# The casts that errors suggest, by library.
WITHOUT_NON_FINITE = {
    "pandas": 'column.astype("float64").replace([math.inf, -math.inf], math.nan)',
    "polars": "column.replace([math.inf, -math.inf], None).fill_nan(None)",
    "arrow": "pyarrow.compute.if_else(pyarrow.compute.is_finite(column), column, None)",
}
WITHOUT_NANOSECONDS = {
    "pandas": 'column.dt.floor("us")',
    "polars": 'column.dt.truncate("1us")',
    "arrow": 'pyarrow.compute.floor_temporal(column, unit="microsecond")',
}
DURATION_AS_NUMBER = {
    "pandas": "column.dt.total_seconds()",
    "polars": "column.dt.total_microseconds()",
    "arrow": 'column.cast("int64")',
}


class TooLargeError(Exception):
    """The repeated values of a dictionary would take more memory than one record may have."""


class Encoder:
    """Encodes the batches of one frame, in order.

    Its methods return two arrays: the JSON texts, and whether each has a value in it. NULL, `[]` and `{"a":null}` have none.
    `is_typed` is false inside JSON, where a table keeps any value.
    """

    def __init__(self, stream: str, columns: list[Column], library: str, strict: bool) -> None:
        self._stream, self._columns, self._library, self._strict = stream, columns, library, strict

    def records(self, batch: pa.RecordBatch) -> pa.Array:
        return self._objects(self._columns, batch.columns, batch.num_rows, True)[0]

    def _values(self, column: Column, array: pa.Array, is_typed: bool) -> tuple[pa.Array, pa.Array]:
        if array.null_count == len(array):
            return pa.nulls(len(array), TEXT), pa.repeat(False, len(array))
        if pa.types.is_dictionary(array.type):
            return self._values(column, _decode(array), is_typed)
        if pa.types.is_run_end_encoded(array.type):
            return self._values(column, pc.run_end_decode(array), is_typed)
        has_typed_children = is_typed and column.is_container
        if pa.types.is_struct(array.type):
            texts, has_value = self._objects(column.children, array.flatten(), len(array), has_typed_children)
        elif pa.types.is_map(array.type):
            texts, has_value = self._maps(column, array)
        elif is_list(array.type):
            texts, has_value = self._lists(column, array, has_typed_children)
        else:
            texts, has_value = self._scalars(column, array, is_typed)
        if column.children and array.null_count:
            texts = pc.if_else(array.is_valid(), texts, None)
        if is_typed:
            self._check_type(column, texts)
        if is_typed and self._strict:
            self._check_empty(column, texts, has_value)
        return texts, has_value

    def _objects(self, columns: list[Column], arrays: list[pa.Array], rows: int, is_typed: bool) -> tuple[pa.Array, pa.Array]:
        """A field that is NULL is left out."""
        entries, has_value = [pa.repeat(text(""), rows)], pa.repeat(False, rows)
        for column, array in zip(columns, arrays, strict=True):
            texts, field_has_value = self._values(column, array, is_typed)
            entries.append(concat(f",{json.dumps(column.key, ensure_ascii=False)}:", texts))
            has_value = pc.or_(has_value, field_has_value)
        joined = pc.binary_join_element_wise(*entries, text("}"), text(""), null_handling="replace")
        # The opening brace takes the place of the first comma.
        objects = pc.binary_replace_slice(joined, 0, 1, "{")
        return pc.if_else(pc.equal(joined, text("}")), text("{}"), objects), has_value

    def _lists(self, column: Column, array: pa.Array, is_typed: bool) -> tuple[pa.Array, pa.Array]:
        [items] = column.children
        lengths = _lengths(array)
        limit = LIST_STRUCTS_MAX if items.kind == "struct" else LIST_ITEMS_MAX
        if is_typed and pc.max(lengths).as_py() > limit:
            self._reject(column, f"a list of more than {limit:,} items, which a table shows as NULL", "Split the list")
        texts, has_value = self._values(items, array.flatten(), is_typed)
        return _group(lengths, "[", texts.fill_null("null"), "]", has_value)

    def _maps(self, column: Column, array: pa.Array) -> tuple[pa.Array, pa.Array]:
        """A key that is not a string becomes its JSON text."""
        # Only a copy is sure to have no entries outside its slice, and none under a NULL.
        lists = array.cast(pa.list_(pa.struct([array.type.key_field, array.type.item_field]))).take(pa.array(range(len(array))))
        (keys, _), (values, has_value) = (self._values(*part, False) for part in zip(column.children, lists.flatten().flatten(), strict=True))
        keys = pc.if_else(pc.starts_with(keys, '"'), keys, scalar_texts(keys, "text"))
        entries = pa.table({"map": pc.list_parent_indices(lists), "key": keys})
        if entries.group_by(["map", "key"], use_threads=False).aggregate([]).num_rows < len(keys):
            self._reject(column, "a map with the same key twice, of which a table shows the last", "Remove the duplicate")
        return _group(_lengths(lists), "{", concat(keys, ":", values.fill_null("null")), "}", has_value)

    def _scalars(self, column: Column, array: pa.Array, is_typed: bool) -> tuple[pa.Array, pa.Array]:
        try:
            texts = scalar_texts(array.cast(pa.duration(column.unit)) if column.unit else array, column.kind)
        except ValueError as error:
            raise ValueError(f"the column {column.path} cannot be appended: {error}") from None
        type = array.type
        if pa.types.is_duration(type):
            self._reject(column, "durations, which a table shows as plain numbers", self._cast("Convert them to numbers", DURATION_AS_NUMBER))
        if is_typed and pa.types.is_floating(type) and has_any(pc.starts_with(texts, '"')):
            self._reject(column, "NaN or an infinity, which a table shows as NULL", self._cast("Replace them with nulls", WITHOUT_NON_FINITE))
        if is_typed and pa.types.is_timestamp(type) and type.unit == "ns":
            nanoseconds = array.view(pa.int64())
            if has_any(pc.not_equal(pc.multiply(pc.divide(nanoseconds, 1000), 1000), nanoseconds)):
                self._reject(column, "nanoseconds, and a table shows microseconds", self._cast("Truncate them", WITHOUT_NANOSECONDS))
        if column.kind == "json":
            return texts, pc.invert(pc.match_substring_regex(texts, EMPTY_JSON)).fill_null(False)
        return texts, texts.is_valid()

    def _check_type(self, column: Column, texts: pa.Array) -> None:
        if column.is_container:
            return
        if column.obstacle:
            self._reject(column, f"the type {column.kind}, which the stream cannot give it: {column.obstacle}", "Rename or omit the column")
        if fits(column, texts):
            return
        widen(column, texts)
        if not fits(column, texts):
            problem = f"values of the type {column.kind} that would change in the stream's column of the type {column.existing}"
            self._reject(column, problem, self._type_advice(column, texts))

    def _type_advice(self, column: Column, texts: pa.Array) -> str:
        """A pin rewrites the earlier rows, so only one that holds all their values is named."""
        if column.existing == "text":
            return "Cast them to strings, or read them as strings, which keeps leading zeros"
        if (kind := common_kind(column, texts)) is None:
            return "Cast them to that type, or rename the column"
        # A word that begins with a dash would be taken for an option.
        dashes = ["--"] if self._stream.startswith("-") or column.path.startswith("-") else []
        pin = shlex.join(["loghold", "stream", "pin", *dashes, self._stream, column.path, kind])
        return f"Cast them to that type, or convert the stream's column and its earlier values with `{pin}`"

    def _check_empty(self, column: Column, texts: pa.Array, has_value: pa.Array) -> None:
        if not (column.is_container or column.kind == "json") or column.existing == "dropped":
            return
        is_empty = pc.and_not(texts.is_valid(), has_value)
        # Once its column exists, a table shows `[]` and any JSON but null.
        is_never_shown = pc.not_equal(texts, text("[]")) if column.is_container else pc.equal(texts, text("null"))
        if has_any(pc.and_(is_empty, is_never_shown)):
            value = "a list or struct without any value in it" if column.is_container else "JSON's null"
            self._reject(column, f"{value}, which a table shows as NULL", "Replace it with a null")
        if not column.has_value:
            first = pc.index(has_value, True).as_py()
            column.has_value = first >= 0
            if has_any(is_empty[:first] if column.has_value else is_empty):
                problem = "an empty list or map before its first value, which a table shows as NULL"
                self._reject(column, problem, "Put a row with a value first, or replace it with a null")

    def _cast(self, advice: str, casts: dict[str, str]) -> str:
        return f"{advice}, as in `{casts[self._library]}`"

    def _reject(self, column: Column, problem: str, advice: str) -> None:
        if self._strict:
            raise ValueError(f"the column {column.path} has {problem}. {advice}. With strict=False, the frame is appended as it is.")


def _decode(array: pa.DictionaryArray) -> pa.Array:
    # Arrow cannot `take` from views.
    type = array.type.value_type
    values = array.dictionary.cast({pa.string_view(): TEXT, pa.binary_view(): pa.large_binary()}.get(type, type))
    if (is_string(type) or is_binary(type)) and (pc.sum(pc.binary_length(values).take(array.indices)).as_py() or 0) > RECORD_BYTES_MAX:
        raise TooLargeError
    return values.take(array.indices)


def _lengths(lists: pa.Array) -> pa.Array:
    return pc.list_value_length(lists).cast(pa.int64()).fill_null(0)


def _running_totals(numbers: pa.Array) -> pa.Array:
    return pa.concat_arrays([pa.array([0], pa.int64()), pc.cumulative_sum(numbers.cast(pa.int64()))])


def _group(lengths: pa.Array, opening: str, items: pa.Array, closing: str, has_value: pa.Array) -> tuple[pa.Array, pa.Array]:
    """Joins consecutive items to lists or objects of these lengths."""
    offsets = _running_totals(lengths)
    joined = pc.binary_join(pa.LargeListArray.from_arrays(offsets, items), text(","))
    values_before = _running_totals(has_value).take(offsets)
    return concat(opening, joined, closing), pc.greater(values_before[1:], values_before[:-1])
