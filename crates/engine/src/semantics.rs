//! `Semantics`: the one switch for the forms to which `DuckDB` and `PostgreSQL` give different meanings.

use datafusion::execution::SessionState;
use query_wire::Protocol;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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

    pub(crate) fn of(state: &SessionState) -> Semantics {
        state.config().get_extension().map_or(Semantics::DuckDb, |semantics| *semantics)
    }
}
