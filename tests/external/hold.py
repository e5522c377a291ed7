"""Runs the program under test with one data directory, and reads its output.

It also checks what must be true of every run.
"""

import hashlib
import json
import os
import pathlib
import signal
import subprocess
import threading
import time
import typing
from collections.abc import Callable

RUN_SECONDS_MAX = 90
WAIT_SECONDS_MAX = 30
TABLES = ("blocks", "transactions", "logs")
# Files of at least 1 MiB are written past the page cache.
LONG_BYTES = 1 << 20
# The seed is fixed in the suite, and `cargo xtask prove` varies it.
SEED = int(os.environ.get("LOGHOLD_SEED") or os.environ.get("LOGHOLD_PROVE_SEED") or 1)
# Root of `unshare -r` has a single user id, so it can neither become another user nor mount a device.
IS_ROOT = os.geteuid() == 0 and pathlib.Path("/proc/self/uid_map").read_text().split()[2:] != ["1"]


def number_of(variable, default):
    """Returns a count, which an environment variable can change."""
    return int(os.environ.get(variable, default))


def repetitions(short, whole):
    """Returns `short` in the gates, and `whole` if `LOGHOLD_PROVE` is set. `cargo xtask prove` sets it, and runs each
    file that calls this."""
    return whole if "LOGHOLD_PROVE" in os.environ else short


def until(condition: Callable[[], typing.Any], what: object, seconds: float = WAIT_SECONDS_MAX) -> typing.Any:
    """Waits for a condition in another process that gives no event. Fails if it takes too long."""
    pause = threading.Event()
    first = time.monotonic()
    end = first + seconds
    while True:
        began = time.monotonic()
        found = condition()
        if found:
            return found
        if time.monotonic() > end:
            raise AssertionError(f"waited {seconds} s in vain: {what}")
        # A condition that starts a program, or that waits long, would otherwise take a core from the other tests.
        pause.wait(min(max(0.005, 2 * (time.monotonic() - began), (began - first) / 10), 0.2))


def environment(**more):
    """Returns the environment, without variables that would change what the program does."""
    kept = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy") and not name.startswith(("AWS_", "LOGHOLD_"))}
    return kept | more


class Run:
    """The exit code and output of a finished run."""

    def __init__(self, words, code, stdout, stderr):
        self.words, self.code, self.stdout, self.stderr = words, code, stdout, stderr

    def json(self):
        return json.loads(self.stdout)

    def __repr__(self):
        return f"loghold {' '.join(map(str, self.words))}: exit {self.code}\nstdout: {self.stdout}\nstderr: {self.stderr}"


class Running:
    """A run in the background. Its `-v` output shows which chunks became ready."""

    def __init__(self, words, process):
        self.words, self.process = words, process
        self.ready = []
        self._run = None
        self._errors = []
        self._changed = threading.Condition()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    @property
    def pid(self):
        return self.process.pid

    def _read(self):
        for line in self.process.stderr:
            with self._changed:
                self._errors.append(line)
                words = line.split()
                if len(words) >= 3 and words[-1] == "ready" and words[-2].startswith("0x"):
                    self.ready.append(words[-2].rstrip(":"))
                self._changed.notify_all()
        with self._changed:
            self._changed.notify_all()

    def reported(self):
        """Returns the chunks that were reported ready so far."""
        with self._changed:
            return list(self.ready)

    def said(self):
        """Returns what it has written to stderr so far."""
        with self._changed:
            return "".join(self._errors)

    def wait_reported(self, count):
        """Waits until this many chunks were reported ready, or the run has ended."""
        with self._changed:
            self._changed.wait_for(lambda: len(self.ready) >= count or self.process.poll() is not None, RUN_SECONDS_MAX)

    def signal(self, number):
        if self.process.poll() is None:
            self.process.send_signal(number)

    def ended(self, seconds=RUN_SECONDS_MAX):
        try:
            code = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            self._reader.join(WAIT_SECONDS_MAX)
            raise AssertionError(f"a run hangs: {' '.join(map(str, self.words))}\n{''.join(self._errors)}") from None
        self._reader.join(WAIT_SECONDS_MAX)
        if self._run is None:
            with self.process.stdout as stdout:
                self._run = Run(self.words, code, stdout.read(), "".join(self._errors))
        return self._run

    def kill(self):
        self.signal(signal.SIGKILL)
        return self.ended()


