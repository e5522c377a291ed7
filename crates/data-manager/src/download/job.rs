//! `Job`: the state of one attempt to download a chunk, which all its runs share. `download.rs` defines these terms.
//!
//! A job has the chunk's files, picks a URL for each request, and reserves disk space. It also counts its requests by
//! phase, to detect two conditions. A chunk is *stalled* if all its open requests are overdue, and then sends no more.
//! It is *idle* if it only waits for its sources, and the catalogue may then start another download in its place.

use std::collections::HashSet;
use std::fmt::Display;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use url::Url;

use crate::cancel::CancelToken;
use crate::catalogue::{DownloadOrder, QueueKey, UNKNOWN_BYTES};
use crate::data_source::{FetchRequest, redacted};
use crate::download::plan::FilePlan;
use crate::download::scheduler::source_of;
use crate::download::shared::SharedContext;
use crate::download::staging::Staging;
use crate::download_error::{DownloadError, DownloadErrorKind, Result};
use crate::file_spec::FileSpec;
use crate::sync::lock;

/// Each earlier failure of a chunk moves its requests back in the scheduler's queue by this much.
const RETRY_PENALTY: Duration = Duration::from_mins(1);
/// Further failures add no penalty.
const PENALIZED_RETRIES_MAX: u32 = 10;

/// One attempt to download a chunk.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) shared: Arc<SharedContext>,
    pub(crate) order: DownloadOrder,
    pub(crate) staging: Staging,
    pub(crate) file_bytes_max: u64,
    /// Set when the attempt has failed. Open requests stop after their current segment, and no others start.
    pub(crate) failing: CancelToken,
    /// Notified when a run was shortened, so that another one can be claimed.
    pub(crate) claim_freed: Notify,
    /// When the attempt began. All its requests are queued as of this time, so that the rest of a chunk does
    /// not fall behind other chunks.
    began: Duration,
    /// In the order of the descriptor.
    pub(crate) files: Vec<Arc<StagedFile>>,
    /// URLs that lack the object, or deny access to it. This attempt uses other URLs as long as there are any. The
    /// lock is never held during I/O.
    pub(crate) ruled_out: Mutex<HashSet<Url>>,
    /// The number of requests in each phase. Locked to update the counts, and to report to the catalogue whether the
    /// chunk is idle.
    activity: Mutex<Activity>,
    /// Notified after each change of `activity` that leaves the chunk not stalled.
    pub(crate) unstalled: Notify,
}

/// The number of the chunk's requests in each [`RequestPhase`].
#[derive(Debug, Default)]
struct Activity {
    receiving: u32,
    overdue: u32,
    pausing: u32,
    /// Whether a source has responded to any request of this attempt.
    has_response: bool,
}

/// Counts a request in its current phase, until the guard is dropped.
#[derive(Debug)]
pub(crate) struct ActivityGuard<'a> {
    job: &'a Job,
    phase: RequestPhase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestPhase {
    /// The request is open, and receives bytes or is expected to soon.
    Receiving,
    /// The request is open, but has waited unusually long for bytes.
    Overdue,
    /// The request waits to be retried.
    Pausing,
}

impl Job {
    pub(crate) fn new(
        shared: Arc<SharedContext>,
        order: DownloadOrder,
        staging: Staging,
        plans: Vec<FilePlan>,
    ) -> Job {
        let specs = order.wanted.chunk.files.iter().cloned().enumerate();
        let staged_file =
            |((number, spec), plan)| Arc::new(StagedFile { number, spec, plan: Mutex::new(plan) });
        Job {
            files: specs.zip(plans).map(staged_file).collect(),
            began: shared.clock.monotonic(),
            file_bytes_max: shared.scheduler.limits().file_bytes_max,
            shared,
            order,
            staging,
            failing: CancelToken::default(),
            claim_freed: Notify::new(),
            ruled_out: Mutex::default(),
            activity: Mutex::default(),
            unstalled: Notify::new(),
        }
    }

