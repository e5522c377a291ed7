//! Correlated aggregates without `GROUP BY`. They have a row even if no input row matches, which the join that replaces
//! them lacks. Decorrelation restores that row reliably only for a subquery without `HAVING`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{ScalarValue, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, lit, when};
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;

use crate::optimizer::subqueries::correlation::{definition, is_correlated};

/// Returns whether a plan is such an aggregate, or only projects one. It then has exactly one row.
pub(super) fn is_ungrouped_aggregate(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.is_empty() && is_correlated(&aggregate.input)
        }
        LogicalPlan::Projection(node) => is_ungrouped_aggregate(&node.input),
        LogicalPlan::SubqueryAlias(node) => is_ungrouped_aggregate(&node.input),
        _ => false,
    }
}

/// Returns whether the row of an empty group meets a condition, or `None` if that depends on other data.
pub(super) fn keeps_empty_group(condition: &Expr, input: &LogicalPlan) -> Option<bool> {
    if !is_ungrouped_aggregate(input) {
        return None;
    }
    let simplifier = ExprSimplifier::new(SimplifyContext::builder().build());
    let result = simplifier.simplify(for_empty_group(condition.clone(), input).ok()?).ok()?;
    Some(*result.as_literal()? == ScalarValue::Boolean(Some(true)))
}

/// Replaces the columns of `input` and the aggregate calls by their values for an empty group.
fn for_empty_group(expr: Expr, input: &LogicalPlan) -> Result<Expr> {
    let replaced = expr.unalias_nested().data.transform_down(|part| {
        let value = match &part {
            Expr::AggregateFunction(call) => lit(call.func.default_value(&part.get_type(input.schema())?)?),
            Expr::Column(column) => {
                let (definition, below) = definition(column, input)
                    .zip(input.inputs().pop())
                    .ok_or_else(|| internal_datafusion_err!("{column} is not computed from an aggregate"))?;
                for_empty_group(definition, below)?
            }
            _ => return Ok(Transformed::no(part)),
        };
        Ok(Transformed::yes(value))
    })?;
    Ok(replaced.data)
}

/// Groups by a constant below a filter that rejects the empty group. There is then no row to restore.
pub(super) fn group_below_having(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(plan) };
    let rejects = |condition| keeps_empty_group(condition, &filter.input) == Some(false);
    if split_conjunction(&filter.predicate).into_iter().any(rejects) {
        with_group_key(plan, config)
    } else {
        Ok(plan)
    }
}

fn with_group_key(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Aggregate(Aggregate { input, aggr_expr, .. }) => {
            let key = lit(true).alias(config.alias_generator().next("__has_rows"));
            Aggregate::try_new(input, vec![key], aggr_expr).map(LogicalPlan::Aggregate)
        }
        _ => plan
            .map_children(|input| with_group_key(input, config).map(Transformed::yes))?
            .data
            .recompute_schema(),
    }
}

/// Rewrites the scalar subquery `SELECT x … HAVING c` as `SELECT CASE WHEN c THEN x END …`.
pub(super) fn having_as_case(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(projection) = &plan else { return Ok(plan) };
    let [output] = projection.expr.as_slice() else { return Ok(plan) };
    match &*projection.input {
        // The value of an empty group is NULL, with or without its row.
        LogicalPlan::Filter(having)
            if keeps_empty_group(&output.clone().is_null(), &having.input) == Some(true) =>
        {
            with_group_key(plan, config)
        }
        LogicalPlan::Filter(having)
            if !having.predicate.contains_outer() && is_ungrouped_aggregate(&having.input) =>
        {
            let (table, field) = projection.schema.qualified_field(0);
            let value = when(having.predicate.clone(), output.clone().unalias()).end()?;
            let output = value.alias_qualified(table.cloned(), field.name());
            Projection::try_new(vec![output], Arc::clone(&having.input)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Projection(_) if output.clone().unalias().try_as_col().is_some() => plan
            .map_children(|input| having_as_case(input, config).map(Transformed::yes))?
            .data
            .recompute_schema(),
        _ => Ok(plan),
    }
}
