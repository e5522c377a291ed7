"""Runs the commands of the guide, of the README and of `cargo demo`, as a reader types them.

A fence of `text` right after a fence of `sh` is what the commands print. In it, `…` stands for any text.
"""

import pathlib
import re
import shutil
import subprocess
import sys

import pytest

from hold import environment
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

ROOT = pathlib.Path(__file__).parents[2]
FENCES = re.compile(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.DOTALL | re.MULTILINE)
NEXT_FENCE = "<<< the next fence >>>"

# A reader who has started a daemon waits until it has printed that it runs, and at the end waits until it has stopped.
READER = """
trap 'kill $(jobs -p) 2> /dev/null || true; wait' EXIT
daemons=0
await_daemon() {
    daemons=$((daemons + 1))
    until [ "$(grep -c '\\^C stops' "$PRINTED")" = $daemons ]; do kill -0 $!; sleep 0.02; done
}
"""


def fences(page: str) -> list[tuple[str, str]]:
    """Returns the commands of a page, each with the output that it promises."""
    return FENCES.findall((ROOT / page).read_text())


def programs(reader: Daemon) -> dict[str, str]:
    """Returns an environment with the program, DuckDB and Python on the PATH."""
    reader.give_extensions()
    # curl shows its progress only because its output is no terminal.
    reader.file("home/.curlrc", b"silent\nshow-error\n")
    folder = reader.place / "bin"
    folder.mkdir()
    (folder / "loghold").symlink_to(reader.binary)
    path = f"{folder}:{pathlib.Path(sys.executable).parent}:{reader.environment['PATH']}"
    return reader.environment | {"PATH": path, "AWS_EC2_METADATA_DISABLED": "true"}


def run(reader: Daemon, typed: list[tuple[str, str]]) -> list[str]:
    """Runs the fences in one shell, and checks their output. Returns what each has printed."""
    script = READER + f"echo '{NEXT_FENCE}'\n".join(commands.replace(" &\n", " &\nawait_daemon\n") for commands, _ in typed)
    printed = reader.place / "printed"
    variables = programs(reader) | {"PRINTED": str(printed)}
    words: list[str | pathlib.Path] = ["bash", "-euo", "pipefail", reader.file("typed.sh", script.encode())]
    with printed.open("a") as output:
        done = subprocess.run(words, cwd=reader.place, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=120, check=False)
    assert done.returncode == 0, printed.read_text()
    outputs = printed.read_text().split(f"{NEXT_FENCE}\n")
    for (_, promised), output_of_fence in zip(typed, outputs, strict=True):
        assert not promised or is_like(promised, output_of_fence), output_of_fence
    return outputs


def is_like(promised: str, printed: str) -> bool:
    """White space does not count, because curl does not end its line."""
    pattern = ".*".join(map(re.escape, "".join(promised.split()).split("…")))
    return re.fullmatch(pattern, "".join(printed.split())) is not None


def test_the_guide_leads_from_nothing_to_a_query(idle: Daemon) -> None:
    typed = fences("docs/guide.md")
    assert (len(typed), sum(bool(promised) for _, promised in typed)) == (14, 6)
    outputs = run(idle, typed)
    counts = re.findall(r"│ (s\d) +│ +(\d+) │", "".join(outputs))
    assert counts == 2 * [("s0", "334"), ("s1", "333"), ("s2", "333")], outputs
    assert re.search(r"│ +1000 +│", outputs[-1]), outputs


def test_the_readme_begins_with_the_first_commands_of_the_guide(idle: Daemon) -> None:
    # The other commands of the README build and install.
    first, _ = fences("README.md")
    make_file, same, *_ = fences("docs/guide.md")
    assert first == same and first[1]
    run(idle, [make_file, first])


@pytest.mark.parametrize("engine", ["duckdb", "none"])
def test_the_demo_shows_the_first_commands_and_leaves_nothing_behind(idle: Daemon, engine: str) -> None:
    temporary, tools = idle.place / "tmp", idle.place / "tools"
    temporary.mkdir()
    tools.mkdir()
    for name in ["sh", "env", "sed", "realpath", "mktemp", "mkfifo", "gzip", "cat", "rm"] + ["curl", "duckdb"] * (engine == "duckdb"):
        (tools / name).symlink_to(shutil.which(name) or name)
    idle.give_extensions()
    # The demo must not obey the settings of a real daemon.
    variables = environment(HOME=str(idle.place / "home"), PATH=str(tools), TMPDIR=str(temporary), LOGHOLD_STREAMS_STORE=f"file://{temporary}/real")
    done = subprocess.run(["sh", ROOT / "crates/demo/first-run.sh", idle.binary], env=variables, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done
    answer = "│ 1 │ 19.99 │" if engine == "duckdb" else "the demo runs no SQL … orders default.orders 1"
    assert is_like(f"… appended 3 records to clicks … {answer} … widened: kilos became double at record 3 …", done.stdout), done.stdout
    assert list(temporary.iterdir()) == []
