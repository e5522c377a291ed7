//! `NamedStreams`: the streams that producers make by sending to them. Each has a log in one directory, and a table
//! that shapes itself in one namespace of a store.

mod claim;
mod copies;
mod dir;
mod erasure;
mod figures;
mod flow;
mod groups;
mod member;
mod name;
mod plan;
mod room;
mod rules;
mod start;
mod tending;
mod watching;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use host::locked;
use sealer::{Envelope, Loss, Pin};
use tokio::sync::{Mutex as Turn, OwnedMutexGuard};
use tokio::time::timeout;

use crate::change::{Change, Changed};
use crate::condition::{Concern, Condition};
use crate::error::{Error, blocking};
use crate::log::append::{Append, Appended};
use crate::log::home::Home;
use crate::log::keep::Keep;
use crate::log::producers::Sequence;
pub use crate::named::claim::IfClaimed;
use crate::named::claim::Tenure;
pub(crate) use crate::named::claim::namespaces;
pub use crate::named::copies::TableCopies;
pub use crate::named::dir::{Claimed, Identity};
use crate::named::dir::{Description, StreamsDir};
pub use crate::named::erasure::{ERASED_MAX, Erasing};
pub use crate::named::figures::Figures;
use crate::named::groups::Groups;
pub use crate::named::member::NamedStream;
pub use crate::named::name::{expect_stream_name, parse_namespace, table_of};
use crate::named::plan::CHUNK_BYTES;
pub(crate) use crate::named::plan::RECORDS;
pub use crate::named::plan::SEALER;
pub use crate::named::rules::{Expire, Rules};
pub use crate::named::start::Site;
use crate::named::tending::{Turns, tend};
use crate::named::watching::{watch_groups, watch_room, watch_store};
use crate::streams::Streams;
use crate::tasks::Task;

/// How many logs keep their file handles. The others take them for each write.
const AWAKE_MAX: usize = 64;

/// With more unsealed bytes than this, each append waits for the next chunk, but not longer than the time.
const UNSEALED_BYTES_MAX: u64 = 4 * CHUNK_BYTES;
const SLOWED_MAX: Duration = Duration::from_secs(2);

/// What mends a log and a table that do not belong together. It ends a sentence.
const TAKE_OVER: &str = " (after a restored backup, a lost log or a forced truncate, start the daemon once with --take-over, which keeps the records of both)";

/// How many streams can be made or removed at a time.
const CHANGES_MAX: usize = 8;

/// The named streams of a daemon. Their tasks run until the last clone is dropped. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct NamedStreams(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    site: Site,
    dir: Arc<StreamsDir>,
    tenure: Arc<Tenure>,
    streams: Streams,
    turns: Arc<Turns>,
    state: Mutex<State>,
    groups: Groups,
    /// One of them is held while a stream is made or removed: always the same for one table.
    changing: [Arc<Turn<()>>; CHANGES_MAX],
    hasher: RandomState,
    _watching: Task,
}

#[derive(Debug)]
struct State {
    rules: Rules,
    /// By the names of their tables. Without a task once the namespace is lost.
    members: BTreeMap<String, (Arc<NamedStream>, Option<Task>)>,
    /// How many streams are being made.
    making: usize,
    /// The tables whose streams are removed, and whose files are not gone yet.
    removed: BTreeSet<String>,
    /// The tables whose streams cannot be opened, with the reasons.
    unreadable: BTreeMap<String, String>,
    /// The streams that were used last, the newest at the end.
    awake: VecDeque<Weak<NamedStream>>,
    /// Why the directory cannot be used.
    away: Option<String>,
    /// The room on its disk at the last look.
    free_bytes: Option<u64>,
}

