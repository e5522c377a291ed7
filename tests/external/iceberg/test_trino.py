"""Trino reads the tables of a daemon. It is large and slow to start, so only `cargo xtask prove` runs these tests."""

import concurrent.futures
import contextlib
import datetime
import json
import os
import pathlib
import shutil
import subprocess
import threading
import typing
import urllib.request
from collections.abc import Iterator

import pytest

import bucket_tables
from daemons import Member, three_members  # noqa: F401 - a fixture
from hold import environment, number_of, until
from own_network import network  # noqa: F401 - a fixture
from servers import free_port
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streaming import Streaming, streaming  # noqa: F401 - a fixture

# How many appends are each followed by a query. The tests do not run without this number.
ROUNDS = number_of("LOGHOLD_TRINO_ROUNDS", 0)
__test__ = ROUNDS > 0

SERVER = """node.environment=test
node.internal-address=127.0.0.1
plugin.dir={place}/plugin
catalog.config-dir={place}/catalog
http-server.http.port={port}
http-server.log.enabled=false
discovery.uri=http://127.0.0.1:{coordinator}
"""

# These are the settings that the manual shows.
CATALOG = """connector.name=iceberg
iceberg.catalog.type=rest
iceberg.rest-catalog.uri=http://{address}
fs.native-s3.enabled=true
s3.endpoint=http://{address}
s3.path-style-access=true
s3.region=us-east-1
s3.aws-access-key=local
s3.aws-secret-key=local
"""
BUCKET_CATALOG = """connector.name=iceberg
iceberg.catalog.type=rest
iceberg.rest-catalog.uri=http://127.0.0.1:{port}
iceberg.rest-catalog.warehouse=bucket
fs.native-s3.enabled=true
s3.endpoint={AWS_ENDPOINT}
s3.path-style-access=true
s3.region={AWS_REGION}
s3.aws-access-key={AWS_ACCESS_KEY_ID}
s3.aws-secret-key={AWS_SECRET_ACCESS_KEY}
"""

ALONE = "coordinator=true\nnode-scheduler.include-coordinator=true\n"
COORDINATOR = "coordinator=true\nnode-scheduler.include-coordinator=false\n"
WORKER = "coordinator=false\n"


class Refused(Exception):
    """Trino has answered a query with an error."""


class Trino:
    """A server with these catalogs. A worker needs the port of its coordinator."""

    def __init__(self, place: pathlib.Path, catalogs: dict[str, str], role: str, coordinator: int | None) -> None:
        prefix = pathlib.Path(shutil.which("trino-server") or "trino-server is not on PATH").parents[1]
        home, self.port = prefix / "opt/trino-server", free_port()
        for folder in ("catalog", "plugin"):
            (place / folder).mkdir(parents=True)
        (place / "plugin/iceberg").symlink_to(home / "plugin/iceberg")
        for name, properties in catalogs.items():
            (place / f"catalog/{name}.properties").write_text(properties)
        (place / "config.properties").write_text(role + SERVER.format(place=place, port=self.port, coordinator=coordinator or self.port))
        options = ["-Xmx2G", "-XX:+UseG1GC", "-XX:TieredStopAtLevel=1", "-Djdk.attach.allowAttachSelf=true", f"-Dconfig={place}/config.properties"]
        words = [str(prefix / "bin/java"), *options, "-cp", f"{home}/lib/*", "io.trino.server.TrinoServer"]
        self.said = place / "said"
        with self.said.open("w") as said:
            variables = environment(AWS_EC2_METADATA_DISABLED="true", PATH=os.defpath)
            self.process = subprocess.Popen(words, cwd=place, env=variables, stdout=said, stderr=said)

    def has_started(self) -> bool:
        assert self.process.poll() is None, self.said.read_text()[-3000:]
        return "SERVER STARTED" in self.said.read_text()

    def sql(self, query: str) -> list[list[typing.Any]]:
        rows: list[list[typing.Any]] = []
        headers = {"X-Trino-User": "test", "X-Trino-Time-Zone": "UTC"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}/v1/statement", query.encode(), headers)
        while True:
            with urllib.request.urlopen(request, timeout=120) as answer:
                page = json.load(answer)
            if "error" in page:
                raise Refused(page["error"]["message"])
            rows += page.get("data", [])
            if "nextUri" not in page:
                return rows
            request = urllib.request.Request(page["nextUri"], headers=headers)


@contextlib.contextmanager
def node(place: pathlib.Path, catalogs: dict[str, str], role: str = ALONE, coordinator: int | None = None) -> Iterator[Trino]:
    server = Trino(place, catalogs, role, coordinator)
    try:
        until(server.has_started, "Trino has started", 600)
        yield server
    finally:
        server.process.kill()
        server.process.wait()


def started(place: pathlib.Path, address: str) -> contextlib.AbstractContextManager[Trino]:
    return node(place / "trino", {"lh": CATALOG.format(address=address)})


@pytest.fixture
def trino(stream: Streaming) -> Iterator[Trino]:
    stream.write_plan(records=10, columns='{ name = "f", type = "f64" },')
    with started(stream.place, stream.serve().address) as server:
        yield server


