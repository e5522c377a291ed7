"""Text logs on the web page, in a browser: a search agrees with a substring search, and investigations reach their end."""

import datetime
import json
import os
import random
import re
from collections.abc import Callable

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect

from hold import repetitions, until
from shop_telemetry import FAILURES, send_telemetry
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import sealed
from streams_page import PAGE, column, isolated_browser, opened, search  # noqa: F401 - a fixture

LAPTOP = {"width": 1440, "height": 900}

WORDS = ["user", "Timeout", "50%", "a_b", "C:\\new", "kernel[0]:", "O'Hara", "café", "x=1", "(none)", "0.120", "007", "daemon", "a|b", "*", "true"]

# Each makes a line of a clock, a number and a message.
FORMATS: dict[str, Callable[[str, int, str], str]] = {
    "access_log": lambda clock, n, text: f'10.0.{n % 9}.7 - - [01/Mar/2026:{clock} +0100] "POST /api/{n} HTTP/1.1" {200 + n % 400} {n} "-" "{text} "',
    "syslog": lambda clock, n, text: f"<{n % 190}>Mar  1 {clock} web{n % 3} sshd[{n}]: {text}",
    "logfmt": lambda clock, n, text: f'ts=2026-03-01T{clock}Z took={n / 100:.3f} ok={str(n % 2 == 0).lower()} msg="{text} \\"{n}\\""',
    "cri": lambda clock, n, text: f"2026-03-01T{clock}.{n:09}+01:00 std{('out', 'err')[n % 2]} F {text}",
    "<time> <level> [<thread>] <message>": lambda clock, n, text: f"2026-03-01 {clock},{n % 1000:03} {('INFO', 'ERROR')[n % 2]:>5} [{n:>6}] {text}",
    "json": lambda clock, n, text: json.dumps({"at": f"2026-03-01T{clock}+01:00", "n": n, "msg": text}, ensure_ascii=False),
}

# Runs searches with the page's own modules, and returns the records of each.
FIND_RECORDS = """async ([name, searches]) => {
    const [{ get, firstRows }, { prepareTableSearch }] = await Promise.all([import("/api.js"), import("/explore/results.js")]);
    const [stream, { signal }, found] = [await get(`v1/streams/${name}`), new AbortController(), []];
    for (const q of searches) {
        const { matches } = await prepareTableSearch(stream, new URLSearchParams({ q }), "all", signal);
        found.push((await firstRows(`SELECT _record ${matches} ORDER BY 1`, 1000, signal)).rows.map(Number));
    }
    return found;
}"""


def expect_like_grep(page: Page, stream: str, lines: list[str], texts: list[str]) -> None:
    searches = [text if text.isalnum() else '"{}"'.format(text.replace('"', '""')) for text in texts]
    expected = [[at for at, line in enumerate(lines, 1) if text.lower() in line.lower()] for text in texts]
    assert dict(zip(searches, page.evaluate(FIND_RECORDS, [stream, searches]), strict=True)) == dict(zip(searches, expected, strict=True))


def excerpts(dice: random.Random, lines: list[str], count: int) -> list[str]:
    starts = [(line, dice.randrange(len(line) - 1)) for line in dice.choices(lines, k=count)]
    return [line[start : start + dice.randint(2, 24)] for line, start in starts]


def test_a_search_finds_the_same_lines_before_and_after_each_format(idle: Daemon, browser: Browser, dice: random.Random) -> None:
    idle.serve("--seal-after", dice.choice(["1ms", "1h"]))
    page = opened(browser)
    for number, (form, make) in enumerate(dice.sample(list(FORMATS.items()), repetitions(1, len(FORMATS)))):
        clocks = [f"{dice.randrange(24):02}:{dice.randrange(60):02}:{dice.randrange(60):02}" for _ in range(40)]
        lines = [make(clock, dice.randrange(1, 9999), " ".join(dice.choices(WORDS, k=3))) for clock in clocks]
        lines += ["\tat shop.Pool.take(Pool.java:12)"] * dice.randrange(2)
        # These are no text of any line, but are in the columns of some formats.
        texts = ["local", "notice", ".0", *excerpts(dice, lines, repetitions(3, 9))]
        nested = [json.dumps({"log": line}).encode() for line in lines]
        # The line has a byte of Latin-1.
        plain = [line.encode().replace("é".encode(), b"\xe9") for line in lines]
        places = [("log", nested, lines), ("_text", plain, [line.replace("é", "\ufffd") for line in lines])]
        for path, records, originals in places[: 1 if form == "json" else 2]:
            stream = f"s{number}{path}"
            idle.run("append", stream, "--format", "lines", stdin=b"\n".join(records))
            expect_like_grep(page, stream, originals, texts)
            idle.run("stream", "pin", stream, path, f"fields({form})")
            # A search also reads the decoded values of JSON, so these have no escapes.
            expect_like_grep(page, stream, originals, [text for text in texts if form != "json" or not re.search(r"[\\.]", text)])


