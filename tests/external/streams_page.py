"""Chromium on the web page of streams."""

import typing
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from chunks_page import launch
from hold import until
from stream_daemon import Daemon

PAGE = "http://127.0.0.1:9700/"
MARKUP = "<img src=x onerror=document.title='taken'>`x`"

# The live tail rests three times as long as its last search took, and a new column can need three searches. On a busy
# machine, an unoptimized engine takes seconds for each.
WAIT_SECONDS_MAX = 120


@pytest.fixture(name="browser")
def isolated_browser(idle: Daemon) -> Iterator[Browser]:
    """Gives a browser in the daemon's network."""
    expect.set_options(timeout=WAIT_SECONDS_MAX * 1000)
    with sync_playwright() as playwright:
        started = launch(playwright)
        yield started
        pages = [page for context in started.contexts for page in context.pages]
        faults = [str(error) for page in pages for error in page.page_errors()]
        faults += [request.url for page in pages for request in page.requests() if not request.url.removeprefix("blob:").startswith(PAGE)]
        started.close()
    assert faults == []


def opened(browser: Browser, address: str = "", **options: typing.Any) -> Page:
    page = browser.new_page(**options)
    page.goto(PAGE + address)
    return page


def row_of(page: Page, section: str, number: int = 0) -> dict[str, str]:
    """Returns the cells of a row by their headings."""
    cells = page.locator(f"{section} tbody tr").nth(number).locator("td")
    return dict(cells.evaluate_all("cells => cells.map(cell => [cell.dataset.heading, cell.textContent])"))


def row_with(page: Page, section: str, cells: dict[str, str]) -> dict[str, str]:
    """Waits until the first row has these cells, and returns it. Each part of the page has a request of its own, so
    one part may show a change seconds before another."""
    until(lambda: cells.items() <= row_of(page, section).items(), f"{section} shows {cells}", WAIT_SECONDS_MAX)
    return row_of(page, section)


def open_tab(page: Page, name: str) -> None:
    page.locator("#tabs").get_by_role("link", name=name).click()


def search(page: Page, terms: str) -> None:
    page.get_by_role("searchbox", name="Search", exact=True).fill(terms)
    page.keyboard.press("Enter")


def sql_box(page: Page) -> Locator:
    """Unfolds the box if necessary."""
    box = page.get_by_label("SQL", exact=True)
    if box.is_hidden():
        page.get_by_role("button", name="SQL", exact=True).click()
    return box


def run_sql(page: Page, sql: str) -> None:
    sql_box(page).fill(sql)
    page.keyboard.press("Control+Enter")


def column(page: Page, name: str) -> Locator:
    return page.locator(f'#rows td[data-heading="{name}"]')


def drawn_columns(page: Page, chart: str, colour: str) -> list[float]:
    """Returns where a chart has pixels of a colour, from 0 at the left edge of its plot to 1 at the right one."""
    script = """(chart, colour) => {
        const canvas = chart.querySelector("canvas"), plot = chart.querySelector(".u-over");
        const { offsetLeft, offsetTop, offsetWidth, offsetHeight } = plot;
        const { data } = canvas.getContext("2d").getImageData(offsetLeft, offsetTop, offsetWidth, offsetHeight);
        const wanted = colour.match(/\\w\\w/g).map((hex) => Number.parseInt(hex, 16));
        const found = new Set();
        for (let at = 0; at < data.length; at += 4) {
            if (data[at + 3] > 100 && wanted.every((part, index) => Math.abs(data[at + index] - part) < 8)) {
                found.add(((at / 4) % offsetWidth) / offsetWidth);
            }
        }
        return [...found].sort((one, other) => one - other);
    }"""
    expect(page.locator(f"{chart} canvas")).to_be_visible()
    return list(page.locator(chart).evaluate(script, colour))
