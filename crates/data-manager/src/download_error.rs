//! `DownloadError`: why an attempt to download a chunk failed. Its kind decides the retry backoff.

use std::fmt;
use std::time::Duration;

use crate::backoff::{doubled, jitter};
use crate::data_source::{SourceError, SourceErrorKind};
use crate::status::FailureKind;

/// The result of a step of a download.
pub(crate) type Result<T> = std::result::Result<T, DownloadError>;

/// The shortest delay before a chunk is retried.
const DELAY_MIN: Duration = Duration::from_millis(50);

/// The upper limit for a source's `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(5);

/// The number of consecutive checksum or size mismatches that are retried quickly. After these, the descriptor or the
/// object must be wrong, so further attempts are minutes apart. Each attempt already includes several tries.
const DAMAGED_QUICK_MAX: u32 = 4;

/// Why an attempt failed.
#[derive(Debug, Clone)]
pub(crate) struct DownloadError {
    pub(crate) kind: DownloadErrorKind,
    pub(crate) message: String,
    pub(crate) retry_after: Option<Duration>,
}

/// Decides when the next attempt is made, and whether the staged parts are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DownloadErrorKind {
    /// The source failed.
    Source(SourceErrorKind),
    /// A local file cannot be opened. This is usually a wrong path, so the caller gets the error at once.
    LocalFile,
    /// No request was sent, because the source is in backoff after failures (its circuit breaker is open).
    Backoff,
    /// The source sent nothing, or very little, for too long. Other downloads get its slot.
    TooSlow,
    /// The source does not serve ranges that can be combined, so a single request must download the whole object.
    WholeOnly,
    /// The bytes do not match the descriptor. The staged file is useless.
    Damaged,
    /// No data directory has enough space.
    NoRoom,
    /// The disk failed. The staged parts are useless.
    Disk,
    /// The chunk's destination is on another mount, so the staged directory cannot be renamed to it. Only an
    /// operator can change that.
    OtherMount,
    /// The process or the file system allows no file of this size. Only an operator can change that.
    TooLarge,
    /// This crate, or a custom source, panicked. The state of the staged files is unknown.
    Panicked,
    /// The download was stopped.
    Cancelled,
}

impl DownloadErrorKind {
    /// Returns the kind of failure that users see.
    pub(crate) fn failure(self) -> FailureKind {
        match self {
            DownloadErrorKind::Source(SourceErrorKind::Permanent) | DownloadErrorKind::LocalFile => {
                FailureKind::Missing
            }
            DownloadErrorKind::Source(SourceErrorKind::Refused) => FailureKind::Refused,
            DownloadErrorKind::Damaged => FailureKind::Damaged,
            DownloadErrorKind::NoRoom => FailureKind::NoRoom,
            DownloadErrorKind::Disk | DownloadErrorKind::OtherMount | DownloadErrorKind::TooLarge => {
                FailureKind::Disk
            }
            DownloadErrorKind::Panicked => FailureKind::Panicked,
            DownloadErrorKind::Source(_)
            | DownloadErrorKind::Backoff
            | DownloadErrorKind::TooSlow
            | DownloadErrorKind::WholeOnly
            | DownloadErrorKind::Cancelled => FailureKind::Source,
        }
    }
}

/// Converts an I/O error on the staged files.
impl From<std::io::Error> for DownloadError {
    fn from(error: std::io::Error) -> DownloadError {
        DownloadError::disk("staging", &error)
    }
}

impl DownloadError {
    pub(crate) fn new(kind: DownloadErrorKind, message: impl Into<String>) -> DownloadError {
        DownloadError { kind, message: message.into(), retry_after: None }
    }

    pub(crate) fn cancelled() -> DownloadError {
        DownloadError::new(DownloadErrorKind::Cancelled, "cancelled")
    }

    /// Returns the error for a panic. It omits the panic's message, which may contain credentials, and which the panic
    /// hook has already printed.
    pub(crate) fn panicked() -> DownloadError {
        DownloadError::new(DownloadErrorKind::Panicked, "a task of the download panicked")
    }

    /// Returns the error for a source that stays in backoff for `remaining`.
    pub(crate) fn in_backoff(source: &str, remaining: Duration) -> DownloadError {
        let message = format!("{source} is temporarily skipped after repeated failures");
        DownloadError { kind: DownloadErrorKind::Backoff, message, retry_after: Some(remaining) }
    }