def test_trino_sees_each_record_at_once_skips_files_rightly_and_gets_no_false_past(stream: Streaming, trino: Trino) -> None:
    assert trino.sql("SHOW TABLES FROM lh.d") == [["_rejected"], ["t"]]
    assert trino.sql("SELECT count(*) FROM lh.d.t") == [[0]]
    for n in range(1, ROUNDS + 1):
        before = datetime.datetime.now(datetime.UTC) - datetime.timedelta(milliseconds=2)
        stream.post({"n": n, "price": f"{(n - 15) * 37}.25", "big": n << 57, "hash": f"0x{n:02x}", "f": -0.0 if n <= 10 else 0.0})
        assert trino.sql("SELECT count(*), max(n) FROM lh.d.t") == [[n, n]]
        if n % 12 == 0:
            stream.seal()
    assert trino.sql("SELECT count_if(1 / f < 0), count_if(f = 0) FROM lh.d.t") == [[10, ROUNDS]]
    # `OR rand() < 0` keeps a condition from being used to skip files.
    for condition in ("price < -200", "price = 37.25", f"big > DECIMAL '{20 << 57}'", "hash = X'0C'", "n BETWEEN 9 AND 21", "f = 0e0", "f = -0e0"):
        query = f"SELECT n FROM lh.d.t WHERE {condition} {{}} ORDER BY n"
        assert trino.sql(query.format("")) == trino.sql(query.format("OR rand() < 0")) != [], condition
    assert trino.sql('SELECT sum(record_count) FROM lh.d."t$files"') == [[ROUNDS]]
    for time in ("2015-01-01 00:00:00", f"{before:%Y-%m-%d %H:%M:%S.%f}"):
        with pytest.raises(Refused, match="(?i)history|snapshot"):
            trino.sql(f"SELECT count(*) FROM lh.d.t FOR TIMESTAMP AS OF TIMESTAMP '{time} UTC'")
    stream.post({"n": 0, "price": "many"})
    assert trino.sql("SELECT transid FROM lh.d._rejected WHERE reason LIKE '%price%'") == [[ROUNDS + 1]]
    with pytest.raises(Refused):
        trino.sql("DROP TABLE lh.d.t")
    assert trino.sql("SELECT count(*) FROM lh.d.t") == [[ROUNDS]]


def test_trino_reads_the_older_files_of_a_stream_after_nested_columns_have_widened(idle: Daemon) -> None:
    def send(value: float, **more: str) -> None:
        idle.post("t", json.dumps({"v": value, "box": {"v": value, **more}, "vs": [value], "boxes": [{"v": value}]}).encode())

    idle.serve("--seal-after", "10ms")
    for value in (-3, 11):
        send(value)
        until(lambda: idle.ask("/v1/streams/t")["unsealed"] == 0, "the record is sealed")
    with started(idle.place, "127.0.0.1:9000") as trino:
        assert trino.sql("SELECT DISTINCT typeof(box.v) FROM lh.default.t") == [["bigint"]]
        send(10.5, label="new")
        assert trino.sql("SELECT box.label FROM lh.default.t ORDER BY _record") == [[None], [None], ["new"]]
        for column in ("v", "box.v", "vs[1]", "boxes[1].v"):
            assert trino.sql(f"SELECT {column} FROM lh.default.t ORDER BY _record") == [[-3], [11], [10.5]]
            assert trino.sql(f"SELECT _record FROM lh.default.t WHERE {column} > 10.25 ORDER BY 1") == [[2], [3]]


def test_a_cluster_reads_the_bucket_and_finishes_a_scan_during_which_the_server_is_killed(members: list[Member], place: pathlib.Path) -> None:
    # Trino reaches the bucket through the third member's proxy, which can hold its requests.
    way = members[2].way
    access = way.minio.variables() | {"AWS_ENDPOINT": way.endpoint}
    catalogs = {member.place.name: BUCKET_CATALOG.format(port=member.engines, **access) for member in members[:2]}
    with contextlib.ExitStack() as stack:
        trino = stack.enter_context(node(place / "coordinator", catalogs, COORDINATOR))
        for name in ("first", "second"):
            stack.enter_context(node(place / name, catalogs, WORKER, trino.port))
        until(lambda: trino.sql("SELECT count(*) FROM system.runtime.nodes WHERE NOT coordinator") == [[2]], "the workers have joined", 120)

        for stage, owner in bucket_tables.stages(members):
            query = f"SELECT _record, n, v, code FROM {owner.place.name}.default.a ORDER BY _record"
            expected = [list(row.values()) for row in bucket_tables.rows(owner)]
            assert trino.sql(query) == expected, stage

        reading, killed = threading.Event(), threading.Event()

        def hold_data_files(_: str, path: str) -> None:
            if path.endswith(".parquet"):
                reading.set()
                killed.wait(60)

        way.fault = hold_data_files
        with concurrent.futures.ThreadPoolExecutor() as pool:
            scan = pool.submit(trino.sql, query)
            assert reading.wait(60)
            owner.kill()
            killed.set()
            assert scan.result() == expected
