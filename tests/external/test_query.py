"""`POST /v1/query` and `loghold query`: formats, parameters, messages, rights, and the limits of the engine's process."""

import csv
import hashlib
import http.client
import io
import json
import os
import pathlib
import select
import signal
import socket
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pyarrow
import pyarrow.parquet
import pytest

from hold import until
from stream_daemon import ADDRESS, Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures
from test_catalog import Weather

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "packaging/python"))
import loghold

ARROW = "application/vnd.apache.arrow.stream"
ODD = 'a "b",\n=c; é🚚'
ENDLESS = "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9"
GREEDY = {
    "a sort": "SELECT repeat('x', 1000) || n AS text FROM range(100000000) t(n) ORDER BY text",
    "one value": "SELECT length(repeat(n || 'x', 500000000)) FROM range(1) t(n)",
}
# A megabyte comes before the row that fails.
BREAKING = "SELECT n, repeat('x', 100) AS pad, 1 // (n - 8500) AS q FROM range(9000) t(n)"


def send(sql: str | dict[str, Any], **headers: str) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(ADDRESS, timeout=120)
    connection.request("POST", "/v1/query", (sql if isinstance(sql, str) else json.dumps(sql)).encode(), headers)
    return connection


def ask(sql: str | dict[str, Any], status: int = 200, **headers: str) -> bytes:
    answer = send(sql, **headers).getresponse()
    body = answer.read()
    assert answer.status == status, (sql, body)
    return body


def rows(sql: str | dict[str, Any], **headers: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in ask(sql, **headers).splitlines()]


def refusal(sql: str | dict[str, Any], status: int = 400, **headers: str) -> Any:
    return json.loads(ask(sql, status, **headers))


def engines(daemon: Daemon) -> list[int]:
    """Returns the living children of the daemon."""
    assert daemon.process
    found = []
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        try:
            state, parent = stat.read_text().rpartition(")")[2].split()[:2]
        except OSError:
            continue
        found += [int(stat.parent.name)] if int(parent) == daemon.process.pid and state != "Z" else []
    return found


def test_each_format_has_the_same_rows(daemon: Daemon) -> None:
    records = [{"id": 2**63 - 1, "text": ODD, "user": {"tags": ["a", None]}, "at": "2026-03-01T09:30:00Z"}, {"id": 2, "text": ""}, {"id": 3}]
    daemon.post("t", json.dumps(records).encode())
    sql, whole = 'SELECT id, text, "user", "at" FROM t', [dict.fromkeys(records[0]) | record for record in records]
    assert rows(sql) == json.loads(ask(sql, Accept="application/json")) == whole
    assert json.loads(daemon.run("query", "-o", "json", stdin=sql.encode()).stdout) == whole
    assert list(map(json.loads, daemon.run("query", "-o", "jsonl", sql).stdout.splitlines())) == whole
    text = daemon.run("query", "-o", "csv", sql).stdout
    assert text == ask(sql, Accept="text/html, application/json;q=0.5, text/csv").decode() and text.endswith('\n2,"",,\n3,,,\n')
    assert list(csv.reader(io.StringIO(text)))[:2] == [list(records[0]), [str(2**63 - 1), ODD, '{"tags":["a",null]}', "2026-03-01T09:30:00Z"]]
    arrow = pyarrow.ipc.open_stream(ask(sql, Accept=ARROW)).read_all()
    assert arrow.drop_columns("at").to_pylist() == [{name: row[name] for name in ("id", "text", "user")} for row in whole]
    parquet = daemon.run("query", "-o", "parquet", sql).stdout.encode(errors="surrogateescape")
    assert pyarrow.parquet.read_table(io.BytesIO(parquet)).to_pylist() == arrow.to_pylist()
    assert daemon.run("query", "-o", "raw", "SELECT id, text FROM t WHERE id < 9").stdout == "2\t\n3\t\n"
    assert daemon.run("query", "SELECT id, text FROM t WHERE id = 3").stdout.split() == ["id", "text", "3", "NULL"]

    none = "SELECT id FROM t WHERE id < 0"
    assert (ask(none), ask(none, Accept="text/csv"), json.loads(ask(none, Accept="application/json"))) == (b"", b"id\n", [])
    assert rows("SELECT a.id, b.id, 1/0 AS far FROM t a, t b WHERE a.id = 2 AND b.id = 3") == [{"id": 2, "id_1": 3, "far": "Infinity"}]
    assert rows("SELECT max(ID) AS Id FROM t WHERE id < 9 ORDER BY iD") == [{"Id": 3}]
    assert refusal(sql, 406, Accept="text/html")["code"] == "not_acceptable"
    daemon.run("streams", "-o", "csv", code=2)
    daemon.post("lines", b"caf\xc3\xa9 \xff", Content_Type="application/octet-stream")
    assert rows("SELECT _raw FROM lines") == [{"_raw": "café \\xFF"}]


