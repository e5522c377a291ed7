//! `OffsetAssigner`: assigns partition offsets to records in the order in which they enter the log.
//!
//! An offset is stamped into its record before the write, so that appends can share a group commit. If a batch fails,
//! all batches stamped after it fail too, and their offsets are reassigned. No partition therefore has a gap.

use std::collections::VecDeque;

use bytes::BytesMut;
use futures_util::FutureExt;
use rtrans::{Log, TransId};
use sealer::Stamp;

use crate::error::Error;
use crate::log::append::{Append, Appended};
use crate::log::append_meter::AppendMeter;
use crate::log::index_entry::IndexEntry;
use crate::log::producers::{Producer, SharedCompletion};

/// Assigns the offsets of one topic. Locked while a batch is being enqueued.
#[derive(Debug)]
pub(crate) struct OffsetAssigner {
    /// The next offset of each partition after all enqueued batches. The record id of this `IndexEntry` is unused.
    next: IndexEntry,
    /// The enqueued batches whose outcome is not known yet.
    queued: VecDeque<QueuedBatch>,
}

#[derive(Debug)]
struct QueuedBatch {
    first: Stamp,
    last: Option<TransId>,
    completion: SharedCompletion,
}

impl OffsetAssigner {
    pub(crate) fn new(end: IndexEntry) -> OffsetAssigner {
        OffsetAssigner { next: end, queued: VecDeque::new() }
    }

    /// Writes partition offsets into the records of an append, and enqueues it in the log. For an idempotent producer's
    /// retry, returns the completion of the original batch instead.
    pub(crate) async fn enqueue(
        &mut self,
        log: &Log,
        mut append: Append,
        partition: u32,
        mut producer: Option<&mut Producer>,
        meter: AppendMeter,
    ) -> Result<SharedCompletion, Error> {
        let count = append.record_count()? as u64;
        let (ticket, first) = loop {
            self.reap_finished();
            if let Some(producer) = &mut producer
                && let Some(sequence) = append.sequence
                && let Some(original) = producer.check_sequence(sequence, count)?
            {
                return Ok(original);
            }

            let first = self.next.next_stamp(partition);
            let mut body = BytesMut::from(std::mem::take(&mut append.body));
            stamp_all(&mut body, first);
            append.body = body.freeze();
            let mut batch = append.batch()?;
            if let Some(sequence) = append.sequence {
                batch = batch.key(sequence.to_key());
            }

            let Some(previous) = self.queued.back() else { break (log.enqueue(&batch).await?, first) };
            match log.enqueue(&batch.expect_last(previous.last)).await {
                // This batch would not directly follow the previous one, which has either failed or been followed by
                // records without partition offsets. Wait for the previous batch to finish, and assign the offsets
                // again.
                Err(rtrans::Error::Conflict { .. }) => drop(previous.completion.clone().await),
                queued => break (queued?, first),
            }
        };

        let last = ticket.id().and_then(|id| TransId::new(id.get() + count - 1));
        let with_offset = move |appended: Appended| Appended {
            offset: appended.first.map(|id| first.offset(id.get())),
            ..appended
        };
        let written = meter.track(ticket).map(move |outcome| outcome.map(with_offset)).boxed().shared();

        self.next.set_offset(partition, first.count + count);
        self.queued.push_back(QueuedBatch { first, last, completion: written.clone() });
        if let Some(producer) = producer
            && let Some(sequence) = append.sequence
        {
            producer.record_batch(sequence, count, last, written.clone());
        }
        Ok(written)
    }

    /// Removes finished batches from the queue. After a failed batch, rewinds the offsets of all queued batches.
    fn reap_finished(&mut self) {
        while let Some(outcome) =
            self.queued.front().and_then(|queued| queued.completion.clone().now_or_never())
        {
            if outcome.is_ok() {
                self.queued.pop_front();
                continue;
            }
            for QueuedBatch { first, .. } in self.queued.drain(..).rev() {
                self.next.set_offset(first.partition, first.count);
            }
        }
    }
}

/// Writes a stamp (partition and offset) into each length-prefixed record of `frames`, starting with `stamp`.
fn stamp_all(mut frames: &mut [u8], mut stamp: Stamp) {
    while let Some((len, rest)) = frames.split_first_chunk_mut() {
        let Some((record, rest)) = rest.split_at_mut_checked(u32::from_le_bytes(*len) as usize) else {
            return;
        };
        stamp.put_on(record);
        stamp.count += u64::from(stamp.partition > 0);
        frames = rest;
    }
}
