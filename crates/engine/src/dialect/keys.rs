//! Keys for sorting, grouping and joining values that are equal although their bits differ: -0.0 and 0.0, one day and
//! 24 hours, or `1.0` and `1` in JSON.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, ExprSchemable, LogicalPlan, Projection,
};
use engine_rows::postgres::JsonKind;
use engine_rows::query_error;

use crate::dialect::json_path::{json_sort_key, unwrap_json};
use crate::dialect::temporal::{INTERVAL, interval_key};
use crate::dialect::udf::from_kernel;

/// Replaces a value by a key that has the same bits for all equal values.
pub(super) fn normalize(value: &mut Expr, schema: &DFSchema) {
    replace_by_key(value, schema);
    normalize_zeros(value, schema);
}

/// Replaces an interval or a JSON value by its key, from which the value cannot be recovered.
pub(super) fn replace_by_key(value: &mut Expr, schema: &DFSchema) {
    let Ok(data_type) = value.get_type(schema) else { return };
    if let Some(kind) = JsonKind::of(&data_type) {
        *value = json_sort_key(unwrap_json(value.clone().unalias(), kind));
    } else if data_type == INTERVAL {
        *value = interval_key(value.clone().unalias(), &INTERVAL);
    }
}

/// Turns -0.0 into 0.0, in a double or in a list of doubles.
pub(super) fn normalize_zeros(value: &mut Expr, schema: &DFSchema) {
    let Ok(data_type) = value.get_type(schema) else { return };
    let element = if let DataType::List(element) = &data_type { element.data_type() } else { &data_type };
    if element.is_floating() {
        let function = from_kernel("positive_zeros", [data_type.clone()], data_type, |[values]| {
            Ok(normalize_floats(values))
        });
        *value = function.call(vec![value.clone().unalias()]);
    }
}

fn has_key(value: &Expr, schema: &DFSchema) -> bool {
    value.get_type(schema).is_ok_and(|data_type| data_type == INTERVAL || JsonKind::of(&data_type).is_some())
}

/// Makes `GROUP BY`, `DISTINCT` and set operations treat equal values alike. `schema` has the columns of the node's inputs.
/// `DataFusion` does so itself for the zeros of groups and joins, but not for those of a sort.
pub(super) fn merge_equal_keys(plan: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let columns = || schema.columns().into_iter().map(Expr::Column);
    match plan {
        LogicalPlan::Aggregate(aggregate) => group_by_keys(with_keys_in_grouping_calls(aggregate)?),
        LogicalPlan::Distinct(Distinct::All(input)) if columns().any(|column| has_key(&column, schema)) => {
            let mut keys: Vec<_> = columns().collect();
            for key in &mut keys {
                replace_by_key(key, schema);
            }
            let distinct = DistinctOn::try_new(keys, columns().collect(), None, input)?;
            Ok(LogicalPlan::Distinct(Distinct::On(distinct)))
        }
        LogicalPlan::Distinct(Distinct::On(mut distinct)) => {
            let sort_keys = distinct.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
            distinct.on_expr.iter_mut().chain(sort_keys).for_each(|key| normalize(key, schema));
            // `DataFusion` miscounts the columns if a key is repeated.
            for key in std::mem::take(&mut distinct.on_expr) {
                if !distinct.on_expr.contains(&key) {
                    distinct.on_expr.push(key);
                }
            }
            Ok(LogicalPlan::Distinct(Distinct::On(distinct)))
        }
        LogicalPlan::Join(mut join) => {
            for (left, right) in &mut join.on {
                replace_by_key(left, join.left.schema());
                replace_by_key(right, join.right.schema());
            }
            Ok(LogicalPlan::Join(join))
        }
        plan => Ok(plan),
    }
}

/// Spells each argument of `grouping` like its key. `DataFusion` compares them with the aliases that rewrites have added.
fn with_keys_in_grouping_calls(mut aggregate: Aggregate) -> Result<Aggregate> {
    let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
    let bare = |expr: &Expr| expr.clone().unalias_nested().data;
    for output in &mut aggregate.aggr_expr {
        if let Expr::AggregateFunction(mut call) = bare(output)
            && call.func.name() == "grouping"
        {
            for argument in &mut call.params.args {
                if let Some(key) = keys.iter().find(|key| bare(key) == *argument) {
                    argument.clone_from(key);
                }
            }
            let name = output.schema_name().to_string();
            *output = Expr::AggregateFunction(call).alias(name);
        }
    }
    Ok(aggregate)
}

/// Groups intervals and JSON values by their keys. Each group shows one of its values, because a key would turn a month
/// into days.
fn group_by_keys(aggregate: Aggregate) -> Result<LogicalPlan> {
    let input = Arc::clone(aggregate.input.schema());
    if !grouping_set_to_exprlist(&aggregate.group_expr)?.into_iter().any(|key| has_key(key, &input)) {
        return Ok(LogicalPlan::Aggregate(aggregate));
    }

    let Aggregate { input: rows, mut group_expr, mut aggr_expr, schema, .. } = aggregate;
    if group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) {
        if schema.fields().iter().any(|field| JsonKind::of(field.data_type()).is_some()) {
            let message = "ROLLUP, CUBE and GROUPING SETS cannot group by a JSON value";
            return Err(query_error(message, "group by its string value, as in x->>'a'"));
        }
        return Err(query_error(
            "ROLLUP, CUBE and GROUPING SETS cannot group by an interval",
            "group by its seconds, as in epoch(x)",
        ));
    }

    let mut outputs: Vec<_> = schema.columns().into_iter().map(Expr::Column).collect();
    for (position, (key, output)) in group_expr.iter_mut().zip(&mut outputs).enumerate() {
        if has_key(key, &input) {
            let shown = format!("__value_{position}");
            aggr_expr.push(first_value_udaf().call(vec![key.clone().unalias()]).alias(&shown));
            replace_by_key(key, &input);
            *key = key.clone().alias(format!("__key_{position}"));
            let (table, field) = schema.qualified_field(position);
            *output =
                Expr::Column(Column::new_unqualified(shown)).alias_qualified(table.cloned(), field.name());
        }
    }

    let groups = LogicalPlan::Aggregate(Aggregate::try_new(rows, group_expr, aggr_expr)?);
    Projection::try_new(outputs, Arc::new(groups)).map(LogicalPlan::Projection)
}
