"""Query shapes that are read twice, or through a view. In each template, `@` is the relation that is read."""

import dataclasses
import random

from sql_shapes import ENDS, LARGE, STEPS, chain, definitions

VIEW = "v"
LARGE_SHARE = 0.1
# `neighbours` takes quadratic time.
LINEAR_STEPS = [step for step in STEPS if step != "neighbours"]

# These take linear time, unlike the self-joins.
TWICE = [
    "SELECT a, b FROM @ WHERE c > 1 UNION ALL SELECT c, a FROM @ WHERE b IS NULL OR b < 2 ORDER BY 1, 2",
    "SELECT a FROM @ WHERE a = 1 UNION ALL SELECT c FROM @ WHERE b > 1 ORDER BY 1",
    "SELECT a, b, c FROM @ WHERE c = (SELECT max(c) FROM @) ORDER BY 1, 2, 3",
    "SELECT a, (SELECT count(*) FROM @) AS n FROM @ ORDER BY 1 LIMIT 3",
    "SELECT a, b FROM @ EXCEPT SELECT b, c FROM @ ORDER BY 1, 2",
    "SELECT b, c FROM @ WHERE b IN (SELECT a FROM @ WHERE c > 0) ORDER BY 1, 2 LIMIT 20",
    "SELECT x.a, x.c, y.n FROM @ x LEFT JOIN (SELECT b, count(*) AS n FROM @ GROUP BY b) y ON x.a = y.b ORDER BY 1, 2 LIMIT 20",
    "(SELECT a FROM @ ORDER BY a LIMIT 2) UNION ALL (SELECT b FROM @ ORDER BY b DESC LIMIT 3) ORDER BY 1",
]
SELF_JOINS = [
    "SELECT x.a, y.b, y.c FROM @ x JOIN @ y ON x.b = y.a ORDER BY 1, 2, 3",
    "SELECT x.a, y.c FROM @ x FULL JOIN @ y ON x.c = y.b AND x.a < y.a ORDER BY 1, 2",
    "SELECT a, b, c FROM @ x WHERE NOT EXISTS (SELECT * FROM @ y WHERE y.a = x.a AND y.b > x.b) ORDER BY 1, 2, 3",
    "SELECT a, (SELECT count(*) FROM @ y WHERE y.b < x.a) AS n FROM @ x ORDER BY 1",
]

# Tied rows are equal.
ORDERS = ["a, b, c", "c DESC NULLS LAST, b, a", "b DESC NULLS FIRST, a DESC NULLS LAST, c"]
# Each view has its order beside it.
SORTED_VIEWS = {
    f"SELECT id, a, b, id AS c FROM {LARGE} ORDER BY id DESC": "id DESC",
    f"SELECT amount, a, b, id AS c FROM {LARGE} ORDER BY amount, id": "amount, c",
}
# Only `first` and `last` follow the order of a table's records.
UNSORTED_VIEWS = [f"SELECT a, b, id AS c FROM {LARGE}", f"SELECT a, b, id AS c FROM {LARGE} WHERE b > 0"]
# Each read that depends on the order of `@`, and the same with the order `#` spelled out.
FIRST_AND_LAST = {
    "SELECT a, first(c) AS m, last(c) AS n FROM @ GROUP BY a ORDER BY a": (
        "SELECT a, (array_agg(c ORDER BY #))[1], (array_agg(c ORDER BY #))[count(*)] FROM @ GROUP BY a ORDER BY a"
    ),
    "SELECT (SELECT first(c) FROM @) AS m, (SELECT last(c) FROM @ WHERE b > 1) AS n": (
        "SELECT (SELECT (array_agg(c ORDER BY #))[1] FROM @), (SELECT (array_agg(c ORDER BY #))[count(*)] FROM @ WHERE b > 1)"
    ),
}
ORDERED_READS = FIRST_AND_LAST | {
    "SELECT a, b, c FROM @ LIMIT 4 OFFSET 1": "SELECT a, b, c FROM @ ORDER BY # LIMIT 4 OFFSET 1",
    "SELECT c FROM (SELECT * FROM @ WHERE b > 1 LIMIT 3) x ORDER BY 1": "SELECT c FROM (SELECT * FROM @ WHERE b > 1 ORDER BY # LIMIT 3) x ORDER BY 1",
    "SELECT (array_agg(c))[1] AS n FROM @": "SELECT (array_agg(c ORDER BY #))[1] FROM @",
    "SELECT a, (array_agg(c))[2] AS n FROM @ GROUP BY a ORDER BY a": "SELECT a, (array_agg(c ORDER BY #))[2] FROM @ GROUP BY a ORDER BY a",
    "SELECT b, string_agg(c::VARCHAR, ',') AS n FROM @ GROUP BY b ORDER BY b": "SELECT b, string_agg(c::VARCHAR, ',' ORDER BY #) FROM @ GROUP BY b ORDER BY b",
}

