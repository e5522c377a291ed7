//! Makes the plan of a view independent of the session that reads it.

use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::TableReference;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::datetime;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, cast};
use engine_rows::{with_interval_types, with_intervals};

use crate::dialect::from_kernel;
use crate::outer_references::map_named_expressions;
use crate::plans::{columns, has_expr, projected};
use crate::subplans::Subplan;

/// Derives the current date and time from `now()` in the zone of `config`. They are the only functions of `DataFusion`
/// that look up the session's zone after analysis.
pub(super) fn with_fixed_zone(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    let reads_zone = |expr: &Expr| {
        Ok(
            matches!(expr, Expr::ScalarFunction(call) if matches!(call.name(), "current_date" | "current_time")),
        )
    };
    let rewritten = plan.transform_up_with_subqueries(|node| {
        if !has_expr(&node, &reads_zone)? {
            return Ok(Transformed::no(node));
        }
        let schema = Arc::clone(node.schema());
        let replace = |part: Expr| {
            if !reads_zone(&part)? {
                return Ok(Transformed::no(part));
            }
            Ok(Transformed::yes(cast(datetime::now(config).call(Vec::new()), part.get_type(&schema)?)))
        };
        map_named_expressions(node, &mut |expr| expr.transform_up(replace)).map(Transformed::yes)
    })?;
    Ok(rewritten.data)
}

/// Returns a view as the `PostgreSQL` port reads it. The difference of two timestamps is an interval with days there.
pub(super) fn for_postgres(name: &str, view: Subplan) -> Result<Subplan> {
    let rows = view.read_as(TableReference::bare(name))?;
    let convert = |(column, field): (Expr, &FieldRef)| {
        let [from, to] = [field.data_type().clone(), with_interval_types(field.data_type())];
        if from == to {
            return column;
        }
        from_kernel("with_intervals", [from], to, |[values]| with_intervals(values))
            .call(vec![column])
            .alias(field.name())
    };
    let outputs = columns(rows.schema()).into_iter().zip(rows.schema().fields()).map(convert).collect();
    Ok(Subplan::new(name, projected(rows, outputs)?).without_metadata())
}
