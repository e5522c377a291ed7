//! Keeps an aggregate with a `FILTER` from getting the result of an aggregate below it. `DataFusion` looks for the partial
//! aggregate of a final one, to compute it from statistics, and goes on looking if that has a `FILTER`.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNode;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};

#[derive(Debug)]
pub(super) struct CheckAggregateStatistics(pub(super) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for CheckAggregateStatistics {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.exists(is_filtered_above_aggregate)? { Ok(plan) } else { self.0.optimize(plan, config) }
    }
}

fn is_filtered_above_aggregate(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let Some(aggregate) = node.downcast_ref::<AggregateExec>() else { return Ok(false) };
    Ok(*aggregate.mode() == AggregateMode::Partial
        && aggregate.filter_expr().iter().any(Option::is_some)
        && aggregate.input().exists(|below| Ok(below.is::<AggregateExec>()))?)
}
