"""Plays a year of a slow stream and a week of a fast one in simulated time. Then it measures the real daemon on
the result, in turns with the same stream after its first day."""

import argparse
import contextlib
import dataclasses
import json
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

from goals import at_most
from serve_kit import built, free_port, running
from serve_tables import Engine

STREAM = "clicks"
BYTES_MAX, FILES_MAX, MERGES_MAX, GROWTH_MAX = 1.2, 200, 4, 1.5
QUERIES = 15


@dataclasses.dataclass(frozen=True)
class Played:
    """The directory of a daemon, and what has happened in it."""

    home: pathlib.Path
    records: int
    merged: int
    last_hour: tuple[str, int]


def ask(port: int, path: str, method: str = "GET") -> Any:
    with urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{port}/v1/streams/{STREAM}{path}", method=method)) as answer:
        return json.load(answer)


@contextlib.contextmanager
def daemon(binary: str, home: pathlib.Path) -> Iterator[tuple[int, int, int]]:
    """Gives its process id, and the ports of its API and its catalog. It keeps what the player has left."""
    api, catalog = free_port(), free_port()
    with running([binary, "-q", "serve", str(home), "--http", str(api), "--s3", str(catalog), "--kafka", "off", "--grace", "30d"], api) as pid:
        yield pid, api, catalog


def play(options: argparse.Namespace, home: pathlib.Path, days: int, rate: int, hours_in_log: int) -> Played:
    with daemon(options.loghold, home) as (_, api, _):
        # This makes the stream without a record.
        ask(api, "/pins?column=kind&type=text", "PUT")
    merged = subprocess.check_output([options.player, *map(str, [home, STREAM, days, rate, hours_in_log])])
    with daemon(options.loghold, home) as (_, api, _):
        records = ask(api, "")["rows"]
    assert records == days * 24 * 60 * rate, f"the table has {records} rows"
    # The clock of the player began at the present time less its days, before it played.
    ended = (home / f"streams/{STREAM}/stream.json").stat().st_mtime
    return Played(home, records, int(merged), (f"sent_at >= to_timestamp({ended - 3600})", 59 * rate))


def measure(binary: str, played: Played) -> tuple[float, float, float, float]:
    """Returns the seconds until the table is there, those of the first query and of later ones, and the memory."""
    began = time.monotonic()
    with daemon(binary, played.home) as (pid, api, catalog):
        assert ask(api, "")["rows"] == played.records
        start, engine, times = time.monotonic() - began, Engine(catalog, f'lh."default".{STREAM}'), []
        # The engine has started when it has answered this, which reads no file.
        engine.ask("false", 0)
        for _ in range(QUERIES):
            began = time.monotonic()
            times.append(engine.ask(*played.last_hour) - began)
        with engine.process:
            engine.process.kill()
        status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return start, times[0], statistics.median(times[1:]), int(re.findall(r"VmRSS:\s+(\d+)", status)[0]) / 1024


def report(options: argparse.Namespace, home: pathlib.Path, days: int, rate: int, hours_in_log: int) -> None:
    print(f"{days} days of {rate:,} records a minute", flush=True)
    last, first = (play(options, home / name, length, rate, hours_in_log) for name, length in (("last", days), ("first", 1)))
    objects = [path for path in (last.home / "store/default").rglob("*") if path.is_file()]
    sizes = [path.stat().st_size for path in objects]
    with daemon(options.loghold, last.home) as (_, api, _):
        table = ask(api, "")
    stored, files = sum(sizes) / table["bytes"], sum(path.suffix == ".parquet" for path in objects)
    print(f"  live: {table['rows']:,} rows, {table['bytes'] / 1e6:,.1f} MB in {table['chunks']} chunks")
    print(f"  a row was merged {last.merged / last.records:.2f} times ({at_most(last.merged / last.records, MERGES_MAX)})")
    print(f"  stored: {stored:.3f} times the live bytes ({at_most(stored, BYTES_MAX)})")
    print(f"  Parquet files: {files} ({at_most(files, FILES_MAX)}); other objects: {len(objects) - files:,}, of which {sizes.count(0):,} are empty")
    rounds = [[measure(options.loghold, played) for played in (first, last)] for _ in range(options.rounds)]
    figures = [("start, ms", 1000), ("first query for the last hour, ms", 1000), ("later ones, ms", 1000), ("memory, MiB", 1)]
    for place, (name, scale) in enumerate(figures):
        before, after = (scale * statistics.median(pair[side][place] for pair in rounds) for side in (0, 1))
        ratios = sorted(pair[1][place] / pair[0][place] for pair in rounds)
        ratio = statistics.median(ratios)
        growth = f"{ratio:.2f}x ({ratios[0]:.2f}-{ratios[-1]:.2f}; {at_most(ratio, GROWTH_MAX)})"
        print(f"  {name}: {before:.1f} after a day, {after:.1f} at the end; {growth}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loghold", required=True)
    parser.add_argument("--player", help="the program bench-year, if it is built already")
    parser.add_argument("--only", choices=["slow", "fast"])
    parser.add_argument("--days", type=int, help="in place of 365 and 7")
    parser.add_argument("--fast-rate", type=int, default=100, help="the records a second of the fast stream")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--dir", default="/dev/shm", help="a disk makes the year take several times as long")
    options = parser.parse_args()
    if not options.player:
        options.player = built("bench-year")
    for name, days, rate, hours_in_log in (("slow", 365, 10, 7 * 24), ("fast", 7, 60 * options.fast_rate, 24)):
        if options.only in (None, name):
            with tempfile.TemporaryDirectory(dir=options.dir) as home:
                report(options, pathlib.Path(home), options.days or days, rate, hours_in_log)


if __name__ == "__main__":
    main()
