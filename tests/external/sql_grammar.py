"""The grammar of the generated queries: for each kind of phrase, its templates, one on a line.

| in a template | meaning |
|---|---|
| `<int>` | any phrase of that kind |
| `<int#1>` | the same phrase wherever the template repeats `<int#1>` |
| `<int@a>`, `<int@ab>` | its columns belong to the table `a`, or to `a` and `b` |
| `<T>`, `<U>` | a type that is drawn once for the template |
| `<T_column>` | a column of that type |

The first template of a kind is its simplest, and the shrinker tries it. Every query has only one right result: each `ORDER BY` is total, and
a value that depends on the order of additions or on the maths library has the kind `inexact`, which no operator takes.
"""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Grammar:
    """The templates of one dialect, by kind. All dialects have the same `SCALAR_TYPES`, and the kinds of `QUERIES`."""

    columns: dict[str, list[str]]
    literals: dict[str, list[str]]
    generic: list[str]
    operations: dict[str, list[str]]
    phrases: dict[str, list[str]]

    def operations_of(self, kind: str) -> list[str]:
        return self.operations[kind] + (self.generic if kind in SCALAR_TYPES else [])


def lines(text: str) -> list[str]:
    return [line.strip() for line in text.strip().splitlines()]


def words(text: str) -> list[str]:
    return [word.strip() for word in text.replace("\n", " ").split(" | ")]


SCALAR_TYPES = ["int", "double", "decimal", "text", "bool", "date", "instant", "local", "interval"]

COLUMNS = {
    "int": words("n | n | n | id | _record | who.n | who.id | items[1].n | nums[1] | big"),
    "double": words("x | x | who.geo.x"),
    "decimal": ["price"],
    "text": words("s | s | s | digits | who.s | tags[1] | items[-1].s"),
    "digits": ["digits"],
    "bool": ["ok"],
    "date": ["due"],
    "instant": ["seen"],
    "local": ["wall"],
    "json": ["doc"],
    "ints": ["nums"],
    "texts": ["tags"],
    "struct": words("who | who.geo | items[1]"),
    "blob": ["_raw"],
}

LITERALS = {
    "int": words("1 | 0 | 2 | 3 | (-1) | (-7) | 10 | NULL::BIGINT | 9007199254740993"),
    "double": words("0.5e0 | 0e0 | 2.5e0 | (-1.5e0) | 1e2 | NULL::DOUBLE | 'NaN'::DOUBLE | 'Infinity'::DOUBLE"),
    "decimal": words("1.25::DECIMAL(9, 2) | 0::DECIMAL(4, 1) | (-2.5)::DECIMAL(9, 3) | NULL::DECIMAL(9, 2)"),
    "text": words("'a' | '' | 'b' | 'A' | ',' | ' ' | 'ø' | '%' | '\\' | NULL::VARCHAR"),
    "digits": words("'1' | '-7' | '010'"),
    "bool": words("true | false | NULL::BOOLEAN"),
    "date": words("DATE '2026-03-02' | DATE '2024-02-29' | DATE '1969-12-31' | NULL::DATE"),
    "instant": words("TIMESTAMPTZ '2026-03-02 09:30:15+00' | TIMESTAMPTZ '2026-01-31 01:00:00+01' | TIMESTAMPTZ '2026-03-29 01:30:00'"),
    "local": words("TIMESTAMP '2026-03-02 09:30:15' | TIMESTAMP '2026-01-31 00:00:00' | TIMESTAMP '1969-12-31 23:59:59.5' | NULL::TIMESTAMP"),
    "interval": words("""INTERVAL 1 DAY | INTERVAL 24 HOUR | INTERVAL 1 MONTH | INTERVAL 30 DAY | INTERVAL 90 MINUTE | INTERVAL '1.5 seconds'
        | INTERVAL '-1 day' | INTERVAL '1 year 2 days' | INTERVAL 1 WEEK"""),
    "json": words("""'{"a":[1,2],"b":"x"}' | '[1,null]'"""),
    "ints": words("[1, 2] | [3, NULL] | [0]"),
    "texts": words("['a', 'b'] | ['', NULL]"),
}

