"""An operator copies a store, restores an older one, or loses its objects. No record is lost in silence."""

import contextlib
import http.client
import re
import shutil
import ssl
import subprocess

import pytest

from daemons import HELD, Member, three_members, values  # noqa: F401 - a fixture
from hold import until
from stream_steps import FIXTURES, send, troubles

STORE_URL = "s3://shared/tables"
DENIED = (403, "InvalidAccessKeyId")


def objects(member: Member) -> dict[str, bytes]:
    return member.way.minio.objects()


def remove(member: Member, *names: str) -> None:
    for name in names:
        member.way.minio.client().delete_object(Bucket="shared", Key=name)


def put(member: Member, copy: dict[str, bytes]) -> None:
    for name, body in copy.items():
        member.way.minio.put("shared", name, body)


def serve_with(member: Member, *words: object, store: str = STORE_URL, code: int) -> str:
    options = [store if word == STORE_URL else word for word in member.options(*words)]
    return member.run("serve", member.place / "data", *options, code=code).stderr


def test_a_server_on_a_copy_does_not_forward_to_the_original(members: list[Member]) -> None:
    production, staging, _ = members
    production.join()
    send(production, "a", 1)
    until(lambda: production.ask("/v1/streams")["journal_behind_ms"] == 0, "the journal has the record")
    put(staging, {name.replace("tables/", "copy/", 1): body for name, body in objects(production).items()})
    assert "seems to be a copy" in serve_with(staging, store="s3://shared/copy", code=8)

    staging.serve(*["s3://shared/copy" if word == STORE_URL else word for word in staging.options("--take-over")])
    assert values(staging) == [1]
    staging.ask("/v1/streams/a", method="DELETE")
    assert send(production, "a", 2)["first"] == 2 and values(production) == [1, 2] and troubles(production) == []


