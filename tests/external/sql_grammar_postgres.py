"""The grammar of the queries that are compared with PostgreSQL. `sql_grammar` explains the templates.

It has operations of its own, and takes the clauses and queries from `sql_grammar`, without the forms that PostgreSQL lacks.
The lists and structs of the tables are `jsonb` here, so arrays come only from expressions.
"""

import re

import sql_grammar
from sql_grammar import Grammar, lines, words

COLUMNS = sql_grammar.COLUMNS | {
    "int": words("n | n | n | id | _record | (who ->> 'n')::int8 | (nums ->> 0)::int8 | big"),
    "double": words("x | x | (who -> 'geo' ->> 'x')::float8"),
    "text": words("s | s | s | digits | (who ->> 's') | (tags ->> 0) | (items #>> '{-1,s}')"),
    "json": words("doc::jsonb | doc::jsonb | who | nums | tags | items"),
    "ints": ["ARRAY[n, id]"],
    "texts": ["ARRAY[s, digits]"],
    "struct": ["who"],
}

LITERALS = sql_grammar.LITERALS | {
    "double": words("0.5::float8 | 0::float8 | 2.5::float | (-1.5)::double precision | NULL::float8 | 'NaN'::float8 | 'Infinity'::float8"),
    "decimal": words("1.25::DECIMAL(9, 2) | 0.0 | (-2.5) | 0.1 | 1e2 | NULL::DECIMAL(9, 2)"),
    "text": words("'a' | '' | 'b' | 'A' | ',' | ' ' | 'ø' | '%' | '\\' | NULL::text"),
    "instant": [*sql_grammar.LITERALS["instant"], "'2026-03-29 02:30:00'::timestamptz", "'2025-10-26 02:30:00'::timestamptz"],
    "interval": words("""INTERVAL '1 day' | INTERVAL '24 hours' | INTERVAL '1 month' | INTERVAL '30 days' | INTERVAL '90' MINUTE
        | '1.5 seconds'::interval | INTERVAL '-1 day' | INTERVAL '1 year 2 days' | INTERVAL '1 week' | '15m'::interval"""),
    "json": words("""'{"b":"x","a":[1,2]}'::jsonb | '[1,null]'::jsonb"""),
    "ints": words("ARRAY[1, 2]::int8[] | '{3,NULL}'::int8[] | '{}'::int8[] | NULL::int8[]"),
    "texts": words("""ARRAY['a', 'b'] | '{"",NULL,"a b"}'::text[]"""),
}

