"""Values, parameters and `COPY` on the PostgreSQL port have the same bytes as with a real PostgreSQL."""

import random
import re
import struct
import uuid

import psycopg
import pytest
from psycopg.pq import DiagnosticField, ExecStatus, Format
from psycopg.pq.abc import PGresult

from postgres_events import ADMINISTRATOR, SELECT_ALL, Servers, both_servers  # noqa: F401 - a fixture
from postgres_server import Endpoint

# Each type, with values at the edges of its formats.
VALUES = {
    "bool": ["t", "f"],
    "int2": ["-32768"],
    "int4": ["2147483647"],
    "int8": ["-9223372036854775808"],
    "float4": ["0.1", "100000", "1e6", "0.0001", "1e-45", "-Infinity"],
    "float8": ["0.1", "-0", "1e14", "1e15", "0.0001", "1e-5", "5e-324", "1.7976931348623157e308", "NaN"],
    "numeric(38, 0)": ["0", "10000", "-99999999999999999999999999999999999999"],
    "numeric(20, 9)": ["0", "-0.000000001", "0.0001", "12345.6", "100000000"],
    "text": ["", "Zürich\t'\"\\"],
    "bytea": ["", "\\x00ff5c"],
    "date": ["0001-01-01", "1999-12-31", "2024-02-29", "9999-12-31"],
    "time": ["00:00", "23:59:59.999999"],
    "timestamp": ["1969-12-31 23:59:59.5", "2000-01-01"],
    "timestamptz": ["1850-01-01 00:00+00", "2026-03-29 01:00:00.00001+00", "9999-12-31 23:00+00", "0001-01-01 00:00+14"],
    "interval": ["0", "-0.5 s", "-14 mons", "-1 mon 1 day 1 hour", "1 day -100 hours"],
    "json": ['{"b":1,  "a":[]}'],
    "jsonb": ['{"bb":1.50,"c":[null,"\\n"]}'],
    "int8[]": ["{}", "{1,NULL}"],
    "numeric(3, 2)[]": ["{1.25}"],
    "text[]": ['{"","NULL",NULL,"a b","\\"\\\\",x}'],
    "timestamptz[]": ['{"2026-01-01 00:00+00"}'],
}
# In the time zone of the tests, these print as years that the input does not take.
OUTPUT_ONLY = ["9999-12-31 23:00+00", "0001-01-01 00:00+14"]
Cell = tuple[int, bytes | None]


def checked(result: PGresult) -> PGresult:
    assert result.status in (ExecStatus.TUPLES_OK, ExecStatus.COMMAND_OK), result.error_message
    return result


def cells(endpoint: Endpoint, sql: str, value_format: Format, parameters: list[Cell] | None = None) -> list[Cell]:
    """Returns the type and the bytes of each value, row after row."""
    types, values = [oid for oid, _ in parameters or []], [value for _, value in parameters or []]
    with endpoint.connect(options="-c TimeZone=Asia/Kolkata") as connection:
        result = checked(connection.pgconn.exec_params(sql.encode(), values, types, [value_format] * len(values), value_format))
    return [(result.ftype(column), result.get_value(row, column)) for row in range(result.ntuples) for column in range(result.nfields)]


def select_values(excluded: list[str]) -> str:
    literals = (f"$${value}$$::{name}" for name, values in VALUES.items() for value in values if value not in excluded)
    return f"SELECT {', '.join(literals)}, NULL::int4"


@pytest.mark.parametrize("value_format", Format)
def test_results_have_the_same_types_and_bytes(servers: Servers, value_format: Format) -> None:
    for sql in select_values([]), SELECT_ALL:
        assert servers.same(lambda endpoint, sql=sql: cells(endpoint, sql, value_format))


@pytest.mark.parametrize("value_format", Format)
def test_parameters_come_back_unchanged(servers: Servers, value_format: Format) -> None:
    sent = cells(servers.reference, select_values(OUTPUT_ONLY), value_format)
    sql = "SELECT " + ", ".join(f"${number + 1}" for number in range(len(sent)))
    assert cells(servers.loghold, sql, value_format, sent) == sent


@pytest.mark.parametrize("value_format", Format)
def test_the_types_of_the_catalog_have_the_same_bytes(servers: Servers, value_format: Format) -> None:
    sql = "SELECT oid, typname, typtype, typlen FROM pg_type WHERE oid = $1"
    sent = cells(servers.reference, "SELECT 20::oid", value_format)
    assert servers.same(lambda endpoint: cells(endpoint, sql, value_format, sent))