    /// Returns the sort key of the chunk's requests in the scheduler's queue. Earlier failures move them back.
    pub(crate) fn queue_key(&self) -> QueueKey {
        let DownloadOrder { wanted, attempts, progress, .. } = &self.order;
        let total = progress.total_bytes().unwrap_or(UNKNOWN_BYTES);
        let remaining = total.saturating_sub(progress.done_bytes());
        let queued_at = self.began.saturating_add(RETRY_PENALTY * PENALIZED_RETRIES_MAX.min(*attempts));
        QueueKey::new(wanted.priority, queued_at, remaining, wanted.chunk.id)
    }

    /// Updates the progress that users see.
    pub(crate) fn update_progress(&self) {
        let done = self.files.iter().map(|file| file.plan(|plan| plan.done_bytes())).sum();
        let total = self.files.iter().map(|file| file.total()).sum();
        self.order.progress.set(done, total);
    }

    /// Reserves space for all files whose length is known, before any of it is used.
    pub(crate) fn reserve_space(&self) -> Result<()> {
        let bytes = self.files.iter().filter_map(|file| file.total()).fold(0, u64::saturating_add);
        let catalogue = &self.shared.catalogue;
        let id = self.order.wanted.chunk.id;
        let reservation = catalogue.change(|state, effects| state.grow(id, self.order.task, bytes, effects));
        reservation.map_err(|reason| DownloadError::new(DownloadErrorKind::NoRoom, reason))
    }

    /// Checks that the disk has space for this many more bytes, for a body of unknown length.
    pub(crate) fn ensure_space(&self, bytes: u64) -> Result<()> {
        let catalogue = &self.shared.catalogue;
        let allocated_before = catalogue.read(|state| state.disks.allocated_total(self.order.dir));
        let measured_free_bytes = self.staging.disk.space()?.free;
        let space_check = catalogue.change(|state, effects| {
            let free_bytes =
                state.disks.corrected_free(self.order.dir, measured_free_bytes, allocated_before);
            state.disks.ensure_space(self.order.task, free_bytes, bytes, effects)
        });
        space_check.map_err(|reason| DownloadError::new(DownloadErrorKind::NoRoom, reason))
    }

    /// Returns the URL to request a file from. Successive values of `attempt` cycle through the file's mirrors.
    pub(crate) fn url(&self, file: &FileSpec, attempt: u32) -> Url {
        let urls = self.urls(file);
        let position = attempt as usize % urls.len().max(1);
        urls.into_iter().nth(position).unwrap_or_else(|| file.url.clone())
    }

    /// Returns the URL for a *hedge*, a second request for the bytes of a stalled one. It is at another source if
    /// there is one, and otherwise the same URL.
    pub(crate) fn hedge_url(&self, file: &FileSpec, stalled_url: &Url) -> Url {
        let stalled_source = source_of(stalled_url);
        let mut urls = self.urls(file).into_iter();
        urls.find(|url| source_of(url) != stalled_source).unwrap_or_else(|| stalled_url.clone())
    }

    /// Returns the URLs of a file that this attempt has not ruled out.
    pub(crate) fn usable_urls(&self, file: &FileSpec) -> Vec<Url> {
        let ruled_out = lock(&self.ruled_out);
        self.shared.urls_of(file).into_iter().filter(|url| !ruled_out.contains(url)).collect()
    }

    /// Returns the URLs to use for a file, the best first. URLs that were ruled out are returned only if there are no
    /// others, and likewise the URLs of sources that the scheduler avoids.
    fn urls(&self, file: &FileSpec) -> Vec<Url> {
        let usable_urls = self.usable_urls(file);
        self.shared.without_avoided(if usable_urls.is_empty() {
            self.shared.urls_of(file)
        } else {
            usable_urls
        })
    }

