"""What is sent to a stream comes back from its table, value by value, in the daemon's own engine and in five others.
All tests run in a network with loopback only."""

import itertools
import json
import os
import pathlib
import random
import warnings

import pyarrow.parquet
import pytest

import made_events
import stream_rows
from hold import repetitions, until
from stream_cases import CASES, Case
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_engines import AT_ONCE, HERE, NEVER, Refused, Streams, connected_streams  # noqa: F401 - a fixture
from stream_reader import COMPARISONS

DATA = pathlib.Path(os.environ.get("LOGHOLD_TEST_DATA") or HERE.parents[2] / "shared/data")
REAL_FILES = ["events/earthquakes.jsonl", "events/flights.json", "events/movies.json", "ethereum/head.jsonl"]
FURTHER_CASES = DATA.parent / "research/shapes/cases.jsonl"
BEFORE_RULE_6 = "names need no quotes, and the first key keeps a name"

ENGINES = ["DuckDB", "PyIceberg", "Polars", "ClickHouse", "DataFusion", "Loghold"]


def real_events() -> dict[pathlib.Path, list[bytes]]:
    """Returns the records of each file that is there."""
    events = {}
    for path in (DATA / name for name in REAL_FILES):
        if not path.is_file():
            warnings.warn(f"{path} is missing, so its records are left out", stacklevel=2)
        elif path.suffix == ".jsonl":
            events[path] = path.read_bytes().splitlines()
        else:
            events[path] = [json.dumps(record).encode() for record in json.loads(path.read_bytes())]
    return events


def test_every_value_comes_back_unsealed_after_a_kill_sealed_merged_and_pinned(streams: Streams, dice: random.Random) -> None:
    real = real_events()
    streams.restart(NEVER)
    streams.connect(*ENGINES)
    streams.send("deliveries", made_events.deliveries(dice, 0, 20))
    for path, records in real.items():
        streams.send(path.stem, records[:2])
    streams.check("nothing is sealed")

    # The first chunks lack columns and widenings that later records bring.
    streams.restart(AT_ONCE)
    for era in (1, 2):
        streams.await_seals()
        streams.send("deliveries", made_events.deliveries(dice, era, 40))
    streams.await_seals()
    # A small number among the next records may undo this guess.
    assert streams.types("deliveries")["left_at"] == "time"
    streams.restart(NEVER)
    streams.send("deliveries", made_events.deliveries(dice, 3, 300))
    for path, records in real.items():
        streams.daemon.run("append", path.stem, path)
        streams.sent[path.stem] += map(stream_rows.meaning, records)
    streams.check("most records are unsealed")

    # Records would also come back from a table that had everything in `_rest`.
    expected = {"fee": "double", "route.stops[]": "double", "parcels[].box.sides[]": "double", "van_id": "long", "due": "time"}
    assert streams.types("deliveries").items() >= expected.items()
    for name in streams.sent:
        clean = 100 if name == "deliveries" else len(streams.sent[name])
        assert streams.ask("DuckDB", "sql", name, f"SELECT count(_rest), count(_raw) FROM t WHERE _record <= {clean}") == [(0, 0)], name

    unsealed = streams.unsealed()
    streams.restart(NEVER)
    assert streams.unsealed() == unsealed > 0
    streams.check("after a kill")

    streams.restart(AT_ONCE)
    streams.await_seals()
    assert all(streams.files(name) > 1 for name in streams.sent)
    streams.check("sealed")

    for name in streams.sent:
        streams.merge(name)
    streams.restart(AT_ONCE)
    assert all(streams.files(name) == 1 for name in streams.sent)
    streams.check("merged")

    pins = [("deliveries", "fee", "text"), ("deliveries", "parcels[].kilos", "decimal(9,2)"), ("deliveries", "route.driver", "json")]
    pins += [("earthquakes", "properties.mag", "decimal(4,1)"), ("movies", "Title", "json")]
    for name, path, kind in pins:
        if name in streams.sent:
            streams.pin(name, path, kind)
    streams.send("deliveries", made_events.deliveries(dice, 3, 20))
    streams.sent = {name: streams.sent[name] for name, _, _ in pins if name in streams.sent}
    streams.check("pinned")
    assert streams.ask("DuckDB", "sql", "deliveries", "SELECT DISTINCT typeof(fee), typeof(parcels[1].kilos) FROM t") == [("VARCHAR", "DECIMAL(9,2)")]


