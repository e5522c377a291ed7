"""The web page of a daemon with streams, in a browser. `LOGHOLD_PICTURES` names a folder for pictures of it."""

import json
import os
import signal

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect

from hold import repetitions
from manual import Example, run
from shop_telemetry import send_telemetry
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import sealed, send
from streams_page import MARKUP, PAGE, isolated_browser, open_tab, opened, row_with  # noqa: F401 - a fixture

NOT_IN_USE = ("#blocks", "#disks", "#traffic", "#cache", "#fleet", "#log", "#tables", "#jobs", "#troubles")


def snippet(page: Page, section: str, tool: str) -> str:
    page.locator(section).get_by_role("button", name=tool, exact=True).click()
    return page.locator(f"{section} pre").inner_text() + "\n"


def test_an_empty_daemon_shows_how_to_send_and_every_line_to_copy_works(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    page = opened(browser, permissions=["clipboard-read", "clipboard-write"])
    expect(page.locator("#verdict")).to_have_text("Healthy: no records yet")
    assert [section for section in (*NOT_IN_USE, "#streams") if page.locator(section).is_visible()] == []
    first = snippet(page, "#first", "curl")
    page.get_by_role("button", name="Copy").click()
    expect(page.get_by_role("button", name="Copied")).to_be_visible()
    assert page.evaluate("navigator.clipboard.readText()") + "\n" == first
    idle.post("orders", b'{"id":1,"total":"none","it\'s":true}')
    idle.post("orders", b'{"it\'s":"maybe"}')
    page.get_by_role("link", name="orders").click()
    open_tab(page, "Columns 1 misfit")
    expect(page.locator("#findings strong")).to_have_text("1 value does not fit the column it_s, whose type is bool.")
    pin = page.locator("#findings pre").inner_text()
    open_tab(page, "Connect")
    idle.file("records.json", b'{"id":8}')
    typed = [Example("sh", first), Example("sh", snippet(page, "#send", "A file")), Example("python", snippet(page, "#send", "Python"))]
    typed.append(Example("sh", pin + "\n", "… it_s text (pinned) …"))
    engines = {"Shell": "sh", "DuckDB": "sql", "Polars": "python", "PyIceberg": "python", "ClickHouse": "sql"}
    run(idle, typed + [Example(language, snippet(page, "#read", tool), "…19.99…") for tool, language in engines.items()])
    expect(page.locator("#verdict")).to_have_text("Healthy: 5 rows in 1 stream")
    open_tab(page, "Columns")
    expect(page.locator("#columns")).to_contain_text("pinned")
    expect(page.locator("#findings")).to_be_hidden()


def test_the_page_follows_a_stream_and_its_users_text_stays_text(idle: Daemon, browser: Browser) -> None:
    idle.serve("--seal-after", "1h")
    send(idle, "orders", *range(5000))
    idle.ask("/v1/streams/orders/records?consumer=billing")
    idle.ask("/v1/streams/orders/consumers/billing?position=4000", method="PUT")
    page = opened(browser)
    expect(page.locator("#verdict")).to_have_text("Healthy: 5,000 rows in 1 stream")
    hour = "5,000 records received. The busiest minute had 5,000."
    row = row_with(page, "#streams", {"Rows": "5,000", "Consumers": "billing is 1,000 records behind", "Last hour": hour})
    assert row["Unsealed"].startswith("5,000 records, for ")
    assert [section for section in (*NOT_IN_USE, "#first") if page.locator(section).is_visible()] == []

    page.get_by_role("link", name="orders").click()
    idle.post("orders", json.dumps({"n": MARKUP, MARKUP: MARKUP, "user": {"id": 2**63 - 1}}).encode())
    newest = row_with(page, "#rows", {"user.id": str(2**63 - 1)})
    assert (newest["n"], newest["user.id"], json.loads(newest["_rest"])["n"]) == ("null", str(2**63 - 1), MARKUP) and MARKUP in newest.values()
    page.locator("#rows td").first.click()
    expect(page.locator("#record .value").get_by_text(MARKUP)).to_have_count(2)
    page.go_back()
    row_with(page, "#columns", {"Column": "n", "Type": "long", "Misfits": "1", "Notes": ""})
    row_with(page, "#consumers", {"Lag (records)": "1,001 records"})
    assert page.locator("img").count() == 0 and page.title() == "Loghold"

    idle.run("stream", "rm", "orders", "--yes")
    expect(page.locator("#stream-problem")).to_have_text("There is no stream orders.")
    expect(page.locator("#rows")).to_be_hidden()
    page.go_back()
    expect(page.locator("#first")).to_be_visible()


@pytest.mark.waits
def test_a_condition_names_its_stream_and_the_next_step_and_silence_is_noticed(idle: Daemon, browser: Browser) -> None:
    idle.serve("--seal-after", "1ms")
    for name in ("clicks", "orders"):
        send(idle, name, 1)
    sealed(idle)
    page = opened(browser)
    [file] = (path for path in idle.entries("data/store/default/orders") if path.suffix == ".parquet")
    file.unlink()
    # The table of a quiet stream is checked only once a minute.
    send(idle, "orders", 2)
    expect(page.locator("#troubles")).to_contain_text("Files of orders are missing from its store")
    expect(page.locator("#troubles code").first).to_have_text("loghold stream accept-loss orders")
    expect(page.locator("#streams tbody tr").first).to_contain_text("orders unhealthy")
    idle.run("stream", "accept-loss", "orders", "--yes")
    expect(page.locator("#verdict")).to_have_text("Healthy: 3 rows in 2 streams")

    assert idle.process
    idle.process.send_signal(signal.SIGSTOP)
    expect(page.locator("#verdict")).to_contain_text("The server has not responded since")
    idle.kill()
    idle.serve()
    send(idle, "clicks", 2)
    expect(page.locator("#verdict")).to_have_text("Healthy: 4 rows in 2 streams")
    # The events still come, but the requests for the streams fail.
    page.route("**/v1/streams?*", lambda route: route.abort())
    expect(page.locator("#verdict")).to_have_text("The stream list is unavailable")


def test_one_of_many_streams_is_found_by_its_name(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    for number in range(52):
        send(idle, f"Web-{number}", number)
    page = opened(browser)
    expect(page.locator("#streams tbody tr")).to_have_count(50)
    expect(page.locator("#streams .more")).to_contain_text("the other 2.")
    page.get_by_role("searchbox").fill("web-9")
    expect(page.locator("#streams tbody a")).to_have_text(["Web-9"])


def test_a_token_that_may_not_read_is_asked_for_again(idle: Daemon, browser: Browser) -> None:
    sender, reader = "a" * 32, "b" * 32
    idle.serve("--http-token", idle.file("tokens", f"{sender} append\n{reader} read\n".encode()))
    page = opened(browser)
    for token, said in (("c" * 32, ""), (sender, "That token is invalid."), (reader, "That token lacks the scope read.")):
        expect(page.locator("#lock p")).to_have_text(said)
        page.get_by_role("textbox").fill(token)
        page.get_by_role("button", name="Open").click()
    expect(page.locator("#first pre")).to_contain_text("Bearer $LOGHOLD_HTTP_TOKEN")
    assert reader not in page.content()
    with page.context.expect_page() as another_tab:
        page.evaluate("open(location.href, '_blank', 'noopener')")
    expect(another_tab.value.locator("#verdict")).to_have_text("Healthy: no records yet")


def test_everybody_can_use_it_wide_and_narrow_and_light_and_dark(idle: Daemon, browser: Browser) -> None:
    idle.serve("--seal-after", "1ms")
    orders = [{"id": n, "total": n % 90 + 0.5, "customer": {"city": ["Oslo", "Lyon", "Pune"][n % 3]}, "items": [{"sku": f"a-{n % 7}"}]} for n in range(1, 5000)]
    idle.post("orders", json.dumps([*orders, {"id": 5000, "total": "n/a"}]).encode())
    idle.post("a-long-name-" * 12, json.dumps({"a_long_key_" * 5: "a long value " * 50}).encode())
    idle.ask("/v1/streams/orders/records?consumer=billing")
    send_telemetry(idle)
    sealed(idle)
    trace = json.loads(idle.run("query", "-o", "jsonl", "SELECT trace_id FROM otel_logs WHERE severity_text = 'ERROR' LIMIT 1").stdout)["trace_id"]
    views = {
        "all": ("", "#streams tbody"),
        "logs": ("#/streams/otel_logs", "#histogram canvas"),
        "record": ("#/streams/otel_logs?row=400", "#record dl"),
        "trace": (f"#/streams/otel_logs?trace={trace}", "#waterfall .bar"),
        "chart": ("#/streams/orders?sql=SELECT customer.city, count(*) FROM orders GROUP BY ALL", "#chart canvas"),
        "columns": ("#/streams/orders?tab=columns", "#findings pre"),
    }
    # Colours do not depend on the width, so two of the four combinations check both.
    combinations = [("light", 1440), ("dark", 320)]
    if folder := os.environ.get("LOGHOLD_PICTURES"):
        combinations += [("dark", 1440), ("light", 320)]
    for number, (scheme, width) in enumerate(combinations):
        page = opened(browser, color_scheme=scheme, viewport={"width": width, "height": 900})
        # In the suite, the combinations share the views.
        for name, (view, last) in list(views.items())[slice(None) if folder else repetitions(slice(number, None, 2), slice(None))]:
            page.goto(PAGE + view)
            expect(page.locator(last).first).to_be_visible()
            # The rows are all alike, and checking each takes seconds.
            found = Axe().run(page, {"exclude": ["#rows tr:nth-child(n + 30)"]}, {"runOnly": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]})
            assert found.violations_count == 0, found.generate_report()
            assert page.evaluate("document.documentElement.scrollWidth") <= width, "nothing is wider than the window"
            if folder:
                page.screenshot(path=f"{folder}/{name}-{scheme}-{width}.png")


def test_a_view_is_listed_and_its_link_runs_it(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    idle.post("orders", b'{"id":1,"total":19.99}')
    idle.run("view", "create", "doubled", "SELECT total * 2 AS twice FROM orders WHERE '<b>' <> ''")
    page = opened(browser)
    expect(page.locator("#views code")).to_contain_text("'<b>' <> ''")
    page.locator("#views").get_by_role("link", name="doubled").click()
    expect(page.get_by_role("cell", name="39.98")).to_be_visible()
