"""OTLP requests over HTTP and gRPC."""

from typing import Any

import grpc
import pytest
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest as Logs
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest as Metrics
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest as Traces

from stream_daemon import ADDRESS, Daemon

PROTOBUF, JSON = "application/x-protobuf", "application/json"
REQUESTS = {"logs": Logs, "traces": Traces, "metrics": Metrics}
METHODS = {signal: f"/{kind.DESCRIPTOR.file.services_by_name.values()[0].full_name}/Export" for signal, kind in REQUESTS.items()}


def spans(count: int, **more: Any) -> Any:
    made = [{"trace_id": b"t" * 16, "span_id": b"s" * 8, "name": f"span {number}", **more} for number in range(count)]
    return Traces(resource_spans=[{"scope_spans": [{"spans": made}]}])


def call(body: bytes, signal: str = "traces", address: str = ADDRESS, **options: Any) -> bytes:
    with grpc.insecure_channel(address) as channel:
        answer: bytes = channel.unary_unary(METHODS.get(signal, signal))(body, timeout=60, **options)
        return answer


def refusal(body: bytes, signal: str = "traces", **options: Any) -> tuple[str, str]:
    with pytest.raises(grpc.RpcError) as raised:
        call(body, signal, **options)
    return raised.value.code().name, raised.value.details()


def post(daemon: Daemon, path: str, body: bytes, status: int = 200, kind: str = PROTOBUF, **headers: str) -> bytes:
    answer = daemon.open(path, "POST", body, Content_Type=kind, **headers)
    content: bytes = answer.read()
    assert (answer.status, answer.headers["Content-Type"]) == (status, PROTOBUF if kind == PROTOBUF else JSON), content
    return content
