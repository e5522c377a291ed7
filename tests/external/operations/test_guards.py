"""No client can exhaust the server's memory or connections."""

import concurrent.futures
import resource
import socket

from streaming import Streaming, streaming  # noqa: F401 - a fixture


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
