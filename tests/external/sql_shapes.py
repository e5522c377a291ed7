"""Query shapes: chains of relational steps, and a grid of correlated subqueries. DuckDB and PostgreSQL accept all of them.

The tables `p`, `q`, `r` and `big` have the same column names, with NULLs, duplicates and keys that match nothing. Each query
sorts by all its outputs, so that results are compared in order.
"""

import itertools
import json
import random
from collections.abc import Sequence

from stream_engines import AT_ONCE, NEVER, Streams

LARGE = "big"
# The large table exceeds a batch of 8,192 rows, so the engine spreads it over its threads.
ROWS = {"p": 14, "q": 10, "r": 7, LARGE: 12_000}
PARTS = 4

# Each step reads the integers `a`, `b` and `c` of the table `@`, and has such columns itself. Tied rows are always equal.
# A step means the same in both dialects, because a view has DuckDB's on both ports.
STEPS = {
    "filter": "SELECT a, b, c FROM @ WHERE b < 3 OR c IS NULL",
    "constant": "SELECT c AS a, a AS b, b AS c FROM @ WHERE a = 1",
    # A row number is unsigned over HTTP, and cannot be negated without the cast.
    "project": "SELECT coalesce(b, 0) AS a, - a::BIGINT AS b, a + c AS c FROM @",
    "distinct": "SELECT a, a % 2 AS b, 1 AS c FROM (SELECT DISTINCT a FROM @) d",
    "distinct on": "SELECT DISTINCT ON (a) a, b, c FROM @ ORDER BY a, b DESC NULLS LAST, c",
    "group": "SELECT a, max(b) AS b, count(DISTINCT c) AS c FROM @ GROUP BY a",
    "group by two": "SELECT a, b, count(*) AS c FROM @ GROUP BY a, b",
    "key last": "SELECT count(*) AS a, max(c) AS b, coalesce(a, 0) AS c FROM @ GROUP BY coalesce(a, 0)",
    "sorted join": "SELECT x.a, y.b, x.c FROM (SELECT * FROM @ ORDER BY a) x JOIN (SELECT * FROM r ORDER BY b) y ON x.c = y.c",
    "filtered join": "SELECT x.a + x.c AS a, q.b, 0 AS c FROM @ x FULL JOIN q ON x.a = q.a WHERE x.b IS NULL",
    "rollup": "SELECT a, b, min(c) AS c FROM @ GROUP BY ROLLUP (a, b)",
    "total": "SELECT min(a) AS a, count(b) AS b, max(c) AS c FROM @",
    "join": "SELECT x.a, q.b, x.c FROM @ x JOIN q ON x.a = q.a",
    "left join": "SELECT x.a, r.b, x.c FROM r LEFT JOIN @ x ON x.a = r.a",
    "full join": "SELECT x.a, r.a AS b, x.c FROM @ x FULL JOIN r ON x.b = r.b",
    "unused join": "SELECT q.a, q.b, q.c FROM q JOIN @ x ON x.a = q.a",
    "anti join": "SELECT a, b, c FROM q WHERE NOT EXISTS (SELECT * FROM @ x WHERE x.a = q.a AND x.b <> q.b)",
    "subquery": "SELECT a, b, (SELECT count(*) FROM q WHERE q.a = x.b) AS c FROM @ x",
    "union": "SELECT a, b, c FROM @ UNION ALL SELECT 1, b, c FROM r",
    "except": "SELECT a, b, c FROM @ EXCEPT SELECT a, b, c FROM q",
    "unnest": "SELECT a, unnest(ARRAY[b, c]) AS b, c FROM @",
    "limit": "SELECT a, b, c FROM @ ORDER BY a DESC NULLS FIRST, b DESC NULLS FIRST, c DESC NULLS FIRST LIMIT 5 OFFSET 1",
    "row number": "SELECT row_number() OVER (ORDER BY a, b, c) AS a, b, c FROM @",
    "partition": "SELECT a, rank() OVER (PARTITION BY a ORDER BY b) AS b, count(*) OVER (PARTITION BY a % 2) AS c FROM @",
    "running": "SELECT max(c) OVER (ORDER BY a) AS a, count(*) OVER (ORDER BY a) AS b, c FROM @",
    "neighbours": "SELECT a, lead(b) OVER w AS b, (array_agg(c) OVER w)[2] AS c FROM @ WINDOW w AS (ORDER BY a, b, c)",
}
ENDS = [
    "SELECT a, b, c FROM @ ORDER BY a, b, c",
    "SELECT a, b, c FROM @ ORDER BY a, c DESC, b LIMIT 4",
    "SELECT a, b, c FROM @ ORDER BY c, b NULLS FIRST, a DESC",
    "SELECT b FROM @ ORDER BY b DESC LIMIT 2",
    "SELECT a FROM @ ORDER BY a LIMIT 3",
]

