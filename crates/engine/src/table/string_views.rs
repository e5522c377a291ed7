//! Scans strings as `Utf8View` where they feed directly into an aggregate. A view points into its Parquet page or
//! dictionary, so no string is copied.
//!
//! No other operator gets views. Sorts, joins and list aggregates would retain the pages, and count their memory once
//! for each batch.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Filter, LogicalPlan, Projection, SubqueryAlias, TableScanBuilder, cast,
};

use crate::table::ServerTable;

/// The aggregate functions that keep either nothing or a copy of their input strings, and so do not retain the Parquet
/// pages that a `Utf8View` points into.
const VIEW_SAFE_AGGREGATES: [&str; 5] = ["count", "sum", "avg", "min", "max"];

/// Parts of the names of the aggregate functions that are safe if their value is a number or a time.
const NUMERIC_AGGREGATES: [&str; 4] = ["median", "percentile", "stddev", "var"];

/// Rewrites eligible aggregates to scan string views. The output schema stays the same. The plan must not be optimised
/// yet, because optimisation coerces literals to the column types.
pub(crate) fn with_string_views(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up(|node| {
        if let LogicalPlan::Aggregate(aggregate) = &node
            && let Some(replacement) = rewrite_aggregate(aggregate)
        {
            return Ok(Transformed::yes(replacement));
        }
        Ok(Transformed::no(node))
    })?;
    Ok(rewritten.data)
}

fn is_view_safe(call: &Expr, input: &DFSchema) -> bool {
    let Expr::AggregateFunction(call) = call.clone().unalias() else { return false };
    let name = call.func.name();
    let is_primitive = |value: &Expr| value.get_type(input).is_ok_and(|data_type| data_type.is_primitive());
    // An `ORDER BY` can put a sort below the aggregate.
    VIEW_SAFE_AGGREGATES.contains(&name)
        || (call.params.order_by.is_empty()
            && call.params.args.first().is_some_and(is_primitive)
            && NUMERIC_AGGREGATES.iter().any(|part| name.contains(part)))
}

fn rewrite_aggregate(original: &Aggregate) -> Option<LogicalPlan> {
    if !original.aggr_expr.iter().all(|call| is_view_safe(call, original.input.schema()))
        || original.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
    {
        return None;
    }
    let rewritten = Aggregate::try_new(
        Arc::new(rewrite_input(&original.input)?),
        original.group_expr.clone(),
        original.aggr_expr.clone(),
    )
    .ok()?;
    let restored =
        original.schema.iter().zip(rewritten.schema.fields()).map(|((relation, field), new_field)| {
            let column = Expr::Column(Column::from((relation, field)));
            if new_field.data_type() == field.data_type() {
                return column;
            }
            cast(column, field.data_type().clone()).alias_qualified(relation.cloned(), field.name())
        });
    Projection::try_new(restored.collect(), Arc::new(LogicalPlan::Aggregate(rewritten)))
        .ok()
        .map(LogicalPlan::Projection)
}

/// Returns the plan with string views in its scan, if it only filters or aliases a single table.
fn rewrite_input(plan: &LogicalPlan) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Filter(node) => {
            // A filter with a subquery is not eligible: the optimizer would turn it into a join, and a join would
            // retain the Parquet pages that string views point into.
            let has_subquery = node.predicate.exists(|expr| {
                Ok(matches!(
                    expr,
                    Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::SetComparison(_)
                ))
            });
            if !matches!(has_subquery, Ok(false)) {
                return None;
            }
            let input = rewrite_input(&node.input)?;
            Filter::try_new(node.predicate.clone(), Arc::new(input)).ok().map(LogicalPlan::Filter)
        }
        LogicalPlan::SubqueryAlias(node) => {
            SubqueryAlias::try_new(Arc::new(rewrite_input(&node.input)?), node.alias.clone())
                .ok()
                .map(LogicalPlan::SubqueryAlias)
        }
        LogicalPlan::TableScan(scan) if scan.projection.is_none() && scan.filters.is_empty() => {
            let table = source_as_provider(&scan.source).ok()?.downcast_ref::<ServerTable>()?.clone();
            let table =
                ServerTable { schema: Arc::new(Schema::new(to_view_fields(table.schema.fields()))), ..table };
            TableScanBuilder::new(scan.table_name.clone(), provider_as_source(Arc::new(table)))
                .build()
                .ok()
                .map(LogicalPlan::TableScan)
        }
        _ => None,
    }
}

fn to_view_fields(fields: &Fields) -> Fields {
    let convert = |field: &FieldRef| {
        Field::clone(field).with_data_type(match field.data_type() {
            DataType::Utf8 => DataType::Utf8View,
            DataType::Struct(inner) => DataType::Struct(to_view_fields(inner)),
            other => other.clone(),
        })
    };
    fields.iter().map(convert).collect()
}
