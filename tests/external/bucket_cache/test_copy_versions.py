"""Tests which version of an object the copy of a bucket gives, for a bucket and for a directory."""

import http.client
import io
import os
import pathlib
import random
import time
import typing

import pyarrow
import pyarrow.feather
import pyarrow.parquet
import pytest
import zarr

from copy_readers import begin_query, end_query, query_until, whole_query
from hold import number_of, repetitions, until
from own_network import apart
from small_bucket import FRESH, Copy, copy_of_a_bucket  # noqa: F401 - a fixture

SECONDS = number_of("LOGHOLD_MOVES_SECONDS", repetitions(5, 20))


def table(version: int, rows: int = 8_000) -> typing.Any:
    return pyarrow.table({"id": range(rows), "version": [version] * rows})


def parquet(version: int, rows: int = 8_000, group: int = 2_000) -> bytes:
    """Returns a file whose offsets do not depend on the version."""
    out = io.BytesIO()
    pyarrow.parquet.write_table(table(version, rows), out, row_group_size=group, compression="none", use_dictionary=False)
    return out.getvalue()


@pytest.mark.waits
def test_a_new_reader_gets_the_new_version_whatever_was_read_before(copy: Copy) -> None:
    copy.bucket.put("x", b"1" * 1000)
    copy.serve()
    assert [copy.part("x", wanted)[0] for wanted in ("-16", "0-99", "100-199")] == [206] * 3
    copy.bucket.put("x", b"2" * 2000)
    time.sleep(FRESH)
    assert [copy.part("x", wanted)[1][:1] for wanted in ("100-199", "-16", "0-999", "1000-")] == [b"2"] * 4


@pytest.mark.waits
def test_an_earlier_version_ends_when_access_is_refused_also_for_a_later_outage(copy: Copy) -> None:
    for key in ("gone", "secret"):
        copy.bucket.put(key, b"0123456789")
    copy.serve()
    tag = copy.ask("/b/secret")[2]["ETag"]
    copy.ask("/b/gone")
    copy.bucket.delete("gone")
    copy.bucket.failing = lambda key: 403 if key == "secret" else None
    time.sleep(FRESH)
    assert copy.listed("") == ["secret"], "a list does not show the right to read"
    assert [copy.part("gone", wanted) for wanted in ("1-2", "0-3", "-3")] == [(206, b"12"), (404, b""), (404, b"")]
    assert (copy.ask("/b/gone")[0], copy.part("secret", "1-5")[0], copy.ask("/b/secret", If_Match=tag)[0]) == (404, 403, 403)
    copy.bucket.failing = lambda _: 503
    copy.serve()
    assert (copy.part("secret", "1-5")[0], copy.ask("/b/gone")[0]) == (503, 404)


@pytest.mark.prove(part="timers")
def test_a_paused_query_keeps_its_parquet_file(copy: Copy) -> None:
    for key in ("same", "other"):
        copy.bucket.put(key, parquet(1))
    copy.serve()
    address = copy.serving.address
    with apart() as reader:
        reader.submit(begin_query, address, "other").result()
        # This file gets other offsets.
        copy.bucket.put("other", parquet(2, group=1_999))
        time.sleep(FRESH)
        assert (reader.submit(whole_query, address, "other").result(), reader.submit(end_query).result()) == ([2], [1])
        began = time.monotonic()
        reader.submit(begin_query, address, "same").result()
        # This one keeps them, and gets a row group more. A query has ten seconds then, unless another one begins.
        copy.bucket.put("same", new := parquet(2, rows=10_000))
        time.sleep(FRESH)
        assert reader.submit(end_query).result() == [1], time.monotonic() - began
    until(lambda: copy.ask("/b/same", "HEAD")[2]["Content-Length"] == str(len(new)), "the new version is shown")


@pytest.mark.prove(part="timers")
def test_a_query_that_begins_after_an_overwrite_has_the_new_file_however_long_it_pauses(copy: Copy) -> None:
    """A query that began with the old file would meet the new one after its pause, because their ranges are the same."""
    copy.bucket.put("same", parquet(1))
    copy.serve()
    address = copy.serving.address
    with apart() as reader:
        assert reader.submit(whole_query, address, "same").result() == [1]
        copy.bucket.put("same", parquet(2, rows=10_000))
        time.sleep(FRESH)
        first = reader.submit(begin_query, address, "same").result()
        # No request gets the old file for longer than this.
        time.sleep(10)
        assert (first, reader.submit(whole_query, address, "same").result(), reader.submit(end_query).result()) == ([2], [2], [2])


