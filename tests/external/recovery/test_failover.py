"""When a server with `--ack bucket` is replaced, and when it is not: failover timeouts, broken links and full disks."""

import contextlib
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import pytest

from daemons import HELD, Member, three_members, values  # noqa: F401 - a fixture
from hold import number_of, until
from stream_steps import troubles

TAKES_OVER = "failover: taking over"


def pair(members: list[Member], *options_of_owner: str) -> tuple[Member, Member]:
    owner, standby, _ = members
    owner.join(*HELD, *options_of_owner)
    standby.join(*HELD)
    standby.post("a", b'{"n":1}')
    return owner, standby


def seconds_to_failover(successor: Member) -> float:
    start = time.monotonic()
    until(lambda: TAKES_OVER in successor.said(), "the successor takes over", 30)
    return time.monotonic() - start


@pytest.mark.alone
@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGSTOP])
def test_a_standby_takes_over_within_three_seconds_and_the_owner_serves_no_outdated_row(members: list[Member], end: signal.Signals) -> None:
    owner, standby = pair(members)
    assert owner.process
    owner.process.send_signal(end)
    assert seconds_to_failover(standby) < 3
    standby.until_role("owner")
    standby.post("a", b'{"n":2}')

    if end == signal.SIGSTOP:
        with contextlib.closing(socket.create_connection(("127.0.0.1", 9700))) as connection:
            connection.sendall(b"POST /v1/query HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: 25\r\n\r\nSELECT max(n) AS n FROM a")
            owner.process.send_signal(signal.SIGCONT)
            with contextlib.suppress(ConnectionError):
                response = connection.makefile("rb").read()
                assert b'{"n":1}' not in response and b" 403 " not in response
    assert values(standby) == [1, 2]


@pytest.mark.alone
def test_an_empty_machine_counts_the_silence_before_its_start(members: list[Member]) -> None:
    owner, successor, _ = members
    owner.join(*HELD)
    owner.post("a", b'{"n":1}')
    owner.lose()
    time.sleep(10)
    successor.launch(*HELD)
    assert seconds_to_failover(successor) < 4
    successor.until_role("owner")
    assert values(successor) == [1]


class Link:
    """Forwards connections to the owner's HTTP port. Once it is cut, it drops the requests or the responses."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.2", 9700))
        self.dropped = ""
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", 9700))
                for ends in ((near, far, "requests"), (far, near, "responses")):
                    threading.Thread(target=self._forward, args=ends, daemon=True).start()

    def _forward(self, source: socket.socket, target: socket.socket, direction: str) -> None:
        with contextlib.suppress(OSError), source:
            while piece := source.recv(1 << 16):
                if self.dropped != direction:
                    target.sendall(piece)


@pytest.mark.waits
@pytest.mark.parametrize("dropped", ["requests", "responses"])
def test_a_broken_link_causes_no_failover(members: list[Member], dropped: str) -> None:
    link = Link()
    with link.listener:
        owner, standby = pair(members, "--advertise", "127.0.0.2")
        link.dropped = dropped
        # The frequent heartbeats end after ten seconds.
        time.sleep(14)
    assert "does not respond" in standby.said()
    assert TAKES_OVER not in standby.said()
    owner.post("a", b'{"n":2}')


@contextlib.contextmanager
def small_disk(member: Member) -> Iterator[pathlib.Path]:
    disk = member.place / "data"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", disk], check=False).returncode:
        pytest.skip("a tmpfs cannot be mounted")
    try:
        yield disk
    finally:
        member.kill()
        subprocess.run(["umount", "-l", disk], check=True)


def fill(disk: pathlib.Path) -> None:
    with (disk / "filler").open("ab") as filler:
        if free := shutil.disk_usage(disk).free:
            os.posix_fallocate(filler.fileno(), filler.tell(), free)


@pytest.mark.waits
def test_an_owner_starts_on_a_full_disk_and_yields_to_a_standby(members: list[Member]) -> None:
    owner, standby, _ = members
    with small_disk(owner) as disk:
        owner.join(*HELD)
        owner.post("a", b'{"n":1}')
        for _ in range(3):
            until((disk / "loghold.ballast").exists, "there is space for the next start", 10)
            owner.kill()
            fill(disk)
            owner.join(*HELD, "--append-wait", "0")
            assert values(owner) == [1]
            assert "nearly full" in owner.post("a", b'{"n":2}', 503)["detail"]
        assert "log_full" in troubles(owner)

        standby.join(*HELD)
        standby.until_role("owner")
        owner.until_role("standby")
        owner.post("a", b'{"n":2}')
        assert values(standby) == [1, 2]


@pytest.mark.prove(part="needless failovers")
def test_load_a_jittery_bucket_and_busy_cores_cause_no_failover(members: list[Member], dice: random.Random) -> None:
    owner, standby = pair(members)

    def delay(_method: str, _path: str) -> None:
        time.sleep(dice.uniform(1, 3) if dice.random() < 0.02 else dice.expovariate(1 / 0.08))

    owner.way.fault = standby.way.fault = delay
    hogs = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(os.cpu_count() or 1)]
    try:
        end = time.monotonic() + 60 * number_of("LOGHOLD_MINUTES", 20)
        while time.monotonic() < end:
            standby.open("/v1/streams/a/records", "POST", b'{"n":2}\n' * 2000).read()
            standby.open("/v1/query", "POST", b"SELECT count(*) FROM a WHERE _record % 7 = n").read()
            assert TAKES_OVER not in standby.said()
    finally:
        for hog in hogs:
            hog.kill()
            hog.wait()
    assert owner.role() == "owner"
