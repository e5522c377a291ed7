"""A log with ten records, and a daemon that serves it on demand."""

import json
import pathlib
import typing
from collections.abc import Iterator

import pytest

from hold import Hold
from log_program import LogProgram
from serving import Operator, Serving


class ServedLog(LogProgram):
    """The record with the id `n` has the text `n`."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        super().__init__(binary, place / "log")
        self.place = place
        self.serving: Serving | None = None
        self.append([b"%d" % number for number in range(1, 11)], "--create")

    def serve(self, *words: str, http: str = "0") -> Operator:
        self.serving = Serving(Hold(self.binary, self.place / "data"), None, "--http", http, "--log", self.directory, *words)
        return Operator(self.serving)

    def stop(self) -> None:
        if self.serving:
            assert self.serving.stop().code == 0
        self.serving = None

    def json(self, *words: object) -> typing.Any:
        return json.loads(self.run(*words, "-o", "json").stdout)

    def plan(self, more: str = "") -> str:
        """Writes a plan that seals four records into each chunk, and returns its path."""
        path = self.place / "plan.toml"
        path.write_text(
            f"""dataset = "numbers"
            store = "file://{self.place}/store"
            numbering = "one-per-block"
            finality = {{ lag = 0 }}
            cut = {{ records = 4 }}
            {more}
            [[table]]
            file = "records.parquet"
            columns = "raw"
            """
        )
        return str(path)


@pytest.fixture(name="log")
def served_log(binary: pathlib.Path, place: pathlib.Path) -> Iterator[ServedLog]:
    log = ServedLog(binary, place)
    yield log
    log.stop()


def ids_of(operator: Operator, query: str, **headers: str) -> list[int]:
    """Returns the ids of the records that a request gets. A problem among them fails the test."""
    return [json.loads(line)["id"] for line in operator.ask(f"/v1/log/records?{query}", **headers).splitlines()]