# These return their type `T`, and are added to each scalar type.
GENERIC = lines("""
    coalesce(<T>, <T>)
    nullif(<T>, <T>)
    greatest(<T>, <T>)
    least(<T>, <T>)
    if(<bool>, <T>, <T>)
    CASE WHEN <bool> THEN <T> END
    CASE <U> WHEN <U> THEN <T> ELSE <T> END
    (SELECT <extreme>(<T@z>) FROM u z)
""")

OPERATIONS = {
    "int": lines("""
        (<int> + <int>)
        (<int> - <int>)
        (<int> * <int>)
        (<int> // nullif(<int>, 0))
        (<int> % nullif(<int>, 0))
        (<int> - <int> * <int> % 5)
        (- <int>)
        abs(<int>)
        sign(<int>)
        round(<int>)
        round(<int>, -1)
        (<int> & <int>)
        (<int> | <int>)
        (<int> >> <count>)
        (<int> | <int> & <int>)
        gcd(<int>, <int>)
        CAST(<double> AS <integer_type>)
        TRY_CAST(<double> AS <integer_type>)
        CAST(<decimal> AS <integer_type>)
        CAST(<digits> AS <integer_type>)
        TRY_CAST(<text> AS BIGINT)
        TRY_CAST(<int> AS <integer_type>)
        CAST(<bool> AS BIGINT)
        length(<text>)
        strpos(<text>, <text>)
        position(<text> IN <text>)
        ascii(<text>)
        levenshtein(<digits>, <digits>)
        len(<list>)
        (<ints>)[<index>]
        list_position(<ints>, <int>)
        list_max(<ints>)
        <date_field>(<moment>)
        <time_field>(<timestamp>)
        extract(<date_field> FROM <moment>)
        extract(<time_field> FROM <timestamp>)
        date_part('<date_field>', <moment>)
        extract(<interval_field> FROM <interval>)
        epoch_ms(<moment>)
        date_diff('<unit>', <date>, <date>)
        date_diff('<unit>', <local>, <local>)
        date_diff('<unit>', <instant>, <instant>)
        (<date> - <date>)
        json_array_length(<json>)
        (SELECT count(*) FROM u z WHERE <bool@z>)
    """),
    "double": lines("""
        (<double> + <number>)
        (<number> - <double>)
        (<double> * <number>)
        (<number> / nullif(<number>, 0))
        (<double> / <double>)
        (<double> % nullif(<double>, 0))
        (<double> * 0.1)
        (- <double>)
        abs(<double>)
        floor(<double>)
        ceil(<double>)
        trunc(<double>)
        round(<double>)
        round(<double>, <count>)
        sqrt(abs(<double>))
        CAST(<number> AS DOUBLE)
        CAST(<digits> AS DOUBLE)
        TRY_CAST(<text> AS DOUBLE)
        coalesce(<int>, <double>)
        coalesce(<decimal>, <double>)
        CASE WHEN <bool> THEN <decimal> ELSE <double> END
        greatest(<number>, <double>)
        epoch(<moment>)
        epoch(<interval>)
    """),
    "decimal": lines("""
        (<decimal> + <decimal>)
        (<decimal> - <int>)
        (<decimal> * <int>)
        (<decimal> * <decimal>)
        (<decimal> % nullif(<decimal>, 0))
        (<decimal> + 0.1)
        (<decimal> * 1.075)
        (- <decimal>)
        abs(<decimal>)
        floor(<decimal>)
        ceil(<decimal>)
        trunc(<decimal>)
        round(<decimal>)
        round(<decimal>, <count>)
        CAST(<number> AS DECIMAL(18, 1))
        TRY_CAST(<number> AS DECIMAL(4, 2))
        CAST(<number> AS DECIMAL)
        CAST(<digits> AS DECIMAL(9, 2))
        coalesce(<decimal>, <int>)
        coalesce(<decimal>, 0.5)
    """),
    "text": lines("""
        (<text> || <text>)
        (<text> || <int>)
        (<text> || <int> + <int>)
        concat(<text>, <text>)
        concat(<text>, <int>, <bool>)
        concat_ws(<text>, <text>, <text>)
        lower(<text>)
        upper(<text>)
        trim(<text>)
        ltrim(<text>, <text>)
        rtrim(<text>, <text>)
        reverse(<text>)
        repeat(<text>, <index>)
        left(<text>, <index>)
        right(<text>, <index>)
        substr(<text>, <index>)
        substr(<text>, <index>, <index>)
        substring(<text> FROM <index> FOR <count>)
        lpad(<text>, <count>, '*')
        rpad(<text>, <count>, 'ab')
        replace(<text>, <text>, <text>)
        translate(<text>, 'ab', <text>)
        split_part(<text>, <text>, <index>)
        regexp_extract(<text>, <regex>)
        regexp_extract(<text>, <regex>, 1)
        regexp_replace(<text>, <regex>, '[\\1]')
        regexp_replace(<text>, <regex>, '-', 'g')
        CAST(<int> AS VARCHAR)
        CAST(<double> AS VARCHAR)
        CAST(<decimal_column> AS VARCHAR)
        CAST(<bool> AS VARCHAR)
        CAST(<date> AS VARCHAR)
        CAST(<local> AS VARCHAR)
        CAST(<instant> AS VARCHAR)
        strftime(<moment>, <format>)
        dayname(<moment>)
        monthname(<moment>)
        (<texts>)[<index>]
        array_to_string(<list>, ',')
        (<json> ->> <path>)
        json_extract_string(<json>, <path>)
        CAST(<json> -> <path> AS VARCHAR)
    """),
    "bool": lines("""
        (<T> <compares> <T>)
        (<T_column> <compares> <T_literal>)
        (<number> <compares> <number>)
        (<number> <compares> <fraction>)
        (<moment> <compares> <moment>)
        (<moment> <compares> <time_text>)
        (<int> <compares> '2')
        (<ints> = <ints>)
        (<T> IS <not> DISTINCT FROM <T>)
        (<T> <not> BETWEEN <T> AND <T>)
        (<T> <not> IN (<T>, <T>))
        (<T> <not> IN (<T_literal>, <T_literal>, <T_literal>, <T_literal>))
        (<number> <not> IN (<number>, <fraction>, 0, 1))
        ((id, n) = (<count>, 1))
        (<any> IS <not> NULL)
        (<bool> IS <not> <truth>)
        (<bool> AND <bool>)
        (<bool> OR <bool>)
        (NOT <bool>)
        (NOT <bool> AND <bool> OR <bool>)
        (NOT <int> = <int>)
        (<int> + <int> IS NULL)
        (<text> || <text> = <text>)
        (<int> IS DISTINCT FROM <int> AND <bool>)
        (<text> <not> LIKE <pattern>)
        (<text> <not> ILIKE <pattern>)
        (<text> LIKE <text>)
        regexp_matches(<text>, <regex>)
        (<text> <not> SIMILAR TO <regex>)
        starts_with(<text>, <text>)
        ends_with(<text>, <text>)
        contains(<text>, <text>)
        isnan(<double>)
        CAST(<int> AS BOOLEAN)
        TRY_CAST(<text> AS BOOLEAN)
        list_contains(<ints>, <int>)
        list_contains(<texts>, <text>)
        list_has_any(<ints>, <ints>)
        list_has_all(<ints>, <ints>)
        (<int> = ANY(<ints>))
        (<json> ->> <path> = <text>)
    """),
    "date": lines("""
        (<date> + <index>)
        (<date> - <index>)
        CAST(<moment> AS DATE)
        CAST(CAST(<date> AS VARCHAR) AS DATE)
        TRY_CAST(<text> AS DATE)
        make_date(2024, 2, 1 + <count>)
        time_bucket(<days>, <date>)
    """),
    "instant": lines("""
        (<instant> + <interval>)
        (<instant> - <interval>)
        date_trunc('<unit>', <instant>)
        time_bucket(<width>, <instant>)
        CAST(<moment> AS TIMESTAMPTZ)
        CAST(<time_text> AS TIMESTAMPTZ)
        (<local> AT TIME ZONE <zone>)
        to_timestamp(<index>)
        to_timestamp(<double_column>)
        coalesce(<instant>, <moment>)
    """),
    "local": lines("""
        (<local> + <interval>)
        (<local> - <interval>)
        (<date> + <interval>)
        (<interval> + <date>)
        (<date> - <interval>)
        date_trunc('<unit>', <local>)
        date_trunc('<unit>', <date>)
        time_bucket(<width>, <local>)
        CAST(<moment> AS TIMESTAMP)
        CAST(<time_text> AS TIMESTAMP)
        (<instant> AT TIME ZONE <zone>)
        epoch_ms(<index>)
        strptime(strftime(<local>, '%d.%m.%Y %H:%M'), '%d.%m.%Y %H:%M')
        coalesce(<local>, <date>)
    """),
    "interval": lines("""
        (<instant> - <instant>)
        (<local> - <local>)
        (<local> - <date>)
        (<interval> + <interval>)
        (<interval> - <interval>)
        (- <interval>)
        (<interval> * <index>)
        (<index> * INTERVAL 1 HOUR)
        CAST(<count> || ' days' AS INTERVAL)
        CAST(<local> - <local> AS INTERVAL)
    """),
    "digits": ["CAST(<int> AS VARCHAR)"],
    "json": lines("""
        to_json(<list>)
        to_json(<struct>)
        (<json> -> <path>)
    """),
    "ints": lines("""
        [<int>, <int>]
        (<ints>)[<index>:<index>]
        list_concat(<ints>, <ints>)
        (<ints> || <ints>)
        list_append(<ints>, <int>)
        list_sort(<ints>)
        list_reverse(<ints>)
        list_sort(list_distinct(<ints>))
        range(<count>)
        generate_series(<index>, <count>)
        coalesce(<ints>, <ints>)
    """),
    "texts": lines("""
        [<text>, <text>]
        string_split(<text>, <text>)
        regexp_split_to_array(<text>, '[, ]')
        list_sort(<texts>)
        CAST(<ints> AS VARCHAR[])
        json_keys(<json>)
    """),
    "struct": ["{'a': <int>, 'b': <text>}"],
}

