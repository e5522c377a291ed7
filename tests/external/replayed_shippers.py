"""Shippers that the suite cannot install: their requests and their retry rules, as their sources have them.

The argument names the shipper. Each line of the input is a batch of messages, separated by spaces.
"""

import http.client
import json
import sys
import threading
from collections.abc import Callable
from typing import Any

from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest as Logs

NO_RESPONSE = 0


def post(path: str, body: bytes, agent: str, kind: str = "application/x-ndjson") -> tuple[int, bytes]:
    connection = http.client.HTTPConnection("127.0.0.1:9700", timeout=30)
    try:
        connection.request("POST", path, body, {"User-Agent": agent, "Content-Type": kind})
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return NO_RESPONSE, b""
    finally:
        connection.close()


def bulk(messages: list[str], agent: str, query: str = "") -> tuple[int, Any]:
    lines = "".join(f'{{"create":{{"_index":"app"}}}}\n{json.dumps({"message": message})}\n' for message in messages)
    status, body = post(f"/_bulk{query}", lines.encode(), agent)
    return status, json.loads(body) if status == 200 else None


# Each function sends the messages once, and returns those that the shipper would send again.


def vector(messages: list[str]) -> list[str]:
    body = json.dumps([{"message": message} for message in messages]).encode()
    status, _ = post("/v1/streams/logs/records", body, "Vector/0.50.0", "application/json")
    return messages if status in (NO_RESPONSE, 408, 429) or status >= 500 else []


def fluent_bit(messages: list[str]) -> list[str]:
    status, response = bulk(messages, "Fluent-Bit")
    return messages if status != 200 or response["errors"] else []


def fluentd(messages: list[str]) -> list[str]:
    """It gives up the items that have `es_rejected_execution_exception`."""
    status, _ = bulk(messages, "elastic-t-ruby/8.4.0")
    return messages if status != 200 else []


def logstash(messages: list[str]) -> list[str]:
    status, response = bulk(messages, "Logstash/9.1.0", "?filter_path=errors,items.*.error,items.*.status")
    if status != 200:
        return messages
    return [message for message, item in zip(messages, response["items"], strict=True) if item["create"]["status"] not in (200, 201, 400, 404, 409)]


def collector(messages: list[str]) -> list[str]:
    resources: list[Any] = [{"scope_logs": [{"log_records": [{"body": {"string_value": message}} for message in messages]}]}]
    request = Logs(resource_logs=resources)
    status, _ = post("/v1/logs", request.SerializeToString(), "OpenTelemetry Collector/0.140.0", "application/x-protobuf")
    return messages if status in (NO_RESPONSE, 429, 502, 503, 504) else []


if __name__ == "__main__":
    send: Callable[[list[str]], list[str]] = globals()[sys.argv[1]]
    for line in sys.stdin:
        unsent = line.split()
        while unsent := send(unsent):
            threading.Event().wait(0.1)
