//! `Options`: how a log is opened. Values that no user would change are constants beside the code that they bound.

use host::Scheduling;

use crate::error::Error;
use crate::parameters::Parameters;

/// How durable a record is when its append returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// The same as [`Level::Os`], for programs that ask for this level.
    Memory,
    /// It survives the end of the process, but perhaps not a power cut: the system has it.
    Os,
    /// It survives a power cut: it was synced.
    #[default]
    Disk,
}

impl Level {
    /// Returns `memory`, `os` or `disk`.
    pub fn name(self) -> &'static str {
        match self {
            Level::Memory => "memory",
            Level::Os => "os",
            Level::Disk => "disk",
        }
    }
}

/// Whether a log is created where there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Create {
    /// It is created when it is missing.
    #[default]
    IfMissing,
    /// It has to be there.
    Never,
    /// It must not be there.
    New,
}

/// What an append does while `in_flight_bytes_max` bytes are on their way to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// It waits.
    #[default]
    Wait,
    /// It fails with [`Error::Full`].
    Refuse,
}

/// Which threads prepare files, write the indexes of full ones, and commit the records of tickets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Threads {
    /// Two threads that belong to the log. Each is started when there is work for it, and ends after a tenth of a second
    /// without any. Up to three more read files while the log is opened, one fewer than there are cores.
    #[default]
    Own,
    /// Those of the callers: nothing happens between two calls, so simulations can be repeated. A future does its work
    /// when it is polled, and blocks meanwhile.
    None,
}

/// How a log is opened.
///
/// ```
/// use rtrans::{Level, Options};
///
/// let options = Options { level: Level::Os, ..Options::default() };
/// assert_eq!(options.record_bytes_max, 16 << 20);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The parameters. `None`: those that the log has; [`Parameters::format_2`] for a new one.
    pub parameters: Option<Parameters>,
    /// Whether to create the log.
    pub create: Create,
    /// The level of appends that name none.
    pub level: Level,
    /// The largest record, 1 byte to 1 GiB. Default 16 MiB.
    pub record_bytes_max: u32,
    /// How many bytes are gathered into one batch, 4 KiB to 16 MiB; a larger record or batch of yours is one by itself.
    /// Default 256 KiB.
    pub batch_bytes_max: u32,
    /// How many bytes may be on their way to disk, at least twice `batch_bytes_max`. Default 64 MiB.
    pub in_flight_bytes_max: usize,
    /// What an append does when that many are.
    pub when_full: WhenFull,
    /// Which threads do the log's own work.
    pub threads: Threads,
    /// How the system schedules the log's own threads while all cores are busy. Default [`Scheduling::ShortSlice`], which
    /// takes no time from other threads.
    ///
    /// The thread that commits the records of tickets gets this, or the next lower one that is permitted:
    /// [`Metrics::scheduling`](crate::Metrics::scheduling) has the result. The thread that prepares files gets a short
    /// slice at most, because it may work for long.
    ///
    /// The threads of callers stay as they are. On a busy machine, a thread that appends durably waits up to 12 ms for a
    /// core after each sync. It avoids that by `Scheduling::ShortSlice.apply_here()`, or by tickets.
    pub scheduling: Scheduling,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            parameters: None,
            create: Create::IfMissing,
            level: Level::Disk,
            record_bytes_max: 16 << 20,
            batch_bytes_max: 256 << 10,
            in_flight_bytes_max: 64 << 20,
            when_full: WhenFull::Wait,
            threads: Threads::Own,
            scheduling: Scheduling::ShortSlice,
        }
    }
}

impl Options {
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let bound = |name, given: u64, min: u64, max: u64| {
            if (min..=max).contains(&given) {
                return Ok(());
            }
            Err(Error::BadParameters { name, given, wanted: format!("it must be {min} to {max}") })
        };
        bound("record_bytes_max", u64::from(self.record_bytes_max), 1, 1 << 30)?;
        bound("batch_bytes_max", u64::from(self.batch_bytes_max), 4 << 10, 16 << 20)?;
        let least = u64::from(self.batch_bytes_max).saturating_mul(2);
        bound("in_flight_bytes_max", self.in_flight_bytes_max as u64, least, u64::MAX)?;
        self.parameters.as_ref().map_or(Ok(()), Parameters::validate)
    }
}
