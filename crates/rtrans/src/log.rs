//! `Log`: the entry point of this crate, and the handle of a log's only writer. It opens and recovers the log, passes
//! appends to the group commit, and passes reads to its `Reader`.
//!
//! A *ticket* is the handle of an asynchronous append. A *control* is a change to the log's metadata, committed
//! together
//! with records. The *parameters* are the log's layout settings, which are stored in the file `metadata`.

use std::fmt;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::SystemTime;

use host::{Clock, Disk, if_exists};

use crate::append::{Ack, Appended, Batch};
use crate::append_key::KeyedAppend;
#[cfg(feature = "async")]
use crate::blocking_task;
use crate::bytes::micros_of;
use crate::consumer_name::ConsumerName;
use crate::control::{Control, Position};
use crate::error::Error;
use crate::format2;
use crate::format2::jobs::BackgroundJobs;
use crate::frame::UnframedRecord;
use crate::group_commit::{Entry, GroupCommit};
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
use crate::store::{OpenedStore, Store, adopt_positions};
use crate::sync::Mutex;
use crate::tail_file::{self, TailFile};
use crate::ticket::Ticket;
use crate::timelines::Fork;
use crate::unshare::unshare;

/// A log that is open for writing.
///
/// Clones are cheap and share the log, which is closed when the last clone is dropped. That drop blocks for up to two
/// fsyncs, so that the directory can be reopened immediately. In async code, await `close_async` first.
///
/// Once a log is closed or has failed (see [`Log::failure`]), every fallible call on its clones, readers and consumers
/// returns the reason, and the directory can be reopened. Infallible calls, such as [`Log::last`], return the final
/// state.
///
/// Most programs need only [`Log::open`], [`Log::append`], [`Log::consumer`], and [`Log::limit_size`] or [`Log::retain`].
/// The methods are grouped by subject, with those for replication last.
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
    pub(crate) commit: Arc<GroupCommit>,
    recovery: Recovery,
    /// The result of closing the log. Locked during the close, so that a second caller waits for the first.
    closed: Mutex<Option<Result<(), Error>>>,
}

/// # Opening and closing
impl Log {
    /// Opens the log in a directory for writing. Creates the log if it is missing, and runs crash recovery if it was
    /// not closed cleanly.
    ///
    /// # Errors
    /// [`Error::Locked`] while another process writes the log, [`Error::BadParameters`] if the log was created with
    /// other parameters, [`Error::Corrupt`] if its parameters are corrupt. Corrupt records do not cause an error:
    /// [`Log::recovery`] lists them.
    pub fn open(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
        Log::open_dir(dir.as_ref(), options, false)
    }

    /// Like [`Log::open`], but does not block its thread. If the future is dropped, the log may stay locked until it has
    /// been opened and closed again.
    ///
    /// # Errors
    /// Same as [`Log::open`].
    #[cfg(feature = "async")]
    pub async fn open_async(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
        let dir = dir.as_ref().to_owned();
        blocking_task::run(options.threads, move || Log::open(dir, options)).await
    }

    /// Opens the log at the root of `disk`, with timestamps from `clock`. Both may be simulated.
    pub fn open_on(disk: &Disk, clock: &Clock, options: Options) -> Result<Log, Error> {
        Log::open_as(disk, clock, options, false)
    }

    /// Returns what crash recovery found and repaired when the log was opened.
    pub fn recovery(&self) -> &Recovery {
        &self.inner.recovery
    }

    /// Makes all records durable and closes the log. The log is closed even if this returns an error.
    ///
    /// When this returns, any process can reopen the directory and the consumers. Clones of the handle, readers,
    /// `Follow` iterators and consumers get [`Error::Closed`], even if they have unread records. Closing another clone
    /// does nothing, and returns the same result.
    ///
    /// Dropping the last clone does the same, and waits as long, but reports no error.
    ///
    /// # Errors
    /// The error from [`Log::failure`] if the log has failed. The errors of [`Log::append`] for records that could not
    /// be written, now or earlier if their [`Ticket`] has not reported the failure. Closing a log suspended by
    /// `Log::rest` needs no free file descriptor.
    pub fn close(self) -> Result<(), Error> {
        self.inner.close()
    }

