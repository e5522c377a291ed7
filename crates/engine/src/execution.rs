//! Optimizes a logical plan, and executes it.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};

use crate::analysis::analyze;
use crate::dialect;
use crate::optimizer::may_mix_up_columns;
use crate::plans::contains;
use crate::subplans::QueryPlans;

pub(crate) async fn execute(
    statement: LogicalPlan,
    mut state: SessionState,
) -> Result<SendableRecordBatchStream> {
    let query = match &statement {
        LogicalPlan::Explain(explain) => &explain.plan,
        LogicalPlan::Analyze(analyze) => &analyze.input,
        query => query,
    };
    let plans = QueryPlans::new(analyze(query.clone(), &state)?)?.map(dialect::without_unused_sorts)?;
    if needs_one_partition(&plans)? {
        state.config_mut().options_mut().execution.target_partitions = 1;
    }

    // The pushdown of struct fields can lose a column. The query then reads whole structs.
    let plan = match physical_plan(&statement, &plans, &mut state, true).await {
        Err(error) if matches!(error.find_root(), DataFusionError::SchemaError(..)) => {
            physical_plan(&statement, &plans, &mut state, false).await?
        }
        result => result?,
    };
    execute_stream(plan, state.task_ctx())
}

/// One partition keeps the order of a sorted subquery. It also keeps the record order, which a query without an aggregate,
/// a sort or `DISTINCT` returns.
fn needs_one_partition(plans: &QueryPlans) -> Result<bool> {
    let reorders = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_)))
    };
    let mut has_record_order = true;
    for plan in plans.iter() {
        if dialect::has_sorted_subquery(plan)? {
            return Ok(true);
        }
        has_record_order &= !contains(plan, &reorders)?;
    }
    Ok(has_record_order)
}

async fn physical_plan(
    statement: &LogicalPlan,
    plans: &QueryPlans,
    state: &mut SessionState,
    pushes_fields: bool,
) -> Result<Arc<dyn ExecutionPlan>> {
    let query = plans.optimize(&mut |plan| {
        let options = &mut state.config_mut().options_mut().optimizer;
        options.enable_leaf_expression_pushdown = pushes_fields && !may_mix_up_columns(&plan)?;
        state.optimizer().optimize(plan, state, |_, _| {})
    })?;

    let mut optimized = match statement {
        LogicalPlan::Explain(_) | LogicalPlan::Analyze(_) => {
            statement.clone().map_children(|_| Ok(Transformed::yes(query.clone())))?.data
        }
        _ => query,
    };
    if let LogicalPlan::Explain(explain) = &mut optimized {
        explain.logical_optimization_succeeded = true;
    }
    state.query_planner().create_physical_plan(&optimized, state).await
}
