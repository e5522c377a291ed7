"""Random operations and faults beside producers and a reader. Each read has every record that was acknowledged before it,
once, with its values and under the number of its answer, and no row whose erasure had ended."""

import collections
import contextlib
import dataclasses
import http.client
import json
import os
import random
import re
import shutil
import signal
import threading
import typing
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pyarrow.parquet
import pytest

from hold import RUN_SECONDS_MAX, number_of, repetitions, until
from journal_objects import unpacked
from own_network import apart
from spoiled_bucket import STORE, Fault, Spoiler, spoiled_bucket
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_reader import PyIceberg

OPERATIONS = number_of("LOGHOLD_OPERATIONS", repetitions(10, 40))
STREAMS = ("kept", "remade")
OPTIONS = ("--seal-after", "100ms", "--grace", "3s")
PATIENCE = 120


@dataclasses.dataclass
class Life:
    """What the answers have promised about one stream, until it is removed. Records are known by their `uid`."""

    sent: dict[str, dict[str, typing.Any]] = dataclasses.field(default_factory=dict)
    numbers: dict[str, int] = dataclasses.field(default_factory=dict)
    leaving: set[str] = dataclasses.field(default_factory=set)
    erased: set[str] = dataclasses.field(default_factory=set)
    # A producer holds it while it waits for an answer.
    turn: threading.Lock = dataclasses.field(default_factory=threading.Lock)


def read_table(variables: dict[str, str], stream: str) -> list[dict[str, typing.Any]] | str:
    """Runs in a process of its own. A failure is no wrong answer, so it is returned as text."""
    os.environ.update(variables)
    try:
        return PyIceberg().rows(stream, None).drop_columns("_appended_at").to_pylist()
    except Exception as error:  # noqa: BLE001 - engines raise all kinds while the daemon is away
        return type(error).__name__


class Trial:
    def __init__(self, daemon: Daemon, dice: random.Random, bucket: Spoiler | None) -> None:
        self.daemon, self.dice, self.bucket = daemon, dice, bucket
        self.store = STORE if bucket else ("--store", (daemon.place / "store").as_uri())
        self.lives, self.ending = {stream: Life() for stream in STREAMS}, threading.Event()
        self.counts: collections.Counter[str] = collections.Counter()

    def start(self, *words: str) -> None:
        """A start that waits for the store may meet a spoiled request."""
        before, self.counts["starts"] = self.bucket and self.bucket.fault, self.counts["starts"] + 1
        if self.bucket:
            self.bucket.fault = lambda *_: None
        self.daemon.kill()
        self.daemon.serve(*self.store, *OPTIONS, *words)
        if self.bucket and before:
            self.bucket.fault = before

    def insist(self, method: str, path: str, body: str | None = None, **headers: str) -> typing.Any:
        """Sends a request until it is answered for good."""

        def once() -> typing.Any:
            with contextlib.suppress(OSError, http.client.HTTPException):
                answer = self.daemon.open(f"/v1/streams/{path}", method, body, **headers)
                report = json.loads(answer.read())
                assert answer.status < 300 or answer.status >= 500 or answer.status == 404, report
                return answer.status < 500 and report
            return None

        return until(once, f"{method} {path} is answered", PATIENCE)

    def produce(self, stream: str, dice: random.Random) -> None:
        life, count = self.lives[stream], 0
        while not self.ending.wait(0.03):
            with life.turn:
                batch = []
                for count in range(count + 1, count + 1 + dice.randint(1, 5)):  # noqa: B020 - it goes on counting
                    uid = f"{stream}-{count}"
                    batch.append({"uid": uid, "who": f"<{uid}>", "zip": count if dice.random() < 0.9 else f"z{count}", f"k{count // 200}": {"x": [count]}})
                life.sent |= {record["uid"]: record for record in batch}
                first = self.insist("POST", f"{stream}/records", json.dumps(batch), Idempotency_Key=uid)["first"]
                life.numbers |= {record["uid"]: first + place for place, record in enumerate(batch)}
                self.counts["records"] += len(batch)

    def read_on(self, dice: random.Random) -> None:
        with apart() as reader:
            while not self.ending.is_set():
                self.read(reader, dice.choice(STREAMS))
            for stream in STREAMS:
                until(lambda: self.read(reader, stream), f"{stream} answers", PATIENCE)  # noqa: B023 - it is called at once

    def read(self, reader: typing.Any, stream: str) -> bool:
        life = self.lives[stream]
        removals, promised, erased = self.counts["remake"], set(life.numbers), set(life.erased)
        table = reader.submit(read_table, self.daemon.environment, stream).result(PATIENCE)
        sent, numbers, leaving = dict(life.sent), dict(life.numbers), set(life.leaving)
        if isinstance(table, str) or (stream == "remade" and (removals % 2 or removals != self.counts["remake"])):
            self.counts[f"reads without a result: {table if isinstance(table, str) else 'removed meanwhile'}"] += 1
            return False
        found = {row["uid"]: row for row in table}
        assert len(found) == len(table), "a row is doubled"
        assert promised - leaving <= found.keys() <= sent.keys() - erased
        for uid, row in found.items():
            values = row | json.loads(row["_rest"] or "{}")
            assert numbers.get(uid, row["_record"]) == row["_record"], row
            assert all(str(value) == str(values[key]).strip('"') for key, value in sent[uid].items()), row
        self.counts["reads"] += 1
        self.counts["rows compared"] += len(table)
        return True

    def kill(self) -> None:
        self.start()

    def freeze(self) -> None:
        assert self.daemon.process
        self.daemon.process.send_signal(signal.SIGSTOP)
        self.ending.wait(self.dice.uniform(0, 1))
        self.daemon.process.send_signal(signal.SIGCONT)

    def pin(self) -> None:
        """Nobody waits for the answer, so the next operation meets the pin."""
        with contextlib.closing(http.client.HTTPConnection(self.daemon.address)) as connection:
            connection.request("PUT", f"/v1/streams/kept/pins?column=zip&type={self.dice.choice(['text', 'long', 'json'])}")
            self.ending.wait(0.05)

    def cancel(self) -> None:
        self.pin()
        self.insist("DELETE", "kept/pins")

    def set(self) -> None:
        self.insist("PATCH", f"kept?keep={self.dice.choice(['unseen', '1d'])}&seal-after={self.dice.choice([20, 100, 700])}ms")

    def erase(self) -> None:
        life = self.lives["kept"]
        known = [uid for uid in list(life.numbers)[-100:] if uid not in life.leaving]
        chosen = self.dice.sample(known, min(3, len(known)))
        life.leaving.update(chosen)
        self.insist("POST", "kept/erasures", json.dumps([life.numbers[uid] for uid in chosen]))
        if self.dice.random() < 0.5:
            self.start()
        until(lambda: self.insist("GET", "kept/erasures")["in_table"] == 0, "the rows leave the table", PATIENCE)
        life.erased.update(chosen)

    def remake(self) -> None:
        """Its count is odd while it is under way."""
        life = self.lives["remade"]
        with life.turn:
            self.insist("DELETE", "remade")
            life.sent, life.numbers = {}, {}
        self.counts["remake"] += 1

    def take_over(self) -> None:
        """The directory is lost when all is sealed. The new one is empty, or a backup from a moment before."""
        data, copy = self.daemon.place / "data", self.daemon.place / "copy"
        if self.dice.random() < 0.5:
            self.daemon.run("backup", data, copy, "--without-tables")
            self.ending.wait(0.2)
        with self.lives["kept"].turn, self.lives["remade"].turn:
            self.settle()
            self.daemon.kill()
            shutil.rmtree(data)
            if copy.exists():
                copy.rename(data)
            self.start("--take-over")

    def outage(self) -> None:
        assert self.bucket
        before, fault = self.bucket.fault, self.dice.choice([(404, ""), (502, ""), "cut"])
        self.bucket.fault = lambda *_: fault
        self.ending.wait(self.dice.uniform(0.2, 2))
        self.bucket.fault = before

    def settle(self) -> None:
        def is_settled(stream: str) -> bool:
            report = self.insist("GET", stream)
            return not (report.get("unsealed") or report.get("erasing") or (report.get("name") and report["rows"] is None))

        until(lambda: all(map(is_settled, STREAMS)), "all is sealed and erased", PATIENCE)

    def stored_text(self) -> str:
        files = {name: unpacked(body) for name, body in self.bucket.minio.objects().items()} if self.bucket else {}
        for path in self.daemon.entries("data") | self.daemon.entries("store"):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                files[str(path)] = path.read_bytes() if path.is_file() else b""
        tables = [content for name, content in files.items() if name.endswith(".parquet") and content.endswith(b"PAR1")]
        segments = [pyarrow.CompressedInputStream(pyarrow.BufferReader(content), "zstd").read() for name, content in files.items() if name.endswith(".zst")]
        return str([*files.values(), *segments, *(pyarrow.parquet.read_table(pyarrow.BufferReader(table)).to_pylist() for table in tables)])


