//! Rewrites of query plans, so that they run in bounded memory, and give the same result if they spill.

mod distinct_counts;
mod field_pushdown;
mod group_estimate;
mod input_order;
mod merge_joins;
mod sort_limits;
mod sorted_lists;
mod top_k;
mod windows;

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::operator_statistics::StatisticsRegistry;
use query_wire::MemoryMode;

pub(crate) use crate::optimizer::field_pushdown::physical_plan;
pub(crate) use crate::optimizer::input_order::InputOrder;

/// Registers the optimizer rules for an engine in this mode.
pub(crate) fn with_rules(builder: SessionStateBuilder, mode: MemoryMode) -> SessionStateBuilder {
    let estimates = StatisticsRegistry::with_providers(vec![Arc::new(group_estimate::GroupEstimate)]);
    let mut builder = builder.with_statistics_registry(estimates);
    let mut physical_rules = PhysicalOptimizer::new().rules;
    physical_rules.insert(0, Arc::new(sort_limits::SeparateSortLimits));
    if mode == MemoryMode::LowMemory {
        builder = builder.with_optimizer_rule(Arc::new(distinct_counts::DistinctCountsBySorting));
        // This rule comes first, so that `DataFusion`'s rules add the sorts that its joins require.
        physical_rules.insert(0, Arc::new(merge_joins::MergeJoins));
        physical_rules.push(Arc::new(top_k::LargeTopKBySorting));
    } else {
        // This rule needs more memory than `DataFusion`'s plan, which can sort its input and finish one group at a time.
        builder = builder.with_optimizer_rule(Arc::new(sorted_lists::SortListsAfterGrouping));
    }
    physical_rules.push(Arc::new(windows::StreamWindows));
    builder
        .with_optimizer_rule(Arc::new(field_pushdown::QualifyJoinKeys))
        .with_physical_optimizer_rules(physical_rules)
}
