//! Replaces a top-k sort with a large limit by a full sort and a limit, because the heap of a top-k is slower then,
//! and cannot spill.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

use crate::table::SMALL_LIMIT_MAX;

/// It must follow `DataFusion`'s rules, which would push the limit back into the sort.
#[derive(Debug)]
pub(super) struct LargeTopKBySorting;

impl PhysicalOptimizerRule for LargeTopKBySorting {
    fn name(&self) -> &'static str {
        "large_top_k_by_sorting"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            if let Some(sort) = node.downcast_ref::<SortExec>()
                && let Some(rows) = sort.fetch().filter(|rows| *rows > SMALL_LIMIT_MAX)
            {
                let limit: Arc<dyn ExecutionPlan> =
                    Arc::new(LocalLimitExec::new(Arc::new(sort.with_fetch(None)), rows));
                return Ok(Transformed::yes(limit));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}
