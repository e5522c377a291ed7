"""Tests `append`, `tail`, `streams`, `stream` and `sql`, and the streams of the Python client."""

import datetime
import gzip
import json
import os
import pathlib
import pickle
import pty
import select
import shlex
import signal
import subprocess
import sys
import typing

import pytest
import zstandard

from hold import RUN_SECONDS_MAX, WAIT_SECONDS_MAX, until
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from test_intake import ARRAY, INDENTED, LINES, RECORDS, TOKEN, peak_bytes
from test_python_client import proxy

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "packaging/python"))
import loghold  # noqa: E402 - the client of this checkout

CSV = "id;total;name\r\n7;19,90;\r\n8;;Zoë\r\n"


def numbered(numbers: range) -> bytes:
    return b"".join(b'{"n":%d}\n' % number for number in numbers)


def next_line(command: subprocess.Popen[bytes]) -> bytes:
    assert command.stdout and select.select([command.stdout], [], [], WAIT_SECONDS_MAX)[0], "no line has come"
    return command.stdout.readline()


def of_stream(daemon: Daemon, name: str, expression: str) -> typing.Any:
    """Evaluates it in a process of its own, because the threads of an engine stay in the network in which they began."""
    program = f"import loghold, pickle, sys; stream = loghold.Hold({daemon.address!r}).stream({name!r}); pickle.dump({expression}, sys.stdout.buffer)"
    variables = daemon.environment | {"PYTHONPATH": str(pathlib.Path(loghold.__file__).parents[1])}
    return pickle.loads(subprocess.check_output([sys.executable, "-c", program], env=variables, timeout=RUN_SECONDS_MAX))


def test_append_reads_every_form_from_files_and_from_stdin(daemon: Daemon) -> None:
    forms = {
        "a.jsonl": LINES,
        "a.json": INDENTED,
        "a.json.gz": gzip.compress(ARRAY),
        "a.zst": zstandard.compress(LINES),
        "wide.json": ARRAY.decode().encode("utf-16"),
        "a.csv": CSV.encode("cp1252"),
        "a.txt": CSV.replace(";", "\t").encode("utf-16"),
    }
    files = [daemon.file(name, content) for name, content in forms.items()]
    assert daemon.run("append", "files", *files).stdout == "appended 14 records to files\n"
    for content in forms.values():
        sent = daemon.run("append", "piped", "-o", "json", stdin=content).json()
    assert sent == {"stream": "piped", "records": 2, "first": 13, "last": 14}
    assert daemon.records("files") == daemon.records("piped") == RECORDS * 7


def test_append_says_how_it_reads_input_without_a_format(daemon: Daemon) -> None:
    assert "each line is a record of text" in daemon.run("append", "s", stdin=b"12:00 up, at last\n").stderr
    assert "read as CSV" in daemon.run("append", "s", stdin=b"zip,n\n10115,1\n01067,2\n").stderr
    said = daemon.run("append", "s", "--format", "lines", stdin=b'a,b\n{"\n').stderr
    assert said == "note: the table has 1 value in _rest or _raw: `loghold stream show` says why\n"
    assert daemon.records("s") == [b"12:00 up, at last", b'{"zip":"10115","n":1}', b'{"zip":"01067","n":2}', b"a,b", b'{"']


def test_a_fault_in_any_file_appends_nothing(daemon: Daemon) -> None:
    good, late = daemon.file("good.json", LINES), daemon.file("late.jsonl", numbered(range(1_000_000)) + b'{"n":')
    said = daemon.run("append", "s", good, late, code=2).stderr
    assert "late.jsonl: line 1000001, column 6" in said and "nothing was appended" in said
    with late.open("rb") as redirected:
        assert "nothing was appended" in daemon.run("append", "s", stdin=redirected, code=2).stderr
    assert "absent.json" in daemon.run("append", "s", good, daemon.place / "absent.json", code=3).stderr
    assert daemon.records("s") == []


