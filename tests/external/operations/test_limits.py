"""No client can take the daemon down: memory, crash loops, stalled clients, and who may read the files."""

import contextlib
import json
import pathlib
import random
import re
import shutil
import socket
import threading
import time
from collections.abc import Iterator

import pytest

from file_systems import mounted
from hold import until
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import FIXTURES, column, sealed, send, troubles

AT_ONCE = ("--seal-after", "1ms")
BEGUN = {
    "headers": b"GET /livez HTTP/1.1\r\nX: ",
    "body": b"POST /v1/streams/a/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n{",
}


def word(number: int) -> str:
    return "".join(chr(97 + number // 26**place % 26) for place in range(3))


def sections(items: int) -> bytes:
    """Returns a record whose list would have about 790 columns."""
    return json.dumps({"n": 7, "items": [{word(item % 7): {word(item % 113): 1}} for item in range(items)]}).encode()


def wide(rows: int) -> bytes:
    return "".join(json.dumps({f"c{key}": row * key % 97 for key in range(900)}) + "\n" for row in range(rows)).encode()


@contextlib.contextmanager
def memory_of(daemon: Daemon) -> Iterator[list[int]]:
    """Gives samples of the daemon's `RssAnon` in MiB."""
    assert daemon.process
    status, ending, samples = pathlib.Path(f"/proc/{daemon.process.pid}/status"), threading.Event(), list[int]()

    def watch() -> None:
        while not ending.wait(0.005):
            samples.extend(int(size) >> 10 for size in re.findall(r"RssAnon:\s+(\d+)", status.read_text()))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield samples
    finally:
        ending.set()
        watcher.join()


def shapes(daemon: Daemon) -> set[tuple[int, int]]:
    """Returns the rule of each stored shape, and the record from which it counts."""
    stored = (json.loads(path.read_text()) for path in (daemon.place / "data/store").rglob("_shape-*.json"))
    return {(shape["rule"], shape.get("rule_2_from", 0)) for shape in stored}


def test_wide_tables_and_a_list_with_many_columns_seal_within_the_budget(idle: Daemon) -> None:
    idle.serve("--memory", "256MiB", *AT_ONCE)
    with memory_of(idle) as samples:
        idle.post("list", sections(60000))
        for number in range(3):
            idle.post(f"wide{number}", wide(100))
        sealed(idle)
    assert 0 < max(samples) < 256
    assert column(idle, "default.wide2", "c899") == [row * 899 % 97 for row in range(100)]
    assert [json.loads(items) for items in column(idle, "default.list", "items")] == [json.loads(sections(60000))["items"]]
    assert idle.metrics()[("loghold_memory_budget_bytes",)] == 256 << 20


def test_a_table_of_rule_1_moves_to_rule_2_and_keeps_its_rows(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "streams-2", idle.place / "data")
    assert shapes(idle) == {(1, 0)}
    idle.serve()
    idle.post("orders", sections(60000))
    sealed(idle)
    assert (6, 4) in shapes(idle) and sorted(column(idle, "default.orders", "n")) == ["1", "3", "7"]


def test_a_stored_table_of_rule_2_opens_and_goes_on(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "shapes-2", idle.place / "data")
    assert (2, 4) in shapes(idle)
    idle.serve()
    assert send(idle, "orders", 5)["first"] == 5
    assert column(idle, "default.orders", "n") == ["1", "3", "7", "5"]
    assert json.loads(column(idle, "default.orders", "items")[2]) == json.loads(sections(2000))["items"]


def test_a_table_is_paused_after_two_deaths_and_can_be_resumed(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    idle.post("heavy", wide(1000))
    for death in (1, 2):
        until(lambda death=death: any((idle.place / "data/streams/heavy").glob(f"working.seal*.{death}")), "the heavy work runs")
        idle.kill()
        idle.serve(*AT_ONCE)
    until(lambda: "table_paused" in troubles(idle), "the table is paused")
    assert "the table of heavy is paused" in idle.ready()
    assert send(idle, "heavy", 1)["first"] == 1001
    send(idle, "other", 5)
    assert column(idle, "default.other", "n") == [5]
    idle.run("stream", "resume", "heavy")
    sealed(idle)
    assert "table_paused" not in troubles(idle) and len(column(idle, "default.heavy", "c1")) == 1001


def test_the_budget_changes_no_byte_of_a_table(idle: Daemon) -> None:
    idle.serve()
    for body in (wide(150), sections(3000), b'{"c1":"late"}'):
        idle.post("wide", body)
    idle.kill()
    shutil.move(idle.place / "data", idle.place / "unsealed")
    files = []
    for memory in ("256MiB", "8GiB"):
        shutil.copytree(idle.place / "unsealed", idle.place / "data", ignore=shutil.ignore_patterns("hold"))
        idle.serve("--memory", memory, *AT_ONCE)
        sealed(idle)
        idle.kill()
        files.append([path.read_bytes() for path in sorted((idle.place / "data/store").rglob("*.parquet"))])
        shutil.rmtree(idle.place / "data")
    assert files[0] and files[0] == files[1]


def test_a_stream_can_be_removed_after_a_start_with_no_byte_free(idle: Daemon) -> None:
    (idle.place / "data").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=64m", "tmpfs", str(idle.place / "data")):
        try:
            idle.serve(*AT_ONCE)
            idle.post("noise", json.dumps({"text": random.Random(1).randbytes(4 << 20).hex()}).encode())
            sealed(idle)
            idle.kill()
            with contextlib.suppress(OSError), open(idle.place / "data/filler", "wb", buffering=0) as filler:
                while True:
                    filler.write(bytes(4096))
            idle.serve(*AT_ONCE)
            idle.ask("/v1/streams/noise", method="DELETE")
            assert shutil.disk_usage(idle.place / "data").free > 8 << 20
        finally:
            idle.kill()


@pytest.mark.alone
@pytest.mark.parametrize("begun", BEGUN)
def test_stalled_clients_give_way_to_probes_and_appends(idle: Daemon, begun: str) -> None:
    idle.serve("--memory", "256MiB")
    with contextlib.ExitStack() as stalled:
        # This budget has 256 places.
        for _ in range(300):
            stalled.enter_context(socket.create_connection(("127.0.0.1", 9700))).sendall(BEGUN[begun])
        began = time.monotonic()
        assert idle.open("/livez").status == 200
        idle.post("b", json.dumps({"text": random.Random(1).randbytes(250000).hex()}).encode())
        assert time.monotonic() - began < 8


def test_the_directory_of_logs_is_private_also_if_it_exists(idle: Daemon) -> None:
    streams = idle.place / "data/streams"
    for _ in range(2):
        idle.serve()
        send(idle, "a", 1)
        assert streams.stat().st_mode & 0o777 == 0o700
        idle.kill()
        streams.chmod(0o755)
