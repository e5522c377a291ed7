"""Relays a log to three real NATS JetStream servers and to another machine. Servers are killed, frozen and
emptied, but no record is lost, doubled or out of order."""

import json
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
import zlib

import pytest

from file_systems import FLUSH_NOTHING, loop_file_system, run
from hold import Hold, environment, number_of, until
from log_program import LogProgram
from machines import some_machines
from nats_cluster import Cluster, last_of, records_of
from servers import is_answering
from serving import Operator, Serving

# An election takes up to nine seconds, and longer on a busy machine.
ELECTION_SECONDS = 90
RECORDS = number_of("LOGHOLD_RELAY_RECORDS", 3_000)
RECORDS_SECONDS = 90 + RECORDS // 100


@pytest.fixture
def cluster(place):
    made = []
    yield lambda *more: made.append(Cluster(place, *more)) or made[-1]
    for each in made:
        each.close()


@pytest.fixture
def machines(binary, place):
    """Gives logs on two machines, and starts programs there."""
    hold = Hold(binary, place / "none")
    running = []

    def start(name, *words):
        running.append(hold.start("log", "--log", str(place / name), *words))
        return running[-1]

    yield hold, start
    for each in running:
        each.kill()


@pytest.fixture
def hosts():
    made = some_machines()
    yield made
    made.close()


