"""`loghold serve` on a chunk cache, and a client of its HTTP API."""

import http.client
import json
import pathlib
import signal
from typing import Any

import pyarrow
import pyarrow.parquet
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from hold import Hold, Run, until
from servers import S3Server

ROWS = 40_000
PLAN = """
dataset = "trial"
store = "file://{store}"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = 500
[[table]]
file = "records.parquet"
columns = [{{ name = "n", type = "i64" }}]
"""


class Serving:
    """A daemon in the background."""

    def __init__(self, hold: Hold, server: S3Server | None, *words: object) -> None:
        hold.environment |= server.variables() if server else {}
        port = () if "--s3" in words else ("--s3", "0")
        self.running = hold.start("serve", *port, "-o", "json", *words)
        text = ""
        for line in self.running.process.stdout:
            text += line
            if line == "}\n":
                break
        assert text, self.running.ended()
        self.told = json.loads(text)
        self.address = (self.told["s3"] or "").removeprefix("http://")

    def stop(self) -> Run:
        self.running.signal(signal.SIGTERM)
        return self.running.ended()


def write_rows(path: pathlib.Path, first: int, rows: int = ROWS) -> tuple[int, int]:
    """Writes a file with several row groups and columns that do not compress, so that readers request only
    parts."""
    path.parent.mkdir(parents=True, exist_ok=True)
    numbers = range(first, first + rows)
    table = pyarrow.table({"n": list(numbers), "text": [f"{n * 2654435761 % 2**32:032x}" for n in numbers]})
    pyarrow.parquet.write_table(table, path, row_group_size=rows // 4)
    return rows, sum(numbers)


def is_json(kind: str | None) -> bool:
    return kind in ("application/json", "application/problem+json")


class Operator:
    """A client of the HTTP interface."""

    def __init__(self, serving: Serving) -> None:
        self.address = serving.told["http"].removeprefix("http://")

    def open(self, path: str, method: str = "GET", body: str | bytes | None = None, **headers: str) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(self.address, timeout=20)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, body, headers)
        return connection.getresponse()

    def ask(self, path: str, status: int = 200, method: str = "GET", body: str | bytes | None = None, **headers: str) -> Any:
        answer = self.open(path, method, body, **headers)
        text = answer.read().decode()
        assert answer.status == status, (path, answer.status, text)
        return json.loads(text) if is_json(answer.headers["Content-Type"]) else text

    def ready(self) -> str:
        """Returns every check and every condition, whether the daemon is ready or not."""
        return self.open("/readyz?verbose").read().decode()

    def metrics(self) -> dict[tuple[str, ...], float]:
        families = text_string_to_metric_families(self.ask("/metrics", Accept="application/openmetrics-text"))
        return {(sample.name, *sample.labels.values()): sample.value for family in families for sample in family.samples}


def shown_on(page: Any) -> list[str]:
    """Returns the troubles that the page shows, without the advice."""
    return page.evaluate("[...document.querySelectorAll('#troubles:not([hidden]) strong')].map(item => item.textContent)")


def expect(hold: Hold, operator: Operator, *codes: str) -> None:
    """Checks that everything that reports on the daemon reports the same."""
    until(lambda: sorted(one["code"] for one in operator.ask("/v1/status")["troubles"]) == sorted(codes), f"{codes} are told", 60)
    status = hold.run("status", "-o", "json").json()
    assert status["is_well"] == (not codes) and sorted(one["code"] for one in status["troubles"]) == sorted(codes), status
    assert all(one["for_ms"] >= 0 for one in status["troubles"])
    if page := getattr(operator, "page", None):
        told = [one["what"][0].upper() + one["what"][1:] + "." for one in status["troubles"]]
        until(lambda: shown_on(page) == told, f"the page says {told}", 20)
        assert page.locator("#verdict").inner_text().startswith(f"{len(told)} problem" if told else "Healthy")
    assert operator.ready().count("[!]") == len(codes)
    conditions = {key[1] for key, value in operator.metrics().items() if key[0] == "loghold_condition" and value}
    assert conditions == set(codes)
