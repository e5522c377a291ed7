//! Small builders and tests for logical plans that are already coerced.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::common::DFSchema;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection};

/// Returns a name for a hidden column or table. It is unique, so it needs no qualifier.
pub(crate) fn hidden_name(prefix: &str) -> String {
    static NAMES: AtomicU64 = AtomicU64::new(0);
    format!("#{prefix}{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

/// Returns the column with a hidden name, with whatever qualifier an alias has given it.
pub(crate) fn hidden_column(plan: &LogicalPlan, name: &str) -> Result<Expr> {
    plan.schema().qualified_field_with_unqualified_name(name).map(Expr::from)
}

pub(crate) fn columns(schema: &DFSchema) -> Vec<Expr> {
    schema.iter().map(Expr::from).collect()
}

/// Gives values the qualifiers, names and metadata of the columns of `schema`, by position.
pub(crate) fn named_like(values: impl IntoIterator<Item = Expr>, schema: &DFSchema) -> Vec<Expr> {
    let named = values.into_iter().zip(schema.iter()).map(|(value, (table, field))| {
        let metadata = Some(FieldMetadata::new_from_field(field)).filter(|metadata| !metadata.is_empty());
        value.alias_qualified_with_metadata(table.cloned(), field.name(), metadata)
    });
    named.collect()
}

pub(crate) fn projected(input: LogicalPlan, outputs: Vec<Expr>) -> Result<LogicalPlan> {
    Projection::try_new(outputs, Arc::new(input)).map(LogicalPlan::Projection)
}

/// Adds columns after those of `input`.
pub(crate) fn extended(input: LogicalPlan, added: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan> {
    let mut outputs = columns(input.schema());
    outputs.extend(added);
    projected(input, outputs)
}

pub(crate) fn filtered(
    input: LogicalPlan,
    conditions: impl IntoIterator<Item = Expr>,
) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(predicate) => Filter::try_new(predicate, Arc::new(input)).map(LogicalPlan::Filter),
        None => Ok(input),
    }
}

/// Returns whether a node of the plan or of its subqueries matches.
pub(crate) fn contains(plan: &LogicalPlan, matches: &dyn Fn(&LogicalPlan) -> Result<bool>) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        Ok(if matches(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}

/// Returns whether a part of the node's own expressions matches.
pub(crate) fn has_expr(node: &LogicalPlan, matches: &dyn Fn(&Expr) -> Result<bool>) -> Result<bool> {
    let recursion = node.apply_expressions(|expr| {
        Ok(if expr.exists(matches)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}

/// Returns whether a plan calls a function such as `random()`.
pub(crate) fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    contains(plan, &|node| has_expr(node, &|expr| Ok(expr.is_volatile_node())))
}
