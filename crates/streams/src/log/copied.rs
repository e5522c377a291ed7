//! `JournalLink`: connects a log to the journal that replicates it to the bucket.
//!
//! With `--ack bucket`, records stay hidden from readers until they are replicated, like records above Kafka's high
//! watermark.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rtrans::{AbsentFiles, Log, TransId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::Error;
use crate::log::stream_log::StreamLog;

/// The limit on appends with an idempotency key that may await replication. A log persists twice as many keys, so after
/// a failover the new owner can deduplicate every retry.
const KEYED_MAX: usize = 512;

/// How long a keyed append waits for a permit when that limit is reached.
const TURN_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Copied {
    old_files: Arc<dyn AbsentFiles>,
    /// `None` unless acknowledgements and readers wait for replication to the bucket.
    held: Option<Held>,
}

#[derive(Debug)]
struct Held {
    /// The high watermark: the first record id that is hidden from readers. It is 0 until the log is opened. All
    /// records that exist at that point are replicated before any client is served.
    hidden: AtomicU64,
    keyed: Arc<Semaphore>,
}

/// Identifies a state of a log's files, so that the replicator can detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// How many times the log at this location has been replaced.
    pub(crate) generation: u64,
    pub(crate) batches: u64,
}

impl Copied {
    /// Prepares a newly opened writer: hides unreplicated records, and lets it fetch old data files from the bucket.
    pub(super) fn prepare(&self, log: &Log) -> Result<(), rtrans::Error> {
        if let Some(Held { hidden, .. }) = &self.held {
            let first = TransId::new(hidden.load(Ordering::Acquire)).unwrap_or_else(|| log.next_id());
            hidden.fetch_max(first.get(), Ordering::AcqRel);
            log.hide_from(Some(first));
        }
        match log.fetch_from(Arc::clone(&self.old_files)) {
            // The journal itself reports a log that does not support fetching.
            Err(rtrans::Error::Unsupported { .. }) => Ok(()),
            result => result,
        }
    }

    /// Resets the high watermark, because the next writer belongs to a different log.
    pub(super) fn forget_log(&self) {
        if let Some(gate) = &self.held {
            gate.hidden.store(0, Ordering::Release);
        }
    }
}

impl StreamLog {
    /// Attaches the log to the journal, from which it can fetch old data files. If `waits_for_bucket`, readers see only
    /// the records that [`StreamLog::show_before`] has released.
    pub(crate) fn join_journal(&self, old_files: Arc<dyn AbsentFiles>, waits_for_bucket: bool) {
        let held =
            waits_for_bucket.then(|| Held { hidden: 0.into(), keyed: Arc::new(Semaphore::new(KEYED_MAX)) });
        self.copied.get_or_init(|| Copied { old_files, held });
    }

    fn held(&self) -> Option<&Held> {
        self.copied.get()?.held.as_ref()
    }

    /// Returns the version of the log's files, or `None` if the log is not open for writing. Does not block.
    pub(crate) fn version(&self) -> Option<Version> {
        let opened = self.last_opened()?;
        Some(Version { generation: opened.generation, batches: opened.writer.as_ref()?.batches_written() })
    }

    /// Advances the high watermark: the bucket has all records before `next`. Ignored if the log was replaced after
    /// `version`.
    pub(crate) fn show_before(&self, next: TransId, version: Version) {
        if let Some(opened) = self.last_opened()
            && opened.generation == version.generation
            && let Some(gate) = self.held()
            && let Some(log) = &opened.writer
            && gate.hidden.load(Ordering::Acquire) < next.get()
        {
            // Readers must see the records first, because an append may be acknowledged as soon as the watermark moves.
            log.hide_from(Some(next));
            self.changes.send_replace(());
            gate.hidden.store(next.get(), Ordering::Release);
        }
    }

    /// Returns whether the record `id` is known to be replicated to the bucket. Does not block.
    pub(crate) fn is_shown(&self, id: u64) -> bool {
        self.held().is_some_and(|gate| id < gate.hidden.load(Ordering::Acquire))
    }

    /// Acquires a permit for one more keyed append to await replication. Returns `None` if appends do not wait for the
    /// bucket.
    pub(crate) async fn admit_keyed(&self) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let Some(gate) = self.held() else { return Ok(None) };
        match Box::pin(timeout(TURN_MAX, Arc::clone(&gate.keyed).acquire_owned())).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => Err(Error::Later(format!("{KEYED_MAX} appends with a key wait for the bucket already"))),
        }
    }
}
