"""Reads one sealed file with old and new releases of each engine: values of each type, sums, conditions and
nulls.

`xtask/engines.txt` lists the releases. Each runs in a process of its own.
"""

import datetime
import fractions
import functools
import json
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pytest

from engine_reader import COMPARISONS, spelled
from hold import Hold, environment, repetitions
from log_program import LogProgram, framed

HERE = pathlib.Path(__file__).parents[1]
LIST = HERE.parents[1] / "xtask/engines.txt"
NEWEST, OLDER = ([line.split()[0] for line in part.splitlines() if line and not line.startswith("#")] for part in LIST.read_text().split("[older]"))
# Spark takes longer than all other engines together.
IN_PROVE = [*OLDER, *(release for release in NEWEST if release.startswith("pyspark"))]
RELEASES = [
    pytest.param(release, id=release.replace("==", "-"), marks=[pytest.mark.prove(part="older engines")] * (release in IN_PROVE)) for release in NEWEST + OLDER
]
# `cargo xtask` installs them here, next to the packages of this process.
FOLDER = pathlib.Path(sys.prefix).with_name("engines")
# The older releases need the Python and the Java of their time.
OLDER_PYTHON = FOLDER.with_name("older-engines") / "bin/python"
OLDER_JAVA = "/usr/lib/jvm/default-java"
# These releases do not report how much of a file they read.
SILENT = ["duckdb==1.1.3", "polars==1.17.1"]
# Java is slow to start on a busy machine.
SECONDS_MAX = 300

# Three row groups. The last one is not full.
ROWS, LAST_GROUP = 150_000, 2 << 16
# The first rows have the extreme values of each type. After them each column has a null now and then, in
# different rows.
EDGES, NULL_STRIDE = 4, 41
# In the suite, most later rows have only a number: an unoptimized build takes a minute to seal so many full ones.
FULL_STRIDE = repetitions(18, 1)
COMPARED = [*range(EDGES + NULL_STRIDE), LAST_GROUP - 1, LAST_GROUP, ROWS - 1]
RECORD_TYPE = 2**32 - 1

EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
START = datetime.datetime(2024, 2, 29, 23, 59, 59, tzinfo=datetime.UTC)
MICROSECOND = datetime.timedelta(microseconds=1)
# ClickHouse has no days outside of these centuries.
FIRST, LAST = datetime.datetime(1900, 1, 1, tzinfo=datetime.UTC), datetime.datetime(2299, 12, 31, 23, 59, 59, tzinfo=datetime.UTC)


@dataclass(frozen=True)
class Type:
    """A type in a plan, with the values of its column and their spelling in records."""

    name: str
    value: Callable[[int], Any]
    edges: tuple[Any, ...]
    written: Callable[[Any], str] = json.dumps

    @property
    def column(self) -> str:
        return "as_" + re.sub(r"\W+", "_", self.name).strip("_")


def decimal(precision: int, scale: int) -> Type:
    unit, zero = Decimal((0, (1,), -scale)), Decimal((0, (0,), -scale))
    # Arithmetic would round these.
    least, most = (Decimal((sign, (9,) * precision, -scale)) for sign in (1, 0))
    return Type(f"decimal({precision}, {scale})", lambda row: row + unit, (least, most, zero), "{:f}".format)


