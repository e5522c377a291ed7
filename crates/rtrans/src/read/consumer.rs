//! `Consumer`: a named reader that remembers its position, as in the `transid/` directory of the original
//! program.

use std::path::Path;
use std::time::Duration;

use host::{DirLock, Disk};

use super::beginnings;
use super::follow::Follow;
use super::positions::{self, ConsumerName, TRANSID};
use super::reader::Reader;
use super::record::Record;
use super::roles;
use crate::append::Ticket;
use crate::control::{Control, Position};
use crate::error::Error;
use crate::group_commit::{Entry, Queued};
use crate::ids::TransId;
use crate::ownership::locked;

/// The directory with the locks of consumers.
const LOCKS: &str = "transid.lock";

/// A batch ends after the record that reaches this size, even if more records were requested.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The position of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConsumerStatus {
    /// Its name.
    pub name: String,
    /// The last record that it has processed, or `None` if it has processed none.
    pub position: Option<TransId>,
    /// How many records it still has to process.
    pub lag: u64,
}

/// A named consumer. It sees each record at least once: after a crash it continues after the last position
/// that it committed.
///
/// A consumer from [`Log::consumer`](crate::Log::consumer) writes its positions with the group commits of the
/// log. One from [`Reader::consumer`], for a log that another process writes, has a file of its own and syncs
/// it by itself.
///
/// ```
/// use rtrans::{Log, Options, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// log.append(TypeNo(1), b"one")?;
/// let mut sealer = log.consumer("sealer")?;
/// for record in sealer.next_batch(100)? {
///     sealer.commit(record.id)?;
/// }
/// assert_eq!(log.consumers()?[0].lag, 0);
/// # Ok::<(), rtrans::Error>(())
/// ```
#[derive(Debug)]
pub struct Consumer {
    name: ConsumerName,
    reader: Reader,
    follow: Follow,
    /// The last record that it returned, and the timeline on which that record was read.
    returned: (u64, u64),
    position: Position,
    /// The earlier position, if the consumer was set back.
    set_back_from: Option<TransId>,
    /// There was no consumer of this name before.
    is_new: bool,
    /// Trims already wait for this consumer.
    is_noted: bool,
    /// The error of a failed write of a position to the file. The position may look as if it were written,
    /// and no later sync would report the failure.
    failure: Option<Error>,
    /// The last commit that perhaps no caller has waited for.
    last_commit: Option<Queued>,
    /// Held as long as the consumer exists. Afterwards another one may use the name.
    _lock: DirLock,
}

impl Reader {
    /// Opens the consumer of this name, in this process.
    ///
    /// # Errors
    /// [`Error::Locked`] while another consumer uses the name, in this process or in another one.
    /// [`Error::BadName`].
    pub fn consumer(&self, name: &str) -> Result<Consumer, Error> {
        let name = ConsumerName::new(name)?;
        let disk = self.segments.disk();
        let lock = lock(disk, &name)?;
        let synced = self.synced().and_then(|synced| synced.get(&name).copied());
        let is_durable = synced.is_some() && positions::read(disk, &name)? == synced;
        if self.commit().is_none() && !is_durable {
            positions::sync_all(disk)?;
        }
        self.refresh()?;
        let (mut position, was) = known(self, &name, is_durable)?;
        let last = self.segments.bounds().1.saturating_sub(1);
        if position.transid > last {
            // A backup was restored, or a power cut removed records. Other records may get their ids before
            // the consumer's next commit, so the position is corrected now.
            position =
                Position { transid: last, generation: position.generation.saturating_add(1), ..position };
            positions::write(disk, &name, position)?;
        }
        let is_new = position == Position::default() || position.is_removed;
        position.is_removed = false;
        let from = match TransId::new(position.transid) {
            Some(done) => done.next(),
            None if is_new => self.first_id(),
            // If a forced trim has passed its beginning since, its first read reports that.
            None => beginnings::read(disk, &name)?.min(self.first_id()),
        };
        let follow = self.follow(from);
        Ok(Consumer {
            is_new,
            is_noted: !is_new,
            name,
            reader: self.clone(),
            returned: (0, 0),
            follow,
            position,
            set_back_from: TransId::new(was).filter(|was| was.get() > position.transid),
            failure: None,
            last_commit: None,
            _lock: lock,
        })
    }

