"""Wrapped batches, envelopes in headers, bad characters, and values as real programs write them."""

import gzip
import json
import random
import shlex
import urllib.parse

from cloudevents.core.bindings.http import to_binary_event
from cloudevents.core.v1.event import CloudEvent
from confluent_kafka import Producer

from hold import until
from query_client import rows
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

BATCH = json.dumps({"sentAt": "now", "batch": [{"event": "view", "n": n} for n in range(3)]}, indent=1).encode()


def test_a_wrapped_batch_gets_a_note_whose_option_unwraps_it(daemon: Daemon) -> None:
    assert "--each batch" in daemon.run("append", "whole", stdin=BATCH).stderr
    daemon.post("orders", b'{"id":1,"items":[{"sku":"a","qty":2}]}')
    assert [any("?each=batch" in note for note in daemon.ask(f"/v1/streams/{name}")["notes"]) for name in ("whole", "orders")] == [True, False]
    assert daemon.ask("/v1/streams/each/records?each=batch", 201, "POST", gzip.compress(BATCH))["records"] == 3
    daemon.run("append", "each", "--each", "batch", daemon.file("batch.json.gz", gzip.compress(BATCH)))
    daemon.run("append", "each", "--each", "batch", stdin=BATCH)
    assert rows("SELECT n, _wrapper.sentAt FROM each ORDER BY _record") == [{"n": n, "sentAt": "now"} for n in range(3)] * 3
    assert '"sentAt", "batch"' in daemon.ask("/v1/streams/typo/records?each=Batch", 400, "POST", BATCH)["detail"]
    assert "nothing was appended" in daemon.run("append", "typo", "--each", "batch", stdin=BATCH + b"\n{}", code=2).stderr
    assert daemon.records("typo") == []


def test_a_file_may_wrap_more_than_a_record_could_hold(daemon: Daemon) -> None:
    file = daemon.file("large.json", json.dumps({"Records": [{"pad": "x" * 1_000_000}] * 18, "last": 1}).encode())
    assert daemon.run("append", "large", "--each", "Records", file).stdout == "appended 18 records to large\n"


def test_the_envelope_of_a_cloud_event_and_of_a_webhook_is_kept(daemon: Daemon) -> None:
    attributes = {"type": "order.paid", "source": "/shop é", "id": "1", "specversion": "1.0", "datacontenttype": "application/json"}
    message = to_binary_event(CloudEvent(attributes, {"total": 5}))
    daemon.post("events", message.body, **message.headers)
    head = {"ce-specversion": "1.0", "ce-id": "2", "ce-time": "2026-03-01T09:30:00Z"}
    for body, kind in [(b"[1,\n2]", "application/json"), (b"<a/>", "application/xml"), (b"", "")]:
        assert daemon.post("events", body, Content_Type=kind, **head)["records"] == 1
    assert "type" in daemon.ask("/v1/streams/events/records?type=1", 400, "POST", b"{}", **head)["detail"]
    first, *others = rows("SELECT total, _headers, _sent_at, coalesce(_rest, _text) AS body FROM events ORDER BY _record")
    assert first["total"] == 5 and json.loads(first["_headers"]).items() >= {"ce-type": "order.paid", "ce-source": "/shop é", "ce-id": "1"}.items()
    assert [(row["_sent_at"][:19], row["body"]) for row in others] == [("2026-03-01T09:30:00", body) for body in ("[1,2]", "<a/>", None)]
    hook, payload = {"X_GitHub_Event": "issues", "X_GitHub_Delivery": "72d3", "X_Hub_Signature_256": "secret"}, '{"title":"a + b & é"}'
    daemon.post("hooks", payload.encode(), Content_Type="application/json", **hook)
    daemon.post("hooks", urllib.parse.urlencode({"payload": payload}).encode(), Content_Type="application/x-www-form-urlencoded", **hook)
    assert rows("SELECT title, _headers FROM hooks") == [{"title": "a + b & é", "_headers": '{"x-github-event":"issues","x-github-delivery":"72d3"}'}] * 2


