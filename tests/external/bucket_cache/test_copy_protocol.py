"""Tests that the copy of a bucket answers as S3 does: lists with any prefix and delimiter, headers, versions and
markers of folders. A directory has to give the same lists."""

import datetime
import gzip
import itertools
import os
import pathlib
import typing
import urllib.parse
from collections.abc import Iterator

import botocore.exceptions
import pytest

from copy_readers import kind_of
from engines import client
from hold import until
from own_network import apart
from servers import Moto
from small_bucket import Copy, copy_of_a_bucket  # noqa: F401 - a fixture

KEYS = ["a b/c+d", "a%b", "a.b.c", "a/b/c", "a/b/d", "a/bb", "a0", "ba", "bar", "baz/é", "cab", "n#1", "x&y<z"]


@pytest.fixture
def s3(copy: Copy) -> Iterator[typing.Any]:
    """Gives moto, in the daemon's network."""
    server = Moto()
    yield server.client()
    server.close()


def pages(stored: typing.Any, call: str, size: int, **asked: str) -> list[list[str]]:
    """Returns the lines of each page of a list. A group has `…` after it."""
    found = []
    for page in stored.get_paginator(call).paginate(Bucket="b", PaginationConfig={"PageSize": size}, **asked):
        assert all(page[name] == value for name, value in asked.items() if value and name in ("Prefix", "Delimiter", "StartAfter")), page
        found.append(sorted([each["Key"] for each in page.get("Contents", [])] + [each["Prefix"] + "…" for each in page.get("CommonPrefixes", [])]))
    return found


def expected(prefix: str, delimiter: str, after: str) -> list[str]:
    parts = [key.removeprefix(prefix).partition(delimiter or "\0") for key in KEYS if key.startswith(prefix) and key > after]
    return list(dict.fromkeys(prefix + start + found + ("…" if found else "") for start, found, _ in parts))


@pytest.mark.parametrize("kind", ["bucket", "folder", "directory"])
def test_lists_have_any_prefix_and_delimiter(copy: Copy, place: pathlib.Path, kind: str) -> None:
    for key in KEYS:
        copy.bucket.put(f"in/{key}" if kind == "folder" else key, b"x")
        (place / "files" / key).parent.mkdir(parents=True, exist_ok=True)
        (place / "files" / key).write_bytes(b"x")
    if kind == "folder":
        for key in ("in0", "im"):
            copy.bucket.put(key, b"")
    copy.serve("--bucket", {"bucket": "b", "folder": "b=s3://b/in", "directory": f"b={place}/files"}[kind])
    stored = client(copy.serving.address)
    for prefix, delimiter in itertools.product(["", "a", "a/", "a/b", "ba", "none/", "\n"], ["", "/", "a", ".", "%", " ", "\n", "b/"]):
        for call, size, after in [("list_objects_v2", 2, ""), ("list_objects", 1, ""), ("list_objects_v2", 99, "a0")]:
            start = "Marker" if call == "list_objects" else "StartAfter"
            lines = expected(prefix, delimiter, after)
            wanted = [sorted(lines[at : at + size]) for at in range(0, len(lines), size)] or [[]]
            assert pages(stored, call, size, Prefix=prefix, Delimiter=delimiter, **{start: after}) == wanted, (prefix, delimiter, call)
    if kind == "folder":
        copy.bucket.put("in/", b"")
        assert pages(stored, "list_objects", 1) == [[key] for key in KEYS], "the marker of the folder itself has no key"
    assert pages(stored, "list_objects_v2", 1, StartAfter="cab") == [["n#1"], ["x&y<z"]]
    assert all(stored.get_object(Bucket="b", Key=key)["Body"].read() == b"x" for key in KEYS)


def test_stored_headers_come_through_with_their_bytes(copy: Copy, s3: typing.Any) -> None:
    expires = datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)
    stored = {"ContentType": "text/html", "ContentEncoding": "gzip", "CacheControl": "max-age=9", "ContentLanguage": "de", "Metadata": {"a": "1", "empty": ""}}
    s3.create_bucket(Bucket="headers")
    s3.put_object(Bucket="headers", Key="a", Body=(body := gzip.compress(b"1,2")), Expires=expires, StorageClass="STANDARD_IA", **stored)
    copy.serve("--source", s3.meta.endpoint_url, "--bucket", "headers")
    ours = client(copy.serving.address)
    for call in (ours.head_object, ours.get_object, ours.get_object):
        found = call(Bucket="headers", Key="a")
        assert {name: found[name] for name in stored} == stored and found["Expires"] == expires
    assert found["Body"].read() == body and found["ResponseMetadata"]["HTTPHeaders"]["content-security-policy"] == "sandbox"
    assert ours.list_objects_v2(Bucket="headers")["Contents"][0]["StorageClass"] == "STANDARD_IA"

    odd = {"Content-Disposition": 'attachment; filename="Übersicht.csv"'.encode().decode("latin-1"), "x-amz-meta-city": "Köln"}
    copy.bucket.put("odd", b"x", **odd)
    copy.serve()
    for method in ("GET", "HEAD"):
        status, _, headers = copy.ask("/b/odd", method)
        assert (status, {name: headers[name] for name in odd}) == (200, odd)


