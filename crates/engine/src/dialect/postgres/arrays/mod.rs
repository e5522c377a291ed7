//! `PostgreSQL`'s arrays, with one dimension. They are Arrow lists.
//!
//! `syntax` expands constant arrays, and turns each form that depends on types into a call `pg_array('operation', …)`.
//! `planner` replaces those calls, and plans operators and subscripts.

mod planner;
mod syntax;
mod types;

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;

use crate::dialect::udf::placeholder;

pub(super) use syntax::{
    call, call_arguments, constant_elements, name_column, plain_arguments, rewrite, sort_distinct_values,
    string_literal, table_function,
};
pub(super) use types::{as_array, is_array, printed_as_jsonb, with_array_literals};

const PLACEHOLDER: &str = "pg_array";

pub(super) fn register(builder: &mut SessionStateBuilder) {
    builder.scalar_functions().get_or_insert_default().push(Arc::new(placeholder(PLACEHOLDER)));
    builder.expr_planners().get_or_insert_default().insert(0, Arc::new(planner::ArrayPlanner));
}
