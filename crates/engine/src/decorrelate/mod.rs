//! Turns correlated subqueries into joins, by the method of Neumann and Kemper's "Unnesting Arbitrary Queries" (2015).
//!
//! A subquery is evaluated once for all distinct outer values, its *domain*, and its rows are joined back by their key.
//! The outermost subquery comes first. After that, those within it refer only to the query directly around them.
//!
//! | module | job |
//! |---|---|
//! | `simple` | finds the subqueries that are left to `DataFusion` |
//! | `domain` | the distinct outer values, and their key |
//! | `per_key` | evaluates a subquery for all keys |
//! | `repeated_tables` | makes the copies of a correlated CTE agree |
//! | `outer_rows` | joins the results with the outer rows |
//! | `outer_types` | settles the types of outer values, before coercion |
//!
//! All of this but `outer_types` follows type coercion, so each expression must be built with its exact types.

mod domain;
mod outer_rows;
mod outer_types;
mod per_key;
mod repeated_tables;
mod simple;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, MaterializedCte, MaterializedCteId,
    MaterializedCtePlan, MaterializedCteScan, Projection,
};

use crate::decorrelate::outer_rows::OuterRows;
use crate::decorrelate::simple::{lateral_needs_domain, needs_domain};
use crate::error::rejected;
use crate::optimizer::RowOrder;
use crate::outer_references::{
    as_subquery, is_correlated, lateral_subquery, map_named_expressions, map_subquery_plans, subquery_of,
};
use crate::plans::{columns, filtered, has_expr, hidden_name, is_volatile, named_like, projected};
use crate::subplans::{ITERATION_ROWS, changes_with_iteration, repeatable_in_optimizer};

pub(crate) use crate::decorrelate::outer_types::SettleOuterTypes;

type Decorrelate = fn(LogicalPlan) -> Result<LogicalPlan>;

/// Rewrites an analyzed plan, so that only simple correlated subqueries remain.
pub(crate) fn decorrelate(plan: LogicalPlan) -> Result<LogicalPlan> {
    // A lateral subquery is rewritten with its join.
    let skip_lateral = |node: LogicalPlan| {
        let is_lateral = matches!(node, LogicalPlan::Subquery(_));
        Ok(Transformed::new(
            node,
            false,
            if is_lateral { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue },
        ))
    };
    Ok(plan.transform_down_up(skip_lateral, rewrite_node)?.data)
}

fn rewrite_node(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if lateral_subquery(&node).is_none() && !has_expr(&node, &|expr| Ok(subquery_of(expr).is_some()))? {
        return Ok(Transformed::no(node));
    }

    let node = with_finished_subqueries(node)?;
    let rewritten = match node {
        LogicalPlan::Join(_) => rewrite_join(node)?,
        _ if !has_expr(&node, &needs_domain)? => node,
        LogicalPlan::Filter(filter) => rewrite_filter(filter)?,
        LogicalPlan::Projection(projection) => rewrite_projection(projection)?,
        _ => {
            return Err(rejected(
                "0A000",
                "a subquery that uses the outer row is not supported in VALUES, LIMIT or the condition of an ASOF JOIN",
                "select its value in a CTE, and use that column",
            ));
        }
    };
    Ok(Transformed::yes(rewritten))
}

/// Rewrites what is within the subqueries that need no domain themselves.
fn with_finished_subqueries(node: LogicalPlan) -> Result<LogicalPlan> {
    map_named_expressions(node, &mut |expr| {
        expr.transform_up(|mut part| {
            if needs_domain(&part)? {
                return Ok(Transformed::no(part));
            }
            let (subquery, is_copied) = match &mut part {
                Expr::Exists(exists) => (&mut exists.subquery, false),
                Expr::InSubquery(membership) => (&mut membership.subquery, false),
                Expr::ScalarSubquery(subquery) => (subquery, false),
                Expr::SetComparison(comparison) => (&mut comparison.subquery, true),
                _ => return Ok(Transformed::no(part)),
            };

            let mut plan = decorrelate(LogicalPlan::clone(&subquery.subquery))?;
            // `DataFusion` would take the references of a lateral join for those of the subquery.
            let has_lateral_join = !plan.all_out_ref_exprs().is_empty();
            if (is_copied || has_lateral_join) && !is_correlated(&plan)? {
                plan = repeatable_in_optimizer("subquery", plan)?;
            }
            *subquery = as_subquery(plan);
            Ok(Transformed::yes(part))
        })
    })
}

