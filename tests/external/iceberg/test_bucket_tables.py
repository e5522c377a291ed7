"""Engines read the Iceberg table in the bucket with their own credentials."""

import itertools
import json
import pathlib
import subprocess
import sys

from pyiceberg.table import StaticTable

import bucket_tables
from daemons import Member, three_members  # noqa: F401 - a fixture
from engines import CHDB, HTTPFS
from hold import RUN_SECONDS_MAX, environment, repetitions, until

READER = pathlib.Path(bucket_tables.__file__).with_name("bucket_reader.py")


def test_engines_agree_with_the_server_after_each_kind_of_change(members: list[Member]) -> None:
    readers = itertools.cycle([(HTTPFS, ["duckdb", "pyiceberg", "polars"]), (CHDB, ["clickhouse"])])
    for stage, owner in bucket_tables.stages(members):
        access = owner.way.minio.variables() | {"AWS_EC2_METADATA_DISABLED": "true"}
        for path, engines in itertools.islice(readers, repetitions(1, 2)):
            words = [sys.executable, str(READER), f"http://127.0.0.1:{owner.engines}", *engines]
            printed = subprocess.check_output(words, env=environment(PYTHONPATH=str(path), **access), cwd=owner.place, timeout=RUN_SECONDS_MAX)
            assert json.loads(printed) == dict.fromkeys(engines, bucket_tables.rows(owner)), stage


def test_an_incremental_scan_reads_each_row_once_across_a_restart_and_a_compaction(members: list[Member]) -> None:
    owner = members[0]
    owner.join(*bucket_tables.OPTIONS)
    bucket_tables.seal(owner, {"n": 0})
    owner.run("store", "iceberg", bucket_tables.FOLDER)
    first = bucket_tables.metadata(owner)["current-snapshot-id"]
    for numbers in (range(1, 10), range(10, 20)):
        for n in numbers:
            bucket_tables.seal(owner, {"n": n})
        until(lambda: owner.ask("/v1/streams/a")["chunks"] < 16, "chunks are compacted")
        owner.stop()
        owner.join(*bucket_tables.OPTIONS)

    access = owner.way.minio.variables()
    names = {"endpoint": "ENDPOINT", "access-key-id": "ACCESS_KEY_ID", "secret-access-key": "SECRET_ACCESS_KEY", "region": "REGION"}
    table = StaticTable.from_metadata(bucket_tables.FOLDER, {f"s3.{name}": access[f"AWS_{variable}"] for name, variable in names.items()})
    assert sorted(table.incremental_append_scan(from_snapshot_id_exclusive=first).to_arrow()["n"].to_pylist()) == list(range(1, 20))
