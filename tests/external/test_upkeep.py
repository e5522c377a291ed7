"""A stream that nobody looks after: merging, the grace, expiry, erasure, and files that somebody else has removed."""

import json
import os
import pathlib
import pty
import shutil
import subprocess
import sys
import typing
import urllib.error
import urllib.request

import pyarrow.parquet
import pytest

from hold import RUN_SECONDS_MAX, until
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401
from test_named_streams import STORE, column, machines, sealed, send, troubles

FIXTURES = pathlib.Path(__file__).parents[2] / "crates/loghold/tests/fixtures"
AT_ONCE = ("--seal-after", "1ms")
# It is the greatest text of its column, so the ranges of manifests have it too.
SECRET = "zz-secret@example.com"

PLANNED_FILES = """
import sys
from pyiceberg.catalog import load_catalog
table = load_catalog("loghold", type="rest", uri=sys.argv[1]).load_table("default.a")
print(len(list(table.scan(row_filter=sys.argv[2]).plan_files())))
"""


def show(daemon: Daemon, stream: str) -> typing.Any:
    return daemon.ask(f"/v1/streams/{stream}")


def seal_each(daemon: Daemon, stream: str, *records: dict[str, typing.Any]) -> None:
    for record in records:
        daemon.post(stream, json.dumps(record).encode())
        sealed(daemon)


def folders(daemon: Daemon, table: str) -> list[pathlib.Path]:
    """Returns the directories of a table's chunks, the dead ones too, by their first blocks."""
    return sorted((daemon.place / "data/store/default" / table / "chunks").iterdir(), key=lambda path: int(path.name.split("-")[0]))


def committed_folders(daemon: Daemon, table: str) -> list[pathlib.Path]:
    """Returns those of them that a manifest or an epoch names. A chunk that an epoch has overtaken is written again, and its
    first directory is in no table."""
    store = daemon.place / "data/store/default" / table
    named = "".join(path.read_text() for kind in ("manifests", "epochs") for path in (store / kind).glob("*.json"))
    return [path for path in folders(daemon, table) if f'"chunks/{path.name}"' in named]


def has_secret(path: pathlib.Path) -> bool:
    try:
        content = path.read_bytes()
    except (FileNotFoundError, IsADirectoryError):
        return False
    if content.startswith(b"PAR1"):
        content += str(pyarrow.parquet.read_table(pyarrow.BufferReader(content), use_threads=False).to_pylist()).encode()
    return SECRET.encode() in content or SECRET.encode().hex().encode() in content


def with_secret(daemon: Daemon, *places: str) -> list[str]:
    entries = (entry for place in places for entry in daemon.entries(place).items())
    return sorted(str(path.relative_to(daemon.place)) for path, _ in entries if path.is_file() and has_secret(path))


