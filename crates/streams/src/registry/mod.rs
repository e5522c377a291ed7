//! `Streams`: all streams of a process. They share one runtime, and one budget of memory.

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
use tokio::sync::Mutex as Turn;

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
use crate::site::journal::Journal;
use crate::site::name::{expect_stream_name, table_in, table_of};
use crate::site::rules::Rules;
use crate::site::settings::InForce;
use crate::site::{OpenSite, Site};
use crate::stream::named::Named;
use crate::stream::tending::{Pace, tend_log, tend_output};
use crate::stream::{Stream, StreamSettings};
use crate::task::Task;

/// How many named streams keep their file handles. The others take them for each write.
const AWAKE_MAX: usize = 64;

/// With more awake streams than this, a log keeps no buffers after an append of so many bytes.
const BUFFERED_MAX: usize = 8;
const BUFFERED_BYTES_MAX: usize = 128 << 10;

/// How many streams can be made or removed at a time.
const CHANGES_MAX: usize = 8;

/// The streams of a process. Their tasks run until they are removed, or the last clone of this is dropped. Cloning is cheap.
///
/// Producers make streams with a name, once a [site is entered](Streams::enter). Options name the logs of the others.
#[derive(Clone, Debug)]
pub struct Streams(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` if a simulation takes the steps.
    runtime: Option<Handle>,
    clock: Clock,
    objects: Objects,
    key_room: KeyRoom,
    /// For logs that options name, and for streams with a name.
    paces: [Arc<Pace>; 2],
    site: OnceLock<Arc<OpenSite>>,
    groups: Groups,
    state: Mutex<State>,
    /// One of them is held while a stream is made or removed: always the same for one table.
    changing: [Arc<Turn<()>>; CHANGES_MAX],
    hasher: RandomState,
    change_count: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    members: BTreeMap<Key, Member>,
    /// How many streams have a name, with those that are being made.
    named: usize,
    /// The tables whose streams are removed, and whose files are not gone yet.
    removed: BTreeSet<String>,
    /// The tables whose streams cannot be opened.
    unreadable: BTreeMap<String, Unreadable>,
    /// The tables of the streams that were used last, the newest at the end.
    awake: VecDeque<String>,
    /// Why the directory cannot be used.
    away: Option<String>,
    /// The room on its disk at the last look.
    free_bytes: Option<u64>,
    watching: Vec<Task>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// The path of a log.
    Log(String),
    Table(String),
}

#[derive(Debug)]
struct Member {
    stream: Stream,
    /// That of its log, and one for each dataset.
    tasks: Vec<(Option<Arc<Output>>, Task)>,
}

#[derive(Clone, Debug)]
struct Unreadable {
    why: String,
    /// Whether its card is lost, so that the one of the store may take its place.
    lacks_card: bool,
}

impl Streams {
    /// Returns an empty set of streams. The unsealed records of all of them share the room of `scratch`, and
    /// their keys and producers the rooms of the budget.
    pub fn new(runtime: &Handle, scratch: &Scratch, budget: &Budget, clock: &Clock) -> Streams {
        let streams = Streams::with(Some(runtime.clone()), scratch, KeyRoom::of(budget), clock);
        streams.watch(watching::sweep(streams.0.objects.clone()));
        streams
    }

    /// Like [`Streams::new`], without any task. The caller takes their steps, as a simulation does.
    pub fn by_hand(scratch: &Scratch, clock: &Clock) -> Streams {
        Streams::with(None, scratch, KeyRoom::default(), clock)
    }

    fn with(runtime: Option<Handle>, scratch: &Scratch, key_room: KeyRoom, clock: &Clock) -> Streams {
        let (site, groups, state, changing, hasher) = Default::default();
        let (objects, paces) =
            (Objects::new(scratch, clock), [Pace::of_shared(), Pace::of_named()].map(Arc::new));
        let clock = clock.clone();
        Streams(Arc::new(Shared {
            runtime,
            clock,
            objects,
            key_room,
            paces,
            site,
            groups,
            state,
            changing,
            hasher,
            change_count: AtomicU64::new(0),
        }))
    }

    fn watch(&self, work: impl Future<Output = ()> + Send + 'static) {
        let task = self.0.runtime.as_ref().map(|runtime| Task::start(runtime, work));
        locked(&self.0.state).watching.extend(task);
    }

    /// Starts the stream of a log that an option names, or gives other settings to the one with this path, which keeps its
    /// home. It may wait for the disk, and must not be called for one path by two threads at once.
    pub fn open_log(&self, path: &str, home: Home, settings: StreamSettings) -> Stream {
        let stream = self.log(path).unwrap_or_else(|| self.stream_of(home, None));
        // The tasks begin after this, so that no trim comes before the consumers.
        stream.configure(settings);
        self.tend(Key::Log(path.to_owned()), &stream);
        stream
    }

    fn stream_of(&self, home: Home, named: Option<Named>) -> Stream {
        Stream::of(StreamLog::new(home, &self.0.clock, &self.0.key_room), self.0.objects.scratch(), named)
    }

    /// Makes a stream a member, with a task for its log and for each dataset that it has now.
    fn tend(&self, key: Key, stream: &Stream) {
        let ([of_shared, of_named], outputs, mut state) =
            (&self.0.paces, stream.outputs(), locked(&self.0.state));
        let pace = if stream.named().is_some() { of_named } else { of_shared };
        let tasks = &mut state
            .members
            .entry(key)
            .or_insert_with(|| Member { stream: stream.clone(), tasks: Vec::new() })
            .tasks;
        let Some(runtime) = &self.0.runtime else { return };
        if tasks.is_empty() {
            tasks.push((None, Task::start(runtime, tend_log(stream.clone(), Arc::clone(pace)))));
        }
        tasks.retain(|(known, _)| {
            known.as_ref().is_none_or(|known| outputs.iter().any(|output| Arc::ptr_eq(known, output)))
        });
        for output in outputs {
            if !tasks.iter().filter_map(|(known, _)| known.as_ref()).any(|known| Arc::ptr_eq(known, &output))
            {
                let work = tend_output(stream.clone(), Arc::clone(&output), Arc::clone(pace));
                tasks.push((Some(output), Task::start(runtime, work)));
            }
        }
    }

    /// Returns the stream of the log with this path.
    pub fn log(&self, path: &str) -> Option<Stream> {
        self.member(&Key::Log(path.to_owned()))
    }

    /// Ends the tasks of the log with this path, and closes it. It may wait for the disk, but not for a store.
    pub fn close_log(&self, path: &str) {
        let removed = locked(&self.0.state).members.remove(&Key::Log(path.to_owned()));
        removed.map(|member| member.stream).iter().for_each(Stream::close_quietly);
    }

    fn member(&self, key: &Key) -> Option<Stream> {
        locked(&self.0.state).members.get(key).map(|member| member.stream.clone())
    }

    /// Returns all streams: those of logs in the order of their paths, and then the others in that of their tables.
    pub fn all(&self) -> Vec<Stream> {
        locked(&self.0.state).members.values().map(|member| member.stream.clone()).collect()
    }

    /// Returns the streams of the logs that options name.
    pub fn logs(&self) -> Vec<Stream> {
        let state = locked(&self.0.state);
        state.members.range(..Key::Table(String::new())).map(|(_, member)| member.stream.clone()).collect()
    }

    /// Returns the streams with a name, in the order of their tables.
    pub fn named(&self) -> Vec<Stream> {
        self.all().into_iter().filter(|stream| stream.named().is_some()).collect()
    }

    /// Returns a named stream for use. It waits for nothing.
    ///
    /// # Errors
    /// [`Error::NoStream`]; [`Error::Invalid`] if no stream can have this name.
    pub fn get(&self, name: &str) -> Result<Stream, Error> {
        self.find(name).inspect(|stream| self.keep_awake(stream))
    }

    /// Like [`Streams::get`], for a caller that only looks. The stream's log does not keep its file handles for that.
    ///
    /// # Errors
    /// Those of [`Streams::get`].
    pub fn find(&self, name: &str) -> Result<Stream, Error> {
        self.open_site()?;
        expect_stream_name(name)?;
        match self.of_table(&table_of(name))? {
            Some(stream) if stream.name() == name => Ok(stream),
            _ => Err(Error::NoStream(format!("there is no stream {name}"))),
        }
    }

    /// Returns the stream of a table. It fails if that cannot be opened: a client must not take it for one that was removed.
    pub(crate) fn of_table(&self, table: &str) -> Result<Option<Stream>, Error> {
        let state = locked(&self.0.state);
        match state.members.get(&Key::Table(table.to_owned())) {
            Some(member) => Ok(Some(member.stream.clone())),
            None => state.unreadable.get(table).map_or(Ok(None), |one| Err(Error::Disk(one.why.clone()))),
        }
    }

    /// Returns the names of the tables of all named streams in order, with those that cannot be opened.
    pub(crate) fn tables(&self) -> Vec<String> {
        let state = locked(&self.0.state);
        let tables = state
            .members
            .keys()
            .filter_map(|key| if let Key::Table(table) = key { Some(table) } else { None });
        tables.chain(state.unreadable.keys()).cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the name of the stream that has a table. It waits for nothing.
    pub fn name_of_table(&self, table: &str) -> Option<String> {
        self.member(&Key::Table(table_of(table))).map(|stream| stream.name().to_owned())
    }

    /// Returns the name of the stream whose table is in a folder of the namespace. It waits for nothing.
    pub fn name_of_folder(&self, folder: &str) -> Option<String> {
        let likely = table_in(folder).map(|table| Vec::from_iter(self.member(&Key::Table(table.to_owned()))));
        let has_it = |stream: &Stream| stream.named().is_some_and(|named| named.card().folder() == folder);
        likely.unwrap_or_else(|| self.named()).into_iter().find(has_it).map(|stream| stream.name().to_owned())
    }

    /// Notes that a change has added so many bytes to a stream.
    pub(crate) fn note_change(&self, stream: &Stream, bytes: usize) {
        self.0.change_count.fetch_add(1, Ordering::Relaxed);
        self.keep_awake(stream);
        if bytes > BUFFERED_BYTES_MAX && locked(&self.0.state).awake.len() > BUFFERED_MAX {
            stream
                .log()
                .last_opened()
                .iter()
                .flat_map(|opened| &opened.writer)
                .for_each(rtrans::Log::free_buffers);
        }
    }

    /// Returns a number that grows with each change of a stream. It waits for nothing.
    pub fn change_count(&self) -> u64 {
        self.0.change_count.load(Ordering::Relaxed)
    }

    fn keep_awake(&self, stream: &Stream) {
        let is_awake = stream.is_awake();
        if is_awake.load(Ordering::Relaxed) || is_awake.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut state = locked(&self.0.state);
        state.awake.extend(stream.named().map(|named| named.table.clone()));
        let is_crowded = state.awake.len() > AWAKE_MAX;
        let oldest =
            state.awake.pop_front_if(|_| is_crowded).and_then(|table| state.members.get(&Key::Table(table)));
        if let Some((oldest, runtime)) =
            oldest.map(|member| member.stream.clone()).zip(self.0.runtime.as_ref())
        {
            oldest.is_awake().store(false, Ordering::Relaxed);
            runtime.spawn_blocking(move || oldest.step(|_| ()));
        }
    }

    /// Returns where the named streams and their tables are. `None` if there can be none.
    pub fn site(&self) -> Option<&Site> {
        self.0.site.get().map(|open| &open.site)
    }

    pub(crate) fn open_site(&self) -> Result<&Arc<OpenSite>, Error> {
        let none =
            || Error::NoStream("this daemon has no named streams: `loghold serve DIR` has them".to_owned());
        self.0.site.get().ok_or_else(none)
    }

    /// Returns the free bytes on the disk of the named streams, as they were a moment ago.
    pub fn free_bytes(&self) -> Option<u64> {
        locked(&self.0.state).free_bytes
    }

    /// Returns the rules for what the log of a new stream keeps.
    pub fn keep(&self) -> Vec<Keep> {
        self.0.site.get().map(|site| site.rules().keep.clone()).unwrap_or_default()
    }

    /// Returns what would hold for a new stream of this name. It waits for nothing.
    ///
    /// # Errors
    /// Fails if the daemon has no named streams.
    pub fn in_force_for_new(&self, name: &str) -> Result<InForce, Error> {
        Ok(InForce::of(&Card::of_first(name), &self.open_site()?.rules()))
    }

    /// Takes other rules for the named streams, and says where the daemon has copies of their files. No erasure and no removal
    /// is finished before the first call.
    pub fn configure(&self, rules: Rules, copies: Arc<dyn TableCopies>) {
        let Some(site) = self.0.site.get() else { return };
        site.copies.set(copies);
        let rules = Arc::new(rules);
        if std::mem::replace(&mut *locked(&site.rules), Arc::clone(&rules)) != rules {
            for own in self.all().iter().filter_map(|stream| stream.own().ok()) {
                own.named.take_rules();
                own.output.wake();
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

    /// Returns what needs care in all streams. It waits for nothing.
    pub fn health(&self) -> Vec<Condition> {
        let mut conditions: Vec<Condition> = self.logs().iter().flat_map(Stream::health).collect();
        conditions.extend(self.0.site.get().into_iter().flat_map(|site| self.health_of_named(site)));
        conditions
    }

    fn health_of_named(&self, site: &OpenSite) -> Vec<Condition> {
        if let Err(taken) = site.tenure.expect_not_lost() {
            return vec![Concern::NamespaceLost.because(format!("this daemon takes no records: {taken}"))];
        }
        let state = locked(&self.0.state);
        if let Some(why) = &state.away {
            return vec![Concern::LogAway.because(format!("no stream takes records: {why}"))];
        }
        let unreadable = |(table, Unreadable { why, .. }): (&String, &Unreadable)| {
            Concern::StreamUnreadable.because(format!("the stream of {table} cannot be opened: {why}"))
        };
        let mut conditions: Vec<_> = state.unreadable.iter().map(unreadable).collect();
        drop(state);
        if site.room.is_full() {
            let largest = self.largest().unwrap_or_default();
            conditions.push(
                Concern::LogFull.because(format!("no stream takes records: {}{largest}", site.lacks_room())),
            );
        }
        conditions.extend(site.journal.iter().flat_map(Journal::health));
        conditions.extend(self.named().iter().flat_map(Stream::health));
        conditions
    }

    /// Returns the end of a sentence that names the stream which takes the most room on the disk.
    fn largest(&self) -> Option<String> {
        let sizes = self.named().into_iter().map(|stream| (stream.disk_bytes(), stream));
        let ([log, table], stream) = sizes.max_by_key(|([log, table], _)| log + table)?;
        let (name, log, table) = (stream.name(), show_bytes(log), show_bytes(table));
        Some(format!("; the largest stream is {name}, with {log} in its log and {table} in its table"))
    }

    /// Ends all tasks, and closes the logs. It may wait for the disk, but not for a store.
    pub fn close(&self) {
        let members = std::mem::take(&mut locked(&self.0.state).members);
        let mut all: Vec<Stream> = members.into_values().map(|member| member.stream).collect();
        // Only these can have records that are not durable yet, and there may be no time for the others.
        all.sort_by_key(|stream| !stream.is_awake().load(Ordering::Relaxed));
        all.iter().for_each(Stream::close_quietly);
    }
}

impl State {
    fn knows(&self, table: &str) -> bool {
        self.members.contains_key(&Key::Table(table.to_owned()))
            || self.removed.contains(table)
            || self.unreadable.contains_key(table)
    }
}
