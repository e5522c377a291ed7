//! `Options`: how a log is opened. Limits that no user would change are constants in the modules that apply them.

use host::Scheduling;

use crate::error::Error;
use crate::parameters::Parameters;

/// The durability level: what a record survives once its append has returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// The same as [`Level::Os`], for programs that request this level.
    Memory,
    /// Written to the operating system: the record survives a process crash, but may be lost in a power failure.
    Os,
    /// Written and fsynced: the record survives a power failure.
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

/// Whether opening a log may create it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Create {
    /// Open the log, and create it if it does not exist.
    #[default]
    IfMissing,
    /// Open an existing log, and fail if there is none.
    Never,
    /// Create a new log, and fail if one already exists.
    New,
}

/// The backpressure policy: what an append does while `in_flight_bytes_max` bytes are waiting to be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// Wait until the write queue has space.
    #[default]
    Wait,
    /// Reject the append with [`Error::Full`].
    Refuse,
}

/// Which threads do background work: preparing data files, indexing full ones, and committing the records of tickets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Threads {
    /// Two background threads that belong to the log. Each starts on demand, and exits after 100 ms without work. While
    /// the log is being opened, up to three more threads read files, at most one fewer than there are cores.
    #[default]
    Own,
    /// No background threads: the callers do all work. Nothing happens between calls, so simulations are deterministic.
    /// A future does its work when it is polled, and blocks meanwhile.
    None,
}

/// The options for opening a log.
///
/// ```
/// use rtrans::{Level, Options};
///
/// let options = Options { level: Level::Os, ..Options::default() };
/// assert_eq!(options.record_bytes_max, 16 << 20);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The log's fixed parameters. `None`: the existing log's parameters, or [`Parameters::format_2`] for a new log.
    pub parameters: Option<Parameters>,
    /// Whether to create the log.
    pub create: Create,
    /// The default durability level of appends.
    pub level: Level,
    /// The size limit of a record, 1 byte to 1 GiB. Default 16 MiB.
    pub record_bytes_max: u32,
    /// The size up to which appends are combined into one batch, 4 KiB to 16 MiB. A larger record or caller's batch
    /// forms a batch by itself. Default 256 KiB.
    pub batch_bytes_max: u32,
    /// The limit on bytes waiting to be written, at least twice `batch_bytes_max`. Default 64 MiB.
    pub in_flight_bytes_max: usize,
    /// What an append does when `in_flight_bytes_max` is reached.
    pub when_full: WhenFull,
    /// Which threads do the log's background work.
    pub threads: Threads,
    /// The scheduling policy of the log's background threads, which matters while all cores are busy. Default
    /// [`Scheduling::ShortSlice`], which takes no CPU time from other threads.
    ///
    /// The thread that commits the records of tickets gets this policy, or the next lower one that is permitted:
    /// [`Metrics::scheduling`](crate::Metrics::scheduling) has the result. The thread that prepares files gets a short
    /// slice at most, because it may run for a long time.
    ///
    /// Callers' threads are not affected. On a busy machine, a thread that appends durably waits up to 12 ms for a core
    /// after each fsync. To avoid that, call `Scheduling::ShortSlice.apply_here()`, or use tickets.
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
        let ensure_in_range = |name, given: u64, min: u64, max: u64| {
            if (min..=max).contains(&given) {
                return Ok(());
            }
            Err(Error::BadParameters { name, given, wanted: format!("it must be {min} to {max}") })
        };
        ensure_in_range("record_bytes_max", u64::from(self.record_bytes_max), 1, 1 << 30)?;
        ensure_in_range("batch_bytes_max", u64::from(self.batch_bytes_max), 4 << 10, 16 << 20)?;
        let in_flight_min = u64::from(self.batch_bytes_max).saturating_mul(2);
        ensure_in_range("in_flight_bytes_max", self.in_flight_bytes_max as u64, in_flight_min, u64::MAX)?;
        if let Some(parameters) = &self.parameters {
            parameters.validate()?;
        }
        Ok(())
    }
}
