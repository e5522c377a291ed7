"""Tests what a stream makes of the bodies that people and shippers send."""

import base64
import gzip
import json
import os
import pathlib
import shutil
import subprocess

import pytest
import zstandard

from hold import until
from served_log import ServedLog, served_log  # noqa: F401 - a fixture
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

RECORDS = [b'{"id":7,"total":19.90}', '{"id":8,"name":"Zoë"}'.encode()]
LINES = b"\n".join(RECORDS) + b"\n"
ARRAY = b"[" + b",".join(RECORDS) + b"]"
INDENTED = '[\r\n  {\r\n    "id": 7,\r\n    "total": 19.90\r\n  },\r\n  {\r\n    "id": 8, "name": "Zoë"\r\n  }\r\n]\r\n'.encode()
JSON, NDJSON = "application/json", "application/x-ndjson"
LIMIT = 16 << 20
TOKEN = "a-token-of-enough-letters"


def peak_bytes(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


def test_every_form_gives_the_same_records_under_every_usual_type(daemon: Daemon) -> None:
    forms = [LINES, ARRAY, INDENTED, b"".join(RECORDS), b"\xef\xbb\xbf" + LINES.replace(b"\n", b"\r\n\r\n"), gzip.compress(ARRAY)]
    types = [JSON, NDJSON, "text/plain; charset=utf-8", "application/x-www-form-urlencoded", ""]
    for form in forms:
        for kind in types:
            assert daemon.post("all", form, Content_Type=kind)["records"] == 2, (form, kind)
    assert daemon.records("all") == RECORDS * len(forms) * len(types)


def test_gzip_and_zstd_are_unpacked_however_much_they_grow(daemon: Daemon) -> None:
    daemon.post("small", gzip.compress(LINES[:9]) + gzip.compress(LINES[9:]), Content_Encoding="x-gzip")
    daemon.post("small", zstandard.compress(ARRAY), Content_Encoding="ZSTD", Content_Type=JSON)
    daemon.post("small", gzip.compress(b"\x00\n\xff"), Content_Encoding="gzip", Content_Type="application/octet-stream")
    assert daemon.records("small") == [*RECORDS, *RECORDS, b"\x00\n\xff"]
    assert daemon.post("large", zstandard.compress(LINES * 50_000), Content_Encoding="zstd")["records"] == 100_000


def test_text_csv_and_bytes_follow_their_types(daemon: Daemon) -> None:
    daemon.post("mixed", b"[INFO] up\r\n\nsecond\n", Content_Type="text/plain")
    daemon.post("mixed", b'{"a":1}\npanic\n', Content_Type="text/x-log")
    daemon.post("mixed", b"zip;total\r\n10115;19,99\r\n01067;\r\n", Content_Type="text/csv")
    daemon.post("mixed", gzip.compress(ARRAY, mtime=0), Content_Type="application/octet-stream")
    csv = [b'{"zip":"10115","total":19.99}', b'{"zip":"01067"}']
    assert daemon.records("mixed") == [b"[INFO] up", b"second", b'{"a":1}', b"panic", *csv, gzip.compress(ARRAY, mtime=0)]


def test_a_body_that_would_be_misread_is_refused_and_appends_nothing(daemon: Daemon) -> None:
    for body, headers, status, cause in [
        (LINES + b'{"id":', {"Content_Type": NDJSON}, 400, "line 3, column 7"),
        (ARRAY + b" x", {"Content_Type": "text/plain"}, 400, "found `x`"),
        (b"id=7&total=1", {"Content_Type": "application/x-www-form-urlencoded"}, 400, "line 1, column 1"),
        (gzip.compress(LINES)[:-3], {"Content_Encoding": "gzip"}, 400, "gzip"),
        (LINES, {"Content_Encoding": "zstd"}, 400, "zstd"),
        (LINES, {"Content_Encoding": "br"}, 415, "gzip, zstd"),
        (b"\x0a\x01x", {"Content_Type": "application/x-protobuf"}, 415, JSON),
        (b"--x\r\n", {"Content_Type": "multipart/form-data; boundary=x"}, 415, JSON),
    ]:
        assert cause in daemon.post("refused", body, status, **headers)["detail"]
    assert daemon.records("refused") == []


def test_a_body_that_unpacks_beyond_the_limit_is_refused_in_little_memory(daemon: Daemon) -> None:
    assert daemon.process
    bomb = gzip.compress(b" " * LIMIT) * 64
    for headers in ({"Content_Encoding": "gzip"}, {"Content_Type": JSON}):
        assert "16 MiB" in daemon.post("bomb", bomb, 413, **headers)["detail"]
    assert peak_bytes(daemon.process.pid) < 16 * LIMIT
    assert daemon.post("bomb", gzip.compress(b"{}".ljust(LIMIT)), Content_Encoding="gzip")["records"] == 1


def test_the_route_of_a_single_log_unpacks_but_cuts_as_it_always_has(log: ServedLog) -> None:
    operator = log.serve()
    operator.ask("/v1/log/records", 201, "POST", gzip.compress(b"a\n\n{b"), Content_Type=NDJSON, Content_Encoding="gzip")
    operator.ask("/v1/log/records", 201, "POST", zstandard.compress(INDENTED), Content_Type=JSON, Content_Encoding="zstd")
    operator.ask("/v1/log/records", 413, "POST", gzip.compress(b" " * (LIMIT + 1)), Content_Encoding="gzip")
    assert log.records("11..") == [b"a", b"", b"{b", INDENTED]


def test_the_token_may_be_the_password_or_the_user(idle: Daemon) -> None:
    idle.serve("--http", idle.address, "--http-token", idle.file("token", TOKEN.encode()))
    for pair, status in [(f"anybody:{TOKEN}", 201), (f"{TOKEN}:", 201), (f"{TOKEN}:wrong", 401), (":", 401)]:
        idle.post("guarded", LINES, status, Authorization=f"Basic {base64.b64encode(pair.encode()).decode()}")


@pytest.mark.parametrize("batches", ["", "batch-lines(50) batch-timeout(100)"])
def test_syslog_ng_delivers_each_event_as_a_record(daemon: Daemon, batches: str) -> None:
    # Its Debian package replaces the logger of the machine, so the tests do not install it.
    program = shutil.which("syslog-ng", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("syslog-ng is not installed: apt-get install syslog-ng-core syslog-ng-mod-http")
    events = daemon.file("events.log", b"".join(b'event "%d"\n' % number for number in range(120)))
    settings = f"""@version: 3.38
        log {{
            source {{ file("{events}" flags(no-parse)); }};
            destination {{ http(url("http://{daemon.address}/v1/streams/syslog/records") {batches} body("$(format-json message=$MESSAGE)")); }};
        }};"""
    own = [f"--{name}={daemon.place / name}" for name in ("persist-file", "pidfile", "control")]
    with subprocess.Popen([program, "--foreground", "--no-caps", "-f", daemon.file("syslog-ng.conf", settings.encode()), *own]) as shipper:
        try:
            until(lambda: len(daemon.records("syslog")) >= 120, "all events have come")
        finally:
            shipper.kill()
    assert [json.loads(record) for record in daemon.records("syslog")] == [{"message": f'event "{number}"'} for number in range(120)]