def test_chunks_are_merged_by_field_id_and_replaced_files_go_after_the_grace(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", *({"n": number + 0.5 * (number == 9), f"k{number // 8}": {"x": number}} for number in range(18)))
    until(lambda: show(idle, "a")["chunks"] <= 3, "sixteen chunks are merged")
    assert column(idle, "default.a", "n") == [number + 0.5 * (number == 9) for number in range(18)]
    assert column(idle, "default.a", "k1") == [{"x": number} if number // 8 == 1 else None for number in range(18)]
    assert len(committed_folders(idle, "a")) == 19, "the replaced files stay for the grace"
    idle.kill()
    store = idle.place / "data/store/default/a"
    shutil.copytree(folders(idle, "a")[-1], store / "chunks/18-18-0123456789abcdef-e1")
    (store / "chunks/mine").mkdir()
    idle.serve(*AT_ONCE, "--grace", "1s")
    until(lambda: len(os.listdir(store / "manifests")) <= 5, "old manifests go")
    assert len(os.listdir(store / "chunks")) == show(idle, "a")["chunks"] + 1 and (store / "chunks/mine").exists()
    assert len(column(idle, "default.a", "n")) == 18 and troubles(idle) == []
    idle.run("store", "check", store)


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


def test_rows_expire_by_age_or_size_for_all_streams_or_for_one(idle: Daemon) -> None:
    idle.serve(*AT_ONCE, "--grace", "1s", "--expire", "2s", "--expire", "Kept=never", "--expire", "small=1KiB")
    for stream in ("Kept", "small", "old"):
        seal_each(idle, stream, {"n": 1}, {"n": 2, "mail": SECRET if stream == "old" else None})
    until(lambda: [show(idle, stream)["rows"] for stream in ("Kept", "small", "old")] == [2, 1, 0], "the rows expire")
    until(lambda: show(idle, "old")["first"] is None and not with_secret(idle, "data/store"), "they leave the log and the store")
    assert [column(idle, f"default.{table}", "n") for table in ("kept", "small", "old")] == [[1, 2], [2], []]
    assert "expire" in idle.run("stream", "show", "small").stdout
    idle.kill()
    idle.serve(*AT_ONCE)
    seal_each(idle, "old", {"n": 3})
    assert column(idle, "default.old", "_record") == [3]
    for wrong, why in ((["6m"], "months"), (["30"], "no unit"), (["a=1d", "--expire", "a=never"], "both")):
        assert why in idle.run("serve", idle.place / "other", "--expire", *wrong, code=2).stderr


def test_erased_values_leave_the_table_at_once_and_every_file_after_the_grace(idle: Daemon) -> None:
    idle.give_extensions()
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1, "mail": "b"}, {"n": 2, "mail": SECRET}, {"n": 3, "ids": {"x": 1, f"1{SECRET}": 2}, "mail": SECRET})
    store = show(idle, "a")["store"]
    idle.run("store", "iceberg", store)
    idle.run("--data-dir", idle.place / "copy", "apply", "--from", store)
    idle.ask("/v1/streams/a/consumers/reader?position=1", method="PUT")
    idle.kill()
    idle.serve("--seal-after", "1h")
    idle.post("a", json.dumps([{"n": 4, "mail": SECRET}, {"n": 5, "mail": "c"}]).encode())
    found = idle.run("sql", "-o", "raw", f"SELECT _record FROM a WHERE mail = '{SECRET}'").stdout
    said = idle.run("stream", "erase", "a", "--yes", stdin=found.encode()).stdout
    assert all(words in said for words in ("3 records from the table", "of the grace", "have read them: reader", "backups")), said
    assert column(idle, "default.a", "n") == [1, 5]
    assert {path.split("/")[1] for path in with_secret(idle, "data")} == {"store", "streams"}
    idle.kill()
    idle.serve("--grace", "1s")
    idle.ask("/v1/streams/a/consumers/reader?position=5", method="PUT")
    until(lambda: show(idle, "a")["erasing"] is None, "the erasure is finished")
    idle.run("--data-dir", idle.place / "copy", "apply", "--from", store)
    assert with_secret(idle, "data", "copy") == []
    send(idle, "a", 6)
    assert column(idle, "default.a", "_record") == [1, 5, 6] and troubles(idle) == []


def test_an_erasure_asks_first_and_refuses_what_could_hit_another_row(daemon: Daemon) -> None:
    send(daemon, "a", 1, 2, 3)
    for given, code, why in [(b"1\n4\n", 2, "no record 4"), (b"0", 2, "no record 0"), (b"n\n1\n", 2, "line 1"), (b"", 3, "no record")]:
        assert why in daemon.run("stream", "erase", "a", "--yes", stdin=given, code=code).stderr
    assert "--yes" in daemon.run("stream", "erase", "a", stdin=b"1\n", code=2).stderr
    for answer, code, rows in [(b"n\n", 1, 3), (b"y\n", 0, 2)]:
        keyboard, terminal = pty.openpty()
        os.write(keyboard, answer)
        # A process that leads a session gets the first terminal that it opens as its own.
        script = f'exec 2<> {os.ttyname(terminal)}; echo 2 | "$0" stream erase a'
        done = subprocess.run(["bash", "-c", script, daemon.binary], env=daemon.environment, start_new_session=True, timeout=RUN_SECONDS_MAX, check=False)
        assert (done.returncode, show(daemon, "a")["rows"]) == (code, rows)
        assert b"Erase 1 record of the table default.a" in os.read(keyboard, 4096)
        os.close(keyboard)
        os.close(terminal)


def test_an_erasure_and_a_removal_empty_the_cache_of_a_bucket(idle: Daemon) -> None:
    def cached() -> list[str]:
        return [path.name for path in idle.entries("data/hold/.objects") if len(path.name) == 32]

    with machines(idle):
        idle.serve(*STORE, *AT_ONCE, "--grace", "1s")
        seal_each(idle, "a", {"n": 1}, {"n": 2})
        until(lambda: show(idle, "a")["chunks"] == 2, "the table knows the chunks")
        assert column(idle, "default.a", "n") == [1, 2] and len(cached()) == 2
        idle.ask("/v1/streams/a/erasures", method="POST", body=b"[2]")
        until(lambda: show(idle, "a")["erasing"] is None, "the erasure is finished")
        assert cached() == [] and column(idle, "default.a", "n") == [1] and cached()
        idle.run("stream", "rm", "a", "--yes")
        assert cached() == []


@pytest.mark.parametrize("lost", ["a file", "the oldest objects", "everything"])
def test_lost_files_raise_a_condition_and_one_command_lets_the_rest_answer(idle: Daemon, lost: str) -> None:
    idle.serve(*AT_ONCE, "--keep", "all")
    seal_each(idle, "a", {"n": 1})
    store = idle.place / "data/store/default/a"
    until(lambda: (store / "epochs/recent").exists(), "the first epoch has begun")
    oldest = [*(store / "manifests").iterdir(), *(store / "epochs").iterdir(), *folders(idle, "a")[0].iterdir()]
    seal_each(idle, "a", {"n": 2}, {"n": 3})
    assert "nothing is lost" in idle.run("stream", "accept-loss", "a").stdout
    gone, named, left = {
        "a file": ([folders(idle, "a")[1] / "records.parquet"], folders(idle, "a")[1].name, [1, 3, 4]),
        "the oldest objects": (oldest, "manifests/00000000000000000001.json", [2, 3, 4]),
        "everything": ([path for path in store.rglob("*") if path.is_file()], "manifests are missing", [1, 2, 3, 4]),
    }[lost]
    if lost == "a file":
        idle.ask("/v1/streams/a/trim?before=3", method="POST")
    idle.kill()
    for path in gone:
        path.unlink()
    idle.serve(*AT_ONCE, "--keep", "all")
    until(lambda: named in json.dumps(idle.ask("/v1/status")["troubles"]), "a condition names it")
    assert "--yes" in idle.run("stream", "accept-loss", "a", code=2).stderr
    assert "accepted" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    seal_each(idle, "a", {"n": 4})
    assert column(idle, "default.a", "n") == left
    until(lambda: troubles(idle) == [], "all is well")


@pytest.mark.parametrize("lost", ["the newest epoch", "all epochs and manifests", "the newest mark", "everything"])
def test_a_loss_of_metadata_keeps_the_rows_and_brings_no_erased_one_back(idle: Daemon, lost: str) -> None:
    idle.serve(*AT_ONCE, "--grace", "1s")
    seal_each(idle, "a", {"n": 1}, {"n": 2}, {"n": 3})
    idle.ask("/v1/streams/a/consumers/slow?position=1", method="PUT")
    idle.run("stream", "erase", "a", "--yes", stdin=b"2")
    until(lambda: show(idle, "a")["erasing"]["in_files"] == 0, "only the log has the record")
    idle.kill()
    store = idle.place / "data/store/default/a"
    epochs, manifests = sorted(store.glob("epochs/0*")), sorted(store.glob("manifests/0*"))
    for path in {
        "the newest epoch": epochs[-1:],
        "all epochs and manifests": [*store.glob("epochs/*"), *manifests],
        "the newest mark": manifests[-1:],
        "everything": [path for path in store.rglob("*") if path.is_file()],
    }[lost]:
        path.unlink()
    idle.serve(*AT_ONCE, "--grace", "1s")
    assert "accepted" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    idle.ask("/v1/streams/a/consumers/slow?position=3", method="PUT")
    until(lambda: show(idle, "a")["erasing"] is None, "the erasure is finished")
    seal_each(idle, "a", {"n": 4})
    assert column(idle, "default.a", "n") == column(idle, "default.a", "_record") == [1, 3, 4]


def of_catalog(daemon: Daemon, path: str) -> tuple[int, str]:
    """Returns the status and the body of an answer about the tables of the namespace."""
    try:
        with urllib.request.urlopen(f"{daemon.ask('/v1/streams')['engines']}/v1/namespaces/default/tables{path}") as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refusal:
        with refusal:
            return refusal.status, refusal.read().decode()


def test_nothing_takes_the_place_of_a_lost_manifest_and_the_running_daemon_accepts_the_loss(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2}, {"n": 3})
    for record in (b"1", b"2"):
        idle.run("stream", "erase", "a", "--yes", stdin=record)
        until(lambda: show(idle, "a")["erasing"]["in_table"] == 0, "the row is erased")
    idle.kill()
    store = idle.place / "data/store/default/a"
    # The manifest of the second erasure's chunk is lost, and so is the only epoch that knows it.
    lost = sorted(store.glob("manifests/0*"))[-2]
    for path in (lost, max(store.glob("epochs/0*"))):
        path.unlink()
    idle.serve(*AT_ONCE)
    until(lambda: "cannot be erased" in json.dumps(idle.ask("/v1/status")), "the erasures have tried to check the table")
    assert not lost.exists() and [of_catalog(idle, "/a")[0] for _ in range(3)] == [503] * 3
    assert "accepted" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    until(lambda: troubles(idle) == [], "all is well")
    seal_each(idle, "a", {"n": 4})
    assert column(idle, "default.a", "n") == [3, 4]


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_stream_without_its_description_fails_and_is_not_denied(idle: Daemon, is_removed: bool) -> None:
    idle.serve()
    for name in "ab":
        send(idle, name, 1)
    idle.kill()
    # Otherwise the store would say what the file has said.
    shutil.rmtree(idle.place / "data/store/_streams", ignore_errors=True)
    description = idle.place / "data/streams/a/stream.json"
    change(description, '"a"', '"c"')
    if is_removed:
        description.unlink()
    # A crash leaves such a folder while a stream is made.
    idle.run("log", "--log", idle.place / "data/streams/unmade/log", "init")
    idle.serve(*AT_ONCE)
    assert [table["name"] for table in json.loads(of_catalog(idle, "")[1])["identifiers"]] == ["a", "b"]
    assert [of_catalog(idle, f"/{table}")[0] for table in ("a", "b", "unmade")] == [503, 200, 404]
    until(lambda: troubles(idle) == ["table_failing"], "a condition names it")
    assert '{"name":"NAME","pins":[]}' in idle.ask("/v1/status")["troubles"][0]["advice"]
    idle.kill()
    description.write_text('{"name":"a","pins":[]}')
    idle.serve(*AT_ONCE)
    assert column(idle, "default.a", "n") == [1]


