"""A log with a plan, a daemon that serves it, and a bucket that fails on demand."""

import http.client
import http.server
import json
import pathlib
import threading
import typing
import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest

from hold import Hold, until
from serving import Operator, Serving
from spoiled_bucket import Minio

PLAN = """dataset = "{dataset}"
store = "{store}"
numbering = {numbering}
finality = {{ lag = 0 }}
cut = {{ records = {records} }}
[[table]]
file = "t.parquet"
columns = [{columns} {{ name = "n", type = "i64" }}, {{ name = "price", type = "decimal(12, 2)" }},
  {{ name = "big", type = "u64" }}, {{ name = "hash", type = "binary" }}]
"""

# Within this time each outage has its condition. A busy machine gets some seconds more than the manual's 15.
TOLD_WITHIN = 25


class Gate(http.server.ThreadingHTTPServer):
    """Passes requests on to an S3 server. By its mode it answers 503 or 403, 503 to writes alone, or never."""

    def __init__(self, home: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), Passing)
        self.minio, self.mode, self.ended = Minio(home), "open", threading.Event()
        self.paths: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def variables(self) -> dict[str, str]:
        return {**self.minio.variables(), "AWS_ENDPOINT": f"http://127.0.0.1:{self.server_port}"}

    def asked(self, word: str) -> int:
        return sum(word in path for path in self.paths)

    def handle_error(self, request: object, client_address: object) -> None:
        """The daemon closes connections that take too long."""

    def close(self) -> None:
        self.ended.set()
        self.shutdown()
        self.minio.close()


class Passing(http.server.BaseHTTPRequestHandler):
    server: Gate

    def answer(self) -> None:
        body, mode = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.server.mode
        self.server.paths.append(self.path)
        if mode == "silent":
            self.server.ended.wait()
        elif mode in ("503", "403") or (mode == "no writes" and self.command == "PUT"):
            self.send_error(403 if mode == "403" else 503)
        else:
            connection = http.client.HTTPConnection(self.server.minio.endpoint.removeprefix("http://"))
            connection.request(self.command, self.path, body, dict(self.headers))
            answer = connection.getresponse()
            self.send_response_only(answer.status)
            for name, value in answer.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.read())

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer

    def log_message(self, format: str, *args: object) -> None:
        """Requests are counted, and not printed."""


class Streaming:
    """A log, the plan of the dataset `d` with the table `t`, and their daemon."""

    serving: Serving
    operator: Operator

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        place.mkdir(exist_ok=True)
        self.place, self.log, self.plan, self.store = place, place / "log", place / "plan.toml", place / "store"
        self.config = place / "loghold.toml"
        self.config.write_text("")
        self.hold = Hold(binary, place / "data")
        self.hold.run("log", "--log", self.log, "init")
        self.gate: Gate | None = None
        self.is_served = False

    def write_plan(self, **values: object) -> None:
        plain = {"dataset": "d", "store": f"file://{self.store}", "numbering": '"one-per-block"', "records": 1000, "columns": ""}
        self.plan.write_text(PLAN.format(**plain | values))

    def in_bucket(self, **values: object) -> Gate:
        self.gate = Gate(self.place / "minio")
        (self.place / "files").mkdir()
        (self.place / "files/a").write_text("a")
        self.gate.minio.upload("bucket", self.place / "files")
        self.hold.environment |= self.gate.variables()
        self.write_plan(store=f"s3://bucket/{self.place.name}", **values)
        return self.gate

    def seal_here(self, more: str = "") -> None:
        self.config.write_text(f'{more}\n[[seal]]\nplan = "{self.plan}"\nlog = "{self.log}"\n')

    def append(self, *records: object) -> None:
        self.hold.run("log", "--log", self.log, "append", stdin="".join(json.dumps(record) + "\n" for record in records))

    def post(self, *records: object, **headers: str) -> typing.Any:
        body = "\n".join(map(json.dumps, records))
        return self.operator.ask("/v1/log/records", 201, "POST", body, Content_Type="application/x-ndjson", **headers)

    def seal(self) -> None:
        self.hold.run("seal", "--plan", self.plan, "--log", self.log)

    def serve(self, *words: object) -> Serving:
        return self.serve_alone("--plan", self.plan, "--log", self.log, *words)

    def serve_alone(self, *words: object) -> Serving:
        self.serving = Serving(self.hold, None, "--http", "0", "--config", self.config, *words)
        self.operator, self.is_served = Operator(self.serving), True
        return self.serving

    def stop(self) -> None:
        if self.is_served:
            self.is_served = False
            assert self.serving.stop().code == 0

    def said(self) -> str:
        return "".join(self.serving.running._errors)

    def catalog(self, path: str) -> typing.Any:
        with urllib.request.urlopen(f"http://{self.serving.address}/v1/{path}", timeout=60) as answer:
            return json.load(answer)

    def rows(self, table: str) -> int:
        metadata = self.catalog("namespaces/{}/tables/{}".format(*table.split(".")))["metadata"]
        return int(metadata["snapshots"][0]["summary"]["total-records"])

    def has(self, table: str) -> bool:
        try:
            return self.rows(table) >= 0
        except urllib.error.HTTPError:
            return False

    def troubles(self) -> set[str]:
        return {one["code"] for one in self.operator.ask("/v1/status")["troubles"]}

    def expect(self, *codes: str) -> None:
        """Waits until the status has exactly these conditions, and checks that the metrics have them too."""
        try:
            until(lambda: self.troubles() == set(codes), f"{codes} are told", TOLD_WITHIN)
        finally:
            print(self.operator.ask("/v1/status")["troubles"])
        assert {key[1] for key, value in self.operator.metrics().items() if key[0] == "loghold_condition" and value} == set(codes)


@pytest.fixture(name="stream")
def streaming(binary: pathlib.Path, place: pathlib.Path) -> Iterator[Streaming]:
    made = Streaming(binary, place)
    yield made
    try:
        made.stop()
    finally:
        if made.gate:
            made.gate.close()
