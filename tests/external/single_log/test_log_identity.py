"""Tests that programs over HTTP always mean the right record in the right log, while there are rollbacks,
other logs, restarts and lost mounts."""

import concurrent.futures
import json
import pathlib
import shutil
import signal
import subprocess
import sys
import threading

import pytest

from hold import IS_ROOT, Hold, until
from log_program import LogProgram
from serving import Operator, Serving

CLIENT = pathlib.Path(__file__).parents[3] / "packaging/python"
sys.path.insert(0, str(CLIENT))
import loghold  # noqa: E402 - the client of this checkout


@pytest.fixture
def log(binary, place):
    log = LogProgram(binary, place / "log")
    log.run("init")
    return log


@pytest.fixture
def serve(binary, place, log):
    """Starts daemons that serve the log."""
    running = []

    def start(http="0"):
        running.append(Serving(Hold(binary, place / "data"), None, "--http", http, "--log", log.directory))
        return running[-1], Operator(running[-1])

    yield start
    for serving in running:
        serving.stop()


def lines(first, last, word="old"):
    return [b"%s%d" % (word.encode(), number) for number in range(first, last + 1)]


def texts(records):
    return [record["text"] for record in records]


def read(operator, query, **headers):
    return [json.loads(line) for line in operator.ask(f"/v1/log/records?{query}", **headers).splitlines() if line.strip()]


def rolled_back(log):
    """Takes back records 6 to 10. Other records then have their ids."""
    log.run("truncate", "--after", 5)
    log.append(lines(6, 12, "new"))


def test_a_consumer_misses_nothing_that_took_the_place_of_what_it_has_read(serve, log):
    _, operator = serve()
    log.append(lines(1, 10))
    old = read(operator, "consumer=a")
    assert len(old) == 10 and old[-1]["at"].startswith("10.")
    rolled_back(log)
    # A plain id is refused until the consumer has read again under its name.
    refused = operator.ask("/v1/log/consumers/a?position=10", 410, "PUT")
    assert refused["code"] == "rolled_back" and "at" in refused["hint"], refused
    assert operator.ask("/v1/log/consumers/a?position=5", method="PUT")["consumers"][0]["position"] == 5
    noted = operator.ask(f"/v1/log/consumers/a?position={old[-1]['at']}", method="PUT")
    assert [(one["name"], one["position"]) for one in noted["consumers"]] == [("a", 5)]
    new = read(operator, "consumer=a")
    assert texts(new) == [text.decode() for text in lines(6, 12, "new")]
    assert operator.ask("/v1/log/consumers/a?position=12", method="PUT")["consumers"][0]["lag"] == 0


def test_a_place_says_by_itself_which_record_it_was(serve, log, binary, place):
    _, operator = serve()
    log.append(lines(1, 10))
    [fifth, tenth] = [read(operator, f"from={number}&limit=1")[0]["at"] for number in (5, 10)]
    other = LogProgram(binary, place / "other")
    other.append(lines(1, 10), "--create")
    rolled_back(log)
    assert texts(read(operator, f"from={fifth}&limit=2")) == ["old5", "new6"]
    told, *records = read(operator, f"from={tenth}")
    assert told["problem"]["code"] == "rolled_back" and records[0]["text"] == "new6"
    told, *records = read(operator, "", Last_Event_ID=tenth)
    assert told["problem"]["code"] == "rolled_back" and records[0]["text"] == "new6"
    assert operator.ask(f"/v1/log/records?behind={tenth}", 410, "POST", b"for old10")["code"] == "rolled_back"
    last = read(operator, "from=12")[0]["at"]
    assert operator.ask(f"/v1/log/records?behind={last}", 201, "POST", b"for new12")["first"] == 13
    assert operator.ask("/v1/log/records?from=12.77", 409)["code"] == "conflict"


def test_another_log_in_the_same_place_is_seen_by_all_that_ask(serve, log, place):
    _, operator = serve()
    log.append(lines(1, 100))
    log.run("backup", place / "copy")
    log.append(lines(101, 110))
    assert texts(read(operator, "from=101"))[0] == "old101"
    log.directory.rename(place / "old")
    (place / "copy").rename(log.directory)
    log.append(lines(101, 105, "new"))
    assert texts(read(operator, "from=101")) == [text.decode() for text in lines(101, 105, "new")]
    assert operator.ask("/v1/log")["last"] == 105
    # A plain id that was read before belongs to the other log.
    assert operator.ask("/v1/log/consumers/backend?position=104", 410, "PUT")["code"] == "rolled_back"
    operator.ask(f"/v1/log/consumers/backend?position={read(operator, 'from=104')[0]['at']}", method="PUT")
    assert log.consumers()["backend"]["position"] == 104
    # The same while the server is the writer.
    assert operator.ask("/v1/log/records", 201, "POST", b"106")["first"] == 106
    shutil.copytree(place / "old", place / "again")
    log.directory.rename(place / "older")
    (place / "again").rename(log.directory)
    assert operator.ask("/v1/log/records", 201, "POST", b"111")["first"] == 111
    assert log.records()[-1] == b"111"


