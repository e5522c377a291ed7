"""Tests too few threads, open files or watches, as in a container with small limits. The program reports the
problem or becomes slower, but it never panics or hangs.

These limits do not apply to root.
"""

import os
import pathlib
import resource
import shutil
import subprocess
import tempfile

import pytest

from hold import IS_ROOT, RUN_SECONDS_MAX, descriptor, environment, write_descriptors
from log_program import LogProgram

# No other process runs as this user, so the limit counts only our threads.
USER = 61_234
# More than the program needs on two cores.
THREADS_MAX = 24


@pytest.fixture
def open_place():
    """Gives a directory that every user can read, with a copy of the program."""
    path = pathlib.Path(tempfile.mkdtemp(prefix="loghold-threads-"))
    path.chmod(0o755)
    yield path
    shutil.rmtree(path)


def run_with(threads, program, words):
    def become():
        resource.setrlimit(resource.RLIMIT_NPROC, (threads, threads))
        os.setgroups([])
        os.setresgid(USER, USER, USER)
        os.setresuid(USER, USER, USER)

    return subprocess.run([program, *words], capture_output=True, text=True, timeout=RUN_SECONDS_MAX, env=environment(), preexec_fn=become)


@pytest.mark.skipif(not IS_ROOT, reason="needs root, to become another user")
def test_with_too_few_threads_it_says_so_and_with_enough_it_works(binary, origin, open_place):
    program = shutil.copy(binary, open_place / "loghold")
    one = descriptor("threads", 0, 1, {"blocks.parquet": origin.put("0", b"PAR1")})
    names = write_descriptors(open_place / "chunks.jsonl", [one])
    codes = []
    for threads in range(1, THREADS_MAX + 1):
        data_dir = open_place / f"data-{threads}"
        data_dir.mkdir()
        os.chown(data_dir, USER, USER)
        run = run_with(threads, program, ["chunk", "get", "--allow-private", "--data-dir", data_dir, names])
        assert "panicked" not in run.stderr, f"{threads} threads: {run.stderr}"
        assert run.returncode == 0 or "ulimit -u" in run.stderr, f"{threads} threads: {run.stderr}"
        codes.append(run.returncode)
    assert codes[0] != 0 and codes[-1] == 0, codes
    assert codes == sorted(codes, reverse=True), f"more threads are never worse: {codes}"


@pytest.mark.skipif(not IS_ROOT, reason="needs root, to become another user")
def test_a_demo_with_too_few_threads_says_so(binary, open_place):
    program = shutil.copy(binary, open_place / "loghold")
    codes = []
    for threads in (1, 2, 3, 4, 6, 8, 10, 12, THREADS_MAX):
        data_dir = open_place / f"demo-{threads}"
        data_dir.mkdir()
        os.chown(data_dir, USER, USER)
        run = run_with(threads, program, ["demo", "--chunks", "2", "--data-dir", data_dir])
        assert "panicked" not in run.stderr, f"{threads} threads: {run.stderr}"
        assert run.returncode == 0 or "Resource temporarily unavailable" in run.stderr, f"{threads} threads: {run.stderr}"
        codes.append(run.returncode)
    assert codes[0] != 0 and codes[-1] == 0, codes


@pytest.mark.parametrize("version, count", [("1", 2000), ("2", 40_000)], ids=["format-1", "format-2"])
def test_a_log_of_many_files_needs_no_more_handles_than_one_of_few(binary, place, version, count):
    """The log has 64 files here. After 16 GiB a log has 1,000."""
    few = ("prlimit", "--nofile=64:64")
    small = ["--format-version", version, "--max-size-data-file", "8192", "--index-num-per-file", "20"]
    log, copy = LogProgram(binary, place / "log"), LogProgram(binary, place / "copy")
    records = b"".join(b"%d %s\n" % (number, b"x" * 900) for number in range(1, count + 1))
    log.run("append", "--create", "--durability", "os", *small, stdin=records, before=few)
    assert len(list(log.directory.rglob("data.*"))) > 100
    copy.run("init", *small)
    copy.run("import", log.directory, before=few)
    for words in (["check"], ["read", "--ids"], ["tail", "--consumer", "c", "-o", "raw"], ["backup", place / "backup"]):
        log.run(*words, before=few)
    assert copy.records() == log.records() == records.splitlines()


# Takes all watches that the system allows a user, and then prints a line.
TAKE_WATCHES = """
import ctypes, sys
library = ctypes.CDLL(None)
while library.inotify_init1(0) >= 0:
    pass
print("taken", flush=True)
sys.stdin.read()
"""


@pytest.mark.skipif(not IS_ROOT, reason="needs root, to become another user")
def test_a_follower_without_a_watch_looks_by_itself(binary, open_place):
    if int(pathlib.Path("/proc/sys/fs/inotify/max_user_instances").read_text()) > 9000:
        pytest.skip("this system allows more inotify instances than a test may take")
    program = shutil.copy(binary, open_place / "loghold")
    log = LogProgram(program, open_place / "log")
    log.append([b"one"], "--create")
    for path in [log.directory, *log.directory.rglob("*")]:
        path.chmod(0o755 if path.is_dir() else 0o644)
    as_user = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
    pipe = subprocess.PIPE
    # The system's Python, because other users may not be able to read the one that runs the tests.
    take = ["prlimit", "--nofile=9999:9999", *as_user, "/usr/bin/python3", "-c", TAKE_WATCHES]
    with subprocess.Popen(take, stdin=pipe, stdout=pipe) as taker:
        assert taker.stdout.readline() == b"taken\n"
        follower = log.start("tail", "-f", "-o", "raw", before=as_user)
        follower.wait_lines(1)
        for count, record in enumerate([b"two", b"three"], 2):
            log.append([record])
            follower.wait_lines(count)
        assert (follower.lines(), follower.errors) == ([b"one", b"two", b"three"], "")
        follower.kill()
        taker.stdin.close()
