//! Rewrites of query plans, so that they run in bounded memory, and give the same result if they spill.

mod aggregate_statistics;
mod barrier;
mod dependencies;
mod distinct_counts;
mod dynamic_filters;
mod false_properties;
mod field_pushdown;
mod filter_pushdown;
mod first_last;
mod group_estimate;
mod hash_aggregates;
mod input_order;
mod merge_joins;
mod null_safe_joins;
mod operator;
mod projection_pushdown;
mod recursive_order;
mod rules;
mod scalar_subqueries;
mod scans;
mod shared_percentiles;
mod sort_limits;
mod sorted_lists;
mod subqueries;
mod top_k;
mod top_rows;
mod utc_times;
mod windows;
mod zoned_literals;

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;
use datafusion::physical_plan::operator_statistics::StatisticsRegistry;
use query_wire::MemoryMode;

pub(crate) use crate::optimizer::dependencies::hide_dependencies;
pub(crate) use crate::optimizer::field_pushdown::may_mix_up_columns;
pub(crate) use crate::optimizer::input_order::{
    InputOrder, Ordered, RowOrder, UNORDERED_TABLE, depends_on_input_order,
};
pub(crate) use crate::optimizer::rules::BaseRules;
pub(crate) use crate::optimizer::subqueries::equality_key;

/// Registers the optimizer rules for an engine in this mode.
pub(crate) fn with_rules(
    builder: SessionStateBuilder,
    base: BaseRules,
    mode: MemoryMode,
    uses_vectors: bool,
) -> SessionStateBuilder {
    let estimates = StatisticsRegistry::with_providers(vec![Arc::new(group_estimate::GroupEstimate)]);
    let mut builder = builder.with_statistics_registry(estimates).with_optimizer_rules(base.logical);
    let mut physical_rules = base.physical;
    physical_rules.insert(0, Arc::new(sort_limits::SeparateSortLimits));

    if mode == MemoryMode::LowMemory {
        builder = builder.with_optimizer_rule(Arc::new(distinct_counts::DistinctCountsBySorting));
        // This rule comes first, so that `DataFusion`'s rules add the sorts that its joins require.
        physical_rules.insert(0, Arc::new(merge_joins::MergeJoins));
    } else {
        // This rule needs more memory than `DataFusion`'s plan, which can sort its input and finish one group at a time.
        builder = builder.with_optimizer_rule(Arc::new(sorted_lists::SortListsAfterGrouping));
        // These two trade memory for speed: they hold several rows for each key.
        builder = builder.with_optimizer_rule(Arc::new(first_last::GroupedFirstLast));
        physical_rules.push(Arc::new(top_rows::SortOnlyTopRows));
    }

    physical_rules.push(Arc::new(top_k::LargeTopKBySorting(mode)));
    physical_rules.push(Arc::new(recursive_order::KeepRecursiveOrder));
    physical_rules.push(Arc::new(windows::StreamWindows));
    physical_rules.push(Arc::new(scans::ReplaceScans));
    if mode != MemoryMode::LowMemory && uses_vectors {
        physical_rules.push(Arc::new(hash_aggregates::ReplaceHashAggregates));
    }
    physical_rules.push(Arc::new(scalar_subqueries::SerializeScalarSubqueries));

    builder
        .with_optimizer_rule(Arc::new(shared_percentiles::SharePercentiles))
        .with_optimizer_rule(Arc::new(utc_times::UtcArithmetic))
        .with_optimizer_rule(Arc::new(field_pushdown::QualifyJoinKeys))
        .with_physical_optimizer_rules(physical_rules)
}
