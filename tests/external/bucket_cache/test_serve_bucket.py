"""Tests that a served bucket shows the content of the original: replaced files, odd keys, conditions, signed
addresses and outages. Also counts the requests."""

import http.client
import http.server
import os
import pathlib
import threading
import time
import urllib.error
import urllib.request

import boto3
import botocore.config
import pyarrow
import pyarrow.compute
import pyarrow.dataset
import pyarrow.fs
import pyarrow.parquet
import pytest

from chunks_page import browser, opened
from engines import client
from hold import Hold, until
from servers import ACCESS_KEY, REGION, SECRET_KEY
from serving import Operator, Serving, expect

__all__ = ["browser"]


class Bucket:
    """A proxy for an S3 server that counts requests. It can be slow, silent or away."""

    def __init__(self, endpoint):
        behind, self.requests, self.seconds, self.is_silent = endpoint.removeprefix("http://"), [], 0, False
        self.is_away, self.tag = False, None
        bucket = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def do_GET(self):
                if bucket.is_away:
                    self.close_connection = True
                    return
                bucket.requests.append((self.command, self.path))
                time.sleep(bucket.seconds)
                while bucket.is_silent:
                    time.sleep(0.05)
                connection = http.client.HTTPConnection(behind)
                connection.request(self.command, self.path, headers=dict(self.headers))
                answer = connection.getresponse()
                body = answer.read()
                self.send_response(answer.status)
                for name, value in answer.getheaders():
                    if name.lower() not in ("connection", "date", "server", "transfer-encoding"):
                        self.send_header(name, bucket.tag if name.lower() == "etag" and bucket.tag is not None else value)
                self.end_headers()
                self.wfile.write(body)
                connection.close()

            do_HEAD = do_GET

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.handle_error = lambda *_: None
        self._server.daemon_threads = True
        self.endpoint = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def count(self, method="GET", part=""):
        return sum(1 for asked, path in self.requests if asked == method and part in path)

    def close(self):
        self.is_silent, self.is_away = False, True
        self._server.shutdown()
        self._server.server_close()


@pytest.fixture
def bucket(request):
    """Proxies the S3 server that the test uses."""
    bucket = Bucket(request.getfixturevalue("minio" if "minio" in request.fixturenames else "moto").endpoint)
    yield bucket
    bucket.close()


VARIABLES = {"AWS_ALLOW_HTTP": "true", "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": REGION}


@pytest.fixture
def serve(binary, place, bucket):
    started = []

    def start(*words):
        hold = Hold(binary, place / "data", VARIABLES)
        started.append(Serving(hold, None, "--source", bucket.endpoint, *words))
        return started[-1]

    yield start
    for serving in started:
        serving.stop()


def answer(address, path, method="GET", **headers):
    connection = http.client.HTTPConnection(address)
    connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
    found = connection.getresponse()
    return found.status, dict(found.getheaders()), found.read()


def write_ids(path, ids):
    path.parent.mkdir(parents=True, exist_ok=True)
    pyarrow.parquet.write_table(pyarrow.table({"id": list(ids)}), path)


def test_rows_that_move_between_files_count_once(moto, serve, place, bucket):
    write_ids(place / "files/current.parquet", range(50_000))
    moto.upload("rows", place / "files")
    serving = serve("--bucket", "rows")
    files = pyarrow.fs.S3FileSystem(endpoint_override=serving.address, scheme="http", region=REGION, anonymous=True)

    def rows():
        ids = pyarrow.dataset.dataset("rows", filesystem=files).to_table()["id"]
        return len(ids), len(ids.unique())

    assert rows() == (50_000, 50_000)
    for step in range(1, 6):
        for name, ids in [("archive", range(step * 5_000)), ("current", range(step * 5_000, 50_000))]:
            write_ids(place / f"files/{name}.parquet", ids)
            moto.put("rows", f"{name}.parquet", (place / f"files/{name}.parquet").read_bytes())
        assert rows() == (50_000, 50_000), "the writer has finished"


