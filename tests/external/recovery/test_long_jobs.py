"""Take-overs and backups need many requests, and the bucket goes away in the middle of them."""

import signal
import threading
import time
from collections.abc import Callable

import pytest

from daemons import HELD, Member, three_members, values  # noqa: F401 - a fixture
from hold import until
from spoiled_bucket import AWAY, Fault
from stream_steps import send


def away_once(is_it: Callable[[str, str], bool], has_begun: threading.Event) -> Callable[[str, str], Fault]:
    """The first such request begins an outage of four seconds, which outlasts the usual repetitions of a request."""
    ends: list[float] = []

    def fault(method: str, path: str) -> Fault:
        if not ends and is_it(method, path):
            ends.append(time.monotonic() + 4)
            has_begun.set()
        return AWAY if ends and time.monotonic() < ends[0] else None

    return fault


@pytest.mark.waits
@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_take_over_goes_on_after_a_short_outage(members: list[Member], method: str) -> None:
    first, second, has_begun = members[0], members[1], threading.Event()
    first.join(*HELD)
    send(first, "a", 1, 2)
    first.stop()
    second.way.fault = away_once(lambda asked, path: asked == method and "/_journal/" in path and "taking over the namespace" in second.said(), has_begun)
    second.join(*HELD)
    assert has_begun.is_set() and values(second) == [1, 2] and "; retrying" not in second.said()


@pytest.mark.waits
@pytest.mark.parametrize("then", ["returns", "is stopped"])
def test_a_standby_outlives_an_outage_in_its_take_over(members: list[Member], then: str) -> None:
    first, second = members[:2]
    first.join(*HELD)
    send(first, "a", 1, 2)
    second.join(*HELD)
    second.way.fault = lambda *_: AWAY if "taking over the namespace" in second.said() else None
    first.stop()
    until(lambda: second.said().count("; retrying") >= 2, "it has begun again twice", 90)
    if then == "is stopped":
        assert second.process
        second.process.terminate()
        assert second.process.wait(15) in (0, -signal.SIGTERM)
        return
    second.way.fault = lambda *_: None
    second.until_role("owner")
    assert values(second) == [1, 2]


@pytest.mark.waits
@pytest.mark.parametrize("end", ["", ".parquet"], ids=["first request", "first chunk"])
def test_a_backup_goes_on_after_a_short_outage(members: list[Member], end: str) -> None:
    first, has_begun = members[0], threading.Event()
    first.join("--seal-after", "1ms")
    send(first, "a", 1, 2)
    until(lambda: first.ask("/v1/streams/a")["chunks"] == 1, "the rows are sealed")
    first.stop()
    first.way.fault = away_once(lambda _, path: path.endswith(end), has_begun)
    first.run("backup", first.place / "data", first.place / "copy")
    assert has_begun.is_set() and any((first.place / "copy").rglob("*.parquet"))


def test_no_backup_of_a_directory_without_its_streams_counts_as_whole(members: list[Member]) -> None:
    first, second = members[:2]
    first.join(*HELD)
    send(first, "a", 1)
    first.stop()
    second.join(*HELD)
    send(second, "b", 2)
    until(lambda: any("_streams/default/b" in key for key in second.way.minio.objects()), "the store knows the stream")
    assert "b (it was skipped" in first.run("backup", first.place / "data", first.place / "old", code=5).stderr
    first.join(*HELD)
    first.until_role("standby")
    for words in ([], ["--without-tables"]):
        assert "is a standby" in first.run("backup", first.place / "data", first.place / "empty", *words, code=2).stderr
    second.run("backup", second.place / "data", second.place / "whole")
