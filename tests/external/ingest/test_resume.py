"""`loghold append --resume` through a failover, and with a server that stores no progress."""

import json
import pathlib

import pytest

from daemons import HELD, Member, by_sql, three_members  # noqa: F401 - a fixture
from hold import until
from spoiled_bucket import AWAY
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture


def write(path: pathlib.Path, numbers: range, padding: int = 0) -> pathlib.Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(json.dumps({"n": n, "p": "x" * padding}) + "\n" for n in numbers))
    return path


def logged(member: Member) -> list[int]:
    return [json.loads(record)["n"] for record in member.records("a")]


def resume(member: Member, *files: pathlib.Path) -> tuple[int, int]:
    report = json.loads(member.run("append", "a", *files, "--resume", "--server", member.address, "-o", "json").stdout)
    return report["records"], report["skipped"]


@pytest.mark.waits
def test_a_load_is_resumed_on_the_standby_after_the_owner_and_the_client_have_died(members: list[Member], place: pathlib.Path) -> None:
    first, second, _ = members
    first.join(*HELD)
    second.join(*HELD)
    for month in range(12):
        write(place / f"year/{month:02}.jsonl", range(500 * month, 500 * month + 500), 6000)
    with first.start("append", "a", place / "year", "--server", first.address) as client:
        until(lambda: any(row["rows"] for row in first.ask("/v1/streams")["streams"]), "the first records are there")
        first.lose()
        client.kill()
    second.until_role("owner")
    appended, skipped = resume(second, place / "year")
    assert appended > 0 and skipped > 0
    assert logged(second) == list(range(6000))
    # The standby also knows the paths, and so an edited file.
    edited = write(place / "year/00.jsonl", range(1, 501), 6000)
    assert "as an edited file" in second.run("append", "a", edited, "--resume", "--server", second.address, code=4).stderr


def test_records_that_the_journal_lacked_come_back_once_although_a_load_was_resumed(members: list[Member], place: pathlib.Path) -> None:
    first, second, _ = members
    one, two, three = (write(place / f"{n}.jsonl", range(2 * n, 2 * n + 2)) for n in range(3))
    first.join()
    resume(first, one)
    until(lambda: first.ask("/v1/streams")["journal_behind_ms"] == 0, "the journal has the first file")
    # A load checks its records against the table, which the server has to read from the bucket once.
    assert by_sql(first, "SELECT count(*) AS n FROM a") == [{"n": 2}]
    first.way.fault = lambda *_: AWAY
    assert resume(first, one, two, three) == (4, 2)
    first.kill()
    first.way.fault = lambda *_: None
    second.join("--take-over")
    assert resume(second, one, two) == (2, 2)
    second.stop()
    first.join("--take-over")
    assert resume(first, one, two, three) == (0, 6)
    assert logged(first) == list(range(6))
