"""Tests a fleet of real processes that share a store. Workers are killed, drained and return, planners die,
and the store disappears, while every block stays readable at some worker."""

import json
import os
import re
import signal
import threading
import time
import urllib.request

import pytest

from engines import client
from file_systems import loop_file_system
from fleet_plan import LOOKS, PLAN, SIGNS, follow_last_plan
from hold import Hold, until
from serving import Operator, Serving, expect

BLOCKS = 300


class Fleet:
    """A store in a bucket or a directory, its chunks, and the processes that use it."""

    def __init__(self, binary, place, url, variables):
        self.place, self.url = place, url
        self.hold = lambda name: Hold(binary, place / name, variables)
        self.plain = self.hold("none")
        self.workers, self.planners = {}, []
        (place / "plan.toml").write_text(PLAN.format(store=url))
        records = "".join(f"{number}\n" for number in range(BLOCKS))
        self.plain.run("log", "append", "--log", place / "log", "--create", stdin=records)
        self.seal()

    def seal(self):
        self.plain.run("seal", "--log", str(self.place / "log"), "--plan", str(self.place / "plan.toml"))

    def run(self, command, *words, code=0):
        return self.plain.run("fleet", command, "--fleet", self.url, *words, code=code)

    def join(self, name, capacity="1GiB", data=None):
        words = ("--name", name, *SIGNS, "--capacity", capacity)
        self.workers[name] = self.hold(data or name).start("fleet", "join", "--fleet", self.url, *words)

    def plan(self):
        self.planners.append(self.plain.start("fleet", "run", "--fleet", self.url, "--copies", "2", *LOOKS))

    def status(self):
        return {row["name"]: row for row in self.run("status", "-o", "json", code=None).json()}

    def is_settled(self, workers):
        """Whether these workers, and no others, have two copies of everything, and nothing more will move."""
        rows = self.status()
        there = {name for name, row in rows.items() if row["chunks"] > 0 and row["chunks_missing"] == 0}
        is_whole = there == set(workers) and sum(row["chunks"] for row in rows.values()) == 2 * BLOCKS // 10
        return is_whole and follow_last_plan(self.plain, self.url, [rows[name] for name in there])

    def has_last_plan(self) -> bool:
        """Whether all workers follow the last plan, and lack none of its chunks."""
        rows = list(self.status().values())
        return all(row["chunks_missing"] == 0 for row in rows) and follow_last_plan(self.plain, self.url, rows)

    def blocks_of(self, name):
        """Returns the first blocks of the chunks on a worker's disk."""
        paths = (self.place / name).glob("dataset_id=*/first_block=*")
        return sorted(int(path.name.removeprefix("first_block=")) for path in paths)

    def chunks_in_sign(self, name: str) -> int:
        """Returns how many chunks a worker has by its last sign of life. The store has to be a directory."""
        holds = json.loads((self.place / f"store/fleet/workers/{name}.json").read_text())["holds"].get(self.url, "")
        runs = [[int(end) for end in run.split("-")] for run in holds.split(",") if run]
        return sum(run[-1] - run[0] + 1 for run in runs)

    def copies(self, workers=None):
        """Returns how many living workers have each chunk on their disks."""
        living = workers or [name for name, worker in self.workers.items() if worker.process.poll() is None]
        blocks = [block for name in living for block in self.blocks_of(name)]
        return [blocks.count(first) for first in range(0, BLOCKS, 10)]

    def close(self):
        for process in [*self.workers.values(), *self.planners]:
            if process.process.poll() is None:
                process.process.kill()
                process.process.wait()


@pytest.fixture
def fleet(request, binary, place):
    if getattr(request, "param", "directory") == "directory":
        (place / "store").mkdir()
        made = Fleet(binary, place, f"file://{place}/store", {})
    else:
        minio = request.getfixturevalue("minio")
        minio.client().create_bucket(Bucket="fleet")
        made = Fleet(binary, place, f"s3://fleet/{place.name}", minio.variables())
    yield made
    made.close()


