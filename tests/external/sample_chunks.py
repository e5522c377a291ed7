"""Small Parquet files for chunks."""

import pyarrow
import pyarrow.parquet

ROWS = 1_000


def parquet(first: int) -> bytes:
    sink = pyarrow.BufferOutputStream()
    rows = {"number": list(range(first, first + ROWS)), "chunk_first": [first] * ROWS}
    pyarrow.parquet.write_table(pyarrow.table(rows), sink)
    return sink.getvalue().to_pybytes()