impl NamedStreams {
    /// Opens the streams of a directory. The first start and a take-over wait for the store, and later ones do not.
    /// It must not be called within a task.
    ///
    /// # Errors
    /// [`Error::Claimed`] if another daemon has the directory or the namespace; [`Error::Invalid`] if the directory
    /// has had another store or namespace; those of the disk and the store.
    pub fn open(site: Site, rules: Rules, streams: &Streams) -> Result<NamedStreams, Error> {
        let (dir, tenure) = site.enter(streams.runtime())?;
        let (found, removed) = (dir.streams()?, dir.removals()?.into_iter().collect());
        let (members, unreadable, awake, away, free_bytes) = Default::default();
        let state =
            Mutex::new(State { rules, members, making: 0, removed, unreadable, awake, away, free_bytes });
        let (turns, (changing, hasher)) = (Arc::new(Turns::new(&site, &dir)), Default::default());
        let (started, is_started) = tokio::sync::oneshot::channel();
        let watching = Task::start(streams.runtime(), async move {
            let Ok(own) = is_started.await else { return };
            tokio::join!(watch_room(&own), watch_store(&own), watch_groups(&own));
        });
        let shared = Shared {
            groups: Groups::new(dir.groups()?),
            site,
            dir,
            tenure,
            streams: streams.clone(),
            turns,
            state,
            changing,
            hasher,
            _watching: watching,
        };
        let named = NamedStreams(Arc::new(shared));
        named.look_at_room();
        for (table, description) in found {
            match description {
                Ok(description) => drop(named.start(table, description)),
                Err(error) => drop(locked(&named.0.state).unreadable.insert(table, error.to_string())),
            }
        }
        let _is_waited_for = started.send(Arc::downgrade(&named.0));
        Ok(named)
    }

    fn start(&self, table: String, description: Description) -> Arc<NamedStream> {
        let Shared { site, dir, tenure, streams, turns, state, .. } = &*self.0;
        let home = Home::Own { dir: dir.log_of(&table), stream: description.name.clone() };
        let places = (home, site.store_of(&site.namespace, &table), Arc::clone(tenure));
        let mut state = locked(state);
        let named = Arc::new(NamedStream::new((table.clone(), description), places, &state.rules, streams));
        let task = Task::start(streams.runtime(), tend(Arc::clone(&named), Arc::clone(turns)));
        state.members.insert(table, (Arc::clone(&named), Some(task)));
        named
    }

    /// Returns where the streams and their tables are.
    pub fn site(&self) -> &Site {
        &self.0.site
    }

    /// Returns the free bytes on the disk of the logs, as they were a moment ago.
    pub fn free_bytes(&self) -> Option<u64> {
        locked(&self.0.state).free_bytes
    }

    /// Returns the rules for what the log of a new stream keeps.
    pub fn keep(&self) -> Vec<Keep> {
        locked(&self.0.state).rules.keep.clone()
    }

    /// Takes other rules.
    pub fn configure(&self, rules: &Rules) {
        if std::mem::replace(&mut locked(&self.0.state).rules, rules.clone()) != *rules {
            self.all().iter().for_each(|named| named.set_rules(rules));
        }
    }

    /// Says where the daemon has copies of the tables' files. No erasure and no removal is finished before this call.
    pub fn set_copies(&self, copies: Arc<dyn TableCopies>) {
        self.0.turns.copies.set(copies);
    }

    /// Returns all streams, in the order of their tables.
    pub fn all(&self) -> Vec<Arc<NamedStream>> {
        locked(&self.0.state).members.values().map(|(named, _)| Arc::clone(named)).collect()
    }

    /// Returns the stream of a table.
    pub(crate) fn of_table(&self, table: &str) -> Option<Arc<NamedStream>> {
        locked(&self.0.state).members.get(table).map(|(named, _)| Arc::clone(named))
    }

    /// Returns the names of all tables in order, with those whose streams cannot be opened.
    pub(crate) fn tables(&self) -> Vec<String> {
        let state = locked(&self.0.state);
        let all: BTreeSet<&String> = state.members.keys().chain(state.unreadable.keys()).collect();
        all.into_iter().cloned().collect()
    }

    /// Fails if a table has a stream that cannot be opened. A client must not take it for one that was removed.
    pub(crate) fn expect_readable(&self, table: &str) -> Result<(), Error> {
        locked(&self.0.state).unreadable.get(table).map_or(Ok(()), |why| Err(Error::Disk(why.clone())))
    }

    /// Returns whether another daemon has taken the namespace over.
    pub(crate) fn is_lost(&self) -> bool {
        self.0.tenure.expect_not_lost().is_err()
    }

    /// Returns a stream for use. It waits for nothing.
    ///
    /// # Errors
    /// [`Error::NoStream`]; [`Error::Invalid`] if no stream can have this name.
    pub fn get(&self, name: &str) -> Result<Arc<NamedStream>, Error> {
        self.find(name).inspect(|named| self.keep_awake(named))
    }

