"""Tools that need cursors, settings and much of the catalog get from Loghold what they get from a real PostgreSQL."""

import json
import subprocess
import sys
import typing

import psycopg
import pytest

from hold import RUN_SECONDS_MAX, environment
from postgres_events import CLIENTS, COLUMNS, EVENTS, SELECT_ALL, Servers, both_servers  # noqa: F401 - a fixture
from postgres_server import DATABASE, USER, Endpoint


@pytest.mark.parametrize("is_binary", [False, True])
@pytest.mark.parametrize("is_held", [False, True])
def test_a_named_cursor_of_psycopg_reads_in_parts(servers: Servers, is_binary: bool, is_held: bool) -> None:
    def read(endpoint: Endpoint) -> list[typing.Any]:
        with endpoint.connect(autocommit=is_held) as connection, connection.cursor("c", binary=is_binary, withhold=is_held) as cursor:
            cursor.itersize = 7
            cursor.execute(f"SELECT * FROM ({SELECT_ALL}) e WHERE id >= %s ORDER BY id", [10])
            first = cursor.fetchone()
            cursor.scroll(5)
            listed = connection.execute("SELECT name, is_holdable FROM pg_cursors WHERE name <> ''").fetchall()
            return [listed, first, *cursor]

    assert len(servers.same(read)) == len(EVENTS) - 14


def test_a_binary_parameter_without_a_type_gets_the_one_of_its_place(servers: Servers) -> None:
    def read(endpoint: Endpoint) -> bytes | None:
        with endpoint.connect() as connection:
            sql = b"SELECT service || $2 FROM events WHERE id = $1"
            result = connection.pgconn.exec_params(sql, [(1).to_bytes(8), b"!"], None, [1, 0])
            assert result.status == psycopg.pq.ExecStatus.TUPLES_OK, result.error_message
            return result.get_value(0, 0)

    assert servers.same(read) == b"db!"


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT format_type($1, $2), pg_table_is_visible($3), col_description($4, $5), current_setting($6, $7)",
        "SELECT 1 FROM pg_index WHERE indnatts IN ($1, $2) AND ($3 = indisunique OR indnkeyatts BETWEEN $4 AND 9)",
    ],
)
def test_parameters_in_catalog_queries_have_the_same_types(servers: Servers, sql: str) -> None:
    def types(endpoint: Endpoint) -> list[int]:
        with endpoint.connect() as connection:
            connection.pgconn.prepare(b"s", sql.encode())
            described = connection.pgconn.describe_prepared(b"s")
            return [described.param_type(index) for index in range(described.nparams)]

    assert len(servers.same(types)) == sql.count("$")


@pytest.mark.prove(part="PostgreSQL tools")
def test_postgres_fdw_imports_the_schema_and_joins_a_stream_with_a_local_table(servers: Servers) -> None:
    join = """SELECT t.team, e.id, e.time, e.ms, e.customer FROM {} e JOIN teams t USING (service)
        WHERE e.status = 200 AND e.time > '2026-03-29' ORDER BY e.id"""
    with servers.reference.connect() as connection, connection.transaction(force_rollback=True):
        connection.execute(f"""
            CREATE EXTENSION postgres_fdw;
            CREATE SERVER loghold FOREIGN DATA WRAPPER postgres_fdw
                OPTIONS (host '127.0.0.1', port '{servers.loghold.port}', dbname '{DATABASE}', fetch_size '50');
            CREATE USER MAPPING FOR {USER} SERVER loghold OPTIONS (user '{USER}', password '{servers.loghold.password}');
            CREATE SCHEMA remote;
            IMPORT FOREIGN SCHEMA public FROM SERVER loghold INTO remote;
            CREATE TABLE teams AS SELECT * FROM (VALUES ('api', 'front'), ('db', 'back')) t (service, team)""")
        columns = "SELECT table_name, column_name, udt_name FROM information_schema.columns WHERE table_schema = %s ORDER BY ordinal_position"
        imported = [row for row in connection.execute(columns, ["remote"]) if not row[1].startswith("_")]
        assert imported == [row for row in connection.execute(columns, ["public"]) if row[0] == "events"]
        expected = connection.execute(join.format("events")).fetchall()
        assert len(expected) > 50 and connection.execute(join.format("remote.events")).fetchall() == expected
        # It sends the aggregate to Loghold, and the subquery once for each team.
        totals = "SELECT team, (SELECT count(*) FROM {} e WHERE e.service = t.service) FROM teams t ORDER BY 1"
        assert connection.execute(totals.format("remote.events")).fetchall() == connection.execute(totals.format("events")).fetchall()


@pytest.mark.prove(part="PostgreSQL tools")
def test_django_inspects_a_table_and_iterates_over_it_in_a_local_time_zone(servers: Servers) -> None:
    def run(endpoint: Endpoint) -> typing.Any:
        command = [sys.executable, CLIENTS / "orm.py", str(endpoint.port), endpoint.password]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=RUN_SECONDS_MAX, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    printed = servers.same(run)
    assert len(printed["fields"]) == len(COLUMNS) and len(printed["with hold"]) == 90
    assert printed["with hold"][0] == [1, "2026-03-29 04:36:29.001001"]
