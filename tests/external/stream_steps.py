"""Common steps of tests with streams: append, wait for sealing, and read a table with PyIceberg."""

import contextlib
import json
import pathlib
import typing
from collections.abc import Iterator

from pyiceberg.catalog import Catalog, load_catalog

from hold import RUN_SECONDS_MAX, until
from own_network import apart
from servers import Moto, free_port
from stream_daemon import Daemon
from table_reader import read_column

FIXTURES = pathlib.Path(__file__).parents[2] / "crates/loghold/tests/fixtures"
AT_ONCE = ("--seal-after", "1ms")
# It is the greatest text of its column, so the ranges of manifests have it too.
SECRET = "zz-secret@example.com"


def catalog(daemon: Daemon) -> Catalog:
    return load_catalog("loghold", type="rest", uri=daemon.ask("/v1/streams")["engines"])


def column(daemon: Daemon, table: str, name: str) -> list[typing.Any]:
    with apart() as reader:
        return reader.submit(read_column, daemon.environment, daemon.ask("/v1/streams")["engines"], table, name).result(RUN_SECONDS_MAX)


def send(daemon: Daemon, stream: str, *numbers: float, status: int = 201) -> typing.Any:
    return daemon.post(stream, json.dumps([{"n": number} for number in numbers]).encode(), status)


def sealed(daemon: Daemon) -> None:
    until(lambda: all(row["unsealed"] == 0 for row in daemon.ask("/v1/streams")["streams"]), "all is sealed")


def troubles(daemon: Daemon) -> list[str]:
    return [trouble["code"] for trouble in daemon.ask("/v1/status")["troubles"]]


@contextlib.contextmanager
def machines(first: Daemon) -> Iterator[tuple[Moto, Daemon, tuple[str, ...]]]:
    """Gives a bucket, a second daemon that is not started yet, and the options for its addresses."""
    (first.place / "other").mkdir()
    second, bucket = Daemon(first.binary, first.place / "other"), Moto()
    second.address = f"127.0.0.1:{free_port()}"
    for daemon in (first, second):
        daemon.environment |= bucket.variables()
    bucket.client().create_bucket(Bucket="shared")
    try:
        yield bucket, second, ("--s3", "0", "--http", second.address)
    finally:
        second.kill()
        first.kill()
        for item in bucket.client().list_objects_v2(Bucket="shared").get("Contents", []):
            bucket.client().delete_object(Bucket="shared", Key=item["Key"])
        bucket.close()


def show(daemon: Daemon, stream: str) -> typing.Any:
    return daemon.ask(f"/v1/streams/{stream}")


def seal_each(daemon: Daemon, stream: str, *records: dict[str, typing.Any]) -> None:
    for record in records:
        daemon.post(stream, json.dumps(record).encode())
        sealed(daemon)


def folders(daemon: Daemon, table: str) -> list[pathlib.Path]:
    """Returns the directories of a table's chunks, the dead ones too, by their first blocks."""
    return sorted((daemon.place / "data/store/default" / table / "chunks").iterdir(), key=lambda path: int(path.name.split("-")[0]))


def committed_folders(daemon: Daemon, table: str) -> list[pathlib.Path]:
    """Returns those of them that a manifest or an epoch names. A chunk that an epoch has overtaken is written again, and its
    first directory is in no table."""
    store = daemon.place / "data/store/default" / table
    named = "".join(path.read_text() for kind in ("manifests", "epochs") for path in (store / kind).glob("*.json"))
    return [path for path in folders(daemon, table) if f'"chunks/{path.name}"' in named]