    /// Removes a consumer durably, even while another process writes the log. Trims no longer wait for it,
    /// and a later consumer of this name starts anew. Returns `false` if there was none.
    ///
    /// # Errors
    /// [`Error::Locked`] while the name is in use; [`Error::BadName`].
    pub fn remove_consumer(&self, name: &str) -> Result<bool, Error> {
        let (name, disk) = (ConsumerName::new(name)?, self.segments.disk());
        self.refresh()?;
        if !positions::all(disk, &self.state()?)?.contains_key(&name) {
            return Ok(false);
        }
        let _lock = lock(disk, &name)?;
        let (known, _) = known(self, &name, false)?;
        let generation = known.generation.saturating_add(1);
        positions::write(disk, &name, Position { generation, is_removed: true, ..known })?;
        roles::forget(disk, &name)?;
        Ok(true)
    }
}

impl Consumer {
    /// Returns its name.
    pub fn name(&self) -> &str {
        self.name.as_str()
    }

    /// Returns the last record that it has committed, or `None` if it has committed none.
    pub fn position(&self) -> Option<TransId> {
        TransId::new(self.position.transid)
    }

    /// Returns the earlier position, if the consumer was set back: records that it had processed were rolled
    /// back while it was closed, or an older backup was restored.
    pub fn set_back_from(&self) -> Option<TransId> {
        self.set_back_from
    }

    /// Returns true if there was no consumer of this name before. It starts with the first record that is left,
    /// unless [`Consumer::reset`] sets another position.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the next records: at most `max`, and at most some mebibytes of them. The result is empty if
    /// the consumer has seen all.
    ///
    /// Each call continues after the last record that was returned, committed or not. A consumer that was
    /// just opened starts after its position.
    ///
    /// # Errors
    /// Those of [`Follow::next_within`]. Each is returned once, and the next call continues after it.
    pub fn next_batch(&mut self, max: usize) -> Result<Vec<Record>, Error> {
        self.wait_batch(max, Duration::ZERO)
    }

    /// Like [`Consumer::next_batch`], but waits for the first record, for at most `timeout`.
    pub fn wait_batch(&mut self, max: usize, timeout: Duration) -> Result<Vec<Record>, Error> {
        if max == 0 {
            return Ok(Vec::new());
        }
        self.note();
        let first = self.follow.next_within(timeout);
        self.gather(max, first)
    }

    /// Like [`Consumer::next_batch`], but waits for the first record, as long as necessary and without a
    /// thread. If the future is dropped before it is ready, it has taken no records.
    ///
    /// # Errors
    /// Those of [`Consumer::next_batch`], and [`Error::Closed`] once the log is closed and all records were
    /// read. [`Error::Unsupported`] if another process writes the log, because that process cannot wake a
    /// future. Use [`Consumer::wait_batch`] in a thread there.
    #[cfg(feature = "async")]
    pub async fn batch(&mut self, max: usize) -> Result<Vec<Record>, Error> {
        use futures_core::Stream as _;
        if max == 0 {
            return Ok(Vec::new());
        }
        self.note();
        let follow = &mut self.follow;
        let first = std::future::poll_fn(|context| std::pin::Pin::new(&mut *follow).poll_next(context)).await;
        self.gather(max, first.unwrap_or(Err(Error::Closed)).map(Some))
    }

