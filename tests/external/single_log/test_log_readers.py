"""Tests what other processes read while a writer is in its sync, was killed there, or has seen the sync fail."""

import os
import signal
import subprocess

import pytest

from log_program import LogProgram


@pytest.fixture(params=["1", "2"], ids=["format-1", "format-2"])
def log(binary, place, request):
    log = LogProgram(binary, place / "log")
    log.run("init", "--format-version", request.param)
    return log


def writer_with_fault(log, strace, what):
    """Starts a writer that has appended one record, and gives it another. Returns it, with the tracer that has
    done `what` to the sync of that record."""
    writer = log.start("append")
    writer.put(b"first\n")
    writer.wait_lines(1)
    command = [*strace("fdatasync", what, "1+", "/dev/stderr", "fdatasync"), "-p", str(writer.pid)]
    tracer = subprocess.Popen(command, stderr=subprocess.PIPE, bufsize=0)
    assert b"attached" in tracer.stderr.readline()
    writer.put(b"second\n")
    said = b""
    while b"fdatasync(" not in said:
        piece = os.read(tracer.stderr.fileno(), 4096)
        assert piece, said
        said += piece
    return writer, tracer


def syncs_of_a_read(log, strace, trace):
    """Returns the ids that a reader prints, and whether it has synced anything."""
    run = log.run("read", "--ids", before=strace("fsync", "error=EIO", 60000, trace, "fdatasync"))
    return run.stdout.split(), "fdatasync(" in trace.read_text()


def test_a_record_is_read_after_its_sync_which_the_reader_makes_if_the_writer_is_killed(log, place, strace):
    writer, tracer = writer_with_fault(log, strace, "delay_enter=600s")
    with tracer:
        try:
            assert syncs_of_a_read(log, strace, place / "trace") == ([b"1"], False)
        finally:
            writer.process.kill()
            tracer.kill()
    assert writer.ended() == -signal.SIGKILL and writer.lines() == [b"1"]
    assert syncs_of_a_read(log, strace, place / "trace") == ([b"1", b"2"], True)
    assert log.append([b"third"]) == [3]
    assert syncs_of_a_read(log, strace, place / "trace") == ([b"1", b"2", b"3"], False)


def test_a_record_whose_sync_has_failed_is_read_only_after_the_next_start(log, strace):
    writer, tracer = writer_with_fault(log, strace, "error=EIO")
    with tracer:
        assert writer.ended() != 0 and writer.lines() == [b"1"]
    assert log.ids() == [1]
    assert log.append([b"third"]) == [3]
    assert log.records() == [b"first", b"second", b"third"]
