//! `Stamper`: gives the records of a topic's partitions their offsets, in the order in which they enter the log.
//!
//! An offset is given before its record is written, so that appends share their syncs. A batch that fails takes those with it that
//! were stamped after it, and their offsets are given again. So no partition has a gap.

use std::collections::VecDeque;

use bytes::BytesMut;
use futures_util::FutureExt;
use rtrans::{Log, TransId};
use sealer::Stamp;

use crate::error::Error;
use crate::log::append::{Append, Appended};
use crate::log::counting::Counting;
use crate::log::mark::Mark;
use crate::log::producers::{Producer, Written};

/// Locked while a batch is put into the log's queue.
#[derive(Debug)]
pub(crate) struct Stamper {
    /// The offsets after all batches that were put there. Its id does not count.
    next: Mark,
    /// Those whose outcome is not known yet.
    queued: VecDeque<Queued>,
}

#[derive(Debug)]
struct Queued {
    first: Stamp,
    last: Option<TransId>,
    written: Written,
}

impl Stamper {
    pub(crate) fn after(end: Mark) -> Stamper {
        Stamper { next: end, queued: VecDeque::new() }
    }

    /// Puts an append into the log's queue, unless its producer has sent it before.
    pub(crate) async fn enqueue(
        &mut self,
        log: &Log,
        (mut append, partition): (Append, u32),
        mut producer: Option<&mut Producer>,
        counting: Counting,
    ) -> Result<Written, Error> {
        let count = append.count()? as u64;
        let (ticket, first) = loop {
            self.forget_finished();
            let known = producer
                .as_mut()
                .zip(append.sequence)
                .map(|(producer, sequence)| producer.admit(sequence, count));
            if let Some(written) = known.transpose()?.flatten() {
                return Ok(written);
            }
            let (first, mut body) =
                (self.next.stamp(partition), BytesMut::from(std::mem::take(&mut append.body)));
            stamp_all(&mut body, first);
            append.body = body.freeze();
            let batch =
                append.sequence.iter().fold(append.batch()?, |batch, sequence| batch.key(sequence.key()));
            let Some(before) = self.queued.back() else { break (log.enqueue(&batch).await?, first) };
            match log.enqueue(&batch.expect_last(before.last)).await {
                // Records without a stamp have come between, or that batch has failed already.
                Err(rtrans::Error::Conflict { .. }) => drop(before.written.clone().await),
                queued => break (queued?, first),
            }
        };
        let last = ticket.id().and_then(|id| TransId::new(id.get() + count - 1));
        let with_offset = move |appended: Appended| Appended {
            offset: appended.first.map(|id| first.offset(id.get())),
            ..appended
        };
        let written =
            counting.outcome_of(ticket).map(move |outcome| outcome.map(with_offset)).boxed().shared();
        self.next.set(partition, first.count + count);
        self.queued.push_back(Queued { first, last, written: written.clone() });
        if let Some((producer, sequence)) = producer.zip(append.sequence) {
            producer.note(sequence, count, last, written.clone());
        }
        Ok(written)
    }

    fn forget_finished(&mut self) {
        while let Some(outcome) = self.queued.front().and_then(|queued| queued.written.clone().now_or_never())
        {
            if outcome.is_ok() {
                self.queued.pop_front();
                continue;
            }
            for Queued { first, .. } in self.queued.drain(..).rev() {
                self.next.set(first.partition, first.count);
            }
        }
    }
}

/// Stamps records that each follow their length.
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
