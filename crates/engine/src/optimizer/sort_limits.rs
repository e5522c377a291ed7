//! Keeps the limit of a top-k sort above the operators that need all rows in one partition, such as `count(*) OVER ()`.
//!
//! If a merge below such an operator can deliver the sort's order, `DataFusion` removes the sort and gives its limit to
//! that merge. The operator would then see only the first rows.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::Distribution;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

/// Splits such a sort into a limit and a full sort. It must precede `DataFusion`'s rules, of which a late one pushes
/// the limit back into a sort that remains.
#[derive(Debug)]
pub(super) struct SeparateSortLimits;

impl PhysicalOptimizerRule for SeparateSortLimits {
    fn name(&self) -> &'static str {
        "separate_sort_limits"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            if let Some(sort) = node.downcast_ref::<SortExec>()
                && sort.fetch().is_some()
                && sort.input().exists(|node| Ok(keeps_order_of_merged_input(node.as_ref())))?
            {
                let full_sort = Arc::new(SortExec::new(sort.expr().clone(), Arc::clone(sort.input())));
                let limit: Arc<dyn ExecutionPlan> =
                    Arc::new(GlobalLimitExec::new(full_sort, 0, sort.fetch()));
                return Ok(Transformed::yes(limit));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}

fn keeps_order_of_merged_input(plan: &dyn ExecutionPlan) -> bool {
    let distributions = plan.input_distribution_requirements().into_per_child();
    let mut inputs = distributions.into_iter().zip(plan.maintains_input_order());
    inputs.any(|(distribution, keeps_order)| {
        keeps_order && matches!(distribution, Distribution::SinglePartition)
    })
}