def test_versions_are_those_of_the_bucket(copy: Copy, s3: typing.Any) -> None:
    for name in ("versions", "no-versions"):
        s3.create_bucket(Bucket=name)
        s3.put_object(Bucket=name, Key="a", Body=b"null")
    s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
    bodies = {"null": b"null"} | {s3.put_object(Bucket="versions", Key="a", Body=body)["VersionId"]: body for body in (b"first", b"second")}
    copy.serve("--source", s3.meta.endpoint_url, "--bucket", "versions", "--bucket", "no-versions", "--bucket", "missing")
    ours = client(copy.serving.address)
    assert [ours.get_object(Bucket="versions", Key="a")["VersionId"] for _ in range(2)] == [list(bodies)[-1]] * 2
    for version, body in bodies.items():
        assert ours.get_object(Bucket="versions", Key="a", VersionId=version, Range="bytes=1-")["Body"].read() == body[1:]
    assert "Status" not in ours.get_bucket_versioning(Bucket="no-versions")
    for call, said in [
        (lambda: ours.get_bucket_versioning(Bucket="versions"), "are versioned"),
        (lambda: ours.get_object(Bucket="versions", Key="a", VersionId="none"), "NoSuchVersion"),
        (lambda: ours.get_object(Bucket="missing", Key="a"), "NoSuchBucket"),
    ]:
        with pytest.raises(botocore.exceptions.ClientError, match=said):
            call()
    until(lambda: copy.ask("/missing", "HEAD")[0] == 404, "the bucket says in time that it does not exist")


@pytest.mark.parametrize("is_directory", [False, True])
def test_an_empty_folder_is_found(copy: Copy, place: pathlib.Path, is_directory: bool) -> None:
    copy.bucket.put("empty/", b"")
    (place / "files/empty").mkdir(parents=True)
    copy.serve(*(["--bucket", f"b={place}/files"] if is_directory else []))
    with apart() as reader:
        assert list(reader.map(kind_of, [copy.serving.address] * 2, ["b/empty", "b/none"])) == ["Directory", "NotFound"]
    assert copy.ask("/b/empty/")[:2] == (200, b"") and copy.listed("prefix=empty/&delimiter=/") == ["empty/"]


def test_a_directory_serves_any_name_and_survives_its_links(copy: Copy, place: pathlib.Path) -> None:
    names = sorted(["a/b", "a%09b", "a\tb", "line\nbreak/c", "part#12", " blank ", "?*\\"])
    for name in names:
        (place / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        (place / "files" / name).write_text(name)
    for link, target in [("a/loop", ".."), ("self", "self"), ("nowhere", "none"), ("z", "a/b")]:
        (place / "files" / link).symlink_to(target)
    os.mkfifo(place / "files/pipe")
    (place / "files" / os.fsdecode(b"\xff")).touch()
    copy.serve("--bucket", f"b={place}/files")
    assert sum(pages(client(copy.serving.address), "list_objects_v2", 3), []) == [*names, "z"]  # noqa: RUF017
    assert [copy.ask("/b/" + urllib.parse.quote(name))[1].decode() for name in [*names, "z"]] == [*names, "a/b"]
    assert {copy.ask(f"/b/{name}")[0] for name in ("self", "nowhere", "pipe", "a", "a/b/c", "a/../z", "%00")} == {404}
    until(lambda: "not UTF-8" in copy.serving.running.said(), "the name that is left out is printed")
    (place / "files").rename(place / "elsewhere")
    assert [copy.ask(path)[0] for path in ("/b?list-type=2", "/b/never-read")] == [503, 503], "a missing directory is not an empty one"


def test_a_stale_condition_counts_before_a_range_beyond_the_end(copy: Copy) -> None:
    copy.bucket.put("a", b"0123456789")
    copy.serve()
    assert copy.ask("/b/a", Range="bytes=99-", If_Range='"old"')[:2] == (200, b"0123456789")
    assert (copy.ask("/b/a", Range="bytes=99-", If_Match='"old"')[0], copy.ask("/b/a", Range="bytes=99-")[0]) == (412, 416)
