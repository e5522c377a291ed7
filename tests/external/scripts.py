"""Runs Python scripts in processes of their own."""

import os
import subprocess
import sys
import textwrap

from engines import CHDB, HTTPFS
from hold import Hold, environment
from streaming import Streaming

DUCKDB = """
import duckdb
connection = duckdb.connect(config={"allow_unsigned_extensions": "true"})
for name in ("httpfs", "avro", "iceberg"):
    folder = __import__(f"duckdb_extension_{name}").__path__[0]
    connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
connection.execute(f"ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT 'http://{ADDRESS}', AUTHORIZATION_TYPE 'none')")
def sql(query):
    return connection.execute(query).fetchall()
"""
CLICKHOUSE = """
from chdb.session import Session
session = Session()
session.query("SET allow_database_iceberg = 1")
session.query(f"CREATE DATABASE lh ENGINE = DataLakeCatalog('http://{ADDRESS}/v1', 'local', 'local') SETTINGS catalog_type = 'rest', warehouse = 'loghold'")
def sql(query):
    return json.loads(str(session.query(query, "JSONCompact")))["data"]
"""
# chdb 4.6 delays the interpreter's exit by a minute if a catalog is attached.
EXIT = "\nimport os; os._exit(0)"
COMMON = """
import datetime, json, time, urllib.request
def append(*records):
    body = "\\n".join(map(json.dumps, records)).encode()
    urllib.request.urlopen(urllib.request.Request(f"http://{HTTP}/v1/log/records", body, {"Content-Type": "application/x-ndjson"})).read()
def fails(work):
    try:
        found = work()
    except Exception:
        return
    raise AssertionError(f"it has not failed, but given {found}")
"""


def python(hold: Hold, module: str, script: str, variables: dict[str, str] | None = None) -> str:
    """Runs a script with a module that `sql-init` has printed."""
    directory = hold.data_dir.parent
    (directory / f"loghold_{module}.py").write_text(hold.run("sql-init", module).stdout)
    path = directory / "script.py"
    path.write_text(textwrap.dedent(script))
    environment = os.environ | hold.environment | {"PYTHONPATH": str(directory)} | (variables or {})
    done = subprocess.run([sys.executable, str(path)], capture_output=True, text=True, env=environment, timeout=90, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run(stream: Streaming, engine: str, program: str) -> None:
    """Runs a program with an engine in a process of its own. It asserts what it needs to."""
    head = f"ADDRESS, HTTP = {stream.serving.address!r}, {stream.operator.address!r}"
    variables = environment(TZ="UTC", AWS_EC2_METADATA_DISABLED="true", PYTHONPATH=str(CHDB if engine is CLICKHOUSE else HTTPFS))
    words = [sys.executable, "-c", head + COMMON + engine + program + EXIT]
    done = subprocess.run(words, capture_output=True, text=True, env=variables, cwd=stream.place, timeout=180, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
