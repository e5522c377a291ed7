//! Repairs a log that no process is writing. An integrity check reports *findings*, `plan_repair` chooses an action for
//! each, and `repair` executes the plan once the caller has reviewed it.
//!
//! In the public names, to *mend* is to repair, and to *give up* records is to mark them as lost. The *parameters* are
//! the layout settings of the log, which are stored in the file `metadata`.

use std::fmt;
use std::path::{Path, PathBuf};

use host::{Clock, Disk, if_exists};

use super::check::check_on;
use crate::consumer_name::ConsumerName;
use crate::control::Control;
use crate::error::{Corruption, Error};
use crate::findings::{Finding, FindingKind, Findings, Severity};
use crate::log::Log;
use crate::options::{Create, Options};
use crate::parameters::{METADATA, METADATA_BYTES, Parameters};
use crate::positions::{self, TRANSID};
use crate::read::read_only::read_parameters;
use crate::{format1, format2, ownership};

/// A repair plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// The repair steps, in order.
    pub actions: Vec<Action>,
    /// Unrepairable findings: those that this plan cannot fix.
    pub unmendable: Vec<Finding>,
}

/// One step of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Rewrite the file `metadata` with the parameters that match the data files.
    RestoreParameters(Parameters),
    /// Rebuild an index file from the records.
    RebuildIndex {
        /// The file, relative to the log's directory.
        path: PathBuf,
    },
    /// Remove a consumer's file that contains no valid position. The consumer falls back to the position stored in the
    /// log, or to the start of the log if there is none.
    ForgetPosition {
        /// The consumer's name.
        consumer: String,
    },
    /// Repair a consumer's position: reset it to the last record, or write it into both slots of the consumer's file.
    MendPosition {
        /// The consumer's name.
        consumer: String,
    },
    /// Truncate a torn write at the end of the log. Nothing in it had been acknowledged as durable.
    CutTail {
        /// The file, relative to the log's directory.
        path: PathBuf,
        /// The new end of the log, in bytes.
        offset: Option<u64>,
    },
    /// Mark records as lost, so that the log opens without an error. The records are already unreadable: this step only
    /// declares that they will not be restored from a copy of the log.
    GiveUp {
        /// The location and ids of the lost records.
        at: Corruption,
        /// The first lost record; the same as `upto` if the corrupt bytes contained none.
        first: u64,
        /// The first existing record after the lost ones.
        upto: u64,
    },
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::RestoreParameters(Parameters { format_version, .. }) => {
                write!(f, "restore {METADATA} from the data files: format {format_version}")
            }
            Action::RebuildIndex { path } => write!(f, "rebuild {} from its data", path.display()),
            Action::ForgetPosition { consumer } => {
                write!(f, "remove {TRANSID}/{consumer}: the position stored in the log is used instead")
            }
            Action::MendPosition { consumer } => write!(f, "correct the position of {consumer}"),
            Action::CutTail { path, offset } => {
                write!(f, "truncate the unfinished write at the end of {}", path.display())?;
                if let Some(offset) = offset {
                    write!(f, ", from byte {offset} on")?;
                }
                Ok(())
            }
            Action::GiveUp { at, first, upto } if first >= upto => {
                write!(f, "skip corruption that affects no record: {at}")
            }
            Action::GiveUp { at, .. } => write!(f, "DISCARD unreadable records: {at}"),
        }
    }
}

impl Plan {
    /// Returns true if the plan marks records as lost.
    pub fn gives_up(&self) -> bool {
        self.actions.iter().any(is_giving_up)
    }

    /// Returns the plan without the steps that mark records as lost.
    #[must_use]
    pub fn without_giving_up(mut self) -> Plan {
        self.actions.retain(|action| !is_giving_up(action));
        self
    }
}

fn is_giving_up(action: &Action) -> bool {
    matches!(action, Action::GiveUp { first, upto, .. } if first < upto)
}

/// The result of a repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repaired {
    /// The steps that were executed.
    pub actions: Vec<Action>,
    /// The result of a check after the repair.
    pub findings: Findings,
}