# `@` stands for a source with a correlation. The inner table is `i`, and the outer one `o`.
CONDITIONS = [
    "EXISTS (SELECT * @)",
    "NOT EXISTS (SELECT 1 @ LIMIT 1)",
    "o.b IN (SELECT i.b @)",
    "o.b NOT IN (SELECT i.c AS a @)",
    "o.b IN (SELECT DISTINCT i.c @)",
    "o.b > ANY (SELECT i.b @)",
    "o.b >= ALL (SELECT i.b @)",
    "o.b IN (SELECT count(*) @)",
    "o.b NOT IN (SELECT max(i.b) @)",
    "o.b IN (SELECT count(*) @ GROUP BY i.b)",
    "o.b > ANY (SELECT count(*) @)",
    "o.b > ALL (SELECT min(i.b) @)",
    "o.b IN (SELECT count(*) @ HAVING count(*) < 2)",
    "o.b NOT IN (SELECT count(*) @ HAVING count(*) < 2)",
    "o.b >= ANY (SELECT max(i.b) @ HAVING count(*) < 3)",
    "o.b = (SELECT max(i.b) @)",
    "1 < (SELECT count(DISTINCT i.b) @)",
    "0 = (SELECT coalesce(sum(i.b), 0) @)",
    "1 < (SELECT max(i.b) @ HAVING count(*) < 3)",
    "1 < (SELECT max(i.b) @ HAVING count(*) > o.b)",
    "2 > (SELECT count(*) @ HAVING count(*) < 3)",
    "2 > (SELECT count(*) @ HAVING max(i.b) > 0)",
    "EXISTS (SELECT max(i.b) @)",
    "EXISTS (SELECT count(*) @ HAVING count(*) > 1)",
    "EXISTS (SELECT count(*) @ HAVING count(*) < 2)",
    "EXISTS (SELECT count(*) @ HAVING sum(i.b) > o.b)",
    "EXISTS (SELECT i.b @ GROUP BY i.b HAVING count(*) > 1)",
    "EXISTS (SELECT * FROM (SELECT i.b, rank() OVER (ORDER BY i.c) AS n @) w WHERE n = 2)",
    "EXISTS (SELECT * FROM (SELECT i.b @) d JOIN r ON r.b = d.b)",
    "EXISTS (SELECT * @ AND NOT EXISTS (SELECT * FROM r WHERE r.a = i.b))",
]
LATERALS = [
    "SELECT i.b AS n @",
    "SELECT DISTINCT i.b AS n @",
    "SELECT count(*) AS n @",
    "SELECT count(*) AS n @ HAVING count(*) > 1",
    "SELECT count(*) AS n @ GROUP BY i.b",
]
VALUES = [
    "EXISTS (SELECT count(*) @ HAVING count(*) < o.b)",
    "EXISTS (SELECT count(*) @ HAVING count(*) < (SELECT max(b) FROM r))",
    "o.b IN (SELECT i.b @ UNION SELECT 1)",
    "o.b IN (SELECT i.b @ ORDER BY 1 LIMIT 1)",
    "EXISTS (SELECT * @ AND EXISTS (SELECT * FROM r WHERE r.a = i.b AND r.b = o.b))",
    "EXISTS (SELECT * FROM r LEFT JOIN (SELECT i.b @) d ON r.b = d.b WHERE d.b IS NULL)",
    "(SELECT count(*) FROM (SELECT DISTINCT i.b @) d)",
    "(SELECT max(n) FROM (SELECT count(*) AS n @) d)",
    "(SELECT count(*) + o.b @)",
]
FORMS = [
    *(f"SELECT o.id FROM p o WHERE {condition} ORDER BY 1" for condition in CONDITIONS),
    *(f"SELECT o.id, {value} AS n FROM p o ORDER BY 1" for value in CONDITIONS + VALUES),
    *(f"SELECT o.id, x.n FROM p o, LATERAL ({subquery}) x ORDER BY 2, 1" for subquery in LATERALS),
    *(f"SELECT o.id, x.n FROM p o LEFT JOIN LATERAL ({subquery}) x ON true ORDER BY 1, 2" for subquery in LATERALS),
    "SELECT o.id, x.b, y.n FROM p o JOIN LATERAL (SELECT i.b @) x ON x.b = o.b, LATERAL (SELECT count(*) AS n @) y ORDER BY 1, 2, 3",
]
SOURCES = [
    "FROM q i WHERE {}",
    "FROM r j JOIN q i ON i.b = j.b WHERE {}",
    "FROM q j JOIN q i ON i.c = j.c AND {} WHERE j.id > 0",
    "FROM r j LEFT JOIN q i ON i.b = j.b WHERE j.a = o.c AND {}",
]
CORRELATIONS = [
    "i.a = o.a",
    "i.ts::DATE = o.ts::DATE",
    "o.a = i.a % 3 AND i.id > 1",
    "i.code::BIGINT = o.a + 1",
    "i.a < o.a",
    "i.a = o.a AND i.id <> o.id",
    "(i.a = o.a OR i.c = o.c)",
    "i.a IS NOT DISTINCT FROM o.a",
]


