//! The tasks that keep a stream up to date. Each has its own pace, so a store that hangs delays no look at the log.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::change::Change;
use crate::error::Error;
use crate::log::keep::Keep;
use crate::output::{Output, Sealing, Turn};
use crate::stream::Stream;

/// How often a log is looked at, and each of its datasets.
const LOG_EVERY: Duration = Duration::from_secs(1);
const OUTPUT_EVERY: Duration = Duration::from_secs(2);

/// How long a sealer waits for an append of this process. Nothing tells it of those of another process, of a
/// relay's progress, or that records have become old.
const SEAL_EVERY: Duration = Duration::from_millis(250);

/// The pause of a sealer between two looks for a chunk, so that it does not look after each append.
const SEAL_PAUSE: Duration = Duration::from_millis(10);

/// A running task. Dropping it ends the task, but not a step that a thread has begun.
#[derive(Debug)]
pub struct Task(AbortHandle);

impl Task {
    /// Starts work on a runtime.
    pub fn start(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(runtime.spawn(work).abort_handle())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs a step in a thread. A panic has printed its message, and the next turn tries again.
pub(crate) async fn step<S: Clone + Send + 'static, T: Send + 'static>(
    of: &S,
    work: fn(&S) -> T,
) -> Option<T> {
    let of = of.clone();
    chunk_store::spawn_store_work(move || work(&of)).await.ok()
}

pub(crate) async fn tend_log(stream: Stream) {
    let look = async {
        loop {
            step(&stream, Stream::take_look).await;
            sleep(LOG_EVERY).await;
        }
    };
    let retain = async {
        loop {
            // The change notes every other failure itself.
            if let Err(crash @ Error::Interrupted) = stream.change(Change::Retain).await {
                stream.note_not_trimmed(crash);
            }
            sleep(Keep::EVERY).await;
        }
    };
    tokio::join!(look, retain);
}

/// `changes` tells of the stream's appends, and `configured` of new settings.
pub(crate) async fn tend_output(
    output: Arc<Output>,
    mut changes: watch::Receiver<()>,
    configured: Arc<Notify>,
) {
    let sealed = Notify::new();
    let look = async {
        loop {
            step(&output, |output| output.take_look()).await;
            // After a chunk the head can let go of its records, but a fast sealer makes many chunks.
            sleep(SEAL_EVERY).await;
            drop(timeout(OUTPUT_EVERY, sealed.notified()).await);
        }
    };
    let seal = async {
        loop {
            match step(&output, |output| output.take_turn()).await.unwrap_or(Turn::After(OUTPUT_EVERY)) {
                Turn::Now => sealed.notify_one(),
                Turn::Soon if output.settings().sealing == Sealing::Elsewhere => configured.notified().await,
                Turn::Soon => {
                    sleep(SEAL_PAUSE).await;
                    drop(timeout(SEAL_EVERY, changes.changed()).await);
                }
                Turn::After(pause) => drop(timeout(pause, configured.notified()).await),
            }
        }
    };
    let keep_up = async {
        loop {
            let turn = step(&output, |output| output.take_upkeep_turn()).await;
            output.until_upkeep(turn.unwrap_or(Turn::After(OUTPUT_EVERY))).await;
        }
    };
    tokio::join!(look, seal, keep_up);
}
