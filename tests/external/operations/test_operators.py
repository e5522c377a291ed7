"""Tests `loghold serve --http` as operators and their programs use it. Prometheus' own parser reads the
metrics."""

import http.client
import json
import pathlib
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

import jsonschema
import openapi_spec_validator
import pytest
from prometheus_client.parser import text_string_to_metric_families as text_of_old_programs

from hold import Hold, descriptor, repetitions, until, write_descriptors
from log_program import LogProgram
from serving import PLAN, Operator, Serving, is_json

TOKEN = "0123456789abcdef0123456789abcdef"


@pytest.fixture
def served(binary, place):
    """Gives a hold with two chunks and a third that cannot be fetched, and a daemon."""
    files = place / "files"
    files.mkdir()
    (files / "a.parquet").write_bytes(b"PAR1")
    hold = Hold(binary, place / "data")
    chunks = [descriptor("blocks", number * 10, number * 10 + 10, {"a.parquet": f"file://{files}/a.parquet"}) for number in (1, 2)]
    write_descriptors(place / "chunks.json", chunks)
    hold.run("chunk", "get", "--allow-files", place / "chunks.json")
    started = []

    def start(*words):
        started.append(Serving(hold, None, "--http", "0", *words))
        return started[-1]

    yield hold, start, files
    for serving in started:
        assert serving.stop().code == 0


def test_what_can_be_read_and_what_is_missing_is_told_as_the_commands_tell_it(served, place):
    hold, start, files = served
    operator = Operator(start())
    assert operator.ask("/livez") == "ok\n"
    # A start scans the data directories first.
    until(lambda: operator.open("/readyz").status == 200, "ready")
    assert operator.ask("/readyz") == "ready\n"
    status = operator.ask("/v1/status")
    assert status["is_well"] and status["chunks"]["ready"] == 2 and status == json.loads(hold.run("status", "-o", "json").stdout)
    assert [(blocks["start"], blocks["end"]) for blocks in status["datasets"][0]["blocks"]] == [(10, 30)]
    found = operator.ask("/v1/find?dataset=blocks&block=25")
    assert [found] == json.loads(hold.run("chunk", "find", "blocks", "25", "-o", "json").stdout)
    missing = operator.ask("/v1/find?dataset=blocks&block=40", 404)
    assert missing["code"] == "not_found" and "10..30" in missing["hint"]

    first = operator.ask("/v1/chunks?limit=1")
    second = operator.ask(f"/v1/chunks?limit=1&after={first['next']}")
    assert [*first["chunks"], *second["chunks"]] == json.loads(hold.run("chunk", "ls", "-o", "json").stdout)
    assert second["next"] is None

    write_descriptors(place / "none.json", [descriptor("blocks", 50, 60, {"a.parquet": f"file://{files}/none"})])
    hold.run("chunk", "get", "--allow-files", place / "none.json", code=None)
    status = operator.ask("/v1/status")
    assert [trouble["code"] for trouble in status["troubles"]] == ["fetch_failed"]
    assert "No such file" in status["missing"][0]["last_error"]
    assert operator.ask("/readyz") == "ready\n", "what is here can be read"
    metrics = operator.metrics()
    assert metrics["loghold_chunks", "ready"] == 2 and metrics["loghold_chunks", "failed"] == 1
    assert metrics["loghold_disk_chunk_bytes", str(place / "data")] == 8


