//! Makes the copies of a correlated CTE agree: it is evaluated once for all keys, and each copy selects the rows of its key.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};

use crate::decorrelate::Decorrelate;
use crate::decorrelate::domain::Domain;
use crate::decorrelate::per_key::per_key;
use crate::optimizer::RowOrder;
use crate::outer_references::outer_values;
use crate::plans::{columns, filtered, projected};
use crate::subplans::{needs_materializing, repeatable};

pub(super) fn share_repeated_tables(
    mut subquery: LogicalPlan,
    domain: &Domain,
    decorrelate: Decorrelate,
) -> Result<LogicalPlan> {
    while let Some(table) = last_repeated_table(&subquery, domain)? {
        let shared = shared_rows(&table, domain, decorrelate)?;
        let replace =
            |node| Ok(if node == table { Transformed::yes(shared.clone()) } else { Transformed::no(node) });
        subquery = subquery.transform_up_with_subqueries(replace)?.data;
    }
    Ok(subquery)
}

/// Finds a table that occurs twice and whose copies can differ. No other such table is within the last one.
fn last_repeated_table(subquery: &LogicalPlan, domain: &Domain) -> Result<Option<LogicalPlan>> {
    let mut tables = Vec::new();
    subquery.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::SubqueryAlias(_)) {
            tables.push(node.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;

    while let Some(table) = tables.pop() {
        if tables.contains(&table)
            && needs_materializing(&table, 2)?
            && domain.provides(&outer_values(&table)?)
        {
            return Ok(Some(table));
        }
    }
    Ok(None)
}

fn shared_rows(table: &LogicalPlan, domain: &Domain, decorrelate: Decorrelate) -> Result<LogicalPlan> {
    let (plan, order) = match RowOrder::Complete.of(table)? {
        Some(ordered) => (ordered.plan.clone(), ordered.sort_exprs()?),
        None => (table.clone(), Vec::new()),
    };

    let outputs = columns(plan.schema());
    let rows = per_key(plan, domain)?;
    let key = rows.key()?;
    let all = repeatable(
        "correlated_cte",
        decorrelate(projected(rows.plan, [outputs, vec![key.clone()]].concat())?)?,
    )?;

    let mut own = filtered(all, [key.eq(domain.key_of_outer_row())])?;
    if !order.is_empty() {
        own = LogicalPlanBuilder::from(own).sort(order)?.build()?;
    }
    projected(own, columns(table.schema()))
}
