"""Tests consumers in shell pipelines: which records count as done, and where a new consumer begins. Also
copies by hard links."""

import os
import subprocess

import pytest

from hold import environment
from log_program import LogProgram

FORMATS = {"format-1": ["--format-version", "1"], "format-2": ["--max-size-data-file", "65536"]}


@pytest.fixture(params=FORMATS.values(), ids=FORMATS)
def log(request, binary, place):
    log = LogProgram(binary, place / "log")
    log.run("init", *request.param)
    return log


def numbers(first, last):
    return [b"%d" % number for number in range(first, last + 1)]


def test_a_record_is_done_when_the_command_has_succeeded(log, place):
    log.append(numbers(1, 20))
    work = f"read line; [ $line != 14 ] || exit 3; echo $LOGHOLD_ID:$line >> {place}/done"
    failed = log.run("tail", "--consumer", "billing", "--exec", work, code=1)
    assert "record 14" in failed.stderr and "exit status: 3" in failed.stderr, failed
    assert log.consumers()["billing"]["position"] == 13
    log.run("tail", "--consumer", "billing", "--exec", work.replace("!= 14", "!= 0"))
    assert (place / "done").read_text().splitlines() == [f"{number}:{number}" for number in range(1, 21)]


def test_a_command_may_take_many_records_and_need_not_read_them(log, place):
    log.append([b"x" * 5000] * 50)
    log.run("tail", "--consumer", "few", "--batch", 20, "--exec", f"wc -l >> {place}/counts")
    assert [int(line) for line in (place / "counts").read_text().split()] == [20, 20, 10]
    log.run("tail", "--consumer", "none", "--batch", 50, "--exec", "true")
    assert log.consumers()["none"]["lag"] == 0


def test_a_consumer_in_a_pipe_says_what_it_counts_as_done(log):
    log.append(numbers(1, 3))
    assert "--exec COMMAND" in log.run("tail", "--consumer", "a").stderr
    assert log.run("--quiet", "tail", "--consumer", "b").stderr == ""


def test_a_new_consumer_begins_where_it_is_asked_to_and_an_old_one_where_it_was(log):
    log.append(numbers(1, 20))
    read = lambda *words: log.run("tail", "--ids", *words)  # noqa: E731
    assert read("--consumer", "end", "-n", 0).stdout == b""
    assert read("--consumer", "last", "-n", 2).stdout.split() == [b"19", b"20"]
    assert read("--consumer", "from", "--from", 18).stdout.split() == [b"18", b"19", b"20"]
    log.append(numbers(21, 21))
    again = read("--consumer", "end", "--from", 5)
    assert again.stdout.split() == [b"21"] and "continues after 20" in again.stderr, again


def test_a_consumer_that_works_on_its_first_records_keeps_them_from_trims(binary, place):
    log = LogProgram(binary, place / "log")
    log.append([b"7" * 200] * 5000, "--create", "--max-size-data-file", "65536")
    log.run("commit", "other", 5000)
    for name in ("works", "done"):
        os.mkfifo(place / name)
    slow = log.start("tail", "--consumer", "fresh", "--exec", f"echo > {place}/works; cat {place}/done; exit 1")
    # This returns when the command has begun.
    (place / "works").read_text()
    log.run("trim", "--seen-by-all")
    assert log.ids()[0] == 1
    (place / "done").write_text("")
    assert slow.ended() == 1


def test_a_copy_by_hard_links_stays_as_it_was(log, binary, place):
    log.append([b"1" * 100] * 3000)
    log.run("commit", "a", 1000)
    copy = LogProgram(binary, place / "copy")
    subprocess.run(["cp", "-al", log.directory, copy.directory], check=True, env=environment())
    log.run("trim", "--before", 2901, "--force")
    log.run("commit", "a", 2950)
    log.append([b"2" * 100] * 9000)
    assert copy.records() == [b"1" * 100] * 3000
    assert copy.consumers()["a"]["position"] == 1000
    # The other direction: the copy is written while the original has a writer.
    owner = log.start("append")
    owner.put(b"live\n")
    owner.wait_lines(1)
    copy.append([b"3" * 100] * 3000)
    owner.put(b"live\n")
    owner.wait_lines(2)
    owner.kill()
    assert copy.records() == [b"1" * 100] * 3000 + [b"3" * 100] * 3000
    assert log.records()[-9002:] == [b"2" * 100] * 9000 + [b"live", b"live"]
    log.run("check")
    copy.run("check")


def test_a_pipeline_ends_when_none_of_its_records_comes(log):
    log.append(numbers(1, 3))
    waiting = log.start("tail", "-f", "--type", 7, "--timeout", "1s")
    for _ in range(4):
        log.append(numbers(1, 1))
    assert waiting.ended() == 9
