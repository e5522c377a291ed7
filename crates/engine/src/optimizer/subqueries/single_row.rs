//! Turns `IN`, `ANY` and `ALL` over a correlated aggregate without `GROUP BY` into a comparison with a scalar subquery,
//! for which decorrelation restores the row of an empty group.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, binary_expr, lit, when,
};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::optimizer::subqueries::allowed::unsupported;
use crate::optimizer::subqueries::empty_groups::{is_ungrouped_aggregate, keeps_empty_group};

#[derive(Debug)]
pub(in crate::optimizer) struct CompareWithSingleRow;

impl OptimizerRule for CompareWithSingleRow {
    fn name(&self) -> &'static str {
        "compare_with_single_row"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Projection(_)) {
            return Ok(Transformed::no(plan));
        }
        let names = NamePreserver::new(&plan);
        plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(rewrite_comparison)?;
            Ok(rewritten.update_data(|expr| name.restore(expr)))
        })
    }
}

fn rewrite_comparison(original: Expr) -> Result<Transformed<Expr>> {
    let (value, op, subquery, is_all) = match &original {
        // The value would become a reference across two levels, which decorrelation resolves at the wrong one.
        Expr::SetComparison(comparison) if comparison.expr.contains_outer() => {
            return Err(unsupported(
                "an outer column before ANY or ALL",
                "move that condition to the outer query, or write a join",
            ));
        }
        Expr::SetComparison(SetComparison { expr, op, subquery, quantifier }) => {
            (expr, *op, subquery, *quantifier == SetQuantifier::All)
        }
        Expr::InSubquery(InSubquery { expr, negated, subquery }) => {
            (expr, if *negated { Operator::NotEq } else { Operator::Eq }, subquery, *negated)
        }
        _ => return Ok(Transformed::no(original)),
    };
    if subquery.subquery.schema().fields().len() != 1 {
        return Ok(Transformed::no(original));
    }

    let comparison = binary_expr(Expr::clone(value), op, Expr::ScalarSubquery(subquery.clone()));
    if is_ungrouped_aggregate(&subquery.subquery) {
        return Ok(Transformed::yes(comparison));
    }

    let Some(having) = having_that_keeps_empty_group(&subquery.subquery) else {
        return Ok(Transformed::no(original));
    };
    let condition = having.predicate.clone().alias("has_row");
    let has_row = LogicalPlanBuilder::from(Arc::clone(&having.input)).project([condition])?.build()?;
    let has_row = Expr::ScalarSubquery(Subquery { subquery: Arc::new(has_row), ..subquery.clone() });
    when(has_row, comparison).otherwise(lit(is_all)).map(Transformed::yes)
}

fn having_that_keeps_empty_group(plan: &LogicalPlan) -> Option<&Filter> {
    match plan {
        LogicalPlan::Projection(node) => having_that_keeps_empty_group(&node.input),
        LogicalPlan::Filter(having) if !having.predicate.contains_outer() => {
            keeps_empty_group(&having.predicate, &having.input)?.then_some(having)
        }
        _ => None,
    }
}
