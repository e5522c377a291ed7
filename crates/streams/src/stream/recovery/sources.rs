//! Merges the progress of the files that a diverged log has into the current log.
//!
//! A client may have resumed its load on the new owner. The records that it sent again there must not be recovered too.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use rtrans::{Log, Reader, Record, SourceKey, SourceSpan, Sources, TransId};

use crate::error::Error;
use crate::stream::recovery::content::has_same_content;
use crate::stream::{NamedStream, rows};

#[derive(Debug)]
pub(super) struct DivergedSources {
    old: Sources,
    /// The diverged records that the current log has from the same file: by the first id of each range, its length and
    /// its first id in the current log.
    resent: BTreeMap<u64, (u64, u64)>,
    /// The spans of the diverged log that reach beyond the divergence, sorted by id.
    spans: Vec<SourceSpan>,
    /// How many records of each of their sources the current log has, including those recovered so far.
    known: HashMap<SourceKey, u64>,
    /// The sources of which the diverged log has more records than the current one had.
    longer: HashSet<SourceKey>,
    /// The sources whose file has gone on with other records in each log. Their diverged records count for no source.
    forked: HashSet<SourceKey>,
}

/// The progress that one append makes: the source, the record numbers, and the indexes in the append.
pub(super) type SourceRuns = Vec<(SourceKey, Range<u64>, Range<usize>)>;

impl DivergedSources {
    pub(super) fn new(old: Sources, current: &Sources, diverged_at: TransId) -> DivergedSources {
        let is_diverged = |span: &SourceSpan| span.last >= diverged_at && span.number_of(span.last).is_some();
        let mut spans: Vec<_> = old.spans().filter(is_diverged).collect();
        spans.sort_unstable_by_key(|span| span.last);
        // The records before a source's first span came from an earlier version of its file.
        let mut inherited = HashMap::new();
        for span in old.spans() {
            inherited.entry(span.key).or_insert(span.start);
        }
        let known_of = |span: &SourceSpan| {
            let progress = current.progress(&span.key);
            let inherited = inherited.get(&span.key).copied().unwrap_or(0);
            (span.key, if progress.is_doubtful { 0 } else { progress.records.max(inherited) })
        };
        let known = spans.iter().map(known_of).collect();
        let is_longer = |key: &SourceKey| old.progress(key).records > current.progress(key).records;
        let longer = spans.iter().map(|span| span.key).filter(is_longer).collect();
        DivergedSources { known, longer, forked: HashSet::new(), resent: BTreeMap::new(), old, spans }
    }

    fn source_of(&self, id: TransId) -> Option<(SourceKey, u64)> {
        let span = self.spans.get(self.spans.partition_point(|span| span.last < id))?;
        (!self.forked.contains(&span.key)).then_some((span.key, span.number_of(id)?))
    }

    /// Finds the records that a load has sent to `log` too, after the record `since`. A new file that has grown in between
    /// has another key, and a known one has another label. Both are recognized by having the same records under the same
    /// numbers.
    pub(super) fn find_resent(
        &mut self,
        stream: &NamedStream,
        old: &Reader,
        log: &Reader,
        since: TransId,
    ) -> Result<(), Error> {
        let is_usable = |span: &SourceSpan| {
            span.last >= since && !span.is_doubtful && span.number_of(span.last).is_some()
        };

        let current = log.sources()?;
        for span in current.spans().filter(is_usable) {
            let overlapping = self.spans.iter().copied().filter(|own| !overlap(own, &span).is_empty());
            let labels =
                [&self.old, &current].map(|sources| sources.label(&span.key).map(|label| &label.bytes));
            let (same, mut similar): (Vec<_>, Vec<_>) =
                overlapping.partition(|own| own.key == span.key && labels[0] == labels[1]);

            similar.retain(|own| may_be_one_file(&own.key, &span.key));
            if !similar.is_empty() {
                let of_same_key =
                    |spans: &[SourceSpan]| spans.iter().filter(|own| own.key == span.key).count();
                let count_before = of_same_key(&similar);
                similar = with_same_records(stream, old, log, &span, similar)?;
                if of_same_key(&similar) < count_before {
                    self.forked.insert(span.key);
                }
            }

            for own in same.iter().chain(&similar) {
                let numbers = overlap(own, &span);
                self.resent.insert(
                    id_in(own, numbers.start),
                    (numbers.end - numbers.start, id_in(&span, numbers.start)),
                );
            }
        }
        Ok(())
    }

