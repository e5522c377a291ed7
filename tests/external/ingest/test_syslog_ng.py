"""syslog-ng as a producer."""

import json
import os
import shutil
import subprocess

import pytest

from hold import until
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures


@pytest.mark.parametrize("batches", ["", "batch-lines(50) batch-timeout(100)"])
def test_syslog_ng_delivers_each_event_as_a_record(daemon: Daemon, batches: str) -> None:
    # Its Debian package replaces the logger of the machine, so the tests do not install it.
    program = shutil.which("syslog-ng", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("syslog-ng is not installed: apt-get install syslog-ng-core syslog-ng-mod-http")
    events = daemon.file("events.log", b"".join(b'event "%d"\n' % number for number in range(120)))
    settings = f"""@version: 3.38
        log {{
            source {{ file("{events}" flags(no-parse)); }};
            destination {{ http(url("http://{daemon.address}/v1/streams/syslog/records") {batches} body("$(format-json message=$MESSAGE)")); }};
        }};"""
    own = [f"--{name}={daemon.place / name}" for name in ("persist-file", "pidfile", "control")]
    with subprocess.Popen([program, "--foreground", "--no-caps", "-f", daemon.file("syslog-ng.conf", settings.encode()), *own]) as shipper:
        try:
            until(lambda: len(daemon.records("syslog")) >= 120, "all events have come")
        finally:
            shipper.kill()
    assert [json.loads(record) for record in daemon.records("syslog")] == [{"message": f'event "{number}"'} for number in range(120)]
