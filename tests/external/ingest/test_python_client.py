"""Tests the Python client: it keeps the bytes of records, and it works behind a proxy."""

import array
import concurrent.futures
import itertools
import pathlib
import sys

import pytest

from faulty_proxy import proxy
from served_log import ServedLog, served_log  # noqa: F401 - a fixture

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "packaging/python"))
import loghold  # noqa: E402 - the client of this checkout

ODD = [b"a\r", b"\r", b"", b"\xef\xbb\xbfmark", b"two\nlines\r\n", b"\n", b"\xff\xfe\x00", b"\xed\xa0\x80", "\u2028\x85".encode(), bytes(range(256))]


def test_records_are_stored_and_come_back_with_the_bytes_that_were_given(log: ServedLog) -> None:
    hold = loghold.Client(log.serve().address)
    assert hold.append(b"a\r", b"b\r") == 11
    assert log.records("11..") == [b"a\r", b"b\r"]
    hold.append(*ODD)
    for record in ODD:
        hold.append(record)
    numbers = array.array("I", [1, 2])
    hold.append(numbers, bytearray(b"b"))  # type: ignore[arg-type]
    wanted = [*ODD, *ODD, numbers.tobytes(), b"b"]
    assert log.records("13..") == [record.data for record in hold.read(13)] == wanted
    assert [record.data for record in itertools.islice(hold.follow("reader"), 12, 12 + len(wanted))] == wanted


@pytest.mark.parametrize("records", [(), ("text",), (b"a", 3), (b"a", None)], ids=str)
def test_what_has_no_bytes_is_refused_before_anything_is_appended(log: ServedLog, records: tuple[bytes, ...]) -> None:
    with pytest.raises((TypeError, ValueError)):
        loghold.Client(log.serve().address).append(*records)
    assert log.ids()[-1] == 10


def test_an_append_that_means_a_stream_names_the_right_call() -> None:
    with pytest.raises(TypeError, match=r"client\.stream\(name\)\.append"):
        loghold.Client("http://127.0.0.1:9").append("orders", {"id": 7})  # type: ignore[arg-type]


def test_a_log_that_was_trimmed_to_nothing_has_no_records_until_the_next_one(log: ServedLog) -> None:
    log.run("trim", "--before", 11)
    hold = loghold.Client(log.serve().address)
    assert hold.read() == []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        followed = pool.submit(next, hold.follow("reader"))
        hold.append(b"next")
        assert followed.result(20).id == 11


def test_a_follower_gets_each_record_once_through_a_proxy_that_loses_the_server(log: ServedLog) -> None:
    faults: list[int | str] = [502, "cut", 503, 504, "cut", 502]
    with proxy(log.serve().address, faults) as address:
        assert [record.id for record in itertools.islice(loghold.Client(address).follow("reader"), 10)] == list(range(1, 11))
    assert not faults


def test_an_append_and_a_commit_are_done_once_though_a_proxy_loses_their_answers(log: ServedLog) -> None:
    faults: list[int | str] = [504, 502, 503]
    with proxy(log.serve().address, faults) as address:
        assert loghold.Client(address).append(b"once") == 11
        faults.append(502)
        loghold.Client(address).commit("reader", 11)
    assert log.records("11..") == [b"once"] and log.consumers()["reader"]["position"] == 11


@pytest.mark.parametrize(("status", "code"), [(502, "gateway"), (413, "not_loghold"), (301, "not_loghold"), (200, "not_loghold")])
def test_the_page_of_a_proxy_is_a_problem_with_its_status(log: ServedLog, status: int, code: str) -> None:
    with proxy(log.serve().address, [status] * 100) as address:
        hold = loghold.Client(address, timeout=1)
        for call in (hold.read, lambda: hold.append(b"x"), lambda: next(hold.follow("reader"))):
            with pytest.raises(loghold.Problem) as raised:
                call()
            assert (raised.value.status, raised.value.code) == (status, code)


@pytest.mark.parametrize("address", ["htps://127.0.0.1:1", "http://me:secret@127.0.0.1:1", "127.0.0.1:1/?token=secret"])
def test_an_address_is_refused_if_a_part_of_it_would_not_be_used(address: str) -> None:
    with pytest.raises(ValueError, match="the address must have the form"):
        loghold.Client(address)
