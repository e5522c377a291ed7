//! `StreamLog`: this process's only handle to a log.
//!
//! A log is readable right away. It is opened for writing at the first change, and from then on no other process can
//! write it.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwapOption;
use futures_util::FutureExt;
use host::{Clock, locked};
use rtrans::{Batch, KeyedAppend, Level, Log, Reader};
use tokio::sync::watch;

use crate::error::{Completion, Error};
use crate::log::append::{Append, Appended, BodyFormat};
use crate::log::append_meter::AppendMeter;
use crate::log::consumers::ConsumerSessions;
use crate::log::damage::DamageCheck;
use crate::log::idempotency::{DedupPools, IdempotencyCache};
use crate::log::ingest_rate::IngestRate;
use crate::log::journal_link::JournalLink;
use crate::log::leader_epochs::{LeaderEpochs, epoch_after};
use crate::log::location::LogLocation;
use crate::log::offset_assigner::OffsetAssigner;
use crate::log::producers::Producers;
use crate::log::sources::SourceAppender;
use crate::panic_guard::catch_panic;
use crate::task::blocking;

#[derive(Debug)]
pub(crate) struct StreamLog {
    pub(crate) location: LogLocation,
    pub(crate) clock: Clock,
    /// The handles of the log that was last opened at `location`. `None` until the first open.
    opened: ArcSwapOption<OpenLog>,
    /// Held while the log is opened, replaced or closed.
    open_lock: Mutex<()>,
    /// Serializes rollbacks. Each one rebuilds the deduplication state, so a slow rollback could otherwise reinstall
    /// idempotency keys that a later one has dropped.
    pub(crate) rollback_lock: Mutex<()>,
    was_written: AtomicBool,
    is_closed: AtomicBool,
    /// Set during [`StreamLog::change_exclusively`], which must not hold up the replication of other logs.
    is_exclusive: AtomicBool,
    idempotency: Mutex<IdempotencyCache>,
    dedup_pools: DedupPools,
    producers: Mutex<Producers>,
    pub(crate) source_appender: SourceAppender,
    ingest_rate: Arc<(Mutex<IngestRate>, Clock)>,
    /// The failure of the last append, unless the request itself was at fault.
    pub(crate) last_failure: ArcSwapOption<FailedAppend>,
    pub(crate) failed_appends: AtomicU64,
    /// Signals each append and each rollback by this process.
    pub(crate) changes: watch::Sender<()>,
    /// The leader epoch that began at the last possible truncation: process start, a rollback, or the replacement of
    /// the log.
    first_epoch: AtomicI32,
    /// Set if a journal replicates this log.
    pub(super) journal: OnceLock<JournalLink>,
}

/// The open handles of one log. Valid until another log replaces it at its location.
#[derive(Debug)]
pub(crate) struct OpenLog {
    pub(crate) reader: Reader,
    pub(crate) writer: Option<Log>,
    /// How many times the log at this location has been replaced.
    pub(crate) generation: u64,
    /// Whether this log replaced another one without this process's involvement.
    pub(crate) was_replaced_externally: bool,
    pub(crate) consumers: Arc<ConsumerSessions>,
}

/// A failed append.
#[derive(Debug)]
pub(crate) struct FailedAppend {
    pub(crate) error: rtrans::Error,
    /// If the append failed on a full disk: the free bytes at which a retry is expected to succeed.
    pub(crate) free_bytes_min: Option<u64>,
}

impl StreamLog {
    pub(crate) fn new(location: LogLocation, clock: &Clock, dedup_pools: &DedupPools) -> StreamLog {
        StreamLog {
            location,
            clock: clock.clone(),
            opened: ArcSwapOption::default(),
            open_lock: Mutex::default(),
            rollback_lock: Mutex::default(),
            was_written: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            is_exclusive: AtomicBool::new(false),
            idempotency: Mutex::default(),
            dedup_pools: dedup_pools.clone(),
            producers: Mutex::default(),
            source_appender: SourceAppender::default(),
            ingest_rate: Arc::new((Mutex::default(), clock.clone())),
            last_failure: ArcSwapOption::default(),
            failed_appends: AtomicU64::new(0),
            changes: watch::Sender::default(),
            first_epoch: epoch_after(clock.wall()).into(),
            journal: OnceLock::new(),
        }
    }