def spoil_some(dice: random.Random) -> Callable[[str, str], Fault]:
    def fault(method: str, path: str) -> Fault:
        conflicts = [(409, "ConditionalRequestConflict")] * (method == "PUT" and "manifests/" in path)
        return dice.choice(["cut", "lost", (500, "InternalError"), (404, ""), *conflicts]) if dice.random() < 0.02 else None

    return fault


@pytest.mark.parametrize("store", [pytest.param("directory", marks=pytest.mark.waits), pytest.param("bucket", marks=pytest.mark.prove(part="timers"))])
def test_no_row_is_lost_doubled_changed_or_renumbered_and_no_erased_value_stays(idle: Daemon, dice: random.Random, store: str) -> None:
    with contextlib.ExitStack() as stack:
        bucket = stack.enter_context(spoiled_bucket(idle)) if store == "bucket" else None
        trial, others = Trial(idle, dice, bucket), [random.Random(dice.random()) for _ in range(4)]
        trial.start()
        if bucket:
            bucket.fault = spoil_some(others[3])
        operations = [trial.kill] * 3 + [trial.erase] * 2 + [trial.freeze, trial.pin, trial.pin, trial.cancel, trial.set, trial.remake, trial.take_over]
        with ThreadPoolExecutor(3) as pool:
            beside = [pool.submit(trial.produce, stream, own) for stream, own in zip(STREAMS, others, strict=False)] + [pool.submit(trial.read_on, others[2])]
            try:
                until(lambda: trial.counts["reads"], "the first read", PATIENCE)
                for operation in dice.choices(operations + [trial.outage] * bool(bucket), k=OPERATIONS):
                    trial.ending.wait(dice.uniform(0, 0.5))
                    assert not any(work.done() and work.result() for work in beside)
                    trial.counts[operation.__name__] += 1
                    operation()
                until(lambda: trial.lives["remade"].numbers, "each stream has a record", PATIENCE)
            finally:
                trial.ending.set()
                print(dict(trial.counts))
            if bucket:
                bucket.fault = lambda *_: None
            for work in beside:
                work.result(PATIENCE + RUN_SECONDS_MAX)
        trial.settle()
        until(lambda: not idle.ask("/v1/status")["troubles"], "all is well", PATIENCE)
        stored, kept = set(re.findall(r"<(kept-\d+)>", trial.stored_text())), trial.lives["kept"]
        assert [uid for uid in kept.numbers if (uid in stored) == (uid in kept.erased)] == []
