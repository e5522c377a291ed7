//! Keeps the `ORDER BY` of a subquery, so that `LIMIT`, `list` or `row_number() OVER ()` see its rows in that order.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use datafusion::physical_expr::Distribution;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::sorts::sort::SortExec;

/// The aggregates whose result does not depend on the order of their input.
const COMMUTATIVE_AGGREGATES: [&str; 5] = ["count", "sum", "avg", "min", "max"];

/// Removes the sorts that only feed an aggregate such as `count(*)` without groups.
pub(crate) fn without_unused_sorts(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_commutative = |call: &Expr| matches!(call.clone().unalias(), Expr::AggregateFunction(call) if COMMUTATIVE_AGGREGATES.contains(&call.func.name()));
    let rewritten = plan.transform_down_with_subqueries(|node| match &node {
        LogicalPlan::Aggregate(aggregate)
            if aggregate.group_expr.is_empty() && aggregate.aggr_expr.iter().all(is_commutative) =>
        {
            node.map_children(without_top_sort)
        }
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(rewritten.data)
}

fn without_top_sort(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
            Ok(Transformed::yes(Arc::unwrap_or_clone(sort.input)))
        }
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.map_children(without_top_sort)
        }
        _ => Ok(Transformed::no(plan)),
    }
}

/// Returns whether a derived table or CTE is sorted. Such a plan must run on one partition to keep that order.
pub(crate) fn has_sorted_subquery(plan: &LogicalPlan) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        let is_found =
            matches!(node, LogicalPlan::SubqueryAlias(_)) && node.exists(|node| Ok(is_sorted(node)))?;
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}

fn is_sorted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.sort_expr.is_some(),
        other => matches!(other, LogicalPlan::Sort(_)),
    }
}

/// Marks the order of each `ORDER BY` as required. `DataFusion` does so only for the outermost one, and removes the
/// others. This rule must run before any other has added a sort. One of `DataFusion`'s rules removes the marks.
#[derive(Debug)]
pub(super) struct RequireSortOrders;

impl PhysicalOptimizerRule for RequireSortOrders {
    fn name(&self) -> &'static str {
        "require_sort_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let marked = plan.transform_up(|node| match node.downcast_ref::<SortExec>() {
            // A sort with a limit is never removed.
            Some(sort) if sort.fetch().is_none() => {
                let order = Some(sort.expr().clone().into());
                let required = OutputRequirementExec::new(node, order, Distribution::SinglePartition, None);
                Ok(Transformed::yes(Arc::new(required) as Arc<dyn ExecutionPlan>))
            }
            _ => Ok(Transformed::no(node)),
        })?;
        Ok(marked.data)
    }
}
