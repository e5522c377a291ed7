"""The field list, completion, recent queries, column labels and frozen links of the web page, in a browser."""

import csv
import datetime
import json
import os
import pathlib
import re
import urllib.parse

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, Route, expect

from hold import repetitions
from shop_telemetry import FAILURES, send_telemetry
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import MARKUP, PAGE, column, isolated_browser, open_tab, opened, run_sql, search, sql_box  # noqa: F401 - a fixture

CLIPBOARD = ["clipboard-read", "clipboard-write"]

IN_PROVE = pytest.mark.prove(part="large cases")
HOSTILE = [MARKUP, 'say "hi"', "it's", "http.route", "two words", "שלום עולם", "$ref", "long" * 200]

BLOCK_STORAGE = """for (const area of ["localStorage", "sessionStorage"]) {
    Object.defineProperty(window, area, { get() { throw new DOMException("denied", "SecurityError"); } });
}"""
FILL_STORAGE = """Storage.prototype.setItem = () => { throw new DOMException("full", "QuotaExceededError"); }"""
CORRUPT_STORAGE = """localStorage.setItem("recent /", '[null, 7, {"q": []}]')"""


def send_hostile(daemon: Daemon) -> None:
    """Row n has the nth hostile text as a key of `labels`, and as its value."""
    daemon.post("app", b'{"id":0,"select":"x","labels":{"deep":{"er":1}}}')
    daemon.run("stream", "pin", "app", "labels", "json")
    daemon.post("app", json.dumps([{"id": n, "labels": {text: text}} for n, text in enumerate(HOSTILE, 1)]).encode())


def field(page: Page, name: str) -> Locator:
    fields = page.locator("#field-list")
    # The label of a shortened key lacks its column.
    return fields.get_by_label(name, exact=True) if len(name) <= 500 else fields.get_by_title(name[:500] + "…", exact=True)


def search_box(page: Page) -> Locator:
    return page.get_by_role("searchbox", name="Search", exact=True)


def expect_ids(page: Page, ids: list[int]) -> None:
    expect(column(page, "id")).to_have_text([str(one) for one in ids])
    expect(page.locator("#query")).to_have_attribute("aria-busy", "false")
    expect(page.locator("#query [role=alert]")).to_be_empty()


def expect_only_text(page: Page) -> None:
    assert page.locator("img").count() == 0 and page.title() == "Loghold"
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def record_queries(page: Page) -> list[dict[str, str]]:
    """Returns a list that gets the body of each later query."""
    bodies: list[dict[str, str]] = []
    page.on("request", lambda request: bodies.append(json.loads(request.post_data or "")) if request.url.endswith("/v1/query") else None)
    return bodies


def copy_link(page: Page) -> str:
    page.get_by_role("button", name="Copy link").click()
    expect(page.get_by_role("button", name="Copied")).to_be_visible()
    link = page.locator("#link pre").inner_text()
    assert page.evaluate("navigator.clipboard.readText()") == link
    page.keyboard.press("Escape")
    return link


