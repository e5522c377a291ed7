//! Computes a grouped `list` or `string_agg` with an `ORDER BY` in two steps: each group collects its values and their
//! sort keys in any order, and a function then sorts them. `DataFusion` has no vectorised accumulator for the ordered
//! call, which is slow with many groups, and it rejects calls of `string_agg` with different orders.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::functions::core::r#struct;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, ScalarUDF};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use engine_rows::sorted_values_function;

#[derive(Debug)]
pub(super) struct SortListsAfterGrouping;

impl OptimizerRule for SortListsAfterGrouping {
    fn name(&self) -> &'static str {
        "sort_lists_after_grouping"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        // Without groups, sorting the input is as fast, but serves only one order.
        if matches!(aggregate.group_expr.as_slice(), [Expr::GroupingSet(_), ..])
            || (aggregate.group_expr.is_empty() && !has_several_orders(&aggregate.aggr_expr))
        {
            return Ok(Transformed::no(plan));
        }
        let mut calls = aggregate.aggr_expr.clone();
        let mut outputs: Vec<_> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
        for (position, call) in (aggregate.group_expr.len()..).zip(&mut calls) {
            if let Some((collect, sort)) = split_call(call, aggregate.input.schema())
                && let Some(output) = outputs.get_mut(position)
            {
                let column = config.alias_generator().next("__unsorted");
                *call = collect.alias(&column);
                let (table, field) = aggregate.schema.qualified_field(position);
                let sorted = sort.call(vec![Expr::Column(Column::from_name(column))]);
                *output = sorted.alias_qualified(table.cloned(), field.name());
            }
        }
        if calls == aggregate.aggr_expr {
            return Ok(Transformed::no(plan));
        }
        let groups = Aggregate::try_new(Arc::clone(&aggregate.input), aggregate.group_expr.clone(), calls)?;
        let projection = Projection::try_new(outputs, Arc::new(LogicalPlan::Aggregate(groups)))?;
        Ok(Transformed::yes(LogicalPlan::Projection(projection)))
    }
}

fn has_several_orders(calls: &[Expr]) -> bool {
    let mut orders = calls.iter().filter_map(|call| match call.clone().unalias_nested().data {
        Expr::AggregateFunction(call) if !call.params.order_by.is_empty() => Some(call.params.order_by),
        _ => None,
    });
    orders.next().is_some_and(|first| orders.any(|order| order != first))
}

/// Splits an ordered call into an aggregate that collects, and a function that sorts.
fn split_call(call: &Expr, schema: &DFSchema) -> Option<(Expr, ScalarUDF)> {
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias_nested().data
    else {
        return None;
    };
    if params.order_by.is_empty() || params.distinct || params.null_treatment.is_some() {
        return None;
    }
    let (value, separator) = match (func.name(), params.args.as_slice()) {
        ("array_agg", [value]) => (value, None),
        ("string_agg", [value, separator]) => {
            (value, Some(separator.as_literal()?.try_as_str()??.to_owned()))
        }
        _ => return None,
    };
    let keys = params.order_by.iter();
    let order = keys.clone().map(|key| SortOptions::new(!key.asc, key.nulls_first)).collect();
    let fields: Vec<_> = [value].into_iter().chain(keys.map(|key| &key.expr)).cloned().collect();
    if fields.iter().any(|field| field.get_type(schema).is_ok_and(|data_type| data_type.is_null())) {
        return None;
    }
    let sort = sorted_values_function(value.get_type(schema).ok()?, order, separator);
    let entry = r#struct().call(fields);
    let collect =
        AggregateFunction::new_udf(array_agg_udaf(), vec![entry], false, params.filter, Vec::new(), None);
    Some((Expr::AggregateFunction(collect), sort))
}