@pytest.mark.waits
def test_a_length_from_a_list_keeps_its_bytes_if_the_object_is_being_read(copy: Copy) -> None:
    """DataFusion takes the length of a file from a list, and asks for the bytes up to there."""
    keys, (first, listed, last) = ["read", "unread"], (parquet(version, rows=2_000 + version, group=3_000) for version in range(3))
    for key in keys:
        copy.bucket.put(key, first, age=0)
    copy.serve()
    assert copy.ask("/b/read")[1] == first
    for key in keys:
        copy.bucket.put(key, listed, age=0)
    assert (copy.listed(""), copy.bucket.count("GET", "unread")) == (keys, 0)
    for key in keys:
        copy.bucket.put(key, last, age=0)
    time.sleep(FRESH)
    assert [copy.part(key, f"0-{len(listed) - 1}")[1] for key in keys] == [listed, last[: len(listed)]]


def test_the_same_bytes_get_their_new_date_and_headers(copy: Copy) -> None:
    copy.bucket.put("_SUCCESS", b"done", age=86_400, x_amz_meta_day="monday")
    copy.serve()
    before = copy.ask("/b/_SUCCESS")[2]["Last-Modified"]
    copy.bucket.put("_SUCCESS", b"done", age=0, x_amz_meta_day="tuesday")
    assert time.strftime("%Y-%m-%d", time.gmtime(copy.bucket.objects["_SUCCESS"].written)).encode() in copy.ask("/b?list-type=2")[1]
    status, _, headers = copy.ask("/b/_SUCCESS", If_Modified_Since=before)
    assert (status, headers["x-amz-meta-day"]) == (200, "tuesday")
    copy.bucket.failing = lambda _: 503
    copy.serve()
    later = copy.ask("/b/_SUCCESS")[2]
    assert (later["Last-Modified"], later["x-amz-meta-day"]) == (headers["Last-Modified"], "tuesday") and "Warning" in later


@pytest.mark.waits
def test_a_file_that_is_overwritten_in_place_is_never_mixed(copy: Copy, place: pathlib.Path) -> None:
    (place / "files").mkdir()
    small, large, rows = (place / "files" / name for name in ("small.csv", "large", "rows"))
    small.write_bytes(b"1" * 43)
    large.write_bytes(b"1" * (30 << 20))
    for path in (small, large):
        os.utime(path, (0, 1000))
    copy.serve("--bucket", f"b={place}/files")
    assert copy.ask("/b/small.csv")[1] == b"1" * 43
    small.write_bytes(b"2" * 703)
    assert copy.ask("/b/small.csv")[1] == b"2" * 703

    connection = http.client.HTTPConnection(copy.serving.address)
    connection.request("GET", "/b/large")
    answer = connection.getresponse()
    answer.read(1 << 20)
    with large.open("r+b") as file:
        file.write(b"2" * (30 << 20))
    with pytest.raises(http.client.IncompleteRead) as broken:
        answer.read()
    assert b"2" not in broken.value.partial

    # The earlier bytes are gone, so there is nothing to wait for, although the offsets repeat.
    with apart() as reader:
        for version in range(3):
            rows.write_bytes(parquet(version))
            time.sleep(FRESH)
            assert reader.submit(whole_query, copy.serving.address, "rows").result() == [version]


def test_files_whose_offsets_repeat_change_between_two_queries(copy: Copy, dice: random.Random) -> None:
    """Each value of a file is its version. A query that takes less than a second must get one version, without an
    error. A longer one may meet what it would meet at the bucket, but it too must not get a version that is too old."""

    def write(version: int) -> None:
        shards: dict[str, typing.Any] = {}
        zarr.create_array(shards, shape=(4000,), shards=(4000,), chunks=(1000,), dtype="i8", compressors=None, fill_value=-1)[:] = version
        feather = io.BytesIO()
        pyarrow.feather.write_feather(table(version), feather, compression="uncompressed", chunksize=2_000)
        bodies = {f"zarr/{key}": body.to_bytes() for key, body in shards.items()} | {"feather": feather.getvalue(), "parquet": parquet(version)}
        for key, body in bodies.items():
            copy.bucket.put(key, body)
        written.append(time.monotonic())

    written: list[float] = []
    write(0)
    copy.serve()
    assert all(copy.ask(f"/b/{key}")[0] == 200 for key in copy.bucket.keys)
    last, keys = int(SECONDS / 1.6), {"zarr": "zarr/c/0", "feather": "feather", "parquet": "parquet"}
    with apart(3) as readers:
        queries = {name: readers.submit(query_until, copy.serving.address, name, last) for name in keys}
        until(lambda: all(copy.bucket.count("HEAD", key) for key in keys.values()), "each reader has begun", 120)
        while len(written) <= last:
            time.sleep(dice.uniform(0.2, 3))
            write(len(written))
    for name, done in queries.items():
        for began, ended, found in done.result():
            least = sum(1 for at in written if at <= began - (10 if name == "parquet" else 2)) - 1
            is_one = isinstance(found, list) and len(set(found)) == 1
            assert found[0] >= least if is_one else ended - began >= 1, f"{name} got {found} in {ended - began} s, and the bucket had {least}"
        assert done.result()[-1][2][0] == last, name