@pytest.mark.prove(part="timers")
def test_a_column_that_nobody_read_before_is_read_after_a_replacement(moto, serve, place, bucket):
    def write(version, rows):
        values = pyarrow.array(range(rows))
        columns = {name: pyarrow.compute.add(values, version) for name in "abcdefgh"}
        pyarrow.parquet.write_table(pyarrow.table(columns), place / "a.parquet", compression="none", use_dictionary=False)
        moto.put("columns", "a.parquet", (place / "a.parquet").read_bytes())

    (place / "empty").mkdir()
    moto.upload("columns", place / "empty")
    # Larger than a file that is fetched as a whole.
    write(1, 100_000)
    serving = serve("--bucket", "columns")
    files = pyarrow.fs.S3FileSystem(endpoint_override=serving.address, scheme="http", region=REGION, anonymous=True)
    read = lambda column: pyarrow.parquet.read_table("columns/a.parquet", columns=[column], filesystem=files)[column][0].as_py()  # noqa: E731
    assert read("a") == 1
    write(2, 100_001)
    time.sleep(2)
    assert (read("b"), read("a"), read("c")) == (2, 2, 2)


def test_odd_keys_hide_no_others(moto, serve, place, bucket):
    (place / "empty").mkdir()
    moto.upload("odd", place / "empty")
    for key in ["d/ok.parquet", "d/", "d//x", "/cost/report", "./a", "tab\there"]:
        moto.put("odd", key, b"" if key.endswith("/") else b"bytes")
    serving = serve("--bucket", "odd")
    found = client(serving.address).list_objects_v2(Bucket="odd")["Contents"]
    assert [(each["Key"], each["Size"]) for each in found] == [("d/", 0), ("d/ok.parquet", 5)]
    until(lambda: "not plain paths" in serving.running.said(), "a key that is left out is printed")
    folders = client(serving.address).list_objects_v2(Bucket="odd", Delimiter="/")["CommonPrefixes"]
    assert [each["Prefix"] for each in folders] == ["d/"]


@pytest.mark.prove(part="large cases")
def test_a_list_costs_as_many_requests_as_it_has_pages(minio, serve, place, bucket):
    folder = place / "files/folder"
    folder.mkdir(parents=True)
    for number in range(2_500):
        (folder / f"{number:05}").write_bytes(b"")
    minio.upload("many", place / "files")
    serving = serve("--bucket", "many")
    until(lambda: bucket.count(part="list-type=2") == 1, "the bucket is asked at the start")
    for options in ({}, {"Delimiter": "/"}):
        # On a busy machine the program may ask in between whether the bucket answers, without a prefix.
        before = bucket.count(part="prefix=folder")
        pages = client(serving.address).get_paginator("list_objects_v2").paginate(Bucket="many", Prefix="folder/", **options)
        keys = [each["Key"] for page in pages for each in page["Contents"]]
        assert keys == [f"folder/{number:05}" for number in range(2_500)]
        assert bucket.count(part="prefix=folder") - before == 3, options


def test_errors_say_what_they_are(binary, serve, place, bucket):
    serving = serve("--bucket", "mistyped", "--bucket", "other=s3://mistyped-too")
    status, headers, body = answer(serving.address, "/mistyped?list-type=2")
    assert status == 404 and b"<Code>NoSuchBucket</Code>" in body and headers["x-amz-request-id"].encode() in body
    status, _, body = answer(serving.address, "/mistyped/a", "PUT")
    assert status == 403 and b"this endpoint is read-only" in body
    hold = Hold(binary, place / "data")
    until(lambda: len(hold.run("status", "-o", "json").json()["troubles"]) == 2, "the status has both")
    assert {each["code"] for each in hold.run("status", "-o", "json").json()["troubles"]} == {"bucket_refuses"}


