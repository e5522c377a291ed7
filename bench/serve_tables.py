"""Measures `loghold serve` as a catalog: the time from an append to a row in DuckDB, and a query of one block
of many chunks, compared with a glob over their files."""

import http.client
import itertools
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import IO

from serve_kit import Daemons, Figure, free_port, ratio, running

RECORDS_A_SECOND = 1_000
# The numbers of chunks, each with the goal for the milliseconds in which the table is described.
CHUNKS = {300: 10, 3_000: 20, 100_000: 100}
# A glob over more files takes minutes.
GLOB_MAX = 3_000
LOOKS = 200
# The unsealed records of a large head: 500 MB.
HEAD_RECORDS, HEAD_RECORD_BYTES = 2_500_000, 200

PLAN = """
dataset = "trial"
store = "file://{store}"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = {records}
[[table]]
file = "records.parquet"
columns = [{{ name = "n", type = "i64" }}]
"""

# Runs DuckDB in a process of its own. Each input line has a condition and a number of rows. The answer is the
# time at which that many rows fulfil the condition.
ENGINE = """
import json, sys, time, duckdb
port, source = sys.argv[1:]
connection = duckdb.connect(config={"allow_unsigned_extensions": "true"})
for name in ("httpfs", "avro", "iceberg"):
    folder = __import__(f"duckdb_extension_{name}").__path__[0]
    connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")
connection.execute(f"SET s3_endpoint='127.0.0.1:{port}'; SET s3_use_ssl=false; SET s3_url_style='path'")
connection.execute(f"ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT 'http://127.0.0.1:{port}', AUTHORIZATION_TYPE 'none')")
# After two seconds DuckDB would draw a bar between the answers.
connection.execute("SET enable_progress_bar = false")
for line in sys.stdin:
    condition, wanted = json.loads(line)
    while connection.execute(f"SELECT count(*) FROM {source} WHERE {condition}").fetchone()[0] < wanted:
        pass
    print(time.monotonic(), flush=True)
"""
TABLE, GLOB = "lh.trial.records", "'s3://trial/chunks/**/*.parquet'"


class Engine:
    def __init__(self, port: int, source: str) -> None:
        path = {"PYTHONPATH": str(pathlib.Path(sys.prefix, "httpfs")), "AWS_EC2_METADATA_DISABLED": "true"}
        words = [sys.executable, "-c", ENGINE, str(port), source]
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=path)

    def ask(self, condition: str, wanted: int) -> float:
        """Returns the time at which the engine had counted this many rows."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps([condition, wanted]) + "\n")
        self.process.stdin.flush()
        return float(self.process.stdout.readline())

    def close(self) -> None:
        self.process.communicate()


class Appending:
    """Appends a thousand records a second, and notes when the append of each has returned."""

    def __init__(self, binary: str, log: pathlib.Path) -> None:
        words = [binary, "log", "--log", str(log), "append"]
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdin and self.process.stdout
        self.returned: list[float] = []
        self.over = threading.Event()
        self.threads = [
            threading.Thread(target=self._note, args=(self.process.stdout,), daemon=True),
            threading.Thread(target=self._write, args=(self.process.stdin,), daemon=True),
        ]
        for thread in self.threads:
            thread.start()

    def _note(self, ids: IO[bytes]) -> None:
        for _ in ids:
            self.returned.append(time.monotonic())

    def _write(self, records: IO[bytes]) -> None:
        while not self.over.wait(0.01):
            records.write(b'{"n": 1}\n' * (RECORDS_A_SECOND // 100))
            records.flush()
        records.close()

    def close(self) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()
        self.process.wait()


def fresh_records(daemons: Daemons, looks: int, source: str) -> Figure:
    """Measures the time from the return of an append until DuckDB counts the record, while a thousand more
    arrive each second."""
    home = pathlib.Path(tempfile.mkdtemp(dir=daemons.home))
    store, log, plan, config = home / "store", home / "log", home / "plan.toml", home / "fresh.toml"
    store.mkdir()
    plan.write_text(PLAN.format(store=store, records=5000))
    subprocess.run([daemons.binary, "log", "--log", str(log), "init"], check=True, stdout=subprocess.DEVNULL)
    port = free_port()
    config.write_text(f'bucket = "trial={store}"\nplan = "{plan}"\nlog = "{log}"\n[[seal]]\nplan = "{plan}"\nlog = "{log}"\n')
    words = [daemons.binary, "-q", "serve", "--s3", str(port), "--data-dir", f"{home}/hold", "--config", str(config)]
    with running(words, port):
        appending, engine = Appending(daemons.binary, log), Engine(port, source)
        times: list[float] = []
        while len(times) <= looks:
            while not appending.returned:
                time.sleep(0.01)
            count = len(appending.returned)
            times.append((engine.ask("true", count) - appending.returned[count - 1]) * 1000)
        appending.close()
        engine.close()
    # The first look also loads the engine.
    middle, late = statistics.median(times[1:]), statistics.quantiles(times[1:], n=100)[98]
    way = "the catalog" if source == TABLE else "a glob"
    name = f"append to SELECT by {way} at 1,000 a second, p99 and p50"
    figure = Figure(name, round(late, 1), round(middle, 1), "ms", round(late / middle, 2), (0, 0))
    return figure.goal(ours=100, other=50) if source == TABLE else figure


def of_table(port: int) -> float:
    """Returns the time that the catalog takes to describe the table, in milliseconds."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    began = time.perf_counter()
    connection.request("GET", "/v1/namespaces/trial/tables/records")
    answer = connection.getresponse()
    answer.read()
    taken = time.perf_counter() - began
    connection.close()
    if answer.status != 200:
        raise SystemExit(f"the catalog answered {answer.status}")
    return taken * 1000


