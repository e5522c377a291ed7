"""A small S3 server inside the test, and a daemon before it. Unlike moto, the server has room for half a million
keys, counts its requests, and fails as a test tells it to."""

import bisect
import dataclasses
import email.utils
import hashlib
import http.client
import http.server
import pathlib
import re
import threading
import time
import typing
import urllib.parse
from collections.abc import Callable, Iterator
from xml.sax.saxutils import escape

import pytest

from hold import Hold
from own_network import loopback_alone
from serving import Serving

VARIABLES = {"AWS_ALLOW_HTTP": "true", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_REGION": "us-east-1"}

# A change has to be visible after this long.
FRESH = 2.1

Reply = tuple[int, dict[str, str], bytes]


@dataclasses.dataclass(slots=True)
class Object:
    body: bytes
    written: float
    headers: dict[str, str]


class SmallBucket:
    """The bucket `b`. `failing` returns a status for each request that has to fail; the key of a list is empty."""

    def __init__(self) -> None:
        self.objects: dict[str, Object] = {}
        self.keys: list[str] = []
        self.requests: list[tuple[str, str]] = []
        self.failing: Callable[[str], int | None] = lambda _: None
        bucket = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

            def log_message(self, *_: object) -> None:
                pass

            def do_GET(self) -> None:
                status, headers, body = bucket._reply(self)
                self.send_response(status)
                for name, value in {**headers, "Content-Length": str(len(body))}.items():
                    self.send_header(name, value)
                self.end_headers()
                if self.command == "GET":
                    self.wfile.write(body)

            do_HEAD = do_GET  # noqa: N815

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        # Clients disconnect when they have enough.
        self._server.handle_error = lambda *_: None
        self._server.daemon_threads = True
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def put(self, key: str, body: bytes, age: float = 3600, **headers: str) -> None:
        is_new = key not in self.objects
        self.objects[key] = Object(body, time.time() - age, {name.replace("_", "-"): value for name, value in headers.items()})
        if is_new:
            bisect.insort(self.keys, key)

    def delete(self, key: str) -> None:
        self.keys.remove(key)
        del self.objects[key]

    def count(self, method: str, start: str = "") -> int:
        """Counts requests by their method, which is LIST for a list, and by how their key or prefix begins."""
        return sum(1 for asked, key in self.requests if asked == method and key.startswith(start))

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _reply(self, request: http.server.BaseHTTPRequestHandler) -> Reply:
        url = urllib.parse.urlsplit(request.path)
        query, key = dict(urllib.parse.parse_qsl(url.query)), urllib.parse.unquote(url.path).removeprefix("/b").removeprefix("/")
        self.requests.append((request.command, key) if key else ("LIST", query.get("prefix", "")))
        found = self.objects.get(key)
        if status := self.failing(key) or (404 if key and not found else None):
            return status, {}, b"<Error><Code>AsTheTestSays</Code></Error>"
        if not found:
            return 200, {}, self._page(query).encode()
        headers = {"ETag": _tag(found), "Last-Modified": email.utils.formatdate(found.written, usegmt=True), **found.headers}
        if request.headers.get("If-Match", headers["ETag"]) != headers["ETag"]:
            return 412, {}, b""
        if "Range" not in request.headers:
            return 200, headers, found.body
        first, last = request.headers["Range"].removeprefix("bytes=").split("-")
        wanted = range(len(found.body))[slice(int(first), int(last) + 1 if last else None) if first else slice(-int(last), None)]
        if not wanted:
            return 416, {}, b""
        return 206, {**headers, "Content-Range": f"bytes {wanted[0]}-{wanted[-1]}/{len(found.body)}"}, found.body[wanted.start : wanted.stop]

    def _page(self, query: dict[str, str]) -> str:
        prefix, delimiter, lines = query.get("prefix", ""), query.get("delimiter"), []
        # As at S3, the tokens differ from one list to the next.
        after = bytes.fromhex(query["continuation-token"].split("/")[1]).decode() if "continuation-token" in query else query.get("start-after", "")
        while True:
            at = max(bisect.bisect_left(self.keys, prefix), bisect.bisect_right(self.keys, after))
            if at == len(self.keys) or not self.keys[at].startswith(prefix):
                break
            if len(lines) == int(query.get("max-keys", 1000)):
                lines.append(f"<NextContinuationToken>{len(self.requests)}/{after.encode().hex()}</NextContinuationToken>")
                break
            after, found = self.keys[at], self.objects[self.keys[at]]
            if delimiter and (end := after.find(delimiter, len(prefix))) >= 0:
                lines.append(f"<CommonPrefixes><Prefix>{escape(after[:end] + delimiter)}</Prefix></CommonPrefixes>")
                after = after[:end] + delimiter + "\U0010ffff"
            else:
                written = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(found.written))
                about = f"<LastModified>{written}</LastModified><ETag>{_tag(found)}</ETag><Size>{len(found.body)}</Size>"
                lines.append(f"<Contents><Key>{escape(after)}</Key>{about}</Contents>")
        return f"<ListBucketResult>{''.join(lines)}</ListBucketResult>"


