"""The daemon's engine gives the rows that DuckDB gives for the same SQL, on tables with a history that a seed chooses."""

import datetime
import decimal
import json
import random
from typing import Any

import pyarrow

from query_client import ARROW, ask, rows
from stream_daemon import idle_daemon  # noqa: F401 - a fixture
from stream_engines import AT_ONCE, NEVER, Streams, connected_streams  # noqa: F401 - a fixture

QUERIES = """
SELECT * EXCLUDE (items, tags, _rest, _exact, _raw) FROM orders
SELECT id, items, tags, customer.* FROM orders WHERE id > {id}
SELECT createdat, CreatedAt AS again, CUSTOMER.City, o.customer.ADDRESS.zip FROM Orders o WHERE O.Id <= {id}
SELECT items[1].qty, items[-1].SKU, items[9].qty, tags[2], len(items), length(customer.city), customer['city'] FROM orders
SELECT id FROM orders WHERE total > {total} AND customer.city = '{city}'
SELECT id FROM orders WHERE kilos >= {kilos} OR box.kilos < {kilos} OR items[1].qty = 2
SELECT id FROM orders WHERE box.kilos = {kilos} AND box.count IS NOT NULL
SELECT id, customer IS NULL, customer.address IS NULL, coupon IS NULL FROM orders
SELECT id FROM orders WHERE customer.address.zip IS NULL AND coupon IS NULL
SELECT id FROM orders WHERE createdAt >= '{day}' AND createdAt < DATE '{day}' + INTERVAL 40 DAY
SELECT count(*), count(coupon), min(id), max(id), min(_record), max(_record), min(createdAt), max(kilos) FROM orders
SELECT count(*), min(id), max(_record) FROM orders WHERE id > {id}
SELECT _record, id FROM orders ORDER BY _record DESC LIMIT 7
SELECT * FROM (SELECT id, _record AS number FROM orders) o ORDER BY number DESC LIMIT {id} OFFSET 2
SELECT id FROM orders ORDER BY _record LIMIT {id}
SELECT id FROM orders WHERE paid ORDER BY _record DESC LIMIT 7
SELECT id, 0 - _record AS _record FROM orders ORDER BY 2 DESC LIMIT 3
SELECT a.id, (SELECT count(*) FROM orders) FROM (FROM orders ORDER BY _record DESC LIMIT 5) a JOIN orders b ON a.id = b.id + 9
SELECT id, coupon FROM orders ORDER BY coupon DESC, id LIMIT 9 OFFSET 2
SELECT id FROM orders ORDER BY createdAt, id LIMIT 5
SELECT _rest->>'total', _rest->'total', _rest->>'$.total.was[1]', _rest->'total'->'was'->>0, upper(_rest->>'total') FROM orders
SELECT id FROM orders WHERE (_rest->>'total') = 'n/a' OR (_rest->>'$.total.was[0]')::INT > 9
SELECT json_extract_string(_rest, '$.total'), customer->>'city', to_json(tags) FROM orders
SELECT year(createdAt), quarter(createdAt), month(createdAt), week(createdAt), day(createdAt), dayofweek(createdAt), isodow(createdAt) FROM orders
SELECT dayofyear(createdAt), hour(createdAt), minute(createdAt), second(createdAt), epoch(createdAt), epoch_ms(createdAt) FROM orders
SELECT strftime(createdAt, '%Y-%m-%d %H:%M'), dayname(createdAt), createdAt::DATE, extract(year FROM createdAt), epoch_ms(id * 100000) FROM orders
SELECT date_diff('day', createdAt, _appended_at), date_diff('month', createdAt, _appended_at), date_diff('hour', createdAt, _appended_at) FROM orders
SELECT time_bucket(INTERVAL '1 week', createdAt) AS week, count(*) FROM orders GROUP BY week
SELECT time_bucket(INTERVAL 5 MINUTE, createdAt), time_bucket(INTERVAL '3 months', createdAt), date_trunc('month', createdAt) FROM orders
SELECT customer.city, count(), sum(total), avg(kilos), sum(big), sum(id) / count(*), median(id) FROM orders GROUP BY ALL
SELECT customer.city AS city, count(*) AS n FROM orders GROUP BY city HAVING n > 2 ORDER BY N DESC, city
SELECT arg_max(id, createdAt), arg_min(coupon, id), count_if(paid), count(DISTINCT coupon), sum(DISTINCT id % 5), sum(id) FILTER (paid) FROM orders
SELECT list(id ORDER BY id DESC), string_agg(coupon, '|' ORDER BY id), quantile_cont(total, 0.75), bool_or(paid) FROM orders WHERE id < {id}
SELECT customer, upper(o.coupon) || '!', min(coupon), max(customer.city), count(DISTINCT tags[1]) FROM orders o GROUP BY ALL
SELECT customer.city, count(*) FROM orders WHERE coupon LIKE 'A%' OR customer.city IN ('Oslo', 'Lyon') OR list_contains(tags, coupon) GROUP BY 1
SELECT customer->>'city', _rest->>'total', coalesce(coupon, 'none'), count(*) FROM orders GROUP BY ALL HAVING max(coupon) > 'A0'
SELECT id / 2, id // 2, id % 3, -id * 2 + 1, (id / 3)::INT, round(total / 7, 2), if(paid, 'yes', 'no'), coalesce(coupon, 'none') || '!' FROM orders
SELECT id * 2 AS double_id, double_id + 1 AS odd FROM orders WHERE double_id > {id}
SELECT id, unnest(tags) FROM orders
SELECT item.sku, sum(item.qty) FROM (SELECT unnest(items) AS item FROM orders) GROUP BY 1
SELECT o.id, t.item.sku, item.qty FROM orders o, unnest(o.items) AS t(item) WHERE item.qty > 1
SELECT tag, count(*) FROM orders CROSS JOIN unnest(tags) t(tag) GROUP BY tag
SELECT id FROM orders WHERE list_contains(tags, 'gift') AND NOT contains(tags, 'late')
SELECT o.id, c.country FROM orders o LEFT JOIN cities c ON o.customer.city = c.Name
SELECT country, sum(total) FROM (SELECT customer.city AS name, total FROM orders) JOIN cities USING (NAME) GROUP BY country
WITH Big AS (FROM orders WHERE total > {total}) SELECT id FROM big WHERE customer.city IN (SELECT name FROM cities WHERE country = 'NO')
SELECT id, sum(id) OVER (ORDER BY id), lag(total) OVER (ORDER BY id) FROM orders QUALIFY row_number() OVER (PARTITION BY paid ORDER BY id) < 4
SELECT DISTINCT coupon, regexp_extract(coupon, '([A-Z])(\\d)', 2), regexp_matches(coupon, 'B\\d') FROM orders WHERE coupon ILIKE '%1%'
SELECT id FROM orders WHERE createdAt - TIMESTAMPTZ '2025-11-20 00:00:00' > INTERVAL 30 DAY AND createdAt < '9999-12-31'
SELECT id FROM orders WHERE _appended_at - createdAt BETWEEN INTERVAL 48 HOUR AND INTERVAL 99 YEAR AND createdAt > '{day} 09:30:00'
SELECT createdAt::DATE - INTERVAL 5 HOUR, extract(hour FROM createdAt - TIMESTAMPTZ '2025-01-01'), INTERVAL 24 HOUR = INTERVAL 1 DAY FROM orders
SELECT * FROM (SELECT id, paid FROM orders WHERE id % 2 = 0) z LEFT JOIN (SELECT id, coupon FROM orders WHERE id % 3 = 0) a USING (id)
SELECT * FROM (SELECT id, paid FROM orders WHERE id % 2 = 0) RIGHT JOIN (SELECT id, coupon FROM orders WHERE id % 3 = 0) USING (id) WHERE id > 5
SELECT id, count(*) FROM orders FULL JOIN (SELECT id + 9 AS id FROM orders) a USING (id) FULL JOIN (SELECT id + 30 AS id FROM orders) USING (id) GROUP BY id
SELECT coupon FROM orders a JOIN (SELECT id FROM orders WHERE paid) b USING (id) WHERE id > 3 ORDER BY id DESC
SELECT id FROM (SELECT id FROM orders ORDER BY id DESC) LIMIT 3
WITH sorted AS (SELECT id, paid FROM orders ORDER BY createdAt, id) SELECT list(id), first(id) FROM sorted WHERE paid
SELECT paid, sum(id) AS id FROM orders GROUP BY paid HAVING id > 200
SELECT 2 * id ^ 2, substr(customer.city, -3), substr(coupon, -1, 1), coupon ~ '^.1$', coupon SIMILAR TO 'A.*', coupon || '\\' LIKE '%\\' FROM orders
SELECT regexp_replace(coupon, '([A-Z])', 'US$x\\1'), strptime('2026-01-02 03', '%Y-%m-%d %H')::DATE, json_extract_string(_rest, '/total/was/0') FROM orders
SELECT price + 0.1, price % 0.05, price + 0.1 - price = 0.1, avg(price) OVER () FROM orders
SELECT zip, price, price * 2, never, later.seen FROM orders
SELECT id FROM orders WHERE price < {total} OR zip = '0{id}' OR never IS NOT NULL
""".strip().splitlines()

