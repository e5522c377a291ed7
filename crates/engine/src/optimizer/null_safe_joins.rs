//! Keeps `=` out of the keys of a join on `IS NOT DISTINCT FROM`. NULL matches NULL in all keys of such a join, and
//! `DataFusion` would add an equality that a later pass pushes down from `WHERE` to those keys.

use std::sync::Arc;

use datafusion::common::NullEquality;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// Wraps `DataFusion`'s rule that moves equalities from a join's filter to its keys.
#[derive(Debug)]
pub(super) struct SkipNullSafeJoins(pub(super) Rule);

impl OptimizerRule for SkipNullSafeJoins {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => {
                Ok(Transformed::no(plan))
            }
            _ => self.0.rewrite(plan, config),
        }
    }
}
