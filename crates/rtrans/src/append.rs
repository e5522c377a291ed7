//! What is appended to a log: a [`Batch`] of records, the key by which it is recognised when it is sent again, and the
//! [`Ticket`] of an append that was not waited for.

use std::fmt;
use std::sync::Arc;

use crate::error::Error;
use crate::frame::Unframed;
use crate::group_commit::{Commit, Queued};
use crate::ids::{TransId, TypeNo};
use crate::options::Level;

/// Records that are appended together: after a crash either all of them are there, or none.
///
/// ```
/// use rtrans::{Batch, Level, Log, Options, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// let batch = Batch::new().push(TypeNo(1), b"debit").push(TypeNo(2), b"credit").expect_last(None);
/// let appended = log.append_batch(&batch)?;
/// assert_eq!((appended.first.map(|id| id.get()), appended.count), (Some(1), 2));
/// assert_eq!(appended.reached, Level::Disk);
/// # Ok::<(), rtrans::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Batch<'a> {
    pub(crate) records: Vec<Unframed<'a>>,
    pub(crate) positions: Vec<(String, TransId)>,
    pub(crate) level: Option<Level>,
    pub(crate) expect_last: Option<u64>,
    pub(crate) epoch: Option<u64>,
    pub(crate) key: Option<AppendKey>,
    pub(crate) timeline: Option<u64>,
}

impl<'a> Batch<'a> {
    /// Returns an empty batch.
    pub fn new() -> Batch<'a> {
        Batch::default()
    }

    /// Adds a record.
    #[must_use]
    pub fn push(mut self, type_no: TypeNo, bytes: &'a [u8]) -> Batch<'a> {
        self.records.push(Unframed::new(type_no.0, bytes));
        self
    }

    /// Sets the level, instead of the one in the options.
    #[must_use]
    pub fn level(self, level: Level) -> Batch<'a> {
        Batch { level: Some(level), ..self }
    }

    /// Appends only if this is the log's last record, even if a trim has removed it; `None`: only if the log has no
    /// records.
    #[must_use]
    pub fn expect_last(self, last: Option<TransId>) -> Batch<'a> {
        Batch { expect_last: Some(last.map_or(0, TransId::get)), ..self }
    }

    /// Appends only if no writer with a higher epoch has taken over, see [`Log::fence`](crate::Log::fence).
    #[must_use]
    pub fn epoch(self, epoch: u64) -> Batch<'a> {
        Batch { epoch: Some(epoch), ..self }
    }

    /// Stores a key with the batch, which [`Log::keyed_appends`](crate::Log::keyed_appends) returns, also after a restart.
    ///
    /// A program can look for the key before it repeats an append whose answer it missed. The log itself accepts the
    /// same key again. Format 1 stores no keys.
    #[must_use]
    pub fn key(self, key: AppendKey) -> Batch<'a> {
        Batch { key: Some(key), ..self }
    }

    /// Sets the timeline of another log, from which the records are copied: they then have the same
    /// [`Place`](crate::Place) in both logs.
    #[must_use]
    pub fn timeline(self, timeline: u64) -> Batch<'a> {
        Batch { timeline: Some(timeline), ..self }
    }

    /// Stores a position in another log together with the records.
    ///
    /// Exactly-once processing needs this. A consumer appends its results to this log, and stores in the same step how
    /// far it has read the other log. After a restart it asks [`Log::position`](crate::Log::position). A rollback of this
    /// log does not change the position: set it again after one. Format 1 cannot store positions, and the append fails.
    #[must_use]
    pub fn position(mut self, name: &str, id: TransId) -> Batch<'a> {
        self.positions.push((name.to_owned(), id));
        self
    }
}

/// The result of appending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The id of its first record; `None` when it had none.
    pub first: Option<TransId>,
    /// How many records it had. Their ids follow each other.
    pub count: u64,
    /// What the records survive.
    pub reached: Level,
}

/// The result of appending a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// Its id.
    pub id: TransId,
    /// What the record survives: the level that was asked for, or a higher one.
    pub reached: Level,
}

/// An append that was not waited for. The tickets of one producer are fulfilled in order.
///
/// If the disk is full, the append fails, and the next one gets its id. A producer whose records must not skip one
/// names the record before each by [`Batch::expect_last`](crate::Batch::expect_last).
///
/// A failure that no ticket has returned is returned by the next [`Log::sync`](crate::Log::sync) or
/// [`Log::close`](crate::Log::close).
///
/// With the feature `async` a ticket is also a future, for any runtime. Dropping a ticket never waits.
///
/// ```
/// use rtrans::{Log, Options, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// let tickets: Vec<_> = (0..100).map(|_| log.append_async(TypeNo(1), b"x")).collect::<Result<_, _>>()?;
/// for ticket in &tickets {
///     ticket.wait()?;
/// }
/// assert_eq!(log.last().map(|id| id.get()), Some(100));
/// # Ok::<(), rtrans::Error>(())
/// ```
#[must_use = "only the ticket reports whether this append failed"]
pub struct Ticket {
    queued: Queued,
    commit: Arc<Commit>,
}

impl Ticket {
    pub(crate) fn new(queued: Queued, commit: &Arc<Commit>) -> Ticket {
        Ticket { queued, commit: Arc::clone(commit) }
    }

    /// Returns the id that the first record gets unless the append fails; `None` for a batch without records.
    pub fn id(&self) -> Option<TransId> {
        self.queued.first_id()
    }

    /// Whether the append has ended.
    pub fn is_done(&self) -> bool {
        self.queued.round.outcome.get().is_some()
    }

    /// Waits until the append has ended.
    ///
    /// # Errors
    /// As of [`Log::append`](crate::Log::append): [`Error::DiskFull`], [`Error::Poisoned`].
    pub fn wait(&self) -> Result<Appended, Error> {
        Ok(self.queued.appended(self.commit.claim(&self.queued)?))
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("id", &self.id())
            .field("is_done", &self.is_done())
            .finish_non_exhaustive()
    }
}

#[cfg(feature = "async")]
impl Future for Ticket {
    type Output = Result<Appended, Error>;

    fn poll(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        use std::task::Poll;

        use crate::options::Threads;
        // Without threads of the log, no other thread would lead the round.
        if self.commit.options.threads == Threads::Own && !self.queued.round.register(context.waker()) {
            return Poll::Pending;
        }
        Poll::Ready(self.wait())
    }
}

/// Identifies an append, so that it is recognised when it is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendKey {
    /// The caller's key, or a digest of it.
    pub key: [u8; 16],
    /// A digest of the appended records, which detects another append with the same key.
    pub digest: u32,
}

/// An append that had a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedAppend {
    /// Its key.
    pub key: AppendKey,
    /// The id of its first record.
    pub first: TransId,
    /// How many records it had.
    pub count: u32,
}
