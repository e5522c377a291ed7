"""Tests how `query` and `streams` print rows on a terminal and into a pipe."""

import contextlib
import http.server
import json
import os
import pty
import select
import subprocess
import termios
import threading
from collections.abc import Iterator

from hold import WAIT_SECONDS_MAX
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

HEADER = b'[{"name":"n","type":"BIGINT"},{"name":"text","type":"VARCHAR"}]\n'
ABORT = b'\n"Loghold broke this answer off: the disk is full'


class Screen:
    """A command whose stdout and stderr are a terminal."""

    def __init__(self, daemon: Daemon, width: int, *words: str) -> None:
        self.screen, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (24, width))
        self.command = subprocess.Popen([daemon.binary, *words], stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal, env=daemon.environment)
        daemon.commands.append(self.command)
        os.close(terminal)
        self.text = b""

    def read_until(self, end: bytes) -> None:
        while end not in self.text:
            assert select.select([self.screen], [], [], WAIT_SECONDS_MAX)[0], self.text
            self.text += os.read(self.screen, 1 << 16)

    def lines(self, code: int = 0) -> list[str]:
        # Reading fails once the command has closed the terminal.
        with contextlib.suppress(OSError):
            self.read_until(b"\0")
        os.close(self.screen)
        assert self.command.wait() == code, self.text
        return self.text.decode().splitlines()


@contextlib.contextmanager
def mock_server(*steps: bytes | threading.Event) -> Iterator[str]:
    """Responds to each query with these bytes, and waits at each event. Yields the server's URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200)
            self.end_headers()
            for step in steps:
                if isinstance(step, bytes):
                    self.wfile.write(step)
                else:
                    step.wait()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            for step in steps:
                if isinstance(step, threading.Event):
                    step.set()
            server.shutdown()


def test_results_fit_the_terminal_and_a_row_count_follows(daemon: Daemon) -> None:
    daemon.post("s", json.dumps({"id": 7, "error": {"kind": "timeout", "trace": "boom\n\tat pay()\x1b[2J"}}).encode())
    assert Screen(daemon, 20, "query", "SELECT id * 100 AS n, error.kind FROM s").lines() == ["  n  kind", "───  ───────", "700  timeout", "", "1 row"]
    assert Screen(daemon, 20, "query", "SELECT id FROM s WHERE false").lines() == ["id", "──", "", "0 rows"]
    fields = ["id           7", "error.kind   timeout", "error.trace  boom", r"                 at pay()\u{1b}[2J"]
    assert Screen(daemon, 40, "query", "SELECT id, error FROM s").lines() == ["── row 1 " + "─" * 31, *fields, "", "1 row"]
    assert daemon.run("query", "-o", "vertical", "SELECT id, error FROM s").stdout.splitlines()[1:] == fields
    assert daemon.run("query", "SELECT id * 100 AS n, NULL AS x, error.trace FROM s").stdout == "n    x     trace\n700  NULL  boom\\n\\tat pay()\\u{1b}[2J\n"
    assert daemon.run("query", "SELECT id FROM s WHERE false").stdout == ""
    assert "loghold query" in daemon.run("streams", "-o", "vertical", code=2).stderr
    assert Screen(daemon, 200, "streams").lines()[0].startswith("STREAM  TABLE")
    narrow = Screen(daemon, 40, "streams").lines()
    assert "STREAM     s" in narrow and max(map(len, narrow)) <= 40


def test_rows_appear_before_the_result_ends(idle: Daemon) -> None:
    seen = threading.Event()
    with mock_server(HEADER + b'["1","first"]\n["2","sec', seen, b'ond"]\n') as url:
        raw = idle.start("query", "-o", "raw", "--server", url, "SELECT 1")
        assert raw.stdout and select.select([raw.stdout], [], [], WAIT_SECONDS_MAX)[0] and raw.stdout.readline() == b"1\tfirst\n"
        screen = Screen(idle, 80, "query", "--server", url, "SELECT 1")
        screen.read_until(b"first")
        seen.set()
        assert screen.lines()[-3:] == ["2  second", "", "2 rows"]


def test_an_aborted_result_has_no_row_count_and_no_partial_row(idle: Daemon) -> None:
    error = "error: the result is incomplete: the disk is full"
    for partial_row in [b"", b'["2","sec']:
        with mock_server(HEADER + b'["1","first"]\n' + partial_row + ABORT) as url:
            words = ["query", "--server", url, "SELECT 1"]
            assert Screen(idle, 80, *words).lines(code=4)[2:] == ["1  first", error]
            assert idle.run(*words, code=4).stdout == ""
            assert idle.run(*words, "-o", "raw", code=4).stdout == "1\tfirst\n"


def test_a_closed_pipe_ends_the_query(idle: Daemon) -> None:
    closed, never = threading.Event(), threading.Event()
    with mock_server(HEADER, closed, b'["1","first"]\n', never) as url:
        commands = [idle.start("query", "-o", output, "--server", url, "SELECT 1") for output in ["table", "raw", "vertical"]]
        for command in commands:
            assert command.stdout
            command.stdout.close()
        closed.set()
        assert [command.wait(WAIT_SECONDS_MAX) for command in commands] == [141] * 3


def test_a_long_piped_table_waits_in_a_file_or_else_in_memory(idle: Daemon) -> None:
    text, count = b"x" * 1000, 6000
    expected = "n    text\n" + f"1    {text.decode()}\n" * count + "100  last\n"
    with mock_server(HEADER + b'["1","%s"]\n' % text * count + b'["100","last"]\n') as url:
        for directory, has_note in [(idle.place, False), (idle.place / "absent", True)]:
            run = idle.run("query", "--server", url, "SELECT 1", TMPDIR=str(directory))
            is_whole = run.stdout == expected
            assert is_whole and run.stderr.count("keeping the rows in memory") == has_note
