"""DuckDB as the reference engine, and where `docs/reference/sql.md` says that Loghold differs from it."""

import contextlib
import dataclasses
import decimal
import json
import math
import re
from collections.abc import Iterator
from typing import Any

import duckdb
import pyarrow

from query_client import ARROW, send
from sql_comparison import DAY, INTERNALS, NANOSECONDS, Difference, EvaluationError, InvalidQuery, Outcome, Row, Verdict
from sql_generator import Phrase
from sql_grammar import GRAMMAR

RFC_3339 = r"strftime($1, '%Y-%m-%dT%H:%M:%S') || regexp_replace(strftime($1, '.%f'), '\.000000$|000$', '')"
# Arrow pads no exponent, and has none above -6.
ARROW_EXPONENT = r"regexp_replace(regexp_replace(CAST($1 AS VARCHAR), 'e\+?(-?)0*', 'e\1'), '(\d)\.?(\d*)e-5$', '0.0000\1\2')"
PARSED_TIMESTAMP = "strptime(strftime(<local>, '%d.%m.%Y %H:%M'), '%d.%m.%Y %H:%M')"

EXPONENT_LITERAL = re.compile(r"\(?(-?[\d.]+e\d+)\)?")
# The last two parts of these templates are their operands.
ARITHMETIC = {"(<double> + <number>)", "(<number> - <double>)", "(<double> * <number>)"}
MERGING = re.compile(r"(coalesce|nullif|greatest|least|if)\(|CASE .* ELSE ")
# A call that interpolates, with its fraction and what follows it.
PERCENTILE = re.compile(r"(?:median|quantile_cont)\(<number#1>(?:, ([\d.]+))?\)( FILTER \(WHERE <bool#2>\)| OVER \(<frame#2>\))?")


def operand(phrase: Phrase) -> Phrase:
    return phrase.parts[0] if phrase.kind == "number" else phrase


def with_decimal_literals(phrase: Phrase) -> Phrase:
    """Spells a literal such as `1e2` as a decimal if it meets one. The result is then a decimal too."""
    if phrase.kind != "double" or not phrase.parts:
        return phrase
    for_decimals = phrase.template.replace("<double>", "<decimal>")
    if phrase.template.count("<double>") == 1 and phrase.parts[0].kind == "decimal" and for_decimals in GRAMMAR.operations["decimal"]:
        return dataclasses.replace(phrase, kind="decimal", template=for_decimals)
    is_arithmetic = phrase.template in ARITHMETIC
    if not is_arithmetic and not MERGING.match(phrase.template):
        return phrase
    operands = [operand(part) for part in phrase.parts[-2:]]
    for index, part in enumerate(operands):
        if operands[1 - index].kind == "decimal" and (found := EXPONENT_LITERAL.fullmatch(part.template)):
            digits = f"({decimal.Decimal(found[1]).normalize():f})"
            operands[index] = Phrase("decimal", digits if is_arithmetic else f"{digits}::DECIMAL(30, 15)")
            return dataclasses.replace(phrase, kind="decimal", parts=(*phrase.parts[:-2], *operands))
    if phrase.template.startswith("nullif") and [part.kind for part in operands] == ["decimal", "double"]:
        # The two meet as doubles, but DuckDB's result would have the type of the first.
        return dataclasses.replace(phrase, template="nullif(<T>::DOUBLE, <T>)")
    return phrase


def with_whole_fractions(phrase: Phrase) -> Phrase:
    """Gives computed decimals one type before they meet. DuckDB would give up places to keep digits for the integer part."""
    decimals = [part for part in phrase.parts if operand(part).kind == "decimal"]
    is_merging = phrase.kind == "combining" or (phrase.kind == "decimal" and MERGING.match(phrase.template))
    if not is_merging or len(decimals) < 2 or not any(operand(part).parts for part in decimals):
        return phrase
    parts = (Phrase("decimal", "CAST(<decimal> AS DECIMAL(38, 15))", (part,)) if part in decimals else part for part in phrase.parts)
    return dataclasses.replace(phrase, parts=tuple(parts))


def with_left_types(phrase: Phrase) -> Phrase:
    """Spells `INTERSECT` or `EXCEPT` with doubles as a join, which keeps the type of its left side."""
    if phrase.template != "SELECT <number> FROM t <set_operator> SELECT <number> FROM u":
        return phrase
    left, operator, right = phrase.parts
    join = {"INTERSECT": "SEMI", "EXCEPT": "ANTI"}.get(operator.template)
    if not join or operand(left).kind == "double" or operand(right).kind != "double":
        return phrase
    template = f"SELECT DISTINCT a FROM (SELECT <number> AS a FROM t) {join} JOIN (SELECT <number> AS b FROM u) ON a IS NOT DISTINCT FROM b"
    return dataclasses.replace(phrase, template=template, parts=(left, right))


