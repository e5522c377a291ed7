"""Only the store's own word counts: MinIO, connections that end, a proxy's 404, and S3's 409."""

import collections
import shutil
from collections.abc import Iterator

import pytest

from hold import repetitions, until
from spoiled_bucket import STORE, Fault, Spoiler, spoiled_bucket
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import AT_ONCE, SECRET, column, seal_each, sealed, send, show, troubles


@pytest.fixture
def bucket(idle: Daemon) -> Iterator[Spoiler]:
    with spoiled_bucket(idle) as spoiler:
        yield spoiler


def test_first_starts_succeed_on_minio_which_closes_a_connection_after_each_refused_write(idle: Daemon, bucket: Spoiler) -> None:
    idle.environment |= bucket.minio.variables()
    for number in range(repetitions(3, 40)):
        shutil.rmtree(idle.place / "data", ignore_errors=True)
        idle.serve(*STORE, *AT_ONCE, "--namespace", f"n{number}")
        send(idle, "a", number)
        sealed(idle)
        assert troubles(idle) == []
        idle.kill()
    assert not [key for key in bucket.minio.objects() if "/check/" in key]


@pytest.mark.parametrize("fault", ["cut", "lost", (409, "ConditionalRequestConflict")], ids=["cut", "lost", "409"])
def test_the_first_try_of_each_write_can_fail_without_harm(idle: Daemon, bucket: Spoiler, fault: Fault) -> None:
    tries: collections.Counter[str] = collections.Counter()

    def first_of_each(method: str, path: str) -> Fault:
        tries[path] += method == "PUT"
        is_conditional = any(part in path for part in ("manifests/", "_claims/", "_streams/", ".avro"))
        return fault if method == "PUT" and tries[path] == 1 and (is_conditional or isinstance(fault, str)) else None

    bucket.fault = first_of_each
    idle.serve(*STORE, *AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2})
    idle.run("stream", "pin", "a", "n", "text")
    idle.run("store", "iceberg", "s3://shared/tables/default/a")
    assert column(idle, "default.a", "n") == ["1", "2"] and troubles(idle) == [] and bucket.spoiled > 6
    assert sum(key.endswith(".avro") for key in bucket.minio.objects()) == sum(path.endswith(".avro") and count > 0 for path, count in tries.items()) > 0
    idle.run("store", "check", "s3://shared/tables/default/a")


@pytest.mark.waits
def test_an_erasure_does_not_end_while_a_proxy_answers_404_to_everything(idle: Daemon, bucket: Spoiler) -> None:
    idle.serve(*STORE, *AT_ONCE, "--grace", "3s")
    seal_each(idle, "a", {"who": SECRET})
    first = [key for key in bucket.minio.objects() if key.endswith(".parquet")]
    idle.run("stream", "erase", "a", "--yes", stdin=b"1")
    bucket.fault = lambda *_: (404, "")
    until(lambda: "it is not the store" in (idle.place / "serve.log").read_text(), "the end of the grace meets the 404")
    assert idle.ask("/v1/streams/a/erasures")["in_files"] == 1 and "files_missing" not in troubles(idle)
    bucket.fault = lambda *_: None
    until(lambda: show(idle, "a")["erasing"] is None, "the erasure ends")
    assert first and not set(first) & set(bucket.minio.objects())
