//! Removes records from a log. A *trim* removes the oldest ones, and a retention policy decides how many. A *rollback*
//! removes the newest ones, unless they are *finalized*: declared permanent by the caller.

use std::time::Duration;

use crate::bytes::micros_of;
use crate::control::Control;
use crate::error::Error;
use crate::ids::TransId;
use crate::log::Log;
use crate::positions;
use crate::store::Segments;

/// A retention policy. Every limit that is set applies. The oldest records are removed first, and disk space is freed
/// in whole files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The limit on the total size of the data files with records, in bytes. The last file is always kept. Format 2
    /// only.
    ///
    /// The log also has a preallocated file, which [`Log::retain`] limits to an eighth of this size, or 256 KiB. If the
    /// limit is above eight full files, it keeps two more for recycling. [`Log::limit_size`] counts all files, and
    /// enforces its limit at all times.
    pub bytes_max: Option<u64>,
    /// The maximum age of a record, by the writer's clock. Format 2 only.
    pub age_max: Option<Duration>,
    /// The maximum number of records.
    pub records_max: Option<u64>,
    /// Whether records are kept until every consumer has processed them.
    pub consumers: Consumers,
}

/// Whether lagging consumers hold back retention.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consumers {
    /// Keep a record until every consumer has processed it.
    #[default]
    Protect,
    /// Remove records regardless of consumers. A consumer that had not processed them gets an error.
    Ignore,
}

/// The result of a trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Trimmed {
    /// The first remaining record, or `None` if there is none.
    pub first: Option<TransId>,
    /// The number of records removed.
    pub records: u64,
}

/// A consumer that holds back retention: it has not yet processed some of the records to be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Blocker {
    /// The consumer's name.
    pub consumer: String,
    /// The consumer's committed position: the last record that it has processed.
    pub position: Option<TransId>,
    /// The number of records to be removed that the consumer has not processed.
    pub records: u64,
}

/// # Retention
impl Log {
    /// Applies a retention policy: removes the records that exceed its limits.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an age or size limit in format 1, and the errors of [`Log::trim_before`].
    pub fn retain(&self, policy: &Retention) -> Result<Trimmed, Error> {
        let first = self.first_kept(policy)?;
        if let Some(bytes_max) = policy.bytes_max {
            self.inner.commit.inspect_store(|store| store.fit_files_to_retention(bytes_max))?;
        }
        match first {
            Some(first) => self.trim(first, policy.consumers),
            None => Ok(Trimmed { first: self.first(), records: 0 }),
        }
    }

    /// Like [`Log::retain`], but does not block its thread.
    ///
    /// # Errors
    /// Same as [`Log::retain`].
    #[cfg(feature = "async")]
    pub async fn retain_async(&self, policy: &Retention) -> Result<Trimmed, Error> {
        let policy = *policy;
        self.unblocked(move |log| log.retain(&policy)).await
    }

    /// Truncates the start of the log (a *trim*): removes the records before `first`. They become unreadable, and a
    /// file is deleted once all of its records are removed.
    ///
    /// The commit point is the fsync of the new first id. In format 1 it is the removal of whole directories, which may
    /// leave more records than requested.
    ///
    /// # Errors
    /// [`Error::BeyondEnd`] if `first` is after the end of the log, and the errors of [`Log::append`].
    pub fn trim_before(&self, first: TransId) -> Result<Trimmed, Error> {
        self.trim(first, Consumers::Ignore)
    }

    /// Returns the first record that [`Log::retain`] would keep, without removing anything.
    ///
    /// # Errors
    /// The errors of [`Log::retain`].
    pub fn first_kept(&self, policy: &Retention) -> Result<Option<TransId>, Error> {
        self.reader().ensure_open()?;
        let (first, next) = self.reader().segments.bounds();
        let mut keep_from = first;
        if let Some(records_max) = policy.records_max {
            keep_from =
                self.reader().segments.with_skips(|skips| skips.start_of_last(first..next, records_max));
        }
        if let Some(age_max) = policy.age_max {
            let cutoff = self.inner.commit.clock.wall().checked_sub(age_max);
            if let Some(cutoff) = cutoff {
                keep_from = keep_from.max(self.seek_time(cutoff)?.map_or(next, TransId::get));
            }
        }
        if let Some(bytes_max) = policy.bytes_max {
            keep_from = keep_from.max(self.first_id_within_size(bytes_max)?);
        }

        if policy.consumers == Consumers::Protect {
            self.reader().refresh()?;
            let slowest =
                self.consumers()?.into_iter().map(|consumer| TransId::after(consumer.position)).min();
            keep_from = keep_from.min(slowest.map_or(u64::MAX, TransId::get)).max(first);
        }
        Ok(TransId::new(keep_from))
    }