CHOICES = {
    "any": words("<int> | <T> | <T> | <T> | <T> | <T> | <T> | <list> | <struct> | <json> | <blob>"),
    "shown": words("<any> | <any> | <any> | <any> | <any> | <any> | <any> | <any> | <inexact>"),
    "inexact": words("""power(<double>, 2) | (<index> ^ <count>) | ln(1 + abs(<double>)) | log10(1 + abs(<int>)) | log(1 + abs(<double>))
        | exp(<index>) | (<int> * 0.1) | CAST(<local> AS TIME)"""),
    "number": words("<int> | <double> | <decimal>"),
    "moment": words("<instant> | <local> | <date>"),
    "timestamp": words("<instant> | <local>"),
    "list": words("<ints> | <texts>"),
    "count": words("1 | 0 | 2 | 3"),
    "index": words("1 | 0 | 2 | 5 | (-1) | (-2) | (-9) | CAST(<int_column> % 4 AS INTEGER)"),
    "fraction": words("0.5 | 0.1 | 2.5 | 19.99 | -0.01 | 1.0"),
    "integer_type": words("BIGINT | INTEGER | SMALLINT | INT8"),
    "compares": words("= | <> | < | <= | > | >="),
    "not": ["", "NOT"],
    "truth": words("TRUE | FALSE"),
    "extreme": words("min | max"),
    "pattern": words("'a%' | '%' | '_' | '' | '%b' | '%\\%' | 'a_b' | '%Ø' | '__' | 'x%y' | '%\\%' ESCAPE '\\'"),
    "regex": words("'(a)' | '^(a|b)$' | '(.)b' | '([0-9]+)' | '(a)?b' | '(.*)' | '(?i)(A)'"),
    "path": words("'a' | 'b' | 0 | '$.a' | '$.b[1]' | '$.a.b' | '$[1][0]' | '/b/0' | '$'"),
    "format": words("'%Y-%m-%d' | '%H:%M:%S' | '%j %a %b' | '%y %I %p' | '%G-%V-%u' | '%-d.%-m.' | '%S.%f'"),
    "time_text": words("'2026-03-02' | '2026-03-02 09:30:15' | '2026-01-31T00:00:00Z' | '2026-03-02 09:30' | '2024-02-29 23:59:59.999999'"),
    "zone": words("'UTC' | 'Europe/Oslo' | 'Asia/Kolkata' | 'America/New_York'"),
    "unit": words("day | year | quarter | month | week | hour | minute | second | millisecond"),
    "date_field": words("year | quarter | month | week | day | dayofweek | isodow | dayofyear"),
    "time_field": words("hour | minute | second | millisecond | microsecond"),
    "interval_field": words("day | year | month | hour | minute | second"),
    "days": words("INTERVAL 1 DAY | INTERVAL 1 WEEK | INTERVAL 1 MONTH | INTERVAL 3 MONTH | INTERVAL 1 YEAR"),
    "width": words("<days> | INTERVAL 5 MINUTE | INTERVAL 7 HOUR | INTERVAL 1 SECOND"),
}