@pytest.mark.prove(part="wall times")
@pytest.mark.alone
def test_no_record_is_lost_while_servers_die_and_appends_do_not_wait(hosts, cluster, machines, place):
    servers, (hold, start) = cluster(3, "always", None, hosts), machines
    front, copy = place / "front", place / "copy"
    hold.run("log", "--log", str(front), "init")
    start("front", "relay", "--stream", "trial", *servers.words())
    start("copy", "replica", "--stream", "trial", *servers.words())
    appending = subprocess.Popen(
        [hold.binary, "log", "--log", str(front), "append", "--quiet"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment()
    )
    slowest, count, is_over = [], [0], threading.Event()

    def append():
        while not is_over.is_set():
            count[0] += 1
            began = time.monotonic()
            appending.stdin.write(b"record %d\n" % count[0])
            appending.stdin.flush()
            appending.stdout.readline()
            slowest.append(time.monotonic() - began)

    producer = threading.Thread(target=append)
    producer.start()
    try:
        until(lambda: last_of(hold, copy) > 500, "records reach the other machine")
        led = servers.leader()
        servers.kill(led)
        reached = last_of(hold, copy)
        until(lambda: last_of(hold, copy) > reached + 500, "the two others go on", ELECTION_SECONDS)
        servers.start(led)
        led = servers.leader()
        servers.servers[led].send_signal(signal.SIGSTOP)
        reached = last_of(hold, copy)
        until(lambda: last_of(hold, copy) > reached + 500, "they go on without a frozen one", ELECTION_SECONDS)
        servers.servers[led].send_signal(signal.SIGCONT)
        led = servers.leader()
        hosts.cut_off(f"nats{led}")
        reached = last_of(hold, copy)
        until(lambda: last_of(hold, copy) > reached + 500, "they go on without one that is cut off", ELECTION_SECONDS)
        hosts.connect(f"nats{led}")
    finally:
        is_over.set()
        producer.join()
        appending.stdin.close()
        appending.wait()
    until(lambda: last_of(hold, copy) == count[0], "all is there")
    assert records_of(hold, copy) == "".join(f"record {number}\n" for number in range(1, count[0] + 1))
    slowest.sort()
    print(f"{count[0]} appends, p99 {slowest[len(slowest) * 99 // 100] * 1000:.1f} ms, slowest {slowest[-1] * 1000:.0f} ms")
    # Elections take seconds.
    assert slowest[len(slowest) * 999 // 1000] < 0.5


@pytest.fixture
def disks(place):
    """Gives a disk for each server."""
    made = []
    for at in range(3):
        (place / f"disk-{at}").mkdir()
        made.append(loop_file_system(place / f"disk-{at}", "ext4", 1 << 30))
    yield made
    for disk in made:
        disk.close()


@pytest.mark.parametrize("interval", ["always", pytest.param("2m", marks=pytest.mark.prove(part="large cases"))])
def test_an_acknowledged_record_outlives_the_power_of_all_servers(disks, cluster, machines, place, interval):
    """With the usual sync interval the servers lose some records, which shows that the power cut is real. The
    relay sends them again."""
    for disk in disks:
        (disk.mount_point / "nats").mkdir()
        run("sync", "-f", str(disk.mount_point))
    servers = cluster(3, interval, [disk.mount_point / "nats" for disk in disks])
    hold, start = machines
    front, copy = place / "front", place / "copy"
    hold.run("log", "--log", str(front), "init")
    words = [word for word in servers.words() if interval == "always" or word.startswith(("--nats", "nats:"))]
    relay = start("front", "relay", "--stream", "trial", *words)
    start("copy", "replica", "--stream", "trial", *words)
    records = "".join(f"record {number}\n" for number in range(1, RECORDS + 1))
    words = [hold.binary, "log", "--log", str(front), "append", "--quiet"]
    appending = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env=environment(), text=True)
    feeding = threading.Thread(target=appending.communicate, args=(records,))
    feeding.start()
    until(lambda: last_of(hold, copy) > RECORDS // 3, "a third is there", RECORDS_SECONDS)
    for disk in disks:
        disk.shut_down(FLUSH_NOTHING)
    for at, disk in enumerate(disks):
        servers.kill(at)
        disk.unmount()
        disk.mount()
    for at in range(3):
        servers.start(at)
    feeding.join()
    hold.run("log", "--log", str(front), "append", stdin="and one more\n")
    until(lambda: last_of(hold, copy) == RECORDS + 1, "all is there", RECORDS_SECONDS)
    assert records_of(hold, copy) == records + "and one more\n"
    assert bool(re.search("lost records", "".join(relay._errors))) == (interval != "always")


def test_what_the_servers_lose_comes_again_from_the_log(cluster, machines, place):
    servers, (hold, start) = cluster(1), machines
    front = place / "front"
    hold.run("log", "--log", str(front), "append", "--create", stdin="a\nb\nc\n")
    relay = start("front", "relay", "--stream", "trial", "--replicas", "1", *servers.words())

    def position():
        consumers = hold.run("log", "--log", str(front), "consumers", "-o", "json").json()
        return consumers[0]["position"] if consumers else None

    until(lambda: position() == 3, "they are acknowledged")
    servers.kill(0)
    shutil.rmtree(place / "nats-0")
    servers.start(0)
    hold.run("log", "--log", str(front), "append", stdin="d\n")
    until(lambda: position() == 4, "they are there again")
    assert re.search("lost records 1 to 3", "".join(relay._errors))
    start("copy", "replica", "--stream", "trial", *servers.words())
    until(lambda: last_of(hold, place / "copy") == 4, "the copy has all")
    assert records_of(hold, place / "copy") == "a\nb\nc\nd\n"


def test_servers_that_could_lose_records_and_another_log_are_refused(cluster, machines, place):
    servers, (hold, _) = cluster(1, "2m"), machines
    hold.run("log", "--log", str(place / "front"), "append", "--create", stdin="a\n")
    words = ["--stream", "trial", *servers.words()]
    refused = hold.run("log", "--log", str(place / "front"), "relay", "--replicas", "1", *words, code=1)
    assert "sync_interval: always" in refused.stderr
    plain = words[:4]
    relay = hold.start("log", "--log", str(place / "front"), "relay", "--replicas", "1", *plain)
    until(lambda: hold.run("log", "--log", str(place / "front"), "consumers", "-o", "json").json()[0]["position"] == 1, "it is sent")
    relay.kill()
    assert "cannot verify that" in relay.ended().stderr
    hold.run("log", "--log", str(place / "other"), "append", "--create", stdin="x\n")
    assert "different logs" in hold.run("log", "--log", str(place / "other"), "relay", "--replicas", "1", *plain, code=1).stderr
    assert "different logs" in hold.run("log", "--log", str(place / "other"), "replica", *plain, code=1).stderr


class Client:
    """Sends requests to a NATS server like its own tools."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 20)
        self.lines = self.socket.makefile("rb")
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB answers 1\r\n')

    def send(self, id, data):
        """Sends a record in the form that the first versions of the relay used."""
        head = b"NATS/1.0\r\nLoghold-Crc32: %08x\r\n\r\n" % zlib.crc32(struct.pack("<QI", id, 0) + data)
        self.socket.sendall(b"HPUB loghold.trial %d %d\r\n%s%s\r\n" % (len(head), len(head) + len(data), head, data))

    def ask(self, what, **fields):
        body = json.dumps(fields).encode()
        self.socket.sendall(b"PUB $JS.API.%s answers %d\r\n%s\r\n" % (what.encode(), len(body), body))
        for line in self.lines:
            if line.startswith(b"MSG "):
                return json.loads(self.lines.read(int(line.split()[-1])))
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")
        raise ConnectionError


@pytest.fixture
def one(cluster, machines, place):
    """Gives one server, and functions for logs on the machines."""
    servers, (hold, start) = cluster(1), machines
    words = ["--stream", "trial", *servers.words()]

    def log(name, *more, stdin="", code=0):
        return hold.run("log", "--log", str(place / name), *map(str, more), stdin=stdin, code=code)

    def relay(name):
        return start(name, "relay", "--replicas", "1", *words)

    def is_sent(name, id):
        rows = log(name, "consumers", "-o", "json").json()
        until(lambda: [row["position"] for row in log(name, "consumers", "-o", "json").json()] == [id], f"{id} is sent, {rows}")

    return log, start, relay, is_sent, words, servers


def numbered(word, first, last):
    return "".join(f"{word} {number}\n" for number in range(first, last + 1))


def test_a_machine_that_wakes_after_a_takeover_adds_no_record(one, machines, place):
    log, start, relay, is_sent, words, _ = one
    hold, _ = machines
    log("front", "append", "--create", stdin=numbered("record", 1, 10))
    first = relay("front")
    is_sent("front", 10)
    replica, third = (start(name, "replica", *words) for name in ("copy", "third"))
    until(lambda: last_of(hold, place / "copy") == 10, "the copy has all")
    # The machine sleeps, and has records that no other machine has.
    first.kill()
    log("front", "append", stdin=numbered("old", 11, 15))
    replica.kill()
    log("copy", "take-over", *words)
    log("copy", "append", stdin=numbered("new", 11, 12))
    relay("copy")
    until(lambda: last_of(hold, place / "third") == 12, "the third machine follows the second one")
    writer = LogProgram(hold.binary, place / "front").start("append")
    # A writer that opened the log only after the relay has woken would end at once.
    writer.put(b"old 16\n")
    writer.wait_lines(1)
    woken = relay("front")
    ended = woken.ended()
    assert ended.code == 1 and "took over the stream after record 10" in ended.stderr, ended
    writer.put(b"lost\n")
    assert writer.ended() != 0, "it went on, and no other machine would have had its records"
    assert "take-over" in log("front", "append", stdin="lost\n", code=1).stderr
    serving = Serving(hold, None, "--http", "0", "--log", place / "front")
    operator = Operator(serving)
    assert "take-over" in operator.open("/v1/log/records", "POST", "lost").read().decode()
    until(lambda: "log_failed" in [one["code"] for one in operator.ask("/v1/status")["troubles"]], "the daemon tells it")
    assert serving.stop().code == 0
    assert records_of(hold, place / "third") == numbered("record", 1, 10) + numbered("new", 11, 12)
    log("front", "truncate", "--after", 10)
    start("front", "replica", *words)
    until(lambda: last_of(hold, place / "front") == 12, "it follows")
    log("copy", "append", stdin="more\n")
    for name in ("front", "third"):
        until(lambda name=name: last_of(hold, place / name) == 13, f"{name} follows")
        assert records_of(hold, place / name) == records_of(hold, place / "copy")


def test_only_confirmed_records_are_sealed_so_that_sealing_continues_after_a_takeover(one, machines, place):
    log, start, relay, is_sent, words, _ = one
    hold, _ = machines
    plan = place / "plan.toml"
    plan.write_text(
        f'dataset = "d"\nstore = "file://{place}/store"\nnumbering = "one-per-block"\nfinality = {{ lag = 0 }}\n'
        'table = [{ file = "records.parquet", columns = "raw" }]\n'
    )
    log("front", "append", "--create", stdin=numbered("record", 1, 10))
    first, replica = relay("front"), start("copy", "replica", *words)
    is_sent("front", 10)
    until(lambda: last_of(hold, place / "copy") == 10, "the copy has all")
    first.kill()
    replica.kill()
    log("front", "append", stdin=numbered("old", 11, 15))
    assert "has not confirmed 5 records" in hold.run("seal", "--end", "--plan", plan, "--log", place / "front").stderr
    log("copy", "take-over", *words)
    log("copy", "append", stdin=numbered("new", 11, 12))
    assert "has not confirmed 2 records" in hold.run("seal", "--end", "--plan", plan, "--log", place / "copy").stderr
    assert "relay" in log("copy", "trim", "--before", 13, code=1).stderr
    relay("copy")
    until(lambda: log("copy", "consumers", "-o", "json").json()[0]["lag"] == 0, "the relay has sent all")
    hold.run("seal", "--end", "--plan", plan, "--log", place / "copy")
    sealed = hold.run("read", f"file://{place}/store", "0..", "-o", "raw").stdout
    assert sealed == numbered("record", 1, 10) + numbered("new", 11, 12)


def test_histories_with_the_same_record_at_the_end_are_told_apart(one, machines, place):
    log, start, relay, is_sent, words, servers = one
    hold, _ = machines
    log("front", "append", "--create", stdin=numbered("record", 1, 9) + "heartbeat\n")
    first = relay("front")
    is_sent("front", 10)
    copy = start("copy", "replica", *words)
    until(lambda: last_of(hold, place / "copy") == 10, "the copy has all")
    first.kill()
    log("front", "truncate", "--after", 5)
    log("front", "append", stdin=numbered("other", 6, 9) + "heartbeat\nnext\n")
    ended = relay("front").ended()
    assert ended.code == 1 and "identical up to record 5" in ended.stderr, ended
    # The stream is deleted and created again while the copy runs.
    Client(servers.ports[0][0]).ask("STREAM.DELETE.trial")
    relay("front")
    is_sent("front", 11)
    ended = copy.ended()
    assert ended.code == 1 and "identical up to record 5" in ended.stderr, ended
    log("copy", "truncate", "--after", 5)
    start("copy", "replica", *words)
    until(lambda: last_of(hold, place / "copy") == 11, "it follows")
    assert records_of(hold, place / "copy") == records_of(hold, place / "front")


def test_a_relay_continues_after_a_purge(one, machines, place):
    log, start, relay, is_sent, words, servers = one
    log("front", "append", "--create", stdin=numbered("record", 1, 10))
    first = relay("front")
    is_sent("front", 10)
    first.kill()
    assert Client(servers.ports[0][0]).ask("STREAM.PURGE.trial")["success"]
    log("front", "append", stdin="after\n")
    relay("front")
    is_sent("front", 11)


def test_a_stream_of_the_first_versions_is_continued(one, machines, place):
    log, start, relay, is_sent, words, servers = one
    hold, _ = machines
    client = Client(servers.ports[0][0])
    made = client.ask("STREAM.CREATE.trial", name="trial", subjects=["loghold.trial"], discard="new", deny_delete=True)
    assert "error" not in made, made
    for number in range(1, 4):
        client.send(number, b"record %d" % number)
    until(lambda: client.ask("STREAM.INFO.trial")["state"]["last_seq"] == 3, "they are there")
    log("front", "append", "--create", stdin=numbered("record", 1, 5))
    start("copy", "replica", *words)
    until(lambda: last_of(hold, place / "copy") == 3, "the copy has them")
    relay("front")
    is_sent("front", 5)
    until(lambda: last_of(hold, place / "copy") == 5, "the copy follows")


UNSAFE = {
    "persist_mode": "async",
    "retention": "interest",
    "discard": "old",
    "max_age": 2_000_000_000,
    "deny_delete": False,
    "storage": "memory",
    "no_ack": True,
}


@pytest.mark.parametrize("name", UNSAFE)
def test_a_stream_that_could_lose_what_it_acknowledges_is_refused_with_what_to_change(one, name):
    log, _, relay, _, _, servers = one
    log("front", "append", "--create", stdin="a\n")
    safe = {"storage": "file", "retention": "limits", "discard": "new", "deny_delete": True, "num_replicas": 1}
    made = Client(servers.ports[0][0]).ask("STREAM.CREATE.trial", **{"name": "trial", "subjects": ["loghold.trial"], **safe, name: UNSAFE[name]})
    assert "error" not in made, made
    ended = relay("front").ended()
    assert ended.code == 1 and f"`{name}`" in ended.stderr, ended


def test_what_servers_refuse_for_good_ends_the_relay_and_says_what_helps(one, machines, place):
    log, _, _, _, words, servers = one
    log("front", "append", "--create", stdin="a\n")
    assert "--replicas 1" in log("front", "relay", *words, code=1).stderr
    client, monitor, _ = servers.ports[0]
    config = place / "nats-0.conf"
    config.write_text(config.read_text() + "authorization { user: me, password: secret }\n")
    servers.kill(0)
    servers.servers[0] = subprocess.Popen(["nats-server", "-c", str(config)], env=environment(), stderr=subprocess.DEVNULL)
    until(lambda: is_answering(client), "the server answers")
    more = ["--stream", "trial", "--replicas", "1", "--monitor", f"127.0.0.1:{monitor}", "--nats"]
    assert "user:password@" in log("front", "relay", *more, f"nats://127.0.0.1:{client}", code=1).stderr
    hold, start = machines
    start("front", "relay", *more, f"nats://me:secret@127.0.0.1:{client}")
    until(lambda: log("front", "consumers", "-o", "json").json()[0]["position"] == 1, "it is sent")
