//! Finds and replaces the references of a plan to the queries around it.
//!
//! `DataFusion` does not record the level of such a reference. It means the nearest query that has its column.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, Spans};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};

/// Returns a replacement for an outer value, or the value itself.
pub(crate) type Replace<'r> = dyn FnMut(Expr) -> Result<Expr> + 'r;

/// Returns the column of an outer value, which is an outer column or a field of one.
pub(crate) fn outer_column(value: &Expr) -> Option<&Column> {
    match value {
        Expr::OuterReferenceColumn(_, column) => Some(column),
        Expr::ScalarFunction(call) if call.name() == "get_field" => {
            let (parent, names) = call.args.split_first()?;
            outer_column(parent).filter(|_| names.iter().all(|name| name.as_literal().is_some()))
        }
        _ => None,
    }
}

/// Returns the subquery of a `LATERAL` join.
pub(crate) fn lateral_subquery(plan: &LogicalPlan) -> Option<&Subquery> {
    let LogicalPlan::Join(join) = plan else { return None };
    let table = if let LogicalPlan::SubqueryAlias(alias) = &*join.right { &alias.input } else { &join.right };
    if let LogicalPlan::Subquery(subquery) = &**table { Some(subquery) } else { None }
}

/// Returns the subquery that an expression directly holds.
pub(crate) fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(membership) => Some(&membership.subquery),
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

/// Returns the distinct outer values of a plan, including those of its subqueries that refer past it.
pub(crate) fn outer_values(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut values = Vec::new();
    plan.apply(|node| {
        // `own_outer_values` has visited it with its join.
        if matches!(node, LogicalPlan::Subquery(_)) {
            return Ok(TreeNodeRecursion::Jump);
        }
        for value in own_outer_values(node)? {
            if !values.contains(&value) {
                values.push(value);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(values)
}

/// Like [`outer_values`], without those of the node's inputs.
fn own_outer_values(node: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut values = Vec::new();
    node.apply_expressions(|expr| {
        expr.apply(|part| {
            if outer_column(part).is_none() {
                return Ok(TreeNodeRecursion::Continue);
            }
            values.push(part.clone());
            Ok(TreeNodeRecursion::Jump)
        })
    })?;
    values.extend(values_past(node)?);
    Ok(values)
}

/// Returns the outer values of a node's subqueries that the node does not provide.
pub(crate) fn values_past(node: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut subqueries: Vec<_> =
        lateral_subquery(node).map(|it| Arc::clone(&it.subquery)).into_iter().collect();
    node.apply_subqueries(|subquery| {
        if let LogicalPlan::Subquery(subquery) = subquery {
            subqueries.push(Arc::clone(&subquery.subquery));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;

    let scope = scope_of(node);
    let mut values = Vec::new();
    for subquery in subqueries {
        values.extend(outer_values(&subquery)?.into_iter().filter(|value| !is_in_scope(value, &scope)));
    }
    Ok(values)
}

pub(crate) fn is_correlated(plan: &LogicalPlan) -> Result<bool> {
    Ok(!outer_values(plan)?.is_empty())
}

/// Returns the schemas whose columns the subqueries of a node can use.
pub(crate) fn scope_of(node: &LogicalPlan) -> Vec<DFSchemaRef> {
    let mut inputs = node.inputs();
    if lateral_subquery(node).is_some() {
        inputs.truncate(1);
    }
    inputs.into_iter().map(|input| Arc::clone(input.schema())).collect()
}

pub(crate) fn is_in_scope(value: &Expr, scope: &[DFSchemaRef]) -> bool {
    outer_column(value).is_some_and(|column| scope.iter().any(|schema| schema.has_column(column)))
}

/// Replaces what [`outer_values`] returns. All columns keep their names.
pub(crate) fn replace_outer_values(plan: LogicalPlan, replace: &mut Replace<'_>) -> Result<LogicalPlan> {
    let replaced = plan.transform_down(|node| {
        if matches!(node, LogicalPlan::Subquery(_)) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        let node = replace_values_past(node, replace)?;
        replace_in_expressions(node, replace).map(Transformed::yes)
    })?;
    Ok(replaced.data)
}

/// Replaces the outer values in a node's own expressions, but not in their subqueries.
pub(crate) fn replace_in_expressions(node: LogicalPlan, replace: &mut Replace<'_>) -> Result<LogicalPlan> {
    map_named_expressions(node, &mut |expr| {
        expr.transform_down(|part| match outer_column(&part) {
            Some(_) => Ok(Transformed::new(replace(part)?, true, TreeNodeRecursion::Jump)),
            None => Ok(Transformed::no(part)),
        })
    })
}

/// Replaces what [`values_past`] returns.
pub(crate) fn replace_values_past(node: LogicalPlan, replace: &mut Replace<'_>) -> Result<LogicalPlan> {
    let scope = scope_of(&node);
    let mut replace_free = |value| if is_in_scope(&value, &scope) { Ok(value) } else { replace(value) };
    map_subquery_plans(node, &mut |plan| replace_outer_values(plan, &mut replace_free))
}

/// Rewrites the plans of a node's subqueries, including a lateral one.
pub(crate) fn map_subquery_plans(
    node: LogicalPlan,
    rewrite: &mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let mut rewrite_subquery = |subquery| match subquery {
        LogicalPlan::Subquery(subquery) => {
            let plan = rewrite(Arc::unwrap_or_clone(subquery.subquery))?;
            Ok(Transformed::yes(LogicalPlan::Subquery(as_subquery(plan))))
        }
        other => Ok(Transformed::no(other)),
    };

    let is_lateral = lateral_subquery(&node).is_some();
    match node.map_subqueries(&mut rewrite_subquery)?.data {
        LogicalPlan::Join(mut join) if is_lateral => {
            let right = match Arc::unwrap_or_clone(join.right) {
                alias @ LogicalPlan::SubqueryAlias(_) => alias.map_children(rewrite_subquery)?,
                subquery => rewrite_subquery(subquery)?,
            };
            join.right = Arc::new(right.data);
            Ok(LogicalPlan::Join(join))
        }
        other => Ok(other),
    }
}

pub(crate) fn as_subquery(plan: LogicalPlan) -> Subquery {
    let outer_ref_columns = plan.all_out_ref_exprs();
    Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: Spans::new() }
}

/// Rewrites the expressions of a node, whose columns keep their names.
pub(crate) fn map_named_expressions(
    node: LogicalPlan,
    rewrite: &mut dyn FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<LogicalPlan> {
    let names = NamePreserver::new(&node);
    let mut rewrite_named = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten = rewrite(expr)?;
        Ok(Transformed::new_transformed(name.restore(rewritten.data), rewritten.transformed))
    };
    let rewritten = node.map_expressions(|expr| match expr {
        // Each member of a grouping set is an output column.
        Expr::GroupingSet(_) => expr.map_children(&mut rewrite_named),
        _ => rewrite_named(expr),
    })?;
    Ok(rewritten.data)
}
