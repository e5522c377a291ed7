"""A network with loopback only, because a client that misreads an address would contact the cloud."""

import concurrent.futures
import contextlib
import ctypes
import fcntl
import io
import multiprocessing
import os
import socket
import struct
import threading
from collections.abc import Iterator

import pyarrow
import pyarrow.parquet
import pytest

import own_network

CLONE_NEWNET = 0x4000_0000
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1

# Importing these takes longer than most queries. So one process does it, and each reader is a fresh copy of that one.
PRELOADED = ["pytest", "pyiceberg.catalog.rest", "pyiceberg.io.pyarrow", "pyarrow.dataset", "pyarrow.parquet"]


@contextlib.contextmanager
def _no_new_arrow_threads() -> Iterator[None]:
    """Starts one thread in each of Arrow's two pools, and lets them start no more. A pool's thread outlives its test, and
    one that began in a network of its own would reach no server of a later test."""
    counts = pyarrow.cpu_count(), pyarrow.io_thread_count()
    pyarrow.set_cpu_count(1)
    pyarrow.set_io_thread_count(1)
    file = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table({"a": [1], "b": [2]}), file)
    pyarrow.parquet.read_table(io.BytesIO(file.getvalue()))
    try:
        yield
    finally:
        pyarrow.set_cpu_count(counts[0])
        pyarrow.set_io_thread_count(counts[1])


def raise_loopback() -> None:
    """Brings the loopback interface up if it is down, as it is in a new network namespace."""
    ifreq = struct.Struct("16sh22x")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        _, flags = ifreq.unpack(fcntl.ioctl(any_socket, SIOCGIFFLAGS, ifreq.pack(b"lo", 0)))
        if not flags & IFF_UP:
            fcntl.ioctl(any_socket, SIOCSIFFLAGS, ifreq.pack(b"lo", flags | IFF_UP))


@contextlib.contextmanager
def loopback_alone() -> Iterator[None]:
    """Gives such a network to this thread, and to all processes and threads that it starts."""
    libc = ctypes.CDLL(None, use_errno=True)
    with _no_new_arrow_threads(), open("/proc/thread-self/ns/net", "rb") as before:
        if libc.unshare(CLONE_NEWNET) != 0:
            reason = os.strerror(ctypes.get_errno())
            pytest.fail(f"cannot create a network namespace: {reason}. Use `cargo xtask test`, or run pytest under `unshare -rnm`.", pytrace=False)
        try:
            raise_loopback()
            yield
        finally:
            assert libc.setns(before.fileno(), CLONE_NEWNET) == 0


@contextlib.contextmanager
def apart(processes: int = 1) -> Iterator[concurrent.futures.ProcessPoolExecutor]:
    """Gives new processes in the network of this thread. Engines keep threads for their requests, and in the process
    of the tests those would stay in the network of the test that has started them."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(PRELOADED)
    network = f"/proc/{os.getpid()}/task/{threading.get_native_id()}/ns/net"
    with concurrent.futures.ProcessPoolExecutor(processes, context, _join, (network,)) as pool:
        try:
            yield pool
        except BaseException:
            # The pool would wait for a reader that hangs.
            for process in multiprocessing.active_children():
                process.kill()
            raise


def _join(network: str) -> None:
    if not os.path.samefile(network, "/proc/thread-self/ns/net"):
        with open(network, "rb") as file:
            assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with own_network.loopback_alone():
        yield