    /// Wraps a disk error. `what` is the operation.
    pub(crate) fn disk(what: impl fmt::Display, error: &std::io::Error) -> DownloadError {
        let kind = match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => DownloadErrorKind::NoRoom,
            std::io::ErrorKind::FileTooLarge => {
                let message =
                    format!("{what}: {error}: `ulimit -f` or the file system allows no file of this size");
                return DownloadError::new(DownloadErrorKind::TooLarge, message);
            }
            _ => DownloadErrorKind::Disk,
        };
        DownloadError::new(kind, format!("{what}: {error}"))
    }

    /// Returns the delay before the next attempt, after `attempts` consecutive failures. `None`: the chunk is not
    /// retried until it is requested again.
    ///
    /// The delay doubles with each attempt. `random` adds jitter, which shortens it by up to half, so that chunks that
    /// failed together are not retried together. The delay is never shorter than the source's `Retry-After`.
    pub(crate) fn backoff(&self, mut attempts: u32, random: u64) -> Option<Duration> {
        let (first_ms, last_ms) = match self.kind {
            DownloadErrorKind::Source(SourceErrorKind::Refused)
            | DownloadErrorKind::LocalFile
            | DownloadErrorKind::OtherMount
            | DownloadErrorKind::TooLarge => {
                return None;
            }
            DownloadErrorKind::Source(SourceErrorKind::Busy) => (1_000, 120_000),
            DownloadErrorKind::Source(SourceErrorKind::Permanent) => (60_000, 3_600_000),
            // If an object changed during an attempt, the attempt itself starts over at once. An object that
            // changes in every attempt is retried as slowly as after a temporary failure.
            DownloadErrorKind::Source(_) | DownloadErrorKind::TooSlow | DownloadErrorKind::WholeOnly => {
                (200, 60_000)
            }
            DownloadErrorKind::Cancelled => return Some(Duration::ZERO),
            // The next attempt starts when the source's backoff ends, which `retry_after` gives.
            DownloadErrorKind::Backoff => (0, 0),
            DownloadErrorKind::Damaged if attempts > DAMAGED_QUICK_MAX => {
                attempts -= DAMAGED_QUICK_MAX;
                (60_000, 600_000)
            }
            DownloadErrorKind::Damaged => (200, 600_000),
            DownloadErrorKind::NoRoom => (10_000, 10_000),
            DownloadErrorKind::Disk | DownloadErrorKind::Panicked => (5_000, 300_000),
        };

        let first = Duration::from_millis(first_ms);
        let last = Duration::from_millis(last_ms);
        let full_delay = doubled(first, attempts.saturating_sub(1), last);
        let delay = full_delay.saturating_sub(jitter(full_delay / 2, random));
        Some(delay.max(self.retry_after_capped()).max(DELAY_MIN))
    }

    /// Returns the source's `Retry-After`, capped at five minutes.
    pub(crate) fn retry_after_capped(&self) -> Duration {
        self.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX)
    }

    /// Returns whether the object does not exist, may not be read, or is blocked by policy. A retry is unlikely to
    /// help.
    pub(crate) fn is_permanent(&self) -> bool {
        matches!(self.kind, DownloadErrorKind::Source(SourceErrorKind::Permanent | SourceErrorKind::Refused))
    }

    /// Returns whether other request headers may help. Some servers hide a private object behind a 404.
    pub(crate) fn may_need_other_headers(&self) -> bool {
        matches!(self.kind, DownloadErrorKind::Source(SourceErrorKind::Permanent | SourceErrorKind::Internal))
            && self.retry_after.is_none()
    }

    /// Converts the error for a chunk whose files are all local: a permanent failure is then not retried.
    pub(crate) fn of_local_files(self) -> DownloadError {
        match self.kind {
            DownloadErrorKind::Source(SourceErrorKind::Permanent) => {
                DownloadError { kind: DownloadErrorKind::LocalFile, ..self }
            }
            _ => self,
        }
    }

    /// Returns whether the next attempt can continue from the staged parts.
    pub(crate) fn keeps_staged(&self) -> bool {
        !matches!(
            self.kind,
            DownloadErrorKind::Disk | DownloadErrorKind::TooLarge | DownloadErrorKind::Panicked
        )
    }
}

impl From<SourceError> for DownloadError {
    fn from(error: SourceError) -> DownloadError {
        DownloadError {
            kind: DownloadErrorKind::Source(error.kind),
            message: error.message,
            retry_after: error.retry_after,
        }
    }
}

impl fmt::Display for DownloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn failure(kind: SourceErrorKind) -> DownloadError {
        SourceError::new(kind, "the source said no").into()
    }

    #[test]
    fn bytes_that_stay_wrong_are_asked_for_quickly_at_first_and_slowly_from_then_on() {
        let error = DownloadError::new(DownloadErrorKind::Damaged, "other bytes");
        let delays_ms: Vec<u128> =
            (1..=9).map(|attempts| error.backoff(attempts, 0).unwrap().as_millis()).collect();
        assert_eq!(delays_ms, [200, 400, 800, 1_600, 60_000, 120_000, 240_000, 480_000, 600_000]);
    }

    proptest! {
        #[test]
        fn a_wait_is_within_its_bound_and_never_shorter_than_asked(
            failures in 0u32.., random: u64, asked in proptest::option::of(0u64..1_000),
        ) {
            let at = Duration::from_millis;
            for (kind, first_ms, last_ms) in [
                (SourceErrorKind::Transient, 200, 60_000),
                (SourceErrorKind::Changed, 200, 60_000),
                (SourceErrorKind::Busy, 1_000, 120_000),
                (SourceErrorKind::Permanent, 60_000, 3_600_000),
            ] {
                let mut error = failure(kind);
                error.retry_after = asked.map(Duration::from_secs);
                let granted = error.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
                let wait = error.backoff(failures, random).expect("these are asked again");
                prop_assert!(wait >= granted && wait >= at(first_ms / 2));
                prop_assert!(wait <= at(last_ms).max(granted));
                if failures <= 1 {
                    prop_assert!(wait <= at(first_ms).max(granted));
                }
            }
            prop_assert_eq!(failure(SourceErrorKind::Refused).backoff(failures, random), None);
        }

        #[test]
        fn more_failures_never_shorten_the_wait(failures in 1u32..40, random: u64) {
            let error = failure(SourceErrorKind::Transient);
            prop_assert!(error.backoff(failures, random) <= error.backoff(failures + 1, random));
        }
    }
}
