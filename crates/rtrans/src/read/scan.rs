//! Iterators over records: in order, by type, backwards, and in batches. A corrupt record is returned as an error, and
//! the iterator continues after it. *Skipped* ids, which never had a record, cause no error. If the iterator's `Log` is
//! closed or fails, that error is the last item.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::reader::Reader;
use crate::error::{Corruption, Error};
use crate::ids::{TransId, TypeNo};
use crate::record::{IntoRecords, RUN_BYTES, Record, RecordBatch, SelectedRecords};

/// The size of the first read, for callers that want only a few records. Each further read is four times as
/// large, up to [`RUN_BYTES`].
const FIRST_RUN_BYTES: usize = 16 << 10;

/// An iterator over records in batches, from [`Reader::batches`].
pub struct Batches {
    reader: Reader,
    next: u64,
    end: u64,
    run_bytes: usize,
    error: Option<Error>,
    /// The buffer of the last batch. It is reused if the caller has dropped that batch.
    buffer: Arc<Vec<u8>>,
    is_in_passing: bool,
    reports_skips: bool,
}

impl Batches {
    pub(crate) fn new(reader: Reader, from: u64, end: u64, error: Option<Error>) -> Batches {
        Batches {
            reader,
            next: from,
            end,
            run_bytes: FIRST_RUN_BYTES,
            error,
            buffer: Arc::default(),
            is_in_passing: false,
            reports_skips: false,
        }
    }

    /// Hints that the records will not be read again soon, to limit resident memory. The log's files are memory-mapped,
    /// so pages that were read count towards this process's memory. After every few megabytes read with this hint, the
    /// process releases those pages for all files of the log. The pages stay in the page cache.
    #[must_use]
    pub fn in_passing(self) -> Batches {
        Batches { is_in_passing: true, ..self }
    }

    /// Reports [skipped](crate::Log::skip_to) ids like lost records, as [`Error::Corrupt`]. This is for programs that
    /// must account for every id, such as one that stores ranges of ids.
    #[must_use]
    pub fn reporting_skips(self) -> Batches {
        Batches { reports_skips: true, ..self }
    }

    /// Returns the id at which reading continues. The next batch begins later if that id was skipped.
    pub fn position(&self) -> Option<TransId> {
        TransId::new(self.next)
    }

    /// Reads from the rest of the range, and retries once in case the writer has changed the files meanwhile. After
    /// an error, the next read continues past the affected records. Returns `None` at the end of the range.
    fn read_with_retry<T>(
        &mut self,
        mut read: impl FnMut(&Reader, Range<u64>) -> Result<T, Error>,
    ) -> Option<Result<T, Error>> {
        if let Some(error) = self.error.take() {
            return Some(self.ensure_open().and(Err(error)));
        }

        let mut result = self.read_once(&mut read)?;
        if result.as_ref().is_err_and(|error| self.reader.refresh_for_retry(error)) {
            // The log may be shorter now.
            self.end = self.end.min(self.reader.segments.bounds().1);
            result = self.read_once(&mut read)?;
        }

        if let Err(error) = &result {
            self.next = id_after(error, self.next);
        }
        Some(result)
    }

    /// Calls `read` with the next range of consecutive ids that contains no skipped id.
    fn read_once<T>(
        &mut self,
        read: impl FnOnce(&Reader, Range<u64>) -> Result<T, Error>,
    ) -> Option<Result<T, Error>> {
        let reader = &self.reader;
        let run = reader.segments.with_skips(|skips| skips.runs(self.next..self.end).next());
        let start = run.as_ref().map_or(self.end, |run| run.start);
        if self.reports_skips && self.next < start {
            let skipped = Corruption::of(Path::new(""), "the log has skipped these ids");
            let skipped = skipped.with_lost_ids(self.next, start.saturating_sub(1));
            return Some(reader.while_open(|| reader.ensure_not_trimmed(self.next).and(Err(skipped.into()))));
        }

        let ids = run?;
        self.next = start;
        Some(reader.while_open(|| reader.ensure_not_trimmed(start).and_then(|()| read(reader, ids))))
    }

    /// Fails if the log was shut down, and ends the iteration then.
    fn ensure_open(&mut self) -> Result<(), Error> {
        self.reader.ensure_open().inspect_err(|_| self.next = u64::MAX)
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unread = self.next..self.end;
        f.debug_struct("Batches")
            .field("reader", &self.reader)
            .field("unread", &unread)
            .finish_non_exhaustive()
    }
}

impl Iterator for Batches {
    type Item = Result<RecordBatch, Error>;

