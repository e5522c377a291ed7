//! The plan node that runs an operator of `engine_rows`. It declares no requirements for its input, so it may only be
//! inserted after `DataFusion`'s rules.

use std::fmt;
use std::sync::Arc;

use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots,
};
use engine_rows::BatchOperator;
use futures_util::{TryStreamExt, stream};

/// Creates the operator for one partition of the input.
pub(super) type NewOperator = Arc<dyn Fn(&TaskContext) -> Box<dyn BatchOperator> + Send + Sync>;

#[derive(Clone)]
pub(super) struct OperatorExec {
    pub(super) name: &'static str,
    /// What `EXPLAIN` shows after the name.
    pub(super) details: String,
    pub(super) input: Arc<dyn ExecutionPlan>,
    pub(super) properties: Arc<PlanProperties>,
    /// The expressions that the operator evaluates.
    pub(super) expressions: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) new_operator: NewOperator,
}

impl fmt::Debug for OperatorExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for OperatorExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.details)
    }
}

impl ExecutionPlan for OperatorExec {
    fn name(&self) -> &'static str {
        self.name
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(&self.expressions, visit)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("{} needs an input", self.name))?;
        Ok(Arc::new(OperatorExec { input, ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let operator = (self.new_operator)(&context);
        let input = self.input.execute(partition, context)?;
        let output = stream::try_unfold((Some(input), operator), |(mut input, mut operator)| async move {
            while let Some(mut rows) = input.take() {
                let mut output = operator.pop();
                if output.is_none() {
                    let Some(batch) = rows.try_next().await? else { break };
                    output = operator.push(&batch)?;
                }
                input = Some(rows);
                if let Some(output) = output {
                    return Ok(Some((output, (input, operator))));
                }
            }
            Ok::<_, DataFusionError>(operator.flush()?.map(|output| (output, (None, operator))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), output)))
    }
}
