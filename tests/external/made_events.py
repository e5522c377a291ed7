"""Made-up deliveries whose shape drifts, so that the tests of streams need no real data."""

import json
import random
from typing import Any

NO_OBJECTS = [b"[1,[2]]", b'"a text"', b"12", b"null", b"{}", b"no JSON", b"\xff\x00\xfe", b'{"van":1,"van":2}', b'{"fee":NaN}']
SURPRISES = [None, [], {}, [None], {"why": None}, "unknown", "12", "0.5", True, 3, -2.25, [1, "a"], {"code": 7}]


def deliveries(dice: random.Random, era: int, count: int) -> list[bytes]:
    """Era 0 has whole numbers, 1 brings new keys, 2 fractions, and 3 values that fit no column."""
    records = [json.dumps(delivery(dice, era), ensure_ascii=dice.random() < 0.5).encode() for _ in range(count)]
    return records + NO_OBJECTS if era >= 3 else records


def delivery(dice: random.Random, era: int) -> Any:
    def amount() -> float:
        return dice.randrange(-400, 400) / 8 if era >= 2 else dice.randrange(-50, 50)

    def clock() -> str:
        return f"{dice.randrange(24):02}:{dice.randrange(60):02}:{dice.randrange(60):02}"

    def parcel() -> dict[str, Any]:
        return {"label": dice.choice(["Ærø", "東京", "🚚", "", 'a "b"\n']), "kilos": amount()} | ({"box": {"sides": [amount(), amount()]}} if era else {})

    record: dict[str, Any] = {
        "van_id": dice.randrange(2**53),
        "fee": amount(),
        "is_signed": dice.random() < 0.5,
        "left_at": 1_700_000_000_000 + dice.randrange(10**10),
        "route": {"km": amount(), "stops": [amount() for _ in range(dice.randrange(4))]},
        "parcels": [parcel() for _ in range(dice.randrange(3))],
    }
    if era >= 1:
        record["route"]["driver"] = {"name": dice.choice(["Ana", "Bo"]), "since": f"20{dice.randrange(10, 25)}-02-28"}
        record |= {
            "due": f"2025-03-30T{clock()}.{dice.randrange(1000):03}+05:30",
            "rang": f"2025-03-30 {clock()}",
            "barcode": 2**64 + dice.randrange(2**64),
            "by hour": {str(dice.randrange(24)): amount()},
            "grid": [[amount()], [], [amount(), None]],
            "Fee": "paid",
            "route.km": amount(),
            "_rest": "ours",
        }
    if era >= 3:
        record["van_id"] = dice.randrange(2**63)
        record["due"] = dice.choice([record["due"], f"2025-03-30T{clock()}.123456789Z"])
        return disturbed(dice, record)
    return record


def disturbed(dice: random.Random, value: Any) -> Any:
    """Leaves out some keys, and replaces some values at any depth."""

    def member(item: Any) -> Any:
        return dice.choice(SURPRISES) if dice.random() < 0.1 else disturbed(dice, item)

    if isinstance(value, dict):
        return {key: member(item) for key, item in value.items() if dice.random() < 0.9}
    return list(map(member, value)) if isinstance(value, list) else value
