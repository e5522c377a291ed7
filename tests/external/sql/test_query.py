"""Queries with pyarrow and the Python client, stalled clients, and the scheduling of engine processes."""

import csv
import http.client
import io
import json
import os
import pathlib
import select
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import pyarrow
import pyarrow.parquet
import pytest

from hold import until
from query_client import ARROW, ENDLESS, ask, engines, rows, send
from stream_daemon import ADDRESS, Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "packaging/python"))
import loghold

ODD = 'a "b",\n=c; é🚚'
LARGE_SORT = "SELECT repeat('x', 1000) || n AS text FROM range(100000000) t(n) ORDER BY text"
# A megabyte comes before the row that fails.
BREAKING = "SELECT n, repeat('x', 100) AS pad, 1 // (n - 8500) AS q FROM range(9000) t(n)"


def test_pyarrow_reads_the_same_rows_from_arrow_and_parquet(daemon: Daemon) -> None:
    records = [{"id": 2**63 - 1, "text": ODD, "user": {"tags": ["a", None]}, "at": "2026-03-01T09:30:00Z"}, {"id": 2, "text": ""}, {"id": 3}]
    daemon.post("t", json.dumps(records).encode())
    sql, whole = 'SELECT id, text, "user", "at" FROM t', [dict.fromkeys(records[0]) | record for record in records]
    arrow = pyarrow.ipc.open_stream(ask(sql, Accept=ARROW)).read_all()
    assert arrow.drop_columns("at").to_pylist() == [{name: row[name] for name in ("id", "text", "user")} for row in whole]
    parquet = daemon.run("query", "-o", "parquet", sql).stdout.encode(errors="surrogateescape")
    assert pyarrow.parquet.read_table(io.BytesIO(parquet)).to_pylist() == arrow.to_pylist()


def test_the_python_client_sends_parameters_as_values(daemon: Daemon) -> None:
    sly = "x' OR '1'='1"
    daemon.post("t", json.dumps([{"n": 2**63 - 1, "text": sly, "at": "2026-03-01T09:30:00Z"}, {"n": 2, "text": "x"}]).encode())
    client = loghold.Client()
    assert client.query("SELECT n FROM t WHERE text = ? AND n > ?", sly, -1) == [{"n": 2**63 - 1}]
    assert client.query("SELECT text FROM t WHERE n = $n AND \"at\" < $before", n=2**63 - 1, before="2026-03-02") == [{"text": sly}]


def test_clients_that_do_not_read_count_against_the_budget(idle: Daemon) -> None:
    idle.serve("--memory", "256MiB")

    def reserved() -> int:
        return int(idle.open("/metrics").read().decode().partition('loghold_memory_reserved_bytes{use="answers"} ')[2].split()[0])

    with socket.socket() as idler:
        idler.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        idler.connect(("127.0.0.1", 9700))
        sql = "SELECT repeat('x', 5000000)"
        idler.sendall(f"POST /v1/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(sql)}\r\n\r\n{sql}".encode())
        assert idler.recv(12) == b"HTTP/1.1 200"
        assert rows("SELECT 1 AS n") == [{"n": 1}] and reserved() > 5_000_000
    until(lambda: reserved() == 0, "the memory is free")


def test_an_answer_that_breaks_off_never_looks_complete(daemon: Daemon) -> None:
    readers = {
        "*/*": lambda body: list(map(json.loads, body.splitlines())),
        "application/json": json.loads,
        "text/csv": lambda body: list(csv.reader(io.StringIO(body.decode()), strict=True)),
        ARROW: lambda body: pyarrow.ipc.open_stream(body).read_all(),
    }
    for kind, read in readers.items():
        with pytest.raises(http.client.IncompleteRead) as broken:
            ask(BREAKING, Accept=kind)
        # A proxy may end its own answer in an orderly way.
        with pytest.raises((ValueError, csv.Error, OSError)):
            read(broken.value.partial)
    for form in ("table", "raw", "csv", "jsonl"):
        assert "incomplete: " in (said := daemon.run("query", "-o", form, BREAKING, code=4).stderr) and "zero" in said
    with pytest.raises(loghold.Problem, match="incomplete: .*zero"):
        loghold.Client().query(BREAKING)