def definitions(steps: Sequence[str], source: str) -> dict[str, str]:
    """Names the steps `s1`, `s2` and so on. Each reads the one before it."""
    tables = [source, *(f"s{number + 1}" for number in range(len(steps)))]
    return {tables[index + 1]: STEPS[step].replace("@", tables[index]) for index, step in enumerate(steps)}


def chain(steps: Sequence[str], end: str, source: str = "p") -> str:
    ctes = (f"{name} AS ({query})" for name, query in definitions(steps, source).items())
    return f"WITH {', '.join(ctes)} {end.replace('@', f's{len(steps)}')}"


def triples(dice: random.Random) -> list[str]:
    return [chain(steps, dice.choice(ENDS)) for steps in itertools.product(STEPS, repeat=3)]


def subquery_grid() -> list[str]:
    return [form.replace("@", source.format(correlation)) for form, source, correlation in itertools.product(FORMS, SOURCES, CORRELATIONS)]


def record(number: int, dice: random.Random) -> str:
    """The first record has no NULL, so that each column exists. A sum of amounts depends on the order of its terms."""
    values = {name: dice.choice([0, 1, 1, 2, 3, 4, None if number else 1]) for name in "abc"}
    time = f"2026-03-0{dice.randint(1, 5)}T{dice.randrange(24):02}:00:00Z"
    amount = dice.randrange(1, 100_000) / 100
    return json.dumps({"id": number, **values, "ts": time, "code": dice.choice(["1", "01", "2", "002", "3"]), "amount": amount})


def create(streams: Streams, dice: random.Random) -> list[str]:
    """Gives each table three chunks and unsealed records. Only in the large one do the ids ascend. Returns the names of the tables."""
    streams.restart(AT_ONCE)
    for part in range(PARTS):
        is_sealed = part < PARTS - 1
        if not is_sealed:
            streams.restart(NEVER)
        for name, count in ROWS.items():
            numbers = range(part * count // PARTS, (part + 1) * count // PARTS) if name == LARGE else range(part, count, PARTS)
            lines = (record(number, dice) for number in numbers)
            streams.daemon.post(name, "\n".join(lines).encode(), Content_Type="application/x-ndjson")
        if is_sealed:
            streams.await_seals()
    return list(ROWS)
