"""A real PostgreSQL, whose results are the reference for the PostgreSQL port."""

import contextlib
import dataclasses
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import typing
from collections.abc import Iterator

import psycopg

from hold import environment, until
from servers import free_port

# `cargo xtask test` unpacks Debian's packages here.
UNPACKED = pathlib.Path(sys.prefix).with_name("debian")
PROGRAMS = UNPACKED / "usr/lib/postgresql/15/bin"
USER, DATABASE = "anyone", "postgres"

# PostgreSQL refuses to run as root, and root of a user namespace has no other user id. In a nested namespace it gets
# another id, and keeps its files.
UNPRIVILEGED = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
SETTINGS = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "timezone=UTC", "fsync=off", "jit=off", "autovacuum=off", "statement_timeout=60s"]


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """Where PostgreSQL's clients find a server: a real one, or Loghold."""

    port: int
    password: str = "unused"

    def url(self, scheme: str = "postgresql") -> str:
        return f"{scheme}://{USER}:{self.password}@127.0.0.1:{self.port}/{DATABASE}"

    def connect(self, **options: typing.Any) -> psycopg.Connection[typing.Any]:
        return psycopg.connect(self.url(), **{"autocommit": True, "connect_timeout": 30} | options)


@contextlib.contextmanager
def postgresql() -> Iterator[Endpoint]:
    """Starts an empty PostgreSQL 15 in the network of this thread. It sorts strings by code point, and its time zone is UTC."""
    assert PROGRAMS.exists(), f"{PROGRAMS} is missing; `cargo xtask test` installs it"
    with tempfile.TemporaryDirectory(prefix="loghold-postgresql-") as home:
        data, log, endpoint = pathlib.Path(home, "data"), pathlib.Path(home, "log"), Endpoint(free_port())
        variables = {name: value for name, value in environment().items() if not name.startswith("PG")}
        create = [PROGRAMS / "initdb", "--no-sync", "--auth=trust", f"--username={USER}", "--encoding=UTF8", "--locale=C.UTF-8", data]
        created = subprocess.run([*UNPRIVILEGED, *create], cwd=home, env=variables, capture_output=True, text=True, check=False)
        assert created.returncode == 0, created.stderr
        serve = [PROGRAMS / "postgres", "-D", data, f"--port={endpoint.port}", *(f"--{setting}" for setting in SETTINGS)]
        with log.open("w") as output, subprocess.Popen([*UNPRIVILEGED, *serve], cwd=home, env=variables, stdout=output, stderr=output) as process:
            try:
                until(lambda: process.poll() is not None or _accepts_connections(endpoint), "PostgreSQL accepts connections")
                assert process.poll() is None, log.read_text()
                yield endpoint
            finally:
                # The immediate shutdown, which waits for no client.
                process.send_signal(signal.SIGQUIT)


def _accepts_connections(endpoint: Endpoint) -> bool:
    with contextlib.suppress(psycopg.OperationalError), endpoint.connect():
        return True
    return False
