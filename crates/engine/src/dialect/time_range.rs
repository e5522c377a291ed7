//! Dates and timestamps outside the years 1678 to 2261, such as `9999-12-31`. `DataFusion` gives `TIMESTAMP`, `now()` and
//! a date beside a timestamp nanoseconds, which reach no further. Microseconds reach all years.

use std::ops::RangeInclusive;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, cast};
use datafusion::sql::sqlparser::ast::{self, TypedString, Value};

use crate::dialect::comparisons::Operand;

const NANOSECOND_YEARS: RangeInclusive<u16> = 1678..=2261;

/// Returns whether a string begins with a date that nanoseconds cannot represent.
pub(super) fn is_distant(text: &str) -> bool {
    let year = text.split_once('-').and_then(|(year, _)| year.parse().ok());
    year.is_some_and(|year| !NANOSECOND_YEARS.contains(&year))
}

/// Turns `TIMESTAMP` into `TIMESTAMP(6)` in a literal, or in the cast of one, that needs it.
pub(super) fn widen_literal(expr: &mut ast::Expr) {
    let (precision, literal) = match expr {
        ast::Expr::TypedString(TypedString {
            data_type: ast::DataType::Timestamp(precision, _),
            value,
            ..
        }) => (precision, value),
        ast::Expr::Cast { data_type: ast::DataType::Timestamp(precision, _), expr, .. } => {
            match &mut **expr {
                ast::Expr::Value(value) | ast::Expr::TypedString(TypedString { value, .. }) => {
                    (precision, value)
                }
                _ => return,
            }
        }
        _ => return,
    };
    if matches!(&literal.value, Value::SingleQuotedString(text) if is_distant(text)) {
        precision.get_or_insert(6);
    }
}

/// Converts one of the dates and timestamps that get a common type, if that type should have microseconds. Nanoseconds
/// are dropped only beside a literal that they cannot represent.
pub(super) fn in_microseconds(operand: &Operand, all: &[Operand]) -> Option<Expr> {
    if operand.data_type != DataType::Date32 && !has_nanoseconds(operand) {
        return None;
    }
    let zone = [operand].into_iter().chain(all).find_map(|other| match &other.data_type {
        DataType::Timestamp(_, zone) => Some(zone.clone()),
        _ => None,
    })?;
    let is_wanted = !all.iter().any(has_nanoseconds) || all.iter().any(has_distant_literal);
    is_wanted.then(|| cast(operand.expr.clone(), DataType::Timestamp(TimeUnit::Microsecond, zone)))
}

/// Drops the nanoseconds of a constant such as `now() - INTERVAL 1 DAY` that is compared with a value without any.
pub(super) fn now_in_microseconds(operand: &Operand, other: &Operand) -> Option<Expr> {
    let DataType::Timestamp(TimeUnit::Nanosecond, zone) = &operand.data_type else { return None };
    let is_now = |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if call.name() == "now"));
    let is_wanted =
        matches!(other.data_type, DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _))
            && !operand.expr.any_column_refs()
            && matches!(operand.expr.exists(is_now), Ok(true));
    is_wanted.then(|| cast(operand.expr.clone(), DataType::Timestamp(TimeUnit::Microsecond, zone.clone())))
}

fn has_nanoseconds(operand: &Operand) -> bool {
    matches!(operand.data_type, DataType::Timestamp(TimeUnit::Nanosecond, _))
}

fn has_distant_literal(operand: &Operand) -> bool {
    let is_distant_literal = |expr: &Expr| {
        let Expr::Cast(cast) = expr else { return Ok(false) };
        let text = cast.expr.as_literal().and_then(|literal| literal.try_as_str()?);
        Ok(cast.field.data_type().is_temporal() && text.is_some_and(is_distant))
    };
    matches!(operand.data_type, DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _))
        && matches!(operand.expr.exists(is_distant_literal), Ok(true))
}
