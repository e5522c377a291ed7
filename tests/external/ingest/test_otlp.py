"""OpenTelemetry's protocol: its own exporters, every field of its messages, and its codes."""

import base64
import datetime
import gzip
import itertools
import json
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToDict
from google.rpc.status_pb2 import Status
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest as Logs
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse as TracesAnswer

from otlp_client import JSON, METHODS, PROTOBUF, REQUESTS, call, post, refusal, spans
from query_client import rows
from stream_daemon import ADDRESS, Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

PROGRAMS = pathlib.Path(__file__).parent.with_name("shippers")
TOKEN = "a-token-of-enough-letters"
MOMENT = 1_772_357_400_000_000_000


@pytest.mark.parametrize("exporter", ["python http", "python grpc", "node http/protobuf", "node http/json", "node grpc"])
def test_an_exporter_needs_only_the_address(daemon: Daemon, exporter: str) -> None:
    language, protocol = exporter.split()
    variables = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{ADDRESS}", "OTEL_SERVICE_NAME": "shop"}
    words: list[Any] = [sys.executable, PROGRAMS / "telemetry.py", protocol]
    if language == "node":
        words = ["node", PROGRAMS / "telemetry.cjs"]
        variables |= {"OTEL_EXPORTER_OTLP_PROTOCOL": protocol, "OTEL_METRICS_EXPORTER": "otlp", "OTEL_LOGS_EXPORTER": "otlp"}
        variables["NODE_PATH"] = str(pathlib.Path(shutil.which("biome") or "biome is not on PATH").parents[1])
    done = subprocess.run(words, env=daemon.environment | variables, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    found = rows("""SELECT s.service_name, s.name, kind, status_code, status_message, s.scope_version, s.attributes, trace_id, span_id, body, severity_text
        FROM otel_traces s JOIN otel_logs l USING (trace_id, span_id) WHERE l.time >= s.time - INTERVAL 1 SECOND AND duration_ns >= 0
        ORDER BY (s.attributes->>'n')::INT""")
    same = ["shop", "GET /é", "server", "error", "sold out", "1.0"]
    sent = [[*same, f'{{"n":{n},"tags":["a","b"]}}', *json.loads(ids), f"request {n}", "WARN"] for n, ids in enumerate(done.stdout.splitlines())]
    assert len(sent) == 600 and [list(row.values()) for row in found] == sent
    found = rows("SELECT DISTINCT name, unit, type, value, count, sum, max FROM otel_metrics WHERE scope_name = 'app' ORDER BY name")
    assert [list(row.values()) for row in found] == [["requests", None, "sum", 600, None, None, None], ["sizes", "By", "histogram", None, 600, 179700, 599]]
    for signal in REQUESTS:
        assert rows(f"SELECT count(_rest) + count(_exact) + count(_raw) AS odd FROM otel_{signal}") == [{"odd": 0}]


def fill(message: Any, numbers: Iterator[int], wanted: list[str]) -> None:
    """Gives every field of the protocol a value of its own, and notes how a row would show it. A list has one of each choice."""
    for field in message.DESCRIPTOR.fields:
        number, group = next(numbers), field.containing_oneof
        # Only profiles use the indexes of texts.
        if field.name.endswith("strindex") or (group and message.WhichOneof(group.name)):
            continue
        if field.message_type and field.is_repeated:
            fill_list(getattr(message, field.name), field.message_type, numbers, wanted)
        elif field.message_type:
            fill(getattr(message, field.name), numbers, wanted)
        else:
            put(message, field, number, wanted)


def fill_list(items: Any, kind: Any, numbers: Iterator[int], wanted: list[str]) -> None:
    chosen = next((group.fields for group in kind.oneofs if len(group.fields) > 1), [None])
    for field in chosen:
        item = items.add()
        if field and field.message_type:
            fill(getattr(item, field.name), numbers, wanted)
        elif field:
            put(item, field, next(numbers), wanted)
        fill(item, numbers, wanted)


def put(message: Any, field: Any, number: int, wanted: list[str]) -> None:
    value: Any = 70_000 + number
    if field.enum_type:
        value = 2
    elif field.type == field.TYPE_BOOL:
        value = True
    elif field.type == field.TYPE_STRING:
        value = f"text-{value}"
    elif field.type == field.TYPE_BYTES:
        value = value.to_bytes(16 if "trace" in field.name else 8)
    elif field.type == field.TYPE_DOUBLE:
        value += 0.5
    if field.name.endswith("unix_nano"):
        value = MOMENT + value * 1000 + 7
        time = datetime.datetime.fromtimestamp(MOMENT // 10**9, datetime.UTC) + datetime.timedelta(microseconds=(value - MOMENT) // 1000)
        wanted.append(f'"duration_ns":{value - message.start_time_unix_nano},' if field.name.startswith("end") else f"{time:%Y-%m-%dT%H:%M:%S.%f}")
    elif value is not True and not field.enum_type:
        wanted.append(value.hex() if isinstance(value, bytes) else str(value))
    if field.is_repeated:
        getattr(message, field.name).append(value)
    else:
        setattr(message, field.name, value)


def as_otlp_json(value: Any, key: str = "") -> Any:
    if isinstance(value, dict):
        return {name: as_otlp_json(item, name) for name, item in reversed(value.items())}
    return [as_otlp_json(item) for item in value] if isinstance(value, list) else base64.b64decode(value).hex() if key.endswith("Id") else value


@pytest.mark.parametrize("signal", REQUESTS)
def test_no_field_of_the_protocol_is_lost_in_any_encoding(daemon: Daemon, signal: str) -> None:
    request, wanted = REQUESTS[signal](), list[str]()
    fill(request, itertools.count(), wanted)
    body = request.SerializeToString()
    assert post(daemon, f"/v1/{signal}", body) == b""
    first = daemon.records(f"otel_{signal}")
    assert len(wanted) > 20 and [value for value in wanted if value.encode() not in b"".join(first)] == []
    assert call(body, signal, compression=grpc.Compression.Gzip) == b""
    post(daemon, f"/v1/{signal}", gzip.compress(body), Content_Encoding="gzip")
    for written in (as_otlp_json(MessageToDict(request, use_integers_for_enums=True)), MessageToDict(request)):
        assert post(daemon, f"/v1/{signal}", json.dumps(written, indent=1).encode(), kind=f"{JSON}; charset=utf-8") == b"{}"
    assert daemon.records(f"otel_{signal}") == first * 5
    assert rows(f"SELECT count(_rest) + count(_exact) + count(_raw) AS odd, min(nanos) AS nanos FROM otel_{signal}") == [{"odd": 0, "nanos": 7}]


def test_values_of_each_type_and_bad_characters_arrive(daemon: Daemon) -> None:
    values = [{"bool_value": False}, {"int_value": -(2**63)}, {"double_value": 1.0}, {"bytes_value": b"\xff"}, {"string_value": ""}, {}]
    nested = {"kvlist_value": {"values": [{"key": "a.b", "value": {"array_value": {"values": values}}}]}}
    records = [{"body": nested, "attributes": [{"key": "k", "value": nested}]}, {"body": {"string_value": "caf?"}}]
    post(daemon, "/v1/logs", Logs(resource_logs=[{"scope_logs": [{"log_records": records}]}]).SerializeToString().replace(b"caf?", b"caf\xe9"))
    post(daemon, "/v1/logs", rb'{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"cut \ud83d"}}]}]}]}', kind=JSON)
    shown = '{"a.b":[false,-9223372036854775808,1.0,"/w==","",null]}'
    found = rows("SELECT body, body_type, attributes, event_name FROM otel_logs ORDER BY _record")
    repaired = [[text, None, None, None] for text in ("caf\ufffd", "cut \ufffd")]
    assert [list(row.values()) for row in found] == [[shown, "map", f'{{"k":{shown}}}', None], *repaired]


def test_a_partial_success_and_a_refusal_have_the_forms_of_the_protocol(daemon: Daemon) -> None:
    mixed = spans(3)
    mixed.resource_spans[0].scope_spans[0].spans[1].trace_id = b"short"
    for answer in (post(daemon, "/v1/traces", mixed.SerializeToString()), call(mixed.SerializeToString())):
        partial = TracesAnswer.FromString(answer).partial_success
        assert partial.rejected_spans == 1 and "16 bytes" in partial.error_message
    written = json.dumps(as_otlp_json(MessageToDict(mixed))).encode()
    assert json.loads(post(daemon, "/v1/traces", written, kind=JSON))["partialSuccess"]["rejectedSpans"] == "1"
    cut = spans(3).SerializeToString()[:-1]
    assert "protobuf is malformed" in Status.FromString(post(daemon, "/v1/traces", cut, 400)).message
    assert "/v1/traces" in json.loads(post(daemon, "/v1/logs", written, 400, JSON))["message"]
    assert PROTOBUF in json.loads(post(daemon, "/v1/traces", cut, 415, "text/plain"))["message"]
    post(daemon, "/v1/traces", b"\0" * (65 << 20), 413)
    assert post(daemon, "/v1/logs", b"") == call(b"", "logs") == b""
    codes = [refusal(cut)[0], refusal(b"\0" * (65 << 20))[0], refusal(b"", "/grpc.health.v1.Health/Check")[0]]
    assert codes == ["INVALID_ARGUMENT", "RESOURCE_EXHAUSTED", "UNIMPLEMENTED"]
    assert [stream["name"] for stream in daemon.ask("/v1/streams")["streams"]] == ["otel_traces"] and len(daemon.records("otel_traces")) == 6
    assert any("rejected" in note for note in daemon.ask("/v1/streams/otel_traces")["notes"])


def test_tokens_and_tls_count_for_both_transports(idle: Daemon) -> None:
    certificate, key, body = idle.place / "certificate.pem", idle.place / "key.pem", spans(2).SerializeToString()
    tokens = ("--http", ADDRESS, "--http-token", idle.file("tokens", f"{TOKEN} append=otel_traces\n".encode()))
    idle.serve(*tokens)
    right = [("authorization", f"Bearer {TOKEN}")]
    assert [refusal(body)[0], refusal(b"", "logs", metadata=right)[0], call(body, metadata=right)] == ["UNAUTHENTICATED", "PERMISSION_DENIED", b""]
    post(idle, "/v1/traces", body, 401)
    post(idle, "/v1/streams/other/v1/traces", body, 403, Authorization=right[0][1])
    post(idle, "/v1/traces", body, Authorization=right[0][1])
    idle.kill()
    made = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
    subprocess.run(["openssl", "req", *made, "-keyout", str(key), "-out", str(certificate)], check=True, capture_output=True)
    idle.serve(*tokens, "--tls-cert", certificate, "--tls-key", key)
    with grpc.secure_channel("localhost:9700", grpc.ssl_channel_credentials(certificate.read_bytes())) as channel:
        assert channel.unary_unary(METHODS["traces"])(body, timeout=60, metadata=right) == b""
    words = ["curl", "-s", "--cacert", str(certificate), "-w", "%{http_version}", "https://localhost:9700/livez"]
    assert subprocess.check_output(words, env=idle.environment) == b"ok\n1.1"


def test_one_connection_carries_many_large_requests_at_a_time(daemon: Daemon) -> None:
    body = spans(200, trace_state="x" * 2000).SerializeToString()
    with grpc.insecure_channel(ADDRESS) as channel, ThreadPoolExecutor(24) as senders:
        assert set(senders.map(lambda _: channel.unary_unary(METHODS["traces"])(body, timeout=120), range(24))) == {b""}
        assert daemon.process
        daemon.process.terminate()
        assert daemon.process.wait(60) == 0
    daemon.kill()
    daemon.serve()
    assert rows("SELECT count(*) AS spans FROM otel_traces") == [{"spans": 4800}]
    assert b"use HTTP/1.1" in subprocess.check_output(["curl", "-s", "--http2-prior-knowledge", f"{ADDRESS}/v1/streams"], env=daemon.environment)


def test_another_stream_gets_the_columns_unless_it_has_records_and_keeps_its_pins(daemon: Daemon) -> None:
    daemon.run("stream", "pin", "new", "flags", "text")
    daemon.post("old", b'{"duration_ns":"long ago"}')
    for name in ("new", "old"):
        post(daemon, f"/v1/streams/{name}/v1/traces", spans(1, flags=1, start_time_unix_nano=1, end_time_unix_nano=6).SerializeToString())
    assert rows("SELECT flags, links, duration_ns FROM new") == [{"flags": "1", "links": None, "duration_ns": 5}]
    assert rows("SELECT duration_ns FROM old ORDER BY _record") == [{"duration_ns": "long ago"}, {"duration_ns": "5"}]
