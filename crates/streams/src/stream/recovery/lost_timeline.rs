//! Rejoins a log with its table after damage has destroyed the timeline by which the store recognizes the log.
//!
//! Without that timeline, the store takes the log for another one. It would refuse it, or seal its records a second time.
//! The log's records are therefore compared with the table's rows. If they are the same, a note in the store lets the log
//! continue after the last sealed record, and every record keeps its id.

use std::collections::BTreeMap;

use chunk_store::{Halt, Manifest, ManifestChain, Origin, is_given_up, record_digest};
use rtrans::{Reader, Record, TransId};
use sealer::{Continuation, continue_store};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::metadata::name::SEALER;
use crate::stream::recovery::content::has_same_content;
use crate::stream::{NamedStream, rows};

/// Limits on the newest intact records that are compared with their rows. They are held in memory.
const COMPARED_MAX: usize = 4096;
const COMPARED_BYTES_MAX: usize = 16 << 20;

/// What the records of a log say about a table that does not recognize it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The log continues the table with this record.
    Continues(TransId),
    /// Each record with a sealed id is damaged. The log continues the table once they are given up.
    AllDamaged,
    /// The table has records of another log, or nothing shows that it has not.
    Differs,
}

impl NamedStream {
    /// Lets the log continue its table, if the store does not recognize it although it has the table's records. Returns
    /// whether it did. The caller must hold the write lock of the alignment.
    pub(super) fn rejoin_table(&self) -> Result<bool, Error> {
        let NamedStream { state, output, .. } = self;
        let Some(Evidence::Continues(next)) = self.compare_with_table()? else { return Ok(false) };
        state.node.ownership.ensure_owner()?;
        output.without_sealer(|| {
            let (plan, store, log) = output.plan_store_and_log()?;
            let mut continuation = Continuation::default();
            continuation.from = Some(next);
            // This overrules the store's own answer, which follows from the wrong timelines.
            continuation.accepts_loss = true;
            continue_store(&plan, &log, &store, continuation)
        })?;
        let message = "the stream's log lost a timeline through corruption or a repair, and continues its table with \
            the same ids";
        tracing::warn!(stream = state.name, "{message}");
        output.clear_failures();
        output.wake();
        Ok(true)
    }

    /// Compares the log with the table. Returns `None` if the store recognizes the log. Changes nothing.
    pub(super) fn compare_with_table(&self) -> Result<Option<Evidence>, Error> {
        let log = self.reader()?;
        let mut chain = ManifestChain::of(&self.state.table_store());
        chain.refresh()?;
        let mut origin = Origin::default();
        match origin.join(&mut chain, &log) {
            Err(sealer::Error::Halted(Halt::LogDiffers { .. })) => origin.ensure_complete()?,
            joined => return Ok(joined.map(|_| None)?),
        }
        chain.head().map(|head| self.compare_with_chunk(&log, head, &origin)).transpose()
    }

    fn compare_with_chunk(&self, log: &Reader, head: &Manifest, origin: &Origin) -> Result<Evidence, Error> {
        let is_in_range = |sealed: &TransId| (log.first_id()..=log.next_id()).contains(&sealed.next());
        let Some(sealed) = TransId::new(head.last_transid).filter(is_in_range) else {
            return Ok(Evidence::Differs);
        };

        let continues_if =
            |is_same| if is_same { Evidence::Continues(sealed.next()) } else { Evidence::Differs };
        if log.first_id() > sealed {
            // All sealed records are trimmed, but the log has noted how far it was sealed.
            let position = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
            return Ok(continues_if(position == Some(sealed)));
        }

        let has_last_record = match log.read(sealed) {
            Ok(Some(last)) if record_digest(sealed, last.type_no, &last.bytes) == head.last_record => true,
            // A record that was refilled from its row has other bytes. Without notes, only the rows can tell.
            Ok(Some(_)) if origin.sealed_timelines().is_empty() => false,
            Ok(None) if log.first_from(sealed) != sealed => false,
            Ok(_) => return Ok(Evidence::Differs),
            Err(rtrans::Error::Corrupt(_)) => false,
            Err(error) => return Err(error.into()),
        };

        let is_damaged = !has_last_record || self.log().damage_check(log).is_damaged()?;
        let erased = self.state.erasures.pending()?.union(&self.state.metadata().deletions.erased);
        let records = newest_intact(log, sealed, &erased)?;
        let (Some(oldest), Some(newest)) = (records.keys().next(), records.keys().next_back()) else {
            // No record that anybody can read has a sealed id, so none can be skipped or sealed twice.
            let is_settled = has_last_record || is_given_up(log, log.first_id()..=sealed);
            return Ok(if is_settled { continues_if(is_damaged) } else { Evidence::AllDamaged });
        };

        // An intact record after the last matching one could be missing from the table. The digest suffices for a last
        // record whose row has expired, unless nothing explains why the store does not recognize the log.
        let mut is_newest_sealed = has_last_record && is_damaged;
        let may_lack_values = is_damaged && !self.state.metadata().has_only_plain_pins();
        let schema = if may_lack_values { self.sealed_schema()? } else { None };
        for row in rows::records(&self.state.table_store(), oldest.get()..newest.get() + 1) {
            let row = row?;
            let Some(record) = records.get(&row.id) else { continue };
            let kept = schema.as_ref().and_then(|schema| schema.without_dropped(record));
            if !is_same_record(kept.as_ref().unwrap_or(record), &row, is_damaged) {
                return Ok(Evidence::Differs);
            }
            is_newest_sealed |= row.id == *newest;
        }
        Ok(continues_if(is_newest_sealed))
    }
}

/// Returns the newest intact records up to `last`, except for the `erased` ones.
fn newest_intact(log: &Reader, last: TransId, erased: &IdSet) -> Result<BTreeMap<TransId, Record>, Error> {
    let mut records = BTreeMap::new();
    let mut bytes = 0;
    for record in log.scan_rev(..=last) {
        let record = match record {
            Err(rtrans::Error::Corrupt(_)) => continue,
            record => record?,
        };
        if !erased.contains(record.id.get()) {
            bytes += record.bytes.len();
            records.insert(record.id, record);
        }
        if records.len() >= COMPARED_MAX || bytes >= COMPARED_BYTES_MAX {
            break;
        }
    }
    Ok(records)
}

/// Returns whether a row was made of this record. A row does not have a record's exact bytes, but it has the microsecond
/// of its append. Only the records of a batch with a damaged head have lost theirs, and are compared by value.
fn is_same_record(record: &Record, row: &Record, is_log_damaged: bool) -> bool {
    let has_same_time = record.appended_at.is_some() && record.appended_at == row.appended_at;
    record.type_no == row.type_no && (has_same_time || (is_log_damaged && has_same_content(record, row)))
}