AGGREGATES = {
    "aggregate": lines("""
        count(*)
        count(<any>)
        count(DISTINCT <T>)
        count_if(<bool>)
        sum(<int>)
        sum(<decimal>)
        sum(DISTINCT <int>)
        min(<T>)
        max(<T>)
        bool_and(<bool>)
        bool_or(<bool>)
        bit_or(<int>)
        bit_xor(<int>)
        arg_max(<T>, id)
        arg_min(<T>, id)
    """),
    "statistic": lines("""
        avg(<number>)
        sum(<double>)
        avg(DISTINCT <int>)
        median(<number>)
        quantile_cont(<number>, 0.25)
        quantile_disc(<number>, 0.5)
        stddev(<index>)
        var_pop(<double_column>)
        covar_pop(id, <double_column>)
    """),
    "summary": lines("""
        <aggregate>
        <aggregate> FILTER (WHERE <bool>)
        <statistic>
        <statistic> FILTER (WHERE <bool>)
        list(<any> ORDER BY <key>, id)
        list(DISTINCT <T_column#1> ORDER BY <T_column#1>)
        string_agg(<text>, '|' ORDER BY <key>, id)
        first(<T> ORDER BY <key>, id)
        last(<T> ORDER BY <key>, id)
        any_value(<T> ORDER BY id DESC)
        percentile_cont(0.5) WITHIN GROUP (ORDER BY <double_column> <direction>)
        (sum(<int>) // count(*))
        (sum(<int>) / count(<T>))
        (max(<int>) - min(<int>))
        (max(<instant>) - min(<instant>))
        (count(*) - count(<T>) - 1)
    """),
    "window": lines("""
        row_number() OVER (<partition> ORDER BY <key>, id)
        <ranking>() OVER (<partition> ORDER BY <key>)
        (row_number() OVER (ORDER BY id) - 3)
        (rank() OVER (ORDER BY <key>) // 2)
        ntile(3) OVER (<partition> ORDER BY <key>, id)
        <neighbour>(<any>) OVER (<partition> ORDER BY <key>, id)
        <neighbour>(<T>, <count>, <T_literal>) OVER (<partition> ORDER BY id)
        <neighbour>(<T>, 1, <T>) OVER (ORDER BY id)
        <neighbour>(<T> IGNORE NULLS) OVER (<partition> ORDER BY id)
        <end_value>(<T>) OVER (<partition> ORDER BY <key>, id <rows>)
        <end_value>(<T> IGNORE NULLS) OVER (<partition> ORDER BY id <rows>)
        nth_value(<T>, 2) OVER (<partition> ORDER BY id <rows>)
        list(<T>) OVER (<partition> ORDER BY id <rows>)
        <aggregate> OVER (<frame>)
        <aggregate> OVER (<frame>)
        <aggregate> FILTER (WHERE <bool>) OVER (<frame>)
        <statistic> OVER (<frame>)
    """),
    "frame": lines("""
        <partition>
        <partition> ORDER BY <key>
        <partition> ORDER BY <key>, id <rows>
        <partition> ORDER BY id <rows>
        <partition> ORDER BY <key> GROUPS BETWEEN 1 PRECEDING AND <count> FOLLOWING
        <partition> ORDER BY <key> RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING
        <partition> ORDER BY <number> <direction> RANGE BETWEEN <count> PRECEDING AND <count> FOLLOWING
        <partition> ORDER BY <moment> <direction> RANGE BETWEEN <width> PRECEDING AND CURRENT ROW
    """),
    "rows": [
        "",
        *words("""ROWS 2 PRECEDING | ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING | ROWS BETWEEN 3 PRECEDING AND 2 PRECEDING
        | ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING | ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING"""),
    ],
    "partition": ["", "PARTITION BY <T>"],
    "ranking": words("rank | dense_rank | percent_rank | cume_dist"),
    "neighbour": words("lag | lead"),
    "end_value": words("first_value | last_value"),
}

