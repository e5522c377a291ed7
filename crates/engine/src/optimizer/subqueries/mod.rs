//! Establishes the preconditions of `DataFusion`'s rules for the correlated subqueries that `decorrelate` leaves to them.
//!
//! Those rules move each condition with an outer column to the top of its subquery, where it becomes that of a join.

mod correlation;
mod keys;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::optimizer::subqueries::correlation::{is_correlated, rewrite_correlated};
use crate::outer_references::{as_subquery, lateral_subquery, map_subquery_plans, subquery_of};
use crate::plans::{columns, has_expr, projected};

pub(crate) use crate::optimizer::subqueries::correlation::equality_key;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SubqueryKind {
    /// `EXISTS` or `IN`. `ANY` and `ALL` have become `EXISTS`.
    Predicate,
    Scalar,
    Lateral,
}

/// Wraps `DataFusion`'s rule for one kind of subquery. It is no analyzer rule, because other optimizer rules create and
/// move correlated conditions.
#[derive(Debug)]
pub(super) struct Decorrelate {
    pub(super) rule: Arc<dyn OptimizerRule + Send + Sync>,
    pub(super) kind: SubqueryKind,
}

impl OptimizerRule for Decorrelate {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        match self.kind {
            // The wrapped rule would itself descend into nested subqueries, before they are prepared.
            SubqueryKind::Predicate => Some(ApplyOrder::BottomUp),
            SubqueryKind::Scalar | SubqueryKind::Lateral => self.rule.apply_order(),
        }
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let has_subquery =
            lateral_subquery(&plan).is_some() || has_expr(&plan, &|it| Ok(subquery_of(it).is_some()))?;
        let prepared = match plan {
            _ if !has_subquery => plan,
            _ if self.kind == SubqueryKind::Lateral && lateral_subquery(&plan).is_some() => {
                map_subquery_plans(plan, &mut |subquery| prepare(subquery, config))?
            }
            LogicalPlan::Filter(_) | LogicalPlan::Projection(_) => self.prepare_expressions(plan, config)?,
            other => other,
        };
        let mut rewritten = self.rule.rewrite(prepared, config)?;
        if has_subquery {
            rewritten.data = reveal_aggregates(rewritten.data)?;
        }
        // The rule for `LATERAL` would skip the joins below one that it has rewritten.
        Ok(Transformed { tnr: TreeNodeRecursion::Continue, ..rewritten })
    }
}

impl Decorrelate {
    fn prepare_expressions(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
        let prepare = |mut expr| {
            if let (SubqueryKind::Scalar, Expr::ScalarSubquery(subquery))
            | (
                SubqueryKind::Predicate,
                Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }),
            ) = (self.kind, &mut expr)
            {
                let plan = LogicalPlan::clone(&subquery.subquery);
                subquery.subquery =
                    Arc::new(if self.kind == SubqueryKind::Predicate && !is_correlated(&plan) {
                        prepare_uncorrelated(plan)?
                    } else {
                        prepare(plan, config)?
                    });
            }
            Ok(Transformed::yes(expr))
        };
        Ok(plan.map_expressions(|expr| expr.transform_up(prepare))?.data)
    }
}

/// The subquery keeps its output columns.
fn prepare(subquery: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    if !is_correlated(&subquery) {
        return Ok(subquery);
    }
    let outputs = columns(subquery.schema());
    let plan = keys::with_unique_keys(rewrite_correlated(subquery, &keys::lift_join_conditions)?, config)?;
    let plan = rewrite_correlated(plan, &|node| Ok(node.map_children(hide_aggregates)?.data))?;
    if columns(plan.schema()) == outputs { Ok(plan) } else { projected(plan, outputs) }
}

/// The rule for `IN` gives up on any aggregate that follows one without keys.
fn prepare_uncorrelated(subquery: LogicalPlan) -> Result<LogicalPlan> {
    if !subquery.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(it) if it.group_expr.is_empty())))? {
        return Ok(subquery);
    }
    let outputs = columns(subquery.schema());
    projected(hide_aggregates(subquery)?.data, outputs)
}

/// The rules take an aggregate without outer references for a correlated one, but they skip a `Subquery` node.
fn hide_aggregates(input: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if is_correlated(&input) || !input.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_))))? {
        return Ok(Transformed::no(input));
    }
    Ok(Transformed::yes(LogicalPlan::Subquery(as_subquery(input))))
}

fn reveal_aggregates(plan: LogicalPlan) -> Result<LogicalPlan> {
    let revealed = plan.transform_up(|node| match node {
        LogicalPlan::Subquery(hidden) if !is_correlated(&hidden.subquery) => {
            Ok(Transformed::yes(Arc::unwrap_or_clone(hidden.subquery)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(revealed.data)
}
