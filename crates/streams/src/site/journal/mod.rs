//! The journal: a copy of a directory's bytes in the bucket, from which any machine can go on.
//!
//! The disk is written first. One thread then copies what has changed, in *rounds*. An entry counts if no later claim was in the
//! bucket after it was written. A successor claims first and reads afterwards, so it has every entry that counts, whatever any
//! clock says. Times only decide when somebody tries.
//!
//! | Where | What |
//! |---|---|
//! | [`image`], [`object`] | what the journal says, and its bytes; pure |
//! | [`shelf`], [`local`], [`standing`] | the bucket, and the directory |
//! | [`shipper`] | the rounds, with [`capture`], [`upload`] and [`pen`] |
//! | [`marks`] | who waits for them |
//! | [`checkpoint`] | what keeps the journal short |
//! | [`restore`], [`absent`], [`standby`], [`end`] | how another machine goes on |

pub(crate) mod absent;
mod capture;
mod checkpoint;
mod end;
mod image;
mod local;
mod marks;
mod object;
mod pen;
mod restore;
mod shared;
mod shelf;
mod shipper;
pub(crate) mod standby;
mod standing;
mod upload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::{Clock, locked};
use quantity::show_duration;
use tokio::time::timeout;

use crate::condition::{Concern, Condition};
use crate::crash::unless_crashed;
use crate::error::Error;
use crate::log::stream_log::StreamLog;
use crate::site::claim::{Ack, Promise, Tenure};
use crate::site::dir::StreamsDir;
use crate::site::journal::absent::OldFiles;
use crate::site::journal::marks::{Marks, State};
use crate::site::journal::shared::Shared;
use crate::site::journal::shelf::Shelf;
use crate::site::journal::shipper::{IfBehind, Shipper};
use crate::site::journal::standing::Standing;

/// An owner without changes puts an empty entry this often, and a standby takes over after three missed ones.
const BEAT_EVERY: Duration = Duration::from_secs(3);
const SILENCE_MAX: Duration = Duration::from_secs(9);

/// While answers are held, changes are refused when the bucket is this far behind. Those that were taken wait for twice as long.
const BEHIND_MAX: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long a query waits to hear whether an owner that has stalled is still the owner.
const DOUBT_MAX: Duration = Duration::from_secs(1);

/// How a daemon keeps its journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalSettings {
    /// When a change is acknowledged.
    pub ack: Ack,
    /// The least time between the beginnings of two entries, unless 8 MiB wait.
    pub put_every: Duration,
    /// How many times 16 MiB may be under way, for the entries and again for a checkpoint.
    pub transfers: usize,
}

/// The journal of one process. Dropping it ends its rounds.
#[derive(Debug)]
pub(crate) struct Journal {
    shared: Arc<Shared>,
    shipper: Arc<Mutex<Shipper>>,
    old_files: OldFiles,
    /// Whether a thread takes the rounds. Until then, and in a simulation, whoever waits for one takes it.
    has_thread: OnceLock<()>,
    /// The rounds that callers of [`Journal::purge`] wait for, so that a caller who comes again goes on waiting for the same.
    purges: Mutex<BTreeMap<String, (u64, u64)>>,
}

impl JournalSettings {
    /// Returns what a claim of this directory promises.
    pub(super) fn promise(self, dir: &StreamsDir) -> Result<Promise, Error> {
        Ok(Promise { ack: self.ack, is_covered: self.ack == Ack::Bucket && Standing::of(dir)?.is_covered })
    }
}

/// Returns whether a directory has had the journal's records since it wrote a claim.
pub(super) fn has_joined(dir: &StreamsDir, claim: u64) -> Result<bool, Error> {
    Ok(Standing::of(dir)?.end.0 >= claim)
}

impl Journal {
    /// It asks no store.
    pub(super) fn open(
        settings: JournalSettings,
        (dir, tenure): (&Arc<StreamsDir>, &Arc<Tenure>),
        clock: &Clock,
    ) -> Result<Journal, Error> {
        let before = Standing::of(dir)?;
        dir.note_touches();
        let shelf = Shelf::new(tenure.store(), tenure.namespace(), settings.transfers)?;
        let (image, turn, damaged) = Default::default();
        let old_files = OldFiles { shelf: shelf.clone(), image, turn, damaged };
        let shared = Arc::new(Shared {
            settings,
            before,
            shelf,
            dir: Arc::clone(dir),
            tenure: Arc::clone(tenure),
            clock: clock.clone(),
            image: Arc::clone(&old_files.image),
            marks: Marks::new(clock),
            logs: Mutex::default(),
            parts: 0.into(),
        });
        let (shipper, (has_thread, purges)) =
            (Arc::new(Mutex::new(Shipper::new(&shared))), Default::default());
        Ok(Journal { shared, shipper, old_files, has_thread, purges })
    }

    pub(crate) fn holds_answers(&self) -> bool {
        self.shared.settings.ack == Ack::Bucket
    }

