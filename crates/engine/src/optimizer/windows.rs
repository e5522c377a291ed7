//! Streams the window functions that need their whole partition, such as `sum(x) OVER (PARTITION BY y)`. `DataFusion`
//! would collect all partitions in memory first, although they arrive one after another from a sort.

use std::fmt;
use std::sync::Arc;

use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use engine_rows::WindowPartitions;
use futures_util::{TryStreamExt, stream};

/// It must follow `DataFusion`'s rules, which sort and partition the input only for their own operator.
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
            let Some(window) = node.downcast_ref::<WindowAggExec>() else { return Ok(Transformed::no(node)) };
            let streaming: Arc<dyn ExecutionPlan> =
                Arc::new(StreamingWindowExec { input: Arc::clone(window.input()), original: window.clone() });
            Ok(Transformed::yes(streaming))
        })?;
        Ok(rewritten.data)
    }
}

#[derive(Debug)]
struct StreamingWindowExec {
    input: Arc<dyn ExecutionPlan>,
    /// Describes the functions and the output. It is never executed.
    original: WindowAggExec,
}

impl DisplayAs for StreamingWindowExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_as(format, f)
    }
}

impl ExecutionPlan for StreamingWindowExec {
    fn name(&self) -> &'static str {
        "StreamingWindowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.original.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.original.apply_expressions(visit)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("a window needs an input"))?;
        Ok(Arc::new(StreamingWindowExec { input, original: self.original.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context)?;
        let partitions = WindowPartitions::new(self.original.window_expr().to_vec(), self.schema());
        let output = stream::try_unfold(Some((input, partitions)), |state| async move {
            let Some((mut input, mut partitions)) = state else { return Ok::<_, DataFusionError>(None) };
            while let Some(batch) = input.try_next().await? {
                if let Some(output) = partitions.push(&batch)? {
                    return Ok(Some((output, Some((input, partitions)))));
                }
            }
            drop(input);
            Ok(partitions.flush()?.map(|output| (output, None)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), output)))
    }
}