def test_typed_values_are_found_as_they_were_sent(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    rows = [
        '{"n":12345678,"f":0.120,"b":true,"t":"2026-03-01T10:30:00+01:00","ts":1772357400123,"d":"08/17/2022","w":"01/Mar/2026:04:30:00 -0500"}',
        '{"n":"4711","f":2.5,"b":false,"t":"2026-04-02 11:45:00Z","ts":1780000000000,"d":"9/8/2023","w":"02/Apr/2026:05:00:00 -0500"}',
        '{"t":"2026-05-03T08:00:00.123456789+01:00","ts":1790000000125,"Order Date":"1/2/2024"}',
        '{"t":"0001-01-01T00:00:00Z","d":"12/31/9999"}',
    ]
    idle.post("s", "\n".join(rows).encode())
    idle.run("stream", "pin", "s", "d", "date(%m/%d/%Y)")
    idle.run("stream", "pin", "s", "w", "time(%d/%b/%Y:%T %z)")
    idle.run("stream", "pin", "s", "Order Date", "date(%m/%d/%Y)")
    texts = ["5000", ".123456789+", "1/2/2", "3456", "4711", "0.120", "true", "0001-01", "31/9999"]
    texts += ["T10:30:00+01", "02 11:45", "1772357400123", "08/17", "9/8/", "Apr", "04:30:00 -0500", "09:30"]
    expect_like_grep(opened(browser), "s", rows, texts)


def ago(seconds: int, form: str = "%FT%TZ") -> str:
    return (datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=seconds)).strftime(form)


def settled(page: Page, count: str, picture: str = "") -> None:
    expect(page.locator("#count")).to_have_text(re.compile(count))
    expect(page.locator("#query")).to_have_attribute("aria-busy", "false")
    expect(page.locator("#query [role=alert]")).to_be_empty()
    if picture:
        photograph(page, picture)


def photograph(page: Page, name: str) -> None:
    if folder := os.environ.get("LOGHOLD_PICTURES"):
        page.screenshot(path=f"{folder}/{name}.png")


