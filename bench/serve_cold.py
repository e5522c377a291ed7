"""Measures `loghold serve` with an empty cache, and under many connections."""

import http.client
import itertools
import pathlib
import resource
import statistics
import time
from collections.abc import Iterator

import pyarrow  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]

from serve_kit import ENGINES, Ask, Daemons, Figure, Forwarder, in_turns, ratio, timed

CONNECTIONS = 1_000
OBJECTS, OBJECT_BYTES = 5_000, 200_000_000


def misses(daemons: Daemons, files: pathlib.Path, what: str, source: int, rounds: int, goals: dict[str, float]) -> Iterator[Figure]:
    """Measures first reads. Each round reads the same file under a new name."""
    names = itertools.count()

    def fresh(port: int, ask: Ask, query: str) -> float:
        link = files / f"{what} {next(names)}.parquet"
        link.hardlink_to(files / "a.parquet")
        return timed(lambda: ask(port, link, link.name, query))

    with daemons.behind(f"misses of the {what}", source) as (port, _):
        for name, ask in ENGINES.items():
            for query in ("scan", "select"):
                found = in_turns(
                    rounds,
                    {
                        place: lambda port=port, ask=ask, query=query: fresh(port, ask, query)  # type: ignore[misc]
                        for place, port in (("ours", port), ("source", source))
                    },
                )
                yield ratio(f"first {name} {query} / at the {what}", found["ours"], found["source"], "s").goal(ratio=goals.get(query))


def bytes_of_misses(daemons: Daemons, files: pathlib.Path, source: int) -> Iterator[Figure]:
    """Measures the bytes that the source sends for a first query through the cache, and directly to the
    engine."""
    forwarder = Forwarder(source)
    for name, ask in ENGINES.items():
        for query in ("scan", "select"):
            with daemons.behind(f"bytes-{name}-{query}", forwarder.port) as (port, _):
                sent = []
                for through in (port, forwarder.port):
                    before = forwarder.received
                    ask(through, files / "a.parquet", "a.parquet", query)
                    # The rest of a block may arrive a moment later.
                    time.sleep(0.5)
                    sent.append((forwarder.received - before) / 1e6)
            yield ratio(f"bytes for the first {name} {query} / without", sent[:1], sent[1:], "MB").goal(ratio=1.1)


def memory_mb(pid: int) -> float:
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1000 for line in lines if line.startswith("VmRSS"))


def connections(daemons: Daemons, files: pathlib.Path, source: int) -> Iterator[Figure]:
    """Measures many connections. Each requests a megabyte, but reads the answer only after all have sent
    their requests."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    length = 1_000_000
    with daemons.behind("many", source) as (port, pid):
        size = (files / "a.parquet").stat().st_size
        opened = [http.client.HTTPConnection("127.0.0.1", port) for _ in range(CONNECTIONS)]
        before, began, held = memory_mb(pid), time.perf_counter(), 0.0
        for number, connection in enumerate(opened):
            first = number * length % (size - length)
            connection.request("GET", "/data/a.parquet", headers={"Range": f"bytes={first}-{first + length - 1}"})
        for connection in opened:
            if len(connection.getresponse().read()) != length:
                raise SystemExit("an answer is too short")
            held = max(held, memory_mb(pid))
        taken = time.perf_counter() - began
    yield ratio(f"memory for {CONNECTIONS} slow readers at once, all done in {taken:.1f} s / idle", [held], [before], "MB")


def count_objects(port: int) -> int:
    connection, token, count = http.client.HTTPConnection("127.0.0.1", port), "", 0
    while True:
        connection.request("GET", f"/data?list-type=2&prefix=data/{token}")
        text = connection.getresponse().read().decode()
        count += text.count("<Key>")
        if "<IsTruncated>true" not in text:
            return count
        token = "&continuation-token=" + text.split("<NextContinuationToken>")[1].split("<")[0]


def first_query(daemons: Daemons) -> Iterator[Figure]:
    """Measures the time from the start of the daemon to the first answer from a bucket of a terabyte, and the
    same query at the source."""
    bucket = daemons.home / "terabyte"
    (bucket / "data").mkdir(parents=True)
    for number in range(OBJECTS):
        with (bucket / f"data/{number:05}.parquet").open("wb") as file:
            file.truncate(OBJECT_BYTES)
    small = bucket / "data/00000.parquet"
    pyarrow.parquet.write_table(pyarrow.table({"n0": list(range(1000)), "n1": list(range(1000))}), small)

    def ask(port: int) -> None:
        if count_objects(port) != OBJECTS:
            raise SystemExit("a list is not whole")
        ENGINES["polars"](port, small, "data/00000.parquet", "select")

    with daemons.over("terabyte-source", bucket) as source:
        direct = [timed(lambda: ask(source)) for _ in range(3)]
        began = time.perf_counter()
        with daemons.behind("terabyte-cache", source) as (port, _):
            ask(port)
            taken = time.perf_counter() - began
    alone = statistics.median(direct)
    yield ratio("first query over 1 TB, from the start / at the source", [taken], [alone], "s").goal(ours=round(alone + 1, 2))


def measure(daemons: Daemons, files: pathlib.Path, source: int, rounds: int) -> Iterator[Figure]:
    yield from misses(daemons, files, "source, 10 ms away", Forwarder(source, is_far=True).port, rounds, {"scan": 1.1, "select": 1.2})
    yield from misses(daemons, files, "source, on this machine", source, rounds, {})
    yield from bytes_of_misses(daemons, files, source)
    yield from connections(daemons, files, source)
    yield from first_query(daemons)
