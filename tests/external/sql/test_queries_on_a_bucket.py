"""Which requests a query sends to the bucket, and that a repaired file is noticed although cached ones are trusted."""

import json
import re
from typing import Any

from query_client import ask, rows
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import AT_ONCE, machines, sealed

STORE = ("--store", "s3://shared/tables", *AT_ONCE)
SUM = "SELECT sum(n) AS total FROM s WHERE n + random() >= 0"


def metric(daemon: Daemon, name: str) -> int:
    found = re.search(rf"^loghold_{name} (\d+)", daemon.open("/metrics").read().decode(), re.MULTILINE)
    assert found, name
    return int(found[1])


def data_keys(client: Any) -> list[str]:
    return [item["Key"] for item in client.list_objects_v2(Bucket="shared")["Contents"] if item["Key"].endswith(".parquet")]


def seal_two_files(daemon: Daemon) -> None:
    for numbers in (range(100), range(100, 200)):
        daemon.post("s", json.dumps([{"n": number} for number in numbers]).encode())
        sealed(daemon)


def test_sealing_fills_the_cache_and_a_new_owner_downloads_once(idle: Daemon) -> None:
    with machines(idle):
        idle.serve(*STORE)
        seal_two_files(idle)
        assert rows(SUM) == [{"total": 19900}]
        assert metric(idle, "query_downloaded_bytes_total") == 0

        idle.kill()
        idle.serve(*STORE, "--take-over", directory="empty")
        assert re.search(r"bytes_downloaded=[1-9]", ask(f"EXPLAIN ANALYZE {SUM}").decode())
        downloaded = metric(idle, "query_downloaded_bytes_total")
        assert rows("SELECT max(_appended_at) > '2020-01-01' AS is_new FROM s") == [{"is_new": True}]
        assert metric(idle, "query_downloaded_bytes_total") == downloaded > 0


def test_a_damaged_file_that_was_cached_is_read_again_after_its_repair(idle: Daemon) -> None:
    with machines(idle) as (bucket, _, _):
        idle.serve(*STORE)
        seal_two_files(idle)
        idle.kill()
        client = bucket.client()
        key = data_keys(client)[0]
        whole = client.get_object(Bucket="shared", Key=key)["Body"].read()
        client.put_object(Bucket="shared", Key=key, Body=bytes(len(whole)))

        idle.serve(*STORE, "--take-over", directory="empty")
        assert b"footer" in ask(SUM, status=502)
        client.put_object(Bucket="shared", Key=key, Body=whole)
        assert rows(SUM) == [{"total": 19900}]
