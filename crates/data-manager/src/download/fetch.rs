//! Downloads one run of a file's segments: sends the requests, and passes the bodies to a `RangeWriter`, which stores
//! them. If a request fails, a retry resumes it.
//!
//! Each request needs a *permit* from the scheduler. A request that waits unusually long for bytes is *overdue*. It
//! then
//! gets a *hedge*, a second request for the same bytes, and the faster of the two is used. The scheduler may also
//! *preempt* (abort) it to free its connection. A body is *outpaced* if it is much slower than other requests, and its
//! rest is then requested again. A chunk's *slot* is its place among the downloads that the catalogue runs at once.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::time::{sleep, timeout};
use url::Url;

use crate::data_source::{
    Body, DataSource, FetchRequest, FetchResponse, SourceError, SourceErrorKind, redacted,
};
use crate::digest::SEGMENT_BYTES;
use crate::download::job::{ActivityGuard, Job, RequestPhase, StagedFile};
use crate::download::range_writer::RangeWriter;
use crate::download::scheduler::{RequestPermit, Timeouts, source_of};
use crate::download::throughput::{CRAWL_BYTES, CRAWL_TIME, Speed};
use crate::download_error::{DownloadError, DownloadErrorKind, Result};
use crate::sync::lock;

/// The chunk's attempt fails after this many consecutive requests of one run that made no progress.
const NO_PROGRESS_MAX: u32 = 4;

/// The base delay before a run retries a request that made no progress. It doubles each time.
const RETRY_DELAY: Duration = Duration::from_millis(25);

/// A body that stalls for this long gets a hedged request.
const STALL_HEDGE: Duration = Duration::from_secs(1);

/// A body that stalls for this long fails.
const STALL_MAX: Duration = Duration::from_secs(10);

/// Downloads a claimed run, and releases the claim at the end, also after an error.
pub(crate) async fn fetch_run(job: &Job, file: &StagedFile, claim: Range<u64>) -> Result<()> {
    let start = claim.start;
    let mut writer = RangeWriter::new(job, file, claim);
    let mut no_progress_count = 0;
    let result = loop {
        let position_before = writer.received_end();
        let outpaced_before = writer.throughput.outpaced_count;
        let error = match request_rest(&mut writer, no_progress_count).await {
            Ok(()) if writer.has_all_bytes() => break Ok(()),
            // The server has sent less than requested. The rest is requested next.
            Ok(()) => continue,
            Err(error) => error,
        };

        let is_changed = error.kind == DownloadErrorKind::Source(SourceErrorKind::Changed);
        // A mirror may have the object, so it is tried without a delay. Each URL is ruled out only once, so this
        // terminates.
        let has_mirror =
            error.is_permanent() && writer.is_resumable && !job.usable_urls(&file.spec).is_empty();
        let is_outpaced = writer.throughput.outpaced_count > outpaced_before && !job.failing.is_cancelled();
        if (is_changed && writer.retry_without_range()) || has_mirror || is_outpaced {
            continue;
        }

        if !can_retry(&writer, &error) {
            break Err(error);
        }
        no_progress_count = match error.kind {
            // A timeout has already cost much time, so it counts as two requests.
            DownloadErrorKind::TooSlow => no_progress_count + 2,
            _ if writer.received_end() > position_before => 0,
            _ => no_progress_count + 1,
        };
        if no_progress_count >= NO_PROGRESS_MAX {
            break Err(error);
        }

        if no_progress_count > 0 {
            // Another chunk can use this chunk's slot during the wait.
            let _pausing = job.begin(RequestPhase::Pausing);
            tokio::select! {
                biased;
                () = job.failing.cancelled() => break Err(error),
                () = sleep(RETRY_DELAY * (1 << no_progress_count)) => {}
            }
        }
    };
    file.plan(|plan| plan.release(start));
    result
}

/// Returns whether the run itself tries again. If not, the attempt of the whole chunk ends, and the chunk is
/// retried later.
fn can_retry(writer: &RangeWriter<'_>, error: &DownloadError) -> bool {
    let is_transient = match error.kind {
        DownloadErrorKind::Source(SourceErrorKind::Transient | SourceErrorKind::Internal) => true,
        // A stalled source is retried immediately only if a partial segment would be lost. Otherwise other requests go
        // first.
        DownloadErrorKind::TooSlow => writer.has_partial_segment(),
        _ => false,
    };
    is_transient && error.retry_after.is_none() && writer.is_resumable && !writer.job.failing.is_cancelled()
}

