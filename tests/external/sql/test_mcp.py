"""The official MCP client, with a token for one stream: directly, through a standby, and behind the manual's nginx."""

import asyncio
import contextlib
import http.client
import json
import subprocess
from collections.abc import AsyncIterator
from typing import Any

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client
from mcp.types import TextContent

from daemons import HELD, Member, three_members  # noqa: F401 - a fixture
from hold import until
from manual import examples
from query_client import ENDLESS
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

ADMIN, READER = "a" * 32, "r" * 32
TOKENS = f"{ADMIN}\n{READER} read=orders\n".encode()
VERSIONS = {"auto": "2026-07-28", "legacy": "2025-11-25"}
ORDERS = b"""{"id":9007199254740993,"customer":{"city":"Oslo"},"total":30}
{"id":2,"customer":{"city":"Lyon"},"total":5}
{"id":3,"customer":{"city":"Oslo"},"total":12}"""
HIDDEN = ("salaries", "payroll", "employee", "Mallory")


def fill(daemon: Daemon) -> None:
    daemon.post("orders", ORDERS, Authorization=f"Bearer {ADMIN}")
    daemon.post("salaries", b'{"employee":"Mallory"}', Authorization=f"Bearer {ADMIN}")
    for view, sql in [("large_orders", b"SELECT id FROM orders WHERE total > 10"), ("payroll", b"FROM salaries")]:
        daemon.ask(f"/v1/views/{view}", 200, "PUT", sql, Authorization=f"Bearer {ADMIN}")


@contextlib.asynccontextmanager
async def connect(url: str, mode: str) -> AsyncIterator[Client]:
    transport = httpx2.AsyncClient(headers={"Authorization": f"Bearer {READER}"}, timeout=60, trust_env=False)
    async with transport, Client(streamable_http_client(url, http_client=transport), mode=mode) as client:
        assert client.protocol_version == VERSIONS[mode]
        yield client


async def call(client: Client, tool: str, **arguments: str) -> tuple[bool, str]:
    result = await client.call_tool(tool, arguments)
    [content] = result.content
    assert isinstance(content, TextContent)
    return result.is_error, content.text


async def output(client: Client, tool: str, **arguments: str) -> Any:
    is_error, text = await call(client, tool, **arguments)
    assert not is_error and not any(word in text for word in HIDDEN), text
    return json.loads(text)


async def error(client: Client, tool: str, **arguments: str) -> str:
    is_error, text = await call(client, tool, **arguments)
    assert is_error, text
    return text


async def answer_three_questions(client: Client) -> None:
    tools = (await client.list_tools()).tools
    assert [tool.name for tool in tools if tool.annotations and tool.annotations.read_only_hint] == ["list_tables", "describe_table", "query"]
    assert await output(client, "list_tables") == {"tables": ["large_orders", "orders"]}
    columns = (await output(client, "describe_table", table="orders"))["columns"]
    assert {"name": "total", "type": "BIGINT", "samples": ["12", "5", "30"]} in columns

    for sql, rows in [
        ("SELECT count(*) FROM orders WHERE _appended_at > now() - INTERVAL 1 HOUR", [["3"]]),
        ("SELECT customer.city, sum(total) AS sold FROM orders GROUP BY ALL ORDER BY sold DESC", [["Oslo", "42"], ["Lyon", "5"]]),
        ("SELECT max(id) FROM large_orders", [["9007199254740993"]]),
    ]:
        assert (await output(client, "query", sql=sql))["rows"] == rows


async def see_no_other_stream(client: Client) -> None:
    for catalog in ("tables", "columns"):
        assert (await output(client, "query", sql=f"FROM information_schema.{catalog}"))["rows"]

    assert "did you mean orders?" in await error(client, "query", sql="FROM orderz")
    for name in ("salarie", "payrol", "default.salarie", "other.salarie", "nothing"):
        for text in (await error(client, "describe_table", table=name), await error(client, "query", sql=f"FROM {name}")):
            assert not any(word in text for word in HIDDEN), text
    assert "employee" not in await error(client, "query", sql="SELECT employe FROM orders")

    # A hidden table cannot be told from one that does not exist.
    missing = await error(client, "describe_table", table="nothing")
    for name in ("salaries", "payroll"):
        assert await error(client, "describe_table", table=name) == missing.replace("nothing", name)


def check(url: str) -> None:
    async def run(mode: str) -> None:
        async with connect(url, mode) as client:
            await answer_three_questions(client)
            await see_no_other_stream(client)

    for mode in VERSIONS:
        asyncio.run(run(mode))


def test_an_assistant_answers_questions_and_sees_only_its_stream(idle: Daemon) -> None:
    place = idle.place
    idle.serve("--http-token", idle.file("tokens", TOKENS))
    fill(idle)
    check(f"http://{idle.address}/mcp")

    (lines,) = examples("docs/service.md", "nginx")
    folders = "".join(f"{kind}_temp_path {place}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    site = f"server {{ listen 127.0.0.1:8080; {lines.code} }}"
    settings = f"daemon off; master_process off; pid {place}/nginx.pid; events {{}} http {{ access_log off; {folders} {site} }}"
    idle.commands.append(subprocess.Popen(["nginx", "-e", "stderr", "-p", place, "-c", idle.file("nginx.conf", settings.encode())]))
    until((place / "nginx.pid").exists, "nginx listens")
    check("http://127.0.0.1:8080/loghold/mcp")


def test_a_standby_proxies_requests_with_their_origin_and_their_disconnect(members: list[Member]) -> None:
    owner, standby, _ = members
    for member in (owner, standby):
        member.join(*HELD, "--http-token", member.file("tokens", TOKENS))
    fill(owner)
    assert standby.role() == "standby"
    check(f"http://{standby.address}/mcp")

    ping = b'{"jsonrpc":"2.0","id":1,"method":"ping"}'
    for origin, status in [(f"http://{standby.address}", 200), ("http://other.example", 403)]:
        standby.ask("/mcp", status, "POST", ping, Authorization=f"Bearer {READER}", Origin=origin)

    def has_metric(line: bytes) -> bool:
        return line in owner.open("/metrics", Authorization=f"Bearer {ADMIN}").read()

    endless = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "query", "arguments": {"sql": ENDLESS}}}
    with contextlib.closing(http.client.HTTPConnection(standby.address)) as connection:
        connection.request("POST", "/mcp", json.dumps(endless), {"Authorization": f"Bearer {READER}"})
        until(lambda: has_metric(b'loghold_queries_in_progress{state="running"} 1'), "the query runs")
    until(lambda: has_metric(b'loghold_queries_total{outcome="left"} 1'), "the query is cancelled")
