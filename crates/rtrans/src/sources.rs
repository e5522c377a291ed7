//! `Sources`: how many records of each *source*, an input such as a file, were appended to a log, so that an
//! interrupted load can resume. This is part of a log's state, and does no I/O.
//!
//! An [`AppendKey`](crate::AppendKey) deduplicates the retry of one append, and is soon evicted. A source deduplicates
//! a whole sequence of records, and stays after they are trimmed.
//!
//! Progress is kept as *spans*, which map consecutive records of a source to log ids, so that a rollback can revert it.
//! A span is *exact* if no other records lie between its ids. A source is *doubtful* if some of its records may be
//! lost. A *label* is the application's description of a source.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::TransId;

/// How many more sources than [`Sources::REMEMBERED`] are collected before an eviction, which sorts them all.
const EVICTION_SLACK: usize = 1024;

/// The limit on *extra* spans, which are all except the first of each source. Above it, their older half is merged.
const EXTRA_SPANS_MAX: usize = 8192;

/// Identifies a *source*: a sequence of input records, such as those of a file. The bytes are opaque to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceKey(pub [u8; 40]);

/// Consecutive records of a source, and the range of log ids that contains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceSpan {
    /// The source.
    pub key: SourceKey,
    /// The offset of the span in the source: the number of source records before it.
    pub start: u64,
    /// The number of records in the span.
    pub count: u64,
    /// The inclusive lower bound of the records' ids.
    pub first: TransId,
    /// The inclusive upper bound of the records' ids.
    pub last: TransId,
    /// See [`SourceProgress::is_doubtful`].
    pub is_doubtful: bool,
}

/// The ingestion progress of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceProgress {
    /// The number of leading records of the source that were each appended at least once.
    pub records: u64,
    /// Whether some appended records may since have been lost. Appending the source again from its start clears this
    /// flag.
    pub is_doubtful: bool,
}

/// Application metadata about a source, such as the path and hash of a file. Opaque to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceLabel {
    /// The label's contents, at most [`SourceLabel::BYTES_MAX`] bytes.
    pub bytes: Vec<u8>,
    /// The id of the log's next record when the label was stored.
    pub stored_at: u64,
}

/// A snapshot of the sources that a log tracks. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The spans of each source, in order. No list is empty, and the spans of one list agree in `is_doubtful`.
    spans: Arc<BTreeMap<SourceKey, Vec<SourceSpan>>>,
    span_count: usize,
    /// A source may have a label before its first span, and keeps it through a rollback.
    labels: Arc<BTreeMap<SourceKey, SourceLabel>>,
    is_incomplete: bool,
}

impl SourceLabel {
    /// The size limit of a label. Each data file repeats all labels.
    pub const BYTES_MAX: usize = 640;
}

impl SourceSpan {
    /// Returns the offset in the source of the record with this id. `None` if the id is outside the span, or if the
    /// span's records are interleaved with others.
    pub fn number_of(&self, id: TransId) -> Option<u64> {
        let is_known = self.is_exact() && (self.first..=self.last).contains(&id);
        is_known.then(|| self.start.saturating_add(id.get().saturating_sub(self.first.get())))
    }

    /// Converts batch-relative ids to log ids, for a batch that begins at `first`.
    pub(crate) fn in_batch_at(self, first: TransId) -> SourceSpan {
        let to_log_id = |id: TransId| {
            TransId::new(first.get().saturating_add(id.get()).saturating_sub(1)).unwrap_or(first)
        };
        SourceSpan { first: to_log_id(self.first), last: to_log_id(self.last), ..self }
    }

    fn end(&self) -> u64 {
        self.start.saturating_add(self.count)
    }

    fn is_exact(&self) -> bool {
        self.first.get().saturating_add(self.count) == self.last.get().saturating_add(1)
    }

    /// Extends this span to the end of a later span of the same source.
    fn absorb(&mut self, later: &SourceSpan) {
        self.count = later.end().saturating_sub(self.start);
        self.first = self.first.min(later.first);
        self.last = self.last.max(later.last);
    }
}

