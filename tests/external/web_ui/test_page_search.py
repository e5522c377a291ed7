"""Searching logs and traces on the web page without SQL, in a browser."""

import json
import re

import pytest
from playwright.sync_api import Browser, Page, expect

from shop_telemetry import FAILURES, ROOT_CAUSE, SLOWEST_SPAN, send_telemetry
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import MARKUP, column, drawn_columns, isolated_browser, opened, search  # noqa: F401 - a fixture

LAPTOP = {"width": 1440, "height": 900}

# The colour of errors in the light theme.
RED = "c42b1c"


def visible_rows(page: Page) -> int:
    is_visible = "row => row.getBoundingClientRect().bottom <= Math.min(innerHeight, row.closest('#rows').getBoundingClientRect().bottom)"
    return int(page.locator("#rows tbody tr").evaluate_all(f"rows => rows.filter({is_visible}).length"))


def expect_ids(page: Page, ids: list[int]) -> None:
    expect(page.locator("#query")).to_have_attribute("aria-busy", "false")
    expect(page.locator("#query [role=alert]")).to_be_empty()
    expect(column(page, "id")).to_have_text([str(one) for one in ids])


@pytest.mark.prove(part="large cases")
def test_a_spike_leads_to_the_cause_in_a_stack_trace_and_to_the_slowest_span(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_telemetry(idle)
    assert idle.ask("/v1/streams/otel_logs")["notes"] == []
    page = opened(browser, viewport=LAPTOP)
    page.get_by_role("link", name="otel_logs").click()
    spike = drawn_columns(page, "#histogram", RED)
    assert 0 < spike[-1] - spike[0] < 0.02 and visible_rows(page) >= 25

    expect(page.locator("#legend .u-label")).to_have_text(["bars", "debug", "info", "warning", "error"])

    plot = page.locator("#histogram .u-over").bounding_box()
    assert plot
    page.mouse.move(plot["x"] + plot["width"] * (spike[0] - 0.01), plot["y"] + 10)
    page.mouse.down()
    page.mouse.move(plot["x"] + plot["width"] * (spike[-1] + 0.01), plot["y"] + 10, steps=3)
    page.mouse.up()
    expect(page.locator("#live-state")).to_have_text("Paused at a fixed time range")
    expect(page.locator("#legend")).to_contain_text("of 2 s")
    expect(page.get_by_label("SQL", exact=True)).to_have_value(re.compile(r"WHERE \(time >= '.*:00Z' AND time < '.*:00Z' OR time IS NULL"))

    page.get_by_role("button", name="Most frequent values of severity_text").click()
    expect(page.locator("#values li").filter(has_text="ERROR")).to_contain_text(str(FAILURES))
    page.get_by_role("button", name="Keep ERROR").click()
    expect(page.locator("#count")).to_have_text(f"{FAILURES} rows")
    expect(column(page, "severity_text").first).to_have_css("color", "rgb(196, 43, 28)")

    column(page, "body").first.click()
    stack_trace = page.locator("#record .value").filter(has_text="ChargeFailed")
    assert stack_trace.inner_text().endswith("\n" + ROOT_CAUSE)
    assert stack_trace.evaluate("value => value.scrollHeight <= value.clientHeight && value.scrollWidth <= value.clientWidth")

    page.get_by_role("link", name="Open trace").click()
    lines = ["POST /checkout", "load cart", "SELECT cart_items", "debug loaded", "charge card", f"{SLOWEST_SPAN} error slowest", "failed: timeout", "502 in"]
    expect(page.locator("#waterfall .name")).to_contain_text(lines)
    page.get_by_role("link", name=f"Slowest span: {SLOWEST_SPAN} (2.4 s of self time)").click()
    expect(page.locator("#record")).to_contain_text(re.compile("duration_ns.*2400000000"))

    shared = opened(browser, "#" + page.url.partition("#")[2])
    expect(shared.locator("#waterfall .open")).to_contain_text(SLOWEST_SPAN)
    shared.locator("#tabs").get_by_role("link", name="Rows").click()
    expect(shared.locator("#count")).to_have_text(f"{FAILURES} rows")


def test_terms_find_the_rows_that_they_name(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    labels = [{"http.route": "/a b", "$ref": 9, "a/b": {"~": [True]}}, {"http": {"route": "/a b"}, "$ref": 10, "it's": 'say "hi"\r\nC:\\new'}]
    events = [
        {"id": 1, "message": "Timeout after 50% of the budget", "user": {"name": "O'Hara"}, "tags": ["x", "y"], "labels": labels[0], "status": 502},
        {"id": 2, "message": "timeout after 500 ms at C:\\new", "tags": ["y"], "labels": labels[1], "status": 200},
        {"id": 3, "message": f"retry=3 {MARKUP}\u202e\x1b", "user": {"name": "Ng"}, "status": "bad"},
    ]
    idle.post("app", json.dumps(events[0]).encode())
    idle.ask("/v1/streams/app/records?type=7", 201, "POST", json.dumps(events[1:]).encode())
    page = opened(browser, "#/streams/app")
    expect_ids(page, [3, 2, 1])
    expect(column(page, "message").first).to_have_text(f"retry=3 {MARKUP}\\u{{202e}}\\u{{1b}}")
    cases = {
        "TIMEOUT": [2, 1],
        "50%": [1],
        '"after 500" C:\\new': [2],
        "time*budget OR Ng": [3, 1],
        "-timeout": [3],
        "502": [1],
        "_type=7": [3, 2],
        "status>=500": [1],
        "status!=502": [3, 2],
        "user.name=O'Hara": [1],
        "-user.name:*": [2],
        "tags=y NOT tags=x": [2],
        'labels.http.route="/a b"': [2, 1],
        "labels.$ref>9": [2],
        "_appended_at>2000-01-01 10:00 id==1": [1],
        "retry=3": [3],
    }
    for terms, ids in cases.items():
        search(page, terms)
        expect_ids(page, ids)
    expect(page.locator("#notes")).to_have_text(re.compile("^There is no field retry, so retry=3 is looked up in labels, .* and searched as text.$"))
    search(page, "status=bad")
    expect(page.locator("#query [role=alert]")).to_contain_text(re.compile(r"Cannot compare status \(number\) with bad\..* as _rest\.status\."))
    search(page, "_rest.status=bad")
    expect_ids(page, [3])

    search(page, "tags.name=x")
    expect(page.locator("#query [role=alert]")).to_contain_text("Name a position, as in tags[0].name,")

    for record, button, ids in ((1, "Keep labels.a/b.~[0]", [1]), (1, "Keep tags[1]", [2, 1]), (2, "Exclude labels.it's", [3, 1])):
        page.goto(f"{page.url.partition('?')[0]}?row={record}")
        expect_ids(page, [3, 2, 1])
        page.get_by_role("button", name=button).click()
        expect_ids(page, ids)
    assert page.locator("img").count() == 0 and page.title() == "Loghold"


def test_the_live_tail_survives_a_filter_and_says_when_it_is_paused(idle: Daemon, browser: Browser) -> None:
    def send(number: int, second: int, level: str) -> None:
        idle.post("app", json.dumps({"id": number, "time": f"2026-03-01T10:00:{second:02}Z", "level": level}).encode())

    idle.serve()
    for number, second, level in ((1, 30, "error"), (2, 10, "info"), (3, 20, "error")):
        send(number, second, level)
    page = opened(browser, "#/streams/app", timezone_id="Asia/Kolkata")
    state = page.locator("#live-state")
    expect_ids(page, [1, 3, 2])
    column(page, "id").first.click()
    expect(state).to_have_text("Paused while a row is open")
    page.get_by_role("button", name="Keep level").click()
    expect_ids(page, [1, 3])
    expect(state).to_have_text("Live")
    send(4, 40, "info")
    send(5, 50, "error")
    expect_ids(page, [5, 1, 3])

    page.get_by_role("button", name="Pause").click()
    expect(state).to_have_text("Paused")
    send(6, 55, "error")
    expect(page.locator("#verdict")).to_contain_text("6 rows")
    with page.expect_response("**/v1/streams/app?*"):
        pass
    expect_ids(page, [5, 1, 3])
    page.get_by_role("button", name="Go live").click()
    expect_ids(page, [6, 5, 1, 3])
    column(page, "id").nth(1).click()
    expect(page.locator("#record")).to_contain_text("10:00:50")
    idle.run("stream", "erase", "app", "--where", "id = 5", "--yes")
    expect(page.locator("#record")).to_contain_text("The table has no such record")
    expect_ids(page, [6, 1, 3])

    page.get_by_label("Time zone").select_option("Local time")
    page.locator("#rows").get_by_role("button", name="id", exact=True).click()
    expect_ids(page, [6, 3, 1])
    shared = opened(browser, "#" + page.url.partition("#")[2], timezone_id="Asia/Kolkata")
    expect(column(shared, "time")).to_have_text(["2026-03-01 15:30:55", "2026-03-01 15:30:20", "2026-03-01 15:30:30"])

    column(page, "id").nth(1).click()
    page.get_by_role("link", name="Neighbouring rows").click()
    expect_ids(page, [1, 2, 3, 4, 6])
    expect(page.locator('#rows .anchor [data-heading="id"]')).to_have_text("3")
    page.get_by_label("Time range", exact=True).select_option("Last hour")
    expect(page.locator("#count")).to_have_text("No row matches in this time range")
    page.get_by_role("button", name="Search all time").click()
    expect_ids(page, [6, 4, 3, 2, 1])