def change(path: pathlib.Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def test_a_damaged_pin_or_erasure_changes_no_row_and_the_manual_mends_it(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    for name in "ab":
        seal_each(idle, name, {"n": 1}, {"n": 2})
    idle.ask("/v1/streams/a/pins?column=n&type=text", method="PUT")
    until(lambda: column(idle, "default.a", "n") == ["1", "2"], "the pin is applied")
    idle.run("stream", "erase", "b", "--yes", stdin=b"1")
    until(lambda: column(idle, "default.b", "n") == [2], "the row is erased")
    idle.kill()
    pins, erasures = idle.place / "data/streams/a/stream.json", idle.place / "data/streams/b/erasures.json"
    change(pins, '"n"', '"o"')
    change(erasures, '"count":1', '"count":2')
    idle.serve(*AT_ONCE)
    until(lambda: "erasures.json is damaged: it does not match its checksum" in json.dumps(idle.ask("/v1/status")), "it is named")
    until(lambda: idle.open("/v1/streams/a").status == 200, "the store's card has replaced the damaged one")
    assert [one["path"] for one in show(idle, "a")["columns"] if one["is_pinned"]] == ["n"] and '"o"' not in pins.read_text()
    idle.kill()
    pins.write_text('{"name":"a","pins":[]}')
    erasures.unlink()
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 3})
    assert (column(idle, "default.a", "n"), column(idle, "default.b", "n")) == (["1", "2", "3"], [2])


