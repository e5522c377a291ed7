"""Prints what engines read from the catalog's warehouse `bucket`, as JSON: bucket_reader.py CATALOG ENGINE…

It is a process of its own, because ClickHouse has other packages than the rest. The `AWS_` variables name the bucket.
"""

import json
import os
import sys
from typing import Any

ENDPOINT, KEY, SECRET, REGION = (os.environ[f"AWS_{name}"] for name in ("ENDPOINT", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "REGION"))
S3 = {"s3.endpoint": ENDPOINT, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET, "s3.region": REGION}
COLUMNS = ["_record", "n", "v", "code"]


def load(catalog: str) -> Any:
    from pyiceberg.catalog import load_catalog

    return load_catalog("lh", type="rest", uri=catalog, warehouse="bucket", **S3).load_table("default.a")


def by_duckdb(catalog: str) -> Any:
    import duckdb

    connection = duckdb.connect(config={"allow_unsigned_extensions": "true", "autoinstall_known_extensions": "false"})
    for name in ("httpfs", "avro", "iceberg"):
        folder = __import__(f"duckdb_extension_{name}").__path__[0]
        connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
    address = ENDPOINT.removeprefix("http://")
    connection.execute(f"CREATE SECRET (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', ENDPOINT '{address}', USE_SSL false, URL_STYLE 'path')")
    connection.execute(f"ATTACH 'bucket' AS lh (TYPE iceberg, ENDPOINT '{catalog}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none')")
    return connection.execute(f'SELECT {", ".join(COLUMNS)} FROM lh."default".a').to_arrow_table().to_pylist()


def by_pyiceberg(catalog: str) -> Any:
    return load(catalog).scan().to_arrow().select(COLUMNS).to_pylist()


def by_polars(catalog: str) -> Any:
    import polars

    return polars.scan_iceberg(load(catalog), storage_options=S3).select(COLUMNS).collect().to_dicts()


def by_clickhouse(catalog: str) -> Any:
    from chdb.session import Session

    session = Session()
    session.query("SET allow_database_iceberg = 1, output_format_json_quote_64bit_integers = 0")
    settings = f"catalog_type = 'rest', warehouse = 'bucket', storage_endpoint = '{ENDPOINT}/shared', vended_credentials = false"
    session.query(f"CREATE DATABASE lh ENGINE = DataLakeCatalog('{catalog}/v1', '{KEY}', '{SECRET}') SETTINGS {settings}")
    return [json.loads(line) for line in session.query(f"SELECT {', '.join(COLUMNS)} FROM lh.`default.a`", "JSONEachRow").bytes().splitlines()]


if __name__ == "__main__":
    print(json.dumps({engine: sorted(globals()[f"by_{engine}"](sys.argv[1]), key=lambda row: row["_record"]) for engine in sys.argv[2:]}), flush=True)
    # chdb 4.6 delays the interpreter's exit by a minute if a catalog is attached.
    os._exit(0)
