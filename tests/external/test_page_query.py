"""The query box of the web page, in a browser."""

import csv
import json
import pathlib

from playwright.sync_api import Browser, Page, expect

from hold import until
from query_client import ENDLESS, engines
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import MARKUP, isolated_browser, opened, row_with  # noqa: F401 - a fixture

SLY = ["=1+1", "@SUM(A1)", "-2+3", "it's", MARKUP]


def run(page: Page, sql: str) -> None:
    page.get_by_label("Query", exact=True).fill(sql)
    page.keyboard.press("Control+Enter")


def test_the_box_runs_filters_plots_downloads_and_cancels(idle: Daemon, browser: Browser) -> None:
    idle.serve("--query-time", "10m")
    orders = [
        {"n": -n, "note": SLY[n % 5], "customer": {"city": "Oslo" if n % 300 else "Pune"}, "at": f"2026-01-{n % 9 + 1:02}T00:00:00Z"} for n in range(1, 1504)
    ]
    idle.post("orders", json.dumps(orders).encode())
    page = opened(browser, "#/streams/orders")
    box, said, count = page.get_by_label("Query", exact=True), page.locator("#query [role=alert]"), page.locator("#query > .more")
    row_with(page, "#rows", {"_record": "1503", "note": "it's"})

    page.locator("#rows").get_by_text("Pune").click()
    expect(count).to_contain_text("5 rows.")
    page.go_back()
    expect(count).to_contain_text("100 rows.")
    page.locator("#rows").get_by_text("it's").first.click()
    row_with(page, "#rows", {"_record": "1503"})
    expect(page.locator("#rows").get_by_text("it's")).to_have_count(100)
    shared = opened(browser, "#" + page.url.partition("#")[2])
    expect(shared.get_by_label("Query", exact=True)).to_have_value(box.input_value())
    expect(shared.locator("#rows").get_by_text("it's")).to_have_count(100)
    shared.close()

    box.fill("SELECT customer.c")
    expect(page.locator("#names button")).to_have_text(["customer.city"])
    page.locator("#names button").click()
    page.keyboard.type(", nott FROM orders")
    page.keyboard.press("Control+Enter")
    expect(said).to_have_text("There is no column nott (line 1, column 23). Did you mean note?")
    assert box.evaluate("box => box.value.slice(box.selectionStart, box.selectionEnd)") == "nott"
    expect(page.locator("#rows")).to_be_hidden()

    run(page, "SELECT time_bucket(INTERVAL 1 DAY, \"at\") AS day, count(*) AS orders FROM orders GROUP BY day")
    expect(page.locator("#chart p")).to_have_text("ordersFrom 2026-01-01T00:00:00Z to 2026-01-09T00:00:00Z, with values from 0 to 167.")
    assert (page.locator("#chart path").get_attribute("d") or "").count("L") == 8

    run(page, "SELECT n, note FROM orders")
    expect(count).to_contain_text("These are the first 1,000 rows")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    saved = list(csv.reader(pathlib.Path(download.value.path()).read_text("utf-8-sig").splitlines()))
    assert len(saved) == 1504 and saved[:6] == [["n", "note"], ["-1", "'@SUM(A1)"], ["-2", "'-2+3"], ["-3", "it's"], ["-4", MARKUP], ["-5", "'=1+1"]]
    assert page.locator("img").count() == 0 and page.title() == "Loghold"

    run(page, ENDLESS)
    until(lambda: any(sum(map(int, pathlib.Path(f"/proc/{one}/stat").read_text().split()[13:15])) > 150 for one in engines(idle)), "an engine works")
    page.get_by_role("button", name="Cancel").click()
    expect(said).to_have_text("The query was cancelled.")
    until(lambda: 'loghold_queries_total{outcome="left"} 0' not in idle.open("/metrics").read().decode(), "the query is ended")


def test_the_plot_of_the_last_hour_survives_a_restart(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    idle.post("orders", b"{}\n" * 40)
    idle.kill()
    idle.serve()
    idle.post("orders", b"{}\n" * 2)
    expect(opened(browser, "#/streams/orders").locator("#hour p")).to_contain_text("42 records came.")
