"""Named streams as an operator has them: names, restarts, removal, namespaces in a shared bucket, and limits."""

import contextlib
import json
import os
import pathlib
import re
import resource
import shutil
import threading
import time
import typing
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyiceberg.catalog import Catalog, load_catalog

from hold import RUN_SECONDS_MAX, number_of, until
from own_network import apart
from servers import Moto, free_port
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401
from table_reader import read_column
from test_away import mounted

FIXTURE = pathlib.Path(__file__).parents[2] / "crates/loghold/tests/fixtures/streams-1"
STREAMS = number_of("LOGHOLD_STREAMS", 150)
STORE = ("--store", "s3://shared/tables")


def catalog(daemon: Daemon) -> Catalog:
    return load_catalog("loghold", type="rest", uri=daemon.ask("/v1/streams")["engines"])


def column(daemon: Daemon, table: str, name: str) -> list[typing.Any]:
    with apart() as reader:
        return reader.submit(read_column, daemon.environment, daemon.ask("/v1/streams")["engines"], table, name).result(RUN_SECONDS_MAX)


def send(daemon: Daemon, stream: str, *numbers: float, status: int = 201) -> typing.Any:
    return daemon.post(stream, json.dumps([{"n": number} for number in numbers]).encode(), status)


def sealed(daemon: Daemon) -> None:
    until(lambda: all(row["unsealed"] == 0 for row in daemon.ask("/v1/streams")["streams"]), "all is sealed")


def troubles(daemon: Daemon) -> list[str]:
    return [trouble["code"] for trouble in daemon.ask("/v1/status")["troubles"]]


def mapped_bytes(process: int, below: pathlib.Path) -> int:
    """Returns how much of these files counts as memory of a process. The program's own file is large in tests."""
    maps = re.findall(r"^[0-9a-f]+-[0-9a-f]+ ([^\n]*)\n.*?^Rss: +(\d+)", pathlib.Path(f"/proc/{process}/smaps").read_text(), re.M | re.S)
    return sum(int(size) << 10 for name, size in maps if str(below) in name)


@contextlib.contextmanager
def machines(first: Daemon) -> Iterator[tuple[Moto, Daemon, tuple[str, ...]]]:
    """Gives a bucket, a second daemon that is not started yet, and the options for its addresses."""
    (first.place / "other").mkdir()
    second, bucket = Daemon(first.binary, first.place / "other"), Moto()
    second.address = f"127.0.0.1:{free_port()}"
    for daemon in (first, second):
        daemon.environment |= bucket.variables()
    bucket.client().create_bucket(Bucket="shared")
    try:
        yield bucket, second, ("--s3", "0", "--http", second.address)
    finally:
        second.kill()
        first.kill()
        for item in bucket.client().list_objects_v2(Bucket="shared").get("Contents", []):
            bucket.client().delete_object(Bucket="shared", Key=item["Key"])
        bucket.close()


def test_a_name_makes_one_table_and_a_name_that_engines_would_confuse_with_it_is_refused(daemon: Daemon) -> None:
    assert catalog(daemon).list_namespaces() == [("default",)] and catalog(daemon).list_tables("default") == []
    send(daemon, "Web-Logs.v2", 1)
    assert catalog(daemon).list_tables("default") == [("default", "web_logs_v2")]
    assert send(daemon, "web_logs-V2", 2, status=409)["code"] == "name_taken"
    assert "Web-Logs.v2" in daemon.ask("/v1/streams/web_logs_v2", 404)["detail"]
    for name in ("a%20b", "a%2Fb", "%2E%2E", "x" * 250):
        send(daemon, name, 1, status=400)
    send(daemon, "x" * 249, 1)
    daemon.post("broken", b'{"n":', 400)
    assert [row["name"] for row in daemon.ask("/v1/streams")["streams"]] == ["Web-Logs.v2", "x" * 249]
    assert column(daemon, "default.web_logs_v2", "n") == [1]


def test_a_stream_has_consumers_and_keys_and_keeps_them_over_a_kill(daemon: Daemon) -> None:
    for _ in range(2):
        assert daemon.post("orders", b'{"n":1}\n{"n":2}', Idempotency_Key="first")["first"] == 1
        daemon.ask("/v1/streams/orders/consumers/billing?position=1", method="PUT")
        daemon.kill()
        daemon.serve()
    assert [json.loads(line)["id"] for line in daemon.open("/v1/streams/orders/records?consumer=billing")] == [2]
    assert daemon.ask("/v1/streams/orders/trim?keep-records=0", 409, "POST")["code"] == "not_seen", "nothing is sealed"
    assert daemon.ask("/v1/streams/orders")["keep"] == ["7d"]
    assert "is served already" in daemon.run("--data-dir", daemon.place / "hold", "serve", daemon.place / "data", "--s3", 0, "--http", 0, code=8).stderr


def test_sealed_records_leave_the_log_and_stay_in_the_table(idle: Daemon) -> None:
    idle.serve("--seal-after", "100ms", "--keep", "unseen")
    send(idle, "orders", 1, 2)
    sealed(idle)
    idle.kill()
    idle.serve("--keep", "unseen")
    until(lambda: idle.ask("/v1/streams/orders")["first"] is None, "the log is trimmed")
    send(idle, "orders", 0.5, 4)
    idle.post("orders", b'{"n":"none"}')
    assert column(idle, "default.orders", "n") == [1, 2, 0.5, 4, None]
    until(lambda: idle.metrics()["loghold_misfits", "orders"] == 1, "the misfit is counted")


