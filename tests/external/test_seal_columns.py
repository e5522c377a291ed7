"""Tests a plan that changes. Engines show all columns of all chunks and exact numbers, and each column keeps
its number."""

import json
import textwrap

import duckdb
import pyarrow.dataset
import pyarrow.parquet
import pytest

from hold import Hold
from log_program import LogProgram
from scripts import python

PLAN = """
dataset = "changing"
store = "file://{place}/store"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = 2
[[table]]
file = "rows.parquet"
columns = [{columns}]
"""
# The second plan has one more column, and another order.
PLANS = [
    '{ name = "n", type = "u64" }, { name = "wei", type = "decimal(38, 0)" }',
    '{ name = "fee", type = "decimal(18, 8)", optional = true }, { name = "wei", type = "decimal(38, 0)" }, { name = "n", type = "u64" }',
]
WEI = 58750003716598352816469
RECORDS = [
    [{"n": 0, "wei": WEI}, {"n": 1, "wei": str(WEI)}],
    [{"n": 2, "wei": hex(WEI), "fee": "0.00001000"}, {"n": 3, "wei": -1}],
]
ROWS = [(0, WEI, None), (1, WEI, None), (2, WEI, "0.00001000"), (3, -1, None)]


@pytest.fixture
def changing(hold, binary, place):
    """Gives a hold of two chunks, each sealed with its own plan."""
    log = LogProgram(binary, place / "log")
    log.run("init")
    for columns, records in zip(PLANS, RECORDS, strict=True):
        (place / "plan.toml").write_text(PLAN.format(place=place, columns=columns))
        log.append([json.dumps(record).encode() for record in records])
        sealed = Hold(binary, place / "unused").run("seal", "--log", str(log.directory), "--plan", str(place / "plan.toml"), "-o", "json")
        assert [chunk["rejected"] for chunk in sealed.json()] == [0], sealed
    hold.run("apply", "--from", f"file://{place}/store", "--blocks", "0..")
    return hold


def test_duckdb_shows_a_column_that_came_later_as_null_before(changing):
    with duckdb.connect() as connection:
        connection.execute(changing.run("sql-init", "duckdb").stdout)
        query = "SELECT n, wei::VARCHAR, fee::VARCHAR FROM loghold_chunks('changing', 'rows', 0, 4) ORDER BY n"
        assert connection.sql(query).fetchall() == [(n, str(wei), fee) for n, wei, fee in ROWS]
        assert connection.sql("SELECT sum(wei)::VARCHAR FROM loghold_chunks('changing', 'rows', 0, 4)").fetchall() == [(str(3 * WEI - 1),)]


@pytest.mark.parametrize(
    ("engine", "script"),
    [
        (
            "polars",
            """
            from loghold_polars import loghold_chunks, polars
            rows = loghold_chunks("changing", "rows", 0, 4).sort("n").select("n", "wei", "fee").collect().rows()
            assert loghold_chunks("changing", "rows", 9, 10).collect().height == 0
            """,
        ),
        (
            "datafusion",
            """
            from datafusion import SessionContext
            from loghold_datafusion import loghold_chunks
            context = SessionContext()
            loghold_chunks(context, "rows", "changing", "rows")
            found = context.sql("SELECT n, wei, fee FROM rows ORDER BY n").to_pydict()
            rows = list(zip(found["n"], found["wei"], found["fee"]))
            """,
        ),
    ],
)
def test_other_engines_do_so_too(changing, engine, script):
    told = python(changing, engine, textwrap.dedent(script) + "\nfor n, wei, fee in rows: print(n, wei, fee)\n")
    assert told.splitlines() == [f"{n} {wei} {fee}" for n, wei, fee in ROWS]


def test_pyarrow_reads_the_directory_of_a_dataset(changing):
    [directory] = changing.data_dir.glob("dataset_id=*")
    rows = pyarrow.dataset.dataset(directory, partitioning="hive").to_table(columns=["n", "first_block"]).sort_by("n")
    assert rows.to_pydict() == {"n": [0, 1, 2, 3], "first_block": [0, 0, 2, 2]}


def test_pyarrow_reads_one_table_with_all_of_its_columns(changing):
    files = changing.run("files", "changing", "--table", "rows").stdout.splitlines()
    schema = pyarrow.unify_schemas([pyarrow.parquet.read_schema(file) for file in files])
    rows = pyarrow.dataset.dataset(files, schema=schema).to_table(columns=["n", "fee"]).sort_by("n")
    assert [(int(n), fee and str(fee)) for n, fee in zip(*rows.to_pydict().values(), strict=True)] == [(n, fee) for n, _, fee in ROWS]


def test_a_column_keeps_its_number(changing):
    numbers = []
    for path in sorted(changing.data_dir.glob("dataset_id=*/first_block=*/*/*/rows.parquet")):
        schema = pyarrow.parquet.read_schema(path)
        numbers.append({field.name: int(field.metadata[b"PARQUET:field_id"]) for field in schema})
    first = {"block_number": 1, "transid": 2, "n": 3, "wei": 4}
    assert numbers == [first, first | {"fee": 5}]
