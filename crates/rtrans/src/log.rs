//! `Log`: the handle of the one writer. It passes appends to the group commit, and reads to the reader.

use std::fmt;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::SystemTime;

use host::{Clock, Disk, if_there};

use crate::append::{Ack, Appended, Batch};
use crate::append_key::KeyedAppend;
use crate::bytes::micros_of;
use crate::consumer_name::ConsumerName;
use crate::control::{Control, Position};
#[cfg(feature = "async")]
use crate::errand::{self, Errand};
use crate::error::Error;
use crate::format2;
use crate::format2::jobs::BackgroundJobs;
use crate::frame::Unframed;
use crate::group_commit::{Commit, Entry};
use crate::ids::{TransId, TypeNo};
use crate::metrics::Metrics;
use crate::options::{Create, Level, Options, Threads};
use crate::ownership::{self, Ownership};
use crate::parameters::{METADATA, Parameters};
use crate::positions;
use crate::read::consumer::{Consumer, ConsumerStatus};
use crate::read::follow::Follow;
use crate::read::read_only::{open_dir, read_parameters};
use crate::read::reader::{Reader, Source};
use crate::read::scan::{Batches, Scan, ScanRev};
use crate::record::Record;
use crate::recovery::Recovery;
use crate::store::{Store, adopt_positions};
use crate::sync::Mutex;
use crate::tail_page::{self, TailPage};
use crate::ticket::Ticket;
use crate::timelines::Fork;
use crate::unshare::unshare;

