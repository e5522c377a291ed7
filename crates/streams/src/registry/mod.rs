//! `Streams`: the registry of all streams of a process. They share one runtime and one memory budget.

pub(crate) mod groups;
mod journal;
mod making;
mod start;
mod watching;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::RandomState;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use budget::Budget;
use host::{Clock, locked};
use quantity::show_bytes;
use sealer::{Objects, Scratch};
use tokio::runtime::Handle;
use tokio::sync::Mutex as AsyncMutex;

use crate::condition::{Concern, Condition};
use crate::error::Error;
use crate::log::home::Home;
use crate::log::idempotency::KeyRoom;
use crate::log::keep::Keep;
use crate::log::stream_log::StreamLog;
use crate::output::Output;
use crate::registry::groups::Groups;
use crate::site::card::Card;
use crate::site::copies::TableCopies;
use crate::site::name::{expect_stream_name, table_in, table_of};
use crate::site::rules::Rules;
use crate::site::settings::InForce;
use crate::site::{OpenSite, Site};
use crate::stream::named::Named;
use crate::stream::tending::{Pace, tend_log, tend_output};
use crate::stream::{Stream, StreamSettings};
use crate::task::Task;

/// How many named streams are *active*, which means that they keep their files open. Idle streams reopen them for each
/// write.
const AWAKE_MAX: usize = 64;

/// With more active streams than this, a log frees its buffers after an append above [`BUFFERED_BYTES_MAX`].
const BUFFERED_MAX: usize = 8;
const BUFFERED_BYTES_MAX: usize = 128 << 10;

/// The number of lock stripes, which limits how many streams can be created or removed concurrently.
const CHANGES_MAX: usize = 8;