    /// Returns the handles of the log at `self.location`, and reopens them if another log has replaced it there, as
    /// when an operator restores a backup or the disk is unmounted.
    pub(crate) fn opened(&self) -> Result<Arc<OpenLog>, rtrans::Error> {
        let cached = self.opened.load_full();
        if let Some(opened) = &cached {
            match opened.reader.expect_in_place().and_then(|()| opened.reader.refresh()) {
                Err(rtrans::Error::Replaced { .. }) => {}
                // A concurrent `replace` has closed the old log, and holds `open_lock` until the new one is open. Wait
                // for that lock below.
                Err(rtrans::Error::Closed) if !self.is_closed.load(Ordering::Relaxed) => {}
                // The cached reader shares its writer's failure, but a standalone reader can still read the files.
                Err(rtrans::Error::Locked { .. } | rtrans::Error::Poisoned(_)) if opened.writer.is_some() => {
                    return self.reopen_reader(opened);
                }
                Err(error) => return Err(error),
                Ok(()) => return Ok(Arc::clone(opened)),
            }
        }

        let _guard = locked(&self.open_lock);
        let generation = cached.map_or(0, |cached| cached.generation + 1);
        if let Some(newer) = self.opened.load_full()
            && newer.generation >= generation
        {
            return Ok(newer);
        }

        if let Some(link) = self.journal.get() {
            link.reset_watermark();
        }
        // A log that cannot be opened for writing can still be read. The next append reports the error.
        let writer =
            if matches!(self.location, LogLocation::Named { .. }) { self.open_writer().ok() } else { None };
        let reader = if let Some(log) = &writer {
            // Release the log's file handles until its first write. A failure is ignored, because it only leaves them
            // open.
            let _ignored = log.rest();
            log.reader().clone()
        } else {
            self.load_dedup_state(Vec::new());
            self.location.open_reader()?
        };

        if generation > 0 {
            self.begin_epoch();
            tracing::warn!(log = %self.location, "the log was replaced, and the new log is now served");
        }
        Ok(self.install(OpenLog {
            reader,
            writer,
            generation,
            was_replaced_externally: generation > 0,
            consumers: Arc::default(),
        }))
    }

