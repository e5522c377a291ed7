"""Tests outages around `serve`. Each appears in its status, in the metrics and in `loghold status`, and
disappears when it is over."""

import contextlib
import signal
import subprocess
import urllib.request

import pytest

from chunks_page import browser, opened
from file_systems import loop_file_system
from hold import Hold, until
from log_program import LogProgram
from serving import PLAN, Operator, Serving, expect

__all__ = ["browser"]


@pytest.fixture
def served(binary, place, browser):
    """Gives a function that starts a daemon with a log, and opens its page."""
    running = []

    def start(log, *words):
        hold = Hold(binary, place / "data")
        running.append(Serving(hold, None, "--http", "0", "--log", log, *words))
        operator = Operator(running[-1])
        operator.page = opened(browser, running[-1])
        return hold, operator

    yield start
    for serving in running:
        serving.stop()


@pytest.fixture
def disk(place):
    """Gives a disk that outlives the daemon, which has open files on it."""
    (place / "disk").mkdir()
    made = loop_file_system(place / "disk", "ext4", 64 << 20)
    yield made
    made.close()


def test_a_log_without_room_is_told_until_there_is_some(disk, served, binary):
    log = LogProgram(binary, disk.mount_point / "log")
    log.run("init", "--max-size-data-file", 1 << 20)
    hold, operator = served(log.directory)
    expect(hold, operator)
    filler = disk.mount_point / "filler"
    with open(filler, "wb", buffering=0) as file, contextlib.suppress(OSError):
        while file.write(b"x" * 65536):
            pass
    appended = 0
    while operator.open("/v1/log/records", "POST", b"y" * 500_000).status == 201:
        appended += 1
    expect(hold, operator, "log_full")
    assert operator.metrics()[("loghold_log_records_total",)] == appended, "what was refused was not appended"
    filler.unlink()
    expect(hold, operator)
    assert operator.open("/v1/log/records", "POST", b"there is room").status == 201
    expect(hold, operator)


def test_a_log_that_is_away_is_told_until_it_is_back(served, binary, place):
    log = LogProgram(binary, place / "log")
    log.append([b"one"], "--create")
    hold, operator = served(log.directory)
    log.directory.rename(place / "elsewhere")
    expect(hold, operator, "log_away")
    (place / "elsewhere").rename(log.directory)
    expect(hold, operator)


def test_a_sealer_that_ends_is_told_until_it_runs(served, binary, place):
    log = LogProgram(binary, place / "log")
    log.append([b'{"n": 1}'] * 1200, "--create")
    settings = place / "settings.toml"
    settings.write_text(f'[[seal]]\nplan = "{place}/plan.toml"\nlog = "{log.directory}"\n')
    hold, operator = served(log.directory, "--config", settings)
    expect(hold, operator, "job_failing")
    (place / "store").mkdir()
    (place / "plan.toml").write_text(PLAN.format(store=place / "store"))
    expect(hold, operator)
    until(lambda: list((place / "store/manifests").glob("*.json")), "it seals")


def test_a_certificate_that_ends_soon_is_named_until_it_is_renewed(binary, place):
    certificate, key = place / "cert.pem", place / "key.pem"

    def make(days):
        words = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-days", str(days)]
        subprocess.run([*words, "-subj", "/CN=localhost", "-keyout", key, "-out", certificate], check=True, capture_output=True)

    make(3)
    (place / "here").mkdir()
    hold = Hold(binary, place / "data")
    serving = Serving(hold, None, "--bucket", f"here={place}/here", "--tls-cert", certificate, "--tls-key", key)

    def told():
        return [(one["code"], one["severity"]) for one in hold.run("status", "-o", "json").json()["troubles"]]

    try:
        assert told() == [("certificate_ends", "ticket")]
        make(300)
        serving.running.signal(signal.SIGHUP)
        until(lambda: told() == [], "the new one is good for long")
    finally:
        serving.stop()


def test_a_command_beside_serve_asks_the_store_that_its_shell_names_or_says_why_not(moto, binary, place):
    """`serve` runs the command, with its own variables."""
    hold = Hold(binary, place / "data")
    serving = Serving(hold, moto, "--http", "0")
    try:
        own = Hold(binary, place / "data", dict(moto.variables()))
        own.run("apply", "--from", "s3://store/x", "--blocks", "0..", code=None)
        other = Hold(binary, place / "data", dict(moto.variables()) | {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"})
        refused = other.run("apply", "--from", "s3://store/x", "--blocks", "0..", code=2)
        assert "AWS_ENDPOINT_URL" in refused.stderr, refused
        assert "--limit-rate" in own.run("--limit-rate", "1MiB/s", "chunk", "ls").stderr
        named = Hold(binary, place / "data", {"LOGHOLD_FLEET": f"file://{place}/store"})
        assert "required" not in named.run("fleet", "status", code=None).stderr
    finally:
        serving.stop()


def test_a_bucket_without_its_directory_is_told_and_keeps_no_other_from_being_served(binary, place, browser):
    (place / "here").mkdir()
    (place / "here/a").write_text("sound")
    hold = Hold(binary, place / "data")
    serving = Serving(hold, None, "--http", "0", "--bucket", f"gone={place}/gone", "--bucket", f"here={place}/here")
    operator = Operator(serving)
    operator.page = opened(browser, serving)
    expect(hold, operator, "bucket_refuses")
    with urllib.request.urlopen(f"http://{serving.address}/here/a") as answer:
        assert answer.read() == b"sound"
    assert serving.stop().code == 0


def test_a_store_that_is_mounted_after_the_start_is_followed(binary, place):
    log = LogProgram(binary, place / "log")
    log.append([b'{"n": 1}'] * 1200, "--create")
    (place / "plan.toml").write_text(PLAN.format(store=place / "disk"))
    hold = Hold(binary, place / "data")
    hold.run("seal", "--log", log.directory, "--plan", place / "plan.toml", "--end")
    (place / "mount point").mkdir()
    following = hold.start("apply", "--from", f"file://{place}/mount%20point", "--blocks", "0..", "--follow")
    until(lambda: "nothing is sealed" in "".join(following._errors), "it waits")
    (place / "mount point").rmdir()
    (place / "disk").rename(place / "mount point")
    until(lambda: len(Hold(binary, place / "data").ready()) >= 2, "the chunks are here")
    following.signal(signal.SIGTERM)
    following.ended(None)
