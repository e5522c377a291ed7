"""The Loghold server of `bench month`, whose store is a bucket behind the proxy."""

import contextlib
import csv
import dataclasses
import io
import json
import pathlib
import tempfile
import time
import uuid
from collections.abc import Iterator
from typing import Any

import pyarrow.parquet  # type: ignore[import-untyped]
from pyiceberg.catalog import load_catalog
from pyiceberg.io import InputFile

from local_minio import variables_for
from month_proxy import Proxy
from serve_kit import ask, processor_seconds
from streams import Daemon, daemon

STREAM = "/v1/streams/logs"
CACHED = "/v1/query"
# Bypasses the cache of partial aggregates. Files are still cached.
UNCACHED = "/v1/query?cache=false"
# During the load, files are cut by size and not by age.
OPTIONS = ["--seal-after", "15m", "--keep", "1MiB", "--query-time", "10m", "--cache-size", "1TiB"]
# Compaction has ended when the server neither computes nor sends requests for this long.
IDLE_SECONDS = 3
IDLE_CPU_SECONDS_MAX = 0.06
START_SECONDS_MAX = 60
INDEX_KEY = b"loghold.ngrams"

Rows = list[list[str]]


@dataclasses.dataclass(frozen=True)
class Server:
    served: Daemon
    proxy: Proxy

    def rows(self, sql: str, path: str = UNCACHED) -> Rows:
        with contextlib.closing(self.served.again()) as client:
            client.api.request("POST", path, sql.encode(), {"Accept": "text/csv"})
            response = client.api.getresponse()
            text = response.read().decode()
        assert response.status == 200, f"{text}: {sql}"
        return list(csv.reader(io.StringIO(text)))[1:]

    def cpu_seconds(self) -> float:
        return processor_seconds(self.served.pid)

    def append(self, body: bytes) -> None:
        with contextlib.closing(self.served.again()) as client:
            client.post(f"{STREAM}/records", body, {"Idempotency-Key": uuid.uuid4().hex})

    def seal(self) -> None:
        """Seals all records, and waits for the end of compaction."""
        self._ask("PATCH", f"{STREAM}?seal-after=1s")
        while self._ask("GET", STREAM)["unsealed"]:
            time.sleep(0.5)
        self._ask("PATCH", f"{STREAM}?seal-after=default")
        while True:
            seconds = self.cpu_seconds()
            requests = self.proxy.requests
            time.sleep(IDLE_SECONDS)
            if self.cpu_seconds() - seconds < IDLE_CPU_SECONDS_MAX and self.proxy.requests == requests:
                return

    def wait_for_table(self) -> None:
        """Reads no data file, so a new server stays cold."""
        deadline = time.monotonic() + START_SECONDS_MAX
        while not any(stream["name"] == "logs" for stream in self._ask("GET", "/v1/streams")["streams"]):
            if time.monotonic() > deadline:
                raise SystemExit("the new server has not found the table in the bucket")
            time.sleep(0.1)

    def fill_cache(self) -> None:
        """Reads whole files through the server's S3 API, because no query would read all of their indexes."""
        for file in self._files():
            with file.open() as content:
                while content.read(64 << 20):
                    pass

    def stored_bytes(self) -> tuple[int, int]:
        """Returns the size of the table's files, and how much of that is the search index."""
        total = 0
        index = 0
        for file in self._files():
            total += len(file)
            with file.open() as content:
                footer = pyarrow.parquet.read_metadata(content).metadata or {}
            if INDEX_KEY in footer:
                index += json.loads(footer[INDEX_KEY])["bytes"]
        return total, index

    def _files(self) -> list[InputFile]:
        """Asks the catalog, because the bucket also has the files that compaction has replaced."""
        address = f"http://127.0.0.1:{self.served.engines}"
        s3 = {"s3.endpoint": address, "s3.access-key-id": "local", "s3.secret-access-key": "local", "s3.region": "us-east-1"}
        table = load_catalog("loghold", type="rest", uri=address, **s3).load_table("default.logs")
        return [table.io.new_input(task.file.file_path) for task in table.scan().plan_files()]

    def _ask(self, method: str, path: str) -> Any:
        # Each request has its own connection, because the server closes idle ones.
        with contextlib.closing(self.served.again()) as client:
            return json.loads(ask(client.api, method, path))


@contextlib.contextmanager
def new_server(binary: str, prefix: str, proxy: Proxy, home: pathlib.Path) -> Iterator[Server]:
    """Starts with an empty disk, and continues the tables under `prefix` as after a failover."""
    with (
        tempfile.TemporaryDirectory(prefix="server-", dir=home) as directory,
        daemon(binary, "--store", f"s3://lake/{prefix}", *OPTIONS, home=pathlib.Path(directory), variables=variables_for(proxy.port)) as served,
    ):
        yield Server(served, proxy)
