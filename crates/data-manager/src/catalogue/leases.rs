//! `Leases`: which chunks are leased, until when, and which lease files are still to be written. Does no I/O.
//!
//! A *lease* is a named claim that *holds* chunks: their files stay on disk even if the chunks are deleted. Unlike a
//! pin, it survives a restart, because it has a file in each data directory with one of its chunks. It *ends* when it
//! expires, its owner releases it, or somebody *breaks* (revokes) it.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::data_chunk::ChunkId;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::{LEASE_CHUNKS_MAX, LEASED_CHUNKS_MAX, LEASES_MAX, Lease, LeaseRecord};
use crate::milliseconds::milliseconds;
use crate::on_disk::lease_document;
use crate::sorted::sorted;

/// The time between two attempts to remove a lease's file.
const END_RETRY: Duration = Duration::from_secs(30);

/// The result of a change of a lease. It is set after all data directories have reported.
pub(crate) type Outcome = Arc<OnceLock<std::result::Result<(), (ErrorKind, String)>>>;

/// A change of a lease that is in progress.
#[derive(Debug)]
pub(crate) struct LeaseChange {
    pub(crate) lease: Lease,
    pub(crate) outcome: Outcome,
}

/// A request to the publisher of one data directory, to write or remove a lease file.
#[derive(Debug, Clone)]
pub(crate) struct LeaseWork {
    pub(crate) name: Arc<str>,
    pub(crate) dir: u16,
    /// The new content of the lease's file. `None` removes the file.
    pub(crate) bytes: Option<Arc<[u8]>>,
}

/// The current time on the monotonic clock and on the wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    /// Monotonic time since the data manager was opened. While it is open, only this clock decides when a lease
    /// expires.
    pub(crate) now: Duration,
    /// Wall clock time as Unix time in milliseconds, to be stored for later runs.
    pub(crate) wall_ms: u64,
}

/// A lease that was found in a data directory at startup.
#[derive(Debug)]
pub(crate) struct LoadedLease {
    pub(crate) record: LeaseRecord,
    pub(crate) dir: u16,
    /// Why the lease file is unreadable, if it is. `record` then has only the name.
    pub(crate) damage: Option<String>,
}

/// All leases.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// All leases, by name.
    pub(super) known: BTreeMap<Arc<str>, LeaseEntry>,
    /// The names of the leases that hold each chunk. Unreadable leases are not included.
    by_chunk: HashMap<ChunkId, Vec<Arc<str>>>,
    /// The data directories with unreadable leases. Nothing is removed from them.
    blocked_dirs: HashSet<u16>,
    /// The writes and removals of files that the task loop has not started yet.
    work: VecDeque<LeaseWork>,
    /// The timestamp of the newest lease, as Unix time in milliseconds.
    last_taken_ms: u64,
}

#[derive(Debug)]
pub(super) struct LeaseEntry {
    pub(super) record: LeaseRecord,
    /// The data directories that have a file of the lease.
    pub(super) dirs: Vec<u16>,
    /// When the lease expires, on the monotonic clock.
    pub(super) ends_at: Duration,
    phase: Phase,
    /// Why the lease file is unreadable, if it is.
    pub(super) damage: Option<String>,
}

#[derive(Debug)]
enum Phase {
    Active,
    /// The lease file is being written, for the first time if `is_new`.
    Writing {
        pending: Pending,
        is_new: bool,
    },
    /// The lease file is being removed.
    Ending(Pending),
    /// Removing the lease file failed, and is retried at this time.
    EndRetry(Duration),
}

/// A change of a lease's files. No other change of the lease begins before all data directories have
/// reported.
#[derive(Debug)]
struct Pending {
    /// The number of data directories that have not reported yet.
    unreported_dirs: usize,
    failure: Option<(ErrorKind, String)>,
    outcome: Outcome,
}

impl Leases {
    // ---- startup ----

