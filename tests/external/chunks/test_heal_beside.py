"""Tests damage to a chunk with a lease. A correct copy replaces the damaged one at once, under the same
paths."""

import os
import pathlib
import signal
import subprocess
import sys
import threading

import duckdb
import pytest

from hold import Contents, descriptor, number_of, until, write_descriptors
from sample_chunks import ROWS, parquet
from serving import Serving

DATASET, CHUNKS = "healed", 3
KILLS = number_of("LOGHOLD_KILLS", 6)

# Prints on each line the content of the open file, and of the file that now has the same name.
READER = """
import hashlib, sys
digest = lambda file: hashlib.sha256(file.read()).hexdigest()
held = open(sys.argv[1], "rb")
print("up", flush=True)
for line in sys.stdin:
    held.seek(0)
    print(digest(held), digest(open(sys.argv[1], "rb")), flush=True)
"""


class Filled:
    """Chunks of one file each. A command under `loghold with` reads the second one, while one of its bits
    changes."""

    def __init__(self, hold, origin, place):
        self.hold, self.origin, self.contents, descriptors = hold, origin, Contents(), []
        for index in range(CHUNKS):
            data = parquet(index * ROWS)
            urls = {"blocks.parquet": origin.put(f"{index}/blocks.parquet", data)}
            descriptors.append(descriptor(DATASET, index * ROWS, (index + 1) * ROWS, urls))
            self.contents.add(descriptors[-1]["id"], "blocks.parquet", data)
        hold.run("chunk", "get", write_descriptors(place / "chunks.jsonl", descriptors))
        self.id = descriptors[1]["id"]
        self.path = pathlib.Path(hold.ready()[self.id]["path"]) / "blocks.parquet"
        self.source = "1/blocks.parquet"
        words = ["with", DATASET, f"{ROWS}..{2 * ROWS}", "--lease", "1h", "--", sys.executable, "-c", READER, str(self.path)]
        pipe = subprocess.PIPE
        self.reader = subprocess.Popen(hold._command(words), stdin=pipe, stdout=pipe, text=True, env=os.environ | hold.environment)
        assert self.reader.stdout.readline() == "up\n"

    def rot(self):
        """Flips a bit in place, in a text that engines do not need. Returns the new content of the file.

        The length never changes. A daemon that has just started checks lengths, and would heal the chunk before
        the test looks.
        """
        data = self.path.read_bytes()
        at = data.index(b"parquet-cpp")
        self.path.chmod(0o644)
        with self.path.open("r+b") as file:
            file.seek(at)
            file.write(bytes([data[at] ^ 1]))
        return self.read()[1]

    def read(self):
        self.reader.stdin.write("\n")
        self.reader.stdin.flush()
        return self.reader.stdout.readline().split()

    def rows(self):
        """Returns what SQL counts, and how many files a simple pattern finds."""
        with duckdb.connect() as connection:
            connection.execute(self.hold.run("sql-init", "duckdb").stdout)
            query = f"SELECT count(*), count(DISTINCT number) FROM loghold_chunks('{DATASET}', 'blocks')"
            files = connection.execute(f"SELECT count(*) FROM glob('{self.hold.glob()}')").fetchone()
            return (*connection.execute(query).fetchone(), *files)

    def verify(self, code):
        return self.hold.run("chunk", "verify", "-o", "json", code=code).json()

    def close(self):
        self.reader.stdin.close()
        assert self.reader.wait(30) == 0
        self.reader.stdout.close()


@pytest.fixture
def filled(hold, origin, place):
    made = Filled(hold, origin, place)
    yield made
    made.close()


@pytest.fixture(params=["alone", "beside serve"])
def served(request, filled):
    serving = Serving(filled.hold, None, "--http", "0") if request.param == "beside serve" else None
    yield filled
    if serving:
        assert serving.stop().code == 0


def test_a_sound_copy_takes_the_place_of_a_damaged_one_while_another_process_reads_it(served):
    [sound] = served.contents.digests[served.id].values()
    damaged = served.rot()
    assert damaged != sound
    stop, misses, looks = threading.Event(), [], [0]

    def look():
        while not stop.is_set():
            looks[0] += 1
            try:
                served.path.read_bytes()
            except FileNotFoundError:
                misses.append(looks[0])

    served.origin.gate(served.source)
    looking = threading.Thread(target=look)
    looking.start()
    try:
        verifying = served.hold.start("chunk", "verify", "-o", "json")
        served.origin.wait_at_gate(served.source)
        assert served.read() == [damaged, damaged], "nothing changes under the reader before the copy is there"
        assert served.rows() == (2 * ROWS, 2 * ROWS, CHUNKS)
        served.origin.open_gate(served.source)
        run = verifying.ended()
    finally:
        stop.set()
        looking.join()
    assert run.code == 0 and [(one["id"], one["is_healed"]) for one in run.json()] == [(served.id, True)], run
    assert served.read() == [damaged, sound], "an open file stays, and the name leads to the sound copy"
    assert not misses and looks[0] > 0, f"the file was gone at {len(misses)} of {looks[0]} looks"
    assert served.rows() == (CHUNKS * ROWS, CHUNKS * ROWS, CHUNKS)
    assert served.contents.check_listed(served.hold) == served.contents.ids()
    [aside] = (served.hold.data_dir / ".quarantine").iterdir()
    assert aside.name.startswith(served.id) and len(list(aside.iterdir())) == 2
    assert served.verify(0) == []
    assert len(served.hold.run("lease", "ls", "-o", "json").json()) == 1


@pytest.mark.waits
def test_what_cannot_be_healed_is_told_each_time_until_it_is(served):
    served.rot()
    data = served.origin.files.pop(f"/{served.source}")
    for _ in range(2):
        told = served.verify(5)
        assert [(one["id"], one["is_healed"]) for one in told] == [(served.id, False)] and told[0]["error"], told
    served.origin.files[f"/{served.source}"] = data
    until(lambda: served.hold.run("chunk", "verify", "-o", "json", code=None).code == 0, "it is healed", 90)
    assert served.contents.check_listed(served.hold) == served.contents.ids()


def kill_while_healing(filled, dice, is_first):
    """Kills a verification while it fetches (if `is_first`), or at any moment."""
    damaged = filled.rot()
    if is_first:
        filled.origin.gate(filled.source)
    running = filled.hold.start("chunk", "verify")
    if is_first:
        filled.origin.wait_at_gate(filled.source)
    else:
        until(lambda: filled.read()[1] != damaged or running.process.poll() is not None or dice.random() < 0.02, "a moment")
    running.signal(signal.SIGKILL)
    running.ended()
    if is_first:
        filled.origin.open_gate(filled.source)


def test_a_healing_that_is_killed_is_taken_up_by_the_next_run(filled, dice):
    for number in range(KILLS):
        kill_while_healing(filled, dice, number == 0)
        assert filled.path.exists()
        filled.verify(0)
        assert filled.contents.check_listed(filled.hold) == filled.contents.ids(), f"after kill {number}"


def test_a_damaged_chunk_that_is_deleted_under_its_lease_stays_deleted(served):
    served.rot()
    served.origin.files.pop(f"/{served.source}")
    served.verify(5)
    served.hold.run("chunk", "rm", served.id, code=None)
    assert served.path.exists(), "the lease keeps it"
    for _ in range(2):
        assert served.verify(0) == []
        assert served.id not in served.hold.ready()
