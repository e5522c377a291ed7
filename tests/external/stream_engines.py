"""A server with connected query engines, which checks their rows against the sent records."""

import contextlib
import pathlib
import pickle
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pyarrow
import pyarrow.compute
import pytest

import stream_rows
from engines import CHDB, HTTPFS
from hold import environment, until
from stream_daemon import Daemon
from stream_reader import CATALOG, Filter

HERE = pathlib.Path(__file__).resolve().parent
AT_ONCE, NEVER = "10ms", "1h"


class Refused(Exception):
    """An engine has answered with an error."""


class Streams:
    """A daemon, what it was sent, and engines that stay connected through its restarts."""

    def __init__(self, daemon: Daemon, stack: contextlib.ExitStack) -> None:
        self.daemon, self.stack = daemon, stack
        self.sent: dict[str, list[Any]] = {}
        self.checked: dict[tuple[str, str], tuple[stream_rows.Column, list[Any], pyarrow.Table]] = {}
        self.readers: dict[str, subprocess.Popen[bytes]] = {}
        self.options: list[str] = []

    def restart(self, seal_after: str) -> None:
        self.daemon.kill()
        self.daemon.serve("--seal-after", seal_after, *self.options)

    def connect(self, *engines: str) -> None:
        access = {"AWS_ENDPOINT_URL": CATALOG, "AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_EC2_METADATA_DISABLED": "true"}
        self.daemon.file("loghold_tables.py", self.daemon.run("sql-init", "datafusion", "--attach").stdout.encode())
        for path in (HTTPFS, CHDB):
            if names := [name for name in engines if (name == "ClickHouse") == (path == CHDB)]:
                words, variables = [sys.executable, str(HERE / "stream_reader.py"), *names], environment(TZ="UTC", PYTHONPATH=str(path), **access)
                reader = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, cwd=self.daemon.place)
                self.stack.enter_context(reader)
                self.stack.callback(reader.kill)
                self.readers |= dict.fromkeys(names, reader)

    def send(self, name: str, records: list[bytes]) -> None:
        body = b"".join(len(record).to_bytes(4, "little") + record for record in records)
        self.daemon.post(name, body, Content_Type="application/x-loghold-records")
        self.sent.setdefault(name, []).extend(map(stream_rows.meaning, records))

    def show(self, name: str) -> Any:
        return self.daemon.ask(f"/v1/streams/{name}")

    def types(self, name: str) -> dict[str, str]:
        return {column["path"]: column["type"] for column in self.show(name)["columns"]}

    def unsealed(self) -> int:
        return sum(stream["unsealed"] for stream in self.daemon.ask("/v1/streams")["streams"])

    def await_seals(self) -> None:
        until(lambda: self.unsealed() == 0, "all records are sealed")

    def pin(self, name: str, path: str, kind: str) -> None:
        self.daemon.run("stream", "pin", name, path, kind)

    def ask(self, engine: str, verb: str, name: str, argument: object = None) -> Any:
        reader = self.readers[engine]
        assert reader.stdin and reader.stdout
        pickle.dump((engine, verb, (name.lower().replace(".", "_").replace("-", "_"), argument)), reader.stdin)
        reader.stdin.flush()
        error, answer = pickle.load(reader.stdout)
        if error:
            raise Refused(f"{engine}, {name}: {error}")
        return answer

    def rows(self, engine: str, name: str, condition: Filter | None = None) -> pyarrow.Table:
        table = self.ask(engine, "rows", name, condition)
        if isinstance(table, bytes):
            table = pyarrow.ipc.open_stream(table).read_all() if table else pyarrow.table({"_record": pyarrow.array([], "int64")})
        return table.take(pyarrow.compute.sort_indices(table["_record"]))

    def check(self, stage: str) -> None:
        """Each engine has one row for each record, and the record can be made from it."""
        for name, sent in self.sent.items():
            root = stream_rows.tree(self.show(name)["columns"], sent)
            for engine in self.readers:
                rows = self.rows(engine, name)
                assert rows["_record"].to_pylist() == list(range(1, len(sent) + 1)), (stage, engine, name)
                # Python is slow, so rows that equal those of an earlier stage are not turned into records again.
                if self.checked.get((engine, name)) != (root, sent, rows):
                    for row, record in zip(rows.to_pylist(), sent, strict=True):
                        assert stream_rows.record(root, row) == record, (stage, engine, name, row)
                    self.checked[engine, name] = (root, list(sent), rows)

    def merge(self, name: str) -> None:
        plan = f'dataset = "{name}"\nstore = "{self.show(name)["store"]}"\n[[table]]\nfile = "records.parquet"\ncolumns = "auto"\n'
        self.daemon.run("store", "compact", "--plan", "-", stdin=plan.encode())

    def files(self, name: str, condition: Filter | None = None) -> int:
        """Returns how many files a query opens."""
        return int(self.ask("PyIceberg", "files", name, condition))


@pytest.fixture(name="streams")
def connected_streams(idle: Daemon) -> Iterator[Streams]:
    with contextlib.ExitStack() as stack:
        yield Streams(idle, stack)