def timestamp(name: str, micros: int, units: int) -> Type:
    """Returns a type for times that are `micros` microseconds apart. In records this step is `units` units of
    the type."""

    def written(moment: datetime.datetime) -> str:
        return str((moment - EPOCH) // MICROSECOND * units // micros)

    step = micros * MICROSECOND
    return Type(name, lambda row: START + row * step, (FIRST, LAST, EPOCH - step), written)


TYPES = [
    Type("bool", lambda row: row % 3 == 0, (True, False)),
    # One less than the maximum, because DataFusion 43 counts the numbers in the range, and would get 0.
    Type("i64", lambda row: 7 * row - 500_000, (-(2**63), 2**63 - 2)),
    # The sum has no more digits than the values may have. Polars 1.17 can add only such values.
    Type("u64", lambda row: Decimal(2**32 + row), (Decimal(0), Decimal(2**64 - 1)), str),
    # Quarters, whose sum is exact in any order.
    Type("f64", lambda row: row / 4 - 100, (0.1, 5e-324, -1.7976931348623157e308)),
    Type("utf8", lambda row: f"text {row % 100}", ("", "Zürich \0 🚢", "long " * 100)),
    Type("json", lambda row: f'{{"n":{row},"of":[1.10,null]}}', ('"text"', "340282366920938463463374607431768211456"), str),
    Type("binary", lambda row: row.to_bytes(4, "big"), (b"\xff\x00", bytes(range(256))), lambda value: f'"{value.hex()}"'),
    Type("date", lambda row: FIRST.date() + datetime.timedelta(row % 100_000), (FIRST.date(), LAST.date()), lambda day: f'"{day}"'),
    timestamp("timestamp_s", 10**6, 1),
    timestamp("timestamp_ms", 10**3, 1),
    timestamp("timestamp_us", 1, 1),
    timestamp("timestamp_ns", 1, 10**3),
    # Parquet stores these in 4, 8 and 16 bytes.
    decimal(9, 2),
    decimal(18, 8),
    decimal(38, 18),
    Type("list(utf8)", lambda row: ["a", None, str(row)][: row % 4], ([], [None], ["", "ü"])),
    Type("list(i64)", lambda row: [row, None, -row][: row % 4], ([], [None], [2**63 - 1])),
]
NUMBERS = {kind.column: number for number, kind in enumerate(TYPES)}
# Without lists: DataFusion 43 counts a null item as a null list, and ClickHouse has no null lists.
COUNTED = [column for column in NUMBERS if not column.startswith("as_list")]
SUMMED = [column for column in NUMBERS if re.match("as_([iuf]64|decimal)", column)]
# Conditions for queries. The value to compare with is taken from `ASKED_ROW`.
CONDITIONS = [("as_i64", ">="), ("as_f64", ">="), ("as_utf8", "="), ("as_timestamp_s", ">=")]
ASKED_ROW = 100_062


def has_key(kind: Type, row: int) -> bool:
    return row % FULL_STRIDE == 0 or kind.name == "i64" or row < EDGES + NULL_STRIDE or row in (LAST_GROUP - 1, LAST_GROUP, ROWS - 1)


def value(number: int, row: int) -> Any:
    """Returns the value of the column with this number in a row."""
    kind = TYPES[number]
    if row < EDGES:
        return kind.edges[row % len(kind.edges)]
    return kind.value(row) if has_key(kind, row) and row % NULL_STRIDE != number else None


def values(column: str, first: int = 0) -> Iterator[Any]:
    """Returns all values that are not null."""
    return (found for row in range(first, ROWS) if (found := value(NUMBERS[column], row)) is not None)


@functools.cache
def count(column: str) -> int:
    return sum(1 for _ in values(column))


@functools.cache
def total(column: str) -> fractions.Fraction:
    """Returns the sum of all rows except the first ones."""
    return sum(map(fractions.Fraction, values(column, EDGES)), fractions.Fraction())


@functools.cache
def matching(column: str, comparison: str) -> int:
    return sum(COMPARISONS[comparison](of, asked_value(column)) for of in values(column))


def asked_value(column: str) -> Any:
    return value(NUMBERS[column], ASKED_ROW)


def record(row: int) -> bytes:
    cells = ((kind, value(number, row)) for number, kind in enumerate(TYPES) if has_key(kind, row))
    return ("{" + ",".join(f'"{kind.column}":{"null" if of is None else kind.written(of)}' for kind, of in cells) + "}").encode()


PLAN = """
dataset = "types"
store = "file://{place}/store"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = {rows}
[[table]]
file = "raw.parquet"
columns = "raw"
[[table]]
file = "sealed.parquet"
columns = [{columns}]
"""


@pytest.fixture(scope="module")
def files(binary: pathlib.Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """Returns the paths of the two tables of a chunk."""
    place = tmp_path_factory.mktemp("versions")
    log = LogProgram(binary, place / "log")
    log.run("init")
    log.run("append", "--framed", "--type", RECORD_TYPE, stdin=framed(map(record, range(ROWS))))
    columns = ", ".join(f'{{ name = "{kind.column}", type = "{kind.name}" }}' for kind in TYPES)
    (place / "plan.toml").write_text(PLAN.format(place=place, rows=ROWS, columns=columns))
    sealer = Hold(binary, place / "unused").start("seal", "--log", str(log.directory), "--plan", str(place / "plan.toml"), "-o", "json")
    # A debug build on a busy machine exceeds the usual timeout.
    done = sealer.ended(600)
    assert done.code == 0, done
    assert [chunk["rejected"] for chunk in done.json()] == [0], done
    yield {path.stem: str(path) for path in (place / "store").glob("chunks/*/*.parquet")}
    shutil.rmtree(place)


@pytest.fixture(scope="module", params=RELEASES)
def read(request: pytest.FixtureRequest, files: dict[str, str]) -> dict[str, Any]:
    """Returns the answers of a release to all questions."""
    release = request.param
    assert (FOLDER / release).is_dir(), f"{FOLDER / release} is missing; `cargo xtask` installs it"
    name, version = release.split("==")
    asked = {
        "files": files,
        "rows": {"sealed": {kind.column: kind.name for kind in TYPES}, "raw": {"transid": "i64", "type": "u32", "bytes": "binary"}},
        "blocks": COMPARED,
        "counts": COUNTED,
        "sums": SUMMED,
        "sums_from": EDGES,
        "conditions": [(column, comparison, asked_value(column)) for column, comparison in CONDITIONS],
        # Inside a row group. For a whole group an engine could answer from the footer alone.
        "pruned_from": LAST_GROUP + 1000,
    }
    variables = {
        "PYTHONPATH": str(FOLDER / release),
        "TZ": "UTC",
        "AWS_EC2_METADATA_DISABLED": "true",
        "POLARS_VERBOSE": "1",
        # Makes Java start faster for a run of a few seconds: no second compiler, no threads for garbage
        # collection.
        "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        "SPARK_LOCAL_IP": "127.0.0.1",
    }
    if release in OLDER:
        variables["JAVA_HOME"] = OLDER_JAVA
    done = subprocess.run(
        [OLDER_PYTHON if release in OLDER else sys.executable, HERE / "engine_reader.py", name],
        input=json.dumps(asked, default=lambda moment: {"time": moment.isoformat()}),
        capture_output=True,
        text=True,
        env=environment(**variables),
        timeout=SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, f"{release} does not read it:\n{done.stderr[-3000:]}"
    answers = json.loads(done.stdout)
    assert answers["version"] == version
    return answers | {"release": release}


def test_each_value_is_read_as_it_was_written(read: dict[str, Any]) -> None:
    for row, found in zip(COMPARED, read["rows"]["sealed"], strict=True):
        for number, kind in enumerate(TYPES):
            expected = value(number, row)
            if expected is None and kind.name.startswith("list") and read["release"].startswith("chdb"):
                # ClickHouse has no null lists.
                expected = []
            assert found[number] == spelled(expected), f"{kind.name} in row {row}"


def test_records_are_read_as_they_were_appended(read: dict[str, Any]) -> None:
    expected = [[spelled(row + 1), spelled(RECORD_TYPE), spelled(record(row))] for row in COMPARED]
    assert read["rows"]["raw"] == expected


def test_counts_pass_over_nulls_and_sums_are_exact(read: dict[str, Any]) -> None:
    assert read["counts"] == [ROWS, *map(count, COUNTED)]
    for column, found in zip(SUMMED, read["sums"], strict=True):
        assert fractions.Fraction(found) == total(column), column


def test_conditions_find_the_right_number_of_rows(read: dict[str, Any]) -> None:
    for condition, found in zip(CONDITIONS, read["matching"], strict=True):
        assert 0 < matching(*condition) < ROWS / 2
        assert found == matching(*condition), condition


def test_row_groups_without_a_wanted_block_are_passed_over(read: dict[str, Any]) -> None:
    if read["release"] in SILENT:
        assert read["read_of"] is None
        return
    part, whole = read["read_of"] or (0, 0)
    assert 0 < part < whole / 2, f"{part} of {whole} were read"
