//! `TasksManager`: owns the data manager's Tokio runtime, and runs the *task loop*, which polls the catalogue for
//! actions and spawns a background task for each.
//!
//! Each data directory also has a *publisher*, the one task that adds chunks to it and writes its journal. The loop
//! passes it changes of leases (named pins that survive a restart), and *intents*: records that a chunk was hidden or
//! made visible again.

pub(crate) mod io_task;
mod shutdown_latch;

use std::num::NonZero;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cancel::CancelToken;
use crate::catalogue::{Action, DataCatalogue, Intent, Wakeup};
use crate::data_dir::publisher::{Publisher, TargetDir, Work};
use crate::download::shared::SharedContext;
use crate::error::{Error, Result};
use crate::pool::{blocking, blocking_anywhere, runs_spawned_tasks};
use crate::sync::lock;
use crate::tasks::shutdown_latch::ShutdownLatch;

/// The task loop measures the free disk space again if its last measurement is this old.
const SPACE_AGE_MAX: Duration = Duration::from_millis(100);

/// The polling interval for free disk space while downloads are paused.
const SPACE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum number of threads that may block on a disk at once.
const BLOCKING_THREADS_MAX: usize = 32;

/// The size of the block that `keep_freed_memory` allocates and frees. glibc then keeps up to twice as much free
/// memory. It ignores blocks above 32 MiB for this purpose.
const FREED_BLOCK_BYTES: usize = 16 << 20;

/// How long `close` waits for running tasks.
const CLOSE_TIME: Duration = Duration::from_secs(10);

/// The threads, the task loop and the tasks of the data manager.
#[derive(Debug)]
pub(crate) struct TasksManager {
    pub(crate) handle: Handle,
    /// Set when the data manager is closed.
    stop: CancelToken,
    shutdown: Arc<ShutdownLatch>,
    /// Whether the task loop was started. If so, it signals `shutdown` when it ends.
    has_loop: bool,
    /// Tasks that do not report to the catalogue, such as verifications. Locked to add one, and to take all at
    /// shutdown.
    other_tasks: Arc<Mutex<JoinSet<()>>>,
}

/// The data that the task loop needs.
#[derive(Debug)]
pub(crate) struct LoopWork {
    pub(crate) shared: Arc<SharedContext>,
    /// Each data directory, with the channel to its publisher.
    pub(crate) targets: Vec<TargetDir>,
    /// Notified when the catalogue may have a new action.
    pub(crate) wakeup: Arc<Wakeup>,
}

impl TasksManager {
    /// Starts a runtime with threads of its own.
    pub(crate) fn new() -> Result<TasksManager> {
        let start_error = |error| Error::io("starting the threads of the tasks manager", error);
        host::ensure_handles(host::RUNTIME_HANDLES).map_err(start_error)?;
        let workers = std::thread::available_parallelism().map_or(1, NonZero::get);
        host::ensure_threads(workers.saturating_add(host::RUNTIME_THREADS)).map_err(start_error)?;

        keep_freed_memory();
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .enable_all()
            .thread_name("data-manager")
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .build()
            .map_err(start_error)?;

        let mut tasks = TasksManager::on(runtime.handle().clone());
        tasks.shutdown = Arc::new(ShutdownLatch::of(runtime));
        Ok(tasks)
    }

    /// Uses the embedding program's runtime, which must outlive the data manager.
    pub(crate) fn on(handle: Handle) -> TasksManager {
        TasksManager {
            handle,
            stop: CancelToken::default(),
            shutdown: Arc::default(),
            has_loop: false,
            other_tasks: Arc::default(),
        }
    }

    /// Starts the task loop and the publishers.
    pub(crate) fn start(&mut self, work: LoopWork, publishers: Vec<Publisher>) {
        let stop = self.stop.clone();
        let other_tasks = Arc::clone(&self.other_tasks);
        let guard =
            LoopGuard { catalogue: Arc::clone(&work.shared.catalogue), shutdown: Arc::clone(&self.shutdown) };
        self.has_loop = true;

        self.handle.spawn(async move {
            let data_dirs: Vec<_> = work.targets.iter().map(|target| Arc::clone(&target.data_dir)).collect();
            run_task_loop(work, publishers, stop).await;
            let mut other_tasks = std::mem::take(&mut *lock(&other_tasks));
            while other_tasks.join_next().await.is_some() {}
            // Nothing writes to the directories any more, so other processes may open them.
            for data_dir in &data_dirs {
                data_dir.release();
            }
            drop(guard);
        });
    }

