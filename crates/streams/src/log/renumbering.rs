//! `RenumberedLog`: builds a copy of a log with shifted record ids. Records keep their types, timestamps and
//! idempotency keys. Unsealed records get new partition offsets, because the table may have theirs from another log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chunk_store::{Role, is_relay, is_sealer, open_consumer};
use host::{Clock, TimeSource};
use rtrans::{Batch, KeyedAppend, Level, Log, Record, SourceSpan, TransId};
use sealer::Stamp;

use crate::error::Error;
use crate::log::index_entry::{IndexEntry, PARTITIONS_MAX};
use crate::log::leader_epochs::TIMELINE_SKEW_MAX;
use crate::log::location::LogLocation;

/// The target size of each append to the new log. A keyed append is never split, so it may be larger.
const BATCH_BYTES: usize = 1 << 20;

/// The constant difference between the record ids of the old and the new log, given by one record's id in each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdShift {
    pub(crate) old: TransId,
    pub(crate) new: TransId,
}

#[derive(Debug)]
pub(crate) struct RenumberedLog {
    log: Log,
    clock: Arc<ReplayClock>,
    pub(crate) shift: IdShift,
    /// The partition offsets after the table's last record.
    pub(crate) table_end: IndexEntry,
    /// The partition offsets for the next unsealed record.
    next_offsets: IndexEntry,
    /// The old id of the first record copied from the old log.
    pub(crate) first: TransId,
    /// The old id of the next record to copy.
    next: TransId,
}

/// A clock that reports the timestamp of the record being copied, so that the copy keeps that timestamp.
#[derive(Debug)]
struct ReplayClock {
    clock: Clock,
    /// The time that this clock reports, in microseconds since the Unix epoch, or 0 to use the real time.
    micros: AtomicU64,
}

impl IdShift {
    /// Returns whether all records keep their ids.
    pub(crate) fn is_zero(self) -> bool {
        self.old == self.new
    }

    /// Returns the new id of a record.
    pub(crate) fn apply(self, id: u64) -> u64 {
        id.saturating_add(self.new.get()).saturating_sub(self.old.get())
    }

    /// Returns the old id of a record, or the lowest id if it had none.
    pub(crate) fn revert(self, id: TransId) -> TransId {
        TransId::new(IdShift { old: self.new, new: self.old }.apply(id.get())).unwrap_or(TransId::FIRST)
    }
}

impl RenumberedLog {
    /// Creates the new log in an empty directory. Copying starts at the record `first` of the old log.
    pub(crate) fn create(
        location: &LogLocation,
        clock: &Clock,
        shift: IdShift,
        first: TransId,
        table_end: &IndexEntry,
    ) -> Result<RenumberedLog, Error> {
        let time = Arc::new(ReplayClock { clock: clock.clone(), micros: AtomicU64::new(0) });
        let log = location.create_writer(&Clock::custom(Arc::<ReplayClock>::clone(&time)))?;
        log.begin_at(TransId::new(shift.apply(first.get())).unwrap_or(TransId::FIRST))?;
        Ok(RenumberedLog::new(log, time, shift, first, table_end))
    }

    fn new(
        log: Log,
        clock: Arc<ReplayClock>,
        shift: IdShift,
        first: TransId,
        table_end: &IndexEntry,
    ) -> RenumberedLog {
        let (table_end, next_offsets) = (table_end.clone(), table_end.clone());
        RenumberedLog { log, clock, shift, table_end, next_offsets, first, next: first }
    }

    /// Like [`RenumberedLog::create`], but first writes the `earlier` records, which already have their new ids.
    pub(crate) fn create_with_prefix(
        earlier: impl Iterator<Item = Result<Record, Error>>,
        reserve_space: &dyn Fn(usize) -> Result<(), Error>,
        location: &LogLocation,
        clock: &Clock,
        shift: IdShift,
        first: TransId,
        table_end: &IndexEntry,
    ) -> Result<RenumberedLog, Error> {
        let changed = || Error::unavailable("the table has changed while its records were read");
        let mut earlier = earlier.peekable();
        let oldest = earlier.peek().cloned().ok_or_else(changed)??;
        // Backdate the clock, so that the `earlier` records get a timeline (a timestamp, from which Kafka leader epochs
        // are derived) older than any they had before. Their leader epoch then does not increase, and a client that has
        // read them need not rewind.
        let time = Arc::new(ReplayClock { clock: clock.clone(), micros: AtomicU64::new(0) });
        time.set(oldest.appended_at.and_then(|at| at.checked_sub(TIMELINE_SKEW_MAX)));
        let writer = || location.create_writer(&Clock::custom(Arc::<ReplayClock>::clone(&time)));
        let log = writer()?;
        let identity = IdShift { old: first, new: first };
        log.begin_at(oldest.id)?;
        let mut filled = RenumberedLog::new(log, Arc::clone(&time), identity, oldest.id, table_end);
        let consecutive = earlier.enumerate().map(|(index, record)| {
            let record = record?;
            if record.id.get() == oldest.id.get() + index as u64 { Ok(record) } else { Err(changed()) }
        });
        filled.copy(consecutive, &[], reserve_space)?;
        if filled.next.get() != shift.apply(first.get()) {
            return Err(changed());
        }
        filled.log.close()?;
        time.set(None);
        Ok(RenumberedLog::new(writer()?, Arc::clone(&time), shift, first, table_end))
    }

    /// Returns whether the new log starts with records restored from the stream's table, before those copied from the
    /// old log.
    pub(crate) fn has_restored_prefix(&self) -> bool {
        self.log.first_id().get() < self.shift.apply(self.first.get())
    }

