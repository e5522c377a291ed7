"""A value in a request is used or refused, and never ignored: by the operators' API, the S3 endpoint and the
catalog."""

import gzip
import http.client
import json
import re

import pytest

from hold import Hold
from served_log import ServedLog, ids_of, served_log  # noqa: F401 - a fixture

ALL = list(range(1, 11))
LINES = "application/x-ndjson"


def send(address: str, method: str, path: str, headers: list[tuple[str, bytes]], body: bytes = b"") -> tuple[int, str]:
    """Sends headers as they are, also twice."""
    connection = http.client.HTTPConnection(address, timeout=20)
    connection.putrequest(method, path)
    length = [] if any(name == "Transfer-Encoding" for name, _ in headers) else [("Content-Length", b"%d" % len(body))]
    for name, value in headers + length:
        connection.putheader(name, value)
    connection.endheaders(body)
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def test_a_switch_that_is_false_is_off(log: ServedLog) -> None:
    log.run("commit", "reader", 2)
    operator = log.serve()
    for off in ("false", "False", "0", "no", "off"):
        assert operator.ask(f"/v1/log/trim?before=9&force={off}", 409, "POST")["code"] == "not_seen"
    assert ids_of(operator, "follow=false") == ALL
    assert "[+]" not in operator.open("/readyz?verbose=false").read().decode()
    assert operator.open("/v1/events?overview=false").read(200).splitlines()[1] == b"event: status"
    assert operator.ask("/v1/log/trim?before=9&seen-by-all=false", 409, "POST")["code"] == "not_seen"
    operator.ask("/v1/log/trim?before=2&dry-run=false", method="POST")
    assert log.ids() == ALL[1:]


def test_a_switch_is_on_by_its_name_alone_or_when_it_is_true(log: ServedLog) -> None:
    log.run("commit", "reader", 0)
    operator = log.serve()
    operator.ask("/v1/log/trim?before=9&force=", 400, "POST")
    for first, on in enumerate(["force", "force=yes", "force=true", "force=True", "force=1"], 2):
        assert operator.ask(f"/v1/log/trim?before={first}&{on}", method="POST")["first"] == first


def test_every_switch_is_described_as_one_and_refuses_other_values(log: ServedLog) -> None:
    operator = log.serve()
    switches = set()
    for path, methods in operator.ask("/openapi.json")["paths"].items():
        for method, operation in methods.items():
            for name in (one["name"] for one in operation["parameters"] if one["schema"]["type"] == "boolean"):
                switches.add(name)
                for query in (f"{name}=maybe", f"{name}=true&{name}=false"):
                    assert name in operator.ask(f"{path}?{query}", 400, method.upper())["detail"]
    assert " ".join(sorted(switches)) == "cache dry-run follow force last-hour only-plans overview purge-log replace seen-by-all table-only verbose yes"


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/v1/log/trim?seen-by-all=false&force"),
        ("POST", "/v1/log/trim?seen-by-all&force"),
        ("PUT", "/v1/log/keep?keep=all&keep=unseen"),
        ("GET", "/v1/log/records?from=3&start=end"),
        ("GET", "/v1/chunks?dataset=%ff"),
    ],
)
def test_parameters_that_cannot_all_be_obeyed_are_refused(log: ServedLog, method: str, path: str) -> None:
    log.run("commit", "reader", 5)
    assert log.serve().ask(path, 400, method)["code"] == "invalid"
    assert log.ids() == ALL


def test_a_start_counts_without_a_consumer_and_a_consumer_with_a_first_record(log: ServedLog) -> None:
    operator = log.serve()
    assert ids_of(operator, "start=end") == []
    assert ids_of(operator, "consumer=a&from=9") == [9, 10]
    assert ids_of(operator, "consumer=b&from=500") == []
    assert ids_of(operator, "consumer=c", Last_Event_ID="9") == [10]
    assert {name: one["position"] for name, one in log.consumers().items()} == {"a": 8, "b": 10, "c": None}
    operator.ask("/v1/log/records?consumer=my%20app&from=1", 400)


def test_every_path_that_takes_no_body_refuses_one(log: ServedLog) -> None:
    operator = log.serve()
    body = json.dumps({"dry-run": True, "connections": 7})
    for path, methods in operator.ask("/openapi.json")["paths"].items():
        for method in (method for method, operation in methods.items() if "requestBody" not in operation):
            answer = operator.open(path.format(id="abcd", name="mine", stream="orders"), method.upper(), body, Content_Type="application/json")
            assert answer.status == 400 and "does not accept a body" in json.load(answer)["detail"], (method, path)
    operator.ask("/v1/log/trim?before=9", 400, "POST", body)
    operator.ask("/", 405, "POST", "a record")
    assert log.ids() == ALL
    assert operator.ask("/v1/log/trim?before=2", 200, "POST", "{}")["first"] == 2, "an empty object has no value"


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ([("Idempotency-Key", b"")], 400),
        ([("Idempotency-Key", "schlüssel".encode())], 400),
        ([("Idempotency-Key", b"a"), ("Idempotency-Key", b"b")], 400),
        ([("Content-Type", b"text/plain"), ("Content-Type", LINES.encode())], 400),
        ([("Content-Type", f"{LINES}; note=ü".encode())], 400),
        ([("Content-Type", f"{LINES}; charset=UTF-16".encode())], 415),
        ([("Content-Encoding", b"identity"), ("Content-Encoding", b"br")], 415),
        ([("Authorization", b"Bearer a"), ("Authorization", b"Bearer b")], 400),
        ([("If-Match", b'"3"')], 400),
        ([("X-Loghold-Log", b"another")], 409),
    ],
    ids=str,
)
def test_an_append_with_a_header_that_cannot_be_obeyed_is_refused(log: ServedLog, headers: list[tuple[str, bytes]], status: int) -> None:
    assert send(log.serve().address, "POST", "/v1/log/records", headers, b"a\nb\n")[0] == status
    assert log.ids() == ALL


