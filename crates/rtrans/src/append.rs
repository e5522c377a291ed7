//! The public types of an append: a [`Batch`] of records with its conditions and metadata, and the results.

use std::ops::Range;

use crate::append_key::AppendKey;
use crate::frame::UnframedRecord;
use crate::ids::{TransId, TypeNo};
use crate::options::Level;
use crate::sources::{SourceKey, SourceSpan};

/// Records that are appended atomically: after a crash, the log has either all of them or none.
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
    pub(crate) records: Vec<UnframedRecord<'a>>,
    /// Positions in other logs, by name, that are committed with the records.
    pub(crate) positions: Vec<(String, TransId)>,
    pub(crate) level: Option<Level>,
    /// The id of the record that the log must end with; 0 if it must have no records.
    pub(crate) expect_last: Option<u64>,
    pub(crate) epoch: Option<u64>,
    pub(crate) key: Option<AppendKey>,
    /// The ids in these spans are relative to the batch, whose first record is 1.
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
        self.records.push(UnframedRecord::new(type_no.0, bytes));
        self
    }

    /// Sets the durability level of this batch, overriding the one in the options.
    #[must_use]
    pub fn level(self, level: Level) -> Batch<'a> {
        Batch { level: Some(level), ..self }
    }

    /// Makes the append conditional: it succeeds only if `last` is the log's last record, even if that record was
    /// trimmed. `None` requires a log without records.
    #[must_use]
    pub fn expect_last(self, last: Option<TransId>) -> Batch<'a> {
        Batch { expect_last: Some(last.map_or(0, TransId::get)), ..self }
    }

    /// Sets the writer's epoch. The append is rejected if a higher epoch has fenced it, see
    /// [`Log::fence`](crate::Log::fence).
    #[must_use]
    pub fn epoch(self, epoch: u64) -> Batch<'a> {
        Batch { epoch: Some(epoch), ..self }
    }

    /// Stores an idempotency key with the batch. [`Log::keyed_appends`](crate::Log::keyed_appends) returns the key,
    /// even after a restart.
    ///
    /// A caller can look up the key before it retries an append whose response was lost. The log itself does not
    /// deduplicate: it accepts the same key again. Format 1 stores no keys.
    #[must_use]
    pub fn key(self, key: AppendKey) -> Batch<'a> {
        Batch { key: Some(key), ..self }
    }

    /// Records ingestion progress of a *source*, an input such as a file, so that an interrupted load can resume.
    /// [`Reader::sources`](crate::Reader::sources) returns the progress, even after a restart or a trim. A rollback
    /// reverts it along with the records.
    ///
    /// `numbers` says which records of the source the batch contains, and `indexes` says where they are in the batch.
    /// Both count from 0. The records must already have been pushed, and nothing is stored if there are none. The log
    /// itself does not deduplicate: it accepts the same numbers again. Format 1 stores no sources.
    #[must_use]
    pub fn source(mut self, key: SourceKey, numbers: Range<u64>, indexes: Range<usize>) -> Batch<'a> {
        // Batch-relative ids count from 1, so the indexes `start..end` are the ids `start + 1..=end`.
        let first = TransId::after(TransId::new(indexes.start as u64));
        if let Some(last) = TransId::new(indexes.end.min(self.records.len()) as u64)
            && first <= last
            && !numbers.is_empty()
        {
            let start = numbers.start;
            let count = numbers.end.saturating_sub(numbers.start);
            self.sources.push(SourceSpan { key, start, count, first, last, is_doubtful: false });
        }
        self
    }

    /// Sets the timeline of the log that the records are replicated from, so that they have the same
    /// [`Place`](crate::Place) in both logs.
    #[must_use]
    pub fn timeline(self, timeline: u64) -> Batch<'a> {
        Batch { timeline: Some(timeline), ..self }
    }

    /// Commits a position in another log atomically with the records.
    ///
    /// This enables exactly-once processing. A consumer appends its results to this log, and commits its position in
    /// the input log in the same batch. After a restart it calls [`Log::position`](crate::Log::position). A rollback of
    /// this log does not change the position, so set it again afterwards. Format 1 cannot store positions, and the
    /// append fails.
    #[must_use]
    pub fn position(mut self, name: &str, id: TransId) -> Batch<'a> {
        self.positions.push((name.to_owned(), id));
        self
    }
}

/// The result of appending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The id of the batch's first record; `None` for an empty batch.
    pub first: Option<TransId>,
    /// The number of records in the batch. Their ids are consecutive.
    pub count: u64,
    /// The durability level that the records have reached.
    pub reached: Level,
}

/// The result of appending a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The id assigned to the record.
    pub id: TransId,
    /// The durability level that the record has reached: the requested level, or a higher one.
    pub reached: Level,
}