/// The streams of a process. Their background tasks run until the stream is removed, or the last clone of this handle
/// is dropped. Cloning is cheap.
///
/// Producers create named streams once the [node is open](Streams::open_node). Single logs come from the configuration.
#[derive(Clone, Debug)]
pub struct Streams(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` in a simulation, which runs the background steps itself.
    runtime: Option<Handle>,
    clock: Clock,
    objects: Objects,
    key_room: KeyRoom,
    /// Limits the background work of single logs.
    single_log_pace: Arc<Pace>,
    /// Limits the background work of named streams.
    named_pace: Arc<Pace>,
    site: OnceLock<Arc<OpenSite>>,
    groups: Groups,
    state: Mutex<State>,
    /// Locks striped by table name, held while a stream is created or removed.
    changing: [Arc<AsyncMutex<()>>; CHANGES_MAX],
    hasher: RandomState,
    change_count: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    members: BTreeMap<Key, Member>,
    /// The number of named streams, including those being created.
    named: usize,
    /// The tables of removed streams whose files are not deleted yet.
    removed: BTreeSet<String>,
    /// The tables whose streams cannot be opened.
    unreadable: BTreeMap<String, Unreadable>,
    /// The tables of the active streams, in the order of their activation. The first is evicted first.
    awake: VecDeque<String>,
    /// Set if the data directory was moved or unmounted, with the error message.
    away: Option<String>,
    /// The free disk space at the last check.
    free_bytes: Option<u64>,
    watching: Vec<Task>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// The path of a single log.
    Log(String),
    /// The table of a named stream.
    Table(String),
}

#[derive(Debug)]
struct Member {
    stream: Stream,
    log_task: Option<Task>,
    output_tasks: Vec<(Arc<Output>, Task)>,
}

#[derive(Clone, Debug)]
struct Unreadable {
    why: String,
    /// Whether the local metadata is lost, so that the store's copy may replace it.
    lacks_card: bool,
}

impl Streams {
    /// Creates an empty registry. The unsealed records of all streams share `scratch`, and their idempotency keys and
    /// producer states share the memory pools of `budget`.
    pub fn new(runtime: &Handle, scratch: &Scratch, budget: &Budget, clock: &Clock) -> Streams {
        let streams = Streams::with(Some(runtime.clone()), scratch, KeyRoom::of(budget), clock);
        streams.watch(watching::sweep(streams.0.objects.clone()));
        streams
    }

    /// Like [`Streams::new`], but starts no background tasks. The caller runs their steps, as a simulation does.
    pub fn by_hand(scratch: &Scratch, clock: &Clock) -> Streams {
        Streams::with(None, scratch, KeyRoom::default(), clock)
    }

    fn with(runtime: Option<Handle>, scratch: &Scratch, key_memory: KeyRoom, clock: &Clock) -> Streams {
        Streams(Arc::new(Shared {
            runtime,
            clock: clock.clone(),
            objects: Objects::new(scratch, clock),
            key_room: key_memory,
            single_log_pace: Arc::new(Pace::of_shared()),
            named_pace: Arc::new(Pace::of_named()),
            site: OnceLock::new(),
            groups: Groups::default(),
            state: Mutex::default(),
            changing: Default::default(),
            hasher: RandomState::new(),
            change_count: AtomicU64::new(0),
        }))
    }

    fn watch(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.0.runtime {
            let task = Task::start(runtime, work);
            locked(&self.0.state).watching.push(task);
        }
    }

    /// Opens a single log, or reconfigures the open log with this path, which keeps its location. May block on the
    /// disk. Must not be called concurrently for the same path.
    pub fn open_log(&self, path: &str, location: Home, settings: StreamSettings) -> Stream {
        let stream = self.log(path).unwrap_or_else(|| self.stream_of(location, None));
        // Configure before the tasks start, so that no trim runs before the consumers exist.
        stream.configure(settings);
        self.tend(Key::Log(path.to_owned()), &stream);
        stream
    }

    fn stream_of(&self, location: Home, named: Option<Named>) -> Stream {
        Stream::of(StreamLog::new(location, &self.0.clock, &self.0.key_room), self.0.objects.scratch(), named)
    }

    /// Registers a stream, and ensures that one background task runs for its log and for each of its current outputs.
    fn tend(&self, key: Key, stream: &Stream) {
        let outputs = stream.outputs();
        let mut state = locked(&self.0.state);
        let pace = if stream.named().is_some() { &self.0.named_pace } else { &self.0.single_log_pace };
        let member = state.members.entry(key).or_insert_with(|| Member {
            stream: stream.clone(),
            log_task: None,
            output_tasks: Vec::new(),
        });
        let Some(runtime) = &self.0.runtime else { return };
        if member.log_task.is_none() {
            member.log_task = Some(Task::start(runtime, tend_log(stream.clone(), Arc::clone(pace))));
        }
        member.output_tasks.retain(|(running, _)| outputs.iter().any(|output| Arc::ptr_eq(running, output)));
        for output in outputs {
            if !member.output_tasks.iter().any(|(running, _)| Arc::ptr_eq(running, &output)) {
                let work = tend_output(stream.clone(), Arc::clone(&output), Arc::clone(pace));
                member.output_tasks.push((output, Task::start(runtime, work)));
            }
        }
    }

    /// Returns the single log with this path.
    pub fn log(&self, path: &str) -> Option<Stream> {
        self.member(&Key::Log(path.to_owned()))
    }

    /// Stops the background tasks of a single log, and closes it. May block on the disk, but not on a store.
    pub fn close_log(&self, path: &str) {
        let removed = locked(&self.0.state).members.remove(&Key::Log(path.to_owned()));
        // Dropping the member aborts its tasks before the log is closed.
        if let Some(stream) = removed.map(|member| member.stream) {
            stream.close_quietly();
        }
    }

    fn member(&self, key: &Key) -> Option<Stream> {
        locked(&self.0.state).members.get(key).map(|member| member.stream.clone())
    }

    /// Returns all streams: single logs ordered by path, then named streams ordered by table.
    pub fn all(&self) -> Vec<Stream> {
        locked(&self.0.state).members.values().map(|member| member.stream.clone()).collect()
    }

    /// Returns the single logs.
    pub fn logs(&self) -> Vec<Stream> {
        let state = locked(&self.0.state);
        // The bound is the smallest key of a named stream.
        state.members.range(..Key::Table(String::new())).map(|(_, member)| member.stream.clone()).collect()
    }

    /// Returns the named streams, ordered by table.
    pub fn named(&self) -> Vec<Stream> {
        self.all().into_iter().filter(|stream| stream.named().is_some()).collect()
    }

    /// Returns a named stream, and marks it as active. Does not block.
    ///
    /// # Errors
    /// [`Error::NoStream`]; [`Error::Invalid`] if the name is invalid.
    pub fn get(&self, name: &str) -> Result<Stream, Error> {
        let stream = self.find(name)?;
        self.keep_awake(&stream);
        Ok(stream)
    }

    /// Like [`Streams::get`], but does not mark the stream as active, so its log need not keep its files open.
    ///
    /// # Errors
    /// Same as [`Streams::get`].
    pub fn find(&self, name: &str) -> Result<Stream, Error> {
        self.open_site()?;
        expect_stream_name(name)?;
        match self.of_table(&table_of(name))? {
            Some(stream) if stream.name() == name => Ok(stream),
            _ => Err(Error::NoStream(format!("there is no stream {name}"))),
        }
    }

    /// Returns the stream of a table. An unreadable stream is an error, so that no client mistakes it for a removed
    /// one.
    pub(crate) fn of_table(&self, table: &str) -> Result<Option<Stream>, Error> {
        let state = locked(&self.0.state);
        if let Some(member) = state.members.get(&Key::Table(table.to_owned())) {
            return Ok(Some(member.stream.clone()));
        }
        if let Some(unreadable) = state.unreadable.get(table) {
            return Err(Error::Disk(unreadable.why.clone()));
        }
        Ok(None)
    }

    /// Returns the sorted table names of all named streams, including unreadable ones.
    pub(crate) fn tables(&self) -> Vec<String> {
        let state = locked(&self.0.state);
        let mut tables: BTreeSet<String> = state.unreadable.keys().cloned().collect();
        for key in state.members.keys() {
            if let Key::Table(table) = key {
                tables.insert(table.clone());
            }
        }
        tables.into_iter().collect()
    }

    /// Returns the name of the stream that a table belongs to. Does not block.
    pub fn name_of_table(&self, table: &str) -> Option<String> {
        self.member(&Key::Table(table_of(table))).map(|stream| stream.name().to_owned())
    }

    /// Returns the name of the stream whose table is in this folder of the namespace. Does not block.
    pub fn name_of_folder(&self, folder: &str) -> Option<String> {
        let candidates = match table_in(folder) {
            Some(table) => Vec::from_iter(self.member(&Key::Table(table.to_owned()))),
            // The folder name has only a prefix of the table name.
            None => self.named(),
        };
        let owns_folder =
            |stream: &Stream| stream.named().is_some_and(|named| named.card().folder() == folder);
        candidates.into_iter().find(owns_folder).map(|stream| stream.name().to_owned())
    }

    /// Counts a change that has appended `bytes`, and marks its stream as active.
    pub(crate) fn note_change(&self, stream: &Stream, bytes: usize) {
        self.0.change_count.fetch_add(1, Ordering::Relaxed);
        self.keep_awake(stream);
        if bytes > BUFFERED_BYTES_MAX
            && locked(&self.0.state).awake.len() > BUFFERED_MAX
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

    /// Marks a stream as active. Above the limit, evicts the stream that was activated first, which closes its files.
    fn keep_awake(&self, stream: &Stream) {
        let is_active = stream.is_awake();
        if is_active.load(Ordering::Relaxed) || is_active.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut state = locked(&self.0.state);
        if let Some(named) = stream.named() {
            state.awake.push_back(named.table.clone());
        }
        if state.awake.len() > AWAKE_MAX
            && let Some(table) = state.awake.pop_front()
            && let Some(member) = state.members.get(&Key::Table(table))
            && let Some(runtime) = &self.0.runtime
        {
            let evicted = member.stream.clone();
            evicted.is_awake().store(false, Ordering::Relaxed);
            // Every step of an idle stream ends by closing the log's files, even an empty step.
            runtime.spawn_blocking(move || evicted.step(|_| ()));
        }
    }

    /// Returns the node's configuration, or `None` if this server has no named streams.
    pub fn site(&self) -> Option<&Site> {
        self.0.site.get().map(|node| &node.site)
    }

    pub(crate) fn open_site(&self) -> Result<&Arc<OpenSite>, Error> {
        let no_node =
            || Error::NoStream("this daemon has no named streams: `loghold serve DIR` has them".to_owned());
        self.0.site.get().ok_or_else(no_node)
    }

    /// Returns the free space on the disk of the named streams, as of the last check.
    pub fn free_bytes(&self) -> Option<u64> {
        locked(&self.0.state).free_bytes
    }

    /// Returns the default log retention.
    pub fn keep(&self) -> Vec<Keep> {
        self.0.site.get().map(|node| node.rules().keep.clone()).unwrap_or_default()
    }

    /// Returns the settings that a new stream with this name would have. Does not block.
    ///
    /// # Errors
    /// Fails if the server has no named streams.
    pub fn in_force_for_new(&self, name: &str) -> Result<InForce, Error> {
        Ok(InForce::of(&Card::of_first(name), &self.open_site()?.rules()))
    }

    /// Sets the defaults for named streams, and the cache that holds copies of their files. Erasures and removals must
    /// evict from that cache, so none finishes before the first call.
    pub fn configure(&self, defaults: Rules, cache: Arc<dyn TableCopies>) {
        let Some(node) = self.0.site.get() else { return };
        node.copies.set(cache);
        let defaults = Arc::new(defaults);
        let previous = std::mem::replace(&mut *locked(&node.rules), Arc::clone(&defaults));
        if previous != defaults {
            for parts in self.all().iter().filter_map(|stream| stream.own().ok()) {
                parts.named.take_rules();
                parts.output.wake();
            }
        }
    }

    /// Returns the files of the snapshots of all streams.
    pub fn objects(&self) -> &Objects {
        &self.0.objects
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Returns the health conditions of all streams. Does not block.
    pub fn health(&self) -> Vec<Condition> {
        let mut conditions: Vec<Condition> = self.logs().iter().flat_map(Stream::health).collect();
        if let Some(node) = self.0.site.get() {
            conditions.extend(self.health_of_named(node));
        }
        conditions
    }

    fn health_of_named(&self, node: &OpenSite) -> Vec<Condition> {
        if let Err(fenced) = node.tenure.expect_not_lost() {
            return vec![Concern::NamespaceLost.because(format!("this daemon takes no records: {fenced}"))];
        }
        let state = locked(&self.0.state);
        if let Some(reason) = &state.away {
            return vec![Concern::LogAway.because(format!("no stream takes records: {reason}"))];
        }
        let mut conditions = Vec::new();
        for (table, Unreadable { why: reason, .. }) in &state.unreadable {
            let message = format!("the stream of {table} cannot be opened: {reason}");
            conditions.push(Concern::StreamUnreadable.because(message));
        }
        drop(state);
        if node.room.is_full() {
            let largest = self.largest().unwrap_or_default();
            conditions.push(
                Concern::LogFull.because(format!("no stream takes records: {}{largest}", node.lacks_room())),
            );
        }
        if let Some(journal) = &node.journal {
            conditions.extend(journal.health());
        }
        conditions.extend(self.named().iter().flat_map(Stream::health));
        conditions
    }

    /// Returns a suffix for the disk-full message, which names the stream that uses the most disk space.
    fn largest(&self) -> Option<String> {
        let sizes = self.named().into_iter().map(|stream| (stream.disk_bytes(), stream));
        let ([log, table], stream) = sizes.max_by_key(|([log, table], _)| log + table)?;
        let name = stream.name();
        let log = show_bytes(log);
        let table = show_bytes(table);
        Some(format!("; the largest stream is {name}, with {log} in its log and {table} in its table"))
    }

    /// Stops the background tasks of all streams, and closes their logs. May block on the disk, but not on a store.
    pub fn close(&self) {
        let members = std::mem::take(&mut locked(&self.0.state).members);
        let mut streams: Vec<Stream> = members.into_values().map(|member| member.stream).collect();
        // Close active streams first: only they can have unsynced records, and the shutdown may be cut short.
        streams.sort_by_key(|stream| !stream.is_awake().load(Ordering::Relaxed));
        streams.iter().for_each(Stream::close_quietly);
    }
}

impl Member {
    fn stop_tasks(&mut self) {
        self.log_task = None;
        self.output_tasks.clear();
    }
}

impl State {
    fn knows(&self, table: &str) -> bool {
        self.members.contains_key(&Key::Table(table.to_owned()))
            || self.removed.contains(table)
            || self.unreadable.contains_key(table)
    }
}
