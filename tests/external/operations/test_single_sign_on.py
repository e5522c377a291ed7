"""The manual's lines for single sign-on, with nginx and a stand-in for the sign-in service."""

import subprocess

from playwright.sync_api import expect, sync_playwright

from chunks_page import launch
from hold import until
from manual import examples
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from streams_page import WAIT_SECONDS_MAX

TOKEN = "t" * 32
SITE = "http://127.0.0.1:8080"

# It signs everybody in who asks for it.
SIGN_IN = """server {
    listen 127.0.0.1:4180;
    location = /oauth2/auth { if ($cookie_user) { return 202; } return 401; }
    location = /oauth2/sign_in { add_header Set-Cookie "user=1; Path=/"; return 302 http://127.0.0.1:8080$arg_rd; }
}"""


def test_a_browser_that_has_signed_in_reads_without_knowing_the_token(idle: Daemon) -> None:
    place = idle.place
    idle.serve("--http-token", idle.file("tokens", f"{TOKEN} read\n{'a' * 32} append\n".encode()))
    idle.post("app", b'{"msg":"started"}', Authorization=f"Bearer {'a' * 32}")
    ((lines,), (common,)) = (examples(f"docs/{page}.md", "nginx") for page in ("security", "service"))
    folders = "".join(f"{kind}_temp_path {place}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    site = f"server {{ listen 127.0.0.1:8080; {common.code} {lines.code.replace('TOKEN', TOKEN)} }}"
    settings = f"daemon off; master_process off; pid {place}/nginx.pid; events {{}} http {{ access_log off; {folders} {site} {SIGN_IN} }}"
    idle.commands.append(subprocess.Popen(["nginx", "-e", "stderr", "-p", place, "-c", idle.file("nginx.conf", settings.encode())]))
    until((place / "nginx.pid").exists, "nginx listens")
    expect.set_options(timeout=WAIT_SECONDS_MAX * 1000)
    with sync_playwright() as playwright:
        page = launch(playwright).new_page()
        assert page.request.post(f"{SITE}/logs/v1/query", data="FROM app", max_redirects=0).status == 302
        page.goto(f"{SITE}/logs/")
        page.get_by_role("link", name="app").click()
        expect(page.locator("#rows td.message")).to_have_text("started")
        assert page.request.post(f"{SITE}/logs/v1/streams/app/records", data="{}").status == 403
        assert TOKEN not in page.content()
