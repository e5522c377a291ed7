"""No client can use up the daemon's memory or its connections, or do more than its token allows."""

import base64
import concurrent.futures
import http.client
import resource
import signal
import socket

import pytest

from hold import until
from streaming import Streaming, streaming  # noqa: F401 - a fixture

APPEND, READ, ALL = ("a" * 16, "r" * 16, "0" * 16)


def test_200_large_uploads_at_once_pass_or_are_asked_to_come_again(stream: Streaming) -> None:
    pid = stream.serve_alone("--log", stream.log).running.process.pid
    resource.prlimit(pid, resource.RLIMIT_DATA, (512 << 20, 512 << 20))
    body = b"x" * 15_000_000

    def upload(_: int) -> tuple[int, str | None]:
        answer = stream.operator.open("/v1/log/records?durability=os", "POST", body)
        return answer.status, answer.headers["Retry-After"]

    with concurrent.futures.ThreadPoolExecutor(200) as pool:
        uploads = pool.map(upload, range(200))
        stream.post({"small": "does not wait behind them"})
        answers = list(uploads)
    assert set(answers) <= {(201, None), (503, "1")} and (201, None) in answers
    assert stream.operator.ask("/v1/log")["last"] == answers.count((201, None)) + 1
    assert stream.operator.ask("/v1/log/records", 413, "POST", b"1\n" * (8 << 20), Content_Type="application/x-ndjson")["code"] == "too_large"


def test_a_body_that_is_too_long_is_refused_before_it_is_sent(stream: Streaming) -> None:
    stream.serve_alone("--log", stream.log)
    host, port = stream.operator.address.split(":")
    with socket.create_connection((host, int(port)), 20) as connection:
        connection.sendall(b"POST /v1/log/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000000\r\nExpect: 100-continue\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.1 413")


def test_idle_connections_do_not_keep_others_out(stream: Streaming) -> None:
    program, stream.hold.binary = stream.hold.binary, stream.place / "limited"
    stream.hold.binary.write_text(f'#!/bin/sh\nulimit -n 256\nexec {program} "$@"\n')
    stream.hold.binary.chmod(0o755)
    stream.serve_alone("--log", stream.log)
    host, port = stream.operator.address.split(":")
    idle = [socket.create_connection((host, int(port)), 20) for _ in range(280)]
    try:
        assert stream.operator.ask("/livez") == "ok\n"
        stream.post({"n": 1})
    finally:
        for connection in idle:
            connection.close()


def test_a_token_allows_only_its_scopes_and_each_destructive_call_leaves_a_line(stream: Streaming) -> None:
    (stream.place / "tokens").write_text(f"# producers\n{APPEND} append\n{READ} read\n{ALL}\n")
    stream.write_plan()
    stream.serve("--http-token", stream.place / "tokens", "--quiet")

    def status(token: str, method: str, path: str) -> int:
        body = "{}" if (method, path) == ("POST", "/v1/log/records") else None
        return int(stream.operator.open(path, method, body, Authorization=f"Bearer {token}").status)

    calls = [
        ("POST", "/v1/log/records", [201, 403, 201]),
        ("GET", "/metrics", [403, 200, 200]),
        ("PUT", "/v1/log/consumers/mine?position=1", [403, 200, 200]),
        ("PUT", "/v1/log/consumers/sealer?position=0", [403, 403, 200]),
        ("DELETE", "/v1/log/consumers/mine", [403, 403, 200]),
        ("POST", "/v1/log/truncate?last=0", [403, 403, 200]),
    ]
    assert [(method, path, [status(token, method, path) for token in (APPEND, READ, ALL)]) for method, path, _ in calls] == calls
    stream.post({"n": 1}, Authorization="Basic " + base64.b64encode(f"shipper:{APPEND}".encode()).decode())
    until(lambda: "POST /v1/log/truncate?last=0: done" in stream.said(), "the truncate is said")
    assert "DELETE /v1/log/consumers/mine: refused (no_scope)" in stream.said()
    described = stream.operator.ask("/openapi.json", Authorization=f"Bearer {READ}")["paths"]
    assert described["/v1/log/trim"]["post"]["security"][1] == {"token": ["administer"]}


def test_a_token_that_is_removed_gets_no_more_records_on_an_open_stream(stream: Streaming) -> None:
    (stream.place / "tokens").write_text(f"{READ} read\n{ALL}\n")
    stream.serve_alone("--log", stream.log, "--http-token", stream.place / "tokens")
    stream.post({"n": 1}, Authorization=f"Bearer {ALL}")
    removed, kept = (stream.operator.open("/v1/log/records?follow&from=1", Authorization=f"Bearer {token}") for token in (READ, ALL))
    assert removed.readline() == kept.readline() != b""
    (stream.place / "tokens").write_text(ALL)
    stream.serving.running.signal(signal.SIGHUP)
    until(lambda: "read again" in stream.said(), "the reload")
    stream.post({"n": 2}, Authorization=f"Bearer {ALL}")
    assert kept.readline()
    with pytest.raises(http.client.IncompleteRead) as broken:
        removed.read()
    assert not broken.value.partial.strip()
