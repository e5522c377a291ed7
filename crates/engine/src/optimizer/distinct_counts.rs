//! Computes `count(DISTINCT x)` by sorting, because the set of one group's values cannot spill. A window numbers the
//! occurrences of each value in each group, and a plain `count` takes only the first.
//!
//! `DataFusion`'s own rewrite into two aggregates is faster, and runs before this one. But it gives up on a second
//! distinct column, a `FILTER`, and most other aggregates in the same `SELECT`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::functions_window::row_number::row_number;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprFunctionExt, ExprSchemable, LogicalPlan, Window, lit, when,
};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::optimizer::input_order::depends_on_input_order;

#[derive(Debug)]
pub(super) struct DistinctCountsBySorting;

impl OptimizerRule for DistinctCountsBySorting {
    fn name(&self) -> &'static str {
        "distinct_counts_by_sorting"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let schema = aggregate.input.schema();
        let groups: Vec<Expr> = aggregate.group_expr.iter().map(|key| key.clone().unalias()).collect();
        if !groups.iter().all(|key| is_partition_key(key, schema))
            || aggregate.aggr_expr.iter().any(depends_on_input_order)
        {
            return Ok(Transformed::no(plan));
        }

        let mut input = Arc::clone(&aggregate.input);
        let mut calls = Vec::new();
        for call in &aggregate.aggr_expr {
            let name = NamePreserver::new_for_projection().save(call);
            let rewritten = call.clone().transform_up(|mut expr| {
                let Expr::AggregateFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
                let Some(value) = counted_value(call, schema)? else { return Ok(Transformed::no(expr)) };
                let mut keys = groups.clone();
                if !keys.contains(&value) {
                    keys.push(value);
                }
                let column = config.alias_generator().next("__occurrence");
                let occurrence = row_number().partition_by(keys).build()?.alias(&column);
                input = Arc::new(LogicalPlan::Window(Window::try_new(vec![occurrence], Arc::clone(&input))?));
                count_only(&mut call.params, Expr::Column(Column::from_name(column)).eq(lit(1_u64)));
                Ok(Transformed::yes(expr))
            })?;
            calls.push(name.restore(rewritten.data));
        }

        if Arc::ptr_eq(&input, &aggregate.input) {
            return Ok(Transformed::no(plan));
        }
        let rewritten = Aggregate::try_new(input, aggregate.group_expr.clone(), calls)?;
        Ok(Transformed::yes(LogicalPlan::Aggregate(rewritten)))
    }
}

/// Returns the argument of a distinct count, as an expression that is NULL in the rows that its `FILTER` rejects.
fn counted_value(call: &AggregateFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let [argument] = call.params.args.as_slice() else { return Ok(None) };
    if call.func.name() != "count" || !call.params.distinct {
        return Ok(None);
    }
    let value = match &call.params.filter {
        Some(filter) => when(Expr::clone(filter), argument.clone()).end()?,
        None => argument.clone(),
    };
    Ok(is_partition_key(&value, schema).then_some(value))
}

/// Returns whether a window's partitions by `key` are exactly the groups by `key`. A sort tells -0.0 from 0.0.
fn is_partition_key(key: &Expr, schema: &DFSchema) -> bool {
    !matches!(key, Expr::GroupingSet(_))
        && !key.is_volatile()
        && key.get_type(schema).is_ok_and(|data_type| !data_type.is_floating() && !data_type.is_nested())
}

fn count_only(count: &mut AggregateFunctionParams, is_first: Expr) {
    count.distinct = false;
    count.filter = Some(Box::new(match count.filter.take() {
        Some(filter) => filter.and(is_first),
        None => is_first,
    }));
}