    /// Runs a future until it ends or the data manager is closed.
    ///
    /// The future is always polled at least once, even if the data manager is closed immediately. Otherwise a
    /// short-lived program would never make progress with it, however often it runs.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        let task = async move {
            tokio::select! {
                biased;
                () = task => {}
                () = stop.cancelled() => {}
            }
        };
        let mut other_tasks = lock(&self.other_tasks);
        // Removes the tasks that have ended.
        while other_tasks.try_join_next().is_some() {}
        other_tasks.spawn_on(task, &self.handle);
    }

    /// Stops all tasks, and waits up to `CLOSE_TIME` for them. Unfinished downloads can be resumed later.
    ///
    /// The wait blocks the calling thread. A multi-threaded runtime continues on its other threads.
    pub(crate) fn close(&self) {
        self.stop();
        if !self.shutdown.done.is_cancelled() && self.can_tasks_run_while_blocked() {
            blocking_anywhere(|| self.shutdown.wait(CLOSE_TIME));
        }
    }

    /// Like `close`, but async. It also works on a single-threaded runtime of the caller.
    pub(crate) async fn close_in_task(&self) {
        self.stop();
        // The timer runs on the data manager's runtime, because the caller's may have none.
        let mut timer = JoinSet::new();
        timer.spawn_on(async { sleep(CLOSE_TIME).await }, &self.handle);
        tokio::select! {
            biased;
            () = self.shutdown.done.cancelled() => {}
            _ = timer.join_next() => {}
        }
    }

    fn stop(&self) {
        self.stop.cancel();
        if !self.has_loop {
            self.shutdown.signal();
        }
    }

    /// Returns whether the tasks can end while this thread blocks. That is always true of a multi-threaded runtime. A
    /// single-threaded one runs tasks only inside its `block_on`. If this thread belongs to `spawn_blocking` (it has
    /// a task id, but runs no spawned tasks), another thread is assumed to be in that `block_on`.
    fn can_tasks_run_while_blocked(&self) -> bool {
        self.handle.runtime_flavor() != RuntimeFlavor::CurrentThread
            || (tokio::task::try_id().is_some() && !runs_spawned_tasks())
    }
}

impl Drop for TasksManager {
    fn drop(&mut self) {
        // After an explicit close, the caller has already waited.
        if !self.stop.is_cancelled() {
            self.close();
        }
    }
}

/// Closes the catalogue and signals shutdown when the task loop ends, even after a panic or if its runtime was dropped.
/// Calls are rejected from then on, because nothing would carry them out.
struct LoopGuard {
    catalogue: Arc<DataCatalogue>,
    shutdown: Arc<ShutdownLatch>,
}

impl Drop for LoopGuard {
    fn drop(&mut self) {
        self.catalogue.close();
        self.shutdown.signal();
    }
}

/// Makes glibc keep freed memory for the bodies of later downloads.
///
/// glibc keeps free memory up to twice the size of the largest block that was ever freed, and returns the rest to the
/// kernel. If the largest block is the buffer of one body, later bodies need new pages from the kernel, which costs a
/// tenth of all CPU time. Freeing one large block raises that threshold. The block is never written, so it uses no
/// physical memory.
fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(FREED_BLOCK_BYTES)));
}

