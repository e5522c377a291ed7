"""Python client for a Loghold server: append to streams, query them in SQL, and exchange DataFrames.

    import loghold

    client = loghold.Client()                               # http://127.0.0.1:9700, or LOGHOLD_HTTP
    orders = client.stream("orders")
    orders.append({"id": 7, "total": 19.99})                # the first append creates the stream and its table
    print(client.query("SELECT * FROM orders WHERE id = ?", 7))
    print(orders.frame())                                   # a Polars DataFrame that already has the record

    frame = client.query_pandas("SELECT id, total FROM orders")    # or query_polars, or query_arrow
    client.stream("copy").extend(frame)                     # new columns get the frame's types

Streams need only `Client.stream` and the `query` methods. The other methods of `Client` are for lower-level tools: `find`,
`files`, `lease` and `scan` for local chunks, and `append`, `read`, `follow` and `commit` for a standalone log (`serve --log`).
"""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import json
import os
import threading
import time
import typing
import urllib.parse
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping

from loghold._optional import library_of, require
from loghold._values import as_json, parse_rows

if typing.TYPE_CHECKING:
    import pandas  # type: ignore[import-not-found, import-untyped, unused-ignore]
    import polars
    import pyarrow  # type: ignore[import-untyped, unused-ignore]

__all__ = ["Client", "Problem", "Record", "Stream"]

T = typing.TypeVar("T")

ADDRESS = "http://127.0.0.1:9700"

# The statuses with which a proxy says that the server behind it does not answer.
GATEWAY_STATUSES = (502, 503, 504)

# `Stream.extend` sends a batch when it has this size.
BATCH_BYTES = 2 << 20

# The most columns in one request to `POST /columns`.
DECLARED_COLUMNS_MAX = 4096


class ArrowStream(typing.Protocol):
    """Anything that exports rows through Arrow's C stream interface, such as a frame, a table or a reader."""

    def __arrow_c_stream__(self, requested_schema: typing.Any = None) -> object: ...


if typing.TYPE_CHECKING:
    Frame: typing.TypeAlias = ArrowStream | polars.LazyFrame


class Problem(Exception):
    """A failed request. `status` is the HTTP status, and `code` is the machine-readable error code.

    Besides the server's codes, `gateway` means that a proxy cannot reach the server, and `not_loghold` that another program responded.
    """

    def __init__(self, status: int, code: str, detail: str) -> None:
        super().__init__(detail)
        self.status, self.code = status, code


class RecordId(int):
    """A record id. A rollback can cause the number to be reused; `at` identifies the record uniquely, and `commit` sends it."""

    at: str

    def __new__(cls, id: int, at: str) -> RecordId:
        new = super().__new__(cls, id)
        new.at = at
        return new


@dataclasses.dataclass(frozen=True)
class Record:
    id: int
    type: int
    data: bytes


def _token_in(file: str | None) -> str | None:
    """Reads a token file, which may be the server's own. Returns the first unrestricted token, or else the first token."""
    if not file:
        return None
    try:
        with open(file, encoding="utf-8-sig") as opened:
            text = opened.read()
    except OSError:
        # The variable may be meant for the server alone. If the server requires a token, its error says so.
        return None
    has_comments = len(text.split()) > 1
    lines = [line.split(maxsplit=1) for line in text.splitlines() if line.strip()]
    tokens = [words for words in lines if not (has_comments and words[0].startswith("#"))]
    return min(tokens, key=lambda words: len(words) > 1 and "administer" not in words[1])[0] if tokens else None


