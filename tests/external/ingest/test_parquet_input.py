"""`loghold append` loads the Parquet files of pyarrow and DuckDB, and each cell has the value that its writer reads back."""

import datetime
import decimal
import json
import math
import pathlib
import random
import uuid
from typing import Any

import duckdb
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from query_client import ARROW, ask
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

D = decimal.Decimal
FIRST, LAST = datetime.datetime.min, datetime.datetime.max
BEFORE_1970 = datetime.datetime(1969, 12, 31, 23, 59, 59)
ITEM = pa.struct([("sku", pa.string()), ("price", pa.decimal128(9, 2)), ("2024", pa.list_(pa.date32()))])

# Columns whose values a table shows as they are: the type that each gets, and its values.
EXACT: dict[str, tuple[str, pa.Array]] = {
    "bool": ("bool", pa.array([True, False, None])),
    "int8": ("long", pa.array([None, -128, 127], pa.int8())),
    "int64": ("long", pa.array([2**63 - 1, -(2**63), 0])),
    "created_at": ("long", pa.array([1700000000, 5, None])),
    "uint32": ("long", pa.array([2**32 - 1, 0, None], pa.uint32())),
    "uint64": ("decimal(20,0)", pa.array([1, 2**64 - 1, None], pa.uint64())),
    "float16": ("double", pa.array([0.1, -65504.0, None], pa.float32()).cast(pa.float16())),
    "float32": ("double", pa.array([0.5, 3.0, None], pa.float32())),
    "float64": ("double", pa.array([1.0, 5e-324, 1.7976931348623157e308])),
    "money": ("decimal(4,2)", pa.array([D("0.10"), D("-99.99"), None], pa.decimal128(4, 2))),
    "wide": ("decimal(38,10)", pa.array([D("9" * 28 + "." + "9" * 10), D("-0.0000000001"), None], pa.decimal128(38, 10))),
    "date": ("date", pa.array([FIRST.date(), LAST.date(), BEFORE_1970.date()])),
    "local_s": ("local_time", pa.array([FIRST, BEFORE_1970, None], pa.timestamp("s"))),
    "local_us": ("local_time", pa.array([FIRST, LAST, BEFORE_1970.replace(microsecond=1)], pa.timestamp("us"))),
    "utc_ms": ("time", pa.array([-1, 1772357400123, None], pa.timestamp("ms", "UTC"))),
    "oslo_us": ("time", pa.array([0, 1772357400123456, None], pa.timestamp("us", "Europe/Oslo"))),
    "like_time": ("text", pa.array(["2026-03-01T09:30:00Z", "2026-03-01", None])),
    "like_number": ("text", pa.array(["1", "007", "1e3"], pa.large_string())),
    "escapes": ("text", pa.array(['"\\\n\0', "", "Zoë 😀"])),
    "dictionary": ("text", pa.array(["b", None, "b"]).dictionary_encode()),
    "all_null": ("date", pa.array([None] * 3, pa.date32())),
    "pair": ("list", pa.array([[1, 2], [3, None], [5, 6]], pa.list_(pa.int16(), 2))),
    "matrix": ("list", pa.array([[[1.5], []], [], None], pa.large_list(pa.list_(pa.float64())))),
    "labels": ("struct", pa.array([{"app": "a", "at": 1700000000}, {"app": None, "at": 1}, None])),
}
# Column names, and their names in SQL.
NAMES = {"km/h": "km_h", "1962": "1962", "a.b": "a_b", 'say "x"[]': "say__x___", "": "column", "_record": "_record_2", "x" * 80: "x" * 80}


def table_of(stream: str) -> pa.Table:
    return pa.ipc.open_stream(ask(f"SELECT * FROM {stream} ORDER BY _record", Accept=ARROW)).read_all()


def load(daemon: Daemon, stream: str, table: pa.Table, *words: str, **options: Any) -> str:
    """Returns the notes of the command."""
    pq.write_table(table, daemon.place / "input", **options)
    return daemon.run("append", stream, daemon.place / "input", *words).stderr


def types_of(daemon: Daemon, stream: str) -> dict[str, str]:
    return {column["path"]: column["type"] for column in daemon.ask(f"/v1/streams/{stream}")["columns"]}


def parsed(column: pa.ChunkedArray) -> list[Any]:
    return [text and json.loads(text) for text in column.to_pylist()]


@pytest.mark.parametrize(
    "options",
    [
        {"compression": "snappy"},
        {"compression": "zstd", "data_page_version": "2.0", "use_dictionary": False, "row_group_size": 1, "store_decimal_as_integer": True},
        {"compression": "gzip", "store_schema": False, "use_compliant_nested_type": False},
        {"compression": "brotli", "write_page_checksum": True},
        {
            "compression": "lz4",
            "use_dictionary": False,
            "column_encoding": {"int64": "DELTA_BINARY_PACKED", "escapes": "DELTA_BYTE_ARRAY", "float64": "BYTE_STREAM_SPLIT"},
        },
    ],
    ids=lambda options: options["compression"],
)
def test_the_cells_of_pyarrow_are_exact(daemon: Daemon, options: dict[str, Any]) -> None:
    assert load(daemon, "s", pa.table({name: values for name, (_, values) in EXACT.items()}), **options) == ""
    written, loaded, types = pq.read_table(daemon.place / "input"), table_of("s"), types_of(daemon, "s")
    for name, (kind, _) in EXACT.items():
        assert loaded[name].to_pylist() == written[name].to_pylist(), name
        assert name == "all_null" or types[name] == kind, name
    assert loaded.schema.field("all_null").type == pa.date32()
    assert loaded["_rest"].null_count == loaded["_raw"].null_count == 3


