"""The same table `events` in Loghold and in a real PostgreSQL, so that a client's results from both can be compared."""

import dataclasses
import datetime
import json
import pathlib
import tempfile
import typing
from collections.abc import Callable, Iterator

import pytest

from hold import until
from own_network import loopback_alone
from postgres_server import Endpoint, postgresql
from stream_daemon import Daemon

CLIENTS = pathlib.Path(__file__).with_name("postgres_clients")

T = typing.TypeVar("T")

ADMINISTRATOR, READER = "a" * 32, "r" * 32
# The events span two days, the end of a week, and the start of Europe's summer time.
START = datetime.datetime(2026, 3, 28, 19, 30, tzinfo=datetime.UTC)
BODIES = ["connect Timeout after 5 s", "50% cached", 'Zürich\'s "gate"\tC:\\tmp\nline 2', "", "timeout", "a,b", "\\N"]
COLUMNS = {
    "id": "bigint",
    "time": "timestamptz",
    "day": "date",
    "service": "text",
    "ms": "double precision",
    "status": "bigint",
    "ok": "boolean",
    "createdBy": "text",
    "body": "text",
    "customer": "jsonb",
    "tags": "jsonb",
}
SELECT_ALL = "SELECT " + ", ".join(f'"{name}"' for name in COLUMNS) + " FROM events ORDER BY id"


def event(number: int) -> dict[str, object]:
    """No two services or users are equally frequent, so their ranking is unambiguous. Sums of `ms` are exact in any order."""
    time = START + datetime.timedelta(seconds=389 * number, microseconds=1001 * number)
    return {
        "id": number,
        "time": time.isoformat(),
        "day": time.date().isoformat(),
        "service": ["api", "db", "api", "web", "api", "db", "mail", "api", "db", "web"][number % 10],
        "ms": number * 37 % 101 + 0.25,
        "status": None if number % 11 == 5 else [200, 200, 404, 200, 503][number % 5],
        "ok": number % 5 != 4,
        "createdBy": ["ann", "bob", "ann", "Cem", "ann", "bob"][number % 6],
        "body": BODIES[number % len(BODIES)],
        "customer": {"city": ["Accra", "Lima", "Pune"][number % 3], "visits": number % 4},
        "tags": ["web", f"v{number % 2}"],
    }


EVENTS = [event(number) for number in range(300)]


@dataclasses.dataclass
class Servers:
    daemon: Daemon
    loghold: Endpoint
    reference: Endpoint

    def same(self, client: Callable[[Endpoint], T]) -> T:
        """Runs a client against both servers, and returns the result that they agree on."""
        expected = client(self.reference)
        assert client(self.loghold) == expected
        return expected


@pytest.fixture(name="servers", scope="module")
def both_servers(binary: pathlib.Path) -> Iterator[Servers]:
    """Loghold's events are sealed. It also has the table `salaries`, which the token of the clients may not read."""
    with loopback_alone(), tempfile.TemporaryDirectory(prefix="loghold-external-") as place:
        daemon, administrator = Daemon(binary, pathlib.Path(place)), {"Authorization": f"Bearer {ADMINISTRATOR}"}
        tokens = daemon.file("tokens", f"{ADMINISTRATOR}\n{READER} read=events\n".encode())
        try:
            daemon.serve("--postgres", 5433, "--http-token", tokens, "--seal-after", "100ms")
            daemon.post("events", json.dumps(EVENTS).encode(), **administrator)
            daemon.post("salaries", b'{"amount":1}', **administrator)
            with postgresql() as reference:
                with reference.connect() as connection:
                    connection.execute("CREATE TABLE events (" + ", ".join(f'"{name}" {kind}' for name, kind in COLUMNS.items()) + ")")
                    connection.execute("INSERT INTO events SELECT * FROM jsonb_populate_recordset(NULL::events, %s)", [json.dumps(EVENTS)])
                until(lambda: not any(stream["unsealed"] for stream in daemon.ask("/v1/streams", **administrator)["streams"]), "the events are sealed")
                yield Servers(daemon, Endpoint(5433, READER), reference)
        finally:
            daemon.kill()
