"""The databases beside which `bench streams` measures Loghold. Each function stores the batches durably, and returns
the processor seconds that this took."""

import contextlib
import dataclasses
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from serve_kit import free_port, processor_seconds, running

# The first argument is the file of events, the second a directory, the third the number of lines in a batch, and the
# fourth the number of tables.
CLICKHOUSE = """
import sys, time
from chdb import session
file, home, size, tables = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
lines = open(file).readlines()
inserts = [f"INSERT INTO t{at // size % tables} FORMAT JSONEachRow " + "".join(lines[at : at + size]) for at in range(0, len(lines), size)]
ask = session.Session(home).query
ask("SET async_insert = 0")
for table in range(tables):
    ask(f"CREATE TABLE t{table} ENGINE = MergeTree ORDER BY tuple() SETTINGS fsync_after_insert = 1 EMPTY AS SELECT * FROM file('{file}', JSONEachRow)")
began = time.process_time()
for insert in inserts:
    ask(insert)
while int(str(ask("SELECT count() FROM system.merges"))):
    time.sleep(0.2)
print(time.process_time() - began)
assert sum(int(str(ask(f"SELECT count() FROM t{table}"))) for table in range(tables)) == len(lines)
"""

DUCKDB = """
import sys, time, duckdb
connection = duckdb.connect()
connection.execute("SET enable_progress_bar = false")
began = time.process_time()
connection.execute(f"COPY (FROM read_json('{sys.argv[1]}')) TO '{sys.argv[2]}/events.parquet' (COMPRESSION zstd)")
print(time.process_time() - began)
"""


@dataclasses.dataclass
class Work:
    """Events in a file of lines. Its batches go to the tables in turn."""

    file: pathlib.Path
    tables: int = 1

    def batches(self, size: int) -> list[bytes]:
        lines = self.file.read_bytes().splitlines(keepends=True)
        return [b"".join(lines[at : at + size]) for at in range(0, len(lines), size)]


def newest_release(engine: str) -> str:
    """Returns the folder into which `cargo xtask test` has installed an engine."""
    return str(max(pathlib.Path(sys.prefix).with_name("engines").glob(f"{engine}==*")))


def embedded(engine: str, program: str, *arguments: object) -> float:
    words = [sys.executable, "-c", program, *map(str, arguments)]
    return float(subprocess.run(words, env={"PYTHONPATH": newest_release(engine)}, check=True, stdout=subprocess.PIPE).stdout)


def clickhouse(work: Work, size: int) -> float:
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home:
        return embedded("chdb", CLICKHOUSE, work.file, home, size, work.tables)


def duckdb(work: Work) -> float:
    """Converts the whole file at once. The result lies beside it."""
    return embedded("duckdb", DUCKDB, work.file, work.file.parent)


def postgres_folder() -> pathlib.Path | None:
    """Prefers the PostgreSQL that `cargo xtask test` has unpacked."""
    roots = [pathlib.Path(sys.prefix).with_name("debian"), pathlib.Path("/")]
    packaged = [path for root in roots for path in sorted(root.glob("usr/lib/postgresql/*/bin/initdb"), reverse=True)]
    found = packaged[0] if packaged else shutil.which("initdb")
    return pathlib.Path(found).resolve().parent if found else None


@contextlib.contextmanager
def postgres_server(programs: pathlib.Path, home: str) -> Iterator[tuple[int, int]]:
    """Gives the port and the process id of an empty PostgreSQL, whose superuser is `bench`."""
    # PostgreSQL refuses to run as root. In a user namespace it gets another id.
    user = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
    port = free_port()
    subprocess.run([*user, programs / "initdb", "-D", f"{home}/data", "-U", "bench", "-E", "UTF8", "--auth=trust"], check=True, capture_output=True)
    server = [*user, f"{programs}/postgres", "-D", f"{home}/data", "-p", str(port), "-k", home, "--log_min_messages=panic", "--autovacuum=off", "--jit=off"]
    with running(server, port) as pid:
        while subprocess.run([*psql(home, port), "-c", ""], capture_output=True, check=False).returncode:
            pass
        yield port, pid


def psql(home: str, port: int) -> list[str]:
    return ["psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-h", home, "-p", str(port), "-U", "bench", "postgres"]


def postgres(work: Work, size: int, programs: pathlib.Path) -> float:
    """Copies each batch into a column of the type `jsonb`, in a transaction of its own."""
    copy = b"COPY t%d FROM STDIN (FORMAT csv, QUOTE e'\\x01', DELIMITER e'\\x02');\n%s\\.\n"
    script = b"".join(copy % (number % work.tables, batch) for number, batch in enumerate(work.batches(size))) + b"CHECKPOINT;\n"
    with tempfile.TemporaryDirectory(prefix="loghold-bench-") as home, postgres_server(programs, home) as (port, pid):
        client = psql(home, port)
        subprocess.run(client, input=b"".join(b"CREATE TABLE t%d (event jsonb);" % table for table in range(work.tables)), check=True)
        # The connection stays open, so that its process does not end while its time is read.
        with subprocess.Popen([*client, "-At"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as connection:

            def seconds_after(commands: bytes) -> float:
                assert connection.stdin and connection.stdout
                connection.stdin.write(commands + b"SELECT 1;\n")
                connection.stdin.flush()
                assert connection.stdout.readline() == b"1\n"
                return processor_seconds(pid)

            began = seconds_after(b"SELECT pg_sleep(0.2) \\g /dev/null\n")
            return seconds_after(script) - began
