"""Lists of topics that do not fit into the memory for responses together."""

import contextlib
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from hold import until
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

TOPICS, PARTITIONS, CLIENTS = 150, 256, 40


def request_metadata(topics: list[str] | None) -> socket.socket:
    """Sends version 1 of `Metadata`. Small segments and buffers leave most of the response in the server's memory until it is read."""
    names = b"".join(struct.pack(">h", len(name)) + name.encode() for name in topics or [])
    request = struct.pack(">hhihi", 3, 1, 1, 0, len(topics) if topics else -1) + names
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
    connection.settimeout(120)
    connection.connect(("127.0.0.1", 9092))
    connection.sendall(struct.pack(">i", len(request)) + request)
    return connection


def response_bytes(connection: socket.socket) -> int:
    with connection, connection.makefile("rb") as reader:
        return len(reader.read(int.from_bytes(reader.read(4))))


@pytest.mark.alone
def test_lists_wait_for_memory_and_keep_their_connections(idle: Daemon) -> None:
    """This bounds wall time: while a list waits, the server disconnects a client that reads nothing for two seconds."""
    idle.serve("--memory", "256MiB", "--kafka-partitions", PARTITIONS)
    size = response_bytes(request_metadata([f"topic-{number}" for number in range(TOPICS)]))
    assert CLIENTS * size > idle.metrics()[("loghold_memory_room_bytes", "answers")]
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(CLIENTS) as readers:
        connections = [stack.enter_context(request_metadata(None)) for _ in range(CLIENTS)]
        until(lambda: idle.metrics()[("loghold_memory_waiting", "answers")], "a list waits for memory")
        assert list(readers.map(response_bytes, connections)) == [size] * CLIENTS
