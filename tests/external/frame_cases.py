"""The cases of `test_python_frames.py`, which starts their server."""

import datetime
import io
import itertools
import math
import os
import pathlib
import re
import shlex
import socket
import subprocess
import typing
import uuid
import zoneinfo
from decimal import Decimal

import loghold
import numpy
import pandas
import polars
import pyarrow
import pyarrow.compute
import pyarrow.parquet
import pytest
from loghold._results import END_OF_STREAM, read_table

from faulty_proxy import proxy

CLIENT = loghold.Client()
NUMBERS = itertools.count()
APPEND_TOKEN = "b" * 16

OSLO = zoneinfo.ZoneInfo("Europe/Oslo")
NOON = datetime.datetime(2026, 1, 2, 12)
LAST = datetime.datetime(9999, 12, 31, 23, 59, 59, 999999)
POINT = pyarrow.struct([("x", pyarrow.int64()), ("tags", pyarrow.list_(pyarrow.string()))])

# It would have 100 GB as plain strings.
REPEATED = pyarrow.DictionaryArray.from_arrays([0] * 10**5, ["x" * 10**6])

# A table returns these values unchanged.
EXACT = {
    "ts": pyarrow.array([1_700_000_000, None, -(2**63), 2**63 - 1]),
    "time": pyarrow.array([1_700_000_000, 0, None, 2**32 - 1], pyarrow.uint32()),
    "unsigned": pyarrow.array([1, 2**64 - 1, None, 0], pyarrow.uint64()),
    "whole": pyarrow.array([1.0, -0.0, None, 2.0**60]),
    "double": pyarrow.array([0.1 + 0.2, 5e-324, 1.7976931348623157e308, None]),
    "single": pyarrow.array([0.5, None, -1024.25, 1.0], pyarrow.float32()),
    "flag": pyarrow.array([None, True, False, True]),
    "money": pyarrow.array([Decimal("19.90"), Decimal("-0.01"), None, Decimal("0")], pyarrow.decimal128(9, 2)),
    "tiny": pyarrow.array([Decimal("1E-20"), Decimal(0), Decimal("9" * 18 + "." + "9" * 20), None], pyarrow.decimal128(38, 20)),
    "code": pyarrow.array(["007", "1", "", None]),
    "day_text": pyarrow.array(["2026-01-01", "2026-01-01T00:00:00Z", "NaT", "null"]),
    "odd": pyarrow.array(['"\\\n\t', "\0\x1f\x7f", "é🚚\u2028", "\\u0041"]),
    "category": pyarrow.array(["01", None, "b", "01"]).dictionary_encode(),
    "day": pyarrow.array([datetime.date.min, datetime.date.max, None, datetime.date(1969, 12, 31)]),
    "seconds": pyarrow.array([None, NOON, datetime.datetime(1969, 12, 31, 23, 59, 59), NOON], pyarrow.timestamp("s")),
    "millis": pyarrow.array([-1, 1, None, 0], pyarrow.timestamp("ms", "UTC")),
    "micros": pyarrow.array([datetime.datetime.min, LAST, None, NOON], pyarrow.timestamp("us")),
    "nanos": pyarrow.array([-1000, 1_700_000_000_123_456_000, None, 0], pyarrow.timestamp("ns", "Europe/Oslo")),
    "ids": pyarrow.array([[2**53 + 1, None], [], None, [1]]),
    "matrix": pyarrow.array([[[1], []], None, [None, [2, 3]], [[4]]]),
    "point": pyarrow.array([{"x": 2**53 + 1, "tags": ["a"]}, None, {"x": None, "tags": ["007"]}, {"x": 1, "tags": []}], POINT),
    "points": pyarrow.array([[{"x": 1, "tags": None}, None], [], None, [{"x": None, "tags": ["a"]}]], pyarrow.list_(POINT)),
    "absent": pyarrow.nulls(4, pyarrow.int64()),
    "2024": pyarrow.array([1, 2, 3, 4]),
}

