//! Replaces `DataFusion`'s table scans with [`ScanExec`], and tells each whether its query may end before it does.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

use crate::optimizer::cached_exprs::is_plain;
use crate::optimizer::few_groups::aggregate_of;
use crate::scan::ScanExec;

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
        Ok(replace(plan, false)?.data)
    }
}

fn replace(
    plan: Arc<dyn ExecutionPlan>,
    is_below_limit: bool,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let may_end_early = is_below_limit || plan.fetch().is_some();
    if let Some(scan) = plan.downcast_ref::<DataSourceExec>().and_then(|it| ScanExec::new(it, may_end_early))
    {
        return Ok(Transformed::yes(Arc::new(scan)));
    }
    // A hash aggregate reads all of its input, whatever limit is above it.
    let may_end_early = match aggregate_of(&plan) {
        Some(aggregate) => aggregate.limit_options().is_some() || (may_end_early && !is_plain(aggregate)),
        None => may_end_early,
    };
    plan.map_children(|child| replace(child, may_end_early))
}
