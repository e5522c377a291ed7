//! Creates and removes named streams.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use host::locked;
use tokio::sync::OwnedMutexGuard;

use crate::error::{Error, blocking};
use crate::registry::{CHANGES_MAX, Key, Streams, Unreadable};
use crate::site::OpenSite;
use crate::site::card::Card;
use crate::site::cards::Stored;
use crate::site::name::table_of;
use crate::site::settings::Setting;
use crate::stream::Stream;
use crate::stream::named::Named;

impl Streams {
    /// Constructs a named stream and adds it to the journal. The stream is not registered yet.
    pub(super) fn stream_with(&self, metadata: Card, node: &Arc<OpenSite>) -> Stream {
        let table = table_of(&metadata.name);
        let location = node.dir.home_of(&table, &metadata.name);
        let stream = self.stream_of(location, Some(Named::new(metadata, node)));
        if let Some(journal) = &node.journal {
            journal.add(&table, stream.log());
        }
        stream
    }

    /// Registers a named stream, and starts its background tasks.
    pub(super) fn start(&self, stream: &Stream) {
        let table = table_of(stream.name());
        self.tend(Key::Table(table.clone()), stream);
        let mut state = locked(&self.0.state);
        state.named += 1;
        state.unreadable.remove(&table);
    }

    /// Returns the stream with this name, and creates it if necessary.
    pub(crate) async fn make(&self, name: &str, settings: Vec<Setting>) -> Result<Stream, Error> {
        let streams = self.clone();
        let name = name.to_owned();
        let table_lock = self.turn_for(&table_of(&name)).await;
        blocking(move || {
            let _table_lock = table_lock;
            streams.make_in_turn(&name, &settings)?;
            streams.get(&name)
        })
        .await
    }

    /// The caller must hold the table's lock.
    fn make_in_turn(&self, name: &str, settings: &[Setting]) -> Result<(), Error> {
        let node = self.open_site()?;
        let table = table_of(name);
        if let Some(existing) = self.of_table(&table)? {
            if existing.name() == name {
                return Ok(());
            }
            // The message omits the other stream's name, which the caller may not be authorized to see.
            let message = format!("the stream {name} would have the table {table}, which another stream has");
            return Err(Error::NameTaken(message));
        }
        {
            let mut state = locked(&self.0.state);
            let streams_max = node.rules().streams_max;
            if state.removed.contains(&table) {
                return Err(Error::Later(format!(
                    "the stream {name} was removed, and its store still has files of it"
                )));
            }
            if state.named >= streams_max {
                return Err(Error::TooManyStreams(streams_max));
            }
            // Reserve a slot, so that concurrent creations cannot exceed the limit.
            state.named += 1;
        }
        let mut metadata = Card::new(name, node.now_ms());
        for setting in settings {
            setting.apply(&mut metadata, node.now_ms());
        }
        let result = node.dir.make(&table, &metadata, &self.0.clock);
        if result.is_ok() {
            self.start(&self.stream_with(metadata, node));
        }
        // Release the reservation. A registered stream has been counted separately.
        locked(&self.0.state).named -= 1;
        result
    }

    /// Takes the striped lock that serializes the creation and the removal of a table's stream.
    pub(super) async fn turn_for(&self, table: &str) -> OwnedMutexGuard<()> {
        let stripe = usize::from(self.0.hasher.hash_one(table).to_le_bytes()[0]) % CHANGES_MAX;
        Arc::clone(self.0.changing.get(stripe).expect("the index is a remainder")).lock_owned().await
    }

    /// Removes a stream with its log and its table. If the store fails midway, the stream is gone, and the deletion of
    /// its files is retried in the background.
    pub(crate) async fn remove(&self, stream: Stream) -> Result<(), Error> {
        let streams = self.clone();
        let table = stream.own()?.named.table.clone();
        let table_lock = self.turn_for(&table).await;
        blocking(move || {
            let node = streams.open_site()?;
            let _table_lock = table_lock;
            // While this call waited for the lock, the stream may have been removed and its name reused.
            stream.unless_removed(|_| node.dir.expect_in_place())?;
            {
                let mut state = locked(&streams.0.state);
                state.members.remove(&Key::Table(table.clone()));
                state.named -= 1;
            }
            stream.end();
            if let Err(error) = node.dir.begin_removal(&table) {
                // Whether the removal was committed is unknown until the next start.
                locked(&streams.0.state)
                    .unreadable
                    .insert(table, Unreadable { why: error.to_string(), lacks_card: false });
                return Err(error);
            }
            locked(&streams.0.state).removed.insert(table.clone());
            streams.finish_removal(&table).map_err(|error| {
                let message =
                    format!("the stream is gone, and its files go when the store lets them: {error}");
                sealer::Error::Store { what: message, is_transient: true }.into()
            })
        })
        .await
    }

    /// Deletes a removed stream from the disk, the store, the cache and the journal. Idempotent. The caller must hold
    /// the table's lock.
    pub(super) fn finish_removal(&self, table: &str) -> Result<(), Error> {
        let node = self.open_site()?;
        if !locked(&self.0.state).removed.contains(table) {
            return Ok(());
        }
        let local = node.dir.empty_removed(table)?;
        node.tenure.expect_own()?;
        // A successor must know of the removal before the table loses any file.
        node.pass_journal(table)?;
        let stored = node.cards.read(table)?;
        // Only the local metadata proves which stream was removed. The store may have a newer stream, or the tombstone.
        let tombstone = match local.and_then(|local| local.meet(stored.card.as_ref())) {
            Some(merged) => {
                let tombstone = merged.removed();
                write_tombstone(node, table, &tombstone, &stored)?;
                Some(tombstone)
            }
            None => stored.card.filter(|metadata| metadata.is_removed),
        };
        if let Some(tombstone) = tombstone {
            let folder = tombstone.folder();
            node.cards.delete_table_files(&folder)?;
            node.copies.forget(&folder, Duration::ZERO)?;
        }
        node.purge_journal(table, u64::MAX)?;
        node.dir.end_removal(table)?;
        locked(&self.0.state).removed.remove(table);
        Ok(())
    }
}

/// Records a removal in the store. On a full disk, deletes the table's files to make space, and tries again.
fn write_tombstone(node: &OpenSite, table: &str, tombstone: &Card, previous: &Stored) -> Result<(), Error> {
    let write = || match node.cards.write(tombstone, previous)? {
        Some(_) => Ok(()),
        None => Err(Error::Later(format!("the card of {table} has changed"))),
    };
    match write() {
        Err(_) if node.room.is_full() => {
            node.cards.delete_table_files(&tombstone.folder())?;
            write()
        }
        result => result,
    }
}