impl Sources {
    /// The number of sources that a log is guaranteed to track. Those with the oldest last append or label are evicted
    /// first.
    pub const REMEMBERED: usize = 20_000;

    /// Returns the progress of a source. An unknown source has no records.
    pub fn progress(&self, key: &SourceKey) -> SourceProgress {
        self.spans.get(key).map_or_default(|spans| progress_of(spans))
    }

    /// Returns the progress of each source, in the order of their keys.
    pub fn all(&self) -> impl Iterator<Item = (SourceKey, SourceProgress)> {
        self.spans.iter().map(|(key, spans)| (*key, progress_of(spans)))
    }

    /// Returns the spans of all sources. The spans of each source are in order.
    pub fn spans(&self) -> impl Iterator<Item = SourceSpan> {
        self.spans.values().flatten().copied()
    }

    /// Returns the label of a source.
    pub fn label(&self, key: &SourceKey) -> Option<&SourceLabel> {
        self.labels.get(key)
    }

    /// Returns all labels, in the order of their keys.
    pub fn labels(&self) -> impl Iterator<Item = (SourceKey, &SourceLabel)> {
        self.labels.iter().map(|(key, label)| (*key, label))
    }

    /// Returns each source that has records or a label, in the order in which they would be evicted.
    pub fn oldest_first(&self) -> Vec<SourceKey> {
        let mut last_activity: BTreeMap<SourceKey, u64> =
            self.labels().map(|(key, label)| (key, label.stored_at)).collect();
        for span in self.spans() {
            let last_id = last_activity.entry(span.key).or_default();
            *last_id = span.last.get().max(*last_id);
        }
        let mut by_age: Vec<_> = last_activity.into_iter().collect();
        by_age.sort_by_key(|(_, last_id)| *last_id);
        by_age.into_iter().map(|(key, _)| key).collect()
    }

