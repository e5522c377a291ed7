//! Rewrites the syntax of dates and times into calls of the functions that have `PostgreSQL`'s meaning.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, DateTimeField, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, Interval, ObjectName, TimezoneInfo, TypedString, Value,
};
use engine_rows::postgres::sql_error;
use engine_rows::postgres::time::{FUNCTION_PREFIX, parse_interval};

use crate::dialect::macros::{DATE_PARTS, has_aggregate_clauses, positional_arguments};
use crate::dialect::parser::{fill_template, parse_expr};
use crate::dialect::syntax::function_name;
use crate::error::{invalid_query, rejected, unsupported};

/// The functions that are replaced by those of the same name after [`FUNCTION_PREFIX`].
const RENAMED: [&str; 21] = [
    "age",
    "date_bin",
    "date_diff",
    "date_part",
    "date_trunc",
    "epoch_ms",
    "isfinite",
    "justify_days",
    "justify_hours",
    "justify_interval",
    "make_date",
    "make_interval",
    "make_time",
    "make_timestamp",
    "make_timestamptz",
    "strftime",
    "time_bucket",
    "timezone",
    "to_char",
    "to_date",
    "to_timestamp",
];

/// The functions that expand to a template, each with its number of arguments. `@` stands for [`FUNCTION_PREFIX`].
const TEMPLATES: [(&str, usize, &str); 17] = [
    ("now", 0, "now()"),
    ("statement_timestamp", 0, "now()"),
    ("transaction_timestamp", 0, "now()"),
    ("current_timestamp", 0, "now()"),
    ("current_timestamp", 1, "@with_precision(now(), $1)"),
    ("localtimestamp", 0, "@cast_to_timestamp(now())"),
    ("localtimestamp", 1, "@with_precision(@cast_to_timestamp(now()), $1)"),
    ("localtime", 0, "@cast_to_time(now())"),
    ("localtime", 1, "@with_precision(@cast_to_time(now()), $1)"),
    ("current_date", 0, "@cast_to_date(now())"),
    ("date", 1, "@cast_to_date($1)"),
    ("age", 1, "@age(@cast_to_date(now()), $1)"),
    ("datediff", 3, "@date_diff($1, $2, $3)"),
    ("epoch", 1, "@date_part('epoch', $1)"),
    ("dayname", 1, "@to_char($1, 'FMDay')"),
    ("monthname", 1, "@to_char($1, 'FMMonth')"),
    ("strptime", 2, "@cast_to_timestamptz(strptime($1, $2))"),
];

const INTERVAL_PARAMETERS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// Returns whether this module gives a function its meaning.
pub(in crate::dialect::postgres) fn is_checked(name: &str) -> bool {
    name == "generate_series"
        || RENAMED.contains(&name)
        || TEMPLATES.iter().any(|(known, ..)| *known == name)
        || DATE_PARTS.iter().any(|(known, _)| *known == name)
}

pub(in crate::dialect::postgres) fn rewrite_expr(expr: &mut Expr) -> Result<()> {
    let replacement = match &mut *expr {
        Expr::Cast { kind, expr: value, data_type, format: None } => {
            cast(value, data_type, matches!(kind, CastKind::TryCast | CastKind::SafeCast))?
        }
        Expr::TypedString(TypedString { data_type, value, .. }) => {
            cast(&Expr::Value(value.clone()), data_type, false)?
        }
        Expr::Interval(interval) => interval_text(interval).map(interval_literal).transpose()?,
        Expr::Extract { field, expr: time, .. } => {
            let field = Expr::value(Value::SingleQuotedString(field.to_string().replace(['\'', '"'], "")));
            Some(expand("@extract($1, $2)", &[&field, time])?)
        }
        Expr::AtTimeZone { timestamp, time_zone } => {
            Some(expand("@timezone($1, $2)", &[time_zone, timestamp])?)
        }
        Expr::Function(call) => rewrite_call(call)?,
        _ => None,
    };
    if let Some(replacement) = replacement {
        *expr = replacement;
    }
    Ok(())
}

fn expand(template: &str, arguments: &[&Expr]) -> Result<Expr> {
    fill_template(&template.replace('@', FUNCTION_PREFIX), arguments)
}

fn string_literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) if let Value::SingleQuotedString(text) = &value.value => Some(text),
        _ => None,
    }
}

