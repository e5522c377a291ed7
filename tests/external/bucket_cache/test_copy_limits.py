"""Tests the copy of a bucket under strain: many keys, tiny objects, readers that stall, outages, and wrong settings."""

import concurrent.futures
import pathlib
import re
import socket
import threading
import time

import boto3
import botocore.exceptions
import pytest

from copy_readers import kind_of, look_with_s3fs
from hold import number_of, until
from own_network import apart
from servers import free_port
from small_bucket import FRESH, Copy, SmallBucket, copy_of_a_bucket  # noqa: F401 - a fixture

KEYS = number_of("LOGHOLD_MANY_KEYS", 20_000)


def peak_mib(copy: Copy) -> int:
    lines = pathlib.Path(f"/proc/{copy.serving.running.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("VmHWM"))


def test_a_narrow_list_costs_one_request_and_a_long_one_takes_nothing_from_an_outage(copy: Copy) -> None:
    for number in range(KEYS):
        copy.bucket.put(f"flat/{number:07}", b"x")
    copy.bucket.put("small/a", b"a")
    copy.serve("--cache-size", "32MiB")
    assert (copy.listed("prefix=small/"), copy.ask("/b/small/a")[1]) == (["small/a"], b"a")
    assert len(copy.listed("prefix=flat/001999")) == 10
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert {page[1].count(b"<Key>") for page in pool.map(copy.ask, ["/b?list-type=2&prefix=flat/&delimiter=/&max-keys=1"] * 8)} == {1}
    assert copy.bucket.count("LIST", "flat") == 9
    assert len(copy.listed("prefix=flat/")) == KEYS
    assert (copy.bucket.count("LIST", "flat"), copy.bucket.count("GET", "flat")) == (9 + KEYS // 1000, 0)
    assert peak_mib(copy) < 256 and copy.disk_bytes() < 2 << 20
    assert len(copy.listed("prefix=flat/00000&max-keys=40")) == 100
    copy.ask("/b?list-type=2&prefix=flat/00000&max-keys=40")
    assert len(copy.listed("prefix=flat/00001&max-keys=40")) == 100
    copy.bucket.put("flat/0000100", b"another")
    changed = re.search(b"<NextContinuationToken>(.*?)<", copy.ask("/b?list-type=2&prefix=flat/00001&max-keys=40")[1])
    copy.bucket.failing = lambda _: 503
    assert (copy.listed("prefix=small/"), copy.ask("/b/small/a")[1]) == (["small/a"], b"a")
    assert len(copy.listed("prefix=flat/00000&max-keys=40")) == 100, "the first page has a newer token than the others"
    assert changed and copy.ask(f"/b?list-type=2&prefix=flat/00001&max-keys=40&continuation-token={changed[1].decode()}")[0] == 503


@pytest.mark.parametrize("is_directory", [False, True])
def test_a_new_list_never_continues_an_old_one(copy: Copy, place: pathlib.Path, is_directory: bool) -> None:
    (place / "files/log").mkdir(parents=True)
    for name in "012":
        copy.bucket.put(f"log/{name}", b"")
        (place / "files/log" / name).touch()
    copy.serve(*(["--bucket", f"b={place}/files"] if is_directory else []))
    assert b"<IsTruncated>true" in copy.ask("/b?list-type=2&prefix=log/&max-keys=1")[1]
    copy.bucket.put("log/3", b"")
    copy.bucket.delete("log/1")
    (place / "files/log/1").rename(place / "files/log/3")
    assert copy.listed("prefix=log/&start-after=log/0") == ["log/2", "log/3"]


def test_tiny_objects_stay_within_the_limit_also_a_lower_one_after_a_restart(copy: Copy) -> None:
    copy.serve("--cache-size", "2MiB")
    for number in range(600):
        copy.bucket.put(str(number), b"%200d" % number)
        assert copy.ask(f"/b/{number}")[1] == b"%200d" % number
        assert number % 50 or copy.disk_bytes() <= 2 << 20
    copy.ask("/b/599")
    assert copy.bucket.count("GET", "599") == 1, "a full cache still keeps what is new"
    copy.serve("--cache-size", "1MiB")
    assert 512 << 10 < copy.disk_bytes() <= 1 << 20


def test_nothing_is_written_to_a_disk_that_has_to_stay_free(copy: Copy) -> None:
    copy.serve("--keep-free", "1000TiB")
    before = copy.disk_bytes()
    for number in range(50):
        copy.bucket.put(str(number), b"x")
        assert (copy.ask(f"/b/{number}")[1], copy.listed(f"prefix={number}")[0]) == (b"x", str(number))
    assert copy.disk_bytes() == before


def test_a_reader_that_stalls_keeps_only_its_own_room(copy: Copy) -> None:
    for key in "abcde":
        copy.bucket.put(key, key.encode() * (15 << 20))
    copy.serve("--cache-size", "40MiB")
    assert [len(copy.ask("/b/a")[1]) for _ in range(2)] == [15 << 20] * 2
    with socket.create_connection(copy.serving.address.split(":")) as stalled:
        stalled.sendall(b"GET /b/a HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert stalled.recv(12) == b"HTTP/1.1 200"
        for key in "bcdee":
            assert copy.ask(f"/b/{key}")[1] == key.encode() * (15 << 20) and copy.disk_bytes() <= 40 << 20
        assert copy.bucket.count("GET", "e") == 1


@pytest.mark.waits
def test_both_ends_of_a_large_object_are_kept_and_readers_share_a_slow_fetch(copy: Copy) -> None:
    copy.bucket.put("large", bytes(16 << 20))
    copy.serve()
    copy.bucket.failing = lambda key: time.sleep(1.5) if key == "large" else None
    for wanted in ("0-16383", "-1000", "9000000-9000009"):
        with concurrent.futures.ThreadPoolExecutor(20) as pool:
            assert {status for status, _ in pool.map(copy.part, ["large"] * 20, [wanted] * 20)} == {206}
    assert copy.bucket.count("GET", "large") == 3
    copy.bucket.failing = lambda _: 503
    assert [copy.part("large", wanted)[0] for wanted in ("0-16383", "-1000", "5000000-5000009")] == [206, 206, 503]


def test_one_object_that_fails_is_no_outage(copy: Copy) -> None:
    for key in ("failing", "well"):
        copy.bucket.put(key, b"x")
    copy.bucket.put("odd", b"x", Last_Modified="yesterday")
    copy.serve()
    copy.listed("")
    copy.bucket.failing = lambda key: 500 if key == "failing" else None
    assert [copy.ask(f"/b/{key}")[0] for key in ("failing", "odd", "well")] == [503, 400, 200]
    assert "Warning" not in copy.ask("/b?list-type=2")[2] and copy.troubles() == []


@pytest.mark.alone
def test_a_bucket_that_hangs_is_away(copy: Copy) -> None:
    copy.bucket.put("large", bytes(5 << 20))
    copy.serve()
    assert copy.part("large", "0-9")[0] == 206
    ended = threading.Event()
    copy.bucket.failing = lambda _: ended.wait(60) and None
    try:
        began = time.monotonic()
        assert (copy.part("large", "4000000-4000009")[0], copy.ask("/b/new")[0]) == (503, 503)
        assert time.monotonic() - began < 30 and copy.troubles() == ["bucket_away"]
    finally:
        ended.set()


@pytest.mark.prove(part="timers")
def test_the_age_of_an_answer_counts_over_a_restart(copy: Copy) -> None:
    copy.bucket.put("a", b"0123456789")
    copy.serve("--stale-max", "20s")
    for _ in range(2):
        time.sleep(FRESH * 2)
        confirmed = time.monotonic()
        assert (copy.ask("/b/a")[0], copy.listed("")) == (200, ["a"])
    copy.bucket.failing = lambda _: 503
    copy.serve("--stale-max", "1h")
    requests = [("/b/a", {"Range": "bytes=1-2"}), ("/b/a", {}), ("/b?list-type=2", {})]
    for path, headers in requests:
        assert int(copy.ask(path, **headers)[2]["Age"]) < time.monotonic() - confirmed + 2, path
    time.sleep(FRESH * 2)
    copy.serve("--stale-max", "2s")
    assert [copy.ask(path, **headers)[0] for path, headers in requests] == [503] * 3


def test_the_source_wins_over_every_variable(copy: Copy) -> None:
    other = SmallBucket()
    copy.bucket.put("a", b"right")
    other.put("a", b"wrong")
    copy.hold.environment |= dict.fromkeys(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"], other.endpoint)
    copy.serve()
    assert (copy.ask("/b/a")[1], other.requests) == (b"right", [])
    other.close()


def test_the_daemon_does_not_call_itself_by_way_of_another_address(copy: Copy) -> None:
    port, relay = free_port(), socket.create_server(("127.0.0.1", 0))

    def pass_on(one: socket.socket, other: socket.socket) -> None:
        try:
            while piece := one.recv(1 << 16):
                other.sendall(piece)
        except OSError:
            return

    def accept() -> None:
        try:
            while True:
                client = relay.accept()[0]
                pair = client, socket.create_connection(("127.0.0.1", port))
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=pass_on, args=ends, daemon=True).start()
        except OSError:
            return

    with relay:
        copy.serve("--source", f"http://127.0.0.1:{relay.getsockname()[1]}", "--s3", str(port))
        threading.Thread(target=accept, daemon=True).start()
        until(lambda: b"points to this server itself" in copy.ask("/b/a")[1], "the loop is named")
        until(lambda: copy.troubles() == ["bucket_refuses"], "the status has it")


def test_a_job_hears_what_is_not_served_here(copy: Copy) -> None:
    copy.serve()
    address, url = copy.serving.address, f"http://{copy.serving.address}"
    with apart() as reader:
        for call, *words in [(look_with_s3fs, "ls", "other/logs"), (look_with_s3fs, "exists", "other/a"), (kind_of, "other/a")]:
            with pytest.raises(OSError, match=r"(?i)denied|forbidden|--bucket"):
                reader.submit(call, address, *words).result()
    session = boto3.Session("a", "b", region_name="us-east-1")
    for service, name in (("sts", "get_caller_identity"), ("glue", "get_databases"), ("lambda", "list_functions")):
        with pytest.raises(botocore.exceptions.ClientError, match="AWS_ENDPOINT_URL_S3"):
            getattr(session.client(service, endpoint_url=url), name)()
    with pytest.raises(botocore.exceptions.ClientError, match="client's own key"):
        session.client("s3", endpoint_url=url).get_object(Bucket="b", Key="a", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