def test_a_compression_that_is_not_undone_is_refused(log: ServedLog) -> None:
    operator, packed = log.serve(), gzip.compress(b"[]\n")
    assert operator.ask("/v1/log/records", 415, "POST", packed, Content_Type=LINES, Content_Encoding="br")["code"] == "unsupported"
    operator.ask("/v1/assignment", 415, "PUT", packed, Content_Encoding="gzip")
    chunks = b"%x\r\n%s\r\n0\r\n\r\n" % (len(packed), packed)
    assert send(operator.address, "POST", "/v1/log/records", [("Transfer-Encoding", b"gzip, chunked")], chunks)[0] == 415
    assert operator.ask("/v1/log/records", 201, "POST", b"plain", Content_Encoding="identity", Content_Type="")["first"] == 11


def test_an_append_that_is_sent_again_becomes_as_durable_as_it_asks_now(log: ServedLog) -> None:
    operator = log.serve()
    assert operator.ask("/v1/log/records?durability=os", 201, "POST", b"x", Idempotency_Key="k")["durability"] == "os"
    again = operator.ask("/v1/log/records?durability=disk", 201, "POST", b"x", Idempotency_Key="k")
    assert again == {"first": 11, "records": 1, "durability": "disk"}
    assert operator.metrics()["loghold_log_sync_seconds_count",] >= 1


def test_the_accepted_types_count_on_every_line_and_by_their_weight(log: ServedLog) -> None:
    operator = log.serve()
    assert ids_of(operator, "", Accept=f"{LINES}, text/event-stream;q=0") == ALL
    assert "event: record" in send(operator.address, "GET", "/v1/log/records", [("Accept", b"a/b"), ("Accept", b"text/event-stream")])[1]


def serve_buckets(log: ServedLog) -> str:
    """Serves the buckets `one` and `two` with the objects `a`, `b` and `c`, and returns their address."""
    files = log.place / "files"
    files.mkdir()
    for name in "abc":
        (files / name).write_text("0123456789")
    log.serve("--bucket", f"one={files}", "--bucket", f"two={files}")
    assert log.serving
    return log.serving.address


def test_the_s3_endpoint_refuses_what_it_would_answer_wrongly(log: ServedLog) -> None:
    address = serve_buckets(log)
    cases: list[tuple[str, list[tuple[str, bytes]], int]] = [
        ("?list-type=3", [], 400),
        ("?start-after=a", [], 400),
        ("?continuation-token=61", [], 400),
        ("?list-type=2&marker=a", [], 400),
        ("?list-type=2&prefix=a&prefix=b", [], 400),
        ("?list-type=2&encoding-type=base64", [], 400),
        ("/a?partnumber=2", [], 416),
        ("/a?partNumber=1", [("Range", b"bytes=2-3")], 400),
        ("/a", [("If-Match", '"ü"'.encode())], 400),
        # Clients send these for options that they do not use.
        ("?list-type=2&marker=&encoding-type=&max-keys=&prefix=a&prefix=a", [], 200),
    ]
    assert [(path, headers, send(address, "GET", f"/one{path}", headers)[0]) for path, headers, _ in cases] == cases


def test_the_s3_endpoint_lists_only_what_is_asked_for(log: ServedLog) -> None:
    address = serve_buckets(log)
    assert re.findall("<Key>(.*?)<", send(address, "GET", "/one?list-type=2&continuation-token=&start-after=a", [])[1]) == ["b", "c"]
    assert re.findall("<Name>(.*?)<", send(address, "GET", "/?prefix=t", [])[1]) == ["two"]


@pytest.mark.waits
def test_the_catalog_does_not_wait_for_ever_for_a_form(log: ServedLog) -> None:
    log.serve("--plan", log.plan())
    assert log.serving
    status, text = send(log.serving.address, "POST", "/v1/oauth/tokens", [("Transfer-Encoding", b"chunked")])
    assert status == 400 and "10 seconds" in text


def test_the_catalog_lists_namespaces_only_of_a_parent_that_is_there(log: ServedLog) -> None:
    log.serve("--plan", log.plan())
    assert log.serving
    address = log.serving.address
    assert send(address, "GET", "/v1/namespaces?parent=&pageToken=", []) == (200, '{"namespaces":[["numbers"]]}')
    assert send(address, "GET", "/v1/namespaces?parent=numbers", []) == (200, '{"namespaces":[]}')
    status, text = send(address, "GET", "/v1/namespaces?parent=letters", [])
    assert status == 404 and "NoSuchNamespaceException" in text


def test_a_variable_for_a_switch_is_obeyed_or_refused(log: ServedLog) -> None:
    hold = Hold(log.binary, log.place / "data")
    (log.place / "settings.toml").write_text("json-messages = true\n")
    hold.environment["LOGHOLD_JSON_MESSAGES"] = "false"
    shown = json.loads(hold.run("config", "show", "--config", log.place / "settings.toml", "-o", "json").stdout)
    assert [one["value"] for one in shown if one["name"] == "json-messages"] == ["false"]
    hold.environment["LOGHOLD_JSON_MESSAGES"] = "maybe"
    assert "maybe" in hold.run("config", "show", code=2).stderr
