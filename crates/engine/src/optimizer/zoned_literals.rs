//! Keeps common subexpression elimination from mixing up `TIMESTAMP` and `TIMESTAMPTZ`.
//!
//! `DataFusion` compares timestamp literals without their time zones. Of two expressions that differ only in that, it would
//! compute one, and give its type to both.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// Wraps `DataFusion`'s rule, which gets the whole plan at once.
#[derive(Debug)]
pub(super) struct CheckZonedLiterals(pub(super) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for CheckZonedLiterals {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if has_ambiguous_literal(&plan)? { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}

/// Returns whether two literals of different types are equal.
fn has_ambiguous_literal(plan: &LogicalPlan) -> Result<bool> {
    let mut types = HashMap::new();
    let mut visit = |expr: &Expr| {
        let is_ambiguous = expr.as_literal().is_some_and(|value| {
            let data_type = value.data_type();
            data_type.is_temporal() && *types.entry(value.clone()).or_insert(data_type.clone()) != data_type
        });
        Ok(if is_ambiguous { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    let end = plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut visit)))?;
    Ok(end == TreeNodeRecursion::Stop)
}
