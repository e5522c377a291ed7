//! Rewrites calls of `DuckDB` functions that `DataFusion` has under another name or in another form.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Statement,
};

use crate::dialect::operators;
use crate::dialect::parser::fill_template;
use crate::dialect::walk::rewrite_exprs;
use crate::error::invalid_query;

const FUNCTION_ALIASES: [(&str, &str); 18] = [
    ("approx_count_distinct", "approx_distinct"),
    ("approx_quantile", "approx_percentile_cont"),
    ("first", "first_value"),
    ("group_concat", "string_agg"),
    ("last", "last_value"),
    ("lcase", "lower"),
    ("len", "length"),
    ("list", "array_agg"),
    ("list_value", "make_array"),
    ("listagg", "string_agg"),
    ("regexp_matches", "regexp_like"),
    ("sign", "signum"),
    ("split", "string_to_array"),
    ("str_split", "string_to_array"),
    ("strftime", "to_char"),
    ("string_split", "string_to_array"),
    ("strptime", "to_timestamp"),
    ("ucase", "upper"),
];

/// Functions that extract one part of a timestamp, each with the name of that part in `date_part`.
const DATE_PARTS: [(&str, &str); 16] = [
    ("year", "year"),
    ("quarter", "quarter"),
    ("month", "month"),
    ("week", "week"),
    ("weekofyear", "week"),
    ("day", "day"),
    ("dayofmonth", "day"),
    ("dayofweek", "dow"),
    ("weekday", "dow"),
    ("isodow", "isodow"),
    ("dayofyear", "doy"),
    ("hour", "hour"),
    ("minute", "minute"),
    ("second", "second"),
    ("millisecond", "millisecond"),
    ("microsecond", "microsecond"),
];

const SECONDS_PER_UNIT: [(&str, u32); 4] = [("second", 1), ("minute", 60), ("hour", 3600), ("day", 86_400)];

/// Returns the names of most functions that this module rewrites, for "did you mean" hints.
pub(crate) fn macro_names() -> impl Iterator<Item = &'static str> {
    FUNCTION_ALIASES.iter().chain(&DATE_PARTS).map(|(name, _)| *name).chain([
        "arg_max",
        "arg_min",
        "count_if",
        "date_diff",
        "time_bucket",
    ])
}

pub(super) fn expand(statement: &mut Statement) -> Result<()> {
    rewrite_exprs(statement, expand_expr)
}

fn expand_expr(expr: &mut Expr) -> Result<()> {
    let Expr::Function(function) = expr else { return operators::expand(expr) };
    let lowercase = function.name.to_string().to_lowercase();
    let mut name = lowercase.as_str();
    if let Some((_, target)) = FUNCTION_ALIASES.iter().find(|(alias, _)| *alias == name) {
        function.name = ObjectName::from(vec![Ident::new(*target)]);
        name = target;
    }
    if let Some(arguments) = positional_arguments(function)
        && let Some(sql) = template_for_call(name, &arguments)?
    {
        *expr = with_clauses(fill_template(&sql, &arguments)?, function)?;
    }
    Ok(())
}

fn positional_arguments(function: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &function.args else { return None };
    list.args
        .iter()
        .map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
            _ => None,
        })
        .collect()
}

