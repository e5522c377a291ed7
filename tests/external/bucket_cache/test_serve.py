"""Tests `loghold serve`. Unchanged engines read buckets through it, what they have read stays, and no query
is disturbed by changes."""

import http.client
import json
import pathlib
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request

import botocore.exceptions
import pytest

from engines import Engines, client
from hold import Hold, descriptor, environment, until, write_descriptors
from log_program import LogProgram
from serving import PLAN, Serving, write_rows


@pytest.fixture
def serve(binary, place):
    """Starts daemons, and stops them at the end."""
    started = []

    def start(server, *words, data="data"):
        started.append(Serving(Hold(binary, place / data), server, *words))
        return started[-1]

    yield start
    for serving in started:
        assert serving.stop().code == 0


def test_engines_read_a_bucket_through_it_and_again_when_the_bucket_is_away(moto, serve, place):
    sizes = [write_rows(place / f"files/logs/year={year}/a b+{year}.parquet", year) for year in (2024, 2025)]
    wanted = tuple(map(sum, zip(*sizes, strict=True)))
    moto.upload("data", place / "files")
    serving = serve(moto, "--bucket", "data")
    engines = Engines(serving.address)
    for name in engines.names:
        assert engines.ask(name, "data/logs", "n") == wanted, name
    stored = client(serving.address)
    body = stored.get_object(Bucket="data", Key="logs/year=2024/a b+2024.parquet")["Body"].read()
    assert body == (place / "files/logs/year=2024/a b+2024.parquet").read_bytes()

    moto.close()
    whole = stored.get_object(Bucket="data", Key="logs/year=2024/a b+2024.parquet")["Body"].read()
    assert whole == body
    with pytest.raises(botocore.exceptions.ClientError, match="SlowDown"):
        stored.list_objects_v2(Bucket="data")


def test_a_running_reader_gets_the_rest_of_its_version_and_a_new_one_what_the_bucket_has(serve, place):
    path = place / "files/a.parquet"
    write_rows(path, 0)
    before = path.read_bytes()
    stored = client(serve(None, "--bucket", f"here={place}/files").address)
    half = len(before) // 2
    head = stored.get_object(Bucket="here", Key="a.parquet", Range=f"bytes=0-{half - 1}")
    read = head["Body"].read()
    write_rows(place / "files/new", 5)
    (place / "files/new").rename(path)
    new = stored.list_objects_v2(Bucket="here")["Contents"][0]["ETag"]
    assert new != head["ETag"]
    read += stored.get_object(Bucket="here", Key="a.parquet", Range=f"bytes={half}-", IfMatch=head["ETag"])["Body"].read()
    assert read == before
    assert stored.get_object(Bucket="here", Key="a.parquet")["Body"].read() == path.read_bytes()
    # A resumed download gets the rest of the same version, or all of the new one.
    for tag, status in [(head["ETag"], 206), ('"other"', 200)]:
        connection = http.client.HTTPConnection(stored.meta.endpoint_url.removeprefix("http://"))
        connection.request("GET", "/here/a.parquet", headers={"Range": f"bytes={half}-", "If-Range": tag})
        answer = connection.getresponse()
        assert (answer.status, answer.read()) == (status, before[half:] if status == 206 else path.read_bytes())
    path.unlink()
    with pytest.raises(botocore.exceptions.ClientError, match="404"):
        until(lambda: stored.head_object(Bucket="here", Key="a.parquet") is None, "it is gone")
    assert stored.get_object(Bucket="here", Key="a.parquet", IfMatch=new)["ETag"] == new


def test_what_was_read_is_there_after_a_restart_and_a_chunk_that_is_held_is_read_from_its_place(binary, moto, serve, place):
    write_rows(place / "files/held/a.parquet", 0)
    write_rows(place / "files/other.parquet", 0)
    moto.upload("data", place / "files")
    hold = Hold(binary, place / "data", moto.variables())
    chunk = descriptor("d", 0, 10, {"a.parquet": "s3://data/held/a.parquet"})
    hold.run("chunk", "get", write_descriptors(place / "chunks", [chunk]))

    for _ in range(2):
        serving = serve(moto, "--bucket", "data")
        stored = client(serving.address)
        for key in ("held/a.parquet", "other.parquet"):
            body = stored.get_object(Bucket="data", Key=key)["Body"].read()
            assert body == (place / "files" / key).read_bytes()
        assert serving.stop().code == 0
    kept = [path for path in (place / "data/.objects").iterdir() if len(path.name) == 32]
    assert len(kept) == 1, "the chunk is not kept twice"