/// Returns a repair plan for the findings of a check in a directory. Changes nothing on disk.
///
/// # Errors
/// I/O errors from reading the directory.
pub fn plan_repair(dir: impl AsRef<Path>, findings: &Findings) -> Result<Plan, Error> {
    plan_on(&Disk::open(dir.as_ref())?, findings)
}

fn plan_on(disk: &Disk, findings: &Findings) -> Result<Plan, Error> {
    let mut plan = Plan::default();
    let format = read_parameters(disk).map_or(0, |parameters| parameters.format_version);
    for finding in &findings.list {
        match action_for(disk, finding, format)? {
            Some(action) => plan.actions.push(action),
            None if finding.severity == Severity::Note => {}
            None => plan.unmendable.push(finding.clone()),
        }
    }
    plan.actions.sort_by_key(order);
    Ok(plan)
}

fn action_for(disk: &Disk, finding: &Finding, format: u16) -> Result<Option<Action>, Error> {
    let path = finding.at.path.clone();
    Ok(match finding.kind {
        FindingKind::KnownGap => None,
        FindingKind::TornTail => Some(Action::CutTail { path, offset: finding.at.offset }),
        FindingKind::Index => Some(Action::RebuildIndex { path }),
        FindingKind::Position => {
            let name = path.file_name().and_then(|name| ConsumerName::new(name.to_str()?).ok());
            let Some(name) = name else { return Ok(None) };
            let consumer = name.as_str().to_owned();
            Some(match positions::read(disk, &name)? {
                None => Action::ForgetPosition { consumer },
                Some(_) => Action::MendPosition { consumer },
            })
        }
        FindingKind::Metadata => find_parameters(disk)?.map(Action::RestoreParameters),
        // Format 1 cannot store a gap.
        FindingKind::Records => finding.gap.filter(|_| format == 2).map(|(first, upto)| Action::GiveUp {
            at: finding.at.clone(),
            first,
            upto,
        }),
    })
}

/// Returns the sort key of a step in the plan. Later steps depend on earlier ones.
fn order(action: &Action) -> u8 {
    match action {
        Action::RestoreParameters(_) => 0,
        Action::ForgetPosition { .. } => 1,
        Action::CutTail { .. } => 2,
        Action::MendPosition { .. } => 3,
        Action::GiveUp { .. } => 4,
        Action::RebuildIndex { .. } => 5,
    }
}

/// Executes a repair plan for the log in a directory, durably. No other process may write to the log meanwhile.
///
/// # Errors
/// [`Error::Locked`]; [`Error::Unsupported`] if the log has changed since the plan was made.
pub fn repair(dir: impl AsRef<Path>, plan: &Plan) -> Result<Repaired, Error> {
    repair_on(&Disk::open(dir.as_ref())?, &Clock::system(), plan)
}

/// Like [`repair`], for the log at the root of a disk.
pub fn repair_on(disk: &Disk, clock: &Clock, plan: &Plan) -> Result<Repaired, Error> {
    let lock = ownership::lock(disk)?;
    let current_plan = plan_on(disk, &check_on(disk)?)?;
    if plan.actions.iter().any(|action| !current_plan.actions.contains(action)) {
        return Err(Error::Unsupported {
            what: "the log has changed since this repair was planned",
            instead: "plan the repair again, and review it",
        });
    }

    for action in &plan.actions {
        execute_before_open(disk, action)?;
    }
    // Opening the log takes the lock again.
    drop(lock);

    let parameters = read_parameters(disk)?;
    if !plan.actions.is_empty() && parameters.validate().is_ok() {
        let log = Log::open_on(disk, clock, Options { create: Create::Never, ..Options::default() })?;
        for action in &plan.actions {
            execute_on_open_log(&log, action)?;
        }
        log.close()?;
    }

    for action in &plan.actions {
        if let Action::RebuildIndex { path } = action {
            format2::rebuild_index(disk, &parameters, path)?;
        }
    }
    Ok(Repaired { actions: plan.actions.clone(), findings: check_on(disk)? })
}