def test_a_program_takes_a_lease_with_its_files_renews_it_and_ends_it(served):
    hold, start, _ = served
    operator = Operator(start())
    files = operator.ask("/v1/files?dataset=blocks&blocks=0..30")
    assert [file["path"] for file in files["files"]] == hold.run("files", "blocks").stdout.splitlines()
    assert files["gaps"] == [{"start": 0, "end": 10}]
    assert operator.ask("/v1/leases?dataset=blocks&blocks=0..30", 409, "POST")["code"] == "incomplete"
    taken = operator.ask("/v1/leases?dataset=blocks&blocks=10..20&for=1m&name=mine&owner=a+test", 201, "POST")
    [file] = taken["files"]
    assert taken["lease"]["owner"] == "a test" and file["lease"] == "mine"
    hold.run("chunk", "rm", "--dataset", "blocks")
    assert pathlib.Path(file["path"]).read_bytes() == b"PAR1", "the lease holds it"
    assert operator.ask("/v1/leases/mine?for=1h", method="PUT")["ends_in_ms"] > 3_000_000
    assert operator.ask("/v1/leases/mine", 403, "DELETE", Origin="http://evil.example")["code"] == "other_origin"
    operator.ask("/v1/leases/mine", method="DELETE")
    assert operator.ask("/v1/leases")["leases"] == [] and operator.ask("/v1/leases/mine", 404, "DELETE")
    until(lambda: not pathlib.Path(file["path"]).exists(), "what the lease held back goes")


def test_commands_that_remove_and_commits_that_make_a_consumer_leave_a_line(served, place):
    hold, start, _ = served
    hold.run("log", "--log", place / "log", "init")
    serving = start("--log", place / "log")
    for name in ("fresh", "fresh", "last"):
        Operator(serving).ask(f"/v1/log/consumers/{name}?position=0", method="PUT")
    hold.run("lease", "new", "blocks", "10..20", "--name", "mine")
    hold.run("lease", "break", "mine")
    hold.run("chunk", "rm", "0xabcdabcdabcd", code=None)
    hold.run("chunk", "rm", "--dataset", "blocks", "--blocks", "10..20")
    until(lambda: "loghold chunk rm --dataset blocks --blocks 10..20: done" in serving.running.said(), "the removal is said")
    lines = ["new consumer fresh", "new consumer last", "loghold lease break mine: done", "loghold chunk rm 0xabcdabcdabcd: failed"]
    assert [serving.running.said().count(line) for line in lines] == [1] * 4 and "lease new" not in serving.running.said()


def test_it_is_as_it_describes_itself_whatever_is_asked(served, place, dice):
    hold, start, _ = served
    hold.run("log", "--log", place / "log", "append", "--create", stdin="a\nb\n")
    operator = Operator(start("--log", str(place / "log")))
    description = operator.ask("/openapi.json")
    openapi_spec_validator.validate(description)
    odd = ["", "blocks", "25", "-1", "1.5", "10..20", "20..10", "ready", "mine", "18446744073709551616", "ü\0\n", "../..", "a" * 5000, "0x" + "1" * 64]
    for path, methods in description["paths"].items():
        for method, operation in methods.items():
            kinds = {status: answer.get("content", {}) for status, answer in operation["responses"].items()}
            for _ in range(1 if "event-stream" in str(kinds) else repetitions(10, 40)):
                # A response with `follow` has no end.
                known = [one for one in operation["parameters"] if one["name"] != "follow"]
                given = [(one, dice.choice(odd)) for one in known if one["required"] or dice.random() < 0.5]
                query = urllib.parse.urlencode([(one["name"], value) for one, value in given if one["in"] == "query"])
                names = {one["name"]: urllib.parse.quote(value, safe="") for one, value in given if one["in"] == "path"}
                answer = operator.open(f"{path.format(**names)}?{query}", method.upper())
                assert answer.status < 500, (method, path, query, answer.read())
                kind, contents = answer.headers["Content-Type"], kinds.get(str(answer.status), kinds["default"])
                assert kind in contents, (method, path, query, answer.read())
                content = contents[kind]
                if is_json(kind):
                    schema = content["schema"] | {"components": description["components"]} if isinstance(content["schema"], dict) else {}
                    jsonschema.Draft202012Validator(schema).validate(json.loads(answer.read()))


