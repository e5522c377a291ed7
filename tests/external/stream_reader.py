"""Engines that stay connected to the catalog of `loghold serve DIR`. They run in a process of their own, because
ClickHouse has other packages than the rest. Requests and answers are pickled on stdin and stdout."""

import operator
import pickle
import re
import runpy
import sys
import traceback
import urllib.request
from typing import Any

CATALOG = "http://127.0.0.1:9000"
COMPARISONS = {"<": operator.lt, "=": operator.eq, ">": operator.gt}

# A column, a comparison and a number. The column may be `a.b` in a struct, or `a[1]` in a list.
Filter = tuple[str, str, float | str]


def where(condition: Filter | None) -> str:
    return "WHERE {} {} {!r}".format(*condition) if condition else ""


class DuckDB:
    def __init__(self) -> None:
        import duckdb

        self.connection = duckdb.connect(config={"allow_unsigned_extensions": "true", "autoinstall_known_extensions": "false"})
        for name in ("httpfs", "avro", "iceberg"):
            folder = __import__(f"duckdb_extension_{name}").__path__[0]
            self.connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
        self.connection.execute(f"ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT '{CATALOG}', AUTHORIZATION_TYPE 'none'); USE lh.\"default\"")

    def rows(self, table: str, condition: Filter | None) -> Any:
        return self.connection.execute(f"FROM {table} {where(condition)}").to_arrow_table()

    def arrow(self, _: str, query: str) -> Any:
        return self.connection.execute(query).to_arrow_table()

    def sql(self, table: str, query: str) -> Any:
        """The query calls the table `t`."""
        return self.connection.execute(f"WITH t AS (FROM {table}) {query}").fetchall()


class PyIceberg:
    def __init__(self) -> None:
        from pyiceberg.catalog import load_catalog

        self.catalog = load_catalog("lh", type="rest", uri=CATALOG)

    def scan(self, table: str, condition: Filter | None) -> Any:
        return self.catalog.load_table(f"default.{table}").scan(where(condition).removeprefix("WHERE ") or "true")

    def rows(self, table: str, condition: Filter | None) -> Any:
        return self.scan(table, condition).to_arrow()

    def files(self, table: str, condition: Filter | None) -> int:
        return len(list(self.scan(table, condition).plan_files()))


class Polars(PyIceberg):
    def rows(self, table: str, condition: Filter | None) -> Any:
        import polars

        found = self.catalog.load_table(f"default.{table}")
        frame = polars.scan_iceberg(found, storage_options=dict(found.io.properties))
        if condition:
            top, *steps = condition[0].replace("[1]", ".[1]").split(".")
            column = polars.col(top)
            for step in steps:
                column = column.list.first() if step == "[1]" else column.struct.field(step)
            frame = frame.filter(COMPARISONS[condition[1]](column, condition[2]))
        return frame.collect().to_arrow()


class ClickHouse:
    def __init__(self) -> None:
        from chdb.session import Session

        self.session = Session()
        # Its one type for text and bytes would make `_raw` a text that is no UTF-8.
        self.session.query("SET allow_database_iceberg = 1, output_format_arrow_string_as_string = 0")
        self.session.query(
            f"CREATE DATABASE lh ENGINE = DataLakeCatalog('{CATALOG}/v1', 'local', 'local') SETTINGS catalog_type = 'rest', warehouse = 'loghold'"
        )

    def rows(self, table: str, condition: Filter | None) -> Any:
        """Returns a stream of Arrow as bytes."""
        return self.session.query(f"SELECT * FROM lh.`default.{table}` {where(condition)}", "ArrowStream").bytes()


class DataFusion:
    """It uses what `loghold sql-init datafusion --attach` has printed."""

    def rows(self, table: str, condition: Filter | None) -> Any:
        import datafusion
        import pyarrow

        context = datafusion.SessionContext()
        runpy.run_path("loghold_tables.py")["loghold_datafusion"](context, "t", f"default.{table}")
        frame = context.sql("SELECT * FROM t " + re.sub(r"\]\.(\w+)", r"]['\1']", where(condition)))
        return pyarrow.Table.from_batches(frame.collect(), frame.schema())


class Loghold:
    def rows(self, table: str, condition: Filter | None) -> Any:
        """Returns a stream of Arrow as bytes."""
        query, headers = f'FROM "{table}" {where(condition)}'.encode(), {"Accept": "application/vnd.apache.arrow.stream"}
        with urllib.request.urlopen(urllib.request.Request("http://127.0.0.1:9700/v1/query", query, headers)) as answer:
            return answer.read()


if __name__ == "__main__":
    engines = {name: globals()[name]() for name in sys.argv[1:]}
    while sys.stdin.buffer.peek():
        name, verb, arguments = pickle.load(sys.stdin.buffer)
        try:
            answer = (None, getattr(engines[name], verb)(*arguments))
        except Exception:
            answer = (traceback.format_exc(), None)
        pickle.dump(answer, sys.stdout.buffer)
        sys.stdout.flush()
