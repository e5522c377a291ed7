//! Online backups: a point-in-time copy of a log that is in use. The copy is verified before it becomes a log.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::Path;

use host::Disk;

use super::check::check_with;
use crate::error::Error;
use crate::findings::Findings;
use crate::log::Log;
use crate::options::Level;
use crate::parameters::METADATA;
use crate::positions::{self, TRANSID};
use crate::read::read_only::read_parameters;
use crate::read::reader::Reader;
use crate::read::roles;
use crate::read::start_ids;
use crate::tail_file::TailFile;
use crate::{format1, format2};

/// The limit on attempts. A copy is restarted if a concurrent trim or rollback has interfered with it.
const TRIES_MAX: u32 = 20;

/// The number of files that are opened ahead of the copy. A trim can delete an open file without harm.
const OPEN_FILES_MAX: usize = 32;

/// The result of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackedUp {
    /// The number of files copied.
    pub files: u64,
    /// The number of bytes copied.
    pub bytes: u64,
    /// The result of verifying the backup: which records it contains, and any corruption carried over from the log.
    pub findings: Findings,
}

/// # Backups
impl Log {
    /// Takes an online backup: copies everything appended so far into an empty or missing directory, while appends
    /// continue.
    ///
    /// The backup is a point-in-time snapshot. It is fsynced and verified before it becomes a log: the parameters are
    /// written last, which is the commit point. After an error or a crash, the directory contains no log.
    ///
    /// ```
    /// use rtrans::{Log, Options, Reader, TypeNo};
    ///
    /// # let place = tempfile::tempdir()?;
    /// let log = Log::open(place.path().join("log"), Options::default())?;
    /// log.append(TypeNo(7), b"bytes")?;
    /// let backed_up = log.backup(place.path().join("copy"))?;
    /// assert!(backed_up.findings.is_sound());
    /// assert_eq!(Reader::open(place.path().join("copy"))?.scan(..).count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Exists`] if the directory is not empty; [`Error::Unsupported`] if it is inside the log;
    /// [`Error::DiskFull`]; and the errors of [`Log::append`].
    pub fn backup(&self, to: impl AsRef<Path>) -> Result<BackedUp, Error> {
        self.inner.commit.flush(Level::Disk)?;
        copy_log(self.disk(), to.as_ref())
    }
}

impl Reader {
    /// Like [`Log::backup`], but also works if another process writes the log, or if none does.
    pub fn backup(&self, to: impl AsRef<Path>) -> Result<BackedUp, Error> {
        self.refresh()?;
        copy_log(self.segments.disk(), to.as_ref())
    }
}

fn copy_log(from: &Disk, to: &Path) -> Result<BackedUp, Error> {
    if is_inside(to, from.root()) {
        return Err(Error::Unsupported {
            what: "the backup cannot be inside the log's directory",
            instead: "choose a directory outside it, because subdirectories are read as part of the log",
        });
    }

    let to = Disk::open(to)?;
    if !to.list(Path::new(""))?.is_empty() {
        return Err(Error::Exists { path: to.root().to_owned() });
    }

    let mut tries = 0u32;
    loop {
        tries += 1;
        // Each of these steps may need a file that a trim removes at the same moment.
        let copied = first_id_of(from).and_then(|first| {
            let copied = copy_once(from, &to)?;
            // If the log was trimmed meanwhile, corruption in the copy may come from a file that was being recycled.
            let is_accepted = copied.findings.is_sound() || tries >= TRIES_MAX || first_id_of(from)? == first;
            Ok(is_accepted.then_some(copied))
        });

        match copied {
            Ok(Some(copied)) => {
                // The commit point of the backup.
                to.publish_file(Path::new(METADATA), &read_parameters(from)?.encode())?;
                return Ok(copied);
            }
            Err(Error::Io(error)) if error.kind() != ErrorKind::NotFound || tries >= TRIES_MAX => {
                return Err(Error::Io(error));
            }
            Ok(None) | Err(Error::Io(_)) => clear(&to)?,
            Err(other) => return Err(other),
        }
    }
}

