//! `check` and `Log::scrub`: read a whole log, and report everything that differs from what was written.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, Disk};

use crate::control::Position;
use crate::error::{Corruption, Error};
use crate::ids::TransId;
use crate::log::Log;
use crate::parameters::{METADATA, Parameters};
use crate::read::positions::{self, ConsumerName};
use crate::read::read_only::{open_dir, read_parameters};
use crate::{format1, format2};

/// How many findings are listed. Even a log in which every file is damaged needs no longer list.
const FINDINGS_MAX: usize = 10_000;

/// The result of reading a whole log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// Everything that differs from what was written or is worth knowing, in the order in which it was found.
    pub list: Vec<Finding>,
    /// The first record and the last, or `None` if there are no records.
    pub ids: Option<(TransId, TransId)>,
    /// How many records were read and verified.
    pub records: u64,
    /// How many data files were read.
    pub files: u64,
    /// How many bytes they have.
    pub bytes: u64,
}

/// One thing that differs from what was written, or is worth knowing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// What it means for the log.
    pub severity: Severity,
    /// What it is about.
    pub kind: FindingKind,
    /// Where it is, which records it concerns, and what was found.
    pub at: Corruption,
    /// For damage to records: the first missing id, and the first id after it that exists. Both are equal if
    /// the damaged bytes contained no record.
    pub(crate) gap: Option<(u64, u64)>,
}

/// What a finding means for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is wrong: a crash or an earlier repair has left the log like this.
    Note,
    /// Nothing is lost: the file can be rebuilt, or is corrected when a writer opens the log.
    Mendable,
    /// Something can no longer be read.
    Damage,
}

impl Severity {
    /// Returns its name: `note`, `mendable` or `damage`.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Mendable => "mendable",
            Severity::Damage => "damage",
        }
    }
}

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FindingKind {
    /// Records that cannot be read.
    Records,
    /// Records that an earlier repair has given up.
    KnownGap,
    /// An unfinished write at the end. Nothing in it had been acknowledged as durable.
    TornTail,
    /// A file that is used to find records, and can be rebuilt from them.
    Index,
    /// A consumer's position.
    Position,
    /// The parameters.
    Metadata,
}

impl FindingKind {
    /// Returns its name, such as `torn tail`.
    pub fn name(self) -> &'static str {
        match self {
            FindingKind::Records => "records",
            FindingKind::KnownGap => "known gap",
            FindingKind::TornTail => "torn tail",
            FindingKind::Index => "index",
            FindingKind::Position => "position",
            FindingKind::Metadata => "metadata",
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.severity.name(), self.kind.name(), self.at)
    }
}

/// The progress of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckProgress {
    /// Bytes of data files that were already read.
    pub bytes_done: u64,
    /// Bytes of all data files.
    pub bytes_all: u64,
}

impl Findings {
    /// Returns true if every record that was ever durable can be read, except those that a repair has given
    /// up.
    pub fn is_sound(&self) -> bool {
        self.worst() < Some(Severity::Damage)
    }

    /// Returns the highest severity that was found, or `None` if nothing was found.
    pub fn worst(&self) -> Option<Severity> {
        self.list.iter().map(|finding| finding.severity).max()
    }
}

/// Reads the whole log in a directory. Each file is read from the device, and not from memory, where the
/// system allows it.
///
/// This also works while a writer is running. Its latest write may then look like a torn tail.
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
/// [`Error::NotALog`]; [`Error::Io`] if a file cannot be read, which is worse than damage, because the disk
/// itself fails.
pub fn check(dir: impl AsRef<Path>) -> Result<Findings, Error> {
    check_on(&open_dir(dir.as_ref())?)
}

/// Like [`check`], for the log at the root of a disk.
pub fn check_on(disk: &Disk) -> Result<Findings, Error> {
    check_watched(disk, &mut |_| Ok(()))
}

/// Like [`check_on`], and reports its progress after each file. If `watch` returns an error, the check ends
/// and returns it.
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
pub(crate) fn is_whole_with(disk: &Disk, parameters: &Parameters) -> Result<bool, Error> {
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

/// Collects the results of a check, for both formats.
pub(crate) struct Audit<'a> {
    pub(crate) findings: Findings,
    pub(crate) progress: CheckProgress,
    /// The id after the last record, even if all records were trimmed.
    next: u64,
    /// The positions of consumers that are stored in the log itself.
    pub(crate) positions: BTreeMap<ConsumerName, Position>,
    watch: &'a mut dyn FnMut(CheckProgress) -> Result<(), Error>,
}

