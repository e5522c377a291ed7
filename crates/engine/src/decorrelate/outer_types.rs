//! Gives each outer reference the type that its column will have after coercion. The planner knows only the type in the
//! first branch of a `UNION`, and a subquery would cast the other values to that.

use std::sync::Arc;

use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;

use crate::outer_references::{
    is_correlated, lateral_subquery, map_subquery_plans, replace_outer_values, subquery_of,
};
use crate::plans::has_expr;

/// It must directly precede type coercion.
#[derive(Debug)]
pub(crate) struct SettleOuterTypes;

impl AnalyzerRule for SettleOuterTypes {
    fn name(&self) -> &'static str {
        "settle_outer_types"
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| {
            let holds_correlated =
                |expr: &Expr| subquery_of(expr).map_or(Ok(false), |it| is_correlated(&it.subquery));
            if lateral_subquery(&node).is_none() && !has_expr(&node, &holds_correlated)? {
                return Ok(Transformed::no(node));
            }

            let Some(input) = node.inputs().first().copied().cloned() else {
                return Ok(Transformed::no(node));
            };
            let input = TypeCoercion::new().analyze(input, config)?;
            let settle = |part| match part {
                Expr::OuterReferenceColumn(_, column)
                    if let Ok(field) = input.schema().field_from_column(&column) =>
                {
                    Ok(Transformed::yes(Expr::OuterReferenceColumn(Arc::clone(field), column)))
                }
                other => Ok(Transformed::no(other)),
            };
            let mut settle_all =
                |subquery| replace_outer_values(subquery, &mut |it| Ok(it.transform_up(settle)?.data));
            map_subquery_plans(node, &mut settle_all).map(Transformed::yes)
        })?;
        Ok(rewritten.data)
    }
}