/// Returns true if a path is inside a directory. The path need not exist yet.
fn is_inside(path: &Path, dir: &Path) -> bool {
    let (Ok(path), Ok(dir)) = (std::path::absolute(path), dir.canonicalize()) else { return false };
    let existing_ancestor = path
        .ancestors()
        .find_map(|ancestor| ancestor.canonicalize().ok().map(|real_path| (ancestor, real_path)));
    existing_ancestor.is_some_and(|(ancestor, real_path)| {
        real_path.starts_with(&dir) && !(real_path == dir && ancestor == path)
    })
}

fn first_id_of(disk: &Disk) -> Result<u64, Error> {
    let reader = Reader::open_on(disk)?;
    Ok(reader.segments.bounds().0)
}

/// Copies and verifies everything but `metadata`, without which the copy is not a log.
fn copy_once(from: &Disk, to: &Disk) -> Result<BackedUp, Error> {
    let parameters = read_parameters(from)?;
    // Positions are copied first, so that they are never ahead of the copied records.
    copy_positions(from, to)?;
    let snapshot = match parameters.format_version {
        1 => format1::snapshot(from, &parameters)?,
        _ => format2::snapshot(from, &parameters)?,
    };

    let mut sources = snapshot.files.iter().map(|(path, _)| from.open_file(path));
    let mut open_sources = sources.by_ref().take(OPEN_FILES_MAX).collect::<Result<VecDeque<_>, _>>()?;

    let mut copied = BackedUp::default();
    let mut dirs = snapshot.dirs;
    for dir in &dirs {
        to.ensure_dir(dir)?;
    }
    for (path, len) in &snapshot.files {
        let dir = path.parent().unwrap_or(Path::new("")).to_owned();
        if !dirs.contains(&dir) {
            to.ensure_dir(&dir)?;
            dirs.push(dir);
        }
        open_sources.extend(sources.next().transpose()?);
        let source = open_sources.pop_front().expect("every file of the snapshot is opened once");
        copied.bytes += source.copy_to(&to.create_file(path)?, len.unwrap_or(u64::MAX))?;
        copied.files += 1;
    }

    for dir in &dirs {
        to.sync_dir(dir)?;
    }
    TailFile::open(to)?.write_durably(&snapshot.tail)?;
    to.sync_dir(Path::new(""))?;

    copied.findings = check_with(to, &parameters, &mut |_| Ok(()))?;
    Ok(copied)
}

fn copy_positions(from: &Disk, to: &Disk) -> Result<(), Error> {
    to.ensure_dir(Path::new(TRANSID))?;
    start_ids::copy(from, to)?;
    for name in positions::list(from)? {
        if let Some(position) = positions::read(from, &name)? {
            positions::write(to, &name, position)?;
        }
    }
    roles::copy(from, to)
}

/// Removes the files of a failed attempt.
fn clear(disk: &Disk) -> Result<(), Error> {
    for entry in disk.list(Path::new(""))? {
        disk.remove_tree(Path::new(&entry.name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use host::Clock;
    use host::sim::SimDisk;

    use super::*;
    use crate::{Options, Parameters, Threads, TypeNo};

    #[test]
    fn a_copy_that_fails_at_any_call_is_not_a_log() {
        for parameters in [Parameters::format_1(), Parameters::format_2()] {
            let from = SimDisk::new(1).disk();
            let options =
                Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() };
            let log = Log::open_on(&from, &Clock::system(), options).unwrap();
            log.append(TypeNo(1), b"record").unwrap();
            let whole = SimDisk::new(1);
            assert_eq!(copy_once(&from, &whole.disk()).unwrap().findings.records, 1);

            for call in 1..=whole.calls() {
                let to = SimDisk::new(call);
                to.crash_at(call);
                drop(copy_once(&from, &to.disk()));
                to.crash();
                assert!(to.disk().stat(Path::new(METADATA)).is_err(), "call {call}");
            }
        }
    }
}