class Client:
    """A client for a server. Start with `stream` and `query`. It is thread-safe, because each call opens its own connection."""

    def __init__(self, address: str | None = None, token: str | None = None, timeout: float = 60) -> None:
        url = address or os.environ.get("LOGHOLD_HTTP", ADDRESS)
        self._url = urllib.parse.urlsplit(url if "://" in url else f"http://{url}")
        if self._url.scheme not in ("http", "https") or "@" in self._url.netloc or self._url.query or self._url.fragment:
            raise ValueError("the address must have the form http://host:port/path or https://host:port/path; pass a token separately")
        self._token = token or os.environ.get("LOGHOLD_HTTP_TOKEN") or _token_in(os.environ.get("LOGHOLD_HTTP_TOKEN_FILE"))
        self._timeout = timeout

    def stream(self, name: str) -> Stream:
        """Returns a handle for the named stream. The first append creates the stream."""
        return Stream(self, name)

    def query(self, sql: str, *values: object, **named: object) -> list[dict[str, typing.Any]]:
        """Runs a SQL query and returns its rows. The placeholders `?` and `$1` bind `values`, and `$name` binds `named`.

        The rows contain JSON values, so a timestamp is a string. A decimal is a float, or a `Decimal` if a float would lose digits.
        An incomplete response raises an exception.
        """
        return self._query(sql, values, named, "application/json", parse_rows)

    def query_arrow(self, sql: str, /, *values: object, **named: object) -> pyarrow.Table:
        """Like `query`, but returns an Arrow table with the exact types. It needs pyarrow."""
        require("pyarrow", "a result as a table or frame")
        from loghold._results import read_table

        return self._query(sql, values, named, "application/vnd.apache.arrow.stream", read_table)

    def query_pandas(self, sql: str, /, *values: object, **named: object) -> pandas.DataFrame:
        """Like `query`, but returns a pandas frame. Timestamps are `datetime64`, and other columns have an `ArrowDtype`. It needs pyarrow too."""
        require("pandas", "query_pandas")
        table = self.query_arrow(sql, *values, **named)
        from loghold._results import to_pandas

        return to_pandas(table)

    def query_polars(self, sql: str, /, *values: object, **named: object) -> polars.DataFrame:
        """Like `query`, but returns a Polars frame. It needs pyarrow too."""
        require("polars", "query_polars")
        table = self.query_arrow(sql, *values, **named)
        from loghold._results import to_polars

        return to_polars(table)

    def find(self, dataset: str, block: int) -> dict[str, typing.Any]:
        """Returns the chunk that contains a block."""
        return self._json("GET", "find", {"dataset": dataset, "block": block})

    def files(self, dataset: str, start: int, end: int, table: str | None = None) -> list[str]:
        """Returns the paths of the files with the blocks from `start` to `end` (exclusive). Use `lease` to protect them from deletion."""
        query = {"dataset": dataset, "blocks": f"{start}..{end}", "table": table}
        return [file["path"] for file in self._json("GET", "files", query)["files"]]

    @contextlib.contextmanager
    def lease(self, dataset: str, start: int, end: int, table: str | None = None, seconds: int = 600) -> Iterator[list[str]]:
        """Like `files`, but protects the files until the `with` statement exits. All blocks must be available."""
        query = {"dataset": dataset, "blocks": f"{start}..{end}", "table": table, "for": f"{seconds}s", "owner": f"python {os.getpid()}"}
        taken = self._json("POST", "leases", query)
        name = f"leases/{urllib.parse.quote(taken['lease']['name'])}"
        ended = threading.Event()

        def renew() -> None:
            while not ended.wait(seconds / 3):
                # It lives for two more of these, and is renewed then.
                with contextlib.suppress(OSError, http.client.HTTPException, Problem):
                    self._json("PUT", name, {"for": f"{seconds}s"})

        threading.Thread(target=renew, daemon=True).start()
        try:
            yield [file["path"] for file in taken["files"]]
        finally:
            ended.set()
            self._json("DELETE", name, {})

    @contextlib.contextmanager
    def scan(
        self, dataset: str, start: int, end: int, table: str | None = None, column: str = "block_number"
    ) -> Iterator[polars.LazyFrame]:
        """Yields a Polars LazyFrame with exactly the rows of these blocks. `column` contains the block numbers."""
        import polars

        with self.lease(dataset, start, end, table) as files:
            rows = polars.scan_parquet(files, hive_partitioning=False)
            yield rows.filter(polars.col(column).is_between(start, end, closed="left"))

    def append(self, *records: bytes, type: int = 0, durability: str = "disk") -> int:
        """Appends records to a standalone log atomically, and returns the first id. For a stream, use `stream(name).append`.

        A record may contain any bytes or be empty, and is stored unchanged. Retries after a lost response or a restart create no duplicates.
        """
        if not records:
            raise ValueError("at least one record is required")
        if any(isinstance(record, (str, Mapping)) for record in records):
            raise TypeError("a record of a standalone log is bytes; append to a stream with `client.stream(name).append(record)`")
        # A view counts bytes, also of an array of larger items, and cannot be made of a text or a number.
        views = [memoryview(record) for record in records]
        if len(views) == 1:
            kind, body = "application/octet-stream", views[0].tobytes()
        else:
            kind, body = "application/x-loghold-records", b"".join(view.nbytes.to_bytes(4, "little") + view.tobytes() for view in views)
        headers = {"Idempotency-Key": uuid.uuid4().hex, "Content-Type": kind}
        query = {"type": type, "durability": durability}

        def send() -> dict[str, typing.Any]:
            return self._json("POST", "log/records", query, body, headers)

        try:
            answer = send()
        except (OSError, http.client.HTTPException, Problem) as error:
            if isinstance(error, ConnectionRefusedError) or not _is_unanswered(error):
                raise
            # It may have been appended. The key says so to the server that answers next.
            answer = self._again(send)
        return int(answer["first"])

    def read(self, first: int | None = None, count: int = 1000) -> list[Record]:
        """Returns up to `count` existing records, starting at `first` or at the oldest retained record."""
        with self._ask("GET", "log/records", {"from": first, "limit": count}) as answer:
            return list(_records(answer))

    def follow(self, consumer: str, start: str | None = None) -> Iterator[Record]:
        """Yields the records after this consumer's position, and then each new record as it arrives.

        A new consumer starts at the first record, or at `start`: "end", or a time such as "15m" ago. If the server stops, even behind a proxy,
        the client retries for `timeout` seconds and then raises the error. After a rollback, it raises a `Problem` with the code `rolled_back`:
        call `follow` again.
        """
        query = {"consumer": consumer, "start": start, "follow": "true"}
        headers: dict[str, str] = {}

        def connect() -> contextlib.closing[http.client.HTTPResponse]:
            return self._ask("GET", "log/records", query, None, headers)

        # A wrong address is reported at once. If a proxy answers, the address is right.
        try:
            answer = connect()
        except Problem as problem:
            if not _is_unanswered(problem):
                raise
            answer = self._again(connect)
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException), answer as lines:
                for record in _records(lines):
                    # Behind the last one that came, committed or not.
                    headers["Last-Event-ID"] = getattr(record.id, "at", str(record.id))
                    yield record
            answer = self._again(connect)

    def commit(self, consumer: str, id: int) -> None:
        """Commits a consumer's position. Pass a record's `id` object unchanged, because it identifies the record even after a rollback.

        While the server restarts, the client retries for `timeout` seconds, as `follow` does.
        """
        path, position = f"log/consumers/{urllib.parse.quote(consumer, safe='')}", getattr(id, "at", id)
        self._again(lambda: self._json("PUT", path, {"position": position}))

    def _query(self, sql: str, values: tuple[object, ...], named: dict[str, object], media_type: str, parse: Callable[[bytes], T]) -> T:
        """`parse` has to raise `ValueError` for an incomplete result, because a proxy may hide that the connection broke."""
        if values and named:
            raise ValueError("pass the parameters either by position or by name")
        body = json.dumps({"sql": sql, "parameters": named or values}, default=as_json, allow_nan=False).encode()
        try:
            with self._ask("POST", "query", {}, body, {"Content-Type": "application/json", "Accept": media_type}) as answer:
                try:
                    result = answer.read()
                except http.client.IncompleteRead as broken:
                    result = broken.partial
        except TimeoutError:
            silence = f"the server at {self._url.netloc} sent nothing for {self._timeout:g} seconds"
            raise TimeoutError(f"{silence}: a slow query needs a longer `Client(timeout=…)`") from None
        try:
            return parse(result)
        except ValueError:
            _, has_reason, reason = result.rpartition(b'"Loghold broke this answer off: ')
            why = reason.decode(errors="replace") if has_reason else "the connection was lost"
            raise Problem(answer.status, "incomplete", f"the response is incomplete: {why}") from None

    def _again(self, call: Callable[[], T]) -> T:
        """Retries `call` until the server responds or the timeout expires."""
        ends = time.monotonic() + self._timeout
        while True:
            try:
                return call()
            except (OSError, http.client.HTTPException, Problem) as error:
                if not _is_unanswered(error) or time.monotonic() > ends:
                    raise
            time.sleep(0.1)

    def _json(
        self, method: str, path: str, query: dict[str, typing.Any], body: bytes | None = None, headers: dict[str, str] | None = None
    ) -> dict[str, typing.Any]:
        with self._ask(method, path, query, body, headers) as answer:
            return _parsed(answer.status, answer.read())

    def _ask(
        self, method: str, path: str, query: dict[str, typing.Any], body: bytes | None = None, headers: dict[str, str] | None = None
    ) -> contextlib.closing[http.client.HTTPResponse]:
        kind = http.client.HTTPSConnection if self._url.scheme == "https" else http.client.HTTPConnection
        connection = kind(self._url.netloc, timeout=self._timeout)
        given = urllib.parse.urlencode({name: value for name, value in query.items() if value is not None})
        token = {"Authorization": f"Bearer {self._token}"} if self._token else {}
        # The connection ends with its answer.
        token["Connection"] = "close"
        try:
            connection.request(method, f"{self._url.path.rstrip('/')}/v1/{path}?{given}", body, {**(headers or {}), **token})
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(error.errno, f"{error.strerror}: no server listens at {self._url.netloc}") from None
        answer = connection.getresponse()
        if answer.status >= 300:
            with answer:
                raise _problem_of(answer)
        return contextlib.closing(answer)