def one_block(daemons: Daemons, home: pathlib.Path, chunks: int) -> Iterator[Figure]:
    """Makes one chunk for each record, and one more record that is not sealed. Each description of the table
    follows another append."""
    store, log, plan = home / "store", home / "log", home / "plan.toml"
    store.mkdir()
    plan.write_text(PLAN.format(store=store, records=1))
    binary, port = daemons.binary, free_port()
    append = [binary, "log", "--log", str(log), "append"]
    records = "".join(f'{{"n": {number}}}\n' for number in range(chunks)).encode()
    subprocess.run([*append, "--create"], input=records, check=True, stdout=subprocess.DEVNULL)
    subprocess.run([binary, "-q", "seal", "--plan", str(plan), "--log", str(log)], check=True, stdout=subprocess.DEVNULL)
    words = [binary, "-q", "serve", "--s3", str(port), "--data-dir", f"{home}/hold", "--plan", str(plan), "--log", str(log)]
    with running(words, port):
        first, times = of_table(port), []
        for _ in range(LOOKS):
            subprocess.run(append, input=b'{"n": 1}\n', check=True, stdout=subprocess.DEVNULL)
            times.append(of_table(port))
        late = statistics.quantiles(times, n=100)[98]
        yield ratio(f"table of {chunks:,} chunks described, p50 / p99", [statistics.median(times)], [late], "ms").goal(ours=CHUNKS[chunks])
        yield ratio(f"table of {chunks:,} chunks described, p50 / the first time", [statistics.median(times)], [first], "ms")
        asked: dict[str, list[float]] = {}
        for source in [TABLE, GLOB] if chunks <= GLOB_MAX else [TABLE]:
            engine = Engine(port, source)
            engine.ask("block_number = 0", 1)
            for block in itertools.islice(itertools.count(chunks // 2), 10):
                began = time.monotonic()
                asked.setdefault(source, []).append((engine.ask(f"block_number = {block}", 1) - began) * 1000)
            engine.close()
        if GLOB in asked:
            yield ratio(f"one block of {chunks:,} chunks in DuckDB / by a glob", asked[TABLE], asked[GLOB], "ms")
        else:
            yield ratio(f"one block of {chunks:,} chunks in DuckDB / its description", asked[TABLE], times[-10:], "ms")


def processor_ms(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) * 1000 / os.sysconf("SC_CLK_TCK")


def large_head(daemons: Daemons, home: pathlib.Path) -> Figure:
    """Measures the daemon's processor time for a load after an append, with everything that it does in between,
    beside that for the first load."""
    store, log, plan, port = home / "store", home / "log", home / "plan.toml", free_port()
    store.mkdir()
    plan.write_text(PLAN.format(store=store, records=10**9).replace('"i64" }', '"i64" }, { name = "text", type = "utf8" }'))
    append = [daemons.binary, "log", "--log", str(log), "append"]
    with open(home / "records", "w") as records:
        records.writelines(f'{{"n":{number:10},"text":"{os.urandom(HEAD_RECORD_BYTES // 2 - 13).hex()}"}}\n' for number in range(HEAD_RECORDS))
    with open(home / "records") as records:
        subprocess.run([*append, "--create"], stdin=records, check=True, stdout=subprocess.DEVNULL)
    words = [daemons.binary, "-q", "serve", "--s3", str(port), "--data-dir", f"{home}/hold", "--plan", str(plan), "--log", str(log)]
    with running(words, port) as pid:
        of_table(port)
        first = processor_ms(pid)
        for _ in range(LOOKS):
            subprocess.run(append, input=b'{"n": 1}\n', check=True, stdout=subprocess.DEVNULL)
            of_table(port)
        each = (processor_ms(pid) - first) / LOOKS
    return ratio("500 MB unsealed: processor time of a load / of the first", [each], [first], "ms").goal(ours=10)


def measure(daemons: Daemons, rounds: int) -> Iterator[Figure]:
    for source in (TABLE, GLOB):
        yield fresh_records(daemons, 20 * rounds, source)
    for chunks in CHUNKS:
        # On a disk, each of the many small files would be synced.
        with tempfile.TemporaryDirectory(prefix="loghold-bench-", dir="/dev/shm") as home:
            yield from one_block(daemons, pathlib.Path(home), chunks)
    with tempfile.TemporaryDirectory(dir=daemons.home) as home:
        yield large_head(daemons, pathlib.Path(home))
