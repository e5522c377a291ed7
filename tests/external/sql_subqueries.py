"""Random nested correlated subqueries over the small tables of `sql_shapes`.

Each query has one result, which is the same in both dialects: a limit follows a total order, a descending order places its
NULLs, and a scalar subquery has at most one row. None has a form that Loghold refuses: each window has an order, each
aggregate reads a column of its own level, and a subquery in an outer join's `ON` reads one side.

In a template, `x`, `y` and `w` become new aliases. Every relation has the integers `a`, `b` and `c`. The holes are:

- `{x}`, `{x y}` and `{outer}`: a column of those relations, or of an enclosing query.
- `{link x}`: a correlation of `x`.
- `{filter x}` and `{value x}`: a correlation and an integer, with a subquery if a level is left.
- `{condition x}`, `{scalar x}` and `{lateral x}`: a subquery one level down, which sees `x`.
- `{rows}`, `{select}` and `{flat}`: a correlated relation of this level. `{flat}` has no subquery.
- The keys of `WORDS`.
"""

import itertools
import random
import re

WORDS = {
    "table": ["p", "q", "q", "r", "r"],
    "compare": ["=", "<>", "<", "<=", ">", ">="],
    "not": ["", "NOT"],
    "quantifier": ["ANY", "ALL"],
    "aggregate": ["count", "count", "min", "max", "sum"],
    "join": ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"],
    "combine": ["UNION", "UNION ALL", "EXCEPT", "INTERSECT"],
    "direction": ["ASC", "ASC NULLS FIRST", "DESC NULLS FIRST", "DESC NULLS LAST"],
    "limit": ["LIMIT 1", "LIMIT 3", "LIMIT 2 OFFSET 1", "OFFSET 2"],
    "number": ["0", "1", "2", "3"],
}
# `@` stands for the aliases of the hole.
LINKS = [
    "{@} = {outer}",
    "{@} = {outer}",
    "{@} {compare} {outer}",
    "{@} = {outer} AND {@} {compare} {outer}",
    "({@} = {outer} OR {@} = {outer})",
    "{@} BETWEEN {outer} - 1 AND {outer} + 1",
    "({@} IS NOT DISTINCT FROM {outer})",
    "{@} + {outer} = 3",
    "coalesce({outer}, 1) = {@}",
    "({outer} IS NULL OR {@} > {outer})",
    "{outer} > {number}",
]
NESTED_FILTERS = ["{link @} AND {condition @}", "{link @} AND {condition @}", "({link @} OR {condition @})", "{condition @}"]
VALUES = ["{@}", "{@}", "{@}", "{outer}", "{@} + {outer}", "coalesce({@}, {outer}, 0)", "1"]
SELECTS = [
    "SELECT x.a, x.b, x.c FROM {table} x WHERE {filter x}",
    "SELECT x.a, {value x} AS b, x.c FROM {table} x WHERE {filter x}",
    "SELECT {value x} AS a, x.b, {outer} AS c FROM {table} x WHERE {link x}",
    "SELECT x.a, {value x} AS b, x.c FROM {table} x WHERE x.id < 4",
    "SELECT x.a, y.b, x.c FROM {table} x {join} r y ON {x} = {y} WHERE {filter x y}",
    "SELECT x.a, y.b, y.c FROM {table} x {join} r y ON {x} = {y} AND {link x y}",
    "SELECT x.a, y.b, x.c FROM {table} x JOIN r y ON {x} = {y} AND {filter x y}",
    "SELECT x.a, count(*) AS b, {aggregate}({x} + {value x}) AS c FROM {table} x WHERE {link x} GROUP BY x.a",
    "SELECT {outer} AS a, x.b, {outer} + 1 AS c FROM unnest(ARRAY[{outer}, {outer}, 2]) x(b)",
    "SELECT x.a, unnest(ARRAY[{x}, {outer}]) AS b, x.c FROM r x WHERE {filter x}",
    "SELECT {outer} AS a, {outer} + {outer} AS b, 1 AS c",
]
NESTED_SELECTS = [
    "SELECT x.a, y.b, y.c FROM r x, LATERAL ({lateral x}) y WHERE {link x}",
    "SELECT x.a, y.b, y.c FROM r x LEFT JOIN LATERAL ({lateral x}) y ON true",
]
ROWS = [
    *["{select}"] * 6,
    "SELECT DISTINCT x.a, x.b % 2 AS b, 1 AS c FROM ({select}) x",
    "SELECT DISTINCT ON (x.a) x.a, x.b, x.c FROM ({select}) x ORDER BY x.a, x.b {direction}, x.c",
    "SELECT x.a, x.b, x.c FROM ({select}) x ORDER BY x.b {direction}, x.c {direction}, x.a {limit}",
    "SELECT x.a, x.b, x.c FROM {table} x WHERE {filter x} ORDER BY abs({x} - {outer}), x.id {direction} {limit}",
    "SELECT x.a, {aggregate}({x}) AS b, count(DISTINCT {x}) AS c FROM ({select}) x GROUP BY x.a",
    "SELECT max({x}) AS a, x.b, count(*) AS c FROM ({select}) x GROUP BY x.b HAVING count(*) {compare} {outer}",
    "SELECT count(*) AS a, {aggregate}({x}) AS b, coalesce(min({x}), {outer}) AS c FROM ({select}) x",
    "SELECT min({x}) AS a, count({x}) AS b, 1 AS c FROM ({select}) x HAVING count(*) {compare} {outer}",
    "SELECT x.a, (row_number() OVER (ORDER BY x.c {direction}, x.a, x.b))::BIGINT AS b, x.c FROM ({select}) x",
    "SELECT (rank() OVER (PARTITION BY {x} ORDER BY {x}))::BIGINT AS a, x.b, {aggregate}({x}) OVER (ORDER BY {x}) AS c FROM ({select}) x",
    "SELECT x.a, lag(x.b) OVER (ORDER BY x.a, x.b, x.c) AS b, x.c FROM ({select}) x",
    "{select} {combine} {flat}",
    "SELECT x.a, x.b, x.c FROM {table} x {combine} {select}",
    "{select} {combine} SELECT x.a, x.b, x.c FROM {table} x",
    "SELECT x.a, y.b, y.c FROM ({select}) x {join} r y ON {x} = {y}",
    "SELECT x.a, y.b, y.c FROM r x {join} ({select}) y ON {x} = {y}",
    "SELECT x.a, y.b, x.c FROM ({select}) x {join} ({flat}) y ON {x} = {y}",
    "WITH w AS ({select}) SELECT x.a, x.b, x.c FROM w x WHERE {link x}",
    "WITH w AS ({select}) SELECT x.a, y.b, x.c FROM w x JOIN w y ON {x} = {y}",
    "WITH w AS (SELECT a, max(b) AS b, count(*) AS c FROM {table} GROUP BY a) SELECT x.a, y.b, y.c FROM w x JOIN w y ON {x} = {y} WHERE {filter x}",
]
SCALARS = [
    "(SELECT {aggregate}({x}) FROM {table} x WHERE {filter x})",
    "(SELECT {aggregate}({x}) FROM ({rows}) x)",
    "(SELECT count(*) FROM ({rows}) x)",
    "(SELECT count(*) + {outer} FROM ({rows}) x)",
    "(SELECT {aggregate}({x}) FROM ({rows}) x HAVING count(*) {compare} {outer})",
    "(SELECT {x} FROM ({rows}) x ORDER BY 1 {direction} LIMIT 1)",
    "(SELECT {value x} FROM {table} x WHERE {link x} ORDER BY {x} {direction}, x.id LIMIT 1 OFFSET {number})",
    "(SELECT {value x} FROM {table} x WHERE x.id = {outer})",
    "(SELECT count(*) FROM ({rows}) x WHERE x.a = {outer} GROUP BY x.a)",
]
CONDITIONS = [
    "{not} EXISTS ({rows})",
    "{not} EXISTS (SELECT * FROM ({rows}) x WHERE {link x})",
    "{outer} {not} IN (SELECT {x} FROM ({rows}) x)",
    "{outer} {not} IN (SELECT {value x} FROM {table} x WHERE {filter x})",
    "{outer} {compare} {quantifier} (SELECT {x} FROM ({rows}) x)",
    *(f"{{outer}} {{compare}} {scalar}" for scalar in SCALARS[:2]),
]
QUERIES = [
    "SELECT x.id, {scalar x} AS n FROM p x ORDER BY 1",
    "SELECT x.id, {condition x} AS n FROM p x ORDER BY 1",
    "SELECT x.id FROM p x WHERE {condition x} ORDER BY 1",
    "SELECT x.id FROM p x WHERE {x} = 1 OR NOT ({condition x}) ORDER BY 1",
    "SELECT x.id, {scalar x} AS n FROM p x WHERE {condition x} ORDER BY 1",
    "SELECT x.id FROM p x ORDER BY {scalar x} {direction}, x.id LIMIT 9",
    "SELECT x.id, CASE WHEN {condition x} THEN {x} WHEN {x} > 1 THEN {scalar x} END AS n FROM p x ORDER BY 1",
    "SELECT x.a, x.b, x.c, count(*) AS n FROM p x GROUP BY x.a, x.b, x.c HAVING {condition x} ORDER BY 1, 2, 3",
    "SELECT x.a, {aggregate}({scalar x}) AS n FROM p x GROUP BY x.a ORDER BY 1",
    "SELECT x.id, {aggregate}({scalar x}) OVER (PARTITION BY {x} ORDER BY x.id) AS n FROM p x ORDER BY 1",
    "SELECT x.id, y.id AS n FROM p x JOIN r y ON {x} = {y} AND {condition x y} ORDER BY 1, 2",
    "SELECT x.id, y.id AS n FROM p x LEFT JOIN r y ON {x} = {y} AND {condition x} ORDER BY 1, 2",
    "SELECT x.id, y.id AS n FROM p x LEFT JOIN r y ON {x} = {y} AND {condition y} ORDER BY 1, 2",
    "SELECT x.id, y.id AS m, {scalar x y} AS n FROM p x {join} r y ON {x} = {y} ORDER BY 1, 2",
    "SELECT x.a, x.b, x.c, {scalar x} AS n FROM (SELECT a, b % 2 AS b, 1 AS c FROM p) x ORDER BY 1, 2, 3",
    "SELECT x.id, y.a, y.b, y.c FROM p x, LATERAL ({lateral x}) y ORDER BY 1, 2, 3, 4",
    "SELECT x.id, y.a, y.b, y.c FROM p x JOIN LATERAL ({lateral x}) y ON {x} {compare} {y} ORDER BY 1, 2, 3, 4",
    "SELECT x.id, y.a, y.b, y.c FROM p x LEFT JOIN LATERAL ({lateral x}) y ON true ORDER BY 1, 2, 3, 4",
    "SELECT x.id, y.a, y.b, y.c FROM p x LEFT JOIN LATERAL ({lateral x}) y ON {x} = {y} ORDER BY 1, 2, 3, 4",
]
SUBQUERIES = {"condition": CONDITIONS, "scalar": SCALARS, "lateral": ROWS}


