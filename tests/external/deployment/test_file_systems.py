"""The guarantees hold on a container's overlayfs, on FUSE, and on exFAT, which ignores case and has no links or sockets."""

import json
import os
import pathlib
import re
import resource
import subprocess
from collections.abc import Iterator

import pytest

from file_systems import mounted
from hold import IS_ROOT, descriptor, until
from kafka_client import member, send, take
from manual import ROOT
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

ON_EXFAT = pytest.mark.parametrize("mount", ["exfat"], indirect=True)

# The tests of `host` that a mount cannot run. FUSE does not pass on `O_NOATIME`. exFAT also lacks owners, links and pipes,
# and its driver aborts at a file of 4 EiB.
UNSUPPORTED = {
    "overlay": [],
    "bindfs": ["keeps_its_access_time"],
    "exfat": ["keeps_its_access_time", "owners::", "real::a_link_", "takes_links", "through_links", "a_pipe_is_refused", "takes_its_room_at_once"],
}


@pytest.fixture(params=["overlay", "bindfs", "exfat"])
def mount(request: pytest.FixtureRequest, idle: Daemon, place: pathlib.Path) -> Iterator[pathlib.Path]:
    if not IS_ROOT:
        pytest.skip("mounts need root")
    point, lower, upper, work = folders = [place / name for name in (request.param, "lower", "upper", "work")]
    for folder in folders:
        folder.mkdir()
    if request.param == "exfat":
        os.truncate(idle.file("image", b""), 4 << 30)
        subprocess.run(["mkfs.exfat", place / "image"], check=True, capture_output=True)
    words = {
        "overlay": ["-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work}"],
        "bindfs": ["-t", "fuse.bindfs", lower],
        "exfat": ["-t", "exfat-fuse", "-o", "loop", place / "image"],
    }
    with mounted(*words[request.param], point):
        yield point
        for command in idle.commands:
            command.kill()
        idle.kill()


def numbers(server: Daemon) -> list[int]:
    return [row["n"] for row in server.run("query", "SELECT n FROM orders ORDER BY n", "-o", "json").json()]


def test_the_life_cycle_of_a_stream(idle: Daemon, mount: pathlib.Path) -> None:
    options = ["--store", f"file://{mount}/store", "--seal-after", "1ms", "--grace", "1s"]
    idle.serve(*options, directory=f"{mount}/data")
    idle.post("orders", b'{"n":1}\n{"n":2}\n{"n":3}')
    assert len(idle.run("tail", "orders", "--consumer", "billing").stdout.splitlines()) == 3
    until(lambda: re.search(r"unsealed +0\b", idle.run("stream", "show", "orders").stdout), "all records are sealed")

    idle.kill()
    idle.serve(*options, directory=f"{mount}/data")
    assert numbers(idle) == [1, 2, 3]
    idle.run("log", "append", "--log", mount / "data/streams/orders/log", stdin=b"{}", code=8)
    assert not idle.run("tail", "orders", "--consumer", "billing").stdout

    idle.kill()
    idle.serve(*options, "--take-over", directory=f"{mount}/successor")
    assert numbers(idle) == [1, 2, 3]
    assert idle.post("orders", b'{"n":4}')["first"] == 4
    idle.run("stream", "erase", "orders", "--where", "n = 2", "--yes")
    assert numbers(idle) == [1, 3, 4]
    idle.run("backup", mount / "successor", mount / "backup")

    if mount.name == "bindfs":
        # A crash of the FUSE process has left this name of a deleted file.
        (mount / "successor/streams/orders/log/0/.fuse_hidden0000000900000001").touch()
    # The server keeps the chunks open that this query reads.
    assert numbers(idle) == [1, 3, 4]
    idle.run("stream", "rm", "orders", "--yes")
    assert idle.post("orders", b'{"n":5}')["first"] == 1
    assert numbers(idle) == [5]
    assert ("cannot create the socket" in idle.run("status", "--check").stdout) == (mount.name == "exfat")
    assert not (mount / "successor/hold/.ask").is_file()


@pytest.mark.parametrize("mount", ["overlay"], indirect=True)
def test_the_streams_of_an_image_take_appends_and_can_be_removed(idle: Daemon, mount: pathlib.Path, place: pathlib.Path) -> None:
    idle.serve()
    for stream in ("orders", "other"):
        idle.post(stream, b'{"n":1}')
    idle.kill()
    subprocess.run(["umount", mount], check=True)
    (place / "data").rename(place / "lower/data")
    layers = f"lowerdir={place}/lower,upperdir={place}/upper,workdir={place}/work,redirect_dir=off"
    subprocess.run(["mount", "-t", "overlay", "overlay", "-o", layers, mount], check=True)
    idle.serve("--take-over", directory=f"{mount}/data")
    assert numbers(idle) == [1]
    idle.post("orders", b'{"n":2}')
    assert numbers(idle) == [1, 2]
    idle.run("stream", "rm", "other", "--yes")
    assert idle.post("other", b'{"n":3}')["first"] == 1
    idle.kill()
    idle.serve(directory=f"{mount}/data")
    assert numbers(idle) == [1, 2] and idle.records("other") == [b'{"n":3}']


