//! `Copied`: what a log has to do with the journal that copies it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rtrans::{AbsentFiles, Log, TransId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::Error;
use crate::log::stream_log::StreamLog;

/// So many appends with a key may wait for the bucket. A log remembers twice as many, so a successor knows each repeat.
const KEYED_MAX: usize = 512;

/// How long a further one waits for its turn.
const TURN_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Copied {
    old_files: Arc<dyn AbsentFiles>,
    /// `None` unless answers and readers wait for the bucket.
    held: Option<Held>,
}

#[derive(Debug)]
struct Held {
    /// The first record that readers do not get yet. It is 0 before the log is opened: the bucket gets all that it has then
    /// before any client can ask.
    hidden: AtomicU64,
    keyed: Arc<Semaphore>,
}

/// A state of a log's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// How many other logs were in its home before.
    pub(crate) generation: u64,
    pub(crate) batches: u64,
}

impl Copied {
    /// Sets up a writer that nobody has used yet.
    pub(super) fn prepare(&self, log: &Log) -> Result<(), rtrans::Error> {
        if let Some(Held { hidden, .. }) = &self.held {
            let first = TransId::new(hidden.load(Ordering::Acquire)).unwrap_or_else(|| log.next_id());
            hidden.fetch_max(first.get(), Ordering::AcqRel);
            log.hide_from(Some(first));
        }
        match log.fetch_from(Arc::clone(&self.old_files)) {
            // The journal reports such a log.
            Err(rtrans::Error::Unsupported { .. }) => Ok(()),
            set => set,
        }
    }

    /// The next writer is that of another log.
    pub(super) fn forget_log(&self) {
        self.held.iter().for_each(|held| held.hidden.store(0, Ordering::Release));
    }
}

impl StreamLog {
    /// Lets it fetch old files. If it `is_held`, readers get only the records that [`StreamLog::show_before`] has shown.
    pub(crate) fn join_journal(&self, old_files: Arc<dyn AbsentFiles>, is_held: bool) {
        let held = is_held.then(|| Held { hidden: 0.into(), keyed: Arc::new(Semaphore::new(KEYED_MAX)) });
        self.copied.get_or_init(|| Copied { old_files, held });
    }

    fn held(&self) -> Option<&Held> {
        self.copied.get()?.held.as_ref()
    }

    /// Returns the state of its files, unless it is not open. It waits for nothing.
    pub(crate) fn version(&self) -> Option<Version> {
        let opened = self.last_opened()?;
        Some(Version { generation: opened.generation, batches: opened.writer.as_ref()?.batches_written() })
    }

    /// Notes that the bucket has the records before this one, of the log in that version.
    pub(crate) fn show_before(&self, next: TransId, version: Version) {
        let opened = self.last_opened().filter(|opened| opened.generation == version.generation);
        if let Some((held, log)) = self.held().zip(opened.as_ref().and_then(|opened| opened.writer.as_ref()))
            && held.hidden.load(Ordering::Acquire) < next.get()
        {
            // Readers come first, because an answer may be given as soon as this number has moved.
            log.hide_from(Some(next));
            self.changes.send_replace(());
            held.hidden.store(next.get(), Ordering::Release);
        }
    }

    /// Returns whether the bucket is known to have a record. It waits for nothing.
    pub(crate) fn is_shown(&self, id: u64) -> bool {
        self.held().is_some_and(|held| id < held.hidden.load(Ordering::Acquire))
    }

    /// Returns the permission for one more append with a key to wait for the bucket, if appends do that.
    pub(crate) async fn admit_keyed(&self) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let Some(held) = self.held() else { return Ok(None) };
        let turn = Box::pin(timeout(TURN_MAX, Arc::clone(&held.keyed).acquire_owned())).await;
        let crowded = || Error::Later(format!("{KEYED_MAX} appends with a key wait for the bucket already"));
        turn.ok().and_then(Result::ok).map(Some).ok_or_else(crowded)
    }
}
