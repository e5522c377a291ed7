//! An analyzer rule that removes field metadata from both terms of a recursive CTE. `DataFusion` rejects a difference
//! between them, and a table's columns can have metadata that the values computed from them lack.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, RecursiveQuery};
use datafusion::optimizer::AnalyzerRule;

use crate::dialect::udf::from_kernel;

#[derive(Debug)]
pub(super) struct RecursiveMetadata;

impl AnalyzerRule for RecursiveMetadata {
    fn name(&self) -> &'static str {
        "recursive_metadata"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(rewrite_node)?.data)
    }
}

fn rewrite_node(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::RecursiveQuery(query) = &mut plan else { return Ok(Transformed::no(plan)) };
    let terms = [&mut query.static_term, &mut query.recursive_term];
    if terms.iter().flat_map(|term| term.schema().fields()).all(|field| field.metadata().is_empty()) {
        return Ok(Transformed::no(plan));
    }
    for term in terms {
        *term = Arc::new(without_metadata(term)?);
    }
    let RecursiveQuery { name, static_term, recursive_term, is_distinct, .. } = query.clone();
    let query = RecursiveQuery::try_new(name, static_term, recursive_term, is_distinct)?;
    Ok(Transformed::yes(LogicalPlan::RecursiveQuery(query)))
}

/// Passes each column through a function, because an alias can only add metadata.
fn without_metadata(term: &Arc<LogicalPlan>) -> Result<LogicalPlan> {
    let columns = term.schema().columns().into_iter().zip(term.schema().fields()).map(|(column, field)| {
        let data_type = field.data_type().clone();
        let identity = from_kernel("without_metadata", [data_type.clone()], data_type, |[values]| {
            Ok(Arc::clone(values))
        });
        identity.call(vec![Expr::Column(column.clone())]).alias_qualified(column.relation, column.name)
    });
    LogicalPlanBuilder::from(Arc::clone(term)).project(columns)?.build()
}
