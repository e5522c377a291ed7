"""Runs `loghold log append` and `trim` in several shells next to `loghold serve`, which writes the log for
all of them."""

import json
import shutil
import signal
import threading

import pytest

from hold import Hold, until
from log_program import LogProgram, ids_in
from serving import Operator, Serving

PLAN = """
dataset = "readings"
store = "{store}"
numbering = "one-per-block"
finality = {{ lag = 0 }}
retain = "unsealed"
[cut]
records = 10
[[table]]
file = "records.parquet"
columns = "raw"
"""


@pytest.fixture
def log(binary, place):
    log = LogProgram(binary, place / "log")
    log.run("init")
    return log


@pytest.fixture
def serve(log, place):
    """Starts daemons, and stops those that still run at the end."""
    started = []

    def start(*more):
        started.append(Serving(Hold(log.binary, place / "data"), None, "--log", log.directory, *more))
        return started[-1]

    yield start
    for serving in started:
        if serving.running.process.poll() is None:
            serving.running.kill()


def test_shells_append_through_restarts_of_the_daemon_and_each_record_is_there_once(log, serve):
    serving = serve()
    shells = [log.start("append", *(["--durability", "os"] if number == 1 else [])) for number in range(3)]
    answered = [0] * len(shells)
    for turn, end in enumerate([None, signal.SIGTERM, signal.SIGKILL, None]):
        if end:
            serving.running.signal(end)
            serving.running.ended()
        lines = [b"".join(b"%d %d\n" % (number, turn * 100 + line) for line in range(100)) for number in range(3)]
        writers = [threading.Thread(target=shell.put, args=(text,)) for shell, text in zip(shells, lines, strict=True)]
        for writer in writers:
            writer.start()
        if end:
            serving = serve()
        for shell in shells:
            assert shell.process.poll() is None, shell.errors
        for number, shell in enumerate(shells):
            answered[number] += 100
            shell.wait_lines(answered[number])
        for writer in writers:
            writer.join()
    for shell in shells:
        shell.process.stdin.close()
        assert shell.ended() == 0, shell.errors
    records = log.records()
    for number, shell in enumerate(shells):
        own = [record for record in records if record.startswith(b"%d " % number)]
        assert own == [b"%d %d" % (number, line) for line in range(400)], "each once, and in order"
        assert [records[id - 1] for id in ids_in(b"\n".join(shell.lines()))] == own
    serving.stop()


def test_a_trim_beside_the_daemon_answers_as_one_without_it(log, place, serve):
    log.append([b"%d" % number for number in range(10)])
    log.run("commit", "reader", 4)
    alone = [log.run("trim", *words, "--dry-run", "-o", "json", code=code) for words, code in TRIMS]
    serving = serve()
    beside = [log.run("trim", *words, "--dry-run", "-o", "json", code=code) for words, code in TRIMS]
    assert [(run.stdout, run.stderr) for run in beside] == [(run.stdout, run.stderr) for run in alone]
    assert json.loads(log.run("trim", "--seen-by-all", "-o", "json").stdout) == {"first": 5, "last": 10, "records_removed": 4}
    log.append([b"more"])
    assert json.loads(log.run("truncate", "--after", 9, "-o", "json").stdout) == {"first": 5, "last": 9, "records_removed": 2}
    log.directory.rename(place / "old")
    shutil.copytree(place / "old", log.directory)
    refused = LogProgram(log.binary, place / "old").run("append", stdin=b"lost", code=1)
    assert "this log was replaced by another one" in refused.stderr, refused
    assert log.append([b"here"]) == [10]
    serving.stop()


TRIMS = [(["--before", 4], 0), (["--keep-records", 2], 1), (["--keep-records", 2, "--force"], 0), (["--older-than", "1h"], 0), (["--before", 99, "--force"], 3)]


def test_what_is_not_to_be_kept_goes_while_the_log_is_written(log, serve):
    log.append([b"%d" % number for number in range(10)])
    log.run("append", "--keep", "unseen", stdin=b"ten\n")
    assert len(log.ids()) == 11, "nobody reads, so that nothing was seen"
    log.run("commit", "reader", 4)
    log.run("append", "--keep", "unseen", stdin=b"eleven\n")
    assert log.ids() == list(range(5, 13))
    assert "10MiB" in log.run("append", "--keep", "10m", code=2).stderr
    log.run("commit", "reader", 6)
    serving = serve("--http", "0", "--keep", "unseen")
    until(lambda: log.ids()[0] == 7, "a trim by the daemon")
    assert "--keep" in log.run("append", "--keep", "7d", code=2).stderr
    operator = Operator(serving)
    log.run("commit", "reader", 8)
    assert operator.ask("/v1/log/keep?keep=unseen", method="PUT")["first"] == 9
    assert operator.ask("/v1/log/keep?keep=all", method="PUT")["keep"] == ["all"]
    serving.stop()


def test_a_sealer_that_trims_programs_and_shells_share_the_writer_of_the_daemon(log, place, serve):
    (place / "plan.toml").write_text(PLAN.format(store=(place / "store").as_uri()), encoding="utf-8")
    config = f'[[seal]]\nplan = "{place}/plan.toml"\nlog = "{log.directory}"\n'
    (place / "loghold.toml").write_text(config, encoding="utf-8")
    serving = serve("--http", "0", "--config", place / "loghold.toml")
    operator = Operator(serving)
    for _ in range(5):
        assert operator.open("/v1/log/records", "POST", b"a\nb", Content_Type="application/x-ndjson").status == 201
        log.append([b"c", b"d"])
    until(lambda: log.ids() == [], "all to be sealed, and trimmed")
    manifests = [json.loads(path.read_text()) for path in (place / "store" / "manifests").glob("0*.json")]
    assert sorted((one["first_transid"], one["last_transid"]) for one in manifests) == [(1, 10), (11, 20)]
    assert operator.ask("/v1/status")["troubles"] == []
    until(lambda: operator.metrics().get(("loghold_sealer_lag", "readings")) == 0, "the metric of the sealer")
    serving.stop()
