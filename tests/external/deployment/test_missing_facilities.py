"""Without an optional system call, the server works, or its status says what it lacks."""

import os
import pathlib
import shlex
import signal

import pytest

from hold import Hold, until
from serving import Serving
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

OPTIONAL_CALLS = "fadvise64,fallocate,inotify_init1,openat2,preadv2,renameat2,sched_setaffinity,sendfile,sync_file_range,syncfs"


def serve_through(server: Daemon, *words: str) -> None:
    binary = server.binary
    server.binary = server.file("wrapper", f'#!/bin/sh\nexec {shlex.join([*words, str(binary)])} "$@"'.encode())
    server.binary.chmod(0o755)
    server.serve()
    server.binary = binary


def serve_without(server: Daemon, calls: str, error: str) -> None:
    """With `-D`, the server is the child process, so killing that ends both."""
    serve_through(server, "strace", "-fD", "-o", "/dev/null", "-e", f"trace={calls}", "-e", f"inject={calls}:error={error}")


def tracer_of(server: Daemon) -> int:
    assert server.process
    status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.partition("TracerPid:")[2].split()[0])


@pytest.mark.usefixtures("strace")
def test_streams_need_no_optional_call(idle: Daemon) -> None:
    for rows, error in enumerate(["EPERM", "ENOSYS"], 1):
        serve_without(idle, OPTIONAL_CALLS, error)
        idle.post("orders", b"{}")
        assert idle.run("query", "SELECT count(*) AS n FROM orders", "-o", "json").json() == [{"n": rows}]
        idle.kill()


@pytest.mark.usefixtures("strace")
def test_the_status_warns_of_a_missing_sandbox(idle: Daemon) -> None:
    serve_without(idle, "landlock_create_ruleset", "ENOSYS")
    status = idle.run("status", "--check").stdout
    assert "without a sandbox" in status and "--query-memory" not in status


def test_the_portable_path_runs_queries_and_warns_of_their_memory(idle: Daemon) -> None:
    serve_through(idle, "env", "LOGHOLD_PORTABLE=1")
    idle.post("orders", b'{"n":1}')
    assert idle.run("query", "SELECT n FROM orders", "-o", "json").json() == [{"n": 1}]
    assert "does not enforce --query-memory" in idle.run("status", "--check").stdout


def test_an_engine_that_cannot_start_is_a_condition(idle: Daemon) -> None:
    loader = next(word for word in pathlib.Path("/proc/self/maps").read_text().split() if "/ld-linux" in word)
    serve_through(idle, loader)
    assert [condition["code"] for condition in idle.ask("/v1/status")["troubles"]] == ["engine_unavailable"]
    idle.post("orders", b"{}")


@pytest.mark.usefixtures("strace")
def test_an_engine_that_dies_while_it_starts_is_a_condition_until_a_query_succeeds(idle: Daemon) -> None:
    # Only a starting engine makes this call.
    serve_without(idle, "setpriority", "EPERM:signal=KILL")
    idle.run("status", "--check")
    idle.ask("/v1/query", 500, "POST", "SELECT 1")
    assert [condition["code"] for condition in idle.ask("/v1/status")["troubles"]] == ["engine_unavailable"]
    tracer = tracer_of(idle)
    assert tracer
    os.kill(tracer, signal.SIGKILL)
    until(lambda: tracer_of(idle) == 0, "strace has ended")
    idle.run("query", "SELECT 1")
    idle.run("status", "--check")


def test_a_server_without_streams_has_the_warnings_too(hold: Hold) -> None:
    hold.environment["LOGHOLD_PORTABLE"] = "1"
    serving = Serving(hold, None, "--http", "0")
    warnings = hold.run("status", "-o", "json").json()["warnings"]
    serving.stop()
    assert any("without a sandbox" in warning for warning in warnings), warnings
