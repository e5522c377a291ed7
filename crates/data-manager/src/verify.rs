//! The request, progress and result of a *verification*, which checks in the background that the chunks on disk still
//! have their recorded lengths and digests.
//!
//! The caller holds a [`Verification`], through which the background task reports its progress and its result.

use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{oneshot, watch};

use crate::data_chunk::ChunkId;
use crate::sync::lock;

/// Which chunks to verify, how thoroughly, and how fast.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Verify {
    /// The chunks to verify. If empty, all ready chunks.
    pub chunks: Vec<ChunkId>,
    /// How thoroughly to check.
    pub depth: Depth,
    /// The read rate limit, in bytes per second.
    pub bytes_per_second_max: Option<u64>,
}

/// How thoroughly chunks are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Depth {
    /// Reads every byte and compares the digests.
    #[default]
    Digests,
    /// Checks that every file exists and has the right length. The data manager does this in the background at every
    /// startup. A program that may exit before that finishes can use this depth for the chunks that it is about to
    /// read.
    Lengths,
}

/// The result of a verification.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifyReport {
    /// Chunks without corruption. With [`Depth::Lengths`], only the lengths were compared.
    pub sound: u64,
    /// Chunks without digests, because another program put them there. Only their lengths were checked.
    pub without_digest: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// Corrupt chunks, each with a description of the corruption. Lookups no longer find them, and their files are
    /// moved to the quarantine directory. They are downloaded again if their source is known.
    ///
    /// Chunks that the startup scan found corrupt are included in the first verification that covers them.
    pub damaged: Vec<(ChunkId, String)>,
}

/// The progress of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VerifyProgress {
    /// Chunks that have been checked, with any result.
    pub chunks_done: u64,
    /// Chunks to check in total.
    pub chunks_total: u64,
    /// Bytes that have been read, or no longer need to be.
    pub bytes_done: u64,
    /// Bytes to read in total.
    pub bytes_total: u64,
}

/// A verification in progress. Dropping this handle does not cancel it.
#[derive(Debug)]
pub struct Verification {
    /// `None` after the report was returned.
    report: Option<oneshot::Receiver<VerifyReport>>,
    progress: watch::Receiver<VerifyProgress>,
}

/// The sender of a report. It is shared, so that closing the data manager can drop it and so wake the waiting caller.
/// It is `None` after that, or after the report was sent.
type ReportSlot = Mutex<Option<oneshot::Sender<VerifyReport>>>;

/// The sending end of a [`Verification`].
#[derive(Debug)]
pub(crate) struct Reporter {
    slot: Arc<ReportSlot>,
    pub(crate) progress: watch::Sender<VerifyProgress>,
}

impl Reporter {
    pub(crate) fn finish(self, report: VerifyReport) {
        let sender = lock(&self.slot).take();
        // The caller may have stopped waiting.
        drop(sender.map(|sender| sender.send(report)));
    }
}

/// The running verifications of a data manager.
#[derive(Debug, Default)]
pub(crate) struct Verifications(Mutex<Vec<Weak<ReportSlot>>>);

impl Verifications {
    /// Returns the two ends of a new verification.
    pub(crate) fn begin(&self) -> (Reporter, Verification) {
        let (report_sender, report) = oneshot::channel();
        let (progress_sender, progress) = watch::channel(VerifyProgress::default());
        let slot = Arc::new(Mutex::new(Some(report_sender)));
        let mut running = lock(&self.0);
        running.retain(|slot| slot.strong_count() > 0);
        running.push(Arc::downgrade(&slot));
        (Reporter { slot, progress: progress_sender }, Verification { report: Some(report), progress })
    }

    /// Wakes all callers that wait for a report, even if their verifications are still blocked on a disk.
    pub(crate) fn end_all(&self) {
        let running = std::mem::take(&mut *lock(&self.0));
        for slot in running.iter().filter_map(Weak::upgrade) {
            let sender = lock(&slot).take();
            drop(sender);
        }
    }
}

impl Verification {
    /// Returns the current progress.
    pub fn progress(&self) -> VerifyProgress {
        *self.progress.borrow()
    }

    /// Waits for the result. Blocks the thread. Returns `None` if the data manager was closed before the end.
    ///
    /// # Panics
    /// Panics inside an async task; use [`Verification::finished`] there.
    pub fn wait(self) -> Option<VerifyReport> {
        self.report?.blocking_recv().ok()
    }

    /// Waits for the result. Returns `None` if the data manager was closed before the end, or if the result was already
    /// returned. If this future is dropped, a later call can wait again.
    pub async fn finished(&mut self) -> Option<VerifyReport> {
        let report = self.report.as_mut()?.await.ok();
        self.report = None;
        report
    }
}
