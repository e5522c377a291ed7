//! `Follower`: keeps a hold equal to what is sealed into a store. New chunks are fetched as they are sealed,
//! and those that they replace are removed.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chunk_store::{Manifest, ManifestChain, Origin, missing_dir};
use data_manager::data_chunk::{BlockRange, ChunkId, hex_id};
use data_manager::event::{Event, Watch};
use data_manager::{ChunkRef, Hold};
use tokio::time::{Instant, sleep};

use crate::covers::{covers, is_here, outermost, overlaps};
use crate::error::Error;
use crate::hot_copy::{HotCopy, held_upto};
use crate::notice::{Lag, Listener, Notice, Overall};
use crate::obstacles::Obstacles;
use crate::sealed_chunk::{dataset, descriptor, id_of, replaced_by};
use crate::soundness::{Lookout, look_in_task};

/// How often a store is asked for new manifests. A chunk should be here a second after it was sealed.
const ASK_PAUSE: Duration = Duration::from_millis(250);

/// The longest pause between two requests, while nothing new is sealed into a store whose requests cost
/// money.
const ASK_PAUSE_MAX: Duration = Duration::from_secs(5);

/// After this many requests, the follower checks that the store of a stream is still the same.
const INTACT_EVERY: u64 = 16;

/// How long the end waits for a replaced chunk that is still in use.
const KEPT_TIME_MAX: Duration = Duration::from_secs(2);

/// How many rounds may pass in which no download can continue. These are two seconds, because the hold needs
/// a moment to notice new room.
const ROUNDS_STUCK_MAX: u32 = 8;

/// What to follow, and how.
#[derive(Clone, Debug)]
pub struct Following {
    /// The URL that chunks are sealed to.
    pub store: String,
    /// The blocks that are wanted.
    pub blocks: BlockRange,
    /// How long to wait for a failing source before its chunk is given up.
    pub patience: Duration,
    /// Whether to continue with what is sealed later. If so, nothing is given up, and the follower waits for
    /// room, for the store and for its directory.
    pub is_endless: bool,
}

/// A hold that follows a store.
#[derive(Debug)]
pub struct Follower<'a> {
    hold: &'a Hold,
    following: Following,
    /// The store. `None` before it is opened.
    chain: Option<ManifestChain>,
    watch: Watch,
    obstacles: Obstacles,
    /// For how many rounds no download could continue.
    rounds_stuck: u32,
    /// The progress since it began.
    overall: Overall,
    /// The current pause between two requests to the store.
    pause: Duration,
    /// The number of the last manifest that was read.
    sequence: u64,
    /// The epoch in which the hold was last compared with the live chunks.
    compared_in: Option<u64>,
    /// How often the store was asked.
    asked: u64,
    /// Chunks that have not arrived yet.
    waiting: HashMap<ChunkId, Manifest>,
    /// The chunks that were given up. For this hold, their records are only in the log.
    given_up: HashMap<ChunkId, Manifest>,
    /// Chunks of the hold that the store has replaced, or has dropped. Each is removed when a live chunk with some of its
    /// blocks is here, or at once if none is wanted.
    replaced: HashMap<ChunkId, BlockRange>,
    /// Chunks of the dataset that the hold had at the start, and that no manifest names: the store may have been
    /// restored from a backup. Each is removed when a live chunk with some of its blocks is here.
    strangers: HashMap<ChunkId, BlockRange>,
    /// The last record of the manifests that were read.
    sealed: u64,
    /// The chunks that were removed because others replaced them.
    gone: Vec<ChunkId>,
    /// Makes the log keep records until their chunks are here.
    hot_copy: Option<HotCopy>,
    lookout: Lookout,
    /// Chunks that somebody has removed by hand after they had arrived.
    lost: HashSet<ChunkId>,
    /// When nothing was missing last, and when the store last answered.
    whole_at: Instant,
    answered_at: Instant,
    has_answered: bool,
}

