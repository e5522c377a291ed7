//! Rewrites the operators, literals and casts that `DataFusion` lacks or gets wrong, and on whose meaning `DuckDB` and
//! `PostgreSQL` agree. `duckdb_operators` has the others.

use std::mem;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, TypedString, UnaryOperator, Value, ValueWithSpan,
};

use crate::dialect::parser::fill_template;
use crate::dialect::temporal::{expand_interval, with_seconds};
use crate::dialect::time_range::widen_literal;
use crate::dialect::volatility::{is_volatile, volatile_operand_error};

/// The longest list literal in `ALL(…)` or `ANY(…)` that is expanded into a conjunction of comparisons. Each conjunct
/// counts towards the query's nesting limit.
const CONJUNCTS_MAX: usize = 16;

pub(super) fn expand(expr: &mut Expr) -> Result<()> {
    let take_expr = |operand: &mut Expr| mem::replace(operand, Expr::value(Value::Null));
    widen_literal(expr);
    match expr {
        Expr::BinaryOp { left, op, right } if let Some(sql) = template_for_operator(op) => {
            *expr = fill_template(sql, &[&take_expr(left), &take_expr(right)])?;
        }
        // Expand `BETWEEN` into plain comparisons, so that `expr_planner` coerces their operands.
        Expr::Between { expr: value, negated, low, high } => {
            let sql = match (is_volatile(value), negated) {
                (false, false) => "($1 >= $2 AND $1 <= $3)",
                (false, true) => "($1 < $2 OR $1 > $3)",
                (true, false) => "between_once($1, $2, $3)",
                (true, true) => "(NOT between_once($1, $2, $3))",
            };
            *expr = fill_template(sql, &[value, low, high])?;
        }
        // Rewrite `ANY` as a negated `ALL`, because `DataFusion`'s `ANY` ignores the NULLs of a list, and its `ALL`
        // does not.
        Expr::AnyOp { left, compare_op, right, .. } if !matches!(**right, Expr::Subquery(_)) => {
            if let Some(opposite) = negate_comparison(compare_op) {
                *expr = fill_template(
                    "NOT $1",
                    &[&compare_with_all(take_expr(left), &opposite, take_expr(right))?],
                )?;
            }
        }
        Expr::AllOp { left, compare_op, right }
            if !matches!(**right, Expr::Subquery(_)) && negate_comparison(compare_op).is_some() =>
        {
            *expr = compare_with_all(take_expr(left), compare_op, take_expr(right))?;
        }
        // `DataFusion` has no other escape character than the backslash.
        Expr::Like { pattern, escape_char: Some(escape), .. }
        | Expr::ILike { pattern, escape_char: Some(escape), .. } => {
            **pattern = fill_template("backslash_pattern($1, $2)", &[&take_expr(pattern), escape])?;
            **escape = Expr::value(Value::SingleQuotedString("\\".to_owned()));
        }
        Expr::Interval(interval) => {
            if let Some(expanded) = expand_interval(interval)? {
                *expr = expanded;
            }
        }
        // Without the parentheses, `DataFusion` would negate only the first part of `-INTERVAL '1 day 2 hours'`.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand }
            if matches!(**operand, Expr::Interval(_)) =>
        {
            **operand = Expr::Nested(Box::new(take_expr(operand)));
        }
        Expr::Extract { field, expr: time, .. } => {
            let field = Expr::value(Value::SingleQuotedString(field.to_string().replace('\'', "")));
            *expr = fill_template("date_part($1, $2)", &[&field, &take_expr(time)])?;
        }
        Expr::AtTimeZone { timestamp, time_zone } => {
            *expr = fill_template("timezone($1, $2)", &[&take_expr(time_zone), &take_expr(timestamp)])?;
        }
        Expr::Value(ValueWithSpan { value: Value::Number(number, _), .. }) => {
            if let Some(decimal) = decimal_if_large(&number.replace('_', "")) {
                *expr = fill_template(&decimal, &[])?;
            }
        }
        Expr::TypedString(TypedString { data_type: DataType::Timestamp(..), value, .. }) => {
            add_seconds(value);
        }
        Expr::Cast { expr: value, data_type, .. } => match (data_type, &mut **value) {
            (DataType::Timestamp(..), Expr::Value(text)) => add_seconds(text),
            (DataType::Interval { .. }, value) if !matches!(value, Expr::Value(_)) => {
                *value = fill_template("days_if_duration($1)", &[&take_expr(value)])?;
            }
            (DataType::Decimal(_) | DataType::Numeric(_) | DataType::Dec(_), value) => quote_fraction(value),
            (DataType::JSON, value) => *expr = fill_template("json_extract($1, '$')", &[&take_expr(value)])?,
            _ => {}
        },
        _ => {}
    }
    Ok(())
}

