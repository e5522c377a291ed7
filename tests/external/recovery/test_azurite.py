"""The journal on Azurite, the emulator of Azure Blob Storage."""

import base64
import contextlib
import hashlib
import hmac
import http.client
import json
import pathlib
import urllib.parse
from collections.abc import Iterator
from xml.etree import ElementTree

import pytest

from daemons import HELD, Member, values
from hold import until
from journal_objects import unpacked
from own_network import loopback_alone
from servers import Process, free_port
from stream_daemon import Daemon
from stream_steps import SECRET, sealed, send, show, troubles

ACCOUNT, KEY = "externaltests", b"not-a-secret-of-anybody"
STORE = "az://shared/tables"


class Azurite(Process):
    """Has the container `shared`, in memory."""

    def __init__(self, home: pathlib.Path) -> None:
        home.mkdir()
        port, key = free_port(), base64.b64encode(KEY).decode()
        options = ["--blobHost", "127.0.0.1", "--blobPort", str(port), "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]
        super().__init__(["env", "-C", str(home), f"AZURITE_ACCOUNTS={ACCOUNT}:{key}", "azurite-blob", *options], port, home / "log")
        self.variables = {
            "AZURE_ENDPOINT": f"http://127.0.0.1:{port}/{ACCOUNT}",
            "AZURE_ALLOW_HTTP": "true",
            "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": key,
        }

    def request(self, method: str, path: str, **query: str) -> tuple[int, bytes]:
        """Sends a request for the container, with an account SAS."""
        access = {"sp": "rwlc", "ss": "b", "srt": "co", "se": "2100-01-01T00:00:00Z", "sv": "2019-12-12"}
        signed = "{account}\n{sp}\n{ss}\n{srt}\n\n{se}\n\n\n{sv}\n".format(account=ACCOUNT, **access)
        access["sig"] = base64.b64encode(hmac.digest(KEY, signed.encode(), "sha256")).decode()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            connection.request(method, f"/{ACCOUNT}/shared{urllib.parse.quote(path)}?{urllib.parse.urlencode(query | access)}")
            response = connection.getresponse()
            return response.status, response.read()

    def blobs(self) -> dict[str, bytes]:
        """Leaves out the blobs that a server deletes meanwhile."""
        status, listing = self.request("GET", "", restype="container", comp="list")
        assert status == 200, listing
        responses = {name.text or "": self.request("GET", f"/{name.text}") for name in ElementTree.fromstring(listing).iterfind("Blobs/Blob/Name")}
        assert all(status in (200, 404) for status, _ in responses.values())
        return {name: unpacked(body) for name, (status, body) in responses.items() if status == 200}


class AzureMember(Member):
    """A member that talks to Azurite directly, and not to MinIO through a proxy."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path, number: int, azurite: Azurite) -> None:
        place.mkdir()
        Daemon.__init__(self, binary, place)
        self.address, self.kafka, self.engines = f"127.0.0.1:{9700 + number}", 9092 + number, 9000 + number
        self.environment |= azurite.variables

    def options(self, *more: object) -> tuple[object, ...]:
        ports = ("--http", self.address, "--s3", self.engines, "--kafka", self.kafka)
        return ("--store", STORE, *HELD, "--seal-after", "1h", "--grace", "1s", *ports, *more)


@pytest.fixture
def azurite(place: pathlib.Path) -> Iterator[Azurite]:
    with loopback_alone(), contextlib.closing(Azurite(place / "azurite")) as server:
        status, body = server.request("PUT", "", restype="container")
        assert status == 201, body
        yield server


@pytest.fixture
def pair(binary: pathlib.Path, place: pathlib.Path, azurite: Azurite) -> Iterator[list[AzureMember]]:
    members = [AzureMember(binary, place / name, number, azurite) for number, name in enumerate("ab")]
    yield members
    for member in members:
        member.kill()


@pytest.mark.waits
def test_records_survive_a_handover_and_a_failover_and_an_erasure_reaches_every_blob(azurite: Azurite, pair: list[AzureMember]) -> None:
    first, second = pair
    first.join()
    assert send(first, "a", 1)["durability"] == "bucket"
    first.post("a", json.dumps({"n": 2, "who": SECRET}).encode())

    second.join()
    assert second.role() == "standby"
    first.stop()
    second.until_role("owner")
    assert send(second, "a", 3)["first"] == 3

    first.join()
    assert first.role() == "standby"
    # This one is large enough to be uploaded in pieces.
    assert second.post("a", json.dumps({"n": 4, "padding": hashlib.shake_128().hexdigest(400_000)}).encode())["first"] == 4
    second.lose()
    first.until_role("owner")
    assert values(first) == [1, 2, 3, 4]

    assert any(SECRET.encode() in body for name, body in azurite.blobs().items() if "/_journal/" in name or "/_logs/" in name)
    first.ask("/v1/streams/a?seal-after=1s", method="PATCH")
    sealed(first)
    files = {name for name in azurite.blobs() if name.endswith(".parquet")}
    first.run("stream", "erase", "a", "--yes", stdin=b"2")
    until(lambda: show(first, "a")["erasing"] is None, "the erasure ends")
    left = azurite.blobs()
    assert files and not files & left.keys()
    assert not [name for name, body in left.items() if SECRET.encode() in body]
    assert values(first) == [1, 3, 4] and troubles(first) == []
    first.run("store", "check", STORE)
