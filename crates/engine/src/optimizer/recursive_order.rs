//! Keeps the rows of a materialized recursive CTE in the order of its iterations, as those of an inlined one are.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::materialized_cte::MaterializedCteExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};

#[derive(Debug)]
pub(super) struct KeepRecursiveOrder;

impl PhysicalOptimizerRule for KeepRecursiveOrder {
    fn name(&self) -> &'static str {
        "keep_recursive_order"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            if node.is::<MaterializedCteExec>()
                && let [body, readers] = node.children()[..]
                && let Some(repartition) = body.downcast_ref::<RepartitionExec>()
                && body.exists(|below| Ok(below.is::<RecursiveQueryExec>()))?
            {
                let children = vec![Arc::clone(repartition.input()), Arc::clone(readers)];
                let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
                return node.replace_children(children, options).map(Transformed::yes);
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}
