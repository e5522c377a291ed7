"""An hour of a web shop's logs and traces, sent as OpenTelemetry. Its payments fail during one minute."""

import hashlib
import json
import time
from typing import Any

from stream_daemon import Daemon

REQUESTS_PER_MINUTE = 6
FAILURES = 20

# The failures are this many minutes old.
OUTAGE_AGE = 20

ROOT_CAUSE = "Caused by: java.net.SocketTimeoutException: no response from the card network after 2400 ms"
STACK_TRACE = "\n".join(
    [
        "shop.payments.ChargeFailed: the charge was not confirmed",
        *(f"\tat shop.payments.Stage{frame}.apply(Stage{frame}.java:{40 + frame * 7})" for frame in range(60)),
        ROOT_CAUSE,
    ]
)
SLOWEST_SPAN = "POST card-network/authorize"

Json = dict[str, Any]


def attributes(values: dict[str, str | int]) -> list[Json]:
    return [{"key": key, "value": {"intValue": value} if isinstance(value, int) else {"stringValue": value}} for key, value in values.items()]


def hex_id(digits: int, *parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:digits]


class Telemetry:
    """Spans and log records by their service."""

    def __init__(self) -> None:
        self.spans: dict[str, list[Json]] = {}
        self.logs: dict[str, list[Json]] = {}

    def add_request(self, number: int, start_ms: int, fails: bool) -> None:
        trace, order = hex_id(32, number), 41_000 + number
        network_ms = 2400 if fails else 35 + number * 37 % 90

        def span(service: str, name: str, parent: str | None, offset_ms: int, duration_ms: int, is_error: bool = False) -> str:
            start, own_id = (start_ms + offset_ms) * 10**6, hex_id(16, number, name)
            times = {"startTimeUnixNano": str(start), "endTimeUnixNano": str(start + duration_ms * 10**6)}
            ids = {"traceId": trace, "spanId": own_id, "parentSpanId": parent or ""}
            more = {"name": name, "status": {"code": 2 if is_error else 0}, "attributes": attributes({"order.id": order})}
            exception = attributes({"exception.type": "Timeout", "exception.message": "no response"})
            has_thrown = is_error and name == SLOWEST_SPAN
            events = [{"timeUnixNano": times["endTimeUnixNano"], "name": "exception", "attributes": exception}] if has_thrown else []
            self.spans.setdefault(service, []).append(ids | times | more | {"events": events})
            return own_id

        def log(service: str, span_id: str, offset_ms: int, severity: str, body: str, values: dict[str, str | int]) -> None:
            ids = {"traceId": trace, "spanId": span_id, "timeUnixNano": str((start_ms + offset_ms) * 10**6)}
            # Some SDKs send only the number.
            level: Json = {"severityNumber": 9} if severity == "INFO" and number % 10 == 5 else {"severityText": severity}
            self.logs.setdefault(service, []).append(ids | level | {"body": {"stringValue": body}, "attributes": attributes(values)})

        root = span("gateway", "POST /checkout", None, 0, network_ms + 70, fails)
        cart = span("cart", "load cart", root, 3, 24)
        span("cart", "SELECT cart_items", cart, 6, 17)
        charge = span("payments", "charge card", root, 30, network_ms + 25, fails)
        span("payments", SLOWEST_SPAN, charge, 41, network_ms, fails)
        log("cart", cart, 25, "DEBUG", f"loaded {number % 5 + 1} items for order {order}", {"order.id": order})
        if fails:
            log("payments", charge, network_ms + 45, "ERROR", f"charge for order {order} failed: timeout", {"exception.stacktrace": STACK_TRACE})
        elif number % 11 == 0:
            log("payments", charge, network_ms + 45, "WARN", f"card for order {order} expires this month", {"order.id": order})
        status = 502 if fails else 200
        log("gateway", root, network_ms + 69, "INFO", f"POST /checkout {status} in {network_ms + 70} ms", {"http.route": "/checkout", "http.status": status})


def send_telemetry(daemon: Daemon) -> None:
    """Sends the hour that ends now."""
    telemetry, minute = Telemetry(), int(time.time()) // 60
    ordinary = [(minute - age) * 60_000 + index * 9_001 for age in range(58, 0, -1) for index in range(REQUESTS_PER_MINUTE)]
    failing = [(minute - OUTAGE_AGE) * 60_000 + 10_000 + index * 700 for index in range(FAILURES)]
    for number, start_ms in enumerate(sorted(ordinary + failing)):
        telemetry.add_request(number, start_ms, start_ms in failing)
    signals = (("logs", "resourceLogs", "scopeLogs", "logRecords", telemetry.logs), ("traces", "resourceSpans", "scopeSpans", "spans", telemetry.spans))
    for signal, resources, scopes, items, by_service in signals:
        groups = [{"resource": {"attributes": attributes({"service.name": service})}, scopes: [{items: own}]} for service, own in by_service.items()]
        daemon.ask(f"/v1/{signal}", 200, "POST", json.dumps({resources: groups}).encode(), **{"Content-Type": "application/json"})