def test_what_does_not_read_a_served_bucket_is_refused(serve, place):
    write_rows(place / "files/a.parquet", 0)
    serving = serve(None, "--bucket", f"here={place}/files")
    stored = client(serving.address)
    for call, words in [
        (lambda: stored.put_object(Bucket="here", Key="a.parquet", Body=b"x"), "AccessDenied"),
        (lambda: stored.delete_object(Bucket="here", Key="a.parquet"), "AccessDenied"),
        (lambda: stored.get_object(Bucket="else", Key="a.parquet"), "AccessDenied.*--bucket"),
        (lambda: stored.get_object(Bucket="here", Key="b.parquet"), "NoSuchKey"),
        (lambda: stored.get_object(Bucket="here", Key="../../etc/passwd"), "NoSuchKey"),
        (lambda: stored.get_object_acl(Bucket="here", Key="a.parquet"), "NotImplemented"),
        (lambda: stored.get_object(Bucket="here", Key="a.parquet", Range="bytes=999999999-"), "InvalidRange"),
    ]:
        with pytest.raises(botocore.exceptions.ClientError, match=words):
            call()
    connection = http.client.HTTPConnection(serving.address)
    connection.request("GET", "/here/a.parquet", headers={"Host": "evil.example"})
    assert connection.getresponse().status == 403


def test_pages_of_a_list_go_on_where_the_one_before_has_ended(serve, place):
    for number in range(25):
        path = place / f"files/{'ab'[number % 2]}/{number:02}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(str(number))
    stored = client(serve(None, "--bucket", f"here={place}/files").address)
    for call in ("list_objects_v2", "list_objects"):
        pages = stored.get_paginator(call).paginate(Bucket="here", PaginationConfig={"PageSize": 4})
        keys = [found["Key"] for page in pages for found in page["Contents"]]
        assert keys == sorted(keys) and len(set(keys)) == 25, call
    folders = stored.list_objects_v2(Bucket="here", Delimiter="/")["CommonPrefixes"]
    assert [folder["Prefix"] for folder in folders] == ["a/", "b/"]
    assert stored.list_objects_v2(Bucket="here", Prefix="b/0")["KeyCount"] == 5


def test_rclone_copies_what_is_served(serve, place):
    for name in ("a/b c+é.txt", "a/d/e.txt", "f.txt"):
        path = place / "files" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(name)
    address = serve(None, "--bucket", f"here={place}/files").address
    remote = f":s3,provider=Other,endpoint='http://{address}',force_path_style=true,access_key_id=a,secret_access_key=b:here"
    words = ["rclone", "--config", "/dev/null", "copy", remote, str(place / "copy")]
    subprocess.run(words, env=environment(), check=True, timeout=60)
    assert subprocess.run(["diff", "-r", place / "files", place / "copy"], check=False).returncode == 0


@pytest.mark.alone
def test_a_client_that_hardly_reads_holds_up_no_stop(serve, place):
    (place / "files").mkdir()
    with open(place / "files/large", "wb") as large:
        large.truncate(256 << 20)
    serving = serve(None, "--bucket", f"here={place}/files")
    host, port = serving.address.split(":")
    with socket.create_connection((host, int(port))) as slow:
        slow.sendall(f"GET /here/large HTTP/1.1\r\nHost: {serving.address}\r\n\r\n".encode())
        assert slow.recv(9) == b"HTTP/1.1 "
        began = time.monotonic()
        assert serving.stop().code == 0
        assert time.monotonic() - began < 10


