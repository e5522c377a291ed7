"""Embedded ClickHouse in a process of its own, which answers one statement at a time."""

import json
import pathlib
import subprocess
import sys

from streams_rivals import newest_release

PROGRAM = """
import json, sys
from chdb import session
ask = session.Session(sys.argv[1]).query
for line in sys.stdin:
    print(json.dumps(str(ask(json.loads(line), "CSV"))), flush=True)
"""


class ClickHouse:
    def __init__(self, home: pathlib.Path) -> None:
        words, variables = [sys.executable, "-c", PROGRAM, str(home)], {"PYTHONPATH": newest_release("chdb"), "TZ": "UTC"}
        self.process = subprocess.Popen(words, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, sql: str) -> str:
        """Returns the rows as CSV without a header."""
        assert self.process.stdin and self.process.stdout
        print(json.dumps(sql), file=self.process.stdin, flush=True)
        return str(json.loads(self.process.stdout.readline()))

    def has(self, table: str) -> bool:
        return self.ask(f"EXISTS TABLE {table}").strip() == "1"

    def wait_until_idle(self) -> None:
        while int(self.ask("SELECT count() FROM system.merges")):
            self.ask("SELECT sleep(0.5)")

    def close(self) -> None:
        self.process.communicate()