    /// Copies the records of `old` that are not copied yet. Calls `reserve_space` with the size of each append before
    /// writing it.
    pub(crate) fn catch_up(
        &mut self,
        old: &Log,
        reserve_space: &dyn Fn(usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let end = old.next_id();
        self.copy(old.scan(self.next..end).map(|record| Ok(record?)), &old.keyed_appends()?, reserve_space)
    }

    fn copy(
        &mut self,
        records: impl Iterator<Item = Result<Record, Error>>,
        keys: &[KeyedAppend],
        reserve_space: &dyn Fn(usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let key_at = |id: TransId| {
            keys.binary_search_by_key(&id, |append| append.first).ok().and_then(|at| keys.get(at))
        };
        let mut records = records.peekable();
        while let Some(first) = records.next().transpose()? {
            let key = key_at(first.id);
            let time = first.appended_at;
            let mut bytes = first.bytes.len();
            let mut run = vec![first];
            while let Some(Ok(next)) = records.next_if(|next| match (key, next) {
                (Some(key), Ok(_)) => run.len() < key.count as usize,
                (None, Ok(next)) => {
                    next.appended_at == time && bytes < BATCH_BYTES && key_at(next.id).is_none()
                }
                (_, Err(_)) => false,
            }) {
                bytes += next.bytes.len() + 1;
                run.push(next);
            }
            reserve_space(bytes)?;
            for record in &mut run {
                self.restamp(record);
            }
            self.append(&run, key)?;
        }
        Ok(())
    }

    /// Gives an unsealed record the next offset of its partition. A sealed record keeps the offset that its row has.
    fn restamp(&mut self, record: &mut Record) {
        let Some(id) = TransId::new(self.shift.apply(record.id.get())) else { return };
        let Some(old) = Stamp::of(record.type_no, &record.bytes) else { return };
        if id < self.table_end.id() || old.partition >= PARTITIONS_MAX {
            return;
        }
        let mut stamp = self.next_offsets.next_stamp(old.partition);
        if old.partition > 0 {
            // The table may lack earlier records of this log, whose offsets clients have seen.
            stamp.count = stamp.count.max(old.count);
        }
        stamp.put_on(&mut record.bytes);
        self.next_offsets.advance_past(id, stamp.partition, stamp.offset(id.get()));
    }

    fn append(&mut self, run: &[Record], key: Option<&KeyedAppend>) -> Result<(), Error> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
        self.clock.set(first.appended_at);
        let mut batch = Batch::new().level(Level::Os);
        for record in run {
            batch = batch.push(record.type_no, &record.bytes);
        }
        if let Some(append) = key {
            batch = batch.key(append.key);
        }
        let appended = self.log.append_batch(&batch)?;
        assert_eq!(
            appended.first.map(TransId::get),
            Some(self.shift.apply(first.id.get())),
            "no id is skipped"
        );
        self.next = last.id.next();
        Ok(())
    }

    /// Copies the consumer positions from `old`, and closes the new log durably. A consumer that was behind the new
    /// log's first record starts at that record.
    pub(crate) fn finish(self, old: &Log) -> Result<(), Error> {
        for status in old.consumers()? {
            let role = match &status.name {
                name if is_sealer(old.reader(), name) => Role::Sealer,
                name if is_relay(old.reader(), name) => Role::Relay,
                _ => Role::Follower,
            };
            let next = TransId::after(status.position);
            // An ordinary consumer may be positioned before the first copied record, among the records restored from
            // the stream's table. Those keep their ids, so its position is not shifted.
            let next = if self.has_restored_prefix() && role == Role::Follower && next <= self.first {
                next.max(self.log.first_id()).get().min(self.shift.apply(self.first.get()))
            } else {
                self.shift.apply(next.max(self.first).get())
            };
            open_consumer(self.log.reader(), &status.name, role)?
                .reset(TransId::new(next.saturating_sub(1)))?;
        }
        // Carry over the last finalized record id, up to which the log may never be rolled back, so that the id of a
        // record that is being erased is never reused.
        if let Some(last) = old.finalized()?
            && last >= self.first
        {
            self.log.finalize(TransId::new(self.shift.apply(last.get())).unwrap_or(TransId::FIRST))?;
        }
        // Renumbering means that the table has had records which this log has not seen, so their sources are unknown.
        let spans = old.reader().sources()?.spans().map(|span| self.renumber(span)).collect();
        self.log.adopt_sources(spans, true)?;
        Ok(self.log.close()?)
    }

    /// Gives a span the new ids of its records. Those that were not copied are somewhere before the first copied one.
    fn renumber(&self, span: SourceSpan) -> SourceSpan {
        let new_id = |id: TransId| TransId::new(self.shift.apply(id.get())).unwrap_or(TransId::FIRST);
        let first = if span.first < self.first { TransId::FIRST } else { new_id(span.first) };
        let last = new_id(span.last.max(self.first.previous().unwrap_or(span.last)));
        SourceSpan { first, last, ..span }
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }
}

impl ReplayClock {
    /// Sets the time to report. `None` selects the real time.
    fn set(&self, time: Option<SystemTime>) {
        let since = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        self.micros.store(u64::try_from(since.as_micros()).unwrap_or(0), Ordering::Relaxed);
    }
}

impl TimeSource for ReplayClock {
    fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    fn wall(&self) -> SystemTime {
        match self.micros.load(Ordering::Relaxed) {
            0 => self.clock.wall(),
            micros => UNIX_EPOCH + Duration::from_micros(micros),
        }
    }
}