# These get another type or name, or need `strict=False`.
CONVERTED = {
    "short": pyarrow.array([19.99, None, 3.4e38, 1e-45], pyarrow.float32()),
    "bytes": pyarrow.array([b"plain", b"\xff\0", b"\\x41", None]),
    "clock": pyarrow.array([0, 1, 86_399, None], pyarrow.time32("s")),
    "fine_clock": pyarrow.array([0, 1, 86_399_999_999_999, None], pyarrow.time64("ns")),
    "uuid": pyarrow.array([uuid.UUID(int=7).bytes, None, None, None], pyarrow.uuid()),
    "wide": pyarrow.array([Decimal("1" * 40), Decimal("-1E-9"), None, Decimal(0)], pyarrow.decimal256(50, 9)),
    "map": pyarrow.array([[], [(1, 1.0), (2, None)], None, [(3, math.nan)]], pyarrow.map_(pyarrow.int8(), pyarrow.float64())),
    "took": pyarrow.array([1, -1, None, 0], pyarrow.duration("ms")),
    "not_finite": pyarrow.array([math.nan, math.inf, -math.inf, None]),
    "finest": pyarrow.array([1, -1, None, 0], pyarrow.timestamp("ns", "UTC")),
    "hollow": pyarrow.array([[], [None], [1], []]),
    "pair": pyarrow.array([[1, 2], [3, None], [5, 6], [7, 8]], pyarrow.list_(pyarrow.int8(), 2)),
    "untyped": pyarrow.nulls(4),
    "deep": pyarrow.array([[[[[[[[[[1]]]]]]]]], None, None, None]),
    "2025": pyarrow.array([{"a": 1}] * 4),
    **{name: pyarrow.array(["1", "2", "3", "4"]) for name in ("km/h", "_record", "a.b", 'a"[]', "", "Code")},
}


def new_stream() -> loghold.Stream:
    return CLIENT.stream(f"s{next(NUMBERS)}")


def select(stream: loghold.Stream) -> str:
    return f"SELECT * EXCLUDE (_record, _appended_at, _rest, _exact, _raw) FROM {stream.name} ORDER BY _record"


def stored(frame: typing.Any) -> pyarrow.Table:
    stream = new_stream()
    stream.extend(frame)
    return CLIENT.query_arrow(select(stream))


def assert_exact(result: pyarrow.Table) -> None:
    by_key = {name.lstrip("_"): column for name, column in zip(result.column_names, result.columns, strict=True)}
    assert by_key.keys() == EXACT.keys()
    for name, array in EXACT.items():
        assert by_key[name].to_pylist() == array.to_pylist(), name
    assert math.copysign(1, result["whole"][1].as_py()) == -1
    assert [str(result[name].type) for name in ("whole", "absent", "money")] == ["double", "int64", "decimal128(9, 2)"]


def assert_missing(stream: loghold.Stream) -> None:
    with pytest.raises(loghold.Problem) as raised:
        CLIENT._json("GET", f"streams/{stream.name}", {})
    assert raised.value.status == 404


@pytest.mark.parametrize("library", ["arrow", "pandas", "polars"])
def test_values_survive_a_round_trip(library: str) -> None:
    table, stream = pyarrow.table(EXACT), new_stream()
    # Slices have offsets, also in their nested arrays.
    frames = {"arrow": pyarrow.concat_tables([table[:1], table[1:]]), "pandas": table.to_pandas(types_mapper=pandas.ArrowDtype)}
    assert stream.extend(frames.get(library, polars.DataFrame(table))) == 4
    result = getattr(CLIENT, f"query_{library}")(select(stream))
    assert_exact(result.to_arrow() if library == "polars" else pyarrow.table(result))
    # The result fits the columns that it came from.
    assert stream.extend(result[[name for name in EXACT if name != "2024"]] if library != "arrow" else table) == 4


def test_a_frame_gives_the_same_table_as_a_parquet_file(tmp_path: pathlib.Path) -> None:
    table, stream = pyarrow.table(EXACT | CONVERTED).append_column("ts", [[5, 6, 7, 8]]), new_stream()
    pyarrow.parquet.write_table(table, tmp_path / "table.parquet")
    subprocess.run([os.environ["LOGHOLD_BINARY"], "append", "file", "--lenient", tmp_path / "table.parquet"], check=True)
    assert stream.extend(table.to_reader(max_chunksize=3), strict=False) == 4
    from_frame, from_file = (CLIENT.query_arrow(f"SELECT * EXCLUDE (_appended_at) FROM {name} ORDER BY _record") for name in (stream.name, "file"))
    assert from_frame.schema == from_file.schema
    assert from_frame.to_pylist() == from_file.to_pylist()


