//! What each [`Semantics`] adds to the common dialect.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use crate::dialect::{duckdb_operators, macros, postgres};
use crate::semantics::Semantics;

impl Semantics {
    pub(super) fn register(self, builder: &mut SessionStateBuilder) {
        let config = builder.config().get_or_insert_default();
        config.set_extension(Arc::new(self));
        match self {
            Semantics::DuckDb => {
                "nulls_last".clone_into(&mut config.options_mut().sql_parser.default_null_ordering);
                let planners = builder.expr_planners().get_or_insert_default();
                planners.insert(0, Arc::new(duckdb_operators::FloatDivision));
            }
            Semantics::Postgres => postgres::register(builder),
        }
    }

    /// Expands the macros and operators of a statement.
    pub(super) fn rewrite(self, statement: &mut Statement) -> Result<()> {
        match self {
            Semantics::DuckDb => {
                macros::expand(statement)?;
                duckdb_operators::expand(statement)
            }
            Semantics::Postgres => {
                postgres::rewrite(statement)?;
                macros::expand(statement)
            }
        }
    }
}
