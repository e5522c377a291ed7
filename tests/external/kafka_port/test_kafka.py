"""What Kafka's clients can rely on: records come back equal, groups, administration, tokens, and refusals."""

import contextlib
import json
import signal
import socket
import struct
import subprocess
import sys
import typing

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic
from kafka.admin import KafkaAdminClient
from kafka.protocol.admin import DescribeClusterRequest
from kafka.protocol.old.group import HeartbeatRequest, JoinGroupRequest, SyncGroupRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

from hold import RUN_SECONDS_MAX, until
from kafka_client import BROKER, member, positions, refused, send, take
from kafka_requests import ask_broker
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from stream_steps import column, sealed

WRITER, READER = "w" * 32, "r" * 32


def said(daemon: Daemon) -> str:
    return (daemon.place / "serve.log").read_text()


def test_records_come_back_equal_and_have_their_columns(idle: Daemon) -> None:
    idle.serve("--seal-after", "1s")
    records = [
        {"key": "é".encode(), "value": b'{"n":1}', "headers": [("a", b"1"), ("a", b"2"), ("none", None)], "timestamp": 1_700_000_000_123},
        {"key": b"\xff\x00", "value": None, "headers": None, "timestamp": 1_700_000_001_000},
        {"key": b"", "value": b"", "headers": None, "timestamp": 1_700_000_002_000},
        {"key": None, "value": b'\x00\x00\x00\x00\x07{"n":4}', "headers": None, "timestamp": 1_700_000_003_000},
        {"key": None, "value": b"\x00\x00\x00\x00\x08\x02a", "headers": None, "timestamp": 1_700_000_004_000},
    ]
    assert send("t", *records) == [0, 1, 2, 3, 4]
    for _ in ("before the seal", "after it"):
        assert column(idle, "default.t", "_key") == ["é", r"\xff00", "", None, None]
        assert column(idle, "default.t", "_tombstone") == [False, True, False, False, False]
        assert column(idle, "default.t", "n") == [1, None, None, 4, None]
        assert column(idle, "default.t", "_schema_id") == [None, None, None, 7, None]
        sealed(idle)
    assert "2023-11-14 22:13:20.123" in str(idle.ask("/v1/streams/t/rows")).replace("T", " ")
    assert "Schema Registry" in idle.run("stream", "show", "t").stdout
    assert idle.records("t")[0] == b'{"n":1}' and idle.run("tail", "t").stdout.startswith('{"n":1}\n')
    with member("g", "t") as consumer:
        found = take(consumer, 5)
        assert [{"key": one.key(), "value": one.value(), "headers": one.headers(), "timestamp": one.timestamp()[1]} for one in found] == records
        assert consumer.offsets_for_times([TopicPartition("t", 0, 1_700_000_001_001)], RUN_SECONDS_MAX)[0].offset == 2
        assert consumer.get_watermark_offsets(TopicPartition("t", 0)) == (0, 5)


def produce_numbered(*firsts: int) -> list[tuple[int, int]]:
    """Sends batches of two records of one idempotent producer without waiting, and returns the error and the offset of each."""
    with socket.create_connection(("127.0.0.1", 9092), timeout=RUN_SECONDS_MAX) as connection, connection.makefile("rb") as answers:
        for first in firsts:
            builder = DefaultRecordBatchBuilder(2, 0, False, producer_id=7, producer_epoch=0, base_sequence=first, batch_size=1 << 20)
            for place in range(2):
                builder.append(place, 1_700_000_000_000, None, b"%d" % (first + place), [])
            batch = bytes(builder.build())
            request = struct.pack(">hhihhhiih1siii", 0, 3, 0, -1, -1, -1, 1000, 1, 1, b"t", 1, 0, len(batch)) + batch
            connection.sendall(len(request).to_bytes(4) + request)
        return [struct.unpack_from(">hq", answers.read(int.from_bytes(answers.read(4))), 19) for _ in firsts]


