"""Appends a frame: looks up the stream's columns, converts and checks all rows, declares the new columns, and only then sends."""

from __future__ import annotations

import bisect
import struct
import tempfile
import typing
from collections.abc import Callable, Iterator

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]
import pyarrow.compute as pc  # type: ignore[import-untyped, unused-ignore]

from loghold._columns import DECIMAL_DIGITS_MAX, DEPTH_MAX, ITEMS, Column, columns_of, walk
from loghold._records import Encoder

# Sends paths with their types to `POST /columns`, and returns the columns of the response. A type of None only looks its column up.
Declare = Callable[[list[tuple[str, str | None]]], list[dict[str, typing.Any]]]

COLUMNS_MAX = 1000

# Rows are converted in slices of about this size.
SLICE_BYTES, SLICE_ROWS = 4 << 20, 65_536

# The converted records stay in memory up to this size, and go to a temporary file beyond it.
MEMORY_BYTES = 64 << 20

# A request has 16 MiB at most, including the length before each record.
RECORD_BYTES_MAX = (16 << 20) - 4


def batches(frame: object, library: str, stream: str, strict: bool, declare: Declare, batch_bytes: int) -> Iterator[tuple[bytes, int]]:
    """Yields the bodies of the requests, each with its number of records. It raises before the first one, or not at all."""
    reader = _reader(frame, library)
    columns = columns_of(reader.schema)
    _look_up(columns, declare)
    if strict and len(_leaves(columns)) > COLUMNS_MAX:
        raise ValueError(f"the frame has {len(_leaves(columns))} columns, including nested ones, and a table has at most {COLUMNS_MAX}")
    encoder = Encoder(stream, columns, library, strict)
    with tempfile.SpooledTemporaryFile(MEMORY_BYTES) as file:
        spool = _Spool(file, batch_bytes)
        for batch in reader:
            rows = max(1, min(SLICE_ROWS, SLICE_BYTES * batch.num_rows // max(1, batch.nbytes)))
            for start in range(0, batch.num_rows, rows):
                spool.write(encoder.records(batch.slice(start, rows)))
        _declare_new(columns, declare, strict)
        yield from spool.read()


def _reader(frame: typing.Any, library: str) -> pa.RecordBatchReader:
    if library == "pandas":
        from loghold._from_pandas import to_arrow

        return to_arrow(frame).to_reader()
    if library == "polars":
        return _from_polars(frame).to_reader()
    try:
        return pa.RecordBatchReader.from_stream(frame)
    except pa.ArrowInvalid as error:
        raise TypeError(f"this {type(frame).__name__} is not an Arrow stream of rows: {error}") from None


def _from_polars(frame: typing.Any) -> pa.Table:
    import polars

    if isinstance(frame, polars.LazyFrame):
        frame = frame.collect()
    arrays = []
    for column in frame.get_columns():
        # Arrow has no integers of 128 bits.
        is_wide = str(column.dtype) in ("Int128", "UInt128")
        try:
            if column.dtype == polars.Object:
                raise TypeError("Arrow would get the addresses of its objects")
            arrays.append((column.cast(polars.Decimal(DECIMAL_DIGITS_MAX, 0)) if is_wide else column).to_arrow())
        except (TypeError, pa.ArrowInvalid, polars.exceptions.PolarsError) as error:
            what = f"integers of more than {DECIMAL_DIGITS_MAX} digits" if is_wide else f"the type {column.dtype}"
            raise TypeError(f"the column {column.name} has {what}, which tables do not support: convert it to strings") from error
    return pa.Table.from_arrays(arrays, frame.columns)


def _look_up(columns: list[Column], declare: Declare) -> None:
    """Notes what the stream already has. The paths of one request compete like pins, so nested ones need requests of their own."""
    containers = [column for column in walk(columns) if column.is_container]
    for column, known in zip(containers, declare([(column.path, None) for column in containers]), strict=True):
        column.has_value = known["type"] == column.kind
        if known["type"] in ("json", "dropped"):
            column.kind = "json"
    leaves = _leaves(columns)
    for column, known in zip(leaves, declare([(column.path, None) for column in leaves]), strict=True):
        column.existing, column.obstacle = known["type"], known.get("obstacle")
    # A pin may have no column yet. The server names the column, and not the pin, as the obstacle to a path inside an existing one.
    documents = [column for column in leaves if column.existing == "json" and column.depth < DEPTH_MAX]
    for column, known in zip(documents, declare([(column.path + ITEMS, None) for column in documents]), strict=True):
        column.has_value = known.get("obstacle", "").startswith("the column ")


def _declare_new(columns: list[Column], declare: Declare, strict: bool) -> None:
    new = [column for column in _leaves(columns) if not (column.existing or column.obstacle)]
    for column, declared in zip(new, declare([(column.path, column.kind) for column in new]), strict=True):
        # Another producer may have been faster.
        if strict and declared["type"] != column.kind:
            reason = declared.get("obstacle") or f"it has just become {declared['type']}"
            raise ValueError(f"the column {column.path} cannot get the type {column.kind}: {reason}. No row was appended.")


def _leaves(columns: list[Column]) -> list[Column]:
    return [column for column in walk(columns) if column.kind and not column.is_container]


class _Spool:
    """Keeps records, each after its length, in batches of up to `batch_bytes`. A larger record is a batch of its own."""

    def __init__(self, file: typing.IO[bytes], batch_bytes: int) -> None:
        self._file, self._batch_bytes = file, batch_bytes
        self._sizes, self._counts = [0], [0]

    def write(self, records: pa.Array) -> None:
        lengths = pc.binary_length(records)
        if (longest := pc.max(lengths).as_py()) > RECORD_BYTES_MAX:
            row = sum(self._counts) + pc.index(lengths, longest).as_py()
            raise ValueError(f"row {row} has {longest} bytes as JSON, and the limit is {RECORD_BYTES_MAX}")
        prefixes = pa.py_buffer(struct.pack(f"<{len(records)}I", *lengths.to_pylist()))
        binary = pa.large_binary()
        parts = pa.Array.from_buffers(pa.binary(4), len(records), [None, prefixes]).cast(binary), records.view(binary)
        _, offsets, data = pc.binary_join_element_wise(*parts, pa.scalar(b"", binary)).buffers()
        ends = memoryview(offsets).cast("q")[: len(records) + 1]
        self._file.write(data[: ends[-1]])
        start = 0
        while start < len(records):
            end = bisect.bisect_right(ends, ends[start] + self._batch_bytes - self._sizes[-1]) - 1
            if end <= start and self._sizes[-1]:
                self._sizes.append(0)
                self._counts.append(0)
                continue
            end = max(end, start + 1)
            self._sizes[-1] += ends[end] - ends[start]
            self._counts[-1] += end - start
            start = end

    def read(self) -> Iterator[tuple[bytes, int]]:
        self._file.seek(0)
        return ((self._file.read(size), count) for size, count in zip(self._sizes, self._counts, strict=True) if count)
