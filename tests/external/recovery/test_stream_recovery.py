"""Recovery of streams with a Kafka client, a small disk and a failing bucket."""

import base64
import json
import random
import shutil
import threading

import pytest

from file_systems import mounted
from hold import RUN_SECONDS_MAX, until
from kafka_client import member, take
from spoiled_bucket import STORE, Fault, spoiled_bucket
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import AT_ONCE, column, folders, seal_each, sealed, send, show, troubles


def rows(daemon: Daemon, stream: str, name: str = "n") -> dict[int, str | None]:
    """Returns the cells of a column by the numbers of their rows."""
    report = daemon.ask(f"/v1/streams/{stream}/rows?limit=100")
    return {int(row[report["columns"].index("_record")]): row[report["columns"].index(name)] for row in report["rows"]}


def in_log(daemon: Daemon, stream: str) -> dict[int, str]:
    lines = map(json.loads, daemon.open(f"/v1/streams/{stream}/records"))
    return {line["id"]: str(json.loads(line["text"])["n"]) for line in lines}


@pytest.mark.parametrize("damaged", [3, 4])
def test_a_damaged_record_is_given_up_alone_while_the_daemon_runs(idle: Daemon, damaged: int) -> None:
    idle.serve()
    idle.post("a", b"\n".join(b'{"n":%d,"who":"<%d>"}' % (number, number) for number in range(1, 5)))
    send(idle, "a", 5)
    idle.kill()
    for path in (idle.place / "data/streams/a/log").rglob("data.*"):
        path.write_bytes(path.read_bytes().replace(b"<%d>" % damaged, b"<x>"))
    idle.serve()
    assert "1 corrupt record" in idle.run("stream", "accept-loss", "a", code=2).stderr
    assert f"record {damaged} of the log" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    left = [number for number in range(1, 7) if number != damaged]
    assert send(idle, "a", 6)["first"] == 6 and rows(idle, "a") == in_log(idle, "a") == {number: str(number) for number in left}
    with member("g", "a") as consumer:
        assert [one.offset() + 1 for one in take(consumer, 5)] == left
    assert show(idle, "a")["rows"] == 5
    idle.run("stream", "set", "a", "seal-after=1ms")
    sealed(idle)
    assert column(idle, "default.a", "_record") == left and "nothing is lost" in idle.run("stream", "accept-loss", "a").stdout
    until(lambda: troubles(idle) == [], "the conditions end")


def test_a_pin_without_room_is_refused_before_it_writes(idle: Daemon, dice: random.Random) -> None:
    (idle.place / "data").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=60m", "tmpfs", idle.place / "data"):
        idle.serve(*AT_ONCE)
        idle.post("a", json.dumps([{"n": number, "x": base64.b64encode(dice.randbytes(5000)).decode()} for number in range(1000)]).encode())
        idle.ask("/v1/streams/a/consumers/keeps-the-log?position=0", method="PUT")
        sealed(idle)
        # A third of this disk is the reserve, and the table has 5 MB.
        idle.file("data/filler", bytes(shutil.disk_usage(idle.place / "data").free - (23 << 20)))
        before = folders(idle, "a")
        for words in (("pin", "a", "n", "text"), ("pin", "a", "x", "fields(logfmt)"), ("drop-column", "a", "x", "--yes")):
            assert "to spare" in idle.run("stream", *words, code=7).stderr
        assert folders(idle, "a") == before and send(idle, "b", 1)["first"] == 1
        idle.kill()


def test_a_pin_is_cancelled_halfway_and_leaves_no_file(idle: Daemon) -> None:
    with spoiled_bucket(idle) as bucket:
        idle.serve(*STORE, *AT_ONCE)
        seal_each(idle, "a", *({"n": number} for number in range(4)))
        before, is_halfway = {key for key in bucket.minio.objects() if "/chunks/" in key}, threading.Event()

        def stop_halfway(method: str, path: str) -> Fault:
            if method == "PUT" and "/chunks/2-" in path:
                is_halfway.set()
                return (403, "AccessDenied")
            return None

        bucket.fault = stop_halfway
        assert idle.open("/v1/streams/a/pins?column=n&type=text", "PUT").status >= 500 and is_halfway.wait(RUN_SECONDS_MAX)
        assert "the pin of n" in idle.run("stream", "pin", "a", "--cancel").stdout
        # If an epoch has begun with the pin, its first chunk was written twice, and the orphan goes after the grace.
        assert all("/chunks/0-0-" in key for key in before ^ {key for key in bucket.minio.objects() if "/chunks/" in key})
        seal_each(idle, "a", {"n": 4})
        idle.kill()
        idle.serve(*AT_ONCE)
        assert sorted(column(idle, "default.a", "n")) == list(range(5)) and troubles(idle) == []