CLAUSES = {
    # Each source has the columns of `t`, and its `id` is unique.
    "source": ["t"] * 6
    + lines("""
        (FROM t WHERE <bool>) t
        (FROM t ORDER BY <key>, id LIMIT 12) t
        (SELECT * REPLACE (<int> AS n, <text> AS s, _rest AS _rest, _exact AS _exact, _raw AS _raw) FROM t) t
        (SELECT * REPLACE (<double> AS x, <instant> AS seen, _rest AS _rest, _exact AS _exact, _raw AS _raw) FROM t) t
        (FROM t WHERE id > 10 UNION ALL FROM u) t
        (SELECT b.* FROM t a JOIN t b ON a.id + 1 = b.id) t
        (SELECT b.* REPLACE (a.id AS id, b._rest AS _rest, b._exact AS _exact, b._raw AS _raw) FROM t a LEFT JOIN u b ON a.id = b.id * 2) t
    """),
    "where": ["", "", "WHERE <bool>", "WHERE id % 4 = <count>"],
    "having": ["", "", "HAVING count(*) > 1", "HAVING <extreme>(<T>) <compares> <T_literal>", "HAVING sum(<int>) > <count>"],
    # A sort key is never a bare literal, which would be a position.
    "key": words("<T_column> <direction> | coalesce(<T>, NULL) <direction>"),
    "group": words("<T_column> | coalesce(<T>, NULL) | <list_column> | <struct_column>"),
    "list_column": words("<ints_column> | <texts_column>"),
    "interval_column": ["(<instant_column> - TIMESTAMPTZ '2026-01-01 00:00:00+00')"],
    "direction": ["", "DESC", "NULLS FIRST", "DESC NULLS FIRST"],
    "limit": ["", "LIMIT 5", "LIMIT 3 OFFSET 2", "OFFSET 20", "LIMIT 0"],
    "join": words("JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN"),
    "on": lines("""
        a.id = b.id
        <T@a> = <T@b>
        <T@a> IS NOT DISTINCT FROM <T@b>
        <number@a> = <number@b>
        <moment@a> = <moment@b>
        <T@a> <compares> <T@b>
        a.n = b.n AND <bool@ab>
        a.id = b.who.id OR <T@a> = <T@b>
    """),
    # Keys with many ties, also of -0.0 and 0.0, and of NaN.
    "tied": words("n | x | digits | ok | seen | price | CASE WHEN n = 3 THEN 'NaN'::FLOAT8 ELSE x END"),
    "group_statistic": words("<statistic> | <statistic> FILTER (WHERE <bool>)"),
    "ranks": words("rank() | dense_rank()"),
    "top": words("r = 1 | r <= <count> | 3 > r | r = 2 AND id % 2 = 0 | r = 1 OR id = 7"),
    "sample": ["(id < 50 OR id % 97 = 0 OR id > 8200)"],
    # Expressions of one string column. Some are not NULL where the column is.
    "of_text": words("""lower(<text_column>) | length(<text_column>) | substr(<text_column>, 2) | concat(<text_column>, '.') | (<json_column> ->> 'a')
        | CASE WHEN <text_column#1> LIKE 'a%' THEN 'a' ELSE coalesce(<text_column#1>, 'none') END"""),
    "text_in_list": words("tags[1] | items[-1].s"),
    "text_test": words("""<text_column> <not> LIKE '%1%' | coalesce(<text_column>, 'b') <not> IN ('a', 'b', '1', '') | (<of_text>) IS <not> NULL
        | (<json_column> ->> 'a') <compares> '1'"""),
    "shared": words("n | s | x | price | due | seen | ok"),
    "alias": words("v | n | s | x | who | geo | N | t | seen"),
    "set_operator": words("UNION ALL | UNION | INTERSECT | EXCEPT"),
    "quantifier": words("ANY | ALL"),
    "subquery_test": lines("""
        <T@a> <not> IN (SELECT <T@b> FROM u b)
        <T@a> <not> IN (SELECT <T@b> FROM u b WHERE <bool@b>)
        <number@a> <not> IN (SELECT <number@b> FROM u b)
        <T@a> <not> IN (SELECT <T@b> FROM u b WHERE b.ok = a.ok)
        <T@a> <compares> <quantifier> (SELECT <T@b> FROM u b WHERE <bool@b>)
        <not> EXISTS (SELECT 1 FROM u b WHERE <on>)
        <T@a> <compares> (SELECT <extreme>(<T@b>) FROM u b WHERE b.<shared#1> = a.<shared#1>)
        <count> = (SELECT count(*) FROM u b WHERE b.<shared#1> = a.<shared#1>)
    """),
}

