"""What the manual promises about tables, with real engines: their history, their names, their costs, and how far
a trouble reaches. All tests run in a network with loopback only."""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import urllib.error
import urllib.request

import pytest

from hold import environment, until
from own_network import network  # noqa: F401 - a fixture
from scripts import CLICKHOUSE, DUCKDB, run
from streaming import Streaming, streaming  # noqa: F401 - a fixture

PYICEBERG = """
from pyiceberg.catalog import load_catalog
catalog = load_catalog("lh", type="rest", uri=f"http://{ADDRESS}")
"""


def test_duckdb_sees_a_table_before_its_first_record_each_record_at_once_and_no_false_past(stream: Streaming) -> None:
    stream.write_plan(dataset="eth.mainnet")
    stream.serve()
    program = """
table = 'lh."eth.mainnet".t'
assert sql(f"SELECT count(*) FROM {table}") == [(0,)]
for n in range(1, 21):
    before = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=61)
    append({"n": n, "price": f"-{n}.25"})
    assert sql(f"SELECT count(*), max(n) FROM {table}") == [(n, n)]
fails(lambda: sql(f"SELECT count(*) FROM {table} AT (TIMESTAMP => TIMESTAMP '2015-01-01')"))
fails(lambda: sql(f"SELECT count(*) FROM {table} AT (TIMESTAMP => TIMESTAMP '{before:%Y-%m-%d %H:%M:%S.%f}')"))
append({"n": 21, "price": "many"})
sql("BEGIN")
assert sql(f"SELECT count(*) FROM {table}") == [(20,)]
append({"n": 22, "price": "few"})
assert sql('SELECT count(*) FROM lh."eth.mainnet"._rejected') == [(2,)], "a transaction can load a table that has grown since it began"
sql("COMMIT")
assert sql('SELECT transid, reason LIKE $$%price%$$ FROM lh."eth.mainnet"._rejected ORDER BY 1') == [(21, True), (22, True)]
"""
    run(stream, DUCKDB, program)


