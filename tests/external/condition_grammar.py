"""Generates SQL conditions, and the records that they are evaluated on."""

import json
import random
import re
from typing import Any

# The first value of each column chooses its type. `price` is pinned as a decimal.
VALUES: dict[str, list[Any]] = {
    "n": [1, 0, 2, -3, 7, 100, 20260101],
    "m": [2, 0, 1, 9],
    "user_id": [2**53 + 1, 2**53, 7],
    "sim": [89470000000000000012, 89470000000000000013, 7],
    "x": [0.1, 0.0, -0.0, 0.7, -1.25, 2.0, 50.7],
    "price": [19.99, 0.1, 0, 7, -0.7],
    "s": ["corp\\ann", "corpanne", "", "www.a.org/x", "a.org/x", "Ann", " ann ", "a_n", "100%", "é東", "a\nb"],
    "digits": ["7", "10", "007", "-3"],
    "ok": [True, False],
    "day": ["2025-01-05", "2026-01-01", "2026-03-31", "2024-02-29"],
    "ts": ["2026-01-01T00:00:00Z", "2026-01-01T11:50:00Z", "2025-12-31T23:59:59.999Z", "2026-06-01T10:00:00Z", "2026-03-28T20:00:00.123Z"],
    "seen": ["2026-01-01T00:00:00", "2026-06-01T12:00:00", "2026-01-02T06:00:00"],
    "tags": [["a", "b"], ["a"], ["b", None], [None, "a"]],
    "version": [{"major": 1, "minor": 9}, {"major": 2}, {"minor": 0}, {"major": 2, "minor": 0}],
}

# The alternatives of each kind are separated by semicolons, and `<kind>` stands for another expression.
# `greatest` and `least` get no intervals: DuckDB 1.5 takes one day for more than 30 hours there.
# `sim // 10` and `'0.1'` stay out of lists of integers. Both are listed differences: in DuckDB, the first is a double that
# rounds the other items, and the second is rounded to 0.
GRAMMAR = {
    "int": """n; m; version.major; 0; 1; 2; 7; -3; 20260101; 2026-01-01; (<int> + <int>); (m * <int>); (<int> - m); (<int> // 2); (<int> % 3); abs(<int>);
        length(<text>); year(<time>); hour(<time>); dayofweek(<time>); week(<time>); x::INT8; x::INT4; x::INT2; x::TINYINT; price::BIGINT;
        TRY_CAST(s AS INT); digits::INT; coalesce(n, <int>); nullif(<int>, <int>); greatest(n, <int>); len(tags); strpos(<text>, 'n');
        (day - DATE '2026-01-01'); date_diff('day', ts, seen); ok::INT; CASE WHEN <test> THEN <int> ELSE <int> END""",
    "big": """sim; user_id; 89470000000000000012; -89470000000000000012; 9007199254740993; 9007199254740992; 9007199254740992.0; 18446744073709551615; 7;
        89470000000000000012.0; (sim + 1); 8947000000000000001; (sim % 10); 89_470_000_000_000_000_013; '89470000000000000012'""",
    "float": """x; price; 0.1; 0.7; 19.99; 19.994; 0.0; 7; n; 1e2; (n / m); (-(n / m)); (x / x); (x / m - n / m); (x % x); (0 * (n / m)); (price * 2);
        (price + 0.1); (x + 0.5); round(x); floor(<float>::DOUBLE); ceil(x); abs(x); (x ^ 0.5); sqrt(abs(x)); least(n / m, 1); coalesce(n / m, 0)""",
    "text": r"""s; digits; tags[1]; tags[-1]; 'Ann'; ''; 'a.org'; 'corp\ann'; '7'; 'a'; lower(<text>); upper(s); trim(<text>); (s || <text>); concat(s, digits);
        left(s, 3); left(s, -1); right(s, 2); substr(s, 2); substr(s, 0, 2); substr(s, -3); substr(s, -9, 3); split_part(s, '.', 1); split_part(s, '/', -1);
        replace(s, 'n', ''); replace(s, '', 'a'); regexp_extract(s, '(www\.)?([^/]+)', 2); regexp_extract(s, '(x)|(a)', 1); regexp_extract(s, <regex>);
        regexp_replace(s, <regex>, 'a'); n::VARCHAR; day::VARCHAR; strftime(ts, '%m'); coalesce(s, '')""",
    "regex": r"""'corp\\ann'; '^corp\\ann'; '\\'; 'p\\a|x'; '^corp\x5Cann$'; 'a_n'; '^a_n$'; '^100%'; '.*'; ''; '^$'; 'a.b'; '(?i)^ann$'; '^(Ann|a_n)$';
        '^ann$'; 'a\.org'; '^[a-c]+'; 'n$'; ('corp' || '\\ann')""",
    "like": r"""'corp\ann'; 'corp\%'; '%ann%'; 'a_n'; '%'; ''; '__'; 'a%b'; '%\'; 'ANN'; s""",
    "time": """day; ts; seen; DATE '2026-01-01'; TIMESTAMP '2026-06-01 12:00:00'; TIMESTAMPTZ '2026-01-01 12:00:00'; TIMESTAMPTZ '2026-06-01 12:00:00+02';
        (<time> - <interval>); (<time> + <interval>); (day + 1); <time>::DATE; date_trunc('month', <time>); date_trunc('day', ts); to_timestamp(1774728000.123);
        to_timestamp(1767225600); epoch_ms(1774728000123); (seen AT TIME ZONE 'Europe/Berlin'); (ts AT TIME ZONE 'Europe/Berlin');
        (TIMESTAMP '2026-06-01 12:00:00' AT TIME ZONE 'Europe/Berlin'); coalesce(ts, seen)""",
    "spelled": "'2026-01-01'; '2026-01-01 11:50'; '2026-06-01T12:00:00'; '2026-01-01T00:00:00Z'; '2026-1-1'; '2026-03-28 20:00:00.123'; '9999-12-31'",
    "interval": """INTERVAL 1 DAY; INTERVAL '24 hours'; INTERVAL '30 hours'; '900'::INTERVAL; INTERVAL '900'; INTERVAL 15 MINUTE; INTERVAL 1 MONTH;
        INTERVAL '1.5 days'; '15m'::INTERVAL; INTERVAL '1 week'; digits::INTERVAL; (seen - ts);
        INTERVAL '1' DAY; INTERVAL '-1 day 2 hours'""",
    "row": "(n, m); (version.major, version.minor); (2, 0); (1, 9); (m, n); (1, NULL)",
    "list": "tags; ['a']; ['a', 'b']; ['b', 'a']; [s]",
    "struct": "version; {'major': 2, 'minor': 0}; {'major': 1, 'minor': 9}",
    "op": "=; <>; <; <=; >; >=; IS DISTINCT FROM",
    "not": "; NOT",
    "test": """ok; NOT (<test>); ((<test>) AND (<test>)); ((<test>) OR (<test>)); (<test>) IS NOT TRUE; <text> IS NULL; <text> <not> LIKE <like>;
        s <not> ILIKE <like>; regexp_matches(s, <regex>); regexp_matches(s, <regex>, 'i'); s ~ <regex>; s !~ <regex>; contains(s, <text>);
        starts_with(s, <text>); list_contains(tags, <text>); <time> <op> <spelled>; ts <not> IN (<spelled>, <spelled>); digits = <int>; n <op> '7';
        (sim // 10) <op> <big>; <big> <op> (sim // 10); <float> <op> '0.1'; '0.1' <op> <float>; x <not> IN ('0.1', <float>)""",
}

