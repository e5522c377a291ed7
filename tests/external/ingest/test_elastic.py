"""Elasticsearch's `_bulk`, with its own client and with rsyslog."""

import pathlib
import shutil
import subprocess
from typing import Any

import elasticsearch
import elasticsearch.helpers
import pytest

from hold import until
from query_client import rows
from stream_daemon import ADDRESS, Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

TOKEN = "a-token-of-enough-letters"


def test_the_python_client_needs_only_the_address(daemon: Daemon) -> None:
    with elasticsearch.Elasticsearch(f"http://{ADDRESS}", http_compress=True) as client:
        assert client.ping() and client.info()["version"]["number"] and client.cluster.health()["status"] == "green"
        assert client.indices.put_index_template(name="app", index_patterns=["app-*"])["acknowledged"]
        assert client.indices.exists(index="app") and client.indices.create(index="app")["acknowledged"]
        with pytest.raises(elasticsearch.BadRequestError, match="ingest pipelines are not supported"):
            client.indices.put_index_template(name="app", index_patterns=["app-*"], template={"settings": {"index.default_pipeline": "redact"}})
        sent: list[dict[str, Any]] = [{"_index": f"app-2026.03.{1 + n % 2:02}", "n": n, "user": {"name": f"Zoë {n}"}} for n in range(1200)]
        assert elasticsearch.helpers.bulk(client, sent, refresh="wait_for") == (1200, [])
        assert client.index(index="app", id="a/1", document={"n": 1200})["_id"] == "a/1"
        assert client.index(index="app", document={"n": 1201})["_id"] == "1202"
        client.indices.refresh(index="app")
        with pytest.raises(elasticsearch.NotFoundError, match="supports only document ingestion"):
            client.search(index="app")
        with pytest.raises(elasticsearch.BadRequestError, match="ingest pipelines are not supported"):
            client.index(index="app", document={"password": "x"}, pipeline="redact")
    assert rows("SELECT _index, n, app.user FROM app WHERE n < 1200 ORDER BY _record") == sent
    assert rows("SELECT _id FROM app WHERE n >= 1200 ORDER BY n") == [{"_id": "a/1"}, {"_id": None}]
    assert "<html" in daemon.ask("/", Accept="*/*")
    assert [daemon.open("/mistyped", method).status for method in ("GET", "PUT")] == [404, 404]


def test_each_item_has_an_outcome_of_its_own(idle: Daemon) -> None:
    idle.serve("--http", ADDRESS, "--http-token", idle.file("tokens", f"{TOKEN} append=a* read=a*\n".encode()))
    actions: list[Any] = [
        *({"create": {"_index": "a", "_id": "x"}}, {"n": 1}),
        {"delete": {"_index": "a", "_id": "x"}},
        *({"update": {"_index": "a", "_id": "x"}}, {"doc": {"n": 2}}),
        *({"index": {"_index": "b"}}, {"n": 3}),
        *({"index": {"_index": "a b"}}, {"n": 4}),
        *({"index": {"_index": "a"}}, '{"n":'),
        *({"index": {"_index": "a2"}}, b'{"m":"caf\xe9"}'),
        *({"index": {"_index": "a"}}, {"n": 5}),
    ]
    with elasticsearch.Elasticsearch(f"http://{ADDRESS}", api_key=TOKEN) as client:
        answer = client.bulk(operations=actions)
        with pytest.raises(elasticsearch.AuthenticationException):
            client.options(api_key="wrong").bulk(operations=actions)
    found = [(action, item["status"]) for entry in answer["items"] for action, item in entry.items()]
    assert answer["errors"] and found == [("create", 201), ("delete", 400), ("update", 400), *(("index", status) for status in (403, 400, 400, 201, 201))]
    right = {"Authorization": f"Bearer {TOKEN}"}
    assert rows("SELECT n FROM a ORDER BY n", **right) == [{"n": 1}, {"n": 5}] and rows("SELECT m FROM a2", **right) == [{"m": "caf\ufffd"}]
    assert any("delete is not supported" in note for note in idle.ask("/v1/streams/a", **right)["notes"])
    assert "line 3" in idle.ask("/a/_bulk", 400, "POST", b'{"index":{}}\n{"n":6}\n{"n":7}\n', **right)["error"]["reason"]
    assert rows("SELECT count(*) AS n FROM a", **right) == [{"n": 2}]


@pytest.mark.parametrize("more", ["", f'bulkmode="on" uid="anybody" pwd="{TOKEN}"'])
def test_rsyslog_needs_only_the_address(idle: Daemon, more: str) -> None:
    idle.serve(*(("--http", ADDRESS, "--http-token", idle.file("tokens", TOKEN.encode())) if more else ()))
    program, right = pathlib.Path(shutil.which("rsyslogd") or "rsyslogd is not on PATH"), {"Authorization": f"Bearer {TOKEN}"}
    (modules,) = program.parents[1].glob("lib/*/rsyslog")
    lines = [b'event "%d"' % number for number in range(120)]
    lines[41] = b"caf\xe9"
    settings = f"""global(workDirectory="{idle.place}") module(load="imfile") module(load="omelasticsearch")
        input(type="imfile" file="{idle.file("events.log", b"".join(line + bytes([10]) for line in lines))}" tag="app" ruleset="out")
        ruleset(name="out") {{ action(type="omelasticsearch" server="127.0.0.1" serverport="9700" errorFile="{idle.place}/errors" {more}) }}"""
    words = [str(program), "-n", "-M", str(modules), "-i", "NONE", "-f", str(idle.file("rsyslog.conf", settings.encode()))]
    with subprocess.Popen(words, env=idle.environment | {"LD_LIBRARY_PATH": str(modules.parent)}) as shipper:
        try:
            until(lambda: sum(stream["rows"] or 0 for stream in idle.ask("/v1/streams", **right)["streams"]) >= 120, "all events have come")
        finally:
            shipper.kill()
    assert [row["message"] for row in rows("SELECT message FROM system ORDER BY _record", **right)] == [line.decode(errors="replace") for line in lines]
    assert not (idle.place / "errors").exists()
