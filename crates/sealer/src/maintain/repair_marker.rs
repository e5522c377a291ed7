//! `RepairMarker`: records in a store that the gaps which lost manifests leave have yet to be filled from the log.
//!
//! Once the loss is accepted, such a gap looks like one of expired rows, and a merge across it would hide it.

use std::borrow::Borrow;

use chunk_store::{Error, Manifest, Store};

use crate::files::stored_shape::generation;

const MARKER_FILE: &str = "upkeep/repair.json";
const MARKER_BYTES_MAX: u64 = 1024;

/// The marker of an unfinished repair. The server sets it before [`accept_loss`](crate::accept_loss), and clears it after
/// [`TableRepair::fill_gaps`](crate::TableRepair::fill_gaps). Each method fails with [`Error::Store`].
#[derive(Clone, Copy, Debug)]
pub struct RepairMarker<'a>(&'a Store);

impl RepairMarker<'_> {
    /// Returns the marker of a table's store.
    pub fn of(store: &Store) -> RepairMarker<'_> {
        RepairMarker(store)
    }

    /// Returns whether a repair is running or was interrupted.
    pub fn is_set(self) -> Result<bool, Error> {
        Ok(self.0.place().get(MARKER_FILE, MARKER_BYTES_MAX)?.is_some())
    }

    /// Begins a repair.
    pub fn set(self) -> Result<(), Error> {
        self.0.place().put(MARKER_FILE, "{}".into())
    }

    /// Ends a repair.
    pub fn clear(self) -> Result<(), Error> {
        self.0.place().remove(MARKER_FILE)
    }

    /// Fails if a merge of these consecutive chunks could hide a gap that has yet to be filled.
    pub(crate) fn ensure_mergeable(self, chunks: &[impl Borrow<Manifest>]) -> Result<(), Error> {
        let Some(first) = chunks.first().map(Borrow::borrow) else { return Ok(()) };
        let has_gap = chunks
            .array_windows()
            .any(|[one, next]| one.borrow().last_transid + 1 < next.borrow().first_transid);
        if generation(first).is_some() && has_gap && self.is_set()? {
            let what = format!(
                "the repair of lost manifests is unfinished: run `loghold stream accept-loss {}` again",
                first.dataset
            );
            return Err(Error::Store { what, is_transient: false });
        }
        Ok(())
    }
}
