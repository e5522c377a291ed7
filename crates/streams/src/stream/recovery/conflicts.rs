//! `Conflicts`: what a stream has got since a divergence that keeps records of the diverged log out of it.

use std::collections::HashMap;
use std::ops::Range;
use std::time::SystemTime;

use rtrans::{AppendKey, KeyedAppend, Log, Reader, Record, RecordRef, TransId, TypeNo};
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::producers::BatchSequence;

/// Retries are searched in this many records after the divergence, which may have to be fetched from the bucket.
const RETRY_WINDOW: u64 = 10_000_000;

/// How many idempotency keys, and how many batches of each producer, a log remembers beyond its data files.
const KEYS_KEPT: usize = 1024;
const BATCHES_KEPT: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// The keyed appends of the diverged log, in order.
    keyed: Vec<(KeyedAppend, Retry)>,
    /// By the digest of a compacted topic's partition and key: the latest append time, and whether a client has written
    /// it, and not only a recovery.
    written: HashMap<[u8; 32], (Option<SystemTime>, bool)>,
    /// Whether a key is the same one in every partition.
    pub(super) has_moved_keys: bool,
}

/// Whether a client has sent a keyed append to the stream too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    No,
    At(u64),
    /// The keys of the time after the divergence are trimmed.
    Unknown,
    /// The same, and records of that time were erased.
    MaybeErased,
    /// The stream has this recovered retry, without the records that were erased or superseded.
    Shortened(KeyedAppend),
}

impl Conflicts {
    /// Looks for the keyed appends among the records `ids` of `old` in `log`, which has diverged from it at `since`.
    /// `own` has the ids in `log` of the records that came from `old`.
    pub(super) fn new(
        old: &Reader,
        ids: Range<TransId>,
        log: &Log,
        since: TransId,
        erased: &IdSet,
        own: &IdSet,
    ) -> Result<Conflicts, Error> {
        let mut keyed = old.keyed_appends_with(ids.clone())?;
        keyed.retain(|append| {
            append.count > 0 && append.first.get() + u64::from(append.count) > ids.start.get()
        });
        if keyed.is_empty() {
            return Ok(Conflicts::default());
        }

        let start = since.max(log.first_id());
        let current = log
            .reader()
            .keyed_appends_with(start..TransId::after(TransId::new(start.get() + RETRY_WINDOW)))?;
        let producer = |append: &KeyedAppend| append.key.series().map(|(producer, _)| producer);

        let mut retries = HashMap::new();
        // For each producer, the oldest trimmed append whose key is remembered, and the number of those.
        let mut trimmed = HashMap::new();
        for append in current.iter().filter(|append| append.first >= since) {
            retries.insert(request_of(append), append);
            if append.first < start {
                trimmed.entry(producer(append)).or_insert((append.first, 0)).1 += 1;
            }
        }

        let find = |append: &KeyedAppend| {
            let kept = if producer(append).is_some() { BATCHES_KEPT } else { KEYS_KEPT };
            let forgotten =
                trimmed.get(&producer(append)).filter(|(oldest, count)| *oldest > since && *count >= kept);
            // An interrupted recovery may have copied a part of this very append.
            let retry = retries.get(&request_of(append)).filter(|retry| {
                retry.count == append.count || retry.count == 0 || !own.contains(retry.first.get())
            });
            match (retry, forgotten) {
                (Some(retry), _) if retry.count == append.count => Retry::At(retry.first.get()),
                (Some(retry), _) => Retry::Shortened(**retry),
                (None, None) => Retry::No,
                (None, Some((oldest, _))) if erased.count_in(since.get()..oldest.get()) > 0 => {
                    Retry::MaybeErased
                }
                (None, Some(_)) => Retry::Unknown,
            }
        };
        Ok(Conflicts {
            keyed: keyed.iter().map(|append| (*append, find(append))).collect(),
            ..Conflicts::default()
        })
    }

    /// Returns the keyed append of a diverged record, and whether the stream has a retry of that record.
    pub(super) fn retry_of(&self, id: TransId) -> Option<(KeyedAppend, Retry)> {
        let before = self.keyed.partition_point(|(append, _)| append.first <= id);
        let (append, retry) = *self.keyed.get(before.checked_sub(1)?)?;
        let index = id.get() - append.first.get();
        let retry = if let Retry::At(first) = retry { Retry::At(first + index) } else { retry };
        (index < u64::from(append.count)).then_some((append, retry))
    }

    /// Returns the stream's ids for the retry of a diverged record's request, if their positions may differ. `is_copy` says
    /// that a recovery has appended the record, so that its own request may lack others too.
    pub(super) fn inexact_retry_of(&self, id: TransId, is_copy: bool) -> Option<Range<u64>> {
        let (first, count) = match self.retry_of(id)? {
            (_, Retry::Shortened(retry)) => (retry.first.get(), retry.count),
            (own, Retry::At(found)) if is_copy => (found - (id.get() - own.first.get()), own.count),
            _ => return None,
        };
        Some(first..first + u64::from(count))
    }

    pub(super) fn add_write(&mut self, record: &Record, is_recovered: bool) {
        if let Some(key) = self.key_of(record.type_no, &record.bytes) {
            let (time, is_from_client) = self.written.entry(key).or_default();
            *time = record.appended_at.max(*time);
            *is_from_client |= !is_recovered;
        }
    }

    /// Returns whether the key of a diverged record has a newer value. `was_succeeded` says that the stream has earlier
    /// records of the same writer. Its clients then wrote to a successor, whatever the clocks say.
    pub(super) fn is_stale(&self, record: RecordRef<'_>, was_succeeded: bool) -> bool {
        let key = if self.written.is_empty() { None } else { self.key_of(record.type_no, record.bytes) };
        let written = key.and_then(|key| self.written.get(&key));
        written.is_some_and(|(time, is_from_client)| {
            *time >= record.appended_at || (was_succeeded && *is_from_client)
        })
    }

    fn key_of(&self, type_no: TypeNo, bytes: &[u8]) -> Option<[u8; 32]> {
        let envelope = Envelope::read(type_no, bytes)?;
        let partition = envelope.stamp.filter(|_| !self.has_moved_keys).unwrap_or_default().partition;
        Some(
            Sha256::new().chain_update(partition.to_le_bytes()).chain_update(envelope.key?).finalize().into(),
        )
    }
}

/// Identifies a request, also in a copy that lacks some of its records. A producer's copy ends with the same sequence number.
fn request_of(append: &KeyedAppend) -> AppendKey {
    BatchSequence::from_key(append.key).map_or(append.key, |batch| batch.after(append.count.into()).to_key())
}