    /// Adds the leases in the data directories. A lease may be in several of them.
    pub(crate) fn load(&mut self, loaded: Vec<LoadedLease>, wall_ms: u64) {
        for LoadedLease { record, dir, damage } in loaded {
            self.last_taken_ms = self.last_taken_ms.max(record.taken_ms);
            if damage.is_some() {
                self.blocked_dirs.insert(dir);
            }
            let ends_at = if damage.is_some() { Duration::MAX } else { record.left(wall_ms) };
            let entry = match self.known.remove(&record.name) {
                None => LeaseEntry { record, dirs: vec![dir], ends_at, phase: Phase::Active, damage },
                // If a crash interrupted a change, the directories may disagree. The later expiry and the union of the
                // chunks apply.
                Some(mut merged) => {
                    self.unindex_chunks(&merged.record);
                    let all_chunks = merged.record.chunks.iter().chain(record.chunks.iter());
                    merged.record.chunks = sorted(all_chunks.copied()).into();
                    merged.record.expires_ms = merged.record.expires_ms.max(record.expires_ms);
                    merged.ends_at = merged.ends_at.max(ends_at);
                    merged.dirs.push(dir);
                    merged.damage = merged.damage.or(damage);
                    merged
                }
            };

            self.index_chunks(&entry.record);
            self.known.insert(Arc::clone(&entry.record.name), entry);
        }
    }

    // ---- queries ----

    /// Returns whether a lease protects the files of a chunk in a data directory.
    pub(crate) fn is_held(&self, id: &ChunkId, dir: u16) -> bool {
        self.by_chunk.contains_key(id) || self.blocked_dirs.contains(&dir)
    }

    /// Returns the names of the leases that hold a chunk.
    pub(crate) fn holding(&self, id: &ChunkId) -> Vec<String> {
        self.by_chunk.get(id).into_iter().flatten().map(ToString::to_string).collect()
    }

    // ---- API calls ----

    /// Takes a lease. It protects its chunks at once, but survives a restart only after its outcome is `Ok`.
    pub(crate) fn take(
        &mut self,
        name: &str,
        owner: &str,
        chunks: Vec<ChunkId>,
        dirs: Vec<u16>,
        lifetime: Duration,
        moment: Moment,
    ) -> Result<LeaseChange> {
        if self.known.contains_key(name) {
            let message =
                format!("a lease named {name} already exists: renew or break it, or use another name");
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        self.ensure_within_limits(chunks.len())?;

        // Two leases with the same name never get the same timestamp, even if the clock stands still.
        self.last_taken_ms = moment.wall_ms.max(self.last_taken_ms.saturating_add(1));
        let record = LeaseRecord {
            name: name.into(),
            owner: owner.to_string(),
            taken_ms: self.last_taken_ms,
            expires_ms: moment.wall_ms.saturating_add(milliseconds(lifetime)),
            lifetime_ms: milliseconds(lifetime),
            chunks: chunks.into(),
        };

        self.index_chunks(&record);
        let ends_at = moment.now.saturating_add(lifetime);
        let entry = LeaseEntry { record, dirs, ends_at, phase: Phase::Active, damage: None };
        self.known.insert(name.into(), entry);
        self.write(name, true)
    }

    /// Sets the remaining lifetime of a lease.
    pub(crate) fn renew(&mut self, lease: &Lease, lifetime: Duration, moment: Moment) -> Result<LeaseChange> {
        let entry = self.active_entry(lease)?;
        entry.record.expires_ms = moment.wall_ms.saturating_add(milliseconds(lifetime));
        entry.record.lifetime_ms = milliseconds(lifetime);
        // Until the file is written, the old expiry may still be in force, so the later of the two applies.
        entry.ends_at = moment.now.saturating_add(lifetime).max(entry.ends_at);
        self.write(&lease.name, false)
    }

    /// Releases a lease on behalf of its owner.
    pub(crate) fn release(&mut self, lease: &Lease) -> Result<LeaseChange> {
        self.active_entry(lease)?;
        self.end(&lease.name)
    }

    /// Revokes a lease, regardless of its owner.
    pub(crate) fn break_by_name(&mut self, name: &str) -> Result<LeaseChange> {
        match self.known.get(name).map(|entry| &entry.phase) {
            None | Some(Phase::Ending(_)) => Err(missing(name)),
            Some(Phase::Writing { .. }) => Err(busy(name)),
            Some(Phase::Active | Phase::EndRetry(_)) => self.end(name),
        }
    }

    // ---- the task loop ----

    /// Returns the next file to write or remove, for a call or for a lease that has expired.
    pub(crate) fn next_work(&mut self, now: Duration) -> Option<LeaseWork> {
        let is_due = |entry: &LeaseEntry| entry.due_at().is_some_and(|due_at| due_at <= now);
        let due_leases = self.known.iter().filter(|(_, entry)| is_due(entry));
        for name in due_leases.map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>() {
            // No caller waits for the outcome of an expiry.
            drop(self.end(&name));
        }
        self.work.pop_front()
    }

    /// Returns the time when [`Leases::next_work`] may have more work without a new call.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        self.known.values().filter_map(LeaseEntry::due_at).min()
    }