CITIES = {"Oslo": "NO", "Tromsø": "NO", "Lyon": "FR", "東京": "JP"}


def order(dice: random.Random, number: int, era: int) -> bytes:
    """Era 1 brings new keys, 2 fractions, and 3 values that fit no column."""

    def amount() -> float:
        return dice.randrange(80) / 4 if era >= 2 else dice.randrange(20)

    created = datetime.datetime(2025, 11, 20, tzinfo=datetime.UTC) + datetime.timedelta(seconds=dice.randrange(10**7))
    record: dict[str, Any] = {
        "total": dice.randrange(800) / 8 + 0.0625,
        "kilos": amount(),
        "box": {"kilos": amount(), "count": dice.randrange(50)},
        "big": 2**62 + number,
        "paid": dice.random() < 0.5,
        "zip": number,
        "price": dice.randrange(1, 9999) / 100,
        "customer": {"city": dice.choice([*CITIES, "Pune"])},
        "items": [{"sku": f"s{dice.randrange(4)}", "qty": dice.randrange(4)} for _ in range(dice.randrange(number > 1, 3) + (number == 1))],
        "tags": dice.sample(["gift", "late", "bulk"], dice.randrange(3) + (number == 1)),
    }
    if era >= 1:
        record["customer"]["address"] = {"zip": f"0{number}"}
        record["coupon"] = f"{dice.choice('AB')}{dice.randrange(3)}"
    if era >= 3 and dice.random() < 0.4:
        record["total"] = dice.choice(["n/a", {"was": [dice.randrange(20), "é"]}])
    kept = {key: value for key, value in record.items() if number == 1 or dice.random() < 0.85}
    return json.dumps({"id": number, "createdAt": created.isoformat()} | kept).encode()


