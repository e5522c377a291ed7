"""Recovery of named streams: take-overs, old copies of a directory, backups, damage, and pins that cannot go on."""

import base64
import json
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from hold import RUN_SECONDS_MAX, until
from spoiled_bucket import STORE, Fault, spoiled_bucket
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from test_away import mounted
from test_kafka import member, take
from test_named_streams import catalog, column, sealed, send, troubles
from test_upkeep import AT_ONCE, FIXTURES, SECRET, committed_folders, folders, seal_each, show, with_secret


def rows(daemon: Daemon, stream: str, name: str = "n") -> dict[int, str | None]:
    """Returns the cells of a column by the numbers of their rows."""
    report = daemon.ask(f"/v1/streams/{stream}/rows?limit=100")
    return {int(row[report["columns"].index("_record")]): row[report["columns"].index(name)] for row in report["rows"]}


def in_log(daemon: Daemon, stream: str) -> dict[int, str]:
    lines = map(json.loads, daemon.open(f"/v1/streams/{stream}/records"))
    return {line["id"]: str(json.loads(line["text"])["n"]) for line in lines}


def test_an_old_copy_of_the_directory_takes_no_decision_back_and_reaches_no_later_stream(idle: Daemon) -> None:
    data, copy, store = idle.place / "data", idle.place / "copy", ("--store", (idle.place / "store").as_uri())
    idle.serve(*store, *AT_ONCE, "--grace", "1s")
    for stream in ("kept", "again", "gone"):
        seal_each(idle, stream, {"n": 1, "who": SECRET if stream == "kept" else "x"})
    idle.run("stream", "pin", "kept", "n", "long")
    first = catalog(idle).load_table("default.again").metadata
    idle.run("backup", data, copy, "--without-tables")
    idle.run("stream", "pin", "kept", "n", "text")
    seal_each(idle, "kept", {"n": "two"})
    idle.run("stream", "erase", "kept", "--yes", stdin=b"1")
    for stream in ("again", "gone"):
        idle.run("stream", "rm", stream, "--yes")
    seal_each(idle, "again", {"n": 7})
    later = catalog(idle).load_table("default.again").metadata
    assert later.table_uuid != first.table_uuid and later.location != first.location
    idle.kill()
    shutil.rmtree(data)
    copy.rename(data)
    assert "--take-over" in idle.run("serve", data, code=8).stderr
    idle.serve(*AT_ONCE, "--grace", "1s", "--take-over")
    assert send(idle, "kept", 3)["first"] == 3 and send(idle, "again", 8)["first"] == 2
    assert rows(idle, "kept") == {2: "two", 3: "3"} and rows(idle, "again") == {1: "7", 2: "8"}
    assert [row["name"] for row in idle.ask("/v1/streams")["streams"]] == ["again", "kept"] and troubles(idle) == []
    assert len(list((data / "set-aside").iterdir())) == 2 and with_secret(idle, "data/streams") == []


def test_a_stream_of_an_earlier_program_whose_numbers_differ_gets_those_of_its_table(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "streams-1-continued", idle.place / "data")
    idle.serve("--keep", "all")
    assert show(idle, "orders")["next"] == 7, "no client sees the old numbers"
    assert rows(idle, "orders") == {number: str(number) for number in range(1, 7)} and in_log(idle, "orders") == {4: "4", 5: "5", 6: "6"}
    assert idle.run("tail", "orders", "--consumer", "billing").stdout == '{"n":5}\n{"n":6}\n'
    assert idle.post("orders", b'{"n":6}', Idempotency_Key="sixth")["first"] == 6 and send(idle, "orders", 7)["first"] == 7
    assert troubles(idle) == []


def test_a_stream_of_an_earlier_program_gives_out_no_number_and_loses_no_row_before_its_store_has_answered(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "streams-1-continued", idle.place / "data")
    blocker = idle.place / "data/store/_streams"
    blocker.write_text("no folder")
    idle.serve("--keep", "all", "--expire", "1s")
    assert "waits for its store" in send(idle, "orders", 7, status=503)["detail"] and idle.open("/v1/streams/orders/records").status == 503
    blocker.unlink()
    until(lambda: troubles(idle) == ["expiry_held"] and idle.open("/v1/streams/orders/records").status == 200, "the store has answered")
    assert send(idle, "orders", 7)["first"] == 7 and len(rows(idle, "orders")) == 7


