//! `LastDescription`: the last `RowDescription` of a connection. A binary `COPY` has no types, so a client may describe
//! its query first.

use std::hash::{DefaultHasher, Hash, Hasher};

use query_wire::DescribedColumn;

use crate::result::Shape;

#[derive(Debug, Default)]
pub(super) struct LastDescription {
    pub(super) columns: Vec<DescribedColumn>,
    /// The query's text may be large, so only its size and its hash are kept.
    sql_bytes: usize,
    sql_hash: u64,
}

impl LastDescription {
    pub(super) fn new(sql: &str, shape: &Shape) -> LastDescription {
        let columns = shape.columns().into_iter().map(|column| column.described).collect();
        LastDescription { columns, sql_bytes: sql.len(), sql_hash: hash(sql) }
    }

    /// Returns whether the described query is the one in the parentheses of `copy`.
    pub(super) fn is_copied_by(&self, copy: &str) -> bool {
        let parts =
            copy.split_once('(').and_then(|(_, rest)| rest.trim_start().split_at_checked(self.sql_bytes));
        parts.is_some_and(|(query, rest)| hash(query) == self.sql_hash && rest.trim_start().starts_with(')'))
    }
}

fn hash(sql: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    sql.hash(&mut hasher);
    hasher.finish()
}
