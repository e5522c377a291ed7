"""The 40 everyday queries of `analyst_queries.sql` give the rows and types that DuckDB gives for the same events."""

import datetime
import decimal
import json
import math
import pathlib
import random
from typing import Any

import duckdb
import pyarrow

from query_client import ARROW, ask
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import AT_ONCE, NEVER, Streams, connected_streams  # noqa: F401 - a fixture

LINES = pathlib.Path(__file__).parent.with_name("analyst_queries.sql").read_text().splitlines()
QUERIES = {title.removeprefix("-- "): sql for title, sql in zip(LINES[::2], LINES[1::2], strict=True)}

ZONES = {"BR": "America/Sao_Paulo", "GB": "Europe/London", "IN": "Asia/Kolkata", "US": "America/Chicago"}
COLUMNS = {
    "id": "BIGINT",
    "ts": "TIMESTAMPTZ",
    "user_id": "VARCHAR",
    "event": "VARCHAR",
    "page": "VARCHAR",
    "ms": "BIGINT",
    "status": "BIGINT",
    "geo": "STRUCT(country VARCHAR, zone VARCHAR)",
    "labels": "JSON",
    "message": "VARCHAR",
    "amount": "DOUBLE",
    "items": "STRUCT(sku VARCHAR, qty BIGINT, price DOUBLE)[]",
}


def visit(dice: random.Random, user: int) -> list[dict[str, Any]]:
    """Returns the events of one visit, without ids and times: some views, then perhaps a cart and a purchase."""
    country = list(ZONES)[user % len(ZONES)]
    events = []
    for event in ["view"] * dice.randint(1, 4) + ["cart", "buy"][: dice.choice([0, 0, 1, 1, 2])]:
        ms = dice.randrange(200) if dice.random() < 0.97 else dice.randrange(3000)
        record = {
            "user_id": f"user{user}",
            "event": event,
            "page": dice.choice(["/", "/search", "/item", "/help"]),
            "ms": ms,
            "status": dice.choices([200, 404, 503], [30, 2, 1])[0],
            "geo": {"country": country, "zone": ZONES[country]},
            "labels": {"variant": "old" if user % 3 else "new"},
            "message": dice.choice([f"Done in {ms} ms", f"upstream TIMEOUT, {ms} ms", f"cache: timeout of slot {user}"]),
        }
        if event == "buy":
            items = [{"sku": f"sku{sku}", "qty": dice.randint(1, 5), "price": sku + 0.25} for sku in dice.sample(range(6), dice.randint(1, 3))]
            record |= {"amount": sum(item["qty"] * item["price"] for item in items), "items": items}
        events.append(record)
    return events


def make_events(dice: random.Random) -> list[bytes]:
    """Returns about 2,000 events at distinct times. They span the start of summer time in America and in Europe."""
    time = datetime.datetime(2026, 3, 2, tzinfo=datetime.UTC)
    records: list[bytes] = []
    while time < datetime.datetime(2026, 4, 8, tzinfo=datetime.UTC):
        time += datetime.timedelta(seconds=dice.randrange(9000))
        for event in visit(dice, user=min(dice.randrange(120), dice.randrange(120))):
            time += datetime.timedelta(seconds=dice.randint(1, 600))
            records.append(json.dumps({"id": len(records) + 1, "ts": time.isoformat()} | event).encode())
    return records


def kind(data_type: pyarrow.DataType) -> str:
    """Returns a type without its width. DuckDB's HUGEINT arrives as a decimal without a scale."""
    types = pyarrow.types
    if types.is_list(data_type):
        return kind(data_type.value_type) + "[]"
    if types.is_integer(data_type) or (types.is_decimal(data_type) and data_type.scale == 0):
        return "integer"
    if types.is_timestamp(data_type):
        return "timestamptz" if data_type.tz else "timestamp"
    if types.is_duration(data_type) or types.is_interval(data_type):
        return "interval"
    return "string" if types.is_large_string(data_type) else str(data_type)


def is_same(own: Any, expected: Any) -> bool:
    if isinstance(expected, pyarrow.MonthDayNano) and isinstance(own, datetime.timedelta):
        length = datetime.timedelta(days=expected.months * 30 + expected.days, microseconds=expected.nanoseconds / 1000)
        # DuckDB's average of intervals is rounded to a millionth of a day.
        return abs(own - length) <= datetime.timedelta(days=1e-6)
    if isinstance(expected, list) and isinstance(own, list):
        return len(own) == len(expected) and all(map(is_same, own, expected, strict=True))
    if isinstance(expected, float) and isinstance(own, float | decimal.Decimal):
        return math.isclose(own, expected, rel_tol=1e-12)
    return bool(own == expected)


def difference(own: pyarrow.Table, expected: pyarrow.Table) -> str | None:
    own_kinds, expected_kinds = ([kind(column.type) for column in table.columns] for table in (own, expected))
    if (own_kinds, len(own)) != (expected_kinds, len(expected)):
        return f"{len(own)} rows of {own_kinds}, and not {len(expected)} of {expected_kinds}"
    own_rows, expected_rows = (zip(*(column.to_pylist() for column in table.columns), strict=True) for table in (own, expected))
    pairs = zip(own_rows, expected_rows, strict=True)
    return next((f"{row}, and not {other}" for row, other in pairs if not is_same(list(row), list(other))), None)


def test_the_queries_of_analysts_give_the_results_of_duckdb(streams: Streams, dice: random.Random, tmp_path: pathlib.Path) -> None:
    records = make_events(dice)
    streams.restart(AT_ONCE)
    streams.send("events", records[: len(records) // 2])
    streams.await_seals()
    streams.restart(NEVER)
    streams.send("events", records[len(records) // 2 :])

    (tmp_path / "events.json").write_bytes(b"\n".join(records))
    reference = duckdb.connect(config={"autoinstall_known_extensions": "false", "threads": "1"})
    reference.execute("SET TimeZone = 'UTC'")
    reference.execute(f"CREATE TABLE events AS FROM read_json('{tmp_path}/events.json', columns = {COLUMNS})")

    assert len(QUERIES) == 40
    failures = {}
    for title, sql in QUERIES.items():
        expected = reference.sql(sql).to_arrow_table()
        assert len(expected) > 0, title
        if found := difference(pyarrow.ipc.open_stream(ask(sql, Accept=ARROW)).read_all(), expected):
            failures[title] = found
    assert not failures