# Two evaluations of these may differ. Each has rows, a unique key `k` and a value `n`, and no NULL.
NONDETERMINISTIC = [
    f"SELECT id % 7 AS k, sum(amount) AS n FROM {LARGE} GROUP BY id % 7",
    f"SELECT id % 50 AS k, avg(amount) AS n FROM {LARGE} GROUP BY id % 50",
    f"SELECT id AS k, row_number() OVER (ORDER BY a) AS n FROM {LARGE}",
    f"SELECT id AS k, row_number() OVER (PARTITION BY b ORDER BY ts) AS n FROM {LARGE}",
    f"SELECT id % 500 AS k, count(*) AS n FROM {LARGE} GROUP BY id % 500 LIMIT 20",
    f"SELECT id AS k, amount AS n FROM {LARGE} ORDER BY a LIMIT 100",
    f"SELECT DISTINCT ON (id % 7) id % 7 AS k, amount AS n FROM {LARGE}",
    f"SELECT id AS k, random() AS n FROM {LARGE}",
    f"SELECT id AS k, amount AS n FROM {LARGE} WHERE random() < 0.5",
]
# Each gives 0 if all reads of `@` have the same rows.
DISAGREEMENTS = [
    "SELECT count(*) FROM (SELECT k, n FROM @ EXCEPT SELECT k, n FROM @) d",
    "SELECT count(*) FROM @ x FULL JOIN @ y ON x.k = y.k WHERE x.n IS DISTINCT FROM y.n",
    "SELECT count(*) FROM @ x WHERE NOT EXISTS (SELECT * FROM @ y WHERE y.k = x.k AND y.n = x.n)",
    "SELECT count(*) FROM (SELECT k FROM (SELECT k, n FROM @ UNION ALL SELECT k, n FROM @) u GROUP BY k, n HAVING count(*) <> 2) d",
    "SELECT CASE WHEN count(*) > 0 THEN 0 ELSE 1 END FROM @ WHERE n = (SELECT max(n) FROM @)",
]


@dataclasses.dataclass(frozen=True)
class Case:
    """A query for Loghold, the definition of the view that it reads, and the reference's query if that is another."""

    sql: str
    view: str = ""
    equivalent: str = ""


def source_and_steps(dice: random.Random) -> tuple[str, list[str]]:
    source, steps = (LARGE, LINEAR_STEPS) if dice.random() < LARGE_SHARE else ("p", list(STEPS))
    return source, dice.choices(steps, k=dice.randint(1, 3))


def double_read(dice: random.Random, source: str) -> str:
    return dice.choice(TWICE if source == LARGE else TWICE + SELF_JOINS)


def over_view(view: str, read: str, equivalent: str) -> Case:
    return Case(read.replace("@", VIEW), view, f"WITH {VIEW} AS ({view}) {equivalent.replace('@', VIEW)}")


def cte_read_twice(dice: random.Random) -> Case:
    source, steps = source_and_steps(dice)
    ctes = (f"{name} AS {dice.choice(['', '', '', 'MATERIALIZED '])}({query})" for name, query in definitions(steps, source).items())
    return Case(f"WITH {', '.join(ctes)} {double_read(dice, source).replace('@', f's{len(steps)}')}")


def view_read(dice: random.Random) -> Case:
    """The view is read once or twice, and may itself read its last step twice."""
    source, steps = source_and_steps(dice)
    end = dice.choice(["SELECT a, b, c FROM @"] * 3 + ["SELECT a, b, c FROM @ WHERE b > 1 UNION ALL SELECT c, a, b FROM @"])
    read = dice.choice([dice.choice(ENDS), double_read(dice, source)])
    return over_view(chain(steps, end, source), read, read)


def ordered_view_read(dice: random.Random) -> Case:
    kind, reads = dice.random(), ORDERED_READS
    if kind < 0.15:
        view, order, reads = dice.choice(UNSORTED_VIEWS), "c", FIRST_AND_LAST
    elif kind < 0.5:
        view, order = dice.choice(list(SORTED_VIEWS.items()))
    else:
        source, steps = source_and_steps(dice)
        order = dice.choice(ORDERS)
        view = chain(steps, f"SELECT a, b, c FROM @ ORDER BY {order}", source)
    read, equivalent = dice.choice(list(reads.items()))
    return over_view(view, read, equivalent.replace("#", order))


def self_consistency(dice: random.Random) -> Case:
    relation, read = dice.choice(NONDETERMINISTIC), dice.choice(DISAGREEMENTS)
    sql, view = dice.choice(
        [
            (f"WITH s AS ({relation}) {read.replace('@', 's')}", ""),
            (f"WITH s AS MATERIALIZED ({relation}) {read.replace('@', 's')}", ""),
            (f"WITH s AS ({relation}), t AS (SELECT k, n FROM s WHERE k >= 0) {read.replace('@', 't')}", ""),
            (read.replace("@", VIEW), relation),
            (f"WITH s AS (SELECT k, n FROM {VIEW}) {read.replace('@', 's')}", relation),
        ]
    )
    return Case(sql, view, "SELECT 0")
