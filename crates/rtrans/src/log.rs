//! `Log`: the handle of the one writer. It passes appends to the group commit, and reads to the reader.

use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use host::{Clock, DirLock, Disk, if_there};

use crate::append::{Ack, Appended, Batch, KeyedAppend, Ticket};
use crate::bytes::micros_of;
use crate::control::{Control, Position};
use crate::error::Error;
use crate::format2;
use crate::format2::pool::{self, BackgroundJobs};
use crate::frame::Unframed;
use crate::group_commit::{Commit, Entry};
use crate::ids::{TransId, TypeNo};
use crate::metrics::Metrics;
use crate::options::{Create, Level, Options, Threads};
use crate::ownership::{self, Ownership};
use crate::parameters::{METADATA, Parameters};
use crate::read::consumer::{Consumer, ConsumerStatus};
use crate::read::follow::Follow;
use crate::read::positions::{self, ConsumerName};
use crate::read::read_only::{open_dir, read_parameters};
use crate::read::reader::{Reader, Source};
use crate::read::record::Record;
use crate::read::scan::{Batches, Scan, ScanRev};
use crate::recovery::Recovery;
use crate::store::{Format1, adopt_positions};
use crate::sync::thread;
use crate::tail_page::{self, TailPage};
use crate::timelines::Fork;
use crate::unshare::unshare;

/// A log that is open for writing.
///
/// Clones are cheap and share the log, which is closed when the last of them is dropped.
///
/// ```
/// use rtrans::{Log, Options, TransId, TypeNo};
///
/// # let dir = tempfile::tempdir()?;
/// # let dir = dir.path();
/// let log = Log::open(dir, Options::default())?;
/// let id = log.append(TypeNo(7), b"bytes")?; // durable when it returns
/// assert_eq!(id, TransId::FIRST);
///
/// for record in log.scan(..) {
///     println!("{}", record?.id);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Log {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    reader: Reader,
    pub(crate) commit: Arc<Commit>,
    recovery: Recovery,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
    _lock: Arc<DirLock>,
}

impl Log {
    /// Opens the log in a directory for writing. It is created if it is missing, and recovered if it was not closed.
    ///
    /// # Errors
    /// [`Error::Locked`] while another process writes it, [`Error::BadParameters`] if it was created with other
    /// parameters, [`Error::Corrupt`] if its parameters are damaged. Damaged records are no error: [`Log::recovery`]
    /// lists them.
    pub fn open(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
        Log::open_dir(dir.as_ref(), options, false)
    }

    /// Opens a log that is a copy of another one, in order to copy more records into it.
    ///
    /// [`Log::open`] fails for such a log, so that no program appends records of its own.
    ///
    /// # Errors
    /// As of [`Log::open`].
    pub fn open_follower(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
        Log::open_dir(dir.as_ref(), options, true)
    }

    /// Opens the log at the root of a disk, with times from a clock. Both may be simulated.
    pub fn open_on(disk: &Disk, clock: &Clock, options: Options) -> Result<Log, Error> {
        Log::open_as(disk, clock, options, false)
    }

    fn open_dir(dir: &Path, options: Options, may_follow: bool) -> Result<Log, Error> {
        let disk = if options.create == Create::Never { open_dir(dir)? } else { Disk::open(dir)? };
        Log::open_as(&disk, &Clock::system(), options, may_follow)
    }

    fn open_as(disk: &Disk, clock: &Clock, options: Options, may_follow: bool) -> Result<Log, Error> {
        options.validate()?;
        let lock = Arc::new(ownership::lock(disk)?);
        if !may_follow && ownership::is_follower(disk)? {
            return Err(Error::Follower { path: disk.root().to_owned() });
        }
        remove_unpublished(disk)?;
        let parameters = open_parameters(disk, &options)?;
        unshare(disk, &parameters)?;
        // Without what it says of the end, a torn write would be kept as damage: a file that cannot be read ends the
        // start.
        let tail = tail_page::try_read(disk)?;
        let ownership = Ownership::new(disk, &lock);
        let (mut store, segments, mut recovery, jobs) = match parameters.format_version {
            1 => Format1::open(disk, &parameters, tail, options.threads, ownership)?,
            _ => format2::writer::open(disk, clock, &parameters, tail, options.threads, ownership)?,
        };
        let was_closed = tail.is_some_and(|tail| tail.is_clean);
        recovery.clamped = adopt_positions(disk, &mut store, was_closed, micros_of(clock.wall()))?;
        let tail = TailPage::open(disk)?;
        // The tail must no longer say that the log was closed. It is synced, because a start after a power cut has to
        // know what was durable, in a new log too.
        tail.rewrite(&store.tail())?;
        disk.sync_dir(Path::new(""))?;
        let mut threads = Vec::new();
        let jobs = match (jobs, options.threads) {
            (None, _) => BackgroundJobs::Nowhere,
            (Some(pool), Threads::None) => BackgroundJobs::Inline(pool),
            (Some(pool), Threads::Own) => {
                let (jobs, receiver) = BackgroundJobs::for_thread(&pool);
                let scheduling = options.scheduling;
                threads.push(spawn("rtrans-jobs", move || pool::serve(&pool, &receiver, scheduling))?);
                jobs
            }
        };
        jobs.put(store.take_jobs());
        let commit = Arc::new(Commit::new(store, options, clock, tail, jobs));
        if commit.options.threads == Threads::Own {
            let commit = Arc::clone(&commit);
            threads.push(spawn("rtrans-commit", move || commit.serve())?);
        }
        let reader = Reader { segments, parameters, source: Source::Commit(Arc::clone(&commit)) };
        let inner = Inner { reader, commit, recovery, threads: Mutex::new(threads), _lock: lock };
        Ok(Log { inner: Arc::new(inner) })
    }