    /// Like [`Log::close`], but does not block its thread. Closing starts with this call, and continues even if the
    /// future is dropped. The directory is unlocked when the future is ready.
    ///
    /// # Errors
    /// Same as [`Log::close`].
    #[cfg(feature = "async")]
    pub fn close_async(self) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        blocking_task::run(self.inner.commit.options.threads, move || self.close())
    }

    /// Returns why the log is no longer usable; `None` while it is open.
    ///
    /// The error is [`Error::Closed`], or a failure: [`Error::Poisoned`], [`Error::Replaced`] or [`Error::Locked`]. A
    /// failed log has released the locks on its directory and its consumer names, so it can be reopened without being
    /// closed.
    pub fn failure(&self) -> Option<Error> {
        self.inner.commit.failure()
    }

    pub(crate) fn open_dir(dir: &Path, options: Options, may_open_follower: bool) -> Result<Log, Error> {
        let disk = if options.create == Create::Never { open_dir(dir)? } else { Disk::open(dir)? };
        Log::open_as(&disk, &Clock::system(), options, may_open_follower)
    }

    fn open_as(disk: &Disk, clock: &Clock, options: Options, may_open_follower: bool) -> Result<Log, Error> {
        options.validate()?;
        ensure_no_foreign_files(disk)?;
        let lock = ownership::lock(disk)?;
        if !may_open_follower && ownership::is_follower(disk)? {
            return Err(Error::Follower { path: disk.root().to_owned() });
        }

        remove_unpublished(disk)?;
        let parameters = open_parameters(disk, &options)?;
        unshare(disk, &parameters)?;
        // An unreadable `tail` fails the open. Recovery needs its durable position to tell a torn write from
        // corruption.
        let tail = tail_file::try_read(disk)?;
        let ownership = Ownership::new(disk, lock);
        let OpenedStore { mut store, segments, mut recovery, pool } =
            Store::open(disk, clock, &parameters, tail, options.threads, ownership)?;
        let was_closed = tail.is_some_and(|tail| tail.is_clean);
        recovery.clamped = adopt_positions(disk, &mut store, was_closed, micros_of(clock.wall()))?;

        let tail = TailFile::open(disk)?;
        // Clears the clean-shutdown flag. The write is synced, because recovery after a power failure needs the
        // durable position, even in a new log.
        tail.rewrite(&store.tail())?;
        disk.sync_dir(Path::new(""))?;

        let jobs = BackgroundJobs::new(pool, &options);
        let first_jobs = store.take_jobs();
        let commit = GroupCommit::new(store, options, clock, tail, jobs.clone());
        if commit.options.threads == Threads::Own {
            commit.try_thread()?;
        }
        // Jobs start after the last fallible step, so that none writes to a log that is no longer locked.
        jobs.put(first_jobs);
        let reader = Reader::new(segments, parameters, Source::GroupCommit(Arc::clone(&commit)));
        Ok(Log { inner: Arc::new(Inner { reader, commit, recovery, closed: Mutex::new(None) }) })
    }
}

/// # Appending
impl Log {
    /// Appends a record at the durability level set in the options. By default the record is durable when this returns.
    ///
    /// Concurrent appends share one fsync (group commit). The records are committed when that fsync returns.
    ///
    /// # Errors
    /// [`Error::TooLarge`]. [`Error::DiskFull`] and [`Error::NoHandles`], which leave the log unchanged.
    /// [`Error::Poisoned`] if a write or an fsync has failed, now or earlier: the record may or may not exist after a
    /// restart. [`Error::Full`] if the write queue is full and the options say not to wait. [`Error::SizeLimit`].
    /// [`Error::Closed`] after the log was closed. [`Error::Replaced`] and [`Error::Locked`] if this writer no longer owns the log.
    pub fn append(&self, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
        self.append_at(self.inner.commit.options.level, type_no, bytes).map(|ack| ack.id)
    }

    /// Appends a record at the given durability level, and returns the level that the record has reached.
    ///
    /// # Errors
    /// Same as [`Log::append`].
    pub fn append_at(&self, level: Level, type_no: TypeNo, bytes: &[u8]) -> Result<Ack, Error> {
        let records = [UnframedRecord::new(type_no.0, bytes)];
        let (queued, reached) = self.inner.commit.put_and_wait(self.entry(&records, &[], level)?)?;
        let id = TransId::new(queued.first).ok_or(Error::Closed)?;
        Ok(Ack { id, reached })
    }

    /// Appends a record at the durability level set in the options, without waiting for the write. Queued appends are
    /// combined into one write.
    ///
    /// This call blocks only while the write queue is full, while a rollback or a fence is in progress, or while a size
    /// limit makes space. A task that must never block uses `enqueue` (feature `async`).
    ///
    /// # Errors
    /// Same as [`Log::append`], from this call or from the ticket.
    pub fn append_async(&self, type_no: TypeNo, bytes: &[u8]) -> Result<Ticket, Error> {
        let records = [UnframedRecord::new(type_no.0, bytes)];
        let level = self.inner.commit.options.level;
        let queued = self.inner.commit.put(self.entry(&records, &[], level)?)?;
        Ok(Ticket::new(queued, &self.inner.commit))
    }

