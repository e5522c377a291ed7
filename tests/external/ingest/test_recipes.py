"""The manual's recipes for senders deliver each event once, through a restart and a full disk."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest as Logs

from file_systems import mounted
from hold import until
from manual import ROOT
from otlp_client import post
from stream_daemon import ADDRESS, Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import troubles

# Of a disk of 2 GiB. So it is full after 148 MiB, and the server reports that 13 MiB earlier.
KEEP_FREE_MIB = 1900
# The wait is short, so that each sender also meets the rejection that follows it.
OPTIONS = ("--append-wait", "100ms", "--keep-free", f"{KEEP_FREE_MIB}MiB")
BATCH = 10


class Sender(NamedTuple):
    """A command that sends the words of its input, or the lines of the file `events.log`."""

    words: list[str]
    stream: str
    variables: dict[str, str] = {}  # noqa: RUF012 - nothing changes it
    port: int = 9700


def recipe(marker: str) -> str:
    (fence,) = [text for text in re.findall(r"^```\w*\n(.*?)^```$", (ROOT / "docs/sending.md").read_text(), re.DOTALL | re.MULTILINE) if marker in text]
    return str(fence)


def rsyslog(daemon: Daemon, module: str, port: int) -> Sender:
    program = pathlib.Path(shutil.which("rsyslogd") or "rsyslogd is not on PATH")
    (modules,) = program.parents[1].glob("lib/*/rsyslog")
    settings = f"""global(workDirectory="{daemon.place}") module(load="imfile")
        input(type="imfile" file="{daemon.place}/events.log" tag="app")
        {recipe(module)}"""
    words = [str(program), "-n", "-M", str(modules), "-i", "NONE", "-f", str(daemon.file("rsyslog.conf", settings.encode()))]
    return Sender(words, "syslog", {"LD_LIBRARY_PATH": str(modules.parent)}, port)


def syslog_ng(daemon: Daemon) -> Sender:
    program = shutil.which("syslog-ng", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("syslog-ng is not installed: apt-get install syslog-ng-core syslog-ng-mod-http")
    settings = f"""@version: 3.38
        log {{ source {{ file("{daemon.place}/events.log" flags(no-parse) follow-freq(0.1)); }}; {recipe("format-json")} }};"""
    own = [f"--{name}={daemon.place / name}" for name in ("persist-file", "pidfile", "control")]
    return Sender([program, "--foreground", "--no-caps", "-f", str(daemon.file("syslog-ng.conf", settings.encode())), *own], "syslog")


def node(code: str, send: str) -> Sender:
    loop = f'require("readline").createInterface({{ input: process.stdin }}).on("line", (line) => line.split(" ").forEach((message) => {send}));'
    return Sender(["node", "-e", code + loop], "app", {"NODE_PATH": str(pathlib.Path(shutil.which("biome") or "biome is not on PATH").parents[1])})


def python(code: str, send: str, stream: str) -> Sender:
    program = f"import sys\n{code}\nfor line in sys.stdin:\n    messages = line.split()\n    {send}"
    return Sender([sys.executable, "-c", program], stream, {"PYTHONPATH": str(ROOT / "packaging/python")})


def replayed(shipper: str, stream: str) -> Sender:
    return Sender([sys.executable, str(pathlib.Path(__file__).parent.with_name("replayed_shippers.py")), shipper], stream)


OTLP_SDK = f"""
from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
logs = LoggerProvider()
logs.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter("http://{ADDRESS}/v1/logs", timeout=60), schedule_delay_millis=50))
"""

SENDERS: dict[str, Callable[[Daemon], Sender]] = {
    "loghold append": lambda daemon: Sender([str(daemon.binary), "append", "app", "--format", "lines"], "app"),
    "python": lambda _: python("import loghold", "loghold.Client().stream('app').extend({'message': each} for each in messages)", "app"),
    "syslog-ng": syslog_ng,
    "omelasticsearch": lambda daemon: rsyslog(daemon, "omelasticsearch", 9700),
    "omkafka": lambda daemon: rsyslog(daemon, "omkafka", 9092),
    "elasticsearch-py": lambda _: python(recipe("import Elasticsearch"), "[client.index(index='app', document={'message': each}) for each in messages]", "app"),
    "pino-elasticsearch": lambda _: node(recipe("pino-elasticsearch"), 'destination.write(JSON.stringify({ message }) + "\\n")'),
    "opentelemetry-sdk": lambda _: python(OTLP_SDK, "[logs.get_logger('app').emit(body=each) for each in messages]", "otel_logs"),
    "vector, replayed": lambda _: replayed("vector", "logs"),
    "fluent-bit, replayed": lambda _: replayed("fluent_bit", "app"),
    "fluentd, replayed": lambda _: replayed("fluentd", "app"),
    "logstash, replayed": lambda _: replayed("logstash", "app"),
    "collector, replayed": lambda _: replayed("collector", "otel_logs"),
}


@pytest.fixture
def small_disk(idle: Daemon) -> Iterator[Daemon]:
    (idle.place / "disk").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=2g", "tmpfs", str(idle.place / "disk")):
        try:
            idle.serve(*OPTIONS, directory="disk/data")
            yield idle
        finally:
            idle.kill()


@contextlib.contextmanager
def filled(daemon: Daemon, available_mib: int) -> Iterator[None]:
    """Takes all but so much of the space that appends may use."""
    filler, free = daemon.place / "disk/filler", shutil.disk_usage(daemon.place / "disk").free
    with filler.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, free - ((KEEP_FREE_MIB + available_mib) << 20))
    until(lambda: "log_full" in troubles(daemon), "the disk is full")
    yield
    filler.unlink()


def rejections(daemon: Daemon) -> float:
    return sum(value for (name, *_), value in daemon.metrics().items() if name == "loghold_refused_appends_total")


def delivered(daemon: Daemon, stream: str) -> list[int]:
    """A record of rsyslog can have its message twice."""
    return sorted(int(found[1]) for record in daemon.records(stream) if (found := re.search(rb"event-(\d+)", record)))


@pytest.mark.waits
@pytest.mark.parametrize("name", SENDERS)
def test_a_recipe_delivers_each_event_once(small_disk: Daemon, name: str) -> None:
    daemon, events = small_disk, small_disk.file("events.log", b"")
    sender = SENDERS[name](daemon)
    process = subprocess.Popen(sender.words, stdin=subprocess.PIPE, env=daemon.environment | sender.variables, bufsize=0)

    def send(batch: int) -> None:
        messages = [f"event-{number}" for number in range(batch * BATCH, (batch + 1) * BATCH)]
        with events.open("a") as file:
            file.write("\n".join(messages) + "\n")
        assert process.stdin
        process.stdin.write((("\n" if name == "loghold append" else " ").join(messages) + "\n").encode())

    def expect(batches: int) -> None:
        expected = list(range(batches * BATCH))
        until(lambda: set(delivered(daemon, sender.stream)) == set(expected), f"{batches} batches have arrived", 60)
        # While the broker is away, omkafka both queues a message and reports its failure, so rsyslog repeats it.
        assert name == "omkafka" or delivered(daemon, sender.stream) == expected

    try:
        send(0)
        expect(1)
        assert daemon.process
        daemon.process.terminate()
        daemon.process.wait(60)
        daemon.kill()
        # The server starts again only after the sender has failed to reach it.
        with socket.create_server(("127.0.0.1", sender.port)) as absent:
            absent.settimeout(60)
            send(1)
            absent.accept()[0].close()
        daemon.serve(*OPTIONS, directory="disk/data")
        expect(2)
        with filled(daemon, available_mib=-50):
            until(lambda: daemon.open("/v1/streams/probe/records", "POST", b"{}").status == 503, "the server has seen the whole filler")
            before = rejections(daemon)
            send(2)
            until(lambda: rejections(daemon) > before, "the sender is rejected", 60)
        expect(3)
    finally:
        with process:
            process.kill()


def test_the_recipe_for_winston_reports_no_error(idle: Daemon) -> None:
    idle.serve()
    report = 'transport.on("warn", (error) => console.log(error.message));'
    sender = node(recipe("winston") + report, 'transport.log({ level: "info", message }, () => {})')
    done = subprocess.run(sender.words, input=b"event-0\n", capture_output=True, env=idle.environment | sender.variables, timeout=60, check=True)
    assert (done.stdout, delivered(idle, "app")) == (b"", [0])


def test_the_collectors_retry_after_a_disk_that_filled_up_between_pieces_adds_only_the_rest(small_disk: Daemon) -> None:
    resource = {"attributes": [{"key": "process.command_line", "value": {"string_value": "c" * 2500}}]}
    records = [{"body": {"string_value": f"event-{number}"}} for number in range(8192)]
    resources: list[Any] = [{"resource": resource, "scope_logs": [{"log_records": records}]}]
    body = Logs(resource_logs=resources).SerializeToString()
    with filled(small_disk, available_mib=11):
        for _ in range(2):
            post(small_disk, "/v1/logs", body, 503)
        assert 0 < small_disk.ask("/v1/streams/otel_logs")["next"] - 1 < 8192
    until(lambda: "log_full" not in troubles(small_disk), "the disk has space again")
    post(small_disk, "/v1/logs", body)
    bodies = [json.loads(record)["body"] for record in small_disk.records("otel_logs")]
    assert bodies == [f"event-{number}" for number in range(8192)]
