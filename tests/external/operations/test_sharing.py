"""Several applications share a daemon, also behind the manual's nginx."""

import contextlib
import json
import subprocess

import boto3
import pytest
from botocore.exceptions import ClientError
from confluent_kafka import Consumer, KafkaException, TopicPartition
from pyiceberg.catalog import load_catalog

from hold import RUN_SECONDS_MAX, until
from kafka_client import BROKER
from manual import examples
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

SHOP, SALES, WATCH, ADMIN, SECRET = (letter * 32 for letter in "abcde")
TOKENS = f"{SHOP} name=shop append=orders*\n{SALES} name=sales read=orders*\n{WATCH} name=watch monitor\n{ADMIN} name=operator\n"


def by(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


def serve_shared(daemon: Daemon, *words: str) -> None:
    keys = daemon.file("keys", f"sales:{SECRET} name=sales read=orders*\n".encode())
    daemon.serve("--http-token", daemon.file("tokens", TOKENS.encode()), "--keys", keys, *words)
    for stream in ("orders", "salaries"):
        daemon.ask(f"/v1/streams/{stream}/records", 201, "POST", b'{"n":1}', **by(ADMIN))


def test_a_token_reaches_only_the_streams_of_its_patterns(idle: Daemon) -> None:
    serve_shared(idle)
    idle.ask("/v1/streams/orders_eu/records", 201, "POST", b"{}", **by(SHOP))
    idle.ask("/v1/streams/salaries/records", 403, "POST", b"{}", **by(SHOP))
    idle.ask("/v1/streams/orders/records", 403, **by(SHOP))
    assert [row["name"] for row in idle.ask("/v1/streams", **by(SALES))["streams"]] == ["orders", "orders_eu"]
    for route in ("", "/records", "/rows"):
        assert [idle.open(f"/v1/streams/{name}{route}", **by(SALES)).status for name in ("orders", "salaries")] == [200, 403]
    idle.ask("/v1/streams/orders/records", 403, **by(WATCH))
    counts = [line for line in idle.ask("/metrics", **by(WATCH)).splitlines() if line.startswith("loghold_refused_appends")]
    assert any('stream="salaries"' in line and 'token="shop"' in line for line in counts), counts
    idle.open("/v1/streams/orders_eu", "DELETE", **by(ADMIN)).read()
    until(lambda: "requested by operator at 127.0.0.1" in (idle.place / "serve.log").read_text(), "the change is printed")


def test_kafkas_clients_have_the_same_patterns(idle: Daemon) -> None:
    serve_shared(idle)

    def kcat(token: str, *words: str) -> subprocess.CompletedProcess[str]:
        settings = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=token", f"sasl.password={token}"]
        command = ["kcat", "-b", "127.0.0.1:9092", *(f"-X{one}" for one in settings), *words]
        return subprocess.run(command, input='{"n":2}', capture_output=True, text=True, timeout=RUN_SECONDS_MAX, check=False)

    assert [topic["topic"] for topic in json.loads(kcat(SALES, "-LJ").stdout)["topics"]] == ["orders"]
    assert kcat(SHOP, "-Pt", "orders").returncode == 0 and kcat(SHOP, "-Pt", "salaries").returncode != 0
    assert kcat(SALES, "-Cet", "orders").stdout.splitlines() == ['{"n":1}', '{"n":2}']
    assert kcat(SALES, "-Cet", "salaries").stdout == ""
    from_start = ("-Xauto.offset.reset=earliest", "-e", "-G")
    assert kcat(ADMIN, *from_start, "payroll", "salaries").stdout
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "token", "sasl.password": SALES}
    with contextlib.closing(Consumer(BROKER | login | {"group.id": "payroll"})) as other, pytest.raises(KafkaException, match="GROUP_AUTHORIZATION_FAILED"):
        other.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    assert "authorization failed" in kcat(SALES, *from_start, "payroll", "orders").stderr
    assert kcat(SALES, *from_start, "reports", "orders").stdout.splitlines() == ['{"n":1}', '{"n":2}']


def test_a_key_reads_only_the_tables_and_files_of_its_patterns(idle: Daemon) -> None:
    serve_shared(idle)
    catalog = load_catalog("loghold", type="rest", uri=idle.ask("/v1/streams", **by(ADMIN))["engines"], credential=f"sales:{SECRET}")
    assert catalog.list_tables("default") == [("default", "orders")]
    table = catalog.load_table("default.orders")
    bucket, key = next(iter(table.scan().plan_files())).file.file_path.removeprefix("s3://").split("/", 1)
    s3 = boto3.client("s3", endpoint_url="http://127.0.0.1:9000", aws_access_key_id="sales", aws_secret_access_key=SECRET, region_name="us-east-1")
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read(4) == b"PAR1"
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.get_object(Bucket=bucket.replace("orders", "salaries"), Key=key.replace("orders", "salaries"))


def test_the_lines_for_nginx_serve_senders_followers_and_engines_with_tls_and_a_path(idle: Daemon) -> None:
    place, proxy = idle.place, "https://localhost:8443"
    subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=critical,CA:FALSE"]
    files = ["-keyout", "key.pem", "-out", "cert.pem"]
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files], cwd=place, check=True, capture_output=True)
    (lines,) = examples("docs/service.md", "nginx")
    folders = "".join(f"{kind}_temp_path {place}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    server = f"listen 127.0.0.1:8443 ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem; {lines.code}"
    settings = f"daemon off; master_process off; pid {place}/nginx.pid; events {{}} http {{ access_log off; {folders} server {{ {server} }} }}"
    serve_shared(idle, "--s3-advertised", f"{proxy}/tables")
    idle.commands.append(subprocess.Popen(["nginx", "-e", "stderr", "-p", place, "-c", idle.file("nginx.conf", settings.encode())]))
    until((place / "nginx.pid").exists, "nginx listens")
    through = ("--server", f"{proxy}/loghold", "--ca-file", place / "cert.pem", "--token-file", idle.file("admin", ADMIN.encode()))
    follower = idle.start("tail", "orders", "-f", "-o", "raw", *through)
    assert follower.stdout and follower.stdout.readline() == b'{"n":1}\n'
    idle.run("append", "orders", *through, stdin=b'{"n":2}\n')
    assert follower.stdout.readline() == b'{"n":2}\n'
    idle.give_extensions()
    assert idle.run("sql", *through, "-o", "raw", "SELECT sum(n) FROM orders", LOGHOLD_CATALOG_KEY=f"sales:{SECRET}").stdout == "3\n"
