"""Chromium on the web page of streams."""

import shutil
import typing
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from chunks_page import ALONE
from hold import until
from stream_daemon import Daemon

PAGE = "http://127.0.0.1:9700/"
MARKUP = "<img src=x onerror=document.title='taken'>`x`"


@pytest.fixture(name="browser")
def isolated_browser(idle: Daemon) -> Iterator[Browser]:
    """Gives a browser in the daemon's network."""
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright:
        started = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=ALONE)
        yield started
        faults = [str(error) for context in started.contexts for page in context.pages for error in page.page_errors()]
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
    until(lambda: cells.items() <= row_of(page, section).items(), f"{section} shows {cells}")
    return row_of(page, section)
