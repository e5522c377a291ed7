//! Translates `DuckDB`'s SQL dialect for `DataFusion`.
//!
//! Most differences are rewritten in the syntax tree, before `DataFusion` sees it. Type-dependent ones are handled by
//! `expr_planner` during planning, and by `analyzer` afterwards. Differences that would silently change a result have
//! the highest priority.

mod analyzer;
mod comparisons;
mod grammar;
mod json_path;
mod macros;
mod names;
mod operators;
mod parameters;
mod regexes;
mod selects;
mod shorthands;
mod times;
mod typed;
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
pub(crate) use crate::dialect::grammar::parse;
pub(crate) use crate::dialect::macros::macro_names;
use crate::dialect::names::Names;
pub(crate) use crate::dialect::names::{Columns, Relation, free_name, relations};
pub(crate) use crate::dialect::typed::planner;

/// Returns the functions that translated queries need besides those of `DataFusion`.
pub(crate) fn functions() -> Vec<Arc<ScalarUDF>> {
    typed::functions()
        .into_iter()
        .chain(json_path::functions())
        .chain(regexes::functions())
        .map(Arc::new)
        .collect()
}

/// Facts that translation removes from a statement, but that its plan must still respect.
pub(crate) struct Translated {
    /// The aliases of the output columns, in their original case.
    pub(crate) aliases: Vec<String>,
    pub(crate) has_sorted_subquery: bool,
}

/// Translates a statement in place. `columns` lists the columns of the tables that it reads.
pub(crate) fn translate(
    statement: &mut Statement,
    columns: Columns,
    parameters: Option<&RawValue>,
) -> Result<Translated> {
    let names = Names::of(statement, columns.clone())?;
    // This pass must come first, because output columns are named after the original query text.
    let mut selects = selects::Selects::new(&names);
    walk::walk(statement, &mut selects)?;
    let aliases =
        if let Statement::Query(query) = statement { selects::aliases(&query.body) } else { Vec::new() };
    let translated = Translated { aliases, has_sorted_subquery: selects.has_sorted_subquery };
    // Collect the names again, because the first pass has added aliases.
    let mut names = Names::of(statement, columns)?;
    walk::walk(statement, &mut names)?;
    parameters::fill_in(statement, parameters)?;
    macros::expand(statement)?;
    Ok(translated)
}
