"""Tests who owns a log: one process until it ends, and any process that has inherited its lock descriptor.

The system calls show that a second writer is refused at once.
"""

import ctypes
import os
import re
import shutil
import signal

import pytest

from hold import number_of
from log_program import LogProgram, ids_in

ROUNDS = number_of("LOGHOLD_LOCK_ROUNDS", 20)
PIDFD_OPEN = 434
PIDFD_GETFD = 438


@pytest.fixture
def log(binary, place):
    log = LogProgram(binary, place / "log")
    log.run("init")
    return log


def owner_of(log, number):
    """Starts a writer that has appended a record, and holds the log."""
    owner = log.start("append")
    owner.put(b"record\n")
    owner.wait_lines(1)
    assert ids_in(b"\n".join(owner.lines())) == [number]
    return owner


def descriptors(pid):
    """Returns the open descriptors of a process, as number and path."""
    found = {}
    for name in os.listdir(f"/proc/{pid}/fd"):
        found[int(name)] = os.readlink(f"/proc/{pid}/fd/{name}")
    return found


def inherited(pid, number):
    """Returns a descriptor of another process as a fork would inherit it: the same open file."""
    library = ctypes.CDLL(None, use_errno=True)
    process = library.syscall(PIDFD_OPEN, pid, 0)
    try:
        descriptor = library.syscall(PIDFD_GETFD, process, number, 0)
        if descriptor < 0:
            pytest.skip(f"pidfd_getfd: {os.strerror(ctypes.get_errno())}")
        return descriptor
    finally:
        os.close(process)


def refused(log, strace, trace):
    """Returns the error of a second writer, and checks that it tries the lock once without waiting."""
    calls = "flock,fcntl,nanosleep,clock_nanosleep"
    second = log.run("append", stdin=b"second\n", code=8, before=strace("fsync", "error=EIO", 60000, trace, calls))
    assert second.stdout == b"", second
    tried = re.findall(r"(\w+)\(([^)]*)\)", trace.read_text())
    locks = [words for call, words in tried if call == "flock"]
    assert len(locks) == 1 and "LOCK_NB" in locks[0], tried
    assert not [words for call, words in tried if "nanosleep" in call or "SETLKW" in words], tried
    return second.stderr


@pytest.mark.parametrize("state", ["running", "stopped"])
def test_a_second_writer_is_refused_at_once_with_the_pid_of_the_owner(log, place, strace, state):
    owner = owner_of(log, 1)
    if state == "stopped":
        owner.process.send_signal(signal.SIGSTOP)
        # Waits until the process has stopped, because a signal may take a while.
        os.waitid(os.P_PID, owner.pid, os.WSTOPPED | os.WNOWAIT)
    told = refused(log, strace, place / "trace")
    assert re.search(rf"\b{owner.pid}\b", told), told
    assert owner.kill() == -signal.SIGKILL
    assert log.append([b"next"]) == [2]
    assert log.records() == [b"record", b"next"]


def test_a_program_that_an_owner_starts_inherits_none_of_its_descriptors(log):
    owner = owner_of(log, 1)
    shown = descriptors(owner.pid)
    own = {number: path for number, path in shown.items() if str(log.directory) in path}
    assert [path for path in own.values() if path.endswith("/LOCK")], shown
    for number in set(shown) - {0, 1, 2}:
        with open(f"/proc/{owner.pid}/fdinfo/{number}", encoding="utf-8") as info:
            flags = int(re.search(r"flags:\s*(\d+)", info.read())[1], 8)
        assert flags & os.O_CLOEXEC, f"{shown[number]} would be open in a program that is started"
    owner.kill()


def test_a_fork_that_has_inherited_the_lock_keeps_it_when_the_owner_is_dead(log, place, strace):
    owner = owner_of(log, 1)
    [lock] = [number for number, path in descriptors(owner.pid).items() if path == str(log.directory / "LOCK")]
    kept = inherited(owner.pid, lock)
    try:
        assert str(owner.pid) in refused(log, strace, place / "trace")
        assert owner.kill() == -signal.SIGKILL
        # A process with the descriptor could still write. So a second writer is refused, but the error must
        # not name the dead owner.
        told = refused(log, strace, place / "trace")
        assert not re.search(rf"\b{owner.pid}\b", told), told
        assert log.records() == [b"record"], "readers need no lock"
    finally:
        os.close(kept)
    assert log.append([b"next"]) == [2]


def test_of_two_writers_that_race_one_writes_and_the_death_of_the_owner_is_enough_for_the_next(log):
    for number in range(1, ROUNDS + 1):
        writers = [log.start("append") for _ in range(2)]
        for writer in writers:
            try:
                writer.put(f"{writer.pid}\n".encode())
            except BrokenPipeError:
                pass
        for writer in writers:
            writer.wait(lambda: writer.process.poll() is not None or bytes(writer.out).count(b"\n") > 0, "a verdict")
        owners = [writer for writer in writers if writer.lines()]
        assert len(owners) == 1, [writer.errors for writer in writers]
        [owner] = owners
        [loser] = [writer for writer in writers if writer is not owner]
        assert loser.ended() == 8 and loser.lines() == []
        told = re.search(r"process (\d+)", loser.errors)
        assert told is None or int(told[1]) == owner.pid, loser.errors
        assert ids_in(b"\n".join(owner.lines())) == [number]
        # The owner is killed, every second time after it was stopped. Then the loser could get the log at
        # once, without removing anything.
        if number % 2:
            owner.process.send_signal(signal.SIGSTOP)
        owner.kill()
        assert log.records()[-1] == str(owner.pid).encode()
    assert log.ids() == list(range(1, ROUNDS + 1))


def test_whoever_deletes_the_lock_file_lets_nobody_in(log):
    owner = owner_of(log, 1)
    for number in (2, 3):
        (log.directory / "LOCK").unlink()
        refused_one = log.run("append", stdin=b"second\n", code=8)
        assert refused_one.stdout == b"", refused_one
        owner.put(b"more\n")
        owner.wait_lines(number)
        # The owner has written a new lock file. The next writer is refused at once, and the error names the
        # owner.
        assert str(owner.pid) in log.run("append", stdin=b"second\n", code=8).stderr
    owner.process.stdin.close()
    assert owner.ended() == 0
    assert log.records() == [b"record", b"more", b"more"]
    assert log.append([b"next"]) == [4]


GONE = {
    "moved": lambda log, other: log.directory.rename(other),
    "replaced": lambda log, other: (log.directory.rename(other), shutil.copytree(other, log.directory)),
    "above-moved": lambda log, other: log.directory.parent.rename(other),
    "removed": lambda log, _: shutil.rmtree(log.directory),
    "file-emptied": lambda log, _: (log.directory / "0" / "data.0").write_bytes(b""),
    "below-moved": lambda log, other: (log.directory / "0").rename(other),
}


@pytest.mark.parametrize("what", GONE)
@pytest.mark.parametrize("version", ["1", "2"])
def test_a_writer_whose_log_is_gone_acknowledges_nothing_more(binary, place, what, version):
    (place / "above").mkdir()
    log = LogProgram(binary, place / "above" / "log")
    log.run("init", "--format-version", version)
    owner = owner_of(log, 1)
    GONE[what](log, place / "other")
    owner.put(b"lost\n")
    assert owner.ended() != 0
    assert owner.lines() == [b"1"], "a record was acknowledged that nobody will read"
    assert re.search("open (it|the log) again", owner.errors), owner.errors
