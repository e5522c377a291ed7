"""Embedded ClickHouse and DuckDB behind one interface, each with a workload's rows in a table of its own format."""

import contextlib
import pathlib
from collections.abc import Iterator

import polars
import pyarrow  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]

import query_duckdb
import query_rival
from query_duckdb import THREADS, settled_cpu_seconds
from query_workload import Workload, clickhouse_sql, standard_sql

CLICKHOUSE_TYPES = {"Datetime": "DateTime"}


class ClickHouse:
    def __init__(self, folder: pathlib.Path, is_tuned: bool) -> None:
        self.is_tuned, self.name = is_tuned, "ClickHouse with its best key" if is_tuned else "ClickHouse in arrival order"
        self.session, self.result_file = query_rival.ClickHouse(folder / ("tuned" if is_tuned else "arrival")), folder / "result.parquet"
        # Its cache of filter results is off, like Loghold's aggregate cache.
        self.session.ask(f"SET use_query_cache = 0, use_query_condition_cache = 0, max_threads = {THREADS}")
        self.session.ask("SET use_text_index_like_evaluation_by_dictionary_scan = 1")

    def load(self, workload: Workload, file: pathlib.Path, schema: polars.Schema) -> None:
        # Polars and ClickHouse name most types alike.
        plain = {name: str(kind.base_type()) for name, kind in schema.items()}
        types = {name: CLICKHOUSE_TYPES.get(kind, kind) for name, kind in plain.items()} | workload.clickhouse_types
        key, indexes = (workload.best_key, workload.indexes) if self.is_tuned else (workload.arrival_key, ())
        columns = ", ".join([*(f"`{name}` {kind}" for name, kind in types.items()), *indexes])

        self.session.ask(f"CREATE TABLE {workload.table} ({columns}) ENGINE = MergeTree ORDER BY ({key})")
        self.session.ask(f"INSERT INTO {workload.table} FROM INFILE '{file}' FORMAT {'JSONAsObject' if workload.is_json else 'Parquet'}")
        self.session.ask(f"OPTIMIZE TABLE {workload.table} FINAL")

    def result(self, sql: str) -> pyarrow.Table:
        self.session.ask(f"{clickhouse_sql(sql)} INTO OUTFILE '{self.result_file}' TRUNCATE FORMAT Parquet")
        result = pyarrow.parquet.ParquetFile(self.result_file).read()
        self.result_file.unlink()
        return result

    def milliseconds(self, sql: str) -> float:
        began = settled_cpu_seconds(self.session.process.pid)
        self.session.ask(clickhouse_sql(sql))
        return (settled_cpu_seconds(self.session.process.pid) - began) * 1000

    def close(self) -> None:
        self.session.close()


class DuckDB:
    name = "DuckDB"

    def __init__(self, folder: pathlib.Path) -> None:
        self.duck = query_duckdb.connect(folder, "4GiB")
        self.duck.execute(f"SET threads = {THREADS}; ATTACH '{folder / 'peer.duckdb'}' AS peer; USE peer")

    def load(self, workload: Workload, file: pathlib.Path, _schema: polars.Schema) -> None:
        self.duck.execute(f"CREATE TABLE {workload.table} AS SELECT {workload.duckdb_columns} FROM '{file}'; CHECKPOINT")

    def result(self, sql: str) -> pyarrow.Table:
        return self.duck.sql(standard_sql(sql)).to_arrow_table()

    def milliseconds(self, sql: str) -> float:
        return query_duckdb.duckdb_milliseconds(self.duck, standard_sql(sql))

    def close(self) -> None:
        self.duck.close()


Peer = ClickHouse | DuckDB


@contextlib.contextmanager
def open_peers(folder: pathlib.Path) -> Iterator[list[Peer]]:
    with (
        contextlib.closing(ClickHouse(folder, is_tuned=False)) as in_arrival_order,
        contextlib.closing(ClickHouse(folder, is_tuned=True)) as tuned,
        contextlib.closing(DuckDB(folder)) as duck,
    ):
        yield [in_arrival_order, tuned, duck]