def plain(value: Any) -> Any:
    """Engines may sum doubles in another order, and choose other types of numbers."""
    if isinstance(value, decimal.Decimal) and value == value.to_integral_value():
        return int(value)
    if isinstance(value, float | decimal.Decimal):
        return plain(decimal.Decimal(value)) if value == int(value) else float(f"{float(value):.10g}")
    if isinstance(value, dict):
        return {key: plain(inner) for key, inner in value.items()}
    return [plain(inner) for inner in value] if isinstance(value, list | tuple) else str(value) if isinstance(value, datetime.date) else value


def rows_in(table: pyarrow.Table, sql: str) -> list[str]:
    found = [repr(plain(row)) for row in zip(*(column.to_pylist() for column in table.columns), strict=True)]
    is_in_order = "ORDER BY" in sql.rpartition(")")[2]
    return found if is_in_order else sorted(found)


def differences(streams: Streams, dice: random.Random, count: int) -> list[str]:
    found = []
    for query in QUERIES:
        day = datetime.date(2025, 11, 20) + datetime.timedelta(dice.randrange(100))
        sql = query.format(id=dice.randrange(2, count), total=dice.randrange(100), kilos=dice.randrange(20), city=dice.choice([*CITIES]), day=day)
        expected = rows_in(streams.ask("DuckDB", "arrow", "", sql), sql)
        try:
            own = rows_in(pyarrow.ipc.open_stream(ask(sql, Accept=ARROW)).read_all(), sql)
        except AssertionError as refused:
            own = [str(refused)]
        if own != expected:
            found.append(f"{sql}\n  has {[row for row in own if row not in expected][:1]}\n  lacks {[row for row in expected if row not in own][:1]}")
    return found