    /// Returns whether the directory has put entries itself. Otherwise only the journal can say which streams there are.
    pub(crate) fn was_joined_before(&self) -> bool {
        self.shared.before != Standing::EMPTY
    }

    /// Claims the namespace, and gives the directory what the journal has beyond it. No stream may be open.
    pub(crate) fn join(&self) -> Result<(), Error> {
        locked(&self.shipper).join(self.shared.before, IfBehind::Restore)
    }

    /// Shows standbys that a long start gets on.
    pub(crate) fn pulse(&self) {
        locked(&self.shipper).pulse();
    }

    /// Copies a stream from now on, until its log is closed. The log must not be open yet.
    pub(crate) fn add(&self, table: &str, log: &Arc<StreamLog>) {
        log.join_journal(self.old_files.of(table), self.shared.settings.ack == Ack::Bucket);
        locked(&self.shared.logs).insert(table.to_owned(), Arc::downgrade(log));
        self.shared.dir.touch(table);
    }

    /// Notes in the directory that it may have more than the journal from now on, unless answers are held.
    pub(crate) fn begin_taking(&self) -> Result<(), Error> {
        let standing = Standing::of(&self.shared.dir)?;
        if standing.is_covered && !self.holds_answers() {
            Standing { is_covered: false, ..standing }.save(self.shared.dir.disk())?;
        }
        Ok(())
    }

    /// Starts the thread of the rounds.
    pub(crate) fn start(&self) -> Result<(), Error> {
        let (shared, shipper) = (Arc::clone(&self.shared), Arc::clone(&self.shipper));
        let take_rounds = move || {
            let (every, mut pause) = (shared.settings.put_every, Duration::ZERO);
            while shared.marks.wait_for_work(pause, every) {
                let began = shared.clock.monotonic();
                let has_put = unless_crashed(|| Ok::<_, Error>(take_round(&shared, &shipper, true)))
                    .unwrap_or_else(|crash| {
                        shared.marks.change(|state| state.failure = Some(crash));
                        true
                    });
                let took = shared.clock.monotonic().saturating_sub(began);
                pause = if has_put { every.saturating_sub(took) } else { Duration::ZERO };
            }
        };
        std::thread::Builder::new().name("journal".to_owned()).spawn(take_rounds)?;
        self.has_thread.get_or_init(|| ());
        Ok(())
    }

    /// Takes a round in this thread, with its checkpoint if one is due.
    pub(crate) fn take_round(&self) -> Result<(), Error> {
        take_round(&self.shared, &self.shipper, false);
        self.shared.marks.read(|state| state.failure.clone()).map_or(Ok(()), Err)
    }

    /// Notes that the disk has a change of so many bytes. It waits for nothing.
    pub(crate) fn note(&self, bytes: usize) {
        self.shared.marks.note(bytes);
    }

    /// Fails if a change should not be begun, because its answer could not be given. It waits for nothing.
    pub(crate) fn expect_taking(&self) -> Result<(), Error> {
        if !self.holds_answers() {
            return Ok(());
        }
        let now = self.shared.clock.monotonic();
        self.shared.marks.read(|state| match (&state.over, state.trying_since) {
            (Some(over), _) => Err(over.clone()),
            (_, Some(since)) if now.saturating_sub(since) > BEHIND_MAX => {
                Err(unconfirmed(state, "nothing was changed"))
            }
            _ => Ok(()),
        })
    }

    /// Returns when the bucket has all that was changed until now, or as soon as `is_there` says that it has enough.
    pub(crate) async fn confirm(&self, table: &str, is_there: impl Fn() -> bool) -> Result<(), Error> {
        if is_there() {
            return Ok(());
        }
        let (marks, round) = (&self.shared.marks, self.shared.marks.want());
        let outcome = |state: &State| {
            if is_there() { Some(Ok(())) } else { state.outcome(&state.passed, round, table) }
        };
        if self.has_thread.get().is_none() {
            return self.wait(Duration::ZERO, outcome);
        }
        self.until(WAIT_MAX, outcome)
            .await
            .unwrap_or_else(|| Err(marks.read(|state| unconfirmed(state, MAY_APPEAR))))
    }

    async fn until<T>(&self, time_max: Duration, result: impl Fn(&State) -> Option<T>) -> Option<T> {
        let marks = &self.shared.marks;
        let waited = timeout(time_max, async {
            loop {
                let moved = marks.moved_for_tasks.notified();
                if let Some(result) = marks.read(&result) {
                    return result;
                }
                moved.await;
            }
        });
        waited.await.ok()
    }

    /// Like [`Journal::confirm`], for a thread. The store of a table may only learn of a removal or an erasure after this.
    pub(crate) fn pass(&self, table: &str) -> Result<(), Error> {
        let round = self.shared.marks.want();
        self.wait(WAIT_MAX, |state| state.outcome(&state.passed, round, table))
    }

