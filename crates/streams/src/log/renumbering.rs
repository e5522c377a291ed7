//! `Renumbered`: a new log with the records of another one under other ids. They keep their types, times and keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chunk_store::{Role, is_relay, is_sealer, open_consumer};
use host::{Clock, TimeSource};
use rtrans::{Batch, KeyedAppend, Level, Log, Record, TransId};

use crate::error::Error;
use crate::log::epochs::TIMELINE_AHEAD;
use crate::log::home::Home;

/// Records are copied in appends of about this size, unless a key keeps more of them together.
const BATCH_BYTES: usize = 1 << 20;

/// The difference between two numberings: one record with its id in the old log, and in the new one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shift(pub(crate) [TransId; 2]);

#[derive(Debug)]
pub(crate) struct Renumbered {
    log: Log,
    time: Arc<Replayed>,
    shift: Shift,
    /// The first record of the old log that it has, and the first one that it lacks.
    pub(crate) first: TransId,
    next: TransId,
}

/// A clock whose time is that of the record that is being copied.
#[derive(Debug)]
struct Replayed {
    clock: Clock,
    /// 0 for the present time.
    micros: AtomicU64,
}

impl Shift {
    /// Returns whether all records keep their ids.
    pub(crate) fn is_none(self) -> bool {
        self.0[0] == self.0[1]
    }

    /// Returns the new id of a record.
    pub(crate) fn apply(self, id: u64) -> u64 {
        let [old, new] = self.0;
        id.saturating_add(new.get()).saturating_sub(old.get())
    }
}

impl Renumbered {
    /// Makes the log in an empty directory. It begins with the record `first` of the old one.
    pub(crate) fn begin(
        home: &Home,
        clock: &Clock,
        shift: Shift,
        first: TransId,
    ) -> Result<Renumbered, Error> {
        let time = Arc::new(Replayed { clock: clock.clone(), micros: AtomicU64::new(0) });
        let log = home.new_writer(&Clock::custom(Arc::<Replayed>::clone(&time)))?;
        log.begin_at(TransId::new(shift.apply(first.get())).unwrap_or(TransId::FIRST))?;
        Ok(Renumbered { log, time, shift, first, next: first })
    }

    /// Like [`Renumbered::begin`], and puts earlier records before those of the old log. They have their new ids.
    pub(crate) fn after(
        earlier: impl Iterator<Item = Result<Record, Error>>,
        take_room: &dyn Fn(usize) -> Result<(), Error>,
        (home, clock): (&Home, &Clock),
        shift: Shift,
        first: TransId,
    ) -> Result<Renumbered, Error> {
        let changed = || Error::Later("the table has changed while its records were read".to_owned());
        let mut earlier = earlier.peekable();
        let oldest = earlier.peek().cloned().ok_or_else(changed)??;
        // Their timeline is older than any that they have had, so a Kafka client that has read them need not go back.
        let time = Arc::new(Replayed { clock: clock.clone(), micros: AtomicU64::new(0) });
        time.set(oldest.appended_at.and_then(|at| at.checked_sub(TIMELINE_AHEAD)));
        let writer = || home.new_writer(&Clock::custom(Arc::<Replayed>::clone(&time)));
        let (log, same) = (writer()?, Shift([first, first]));
        log.begin_at(oldest.id)?;
        let mut filled = Renumbered { log, time: Arc::clone(&time), shift: same, first, next: oldest.id };
        filled.copy(
            earlier.enumerate().map(|(place, record)| {
                record.and_then(|record| {
                    (record.id.get() == oldest.id.get() + place as u64).then_some(record).ok_or_else(changed)
                })
            }),
            &[],
            take_room,
        )?;
        if filled.next.get() != shift.apply(first.get()) {
            return Err(changed());
        }
        filled.log.close()?;
        time.set(None);
        Ok(Renumbered { log: writer()?, time: Arc::clone(&time), shift, first, next: first })
    }

    /// Returns whether it has records that the old log lacks.
    pub(crate) fn is_refilled(&self) -> bool {
        self.log.first_id().get() < self.shift.apply(self.first.get())
    }

    /// Copies the records that it lacks. `take_room` is asked before each append, with its size.
    pub(crate) fn catch_up(
        &mut self,
        old: &Log,
        take_room: &dyn Fn(usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let end = old.next_id();
        self.copy(old.scan(self.next..end).map(|record| Ok(record?)), &old.keyed_appends()?, take_room)
    }

    fn copy(
        &mut self,
        records: impl Iterator<Item = Result<Record, Error>>,
        keys: &[KeyedAppend],
        take_room: &dyn Fn(usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let key_at = |id: TransId| {
            keys.binary_search_by_key(&id, |append| append.first).ok().and_then(|at| keys.get(at))
        };
        let mut records = records.peekable();
        while let Some(first) = records.next().transpose()? {
            let (key, time, mut bytes) = (key_at(first.id), first.appended_at, first.bytes.len());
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
            take_room(bytes)?;
            self.append(&run, key)?;
        }
        Ok(())
    }

    fn append(&mut self, run: &[Record], key: Option<&KeyedAppend>) -> Result<(), Error> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
        self.time.set(first.appended_at);
        let batch =
            run.iter().fold(Batch::new().level(Level::Os), |batch, one| batch.push(one.type_no, &one.bytes));
        let batch = key.iter().fold(batch, |batch, append| batch.key(append.key));
        let appended = self.log.append_batch(&batch)?;
        assert_eq!(
            appended.first.map(TransId::get),
            Some(self.shift.apply(first.id.get())),
            "no id is skipped"
        );
        self.next = last.id.next();
        Ok(())
    }

    /// Gives it the consumers of the old log, and makes it durable. One that was further behind begins with its first record.
    pub(crate) fn finish(self, old: &Log) -> Result<(), Error> {
        for status in old.consumers()? {
            let role = match &status.name {
                name if is_sealer(old.reader(), name) => Role::Sealer,
                name if is_relay(old.reader(), name) => Role::Relay,
                _ => Role::Follower,
            };
            let next = TransId::after(status.position);
            // Its position is among the records from the table, which have kept their numbers.
            let next = if self.is_refilled() && role == Role::Follower && next <= self.first {
                next.max(self.log.first_id()).get().min(self.shift.apply(self.first.get()))
            } else {
                self.shift.apply(next.max(self.first).get())
            };
            open_consumer(self.log.reader(), &status.name, role)?
                .reset(TransId::new(next.saturating_sub(1)))?;
        }
        // The number of a record that is being erased must go to no other.
        if let Some(last) = old.finalized()?.filter(|last| *last >= self.first) {
            self.log.finalize(TransId::new(self.shift.apply(last.get())).unwrap_or(TransId::FIRST))?;
        }
        Ok(self.log.close()?)
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }
}

impl Replayed {
    /// `None` stands for the present time.
    fn set(&self, time: Option<SystemTime>) {
        let since = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        self.micros.store(u64::try_from(since.as_micros()).unwrap_or(0), Ordering::Relaxed);
    }
}

impl TimeSource for Replayed {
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
