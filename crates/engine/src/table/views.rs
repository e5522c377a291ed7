//! Lets a table give its texts as views where they go straight into groups. A view points into its page or dictionary, so no
//! text is copied.
//!
//! No other step gets views. Sorts, joins and lists would keep the pages, and count them once for each batch.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, LogicalPlan, Projection, SubqueryAlias, TableScanBuilder, cast,
};

use crate::table::DaemonTable;

/// These keep none of their input, or a copy.
const FUNCTIONS: [&str; 5] = ["count", "sum", "avg", "min", "max"];

/// Returns a plan with the same columns and types. It must not have been optimised, because that fits values to the types.
pub(crate) fn with_views(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up(|step| {
        let viewing = if let LogicalPlan::Aggregate(groups) = &step { grouped(groups) } else { None };
        Ok(viewing.map_or(Transformed::no(step), Transformed::yes))
    });
    Ok(rewritten?.data)
}

fn grouped(plain: &Aggregate) -> Option<LogicalPlan> {
    let is_simple = |call: &Expr| matches!(call.clone().unalias(), Expr::AggregateFunction(call) if FUNCTIONS.contains(&call.func.name()));
    if !plain.aggr_expr.iter().all(is_simple)
        || plain.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
    {
        return None;
    }
    let viewing =
        Aggregate::try_new(Arc::new(rows(&plain.input)?), plain.group_expr.clone(), plain.aggr_expr.clone())
            .ok()?;
    let restored = plain.schema.iter().zip(viewing.schema.fields()).map(|((relation, field), own)| {
        let column = Expr::Column(Column::from((relation, field)));
        if own.data_type() == field.data_type() {
            return column;
        }
        cast(column, field.data_type().clone()).alias_qualified(relation.cloned(), field.name())
    });
    Projection::try_new(restored.collect(), Arc::new(LogicalPlan::Aggregate(viewing)))
        .ok()
        .map(LogicalPlan::Projection)
}

/// Returns the same rows with views, if they are those of one table.
fn rows(plan: &LogicalPlan) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Filter(step) => {
            // A subquery would become a join.
            let has_subquery = step.predicate.exists(|part| {
                Ok(matches!(
                    part,
                    Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::SetComparison(_)
                ))
            });
            let input = rows(&step.input).filter(|_| matches!(has_subquery, Ok(false)))?;
            Filter::try_new(step.predicate.clone(), Arc::new(input)).ok().map(LogicalPlan::Filter)
        }
        LogicalPlan::SubqueryAlias(step) => {
            SubqueryAlias::try_new(Arc::new(rows(&step.input)?), step.alias.clone())
                .ok()
                .map(LogicalPlan::SubqueryAlias)
        }
        LogicalPlan::TableScan(scan) if scan.projection.is_none() && scan.filters.is_empty() => {
            let table = source_as_provider(&scan.source).ok()?.downcast_ref::<DaemonTable>()?.clone();
            let table = DaemonTable { schema: Arc::new(Schema::new(viewed(table.schema.fields()))), ..table };
            TableScanBuilder::new(scan.table_name.clone(), provider_as_source(Arc::new(table)))
                .build()
                .ok()
                .map(LogicalPlan::TableScan)
        }
        _ => None,
    }
}

fn viewed(fields: &Fields) -> Fields {
    let own = |field: &FieldRef| {
        Field::clone(field).with_data_type(match field.data_type() {
            DataType::Utf8 => DataType::Utf8View,
            DataType::Struct(inner) => DataType::Struct(viewed(inner)),
            other => other.clone(),
        })
    };
    fields.iter().map(own).collect()
}