impl<'a> Audit<'a> {
    fn new(watch: &'a mut dyn FnMut(CheckProgress) -> Result<(), Error>) -> Audit<'a> {
        let (findings, progress) = (Findings::default(), CheckProgress::default());
        Audit { findings, progress, next: 1, positions: BTreeMap::new(), watch }
    }

    /// Notes which records there are: those from `first` to before `next`.
    pub(crate) fn set_bounds(&mut self, first: u64, next: u64) {
        self.next = next;
        let ids = TransId::new(first).zip(TransId::new(next.saturating_sub(1)));
        self.findings.ids = ids.filter(|(first, last)| first <= last);
    }

    /// Adds a finding that is not damage to records.
    pub(crate) fn note(&mut self, severity: Severity, kind: FindingKind, at: Corruption) {
        self.push(Finding { severity, kind, at, gap: None });
    }

    /// Adds a finding about missing records, from `first` to before `upto`. Adjacent gaps become one finding.
    pub(crate) fn note_gap(&mut self, at: Corruption, first: u64, upto: u64) {
        let follows =
            |last: &mut Finding| last.at.path == at.path && last.gap.is_some_and(|(_, after)| after == first);
        let (at, first) = match self.findings.list.pop_if(follows) {
            Some(last) => (last.at, last.gap.map_or(first, |(first, _)| first)),
            None => (at, first),
        };
        let (at, gap) = (at.losing(first, upto.saturating_sub(1)), Some((first, upto)));
        self.push(Finding { severity: Severity::Damage, kind: FindingKind::Records, at, gap });
    }

    /// Counts records that were read.
    pub(crate) fn count_records(&mut self, records: u64, bytes: u64) -> Result<(), Error> {
        self.findings.records = self.findings.records.saturating_add(records);
        self.findings.bytes = self.findings.bytes.saturating_add(bytes);
        self.progress.bytes_done = self.progress.bytes_done.saturating_add(bytes);
        (self.watch)(self.progress)
    }

    fn note_metadata(&mut self, at: Corruption) {
        self.note(Severity::Damage, FindingKind::Metadata, at);
    }

    fn push(&mut self, finding: Finding) {
        if self.findings.list.len() < FINDINGS_MAX {
            self.findings.list.push(finding);
        }
    }
}

/// Reports positions that cannot be read, or are after the last record.
fn audit_positions(disk: &Disk, audit: &mut Audit<'_>) -> Result<(), Error> {
    let last = audit.next.saturating_sub(1);
    for name in positions::list(disk)? {
        let path = Path::new(positions::TRANSID).join(name.as_str());
        let in_log = audit.positions.get(&name).map_or(0, |position| position.generation);
        let what = match positions::read(disk, &name) {
            // The log has a later position, which counts. This one may contain records that were rolled back
            // since.
            Ok(Some(position)) if position.generation < in_log => continue,
            Ok(None) => {
                "nothing in it is a position: the consumer continues at the position that the log itself has"
                    .to_owned()
            }
            Ok(Some(Position { transid, .. })) if transid > last => {
                format!("it is at {transid}, beyond the last record: it is set back when the log is opened")
            }
            Ok(Some(_)) if positions::is_half_damaged(disk, &name)? => {
                "one of its two places is damaged: the other one counts".to_owned()
            }
            Ok(Some(_)) => continue,
            Err(Error::Io(error)) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        audit.note(Severity::Mendable, FindingKind::Position, Corruption::of(&path, what));
    }
    Ok(())
}

/// The options of a scrub.
#[derive(Clone, Debug, Default)]
pub struct Scrub {
    /// The average rate, in bytes per second. The scrub waits after each file to keep to it. `None`: as fast
    /// as the disk allows.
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
    /// Ends the scrub with [`Error::Closed`] after the file that it is reading.
    pub fn stop(&self) {
        *self.inner.is_stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.inner.stopped.notify_all();
    }

    /// Waits for this time. Returns an error if the scrub was stopped, before the wait or during it.
    fn pause(&self, time: Duration) -> Result<(), Error> {
        let is_stopped = self.inner.is_stopped.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.inner.stopped.wait_timeout_while(is_stopped, time, |is_stopped| !*is_stopped);
        let (is_stopped, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if *is_stopped { Err(Error::Closed) } else { Ok(()) }
    }
}

impl Log {
    /// Reads every record and index of the log from its files, and returns everything that is wrong. Appends
    /// and reads continue meanwhile.
    ///
    /// It runs in the caller's thread and may take days, so give it a thread of its own.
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
    /// [`Error::Closed`] if it was stopped or the log was closed, and those of [`check`](crate::check()).
    pub fn scrub(&self, scrub: &Scrub) -> Result<Findings, Error> {
        let clock = Clock::system();
        let began = clock.monotonic();
        check_watched(self.disk(), &mut |progress: CheckProgress| {
            if matches!(self.failure(), Some(Error::Closed)) {
                return Err(Error::Closed);
            }
            let due =
                scrub.bytes_per_second_max.map_or(Duration::ZERO, |rate| time_for(progress.bytes_done, rate));
            scrub.stop.pause(due.saturating_sub(clock.monotonic().saturating_sub(began)))
        })
    }
}

/// Returns how long this many bytes take at a rate.
fn time_for(bytes: u64, bytes_per_second: u64) -> Duration {
    let millis = u128::from(bytes).saturating_mul(1000) / u128::from(bytes_per_second.max(1));
    Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
}