fn execute_before_open(disk: &Disk, action: &Action) -> Result<(), Error> {
    match action {
        Action::RestoreParameters(parameters) => {
            let bytes = parameters.encode();
            if_exists(disk.remove_file(Path::new(METADATA)))?;
            Ok(disk.publish_file(Path::new(METADATA), &bytes)?)
        }
        Action::ForgetPosition { consumer } => positions::forget(disk, &ConsumerName::new(consumer)?),
        _ => Ok(()),
    }
}

/// Executes the part of a step that needs an open log. Opening the log has already truncated the torn tail, and reset
/// positions.
fn execute_on_open_log(log: &Log, action: &Action) -> Result<(), Error> {
    match action {
        Action::GiveUp { first, upto, .. } => {
            let lost = Control::Lost { first: *first, last: upto.saturating_sub(1) };
            log.inner.commit.with_store(|store| store.commit_control(lost))
        }
        Action::MendPosition { consumer } => {
            // Each write goes to the slot that the previous one did not use.
            let mut consumer = log.reader().consumer(consumer)?;
            let position = consumer.position();
            consumer.write_file(position)?;
            consumer.write_file(position)
        }
        _ => Ok(()),
    }
}

/// Guesses lost or corrupt parameters from their checksum in the data files. The candidates are the stored parameters
/// with one bit flipped, and common values. Format 1 stores no checksum, so there the defaults are accepted if every
/// record can be read with them.
fn find_parameters(disk: &Disk) -> Result<Option<Parameters>, Error> {
    let Some(checksum) = format2::metadata_crc(disk)? else {
        let is_lost = if_exists(disk.stat(Path::new(METADATA))).is_ok_and(|stat| stat.is_none());
        // Compression is tried first: uncompressed data cannot be read as compressed data, but the reverse is
        // possible.
        for need_compress in [1, 0] {
            let defaults = Parameters { need_compress, ..Parameters::format_1() };
            if is_lost && format1::is_readable_with(disk, &defaults)? {
                return Ok(Some(defaults));
            }
        }
        return Ok(None);
    };

    let mut candidates = vec![Parameters::format_2(), Parameters::format_1()];
    let stored_bytes =
        disk.open_file(Path::new(METADATA)).and_then(|file| file.read_all(METADATA_BYTES as u64));
    if let Ok(bytes) = stored_bytes {
        for bit in 0..bytes.len().saturating_mul(8) {
            let mut flipped = bytes.clone();
            if let Some(byte) = flipped.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
            }
            candidates.extend(Parameters::decode(&flipped));
        }
        candidates.extend(Parameters::decode(&bytes));
    }
    Ok(candidates
        .into_iter()
        .chain(common_parameters(disk)?)
        .find(|parameters| parameters.validate().is_ok() && parameters.checksum() == checksum))
}

/// Returns parameters of format 2 that differ from the defaults in one or two values: the length of the
/// existing data files, any codec, and powers of two for the others.
fn common_parameters(disk: &Disk) -> Result<impl Iterator<Item = Parameters>, Error> {
    let powers = |range: std::ops::Range<u32>| range.map(|power| 1u32 << power);
    let defaults = Parameters::format_2();
    let lens = format2::lens(disk)?.into_iter().chain(powers(12..31).map(u64::from));
    Ok(lens.flat_map(move |max_size_data_file| {
        (0..=3).flat_map(move |need_compress| {
            let base = Parameters { max_size_data_file, need_compress, ..defaults };
            let blocks = powers(3..21).map(move |data_blk_size| Parameters { data_blk_size, ..base });
            let dirs =
                (1..=1024).map(move |index_file_num_per_dir| Parameters { index_file_num_per_dir, ..base });
            let counts =
                powers(0..29).map(move |index_num_per_file| Parameters { index_num_per_file, ..base });
            blocks.chain(dirs).chain(counts)
        })
    }))
}
