//! `DescribedQueries`: the recent `RowDescription`s of a connection. A binary `COPY` has no types, so a client may describe
//! its query first, or a subquery of it.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use query_wire::{DescribedColumn, DescribedQuery};

use crate::result::Shape;
use crate::sql::copied_queries;

/// The older descriptions are forgotten beyond this many columns, so that an idle connection stays small.
const COLUMNS_MAX: usize = 512;

/// The hash of each query's text, which may be large, and its columns. The newest is first.
#[derive(Debug, Default)]
pub(super) struct DescribedQueries(VecDeque<(u64, Vec<DescribedColumn>)>);

impl DescribedQueries {
    pub(super) fn add(&mut self, sql: &str, shape: &Shape) {
        let sql_hash = hash(sql);
        let columns: Vec<_> = shape.columns().into_iter().map(|column| column.described).collect();
        // Each entry takes the memory of two more columns.
        let mut count = columns.len();
        self.0.retain(|(earlier, columns)| {
            if *earlier == sql_hash {
                return false;
            }
            count += columns.len() + 2;
            count <= COLUMNS_MAX
        });
        self.0.push_front((sql_hash, columns));
    }

    /// Returns the outermost query within a `COPY` that was described.
    pub(super) fn copied_by(&self, sql: &str) -> Option<DescribedQuery> {
        copied_queries(sql).into_iter().enumerate().find_map(|(index, range)| {
            let sql_hash = hash(sql.get(range.clone())?);
            let (_, columns) = self.0.iter().find(|(described, _)| *described == sql_hash)?;
            Some(DescribedQuery { subquery: (index > 0).then_some(range), columns: columns.clone() })
        })
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.0.iter().map(|entry| size_of_val(entry) + size_of_val(entry.1.as_slice())).sum()
    }
}

fn hash(sql: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    sql.hash(&mut hasher);
    hasher.finish()
}