QUERIES = {
    "projection": lines("""
        SELECT id, <shown> FROM <source> <where>
        SELECT DISTINCT <T>, <U> FROM <source> <where>
    """),
    "filter": ["SELECT id FROM <source> WHERE <bool>"],
    "sort": lines("""
        SELECT id FROM <source> <where> ORDER BY <key>, id <limit>
        SELECT id, <T> FROM <source> ORDER BY 2 <direction>, 1 DESC <limit>
        SELECT <T>, id FROM <source> <where> ORDER BY ALL <limit>
        SELECT id, <any> FROM t <where> ORDER BY _record <direction> <limit>
        SELECT DISTINCT ON (<T_column#1>) id FROM <source> ORDER BY <T_column#1>, <key>, id
        SELECT DISTINCT <T> FROM <source> ORDER BY 1 <direction> <limit>
    """),
    "grouping": lines("""
        SELECT <summary> FROM <source> <where>
        SELECT <summary>, <summary> FROM <source> <where> <having>
        SELECT <group#1>, <summary> FROM <source> <where> GROUP BY <group#1> <having>
        SELECT <group>, <summary> FROM <source> <where> GROUP BY 1 <having>
        SELECT <summary>, <T_column>, <U_column> FROM <source> GROUP BY ALL
        SELECT <T> AS k, <summary> FROM <source> GROUP BY k ORDER BY k <direction> <limit>
        SELECT <T_column> AS k, <extreme>(<U>) AS v FROM <source> GROUP BY k ORDER BY v <direction>, k <limit>
        SELECT <T_column#1>, id % 2, <aggregate> FROM <source> <where> GROUP BY ROLLUP (<T_column#1>, id % 2)
        SELECT digits, <shared#1>, grouping(digits), <aggregate> FROM <source> GROUP BY CUBE (digits, <shared#1>)
    """),
    "windowing": lines("""
        SELECT id, <window> FROM <source> <where>
        SELECT id, <window>, <window> FROM <source> ORDER BY id <limit>
        SELECT id, count(*) OVER (PARTITION BY <shared#1> ORDER BY id), <window>, count(*) OVER () FROM <source> ORDER BY <shared#1>, id <limit>
        SELECT id FROM <source> <where> QUALIFY row_number() OVER (<partition> ORDER BY <key>, id) <= <count>
        SELECT <shared#1>, sum(count(*)) OVER (ORDER BY <shared#1> <direction>) FROM <source> GROUP BY <shared#1>
        SELECT id, <aggregate> OVER w, count(*) OVER w FROM <source> WINDOW w AS (<frame>)
    """),
    "aliasing": lines("""
        SELECT id, <T> AS <alias#1> FROM <source> <where> ORDER BY <alias#1> <direction>, id
        SELECT id, <T> AS <alias>, <U> FROM <source> WHERE <bool>
        SELECT id, <int> AS v, v + <int> AS w FROM <source> WHERE v <compares> <int>
        SELECT id, <int> AS n, n + 1 AS w FROM <source> ORDER BY w, t.n, id
        SELECT id, <int> AS n FROM <source> ORDER BY - n, id
        SELECT who.id, id, who.s, s FROM <source> ORDER BY s <direction>, id
        SELECT who.n, who.geo.x, id FROM <source> <where> ORDER BY n <direction>, x, id
        SELECT n AS x, x AS n, id FROM <source> <where> ORDER BY n, x <direction>, id
        SELECT lower(s) AS s, count(*) FROM <source> GROUP BY s HAVING s <compares> <text_literal>
        SELECT abs(n) AS n, count(*) FROM <source> GROUP BY 1 HAVING n <compares> <count>
        SELECT ok, sum(<int>) AS n FROM <source> GROUP BY ok HAVING n <compares> <count>
        SELECT ok, sum(n) AS n FROM <source> GROUP BY ok ORDER BY sum(n) <direction>, ok
        SELECT who.s, count(*) AS id FROM <source> GROUP BY who.s ORDER BY id, 1
        SELECT id, <int> AS n, sum(n) OVER (ORDER BY n, id) FROM <source>
        SELECT id, rank() OVER (ORDER BY <key>) AS n FROM <source> QUALIFY n < 4 AND row_number() OVER (ORDER BY id) > 1
        SELECT who.n, who.id FROM t who <where>
        SELECT b, a FROM (SELECT <T>, <U> FROM <source>) q(a, b)
        WITH u AS (SELECT id, <T> AS <alias#1> FROM <source>) SELECT <alias#1>, id FROM u
    """),
    "joining": lines("""
        SELECT a.id, b.id FROM t a <join> u b ON <on>
        SELECT a.id, b.id, <any@ab> FROM t a <join> u b ON <on> WHERE <bool@ab>
        SELECT a.id, count(b.id), <extreme>(<T@b>) FROM t a <join> u b ON <on> GROUP BY a.id
        SELECT a.id, b.id FROM t a, u b WHERE (<on>) AND <bool@ab>
        SELECT <shared#1>, a.id, b.id, b.<shared#1> FROM t a <join> u b USING (<shared#1>)
        SELECT * FROM (SELECT id, <T> AS k FROM t) a <join> (SELECT <T> AS k, id AS other FROM u) b USING (k)
        SELECT * FROM (SELECT id, n, <T> AS k FROM t) a NATURAL JOIN (SELECT <T> AS k, n FROM u) b
        SELECT a.id, b.id, c.id FROM t a <join> u b ON <on> <join> u c ON <T@b> = <T@c>
        SELECT a.id, b.k FROM t a <join> (SELECT id, <T> AS k FROM u) b ON a.n = b.id
    """),
    "nesting": lines("""
        SELECT id FROM t a WHERE <subquery_test>
        SELECT id FROM t a WHERE <subquery_test> OR <bool@a>
        SELECT id FROM t a WHERE NOT (<subquery_test>)
        SELECT id, <subquery_test> FROM t a
        SELECT id, (SELECT <aggregate> FROM u WHERE u.<shared#1> = a.<shared#1>) FROM t a
        SELECT id, (SELECT <T@b> FROM u b ORDER BY <key@b>, b.id LIMIT 1) FROM t
        WITH c AS (SELECT id, <T> AS v FROM <source>) SELECT a.id, b.id FROM c a JOIN c b ON a.v = b.v AND a.id < b.id
    """),
    "combining": lines("""
        SELECT <T> FROM <source> <where> <set_operator> SELECT <T> FROM u
        SELECT <number> FROM t <set_operator> SELECT <number> FROM u
        SELECT <moment> FROM t <set_operator> SELECT <moment> FROM u
        SELECT <T>, <U> FROM t <set_operator> SELECT <T>, <U> FROM u ORDER BY 1 <direction>, 2 <limit>
        SELECT <T> FROM t <set_operator> SELECT <T> FROM u <set_operator> SELECT <T> FROM t <where>
        (SELECT id FROM t ORDER BY <key>, id LIMIT 4) <set_operator> (SELECT id FROM u ORDER BY <key>, id LIMIT 4)
        SELECT id, <T> AS v FROM t UNION ALL BY NAME SELECT <T> AS v, n FROM u
    """),
    "unnesting": lines("""
        SELECT id, unnest(<list>) FROM <source> <where>
        SELECT id, unnest(<ints>), unnest(<texts>) FROM <source>
        SELECT id, unnest(<ints>) + <int> AS n FROM <source> <where>
        SELECT id, e FROM <source>, unnest(<list@t>) q(e) <where>
        SELECT id, e FROM <source> CROSS JOIN unnest(<ints@t>) q(e) WHERE e <compares> <int>
        SELECT e.s, count(*), sum(e.n) FROM <source>, unnest(items) q(e) GROUP BY ALL
        SELECT id, e, f FROM <source>, unnest(nums) q(e), unnest(tags) r(f)
        SELECT a.id, b.id, e FROM t a <join> u b ON <on>, unnest(<list@ab>) q(e)
        SELECT e, count(*) FROM (SELECT unnest(<list>) AS e FROM <source>) WHERE e IS <not> NULL GROUP BY e
    """),
}

GRAMMAR = Grammar(COLUMNS, LITERALS, GENERIC, OPERATIONS, CHOICES | AGGREGATES | CLAUSES | QUERIES)
