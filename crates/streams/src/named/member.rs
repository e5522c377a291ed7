//! `NamedStream`: a stream with its name and its one table.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use host::locked;
use sealer::Error::{Damaged, Halted};
use sealer::{
    Continuation, Dataset, Halt, Loss, Manifest, NewestRows, Pin, Store, Upkeep, accept_loss, continue_store,
};
use tokio::sync::Notify;

use crate::change::Change;
use crate::error::{Error, blocking};
use crate::log::home::Home;
use crate::log::trim::Trim;
use crate::named::claim::Tenure;
use crate::named::dir::{Description, StreamsDir};
use crate::named::erasure::Erasures;
use crate::named::flow::Flow;
use crate::named::name::table_of;
use crate::named::plan::{OwnPlan, RECORDS, plan_of};
use crate::named::rules::Rules;
use crate::output::{Output, OutputSettings, Sealing};
use crate::stream::{Stream, StreamSettings};
use crate::streams::Streams;

/// A stream with its name and its one table.
#[derive(Debug)]
pub struct NamedStream {
    name: String,
    pub(crate) table: String,
    stream: Stream,
    pub(crate) output: Arc<Output>,
    pub(crate) store: Store,
    tenure: Arc<Tenure>,
    /// Locked while its settings are changed.
    settings: Mutex<(Description, Rules)>,
    pub(crate) flow: Mutex<Flow>,
    pub(crate) erasures: Erasures,
    /// Whether its log may keep its file handles.
    pub(crate) is_awake: AtomicBool,
    /// Tells its sealer of new settings, and producers of a new chunk.
    pub(crate) configured: Notify,
    pub(crate) sealed: Notify,
    /// Each step of its tasks holds this, so that none is still running when it is true.
    is_ended: RwLock<bool>,
}

impl NamedStream {
    /// Nothing is read yet, so that a thousand streams can start at once.
    pub(crate) fn new(
        (table, description): (String, Description),
        (home, store, tenure): (Home, Store, Arc<Tenure>),
        rules: &Rules,
        streams: &Streams,
    ) -> NamedStream {
        let stream = Stream::new(home, streams.objects().scratch(), streams.clock());
        stream.take_settings(settings(&description, rules, &store, &tenure));
        let output = stream.outputs().pop().expect("its settings have one output");
        let (flow, erasures, is_awake, configured, sealed, is_ended) = Default::default();
        let (name, settings) = (description.name.clone(), Mutex::new((description, rules.clone())));
        NamedStream {
            name,
            table,
            stream,
            output,
            store,
            tenure,
            settings,
            flow,
            erasures,
            is_awake,
            configured,
            sealed,
            is_ended,
        }
    }

    /// Returns its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of its table, without the namespace.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns the URL of its store.
    pub fn store_url(&self) -> &str {
        self.store.url()
    }

