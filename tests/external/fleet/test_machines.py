"""Tests workers, planners and a bucket, each on a machine of its own. They are killed, frozen, cut off or
drained, and the bucket itself goes away. Each query of an engine finds all rows at every worker that it can
reach."""

import contextlib
import itertools
import pathlib
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request

import pytest
from prometheus_client.parser import text_string_to_metric_families

import servers
from alert_rules import alerts
from engines import DuckDb, client, of_duckdb
from fleet_plan import PLAN, follow_last_plan
from hold import Hold, environment, number_of, until
from machines import some_machines
from serving import Serving

WORKERS = number_of("LOGHOLD_MACHINES", 5)
ROUNDS = number_of("LOGHOLD_MACHINES_ROUNDS", 1)
# A worker gives a sign of life each second instead of every 30. So two minutes count as an hour.
AWAY_SECONDS = number_of("LOGHOLD_STORE_AWAY_SECONDS", 5)
# When the bucket goes away, the first query at each worker waits for it.
QUERY_SECONDS = 25
BLOCKS, PER_CHUNK, COPIES = 300, 10, 3
KEYS = ("reader", "its-secret")
PORT, OPERATORS_PORT, TOKEN = 9000, 9700, "0123456789abcdef" * 4
# The clock of one worker is this much ahead, and that of another one behind. Together they stay within the 15
# minutes for which a signature is valid.
CLOCKS_OFF_SECONDS = number_of("LOGHOLD_CLOCKS_OFF_SECONDS", 0)
PROBLEMS = {"planner_stopped", "planner_frozen", "workers_lost", "copies_missing"}


def is_true(rule, metrics):
    """Evaluates the expression of an alert about the fleet."""
    name, label = re.fullmatch(r'max\((\w+)\{code="(\w+)"\}\) > 0', rule["expr"]).groups()
    return metrics.get((name, label), 0) > 0


class Elsewhere(Hold):
    """The program on another machine."""

    def __init__(self, binary, data_dir, variables, before):
        super().__init__(binary, data_dir, variables)
        self.before = before

    def _command(self, words):
        return [*self.before, *super()._command(words)]


