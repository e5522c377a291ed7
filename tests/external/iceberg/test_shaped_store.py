"""Tests the commands for stores and holds with a table that shapes itself, whose chunks have other columns and types
than their neighbours. All tests run in a network with loopback only."""

import json
import pathlib
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from engines import HTTPFS
from fleet_plan import LOOKS, SIGNS
from hold import Hold, Running, environment, until
from nats_cluster import Cluster, last_of, records_of
from own_network import network  # noqa: F401 - a fixture
from scripts import DUCKDB, run
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streaming import Streaming, streaming  # noqa: F401 - a fixture

# Each is a chunk. The third widens four columns, and the first has keys that are also the names of directories.
RECORDS: list[dict[str, Any]] = [
    {"p": 1, "s": {"q": 1}, "l": [1], "ls": [{"q": 1}], "chunk": "a", "dataset_id": 5, "block_number": 70, "filename": "f", "n": 1},
    {"p": 2, "s": {"q": 2, "new": "x"}, "l": [2], "ls": [{"q": 2}], "later": True, "first_block": 90, "before": {"chunk": "b"}, "deep": [[{"b": 1}]]},
    {"p": 1.5, "s": {"q": 1.5, "z": 1}, "l": [1.5], "ls": [{"q": 1.5, "k": 1}], "n": "n/a", "deep": [[{"a": [1]}]]},
]
SYSTEM = {"_record", "_appended_at", "_rest", "_exact", "_raw"}

# Each prints the rows of all chunks, of block 1, and of a lease, in the order of their records.
READERS = """
import json, datafusion, duckdb, loghold_datafusion, loghold_polars
connection, context = duckdb.connect(config={"autoinstall_known_extensions": "false"}), datafusion.SessionContext()
connection.execute(open("loghold.sql").read())
loghold_datafusion.loghold_chunks(context, "chunks", "d", "t")
loghold_datafusion.loghold_leased(context, "leased", "t")
calls = ("chunks('d', 't')", "chunks('d', 't', 1, 2)", "leased('t')")
frames = (loghold_polars.loghold_chunks("d", "t"), loghold_polars.loghold_chunks("d", "t", 1, 2), loghold_polars.loghold_leased("t"))
sources = ("chunks", "chunks WHERE first_block_1 < 2 AND last_block >= 1", "leased")
found = {
    "duckdb": [connection.sql(f"FROM loghold_{call} ORDER BY _record").to_arrow_table().to_pylist() for call in calls],
    "polars": [frame.sort("_record").collect().to_dicts() for frame in frames],
    "datafusion": [context.sql(f"SELECT * FROM {source} ORDER BY _record").to_pylist() for source in sources],
}
print(json.dumps(found, default=str))
"""


def write_plan(stream: Streaming, more: str = "") -> None:
    stream.plan.write_text(f'dataset = "d"\nstore = "file://{stream.store}"\ncut = {{ records = 1 }}\n[[table]]\nfile = "t.parquet"\ncolumns = "auto"\n{more}')


@pytest.fixture
def shaped(stream: Streaming) -> Streaming:
    write_plan(stream)
    stream.append(*RECORDS)
    stream.seal()
    return stream


@pytest.fixture
def start() -> Iterator[Callable[..., Running]]:
    """Starts commands that are killed at the end of the test."""
    started: list[Running] = []

    def start(hold: Hold, *words: object) -> Running:
        started.append(hold.start(*map(str, words)))
        return started[-1]

    yield start
    for running in started:
        running.kill()


def pin(stream: Streaming) -> None:
    write_plan(stream, 'pins = { n = "text" }')
    stream.seal()


