"""MinIO behind a proxy that spoils requests as a test tells it to."""

import contextlib
import http.client
import http.server
import pathlib
import shutil
import threading
from collections.abc import Callable, Iterator

import pytest

from hold import until
from servers import ACCESS_KEY, SECRET_KEY, Process, S3Server, free_port
from stream_daemon import Daemon

STORE = ("--store", "s3://shared/tables")

# A status with the code in its body, "cut" for a connection that ends before the request is passed on, and "lost" for one
# that ends before the answer is.
Fault = tuple[int, str] | str | None

AWAY = (503, "SlowDown")


class Minio(S3Server):
    def __init__(self, home: pathlib.Path) -> None:
        program, port = shutil.which("minio"), free_port()
        if program is None:
            pytest.skip("minio is not on PATH")
        home.mkdir()
        variables = [f"MINIO_ROOT_USER={ACCESS_KEY}", f"MINIO_ROOT_PASSWORD={SECRET_KEY}", "MINIO_UPDATE=off", "MINIO_BROWSER=off", f"HOME={home}"]
        self._process = Process(["env", *variables, program, "server", "--quiet", "--address", f"127.0.0.1:{port}", str(home / "objects")], port, home / "log")
        self.endpoint = f"http://127.0.0.1:{port}"
        until(self._has_bucket, "MinIO is ready")

    def _has_bucket(self) -> bool:
        client = self.client()
        with contextlib.suppress(client.exceptions.ClientError):
            return bool(client.create_bucket(Bucket="shared"))
        return False

    def objects(self) -> dict[str, bytes]:
        """The daemon may remove one meanwhile, and then it is left out."""
        client, found = self.client(), {}
        for page in client.get_paginator("list_objects_v2").paginate(Bucket="shared"):
            for item in page.get("Contents", []):
                with contextlib.suppress(client.exceptions.NoSuchKey):
                    found[item["Key"]] = client.get_object(Bucket="shared", Key=item["Key"])["Body"].read()
        return found

    def close(self) -> None:
        self._process.close()


class Spoiler(http.server.ThreadingHTTPServer, S3Server):
    """`fault` gets the method and the path of each request."""

    def __init__(self, minio: Minio) -> None:
        super().__init__(("127.0.0.1", 0), Spoiling)
        self.minio, self.spoiled = minio, 0
        self.fault: Callable[[str, str], Fault] = lambda *_: None
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, str]] = []
        # While a test holds this lock, new requests get no response.
        self.silence = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, request: object, client_address: object) -> None:
        """The daemon is killed in the middle of requests."""


class Spoiling(http.server.BaseHTTPRequestHandler):
    server: Spoiler
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def answer(self) -> None:
        with self.server.silence:
            self.server.requests.append((self.command, self.path.partition("?")[0]))
        body, fault = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.server.fault(self.command, self.path)
        self.server.spoiled += fault is not None
        self.close_connection = fault in ("cut", "lost")
        if isinstance(fault, tuple):
            text = f"<Error><Code>{fault[1]}</Code></Error>".encode() if fault[1] else b"no route"
            self.reply(fault[0], [("Content-Length", str(len(text)))], text)
        elif fault != "cut":
            with contextlib.closing(http.client.HTTPConnection(self.server.minio.endpoint.removeprefix("http://"))) as connection:
                connection.request(self.command, self.path, body, dict(self.headers))
                answer = connection.getresponse()
                text = answer.read()
            headers = [(name, value) for name, value in answer.getheaders() if name.lower() not in ("transfer-encoding", "connection")]
            if fault != "lost":
                self.reply(answer.status, headers + [("Content-Length", str(len(text)))] * ("Content-Length" not in answer.headers), text)

    def reply(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer  # noqa: N815

    def log_message(self, *_: object) -> None:
        """Requests are not printed."""


@contextlib.contextmanager
def spoiled_bucket(daemon: Daemon) -> Iterator[Spoiler]:
    """Gives the daemon a bucket. It is killed before the bucket goes."""
    with contextlib.closing(Minio(daemon.place / "minio")) as minio, Spoiler(minio) as spoiler:
        daemon.environment |= spoiler.variables()
        try:
            yield spoiler
        finally:
            daemon.kill()
            spoiler.shutdown()