def test_random_floats_are_printed_exactly(servers: Servers) -> None:
    seed = random.randrange(2**32)
    print("seed", seed)
    generator = random.Random(seed)
    sent = [generator.uniform(-1, 1) * 10.0 ** generator.randint(-20, 20) for _ in range(200)]
    sql = "SELECT unnest($1)"
    [expected, actual] = [
        [value for _, value in cells(endpoint, sql, Format.TEXT, [(1022, ("{" + ",".join(map(repr, sent)) + "}").encode())])]
        for endpoint in (servers.reference, servers.loghold)
    ]
    assert [float(value or "") for value in actual] == sent
    # Above 2^53 a number can have a shorter text than the one that PostgreSQL prints.
    assert [re.sub(rb"^[^e]*", b"", value or b"") for value in actual] == [re.sub(rb"^[^e]*", b"", value or b"") for value in expected]


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM events WHERE time BETWEEN $1 AND $2 AND body LIKE $3 AND status IN ($4, 5) AND $5 < ms AND ok = $6 LIMIT $7 OFFSET $8",
        "SELECT id + $1, ms * $2, time + $3, $4, $5::date, $6::numeric(5, 2), body || $7 FROM events WHERE id = ANY($8) AND day <> ALL($9)",
        "SELECT coalesce(status, $1), CASE WHEN $2 THEN ms ELSE $3 END, date_trunc($4, time), substr(body, $5), customer ->> $6 FROM events",
        "SELECT id FROM events WHERE time > $1 AND time < $1 + $2::interval AND ms::numeric(9, 2) = ANY($3)",
        "SELECT lag(n, $1) OVER (ORDER BY n) FROM generate_series($2::int, $3::int) n",
        "SELECT service, sum(id) FROM events WHERE id IN (SELECT status FROM events WHERE day = $1) GROUP BY 1 HAVING count(*) > $2 AND sum(id) > $3",
    ],
)
def test_describe_infers_the_same_types(servers: Servers, sql: str) -> None:
    def describe(endpoint: Endpoint) -> tuple[list[int], list[int]]:
        with endpoint.connect() as connection:
            checked(connection.pgconn.prepare(b"s", sql.encode()))
            result = checked(connection.pgconn.describe_prepared(b"s"))
        return [result.param_type(index) for index in range(result.nparams)], [result.ftype(index) for index in range(result.nfields)]

    servers.same(describe)


def test_a_statement_is_stale_once_its_inferred_parameter_type_has_changed(servers: Servers) -> None:
    administrator = {"Authorization": f"Bearer {ADMINISTRATOR}"}
    servers.daemon.post("widened", b'{"id":1,"k":1}', **administrator)
    with Endpoint(servers.loghold.port, ADMINISTRATOR).connect() as connection:
        for name, types in [(b"inferred", []), (b"declared", [20])]:
            checked(connection.pgconn.prepare(name, b"SELECT id FROM widened WHERE k = $1", types))
            checked(connection.pgconn.describe_prepared(name))
            assert checked(connection.pgconn.exec_prepared(name, [b"1"])).ntuples == 1
        servers.daemon.post("widened", b'{"id":2,"k":1.5}', **administrator)
        assert checked(connection.pgconn.exec_prepared(b"declared", [b"1"])).ntuples == 1
        stale = connection.pgconn.exec_prepared(b"inferred", [b"1"])
        assert [stale.error_field(field) for field in (DiagnosticField.SQLSTATE, DiagnosticField.SOURCE_FUNCTION)] == [b"0A000", b"RevalidateCachedQuery"]


def test_describe_runs_nothing(servers: Servers) -> None:
    with servers.loghold.connect() as connection:
        checked(connection.pgconn.prepare(b"s", b"SELECT 1 / (id - id), $2 FROM events"))
        assert checked(connection.pgconn.describe_prepared(b"s")).nparams == 2
        assert connection.pgconn.exec_prepared(b"s", [None, b"x"]).error_field(DiagnosticField.SQLSTATE) == b"22012"


