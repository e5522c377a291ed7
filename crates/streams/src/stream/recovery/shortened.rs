//! `ShortenedRequests`: carries the erasures of a diverged log over to retries that may lack other records of the same
//! request. Nothing says which those are, so the copies are found by their content.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use quantity::counted;
use rtrans::{Reader, Record};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::stream::NamedStream;
use crate::stream::recovery::history::TableHistory;
use crate::stream::recovery::identity::intact_records;
use crate::stream::rows::Content;

/// By the stream's ids for a retry: the records of the diverged log, and whether each is erased.
#[derive(Default)]
pub(super) struct ShortenedRequests(BTreeMap<(u64, u64), Vec<(Record, bool)>>);

/// The records of a request that have the same content.
#[derive(Default)]
struct EqualRecords {
    erased: u64,
    kept: usize,
    copies: Vec<u64>,
}

impl ShortenedRequests {
    pub(super) fn add(&mut self, retry: Range<u64>, record: Record, is_erased: bool) {
        if !retry.is_empty() {
            self.0.entry((retry.start, retry.end)).or_default().push((record, is_erased));
        }
    }

    /// Returns the stream's ids for the erased records, and warns of those that it does not find.
    pub(super) fn find_erased(
        &self,
        stream: &NamedStream,
        log: &Reader,
        table: &TableHistory,
    ) -> Result<IdSet, Error> {
        let mut found = IdSet::default();
        let requests = self.0.iter().filter(|(_, records)| records.iter().any(|(_, is_erased)| *is_erased));
        for (&(first, end), records) in requests {
            let schema = stream.sealed_schema()?;
            let content = |record: &Record| {
                let stripped = schema.as_ref().and_then(|schema| schema.without_dropped(record));
                Content::of(stripped.as_ref().unwrap_or(record))
            };

            let mut groups: HashMap<Content, EqualRecords> = HashMap::new();
            for (record, is_erased) in records {
                let group = groups.entry(content(record)).or_default();
                group.erased += u64::from(*is_erased);
                group.kept += usize::from(!is_erased);
            }
            for copy in intact_records(log, table, first..end) {
                let copy = copy?;
                groups.entry(content(&copy)).or_default().copies.push(copy.id.get());
            }

            let mut unmatched = 0;
            for group in groups.values().filter(|group| group.erased > 0) {
                group.copies.iter().skip(group.kept).for_each(|id| found.insert(*id));
                unmatched += if group.copies.is_empty() { group.erased } else { 0 };
            }
            if unmatched > 0 {
                tracing::warn!(
                    stream = stream.name(),
                    "this directory has erased {} of a request whose retry has the ids {first} to {}, and no equal one: \
                     check those rows, unless the other server has erased the same",
                    counted(unmatched, "record"),
                    end - 1
                );
            }
        }
        Ok(found)
    }
}
