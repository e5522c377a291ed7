"""`loghold serve DIR` in a network with loopback only, and the commands that ask it."""

import contextlib
import json
import os
import pathlib
import subprocess
import typing
from collections.abc import Iterator

import pytest

from engines import HTTPFS
from hold import RUN_SECONDS_MAX, Run, environment
from own_network import loopback_alone
from serving import Operator

# The network is the test's own, so the usual ports are free.
ADDRESS = "127.0.0.1:9700"


class Daemon(Operator):
    """It listens where commands look for it by default."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        self.binary, self.place, self.address = binary, place, ADDRESS
        self.environment = environment(HOME=str(place / "home"), NO_COLOR="1")
        self.process: subprocess.Popen[str] | None = None
        self.commands: list[subprocess.Popen[bytes]] = []

    def serve(self, *words: object, directory: str = "data") -> None:
        command = [self.binary, "serve", self.place / directory, "-o", "json", *map(str, words)]
        with open(self.place / "serve.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=self.environment)
        assert self.process.stdout and "}\n" in self.process.stdout, (self.place / "serve.log").read_text()

    def kill(self) -> None:
        if self.process:
            with self.process:
                self.process.kill()
        self.process = None

    def run(self, *words: object, stdin: bytes | typing.IO[bytes] = b"", code: int = 0, **variables: str) -> Run:
        given: dict[str, typing.Any] = {"input": stdin} if isinstance(stdin, bytes) else {"stdin": stdin}
        command = [self.binary, *map(str, words)]
        done = subprocess.run(command, capture_output=True, env=self.environment | variables, timeout=RUN_SECONDS_MAX, check=False, **given)
        run = Run(words, done.returncode, done.stdout.decode(errors="surrogateescape"), done.stderr.decode())
        assert run.code == code, run
        return run

    def start(self, *words: object) -> subprocess.Popen[bytes]:
        """Starts a command with pipes at both ends. It is killed at the end of the test."""
        pipe = subprocess.PIPE
        self.commands.append(subprocess.Popen([self.binary, *map(str, words)], stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0, env=self.environment))
        return self.commands[-1]

    def post(self, stream: str, body: bytes, status: int = 201, **headers: str) -> typing.Any:
        return self.ask(f"/v1/streams/{stream}/records", status, "POST", body, **headers)

    def records(self, stream: str) -> list[bytes]:
        """Returns the bytes of all records. A stream that does not exist has none."""
        answer = self.open(f"/v1/streams/{stream}/records?limit=10000000")
        lines = [] if answer.status == 404 else map(json.loads, answer.read().splitlines())
        return [bytes.fromhex(line["hex"]) if "hex" in line else line["text"].encode() for line in lines]

    def file(self, name: str, content: bytes) -> pathlib.Path:
        (self.place / name).write_bytes(content)
        return self.place / name

    def entries(self, folder: str = "data") -> dict[pathlib.Path, os.stat_result]:
        """Returns everything below a folder. The daemon may remove an entry meanwhile, and then it is left out."""
        found = {}
        for directory, folders, files in os.walk(self.place / folder):
            for path in (pathlib.Path(directory, name) for name in folders + files):
                with contextlib.suppress(FileNotFoundError):
                    found[path] = path.lstat()
        return found

    def give_extensions(self) -> None:
        """Puts the packaged extensions where DuckDB would have installed them."""
        query = "SELECT version() || '/' || platform FROM pragma_platform()"
        release = subprocess.check_output(["duckdb", "-list", "-noheader", "-c", query], text=True, env=self.environment).strip()
        folder = self.place / "home/.duckdb/extensions" / release
        folder.mkdir(parents=True)
        for extension in HTTPFS.glob(f"duckdb_extension_*/extensions/{os.path.dirname(release)}/*.duckdb_extension"):
            (folder / extension.name).symlink_to(extension)


@pytest.fixture(name="idle")
def idle_daemon(binary: pathlib.Path, place: pathlib.Path) -> Iterator[Daemon]:
    """Gives a daemon that is not started yet."""
    with loopback_alone():
        daemon = Daemon(binary, place)
        yield daemon
        for command in daemon.commands:
            with command:
                command.kill()
        daemon.kill()


@pytest.fixture(name="daemon")
def running_daemon(idle: Daemon) -> Daemon:
    idle.serve()
    return idle