@pytest.mark.parametrize("version", ["s3", "s3v4"])
@pytest.mark.parametrize("has_keys", [False, True])
def test_signed_addresses_work_as_clients_make_them(moto, serve, place, bucket, version, has_keys):
    (place / "files").mkdir()
    (place / "files/a b.csv").write_bytes(b"1,2\n")
    moto.upload("signed", place / "files")
    (place / "keys").write_text("reader:secret\n")
    (place / "keys").chmod(0o600)
    serving = serve("--bucket", "signed", *(["--keys", str(place / "keys")] if has_keys else []))
    session = boto3.client(
        "s3",
        endpoint_url=f"http://{serving.address}",
        region_name=REGION,
        aws_access_key_id="reader",
        aws_secret_access_key="secret",
        config=botocore.config.Config(signature_version=version, s3={"addressing_style": "path"}),
    )
    shown = {"ResponseContentDisposition": 'attachment; filename="b.csv"'}
    address = session.generate_presigned_url("get_object", {"Bucket": "signed", "Key": "a b.csv", **shown}, 60)
    with urllib.request.urlopen(address) as found:
        assert (found.read(), found.headers["Content-Disposition"]) == (b"1,2\n", 'attachment; filename="b.csv"')
    if has_keys:
        with pytest.raises(urllib.error.HTTPError, match="403"):
            urllib.request.urlopen(address.replace("b.csv?", "c.csv?"))


def test_conditions_and_ranges_are_those_of_s3(moto, serve, place, bucket):
    (place / "files").mkdir()
    (place / "files/a").write_bytes(b"0123456789")
    (place / "files/empty").write_bytes(b"")
    moto.upload("conditions", place / "files")
    address = serve("--bucket", "conditions").address
    old, new = "Wed, 01 Jan 2020 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
    tag = answer(address, "/conditions/a")[1]["etag"]
    for path, headers, status, body in [
        ("a", {"If_Unmodified_Since": old}, 412, None),
        ("a", {"If_Unmodified_Since": old, "If_Match": tag}, 200, b"0123456789"),
        ("a", {"If_Modified_Since": new}, 304, b""),
        ("a", {"If_None_Match": tag}, 304, b""),
        ("a", {"Range": "bytes=-3"}, 206, b"789"),
        ("a", {"Range": "bytes=-0"}, 416, None),
        ("a", {"Range": "bytes=10-"}, 416, None),
        ("empty", {"Range": "bytes=-3"}, 416, None),
        ("a?partNumber=1", {}, 206, b"0123456789"),
        ("empty?partNumber=1", {}, 200, b""),
        ("a?versionId=null", {}, 200, b"0123456789"),
        ("a?partNumber=2", {}, 416, None),
        ("a?acl", {}, 501, None),
    ]:
        found = answer(address, f"/conditions/{path}", **headers)
        assert found[0] == status and body in (None, found[2]), (path, headers, found)
    assert answer(address, "/conditions/a", "HEAD", Range="bytes=0-3")[1]["content-length"] == "4"


@pytest.mark.parametrize("tag", ["", '""'])
def test_an_empty_tag_tells_no_versions_apart(minio, serve, place, bucket, tag, dice):
    name, bucket.tag = f"untagged{len(tag)}", tag
    (place / "files").mkdir()
    address = serve("--bucket", name).address
    # The object is replaced with the same size, and then grows beyond all ranges that it had.
    for content in (b"first", b"other", dice.randbytes(100_000), dice.randbytes(5 << 20)):
        (place / "files/a").write_bytes(content)
        minio.upload(name, place / "files")
        last, before = len(content) - 2, bucket.count(part=f"/{name}/a")
        assert answer(address, f"/{name}/a", Range=f"bytes={last}-")[2] == content[last:]
        assert answer(address, f"/{name}/a")[2] == content
        assert answer(address, f"/{name}/a", "HEAD")[1]["content-length"] == str(len(content))
        assert answer(address, f"/{name}/a", Range="bytes=-3")[2] == content[-3:]
        assert answer(address, f"/{name}/a", Range="bytes=1-3")[2] == content[1:4]
        assert bucket.count(part=f"/{name}/a") - before == 4, "each request goes to the bucket once"
    files = pyarrow.fs.S3FileSystem(endpoint_override=address, scheme="http", region=REGION, anonymous=True)
    for ids in (range(50_000), range(50_000, 100_000)):
        write_ids(place / "files/a", ids)
        minio.upload(name, place / "files")
        assert pyarrow.parquet.read_table(f"{name}/a", filesystem=files)["id"].to_pylist() == list(ids)