    /// Returns the consumers that have not processed all records before `first`.
    ///
    /// # Errors
    /// The errors of [`Log::consumers`].
    pub fn who_blocks(&self, first: TransId) -> Result<Vec<Blocker>, Error> {
        self.reader().refresh()?;
        let consumers = self.consumers()?;
        let blockers = consumers.into_iter().map(|consumer| Blocker {
            records: self.reader().count(TransId::after(consumer.position)..first),
            consumer: consumer.name,
            position: consumer.position,
        });
        Ok(blockers.filter(|blocker| blocker.records > 0).collect())
    }

    fn trim(&self, mut first: TransId, consumers: Consumers) -> Result<Trimmed, Error> {
        // The inner `Result` carries a failure to read the position files past `with_store`, which handles errors of
        // the log's own files.
        let trimmed = self.inner.commit.with_store(|store| {
            // A consumer may have been opened or rewound since the caller chose `first`.
            if consumers == Consumers::Protect {
                match positions::slowest(self.disk(), store.state()) {
                    Ok(slowest) => first = slowest.map_or(first, |slowest| first.min(slowest.next)),
                    Err(error) => return Ok(Err(error)),
                }
            }

            let (old_first, old_next) = self.reader().segments.bounds();
            // The log cannot be rolled back during this check. A first id after the end would hide records
            // that are appended later.
            if first.get() > old_next {
                return Err(Error::BeyondEnd { id: first, last: TransId::new(old_next.saturating_sub(1)) });
            }
            if first.get() > old_first {
                if store.has_controls() {
                    store.commit_control(Control::First(first.get()))?;
                }
                store.drop_before(first.get())?;
            }

            let removed = old_first..self.first_id().get();
            Ok(Ok(Trimmed { first: self.first(), records: store.state().skips.count(removed) }))
        });
        trimmed.flatten()
    }

    pub(crate) fn ensure_controls_supported(&self) -> Result<(), Error> {
        self.reader().ensure_open()?;
        if self.parameters().format_version > 1 {
            return Ok(());
        }
        Err(Error::Unsupported {
            what: "format 1 cannot store marks, epochs or positions in other logs",
            instead: "import the log into a new log of format 2",
        })
    }

    /// Returns the first record of the last files that together have at most `bytes_max` bytes.
    fn first_id_within_size(&self, bytes_max: u64) -> Result<u64, Error> {
        let Segments::Format2(set) = &self.reader().segments else {
            return Err(Error::Unsupported {
                what: "retention by size needs format 2",
                instead: "limit the number of records, or import the log into a new log of format 2",
            });
        };
        let slots = set.slots();
        let mut bytes = 0u64;
        let mut first = None;
        // The last file is always kept. A file with one large record is larger than the others.
        for slot in slots.iter().rev() {
            bytes = bytes.saturating_add(set.bytes_of(slot)?);
            if first.is_some() && bytes > bytes_max {
                break;
            }
            first = Some(slot.header.first);
        }
        Ok(first.unwrap_or(0))
    }
}

/// # Rollback
impl Log {
    /// Rolls the log back: durably removes all records after `last`, or all records for `None`. `Follow` iterators get
    /// an error, and consumer positions after `last` are moved back.
    ///
    /// # Errors
    /// [`Error::Finalized`] if a finalized record would be removed, [`Error::Trimmed`] if `last` was trimmed, and
    /// [`Error::BeyondEnd`].
    pub fn truncate_after(&self, last: Option<TransId>) -> Result<(), Error> {
        self.inner.commit.without_appends(|store| {
            let (first, next) = self.reader().segments.bounds();
            let after = last.map_or(first.saturating_sub(1), TransId::get);
            if let Some(upto) = TransId::new(store.state().finalized).filter(|upto| after < upto.get()) {
                return Err(Error::Finalized { upto });
            }
            if let Some(id) = last.filter(|id| id.get() >= next) {
                return Err(Error::BeyondEnd { id, last: TransId::new(next.saturating_sub(1)) });
            }
            self.reader().ensure_not_trimmed(after.saturating_add(1))?;
            if after.saturating_add(1) >= next {
                return Ok(());
            }
            store.roll_back(after, micros_of(self.inner.commit.clock.wall()))
        })
    }

    /// Durably finalizes all records up to and including `id`, so that they cannot be rolled back. The finalized
    /// position never moves backwards.
    ///
    /// # Errors
    /// [`Error::BeyondEnd`]; [`Error::Unsupported`] in format 1.
    pub fn finalize(&self, id: TransId) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        self.inner.commit.with_store(|store| {
            // The log cannot be rolled back during this check. An id past the end would finalize records that are
            // appended later.
            let last = TransId::new(store.next().saturating_sub(1));
            if Some(id) > last {
                return Err(Error::BeyondEnd { id, last });
            }
            store.commit_control(Control::Finalized(id.get()))
        })
    }

    /// Returns the last finalized record.
    ///
    /// # Errors
    /// The error from [`Log::failure`].
    pub fn finalized(&self) -> Result<Option<TransId>, Error> {
        self.inner.commit.inspect_store(|store| TransId::new(store.state().finalized))
    }
}
