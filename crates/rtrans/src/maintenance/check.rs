//! Integrity checks: `check` and `Log::scrub` read a whole log, and report all corruption and inconsistencies.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, Disk};

use crate::audit::Audit;
use crate::control::Position;
use crate::error::{Corruption, Error};
use crate::findings::{CheckProgress, FindingKind, Findings, Severity};
use crate::log::Log;
use crate::parameters::{METADATA, Parameters};
use crate::positions;
use crate::read::read_only::{open_dir, read_parameters};
use crate::{format1, format2};

/// Checks the integrity of the whole log in a directory. Reads bypass the page cache where the operating system allows
/// it.
///
/// The check also works while a writer is running. The latest write may then be reported as a torn tail.
///
/// ```
/// use rtrans::{Log, Options, TypeNo, check};
///
/// # let dir = tempfile::tempdir()?;
/// let log = Log::open(dir.path(), Options::default())?;
/// log.append(TypeNo(7), b"bytes")?;
/// log.close()?;
///
/// let findings = check(dir.path())?;
/// assert!(findings.is_sound());
/// assert_eq!(findings.records, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// [`Error::NotALog`]; [`Error::Io`] if a file cannot be read, which is worse than corruption, because the disk itself
/// is failing.
pub fn check(dir: impl AsRef<Path>) -> Result<Findings, Error> {
    check_on(&open_dir(dir.as_ref())?)
}

/// Like [`check`], for the log at the root of a disk.
pub fn check_on(disk: &Disk) -> Result<Findings, Error> {
    check_watched(disk, &mut |_| Ok(()))
}

/// Like [`check_on`], and reports progress to `watch` after each file. If `watch` returns an error, the check stops and
/// returns that error.
pub fn check_watched(
    disk: &Disk,
    watch: &mut dyn FnMut(CheckProgress) -> Result<(), Error>,
) -> Result<Findings, Error> {
    let mut audit = Audit::new(watch);
    let checked = read_parameters(disk).and_then(|parameters| {
        if parameters.format_version == 1 {
            return format1::audit(disk, &parameters, &mut audit);
        }
        parameters.validate()?;
        format2::audit(disk, &parameters, &mut audit)
    });
    match checked {
        Ok(()) => {}
        Err(Error::Corrupt(at)) if at.path == Path::new(METADATA) => audit.note_metadata(at),
        Err(error @ Error::BadParameters { .. }) => {
            audit.note_metadata(Corruption::of(Path::new(METADATA), error.to_string()));
        }
        Err(error) => return Err(error),
    }

    // Without parameters no record can be found, and every position would seem to be after the last record.
    if audit.findings.list.iter().all(|finding| finding.kind != FindingKind::Metadata) {
        audit_positions(disk, &mut audit)?;
    }
    Ok(audit.findings)
}

/// Returns true if these parameters fit all data files of a log of format 1, so that every entry of every
/// index can be read.
pub(crate) fn is_readable_with(disk: &Disk, parameters: &Parameters) -> Result<bool, Error> {
    let watch = &mut |_| Ok(());
    let mut audit = Audit::new(watch);
    match format1::audit(disk, parameters, &mut audit) {
        Ok(()) => {
            let entries = format1::entries(disk, parameters)?;
            Ok(audit.findings.list.is_empty() && entries > 0 && audit.findings.records == entries)
        }
        Err(Error::Corrupt(_) | Error::Unsupported { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Reports positions that cannot be read, or are after the last record.
fn audit_positions(disk: &Disk, audit: &mut Audit<'_>) -> Result<(), Error> {
    let last = audit.next.saturating_sub(1);
    for name in positions::list(disk)? {
        let path = Path::new(positions::TRANSID).join(name.as_str());
        let in_log = audit.positions.get(&name).map_or(0, |position| position.generation);
        let what = match positions::read(disk, &name) {
            // A newer position in the log supersedes this one, which may refer to records that were rolled back since.
            Ok(Some(position)) if position.generation < in_log => continue,
            Ok(None) => {
                "it contains no valid position: the consumer resumes at the position stored in the log"
                    .to_owned()
            }
            Ok(Some(Position { transid, .. })) if transid > last => {
                format!("it is at {transid}, beyond the last record: it is set back when the log is opened")
            }
            Ok(Some(_)) if positions::is_half_damaged(disk, &name)? => {
                "one of its two slots is corrupt: the other one is used".to_owned()
            }
            Ok(Some(_)) => continue,
            Err(Error::Io(error)) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        audit.note(Severity::Mendable, FindingKind::Position, Corruption::of(&path, what));
    }
    Ok(())
}

/// The options of a scrub, an integrity check of an open log.
#[derive(Clone, Debug, Default)]
pub struct Scrub {
    /// The limit on the average read rate, in bytes per second, enforced by a pause after each file. `None`: unlimited.
    pub bytes_per_second_max: Option<u64>,
    /// Stops the scrub early.
    pub stop: ScrubStop,
}

/// Stops a scrub from another thread. Cloning is cheap, and all clones stop the same scrub.
#[derive(Clone, Debug, Default)]
pub struct ScrubStop {
    inner: Arc<Stop>,
}

#[derive(Debug, Default)]
struct Stop {
    is_stopped: Mutex<bool>,
    stopped: Condvar,
}

impl ScrubStop {
    /// Stops the scrub with [`Error::Closed`] after the current file.
    pub fn stop(&self) {
        *self.inner.is_stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.inner.stopped.notify_all();
    }

    /// Sleeps for `time`. Returns an error if the scrub is stopped before or during the sleep.
    fn pause(&self, time: Duration) -> Result<(), Error> {
        let is_stopped = self.inner.is_stopped.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.inner.stopped.wait_timeout_while(is_stopped, time, |is_stopped| !*is_stopped);
        let (is_stopped, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if *is_stopped { Err(Error::Closed) } else { Ok(()) }
    }
}

/// # Integrity checks
impl Log {
    /// Verifies every record and index on disk, and returns all findings. Appends and reads continue meanwhile.
    ///
    /// The scrub runs in the caller's thread and may take days, so give it a thread of its own.
    ///
    /// ```
    /// use rtrans::{Log, Options, Scrub, TypeNo};
    ///
    /// # let dir = tempfile::tempdir()?;
    /// let log = Log::open(dir.path(), Options::default())?;
    /// log.append(TypeNo(7), b"bytes")?;
    /// let findings = log.scrub(&Scrub { bytes_per_second_max: Some(64 << 20), ..Scrub::default() })?;
    /// assert!(findings.is_sound());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`] if the scrub was stopped, the error from [`Log::failure`], and the errors of
    /// [`check`](crate::check()).
    pub fn scrub(&self, scrub: &Scrub) -> Result<Findings, Error> {
        let clock = Clock::system();
        let began = clock.monotonic();
        let mut pace = |progress: CheckProgress| {
            self.reader().ensure_open()?;
            let due =
                scrub.bytes_per_second_max.map_or(Duration::ZERO, |rate| time_for(progress.bytes_done, rate));
            scrub.stop.pause(due.saturating_sub(clock.monotonic().saturating_sub(began)))
        };
        self.reader().while_open(|| check_watched(self.disk(), &mut pace))
    }
}

/// Returns how long this many bytes take at a rate.
fn time_for(bytes: u64, bytes_per_second: u64) -> Duration {
    let millis = u128::from(bytes).saturating_mul(1000) / u128::from(bytes_per_second.max(1));
    Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
}
