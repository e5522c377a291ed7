//! `AsyncSealer`: a sealer for async programs. A [`Sealer`] blocks its thread, so for each step it is moved into a
//! blocking task, which returns it with the step's result.

use std::panic::resume_unwind;

use chunk_store::{Error, Manifest};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::seal::sealer::{Sealer, Step};

/// A [`Sealer`] with an async interface. It runs on tokio's blocking thread pool.
///
/// ```
/// use sealer::{AsyncSealer, Plan, Sealer, Source};
///
/// # let home = tempfile::tempdir()?;
/// # let (dir, store) = (home.path().join("log"), format!("file://{}", home.path().join("store").display()));
/// # let log = rtrans::Log::open(&dir, rtrans::Options::default())?;
/// # for _ in 0..10 { log.append(rtrans::TypeNo(1), b"x")?; }
/// # let plan = Plan::parse(&format!(r#"dataset = "trial"
/// #     store = "{store}"
/// #     numbering = "one-per-block"
/// #     finality = {{ lag = 0 }}
/// #     cut = {{ records = 5 }}
/// #     table = [{{ file = "records.parquet", columns = "raw" }}]"#))?;
/// # let reader = rtrans::Reader::open(&dir)?;
/// # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
/// let mut sealer = AsyncSealer::new(Sealer::open(plan, Source::Reader(reader))?);
/// let chunk = sealer.next().await?;
/// assert_eq!(chunk.first_block..=chunk.last_block, 0..=4);
/// # Ok::<(), sealer::Error>(())
/// # })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct AsyncSealer {
    /// `None` while a step runs.
    idle_sealer: Option<Box<Sealer>>,
    /// The task of the running step. It is kept here, so that it outlives a cancelled call.
    task: Option<JoinHandle<TaskOutput>>,
}

/// What the blocking task returns.
#[derive(Debug)]
struct TaskOutput {
    sealer: Box<Sealer>,
    step: Result<Step, Error>,
}

impl AsyncSealer {
    /// Wraps a sealer.
    pub fn new(sealer: Sealer) -> AsyncSealer {
        AsyncSealer { idle_sealer: Some(Box::new(sealer)), task: None }
    }

    /// Waits until a chunk is sealed, and returns it. If the future is dropped earlier, the current step
    /// still runs to its end, and the next call returns its result.
    ///
    /// # Errors
    /// Those of [`Sealer::step`]. After any error it can be called again.
    pub async fn next(&mut self) -> Result<Manifest, Error> {
        loop {
            match self.step().await? {
                Step::Sealed(chunk) => return Ok(*chunk),
                Step::Overtaken | Step::Waiting { .. } => {}
            }
        }
    }

    /// Returns the sealer between two calls, for example to read its rejected records. `None` while the step of a
    /// cancelled call is outstanding.
    pub fn sealer(&self) -> Option<&Sealer> {
        self.idle_sealer.as_deref()
    }

    /// Runs one step, and waits for new records if there is nothing to seal.
    async fn step(&mut self) -> Result<Step, Error> {
        // Without an idle sealer, a cancelled call has left its task behind, and this call awaits that one.
        if let Some(mut sealer) = self.idle_sealer.take() {
            self.task = Some(spawn_blocking(|| {
                let step = match sealer.step() {
                    Ok(Step::Waiting { records }) => sealer.wait().map(|()| Step::Waiting { records }),
                    step => step,
                };
                TaskOutput { sealer, step }
            }));
        }
        let task = self.task.as_mut().expect("a sealer is idle or at work");
        let TaskOutput { sealer, step } =
            task.await.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        self.idle_sealer = Some(sealer);
        step
    }
}