    /// Returns what was found and repaired when the log was opened.
    pub fn recovery(&self) -> &Recovery {
        &self.inner.recovery
    }

    /// Appends a record at the level of the options. By default the record is durable when this returns.
    ///
    /// Callers that append at the same time share a sync. The records are committed when that sync returns.
    ///
    /// # Errors
    /// [`Error::TooLarge`]. [`Error::DiskFull`] and [`Error::NoHandles`], after which the log is as before.
    /// [`Error::Poisoned`] if a write or a sync has failed, now or earlier: the record may or may not be there after the
    /// next start. [`Error::Full`] if the options refuse to wait for room. [`Error::Closed`] after the log was closed.
    /// [`Error::Replaced`] and [`Error::Locked`] if this writer has lost the log.
    pub fn append(&self, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
        self.append_at(self.inner.commit.options.level, type_no, bytes).map(|ack| ack.id)
    }

    /// Appends a record at a level, and returns the level that it has reached.
    ///
    /// # Errors
    /// As of [`Log::append`].
    pub fn append_at(&self, level: Level, type_no: TypeNo, bytes: &[u8]) -> Result<Ack, Error> {
        let records = [Unframed::new(type_no.0, bytes)];
        let (queued, reached) = self.inner.commit.put_and_wait(self.entry(&records, &[], level)?)?;
        let id = TransId::new(queued.first).ok_or(Error::Closed)?;
        Ok(Ack { id, reached })
    }

    /// Appends a record at the level of the options without waiting for it. Many of them become one write.
    ///
    /// # Errors
    /// As of [`Log::append`], here or from the ticket.
    pub fn append_async(&self, type_no: TypeNo, bytes: &[u8]) -> Result<Ticket, Error> {
        let (records, level) = ([Unframed::new(type_no.0, bytes)], self.inner.commit.options.level);
        let queued = self.inner.commit.put(self.entry(&records, &[], level)?)?;
        Ok(Ticket::new(queued, &self.inner.commit))
    }

    /// Appends records in one step: all of them or none, also after a crash.
    ///
    /// Format 1 has no batches, so a crash may leave only the first records.
    ///
    /// # Errors
    /// As of [`Log::append`], and [`Error::Conflict`] or [`Error::Fenced`] if a condition of the batch does not hold.
    pub fn append_batch(&self, batch: &Batch<'_>) -> Result<Appended, Error> {
        let (queued, reached) = self.put(batch, Commit::put_and_wait)?;
        Ok(queued.appended(reached))
    }

    /// Appends records in one step without waiting for them.
    ///
    /// # Errors
    /// As of [`Log::append_batch`], here or from the ticket.
    pub fn append_batch_async(&self, batch: &Batch<'_>) -> Result<Ticket, Error> {
        Ok(Ticket::new(self.put(batch, Commit::put)?, &self.inner.commit))
    }

    /// Appends a record if `last` is the last record of the log, see [`Batch::expect_last`].
    ///
    /// # Errors
    /// [`Error::Conflict`] if it is not, and as of [`Log::append`].
    pub fn append_if(&self, last: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
        let appended = self.append_batch(&Batch::new().push(type_no, bytes).expect_last(last))?;
        appended.first.ok_or(Error::Closed)
    }

    /// Makes all records durable that were appended before, at any level. Returns the last one, even if a trim has
    /// removed it.
    ///
    /// # Errors
    /// As of [`Log::append`]. Also, once, the failure of an earlier append that no [`Ticket`] has returned: its records
    /// are missing, and all others are durable.
    pub fn sync(&self) -> Result<Option<TransId>, Error> {
        self.inner.commit.sync()
    }

    /// Returns the reader, which can be cloned and used after the log is closed.
    pub fn reader(&self) -> &Reader {
        &self.inner.reader
    }

