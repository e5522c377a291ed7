"""Dashboards of views on the web page, and the command that saves a view, in a browser."""

import datetime
import json
import os
import re
import subprocess
import urllib.parse

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, Request, Route, expect

from hold import until
from kafka_client import send
from query_client import ENDLESS
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import MARKUP, PAGE, WAIT_SECONDS_MAX, column, isolated_browser, opened, sql_box  # noqa: F401 - a fixture

HITS = "SELECT count(*) AS hits FROM web"
UNKNOWN = "This view does not exist, or your token may not read it."


def ago(minutes: float) -> str:
    return (datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=minutes)).strftime("%Y-%m-%dT%H:%M:%SZ")


def serve_web(idle: Daemon, **views: str) -> None:
    """`web` has three rows in the last hour, two more in the last day, and an older one."""
    idle.serve()
    rows = [{"time": ago(minutes), "user_id": n % 2, "path": f"/{n % 3}", "ms": n + 0.5} for n, minutes in enumerate([3000, 300, 200, 30, 20, 10])]
    idle.post("web", json.dumps(rows).encode())
    create(idle, **views)


def create(idle: Daemon, **views: str) -> None:
    for name, sql in views.items():
        idle.run("view", "create", "--replace", name, sql)


def dashboard(*views: str, **options: str) -> str:
    return "#/dashboard?" + urllib.parse.urlencode({"view": views, **options}, doseq=True)


def panel(page: Page, name: str) -> Locator:
    return page.locator(".panel").filter(has=page.get_by_role("heading", name=name, exact=True))


def figure(page: Page, name: str) -> Locator:
    return panel(page, name).locator("dd")


def choose_range(page: Page, label: str) -> None:
    page.get_by_label("Range of the dashboard").select_option(label=label)


def queries_of(page: Page) -> list[Request]:
    """Returns a list that grows with each query that the page sends."""
    queries: list[Request] = []
    page.on("request", lambda request: queries.append(request) if request.url.endswith("/v1/query") else None)
    return queries


def wait_for_states(page: Page, count: int) -> None:
    """The server sends its state every second, and the page decides for each whether to refresh."""
    for _ in range(count):
        expect(page.locator("body")).not_to_have_attribute("data-drawn", page.locator("body").get_attribute("data-drawn") or "")


def test_the_start_page_leads_to_panels_whose_kind_follows_from_their_result(idle: Daemon, browser: Browser) -> None:
    views = {
        "hits": HITS,
        "by_hour": "SELECT date_trunc('hour', time) AS hour, count(*) AS n FROM web GROUP BY 1",
        "by_path": "SELECT path, count(*) AS n FROM web GROUP BY 1",
        "slowest": "SELECT time, 'took ' || ms AS message, ms FROM web ORDER BY ms DESC LIMIT 3",
        "exact": "SELECT 9007199254740993 AS large, 0.000123456 AS small, NULL::DOUBLE AS nothing",
        "long": "SELECT 'row ' || value AS line FROM range(500)",
        "none": "SELECT path FROM web WHERE ms < 0",
    }
    serve_web(idle, **views)
    page = opened(browser)
    page.get_by_role("link", name="Show views on a dashboard").click()
    for name in views:
        page.get_by_role("checkbox", name=name).click()
        expect(panel(page, name)).to_be_visible()
    assert page.url == PAGE + dashboard(*views)

    page.reload()
    expect(page.locator(".panel h3")).to_have_text(list(views))
    expect(figure(page, "hits")).to_have_text("5")
    expect(panel(page, "by_hour").get_by_role("img")).to_have_accessible_name("Lines by hour: n")
    expect(panel(page, "by_path").get_by_role("img")).to_have_accessible_name("Bars by path: n")
    expect(panel(page, "slowest").locator("td.number")).to_have_text(["5.5", "4.5", "3.5"])
    expect(figure(page, "exact")).to_have_text(["9,007,199,254,740,993", "0.000123", "null"])
    expect(panel(page, "long")).to_contain_text("Only the first 100 rows are shown.")
    expect(panel(page, "long").locator(".scope")).to_have_text("The time range does not apply.")
    expect(panel(page, "none")).to_contain_text("No rows.")

    page.get_by_role("button", name="Choose views").click()
    page.get_by_role("checkbox", name="hits").click()
    expect(panel(page, "hits")).to_have_count(0)
    page.go_back()
    expect(figure(page, "hits")).to_have_text("5")
    assert {request.url for request in page.requests() if request.method != "GET"} == {PAGE + "v1/query"}