def test_an_attribute_is_found_counted_and_filtered_with_the_keyboard(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_telemetry(idle)
    page = browser.new_page()
    queries = record_queries(page)
    page.goto(PAGE + "#/streams/otel_logs")
    expect(field(page, "attributes.http.status")).to_be_visible()
    assert not any("GROUP BY value" in query["sql"] for query in queries)

    page.get_by_label("Filter the fields").fill("HTTP.stat")
    expect(page.locator("#field-list summary")).to_have_text(["attributes", "http.status"])
    for key in ("ArrowDown", "End", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("#field-list code")).to_have_text("(attributes->>'http.status')")
    expect(page.locator("#field-list li").filter(has_text="502")).to_contain_text(str(FAILURES))

    page.get_by_role("button", name="Keep 502").press("Enter")
    expect(page.locator("#count")).to_have_text(f"{FAILURES} rows")
    expect(page.locator("#field-list .value")).to_have_text(["502"])
    expect(field(page, "attributes.http.status")).to_be_focused()
    for key in ("Tab", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("#rows [data-action=sort]").last).to_have_text("attributes->>'http.status'")


def test_hostile_keys_and_values_stay_text_and_filter_their_rows(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_hostile(idle)
    page = opened(browser, "#/streams/app")
    expect(field(page, "labels.deep.er")).to_be_visible()
    for number, text in list(enumerate(HOSTILE, 1))[: repetitions(2, len(HOSTILE))]:
        field(page, f"labels.{text}").click()
        expect(page.locator("#field-list .value")).to_have_text(["null", text if len(text) <= 500 else text[:500] + "…"])
        page.locator("#field-list li").last.get_by_title("Keep the rows").click()
        expect_ids(page, [number])
        expect_only_text(page)
        page.go_back()
        expect(page.locator("#count")).to_have_text("9 rows")

    run_sql(page, 'SELECT id, id % 2 AS "a.b ""<i>""" FROM app')
    expect(page.locator("#field-list summary")).to_have_text(["id", 'a.b "<i>"'])
    field(page, 'a.b "<i>"').click()
    page.get_by_role("button", name="Keep 1").click()
    expect(page.locator("#count")).to_have_text("4 rows")


@IN_PROVE
def test_the_filter_reaches_each_of_a_thousand_columns(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    idle.post("wide", json.dumps({f"c{n:03}": n for n in range(1000)}).encode())
    page = opened(browser, "#/streams/wide")
    expect(page.locator("#fields > p")).to_contain_text("Filter to see the other")
    field(page, "c000").press("Tab")
    expect(page.locator("#rows")).to_be_focused()

    page.get_by_label("Filter the fields").fill("c999")
    page.locator("#field-list summary").last.click()
    expect(page.locator("#field-list .value")).to_have_text(["999"])
    page.get_by_label("Filter the fields").fill("nothing")
    expect(page.locator("#fields > p")).to_have_text("No field has this name.")


def test_the_search_field_completes_names_and_keeps_its_keys(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_hostile(idle)
    page = opened(browser, "#/streams/app")
    box, offers = search_box(page), page.locator("#term-names button")
    expect(field(page, "labels.it's")).to_be_visible()
    for number, start in list(enumerate(["img", 'labels."say ', "labels.it", "http.r", "(two", "שלום", "$r", "longl"], 1))[:: repetitions(4, 1)]:
        box.fill(start)
        expect(offers).to_have_count(1)
        expect_only_text(page)
        box.press("Tab")
        page.keyboard.type(":* OR id<0)\n" if start.startswith("(") else ":*\n")
        expect_ids(page, [number])

    box.fill("id>0 -_r")
    for completed in ("_record", "_rest"):
        box.press("Tab")
        expect(box).to_have_value(f"id>0 -{completed}")
    box.press("Escape")
    expect(box).to_have_value("id>0 -_rest")
    box.press("Tab")
    expect(box).not_to_be_focused()

    box.fill("id=sel")
    expect(offers).to_have_count(0)
    box.fill("sel")
    expect(offers).to_have_text(["select"])
    box.press("Enter")
    expect(page).to_have_url(re.compile("q=sel$"))
    box.fill("dee")
    box.press("ArrowDown")
    expect(page.locator("#rows")).to_be_focused()
    expect(offers).to_have_count(0)


def test_the_editor_completes_fields_tables_and_views(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_hostile(idle)
    idle.post("where", b'{"id":77}')
    idle.run("view", "create", "whole", "SELECT 88 AS id FROM app LIMIT 1")
    page = opened(browser, "#/streams/app")
    expect(field(page, "labels.it's")).to_be_visible()
    box, offers = sql_box(page), page.locator("#names button")
    with page.expect_response("**/v1/streams"):
        box.focus()
    for number, start in list(enumerate(["img", "labels.say", "labels->>'it", "http", "two", "שלום", "ref", "longl"], 1))[: repetitions(3, 8)]:
        box.fill(f"SELECT id FROM app WHERE {start}")
        box.press("Tab")
        page.keyboard.type(" IS NOT NULL")
        page.keyboard.press("Control+Enter")
        expect_ids(page, [number])
        expect_only_text(page)

    box.fill("SELECT a.sele")
    box.press("Tab")
    expect(box).to_have_value('SELECT a."select"')
    for unfinished in ("SELECT 'sele", "SELECT 1 -- sele"):
        box.fill(unfinished)
        expect(offers).to_have_count(0)
    for presses, found in ((1, 77), (2, 88)):
        box.fill("SELECT id FROM wh")
        expect(offers).to_have_text(['"where"', "whole"])
        for key in ["Tab"] * presses + ["Control+Enter"]:
            box.press(key)
        expect_ids(page, [found])


def test_recent_queries_survive_a_reload_are_bounded_and_can_be_cleared(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    send_hostile(idle)
    page = opened(browser, "#/streams/app")
    older = [{"stream": "app", "q": f"id={n}", "sql": ""} for n in range(50)]
    page.evaluate("text => localStorage.setItem('recent /', text)", json.dumps(older))
    expect(page.locator("#count")).to_have_text("9 rows")
    terms, sql = f'"{MARKUP}"', "SELECT id FROM app\nWHERE id = 2"
    for typed, ids in ((terms, [1]), ("id=3", [3]), (terms, [1])):
        search(page, typed)
        expect_ids(page, ids)
    run_sql(page, sql)
    expect_ids(page, [2])

    page.goto(PAGE + "#/streams/app")
    page.reload()
    page.get_by_role("button", name="Recent").click()
    links = page.locator("#recent a")
    expect(links).to_have_count(50)
    assert links.all_text_contents()[:4] == [sql.replace("\n", " ↵ "), terms, "id=3", "id=0"]
    expect_only_text(page)
    page.keyboard.press("Enter")
    expect_ids(page, [2])

    page.get_by_role("button", name="Recent").click()
    page.get_by_role("button", name="Clear").click()
    expect(links).to_have_count(0)
    assert "app" not in page.evaluate("JSON.stringify(localStorage)")


@pytest.mark.parametrize("script", [BLOCK_STORAGE, FILL_STORAGE, CORRUPT_STORAGE], ids=["blocked", "full", "corrupt"])
def test_the_page_works_without_usable_storage(idle: Daemon, browser: Browser, script: str) -> None:
    idle.serve()
    idle.post("app", b'{"id":1}\n{"id":2}')
    page = browser.new_page()
    page.add_init_script(script)
    page.goto(PAGE + "#/streams/app?q=id=1")
    expect_ids(page, [1])
    page.get_by_label("Time zone").select_option("Local time")
    page.get_by_role("button", name="Recent").click()
    expect(page.locator("#recent a")).to_have_text(["id=1"])


@pytest.mark.parametrize(
    ("path", "lines", "label"),
    [
        pytest.param("_text", ["n=1 a=z", "n=2 a=y"], "decode_lossy(_raw)", marks=IN_PROVE),
        ("_text", ["n=1 a=z", "unparsed"], "coalesce(_text, decode_lossy(_raw))"),
        pytest.param("_text", ["msg=first", "n=2"], "coalesce(msg, decode_lossy(_raw))", marks=IN_PROVE),
        ("line", ['{"line":"n=1"}', '{"line":"n=2"}'], "_exact->>'line'"),
    ],
)
def test_the_heading_of_messages_selects_them_in_sql(idle: Daemon, browser: Browser, path: str, lines: list[str], label: str) -> None:
    idle.serve()
    idle.run("append", "app", "--format", "lines", stdin="\n".join(lines).encode())
    idle.run("stream", "pin", "app", path, "fields(logfmt)")
    page = opened(browser, "#/streams/app")
    heading, cells = page.locator("#rows th.message [data-action=sort]"), page.locator("#rows td.message")
    expect(heading).to_have_text(label)
    selected = idle.run("query", "-o", "jsonl", f"SELECT {label} AS m FROM app ORDER BY m").stdout
    messages = [json.loads(line)["m"] for line in selected.splitlines()]
    heading.click()
    expect(cells).to_have_text(messages)


def test_the_download_and_the_schema_say_where_parsed_lines_are(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    idle.run("append", "app", "--format", "lines", stdin=b"unparsed\nn=1")
    idle.run("stream", "pin", "app", "_text", "fields(logfmt)")
    page = opened(browser, "#/streams/app?q=_raw.text:n=1")
    expect(page.locator("#count")).to_have_text("1 row")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    [row] = csv.DictReader(pathlib.Path(download.value.path()).read_text("utf-8-sig").splitlines())
    assert (row["_text"], row["decode_lossy(_raw)"]) == ("", "n=1")

    note = "NULL in parsed rows, whose text is decode_lossy(_raw)"
    field(page, "_text").click()
    expect(page.locator("#field-list")).to_contain_text(note)
    open_tab(page, "Columns")
    expect(page.locator("#columns")).to_contain_text(note)


@pytest.mark.parametrize("view", [{"range": "15m"}, {"sql": "SELECT id FROM app WHERE _appended_at > now() - INTERVAL 5 MINUTE ORDER BY id DESC"}])
def test_a_link_shows_what_its_sender_saw(idle: Daemon, browser: Browser, view: dict[str, str]) -> None:
    idle.serve()
    idle.post("app", b'{"id":1}\n{"id":2}')
    sender = browser.new_page(permissions=CLIPBOARD)
    # Only the server's clock counts.
    sender.clock.set_fixed_time("2001-01-01T00:00:00Z")
    sender.goto(f"{PAGE}#/streams/app?live=0&{urllib.parse.urlencode(view)}")
    expect_ids(sender, [2, 1])
    idle.post("app", b'{"id":3}')
    expect(sender.locator("#verdict")).to_contain_text("3 rows")
    link = copy_link(sender)

    reader = browser.new_page(permissions=CLIPBOARD)
    queries = record_queries(reader)
    reader.goto(link)
    expect_ids(reader, [2, 1])
    expect(reader.locator("#live-state")).to_have_text("Paused at a fixed time")
    field(reader, "id").click()
    expect(reader.locator("#field-list .value")).to_have_text(["1", "2"])
    reader.get_by_role("button", name="Other streams").click()
    expect(reader.locator("#other-streams li")).to_have_text(["app2 rows"])
    reader.keyboard.press("Escape")
    assert {query.get("as_of") for query in queries} == set(urllib.parse.parse_qs(link.partition("?")[2])["at"])
    assert copy_link(reader) == link

    reader.get_by_role("button", name="Back to the present").click()
    expect_ids(reader, [3, 2, 1])
    expect(reader.locator("#as-of")).to_be_hidden()


def test_a_relative_range_and_now_count_from_the_time_in_the_address(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    at = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    idle.post("app", json.dumps([{"id": n, "time": (at - datetime.timedelta(minutes=n)).isoformat()} for n in (10, 20)]).encode())
    page = opened(browser, f"#/streams/app?range=15m&at={at:%FT%TZ}")
    expect_ids(page, [10])
    expect(page.locator("#as-of strong")).to_have_text(f"As of {at:%F %T} UTC.")
    expect(page.locator("#histogram")).to_have_accessible_name(re.compile(f"^1 row by time from {at - datetime.timedelta(minutes=15):%F %H:%M}"))
    run_sql(page, "SELECT id FROM app WHERE time < now() - INTERVAL 15 MINUTE")
    expect_ids(page, [20])

    page.goto(f"{PAGE}#/streams/app?at={urllib.parse.quote(MARKUP)}")
    expect(page.locator("#query [role=alert]")).to_contain_text("RFC 3339")
    expect_only_text(page)
    page.get_by_role("button", name="Go live").click()
    expect_ids(page, [10, 20])


def test_the_page_and_its_links_stay_below_the_path_of_a_proxy(idle: Daemon, browser: Browser) -> None:
    base, outside = PAGE + "loghold/", []

    def proxy(route: Route) -> None:
        if not route.request.url.startswith(base):
            outside.append(route.request.url)
        route.fallback(url=route.request.url.replace(base, PAGE))

    idle.serve()
    idle.post("app", b'{"id":1,"trace_id":"ab"}')
    page = browser.new_page(permissions=CLIPBOARD)
    page.route("**/*", proxy)
    page.goto(base)
    page.get_by_role("link", name="app").click()
    search(page, "id=1")
    expect_ids(page, [1])
    assert copy_link(page).startswith(base + "#/streams/app?at=")
    column(page, "id").click()
    expect(page.get_by_role("link", name="Same minute")).to_be_visible()
    page.get_by_role("button", name="Recent").click()
    addresses = page.locator("a[href]").evaluate_all("links => links.map(link => link.href)")
    assert outside == [] and all(address.startswith(base) for address in addresses)


@pytest.mark.parametrize(
    ("scheme", "width"), [("dark", 360), *(pytest.param(*look, marks=IN_PROVE) for look in (("light", 1440), ("dark", 1440), ("light", 360)))]
)
def test_the_controls_are_accessible_and_the_list_is_folded_on_a_phone(idle: Daemon, browser: Browser, scheme: str, width: int) -> None:
    def check(name: str) -> None:
        if folder := os.environ.get("LOGHOLD_PICTURES"):
            page.screenshot(path=f"{folder}/{name}-{scheme}-{width}.png")
        found = Axe().run(page, {"exclude": ["#rows tr:nth-child(n + 5)"]})
        assert found.violations_count == 0, found.generate_report()
        expect_only_text(page)

    idle.serve()
    labels = dict.fromkeys(HOSTILE, 1)
    idle.post("app", json.dumps([{"level": "info", "msg": f"served {n}", "user": HOSTILE[n % 8], "labels": labels} for n in range(80)]).encode())
    idle.run("stream", "pin", "app", "labels", "json")
    address = "#/streams/app?q=served&at=2200-01-01T00:00:00Z"
    page = opened(browser, address, color_scheme=scheme, viewport={"width": width, "height": 900})
    expect(page.locator("#count")).to_have_text("80 rows")
    expect(page.locator("#fields")).to_be_visible(visible=width > 900)
    if width < 900:
        page.get_by_role("button", name="Fields").click()
    field(page, "user").click()
    expect(page.locator("#field-list li")).to_have_count(8)
    sql_box(page).fill("SELECT lab")
    check("fields")

    search_box(page).fill("labels.")
    page.keyboard.press("Tab")
    check("completion")
    page.keyboard.press("Escape")
    for name in ("Recent", "Copy link"):
        page.get_by_role("button", name=name).click()
        check(name.lower().replace(" ", "-"))
        page.keyboard.press("Escape")