    /// Returns the id under which a load has stored the diverged record `id` in the current log.
    pub(super) fn resent_as(&self, id: TransId) -> Option<u64> {
        let (first, (count, resent)) = self.resent.range(..=id.get()).next_back()?;
        (id.get() - first < *count).then(|| resent + id.get() - first)
    }

    /// Returns whether the current log lacks the diverged record `id`. If so, counts it as the next record of its source,
    /// which will fill the `indexes` of the batch. They are empty for an erased record, which counts without being copied.
    pub(super) fn take(&mut self, id: TransId, indexes: Range<usize>, runs: &mut SourceRuns) -> bool {
        let Some((key, number)) = self.source_of(id) else { return self.resent_as(id).is_none() };
        let known = self.known.entry(key).or_default();
        if number != *known {
            return number > *known;
        }
        *known += 1;
        if self.resent_as(id).is_some() {
            return false;
        }
        match runs.last_mut() {
            Some((last, numbers, filled)) if *last == key && numbers.end == number => {
                numbers.end = number + 1;
                filled.end = indexes.end;
            }
            _ => runs.push((key, number..number + 1, indexes)),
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
            if start < old.records && !self.forked.contains(&key) {
                let is_doubtful = old.is_doubtful || may_be_lost;
                let count = old.records - start;
                spans.push(SourceSpan { key, start, count, first: TransId::FIRST, last, is_doubtful });
            }
        }
        let labels = self.old.labels().filter(|(key, _)| {
            current.label(key).is_none() || (self.longer.contains(key) && !self.forked.contains(key))
        });
        let labels: Vec<_> = labels.map(|(key, label)| (key, label.bytes.clone())).collect();
        Ok(log.label_sources(&labels, spans)?)
    }
}

/// Returns the record numbers that two spans have in common.
fn overlap(one: &SourceSpan, other: &SourceSpan) -> Range<u64> {
    one.start.max(other.start)..(one.start + one.count).min(other.start + other.count)
}

fn id_in(span: &SourceSpan, number: u64) -> u64 {
    span.first.get() + number - span.start
}

/// Returns the digest of a file's first bytes, unless it is too short to have one. `docs/formats/streams.md` specifies the
/// fields of a key.
fn head_of(key: &SourceKey) -> Option<&[u8]> {
    key.0.get(24..28).filter(|head| *head != [0; 4])
}

/// Returns whether two keys agree in what the growth of a file does not change: its head, its options, and its place among
/// equal files.
fn may_be_one_file(one: &SourceKey, other: &SourceKey) -> bool {
    head_of(one).zip(head_of(other)).is_none_or(|(one, other)| one == other)
        && [28..30, 38..40].into_iter().all(|field| one.0.get(field.clone()) == other.0.get(field))
}

/// Returns those `candidates` of the `old` log whose records equal those of a `span` of `log`, wherever both have one.
fn with_same_records(
    stream: &NamedStream,
    old: &Reader,
    log: &Reader,
    span: &SourceSpan,
    candidates: Vec<SourceSpan>,
) -> Result<Vec<SourceSpan>, Error> {
    let schema = stream.sealed_schema()?;
    let strip =
        |record: Record| schema.as_ref().and_then(|schema| schema.without_dropped(&record)).unwrap_or(record);
    // If all common records are erased, only an equal head or an equal earlier version speaks for a candidate.
    let is_related = |own: &SourceSpan| {
        own.key == span.key
            || (head_of(&own.key).is_some() && head_of(&span.key).is_some())
            || (own.start > 0 && own.start == span.start)
    };
    let mut candidates: Vec<_> = candidates.into_iter().map(|own| (own, is_related(&own))).collect();
    for record in rows::from_log_or_table(log, &stream.state.table_store(), span.first..span.last.next()) {
        let record = strip(record?);
        let Some(number) = span.number_of(record.id) else { continue };
        candidates.retain_mut(|(own, has_evidence)| {
            if overlap(own, span).contains(&number)
                && let Some(id) = TransId::new(id_in(own, number))
                && let Ok(Some(sent)) = old.read(id)
            {
                *has_evidence = true;
                return has_same_content(&strip(Record { id: record.id, ..sent }), &record);
            }
            true
        });
        if candidates.iter().all(|(own, _)| overlap(own, span).end <= number) {
            break;
        }
    }
    Ok(candidates.into_iter().filter(|(_, has_evidence)| *has_evidence).map(|(own, _)| own).collect())
}
