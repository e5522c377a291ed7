"""Seals a log with the plan that `loghold seal --example` prints, and with plans that are written by hand. Engines read
what was appended, and what no column takes is reported."""

import json
import pathlib
import subprocess
import sys

import duckdb
import pytest

import real_chunks
from hold import environment

SEAL = 'loghold seal --plan plan.toml --end && test ! -e "$(find store -name _rejected.parquet)"'
EXAMPLE = "loghold seal --example > plan.toml"
BLOCKCHAIN = """
numbering = { field = ["number", "block_number"] }
[[table]]
where = { kind = "block" }
file = "blocks.parquet"
columns = [{ name = "timestamp", type = "timestamp_s" }, { name = "miner", type = "binary" }]
[[table]]
where = { kind = "transaction" }
file = "transactions.parquet"
columns = [{ name = "value", type = "decimal(38, 0)" }]
[[table]]
where = { kind = "log" }
file = "logs.parquet"
columns = [{ name = "topics", type = "list(binary)" }]
"""
ORDERS = """
numbering = "one-per-block"
[[table]]
file = "orders.parquet"
columns = [{ name = "user", type = "utf8" }, { name = "amount", type = "i64" }]
"""
# DuckDB's own program is not on PyPI under its name. This one uses the same engine.
DUCKDB = f"""#!{sys.executable}
import sys, duckdb
_, option, query = sys.argv
assert option == "-c"
duckdb.execute(query)
"""


@pytest.fixture
def shell(binary, place):
    """Runs commands as a user types them, next to a log. Returns what they print."""
    programs = place / "bin"
    programs.mkdir()
    (programs / "loghold").symlink_to(binary)
    (programs / "duckdb").write_text(DUCKDB)
    (programs / "duckdb").chmod(0o755)
    (place / "here").mkdir()
    variables = environment(LOGHOLD_LOG=str(place / "log"))
    variables["PATH"] = f"{programs}:{variables['PATH']}"

    def run(commands):
        shell = ["bash", "-euo", "pipefail", "-c", commands]
        done = subprocess.run(shell, cwd=place / "here", env=variables, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, f"{commands}\n{done.stdout}{done.stderr}"
        return done.stdout

    return run


def table(place, name):
    """Returns the rows of a table in all chunks."""
    return duckdb.read_parquet(f"{place}/here/store/chunks/*/{name}.parquet")


def write_plan(place, rest):
    (place / "here/plan.toml").write_text(f'dataset = "d"\nstore = "file://{place}/here/store"\nfinality = {{ lag = 0 }}{rest}')


def test_the_example_keeps_a_field_called_number_and_each_record_that_repeats_it(shell, place):
    shell(f"""printf '{{"number":%d,"title":"opened"}}\\n' 1 2 3 | loghold log append --create > ids; {EXAMPLE}""")
    shell(f"""echo '{{"number":1,"title":"closed","by":{{"id":7}}}}' | loghold log append > ids; {SEAL}""")
    rows = table(place, "records").order("_record").project('number, title, "by".id').fetchall()
    assert rows == [(1, "opened", None), (2, "opened", None), (3, "opened", None), (1, "closed", 7)]


def test_a_plan_by_hand_names_what_no_column_takes_and_rejects_a_record_that_has_nothing_for_it(shell, place):
    write_plan(place, ORDERS)
    records = [{"user": "a", "amount": 1}, {"user": "b", "coupon": "A"}, {"User": "f"}, {"amount": 2, "coupon": "B"}, [{"amount": 3}]]
    (place / "here/records").write_text("".join(f"{json.dumps(record)}\n" for record in records))
    shell("loghold log append --create < records > ids")
    for words in ("--why", "--end"):
        said = shell(f"loghold seal --plan plan.toml {words} 2>&1")
        assert 'no column takes "coupon" (in 2 records, first in record 2)' in said, said
        assert 'record 3: orders.parquet: it has no key of a column: {"User":"f"}' in said, said
    assert table(place, "orders").project("transid").fetchall() == [(1,), (2,), (4,)]
    assert table(place, "_rejected").project("transid").fetchall() == [(3,), (5,)]


def test_real_blocks_transactions_and_logs_get_their_tables_from_a_plan_by_hand(shell, place, real_source):
    write_plan(place, BLOCKCHAIN)
    shell(f"loghold log append --create < '{real_chunks.find_records()}' > ids")
    shell(SEAL)
    for name, rows in real_source.tables.items():
        assert table(place, name).aggregate("count(*)").fetchall() == [(len(rows),)], name
    wei = sum(int(row["value"]) for row in real_source.tables["transactions"])
    assert table(place, "transactions").aggregate("sum(value)::VARCHAR").fetchall() == [(str(wei),)]
    first = real_source.blocks[0]
    query = "block_number, strftime(timestamp AT TIME ZONE 'UTC', '%Y-%m-%dT%H:%M:%SZ'), lower(hex(miner))"
    found = table(place, "blocks").order("block_number").limit(1).project(query).fetchall()
    assert found == [(first["number"], first["timestamp"], first["miner"].removeprefix("0x"))]
    topics = table(place, "logs").aggregate("sum(len(topics))").fetchall()
    assert topics == [(sum(len(row["topics"]) for row in real_source.tables["logs"]),)]


def test_csv_comes_in_by_the_line_that_the_plan_names(shell, place):
    csv = 'id,name,amount,at\n1,Anna,12.50,2024-05-01 10:00:00\n2,"Smith, J.",3.20,2024-05-02 11:30:00\n'
    pathlib.Path(place / "here" / "x.csv").write_text(csv, encoding="utf-8")
    shell("loghold log append --create < x.csv > ids")
    plan = shell("loghold seal --example")
    [line] = [line.removeprefix("# ") for line in plan.splitlines() if line.startswith("# duckdb ")]
    shell("mv $LOGHOLD_LOG old")
    shell(line)
    shell(f"{EXAMPLE}; {SEAL}")
    rows = table(place, "records").order("id").project("""id, name, amount, "at" = TIMESTAMP '2024-05-01 10:00:00'""")
    assert rows.fetchall() == [(1, "Anna", 12.5, True), (2, "Smith, J.", 3.2, False)]


def test_the_next_step_shows_records_and_seals_nothing(shell, place):
    shell("""for id in 1 2 3 4 5 6; do echo "{\\"id\\":$id,\\"user\\":{\\"name\\":\\"a\\"}}"; done | loghold log append --create > ids""")
    line = shell("loghold seal --example | tee plan.toml").splitlines()[-1]
    rows = shell(line.removeprefix("# ")).splitlines()
    assert [json.loads(json.loads(row)["text"]) for row in rows] == [{"id": id, "user": {"name": "a"}} for id in (1, 2, 3, 4)], rows
    assert not list((place / "here").glob("store/**/*.parquet"))
