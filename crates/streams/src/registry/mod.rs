//! `Streams`: the registry of all streams of a process. They share one runtime and one memory budget.

pub(crate) mod groups;
mod journal;
mod lifecycle;
mod monitors;
mod spill;
mod startup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::RandomState;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use budget::Budget;
use futures_util::StreamExt;
use host::{Clock, locked};
use quantity::show_bytes;
use sealer::{Objects, Scratch};
use tokio::runtime::Handle;
use tokio::sync::Mutex as AsyncMutex;

use crate::condition::{Condition, ConditionKind};
use crate::error::{Error, NoStream};
use crate::log::idempotency::DedupPools;
use crate::log::location::LogLocation;
use crate::log::retention::LogRetention;
use crate::log::stream_log::StreamLog;
use crate::metadata::StreamMetadata;
use crate::metadata::defaults::StreamDefaults;
use crate::metadata::definitions::DefinitionMap;
use crate::metadata::name::{ensure_stream_name, table_of, table_of_folder};
use crate::metadata::settings::EffectiveSettings;
use crate::node::table_cache::TableCache;
use crate::node::{Node, NodeConfig};
use crate::output::Output;
use crate::registry::groups::Groups;
use crate::stream::background::{TaskSchedule, run_log_tasks, run_output_tasks};
use crate::task::blocking;

use crate::stream::{NamedStream, SingleLogConfig, Stream};
use crate::task::Task;

/// Returns how many named streams may be *active*, which means that they keep their files open. Idle streams reopen them
/// for each write. An active stream holds up to seven descriptors, so together they stay below half of the process's limit.
fn active_streams_max() -> usize {
    (host::spare_handles() / 2).clamp(1, 64)
}

/// How many Iceberg tables a stop publishes at once.
const PUBLISHERS_MAX: usize = 16;

/// If more streams than this keep their log files open, a log frees its write buffers after an append above
/// [`BUFFERED_BYTES_MAX`].
const BUFFERED_STREAMS_MAX: usize = 8;
const BUFFERED_BYTES_MAX: usize = 128 << 10;

/// The number of lock stripes, which limits how many streams can be created or removed concurrently.
const TABLE_LOCK_STRIPES: usize = 8;

/// The streams of a process. Their background tasks run until the stream is removed, or the last clone of this handle
/// is dropped. Cloning is cheap.
///
/// Producers create named streams once the [node is open](Streams::open_node). Single logs come from the configuration.
#[derive(Clone, Debug)]
pub struct Streams(Arc<Registry>);

#[derive(Debug)]
struct Registry {
    /// `None` in a simulation, which runs the background steps itself.
    runtime: Option<Handle>,
    clock: Clock,
    objects: Objects,
    key_memory: DedupPools,
    /// The intervals and concurrency limits of the background tasks of single logs.
    single_log_schedule: Arc<TaskSchedule>,
    /// The intervals and concurrency limits of the background tasks of named streams.
    named_schedule: Arc<TaskSchedule>,
    node: OnceLock<Arc<Node>>,
    groups: Groups,
    state: Mutex<RegistryState>,
    /// Locks striped by table name, held while a stream is created or removed.
    table_locks: [Arc<AsyncMutex<()>>; TABLE_LOCK_STRIPES],
    hasher: RandomState,
    change_count: AtomicU64,
}

