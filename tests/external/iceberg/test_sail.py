"""Sail reads the tables with the recipe of `docs/scale-out.md`. It is large, so only `cargo xtask prove` installs and runs it."""

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from hold import environment, until
from manual import ROOT, Example, examples, run
from servers import Moto
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

pytestmark = pytest.mark.prove(part="Sail")

PAGE = "docs/scale-out.md"
VENV = pathlib.Path(sys.prefix).with_name("sail")
# The page's fences for Sail are `bash` and `py`, which `test_guide.py` does not run.
FENCES = re.compile(r"^```(?:bash|py)\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.DOTALL | re.MULTILINE)
NO_TELEMETRY = {f"SAIL_TELEMETRY__EXPORT_{kind}": "false" for kind in ("TRACES", "METRICS", "LOGS")}
# With the defaults, all tasks of a query on a small machine would fit on one worker.
SMALL_WORKERS = {"SAIL_EXECUTION__DEFAULT_PARALLELISM": "4", "SAIL_CLUSTER__WORKER_TASK_SLOTS": "2"}
QUERY_LOOP = """
import json, sys
for query in sys.stdin:
    print(json.dumps(spark.sql(query).collect()), flush=True)
"""
AT_ONCE, NEVER = "10ms", "1h"


class Recipe:
    """The page's steps for Sail."""

    def __init__(self) -> None:
        (self.install, _), (self.start, _), (self.client, self.printed) = FENCES.findall((ROOT / PAGE).read_text())
        self.connect = "".join(self.client.partition("getOrCreate()\n")[:2])


class Sail:
    """One client for all queries, so that a table that Sail has cached would show."""

    def __init__(self, client: subprocess.Popen[str], log: pathlib.Path) -> None:
        self.client, self.log = client, log

    def sql(self, query: str) -> Any:
        assert self.client.stdin and self.client.stdout
        print(query, file=self.client.stdin, flush=True)
        line = self.client.stdout.readline()
        assert line, f"{query}\n{self.log.read_text()[-3000:]}"
        return json.loads(line)


@pytest.fixture
def bucket(idle: Daemon) -> Iterator[None]:
    with contextlib.closing(Moto()) as store:
        store.client().create_bucket(Bucket="my-bucket")
        idle.environment |= {name.replace("ENDPOINT", "ENDPOINT_URL"): value for name, value in store.variables().items()}
        idle.environment |= NO_TELEMETRY | {"AWS_EC2_METADATA_DISABLED": "true"}
        yield


@pytest.fixture
def servers(idle: Daemon, bucket: None) -> Iterator[tuple[Daemon, Daemon]]:
    """Gives the owners of the namespaces `eu` and `us`, on the page's ports."""
    eu, us = idle, Daemon(idle.binary, idle.place)
    us.environment, us.address = eu.environment, "127.0.0.1:9701"
    shared = ["--store", "s3://my-bucket/tables", "--seal-after", AT_ONCE]
    try:
        eu.serve(*shared, "--namespace", "eu", directory="eu")
        us.serve(*shared, "--namespace", "us", "--http", 9701, "--s3", 9001, "--kafka", 9093, directory="us")
        yield eu, us
    finally:
        us.kill()


@pytest.fixture
def sail(idle: Daemon) -> Iterator[Sail]:
    recipe, log = Recipe(), idle.place / "sail.log"
    variables = environment(HOME=str(idle.place), PATH=f"{VENV}/bin:{os.defpath}", **NO_TELEMETRY, **SMALL_WORKERS)
    with contextlib.ExitStack() as stack:
        output, pipe = stack.enter_context(log.open("a")), subprocess.PIPE
        server = stack.enter_context(subprocess.Popen(["bash", "-ec", f"{recipe.start}wait"], env=variables, stdout=output, stderr=output, process_group=0))
        stack.callback(os.killpg, server.pid, signal.SIGKILL)
        command = ["python3", "-c", recipe.connect + QUERY_LOOP]
        client = stack.enter_context(subprocess.Popen(command, env=variables, stdin=pipe, stdout=pipe, stderr=output, text=True))
        stack.callback(client.kill)
        yield Sail(client, log)


def append(server: Daemon, records: Iterable[dict[str, object]]) -> None:
    server.post("orders", "".join(f"{json.dumps(record)}\n" for record in records).encode())


def unsealed(server: Daemon) -> int:
    return int(server.ask("/v1/streams/orders")["unsealed"])


def append_sealed(server: Daemon, records: Iterable[dict[str, object]]) -> None:
    append(server, records)
    until(lambda: unsealed(server) == 0, "the records are sealed")


def stop_sealing(server: Daemon) -> None:
    server.run("stream", "set", "orders", f"seal-after={NEVER}", "--server", server.address)


def test_the_page_installs_the_tested_releases() -> None:
    program, verb, *releases = Recipe().install.split()
    assert (program, verb, len(releases)) == ("pip", "install", 2)
    assert set(releases) <= set((VENV / "sail-requirements.txt").read_text().splitlines())


@pytest.mark.usefixtures("bucket")
def test_the_recipe_prints_what_the_page_shows(idle: Daemon) -> None:
    recipe = Recipe()
    assert recipe.printed
    activate = Example("sh", f'PATH="{VENV}/bin:$PATH"\n')
    # Sail logs to the same terminal, also while the client prints its result.
    quiet = Example("sh", "export RUST_LOG=error\n")
    run(idle, [*examples(PAGE), activate, quiet, Example("sh", recipe.start), Example("python", recipe.client, recipe.printed)])


def test_sail_reads_sealed_and_unsealed_rows_after_widening_and_erasure(servers: tuple[Daemon, Daemon], sail: Sail) -> None:
    def order(number: int, value: float, **more: str) -> dict[str, object]:
        return {"id": number, "v": value, "box": {"v": value, **more}, "vs": [value], "boxes": [{"v": value}]}

    eu, _ = servers
    append_sealed(eu, [order(1, -3), order(2, 7)])
    append_sealed(eu, [order(3, 11)])
    assert sail.sql("SELECT typeof(box.v), count(*) FROM lh.eu.orders GROUP BY 1") == [["bigint", 3]]

    stop_sealing(eu)
    append(eu, [order(4, 10.5, label="new"), order(5, 0.25)])
    assert sail.sql("SELECT box.label FROM lh.eu.orders ORDER BY _record") == [[None], [None], [None], ["new"], [None]]
    for column in ("v", "box.v", "vs[0]", "boxes[0].v"):
        assert sail.sql(f"SELECT {column} FROM lh.eu.orders ORDER BY _record") == [[-3], [7], [11], [10.5], [0.25]], column
        assert sail.sql(f"SELECT id FROM lh.eu.orders WHERE {column} > 10.25 ORDER BY id") == [[3], [4]], column
    assert unsealed(eu) == 2

    eu.run("stream", "erase", "orders", "--yes", "--where", "id IN (2, 5)")
    assert sail.sql("SELECT id, box.v FROM lh.eu.orders ORDER BY id") == [[1, -3], [3, 11], [4, 10.5]]
    assert sail.sql("SELECT count(*) FROM lh.eu.orders") == [[3]]


def test_a_cluster_joins_the_namespaces_of_two_servers(servers: tuple[Daemon, Daemon], sail: Sail) -> None:
    def orders(ids: range) -> list[dict[str, object]]:
        return [{"id": number, "customer": {"group": number % 7}} for number in ids]

    in_eu, in_us = range(3000), range(1000, 7000, 2)
    for server, ids in zip(servers, (in_eu, in_us), strict=True):
        append_sealed(server, orders(ids[:1000]))
        append_sealed(server, orders(ids[1000:2000]))
        stop_sealing(server)
        append(server, orders(ids[2000:]))

    def by_group(ids: list[int]) -> list[list[int]]:
        groups = [[number for number in ids if number % 7 == group] for group in range(7)]
        return [[group, len(members), sum(members)] for group, members in enumerate(groups)]

    union = "SELECT id, customer FROM lh.eu.orders UNION ALL SELECT id, customer FROM lh.us.orders"
    join = "SELECT eu.id, us.customer FROM lh.eu.orders eu JOIN lh.us.orders us ON eu.id = us.id"
    for source, expected in (union, [*in_eu, *in_us]), (join, [number for number in in_us if number in in_eu]):
        assert sail.sql(f"SELECT customer.group, count(*), sum(id) FROM ({source}) GROUP BY 1 ORDER BY 1") == by_group(expected), source
    assert [unsealed(server) for server in servers] == [1000, 1000]
    [[workers]] = sail.sql("SELECT count(*) FROM system.cluster.workers WHERE status = 'RUNNING'")
    assert workers > 1