    /// Returns whether the tracked progress may omit some appends, for example after an eviction.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    pub(crate) fn mark_incomplete(&mut self) {
        self.is_incomplete = true;
    }

    /// Adds a span. Adding it again changes nothing, because each data file repeats all spans.
    pub(crate) fn add(&mut self, mut span: SourceSpan) {
        let spans = Arc::make_mut(&mut self.spans).entry(span.key).or_insert_with(|| Vec::with_capacity(1));
        let count_before = spans.len();
        let was_doubtful = progress_of(spans).is_doubtful;
        // Appending a doubtful source again from its start clears the doubt. Otherwise doubt spreads to all its spans.
        if was_doubtful && !span.is_doubtful && span.start == 0 {
            spans.clear();
        } else if was_doubtful || span.is_doubtful {
            span.is_doubtful = true;
            mark_doubtful(spans);
        }

        match spans.last_mut() {
            // The span is known already.
            Some(last) if span.end() <= last.end() => {}
            // The span continues the last one, both in the source and in the log.
            Some(last)
                if last.is_exact()
                    && span.is_exact()
                    && (last.end(), last.last.get().saturating_add(1)) == (span.start, span.first.get()) =>
            {
                last.absorb(&span);
            }
            _ => spans.push(span),
        }

        self.span_count = self.span_count.saturating_add(spans.len()).saturating_sub(count_before);
        if self.spans.len() > Sources::REMEMBERED.saturating_add(EVICTION_SLACK) {
            self.evict_oldest();
        }
        if self.span_count.saturating_sub(self.spans.len()) > EXTRA_SPANS_MAX {
            self.merge_oldest_spans();
        }
    }

    /// Adds a piece of a label at `offset`. Offset 0 replaces the source's earlier label. A piece that does not
    /// continue the label is ignored.
    pub(crate) fn add_to_label(&mut self, key: SourceKey, offset: u64, bytes: &[u8], stored_at: u64) {
        let labels = Arc::make_mut(&mut self.labels);
        if offset == 0 {
            labels.insert(key, SourceLabel { bytes: bytes.to_vec(), stored_at });
        } else if let Some(label) = labels.get_mut(&key).filter(|label| label.bytes.len() as u64 == offset) {
            label.bytes.extend_from_slice(bytes);
        }
        if self.labels.len() > Sources::REMEMBERED.saturating_add(EVICTION_SLACK) {
            self.evict_oldest();
        }
    }

    /// Marks as doubtful each source that may have a record with an id in `first..=last`.
    pub(crate) fn mark_range_doubtful(&mut self, first: u64, last: u64) {
        if first > last {
            return;
        }
        self.edit(|spans| {
            // If a source's first span does not start at 0, the earlier records came from another source, and may
            // have any earlier id.
            let has_inherited = spans.first().is_some_and(|span| span.start > 0 && first <= span.first.get());
            if has_inherited || spans.iter().any(|span| span.first.get() <= last && first <= span.last.get())
            {
                mark_doubtful(spans);
            }
        });
    }

    /// Reverts the progress made by records after `last_kept_id`.
    pub(crate) fn roll_back(&mut self, last_kept_id: u64) {
        for label in Arc::make_mut(&mut self.labels).values_mut() {
            label.stored_at = label.stored_at.min(last_kept_id.saturating_add(1));
        }
        self.edit(|spans| {
            spans.retain(|span| span.first.get() <= last_kept_id);
            let Some(last_kept) = TransId::new(last_kept_id) else { return };
            let mut is_count_unknown = false;
            for span in spans.iter_mut().filter(|span| span.last > last_kept) {
                if span.is_exact() {
                    span.count = span.count.saturating_sub(span.last.get().saturating_sub(last_kept_id));
                } else {
                    is_count_unknown = true;
                }
                span.last = last_kept;
            }
            if is_count_unknown {
                mark_doubtful(spans);
            }
        });
    }

    fn evict_oldest(&mut self) {
        let mut by_age = self.oldest_first();
        by_age.truncate(by_age.len().saturating_sub(Sources::REMEMBERED));
        for key in by_age {
            Arc::make_mut(&mut self.labels).remove(&key);
            let evicted = Arc::make_mut(&mut self.spans).remove(&key).map_or(0, |spans| spans.len());
            self.span_count = self.span_count.saturating_sub(evicted);
        }
        self.is_incomplete = true;
    }

    /// Merges the older half of the extra spans into their source's first span. The cost is precision: a rollback
    /// into a merged span makes its source doubtful.
    fn merge_oldest_spans(&mut self) {
        let extra_spans = self.spans.values().flat_map(|spans| spans.iter().skip(1));
        let mut ids: Vec<TransId> = extra_spans.map(|span| span.last).collect();
        ids.sort_unstable();
        let Some(&median) = ids.get(ids.len() / 2) else { return };
        self.edit(|spans| {
            spans.dedup_by(|later, earlier| {
                let is_old = later.last <= median;
                if is_old {
                    earlier.absorb(later);
                }
                is_old
            });
            spans.shrink_to_fit();
        });
    }

    /// Changes the spans of each source, and forgets the sources that have none left.
    fn edit(&mut self, mut change: impl FnMut(&mut Vec<SourceSpan>)) {
        Arc::make_mut(&mut self.spans).retain(|_, spans| {
            change(spans);
            !spans.is_empty()
        });
        self.span_count = self.spans.values().map(Vec::len).sum();
    }
}

fn progress_of(spans: &[SourceSpan]) -> SourceProgress {
    let progress_through =
        |last: &SourceSpan| SourceProgress { records: last.end(), is_doubtful: last.is_doubtful };
    spans.last().map_or_default(progress_through)
}