def test_parameters_are_values_and_never_sql(daemon: Daemon) -> None:
    sly = "x' OR '1'='1"
    daemon.post("t", json.dumps([{"n": 2**63 - 1, "text": sly, "at": "2026-03-01T09:30:00Z"}, {"n": 2, "text": "x"}]).encode())
    client = loghold.Client()
    assert client.query("SELECT n FROM t WHERE text = ? AND n > ?", sly, -1) == [{"n": 2**63 - 1}]
    assert client.query("SELECT text FROM t WHERE n = $n AND \"at\" < $before", n=2**63 - 1, before="2026-03-02") == [{"text": sly}]
    assert rows({"sql": "SELECT n FROM t WHERE n = ANY($1) LIMIT $2", "parameters": [[2, 5], 1]}) == [{"n": 2}]
    assert "$2 has no value" in refusal({"sql": "SELECT $1, $2", "parameters": [1]})["detail"]
    assert "no parameter $2" in refusal({"sql": "SELECT $1", "parameters": [1, 2]})["detail"]
    assert "unknown field `paramters`" in refusal({"sql": "SELECT 1", "paramters": []})["detail"]


def test_a_mistake_has_its_place_and_the_nearest_name(daemon: Daemon) -> None:
    daemon.post("orders", b'{"total":1,"customer":{"city":"Oslo"},"items":[{"qty":1}]}')
    for sql, status, place, hint in [
        ("SELECT 1,\n  totl FROM orders", 400, [2, 3], "did you mean total?"),
        ("SELECT customer.cty FROM orders", 400, [1, 17], "did you mean city?"),
        ("SELECT custmer.city FROM orders", 400, [1, 8], "did you mean customer?"),
        ("SELECT items[1].qti FROM orders", 400, [1, 17], "did you mean qty?"),
        ("SELECT * FROM ordrs", 404, [1, 15], "did you mean orders?"),
        ("SELECT coutn(*) FROM orders", 400, [1, 8], "did you mean count?"),
        ("SELECT total, count(*) FROM orders", 400, [1, 8], "add GROUP BY ALL"),
        ("SELECT sum(customer.city) FROM orders", 400, [1, 8], "convert the value first, as in TRY_CAST(x AS DOUBLE)"),
        ("SELECT * FROM orders WHERE", 400, [1, 27], None),
        ("SELECT 'open", 400, [1, 8], None),
        ('FROM orders WHERE customer.city = "totals"', 400, [1, 35], "a text has single quotes: 'totals'; or did you mean total?"),
        ("FROM orders ORDER BY total dsc", 400, [1, 28], "did you mean DESC for dsc?"),
        ("SELECT total FORM orders", 400, [1, 19], "did you mean FROM for FORM?"),
        ("SELECT * FROM orders WERE total > 1", 400, [1, 27], "did you mean WHERE for WERE?"),
        ("SELECT * FROM orders )", 400, [1, 22], None),
        ("SELECT * FROM (FROM orders LIMIT 1, 2)", 400, [1, 35], "to skip rows, write LIMIT 20 OFFSET 10"),
        ("FROM orders OFFSET 9223372036854775808", 400, [1, 13], None),
        ("""FROM orders WHERE customer.city = "O'Hara" """, 400, [1, 35], "a text has single quotes: 'O''Hara'"),
        ('SELECT now() - INTERVAL "1 day"', 400, [1, 25], "a text has single quotes: '1 day'"),
        ('SELECT "customer.city" FROM orders', 400, [1, 8], 'each name has its own quotes: "customer"."city"'),
        ('SELECT "o.total" FROM orders o', 400, [1, 8], 'each name has its own quotes: "o"."total"'),
        ("FROM orders LIMIT 1, 2", 400, [1, 20], "to skip rows, write LIMIT 20 OFFSET 10"),
        ("FROM orders LIMIT 99999999999999999999", 400, [1, 13], None),
    ]:
        problem = refusal(sql, status)
        assert (problem.get("place"), problem.get("hint")) == (place, hint), (sql, problem)
    said = daemon.run("query", "SELECT totl FROM orders", code=2).stderr
    assert said == "error: there is no column totl (line 1, column 8)\nhint: did you mean total?\n"
    assert "overflow" in refusal("SELECT 9223372036854775807 + total FROM orders")["detail"].lower()
    assert "single quotes" in refusal('FROM orders WHERE customer.city = "Bergen"')["hint"]
    for wrong_in_silence in ("SELECT 1 EXCEPT ALL SELECT 1", "FROM orders TABLESAMPLE 1 PERCENT", "FROM orders a NATURAL LEFT JOIN orders b"):
        refusal(wrong_in_silence)
    assert "items is a list" in refusal("SELECT items.qty FROM orders")["detail"]