fn cast(value: &Expr, to: &DataType, is_try_cast: bool) -> Result<Option<Expr>> {
    use TimezoneInfo::{Tz, WithTimeZone};
    let (name, precision) = match to {
        DataType::Date => ("date", None),
        DataType::Timestamp(precision, Tz | WithTimeZone) => ("timestamptz", *precision),
        DataType::Timestamp(precision, _) => ("timestamp", *precision),
        DataType::Time(_, Tz | WithTimeZone) => {
            return Err(rejected("0A000", "time with time zone is not supported", "use time or timestamptz"));
        }
        DataType::Time(precision, _) => ("time", *precision),
        DataType::Interval { fields: None, precision: None } => match string_literal(value) {
            Some(text) if !is_try_cast => return interval_literal(text).map(Some),
            _ => ("interval", None),
        },
        DataType::Interval { .. } => return Err(unsupported(format!("a cast to {to} is not supported"))),
        _ => return Ok(None),
    };
    let call = format!("@{}cast_to_{name}($1)", if is_try_cast { "try_" } else { "" });
    match precision {
        Some(places @ ..6) => expand(&format!("@with_precision({call}, {places})"), &[value]).map(Some),
        _ => expand(&call, &[value]).map(Some),
    }
}

/// Returns the text of a plain literal. The common dialect reads or rejects one with a qualifier such as `DAY`.
fn interval_text(interval: &Interval) -> Option<&str> {
    let text = string_literal(&interval.value)?;
    let is_plain = match interval.leading_field {
        // The parser also reads the `'6'` of `ROWS '6' PRECEDING` as an interval.
        None => text.parse::<u64>().is_err(),
        Some(DateTimeField::Second) => interval.last_field.is_none() && interval.leading_precision.is_none(),
        Some(_) => false,
    };
    is_plain.then_some(text)
}

/// Keeps an interval a literal, which the bound of a window frame must be.
fn interval_literal(text: &str) -> Result<Expr> {
    let interval = parse_interval(text)?;
    let months = interval.months;
    let days = interval.days;
    let nanoseconds = interval.nanoseconds;
    parse_expr(&format!("INTERVAL '{months} months {days} days {nanoseconds} nanoseconds'"))
}

fn rewrite_call(call: &mut Function) -> Result<Option<Expr>> {
    let name = function_name(call);
    if !is_checked(&name) {
        return Ok(None);
    }
    if has_aggregate_clauses(call) {
        return Err(invalid_query(format!(
            "{name} is not an aggregate, and takes no DISTINCT, ORDER BY, FILTER or OVER"
        )));
    }

    let mismatch = || sql_error("42883", format!("function {name} takes other arguments"));
    if name == "generate_series" {
        return expand("unnest($1)", &[&Expr::Function(call.clone())]).map(Some);
    }
    if name == "make_interval" {
        return make_interval(call).ok_or_else(mismatch)?.map(Some);
    }

    let arguments = match call.args {
        FunctionArguments::None => Vec::new(),
        _ => positional_arguments(call).ok_or_else(mismatch)?,
    };
    if let Some((.., template)) =
        TEMPLATES.iter().find(|(known, count, _)| *known == name && *count == arguments.len())
    {
        return expand(template, &arguments).map(Some);
    }
    if let Some((_, part)) = DATE_PARTS.iter().find(|(known, _)| *known == name && arguments.len() == 1) {
        return expand(&format!("trunc(@date_part('{part}', $1))::BIGINT"), &arguments).map(Some);
    }

    if !RENAMED.contains(&name.as_str()) {
        return Err(mismatch());
    }
    call.name = ObjectName::from(vec![Ident::new(format!("{FUNCTION_PREFIX}{name}"))]);
    Ok(None)
}

/// Passes all seven arguments by position. `None` if one is unknown or repeated.
fn make_interval(call: &Function) -> Option<Result<Expr>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let mut values = [None; INTERVAL_PARAMETERS.len()];
    let position_of =
        |name: &Ident| INTERVAL_PARAMETERS.iter().position(|it| name.value.eq_ignore_ascii_case(it));
    for (index, argument) in list.args.iter().enumerate() {
        let (position, value) = match argument {
            FunctionArg::Unnamed(value) => (index, value),
            FunctionArg::Named { name, arg, .. }
            | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, .. } => (position_of(name)?, arg),
            FunctionArg::ExprNamed { .. } => return None,
        };
        let FunctionArgExpr::Expr(value) = value else { return None };
        if values.get_mut(position)?.replace(value).is_some() {
            return None;
        }
    }
    let zero = Expr::value(Value::Number("0".to_owned(), false));
    Some(expand("@make_interval($1, $2, $3, $4, $5, $6, $7)", &values.map(|value| value.unwrap_or(&zero))))
}
