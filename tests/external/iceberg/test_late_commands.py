"""A command that removes something has looked at a stream, and the stream changes before the command is done."""

import contextlib
import os
import pty
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from daemons import Member, three_members, values  # noqa: F401 - a fixture
from hold import RUN_SECONDS_MAX, until
from spoiled_bucket import AWAY
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import AT_ONCE, committed_folders, seal_each, send


def read_until(command: subprocess.Popen[bytes], text: bytes) -> None:
    said = b""
    while text not in said:
        assert command.stderr and (more := os.read(command.stderr.fileno(), 4096)), said
        said += more


@contextlib.contextmanager
def asking(daemon: Daemon, *words: str, on_retry: Callable[[], object] | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Gives a command that waits at its question. It gets the answer yes at the end of the block, and `on_retry` is called once it retries."""
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
        command = subprocess.Popen([daemon.binary, *words], env=daemon.environment, stdin=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        try:
            read_until(command, b"[y/N]")
            yield command
            keys.write(b"y\n")
            if on_retry:
                read_until(command, b"; retrying")
                on_retry()
            command.wait(RUN_SECONDS_MAX)
        finally:
            command.kill()


def ended(command: subprocess.Popen[bytes]) -> tuple[int, str]:
    said = command.communicate(timeout=RUN_SECONDS_MAX)[1]
    return command.returncode, said.decode()


def without_its_bucket(member: Member) -> None:
    """Starts a daemon with two rows, which it can still show, and whose later changes a take-over loses."""
    member.join()
    send(member, "a", 1, 2)
    until(lambda: member.ask("/v1/streams")["journal_behind_ms"] == 0, "the journal has them")
    member.ask("/v1/streams/a/erasures?dry-run", method="POST", body=b"[]")
    assert values(member) == [1, 2]
    member.way.fault = lambda *_: AWAY


def take_over(member: Member) -> None:
    member.lose()
    member.way.fault = lambda *_: None
    member.join("--take-over")


@pytest.mark.parametrize("later", [[], [4, 5]], ids=["unused", "used"])
def test_an_erasure_refuses_numbers_that_a_take_over_has_set_free(members: list[Member], later: list[int]) -> None:
    first = members[0]
    without_its_bucket(first)
    send(first, "a", 3)
    with asking(first, "stream", "erase", "a", "--where", "n = 3") as command:
        take_over(first)
        for n in later:
            send(first, "a", n)
    code, said = ended(command)
    assert (values(first), code) == ([1, 2, *later], 1) and "select them again" in said


def test_an_erasure_that_a_take_over_has_lost_is_repeated(members: list[Member]) -> None:
    first = members[0]
    without_its_bucket(first)
    words = [first.binary, "stream", "erase", "a", "--where", "n = 1", "--yes"]
    with subprocess.Popen(words, env=first.environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as command:
        until(lambda: first.ask("/v1/streams/a/erasures")["in_table"] == 1, "the daemon has noted it")
        command.send_signal(signal.SIGSTOP)
        try:
            take_over(first)
        finally:
            command.send_signal(signal.SIGCONT)
        code, said = ended(command)
    assert (values(first), code) == ([2], 0), said


def test_an_erasure_takes_the_rows_that_it_has_asked_about_after_a_restart(idle: Daemon) -> None:
    idle.serve()
    send(idle, "a", 1, 2)
    with asking(idle, "stream", "erase", "a", "--where", "n = 1") as command:
        idle.kill()
        idle.serve()
        send(idle, "a", 3)
    assert ended(command)[0] == 0
    assert idle.run("query", "-o", "raw", "SELECT n FROM a ORDER BY n").stdout.split() == ["2", "3"]


@pytest.mark.parametrize("words", [("erase", "a", "--where", "n = 1"), ("rm", "a")], ids=["erase", "rm"])
def test_a_command_waits_for_a_server_that_restarts_between_its_steps(idle: Daemon, words: tuple[str, ...]) -> None:
    idle.serve()
    send(idle, "a", 1, 2)
    with asking(idle, "stream", *words, on_retry=idle.serve) as command:
        idle.kill()
    code, said = ended(command)
    assert code == 0, said


@pytest.mark.parametrize("words", [("erase", "a", "--where", "n = 1"), ("rm", "a"), ("set", "a", "expire=1s")], ids=["erase", "rm", "set"])
def test_a_yes_does_not_reach_a_stream_that_was_made_again(daemon: Daemon, words: tuple[str, ...]) -> None:
    send(daemon, "a", 1)
    until(lambda: daemon.ask("/v1/streams/a?expire=1s&dry-run", method="PATCH")["rows_removed_max"] == 1, "the row is a second old")
    with asking(daemon, "stream", *words) as command:
        daemon.run("stream", "rm", "a", "--yes")
        send(daemon, "a", 7)
    assert ended(command)[0] == 1
    assert daemon.run("query", "-o", "raw", "SELECT n FROM a").stdout.split() == ["7"]


@pytest.mark.parametrize(("words", "code"), [(("rm-consumer", "a", "mailer"), 3), (("resume", "a"), 0), (("pin", "a", "--cancel"), 0)])
def test_a_command_whose_answer_was_lost_says_that_it_may_have_done_the_work(daemon: Daemon, words: tuple[str, ...], code: int) -> None:
    send(daemon, "a", 1)
    daemon.ask("/v1/streams/a/consumers/mailer?position=1", method="PUT")
    with socket.create_server(("127.0.0.1", 0)) as between:
        between.settimeout(RUN_SECONDS_MAX)
        asking = [daemon.binary, "stream", *words, "--server", str(between.getsockname()[1])]
        with subprocess.Popen(asking, env=daemon.environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as command:
            for is_lost in (True, False):
                with between.accept()[0] as near, socket.create_connection(("127.0.0.1", 9700), RUN_SECONDS_MAX) as far:
                    far.sendall(near.recv(1 << 16).replace(b"\r\n", b"\r\nconnection: close\r\n", 1))
                    answer = b"".join(iter(lambda: far.recv(1 << 16), b""))
                    near.sendall(b"" if is_lost else answer)
            own_code, said = ended(command)
    assert own_code == code and "the first attempt may have" in said
    assert "first attempt" not in daemon.run("stream", *words, code=code).stderr


def test_a_removal_that_is_repeated_does_not_reach_the_next_stream_of_its_name(members: list[Member]) -> None:
    first, is_removing, may_answer = members[0], threading.Event(), threading.Event()
    first.join()
    send(first, "a", 1)

    def stall(*_: str) -> None:
        if not (first.place / "data/streams/a").exists():
            is_removing.set()
            may_answer.wait(RUN_SECONDS_MAX)

    first.way.fault = stall
    with subprocess.Popen([first.binary, "stream", "rm", "a", "--yes"], env=first.environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as command:
        assert is_removing.wait(RUN_SECONDS_MAX)
        command.send_signal(signal.SIGSTOP)
        try:
            first.kill()
            may_answer.set()
            first.join()
            send(first, "a", 7)
        finally:
            command.send_signal(signal.SIGCONT)
        code, said = ended(command)
    assert (values(first), code) == ([7], 0) and "; retrying" in said


@pytest.mark.parametrize("of", ["stream", "store"])
def test_a_yes_accepts_only_the_loss_that_was_asked_about(idle: Daemon, of: str) -> None:
    idle.serve(*AT_ONCE)
    seal_each(idle, "a", {"n": 1}, {"n": 2}, {"n": 3})
    words = ("stream", "accept-loss", "a") if of == "stream" else ("store", "accept-loss", idle.ask("/v1/streams/a")["store"])
    if of == "store":
        idle.kill()
    first, second = (folder / "records.parquet" for folder in committed_folders(idle, "a")[:2])
    first.unlink()
    with asking(idle, *words) as command:
        aside = second.rename(idle.place / "aside")
    code, said = ended(command)
    assert code == 1 and "the lost data has changed" in said
    aside.rename(second)
    with asking(idle, *words) as command:
        pass
    assert ended(command)[0] == 0 and second.exists()


@pytest.mark.parametrize("change", ["made again", "newest record replaced"])
def test_numbers_that_come_late_on_stdin_do_not_reach_other_records(idle: Daemon, change: str) -> None:
    idle.serve()
    send(idle, "a", 1)
    with subprocess.Popen([idle.binary, "stream", "erase", "a", "--yes"], env=idle.environment, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as command:
        assert command.stdin
        # More than a pipe holds, so this returns only when the command reads.
        command.stdin.write(b"2\n" * 100_000)
        command.stdin.flush()
        if change == "made again":
            idle.run("stream", "rm", "a", "--yes")
            send(idle, "a", 1)
        else:
            send(idle, "a", 2)
            idle.ask("/v1/streams/a/truncate?last=1", method="POST")
        send(idle, "a", 7)
        code, said = ended(command)
    assert code == 1 and "select them again" in said
    assert idle.run("query", "-o", "raw", "SELECT n FROM a ORDER BY n").stdout.split() == ["1", "7"]


def test_rows_that_a_truncated_log_lacks_are_not_called_absent(idle: Daemon) -> None:
    idle.serve("--seal-after", "1ms")
    send(idle, "a", 1, 2)
    until(lambda: idle.ask("/v1/streams/a")["chunks"] == 1, "the rows are sealed")
    idle.ask("/v1/streams/a/truncate?last=1&force=true", method="POST")
    idle.run("stream", "erase", "a", "--where", "n = 2", "--yes", code=2)


def test_a_pin_that_the_store_interrupts_says_that_it_goes_on_and_is_shown(members: list[Member]) -> None:
    first = members[0]
    first.join("--seal-after", "1ms")
    send(first, "a", 1, 2)
    until(lambda: first.ask("/v1/streams/a")["chunks"] == 1, "the rows are sealed")
    first.way.fault = lambda method, path: (404, "") if method == "PUT" and "/chunks/" in path else None
    assert "has recorded the pin" in first.run("stream", "pin", "a", "n", "text", code=6).stderr
    assert "the pin of n as text is in progress" in first.run("stream", "show", "a").stdout
    # The daemon looks at a table two seconds after a change, and at a quiet one only once a minute.
    time.sleep(4)
    first.way.fault = lambda *_: None
    until(lambda: first.ask("/v1/streams/a")["notes"] == [], "the pin has ended")
    assert values(first) == ["1", "2"]