OPERATIONS = {
    "int": lines("""
        (<int> + <int>)
        (<int> - <int>)
        (<int> * <int>)
        (<int> / nullif(<int>, 0))
        (<int> / <int>)
        (<int> % nullif(<int>, 0))
        (<int> - <int> * <int> % 5)
        (- <int>)
        abs(<int>)
        mod(<int>, 3)
        (<int> & <int>)
        (<int> # <int>)
        (<int> >> <count>)
        (<int> | <int> & <int>)
        gcd(<int>, <int>)
        CAST(<double> AS <integer_type>)
        CAST(<decimal> AS <integer_type>)
        CAST(<digits> AS <integer_type>)
        CAST(<int> AS <integer_type>)
        CAST(<bool> AS INTEGER)
        length(<text>)
        octet_length(<text>)
        strpos(<text>, <text>)
        position(<text> IN <text>)
        ascii(<text>)
        cardinality(<list>)
        array_length(<list>, 1)
        (<ints>)[<index>]
        array_position(<ints>, <int>::int8)
        (<date> - <date>)
        extract(epoch FROM <moment>)::bigint
        jsonb_array_length(nums)
        (SELECT count(*) FROM u z WHERE <bool@z>)
    """),
    "double": lines("""
        (<double> + <number>)
        (<number> - <double>)
        (<double> * <number>)
        (<number> / nullif(<double>, 0))
        (<double> / <double>)
        (<double> * 0.1)
        (- <double>)
        abs(<double>)
        floor(<double>)
        ceil(<double>)
        trunc(<double>)
        round(<double>)
        round(<int>)
        sign(<double>)
        sqrt(abs(<double>))
        sqrt(<double>)
        CAST(<number> AS float)
        CAST(<digits> AS DOUBLE PRECISION)
        coalesce(<int>, <double>)
        coalesce(<decimal>, <double>)
        CASE WHEN <bool> THEN <decimal> ELSE <double> END
        greatest(<number>, <double>)
        date_part('<date_field>', <moment>)
        date_part('<time_field>', <timestamp>)
        date_part('epoch', <interval>)
    """),
    "decimal": lines("""
        (<decimal> + <decimal>)
        (<decimal> - <int>)
        (<decimal> * <int>)
        (<decimal> * <decimal>)
        (<decimal> % nullif(<decimal>, 0))
        (<decimal> + 0.1)
        (<int> * 0.1)
        (- <decimal>)
        abs(<decimal>)
        sign(<decimal>)
        floor(<decimal>)
        ceil(<decimal>)
        trunc(<decimal>)
        trunc(<decimal>, <count>)
        round(<decimal>)
        round(<decimal>, <count>)
        round(<int>, -1)
        round(<double_column>::numeric, <count>)
        round(<decimal_column> / 7, 2)
        CAST(<number> AS DECIMAL(18, 1))
        CAST(<int> AS numeric)
        CAST(<digits> AS DECIMAL(9, 2))
        coalesce(<decimal>, <int>)
        extract(<date_field> FROM <moment>)
        extract(<time_field> FROM <timestamp>)
        extract(timezone FROM <instant>)
        extract(<interval_field> FROM <interval>)
        extract(epoch FROM <moment>)
        (floor(extract(epoch FROM <instant>) / 60) * 60)
    """),
    "text": lines("""
        (<text> || <text>)
        (<text> || <int>)
        (<text> || <int> + <int>)
        (<text> || <bool>)
        (<text> || <moment>)
        concat(<text>, <text>)
        concat(<text>, <T>)
        concat_ws(<text>, <text>, <text>)
        format('%s: %L', <T>, <text>)
        lower(<text>)
        upper(<text>)
        initcap(<text>)
        trim(<text>)
        trim(LEADING <text> FROM <text>)
        rtrim(<text>, <text>)
        reverse(<text>)
        repeat(<text>, <index>)
        left(<text>, <index>)
        right(<text>, <index>)
        substr(<text>, <index>)
        substr(<text>, <index>, <index>)
        substring(<text> FROM <index> FOR <count>)
        substring(<text> FROM <regex>)
        lpad(<text>, <count>, '*')
        rpad(<text>, <index>, 'ab')
        replace(<text>, <text>, <text>)
        translate(<text>, 'ab', <text>)
        split_part(<text>, <text>, <index>)
        regexp_replace(<text>, <regex>, '[\\1]')
        regexp_replace(<text>, <regex>, '-', 'g')
        (regexp_match(<text>, <regex>))[1]
        CAST(<text> AS varchar(2))
        CAST(<int> AS text)
        CAST(<double> AS text)
        CAST(<decimal_column> AS text)
        CAST(<bool> AS text)
        CAST(<date> AS text)
        CAST(<local> AS text)
        CAST(<instant> AS text)
        CAST(<interval> AS text)
        CAST(<list> AS text)
        CAST(<json> AS text)
        to_char(<moment>, <format>)
        (<texts>)[<index>]
        array_to_string(<list>, ',')
        (<json> ->> <key_or_index>)
        (<json> #>> <path>)
        jsonb_typeof(<json>)
    """),
    "bool": lines("""
        (<T> <compares> <T>)
        (<T_column> <compares> <T_literal>)
        (<number> <compares> <number>)
        (<number> <compares> <fraction>)
        (<moment> <compares> <moment>)
        (<moment> <compares> <time_text>)
        (<int> <compares> '2')
        (<bool> = 'yes')
        (<ints> = <ints>)
        (<T> IS <not> DISTINCT FROM <T>)
        (<T> <not> BETWEEN <T> AND <T>)
        (<moment> <not> BETWEEN <time_text> AND <time_text>)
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
        (<text> <matches> <regex>)
        (<text> <not> SIMILAR TO <similar>)
        starts_with(<text>, <text>)
        CAST(<index> AS BOOLEAN)
        (<int> = ANY(<ints>))
        (<int> <> ALL(<ints>))
        (<text> = ANY('{a,"a b",NULL}'))
        (<ints> && <ints>)
        (<ints> @> <ints>)
        (<json> ->> <key_or_index> = <text>)
        (<json> ? <text>)
        (<json> @> <json>)
        (<json> = <json>)
    """),
    "date": lines("""
        (<date> + <index>)
        (<date> - <index>)
        CAST(<moment> AS DATE)
        CAST(CAST(<date> AS text) AS DATE)
        CAST(<time_text> AS DATE)
        make_date(2024, 2, 1 + <count>)
        to_date(to_char(<date>, 'DD.MM.YYYY'), 'DD.MM.YYYY')
    """),
    "instant": lines("""
        (<instant> + <interval>)
        (<instant> - <interval>)
        date_trunc('<unit>', <instant>)
        date_trunc('<unit>', <date>)
        date_trunc('<unit>', <instant>, <zone>)
        date_bin(<width>, <instant>, TIMESTAMPTZ '2001-01-01')
        CAST(<moment> AS TIMESTAMPTZ)
        CAST(<time_text> AS TIMESTAMPTZ)
        (<local> AT TIME ZONE <zone>)
        to_timestamp(<index>)
        to_timestamp(<double_column>)
        to_timestamp(to_char(<local>, 'YYYY-MM-DD HH24:MI:SS.US'), 'YYYY-MM-DD HH24:MI:SS.US')
        coalesce(<instant>, <moment>)
    """),
    "local": lines("""
        (<local> + <interval>)
        (<local> - <interval>)
        (<date> + <interval>)
        (<interval> + <date>)
        (<date> - <interval>)
        date_trunc('<unit>', <local>)
        date_bin(<width>, <local>, TIMESTAMP '2001-01-01')
        CAST(<moment> AS TIMESTAMP)
        CAST(<time_text> AS TIMESTAMP)
        (<instant> AT TIME ZONE <zone>)
        coalesce(<local>, <date>)
    """),
    "interval": lines("""
        (<instant> - <instant>)
        (<local> - <local>)
        (<instant> - <local>)
        (<local> - <date>)
        (<interval> + <interval>)
        (<interval> - <interval>)
        (- <interval>)
        (<interval> * <index>)
        (<interval> / 4)
        (<index> * INTERVAL '1 hour')
        CAST(<count> || ' days' AS INTERVAL)
        age(<local>, <local>)
    """),
    "digits": ["CAST(<int> AS text)"],
    "json": lines("""
        to_jsonb(<list>)
        jsonb_build_object('b', <int>, 'a', <text>)
        (<json> -> <key_or_index>)
        (<json> #> <path>)
    """),
    "ints": lines("""
        ARRAY[<int>::int8, <int>]
        (<ints>)[<index>:<index>]
        (<ints> || <ints>)
        array_append(<ints>, <int>::int8)
        array_remove(<ints>, <int>::int8)
        coalesce(<ints>, <ints>)
    """),
    "texts": lines("""
        ARRAY[<text>, <text>]
        string_to_array(<text>, <text>)
        regexp_split_to_array(<text>, '[, ]')
        CAST(<ints> AS text[])
    """),
}

