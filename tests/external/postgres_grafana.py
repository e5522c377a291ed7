"""Statements with the constructs that Grafana's PostgreSQL data source builds. Grafana itself is not among the suite's tools.

They follow its `postgresMetaQuery.ts`, `sqlUtil.ts` and `macros.go`, and the schema API of `schema.go`.
"""

import decimal
import typing

from postgres_server import Endpoint

SEARCH_PATH = "string_to_array(current_setting('search_path'), ',')"
IS_ON_SEARCH_PATH = f"""quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(entries[place]) = '"$user"' THEN user ELSE trim(entries[place]) END
    FROM generate_series(array_lower({SEARCH_PATH}, 1), array_upper({SEARCH_PATH}, 1)) AS place, {SEARCH_PATH} entries)"""
FROM, TO = "'2026-03-28T21:02:00.123Z'", "'2026-03-29T09:00:00Z'"
TIME_FILTER = f"time BETWEEN {FROM} AND {TO}"


def columns_of(table: str) -> str:
    """The last condition is not Grafana's. It hides the columns that only Loghold has."""
    parts = f"parse_ident('{table}')"
    return f"""SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns
        WHERE CASE WHEN array_length({parts}, 1) = 2
            THEN quote_ident(table_schema) = ({parts})[1] AND quote_ident(table_name) = ({parts})[2]
            ELSE quote_ident(table_name) = '{table}' AND {IS_ON_SEARCH_PATH} END
        AND column_name !~ '^_' ORDER BY ordinal_position"""


def time_group(seconds: str) -> str:
    """Go prints the interval as a float, so 30 days have an exponent."""
    return f"floor(extract(epoch from time)/{seconds})*{seconds}"


def distinct_values(column: str, number: int) -> str:
    values = f'SELECT DISTINCT "{column}" FROM "public"."events" WHERE "{column}" IS NOT NULL ORDER BY "{column}" LIMIT 100'
    return f"""SELECT '{column}' AS name, "{column}"::text AS value FROM ({values}) sub_{number}"""


# These go through the simple protocol.
STATEMENTS = {
    "the version": "SELECT current_setting('server_version_num')::int/100 as version",
    "the tables": f"""SELECT CASE WHEN {IS_ON_SEARCH_PATH} THEN quote_ident(table_name)
            ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table"
        FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog', '_timescaledb_cache')
        ORDER BY CASE WHEN {IS_ON_SEARCH_PATH} THEN 0 ELSE 1 END, 1""",
    "the columns of a table": columns_of("events"),
    "the columns of a qualified table": columns_of("public.events"),
    "$__time and $__timeFilter": f'SELECT time AS "time", ms, status, ok, day, customer FROM events WHERE {TIME_FILTER} ORDER BY 1',
    "$__timeEpoch, $__timeFrom and $__timeTo": f'SELECT extract(epoch from time) as "time", ms FROM events WHERE time >= {FROM} AND time < {TO} ORDER BY 1',
    "$__timeGroupAlias": f"""SELECT {time_group("1800")} AS "time", service AS metric, avg(ms), avg(status), count(*) FROM events
        WHERE {TIME_FILTER} GROUP BY 1, 2 ORDER BY 1, 2""",
    "$__timeGroup of 200 ms and of 30 days": f"SELECT {time_group('0.2')} AS short, {time_group('2.592e+06')} AS long FROM events ORDER BY id",
    "$__timeGroup in a window": f"""SELECT {time_group("3600")} AS "time", sum(count(*)) OVER (ORDER BY {time_group("3600")}) AS total
        FROM events GROUP BY 1 ORDER BY 1""",
    "$__unixEpochGroupAlias and $__unixEpochFilter": """SELECT floor((seconds)/7200)*7200 AS "time", max(ms)
        FROM (SELECT extract(epoch from time)::bigint AS seconds, ms FROM events) e
        WHERE seconds >= 1774731720 AND seconds <= 1774774800 GROUP BY 1 ORDER BY 1""",
    "the query builder": """SELECT AVG(ms), COUNT(id), MAX(status), MIN("time"), SUM(status), "createdBy" FROM events
        WHERE (ok = true AND body LIKE '%out%' AND "time" > '2026-03-29 02:00:00' AND status IS NOT NULL AND service NOT IN ('mail'))
        GROUP BY "createdBy" ORDER BY "createdBy" DESC LIMIT 50 """,
    "the options of a variable": "SELECT DISTINCT service AS __value, upper(service) AS __text FROM events ORDER BY 1",
    "variables with several values": "SELECT count(*) FROM events WHERE status IN ('404','503') AND service IN ('api','web') AND body ~ '(timeout|cached)'",
    "annotations": f"""SELECT time, time + interval '5 minutes' AS timeend, body AS text, concat_ws(',', service, status) AS tags
        FROM events WHERE {TIME_FILTER} AND NOT ok ORDER BY time""",
    "percentiles and an error rate": f"""SELECT {time_group("7200")} AS "time", percentile_cont(0.75) WITHIN GROUP (ORDER BY ms) AS p75,
        100.0 * count(*) FILTER (WHERE status >= 500) / count(*) AS errors FROM events WHERE {TIME_FILTER} GROUP BY 1 ORDER BY 1""",
}

# The schema API prepares these, and reads binary results.
PREPARED: dict[str, tuple[str, list[str]]] = {
    "schemas": ("SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT LIKE 'pg_%%' AND schema_name != 'information_schema'", []),
    "tables": ("SELECT table_name FROM information_schema.tables WHERE table_schema = %s AND table_type IN ('BASE TABLE', 'VIEW') ORDER BY 1", ["public"]),
    "columns": (
        """SELECT column_name, data_type, udt_name, numeric_precision, numeric_scale FROM information_schema.columns
        WHERE table_schema = %s AND table_name = %s AND column_name !~ '^_' ORDER BY ordinal_position""",
        ["public", "events"],
    ),
    "values": (" UNION ALL ".join(map(distinct_values, ["service", "status", "ok", "day"], range(4), strict=True)) + " ORDER BY 1, 2", []),
}


def field_value(value: object) -> tuple[str, object]:
    """Grafana converts every numeric to a float, whose last digits may differ."""
    if isinstance(value, decimal.Decimal | float):
        return "float", f"{float(value):.15g}"
    return type(value).__name__, value


def frame(endpoint: Endpoint, sql: str, parameters: list[str] | None = None) -> list[typing.Any]:
    """Returns the column names, and then the rows. Grafana ignores a result whose command tag is not SELECT."""
    is_prepared = parameters is not None
    with endpoint.connect() as connection:
        cursor = connection.execute(sql, parameters, prepare=is_prepared, binary=is_prepared)
        assert cursor.description is not None and cursor.statusmessage == f"SELECT {cursor.rowcount}"
        return [[column.name for column in cursor.description], *(list(map(field_value, row)) for row in cursor)]