class Events:
    """A stream of server-sent events."""

    def __init__(self, operator, path="/v1/events", **headers):
        self.answer = operator.open(path, **headers)
        assert self.answer.headers["Content-Type"] == "text/event-stream"

    def next(self):
        fields = {}
        while line := self.answer.readline().decode().rstrip("\n"):
            name, _, value = line.partition(":")
            fields[name] = value.strip()
        return fields.get("id"), fields.get("event"), json.loads(fields.get("data", "null"))

    def until(self, name):
        """Returns all events up to the next one with this name."""
        events = [self.next()]
        while events[-1][1] != name:
            assert events[-1][1], "the stream has ended"
            events.append(self.next())
        return events


@pytest.mark.alone
def test_events_come_as_they_happen_and_end_with_the_daemon(served):
    hold, start, _ = served
    serving = start()
    events = Events(Operator(serving))
    id, name, state = events.next()
    assert name == "status" and state["chunks"]["ready"] == 2
    hold.run("chunk", "rm", "--dataset", "blocks", "--blocks", "10..20")
    told = events.until("removed")
    # A client that reconnects gets the events that it has missed, and no others.
    again = Events(Operator(serving), Last_Event_ID=id).until("removed")
    assert again == told
    assert Events(Operator(serving), Last_Event_ID="1.1").next()[1] == "status", "it is of another daemon"
    began = time.monotonic()
    serving.running.signal(signal.SIGTERM)
    assert events.next() == (None, None, None)
    assert serving.running.ended().code == 0 and time.monotonic() - began < 10, "a stream must not hold up the end"


def test_programs_append_to_the_log_read_it_and_follow_it(served, place):
    hold, start, _ = served
    log = str(place / "log")
    hold.run("log", "--log", log, "append", "--create", stdin="one\ntwo\n")
    operator = Operator(start("--log", log))

    def append(body, status=201, query="", **headers):
        return operator.ask(f"/v1/log/records?{query}", status, "POST", body, **headers)

    def texts(query):
        return [json.loads(line)["text"] for line in operator.ask(f"/v1/log/records?{query}").splitlines()]

    # Shells and programs write the log through the server, in any order.
    hold.run("log", "--log", log, "append", stdin="three\n")
    assert append("four", query="type=7") == {"first": 4, "records": 1, "durability": "disk"}
    lines = append("five\nsix\n", Content_Type="application/x-ndjson", query="durability=os")
    assert (lines["first"], lines["records"]) == (5, 2)
    assert append("late", 409, "behind=3")["code"] == "conflict"
    assert append("seven", query="behind=6")["first"] == 7
    assert append("eight", Idempotency_Key="k") == append("eight", Idempotency_Key="k")
    assert append("other", 422, Idempotency_Key="k")["code"] == "key_reused"
    assert texts("from=4&limit=3") == ["four", "five", "six"] and texts("type=7") == ["four"]

    with_position = operator.ask("/v1/log/consumers/backend?position=6", method="PUT")
    assert with_position["consumers"][0]["lag"] == 2 and texts("consumer=backend") == ["seven", "eight"]
    events = Events(operator, "/v1/log/records?follow", Accept="text/event-stream", Last_Event_ID="7")
    assert events.next()[2]["text"] == "eight"
    append("nine")
    id, name, record = events.next()
    assert (id, name, record["text"]) == (record["at"], "record", "nine") and id.startswith("9.")
    assert operator.ask("/v1/log/trim?before=8", 409, "POST")["code"] == "not_seen"
    operator.ask("/v1/log/consumers/backend", method="DELETE")
    assert operator.ask("/v1/log/trim?before=8", method="POST")["last"] == 9
    metrics = operator.metrics()
    assert metrics["loghold_log_records_total",] == 7 and metrics["loghold_log_sync_seconds_count",] > 3


def test_an_append_is_there_once_though_its_asker_went_away_and_asks_again(served, place):
    hold, start, _ = served
    log = str(place / "log")
    hold.run("log", "--log", log, "init")
    operator = Operator(start("--log", log))
    host, port = operator.address.split(":")
    for key in range(200):
        with socket.create_connection((host, int(port))) as impatient:
            head = f"POST /v1/log/records HTTP/1.1\r\nHost: {operator.address}\r\nIdempotency-Key: {key}\r\nContent-Length: 1\r\n\r\nx"
            impatient.sendall(head.encode())
            # Some clients disconnect while the record is on its way to the disk.
            time.sleep(key % 10 / 10_000)
        operator.ask("/v1/log/records", 201, "POST", "x", Idempotency_Key=str(key))
    assert operator.ask("/v1/log")["last"] == 200


