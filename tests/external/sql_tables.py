"""The two tables of the generated queries. They have every column type, with NULLs and edge values, sealed and unsealed."""

import json
import random
from typing import Any

from stream_engines import AT_ONCE, NEVER, Streams

ROWS = {"t": 24, "u": 9}
PINS = {
    "s": "text",
    "digits": "text",
    "price": "decimal(18,2)",
    "due": "date",
    "seen": "time",
    "wall": "local_time",
    "doc": "json",
    "big": "long",
}

SMALL = [2, 0, 1, -1, 3, 7, -7, 10, 100]
WORDS = ["a", "", "A", "ab", "b", "a b", " a ", "a,b,,c", "50%", "a_b", "a\\b", "it's", "Tromsø", "東京", "ß", "x\ny"]
# The times include both changes of daylight saving time in Oslo, the ends of months and ISO years, and one before 1970.
TIMES = [
    "2026-03-02T09:30:15",
    "2026-01-31T00:00:00",
    "2024-02-29T23:59:59.999999",
    "2026-03-29T01:30:00",
    "2026-03-28T12:00:00.5",
    "2025-10-26T00:30:00",
    "2027-01-01T00:00:00.001",
    "2024-12-30T18:45:00",
    "1969-12-31T23:59:58.25",
]
VALUES: dict[str, list[Any]] = {
    "n": SMALL,
    "big": [5, 0, -1, 2**31, -(2**31) - 1, 2**53 + 1, 2**53, 2**63 - 1, -(2**63)],
    "x": [1, 0, 0.5, -0.5, 1.5, 2.5, -2.5, -0.0, 0.125, 100, 1234.5625, -7],
    "price": [1.5, 0, 0.01, -0.01, 0.1, 0.5, 2.5, -2.5, 19.99, 100, 12345678.95],
    "s": WORDS,
    "digits": ["1", "0", "-7", "007", "10", "+3", "100"],
    "ok": [True, False],
    "due": [time[:10] for time in TIMES],
    "seen": [f"{time}Z" for time in TIMES],
    "wall": TIMES,
    "doc": [{"a": 1, "b": [1, "x", None]}, {"a": "é"}, {"a": None}, {"a": {"b": True}}, {"a": 2.5, "b": []}, [1, [2]], "a", 7, {}],
    "nums": [[1, 2, 3], [], [0], [3, 1, 1], [2, None, -1], [None]],
    "tags": [["a", "b"], [], [""], ["b", "a", "b"], ["A", None]],
    "who": [{"id": 24 - n, "n": n, "s": s, "geo": {"x": n / 2}} for n, s in zip(SMALL, WORDS, strict=False)] + [{"id": 1}, {"s": "a"}],
    "items": [[{"n": 1, "s": "a"}, {"n": 2, "s": "b"}], [], [{"n": 0}], [{"s": "a"}, None]],
}


def records(dice: random.Random, count: int) -> list[bytes]:
    """The first record has the first value of each column, which sets its type. The others have the remaining values, repeats and NULLs."""
    rows: list[dict[str, Any]] = [{"id": number + 1} for number in range(count)]
    for name, values in VALUES.items():
        cells = [None, None, *dice.sample(values, len(values)), *dice.choices([*values, None], k=count)][: count - 1]
        dice.shuffle(cells)
        for row, cell in zip(rows, [values[0], *cells], strict=True):
            if cell is not None:
                row[name] = cell
    return [json.dumps(row).encode() for row in rows]


def create(streams: Streams, dice: random.Random) -> None:
    """Leaves two thirds of each table in two chunks, and the rest in the log."""
    tables = {name: records(dice, count) for name, count in ROWS.items()}
    streams.restart(AT_ONCE)
    for name in tables:
        for path, kind in PINS.items():
            streams.pin(name, path, kind)
    for third in range(3):
        if third == 2:
            streams.restart(NEVER)
        for name, rows in tables.items():
            streams.send(name, rows[third * len(rows) // 3 : (third + 1) * len(rows) // 3])
        if third < 2:
            streams.await_seals()
    # A repeated key fills the binary column `_raw`.
    for name, count in ROWS.items():
        streams.daemon.post(name, b'{"id":%d,"n":1,"n":1}' % (count + 1))
    assert streams.unsealed() > 0