#[derive(Debug, Default)]
struct RegistryState {
    entries: BTreeMap<StreamKey, RegistryEntry>,
    /// The number of named streams, including those being created.
    named_count: usize,
    /// The tables of removed streams whose files are not deleted yet.
    pending_removals: BTreeSet<String>,
    /// The tables whose streams cannot be opened.
    unreadable: BTreeMap<String, UnreadableStream>,
    /// The tables of the active streams (those that keep their log files open), in the order of their activation. The
    /// first is evicted first.
    active: VecDeque<String>,
    /// Set if the data directory was moved or unmounted, with the error message.
    dir_error: Option<String>,
    /// The free disk space at the last check.
    free_bytes: Option<u64>,
    monitors: Vec<Task>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StreamKey {
    /// The path of a single log.
    Log(String),
    /// The table of a named stream.
    Table(String),
}

#[derive(Debug)]
struct RegistryEntry {
    stream: Stream,
    log_task: Option<Task>,
    output_tasks: Vec<(Arc<Output>, Task)>,
}

#[derive(Clone, Debug)]
struct UnreadableStream {
    error: Error,
    /// Whether the local metadata is lost, so that the store's copy may replace it.
    lacks_metadata: bool,
}

impl Streams {
    /// Creates an empty registry. The unsealed records of all streams share `scratch`, and their idempotency keys and
    /// producer states share the memory pools of `budget`.
    pub fn new(runtime: &Handle, scratch: &Scratch, budget: &Budget, clock: &Clock) -> Streams {
        let streams = Streams::build(Some(runtime.clone()), scratch, DedupPools::from_budget(budget), clock);
        streams.spawn_monitor(monitors::sweep_snapshots(streams.0.objects.clone()));
        streams
    }

    /// Like [`Streams::new`], but starts no background tasks. The caller runs their steps, as a simulation does.
    pub fn without_tasks(scratch: &Scratch, clock: &Clock) -> Streams {
        Streams::build(None, scratch, DedupPools::default(), clock)
    }

    fn build(runtime: Option<Handle>, scratch: &Scratch, key_memory: DedupPools, clock: &Clock) -> Streams {
        Streams(Arc::new(Registry {
            runtime,
            clock: clock.clone(),
            objects: Objects::new(scratch, clock),
            key_memory,
            single_log_schedule: Arc::new(TaskSchedule::for_single_logs()),
            named_schedule: Arc::new(TaskSchedule::for_named_streams()),
            node: OnceLock::new(),
            groups: Groups::default(),
            state: Mutex::default(),
            table_locks: Default::default(),
            hasher: RandomState::new(),
            change_count: AtomicU64::new(0),
        }))
    }

    fn spawn_monitor(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.0.runtime {
            let task = Task::spawn(runtime, work);
            locked(&self.0.state).monitors.push(task);
        }
    }

    /// Opens a single log, or reconfigures the open log with this path, which keeps its location. May block on the
    /// disk. Must not be called concurrently for the same path.
    pub fn open_log(&self, path: &str, location: LogLocation, settings: SingleLogConfig) -> Stream {
        let stream = self
            .log(path)
            .unwrap_or_else(|| Stream::single_log(self.new_log(location), self.0.objects.scratch()));
        // Apply the settings, which register the log's consumers, before the background tasks start. Otherwise
        // retention could trim records that those consumers need.
        stream.configure(settings);
        self.register(StreamKey::Log(path.to_owned()), &stream);
        stream
    }

    fn new_log(&self, location: LogLocation) -> StreamLog {
        StreamLog::new(location, &self.0.clock, &self.0.key_memory)
    }

    /// Registers a stream, and ensures that one background task runs for its log and for each of its current outputs.
    fn register(&self, key: StreamKey, stream: &Stream) {
        let outputs = stream.outputs();
        let mut state = locked(&self.0.state);
        let schedule = match key {
            StreamKey::Log(_) => &self.0.single_log_schedule,
            StreamKey::Table(_) => &self.0.named_schedule,
        };
        let entry = state.entries.entry(key).or_insert_with(|| RegistryEntry {
            stream: stream.clone(),
            log_task: None,
            output_tasks: Vec::new(),
        });
        let Some(runtime) = &self.0.runtime else { return };
        if entry.log_task.is_none() {
            entry.log_task = Some(Task::spawn(runtime, run_log_tasks(stream.clone(), Arc::clone(schedule))));
        }
        entry.output_tasks.retain(|(running, _)| outputs.iter().any(|output| Arc::ptr_eq(running, output)));
        for output in outputs {
            if !entry.output_tasks.iter().any(|(running, _)| Arc::ptr_eq(running, &output)) {
                let work = run_output_tasks(stream.clone(), Arc::clone(&output), Arc::clone(schedule));
                entry.output_tasks.push((output, Task::spawn(runtime, work)));
            }
        }
    }

    /// Returns the single log with this path.
    pub fn log(&self, path: &str) -> Option<Stream> {
        self.lookup(&StreamKey::Log(path.to_owned()))
    }

