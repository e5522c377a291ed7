"""The tables of the generated queries. They have every column type, with NULLs and edge values, sealed and unsealed.

`t` and `u` are small. `v` has their columns and `code`, in files that differ as those of an old stream do.
"""

import json
import random
from typing import Any

import pyarrow.parquet

from stream_engines import AT_ONCE, NEVER, Streams

Record = dict[str, Any]

ROWS = {"t": 24, "u": 9}
# More rows than a batch has, and more strings than the engine caches. A shorter file would have a dictionary for every column.
PLAIN_ROWS = 8300
# The oldest file of `v` lacks these columns.
LATE_COLUMNS = {"digits", "doc", "who", "x"}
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


def records(dice: random.Random, count: int) -> list[Record]:
    """The first record has the first value of each column, which sets its type. The others have the remaining values, repeats and NULLs."""
    rows: list[Record] = [{"id": number + 1} for number in range(count)]
    for name, values in VALUES.items():
        cells = [None, None, *dice.sample(values, len(values)), *dice.choices([*values, None], k=count)][: count - 1]
        dice.shuffle(cells)
        for row, cell in zip(rows, [values[0], *cells], strict=True):
            if cell is not None:
                row[name] = cell
    return rows


def thirds(rows: list[Record]) -> list[list[Record]]:
    return [rows[third * len(rows) // 3 : (third + 1) * len(rows) // 3] for third in range(3)]


def large_parts(dice: random.Random) -> list[list[Record]]:
    """Returns a file that lacks columns, one whose strings are unique, one whose strings repeat, and the unsealed records."""
    old, repeating, unsealed = (records(dice, 24) for _ in range(3))
    old = [{name: value for name, value in row.items() if name not in LATE_COLUMNS} for row in old]
    for letter, part in zip("abc", (old, repeating, unsealed), strict=True):
        # The first entries of these dictionaries have the same length and prefix, and so the same string view.
        for row in part[::8]:
            row["s"] = f"a long string {letter}"
    plain: list[Record] = [{"s": f"a unique string {number}", "doc": {"a": number % 3, "c": number}} for number in range(PLAIN_ROWS)]
    for name in "n", "x", "ok", "seen":
        for row, cell in zip(plain, dice.choices([*VALUES[name], None], k=PLAIN_ROWS), strict=True):
            if cell is not None:
                row[name] = cell
    for number, row in enumerate([*old, *plain, *repeating, *unsealed], 1):
        row |= {"id": number, "code": str(number % 5) if row.get("ok") else "none"}
    return [old, plain, repeating, unsealed]


def create(streams: Streams, dice: random.Random, has_large_table: bool) -> list[str]:
    """Seals each part of a table but the last, which stays in the log. Returns the names of the tables."""
    tables = {name: thirds(records(dice, count)) for name, count in ROWS.items()}
    if has_large_table:
        tables["v"] = large_parts(dice)
    pins = {name: dict(PINS) for name in tables}

    def send(name: str, rows: list[Record]) -> None:
        for path in [path for path in pins[name] if any(path in row for row in rows)]:
            streams.pin(name, path, pins[name].pop(path))
        streams.daemon.post(name, "\n".join(map(json.dumps, rows)).encode(), Content_Type="application/x-ndjson")

    streams.restart(AT_ONCE)
    for step in range(max(map(len, tables.values())) - 1):
        for name, parts in tables.items():
            if step < len(parts) - 1:
                send(name, parts[step])
        streams.await_seals()
    streams.restart(NEVER)
    for name, parts in tables.items():
        send(name, parts[-1])
        # A repeated key fills the binary column `_raw`.
        streams.daemon.post(name, b'{"id":%d,"n":1,"n":1}' % (sum(map(len, parts)) + 1))
    assert streams.unsealed() > 0
    if has_large_table:
        check_files(streams)
    return list(tables)


def check_files(streams: Streams) -> None:
    """Fails if the sealer no longer writes the kinds of files that `v` is meant to have."""
    kinds = set()
    for path in (streams.daemon.place / "data").glob("**/v/**/*.parquet"):
        group = pyarrow.parquet.read_metadata(path).row_group(0)
        columns = {column.path_in_schema: column for column in map(group.column, range(group.num_columns))}
        kinds.add(("doc" in columns, columns["s"].has_dictionary_page))
    assert kinds == {(False, True), (True, False), (True, True)}
