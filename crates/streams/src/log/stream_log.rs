//! `StreamLog`: the one way of this process to a log. The log can be read at once. It is opened for writing when
//! it first has to change, and from then on no other process can write it.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwapOption;
use futures_util::FutureExt;
use host::{Clock, locked};
use rtrans::{Batch, KeyedAppend, Level, Log, Reader};
use tokio::sync::watch;

use crate::error::{Answer, Error, blocking};
use crate::log::append::{Append, Appended, Form};
use crate::log::consumers::Readings;
use crate::log::copied::Copied;
use crate::log::counting::Counting;
use crate::log::epochs::{Epochs, epoch_after};
use crate::log::flow::Flow;
use crate::log::home::Home;
use crate::log::idempotency::{KeyRoom, Keys};
use crate::log::producers::Producers;
use crate::log::stamping::Stamper;

#[derive(Debug)]
pub(crate) struct StreamLog {
    pub(crate) home: Home,
    pub(crate) clock: Clock,
    /// The log that is in its home now. `None` until there was one.
    opened: ArcSwapOption<Opened>,
    /// Held while the log or its writer is opened.
    turn: Mutex<()>,
    was_written: AtomicBool,
    is_closed: AtomicBool,
    keys: Mutex<Keys>,
    key_room: KeyRoom,
    producers: Mutex<Producers>,
    flow: Arc<(Mutex<Flow>, Clock)>,
    /// Why the last append failed, if the log is to blame.
    pub(crate) refusal: ArcSwapOption<Refusal>,
    pub(crate) refused: AtomicU64,
    /// Changes with each append and each rollback of this process.
    pub(crate) changes: watch::Sender<()>,
    /// The epoch that began when the log may last have gone back: at the start, a rollback, or the arrival of another log.
    first_epoch: AtomicI32,
    /// Set if a journal copies it.
    pub(super) copied: OnceLock<Copied>,
}

/// One log, for as long as it stays in its home.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) reader: Reader,
    pub(crate) writer: Option<Log>,
    /// How many other logs were in its home before.
    pub(crate) generation: u64,
    /// Whether somebody else has put it in the place of another.
    pub(crate) is_foreign: bool,
    pub(crate) readings: Arc<Readings>,
}

/// A failed append.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) error: rtrans::Error,
    /// For a full disk: with so many free bytes the append would have had room.
    pub(crate) free_bytes_min: Option<u64>,
}

impl StreamLog {
    pub(crate) fn new(home: Home, clock: &Clock, key_room: &KeyRoom) -> StreamLog {
        let (opened, turn, was_written, is_closed, keys, producers, refusal, refused, changes) =
            Default::default();
        StreamLog {
            home,
            clock: clock.clone(),
            opened,
            turn,
            was_written,
            is_closed,
            keys,
            key_room: key_room.clone(),
            producers,
            flow: Arc::new((Mutex::default(), clock.clone())),
            refusal,
            refused,
            changes,
            first_epoch: epoch_after(clock.wall()).into(),
            copied: OnceLock::new(),
        }
    }

    /// Returns the log that is in its home now. Somebody may have put a backup there, or the mount may be gone.
    pub(crate) fn opened(&self) -> Result<Arc<Opened>, rtrans::Error> {
        let known = self.opened.load_full();
        if let Some(opened) = &known {
            match opened.reader.expect_in_place().and_then(|()| opened.reader.refresh()) {
                Err(rtrans::Error::Replaced { .. }) => {}
                // It is being replaced.
                Err(rtrans::Error::Closed) if !self.is_closed.load(Ordering::Relaxed) => {}
                // The reader of a writer ends with it, but the files can still be read.
                Err(rtrans::Error::Locked { .. } | rtrans::Error::Poisoned(_)) if opened.writer.is_some() => {
                    return self.read_apart(opened);
                }
                refreshed => return refreshed.map(|()| Arc::clone(opened)),
            }
        }
        let _turn = locked(&self.turn);
        let generation = known.map_or(0, |known| known.generation + 1);
        if let Some(newer) = self.opened.load_full().filter(|newer| newer.generation >= generation) {
            return Ok(newer);
        }
        self.copied.get().inspect(|copied| copied.forget_log());
        // A log that cannot be written can still be read, and an append says why.
        let writer = matches!(self.home, Home::Own { .. }).then(|| self.open_writer().ok()).flatten();
        let reader = if let Some(log) = &writer {
            let _keeps_its_handles = log.rest();
            log.reader().clone()
        } else {
            self.take_keys(Vec::new());
            self.home.reader()?
        };
        if generation > 0 {
            self.begin_epoch();
            tracing::warn!(log = %self.home, "another log is in its place, and is offered from now on");
        }
        Ok(self.put(Opened {
            reader,
            writer,
            generation,
            is_foreign: generation > 0,
            readings: Arc::default(),
        }))
    }

