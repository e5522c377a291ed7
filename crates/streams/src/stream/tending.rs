//! The tasks that keep a stream up to date. Each kind has its own pace and its own turns, so a store that hangs delays no look at
//! a log.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::log::keep::Keep;
use crate::log::trim::Trim;
use crate::output::{Output, Sealing, Turn};
use crate::stream::Stream;

/// How the tasks of some streams share the time. Each pair has the least and the most time between two steps.
#[derive(Debug)]
pub(crate) struct Pace {
    log: [Duration; 2],
    table: [Duration; 2],
    seal: [Duration; 2],
    /// Whether a step comes early after an append.
    looks_after_appends: bool,
    /// The steps that may run at a time. Those that make files also wait for their memory.
    logs: Semaphore,
    tables: Semaphore,
    sealers: Semaphore,
    keepers: Semaphore,
}

/// The pause after a step that has panicked. It has printed its message.
const AFTER_PANIC: Duration = Duration::from_secs(2);

/// A sealer that knows when its chunk is due by age looks at new records only after so many bytes, because they may fill it earlier.
const UNSEEN_BYTES_MAX: u64 = 4 << 20;

impl Pace {
    /// For streams with a name. There may be a thousand, and only this process writes them, so a quiet one is looked at rarely.
    pub(crate) fn of_named() -> Pace {
        let [logs, tables, sealers, keepers] = [4, 4, 4, 2].map(Semaphore::new);
        let [log, table, seal] =
            [[1000, 10_000], [2000, 60_000], [50, 5000]].map(|pair| pair.map(Duration::from_millis));
        Pace { log, table, seal, looks_after_appends: true, logs, tables, sealers, keepers }
    }

    /// For the few logs that options name. Nothing tells this process of the appends of another one, and each may have a disk
    /// and a store of its own.
    pub(crate) fn of_shared() -> Pace {
        let [logs, tables, sealers, keepers] = [Semaphore::MAX_PERMITS; 4].map(Semaphore::new);
        let [log, table, seal] =
            [[1000, 1000], [250, 2250], [10, 260]].map(|pair| pair.map(Duration::from_millis));
        Pace { log, table, seal, looks_after_appends: false, logs, tables, sealers, keepers }
    }
}

/// Looks after the log of a stream. It never ends.
pub(crate) async fn tend_log(stream: Stream, pace: Arc<Pace>) {
    let is_short = || {
        stream.named().is_some_and(|named| named.site.room.is_short() && !named.in_force().is_kept_for_ever)
    };
    let look = async {
        let mut changes = stream.changes();
        loop {
            step(&stream, &pace.logs, Stream::take_look).await;
            sleep(pace.log[0]).await;
            if is_short() {
                step(&stream, &pace.logs, |stream| {
                    stream.take_trim(&Trim { seen_by_all: true, ..Trim::default() });
                })
                .await;
            } else {
                until_change(&mut changes, pace.log[1].saturating_sub(pace.log[0])).await;
            }
        }
    };
    let retain = async {
        loop {
            let began = Instant::now();
            step(&stream, &pace.logs, Stream::retain).await;
            tokio::time::sleep_until(began + Keep::EVERY).await;
        }
    };
    tokio::join!(look, retain);
}

/// Looks after one dataset of a stream. It never ends.
pub(crate) async fn tend_output(stream: Stream, output: Arc<Output>, pace: Arc<Pace>) {
    let keep_up = async {
        loop {
            let own = Arc::clone(&output);
            let turn = step(&stream, &pace.keepers, move |stream| stream.take_upkeep_turn(&own)).await;
            output.until_upkeep(turn.unwrap_or(Turn::After(AFTER_PANIC))).await;
        }
    };
    tokio::join!(look_at_table(&stream, &output, &pace), seal(&stream, &output, &pace), keep_up);
}

async fn look_at_table(stream: &Stream, output: &Arc<Output>, pace: &Pace) {
    let mut changes = stream.changes();
    loop {
        let (sealed, own) = (output.sealed.notified(), Arc::clone(output));
        step(stream, &pace.tables, move |_| own.take_look()).await;
        // After a chunk the head can let go of its records, but a fast sealer makes many chunks.
        sleep(pace.table[0]).await;
        if output.is_well() || !pace.looks_after_appends {
            tokio::select! {
                _ = changes.changed(), if pace.looks_after_appends => {}
                () = sleep(pace.table[1].saturating_sub(pace.table[0])) => {}
                () = sealed => {}
            }
        }
    }
}

async fn seal(stream: &Stream, output: &Arc<Output>, pace: &Pace) {
    let mut changes = stream.changes();
    loop {
        changes.mark_unchanged();
        let own = Arc::clone(output);
        let work = move |stream: &Stream| {
            (stream.take_sealing_turn(&own), locked(stream.log().flow()).unsealed > 0, own.due_in())
        };
        let (turn, has_records, due_in) =
            step(stream, &pace.sealers, work).await.unwrap_or((Turn::After(AFTER_PANIC), false, None));
        match turn {
            Turn::Now => output.sealed.notify_waiters(),
            Turn::After(pause) => drop(timeout(pause.max(pace.seal[0]), output.configured.notified()).await),
            Turn::Soon if output.settings().sealing == Sealing::Elsewhere => {
                output.configured.notified().await;
            }
            Turn::Soon => {
                // Nothing tells a sealer that records have become old, or that a relay has confirmed them.
                let pause = match stream.named() {
                    Some(named) if has_records => {
                        due_in.unwrap_or(named.in_force().seal_after / 20).clamp(pace.seal[0], pace.seal[1])
                    }
                    Some(_) => pace.table[1],
                    None => pace.seal[1],
                };
                let may_rest = due_in.is_some() && stream.named().is_some();
                let bytes_min = if may_rest { UNSEEN_BYTES_MAX } else { 0 };
                let news = until_news(stream, &mut changes, (pace.seal[0], bytes_min));
                tokio::select! {
                    _ = timeout(pause.max(pace.seal[0]), news) => {}
                    () = output.configured.notified() => {}
                }
            }
        }
    }
}

/// Waits for a pause, and then for a change of the log. Appends count only once they have brought so many bytes.
async fn until_news(stream: &Stream, changes: &mut watch::Receiver<()>, (pause, bytes_min): (Duration, u64)) {
    let unsealed = || locked(stream.log().flow()).unsealed_bytes;
    let at_first = unsealed();
    let mut before = at_first;
    sleep(pause).await;
    while changes.changed().await.is_ok() && bytes_min > 0 {
        // An append is counted a moment after its change.
        sleep(pause).await;
        changes.mark_unchanged();
        let now = unsealed();
        if now <= before || now - at_first >= bytes_min {
            break;
        }
        before = now;
    }
}

async fn until_change(changes: &mut watch::Receiver<()>, time_max: Duration) {
    drop(timeout(time_max, changes.changed()).await);
}

/// Runs a step in a thread when it is its turn. `None` if it has panicked, or the stream has ended.
async fn step<T: Send + 'static>(
    stream: &Stream,
    turns: &Semaphore,
    work: impl FnOnce(&Stream) -> T + Send + 'static,
) -> Option<T> {
    let (_turn, stream) = (turns.acquire().await, stream.clone());
    chunk_store::spawn_store_work(move || stream.step(work)).await.ok().flatten()
}