def test_one_bad_character_costs_one_character_or_is_refused_with_its_line(daemon: Daemon) -> None:
    sent = [rb'{"level":"error","m":"caf\ud83d"}', b'{"level":"error","m":"caf\xe9"}']
    assert "line 2" in daemon.post("t", b"\n".join(sent), 400)["detail"]
    daemon.post("t", sent[0])
    daemon.post("t", b"\n".join(sent), Content_Type="text/x-log")
    producer = Producer({"bootstrap.servers": "127.0.0.1:9092"})
    for record in sent:
        producer.produce("t", record)
    assert producer.flush(60) == 0
    assert rows("SELECT m, count(_raw) AS kept FROM t WHERE level = 'error' GROUP BY m") == [{"m": "caf\ufffd", "kept": 5}]
    assert daemon.records("t") == sent[:1] + sent * 2
    assert "5 records had invalid characters" in daemon.run("stream", "show", "t").stdout


def test_a_line_of_text_is_found_by_like_and_is_no_misfit(daemon: Daemon) -> None:
    daemon.post("lines", b'{"a":1}\nerror: caf\xc3\xa9\nerror: caf\xe9\n404\n', Content_Type="text/x-log")
    assert rows("SELECT _text, _raw FROM lines WHERE _text LIKE '%r: caf_'") == [
        {"_text": "error: café", "_raw": "error: café"},
        {"_text": "error: caf\ufffd", "_raw": "error: caf\\xE9"},
    ]
    assert rows("SELECT _record FROM lines WHERE _text = '404'") == [{"_record": 4}] and daemon.ask("/v1/streams/lines")["misfits"] == 0


def test_the_command_in_a_note_mends_what_it_names(daemon: Daemon) -> None:
    daemon.post("t", "".join(json.dumps({"my request": {f"k{n}": n}}) + "\n" for n in range(520)).encode())
    (note,) = daemon.ask("/v1/streams/t")["notes"]
    assert "8 values of my request went into _rest, because the object has over 512 keys" in note
    daemon.run(*shlex.split(note.partition("to have all its keys in one column: loghold ")[2]))
    assert rows("SELECT max(my_request->>'k519') AS last, count(_rest) AS misfits FROM t") == [{"last": "519", "misfits": 0}]


def test_nanoseconds_take_little_more_room_than_microseconds(idle: Daemon) -> None:
    idle.serve("--seal-after", "100ms")
    sizes = []
    for digits in (6, 9):
        dice = random.Random(1)
        times = (f"2026-03-01T09:{n // 600:02}:{n // 10 % 60:02}.{dice.randrange(10**9):09}"[: 20 + digits] + "Z" for n in range(20_000))
        idle.post(f"t{digits}", "".join(json.dumps({"log": f"GET /{dice.randrange(5000)}", "time": time}) + "\n" for time in times).encode())
        until(lambda: all(stream["unsealed"] == 0 for stream in idle.ask("/v1/streams")["streams"]), "all records are sealed")
        sizes.append(sum(file.stat().st_size for file in (idle.place / f"data/store/default/t{digits}").rglob("*.parquet")))
    assert sizes[0] < sizes[1] < 1.4 * sizes[0], sizes


def test_a_pin_within_an_object_takes_effect_or_says_why_it_cannot(daemon: Daemon) -> None:
    daemon.run("stream", "pin", "trail", "request.user.name", "text")
    daemon.post("trail", b'{"request":{"a/b":1}}\n{"request":{"user":{"name":"bob"}}}')
    assert rows("SELECT request.user.name AS name FROM trail ORDER BY _record") == [{"name": None}, {"name": "bob"}]
    assert daemon.records("trail")[0] == b'{"request":{"a/b":1}}'
    daemon.post("pods", b'{"labels":{"app":"web"}}')
    daemon.run("stream", "pin", "pods", "labels.app", "text")
    assert rows("SELECT labels.app, labels->>'app' AS by_key FROM pods") == [{"app": "web", "by_key": "web"}]
    daemon.run("stream", "pin", "nodes", "labels", "json")
    daemon.post("nodes", b'{"labels":{"app":"web"}}')
    assert "labels is json" in daemon.run("stream", "pin", "nodes", "labels.app", "text", code=2).stderr
    assert rows("SELECT labels->>'app' AS app FROM nodes") == [{"app": "web"}]