def test_a_backup_of_an_earlier_program_reaches_no_later_stream_of_its_name(idle: Daemon) -> None:
    """The later stream has a first folder and no card, as if an earlier program had made it too."""
    data, store = idle.place / "data", idle.place / "store"
    idle.serve("--store", store.as_uri(), *AT_ONCE)
    seal_each(idle, "a", {"n": 1})
    idle.kill()
    shutil.copytree(data, idle.place / "copy", ignore=shutil.ignore_patterns("hold"))
    for folder in (data / "streams/a", store / "default/a", store / "_streams"):
        shutil.rmtree(folder)
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 2})
    idle.kill()
    for folder in (data, store / "_streams"):
        shutil.rmtree(folder)
    (idle.place / "copy").rename(data)
    (data / "streams/a/stream.json").write_text('{"name":"a","pins":[]}')
    idle.serve("--take-over")
    assert rows(idle, "a") == {1: "2"} and len(list((data / "set-aside").iterdir())) == 1


@pytest.mark.parametrize("words", [(), ("--take-over",)])
def test_a_stream_that_was_made_again_finds_its_table_and_keeps_its_rows_without_any_card(idle: Daemon, words: tuple[str, ...]) -> None:
    shutil.copytree(FIXTURES / "streams-2", idle.place / "data")
    shutil.rmtree(idle.place / "data/store/_streams")
    (idle.place / "data/streams/orders/stream.json").write_text('{"name":"orders","pins":[]}')
    if words:
        shutil.rmtree(idle.place / "data/streams/orders")
    idle.serve("--expire", "1s", *words)
    assert send(idle, "orders", 4)["first"] == 4 and rows(idle, "orders") == {1: "1", 3: "3", 4: "4"} and troubles(idle) == ["expiry_held"]


def test_a_log_that_has_lost_its_first_file_continues_its_table(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2})
    idle.kill()
    (idle.place / "data/streams/a/log/0/data.0").write_bytes(b"")
    idle.serve(*AT_ONCE, "--take-over")
    assert send(idle, "a", 3)["first"] == 3 and rows(idle, "a") == {1: "1", 2: "2", 3: "3"}


def test_a_backup_goes_on_after_damaged_streams_and_can_move_to_another_store(idle: Daemon) -> None:
    data, copy = idle.place / "data", idle.place / "copy"
    idle.serve(*AT_ONCE)
    for stream in "abc":
        seal_each(idle, stream, {"n": 1}, {"n": 2})
    idle.kill()
    (folders(idle, "a")[0] / "records.parquet").unlink()
    (data / "streams/b/log/metadata").write_bytes(b"")
    assert "damaged: a (" in (said := idle.run("backup", data, copy, code=5).stderr) and "; b (its log was left out" in said
    shutil.rmtree(data)
    (copy / "store").rename(idle.place / "store")
    copy.rename(data)
    idle.serve("--store", (idle.place / "store").as_uri())
    idle.run("stream", "accept-loss", "a", "--yes")
    assert [rows(idle, stream) for stream in "abc"] == [{1: "1", 2: "2"}] * 3 and send(idle, "b", 3)["first"] == 3


