//! An optimizer rule that restricts a scan of the catalog's columns to the tables that a join can match.
//!
//! In `pg_attribute JOIN pg_class c ON attrelid = c.oid WHERE relname = 'events'`, only `pg_class` has a filter. Without
//! this rule, a client that describes each table in turn would load all schemas each time.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, NullEquality};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, JoinType, LogicalPlan, Operator, TableScan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::catalog::CatalogTable;

#[derive(Debug)]
pub(crate) struct PushJoinKeys;

impl OptimizerRule for PushJoinKeys {
    fn name(&self) -> &'static str {
        "push_catalog_join_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, mut plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_changed = match &mut plan {
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNothing => {
                restrict_join(join)
            }
            LogicalPlan::Filter(filter) => restrict_filter(filter),
            _ => false,
        };
        Ok(Transformed::new_transformed(plan, is_changed))
    }
}

/// Restricts each side whose unmatched rows the join drops.
fn restrict_join(join: &mut Join) -> bool {
    use JoinType::{Inner, Left, LeftSemi, Right, RightSemi};
    let mut is_changed = false;
    for keys in &join.on {
        let (Expr::Column(left), Expr::Column(right)) = keys else { continue };
        if matches!(join.join_type, Inner | Right | LeftSemi | RightSemi) {
            is_changed |= restrict(&mut join.left, left, &join.right, right);
        }
        if matches!(join.join_type, Inner | Left | LeftSemi | RightSemi) {
            is_changed |= restrict(&mut join.right, right, &join.left, left);
        }
    }
    is_changed
}

/// Handles `attrelid = (SELECT oid FROM pg_class WHERE …)`.
fn restrict_filter(filter: &mut Filter) -> bool {
    let mut is_changed = false;
    for condition in split_conjunction(&filter.predicate) {
        if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition
            && let (Expr::Column(column), Expr::ScalarSubquery(value)) = (&**left, &**right)
            && let [output] = value.subquery.schema().columns().as_slice()
        {
            is_changed |= restrict(&mut filter.input, column, &value.subquery, output);
        }
    }
    is_changed
}

/// Drops rows of `plan` whose `column` is in no row of `other`. An outer join below may turn them into rows in which that
/// column is NULL, and those match nothing either.
fn restrict(
    plan: &mut Arc<LogicalPlan>,
    column: &Column,
    other: &LogicalPlan,
    other_column: &Column,
) -> bool {
    let Some((scan, name)) = origin(plan, column) else { return false };
    let Some(table) = CatalogTable::of(scan).filter(|_| scan.fetch.is_none()) else { return false };
    let restricted = origin(other, other_column)
        .and_then(|(other, other_name)| table.restricted(&name, other, &other_name));
    let Some(restricted) = restricted else { return false };
    replace_table(Arc::make_mut(plan), column, restricted);
    true
}

/// Returns the scan from which a column is copied, and its name there.
fn origin<'p>(plan: &'p LogicalPlan, column: &Column) -> Option<(&'p TableScan, String)> {
    if let LogicalPlan::TableScan(scan) = plan {
        return Some((scan, column.name.clone()));
    }
    let (input, column) = input_column(plan, column)?;
    origin(plan.inputs().get(input)?, &column)
}

/// Replaces the table of the scan that [`origin`] has found.
fn replace_table(plan: &mut LogicalPlan, column: &Column, table: CatalogTable) {
    let (input, column) = match (input_column(plan, column), plan) {
        (_, LogicalPlan::TableScan(scan)) => {
            scan.source = provider_as_source(Arc::new(table));
            return;
        }
        (Some((_, column)), LogicalPlan::Projection(projection)) => (&mut projection.input, column),
        (Some((_, column)), LogicalPlan::SubqueryAlias(alias)) => (&mut alias.input, column),
        (Some((_, column)), LogicalPlan::Filter(filter)) => (&mut filter.input, column),
        (Some((0, column)), LogicalPlan::Join(join)) => (&mut join.left, column),
        (Some((_, column)), LogicalPlan::Join(join)) => (&mut join.right, column),
        _ => return,
    };
    replace_table(Arc::make_mut(input), &column, table);
}

/// Returns the index of the input from which a node copies a column, and the column there. Other nodes, such as a limit or
/// a window, depend on rows that would be dropped.
fn input_column(plan: &LogicalPlan, column: &Column) -> Option<(usize, Column)> {
    let index = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::Projection(projection) => {
            Some((0, projection.expr.get(index)?.clone().unalias().try_as_col()?.clone()))
        }
        LogicalPlan::SubqueryAlias(alias) => Some((0, alias.input.schema().columns().get(index)?.clone())),
        LogicalPlan::Filter(_) => Some((0, column.clone())),
        LogicalPlan::Join(_) => {
            Some((plan.inputs().iter().position(|input| input.schema().has_column(column))?, column.clone()))
        }
        _ => None,
    }
}
