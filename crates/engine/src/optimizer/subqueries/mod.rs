//! Establishes the preconditions of `DataFusion`'s decorrelation, or rejects the subquery.
//!
//! Decorrelation moves each condition with an outer column to the top of its subquery, where it becomes that of a join.
//! `allowed` checks the operators on that way, `empty_groups` rewrites `HAVING`, and `keys` rewrites the conditions.

mod allowed;
mod correlation;
mod empty_groups;
mod keys;
mod single_row;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, Subquery};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::optimizer::subqueries::allowed::unsupported;
use crate::optimizer::subqueries::correlation::{is_correlated, rewrite_correlated};

pub(super) use crate::optimizer::subqueries::allowed::SubqueryKind;
pub(super) use crate::optimizer::subqueries::single_row::CompareWithSingleRow;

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
            // The wrapped rule would itself descend into nested subqueries, before they are checked.
            SubqueryKind::Predicate => Some(ApplyOrder::BottomUp),
            SubqueryKind::Scalar | SubqueryKind::Lateral => self.rule.apply_order(),
        }
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let prepared = match plan {
            LogicalPlan::Join(join) if self.kind == SubqueryKind::Lateral => {
                self.prepare_join(join, config)?
            }
            LogicalPlan::Filter(_) | LogicalPlan::Projection(_) => self.prepare_expressions(plan, config)?,
            other => other,
        };
        // The rule for `LATERAL` would skip the joins below one that it has rewritten.
        Ok(Transformed { tnr: TreeNodeRecursion::Continue, ..self.rule.rewrite(prepared, config)? })
    }
}

impl Decorrelate {
    fn prepare_expressions(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
        let outer = merge_schema(&plan.inputs());
        let prepare = |mut expr| {
            if let (SubqueryKind::Scalar, Expr::ScalarSubquery(subquery))
            | (
                SubqueryKind::Predicate,
                Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }),
            ) = (self.kind, &mut expr)
            {
                allowed::check_level(&subquery.subquery, &outer)?;
                self.prepare(subquery, config)?;
            }
            Ok(Transformed::yes(expr))
        };
        Ok(plan.map_expressions(|expr| expr.transform_up(prepare))?.data)
    }

    fn prepare_join(&self, mut join: Join, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
        let table =
            if let LogicalPlan::SubqueryAlias(alias) = &*join.right { &alias.input } else { &join.right };
        let LogicalPlan::Subquery(subquery) = &**table else { return Ok(LogicalPlan::Join(join)) };
        let mut subquery = subquery.clone();
        if !is_correlated(&subquery.subquery) {
            return Ok(LogicalPlan::Join(join));
        }

        // The wrapped rule would drop the keys that an earlier pass has extracted.
        if !join.on.is_empty() {
            return Err(unsupported(
                "this form of LATERAL",
                "use the outer row only in WHERE, without LIMIT, or write a plain join",
            ));
        }
        let outer = join.left.schema();
        let inner = subquery.subquery.schema();
        if join
            .filter
            .iter()
            .flat_map(Expr::column_refs)
            .any(|it| outer.has_column(it) && inner.is_column_from_schema(it))
        {
            return Err(unsupported(
                "the same table name inside and in ON",
                "give the inner table another alias",
            ));
        }

        self.prepare(&mut subquery, config)?;
        let table = match Arc::make_mut(&mut join.right) {
            LogicalPlan::SubqueryAlias(alias) => Arc::make_mut(&mut alias.input),
            other => other,
        };
        *table = LogicalPlan::Subquery(subquery);
        Ok(LogicalPlan::Join(join))
    }

    /// The subquery keeps its output columns.
    fn prepare(&self, subquery: &mut Subquery, config: &dyn OptimizerConfig) -> Result<()> {
        if !is_correlated(&subquery.subquery) {
            return Ok(());
        }
        let outputs = subquery.subquery.schema().columns();
        let mut plan = LogicalPlan::clone(&subquery.subquery);
        plan = rewrite_correlated(plan, &keys::lift_join_conditions)?;
        plan = rewrite_correlated(plan, &|node| empty_groups::group_below_having(node, config))?;
        if self.kind == SubqueryKind::Scalar {
            plan = empty_groups::having_as_case(plan, config)?;
        }
        allowed::check(&plan, self.kind)?;
        plan = keys::with_unique_keys(plan, config)?;
        if plan.schema().columns() != outputs {
            plan = LogicalPlanBuilder::from(plan).project(outputs.into_iter().map(Expr::Column))?.build()?;
        }
        subquery.subquery = Arc::new(plan);
        Ok(())
    }
}