    /// Appends a batch atomically: all records or none, even after a crash.
    ///
    /// Format 1 has no batches, so a crash may leave only the first records.
    ///
    /// # Errors
    /// Same as [`Log::append`], and [`Error::Conflict`] or [`Error::Fenced`] if a condition of the batch does not hold.
    pub fn append_batch(&self, batch: &Batch<'_>) -> Result<Appended, Error> {
        let controls = self.controls_of(batch)?;
        let (queued, reached) = self.inner.commit.put_and_wait(self.entry_of(batch, &controls)?)?;
        Ok(queued.appended(reached))
    }

    /// Appends a batch atomically without waiting for the write, as [`Log::append_async`] does for one record.
    ///
    /// # Errors
    /// Same as [`Log::append_batch`], from this call or from the ticket.
    pub fn append_batch_async(&self, batch: &Batch<'_>) -> Result<Ticket, Error> {
        let controls = self.controls_of(batch)?;
        let queued = self.inner.commit.put(self.entry_of(batch, &controls)?)?;
        Ok(Ticket::new(queued, &self.inner.commit))
    }

    /// Like [`Log::append_batch_async`], but waits for space in the write queue without blocking its thread. If the
    /// future is dropped before it is ready, nothing was appended.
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
    /// Same as [`Log::append_batch`], from this call or from the ticket.
    #[cfg(feature = "async")]
    pub async fn enqueue(&self, batch: &Batch<'_>) -> Result<Ticket, Error> {
        let commit = &self.inner.commit;
        let controls = self.controls_of(batch)?;
        let entry = self.entry_of(batch, &controls)?;
        let queued = commit.put_async(entry).await?;
        Ok(Ticket::new(queued, commit))
    }

    /// Appends a record if `last` is the last record of the log, see [`Batch::expect_last`].
    ///
    /// # Errors
    /// [`Error::Conflict`] if the log ends with another record, and the errors of [`Log::append`].
    pub fn append_if(&self, last: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
        let appended = self.append_batch(&Batch::new().push(type_no, bytes).expect_last(last))?;
        appended.first.ok_or(Error::Closed)
    }

    /// Makes all earlier appends durable, whatever their durability level. Returns the id of the last record, even if
    /// that record was trimmed.
    ///
    /// # Errors
    /// Same as [`Log::append`]. Also returns, once, the error of an earlier append that no [`Ticket`] has reported: the
    /// records of that append are missing, and all others are durable.
    pub fn sync(&self) -> Result<Option<TransId>, Error> {
        self.inner.commit.sync()
    }

    /// Like [`Log::sync`], but does not block its thread.
    ///
    /// # Errors
    /// Same as [`Log::sync`].
    #[cfg(feature = "async")]
    pub async fn sync_async(&self) -> Result<Option<TransId>, Error> {
        let commit = &self.inner.commit;
        let synced = async {
            let queued = commit.put_async(Entry::default()).await?;
            Ticket::new(queued.clone(), commit).await.map(|_| queued)
        };
        commit.after_sync(synced.await)
    }

    /// Returns the position in another log that [`Batch::position`] committed under this name.
    ///
    /// # Errors
    /// [`Error::BadName`]; the error from [`Log::failure`].
    pub fn position(&self, name: &str) -> Result<Option<TransId>, Error> {
        let name = ConsumerName::new(name)?;
        let position =
            self.inner.commit.inspect_store(|store| store.state().external_positions.get(&name).copied())?;
        Ok(position.and_then(|position| TransId::new(position.transid)))
    }

    /// Returns the most recent appends with an idempotency key, in order: up to 1,024, plus the last eight of each of
    /// up to 4,096 [series](crate::AppendKey::in_series).
    ///
    /// # Errors
    /// The error from [`Log::failure`].
    pub fn keyed_appends(&self) -> Result<Vec<KeyedAppend>, Error> {
        self.inner.commit.inspect_store(|store| store.state().keys.all())
    }
}

/// # Consumers
impl Log {
    /// Opens the consumer with this name. Its position commits are part of the log's group commits.
    ///
    /// A new consumer is stored durably, so retention waits for it from now on, even if it never reads. Open all
    /// consumers before records are trimmed. [`Reader::remove_consumer`] removes one.
    ///
    /// # Errors
    /// [`Error::Locked`] while the consumer is open elsewhere, in any process; [`Error::BadName`]; the error from
    /// [`Log::failure`]. For a new consumer, the errors of [`Log::append`].
    pub fn consumer(&self, name: &str) -> Result<Consumer, Error> {
        let mut consumer = self.inner.reader.consumer(name)?;
        if consumer.is_new() {
            consumer.reset(None)?;
        }
        Ok(consumer)
    }