def test_a_slow_pipe_is_appended_at_once_and_a_fault_says_how_far_it_came(daemon: Daemon) -> None:
    append = daemon.start("append", "slow")
    for count in (1, 2, 3):
        append.stdin.write(numbered(range(count, count + 1)))
        until(lambda count=count: len(daemon.records("slow")) == count, "the record has come")
    said = append.communicate(b'{"n":4}\n{"n" 5}\n', WAIT_SECONDS_MAX)[1].decode()
    assert append.returncode == 2 and "stdin: line 5, column 6" in said and "the first 4 records were appended" in said
    assert len(daemon.records("slow")) == 4


@pytest.mark.prove(part="large cases")
def test_a_large_array_is_appended_in_little_memory(daemon: Daemon) -> None:
    append, element = daemon.start("append", "large"), b'{"text":"%s"},' % (b"x" * 10_000)
    with open(append.stdin.fileno(), "wb", closefd=False) as pipe:
        pipe.writelines([b"[", *[element] * 20_000])
    assert peak_bytes(append.pid) < 100 << 20
    assert append.communicate(b"{}]", WAIT_SECONDS_MAX)[0] == b"appended 20001 records to large\n"


def test_a_batch_whose_answer_is_lost_is_stored_once(daemon: Daemon) -> None:
    # The first request only asks whether the daemon is there.
    faults: list[int | str] = [404, 503, 502]
    with proxy(daemon.address, faults) as address:
        assert "trying again" in daemon.run("append", "once", "--server", address, stdin=LINES).stderr
    assert not faults and daemon.records("once") == RECORDS
    with proxy(daemon.address, [404, 502]) as address:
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


