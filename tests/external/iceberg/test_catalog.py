"""Reads a log as a live Iceberg table, with engines that know nothing of Loghold. Each record appears exactly
once, as soon as it is appended.

All tests run in a network with loopback only, because a client that misreads the catalog's answer would
contact Amazon for the files.
"""

import json
import pathlib
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

import pytest

from engines import CHDB, HTTPFS
from hold import Hold, environment, number_of, repetitions
from log_program import LogProgram
from own_network import network  # noqa: F401 - a fixture
from serving import Serving

QUERIES = number_of("LOGHOLD_CATALOG_QUERIES", repetitions(6, 12))
CHUNK = 40
READER = pathlib.Path(__file__).parent.with_name("catalog_reader.py")
# Folders that must be searched before the packages of this process.
FOLDERS = {"duckdb": HTTPFS, "chdb": CHDB}
ENGINES = ["duckdb", "pyiceberg", "polars", "datafusion", "chdb"]


class Weather:
    """A log of readings, sealed into a store. The record with the id `n` has the value `n`."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        self.binary, self.place = binary, place
        self.log = LogProgram(binary, place / "log")
        self.plan = place / "plan.toml"
        self.plan.write_text(
            f"""dataset = "weather"
            store = "file://{place}/store"
            numbering = "one-per-block"
            finality = {{ lag = 0 }}
            cut = {{ records = {CHUNK} }}
            [[table]]
            file = "readings.parquet"
            columns = [{{ name = "value", type = "i64" }}, {{ name = "sensor", type = "utf8" }}]
            [[table]]
            file = "raw.parquet"
            columns = "raw"
            """
        )
        # Queries must see all records whose append has returned, and no records whose append has not begun.
        self.appended = self.begun = 0

    def append(self, count: int) -> None:
        first, self.begun = self.begun + 1, self.begun + count
        records = [json.dumps({"value": number, "sensor": f"s{number % 3}"}).encode() for number in range(first, first + count)]
        assert self.log.append(records, *(() if self.appended else ("--create",)))[-1] == self.begun
        self.appended = self.begun

    def run(self, *words: object) -> bytes:
        done = subprocess.run([self.binary, *map(str, words)], capture_output=True, env=environment(), check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def seal(self) -> None:
        self.run("seal", "--plan", self.plan, "--log", self.place / "log")

    def compact(self) -> None:
        larger = self.place / "larger.toml"
        larger.write_text(self.plan.read_text().replace(f"records = {CHUNK}", f"records = {4 * CHUNK}"))
        self.run("store", "compact", "--plan", larger)


class Reader:
    """An engine in a process of its own."""

    def __init__(self, weather: Weather, engine: str, address: str, *credential: str) -> None:
        for name, file in [("duckdb", "attach.sql"), ("polars", "loghold_tables.py")]:
            printed = weather.run("sql-init", name, f"--attach={address}")
            (weather.place / file).write_bytes(printed)
        variables = {"TZ": "UTC", "AWS_EC2_METADATA_DISABLED": "true", "PYTHONPATH": str(FOLDERS.get(engine, ""))}
        self.process = subprocess.Popen(
            [sys.executable, READER, engine, address, "weather.readings", weather.place, *credential],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environment(**variables),
        )

    def ask(self, block: int | None = None) -> list[int]:
        assert self.process.stdin and self.process.stdout and self.process.stderr
        self.process.stdin.write(json.dumps(["value", block]) + "\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        assert line, self.process.stderr.read()[-4000:]
        answer: list[int] = json.loads(line)
        return answer

    def close(self) -> None:
        self.process.communicate(timeout=60)


@pytest.fixture
def weather(binary: pathlib.Path, place: pathlib.Path) -> Weather:
    found = Weather(binary, place)
    found.append(5)
    return found


@pytest.fixture
def serve(weather: Weather) -> Iterator[Callable[..., str]]:
    started = []

    def start(*words: object) -> str:
        hold = Hold(weather.binary, weather.place / "data")
        live = ("--plan", str(weather.plan), "--log", str(weather.place / "log"))
        started.append(Serving(hold, None, *live, *map(str, words)))
        address: str = started[-1].address
        return address

    yield start
    for serving in started:
        assert serving.stop().code == 0


def answer(url: str, **headers: str) -> Any:
    with urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=30) as response:
        return json.load(response)


@pytest.mark.parametrize("engine", repetitions(ENGINES[:2], ENGINES))
def test_each_record_is_in_a_table_once_while_it_is_appended_sealed_and_compacted(
    engine: str, weather: Weather, serve: Callable[..., str], dice: Random
) -> None:
    reader = Reader(weather, engine, serve())
    assert reader.ask() == [5, 1, 5, 15]
    is_over, errors = threading.Event(), []

    def write() -> None:
        try:
            while not is_over.is_set():
                weather.append(dice.randint(1, 2 * CHUNK))
                for work in (weather.seal, weather.compact):
                    if dice.randint(0, 2) == 0:
                        work()
        except BaseException as error:
            errors.append(error)

    # The thread starts in the network of this one.
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(QUERIES):
            least = weather.appended
            count, first, last, total = reader.ask()
            assert least <= count <= weather.begun, f"{count} rows of {least} to {weather.begun}"
            assert (first, last, total) == (1, count, count * (count + 1) // 2)
            block = dice.randrange(count)
            assert reader.ask(block) == [1, block + 1, block + 1, block + 1]
    finally:
        is_over.set()
        writer.join()
    assert not errors
    reader.close()


def test_each_table_has_every_record_that_was_acknowledged_before_it_is_loaded(weather: Weather, serve: Callable[..., str]) -> None:
    address = serve()
    weather.append(CHUNK)
    tables = f"http://{address}/v1/namespaces/weather/tables"
    assert {one["name"] for one in answer(tables)["identifiers"]} == {"_rejected", "raw", "readings"}

    def rows(name: str) -> str:
        found: str = answer(f"{tables}/{name}")["metadata"]["snapshots"][0]["summary"]["total-records"]
        return found

    assert rows("raw") == str(5 + CHUNK)
    weather.append(3)
    # The catalog cannot know whether this request belongs to the same query, or to the same client.
    assert rows("readings") == rows("raw") == str(8 + CHUNK)


def test_a_query_opens_the_files_with_its_rows_alone(weather: Weather, serve: Callable[..., str]) -> None:
    weather.append(10 * CHUNK)
    weather.seal()
    reading = f"""