/// Returns the SQL template that a call expands to, with `$1` for its first argument.
fn template_for_call(name: &str, arguments: &[&Expr]) -> Result<Option<String>> {
    let first = || arguments.first().map(|first| first.to_string().to_lowercase()).unwrap_or_default();
    let sql = match (name, arguments.len()) {
        (_, 1) if let Some((_, part)) = DATE_PARTS.iter().find(|(function, _)| *function == name) => {
            &format!("date_part('{part}', $1)::BIGINT")
        }
        ("epoch", 1) => "date_part('epoch', $1)",
        ("dayname", 1) => "to_char($1, '%A')",
        ("monthname", 1) => "to_char($1, '%B')",
        ("date", 1) => "$1::DATE",
        ("date_diff" | "datediff", 3) => {
            &date_diff_template(first().trim_matches('\'').trim_end_matches('s'))?
        }
        // As in `DuckDB`, buckets of months are aligned to the start of a year, and all others to a Monday.
        ("time_bucket", 2) if ["mon", "year", "quarter"].iter().any(|unit| first().contains(unit)) => {
            "date_bin($1::INTERVAL, $2, '2000-01-01T00:00:00Z')"
        }
        ("time_bucket", 2) => "date_bin($1::INTERVAL, $2, '2000-01-03T00:00:00Z')",
        ("time_bucket", 3) => "date_bin($1::INTERVAL, $2, $3::TIMESTAMPTZ)",
        // `to_timestamp` drops the hour if the format has no minutes, so zero minutes are appended to the text and `%M`
        // to the format.
        ("to_timestamp", 2)
            if arguments.last().is_some_and(|pattern| lacks_minutes(&pattern.to_string())) =>
        {
            "to_timestamp($1 || ' 0', $2 || ' %M')"
        }
        ("avg" | "mean", 1) => "avg(double_if_decimal($1))",
        ("regexp_replace", 3) => "regexp_replace($1, $2, replace($3, '$', '$$'))",
        ("regexp_replace", 4) => "regexp_replace($1, $2, replace($3, '$', '$$'), $4)",
        ("count" | "count_star", 0) => "count(*)",
        ("count_if" | "countif", 1) => "count(*) FILTER (WHERE $1)",
        ("sum", 1) => "sum(widened_if_whole($1))",
        ("string_agg", 1) => "string_agg($1::VARCHAR, ',')",
        ("arg_max" | "argmax" | "max_by", 2) => {
            "first_value($1 ORDER BY $2 DESC) FILTER (WHERE $1 IS NOT NULL AND $2 IS NOT NULL)"
        }
        ("arg_min" | "argmin" | "min_by", 2) => {
            "first_value($1 ORDER BY $2) FILTER (WHERE $1 IS NOT NULL AND $2 IS NOT NULL)"
        }
        ("if", 3) => "CASE WHEN $1 THEN $2 ELSE $3 END",
        ("decode", 1) => "$1::VARCHAR",
        ("regexp_extract", 2) => "regexp_extract($1, $2, 0)",
        _ => return Ok(None),
    };
    Ok(Some(sql.to_owned()))
}

fn lacks_minutes(pattern: &str) -> bool {
    (pattern.contains("%H") || pattern.contains("%I")) && !pattern.contains("%M")
}

/// Returns the SQL template for `date_diff`: the number of unit boundaries between two timestamps.
fn date_diff_template(unit: &str) -> Result<String> {
    let count = |time: &str| match unit {
        "year" => Some(format!("date_part('year', {time})::BIGINT")),
        "month" => Some(format!("(12 * date_part('year', {time}) + date_part('month', {time}))::BIGINT")),
        "millisecond" => Some(format!("epoch_ms({time})")),
        _ => {
            let (_, seconds) = SECONDS_PER_UNIT.iter().find(|(name, _)| *name == unit)?;
            Some(format!("floor(date_part('epoch', {time}) / {seconds})::BIGINT"))
        }
    };
    match (count("$3"), count("$2")) {
        (Some(end), Some(start)) => Ok(format!("({end} - {start})")),
        _ => Err(invalid_query(
            "date_diff counts 'year', 'month', 'day', 'hour', 'minute', 'second' or 'millisecond'",
        )),
    }
}

/// Copies the `DISTINCT`, `ORDER BY`, `FILTER` and `OVER` clauses of a call to its expansion.
fn with_clauses(mut expansion: Expr, call: &Function) -> Result<Expr> {
    if let Expr::Function(function) = &mut expansion {
        function.over.clone_from(&call.over);
        function.filter = match (function.filter.take(), &call.filter) {
            (Some(expanded), Some(original)) => {
                Some(Box::new(fill_template("$1 AND $2", &[&expanded, original])?))
            }
            (expanded, original) => expanded.or_else(|| original.clone()),
        };
        if let (FunctionArguments::List(expanded), FunctionArguments::List(original)) =
            (&mut function.args, &call.args)
        {
            expanded.duplicate_treatment = original.duplicate_treatment;
            expanded.clauses.extend(original.clauses.iter().cloned());
        }
    }
    Ok(expansion)
}
