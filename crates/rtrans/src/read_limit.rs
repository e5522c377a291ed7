//! `ReadLimit`: the high watermark of a reader in another process. A record appears in the data files before it is
//! durable, and the files do not say which durability level its producer requested.
//!
//! The writer *confirms* records in the file `tail` once they have reached that level. Whether later records may be
//! read depends on the writer:
//!
//! | The writer | Records after the end in `tail` |
//! |---|---|
//! | keeps `tail` up to date | are being committed, and `tail` will confirm them |
//! | has stopped after a failure | may never reach the disk, even if an fsync succeeds; the next writer decides |
//! | has exited, or does not maintain `tail` | may have been acknowledged: the reader fsyncs them itself |

use std::io::{self, ErrorKind};

use host::lacks_handles;

use crate::error::Error;
use crate::tail_file::{Tail, TailStatus};

/// Tracks which unconfirmed records a reader has made durable itself.
#[derive(Debug, Default)]
pub(crate) struct ReadLimit {
    /// The reader's last fsync. It is valid only while `tail` is unchanged, because a writer may roll records back.
    synced: Option<Synced>,
}

/// An fsync by the reader.
#[derive(Clone, Debug)]
struct Synced {
    /// The contents of the file `tail` at that time.
    tail: Option<Tail>,
    /// The id after the last record that the fsync covered. A failure is permanent, because a second fsync would
    /// succeed without writing anything.
    outcome: Result<u64, Error>,
}

impl ReadLimit {
    /// Returns the id after the last record that may be read. `written_end` is the id after the last record in the
    /// files. `status` must have been read after any rollback that preceded those records.
    ///
    /// `sync` makes the records durable. Its argument is the id up to which this reader has already synced them.
    ///
    /// # Errors
    /// If the fsync fails. The records before [`TailStatus::confirmed`] may still be read.
    pub(crate) fn readable_end(
        &mut self,
        status: TailStatus,
        written_end: u64,
        sync: impl FnOnce(u64) -> Result<(), Error>,
    ) -> Result<u64, Error> {
        if status.confirmed() >= written_end || status.is_authoritative() {
            return Ok(status.confirmed().min(written_end));
        }

        let synced = self.synced.clone().filter(|synced| synced.tail == status.tail);
        let synced_end = synced.map_or(Ok(0), |synced| synced.outcome)?;
        if synced_end >= written_end {
            return Ok(written_end);
        }

        let outcome = sync(synced_end).map(|()| written_end);
        // Without a file descriptor the fsync was never attempted, so it may be retried.
        if !matches!(outcome, Err(Error::NoHandles(_))) {
            self.synced = Some(Synced { tail: status.tail, outcome: outcome.clone() });
        }
        outcome
    }
}

/// Converts the result of a reader's attempt to open and fsync a file or a directory.
///
/// Two cases count as success: a missing file was trimmed, and a file system that is read-only or does not support the
/// fsync has nothing to sync.
pub(crate) fn reader_sync_result(synced: io::Result<()>) -> Result<(), Error> {
    use ErrorKind::{InvalidInput, NotFound, ReadOnlyFilesystem, Unsupported};
    match synced {
        Err(error) if matches!(error.kind(), NotFound | ReadOnlyFilesystem | InvalidInput | Unsupported) => {
            Ok(())
        }
        Err(error) if !lacks_handles(&error) => Err(Error::from(error).non_retryable()),
        synced => Ok(synced?),
    }
}
