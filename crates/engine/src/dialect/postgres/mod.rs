//! `PostgreSQL`'s semantics: each of its forms has its meaning, or is rejected.

use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use crate::dialect::walk::rewrite_exprs;

/// Adds the functions, planners and rules. They take precedence over those of the common dialect.
pub(super) fn register(builder: &mut SessionStateBuilder) {
    builder.config().get_or_insert_default();
    // These come last, so that their planners see an expression first.
}

/// Rewrites a statement before the common dialect's macros and operators are expanded.
pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    // These passes see the statement as it was written, and may expand to any form of `PostgreSQL`.
    rewrite_exprs(statement, |_| Ok(()))
}
