//! Keeps expressions above the filters and inside the `CASE` branches that guard them, as in `b <> 0` for `a / b`.
//!
//! Below a filter that has taken over an earlier projection, an expression would also read the wrong columns.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::CaseExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::projection::remove_unnecessary_projections;

use crate::optimizer::barrier::{BarrierExec, Hidden, barrier};

/// Wraps `DataFusion`'s rule, which first moves parts of join conditions into projections, and then moves projections down.
#[derive(Debug)]
pub(super) struct CheckProjectionPushdown(pub(super) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for CheckProjectionPushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let plan = plan.transform_up(|node| Ok(protect_filter(node)))?.data;
        let plan = if plan.exists(is_join_on_case)? {
            plan.transform_down(remove_unnecessary_projections)?.data
        } else {
            self.0.optimize(plan, config)?
        };
        Ok(plan.transform_up(|node| Ok(unprotect(node)))?.data)
    }
}

fn protect_filter(node: Arc<dyn ExecutionPlan>) -> Transformed<Arc<dyn ExecutionPlan>> {
    if node.is::<FilterExec>() {
        Transformed::yes(barrier(node, Hidden::Nothing))
    } else {
        Transformed::no(node)
    }
}

fn unprotect(node: Arc<dyn ExecutionPlan>) -> Transformed<Arc<dyn ExecutionPlan>> {
    match node.downcast_ref() {
        Some(BarrierExec { input, hidden: Hidden::Nothing, .. }) => Transformed::yes(Arc::clone(input)),
        _ => Transformed::no(node),
    }
}

fn is_join_on_case(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let condition = node.downcast_ref().and_then(NestedLoopJoinExec::filter);
    condition.map_or(Ok(false), |condition| condition.expression().exists(|part| Ok(part.is::<CaseExpr>())))
}
