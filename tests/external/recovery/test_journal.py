"""A machine dies with its disk: the journal in the bucket has its streams, and another daemon goes on."""

import concurrent.futures
import contextlib
import http.client
import json
import pathlib
import random
import shutil
import signal
import ssl
import subprocess
import threading
import time
import typing

import pytest
from confluent_kafka import Producer
from kafka.protocol.old.commit import OffsetCommitRequest, OffsetFetchRequest

import otlp_client
from daemons import HELD, Member, by_sql, three_members  # noqa: F401 - a fixture
from hold import until
from journal_objects import unpacked
from kafka_requests import ask_broker, error_codes
from own_network import apart
from servers import Process
from spoiled_bucket import AWAY
from stream_steps import FIXTURES, column, sealed, send, troubles
from table_reader import read_column


def rows_at(member: Member, table: str, name: str = "n") -> list[typing.Any]:
    """Reads a table at the port of this very daemon."""
    with apart() as reader:
        return reader.submit(read_column, member.environment, f"http://127.0.0.1:{member.engines}", table, name).result(60)


def journal(member: Member) -> dict[str, bytes]:
    return {name: body for name, body in member.way.minio.objects().items() if "/_journal/" in name or "/_logs/" in name}


def in_journal(member: Member) -> bytes:
    return b"".join(map(unpacked, journal(member).values()))


def fill(member: Member) -> None:
    """Makes a change of each kind."""
    member.ask("/v1/streams/orders/pins?column=n&type=double", method="PUT")
    send(member, "orders", 1, 2)
    member.post("orders", b'{"n":3}', Idempotency_Key="third")
    member.ask("/v1/streams/orders/consumers/mailer?position=2", method="PUT")
    member.ask("/v1/streams/orders/consumers/gone?position=1", method="PUT")
    member.ask("/v1/streams/orders/consumers/gone", method="DELETE")
    send(member, "removed", 1)
    member.ask("/v1/streams/removed", method="DELETE")
    member.ask("/v1/streams/orders?keep=30d", method="PATCH")
    assert error_codes(ask_broker(OffsetCommitRequest[2]("g", -1, "", -1, [("orders", [(0, 1, "")])]))) == [0]


def expect_filled(member: Member) -> None:
    assert [row["name"] for row in member.ask("/v1/streams")["streams"]] == ["orders"]
    assert member.post("orders", b'{"n":3}', Idempotency_Key="third")["first"] == 3
    assert send(member, "orders", 4)["first"] == 4
    assert [repr(value) for value in column(member, "default.orders", "n")] == ["1.0", "2.0", "3.0", "4.0"]
    assert by_sql(member, "SELECT list(n ORDER BY _record) AS n FROM orders") == [{"n": [1, 2, 3, 4]}]
    shown = member.ask("/v1/streams/orders")
    assert {one["name"]: one["position"] for one in shown["consumers"] if one["name"] != "sealer"} == {"mailer": 2, "kafka.g": 1}
    assert shown["keep"] == ["30d"] and troubles(member) == []
    assert '"offset": 1,' in json.dumps(ask_broker(OffsetFetchRequest[1]("g", [("orders", [0])]))).replace("committed_", "")


def test_after_a_clean_stop_an_empty_directory_goes_on_without_an_option(members: list[Member]) -> None:
    first = members[0]
    first.join()
    fill(first)
    before = first.lines("orders")
    first.stop()
    first.lose()
    first.join()
    assert first.lines("orders") == before
    expect_filled(first)


@pytest.mark.waits
def test_after_a_lost_machine_an_empty_one_has_every_acknowledged_change(members: list[Member]) -> None:
    first = members[0]
    first.join(*HELD)
    assert send(first, "removed", 0)["durability"] == "bucket"
    fill(first)
    first.lose()
    first.join(*HELD)
    expect_filled(first)
    assert "erase" in first.ask("/v1/streams/orders/truncate?last=3", 400, "POST")["detail"]


def start_on(member: Member, fixture: str) -> None:
    for path in (path for path in (FIXTURES / fixture).rglob("*") if path.is_file()):
        member.way.minio.put("shared", f"tables/{path.relative_to(FIXTURES / fixture)}", path.read_bytes())
    member.join()


