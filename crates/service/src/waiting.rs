//! `Waiting`: waits until each chunk of a set is ready or given up.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use data_manager::Hold;
use data_manager::data_chunk::{ChunkId, hex_id};
use data_manager::event::{Event, Watch};
use data_manager::status::ChunkState;
use quantity::show_duration;
use tokio::time::Instant;

use crate::notice::{Listener, Notice, Overall};
use crate::obstacles::{Obstacles, Stuck};

/// How often the progress is reported.
const TICK: Duration = Duration::from_millis(200);

/// The pause after a check of all chunks is at least this many times as long as the check.
const LOOK_PAUSE: u32 = 10;

/// Shorter silences are ignored.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// How long a loop waits for a failing source by default.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// When a chunk is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patience {
    /// If its next try is at least this far away. The hold then expects nothing of its source soon.
    Time(Duration),
    /// After this many failed tries in a row, or if the hold does not try again.
    Tries(u32),
}

/// What to wait for, and for how long.
#[derive(Debug)]
pub struct Wanted {
    /// The chunks, and their sizes if they are known.
    pub chunks: HashMap<ChunkId, Option<u64>>,
    /// When a chunk is given up.
    pub patience: Patience,
}

/// Why the waiting ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum End {
    /// Every chunk is ready or given up.
    Settled,
    /// No download can continue, for this reason.
    Stuck(Stuck),
    /// The hold was closed.
    Closed,
}

/// Waits for a set of chunks. Create it before you ask the hold for them, so that no event is missed.
#[derive(Debug)]
pub struct Waiting<'a> {
    hold: &'a Hold,
    watch: Watch,
    sizes: HashMap<ChunkId, Option<u64>>,
    /// The state of the chunks.
    pub settling: Settling,
    obstacles: Obstacles,
    /// Whether events were missed, so that all chunks have to be checked.
    is_behind: bool,
    /// The next check of all chunks is not before this time.
    next_look: Instant,
    began: Instant,
    /// The number of fetched bytes when it last grew, and when that was.
    came: (u64, Instant),
}