    /// Like [`Log::consumer`], but does not block its thread. If the future is dropped, the consumer may still be
    /// created.
    ///
    /// # Errors
    /// Same as [`Log::consumer`].
    #[cfg(feature = "async")]
    pub async fn consumer_async(&self, name: &str) -> Result<Consumer, Error> {
        let name = name.to_owned();
        self.unblocked(move |log| log.consumer(&name)).await
    }

    /// Same as [`Reader::consumers`].
    pub fn consumers(&self) -> Result<Vec<ConsumerStatus>, Error> {
        self.inner.reader.consumers()
    }
}

/// # Reading
impl Log {
    /// Returns the log's reader, which can be cloned. The reader stops working when the log is closed or fails: use
    /// [`Reader::open`] to read such a log.
    pub fn reader(&self) -> &Reader {
        &self.inner.reader
    }

    /// Same as [`Reader::read`].
    pub fn read(&self, id: TransId) -> Result<Option<Record>, Error> {
        self.inner.reader.read(id)
    }

    /// Same as [`Reader::scan`].
    pub fn scan(&self, range: impl RangeBounds<TransId>) -> Scan {
        self.inner.reader.scan(range)
    }

    /// Same as [`Reader::batches`].
    pub fn batches(&self, range: impl RangeBounds<TransId>) -> Batches {
        self.inner.reader.batches(range)
    }

    /// Same as [`Reader::scan_rev`].
    pub fn scan_rev(&self, range: impl RangeBounds<TransId>) -> ScanRev {
        self.inner.reader.scan_rev(range)
    }

    /// Same as [`Reader::tail`].
    pub fn tail(&self, count: u64) -> Scan {
        self.inner.reader.tail(count)
    }

    /// Same as [`Reader::follow`].
    pub fn follow(&self, from: TransId) -> Follow {
        self.inner.reader.follow(from)
    }

    /// Same as [`Reader::seek_time`].
    pub fn seek_time(&self, time: SystemTime) -> Result<Option<TransId>, Error> {
        self.inner.reader.seek_time(time)
    }

    /// Same as [`Reader::first`].
    pub fn first(&self) -> Option<TransId> {
        self.inner.reader.first()
    }

    /// Same as [`Reader::last`].
    pub fn last(&self) -> Option<TransId> {
        self.inner.reader.last()
    }

    /// Same as [`Reader::first_id`].
    pub fn first_id(&self) -> TransId {
        self.inner.reader.first_id()
    }

    /// Same as [`Reader::next_id`].
    pub fn next_id(&self) -> TransId {
        self.inner.reader.next_id()
    }

    /// Same as [`Reader::parameters`].
    pub fn parameters(&self) -> Parameters {
        self.inner.reader.parameters()
    }
}

/// # Metrics and idle logs
impl Log {
    /// Returns the counters of the log since it was opened.
    pub fn metrics(&self) -> Metrics {
        self.inner.commit.metrics()
    }

    /// Suspends an idle log: makes all records durable, and releases the log's file descriptors and buffers. For
    /// programs with many logs.
    ///
    /// The log stays open. The next write reacquires what it needs, or fails harmlessly with [`Error::NoHandles`].
    /// Reads leave the log suspended, though reads in format 1 keep their files open until this is called again. Open
    /// consumers hold no file descriptor, but their commits count as writes, and so does the creation of a
    /// consumer.
    ///
    /// The log also stays locked, so a second writer is rejected, unless the file `LOCK` is deleted meanwhile. In that
    /// case this writer detects the other one before it writes anything, and fails permanently with [`Error::Locked`]
    /// or [`Error::Replaced`].
    ///
    /// On overlayfs, APFS and NFS, each lock keeps a file descriptor open. On FUSE and unknown file systems, the log
    /// keeps all its file descriptors open.
    ///
    /// # Errors
    /// Same as [`Log::append`].
    pub fn rest(&self) -> Result<(), Error> {
        self.inner.commit.suspend()
    }

    /// Frees the buffers kept for future appends. They can take several megabytes, which matters with many logs.
    pub fn free_buffers(&self) {
        self.inner.commit.free_buffers();
    }
}

impl Log {
    /// Runs a blocking call for a future.
    #[cfg(feature = "async")]
    pub(crate) async fn unblocked<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> T {
        let log = self.clone();
        blocking_task::run(self.inner.commit.options.threads, move || call(&log)).await
    }