    /// Counts a request as being in `phase`, until the returned guard is dropped.
    pub(crate) fn begin(&self, phase: RequestPhase) -> ActivityGuard<'_> {
        self.update_activity(|activity| *activity.count_mut(phase) += 1);
        ActivityGuard { job: self, phase }
    }

    /// Records that a source has responded.
    pub(crate) fn on_response(&self) {
        self.update_activity(|activity| activity.has_response = true);
    }

    /// Returns whether the chunk must hold back further requests until an open one gets a response or ends. This is the
    /// case if all its requests are stalled, or if most requests to the source are stalled and the chunk has had no
    /// response yet.
    pub(crate) fn must_hold_back(&self, source: &str) -> bool {
        let activity = lock(&self.activity);
        let awaits_first_response = !activity.has_response && activity.receiving + activity.overdue > 0;
        let is_stalled = activity.is_stalled();
        drop(activity);
        is_stalled || (awaits_first_response && self.shared.scheduler.is_mostly_stalled(source))
    }

    /// Applies `change`, wakes the requests that were held back, and tells the catalogue if the chunk became idle or
    /// active.
    fn update_activity(&self, change: impl FnOnce(&mut Activity)) {
        let mut activity = lock(&self.activity);
        let was_idle = activity.is_idle();
        change(&mut activity);
        if !activity.is_stalled() {
            self.unstalled.notify_waiters();
        }
        let is_idle = activity.is_idle();
        if is_idle != was_idle {
            // The lock stays held, so that reports reach the catalogue in order.
            let catalogue = &self.shared.catalogue;
            let id = self.order.wanted.chunk.id;
            catalogue.change(|state, effects| state.set_idle(id, self.order.task, is_idle, effects));
        }
    }
}

impl Activity {
    /// Returns whether the chunk waits for its sources and receives no bytes.
    fn is_idle(&self) -> bool {
        self.receiving == 0 && self.overdue + self.pausing > 0
    }

    /// Returns whether the chunk has open requests, and none of them receives bytes.
    fn is_stalled(&self) -> bool {
        self.receiving == 0 && self.overdue > 0
    }

    fn count_mut(&mut self, phase: RequestPhase) -> &mut u32 {
        match phase {
            RequestPhase::Receiving => &mut self.receiving,
            RequestPhase::Overdue => &mut self.overdue,
            RequestPhase::Pausing => &mut self.pausing,
        }
    }
}

impl ActivityGuard<'_> {
    /// Records whether the request waits unusually long for bytes.
    pub(crate) fn set_overdue(&mut self, is_overdue: bool) {
        let phase = if is_overdue { RequestPhase::Overdue } else { RequestPhase::Receiving };
        let previous_phase = std::mem::replace(&mut self.phase, phase);
        if previous_phase != phase {
            self.job.update_activity(|activity| {
                *activity.count_mut(previous_phase) -= 1;
                *activity.count_mut(phase) += 1;
            });
        }
    }
}

impl Drop for ActivityGuard<'_> {
    fn drop(&mut self) {
        let phase = self.phase;
        self.job.update_activity(|activity| *activity.count_mut(phase) -= 1);
    }
}

/// One file of the chunk: what the descriptor says about it, and the state of its download.
#[derive(Debug)]
pub(crate) struct StagedFile {
    /// The file's position in the descriptor.
    pub(crate) number: usize,
    pub(crate) spec: FileSpec,
    /// The lock is never held during I/O.
    plan: Mutex<FilePlan>,
}

impl StagedFile {
    /// Calls `work` with the file's plan.
    pub(crate) fn plan<R>(&self, work: impl FnOnce(&mut FilePlan) -> R) -> R {
        work(&mut lock(&self.plan))
    }

    /// Returns the length of the file, once it is known.
    pub(crate) fn total(&self) -> Option<u64> {
        self.plan(|plan| plan.total)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.plan(|plan| plan.is_complete())
    }

    /// Returns whether a single request must download the whole file.
    pub(crate) fn is_whole_only(&self) -> bool {
        self.plan(|plan| plan.is_whole_only)
    }

    /// Returns a request for a range of the file. It carries the validator (`ETag`) of the staged segments, if there
    /// is one,
    /// so that versions are not mixed. A file with a digest has no validator, because its mirrors' `ETag`s may differ.
    pub(crate) fn request(&self, url: Url, range: Option<Range<u64>>) -> FetchRequest {
        FetchRequest { url, range, validator: self.plan(|plan| plan.validator.clone()) }
    }

    /// Returns an error whose message begins with the file's URL.
    pub(crate) fn error(&self, kind: DownloadErrorKind, why: impl Display) -> DownloadError {
        DownloadError::new(kind, format!("{}: {why}", redacted(&self.spec.url)))
    }
}
