"""A chunk cache whose chunks can be replaced by a compaction."""

import json
import pathlib
from collections.abc import Callable

import pytest

from hold import Hold
from log_program import LogProgram

PLAN = """
dataset = "swapped"
store = "file://{place}/store"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = 10
[[table]]
file = "rows.parquet"
columns = [{{ name = "n", type = "i64" }}]
"""
ROWS, CHUNKS = 100, 10


@pytest.fixture(name="swapped")
def swapped_cache(hold: Hold, binary: pathlib.Path, place: pathlib.Path) -> tuple[Hold, Callable[[], None]]:
    """Gives a hold with its store, and a function that merges the chunks in the store and fetches the result
    with `apply`."""
    log = LogProgram(binary, place / "log")
    log.run("init")
    log.append([json.dumps({"n": n}).encode() for n in range(ROWS)])
    (place / "plan.toml").write_text(PLAN.format(place=place))
    other = Hold(binary, place / "unused")
    sealed = other.run("seal", "--log", str(log.directory), "--plan", str(place / "plan.toml"), "-o", "json")
    assert len(sealed.json()) == CHUNKS

    def apply() -> None:
        hold.run("apply", "--from", f"file://{place}/store", "--blocks", "0..")

    def compact() -> None:
        assert len(other.run("store", "compact", "--plan", str(place / "plan.toml"), "-o", "json").json()) == 1
        apply()

    apply()
    return hold, compact
