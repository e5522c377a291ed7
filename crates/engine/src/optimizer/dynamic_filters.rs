//! Decides which dynamic filters are pushed into scans.
//!
//! The filter of a hash join is omitted if it is unlikely to reject rows. It looks up each row of the probe side in the
//! hash table while scanning it, which the join then does again.
//!
//! The filter of a top-k sort is omitted if one key contains another, as in `ORDER BY a + b, b`. `DataFusion` translates
//! the keys to the scan's columns from the leaves up. After it has replaced `b`, it no longer recognizes `a + b`, and `a`
//! would refer to another column. The keys of a join are always plain columns.
//!
//! Both are omitted for a key that is a list or a struct. Its bounds and its comparisons put NULL members at opposite ends.

use std::sync::Arc;

use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNode;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::CardinalityEffect;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};

type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Wraps `DataFusion`'s rule, whose setting applies to all joins or sorts of a plan.
#[derive(Debug)]
pub(super) struct SelectDynamicFilters(pub(super) Rule);

impl PhysicalOptimizerRule for SelectDynamicFilters {
    fn name(&self) -> &str {
        self.0.name()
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
        config.optimizer.enable_topk_dynamic_filter_pushdown &= !plan
            .exists(|node| node.downcast_ref::<SortExec>().map_or(Ok(false), is_top_k_with_nested_keys))?;
        if plan.exists(has_list_or_struct_key)? {
            config.optimizer.enable_join_dynamic_filter_pushdown = false;
            config.optimizer.enable_topk_dynamic_filter_pushdown = false;
        }
        self.0.optimize(plan, &config)
    }
}

fn has_list_or_struct_key(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let (keys, input): (Vec<_>, _) = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        (join.on().iter().map(|(key, _)| key).collect(), join.left())
    } else if let Some(sort) = node.downcast_ref::<SortExec>() {
        (sort.expr().iter().map(|key| &key.expr).collect(), sort.input())
    } else {
        return Ok(false);
    };
    for key in keys {
        if key.data_type(&input.schema())?.is_nested() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_top_k_with_nested_keys(sort: &SortExec) -> Result<bool> {
    if sort.fetch().is_none() {
        return Ok(false);
    }
    let keys = sort.expr();
    for operand in keys.iter().flat_map(|key| key.expr.children()) {
        if operand.exists(|part| Ok(keys.iter().any(|key| key.expr.eq(part))))? {
            return Ok(true);
        }
    }
    Ok(false)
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
