"""Reads a table of the catalog with one engine, again and again. It is a process of its own, because two
releases of an engine cannot share one.

Each line of stdin names a column of whole numbers, and a block or `null` for all blocks. The answer has the
number of rows, the least and greatest `transid`, and the sum of the column. The module path contains what
`loghold sql-init --attach` prints.
"""

import json
import os
import pathlib
import sys
from collections.abc import Callable, Sequence
from typing import Any

ENGINE, ADDRESS, TABLE, PRINTED = sys.argv[1:5]
CREDENTIAL = sys.argv[5] if len(sys.argv) > 5 else None
sys.path.append(PRINTED)

Read = Callable[[str, int | None], Sequence[Any]]


def question(source: str, column: str, block: int | None) -> str:
    condition = "" if block is None else f" WHERE block_number = {block}"
    return f"SELECT count(*), min(transid), max(transid), sum({column}) FROM {source}{condition}"


def duckdb() -> Read:
    import duckdb

    connection = duckdb.connect(config={"allow_unsigned_extensions": "true"})
    for name in ("httpfs", "avro", "iceberg"):
        folder = __import__(f"duckdb_extension_{name}").__path__[0]
        connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
    attach = pathlib.Path(PRINTED, "attach.sql").read_text(encoding="utf-8")
    if CREDENTIAL:
        key, secret = CREDENTIAL.split(":")
        access = f"CLIENT_ID '{key}', CLIENT_SECRET '{secret}', OAUTH2_SERVER_URI 'http://{ADDRESS}/v1/oauth/tokens'"
        attach = attach.replace("AUTHORIZATION_TYPE 'none'", access)
    connection.execute(attach)

    def read(column: str, block: int | None) -> Sequence[Any]:
        row = connection.execute(question(f"lh.{TABLE}", column, block)).fetchone()
        assert row
        return row

    return read


def table() -> Any:
    from pyiceberg.catalog import load_catalog

    access = {"credential": CREDENTIAL} if CREDENTIAL else {}
    return load_catalog("lh", type="rest", uri=f"http://{ADDRESS}", **access).load_table(TABLE)


def pyiceberg() -> Read:
    import pyarrow.compute

    def read(column: str, block: int | None) -> Sequence[Any]:
        found = table()
        rows = (found.scan() if block is None else found.scan(f"block_number = {block}")).to_arrow()
        ends = pyarrow.compute.min_max(rows["transid"]).as_py()
        return rows.num_rows, ends["min"], ends["max"], pyarrow.compute.sum(rows[column]).as_py()

    return read


def polars() -> Read:
    import polars
    from loghold_tables import loghold_polars

    def read(column: str, block: int | None) -> Sequence[Any]:
        frame = loghold_polars(TABLE)
        frame = frame if block is None else frame.filter(polars.col("block_number") == block)
        ids = polars.col("transid")
        wanted = (polars.len(), ids.min().alias("least"), ids.max().alias("greatest"), polars.col(column).sum())
        return frame.select(*wanted).collect().row(0)

    return read


def datafusion() -> Read:
    from datafusion import SessionContext
    from loghold_tables import loghold_datafusion

    def read(column: str, block: int | None) -> Sequence[Any]:
        context = SessionContext()
        loghold_datafusion(context, "found", TABLE)
        [row] = context.sql(question("found", column, block)).to_pylist()
        return list(row.values())

    return read


def chdb() -> Read:
    from chdb.session import Session

    session = Session()
    key = CREDENTIAL or "local:local"
    session.query("SET allow_database_iceberg = 1")
    session.query(
        f"CREATE DATABASE lh ENGINE = DataLakeCatalog('http://{ADDRESS}/v1', '{key.split(':')[0]}', '{key.split(':')[1]}')"
        f" SETTINGS catalog_type = 'rest', warehouse = 'loghold'"
        + (f", catalog_credential = '{CREDENTIAL}', oauth_server_uri = 'http://{ADDRESS}/v1/oauth/tokens'" if CREDENTIAL else "")
    )

    def read(column: str, block: int | None) -> Sequence[Any]:
        answer = session.query(question(f"lh.`{TABLE}`", column, block), "JSONCompact")
        row = json.loads(str(answer))["data"][0]
        return [int(value) for value in row]

    return read


if __name__ == "__main__":
    ENGINES: dict[str, Callable[[], Read]] = {
        "duckdb": duckdb,
        "pyiceberg": pyiceberg,
        "polars": polars,
        "datafusion": datafusion,
        "chdb": chdb,
    }
    read = ENGINES[ENGINE]()
    for line in sys.stdin:
        print(json.dumps([int(value) for value in read(*json.loads(line))]), flush=True)
    # chdb 4.6 delays the interpreter's exit by a minute if a catalog is attached.
    os._exit(0)
