"""Runs examples as a reader types them: the fences of a page, or the lines that the web page offers.

A fence of `text` right after an example is what that prints. In it, `…` stands for any text.
"""

import pathlib
import re
import subprocess
import sys
import typing

from engines import CHDB, PANDAS
from stream_daemon import Daemon

ROOT = pathlib.Path(__file__).parents[2]
FENCES = re.compile(r"^```(sh|nginx|python|sql|rust,no_run)\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.DOTALL | re.MULTILINE)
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

# chdb 4.6 delays the interpreter's exit by a minute if a catalog is attached.
CLICKHOUSE = (
    "import os, sys, chdb.session; own = chdb.session.Session(); "
    "[print(own.query(one), end='', flush=True) for one in sys.stdin.read().split(';') if one.strip()]; os._exit(0)"
)


class Example(typing.NamedTuple):
    language: str
    code: str
    promised: str = ""

    def in_shell(self) -> str:
        if self.language == "sh":
            return self.code.replace(" &\n", " &\nawait_daemon\n")
        if self.language == "python":
            program = 'PYTHONPATH="$PYTHONPATH:$PANDAS_PACKAGES" python3 -' if "import pandas" in self.code else "python3 -"
        else:
            program = f'PYTHONPATH="$CLICKHOUSE_PACKAGES" python3 -c "{CLICKHOUSE}"' if "DataLakeCatalog" in self.code else "duckdb -bail"
        return f"{program} <<'END_OF_EXAMPLE'\n{self.code}END_OF_EXAMPLE\n"


def examples(page: str, *languages: str) -> list[Example]:
    found = (Example(*parts) for parts in FENCES.findall((ROOT / page).read_text()))
    return [example for example in found if example.language in (languages or ("sh", "python", "sql"))]


def programs(reader: Daemon) -> dict[str, str]:
    """Returns an environment with the program, its Python client and the engines."""
    reader.give_extensions()
    # curl shows its progress only because its output is no terminal.
    reader.file("home/.curlrc", b"silent\nshow-error\n")
    folder = reader.place / "bin"
    folder.mkdir()
    (folder / "loghold").symlink_to(reader.binary)
    return reader.environment | {
        "PATH": f"{folder}:{pathlib.Path(sys.executable).parent}:{reader.environment['PATH']}",
        "PYTHONPATH": str(ROOT / "packaging/python"),
        "CLICKHOUSE_PACKAGES": str(CHDB),
        "PANDAS_PACKAGES": str(PANDAS),
        "AWS_EC2_METADATA_DISABLED": "true",
        "TZ": "UTC",
        "POLARS_ICEBERG_PLANNER": "pyiceberg",
    }


def run(reader: Daemon, typed: list[Example]) -> None:
    """Runs the examples in one shell, and checks what each prints."""
    script = READER + f"echo '{NEXT_FENCE}'\n".join(example.in_shell() for example in typed)
    printed = reader.place / "printed"
    variables = programs(reader) | {"PRINTED": str(printed)}
    words: list[str | pathlib.Path] = ["bash", "-euo", "pipefail", reader.file("typed.sh", script.encode())]
    with printed.open("a") as output:
        done = subprocess.run(words, cwd=reader.place, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=180, check=False)
    assert done.returncode == 0, printed.read_text()
    for example, output_of_fence in zip(typed, printed.read_text().split(f"{NEXT_FENCE}\n"), strict=True):
        assert not example.promised or is_like(example.promised, output_of_fence), f"{example.code}\n{output_of_fence}"


def is_like(promised: str, printed: str) -> bool:
    """White space does not count, because curl does not end its line."""
    pattern = ".*".join(map(re.escape, "".join(promised.split()).split("…")))
    return re.fullmatch(pattern, "".join(printed.split())) is not None
