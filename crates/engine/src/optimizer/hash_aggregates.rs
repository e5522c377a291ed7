//! Replaces the steps of a plain hash aggregate with one [`GroupExec`].

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, GroupClusteringMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};

use crate::aggregate::GroupExec;
use crate::optimizer::barrier::BarrierExec;

type Plan = Arc<dyn ExecutionPlan>;

/// These depend on the order of their rows, or keep the batches that those are in. So do those that return a list.
const EXCLUDED_FUNCTIONS: [&str; 4] = ["first_value", "last_value", "nth_value", "string_agg"];

/// It must follow all rules that look into an aggregate.
#[derive(Debug)]
pub(super) struct ReplaceHashAggregates;

impl PhysicalOptimizerRule for ReplaceHashAggregates {
    fn name(&self) -> &'static str {
        "replace_hash_aggregates"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(replace(plan, false)?.data)
    }
}

/// `needs_partitioning` says that an operator above may rely on which partition a row is in.
fn replace(plan: Plan, needs_partitioning: bool) -> Result<Transformed<Plan>> {
    if let Some(partial) = first_step(&plan)? {
        let groups: Plan = Arc::new(GroupExec::new(partial, &plan));
        let groups = groups.map_children(|input| replace(input, false))?.data;
        return Ok(Transformed::yes(match plan.output_partitioning() {
            hashed @ Partitioning::Hash(_, 2..) if needs_partitioning => {
                Arc::new(RepartitionExec::try_new(groups, hashed.clone())?)
            }
            _ => groups,
        }));
    }

    let keeps_partitions = plan.is::<BarrierExec>()
        || plan.is::<FilterExec>()
        || plan.is::<LocalLimitExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<SortExec>();
    let ignores_partitions = is_exchange(&plan) || plan.is::<SortPreservingMergeExec>();
    let needs_partitioning = if keeps_partitions { needs_partitioning } else { !ignores_partitions };
    plan.map_children(|input| replace(input, needs_partitioning))
}

fn is_exchange(plan: &Plan) -> bool {
    plan.is::<RepartitionExec>() || plan.is::<CoalescePartitionsExec>()
}

/// Returns the partial aggregate for the last step of an aggregate that can be replaced.
fn first_step(plan: &Plan) -> Result<Option<AggregateExec>> {
    use AggregateMode::{Final, FinalPartitioned, Partial, Single, SinglePartitioned};
    let Some(last) = plan.downcast_ref::<AggregateExec>().filter(|it| is_replaceable(it)) else {
        return Ok(None);
    };
    if plan.output_ordering().is_some() || matches!(plan.output_partitioning(), Partitioning::Range(_)) {
        return Ok(None);
    }

    match last.mode() {
        Final | FinalPartitioned => {
            let mut input = last.input();
            while is_exchange(input)
                && input.fetch().is_none()
                && let Some(below) = input.children().pop()
            {
                input = below;
            }
            Ok(input
                .downcast_ref::<AggregateExec>()
                .filter(|it| *it.mode() == Partial && is_replaceable(it))
                .cloned())
        }
        Single | SinglePartitioned => {
            let keys = last.group_expr().clone();
            let functions = last.aggr_expr().to_vec();
            let filters = last.filter_expr().to_vec();
            AggregateExec::try_new(
                Partial,
                keys,
                functions,
                filters,
                Arc::clone(last.input()),
                last.input_schema(),
            )
            .map(Some)
        }
        _ => Ok(None),
    }
}

fn is_replaceable(aggregate: &AggregateExec) -> bool {
    is_plain(aggregate)
        && !aggregate.group_expr().has_grouping_set()
        && aggregate.dynamic_expressions_produced().is_empty()
        && aggregate.aggr_expr().iter().all(|function| {
            function.order_bys().is_empty()
                && !function.field().data_type().is_nested()
                && !EXCLUDED_FUNCTIONS.contains(&function.fun().name())
        })
}

/// Returns whether the aggregate is a plain hash aggregate, which uses neither a limit nor the order of its input.
pub(super) fn is_plain(aggregate: &AggregateExec) -> bool {
    matches!(aggregate.group_clustering_mode(), GroupClusteringMode::None)
        && aggregate.limit_options().is_none()
}