/// A log that is open for writing.
///
/// Clones are cheap and share the log, which is closed when the last of them is dropped. That drop waits for up to two
/// syncs, so that the directory can be opened again right after it. A task awaits `close_async` first.
///
/// A log ends when it is closed, or when it fails (see [`Log::failure`]). From then on, every call of its clones, its
/// readers and its consumers that can return an error returns the reason, and the directory can be opened again. Calls
/// that cannot, such as [`Log::last`], say what was true at the end.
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
#[derive(Clone)]
#[doc(alias("WAL", "write-ahead log"))]
pub struct Log {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    reader: Reader,
    pub(crate) commit: Arc<Commit>,
    recovery: Recovery,
    /// The result of closing the log. It is locked meanwhile, so that a second caller does not return before the first.
    closed: Mutex<Option<Result<(), Error>>>,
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
        ensure_no_foreign_files(disk)?;
        let lock = ownership::lock(disk)?;
        if !may_follow && ownership::is_follower(disk)? {
            return Err(Error::Follower { path: disk.root().to_owned() });
        }
        remove_unpublished(disk)?;
        let parameters = open_parameters(disk, &options)?;
        unshare(disk, &parameters)?;
        // Without what it says of the end, a torn write would be kept as damage: a file that cannot be read ends the
        // start.
        let tail = tail_page::try_read(disk)?;
        let ownership = Ownership::new(disk, lock);
        let (mut store, segments, mut recovery, pool) =
            Store::open(disk, clock, &parameters, tail, options.threads, ownership)?;
        let was_closed = tail.is_some_and(|tail| tail.is_clean);
        recovery.clamped = adopt_positions(disk, &mut store, was_closed, micros_of(clock.wall()))?;
        let tail = TailPage::open(disk)?;
        // The tail must no longer say that the log was closed. It is synced, because a start after a power cut has to
        // know what was durable, in a new log too.
        tail.rewrite(&store.tail())?;
        disk.sync_dir(Path::new(""))?;
        let (jobs, first_jobs) = (BackgroundJobs::new(pool, &options), store.take_jobs());
        let commit = Commit::new(store, options, clock, tail, jobs.clone());
        if commit.options.threads == Threads::Own {
            commit.try_thread()?;
        }
        // This comes after all that can fail, so that no job writes to a log that is no longer locked.
        jobs.put(first_jobs);
        let reader = Reader::new(segments, parameters, Source::Commit(Arc::clone(&commit)));
        Ok(Log { inner: Arc::new(Inner { reader, commit, recovery, closed: Mutex::new(None) }) })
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
    /// It waits only for room in a full queue, and for a rollback or a fence that is under way. A task that must never
    /// block uses `enqueue`, of the feature `async`.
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
        let controls = self.controls_of(batch)?;
        let (queued, reached) = self.inner.commit.put_and_wait(self.entry_of(batch, &controls)?)?;
        Ok(queued.appended(reached))
    }

    /// Appends records in one step without waiting for them, as [`Log::append_async`] does with one.
    ///
    /// # Errors
    /// As of [`Log::append_batch`], here or from the ticket.
    pub fn append_batch_async(&self, batch: &Batch<'_>) -> Result<Ticket, Error> {
        let controls = self.controls_of(batch)?;
        let queued = self.inner.commit.put(self.entry_of(batch, &controls)?)?;
        Ok(Ticket::new(queued, &self.inner.commit))
    }

    /// Like [`Log::append_batch_async`], but waits for room without blocking its thread. If the future is dropped before
    /// it is ready, nothing was appended.
    ///
    /// ```
    /// # use rtrans::{Batch, Error, Log, TypeNo};
    /// # async fn example(log: &Log) -> Result<(), Error> {
    /// let ticket = log.enqueue(&Batch::new().push(TypeNo(1), b"order")).await?;
    /// ticket.await?; // durable now
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As of [`Log::append_batch`], here or from the ticket.
    #[cfg(feature = "async")]
    pub async fn enqueue(&self, batch: &Batch<'_>) -> Result<Ticket, Error> {
        let (commit, controls) = (&self.inner.commit, self.controls_of(batch)?);
        let entry = self.entry_of(batch, &controls)?;
        let queued = std::future::poll_fn(|context| commit.poll_put(entry, context.waker())).await?;
        Ok(Ticket::new(queued, commit))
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

    /// Like [`Log::sync`], but does not block its thread.
    ///
    /// # Errors
    /// As of [`Log::sync`].
    #[cfg(feature = "async")]
    pub async fn sync_async(&self) -> Result<Option<TransId>, Error> {
        let commit = &self.inner.commit;
        let synced = async {
            let queued =
                std::future::poll_fn(|context| commit.poll_put(Entry::default(), context.waker())).await?;
            Ticket::new(queued.clone(), commit).await.map(|_| queued)
        };
        commit.after_sync(synced.await)
    }

    /// Makes all records durable, and gives up the log's file handles and buffers, for programs that have many logs.
    ///
    /// The log stays open. The next call that writes takes again what it needs, and fails with [`Error::NoHandles`] if
    /// it cannot, which does no harm. Reads leave the log at rest, though those of format 1 keep their files open until
    /// this is called again. Open consumers keep no handle, but their commits are writes, and so is the first read of
    /// a new one.
    ///
    /// The log also stays locked, so a second writer is refused. One can get in only if the file `LOCK` is deleted
    /// meanwhile. This writer then finds the other one's traces before it writes anything, and fails for good with
    /// [`Error::Locked`] or [`Error::Replaced`].
    ///
    /// On overlayfs, APFS and NFS, each lock keeps a handle. On FUSE and unknown file systems, the log keeps all handles.
    ///
    /// # Errors
    /// As of [`Log::append`].
    pub fn rest(&self) -> Result<(), Error> {
        self.inner.commit.rest()
    }

    /// Gives back the memory that is kept for the next appends. That can be some megabytes, which matters with many logs.
    pub fn free_buffers(&self) {
        self.inner.commit.free_buffers();
    }

    /// Returns the reader, which can be cloned. It ends with the log: use [`Reader::open`] to read a log that is closed
    /// or has failed.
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
    /// [`Error::Locked`] while the consumer is open elsewhere, in any process; [`Error::BadName`]; that of
    /// [`Log::failure`].
    pub fn consumer(&self, name: &str) -> Result<Consumer, Error> {
        self.inner.reader.consumer(name)
    }

    /// Returns the position in another log that [`Batch::position`] stored under this name.
    ///
    /// # Errors
    /// [`Error::BadName`]; that of [`Log::failure`].
    pub fn position(&self, name: &str) -> Result<Option<TransId>, Error> {
        let name = ConsumerName::new(name)?;
        let position = self.inner.commit.ask(|store| store.state().elsewhere.get(&name).copied())?;
        Ok(position.and_then(|position| TransId::new(position.transid)))
    }

    /// Turns a copy of another log into a log of its own, so that programs can append to it.
    ///
    /// # Errors
    /// If that cannot be stored; that of [`Log::failure`].
    pub fn take_back(&self) -> Result<(), Error> {
        self.inner.commit.expect_open()?;
        ownership::take_back(self.disk())
    }

    /// Returns a new number for [`Batch::timeline`].
    ///
    /// # Errors
    /// That of [`Log::failure`].
    pub fn new_timeline(&self) -> Result<u64, Error> {
        let now = micros_of(self.inner.commit.clock.wall());
        self.inner.commit.ask(|store| store.state().timelines.next(now))
    }

    /// Returns the last appends that had a key, in order: 1,024 of them, and the last eight of 4,096
    /// [series](crate::AppendKey::in_series).
    ///
    /// # Errors
    /// That of [`Log::failure`].
    pub fn keyed_appends(&self) -> Result<Vec<KeyedAppend>, Error> {
        self.inner.commit.ask(|store| store.state().keys.all())
    }

    /// Returns the counters of the log since it was opened.
    pub fn metrics(&self) -> Metrics {
        self.inner.commit.metrics()
    }

    /// Returns why the log has ended; `None` while it is open.
    ///
    /// That is [`Error::Closed`], or a failure: [`Error::Poisoned`], [`Error::Replaced`] or [`Error::Locked`]. A log that
    /// has failed has given up its directory and the names of its consumers, so it can be opened again without a close.
    pub fn failure(&self) -> Option<Error> {
        self.inner.commit.failure()
    }

    /// Makes all records durable and closes the log. It is closed even if this returns an error.
    ///
    /// When this returns, the directory and the names of its consumers can be opened again, in any process. Clones of
    /// the handle, readers, followers and consumers get [`Error::Closed`], even if there are records that they have not
    /// read. Closing another clone does nothing, and returns the same result.
    ///
    /// Dropping the last clone does the same, and waits as long, but reports no error.
    ///
    /// # Errors
    /// That of [`Log::failure`] if the log has failed. As of [`Log::append`], for records that could not be written, now
    /// or by a [`Ticket`] that has not returned its failure. A resting log is closed without a free file handle too.
    pub fn close(self) -> Result<(), Error> {
        self.inner.close()
    }

    /// Like [`Log::close`], but does not block its thread. The closing begins with this call, and continues even if the
    /// future is dropped. The directory is free when the future is ready.
    ///
    /// # Errors
    /// As of [`Log::close`].
    #[cfg(feature = "async")]
    pub fn close_async(self) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        match self.inner.commit.options.threads {
            Threads::None => Errand::done(self.close()),
            Threads::Own => Errand::start(&errand::worker(), move || self.close()),
        }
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
        Ok(Entry { records, controls, level: level.max(Level::Os), ..Entry::default() })
    }

    pub(crate) fn entry_of<'a>(
        &self,
        batch: &'a Batch<'a>,
        controls: &'a [Control],
    ) -> Result<Entry<'a>, Error> {
        let level = batch.level.unwrap_or(self.inner.commit.options.level);
        let entry = self.entry(&batch.records, controls, level)?;
        Ok(Entry { expect_last: batch.expect_last, epoch: batch.epoch, ..entry })
    }

    /// Returns what a batch stores besides its records.
    fn controls_of(&self, batch: &Batch<'_>) -> Result<Vec<Control>, Error> {
        let mut controls = Vec::new();
        for (name, id) in &batch.positions {
            self.expect_controls()?;
            // It gets its generation when it is written.
            let position = Position { transid: id.get(), ..Position::default() };
            controls.push(Control::Elsewhere { name: ConsumerName::new(name)?, position });
        }
        let count = u32::try_from(batch.records.len()).unwrap_or(u32::MAX);
        if let Some(key) = batch.key.filter(|_| count > 0 && self.parameters().format_version > 1) {
            // Its first id is known when it gets its place.
            controls.push(Control::Keyed(KeyedAppend { key, first: TransId::FIRST, count }));
        }
        if self.parameters().format_version > 1 {
            controls.extend(batch.sources.iter().copied().map(Control::Source));
        }
        if let Some(timeline) = batch.timeline.filter(|_| self.parameters().format_version > 1) {
            controls.push(Control::Fork(Fork { timeline, after: 0, is_rollback: false }));
        }
        Ok(controls)
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.reader.describe(&mut f.debug_struct("Log")).field("failure", &self.failure()).finish()
    }
}

impl Inner {
    fn close(&self) -> Result<(), Error> {
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        closed.get_or_insert_with(|| self.commit.close().and(self.commit.expect_claimed())).clone()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.close());
    }
}

/// Fails if a directory that has never been a log has a file that a new log would overwrite.
fn ensure_no_foreign_files(disk: &Disk) -> Result<(), Error> {
    let exists = |name: &str| if_there(disk.stat(Path::new(name))).map(|stat| stat.is_some());
    // A new log creates this directory before any of these files has content.
    if exists("transid")? || !matches!(read_parameters(disk), Err(Error::NotALog { .. })) {
        return Ok(());
    }
    let mut foreign = disk.is_foreign_lock(Path::new("LOCK"))?.then_some("LOCK");
    for name in ["tail", "marks", "fetched"] {
        if exists(name)? {
            foreign = Some(name);
        }
    }
    let Some(name) = foreign else { return Ok(()) };
    let message =
        format!("{} is not a log file, and a new log would overwrite it", disk.root().join(name).display());
    Err(std::io::Error::new(std::io::ErrorKind::AlreadyExists, message).into())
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

#[cfg(test)]
#[path = "../tests/unit/interleavings.rs"]
mod interleavings;
