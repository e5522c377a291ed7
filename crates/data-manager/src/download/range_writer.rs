//! `RangeWriter`: the disk side of one run of a download. `fetch.rs` sends the requests. The writer says which range
//! to request next, checks that each response fits the bytes so far, writes the body into the staged file, and hashes
//! it by segment.
//!
//! The *object* is the file at its source. A run's *claim* is the byte range that is reserved for it in the file's
//! plan.
//! Ranges from several responses can be combined only if an `ETag` or a digest would reveal a change of the object.
//! Otherwise the writer falls back to a single request for the whole object.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use host::Blocks;

use crate::data_source::{FetchResponse, SourceErrorKind};
use crate::digest::{Checksum, SEGMENT_BYTES, SegmentHasher, segment_len};
use crate::download::job::{Job, StagedFile};
use crate::download::plan::FilePlan;
use crate::download::staging::{WriteMode, is_long};
use crate::download::throughput::ThroughputCheck;
use crate::download_error::{DownloadError, DownloadErrorKind, Result};
use crate::pool::blocking;

/// The size of the write buffer. It fills one huge page, which goes to the disk in one piece.
const BUFFER_BYTES: u64 = 2 << 20;

/// The buffer is flushed after this time, so that slowly arriving bytes show in the progress, and are not lost if the
/// process is killed.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Writing and hashing fewer bytes than this takes less time than a switch to another thread.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// The length of the first request for an object of unknown length.
const FIRST_REQUEST_BYTES: u64 = 32 << 20;

/// For a body of unknown length, the free disk space is checked at this interval of bytes, and must suffice for the
/// next interval.
const SPACE_CHECK_BYTES: u64 = 64 << 20;

const TRANSIENT: DownloadErrorKind = DownloadErrorKind::Source(SourceErrorKind::Transient);
const PERMANENT: DownloadErrorKind = DownloadErrorKind::Source(SourceErrorKind::Permanent);

/// Writes the bytes of one run, which may come from several responses. All offsets are offsets in the file.
pub(crate) struct RangeWriter<'a> {
    pub(crate) job: &'a Job,
    pub(crate) file: &'a StagedFile,
    start: u64,
    /// The end of the bytes that are written to the file. Buffered bytes follow it.
    written_end: u64,
    /// The end of the run. `None` means up to the end of an object of unknown length.
    end: Option<u64>,
    /// The hasher of the segment that is partly written.
    hasher: Option<SegmentHasher>,
    /// The write buffer. It is allocated when the first byte arrives.
    buffer: Option<Blocks>,
    /// When the oldest buffered byte arrived.
    buffered_since: Duration,
    /// Whether another response can continue what was written.
    pub(crate) is_resumable: bool,
    request_kind: RequestKind,
    pub(crate) throughput: ThroughputCheck,
}

/// How much of an object is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    /// A range of the object.
    Part,
    /// The whole object, without a range.
    Whole,
    /// The whole object, because the source has rejected the first range, as it does for an empty object.
    WholeIfEmpty,
}

