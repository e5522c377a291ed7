//! Subqueries in a group key or an aggregate's argument. `DataFusion` turns `IN (…)`, `EXISTS` and a correlated subquery
//! into a join only in a projection or a filter, so they are computed in a projection below the grouping.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident};

fn needs_join(expr: &Expr) -> bool {
    match expr {
        Expr::InSubquery(_) | Expr::Exists(_) | Expr::SetComparison(_) => true,
        Expr::ScalarSubquery(subquery) => !subquery.outer_ref_columns.is_empty(),
        _ => false,
    }
}

/// Gives an aggregate's argument or filter a name that depends on its subqueries. A plan refers to a call by a name
/// without them, so it could not have two calls that differ only there.
pub(super) fn name_subqueries(operand: &mut Expr) {
    if matches!(operand.exists(|expr| Ok(needs_join(expr))), Ok(true)) {
        let mut hasher = DefaultHasher::new();
        operand.hash(&mut hasher);
        *operand = mem::take(operand).unalias().alias(format!("subquery {:x}", hasher.finish()));
    }
}

pub(super) fn with_projected_subqueries(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Aggregate(_) => project_below(node),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(rewritten.data)
}

fn project_below(aggregate: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut subqueries = Vec::new();
    let names = NamePreserver::new(&aggregate);
    let mut rewrite = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_down(|part| Ok(extract(part, &mut subqueries)))?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    };
    let rewritten = aggregate.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(&mut rewrite),
        _ => rewrite(expr),
    })?;
    if subqueries.is_empty() {
        return Ok(rewritten);
    }
    rewritten.data.map_children(|input| {
        let columns = input.schema().columns().into_iter().map(Expr::Column);
        let computed = subqueries.drain(..).enumerate().map(|(index, subquery)| subquery.alias(label(index)));
        LogicalPlanBuilder::from(input).project(columns.chain(computed))?.build().map(Transformed::yes)
    })
}

/// Moves a subquery to `subqueries`, and returns the column that stands for it.
fn extract(expr: Expr, subqueries: &mut Vec<Expr>) -> Transformed<Expr> {
    if !needs_join(&expr) {
        return Transformed::no(expr);
    }
    let index = subqueries.iter().position(|known| *known == expr).unwrap_or_else(|| {
        subqueries.push(expr);
        subqueries.len() - 1
    });
    Transformed::new(ident(label(index)), true, TreeNodeRecursion::Jump)
}

fn label(index: usize) -> String {
    format!("#subquery{index}")
}
