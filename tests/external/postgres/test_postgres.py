"""Real clients use the PostgreSQL port, and get what they get from a real PostgreSQL."""

import concurrent.futures
import contextlib
import datetime
import decimal
import json
import subprocess
import sys
import typing

import psycopg
import psycopg2
import pytest
from psycopg.types.json import Jsonb

import postgres_grafana as grafana
from daemons import HELD, Member, three_members  # noqa: F401 - a fixture
from engines import PANDAS
from hold import RUN_SECONDS_MAX, environment, until
from postgres_events import ADMINISTRATOR, BODIES, CLIENTS, COLUMNS, EVENTS, READER, SELECT_ALL, START, Servers, both_servers  # noqa: F401 - a fixture
from postgres_server import DATABASE, UNPACKED, USER, Endpoint
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

JDBC_DRIVER = UNPACKED / "usr/share/java/postgresql.jar"
ENDLESS = "SELECT max(a.n * b.n + c.n) FROM generate_series(1, 9999) a(n), generate_series(1, 9999) b(n), generate_series(1, 9999) c(n)"


def run(*command: object, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    inherited = {name: value for name, value in environment().items() if not name.startswith("PG")}
    words = list(map(str, command))
    return subprocess.run(words, input=stdin, env=inherited | variables, capture_output=True, text=True, timeout=RUN_SECONDS_MAX, check=False)


def output_of(*command: object, stdin: str = "", **variables: str) -> str:
    done = run(*command, stdin=stdin, **variables)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def psql(endpoint: Endpoint, script: str) -> str:
    return output_of("psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", endpoint.url(), stdin=script, LC_ALL="C.UTF-8")


def cancel(connection: psycopg.Connection[typing.Any], daemon: Daemon, **headers: str) -> None:
    """Starts a query that would run for hours, and cancels it once it has an engine."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(connection.execute, ENDLESS)
        until(lambda: running.done() or 'loghold_queries_in_progress{state="running"} 1' in daemon.ask("/metrics", **headers), "the query runs")
        connection.cancel_safe()
        assert isinstance(running.exception(RUN_SECONDS_MAX), psycopg.errors.QueryCanceled), running.exception()


def test_psql_prints_the_same_tables(servers: Servers) -> None:
    script = f"""{SELECT_ALL};
        SET TIME ZONE 'Europe/Berlin';
        SELECT time::date, count(*), min(time), max(time) - min(time) AS span, round(avg(status), 2) FROM events GROUP BY 1 ORDER BY 1;
        SELECT max(id) AS last FROM events \\gset
        SELECT :last / 2 AS half \\; SHOW TimeZone;
        SELECT id, time, customer FROM events \\gdesc
        """
    printed = servers.same(lambda endpoint: psql(endpoint, script))
    assert f"({len(EVENTS)} rows)" in printed and "2026-03-28 20:30:00+01" in printed


def test_psql_lists_and_describes_the_tables_of_its_token(servers: Servers) -> None:
    def cells(endpoint: Endpoint, command: str, count: int) -> list[list[str]]:
        """Returns the first cells of each row, without Loghold's own columns."""
        lines = psql(endpoint, f"\\set QUIET\n\\pset format unaligned\n\\pset tuples_only\n{command}").splitlines()
        return [line.split("|")[:count] for line in lines if not line.startswith("_")]

    assert servers.same(lambda endpoint: cells(endpoint, "\\dt", 3)) == [["public", "events", "table"]]
    assert [name for name, _ in servers.same(lambda endpoint: cells(endpoint, "\\d events", 2))] == list(COLUMNS)
    assert servers.same(lambda endpoint: cells(endpoint, "\\dn", 1)) == [["public"]]
    assert cells(servers.loghold, "\\l", 1) == [[DATABASE]]
    assert cells(Endpoint(servers.loghold.port, ADMINISTRATOR), "\\dt+", 2) == [["public", "events"], ["public", "salaries"]]


@pytest.mark.parametrize("options", ["", "CSV HEADER"])
def test_psql_copies_a_result(servers: Servers, options: str) -> None:
    assert servers.same(lambda endpoint: psql(endpoint, f"\\copy ({SELECT_ALL}) TO pstdout {options}\n")).count("Lima") == len(EVENTS) // 3


def test_psql_shows_the_place_of_an_error_and_continues(servers: Servers) -> None:
    script = "SELECT 'ü',\n  missing FROM events;\nSELECT * FROM salaries;\nINSERT INTO events (id) VALUES (1);\nSELECT count(*) FROM events;"
    done = run("psql", "--no-psqlrc", "--tuples-only", servers.loghold.url(), stdin=script, LC_ALL="C.UTF-8")
    assert "LINE 2:   missing FROM events;\n          ^" in done.stderr, done.stderr
    assert done.stderr.count("ERROR:") == 3 and "loghold append" in done.stderr, done.stderr
    assert done.stdout.split() == [str(len(EVENTS))]


@pytest.mark.parametrize("is_binary", [False, True])
def test_psycopg_gets_the_same_types_and_values(servers: Servers, is_binary: bool) -> None:
    computed = """SELECT sum(id), min(time) - max(time), -12.50::numeric(6, 2), 'NaN'::float8, 1.5::real, 7::smallint, 7::int, '\\x00ff'::bytea,
        min(time)::timestamp, min(time)::time, NULL::text FROM events"""

    def read(endpoint: Endpoint) -> list[typing.Any]:
        with endpoint.connect() as connection:
            cursors = [connection.execute(sql, binary=is_binary) for sql in (SELECT_ALL, computed)]
            return [([column[:2] for column in cursor.description or []], list(map(repr, cursor))) for cursor in cursors]

    [(_, rows), _] = servers.same(read)
    assert len(rows) == len(EVENTS)


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_psycopg_sends_parameters_to_a_prepared_statement(servers: Servers, placeholder: str) -> None:
    sql = """SELECT id, ? AS echo FROM events WHERE time > ? + ? AND day <= ? AND body = ? AND ok = ? AND ms > ? AND status < ?
        AND service = ANY(?) AND customer @> ? ORDER BY id LIMIT ?""".replace("?", placeholder)

    def read(endpoint: Endpoint) -> list[typing.Any]:
        later, day, city = datetime.timedelta(minutes=90), datetime.date(2026, 3, 29), Jsonb({"city": "Lima"})
        with endpoint.connect(autocommit=False) as connection:
            values = [[body, START, later, day, body, True, 5.5, decimal.Decimal("404.5"), ["api", "db"], city, 3] for body in BODIES[1:4]]
            return [connection.execute(sql, parameters, prepare=True).fetchall() for parameters in values]

    assert [len(rows) for rows in servers.same(read)] == [3, 3, 3]


def test_psycopg_copies_binary_rows(servers: Servers) -> None:
    def read(endpoint: Endpoint) -> list[typing.Any]:
        with endpoint.connect() as connection, connection.cursor().copy(f"COPY ({SELECT_ALL}) TO STDOUT (FORMAT binary)") as copy:
            copy.set_types(list(COLUMNS.values()))
            return list(copy.rows())

    assert len(servers.same(read)) == len(EVENTS)


def test_an_error_aborts_a_pipeline_up_to_its_sync(servers: Servers) -> None:
    def read(endpoint: Endpoint) -> list[typing.Any]:
        with endpoint.connect() as connection, connection.pipeline() as pipeline:
            first = connection.execute("SELECT id FROM events WHERE id = %s", [1])
            with pytest.raises(psycopg.errors.DivisionByZero):
                connection.execute("SELECT 1 / id FROM events")
                connection.execute("SET TIME ZONE 'Asia/Tokyo'")
                pipeline.sync()
            # The error can arrive before the first sync is sent.
            with contextlib.suppress(psycopg.errors.PipelineAborted):
                pipeline.sync()
            return [first.fetchall(), connection.execute("SHOW TimeZone").fetchall()]

    assert servers.same(read) == [[(1,)], [("UTC",)]]


def test_psycopg_cancels_a_running_query_and_keeps_its_connection(servers: Servers) -> None:
    with servers.loghold.connect() as connection:
        cancel(connection, servers.daemon, Authorization=f"Bearer {ADMINISTRATOR}")
        assert connection.execute("SELECT count(*) FROM events").fetchall() == [(len(EVENTS),)]


def test_psycopg2_writes_its_parameters_as_literals(servers: Servers) -> None:
    sql = "SELECT id, time, tags, %s FROM events WHERE body = %s AND time < %s + %s AND day >= %s AND service IN %s AND id = ANY(%s) ORDER BY id"
    parameters = [-1.5, BODIES[2], START, datetime.timedelta(days=1, seconds=1), START.date(), ("api", "web"), [2, 9, 16, 23, 296]]

    def read(endpoint: Endpoint) -> list[typing.Any]:
        with contextlib.closing(psycopg2.connect(endpoint.url())) as connection, connection, connection.cursor() as cursor:
            cursor.execute(sql, parameters)
            return list(cursor)

    assert [row[0] for row in servers.same(read)] == [2, 9, 23]


def test_sqlalchemy_reflects_a_table_and_pandas_reads_it(servers: Servers) -> None:
    printed = output_of(sys.executable, CLIENTS / "dataframes.py", servers.reference.url(), servers.loghold.url(), PYTHONPATH=str(PANDAS))
    expected, actual = map(json.loads, printed.splitlines())
    assert expected["tables"] == ["events"] and list(expected["read_sql_table"]["types"]) == list(COLUMNS)
    assert len(expected["read_sql of an expression"]["rows"]) > 3
    assert actual == expected


def test_jdbc_browses_and_queries_in_its_own_time_zone(servers: Servers) -> None:
    urls = [f"jdbc:postgresql://127.0.0.1:{endpoint.port}/{DATABASE}?user={USER}&password={READER}" for endpoint in (servers.reference, servers.loghold)]
    # The first two options shorten a brief run.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.timezone=Asia/Kathmandu", "-Dfile.encoding=UTF-8", "-cp", JDBC_DRIVER]
    expected, actual, _ = (part.splitlines() for part in output_of("java", *options, CLIENTS / "Client.java", *urls).split("\n\n"))
    assert {"tables: [[events|TABLE]]", "error: [42703]", "zone: [[2026-03-29 01:15:00+05:45]]"} <= set(expected)
    assert actual == expected


@pytest.mark.parametrize("name", grafana.STATEMENTS)
def test_a_statement_of_grafana_has_the_same_result(servers: Servers, name: str) -> None:
    assert len(servers.same(lambda endpoint: grafana.frame(endpoint, grafana.STATEMENTS[name]))) > 1


@pytest.mark.parametrize("name", grafana.PREPARED)
def test_a_prepared_statement_of_grafana_has_the_same_result(servers: Servers, name: str) -> None:
    assert len(servers.same(lambda endpoint: grafana.frame(endpoint, *grafana.PREPARED[name]))) > 1


def test_grafanas_health_check_passes_and_finds_no_timescaledb(servers: Servers) -> None:
    with servers.loghold.connect() as connection:
        for ping in ["-- ping", ";"]:
            assert connection.pgconn.exec_(ping.encode()).status == psycopg.pq.ExecStatus.EMPTY_QUERY
    assert grafana.frame(servers.loghold, "SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'") == [["extversion"]]


def test_with_a_certificate_a_client_needs_tls_and_a_token(idle: Daemon) -> None:
    key, certificate = idle.place / "key.pem", idle.place / "certificate.pem"
    request = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-subj", "/CN=localhost"]
    output_of(*request, "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate)
    idle.serve("--postgres", "0.0.0.0:5433", "--http-token", idle.file("tokens", f"{READER} read\n".encode()), "--tls-cert", certificate, "--tls-key", key)
    verified = {"host": "localhost", "sslmode": "verify-full", "sslrootcert": str(certificate)}
    with Endpoint(5433, READER).connect(**verified) as connection:
        assert connection.pgconn.ssl_in_use
        assert len(connection.execute("SELECT repeat('x', 1000) FROM generate_series(1, 1000)").fetchall()) == 1000
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(connection.execute, ENDLESS)
            # A request that precedes the query has no effect.
            while not concurrent.futures.wait([running], 0.1).done:
                connection.cancel_safe()
        assert "user request" in str(running.exception())
    with pytest.raises(psycopg.OperationalError, match="TLS"):
        Endpoint(5433, READER).connect(sslmode="disable")
    with pytest.raises(psycopg.OperationalError, match="token"):
        Endpoint(5433, "x" * 32).connect(**verified)


def test_a_standby_proxies_queries_and_serves_them_after_a_failover(members: list[Member]) -> None:
    owner, standby, _ = members
    owner.join(*HELD, "--postgres", 5433)
    owner.post("orders", b'{"id":1}')
    standby.join(*HELD, "--postgres", 5434)
    with contextlib.closing(Endpoint(5434).connect()) as connection:
        cancel(connection, owner)
        assert connection.execute("SELECT id FROM orders").fetchall() == [(1,)]
        owner.stop()
        with pytest.raises(psycopg.OperationalError):
            connection.execute("SELECT id FROM orders")
    standby.post("orders", b'{"id":2}')
    with Endpoint(5434).connect() as connection:
        assert connection.execute("SELECT id FROM orders ORDER BY id").fetchall() == [(1,), (2,)]
