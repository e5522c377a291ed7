"""The declarations of the system tables and settings are those of a real PostgreSQL. `LOGHOLD_WRITE=1` rewrites their files."""

import os
import pathlib
import re
import textwrap
import typing
from collections.abc import Iterator

import psycopg
import pytest

from own_network import loopback_alone
from postgres_server import postgresql

Connection = psycopg.Connection[typing.Any]

CRATES = pathlib.Path(__file__).parents[3] / "crates"
GENERATED = "# Generated from PostgreSQL 15 by tests/external/postgres/test_postgres_declarations.py. Do not edit.\n"

# What stands in for the types that Loghold lacks. Any other is `text`, or an array of it.
STAND_INS = {"xid": "oid"}
TYPES = {"bool", "bytea", "char", "float4", "float8", "int2", "int2vector", "int4", "int8", "interval", "name", "numeric", "oid", "oidvector"}
TYPES |= {"regproc", "regtype", "timestamptz", "varchar"}

TABLES = """
    SELECT n.nspname || '.' || c.relname, c.oid, c.relkind, array_agg(a.attname::text ORDER BY a.attnum), array_agg(b.typname::text ORDER BY a.attnum)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0
    JOIN pg_type t ON t.oid = a.atttypid JOIN pg_type b ON b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
    WHERE n.nspname IN ('pg_catalog', 'information_schema') AND c.relkind IN ('r', 'v')
    GROUP BY n.nspname, c.relname, c.oid ORDER BY n.nspname DESC, c.relname"""

# The directories that were compiled in belong to the package, and not to PostgreSQL.
SETTINGS = """
    SELECT name, context, vartype, unit, min_val, max_val, array_to_string(enumvals, ','), CASE WHEN boot_val !~ '/(etc|var)/' THEN boot_val END
    FROM pg_settings WHERE name NOT IN ('extension_destdir', 'server_version', 'server_version_num') ORDER BY lower(name)"""


def stand_in(name: str) -> str:
    element = name.removeprefix("_")
    return name.removesuffix(element) + (element if element in TYPES else STAND_INS.get(element, "text"))


def tables(connection: Connection) -> str:
    lines = ["# A table or a view is `SCHEMA.NAME OID KIND`, and the indented lines are its columns."]
    for name, oid, kind, columns, types in connection.execute(TABLES):
        words = " ".join(f"{column}:{stand_in(type_name)}" for column, type_name in zip(columns, types, strict=True))
        lines += [f"{name} {oid} {kind}", *textwrap.wrap(words, 120, initial_indent="  ", subsequent_indent="  ")]
    return GENERATED + "\n".join(lines) + "\n"


def settings(connection: Connection) -> str:
    """Returns the settings that a user without privileges sees."""
    with connection.transaction(force_rollback=True):
        connection.execute("CREATE ROLE reader; SET LOCAL ROLE reader")
        lines = ["|".join(value or "" for value in row) for row in connection.execute(SETTINGS)]
    return GENERATED + "# name|context|type|unit|minimum|maximum|choices|default\n" + "\n".join(lines) + "\n"


@pytest.fixture(name="reference", scope="module")
def real_server() -> Iterator[Connection]:
    with loopback_alone(), postgresql() as endpoint, endpoint.connect() as connection:
        yield connection


def stored(path: str, generated: str) -> str:
    if os.environ.get("LOGHOLD_WRITE"):
        (CRATES / path).write_text(generated)
    return (CRATES / path).read_text()


def test_the_system_tables_are_those_of_postgresql(reference: Connection) -> None:
    def without_assigned_oids(text: str) -> str:
        """`initdb` numbers the views, and a minor release may shift them."""
        return re.sub(r" \d{5} ", " ", text)

    generated = tables(reference)
    assert without_assigned_oids(stored("engine/src/catalog/declarations.txt", generated)) == without_assigned_oids(generated)


def test_the_settings_are_those_of_postgresql(reference: Connection) -> None:
    generated = settings(reference)
    ours = set(stored("query-wire/src/settings/declarations.txt", generated).splitlines())
    # A minor release may add a setting.
    assert len(ours) > 300 and not ours - set(generated.splitlines())