def interpolated(call: str, fraction: float, rest: str) -> str:
    """Spells a percentile of large decimals, whose last digits DuckDB misses. With places it is exact and rounds toward zero, and else a double."""
    values = f"list_sort(list_filter(list(CAST(<number#1> AS DECIMAL(38, 15))){rest}, lambda v: v IS NOT NULL))"
    position = f"((len({values}) - 1) * {fraction:.2f} + 1)"
    low, high = (f"{values}[{rounding}({position})::INTEGER]" for rounding in ("floor", "ceil"))
    weight = f"({position} % 1)::DECIMAL(3, 2)"
    exact = f"({low} + ({high} - {low}) * {weight})"
    unit = f"('1e-' || rtrim(split_part(typeof({call}), ',', 2), ')'))::DECIMAL(38, 17)"
    # A double of the reference would get a tolerance, so its digits become a decimal.
    double = f"({low}::VARCHAR::DOUBLE + ({high}::VARCHAR::DOUBLE - {low}::VARCHAR::DOUBLE) * {weight}::DOUBLE)::VARCHAR"
    return f"if(typeof({call}) LIKE '%,0)', CAST({double} AS DECIMAL(38, 15)), CAST({exact} - {exact} % {unit} AS DECIMAL(38, 15)))"


def with_own_percentiles(phrase: Phrase) -> Phrase:
    """Turns months into days, and rounds decimals with places toward zero. DuckDB rounds a wide decimal down, so a negative result is mirrored."""

    def toward_zero(call: re.Match[str]) -> str:
        fraction, rest = float(call[1] or 0.5), call[2] or ""
        mirrored = f"quantile_cont(- <number#1>, {1 - fraction}){rest}"
        rounded = f"CAST(CASE WHEN {call[0]} >= 0 THEN {call[0]} ELSE - {mirrored} END AS DECIMAL(38, 15))"
        # DuckDB interpolates with doubles. Between two integers, the exact result has no more places than the fraction.
        places = len(str(fraction).partition(".")[2])
        exact = f"round(quantile_cont(CAST(<number#1> AS DECIMAL(38, 15)), {fraction}){rest}, {places})"
        small = f"if(typeof({call[0]}) LIKE '%,0)', CAST({exact} AS DECIMAL(38, 15)), {rounded})"
        return f"if(typeof({call[0]}) LIKE 'DECIMAL%' AND abs({call[0]}) >= 1e12, {interpolated(call[0], fraction, rest)}, {small})"

    template, parts = phrase.template, phrase.parts
    if template.startswith("<statistic>") and parts[0].template.startswith(("median", "quantile_cont")):
        call = parts[0].template.replace("<number>", "<number#1>")
        template, parts = call + template.removeprefix("<statistic>").replace(">", "#2>"), (*parts[0].parts, *parts[1:])
    if PERCENTILE.search(template) and any(part.kind == "number" and operand(part).kind == "decimal" and operand(part).parts for part in parts):
        phrase = dataclasses.replace(phrase, template=PERCENTILE.sub(toward_zero, template), parts=parts)
    if "quantile_disc(<T" in template:
        in_days = (Phrase("interval", "to_microseconds(epoch_us(<interval>))", (part,)) if part.kind == "interval" else part for part in parts)
        phrase = dataclasses.replace(phrase, parts=tuple(in_days))
    return phrase