def test_other_machines_read_with_a_key_over_tls_and_not_without_one(binary, serve, place):
    rows, _ = write_rows(place / "files/a.parquet", 0)
    certificate, key, keys = place / "cert.pem", place / "key.pem", place / "keys"
    words = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-days", "2"]
    words += ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=critical,CA:FALSE"]
    words += ["-keyout", key, "-out", certificate]
    subprocess.run(words, check=True, capture_output=True)
    keys.write_text("# readers\nreader:s3cr/et+=\n")
    bucket = ("--bucket", f"here={place}/files")
    assert "credentials" in Hold(binary, place / "none").run("serve", *bucket, "--s3", "0.0.0.0:0", code=2).stderr
    serving = serve(None, *bucket, "--s3", "0.0.0.0:0", "--keys", str(keys), "--tls-cert", str(certificate), "--tls-key", str(key))
    assert serving.told["s3"].startswith("https://0.0.0.0:")
    port = serving.told["s3"].rsplit(":", 1)[1]
    mine, address = ("reader", "s3cr/et+="), f"localhost:{port}"
    stored = client(address, mine, "https", verify=str(certificate))
    assert stored.get_object(Bucket="here", Key="a.parquet")["Body"].read() == (place / "files/a.parquet").read_bytes()
    assert stored.list_objects_v2(Bucket="here", Prefix="a.p")["KeyCount"] == 1
    signed = stored.generate_presigned_url("get_object", {"Bucket": "here", "Key": "a.parquet"}, ExpiresIn=60)
    trust = ssl.create_default_context(cafile=certificate)
    with urllib.request.urlopen(signed, context=trust) as answer:
        assert answer.read() == (place / "files/a.parquet").read_bytes()
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(signed.replace("a.parquet", "b.parquet"), context=trust)
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(f"https://{address}/here/a.parquet", context=trust)
    before = certificate.read_text()
    subprocess.run(words, check=True, capture_output=True)
    keys.write_text("writer:other\nreader:s3cr/et+=\n")
    serving.running.signal(signal.SIGHUP)
    until(lambda: ssl.get_server_certificate(("localhost", int(port))) != before, "the new certificate is shown")
    assert client(address, ("writer", "other"), "https", verify=str(certificate)).list_objects_v2(Bucket="here")["KeyCount"] == 1
    for wrong, said in [(("reader", "else"), "SignatureDoesNotMatch"), (("stranger", "s"), "InvalidAccessKeyId")]:
        with pytest.raises(botocore.exceptions.ClientError, match=said):
            client(address, wrong, "https", verify=str(certificate)).list_objects_v2(Bucket="here")
    options = {
        "aws_endpoint_url": f"https://{address}",
        "aws_access_key_id": mine[0],
        "aws_secret_access_key": mine[1],
        "aws_region": "us-east-1",
    }
    program = """
import json, polars, sys
frame = polars.scan_parquet('s3://here/a.parquet', storage_options=json.loads(sys.argv[1]))
print(frame.select(polars.len()).collect().item())
"""
    words = [sys.executable, "-c", program, json.dumps(options)]
    trusting = environment(SSL_CERT_FILE=str(certificate))
    done = subprocess.run(words, env=trusting, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == f"{rows}\n", done


def test_a_file_has_the_settings_and_what_seals_and_follows_beside_it(binary, serve, place):
    (place / "store").mkdir()
    (place / "plan.toml").write_text(PLAN.format(store=place / "store"))
    log = LogProgram(binary, place / "log")
    log.run("init")
    config = place / "loghold.toml"
    config.write_text(f"""
bucket = ["trial={place}/store"]
cache_size = "1GiB"
s3 = 1
plan = "{place}/plan.toml"
log = "{log.directory}"
[[seal]]
plan = "{place}/plan.toml"
log = "{log.directory}"
[[apply]]
from = "file://{place}/store"
log = "{log.directory}"
""")
    # Options on the command line override the file. Nothing listens on port 1.
    serving = serve(None, "--config", str(config))
    hold = Hold(binary, place / "data", {"LOGHOLD_CACHE_SIZE": "2GiB"})
    shown = hold.run("config", "show", "--origin", "-o", "json", "--config", str(config), "--source", "http://127.0.0.1:1").json()
    origins = {setting["name"]: (setting["value"], setting["origin"]) for setting in shown}
    assert origins["source"] == ("http://127.0.0.1:1", "command line")
    assert origins["cache-size"] == ("2GiB", "LOGHOLD_CACHE_SIZE")
    assert origins["s3"] == ("1", str(config)) and origins["apply"][1] == str(config)

    engines = Engines(serving.address)
    log.run("append", stdin=b'{"n": 1}\n' * 1200)
    until(lambda: len(hold.ready()) == 2, "both chunks are sealed, and here")
    assert engines.ask("duckdb", "trial/chunks", "n") == (1200, 1200)

    def positions():
        return {consumer["name"]: consumer["position"] for consumer in log.run("consumers", "-o", "json").json()}

    # The position is saved after the chunk is there.
    until(lambda: positions()["hold"] == 1000, "the log knows what the hold has")
    config.write_text("[[aply]]\nfrom = 'x'\n")
    assert "did you mean apply?" in Hold(binary, place / "other").run("serve", "--config", str(config), code=2).stderr


def test_slips_on_the_command_line_are_named(binary, place):
    hold = Hold(binary, place / "data")
    hold.environment |= {"AWS_ENDPOINT_URL": "http://localhost:9000", "AWS_ALLOW_HTTP": "true"}
    run = hold.run("serve", "--bucket", "x", "--s3", "9000", code=2)
    assert "this endpoint itself" in run.stderr and "--source" in run.stderr
    assert "no such directory" in hold.run("serve", "--bucket", f"x={place}/none", code=2).stderr


def test_a_command_that_fails_is_run_again_after_a_pause(serve, place):
    (place / "store/manifests").mkdir(parents=True)
    (place / "store/manifests/00000000000000000001.json").write_text("damaged")
    config = place / "loghold.toml"
    config.write_text(f'[[apply]]\nfrom = "file://{place}/store"\n')
    serving = serve(None, "--config", str(config))

    def told():
        return "".join(serving.running._errors).count("and restarts in")

    until(lambda: told() > 0, "it fails")
    threading.Event().wait(1)
    assert told() == 1


def test_every_command_gives_the_same_answer_beside_it(binary, origin, serve, place):
    hold = Hold(binary, place / "data")
    chunks = []
    for first in range(0, 50, 10):
        url = origin.put(f"{first}.parquet", str(first).encode() * 100)
        chunks.append(descriptor("d", first, first + 10, {"blocks.parquet": url}))
    hold.run("chunk", "get", write_descriptors(place / "chunks", chunks[:4]))
    looks = [
        ("chunk", "ls", "-o", "json"),
        ("chunk", "find", "d", "15"),
        ("chunk", "find", "d", "99"),
        ("chunk", "why", "d", "15"),
        ("files", "d", "--blocks", "5..25"),
        ("chunk", "wait", "d", "0..40"),
        ("chunk", "verify"),
        ("lease", "ls"),
        ("sql-init", "duckdb"),
    ]

    def looked():
        runs = [hold.run(*words, code=None) for words in looks]
        return [(run.code, run.stdout, run.stderr) for run in runs]

    alone = looked()
    (place / "files").mkdir()
    serving = serve(None, "--bucket", f"here={place}/files")
    assert looked() == alone

    # `serve` runs these commands. `-` must be the stdin of the client, and not that of the daemon.
    hold.run("chunk", "get", "-", stdin=json.dumps(chunks[4]))
    shown = hold.run("with", "d", "40..50", "--", "sh", "-c", 'cat "$LOGHOLD_FILES"; loghold_lease=$LOGHOLD_LEASE; test -n "$loghold_lease"; exit 7', code=7)
    assert shown.stdout == "40" * 100
    assert hold.run("lease", "ls", "-o", "json").json() == []
    hold.run("lease", "new", "d", "0..10", "--name", "mine")
    id = chunks[0]["id"]
    hold.run("chunk", "rm", id)
    assert hold.chunks()[id]["state"] == "retired"
    assert serving.stop().code == 0
    assert hold.chunks()[id]["state"] == "retired", "the lease holds over the restart"
    hold.run("lease", "break", "mine")
    assert id not in hold.chunks()


def test_paths_of_a_command_beside_it_begin_where_it_was_typed(binary, serve, place):
    log = LogProgram(binary, place / "log")
    (place / "store").mkdir()
    (place / "plan.toml").write_text(PLAN.format(store=place / "store"))
    log.run("append", "--create", stdin=b'{"n": 1}\n' * 500)
    hold = Hold(binary, place / "data")
    hold.run("seal", "--log", str(log.directory), "--plan", f"{place}/plan.toml")
    serve(None, "--bucket", f"here={place}/store")
    words = [str(binary), "--data-dir", "data", "apply", "--from", f"file://{place}/store", "--log", "log"]
    done = subprocess.run(words, cwd=place, env=environment(), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0 and len(hold.ready()) == 1, done
    [rows] = (place / "store/chunks").glob("*/records.parquet")
    stolen = json.dumps(descriptor("d", 0, 1, {"a.parquet": f"file://{rows}"}))
    assert "--allow-files" in hold.run("chunk", "get", "-", stdin=stolen, code=2).stderr
    hold.run("--allow-files", "chunk", "get", "-", stdin=stolen)


def test_a_command_beside_it_ends_with_its_asker(binary, origin, serve, place):
    (place / "files").mkdir()
    serving = serve(None, "--allow-private", "--bucket", f"here={place}/files")
    threads = pathlib.Path(f"/proc/{serving.running.pid}/task")

    def name(thread):
        try:
            return (thread / "comm").read_text()
        except OSError:
            return "it has ended"

    def askers():
        return [thread for thread in threads.iterdir() if name(thread) == "asker\n"]

    url = origin.put("a.parquet", b"a" * 1000)
    origin.gate("a.parquet")
    hold = Hold(binary, place / "data")
    words = ("chunk", "get", write_descriptors(place / "chunks", [descriptor("d", 0, 10, {"a.parquet": url})]))
    getting = hold.start(*words)
    origin.wait_at_gate("a.parquet")
    assert len(askers()) == 1
    getting.signal(signal.SIGTERM)
    assert getting.ended().code == -signal.SIGTERM
    until(lambda: not askers(), "the command stops")
    origin.open_gate("a.parquet")
    hold.run(*words)


def test_what_was_asked_for_is_fetched_after_the_daemon_was_killed(binary, origin, serve, place):
    chunks = []
    for number in range(3):
        url = origin.put(f"{number}.parquet", b"a" * 1000)
        origin.gate(f"{number}.parquet")
        chunks.append(descriptor("d", number, number + 1, {"a.parquet": url}))
    daemon = Serving(Hold(binary, place / "data"), None, "--allow-private")
    hold = Hold(binary, place / "data")
    asking = hold.start("chunk", "get", write_descriptors(place / "chunks", chunks))
    for number in range(3):
        origin.wait_at_gate(f"{number}.parquet")
    hold.run("chunk", "rm", chunks[0]["id"])
    daemon.running.kill()
    assert asking.ended().code == 1
    for number in range(3):
        origin.open_gate(f"{number}.parquet")
    serve(None, "--allow-private")
    until(lambda: set(hold.ready()) == {chunks[1]["id"], chunks[2]["id"]}, "both that are wanted come")
    assert chunks[0]["id"] not in hold.chunks()


def test_records_are_there_as_soon_as_they_are_appended_and_each_once_while_they_are_sealed(binary, serve, place):
    (place / "store").mkdir()
    (place / "plan.toml").write_text(PLAN.format(store=place / "store"))
    log = LogProgram(binary, place / "log")
    log.run("init")
    serving = serve(None, "--bucket", f"trial={place}/store", "--plan", f"{place}/plan.toml", "--log", f"{place}/log")
    engines = Engines(serving.address)
    sealing = Hold(binary, place / "none").start("seal", "--log", f"{place}/log", "--plan", f"{place}/plan.toml", "--follow")
    appended = 0
    try:
        for count in (1, 499, 600, 3, 1000, 1):
            log.run("append", stdin="".join(f'{{"n": {appended + n}}}\n' for n in range(count)).encode())
            appended += count
            wanted = (appended, appended * (appended - 1) // 2)
            for name in engines.names:
                assert engines.ask(name, "trial/chunks", "n") == wanted, name
    finally:
        sealing.signal(signal.SIGTERM)
        sealing.ended()
    assert len(list((place / "store/chunks").iterdir())) == 4


@pytest.mark.prove(part="timers")
def test_a_chunk_that_engines_have_read_can_be_removed(binary, moto, serve, place):
    write_rows(place / "files/held/a.parquet", 0)
    moto.upload("gone", place / "files")
    hold = Hold(binary, place / "data", moto.variables())
    chunk = descriptor("d", 0, 10, {"a.parquet": "s3://gone/held/a.parquet"})
    hold.run("chunk", "get", write_descriptors(place / "chunks", [chunk]))
    stored = client(serve(moto, "--bucket", "gone").address)
    stored.get_object(Bucket="gone", Key="held/a.parquet")["Body"].read()
    hold.run("chunk", "rm", chunk["id"])
    # Readers have ten seconds to finish.
    until(lambda: hold.run("chunk", "ls", "-o", "json").json() == [], "its files are gone")
    assert hold.count_published() == 0
