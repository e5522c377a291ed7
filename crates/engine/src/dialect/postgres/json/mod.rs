//! `PostgreSQL`'s `json` and `jsonb`.
//!
//! | value | is read as |
//! |---|---|
//! | a table's struct or list | `jsonb` |
//! | the result of a JSON operator, function or cast | its [`JsonKind`](engine_rows::postgres::JsonKind) |
//! | a string, where only JSON has a meaning | `jsonb` |
//!
//! `syntax` turns each form into a call `pg_json('operation', …)`. `planner` replaces those calls, and plans the
//! operators that other types have too. `values` prepares JSON for a comparison or a common result, and `analyzer`
//! for sorts and subqueries. `rows` converts the whole row of a table.

mod analyzer;
mod planner;
mod rows;
mod syntax;
mod values;

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;

use crate::dialect::udf::placeholder;

pub(in crate::dialect) use rows::with_whole_row;
pub(super) use syntax::rewrite;
pub(super) use values::{with_comparison_keys, with_one_json_type};

const PLACEHOLDER: &str = "pg_json";

/// Must follow `arrays::register`, so that a table's list is `jsonb` wherever it can be either.
pub(super) fn register(builder: &mut SessionStateBuilder) {
    builder.scalar_functions().get_or_insert_default().push(Arc::new(placeholder(PLACEHOLDER)));
    builder.expr_planners().get_or_insert_default().insert(0, Arc::new(planner::JsonPlanner));
    builder.analyzer().get_or_insert_default().rules.insert(0, Arc::new(analyzer::JsonComparisons));
}