    fn open_writer(&self) -> Result<Log, rtrans::Error> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(rtrans::Error::Closed);
        }
        let log = self.location.open_writer(&self.clock)?;
        if let Some(link) = self.journal.get() {
            link.prepare_writer(&log)?;
        }
        self.was_written.store(true, Ordering::Relaxed);
        self.load_dedup_state(log.keyed_appends()?);
        Ok(log)
    }

    fn load_dedup_state(&self, appends: Vec<KeyedAppend>) {
        *locked(&self.producers) = Producers::from_log(&appends, &self.dedup_pools.producers);
        *locked(&self.idempotency) = IdempotencyCache::from_log(appends);
    }

    /// Syncs the log, and releases its file handles until the next write.
    pub(crate) fn release_files(&self) {
        if let Some(opened) = self.last_opened()
            && let Some(writer) = &opened.writer
        {
            // A failed sync is ignored here: the log remembers it, and the next health check or append reports it.
            let _reported = writer.rest();
        }
    }

    /// Opens a standalone reader after the writer has failed. The failed writer is kept, because its error determines
    /// whether a new writer may be opened.
    fn reopen_reader(&self, failed: &Arc<OpenLog>) -> Result<Arc<OpenLog>, rtrans::Error> {
        let _guard = locked(&self.open_lock);
        match self.opened.load_full().filter(|newer| !Arc::ptr_eq(newer, failed)) {
            Some(newer) => Ok(newer),
            None => {
                Ok(self.install(failed.with_handles(self.location.open_reader()?, failed.writer.clone())))
            }
        }
    }

    fn install(&self, opened: OpenLog) -> Arc<OpenLog> {
        let opened = Arc::new(opened);
        self.opened.store(Some(Arc::clone(&opened)));
        opened
    }

    /// Returns the log as it was last opened, without checking the disk.
    pub(crate) fn last_opened(&self) -> Option<Arc<OpenLog>> {
        self.opened.load_full()
    }

    /// Combines a reader of this log with what its writer knows about damage. Does not block.
    pub(crate) fn damage_check<'a>(&self, log: &'a Reader) -> DamageCheck<'a> {
        let has_found = |writer: &Log| !writer.recovery().damaged.is_empty();
        let found_damage =
            self.last_opened().is_some_and(|opened| opened.writer.as_ref().is_some_and(has_found));
        DamageCheck { log, found_damage }
    }

    /// Like [`StreamLog::opened`], and opens the log for writing if necessary.
    fn opened_for_writing(&self) -> Result<Arc<OpenLog>, rtrans::Error> {
        let opened = self.opened()?;
        if opened.is_writable() {
            return Ok(opened);
        }
        let _guard = locked(&self.open_lock);
        let opened = self.opened.load_full().unwrap_or(opened);
        if opened.is_writable() {
            return Ok(opened);
        }
        let log = self.open_writer()?;
        Ok(self.install(opened.with_handles(log.reader().clone(), Some(log))))
    }

    /// Returns the log's writer. Appends, trims and sealers of this process all share this one writer.
    pub(crate) fn writer(&self) -> Result<Log, rtrans::Error> {
        self.opened_for_writing()?.writer.clone().ok_or(rtrans::Error::Closed)
    }

    /// Like [`StreamLog::writer`], and also returns the generation: how many times the log has been replaced.
    pub(crate) fn writer_and_generation(&self) -> Result<(Log, u64), rtrans::Error> {
        // Prefer the cached writer: checking whether the log was replaced on disk would wait for appends in flight.
        let opened = match self.last_opened().filter(|opened| opened.is_writable()) {
            Some(opened) => opened,
            None if self.is_exclusive.load(Ordering::Relaxed) => return Err(rtrans::Error::Closed),
            None => self.opened_for_writing()?,
        };
        Ok((opened.writer.clone().ok_or(rtrans::Error::Closed)?, opened.generation))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Returns whether this process has ever opened the log for writing.
    pub(crate) fn was_written(&self) -> bool {
        self.was_written.load(Ordering::Relaxed)
    }

    /// Returns the earliest leader epoch whose readers cannot have seen a rolled-back record. Does not block.
    pub(crate) fn first_epoch(&self) -> i32 {
        self.first_epoch.load(Ordering::Acquire)
    }

    /// Returns the current leader epoch, which no record's epoch exceeds. Does not block.
    pub(crate) fn last_epoch(&self) -> i32 {
        self.last_opened()
            .map_or(0, |opened| LeaderEpochs::from_log(&opened.reader).last())
            .max(self.first_epoch())
    }

    fn begin_epoch(&self) {
        self.first_epoch.fetch_max(
            epoch_after(self.clock.wall()).max(self.last_epoch().saturating_add(1)),
            Ordering::AcqRel,
        );
    }

    /// Starts a new leader epoch after a rollback, and drops the deduplication state of the removed appends so that
    /// they can be retried.
    pub(crate) fn handle_rollback(&self, log: &Log, since: rtrans::Moment) -> Result<(), rtrans::Error> {
        self.begin_epoch();
        // Ask the reader where the rollback cut the log. The log's current end does not show that, because later
        // appends may already have reused the removed ids.
        let end = log.next_id();
        let last_kept = match log.reader().expect_kept(end, since) {
            Err(rtrans::Error::RolledBack { after }) => after,
            Err(error) => return Err(error),
            Ok(()) => end.previous(),
        };
        let appends = log.keyed_appends()?;
        *locked(&self.producers) = Producers::from_log(&appends, &self.dedup_pools.producers);
        locked(&self.idempotency).roll_back(last_kept, appends);
        self.changes.send_replace(());
        Ok(())
    }

    /// Gives `change` the only writer of the log, with no records hidden, and then opens the log as a new generation,
    /// even if `change` failed. Appends and readers wait meanwhile, so `change` must not open the log through `self`.
    pub(crate) fn change_exclusively(
        &self,
        change: impl FnOnce(&Log) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let old = self.opened_for_writing()?;
        let _guard = locked(&self.open_lock);
        let closed = match &old.writer {
            Some(writer) => writer.clone().close(),
            None => Ok(()),
        };

        // A failure to close or change the log must not return early, because the log has to be reopened in any case.
        let replaced = match closed.and_then(|()| self.open_writer()) {
            Ok(log) => {
                log.hide_from(None);
                self.is_exclusive.store(true, Ordering::Relaxed);
                let changed = catch_panic(|| change(&log));
                self.is_exclusive.store(false, Ordering::Relaxed);
                changed.and(log.close().map_err(Error::from))
            }
            Err(error) => Err(Error::from(error)),
        };

        if let Some(link) = self.journal.get() {
            link.reset_watermark();
        }
        let log = self.open_writer()?;
        let generation = old.generation + 1;
        let reader = log.reader().clone();
        let readings = Arc::default();
        self.begin_epoch();
        self.install(OpenLog {
            reader,
            writer: Some(log),
            generation,
            was_replaced_externally: old.was_replaced_externally,
            consumers: readings,
        });
        self.changes.send_replace(());
        replaced
    }

    /// Returns the log's ingest statistics.
    pub(crate) fn ingest_rate(&self) -> &Mutex<IngestRate> {
        &self.ingest_rate.0
    }

    /// Shrinks the deduplication cache to its current quota, which frees memory for other logs.
    pub(crate) fn evict_excess_keys(&self) {
        locked(&self.idempotency).evict_excess();
    }

    /// Makes all records durable, and lets other processes write the log.
    pub(crate) fn close(&self) -> Result<(), rtrans::Error> {
        let _guard = locked(&self.open_lock);
        self.is_closed.store(true, Ordering::Relaxed);
        if let Some(opened) = self.opened.load().as_ref()
            && let Some(writer) = &opened.writer
        {
            writer.clone().close()?;
        }
        Ok(())
    }

    /// Enqueues an append behind those of earlier calls, and returns its completion. Retries with the same idempotency
    /// key or producer sequence number are deduplicated.
    pub(crate) async fn begin_append(
        self: &Arc<Self>,
        append: Append,
    ) -> Result<Completion<Appended>, Error> {
        let log = Arc::clone(self);
        let bytes = append.body.len();
        let opened = match self.opened_for_append().await {
            Ok(opened) => opened,
            Err(error) => return Err(self.record_failure(error, bytes)),
        };

        let is_ordered = append.format == BodyFormat::Envelopes;
        let queued = match self.enqueue(&opened, &append).await {
            // Envelopes (records with a key, headers and a timestamp) come from producers that rely on ordering. Such a
            // producer must see a failure before it sends its next batch, so the append is not retried.
            Err(error) if is_ordered => return Err(self.record_failure(error, bytes)),
            queued => queued,
        };

        let completion = async move {
            let mut appended = match queued {
                Ok(completion) => completion.await,
                Err(error) => Err(error),
            };
            if appended.is_err() && !is_ordered && !opened.is_writable() {
                // The writer found that it no longer owns the log, and has acknowledged nothing. So it is safe to retry
                // the append with a new writer.
                let retry = async {
                    let reopened = log.opened_for_append().await?;
                    let completion = log.enqueue(&reopened, &append).await?;
                    completion.await
                };
                appended = Box::pin(retry).await;
            }
            log.record_outcome(appended, bytes)
        };
        Ok(completion.boxed())
    }

    /// Like [`StreamLog::begin_append`], for records that need Kafka offsets in `partition`. Each record is wrapped in
    /// an `Envelope`.
    pub(crate) async fn begin_partition_append(
        self: &Arc<Self>,
        append: Append,
        partition: u32,
        assigner: &mut OffsetAssigner,
        opened: &OpenLog,
    ) -> Result<Completion<Appended>, Error> {
        let stream_log = Arc::clone(self);
        let bytes = append.body.len();
        let queued = async {
            let log = opened.writer.as_ref().ok_or(rtrans::Error::Closed)?;
            let producer = append.sequence.map(|sequence| {
                locked(&self.producers).get_or_insert(sequence.producer, &self.dedup_pools.producers)
            });
            let mut producer = match &producer {
                Some(producer) => Some(producer.lock().await),
                None => None,
            };
            let meter = AppendMeter { ingest_rate: Arc::clone(&self.ingest_rate), bytes };
            assigner.enqueue(log, append, partition, producer.as_deref_mut(), meter).await
        };
        let completion = match queued.await {
            Ok(completion) => completion,
            Err(error) => return Err(self.record_failure(error, bytes)),
        };
        Ok(completion.map(move |appended| stream_log.record_outcome(appended, bytes)).boxed())
    }

    /// Records the outcome of an append of `bytes`, and passes it through. A success wakes the readers that wait for
    /// records.
    fn record_outcome(&self, appended: Result<Appended, Error>, bytes: usize) -> Result<Appended, Error> {
        let appended = appended.map_err(|error| self.record_failure(error, bytes))?;
        if self.changes.receiver_count() > 0 {
            self.changes.send_replace(());
        }
        // Clear `last_failure` only if it is set, so that successful appends do not contend for its cache line.
        if self.last_failure.load().is_some() {
            self.last_failure.store(None);
        }
        Ok(appended)
    }

    /// Counts a failed append of `bytes`, and passes the error through. If the log is at fault, keeps the error for the
    /// health check.
    fn record_failure(&self, error: Error, bytes: usize) -> Error {
        let failure = match &error {
            Error::Log(cause) if !is_client_error(cause) => {
                // Besides the records, the log needs disk space for a new data file.
                let needed = 2 * bytes as u64 + (1 << 20);
                let free = if matches!(cause, rtrans::Error::DiskFull(_)) {
                    self.location.free_bytes()
                } else {
                    None
                };
                Some(FailedAppend {
                    error: cause.clone(),
                    free_bytes_min: free.map(|free| free.saturating_add(needed)),
                })
            }
            _ => None,
        };
        self.failed_appends.fetch_add(1, Ordering::Relaxed);
        if let Some(failure) = failure {
            self.last_failure.store(Some(Arc::new(failure)));
        }
        error
    }

    /// Returns the log, open for writing. Does not check whether the log was replaced on disk, because its writer
    /// detects that by itself.
    pub(crate) async fn opened_for_append(self: &Arc<Self>) -> Result<Arc<OpenLog>, Error> {
        if let Some(opened) = self.last_opened().filter(|opened| opened.is_writable()) {
            return Ok(opened);
        }
        let log = Arc::clone(self);
        // Open the log on a blocking thread, because that may scan a large part of it.
        blocking(move || Ok(log.opened_for_writing()?)).await
    }

    async fn enqueue(&self, opened: &Arc<OpenLog>, append: &Append) -> Result<Completion<Appended>, Error> {
        let log = opened.writer.as_ref().ok_or(rtrans::Error::Closed)?;
        let meter = AppendMeter { ingest_rate: Arc::clone(&self.ingest_rate), bytes: append.body.len() };

        if let Some(sequence) = append.sequence {
            let producer =
                locked(&self.producers).get_or_insert(sequence.producer, &self.dedup_pools.producers);
            let count = append.record_count()? as u64;
            let written = producer.lock().await.enqueue(log, append.batch()?, sequence, count, meter).await?;
            return Ok(written.boxed());
        }

        let Some(key) = append.append_key() else {
            return Ok(meter.track(log.enqueue(&opened.conditional_batch(append)?).await?));
        };
        let outcome = locked(&self.idempotency).get_or_insert(key, &self.dedup_pools)?;
        let opened = Arc::clone(opened);
        let log = log.clone();
        let append = append.clone();
        let source_appender = self.source_appender.clone();

        // The append runs in its own task so that it survives cancellation, because the client may retry and wait for
        // the same outcome.
        let written = tokio::spawn(async move {
            let write = async || {
                if !append.sources.is_empty() {
                    return Box::pin(source_appender.append(&log, &append, key, meter)).await;
                }
                meter.track(log.enqueue(&opened.conditional_batch(&append)?.key(key)).await?).await
            };
            let appended = *outcome.get_or_try_init(write).await?;
            if append.level != Level::Disk || appended.durability == Level::Disk {
                return Ok(appended);
            }
            // This is a retry that asks for disk durability, but the first append with its idempotency key asked for
            // less. So sync before responding.
            log.sync_async().await?;
            Ok(Appended { durability: Level::Disk, ..appended })
        });
        Ok(written.map(|joined| joined.unwrap_or(Err(Error::Interrupted))).boxed())
    }
}

