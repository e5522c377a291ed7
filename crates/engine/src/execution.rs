//! Executes a logical plan, or finds the columns of its result.

use datafusion::arrow::datatypes::Fields;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::SessionContext;

use crate::dialect;
use crate::optimizer::physical_plan;
use crate::session::Session;

pub(crate) async fn execute(
    plan: LogicalPlan,
    context: &SessionContext,
) -> Result<SendableRecordBatchStream> {
    let mut state = context.state();
    if dialect::has_sorted_subquery(&plan)? || needs_record_order(&plan)? {
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    let plan = Session::of(state.config())?.with_string_views(plan)?;
    let plan = physical_plan(&mut state, &plan).await?;
    execute_stream(plan, state.task_ctx())
}

/// Returns whether the plan has no aggregate, sort or `DISTINCT`. Such a query returns rows in record order, so it must
/// run on one partition.
fn needs_record_order(plan: &LogicalPlan) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        let reorders =
            matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_));
        Ok(if reorders { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion != TreeNodeRecursion::Stop)
}

/// Only the analyzer settles the type of a result that mixes types.
pub(crate) fn analyzed_fields(plan: LogicalPlan, context: &SessionContext) -> Result<Fields> {
    let state = context.state_ref();
    let state = state.read();
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    Ok(plan.schema().fields().clone())
}
