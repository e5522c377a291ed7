//! Decides which CTEs are materialized. The planner materializes all of them, so that their reads can be counted.

use datafusion::common::TableReference;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{LogicalPlan, MaterializedCte, MaterializedCteId, MaterializedCtePlan};

use crate::outer_references::is_correlated;
use crate::subplans::{Subplan, changes_with_iteration, needs_materializing, visit_evaluations};

/// Inlines each CTE whose reads agree anyway, unless it is among those `requested` by `AS MATERIALIZED`.
pub(crate) fn inline_ctes(plan: LogicalPlan, requested: &[String]) -> Result<LogicalPlan> {
    // From the last CTE to the first, because inlining one multiplies the reads of those before it.
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) = &node else {
            return Ok(Transformed::no(node));
        };
        let mut reads = 0;
        visit_evaluations(&cte.continuation, &mut |node| reads += usize::from(is_read_of(node, cte.id)))?;

        // Decorrelation takes care of the copies of a correlated CTE.
        let stays = (requested.contains(&cte.name) || needs_materializing(&cte.cte, reads)?)
            && !is_correlated(&cte.cte)?
            && !changes_with_iteration(&cte.cte)?;
        if stays { Ok(Transformed::no(node)) } else { with_reads(cte, &cte.cte).map(Transformed::yes) }
    })?;
    Ok(rewritten.data)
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
