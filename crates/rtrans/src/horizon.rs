//! `Horizon`: how far a reader in another process may read. A record is in the files before it is durable, and the
//! files do not say whether its producer asked for that.
//!
//! The file `tail` says up to where the writer has confirmed its records. What happens to later ones depends on the
//! writer:
//!
//! | The writer | Records after the end in `tail` |
//! |---|---|
//! | keeps `tail` up to date | are being committed, and `tail` will confirm them |
//! | has stopped after a failure | may never reach the disk, whatever a sync says; the next writer decides |
//! | is gone, or is a program that does not attend `tail` | may have been acknowledged: the reader syncs them itself |

use std::io::{self, ErrorKind};

use host::lacks_handles;

use crate::error::Error;
use crate::tail_page::{Report, Tail};

/// What one reader has done to make records durable.
#[derive(Debug, Default)]
pub(crate) struct Horizon {
    /// The last sync. It counts only while `tail` stays the same, because a writer may roll records back.
    synced: Option<Synced>,
}

#[derive(Clone, Debug)]
struct Synced {
    tail: Option<Tail>,
    /// The id after the last record that the sync has covered. A failure is final, because a second sync would
    /// succeed without writing anything.
    outcome: Result<u64, Error>,
}

impl Horizon {
    /// Returns the id after the last record that may be read, of those before `found`. The report must be no older
    /// than the last rollback that those records have followed.
    ///
    /// `sync` makes the records durable. It gets the id up to which this reader has done so before.
    ///
    /// # Errors
    /// If the sync fails. The records before [`Report::confirmed`] may be read even so.
    pub(crate) fn reach(
        &mut self,
        report: Report,
        found: u64,
        sync: impl FnOnce(u64) -> Result<(), Error>,
    ) -> Result<u64, Error> {
        if report.confirmed() >= found || report.is_binding() {
            return Ok(report.confirmed().min(found));
        }
        let synced = self.synced.clone().filter(|synced| synced.tail == report.tail);
        let from = synced.map_or(Ok(0), |synced| synced.outcome)?;
        if from >= found {
            return Ok(found);
        }
        let outcome = sync(from).map(|()| found);
        // Without a file handle, the sync was not even tried.
        if !matches!(outcome, Err(Error::NoHandles(_))) {
            self.synced = Some(Synced { tail: report.tail, outcome: outcome.clone() });
        }
        outcome
    }
}

/// Judges the result of opening and syncing a file or a directory as a reader.
///
/// A missing one was trimmed. A file system that cannot be written, such as an image, has nothing to sync.
pub(crate) fn as_reader(synced: io::Result<()>) -> Result<(), Error> {
    use ErrorKind::{InvalidInput, NotFound, ReadOnlyFilesystem, Unsupported};
    match synced {
        Err(error) if matches!(error.kind(), NotFound | ReadOnlyFilesystem | InvalidInput | Unsupported) => {
            Ok(())
        }
        Err(error) if !lacks_handles(&error) => Err(Error::from(error).unclean()),
        synced => Ok(synced?),
    }
}
