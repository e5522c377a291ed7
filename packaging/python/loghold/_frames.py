"""Appends a frame: looks up the stream's columns, converts and checks all rows, declares the new columns, and only then sends."""

from __future__ import annotations

import bisect
import struct
import tempfile
import typing
from collections.abc import Iterator

import pyarrow as pa  # type: ignore[import-untyped, unused-ignore]
import pyarrow.compute as pc  # type: ignore[import-untyped, unused-ignore]

from loghold._columns import COLUMNS_MAX, DECIMAL_DIGITS_MAX, columns_of
from loghold._records import RECORD_BYTES_MAX, Encoder, TooLargeError
from loghold._table import Request, declare, leaves, look_up

# Rows are converted in slices of about this size.
SLICE_BYTES, SLICE_ROWS = 4 << 20, 65_536

# The converted records stay in memory up to this size, and go to a temporary file beyond it.
MEMORY_BYTES = 64 << 20

# The system columns of every table. Two of them mark the result of a `SELECT *`, as they do in a file.
SYSTEM_NAMES = {"_record", "_appended_at", "_rest", "_exact", "_raw"}


def batches(frame: object, library: str, stream: str, strict: bool, request: Request, batch_bytes: int) -> Iterator[tuple[bytes, int]]:
    """Yields the bodies of the requests, each with its number of records. It raises before the first one, or not at all."""
    reader = _without_system_columns(_reader(frame, library))
    columns = columns_of(reader.schema)
    look_up(columns, request, library == "pandas")
    if strict and len(leaves(columns)) > COLUMNS_MAX:
        raise ValueError(f"the frame has {len(leaves(columns))} columns, including nested ones, and a table has at most {COLUMNS_MAX}")
    encoder = Encoder(stream, columns, library, strict)
    with tempfile.SpooledTemporaryFile(MEMORY_BYTES) as file:
        spool = _Spool(file, batch_bytes)
        for batch in reader:
            rows = max(1, min(SLICE_ROWS, SLICE_BYTES * batch.num_rows // max(1, batch.nbytes)))
            for start in range(0, batch.num_rows, rows):
                _convert(batch.slice(start, rows), encoder, spool)
        declare(columns, request, strict)
        yield from spool.read()


def _convert(rows: pa.RecordBatch, encoder: Encoder, spool: _Spool) -> None:
    try:
        spool.write(encoder.records(rows))
    except TooLargeError:
        if rows.num_rows == 1:
            raise ValueError(f"row {spool.rows} has more than {RECORD_BYTES_MAX} bytes as JSON, which is the limit") from None
        _convert(rows.slice(0, rows.num_rows // 2), encoder, spool)
        _convert(rows.slice(rows.num_rows // 2), encoder, spool)


def _without_system_columns(reader: pa.RecordBatchReader) -> pa.RecordBatchReader:
    """As ordinary columns, the system columns of an export would keep values that a later drop cannot reach."""
    names = reader.schema.names
    system = SYSTEM_NAMES.intersection(names)
    if len(system) < 2:
        return reader
    if "_partition" in names:
        system |= {"_partition", "kafka$offset" if "kafka$offset" in names else "_offset"}
    kept = [index for index, name in enumerate(names) if name not in system]

    def cells(batch: pa.RecordBatch) -> pa.RecordBatch:
        for name in system & {"_rest", "_raw"}:
            if batch[name].null_count < batch.num_rows:
                raise ValueError(
                    f"the frame is an export of a table, and its column {name} has values that no other column has. Remove that column, "
                    "or copy the table with `loghold query -o parquet` and `loghold append`."
                )
        return batch.select(kept)

    return pa.RecordBatchReader.from_batches(pa.schema(map(reader.schema.field, kept)), map(cells, reader))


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


class _Spool:
    """Keeps records, each after its length, in batches of up to `batch_bytes`. A larger record is a batch of its own."""

    def __init__(self, file: typing.IO[bytes], batch_bytes: int) -> None:
        self._file, self._batch_bytes = file, batch_bytes
        self._sizes, self._counts = [0], [0]

    @property
    def rows(self) -> int:
        return sum(self._counts)

    def write(self, records: pa.Array) -> None:
        lengths = pc.binary_length(records)
        if (longest := pc.max(lengths).as_py()) > RECORD_BYTES_MAX:
            row = self.rows + pc.index(lengths, longest).as_py()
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
