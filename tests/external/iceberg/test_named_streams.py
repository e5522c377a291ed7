"""Streams in a shared bucket, on a small disk and in large numbers, as PyIceberg reads them."""

import json
import os
import pathlib
import re
import resource
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyiceberg.exceptions import ServiceUnavailableError

from file_systems import mounted
from hold import number_of, until
from servers import Moto
from spoiled_bucket import STORE
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401
from stream_steps import catalog, column, machines, sealed, send, troubles

FIXTURE = pathlib.Path(__file__).parents[3] / "crates/loghold/tests/fixtures/streams-1"
STREAMS = number_of("LOGHOLD_STREAMS", 150)


def mapped_bytes(process: int, below: pathlib.Path) -> int:
    """Returns how much of these files counts as memory of a process. The program's own file is large in tests."""
    maps = re.findall(r"^[0-9a-f]+-[0-9a-f]+ ([^\n]*)\n.*?^Rss: +(\d+)", pathlib.Path(f"/proc/{process}/smaps").read_text(), re.M | re.S)
    return sum(int(size) << 10 for name, size in maps if str(below) in name)


def test_daemons_share_a_bucket_each_in_a_namespace_and_serve_the_sealed_tables_of_all(idle: Daemon) -> None:
    with machines(idle) as (_, other, addresses):
        idle.serve(*STORE, "--seal-after", "100ms")
        send(idle, "orders", 1, 2.5)
        idle.kill()
        refused = other.run("serve", other.place / "data", *STORE, *addresses, code=8).stderr
        assert str(idle.place / "data") in refused and "--namespace" in refused and "--take-over" in refused
        idle.serve("--seal-after", "100ms")
        other.serve(*STORE, *addresses, "--namespace", "edge", "--seal-after", "100ms")
        send(other, "orders", 7)
        for daemon in (idle, other):
            sealed(daemon)
        for daemon in (idle, other):
            assert catalog(daemon).list_namespaces() == [("default",), ("edge",)]
            assert [column(daemon, table, "n") for table in ("default.orders", "edge.orders")] == [[1, 2.5], [7]]
        other.kill()
        assert "cannot be moved" in other.run("serve", other.place / "data", *addresses, "--namespace", "third", code=2).stderr
        # A directory remembers its store and its namespace, and starts while the bucket is silent.
        with Moto.silence():
            other.serve(*addresses)
            send(other, "orders", 8)
            send(other, "new", 9)
            assert "does not respond" in other.ask("/v1/streams/new")["notes"][0]
        until(lambda: all(row["rows"] for row in other.ask("/v1/streams")["streams"]), "the bucket is read")
        assert [column(other, table, "n") for table in ("edge.orders", "edge.new")] == [[7, 8], [9]]


@pytest.mark.waits
def test_a_new_machine_takes_the_streams_over_and_the_old_one_gives_them_up(idle: Daemon) -> None:
    with machines(idle) as (_, new, addresses):
        idle.serve(*STORE, "--seal-after", "100ms")
        idle.ask("/v1/streams/Web.Orders/pins?column=zip&type=text", method="PUT")
        send(idle, "Web.Orders", 1, 2)
        sealed(idle)
        new.serve(*STORE, *addresses, "--take-over", "--seal-after", "100ms")
        # The old daemon has not heard of it yet, but it neither seals nor removes anything.
        idle.open("/v1/streams/Web.Orders/records", "POST", b'{"n":99}').read()
        idle.ask("/v1/streams/Web.Orders", 409, "DELETE")
        new.post("Web.Orders", b'{"n":2.5,"zip":10115}')
        sealed(new)
        assert [column(new, "default.web_orders", name) for name in ("_record", "n", "zip")] == [[1, 2, 3], [1, 2, 2.5], [None, None, "10115"]]
        assert troubles(new) == []
        until(lambda: troubles(idle) == ["namespace_lost"], "the old daemon notices it")
        assert idle.open("/readyz").status == 503
        assert str(new.place / "data") in send(idle, "Web.Orders", 3, status=503)["detail"]
        # Its tables would be stale, so it serves none.
        with pytest.raises(ServiceUnavailableError, match="belongs to"):
            column(idle, "default.web_orders", "n")
        idle.kill()
        assert "belongs to" in idle.run("serve", idle.place / "data", code=8).stderr
        # A removal that it had begun must not take the records of the other daemon when it comes back.
        (idle.place / "data/streams/web_orders").rename(idle.place / "data/removed/web_orders")
        idle.serve("--take-over")
        assert column(idle, "default.web_orders", "n") == [1, 2, 2.5]


