//! Replaces a top-k sort with a large limit by a full sort and a limit, if the heap of the top-k would be slower, or if
//! memory is short: the heap cannot spill.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};
use query_wire::MemoryMode;

use crate::table::SMALL_LIMIT_MAX;

/// A row that enters the heap costs about as much as sorting thirty, and a few times the limit enter it. With more input
/// rows than this for each result, the heap is faster, and its threshold lets the scan skip rows.
const SORTED_ROWS_PER_RESULT_MAX: usize = 100;

/// It must follow `DataFusion`'s rules, which would push the limit back into the sort.
#[derive(Debug)]
pub(super) struct LargeTopKBySorting(pub(super) MemoryMode);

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
                && (self.0 == MemoryMode::LowMemory
                    || !has_more_rows(sort.input(), rows.saturating_mul(SORTED_ROWS_PER_RESULT_MAX))?)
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

fn has_more_rows(plan: &Arc<dyn ExecutionPlan>, rows: usize) -> Result<bool> {
    let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new())?;
    Ok(statistics.num_rows.get_value().is_none_or(|estimate| *estimate > rows))
}
