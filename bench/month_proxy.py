"""A proxy in front of MinIO that delays each request, and counts bytes and sequential round trips."""

import concurrent.futures
import contextlib
import pathlib
import re
import socket
import threading
import time
from collections.abc import Callable

from serve_kit import Forwarder

DELAY_SECONDS = 0.03
# HTTP/1.1 clients do not pipeline, so a request starts at the beginning of what `recv` returns.
REQUEST_LINE = re.compile(rb"(?:GET|HEAD|PUT|POST|DELETE) (/\S*) HTTP/1\.1\r\n")
# Only data files count. The server also reads and writes metadata in the background, which no query waits for.
DATA_FILE = re.compile(rb"[^?]*/chunks/[^?]*(?<!\.json)(\?|$)")
# A server counts as blocked after this many checks in a row without progress.
IDLE_CHECKS = 3
CHECK_SECONDS = 0.008
# Requests are released after this time even if the server is still busy, so that they do not time out.
HOLD_SECONDS_MAX = 5


class Proxy(Forwarder):
    """Passes bodies on without parsing them, so that uploads cost little. `received` counts the bytes of data files."""

    def __init__(self, target: int) -> None:
        self.requests = 0
        self._lock = threading.Lock()
        # The connections to MinIO whose last request was for a data file, and those of them that have no response yet.
        self._counted: set[socket.socket] = set()
        self._unanswered: set[socket.socket] = set()
        # A list only while round trips are counted.
        self._held: list[threading.Event] | None = None
        super().__init__(target)

    def round_trips(self, run: Callable[[], object], pid: int) -> int:
        """Holds requests until the server `pid` can only wait, and then releases them all: that is one round trip. The
        count depends neither on the delay nor on the speed of the machine."""
        trips = 0
        self._release([])
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            query = pool.submit(run)
            try:
                while self._wait_until_blocked(query, pid):
                    self._release([])
                    trips += 1
            finally:
                self._release(None)
            query.result()
        return trips

    def _wait_until_blocked(self, query: concurrent.futures.Future[object], pid: int) -> bool:
        """Returns false if the query ends first."""
        idle_checks = 0
        deadline = time.monotonic() + HOLD_SECONDS_MAX
        while not query.done():
            before = (self.requests, self.received)
            time.sleep(CHECK_SECONDS)
            is_idle = before == (self.requests, self.received) and not self._unanswered and not is_running(pid)
            idle_checks = idle_checks + 1 if self._held and is_idle else 0
            if idle_checks == IDLE_CHECKS or (self._held and time.monotonic() > deadline):
                return True
        return False

    def _release(self, then: list[threading.Event] | None) -> None:
        with self._lock:
            held = self._held or []
            self._held = then
        for event in held:
            event.set()

    def _pass(self, source: socket.socket, target: socket.socket, counts: bool) -> None:
        """`counts` is true for the direction of responses."""
        with contextlib.suppress(OSError):
            # Nagle's algorithm would add a delay of its own.
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while part := source.recv(1 << 20):
                if counts:
                    self._count_response(source, len(part))
                elif line := REQUEST_LINE.match(part):
                    self._delay_request(target, line[1])
                target.sendall(part)
            target.shutdown(socket.SHUT_WR)
        with self._lock:
            self._counted -= {source, target}
            self._unanswered -= {source, target}

    def _delay_request(self, upstream: socket.socket, path: bytes) -> None:
        released = None
        with self._lock:
            self._counted.discard(upstream)
            if DATA_FILE.match(path):
                self.requests += 1
                self._counted.add(upstream)
                if self._held is not None:
                    released = threading.Event()
                    self._held.append(released)
        if released is None:
            time.sleep(DELAY_SECONDS)
            return
        released.wait()
        with self._lock:
            self._unanswered.add(upstream)

    def _count_response(self, upstream: socket.socket, size: int) -> None:
        with self._lock:
            self._unanswered.discard(upstream)
            if upstream in self._counted:
                self.received += size


def is_running(pid: int) -> bool:
    """Returns whether a thread of the process or of its descendants runs, or waits for a core or the disk."""
    try:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            state = (thread / "stat").read_text().rsplit(") ", 1)[1][0]
            children = (thread / "children").read_text().split()
            if state in "RD" or any(is_running(int(child)) for child in children):
                return True
    except OSError:
        # A thread that has just ended was running.
        return True
    return False