@pytest.mark.parametrize("takes_over", [False, True], ids=["restart", "failover"])
def test_a_half_made_parsing_pin_and_drop_are_finished_by_the_next_daemon(idle: Daemon, takes_over: bool) -> None:
    with spoiled_bucket(idle) as bucket:
        idle.serve(*STORE, *AT_ONCE)
        seal_each(idle, "a", *({"log": f"n={number} secret=s{number}"} for number in range(4)))
        for words in (("pin", "a", "log", "fields(logfmt)"), ("drop-column", "a", "log.secret", "--yes")):
            before = {key for key in bucket.minio.objects() if "/chunks/" in key}
            bucket.fault = lambda method, path: (403, "AccessDenied") if method == "PUT" and "/chunks/2-" in path else None
            assert "has recorded the pin" in idle.run("stream", *words, code=6).stderr
            assert any("/chunks/0-" in key for key in set(bucket.minio.objects()) - before), "the rewrite has begun"
            idle.kill()
            bucket.fault = lambda *_: None
            if takes_over:
                shutil.rmtree(idle.place / "data")
            idle.serve(*STORE, *AT_ONCE, *(["--take-over"] if takes_over else []))
            until(lambda: not any("in progress" in note for note in show(idle, "a")["notes"]), "the rewrite ends")
        seal_each(idle, "a", {"log": "n=4 secret=s4"})
        assert rows(idle, "a", "log.n") == {number + 1: str(number) for number in range(5)}
        assert rows(idle, "a", "_exact") == {number + 1: f'{{"log":"n={number} secret="}}' for number in range(5)}
        assert troubles(idle) == []


@pytest.mark.parametrize("withdrawal", [("--cancel",), ("user", "auto")], ids=["cancelled", "accepted again"])
def test_a_half_made_drop_that_is_withdrawn_loses_no_value(idle: Daemon, withdrawal: tuple[str, ...]) -> None:
    with spoiled_bucket(idle) as bucket:
        idle.serve(*STORE, *AT_ONCE)
        idle.run("stream", "pin", "a", "user.n", "long")
        seal_each(idle, "a", *({"user": {"n": number}} for number in range(4)))
        bucket.fault = lambda method, path: (403, "AccessDenied") if method == "PUT" and "/chunks/2-" in path else None
        idle.run("stream", "drop-column", "a", "user", "--yes", code=6)
        assert "user is being dropped" in idle.run("stream", "pin", "a", "user", "json", code=2).stderr
        # Accepting it again still removes the pin within it, and that rewrite fails too.
        idle.run("stream", "pin", "a", *withdrawal, code=6 if "auto" in withdrawal else 0)
        bucket.fault = lambda *_: None
        seal_each(idle, "a", {"user": {"n": 4}})
        assert rows(idle, "a", "user.n") == {number + 1: str(number) for number in range(5)}


@pytest.mark.parametrize("before", [["long"], []], ids=["pinned", "not pinned"])
def test_a_half_made_pin_that_the_old_type_replaces_keeps_no_erasure_waiting(idle: Daemon, before: list[str]) -> None:
    with spoiled_bucket(idle) as bucket:
        idle.serve(*STORE, *AT_ONCE)
        seal_each(idle, "a", *({"n": number} for number in range(4)))
        for kind in before:
            idle.run("stream", "pin", "a", "n", kind)
        bucket.fault = lambda method, path: (403, "AccessDenied") if method == "PUT" and "/chunks/2-" in path else None
        idle.run("stream", "pin", "a", "n", "text", code=6)
        idle.run("stream", "pin", "a", "n", "long")
        bucket.fault = lambda *_: None
        idle.run("stream", "erase", "a", "--where", "n = 1", "--yes")
        assert sorted(column(idle, "default.a", "n")) == [0, 2, 3]