def test_after_a_restore_the_old_directory_is_set_aside_and_its_advice_gets_the_records_back(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    send(first, "a", 1)
    first.stop()
    backup = objects(first)
    for number in (2, 3):
        first.join(*HELD)
        send(first, "a", number)
        first.stop()
    remove(first, *objects(first))
    put(first, backup)
    second.join(*HELD)
    send(second, "a", 4)
    first.join(*HELD)
    assert first.role() == "standby" and values(first) == [1, 4]
    advice = re.search(r"run `loghold serve (\S+) --take-over`", first.said())
    assert advice

    first.stop()
    second.stop()
    first.serve(*first.options(*HELD, "--take-over"), directory=advice[1])
    first.stop()
    shutil.rmtree(advice[1])
    second.join(*HELD)
    assert values(second) == [1, 4, 2, 3]


def lose_record(owner: Member) -> dict[str, bytes]:
    """Loses the owner's machine, and the only object with record 2 of `a`. Returns that object."""
    owner.join(*HELD)
    send(owner, "a", 1)
    owner.post("a", b'{"n":2,"text":"precious"}')
    send(owner, "b", 1)
    owner.kill()
    lost = {name: body for name, body in objects(owner).items() if b"precious" in body}
    remove(owner, *lost)
    return lost


def test_a_lost_object_stops_only_its_stream_until_the_loss_is_accepted(members: list[Member]) -> None:
    first, second, _ = members
    [name] = lose_record(first)
    assert name.removeprefix("tables/") in second.run("store", "check", STORE_URL, code=5).stderr
    second.join(*HELD, "--take-over")
    assert send(second, "b", 2)["first"] == 2 and "journal_damaged" in troubles(second)
    assert "1 corrupt record" in second.run("stream", "accept-loss", "a", "--server", second.address, code=2).stderr
    second.run("stream", "accept-loss", "a", "--yes", "--server", second.address)
    assert send(second, "a", 3)["first"] == 3 and values(second) == [1, 3]
    until(lambda: troubles(second) == [], "the loss is accepted")
    second.stop()
    second.run("store", "check", STORE_URL)


@pytest.mark.parametrize("source", ["backup", "last owner"])
def test_a_lost_object_comes_back(members: list[Member], source: str) -> None:
    first, second, third = members
    lost = lose_record(first)
    second.join(*HELD, "--take-over")
    second.stop()
    if source == "backup":
        put(second, lost)
    repairing = second if source == "backup" else first
    repairing.join(*HELD)
    assert values(repairing) == [1, 2]
    repairing.stop()
    third.join(*HELD)
    assert values(third) == [1, 2] and troubles(third) == []


def test_a_journal_without_checkpoints_is_refused_until_the_loss_is_accepted(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    send(first, "a", 1, 2)
    first.lose()
    remove(first, *(name for name in objects(first) if name.endswith(("-list", "-copy"))))
    assert "store accept-loss" in serve_with(second, *HELD, "--take-over", code=5)
    assert "checkpoint before it is missing" in second.run("store", "accept-loss", STORE_URL, code=2).stderr
    second.run("store", "accept-loss", STORE_URL, "--yes")
    second.join(*HELD, "--take-over")
    assert values(second) == [1, 2]


@pytest.mark.waits
def test_a_fenced_owner_without_its_bucket_stops_serving_and_a_failing_standby_is_reported(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    second.join(*HELD)
    send(first, "a", 1)
    second.way.fault = lambda *_: DENIED
    until(lambda: troubles(first) == ["standby_failing"], "the owner reports its standby")
    assert 'loghold_condition{code="standby_failing"} 1' in second.ask("/metrics")
    second.way.fault = lambda *_: None
    until(lambda: troubles(first) == [], "the standby has its bucket again")

    first.way.fault = lambda *_: DENIED
    second.until_role("owner")
    until(lambda: first.role() is None, "the old owner is not ready")
    first.way.fault = lambda *_: None
    first.until_role("standby")


def test_a_start_with_a_weaker_guarantee_says_so(members: list[Member]) -> None:
    first = members[0]
    first.join(*HELD)
    first.stop()
    assert "--ack bucket" not in first.said()
    first.join()
    until(lambda: "had --ack bucket" in first.said(), "the weaker guarantee is named")


@pytest.mark.waits
def test_a_standby_reaches_an_owner_whose_certificate_was_renewed(members: list[Member]) -> None:
    first, second, _ = members

    def new_certificate(member: Member) -> tuple[object, ...]:
        key, certificate = member.place / "key.pem", member.place / "certificate.pem"
        words = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        subprocess.run([*words, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        return ("--tls-cert", certificate, "--tls-key", key)

    def appends(member: Member) -> bool:
        trust = ssl.create_default_context(cafile=member.place / "certificate.pem")
        connection = http.client.HTTPSConnection(member.address.replace("127.0.0.1", "localhost"), context=trust)
        with contextlib.closing(connection), contextlib.suppress(ssl.SSLError):
            connection.request("POST", "/v1/streams/a/records", b"{}")
            return connection.getresponse().status == 201
        return False

    first.join(*HELD, *new_certificate(first))
    options = (*HELD, *new_certificate(second))
    second.join(*options)
    new_certificate(first)
    until(lambda: appends(first), "the owner presents its new certificate")
    second.stop()
    second.join(*options)
    assert appends(second)


@pytest.mark.parametrize("role", ["owner", "standby"])
def test_a_directory_and_a_store_without_lineage_upgrade_by_themselves(members: list[Member], role: str) -> None:
    """The fixture is from the middle of a rolling update: another server has continued the directory's journal."""
    first, second, _ = members
    store = FIXTURES / "before-lineage/store"
    put(first, {f"tables/{path.relative_to(store)}": path.read_bytes() for path in store.rglob("*") if path.is_file()})
    shutil.copytree(FIXTURES / "before-lineage/data", first.place / "data")
    if role == "standby":
        second.join(*HELD)
    first.join(*HELD)
    first.until_role(role)
    assert send(first, "a", 3)["first"] == 3 and values(first) == [1, 2, 3]
    assert not (first.place / "data/set-aside").exists()