def test_a_large_limit_takes_no_memory_for_rows_that_are_not_there(daemon: Daemon) -> None:
    daemon.post("t", json.dumps([{"id": 1, "city": "b"}, {"id": 2, "city": "a"}, {"id": 3, "city": "b"}]).encode())
    for sql in (
        "SELECT DISTINCT city FROM t ORDER BY city",
        "SELECT city, max(id) AS m FROM t GROUP BY city ORDER BY m DESC",
        "SELECT city, count(*) AS n FROM t GROUP BY city ORDER BY n",
        "SELECT id FROM t ORDER BY city, id",
        "SELECT id, row_number() OVER (ORDER BY id) AS n FROM t ORDER BY id",
        "SELECT id FROM t",
    ):
        whole = rows(sql)
        for limit in (10_000, 1_000_000, "1000 * 1000", 2**63 - 1):
            assert rows(f"{sql} LIMIT {limit}") == whole != [], (sql, limit)
        assert rows(f"{sql} LIMIT 10 OFFSET 1000000000") == []
        assert rows(f"SELECT (SELECT count(*) FROM ({sql} LIMIT 1000000000)) AS n") == [{"n": len(whole)}]


def test_sql_reads_no_file_changes_nothing_and_sees_only_the_tables_of_its_token(idle: Daemon) -> None:
    everything, analyst, shop = ("a" * 16, "b" * 16, "c" * 16)
    secret, made = idle.file("secret.csv", b"word\nhidden\n"), idle.place / "made.csv"
    idle.serve("--http-token", idle.file("tokens", f"{everything}\n{analyst} read=orders*\n{shop} append\n".encode()))
    for stream in ("orders-eu", "people"):
        idle.post(stream, b'{"n":1}', Authorization=f"Bearer {everything}")
    admin, limited = ({"Authorization": f"Bearer {token}"} for token in (everything, analyst))
    assert rows("SHOW TABLES", **admin) == [{"name": "orders_eu"}, {"name": "people"}]
    assert rows("SELECT n FROM people", **admin) == rows('SELECT n FROM "orders-eu"', **limited) == [{"n": 1}]
    assert rows("SHOW TABLES", **limited) == [{"name": "orders_eu"}]
    for sql in ("FROM people", "FROM PEOPLE", 'FROM "default".people', "DESCRIBE people", "EXPLAIN FROM people", "SELECT (SELECT n FROM people)"):
        assert "people" not in refusal(sql, 404, **limited).get("hint", "")
    refusal("WITH people AS (FROM people) FROM people", **limited)
    refusal("SELECT 1", 403, Authorization=f"Bearer {shop}")
    refusal("SELECT 1", 401)
    refusal("SELECT 1", 403, Origin="http://example.com", **admin)

    refusal(f"FROM '{secret}'", 404, **admin)
    for sql in (
        f"FROM read_csv('{secret}')",
        f"CREATE EXTERNAL TABLE s STORED AS CSV LOCATION '{secret}'",
        f"COPY (SELECT 1) TO '{made}'",
        "SELECT 1 AS n INTO other",
        "EXPLAIN ANALYZE INSERT INTO people VALUES (1)",
        "DELETE FROM people",
        "SET datafusion.execution.batch_size = 1",
        "SELECT 1; DROP TABLE people",
    ):
        assert b"hidden" not in ask(sql, 400, **admin)
    [engine] = engines(idle)
    own = pathlib.Path(f"/proc/{engine}")
    opened = {os.readlink(handle).partition(":")[0] for handle in (own / "fd").iterdir()}
    assert opened <= {"pipe", "anon_inode", "socket"} and not (own / "environ").read_bytes() and not made.exists()
    assert (own / "oom_score_adj").read_text() == "1000\n" and os.getpriority(os.PRIO_PROCESS, engine) == 19