impl<'a> Follower<'a> {
    /// Returns a follower for a store, which may be open already. With a `HotCopy`, the log keeps its records
    /// until their chunks are here.
    pub fn new(
        hold: &'a Hold,
        following: Following,
        chain: Option<ManifestChain>,
        hot_copy: Option<HotCopy>,
    ) -> Follower<'a> {
        let store = following.store.trim_end_matches('/').to_string();
        let now = Instant::now();
        Follower {
            hold,
            following: Following { store, ..following },
            chain,
            watch: hold.watch(),
            obstacles: Obstacles::default(),
            rounds_stuck: 0,
            overall: Overall { bytes_all: Some(0), ..Overall::default() },
            pause: ASK_PAUSE,
            sequence: 0,
            compared_in: None,
            asked: 0,
            waiting: HashMap::new(),
            given_up: HashMap::new(),
            replaced: HashMap::new(),
            strangers: HashMap::new(),
            sealed: 0,
            gone: Vec::new(),
            hot_copy,
            lookout: Lookout::default(),
            lost: HashSet::new(),
            whole_at: now,
            answered_at: now,
            has_answered: false,
        }
    }

    /// Fetches what is sealed, and returns how many chunks were given up. Never ends if
    /// [`Following::is_endless`] is set. Needs a tokio runtime with time.
    ///
    /// # Errors
    /// Those of the store, the hold and the log, [`Error::Unheard`], and [`Error::Stuck`] if there is no room
    /// and the follower is not endless.
    pub async fn run(&mut self, listener: &mut impl Listener) -> Result<usize, Error> {
        let began = Instant::now();
        if self.chain.is_none() {
            self.wait_for_dir(listener).await;
        }
        let mut is_first = true;
        loop {
            self.round(listener).await?;
            if self.following.is_endless {
                self.lookout.begin(self.hold)?;
            }
            let is_done = !self.following.is_endless && self.waiting.is_empty();
            if self.sequence == 0 && (is_first || is_done) {
                let store = &self.following.store;
                let end = if is_done { "" } else { ": waiting for chunks" };
                listener.notice(Notice::Note(format!("nothing is sealed in {store} yet{end}")));
            }
            is_first = false;
            if is_done {
                self.see_replaced_off().await;
                return Ok(self.overall.chunks_given_up);
            }
            self.end_without_room()?;
            self.tell_progress(began.elapsed(), listener);
            let mut paused = std::pin::pin!(sleep(self.pause));
            loop {
                tokio::select! {
                    () = &mut paused => break,
                    lost = self.lookout.lost(self.hold) => self.lost.extend(lost),
                    event = self.watch.next() => self.hear(event.ok_or(Error::Closed)?, listener)?,
                }
                if !self.following.is_endless && self.waiting.is_empty() {
                    break;
                }
            }
        }
    }

    /// Reads the store once, requests the chunks that are missing, and removes the replaced ones that are no longer
    /// needed. Returns the chunks that have not arrived yet. [`Follower::run`] repeats this.
    ///
    /// # Errors
    /// Those of [`Follower::run`].
    pub async fn round(&mut self, listener: &mut impl Listener) -> Result<Vec<ChunkId>, Error> {
        self.read_on(listener).await?;
        self.see_who_arrived(listener)?;
        self.remove_replaced();
        self.remove_strangers(listener);
        self.let_go(listener).await?;
        listener.lag(self.lag());
        Ok(self.waiting.keys().copied().collect())
    }

    /// Waits until nobody reads the replaced chunks any more, but not for long. If a lease or a pin keeps
    /// one, it stays hidden, and engines skip it.
    async fn see_replaced_off(&mut self) {
        let gone = async {
            for id in self.gone.drain(..) {
                // The chunk stays hidden, whatever happens to its files.
                let _stays_hidden = self.hold.gone(id).await;
            }
        };
        let _kept_by_somebody = tokio::time::timeout(KEPT_TIME_MAX, gone).await;
    }

    fn lag(&mut self) -> Lag {
        let now = Instant::now();
        if self.waiting.is_empty() {
            self.whole_at = now;
        }
        let records = |manifest: &Manifest| manifest.last_transid.saturating_sub(manifest.first_transid) + 1;
        Lag {
            records: self.waiting.values().map(records).sum(),
            lasts: now - self.whole_at,
            answered_ago: now - self.answered_at,
        }
    }

    async fn wait_for_dir(&self, listener: &mut impl Listener) {
        let Some(dir) = missing_dir(&self.following.store) else { return };
        let dir = dir.display();
        listener.notice(Notice::Note(format!("there is no directory {dir} yet: waiting for it")));
        while missing_dir(&self.following.store).is_some() {
            sleep(ASK_PAUSE).await;
        }
    }

    /// Fails if no download can continue. An endless follower continues, because somebody may make room.
    fn end_without_room(&mut self) -> Result<(), Error> {
        let stuck = self.obstacles.stuck(self.hold);
        self.rounds_stuck = if stuck.is_some() { self.rounds_stuck.saturating_add(1) } else { 0 };
        match stuck {
            Some(stuck) if self.rounds_stuck >= ROUNDS_STUCK_MAX && !self.following.is_endless => {
                Err(Error::Stuck { stuck, chunks_left: self.waiting.len() })
            }
            _ => Ok(()),
        }
    }

    fn tell_progress(&mut self, elapsed: Duration, listener: &mut impl Listener) {
        self.obstacles.tell_which_sources_rest(self.hold, listener);
        if self.waiting.is_empty() {
            return;
        }
        let in_flight = self.hold.progress();
        let mine = in_flight.iter().filter(|chunk| self.waiting.contains_key(&chunk.id));
        let bytes_staged: u64 = mine.map(|chunk| chunk.bytes_done).sum();
        let overall = Overall {
            bytes_done: self.overall.bytes_done.saturating_add(bytes_staged),
            bytes_fetched: self.hold.totals().fetched_bytes,
            ..self.overall
        };
        listener.progress(elapsed, &overall, &in_flight);
    }

    /// Requests the chunks that were sealed since the last time. The store is read in a thread of its own,
    /// because it may be slow.
    async fn read_on(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let chain = self.chain.take();
        let store = self.following.store.clone();
        // The manifests of lost chunks were read before, so all manifests are read again.
        let sequence = if self.lost.is_empty() { self.sequence } else { 0 };
        let is_first = !self.has_answered;
        self.asked += 1;
        let is_in_doubt = self.asked.is_multiple_of(INTACT_EVERY);
        let asked = chunk_store::spawn_store_work(move || {
            let mut chain = chain.map_or_else(|| ManifestChain::open(&store), Ok)?;
            if is_in_doubt && let Some(newer) = made_again(&mut chain) {
                let all = newer.manifests().to_vec();
                return Ok((newer, Ok(all), true));
            }
            let checked = if is_first {
                chain.refresh().and_then(|()| Origin::expect_all_manifests(&mut chain))
            } else {
                Ok(())
            };
            let read = checked.and_then(|()| chain.next_after(sequence));
            Ok::<_, chunk_store::Error>((chain, read, false))
        });
        let (chain, read, is_anew) = asked.await.map_err(|error| unread(&error))??;
        self.chain = Some(chain);
        if is_anew {
            self.sequence = 0;
            self.sealed = 0;
            self.compared_in = None;
        }
        match read {
            Ok(manifests) => {
                self.answered_at = Instant::now();
                self.has_answered = true;
                let lost = std::mem::take(&mut self.lost);
                let is_asked = |manifest: &Manifest| {
                    manifest.sequence > self.sequence
                        || id_of(&manifest.chunk).is_some_and(|id| lost.contains(&id))
                };
                let manifests: Vec<Manifest> = manifests.into_iter().filter(is_asked).collect();
                let is_free = self.following.store.starts_with("file:");
                let is_quiet = manifests.is_empty() && !is_free;
                self.pause = if is_quiet { (self.pause * 2).min(ASK_PAUSE_MAX) } else { ASK_PAUSE };
                // The log may remove records only if their chunks are really here, so these are checked.
                let ids = manifests.iter().filter_map(|manifest| id_of(&manifest.chunk)).collect();
                look_in_task(self.hold, ids).await?;
                self.want(manifests).and_then(|()| self.compare())
            }
            Err(error) => self.bear(error.into(), listener),
        }
    }

    /// An endless follower asks a store again that did not answer. Every other error ends the follower.
    fn bear(&self, error: Error, listener: &mut impl Listener) -> Result<(), Error> {
        match error {
            Error::Store(chunk_store::Error::Store { what, is_transient: true })
                if self.following.is_endless =>
            {
                let what = format!("the store does not respond, retrying: {what}");
                listener.notice(Notice::Note(what));
                Ok(())
            }
            error => Err(error),
        }
    }

    /// Has the hold fetch those of these chunks that are live, and notes the chunks that they replace.
    fn want(&mut self, manifests: Vec<Manifest>) -> Result<(), Error> {
        if let Some(first) = manifests.first().filter(|_| self.sequence == 0) {
            let dataset = dataset(&first.dataset)?;
            let here = self.hold.statuses().into_iter().filter(|status| status.dataset_id == dataset);
            self.strangers = here.map(|status| (status.id, status.block_range)).collect();
        }
        for manifest in manifests {
            self.sequence = self.sequence.max(manifest.sequence);
            self.sealed = self.sealed.max(manifest.last_transid);
            self.hold.note_dataset(&manifest.dataset);
            // Also if this chunk is replaced itself: the hold may have missed several compactions.
            for old in replaced_by(&manifest) {
                self.note_replaced(old);
            }
            let Some(id) = id_of(&manifest.chunk) else { continue };
            self.strangers.remove(&id);
            let is_live = self.chain.as_ref().is_some_and(|chain| chain.is_live(&manifest));
            if !(is_live && overlaps(&manifest, &self.following.blocks)) {
                continue;
            }
            self.replaced.remove(&id);
            self.hold.download_chunk(descriptor(&self.following.store, &manifest)?)?;
            self.overall.chunks_all += 1;
            self.overall.bytes_all =
                self.overall.bytes_all.map(|bytes| bytes.saturating_add(manifest.bytes()));
            self.waiting.insert(id, manifest);
        }
        Ok(())
    }

    /// Compares the hold with the live chunks, once in each epoch. Manifests say nothing of expired chunks, and some may
    /// have come and gone. A store without epochs is compared only if its table shapes itself, because other datasets
    /// may have chunks from elsewhere too.
    fn compare(&mut self) -> Result<(), Error> {
        let Some((chain, last)) = self.chain.as_ref().and_then(|chain| Some((chain, chain.last()?))) else {
            return Ok(());
        };
        if self.compared_in == Some(chain.epoch()) || (chain.epoch() == 0 && last.version == 1) {
            return Ok(());
        }
        let dataset = dataset(&last.dataset)?;
        let live = chain.live();
        // When a pin is abandoned, the chunks that it has replaced are live again.
        let is_back = |id: ChunkId| {
            self.replaced.contains_key(&id)
                || (self.hold.status(id).is_none() && !self.given_up.contains_key(&id))
        };
        let back = live.iter().filter(|chunk| {
            id_of(&chunk.chunk).is_some_and(|id| !self.waiting.contains_key(&id) && is_back(id))
        });
        let back: Vec<Manifest> = back.map(|chunk| Manifest::clone(chunk)).collect();
        let live: HashSet<ChunkId> = live.into_iter().filter_map(|chunk| id_of(&chunk.chunk)).collect();
        self.compared_in = Some(chain.epoch());
        self.strangers.clear();
        for status in self.hold.statuses() {
            if status.dataset_id == dataset && !live.contains(&status.id) {
                self.note_replaced(status.id);
            }
        }
        self.want(back)
    }

    /// Stops waiting for a chunk that was replaced. If it is here, it stays until its records are here again.
    fn note_replaced(&mut self, id: ChunkId) {
        if let Some(manifest) = self.waiting.remove(&id).or_else(|| self.given_up.remove(&id)) {
            self.overall.chunks_all -= 1;
            self.overall.bytes_all =
                self.overall.bytes_all.map(|bytes| bytes.saturating_sub(manifest.bytes()));
            self.overall.chunks_given_up = self.given_up.len();
        }
        if let Some(status) = self.hold.status(id) {
            self.replaced.insert(id, status.block_range);
        }
    }

    /// Removes the replaced chunks that are not ready, and those whose records are here in another chunk.
    fn remove_replaced(&mut self) {
        let (hold, Some(chain)) = (self.hold, &self.chain) else { return };
        let ready = self.replaced.keys().filter_map(|id| Some((hold.get_chunk(*id)?.block_range(), *id)));
        let needed = outermost(ready.collect());
        let is_wanted = |live: &&Manifest| overlaps(live, &self.following.blocks);
        let is_needless = |id: &ChunkId, blocks: &mut BlockRange| {
            let mut covers = covers(chain, blocks).filter(is_wanted).peekable();
            !needed.contains(id) || covers.peek().is_none() || covers.any(|live| is_here(hold, live))
        };
        for (id, _) in self.replaced.extract_if(is_needless) {
            hold.delete_chunk(id);
            if !self.following.is_endless {
                self.gone.push(id);
            }
        }
    }

    /// Removes the chunks that no manifest names, where they would show blocks a second time.
    fn remove_strangers(&mut self, listener: &mut impl Listener) {
        let (hold, Some(chain)) = (self.hold, &self.chain) else { return };
        let is_in_the_way =
            |_: &ChunkId, blocks: &mut BlockRange| covers(chain, blocks).any(|live| is_here(hold, live));
        for (id, _) in self.strangers.extract_if(is_in_the_way) {
            let what = format!("chunk {} is removed: the store has other chunks for its blocks", hex_id(&id));
            listener.notice(Notice::Note(what));
            hold.delete_chunk(id);
            if !self.following.is_endless {
                self.gone.push(id);
            }
        }
    }

    /// Tells the log which records it need not keep for this hold. This happens once per round, not for each
    /// chunk, because it goes through all waiting chunks, and syncs.
    async fn let_go(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let missing = self.waiting.values().chain(self.given_up.values());
        let held = held_upto(self.sealed, missing.map(|manifest| manifest.first_transid));
        let Some(mut hot_copy) = self.hot_copy.take_if(|hot_copy| hot_copy.is_behind(held)) else {
            return Ok(());
        };
        let mut chain = self.chain.take();
        let told = chunk_store::spawn_store_work(move || {
            let told = chain.as_mut().map_or(Ok(()), |chain| hot_copy.let_go(chain, held));
            (hot_copy, chain, told)
        });
        let (hot_copy, chain, told) = told.await.map_err(|error| unread(&error))?;
        self.hot_copy = Some(hot_copy);
        self.chain = chain;
        told.or_else(|error| self.bear(error, listener))
    }

    fn hear(&mut self, event: Event, listener: &mut impl Listener) -> Result<(), Error> {
        match event {
            Event::Ready(id) => self.arrived(id, listener),
            Event::Failed { id, reason, next_try } if self.waiting.contains_key(&id) => {
                let is_over = next_try.is_none_or(|next_try| next_try >= self.following.patience);
                if is_over {
                    let id = hex_id(&id);
                    listener.notice(Notice::Note(format!("chunk {id} could not be downloaded: {reason}")));
                }
                if is_over && !self.following.is_endless {
                    self.given_up.extend(self.waiting.remove_entry(&id));
                    self.overall.chunks_given_up = self.given_up.len();
                }
                Ok(())
            }
            Event::Lagged(_) => {
                self.obstacles.look(self.hold);
                self.see_who_arrived(listener)
            }
            event => {
                self.obstacles.take(event, listener);
                Ok(())
            }
        }
    }

    /// Finds the chunks that have arrived without an event that was heard, in the order of their manifests.
    fn see_who_arrived(&mut self, listener: &mut impl Listener) -> Result<(), Error> {
        let here = self.waiting.iter().filter(|(id, _)| self.hold.get_chunk(**id).is_some());
        let mut here: Vec<(u64, ChunkId)> = here.map(|(id, manifest)| (manifest.sequence, *id)).collect();
        here.sort_unstable();
        here.into_iter().try_for_each(|(_, id)| self.arrived(id, listener))
    }

    /// Reports a chunk that has arrived, and removes those that it replaces.
    fn arrived(&mut self, id: ChunkId, listener: &mut impl Listener) -> Result<(), Error> {
        let Some(pin): Option<ChunkRef> = self.hold.get_chunk(id) else { return Ok(()) };
        let Some(manifest) = self.waiting.remove(&id) else { return Ok(()) };
        self.overall.chunks_ready += 1;
        self.overall.bytes_done = self.overall.bytes_done.saturating_add(manifest.bytes());
        if !manifest.replaces.is_empty() {
            self.remove_replaced();
        }
        listener.arrived(&manifest, &pin)
    }
}

/// Returns the chain of a stream that was removed and made again under its name. An empty store does not count, because
/// it may only be unmounted. A failure is left to the next read.
fn made_again(chain: &mut ManifestChain) -> Option<ManifestChain> {
    let is_other = chain.last()?.version > 1 && !chain.is_intact().ok()?;
    let mut newer = is_other.then(|| ManifestChain::of(chain.store()))?;
    newer.refresh().and_then(|()| Origin::expect_all_manifests(&mut newer)).ok()?;
    newer.last().is_some().then_some(newer)
}

/// Returns the error for a thread that read the store, and panicked.
fn unread(error: &tokio::task::JoinError) -> chunk_store::Error {
    chunk_store::Error::Store { what: format!("reading the store: {error}"), is_transient: false }
}