def test_a_filter_on_a_widened_column_finds_the_rows_of_every_file(streams: Streams) -> None:
    values: list[float] = []
    # A stage has 22 filters, so each column of each engine gets another comparison in each of the three stages.
    comparisons = itertools.cycle([("<", -2.5), ("=", 11), (">", 10.5)])

    def send(*numbers: float) -> None:
        values.extend(numbers)
        streams.send("t1", [json.dumps({"v": v, "box": {"v": v}, "list": [v], "boxes": [{"v": v}]}).encode() for v in numbers])

    def check(stage: str) -> None:
        for engine in ENGINES:
            # PyIceberg has no filters on lists.
            for column in ["v", "box.v"] + ["list[1]", "boxes[1].v"] * (engine != "PyIceberg"):
                for sign, bound in itertools.islice(comparisons, repetitions(1, 3)):
                    found = streams.rows(engine, "t1", (column, sign, bound))["_record"].to_pylist()
                    assert found == [n for n, v in enumerate(values, 1) if COMPARISONS[sign](v, bound)], (stage, engine, column, sign, bound)

    streams.restart(AT_ONCE)
    streams.connect(*ENGINES)
    for numbers in ([-3, -2], [10, 11], [2**53]):
        send(*numbers)
        streams.await_seals()
    streams.restart(NEVER)
    send(12)
    send(-2.75, 10.5)
    # Bounds are read in the background. Without them no file would be skipped, rightly or wrongly.
    until(lambda: streams.files("t1", ("v", "<", -2.5)) == 2, "files are skipped")
    check("only an unsealed record has widened the columns")

    streams.restart(AT_ONCE)
    streams.await_seals()
    until(lambda: streams.files("t1", ("v", "<", -2.5)) == 2, "files are skipped")
    check("sealed")
    streams.merge("t1")
    # The running daemon learns of the merge when it seals again.
    send(11.5)
    streams.await_seals()
    until(lambda: streams.files("t1") == 2, "the table has the merged file and the new one")
    check("merged")


def test_every_engine_reads_a_file_with_an_ngram_filter_and_its_bloom_filters(streams: Streams, dice: random.Random) -> None:
    ids = [f"{dice.getrandbits(128):032x}" for _ in range(9000)]
    streams.restart(AT_ONCE)
    streams.connect(*ENGINES)
    streams.send("requests", [json.dumps({"request_id": one}).encode() for one in ids])
    streams.await_seals()
    [file] = (path for path in streams.daemon.entries("data/store") if path.suffix == ".parquet")
    footer = pyarrow.parquet.read_metadata(file)
    assert json.loads(footer.metadata[b"loghold.ngrams"])["bytes"] > 0
    for engine in ENGINES:
        assert streams.rows(engine, "requests")["request_id"].cast("string").to_pylist() == ids, engine
        assert streams.rows(engine, "requests", ("request_id", "=", ids[4321]))["_record"].to_pylist() == [4322], engine


def test_connected_engines_follow_tables_that_appear_grow_and_are_made_again(streams: Streams) -> None:
    def expect_no_table(name: str) -> None:
        for engine in ENGINES:
            with pytest.raises(Refused, match="(?i)does not exist|NoSuchTable|UNKNOWN_TABLE|Error 404"):
                streams.rows(engine, name)

    name = "Shop.EU-orders"
    streams.restart(AT_ONCE)
    streams.connect(*ENGINES)
    expect_no_table(name)
    for record in (b'{"n":1}', b'{"n":2,"to":{"city":"Oslo"}}', b'{"n":2.5,"to":{"zip":150}}'):
        streams.send(name, [record])
        streams.check(record.decode())
    assert streams.show(name)["table"] == "default.shop_eu_orders"
    streams.await_seals()

    streams.daemon.run("stream", "rm", name, "--yes")
    streams.sent.clear()
    expect_no_table(name)
    # The same field ids get other names and types.
    streams.send(name, [b'{"to":"Bergen","n":[true]}'])
    streams.check("made again")
    streams.await_seals()
    streams.check("made again and sealed")

    streams.sent = {"empty": []}
    streams.pin("empty", "total", "decimal(9,2)")
    streams.check("pinned before its first record")
    streams.send("empty", [b'{"total":3}'])
    streams.check("its first record")
    assert streams.ask("DuckDB", "sql", "empty", "SELECT total::VARCHAR FROM t") == [("3.00",)]


def test_tables_follow_the_rule_as_its_examples_state_it(streams: Streams) -> None:
    further = [Case(**json.loads(line)) for line in FURTHER_CASES.read_text().splitlines()] if FURTHER_CASES.is_file() else []
    cases = {f"case{n}": case for n, case in enumerate(CASES + further) if case.name != BEFORE_RULE_6}
    streams.restart(AT_ONCE)
    streams.connect("DuckDB")
    for name, case in cases.items():
        for path, kind in case.pins.items():
            streams.pin(name, path, kind)
    # Each record gets a file of its own, so every change of a shape lies between two files.
    for turn in range(max(len(case.records) for case in cases.values())):
        for name, case in cases.items():
            if turn < len(case.records):
                streams.send(name, [case.records[turn].encode()])
        streams.await_seals()
    # The manual's way around a known issue of DuckDB 2.0.0.
    streams.ask("DuckDB", "arrow", "", "SET disabled_optimizers = 'unused_columns'; SELECT 1")
    found = {case.name: list(map(list, streams.ask("DuckDB", "sql", name, case.sql))) for name, case in cases.items()}
    assert found == {case.name: case.expect for case in cases.values()}
    streams.check("sealed")