@pytest.mark.parametrize("greedy", GREEDY)
def test_a_query_beyond_its_memory_fails_alone(idle: Daemon, greedy: str) -> None:
    idle.serve("--query-memory", "192MiB")
    problem = refusal(GREEDY[greedy], 422)
    assert problem["detail"] == "the query needs more than 192 MiB of memory" and "--query-memory" in problem["hint"]
    assert rows("SELECT 1 AS n") == [{"n": 1}]


def test_an_engine_ends_at_the_deadline_when_its_client_leaves_and_with_its_daemon(idle: Daemon) -> None:
    idle.serve("--query-time", "1s")
    assert "--query-time" in refusal(ENDLESS, 504)["hint"]
    assert send("SELECT 1 WHERE " + " OR ".join(f"random() = {n}" for n in range(30_000))).getresponse().status in (400, 504)
    until(lambda: not engines(idle), "the engines are gone")
    idle.kill()

    idle.serve("--query-time", "10m")
    leaving = send(ENDLESS)
    until(lambda: engines(idle), "an engine runs")
    leaving.close()
    until(lambda: not engines(idle), "the engine is gone")

    waiting = send(ENDLESS)
    until(lambda: engines(idle), "an engine runs")
    os.kill(engines(idle)[0], signal.SIGKILL)
    assert "killed" in json.load(waiting.getresponse())["detail"] and rows("SELECT 1 AS n") == [{"n": 1}]

    waiting = send(ENDLESS)
    assert idle.process and rows("SELECT 1 AS n")
    idle.process.terminate()
    assert waiting.getresponse().status == 503 and idle.process.wait() == 0
    idle.kill()

    idle.serve()
    rows("SELECT 1")
    waiting, [engine] = send(ENDLESS), engines(idle)
    idle.kill()
    until(lambda: not os.path.exists(f"/proc/{engine}/fd/0"), "the engine is gone")


def test_clients_that_do_not_read_count_against_the_budget(idle: Daemon) -> None:
    idle.serve("--memory", "256MiB")

    def reserved() -> int:
        return int(idle.open("/metrics").read().decode().partition('loghold_memory_reserved_bytes{use="answers"} ')[2].split()[0])

    with socket.socket() as idler:
        idler.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        idler.connect(("127.0.0.1", 9700))
        sql = "SELECT repeat('x', 5000000)"
        idler.sendall(f"POST /v1/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(sql)}\r\n\r\n{sql}".encode())
        assert idler.recv(12) == b"HTTP/1.1 200"
        assert rows("SELECT 1 AS n") == [{"n": 1}] and reserved() > 5_000_000
    until(lambda: reserved() == 0, "the memory is free")


