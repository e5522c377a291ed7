//! The columns and rows of a materialized subplan that its readers need.

use std::collections::BTreeSet;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, TableScan, lit};

use crate::plans::{filtered, projected};

/// The functions of a filter that fail for no value of a column.
const SAFE_FUNCTIONS: [&str; 5] = ["date_part", "date_trunc", "lower", "starts_with", "upper"];

/// Returns whether a filter has a result for any row. Others stay out of a subplan, because `AS MATERIALIZED` is the usual
/// way to keep a cast from the rows that a CTE drops.
pub(super) fn cannot_fail(filter: &Expr, schema: &Schema) -> bool {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let is_safe = |operand: &Expr| cannot_fail(operand, schema);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            is_safe(left) && is_safe(right)
        }
        Expr::Cast(cast) if cast.field.data_type() == &DataType::Date32 => cast
            .expr
            .try_as_col()
            .and_then(|column| schema.field_with_name(&column.name).ok())
            .is_some_and(|field| matches!(field.data_type(), DataType::Timestamp(..))),
        Expr::InList(list) => is_safe(&list.expr) && list.list.iter().all(is_safe),
        Expr::Like(like) => is_safe(&like.expr) && like.pattern.as_literal().is_some(),
        Expr::IsNull(operand) | Expr::IsNotNull(operand) | Expr::Not(operand) => is_safe(operand),
        Expr::ScalarFunction(call) => SAFE_FUNCTIONS.contains(&call.name()) && call.args.iter().all(is_safe),
        other => matches!(other, Expr::Column(_) | Expr::Literal(..)),
    }
}

/// Returns the positions of the columns that a scan reads.
pub(super) fn positions(scan: &TableScan) -> Vec<usize> {
    scan.projection.clone().unwrap_or_else(|| (0..scan.source.schema().fields().len()).collect())
}

/// Restricts a plan to what its optimized `reads` need. Also returns the positions that its columns had.
pub(super) fn narrowed(plan: &LogicalPlan, reads: &[TableScan]) -> Result<(LogicalPlan, Vec<usize>)> {
    let columns = plan.schema().columns();
    let mut conditions = Vec::new();
    for column in &columns {
        let alternatives = reads.iter().map(|read| condition_on(column, read));
        let Some(mut alternatives) = alternatives.collect::<Result<Option<Vec<_>>>>()? else { continue };
        alternatives.dedup();
        conditions.extend(disjunction(alternatives));
    }

    let kept: BTreeSet<usize> = reads.iter().flat_map(positions).collect();
    let mut outputs: Vec<_> =
        kept.iter().filter_map(|index| columns.get(*index)).cloned().map(Expr::Column).collect();
    if outputs.is_empty() {
        outputs.push(lit(true));
    }
    let mut rows = projected(filtered(plan.clone(), conditions)?, outputs)?;
    if let Some(limits) = reads.iter().map(|read| read.fetch).collect::<Option<Vec<_>>>() {
        rows = LogicalPlanBuilder::from(rows).limit(0, limits.into_iter().max())?.build()?;
    }
    Ok((rows, kept.into_iter().collect()))
}

/// Returns what a read demands of one column. A condition on several could not move below a grouping by one of them.
fn condition_on(column: &Column, read: &TableScan) -> Result<Option<Expr>> {
    let is_own = |filter: &&Expr| {
        filter.any_column_refs() && filter.column_refs().iter().all(|other| other.name == column.name)
    };
    let Some(condition) = conjunction(read.filters.iter().filter(is_own).cloned()) else { return Ok(None) };
    let renamed = condition.transform_up(|part| match part {
        Expr::Column(_) => Ok(Transformed::yes(Expr::Column(column.clone()))),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(Some(renamed.data))
}