/// The task loop: starts the catalogue's actions until it is stopped, and then shuts down in order.
async fn run_task_loop(work: LoopWork, publishers: Vec<Publisher>, stop: CancelToken) {
    let mut publishing: JoinSet<()> = publishers.into_iter().map(Publisher::run).collect();
    let mut tasks: JoinSet<()> = JoinSet::new();
    let mut space_measured_at = None;
    loop {
        let now = work.shared.catalogue.now();
        if space_measured_at.is_none_or(|at| now.saturating_sub(at) >= SPACE_AGE_MAX) {
            measure_free_space(&work);
            space_measured_at = Some(now);
        }

        while let Some(action) = work.shared.catalogue.next_action() {
            start_action(&work, action, &mut tasks, &stop).await;
        }

        let mut wait = work.shared.catalogue.next_time();
        if work.shared.catalogue.read(|state| state.disks.are_paused()) {
            // There is no notification when space becomes free, so the task loop checks regularly.
            wait = Some(wait.map_or(SPACE_POLL_INTERVAL, |wait| wait.min(SPACE_POLL_INTERVAL)));
        }

        // The branches are polled in a fixed order, so that a simulation depends on its seed alone.
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = work.wakeup.notified() => {}
            Some(ended) = tasks.join_next() => {
                if let Err(error) = ended {
                    // The task has not reported its end, so its chunk stays as it is until the next startup.
                    tracing::error!(%error, "an IO task panicked");
                }
            }
            () = sleep(wait.unwrap_or(Duration::MAX)), if wait.is_some() => {}
        }
    }

    // Shutdown begins. Cancels the running downloads, and waits for all tasks.
    work.shared.catalogue.change(|state, effects| effects.cancels = state.running());
    while tasks.join_next().await.is_some() {}

    // Records deletions that were requested just before the end, so that the next startup does not undo them.
    write_intents(&work.targets, work.shared.catalogue.change(|state, _| state.take_intents())).await;
    for action in work.shared.catalogue.change(|state, _| state.last_actions()) {
        start_action(&work, action, &mut tasks, &stop).await;
    }
    while tasks.join_next().await.is_some() {}

    compact_journals(&work.targets).await;
    // This drops the senders of the publishers' channels, which makes the publishers end.
    drop(work);
    while publishing.join_next().await.is_some() {}
}

/// Measures the free space of each data directory, and reports it to the catalogue.
fn measure_free_space(work: &LoopWork) {
    for target in &work.targets {
        let data_dir = &target.data_dir;
        let catalogue = &work.shared.catalogue;
        let allocated_before = catalogue.read(|state| state.disks.allocated_total(data_dir.dir));
        match blocking(|| data_dir.disk.space()) {
            Ok(space) => {
                catalogue.change(|state, effects| {
                    let free = state.disks.corrected_free(data_dir.dir, space.free, allocated_before);
                    state.disks.set_free(data_dir.dir, free, effects);
                });
            }
            Err(error) => tracing::warn!(%error, "the free space is not known"),
        }
    }
}

/// Spawns the task for an action, or passes the action to a publisher.
async fn start_action(work: &LoopWork, action: Action, tasks: &mut JoinSet<()>, stop: &CancelToken) {
    let target = |dir: u16| work.targets.get(usize::from(dir)).cloned();
    let shared = Arc::clone(&work.shared);
    match action {
        Action::Download(order) => {
            let Some(target) = target(order.dir) else { return };
            tasks.spawn(io_task::download_chunk(shared, target, order));
        }
        Action::Remove(removal) => {
            tasks.spawn(io_task::remove(shared, work.targets.clone(), removal));
        }
        Action::Discard { task, id, dir } => {
            let Some(target) = target(dir) else { return };
            tasks.spawn(io_task::discard(shared, target, task, id));
        }
        Action::Recheck(unavailable_copies) => {
            tasks.spawn(io_task::recheck(shared, work.targets.clone(), unavailable_copies, stop.clone()));
        }
        Action::Lease(lease) => {
            let Some(target) = target(lease.dir) else { return };
            // This fails only if the publisher has panicked.
            drop(target.publisher.send(Work::Lease(lease)).await);
        }
        Action::WriteIntents(intents) => write_intents(&work.targets, intents).await,
    }
}

/// Passes the intents to every publisher. Each records those of its own data directory.
async fn write_intents(targets: &[TargetDir], intents: Vec<Intent>) {
    for target in targets {
        drop(target.publisher.send(Work::WriteIntents(intents.clone())).await);
    }
}

/// Compacts each journal into a new snapshot, so that the next startup is fast.
async fn compact_journals(targets: &[TargetDir]) {
    for target in targets {
        let (reply, compacted) = tokio::sync::oneshot::channel();
        // An error means that the publisher has already ended.
        drop(target.publisher.send(Work::Compact(reply)).await);
        drop(compacted.await);
    }
}
