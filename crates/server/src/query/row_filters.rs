//! `RowFilters`: limits the rows that one query sees of the streams' tables, also within views.

use std::collections::BTreeMap;

use chrono::{DateTime, SecondsFormat, Utc};
use streams::table_of;

#[derive(Debug, Default)]
pub(crate) struct RowFilters {
    /// Rows that were appended later are hidden.
    as_of: Option<DateTime<Utc>>,
    /// A SQL condition for each table.
    conditions: BTreeMap<String, String>,
}

impl RowFilters {
    /// The keys of `conditions` are the names of streams or of their tables. Returns `None` if two mean the same.
    pub(crate) fn new(
        as_of: Option<DateTime<Utc>>,
        conditions: BTreeMap<String, String>,
    ) -> Option<RowFilters> {
        let count = conditions.len();
        let conditions: BTreeMap<_, _> =
            conditions.into_iter().map(|(name, condition)| (table_of(&name), condition)).collect();
        (conditions.len() == count).then_some(RowFilters { as_of, conditions })
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &String> {
        self.conditions.keys()
    }

    /// Returns the condition for the table of a stream.
    pub(super) fn condition_for(&self, table: &str) -> Option<String> {
        // The line break ends a comment.
        let own = self.conditions.get(table).map(|condition| format!("({condition}\n)"));
        // A record of the first log format has no time.
        let appended = self.as_of.map(|time| {
            let time = time.to_rfc3339_opts(SecondsFormat::Micros, true);
            format!("(_appended_at <= TIMESTAMPTZ '{time}' OR _appended_at IS NULL)")
        });
        [own, appended].into_iter().flatten().reduce(|one, other| format!("{one} AND {other}"))
    }
}
