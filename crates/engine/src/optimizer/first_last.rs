//! Gives a faster accumulator to grouped `first_value` and `last_value` with `ORDER BY`. `DISTINCT ON`, `arg_max`,
//! `first` and `last` are all planned as these.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use engine_rows::grouped_first_last;

#[derive(Debug)]
pub(super) struct GroupedFirstLast;

impl OptimizerRule for GroupedFirstLast {
    fn name(&self) -> &'static str {
        "grouped_first_last"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let groups: Vec<_> = aggregate.group_expr.iter().cloned().map(Expr::unalias).collect();
        if groups.is_empty() {
            return Ok(Transformed::no(plan));
        }
        let names = NamePreserver::new(&plan);
        plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(|expr| Ok(rewrite_call(expr, &groups)))?;
            Ok(rewritten.update_data(|expr| name.restore(expr)))
        })
    }
}

fn rewrite_call(mut expr: Expr, groups: &[Expr]) -> Transformed<Expr> {
    let varies = |key: &SortExpr| !groups.contains(&key.expr);
    if let Expr::AggregateFunction(call) = &mut expr
        && call.params.order_by.iter().any(varies)
        && let Some(function) = grouped_first_last(&call.func)
    {
        call.func = Arc::new(function);
        // The order of `DISTINCT ON` begins with its keys, which are the same in all rows of a group.
        call.params.order_by.retain(varies);
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}
