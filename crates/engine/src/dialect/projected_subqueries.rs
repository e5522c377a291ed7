//! Moves the subqueries that become joins to a projection or a filter, the only nodes in which they are decorrelated.
//! Those are `IN (…)`, `EXISTS`, `ANY`, `ALL` and a correlated subquery.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Distinct, Expr, Join, JoinType, LogicalPlan, Projection, Sort, ident};

use crate::error::rejected;
use crate::outer_references::{
    is_correlated, lateral_subquery, map_named_expressions, outer_column, outer_values, subquery_of,
};
use crate::plans::{columns, extended, filtered, has_expr, hidden_name, projected};

fn needs_join(expr: &Expr) -> Result<bool> {
    match expr {
        Expr::ScalarSubquery(subquery) => is_correlated(&subquery.subquery),
        other => Ok(subquery_of(other).is_some()),
    }
}

/// Gives the operand of an aggregate or a window a name that depends on its subqueries. A plan refers to a call by a name
/// without them, so it could not have two calls that differ only there.
pub(super) fn name_subqueries(operand: &mut Expr) {
    if matches!(operand.exists(needs_join), Ok(true)) {
        let mut hasher = DefaultHasher::new();
        operand.hash(&mut hasher);
        *operand = mem::take(operand).unalias().alias(format!("subquery {:x}", hasher.finish()));
    }
}

pub(super) fn with_projected_subqueries(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| {
        if !has_expr(&node, &needs_join)? {
            return Ok(Transformed::no(node));
        }

        let outputs = columns(node.schema());
        let node = match node {
            LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(Distinct::On(_)) => project_below(node)?,
            LogicalPlan::Join(join) => projected(move_from_join(join)?, outputs)?,
            LogicalPlan::Sort(sort) => projected(project_below(with_outer_columns(sort)?)?, outputs)?,
            LogicalPlan::Window(_) => projected(project_below(node)?.recompute_schema()?, outputs)?,
            other => other,
        };
        Ok(Transformed::yes(node))
    })?;
    Ok(rewritten.data)
}

/// Subqueries, each with the name of the column that stands for it.
#[derive(Default)]
struct Extracted(Vec<(Expr, String)>);

impl Extracted {
    fn column_for(&mut self, subquery: Expr) -> Transformed<Expr> {
        let known = self.0.iter().find(|(other, _)| *other == subquery).map(|(_, name)| name.clone());
        let name = known.unwrap_or_else(|| {
            let name = hidden_name("subquery");
            self.0.push((subquery, name.clone()));
            name
        });
        Transformed::new(ident(name), true, TreeNodeRecursion::Jump)
    }

    fn add_to(&self, input: LogicalPlan) -> Result<LogicalPlan> {
        if self.0.is_empty() {
            return Ok(input);
        }
        extended(input, self.0.iter().map(|(subquery, name)| subquery.clone().alias(name)))
    }
}

fn project_below(node: LogicalPlan) -> Result<LogicalPlan> {
    let mut subqueries = Extracted::default();
    let node = map_named_expressions(node, &mut |expr| {
        expr.transform_down(|part| {
            Ok(if needs_join(&part)? { subqueries.column_for(part) } else { Transformed::no(part) })
        })
    })?;
    Ok(node.map_children(|input| subqueries.add_to(input).map(Transformed::yes))?.data)
}

/// Returns the columns that the subqueries of an expression take from the queries around them.
fn outer_columns(expr: &Expr) -> Result<Vec<Column>> {
    let mut found = Vec::new();
    expr.apply(|part| {
        if let Some(subquery) = subquery_of(part) {
            found.extend(outer_values(&subquery.subquery)?.iter().filter_map(outer_column).cloned());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Selects the columns that only the subqueries of a sort key use.
fn with_outer_columns(mut sort: Sort) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(Projection { expr, input, schema, .. }) = &*sort.input else {
        return Ok(LogicalPlan::Sort(sort));
    };

    // An output can have the name of such a column. A subquery sees only columns with a table, so it keeps that.
    let mut outputs = expr.clone();
    for key in &sort.expr {
        for column in outer_columns(&key.expr)? {
            let is_missing = !schema.has_column(&column) && input.schema().has_column(&column);
            let column = Expr::Column(column);
            if is_missing && !outputs.contains(&column) {
                outputs.push(column);
            }
        }
    }
    sort.input = Arc::new(LogicalPlan::Projection(Projection::try_new(outputs, Arc::clone(input))?));
    Ok(LogicalPlan::Sort(sort))
}

/// The subqueries of an inner join move to a filter above it, and those of another join to the side that they use.
fn move_from_join(mut join: Join) -> Result<LogicalPlan> {
    let conditions = join.filter.take().into_iter().flat_map(split_conjunction_owned);
    if join.join_type == JoinType::Inner {
        let (moved, kept): (Vec<_>, Vec<_>) =
            conditions.partition(|it| matches!(it.exists(needs_join), Ok(true)));
        join.filter = conjunction(kept);
        return filtered(LogicalPlan::Join(join), moved);
    }

    let is_lateral = lateral_subquery(&LogicalPlan::Join(join.clone())).is_some();
    let [mut left, mut right] = [Extracted::default(), Extracted::default()];
    let mut extract = |part: Expr| {
        if !needs_join(&part)? {
            return Ok(Transformed::no(part));
        }
        let columns: Vec<_> =
            outer_columns(&part)?.into_iter().chain(part.column_refs().into_iter().cloned()).collect();
        let uses = |side: &DFSchema| columns.iter().any(|column| side.has_column(column));
        match (uses(join.left.schema()), uses(join.right.schema())) {
            (_, false) => Ok(left.column_for(part)),
            (false, true) if !is_lateral => Ok(right.column_for(part)),
            _ => Err(rejected(
                "0A000",
                "a subquery in the ON of an outer, semi or anti join cannot use both sides",
                "write LEFT JOIN LATERAL (SELECT * FROM … WHERE condition) ON true",
            )),
        }
    };

    let conditions = conditions.map(|condition| Ok(condition.transform_down(&mut extract)?.data));
    let filter = conjunction(conditions.collect::<Result<Vec<_>>>()?);
    let left = Arc::new(left.add_to(LogicalPlan::clone(&join.left))?);
    let right = Arc::new(right.add_to(LogicalPlan::clone(&join.right))?);
    LogicalPlan::Join(Join { left, right, filter, ..join }).recompute_schema()
}