def test_the_parquet_files_of_pandas_keep_their_meaning_or_are_refused(tmp_path: pathlib.Path) -> None:
    stream = new_stream()
    command = [os.environ["LOGHOLD_BINARY"], "append", stream.name, str(tmp_path / "input")]
    for unit, ids in ("us", range(1001, 1003)), ("ns", range(7, 3, -2)):
        frame = pandas.DataFrame({"took": pandas.to_timedelta([2, 3], "s").as_unit(unit), "price": 19.99}, pandas.RangeIndex.from_range(ids, "order_id"))
        frame.astype({"price": "float32"}).to_parquet(tmp_path / "input")
        subprocess.run(command, check=True)
    pandas.DataFrame({"billed": pandas.period_range("2026-01", periods=1, freq="M")}).to_parquet(tmp_path / "input")
    assert b"billed has a type that tables do not support: pandas.period" in subprocess.run(command, capture_output=True, check=False).stderr
    assert CLIENT.query_arrow(select(stream)).to_pydict() == {"order_id": [1001, 1002, 7, 5], "took": [2_000_000, 3_000_000] * 2, "price": [19.99] * 4}


def test_pandas_columns_keep_their_values_and_missing_ones_are_null() -> None:
    objects = {
        "big": [2**64, None, numpy.int8(1)],
        "number": [numpy.float32(0.5), pandas.NA, 2],
        "money": [Decimal("1.50"), math.nan, 100],
        "zoned": [NOON.replace(tzinfo=OSLO), pandas.NaT, NOON.replace(tzinfo=datetime.UTC)],
        "day": [NOON.date(), pandas.NaT, None],
        "lists": [numpy.array([2**53 + 1]), None, [pandas.NA, 1]],
        "dicts": [{"a": 2**53 + 1}, math.nan, {"b": ["x"]}],
    }
    frame = pandas.DataFrame({name: pandas.Series(values, dtype=object) for name, values in objects.items()}).assign(
        at=pandas.to_datetime([None, NOON, None]),
        id=pandas.array([2**53 + 1, None, 1], "Int64"),
        float=[math.nan, 1.0, -0.5],
        text=["007", None, "NaN"],
        category=pandas.Categorical([10, None, 10]),
        nothing=None,
    )
    assert stored(frame).to_pydict() == {
        "big": [2**64, None, 1],
        "number": [0.5, None, 2.0],
        "money": [Decimal("1.50"), None, 100],
        "zoned": [NOON.replace(tzinfo=OSLO), None, NOON.replace(tzinfo=datetime.UTC)],
        "day": [NOON.date(), None, None],
        "lists": [[2**53 + 1], None, [None, 1]],
        "dicts": [{"a": 2**53 + 1, "b": None}, None, {"a": None, "b": ["x"]}],
        "at": [None, NOON, None],
        "id": [2**53 + 1, None, 1],
        "float": [None, 1.0, -0.5],
        "text": ["007", None, "NaN"],
        "category": [10, None, 10],
        "nothing": [None] * 3,
    }


def test_an_index_becomes_columns_unless_it_numbers_the_rows() -> None:
    frame = pandas.DataFrame({"k": ["a", "b"], "n": [1, 2]})
    assert stored(frame[frame.n > 1]).to_pylist() == [{"k": "b", "n": 2}]
    assert stored(frame.set_index("k", drop=False)[:1]).to_pylist() == [{"k": "a", "n": 1}]
    assert stored(pandas.DataFrame([[1, 2]], [NOON], ["n", "n"])).to_pylist() == [{"index": NOON, "n": 1, "n_2": 2}]
    assert stored(frame.groupby(["k", frame.n.values]).agg({"n": ["sum"]})[:1]).to_pylist() == [{"k": "a", "level_1": 1, "n_sum": 1}]


