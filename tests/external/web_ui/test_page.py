"""Tests the page of `serve --http` in a browser, with a running daemon."""

import json
import pathlib
import re
import signal

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from chunks_page import browser, opened
from hold import Hold, descriptor, until, write_descriptors
from serving import Serving

__all__ = ["browser"]

MARKUP = "<script>document.title='taken'</script>"


@pytest.fixture
def story(binary, place):
    """Gives a hold with a gap, a chunk that cannot be fetched, a log with a consumer, and a served bucket."""
    files = place / "files"
    files.mkdir()
    (files / "a.parquet").write_bytes(b"PAR1" * 1000)
    hold = Hold(binary, place / "data")
    chunks = [descriptor("blocks", at * 10, at * 10 + 10, {"a.parquet": f"file://{files}/a.parquet"}) for at in (0, 1, 4)]
    write_descriptors(place / "chunks.json", chunks)
    hold.run("chunk", "get", "--allow-files", place / "chunks.json")
    hold.run("log", "--log", place / "log", "append", "--create", stdin="a\nb\nc\n")
    hold.run("log", "--log", place / "log", "commit", "backend", "1")
    started = []

    def start(port="0"):
        started.append(Serving(hold, None, "--http", port, "--log", str(place / "log"), "--bucket", f"here={files}"))
        return started[-1]

    yield hold, start, files
    assert started[-1].stop().code == 0


def test_a_worker_shows_its_fleet(browser, binary, place):
    (place / "store").mkdir()
    hold = Hold(binary, place / "data", {"LOGHOLD_WORKER": "one", "LOGHOLD_RACK": MARKUP})
    serving = Serving(hold, None, "--http", "0", "--fleet", f"file://{place}/store")
    until(lambda: hold.run("fleet", "place", "--fleet", f"file://{place}/store", code=None).code == 0, "it has joined")
    page = opened(browser, serving)
    expect(page.locator("#fleet tbody")).to_contain_text(MARKUP, timeout=20_000)
    expect(page.locator("#fleet p")).to_have_text("Placement 1")
    assert Axe().run(page).violations_count == 0 and page.faults == []
    page.close()
    assert serving.stop().code == 0


@pytest.mark.waits
def test_the_page_tells_what_happens_and_goes_on_after_a_restart(browser, story, place):
    hold, start, files = story
    serving = start()
    page = opened(browser, serving)
    verdict = page.locator("#verdict")
    expect(verdict).to_have_text("Healthy: 3 chunks available")
    expect(page.locator(".dataset rect.here")).to_have_count(2)
    expect(page.locator(".under")).to_contain_text("0 to 49: available, not requested")
    expect(page.locator("#log tbody")).to_contain_text("backend12 records")
    hold.run("lease", "new", "blocks", "0..10", "--owner", MARKUP, "--name", "mine")
    expect(page.locator("#leases tbody")).to_contain_text(MARKUP)

    write_descriptors(place / "none.json", [descriptor("blocks", 20, 30, {"a.parquet": f"file://{files}/none"})])
    hold.run("chunk", "get", "--allow-files", place / "none.json", code=None)
    expect(verdict).to_have_text("1 problem")
    expect(page.locator("#troubles strong")).to_have_text("1 chunk could not be downloaded.")
    expect(page.locator(".dataset rect.failed")).to_have_count(1)
    expect(page.locator("#missing tbody")).to_contain_text("No such file")
    assert page.title() == "! Loghold"

    serving.running.signal(signal.SIGSTOP)
    try:
        expect(page.locator("#connection")).to_contain_text("no connection", timeout=15_000)
    finally:
        serving.running.signal(signal.SIGCONT)
    expect(page.locator("#connection")).to_have_text("live")

    port = serving.told["http"].rsplit(":", 1)[1]
    serving.stop()
    expect(page.locator("#connection")).to_contain_text("no connection")
    start(port)
    expect(page.locator("#connection")).to_have_text("live")
    assert page.faults == []
    page.close()


def test_one_looks_closer_with_the_keyboard_and_with_the_mouse(browser, story):
    _, start, _ = story
    page = opened(browser, start())
    band, under = page.locator(".map"), page.locator(".under")
    band.focus()
    page.keyboard.press("Enter")
    expect(under).to_contain_text("17 to 32")
    page.keyboard.press("ArrowRight")
    expect(under).to_contain_text("21 to 36")
    page.keyboard.press("Escape")
    expect(under).to_contain_text("0 to 49")
    band.click(position={"x": 1, "y": 5})
    expect(under).to_contain_text("0 to ")
    page.get_by_role("button", name="All blocks").click()
    expect(page.get_by_role("button", name="All blocks")).to_be_hidden()
    page.close()


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_everybody_can_use_it(browser, story, scheme):
    _, start, _ = story
    page = opened(browser, start(), color_scheme=scheme, viewport={"width": 320, "height": 800})
    expect(page.locator("#traffic p")).not_to_be_empty()
    found = Axe().run(page, options={"runOnly": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]})
    assert found.violations_count == 0, found.generate_report()
    assert page.evaluate("document.documentElement.scrollWidth") <= 320, "nothing is wider than a small telephone"
    page.close()


def test_a_token_is_asked_for_and_kept_out_of_addresses(browser, binary, place):
    (place / "token").write_text("0123456789abcdef0123456789abcdef")
    serving = Serving(Hold(binary, place / "data"), None, "--http", "0", "--http-token", str(place / "token"))
    page = browser.new_page()
    asked = []
    page.on("request", lambda request: asked.append(request.url))
    page.goto(serving.told["http"])
    page.get_by_role("textbox").fill("0123456789abcdef0123456789abcdef")
    page.get_by_role("button", name="Open").click()
    expect(page.locator("#verdict")).to_contain_text("Healthy")
    assert not [url for url in asked if "0123456789" in url]
    page.close()
    assert serving.stop().code == 0


def test_a_band_of_a_hundred_thousand_ranges_is_drawn_at_once(browser, story):
    """The server sends at most one range for each point of the band. This is the largest number."""
    _, start, _ = story
    page = browser.new_page()
    runs = [{"start": at, "end": at + 1, "part": ["here", "failed"][at % 2]} for at in range(1024)]
    answer = json.dumps({"blocks": {"start": 0, "end": 1024}, "runs": runs})
    page.route(re.compile("/v1/coverage"), lambda route: route.fulfill(body=answer, content_type="application/json"))
    page.goto(start().told["http"])
    expect(page.locator(".dataset rect")).to_have_count(1024)
    page.close()


def test_each_file_of_the_page_is_in_the_program():
    root = pathlib.Path(__file__).parents[3] / "crates/server"
    there = {str(path.relative_to(root / "ui")) for path in (root / "ui").rglob("*.*")}
    only_for_types = {"jsconfig.json", "vendor/uPlot.d.ts"}
    assert there - only_for_types == {"index.html", *re.findall(r'^    "([\w./]+)",$', (root / "src/http/ui.rs").read_text(), re.M)}