/// Sends one request for the rest of the run. `Ok` means that the response is complete, though it may be shorter than
/// the requested range.
async fn request_rest(writer: &mut RangeWriter<'_>, no_progress_count: u32) -> Result<()> {
    let job = writer.job;
    let file = writer.file;
    // Each failure and each outpaced body moves on to the next mirror.
    let url = job.url(&file.spec, job.order.attempts + no_progress_count + writer.throughput.outpaced_count);
    let source = source_of(&url);
    let permit = tokio::select! {
        biased;
        () = job.failing.cancelled() => return Err(DownloadError::cancelled()),
        permit = acquire_permit(job, &source, writer.rest_bytes()) => permit?,
    };

    writer.trim_claim(&source);
    let request = file.request(url.clone(), writer.next_range()?);
    let timeouts = job.shared.scheduler.timeouts(&source, job.order.attempts + no_progress_count);

    let mut open_request =
        OpenRequest { job, url, permit, activity: job.begin(RequestPhase::Receiving), timeouts };
    let result = match open_request.await_response(file, request).await {
        Ok(response) => open_request.receive(writer, response).await,
        Err(error) => Err(error),
    };
    if let Err(error) = &result {
        open_request.failed(error);
        if error.is_permanent() {
            lock(&job.ruled_out).insert(open_request.url);
        }
    }
    result
}

/// Waits for a permit to send a request.
///
/// If all requests of a chunk are stalled, the chunk sends no more until one of them receives bytes or ends, because
/// further ones would probably stall too. If most requests to a source are stalled, the chunk begins with a single one.
async fn acquire_permit(job: &Job, source: &str, bytes: u64) -> Result<RequestPermit> {
    let is_retry = job.order.attempts > 0;
    // A chunk that has failed before may wait long. Another chunk can use its slot in the meantime.
    let _pausing = is_retry.then(|| job.begin(RequestPhase::Pausing));
    loop {
        let unstalled = job.unstalled.notified();
        if job.must_hold_back(source) {
            unstalled.await;
            continue;
        }
        let permit = job.shared.scheduler.acquire(job.queue_key(), source, bytes, is_retry).await?;
        // The chunk's other requests may have stalled during the wait. The permit is then given back.
        if !job.must_hold_back(source) {
            return Ok(permit);
        }
    }
}

/// Sends a request. A body with a `Content-Encoding` is never decoded, but its bytes may be the file itself. They are
/// accepted if the descriptor can check that: with a digest, or with a size that equals the encoded length.
async fn fetch(
    source: &dyn DataSource,
    file: &StagedFile,
    request: FetchRequest,
) -> std::result::Result<FetchResponse, SourceError> {
    let url = request.url.clone();
    let sent = source.fetch_as_sent(request).await?;
    let FetchResponse { total, length, .. } = sent.response;
    let size_matches = file.spec.size.zip(total).map(|(size, total)| size == total);
    let can_be_checked = if file.spec.has_digest() {
        size_matches != Some(false)
    } else {
        size_matches == Some(true) && length.is_some()
    };

    match sent.encoding {
        Some(encoding) if can_be_checked => {
            file.plan(|plan| plan.encoding = Some(encoding));
            Ok(sent.response)
        }
        _ => sent.into_plain(&url),
    }
}

/// An open request, with its permit.
struct OpenRequest<'a> {
    job: &'a Job,
    url: Url,
    permit: RequestPermit,
    activity: ActivityGuard<'a>,
    timeouts: Timeouts,
}