def test_an_answer_that_breaks_off_never_looks_complete(daemon: Daemon) -> None:
    readers = {
        "*/*": lambda body: list(map(json.loads, body.splitlines())),
        "application/json": json.loads,
        "text/csv": lambda body: list(csv.reader(io.StringIO(body.decode()), strict=True)),
        ARROW: lambda body: pyarrow.ipc.open_stream(body).read_all(),
    }
    for kind, read in readers.items():
        with pytest.raises(http.client.IncompleteRead) as broken:
            ask(BREAKING, Accept=kind)
        # A proxy may end its own answer in an orderly way.
        with pytest.raises((ValueError, csv.Error, OSError)):
            read(broken.value.partial)
    for form in ("table", "raw", "csv", "jsonl"):
        assert "incomplete: " in (said := daemon.run("query", "-o", form, BREAKING, code=4).stderr) and "zero" in said
    with pytest.raises(loghold.Problem, match="incomplete: .*zero"):
        loghold.Client().query(BREAKING)


def test_the_tables_of_a_plan_have_their_sealed_and_unsealed_rows(idle: Daemon) -> None:
    weather = Weather(idle.binary, idle.place)
    weather.append(90)
    weather.seal()
    weather.append(10)
    idle.serve("--plan", weather.plan, "--log", idle.place / "log")
    assert {"name": "weather.readings"} in rows("SHOW TABLES")
    assert rows("SELECT count(*) AS n, sum(readings.value) AS total FROM weather.readings WHERE transid > 30") == [{"n": 70, "total": 4585}]


def test_a_search_for_an_id_and_the_newest_rows_read_little_of_a_table(idle: Daemon) -> None:
    idle.serve("--seal-after", "1s", "--kafka", "off")
    ids = [hashlib.sha256(b"%d" % number).hexdigest()[:16] for number in range(40_000)]
    for first in (0, 20_000):
        idle.post("t", "".join(json.dumps({"trace_id": one}) + "\n" for one in ids[first : first + 20_000]).encode())
        until(lambda: idle.ask("/v1/streams")["streams"][0]["unsealed"] == 0, "all is sealed")

    def scanned(sql: str) -> str:
        return next(line for line in rows(f"EXPLAIN ANALYZE {sql}")[0]["plan"].splitlines() if "DataSourceExec" in line)

    search = f"SELECT _record FROM t WHERE trace_id = '{ids[7]}'"
    assert rows(search) == [{"_record": 8}] and "row_groups_pruned_bloom_filter=2 total → 1 matched" in scanned(search)
    newest = "SELECT trace_id FROM t ORDER BY _record DESC LIMIT 3"
    assert [row["trace_id"] for row in rows(newest)] == ids[:-4:-1]
    assert "output_rows=3," in scanned(newest) and "files_opened=1," in scanned(newest)


def test_an_erasure_finds_its_rows_by_a_condition(daemon: Daemon) -> None:
    daemon.post("my-people", json.dumps([{"eMail": f"{n % 3}@example.com"} for n in range(9)]).encode())
    assert "did you mean eMail?" in daemon.run("stream", "erase", "my-people", "--yes", "--where", "emial = 'a'", code=2).stderr
    daemon.run("stream", "erase", "my-people", "--yes", "--where", "email = 'nobody'", code=3)
    daemon.run("stream", "erase", "my-people", "--yes", "--where", "_record = 1) OR (1 = 1", code=2)
    for incomplete, why in (("_record", "not true or false"), ("length(email) -- = 3", "not true or false"), ("email", "not true or false"), (" ", "is empty")):
        assert why in daemon.run("stream", "erase", "my-people", "--yes", "--where", incomplete, code=2).stderr
    daemon.run("stream", "erase", "my-people", "--where", "email = '1@example.com'", code=2)
    assert rows("SELECT count(*) AS n FROM my_people") == [{"n": 9}]
    assert "3 records" in daemon.run("stream", "erase", "my-people", "--yes", "--where", "email = '1@example.com' -- asked").stdout
    assert [row["_record"] for row in rows("SELECT _record FROM my_people")] == [1, 3, 4, 6, 7, 9]


