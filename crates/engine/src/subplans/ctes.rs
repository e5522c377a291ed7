//! Decides which CTEs are materialized. The planner materializes all of them, so that their reads can be counted.

use std::sync::Arc;

use datafusion::common::TableReference;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{
    Expr, LogicalPlan, MaterializedCte, MaterializedCteId, MaterializedCtePlan, Values, exists,
};

use crate::error::rejected;
use crate::outer_references::{
    is_in_scope, lateral_subquery, outer_column, outer_values, scope_of, subquery_of,
};
use crate::plans::contains;
use crate::subplans::{Subplan, changes_with_iteration, needs_materializing, visit_evaluations};

const WRAPPED_BODY: &str = "#cte_body";

/// Wraps the body of a CTE until [`inline_ctes`]. `DataFusion` would inline a body with any outer reference, even that of
/// its own `LATERAL` join, but it does not look into the subqueries of expressions.
pub(crate) fn wrapped_cte_body(body: LogicalPlan) -> Result<LogicalPlan> {
    // `DataFusion` must see where a recursive CTE reads itself.
    if changes_with_iteration(&body)? {
        return Ok(body);
    }
    let schema = Arc::clone(body.schema());
    Ok(LogicalPlan::Values(Values { schema, values: vec![vec![exists(Arc::new(body)).alias(WRAPPED_BODY)]] }))
}

fn wrapped_body_of(node: &LogicalPlan) -> Option<LogicalPlan> {
    let LogicalPlan::Values(Values { values, .. }) = node else { return None };
    let Expr::Alias(alias) = values.first()?.first()? else { return None };
    subquery_of(&alias.expr).filter(|_| alias.name == WRAPPED_BODY).map(|it| LogicalPlan::clone(&it.subquery))
}

/// Inlines each CTE whose reads agree anyway, unless it is among those `requested` by `AS MATERIALIZED`.
pub(crate) fn inline_ctes(plan: LogicalPlan, requested: &[String]) -> Result<LogicalPlan> {
    let unwrapped = plan.transform_up_with_subqueries(|node| {
        Ok(wrapped_body_of(&node).map_or(Transformed::no(node), Transformed::yes))
    })?;
    let plan = inline_dependent_ctes(unwrapped.data)?;

    // From the last CTE to the first, because inlining one multiplies the reads of those before it.
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node else {
            return Ok(Transformed::no(node));
        };
        let mut reads = 0;
        visit_evaluations(&cte.continuation, &mut |node| reads += usize::from(is_read_of(node, cte.id)))?;

        let stays = requested.contains(&cte.name) || needs_materializing(&cte.cte, reads)?;
        if stays { Ok(Transformed::no(node)) } else { with_reads(cte, &cte.cte).map(Transformed::yes) }
    })?;
    Ok(rewritten.data)
}

/// Inlines the CTEs that change with an outer row or an iteration, and so those that read them. Decorrelation makes the
/// copies of a correlated CTE agree.
fn inline_dependent_ctes(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_down_with_subqueries(|mut node| {
        let mut has_changed = false;
        while let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node {
            let values = outer_values(&cte.cte)?;
            if values.is_empty() && !changes_with_iteration(&cte.cte)? {
                break;
            }
            check_shadowing(cte, &values)?;
            node = with_reads(cte, &cte.cte)?;
            has_changed = true;
        }
        Ok(Transformed::new_transformed(node, has_changed))
    })?;
    Ok(rewritten.data)
}

/// Refuses a read below a table that would provide one of the CTE's outer `values` in place of the outer query.
fn check_shadowing(cte: &MaterializedCte, values: &[Expr]) -> Result<()> {
    let reads_cte = |plan: &LogicalPlan| contains(plan, &|node| Ok(is_read_of(node, cte.id)));
    cte.continuation.apply_with_subqueries(|node| {
        let scope = scope_of(node);
        let Some(column) = values.iter().find(|value| is_in_scope(value, &scope)).and_then(outer_column)
        else {
            return Ok(TreeNodeRecursion::Continue);
        };

        let mut is_read = lateral_subquery(node).map_or(Ok(false), |it| reads_cte(&it.subquery))?;
        node.apply_subqueries(|subquery| {
            is_read |= reads_cte(subquery)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if is_read {
            let message = format!(
                "{} uses the outer column {column}, but is read within another table of that name",
                cte.name
            );
            return Err(rejected("0A000", message, "give one of the two tables another alias"));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Replaces the reads of each materialized CTE by those of a subplan.
pub(crate) fn with_cte_subplans(
    plan: LogicalPlan,
    analyze: &dyn Fn(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let rewritten = plan.transform_down_with_subqueries(|mut node| {
        let mut has_changed = false;
        while let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node {
            let plan = analyze(LogicalPlan::clone(&cte.cte))?;
            let subplan = Subplan { is_materialized: true, ..Subplan::new(&cte.name, plan) };
            node = with_reads(cte, &subplan.read_as(TableReference::bare(cte.name.as_str()))?)?;
            has_changed = true;
        }
        Ok(Transformed::new_transformed(node, has_changed))
    })?;
    Ok(rewritten.data)
}

fn is_read_of(node: &LogicalPlan, id: MaterializedCteId) -> bool {
    matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) if scan.id == id)
}

/// Returns the query of a CTE, with `rows` in place of each read.
fn with_reads(cte: &MaterializedCte, rows: &LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = LogicalPlan::clone(&cte.continuation).transform_up_with_subqueries(|node| {
        Ok(if is_read_of(&node, cte.id) { Transformed::yes(rows.clone()) } else { Transformed::no(node) })
    })?;
    Ok(rewritten.data)
}
