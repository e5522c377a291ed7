"""The settings that a stream stores, and the slips that must not empty its table."""

import json
import re
import shutil

import pytest

from hold import until
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from test_named_streams import sealed, send, troubles
from test_upkeep import AT_ONCE, show


def settings(daemon: Daemon, stream: str) -> dict[str, tuple[str, str]]:
    return {one["name"]: (one["value"], one["source"]) for one in show(daemon, stream)["settings"]}


def test_settings_count_at_once_and_survive_a_kill_and_a_lost_directory(idle: Daemon) -> None:
    store = ("--store", (idle.place / "store").as_uri())
    idle.serve(*store, "--seal-after", "1h")
    send(idle, "a", 1)
    send(idle, "b", 1)
    assert re.search(r"expire=30d \(its own\)", idle.run("stream", "set", "a", "expire=30d", "keep=1d,1GiB").stdout)
    idle.ask("/v1/streams/a", method="PATCH", body=json.dumps({"seal-after": "10ms"}))
    until(lambda: show(idle, "a")["unsealed"] == 0, "the record is sealed")
    assert show(idle, "b")["unsealed"] == 1 and show(idle, "a")["keep"] == ["1d", "1GiB"]
    wanted, known = {"expire": ("30d", "stream"), "keep": ("1d,1GiB", "stream"), "seal-after": ("10ms", "stream")}, show(idle, "a")["id"]
    for words in ((), ("--take-over",)):
        idle.kill()
        if words:
            shutil.rmtree(idle.place / "data")
        idle.serve(*store, "--expire", "1s", *words)
        assert settings(idle, "a") == wanted and show(idle, "a")["id"] == known
    idle.ask("/v1/streams/a", method="PATCH", body='{"keep":null}')
    assert settings(idle, "a")["keep"] == ("7d", "default")


def test_a_slip_changes_nothing(daemon: Daemon) -> None:
    send(daemon, "a", 1)
    before = settings(daemon, "a")
    for words in (["expire=30"], ["expiry=30d"], ["keep=1d", "expire="], ["keep=1d", "keep=2d"], ["expire"], ["expire=never,1d"]):
        daemon.run("stream", "set", "a", *words, code=2)
    for query, body in (("", None), ("", '{"expire":30}'), ("keep=1d", "expire=1d"), ("expire=1s&yes=", None), ("", '{"expire":"1s","yes":true}')):
        daemon.ask(f"/v1/streams/a?{query}", 400, "PATCH", body)
    daemon.run("stream", "set", "b", "keep=1d", code=3)
    assert daemon.ask("/v1/streams/b/records?behind=5", 409, "POST", "{}")["code"] == "conflict"
    assert settings(daemon, "a") == before and [row["name"] for row in daemon.ask("/v1/streams")["streams"]] == ["a"]


@pytest.mark.parametrize("seal_after", ["1ms", "1h"])
def test_a_bound_that_would_remove_rows_says_how_many_and_needs_a_yes(idle: Daemon, seal_after: str) -> None:
    idle.serve("--seal-after", seal_after)
    send(idle, "a", 1, 2, 3)
    until(lambda: idle.ask("/v1/streams/a?expire=1s&dry-run", method="PATCH")["rows_removed_max"] == 3, "the rows are a second old")
    assert "up to 3 rows" in idle.run("stream", "set", "a", "keep=1d", "expire=1s", code=2).stderr
    assert idle.ask("/v1/streams/a?expire=1s", 409, "PATCH")["code"] == "unconfirmed"
    assert show(idle, "a")["rows"] == 3 and {source for _, source in settings(idle, "a").values()} == {"default"}
    idle.run("stream", "set", "a", "expire=1s", "seal-after=1ms", "--yes")
    until(lambda: show(idle, "a")["rows"] == 0, "the rows expire")


def test_a_stream_whose_own_bound_goes_missing_keeps_its_rows_until_a_person_decides(idle: Daemon) -> None:
    idle.serve(*AT_ONCE, "--expire", "1s", "--expire", "orders=never")
    send(idle, "orders", 1, 2)
    sealed(idle)
    idle.kill()
    idle.serve(*AT_ONCE, "--expire", "1s", "--expire", "order=never")
    send(idle, "other", 1)
    until(lambda: show(idle, "other")["rows"] == 0, "a younger row expires")
    assert show(idle, "orders")["rows"] == 2 and troubles(idle) == ["expiry_held"]
    assert "loghold stream set orders expire=" in idle.run("status").stdout
    idle.run("stream", "set", "orders", "expire=default", code=2)
    idle.run("stream", "set", "orders", "expire=never")
    assert show(idle, "orders")["rows"] == 2 and troubles(idle) == []


def test_the_options_for_all_streams_reach_them_and_are_shown(idle: Daemon) -> None:
    shown = {row["name"]: row["value"] for row in idle.run("config", "show", idle.place / "data", "--grace", "2h", "-o", "json").json()}
    assert [shown[name] for name in ("keep", "expire", "seal-after", "grace")] == ["7d", "never", "1m", "2h"]
    idle.serve()
    for _ in range(3):
        idle.post("a", b"{}", Idempotency_Key="same")
    metrics = idle.metrics()
    assert metrics["loghold_stream_records_total", "a"] == 1 and metrics[("loghold_log_sync_seconds_count",)] > 0
    assert [one["stream"] for one in idle.ask("/v1/sealing")["sealing"]] == ["a"]
    idle.kill()
    idle.serve("--keep-free", "900TiB")
    assert "--keep-free" in send(idle, "a", 1, status=503)["detail"]