/// Builds `value <comparison> ALL(list)`. A list literal becomes ordinary comparisons, which coerce their operands and
/// can prune files.
fn compare_with_all(value: Expr, comparison: &BinaryOperator, list: Expr) -> Result<Expr> {
    let elements = match list {
        Expr::Array(array) if *comparison == BinaryOperator::NotEq && !array.elem.is_empty() => {
            return Ok(Expr::InList { expr: Box::new(value), list: array.elem, negated: true });
        }
        _ if is_volatile(&value) => return Err(volatile_operand_error("ANY or ALL")),
        Expr::Array(array) if array.elem.len() <= CONJUNCTS_MAX => array.elem,
        _ if is_volatile(&list) => return Err(volatile_operand_error("ANY or ALL")),
        list => return fill_template(&format!("$1 {comparison} ALL($2)"), &[&value, &list]),
    };
    let mut conjunction = Expr::value(Value::Boolean(true));
    for element in &elements {
        let conjunct = fill_template(&format!("$1 {comparison} $2"), &[&value, element])?;
        conjunction = Expr::BinaryOp {
            left: Box::new(conjunction),
            op: BinaryOperator::And,
            right: Box::new(conjunct),
        };
    }
    Ok(conjunction)
}

fn negate_comparison(comparison: &BinaryOperator) -> Option<BinaryOperator> {
    Some(match comparison {
        BinaryOperator::Eq => BinaryOperator::NotEq,
        BinaryOperator::NotEq => BinaryOperator::Eq,
        BinaryOperator::Lt => BinaryOperator::GtEq,
        BinaryOperator::LtEq => BinaryOperator::Gt,
        BinaryOperator::Gt => BinaryOperator::LtEq,
        BinaryOperator::GtEq => BinaryOperator::Lt,
        _ => return None,
    })
}

fn template_for_operator(operator: &BinaryOperator) -> Option<&'static str> {
    Some(match operator {
        BinaryOperator::Arrow => "json_extract($1, $2)",
        BinaryOperator::LongArrow => "json_extract_string($1, $2)",
        BinaryOperator::BitwiseXor => "power($1::DOUBLE, $2::DOUBLE)",
        BinaryOperator::PGRegexIMatch => "regexp_like($1, $2, 'i')",
        BinaryOperator::PGRegexNotIMatch => "NOT regexp_like($1, $2, 'i')",
        _ => return None,
    })
}

/// Turns a literal such as `-1.10` into a string, so that its cast to a decimal does not round it to a double first.
fn quote_fraction(value: &mut Expr) {
    let (sign, unsigned) = match &*value {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => ("-", &**expr),
        other => ("", other),
    };
    if let Expr::Value(ValueWithSpan { value: Value::Number(number, _), .. }) = unsigned
        && number.split_once('.').is_some_and(|(integer, fraction)| {
            [integer, fraction]
                .iter()
                .all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
        })
    {
        *value = Expr::value(Value::SingleQuotedString(format!("{sign}{number}")));
    }
}

/// Returns a `DECIMAL` cast for a literal that `DataFusion` would parse as a double, although its integer part has too
/// many digits for one.
fn decimal_if_large(number: &str) -> Option<String> {
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = integer.len() + fraction.len();
    let is_large = integer.len() > f64::DIGITS as usize && number.parse::<u64>().is_err();
    let fits = digits <= 38 && !number.contains(['e', 'E']);
    (is_large && fits).then(|| format!("'{number}'::DECIMAL({digits}, {})", fraction.len()))
}

fn add_seconds(value: &mut ValueWithSpan) {
    if let Value::SingleQuotedString(text) = &mut value.value {
        *text = with_seconds(text);
    }
}