    /// Like [`NamedStreams::get`], for a caller that only looks. The stream's log does not keep its file handles for that.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`].
    pub fn find(&self, name: &str) -> Result<Arc<NamedStream>, Error> {
        expect_stream_name(name)?;
        let table = table_of(name);
        match self.of_table(&table) {
            Some(named) if named.name() == name => Ok(named),
            Some(like) => {
                Err(Error::NoStream(format!("there is no stream {name}, but there is {}", like.name())))
            }
            None => {
                self.expect_readable(&table).and(Err(Error::NoStream(format!("there is no stream {name}"))))
            }
        }
    }

    fn keep_awake(&self, named: &Arc<NamedStream>) {
        if named.is_awake.load(Ordering::Relaxed) || named.is_awake.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut state = locked(&self.0.state);
        state.awake.push_back(Arc::downgrade(named));
        let is_crowded = state.awake.len() > AWAKE_MAX;
        if let Some(oldest) = state.awake.pop_front_if(|_| is_crowded).and_then(|oldest| oldest.upgrade()) {
            oldest.is_awake.store(false, Ordering::Relaxed);
            self.0.streams.runtime().spawn_blocking(move || oldest.step(|_| ()));
        }
    }

    /// Returns a stream for use, and makes it if there is none.
    ///
    /// # Errors
    /// [`Error::NameTaken`], [`Error::TooManyStreams`], [`Error::Later`], and those of [`NamedStreams::get`].
    pub async fn get_or_make(&self, name: &str) -> Result<Arc<NamedStream>, Error> {
        match self.get(name) {
            Err(Error::NoStream(_)) => {}
            found => return found,
        }
        let (own, name, table) = (self.clone(), name.to_owned(), table_of(name));
        let turn = self.turn_for(&table).await;
        blocking(move || {
            let made = own.make(&name, table).and_then(|()| own.get(&name));
            drop(turn);
            made
        })
        .await
    }

    fn make(&self, name: &str, table: String) -> Result<(), Error> {
        {
            let mut state = locked(&self.0.state);
            match state.members.get(&table).map(|(named, _)| named.name()) {
                Some(known) if known == name => return Ok(()),
                Some(known) => {
                    let what = format!(
                        "the stream {name} would have the table {table}, which the stream {known} has"
                    );
                    return Err(Error::NameTaken(what));
                }
                None => self.0.tenure.expect_not_lost()?,
            }
            if state.removed.contains(&table) {
                return Err(Error::Later(format!(
                    "the stream {name} was removed, and its store still has files of it"
                )));
            }
            if state.members.len() + state.making >= state.rules.streams_max {
                return Err(Error::TooManyStreams(state.rules.streams_max));
            }
            state.making += 1;
        }
        let description = Description { name: name.to_owned(), pins: Vec::new() };
        let made = self.0.dir.make(&table, &description).map(|()| drop(self.start(table, description)));
        locked(&self.0.state).making -= 1;
        made
    }

    async fn turn_for(&self, table: &str) -> OwnedMutexGuard<()> {
        let place = usize::from(self.0.hasher.hash_one(table).to_le_bytes()[0]) % CHANGES_MAX;
        Arc::clone(self.0.changing.get(place).expect("the place is a remainder")).lock_owned().await
    }

    /// Appends records to a stream, which is made if there is none. If its sealer is far behind, this takes a while.
    ///
    /// # Errors
    /// [`Error::Later`] if the disk is nearly full; [`Error::Claimed`] after a take-over; those of
    /// [`NamedStreams::get_or_make`] and of [`Stream::change`](crate::Stream::change).
    pub async fn append(&self, name: &str, append: Append) -> Result<Appended, Error> {
        if append.type_no == Envelope::TYPE.0 {
            return Err(Error::Invalid(format!(
                "the type {} is kept for the records of Kafka's producers",
                append.type_no
            )));
        }
        let (bytes, named) = (append.body.len(), self.admit(name, &append).await?);
        let Changed::Appended(appended) = named.stream().change(Change::Append(append)).await? else {
            return Err(Error::Interrupted);
        };
        self.note_append(&named, appended.records, bytes);
        Ok(appended)
    }

