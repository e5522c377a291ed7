//! Rewrites calls of `DuckDB` functions that `DataFusion` has under another name or in another form.

use std::collections::HashSet;
use std::sync::LazyLock;

use datafusion::error::Result;
use datafusion::execution::SessionStateDefaults;
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, ObjectName, Statement, Value,
};
use engine_rows::query_error;

use crate::dialect::operators;
use crate::dialect::parser::fill_template;
use crate::dialect::volatility::is_volatile;
use crate::dialect::walk::rewrite_exprs;
use crate::error::invalid_query;

const FUNCTION_ALIASES: [(&str, &str); 27] = [
    ("approx_count_distinct", "approx_distinct"),
    ("approx_quantile", "approx_percentile_cont"),
    ("argmax", "arg_max"),
    ("argmin", "arg_min"),
    ("datediff", "date_diff"),
    ("first", "first_value"),
    ("group_concat", "string_agg"),
    ("last", "last_value"),
    ("lcase", "lower"),
    ("len", "length"),
    ("list", "array_agg"),
    ("list_value", "make_array"),
    ("listagg", "string_agg"),
    ("max_by", "arg_max"),
    ("min_by", "arg_min"),
    ("quantile", "percentile_disc"),
    ("quantile_disc", "percentile_disc"),
    ("regexp_matches", "regexp_like"),
    ("sign", "signum"),
    ("split", "string_to_array"),
    ("str_split", "string_to_array"),
    ("str_split_regex", "regexp_split_to_array"),
    ("strftime", "to_char"),
    ("string_split", "string_to_array"),
    ("string_split_regex", "regexp_split_to_array"),
    ("strptime", "to_timestamp"),
    ("ucase", "upper"),
];

/// Functions that extract one part of a timestamp, each with the name of that part in `date_part`.
pub(super) const DATE_PARTS: [(&str, &str); 16] = [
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

/// The formats of `to_char` for the difference of two timestamps.
const DURATION_FORMATS: [&str; 2] = ["ISO8601", "pretty"];

/// The names of all scalar functions. `DataFusion` ignores the clauses of an aggregate in a call of one of them.
static SCALAR_FUNCTIONS: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let functions = [SessionStateDefaults::default_scalar_functions(), super::functions()].concat();
    let names = functions
        .iter()
        .flat_map(|function| function.aliases().iter().map(String::as_str).chain([function.name()]));
    names.chain(["unnest"]).map(str::to_owned).collect()
});

/// Returns the names of most functions that this module rewrites, for "did you mean" hints.
pub(crate) fn macro_names() -> impl Iterator<Item = &'static str> {
    FUNCTION_ALIASES.iter().chain(&DATE_PARTS).map(|(name, _)| *name).chain([
        "count_if",
        "strlen",
        "time_bucket",
    ])
}

pub(super) fn expand(statement: &mut Statement) -> Result<()> {
    rewrite_exprs(statement, |expr| {
        lift_null_treatment(expr);
        Ok(())
    })?;
    rewrite_exprs(statement, expand_expr)
}

/// In `lag(abs(x) IGNORE NULLS) OVER …`, the parser attaches the clause to `abs`. Moves it to the window function.
fn lift_null_treatment(expr: &mut Expr) {
    if let Expr::Function(Function {
        args: FunctionArguments::List(list), over: Some(_), null_treatment, ..
    }) = expr
        && null_treatment.is_none()
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(last)))) = list.args.last_mut()
    {
        *null_treatment = last.null_treatment.take();
    }
}