def test_everyday_sql_gives_the_rows_of_duckdb_after_widenings_pins_and_erasures(streams: Streams, dice: random.Random) -> None:
    streams.restart(AT_ONCE)
    streams.connect("DuckDB")
    streams.send("cities", [json.dumps({"Name": name, "country": country}).encode() for name, country in CITIES.items()])
    count, pins = 0, [("zip", "text"), ("price", "decimal(18,2)"), ("never", "text"), ("later.seen", "time")]
    dice.shuffle(pins)
    for era in range(4):
        for _ in range(dice.randrange(1, 3)):
            first, count = count + 1, count + dice.randrange(8, 40)
            streams.send("orders", [order(dice, number, era) for number in range(first, count + 1)])
            streams.await_seals()
        # A pin that writes the rows again would also widen the old files, so all pins come before the fractions.
        for pin in pins[2 * era : 2 * era + 2]:
            streams.pin("orders", *pin)
        if era == 2:
            streams.daemon.run("stream", "erase", "orders", "--yes", "--where", f"id % 9 = {dice.randrange(9)} AND id > {dice.randrange(count - 20)}")
    streams.restart(NEVER)
    streams.send("orders", [order(dice, number, 3) for number in range(count + 1, count + 30)])
    assert streams.unsealed() > 0
    # The manual's way around a known issue of DuckDB 2.0.0.
    streams.ask("DuckDB", "arrow", "", "SET disabled_optimizers = 'unused_columns'; SELECT 1")
    found = differences(streams, dice, count)
    assert not found, "\n".join(found)
    in_order = [row["_record"] for row in rows("SELECT _record FROM orders WHERE paid")]
    assert len(in_order) > 10 and in_order == sorted(in_order)
    described = [(row["column_name"], row["column_type"]) for row in rows("DESCRIBE orders")]
    assert described == [tuple(row.values())[:2] for row in streams.ask("DuckDB", "arrow", "", "DESCRIBE FROM orders").to_pylist()]


def test_all_engines_read_a_widened_struct_a_key_null_and_pins_without_values(streams: Streams) -> None:
    engines = ["DuckDB", "PyIceberg", "Polars", "ClickHouse", "DataFusion", "Loghold"]
    streams.restart(AT_ONCE)
    streams.connect(*engines)
    streams.pin("polls", "error", "text")
    streams.pin("polls", "votes.late[].by", "text")
    for engine in ("DuckDB", "PyIceberg", "Loghold"):
        assert {"error", "votes"} <= set(streams.rows(engine, "polls").column_names), engine
    streams.send("polls", [b'{"votes":{"yes":2,"null":40}}'])
    streams.await_seals()
    streams.send("polls", [b'{"votes":{"yes":0.5,"null":41}}'])
    for errors in ([None, None], [None, None, "late"]):
        for engine in engines:
            table = streams.rows(engine, "polls")
            assert [text.decode() if isinstance(text, bytes) else text for text in table["error"].to_pylist()] == errors, engine
            assert [(votes["yes"], votes["Null"]) for votes in table["votes"].to_pylist()[:2]] == [(2, 40), (0.5, 41)], engine
        streams.send("polls", [b'{"error":"late"}'])
    assert rows("SELECT votes.null FROM polls LIMIT 1") == [{"null": 40}]
