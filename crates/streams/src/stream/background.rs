//! The background tasks of a stream: health checks, log retention, log compaction, table polling, sealing and maintenance.
//!
//! Each kind of task has its own interval and concurrency limit, so that a hung store does not delay the health checks
//! of logs.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::log::retention::LogRetention;
use crate::log::trim::Trim;
use crate::output::{NextStep, Output, SealingMode};
use crate::stream::Stream;
use crate::workers::Workers;

/// The minimum and maximum time between two steps of a task.
#[derive(Debug)]
struct Interval {
    min: Duration,
    max: Duration,
}

impl Interval {
    fn from_millis(min: u64, max: u64) -> Interval {
        Interval { min: Duration::from_millis(min), max: Duration::from_millis(max) }
    }
}

/// The intervals and concurrency limits that the background tasks of a set of streams share.
#[derive(Debug)]
pub(crate) struct TaskSchedule {
    log: Interval,
    table: Interval,
    seal: Interval,
    /// Whether an append triggers the next background refresh (poll) of the stream's table early.
    polls_after_appends: bool,
    /// The concurrency limit for each kind of background task. Tasks that write files also wait for the memory budget.
    log_permits: Semaphore,
    table_permits: Semaphore,
    sealer_permits: Semaphore,
    keeper_permits: Semaphore,
    compaction_permits: Semaphore,
}

/// Each merge of log compaction may take a third of the memory pool that it shares with the sealers.
const COMPACTIONS_MAX: usize = 1;

/// The delay after a step has panicked. The panic has already printed its message.
const DELAY_AFTER_PANIC: Duration = Duration::from_secs(2);

/// While the sealer task sleeps until its next chunk is due by age, appends wake it only once they total this many
/// bytes, because the chunk may then be due by size.
const SEALER_WAKE_BYTES: u64 = 4 << 20;

impl TaskSchedule {
    /// Returns the schedule for named streams. There may be a thousand, and only this process writes them, so idle ones
    /// are polled rarely.
    pub(crate) fn for_named_streams() -> TaskSchedule {
        let workers = Workers::of_machine();
        TaskSchedule {
            log: Interval::from_millis(1000, 10_000),
            table: Interval::from_millis(2000, 60_000),
            seal: Interval::from_millis(50, 5000),
            polls_after_appends: true,
            log_permits: Semaphore::new(4),
            table_permits: Semaphore::new(workers.tables),
            sealer_permits: Semaphore::new(workers.sealers),
            keeper_permits: Semaphore::new(workers.keepers),
            compaction_permits: Semaphore::new(COMPACTIONS_MAX),
        }
    }

    /// Returns the schedule for single logs. They are polled often, because other processes may append without
    /// notifying this one. Concurrency is unlimited, because there are few, and each may have its own disk and store.
    pub(crate) fn for_single_logs() -> TaskSchedule {
        TaskSchedule {
            log: Interval::from_millis(1000, 1000),
            table: Interval::from_millis(250, 2250),
            seal: Interval::from_millis(10, 260),
            polls_after_appends: false,
            log_permits: Semaphore::new(Semaphore::MAX_PERMITS),
            table_permits: Semaphore::new(Semaphore::MAX_PERMITS),
            sealer_permits: Semaphore::new(Semaphore::MAX_PERMITS),
            keeper_permits: Semaphore::new(Semaphore::MAX_PERMITS),
            compaction_permits: Semaphore::new(Semaphore::MAX_PERMITS),
        }
    }
}

/// Runs the health checks, the retention and the compaction of a stream's log. While disk space is low, also trims the records that all
/// consumers have read. Never returns.
pub(crate) async fn run_log_tasks(stream: Stream, schedule: Arc<TaskSchedule>) {
    let check = async {
        let mut changes = stream.changes();
        loop {
            run_step(&stream, &schedule.log_permits, Stream::check_log_catching_panic).await;
            sleep(schedule.log.min).await;
            if stream.needs_early_trim() {
                run_step(&stream, &schedule.log_permits, |stream| {
                    stream.trim_best_effort(&Trim { seen_by_all: true, ..Trim::default() });
                })
                .await;
            } else {
                wait_for_change(&mut changes, schedule.log.max.saturating_sub(schedule.log.min)).await;
            }
        }
    };
    let retention = async {
        loop {
            let began = Instant::now();
            run_step(&stream, &schedule.log_permits, Stream::apply_log_retention).await;
            tokio::time::sleep_until(began + LogRetention::INTERVAL).await;
        }
    };
    let compaction = async {
        loop {
            let next_step =
                run_step(&stream, &schedule.compaction_permits, Stream::run_compaction_step).await;
            match next_step.unwrap_or(NextStep::After(DELAY_AFTER_PANIC)) {
                NextStep::Now => {}
                NextStep::After(delay) => sleep(delay).await,
                NextStep::WhenWoken => break,
            }
        }
    };
    tokio::join!(check, retention, compaction);
}

