//! `Follower`: keeps a hold equal to what is sealed into a store. New chunks are fetched as they are sealed,
//! and those that they replace are removed.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chunk_store::{Manifest, ManifestChain, missing_dir};
use data_manager::data_chunk::{BlockRange, ChunkId, hex_id};
use data_manager::event::{Event, Watch};
use data_manager::{ChunkRef, Hold};
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::hot_copy::HotCopy;
use crate::notice::{Lag, Listener, Notice, Overall};
use crate::obstacles::Obstacles;
use crate::sealed_chunk::{descriptor, id_of, replaced_by};
use crate::soundness::{Lookout, look_in_task};

/// How often a store is asked for new manifests. A chunk should be here a second after it was sealed.
const ASK_PAUSE: Duration = Duration::from_millis(250);

/// The longest pause between two requests, while nothing new is sealed into a store whose requests cost
/// money.
const ASK_PAUSE_MAX: Duration = Duration::from_secs(5);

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
    /// Chunks that have not arrived yet.
    waiting: HashMap<ChunkId, Manifest>,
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
            waiting: HashMap::new(),
            gone: Vec::new(),
            hot_copy,
            lookout: Lookout::default(),
            lost: HashSet::new(),
            whole_at: now,
            answered_at: now,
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
            self.read_on(listener).await?;
            if self.following.is_endless {
                self.lookout.begin(self.hold)?;
            }
            self.let_go()?;
            listener.lag(self.lag());
            let is_done = !self.following.is_endless && self.waiting.is_empty();
            if self.sequence == 0 && (is_first || is_done) {
                let (store, end) = (&self.following.store, if is_done { "" } else { ": it is waited for" });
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
        listener.notice(Notice::Note(format!("there is no directory {dir} yet: it is waited for")));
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
        let (chain, store) = (self.chain.take(), self.following.store.clone());
        // The manifests of lost chunks were read before, so all manifests are read again.
        let sequence = if self.lost.is_empty() { self.sequence } else { 0 };
        let asked = tokio::task::spawn_blocking(move || {
            let mut chain = chain.map_or_else(|| ManifestChain::open(&store), Ok)?;
            let read = chain.next_after(sequence);
            Ok::<_, chunk_store::Error>((chain, read))
        });
        let (chain, read) = asked.await.map_err(|error| chunk_store::Error::Store {
            what: format!("reading the store: {error}"),
            is_transient: false,
        })??;
        self.chain = Some(chain);
        match read {
            Ok(manifests) => {
                self.answered_at = Instant::now();
                let gone: HashSet<ChunkId> = manifests.iter().flat_map(replaced_by).collect();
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
                self.want(manifests, &gone, listener)
            }
            Err(chunk_store::Error::Store { what, is_transient: true }) if self.following.is_endless => {
                let what = format!("the store does not answer, and is asked again: {what}");
                listener.notice(Notice::Note(what));
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Has the hold fetch these chunks, except those in `gone`, which others have replaced.
    fn want(
        &mut self,
        manifests: Vec<Manifest>,
        gone: &HashSet<ChunkId>,
        listener: &mut impl Listener,
    ) -> Result<(), Error> {
        for manifest in manifests {
            self.sequence = self.sequence.max(manifest.sequence);
            self.hold.note_dataset(&manifest.dataset);
            if let Some(hot_copy) = &mut self.hot_copy {
                hot_copy.seen(&manifest);
            }
            let Some(id) = id_of(&manifest.chunk) else { continue };
            let blocks = manifest.first_block..manifest.last_block.saturating_add(1);
            let wanted = &self.following.blocks;
            let is_wanted = blocks.start < wanted.end && wanted.start < blocks.end && !gone.contains(&id);
            if !is_wanted {
                continue;
            }
            self.hold.download_chunk(descriptor(&self.following.store, &manifest)?)?;
            self.overall.chunks_all += 1;
            self.overall.bytes_all =
                self.overall.bytes_all.map(|bytes| bytes.saturating_add(manifest.bytes()));
            self.waiting.insert(id, manifest);
            self.arrived(id, listener)?;
        }
        Ok(())
    }

    /// Tells the log which records it need not keep for this hold. This happens once per round, not for each
    /// chunk, because it goes through all waiting chunks, and syncs.
    fn let_go(&mut self) -> Result<(), Error> {
        let Some((hot_copy, chain)) = self.hot_copy.as_mut().zip(self.chain.as_ref()) else { return Ok(()) };
        hot_copy.let_go(chain.store(), self.waiting.values().map(|manifest| manifest.first_transid))
    }

    fn hear(&mut self, event: Event, listener: &mut impl Listener) -> Result<(), Error> {
        match event {
            Event::Ready(id) => self.arrived(id, listener),
            Event::Failed { id, reason, next_try } if self.waiting.contains_key(&id) => {
                let is_over = next_try.is_none_or(|next_try| next_try >= self.following.patience);
                if is_over {
                    let id = hex_id(&id);
                    listener.notice(Notice::Note(format!("chunk {id} could not be had: {reason}")));
                }
                if is_over && !self.following.is_endless {
                    let manifest = self.waiting.remove(&id);
                    if let (Some(hot_copy), Some(manifest)) = (&mut self.hot_copy, manifest) {
                        hot_copy.lose(manifest.first_transid);
                    }
                    self.overall.chunks_given_up += 1;
                }
                Ok(())
            }
            Event::Lagged(_) => {
                self.obstacles.look(self.hold);
                let ids: Vec<ChunkId> = self.waiting.keys().copied().collect();
                ids.into_iter().try_for_each(|id| self.arrived(id, listener))
            }
            event => {
                self.obstacles.take(event, listener);
                Ok(())
            }
        }
    }

    /// Reports a chunk that has arrived, and removes those that it replaces.
    fn arrived(&mut self, id: ChunkId, listener: &mut impl Listener) -> Result<(), Error> {
        let Some(pin): Option<ChunkRef> = self.hold.get_chunk(id) else { return Ok(()) };
        let Some(manifest) = self.waiting.remove(&id) else { return Ok(()) };
        self.overall.chunks_ready += 1;
        self.overall.bytes_done = self.overall.bytes_done.saturating_add(manifest.bytes());
        for old in replaced_by(&manifest) {
            self.hold.delete_chunk(old);
            if !self.following.is_endless {
                self.gone.push(old);
            }
        }
        listener.arrived(&manifest, &pin)
    }
}
