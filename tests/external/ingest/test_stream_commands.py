"""Tests `append`, `tail`, `streams`, `stream` and `sql`, and the streams of the Python client."""

import datetime
import json
import os
import pathlib
import pickle
import pty
import select
import signal
import subprocess
import sys
import typing

import pytest

from faulty_proxy import proxy
from hold import RUN_SECONDS_MAX, WAIT_SECONDS_MAX
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "packaging/python"))
import loghold  # noqa: E402 - the client of this checkout

RECORDS = [b'{"id":7,"total":19.90}', '{"id":8,"name":"Zoë"}'.encode()]
LINES = b"\n".join(RECORDS) + b"\n"
TOKEN = "a-token-of-enough-letters"


def peak_bytes(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


def numbered(numbers: range) -> bytes:
    return b"".join(b'{"n":%d}\n' % number for number in numbers)


def next_line(command: subprocess.Popen[bytes]) -> bytes:
    assert command.stdout and select.select([command.stdout], [], [], WAIT_SECONDS_MAX)[0], "no line has come"
    return command.stdout.readline()


def of_stream(daemon: Daemon, name: str, expression: str) -> typing.Any:
    """Evaluates it in a process of its own, because the threads of an engine stay in the network in which they began."""
    program = f"import loghold, pickle, sys; stream = loghold.Client({daemon.address!r}).stream({name!r}); pickle.dump({expression}, sys.stdout.buffer)"
    variables = daemon.environment | {"PYTHONPATH": str(pathlib.Path(loghold.__file__).parents[1])}
    return pickle.loads(subprocess.check_output([sys.executable, "-c", program], env=variables, timeout=RUN_SECONDS_MAX))


@pytest.mark.prove(part="large cases")
def test_a_large_array_is_appended_in_little_memory(daemon: Daemon) -> None:
    append, element = daemon.start("append", "large"), b'{"text":"%s"},' % (b"x" * 10_000)
    with open(append.stdin.fileno(), "wb", closefd=False) as pipe:
        pipe.writelines([b"[", *[element] * 20_000])
    assert peak_bytes(append.pid) < 100 << 20
    assert append.communicate(b"{}]", WAIT_SECONDS_MAX)[0] == b"appended 20001 records to large\n"


def test_a_batch_whose_answer_is_lost_is_stored_once(daemon: Daemon) -> None:
    # The first two requests ask whether the daemon is there, and for the table's columns.
    faults: list[int | str] = [404, 404, 503, 502]
    with proxy(daemon.address, faults) as address:
        assert "; retrying" in daemon.run("append", "once", "--server", address, stdin=LINES).stderr
    assert not faults and daemon.records("once") == RECORDS
    with proxy(daemon.address, [404, 404, 502]) as address:
        said = daemon.run("append", "once", "--server", address, "--patience", "0s", stdin=RECORDS[0], code=1).stderr
    assert "the next 1 may have been appended" in said


def test_append_and_tail_go_on_after_a_kill_of_the_daemon(daemon: Daemon) -> None:
    daemon.post("s", numbered(range(1)))
    append, tail = daemon.start("append", "s"), daemon.start("tail", "-f", "s")
    append.stdin.write(numbered(range(1, 2)))
    assert next_line(tail) + next_line(tail) == numbered(range(2))
    daemon.kill()
    append.stdin.write(numbered(range(2, 3)))
    daemon.serve()
    assert next_line(tail) == numbered(range(2, 3))
    assert append.communicate(timeout=WAIT_SECONDS_MAX)[0] == b"appended 2 records to s\n"
    tail.send_signal(signal.SIGINT)
    assert tail.communicate(timeout=WAIT_SECONDS_MAX)[0] == b"" and tail.returncode == 130
    assert len(daemon.records("s")) == 3


def test_without_a_daemon_a_command_says_how_to_start_one(idle: Daemon) -> None:
    commands = [idle.start(*words) for words in (["append", "s"], ["tail", "s"], ["streams"], ["stream", "show", "s"], ["sql", "FROM s"])]
    for command in commands:
        assert b"loghold serve DIR" in command.communicate(timeout=WAIT_SECONDS_MAX)[1] and command.returncode == 1


def test_python_takes_the_token_from_a_file(idle: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens = idle.file("tokens", f"only-appends-and-no-more append\n{TOKEN}\n".encode())
    idle.serve("--http", "9701", "--http-token", tokens)
    idle.environment["LOGHOLD_HTTP"] = "9701"
    monkeypatch.setenv("LOGHOLD_HTTP_TOKEN_FILE", str(tokens))
    loghold.Client("127.0.0.1:9701").stream("s").append({"id": 9})
    assert json.loads(idle.run("tail", "s", "-n", "1", "--token-file", tokens).stdout) == {"id": 9}


def test_rm_removes_a_stream_only_if_that_is_confirmed(daemon: Daemon) -> None:
    daemon.post("a", LINES)
    daemon.post("b", LINES)
    assert "--yes" in daemon.run("stream", "rm", "a", stdin=b"y\n", code=2).stderr
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb"), open(terminal, "rb") as stdin:
        for answer, code, left in [(b"\n", 1, RECORDS), (b"y\n", 0, [])]:
            os.write(keyboard, answer)
            assert "default.a" in daemon.run("stream", "rm", "a", stdin=stdin, code=code).stderr
            assert daemon.records("a") == left
    assert daemon.run("stream", "rm", "b", "--yes", "-o", "json").json() == {"removed": "b"}
    daemon.run("stream", "rm", "b", "--yes", code=3)


def test_sql_queries_a_stream_by_its_name(daemon: Daemon) -> None:
    daemon.give_extensions()
    assert daemon.run("sql", "-o", "json", "SELECT 1 AS n").json() == [{"n": 1}]
    daemon.post("orders", LINES)
    assert daemon.run("sql", "-o", "json", "SELECT count(*) AS n, sum(total) AS sum FROM orders").json() == [{"n": 2, "sum": 19.9}]
    assert daemon.run("sql", "-o", "raw", "SELECT _record FROM orders ORDER BY 1").stdout == "1\n2\n"
    assert "Zoë" in daemon.run("sql", stdin=b"SELECT name FROM orders;").stdout
    assert "absent" in daemon.run("sql", "FROM absent", code=1).stderr
    daemon.run("sql", ".exit 42", code=42)


def test_sql_and_python_pass_the_key_of_the_catalog_on(idle: Daemon) -> None:
    key = "reader:a-secret-of-enough-letters"
    idle.serve("--keys", idle.file("keys", key.encode()))
    idle.give_extensions()
    idle.post("orders", LINES)
    assert "LOGHOLD_CATALOG_KEY" in idle.run("sql", "SELECT 1", code=1).stderr
    assert idle.run("sql", "-o", "json", "SELECT max(id) AS id FROM orders", LOGHOLD_CATALOG_KEY=key).json() == [{"id": 8}]
    with pytest.raises(ValueError, match="LOGHOLD_CATALOG_KEY"):
        loghold.Client(idle.address).stream("orders").scan()
    assert of_stream(idle, "orders", f"stream.frame({key!r}).height") == 2


def test_sql_says_what_is_missing_and_how_to_get_it(daemon: Daemon) -> None:
    assert "pip install duckdb-cli" in daemon.run("sql", "SELECT 1", code=127, PATH=str(daemon.place)).stderr
    assert "duckdb -c 'INSTALL httpfs; INSTALL avro; INSTALL iceberg'" in daemon.run("sql", "SELECT 1", code=1).stderr


def test_python_appends_records_and_gets_a_typed_frame(daemon: Daemon) -> None:
    at = datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.UTC)
    orders = loghold.Client(daemon.address).stream("web-orders")
    with proxy(daemon.address, [503]) as address:
        assert loghold.Client(address).stream("web-orders").append({"id": 7, "total": 10, "paid": at}, b'{"id":8,"total":19.99}') == 1
    frame = of_stream(daemon, "web-orders", "stream.frame().sort('id').select('id', 'total', 'paid')")
    assert frame.rows() == [(7, 10.0, at), (8, 19.99, None)] and list(map(str, frame.dtypes[:2])) == ["Int64", "Float64"]
    assert orders.extend({"id": number, "text": "x" * 10_000} for number in range(2000)) == 2000
    assert of_stream(daemon, "web-orders", "stream.scan().select('id').collect().height") == 2002
    with pytest.raises(TypeError, match="extend"):
        orders.append([{"id": 9}])
