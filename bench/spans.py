"""Spans as a web service makes them, in requests of OTLP."""

import random

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import AnyValue, KeyValue

# The batch that OpenTelemetry's SDKs send by default.
BATCH = 512


def attributes(values: dict[str, str | int]) -> list[KeyValue]:
    return [KeyValue(key=key, value=AnyValue(int_value=one) if isinstance(one, int) else AnyValue(string_value=one)) for key, one in values.items()]


def request(first: int, dice: random.Random) -> bytes:
    made, service = ExportTraceServiceRequest(), dice.choice(["cart", "checkout", "search", "payment"])
    of_resource = made.resource_spans.add()
    sender: dict[str, str | int] = {"service.name": service, "service.version": "1.4.2", "host.name": f"{service}-{dice.randrange(4)}"}
    of_resource.resource.attributes.extend(attributes(sender | {"telemetry.sdk.language": "python", "telemetry.sdk.name": "opentelemetry"}))
    of_scope, trace, root = of_resource.scope_spans.add(), b"", b""
    of_scope.scope.name, of_scope.scope.version = "opentelemetry.instrumentation.flask", "0.50"
    for number in range(first, first + BATCH):
        span, route, own = of_scope.spans.add(), f"/{service}/{dice.randrange(20)}", dice.randbytes(8)
        if number % 4 == 0:
            trace, root = dice.randbytes(16), own
        span.trace_id, span.span_id, span.parent_span_id = trace, own, b"" if own == root else root
        span.name, span.kind, span.flags = f"GET {route}", span.SPAN_KIND_SERVER, 257
        span.start_time_unix_nano = 1_790_000_000 * 10**9 + number * 10**6 + dice.randrange(10**6)
        span.end_time_unix_nano = span.start_time_unix_nano + dice.randrange(10**8)
        asked: dict[str, str | int] = {"http.request.method": "GET", "http.route": route, "url.path": f"{route}/{dice.randrange(5000)}"}
        answered: dict[str, str | int] = {"http.response.status_code": dice.choice([200, 200, 200, 404]), "user.id": dice.randrange(100_000)}
        span.attributes.extend(attributes(asked | answered | {"url.scheme": "https", "client.address": f"10.0.{dice.randrange(256)}.7"}))
    return bytes(made.SerializeToString())


def requests(spans: int) -> list[bytes]:
    dice = random.Random(1)
    return [request(first, dice) for first in range(0, spans, BATCH)]