def test_a_mount_that_goes_away_is_an_error_for_who_asks_and_ends_nobody(binary, place):
    if not IS_ROOT:
        pytest.skip("only root may mount file systems")
    (place / "lower").mkdir()
    (place / "mount").mkdir()
    below = LogProgram(binary, place / "lower" / "log")
    below.append([b"x" * 1000] * 2000, "--create")
    mount = ["bindfs", str(place / "lower"), str(place / "mount")]
    subprocess.run(mount, check=True)
    serving = Serving(Hold(binary, place / "data"), None, "--http", "0", "--log", place / "mount" / "log")
    operator = Operator(serving)
    try:
        assert len(read(operator, "limit=10")) == 10
        subprocess.run(["umount", "--lazy", str(place / "mount")], check=True)
        answer = operator.open("/v1/log/records?from=1500")
        assert answer.status >= 400, answer.read()
        assert operator.ask("/livez")
        subprocess.run(mount, check=True)
        assert len(read(operator, "from=1500&limit=10")) == 10
    finally:
        subprocess.run(["umount", "--lazy", str(place / "mount")], check=False)
        assert serving.stop().code == 0


def test_commits_of_one_consumer_at_the_same_time_are_all_taken(serve, log):
    _, operator = serve()
    log.append(lines(1, 60))

    def commit(first):
        for position in range(first, 61, 8):
            operator.ask(f"/v1/log/consumers/a?position={position}", method="PUT")

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(commit, range(1, 9)))
    # The last commit of some thread wins, however long that thread was delayed.
    assert log.consumers()["a"]["position"] >= 53


def test_a_consumer_is_there_from_its_first_read_on_and_begins_where_it_is_asked_to(serve, log):
    _, operator = serve()
    log.append(lines(1, 10))
    assert len(read(operator, "consumer=slow&limit=1")) == 1
    assert read(operator, "consumer=late&start=end") == []
    assert len(read(operator, "consumer=timely&start=15m")) == 10
    assert {name: one["position"] for name, one in log.consumers().items()} == {"late": 10, "slow": None, "timely": None}
    assert operator.ask("/v1/log/records?consumer=my%20app", 400)["code"] == "invalid"
    log.append(lines(11, 12))
    assert texts(read(operator, "consumer=late")) == ["old11", "old12"]


def test_an_append_that_is_sent_again_to_the_next_server_is_there_once(serve, log):
    serving, operator = serve()
    headers = {"Idempotency_Key": "pay 100 EUR"}
    first = operator.ask("/v1/log/records", 201, "POST", b"pay", **headers)
    serving.running.process.send_signal(signal.SIGKILL)
    serving.running.process.wait()
    _, operator = serve()
    assert operator.ask("/v1/log/records", 201, "POST", b"pay", **headers)["first"] == first["first"]
    assert operator.ask("/v1/log/records", 422, "POST", b"pay more", **headers)["code"] == "key_reused"
    assert log.records() == [b"pay"]
    # Another key appends another record.
    assert operator.ask("/v1/log/records", 201, "POST", b"next", Idempotency_Key="next")["first"] == 2


def test_the_python_client_follows_over_a_restart_and_reads_a_trimmed_log(serve, log):
    serving, operator = serve()
    log.append(lines(1, 10))
    address = operator.address
    hold = loghold.Client(address, timeout=30)
    came = []

    def follow():
        for record in hold.follow("py"):
            came.append(record.data)
            hold.commit("py", record.id)
            if record.data == b"end":
                return

    thread = threading.Thread(target=follow, daemon=True)
    thread.start()
    until(lambda: len(came) == 10, "ten records came")
    serving.stop()
    log.append([b"while nobody serves"])
    # A commit waits for the next server, as `follow` does.
    commit = threading.Thread(target=hold.commit, args=("other", 10), daemon=True)
    commit.start()
    serve(address)
    commit.join(30)
    assert log.consumers()["other"]["position"] == 10
    log_end = loghold.Client(address).append(b"end")
    thread.join(30)
    assert came == [*lines(1, 10), b"while nobody serves", b"end"] and log_end == 12
    assert log.consumers()["py"]["position"] == 12
    operator.ask("/v1/log/trim?before=9", method="POST")
    assert [int(record.id) for record in hold.read()] == [9, 10, 11, 12]
    with pytest.raises(OSError):
        loghold.Client("127.0.0.1:1").append(b"nobody is there")


def test_the_python_client_misses_nothing_after_a_rollback(serve, log):
    _, operator = serve()
    log.append(lines(1, 10))
    hold = loghold.Client(operator.address)
    *_, last = hold.read()
    rolled_back(log)
    hold.commit("py", last.id)
    came = []
    for record in hold.follow("py"):
        came.append(record.data)
        if record.id == 12:
            break
    assert came == lines(6, 12, "new")