@pytest.mark.parametrize("left", ["", f"{'b' * 16} read=other"], ids=["removed", "narrowed"])
def test_a_query_ends_with_the_rights_of_its_token(idle: Daemon, left: str) -> None:
    admin, reader = ({"Authorization": f"Bearer {letter * 16}"} for letter in "ab")
    idle.serve("--http-token", idle.file("tokens", f"{'a' * 16}\n{'b' * 16} read=t\n".encode()))
    assert idle.process
    idle.post("t", b'{"n":1}', **admin)
    begun = send("SELECT repeat('x', 1000) FROM t, range(1000000)", **reader).getresponse()
    [busy] = engines(idle)
    assert begun.status == 200 and rows("SELECT n FROM t", **reader) == [{"n": 1}]
    [other] = set(engines(idle)) - {busy}
    os.kill(other, signal.SIGSTOP)
    until(lambda: all(") T " in stat.read_text() for stat in pathlib.Path(f"/proc/{other}/task").glob("*/stat")), "the engine stands still")
    waiting = send("SELECT n FROM t", **reader)
    with open(f"/proc/{other}/fd/0", "rb") as pipe:
        until(lambda: select.select([pipe], [], [], 0)[0], "the engine has the query")
    idle.file("tokens", f"{'a' * 16}\n{left}\n".encode())
    idle.process.send_signal(signal.SIGHUP)
    until(lambda: idle.open("/v1/streams/t/records", **reader).status in (401, 403), "the reload")
    os.kill(other, signal.SIGCONT)
    assert waiting.getresponse().status == 403
    with pytest.raises(http.client.IncompleteRead) as broken:
        begun.read()
    assert len(broken.value.partial) < 100 << 20, "only what was on its way has arrived"


def test_queries_leave_one_core_free_for_as_long_as_records_arrive(daemon: Daemon) -> None:
    allowed = frozenset(os.sched_getaffinity(0))
    if len(allowed) < 2:
        pytest.skip("it needs two cores")

    def narrowed() -> list[frozenset[int]]:
        """Returns the cores of those threads of the engines that do not have all."""
        threads = [int(thread) for engine in engines(daemon) for thread in os.listdir(f"/proc/{engine}/task")]
        return [cores for thread in threads if (cores := frozenset(os.sched_getaffinity(thread))) != allowed]

    def append_until_narrowed(threads: int) -> None:
        until(lambda: daemon.post("t", b'{"n":1}') and len(narrowed()) >= threads, "fewer cores")

    # Each engine has a thread that plans, and one at least that calculates.
    running = [send(ENDLESS), send(ENDLESS)]
    append_until_narrowed(4)
    assert len(set(narrowed())) == 1
    until(lambda: not narrowed(), "all cores")
    assert len(engines(daemon)) == 2
    append_until_narrowed(4)
    for query in running:
        query.close()


def test_appends_succeed_beside_queries_that_exhaust_memory_and_time(idle: Daemon) -> None:
    """`cargo xtask bench query --only appends` measures their latency."""
    idle.serve("--query-time", "2s", "--query-memory", "512MiB")
    appends = 0
    with ThreadPoolExecutor() as threads:
        statuses = [threads.submit(lambda sql: send(sql).getresponse().status, sql) for sql in (ENDLESS, LARGE_SORT)]
        while not all(status.done() for status in statuses):
            idle.post("t", b'{"n":1}')
            appends += 1
    assert {status.result() for status in statuses} <= {422, 504}
    assert appends > 1 and rows("SELECT count(*) AS n FROM t") == [{"n": appends}]
