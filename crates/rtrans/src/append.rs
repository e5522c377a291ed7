//! What is appended to a log: a [`Batch`] of records, and the results of appends.

use std::ops::Range;

use crate::append_key::AppendKey;
use crate::frame::Unframed;
use crate::ids::{TransId, TypeNo};
use crate::options::Level;
use crate::sources::{SourceKey, SourceSpan};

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
    /// Their ids count from 1 at the first record of the batch.
    pub(crate) sources: Vec<SourceSpan>,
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

    /// Stores that the batch advances a source by its records with these `numbers`, which count from 0.
    /// [`Reader::sources`](crate::Reader::sources) returns that, also after a restart or a trim, and a rollback takes it
    /// back with the records.
    ///
    /// `indexes` says which records of the batch they are. They must have been pushed, and nothing is stored if there are
    /// none. The log itself accepts the same numbers again. Format 1 stores no sources.
    #[must_use]
    pub fn source(mut self, key: SourceKey, numbers: Range<u64>, indexes: Range<usize>) -> Batch<'a> {
        let first = TransId::after(TransId::new(indexes.start as u64));
        if let Some(last) = TransId::new(indexes.end.min(self.records.len()) as u64)
            && first <= last
            && !numbers.is_empty()
        {
            let (start, count) = (numbers.start, numbers.end.saturating_sub(numbers.start));
            self.sources.push(SourceSpan { key, start, count, first, last, is_doubtful: false });
        }
        self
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