def _tag(found: Object) -> str:
    return f'"{hashlib.md5(found.body, usedforsecurity=False).hexdigest()}"'


class Copy:
    """A daemon with a small bucket behind it."""

    def __init__(self, binary: pathlib.Path, place: pathlib.Path) -> None:
        self.bucket, self.hold = SmallBucket(), Hold(binary, place / "data", dict(VARIABLES))
        self.serving: typing.Any = None

    def serve(self, *words: str) -> None:
        """Starts the daemon, or starts it again."""
        self.stop()
        source = () if "--source" in words else ("--source", self.bucket.endpoint)
        self.serving = Serving(self.hold, None, *source, *(() if "--bucket" in words else ("--bucket", "b")), *words)

    def stop(self) -> None:
        if self.serving:
            assert self.serving.stop().code == 0

    def ask(self, path: str, method: str = "GET", **headers: str) -> tuple[int, bytes, http.client.HTTPMessage]:
        connection = http.client.HTTPConnection(self.serving.address, timeout=90)
        try:
            connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
            answer = connection.getresponse()
            return answer.status, answer.read(), answer.headers
        finally:
            connection.close()

    def part(self, key: str, wanted: str) -> tuple[int, bytes]:
        status, body, _ = self.ask(f"/b/{key}", Range=f"bytes={wanted}")
        return status, body if status < 300 else b""

    def listed(self, query: str) -> list[str]:
        """Returns the keys of all pages of a list."""
        keys, token = [], ""
        while True:
            status, page, _ = self.ask(f"/b?list-type=2&{query}{token}")
            assert status == 200, page
            keys += re.findall("<Key>(.*?)</Key>", page.decode())
            if not (found := re.search("<NextContinuationToken>(.*?)<", page.decode())):
                return keys
            token = f"&continuation-token={found[1]}"

    def troubles(self) -> list[str]:
        return [each["code"] for each in self.hold.run("status", "-o", "json", code=None).json()["troubles"]]

    def disk_bytes(self) -> int:
        """Returns what the files of the cache take, with those that are removed but still open."""
        paths = [*(self.hold.data_dir / ".objects").rglob("*"), *pathlib.Path(f"/proc/{self.serving.running.pid}/fd").iterdir()]
        taken = {}
        for path in paths:
            try:
                if "/.objects/" in str(path.readlink() if path.is_symlink() else path):
                    found = path.stat()
                    taken[found.st_ino] = found.st_blocks * 512
            except FileNotFoundError:
                continue
        return sum(taken.values())


@pytest.fixture(name="copy")
def copy_of_a_bucket(binary: pathlib.Path, place: pathlib.Path) -> Iterator[Copy]:
    with loopback_alone():
        copy = Copy(binary, place)
        yield copy
        copy.bucket.failing = lambda _: None
        copy.stop()
        copy.bucket.close()