def test_a_stored_journal_opens_and_goes_on(members: list[Member]) -> None:
    start_on(members[0], "journal-1")
    expect_filled(members[0])


def test_a_stored_journal_with_lineage_opens_and_goes_on(members: list[Member]) -> None:
    start_on(members[0], "journal-1-lineage")
    expect_filled(members[0])


def test_a_stored_journal_with_compressed_extents_opens(members: list[Member]) -> None:
    start_on(members[0], "journal-1-packed")
    assert [line["text"] for line in members[0].lines("a")] == [json.dumps({"n": n, "text": "long " * 1000}) for n in (1, 2)]


def test_long_records_are_compressed_in_the_bucket_and_come_back_from_entries_and_parts(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    texts = [json.dumps({"n": n, "text": f"{n} is long " * 50_000}) for n in range(40)]
    for batch in (texts[:1], texts[1:20], texts[20:21]):
        first.post("a", "\n".join(batch).encode())
    # A removal forces a checkpoint.
    send(first, "removed", 1)
    first.ask("/v1/streams/removed", method="DELETE")
    for batch in (texts[21:39], texts[39:]):
        first.post("a", "\n".join(batch).encode())
    first.lose()
    assert sum(map(len, journal(first).values())) < sum(map(len, texts)) / 10
    second.join(*HELD, "--take-over")
    assert [line["text"] for line in second.lines("a")] == texts


def test_without_the_promise_a_death_needs_a_person_and_the_loser_keeps_its_records(members: list[Member]) -> None:
    first, second, _ = members
    first.join()
    send(first, "a", 1)
    until(lambda: any(b'{"n":1}' in body or b'{"n": 1}' in body for body in journal(first).values()), "the record is in the journal")
    until(lambda: first.ask("/v1/streams")["journal_behind_ms"] == 0, "the journal has it")
    first.way.fault = lambda *_: AWAY
    assert send(first, "a", 2)["first"] == 2
    first.kill()
    first.way.fault = lambda *_: None
    assert "--take-over" in second.run("serve", second.place / "data", *second.options(*HELD), code=8).stderr
    second.join("--take-over")
    assert send(second, "a", 3)["first"] == 2
    second.stop()
    assert "--take-over" in first.run("serve", first.place / "data", *first.options(), code=8).stderr
    first.join("--take-over")
    assert column(first, "default.a", "n") == [1, 3, 2] and "recovered 1 record" in first.said()


@pytest.mark.parametrize("ack", ["disk", "bucket"])
def test_a_log_that_the_disk_has_lost_or_damaged_comes_back_from_the_journal(members: list[Member], ack: str) -> None:
    first, harms = members[0], {"gone": None, "cut": lambda data: data[:100], "changed": lambda data: data.replace(b"precious", b"precioux"), "empty": None}
    first.join("--ack", ack)
    for stream in [*harms, "well"]:
        first.post(stream, b'{"n":1}\n{"n":2,"text":"precious"}')
    until(lambda: first.ask("/v1/streams")["journal_behind_ms"] == 0, "the journal has all")
    first.kill()
    shutil.rmtree(first.place / "data/streams/gone/log")
    for stream in ("cut", "changed", "empty"):
        file = first.place / f"data/streams/{stream}/log/0/data.0"
        file.write_bytes(harm(file.read_bytes())) if (harm := harms[stream]) else file.unlink()
    first.join("--ack", ack)
    assert "changed cut empty gone" in first.said() and "gone well" not in first.said()
    first.stop()
    first.lose()
    first.join("--ack", ack)
    for stream in harms:
        assert send(first, stream, 3)["first"] == 3 and column(first, f"default.{stream}", "n") == [1, 2, 3]


@pytest.mark.waits
def test_while_the_bucket_is_away_changes_are_refused_and_no_reader_sees_them(members: list[Member]) -> None:
    first = members[0]
    first.join(*HELD)
    send(first, "a", 1)
    assert column(first, "default.a", "n") == [1]
    first.way.fault = lambda *_: AWAY
    assert "may or may not have been applied" in first.post("a", b'{"n":2}', 503, Idempotency_Key="second")["detail"]
    assert "nothing was changed" in send(first, "a", 3, status=503)["detail"]
    assert [line["id"] for line in first.lines("a")] == [1] and column(first, "default.a", "n") == [1]
    assert "journal_behind" in troubles(first) and first.metrics()[("loghold_journal_behind_seconds",)] >= 10
    first.way.fault = lambda *_: None
    until(lambda: "journal_behind" not in troubles(first), "the bucket has caught up")
    assert first.post("a", b'{"n":2}', Idempotency_Key="second")["first"] == 2 and column(first, "default.a", "n") == [1, 2]


def test_a_standby_passes_everything_on_and_a_rolling_update_fails_no_request(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    second.join(*HELD, "--expire", "30d")
    assert second.role() == "standby" and "loghold_standby 1" in second.ask("/metrics") and "--expire 30d" in second.said()
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{second.kafka}"})
    producer.produce("a", b'{"n":0}')
    assert producer.flush(20) == 0 and rows_at(second, "default.a") == [0] and by_sql(second, "SELECT n FROM a") == [{"n": 0}]
    acknowledged, ending = [0], threading.Event()

    def keep_sending() -> None:
        while not ending.is_set():
            acknowledged.append(send(second, "a", len(acknowledged))["first"] - 1)

    with concurrent.futures.ThreadPoolExecutor() as threads:
        sending = threads.submit(keep_sending)
        until(lambda: len(acknowledged) > 3 or sending.done(), "appends are passed on")
        first.stop()
        count = len(acknowledged)
        until(lambda: len(acknowledged) > count + 3 or sending.done(), "appends go on")
        ending.set()
        sending.result()
    assert second.role() == "owner" and rows_at(second, "default.a") == acknowledged == list(range(len(acknowledged)))
    first.join(*HELD)
    assert first.role() == "standby" and not first.has_bytes(b'{"n":0}')


def test_many_senders_lose_no_request_at_a_standby_while_one_owner_after_another_stops(members: list[Member]) -> None:
    """Half of the senders close each connection, as nginx does, so the standby keeps making new ones to the owner."""
    owner, standby, _ = members
    acknowledged: list[int] = []

    def keep_sending(to: Member, ending: threading.Event, connection: str) -> None:
        while not ending.is_set():
            acknowledged.append(to.post("a", b'{"n":0}', Connection=connection)["first"])

    def until_more(sending: list[concurrent.futures.Future[None]]) -> None:
        count = len(acknowledged)
        until(lambda: len(acknowledged) > count + 50 or any(one.done() for one in sending), "appends go on")

    owner.join()
    for _ in range(4):
        standby.join()
        ending = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(8) as threads:
            sending = [threads.submit(keep_sending, standby, ending, connection) for connection in ["keep-alive", "close"] * 4]
            try:
                until_more(sending)
                owner.stop()
                until_more(sending)
            finally:
                ending.set()
            for one in sending:
                one.result()
        owner, standby = standby, owner
    assert [line["id"] for line in owner.lines("a")] == sorted(acknowledged)


def test_a_standby_that_stops_refuses_the_requests_that_it_holds(members: list[Member]) -> None:
    first, second, _ = members
    first.join()
    second.join()
    first.kill()
    until(lambda: "start this server with --take-over" in second.said(), "the standby misses its owner")
    with contextlib.closing(http.client.HTTPConnection(second.address, timeout=30)) as probe:
        probe.request("GET", "/livez", headers={"loghold-forwarded": "1"})
        assert probe.getresponse().will_close, "a proxy must not send a request after this probe"
    with contextlib.closing(http.client.HTTPConnection(second.address, timeout=30)) as held:
        held.request("POST", "/v1/streams/a/records", b'{"n":1}')
        # Connections are accepted in their order, so the standby has that one after this answer.
        assert second.ask("/livez") == "ok\n"
        second.stop()
        answer = held.getresponse()
        assert answer.status == 503 and b"cannot reach the owner" in answer.read()


def test_a_standby_that_stops_ends_the_answers_that_have_no_end_after_a_whole_item(members: list[Member]) -> None:
    first, second, _ = members
    first.join()
    second.join()
    # The records are longer than the pieces of an answer, and the buffers of the sockets cannot take all of them.
    first.post("long", (json.dumps({"text": "x" * 300_000}) + "\n").encode() * 40)
    send(first, "a", 1)
    lines, events = "application/x-ndjson", "text/event-stream"
    asked = [(f"streams/{name}/records?follow", kind) for name in ("a", "long") for kind in (lines, events)]
    answers = [second.open(f"/v1/{path}", Accept=kind) for path, kind in [*asked, ("streams/long/records", lines), ("events", events)]]
    begun = [answer.read(1) for answer in answers]
    assert second.process
    second.process.terminate()
    # An answer that is broken off raises an error here.
    *followed, whole, of_page = (own + answer.read() for own, answer in zip(begun, answers, strict=True))
    assert second.process.wait(15) == 0 and whole.count(b"\n") == 40 and of_page.endswith(b"\n\n")
    for text, (_, kind) in zip(followed, asked, strict=True):
        assert text.endswith(b"}\n\n" if kind == events else b"}\n")


@pytest.mark.waits
def test_a_stalled_owner_is_overtaken_acknowledges_nothing_more_and_stands_by(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD)
    second.join(*HELD)
    send(first, "a", 1)
    assert first.process
    first.process.send_signal(signal.SIGSTOP)
    late = http.client.HTTPConnection(first.address, timeout=30)
    late.request("POST", "/v1/streams/a/records", b'{"n":9}')
    second.until_role("owner")
    assert send(second, "a", 2)["first"] == 2
    first.process.send_signal(signal.SIGCONT)
    with contextlib.closing(late), contextlib.suppress(ConnectionError):
        assert late.getresponse().status == 503
    first.until_role("standby")
    assert send(first, "a", 3)["first"] == 3 and rows_at(first, "default.a") == [1, 2, 3]


def test_shippers_reach_the_owner_through_a_standby_and_their_columns_outlive_it(members: list[Member]) -> None:
    first, second, third = members
    first.join(*HELD)
    second.join(*HELD)
    body = otlp_client.spans(2, trace_state="x" * 100_000).SerializeToString()
    assert otlp_client.call(body, address=second.address) == otlp_client.post(second, "/v1/traces", body) == b""
    assert otlp_client.refusal(body[:-1], address=second.address)[0] == "INVALID_ARGUMENT"
    assert not second.ask("/a/_bulk", 200, "POST", b'{"index":{}}\n{"n":1}\n')["errors"]
    second.kill()
    first.kill()
    third.join(*HELD, "--take-over")
    assert rows_at(third, "default.a") == [1]
    assert third.ask("/v1/query", 200, "POST", "SELECT count(*) + count(links) AS n FROM otel_traces", Accept="text/csv").split() == ["n", "4"]


def test_a_standby_with_tls_knows_the_owner_by_its_claim_and_none_opens_a_door_that_it_guards(members: list[Member]) -> None:
    first, second, third = members

    def with_certificate(member: Member) -> tuple[object, ...]:
        key, certificate = member.place / "key.pem", member.place / "certificate.pem"
        words = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        subprocess.run([*words, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        return ("--tls-cert", certificate, "--tls-key", key)

    def status(member: Member, token: str) -> int:
        trust = ssl.create_default_context(cafile=member.place / "certificate.pem")
        with contextlib.closing(http.client.HTTPSConnection(member.address.replace("127.0.0.1", "localhost"), context=trust)) as connection:
            connection.request("POST", "/v1/streams/a/records", b"{}", {"Authorization": f"Bearer {token}"})
            return connection.getresponse().status

    tokens = ("--http-token", first.file("tokens", b"0123456789abcdef"))
    first.join(*HELD, *tokens, *with_certificate(first))
    second.join(*HELD, *tokens, *with_certificate(second))
    assert (status(second, "0123456789abcdef"), status(second, "fedcba9876543210")) == (201, 401)
    assert "used --http-token" in third.run("serve", third.place / "data", *third.options(*HELD), code=2).stderr
    assert "used --tls-cert" in third.run("serve", third.place / "data", *third.options(*HELD, *tokens), code=2).stderr
    third.join(*HELD, *tokens, *with_certificate(third), "--keys", third.file("keys", b"ann:secret"))
    assert "requires no access key" in third.said()


def broken_off(member: Member) -> bytes:
    with pytest.raises(http.client.IncompleteRead) as broken:
        member.open("/v1/streams/a/records").read()
    return broken.value.partial


def test_old_records_come_from_the_bucket_only_when_somebody_reads_them(members: list[Member]) -> None:
    first, second, _ = members
    first.join(*HELD, "--seal-after", "1ms")
    texts = [random.Random(number).randbytes(400_000).hex() for number in range(8)]
    for text in texts:
        first.post("a", json.dumps({"text": text}).encode())
    sealed(first)
    first.ask("/v1/streams/a/consumers/slow?position=0", method="PUT")
    # A removal forces a checkpoint.
    send(first, "removed", 1)
    first.ask("/v1/streams/removed", method="DELETE")
    first.stop()
    second.join(*HELD)
    assert second.ask("/v1/streams/a")["rows"] == 8 and not second.has_bytes(texts[0].encode())
    second.run("log", "--log", second.place / "data/streams/a/log", "check")
    second.run("backup", second.place / "data", second.place / "copy")
    assert second.run("log", "--log", second.place / "copy/streams/a/log", "read", "1", "-o", "raw").stdout.count(texts[0]) == 1
    second.way.fault = lambda _, path: AWAY if "_logs" in path else None
    assert b'"id"' not in broken_off(second) and troubles(second) == []
    second.way.fault = lambda *_: None
    [(name, body)] = [(name, body) for name, body in journal(second).items() if texts[0].encode() in body]
    second.way.minio.put("shared", name, body.replace(texts[0][:16].encode(), b"x" * 16))
    assert name.removeprefix("tables/").encode() in broken_off(second)
    until(lambda: "journal_damaged" in troubles(second), "the damage is reported")
    second.way.minio.put("shared", name, body)
    assert [json.loads(line["text"])["text"] for line in second.lines("a", "consumer=slow")] == texts
    until(lambda: "journal_damaged" not in troubles(second), "the damage is over")


@pytest.mark.parametrize(("ack", "copies"), [("disk", 1), ("bucket", 1), ("bucket", 1000)])
def test_an_erasure_and_a_removal_reach_the_journal(members: list[Member], ack: str, copies: int) -> None:
    first = members[0]
    first.join("--ack", ack, "--grace", "1s")
    for stream in ("people", "removed", "kept"):
        first.post(stream, json.dumps({"secret": f"of-{stream}" * copies}).encode())
    until(lambda: b"of-kept" * copies in in_journal(first), "the journal has all")
    assert b"of-people" * copies in in_journal(first)
    first.ask("/v1/streams/removed", method="DELETE")
    assert b"of-removed" not in in_journal(first)
    first.open("/v1/streams/people/erasures", "POST", b"[1]").read()
    until(lambda: first.ask("/v1/streams/people/erasures")["in_log"] == 0, "the record has left the log")
    left = in_journal(first)
    assert b"of-people" not in left and b"of-kept" * copies in left


def test_any_daemon_serves_the_fresh_tables_of_another_namespace_or_says_why_not(members: list[Member]) -> None:
    first, second, _ = members
    first.join("--namespace", "eu")
    second.join("--namespace", "us")
    for count in (1, 2):
        send(second, "orders", count)
        assert rows_at(first, "us.orders") == list(range(1, count + 1))
    assert f"query that server at 127.0.0.1:{second.address.rpartition(':')[2]}" in by_sql(first, "FROM us.orders", 400)["hint"]
    second.kill()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", first.engines)) as catalog:
        catalog.request("GET", "/v1/namespaces/us/tables/orders")
        answer = catalog.getresponse()
        assert answer.status == 503 and b"does not respond" in answer.read()
        catalog.request("GET", "/v1/namespaces/us/tables")
        assert catalog.getresponse().status == 200


BALANCER = """daemon off; master_process off; pid {home}/pid; events {{}}
http {{ access_log off; client_body_temp_path {home}/a; proxy_temp_path {home}/b; fastcgi_temp_path {home}/c; uwsgi_temp_path {home}/d; scgi_temp_path {home}/e;
  upstream all {{ server 127.0.0.1:9700 fail_timeout=1; server 127.0.0.1:9701 fail_timeout=1; server 127.0.0.1:9702 fail_timeout=1; }}
  server {{ listen 127.0.0.1:8080; location / {{ proxy_pass http://all; proxy_set_header Host $http_host; proxy_read_timeout 5; }} }} }}"""


@pytest.mark.prove(part="lost machines")
def test_three_daemons_take_each_record_once_through_fifty_faults(members: list[Member], place: pathlib.Path, dice: random.Random) -> None:
    ending, by_http, by_kafka, failures = threading.Event(), list[int](), list[int](), list[object]()

    def send_by_http(first: int) -> None:
        for number in range(first, 10**9, 4):
            status = None
            while status != 201:
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8080)) as connection, contextlib.suppress(OSError):
                    connection.request("POST", "/v1/streams/http/records", json.dumps({"n": number}), {"Idempotency-Key": str(number)})
                    status = connection.getresponse().status
                assert status in (None, 201, 502, 503, 504)
                time.sleep(0 if status == 201 else 0.1)
            by_http.append(number)
            if ending.is_set():
                return

    def send_by_kafka() -> None:
        settings = {"enable.idempotence": True, "message.timeout.ms": 0, "reconnect.backoff.max.ms": 500, "socket.timeout.ms": 5000, "log_level": 0}
        producer, number = Producer({"bootstrap.servers": ",".join(f"127.0.0.1:{member.kafka}" for member in members)} | settings), 0
        while not ending.wait(0.02):
            number += 1
            producer.produce("kafka", json.dumps({"n": number}), on_delivery=lambda error, _, n=number: failures.append(error) if error else by_kafka.append(n))
            producer.poll(0)
        assert producer.flush(120) == 0

    def until_both_go_on() -> None:
        counts = len(by_http), len(by_kafka)
        until(lambda: len(by_http) > counts[0] + 8 and len(by_kafka) > counts[1] + 8, "both kinds of senders go on", 120)

    def strike(fault: str, owner: Member) -> None:
        assert owner.process
        if fault == "outage":
            for member in members:
                member.way.fault = lambda *_: AWAY
            time.sleep(dice.uniform(1, 12))
        elif fault in ("stall", "cut off"):
            owner.way.fault = lambda *_: AWAY
            owner.process.send_signal(signal.SIGSTOP if fault == "stall" else signal.SIGCONT)
            until(lambda: any(member.role() == "owner" for member in members if member is not owner), "a standby takes over", 60)
            owner.process.send_signal(signal.SIGCONT)
        else:
            {"kill": owner.kill, "lost disk": owner.lose, "stop": owner.stop}[fault]()
            owner.launch(*options)
        for member in members:
            member.way.fault = lambda *_: None

    options = (*HELD, "--seal-after", "5s")
    for member in members:
        member.join(*options)
    (place / "nginx.conf").write_text(BALANCER.format(home=place))
    nginx = Process(["nginx", "-e", str(place / "nginx.err"), "-c", str(place / "nginx.conf")], 8080, place / "nginx.log")
    with contextlib.closing(nginx), concurrent.futures.ThreadPoolExecutor(5) as threads:
        senders = [threads.submit(send_by_kafka), *(threads.submit(send_by_http, first) for first in range(4))]
        try:
            for _ in range(50):
                until_both_go_on()
                until(lambda: sorted(str(member.role()) for member in members) == ["owner", "standby", "standby"], "all three serve", 60)
                print(fault := dice.choice(["kill", "lost disk", "stop", "stall", "cut off", "outage"]), flush=True)
                strike(fault, next(member for member in members if member.role() == "owner"))
            until_both_go_on()
        finally:
            ending.set()
        for sender in senders:
            sender.result()
    print(f"{len(by_http)} records by HTTP, and {len(by_kafka)} by Kafka's protocol")
    assert not failures and rows_at(members[0], "default.kafka") == by_kafka == sorted(by_kafka)
    assert sorted(rows_at(members[1], "default.http")) == sorted(by_http)
