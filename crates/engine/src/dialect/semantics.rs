//! `Semantics`: the one switch for the forms to which `DuckDB` gives another meaning than `DataFusion` and `PostgreSQL`.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::sql::sqlparser::ast::Statement;

use crate::dialect::duckdb_operators;

/// If this variable is `datafusion`, the engine uses [`Semantics::DataFusion`]. It is for tests that start an engine
/// themselves: a server gives its engines an empty environment.
const VARIABLE: &str = "LOGHOLD_ENGINE_SEMANTICS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Semantics {
    /// `7 / 2` is 3.5, `~` and `SIMILAR TO` match a whole string with a regular expression, a backslash in `LIKE` is
    /// literal, a negative start of `substring` counts from the end, and NULL sorts last in both directions.
    DuckDb,
    /// Those forms keep the meaning that `DataFusion` gives them.
    DataFusion,
}

impl Semantics {
    pub(crate) fn from_environment() -> Semantics {
        match std::env::var(VARIABLE).as_deref() {
            Ok("datafusion") => Semantics::DataFusion,
            _ => Semantics::DuckDb,
        }
    }

    pub(super) fn of(state: &SessionState) -> Semantics {
        state.config().get_extension().map_or(Semantics::DataFusion, |semantics| *semantics)
    }

    pub(super) fn register(self, builder: &mut SessionStateBuilder) {
        let config = builder.config().get_or_insert_default();
        config.set_extension(Arc::new(self));
        if self == Semantics::DuckDb {
            "nulls_last".clone_into(&mut config.options_mut().sql_parser.default_null_ordering);
            builder
                .expr_planners()
                .get_or_insert_default()
                .insert(0, Arc::new(duckdb_operators::FloatDivision));
        }
    }

    pub(super) fn rewrite(self, statement: &mut Statement) -> Result<()> {
        match self {
            Semantics::DuckDb => duckdb_operators::expand(statement),
            Semantics::DataFusion => Ok(()),
        }
    }
}
