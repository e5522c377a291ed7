"""Stored data directories and journals open, and each of their stored fields has its effect."""

import contextlib
import http.server
import json
import pathlib
import shutil
import socket
import threading

import pytest

from daemons import HELD, Member, three_members, values  # noqa: F401 - a fixture
from stream_steps import FIXTURES, send

KEEP = ("--keep", "all")
STORE_URL = "s3://shared/tables"

# `data` was restored from the journal without its old data files, and wrote the claims 3 to 5. Under claim 5 it
# appended record 3 with --ack bucket, wrote the heartbeats 4 and 5, and was killed. `store` is its bucket at that time,
# and `earlier-store` is the bucket after the clean shutdown of claim 4.
DIRECTORY = FIXTURES / "directory-3"

# The streams `lost` and `given_up` have three records each. The objects of the second ones are in `lost-objects`, and
# only the loss in `given_up` was accepted. Then the consumers `first`, `second` and `third` of that stream were created.
# The entries of the first two were lost, and that gap was accepted.
LOSSES = FIXTURES / "journal-1-losses"


def upload(member: Member, folder: pathlib.Path, without: tuple[str, ...] = ()) -> None:
    """Puts the files of a folder into the bucket, except those whose paths start with one of `without`."""
    for path in folder.rglob("*"):
        name = str(path.relative_to(folder))
        if path.is_file() and not name.startswith(without):
            member.way.minio.put("shared", f"tables/{name}", path.read_bytes())


def entry(claim: int, number: int) -> str:
    return f"_journal/default/{claim:020}-{number:020}"


def numbers_in_log(member: Member, stream: str) -> list[int]:
    return [json.loads(line["text"])["n"] for line in member.lines(stream)]


def start_stored_directory(member: Member) -> None:
    shutil.copytree(DIRECTORY / "data", member.place / "data")
    member.join(*HELD, *KEEP)


def is_set_aside(member: Member) -> bool:
    return (member.place / "data/set-aside").exists()


def test_a_stored_directory_recognizes_a_bucket_that_was_restored_to_its_earlier_claim(members: list[Member]) -> None:
    """Only `lineage.json` shows that the directory has all of that claim's journal."""
    first = members[0]
    upload(first, DIRECTORY / "earlier-store")
    start_stored_directory(first)
    assert first.role() == "owner" and not is_set_aside(first)
    assert send(first, "a", 4)["first"] == 4 and numbers_in_log(first, "a") == [1, 2, 3, 4]


def test_a_stored_directory_finds_its_remote_data_files_without_any_checkpoint(members: list[Member]) -> None:
    """Only `remote.json` says where the bucket has the first record."""
    first = members[0]
    upload(first, DIRECTORY / "store", without=("_journal/",))
    start_stored_directory(first)
    assert numbers_in_log(first, "a") == [1, 2, 3]


@pytest.mark.parametrize(("last_entry", "expected"), [(3, [1, 2, 3]), (1, [1, 2])])
def test_a_stored_directory_is_set_aside_only_if_a_successor_lacks_its_changes(members: list[Member], last_entry: int, expected: list[int]) -> None:
    """The file `journal` distinguishes the last entry with changes from the heartbeats after it."""
    first, second, _ = members
    upload(first, DIRECTORY / "store", without=tuple(entry(5, number) for number in range(last_entry + 1, 6)))
    second.join(*HELD, *KEEP, "--take-over")
    second.stop()
    start_stored_directory(first)
    assert values(first) == expected and is_set_aside(first) == (3 not in expected)


def test_a_stored_journal_opens_past_its_accepted_gap_and_recovers_only_the_lost_extent(members: list[Member]) -> None:
    first = members[0]
    upload(first, LOSSES / "store")
    upload(first, LOSSES / "lost-objects")
    first.join(*KEEP, "--take-over")
    for stream, expected in [("lost", [1, 2, 3, 4]), ("given_up", [1, 3, 4])]:
        assert send(first, stream, 4)["first"] == 4 and numbers_in_log(first, stream) == expected
    consumers = first.ask("/v1/streams/given_up")["consumers"]
    assert {consumer["name"] for consumer in consumers} == {"sealer", "third"}


def test_a_quick_check_of_a_stored_journal_reports_the_extent_that_is_marked_as_lost(members: list[Member]) -> None:
    """A quick check reads no records, so for an object that exists it relies on the stored state."""
    first = members[0]
    upload(first, LOSSES / "store")
    lost, given_up = entry(1, 3), entry(1, 6)
    for name in (lost, given_up):
        first.way.minio.put("shared", f"tables/{name}", b"corrupt")
    [report] = first.run("store", "check", STORE_URL, "--quick", "-o", "json", code=5).json()
    assert {problem["name"] for problem in report["problems"]} & {lost, given_up} == {lost}


def test_a_standby_forwards_to_the_postgres_address_of_a_stored_claim(members: list[Member]) -> None:
    standby = members[0]
    upload(standby, LOSSES / "store")
    owner = json.loads((LOSSES / f"store/_claims/default/{2:020}.json").read_text())["owner"]

    class Probes(http.server.BaseHTTPRequestHandler):
        """Responds to liveness probes as the claim's owner."""

        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:  # noqa: N802
            self.send_response_only(200)
            for name, value in [("loghold-owner", owner), ("loghold-challenge", "found"), ("Content-Length", "0")]:
                self.send_header(name, value)
            self.end_headers()

    with contextlib.ExitStack() as stack:
        probes = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 9701), Probes))
        threading.Thread(target=probes.serve_forever, args=(0.02,), daemon=True).start()
        stack.callback(probes.shutdown)
        postgres = stack.enter_context(socket.create_server(("127.0.0.1", 5433)))
        postgres.settimeout(20)
        standby.join(*KEEP, "--postgres", "5434")
        stack.enter_context(socket.create_connection(("127.0.0.1", 5434), 20)).sendall(b"?")
        assert stack.enter_context(postgres.accept()[0]).recv(1) == b"?"
