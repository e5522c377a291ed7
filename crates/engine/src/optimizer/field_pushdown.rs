//! Works around bugs in `DataFusion`'s pushdown of struct fields, which lets a scan read only the fields that a query names.

use std::collections::HashSet;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::normalize_col;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::plans::contains;

/// The pushdown drops a projection whose input has the same set of unqualified names. That is wrong below a node that
/// takes columns by position. Also, `(SELECT b.* FROM t a JOIN t b …)` would get the columns of `a`.
pub(crate) fn may_mix_up_columns(plan: &LogicalPlan) -> Result<bool> {
    contains(plan, &|node| match node {
        LogicalPlan::MaterializedCte(_) | LogicalPlan::RecursiveQuery(_) | LogicalPlan::Union(_) => Ok(true),
        LogicalPlan::SubqueryAlias(_) => contains(node, &|inner| Ok(is_ambiguous_join(inner))),
        _ => Ok(false),
    })
}

fn is_ambiguous_join(plan: &LogicalPlan) -> bool {
    let mut names = HashSet::new();
    plan.inputs().len() > 1 && !plan.schema().fields().iter().all(|field| names.insert(field.name()))
}

/// Qualifies the columns in computed join keys. The pushdown refers to `a.customer.city` without its table. The physical
/// planner would compute `lower(a.customer.city)` under the qualified name, and then look for the unqualified one.
#[derive(Debug)]
pub(super) struct QualifyJoinKeys;

impl OptimizerRule for QualifyJoinKeys {
    fn name(&self) -> &'static str {
        "qualify_join_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(mut join) = plan else { return Ok(Transformed::no(plan)) };
        let mut has_changed = false;
        for (left, right) in &mut join.on {
            for (key, input) in [(left, &join.left), (right, &join.right)] {
                if !matches!(key, Expr::Column(_)) {
                    let qualified = normalize_col(key.clone(), input)?;
                    has_changed |= qualified != *key;
                    *key = qualified;
                }
            }
        }
        Ok(Transformed::new_transformed(LogicalPlan::Join(join), has_changed))
    }
}
