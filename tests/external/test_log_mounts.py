"""Follows a log through a mount that caches, as NFS and shared folders do, and a log that is moved away."""

import subprocess

import pytest

from log_program import LogProgram
from hold import IS_ROOT

FORMATS = {"format-1": ["--format-version", "1"], "format-2": []}


@pytest.fixture(params=FORMATS.values(), ids=FORMATS)
def log(request, binary, place):
    log = LogProgram(binary, place / "lower" / "log")
    (place / "lower").mkdir()
    log.run("init", *request.param)
    log.append([b"one", b"two"])
    return log


@pytest.fixture(params=["bindfs", "overlay"])
def mount(request, place):
    """Gives the log's directory through another file system, which does not notice writes to the original."""
    if not IS_ROOT:
        pytest.skip("only root may mount file systems")
    point, upper, work = (place / name for name in ("mount", "upper", "work"))
    for directory in (point, upper, work):
        directory.mkdir()
    lower = place / "lower"
    command = {
        "bindfs": ["bindfs", "-o", "attr_timeout=1", str(lower), str(point)],
        "overlay": ["mount", "-t", "overlay", "overlay", "-o"] + [f"lowerdir={lower},upperdir={upper},workdir={work}", str(point)],
    }[request.param]
    subprocess.run(command, check=True)
    yield point
    subprocess.run(["umount", str(point)], check=True)


def test_a_consumer_behind_a_mount_that_caches_gets_each_record_once_and_in_order(binary, log, mount):
    through = LogProgram(binary, mount / "log")
    consumer = through.start("tail", "-f", "--consumer", "far", "-o", "raw")
    consumer.wait_lines(2)
    for number in range(3, 9):
        log.append([b"record %d" % number])
        consumer.wait_lines(number)
    assert consumer.lines() == [b"one", b"two", *(b"record %d" % number for number in range(3, 9))]
    assert "corrupt" not in consumer.errors
    consumer.kill()


def test_a_follower_ends_and_says_so_when_another_log_is_put_in_the_place_of_its_own(binary, log, place):
    other = LogProgram(binary, place / "other")
    other.append([b"restored"], "--create")
    follower = log.start("tail", "-f")
    follower.wait_lines(2)
    log.directory.rename(place / "old")
    other.directory.rename(log.directory)
    follower.wait_errors("open it again")
    assert follower.ended() == 1


@pytest.mark.parametrize("first", ["below", "through"])
def test_of_two_writers_that_a_mount_lets_in_the_older_one_stops(binary, log, place, first):
    """Some mounts pass on no locks, such as NFS with `nolock`. There the later writer can open the log."""
    if not IS_ROOT:
        pytest.skip("only root may mount file systems")
    point = place / "no-locks"
    point.mkdir()
    subprocess.run(["bindfs", str(place / "lower"), str(point)], check=True)
    try:
        through = LogProgram(binary, point / "log")
        older, later = (log, through) if first == "below" else (through, log)
        owner = older.start("append")
        owner.put(b"three\n")
        owner.wait_lines(1)
        assert later.append([b"four"]) == [4]
        owner.put(b"lost\n")
        assert owner.ended() == 8, owner.errors
        assert owner.lines() == [b"3"]
        assert later.append([b"five"]) == [5]
        assert log.records() == [b"one", b"two", b"three", b"four", b"five"]
    finally:
        subprocess.run(["umount", str(point)], check=True)