def test_other_forms_of_frames_are_appended_and_a_series_still_gives_records() -> None:
    rows = [{"n": 1}, {"n": 2}]
    lazy = polars.LazyFrame(rows, {"n": polars.Int128})
    for frame in lazy, pyarrow.RecordBatch.from_pylist(rows), pandas.Series(rows), polars.Series(rows):
        assert stored(frame).to_pylist() == rows


@pytest.mark.parametrize("library", ["arrow", "pandas", "polars"])
@pytest.mark.parametrize("name", ["took", "not_finite", "finest"])
def test_a_value_that_would_change_is_rejected_with_a_cast_that_works(library: str, name: str) -> None:
    build = {"arrow": pyarrow.table, "pandas": pandas.DataFrame, "polars": polars.DataFrame}[library]
    table, stream = pyarrow.table({name: CONVERTED[name]}), new_stream()
    frame = table.to_pandas() if library == "pandas" else build(table)
    with pytest.raises(ValueError, match=f"the column {name} has .*strict=False") as raised:
        stream.extend(frame)
    assert_missing(stream)
    [cast] = re.findall("`(.*?)`", str(raised.value))
    assert stream.extend(build({name: eval(cast, globals(), {"column": frame[name]})})) == 4


def objects(*values: object) -> pandas.DataFrame:
    return pandas.DataFrame({"x": pandas.Series(values, dtype=object)})


@pytest.mark.parametrize(
    ("frame", "message"),
    [
        (pyarrow.table({"x": [[], []]}), "x has an empty list or map before its first value"),
        (pyarrow.table({"x": [[1], [None]]}), "x has a list or struct without any value"),
        (pyarrow.table({"x": [{"a": 1}, {"a": None}]}), "x has a list or struct without any value"),
        (pyarrow.table({"x": pyarrow.array([[(1, 1.0), (1, 2.0)]], CONVERTED["map"].type)}), "x has a map with the same key twice"),
        (pyarrow.table({"x": [[{"a": math.nan}]]}), r"x\[\].a has NaN"),
        (pyarrow.table({"x": pyarrow.array([2**40], pyarrow.timestamp("s"))}), "x .* year outside"),
        (pyarrow.table({"x": pyarrow.array([b"\xff"]).view(pyarrow.string())}), "x .* UTF8"),
        (pyarrow.table({"x": ["a", "x" * (16 << 20)]}), "row 1 has .* bytes"),
        (pyarrow.table({"x": pyarrow.ListArray.from_arrays([0, 1, 10**5], REPEATED)}), "row 1 has more than .* bytes"),
        (pyarrow.table({"x": [1], "_record": [1], "_rest": ['{"y":1}']}), "export of a table, and its column _rest"),
        (pyarrow.table({f"x{n}": [n] for n in range(1001)}), "1001 columns"),
        (polars.DataFrame({"x": [object()]}), "x has the type Object"),
        (pandas.DataFrame({"x": pandas.period_range("2026-01", periods=1, freq="M")}), "x has the type .*period"),
        (objects(NOON.date(), NOON), "x .* mixes date and datetime"),
        (objects(NOON, NOON.replace(tzinfo=OSLO)), "x .* with and without a time zone"),
        (objects(pandas.Timestamp(1)), "x has nanoseconds"),
        (objects(1.5, True), "x .* mixes bool and float"),
        (objects(0.5, 2**53 + 1), "x .*9007199254740993"),
        (objects({1}), "x .* no type for set"),
        (objects("\ud800"), "x has a string with a lone surrogate"),
        (pyarrow.table({"x": pyarrow.array([(2**127 - 1).to_bytes(16, "little")], pyarrow.binary(16)).view(pyarrow.decimal128(38))}), "x .* more digits"),
        (pyarrow.table({"x": pyarrow.array([86_400 * 10**6]).view(pyarrow.time64("us"))}), "x .* time outside"),
        (pyarrow.table({"x": pyarrow.array(["1", "null"], pyarrow.json_())}), "x has JSON's null"),
        (polars.DataFrame({"x": polars.Series([2**127 - 1], dtype=polars.Int128)}), "x has integers of more than 38 digits"),
    ],
)
def test_what_a_table_cannot_have_is_rejected_before_its_stream_exists(frame: typing.Any, message: str) -> None:
    stream = new_stream()
    with pytest.raises((TypeError, ValueError), match=message):
        stream.extend(frame)
    assert_missing(stream)


