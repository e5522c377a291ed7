//! Replaces `DataFusion`'s operators for two kinds of window functions.
//!
//! Those that need their whole partition, such as `sum(x) OVER (PARTITION BY y)`, are streamed. `DataFusion` would
//! collect all partitions in memory first, although they arrive one after another from a sort. Those that depend only
//! on a row's position, such as `row_number` and `lag`, get an operator whose cost does not grow with the partitions.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode, WindowExpr};
use engine_rows::{BatchOperator, PositionWindow, WindowPartitions};

use crate::optimizer::operator::OperatorExec;

/// It must follow `DataFusion`'s rules, which sort and partition the input only for their own operators.
#[derive(Debug)]
pub(super) struct StreamWindows;

impl PhysicalOptimizerRule for StreamWindows {
    fn name(&self) -> &'static str {
        "stream_windows"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            if let Some(window) = node.downcast_ref::<WindowAggExec>() {
                let functions = window.window_expr();
                let operator = WindowPartitions::new(functions.to_vec(), node.schema());
                return Ok(replace(window, window.input(), functions, "WholeWindowExec", operator));
            }
            if let Some(window) = node.downcast_ref::<BoundedWindowAggExec>()
                && window.input_order_mode == InputOrderMode::Sorted
                && let Some(operator) =
                    PositionWindow::new(window.window_expr(), window.input().schema(), node.schema())
            {
                return Ok(replace(
                    window,
                    window.input(),
                    window.window_expr(),
                    "PositionWindowExec",
                    operator,
                ));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}

fn replace(
    window: &dyn ExecutionPlan,
    input: &Arc<dyn ExecutionPlan>,
    functions: &[Arc<dyn WindowExpr>],
    name: &'static str,
    operator: impl BatchOperator + Clone + Sync + 'static,
) -> Transformed<Arc<dyn ExecutionPlan>> {
    let expressions = functions.iter().map(|function| function.all_expressions());
    let expressions = expressions.flat_map(|all| [all.args, all.partition_by_exprs, all.order_by_exprs]);
    Transformed::yes(Arc::new(OperatorExec {
        name,
        details: functions.iter().map(|function| function.name()).collect::<Vec<_>>().join(", "),
        input: Arc::clone(input),
        properties: Arc::clone(window.properties()),
        expressions: expressions.flatten().collect(),
        new_operator: Arc::new(move |_| Box::new(operator.clone())),
    }))
}