class Hold:
    """The program with a data directory."""

    def __init__(self, binary, data_dir, variables=None):
        self.binary, self.data_dir = str(binary), pathlib.Path(data_dir)
        self.environment = environment(**(variables or {}))

    def _command(self, words):
        return [self.binary, "--data-dir", str(self.data_dir), "--allow-private", "--color=never", *words]

    def run(self, *words, stdin="", code=0):
        """Runs the program to its end, and checks its exit code. `None` allows any code."""
        done = subprocess.run(
            self._command(words),
            input=stdin,
            capture_output=True,
            text=True,
            env=self.environment,
            timeout=RUN_SECONDS_MAX,
            check=False,
        )
        run = Run(words, done.returncode, done.stdout, done.stderr)
        assert code is None or run.code == code, f"expected exit {code}:\n{run}"
        return run

    def start(self, *words, before=()):
        """Starts the program in the background. `before` has the words of a command that wraps it."""
        process = subprocess.Popen(
            [*before, *self._command(words)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=self.environment,
        )
        return Running(words, process)

    def chunks(self):
        """Returns all known chunks by id."""
        if not self.data_dir.exists():
            # A program that was killed at once has not created it, and a power cut may have removed it.
            return {}
        return {chunk["id"]: chunk for chunk in self.run("chunk", "ls", "-o", "json").json()}

    def ready(self):
        return {id: chunk for id, chunk in self.chunks().items() if chunk["state"] == "ready"}

    def count_published(self):
        """Returns the number of chunks in the layout. Chunks that are removed during the count are left out.
        """
        count = 0
        # Not Path.glob, which fails if a directory is removed between its listing and its opening.
        for _, directories, _ in os.walk(self.data_dir):
            count += sum(name.startswith("chunk=") for name in directories)
            directories[:] = [name for name in directories if not name.startswith((".", "chunk="))]
        return count

    def glob(self, table="*"):
        """Returns the documented pattern of the chunks' files, as engines get it."""
        return f"{self.data_dir}/dataset_id=*/first_block=*/last_block=*/chunk=*/{table}.parquet"


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def descriptor(dataset, first, end, urls, salt=""):
    """Returns a descriptor for `chunk get`. The id depends on the arguments."""
    id = sha256(f"{dataset}/{first}/{end}/{salt}".encode())
    return {
        "id": f"0x{id}",
        "dataset_id": dataset,
        "block_range": {"start": first, "end": end},
        "files": urls,
    }


def file_bytes(dice, most):
    """Returns random bytes, usually no more than `most`. One file in four is longer, and most of those do not
    end at a whole block."""
    length = dice.randint(1, most) if dice.random() < 0.75 else LONG_BYTES + dice.randint(0, LONG_BYTES)
    return dice.randbytes(length)


def write_descriptors(path, descriptors):
    path.write_text("".join(json.dumps(one) + "\n" for one in descriptors))
    return str(path)


class Contents:
    """The expected content of some chunks, to compare with the disk."""

    def __init__(self):
        self.digests = {}

    def add(self, id, name, data):
        self.digests.setdefault(id, {})[name] = sha256(data)

    def ids(self):
        return set(self.digests)

    def check_listed(self, hold):
        """Checks that every chunk that is listed as ready is complete and correct. Returns their ids."""
        ready = hold.ready()
        for id, chunk in ready.items():
            path = pathlib.Path(chunk["path"])
            wanted = self.digests[id]
            names = {name for name in os.listdir(path) if not name.startswith(("_", "."))}
            assert names == set(wanted), f"chunk {id} has {sorted(names)}, wanted {sorted(wanted)}"
            for name, digest in wanted.items():
                found = sha256((path / name).read_bytes())
                assert found == digest, f"{path / name} has wrong bytes"
        self.check_visible(hold)
        return set(ready)

    def check_visible(self, hold):
        """Checks that every chunk in the place where engines look is complete, listed or not. Chunks get
        there only by a rename."""
        for path in hold.data_dir.glob("dataset_id=*/first_block=*/last_block=*/chunk=*"):
            wanted = self.digests[path.name.removeprefix("chunk=")]
            for name, digest in wanted.items():
                assert sha256((path / name).read_bytes()) == digest, f"{path / name} is visible and wrong"
