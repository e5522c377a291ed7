"""Tests that no acknowledged record leaves a table, with the real program: after lost and restored logs, rollbacks,
trims before the first chunk, and compactions that race or that a hold has missed."""

import json
import pathlib
import shutil
import subprocess
from collections.abc import Callable, Iterator

import pyarrow.parquet
import pytest

from hold import Hold, until
from serving import Operator, Serving

PLAN = """
dataset = "d"
store = "file://{store}"
numbering = "one-per-block"
finality = {{ lag = 0 }}
consumer = "to-parquet"
cut = {{ records = {records} }}
[[table]]
file = "t.parquet"
columns = [{{ name = "n", type = "i64" }}]
"""


class Joint:
    """A log, a plan and a store."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        self.place, self.log, self.plan, self.store = place, place / "log", place / "plan.toml", place / "store"
        self.hold = Hold(binary, place / "data", {"LOGHOLD_LOG": str(self.log)})
        self.run = self.hold.run
        self.daemons: list[Serving] = []
        self.cut(10)

    def cut(self, records: int) -> None:
        self.plan.write_text(PLAN.format(store=self.store, records=records))

    def append(self, numbers: range) -> None:
        self.run("log", "append", "--create", stdin="".join(f'{{"n":{n}}}\n' for n in numbers))

    def seal(self, numbers: range = range(0)) -> None:
        self.append(numbers)
        self.run("seal", "--end", "--plan", self.plan)

    def rows(self) -> list[int]:
        return [line["row"]["n"] for line in self.run("read", "--plan", self.plan, "0..", "-o", "json").json()]

    def serve(self, *words: object) -> Operator:
        self.daemons.append(Serving(self.hold, None, "--http", "0", "--log", self.log, *words))
        return Operator(self.daemons[-1])

    def table(self) -> int | str:
        """Returns the number of rows that the catalog gives to engines, or why it refuses."""
        catalog = Operator(self.daemons[-1])
        catalog.address = self.daemons[-1].address
        answer = json.load(catalog.open("/v1/namespaces/d/tables/t"))
        if "error" in answer:
            return str(answer["error"]["message"])
        return int(answer["metadata"]["snapshots"][0]["summary"]["total-records"])


@pytest.fixture
def joint(binary: pathlib.Path, place: pathlib.Path) -> Iterator[Joint]:
    made = Joint(binary, place)
    yield made
    for daemon in made.daemons:
        assert daemon.stop().code == 0


def troubles(operator: Operator) -> list[str]:
    return [one["code"] for one in operator.ask("/v1/status")["troubles"]]


def lose(joint: Joint) -> None:
    shutil.rmtree(joint.log)


def restore(joint: Joint) -> None:
    shutil.rmtree(joint.log)
    (joint.place / "backup").rename(joint.log)


def roll_back(joint: Joint) -> None:
    assert "--force" in joint.run("log", "truncate", "--after", "13", code=1).stderr
    joint.run("log", "truncate", "--after", "13", "--force")


@pytest.mark.parametrize("accident", [lose, restore, roll_back])
def test_one_command_continues_a_store_and_keeps_the_records_of_both(joint: Joint, accident: Callable[[Joint], None]) -> None:
    # The backup ends in the middle of a chunk, and each append begins a timeline.
    joint.append(range(12))
    joint.append(range(12, 15))
    joint.run("log", "backup", joint.place / "backup")
    joint.seal(range(15, 30))
    operator = joint.serve("--plan", joint.plan)
    assert joint.table() == 30
    accident(joint)
    joint.append(range(100, 125))
    assert "loghold store continue" in str(joint.table())
    for words in (["read", "0.."], ["find", "40"], ["seal"]):
        assert "loghold store continue" in joint.run(*words, "--plan", joint.plan, code=1).stderr
    if accident is lose:
        until(lambda: troubles(operator) == ["table_failing"], "the status says so")
    continued = joint.run("store", "continue", "--plan", joint.plan, "-o", "json").json()
    assert (continued["changed"], continued["first_in_store"], continued["unsealed_records"]) == (True, 31, 25)
    both = [*range(30), *range(100, 125)]
    assert (joint.table(), joint.rows()) == (55, both)
    joint.seal(range(125, 127))
    assert (joint.table(), joint.rows()) == (57, [*both, 125, 126])
    assert joint.run("store", "check", joint.store, "-o", "json").json()[0]["problems"] == []
    until(lambda: troubles(operator) == [], "all is well again")


@pytest.mark.parametrize("reader", ["plan", "seal", "apply", "seal with a plan that cannot be read"])
def test_each_part_is_a_consumer_before_the_first_trim(joint: Joint, reader: str) -> None:
    joint.cut(1000)
    joint.append(range(30))
    # With a consumer that has seen everything, `--keep unseen` trims at once.
    joint.run("log", "commit", "other", "30")
    config = joint.place / "loghold.toml"
    jobs = {"plan": "", "apply": f'[[apply]]\nfrom = "file://{joint.store}"\nlog = "{joint.log}"\n'}
    config.write_text(jobs.get(reader, f'[[seal]]\nplan = "{joint.plan}"\nlog = "{joint.log}"\n'))
    is_unreadable = reader.endswith("read")
    if is_unreadable:
        joint.plan.write_text("a mistake")
    operator = joint.serve("--keep", "unseen", "--config", config, *(["--plan", joint.plan] if reader == "plan" else []))
    assert operator.open("/v1/log/trim?before=31", "POST").status >= 400
    if is_unreadable:
        until(lambda: "log_not_trimmed" in troubles(operator), "the status says why nothing is trimmed")
    else:
        operator.ask("/v1/log/keep?keep=unseen", method="PUT")
    assert operator.ask("/v1/log")["first"] == 1


def test_two_compactions_at_once_leave_a_store_that_can_be_read(joint: Joint) -> None:
    joint.seal(range(600))
    words = [joint.hold.binary, "store", "compact", "--plan", joint.plan, "--bytes-max"]
    both = [subprocess.Popen([*words, size], stdout=subprocess.DEVNULL) for size in ("8000", "20000")]
    assert [one.wait() for one in both] == [0, 0]
    assert joint.rows() == list(range(600))
    assert joint.run("store", "check", joint.store, "-o", "json").json()[0]["chunks"] < 60


def test_a_hold_that_missed_two_compactions_has_each_row_once(joint: Joint) -> None:
    joint.seal(range(20))
    joint.run("apply", "--from", joint.store)
    for first in (20, 30):
        joint.seal(range(first, first + 10))
        joint.run("store", "compact", "--plan", joint.plan)
    joint.run("apply", "--from", joint.store)
    files = joint.run("files", "d", "--table", "t").stdout.splitlines()
    assert [pyarrow.parquet.read_metadata(file).num_rows for file in files] == [40]


def test_a_ruined_store_is_named_by_a_check_and_mended_by_a_repair(joint: Joint) -> None:
    joint.seal(range(30))
    joint.run("store", "compact", "--plan", joint.plan)
    # The next manifest names the digest of the winner, which the loser of a race named too in earlier versions.
    shutil.copytree(joint.store / "timelines", joint.place / "notes")
    joint.seal(range(30, 40))
    shutil.rmtree(joint.store / "timelines")
    (joint.place / "notes").rename(joint.store / "timelines")
    winner, last = (joint.store / f"manifests/{number:020}.json" for number in (4, 5))
    loser = json.loads(winner.read_text()) | {"sequence": 5, "previous": json.loads(last.read_text())["previous"]}
    last.write_text(json.dumps(loser, separators=(",", ":"), sort_keys=True) + "\n")
    checked = joint.run("store", "check", joint.store, "-o", "json", code=5)
    assert [one["name"] for one in checked.json()[0]["problems"]] == [f"manifests/{last.name}"]
    assert "store repair" in checked.stderr
    assert joint.run("store", "repair", joint.store, "-o", "json").json()["set_aside"]
    assert len(joint.run("read", f"file://{joint.store}", "0..", "-o", "json").json()) == 30
    assert joint.run("store", "repair", joint.store, "-o", "json").json()["set_aside"] is None


def test_a_hold_equals_a_store_that_was_restored_from_a_backup(joint: Joint) -> None:
    joint.seal(range(30))
    shutil.copytree(joint.store, joint.place / "backup")
    joint.run("store", "compact", "--plan", joint.plan)
    joint.run("apply", "--from", joint.store)
    shutil.rmtree(joint.store)
    (joint.place / "backup").rename(joint.store)
    assert "is removed" in joint.run("apply", "--from", joint.store).stderr
    files = joint.run("files", "d", "--table", "t").stdout.splitlines()
    assert [pyarrow.parquet.read_metadata(file).num_rows for file in files] == [10, 10, 10]


def test_every_reader_of_a_store_names_a_newest_manifest_that_is_missing(joint: Joint) -> None:
    joint.seal(range(30))
    last = joint.store / f"manifests/{3:020}.json"
    last.unlink()
    for words in (["store", "iceberg", joint.store], ["apply", "--from", joint.store], ["read", f"file://{joint.store}", "0.."]):
        assert last.name in joint.run(*words, code=5).stderr