def test_the_wanted_set_and_the_limits_are_set_as_a_whole(served):
    hold, start, files = served
    operator = Operator(start("--allow-files"))
    wanted = [descriptor("blocks", number * 10, number * 10 + 10, {"a.parquet": f"file://{files}/a.parquet"}) for number in (2, 5)]
    assert operator.ask("/v1/assignment", 400, "PUT", "")["code"] == "invalid", "a slip must not remove everything"
    operator.ask("/v1/assignment?name=second", 200, "PUT", json.dumps(wanted))
    until(lambda: operator.ask("/v1/assignment") == {"applied": "second", "missing_chunks": 0}, "it is applied")
    assert [(blocks["start"], blocks["end"]) for blocks in operator.ask("/v1/status")["datasets"][0]["blocks"]] == [(20, 30), (50, 60)]
    limits = operator.ask("/v1/limits?limit-rate=1MiB/s&connections=7", method="PUT")
    assert (limits["bytes_per_second_max"], limits["connections_max"]) == (1 << 20, 7)
    assert operator.ask("/v1/limits?limit-rate=none", method="PUT")["bytes_per_second_max"] is None
    [chunk] = [chunk for chunk in operator.ask("/v1/chunks")["chunks"] if chunk["block_range"]["start"] == 20]
    (pathlib.Path(chunk["path"]) / "a.parquet").write_bytes(b"RAP1")
    [damaged] = operator.ask("/v1/verify", method="POST")["damaged"]
    assert damaged["id"] == chunk["id"] and damaged["is_healed"]
    assert operator.ask("/v1/status")["troubles"] == [], "what is whole again needs no care"


def test_metrics_count_answers_by_bucket_and_status_for_old_and_new_programs(served):
    _, start, files = served
    serving = start("--bucket", f"data={files.as_uri()}")
    operator = Operator(serving)
    for path, status in (("data/a.parquet", 200), ("data/absent", 404), ("data/absent", 404)):
        connection = http.client.HTTPConnection(serving.address, timeout=20)
        connection.request("GET", f"/{path}")
        assert connection.getresponse().status == status
    metrics = operator.metrics()
    answers = {key[1:]: value for key, value in metrics.items() if key[0] == "loghold_s3_answers_total"}
    assert answers == {("data", "2xx"): 1, ("data", "3xx"): 0, ("data", "4xx"): 2, ("data", "5xx"): 0}
    assert metrics["process_resident_memory_bytes",] > 1 << 20 and metrics["process_open_fds",] > 5
    assert 0 <= time.time() - metrics["process_start_time_seconds",] < 600

    old = operator.open("/metrics")
    assert old.headers["Content-Type"].startswith("text/plain")
    families = {family.name: family for family in text_of_old_programs(old.read().decode())}
    assert families["loghold_s3_answers"].type == "counter" and families["loghold_build_info"].type == "gauge"
    names = {sample.name for family in families.values() for sample in family.samples}
    assert names == {name for name, *_ in metrics}

    refused = operator.open("/v1/limits", "DELETE")
    assert (refused.status, refused.headers["Allow"]) == (405, "GET, PUT")


def test_what_it_says_is_json_when_programs_gather_it(served, place):
    hold, start, files = served
    serving = start("--json-messages", "--allow-files")
    write_descriptors(place / "none.json", [descriptor("blocks", 50, 60, {"a.parquet": f"file://{files}/none"})])
    hold.run("chunk", "get", "--allow-files", place / "none.json", code=None)
    lines = [json.loads(line) for line in serving.stop().stderr.splitlines()]
    assert lines and all({"time", "level", "message"} <= line.keys() for line in lines), lines


