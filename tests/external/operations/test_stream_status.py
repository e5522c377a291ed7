"""`status`, `top`, the metrics and the newest rows show the same streams and tables as the page."""

import contextlib
import json
import shutil
import typing

import pytest

from hold import until
from servers import Moto
from spoiled_bucket import STORE
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import machines, sealed, send
from streaming import Streaming, streaming  # noqa: F401 - a fixture


def newest(daemon: Daemon, stream: str, limit: int) -> list[dict[str, typing.Any]]:
    """Returns the cells that are not null, without the time."""
    answer = daemon.ask(f"/v1/streams/{stream}/rows?limit={limit}")
    rows = (zip(answer["columns"], row, strict=True) for row in answer["rows"])
    return [{name: cell for name, cell in row if cell is not None and name != "_appended_at"} for row in rows]


@pytest.mark.waits
def test_a_lost_log_is_one_condition_and_a_stuck_consumer_is_named_in_its_advice(idle: Daemon) -> None:
    idle.serve("--keep", "1s", "--seal-after", "100ms")
    for stream in ("lost", "orders"):
        send(idle, stream, 1)
    idle.ask("/v1/streams/orders/records?consumer=mailer")
    sealed(idle)
    shutil.rmtree(idle.place / "data/streams/lost/log")

    def advice(stream: str) -> list[str]:
        return [trouble["advice"] for trouble in idle.ask("/v1/status")["troubles"] if trouble.get("stream") == stream]

    until(lambda: "`loghold stream rm-consumer orders mailer`" in "".join(advice("orders")), "the consumer is named")
    until(lambda: ["--take-over" in one for one in advice("lost")] == [True], "the lost log is the only condition of its stream")


@pytest.mark.waits
def test_a_store_that_is_not_reached_is_named_with_the_true_cause(idle: Daemon) -> None:
    keys = {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_ENDPOINT_URL": "http://127.0.0.1:1"}
    assert "AWS_ALLOW_HTTP=true" in idle.run("store", "check", "s3://shared/tables", code=6, **keys).stderr
    with contextlib.closing(Moto()) as bucket:
        bucket.client().create_bucket(Bucket="unreached")
        idle.environment |= bucket.variables()
        idle.serve("--store", "s3://unreached/tables")
    send(idle, "orders", 1)
    until(lambda: "store s3://unreached/tables" in idle.run("status").stdout, "the status names the store", 60)
    assert "AWS_ACCESS_KEY_ID" not in idle.run("status").stdout


def test_top_says_when_the_daemon_is_gone_and_continues_when_it_is_back(idle: Daemon) -> None:
    assert "cannot connect to a server" in idle.run("status", code=2).stderr
    idle.serve()
    top = idle.start("top", "--interval", "100ms", "-o", "jsonl")
    assert top.stdout and top.stderr and json.loads(top.stdout.readline())["streams"] == []
    idle.kill()
    assert b"127.0.0.1:9700" in top.stderr.readline()
    idle.serve()
    send(idle, "orders", 1)
    until(lambda: json.loads(top.stdout.readline())["streams"], "it shows the new stream")


def test_status_shows_the_tables_of_a_plan(stream: Streaming) -> None:
    stream.write_plan()
    stream.serve()
    stream.post({"n": 1}, {"n": 2}, {"n": "three"})
    wanted = [{"table": "d._rejected", "rows": 1, "unsealed": 3}, {"table": "d.t", "rows": 2, "unsealed": 3}]
    until(lambda: stream.hold.run("status", "-o", "json").json().get("tables") == wanted, "the tables have their rows")
    assert "d.t: 2 rows" in stream.hold.run("status").stdout and stream.operator.ask("/v1/overview")["tables"] == wanted


def test_the_newest_rows_are_those_of_the_table_wherever_they_are(idle: Daemon) -> None:
    with machines(idle):
        idle.serve(*STORE, "--seal-after", "1ms")
        # A row group has 65,536 rows, so the last rows of this chunk are in two.
        send(idle, "a", *range(65_538))
        sealed(idle)
        idle.kill()
        idle.serve()
        record = {"n": 0.5, "at": "2026-03-01T09:30:00", "user": {"tags": [{"k": "v"}]}, "text": "é" * 300}
        idle.post("a", json.dumps(record).encode())
        idle.post("a", b"no JSON\n", Content_Type="text/x-log")
        second = {"_record": "65539", "n": "0.5", "at": record["at"], "user.tags": '[{"k":"v"}]', "text": "é" * 200 + "…"}
        older = [{"_record": str(n + 1), "n": f"{n}.0"} for n in range(65_537, 65_533, -1)]
        assert newest(idle, "a", 6) == [{"_record": "65540", "_text": "no JSON", "_raw": "no JSON"}, second, *older]
        idle.run("stream", "erase", "a", "--yes", stdin=b"65540\n")
        assert newest(idle, "a", 1) == [second] and newest(idle, "a", 0) == []
        assert idle.ask("/v1/streams/a/rows?limit=101", 400)["code"] == "invalid"
