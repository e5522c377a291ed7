"""A daemon whose namespace was taken over refuses every change, by every route and every request of Kafka's protocol."""

import json
import pathlib
import typing

import pytest
from kafka.protocol.admin import IncrementalAlterConfigsRequest
from kafka.protocol.consumer import OffsetDeleteRequest
from kafka.protocol.old.admin import (
    AlterConfigsRequest,
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteGroupsRequest,
    DeleteRecordsRequest,
    DeleteTopicsRequest,
)
from kafka.protocol.old.api_versions import ApiVersionsRequest
from kafka.protocol.old.commit import OffsetCommitRequest
from kafka.protocol.old.metadata import MetadataRequest
from kafka.protocol.old.produce import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

from hold import until
from kafka_requests import ask_broker, error_codes
from spoiled_bucket import STORE
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import machines, sealed, send, troubles

# For each changing route, a query and a body that a daemon with its namespace would take.
CALLS = {
    "POST /records": ("", "{}"),
    "POST /v1/logs": ("", '{"resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]}]}'),
    "POST /v1/traces": ("", json.dumps({"resourceSpans": [{"scopeSpans": [{"spans": [{"traceId": "1" * 32, "spanId": "1" * 16}]}]}]})),
    "POST /v1/metrics": ("", '{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"gauge":{"dataPoints":[{}]}}]}]}]}'),
    "PATCH ": ("keep=1d", None),
    "DELETE ": ("", None),
    "POST /columns": ("", '{"columns":[{"path":"m","type":"text"}]}'),
    "POST /sources": ("", json.dumps({"sources": [{"key": "A" * 54, "label": {"path": "/a", "state": ""}}]})),
    "DELETE /columns": ("column=n&yes=true", None),
    "PUT /pins": ("column=n&type=text", None),
    "DELETE /pins": ("", None),
    "POST /erasures": ("", "[1]"),
    "POST /index": ("", None),
    "DELETE /loss": ("", None),
    "DELETE /pause": ("", None),
    "PUT /consumers/{name}": ("position=2", None),
    "DELETE /consumers/{name}": ("", None),
    "DELETE /consumers/{name}/owner": ("", None),
    "POST /trim": ("before=2&force", None),
    "POST /truncate": ("last=1&force", None),
    "PUT /keep": ("keep=unseen", None),
}

# These requests change nothing that is stored: they read, they log in, or they concern the members of a group, which go on without their file.
HARMLESS_KEYS = {1, 2, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 22, 23, 32, 35, 36, 60, 68, 69}


def offered_keys() -> set[int]:
    return {entry["api_key"] for entry in ask_broker(ApiVersionsRequest[0]())["api_keys"]}


def changing_requests() -> list[typing.Any]:
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    batch.append(0, 0, None, b"{}", [])
    return [
        ProduceRequest[3](None, 1, 1000, [("a", [(0, bytes(batch.build()))])]),
        MetadataRequest[4](["new"], True),
        OffsetCommitRequest[2]("g", -1, "", -1, [("a", [(0, 2, "")])]),
        OffsetCommitRequest[2]("g", -1, "", -1, [("a", [(0, -1, "")])]),
        OffsetCommitRequest[2]("new", -1, "", -1, [("a", [(0, 1, "")])]),
        CreateTopicsRequest[2]([("new", 1, 1, [], [])], 1000, False),
        CreatePartitionsRequest[0]([("a", (2, None))], 1000, False),
        DeleteTopicsRequest[1](["a"], 1000),
        DeleteRecordsRequest[0]([("a", [(0, 1)])], 1000),
        DeleteGroupsRequest[0](["g"]),
        AlterConfigsRequest[0]([(2, "a", [("cleanup.policy", "compact")])], False),
        IncrementalAlterConfigsRequest[0](resources=[(2, "a", [("retention.ms", 0, "1000")])], validate_only=False),
        OffsetDeleteRequest[0](group_id="g", topics=[("a", [(0,)])]),
    ]


def files(daemon: Daemon) -> dict[pathlib.Path, bytes]:
    return {path: path.read_bytes() for path in daemon.entries() if path.is_file() and "hold" not in path.parts}


@pytest.mark.waits
def test_every_change_is_refused_and_reading_goes_on(idle: Daemon) -> None:
    with machines(idle) as (_, second, elsewhere):
        idle.serve(*STORE, "--seal-after", "1ms")
        send(idle, "a", 1, 2, 3)
        idle.ask("/v1/streams/a/consumers/c?position=1", method="PUT")
        assert error_codes(ask_broker(OffsetCommitRequest[2]("g", -1, "", -1, [("a", [(0, 1, "")])]))) == [0]
        sealed(idle)
        second.serve(*STORE, *elsewhere, "--kafka", "off", "--take-over")
        until(lambda: troubles(idle) == ["namespace_lost"], "the take-over is noticed")
        before, prefix = files(idle), "/v1/streams/{stream}"
        paths = idle.ask("/openapi.json")["paths"]
        of_streams = [(method, path) for path in paths if path.startswith("/v1/streams") for method in paths[path]]
        routes = {f"{method.upper()} {path.removeprefix(prefix)}" for method, path in of_streams if method != "get"}
        assert routes == set(CALLS), "each changing route is tried"
        for route, (query, body) in CALLS.items():
            method, path = route.split(" ")
            for stream in ("a", "new") if route in ("POST /records", "POST /v1/logs", "POST /columns", "POST /sources", "PUT /pins") else ("a",):
                answer = idle.open(f"/v1/streams/{stream}{path.format(name='c')}?{query}", method, body, Content_Type="application/json")
                assert answer.status in (409, 503) and b"belongs to" in answer.read(), route
        for path in ("/a/_bulk", "/new/_bulk"):
            assert "belongs to" in idle.ask(path, 503, "POST", b'{"index":{}}\n{}\n')["error"]["reason"]
        # The query that checks the view fails first.
        assert "belongs to" in idle.ask("/v1/views/v", 502, "PUT", b"SELECT 1")["detail"]
        assert "belongs to" in idle.ask("/subjects/s/versions", 409, "POST", json.dumps({"schema": '"int"'}))
        assert "belongs to" in idle.ask("/v1/streams/a/records?consumer=new", 409)["detail"]
        requests = changing_requests()
        assert offered_keys() - HARMLESS_KEYS == {request.API_KEY for request in requests}, "each changing request is tried"
        for request in requests:
            codes = error_codes(ask_broker(request))
            # The first code of this answer is that of the group.
            assert codes and all(codes[1:] if request.API_KEY == OffsetDeleteRequest.API_KEY and len(codes) > 1 else codes), request
        assert [json.loads(line)["id"] for line in idle.open("/v1/streams/a/records?consumer=c")] == [2, 3]
        assert files(idle) == before