DIFFERENCES = [
    Difference(
        "fractional literals",
        "SELECT 0.1 + 0.2 = 0.3",
        {"(<int> * 0.1)": "($1 * 0.1e0)", "coalesce(<decimal>, 0.5)": "coalesce($1, 0.5::DECIMAL(30, 15))"},
        with_decimal_literals,
    ),
    Difference(
        "result types",
        "SELECT 1234.5625::DOUBLE::DECIMAL",
        {
            "CAST(<number> AS DECIMAL)": "CAST($1 AS DECIMAL(38, 10))",
            "(<decimal> * <decimal>)": "(($1 + 0::DECIMAL(19, 0)) * $2)",
            "sign(<int>)": "sign($1)::DOUBLE",
            "time_bucket(<days>, <date>)": "time_bucket($1, $2)::TIMESTAMP",
            "trunc(<decimal>)": "(trunc($1) + ($1 - $1))",
        },
        with_whole_fractions,
    ),
    Difference(
        "`INTERSECT` and `EXCEPT`",
        "SELECT unnest([9007199254740992, 9007199254740993]) EXCEPT SELECT 1::DOUBLE",
        adapt=with_left_types,
    ),
    Difference("shifts", "SELECT 8::BIGINT >> 65"),
    Difference(
        "double to integer",
        "SELECT 2.5::DOUBLE::BIGINT",
        {f"{cast}(<double> AS <integer_type>)": f"{cast}(round($1) AS $2)" for cast in ("CAST", "TRY_CAST")},
    ),
    Difference(
        "casts from strings",
        "SELECT TRY_CAST('1.5' AS BIGINT)",
        {"TRY_CAST(<text> AS BIGINT)": r"TRY_CAST(nullif(regexp_extract($1, '^\s*[+-]?\d+\s*$'), '') AS BIGINT)"},
    ),
    Difference(
        "casts to strings",
        "SELECT TIMESTAMP '2026-03-02 09:30:00'::VARCHAR",
        {
            "CAST(<local> AS VARCHAR)": f"({RFC_3339} || if(typeof($1) = 'TIMESTAMP WITH TIME ZONE', 'Z', ''))",
            # The `time_bucket` of a date is a timestamp.
            "CAST(<date> AS VARCHAR)": "replace(CAST($1 AS VARCHAR), ' 00:', 'T00:')",
            "CAST(<instant> AS VARCHAR)": f"({RFC_3339} || 'Z')",
            "CAST(<double> AS VARCHAR)": f"regexp_replace({ARROW_EXPONENT}, '-?nan', 'NaN')",
        },
    ),
    Difference("`CASE` with numbers and strings", "SELECT CASE WHEN true THEN 1 ELSE '2' END"),
    Difference("strings in a list after `ANY` or `ALL`", "SELECT 0::DOUBLE < ANY([0, '0.1'])"),
    Difference("`//` of a decimal without places", "SELECT 15::DECIMAL(38, 0) // 10"),
    Difference(
        "aliases in `ORDER BY`",
        "SELECT id, - id AS n FROM t ORDER BY - n, id",
        {"SELECT id, <int> AS n FROM <source> ORDER BY - n, id": "SELECT * FROM (SELECT id, $1 AS n FROM $2) ORDER BY n DESC, id"},
    ),
    Difference("names that differ in case", 'SELECT id FROM (SELECT 1 AS id) a, (SELECT 2 AS "ID") b'),
    Difference("`count_if`", "SELECT count_if(NULL::BOOLEAN)", {"count_if(<bool>)": "count(CASE WHEN $1 THEN 1 END)"}),
    Difference("`corr` and `regr_slope`", "SELECT corr(1, id) FROM t"),
    Difference(
        "a list that is NULL",
        "SELECT [1] || NULL::BIGINT[]",
        {
            "(<int> = ANY(<ints>))": "CASE WHEN $2 IS NOT NULL THEN $1 = ANY($2) END",
            "(<ints> || <ints>)": "CASE WHEN $1 IS NOT NULL OR $2 IS NOT NULL THEN list_concat($1, $2) END",
            "list_concat(<ints>, <ints>)": "CASE WHEN $1 IS NOT NULL OR $2 IS NOT NULL THEN list_concat($1, $2) END",
        },
    ),
    Difference(
        "`list_contains` of NULL",
        "SELECT list_contains([]::BIGINT[], NULL::BIGINT)",
        dict.fromkeys(["list_contains(<ints>, <int>)", "list_contains(<texts>, <text>)"], "CASE WHEN $2 IS NOT NULL THEN list_contains($1, $2) END"),
    ),
    Difference(
        "NULL in a list or struct",
        "SELECT list_sort([1, NULL])",
        {
            "list_sort(<ints>)": "list_sort($1, 'ASC', 'NULLS FIRST')",
            "list_sort(<texts>)": "list_sort($1, 'ASC', 'NULLS FIRST')",
            "list_sort(list_distinct(<ints>))": "(if(len($1) > list_count($1), [NULL], []) || list_sort(list_distinct($1)))",
            "array_to_string(<list>, ',')": "if(list_count($1) = 0, '', array_to_string($1, ','))",
        },
    ),
    Difference(
        "splitting strings",
        "SELECT string_split('ab', '')",
        {
            "string_split(<text>, <text>)": "CASE WHEN $1 = '' THEN [] WHEN $2 = '' AND $1 <> '' THEN [$1] ELSE string_split($1, coalesce($2, '')) END",
            "split_part(<text>, <text>, <index>)": "split_part($1, if($2 = '', chr(1), $2), $3)",
        },
    ),
    Difference("Unicode", "SELECT upper('ß')", {"upper(<text>)": "upper(replace($1, 'ß', 'ss'))"}),
    Difference("`~` and `!~`", "SELECT 'ab' ~ 'a'"),
    Difference(
        "`strftime` and `strptime`",
        "SELECT strftime(TIMESTAMP '2026-03-02 09:30:00.5', '%f')",
        {"'%S.%f'": "'%S.%n'", PARSED_TIMESTAMP: f"{PARSED_TIMESTAMP.replace('<local>', '$1')}::TIMESTAMPTZ"},
    ),
    Difference("`epoch_ms`", "SELECT epoch_ms(TIMESTAMP '2026-03-02 09:30:00.0009')", {"epoch_ms(<moment>)": "(epoch_us($1) // 1000)"}),
    Difference(
        "`greatest` and `least` of intervals",
        "SELECT greatest(TIMESTAMP '2026-01-01' - TIMESTAMP '2024-01-01', INTERVAL 1 YEAR)",
        {
            f"{name}(<T>, <T>)": f"if(typeof($1) = 'INTERVAL' AND $1 IS NOT NULL AND $2 IS NOT NULL, if($2 {operator} $1, $2, $1), {name}($1, $2))"
            for name, operator in (("greatest", ">"), ("least", "<"))
        },
    ),
    Difference(
        "adding an interval",
        "SELECT TIMESTAMPTZ '2026-01-31 00:00:00Z' + (INTERVAL 1 MONTH - INTERVAL 24 HOUR)",
        {
            "(<instant> + <interval>)": "($1::TIMESTAMP + $2)::TIMESTAMPTZ",
            "(<instant> - <interval>)": "($1::TIMESTAMP - $2)::TIMESTAMPTZ",
            "SELECT <instant>::DATE, max(extract(<date_field> FROM <instant>)), min(<timestamp> + <interval>) FROM <source> GROUP BY 1": (
                "SELECT $1::DATE, max(extract($2 FROM $3)), min($4::TIMESTAMP + $5) FROM $6 GROUP BY 1"
            ),
        },
    ),
    Difference("percentiles", "SELECT median(n::DECIMAL(38, 2)) FROM (VALUES (-1.5), (-0.01)) t(n)", adapt=with_own_percentiles),
    Difference("`avg` of timestamp differences", "SELECT avg(to_timestamp(n) - to_timestamp(0)) FROM (VALUES (0), (1), (1)) t(n)"),
    Difference("JSON", "SELECT 'no JSON' -> 'a'"),
]