def test_a_removed_stream_leaves_no_file_and_its_name_begins_anew(idle: Daemon) -> None:
    idle.serve("--seal-after", "100ms")
    for stream in ("orders", "other"):
        send(idle, stream, 1)
    sealed(idle)
    send(idle, "orders", 2)
    sealed(idle)
    follow = ("--data-dir", idle.place / "copy", "apply", "--from", idle.ask("/v1/streams/orders")["store"])
    idle.run(*follow)
    assert column(idle, "default.orders", "n") == [1, 2]
    idle.ask("/v1/streams/orders", method="DELETE")
    (left,) = (path for path in idle.entries() if "orders" in path.parts and path.is_file())
    assert json.loads(left.read_text())["is_removed"] and catalog(idle).list_tables("default") == [("default", "other")]
    idle.post("orders", b'{"n":"text"}')
    assert column(idle, "default.orders", "n") == ["text"]
    sealed(idle)
    idle.run(*follow[:-1], idle.ask("/v1/streams/orders")["store"])
    assert len(json.loads(idle.run("--data-dir", idle.place / "copy", "chunk", "ls", "--json").stdout)) == 1, "a hold forgets it too"
    # This is what a crash leaves right after the commit point of a removal.
    idle.kill()
    (idle.place / "data/streams/other").rename(idle.place / "data/removed/other")
    idle.serve()
    until(lambda: all(path.name != "other" or "_streams" in path.parts for path in idle.entries()), "the removal is finished")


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
        assert "cannot move" in other.run("serve", other.place / "data", *addresses, "--namespace", "third", code=2).stderr
        # A directory remembers its store and its namespace, and starts while the bucket is silent.
        with Moto.silence():
            other.serve(*addresses)
            send(other, "orders", 8)
            send(other, "new", 9)
            assert "does not answer" in other.ask("/v1/streams/new")["notes"][0]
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
        assert column(idle, "default.web_orders", "n") == [1, 2, 2.5]
        idle.kill()
        assert "belongs to" in idle.run("serve", idle.place / "data", code=8).stderr
        # A removal that it had begun must not take the records of the other daemon when it comes back.
        (idle.place / "data/streams/web_orders").rename(idle.place / "data/removed/web_orders")
        idle.serve("--take-over")
        assert column(idle, "default.web_orders", "n") == [1, 2, 2.5]


def test_of_two_copies_of_a_directory_only_one_is_served(idle: Daemon) -> None:
    idle.serve("--store", idle.place / "store")
    idle.kill()
    shutil.copytree(idle.place / "data", idle.place / "copy", ignore=shutil.ignore_patterns("hold"))
    idle.serve()
    until(lambda: len(list((idle.place / "store/_claims/default").glob("*.json"))) == 2, "the start is claimed")
    assert str(idle.place / "data") in idle.run("serve", idle.place / "copy", "--s3", 0, "--http", 0, code=8).stderr


def test_a_directory_that_goes_away_takes_no_records_and_the_status_says_so(daemon: Daemon) -> None:
    send(daemon, "orders", 1)
    (daemon.place / "data/streams/orders/log").rename(daemon.place / "log")
    send(daemon, "orders", 2, status=503)
    until(lambda: troubles(daemon), "the log is missed")
    for words in ([], ["--data-dir", daemon.place / "data"]):
        assert "orders" in daemon.run("status", "--check", *words, code=1).stdout
    (daemon.place / "data").rename(daemon.place / "gone")
    send(daemon, "new", 1, status=503)
    assert not (daemon.place / "data").exists()


def test_a_restored_directory_says_what_it_lacks_and_keeps_the_records_of_both(idle: Daemon) -> None:
    store = ("--store", idle.place / "store", "--seal-after", "100ms")
    idle.serve(*store)
    send(idle, "orders", 1)
    sealed(idle)
    shutil.copytree(idle.place / "data", idle.place / "backup", ignore=shutil.ignore_patterns("hold"))
    send(idle, "orders", 2)
    send(idle, "later", 7)
    sealed(idle)
    idle.kill()
    shutil.rmtree(idle.place / "data")
    (idle.place / "backup").rename(idle.place / "data")
    idle.serve(*store)
    send(idle, "orders", 3)

    def advised() -> str:
        return " ".join(trouble["what"] for trouble in idle.ask("/v1/status")["troubles"] if "--take-over" in trouble["what"] + trouble["advice"])

    until(lambda: "orders" in advised() and "later" in advised(), "both streams are named")
    idle.kill()
    idle.serve(*store, "--take-over")
    assert [column(idle, table, "n") for table in ("default.orders", "default.later")] == [[1, 2, 3], [7]]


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
            idle.serve("--seal-after", "200ms")
            append()
            idle.ask("/v1/streams/big/consumers/slow?position=0", method="PUT")
            until(lambda: not append() and "log_full" in troubles(idle), "the disk is full", 120)
            sealed(idle)
            idle.ask("/v1/streams/big/consumers/slow", method="DELETE")
            until(lambda: append() and appended * 100_000 > 320 << 20, "the log makes room by itself", 120)
            assert idle.ask("/v1/streams/big")["rows"] == appended
        finally:
            idle.kill()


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