def python(place: pathlib.Path, program: str, *before: str, **variables: str) -> Any:
    words = [*before, sys.executable, "-c", textwrap.dedent(program)]
    done = subprocess.run(words, capture_output=True, text=True, env=environment(**variables), cwd=place, timeout=120, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    return json.loads(done.stdout)


def values(value: Any, hidden: str = "?") -> Any:
    """Returns a value without its nulls, and without the fields whose names begin with `hidden`."""
    if isinstance(value, dict):
        return {key: values(item, hidden) for key, item in value.items() if item is not None and not key.startswith(hidden)}
    return [values(item, hidden) for item in value] if isinstance(value, list) else value


def expect_rows(stream: Streaming, records: list[dict[str, Any]], of_block_1: slice) -> None:
    """Checks that the helpers of each engine show these values, and no further columns."""
    for engine in ("polars", "datafusion"):
        (stream.place / f"loghold_{engine}.py").write_text(stream.hold.run("sql-init", engine).stdout)
    script = f'{stream.hold.binary} --data-dir {stream.hold.data_dir} sql-init duckdb > loghold.sql; exec "$@"'
    leasing = stream.hold._command(["with", "d", "0..3", "--table", "t", "--", "sh", "-c", script, "sh"])
    directories = {"chunk_1", "dataset_id_1", "first_block_1", "last_block"}
    for engine, found in python(stream.place, READERS, *leasing).items():
        # DuckDB's macros cannot reach into a struct.
        hidden = "_twin_" if engine == "duckdb" else "?"
        own = [[{key: values(item, hidden) for key, item in values(row).items() if key not in SYSTEM | directories} for row in rows] for rows in found]
        assert own == [records, records[of_block_1], records], engine


def read(stream: Streaming, blocks: str) -> list[tuple[int, Any]]:
    lines = map(json.loads, stream.hold.run("read", f"file://{stream.store}", blocks).stdout.splitlines())
    return [(line["block"], json.loads(line["text"])) for line in lines]


def live(store: pathlib.Path) -> dict[str, dict[str, bytes]]:
    """Returns the files of each chunk that no other has replaced. The mark of an epoch has no chunk."""
    manifests = [json.loads(path.read_text()) for path in sorted(store.glob("manifests/0*.json"))]
    replaced = {id for manifest in manifests for id in manifest.get("replaces", [])}
    chunks = (manifest for manifest in manifests if manifest["chunk"] and manifest["chunk"] not in replaced)
    return {f"0x{chunk['chunk']}": {name: (store / chunk["path"] / name).read_bytes() for name in chunk["files"]} for chunk in chunks}


def held(hold: Hold) -> dict[str, dict[str, bytes]] | None:
    try:
        chunks = list(hold.data_dir.glob("dataset_id=*/*/*/chunk=*"))
        return {chunk.name[6:]: {file.name: file.read_bytes() for file in chunk.iterdir() if file.name != "_chunk.json"} for chunk in chunks}
    except FileNotFoundError:
        return None


def test_helpers_and_read_show_each_value_after_a_widening_a_pin_and_a_compaction(shaped: Streaming) -> None:
    def expect(records: list[dict[str, Any]], of_block_1: slice) -> None:
        shaped.hold.run("apply", "--from", shaped.store)
        assert held(shaped.hold) == live(shaped.store)
        expect_rows(shaped, records, of_block_1)
        assert (read(shaped, "0.."), read(shaped, "1..2")) == (list(enumerate(RECORDS)), [(1, RECORDS[1])])
        assert shaped.hold.run("store", "check", shaped.store).code == 0

    # The text in a column of numbers is in `_rest`, until the pin.
    expect([*RECORDS[:2], values(RECORDS[2] | {"n": None})], slice(1, 2))
    pin(shaped)
    pinned = [RECORDS[0] | {"n": "1"}, *RECORDS[1:]]
    expect(pinned, slice(1, 2))
    shaped.hold.run("store", "compact", "--plan", shaped.plan)
    expect(pinned, slice(0, 3))


def test_a_chunk_that_a_lease_keeps_after_its_replacement_is_not_counted(shaped: Streaming) -> None:
    shaped.hold.run("apply", "--from", shaped.store)
    shaped.hold.run("files", "d", "--lease", "10m")
    shaped.hold.run("store", "compact", "--plan", shaped.plan)
    shaped.hold.run("apply", "--from", shaped.store)
    assert len(held(shaped.hold) or ()) == 4
    expect_rows(shaped, [*RECORDS[:2], values(RECORDS[2] | {"n": None})], slice(0, 3))


def test_the_python_helpers_refuse_a_hold_that_has_a_pin_in_only_some_chunks(shaped: Streaming) -> None:
    before = Hold(shaped.hold.binary, shaped.place / "before")
    before.run("apply", "--from", shaped.store, "--blocks", "0..2")
    pin(shaped)
    shaped.hold.run("apply", "--from", shaped.store, "--blocks", "2..3")
    for engine in ("polars", "datafusion"):
        module: dict[str, Any] = {}
        exec(shaped.hold.run("sql-init", engine).stdout, module)
        # The helpers look at both data directories, as those of one hold.
        module["DATA_DIRS"] = [str(before.data_dir), str(shaped.hold.data_dir)]
        with pytest.raises(RuntimeError, match="some chunks have a new pin"):
            module["loghold_chunks"](*([None, "rows"] if engine == "datafusion" else []), "d", "t")


def test_a_follower_and_a_fleet_keep_the_live_chunks_with_their_shapes(shaped: Streaming, start: Callable[..., Running]) -> None:
    url, worker = f"file://{shaped.store}", Hold(shaped.hold.binary, shaped.place / "worker")
    follower = start(shaped.hold, "apply", "--from", url, "--follow")
    joined = start(worker, "fleet", "join", "--fleet", url, "--name", "a", "--capacity", "1GiB", *SIGNS)
    start(Hold(shaped.hold.binary, shaped.place / "none"), "fleet", "run", "--fleet", url, "--copies", "1", *LOOKS)
    for change in (lambda: None, lambda: pin(shaped), lambda: shaped.hold.run("store", "compact", "--plan", shaped.plan)):
        change()
        until(lambda: held(shaped.hold) == held(worker) == live(shaped.store), "both have the live chunks")
    [files] = live(shaped.store).values()
    assert sorted(files) == ["_shape-2.json", "t.parquet"]
    for hold, owner in ((shaped.hold, follower), (worker, joined)):
        owner.kill()
        hold.run("chunk", "verify")
        assert [pathlib.Path(line).name for line in hold.run("files", "d", "--table", "t").stdout.split()] == ["t.parquet"]


def test_static_metadata_shows_widened_and_pinned_columns(shaped: Streaming) -> None:
    program = f"""
        import json, duckdb
        from pyiceberg.table import StaticTable
        connection = duckdb.connect(config={{"allow_unsigned_extensions": "true", "autoinstall_known_extensions": "false"}})
        for name in ("avro", "iceberg"):
            folder = __import__(f"duckdb_extension_{{name}}").__path__[0]
            connection.execute(f"LOAD '{{folder}}/extensions/v{{duckdb.__version__}}/{{name}}.duckdb_extension'")
        url = "file://{shaped.store}"
        tables = connection.sql(f"FROM iceberg_scan('{{url}}')").to_arrow_table(), StaticTable.from_metadata(url).scan().to_arrow()
        print(json.dumps([table.sort_by("_record").drop_columns({list(SYSTEM)}).to_pylist() for table in tables]))
    """
    # The second call has to replace the metadata of the first.
    shaped.hold.run("store", "iceberg", shaped.store)
    pin(shaped)
    shaped.hold.run("store", "iceberg", shaped.store)
    assert values(python(shaped.place, program, PYTHONPATH=str(HTTPFS))) == [[RECORDS[0] | {"n": "1"}, *RECORDS[1:]]] * 2


def test_a_new_log_continues_the_store_and_its_shape(shaped: Streaming) -> None:
    shutil.rmtree(shaped.log)
    shaped.hold.run("log", "--log", shaped.log, "init")
    shaped.append({"p": 4, "last": "z"})
    words = ("--plan", shaped.plan, "--log", shaped.log)
    shaped.hold.run("seal", *words, code=1)
    shaped.hold.run("store", "continue", *words)
    [why] = shaped.hold.run("seal", "--why", *words, "-o", "json").json()
    assert (why["state"], why["unsealed_records"], why["tried_rejected"]) == ("ready", 1, 0) and "column" not in why["reason"]
    shaped.seal()
    assert read(shaped, "0..") == list(enumerate([*RECORDS, {"p": 4, "last": "z"}]))


def test_a_served_plan_is_right_as_a_table_and_as_files_that_are_joined_by_name(stream: Streaming) -> None:
    write_plan(stream)
    stream.append(*RECORDS[:2])
    stream.seal()
    stream.append(RECORDS[2])
    stream.serve()
    program = """
connection.execute(f"SET s3_endpoint='{ADDRESS}'; SET s3_use_ssl=false; SET s3_url_style='path'")
connection.execute("SET s3_access_key_id='local'; SET s3_secret_access_key='local'")
for source in ("lh.d.t", "read_parquet('s3://d/chunks/*/t.parquet', union_by_name = true)"):
    found = sql(f"SELECT count(*), sum(p), sum(s.q), sum(l[1]), sum(ls[1].q), count(later), max(chunk) FROM {source}")
    assert found == [(3, 4.5, 4.5, 4.5, 4.5, 1, "a")], (source, found)
"""
    run(stream, DUCKDB, program)


def test_a_named_stream_is_relayed_and_its_store_is_applied(idle: Daemon, start: Callable[..., Running]) -> None:
    idle.serve("--seal-after", "1s")
    idle.post("orders", json.dumps(RECORDS[0]).encode())
    hold, log, copy = Hold(idle.binary, idle.place / "hold"), idle.place / "data/streams/orders/log", idle.place / "copy"
    store, servers = idle.place / "data/store/default/orders", Cluster(idle.place, 1)
    try:
        start(hold, "log", "--log", log, "relay", "--stream", "trial", "--replicas", "1", *servers.words())
        start(hold, "log", "--log", copy, "replica", "--stream", "trial", *servers.words())
        idle.post("orders", json.dumps(RECORDS[1:]).encode())
        until(lambda: last_of(hold, copy) == 3, "the copy has all records")
        assert list(map(json.loads, records_of(hold, copy).splitlines())) == RECORDS
        until(lambda: len(hold.run("read", f"file://{store}", "0..", code=None).stdout.splitlines()) == 3, "all are sealed")
    finally:
        servers.close()
    # The daemon would merge the chunks while they are compared.
    idle.kill()
    hold.run("apply", "--from", store)
    assert held(hold) == live(store)
    hold.run("chunk", "verify")
