//! Omits the dynamic filters of hash joins if they are unlikely to reject rows. Such a filter looks up each row of the
//! probe side in the hash table while scanning it, which the join then does again.

use std::sync::Arc;

use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNode;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::CardinalityEffect;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};

/// The name of `DataFusion`'s rule that pushes dynamic filters into scans.
const PUSHDOWN_RULE: &str = "FilterPushdown(Post)";

type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Wraps `DataFusion`'s rule, whose setting applies to all joins of a plan.
#[derive(Debug)]
struct SelectiveJoinFilters(Rule);

pub(super) fn wrap_pushdown(rules: &mut [Rule]) {
    for rule in rules.iter_mut().filter(|rule| rule.name() == PUSHDOWN_RULE) {
        *rule = Arc::new(SelectiveJoinFilters(Arc::clone(rule)));
    }
}

impl PhysicalOptimizerRule for SelectiveJoinFilters {
    fn name(&self) -> &'static str {
        PUSHDOWN_RULE
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut config = config.clone();
        config.optimizer.enable_join_dynamic_filter_pushdown &=
            plan.exists(|node| Ok(node.downcast_ref::<HashJoinExec>().is_some_and(may_be_selective)))?;
        self.0.optimize(plan, &config)
    }
}

/// Sides that scan the same number of rows are almost always a table and a summary of it, which has all its keys.
fn may_be_selective(join: &HashJoinExec) -> bool {
    match (unfiltered_rows(join.left()), unfiltered_rows(join.right())) {
        (Some(build), Some(probe)) => build != probe,
        _ => true,
    }
}

/// Returns the number of rows that a plan scans, if it does no more than project or group all of them.
fn unfiltered_rows(plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    match plan.children().as_slice() {
        [] => match StatisticsContext::new().compute_arc(plan, &StatisticsArgs::new()).ok()?.num_rows {
            Precision::Exact(rows) => Some(rows),
            _ => None,
        },
        [input]
            if plan.downcast_ref::<AggregateExec>().is_some()
                || matches!(plan.cardinality_effect(), CardinalityEffect::Equal) =>
        {
            unfiltered_rows(input)
        }
        _ => None,
    }
}