impl OpenRequest<'_> {
    /// Sends a request and waits for the response. If the response is overdue, sends a hedged request, and uses
    /// whichever responds first.
    async fn await_response(&mut self, file: &StagedFile, request: FetchRequest) -> Result<FetchResponse> {
        let job = self.job;
        let timeouts = self.timeouts;
        let started = job.shared.clock.monotonic();
        let source = job.shared.sources.get(&request.url)?;

        let mut original_request = pin!(fetch(&*source, file, request.clone()));
        let result = if let Ok(result) = timeout(timeouts.overdue, &mut original_request).await {
            result
        } else {
            self.mark_overdue();

            let hedge = async {
                // If there is no capacity for a hedged request now, there may be later.
                let mut wait = STALL_HEDGE.min(timeouts.first_byte / 4);
                loop {
                    sleep(wait).await;
                    if let Some(hedged) = send_hedge(job, file, &request).await {
                        return hedged;
                    }
                    wait = wait.saturating_mul(2);
                }
            };

            let too_slow = |why: &str| {
                let stalled_for = job.shared.clock.monotonic().saturating_sub(started).as_secs_f64();
                let message =
                    format!("{}: no response for {stalled_for:.1} s, {why}", redacted(&request.url));
                DownloadError::new(DownloadErrorKind::TooSlow, message)
            };

            tokio::select! {
                biased;
                result = original_request => result,
                hedged = hedge => {
                    self.failed(&too_slow("and another request was faster"));
                    return Ok(self.continue_with(hedged));
                }
                () = self.wait_preempted(timeouts.preempt_after) => {
                    return Err(too_slow("and other requests were waiting"));
                }
                () = sleep(timeouts.first_byte.saturating_sub(timeouts.overdue)) => {
                    return Err(too_slow("which is longer than it usually takes"));
                }
            }
        };

        self.activity.set_overdue(false);
        let response = result?;
        self.permit.on_response();
        job.on_response();
        Ok(response)
    }

    /// Receives the body of a response, if it is the right object.
    async fn receive(&mut self, writer: &mut RangeWriter<'_>, response: FetchResponse) -> Result<()> {
        writer.accept_response(&response)?;
        let sent_bytes = response.length.filter(|length| *length > 0);
        let response_end = sent_bytes.map(|length| response.offset.saturating_add(length));
        let mut body = response.body;
        writer.throughput.begin();

        let mut segment_boundary = None;
        loop {
            let is_response_exhausted =
                writer.rest().is_some() && response_end == Some(writer.received_end());
            if writer.has_all_bytes() || is_response_exhausted {
                let (bytes, waited) = writer.throughput.body();
                self.permit.delivered(bytes, waited);
                return writer.flush();
            }
            if self.job.failing.is_cancelled() {
                // The attempt has failed because of another run. Only the segment that has begun is
                // completed, because its bytes would be lost.
                let stop_position =
                    *segment_boundary.get_or_insert(writer.received_end().next_multiple_of(SEGMENT_BYTES));
                if writer.received_end() >= stop_position {
                    writer.flush()?;
                    return Err(DownloadError::cancelled());
                }
            }

            let Some(bytes) = self.next_piece(writer, &mut body).await? else { return writer.end() };
            self.job.shared.bandwidth.pass(bytes.len() as u64).await;
            self.permit.received(bytes.len() as u64);
            writer.add(bytes)?;
        }
    }

    /// Returns the next bytes of a body, or `None` at its end. Returns `TooSlow` if the body is too slow to continue.
    /// If it stalls, a hedge is sent for the rest, and whichever body delivers first is kept.
    async fn next_piece(&mut self, writer: &mut RangeWriter<'_>, body: &mut Body) -> Result<Option<Bytes>> {
        let shared = &self.job.shared;
        let started = shared.clock.monotonic();
        let piece = if let Ok(piece) = timeout(self.timeouts.overdue, body.next()).await {
            piece.transpose()?
        } else {
            self.mark_overdue();
            let piece = self.wait_out_stall(writer, body).await;
            self.permit.on_progress();
            self.activity.set_overdue(false);
            piece?
        };

        let waited = shared.clock.monotonic().saturating_sub(started);
        let bytes = piece.as_ref().map_or(0, |bytes| bytes.len() as u64);
        let source = &self.permit.source;
        let expected_rate = shared.scheduler.expected_rate(source).filter(|_| writer.is_resumable);
        let speed = writer.throughput.on_piece(bytes, waited, expected_rate);
        let should_restart = !writer.is_resumable
            && writer
                .throughput
                .should_restart(self.job.order.attempts, shared.scheduler.median_rate(source));

        let why = match speed {
            Speed::Crawling => format!("fewer than {CRAWL_BYTES} bytes in {CRAWL_TIME:?}"),
            Speed::Normal if !should_restart => return Ok(piece),
            Speed::Normal | Speed::Outpaced => "it is much slower than other requests".to_string(),
        };
        Err(writer.file.error(DownloadErrorKind::TooSlow, why))
    }

    /// Waits for the next bytes of a stalled body. If a hedge delivers first, its body replaces `body`.
    ///
    /// If the stall lasts long enough for the body to be outpaced, returns an empty piece. The caller then compares
    /// the body's rate with that of other requests.
    async fn wait_out_stall(
        &mut self,
        writer: &mut RangeWriter<'_>,
        body: &mut Body,
    ) -> Result<Option<Bytes>> {
        writer.flush()?;
        let too_slow = |why: String| Err(writer.file.error(DownloadErrorKind::TooSlow, why));

        let scheduler = &self.job.shared.scheduler;
        let source = self.permit.source.clone();
        let stall_max = writer.throughput.stall_max().filter(|_| writer.is_resumable);
        let mut wait = stall_max.unwrap_or_default().saturating_sub(self.timeouts.overdue);
        let outpaced = async {
            loop {
                sleep(wait).await;
                // Without the rate of other requests, there is nothing to compare with yet.
                if scheduler.expected_rate(&source).is_some() {
                    return;
                }
                wait = STALL_HEDGE;
            }
        };

        let url = self.url.clone();
        let hedge = async {
            sleep(STALL_HEDGE).await;
            hedge_body(writer, url).await
        };

        let (bytes, hedged) = tokio::select! {
            biased;
            piece = body.next() => return Ok(piece.transpose()?),
            Some(hedge_result) = hedge => hedge_result,
            () = self.wait_preempted(STALL_HEDGE) => {
                return too_slow("its body stalled, and other requests were waiting".to_string());
            }
            () = outpaced, if stall_max.is_some() => return Ok(Some(Bytes::new())),
            () = sleep(STALL_MAX) => return too_slow(format!("no data received for {STALL_MAX:?}")),
        };
        *body = self.continue_with(hedged).body;
        Ok(Some(bytes))
    }

    /// Replaces this request with the hedged one.
    fn continue_with(&mut self, hedged: HedgeResponse) -> FetchResponse {
        self.permit = hedged.permit;
        self.permit.on_hedge_won();
        self.activity.set_overdue(false);
        self.job.on_response();
        self.url = hedged.url;
        hedged.response
    }

    /// Marks the request as overdue, so that others may start.
    fn mark_overdue(&mut self) {
        self.permit.overdue();
        self.activity.set_overdue(true);
    }

    /// Waits at least `delay`, and then until the scheduler preempts this request in favour of others.
    async fn wait_preempted(&mut self, delay: Duration) {
        sleep(delay).await;
        self.permit.wait_preempted().await;
    }

    /// Reports a failure of this request to the scheduler.
    fn failed(&mut self, error: &DownloadError) {
        self.permit.failed(error, self.job.order.attempts == 0, retry_jitter(self.job));
    }
}

