//! Groups the records of a diverged log into the runs and appends in which they are copied. Pure.

use std::ops::Range;
use std::time::SystemTime;

use rtrans::{AppendKey, KeyedAppend, Place, Record, RecordRef, TransId};

use crate::log::producers::BatchSequence;
use crate::metadata::recovered::RecoveredRun;
use crate::stream::recovery::catch_up::APPEND_BYTES;
use crate::stream::recovery::sources::SourceRuns;

/// Consecutive records of the old log that become one append.
#[derive(Debug)]
pub(super) struct PlannedAppend {
    pub(super) ids: Range<TransId>,
    pub(super) keyed: Option<KeyedAppend>,
    pub(super) time: Option<SystemTime>,
    pub(super) bytes: usize,
    /// How many of them are copied.
    pub(super) count: usize,
    pub(super) sources: SourceRuns,
}

pub(super) type PlannedRun = (RecoveredRun, Vec<PlannedAppend>);

/// Returns the key for a copy of `count` records of a keyed append, unless that would displace one of the `known` keys of
/// the stream.
pub(super) fn key_of_copy(keyed: KeyedAppend, count: usize, known: &[KeyedAppend]) -> Option<AppendKey> {
    let Some(sequence) = BatchSequence::from_key(keyed.key) else {
        return known.iter().all(|append| append.key.key != keyed.key.key).then_some(keyed.key);
    };
    let mut batches = known.iter().filter_map(|append| BatchSequence::from_key(append.key));
    let last = batches.rfind(|batch| batch.producer == sequence.producer);
    // The copy ends with the same sequence number, so that the producer's next batch follows it.
    let copy = sequence.after(u64::from(keyed.count) - count as u64);
    last.is_none_or(|last| last.is_before(copy) || last == copy).then(|| copy.to_key())
}

/// Adds a record to the last run and its last append, or to new ones, and returns both.
pub(super) fn extend_plan<'p>(
    runs: &'p mut Vec<PlannedRun>,
    record: RecordRef<'_>,
    original: Place,
    keyed: Option<KeyedAppend>,
) -> (&'p mut RecoveredRun, &'p mut PlannedAppend) {
    let timeline = original.timeline();
    let id = original.id.get();
    let continues_run = runs.last().is_some_and(|(run, appends)| {
        run.timeline == timeline
            && run.last < id
            && appends.last().is_some_and(|last| last.ids.end == record.id)
    });
    if !continues_run {
        runs.push((RecoveredRun { timeline, first: id, ..RecoveredRun::default() }, Vec::new()));
    }
    let (run, appends) = runs.last_mut().expect("there is a run now");

    let time = record.appended_at;
    let continues_append = appends.last().is_some_and(|last| {
        last.keyed == keyed && (keyed.is_some() || (last.time == time && last.bytes < APPEND_BYTES))
    });
    if !continues_append {
        appends.push(PlannedAppend {
            ids: record.id..record.id,
            keyed,
            time,
            count: 0,
            bytes: 0,
            sources: Vec::new(),
        });
    }
    let append = appends.last_mut().expect("there is an append now");

    run.last = id;
    append.ids.end = record.id.next();
    append.bytes += record.bytes.len() + size_of::<Record>();
    (run, append)
}