impl<'a> Waiting<'a> {
    /// Follows the events of the hold from now on.
    pub fn new(hold: &'a Hold, wanted: Wanted) -> Waiting<'a> {
        let now = Instant::now();
        Waiting {
            hold,
            watch: hold.watch(),
            settling: Settling::new(wanted.chunks.keys().copied(), wanted.patience),
            sizes: wanted.chunks,
            obstacles: Obstacles::default(),
            is_behind: false,
            next_look: now,
            began: now,
            came: (0, now),
        }
    }

    /// Waits until all chunks are ready or given up, or until no download can continue. Needs a tokio runtime
    /// with time.
    pub async fn run(&mut self, listener: &mut impl Listener) -> End {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.look_at_all(listener);
        while !self.settling.waiting.is_empty() {
            tokio::select! {
                event = self.watch.next() => match event {
                    Some(event) => self.take(event, listener),
                    None => return End::Closed,
                },
                _ = ticks.tick() => self.tick(listener),
            }
            if let Some(stuck) = self.obstacles.stuck(self.hold) {
                return End::Stuck(stuck);
            }
        }
        End::Settled
    }

    fn take(&mut self, event: Event, listener: &mut impl Listener) {
        match event {
            Event::Ready(id) => self.look_at(id, listener),
            Event::Started(id) => listener.notice(Notice::Step(id, "started")),
            Event::Failed { id, reason, next_try } if self.settling.is_wanted(&id) => {
                let tries = self.hold.status(id).map_or(0, |status| status.attempts);
                self.failed(id, tries, &reason, next_try, listener);
            }
            Event::Quarantined { id, reason } => self.lost(id, &reason, listener),
            Event::Lagged(_) => {
                self.is_behind = true;
                self.obstacles.look(self.hold);
            }
            other => self.obstacles.take(other, listener),
        }
    }

    fn failed(
        &mut self,
        id: ChunkId,
        tries: u32,
        reason: &str,
        next_try: Option<Duration>,
        listener: &mut impl Listener,
    ) {
        if self.settling.failed(id, tries, reason, next_try) {
            listener.notice(Notice::Failure(id, format!("download failed: {reason}")));
        } else if self.settling.waiting.contains(&id) {
            let next_try = show_duration(next_try.unwrap_or_default());
            let what = format!("attempt {tries} failed, retrying in {next_try}: {reason}");
            listener.notice(Notice::Failure(id, what));
        }
    }

    /// Handles a damaged chunk, which may have counted as ready.
    fn lost(&mut self, id: ChunkId, reason: &str, listener: &mut impl Listener) {
        self.settling.lost(id);
        let is_fetched_again = self.hold.status(id).is_some_and(|status| status.is_wanted);
        if !is_fetched_again {
            self.settling.failed(id, 0, reason, None);
        }
        let then =
            if is_fetched_again { "downloading it again" } else { "and its source is no longer known" };
        listener.notice(Notice::Note(format!("chunk {}: corrupt, {then}: {reason}", hex_id(&id))));
    }

    /// Asks the hold for the state of each chunk: at the start, and after events were missed.
    fn look_at_all(&mut self, listener: &mut impl Listener) {
        self.is_behind = false;
        let began = Instant::now();
        let waiting: Vec<ChunkId> = self.settling.waiting.iter().copied().collect();
        for id in waiting {
            self.look_at(id, listener);
        }
        self.next_look = Instant::now() + began.elapsed() * LOOK_PAUSE;
    }

    fn look_at(&mut self, id: ChunkId, listener: &mut impl Listener) {
        let Some(status) = self.hold.status(id).filter(|_| self.settling.is_wanted(&id)) else { return };
        match status.state {
            ChunkState::Ready if !self.settling.is_ready(&id) => {
                self.settling.became_ready(id, status.bytes_done);
                listener.notice(Notice::Step(id, "ready"));
            }
            ChunkState::Failed => {
                let reason = status.last_error.unwrap_or_default();
                self.failed(id, status.attempts, &reason, status.next_try_in, listener);
            }
            _ => {}
        }
    }

    fn tick(&mut self, listener: &mut impl Listener) {
        let fetched_bytes = self.hold.totals().fetched_bytes;
        self.tell_progress(fetched_bytes, listener);
        self.obstacles.tell_which_sources_rest(self.hold, listener);
        let now = Instant::now();
        if self.is_behind && now >= self.next_look {
            self.look_at_all(listener);
        }
        if self.came.0 == fetched_bytes {
            self.give_up_what_waits(now - self.came.1, listener);
        } else {
            self.came = (fetched_bytes, now);
        }
    }

    fn give_up_what_waits(&mut self, silence: Duration, listener: &mut impl Listener) {
        if silence < SILENCE_MIN {
            return;
        }
        let waiting: Vec<ChunkId> = self.settling.waiting.iter().copied().collect();
        for id in waiting {
            let Some(status) = self.hold.status(id).filter(|status| status.state == ChunkState::Failed)
            else {
                continue;
            };
            let reason = status.last_error.unwrap_or_default();
            if self.settling.got_nothing(id, status.attempts, &reason, silence) {
                let silence = show_duration(silence);
                let what = format!("download failed after {silence} without data: {reason}");
                listener.notice(Notice::Failure(id, what));
            }
        }
    }

    fn tell_progress(&self, bytes_fetched: u64, listener: &mut impl Listener) {
        let in_flight = self.hold.progress();
        let mine = in_flight.iter().filter(|chunk| self.settling.is_wanted(&chunk.id));
        let bytes_staged: u64 = mine.map(|chunk| chunk.bytes_done).sum();
        let overall = Overall {
            chunks_ready: self.settling.ready.len(),
            chunks_given_up: self.settling.given_up.len(),
            chunks_all: self.settling.wanted_len(),
            bytes_done: self.settling.ready_bytes().saturating_add(bytes_staged),
            bytes_all: self.sizes.values().try_fold(0u64, |sum, size| sum.checked_add((*size)?)),
            bytes_fetched,
        };
        listener.progress(self.began.elapsed(), &overall, &in_flight);
    }
}

/// The state of a set of wanted chunks.
#[derive(Debug)]
pub struct Settling {
    patience: Patience,
    waiting: HashSet<ChunkId>,
    /// Bytes of each chunk that is ready.
    ready: HashMap<ChunkId, u64>,
    /// Why each chunk was given up.
    given_up: BTreeMap<ChunkId, String>,
}

impl Settling {
    /// Returns the state of these chunks, none of which is known to be ready.
    fn new(wanted: impl IntoIterator<Item = ChunkId>, patience: Patience) -> Settling {
        let waiting = wanted.into_iter().collect();
        Settling { patience, waiting, ready: HashMap::new(), given_up: BTreeMap::new() }
    }

    /// Notes that a chunk is ready. It may have been given up before, because the hold continues to try while
    /// others are waited for.
    fn became_ready(&mut self, id: ChunkId, bytes: u64) {
        if self.waiting.remove(&id) || self.given_up.remove(&id).is_some() {
            self.ready.insert(id, bytes);
        }
    }

    /// Notes that a chunk is damaged. If it was ready, it is waited for again.
    fn lost(&mut self, id: ChunkId) {
        if self.ready.remove(&id).is_some() {
            self.waiting.insert(id);
        }
    }

    /// Notes a failed try. Returns whether the chunk is now given up.
    fn failed(&mut self, id: ChunkId, tries: u32, reason: &str, next_try: Option<Duration>) -> bool {
        let is_over = match (self.patience, next_try) {
            (_, None) => true,
            (Patience::Time(time), Some(next_try)) => next_try >= time,
            (Patience::Tries(tries_max), _) => tries >= tries_max,
        };
        is_over && self.give_up(id, reason)
    }