impl<'a> RangeWriter<'a> {
    /// Returns a writer for a claim. An empty range stands for the whole of an object of unknown length.
    pub(crate) fn new(job: &'a Job, file: &'a StagedFile, claim: Range<u64>) -> RangeWriter<'a> {
        RangeWriter {
            job,
            file,
            start: claim.start,
            written_end: claim.start,
            end: (!claim.is_empty()).then_some(claim.end),
            hasher: None,
            buffer: None,
            buffered_since: Duration::ZERO,
            is_resumable: true,
            request_kind: RequestKind::Part,
            throughput: ThroughputCheck::default(),
        }
    }

    /// Before the run's first request, trims its claim to the request length that suits `source`, and frees the rest
    /// for other runs.
    pub(crate) fn trim_claim(&mut self, source: &str) {
        let rest = self.end.map_or(u64::MAX, |end| end - self.start);
        let bytes = self.job.shared.scheduler.run_bytes(source, rest);
        if let Some(end) = self.file.plan(|plan| plan.trim_claim(self.start, bytes)) {
            self.end = Some(end);
            self.job.claim_freed.notify_one();
        }
    }

    /// Returns the end of the bytes that have arrived, whether written or buffered.
    pub(crate) fn received_end(&self) -> u64 {
        self.written_end + self.buffer.as_ref().map_or(0, |buffer| buffer.len() as u64)
    }

    /// Returns whether the run has a partial segment, whose bytes are lost unless another request resumes it.
    pub(crate) fn has_partial_segment(&self) -> bool {
        self.received_end() > self.start && !self.received_end().is_multiple_of(SEGMENT_BYTES)
    }

    /// Handles a range that the source could not satisfy. For the first range of an object of unknown length, this
    /// may mean that the object is empty. In that case, drops the range from the next request and returns `true`, at
    /// most once.
    pub(crate) fn retry_without_range(&mut self) -> bool {
        let may_retry =
            self.file.total().is_none() && self.received_end() == 0 && self.request_kind == RequestKind::Part;
        if may_retry {
            self.request_kind = RequestKind::WholeIfEmpty;
        }
        may_retry
    }

    /// Returns the range of the next request. `None` means the whole object, without a range.
    pub(crate) fn next_range(&mut self) -> Result<Option<Range<u64>>> {
        if self.file.is_whole_only() {
            if self.start > 0 {
                return Err(
                    self.fall_back_to_whole("the source returned the whole object for a range request")
                );
            }
            if self.request_kind == RequestKind::Part {
                self.request_kind = RequestKind::Whole;
            }
        }
        if self.request_kind != RequestKind::Part && self.received_end() == 0 {
            return Ok(None);
        }
        Ok(Some(self.rest().unwrap_or(0..FIRST_REQUEST_BYTES)))
    }

    /// Returns the range that is still missing, if its end is known.
    pub(crate) fn rest(&self) -> Option<Range<u64>> {
        self.end.map(|end| self.received_end()..end)
    }

    /// Returns the maximum length of the next response, or `u64::MAX` if this is unknown.
    pub(crate) fn rest_bytes(&self) -> u64 {
        self.end.map_or(u64::MAX, |end| end.saturating_sub(self.received_end()))
    }

    /// Returns whether every byte of the run has arrived.
    pub(crate) fn has_all_bytes(&self) -> bool {
        self.rest_bytes() == 0
    }

    /// Switches the file's plan to a single request for the whole object, and returns the error that ends this run.
    fn fall_back_to_whole(&mut self, why: &str) -> DownloadError {
        self.is_resumable = false;
        self.file.plan(FilePlan::fetch_whole);
        // If the whole object was already requested, an immediate retry cannot help.
        let kind =
            if self.request_kind == RequestKind::Part { DownloadErrorKind::WholeOnly } else { TRANSIENT };
        self.file.error(kind, format!("{why}: downloading it with a single request instead"))
    }

    /// Checks that a response is for the right object and position, and records what it says about the
    /// object.
    pub(crate) fn accept_response(&mut self, response: &FetchResponse) -> Result<()> {
        let job = self.job;
        let file = self.file;
        let spec = &self.file.spec;
        // The body's length is the object's length only if the request had no range.
        let answers_whole_request =
            self.request_kind != RequestKind::Part && response.offset == 0 && self.received_end() == 0;
        let total = response.total.or_else(|| response.length.filter(|_| answers_whole_request));
        if let Some(total) = total.filter(|total| *total > job.file_bytes_max) {
            let max = job.file_bytes_max;
            let why = format!(
                "{total} bytes, and no file may have more than {max}: raise Limits::file_bytes_max to accept it"
            );
            return Err(file.error(PERMANENT, why));
        }

        let is_whole = response.offset == 0 && response.length.is_none_or(|length| total == Some(length));
        if is_whole && self.may_be_only_the_range(total) {
            return Err(self.fall_back_to_whole("the response to a range request lacks the object's size"));
        }

        // With a digest of the whole file, the `ETag` is irrelevant, and mirrors may have different ones.
        let validator = response.validator.as_ref().filter(|_| !spec.has_digest());
        let observed = file.plan(|plan| plan.observe(total, validator));
        let must_record = observed.map_err(|mismatch| {
            let kind = match spec.size.zip(total) {
                Some((size, total)) if size != total => DownloadErrorKind::Damaged,
                _ => DownloadErrorKind::Source(SourceErrorKind::Changed),
            };
            file.error(kind, mismatch)
        })?;

        let can_combine_ranges = total.is_some() && (validator.is_some() || spec.has_digest());
        if !can_combine_ranges && !is_whole {
            // Two responses could come from different versions, and nothing would reveal that.
            return Err(self.fall_back_to_whole("it has no strong ETag, so ranges cannot be combined"));
        }
        let requested_end = self.end.unwrap_or(FIRST_REQUEST_BYTES);
        let ignores_ranges = is_whole
            && self.request_kind == RequestKind::Part
            && total.is_some_and(|total| total > requested_end);
        if !can_combine_ranges || ignores_ranges || file.is_whole_only() {
            file.plan(FilePlan::fetch_whole);
            self.is_resumable = false;
        }

        self.check_offset(response.offset, total)?;
        if must_record && let Some(total) = total {
            job.reserve_space()?;
            job.staging.record_object(file.number, total, validator)?;
            job.update_progress();
            if job.staging.is_allocated() {
                // The file system's free space reflects the files from now on.
                job.shared.catalogue.change(|state, _| state.allocated(job.order.task));
            }
        }
        Ok(())
    }

    /// Returns whether a response that looks like the whole object may be only the first requested range, while no
    /// known file length would reveal that. This is the case if the response has no total, or a total equal to the
    /// length of the range. Some servers are off by one in that length.
    fn may_be_only_the_range(&self, total: Option<u64>) -> bool {
        self.request_kind == RequestKind::Part
            && self.file.total().is_none()
            && total.is_none_or(|total| total.abs_diff(FIRST_REQUEST_BYTES) <= 1)
    }

    /// Checks that a response starts at the expected offset, and sets the end of the run.
    fn check_offset(&mut self, offset: u64, total: Option<u64>) -> Result<()> {
        if offset != self.received_end() {
            let why = format!(
                "bytes from {} were requested, but the response starts at {offset}",
                self.received_end()
            );
            return Err(self.fall_back_to_whole(&why));
        }
        if !self.is_resumable {
            // This response must deliver the whole object. If it has no total, the file's known length limits the
            // run, because the body may continue after the object's end.
            self.end = total.or(self.file.total());
        } else if self.end.is_none() {
            self.end = total.map(|total| total.min(self.start + FIRST_REQUEST_BYTES));
        }
        if let Some(end) = self.end {
            self.file.plan(|plan| plan.set_claim_end(self.start, end));
            self.job.claim_freed.notify_one();
        }
        Ok(())
    }

    /// Adds bytes of the body. Bytes after the end of the run are dropped.
    pub(crate) fn add(&mut self, mut bytes: Bytes) -> Result<()> {
        bytes.truncate(usize::try_from(self.rest_bytes()).unwrap_or(usize::MAX));
        let buffer_bytes_max = self.rest_bytes().min(BUFFER_BYTES);

        let now = self.job.shared.clock.monotonic();
        if self.buffer.as_ref().is_none_or(Blocks::is_empty) {
            self.buffered_since = now;
        }

        let mut rest = bytes.as_ref();
        while !rest.is_empty() {
            let new_buffer =
                || Blocks::new(usize::try_from(buffer_bytes_max).unwrap_or_default(), self.written_end);
            let buffer = self.buffer.get_or_insert_with(new_buffer);
            let copied_bytes = buffer.take(rest);
            let is_full = buffer.is_full();
            rest = rest.get(copied_bytes..).unwrap_or_default();
            if is_full {
                self.flush()?;
                self.buffered_since = now;
            }
        }
        if now.saturating_sub(self.buffered_since) >= FLUSH_INTERVAL {
            self.flush()?;
        }

        // The source rejected the first range as if the object were empty, but now sends more than that range.
        if self.end.is_none()
            && self.request_kind == RequestKind::WholeIfEmpty
            && self.received_end() > FIRST_REQUEST_BYTES
        {
            let why = "the source returned contradictory responses about the object's size";
            return Err(self.file.error(TRANSIENT, why));
        }
        let max = self.job.file_bytes_max;
        if self.end.is_none() && self.received_end() > max {
            let why =
                format!("the response body exceeds {max} bytes: raise Limits::file_bytes_max to accept it");
            return Err(self.file.error(PERMANENT, why));
        }
        Ok(())
    }

    /// Writes and hashes the buffered bytes.
    pub(crate) fn flush(&mut self) -> Result<()> {
        let Some(mut buffer) = self.buffer.take().filter(|buffer| !buffer.is_empty()) else {
            return Ok(());
        };
        // Long files bypass the page cache: their space is already allocated, and they are not read soon. The
        // exception is a file with a SHA-256 digest, which is read again for its verification.
        let is_direct = self.file.total().is_some_and(is_long) && self.file.spec.sha256.is_none();
        let mode = if is_direct { WriteMode::Direct } else { WriteMode::Buffered };
        let can_run_inline = !is_direct && buffer.len() < INLINE_BYTES_MAX;

        if can_run_inline {
            self.write(&buffer, mode)?;
        } else {
            blocking(|| self.write(&buffer, mode))?;
        }
        buffer.restart(self.written_end);
        self.buffer = Some(buffer);
        Ok(())
    }

    /// Writes a buffer to the file, and records each segment that it completes.
    fn write(&mut self, buffer: &Blocks, mode: WriteMode) -> Result<()> {
        let job = self.job;
        let file = self.file;
        job.staging.write(file.number, buffer, mode)?;
        let Some(total) = file.total() else {
            // While the length is unknown, the first segment could be the whole file, which is hashed differently. The
            // file is therefore hashed from the disk at the end.
            let previous_end = self.written_end;
            if self.written_end + buffer.len() as u64 >= SEGMENT_BYTES {
                // Writes the part map's header, which identifies the file's chunk after a crash.
                job.staging.flush_part_map()?;
            }

            self.written_end += buffer.len() as u64;
            if self.written_end / SPACE_CHECK_BYTES > previous_end / SPACE_CHECK_BYTES
                && let Err(error) = job.ensure_space(SPACE_CHECK_BYTES)
            {
                // No request can resume this file, so its disk space is freed for other downloads.
                job.staging.truncate(file.number, 0)?;
                return Err(error);
            }
            job.order.progress.add(buffer.len() as u64);
            return Ok(());
        };

        let mut rest = buffer.bytes();
        while !rest.is_empty() {
            let index = self.written_end / SEGMENT_BYTES;
            let new_hasher = || SegmentHasher::new(file.spec.algorithm(), index, total);
            let hasher = self.hasher.get_or_insert_with(new_hasher);
            let segment_end = index * SEGMENT_BYTES + segment_len(index, total);
            let missing_bytes =
                usize::try_from(segment_end.saturating_sub(self.written_end)).unwrap_or(usize::MAX);
            let (in_segment, after_segment) = rest.split_at(missing_bytes.min(rest.len()));
            if in_segment.is_empty() {
                return Err(file.error(TRANSIENT, "bytes after the end"));
            }

            hasher.update(in_segment);
            self.written_end += in_segment.len() as u64;
            job.order.progress.add(in_segment.len() as u64);
            rest = after_segment;
            if self.written_end == segment_end {
                let sum = self.hasher.take().and_then(|hasher| hasher.finish());
                self.segment_done(index, total, sum.ok_or_else(|| file.error(TRANSIENT, "bad segment"))?)?;
            }
        }
        Ok(())
    }

    fn segment_done(&self, index: u64, total: u64, sum: Checksum) -> Result<()> {
        self.job.staging.segment_done(self.file.number, index, segment_len(index, total), &sum)?;
        self.file.plan(|plan| plan.segment_done(index, sum));
        Ok(())
    }

    /// Handles the end of the body. Returns an error if bytes of the run are missing.
    pub(crate) fn end(&mut self) -> Result<()> {
        self.flush()?;
        if self.end.is_none() {
            self.finish_unknown_length()?;
        }
        let missing = self.rest_bytes();
        if missing > 0 {
            return Err(self.file.error(TRANSIENT, format!("the body ended {missing} bytes too early")));
        }
        Ok(())
    }

    /// Handles the end of a body of unknown length: records that the object is as long as the body, and hashes the
    /// file.
    fn finish_unknown_length(&mut self) -> Result<()> {
        let job = self.job;
        let file = self.file;
        let total = self.written_end;
        let observed = file.plan(|plan| plan.observe(Some(total), None));
        observed.map_err(|mismatch| file.error(TRANSIENT, mismatch))?;
        self.end = Some(total);
        blocking(|| {
            job.staging.record_object(file.number, total, None)?;
            let sums = job.staging.hash_all(file.number, file.spec.algorithm(), total, &job.order.cancel);
            let sums = sums?.ok_or_else(DownloadError::cancelled)?;
            (0..).zip(sums).try_for_each(|(index, sum)| self.segment_done(index, total, sum))
        })
    }
}