def test_many_small_streams_take_little_and_one_more_is_refused(idle: Daemon) -> None:
    def serve() -> int:
        began = time.monotonic()
        idle.serve("--seal-after", "5s", *([] if STREAMS == 1000 else ["--streams-max", STREAMS]))
        assert idle.process
        resource.prlimit(idle.process.pid, resource.RLIMIT_NOFILE, (STREAMS + 24 if STREAMS >= 1000 else 512,) * 2)
        assert idle.ask("/livez") == "ok\n"
        print(f"it answered after {time.monotonic() - began:.2f} s")
        return idle.process.pid

    def expect_little(process: int) -> None:
        status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{process}/status").read_text().splitlines())
        memory = (int(status["RssAnon"].split()[0]) << 10) + mapped_bytes(process, idle.place / "data/streams")
        disk = sum(entry.st_blocks * 512 for entry in idle.entries().values())
        print(f"{STREAMS} streams: {memory >> 20} MiB of memory, {disk >> 20} MiB of disk, {len(os.listdir(f'/proc/{process}/fd'))} handles")
        assert memory <= (64 << 20) + (192 << 20) * STREAMS // 1000 and disk <= (1 << 30) * STREAMS // 1000

    process = serve()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: send(idle, f"s{number}", number), range(STREAMS)))
    refusal = send(idle, "one-more", 1, status=403)
    assert refusal["code"] == "too_many_streams" and "--streams-max" in refusal["hint"]
    until(lambda: all(row["bytes"] for row in idle.ask("/v1/streams")["streams"]), "all are sealed", 300)
    assert troubles(idle) == []
    expect_little(process)
    idle.kill()
    process = serve()
    last = STREAMS - 1
    send(idle, f"s{last}", 0.5)
    assert column(idle, f"default.s{last}", "n") == [last, 0.5]
    until(lambda: sum(row["rows"] or 0 for row in idle.ask("/v1/streams")["streams"]) == STREAMS + 1, "all tables are read", 300)
    expect_little(process)


@pytest.mark.waits
def test_a_small_disk_takes_many_times_its_size_and_refuses_for_a_while_when_nothing_can_go(idle: Daemon) -> None:
    body, appended = (json.dumps({"text": "a" * 100_000}).encode() + b"\n") * 20, 0

    def append() -> bool:
        nonlocal appended
        answer = idle.open("/v1/streams/big/records", "POST", body)
        assert answer.status == 201 or (answer.status, answer.headers["Retry-After"]) == (503, "1"), answer.read()
        appended += 20 * (answer.status == 201)
        return bool(answer.status == 201)

    (idle.place / "data").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=160m", "tmpfs", str(idle.place / "data")):
        try:
            idle.serve("--seal-after", "200ms", "--append-wait", "0")
            append()
            idle.ask("/v1/streams/big/consumers/slow?position=0", method="PUT")
            until(lambda: not append() and "log_full" in troubles(idle), "the disk is full", 120)
            sealed(idle)
            idle.ask("/v1/streams/big/consumers/slow", method="DELETE")
            until(lambda: append() and appended * 100_000 > 320 << 20, "the log makes room by itself", 120)
            assert idle.ask("/v1/streams/big")["rows"] == appended
        finally:
            idle.kill()


@pytest.mark.alone
def test_producers_are_slowed_while_the_sealer_is_far_behind(idle: Daemon) -> None:
    body = (json.dumps({"text": "a" * 1_000_000}).encode() + b"\n") * 15

    def seconds() -> float:
        began = time.monotonic()
        idle.ask("/v1/streams/big/records?durability=os", 201, "POST", body)
        return time.monotonic() - began

    with machines(idle):
        idle.serve(*STORE)
        with Moto.silence():
            for _ in range(18):
                seconds()
            waiting = threading.Thread(target=send, args=(idle, "big", 1))
            waiting.start()
            send(idle, "small", 1)
            assert waiting.is_alive(), "another stream is not slowed"
            assert seconds() >= 2
            waiting.join()
            idle.kill()


def test_a_directory_of_the_first_format_opens_whole_and_goes_on(idle: Daemon) -> None:
    shutil.copytree(FIXTURE, idle.place / "data")
    idle.serve("--seal-after", "100ms")
    send(idle, "Orders.v1", 5)
    sealed(idle)
    assert column(idle, "default.orders_v1", "n") == [1, 2, 2.5, None, 5]
    assert column(idle, "default.orders_v1", "zip") == ["10115", "D-80331", None, None, None]
    back = idle.run("read", idle.ask("/v1/streams/Orders.v1")["store"], "0..=3", "-o", "raw").stdout
    assert [json.loads(line) for line in back.splitlines()] == [
        {"n": 1, "zip": 10115, "at": "2024-05-01T14:00:00.5+02:00"},
        {"n": 2, "zip": "D-80331", "items": [{"k": 1}], "none": None},
        {"n": 2.5, "items": [{"k": 0.5}]},
        {"n": "n/a"},
    ]