@pytest.mark.parametrize("left", ["", f"{'b' * 16} read=other"], ids=["removed", "narrowed"])
def test_a_query_ends_with_the_rights_of_its_token(idle: Daemon, left: str) -> None:
    admin, reader = ({"Authorization": f"Bearer {letter * 16}"} for letter in "ab")
    idle.serve("--http-token", idle.file("tokens", f"{'a' * 16}\n{'b' * 16} read=t\n".encode()))
    assert idle.process
    idle.post("t", b'{"n":1}', **admin)
    begun = send("SELECT repeat('x', 1000) FROM t, range(1000000)", **reader).getresponse()
    [busy] = engines(idle)
    assert begun.status == 200 and rows("SELECT n FROM t", **reader) == [{"n": 1}]
    [other] = set(engines(idle)) - {busy}
    os.kill(other, signal.SIGSTOP)
    until(lambda: all(") T " in stat.read_text() for stat in pathlib.Path(f"/proc/{other}/task").glob("*/stat")), "the engine stands still")
    waiting = send("SELECT n FROM t", **reader)
    with open(f"/proc/{other}/fd/0", "rb") as pipe:
        until(lambda: select.select([pipe], [], [], 0)[0], "the engine has the query")
    idle.file("tokens", f"{'a' * 16}\n{left}\n".encode())
    idle.process.send_signal(signal.SIGHUP)
    until(lambda: idle.open("/v1/streams/t/records", **reader).status in (401, 403), "the reload")
    os.kill(other, signal.SIGCONT)
    assert waiting.getresponse().status == 403
    with pytest.raises(http.client.IncompleteRead) as broken:
        begun.read()
    assert len(broken.value.partial) < 100 << 20, "only what was on its way has arrived"


def test_queries_leave_one_core_free_for_as_long_as_records_arrive(daemon: Daemon) -> None:
    allowed = frozenset(os.sched_getaffinity(0))
    if len(allowed) < 2:
        pytest.skip("it needs two cores")

    def narrowed() -> list[frozenset[int]]:
        """Returns the cores of those threads of the engines that do not have all."""
        threads = [int(thread) for engine in engines(daemon) for thread in os.listdir(f"/proc/{engine}/task")]
        return [cores for thread in threads if (cores := frozenset(os.sched_getaffinity(thread))) != allowed]

    def append_until_narrowed(threads: int) -> None:
        until(lambda: daemon.post("t", b'{"n":1}') and len(narrowed()) >= threads, "fewer cores")

    # Each engine has a thread that plans, and one at least that calculates.
    running = [send(ENDLESS), send(ENDLESS)]
    append_until_narrowed(4)
    assert len(set(narrowed())) == 1
    until(lambda: not narrowed(), "all cores")
    assert len(engines(daemon)) == 2
    append_until_narrowed(4)
    for query in running:
        query.close()


@pytest.mark.prove(part="timers")
def test_appends_keep_their_pace_beside_queries_that_exhaust_memory_and_time(idle: Daemon) -> None:
    idle.serve("--query-time", "2s", "--query-memory", "512MiB")

    def p99() -> float:
        connection, times = http.client.HTTPConnection(ADDRESS), []
        for _ in range(2000):
            began = time.monotonic()
            connection.request("POST", "/v1/streams/t/records", b'{"n":1}')
            assert connection.getresponse().read()
            times.append(time.monotonic() - began)
        return statistics.quantiles(times, n=100)[-1]

    def exhaust(sql: str) -> None:
        while not ends:
            assert send(sql).getresponse().status in (422, 504)

    ratios = []
    for _ in range(5):
        usual, ends = p99(), False
        with ThreadPoolExecutor() as threads:
            running = [threads.submit(exhaust, sql) for sql in (ENDLESS, GREEDY["a sort"])]
            beside, ends = p99(), True
        assert [one.result() for one in running] == [None, None]
        ratios.append(beside / usual)
        print(f"p99: {1000 * usual:.2f} ms alone, and {1000 * beside:.2f} ms beside the queries")
    assert statistics.median(ratios) <= 2