def test_one_range_filters_each_stream_by_its_own_time(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS, nested="SELECT hits * 10 AS tens FROM hits")
    idle.post("app.log", json.dumps([{"ts": ago(5)}, {"ts": ago(500)}, {"text": "only its arrival dates it"}]).encode())
    create(idle, both="SELECT count(*) AS n FROM (SELECT 1 FROM web UNION ALL SELECT 1 FROM app_log)")
    page = opened(browser, dashboard("hits", "nested", "both"))
    figures = page.locator(".panel dd")
    expect(figures).to_have_text(["5", "50", "8"])
    expect(panel(page, "both").locator(".scope")).to_have_text("app.log: range by ts, else _appended_at · web: range by time, else _appended_at")

    choose_range(page, "Last hour")
    expect(figures).to_have_text(["3", "30", "5"])
    choose_range(page, "All time")
    expect(figures).to_have_text(["6", "60", "9"])
    expect(panel(page, "hits").locator(".scope")).to_have_text("web: all time")

    choose_range(page, "Fixed range")
    for label, minutes in (("Start of the dashboard's range", 400), ("End of the dashboard's range", 25)):
        page.get_by_label(label).fill(ago(minutes))
        page.keyboard.press("Enter")
        expect(page.get_by_label(label)).not_to_have_value(re.compile("Z"))
    expect(figures).to_have_text(["3", "30", "3"])

    for options, message in (({"range": MARKUP}, f"There is no time range {MARKUP}"), ({"at": "noon"}, "The option at needs a timestamp")):
        page.goto(PAGE + dashboard("hits", **options))
        expect(page.locator("#dashboard-problem")).to_contain_text(message)
        expect(figures).to_have_count(0)
    choose_range(page, "Last hour")
    expect(figures).to_have_text(["3"])


def test_the_range_spares_lookup_tables_and_latest_views(idle: Daemon, browser: Browser) -> None:
    serve_web(idle)
    idle.post("users", json.dumps([{"id": n, "time": ago(9000)} for n in range(2)]).encode())
    send("moves", *({"key": key, "value": json.dumps({"time": ago(9000)})} for key in ("ann", "bob", "ann")))
    idle.run("view", "create", "homes", "--latest", "moves")
    lookups = {
        "joined": "SELECT count(*) FROM web JOIN users ON user_id = id",
        "listed": 'SELECT count(*) /* FROM users */ FROM "web", users WHERE user_id = id',
        "inside": "SELECT count(*) FROM web WHERE user_id IN (SELECT id FROM users)",
        "cte": "WITH u AS (FROM users), w AS (FROM web) SELECT count(*) FROM (FROM w) AS w JOIN u ON user_id = id",
    }
    create(idle, **lookups, people="SELECT count(*) FROM range(1), homes", scalar="SELECT (SELECT count(*) FROM web) AS n")
    page = opened(browser, dashboard(*lookups, "scalar", "people", range="1h"))
    expect(page.locator(".panel dd")).to_have_text(["3", "3", "3", "3", "3", "2"])
    for name in lookups:
        expect(panel(page, name).locator(".scope")).to_have_text("users: all time (lookup table) · web: range by time, else _appended_at")
    expect(panel(page, "people").locator(".scope")).to_have_text("moves: all time (latest row per key)")


