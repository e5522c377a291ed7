//! Carries over what a directory had before its stream was taken from the journal.
//!
//! A daemon that acknowledges from its disk may have records that never reached the bucket, while its successor has put others
//! there under the same numbers. Both are kept: those of the directory follow, and get the next numbers.

use std::borrow::Cow;

use chunk_store::{ManifestChain, Origin};
use quantity::counted;
use rtrans::{AppendKey, Batch, Likeness, Reader, RecordRef, TransId, TypeNo};
use sealer::Stamp;
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::log::mark::Mark;
use crate::site::name::SEALER;
use crate::stream::Stream;
use crate::stream::requests::Request;

impl Stream {
    /// It can be repeated after a crash, because each append has a key.
    pub(crate) fn take_from_stray(&self) -> Result<(), Error> {
        let named = &self.own()?.named;
        let (card, erasures, home) = named.site.dir.stray::<Request>(&named.table)?;
        named.compare()?;
        let removed = || Error::Superseded("it was removed after this directory was copied".to_owned());
        let met =
            card.meet(Some(&named.card())).filter(|met| met.id == named.card().id).ok_or_else(removed)?;
        named.decide(|own, _| *own = met)?;
        let (old, log) = (home.reader()?, self.log().writer()?);
        let shared = first_unshared(&old, log.reader())?;
        let mut erased: Vec<u64> = erasures.iter().flat_map(Request::named).collect();
        erased.sort_unstable();
        let mut chain = ManifestChain::of(&named.table_store());
        chain.refresh()?;
        let sealer = TransId::after(old.consumer_status(SEALER)?.and_then(|sealer| sealer.position));
        let unsealed = Origin::of(&mut chain)?.first_unsealed(&old).unwrap_or(sealer);
        let (known, mut count, mut end) = (log.keyed_appends()?, 0, None);
        for batch in old.batches(shared.max(unsealed).max(old.first_id())..old.next_id()) {
            let batch = batch?;
            let key = key_of(&old, batch.first());
            let kept = batch.records().filter(|record| erased.binary_search(&record.id.get()).is_err());
            if known.iter().all(|append| append.key != key) {
                let kept =
                    kept.map(|record| self.restamped(record, &mut end)).collect::<Result<Vec<_>, _>>()?;
                count += log
                    .append_batch(
                        &kept
                            .iter()
                            .fold(Batch::new().key(key), |all, (type_no, bytes)| all.push(*type_no, bytes)),
                    )?
                    .count;
            }
        }
        if count > 0 {
            let records = counted(count, "record");
            tracing::warn!(
                stream = named.name,
                "the journal lacked {records} of this directory, which follow under new numbers"
            );
        }
        // The journal may lack an erasure too. Its records have the same numbers in both logs.
        erased.retain(|record| *record < shared.get());
        named.erasures.add_of(erased, log.reader())
    }

    /// Gives a record the next offset of its partition, because others may have its own by now. `end` has the next offsets.
    fn restamped<'r>(
        &self,
        record: RecordRef<'r>,
        end: &mut Option<Mark>,
    ) -> Result<(TypeNo, Cow<'r, [u8]>), Error> {
        let Some(Stamp { partition, .. }) = Stamp::of(record.type_no, record.bytes) else {
            return Ok((record.type_no, record.bytes.into()));
        };
        let end = match end {
            Some(end) => end,
            none => none.insert(self.topic().and_then(|topic| topic.at(topic.ids().end))?),
        };
        let (stamp, mut bytes) = (end.stamp(partition), record.bytes.to_vec());
        stamp.put_on(&mut bytes);
        end.set(partition, stamp.count + 1);
        Ok((record.type_no, bytes.into()))
    }
}

/// Returns the first record of a log that another one does not have under the same id.
fn first_unshared(old: &Reader, new: &Reader) -> Result<TransId, Error> {
    let (mut low, mut high) = (old.first_id().get(), old.next_id().min(new.next_id()).get());
    if low >= high {
        // The ranges do not overlap, so the last record of the lower one says whether they have one history.
        let last = TransId::new(high - 1).map(|last| new.look(old.place(last))).transpose()?;
        return Ok(TransId::new(high).filter(|_| last == Some(Likeness::Same)).unwrap_or(TransId::FIRST));
    }
    let first = low;
    while let Some(middle) = TransId::new(low.midpoint(high)).filter(|_| low < high) {
        if new.look(old.place(middle))? == Likeness::Same {
            low = middle.get() + 1;
        } else {
            high = middle.get();
        }
    }
    Ok(TransId::new(low).filter(|_| low > first).unwrap_or(TransId::FIRST))
}

fn key_of(old: &Reader, first: TransId) -> AppendKey {
    let digest = Sha256::digest(format!("stray {}", old.place(first)));
    AppendKey { key: digest.first_chunk().copied().unwrap_or_default(), digest: 0 }
}