def test_parameters_without_a_type_act_as_literals(servers: Servers) -> None:
    sql = "SELECT id, $1 FROM events WHERE time > $2 AND id <> $3 AND ok = $4 AND service = ANY($5) ORDER BY id LIMIT $6"
    sent: list[Cell] = [(0, value) for value in (b"'); --", b"2026-03-29 02:00", b"11", b"t", b'{"api",x}', b"3")]
    assert len(servers.same(lambda endpoint: cells(endpoint, sql, Format.TEXT, sent))) == 6


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_a_uuid_parameter_equals_its_usual_text(servers: Servers, placeholder: str) -> None:
    text = "0123abcd-0000-4000-8000-00000000ffff"
    with servers.loghold.connect() as connection:
        found = connection.execute(f"SELECT '{text}' = {placeholder}, '{text}' = ANY({placeholder})", [uuid.UUID(text), [uuid.UUID(text)]])
        assert found.fetchall() == [(True, True)]


def test_conditions_with_parameters_reach_the_scan(servers: Servers) -> None:
    sql = "EXPLAIN SELECT id FROM events WHERE time > $1 AND _record = ANY($2) AND ms < $3"
    sent = cells(servers.reference, "SELECT '2026-03-29'::timestamptz, '{1,2}'::int2[], 1.5", Format.BINARY)
    plan = b"\n".join(value or b"" for _, value in cells(servers.loghold, sql, Format.BINARY, sent)).decode()
    pruning = re.search(r"pruning_predicate=(.*)", plan)
    assert pruning and all(name in pruning[1] for name in ("time_max", "_record_min", "ms_min")), plan


@pytest.mark.parametrize(
    ("oid", "value", "code"),
    [
        (20, b"\0\0\0\1", b"22P03"),
        (25, b"\xff", b"22P03"),
        (1700, struct.pack("!hhhhh", 1, 30000, 0, 0, 1), b"22P03"),
        (1016, struct.pack("!iiiii", 1, 0, 20, 2**31 - 1, 1), b"22P03"),
        (1016, struct.pack("!7i", 2, 0, 20, 0, 1, 0, 1), b"0A000"),
        (869, b"\2\x20\0\4\1\2\3\4", b"0A000"),
    ],
)
def test_an_invalid_binary_parameter_is_refused(servers: Servers, oid: int, value: bytes, code: bytes) -> None:
    with servers.loghold.connect() as connection:
        assert connection.pgconn.exec_params(b"SELECT $1", [value], [oid], [Format.BINARY]).error_field(DiagnosticField.SQLSTATE) == code


@pytest.mark.parametrize(
    "sql",
    [
        f"COPY ({SELECT_ALL}) TO STDOUT (FORMAT binary)",
        "COPY (SELECT id FROM events WHERE id < 0) TO STDOUT BINARY",
        "COPY public.events (body, status) TO stdout WITH DELIMITER AS ',' NULL AS E'\\\\0'",
        f"COPY ({SELECT_ALL}) TO STDOUT (FORMAT 'csv', HEADER on, DELIMITER ';', QUOTE '''', ESCAPE '\\', NULL 'timeout', FORCE_QUOTE (id))",
        'COPY events ("createdBy", status) TO STDOUT WITH CSV HEADER FORCE QUOTE *',
        "COPY (VALUES ('\\.'), (''), (NULL)) TO STDOUT CSV",
        "COPY (SELECT E'\\b\\f\\r\\x0b\\x01' AS \"a\tb\", 1, 1) TO STDOUT (HEADER)",
    ],
)
def test_copy_sends_the_same_messages(servers: Servers, sql: str) -> None:
    def copy(endpoint: Endpoint) -> tuple[list[bytes], int]:
        with endpoint.connect() as connection, connection.cursor() as cursor:
            with cursor.copy(sql) as messages:
                sent = list(map(bytes, messages))
            return sent, cursor.rowcount

    assert servers.same(copy)[0]


def test_a_nul_does_not_cut_a_text(servers: Servers) -> None:
    servers.daemon.post("nuls", b'{"a\\u0000b":"c\\u0000d"}', Authorization=f"Bearer {ADMINISTRATOR}")
    with Endpoint(servers.loghold.port, ADMINISTRATOR).connect() as connection:
        for is_binary, expected in (False, "c\ufffdd"), (True, "c\0d"):
            assert expected in (connection.execute("TABLE nuls", binary=is_binary).fetchone() or ())


def test_an_error_in_a_copy_keeps_its_position(servers: Servers) -> None:
    def position(endpoint: Endpoint) -> str | None:
        with endpoint.connect() as connection, pytest.raises(psycopg.errors.UndefinedColumn) as raised:
            connection.execute("COPY /* ü */\n (SELECT id, missing FROM events) TO STDOUT")
        return raised.value.diag.statement_position

    assert servers.same(position) == "27"
