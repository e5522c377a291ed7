//! `Follower`: mirrors a store into a data manager, so that queries can read its chunks from local disk.
//!
//! In each *round*, the follower polls the store's manifests, requests the new chunks, and deletes the chunks that
//! they replace. A chunk is *live* until the store replaces or expires it, and *local* once it is downloaded. A
//! *continuous* follower runs forever. A *one-off* run ends when every chunk is local or *given up* (no longer waited
//! for).

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chunk_store::{Manifest, ManifestChain, Origin, missing_dir};
use data_manager::data_chunk::{BlockRange, ChunkId, hex_id};
use data_manager::event::{Event, Watch};
use data_manager::{ChunkRef, DataManagerImpl};
use tokio::time::{Instant, sleep};

use crate::block_overlap::{is_local, live_chunks_in, outermost, overlaps};
use crate::error::Error;
use crate::notice::{Lag, Listener, Notice, OverallProgress};
use crate::pause_tracker::PauseTracker;
use crate::retention_guard::{RetentionGuard, held_upto};
use crate::sealed_chunk::{dataset, descriptor, id_of, replaced_by};
use crate::verification::{PresenceChecker, verify_chunks_async};

/// How often the store is polled for new manifests. A chunk should be local within a second of being sealed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The limit of the exponential backoff while a bucket has no new chunks. Polling a directory is free, and does not
/// back off.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Once per this many polls, the follower checks whether the store's stream was removed and recreated.
const POLLS_PER_IDENTITY_CHECK: u64 = 16;

/// How long a finishing follower waits for the deletion of replaced chunks that are still in use.
const DELETION_TIMEOUT: Duration = Duration::from_secs(2);

/// After this many consecutive rounds in which no download can continue, a one-off run fails. The rounds take two
/// seconds, which gives the data manager time to notice freed disk space.
const ROUNDS_STUCK_MAX: u32 = 8;

/// The configuration of a [`Follower`].
#[derive(Clone, Debug)]
pub struct FollowerConfig {
    /// The URL of the store to follow.
    pub store: String,
    /// Only chunks that overlap these blocks are downloaded.
    pub blocks: BlockRange,
    /// A chunk is given up when the delay before its next download attempt reaches this time.
    pub retry_timeout: Duration,
    /// Whether to keep following the store, instead of ending when caught up. A continuous follower never gives a
    /// chunk up, and waits out a full disk or a store outage.
    pub is_continuous: bool,
}

/// Keeps a data manager in sync with the live chunks of a store.
#[derive(Debug)]
pub struct Follower<'a> {
    manager: &'a DataManagerImpl,
    config: FollowerConfig,
    /// The store's manifests. `None` before the store is opened, and while a blocking task uses them.
    chain: Option<ManifestChain>,
    watch: Watch,
    pause_tracker: PauseTracker,
    /// The number of consecutive rounds in which no download could continue.
    rounds_stuck: u32,
    /// The progress since the follower was created.
    overall: OverallProgress,
    /// The current time between two polls of the store.
    poll_interval: Duration,
    /// The number of the last manifest that was read.
    sequence: u64,
    /// The store's epoch at the last [`Follower::reconcile`].
    reconciled_epoch: Option<u64>,
    /// The number of polls so far.
    poll_count: u64,
    /// The chunks that are requested, but not downloaded yet.
    pending: HashMap<ChunkId, Manifest>,
    /// The chunks that were given up. The retention guard keeps their records in the log.
    given_up: HashMap<ChunkId, Manifest>,
    /// Local chunks that the store has replaced or dropped. Each serves readers until a live chunk that overlaps it
    /// is local. If the follower wants no such chunk, it is deleted at once.
    replaced: HashMap<ChunkId, BlockRange>,
    /// Chunks of the dataset that were local at the start, but are in no manifest, as after the store was restored
    /// from a backup. Each is deleted once a live chunk that overlaps it is local.
    orphans: HashMap<ChunkId, BlockRange>,
    /// The id of the last record in the manifests that were read.
    last_sealed_record: u64,
    /// The deleted chunks whose removal a one-off run waits for at its end.
    deleted: Vec<ChunkId>,
    /// Keeps records in the log until their chunks are local.
    retention_guard: Option<RetentionGuard>,
    presence_checker: PresenceChecker,
    /// Downloaded chunks whose files have since been deleted from outside. The next poll requests them again.
    lost_chunks: HashSet<ChunkId>,
    /// The last time at which no download was pending.
    caught_up_at: Instant,
    /// When the store last responded to a poll.
    last_response_at: Instant,
    /// Whether any poll of the store has succeeded.
    has_responded: bool,
}

