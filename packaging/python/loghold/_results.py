"""Converts a result in Arrow's stream format to a table or a frame."""

from __future__ import annotations

import typing

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]

if typing.TYPE_CHECKING:
    import pandas  # type: ignore[import-not-found, import-untyped, unused-ignore]
    import polars

END_OF_STREAM = b"\xff\xff\xff\xff\0\0\0\0"

INTERVAL = pa.month_day_nano_interval()
INTERVAL_PARTS = pa.struct([("months", pa.int32()), ("days", pa.int32()), ("nanoseconds", pa.int64())])


def read_table(body: bytes) -> pa.Table:
    """Raises `ValueError` if the stream is incomplete."""
    source, batches = pa.BufferReader(body), []
    try:
        reader = pa.ipc.open_stream(source)
        end = source.tell()
        for batch in reader:
            batches.append(batch)
            end = source.tell()
    except (OSError, pa.ArrowException) as error:
        raise ValueError(str(error)) from error
    # Arrow's reader also accepts a stream that just stops between two batches.
    if body[end:] != END_OF_STREAM:
        raise ValueError("the stream has no end marker")
    return pa.Table.from_batches(batches, reader.schema)


def to_pandas(table: pa.Table) -> pandas.DataFrame:
    """NumPy's types would turn integers with NULLs into floats, and NULL into NaN. Its timestamps are exact, and more of pandas works with them."""
    import pandas

    return _with_intervals_as_structs(table).to_pandas(types_mapper=lambda type: None if pa.types.is_timestamp(type) else pandas.ArrowDtype(type))


def to_polars(table: pa.Table) -> polars.DataFrame:
    import polars

    table = _with_intervals_as_structs(table)
    return polars.DataFrame(table.cast(pa.schema(field.with_type(_polars_type(field.name, field.type)) for field in table.schema)))


def _with_intervals_as_structs(table: pa.Table) -> pa.Table:
    """Neither pandas nor Polars has a type for an interval with months."""
    for index, field in enumerate(table.schema):
        if field.type == INTERVAL:
            parts = [None if value is None else tuple(value) for value in table[index].to_pylist()]
            table = table.set_column(index, field.name, pa.array(parts, INTERVAL_PARTS))
    return table


def _polars_type(name: str, type: pa.DataType) -> pa.DataType:
    """Returns a type with the same values that Polars can import. It panics at the others."""

    def convert(field: pa.Field) -> pa.Field:
        return field.with_type(_polars_type(name, field.type))

    if type == INTERVAL or pa.types.is_decimal256(type) or pa.types.is_union(type):
        raise TypeError(f"the column {name} has values of the type {type}, which Polars does not support: cast them to VARCHAR in the query")
    if pa.types.is_timestamp(type) and (type.tz or "").startswith(("+", "-")):
        return pa.timestamp(type.unit, "UTC")
    if pa.types.is_struct(type):
        return pa.struct(map(convert, type))
    if pa.types.is_map(type):
        return pa.map_(convert(type.key_field), convert(type.item_field))
    if isinstance(type, (pa.ListType, pa.LargeListType, pa.FixedSizeListType)) and convert(type.value_field) != type.value_field:
        return pa.large_list(convert(type.value_field))
    return type