fn expand_expr(expr: &mut Expr) -> Result<()> {
    let Expr::Function(function) = expr else { return operators::expand(expr) };
    let lowercase = function.name.to_string().to_lowercase();
    let mut name = lowercase.as_str();
    if matches!(name, "to_char" | "date_format") {
        ensure_format_has_codes(name, function)?;
    }
    if let Some((_, target)) = FUNCTION_ALIASES.iter().find(|(alias, _)| *alias == name) {
        function.name = ObjectName::from(vec![Ident::new(*target)]);
        name = target;
    }
    if name == "regr_r2" {
        *expr = expand_regr_r2(function)?;
        return Ok(());
    }
    let has_clauses = has_aggregate_clauses(function);
    if let Some(arguments) = positional_arguments(function)
        && let Some(sql) = template_for_call(name, &arguments, function)
    {
        *expr = with_clauses(fill_template(&sql, &arguments)?, function)?;
    }
    if has_clauses && is_scalar(expr) {
        return Err(invalid_query(format!(
            "{lowercase} is not an aggregate, and takes no DISTINCT, ORDER BY, FILTER, IGNORE NULLS or OVER"
        )));
    }
    Ok(())
}

/// Rejects a format of another dialect, such as `YYYY-MM-DD`, which `DataFusion` would return as the value of each row.
fn ensure_format_has_codes(name: &str, call: &Function) -> Result<()> {
    if let Some([_, Expr::Value(format)]) = positional_arguments(call).as_deref()
        && let Value::SingleQuotedString(format) = &format.value
        && !format.contains('%')
        && !DURATION_FORMATS.iter().any(|known| known.eq_ignore_ascii_case(format))
    {
        let message = format!("the format '{format}' of {name} has no % code");
        return Err(query_error(message, "write it as for strftime, as in '%Y-%m-%d %H:%M:%S'"));
    }
    Ok(())
}

pub(super) fn is_scalar(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return true };
    SCALAR_FUNCTIONS.contains(&call.name.to_string().to_lowercase())
}

pub(super) fn has_aggregate_clauses(call: &Function) -> bool {
    is_distinct(call)
        || matches!(&call.args, FunctionArguments::List(list) if !list.clauses.is_empty())
        || call.filter.is_some()
        || call.over.is_some()
        || call.null_treatment.is_some()
        || !call.within_group.is_empty()
}

pub(super) fn is_distinct(call: &Function) -> bool {
    matches!(&call.args, FunctionArguments::List(list) if list.duplicate_treatment == Some(DuplicateTreatment::Distinct))
}