    /// Like [`NamedStreams::append`], but returns as soon as the records have their place in the log's queue. So the appends
    /// of one caller stay in order, and share their syncs. The future that it returns has the outcome, and has to be awaited.
    ///
    /// The append's key and its `behind` do not count. With a `sequence`, it is stored once however often it is sent.
    ///
    /// # Errors
    /// [`Error::OutOfSequence`], [`Error::OldEpoch`], and those of [`NamedStreams::append`].
    pub async fn enqueue(
        &self,
        name: &str,
        append: Append,
        sequence: Option<Sequence>,
    ) -> Result<impl Future<Output = Result<Appended, Error>> + use<>, Error> {
        let (own, bytes, named) = (self.clone(), append.body.len(), self.admit(name, &append).await?);
        let written = named.stream().log().enqueue(append, sequence).await?;
        Ok(async move { written.await.inspect(|appended| own.note_append(&named, appended.records, bytes)) })
    }

    /// Returns the stream for an append, once that may go ahead.
    async fn admit(&self, name: &str, append: &Append) -> Result<Arc<NamedStream>, Error> {
        self.0.tenure.expect_not_lost()?;
        if !self.0.turns.room.take(append.body.len()) {
            return Err(Error::Later(self.lacks_room()));
        }
        let named = self.get_or_make(name).await?;
        if locked(&named.flow).unsealed_bytes > UNSEALED_BYTES_MAX {
            drop(timeout(SLOWED_MAX, named.sealed.notified()).await);
        }
        Ok(named)
    }

    fn note_append(&self, named: &Arc<NamedStream>, records: u64, bytes: usize) {
        locked(&named.flow).add(records, bytes as u64, self.0.streams.clock().monotonic());
        // Other streams may have taken its place meanwhile, and its log has taken its handles again.
        self.keep_awake(named);
    }

    fn lacks_room(&self) -> String {
        format!(
            "the disk of {} is nearly full, and what is left is needed for sealing",
            self.0.dir.root().display()
        )
    }

    /// Chooses the type of a column, and returns when the table has it. The stream is made if there is none.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get_or_make`] and of the store. After a failure of the store, the sealer goes on with
    /// the pin.
    pub async fn pin(&self, name: &str, pin: Pin) -> Result<Arc<NamedStream>, Error> {
        let named = self.get_or_make(name).await?;
        self.work_on(Arc::clone(&named), |named, dir| named.pin(pin, dir)).await.map(|()| named)
    }

    /// Begins to erase the records with these numbers in the column `_record`. When this returns, the erasure is durable.
    ///
    /// # Errors
    /// [`Error::Invalid`] if one of them does not exist yet; those of [`NamedStreams::get`], the disk and the store.
    pub async fn erase(&self, name: &str, records: Vec<u64>) -> Result<Erasing, Error> {
        self.0.tenure.expect_not_lost()?;
        self.work_on(self.get(name)?, |named, dir| {
            named.begin_erasure(records, dir).and_then(|()| named.erasing(dir))
        })
        .await
    }

    /// Returns how far the erasures of a stream have got.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`] and of the disk.
    pub async fn erasing(&self, name: &str) -> Result<Erasing, Error> {
        self.work_on(self.get(name)?, NamedStream::erasing).await
    }

    /// Returns what the store of a stream has lost.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`] and of the store.
    pub async fn loss(&self, name: &str) -> Result<Loss, Error> {
        self.work_on(self.get(name)?, |named, _| named.loss()).await
    }

    /// Gives up what the store of a stream has lost, so that the rest of its table answers.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`] and of the store.
    pub async fn accept_loss(&self, name: &str) -> Result<Loss, Error> {
        self.work_on(self.get(name)?, |named, _| named.accept_loss()).await
    }

