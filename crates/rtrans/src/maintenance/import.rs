//! Imports: copies the records of one log into another. It reads every format, including that of the original
//! program.

use std::path::Path;

use crate::append::Batch;
use crate::error::{Corruption, Error};
use crate::ids::TransId;
use crate::log::Log;
use crate::options::Level;
use crate::read::reader::Reader;
use crate::record::{Record, RecordBatch};

/// How many bytes of records are appended at once. A larger record is appended alone.
const BATCH_BYTES: usize = 256 << 10;

/// The limit on listed corruptions. The records of further ones are only counted.
const DAMAGED_MAX: usize = 1000;

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Imported {
    /// The number of records appended.
    pub records: u64,
    /// The number of records already present from an earlier, interrupted import.
    pub found: u64,
    /// The ids of the first and last imported record in the new log. The range has no gaps.
    pub ids: Option<(TransId, TransId)>,
    /// The number of unreadable records in the old log, which are missing from the new one.
    pub lost: u64,
    /// The location and cause of each read failure; at most 1,000 entries.
    pub damaged: Vec<Corruption>,
}

/// Appends all records of the log in a directory to another log, preserving their order and types. The records are
/// durable when this returns.
///
/// The old log may have any format, including that of the original program in Ruby. The new log assigns the ids. They
/// are the same as before if the new log was empty, and the old one began with 1 and has no gap. Then each record
/// also keeps its [`Place`](crate::Place), so that a store of its chunks can continue with the new log. Records get the
/// timestamp of the import. Consumer positions are not copied. Neither are records that are appended to the old log
/// after the import began. After an error, the new log contains some of the first records, and [`resume_import`]
/// continues after them.
///
/// # Errors
/// [`Error::NotALog`] if there is no log; [`Error::TooLarge`] for a record that is larger than the new log accepts; and
/// the errors of reading the old log and of appending to the new one. [`Error::Corrupt`] is not returned: corrupt
/// records are counted.
///
/// ```
/// use rtrans::{Log, Options, Parameters, TypeNo, import};
///
/// # let place = tempfile::tempdir()?;
/// # let (old_dir, new_dir) = (place.path().join("old"), place.path().join("new"));
/// let parameters = Some(Parameters::format_1());
/// let old = Log::open(&old_dir, Options { parameters, ..Options::default() })?;
/// old.append(TypeNo(7), b"hello")?;
/// old.close()?;
///
/// let new = Log::open(&new_dir, Options::default())?;
/// let imported = import(&old_dir, &new)?;
/// assert_eq!((imported.records, imported.lost), (1, 0));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn import(from_dir: impl AsRef<Path>, to: &Log) -> Result<Imported, Error> {
    import_from(&Reader::open(from_dir)?, to)
}

/// Appends all records that a reader sees to a log. See [`import`].
pub fn import_from(from: &Reader, to: &Log) -> Result<Imported, Error> {
    to.reader().refresh()?;
    resume_import(from, to, to.next_id().previous())
}

/// Resumes an interrupted import. `after` is the last record that the new log had before the import, even if it was
/// trimmed: the id before [`Log::next_id`].
///
/// A program that may be killed must save this id before the import, as `loghold log import` does. The
/// records after it are compared byte by byte with the first records of the old log, and the missing ones are
/// appended.
///
/// # Errors
/// [`Error::Unsupported`] if the new log has records after `after` that differ from the old log's, in which case
/// nothing was appended; and the errors of [`import`].
pub fn resume_import(from: &Reader, to: &Log, after: Option<TransId>) -> Result<Imported, Error> {
    let mut imported = Imported::default();
    from.refresh()?;
    let (Some(first), Some(last)) = (from.first(), from.last_seen()) else { return Ok(imported) };
    let mut existing = to.scan(after.map_or(TransId::FIRST, TransId::next)..).fuse();
    let timelines_from = (after.is_none() && first == TransId::FIRST).then_some(from);

    for batch in from.batches(first..=last) {
        match batch {
            Ok(batch) => {
                // After a gap the records get other ids, and so other places.
                let has_same_ids = batch.first().get() == imported.found + imported.records + 1;
                append(&batch, timelines_from.filter(|_| has_same_ids), &mut existing, to, &mut imported)?;
            }
            Err(Error::Corrupt(corruption)) => imported.count_lost(corruption),
            Err(other) => return Err(other),
        }
    }

    if existing.next().is_some() {
        return Err(diverged_error());
    }
    to.sync()?;
    Ok(imported)
}

fn diverged_error() -> Error {
    Error::Unsupported {
        what: "cannot resume the import, because other records were appended after it",
        instead: "roll the log back to where the import started, and import again",
    }
}

/// Appends the records of a batch that an earlier attempt has not imported. `existing` yields what that attempt has
/// appended. If `timelines_from` is set, the records keep their timelines from that log. The caller syncs at the end.
fn append(
    records: &RecordBatch,
    timelines_from: Option<&Reader>,
    existing: &mut impl Iterator<Item = Result<Record, Error>>,
    to: &Log,
    imported: &mut Imported,
) -> Result<(), Error> {
    let mut timeline = 0;
    let mut bytes = 0usize;
    let new_batch = |timeline| {
        let batch = Batch::new().level(Level::Os);
        if timeline > 0 { batch.timeline(timeline) } else { batch }
    };
    let mut batch = new_batch(timeline);
    for record in records.records() {
        if let Some(existing_record) = existing.next().transpose()? {
            if (existing_record.type_no, existing_record.bytes.as_slice()) != (record.type_no, record.bytes) {
                return Err(diverged_error());
            }
            imported.found += 1;
            continue;
        }

        let record_timeline =
            timelines_from.map_or(0, |timelines_from| timelines_from.place(record.id).timeline());
        if record_timeline != timeline
            || (bytes > 0 && bytes.saturating_add(record.bytes.len()) > BATCH_BYTES)
        {
            imported.append(&batch, to)?;
            timeline = record_timeline;
            bytes = 0;
            batch = new_batch(timeline);
        }
        batch = batch.push(record.type_no, record.bytes);
        bytes = bytes.saturating_add(record.bytes.len()).saturating_add(1);
    }
    imported.append(&batch, to)
}

impl Imported {
    fn append(&mut self, batch: &Batch<'_>, to: &Log) -> Result<(), Error> {
        let appended = to.append_batch(batch)?;
        let Some(first) = appended.first.filter(|_| appended.count > 0) else { return Ok(()) };
        let last =
            TransId::new(first.get().saturating_add(appended.count.saturating_sub(1))).unwrap_or(first);
        self.records += appended.count;
        self.ids = Some((self.ids.map_or(first, |(earliest, _)| earliest), last));
        Ok(())
    }

    fn count_lost(&mut self, corruption: Corruption) {
        let count = corruption
            .ids
            .map_or(0, |(first, last)| last.get().saturating_sub(first.get()).saturating_add(1));
        self.lost = self.lost.saturating_add(count);
        if self.damaged.len() < DAMAGED_MAX {
            self.damaged.push(corruption);
        }
    }
}