    // ---- task results ----

    /// Records the result of one data directory's write or removal. Returns the lease's name if the lease has now
    /// ended.
    pub(crate) fn record_result(
        &mut self,
        work: &LeaseWork,
        result: std::result::Result<(), (ErrorKind, String)>,
        now: Duration,
    ) -> Option<Arc<str>> {
        let entry = self.known.get_mut(&work.name)?;
        let (Phase::Writing { pending, .. } | Phase::Ending(pending)) = &mut entry.phase else { return None };
        pending.unreported_dirs -= 1;
        if let Err(failure) = result {
            pending.failure = Some(failure);
        }
        if pending.unreported_dirs > 0 {
            return None;
        }

        let outcome = match pending.failure.take() {
            Some(failure) => Err(failure),
            None => Ok(()),
        };
        let has_failed = outcome.is_err();
        // This fails only if the data manager was closed meanwhile, and the caller knows that.
        drop(pending.outcome.set(outcome));
        match (&entry.phase, has_failed) {
            // The caller gets an error, so the lease must not exist. Files that were written are removed.
            (Phase::Writing { is_new: true, .. }, true) => drop(self.end(&work.name)),
            // After a failed renewal, the file may have the old or the new expiry. The lease lasts until the later one.
            (Phase::Writing { .. }, _) => entry.phase = Phase::Active,
            (_, true) => entry.phase = Phase::EndRetry(now.saturating_add(END_RETRY)),
            (_, false) => return self.forget(&work.name),
        }
        None
    }

    /// Fails all pending changes, because the data manager is closed. A new lease must not exist after an error, so its
    /// files are removed again.
    pub(crate) fn close(&mut self) {
        for entry in self.known.values() {
            if let Phase::Writing { pending, .. } | Phase::Ending(pending) = &entry.phase {
                let closed = (ErrorKind::Closed, "the data manager was closed".to_string());
                drop(pending.outcome.set(Err(closed)));
            }
            if let Phase::Writing { is_new: true, .. } = entry.phase {
                let removal =
                    |dir: &u16| LeaseWork { name: Arc::clone(&entry.record.name), dir: *dir, bytes: None };
                self.work.extend(entry.dirs.iter().map(removal));
            }
        }
    }

    /// Returns the files that are still to be written or removed, in order.
    pub(crate) fn take_work(&mut self) -> impl Iterator<Item = LeaseWork> {
        self.work.drain(..)
    }

    // ---- helpers ----

    /// Returns the entry of exactly this lease, or an error if it has ended or is being changed.
    fn active_entry(&mut self, lease: &Lease) -> Result<&mut LeaseEntry> {
        let name = &lease.name;
        let entry = self.known.get_mut(name.as_str()).filter(|entry| entry.damage.is_none());
        let entry = entry.filter(|entry| entry.record.lease().taken == lease.taken);
        let entry = entry.ok_or_else(|| missing(name))?;
        match entry.phase {
            Phase::Active => Ok(entry),
            Phase::Writing { .. } => Err(busy(name)),
            Phase::Ending(_) | Phase::EndRetry(_) => Err(missing(name)),
        }
    }