def test_filters_on_decimals_and_bytes_skip_files_and_stay_right(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.append(*({"n": n, "price": f"{(n - 15) * 37}.25", "big": n << 58, "hash": f"0x{n * 8:02x}"} for n in range(1, 31)))
    stream.seal()
    stream.serve()
    program = """
files = lambda condition: len(list(catalog.load_table("d.t").scan(condition).plan_files()))
while files("price = 37.25") > 1:
    time.sleep(0.02)
from pyiceberg.expressions import EqualTo
assert files("price < -200.00") == files(EqualTo("hash", bytes([200]))) == 1
assert len(catalog.load_table("d.t").inspect.entries()) == 3
assert sql("SELECT n FROM lh.d.t WHERE price = 37.25") == [(16,)]
assert sql("SELECT count(*) FROM lh.d.t WHERE price < -200") == [(9,)]
assert sql(f"SELECT n FROM lh.d.t WHERE big = {29 << 58}") == [(29,)]
assert sql(r"SELECT n FROM lh.d.t WHERE hash = '\\xC8'::BLOB") == [(25,)]
"""
    run(stream, DUCKDB + PYICEBERG, program)
    run(stream, CLICKHOUSE, 'assert sql("SELECT toInt32(count()) FROM lh.`d.t` WHERE price < -200") == [[9]]')


def test_an_incremental_scan_has_all_rows_or_fails(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.append(*({"n": n} for n in range(1, 26)))
    stream.seal()
    stream.serve()
    program = """
first = catalog.load_table("d.t")
assert first.incremental_append_scan().to_arrow().num_rows == 25
append({"n": 26})
second = catalog.load_table("d.t")
assert second.incremental_append_scan().to_arrow().num_rows == 26
assert second.current_snapshot().sequence_number > first.current_snapshot().sequence_number
fails(lambda: second.incremental_append_scan(from_snapshot_id_exclusive=first.current_snapshot().snapshot_id).to_arrow())
assert second.snapshot_as_of_timestamp(int(time.time() * 1000) - 1000) is None
assert first.scan().to_arrow().num_rows == 25
"""
    run(stream, PYICEBERG, program)


def test_clickhouse_reads_a_short_name_and_static_metadata_and_no_false_past(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.append(*({"n": n} for n in range(1, 26)))
    stream.seal()
    stream.hold.run("store", "iceberg", stream.store)
    stream.serve()
    program = f"""
assert sql("SELECT toInt32(sum(n)) FROM lh.`d.t`") == [[325]]
for earlier in (1420070400000, int(time.time() * 1000) - 1000):
    fails(lambda: sql("SELECT sum(n) FROM lh.`d.t` SETTINGS iceberg_timestamp_ms = %d" % earlier))
assert sql("SELECT toInt32(sum(n)) FROM icebergLocal('{stream.store}/iceberg/t/')") == [[210]]
"""
    run(stream, CLICKHOUSE, program)


def test_a_sealer_in_the_daemon_names_the_values_that_no_column_takes(stream: Streaming) -> None:
    stream.write_plan(records=2)
    stream.seal_here()
    stream.serve()
    stream.post({"n": 1}, {"n": 2, "coupon": "A"})
    until(lambda: 'no column takes "coupon" (in 1 record, first in record 2)' in stream.said(), "the key is named")


@pytest.mark.waits
def test_a_late_record_costs_one_row_and_a_damaged_store_only_its_own_tables(stream: Streaming) -> None:
    other = Streaming(stream.hold.binary, stream.place / "other")
    other.write_plan(dataset="other", records=5)
    other.append(*({"n": n} for n in range(10)))
    other.seal()
    stream.write_plan(numbering="{ field = 'n' }")
    stream.serve("--bucket", f"others={other.store}")
    stream.post({"n": 1}, {"n": 5}, {"n": 3}, {"n": 6})
    assert (stream.rows("d.t"), stream.rows("d._rejected"), stream.rows("other.t")) == (3, 1, 10)
    stream.expect("records_rejected", "sealing_halted")
    manifest = other.store / f"manifests/{2:020}.json"
    sound = manifest.read_bytes()
    manifest.write_text("damaged")
    with pytest.raises(urllib.error.HTTPError, match="503"):
        stream.rows("other.t")
    assert stream.rows("d.t") == 3 and stream.catalog("namespaces")["namespaces"] == [["d"], ["other"]]
    stream.expect("records_rejected", "sealing_halted", "table_failing")
    manifest.write_bytes(sound)
    stream.expect("records_rejected", "sealing_halted")
    file = min(other.store.glob("chunks/*/t.parquet"))
    file.write_bytes(bytes(file.stat().st_size))
    stream.expect("records_rejected", "sealing_halted", "files_missing")


def test_a_name_stays_with_its_store_and_a_store_that_is_sealed_again_has_its_new_rows(stream: Streaming) -> None:
    def seal(folder: str, rows: int) -> None:
        own = Streaming(stream.hold.binary, stream.place / f"{folder}{rows}")
        own.write_plan(dataset="w", records=5, store=f"file://{stream.place}/bucket/{folder}")
        own.append(*({"n": n} for n in range(rows)))
        own.seal()

    seal("prod", 30)
    stream.serve_alone("--bucket", f"bucket={stream.place}/bucket")
    assert stream.rows("w.t") == 30
    seal("staging", 5)
    seal("a", 10)
    until(lambda: stream.has("bucket_a_w.t"), "the new stores are found")
    assert (stream.rows("w.t"), stream.rows("bucket_a_w.t"), stream.rows("bucket_staging_w.t")) == (30, 10, 5)
    stream.stop()
    stream.serve_alone("--bucket", f"bucket={stream.place}/bucket")
    assert stream.rows("w.t") == 30
    shutil.rmtree(stream.place / "bucket/prod")
    seal("prod", 20)
    assert stream.rows("w.t") == 20


@pytest.mark.waits
def test_tables_answer_while_their_bucket_is_away_and_a_load_sends_it_no_request(stream: Streaming) -> None:
    bucket = stream.in_bucket(records=10)
    stream.append(*({"n": n} for n in range(1, 26)))
    stream.seal()
    stream.serve()
    run(stream, DUCKDB, 'assert sql("SELECT sum(n) FROM lh.d.t") == [(325,)]')
    before = bucket.asked("manifests")
    for n in range(26, 46):
        stream.post({"n": n})
        assert stream.rows("d.t") == n
    assert bucket.asked("manifests") == before
    bucket.mode = "503"
    stream.expect("bucket_away", "records_unsealed")
    run(stream, DUCKDB, 'append({"n": 46}); assert sql("SELECT sum(n) FROM lh.d.t") == [(46 * 47 // 2,)]')


def processor_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def test_a_load_pays_only_for_new_records_and_a_snapshot_outlasts_others_and_a_reload(stream: Streaming) -> None:
    stream.write_plan(records=10**9)
    stream.append(*({"n": n, "hash": f"0x{n * 2654435761:064x}"} for n in range(100_000)))
    pid = stream.serve().running.process.pid
    before = processor_seconds(pid)
    first = stream.catalog("namespaces/d/tables/t")
    whole, before = processor_seconds(pid) - before, processor_seconds(pid)
    for n in range(40):
        stream.post({"n": n})
        assert stream.rows("d.t") == 100_001 + n
    assert (processor_seconds(pid) - before) / 40 < max(whole, 1) / 10, "each load encodes much of the head"
    stream.write_plan(records=10**9, columns='{ name = "more", type = "i64", from = "n" },')
    stream.serving.running.signal(signal.SIGHUP)
    until(lambda: "more" in json.dumps(stream.catalog("namespaces/d/tables/t")["metadata"]["schemas"]), "the plan is read again")
    program = f"""
from pyiceberg.table import StaticTable
old = StaticTable.from_metadata({first["metadata-location"]!r}, {first["config"]!r})
assert old.scan().to_arrow().num_rows == 100_000
assert catalog.load_table("d.t").scan().to_arrow()["more"].null_count == 0
"""
    run(stream, PYICEBERG, program)


def test_the_catalog_answers_as_its_specification_says(stream: Streaming) -> None:
    stream.write_plan()
    address = stream.serve().address

    def ask(path: str, **headers: str) -> tuple[int, str]:
        try:
            with urllib.request.urlopen(urllib.request.Request(f"http://{address}/v1/{path}", headers=headers), timeout=30) as answer:
                return answer.status, answer.headers["ETag"]
        except urllib.error.HTTPError as refused:
            return refused.code, json.loads(refused.read() or "{}").get("error", {}).get("type")

    assert ask("namespaces/d%1Ft/tables/files") == (404, "NoSuchTableException")
    _, tag = ask("namespaces/d/tables/t")
    assert ask("namespaces/d/tables/t", **{"If-None-Match": f'"other", W/{tag}'})[0] == 304
    stream.post({"n": 1})
    assert ask("namespaces/d/tables/t", **{"If-None-Match": tag})[0] == 200


def test_a_damaged_record_stops_the_table_until_it_is_given_up_as_the_manual_says(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.append(*({"n": n} for n in range(1, 21)))
    stream.seal()
    for n in range(21, 29):
        stream.append({"n": n, "mark": f"record {n}"})
    [file] = stream.log.glob("*/data.0")
    file.write_bytes(file.read_bytes().replace(b"record 25", b"record 52"))
    stream.seal_here()
    stream.serve()
    until(lambda: "table_failing" in stream.troubles() or "job_failing" in stream.troubles(), "the damage is told")
    assert not stream.has("d.t") and "25" in stream.operator.ask("/v1/status")["troubles"][0]["what"]
    manual = (pathlib.Path(__file__).parents[3] / "docs/reference/single-log.md").read_text()
    commands = manual.split("stops at a corrupt record.")[1].split("```")[1].removeprefix("bash")
    script = f'loghold() {{ {stream.hold.binary} "$@"; }}{commands}'
    subprocess.run(["sh", "-ec", script], cwd=stream.place, env=environment(), check=True, timeout=120)
    until(lambda: stream.has("d.t"), "the table answers")
    run(stream, DUCKDB, 'assert sql("SELECT list(n ORDER BY n) FROM lh.d.t") == [([*range(1, 25), 26, 27, 28],)]')
    stream.expect()
