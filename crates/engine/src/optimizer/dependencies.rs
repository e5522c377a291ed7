//! Hides functional dependencies from the rules that would remove sort keys, group keys, `DISTINCT` or joins by them.
//!
//! `DataFusion` derives false ones: after a join, it takes a former group key for a unique key of the next grouping.
//! Streams have no keys, so little is lost. Each rewrite of a node derives them again.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, FunctionalDependencies};
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan, MaterializedCtePlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Removes the dependencies from the output of a plan. A scan of a system table keeps its declared key.
pub(crate) fn hide_dependencies(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if plan.schema().functional_dependencies().is_empty() {
        return Ok(Transformed::no(plan));
    }
    let schema = match &mut plan {
        LogicalPlan::Aggregate(node) => &mut node.schema,
        LogicalPlan::AsOfJoin(node) => &mut node.schema,
        LogicalPlan::Distinct(Distinct::On(node)) => &mut node.schema,
        LogicalPlan::Join(node) => &mut node.schema,
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(node)) => &mut node.schema,
        LogicalPlan::Projection(node) => &mut node.schema,
        LogicalPlan::SubqueryAlias(node) => &mut node.schema,
        LogicalPlan::Union(node) => &mut node.schema,
        LogicalPlan::Unnest(node) => &mut node.schema,
        LogicalPlan::Window(node) => &mut node.schema,
        // The other nodes have the schema of an input.
        _ => return plan.map_children(hide_dependencies),
    };
    *schema =
        Arc::new(DFSchema::clone(schema).with_functional_dependencies(FunctionalDependencies::empty())?);
    Ok(Transformed::yes(plan))
}

/// It must directly precede each rule that reads dependencies.
#[derive(Debug)]
pub(super) struct HideDependencies;

impl OptimizerRule for HideDependencies {
    fn name(&self) -> &'static str {
        "hide_dependencies"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        plan.transform_up_with_subqueries(hide_dependencies)
    }
}

/// Plans `DISTINCT` as a grouping, before `DataFusion`'s rule can remove it.
#[derive(Debug)]
pub(super) struct GroupDistinctRows;

impl OptimizerRule for GroupDistinctRows {
    fn name(&self) -> &'static str {
        "group_distinct_rows"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Distinct(Distinct::All(input)) if !input.schema().fields().is_empty() => {
                let keys = input.schema().columns().into_iter().map(Expr::Column).collect();
                Ok(Transformed::yes(LogicalPlan::Aggregate(Aggregate::try_new(input, keys, Vec::new())?)))
            }
            other => Ok(Transformed::no(other)),
        }
    }
}