    fn ensure_within_limits(&self, new_chunk_count: usize) -> Result<()> {
        let reject = |what: String| Err(Error::new(ErrorKind::Invalid, what));
        if !(1..=LEASE_CHUNKS_MAX).contains(&new_chunk_count) {
            return reject(format!(
                "a lease must have 1 to {LEASE_CHUNKS_MAX} chunks, not {new_chunk_count}"
            ));
        }
        if self.known.len() >= LEASES_MAX {
            return reject(format!("the limit of {LEASES_MAX} leases is reached"));
        }
        let chunk_count: usize = self.known.values().map(|entry| entry.record.chunks.len()).sum();
        if chunk_count + new_chunk_count > LEASED_CHUNKS_MAX {
            return reject(format!("all leases together may have at most {LEASED_CHUNKS_MAX} chunks"));
        }
        Ok(())
    }

    /// Begins to write the file of a lease, for the first time if `is_new`.
    fn write(&mut self, name: &str, is_new: bool) -> Result<LeaseChange> {
        let bytes = self.known.get(name).map(|entry| lease_document::encode(&entry.record).into());
        self.begin(name, bytes.as_ref(), |pending| Phase::Writing { pending, is_new })
    }

    /// Begins to remove the file of a lease.
    fn end(&mut self, name: &str) -> Result<LeaseChange> {
        self.begin(name, None, Phase::Ending)
    }

    /// Queues a write of `bytes`, or a removal if it is `None`, in each of the lease's data directories, and enters
    /// `phase`.
    fn begin(
        &mut self,
        name: &str,
        bytes: Option<&Arc<[u8]>>,
        phase: impl FnOnce(Pending) -> Phase,
    ) -> Result<LeaseChange> {
        let entry = self.known.get_mut(name).ok_or_else(|| missing(name))?;
        for dir in &entry.dirs {
            let name = Arc::clone(&entry.record.name);
            self.work.push_back(LeaseWork { name, dir: *dir, bytes: bytes.cloned() });
        }
        let outcome = Outcome::default();
        let unreported_dirs = entry.dirs.len();
        entry.phase = phase(Pending { unreported_dirs, failure: None, outcome: Arc::clone(&outcome) });
        Ok(LeaseChange { lease: entry.record.lease(), outcome })
    }

    fn forget(&mut self, name: &str) -> Option<Arc<str>> {
        let (name, entry) = self.known.remove_entry(name)?;
        self.unindex_chunks(&entry.record);
        if entry.damage.is_some() {
            let damaged = self.known.values().filter(|entry| entry.damage.is_some());
            self.blocked_dirs = damaged.flat_map(|entry| &entry.dirs).copied().collect();
        }
        Some(name)
    }

    fn index_chunks(&mut self, record: &LeaseRecord) {
        for id in record.chunks.iter() {
            self.by_chunk.entry(*id).or_default().push(Arc::clone(&record.name));
        }
    }

    fn unindex_chunks(&mut self, record: &LeaseRecord) {
        for id in record.chunks.iter() {
            if let Some(holders) = self.by_chunk.get_mut(id) {
                holders.retain(|holder| *holder != record.name);
                if holders.is_empty() {
                    self.by_chunk.remove(id);
                }
            }
        }
    }
}

impl LeaseEntry {
    /// Returns when the lease expires, or when the removal of its file is retried.
    fn due_at(&self) -> Option<Duration> {
        match self.phase {
            Phase::Active => Some(self.ends_at).filter(|time| *time < Duration::MAX),
            Phase::EndRetry(time) => Some(time),
            Phase::Writing { .. } | Phase::Ending(_) => None,
        }
    }
}

fn missing(name: &str) -> Error {
    let message = format!("there is no such lease named {name}: it has expired, or was released or broken");
    Error::new(ErrorKind::Missing, message)
}

fn busy(name: &str) -> Error {
    Error::new(ErrorKind::Conflict, format!("the lease {name} is being written: try again"))
}

#[cfg(test)]
#[path = "../../tests/unit/leases.rs"]
mod tests;