/// The other conditions come first, so that the domain is small, and has no value that they guard against.
fn rewrite_filter(filter: Filter) -> Result<LogicalPlan> {
    let mut dependent = Vec::new();
    let mut others = Vec::new();
    for condition in split_conjunction_owned(filter.predicate) {
        if condition.exists(needs_domain)? { dependent.push(condition) } else { others.push(condition) }
    }

    let rows = filtered(Arc::unwrap_or_clone(filter.input), others)?;
    let outputs = columns(rows.schema());
    with_subquery_results(rows, &dependent, &outputs)
}

fn rewrite_projection(projection: Projection) -> Result<LogicalPlan> {
    let outputs = named_like(projection.expr.into_iter().map(Expr::unalias), &projection.schema);
    with_subquery_results(Arc::unwrap_or_clone(projection.input), &[], &outputs)
}

/// Filters and projects `rows` by expressions with subqueries. The rows of a sorted subquery keep their order.
fn with_subquery_results(rows: LogicalPlan, conditions: &[Expr], outputs: &[Expr]) -> Result<LogicalPlan> {
    let (rows, order) = match RowOrder::Known.of(&rows)? {
        Some(sorted) if sorted.is_explicit => (sorted.plan.clone(), sorted.sort_exprs()?),
        _ => (rows, Vec::new()),
    };
    let is_volatile_subquery =
        |part: &Expr| subquery_of(part).map_or(Ok(false), |it| is_volatile(&it.subquery));
    let mut has_volatile_subquery = false;
    for expr in conditions.iter().chain(outputs) {
        has_volatile_subquery |= expr.exists(is_volatile_subquery)?;
    }

    within_iteration(rows, &|rows| {
        let mut outer = OuterRows::new(rows, has_volatile_subquery, decorrelate)?;
        let mut rewrite = |exprs: &[Expr]| -> Result<Vec<Expr>> {
            exprs.iter().map(|expr| Ok(outer.rewrite(expr.clone(), None)?.data)).collect()
        };
        let conditions = rewrite(conditions)?;
        let outputs = rewrite(outputs)?;

        let mut plan = filtered(outer.joined, conditions)?;
        if !order.is_empty() {
            plan = LogicalPlanBuilder::from(plan).sort(order.clone())?.build()?;
        }
        projected(plan, outputs)
    })
}

fn rewrite_join(node: LogicalPlan) -> Result<LogicalPlan> {
    let (Some(subquery), LogicalPlan::Join(join)) = (lateral_subquery(&node), &node) else { return Ok(node) };
    let subquery = &subquery.subquery;
    if !lateral_needs_domain(join, subquery)? {
        return map_subquery_plans(node, &mut decorrelate);
    }

    let Join { left, right, filter, join_type, schema, .. } = join;
    within_iteration(LogicalPlan::clone(left), &|rows| {
        let outer = OuterRows::new(rows, is_volatile(subquery)?, decorrelate)?;
        projected(outer.join_lateral(subquery, right, *join_type, filter.clone())?, columns(schema))
    })
}

/// Calls `build` with `rows`, which it may read twice. A recursive CTE can read its previous iteration only once, so such
/// rows are materialized in each iteration.
fn within_iteration(
    rows: LogicalPlan,
    build: &dyn Fn(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    if !changes_with_iteration(&rows)? {
        return build(rows);
    }
    let id = MaterializedCteId::next();
    let name = format!("{ITERATION_ROWS}{}", hidden_name(""));
    let scan = MaterializedCteScan::new(id, &name, Arc::clone(rows.schema()));
    let readers = build(LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)))?;
    let cte = MaterializedCte::try_new(id, name, Arc::new(rows), Arc::new(readers))?;
    Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)))
}
