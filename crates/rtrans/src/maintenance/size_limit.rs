//! The size limit, which makes a log a bounded queue.

use crate::error::Error;
use crate::log::Log;
use crate::size_limit::{AtLimit, Dropped};
use crate::store::Store;

/// The smallest size limit. The first file of a log has 256 KiB, and must fit beside the second.
const BYTES_MIN: u64 = 1 << 20;

/// The largest block size under a size limit. A trim takes a block, and must fit into the reserve of the last file.
const BLOCK_BYTES_MAX: u32 = 512;

/// # A bounded queue
impl Log {
    /// Limits the total length of the log's files, and makes the log trim what all consumers have processed. `at_limit`
    /// says what an append does if that does not free enough space. Commits of consumers always succeed.
    ///
    /// ```
    /// use rtrans::{AtLimit, Error, Log, Options, TypeNo};
    ///
    /// # let dir = tempfile::tempdir()?;
    /// let log = Log::open(dir.path(), Options::default())?;
    /// log.limit_size(1 << 20, AtLimit::Refuse)?;
    /// let mut mail = log.consumer("mail")?;
    ///
    /// let message = [0; 50_000];
    /// let error = std::iter::repeat_with(|| log.append(TypeNo(1), &message)).find_map(Result::err);
    /// assert!(matches!(error, Some(Error::SizeLimit { .. })));
    ///
    /// let records = mail.next_batch(10)?;
    /// mail.commit(records[9].id)?;
    /// log.append(TypeNo(1), &message)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// - The limit is not stored: set it directly after each open. Open all consumers before the first commit or
    ///   append, which may trim. A log without consumers counts all of its records as unprocessed.
    /// - Records are trimmed in whole files, which have at most an eighth of the limit. One append may take a quarter.
    /// - The files stay within the limit plus 64 KiB. That margin holds short files for rollbacks and the like, and the
    ///   position files of 250 consumers (7 on btrfs). Only a log whose state, such as its idempotency keys, takes over a
    ///   tenth of the limit can exceed it.
    /// - A rollback, a skip, [`Log::finalize`] and a trim that frees no file take space too. They fail with
    ///   [`Error::SizeLimit`] if there is none, whatever `at_limit` says.
    /// - A log that is larger already is at its limit. But a file that was preallocated at over half of the limit counts
    ///   only with its records, so such a log shrinks when they are consumed.
    ///
    /// # Errors
    /// [`Error::BadParameters`] for less than 1 MiB, or a `data_blk_size` above 512. [`Error::Unsupported`] in format 1.
    /// The errors of [`Log::append`].
    #[doc(alias("bound", "capacity", "quota"))]
    pub fn limit_size(&self, bytes_max: u64, at_limit: AtLimit) -> Result<(), Error> {
        self.reader().ensure_open()?;
        let parameters = self.parameters();
        if parameters.format_version == 1 {
            return Err(Error::Unsupported {
                what: "a size limit needs format 2",
                instead: "import the log into a new log of format 2",
            });
        }
        if bytes_max < BYTES_MIN {
            let wanted = format!("it must be at least {BYTES_MIN} (1 MiB)");
            return Err(Error::BadParameters { name: "the size limit", given: bytes_max, wanted });
        }
        if parameters.data_blk_size > BLOCK_BYTES_MAX {
            let wanted = format!("a size limit needs at most {BLOCK_BYTES_MAX}");
            return Err(Error::BadParameters {
                name: "data_blk_size",
                given: parameters.data_blk_size.into(),
                wanted,
            });
        }
        self.inner.commit.limit_size(bytes_max, at_limit)
    }

    /// Like [`Log::limit_size`], but does not block its thread.
    ///
    /// # Errors
    /// Same as [`Log::limit_size`].
    #[cfg(feature = "async")]
    pub async fn limit_size_async(&self, bytes_max: u64, at_limit: AtLimit) -> Result<(), Error> {
        self.unblocked(move |log| log.limit_size(bytes_max, at_limit)).await
    }

    /// Returns what [`AtLimit::DropOldest`] has dropped since the last call, or `None` if nothing. It also works after
    /// the log was closed.
    pub fn take_dropped(&self) -> Option<Dropped> {
        self.inner.commit.inspect_closed_store(|store| match store {
            Store::Format1(_) => None,
            Store::Format2(writer) => writer.take_dropped(),
        })?
    }
}
