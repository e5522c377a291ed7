"""The manual's queries for counter rates and histogram percentiles, on series that restart or began long ago."""

import json
import time
from typing import Any

from manual import examples
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

CUMULATIVE = 2


def test_rates_and_percentiles_count_only_the_increases_of_the_last_hour(daemon: Daemon) -> None:
    now = int(time.time()) // 60

    def point(started: int, taken: int, **values: Any) -> dict[str, Any]:
        return {"startTimeUnixNano": str((now - started) * 60 * 10**9), "timeUnixNano": str((now - taken) * 60 * 10**9), **values}

    # The process has run for ten hours, and restarts five minutes ago.
    times = [(600, 120), (600, 10), (600, 9), (5, 4), (5, 3)]
    counts = [point(*when, asInt=count) for when, count in zip(times, [50_000, 60_000, 60_120, 60, 240], strict=True)]
    buckets = [[0, 0, 900], [0, 0, 1000], [40, 10, 1000], [10, 10, 0], [30, 20, 0]]
    histograms = [point(*when, count=sum(own), bucketCounts=own, explicitBounds=[100, 400]) for when, own in zip(times, buckets, strict=True)]
    metrics = [
        {"name": "requests", "sum": {"aggregationTemporality": CUMULATIVE, "isMonotonic": True, "dataPoints": counts}},
        {"name": "latency", "histogram": {"aggregationTemporality": CUMULATIVE, "dataPoints": histograms}},
    ]
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
    daemon.ask("/v1/metrics", 200, "POST", body, **{"Content-Type": "application/json"})
    rate, percentile = (example.code.split('"')[1] for example in examples("docs/opentelemetry.md", "sh") if "otel_metrics" in example.code)
    assert [row["per_second"] for row in daemon.run("query", "-o", "json", rate).json()] == [None, 2, 1, 3]
    assert daemon.run("query", "-o", "json", percentile).json() == [{"p95": 350}]