    /// Returns the stream. Appends go through [`NamedStreams::append`](crate::NamedStreams::append).
    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Returns its table with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`Output::snapshot`], also if the store is needed and has been silent for some seconds.
    pub async fn snapshot(&self) -> Result<Dataset, Error> {
        let output = Arc::clone(&self.output);
        self.output.unless_silent(blocking(move || Ok(output.snapshot()?))).await
    }

    /// Returns the last rows of its table.
    ///
    /// # Errors
    /// Those of [`NamedStream::snapshot`] and of [`Dataset::newest_rows`].
    pub async fn newest_rows(&self, count: usize) -> Result<NewestRows, Error> {
        let (table, store) = (self.snapshot().await?, self.store.clone());
        blocking(move || Ok(table.newest_rows(&store, count)?)).await
    }

    /// Lets its log continue its table, if the daemon before has sealed a last chunk during the take-over.
    pub(crate) fn continue_table(&self) -> Result<(), Error> {
        self.tenure.expect_own()?;
        let (plan, store, log) = self.output.parts()?;
        continue_store(&plan, &log, &store, Continuation::default())?;
        Ok(self.output.refresh()?)
    }

    /// Returns its grace, and when its rows expire.
    pub fn upkeep(&self) -> Upkeep {
        self.rules().upkeep_of(&self.table)
    }

    /// Removes the records of expired rows from the log, as far as the consumers have seen them.
    pub(crate) fn trim_expired(&self) {
        let known = self.output.outlook().filter(|_| !self.upkeep().expire.is_empty());
        let Some((table, next)) = known.and_then(|known| Some((known.dataset, known.first_unsealed?))) else {
            return;
        };
        let has_rows = |chunk: &&Manifest| chunk.files.values().any(|file| file.rows > 0);
        let (first, last) = (table.chunks().iter().find(has_rows), table.chunks().last());
        // A log that continues a table has other ids, so the records are counted back from the last sealed one.
        let sealed_and_kept =
            first.zip(last).map_or(0, |(first, last)| last.last_transid - first.first_transid + 1);
        let before = next.get().saturating_sub(sealed_and_kept);
        if last.is_some() && self.stream.reader().is_ok_and(|log| log.first_id().get() < before) {
            let trim = Trim { before: Some(before), seen_by_all: true, ..Trim::default() };
            self.stream.take_trim(Change::Trim(trim));
        }
    }

    /// Returns what its store has lost.
    pub(crate) fn loss(&self) -> Result<Loss, Error> {
        // The position is read first, so that a sealer that runs does not seem to be ahead of the store.
        let sealed = self
            .stream
            .reader()?
            .consumer_status(&self.output.plan()?.consumer)?
            .and_then(|own| own.position);
        let mut loss = Loss::of(&self.store)?;
        if loss.broken_chain.is_none() {
            loss.broken_chain = match self.output.refresh() {
                Err(
                    error
                    @ (Damaged { .. } | Halted(Halt::StoreBehind { .. } | Halt::TrimmedUnsealed { .. })),
                ) => {
                    // A lost file of the last chunk is among the lost chunks.
                    Some(error.to_string()).filter(|_| loss.chunks.is_empty())
                }
                refreshed => {
                    let unsealed =
                        refreshed.map(|()| self.output.outlook().and_then(|known| known.first_unsealed))?;
                    unsealed
                        .filter(|first| Some(*first) <= sealed)
                        .map(|first| format!("those from record {first} on are missing"))
                }
            };
        }
        Ok(loss)
    }

    /// Gives up what its store has lost. If the newest chunks are gone with their manifests, it seals again what the
    /// log still has.
    pub(crate) fn accept_loss(&self) -> Result<Loss, Error> {
        self.tenure.expect_own()?;
        let ((plan, store, log), loss, mut how) =
            (self.output.parts()?, self.loss()?, Continuation::default());
        how.accepts_loss = true;
        if !loss.is_empty() {
            self.output.without_sealer(|| {
                accept_loss(&store, &self.stream.log().clock)
                    .and_then(|_| continue_store(&plan, &log, &store, how))
            })?;
            self.doubt_erasures();
        }
        self.configured.notify_one();
        if self.output.refresh().is_err() {
            // If the loss has hit a pin, a sealer has to make the rows again.
            self.output.seal()?;
            self.output.refresh()?;
        }
        self.output.look();
        Ok(loss)
    }

    pub(crate) fn rules(&self) -> Rules {
        locked(&self.settings).1.clone()
    }

    pub(crate) fn set_rules(&self, rules: &Rules) {
        let mut own = locked(&self.settings);
        own.1.clone_from(rules);
        self.stream.take_settings(settings(&own.0, rules, &self.store, &self.tenure));
        self.configured.notify_one();
    }

    /// Chooses the type of a column, and returns when the table has it. After a failure or a crash, the sealer goes on
    /// with it.
    pub(crate) fn pin(&self, pin: Pin, dir: &StreamsDir) -> Result<(), Error> {
        self.tenure.expect_own()?;
        let table = self.output.snapshot()?;
        let pin = table.shape().iter().fold(pin, |pin, shape| shape.with_keys(pin));
        {
            let mut own = locked(&self.settings);
            let mut description = own.0.clone();
            description.pins.retain(|known| known.path() != pin.path());
            description.pins.push(pin);
            dir.describe(&self.table, &description)?;
            self.stream.take_settings(settings(&description, &own.1, &self.store, &self.tenure));
            own.0 = description;
        }
        // A sealer with a new plan applies its pins first.
        self.output.seal()?;
        Ok(self.output.refresh()?)
    }

    /// Does work on its log or its store, unless it has ended. Afterwards a quiet log has no file handles.
    pub(crate) fn step<T>(&self, work: impl FnOnce(&NamedStream) -> T) -> Option<T> {
        let is_ended = self.is_ended.read().unwrap_or_else(PoisonError::into_inner);
        let done = (!*is_ended).then(|| work(self));
        if !self.is_awake.load(Ordering::Relaxed) {
            self.stream.log().rest();
        }
        done
    }

    /// Waits for the steps that run, and closes the log.
    pub(crate) fn end(&self) {
        *self.is_ended.write().unwrap_or_else(PoisonError::into_inner) = true;
        self.close();
    }

    pub(crate) fn close(&self) {
        if let Err(error) = self.stream.close() {
            tracing::debug!(stream = self.name, %error, "its log had failed before it was closed");
        }
    }
}

fn settings(description: &Description, rules: &Rules, store: &Store, tenure: &Arc<Tenure>) -> StreamSettings {
    let plan = plan_of(description, store, rules.seal_after);
    let upkeep = rules.upkeep_of(&table_of(&description.name));
    let source = Arc::new(OwnPlan { plan, upkeep, store: store.clone(), tenure: Arc::clone(tenure) });
    let output = OutputSettings { name: RECORDS.to_owned(), source, sealing: Sealing::Forced };
    StreamSettings { keep: rules.keep.clone(), outputs: vec![output], followers: Vec::new() }
}
