//! `PostgreSQL`'s semantics: each of its forms has its meaning, or is rejected.
//!
//! | stage | modules | job |
//! |---|---|---|
//! | parsing | `parser`, `types`, `names` | the grammar, the names of types, and the names of outputs |
//! | syntax tree | `allowed`, `rewrites`, `rows` | checks the calls, and marks the forms whose meaning depends on types |
//! | planning | `planner`, `overloads`, `casts`, `common_types`, `aggregates`, `set_operations`, `kernel` | numbers, strings and booleans |
//! | all stages | `time`, `json`, `arrays`, `catalog` | the other types, and the system catalog |
//!
//! Each expression has its final type as soon as it is planned, because that decides what an operator around it means.

mod aggregates;
mod allowed;
mod arrays;
mod casts;
pub(super) mod catalog;
mod common_types;
mod json;
mod kernel;
mod names;
mod overloads;
pub(super) mod parameters;
mod parser;
mod planner;
mod recursive_metadata;
mod rewrites;
mod rows;
mod set_operations;
mod time;
mod types;

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use crate::dialect::udf::placeholder;
use crate::dialect::walk::rewrite_exprs;

pub(super) use json::with_whole_row;
pub(crate) use parser::{parse_postgres, tokenize_postgres};
pub(super) use set_operations::plan_set_operation;

/// Adds the functions, planners and rules. They take precedence over those of the common dialect.
pub(super) fn register(builder: &mut SessionStateBuilder) {
    builder.config().get_or_insert_default().options_mut().sql_parser.parse_float_as_decimal = true;
    let placeholders = [planner::CALL, planner::CAST].map(|name| Arc::new(placeholder(name)));
    builder.scalar_functions().get_or_insert_default().extend(placeholders);
    builder.expr_planners().get_or_insert_default().insert(0, Arc::new(planner::PostgresPlanner));
    // Simplification drops some field metadata, such as that of `coalesce`, and this check would reject the plan.
    builder.config().get_or_insert_default().options_mut().execution.skip_physical_aggregate_schema_check =
        true;
    builder.analyzer().get_or_insert_default().rules.push(Arc::new(recursive_metadata::RecursiveMetadata));
    // These come last, so that their planners see an expression first.
    time::register(builder);
    arrays::register(builder);
    json::register(builder);
}

/// Rewrites a statement before the common dialect's macros and operators are expanded.
pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    allowed::check_calls(statement)?;
    // These passes see the statement as it was written, and may expand to any form of `PostgreSQL`.
    rewrite_exprs(statement, aggregates::sort_distinct_strings)?;
    arrays::rewrite(statement)?;
    json::rewrite(statement)?;
    rewrite_exprs(statement, time::rewrite_expr)?;
    rewrites::rewrite(statement)
}
