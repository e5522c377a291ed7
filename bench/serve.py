"""Measures `loghold serve` beside nginx and beside the local path: the same files and engines, in turns.

Started by `cargo xtask bench serve`. The measured daemon reads its bucket from another daemon, and then from
its cache; only `serve_cold` measures first reads. Ratios are medians over the rounds, with the quartiles.
"""

import argparse
import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import random
import shutil
import statistics
import tempfile
import time
from collections.abc import Iterator

import pyarrow  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]

import serve_cold
import serve_tables
from serve_kit import ENGINES, Daemons, Figure, free_port, in_turns, processor_seconds, ratio, running, stay_on_this_machine, timed

ROWS, GROUPS = 1_000_000, 10


def make_file(path: pathlib.Path) -> None:
    """Writes a file of about 150 MB. Most of that is in two columns that do not compress."""
    dice = random.Random(1)
    numbers = list(range(ROWS))
    columns: dict[str, object] = {f"n{column}": [number // (column + 1) for number in numbers] for column in range(6)}
    for name in ("hash", "address"):
        bytes_of = dice.randbytes(64 * ROWS)
        columns[name] = pyarrow.array([bytes_of[at : at + 64] for at in range(0, len(bytes_of), 64)], pyarrow.binary())
    pyarrow.parquet.write_table(pyarrow.table(columns), path, row_group_size=ROWS // GROUPS)


def nginx(home: pathlib.Path, files: pathlib.Path, port: int) -> list[str]:
    program = shutil.which("nginx", path=os.environ.get("PATH", "") + ":/usr/sbin")
    if program is None:
        raise SystemExit("nginx is not installed: apt-get install nginx")
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    config = home / "nginx.conf"
    config.write_text(
        f"""{"user root;" if os.geteuid() == 0 else ""} daemon off; worker_processes 2; pid {home}/pid; error_log {home}/error.log;
        events {{ worker_connections 1024; }}
        http {{ access_log off; sendfile on; keepalive_requests 100000; keepalive_timeout 300;
          {"".join(f"{kind}_temp_path {home}/{kind};" for kind in kinds)}
          server {{ listen 127.0.0.1:{port}; location /data/ {{ alias {files}/; }} }} }}"""
    )
    return [program, "-p", str(home), "-e", f"{home}/error.log", "-c", str(config)]


def get(connection: http.client.HTTPConnection, first: int, length: int) -> None:
    connection.request("GET", "/data/a.parquet", headers={"Range": f"bytes={first}-{first + length - 1}"})
    answer = connection.getresponse()
    read = 0
    buffer = memoryview(bytearray(1 << 20))
    while count := answer.readinto(buffer):
        read += count
    if answer.status != 206 or read != length:
        raise SystemExit(f"a range of {length} bytes came as {answer.status} with {read}")


def requests(port: int, size: int, length: int) -> float:
    """Returns the median time in milliseconds to read a range over an open connection."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    dice, times = random.Random(length), []
    for _ in range(max(5, min(200, (400 << 20) // length))):
        first = dice.randrange(size - length + 1)
        began = time.perf_counter()
        get(connection, first, length)
        times.append((time.perf_counter() - began) * 1000)
    connection.close()
    return statistics.median(times)


def heads(port: int) -> float:
    """Returns the median time in milliseconds for a new connection and a HEAD request."""
    times = []
    for _ in range(200):
        began = time.perf_counter()
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("HEAD", "/data/a.parquet")
        connection.getresponse().read()
        connection.close()
        times.append((time.perf_counter() - began) * 1000)
    return statistics.median(times)


def measure(ours: int, theirs: int, pids: tuple[int, int], local: pathlib.Path, rounds: int) -> Iterator[Figure]:
    size = local.stat().st_size
    for length in (17 << 10, 256 << 10, 832 << 10):
        found = in_turns(rounds, {"ours": lambda n=length: requests(ours, size, n), "nginx": lambda n=length: requests(theirs, size, n)})  # type: ignore[misc]
        yield ratio(f"range of {length >> 10} KiB / nginx", found["ours"], found["nginx"], "ms")
    found = in_turns(rounds, {"ours": lambda: heads(ours), "nginx": lambda: heads(theirs)})
    yield ratio("connection and HEAD / nginx", found["ours"], found["nginx"], "ms")

    processor: dict[int, list[float]] = {ours: [], theirs: []}

    def whole(port: int, pid: int) -> float:
        before = processor_seconds(pid)
        taken = timed(lambda: get(http.client.HTTPConnection("127.0.0.1", port), 0, size))
        processor[port].append(processor_seconds(pid) - before)
        return taken

    found = in_turns(rounds, {"ours": lambda: whole(ours, pids[0]), "nginx": lambda: whole(theirs, pids[1])})
    yield ratio(f"{size >> 20} MiB in one answer / nginx", found["ours"], found["nginx"], "s").goal(ratio=1.1)
    yield ratio("processor time of the server for it / nginx", processor[ours][1:], [max(0.001, spent) for spent in processor[theirs][1:]], "s").goal(ratio=1.5)
    for name, ask in ENGINES.items():
        for query in ("scan", "select"):
            found = in_turns(
                rounds,
                {
                    place: lambda port=port, ask=ask, query=query: timed(lambda: ask(port, local, local.name, query))  # type: ignore[misc]
                    for place, port in (("ours", ours), ("nginx", theirs), ("path", None))
                },
            )
            yield ratio(f"{name} {query} / nginx", found["ours"], found["nginx"], "s").goal(ratio=1.05 if query == "scan" else 1.15)
            yield ratio(f"{name} {query} / local path", found["ours"], found["path"], "s")


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench serve", description=__doc__)
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--json", action="store_true", help="print one object a figure")
    parser.add_argument("--only", choices=["warm", "cold", "tables"], help="leave the other parts out")
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    given = parser.parse_args()
    stay_on_this_machine()

    def show(figure: Figure) -> None:
        print(json.dumps(dataclasses.asdict(figure)) if given.json else figure.line(), flush=True)

    with contextlib.ExitStack() as stack:
        home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="loghold-bench-")))
        files = home / "files"
        files.mkdir()
        make_file(files / "a.parquet")
        daemons = Daemons(given.loghold, home)
        source = stack.enter_context(daemons.over("source", files))
        if given.only in (None, "warm"):
            theirs = free_port()
            with daemons.behind("warm", source) as (ours, our_pid), running(nginx(home, files, theirs), theirs) as their_pid:
                get(http.client.HTTPConnection("127.0.0.1", ours), 0, (files / "a.parquet").stat().st_size)
                for figure in measure(ours, theirs, (our_pid, their_pid), files / "a.parquet", given.rounds):
                    show(figure)
        if given.only in (None, "cold"):
            for figure in serve_cold.measure(daemons, files, source, given.rounds):
                show(figure)
        if given.only in (None, "tables"):
            for figure in serve_tables.measure(daemons, given.rounds):
                show(figure)


if __name__ == "__main__":
    main()