    fn next(&mut self) -> Option<Result<RecordBatch, Error>> {
        let mut buffer = Arc::try_unwrap(std::mem::take(&mut self.buffer)).unwrap_or_default();
        let run_bytes = self.run_bytes;
        let read = |reader: &Reader, ids| reader.segments.run(ids, run_bytes, std::mem::take(&mut buffer));
        let batch = self.read_with_retry(read)?;
        if let Ok(batch) = &batch {
            self.next = batch.first().get().saturating_add(batch.len() as u64);
            self.buffer = Arc::clone(&batch.frames);
            self.run_bytes = RUN_BYTES.min(run_bytes * 4);
            if self.is_in_passing {
                self.reader.segments.count_read_in_passing(batch.frames.len());
            }
        }
        Some(batch)
    }
}

/// Returns the id at which a scan continues after `error` occurred at record `id`.
pub(super) fn id_after(error: &Error, id: u64) -> u64 {
    match error {
        Error::Trimmed { first } => first.get().max(id),
        Error::Corrupt(Corruption { ids: Some((_, last)), .. }) if last.get() >= id => {
            last.get().saturating_add(1)
        }
        Error::Corrupt(_) => id.saturating_add(1),
        // Nothing is known about the records after this error, so the iteration ends.
        _ => u64::MAX,
    }
}

/// An iterator over records in order, from [`Reader::scan`].
pub struct Scan {
    batches: Batches,
    records: Option<IntoRecords>,
    types: Vec<u32>,
    /// Records of these types that were already read.
    selected: SelectedRecords,
}

impl Scan {
    pub(crate) fn new(batches: Batches) -> Scan {
        Scan { batches, records: None, types: Vec::new(), selected: SelectedRecords::default() }
    }

    /// Limits the scan to records of these types. Files without such records are skipped. If a file's index lists the
    /// types, its other records are skipped too. Lost records are always reported, because their types are not known.
    ///
    /// ```
    /// use rtrans::{Log, Options, TypeNo};
    ///
    /// # let sim = host::sim::SimDisk::new(1);
    /// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
    /// log.append(TypeNo(1), b"block")?;
    /// log.append(TypeNo(2), b"transaction")?;
    /// let blocks: Vec<_> = log.scan(..).types([TypeNo(1)]).collect::<Result<_, _>>()?;
    /// assert_eq!(blocks.len(), 1);
    /// # Ok::<(), rtrans::Error>(())
    /// ```
    #[must_use]
    pub fn types(mut self, types: impl IntoIterator<Item = TypeNo>) -> Scan {
        self.types = types.into_iter().map(|type_no| type_no.0).collect();
        // An empty list selects every type, because a filter that lets nothing through is of no use.
        self
    }

    fn next_of_types(&mut self) -> Option<Result<Record, Error>> {
        loop {
            if let Some(record) = self.selected.next() {
                return Some(
                    self.batches.ensure_open().inspect_err(|_| self.selected.clear()).map(|()| record),
                );
            }
            self.selected.clear();
            let types = &self.types;
            let selected = &mut self.selected;
            let select = |reader: &Reader, ids| reader.segments.select(types, ids, selected);
            match self.batches.read_with_retry(select)? {
                Ok(next) => self.batches.next = next,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan")
            .field("batches", &self.batches)
            .field("types", &self.types)
            .finish_non_exhaustive()
    }
}

impl Iterator for Scan {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Result<Record, Error>> {
        if !self.types.is_empty() {
            return self.next_of_types();
        }
        loop {
            if let Some(record) = self.records.as_mut().and_then(Iterator::next) {
                return Some(
                    self.batches.ensure_open().inspect_err(|_| self.records = None).map(|()| record),
                );
            }
            match self.batches.next()? {
                Ok(batch) => self.records = Some(batch.into_iter()),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

/// An iterator over records from the last to the first, from [`Reader::scan_rev`].
#[derive(Debug)]
pub struct ScanRev {
    pub(super) reader: Reader,
    pub(super) from: u64,
    /// The id after the next record to return.
    pub(super) end: u64,
    pub(super) error: Option<Error>,
}

impl Iterator for ScanRev {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Result<Record, Error>> {
        let read = if let Some(error) = self.error.take() {
            Err(error)
        } else {
            let end = self.reader.segments.with_skips(|skips| skips.end_before(self.end));
            let id = TransId::new(end.saturating_sub(1)).filter(|id| id.get() >= self.from)?;
            self.end = id.get();
            self.reader.read(id)
        };
        if let Err(failure) = self.reader.ensure_open() {
            self.end = 0;
            return Some(Err(failure));
        }

        match &read {
            Err(Error::Trimmed { .. }) => self.end = 0,
            Err(Error::Corrupt(Corruption { ids: Some((first, _)), .. })) => {
                self.end = self.end.min(first.get());
            }
            _ => {}
        }
        read.transpose()
    }
}
