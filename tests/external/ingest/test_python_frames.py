"""Tests the Python client with pandas, Polars and Arrow."""

import pathlib
import subprocess
import sys

from engines import PANDAS
from hold import RUN_SECONDS_MAX
from manual import ROOT
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

CLIENT = ROOT / "packaging/python"

WITHOUT_PACKAGES = """
import sys, loghold
assert not {"numpy", "pandas", "polars", "pyarrow"} & set(sys.modules)

class Table:
    def __arrow_c_stream__(self, requested_schema=None): ...

sys.modules.update(pandas=None, polars=None, pyarrow=None)
client = loghold.Client()
for call in client.query_pandas, client.query_polars, client.query_arrow, client.stream("s").extend:
    try:
        call(Table())
    except ModuleNotFoundError as error:
        print(str(error).partition("run ")[2])
"""


def test_no_value_of_a_frame_changes(idle: Daemon) -> None:
    """The cases run in a process of their own, which has pandas, and whose threads end with this network."""
    idle.serve("--http-token", idle.file("tokens", f"{'a' * 16}\n{'b' * 16} append=*\n".encode()))
    variables = idle.environment | {
        "PYTHONPATH": f"{CLIENT}:{PANDAS}",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "LOGHOLD_BINARY": str(idle.binary),
        "LOGHOLD_HTTP_TOKEN": "a" * 16,
    }
    cases = pathlib.Path(__file__).parent.with_name("frame_cases.py")
    words = [sys.executable, "-m", "pytest", "-q", "--noconftest", "-p", "no:cacheprovider", "--tb=short", f"--basetemp={idle.place / 'cases'}", cases]
    done = subprocess.run(words, env=variables, capture_output=True, text=True, timeout=3 * RUN_SECONDS_MAX, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_packages_are_optional_and_an_error_names_the_missing_one(idle: Daemon) -> None:
    variables = idle.environment | {"PYTHONPATH": f"{CLIENT}:{PANDAS}"}
    printed = subprocess.check_output([sys.executable, "-c", WITHOUT_PACKAGES], env=variables, text=True, timeout=RUN_SECONDS_MAX)
    assert printed.splitlines() == [f"`pip install {package}`" for package in ("pandas", "polars", "pyarrow", "pyarrow")]