def test_a_single_record_is_not_taken_for_a_list_of_its_keys() -> None:
    with pytest.raises(TypeError, match="pass one to `append`"):
        new_stream().extend({"id": 7})


def test_pinned_columns_take_only_the_values_that_they_show_unchanged() -> None:
    stream = new_stream()
    stream._request_columns("pin", [{"path": "n", "type": "long"}, {"path": "money", "type": "decimal(9,2)"}])
    stream.extend(pyarrow.table({"n": [1], "x": [0.5], "text": ["a"], "money": EXACT["money"][:1], "list": [[1]], "map": CONVERTED["map"][1:2]}))
    stream.append({"at": "2026-01-02T12:00:00Z", "labels": {"app": "a"}})
    for name, value in [("n", 0.5), ("n", "1"), ("n", 2.0**60), ("x", 2**53 + 1), ("text", 1), ("money", 0.001), ("money", 10**7), ("at", NOON)]:
        with pytest.raises(ValueError, match=f"{name} has values .* would change"):
            stream.extend(pyarrow.table({name: [value]}))
    with pytest.raises(ValueError, match="the column n is long"):
        stream.extend(pyarrow.table({"n": [{"a": 1}]}))
    row = {"n": 2.0, "x": 2**53, "money": 0.1, "list": [], "labels": {"app": "b"}}
    stream.extend(pyarrow.Table.from_pylist([row]).append_column("map", CONVERTED["map"][:1]).append_column("text", EXACT["absent"][:1]))
    expected = row | {"money": Decimal("0.1"), "labels": '{"app":"b"}', "map": "{}", "text": None, "at": None}
    assert CLIENT.query_arrow(select(stream))[2:].to_pylist() == [expected]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (["01067", "x"], [69001], None),
        ([1.5], [2**53 + 1], None),
        ([NOON], [NOON.date()], None),
        (pyarrow.array([Decimal(10**37)], pyarrow.decimal128(38)), [0.5], None),
        ([Decimal("1.25")], [Decimal("123.4")], [Decimal("1.25"), Decimal("123.4")]),
        ([2**63 - 1], [0.5], [2**63 - 1, Decimal("0.5")]),
        ([69001], ["x"], ["69001", "x"]),
        ([NOON.date()], [NOON], [NOON.replace(hour=0), NOON]),
    ],
)
def test_an_error_names_only_a_pin_that_keeps_the_earlier_values(old: typing.Any, new: list[object], expected: list[object] | None) -> None:
    stream = new_stream()
    stream.extend(pyarrow.table({"-x": old}))
    [column] = stream._request_columns("pin", [{"path": "-x"}])
    subprocess.run([os.environ["LOGHOLD_BINARY"], "stream", "pin", "--", stream.name, "-x", column["type"]], check=True)
    with pytest.raises(ValueError, match="would change") as raised:
        stream.extend(pyarrow.table({"-x": new}))
    commands = re.findall("`loghold (.*?)`", str(raised.value))
    assert len(commands) == (expected is not None)
    for command in commands:
        subprocess.run([os.environ["LOGHOLD_BINARY"], *shlex.split(command)], check=True)
        stream.extend(pyarrow.table({"-x": new}))
        assert CLIENT.query_arrow(select(stream))[0].to_pylist() == expected


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ([1], [2.5], [1.0, 2.5]),
        ([Decimal("1.25")], [Decimal("123.456")], [Decimal("1.25"), Decimal("123.456")]),
        ([2**63 - 1], [0.5], [2**63 - 1, Decimal("0.5")]),
        ([NOON.date()], [NOON], [NOON.replace(hour=0), NOON]),
        ([[]], [["a"]], [None, ["a"]]),
        (pyarrow.array([2], pyarrow.duration("ms")), pyarrow.array([3], pyarrow.duration("s")), [2, 3000]),
    ],
)
def test_a_later_frame_finds_its_column_in_another_case_and_widens_it(old: typing.Any, new: typing.Any, expected: list[object]) -> None:
    stream = new_stream()
    stream.extend(pyarrow.table({"Amount": old}), strict=False)
    stream.extend(pyarrow.table({"AMOUNT": new}), strict=isinstance(new, list))
    assert [list(row.values()) for row in CLIENT.query_arrow(select(stream)).to_pylist()] == [[value] for value in expected]