OWN_PHRASES = {
    "any": words("<int> | <T> | <T> | <T> | <T> | <T> | <T> | <list> | <json> | <blob>"),
    "inexact": words("""power(<double>, 2) | (<index> ^ <count>) | ln(1 + abs(<double>)) | log(1 + abs(<double>)) | ln(<double>) | exp(<index>)
        | (<decimal> / nullif(<decimal>, 0)) | (<int> / 3.0) | (<decimal> / <int>) | CAST(<timestamp> AS TIME) | CAST(<double> AS real)"""),
    "text_in_list": words("(tags ->> 0) | (items #>> '{-1,s}')"),
    "matches": words("~ | ~* | !~ | !~*"),
    "pattern": words("'a%' | '%' | '_' | '' | '%b' | '%\\%' | 'a\\_b' | '%Ø' | '__' | 'x%y' | '%/%' ESCAPE '/' | '%\\%' ESCAPE ''"),
    "similar": words("'a%' | '%(a|b)' | '_' | '[0-9]+' | 'a.b' | 'x_y' | '%\\%'"),
    "regex": [*sql_grammar.CHOICES["regex"], "'(x.y)'", "'\\y(b)'", "'(\\d)$'"],
    "key_or_index": words("'a' | 'b' | 's' | 'geo' | 0 | 1 | (-1) | '$.a'"),
    "path": words("'{a}' | '{b,1}' | '{a,b}' | '{1,0}' | '{}' | '{0,s}' | ARRAY['geo', 'x']"),
    "format": words("""'YYYY-MM-DD' | 'HH24:MI:SS' | 'DDD Dy Mon' | 'YY HH12 AM' | 'IYYY-IW-ID' | 'FMDD.FMMM.' | 'SS.US' | 'Month "Q"Q' | 'SS.MS OF'"""),
    "time_text": [*sql_grammar.CHOICES["time_text"], "'2026-03-29 02:30:00'", "'2026-03-29 01:30:00+05:30'"],
    "date_field": words("year | quarter | month | week | day | dow | isodow | doy | isoyear"),
    "time_field": words("hour | minute | second | milliseconds | microseconds"),
    "width": words("INTERVAL '1 day' | INTERVAL '5 minutes' | INTERVAL '7 hours' | INTERVAL '1 second'"),
    "group": words("<T_column> | coalesce(<T>, NULL)"),
    "direction": ["", "DESC", "NULLS FIRST", "DESC NULLS LAST"],
    "limit": [*sql_grammar.CLAUSES["limit"], "FETCH FIRST 2 ROWS ONLY", "LIMIT ALL"],
    "source": ["t"] * 6
    + lines("""
        (SELECT * FROM t WHERE <bool>) t
        (SELECT * FROM t ORDER BY <key>, id LIMIT 12) t
        (SELECT * FROM t WHERE id > 10 UNION ALL SELECT * FROM u) t
        (SELECT b.* FROM t a JOIN t b ON a.id + 1 = b.id) t
    """),
    "aliasing": lines("""
        SELECT id, <T> AS <alias#1> FROM <source> <where> ORDER BY <alias#1> <direction>, id
        SELECT id, <T> AS <alias>, <U> FROM <source> WHERE <bool>
        SELECT id, <int> AS n, n + 1 AS w FROM <source> ORDER BY w, t.n, id
        SELECT id, <int> AS n FROM <source> ORDER BY - n, id
        SELECT n AS x, x AS n, id FROM <source> <where> ORDER BY n, x <direction>, id
        SELECT lower(s) AS s, count(*) FROM <source> GROUP BY s HAVING s <compares> <text_literal>
        SELECT ok, sum(n) AS n FROM <source> GROUP BY ok ORDER BY sum(n) <direction>, ok
        SELECT ok, count(*) FROM <source> GROUP BY ok ORDER BY count <direction>, ok
        SELECT id, <int> AS n, sum(n) OVER (ORDER BY n, id) FROM <source>
        SELECT b, a FROM (SELECT <T>, <U> FROM <source>) q(a, b)
        WITH u AS (SELECT id, <T> AS <alias#1> FROM <source>) SELECT <alias#1>, id FROM u
    """),
    "unnesting": lines("""
        SELECT id, unnest(<list>) FROM <source> <where>
        SELECT id, unnest(<ints>), unnest(<texts>) FROM <source>
        SELECT id, e FROM <source>, unnest(<list@t>) e <where>
        SELECT id, e FROM <source> CROSS JOIN unnest(<ints@t>) q(e) WHERE e <compares> <int>
        SELECT id, e ->> 's' FROM <source>, jsonb_array_elements(items) e
        SELECT e, count(*) FROM <source>, jsonb_array_elements_text(tags) e GROUP BY e
        SELECT g FROM generate_series(<instant_literal#1>, <instant_literal#1> + INTERVAL '2 days', INTERVAL '1 day') g
    """),
}

SPELLINGS = {
    "list(<any>": "array_agg(<int>",
    "list(DISTINCT <T_column#1> ORDER BY <T_column#1>)": "array_agg(DISTINCT <text_column#1> ORDER BY <text_column#1>)",
    "list(<T>)": "array_agg(<text>)",
    "//": "/",
    "(sum(<int>) / count(*))": "(sum(<int>)::int8 / count(*))",
    "b.who.id": "b.n",
}
# PostgreSQL 15 has none of these.
FOREIGN = re.compile(r"\b(if|count_if|arg_m..|median|quantile_\w+|first|last|any_value)\(|IGNORE NULLS|QUALIFY|BY ALL|BY NAME")


def portable(templates: list[str]) -> list[str]:
    found = [template for template in templates if not FOREIGN.search(template)]
    for old, new in SPELLINGS.items():
        found = [template.replace(old, new) for template in found]
    return found


GRAMMAR = Grammar(
    COLUMNS,
    LITERALS,
    portable(sql_grammar.GENERIC),
    OPERATIONS,
    {kind: portable(templates) for kind, templates in sql_grammar.GRAMMAR.phrases.items()} | OWN_PHRASES,
)
