//! `Ticket`: the pending result of an asynchronous append.

use std::fmt;
use std::sync::Arc;

use crate::append::Appended;
use crate::error::Error;
use crate::group_commit::{GroupCommit, QueuedEntry};
use crate::ids::TransId;

/// A handle to a pending append. The tickets of one producer complete in order.
///
/// If the disk is full, the append fails, and the next append gets its id. A producer that must not skip a record
/// passes the id of each record's predecessor to [`Batch::expect_last`](crate::Batch::expect_last).
///
/// A failure that no ticket has reported is returned by the next [`Log::sync`](crate::Log::sync) or
/// [`Log::close`](crate::Log::close).
///
/// With the feature `async` a ticket is also a future, for any runtime. Dropping a ticket never blocks.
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
    queued: QueuedEntry,
    commit: Arc<GroupCommit>,
}

impl Ticket {
    pub(crate) fn new(queued: QueuedEntry, commit: &Arc<GroupCommit>) -> Ticket {
        Ticket { queued, commit: Arc::clone(commit) }
    }

    /// Returns the id that the first record gets unless the append fails; `None` for a batch without records.
    pub fn id(&self) -> Option<TransId> {
        self.queued.first_id()
    }

    /// Returns whether the append has completed or failed.
    pub fn is_done(&self) -> bool {
        self.queued.round.outcome.get().is_some()
    }

    /// Blocks until the append has completed or failed.
    ///
    /// # Errors
    /// Same as [`Log::append`](crate::Log::append): [`Error::DiskFull`], [`Error::Poisoned`].
    pub fn wait(&self) -> Result<Appended, Error> {
        Ok(self.queued.appended(self.commit.wait_and_report(&self.queued)?))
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
        // With `Threads::None` no other thread would lead the round, so the poll blocks.
        if self.commit.options.threads == Threads::Own && !self.queued.round.register(context.waker()) {
            return Poll::Pending;
        }
        Poll::Ready(self.wait())
    }
}