    fn open_writer(&self) -> Result<Log, rtrans::Error> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(rtrans::Error::Closed);
        }
        let log = self.home.writer(&self.clock)?;
        self.copied.get().map_or(Ok(()), |copied| copied.prepare(&log))?;
        self.was_written.store(true, Ordering::Relaxed);
        self.take_keys(log.keyed_appends()?);
        Ok(log)
    }

    fn take_keys(&self, appends: Vec<KeyedAppend>) {
        *locked(&self.producers) = Producers::of_log(&appends, &self.key_room.producers);
        *locked(&self.keys) = Keys::of_log(appends);
    }

    /// Makes the records durable, and gives up the file handles until the next write.
    pub(crate) fn rest(&self) {
        // A failure is the log's own, and the next look or append reports it.
        let _reported = self.last_opened().and_then(|opened| opened.writer.as_ref().map(Log::rest));
    }

    /// The failed writer stays, because it knows whether another may be opened.
    fn read_apart(&self, failed: &Arc<Opened>) -> Result<Arc<Opened>, rtrans::Error> {
        let _turn = locked(&self.turn);
        match self.opened.load_full().filter(|newer| !Arc::ptr_eq(newer, failed)) {
            Some(newer) => Ok(newer),
            None => Ok(self.put(failed.with(self.home.reader()?, failed.writer.clone()))),
        }
    }

    fn put(&self, opened: Opened) -> Arc<Opened> {
        let opened = Arc::new(opened);
        self.opened.store(Some(Arc::clone(&opened)));
        opened
    }

    /// Returns the log as it was last seen, without a look at the disk.
    pub(crate) fn last_opened(&self) -> Option<Arc<Opened>> {
        self.opened.load_full()
    }

    /// Like [`StreamLog::opened`], and opens the log for writing if necessary.
    fn written(&self) -> Result<Arc<Opened>, rtrans::Error> {
        let opened = self.opened()?;
        if opened.is_written() {
            return Ok(opened);
        }
        let _turn = locked(&self.turn);
        let opened = self.opened.load_full().unwrap_or(opened);
        if opened.is_written() {
            return Ok(opened);
        }
        let log = self.open_writer()?;
        Ok(self.put(opened.with(log.reader().clone(), Some(log))))
    }

    /// Returns the writer of the log. This process has only one, for producers, trims and sealers.
    pub(crate) fn writer(&self) -> Result<Log, rtrans::Error> {
        self.written()?.writer.clone().ok_or(rtrans::Error::Closed)
    }

    /// Like [`StreamLog::writer`], with the number of the logs that were in its home before.
    pub(crate) fn writer_and_generation(&self) -> Result<(Log, u64), rtrans::Error> {
        // A look at the home would wait for the appends that are under way.
        let opened =
            self.last_opened().filter(|opened| opened.is_written()).map_or_else(|| self.written(), Ok)?;
        Ok((opened.writer.clone().ok_or(rtrans::Error::Closed)?, opened.generation))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Returns whether this process has ever opened the log for writing.
    pub(crate) fn was_written(&self) -> bool {
        self.was_written.load(Ordering::Relaxed)
    }

    /// Returns the earliest epoch whose readers have seen no record that is gone. It waits for nothing.
    pub(crate) fn first_epoch(&self) -> i32 {
        self.first_epoch.load(Ordering::Acquire)
    }

    /// Returns an epoch that no record exceeds. It waits for nothing.
    pub(crate) fn last_epoch(&self) -> i32 {
        self.last_opened().map_or(0, |opened| Epochs::of(&opened.reader).last()).max(self.first_epoch())
    }

    fn begin_epoch(&self) {
        self.first_epoch.fetch_max(
            epoch_after(self.clock.wall()).max(self.last_epoch().saturating_add(1)),
            Ordering::AcqRel,
        );
    }

    /// Forgets the keys of appends that were rolled back, so that they may be sent again.
    pub(crate) fn note_rollback(&self, log: &Log, since: rtrans::Moment) -> Result<(), rtrans::Error> {
        self.begin_epoch();
        // Appends may have reused ids already, so the end of the log does not say where it was cut.
        let end = log.next_id();
        let last_kept = match log.reader().expect_kept(end, since) {
            Err(rtrans::Error::RolledBack { after }) => after,
            unchanged => unchanged.map(|()| end.previous())?,
        };
        let appends = log.keyed_appends()?;
        *locked(&self.producers) = Producers::of_log(&appends, &self.key_room.producers);
        locked(&self.keys).roll_back(last_kept, appends);
        self.changes.send_replace(());
        Ok(())
    }

    /// Lets a function put another log into its home, and goes on with whichever is there afterwards. The function gets the
    /// only writer of the old log, and has to close it first. Appends and readers wait meanwhile.
    pub(crate) fn replace(&self, put_another: impl FnOnce(Log) -> Result<(), Error>) -> Result<(), Error> {
        let old = self.written()?;
        let _turn = locked(&self.turn);
        let closed = old.writer.clone().map_or(Ok(()), Log::close);
        let whole = closed.and_then(|()| self.open_writer()).inspect(|log| log.hide_from(None));
        let replaced = whole.map_err(Error::from).and_then(put_another);
        self.copied.get().inspect(|copied| copied.forget_log());
        let (log, generation) = (self.open_writer()?, old.generation + 1);
        let (reader, readings) = (log.reader().clone(), Arc::default());
        self.begin_epoch();
        self.put(Opened { reader, writer: Some(log), generation, is_foreign: old.is_foreign, readings });
        self.changes.send_replace(());
        replaced
    }

    /// Returns how many records it has got of late.
    pub(crate) fn flow(&self) -> &Mutex<Flow> {
        &self.flow.0
    }

    /// Gives back the room for keys that other logs have asked for.
    pub(crate) fn fit_keys(&self) {
        locked(&self.keys).fit();
    }

    /// Makes all records durable, and lets other processes write the log.
    pub(crate) fn close(&self) -> Result<(), rtrans::Error> {
        let _turn = locked(&self.turn);
        self.is_closed.store(true, Ordering::Relaxed);
        self.opened.load().as_ref().and_then(|opened| opened.writer.clone()).map_or(Ok(()), Log::close)
    }

    /// Puts an append into the log's queue, after those of earlier calls. One that is sent several times with one key, or
    /// with one sequence, is appended once.
    pub(crate) async fn begin(self: &Arc<Self>, append: Append) -> Result<Answer<Appended>, Error> {
        let (own, bytes) = (Arc::clone(self), append.body.len());
        let noted = |error: &Error| drop(self.note_outcome(Err(error.clone()), bytes));
        let opened = self.to_append().await.inspect_err(noted)?;
        let queued = self.enqueue(&opened, &append).await;
        // A producer of envelopes relies on their order, so it must hear of a failure before it sends the next ones.
        let is_ordered = append.form == Form::Envelopes;
        let queued = if is_ordered { Ok(queued.inspect_err(noted)?) } else { queued };
        let answer = async move {
            let mut appended = async { queued?.await }.await;
            if appended.is_err() && !is_ordered && !opened.is_written() {
                // The writer found out that it no longer owns the log, and has acknowledged nothing. So the append can
                // be repeated with a new writer.
                let again = async { own.enqueue(&own.to_append().await?, &append).await?.await };
                appended = Box::pin(again).await;
            }
            own.note_outcome(appended, bytes)
        };
        Ok(answer.boxed())
    }

    /// Like [`StreamLog::begin`], for the envelopes of a partition.
    pub(crate) async fn begin_stamped(
        self: &Arc<Self>,
        (append, partition): (Append, u32),
        (stamper, opened): (&mut Stamper, &Opened),
    ) -> Result<Answer<Appended>, Error> {
        let (own, bytes) = (Arc::clone(self), append.body.len());
        let queued = async {
            let log = opened.writer.as_ref().ok_or(rtrans::Error::Closed)?;
            let producer = append
                .sequence
                .map(|sequence| locked(&self.producers).get(sequence.producer, &self.key_room.producers));
            let mut producer = match &producer {
                Some(producer) => Some(producer.lock().await),
                None => None,
            };
            stamper
                .enqueue(
                    log,
                    (append, partition),
                    producer.as_deref_mut(),
                    Counting { flow: Arc::clone(&self.flow), bytes },
                )
                .await
        };
        let written = queued.await.inspect_err(|error| drop(self.note_outcome(Err(error.clone()), bytes)))?;
        Ok(written.map(move |appended| own.note_outcome(appended, bytes)).boxed())
    }

    /// Tells those who wait for records, or notes why the log has refused an append of so many bytes.
    fn note_outcome(&self, appended: Result<Appended, Error>, bytes: usize) -> Result<Appended, Error> {
        let refusal = match &appended {
            Ok(_) => None,
            Err(Error::Log(error)) if !is_of_caller(error) => {
                // A log needs room for a new data file besides the records.
                let needed = 2 * bytes as u64 + (1 << 20);
                let free =
                    matches!(error, rtrans::Error::DiskFull(_)).then(|| self.home.free_bytes()).flatten();
                Some(Refusal {
                    error: error.clone(),
                    free_bytes_min: free.map(|free| free.saturating_add(needed)),
                })
            }
            Err(_) => {
                self.refused.fetch_add(1, Ordering::Relaxed);
                return appended;
            }
        };
        if refusal.is_some() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        } else if self.changes.receiver_count() > 0 {
            self.changes.send_replace(());
        }
        // Appends that go well write nothing here, so their cores do not take this memory from each other.
        if refusal.is_some() || self.refusal.load().is_some() {
            self.refusal.store(refusal.map(Arc::new));
        }
        appended
    }

    /// Returns the log for an append. Does not check its home, because the writer notices by itself if the log is
    /// replaced.
    pub(crate) async fn to_append(self: &Arc<Self>) -> Result<Arc<Opened>, Error> {
        if let Some(opened) = self.last_opened().filter(|opened| opened.is_written()) {
            return Ok(opened);
        }
        let log = Arc::clone(self);
        // Opening the log may read much of it.
        blocking(move || Ok(log.written()?)).await
    }

    async fn enqueue(&self, opened: &Arc<Opened>, append: &Append) -> Result<Answer<Appended>, Error> {
        let log = opened.writer.as_ref().ok_or(rtrans::Error::Closed)?;
        let counting = Counting { flow: Arc::clone(&self.flow), bytes: append.body.len() };
        if let Some(sequence) = append.sequence {
            let (producer, count) = (
                locked(&self.producers).get(sequence.producer, &self.key_room.producers),
                append.count()? as u64,
            );
            let written =
                producer.lock().await.enqueue(log, append.batch()?, (sequence, count), counting).await?;
            return Ok(written.boxed());
        }
        let Some(key) = append.digests() else {
            return Ok(counting.outcome_of(log.enqueue(&opened.batch_of(append)?).await?));
        };
        let outcome = locked(&self.keys).attempt(key, &self.key_room)?;
        let (opened, log, append) = (Arc::clone(opened), log.clone(), append.clone());
        // The append continues if the caller goes away, because the caller may send it again and wait for its
        // outcome.
        let written = tokio::spawn(async move {
            let write =
                async || counting.outcome_of(log.enqueue(&opened.batch_of(&append)?.key(key)).await?).await;
            let appended = *outcome.get_or_try_init(write).await?;
            if append.level != Level::Disk || appended.reached == Level::Disk {
                return Ok(appended);
            }
            // The first append with this key asked for less.
            log.sync_async().await?;
            Ok(Appended { reached: Level::Disk, ..appended })
        });
        Ok(written.map(|joined| joined.unwrap_or(Err(Error::Interrupted))).boxed())
    }
}

