"""The daemon notices work that stands still, whatever the cause, and stops and reloads without waiting for it."""

import http.client
import pathlib
import signal
import time

import pytest

from hold import until
from own_network import network  # noqa: F401 - a fixture
from streaming import Streaming, streaming  # noqa: F401 - a fixture

TEN = [{"n": n} for n in range(10)]


@pytest.mark.prove(part="timers")
def test_a_sealer_whose_writes_fail_is_told_until_they_succeed_and_an_idle_one_asks_nothing(stream: Streaming) -> None:
    bucket = stream.in_bucket(records=10)
    stream.seal_here()
    stream.serve()
    bucket.mode = "no writes"
    stream.post(*TEN)
    stream.expect("sealer_stuck")
    assert stream.rows("d.t") == 10
    bucket.mode = "open"
    stream.expect()
    until(lambda: stream.operator.metrics()["loghold_sealer_lag", "d"] == 0, "it has sealed")
    before = bucket.asked("manifests")
    for record in TEN[:9]:
        stream.post(record)
        stream.operator.metrics()
    assert bucket.asked("manifests") - before < 9, "it asks the store after each append"


@pytest.mark.alone
def test_a_silent_store_is_told_and_delays_neither_a_reload_nor_a_stop(stream: Streaming) -> None:
    bucket = stream.in_bucket(records=10)
    stream.seal_here()
    stream.config.write_text(stream.config.read_text() + f'[[apply]]\nfrom = "s3://bucket/{stream.place.name}"\n')
    stream.serve("--allow-private")
    assert stream.rows("d.t") == 0
    bucket.mode = "silent"
    stream.post(*TEN)
    stream.expect("bucket_away", "follower_stuck", "sealer_stuck")
    stream.config.write_text('cache-size = "2GiB"\n' + stream.config.read_text())
    stream.serving.running.signal(signal.SIGHUP)
    until(lambda: stream.operator.ask("/v1/overview")["cache"]["held_bytes_max"] == 2 << 30, "the reload", 5)
    stream.post(*TEN)
    assert stream.rows("d.t") == 20
    began = time.monotonic()
    stream.stop()
    assert time.monotonic() - began < 10


@pytest.mark.waits
def test_keys_that_are_revoked_after_the_start_are_told(stream: Streaming) -> None:
    bucket = stream.in_bucket()
    stream.serve_alone("--bucket", "bucket")
    until(lambda: bucket.paths, "the bucket was asked once")
    bucket.mode = "403"
    stream.expect("bucket_refuses")
    bucket.mode = "open"
    stream.expect()