    /// As [`Reader::parameters`].
    pub fn parameters(&self) -> Parameters {
        self.inner.reader.parameters()
    }

    /// As [`Reader::first`].
    pub fn first(&self) -> Option<TransId> {
        self.inner.reader.first()
    }

    /// As [`Reader::last`].
    pub fn last(&self) -> Option<TransId> {
        self.inner.reader.last()
    }

    /// As [`Reader::first_id`].
    pub fn first_id(&self) -> TransId {
        self.inner.reader.first_id()
    }

    /// As [`Reader::next_id`].
    pub fn next_id(&self) -> TransId {
        self.inner.reader.next_id()
    }

    /// As [`Reader::read`].
    pub fn read(&self, id: TransId) -> Result<Option<Record>, Error> {
        self.inner.reader.read(id)
    }

    /// As [`Reader::scan`].
    pub fn scan(&self, range: impl RangeBounds<TransId>) -> Scan {
        self.inner.reader.scan(range)
    }

    /// As [`Reader::batches`].
    pub fn batches(&self, range: impl RangeBounds<TransId>) -> Batches {
        self.inner.reader.batches(range)
    }

    /// As [`Reader::scan_rev`].
    pub fn scan_rev(&self, range: impl RangeBounds<TransId>) -> ScanRev {
        self.inner.reader.scan_rev(range)
    }

    /// As [`Reader::tail`].
    pub fn tail(&self, count: u64) -> Scan {
        self.inner.reader.tail(count)
    }

    /// As [`Reader::seek_time`].
    pub fn seek_time(&self, time: SystemTime) -> Result<Option<TransId>, Error> {
        self.inner.reader.seek_time(time)
    }

    /// As [`Reader::follow`].
    pub fn follow(&self, from: TransId) -> Follow {
        self.inner.reader.follow(from)
    }

    /// As [`Reader::consumers`].
    pub fn consumers(&self) -> Result<Vec<ConsumerStatus>, Error> {
        self.inner.reader.consumers()
    }

    /// Opens the consumer with this name. Its commits are part of the group commits.
    ///
    /// # Errors
    /// [`Error::Locked`] while the consumer is open elsewhere, in any process; [`Error::BadName`].
    pub fn consumer(&self, name: &str) -> Result<Consumer, Error> {
        self.inner.reader.consumer(name)
    }

    /// Returns the position in another log that [`Batch::position`] stored under this name.
    ///
    /// # Errors
    /// [`Error::BadName`].
    pub fn position(&self, name: &str) -> Result<Option<TransId>, Error> {
        let name = ConsumerName::new(name)?;
        let position = self.inner.commit.inspect(|store| store.state().elsewhere.get(&name).copied())?;
        Ok(position.and_then(|position| TransId::new(position.transid)))
    }

    /// Turns a copy of another log into a log of its own, so that programs can append to it.
    ///
    /// # Errors
    /// If that cannot be stored.
    pub fn take_back(&self) -> Result<(), Error> {
        ownership::take_back(self.disk())
    }

    /// Returns a new number for [`Batch::timeline`].
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn new_timeline(&self) -> Result<u64, Error> {
        let now = micros_of(self.inner.commit.clock.wall());
        self.inner.commit.inspect(|store| store.state().timelines.next(now))
    }

