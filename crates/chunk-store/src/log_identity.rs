//! Checks that a log is the one that was sealed into a store, by comparing one of its records with a digest in the
//! store. Each manifest has the digest of its chunk's last record.
//!
//! A record that cannot be compared counts as matching: one that was *trimmed* (deleted by log retention), or *given
//! up* (corrupt, and an operator has accepted its loss).

use std::ops::RangeInclusive;

use rtrans::{Reader, TransId, TypeNo};

use crate::error::{Error, Halt};
use crate::manifest::Manifest;

/// Returns the BLAKE3 of a record's id, type and bytes.
pub fn record_digest(id: TransId, type_no: TypeNo, bytes: &[u8]) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&id.get().to_le_bytes());
    hasher.update(&type_no.0.to_le_bytes());
    hasher.update(bytes);
    hex::encode(hasher.finalize().as_bytes())
}

/// Checks that a log contains the last record of a chunk under the same id, or has trimmed it. This cannot detect
/// another log that contains an equal record. [`Origin`](crate::Origin) can.
///
/// # Errors
/// [`Error::Halted`] with [`Halt::LogDiffers`] when it does not; [`Error::Log`].
pub fn compare_log(chunk: &Manifest, log: &Reader) -> Result<(), Error> {
    match TransId::new(chunk.last_transid) {
        Some(sealed) if !has_last_record(chunk, log, sealed)? => {
            Err(Halt::LogDiffers { sealed, last: log.last() }.into())
        }
        _ => Ok(()),
    }
}

/// Returns true if the log's record `id_in_log` equals the last record of a chunk, or cannot be compared.
pub(crate) fn has_last_record(chunk: &Manifest, log: &Reader, id_in_log: TransId) -> Result<bool, Error> {
    let id_in_store = TransId::new(chunk.last_transid).unwrap_or(TransId::FIRST);
    has_digest(log, id_in_log, id_in_store, &chunk.last_record)
}

/// Returns true if this record of a log has the digest, or cannot be compared because it was trimmed, skipped or given
/// up as lost.
pub(crate) fn has_record(log: &Reader, id: TransId, digest: &str) -> Result<bool, Error> {
    has_digest(log, id, id, digest)
}

/// Returns true if the log's record `id_in_log` has the digest, or cannot be compared. The digest covers the id that
/// the record has in the store, `id_in_digest`. The two ids can differ if the store was continued with another log.
fn has_digest(log: &Reader, id_in_log: TransId, id_in_digest: TransId, digest: &str) -> Result<bool, Error> {
    match log.read(id_in_log) {
        Ok(Some(record)) => Ok(record_digest(id_in_digest, record.type_no, &record.bytes) == digest),
        Ok(None) => Ok(log.first_from(id_in_log) != id_in_log),
        Err(rtrans::Error::Trimmed { .. }) => Ok(true),
        Err(rtrans::Error::Corrupt(_)) if is_given_up(log, id_in_log..=id_in_log) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Returns true if all these records lie in the log's gaps: their ids were skipped, or an operator has accepted their loss.
pub fn is_given_up(log: &Reader, ids: RangeInclusive<TransId>) -> bool {
    let mut gaps = log.gaps().unwrap_or_default();
    gaps.sort_unstable();
    let mut first_uncovered = *ids.start();
    for (first, last) in gaps {
        if first <= first_uncovered {
            first_uncovered = first_uncovered.max(last.next());
        }
    }
    first_uncovered > *ids.end()
}
