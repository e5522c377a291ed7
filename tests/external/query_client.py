"""A client of `/v1/query`."""

import http.client
import json
import pathlib
from typing import Any

from stream_daemon import ADDRESS, Daemon

ARROW = "application/vnd.apache.arrow.stream"
ENDLESS = "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9"


def send(sql: str | dict[str, Any], **headers: str) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(ADDRESS, timeout=120)
    connection.request("POST", "/v1/query", (sql if isinstance(sql, str) else json.dumps(sql)).encode(), headers)
    return connection


def ask(sql: str | dict[str, Any], status: int = 200, **headers: str) -> bytes:
    answer = send(sql, **headers).getresponse()
    body = answer.read()
    assert answer.status == status, (sql, body)
    return body


def rows(sql: str | dict[str, Any], **headers: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in ask(sql, **headers).splitlines()]


def engines(daemon: Daemon) -> list[int]:
    """Returns the living children of the daemon."""
    assert daemon.process
    found = []
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        try:
            state, parent = stat.read_text().rpartition(")")[2].split()[:2]
        except OSError:
            continue
        found += [int(stat.parent.name)] if int(parent) == daemon.process.pid and state != "Z" else []
    return found
