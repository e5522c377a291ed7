"""Tests the copy of a bucket when single answers of the bucket come late."""

import concurrent.futures
import threading
import time
from collections.abc import Iterator

import pytest

from hold import until
from small_bucket import FRESH, Copy, copy_of_a_bucket  # noqa: F401 - a fixture

SECONDS_MAX = 30


@pytest.fixture(name="pool")
def threads() -> Iterator[concurrent.futures.ThreadPoolExecutor]:
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        yield pool


def hold_next_answer(copy: Copy) -> tuple[threading.Event, threading.Event]:
    """Returns an event for the arrival of the next request, and one that lets its answer go."""
    has_come, may_go = threading.Event(), threading.Event()

    def once(key: str) -> None:
        if key == "a" and not has_come.is_set():
            has_come.set()
            may_go.wait(SECONDS_MAX)

    copy.bucket.failing = once
    return has_come, may_go


@pytest.mark.parametrize("status", [200, 403])
def test_readers_do_not_queue_for_answers_that_they_cannot_share(copy: Copy, pool: concurrent.futures.Executor, status: int) -> None:
    copy.bucket.put("a", b"x", ETag="")
    copy.serve()
    open_now, most = [], [0]

    def slowly(key: str) -> int | None:
        if key == "a":
            open_now.append(key)
            most[0] = max(most[0], len(open_now))
            time.sleep(0.7)
            open_now.pop()
        return status if status != 200 else None

    copy.bucket.failing = slowly
    assert {answer[0] for answer in pool.map(copy.ask, ["/b/a"] * 12)} == {status}
    assert most[0] >= 6


def test_a_late_answer_without_a_tag_keeps_its_own_headers(copy: Copy, pool: concurrent.futures.Executor) -> None:
    copy.bucket.put("a", b"old", ETag="", x_amz_meta_v="old")
    copy.serve()
    has_come, may_go = hold_next_answer(copy)
    late = pool.submit(copy.ask, "/b/a")
    assert has_come.wait(SECONDS_MAX)
    written = copy.bucket.objects["a"].written
    copy.bucket.put("a", b"new", ETag="", x_amz_meta_v="new")
    copy.bucket.objects["a"].written = written
    answers = [copy.ask("/b/a")]
    assert not late.done(), "the second reader has not waited for the first"
    may_go.set()
    answers.append(late.result())
    assert [(body, headers["x-amz-meta-v"]) for _, body, headers in answers] == [(b"new", "new"), (b"old", "old")]


@pytest.mark.prove(part="timers")
def test_neither_a_late_answer_nor_a_list_undoes_a_refusal(copy: Copy, pool: concurrent.futures.Executor) -> None:
    copy.bucket.put("a", b"secret")
    copy.serve()
    assert copy.ask("/b/a")[1] == b"secret"
    time.sleep(FRESH)
    has_come, may_go = hold_next_answer(copy)
    late = pool.submit(copy.ask, "/b/a")
    assert has_come.wait(SECONDS_MAX)
    copy.bucket.failing = lambda key: 403 if key == "a" else None
    assert copy.ask("/b/a")[0] == 403
    may_go.set()
    assert late.result()[1] == b"secret"
    for _ in range(2):
        assert copy.listed("") == ["a"]
        copy.bucket.failing = lambda _: 503
        assert copy.ask("/b/a")[0] == 503
        copy.bucket.failing = lambda _: None
        copy.serve()
    assert copy.ask("/b/a")[1] == b"secret"
    copy.bucket.failing = lambda _: 503
    time.sleep(FRESH)
    assert copy.ask("/b/a")[1] == b"secret", "what was permitted again is there in an outage"


def test_a_download_that_a_head_has_begun_goes_on_after_its_answer(copy: Copy) -> None:
    body = bytes(range(256)) * 8192
    copy.bucket.put("a", body, age=0)
    copy.serve()
    may_go = threading.Event()
    copy.bucket.failing = lambda key: (may_go.wait(SECONDS_MAX) and None) if key == "a" and copy.bucket.count("GET", "a") else None
    assert copy.ask("/b/a", "HEAD")[0] == 200
    may_go.set()
    until(lambda: copy.disk_bytes() >= len(body), "the object is kept")
    assert (copy.ask("/b/a")[1], copy.bucket.count("GET", "a")) == (body, 1)
