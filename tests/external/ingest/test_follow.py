"""`loghold append --follow` beside nginx and logrotate."""

import json
import os
import pathlib
import shutil
import subprocess
import urllib.request

import pytest

from hold import until
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

# The network is the test's own.
PORT = 8080
ROTATIONS = 4
REQUESTS = 50


def program(name: str) -> str:
    found = shutil.which(name, path=os.environ.get("PATH", "") + ":/usr/sbin")
    assert found, f"{name} is not installed"
    return found


def start_nginx(home: pathlib.Path, logs: pathlib.Path) -> subprocess.Popen[bytes]:
    user = "user root;" if os.geteuid() == 0 else ""
    temporary = "".join(f"{kind}_temp_path {home}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    config = home / "nginx.conf"
    config.write_text(
        f"""{user} daemon off; pid {home}/pid; error_log {logs}/error.log notice; events {{}}
        http {{ {temporary} access_log {logs}/access.log; server {{ listen 127.0.0.1:{PORT}; return 204; }} }}"""
    )
    nginx = subprocess.Popen([program("nginx"), "-p", home, "-e", logs / "error.log", "-c", config])
    until((home / "pid").exists, "nginx listens")
    return nginx


def requests_in(daemon: Daemon) -> list[dict[str, object]]:
    response = daemon.open("/v1/query", "POST", b"SELECT path, status, file FROM web WHERE path IS NOT NULL")
    return [json.loads(line) for line in response.read().splitlines()] if response.status == 200 else []


@pytest.mark.waits
@pytest.mark.parametrize("rotation", ["create\ndelaycompress\npostrotate\nkill -USR1 $(cat HOME/pid)\nendscript", "copytruncate"], ids=["rename", "copy"])
def test_each_request_is_one_parsed_row_with_its_file(daemon: Daemon, rotation: str) -> None:
    home, logs = daemon.place, daemon.place / "nginx"
    logs.mkdir(mode=0o755)
    config = daemon.file("logrotate.conf", f"{logs}/*.log {{\nrotate 9\ncompress\n{rotation.replace('HOME', str(home))}\n}}\n".encode())
    config.chmod(0o644)
    words = ("append", "web", logs, "--follow", "--parse=nginx", "--filename", "file")
    paths: list[str] = []

    def send_requests() -> None:
        for _ in range(REQUESTS):
            paths.append(f"/{len(paths)}")
            urllib.request.urlopen(f"http://127.0.0.1:{PORT}{paths[-1]}").close()
        # nginx logs a request after its response, and copytruncate loses what is written while it runs.
        until(lambda: any(f"{paths[-1]} ".encode() in file.read_bytes() for file in logs.glob("access.log*")), "nginx has logged the request")

    with start_nginx(home, logs) as nginx:
        try:
            follower = daemon.start(*words)
            for number in range(ROTATIONS):
                send_requests()
                if number % 2 == 0:
                    until(lambda: len(requests_in(daemon)) >= len(paths), "the requests arrive")
                subprocess.run([program("logrotate"), "--force", "--state", home / "state", config], check=True)
                if number == 1:
                    follower.kill()
                    daemon.kill()
                    follower = daemon.start(*words)
                    daemon.serve()
            send_requests()
            until(lambda: len(requests_in(daemon)) >= len(paths), "the requests arrive")
        finally:
            nginx.terminate()

    follower.kill()
    daemon.run("append", "web", logs, "--resume", "--filename", "file")
    rows = requests_in(daemon)
    assert sorted(str(row["path"]) for row in rows) == sorted(paths)
    assert {row["status"] for row in rows} == {204}
    assert all(str(row["file"]).startswith(f"{logs}/access.log") for row in rows)