    /// Does work on a stream in a thread, unless the stream is removed.
    async fn work_on<T: Send + 'static>(
        &self,
        named: Arc<NamedStream>,
        work: impl FnOnce(&NamedStream, &StreamsDir) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let dir = Arc::clone(&self.0.dir);
        blocking(move || {
            let gone = || Error::NoStream(format!("the stream {} was removed", named.name()));
            named.step(|named| work(named, &dir)).ok_or_else(gone)?
        })
        .await
    }

    /// Removes a stream with its log and its table.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`] and of the store. If the store fails halfway, the stream is gone, and the removal
    /// of its files is tried again.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        let (own, turn) = (self.clone(), self.turn_for(&table_of(name)).await);
        let named = self.get(name)?;
        blocking(move || {
            let (table, _turn) = (&named.table, turn);
            own.0.dir.expect_in_place()?;
            own.0.tenure.expect_own()?;
            locked(&own.0.state).members.remove(table);
            named.end();
            if let Err(error) = own.0.dir.begin_removal(table) {
                // Nobody knows whether it is removed until the next start.
                locked(&own.0.state).unreadable.insert(table.clone(), error.to_string());
                return Err(error);
            }
            locked(&own.0.state).removed.insert(table.clone());
            own.finish_removal(table).map_err(|error| {
                let what = format!("the stream is gone, and its files go when the store lets them: {error}");
                sealer::Error::Store { what, is_transient: true }.into()
            })
        })
        .await
    }

    /// The caller has the table's turn.
    fn finish_removal(&self, table: &str) -> Result<(), Error> {
        let Shared { site, dir, state, .. } = &*self.0;
        if locked(state).removed.contains(table) {
            self.0.tenure.expect_own()?;
            site.store.place().remove_folder(&format!("{}/{table}", site.namespace))?;
            self.0.turns.copies.forget(table, Duration::ZERO)?;
            dir.end_removal(table)?;
            locked(state).removed.remove(table);
        }
        Ok(())
    }

    fn look_at_room(&self) {
        let (space, away) =
            (self.0.dir.space(), self.0.dir.expect_in_place().err().map(|error| error.to_string()));
        if let Some(space) = space {
            self.0.turns.room.note(space);
        }
        let mut state = locked(&self.0.state);
        (state.away, state.free_bytes) = (away, space.map(|space| space.free));
    }

    /// Returns what needs care. It waits for nothing.
    pub fn health(&self) -> Vec<Condition> {
        if let Err(taken) = self.0.tenure.expect_not_lost() {
            return vec![Concern::NamespaceLost.because(format!("this daemon takes no records: {taken}"))];
        }
        let state = locked(&self.0.state);
        if let Some(why) = &state.away {
            return vec![Concern::LogAway.because(format!("no stream takes records: {why}"))];
        }
        let unreadable = state.unreadable.iter();
        let mut conditions: Vec<_> = unreadable
            .map(|(table, why)| {
                Concern::StreamUnreadable.because(format!("the stream of {table} cannot be opened: {why}"))
            })
            .collect();
        drop(state);
        conditions.extend(
            self.0
                .turns
                .room
                .is_full()
                .then(|| Concern::LogFull.because(format!("no stream takes records: {}", self.lacks_room()))),
        );
        for named in self.all() {
            let erasure = named.erasure_failure().map(|why| {
                Concern::UpkeepFailing.because(format!("records of {} cannot be erased: {why}", named.name()))
            });
            let has_other_history = named.output.has_other_history();
            let mut own: Vec<_> = erasure.into_iter().chain(named.stream().health()).collect();
            // Without the log, everything else fails too, and the advice for that would mislead.
            if own.iter().any(|condition| condition.concern == Concern::LogAway) {
                own.retain(|condition| condition.concern == Concern::LogAway);
            }
            conditions.extend(own.into_iter().map(|mut condition| {
                condition.stream = Some(named.name().to_owned());
                condition.needs_take_over = match condition.concern {
                    Concern::LogAway => true,
                    concern => {
                        has_other_history && matches!(concern, Concern::SealerFailing | Concern::TableFailing)
                    }
                };
                // A log that is away would take the whole daemon out of service, and the others are here.
                if condition.concern == Concern::LogAway {
                    condition.concern = Concern::TableFailing;
                }
                condition
            }));
        }
        conditions
    }

    /// Ends all tasks, and closes the logs. It may wait for the disk, but not for the store.
    pub fn close(&self) {
        let members = std::mem::take(&mut locked(&self.0.state).members);
        let mut all: Vec<_> = members.into_values().map(|(named, _)| named).collect();
        // Only these can have records that are not durable yet, and there may be no time for the others.
        all.sort_by_key(|named| !named.is_awake.load(Ordering::Relaxed));
        for named in all {
            named.close();
        }
    }
}

impl State {
    fn knows(&self, table: &str) -> bool {
        self.members.contains_key(table)
            || self.removed.contains(table)
            || self.unreadable.contains_key(table)
    }
}