    /// Makes trims wait for this consumer, from its first read on.
    fn note(&mut self) {
        if !self.is_noted {
            let has_begun = self.follow.position() > Some(self.reader.first_id())
                || self.returned.0 > 0
                || self.position.transid > 0;
            // A failure does not keep the consumer from reading. Its next commit reports the cause.
            drop(if has_begun { self.set(self.position()) } else { self.begin() });
        }
    }

    /// Sets the position before the first record that is left, durably.
    fn begin(&mut self) -> Result<(), Error> {
        // This comes first, so that no crash leaves the position without its beginning.
        let first = self.note_beginning();
        let set = self.set(None);
        // Trims wait for the consumer only from now on, and one may have come in between.
        let is_same = self.reader.refresh().is_err() || self.reader.first_id() == first;
        let first = if is_same { first } else { self.note_beginning() };
        if set.is_ok() || !self.is_noted {
            self.follow = self.reader.follow(first);
        }
        set
    }

    /// Stores that the consumer begins at the first record that is left, and returns that record.
    fn note_beginning(&self) -> TransId {
        let first = self.reader.first_id();
        // Positions have to work on a full disk. Without the file, a restart before the first commit reports a trim
        // that took nothing from the consumer.
        drop(beginnings::write(self.reader.segments.disk(), &self.name, first));
        first
    }

    /// Returns the first record, and those after it that already exist.
    fn gather(&mut self, max: usize, first: Result<Option<Record>, Error>) -> Result<Vec<Record>, Error> {
        let mut records: Vec<Record> = Vec::new();
        let (mut bytes, mut next) = (0usize, first);
        loop {
            match next {
                Ok(Some(record)) => {
                    self.returned = (record.id.get(), self.follow.timeline());
                    bytes += record.bytes.len();
                    records.push(record);
                }
                Ok(None) => break,
                Err(error) if records.is_empty() => {
                    // The caller learns of the rollback here, so its next commits refer to the log after the
                    // rollback.
                    let left = self.follow.position().map_or(0, |next| next.get() - 1);
                    self.returned = (self.returned.0.min(left), self.follow.timeline());
                    return Err(error);
                }
                Err(error) => {
                    // The next call returns the error. These records come first, so that none is skipped.
                    self.follow.error = Some(error);
                    break;
                }
            }
            if records.len() >= max || bytes >= BATCH_BYTES_MAX {
                break;
            }
            next = self.follow.next_within(Duration::ZERO);
        }
        Ok(records)
    }

    /// Commits durably that all records up to this one were processed. If some of them were rolled back after
    /// they were read, only the others count, and the next batch reports the rollback.
    ///
    /// # Errors
    /// [`Error::BeyondEnd`] if the record does not exist yet. [`Error::Poisoned`] if a write or a sync
    /// failed, now or earlier; then the previous position may still be in effect. For a consumer of a
    /// [`Log`](crate::Log), the whole log is poisoned. If another process writes the log, only this consumer
    /// is: it can still read, and the next consumer of its name makes the position durable that it finds.
    pub fn commit(&mut self, id: TransId) -> Result<(), Error> {
        self.set(Some(id))
    }

    /// Sets the position durably, forward or back. The next batch starts after it. `None` is the position
    /// before the first record that is left.
    pub fn reset(&mut self, id: Option<TransId>) -> Result<(), Error> {
        self.returned = (0, 0);
        let Some(id) = id else { return self.begin() };
        self.set(Some(id))?;
        self.follow = self.reader.follow(id.next());
        Ok(())
    }

    /// Like [`Consumer::commit`], but does not wait. The next group commit writes the position, and dropping
    /// the consumer waits for it.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if another process writes the log, because there is no group commit here.
    pub fn commit_async(&mut self, id: TransId) -> Result<Ticket, Error> {
        let position = self.next_position(Some(id))?;
        let Some(commit) = self.reader.commit() else {
            return Err(Error::Unsupported {
                what: "a log that another process writes has no group commit to ride in",
                instead: "use `commit`",
            });
        };
        let controls = [Control::Position { name: self.name.clone(), position }];
        let queued = commit.put(Entry { controls: &controls, ..Entry::default() })?;
        self.position = position;
        self.last_commit = Some(queued.clone());
        Ok(Ticket::new(queued, commit))
    }