def test_an_outage_is_survived_over_a_restart_and_can_be_seen(binary, moto, serve, place, bucket, browser):
    write_ids(place / "files/t/d=1/a.parquet", range(1_000))
    moto.upload("away", place / "files")
    words = ["--bucket", "away", "--http", "127.0.0.1:0"]
    serving = serve(*words)

    def rows(address):
        files = pyarrow.fs.S3FileSystem(endpoint_override=address, scheme="http", region=REGION, anonymous=True)
        return pyarrow.dataset.dataset("away/t/", filesystem=files).count_rows()

    assert rows(serving.address) == 1_000
    _, headers, _ = answer(serving.address, "/away?list-type=2&prefix=t")
    assert "warning" not in headers
    bucket.close()
    assert rows(serving.address) == 1_000, "it refuses connections"
    _, headers, _ = answer(serving.address, "/away?list-type=2&prefix=t")
    assert headers["warning"].startswith("110") and int(headers["age"]) < 600
    hold = Hold(binary, place / "data")
    operator = Operator(serving)
    operator.page = opened(browser, serving)
    expect(hold, operator, "bucket_away")
    serving.stop()
    assert rows(serve(*words).address) == 1_000, "after a restart"


@pytest.mark.prove(part="wall times")
def test_a_silent_bucket_ends_a_request_and_a_slow_one_is_not_away(moto, serve, place, bucket):
    (place / "files/csv").mkdir(parents=True)
    (place / "files/csv/a").write_bytes(b"a")
    moto.upload("slow", place / "files")
    address = serve("--bucket", "slow").address
    assert answer(address, "/slow?list-type=2&prefix=csv/")[2].count(b"<Key>") == 1
    moto.put("slow", "csv/b", b"b")
    bucket.seconds = 6
    assert answer(address, "/slow?list-type=2&prefix=csv/")[2].count(b"<Key>") == 2
    bucket.seconds, bucket.is_silent = 0, True
    began = time.monotonic()
    status, _, body = answer(address, "/slow/csv/never-asked-for")
    assert status == 503 and time.monotonic() - began < 60, body


@pytest.mark.prove(part="timers")
def test_small_files_cost_one_request_each(minio, serve, place, bucket):
    for number in range(20):
        write_ids(place / f"files/{number}.parquet", range(number, 100))
    minio.upload("small", place / "files")
    address = serve("--bucket", "small").address
    stored = client(address)
    keys = [each["Key"] for each in stored.list_objects_v2(Bucket="small")["Contents"]]
    for _ in range(2):
        before = len(bucket.requests)
        time.sleep(2.1)
        for key in keys:
            assert stored.get_object(Bucket="small", Key=key)["Body"].read() == (place / "files" / key).read_bytes()
        assert len(bucket.requests) - before == len(keys)


def room_taken(pid):
    """Returns the bytes on disk of all cache files that a process has open, including deleted ones."""
    taken = {}
    for handle in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        try:
            path, stat = os.readlink(handle), handle.stat()
        except FileNotFoundError:
            continue
        if "/.objects/" in path:
            taken[stat.st_ino] = stat.st_blocks * 512
    return sum(taken.values())


def test_the_cache_takes_no_more_room_than_it_may(moto, serve, place, bucket):
    (place / "files").mkdir()
    bodies = {str(number): bytes([number]) * (5 << 20) for number in range(12)}
    for key, body in bodies.items():
        (place / "files" / key).write_bytes(body)
    moto.upload("room", place / "files")
    serving = serve("--bucket", "room", "--cache-size", "20MiB")
    stored = client(serving.address)
    for key, body in [*bodies.items(), *bodies.items()]:
        assert stored.get_object(Bucket="room", Key=key)["Body"].read() == body
        assert room_taken(serving.running.process.pid) <= 21 << 20