class Fleet:
    def __init__(self, binary, place, machines):
        self.binary, self.place, self.machines = binary, place, machines
        self.workers, self.addresses, self.planners, self.seen = {}, {}, [], {}
        self._numbers = itertools.count()
        address = machines.add("bucket")
        with open(place / "bucket.log", "wb") as log:
            words = [*machines.before("bucket"), sys.executable, servers.__file__, address, str(PORT)]
            self.bucket = subprocess.Popen(words, env=environment(), stdout=log, stderr=log)
        self.moto = servers.S3Server()
        self.moto.endpoint = f"http://{address}:{PORT}"
        # Without cached bytecode, importing moto can exceed the usual timeout on a busy machine.
        until(lambda: self._is_listening(address), "the bucket listens", 300)
        self.moto.client().create_bucket(Bucket="fleet")
        self.url = "s3://fleet/trial"
        (place / "plan.toml").write_text(PLAN.format(store=self.url))
        (place / "keys").write_text(":".join(KEYS) + "\n")
        (place / "token").write_text(TOKEN)
        self.plain = Hold(binary, place / "none", self.moto.variables())
        records = "".join(f"{number}\n" for number in range(BLOCKS))
        self.plain.run("log", "append", "--log", str(place / "log"), "--create", stdin=records)
        self.plain.run("seal", "--log", str(place / "log"), "--plan", str(place / "plan.toml"))

    def _is_listening(self, address):
        assert self.bucket.poll() is None, (self.place / "bucket.log").read_text()
        with socket.socket() as probe:
            return probe.connect_ex((address, PORT)) == 0

    def add(self, name):
        self.addresses[name] = f"{self.machines.add(name)}:{PORT}"
        self.start(name)

    def start(self, name):
        variables = self.moto.variables() | {
            "LOGHOLD_WORKER": name,
            "LOGHOLD_RACK": f"rack {len(self.workers) % 5}",
            "LOGHOLD_ADDRESS": f"http://{self.addresses[name]}",
            "LOGHOLD_CAPACITY": "1GiB",
            "LOGHOLD_SIGN_EVERY": "1s",
            "LOGHOLD_DRAIN": "1s",
        }
        if off := {"w0": CLOCKS_OFF_SECONDS, "w1": -CLOCKS_OFF_SECONDS}.get(name):
            [library] = pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
            variables |= {"LD_PRELOAD": str(library), "FAKETIME": f"{off:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        hold = Elsewhere(self.binary, self.place / name, variables, self.machines.before(name))
        words = ("--s3", f"0.0.0.0:{PORT}", "--keys", str(self.place / "keys"), "--fleet", self.url, "--bucket", "fleet")
        operators = ("--http", f"0.0.0.0:{OPERATORS_PORT}", "--http-token", str(self.place / "token"))
        self.workers[name] = Serving(hold, None, *words, *operators).running

    def plan(self):
        name = f"planner{next(self._numbers)}"
        self.machines.add(name)
        hold = Elsewhere(self.binary, self.place / "none", self.moto.variables(), self.machines.before(name))
        looks = ("--every", "500ms", "--silent-after", "4s", "--lost-after", "6s")
        self.planners.append(hold.start("fleet", "run", "--fleet", self.url, "--copies", str(COPIES), *looks))

    def status(self):
        return {row["name"]: row for row in self.plain.run("fleet", "status", "--fleet", self.url, "-o", "json", code=None).json()}

    def is_settled(self, without=()):
        """Whether all other workers have all copies, and nothing more will move."""
        rows = self.seen = self.status()
        there = {name for name, row in rows.items() if row["state"] == "here" and row["chunks_missing"] == 0}
        chunks = sum(row["chunks"] for name, row in rows.items() if name not in without)
        is_whole = there == set(self.workers) - set(without) and chunks == COPIES * BLOCKS // PER_CHUNK
        return is_whole and follow_last_plan(self.plain, self.url, [rows[name] for name in there])

    def says(self, *names):
        """Returns the exit code and notes of `fleet status`, and the states of these workers."""
        run = self.plain.run("fleet", "status", "--fleet", self.url, "-o", "json", code=None)
        rows = {row["name"]: row["state"] for row in run.json()}
        return run.code, run.stderr, [rows[name] for name in names]

    def metrics(self, at):
        url = f"http://{self.addresses[at].split(':')[0]}:{OPERATORS_PORT}/metrics"
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {TOKEN}"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as answer:
            families = text_string_to_metric_families(answer.read().decode())
        return {(sample.name, *sample.labels.values()): sample.value for family in families for sample in family.samples}

    def expect(self, at, *codes, away=0):
        """Waits until the status, the metrics and the alerts of a worker report exactly these problems of its
        fleet, and this many workers that are silent or lost."""

        def is_reported():
            status = Hold(self.binary, self.place / at).run("status", "-o", "json").json()
            metrics = self.metrics(at)
            said = (
                {one["code"] for one in status["troubles"]} & PROBLEMS,
                {rule["annotations"]["code"] for rule in alerts() if rule["annotations"]["code"] in PROBLEMS and is_true(rule, metrics)},
                sum(metrics.get(("loghold_fleet_workers", state), 0) for state in ("silent", "lost")),
                metrics.get(("loghold_fleet_copies_missing",), 0) > 0,
            )
            print(at, said)
            return said == (set(codes), set(codes), away, "copies_missing" in codes)

        until(is_reported, f"{at} says {codes}", 60)

    def copies(self, without=()):
        """Returns how many workers have each chunk on their disks."""
        found = [0] * (BLOCKS // PER_CHUNK)
        for name in set(self.workers) - set(without):
            for path in (self.place / name).glob("dataset_id=*/first_block=*"):
                found[int(path.name.removeprefix("first_block=")) // PER_CHUNK] += 1
        return found

    def close(self):
        running = [*self.workers.values(), *self.planners]
        for process in [*(one.process for one in running), self.bucket]:
            if process.poll() is None:
                process.kill()
            process.wait()


class Queries:
    """Engines that query the workers without a pause."""

    SQL = "SELECT count(*), sum(block_number)::BIGINT FROM 's3://fleet/trial/chunks/*/records.parquet'"
    ENGINES = 3

    def __init__(self, fleet):
        self.fleet, self.away, self.wrong = fleet, set(), []
        self.answered = dict.fromkeys(sorted(fleet.workers), 0)
        self._changes, self._is_over = 0, threading.Event()
        names = list(self.answered)
        self._threads = [threading.Thread(target=self._run, args=(names[at :: self.ENGINES],)) for at in range(self.ENGINES)]
        for thread in self._threads:
            thread.start()

    @contextlib.contextmanager
    def without(self, *names):
        """Leaves these workers out for the length of a `with` block."""
        self.away |= set(names)
        self._changes += 1
        try:
            yield
        finally:
            self.away -= set(names)

    def _run(self, names):
        with contextlib.closing(DuckDb()) as engine:
            while not self._is_over.is_set():
                asked = [name for name in names if name not in self.away]
                # The engines may use at most half of the cores.
                self._is_over.wait(1)
                for name in asked:
                    self._ask(engine, name)

    def _ask(self, engine, name):
        before = self._changes
        if name in self.away:
            return
        try:
            [found] = engine.ask(self.fleet.addresses[name], [self.SQL], KEYS, QUERY_SECONDS)
        except Exception as error:
            found = str(error)[-600:]
        # A worker that goes away during a query may make it fail.
        if found != [BLOCKS, BLOCKS * (BLOCKS - 1) // 2] and before == self._changes:
            self.wrong.append((name, found))
        self.answered[name] += 1

    def wait(self):
        """Waits until each queried worker has answered a query that began after this call."""
        wanted = {name: count + 2 for name, count in self.answered.items() if name not in self.away}
        until(lambda: all(self.answered[name] >= count for name, count in wanted.items()), "queries are answered", 120)

    def end(self):
        self._is_over.set()
        for thread in self._threads:
            thread.join()


@pytest.fixture
def fleet(binary, place):
    machines = some_machines()
    made = []
    try:
        made.append(Fleet(binary, place, machines))
        yield made[0]
    finally:
        for each in made:
            print("\n".join(str(row) for row in each.seen.values()))
            for name, row in each.seen.items():
                if row["chunks_missing"]:
                    print(name, Hold(each.binary, each.place / name).run("chunk", "ls", "--state", "missing", code=None))
                    print(name, Hold(each.binary, each.place / name).run("status", code=None))
            each.close()
        machines.close()


@pytest.mark.prove(part="large cases")
def test_engines_find_all_rows_whatever_happens_to_machines(fleet, dice):
    for number in range(WORKERS):
        fleet.add(f"w{number}")
    fleet.plan()
    fleet.plan()
    until(fleet.is_settled, "all is in place", 90)
    fleet.expect("w0")
    queries = Queries(fleet)
    try:
        queries.wait()
        for _ in range(ROUNDS):
            killed, frozen, cut, drained = dice.sample(sorted(fleet.workers), 4)
            happen(fleet, queries, (killed, frozen, cut, drained))
        queries.wait()
        fleet.machines.cut_off("bucket")
        threading.Event().wait(AWAY_SECONDS)
        queries.wait()
        fleet.machines.connect("bucket")
        until(fleet.is_settled, "all is in place again", 90)
        fleet.expect("w1")
        queries.wait()
    finally:
        queries.end()
    print(f"{sum(queries.answered.values())} queries")
    assert queries.wrong == []
    assert min(fleet.copies()) >= COPIES


def happen(fleet, queries, names):
    """Kills one worker, freezes one, cuts one off and drains one. A planner dies too, and all of them return.
    """
    killed, frozen, cut, drained = names
    with queries.without(killed, frozen, cut):
        fleet.workers[killed].process.kill()
        fleet.workers[frozen].process.send_signal(signal.SIGSTOP)
        fleet.planners[0].process.kill()
        queries.wait()
        until(lambda: set(fleet.says(killed, frozen)[2]) <= {"silent", "lost"}, "both are silent")
        is_much = len(fleet.workers) < 2 * 5
        # The next look of the planner shows it.
        until(lambda: ("planning is suspended" in fleet.says()[1]) == is_much, "it is said whether anything is decided")
        code, notes, _ = fleet.says()
        # The exit code matches the notes. A larger fleet may already have replaced the missing copies.
        assert code == (4 if "copies are missing" in notes else 0)
        if is_much:
            assert code == 4
            fleet.expect(cut, "planner_frozen", "copies_missing", away=2)
        fleet.workers[frozen].process.send_signal(signal.SIGCONT)
        # If two of five workers were away at once, the planner would blame the network and decide nothing.
        until(lambda: fleet.is_settled((killed,)), "others have what was lost", 90)
        assert fleet.says(killed)[0::2] == (0, ["lost"])
        fleet.expect(cut, "workers_lost", away=1)
        fleet.machines.cut_off(cut)
        until(lambda: fleet.is_settled((killed, cut)), "others have what was cut off", 90)
        fleet.machines.connect(cut)
        fleet.workers[killed].process.wait()
        fleet.start(killed)
        fleet.plan()
        fleet.planners.pop(0)
        until(fleet.is_settled, "they are back", 90)
        fleet.expect(killed)
    fleet.plain.run("fleet", "drain", "--fleet", fleet.url, drained, "--wait")
    assert fleet.says()[0] == 0
    assert min(fleet.copies((drained,))) >= COPIES
    fleet.plain.run("fleet", "drain", "--fleet", fleet.url, drained, "--undo")
    until(fleet.is_settled, "it has its share again", 90)


@pytest.mark.waits
def test_others_take_the_chunks_of_a_worker_that_is_cut_off_until_it_is_back(fleet):
    for number in range(COPIES + 1):
        fleet.add(f"w{number}")
    fleet.plan()
    until(lambda: min(fleet.copies()) >= COPIES and fleet.is_settled(), "all is in place", 90)
    fleet.machines.cut_off("w0")
    until(lambda: min(fleet.copies(("w0",))) == COPIES, "others have what was cut off", 90)
    assert fleet.says("w0")[2] == ["lost"]
    fleet.machines.connect("w0")
    until(lambda: fleet.says("w0")[2] == ["here"], "it is back", 90)


@pytest.mark.alone
def test_a_list_comes_soon_after_the_machine_of_the_bucket_is_gone(fleet):
    fleet.add("w0")
    fleet.plan()
    until(lambda: min(fleet.copies()) == 1, "it has all", 90)
    worker = client(fleet.addresses["w0"], KEYS)
    listed = [each["Key"] for each in worker.list_objects_v2(Bucket="fleet")["Contents"]]
    before = of_duckdb(fleet.addresses["w0"], [Queries.SQL], KEYS, QUERY_SECONDS)
    fleet.machines.cut_off("bucket")
    began = time.monotonic()
    assert [each["Key"] for each in worker.list_objects_v2(Bucket="fleet")["Contents"]] == listed
    took = time.monotonic() - began
    print(f"after {took:.2f} s")
    # It takes 2 s. A bucket that takes connections and does not answer is given up after 10 s.
    assert took < 5
    assert of_duckdb(fleet.addresses["w0"], [Queries.SQL], KEYS, QUERY_SECONDS) == before


@pytest.mark.prove(part="wall times")
@pytest.mark.alone
def test_nobody_waits_long_for_a_bucket_that_takes_connections_and_is_silent(fleet):
    for name in ("w0", "w1"):
        fleet.add(name)
    fleet.plan()
    until(lambda: min(fleet.copies()) == 2, "both have all", 90)
    before = of_duckdb(fleet.addresses["w0"], [Queries.SQL], KEYS, QUERY_SECONDS)
    fleet.bucket.send_signal(signal.SIGSTOP)
    try:
        # No reader has asked the second worker for the list, so it asks the first one.
        for name in ("w0", "w1"):
            began = time.monotonic()
            assert of_duckdb(fleet.addresses[name], [Queries.SQL], KEYS, QUERY_SECONDS) == before
            print(f"{name} after {time.monotonic() - began:.2f} s")
            # The list takes 2 s. Without other workers it would take 10 s.
            assert time.monotonic() - began < 8
    finally:
        fleet.bucket.send_signal(signal.SIGCONT)


@pytest.mark.prove(part="large cases")
def test_a_worker_that_dies_unannounced_is_noticed(fleet):
    """Shows that the queries above can fail."""
    for name in ("w0", "w1"):
        fleet.add(name)
    fleet.plan()
    until(lambda: min(fleet.copies()) == 2, "both have all", 90)
    queries = Queries(fleet)
    try:
        queries.wait()
        assert queries.wrong == []
        fleet.workers["w0"].process.kill()
        until(lambda: queries.wrong, "it is noticed", 90)
    finally:
        queries.end()
    assert {name for name, _ in queries.wrong} == {"w0"}