impl OpenLog {
    fn with_handles(&self, reader: Reader, writer: Option<Log>) -> OpenLog {
        OpenLog {
            reader,
            writer,
            generation: self.generation,
            was_replaced_externally: self.was_replaced_externally,
            consumers: Arc::clone(&self.consumers),
        }
    }

    /// Returns whether this process can append. A log that was closed, replaced or taken over by another process must
    /// be reopened.
    pub(crate) fn is_writable(&self) -> bool {
        let is_stale = |log: &Log| {
            matches!(
                log.failure(),
                Some(rtrans::Error::Locked { .. } | rtrans::Error::Replaced { .. } | rtrans::Error::Closed)
            )
        };
        self.writer.as_ref().is_some_and(|log| !is_stale(log))
    }

    fn conditional_batch<'a>(&self, append: &'a Append) -> Result<Batch<'a>, Error> {
        let mut batch = append.batch()?;
        if let Some(expected_last) = append.expected_last {
            let (last, rollback) = expected_last.resolve(&self.reader)?;
            if let Some(rollback) = rollback {
                return Err(rollback.into());
            }
            // An expected last id of 0 asserts that the log has never had a record. Check that here, because the log
            // engine (`rtrans`) would also accept a log whose records were all trimmed.
            if let Some(last_trimmed) = self.reader.first_id().previous()
                && last.is_none()
            {
                let found = self.reader.last_id().or(Some(last_trimmed));
                return Err(rtrans::Error::Conflict { expected: None, found }.into());
            }
            batch = batch.expect_last(last);
        }
        Ok(batch)
    }
}

/// Returns whether an append failed because of the request itself or because of overload, rather than a fault of the
/// log.
fn is_client_error(error: &rtrans::Error) -> bool {
    use rtrans::Error::{Conflict, Full, RolledBack, TooLarge, Unsupported};
    matches!(error, Conflict { .. } | Full { .. } | RolledBack { .. } | TooLarge { .. } | Unsupported { .. })
}