/// Runs the polling, sealing and maintenance of one output. Never returns.
pub(crate) async fn run_output_tasks(stream: Stream, output: Arc<Output>, schedule: Arc<TaskSchedule>) {
    let maintenance = async {
        loop {
            let task_output = Arc::clone(&output);
            let next_step = run_step(&stream, &schedule.keeper_permits, move |stream| {
                stream.run_maintenance_step(&task_output)
            })
            .await;
            output.wait_for_maintenance(next_step.unwrap_or(NextStep::After(DELAY_AFTER_PANIC))).await;
        }
    };
    tokio::join!(poll_loop(&stream, &output, &schedule), seal_loop(&stream, &output, &schedule), maintenance);
}

async fn poll_loop(stream: &Stream, output: &Arc<Output>, schedule: &TaskSchedule) {
    let mut changes = stream.changes();
    loop {
        let sealed = output.sealed.notified();
        let task_output = Arc::clone(output);
        run_step(stream, &schedule.table_permits, move |_| task_output.poll_catching_panic()).await;
        // A poll after each new chunk frees that chunk's records from the head (the table's unsealed part). A fast
        // sealer produces many chunks, so this sleep rate-limits the polls.
        sleep(schedule.table.min).await;
        if output.is_healthy() || !schedule.polls_after_appends {
            tokio::select! {
                _ = changes.changed(), if schedule.polls_after_appends => {}
                () = sleep(schedule.table.max.saturating_sub(schedule.table.min)) => {}
                () = sealed => {}
            }
        }
    }
}

async fn seal_loop(stream: &Stream, output: &Arc<Output>, schedule: &TaskSchedule) {
    let mut changes = stream.changes();
    loop {
        changes.mark_unchanged();
        let task_output = Arc::clone(output);
        let work = move |stream: &Stream| {
            let next_step = stream.run_sealer_step(&task_output);
            // Every append locks `ingest_rate`, so release that lock before calling `due_in`, which may wait for the
            // sealer's lock.
            let has_records = locked(stream.log().ingest_rate()).unsealed > 0;
            (next_step, has_records, task_output.due_in())
        };
        let (next_step, has_records, due_in) = run_step(stream, &schedule.sealer_permits, work)
            .await
            .unwrap_or((NextStep::After(DELAY_AFTER_PANIC), false, None));

        match next_step {
            NextStep::Now => output.sealed.notify_waiters(),
            NextStep::After(delay) => {
                drop(timeout(delay.max(schedule.seal.min), output.configured.notified()).await);
            }
            NextStep::WhenWoken if output.settings().sealing == SealingMode::External => {
                output.configured.notified().await;
            }
            NextStep::WhenWoken => {
                // Use a timer, because no event signals that records have become sealable: by reaching the seal
                // interval, or through a confirmation from the relay that copies the log to NATS `JetStream`.
                let delay = match stream.seal_after() {
                    Some(seal_after) if has_records => {
                        due_in.unwrap_or(seal_after / 20).clamp(schedule.seal.min, schedule.seal.max)
                    }
                    Some(_) => schedule.table.max,
                    None => schedule.seal.max,
                };

                let knows_deadline = due_in.is_some() && !stream.is_single_log();
                let bytes_min = if knows_deadline { SEALER_WAKE_BYTES } else { 0 };
                let appends = wait_for_appends(stream, &mut changes, schedule.seal.min, bytes_min);
                tokio::select! {
                    _ = timeout(delay.max(schedule.seal.min), appends) => {}
                    () = output.configured.notified() => {}
                }
            }
        }
    }
}

/// Sleeps for `pause`, and then waits for a change of the log. Appends end the wait only once they total `bytes_min`.
async fn wait_for_appends(
    stream: &Stream,
    changes: &mut watch::Receiver<()>,
    pause: Duration,
    bytes_min: u64,
) {
    let unsealed = || locked(stream.log().ingest_rate()).unsealed_bytes;
    let initial = unsealed();
    let mut previous = initial;
    sleep(pause).await;
    while changes.changed().await.is_ok() && bytes_min > 0 {
        // An append's bytes may be added to `unsealed_bytes` shortly after its change notification, so wait before
        // reading that counter.
        sleep(pause).await;
        changes.mark_unchanged();
        let current = unsealed();
        if current <= previous || current - initial >= bytes_min {
            break;
        }
        previous = current;
    }
}

async fn wait_for_change(changes: &mut watch::Receiver<()>, time_max: Duration) {
    drop(timeout(time_max, changes.changed()).await);
}

/// Runs `work` on a blocking thread after acquiring one of `permits`. Returns `None` if it panicked or the stream has
/// ended.
async fn run_step<T: Send + 'static>(
    stream: &Stream,
    permits: &Semaphore,
    work: impl FnOnce(&Stream) -> T + Send + 'static,
) -> Option<T> {
    let _permit = permits.acquire().await;
    let stream = stream.clone();
    chunk_store::spawn_store_work(move || stream.run_step(work)).await.ok().flatten()
}
