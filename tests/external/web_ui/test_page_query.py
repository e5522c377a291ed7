"""Typed SQL on the web page, and its charts, in a browser."""

import csv
import json
import pathlib

from playwright.sync_api import Browser, expect

from hold import until
from query_client import ENDLESS, engines
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import MARKUP, column, drawn_columns, isolated_browser, opened, run_sql, sql_box  # noqa: F401 - a fixture

SLY = ["=1+1", "@SUM(A1)", "-2+3", "it's", MARKUP]

# The colours of the first two series in the light theme.
GREEN, BLUE = "12805f", "2b6cb8"


def test_the_box_runs_filters_downloads_and_cancels(idle: Daemon, browser: Browser) -> None:
    idle.serve("--query-time", "10m")
    orders = [{"n": -n, "note": SLY[n % 5], "customer": {"city": "Oslo" if n % 300 else "Pune"}, "labels": {"app/tier": n % 2}} for n in range(1, 1504)]
    idle.post("orders", json.dumps(orders).encode())
    page = opened(browser, "#/streams/orders")
    box, said, count = sql_box(page), page.locator("#query [role=alert]"), page.locator("#count")
    expect(count).to_have_text("The first 200 of 1,503 rows")

    box.fill("SELECT customer.c")
    expect(page.locator("#names button")).to_have_text(["customer.city"])
    page.locator("#names button").click()
    page.keyboard.type(", nott FROM orders")
    page.keyboard.press("Control+Enter")
    expect(said).to_have_text("There is no column nott (line 1, column 23). Did you mean note?")
    assert box.evaluate("box => box.value.slice(box.selectionStart, box.selectionEnd)") == "nott"
    expect(page.locator("#rows")).to_be_hidden()

    # A filter reaches the rows behind the limit, and a key inside JSON.
    run_sql(page, "SELECT _record, n, customer, labels FROM orders ORDER BY n DESC LIMIT 3; -- the first ones")
    expect(column(page, "n")).to_have_text(["-1", "-2", "-3"])
    expect(page.locator("#live-state")).to_have_text("Paused for your own SQL")
    column(page, "n").first.click()
    page.get_by_role("button", name="Exclude customer.city").click()
    expect(column(page, "n")).to_have_text(["-300", "-600", "-900"])
    page.go_back()
    page.get_by_role("button", name="Keep labels.app/tier").click()
    expect(column(page, "n")).to_have_text(["-1", "-3", "-5"])
    page.reload()
    expect(column(page, "n")).to_have_text(["-1", "-3", "-5"])
    column(page, "n").last.click()
    page.get_by_role("link", name="Whole record").click()
    expect(page.locator("#record")).to_contain_text("=1+1")

    run_sql(page, "SHOW TABLES")
    page.locator("#rows").get_by_text("orders").click()
    expect(page.locator("#record h2")).to_have_text("Row 1")
    assert page.locator("#record .actions button, #rows th button").count() == 0

    run_sql(page, "SELECT n, note, customer, _record FROM orders")
    expect(count).to_have_text("The first 1,000 rows. The download contains all rows")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    saved = [row[:2] for row in csv.reader(pathlib.Path(download.value.path()).read_text("utf-8-sig").splitlines())]
    assert len(saved) == 1504 and saved[:6] == [["n", "note"], ["-1", "'@SUM(A1)"], ["-2", "'-2+3"], ["-3", "it's"], ["-4", MARKUP], ["-5", "'=1+1"]]
    assert page.locator("img").count() == 0 and page.title() == "Loghold"

    run_sql(page, ENDLESS)
    until(lambda: any(sum(map(int, pathlib.Path(f"/proc/{one}/stat").read_text().split()[13:15])) > 150 for one in engines(idle)), "an engine works")
    page.get_by_role("button", name="Cancel").click()
    expect(said).to_have_text("The query was cancelled.")
    until(lambda: 'loghold_queries_total{outcome="left"} 0' not in idle.open("/metrics").read().decode(), "the query is ended")


def test_a_chart_draws_only_what_the_result_has(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    minutes = {"api": [0, 1, 2, 3, 27, 28, 29, 30], MARKUP: [0, 15, 30]}
    events = [{"time": f"2026-03-01T10:{minute:02}:10Z", "service": service} for service, own in minutes.items() for minute in own]
    idle.post("errors", json.dumps(events).encode())
    page = opened(browser, "#/streams/errors")
    count, notes, legend = page.locator("#count"), page.locator("#notes"), page.locator("#chart-legend .u-label")
    expect(count).to_have_text("11 rows")

    by_minute = "SELECT date_trunc('minute', time) AS minute, service, count(*) FROM errors"
    run_sql(page, f"{by_minute} GROUP BY ALL")
    expect(legend).to_have_text(["minute", MARKUP, "api"])
    line = drawn_columns(page, "#chart", BLUE)
    assert any(0.05 < place < 0.07 for place in line), "consecutive minutes are joined"
    assert not any(0.13 < place < 0.87 for place in line), "no line crosses the minutes without rows"

    # These three minutes are evenly spaced, so only the query says that there are gaps between them.
    run_sql(page, f"{by_minute} WHERE service <> 'api' GROUP BY ALL")
    expect(count).to_have_text("3 rows")
    assert {round(place, 1) for place in drawn_columns(page, "#chart", GREEN)} == {0, 0.5, 1}

    run_sql(page, "SELECT service, count(*) AS n FROM errors GROUP BY ALL ORDER BY n LIMIT 2")
    expect(page.locator("#chart")).to_have_accessible_name("Bars by service: n")
    assert {round(place * 4) for place in drawn_columns(page, "#chart", GREEN)} == {1, 3}
    expect(notes).to_have_text("The chart ends at the query's LIMIT 2.")

    hours = "SELECT TIMESTAMP '2026-01-01' + value * INTERVAL 1 HOUR AS hour, value FROM range({})"
    run_sql(page, hours.format(2000))
    expect(count).to_contain_text("The first 1,000 of 2,000 rows")
    expect(notes).to_be_hidden()
    run_sql(page, hours.format(50_001))
    expect(notes).to_have_text("The result is truncated: the chart has only its first 50,000 rows.")
    assert page.locator("img").count() == 0 and page.title() == "Loghold"


def test_the_plot_of_the_last_hour_survives_a_restart(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    idle.post("orders", b"{}\n" * 40)
    idle.kill()
    idle.serve()
    idle.post("orders", b"{}\n" * 2)
    expect(opened(browser, "#/streams/orders?tab=overview").locator("#hour p")).to_contain_text("42 records received.")