@pytest.mark.parametrize("width", [1440, pytest.param(390, marks=pytest.mark.prove(part="large cases"))])
def test_a_java_error_leads_to_its_cause_and_to_the_request_in_other_streams(idle: Daemon, browser: Browser, width: int) -> None:
    idle.serve()
    local = "%F %T,000"
    lines = [f"{ago(900 - n, local)} [http-{n % 4}] INFO  shop.Orders - order {4000 + n} stored in {n % 70} ms" for n in range(300)]
    lines[200:200] = [f"{ago(700, local)} [http-1] ERROR shop.Pay - charge of req-7f3a failed", "java.lang.IllegalStateException: pool exhausted"]
    lines[202:202] = ["\tat shop.Pool.take(Pool.java:12)", "Caused by: java.net.ConnectException: refused"]
    idle.run("append", "java", "--format", "lines", stdin="\n".join(lines).encode())
    idle.run("stream", "pin", "java", "_text", "fields(<time> [<thread>] <level> <logger> - <message>)")
    idle.run("append", "web", stdin=f'10.0.0.7 - - [{ago(700, "%d/%b/%Y:%T +0000")}] "POST /pay?id=req-7f3a HTTP/1.1" 502 0 "-" "curl"\n'.encode())
    idle.run("stream", "pin", "web", "_text", "fields(access_log)")
    idle.run("append", "mail", stdin=f"{ago(5 * 3600, '%b %e %T')} mx1 postfix[7]: bounced req-7f3a\n".encode())
    idle.run("stream", "pin", "mail", "_text", "fields(syslog)")

    page = opened(browser, "#/streams/java?range=1h", viewport={"width": width, "height": 900})
    page.get_by_role("button", name="Patterns", exact=True).click()
    expect(page.locator("#values li").first).to_contain_text("order * stored in * ms300")
    photograph(page, f"patterns-{width}")
    page.get_by_role("button", name="Exclude order * stored in * ms").click()
    settled(page, "^4 rows")
    search(page, "exhausted")
    settled(page, "^1 row")
    expect(page.locator("#rows mark")).to_have_text("exhausted")
    column(page, "message").click()
    page.get_by_role("link", name="Neighbouring rows").click()
    settled(page, "^Record 202", f"java-{width}")
    assert column(page, "message").all_text_contents()[49:53] == ["charge of req-7f3a failed", *lines[201:204]]

    page.goto(f"{PAGE}#/streams/java?range=1h&q=req-7f3a")
    page.get_by_role("button", name="Other streams").click()
    expect(page.locator("#other-streams li")).to_have_text(["java1 row", "mail0 rows1 more dated outside the range", "web1 row"])
    photograph(page, f"streams-{width}")
    page.locator("#other-streams").get_by_role("link", name="web").click()
    expect(page.locator("#rows tbody tr")).to_contain_text(["POST /pay?id=req-7f3a HTTP/1.1"])
    expect(page.locator("#rows tbody tr")).to_have_attribute("data-level", "error")
    page.get_by_role("link", name="Loghold").click()
    page.locator("#streams").get_by_role("link", name="mail").click()
    expect(page.locator("#notes")).to_contain_text("1 matching row arrived in this range, but is dated outside it")
    photograph(page, f"misdated-{width}")
    page.get_by_role("button", name="Show by arrival").click()
    settled(page, "^1 row")
    assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_terms_do_what_people_mean_and_rows_of_several_loggers_have_time_level_and_message(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    events = [
        {"time": ago(30), "level": "WARN", "msg": "slow", "method": "GET", "path": "/api/a", "status": 200, "took": "9ms", "version": "1.9.0"},
        {
            "ts": ago(20),
            "severity": "Error",
            "message": "read or write",
            "method": "POST",
            "path": "/api/b",
            "status": 502,
            "took": "1.2s",
            "version": "1.10.0",
        },
        {"@timestamp": ago(10), "log": {"lvl": "dbg", "msg": "\x1b[31mgone\x1b[0m"}, "method": "PUT", "path": "/c", "status": 504, "took": "80ms"},
    ]
    idle.post("app", json.dumps(events).encode())
    page = opened(browser, "#/streams/app?range=5m")
    settled(page, "^3 rows")
    assert page.locator("#rows td.message").all_text_contents() == ["gone", "read or write", "slow"]
    assert page.locator("#rows tbody tr").evaluate_all("rows => rows.map(row => row.dataset.level)") == ["debug", "error", "warning"]
    cases = {
        "path=/api/*": [1, 2],
        "path!=/api/*": [3],
        "status=502 or status=504": [2, 3],
        "read or write": [2],
        "method='POST'": [2],
        "“read or”": [2],
        "method:(GET OR POST)": [1, 2],
        "method!=(GET or POST)": [3],
        "(status=200 slow) OR -(method=POST OR took>1s) gone": [3],
        "502|504": [2, 3],
        "status=200|504": [1, 3],
        "!slow": [2, 3],
        "took>500ms": [2],
        "version>1.9.5": [2],
        "level=warn": [1],
        "_level=error|debug": [2, 3],
        "lvl=debug": [3],
        "level=wa*": [1],
        "method:(GET or POST) not": [],
        "-(read write)": [1, 3],
        '"read or"|slow': [1, 2],
        "_message:gone": [3],
    }
    assert dict(zip(cases, page.evaluate(FIND_RECORDS, ["app", list(cases)]), strict=True)) == cases


def test_structured_loggers_share_a_stream_and_a_zero_time_stays_out_of_the_histogram(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    events = [
        {"@timestamp": "2026-03-01T09:30:01Z", "level": "info", "msg": "", "message": "GET /v1/items/7"},
        {"timestamp": "2026-03-01T09:30:02Z", "level": "warning", "event": "structlog"},
        {"@t": "2026-03-01T09:30:03Z", "@l": "Error", "@m": "serilog"},
        {"time": "0001-01-01T00:00:00Z", "level": 50, "msg": "pino"},
    ]
    idle.post("app", json.dumps(events).encode())
    page = opened(browser, "#/streams/app")
    settled(page, "^4 rows")
    expect(page.locator("#notes")).to_contain_text("The histogram omits 1 row with an earlier")
    assert page.locator("#rows td.message").all_text_contents() == ["serilog", "structlog", "GET /v1/items/7", "pino"]
    cases = {"_level=error": [3, 4], "_message:items": [1], "@m:seri": [3], '_pattern="GET /*/items/*"': [1]}
    assert dict(zip(cases, page.evaluate(FIND_RECORDS, ["app", list(cases)]), strict=True)) == cases


def test_a_time_range_skips_files_although_rows_may_lack_a_time(idle: Daemon, browser: Browser) -> None:
    idle.serve("--seal-after", "1ms")
    for day in (1, 2, 3):
        idle.post("app", json.dumps([{"time": f"2026-03-0{day}T09:30:00Z"}, {"msg": "untimed"}]).encode())
        sealed(idle)
    page = opened(browser, "#/streams/app?from=2026-03-02T00:00:00Z&to=2026-03-03T00:00:00Z")
    settled(page, "^1 row")
    explain = "EXPLAIN ANALYZE " + page.get_by_label("SQL", exact=True).input_value()
    # For a moment after sealing, queries still read a copy of the unsealed records.
    until(lambda: re.search("files_opened=1,.*pushdown_rows_pruned=1,", idle.run("query", "-o", "raw", explain).stdout), "one file is read")


@pytest.mark.prove(part="large cases")
def test_a_crashed_pod_is_found_by_its_level(idle: Daemon, browser: Browser) -> None:
    idle.serve()
    lines = [f"{ago(600 - n)} stdout F " + json.dumps({"level": "info", "msg": f"served {n}"}) for n in range(30)]
    lines += [f"{ago(500)} stderr F " + json.dumps({"level": "error", "msg": "out of memory"}), f"{ago(500)} stderr F goroutine 1 [running]:"]
    idle.run("append", "pod", stdin="\n".join(lines).encode())
    page = browser.new_page(viewport=LAPTOP)
    for path, form, picture in (("_text", "cri", "pod-lines"), ("message", "json", "pod")):
        idle.run("stream", "pin", "pod", path, f"fields({form})")
        page.goto("about:blank")
        page.goto(f"{PAGE}#/streams/pod?range=1h")
        settled(page, "^32 rows", picture)
        expect(page.locator("#rows td.message").first).to_have_text("goroutine 1 [running]:")
        search(page, "level=error")
        settled(page, "^1 row")
        expect(page.locator("#rows td.message")).to_contain_text("out of memory")


@pytest.mark.prove(part="large cases")
def test_telemetry_is_searched_by_level_duration_and_attribute_and_with_the_keyboard(idle: Daemon, browser: Browser) -> None:
    rule = "SELECT service_name, count(*) AS value, last(body) AS summary FROM otel_logs WHERE severity_text = 'ERROR' GROUP BY ALL"
    settings = idle.file("loghold.toml", f'[alerts.errors]\nevery = "1s"\nsql = "{rule}"\nwebhook = "http://127.0.0.1:1/"\n'.encode())
    idle.serve("--config", settings)
    send_telemetry(idle)
    page = opened(browser, viewport=LAPTOP)
    expect(page.locator("#alerts tbody")).to_contain_text(f"service_name=payments, value {FAILURES}: charge for order")
    expect(page.locator("#verdict")).to_have_text("1 problem, 1 alert firing")
    photograph(page, "alerts")
    page.locator("#streams").get_by_role("link", name="otel_logs").click()
    page.locator("#legend").get_by_role("button", name="error").click()
    settled(page, f"^{FAILURES} rows")
    for terms in ("level=error", "severity_text=error", "http.route=/checkout http.status=502"):
        search(page, "nothing")
        settled(page, "^No row")
        search(page, terms)
        settled(page, f"^{FAILURES} rows")
    search(page, "level=error timeout")
    settled(page, f"^{FAILURES} rows")
    for key in ("ArrowDown", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("#record dt").nth(1)).to_have_text("attributes.exception.stacktrace")
    photograph(page, "errors")
    found = Axe().run(page)
    assert found.violations_count == 0, found.generate_report()
    for key in ("Enter", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("#trace h2")).to_be_focused()

    page.goto(f"{PAGE}#/streams/otel_traces?q=duration_ns>1s service_name=gateway")
    settled(page, f"^{FAILURES} rows", "slow")
    expect(column(page, "duration_ns").first).to_have_text("2.47 s")
    page.locator("#rows td a").first.click()
    expect(page.locator("#waterfall .log").filter(has_text="exception: Timeout: no response")).to_have_attribute("data-level", "error")
    photograph(page, "trace")
