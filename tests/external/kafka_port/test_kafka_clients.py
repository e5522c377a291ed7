"""Real clients of Kafka write and read with their default settings, also while the daemon is killed."""

import json
import os
import pathlib
import random
import shutil
import subprocess
import sys
import time
import typing

import pytest

from hold import RUN_SECONDS_MAX, SEED, number_of, repetitions, until
from kafka_client import positions
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import column

PROGRAMS = pathlib.Path(__file__).parents[1] / "kafka_clients"
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
KILLS = number_of("LOGHOLD_KAFKA_KILLS", repetitions(1, 3))

# Only `cargo xtask prove` installs the client in Java, which comes with Trino.
JAVA = ["java"] if number_of("LOGHOLD_KAFKA_JAVA", 0) else []
CLIENTS = ["confluent-kafka", "confluent-kafka-idempotent", "kafka-python", "aiokafka", "kafkajs", *JAVA]
IDEMPOTENT = ["confluent-kafka-idempotent", "kafka-python", "java"]


def start(client: str, *words: object, output: int | typing.IO[str] = subprocess.PIPE) -> subprocess.Popen[str]:
    variables = dict(os.environ)
    if client == "kafkajs":
        variables["NODE_PATH"] = str(pathlib.Path(shutil.which("biome") or "biome is not on PATH").parents[1])
        program = ["node", PROGRAMS / "node.cjs"]
    elif client == "java":
        prefix = pathlib.Path(shutil.which("trino-server") or "trino-server is not on PATH").parents[1]
        home = prefix / "opt/trino-server"
        program = [prefix / "bin/java", "-cp", f"{home}/plugin/kafka/*:{home}/lib/*", PROGRAMS / "Client.java"]
    else:
        program = [sys.executable, PROGRAMS / "python.py", client]
    return subprocess.Popen([*program, *map(str, words)], stdin=subprocess.PIPE, stdout=output, text=True, env=variables)


def finish(process: subprocess.Popen[str], numbers: range = range(0)) -> list[list[str]]:
    """Returns the words of each line that a client has printed."""
    try:
        printed, _ = process.communicate(lines(numbers), timeout=RUN_SECONDS_MAX)
    finally:
        process.kill()
    assert process.returncode == 0
    return [line.split() for line in (printed or "").splitlines()]


def lines(numbers: range) -> str:
    return "".join(f"{number}\n" for number in numbers)


def as_read(offset: int, number: int) -> list[str]:
    return [str(offset), f"k{number}", f"v{number}", f'{{"n":{number}}}']


@pytest.mark.parametrize("client", CLIENTS)
def test_each_codec_is_read_and_a_group_continues_after_a_kill(daemon: Daemon, client: str) -> None:
    # The other codecs of kafkajs are packages of their own.
    codecs = CODECS[:2] if client == "kafkajs" else CODECS
    for place, codec in enumerate(codecs):
        numbers = range(place * 200, place * 200 + 200)
        assert sorted(finish(start(client, "produce", "t", codec), numbers)) == sorted([str(n), str(n)] for n in numbers)
    count = len(codecs) * 200
    assert finish(start(client, "consume", "t", "billing", count)) == [as_read(n, n) for n in range(count)]
    daemon.kill()
    daemon.serve()
    assert positions(daemon, "t")["kafka.billing"] == count
    finish(start(client, "produce", "t", "none"), range(count, count + 3))
    assert finish(start(client, "consume", "t", "billing", 3)) == [as_read(n, n) for n in range(count, count + 3)]


@pytest.mark.parametrize("client", CLIENTS)
def test_every_acknowledged_record_is_a_row_although_the_daemon_is_killed(idle: Daemon, client: str) -> None:
    print("LOGHOLD_SEED", SEED)
    chance, each = random.Random(SEED), 1000
    idle.serve("--seal-after", "1s")
    idle.run("stream", "pin", "t", "n", "long")
    # A pipe would fill up, and the client would stop sending.
    with (idle.place / "acknowledged").open("w") as output:
        producer = start(client, "produce", "t", "gzip", output=output)
    idle.commands.append(producer)
    assert producer.stdin
    for kill in range(KILLS):
        first = 2 * kill * each
        producer.stdin.write(lines(range(first, first + each)))
        producer.stdin.flush()
        until(lambda first=first: b'{"n":%d}' % (first + each // 2) in idle.records("t"), "the producer is connected")
        producer.stdin.write(lines(range(first + each, first + 2 * each)))
        producer.stdin.flush()
        # The kill is to hit the records at any stage of their way.
        time.sleep(chance.uniform(0, 0.05))
        idle.kill()
        idle.serve("--seal-after", "1s")
    count = 2 * KILLS * each
    finish(producer)
    acknowledged = dict(map(int, line.split()) for line in (idle.place / "acknowledged").read_text().splitlines())
    numbers = column(idle, "default.t", "n")
    assert sorted(acknowledged) == list(range(count))
    assert [number for number, offset in acknowledged.items() if numbers[offset] != number] == []
    if client in IDEMPOTENT:
        assert numbers == list(range(count))
    assert column(idle, "default.t", "_key") == [f"k{n}" for n in numbers]
    assert list(map(json.loads, column(idle, "default.t", "_headers"))) == [{"h": f"v{n}"} for n in numbers]
    assert finish(start(client, "consume", "t", "g", len(numbers))) == [as_read(*pair) for pair in enumerate(numbers)]


@pytest.mark.waits
def test_kafkajs_resets_a_group(daemon: Daemon) -> None:
    finish(start("kafkajs", "produce", "t", "none"), range(3))
    finish(start("kafkajs", "consume", "t", "g", 3))
    finish(start("kafkajs", "reset", "t", "g", "earliest"))
    assert positions(daemon, "t")["kafka.g"] in (0, None)
    finish(start("kafkajs", "reset", "t", "g", "latest"))
    assert "kafka.g" not in positions(daemon, "t")
    said = (daemon.place / "serve.log").read_text()
    assert [said.count(line) for line in ('for the new group "g"', 'has removed the offset of the group "g" in the stream t')] == [1, 1]


def kcat(*words: str, given: str = "") -> str:
    return subprocess.run(["kcat", "-b", "127.0.0.1:9092", *words], input=given, stdout=subprocess.PIPE, text=True, timeout=RUN_SECONDS_MAX, check=True).stdout


def test_kcat_writes_and_reads_in_a_group(daemon: Daemon) -> None:
    for place, codec in enumerate(CODECS):
        kcat("-P", "-t", "t", "-z", codec, "-K", " ", given="".join(f'k{n} {{"n":{n}}}\n' for n in range(place * 100, place * 100 + 100)))
        daemon.kill()
        daemon.serve()
    assert column(daemon, "default.t", "n") == list(range(500))
    in_group = ["-G", "g", "-X", "auto.offset.reset=earliest", "-e", "-f", r"%o %k %s\n", "t"]
    assert kcat(*in_group) == "".join(f'{n} k{n} {{"n":{n}}}\n' for n in range(500))
    daemon.post("t", b'{"n":"by HTTP"}')
    assert kcat(*in_group) == '500  {"n":"by HTTP"}\n'
    assert 'topic "t" with 1 partitions' in kcat("-L")