def test_every_name_gets_a_column(daemon: Daemon) -> None:
    items = pa.array([[{"sku": "a", "price": D("1.50"), "2024": [BEFORE_1970.date()]}]], pa.list_(ITEM))
    deep: Any = 1
    for _ in range(9):
        deep = {"a": deep}
    columns = [pa.array([number]) for number in range(len(NAMES) + 2)] + [items, pa.array([deep])]
    notes = load(daemon, "s", pa.Table.from_arrays(columns, names=[*NAMES, "twice", "twice", "items", "deep"]))
    [row] = table_of("s").to_pylist()
    assert [row[name] for name in [*NAMES.values(), "twice", "twice_2"]] == list(range(len(NAMES) + 2))
    assert row["items"] == [{"sku": "a", "price": D("1.50"), "2024": '["1969-12-31"]'}]
    assert row["deep"] == {"a": {"a": {"a": {"a": {"a": {"a": {"a": '{"a":{"a":1}}'}}}}}}}
    assert row["_rest"] is None and "twice_2" in notes and "deep.a.a.a.a.a.a.a, items[].2024" in notes


def test_what_a_cell_cannot_show_is_kept_and_its_column_is_named(daemon: Daemon) -> None:
    columns = {
        "ratio": pa.array([math.nan, -math.inf, -0.0]),
        "nanos": pa.array([-1, 1772357400123456789, 1000], pa.timestamp("ns", "UTC")),
        "far": pa.array([2932897, -719163, 0], pa.date32()),
        "never": pa.array([2**63 - 1, -62135596800000001, 253402300800000000], pa.timestamp("us")),
        "huge": pa.array([D("-" + "9" * 50 + ".5"), D("1.0"), None], pa.decimal256(51, 1)),
        "blob": pa.array([b"\xff\x00", b"plain", b"\\x00"]),
        "clock": pa.array([1, 86399999999999, None], pa.time64("ns")),
        "wait": pa.array([1500, -1, None], pa.duration("ms")),
        "tags": pa.array([[], [None], ["a"]]),
        "nothing": pa.nulls(3),
    }
    notes = load(daemon, "s", pa.table(columns), "--lenient")
    assert [name for name in columns if name not in notes] == ["nothing"]
    loaded = table_of("s")
    assert parsed(loaded["_rest"]) == [
        {"ratio": "NaN", "far": "+10000-01-01", "never": "1970-01-01+106751991dT04:00:54.775807"},
        {"ratio": "-Infinity", "far": "0000-12-31", "never": "0000-12-31T23:59:59.999999"},
        {"never": "+10000-01-01T00:00:00.000000"},
    ]
    assert parsed(loaded["_exact"]) == [{"nanos": "999", "tags": []}, {"nanos": "789", "tags": {"0": None}}, None]
    assert (loaded["nothing"].null_count, loaded["tags"].to_pylist()) == (3, [[], [None], ["a"]])
    assert repr(loaded["ratio"].to_pylist()) == "[None, None, -0.0]"
    assert loaded["nanos"].cast(pa.int64()).to_pylist() == [-1, 1772357400123456, 1]
    assert loaded["huge"].to_pylist() == ["-" + "9" * 50 + ".5", "1.0", None]
    assert loaded["blob"].to_pylist() == ["\\xff00", "plain", "\\x5c783030"]
    assert loaded["clock"].to_pylist() == ["00:00:00.000000001", "23:59:59.999999999", None]
    assert loaded["wait"].to_pylist() == [1500, -1, None] and "milliseconds: wait" in notes


@pytest.mark.parametrize("use_dictionary", [True, False])
def test_int96_covers_all_years(daemon: Daemon, use_dictionary: bool) -> None:
    times = [FIRST, LAST, BEFORE_1970, None]
    table = pa.table({"t": pa.array(times, pa.timestamp("us")), "ns": pa.array([1, 2, 3, 4], pa.timestamp("ns"))})
    load(daemon, "s", table, use_deprecated_int96_timestamps=True, use_dictionary=use_dictionary, store_schema=False)
    assert pq.read_metadata(daemon.place / "input").schema.column(0).physical_type == "INT96"
    loaded = table_of("s")
    assert loaded["t"].to_pylist() == times
    assert parsed(loaded["_exact"]) == [{"ns": f"00{number}"} for number in (1, 2, 3, 4)]


