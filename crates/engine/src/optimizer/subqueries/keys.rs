//! Gives the inner operands of correlated conditions columns with unique names.
//!
//! Decorrelation drops table names, so it would confuse `a.id` with `b.id`. For `ts::DATE = day`, it would group by `ts`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Expr, Filter, JoinType, LogicalPlan, Projection, ident};
use datafusion::optimizer::OptimizerConfig;

use crate::optimizer::subqueries::correlation::{equality_key, rewrite_correlated};
use crate::plans::filtered;

const KEY_PREFIX: &str = "__correlation_key";

/// Moves the correlated conditions of an inner join to a filter, the only node that decorrelation takes them from.
pub(super) fn lift_join_conditions(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Join(mut join) if join.join_type == JoinType::Inner => {
            let conditions = join.filter.into_iter().flat_map(split_conjunction_owned);
            let (correlated, own): (Vec<_>, Vec<_>) = conditions.partition(Expr::contains_outer);
            join.filter = conjunction(own);
            filtered(LogicalPlan::Join(join), correlated)
        }
        other => Ok(other),
    }
}

/// The result may have the keys as additional columns.
pub(super) fn with_unique_keys(subquery: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    rewrite_correlated(subquery, &|node| match node {
        LogicalPlan::Filter(filter) => project_keys(filter, config),
        LogicalPlan::Projection(Projection { expr, input, .. }) => {
            Projection::try_new(with_keys(expr, &input), input).map(LogicalPlan::Projection)
        }
        // `DISTINCT` in `IN` or `EXISTS` has become such a grouping.
        LogicalPlan::Aggregate(groups) if !groups.group_expr.is_empty() => {
            let keys = with_keys(groups.group_expr, &groups.input);
            Aggregate::try_new(groups.input, keys, groups.aggr_expr).map(LogicalPlan::Aggregate)
        }
        other => Ok(other),
    })
}

fn keys_of(plan: &LogicalPlan) -> impl Iterator<Item = Expr> {
    plan.schema().columns().into_iter().filter(|column| column.name.starts_with(KEY_PREFIX)).map(Expr::Column)
}

/// Passes keys on. Decorrelation would do so too, but does not update the schema of a join above.
fn with_keys(mut outputs: Vec<Expr>, input: &LogicalPlan) -> Vec<Expr> {
    for key in keys_of(input) {
        if !outputs.contains(&key) {
            outputs.push(key);
        }
    }
    outputs
}

fn project_keys(filter: Filter, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let (mut correlated, own): (Vec<_>, Vec<_>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(Expr::contains_outer);
    let mut keys = Vec::new();
    for condition in &mut correlated {
        let rewritten = condition.clone().transform_down(|part| {
            let needs_column = match &part {
                Expr::Column(column) => !column.name.starts_with(KEY_PREFIX),
                computed => equality_key(condition) == Some(computed),
            };
            if !needs_column {
                return Ok(Transformed::no(part));
            }
            let name = config.alias_generator().next(KEY_PREFIX);
            keys.push(part.alias(&name));
            Ok(Transformed::new(ident(name), true, TreeNodeRecursion::Jump))
        })?;
        *condition = rewritten.data;
    }
    if keys.is_empty() {
        return Ok(LogicalPlan::Filter(filter));
    }
    // The other conditions come first, because they may guard a cast in a key.
    let input = filtered(Arc::unwrap_or_clone(filter.input), own)?;
    keys.extend(input.schema().columns().into_iter().map(Expr::Column));
    filtered(LogicalPlan::Projection(Projection::try_new(keys, Arc::new(input))?), correlated)
}