def rows_of(table: pyarrow.Table) -> list[Row]:
    return list(zip(*([plain(cell) for cell in column] for column in table.columns), strict=True))


def plain(cell: pyarrow.Scalar) -> Any:
    """Returns a value without the details of its type. A date equals its midnight, and a local timestamp that instant in UTC."""
    if not cell.is_valid:
        return None
    match cell:
        case pyarrow.TimestampScalar():
            return "timestamp", cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.Date32Scalar():
            return "timestamp", cell.value * DAY
        case pyarrow.Time64Scalar():
            return "time", cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.DurationScalar():
            return "interval", 0, cell.value * NANOSECONDS[cell.type.unit]
        case pyarrow.MonthDayNanoIntervalScalar():
            return "interval", cell.value.months, cell.value.days * DAY + cell.value.nanoseconds
        case pyarrow.ListScalar():
            return "list", *map(plain, cell.values)
        case pyarrow.StructScalar():
            return "struct", *((name, plain(cell[name])) for name in cell)
        case pyarrow.BooleanScalar():
            return "boolean", cell.as_py()
    value = cell.as_py()
    return ("NaN",) if isinstance(value, float) and math.isnan(value) else value


class DuckDb:
    grammar = GRAMMAR
    differences = DIFFERENCES

    def __init__(self) -> None:
        self.connection = duckdb.connect(config={"autoinstall_known_extensions": "false", "threads": "1"})
        self.connection.execute("SET TimeZone = 'UTC'")

    def load(self, name: str, table: pyarrow.Table) -> None:
        self.connection.from_arrow(table).create(name)

    def run(self, sql: str) -> list[Row]:
        try:
            return rows_of(self.connection.sql(sql).to_arrow_table())
        except (duckdb.DataError, duckdb.InvalidInputException) as error:
            raise EvaluationError(str(error).splitlines()[0]) from error
        except duckdb.Error as error:
            raise InvalidQuery(str(error).splitlines()[0]) from error

    @contextlib.contextmanager
    def unoptimized(self) -> Iterator[None]:
        self.connection.execute("PRAGMA disable_optimizer")
        yield
        self.connection.execute("PRAGMA enable_optimizer")

    def run_own(self, sql: str) -> list[Row] | Outcome:
        with contextlib.closing(send(sql, Accept=ARROW)) as connection:
            response = connection.getresponse()
            body = response.read()
        if response.status == 200:
            return rows_of(pyarrow.ipc.open_stream(body).read_all())
        problem = json.loads(body)
        message = f"{response.status} {problem['detail']} {problem.get('hint', '')}"
        return Outcome(Verdict.REFUSED if response.status == 400 and not INTERNALS.search(message) else Verdict.BROKEN, message)