def test_what_sealers_and_followers_print_is_json_too(binary, place):
    log = LogProgram(binary, place / "log")
    log.append([b'{"n": 1}'] * 1200, "--create")
    (place / "plan.toml").write_text(PLAN.format(store=place / "store"))
    settings = f'[[seal]]\nplan = "{place}/plan.toml"\nlog = "{log.directory}"\n[[apply]]\nfrom = "file://{place}/store"\n'
    (place / "settings.toml").write_text(settings)
    hold = Hold(binary, place / "data")
    serving = Serving(hold, None, "--http", "0", "--json-messages", "--config", place / "settings.toml")
    until(lambda: len(hold.ready()) == 2, "both chunks are here")
    lines = [json.loads(line) for line in serving.stop().stderr.splitlines()]
    assert {"seal", "apply"} <= {line.get("command") for line in lines}, lines


def test_a_bundle_for_a_report_has_the_state_and_no_secrets(served):
    hold, start, _ = served
    hold.environment |= {"AWS_SECRET_ACCESS_KEY": "hidden", "LOGHOLD_X": "hidden"}
    start("--mirror", "https://a/=https://me:hidden@b/?sig=hidden")
    bundle = hold.run("debug", "bundle").stdout
    found = json.loads(bundle)
    assert found["status"]["chunks"]["ready"] == 2 and "AWS_SECRET_ACCESS_KEY" in found["variables"]
    assert "https://a/=https://b/" in found["command"] and "hidden" not in bundle


def test_systemd_holds_both_sockets_while_it_is_replaced(served, place):
    hold, _, files = served
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    engines, operators = (held.getsockname()[1] for held in sockets)
    words = [hold.binary, "--data-dir", str(hold.data_dir), "-q", "serve", "--http", "9700", "--bucket", f"here={files}"]
    first, second = (held.fileno() for held in sockets)
    shell = f'exec 8<&{first} 9<&{second}; exec 3<&8 4<&9; LISTEN_FDS=2 LISTEN_PID=$$ exec "$@"'
    for _ in range(2):
        daemon = subprocess.Popen(["bash", "-c", shell, "bash", *words], pass_fds=[first, second], env=hold.environment, stdout=subprocess.DEVNULL)
        for port, path in ((engines, "/here?list-type=2"), (operators, "/livez")):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=20) as answer:
                assert answer.status == 200
        daemon.terminate()
        assert daemon.wait(20) == 0
    daemon = subprocess.Popen(["bash", "-c", shell, "bash", *words[:-2]], pass_fds=[first, second], env=hold.environment, stdout=subprocess.DEVNULL)
    with pytest.raises(urllib.error.HTTPError, match="403.*no bucket of this name"):
        urllib.request.urlopen(f"http://127.0.0.1:{engines}/here/a", timeout=20)
    daemon.terminate()
    assert daemon.wait(20) == 0
    for held in sockets:
        held.close()


def test_only_this_machine_or_who_has_the_token_is_answered(served, binary, place):
    _, start, _ = served
    operator = Operator(start())
    assert operator.ask("/v1/status", 403, Host="evil.example")["code"] == "other_host"
    assert operator.ask("/v1/status", 403, Origin="http://evil.example")["code"] == "other_origin"
    assert operator.open("/v1/chunks", "DELETE").status == 405
    for wrong in ("/v1/chunks?limit=x", "/v1/chunks?datset=a", "/v1/find?dataset=blocks", "/v1/chunks/%ff", "/v1/chunks?after=a.b.c"):
        assert operator.ask(wrong, 400)["code"] == "invalid"
    refused = Hold(binary, place / "other").run("serve", "--http", "0.0.0.0:0", code=2)
    assert "--http-token" in refused.stderr