    /// Blocks until no object of the journal has the files that a table had lost before the first call with this `step`.
    pub(crate) fn purge(&self, table: &str, step: u64) -> Result<(), Error> {
        let marks = &self.shared.marks;
        let round = {
            let mut purges = locked(&self.purges);
            let known = purges.get(table).filter(|known| known.0 == step).map(|known| known.1);
            purges.entry(table.to_owned()).insert_entry((step, known.unwrap_or_else(|| marks.want()))).get().1
        };
        marks.change(|state| state.sweep_wanted = state.sweep_wanted.max(round));
        marks.want();
        let outcome = |state: &State| state.outcome(&state.swept, round, table);
        let waited = self.wait(WAIT_MAX, outcome);
        if marks.read(outcome).is_some() {
            locked(&self.purges).remove(table);
        }
        waited
    }

    fn wait(
        &self,
        time_max: Duration,
        outcome: impl Fn(&State) -> Option<Result<(), Error>>,
    ) -> Result<(), Error> {
        let marks = &self.shared.marks;
        if self.has_thread.get().is_none() {
            drop(self.take_round());
        }
        let waited = marks.wait(self.has_thread.get().map_or(Duration::ZERO, |()| time_max), outcome);
        waited.unwrap_or_else(|| Err(marks.read(|state| unconfirmed(state, MAY_APPEAR))))
    }

    /// Fails if another daemon has taken over while this one stalled. A bucket that is away delays no query for long.
    pub(crate) async fn expect_current(&self) -> Result<(), Error> {
        let (marks, now) = (&self.shared.marks, self.shared.clock.monotonic());
        let is_recent = |state: &State| (now.saturating_sub(state.ended_at) < SILENCE_MAX).then_some(());
        if self.holds_answers() && self.has_thread.get().is_some() && marks.read(is_recent).is_none() {
            marks.want();
            self.until(DOUBT_MAX, is_recent).await;
        }
        if self.holds_answers() { self.shared.tenure.expect_not_lost() } else { Ok(()) }
    }

    /// Returns why no change will be confirmed any more, as soon as that is so.
    pub(crate) async fn until_over(&self) -> Error {
        loop {
            if let Some(over) = self.until(Duration::from_hours(1), |state| state.over.clone()).await {
                return over;
            }
        }
    }

    /// See [`Shipper::say_farewell`].
    pub(crate) fn say_farewell(&self) -> Result<(), Error> {
        locked(&self.shipper).say_farewell()
    }

    /// Returns how long the oldest change has waited that is not in the bucket. It waits for nothing.
    pub(crate) fn behind(&self) -> Duration {
        let now = self.shared.clock.monotonic();
        self.shared.marks.read(|state| state.behind(now))
    }

    /// It waits for nothing.
    pub(crate) fn health(&self) -> Vec<Condition> {
        let (now, refusal) = (self.shared.clock.monotonic(), self.expect_taking().err());
        let damage = self.old_files.damage().map(|what| Concern::JournalDamaged.because(what));
        self.shared.marks.read(|state| {
            let behind = Some(state.behind(now)).filter(|behind| *behind > WAIT_MAX).map(|behind| {
                format!(
                    "the changes of the last {} are on this machine alone: {}",
                    show_duration(behind),
                    cause(state)
                )
            });
            let refusing = refusal
                .filter(|_| state.over.is_none())
                .map(|_| format!("all changes are refused: {}", cause(state)));
            let sweep = state.sweep_failure.as_ref().filter(|_| state.failure.is_none());
            let sweep = sweep.map(|why| {
                Concern::JournalGrows
                    .because(format!("old objects cannot be removed from the journal: {why}"))
            });
            refusing
                .or(behind)
                .map(|what| Concern::JournalBehind.because(what))
                .into_iter()
                .chain(sweep)
                .chain(damage)
                .collect()
        })
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.shared.marks.change(|state| state.end_with(Error::Interrupted));
    }
}

const MAY_APPEAR: &str = "the change may still appear";

fn unconfirmed(state: &State, effect: &str) -> Error {
    Error::Later(format!("the bucket does not confirm changes, and {effect}: {}", cause(state)))
}

fn cause(state: &State) -> String {
    let known = state.failure.as_ref().or(state.sweep_failure.as_ref());
    known.map_or_else(|| "the bucket is slow, or does not answer".to_owned(), ToString::to_string)
}

/// Returns whether it has asked the bucket.
fn take_round(shared: &Arc<Shared>, shipper: &Mutex<Shipper>, may_start_thread: bool) -> bool {
    let (has_put, list) = locked(shipper).take_round();
    let Some((list, round, skipped)) = list else { return has_put };
    let own = Arc::clone(shared);
    let checkpoint = move || {
        let made = unless_crashed(|| checkpoint::make(&own, list));
        own.marks.change(|state| {
            state.swept = if made.is_ok() { (round, skipped) } else { state.swept.clone() };
            (state.is_sweeping, state.sweep_failure) = (false, made.err());
        });
    };
    if !may_start_thread {
        checkpoint();
    } else if let Err(error) = std::thread::Builder::new().name("checkpoint".to_owned()).spawn(checkpoint) {
        shared.marks.change(|state| (state.is_sweeping, state.sweep_failure) = (false, Some(error.into())));
    }
    has_put
}