def test_the_token_comes_from_a_file_or_from_the_environment(idle: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens = idle.file("tokens", f"only-appends-and-no-more append\n{TOKEN}\n".encode())
    idle.serve("--http", "9701", "--http-token", tokens)
    idle.environment["LOGHOLD_HTTP"] = "9701"
    assert "LOGHOLD_HTTP_TOKEN" in idle.run("append", "s", stdin=LINES, code=1).stderr
    idle.run("append", "s", stdin=LINES, LOGHOLD_HTTP_TOKEN="only-appends-and-no-more")
    assert idle.run("tail", "s", "--token-file", tokens).stdout == LINES.decode()
    idle.run("streams", LOGHOLD_HTTP_TOKEN_FILE=str(tokens))
    monkeypatch.setenv("LOGHOLD_HTTP_TOKEN_FILE", str(tokens))
    loghold.Hold("127.0.0.1:9701").stream("s").append({"id": 9})
    assert json.loads(idle.run("tail", "s", "-n", "1", "--token-file", tokens).stdout) == {"id": 9}


def test_tail_prints_the_last_records_or_what_a_consumer_has_not_seen(daemon: Daemon) -> None:
    def tail(*words: str) -> bytes:
        return daemon.run("tail", "s", *words).stdout.encode(errors="surrogateescape")

    assert "no stream" in daemon.run("tail", "s", code=3).stderr
    daemon.post("s", numbered(range(3000)))
    assert (tail(), tail("-n", "0"), tail("-n", "9999")) == (numbered(range(2990, 3000)), b"", numbered(range(3000)))
    assert [record["id"] for record in json.loads(tail("-n", "2", "-o", "json"))] == [2999, 3000]
    assert (tail("--consumer", "all"), tail("--consumer", "late", "-n", "1")) == (numbered(range(3000)), numbered(range(2999, 3000)))
    daemon.post("s", b"\xff\x00", Content_Type="application/octet-stream")
    assert (tail("--consumer", "all"), tail("--consumer", "all"), tail("--consumer", "late", "-n", "0")) == (b"\xff\x00\n", b"", b"\xff\x00\n")


def test_streams_lists_each_stream_with_its_rows(daemon: Daemon) -> None:
    assert "no stream yet" in daemon.run("streams").stderr
    daemon.post("web-logs", LINES)
    until(lambda: daemon.run("streams", "-o", "json").json()[0]["rows"] == 2, "the rows are counted")
    heading, row = (line.split() for line in daemon.run("streams").stdout.splitlines())
    assert heading == ["STREAM", "TABLE", "ROWS", "RATE", "UNSEALED", "LAG", "SIZE", "MISFITS", "CONSUMERS"]
    assert row[:3] == ["web-logs", "default.web_logs", "2"]


def test_show_names_each_surprise_and_a_pin_that_mends_it(daemon: Daemon) -> None:
    daemon.post("s", b'{"total":10,"items":[{"qty":1}],"e":1,"E":2}\n{"total":19.99,"items":[{"qty":"many"}]}')
    shown = until(lambda: "misfits:" in (text := daemon.run("stream", "show", "s").stdout) and text, "the misfit is counted")
    assert "widened: total became double at record 2" in shown and "the key E is the column E_2" in shown
    assert "left 1 value in _rest, first in record 2" in shown
    [mend] = [line.split("to mend it: loghold ")[1] for line in shown.splitlines() if "to mend it" in line and "qty" in line]
    mended = daemon.run(*shlex.split(mend)).stdout
    assert "text (pinned)" in mended and "misfits:" not in mended
    assert "colour" in daemon.run("stream", "pin", "s", "total", "colour", code=2).stderr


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
        loghold.Hold(idle.address).stream("orders").scan()
    assert of_stream(idle, "orders", f"stream.frame({key!r}).height") == 2


def test_sql_says_what_is_missing_and_how_to_get_it(daemon: Daemon) -> None:
    assert "pip install duckdb-cli" in daemon.run("sql", "SELECT 1", code=127, PATH=str(daemon.place)).stderr
    assert "duckdb -c 'INSTALL httpfs; INSTALL avro; INSTALL iceberg'" in daemon.run("sql", "SELECT 1", code=1).stderr


def test_python_appends_records_and_gets_a_typed_frame(daemon: Daemon) -> None:
    at = datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.UTC)
    orders = loghold.Hold(daemon.address).stream("web-orders")
    with proxy(daemon.address, [503]) as address:
        assert loghold.Hold(address).stream("web-orders").append({"id": 7, "total": 10, "paid": at}, b'{"id":8,"total":19.99}') == 1
    frame = of_stream(daemon, "web-orders", "stream.frame().sort('id').select('id', 'total', 'paid')")
    assert frame.rows() == [(7, 10.0, at), (8, 19.99, None)] and list(map(str, frame.dtypes[:2])) == ["Int64", "Float64"]
    assert orders.extend({"id": number, "text": "x" * 10_000} for number in range(2000)) == 2000
    assert of_stream(daemon, "web-orders", "stream.scan().select('id').collect().height") == 2002
    with pytest.raises(TypeError, match="extend"):
        orders.append([{"id": 9}])


def test_a_pipe_that_mixes_json_and_text_is_told_the_option_that_takes_both(daemon: Daemon) -> None:
    mixed = b'{"a":1}\npanic: x\n{"a":2}\n'
    assert "--format lines" in daemon.run("append", "first", stdin=mixed, code=2).stderr
    daemon.run("append", "second", "--format", "lines", stdin=mixed)
    assert daemon.records("second") == mixed.splitlines()


def test_a_check_of_the_whole_store_reads_every_table(idle: Daemon) -> None:
    idle.serve("--seal-after", "1ms")
    store = idle.place / "data/store"
    for name in ("a", "b"):
        idle.post(name, b'{"n":1}')
    until(lambda: idle.run("store", "check", store.as_uri(), "-o", "json").json()[0]["chunks"] == 2, "both tables are sealed and checked")
    idle.kill()
    next(store.glob("default/b/chunks/*/records.parquet")).unlink()
    assert "default/b/chunks/" in idle.run("store", "check", store.as_uri(), code=5).stderr
