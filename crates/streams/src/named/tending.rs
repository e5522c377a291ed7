//! The tasks of a named stream. There may be a thousand streams, so a quiet one is looked at rarely, and only a few
//! steps of each kind run at a time. Each kind has its own turns, so a store that hangs delays no look at a log.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::change::Change;
use crate::log::keep::Keep;
use crate::log::trim::Trim;
use crate::named::claim::IfClaimed;
use crate::named::copies::Copies;
use crate::named::dir::StreamsDir;
use crate::named::member::NamedStream;
use crate::named::room::Room;
use crate::named::start::Site;
use crate::output::Turn;

/// How often a log is looked at, and a table: while they change, and while they do not.
const LOG_EVERY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
const TABLE_EVERY: [Duration; 2] = [Duration::from_secs(2), Duration::from_mins(1)];

/// The least and the most time between two looks of a sealer at records that wait.
const SEAL_EVERY: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];

/// What the tasks of all streams share.
#[derive(Debug)]
pub(crate) struct Turns {
    logs: Semaphore,
    tables: Semaphore,
    /// Each sealer has a chunk in memory.
    sealers: Semaphore,
    /// So has each keeper.
    keepers: Semaphore,
    pub(crate) copies: Copies,
    dir: Arc<StreamsDir>,
    pub(crate) room: Room,
    if_claimed: IfClaimed,
}

impl Turns {
    pub(crate) fn new(site: &Site, dir: &Arc<StreamsDir>) -> Turns {
        let [logs, tables, sealers, keepers] = [4, 4, 4, 2].map(Semaphore::new);
        let (copies, dir) = (Copies::new(&site.namespace), Arc::clone(dir));
        Turns {
            logs,
            tables,
            sealers,
            keepers,
            copies,
            dir,
            room: Room::default(),
            if_claimed: site.if_claimed,
        }
    }
}

/// Runs for as long as the stream does.
pub(crate) async fn tend(named: Arc<NamedStream>, turns: Arc<Turns>) {
    tokio::join!(
        tend_log(&named, &turns),
        tend_table(&named, &turns),
        seal(&named, &turns),
        keep_up(&named, &turns)
    );
}

async fn tend_log(named: &Arc<NamedStream>, turns: &Turns) {
    let (mut changes, mut retained_at) = (named.stream().log().changes.subscribe(), None::<Instant>);
    loop {
        let is_short = turns.room.is_short();
        let is_due = retained_at.is_none_or(|at| at.elapsed() >= Keep::EVERY);
        retained_at = if is_due { Some(Instant::now()) } else { retained_at };
        let work = move |named: &NamedStream| {
            let early = Change::Trim(Trim { seen_by_all: true, ..Trim::default() });
            for change in is_due.then_some(Change::Retain).into_iter().chain(is_short.then_some(early)) {
                named.stream().take_trim(change);
            }
            named.stream().take_look();
        };
        step(named, &turns.logs, work).await;
        sleep(LOG_EVERY[0]).await;
        if !is_short {
            until_change(&mut changes, LOG_EVERY[1].saturating_sub(LOG_EVERY[0])).await;
        }
    }
}

async fn tend_table(named: &Arc<NamedStream>, turns: &Turns) {
    let mut changes = named.stream().log().changes.subscribe();
    loop {
        let sealed = named.sealed.notified();
        step(named, &turns.tables, |named| named.output.take_look()).await;
        sleep(TABLE_EVERY[0]).await;
        if named.output.is_well() {
            tokio::select! {
                () = until_change(&mut changes, TABLE_EVERY[1]) => {}
                () = sealed => {}
            }
        }
    }
}

async fn seal(named: &Arc<NamedStream>, turns: &Turns) {
    let mut changes = named.stream().log().changes.subscribe();
    loop {
        changes.mark_unchanged();
        let may_continue = turns.if_claimed == IfClaimed::TakeOver;
        let work = move |named: &NamedStream| {
            let mut turn = named.output.take_turn();
            if may_continue && named.output.has_other_history() && named.continue_table().is_ok() {
                turn = Turn::After(SEAL_EVERY[0]);
            }
            let unsealed = named.stream().backlogs().pop().map_or(0, |backlog| backlog.records);
            locked(&named.flow).note_unsealed(unsealed);
            (turn, unsealed)
        };
        let pause = match step(named, &turns.sealers, work).await.unwrap_or((Turn::After(SEAL_EVERY[1]), 0)) {
            (Turn::Now, _) => {
                named.sealed.notify_waiters();
                continue;
            }
            (Turn::After(pause), _) => {
                drop(timeout(pause, named.configured.notified()).await);
                continue;
            }
            (Turn::Soon, 0) => TABLE_EVERY[1],
            (Turn::Soon, _) => (named.rules().seal_after / 20).clamp(SEAL_EVERY[0], SEAL_EVERY[1]),
        };
        sleep(SEAL_EVERY[0]).await;
        tokio::select! {
            () = until_change(&mut changes, pause.saturating_sub(SEAL_EVERY[0])) => {}
            () = named.configured.notified() => {}
        }
    }
}

async fn keep_up(named: &Arc<NamedStream>, turns: &Arc<Turns>) {
    loop {
        let shared = Arc::clone(turns);
        let work = move |named: &NamedStream| {
            let of_keeper = named.output.take_upkeep_turn();
            named.trim_expired();
            let forget_copies = |age_max| shared.copies.forget(&named.table, age_max);
            of_keeper.earlier(named.go_on_erasing(&shared.dir, &forget_copies))
        };
        let turn = step(named, &turns.keepers, work).await;
        named.output.until_upkeep(turn.unwrap_or(Turn::After(SEAL_EVERY[1]))).await;
    }
}

async fn until_change(changes: &mut watch::Receiver<()>, time_max: Duration) {
    drop(timeout(time_max, changes.changed()).await);
}

/// Runs a step in a thread when it is its turn. A panic has printed its message, and the next turn tries again.
async fn step<T: Send + 'static>(
    named: &Arc<NamedStream>,
    turns: &Semaphore,
    work: impl FnOnce(&NamedStream) -> T + Send + 'static,
) -> Option<T> {
    let (_turn, named) = (turns.acquire().await, Arc::clone(named));
    chunk_store::spawn_store_work(move || named.step(work)).await.ok().flatten()
}