def test_the_range_finds_the_events_however_a_view_spells_them(idle: Daemon, browser: Browser) -> None:
    serve_web(idle)
    idle.post("users", json.dumps([{"id": n, "time": ago(9000)} for n in range(2)]).encode())
    idle.post("my-app", json.dumps([{"user_id": 1, "time": ago(minutes)} for minutes in (1, 2, 3, 9000)]).encode())
    views = {
        "hyphen": 'SELECT count(*) FROM "my-app" JOIN users ON user_id = id',
        "qualified": 'SELECT count(*) FROM "default".web',
        "nested": "SELECT count(*) FROM (web JOIN users ON user_id = id)",
        "series": "SELECT count(id) FROM range(1) CROSS JOIN web LEFT JOIN users ON user_id = id",
        "compared": "SELECT count(*) FROM web WHERE ms NOT IN (SELECT ms FROM web WHERE time < now() - INTERVAL 25 MINUTE) OR ms = 0.5",
        "rate": "WITH a AS (SELECT count(*) AS n FROM web), b AS (SELECT count(*) AS n FROM my_app) SELECT 2 * a.n - b.n FROM a, b",
    }
    create(idle, **views)
    page = opened(browser, dashboard(*views, range="1h"))
    expect(page.locator(".panel dd")).to_have_text(["3"] * len(views))
    for name in views:
        link = panel(page, name).get_by_role("link", name="Open as query").get_attribute("href") or ""
        [sql] = urllib.parse.parse_qs(link.partition("?")[2])["sql"]
        assert list(json.loads(idle.ask("/v1/query", 200, "POST", sql.encode())).values()) == [3], sql


def test_a_panel_opens_as_a_query_with_the_same_rows(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, base="FROM web -- all of it", slowest="WITH w AS (FROM base) SELECT ms FROM w ORDER BY ms DESC")
    page = opened(browser, dashboard("slowest", range="1h"))
    expect(panel(page, "slowest").locator("td")).to_have_text(["5.5", "4.5", "3.5"])
    page.get_by_role("link", name="Open as query").click()
    expect(column(page, "ms")).to_have_text(["5.5", "4.5", "3.5"])
    expect(sql_box(page)).to_have_value(re.compile("ORDER BY ms DESC"))
    expect(page.locator(".panel")).to_have_count(0)


@pytest.mark.waits
def test_a_link_shows_what_its_sender_saw_while_the_live_page_moves_on(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS)
    idle.post("web", json.dumps([{"time": ago(-0.5)}, {"time": ago(-60)}]).encode())
    sender = opened(browser, dashboard("hits", range="1h"))
    expect(figure(sender, "hits")).to_have_text("4")
    link = sender.get_by_role("link", name="Link to this moment").get_attribute("href") or ""
    assert {"from", "to", "at"} <= urllib.parse.parse_qs(link.partition("?")[2]).keys()

    idle.post("web", json.dumps({"time": ago(15)}).encode())
    expect(figure(sender, "hits")).to_have_text("5")
    reader = opened(browser, link, timezone_id="Asia/Tokyo")
    expect(figure(reader, "hits")).to_have_text("4")
    expect(reader.locator("#dashboard-state")).to_contain_text("Paused as of")

    queries = queries_of(reader)
    wait_for_states(reader, 8)
    assert queries == []
    reader.get_by_role("button", name="Go live").click()
    expect(figure(reader, "hits")).to_have_text("5")