# Each has one kind in the place of `A`, and the same or another in the place of `B`.
COMPARISONS = ["A <op> B"] * 4 + [
    "A <not> BETWEEN B AND B",
    "A <not> IN (B, B)",
    "A <not> IN (B, B, B, B, NULL)",
    "NOT (A = ANY([B, NULL]))",
    "NOT (A < ANY([B, B]))",
    "A >= ALL([B, B])",
    "A <> ALL([B, B])",
    "A IN (SELECT B FROM t)",
    "CASE A WHEN B THEN true ELSE false END",
    "nullif(A, B) IS NULL",
]
COMPARABLE = ["int", "big", "float", "text", "time", "time", "interval", "row", "list", "struct"]
UNLIKE = [("time", "int"), ("int", "time"), ("interval", "int"), ("time", "interval")]

PLACEHOLDER = re.compile(r"<([a-z]+)>")


def records(dice: random.Random, count: int) -> bytes:
    first = {name: values[0] for name, values in VALUES.items()}
    others = [{name: dice.choice(values) for name, values in VALUES.items() if dice.random() < 0.85} for _ in range(count)]
    return json.dumps([first, *others]).encode()


def expand(dice: random.Random, template: str, depth: int = 2) -> str:
    def choose(placeholder: re.Match[str]) -> str:
        alternatives = [one.strip() for one in GRAMMAR[placeholder[1]].split(";")]
        return expand(dice, dice.choice([one for one in alternatives if depth > 0 or not PLACEHOLDER.search(one)]), depth - 1)

    return PLACEHOLDER.sub(choose, template)


def comparison(dice: random.Random, left: str, right: str) -> str:
    return expand(dice, re.sub(r"\b[AB]\b", lambda side: f"<{left if side[0] == 'A' else right}>", dice.choice(COMPARISONS)), 1)


def condition(dice: random.Random) -> str:
    kind = dice.choice(COMPARABLE)
    return expand(dice, "<test>") if dice.random() < 0.3 else comparison(dice, kind, kind)


def unlike_comparison(dice: random.Random) -> str:
    return comparison(dice, *dice.choice(UNLIKE))