import time
from pyiceberg.catalog import load_catalog
catalog = load_catalog("lh", type="rest", uri="http://{serve()}")
def files(*condition):
    return len(list(catalog.load_table("weather.readings").scan(*condition).plan_files()))
print(files(), files("block_number = 70"), files("transid > 400"))
# What files say of other columns is read beside the first query. The one that is not sealed says nothing.
while files("value = 70") > 2:
    time.sleep(0.02)
print(files("value = 70"), files("value < 81"), files("sensor = 's1'"), files("sensor = 's7'"))
"""
    done = subprocess.run([sys.executable, "-c", reading], capture_output=True, text=True, env=environment(), check=False, timeout=60)
    # Ten chunks, and the five unsealed records.
    assert done.stdout.split() == ["11", "1", "1", "2", "3", "11", "1"], done.stderr


@pytest.mark.parametrize("engine", ["duckdb", "pyiceberg", "chdb"])
def test_a_key_and_its_secret_are_the_credentials_of_a_client(engine: str, weather: Weather, serve: Callable[..., str]) -> None:
    keys = weather.place / "keys"
    keys.write_text("reader:a secret-of-8\n".replace(" ", "-"))
    keys.chmod(0o600)
    address = serve("--keys", keys)
    with pytest.raises(urllib.error.HTTPError) as refused:
        answer(f"http://{address}/v1/namespaces")
    assert refused.value.code == 401
    assert json.load(refused.value)["error"]["type"] == "NotAuthorizedException"
    reader = Reader(weather, engine, address, "reader:a-secret-of-8")
    assert reader.ask() == [5, 1, 5, 15]
    reader.close()


def test_a_store_describes_its_tables_to_engines_that_reach_no_daemon(weather: Weather) -> None:
    reading = f"""
import duckdb, polars
from pyiceberg.table import StaticTable
connection = duckdb.connect(config={{"allow_unsigned_extensions": "true"}})
for name in ("avro", "iceberg"):
    folder = __import__(f"duckdb_extension_{{name}}").__path__[0]
    connection.execute(f"LOAD '{{folder}}/extensions/v{{duckdb.__version__}}/{{name}}.duckdb_extension'")
url = "file://{weather.place}/store/iceberg/readings"
rows = connection.execute(f"SELECT count(*), sum(value) FROM iceberg_scan('{{url}}') WHERE value > 5").fetchone()
table = StaticTable.from_metadata(url)
frame = polars.scan_iceberg(table).select(polars.len(), polars.col("value").sum().alias("sum")).collect()
print(*rows, *frame.row(0), len(list(table.scan("value = 70").plan_files())))
"""
    for chunks in (2, 3):
        weather.append(CHUNK if weather.appended > 5 else 2 * CHUNK)
        weather.seal()
        [written] = [one for one in json.loads(weather.run("store", "iceberg", f"file://{weather.place}/store", "-o", "json")) if one["table"] == "readings"]
        assert (written["rows"], written["files"]) == (chunks * CHUNK, chunks)
        path = {"PYTHONPATH": str(HTTPFS), "TZ": "UTC"}
        words = [sys.executable, "-c", reading]
        done = subprocess.run(words, capture_output=True, text=True, env=environment(**path), check=False, timeout=120)
        total = chunks * CHUNK * (chunks * CHUNK + 1) // 2
        assert done.stdout.split() == [str(number) for number in (chunks * CHUNK - 5, total - 15, chunks * CHUNK, total, 1)], done.stderr


def test_what_is_not_there_is_named_and_nothing_can_be_written(weather: Weather, serve: Callable[..., str]) -> None:
    address = serve()
    for path, kind, name in [
        ("namespaces/climate", "NoSuchNamespaceException", "climate"),
        ("namespaces/weather/tables/winds", "NoSuchTableException", "winds"),
        ("views", "NoSuchEndpointException", "views"),
    ]:
        with pytest.raises(urllib.error.HTTPError) as refused:
            answer(f"http://{address}/v1/{path}")
        error = json.load(refused.value)["error"]
        assert (refused.value.code, error["type"]) == (404, kind)
        assert name in error["message"]
    request = urllib.request.Request(f"http://{address}/v1/namespaces", data=b"{}", method="POST")
    with pytest.raises(urllib.error.HTTPError) as refused:
        urllib.request.urlopen(request, timeout=30)
    assert refused.value.code == 406