class Stream:
    """A stream of `loghold serve DIR`, and its table. `Client.stream` returns it."""

    def __init__(self, client: Client, name: str) -> None:
        self.name = name
        self._client, self._path = client, f"streams/{urllib.parse.quote(name, safe='')}"

    def append(self, *records: Mapping[str, object] | bytes) -> int:
        """Appends records atomically, and returns the first id. Retries after a lost response or a busy server create no duplicates.

        A mapping becomes JSON: timestamps and dates in RFC 3339, and a `Decimal` or `UUID` as a string. NumPy values become Python values,
        and `NaT` and `NA` become null. Bytes are stored as they are.
        """
        if not records:
            raise ValueError("at least one record is required")
        return self._send(b"".join(map(_framed, records)))

    def extend(self, records: Iterable[Mapping[str, object] | bytes | Frame] | Frame, *, strict: bool = True) -> int:
        """Appends any number of records in batches, and returns the count. After an exception, earlier batches remain appended.

        `records` may be a pandas or Polars frame, or an Arrow table, batch or reader. That needs pyarrow. New columns get the frame's types.
        If the table would not return a value unchanged, this raises `ValueError` before it sends anything. With `strict=False`, it
        appends such values as `loghold append` does those of a Parquet file. Each frame of an iterable is checked and appended by itself.
        """
        if library := library_of(records):
            return self._extend_with_frame(records, library, strict)
        if isinstance(records, Mapping):
            raise TypeError("`extend` takes several records; pass one to `append`")
        batch, count = bytearray(), 0
        for item in typing.cast("Iterable[typing.Any]", records):
            library = None if isinstance(item, (Mapping, bytes)) else library_of(item)
            record = b"" if library else _framed(item)
            if batch and (library or len(batch) + len(record) > BATCH_BYTES):
                self._send(bytes(batch))
                batch.clear()
            batch += record
            count += self._extend_with_frame(item, library, strict) if library else 1
        if batch:
            self._send(bytes(batch))
        return count

    def scan(self, key: str | None = None) -> polars.LazyFrame:
        """Returns the table as a Polars LazyFrame, with all records appended before this call. It needs polars and pyiceberg.

        If the server has `--keys`, `key` or LOGHOLD_CATALOG_KEY is "ACCESS_KEY:SECRET".
        """
        listing, key = self._client._json("GET", "streams", {}), key or os.environ.get("LOGHOLD_CATALOG_KEY")
        if listing["needs_key"] and not key:
            raise ValueError("the catalog needs one of the server's --keys: pass ACCESS_KEY:SECRET as `key`, or in LOGHOLD_CATALOG_KEY")
        import polars
        from pyiceberg.catalog.rest import RestCatalog

        name = self._client._json("GET", self._path, {})["table"]
        engines = urllib.parse.urlsplit(listing["engines"])
        if engines.hostname in ("0.0.0.0", "::"):
            # The catalog listens on all addresses of the server's machine.
            host = self._client._url.hostname or ""
            engines = engines._replace(netloc=f"[{host}]:{engines.port}" if ":" in host else f"{host}:{engines.port}")
        uri = engines.geturl().rstrip("/")
        access = {"credential": key, "oauth2-server-uri": f"{uri}/v1/oauth/tokens"} if key else {}
        table = RestCatalog("loghold", uri=uri, **access).load_table(name)
        return polars.scan_iceberg(table, storage_options=dict(table.io.properties))

    def frame(self, key: str | None = None) -> polars.DataFrame:
        """Loads the whole table into a Polars DataFrame. `scan` reads only what a query needs."""
        return self.scan(key).collect()

    def _extend_with_frame(self, frame: object, library: str, strict: bool) -> int:
        require("pyarrow", "appending a frame")
        from loghold._frames import batches

        count = 0
        for body, records in batches(frame, library, self.name, strict, self._request_columns, BATCH_BYTES):
            self._send(body)
            count += records
        return count

    def _request_columns(self, mode: str, wanted: list[dict[str, typing.Any]]) -> list[dict[str, typing.Any]]:
        """Returns the columns with the types that they have after the request."""
        columns = []
        for start in range(0, len(wanted), DECLARED_COLUMNS_MAX):
            body = json.dumps({"mode": mode, "columns": wanted[start : start + DECLARED_COLUMNS_MAX]})
            try:
                columns += self._post("columns", body.encode(), {"Content-Type": "application/json"})["columns"]
            except Problem as problem:
                if problem.code == "not_loghold" or problem.status not in (http.HTTPStatus.NOT_FOUND, http.HTTPStatus.METHOD_NOT_ALLOWED):
                    raise
                detail = "the server is too old to accept a frame's types: upgrade it, or send the rows as dictionaries"
                raise Problem(problem.status, problem.code, detail) from None
        return columns

    def _send(self, frames: bytes) -> int:
        headers = {"Idempotency-Key": uuid.uuid4().hex, "Content-Type": "application/x-loghold-records"}
        return int(self._post("records", frames, headers)["first"])

    def _post(self, resource: str, body: bytes, headers: dict[str, str]) -> dict[str, typing.Any]:
        """Retries while the server is busy or restarts, so the request has to be idempotent."""
        ends, is_first = time.monotonic() + self._client._timeout, True
        while True:
            try:
                return self._client._json("POST", f"{self._path}/{resource}", {}, body, headers)
            except (OSError, http.client.HTTPException, Problem) as error:
                is_busy = isinstance(error, Problem) and error.status == http.HTTPStatus.SERVICE_UNAVAILABLE
                # A wrong address is reported at once.
                is_nobody = is_first and isinstance(error, ConnectionRefusedError)
                if is_nobody or not (is_busy or _is_unanswered(error)) or time.monotonic() > ends:
                    raise
            is_first = False
            time.sleep(1 if is_busy else 0.1)