    /// Stops the background tasks of a single log, and closes it. May block on the disk, but not on a store.
    pub fn close_log(&self, path: &str) {
        let removed = locked(&self.0.state).entries.remove(&StreamKey::Log(path.to_owned()));
        // Dropping the registry entry aborts the stream's background tasks before the log is closed.
        if let Some(stream) = removed.map(|entry| entry.stream) {
            stream.close_quietly();
        }
    }

    fn lookup(&self, key: &StreamKey) -> Option<Stream> {
        locked(&self.0.state).entries.get(key).map(|entry| entry.stream.clone())
    }

    /// Returns all streams: single logs ordered by path, then named streams ordered by table.
    pub fn all(&self) -> Vec<Stream> {
        locked(&self.0.state).entries.values().map(|entry| entry.stream.clone()).collect()
    }

    /// Returns the single logs.
    pub fn logs(&self) -> Vec<Stream> {
        let state = locked(&self.0.state);
        // Single logs sort before all named streams, so the range ends at the smallest possible table key.
        state
            .entries
            .range(..StreamKey::Table(String::new()))
            .map(|(_, entry)| entry.stream.clone())
            .collect()
    }

    /// Returns the named streams, ordered by table.
    pub fn named(&self) -> Vec<NamedStream> {
        self.all().iter().filter_map(Stream::as_named).collect()
    }

    /// Returns a named stream, and marks it as active, so that it keeps its log files open. Does not block.
    ///
    /// # Errors
    /// [`Error::NoStream`]; [`Error::Invalid`] if the name is invalid.
    pub fn get(&self, name: &str) -> Result<NamedStream, Error> {
        let stream = self.find(name)?;
        self.mark_active(&stream);
        Ok(stream)
    }

    /// Like [`Streams::get`], but does not mark the stream as active, so its log need not keep its files open.
    ///
    /// # Errors
    /// Same as [`Streams::get`].
    pub fn find(&self, name: &str) -> Result<NamedStream, Error> {
        self.node()?;
        ensure_stream_name(name)?;
        match self.by_table(&table_of(name))? {
            Some(stream) if stream.name() == name => Ok(stream),
            _ => Err(NoStream::Unknown(name.to_owned()).into()),
        }
    }

    /// Returns the stream of a table. An unreadable stream is an error, so that no client mistakes it for a removed
    /// one.
    pub(crate) fn by_table(&self, table: &str) -> Result<Option<NamedStream>, Error> {
        let state = locked(&self.0.state);
        if let Some(entry) = state.entries.get(&StreamKey::Table(table.to_owned())) {
            return Ok(entry.stream.as_named());
        }
        if let Some(unreadable) = state.unreadable.get(table) {
            return Err(unreadable.error.clone());
        }
        Ok(None)
    }

    /// Returns the sorted table names of all named streams, including unreadable ones.
    pub(crate) fn tables(&self) -> Vec<String> {
        let state = locked(&self.0.state);
        let mut tables: BTreeSet<String> = state.unreadable.keys().cloned().collect();
        for key in state.entries.keys() {
            if let StreamKey::Table(table) = key {
                tables.insert(table.clone());
            }
        }
        tables.into_iter().collect()
    }

    /// Returns the name of the stream that a table belongs to. Does not block.
    pub fn name_of_table(&self, table: &str) -> Option<String> {
        self.lookup(&StreamKey::Table(table_of(table))).map(|stream| stream.name().to_owned())
    }

    /// Returns when the stream of a table was created, in milliseconds since 1970. Does not block.
    pub fn creation_time_of_table(&self, table: &str) -> Option<u64> {
        Some(self.by_table(table).ok()??.state.metadata().made_ms)
    }

    /// Returns the name of the stream whose table is in this folder of the namespace. Does not block.
    pub fn name_of_folder(&self, folder: &str) -> Option<String> {
        let candidates = match table_of_folder(folder) {
            Some(table) => Vec::from_iter(self.by_table(table).ok()?),
            // The folder name may have truncated the table name, so every stream is a candidate.
            None => self.named(),
        };
        let owns_folder = |stream: &NamedStream| stream.state.metadata().folder() == folder;
        candidates.into_iter().find(owns_folder).map(|stream| stream.name().to_owned())
    }