def test_a_batch_that_is_sent_again_is_stored_once_also_after_a_kill(daemon: Daemon) -> None:
    """A kill seldom falls between a write and its answer, so this test repeats the batches itself."""
    out_of_order = (KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
    daemon.post("t", b"{}")
    assert produce_numbered(0, 2, 2, 0, 6) == [(0, 1), (0, 3), (0, 3), (0, 1), out_of_order]
    daemon.kill()
    daemon.serve()
    assert produce_numbered(6, 0, 2, 4) == [out_of_order, (0, 1), (0, 3), (0, 5)]
    assert daemon.records("t") == [b"{}", *(b"%d" % number for number in range(6))]


def test_a_member_takes_over_from_one_that_leaves_and_from_one_that_is_killed(daemon: Daemon) -> None:
    send("t", *[{"value": b"%d" % n} for n in range(3)])
    with contextlib.ExitStack() as first:
        take(first.enter_context(member("g", "t")), 3)
    admin = AdminClient(BROKER)
    members = lambda: admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).members  # noqa: E731
    settings = BROKER | {"group.id": "g", "client.id": "a", "session.timeout.ms": 3000, "heartbeat.interval.ms": 200}
    program = f"import confluent_kafka\nc = confluent_kafka.Consumer({settings})\nc.subscribe(['t'])\nwhile True: c.poll(0.1)"
    daemon.commands.append(doomed := subprocess.Popen([sys.executable, "-c", program]))
    until(members, "the first member has joined")
    with member("g", "t", **{"client.id": "b"}) as second:
        shares = lambda: sorted((one.client_id, len(one.assignment.topic_partitions)) for one in members() if one.assignment)  # noqa: E731
        until(lambda: second.poll(0.05) or shares() == [("a", 1), ("b", 0)], "the second member waits")
        doomed.kill()
        doomed.wait()
        send("t", {"value": b"3"})
        assert [one.value() for one in take(second, 1)] == [b"3"]
    send("t", {"value": b"4"})
    assert "kafka.g is 1 record behind" in daemon.run("status").stdout


def join_group(member_id: str = "", instance_id: str | None = None) -> dict[str, typing.Any]:
    return ask_broker(JoinGroupRequest[5]("g", 60_000, 60_000, member_id, instance_id, "consumer", [("range", b"")]))


def test_a_new_member_gets_its_id_first_and_joins_with_it(daemon: Daemon) -> None:
    admin = AdminClient(BROKER)
    state = lambda: admin.describe_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX).state.name  # noqa: E731
    assert state() == "DEAD"
    first = join_group()
    assert (first["error_code"], state()) == (KafkaError.MEMBER_ID_REQUIRED, "EMPTY")
    joined = join_group(first["member_id"])
    assert (joined["error_code"], joined["member_id"], state()) == (0, first["member_id"], "COMPLETING_REBALANCING")
    assert "was rejected" not in said(daemon)


def test_a_kill_does_not_fence_a_static_member_that_has_just_got_a_new_id(daemon: Daemon) -> None:
    old = join_group(instance_id="one")["member_id"]
    assert ask_broker(SyncGroupRequest[3]("g", 1, old, "one", []))["error_code"] == 0
    new = join_group(instance_id="one")["member_id"]
    assert new.startswith("one-")
    daemon.kill()
    daemon.serve()
    assert [ask_broker(HeartbeatRequest[3]("g", 1, own, "one"))["error_code"] for own in (new, old)] == [0, KafkaError.FENCED_INSTANCE_ID]


def test_the_cluster_is_described_with_its_one_broker(daemon: Daemon) -> None:
    cluster = ask_broker(DescribeClusterRequest[0](include_cluster_authorized_operations=False))
    assert (cluster["error_code"], cluster["cluster_id"], cluster["controller_id"]) == (0, "loghold", 1)
    controllers = ask_broker(DescribeClusterRequest[1](include_cluster_authorized_operations=False, endpoint_type=2))
    assert (controllers["error_code"], controllers["brokers"]) == (114, [])
    with contextlib.closing(KafkaAdminClient(bootstrap_servers="127.0.0.1:9092")) as admin:
        for described in (cluster, admin.describe_cluster()):
            assert [(one["broker_id"], one["host"], one["port"]) for one in described["brokers"]] == [(1, "127.0.0.1", 9092)]


