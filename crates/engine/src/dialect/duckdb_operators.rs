//! The operators to which `DuckDB` gives another meaning than `DataFusion` and `PostgreSQL` do. Nothing else in the
//! dialect depends on these rewrites.

use std::mem;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{ExprSchemable, cast};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Statement, Value};

use crate::dialect::parser::fill_template;
use crate::dialect::volatility::is_volatile;
use crate::dialect::walk::rewrite_exprs;
use crate::error::invalid_query;

const FULL_MATCH_TEMPLATE: &str = "regexp_like($1, '^(?:' || $2 || ')$')";
const NO_FULL_MATCH_TEMPLATE: &str = "NOT regexp_like($1, '^(?:' || $2 || ')$')";

/// Plans `/` so that it never truncates: `7 / 2` is 3.5.
#[derive(Debug)]
pub(super) struct FloatDivision;

impl ExprPlanner for FloatDivision {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let are_numbers = raw.op == BinaryOperator::Divide
            && [&raw.left, &raw.right]
                .iter()
                .all(|side| side.get_type(schema).is_ok_and(|data_type| data_type.is_numeric()));
        if !are_numbers {
            return Ok(PlannerResult::Original(raw));
        }
        Ok(PlannerResult::Planned(cast(raw.left, DataType::Float64) / cast(raw.right, DataType::Float64)))
    }
}

pub(super) fn expand(statement: &mut Statement) -> Result<()> {
    rewrite_exprs(statement, expand_expr)
}

fn expand_expr(expr: &mut Expr) -> Result<()> {
    let take_expr = |operand: &mut Expr| mem::replace(operand, Expr::value(Value::Null));
    match expr {
        Expr::BinaryOp { left, op, right } if let Some(sql) = template_for_operator(op) => {
            *expr = fill_template(sql, &[&take_expr(left), &take_expr(right)])?;
        }
        Expr::SimilarTo { escape_char: Some(_), .. } => {
            return Err(invalid_query("SIMILAR TO takes no ESCAPE: escape with a backslash"));
        }
        Expr::SimilarTo { negated, expr: text, pattern, .. } => {
            let sql = if *negated { NO_FULL_MATCH_TEMPLATE } else { FULL_MATCH_TEMPLATE };
            *expr = fill_template(sql, &[text, pattern])?;
        }
        // Without ESCAPE, a backslash is an ordinary character.
        Expr::Like { pattern, escape_char: None, any: false, .. }
        | Expr::ILike { pattern, escape_char: None, any: false, .. } => {
            **pattern = fill_template(r"replace($1, '\', '\\')", &[&take_expr(pattern)])?;
        }
        // A negative start position of `substring` counts from the end of the string.
        Expr::Substring { expr: text, substring_from: Some(start), substring_for, .. }
            if !matches!(**start, Expr::Value(_)) =>
        {
            if is_volatile(text) || is_volatile(start) {
                let unlimited = Expr::value(Value::Number(i64::MAX.to_string(), false));
                let length = substring_for.as_deref().unwrap_or(&unlimited);
                *expr = fill_template("substring_once($1, $2, $3)", &[text, start, length])?;
            } else {
                let sql = "CASE WHEN $2 < 0 THEN length($1) + $2 + 1 ELSE $2 END";
                **start = fill_template(sql, &[text, start])?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn template_for_operator(operator: &BinaryOperator) -> Option<&'static str> {
    Some(match operator {
        BinaryOperator::PGRegexMatch => FULL_MATCH_TEMPLATE,
        BinaryOperator::PGRegexNotMatch => NO_FULL_MATCH_TEMPLATE,
        BinaryOperator::PGLikeMatch => r"$1 LIKE replace($2, '\', '\\')",
        BinaryOperator::PGILikeMatch => r"$1 ILIKE replace($2, '\', '\\')",
        BinaryOperator::PGNotLikeMatch => r"$1 NOT LIKE replace($2, '\', '\\')",
        BinaryOperator::PGNotILikeMatch => r"$1 NOT ILIKE replace($2, '\', '\\')",
        _ => return None,
    })
}