fn mark_doubtful(spans: &mut [SourceSpan]) {
    for span in spans {
        span.is_doubtful = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u64) -> SourceKey {
        let mut key = [0; 40];
        key[..8].copy_from_slice(&number.to_be_bytes());
        SourceKey(key)
    }

    fn span(source: u64, start: u64, count: u64, first: u64) -> SourceSpan {
        let [first, last] = [first, first + count - 1].map(|id| TransId::new(id).unwrap());
        SourceSpan { key: key(source), start, count, first, last, is_doubtful: false }
    }

    fn progress(sources: &Sources, source: u64) -> (u64, bool) {
        let progress = sources.progress(&key(source));
        (progress.records, progress.is_doubtful)
    }

    #[test]
    fn a_rollback_takes_back_exactly_the_removed_records() {
        let mut sources = Sources::default();
        for added in [span(1, 0, 10, 1), span(1, 10, 10, 11), span(2, 0, 5, 21), span(1, 20, 10, 26)] {
            sources.add(added);
        }
        assert_eq!(sources.spans().count(), 3, "adjacent spans are one");
        for (after, first, second) in [(35, 30, 5), (28, 23, 5), (22, 20, 2), (7, 7, 0), (0, 0, 0)] {
            sources.roll_back(after);
            assert_eq!([progress(&sources, 1), progress(&sources, 2)], [(first, false), (second, false)]);
        }
        assert_eq!(sources, Sources::default());
    }

    #[test]
    fn a_loss_makes_its_sources_doubtful_until_they_are_appended_again() {
        let mut sources = Sources::default();
        for added in [span(1, 0, 10, 1), span(2, 0, 5, 11), span(3, 10, 5, 16)] {
            sources.add(added);
        }
        sources.mark_range_doubtful(4, 5);
        assert_eq!([1, 2, 3].map(|source| progress(&sources, source)), [(10, true), (5, false), (15, true)]);
        sources.add(span(1, 10, 1, 21));
        assert_eq!(progress(&sources, 1), (11, true));
        let before = sources.clone();
        before.spans().for_each(|span| sources.add(span));
        assert_eq!(sources, before, "a new data file repeats the spans");
        sources.add(span(1, 0, 3, 22));
        assert_eq!(progress(&sources, 1), (3, false));
    }

    #[test]
    fn old_spans_are_merged_and_a_rollback_into_them_is_doubtful() {
        let mut sources = Sources::default();
        (0..20_000).for_each(|number| sources.add(span(1, number, 1, 2 * number + 1)));
        assert!(sources.spans().count() <= EXTRA_SPANS_MAX + 1);
        sources.roll_back(36_000);
        assert_eq!(progress(&sources, 1), (18_000, false));
        sources.roll_back(100);
        assert!(progress(&sources, 1).1);
    }

    #[test]
    fn a_new_label_keeps_an_old_source_and_leaves_with_an_evicted_one() {
        let mut sources = Sources::default();
        let most = (Sources::REMEMBERED + EVICTION_SLACK) as u64;
        sources.add_to_label(key(2), 0, b"two", 1);
        (1..=most).for_each(|id| sources.add(span(id, 0, 1, id)));
        sources.add_to_label(key(1), 0, b"o", most + 1);
        sources.add_to_label(key(1), 1, b"ne", most + 1);
        sources.add(span(0, 0, 1, most + 1));
        assert_eq!([1, 2].map(|source| progress(&sources, source).0), [1, 0]);
        let labels: Vec<_> = sources.labels().map(|(_, label)| &label.bytes).collect();
        assert_eq!(labels, [b"one"]);
    }

    #[test]
    fn the_oldest_sources_are_evicted_and_that_is_remembered() {
        let mut sources = Sources::default();
        let most = (Sources::REMEMBERED + EVICTION_SLACK) as u64;
        (1..=most).for_each(|id| sources.add(span(id, 0, 1, id)));
        sources.add(span(1, 1, 1, most + 1));
        assert!(!sources.is_incomplete());
        sources.add(span(0, 0, 1, most + 2));
        assert!(sources.is_incomplete());
        assert_eq!(sources.all().count(), Sources::REMEMBERED);
        assert_eq!([0, 1, 2, most].map(|source| progress(&sources, source).0), [1, 2, 0, 1]);
    }
}
