//! Downloads one run of a file's segments from a source to the disk. If a request fails, a retry resumes it. If a
//! request stalls, a *hedged request* is sent for the same bytes, and the faster one is used.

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
    let mut no_progress = 0;
    let result = loop {
        let before = writer.reached();
        let outpaced = writer.throughput.outpaced;
        let error = match request_rest(&mut writer, no_progress).await {
            Ok(()) if writer.is_full() => break Ok(()),
            // The server has sent less than requested. The rest is requested next.
            Ok(()) => continue,
            Err(error) => error,
        };

        let is_changed = error.kind == DownloadErrorKind::Source(SourceErrorKind::Changed);
        // A mirror may have the object, so it is tried without a delay. Each URL is ruled out only once, so this
        // terminates.
        let has_mirror =
            error.is_permanent() && writer.is_resumable && !job.usable_urls(&file.spec).is_empty();
        let is_outpaced = writer.throughput.outpaced > outpaced && !job.failing.is_cancelled();
        if (is_changed && writer.retry_without_range()) || has_mirror || is_outpaced {
            continue;
        }

        if !can_retry(&writer, &error) {
            break Err(error);
        }
        no_progress = match error.kind {
            // A timeout has already taken long, so it counts twice.
            DownloadErrorKind::TooSlow => no_progress + 2,
            _ if writer.reached() > before => 0,
            _ => no_progress + 1,
        };
        if no_progress >= NO_PROGRESS_MAX {
            break Err(error);
        }

        if no_progress > 0 {
            // Another chunk can use this chunk's slot during the wait.
            let _pausing = job.begin(RequestPhase::Pausing);
            tokio::select! {
                biased;
                () = job.failing.cancelled() => break Err(error),
                () = sleep(RETRY_DELAY * (1 << no_progress)) => {}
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
        DownloadErrorKind::TooSlow => writer.has_unfinished(),
        _ => false,
    };
    is_transient && error.retry_after.is_none() && writer.is_resumable && !writer.job.failing.is_cancelled()
}

/// Sends one request for the rest of the run. `Ok` means that the response is complete, though it may be shorter than
/// the requested range.
async fn request_rest(writer: &mut RangeWriter<'_>, no_progress: u32) -> Result<()> {
    let job = writer.job;
    let file = writer.file;
    let url = job.url(&file.spec, job.order.attempts + no_progress + writer.throughput.outpaced);
    let source = source_of(&url);
    let permit = tokio::select! {
        biased;
        () = job.failing.cancelled() => return Err(DownloadError::cancelled()),
        permit = acquire_permit(job, &source, writer.rest_bytes()) => permit?,
    };

    writer.trim_claim(&source);
    let request = file.request(url.clone(), writer.next_range()?);
    let timeouts = job.shared.scheduler.timeouts(&source, job.order.attempts + no_progress);

    let mut open_request =
        OpenRequest { job, url, permit, active: job.begin(RequestPhase::Receiving), timeouts };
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
        if !job.must_hold_back(source) {
            return Ok(permit);
        }
    }
}

