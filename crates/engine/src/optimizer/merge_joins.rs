//! Replaces hash joins, which cannot spill, with sort-merge joins. `DataFusion`'s setting `prefer_hash_join` has no
//! effect on a plan with one partition, and would also sort a large table to join it with a tiny one.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};

/// A join stays a hash join if one side is known to have at most this many rows.
const HASHED_ROWS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct MergeJoins;

impl PhysicalOptimizerRule for MergeJoins {
    fn name(&self) -> &'static str {
        "merge_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
            // Only a hash join implements the rules of `NOT IN` for NULL.
            if join.null_aware || join.contains_projection() || is_tiny(join.left()) || is_tiny(join.right())
            {
                return Ok(Transformed::no(node));
            }
            let merge: Arc<dyn ExecutionPlan> = Arc::new(SortMergeJoinExec::try_new(
                Arc::clone(join.left()),
                Arc::clone(join.right()),
                join.on().to_vec(),
                join.filter().cloned(),
                *join.join_type(),
                vec![SortOptions::default(); join.on().len()],
                join.null_equality(),
            )?);
            Ok(Transformed::yes(merge))
        })?;
        Ok(rewritten.data)
    }
}

fn is_tiny(plan: &Arc<dyn ExecutionPlan>) -> bool {
    StatisticsContext::new()
        .compute_arc(plan, &StatisticsArgs::new())
        .is_ok_and(|statistics| matches!(statistics.num_rows, Precision::Exact(0..=HASHED_ROWS_MAX)))
}