    /// Counts a change that has appended `bytes`, and marks its stream as active, so that it keeps its log files open.
    pub(crate) fn record_change(&self, stream: &Stream, bytes: usize) {
        self.0.change_count.fetch_add(1, Ordering::Relaxed);
        self.mark_active(stream);
        if bytes > BUFFERED_BYTES_MAX
            && locked(&self.0.state).active.len() > BUFFERED_STREAMS_MAX
            && let Some(opened) = stream.log().last_opened()
            && let Some(writer) = &opened.writer
        {
            writer.free_buffers();
        }
    }

    /// Returns a counter that increases with every change to a stream. Does not block.
    pub fn change_count(&self) -> u64 {
        self.0.change_count.load(Ordering::Relaxed)
    }

    /// Marks a stream as active, so that it keeps its log files open. If too many streams are active, evicts the one
    /// that was activated first, which closes its files.
    fn mark_active(&self, stream: &Stream) {
        let is_active = stream.is_active();
        if is_active.load(Ordering::Relaxed) || is_active.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut state = locked(&self.0.state);
        state.active.extend(stream.table().map(str::to_owned));
        if state.active.len() > active_streams_max()
            && let Some(table) = state.active.pop_front()
            && let Some(entry) = state.entries.get(&StreamKey::Table(table))
            && let Some(runtime) = &self.0.runtime
        {
            let evicted = entry.stream.clone();
            evicted.is_active().store(false, Ordering::Relaxed);
            // Run an empty step to close the evicted stream's log files: `run_step` closes them whenever the stream is
            // not active.
            runtime.spawn_blocking(move || evicted.run_step(|_| ()));
        }
    }

    /// Returns the configuration that all named streams share, or `None` if this server has no named streams.
    pub fn node_config(&self) -> Option<&NodeConfig> {
        self.0.node.get().map(|node| &node.config)
    }

    pub(crate) fn node(&self) -> Result<&Arc<Node>, Error> {
        self.0.node.get().ok_or(NoStream::NoNode.into())
    }

    /// Returns the schemas and views. [`EditDefinitions`](crate::EditDefinitions) changes them. Does not block.
    ///
    /// # Errors
    /// Fails if the server has no named streams, is fenced, or can read no copy of them.
    pub fn definitions(&self) -> Result<Arc<DefinitionMap>, Error> {
        let node = self.node()?;
        node.ownership.ensure_not_fenced()?;
        node.definitions.current()
    }

    /// Returns the free space on the disk of the named streams, as of the last check.
    pub fn free_bytes(&self) -> Option<u64> {
        locked(&self.0.state).free_bytes
    }

    /// Returns the default log retention.
    pub fn default_log_retention(&self) -> Vec<LogRetention> {
        self.0.node.get().map_or_default(|node| node.defaults().log_retention.clone())
    }

    /// Returns the settings that a new stream with this name would have. Does not block.
    ///
    /// # Errors
    /// Fails if the server has no named streams.
    pub fn effective_settings_for_new(&self, name: &str) -> Result<EffectiveSettings, Error> {
        Ok(EffectiveSettings::resolve(&StreamMetadata::with_name(name), &self.node()?.defaults()))
    }

    /// Sets the defaults for named streams, and the cache that holds copies of their table files. Erasures and removals
    /// must evict from that cache, so they cannot finish until this method has been called.
    pub fn configure(&self, defaults: StreamDefaults, cache: Arc<dyn TableCache>) {
        let Some(node) = self.0.node.get() else { return };
        node.cache.set(cache);
        let defaults = Arc::new(defaults);
        let previous = std::mem::replace(&mut *locked(&node.defaults), Arc::clone(&defaults));
        if previous != defaults {
            for stream in self.named() {
                stream.state.apply_defaults();
                stream.output.wake();
            }
        }
    }

