//! Replaces `DataFusion`'s table scans with [`ScanExec`], and tells each whether its query may end before it does.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;

use crate::optimizer::hash_aggregates::is_plain;
use crate::scan::{Demand, ScanExec};

/// It must follow all rules that look into a scan.
#[derive(Debug)]
pub(super) struct ReplaceScans;

impl PhysicalOptimizerRule for ReplaceScans {
    fn name(&self) -> &'static str {
        "replace_scans"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(replace(plan, Demand::All)?.data)
    }
}

fn replace(plan: Arc<dyn ExecutionPlan>, demand: Demand) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let demand = if plan.fetch().is_some() { Demand::Some } else { demand };
    if let Some(scan) = plan.downcast_ref::<DataSourceExec>().and_then(|it| ScanExec::new(it, demand)) {
        return Ok(Transformed::yes(Arc::new(scan)));
    }
    let demand = demand_of(&plan, demand);
    plan.map_children(|child| replace(child, demand))
}

/// Returns what a node needs of its inputs.
fn demand_of(plan: &Arc<dyn ExecutionPlan>, own: Demand) -> Demand {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        // A hash aggregate reads all of its input, whatever limit is above it.
        let may_end_early =
            aggregate.limit_options().is_some() || (own != Demand::All && !is_plain(aggregate));
        return if may_end_early { Demand::Some } else { Demand::All };
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return match sort.fetch() {
            Some(_)
                if sort.expr().first().options.descending
                    && sort.input().properties().output_ordering().is_none() =>
            {
                Demand::Last
            }
            Some(_) => Demand::Some,
            None => Demand::All,
        };
    }
    let ignores_order =
        plan.is::<FilterExec>() || plan.is::<ProjectionExec>() || plan.is::<RepartitionExec>();
    if own == Demand::Last && !ignores_order { Demand::Some } else { own }
}
