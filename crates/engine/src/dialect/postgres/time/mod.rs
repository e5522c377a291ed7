//! Dates, times and intervals in the session's time zone.
//!
//! A `timestamptz` is labelled UTC in every session, as in tables, so a filter compares a bare column with a constant and
//! prunes files. Whatever depends on the zone is a function of `engine_rows::postgres::time`.
//!
//! | module | job |
//! |---|---|
//! | `syntax` | turns casts, literals, `EXTRACT` and calls into calls of those functions |
//! | `planner` | plans the operators, and gives the sides of a comparison one type |
//! | `casts` | replaces the casts that remain after type coercion, because Arrow's know no session |
//! | `series` | `generate_series` |

mod casts;
mod planner;
mod series;
mod syntax;

use std::sync::Arc;

use datafusion::execution::SessionStateBuilder;
use engine_rows::postgres::time::functions;

pub(super) use crate::dialect::postgres::time::syntax::{is_checked, rewrite_expr};

pub(super) fn register(builder: &mut SessionStateBuilder) {
    builder.scalar_functions().get_or_insert_default().extend(functions().iter().map(Arc::clone));
    builder.expr_planners().get_or_insert_default().insert(0, Arc::new(planner::TimePlanner));
    builder.relation_planners().get_or_insert_default().insert(0, Arc::new(series::SeriesPlanner));
    let rules = &mut builder.analyzer().get_or_insert_default().rules;
    rules.insert(0, Arc::new(casts::CastRule::BeforeCoercion));
    rules.push(Arc::new(casts::CastRule::AfterCoercion));
}