    pub(crate) fn disk(&self) -> &Disk {
        self.inner.reader.segments.disk()
    }

    /// Builds a queue entry, after checking the size limits of its records.
    fn entry<'a>(
        &self,
        records: &'a [UnframedRecord<'a>],
        controls: &'a [Control],
        level: Level,
    ) -> Result<Entry<'a>, Error> {
        let bytes_max = u64::from(self.inner.commit.options.record_bytes_max);
        let mut batch_bytes = 0u64;
        for record in records {
            let bytes = record.payload.len() as u64;
            if bytes > bytes_max {
                return Err(Error::TooLarge { bytes, bytes_max });
            }
            batch_bytes =
                batch_bytes.saturating_add(bytes).saturating_add(crate::frame::FRAME_HEADER_BYTES as u64);
        }

        // The limit for a whole batch is the larger of the record and batch limits, plus 1 MiB.
        let bytes_max =
            bytes_max.max(u64::from(self.inner.commit.options.batch_bytes_max)).saturating_add(1 << 20);
        if batch_bytes > bytes_max {
            return Err(Error::TooLarge { bytes: batch_bytes, bytes_max });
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
        let expect_last = batch.expect_last.map(|last| self.reader().with_following_skip(last));
        Ok(Entry { expect_last, epoch: batch.epoch, ..entry })
    }

    /// Returns the controls that store a batch's positions, key, sources and timeline.
    fn controls_of(&self, batch: &Batch<'_>) -> Result<Vec<Control>, Error> {
        let mut controls = Vec::new();
        for (name, id) in &batch.positions {
            self.ensure_controls_supported()?;
            // The generation is assigned when the batch is written.
            let position = Position { transid: id.get(), ..Position::default() };
            controls.push(Control::ExternalPosition { name: ConsumerName::new(name)?, position });
        }

        let count = u32::try_from(batch.records.len()).unwrap_or(u32::MAX);
        if self.parameters().format_version <= 1 {
            return Ok(controls);
        }
        if let Some(key) = batch.key
            && count > 0
        {
            // `first` is a placeholder until the queue assigns the ids.
            controls.push(Control::Keyed(KeyedAppend { key, first: TransId::FIRST, count }));
        }
        controls.extend(batch.sources.iter().copied().map(Control::Source));
        if let Some(timeline) = batch.timeline {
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
        closed.get_or_insert_with(|| self.commit.close().and(self.commit.ensure_failures_reported())).clone()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.close());
    }
}

/// Fails if a directory that has never been a log has a file that a new log would overwrite.
fn ensure_no_foreign_files(disk: &Disk) -> Result<(), Error> {
    let exists = |name: &str| if_exists(disk.stat(Path::new(name))).map(|stat| stat.is_some());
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

/// Returns the parameters of the existing log. Creates the log, or restores its missing `metadata`, if the options
/// allow it.
fn open_parameters(disk: &Disk, options: &Options) -> Result<Parameters, Error> {
    match read_parameters(disk) {
        Ok(_) if options.create == Create::New => Err(Error::Exists { path: disk.root().to_owned() }),
        Ok(parameters) => {
            if let Some(wanted) = &options.parameters {
                parameters.ensure_matches(wanted)?;
            }
            parameters.validate()?;
            Ok(parameters)
        }
        Err(error) if options.create == Create::Never => Err(error),
        Err(error) => {
            let parameters = options.parameters.unwrap_or_else(Parameters::format_2);
            let is_new = matches!(error, Error::NotALog { .. });
            if is_new { parameters.validate_new() } else { parameters.validate() }?;
            if !is_new && !can_restore_metadata(disk, &parameters)? {
                return Err(error);
            }
            positions::ensure_dir(disk)?;
            // The commit point of a new log.
            disk.publish_file(Path::new(METADATA), &parameters.encode())?;
            Ok(parameters)
        }
    }
}

/// Returns true if the file `metadata` is missing, and the data files were written with these parameters.
fn can_restore_metadata(disk: &Disk, parameters: &Parameters) -> Result<bool, Error> {
    let is_missing = if_exists(disk.stat(Path::new(METADATA))).is_ok_and(|stat| stat.is_none());
    Ok(is_missing && format2::metadata_crc(disk)? == Some(parameters.checksum()))
}

/// Removes the temporary files that a crash has left before they were renamed into place.
fn remove_unpublished(disk: &Disk) -> Result<(), Error> {
    for entry in disk.list(Path::new(""))?.iter().filter(|entry| host::is_unpublished(&entry.name)) {
        if_exists(disk.remove_file(Path::new(&entry.name)))?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "../tests/unit/interleavings.rs"]
mod interleavings;
