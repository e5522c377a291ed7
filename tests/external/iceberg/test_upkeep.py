"""Compaction, retention and erasure with PyIceberg, buckets, fleets and a terminal."""

import json
import os
import pty
import re
import shutil
import subprocess
import sys

import pytest

from hold import RUN_SECONDS_MAX, until
from spoiled_bucket import STORE, spoiled_bucket
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401
from stream_steps import AT_ONCE, FIXTURES, column, machines, seal_each, send, show

PLANNED_FILES = """
import sys
from pyiceberg.catalog import load_catalog
table = load_catalog("loghold", type="rest", uri=sys.argv[1]).load_table("default.a")
print(len(list(table.scan(row_filter=sys.argv[2]).plan_files())))
"""


def test_chunks_are_merged_by_field_id(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", *({"n": number + 0.5 * (number == 9), f"k{number // 8}": {"x": number}} for number in range(18)))
    until(lambda: show(idle, "a")["chunks"] <= 3, "sixteen chunks are merged")
    assert column(idle, "default.a", "n") == [number + 0.5 * (number == 9) for number in range(18)]
    assert column(idle, "default.a", "k1") == [{"x": number} if number // 8 == 1 else None for number in range(18)]


def test_the_first_query_after_a_start_is_pruned(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 0})
    until(lambda: (idle.place / "data/store/default/a/epochs/recent").exists(), "the first epoch has begun")
    seal_each(idle, "a", *({"n": number} for number in range(1, 6)))
    idle.kill()
    idle.serve()
    command = [sys.executable, "-c", PLANNED_FILES, idle.ask("/v1/streams")["engines"], "n = 0 or n = 3"]
    # The chunk from before the first epoch counts whether or not its footer was read in time, because it has the 0.
    assert subprocess.check_output(command, env=idle.environment, timeout=RUN_SECONDS_MAX) == b"2\n"


def test_an_erasure_asks_on_the_terminal_while_stdin_has_the_ids(daemon: Daemon) -> None:
    send(daemon, "a", 1, 2, 3)
    for answer, code, rows in [(b"n\n", 1, 3), (b"y\n", 0, 2)]:
        keyboard, terminal = pty.openpty()
        os.write(keyboard, answer)
        # A process that leads a session gets the first terminal that it opens as its own.
        script = f'exec 2<> {os.ttyname(terminal)}; echo 2 | "$0" stream erase a'
        done = subprocess.run(["bash", "-c", script, daemon.binary], env=daemon.environment, start_new_session=True, timeout=RUN_SECONDS_MAX, check=False)
        assert (done.returncode, show(daemon, "a")["rows"]) == (code, rows)
        assert b"Permanently erase 1 record from the table default.a" in os.read(keyboard, 4096)
        os.close(keyboard)
        os.close(terminal)


def test_an_erasure_and_a_removal_empty_the_cache_of_a_bucket(idle: Daemon) -> None:
    def cached() -> list[str]:
        return [path.name for path in idle.entries("data/hold/.objects") if len(path.name) == 32]

    with machines(idle):
        idle.serve(*STORE, *AT_ONCE, "--grace", "1s")
        seal_each(idle, "a", {"n": 1}, {"n": 2})
        until(lambda: show(idle, "a")["chunks"] == 2, "the table knows the chunks")
        assert column(idle, "default.a", "n") == [1, 2]
        # Sealing also caches an upload that it repeats under a new epoch, so a chunk may have two entries.
        entries = [(idle.place / "data/hold/.objects" / name).read_bytes() for name in cached()]
        ranges = {tuple(re.findall(rb'/chunks/(\d+-\d+)-[^/]+/records.parquet"', entry)) for entry in entries}
        assert ranges == {(b"0-0",), (b"1-1",)}
        idle.ask("/v1/streams/a/erasures", method="POST", body=b"[2]")
        until(lambda: show(idle, "a")["erasing"] is None, "the erasure is finished")
        assert cached() == [] and column(idle, "default.a", "n") == [1] and cached()
        idle.run("stream", "rm", "a", "--yes")
        assert cached() == []


def test_a_plan_gets_upkeep_only_if_it_asks_and_its_holds_and_fleets_follow(idle: Daemon) -> None:
    def held(name: str) -> list[str]:
        return sorted(path.name for path in idle.entries(name) if path.name.startswith("first_block="))

    log, store = idle.place / "log", idle.place / "store"
    plan = f"dataset = 'd'\nstore = 'file://{store}'\nnumbering = 'one-per-block'\nfinality = {{ lag = 0 }}\ncut = {{ records = 1 }}\n"
    plan += "table = [{ file = 'records.parquet', columns = 'raw' }]\n"
    idle.run("log", "append", "--log", log, "--create", stdin=b"x\n" * 17)
    idle.run("seal", "--log", log, "--plan", idle.file("plan.toml", plan.encode()))
    assert sorted(os.listdir(store / "manifests"))[-2:] == ["00000000000000000017.json", "columns-1.json"] and not (store / "epochs").exists()
    worker = ("--data-dir", idle.place / "worker", "fleet", "join", "--fleet", store, "--name", "w", "--every", "600ms", "--drain", "100ms")
    workers = [idle.start(*worker)]
    idle.start("fleet", "run", "--fleet", store, "--every", "200ms")
    idle.start("--data-dir", idle.place / "copy", "apply", "--from", store, "--follow")
    until(lambda: len(held("worker")) == len(held("copy")) == 17, "both have all chunks")
    # This worker misses the merge, and the manifests that tell of it.
    workers.pop().kill()
    sealer = idle.start("seal", "--follow", "--log", log, "--plan", idle.file("plan.toml", f"{plan}[upkeep]\ngrace = '1s'\n".encode()))
    until(lambda: len(os.listdir(store / "chunks")) == 1, "the chunks are merged")
    idle.start(*worker)
    until(lambda: held("worker") == held("copy") == ["first_block=0"], "both have the merged chunk alone")
    sealer.kill()
    sealer.wait()
    idle.run("log", "append", "--log", log, stdin=b"y\n")
    idle.run("seal", "--log", log, "--plan", idle.file("plan.toml", f"{plan}[upkeep]\nexpire = '1B'\ngrace = '1s'\n".encode()))
    until(lambda: held("worker") == held("copy") == ["first_block=17"], "both drop the expired chunk")
    mark = json.loads((store / "manifests/00000000000000000018.json").read_text())
    assert (mark.keys(), mark["version"]) == (json.loads((store / "manifests/00000000000000000001.json").read_text()).keys(), 3)


def test_a_busy_sealer_does_not_ask_its_bucket_at_each_append(idle: Daemon) -> None:
    with spoiled_bucket(idle) as bucket:
        log = idle.place / "log"
        plan = "dataset = 'd'\nstore = 's3://shared/d'\ncut = { records = 40 }\ntable = [{ file = 'r.parquet', columns = 'auto' }]\n"
        idle.run("log", "append", "--log", log, "--create", stdin=b"1\n" * 40)
        sealer = idle.start("seal", "--follow", "--log", log, "--plan", idle.file("plan.toml", plan.encode()), "-o", "jsonl")
        assert sealer.stdout and json.loads(sealer.stdout.readline())["last_transid"] == 40
        bucket.requests.clear()
        for _ in range(40):
            idle.run("log", "append", "--log", log, stdin=b"1\n")
        assert json.loads(sealer.stdout.readline())["last_transid"] == 80
        assert len(bucket.requests) < 25, bucket.requests


@pytest.mark.parametrize("fixture", ["epochs-1", "checksums"])
def test_a_directory_with_epochs_of_each_format_opens_whole_and_goes_on(idle: Daemon, fixture: str) -> None:
    shutil.copytree(FIXTURES / fixture, idle.place / "data")
    idle.serve(*AT_ONCE, "--grace", "1s")
    until(lambda: show(idle, "a")["erasing"] is None, "the erasure that had begun is finished")
    seal_each(idle, "a", {"n": 19})
    assert column(idle, "default.a", "n") == [number for number in range(1, 20) if number != 5]
    idle.run("store", "check", show(idle, "a")["store"])


def test_pyiceberg_opens_static_metadata_in_a_directory_with_a_space(idle: Daemon) -> None:
    idle.serve(*AT_ONCE, "--store", idle.place / "my tablés")
    seal_each(idle, "a", {"n": 1}, {"n": 2})
    [table] = idle.run("store", "iceberg", show(idle, "a")["store"], "-o", "json").json()
    count = "import sys; from pyiceberg.table import StaticTable; print(len(StaticTable.from_metadata(sys.argv[1]).scan().to_arrow()))"
    assert subprocess.check_output([sys.executable, "-c", count, table["metadata"]], env=idle.environment, timeout=RUN_SECONDS_MAX) == b"2\n"
