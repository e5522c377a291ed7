//! Keeps a filter above the operators that `DataFusion` would move it past, just because it reads none of their columns.
//!
//! An aggregate without keys has a row even if the filter leaves it no input. `random() < 0.1` must sample groups or
//! elements, and not the rows that they come from.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Wraps `DataFusion`'s rule, which merges adjacent filters and moves them down by one operator.
#[derive(Debug)]
pub(super) struct CheckFilterPushdown(pub(super) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for CheckFilterPushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut input = &plan;
        let mut is_volatile = false;
        while let LogicalPlan::Filter(filter) = input {
            is_volatile |= filter.predicate.is_volatile();
            input = &filter.input;
        }
        let must_stay = match input {
            LogicalPlan::Aggregate(aggregate) => {
                is_volatile || matches!(aggregate.group_expr.as_slice(), [] | [Expr::GroupingSet(_), ..])
            }
            LogicalPlan::Unnest(_) => is_volatile,
            _ => false,
        };
        if must_stay { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}
