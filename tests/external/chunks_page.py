"""Chromium on the web page of a chunk cache."""

import shutil
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Playwright, expect, sync_playwright

from own_network import loopback_alone
from serving import Serving

# Without these options, the browser contacts hosts of its maker.
ALONE = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"]


def launch(playwright: Playwright) -> Browser:
    """The headless shell renders pages as Chromium does, with half of its CPU time."""
    return playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=ALONE)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Gives a browser in the module's own network. Chromium aborts its requests when another test adds an interface."""
    with loopback_alone(), sync_playwright() as playwright:
        browser = launch(playwright)
        yield browser
        browser.close()


def opened(browser: Browser, serving: Serving, **options: Any) -> Page:
    page = browser.new_page(**options)
    page.faults = []
    page.on("pageerror", lambda error: page.faults.append(str(error)))
    page.on("request", lambda request: request.url.startswith(serving.told["http"]) or page.faults.append(request.url))
    page.goto(serving.told["http"])
    expect(page.locator("#connection")).to_have_text("live")
    return page
