"""Tests logs and data directories of another user. Errors say what helps, readable data can be read, and no
user with write access locks the owner out.

These tests need root, to become another user. Root itself may do everything.
"""

import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile

import pytest

from hold import IS_ROOT, RUN_SECONDS_MAX, descriptor, environment, write_descriptors
from log_program import LogProgram

# A user that runs nothing else, and a group that owns nothing else.
USER = 61_235
GROUP = 61_237

pytestmark = pytest.mark.skipif(not IS_ROOT, reason="needs root, to become another user")


@pytest.fixture
def open_place(binary):
    """Gives a directory that every user can read, with a copy of the program."""
    path = pathlib.Path(tempfile.mkdtemp(prefix="loghold-user-"))
    path.chmod(0o755)
    shutil.copy(binary, path / "loghold")
    yield path
    shutil.rmtree(path)


def run_as_other(place, *words, stdin="", groups=()):
    def become():
        os.setgroups(groups)
        os.setresgid(USER, USER, USER)
        os.setresuid(USER, USER, USER)

    return subprocess.run(
        [place / "loghold", *words],
        input=stdin,
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS_MAX,
        env=environment(),
        preexec_fn=become,
    )


def test_a_log_of_another_user_is_read_where_that_is_permitted_and_written_by_its_owner_alone(open_place):
    log = LogProgram(open_place / "loghold", open_place / "log")
    log.append([b"one", b"two"], "--create")
    for words in (["ls"], ["append"], ["commit", "sealer", "1"]):
        refused = run_as_other(open_place, "log", "--log", log.directory, *words)
        assert refused.returncode == 1, refused
        assert "Permission denied" in refused.stderr and "owns the log" in refused.stderr, refused.stderr
    for path in [log.directory, *log.directory.rglob("*")]:
        path.chmod(0o755 if path.is_dir() else 0o644)
    read = run_as_other(open_place, "log", "--log", log.directory, "read", "--ids")
    assert (read.returncode, read.stdout) == (0, "1\n2\n"), read
    refused = run_as_other(open_place, "log", "--log", log.directory, "append")
    assert refused.returncode == 1 and "owns the log" in refused.stderr, refused


def test_a_data_directory_that_cannot_be_made_has_no_owner_to_run_as(open_place):
    names = write_descriptors(open_place / "chunks.jsonl", [descriptor("user", 0, 1, {"b.parquet": "https://data.example/0"})])
    absent, private = open_place / "absent", open_place / "private"
    private.mkdir(mode=0o700)
    refused = run_as_other(open_place, "chunk", "get", "--data-dir", absent, names)
    assert refused.returncode == 1, refused
    assert f"{absent} does not exist" in refused.stderr and "owns" not in refused.stderr, refused.stderr
    assert not absent.exists()
    refused = run_as_other(open_place, "chunk", "get", "--data-dir", private, names)
    assert refused.returncode == 1 and "owns the data directory" in refused.stderr, refused


def as_user(place, *words, **more):
    """Runs a command as the other user. It must succeed."""
    run = run_as_other(place, *words, **more)
    assert run.returncode == 0, run
    return run.stdout


@pytest.mark.parametrize("version", ["1", "2"])
def test_what_root_does_to_a_log_does_not_shut_its_owner_out(open_place, version):
    service = open_place / "service"
    service.mkdir()
    os.chown(service, USER, USER)
    words = ["log", "--log", service / "log"]
    small = ["--format-version", version, "--max-size-data-file", "65536"]
    assert as_user(open_place, *words, "append", "--create", *small, stdin="one\ntwo\n") == "1\n2\n"
    as_root = LogProgram(open_place / "loghold", service / "log")
    as_root.run("tail", "--consumer", "debug")
    as_root.run("commit", "other", 1)
    # Some data files, and a consumer that root has created.
    as_root.append([b"x" * 10_000] * 20)
    assert as_user(open_place, *words, "append", stdin="three\n") == "23\n"
    assert "three" in as_user(open_place, *words, "tail", "--consumer", "debug")
    as_user(open_place, *words, "commit", "other", "23")
    as_user(open_place, *words, "trim", "--before", "20")
    assert {path.lstat().st_uid for path in service.rglob("*")} == {USER}


def test_a_lock_that_another_user_has_left_is_named_with_the_way_out(open_place):
    service = open_place / "service"
    service.mkdir()
    os.chown(service, USER, USER)
    words = ["log", "--log", service / "log"]
    as_user(open_place, *words, "append", "--create", stdin="one\n")
    as_user(open_place, *words, "tail", "--consumer", "debug")
    # The owner that earlier versions left.
    [lock] = service.rglob("transid.lock/debug")
    os.chown(lock, 0, 0)
    refused = run_as_other(open_place, *words, "tail", "--consumer", "debug")
    assert refused.returncode == 1 and str(lock) in refused.stderr and "is owned by user 0" in refused.stderr, refused
    assert "owns the log" not in refused.stderr, refused
    subprocess.run(shlex.split(refused.stderr.split("`")[1]), check=True)
    as_user(open_place, *words, "tail", "--consumer", "debug")


def chunk_names(place, origin, name):
    one = descriptor(name, 0, 1, {"blocks.parquet": origin.put(name, b"PAR1")})
    return one["id"], write_descriptors(place / f"{name}.jsonl", [one])


def test_what_root_does_to_a_data_directory_does_not_shut_its_owner_out(open_place, origin):
    hold = open_place / "hold"
    hold.mkdir()
    os.chown(hold, USER, USER)
    get = ["chunk", "get", "--allow-private", "--keep-free", "0", "--data-dir", hold]
    (first, first_names), (second, second_names) = (chunk_names(open_place, origin, name) for name in ("first", "second"))
    as_user(open_place, *get, first_names)
    for words in ([*get, second_names], ["chunk", "rm", "--data-dir", hold, first]):
        done = subprocess.run([open_place / "loghold", *words], capture_output=True, text=True, env=environment(), timeout=RUN_SECONDS_MAX)
        assert done.returncode == 0, done
    as_user(open_place, *get, first_names)
    as_user(open_place, "chunk", "rm", "--data-dir", hold, second)
    assert {path.lstat().st_uid for path in hold.rglob("*")} == {USER}


def test_a_volume_that_root_has_filled_is_used_by_its_group(open_place, origin):
    """In Kubernetes, a volume with an `fsGroup` belongs to root, and an init container fills it."""
    volume = open_place / "volume"
    volume.mkdir()
    os.chown(volume, 0, GROUP)
    volume.chmod(0o2775)
    _, names = chunk_names(open_place, origin, "first")
    _, more_names = chunk_names(open_place, origin, "second")
    get = ["chunk", "get", "--allow-private", "--keep-free", "0", "--data-dir", volume / "hold"]
    done = subprocess.run([open_place / "loghold", *get, names], capture_output=True, text=True, env=environment(), timeout=RUN_SECONDS_MAX)
    assert done.returncode == 0, done
    LogProgram(open_place / "loghold", volume / "log").append([b"one"], "--create")
    as_user(open_place, *get, more_names, groups=[GROUP])
    assert as_user(open_place, "log", "--log", volume / "log", "append", stdin="two\n", groups=[GROUP]) == "2\n"
    # And then root again.
    assert LogProgram(open_place / "loghold", volume / "log").append([b"three"]) == [3]