@pytest.mark.parametrize("mount", ["overlay"], indirect=True)
def test_new_streams_leave_file_descriptors_for_queries(idle: Daemon, mount: pathlib.Path) -> None:
    idle.serve(directory=f"{mount}/data")
    assert idle.process
    resource.prlimit(idle.process.pid, resource.RLIMIT_NOFILE, (256, 256))
    idle.post("orders", b'{"n":1}')
    responses = (idle.open(f"/v1/streams/s{number}/records", "POST", b"{}") for number in range(256))
    refusal = next(response for response in responses if response.status != 201 or not response.read())
    assert refusal.status == 503 and b"ulimit -n" in refusal.read()
    assert numbers(idle) == [1]


def test_a_consumer_has_its_name_for_itself(idle: Daemon, mount: pathlib.Path) -> None:
    idle.run("log", "append", "--log", mount / "log", "--create", stdin=b"a\n")
    tail = ["log", "tail", "--log", mount / "log", "--consumer", "billing", "-o", "raw"]
    assert idle.start(*tail, "-f").stdout.readline() == b"a\n"
    idle.run(*tail, code=8)


@ON_EXFAT
def test_a_consumer_does_not_get_the_position_of_one_with_another_case(idle: Daemon, mount: pathlib.Path) -> None:
    idle.run("log", "append", "--log", mount / "log", "--create", stdin=b"a\n")
    tail = ["log", "tail", "--log", mount / "log", "-o", "raw", "--consumer"]
    assert idle.run(*tail, "billing").stdout == "a\n"
    assert "billing exists, and this file system takes both names for one" in idle.run(*tail, "Billing", code=2).stderr
    assert idle.run(*tail, "billing").stdout == ""


@ON_EXFAT
def test_a_restored_consumer_is_not_locked_out_by_one_with_another_case(idle: Daemon, mount: pathlib.Path, place: pathlib.Path) -> None:
    idle.serve()
    idle.post("orders", b'{"n":1}')
    idle.run("tail", "orders", "--consumer", "billing")
    idle.run("backup", place / "data", mount / "backup")
    idle.kill()
    idle.serve(directory=f"{mount}/backup")
    idle.post("orders", b'{"n":2}')
    assert "billing exists" in idle.ask("/v1/streams/orders/consumers/Billing?position=1", 400, "PUT")["detail"]
    assert [idle.run("tail", "orders", "--consumer", "billing").stdout for _ in range(2)] == ['{"n":2}\n', ""]


@ON_EXFAT
def test_groups_that_differ_in_case_cost_a_backup_only_their_stream(idle: Daemon, mount: pathlib.Path, place: pathlib.Path) -> None:
    idle.serve()
    for stream in ("events", "orders"):
        idle.post(stream, b'{"n":1}')
    for group in ("g", "G"):
        with member(group, "events") as consumer:
            consumer.commit(take(consumer, 1)[0], asynchronous=False)
    done = idle.run("backup", place / "data", mount / "backup", code=5)
    assert "takes both names for one" in done.stdout + done.stderr
    idle.kill()
    idle.serve(directory=f"{mount}/backup")
    assert numbers(idle) == [1]


@ON_EXFAT
def test_an_idle_log_is_recognized_after_the_kernel_has_evicted_its_inodes(idle: Daemon, mount: pathlib.Path) -> None:
    idle.serve(directory=f"{mount}/data")
    idle.post("orders", b'{"n":1}')
    idle.kill()
    idle.serve(directory=f"{mount}/data")
    assert numbers(idle) == [1]
    subprocess.run(["mount", "--internal-only", "-o", "remount", mount], check=True)
    assert send("orders", {"value": b'{"n":2}'}, retries=0) == [1]
    assert "replaced" not in (idle.place / "serve.log").read_text()


@pytest.mark.usefixtures("strace")
def test_each_file_of_a_large_chunk_is_synced(idle: Daemon, mount: pathlib.Path, place: pathlib.Path) -> None:
    files = {f"part{number}.bin": idle.file("source", b"x").as_uri() for number in range(20)}
    chunk = idle.file("chunk.json", json.dumps(descriptor("trial", 0, 9, files)).encode())
    get = [idle.binary, "--allow-files", "--data-dir", mount / "worker", "chunk", "get", chunk]
    subprocess.run(["strace", "-fy", "-o", place / "trace", "-e", "trace=fdatasync", *get], env=idle.environment, check=True)
    assert set(re.findall(r"part\d+\.bin", (place / "trace").read_text())) == set(files)


@pytest.mark.prove(part="file systems")
def test_the_tests_of_host_pass(mount: pathlib.Path) -> None:
    build = ["cargo", "test", "--offline", "--no-run", "--test", "host", "--message-format", "json"]
    artifacts = map(json.loads, subprocess.check_output(build, cwd=ROOT).splitlines())
    [program] = [artifact["executable"] for artifact in artifacts if artifact.get("executable") and artifact["target"]["name"] == "host"]
    subprocess.run([program, *(f"--skip={name}" for name in UNSUPPORTED[mount.name])], env=os.environ | {"TMPDIR": str(mount)}, check=True)
