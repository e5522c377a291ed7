"""Several daemons with one command, on MinIO. Each has a directory, ports and a way to the bucket of its own."""

import contextlib
import http.client
import json
import pathlib
import shutil
import subprocess
import typing
from collections.abc import Iterator

import pytest

from hold import until
from own_network import loopback_alone
from spoiled_bucket import STORE, Minio, Spoiler
from stream_daemon import Daemon

HELD = ("--ack", "bucket")


class Member(Daemon):
    def __init__(self, binary: pathlib.Path, place: pathlib.Path, number: int, minio: Minio) -> None:
        place.mkdir()
        super().__init__(binary, place)
        self.address, self.kafka, self.engines, self.way = f"127.0.0.1:{9700 + number}", 9092 + number, 9000 + number, Spoiler(minio)
        self.environment |= minio.variables() | {"AWS_ENDPOINT": f"http://127.0.0.1:{self.way.server_port}"}

    def options(self, *more: object) -> tuple[object, ...]:
        return (*STORE, "--http", self.address, "--s3", self.engines, "--kafka", self.kafka, *more)

    def join(self, *more: object) -> None:
        """Returns when it serves, as the owner or as a standby."""
        self.serve(*self.options(*more))

    def launch(self, *more: object) -> None:
        with open(self.place / "serve.log", "a") as log:
            command = [self.binary, "serve", self.place / "data", *map(str, self.options(*more))]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, text=True, env=self.environment)

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        assert self.process.wait(15) == 0
        self.kill()

    def lose(self) -> None:
        self.kill()
        shutil.rmtree(self.place / "data")

    def said(self) -> str:
        return (self.place / "serve.log").read_text()

    def role(self) -> str | None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer = self.open("/readyz")
            return None if answer.status != 200 else "standby" if b"standing by" in answer.read() else "owner"
        return None

    def until_role(self, role: str) -> None:
        until(lambda: self.role() == role, f"{self.place.name} is {role}", 60)

    def lines(self, stream: str, query: str = "limit=1000000") -> list[dict[str, typing.Any]]:
        return [json.loads(line) for line in self.open(f"/v1/streams/{stream}/records?{query}")]

    def has_bytes(self, text: bytes) -> bool:
        for path in self.entries():
            with contextlib.suppress(OSError):
                if path.is_file() and text in path.read_bytes():
                    return True
        return False


@pytest.fixture(name="members")
def three_members(binary: pathlib.Path, place: pathlib.Path) -> Iterator[list[Member]]:
    """Gives three daemons that are not started yet."""
    with loopback_alone(), contextlib.closing(Minio(place / "minio")) as minio:
        members = [Member(binary, place / name, number, minio) for number, name in enumerate("abc")]
        yield members
        for member in members:
            member.kill()
            member.way.shutdown()
            member.way.server_close()


def by_sql(member: Member, sql: str, status: int = 200) -> typing.Any:
    return member.ask("/v1/query", status, "POST", sql.encode(), Accept="application/json")


def values(member: Member) -> typing.Any:
    return by_sql(member, "SELECT list(n ORDER BY _record) AS n FROM a")[0]["n"]