/// Sends a request. A body with a content encoding is accepted undecoded, if the descriptor can prove that these bytes
/// are the file: by a digest, or by a size that the source confirms for the encoded bytes.
async fn fetch(
    source: &dyn DataSource,
    file: &StagedFile,
    request: FetchRequest,
) -> std::result::Result<FetchResponse, SourceError> {
    let url = request.url.clone();
    let sent = source.fetch_as_sent(request).await?;
    let FetchResponse { total, length, .. } = sent.response;
    let is_size = file.spec.size.zip(total).map(|(size, total)| size == total);
    let can_be_checked = if file.spec.has_digest() {
        is_size != Some(false)
    } else {
        is_size == Some(true) && length.is_some()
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
    active: ActivityGuard<'a>,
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

        let mut first = pin!(fetch(&*source, file, request.clone()));
        let result = if let Ok(result) = timeout(timeouts.overdue, &mut first).await {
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
                result = first => result,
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

        self.active.set_overdue(false);
        let response = result?;
        self.permit.on_response();
        job.on_response();
        Ok(response)
    }

    /// Receives the body of a response, if it is the right object.
    async fn receive(&mut self, writer: &mut RangeWriter<'_>, response: FetchResponse) -> Result<()> {
        writer.accept(&response)?;
        let sent_bytes = response.length.filter(|length| *length > 0);
        let sent_to = sent_bytes.map(|length| response.offset.saturating_add(length));
        let mut body = response.body;
        writer.throughput.begin();

        let mut last_stop = None;
        loop {
            let is_early = writer.rest().is_some() && sent_to == Some(writer.reached());
            if writer.is_full() || is_early {
                let (bytes, waited) = writer.throughput.body();
                self.permit.delivered(bytes, waited);
                return writer.flush();
            }
            if self.job.failing.is_cancelled() {
                // The attempt has failed because of another run. Only the segment that has begun is
                // completed, because its bytes would be lost.
                let stop = *last_stop.get_or_insert(writer.reached().next_multiple_of(SEGMENT_BYTES));
                if writer.reached() >= stop {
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

    /// Returns the next bytes of a body. If the body stalls, a hedged request is sent for the rest, and whichever body
    /// delivers first is kept. No byte is received twice.
    async fn next_piece(&mut self, writer: &mut RangeWriter<'_>, body: &mut Body) -> Result<Option<Bytes>> {
        let shared = &self.job.shared;
        let started = shared.clock.monotonic();
        let next = if let Ok(next) = timeout(self.timeouts.overdue, body.next()).await {
            next.transpose()?
        } else {
            self.mark_overdue();
            let next = self.after_stall(writer, body).await;
            self.permit.on_progress();
            self.active.set_overdue(false);
            next?
        };

        let waited = shared.clock.monotonic().saturating_sub(started);
        let bytes = next.as_ref().map_or(0, |bytes| bytes.len() as u64);
        let source = &self.permit.source;
        let others = shared.scheduler.expected_rate(source).filter(|_| writer.is_resumable);
        let speed = writer.throughput.on_piece(bytes, waited, others);
        let should_restart = !writer.is_resumable
            && writer
                .throughput
                .should_restart(self.job.order.attempts, shared.scheduler.median_rate(source));

        let why = match speed {
            Speed::Crawling => format!("fewer than {CRAWL_BYTES} bytes in {CRAWL_TIME:?}"),
            Speed::Normal if !should_restart => return Ok(next),
            Speed::Normal | Speed::Outpaced => "it is much slower than other requests".to_string(),
        };
        Err(writer.file.error(DownloadErrorKind::TooSlow, why))
    }

    /// Waits for the next bytes of a stalled body or of its hedge. Returns an empty piece once the body may count as
    /// outpaced and the rate of other requests is known, so that the caller compares the rates.
    async fn after_stall(&mut self, writer: &mut RangeWriter<'_>, body: &mut Body) -> Result<Option<Bytes>> {
        writer.flush()?;
        let too_slow = |why: String| Err(writer.file.error(DownloadErrorKind::TooSlow, why));

        let scheduler = &self.job.shared.scheduler;
        let source = self.permit.source.clone();
        let stall_max = writer.throughput.stall_max().filter(|_| writer.is_resumable);
        let mut wait = stall_max.unwrap_or_default().saturating_sub(self.timeouts.overdue);
        let outpaced = async {
            loop {
                sleep(wait).await;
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
            Some(fresh) = hedge => fresh,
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
        self.active.set_overdue(false);
        self.job.on_response();
        self.url = hedged.url;
        hedged.response
    }

    /// Marks the request as overdue, so that others may start.
    fn mark_overdue(&mut self) {
        self.permit.overdue();
        self.active.set_overdue(true);
    }

    /// Waits at least `after`, and then until the scheduler preempts this request in favour of others.
    async fn wait_preempted(&mut self, after: Duration) {
        sleep(after).await;
        self.permit.wait_preempted().await;
    }

    fn failed(&mut self, error: &DownloadError) {
        self.permit.failed(error, self.job.order.attempts == 0, random(self.job));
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
async fn send_hedge(job: &Job, file: &StagedFile, stalled: &FetchRequest) -> Option<HedgeResponse> {
    let url = job.hedge_url(&file.spec, &stalled.url);
    let source = job.shared.sources.get(&url).ok()?;

    let bytes = match (&stalled.range, file.total()) {
        (Some(range), Some(total)) => total.min(range.end).saturating_sub(range.start),
        (None, Some(total)) => total,
        // The size is unknown, and the requested range is longer than most objects.
        (_, None) => SEGMENT_BYTES,
    };
    let name = source_of(&url);
    let mut permit = job.shared.scheduler.try_acquire_hedge(&name, bytes, name == source_of(&stalled.url))?;

    // A hedge does not count against the concurrency limit.
    permit.overdue();

    let request = FetchRequest { url: url.clone(), ..stalled.clone() };
    let result = tokio::select! {
        biased;
        result = fetch(&*source, file, request) => result,
        () = permit.wait_preempted() => return None,
    };
    let failed = |error: &DownloadError| permit.failed(error, job.order.attempts == 0, random(job));
    let response = result.map_err(DownloadError::from).inspect_err(failed).ok()?;
    permit.on_response();
    Some(HedgeResponse { url, permit, response })
}

/// Sends a hedge for the rest of a stalled body, and returns its first piece. Returns `None` if no response with the
/// same offset, length and version arrives.
async fn hedge_body(writer: &RangeWriter<'_>, stalled: Url) -> Option<(Bytes, HedgeResponse)> {
    let rest = writer.rest().filter(|_| writer.is_resumable)?;
    let file = writer.file;
    let request = file.request(stalled, Some(rest.clone()));
    let mut hedged = send_hedge(writer.job, file, &request).await?;
    let response = &mut hedged.response;
    let is_version = file.spec.has_digest() || response.validator == request.validator;
    if response.offset != rest.start || response.total != file.total() || !is_version {
        return None;
    }
    let first = response.body.next().await?.ok()?;
    Some((first, hedged))
}

/// Returns the jitter for a retry: a number derived from the chunk's id and the current time.
pub(crate) fn random(job: &Job) -> u64 {
    let now = job.shared.clock.monotonic();
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&job.order.wanted.chunk.id);
    hasher.update(&now.as_nanos().to_le_bytes());
    u64::from(hasher.finalize()) << 32 | u64::from(now.subsec_nanos())
}