pub(super) fn positional_arguments(function: &Function) -> Option<Vec<&Expr>> {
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
fn template_for_call(name: &str, arguments: &[&Expr], call: &Function) -> Option<String> {
    let can_sort = || call.over.is_none() && !arguments.iter().copied().any(is_volatile);
    let sql = match (name, arguments.len()) {
        (_, 1) if let Some((_, part)) = DATE_PARTS.iter().find(|(function, _)| *function == name) => {
            &format!("date_part('{part}', $1)::BIGINT")
        }
        ("epoch", 1) => "date_part('epoch', $1)",
        ("dayname", 1) => "to_char($1, '%A')",
        ("monthname", 1) => "to_char($1, '%B')",
        ("date", 1) => "$1::DATE",
        ("time_bucket", _) => &time_bucket_template(arguments)?,
        // `to_timestamp` drops the hour if the format has no minutes, so zero minutes are appended to the text and `%M`
        // to the format.
        ("to_timestamp", 2)
            if arguments.last().is_some_and(|pattern| lacks_minutes(&pattern.to_string())) =>
        {
            "to_timestamp($1 || ' 0', $2 || ' %M')"
        }
        ("avg" | "mean", 1) if is_distinct(call) => "avg(distinct_summand($1))",
        ("avg" | "mean", 1) => "avg(double_if_decimal($1))",
        ("regexp_replace", 3) => "regexp_replace($1, $2, regexp_template($3))",
        ("regexp_replace", 4) => "regexp_replace($1, $2, regexp_template($3), $4)",
        ("count" | "count_star", 0) => "count(*)",
        ("count_if" | "countif", 1) if is_distinct(call) => "count(true) FILTER (WHERE $1)",
        ("count_if" | "countif", 1) => "count(*) FILTER (WHERE $1)",
        ("sum", 1) => "sum(widened_if_whole($1))",
        ("string_agg", 1) => "string_agg($1::VARCHAR, ',')",
        ("arg_max", 2) if can_sort() => {
            "first_value($1 ORDER BY $2 DESC) FILTER (WHERE $1 IS NOT NULL AND $2 IS NOT NULL)"
        }
        ("arg_min", 2) if can_sort() => {
            "first_value($1 ORDER BY $2) FILTER (WHERE $1 IS NOT NULL AND $2 IS NOT NULL)"
        }
        ("if", 3) => "CASE WHEN $1 THEN $2 ELSE $3 END",
        ("decode", 1) => "$1::VARCHAR",
        ("regexp_extract", 2) => "regexp_extract($1, $2, 0)",
        ("strlen", 1) => "octet_length($1)::BIGINT",
        ("json_keys" | "json_array_length", 1) => &format!("{name}(json_extract($1, '$'))"),
        ("json_keys" | "json_array_length", 2) => &format!("{name}(json_extract($1, $2))"),
        _ => return None,
    };
    Some(sql.to_owned())
}

/// As in `DuckDB`, buckets of months start with a month and are aligned to a year, and all others are aligned to a Monday.
/// In a time zone, days and months follow its calendar, and shorter buckets keep their length.
fn time_bucket_template(arguments: &[&Expr]) -> Option<String> {
    let width = arguments.first()?.to_string().to_lowercase();
    let has_months = ["mon", "year", "quarter"].iter().any(|unit| width.contains(unit));
    let origin = if has_months { "2000-01-01T00:00:00" } else { "2000-01-03T00:00:00" };
    Some(match arguments {
        [_, _] => format!("date_bin($1::INTERVAL, $2, '{origin}Z')"),
        [_, _, Expr::Value(third)] if is_time_zone(&third.value) => {
            let has_no = |unit: &str| format!("date_part('{unit}', $1::INTERVAL) = 0");
            format!(
                "CASE WHEN {} \
                 THEN date_bin($1::INTERVAL, $2::TIMESTAMPTZ, timezone($3, TIMESTAMP '{origin}')) \
                 ELSE timezone($3, date_bin($1::INTERVAL, timezone($3, $2::TIMESTAMPTZ), TIMESTAMP '{origin}')) END",
                ["year", "month", "day"].map(has_no).join(" AND ")
            )
        }
        [_, _, _] if has_months => {
            "date_bin($1::INTERVAL, $2, date_trunc('month', $3::TIMESTAMPTZ))".to_owned()
        }
        [_, _, _] => "date_bin($1::INTERVAL, $2, $3::TIMESTAMPTZ)".to_owned(),
        _ => return None,
    })
}

fn is_time_zone(literal: &Value) -> bool {
    matches!(literal, Value::SingleQuotedString(text) if text.starts_with(char::is_alphabetic))
}

/// Expands `regr_r2`, which is 1 if only its first argument is constant. `DataFusion` would return NULL.
fn expand_regr_r2(call: &Function) -> Result<Expr> {
    let [sxx, syy, r2] = ["regr_sxx", "regr_syy", "regr_r2"].map(|name| {
        Expr::Function(Function { name: ObjectName::from(vec![Ident::new(name)]), ..call.clone() })
    });
    fill_template("CASE WHEN $1 > 0 AND $2 = 0 THEN 1::DOUBLE ELSE $3 END", &[&sxx, &syy, &r2])
}

fn lacks_minutes(pattern: &str) -> bool {
    (pattern.contains("%H") || pattern.contains("%I")) && !pattern.contains("%M")
}

/// Copies the clauses of a call, such as `DISTINCT`, `FILTER` and `OVER`, to its expansion.
fn with_clauses(mut expansion: Expr, call: &Function) -> Result<Expr> {
    if let Expr::Function(function) = &mut expansion {
        function.over.clone_from(&call.over);
        function.within_group.clone_from(&call.within_group);
        function.null_treatment = call.null_treatment;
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
            for clause in &original.clauses {
                match (expanded.clauses.first_mut(), clause) {
                    // The call's own order breaks the ties of the expansion's.
                    (Some(FunctionArgumentClause::OrderBy(keys)), FunctionArgumentClause::OrderBy(more)) => {
                        keys.extend(more.iter().cloned());
                    }
                    _ => expanded.clauses.push(clause.clone()),
                }
            }
        }
    }
    Ok(expansion)
}