def test_empty_lists_data_keys_and_exports_keep_their_meaning() -> None:
    rows = [{"first": None, "tags": [], "price": 19.99}, {"first": 1, "tags": ["a"], "price": None}]
    stream = new_stream()
    stream.extend(pyarrow.Table.from_pylist(rows, pyarrow.schema({"first": "int64", "tags": pyarrow.list_(pyarrow.string()), "price": "float32"})))
    copy = stored(CLIENT.query_pandas(f"SELECT * FROM {stream.name} ORDER BY _record"))
    assert (copy.column_names, copy.to_pylist()) == (list(rows[0]), rows)
    for count in 2, 5000:
        assert stored(objects(*({f"sku-{n:06}": n} for n in range(count))))["x"][1].as_py() == '{"sku-000001":1}'


def test_an_iterable_may_have_frames_and_the_first_fixes_no_type_by_accident() -> None:
    stream = new_stream()
    chunks = pandas.read_csv(io.StringIO("n,note\n1,\n2,x\n,\n"), chunksize=1)
    assert stream.extend(itertools.chain([{"n": 0}], chunks, [{"n": 4}])) == 5
    assert CLIENT.query_arrow(select(stream)).to_pydict() == {"n": [0, 1, 2, None, 4], "note": [None, None, "x", None, None]}
    prices = [Decimal("1.5"), Decimal("123.456"), Decimal("1E+3")]
    assert stored(map(objects, prices))["x"].to_pylist() == prices
    for price in Decimal("9" * 35 + ".5"), Decimal("1E-20"):
        assert stored(objects(price))["x"].to_pylist() == [price]


def test_a_silent_or_absent_server_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(TimeoutError, match=f"{address} .*timeout="):
            loghold.Client(address, timeout=0.05).query("SELECT 1")
    with pytest.raises(ConnectionRefusedError, match=address):
        loghold.Client(address).query("SELECT 1")


def test_batches_are_checked_first_and_appended_once_with_a_token_that_only_appends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loghold, "BATCH_BYTES", 2000)
    table, stream = pyarrow.table({"n": [float(n) for n in range(1000)]}), new_stream()
    with pytest.raises(ValueError, match="NaN"):
        stream.extend(pyarrow.concat_tables([table, pyarrow.table({"n": [math.nan]})]).to_reader())
    assert_missing(stream)
    # The responses to both lookups, the declaration and the first batch are lost once.
    faults: list[typing.Any] = [502, None, 502, None, 502, None, 502, *[None] * 100]
    with proxy("127.0.0.1:9700", faults) as address:
        assert loghold.Client(address, APPEND_TOKEN).stream(stream.name).extend(table.to_reader(max_chunksize=30)) == 1000
    assert 100 - len(faults) == 8
    assert CLIENT.query_arrow(select(stream)) == table


def test_records_and_parameters_take_the_values_of_numpy_and_pandas() -> None:
    stream = new_stream()
    stream.extend(pandas.DataFrame({"shipped": pandas.to_datetime([None, NOON]), "n": pandas.array([None, 1], "Int64")}).to_dict("records"))
    assert CLIENT.query_arrow(select(stream)).to_pydict() == {"shipped": [None, NOON], "n": [None, 1]}
    pairs = [
        (pandas.NaT, None),
        (pandas.NA, None),
        (numpy.datetime64("NaT", "s"), None),
        (numpy.uint64(2**64 - 1), 2**64 - 1),
        (numpy.bool_(True), True),
        (numpy.float32(0.1), 0.10000000149011612),
        (numpy.datetime64("2026-01-02T12:00"), "2026-01-02T12:00:00"),
        (numpy.array([1], "datetime64[ns]"), ["1970-01-01T00:00:00.000000001"]),
        (numpy.array([[2**63 - 1]]), [[2**63 - 1]]),
        (datetime.datetime(1960, 1, 1, tzinfo=zoneinfo.ZoneInfo("Africa/Monrovia")), "1960-01-01T00:44:30+00:00"),
    ]
    [row] = CLIENT.query("SELECT " + ", ".join(f"? AS v{n}" for n in range(len(pairs))), *(value for value, _ in pairs))
    assert list(row.values()) == [expected for _, expected in pairs]
    with pytest.raises(TypeError, match="number in a unit"):
        stream.append({"took": numpy.timedelta64(1, "ns")})


