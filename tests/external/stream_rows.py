"""Turns the rows of a stream's table back into records. It shares no code with the program."""

import dataclasses
import datetime
import decimal
import json
import re
from typing import Any, NoReturn

EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
ITEMS = "[]"
STEP = re.compile(r'"(?:[^"\\]|\\.)*"|\[\]|[^.\["]+')
SPELLING = re.compile(r".{10}(?P<separator>.).{8}(?P<fraction>\.\d+)?(?P<zone>.*)")

# Stands where a record has no key, which differs from a key with `null`.
ABSENT = object()


def number(text: object) -> tuple[decimal.Decimal]:
    """A number keeps all its digits. The tuple keeps 1 from being equal to `true`."""
    return (decimal.Decimal(str(text)),)


def parse(text: str | bytes) -> Any:
    return json.loads(text, parse_int=number, parse_float=number)


def meaning(record: bytes) -> Any:
    """Returns what must come back: the value, or the bytes if a value cannot say all that they do."""

    def refuse(_: object) -> NoReturn:
        raise ValueError("this is not plain JSON")

    def check(pairs: list[tuple[str, Any]]) -> object:
        return dict(pairs) if len(dict(pairs)) == len(pairs) else refuse(pairs)

    try:
        value = json.loads(record.decode(), parse_int=number, parse_float=number, parse_constant=refuse, object_pairs_hook=check)
        # Half of a surrogate pair cannot be encoded.
        json.dumps(value, ensure_ascii=False, default=str).encode()
        return value
    except ValueError:
        return record


@dataclasses.dataclass
class Column:
    name: str
    type: str
    # The first value of a time column. Later times are spelled like it, unless `_exact` has them.
    model: Any = None
    children: dict[str, Column] = dataclasses.field(default_factory=dict)


def tree(described: list[dict[str, Any]], sent: list[Any]) -> Column:
    """Arranges the columns of `GET /v1/streams/NAME`. It does not say how times are spelled, so `sent` must."""
    root = Column("", "struct")
    for column in described:
        keys = [json.loads(step) if step[0] == '"' else step for step in STEP.findall(column["path"])]
        parent = root
        for key in keys[:-1]:
            parent = parent.children[key]
        model = first_value(sent[column["since"] - 1], keys) if column["type"] in ("time", "local_time") else None
        parent.children[keys[-1]] = Column(column["name"].rpartition(".")[2], column["type"], model)
    return root


def first_value(value: Any, keys: list[str]) -> Any:
    if not keys or value is None:
        return value
    below = value if keys[0] == ITEMS else [value.get(keys[0])]
    return next(filter(None, (first_value(item, keys[1:]) for item in below)), None)


def record(root: Column, row: dict[str, Any]) -> Any:
    """Returns the record of a row, in the form of `meaning`."""
    if row["_raw"] is not None:
        return row["_raw"]
    value = restore(root, row, [parse(row[name]) for name in ("_rest", "_exact") if row[name] is not None])
    return {} if value is ABSENT else value


def restore(column: Column | None, cell: Any, notes: list[Any]) -> Any:
    """`notes` are what `_rest` and `_exact` have at this place. Inside a struct or a list they only add to the cells."""
    if column and all(isinstance(note, dict) for note in notes):
        if column.type == "struct":
            return restore_object(column, cell or {}, notes)
        if column.type == "list" and cell:
            return [restore(column.children.get(ITEMS), item, at(notes, str(index))) for index, item in enumerate(cell)]
    if column and column.type in ("time", "local_time") and cell is not None and notes and isinstance(notes[0], str) and len(notes[0]) <= 3:
        return spell(cell if cell.tzinfo else cell.replace(tzinfo=datetime.UTC), column.model, notes[0])
    if notes:
        return notes[0]
    # Some engines show a missing list as an empty one. A list that was sent empty has a note.
    return ABSENT if column is None or cell is None or column.type == "list" else plain(column, cell)


def restore_object(column: Column, cells: dict[str, Any], notes: list[Any]) -> Any:
    members = {}
    for key in set(column.children).union(*notes):
        child = column.children.get(key)
        value = restore(child, cells.get(child.name) if child else None, at(notes, key) if notes else notes)
        if value is not ABSENT:
            members[key] = value
    return members if members or notes else ABSENT


def at(notes: list[Any], key: str) -> list[Any]:
    return [note[key] for note in notes if key in note]


def plain(column: Column, cell: Any) -> Any:
    match column.type:
        case "text":
            return cell.decode() if isinstance(cell, bytes) else cell
        case "json":
            return parse(cell)
        case "bool":
            return bool(cell)
        case "date":
            return cell.isoformat()
        case "time" | "local_time":
            return spell(cell if cell.tzinfo else cell.replace(tzinfo=datetime.UTC), column.model)
        case _:
            return number(cell)


def spell(time: datetime.datetime, model: Any, finer: str = "") -> Any:
    """`finer` has the digits after the microseconds."""
    if isinstance(model, tuple):
        micros = decimal.Decimal(f"{(time - EPOCH) // datetime.timedelta(microseconds=1)}.{finer}")
        # Counts of seconds in this century have ten digits, and each finer unit has three more.
        return number(micros.scaleb((model[0].adjusted() - 9) // 3 * 3 - 6))
    parts = SPELLING.fullmatch(model)
    assert parts, model
    local = time.astimezone(datetime.datetime.fromisoformat(model).tzinfo or datetime.UTC)
    fraction = f".{local:%f}{finer}" if finer else f".{local:%f}000"[: len(parts["fraction"] or "")]
    return f"{local:%Y-%m-%d}{parts['separator']}{local:%H:%M:%S}{fraction}{parts['zone']}"