def _framed(record: Mapping[str, object] | bytes) -> bytes:
    """Returns the record with its length prefix."""
    if isinstance(record, Mapping):
        record = json.dumps(dict(record), default=as_json, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")
    if not isinstance(record, (bytes, bytearray)):
        raise TypeError(f"a record is a mapping or bytes, not {type(record).__name__}; `extend` takes a frame, or an iterable of records or frames")
    return len(record).to_bytes(4, "little") + record


def _is_unanswered(error: Exception) -> bool:
    """Returns whether the server itself did not respond, so that it may be restarting."""
    return not isinstance(error, Problem) or error.code == "gateway"


def _problem_of(answer: http.client.HTTPResponse) -> Problem:
    """Converts an error response to a `Problem`. A proxy's error body may have any format."""
    body = answer.read()
    if answer.headers.get_content_type() == "application/problem+json":
        with contextlib.suppress(Problem, KeyError):
            problem = _parsed(answer.status, body)
            return Problem(answer.status, problem["code"], problem["detail"])
    code = "gateway" if answer.status in GATEWAY_STATUSES else "not_loghold"
    return Problem(answer.status, code, f"a proxy or another program responded with {answer.status} {answer.reason}")


def _parsed(status: int, text: bytes) -> dict[str, typing.Any]:
    with contextlib.suppress(ValueError):
        if isinstance(value := json.loads(text), dict):
            return value
    raise Problem(status, "not_loghold", f"the response is not from Loghold: {text[:100]!r}")


def _records(lines: Iterable[bytes]) -> Iterator[Record]:
    for line in lines:
        if not line.endswith(b"\n"):
            # A proxy may end its answer in an orderly way when the server ends within a record.
            raise http.client.IncompleteRead(line)
        if line.strip():
            told = _parsed(http.HTTPStatus.OK, line)
            if "problem" in told:
                problem = told["problem"]
                raise Problem(problem["status"], problem["code"], problem["detail"])
            data = bytes.fromhex(told["hex"]) if "hex" in told else told["text"].encode()
            yield Record(RecordId(told["id"], told.get("at", str(told["id"]))), told["type"], data)