@pytest.mark.waits
@pytest.mark.parametrize("fleet", ["directory", pytest.param("bucket", marks=pytest.mark.prove(part="large cases"))], indirect=True)
def test_every_block_stays_at_a_worker_whoever_dies(fleet):
    for name in "abcd":
        fleet.join(name)
    fleet.plan()
    fleet.plan()
    until(lambda: fleet.is_settled("abcd"), "all is in place")
    seen, is_over = [], threading.Event()

    def watch():
        while not is_over.wait(0.01):
            seen.append(min(fleet.copies()))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        fleet.planners[0].process.kill()
        fleet.workers["a"].process.kill()
        until(lambda: fleet.is_settled("bcd"), "others have what was lost")
        assert fleet.status()["a"]["state"] == "lost"
        fleet.workers["b"].process.send_signal(signal.SIGSTOP)
        until(lambda: fleet.status()["b"]["state"] == "silent", "the frozen one is silent")
        fleet.workers["b"].process.send_signal(signal.SIGCONT)
        until(lambda: fleet.status()["b"]["state"] == "here", "it is back")
        fleet.join("a")
        until(lambda: fleet.is_settled("abcd"), "the lost one has its share again")
        fleet.run("drain", "c")
        until(lambda: fleet.is_settled("abd"), "the drained one has given everything away")
    finally:
        is_over.set()
        watcher.join()
    assert min(seen) >= 1, "a block was at no worker"
    assert seen[-1] >= 2
    # New chunks get their places too.
    more = "".join(f"{number}\n" for number in range(100))
    fleet.plain.run("log", "append", "--log", str(fleet.place / "log"), stdin=more)
    fleet.seal()
    until(lambda: fleet.run("route", "trial", "399", code=None).code == 0, "the last block is at hand")


@pytest.mark.prove(part="timers")
@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_a_worker_answers_for_what_others_have(fleet):
    served = {}
    try:
        for name in "ab":
            hold = fleet.hold(name)
            hold.environment["LOGHOLD_WORKER"] = name
            served[name] = Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet", "--http", "0")
        until(lambda: len(fleet.status()) == 2, "both have joined")
        fleet.run("place", "--copies", "1")
        until(lambda: sum(row["chunks_missing"] for row in fleet.status().values()) == 0 and min(fleet.copies("ab")) == 1, "all is in place")
        of_b = json.loads(fleet.run("route", "trial", str(fleet.blocks_of("b")[0]), "-o", "json").stdout)[0]
        key = of_b["path"].removeprefix("s3://fleet/") + "/records.parquet"

        def answers():
            with urllib.request.urlopen(f"{served['b'].told['http']}/metrics") as metrics:
                found = re.search(r"^loghold_s3_answer_seconds_count (\d+)", metrics.read().decode(), re.M)
            return int(found[1]) if found else 0

        reader = client(served["a"].address)
        assert [bucket["Name"] for bucket in reader.list_buckets()["Buckets"]] == ["fleet"]

        def came_from_b():
            before = answers()
            body = reader.get_object(Bucket="fleet", Key=key)["Body"].read()
            assert body.startswith(b"PAR1") and body.endswith(b"PAR1")
            return answers() > before

        assert came_from_b()
        # A file that is cut short at the other worker is read from the store, even if the client knows its
        # version from a listing.
        cut = next((fleet.place / "b").glob(f"dataset_id=*/first_block={fleet.blocks_of('b')[2]}/**/records.parquet"))
        whole = cut.read_bytes()
        cut.write_bytes(whole[:-9])
        told = json.loads(fleet.run("route", "trial", str(fleet.blocks_of("b")[2]), "-o", "json").stdout)[0]
        key = told["path"].removeprefix("s3://fleet/") + "/records.parquet"
        assert [found["Size"] for found in reader.list_objects_v2(Bucket="fleet", Prefix=key)["Contents"]] == [len(whole)]
        assert reader.get_object(Bucket="fleet", Key=key)["Body"].read() == whole
        served["b"].running.kill()
        other = json.loads(fleet.run("route", "trial", str(fleet.blocks_of("b")[1]), "-o", "json").stdout)[0]
        key = other["path"].removeprefix("s3://fleet/") + "/records.parquet"
        assert reader.get_object(Bucket="fleet", Key=key)["Body"].read().startswith(b"PAR1"), "the store has it"
    finally:
        for serving in served.values():
            serving.running.kill()


