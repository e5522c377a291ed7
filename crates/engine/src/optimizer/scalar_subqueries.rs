//! Runs the scalar subqueries of a plan with materialized subplans in turn. `DataFusion` starts all of them at once, but
//! one may read a subplan that needs the value of another. Those of a subplan come before those of its readers.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::materialized_cte::MaterializedCteExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;

#[derive(Debug)]
pub(super) struct SerializeScalarSubqueries;

impl PhysicalOptimizerRule for SerializeScalarSubqueries {
    fn name(&self) -> &'static str {
        "serialize_scalar_subqueries"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            let Some(all) = node.downcast_ref::<ScalarSubqueryExec>() else {
                return Ok(Transformed::no(node));
            };
            if !all.input().exists(|below| Ok(below.is::<MaterializedCteExec>()))? {
                return Ok(Transformed::no(node));
            }

            let mut nested = Arc::clone(all.input());
            for subquery in all.subqueries().iter().rev() {
                nested =
                    Arc::new(ScalarSubqueryExec::new(nested, vec![subquery.clone()], all.results().clone()));
            }
            Ok(Transformed::yes(nested))
        })?;
        Ok(rewritten.data)
    }
}
