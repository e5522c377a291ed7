"""Tests one log with many programs. There are random appends, rollbacks, copies, deleted locks, restored
backups and kills, while other programs read over HTTP and on the command line. Acknowledged records are
there, and reach every consumer."""

import contextlib
import json
import shutil
import signal
import subprocess

import pytest

from hold import Hold, environment, number_of, repetitions
from log_program import LogProgram, ids_in
from serving import Operator, Serving

ROUNDS = number_of("LOGHOLD_WORLD_ROUNDS", repetitions(2, 4))
STEPS = number_of("LOGHOLD_WORLD_STEPS", 60)
LOCKED, CONFLICT, GONE = 8, 409, 410


class World:
    """The log, the records that it must have, and the records that each consumer has seen."""

    def __init__(self, binary, place, dice):
        self.binary, self.place, self.dice = binary, place, dice
        self.log = LogProgram(binary, place / "log")
        self.log.run("init", "--max-size-data-file", 65536)
        self.records, self.copies, self.count = [], [], 0
        self.seen = {"http": set(), "cli": set()}
        # The last record that the HTTP client has read and not committed yet.
        self.held, self.is_other = None, False
        self.serve()

    def serve(self):
        self.serving = Serving(Hold(self.binary, self.place / "data"), None, "--http", "0", "--log", self.log.directory)
        self.operator = Operator(self.serving)

    def new(self):
        made = []
        for _ in range(self.dice.randint(1, 40)):
            self.count += 1
            made.append(b"%d %s" % (self.count, b"x" * self.dice.choice([0, 10, 3000])))
        return made

    def took(self, first, made):
        """Notes acknowledged records. Their ids must follow the last record."""
        assert first == len(self.records) + 1, (first, len(self.records))
        self.records += made

    def append(self):
        made = self.new()
        done = self.log.run("append", stdin=b"\n".join(made) + b"\n", code=None)
        assert done.code in (0, LOCKED), done
        if done.code == 0:
            self.took(ids_in(done.stdout)[0], made)

    def append_over_http(self):
        made = self.new()
        answer = self.operator.open("/v1/log/records", "POST", b"\n".join(made), Content_Type="application/x-ndjson")
        told = json.load(answer)
        assert answer.status == 201, told
        self.took(told["first"], made)

    def roll_back(self, after=None):
        if after is None:
            after = self.dice.randint(max(0, len(self.records) - 30), len(self.records))
        if self.log.run("truncate", "--after", after, code=None).code == LOCKED:
            # The server is the writer.
            self.restart()
            self.log.run("truncate", "--after", after)
        del self.records[after:]

    def delete_lock(self):
        with contextlib.suppress(FileNotFoundError):
            (self.log.directory / "LOCK").unlink()

    def copy(self):
        """Copies the log by hard links, while nobody writes."""
        self.restart()
        self.stop()
        copy = LogProgram(self.binary, self.place / f"copy-{len(self.copies)}")
        subprocess.run(["cp", "-al", self.log.directory, copy.directory], check=True, env=environment())
        self.copies.append((copy, list(self.records)))
        self.serve()

    def restore(self):
        """Replaces the log under the server with a backup from some records ago."""
        backup = self.place / "backup"
        if not backup.exists():
            self.log.run("backup", backup)
            self.backed_up = list(self.records)
            return
        self.log.directory.rename(self.place / f"old-{len(list(self.place.iterdir()))}")
        backup.rename(self.log.directory)
        self.records, self.is_other = self.backed_up, True

    def read(self):
        """Reads over HTTP, as a client that works on what it has read."""
        answer = self.operator.open(f"/v1/log/records?consumer=http&limit={self.dice.randint(1, 60)}")
        assert answer.status == 200, answer.read()
        records = [json.loads(line) for line in answer.read().splitlines() if line.strip()]
        records = [record for record in records if "problem" not in record]
        self.seen["http"] |= {record["text"].encode() for record in records}
        # The next commit is for these records, not for those that were read before.
        self.held = records[-1] if records else None

    def work_while_it_is_rolled_back(self):
        """Replaces the records that a client works on with others that have the same ids."""
        self.read()
        if self.held is not None:
            last = self.held["id"]
            self.roll_back(self.dice.randint(max(0, last - 10), last - 1))
            while len(self.records) < last:
                self.dice.choice([self.append, self.append_over_http])()
            self.commit()

    def commit(self):
        """Commits the last read record, whatever happened since. Uses the record's place or, like simpler
        clients, its id."""
        if self.held is not None:
            position = self.held[self.dice.choice(["at", "id"])]
            answer = self.operator.open(f"/v1/log/consumers/http?position={position}", "PUT")
            told = json.load(answer)
            # In a log that was rolled back, the id may be past the end.
            assert answer.status in (200, 404, CONFLICT, GONE), told
            self.held = None

    def consume(self):
        done = self.log.run("--quiet", "tail", "--consumer", "cli", "-o", "raw", "--max", self.dice.randint(1, 60))
        self.seen["cli"] |= set(done.stdout.splitlines())

    def stop(self):
        self.serving.running.signal(self.dice.choice([signal.SIGTERM, signal.SIGKILL]))
        self.serving.running.ended()

    def restart(self):
        if self.is_other and self.held is not None:
            # Only a server that has seen the log being replaced can check a plain id, so the client uses the
            # place from here on.
            self.held["id"] = self.held["at"]
        self.stop()
        self.serve()

    def check(self):
        self.restart()
        assert self.log.records() == self.records
        self.log.run("check")
        for copy, records in self.copies:
            assert copy.records() == records, copy.directory
        for _ in range(len(self.records)):
            self.read()
            if self.held is None:
                break
            self.held["id"] = self.held["at"]
            self.commit()
        done = self.log.run("--quiet", "tail", "--consumer", "cli", "-o", "raw")
        self.seen["cli"] |= set(done.stdout.splitlines())
        for name, seen in self.seen.items():
            missed = [record[:20] for record in self.records if record not in seen]
            assert not missed, f"{name} has missed {missed}"


@pytest.mark.parametrize("number", range(ROUNDS))
def test_what_was_acknowledged_is_there_and_reaches_every_consumer(binary, place, dice, number):
    world = World(binary, place, dice)
    usual = [World.append, World.append_over_http, World.read, World.commit, World.consume]
    steps = usual * 4 + [World.roll_back, World.work_while_it_is_rolled_back, World.delete_lock, World.copy, World.restore, World.restart]
    told = []
    try:
        for _ in range(STEPS):
            step = dice.choice(steps)
            told.append(step.__name__)
            step(world)
        world.check()
    except BaseException:
        print(" ".join(told))
        raise
    finally:
        world.stop()
        shutil.rmtree(place / "log", ignore_errors=True)
