"""Describes a workload: a generated table, its schema in ClickHouse and DuckDB, and its queries."""

import dataclasses
import pathlib
import re
from collections.abc import Callable

import polars

# The generators draw from pools whose sizes are fractions of the row count.
ROWS_MIN = 1_000
DIALECTS = re.compile(r"\{([^{}|]*)\|([^{}]*)\}")


@dataclasses.dataclass(frozen=True)
class Workload:
    table: str
    # The row count at scale 1.
    rows: int
    generate: Callable[[int], polars.DataFrame]
    # SQL by name. `{this|that}` is `this` in Loghold and DuckDB, and `that` in ClickHouse.
    queries: dict[str, str]
    # The sort keys of ClickHouse's two tables: one that keeps the order of arrival, and the best one for the queries.
    arrival_key: str
    best_key: str
    # The skipping indexes of the second table.
    indexes: tuple[str, ...] = ()
    # The columns whose type in ClickHouse is not the plain equivalent of the generated one.
    clickhouse_types: dict[str, str] = dataclasses.field(default_factory=dict)
    duckdb_columns: str = "*"
    # Whether the generator returns one column of JSON documents, which each system parses itself.
    is_json: bool = False
    # Whether ties make the rows within a LIMIT arbitrary.
    has_ties: bool = False

    def rows_at(self, scale: float) -> int:
        return max(round(self.rows * scale), ROWS_MIN)

    def write(self, folder: pathlib.Path, rows: int) -> tuple[pathlib.Path, polars.Schema]:
        """Generates the rows into a file that all three systems can load."""
        frame, file = self.generate(rows), folder / f"{self.table}.{'json' if self.is_json else 'parquet'}"
        if self.is_json:
            frame.write_csv(file, include_header=False, quote_style="never")
        else:
            frame.write_parquet(file, compression="lz4")
        return file, frame.schema


def without_limit(sql: str) -> str:
    return re.sub(r" LIMIT \d+( OFFSET \d+)?$", "", sql)


def standard_sql(sql: str) -> str:
    return DIALECTS.sub(r"\1", sql)


def clickhouse_sql(sql: str) -> str:
    return DIALECTS.sub(r"\2", sql)