@pytest.mark.parametrize("lost", range(3))
def test_a_lost_manifest_of_a_pin_costs_no_value(idle: Daemon, lost: int) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1})
    store = idle.place / "data/store/default/a"
    until(lambda: (store / "epochs/recent").exists(), "an epoch has begun")
    seal_each(idle, "a", {"n": 2}, {"n": 3})
    idle.ask("/v1/streams/a/pins?column=n&type=text", method="PUT")
    until(lambda: column(idle, "default.a", "n") == ["1", "2", "3"], "the pin is applied")
    idle.kill()
    of_pin = [path for path in sorted(store.glob("manifests/0*")) if "_shape-2.json" in path.read_text()]
    change(of_pin[lost], '"rows":1', '"rows":3')
    # A copy of the store has no sealer, so it shows what a reader gets before the rows are made again.
    copy = shutil.copytree(store, idle.place / "copy").as_uri()
    idle.run("store", "accept-loss", copy, "--yes")
    assert "before and after a pin" in idle.run("store", "iceberg", copy, code=6).stderr
    idle.serve(*AT_ONCE)
    assert "accepted" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    assert column(idle, "default.a", "n") == ["1", "2", "3"]


def test_a_damaged_note_is_named_and_repeats_no_row(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 1}, {"n": 1})
    idle.kill()
    (note,) = (path for path in idle.place.glob("data/store/default/a/timelines/*") if '"next":4' in path.read_text())
    change(note, '"next":4', '"next":3')
    check = ("store", "check", note.parents[1].as_uri())
    assert note.name in idle.run(*check, code=5).stderr
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 2})
    assert column(idle, "default.a", "n") == [1, 1, 1, 2]
    idle.run(*check)


def test_a_file_with_a_flipped_byte_can_be_given_up(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2})
    path = folders(idle, "a")[0] / "records.parquet"
    path.write_bytes(b"PAR1XX" + path.read_bytes()[6:])
    idle.ask("/v1/streams/a/trim?before=2", method="POST")
    assert "1 row of records 1 to 1" in idle.run("stream", "accept-loss", "a", "--yes").stdout
    assert column(idle, "default.a", "n") == [2]


def test_a_damaged_file_that_a_merge_finds_counts_as_missing(idle: Daemon) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 0})
    path = folders(idle, "a")[0] / "records.parquet"
    path.write_bytes(b"PAR1XX" + path.read_bytes()[6:])
    seal_each(idle, "a", *({"n": number} for number in range(1, 18)))
    until(lambda: troubles(idle) == ["files_missing"], "the merge has found it")
    assert path.parent.name in idle.ask("/v1/status")["troubles"][0]["what"]
    idle.run("stream", "accept-loss", "a", "--yes")
    until(lambda: troubles(idle) == [], "all is well")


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
    with machines(idle) as (bucket, _, _):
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