def test_no_query_sees_an_erased_row_while_a_lost_table_is_sealed_again(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    send(idle, "a", 1, 2, 3)
    idle.ask("/v1/streams/a/consumers/slow?position=0", method="PUT")
    idle.run("stream", "erase", "a", "--yes", stdin=b"2")
    shutil.rmtree(idle.place / "data/store/default/a")
    command = idle.start("stream", "accept-loss", "a", "--yes")
    while command.poll() is None:
        assert "2" not in [row[0] for row in json.load(idle.open("/v1/streams/a/rows")).get("rows", [])]
    assert command.returncode == 0, command.communicate()
    assert rows(idle, "a") == {1: "1", 3: "3"}


def test_the_directory_of_version_2_opens_with_its_cards(idle: Daemon) -> None:
    shutil.copytree(FIXTURES / "streams-2", idle.place / "data")
    idle.serve("--keep", "all", "--expire", "1s")
    assert rows(idle, "orders") == {1: "1", 3: "3"} and show(idle, "orders")["store"].rstrip("/").endswith("orders-" + show(idle, "orders")["id"])
    assert [(one["value"], one["source"]) for one in show(idle, "orders")["settings"]] == [("never", "stream"), ("all", "default"), ("1ms", "stream")]
    assert [one["type"] for one in show(idle, "orders")["columns"] if one["is_pinned"]] == ["text"]
    assert send(idle, "orders", 4)["first"] == 4 and [row["name"] for row in idle.ask("/v1/streams")["streams"]] == ["orders"]


def test_backups_of_a_busy_daemon_open_with_every_record_from_before_them(idle: Daemon) -> None:
    idle.serve(*AT_ONCE, "--grace", "1s", "--keep", "unseen")
    last, ending, before = [send(idle, "a", 1)["first"]], threading.Event(), []

    def produce() -> None:
        while not ending.is_set():
            last.append(send(idle, "a", last[-1] + 1)["first"])

    with ThreadPoolExecutor() as pool:
        producer = pool.submit(produce)
        try:
            for number in range(3):
                until(lambda: len(last) > 100 * len(before), "more records are there")
                before.append(last[-1])
                idle.run("backup", idle.place / "data", idle.place / f"copy{number}")
        finally:
            ending.set()
        producer.result()
    assert "is not empty" in idle.run("backup", idle.place / "data", idle.place / "copy0", code=2).stderr
    for number, least in enumerate(before):
        idle.kill()
        shutil.rmtree(idle.place / "data")
        (idle.place / f"copy{number}").rename(idle.place / "data")
        idle.serve(*AT_ONCE)
        count = send(idle, "a", show(idle, "a")["next"])["first"]
        sealed(idle)
        assert count > least and sorted(column(idle, "default.a", "n")) == list(range(1, count + 1)) and troubles(idle) == []


def test_lost_files_are_sealed_again_from_the_log_without_erased_rows(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    for first in (1, 4, 7):
        send(idle, "a", first, first + 1, first + 2)
        sealed(idle)
    idle.ask("/v1/streams/a/trim?before=2", method="POST")
    idle.ask("/v1/streams/a/consumers/slow?position=1", method="PUT")
    idle.run("stream", "erase", "a", "--yes", stdin=b"5")
    for folder in folders(idle, "a"):
        (folder / "records.parquet").unlink()
    assert "seal 7 rows again from the log, give up 1 row" in idle.run("stream", "accept-loss", "a", code=2).stderr
    idle.run("stream", "accept-loss", "a", "--yes")
    assert send(idle, "a", 10)["first"] == 10 and sorted(column(idle, "default.a", "n")) == [2, 3, 4, 6, 7, 8, 9, 10]
    until(lambda: troubles(idle) == [], "the conditions end")


@pytest.mark.parametrize("damaged", [3, 4])
def test_a_damaged_record_is_given_up_alone_while_the_daemon_runs(idle: Daemon, damaged: int) -> None:
    idle.serve()
    idle.post("a", b"\n".join(b'{"n":%d,"who":"<%d>"}' % (number, number) for number in range(1, 5)))
    send(idle, "a", 5)
    idle.kill()
    for path in (idle.place / "data/streams/a/log").rglob("data.*"):
        path.write_bytes(path.read_bytes().replace(b"<%d>" % damaged, b"<x>"))
    idle.serve()
    assert "1 damaged record" in idle.run("stream", "accept-loss", "a", code=2).stderr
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


@pytest.mark.parametrize("name", ["groups.json", "loghold.json", "streams/web/stream.json"])
def test_an_empty_file_stops_no_start_if_the_rest_knows_what_it_had(idle: Daemon, name: str) -> None:
    idle.serve()
    send(idle, "Web", 1)
    idle.run("stream", "set", "Web", "keep=1d")
    idle.ask("/v1/streams/Web/consumers/kafka.g?position=1", method="PUT")
    idle.kill()
    (idle.place / "data" / name).write_text("")
    idle.serve()
    until(lambda: troubles(idle) == [], "the stream is open")
    assert send(idle, "Web", 2)["first"] == 2 and show(idle, "Web")["keep"] == ["1d"]
    groups = idle.place / "data/groups.json"
    until(lambda: name != groups.name or '"g"' in groups.read_text(), "the group is found in the log")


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
        assert "to spare" in idle.run("stream", "pin", "a", "n", "text", code=7).stderr
        assert folders(idle, "a") == before and send(idle, "b", 1)["first"] == 1
        idle.kill()


def test_a_pin_that_meets_a_damaged_file_is_taken_back_and_sealing_goes_on(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2}, {"n": 3})
    file = committed_folders(idle, "a")[1] / "records.parquet"
    file.write_bytes(b"PAR1?" + file.read_bytes()[5:])
    assert "taken back" in idle.run("stream", "pin", "a", "n", "text", code=1).stderr
    seal_each(idle, "a", {"n": 4})
    idle.run("stream", "accept-loss", "a", "--yes")
    idle.run("stream", "pin", "a", "n", "text")
    assert sorted(column(idle, "default.a", "n")) == ["1", "2", "3", "4"]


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
