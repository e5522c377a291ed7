"""Queries that the optimizer's rules rewrite. `sql_grammar` explains the templates, and `sql_tables` the large table `v`.

Other generated queries meet these rules only by chance. A query over `v` returns few rows, because Python compares them slowly.
"""

import dataclasses

from sql_grammar import lines


@dataclasses.dataclass(frozen=True)
class Rule:
    """`EXPLAIN` of the first template always matches the regular expression `plan`."""

    plan: str
    templates: list[str]
    # The PostgreSQL port has its own functions for some subjects.
    applies_on_port: bool = True


RULES = {
    "expressions of dictionaries": Rule(
        "GroupExec",
        lines("""
            SELECT left(s, 15), count(*), sum(length(digits)), count(*) FILTER (WHERE <text_test>) FROM v GROUP BY 1
            SELECT id, <of_text>, <of_text> FROM v WHERE <text_test> AND <sample>
            SELECT count(*), <extreme>(<of_text>), <extreme>(<text>), count(<bool>) FROM v WHERE <text_test> OR <bool>
            SELECT count(*), sum(id) FROM v WHERE coalesce(lower(digits), 'a') = <text_in_list> OR <text_in_list> = 'b'
        """),
    ),
    "hash aggregates": Rule(
        "GroupExec",
        lines("""
            SELECT count(*), sum(c), sum(c * c), min(k), max(total) FROM (SELECT s AS k, count(*) AS c, sum(n) AS total FROM v GROUP BY s) q
            SELECT (<json_column> ->> 'a'), <tied>, <aggregate> FILTER (WHERE <bool>), count(*) FROM v GROUP BY 1, 2
            SELECT code, <tied>, <group_statistic> FROM v <where> GROUP BY 1, 2
            SELECT code, quantile_disc(<text>, 0.5), median(n) FROM v GROUP BY 1
        """),
    ),
    "top rows": Rule(
        "TopRowsExec",
        lines("""
            SELECT id, s, r FROM (SELECT id, s, row_number() OVER (PARTITION BY <tied> ORDER BY <tied> <direction>, id DESC) AS r FROM v) q WHERE r <= 2
            SELECT id, <any> FROM <source> <where> QUALIFY row_number() OVER (<partition> ORDER BY <key>, id) = 1
            SELECT r, sum(id) FROM (SELECT id, <ranks> OVER (PARTITION BY <tied> ORDER BY <tied> <direction>) AS r FROM v) q WHERE <top> GROUP BY r
            SELECT id, r FROM (SELECT id, <ranks> OVER (<partition> ORDER BY <key>) AS r FROM <source>) q WHERE <top>
            SELECT id FROM (SELECT id, k, <extreme>(k) OVER (PARTITION BY n) AS m FROM (SELECT id, n, <tied> AS k FROM <source>) p) q WHERE k = m
        """),
    ),
    "position windows": Rule(
        "PositionWindowExec",
        lines("""
            SELECT * FROM (SELECT id, lag(s, 3) OVER w AS a, lead(id) OVER w AS b FROM v WINDOW w AS (PARTITION BY <tied> ORDER BY id)) q WHERE <sample>
            SELECT count(*), sum(id * r) FROM (SELECT id, <ranks> OVER (ORDER BY <tied> <direction>) AS r FROM v) q
            SELECT id, <neighbour>(<any>, <count>) OVER (ORDER BY id), <neighbour>(<T>, -1) OVER (ORDER BY id DESC) FROM <source>
        """),
    ),
    "first and last of groups": Rule(
        # The rule takes the key of `DISTINCT ON` out of the order.
        r"first_value\(v\.id\) ORDER BY \[v\.id ",
        lines("""
            SELECT DISTINCT ON (code) id, s FROM v ORDER BY code, id DESC
            SELECT DISTINCT ON (<tied#1>) id, <any> FROM <source> ORDER BY <tied#1>, <tied> <direction>, id
            SELECT <tied>, last(<any> ORDER BY <tied> <direction>, id) FILTER (WHERE <bool>), arg_max(s, id) FROM v GROUP BY 1
        """),
    ),
    "arithmetic in UTC": Rule(
        r"DurationMicrosecond.*CAST\(t\.seen AS Timestamp\(µs\)\)",
        lines("""
            SELECT id, seen::DATE, wall + INTERVAL '-1 day 90 minutes', seen - INTERVAL '1 day', extract(<time_field> FROM seen) FROM t
            SELECT <instant>::DATE, max(extract(<date_field> FROM <instant>)), min(<timestamp> + <interval>) FROM <source> GROUP BY 1
            SELECT a.id, b.id FROM t a <join> u b ON a.seen::DATE = (<timestamp@b> - <interval_literal>)::DATE OR a.seen > b.seen + INTERVAL '1 year'
        """),
        applies_on_port=False,
    ),
    "shared percentiles": Rule(
        "__percentiles",
        lines("""
            SELECT ok, percentile_cont(0.5) WITHIN GROUP (ORDER BY x), percentile_cont(0.9) WITHIN GROUP (ORDER BY x), count(*) FROM t GROUP BY 1
            SELECT median(<number#1>), quantile_cont(<number#1>, 0.25), quantile_disc(<T#2>, 0), quantile_disc(<T#2>, 0.5) FROM <source> <where>
            SELECT ok, median(<number#1>) FILTER (WHERE <bool#2>), median(<number#1>), quantile_cont(<number#1>, 1) FILTER (WHERE <bool#2>) FROM t GROUP BY 1
        """),
    ),
    "top-k sorts without a dynamic filter": Rule(
        "^(?!.*DynamicFilter).*TopK",
        lines("""
            SELECT x, n, id FROM v ORDER BY x + n DESC, n, id LIMIT 5
            SELECT <tied#1>, id FROM v ORDER BY <tied#1> IS NULL OR id % 7 = n, <tied#1> <direction>, id LIMIT 5
            SELECT id, n FROM (SELECT id, - id AS n, n AS m FROM <source>) q ORDER BY n * 2 + m <direction>, m, id LIMIT 3
        """),
    ),
    "joins without a dynamic filter": Rule(
        "^(?!.*DynamicFilter).*HashJoinExec",
        lines("""
            SELECT code, count(*), sum(id) FROM v JOIN (SELECT n, avg(id) AS usual FROM v GROUP BY n) g USING (n) WHERE id > usual GROUP BY code
            SELECT a.id, b.m FROM t a <join> (SELECT <T> AS k, max(id) AS m FROM t GROUP BY 1) b ON <T@a> = b.k
        """),
    ),
}

# `code` is no number unless `ok` is true. Only rows that reach a cast may fail it, so these queries must not be refused.
GUARDED_CASTS = lines("""
    SELECT code::BIGINT, count(*) FROM v WHERE ok GROUP BY 1
    SELECT digits, sum(CASE WHEN ok THEN code::BIGINT END), max(CASE WHEN code <> 'none' THEN code::BIGINT END) FROM v GROUP BY 1
    SELECT id, code::BIGINT FROM (SELECT id, code, row_number() OVER (PARTITION BY n ORDER BY ok DESC NULLS LAST, id) AS r FROM v) q WHERE r = 1
""")