def test_a_group_without_members_expires_and_one_with_a_member_stays(idle: Daemon) -> None:
    idle.serve("--group-expiry", "2s")
    send("t", {"value": b"1"})
    with member("stays", "t") as staying:
        take(staying, 1)
        staying.commit(asynchronous=False)
        with member("left / é", "t") as leaving:
            take(leaving, 1)
        admin = AdminClient(BROKER)
        groups = lambda: sorted(one.group_id for one in admin.list_consumer_groups().result(RUN_SECONDS_MAX).valid)  # noqa: E731
        until(lambda: staying.poll(0.05) or groups() == ["stays"], "the abandoned group is gone")
        assert [name for name in positions(idle, "t") if name.startswith("kafka")] == ["kafka.stays"]


def test_topics_are_made_described_and_deleted_and_the_rest_is_refused(daemon: Daemon) -> None:
    admin = AdminClient(BROKER)
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(RUN_SECONDS_MAX)
    assert list(admin.list_topics().topics) == ["orders"] == [row["name"] for row in daemon.ask("/v1/streams")["streams"]]
    [settings] = [answer.result(RUN_SECONDS_MAX) for answer in admin.describe_configs([ConfigResource("topic", "orders")]).values()]
    assert (settings["cleanup.policy"].value, settings["retention.ms"].value) == ("delete", str(7 * 86_400_000))
    for answers, name, words in [
        (admin.create_topics([NewTopic("orders", 1)]), "TOPIC_ALREADY_EXISTS", None),
        (admin.create_topics([NewTopic("many", 257)]), "INVALID_PARTITIONS", "1 to 256 partitions"),
        (admin.create_partitions([NewPartitions("orders", 1)]), "INVALID_PARTITIONS", "can only grow"),
        (admin.create_topics([NewTopic("safe", 1, 3)]), "INVALID_REPLICATION_FACTOR", "--ack bucket"),
        (admin.create_topics([NewTopic("safe", 1, config={"min.insync.replicas": "2"})]), "INVALID_CONFIG", "--kafka-accept-replicas"),
        (admin.create_topics([NewTopic("stamped", 1, config={"message.timestamp.type": "LogAppendTime"})]), "INVALID_CONFIG", "LogAppendTime"),
    ]:
        error = refused(answers)
        assert error.name() == name and (not words or (words in error.str() and words in said(daemon)))
    with pytest.raises(KafkaException, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
        Producer(BROKER | {"transactional.id": "one"}).init_transactions(RUN_SECONDS_MAX)
    assert "transactions are not supported" in said(daemon)
    # A few kilobytes on the wire unpack to more than a batch may have.
    large = {"compression.type": "zstd", "message.max.bytes": 100 << 20}
    assert send("orders", {"value": bytes(20 << 20)}, **large) == ["MSG_SIZE_TOO_LARGE"]
    admin.delete_topics(["orders"])["orders"].result(RUN_SECONDS_MAX)
    assert daemon.ask("/v1/streams")["streams"] == []


def test_a_quiet_daemon_still_says_what_a_client_removes(idle: Daemon) -> None:
    idle.serve("--quiet")
    send("t", {"value": b"1"})
    with member("g", "t") as reader:
        take(reader, 1)
    admin = AdminClient(BROKER)
    admin.delete_consumer_groups(["g"])["g"].result(RUN_SECONDS_MAX)
    admin.delete_topics(["t"])["t"].result(RUN_SECONDS_MAX)
    until(lambda: "has removed the stream t with its table" in said(idle), "the removal is said")
    assert 'has removed the group "g"' in said(idle)


def test_a_token_is_the_password_and_has_its_scopes_over_tls(idle: Daemon) -> None:
    key, certificate = idle.place / "key.pem", idle.place / "certificate.pem"
    words = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-subj", "/CN=localhost"]
    subprocess.run([*words, "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate], check=True, capture_output=True)
    assert "--http-token" in idle.run("serve", idle.place / "data", "--kafka", "0.0.0.0:9092", code=2).stderr
    tokens = idle.file("tokens", f"{WRITER} append\n{READER} read\n{READER}-2 name=other read\n".encode())
    idle.serve("--kafka", "0.0.0.0:9092", "--kafka-advertised", "localhost:9092", "--http-token", tokens, "--tls-cert", certificate, "--tls-key", key)

    def using(token: str) -> dict[str, object]:
        secure = {"bootstrap.servers": "localhost:9092", "security.protocol": "SASL_SSL", "ssl.ca.location": str(certificate)}
        return secure | {"sasl.mechanism": "PLAIN", "sasl.username": "any", "sasl.password": token}

    assert send("t", {"value": b"1"}, **using(WRITER)) == [0]
    assert send("t", {"value": b"2"}, **using(READER)) == ["TOPIC_AUTHORIZATION_FAILED"]
    for settings, words in [
        (using("x" * 32), "not one of the server's tokens"),
        (using("") | {"security.protocol": "SSL"}, "requires a valid token"),
        ({}, "requires TLS"),
    ]:
        stranger = Producer(BROKER | settings)
        stranger.produce("t", b"3")
        until(lambda words=words: words in said(idle), words)
        stranger.purge()
    with member("g", "t", **using(READER)) as consumer:
        assert [one.value() for one in take(consumer, 1)] == [b"1"]
        assert consumer.get_watermark_offsets(TopicPartition("t", 0)) == (0, 1)
        assert [broker.host for broker in consumer.list_topics().brokers.values()] == ["localhost"]
        # The group has committed nothing yet.
        with member("g", "t", **using(f"{READER}-2")) as intruder:
            assert intruder.poll(RUN_SECONDS_MAX).error().name() == "GROUP_AUTHORIZATION_FAILED"
    with member("g", "t", **using(WRITER)) as consumer:
        assert consumer.poll(RUN_SECONDS_MAX).error().name() == "GROUP_AUTHORIZATION_FAILED"
    admin = AdminClient(using(READER))
    assert refused(admin.delete_topics(["t"])).name() == "TOPIC_AUTHORIZATION_FAILED"


@pytest.mark.parametrize("left", ["", f"{READER} read=other"], ids=["removed", "narrowed"])
def test_a_waiting_fetch_gets_no_record_after_its_token_has_lost_the_right(idle: Daemon, left: str) -> None:
    idle.serve("--http-token", idle.file("tokens", f"{WRITER} append\n{READER} read\n".encode()))
    assert idle.process
    idle.post("t", b"1", Authorization=f"Bearer {WRITER}")
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "any", "sasl.password": READER}
    # A consumer that cannot log in any more closes only after its session timeout.
    with member("g", "t", **login, **{"fetch.wait.max.ms": 30_000, "session.timeout.ms": 6000}) as consumer:
        take(consumer, 1)
        # The client sends its next fetch meanwhile.
        assert consumer.poll(0.3) is None
        idle.file("tokens", f"{WRITER} append\n{left}\n".encode())
        idle.process.send_signal(signal.SIGHUP)
        until(lambda: idle.open("/v1/streams/t/records", Authorization=f"Bearer {READER}").status in (401, 403), "the reload")
        idle.post("t", b"2", Authorization=f"Bearer {WRITER}")
        until(lambda: "while the request was waiting" in said(idle), "the refusal")
        assert [one.value() for one in consumer.consume(10, 0.5) if not one.error()] == []


def test_the_daemon_runs_without_the_default_port_but_not_without_one_that_is_named(idle: Daemon) -> None:
    with socket.create_server(("127.0.0.1", 9092)):
        assert "9092" in idle.run("serve", idle.place / "data", "--kafka", "127.0.0.1:9092", code=1).stderr
        idle.serve()
        assert "Kafka clients cannot connect" in said(idle) and idle.ask("/v1/streams")["kafka"] is None
    idle.kill()
    idle.serve("--kafka", "off")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", 9092))


def test_a_request_with_false_lengths_ends_only_its_own_connection(daemon: Daemon) -> None:
    many_topics = struct.pack(">hhihi", 3, 1, 7, -1, 2**31 - 1)
    for request in (struct.pack(">i", 2**31 - 1), struct.pack(">i", len(many_topics)) + many_topics, b"GET / HTTP/1.1\r\n\r\n"):
        with socket.create_connection(("127.0.0.1", 9092), timeout=RUN_SECONDS_MAX) as connection:
            connection.sendall(request)
            assert connection.recv(1) == b""
    assert send("t", {"value": json.dumps({"n": 1})}) == [0]
