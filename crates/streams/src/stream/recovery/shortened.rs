//! `ShortenedRequests`: carries the erasures of a diverged log over to retries that may lack other records of the same
//! request. Nothing says which those are, so the copies are found by their content.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use quantity::counted;
use rtrans::{Reader, Record, TransId};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::stream::NamedStream;
use crate::stream::recovery::content::Content;
use crate::stream::recovery::history::TableHistory;
use crate::stream::recovery::identity::intact_records;

/// By the stream's ids for a retry: the records of the diverged log, and whether each is erased.
#[derive(Default)]
pub(super) struct ShortenedRequests(BTreeMap<(u64, u64), Vec<(Record, bool)>>);

/// The records of a request that have the same content.
#[derive(Default)]
struct EqualRecords {
    /// For each, whether it is erased.
    erased: Vec<bool>,
    copies: Vec<u64>,
}

impl EqualRecords {
    fn erased_count(&self) -> usize {
        self.erased.iter().filter(|is_erased| **is_erased).count()
    }

    fn erased_copies(&self) -> Vec<u64> {
        let copies = self.copies.iter().copied();
        if self.copies.len() == self.erased.len() {
            return copies.zip(&self.erased).filter(|(_, is_erased)| **is_erased).map(|(id, _)| id).collect();
        }
        // The positions say nothing, so as many copies stay as the diverged log has kept.
        copies.skip(self.erased.len() - self.erased_count()).collect()
    }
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
            let ids = records.iter().map(|(record, _)| record.id).chain(TransId::new(first));
            let lowest = ids.min().unwrap_or(TransId::FIRST);
            let content = |record: &Record| Content::without_drops(record, lowest, schema.as_ref());

            let mut groups: HashMap<Content, EqualRecords> = HashMap::new();
            for (record, is_erased) in records {
                groups.entry(content(record)).or_default().erased.push(*is_erased);
            }
            for copy in intact_records(log, table, first..end) {
                let copy = copy?;
                groups.entry(content(&copy)).or_default().copies.push(copy.id.get());
            }

            let mut unmatched = 0;
            for group in groups.values().filter(|group| group.erased_count() > 0) {
                group.erased_copies().into_iter().for_each(|id| found.insert(id));
                unmatched += if group.copies.is_empty() { group.erased_count() as u64 } else { 0 };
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

#[cfg(test)]
mod tests {
    use super::EqualRecords;

    fn erased_copies(erased: &[bool], copies: &[u64]) -> Vec<u64> {
        EqualRecords { erased: erased.to_vec(), copies: copies.to_vec() }.erased_copies()
    }

    #[test]
    fn equal_records_are_matched_by_position_if_both_requests_have_as_many() {
        assert_eq!(erased_copies(&[true, false], &[7, 8]), [7]);
    }

    #[test]
    fn otherwise_as_many_copies_stay_as_were_kept() {
        assert_eq!(erased_copies(&[true, false], &[7]), [0; 0]);
        assert_eq!(erased_copies(&[true, false], &[7, 8, 9]), [8, 9]);
    }
}