def test_a_token_opens_it_for_other_machines(binary, place):
    (place / "token").write_text(f"{TOKEN}\r\n", encoding="utf-8")
    serving = Serving(Hold(binary, place / "data"), None, "--http", "0.0.0.0:0", "--http-token", str(place / "token"))
    operator = Operator(serving)
    assert operator.ask("/livez", Host="worker.example") == "ok\n"
    assert operator.ask("/v1/status", 401)["code"] == "no_token"
    assert operator.ask("/v1/status", 401, Authorization=f"Bearer {TOKEN}0")["code"] == "no_token"
    assert operator.ask("/v1/status", Host="worker.example", Authorization=f"Bearer {TOKEN}")["is_well"]

    def renew(token):
        (place / "token").write_text(token, encoding="utf-8")
        serving.running.signal(signal.SIGHUP)

    renew("too short")
    until(lambda: "reload failed" in "".join(serving.running._errors), "it says that the file is wrong")
    assert [one["code"] for one in operator.ask("/v1/status", Authorization=f"Bearer {TOKEN}")["troubles"]] == ["settings_refused"]
    renew(TOKEN[::-1])
    until(lambda: "reloaded the" in "".join(serving.running._errors), "it says that it has read the file")
    assert operator.ask("/v1/status", Authorization=f"Bearer {TOKEN[::-1]}")["is_well"]
    assert operator.ask("/v1/status", 401, Authorization=f"Bearer {TOKEN}")["code"] == "no_token"
    assert serving.stop().code == 0


@pytest.mark.parametrize("is_served", [True, False])
def test_top_shows_the_state_again_and_again_and_keeps_nobody_out(served, is_served):
    hold, start, _ = served
    if is_served:
        start()
    top = hold.start("top", "--interval", "1s", "-o", "jsonl")
    assert json.loads(top.process.stdout.readline())["chunks"]["ready"] == 2
    hold.run("chunk", "rm", "--dataset", "blocks", "--blocks", "10..20")
    until(lambda: json.loads(top.process.stdout.readline())["chunks"]["ready"] == 1, "it shows what has changed")
    top.signal(signal.SIGINT)
    # With a daemon, the signal itself ends the command.
    assert top.ended().code in (130, -signal.SIGINT)


def test_settings_are_read_anew_while_the_addresses_stay_and_wrong_ones_change_nothing(binary, place):
    for name in ("one", "two"):
        (place / name).mkdir()
        (place / name / "a").write_text(name)
    (place / "keys").write_text("engine:0123456789abcdef", encoding="utf-8")
    config = place / "loghold.toml"

    def say(text):
        config.write_text(text, encoding="utf-8")

    say(f'bucket = ["one={place}/one"]\ncache-size = "1GiB"\n')
    log = LogProgram(binary, place / "log")
    log.run("init")
    serving = Serving(Hold(binary, place / "data"), None, "--http", "0", "--config", config, "--log", log.directory)
    operator = Operator(serving)
    log.append([b"before"])

    def read(bucket):
        connection = http.client.HTTPConnection(serving.address, timeout=30)
        connection.request("GET", f"/{bucket}/a")
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def noted(text):
        until(lambda: text in "".join(serving.running._errors), text)

    assert read("one") == (200, "one") and read("two")[0] == 403
    for wrong, why in (('bucket = "', "line 1"), (f'bucket = ["one={place}/one"]\nkeys = "{place}/keys"\n', "needs a restart")):
        say(wrong)
        serving.running.signal(signal.SIGHUP)
        noted(why)
        assert read("one") == (200, "one")
    say(f'bucket = ["one={place}/one", "two={place}/two"]\ncache-size = "2GiB"\n')
    serving.running.signal(signal.SIGHUP)
    until(lambda: read("two") == (200, "two"), "the second bucket")
    assert read("one") == (200, "one") and operator.ask("/v1/overview")["cache"]["held_bytes_max"] == 2 << 30
    assert log.append([b"after"]) == [2]
    # The file can be parsed, but the daemon cannot serve with these settings.
    say(f'bucket = ["one={place}/one"]\nplan = "{place}/none.toml"\n')
    serving.running.signal(signal.SIGHUP)
    noted("none.toml")
    assert read("two") == (200, "two")
    assert serving.stop().code == 0