/// A hedged request that has received a response.
struct HedgeResponse {
    url: Url,
    permit: RequestPermit,
    response: FetchResponse,
}

/// Sends a hedge for a stalled request, if the scheduler has spare capacity. Prefers another source that has the
/// object.
async fn send_hedge(job: &Job, file: &StagedFile, stalled_request: &FetchRequest) -> Option<HedgeResponse> {
    let url = job.hedge_url(&file.spec, &stalled_request.url);
    let source = job.shared.sources.get(&url).ok()?;

    let bytes = match (&stalled_request.range, file.total()) {
        (Some(range), Some(total)) => total.min(range.end).saturating_sub(range.start),
        (None, Some(total)) => total,
        // The size is unknown, and the requested range is longer than most objects.
        (_, None) => SEGMENT_BYTES,
    };
    let source_name = source_of(&url);
    let mut permit = job.shared.scheduler.try_acquire_hedge(
        &source_name,
        bytes,
        source_name == source_of(&stalled_request.url),
    )?;

    // A hedge does not count against the concurrency limit.
    permit.overdue();

    let request = FetchRequest { url: url.clone(), ..stalled_request.clone() };
    let result = tokio::select! {
        biased;
        result = fetch(&*source, file, request) => result,
        () = permit.wait_preempted() => return None,
    };
    let report_failure =
        |error: &DownloadError| permit.failed(error, job.order.attempts == 0, retry_jitter(job));
    let response = result.map_err(DownloadError::from).inspect_err(report_failure).ok()?;
    permit.on_response();
    Some(HedgeResponse { url, permit, response })
}

/// Sends a hedge for the rest of a stalled body, and returns its first piece. Returns `None` if no hedge can be sent,
/// if it fails, or if its response has another offset, length or version.
async fn hedge_body(writer: &RangeWriter<'_>, stalled_url: Url) -> Option<(Bytes, HedgeResponse)> {
    let rest = writer.rest().filter(|_| writer.is_resumable)?;
    let file = writer.file;
    let request = file.request(stalled_url, Some(rest.clone()));
    let mut hedged = send_hedge(writer.job, file, &request).await?;
    let response = &mut hedged.response;
    let is_same_version = file.spec.has_digest() || response.validator == request.validator;
    if response.offset != rest.start || response.total != file.total() || !is_same_version {
        return None;
    }
    let first_piece = response.body.next().await?.ok()?;
    Some((first_piece, hedged))
}

/// Returns the jitter for a retry: a number derived from the chunk's id and the current time.
pub(crate) fn retry_jitter(job: &Job) -> u64 {
    let now = job.shared.clock.monotonic();
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&job.order.wanted.chunk.id);
    hasher.update(&now.as_nanos().to_le_bytes());
    u64::from(hasher.finalize()) << 32 | u64::from(now.subsec_nanos())
}
