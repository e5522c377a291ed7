"""The manual's alert rules, with Debian's Alertmanager and a webhook."""

import contextlib
import http.server
import json
import queue
import re
import signal
import subprocess
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from daemons import HELD, Member, three_members  # noqa: F401 - a fixture
from hold import WAIT_SECONDS_MAX, until
from manual import examples
from postgres_server import UNPACKED
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

RECEIVER = "http://127.0.0.1:8060"
ALERTMANAGER = "http://127.0.0.1:9093"

Messages = dict[str, queue.Queue[Any]]


@pytest.fixture
def messages(idle: Daemon) -> Iterator[Messages]:
    with receiver() as received:
        yield received


@contextlib.contextmanager
def receiver() -> Iterator[Messages]:
    """Gives what is posted to each path."""
    received: Messages = {"/chat": queue.Queue(), "/pager": queue.Queue()}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received[self.path].put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 8060), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield received
        server.shutdown()


def start_alertmanager(idle: Daemon) -> None:
    route = {"receiver": "pager", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s"}
    settings = {"route": route, "receivers": [{"name": "pager", "webhook_configs": [{"url": f"{RECEIVER}/pager"}]}]}
    options = ["--config.file", idle.file("alertmanager.yml", json.dumps(settings).encode()), "--storage.path", idle.place / "alertmanager"]
    options += ["--cluster.listen-address=", "--web.listen-address", ALERTMANAGER.removeprefix("http://")]
    # Debian's build reads its templates from a fixed path.
    script = 'mount --bind "$0/usr/share" /usr/share && exec "$0/usr/bin/prometheus-alertmanager" "$@"'
    idle.commands.append(subprocess.Popen(["unshare", "--mount", "sh", "-c", script, UNPACKED, *map(str, options)], env=idle.environment))


def rule_of_the_manual(name: str, window: str) -> bytes:
    """Returns a rule with its window of minutes replaced, so that a test need not wait for them."""
    [rule] = re.findall(rf"^\[alerts\.{name}\]\n.*?^webhook", examples("docs/alerts.md")[0].code, re.DOTALL | re.MULTILINE)
    rule = re.sub(r"\d+ MINUTE", window, rule.replace('every = "1m"\n', ""))
    return f'{rule} = "{RECEIVER}/chat"\nevery = "1s"\n'.encode()


def log(idle: Daemon, severity: int, body: str) -> None:
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "cart"}}]}
    logs = {"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": [{"severityNumber": severity, "body": {"stringValue": body}}]}]}]}
    idle.ask("/v1/logs", 200, "POST", json.dumps(logs).encode(), **{"Content-Type": "application/json"})


def serve_with_logs(idle: Daemon) -> None:
    idle.serve("--config", idle.file("loghold.toml", b""))
    log(idle, 9, "started")


def reload(idle: Daemon, settings: bytes) -> None:
    assert idle.process
    idle.file("loghold.toml", settings)
    idle.process.send_signal(signal.SIGHUP)


def conditions(idle: Daemon) -> list[str]:
    return [condition["code"] for condition in idle.ask("/v1/status")["troubles"]]


def test_alertmanager_and_a_webhook_each_see_one_alert_fire_and_resolve(idle: Daemon, messages: Messages) -> None:
    serve_with_logs(idle)
    top = f'alertmanager = "{ALERTMANAGER}"\n'.encode()
    reload(idle, top + rule_of_the_manual("errors", "5 MINUTE"))
    until(lambda: conditions(idle) == ["alert_delivery_failing"], "the missing Alertmanager is noticed")
    log(idle, 17, "no response from the bank")
    assert "service_name=cart, value 1: no response from the bank" in messages["/chat"].get(timeout=WAIT_SECONDS_MAX)["text"]

    start_alertmanager(idle)
    [alert] = messages["/pager"].get(timeout=WAIT_SECONDS_MAX)["alerts"]
    assert (alert["status"], alert["labels"]) == ("firing", {"alertname": "errors", "service_name": "cart"})
    assert alert["annotations"] == {"value": "1", "summary": "no response from the bank"}
    assert alert["generatorURL"].startswith("http://127.0.0.1:9700/#/streams/otel_logs?sql=SELECT")
    log(idle, 17, "again")
    until(lambda: idle.ask("/v1/overview")["alerts"][0]["firing"][0]["value"] == "2", "the rule has run again")

    reload(idle, top + rule_of_the_manual("errors", "1 SECOND"))
    assert [received.get(timeout=WAIT_SECONDS_MAX)["status"] for received in messages.values()] == ["resolved", "resolved"]
    assert conditions(idle) == [] and all(received.empty() for received in messages.values())


def test_a_silent_service_fires_until_it_logs_again(idle: Daemon, messages: Messages) -> None:
    serve_with_logs(idle)
    reload(idle, rule_of_the_manual("silence", "3 SECOND"))
    assert "service_name=cart: no logs since 2" in messages["/chat"].get(timeout=WAIT_SECONDS_MAX)["text"]

    def logs_until_resolved() -> Any:
        log(idle, 9, "back")
        with contextlib.suppress(queue.Empty):
            return messages["/chat"].get(timeout=0.5)

    assert until(logs_until_resolved, "a second message")["status"] == "resolved"


def test_only_the_owner_evaluates_and_its_successor_goes_on(members: list[Member]) -> None:
    owner, standby, _ = members
    with receiver() as received:
        for member, path in ((owner, "chat"), (standby, "pager")):
            rule = f'[alerts.rows]\nevery = "1s"\nsql = "SELECT n FROM a"\nwebhook = "{RECEIVER}/{path}"\n'
            member.join(*HELD, "--config", member.file("loghold.toml", rule.encode() if member is standby else b""))
            member.post("a", b'{"n":1}')
            if member is owner:
                reload(member, rule.encode())
        assert received["/chat"].get(timeout=WAIT_SECONDS_MAX)["labels"] == {"n": "1"}
        evaluated = owner.ask("/v1/overview")["alerts"][0]["evaluated_unix_ms"]
        until(lambda: standby.ask("/v1/overview")["alerts"][0]["evaluated_unix_ms"] > evaluated + 1000, "the rule has run again")
        assert received["/pager"].empty()
        owner.stop()
        message = received["/pager"].get(timeout=WAIT_SECONDS_MAX)
        assert (message["status"], message["labels"]) == ("firing", {"n": "1"}) and received["/chat"].empty()