def test_dictionaries_keep_all_digits() -> None:
    sql = "SELECT d::DECIMAL(38, 2) AS wide, '19.90'::DECIMAL(38, 20) AS short, 0.1 + 0.2 AS x FROM (VALUES ('12345678901234567.89'), ('0.10')) t(d)"
    rows = CLIENT.query(sql)
    assert [row["wide"] for row in rows] == [Decimal("12345678901234567.89"), Decimal("0.1")]
    assert (rows[0]["short"], rows[0]["x"]) == (19.9, 0.1 + 0.2)


def test_results_keep_their_values_in_pandas_and_polars() -> None:
    sql = """
        SELECT n, [n, NULL] AS list, {'n': n} AS struct, sum(n) OVER () * 10000 AS total, CASE WHEN n > 0 THEN 0 / 0 END AS nan, $sql AS text,
            INTERVAL '1 month 2 days 3 seconds' AS span, TIMESTAMP '2026-01-02 12:00:00.000000001' AS fine,
            arrow_cast(TIMESTAMPTZ '2026-01-02 12:00:00Z', 'Timestamp(ns, "+05:30")') AS zoned
        FROM (VALUES (9007199254740993), (NULL)) t(n) ORDER BY n
    """
    big = 2**53 + 1
    in_pandas, in_polars = CLIENT.query_pandas(sql, sql="a"), CLIENT.query_polars(sql, sql="a")
    for first, second in in_pandas.to_dict("records"), in_polars.to_dicts():
        assert [first[name] for name in ("n", "list", "struct", "total", "text")] == [big, [big, None], {"n": big}, big * 10000, "a"]
        assert first["zoned"] == NOON.replace(tzinfo=datetime.UTC) and math.isnan(first["nan"])
        assert (second["n"], second["struct"], second["nan"]) == (None, {"n": None}, None)
    assert in_pandas["fine"][0].nanosecond == in_polars["fine"].dt.nanosecond()[0] == 1
    assert in_pandas["span"][0] == in_polars["span"][0] == {"months": 1, "days": 2, "nanoseconds": 3 * 10**9}
    assert str(big) in in_pandas.to_string()
    with pytest.raises(TypeError, match="spans .* VARCHAR"):
        CLIENT.query_polars("SELECT [INTERVAL 1 DAY] AS spans")


def test_an_empty_result_has_its_columns() -> None:
    sql = "SELECT 1 AS n, [1] AS list WHERE false"
    assert CLIENT.query_polars(sql).schema == {"n": polars.Int64, "list": polars.List(polars.Int64)}
    frame = CLIENT.query_pandas(sql)
    assert frame.shape == (0, 2) and frame["n"].dtype == "int64[pyarrow]"


def test_a_result_that_breaks_off_raises() -> None:
    with pytest.raises(loghold.Problem, match="incomplete: .*zero"):
        CLIENT.query_pandas("SELECT n, repeat('x', 100) AS pad, 1 // (n - 8500) AS q FROM range(9000) t(n)")
    with proxy("127.0.0.1:9700", ["cut"]) as address, pytest.raises(loghold.Problem, match="incomplete: the connection was lost"):
        loghold.Client(address).query_polars("SELECT 1")
    # This number has the bytes of the end marker.
    table, file = pyarrow.table({"n": [2**32 - 1] * 2}), io.BytesIO()
    with pyarrow.ipc.new_stream(file, table.schema) as writer:
        writer.write_table(table, max_chunksize=1)
    body = file.getvalue()
    assert read_table(body) == table and body.endswith(END_OF_STREAM * 2)
    for length in range(len(body)):
        with pytest.raises(ValueError):
            read_table(body[:length])