    /// Writes the position into the consumer's own file, whether or not this process writes the log.
    pub(crate) fn write_file(&mut self, id: Option<TransId>) -> Result<(), Error> {
        let position = self.next_position(id)?;
        self.put(position)?;
        self.position = position;
        Ok(())
    }

    /// Writes and syncs a position in the consumer's own file. The sync is the commit point.
    fn put(&mut self, position: Position) -> Result<(), Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let disk = self.reader.segments.disk();
        let written = positions::write(disk, &self.name, position).map_err(Error::poison);
        self.failure = written.as_ref().err().filter(|error| !error.is_harmless()).cloned();
        if let Some(mut synced) = self.reader.synced() {
            synced.remove(&self.name);
            synced.extend(written.is_ok().then(|| (self.name.clone(), position)));
        }
        written
    }

    fn set(&mut self, id: Option<TransId>) -> Result<(), Error> {
        let position = self.next_position(id)?;
        match self.reader.commit() {
            Some(commit) => {
                let controls = [Control::Position { name: self.name.clone(), position }];
                commit.put_and_wait(Entry { controls: &controls, ..Entry::default() })?;
            }
            None => self.put(position)?,
        }
        self.position = position;
        self.is_noted = true;
        Ok(())
    }

    fn next_position(&self, id: Option<TransId>) -> Result<Position, Error> {
        let transid = id.map_or(0, TransId::get);
        let generation = self.position.generation.saturating_add(1);
        if id > self.reader.last_seen() {
            // The record may still be in memory only, where no reader sees it.
            self.reader.refresh()?;
        }
        let timelines = self.reader.segments.timelines().get();
        // A record that this consumer did not return was read elsewhere. It is assumed to be on the present
        // timeline.
        let (returned, timeline) = self.returned;
        let timeline = if transid <= returned { timeline } else { timelines.current() };
        let position = Position { transid, generation, timeline, is_removed: false }.rebased(&timelines);
        // The last record counts even if it was trimmed in the meantime.
        let last = TransId::new(self.reader.segments.bounds().1.saturating_sub(1));
        match id.filter(|_| TransId::new(position.transid) > last) {
            Some(id) => Err(Error::BeyondEnd { id, last }),
            None => Ok(position),
        }
    }
}

impl Drop for Consumer {
    /// Waits for the last commit, because the next consumer of this name may be in another process and must
    /// find the position on disk.
    fn drop(&mut self) {
        if let (Some(queued), Some(commit)) = (&self.last_commit, self.reader.commit()) {
            // A caller that needs the outcome has the ticket.
            drop(commit.wait_for(queued));
        }
    }
}

/// Returns the durable position of a consumer, from the log or from its file, whichever is later. Also
/// returns the record that this position named when it was written, which may have been rolled back since.
fn known(reader: &Reader, name: &ConsumerName, is_durable: bool) -> Result<(Position, u64), Error> {
    let read = if is_durable { positions::read } else { positions::read_durably };
    let in_file = read(reader.segments.disk(), name)?;
    let later =
        reader.with_state(|state| positions::later(in_file, state.positions.get(name).copied(), state))?;
    let was = in_file.filter(|in_file| in_file.generation == later.generation);
    if later.is_removed {
        return Ok((Position { transid: 0, ..later }, 0));
    }
    Ok((later, was.map_or(later.transid, |was| was.transid)))
}

fn lock(disk: &Disk, name: &ConsumerName) -> Result<DirLock, Error> {
    disk.ensure_dir(Path::new(LOCKS))?;
    disk.lock(&Path::new(LOCKS).join(name.as_str()))
        .map_err(|error| locked(error, disk.root().join(TRANSID).join(name.as_str())))
}