def nested_query(dice: random.Random) -> str:
    """Returns a query with up to three levels of subqueries."""
    numbers = itertools.count(1)

    def expand(templates: list[str], outer: list[str], levels: int, aliases: str = "") -> str:
        """`outer` has the aliases of the enclosing queries. At most `levels` levels may follow below this one."""
        number = next(numbers)
        template = re.sub(r"\b[xyw]\b", rf"\g<0>{number}", dice.choice(templates)).replace("@", aliases)
        return re.sub(r"\{(.*?)\}", lambda hole: fill(hole[1].split(), outer, levels), template)

    def fill(hole: list[str], outer: list[str], levels: int) -> str:
        kind, *aliases = hole
        match kind:
            case _ if kind in WORDS:
                return dice.choice(WORDS[kind])
            case _ if kind in SUBQUERIES:
                return expand(SUBQUERIES[kind], outer + aliases, levels - 1)
            case "rows":
                return expand(ROWS, outer, levels)
            case "select":
                return expand(SELECTS + NESTED_SELECTS if levels else SELECTS, outer, levels)
            case "flat":
                return expand(SELECTS, outer, 0)
            case "filter" if levels:
                return expand(NESTED_FILTERS, outer, levels, " ".join(aliases))
            case "filter" | "link":
                return expand(LINKS, outer, levels, " ".join(aliases))
            case "value":
                return expand(["{scalar @}"] if levels and dice.random() < 0.7 else VALUES, outer, levels, " ".join(aliases))
            case "outer":
                return f"{dice.choice([*outer, outer[-1]])}.{dice.choice('abc')}"
        return f"{dice.choice(hole)}.{dice.choice('abc')}"

    return " ".join(expand(QUERIES, [], dice.choice([1, 2, 2, 3])).split())