@pytest.mark.waits
def test_refreshes_keep_their_condition_and_pause_in_a_hidden_tab(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS)
    page = browser.new_page()
    page.clock.install()
    queries = queries_of(page)
    page.goto(PAGE + dashboard("hits", range="30d"))
    until(lambda: figure(page, "hits").count() and len(queries) >= 2, "it has refreshed", WAIT_SECONDS_MAX)
    for query in queries:
        assert re.match(r"\(time >= '[\d-]+T\d\d:00:00Z' AND time < '[\d-]+T\d\d:00:00Z' OR ", json.loads(query.post_data or "")["filters"]["web"])

    hide = """value => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    wait_for_states(page, 2)
    page.evaluate(hide, True)
    queries.clear()
    idle.post("web", json.dumps({"time": ago(1)}).encode())
    page.clock.run_for(600_000)
    assert queries == []
    page.evaluate(hide, False)
    expect(figure(page, "hits")).to_have_text("7")


@pytest.mark.waits
def test_queries_run_two_at_a_time_and_wait_for_a_full_queue(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, a=HITS, b=HITS, c=HITS, d=HITS)
    page = browser.new_page()
    held: list[Route] = []
    page.route("**/v1/query", lambda route: held.append(route))
    page.goto(PAGE + dashboard(*"abcd", at=ago(-1)))
    wait_for_states(page, 8)
    assert len(held) == 2

    for route in held:
        route.fulfill(status=503, json={"detail": "too many queries are waiting"})
    expect(page.locator(".panel [role=alert]")).to_have_text(["Not refreshed, and retrying soon. Too many queries are waiting."] * 4)
    wait_for_states(page, 8)
    assert len(held) == 2
    page.unroute("**/v1/query")
    expect(page.locator(".panel dd")).to_have_text(["5"] * 4)
    expect(page.locator(".panel [role=alert]")).to_have_text([""] * 4)


@pytest.mark.waits
def test_a_broken_or_endless_view_breaks_only_its_panel(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS, endless=ENDLESS, broken="SELECT path::INTEGER AS n FROM web")
    page = browser.new_page()
    queries = queries_of(page)
    page.goto(PAGE + dashboard("endless", "broken", "hits"))
    expect(panel(page, "broken").get_by_role("alert")).to_contain_text("'/")
    expect(figure(page, "hits")).to_have_text("5")
    idle.post("web", json.dumps({"time": ago(1)}).encode())
    expect(figure(page, "hits")).to_have_text("6")
    assert sum("endless" in (query.post_data or "") for query in queries) == 1

    create(idle, broken="SELECT 7 AS n")
    expect(figure(page, "broken")).to_have_text("7")
    idle.run("view", "rm", "hits")
    expect(panel(page, "hits").get_by_role("alert")).to_have_text(UNKNOWN)
    expect(figure(page, "hits")).to_have_count(0)


def test_erased_rows_leave_a_paused_dashboard(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS)
    page = opened(browser, dashboard("hits", at=ago(-1)))
    expect(figure(page, "hits")).to_have_text("5")
    idle.run("stream", "erase", "web", "--where", "path = '/1'", "--yes")
    expect(figure(page, "hits")).to_have_text("3")


def test_a_token_learns_nothing_about_a_view_that_it_may_not_read(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS)
    idle.post("salaries", b'{"amount":1}')
    create(idle, secret="SELECT sum(amount) FROM salaries")
    idle.kill()
    idle.serve("--http-token", idle.file("tokens", f"{'a' * 32} read=web\n".encode()))
    page = opened(browser, dashboard("hits", "secret", "absent"))
    queries = queries_of(page)
    page.get_by_role("textbox").fill("a" * 32)
    page.get_by_role("button", name="Open").click()
    expect(figure(page, "hits")).to_have_text("5")
    expect(panel(page, "secret").get_by_role("alert")).to_have_text(UNKNOWN)
    assert panel(page, "secret").inner_html().replace("secret", "absent") == panel(page, "absent").inner_html()
    assert "salaries" not in page.content()
    assert {json.loads(query.post_data or "")["sql"] for query in queries} == {"SELECT * FROM hits"}


def test_it_works_below_the_path_of_a_proxy(idle: Daemon, browser: Browser) -> None:
    serve_web(idle, hits=HITS)
    page = browser.new_page()
    base = PAGE + "tools/logs/"
    requested: list[str] = []

    def proxy(route: Route) -> None:
        requested.append(route.request.url)
        route.fallback(url=route.request.url.replace(base, PAGE))

    page.route("**/*", proxy)
    page.goto(base + dashboard("hits"))
    expect(figure(page, "hits")).to_have_text("5")
    page.get_by_role("link", name="Link to this moment").click()
    expect(page.locator("#dashboard-state")).to_contain_text("Paused")
    page.get_by_role("link", name="Open as query").click()
    expect(column(page, "hits")).to_have_text(["5"])
    assert all(url.startswith(base) for url in [*requested, page.url])


def test_the_offered_command_saves_exactly_the_query(idle: Daemon, browser: Browser) -> None:
    serve_web(idle)
    sql = f"-- it's $HOME\nSELECT $$ {MARKUP} $(echo x) !! \\ $$ AS \"a \"\"b\"\"\", 'c''d' AS e FROM web"
    page = opened(browser, "#/streams/web")
    expect(page.locator("#count")).to_have_text("6 rows")
    sql_box(page).fill(sql)
    page.get_by_role("button", name="Save as view").click()
    page.keyboard.type("x; y")
    expect(page.locator("#view-command")).to_have_text("A name consists of a-z, 0-9 and _.")
    page.get_by_label("Name", exact=True).fill("saved")
    script = 'loghold() { "$0" "$@"; }\n' + (page.locator("#view-command pre").text_content() or "")
    assert idle.ask("/v1/views")["views"] == []
    subprocess.run(["sh", "-c", script, idle.binary], env=idle.environment, check=True, capture_output=True)
    assert idle.ask("/v1/views/saved")["sql"] == sql

    page.keyboard.press("Escape")
    sql_box(page).fill("SELECT '\x03'")
    page.get_by_role("button", name="Save as view").click()
    expect(page.locator("#view-command")).to_contain_text("unsafe to paste")


def test_hostile_text_stays_text_wide_and_narrow_and_light_and_dark(idle: Daemon, browser: Browser) -> None:
    long = "W" * 3000
    heading = f'"{MARKUP} ""q"" {long}"'
    serve_web(idle)
    idle.post("odd", json.dumps([{"time": ago(n), "label": label} for n in (1, 2, 3) for label in (MARKUP, "it's \"so\"", long, "\u202eabc")]).encode())
    views = {
        "number": f"SELECT count(*) * 1e30 AS {heading} FROM odd",
        "lines": f"SELECT time AS {heading}, label, count(*) FROM odd GROUP BY ALL",
        "bars": f"SELECT label, count(*) AS {heading} FROM odd GROUP BY ALL",
        "rows": f"SELECT DISTINCT label AS {heading} FROM odd ORDER BY 1",
        "broken": "SELECT label::INTEGER FROM odd WHERE label LIKE '<%'",
    }
    create(idle, **views)
    names = [MARKUP, 'number"; SELECT \'1', long, "__proto__"]

    for scheme, width in (("light", 1440), ("dark", 320)):
        page = opened(browser, dashboard(*views, *names, ""), color_scheme=scheme, viewport={"width": width, "height": 900})
        page.get_by_role("button", name="Choose views").click()
        expect(page.locator(".panel[aria-busy=false]")).to_have_count(len(views) + len(names))
        expect(page.get_by_text(UNKNOWN)).to_have_count(len(names))
        expect(panel(page, MARKUP)).to_be_visible()
        expect(panel(page, "number").locator("dt")).to_contain_text(f'{MARKUP} "q" WWW')
        expect(panel(page, "lines").locator(".u-label")).to_contain_text([MARKUP])
        expect(panel(page, "rows").locator("td")).to_have_text([MARKUP, long[:500] + "…", "it's \"so\"", "\\u{202e}abc"])
        expect(panel(page, "broken").get_by_role("alert")).to_contain_text("<img")
        assert page.locator("img").count() == 0 and page.title() == "Loghold"
        assert page.evaluate("document.documentElement.scrollWidth") <= width, "nothing is wider than the window"
        if folder := os.environ.get("LOGHOLD_PICTURES"):
            page.screenshot(path=f"{folder}/dashboard-{scheme}-{width}.png", full_page=True)
        found = Axe().run(page, options={"runOnly": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]})
        assert found.violations_count == 0, found.generate_report()

    page.goto(PAGE + dashboard(*map(str, range(1000))))
    expect(page.locator("#dashboard-problem")).to_have_text("A dashboard shows only its first 24 views.")
    expect(page.locator(".panel")).to_have_count(24)
