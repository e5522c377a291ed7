"""Tests file systems that lack some features, and directories that two containers share. The program works
there too."""

import fcntl
import os
import subprocess

import pytest

from engines import Engines
from hold import IS_ROOT, Hold, descriptor, write_descriptors
from log_program import LogProgram
from serving import Serving, write_rows

pytestmark = pytest.mark.skipif(not IS_ROOT, reason="needs root, to mount file systems")

CONTAINER = ("unshare", "--pid", "--fork", "--mount-proc")
# Files are so small that each trim removes some directories.
SMALL = ["--format-version", "1", "--index-num-per-file", "10", "--index-file-num-per-dir", "2"]


@pytest.fixture
def mount(place):
    """Mounts something under a name. Everything is unmounted at the end, the last mount first."""
    mounted = []

    def run(name, *words):
        point = place / name
        point.mkdir()
        done = subprocess.run([*words, point], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            pytest.skip(f"{words[0]} does not work here: {done.stderr}")
        mounted.append(point)
        return point

    yield run
    for point in reversed(mounted):
        subprocess.run(["umount", point], check=True)


def overlay_over(mount, place):
    """Shows a directory as a container sees it if it came with the container's image."""
    for name in ("upper", "work"):
        (place / name).mkdir()
    layers = f"lowerdir={place / 'image'},upperdir={place / 'upper'},workdir={place / 'work'}"
    return mount("container", "mount", "-t", "overlay", "overlay", "-o", layers)


def test_a_log_that_came_with_a_containers_image_is_trimmed(binary, place, mount):
    LogProgram(binary, place / "image/log").append([b"%d" % number for number in range(1, 101)], "--create", *SMALL)
    log = LogProgram(binary, overlay_over(mount, place) / "log")
    log.run("trim", "--before", 61)
    assert log.ids() == list(range(61, 101))
    assert log.append([b"more"]) == [101]
    assert [one for one in log.check() if one["severity"] == "damage"] == []


def test_a_directory_is_a_store_also_where_a_rename_cannot_refuse_to_replace(binary, place, mount):
    (place / "below").mkdir()
    store = mount("store", "bindfs", place / "below")
    words = [binary, "store", "check", f"file://{store}"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done


def test_a_disk_that_does_not_say_how_much_room_it_has_is_not_full(binary, mount, place, origin):
    endless = mount("endless", "mount", "-t", "tmpfs", "-o", "size=0", "none")
    assert os.statvfs(endless).f_blocks == 0
    one = descriptor("endless", 0, 1, {"blocks.parquet": origin.put("0", b"PAR1")})
    hold = Hold(binary, endless / "hold")
    hold.run("chunk", "get", write_descriptors(place / "chunks.jsonl", [one]))
    assert list(hold.ready()) == [one["id"]]


def test_a_hold_on_a_disk_that_cannot_be_written_is_looked_at(binary, place, mount, origin):
    hold = Hold(binary, place / "hold")
    one = descriptor("seen", 0, 10, {"blocks.parquet": origin.put("0", b"PAR1")})
    hold.run("chunk", "get", write_descriptors(place / "chunks.jsonl", [one]))
    seen = Hold(binary, mount("seen", "mount", "--bind", "-o", "ro", hold.data_dir))
    assert list(seen.ready()) == [one["id"]]
    assert seen.run("files", "seen", "--blocks", "0..10").stdout.startswith(str(seen.data_dir))
    assert "mount the file system read-write" in seen.run("chunk", "verify", code=1).stderr


def test_a_full_disk_costs_what_is_served_its_copy_and_no_query(binary, mount, moto, place):
    wanted = write_rows(place / "files/a.parquet", 0)
    # moto's buckets outlive a test.
    bucket = place.name
    moto.upload(bucket, place / "files")
    small = mount("small", "mount", "-t", "tmpfs", "-o", "size=2m", "none")
    serving = Serving(Hold(binary, small / "hold"), moto, "--bucket", bucket, "--keep-free", "0")
    subprocess.run(["dd", "if=/dev/zero", f"of={small}/filler", "bs=4096"], capture_output=True, check=False)
    assert os.statvfs(small).f_bavail == 0
    engines = Engines(serving.address)
    found = [engines.ask(name, bucket, "n") for name in engines.names * 2]
    run = serving.stop()
    assert run.code == 0 and set(found) == {wanted}, run


def test_a_directory_that_cannot_be_synced_is_warned_of_once_and_used(binary, place, strace):
    log = LogProgram(binary, place / "log")
    cannot = strace("fsync", "error=EINVAL", "1+")
    made = log.run("append", "--create", stdin=b"one\n", before=cannot)
    assert made.stderr.count("does not support fsync on directories") == 1, made
    again = log.run("append", stdin=b"two\n", before=cannot)
    assert "does not support fsync" not in again.stderr, again
    assert log.records() == [b"one", b"two"]


@pytest.mark.parametrize("version", ["1", "2"])
@pytest.mark.parametrize("error", ["ENOSYS", "EINVAL", "EOPNOTSUPP"])
def test_a_log_is_written_where_no_room_can_be_reserved(binary, place, strace, error, version):
    log = LogProgram(binary, place / "log")
    cannot = strace("fallocate", f"error={error}", "1+")
    log.run("append", "--create", "--format-version", version, stdin=b"one\n", before=cannot)
    assert log.records() == [b"one"]


def test_a_file_system_without_locks_is_told_with_what_helps(binary, place, strace):
    refused = LogProgram(binary, place / "log").run("append", "--create", stdin=b"one\n", code=None, before=strace("flock", "error=ENOLCK", "1+"))
    assert refused.code != 0 and "local_lock=flock" in refused.stderr, refused


def test_of_two_containers_that_are_both_process_1_the_second_is_told_the_truth(binary, place):
    log = LogProgram(binary, place / "log")
    log.run("init")
    first = log.start("append", before=CONTAINER)
    first.put(b"one\n")
    first.wait_lines(1)
    second = log.run("append", stdin=b"two\n", code=8, before=CONTAINER)
    assert "perhaps in another container" in second.stderr and "process 1" not in second.stderr, second
    first.process.stdin.close()
    assert first.ended() == 0
    assert log.records() == [b"one"]


def test_a_data_directory_of_another_container_is_not_open_in_this_process(binary, place, origin):
    hold = Hold(binary, place / "hold")
    one = descriptor("shared", 0, 1, {"blocks.parquet": origin.put("0", b"PAR1")})
    hold.run("chunk", "get", write_descriptors(place / "chunks.jsonl", [one]))
    words = [*CONTAINER, binary, "--data-dir", hold.data_dir, "chunk", "verify"]
    with open(hold.data_dir / "LOCK", "r+b") as lock:
        # The lock files of the released versions and of this one, each written by process 1 of a container.
        for owner in (b"1\n", b"1              \npid:[1] another\n"):
            fcntl.flock(lock, fcntl.LOCK_EX)
            lock.truncate(0)
            os.pwrite(lock.fileno(), owner, 0)
            refused = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
            assert refused.returncode == 8 and "in another container" in refused.stderr, refused