# With many requests at once, the last one can wait for a second on a busy machine, and a worker then sends it again.
FEW_AT_ONCE = ("--connections", "2")


def downloads_in(requests):
    return [path for method, path in requests if method == "GET" and path.endswith("/records.parquet")]


@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_what_a_worker_fetches_comes_from_others(fleet, request):
    minio, served = request.getfixturevalue("minio"), []

    def join(name):
        hold = fleet.hold(name)
        hold.environment |= {"LOGHOLD_WORKER": name, "LOGHOLD_CAPACITY": "1GiB", "LOGHOLD_SIGN_EVERY": "3s"}
        served.append(Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet", *FEW_AT_ONCE))
        until(lambda: name in fleet.status(), "it has joined")

    def files_fetched():
        return len(downloads_in(minio.requests))

    try:
        # Each worker reads one footer from the store, for the columns of its table.
        before = files_fetched() + BLOCKS // 10 + 1
        join("a")
        fleet.run("place", "--copies", "1")
        until(lambda: min(fleet.copies("a")) == 1 and files_fetched() >= before, "it has all")
        assert files_fetched() == before
        join("b")
        damaged = next((fleet.place / "a").glob("dataset_id=*/first_block=50/**/records.parquet"))
        damaged.write_bytes(bytes(damaged.stat().st_size))
        fleet.run("place", "--copies", "2")
        until(lambda: min(fleet.copies("ab")) == 2 and files_fetched() >= before + 2, "both have all")
        assert files_fetched() == before + 2, "only a footer and what was damaged there come from the store"
        [whole] = until(lambda: list((fleet.place / "b").glob("dataset_id=*/first_block=50/**/records.parquet")), "it is there")
        assert whole.read_bytes().startswith(b"PAR1")
    finally:
        for serving in served:
            serving.running.kill()


@pytest.mark.alone
@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_nobody_waits_for_a_dead_store_or_worker_while_another_one_has_the_bytes(fleet, minio):
    served = {}
    try:
        for name in "abc":
            hold = fleet.hold(name)
            hold.environment |= {"LOGHOLD_WORKER": name, "LOGHOLD_CAPACITY": "1GiB", "LOGHOLD_SIGN_EVERY": "1s"}
            served[name] = Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet")
        until(lambda: len(fleet.status()) == 3, "all have joined")
        fleet.run("place", "--copies", "2")
        until(lambda: min(fleet.copies("abc")) == 2, "all is in place")
        # Chunks that `a` does not have, but `b` and `c` do.
        elsewhere = sorted(set(fleet.blocks_of("b")) & set(fleet.blocks_of("c")))[:6]
        blocks = [*elsewhere, fleet.blocks_of("a")[0]]
        paths = [fleet.run("route", "trial", str(block), "-o", "json").json()[0]["path"] for block in blocks]
        keys = [path.removeprefix("s3://fleet/") + "/records.parquet" for path in paths]
        reader = client(served["a"].address)
        # The endpoint of `a` reads the plan every ten seconds.
        threading.Event().wait(11)

        def takes(key):
            began = time.monotonic()
            assert reader.get_object(Bucket="fleet", Key=key)["Body"].read().startswith(b"PAR1")
            return time.monotonic() - began

        served["b"].running.process.send_signal(signal.SIGSTOP)
        waits = [takes(key) for key in keys[:2]]
        with minio.silence:
            waits += [takes(key) for key in (keys[2], keys[3], keys[6])]
        # The same for objects that were listed.
        assert reader.list_objects_v2(Bucket="fleet", Prefix=keys[4].split("chunks/")[0])["KeyCount"] > 0
        with minio.silence:
            waits += [takes(key) for key in keys[4:6]]
        # On a machine that is busy with other tests, part of this time is not waiting for the store.
        assert max(waits) < 3 and sorted(waits)[3] < 2, waits
    finally:
        for serving in served.values():
            serving.running.kill()


@pytest.mark.waits
@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_a_worker_that_nobody_has_queried_knows_its_table_while_the_store_is_away(fleet, request):
    minio, hold = request.getfixturevalue("minio"), fleet.hold("a")
    hold.environment |= {"LOGHOLD_WORKER": "a", "LOGHOLD_CAPACITY": "1GiB", "LOGHOLD_SIGN_EVERY": "1s"}
    serving = Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet")
    try:
        until(lambda: "a" in fleet.status(), "it has joined")
        fleet.run("place")
        until(lambda: min(fleet.copies("a")) == 1, "it has all")
        # Unlike `rglob`, `walk` tolerates a staging directory that vanishes.
        until(lambda: any("names.json" in files for _, _, files in os.walk(hold.data_dir)), "it has found the table")
        until(lambda: not any("/manifests/" in path for _, path in requests_of_a_second(minio)), "it has read the table")
        with minio.silence, urllib.request.urlopen(f"http://{serving.address}/v1/namespaces/trial/tables/records", timeout=60) as answer:
            assert json.load(answer)["metadata"]["snapshots"][0]["summary"]["total-records"] == str(BLOCKS)
    finally:
        serving.running.kill()


@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_a_planner_says_that_its_store_was_removed(fleet, request):
    bucket = request.getfixturevalue("minio").client()
    fleet.join("a")
    fleet.plan()
    until(lambda: min(fleet.copies()) == 1, "it has all")
    for entry in bucket.list_objects_v2(Bucket="fleet")["Contents"]:
        bucket.delete_object(Bucket="fleet", Key=entry["Key"])
    until(lambda: "if its stream was removed" in fleet.planners[0].said(), "the planner says so")


def requests_of_a_second(minio):
    before = len(minio.requests)
    threading.Event().wait(1)
    return minio.requests[before:]


@pytest.mark.alone
@pytest.mark.prove(part="wall times")
@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_a_new_chunk_leaves_the_store_once(fleet, request):
    """This bounds wall time: after a peer has taken a second to respond, a worker reads from the store."""
    minio, served = request.getfixturevalue("minio"), []
    try:
        for name in "abc":
            hold = fleet.hold(name)
            # A worker waits up to four signs of life for a chunk that it can copy from another worker. It
            # looks for a new plan every ten seconds.
            hold.environment |= {"LOGHOLD_WORKER": name, "LOGHOLD_CAPACITY": "1GiB", "LOGHOLD_SIGN_EVERY": "15s"}
            served.append(Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet", *FEW_AT_ONCE))
        until(lambda: len(fleet.status()) == 3, "all have joined")
        before = len(minio.requests)
        fleet.planners.append(fleet.plain.start("fleet", "run", "--fleet", fleet.url, "--copies", "2", "--every", "13s"))
        until(lambda: min(fleet.copies("abc")) == 2, "all is in place", 90)
        # Each worker also reads the footer of the last chunk, for the columns of its table.
        until(lambda: len(downloads_in(minio.requests[before:])) >= BLOCKS // 10 + len(served), "all have read the footer")
        fetched = downloads_in(minio.requests[before:])
        assert len(fetched) - len(served) == len(set(fetched)) == BLOCKS // 10, len(fetched)
        assert sum(f"/chunks/{BLOCKS - 10}-" in path for path in fetched) == 1 + len(served)
    finally:
        for serving in served:
            serving.running.kill()


@pytest.mark.prove(part="timers")
@pytest.mark.parametrize("fleet", ["bucket"], indirect=True)
def test_a_worker_asks_the_store_as_often_as_its_costs_say(fleet, request):
    """A worker makes one write and about three reads for each sign of life. The endpoint also reads every ten
    seconds."""
    minio, hold = request.getfixturevalue("minio"), fleet.hold("a")
    hold.environment |= {"LOGHOLD_WORKER": "a", "LOGHOLD_CAPACITY": "1GiB", "LOGHOLD_SIGN_EVERY": "1800ms"}
    serving = Serving(hold, None, "--fleet", fleet.url, "--bucket", "fleet")
    try:
        until(lambda: "a" in fleet.status(), "it has joined")
        fleet.run("place")
        until(lambda: min(fleet.copies("a")) == 1 and fleet.status()["a"]["chunks_missing"] == 0, "it has all")
        threading.Event().wait(2)
        before = len(minio.requests)
        threading.Event().wait(9)
        # The endpoint reads all chunks of the new plan once.
        asked = [method for method, path in minio.requests[before:] if "/fleet/" in path.removeprefix("/fleet/")]
    finally:
        serving.running.kill()
    signs, reads = asked.count("PUT"), asked.count("GET") + asked.count("HEAD")
    assert 4 <= signs <= 6 and len(asked) == signs + reads, asked
    assert reads <= 3 * (signs + 1) + 1, asked


@pytest.mark.waits
def test_without_a_planner_or_a_store_everything_stays(fleet):
    fleet.join("a")
    fleet.join("b")
    until(lambda: len(fleet.status()) == 2, "both have joined")
    fleet.run("place", "--copies", "1")
    until(lambda: min(fleet.copies()) == 1, "all is in place")
    store = fleet.place / "store"
    store.rename(fleet.place / "away")
    threading.Event().wait(3)
    assert min(fleet.copies()) == 1 and all(worker.process.poll() is None for worker in fleet.workers.values())
    (fleet.place / "away").rename(store)
    fleet.run("place", "--copies", "2")
    until(lambda: min(fleet.copies()) == 2, "they go on")
    fleet.run("place")
    threading.Event().wait(2)
    assert min(fleet.copies()) == 2, "what is not said stays as it was"


@pytest.mark.prove(part="timers")
def test_every_surface_says_how_workers_do_whoever_plans(fleet):
    """Tests without a planner, with one that decides nothing, and with one that works."""
    hold = fleet.hold("watcher")
    hold.environment |= {"LOGHOLD_WORKER": "watcher", "LOGHOLD_CAPACITY": "1GiB"}
    # Without this, chunks that the worker gives away would count as additional copies for two minutes.
    hold.environment |= {"LOGHOLD_SIGN_EVERY": "900ms", "LOGHOLD_DRAIN": "500ms"}
    serving = Serving(hold, None, "--fleet", fleet.url, "--http", "0")
    operator = Operator(serving)

    def states():
        return {name: row["state"] for name, row in fleet.status().items()}

    def fleet_metrics():
        return {key: value for key, value in operator.metrics().items() if key[0].startswith("loghold_fleet")}

    try:
        for name in "abcde":
            fleet.join(name)
        fleet.plan()
        everybody = [*"abcde", "watcher"]
        until(lambda: fleet.is_settled(everybody), "all is in place")
        until(lambda: fleet.run("status", code=None).code == 0, "nothing is missing")
        rows = fleet.status()
        assert all(row["last_sign_ms"] < 3_000 and row["stored_bytes"] > 0 and row["free_bytes"] > 0 for row in rows.values()), rows
        expect(hold, operator)

        fleet.planners[0].kill()
        expect(hold, operator, "planner_stopped")
        assert "no planner has run" in fleet.run("status").stderr
        fleet.workers["a"].kill()
        until(lambda: states()["a"] == "silent", "it is silent, and no planner says so")
        told = fleet.run("status", code=4)
        assert "copies are missing" in told.stderr, told
        for block in fleet.blocks_of("a"):
            names = {row["name"] for row in fleet.run("route", "trial", str(block), "-o", "json").json()}
            assert names and "a" not in names, names
        expect(hold, operator, "planner_stopped", "workers_lost")

        fleet.plan()
        until(lambda: fleet.is_settled(everybody[1:]), "others have what was lost")
        expect(hold, operator, "workers_lost")
        assert fleet.run("status").code == 0
        fleet.workers["b"].kill()
        fleet.workers["c"].kill()
        until(lambda: list(states().values()).count("silent") == 2, "two at once are silent")
        expect(hold, operator, "copies_missing", "planner_frozen", "workers_lost")
        told = fleet.run("status", code=4).stderr
        assert "planning is suspended" in told, told
        assert "planning is suspended" in fleet.run("place", "--dry-run", code=4).stderr
        assert fleet_metrics()["loghold_fleet_workers", "silent"] == 2
        for name in "abc":
            fleet.join(name)
        until(lambda: fleet.is_settled(everybody), "all are back")
        expect(hold, operator)
        assert fleet_metrics()["loghold_fleet_workers", "here"] == len(everybody)
    finally:
        serving.running.kill()


@pytest.mark.waits
def test_what_a_full_disk_cannot_take_goes_to_others(fleet):
    (fleet.place / "disk").mkdir()
    disk = loop_file_system(fleet.place / "disk", "ext4", 64 << 20)
    (fleet.place / "e").symlink_to(disk.mount_point)
    try:
        for name in "abcd":
            fleet.join(name)
        fleet.join("e", "9GiB", disk.mount_point)
        fleet.plan()
        until(lambda: fleet.is_settled("abcde"), "all is in place")
        had = fleet.blocks_of("e")
        assert len(had) > BLOCKS // 10 // 2, "it is the largest by its word"
        disk.leave_none()
        more = "".join(f"{number}\n" for number in range(100))
        fleet.plain.run("log", "append", "--log", str(fleet.place / "log"), stdin=more)
        fleet.seal()
        until(lambda: "disk_full" in fleet.status()["e"]["conditions"], "it says why nothing comes")
        until(lambda: fleet.run("status", code=None).code == 0 and fleet.run("route", "trial", "399", code=None).code == 0, "others have the new ones")
        assert fleet.blocks_of("e") == had
        why = {row["name"]: row for row in fleet.run("why", "trial", "399", "-o", "json").json()}
        assert "disk_full" in why["e"]["conditions"] and not why["e"]["is_here"]
        disk.give_room()
        until(lambda: fleet.status()["e"]["conditions"] == [], "there is room again", 60)
        until(lambda: len(fleet.blocks_of("e")) > len(had), "it takes its part again", 60)
    finally:
        fleet.close()
        disk.close()


@pytest.mark.prove(part="timers")
def test_who_was_lost_and_is_back_lets_nothing_go_before_a_planner_knows(fleet):
    fleet.join("a")
    fleet.join("b")
    fleet.plan()
    until(lambda: fleet.is_settled("ab"), "all is in place")
    fleet.workers["a"].kill()
    until(lambda: fleet.status()["a"]["state"] == "lost", "it is lost")
    fleet.planners[0].kill()
    fleet.join("a")
    threading.Event().wait(3)
    assert len(fleet.blocks_of("a")) == BLOCKS // 10
    fleet.plan()
    until(lambda: fleet.is_settled("ab"), "it has its share again")


@pytest.mark.prove(part="timers")
def test_people_say_what_they_want_once_and_for_all_planners(fleet):
    assert "is not set for this fleet" in fleet.run("copies", code=3).stderr
    for name in "abc":
        fleet.join(name)
    fleet.plan()
    until(lambda: fleet.is_settled("abc"), "all is in place")
    other = fleet.plain.start("fleet", "run", "--fleet", fleet.url, "--copies", "3", *LOOKS)
    fleet.planners.append(other)
    until(lambda: "differs from the fleet's setting" in other.said(), "it is told that its number does not count")
    fleet.run("copies", "3")
    assert [row["copies"] for row in fleet.run("copies", "-o", "json").json()] == [3]
    until(lambda: min(fleet.copies()) == 3, "there are three of each")
    fleet.run("copies", "2")
    until(lambda: fleet.is_settled("abc"), "there are two again")
    other.kill()
    # Beside a paused worker, a planner keeps each third copy that a sign of life still names, and that is fetched again.
    until(lambda: sum(map(fleet.chunks_in_sign, "abc")) == 2 * BLOCKS // 10, "the workers have said that the third copies are gone")

    fleet.run("pause", "a")
    until(lambda: fleet.status()["a"]["state"] == "paused", "a planner knows")
    # A planner that read the signs of life just before may still have assigned a third copy.
    until(fleet.has_last_plan, "the workers have what the plan with the pause assigns")
    had = {name: fleet.blocks_of(name) for name in "abc"}
    fleet.workers["a"].kill()
    threading.Event().wait(8)
    assert {name: fleet.blocks_of(name) for name in "abc"} == had, f"it would be lost, and nothing moves: {fleet.planners[0].said()}"
    fleet.join("a")
    fleet.run("pause", "a", "--undo")
    until(lambda: fleet.status()["a"]["state"] == "here", "the maintenance is over")
    told = fleet.run("drain", "a", "--wait")
    assert "can be shut down" in told.stderr
    assert min(fleet.copies("bc")) == 2
    fleet.workers["a"].kill()
    assert fleet.run("status").code == 0


@pytest.mark.waits
def test_a_drain_waits_for_a_planner_that_has_seen_a_lost_worker(fleet):
    for name in "abc":
        fleet.join(name)
    fleet.plan()
    until(lambda: fleet.is_settled("abc"), "all is in place")
    fleet.workers["a"].kill()
    until(lambda: fleet.status()["a"]["state"] == "lost", "it is lost")
    fleet.planners[0].kill()
    drain = fleet.plain.start("fleet", "drain", "--fleet", fleet.url, "a", "--wait")
    until(lambda: "no planner has seen the drain request yet" in drain.said(), "the old plan does not count")
    fleet.plan()
    until(lambda: "can be shut down" in drain.said(), "the planner has forgotten it")
    assert drain.process.wait() == 0


def test_wrong_calls_say_what_is_wrong(fleet):
    assert "no worker has joined" in fleet.run("place", code=3).stderr
    assert "not in any chunk of this fleet" in fleet.run("route", "trial", "5", code=3).stderr
    assert "has ever joined" in fleet.run("drain", "nobody", code=3).stderr
    fleet.join("a")
    until(lambda: "a" in fleet.status(), "it has joined")
    run = fleet.hold("other").run("fleet", "join", "--fleet", fleet.url, "--name", "a", *SIGNS, code=1)
    assert "give each worker a unique name" in run.stderr
    assert "no disk space for 30 copies" in fleet.run("place", "--copies", "2", code=4).stdout


def test_a_hold_has_what_a_published_list_names(binary, place, origin):
    names = {first: f"trial__{first}_to_{first + 9}.parquet" for first in (0, 10, 20)}
    for name in names.values():
        origin.put(name, b"PAR1" + name.encode())

    def publish(*blocks):
        files = [{"name": names[first], "n_bytes": len(origin.files["/" + names[first]])} for first in blocks]
        origin.files["/list.json"] = json.dumps({"files": files}).encode()

    def blocks():
        return {row["block_range"]["start"] for row in hold.run("chunk", "ls", "-o", "json").json() if row["state"] == "ready"}

    publish(0, 10)
    hold = Hold(binary, place / "data")
    serving = Serving(hold, None, "--http", "0")
    following = hold.start("fleet", "follow", origin.url("list.json"), "--dataset", "trial", "--every", "200ms", "--drain", "300ms")
    try:
        until(lambda: blocks() == {0, 10}, "what is named is there")
        publish(10, 20)
        until(lambda: blocks() == {10, 20}, "it follows the list")
        for broken in (b"", b"{}", json.dumps({"files": []}).encode()):
            origin.files["/list.json"] = broken
            threading.Event().wait(0.7)
            assert blocks() == {10, 20}, broken
        publish(0)
        until(lambda: blocks() == {0}, "it goes on")
    finally:
        following.signal(signal.SIGTERM)
        following.ended()
        serving.running.kill()
    assert "the current chunks" in following.ended().stderr