    /// Returns the temporary files of all streams' query snapshots: Iceberg metadata, and Parquet parts with unsealed
    /// records.
    pub fn objects(&self) -> &Objects {
        &self.0.objects
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Returns the health conditions of all streams. Does not block.
    pub fn health(&self) -> Vec<Condition> {
        let mut conditions: Vec<Condition> = self.logs().iter().flat_map(Stream::health).collect();
        if let Some(node) = self.0.node.get() {
            conditions.extend(self.health_of_named(node));
        }
        conditions
    }

    fn health_of_named(&self, node: &Node) -> Vec<Condition> {
        if let Err(fenced) = node.ownership.ensure_not_fenced() {
            return vec![
                ConditionKind::Fenced.with_message(format!("this server rejects appends: {fenced}")),
            ];
        }

        let state = locked(&self.0.state);
        if let Some(reason) = &state.dir_error {
            return vec![
                ConditionKind::LogUnavailable.with_message(format!("all streams reject appends: {reason}")),
            ];
        }

        let mut conditions = Vec::new();
        for (table, UnreadableStream { error, .. }) in &state.unreadable {
            let message = format!("the stream of {table} cannot be opened: {error}");
            conditions.push(ConditionKind::StreamUnreadable.with_message(message));
        }
        drop(state);

        if node.disk_space.is_full() {
            let largest = self.describe_largest_stream().unwrap_or_default();
            conditions.push(
                ConditionKind::LogFull.with_message(format!(
                    "all streams reject appends: {}{largest}",
                    node.disk_full_message()
                )),
            );
        }
        if let Some(journal) = &node.journal {
            conditions.extend(journal.health(|table| self.name_of_table(table)));
        }
        conditions.extend(self.named().iter().flat_map(|stream| stream.health()));
        conditions
    }

    /// Returns a suffix for the disk-full message, which names the stream that uses the most disk space.
    fn describe_largest_stream(&self) -> Option<String> {
        let usages = self.named().into_iter().map(|stream| (stream.disk_usage(), stream));
        let (usage, stream) = usages.max_by_key(|(usage, _)| usage.log_bytes + usage.table_bytes)?;
        let name = stream.name();
        let log = show_bytes(usage.log_bytes);
        let table = show_bytes(usage.table_bytes);
        let largest =
            format!("; the largest stream is {name}, with {log} in its log and {table} in its table");
        if stream.is_compacted() && !stream.settings().is_log_compacted {
            return Some(format!(
                "{largest}; it is a compacted topic, whose log shrinks after `loghold stream set {name} log-compaction=on`"
            ));
        }
        if stream.is_compacted() {
            return Some(format!(
                "{largest}; it is a compacted topic, so `expire` and `keep` shrink its log only after `loghold stream set {name} cleanup-policy=delete`"
            ));
        }
        Some(largest)
    }

    /// Brings the Iceberg tables in the store up to date before a stop. Errors are ignored, because the next start does
    /// the same.
    pub async fn publish_iceberg(&self) {
        let publish = |output: Arc<Output>| {
            blocking(move || {
                Ok::<_, Error>(output.may_have_unpublished_changes().then(|| output.publish_iceberg()))
            })
        };
        let outputs: Vec<_> =
            locked(&self.0.state).entries.values().flat_map(|entry| entry.stream.outputs()).collect();
        futures_util::stream::iter(outputs).map(publish).buffer_unordered(PUBLISHERS_MAX).count().await;
    }

    /// Stops the background tasks of all streams, and closes their logs. May block on the disk, but not on a store.
    pub fn close(&self) {
        let entries = std::mem::take(&mut locked(&self.0.state).entries);
        let mut streams: Vec<Stream> = entries.into_values().map(|entry| entry.stream).collect();
        // Close the active streams (those with open log files) first: only they can have unsynced records, and the
        // shutdown may be cut short.
        streams.sort_by_key(|stream| !stream.is_active().load(Ordering::Relaxed));
        streams.iter().for_each(Stream::close_quietly);
    }
}

impl RegistryEntry {
    fn stop_tasks(&mut self) {
        self.log_task = None;
        self.output_tasks.clear();
    }
}

impl RegistryState {
    fn contains_table(&self, table: &str) -> bool {
        self.entries.contains_key(&StreamKey::Table(table.to_owned()))
            || self.pending_removals.contains(table)
            || self.unreadable.contains_key(table)
    }
}
