"""Tests that the packaged files for other programs match the program: the metrics in alerts and panels, and
the table of what to do."""

import json
import re

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

from alert_rules import ROOT, alerts
from hold import Hold, until
from served_log import ServedLog
from serving import Operator, Serving


def dashboard():
    return json.loads((ROOT / "packaging/grafana/loghold.json").read_text(encoding="utf-8"))


def panels():
    """Returns all panels, also those within a row."""
    return [panel for top in dashboard()["panels"] for panel in top.get("panels", [top])]


@pytest.fixture
def told(binary, place):
    """Returns the metrics of a daemon with a stream in trouble, a bucket, a log and a fleet, by name and label."""
    (place / "files").mkdir()
    (place / "store").mkdir()
    log = ServedLog(binary, place)
    hold, fleet = Hold(binary, place / "data", {"LOGHOLD_WORKER": "one"}), f"file://{place}/store"
    parts = ("--bucket", f"here={place}/files", "--fleet", fleet, "--log", log.directory, "--plan", log.plan())
    serving = Serving(hold, None, place / "streams", "--http", "0", *parts)
    log.append([b"this makes the daemon the writer"])
    operator, planner = Operator(serving), hold.start("fleet", "run", "--fleet", fleet, "--every", "1s")
    try:
        until(lambda: any(name == "loghold_fleet_workers" for name, *_ in operator.metrics()), "it knows what the planner saw")
        operator.ask("/v1/streams/orders/records", 201, "POST", "{}")
        operator.ask("/v1/streams/orders/records?consumer=billing")
        until(lambda: ("loghold_stream_rows", "orders") in operator.metrics(), "the stream's table is read")
        known = set(operator.metrics())
        (place / "streams/streams/orders/log").rename(place / "elsewhere")
        until(lambda: ("loghold_stream_condition", "orders", "table_failing") in operator.metrics(), "the log is missed")
        yield known | set(operator.metrics())
    finally:
        planner.kill()
        ended = serving.stop()
    assert ended.code == 0


def test_alerts_and_panels_ask_for_metrics_that_there_are(told):
    asked = [rule["expr"] for rule in alerts()] + [target["expr"] for panel in panels() for target in panel["targets"]]
    names = {name for expression in asked for name in re.findall(r"\bloghold_\w+", expression)}
    known = {name for name, *_ in told}
    assert len(names) > 12 and names <= known, names - known


def test_each_condition_has_an_alert(told):
    conditions = {labels[0] for name, *labels in told if name == "loghold_condition"}
    alerting = {rule["annotations"]["code"] for rule in alerts() if "loghold_condition" in rule["expr"]}
    assert len(conditions) > 12 and conditions == alerting, conditions ^ alerting


def test_each_alert_has_a_row_that_says_what_to_do():
    page = (ROOT / "docs/reference/conditions.md").read_text(encoding="utf-8")
    for rule in alerts():
        assert f"\n| `{rule['annotations']['code']}` |" in page, rule["alert"]


def test_grafana_keeps_each_field_of_the_dashboard():
    register_default_plugins()
    kept = json.loads(JSONEncoder().encode(Dashboard.from_json(dashboard())))
    assert list(lost(dashboard(), kept)) == []


def lost(given, kept, path=""):
    """Returns the fields that are missing or have another value."""
    if isinstance(given, dict) and isinstance(kept, dict):
        for name, value in given.items():
            yield from lost(value, kept.get(name), f"{path}/{name}")
    elif isinstance(given, list) and isinstance(kept, list) and len(given) == len(kept):
        for number, pair in enumerate(zip(given, kept, strict=True)):
            yield from lost(*pair, f"{path}/{number}")
    elif given != kept:
        yield f"{path}: {given!r} is {kept!r}"
