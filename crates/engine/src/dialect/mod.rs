//! SQL as people write it for `DuckDB`.
//!
//! Most differences are removed from the syntax tree, before `DataFusion` sees it. Those that depend on the types of values
//! are removed by `typed` while it plans, and by `analyzer` afterwards. A difference that gives another result without an error comes first.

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

/// What a translation has removed from a statement, and its plan still has to respect.
pub(crate) struct Translated {
    /// The aliases of its results, as they were typed.
    pub(crate) aliases: Vec<String>,
    pub(crate) has_sorted_subquery: bool,
}

/// Translates a statement whose tables have these columns.
pub(crate) fn translate(
    statement: &mut Statement,
    columns: Columns,
    parameters: Option<&RawValue>,
) -> Result<Translated> {
    let names = Names::of(statement, columns.clone())?;
    // Results are named after the query as it was typed, so this step is the first.
    let mut selects = selects::Selects::new(&names);
    walk::walk(statement, &mut selects)?;
    let aliases =
        if let Statement::Query(query) = statement { selects::aliases(&query.body) } else { Vec::new() };
    let translated = Translated { aliases, has_sorted_subquery: selects.has_sorted_subquery };
    // That step has added names.
    let mut names = Names::of(statement, columns)?;
    walk::walk(statement, &mut names)?;
    parameters::fill_in(statement, parameters)?;
    macros::expand(statement).map(|()| translated)
}
