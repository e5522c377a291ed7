//! Plans `VALUES` column by column, because `DataFusion` would choose their common types by its own rules.

use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{self, Parens};
use engine_rows::postgres::sql_error;

/// `unify` converts the values of one column.
pub(super) fn plan_values(
    written: Vec<Parens<Vec<ast::Expr>>>,
    context: &mut dyn RelationPlannerContext,
    unify: fn(Vec<Expr>) -> Result<Vec<Expr>>,
) -> Result<LogicalPlan> {
    let schema = DFSchema::empty();
    let mut rows = vec![Vec::new(); written.len()];
    let mut columns = vec![Vec::new(); written.first().map_or(0, |row| row.content.len())];
    for row in written {
        if row.content.len() != columns.len() {
            return Err(sql_error("42601", "VALUES lists must all be the same length"));
        }
        for (column, value) in columns.iter_mut().zip(row.content) {
            column.push(context.sql_to_expr(value, &schema)?);
        }
    }

    for column in columns {
        for (row, value) in rows.iter_mut().zip(unify(column)?) {
            row.push(value);
        }
    }
    LogicalPlanBuilder::values(rows)?.build()
}
