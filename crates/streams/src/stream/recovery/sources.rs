//! Merges the progress of the files that a diverged log has into the current log.
//!
//! A client may have resumed its load on the new owner. The records that it sent again there must not be recovered too.

use std::collections::HashMap;
use std::ops::Range;

use rtrans::{Log, SourceKey, SourceSpan, Sources, TransId};

use crate::error::Error;

#[derive(Debug)]
pub(super) struct DivergedSources {
    old: Sources,
    /// The spans of the current log.
    current: Vec<SourceSpan>,
    /// The spans of the diverged log that reach beyond the divergence, sorted by id.
    spans: Vec<SourceSpan>,
    /// How many records of each of their sources the current log has, including those recovered so far.
    known: HashMap<SourceKey, u64>,
}

/// The progress that one append makes: the source, the record numbers, and the indexes in the append.
pub(super) type SourceRuns = Vec<(SourceKey, Range<u64>, Range<usize>)>;

impl DivergedSources {
    pub(super) fn new(old: Sources, current: &Sources, diverged_at: TransId) -> DivergedSources {
        let is_diverged = |span: &SourceSpan| span.last >= diverged_at && span.number_of(span.last).is_some();
        let mut spans: Vec<_> = old.spans().filter(is_diverged).collect();
        spans.sort_unstable_by_key(|span| span.last);
        let known_of = |span: &SourceSpan| {
            let progress = current.progress(&span.key);
            (span.key, if progress.is_doubtful { 0 } else { progress.records })
        };
        DivergedSources {
            known: spans.iter().map(known_of).collect(),
            current: current.spans().collect(),
            old,
            spans,
        }
    }

    fn source_of(&self, id: TransId) -> Option<(SourceKey, u64)> {
        let span = self.spans.get(self.spans.partition_point(|span| span.last < id))?;
        Some((span.key, span.number_of(id)?))
    }

    /// Returns the id under which a resumed load has stored the diverged record `id` in the current log.
    pub(super) fn resent_as(&self, id: TransId) -> Option<u64> {
        let (key, number) = self.source_of(id)?;
        self.current.iter().filter(|span| span.key == key).find_map(|span| {
            let id = span.first.get() + number.checked_sub(span.start)?;
            span.number_of(TransId::new(id)?).map(|_| id)
        })
    }

    /// Returns whether the current log lacks the diverged record `id`. If so, counts it as the next record of its source,
    /// which will fill the `indexes` of the batch. They are empty for an erased record, which counts without being copied.
    pub(super) fn take(&mut self, id: TransId, indexes: Range<usize>, runs: &mut SourceRuns) -> bool {
        let Some((key, number)) = self.source_of(id) else { return true };
        let known = self.known.entry(key).or_default();
        if number != *known {
            return number > *known;
        }
        *known += 1;
        match runs.last_mut() {
            Some((last, numbers, filled)) if *last == key => {
                numbers.end = *known;
                filled.end = indexes.end;
            }
            _ => runs.push((key, number..*known, indexes)),
        }
        true
    }

    /// Stores the progress that the current log still lacks after the recovery: that of records which were sealed or
    /// erased, or follow such records. `may_be_lost` says that neither log nor table may have some of them.
    pub(super) fn finish(self, log: &Log, may_be_lost: bool) -> Result<(), Error> {
        let current = log.reader().sources()?;
        let last = log.next_id().previous().unwrap_or(TransId::FIRST);
        let mut spans = Vec::new();
        for (key, old) in self.old.all() {
            let start = current.progress(&key).records;
            if start < old.records {
                let is_doubtful = old.is_doubtful || may_be_lost;
                let count = old.records - start;
                spans.push(SourceSpan { key, start, count, first: TransId::FIRST, last, is_doubtful });
            }
        }
        Ok(log.adopt_sources(spans, false)?)
    }
}
