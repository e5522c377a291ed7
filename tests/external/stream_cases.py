"""The rule by which a table follows its records, in examples. Each query is DuckDB's, and calls the table `t`."""

import dataclasses
from typing import Any


@dataclasses.dataclass
class Case:
    name: str
    records: list[str]
    sql: str
    expect: list[list[Any]]
    pins: dict[str, str] = dataclasses.field(default_factory=dict)


CASES = [
    Case(
        "a name stands for no other key, also in earlier files",
        ['{"max.load":1,"max load":2}', '{"max_load":3}'],
        "SELECT max_load_1, max_load_2, max_load_3 FROM t ORDER BY _record",
        [[1, 2, None], [None, None, 3]],
    ),
    Case(
        "the first value chooses the type",
        ['{"seats":4,"litres":1e1,"plate":"17","is_new":false,"vin":12345678901234567890}'],
        "SELECT typeof(seats), typeof(litres), typeof(plate), typeof(is_new), typeof(vin) FROM t",
        [["BIGINT", "DOUBLE", "VARCHAR", "BOOLEAN", "DECIMAL(38,0)"]],
    ),
    Case(
        "a key waits for a value that has a type",
        ['{"seats":4,"tow":null}', '{"tow":[null]}', '{"tow":true}'],
        "SELECT seats, tow, _exact FROM t ORDER BY _record",
        [[4, None, '{"tow":null}'], [None, None, '{"tow":[null]}'], [None, True, None]],
    ),
    Case(
        "only a true fraction widens, and earlier rows keep their values",
        ['{"km":10,"doors":3}', '{"km":0.25,"doors":5.0}'],
        "SELECT km, typeof(km), doors, typeof(doors) FROM t ORDER BY _record",
        [[10, "DOUBLE", 3, "BIGINT"], [0.25, "DOUBLE", 5, "BIGINT"]],
    ),
    Case(
        "neither an id nor a column with a huge number widens",
        ['{"carId":3,"hash":3}', '{"hash":-9007199254740995}', '{"carId":0.5,"hash":0.5}'],
        "SELECT carId, hash, _rest FROM t ORDER BY _record",
        [[3, 3, None], [None, -9007199254740995, None], [None, None, '{"carId":0.5,"hash":0.5}']],
    ),
    Case(
        "a number in quotes is converted, and other text is a misfit",
        ['{"km":8}', '{"km":"9"}', '{"km":"09"}', '{"km":false}'],
        "SELECT km, _rest, _exact FROM t ORDER BY _record",
        [[8, None, None], [9, None, '{"km":"9"}'], [None, '{"km":"09"}', None], [None, '{"km":false}', None]],
    ),
    Case(
        "a text column shows every value",
        ['{"note":"dent"}', '{"note":[1,true]}'],
        "SELECT note, _rest, _exact FROM t ORDER BY _record",
        [["dent", None, None], ["[1,true]", None, '{"note":[1,true]}']],
    ),
    Case(
        "times, local times and days have their own types",
        ['{"sold":"2031-01-02T03:04:05-01:00","seen":"2031-01-02T03:04:05","built":"2030-12-24","paid":"2 Jan 2031"}'],
        "SELECT epoch(sold), typeof(seen), typeof(built), typeof(paid) FROM t",
        [[1925093045, "TIMESTAMP", "DATE", "VARCHAR"]],
    ),
    Case(
        "a number is a time only by its key and its size",
        ['{"sold_at":1925093045,"seen_ts":1925093045000000000,"odometer":1925093045,"lap_time":95}'],
        "SELECT epoch(sold_at), epoch(seen_ts), typeof(odometer), typeof(lap_time) FROM t",
        [[1925093045, 1925093045, "BIGINT", "BIGINT"]],
    ),
    Case(
        "structs gain fields, also in lists",
        ['{"engine":{"kw":90},"tyres":[{"bar":2}]}', '{"engine":{"fuel":{"kind":"gas"}},"tyres":[{"bar":2.5,"make":"x"}]}'],
        "SELECT engine.kw, engine.fuel.kind, tyres[1].bar, tyres[1].make FROM t ORDER BY _record",
        [[90, None, 2, None], [None, "gas", 2.5, "x"]],
    ),
    Case(
        "a misfit keeps its place at any depth",
        ['{"tyres":[{"bar":2},{"bar":"flat"},"spare"]}'],
        "SELECT len(tyres), tyres[1].bar, _rest FROM t",
        [[3, 2, '{"tyres":{"1":{"bar":"flat"},"2":"spare"}}']],
    ),
    Case(
        "keys that are data get no columns",
        ['{"trips":{"2031-01-02":3},"owner":{"age":40}}', '{"owner":{"/home":1}}'],
        "SELECT trips, _rest FROM t ORDER BY _record",
        [['{"2031-01-02":3}', None], [None, '{"owner":{"/home":1}}']],
    ),
    Case(
        "a name needs no quotes, and is given once",
        ['{"top speed":1,"Top-Speed":2,"$ref":3,"_raw":4,"number":5}'],
        "SELECT top_speed, top_speed_2, ref, _raw_2, number, _raw FROM t",
        [[1, 2, 3, 4, 5, None]],
    ),
    Case(
        "every record is one row",
        ["3.5", "<car/>", '{"km":1,"km":2}', '{"km":Infinity}'],
        "SELECT _record, km, _rest, decode(_raw) FROM t ORDER BY _record",
        [[1, None, "3.5", None], [2, None, None, "<car/>"], [3, 2, None, '{"km":1,"km":2}'], [4, None, None, '{"km":Infinity}']],
    ),
    Case(
        "a pin goes before the first value",
        ['{"toll":1.1,"zip":8001,"extras":{"roof":1}}', '{"toll":2.2,"zip":"08001","extras":"none"}'],
        "SELECT sum(toll)::VARCHAR, list(zip ORDER BY _record), list(extras ORDER BY _record), count(_rest) FROM t",
        [["3.300", ["8001", "08001"], ['{"roof":1}', '"none"'], 0]],
        {"toll": "decimal(9,3)", "zip": "text", "extras": "json"},
    ),
]
