//! `JournalLink`: connects a log to the journal that replicates it to the bucket.
//!
//! With `--ack bucket`, records stay hidden from readers until they are replicated, like records above Kafka's high
//! watermark. With either mode, only replicated records are sealed, so a table is never ahead of the journal.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use rtrans::{AbsentFiles, Log, Moment, Reader, TransId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::Error;
use crate::log::stream_log::StreamLog;

/// The limit on appends with an idempotency key that may await replication. A log persists twice as many keys, so after
/// a failover the new owner can deduplicate every retry.
const KEYED_IN_FLIGHT_MAX: usize = 512;

/// How long an append with an idempotency key waits while `KEYED_IN_FLIGHT_MAX` others await replication.
const KEYED_PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct JournalLink {
    old_files: Arc<dyn AbsentFiles>,
    /// The high watermark that holds back acknowledgements and readers until records are replicated. `None` without
    /// `--ack bucket`.
    gate: Option<ReplicationGate>,
    replicated: Mutex<Option<LogEnd>>,
}

/// How far a replication round has read a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnd {
    pub(crate) version: LogVersion,
    /// The id after the last record.
    pub(crate) next: TransId,
    /// Taken before the log was read. A later rollback gives some of the ids to other records.
    pub(crate) moment: Moment,
}

#[derive(Debug)]
struct ReplicationGate {
    /// The high watermark: the first record id that is hidden from readers. It is 0 until the log is opened, and then
    /// starts at the log's end, because existing records are replicated before any client is served.
    high_watermark: AtomicU64,
    keyed_permits: Arc<Semaphore>,
}

/// Identifies a state of a log's files, so that the replicator can detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogVersion {
    /// How many times the log at this location has been replaced.
    pub(crate) generation: u64,
    pub(crate) batches: u64,
}

impl JournalLink {
    /// Prepares a newly opened writer: hides unreplicated records, and lets it fetch old data files from the bucket.
    pub(super) fn prepare_writer(&self, log: &Log) -> Result<(), rtrans::Error> {
        if let Some(ReplicationGate { high_watermark: hidden, .. }) = &self.gate {
            let first = TransId::new(hidden.load(Ordering::Acquire)).unwrap_or_else(|| log.next_id());
            hidden.fetch_max(first.get(), Ordering::AcqRel);
            log.hide_from(Some(first));
        }
        match log.fetch_from(Arc::clone(&self.old_files)) {
            // A log in format 1 (the original program's layout) cannot fetch old data files from the bucket. Open it
            // anyway: it cannot be replicated either, and the journal reports that error.
            Err(rtrans::Error::Unsupported { .. }) => Ok(()),
            result => result,
        }
    }

    /// Resets the high watermark when the log is replaced, because it is a record id of the old log.
    pub(super) fn reset_watermark(&self) {
        if let Some(gate) = &self.gate {
            gate.high_watermark.store(0, Ordering::Release);
        }
    }
}

impl StreamLog {
    /// Attaches the log to the journal, from which it can fetch old data files. If `waits_for_bucket`, readers see only
    /// the records that [`StreamLog::advance_watermark`] has released.
    pub(crate) fn attach_journal(&self, old_files: Arc<dyn AbsentFiles>, waits_for_bucket: bool) {
        let held = waits_for_bucket.then(|| ReplicationGate {
            high_watermark: 0.into(),
            keyed_permits: Arc::new(Semaphore::new(KEYED_IN_FLIGHT_MAX)),
        });
        self.journal.get_or_init(|| JournalLink { old_files, gate: held, replicated: Mutex::default() });
    }

    fn replication_gate(&self) -> Option<&ReplicationGate> {
        self.journal.get()?.gate.as_ref()
    }

    /// Returns a value that changes whenever the log is written or replaced, or `None` if the log is not open for
    /// writing. Does not block.
    pub(crate) fn version(&self) -> Option<LogVersion> {
        let opened = self.last_opened()?;
        Some(LogVersion { generation: opened.generation, batches: opened.writer.as_ref()?.batches_written() })
    }

    /// Returns the first record that the journal is not known to have, or `None` without a journal.
    pub(crate) fn first_unreplicated(&self) -> Option<TransId> {
        let replicated = *locked(&self.journal.get()?.replicated);
        let Some((end, opened)) = replicated.zip(self.last_opened()) else { return Some(TransId::FIRST) };
        Some(match opened.reader.expect_kept(end.next, end.moment) {
            _ if opened.generation != end.version.generation => TransId::FIRST,
            Ok(()) => end.next,
            Err(rtrans::Error::RolledBack { after }) => TransId::after(after),
            Err(_) => TransId::FIRST,
        })
    }

    /// Advances the high watermark: the bucket has all records before `end`. Ignored if the log was replaced since.
    pub(crate) fn advance_watermark(&self, end: LogEnd) {
        let LogEnd { version, next, .. } = end;
        if let Some(link) = self.journal.get() {
            *locked(&link.replicated) = Some(end);
        }
        if let Some(opened) = self.last_opened()
            && opened.generation == version.generation
            && let Some(gate) = self.replication_gate()
            && let Some(log) = &opened.writer
            && gate.high_watermark.load(Ordering::Acquire) < next.get()
        {
            // Reveal the records to readers before storing the watermark. An append may be acknowledged as soon as the
            // watermark moves, and its client must then be able to read it.
            log.hide_from(Some(next));
            self.changes.send_replace(());
            gate.high_watermark.store(next.get(), Ordering::Release);
        }
    }

    /// Returns whether the record `id` is known to be replicated to the bucket. Does not block.
    pub(crate) fn is_replicated(&self, id: u64) -> bool {
        self.replication_gate().is_some_and(|gate| id < gate.high_watermark.load(Ordering::Acquire))
    }

    /// Acquires one of the `KEYED_IN_FLIGHT_MAX` permits that an append with an idempotency key needs while it awaits
    /// replication. Returns `None` if appends do not wait for the bucket.
    pub(crate) async fn acquire_keyed_permit(&self) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let Some(gate) = self.replication_gate() else { return Ok(None) };
        match Box::pin(timeout(KEYED_PERMIT_TIMEOUT, Arc::clone(&gate.keyed_permits).acquire_owned())).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => Err(Error::unavailable(format!(
                "{KEYED_IN_FLIGHT_MAX} appends with an idempotency key are already waiting for the bucket"
            ))),
        }
    }
}

/// Skips the records from `from` on that are only in the bucket, and returns the id after them. The last data file is
/// always on the disk.
pub(crate) fn first_present(log: &Reader, from: TransId) -> TransId {
    if !log.is_absent(from) {
        return from;
    }
    let mut absent = from;
    let mut present = log.next_id();
    while let Some(middle) =
        TransId::new(absent.get().midpoint(present.get())).filter(|middle| *middle > absent)
    {
        if log.is_absent(middle) {
            absent = middle;
        } else {
            present = middle;
        }
    }
    present
}
