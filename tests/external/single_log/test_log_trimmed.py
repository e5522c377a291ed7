"""Runs commands and requests on a log whose first records, or all of whose records, were trimmed."""

import signal

import pytest

from log_program import LogProgram, ids_in
from served_log import ServedLog, ids_of, served_log  # noqa: F401 - a fixture


@pytest.fixture(params=[6, 11], ids=["in-part", "to-nothing"])
def left(request: pytest.FixtureRequest, log: ServedLog) -> list[int]:
    """Trims the log, and gives the ids that are left."""
    log.run("trim", "--before", request.param)
    return list(range(request.param, 11))


def tail(log: LogProgram, *words: object) -> list[int]:
    return ids_in(log.run("tail", "--ids", *words).stdout)


def test_commands_that_read_get_what_is_left_and_miss_nothing(log: ServedLog, left: list[int]) -> None:
    assert log.ids() == log.ids("--last", 20) == log.ids("--reverse")[::-1] == left
    assert tail(log) == tail(log, "--from", 0) == tail(log, "--since", "1h") == tail(log, "--type", 0) == left
    assert tail(log, "-n", 2) == left[-2:] and tail(log, "--from", 11) == []
    assert "trimmed" in log.run("tail", "--from", 2, code=4).stderr
    assert ("contains records 6 to 10" if left else "before 11 were trimmed") in log.run("read", 12, code=3).stderr
    assert log.check() == []


def test_a_follower_gets_what_is_left_and_then_the_next_record(log: ServedLog, left: list[int]) -> None:
    follower = log.start("tail", "-f", "--max", len(left) + 1, "--ids")
    follower.wait_lines(len(left))
    log.append([b"x"])
    assert follower.ended() == 0 and ids_in(follower.out) == [*left, 11], follower.errors


def test_a_follower_says_that_it_waits_for_a_record_beyond_the_end(log: ServedLog) -> None:
    follower = log.start("tail", "-f", "--from", 13, "--ids", "--timeout", "20s")
    follower.wait_errors("record 13 does not exist yet, and the next record is 11: waiting")
    log.append([b"x"] * 3)
    follower.wait_lines(1)
    assert follower.kill(signal.SIGTERM) == 143 and ids_in(follower.out) == [13]


def test_a_new_consumer_begins_where_it_is_asked_to(log: ServedLog, left: list[int]) -> None:
    assert tail(log, "--consumer", "end", "-n", 0) == []
    assert tail(log, "--consumer", "two", "-n", 2) == left[-2:]
    assert tail(log, "--consumer", "all", "--from", 0) == tail(log, "--consumer", "hour", "--since", "1h") == left
    assert {one["position"] for one in log.consumers().values()} == {10}


def test_a_new_consumer_begins_with_the_first_record_that_is_left(log: ServedLog, left: list[int]) -> None:
    assert tail(log, "--consumer", "printing") == left
    assert ids_in(log.run("tail", "--consumer", "running", "--exec", "cat").stdout) == left


def test_only_records_that_are_left_wait_for_a_consumer(log: ServedLog, left: list[int]) -> None:
    assert log.json("commit", "behind", 2) == log.json("consumers") == [{"name": "behind", "position": 2, "lag": len(left)}]
    operator = log.serve()
    [consumer] = operator.ask("/v1/log")["consumers"]
    assert consumer["lag"] == operator.metrics()["loghold_log_consumer_lag", "behind"] == len(left)
    assert (consumer["lag_ms"] is not None) == bool(left)
    assert operator.ask("/v1/log/consumers/behind?position=10", method="PUT")["consumers"][0]["lag"] == 0
    assert operator.ask("/v1/status")["troubles"] == []


def test_the_next_id_is_shown_and_an_append_can_expect_it(log: ServedLog, left: list[int]) -> None:
    operator = log.serve()
    for shown in (log.json("ls"), operator.ask("/v1/log")):
        assert (shown["first"], shown["last"], shown["next"]) == ((6, 10, 11) if left else (None, None, 11))
    operator.ask("/v1/log/records?behind=0", 409, "POST", b"x")
    assert operator.ask("/v1/log/records?behind=10", 201, "POST", b"x")["first"] == 11


def test_requests_get_what_is_left_and_miss_nothing(log: ServedLog, left: list[int]) -> None:
    operator = log.serve()
    for query in ("", "from=0", "consumer=first", "consumer=first", "consumer=hour&start=1h"):
        assert ids_of(operator, query) == left, query
    assert ids_of(operator, "consumer=end&start=end") == []
    assert {name: one["position"] for name, one in log.consumers().items()} == {"first": 10 - len(left), "hour": 10 - len(left), "end": 10}


def test_a_dry_run_answers_as_the_trim_does(log: ServedLog, left: list[int]) -> None:
    for before, code in ((99, 3), (3, 0), (11, 0)):
        dry = log.run("trim", "--before", before, "--dry-run", "-o", "json", code=code)
        assert dry.stdout == log.run("trim", "--before", before, "-o", "json", code=code).stdout


def test_ids_go_on_after_a_rollback_and_in_a_backup(log: ServedLog, left: list[int]) -> None:
    assert log.json("backup", log.place / "copy")["records"] == len(left)
    assert LogProgram(log.binary, log.place / "copy").append([b"x"]) == [11]
    assert log.json("truncate", "--after", 10)["records_removed"] == 0
    assert log.json("truncate", "--after", 0)["records_removed"] == len(left)
    assert log.append([b"x"]) == [11 - len(left)]


def test_records_are_imported_from_it_and_into_it(log: ServedLog, left: list[int]) -> None:
    other = LogProgram(log.binary, log.place / "other")
    other.append([b"other"], "--create")
    other.run("import", log.directory)
    records = [b"other", *(b"%d" % number for number in left)]
    assert other.records() == records
    assert log.json("import", other.directory)["first"] == 11
    assert log.records("11..") == records
