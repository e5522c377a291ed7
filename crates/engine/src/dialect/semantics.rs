//! `Semantics`: the one switch for the forms to which `DuckDB` and `PostgreSQL` give different meanings.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::sql::sqlparser::ast::Statement;
use query_wire::Protocol;

use crate::dialect::{duckdb_operators, macros, postgres};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Semantics {
    /// `7 / 2` is 3.5, `~` and `SIMILAR TO` match a whole string with a regular expression, a backslash in `LIKE` is
    /// literal, a negative start of `substring` counts from the end, and NULL sorts last in both directions.
    DuckDb,
    /// Each form of `PostgreSQL` has its meaning there, or is rejected.
    Postgres,
}

impl Semantics {
    pub(crate) fn for_protocol(protocol: &Protocol) -> Semantics {
        match protocol {
            Protocol::Http { .. } => Semantics::DuckDb,
            Protocol::Postgres(_) => Semantics::Postgres,
        }
    }

    pub(super) fn of(state: &SessionState) -> Semantics {
        state.config().get_extension().map_or(Semantics::DuckDb, |semantics| *semantics)
    }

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