/// The result of polling the store on a blocking thread.
struct PollResult {
    chain: ManifestChain,
    manifests: Result<Vec<Manifest>, chunk_store::Error>,
    /// Whether the store's stream was recreated. If so, `chain` is new, and `manifests` has all its manifests.
    is_recreated: bool,
}

impl<'a> Follower<'a> {
    /// Creates a follower. Pass `chain` if the store is already open. With a [`RetentionGuard`], the log keeps its
    /// records until their chunks are local.
    pub fn new(
        manager: &'a DataManagerImpl,
        config: FollowerConfig,
        chain: Option<ManifestChain>,
        retention_guard: Option<RetentionGuard>,
    ) -> Follower<'a> {
        let store = config.store.trim_end_matches('/').to_string();
        let now = Instant::now();
        Follower {
            manager,
            config: FollowerConfig { store, ..config },
            chain,
            watch: manager.watch(),
            pause_tracker: PauseTracker::default(),
            rounds_stuck: 0,
            overall: OverallProgress { bytes_all: Some(0), ..OverallProgress::default() },
            poll_interval: POLL_INTERVAL,
            sequence: 0,
            reconciled_epoch: None,
            poll_count: 0,
            pending: HashMap::new(),
            given_up: HashMap::new(),
            replaced: HashMap::new(),
            orphans: HashMap::new(),
            last_sealed_record: 0,
            deleted: Vec::new(),
            retention_guard,
            presence_checker: PresenceChecker::default(),
            lost_chunks: HashSet::new(),
            caught_up_at: now,
            last_response_at: now,
            has_responded: false,
        }
    }

    /// Downloads the sealed chunks, and returns how many were given up. If [`FollowerConfig::is_continuous`] is set,
    /// returns only on an error. Needs a Tokio runtime with timers.
    ///
    /// # Errors
    /// Those of the store, the data manager and the log, and [`Error::ListenerStopped`]. A follower that is not
    /// continuous also returns [`Error::Stuck`] if all disks are full or have failed.
    pub async fn run(&mut self, listener: &mut impl Listener) -> Result<usize, Error> {
        let started_at = Instant::now();
        if self.chain.is_none() {
            self.wait_for_dir(listener).await;
        }

        let mut is_first_round = true;
        loop {
            self.round(listener).await?;
            if self.config.is_continuous {
                self.presence_checker.start_if_due(self.manager)?;
            }

            let is_done = !self.config.is_continuous && self.pending.is_empty();
            if self.sequence == 0 && (is_first_round || is_done) {
                let store = &self.config.store;
                let suffix = if is_done { "" } else { ": waiting for chunks" };
                listener.notice(Notice::Note(format!("nothing is sealed in {store} yet{suffix}")));
            }
            is_first_round = false;
            if is_done {
                self.wait_for_deletions().await;
                return Ok(self.overall.chunks_given_up);
            }

            self.ensure_not_stuck()?;
            self.report_progress(started_at.elapsed(), listener);

            // Handle events until the next poll is due.
            let mut next_poll = std::pin::pin!(sleep(self.poll_interval));
            loop {
                tokio::select! {
                    () = &mut next_poll => break,
                    lost_chunks = self.presence_checker.wait_for_lost(self.manager) => self.lost_chunks.extend(lost_chunks),
                    event = self.watch.next() => self.handle_event(event.ok_or(Error::Closed)?, listener)?,
                }
                if !self.config.is_continuous && self.pending.is_empty() {
                    break;
                }
            }
        }
    }

    /// Polls the store once, requests the missing chunks, and deletes the replaced ones that are no longer needed.
    /// Returns the chunks that are not downloaded yet. [`Follower::run`] calls this in a loop.
    ///
    /// # Errors
    /// Those of [`Follower::run`].
    pub async fn round(&mut self, listener: &mut impl Listener) -> Result<Vec<ChunkId>, Error> {
        self.poll_store(listener).await?;
        self.collect_arrivals(listener)?;
        self.remove_replaced();
        self.remove_orphans(listener);
        self.release_log_records(listener).await?;
        listener.lag(self.lag());
        Ok(self.pending.keys().copied().collect())
    }

    /// Waits up to `DELETION_TIMEOUT` until the files of the deleted chunks are removed. A reader can keep the files
    /// on disk for longer. The chunk is then hidden, and query engines skip it.
    async fn wait_for_deletions(&mut self) {
        let deleted = async {
            for id in self.deleted.drain(..) {
                // The chunk stays hidden, whatever happens to its files.
                let _stays_hidden = self.manager.gone(id).await;
            }
        };
        let _timed_out = tokio::time::timeout(DELETION_TIMEOUT, deleted).await;
    }

    fn lag(&mut self) -> Lag {
        let now = Instant::now();
        if self.pending.is_empty() {
            self.caught_up_at = now;
        }
        let records = |manifest: &Manifest| manifest.last_transid.saturating_sub(manifest.first_transid) + 1;
        Lag {
            records: self.pending.values().map(records).sum(),
            duration: now - self.caught_up_at,
            since_last_response: now - self.last_response_at,
        }
    }

    /// If the store is a directory, waits until it exists.
    async fn wait_for_dir(&self, listener: &mut impl Listener) {
        let Some(dir) = missing_dir(&self.config.store) else { return };
        let dir = dir.display();
        listener.notice(Notice::Note(format!("there is no directory {dir} yet: waiting for it")));
        while missing_dir(&self.config.store).is_some() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if no download could continue for several rounds. A continuous follower waits for disk space instead.
    fn ensure_not_stuck(&mut self) -> Result<(), Error> {
        let stuck = self.pause_tracker.stuck(self.manager);
        self.rounds_stuck = if stuck.is_some() { self.rounds_stuck.saturating_add(1) } else { 0 };
        match stuck {
            Some(stuck) if self.rounds_stuck >= ROUNDS_STUCK_MAX && !self.config.is_continuous => {
                Err(Error::Stuck { stuck, chunks_left: self.pending.len() })
            }
            _ => Ok(()),
        }
    }

    fn report_progress(&mut self, elapsed: Duration, listener: &mut impl Listener) {
        self.pause_tracker.report_source_backoffs(self.manager, listener);
        if self.pending.is_empty() {
            return;
        }
        let in_flight = self.manager.progress();
        let requested = in_flight.iter().filter(|chunk| self.pending.contains_key(&chunk.id));
        let bytes_staged: u64 = requested.map(|chunk| chunk.bytes_done).sum();
        let overall = OverallProgress {
            bytes_done: self.overall.bytes_done.saturating_add(bytes_staged),
            bytes_fetched: self.manager.totals().fetched_bytes,
            ..self.overall
        };
        listener.progress(elapsed, &overall, &in_flight);
    }

    /// Reads the new manifests, and requests their chunks. The store is read on a blocking thread, because it may be
    /// slow.
    async fn poll_store(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let chain = self.chain.take();
        let store = self.config.store.clone();
        // The manifests of lost chunks were already read, so finding them again needs a read from the start.
        let sequence = if self.lost_chunks.is_empty() { self.sequence } else { 0 };
        let is_first_read = !self.has_responded;
        self.poll_count += 1;
        let checks_identity = self.poll_count.is_multiple_of(POLLS_PER_IDENTITY_CHECK);

        let task = chunk_store::spawn_store_work(move || {
            let mut chain = match chain {
                Some(chain) => chain,
                None => ManifestChain::open(&store)?,
            };
            if checks_identity && let Some(new_chain) = reopen_if_recreated(&mut chain) {
                let manifests = Ok(new_chain.manifests().to_vec());
                return Ok(PollResult { chain: new_chain, manifests, is_recreated: true });
            }
            let completeness_check = if is_first_read {
                chain.refresh().and_then(|()| Origin::ensure_all_manifests(&mut chain))
            } else {
                Ok(())
            };
            let manifests = completeness_check.and_then(|()| chain.next_after(sequence));
            Ok::<_, chunk_store::Error>(PollResult { chain, manifests, is_recreated: false })
        });
        let PollResult { chain, manifests, is_recreated } =
            task.await.map_err(|error| store_task_error(&error))??;
        self.chain = Some(chain);

        if is_recreated {
            self.sequence = 0;
            self.last_sealed_record = 0;
            self.reconciled_epoch = None;
        }

        match manifests {
            Ok(manifests) => {
                self.last_response_at = Instant::now();
                self.has_responded = true;
                let lost_chunks = std::mem::take(&mut self.lost_chunks);
                let is_needed = |manifest: &Manifest| {
                    manifest.sequence > self.sequence
                        || id_of(&manifest.chunk).is_some_and(|id| lost_chunks.contains(&id))
                };
                let manifests: Vec<Manifest> = manifests.into_iter().filter(is_needed).collect();

                let is_directory = self.config.store.starts_with("file:");
                let backs_off = manifests.is_empty() && !is_directory;
                self.poll_interval =
                    if backs_off { (self.poll_interval * 2).min(POLL_INTERVAL_MAX) } else { POLL_INTERVAL };

                // Verify the chunks that are already local, because the log may drop records that these chunks have.
                let ids = manifests.iter().filter_map(|manifest| id_of(&manifest.chunk)).collect();
                verify_chunks_async(self.manager, ids).await?;
                self.request_chunks(manifests).and_then(|()| self.reconcile())
            }
            Err(error) => self.tolerate_transient(error.into(), listener),
        }
    }

    /// Reports and ignores a transient store error if the follower is continuous. Returns every other error.
    fn tolerate_transient(&self, error: Error, listener: &mut impl Listener) -> Result<(), Error> {
        match error {
            Error::Store(chunk_store::Error::Store { what, is_transient: true })
                if self.config.is_continuous =>
            {
                let what = format!("the store does not respond, retrying: {what}");
                listener.notice(Notice::Note(what));
                Ok(())
            }
            error => Err(error),
        }
    }

    /// Requests the live chunks among these manifests from the data manager, and records the chunks that they replace.
    fn request_chunks(&mut self, manifests: Vec<Manifest>) -> Result<(), Error> {
        if let Some(first_manifest) = manifests.first().filter(|_| self.sequence == 0) {
            let dataset = dataset(&first_manifest.dataset)?;
            let local_chunks =
                self.manager.statuses().into_iter().filter(|status| status.dataset_id == dataset);
            self.orphans = local_chunks.map(|status| (status.id, status.block_range)).collect();
        }

        for manifest in manifests {
            self.sequence = self.sequence.max(manifest.sequence);
            self.last_sealed_record = self.last_sealed_record.max(manifest.last_transid);
            self.manager.note_dataset(&manifest.dataset);
            // This applies even if the new chunk is itself replaced: the follower may have missed several compactions.
            for replaced_id in replaced_by(&manifest) {
                self.note_replaced(replaced_id);
            }

            let Some(id) = id_of(&manifest.chunk) else { continue };
            self.orphans.remove(&id);
            let is_live = self.chain.as_ref().is_some_and(|chain| chain.is_live(&manifest));
            if !(is_live && overlaps(&manifest, &self.config.blocks)) {
                continue;
            }
            self.replaced.remove(&id);
            self.manager.download_chunk(descriptor(&self.config.store, &manifest)?)?;
            self.overall.chunks_all += 1;
            self.overall.bytes_all =
                self.overall.bytes_all.map(|bytes| bytes.saturating_add(manifest.bytes()));
            self.pending.insert(id, manifest);
        }
        Ok(())
    }

    /// Compares the local chunks with the store's live chunks, once per epoch. New manifests alone are not enough:
    /// they do not name expired chunks, and a chunk may have been created and deleted between two polls.
    ///
    /// Skips a store that has neither epochs nor schema inference (its manifests have version 1), because its dataset
    /// may also have local chunks from other sources.
    fn reconcile(&mut self) -> Result<(), Error> {
        let Some(chain) = &self.chain else { return Ok(()) };
        let Some(last_manifest) = chain.last() else { return Ok(()) };
        if self.reconciled_epoch == Some(chain.epoch()) || (chain.epoch() == 0 && last_manifest.version == 1)
        {
            return Ok(());
        }

        let dataset = dataset(&last_manifest.dataset)?;
        let live = chain.live();
        // If a pin (a type override) is rolled back, the chunks that its rewrite replaced become live again.
        let is_revived = |id: ChunkId| {
            self.replaced.contains_key(&id)
                || (self.manager.status(id).is_none() && !self.given_up.contains_key(&id))
        };
        let revived = live.iter().filter(|chunk| {
            id_of(&chunk.chunk).is_some_and(|id| !self.pending.contains_key(&id) && is_revived(id))
        });
        let revived: Vec<Manifest> = revived.map(|chunk| Manifest::clone(chunk)).collect();

        let live: HashSet<ChunkId> = live.into_iter().filter_map(|chunk| id_of(&chunk.chunk)).collect();
        self.reconciled_epoch = Some(chain.epoch());
        self.orphans.clear();
        for status in self.manager.statuses() {
            if status.dataset_id == dataset && !live.contains(&status.id) {
                self.note_replaced(status.id);
            }
        }
        self.request_chunks(revived)
    }

    /// Stops waiting for a replaced chunk, and leaves the deletion of its local copy to [`Follower::remove_replaced`].
    fn note_replaced(&mut self, id: ChunkId) {
        if let Some(manifest) = self.pending.remove(&id).or_else(|| self.given_up.remove(&id)) {
            self.overall.chunks_all -= 1;
            self.overall.bytes_all =
                self.overall.bytes_all.map(|bytes| bytes.saturating_sub(manifest.bytes()));
            self.overall.chunks_given_up = self.given_up.len();
        }
        if let Some(status) = self.manager.status(id) {
            self.replaced.insert(id, status.block_range);
        }
    }

    /// Deletes the replaced chunks that readers no longer need. A replaced chunk stays while all of this is true:
    ///
    /// - It is downloaded, and no other downloaded, replaced chunk contains it.
    /// - The follower wants at least one live chunk that overlaps it, and none of those is local yet.
    fn remove_replaced(&mut self) {
        let Some(chain) = &self.chain else { return };
        let manager = self.manager;
        let ready_chunks =
            self.replaced.keys().filter_map(|id| Some((manager.get_chunk(*id)?.block_range(), *id)));
        let outermost_ids = outermost(ready_chunks.collect());
        let is_wanted = |live: &&Manifest| overlaps(live, &self.config.blocks);
        let is_obsolete = |id: &ChunkId, blocks: &mut BlockRange| {
            let mut live_chunks = live_chunks_in(chain, blocks).filter(is_wanted).peekable();
            !outermost_ids.contains(id)
                || live_chunks.peek().is_none()
                || live_chunks.any(|live| is_local(manager, live))
        };
        for (id, _) in self.replaced.extract_if(is_obsolete) {
            manager.delete_chunk(id);
            if !self.config.is_continuous {
                self.deleted.push(id);
            }
        }
    }

    /// Deletes the orphans that overlap a local live chunk, because readers would get those blocks twice.
    fn remove_orphans(&mut self, listener: &mut impl Listener) {
        let Some(chain) = &self.chain else { return };
        let manager = self.manager;
        let is_superseded = |_: &ChunkId, blocks: &mut BlockRange| {
            live_chunks_in(chain, blocks).any(|live| is_local(manager, live))
        };
        for (id, _) in self.orphans.extract_if(is_superseded) {
            let what = format!("chunk {} is removed: the store has other chunks for its blocks", hex_id(&id));
            listener.notice(Notice::Note(what));
            manager.delete_chunk(id);
            if !self.config.is_continuous {
                self.deleted.push(id);
            }
        }
    }

    /// Lets the log drop the records whose chunks are local. This runs once per round and not per chunk, because it
    /// scans all pending chunks, and calls fsync.
    async fn release_log_records(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let missing_chunks = self.pending.values().chain(self.given_up.values());
        let last_releasable =
            held_upto(self.last_sealed_record, missing_chunks.map(|manifest| manifest.first_transid));
        let Some(mut retention_guard) =
            self.retention_guard.take_if(|retention_guard| retention_guard.is_behind(last_releasable))
        else {
            return Ok(());
        };

        // The guard and the chain move to a blocking thread, which hands them back.
        let mut chain = self.chain.take();
        let released = chunk_store::spawn_store_work(move || {
            let released = match &mut chain {
                Some(chain) => retention_guard.release(chain, last_releasable),
                None => Ok(()),
            };
            (retention_guard, chain, released)
        });
        let (retention_guard, chain, released) = released.await.map_err(|error| store_task_error(&error))?;
        self.retention_guard = Some(retention_guard);
        self.chain = chain;
        released.or_else(|error| self.tolerate_transient(error, listener))
    }

    fn handle_event(&mut self, event: Event, listener: &mut impl Listener) -> Result<(), Error> {
        match event {
            Event::Ready(id) => self.handle_arrival(id, listener),
            Event::Failed { id, reason, next_try } if self.pending.contains_key(&id) => {
                let is_exhausted = next_try.is_none_or(|next_try| next_try >= self.config.retry_timeout);
                if is_exhausted {
                    let id = hex_id(&id);
                    listener.notice(Notice::Note(format!("chunk {id} could not be downloaded: {reason}")));
                }
                if is_exhausted && !self.config.is_continuous {
                    self.given_up.extend(self.pending.remove_entry(&id));
                    self.overall.chunks_given_up = self.given_up.len();
                }
                Ok(())
            }
            Event::Lagged(_) => {
                self.pause_tracker.refresh(self.manager);
                self.collect_arrivals(listener)
            }
            event => {
                self.pause_tracker.handle_event(event, listener);
                Ok(())
            }
        }
    }

    /// Handles the pending chunks that have become ready without a received event, in manifest order.
    fn collect_arrivals(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let arrivals = self.pending.iter().filter(|(id, _)| self.manager.get_chunk(**id).is_some());
        let mut arrivals: Vec<(u64, ChunkId)> =
            arrivals.map(|(id, manifest)| (manifest.sequence, *id)).collect();
        arrivals.sort_unstable();
        arrivals.into_iter().try_for_each(|(_, id)| self.handle_arrival(id, listener))
    }

    /// Reports a downloaded chunk, and deletes the chunks that it replaces.
    fn handle_arrival(&mut self, id: ChunkId, listener: &mut impl Listener) -> Result<(), Error> {
        let Some(pin): Option<ChunkRef> = self.manager.get_chunk(id) else { return Ok(()) };
        let Some(manifest) = self.pending.remove(&id) else { return Ok(()) };
        self.overall.chunks_ready += 1;
        self.overall.bytes_done = self.overall.bytes_done.saturating_add(manifest.bytes());
        if !manifest.replaces.is_empty() {
            self.remove_replaced();
        }
        listener.arrived(&manifest, &pin)
    }
}

/// Returns the new manifest chain if the store's stream was removed and recreated under the same name. An empty store
/// does not count, because it may only be unmounted. Errors are left to the next read.
fn reopen_if_recreated(chain: &mut ManifestChain) -> Option<ManifestChain> {
    let is_recreated = chain.last()?.version > 1 && !chain.is_intact().ok()?;
    let mut new_chain = is_recreated.then(|| ManifestChain::of(chain.store()))?;
    new_chain.refresh().and_then(|()| Origin::ensure_all_manifests(&mut new_chain)).ok()?;
    new_chain.last().is_some().then_some(new_chain)
}

/// Converts the panic of a blocking store task into an error.
fn store_task_error(error: &tokio::task::JoinError) -> chunk_store::Error {
    chunk_store::Error::Store { what: format!("reading the store: {error}"), is_transient: false }
}
