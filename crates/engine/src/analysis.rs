//! Settles the types and the meaning of a logical plan. After that, it no longer depends on a dialect.

use datafusion::arrow::datatypes::Fields;
use datafusion::common::Column;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{InvariantLevel, LogicalPlan};

use crate::decorrelate::decorrelate;
use crate::dialect::apply_analyzer_rules;
use crate::error::rejected;
use crate::outer_references::{outer_column, outer_values};
use crate::subplans::with_cte_subplans;

/// `DataFusion`'s own analysis would reject most correlated subqueries before they are rewritten.
pub(crate) fn analyze(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    let plan = with_cte_subplans(plan, &|cte| analyze(cte, state))?;
    let plan = apply_analyzer_rules(plan, state)?;
    if let Some(Column { name, .. }) = outer_values(&plan)?.first().and_then(outer_column) {
        let message =
            format!("a subquery uses {name}, which is neither in GROUP BY nor selected by DISTINCT");
        return Err(rejected(
            "42803",
            message,
            "group or select the rows in a CTE, and use the subquery on its columns",
        ));
    }

    let plan = decorrelate(plan)?;
    plan.check_invariants(InvariantLevel::Executable)?;
    Ok(plan)
}

/// Only the analysis settles the type of a result that mixes types.
pub(crate) fn analyzed_fields(plan: LogicalPlan, state: &SessionState) -> Result<Fields> {
    Ok(analyze(plan, state)?.schema().fields().clone())
}