    /// Returns the last appends that had a key, in order: some thousand of them.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn keyed_appends(&self) -> Result<Vec<KeyedAppend>, Error> {
        self.inner.commit.inspect(|store| store.state().keys.iter().copied().collect())
    }

    /// Returns the counters of the log since it was opened.
    pub fn metrics(&self) -> Metrics {
        self.inner.commit.metrics()
    }

    /// Returns why the log accepts no more records; `None` while it does.
    pub fn failure(&self) -> Option<Error> {
        self.inner.commit.failure()
    }

    /// Makes all records durable and closes the log, so that another process can open it. Clones of the handle cannot
    /// append any more.
    ///
    /// Dropping the last clone does the same, but reports no error.
    ///
    /// # Errors
    /// As of [`Log::append`], for records that could not be written, now or by a [`Ticket`] that has not returned
    /// its failure.
    pub fn close(self) -> Result<(), Error> {
        self.inner.close()
    }

    pub(crate) fn disk(&self) -> &Disk {
        self.inner.reader.segments.disk()
    }

    /// Checks the sizes of records that are appended together.
    fn entry<'a>(
        &self,
        records: &'a [Unframed<'a>],
        controls: &'a [Control],
        level: Level,
    ) -> Result<Entry<'a>, Error> {
        let bytes_max = u64::from(self.inner.commit.options.record_bytes_max);
        let mut sum = 0u64;
        for record in records {
            let bytes = record.payload.len() as u64;
            if bytes > bytes_max {
                return Err(Error::TooLarge { bytes, bytes_max });
            }
            sum = sum.saturating_add(bytes).saturating_add(crate::frame::FRAME_HEAD_BYTES as u64);
        }
        // A batch as a whole may be as large as one record, or as what is gathered into one.
        let bytes_max =
            bytes_max.max(u64::from(self.inner.commit.options.batch_bytes_max)).saturating_add(1 << 20);
        if sum > bytes_max {
            return Err(Error::TooLarge { bytes: sum, bytes_max });
        }
        Ok(Entry { records, controls, level: level.max(Level::Os), expect_last: None, epoch: None })
    }

    /// Puts a batch into the group commit, by one of its two functions for that.
    fn put<T>(&self, batch: &Batch<'_>, put: fn(&Commit, Entry<'_>) -> Result<T, Error>) -> Result<T, Error> {
        let mut controls = Vec::new();
        if !batch.positions.is_empty() {
            self.expect_controls()?;
            let known = self.inner.commit.inspect(|store| store.state().elsewhere.clone())?;
            for (name, id) in &batch.positions {
                let name = ConsumerName::new(name)?;
                let generation = known.get(&name).map_or(0, |position| position.generation).saturating_add(1);
                let position = Position { transid: id.get(), generation, ..Position::default() };
                controls.push(Control::Elsewhere { name, position });
            }
        }
        let count = u32::try_from(batch.records.len()).unwrap_or(u32::MAX);
        if let Some(key) = batch.key.filter(|_| count > 0 && self.parameters().format_version > 1) {
            // Its first id is known when it gets its place.
            controls.push(Control::Keyed(KeyedAppend { key, first: TransId::FIRST, count }));
        }
        if let Some(timeline) = batch.timeline.filter(|_| self.parameters().format_version > 1) {
            controls.push(Control::Fork(Fork { timeline, after: 0, is_rollback: false }));
        }
        let level = batch.level.unwrap_or(self.inner.commit.options.level);
        let entry = self.entry(&batch.records, &controls, level)?;
        put(&self.inner.commit, Entry { expect_last: batch.expect_last, epoch: batch.epoch, ..entry })
    }
}

impl Inner {
    fn close(&self) -> Result<(), Error> {
        let flushed = match self.commit.failure() {
            Some(Error::Closed) => return Ok(()),
            Some(failure) => Err(failure),
            None => {
                let flushed = self.commit.flush(Level::Disk);
                let finished = self.commit.finish();
                flushed.and(finished)
            }
        };
        if flushed.is_ok() {
            self.commit.write_clean_end();
        }
        self.commit.close();
        let threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        for thread in threads {
            // A thread that panicked has done no harm that is not found at the next start.
            drop(thread.join());
        }
        flushed.and(self.commit.expect_claimed())
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.close());
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<thread::JoinHandle<()>, Error> {
    Ok(thread::Builder::new().name(name.to_owned()).spawn(work)?)
}

/// The parameters of the log that is there, or of the one that is created now.
fn open_parameters(disk: &Disk, options: &Options) -> Result<Parameters, Error> {
    match read_parameters(disk) {
        Ok(_) if options.create == Create::New => Err(Error::Exists { path: disk.root().to_owned() }),
        Ok(parameters) => {
            if let Some(wanted) = &options.parameters {
                parameters.expect(wanted)?;
            }
            parameters.validate()?;
            Ok(parameters)
        }
        Err(error) if options.create == Create::Never => Err(error),
        Err(error) => {
            let parameters = options.parameters.unwrap_or_else(Parameters::format_2);
            let is_new = matches!(error, Error::NotALog { .. });
            if is_new { parameters.validate_new() } else { parameters.validate() }?;
            if !is_new && !is_written_under(disk, &parameters)? {
                return Err(error);
            }
            positions::make_dir(disk)?;
            // The commit point of a new log.
            disk.publish_file(Path::new(METADATA), &parameters.encode())?;
            Ok(parameters)
        }
    }
}

/// Whether the file of parameters is all that is missing here, and these are the ones that were in it.
fn is_written_under(disk: &Disk, parameters: &Parameters) -> Result<bool, Error> {
    let is_missing = if_there(disk.stat(Path::new(METADATA))).is_ok_and(|there| there.is_none());
    Ok(is_missing && format2::metadata_crc(disk)? == Some(parameters.checksum()))
}

fn remove_unpublished(disk: &Disk) -> Result<(), Error> {
    for entry in disk.list(Path::new(""))?.iter().filter(|entry| host::is_unpublished(&entry.name)) {
        if_there(disk.remove_file(Path::new(&entry.name)))?;
    }
    Ok(())
}

#[cfg(all(test, feature = "interleavings"))]
#[path = "../tests/unit/interleavings.rs"]
mod interleavings;
