"""Tests that SQL does not see chunks that a hold hides because they were merged or deleted, even if a lease
keeps their files."""

import json
import textwrap

import duckdb
import pytest

from hold import descriptor
from scripts import python
from swapped_chunks import ROWS, swapped_cache  # noqa: F401 - a fixture


def of_duckdb(hold):
    with duckdb.connect() as connection:
        connection.execute(hold.run("sql-init", "duckdb").stdout)
        return connection.execute("SELECT count(*), sum(n)::BIGINT FROM loghold_chunks('swapped', 'rows')").fetchone()


OTHERS = {
    "polars": """
        from loghold_polars import loghold_chunks, polars
        print(*loghold_chunks("swapped", "rows").select(polars.len(), polars.col("n").sum()).collect().row(0))
        """,
    "datafusion": """
        from datafusion import SessionContext
        from loghold_datafusion import loghold_chunks
        context = SessionContext()
        loghold_chunks(context, "rows", "swapped", "rows")
        [batch] = context.sql("SELECT count(*), sum(n) FROM rows").collect()
        print(*(column[0].as_py() for column in batch.columns))
        """,
}


def counted(hold):
    """Returns the number of rows and their sum, as each engine reports them."""
    found = {"duckdb": of_duckdb(hold)}
    for engine, script in OTHERS.items():
        found[engine] = tuple(map(int, python(hold, engine, textwrap.dedent(script)).split()))
    return found


def all_say(rows):
    return dict.fromkeys(["duckdb", *OTHERS], (len(rows), sum(rows)))


def test_rows_count_once_as_soon_as_apply_has_ended(swapped):
    hold, compact = swapped
    assert counted(hold) == all_say(range(ROWS))
    compact()
    assert counted(hold) == all_say(range(ROWS))


def test_what_a_lease_keeps_is_hidden_all_the_same(swapped):
    hold, compact = swapped
    [lease] = hold.run("lease", "new", "swapped", "0..50", "--for", "1h", "-o", "json").json()
    compact()
    assert len(list(hold.data_dir.glob("dataset_id=*/first_block=*/*/*/rows.parquet"))) == 6, "the lease keeps five chunks"
    assert counted(hold) == all_say(range(ROWS))
    # Programs that open the hold later hide them too, also after the end of the lease.
    hold.run("chunk", "ls")
    assert counted(hold) == all_say(range(ROWS))
    hold.run("lease", "break", lease["name"])
    hold.run("chunk", "verify")
    assert counted(hold) == all_say(range(ROWS))


def test_a_deleted_chunk_is_not_counted_while_a_lease_keeps_it(swapped):
    hold, _ = swapped
    hold.run("lease", "new", "swapped", "0..10", "--for", "1h")
    hold.run("chunk", "rm", "--dataset", "swapped", "--blocks", "0..10")
    assert counted(hold) == all_say(range(10, ROWS))
    # The chunk returns under the same name.
    hold.run("apply", "--from", f"file://{hold.data_dir.parent}/store", "--blocks", "0..")
    assert counted(hold) == all_say(range(ROWS))


def test_the_files_of_overlapping_chunks_have_no_block_twice(hold, origin):
    def get(first, end, salt=""):
        chunk = descriptor("d", first, end, {"a.bin": origin.put(f"{first}-{end}{salt}", b"bytes")}, salt)
        hold.run("chunk", "get", "-", stdin=json.dumps(chunk))
        return chunk["id"]

    get(0, 10), get(0, 20), get(12, 15)
    newer, apart = get(0, 20, "again"), get(20, 30)
    assert [file["chunk"] for file in hold.run("files", "d", "-o", "json").json()] == [newer, apart]
    get(25, 40)
    assert "two chunks of d" in hold.run("files", "d", code=1).stderr


def test_the_macros_refuse_chunks_that_overlap(swapped, origin):
    hold, _ = swapped
    file = next(hold.data_dir.glob("dataset_id=*/first_block=0/*/*/rows.parquet"))
    chunk = descriptor("swapped", 5, 8, {"rows.parquet": origin.put("again", file.read_bytes())})
    hold.run("chunk", "get", "-", stdin=json.dumps(chunk))
    with pytest.raises(duckdb.Error, match="two chunks have the block 5"):
        of_duckdb(hold)
    for engine, script in OTHERS.items():
        with pytest.raises(AssertionError, match="two chunks have the block 5"):
            python(hold, engine, textwrap.dedent(script))
