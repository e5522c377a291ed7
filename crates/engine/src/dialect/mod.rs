//! Translates `DuckDB`'s SQL dialect for `DataFusion`.
//!
//! Most differences are rewritten in the syntax tree, before `DataFusion` sees it. Type-dependent ones are handled by
//! `expr_planner` during planning, and by `analyzer` afterwards. Differences that would silently change a result have
//! the highest priority.

mod analyzer;
mod comparisons;
mod expr_planner;
mod json_path;
mod macros;
mod names;
mod operators;
mod parameters;
mod parser;
mod regexes;
mod selects;
mod shorthands;
mod temporal;
mod udf;
mod unnest;
mod using;
mod walk;

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::logical_expr::ScalarUDF;
use datafusion::sql::sqlparser::ast::Statement;
use serde_json::value::RawValue;

pub(crate) use crate::dialect::analyzer::DialectRule;
pub(crate) use crate::dialect::expr_planner::planner;
pub(crate) use crate::dialect::macros::macro_names;
use crate::dialect::names::NameResolver;
pub(crate) use crate::dialect::names::{Relation, TableColumns, resolve_relations, unique_name};
pub(crate) use crate::dialect::parser::parse;

/// Returns the functions that translated queries need besides those of `DataFusion`.
pub(crate) fn functions() -> Vec<Arc<ScalarUDF>> {
    expr_planner::functions()
        .into_iter()
        .chain(json_path::functions())
        .chain(regexes::functions())
        .map(Arc::new)
        .collect()
}

/// Facts that translation removes from a statement, but that its plan must still respect.
pub(crate) struct TranslationInfo {
    /// The aliases of the output columns, in their original case.
    pub(crate) aliases: Vec<String>,
    pub(crate) has_sorted_subquery: bool,
}

/// Translates a statement in place. `columns` lists the columns of the tables that it reads.
pub(crate) fn translate(
    statement: &mut Statement,
    columns: TableColumns,
    parameters: Option<&RawValue>,
) -> Result<TranslationInfo> {
    let names = NameResolver::collect(statement, columns.clone())?;
    // `SelectRewriter` must run first, because it names output columns after the original query text.
    let mut selects = selects::SelectRewriter::new(&names);
    walk::walk(statement, &mut selects)?;
    let aliases = if let Statement::Query(query) = statement {
        selects::output_aliases(&query.body)
    } else {
        Vec::new()
    };
    let translated = TranslationInfo { aliases, has_sorted_subquery: selects.has_sorted_subquery };
    // Rebuild the `NameResolver`, because `SelectRewriter` has added aliases to the statement.
    let mut names = NameResolver::collect(statement, columns)?;
    walk::walk(statement, &mut names)?;
    parameters::bind(statement, parameters)?;
    macros::expand(statement)?;
    Ok(translated)
}