@pytest.mark.prove(part="timers")
def test_rejected_records_missing_files_and_a_pile_without_a_sealer_are_told_without_a_query(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.serve()
    stream.post(*TEN)
    stream.expect("records_unsealed")
    stream.seal()
    stream.expect()
    [file] = stream.store.glob("chunks/*/t.parquet")
    file.rename(stream.place / "away")
    stream.expect("files_missing")
    (stream.place / "away").rename(file)
    stream.post({"n": {"was": "a number"}})
    stream.expect("records_rejected")
    assert stream.operator.metrics()["loghold_records_rejected", "d"] == 1
    assert "_rejected" in stream.hold.run("status", "--check", code=1).stdout
    stream.hold.run("status")


@pytest.mark.waits
def test_a_consumer_that_keeps_old_records_and_a_relay_that_is_dead_are_named(stream: Streaming) -> None:
    # A relay is a consumer from its start on, also if it reaches no server.
    relay = stream.hold.start("log", "--log", stream.log, "relay", "--nats", "nats://127.0.0.1:1", "--stream", "orders")
    until(lambda: stream.hold.run("log", "--log", stream.log, "consumers", "-o", "json").json(), "the relay is a consumer")
    relay.kill()
    stream.serve_alone("--log", stream.log, "--keep", "1s")
    stream.operator.open("/v1/log/records?consumer=looks", "HEAD").read()
    stream.operator.ask("/v1/log/records?consumer=left")
    stream.post(*TEN)
    stream.expect("consumer_stuck", "relay_stuck")
    told = " ".join(one["what"] for one in stream.operator.ask("/v1/status")["troubles"])
    assert "left" in told and "looks" not in told and "new consumer left" in stream.said()


def test_a_log_that_is_away_makes_the_daemon_not_ready(stream: Streaming) -> None:
    stream.serve_alone("--log", stream.log)
    stream.log.rename(stream.place / "elsewhere")
    stream.expect("log_away")
    assert "log_away" in stream.operator.ask("/readyz", 503)


def test_a_reload_keeps_connections_keys_and_rules_and_the_last_of_several_counts(stream: Streaming) -> None:
    stream.write_plan()
    stream.seal_here()
    stream.serve()
    first = stream.post({"n": 0}, Idempotency_Key="first")
    for n in range(1100):
        stream.operator.ask("/v1/log/records?durability=os", 201, "POST", '{"n":1}', Idempotency_Key=str(n))
    stream.operator.ask("/v1/log/keep?keep=7d", method="PUT")
    slow = http.client.HTTPConnection(stream.operator.address, timeout=30)
    slow.putrequest("POST", "/v1/log/records")
    slow.putheader("Content-Length", "7")
    slow.endheaders(b'{"n"')
    for size in (1, 2, 3):
        stream.seal_here(f'cache-size = "{size}GiB"')
        stream.serving.running.signal(signal.SIGHUP)
    until(lambda: stream.operator.ask("/v1/overview")["cache"]["held_bytes_max"] == 3 << 30, "the last reload", 5)
    slow.send(b":2}")
    assert slow.getresponse().status == 201
    assert stream.post({"n": 0}, Idempotency_Key="first") == first
    assert stream.operator.ask("/v1/log")["keep"] == ["7d"]
    stream.plan.write_text("a mistake")
    stream.serving.running.signal(signal.SIGHUP)
    stream.expect("settings_refused")
    assert stream.rows("d.t") == 1102


@pytest.mark.waits
@pytest.mark.parametrize("is_reloaded", [True, False])
def test_a_mended_plan_reaches_the_sealer_and_the_tables(stream: Streaming, is_reloaded: bool) -> None:
    stream.write_plan(numbering="{ field = 'n' }", records=3)
    stream.seal_here()
    stream.serve()
    stream.post(*({"n": n} for n in (1, 2, 1, 3, 4, 5)))
    stream.expect("job_failing", "records_rejected")
    stream.write_plan(numbering="{ field = 'n' }\nlate = 'reject'", records=3)
    if is_reloaded:
        stream.serving.running.signal(signal.SIGHUP)
    stream.expect("records_rejected")
    assert list(stream.store.glob("chunks/*/_rejected.parquet"))
    assert (stream.rows("d.t"), stream.rows("d._rejected")) == (5, 1)


def test_records_from_a_clock_that_was_a_year_ahead_are_sealed_by_age(stream: Streaming) -> None:
    [library] = pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    right = stream.hold.environment
    stream.hold.environment = right | {"LD_PRELOAD": str(library), "FAKETIME": "+365d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    stream.append(*TEN)
    stream.hold.environment = right
    stream.write_plan(records='1000, age = "1s"')
    stream.seal_here()
    stream.serve()
    until(lambda: list(stream.store.glob("manifests/*.json")), "the records are sealed", 15)
    stream.expect()


def test_a_reload_refuses_a_plan_that_does_not_fit_its_store(stream: Streaming) -> None:
    stream.write_plan(records=10)
    stream.seal_here()
    stream.serve()
    stream.post(*TEN, *TEN[:5])
    until(lambda: stream.operator.metrics()["loghold_sealer_lag", "d"] == 5, "a chunk is sealed")
    right = stream.plan.read_text()
    for count, (old, new) in enumerate([('type = "i64"', 'type = "utf8"'), ('"d"', '"e"'), ("/store", "/stoer")], 1):
        stream.plan.write_text(right.replace(old, new))
        stream.serving.running.signal(signal.SIGHUP)
        until(lambda count=count: stream.said().count("reload failed") == count, f"{new} is refused")
        assert stream.rows("d.t") == 15
    stream.expect("settings_refused")
    # After a start with the wrong name, the right one must not answer without the unsealed records.
    stream.stop()
    stream.plan.write_text(right.replace('"d"', '"e"'))
    stream.serve("--bucket", f"all={stream.store}")
    assert not stream.has("d.t") and not stream.has("e.t")


@pytest.mark.alone
def test_a_load_fails_soon_if_the_store_has_been_silent_since_the_start(stream: Streaming) -> None:
    stream.in_bucket().mode = "silent"
    stream.serve()
    began = time.monotonic()
    assert not stream.has("d.t") and time.monotonic() - began < 20
    stream.expect("bucket_away", "table_failing")