    /// Notes that nothing has arrived for `silence`, while this chunk waits after a failure. Returns whether
    /// the chunk is now given up.
    fn got_nothing(&mut self, id: ChunkId, tries: u32, reason: &str, silence: Duration) -> bool {
        let is_over = match self.patience {
            Patience::Time(time) => silence >= time,
            // While the hold leaves a source alone, no further tries fail. So a number of tries alone would
            // never end the wait.
            Patience::Tries(_) => silence >= PATIENCE && tries == 0,
        };
        is_over && self.give_up(id, reason)
    }

    fn ready_bytes(&self) -> u64 {
        self.ready.values().sum()
    }

    /// Gives up a chunk, and returns whether it was waited for.
    fn give_up(&mut self, id: ChunkId, reason: &str) -> bool {
        let is_new = self.waiting.remove(&id);
        if is_new {
            self.given_up.insert(id, reason.to_owned());
        }
        is_new
    }

    /// Returns whether this chunk belongs to the set.
    pub fn is_wanted(&self, id: &ChunkId) -> bool {
        self.waiting.contains(id) || self.given_up.contains_key(id) || self.ready.contains_key(id)
    }

    /// Returns whether this chunk is ready.
    pub fn is_ready(&self, id: &ChunkId) -> bool {
        self.ready.contains_key(id)
    }

    /// Returns how many chunks the set has.
    pub fn wanted_len(&self) -> usize {
        self.waiting.len() + self.ready.len() + self.given_up.len()
    }

    /// Returns the chunks that were given up, and why.
    pub fn given_up(&self) -> &BTreeMap<ChunkId, String> {
        &self.given_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: ChunkId = [1; 32];
    const TWO: ChunkId = [2; 32];

    #[test]
    fn a_set_is_settled_when_each_chunk_is_ready_or_given_up() {
        let mut settling = Settling::new([ONE, TWO], Patience::Time(PATIENCE));
        settling.became_ready(ONE, 10);
        settling.became_ready(ONE, 10);
        assert!(!settling.waiting.is_empty());
        assert!(settling.failed(TWO, 1, "404", Some(Duration::from_secs(45))));
        assert!(settling.waiting.is_empty());
        assert_eq!((settling.ready.len(), settling.ready_bytes(), settling.wanted_len()), (1, 10, 2));
        assert_eq!(settling.given_up[&TWO], "404");
    }

    #[test]
    fn what_is_tried_again_soon_is_waited_for() {
        let mut settling = Settling::new([ONE], Patience::Time(PATIENCE));
        assert!(!settling.failed(ONE, 7, "reset", Some(Duration::from_secs(12))));
        assert!(settling.failed(ONE, 8, "refused", None));
    }

    #[test]
    fn a_number_of_tries_overrules_the_time_to_the_next() {
        let mut settling = Settling::new([ONE, TWO], Patience::Tries(3));
        assert!(!settling.failed(ONE, 2, "404", Some(Duration::from_hours(1))));
        assert!(settling.failed(ONE, 3, "404", Some(Duration::from_hours(1))));
        assert!(settling.failed(TWO, 1, "refused", None));
    }

    #[test]
    fn silence_ends_the_waiting_for_what_failed() {
        let seconds = Duration::from_secs;
        let mut settling = Settling::new([ONE], Patience::Time(seconds(5)));
        assert!(!settling.got_nothing(ONE, 4, "503", seconds(4)));
        assert!(settling.got_nothing(ONE, 4, "503", seconds(5)));
        let mut settling = Settling::new([ONE, TWO], Patience::Tries(9));
        assert!(!settling.got_nothing(ONE, 1, "503", Duration::from_hours(1)));
        assert!(settling.got_nothing(TWO, 0, "left alone", PATIENCE));
    }

    #[test]
    fn a_chunk_that_turns_out_damaged_is_waited_for_again() {
        let mut settling = Settling::new([ONE], Patience::Time(PATIENCE));
        settling.became_ready(ONE, 5);
        settling.lost(ONE);
        settling.lost(TWO);
        assert!(!settling.waiting.is_empty() && settling.waiting.contains(&ONE));
        assert_eq!((settling.ready.len(), settling.ready_bytes(), settling.wanted_len()), (0, 0, 1));
    }

    #[test]
    fn a_chunk_that_was_given_up_and_comes_after_all_counts() {
        let mut settling = Settling::new([ONE, TWO], Patience::Tries(1));
        settling.failed(ONE, 1, "reset", Some(Duration::ZERO));
        settling.became_ready(ONE, 5);
        assert!(settling.given_up.is_empty());
        assert!(settling.is_ready(&ONE));
        settling.became_ready([9; 32], 100);
        assert_eq!(settling.ready_bytes(), 5);
    }
}
