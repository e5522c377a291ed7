"""A real Superset uses the PostgreSQL port. It is large and slow to start, so only `cargo xtask prove` installs and runs it."""

import json
import pathlib
import subprocess
import sys

import pytest

from hold import environment
from postgres_events import CLIENTS, COLUMNS, EVENTS, Servers, both_servers  # noqa: F401 - a fixture

PYTHON = pathlib.Path(sys.prefix).with_name("superset") / "bin/python"
CONFIG = """
SECRET_KEY = "only for this test, and long enough for the HMAC of a token"
WTF_CSRF_ENABLED = False
TALISMAN_ENABLED = False
RATELIMIT_ENABLED = False
# Gives the role every permission, which saves the minute that `superset init` takes.
FAB_ROLES = {"Admin": [[".*", ".*"]]}
"""


@pytest.mark.prove(part="Superset")
def test_superset_lists_the_tables_and_its_charts_have_the_rows_of_postgresql(servers: Servers, place: pathlib.Path) -> None:
    (place / "config.py").write_text(CONFIG)
    variables = environment(HOME=str(place), SUPERSET_HOME=str(place), SUPERSET_CONFIG_PATH=str(place / "config.py"))
    command = [PYTHON, CLIENTS / "charts.py", servers.reference.url(), servers.loghold.url()]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stderr
    expected, actual = map(json.loads, done.stdout.splitlines()[-2:])
    assert (expected["tables"], list(expected["columns"]), len(expected["SQL Lab"])) == (["events"], list(COLUMNS), len(EVENTS))
    assert len(expected["charts"]) == 13 and all(len(chart["rows"]) > 1 for chart in expected["charts"].values())
    for title, chart in expected["charts"].items():
        assert actual["charts"][title] == chart, title
    assert actual == expected
