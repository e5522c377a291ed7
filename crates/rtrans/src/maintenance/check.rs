//! Integrity checks: `check` and `Log::scrub` read a whole log, and report all corruption and inconsistencies.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, Disk, if_exists};

use crate::audit::Audit;
use crate::consumer_name::ConsumerName;
use crate::control::Position;
use crate::error::{Corruption, Error};
use crate::findings::{CheckProgress, FindingKind, Findings, Severity};
use crate::log::Log;
use crate::parameters::{METADATA, Parameters};
use crate::positions;
use crate::read::read_only::{open_dir, read_parameters};
use crate::tail_file::TailStatus;
use crate::{format1, format2};

/// How many further passes must repeat a finding while a writer is running. A race with the writer can cause a false
/// finding, but has ended when the next pass begins. The second recheck covers two different races at the same file,
/// such as its creation and its removal.
const RECHECKS: usize = 2;

/// Checks the integrity of the whole log in a directory. Reads bypass the page cache where the operating system allows
/// it.
///
/// The check also works while a writer appends, trims and rolls back. It then covers the records that existed when it
/// began, and confirms each finding against the current files. Work in progress, such as an unfinished write or the
/// index of the latest full file, is not reported.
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
    match read_parameters(disk) {
        Ok(parameters) => check_with(disk, &parameters, watch),
        Err(error) => {
            let mut audit = Audit::new(watch);
            audit.note_metadata(metadata_corruption(error)?);
            Ok(audit.findings)
        }
    }
}

/// Like [`check_watched`], with given parameters. The file `metadata` need not exist.
///
/// A pass reads the files at different moments, so a writer can make them look inconsistent. Real damage stays where it
/// is, so only the findings that further passes repeat are reported.
pub(super) fn check_with(
    disk: &Disk,
    parameters: &Parameters,
    watch: &mut dyn FnMut(CheckProgress) -> Result<(), Error>,
) -> Result<Findings, Error> {
    let status_before = TailStatus::read(disk);
    let mut audit = Audit::new(watch);
    audit_log(disk, parameters, &mut audit)?;

    if status_before.has_live_writer || TailStatus::read(disk) != status_before {
        for _ in 0..RECHECKS {
            if audit.findings.list.iter().any(|finding| finding.kind != FindingKind::KnownGap) {
                audit.recheck(|next_pass| audit_log(disk, parameters, next_pass))?;
            }
        }
    }
    Ok(audit.findings)
}

/// Makes one pass over the records and the position files.
fn audit_log(disk: &Disk, parameters: &Parameters, audit: &mut Audit<'_>) -> Result<(), Error> {
    // Positions are read first, so that none refers to a record that was appended after the end of the log was found.
    let position_files = read_position_files(disk)?;

    let checked = match parameters.format_version {
        1 => format1::audit(disk, parameters, audit),
        _ => parameters.validate().and_then(|()| format2::audit(disk, parameters, audit)),
    };
    match checked {
        Ok(()) => audit_positions(&position_files, audit),
        // Without parameters no record can be found, and every position would seem to be after the last record.
        Err(error) => audit.note_metadata(metadata_corruption(error)?),
    }
    Ok(())
}

/// Converts an error about the parameters into a corruption of `metadata`. Any other error is returned.
fn metadata_corruption(error: Error) -> Result<Corruption, Error> {
    match error {
        Error::Corrupt(at) if at.path == Path::new(METADATA) => Ok(at),
        Error::BadParameters { .. } => Ok(Corruption::of(Path::new(METADATA), error.to_string())),
        _ => Err(error),
    }
}

/// What a check has read from a consumer's file.
struct PositionFile {
    name: ConsumerName,
    /// `None` if the file contains no valid position.
    position: Option<Position>,
    /// One of the file's two copies of the position (its *slots*) is corrupt.
    is_half_damaged: bool,
}

fn read_position_files(disk: &Disk) -> Result<Vec<PositionFile>, Error> {
    let is_writing = TailStatus::read(disk).is_writing();
    let mut files = Vec::new();
    for name in positions::list(disk)? {
        // A new file is empty until its first position is written.
        let Some(stat) = if_exists(disk.stat(&positions::path_of(&name)))? else { continue };
        if is_writing && stat.len == 0 {
            continue;
        }

        let position = positions::read(disk, &name)?;
        let is_half_damaged = position.is_some() && positions::is_half_damaged(disk, &name)?;
        files.push(PositionFile { name, position, is_half_damaged });
    }
    Ok(files)
}

/// Reports positions that cannot be read, or are after the last record.
fn audit_positions(files: &[PositionFile], audit: &mut Audit<'_>) {
    let last = audit.next.saturating_sub(1);
    for file in files {
        let generation_in_log = audit.positions.get(&file.name).map_or(0, |position| position.generation);
        // A rollback does not rewrite the files: its timeline sets their positions back.
        let what = match file.position.map(|position| position.rebased(&audit.timelines)) {
            // A newer position in the log supersedes this one, which may refer to records that were rolled back since.
            Some(position) if position.generation < generation_in_log => continue,
            None => "it contains no valid position: the consumer resumes at the position stored in the log"
                .to_owned(),
            Some(Position { transid, .. }) if transid > last => {
                format!("it is at {transid}, beyond the last record: it is set back when the log is opened")
            }
            Some(_) if file.is_half_damaged => {
                "one of its two slots is corrupt: the other one is used".to_owned()
            }
            Some(_) => continue,
        };
        let at = Corruption::of(&positions::path_of(&file.name), what);
        audit.note(Severity::Mendable, FindingKind::Position, at);
    }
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
            let target_elapsed =
                scrub.bytes_per_second_max.map_or(Duration::ZERO, |rate| time_for(progress.bytes_done, rate));
            scrub.stop.pause(target_elapsed.saturating_sub(clock.monotonic().saturating_sub(began)))
        };
        self.reader().while_open(|| check_watched(self.disk(), &mut pace))
    }
}

/// Returns how long this many bytes take at a rate.
fn time_for(bytes: u64, bytes_per_second: u64) -> Duration {
    let millis = u128::from(bytes).saturating_mul(1000) / u128::from(bytes_per_second.max(1));
    Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
}