impl Opened {
    fn with(&self, reader: Reader, writer: Option<Log>) -> Opened {
        Opened {
            reader,
            writer,
            generation: self.generation,
            is_foreign: self.is_foreign,
            readings: Arc::clone(&self.readings),
        }
    }

    /// Returns whether this process can append. If another process took over the log, or the log was replaced, it
    /// has to be opened again.
    pub(crate) fn is_written(&self) -> bool {
        let is_out = |log: &Log| {
            matches!(
                log.failure(),
                Some(rtrans::Error::Locked { .. } | rtrans::Error::Replaced { .. } | rtrans::Error::Closed)
            )
        };
        self.writer.as_ref().is_some_and(|log| !is_out(log))
    }

    fn batch_of<'a>(&self, append: &'a Append) -> Result<Batch<'a>, Error> {
        let mut batch = append.batch()?;
        if let Some(behind) = append.behind {
            let (last, rollback) = behind.find(&self.reader)?;
            rollback.map_or(Ok(()), Err)?;
            // 0 stands for a log that never had a record. The log itself also accepts it after a trim of all.
            if let Some(found) = self.reader.first_id().previous().filter(|_| last.is_none()) {
                return Err(rtrans::Error::Conflict {
                    expected: None,
                    found: self.reader.last().or(Some(found)),
                }
                .into());
            }
            batch = batch.expect_last(last);
        }
        Ok(batch)
    }
}

/// Returns whether an append failed because of what it asked for, or because too many came at once.
fn is_of_caller(error: &rtrans::Error) -> bool {
    use rtrans::Error::{Conflict, Full, RolledBack, TooLarge, Unsupported};
    matches!(error, Conflict { .. } | Full { .. } | RolledBack { .. } | TooLarge { .. } | Unsupported { .. })
}