def test_a_string_that_is_not_utf8_is_rejected(daemon: Daemon) -> None:
    pq.write_table(pa.table({"name": pa.array([b"a", b"\xff"]).view(pa.string())}), daemon.place / "input")
    assert "row 2: the column name has a string that is not UTF-8" in daemon.run("append", "s", daemon.place / "input", code=2).stderr
    assert daemon.records("s") == []


@pytest.mark.parametrize("version", ["V1", "V2"])
def test_the_partitioned_files_of_duckdb_have_the_cells_that_it_reads(daemon: Daemon, version: str) -> None:
    lake, connection = daemon.place / "lake", duckdb.connect()
    rows = """
        SELECT n, n % 2 AS shard, CASE n % 3 WHEN 0 THEN 'a/b c' WHEN 1 THEN '007' END AS city, DATE '2026-03-01' + (n // 2000)::INT AS day,
            (n - 2000)::DECIMAL(18, 3) * 0.007 AS price, 18446744073709551615::UBIGINT - n::UBIGINT AS big, n / 7 AS ratio,
            make_timestamp(n * 86400000123 - 10000000000000) AS local, to_timestamp(n * 1000.5) AS utc,
            md5(n::TEXT)::UUID AS id, ['x', 'y'][n % 2 + 1]::ENUM('x', 'y') AS choice, make_time(n % 24, n % 60, 1.5) AS clock,
            INTERVAL 14 MONTH + to_days(n::INT) + INTERVAL 1500 MILLISECOND AS span, format('{{"n":\n{}}}', n)::JSON AS document,
            MAP {n: [n::TEXT, NULL]} AS map, [{'qty': n, 'tags': ['a']}, NULL] AS items
        FROM range(4000) t(n)"""
    connection.execute(f"COPY ({rows}) TO '{lake}' (FORMAT parquet, PARTITION_BY (shard, city, day), PARQUET_VERSION {version})")
    daemon.run("append", "s", lake)
    source = f"read_parquet('{lake}/**/*.parquet', hive_partitioning = true, hive_types = {{'city': TEXT}})"
    written = pa.table(connection.sql(f"SELECT * REPLACE (id::TEXT AS id) FROM {source} ORDER BY n")).drop_columns("span")
    loaded = table_of("s").sort_by("n")
    for name in set(written.column_names) - {"clock", "document", "map"}:
        assert loaded[name].to_pylist() == written[name].to_pylist(), name
    assert loaded["id"][0].as_py() == str(uuid.UUID("cfcd208495d565ef66e7dff9f98764da"))
    assert loaded["clock"].to_pylist() == [clock.isoformat() for clock in written["clock"].to_pylist()]
    assert loaded["span"].to_pylist() == [f"P14M{n}DT1.500S" for n in range(4000)]
    assert parsed(loaded["document"]) == parsed(written["document"])
    assert parsed(loaded["map"]) == [{str(n): [str(n), None]} for n in range(4000)]
    types = types_of(daemon, "s")
    assert [types[name] for name in ("shard", "city", "day", "document", "map")] == ["long", "text", "date", "json", "json"]


def test_what_would_be_misread_or_exhaust_the_memory_is_refused(daemon: Daemon) -> None:
    path = daemon.place / "input"

    def assert_refused(words: str) -> None:
        assert words in daemon.run("append", "s", path, code=2).stderr
        assert daemon.records("s") == []

    polars.DataFrame({"big": [1]}, {"big": polars.Int128}).write_parquet(path)
    assert_refused("Int128")
    duckdb.connect(config={"autoinstall_known_extensions": "false"}).execute(f"COPY (SELECT 42::VARIANT AS v) TO '{path}' (FORMAT parquet)")
    assert_refused("VARIANT")
    pq.write_table(pa.table({"v": [2222]}), path, write_page_checksum=True, compression="none", use_dictionary=False, write_statistics=False)
    path.write_bytes(path.read_bytes().replace((2222).to_bytes(8, "little"), (2223).to_bytes(8, "little")))
    assert_refused("checksum")
    repeated = pa.DictionaryArray.from_arrays([0] * 10**5, ["x" * 10**6])
    pq.write_table(pa.table({"l": pa.ListArray.from_arrays([0, len(repeated)], repeated)}), path, write_statistics=False)
    assert_refused("row 1: it has more than")


def test_a_changed_byte_never_crashes_the_command(daemon: Daemon, dice: random.Random) -> None:
    path: pathlib.Path = daemon.place / "input"
    pq.write_table(pa.table({name: values for name, (_, values) in EXACT.items()}), path, compression="none", store_schema=False)
    good, rejected = path.read_bytes(), 0
    for attempt in range(40):
        damaged = bytearray(good)
        damaged[dice.randrange(5, len(good))] ^= dice.randrange(1, 256)
        path.write_bytes(damaged)
        command = daemon.start("append", f"s{attempt}", path)
        stderr = command.communicate()[1].decode()
        assert command.returncode in (0, 2) and "panicked" not in stderr, stderr
        assert len(daemon.records(f"s{attempt}")) == (0 if command.returncode else 3), stderr
        rejected += command.returncode == 2
    assert rejected
