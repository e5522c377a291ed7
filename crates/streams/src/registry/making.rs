//! Makes and removes named streams.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use host::locked;
use tokio::sync::OwnedMutexGuard;

use crate::error::{Error, blocking};
use crate::registry::{CHANGES_MAX, Key, Streams, Unreadable};
use crate::site::OpenSite;
use crate::site::card::Card;
use crate::site::name::table_of;
use crate::site::own_files::TABLE_FILES;
use crate::site::settings::Setting;
use crate::stream::Stream;
use crate::stream::named::Named;

impl Streams {
    /// Returns the stream of a card, which is no member yet.
    pub(super) fn stream_with(&self, card: Card, site: &Arc<OpenSite>) -> Stream {
        let table = table_of(&card.name);
        let stream = self.stream_of(site.dir.home_of(&table, &card.name), Some(Named::new(card, site)));
        site.journal.iter().for_each(|journal| journal.add(&table, stream.log()));
        stream
    }

    /// Makes a stream of the directory a member.
    pub(super) fn start(&self, stream: &Stream) {
        let table = table_of(stream.name());
        self.tend(Key::Table(table.clone()), stream);
        let mut state = locked(&self.0.state);
        state.named += 1;
        state.unreadable.remove(&table);
    }

    /// Returns the stream of this name, and makes it if there is none.
    pub(crate) async fn make(&self, name: &str, settings: Vec<Setting>) -> Result<Stream, Error> {
        let (own, name) = (self.clone(), name.to_owned());
        let turn = self.turn_for(&table_of(&name)).await;
        blocking(move || {
            let _turn = turn;
            own.make_in_turn(&name, &settings).and_then(|()| own.get(&name))
        })
        .await
    }

    fn make_in_turn(&self, name: &str, settings: &[Setting]) -> Result<(), Error> {
        let (site, table) = (self.open_site()?, table_of(name));
        match self.of_table(&table)? {
            Some(known) if known.name() == name => return Ok(()),
            Some(_) => {
                // The caller may have no right to know the other name.
                let what =
                    format!("the stream {name} would have the table {table}, which another stream has");
                return Err(Error::NameTaken(what));
            }
            None => {}
        }
        {
            let (mut state, streams_max) = (locked(&self.0.state), site.rules().streams_max);
            if state.removed.contains(&table) {
                return Err(Error::Later(format!(
                    "the stream {name} was removed, and its store still has files of it"
                )));
            }
            if state.named >= streams_max {
                return Err(Error::TooManyStreams(streams_max));
            }
            state.named += 1;
        }
        let mut card = Card::new(name, site.now_ms());
        for setting in settings {
            setting.apply(&mut card, site.now_ms());
        }
        let made =
            site.dir.make(&table, &card, &self.0.clock).map(|()| self.start(&self.stream_with(card, site)));
        locked(&self.0.state).named -= 1;
        made
    }

    pub(super) async fn turn_for(&self, table: &str) -> OwnedMutexGuard<()> {
        let place = usize::from(self.0.hasher.hash_one(table).to_le_bytes()[0]) % CHANGES_MAX;
        Arc::clone(self.0.changing.get(place).expect("the place is a remainder")).lock_owned().await
    }

    /// Removes a stream with its log and its table. If the store fails halfway, the stream is gone, and the removal of its files
    /// is tried again.
    pub(crate) async fn remove(&self, stream: Stream) -> Result<(), Error> {
        let (own, table) = (self.clone(), stream.own()?.named.table.clone());
        let turn = self.turn_for(&table).await;
        blocking(move || {
            let (site, _turn) = (own.open_site()?, turn);
            // The name may have gone to another stream while this call has waited.
            stream.unless_removed(|_| site.dir.expect_in_place())?;
            {
                let mut state = locked(&own.0.state);
                state.members.remove(&Key::Table(table.clone()));
                state.named -= 1;
            }
            stream.end();
            if let Err(error) = site.dir.begin_removal(&table) {
                // Nobody knows whether it is removed until the next start.
                locked(&own.0.state)
                    .unreadable
                    .insert(table, Unreadable { why: error.to_string(), lacks_card: false });
                return Err(error);
            }
            locked(&own.0.state).removed.insert(table.clone());
            own.finish_removal(&table).map_err(|error| {
                let what = format!("the stream is gone, and its files go when the store lets them: {error}");
                sealer::Error::Store { what, is_transient: true }.into()
            })
        })
        .await
    }

    /// The caller has the table's turn.
    pub(super) fn finish_removal(&self, table: &str) -> Result<(), Error> {
        let site = self.open_site()?;
        if !locked(&self.0.state).removed.contains(table) {
            return Ok(());
        }
        let own = site.dir.empty_removed(table)?;
        site.tenure.expect_own()?;
        site.pass_journal(table)?;
        let stored = site.cards.read(table)?;
        let empty = |folder: &str| site.cards.store_in(folder).place().remove_own("", TABLE_FILES);
        // Only the folder's card proves which table was removed. The store may have a later stream, or this removal already.
        let gone = match own.and_then(|own| own.meet(stored.card.as_ref())).map(Card::removed) {
            Some(gone) => {
                let note = || {
                    site.cards
                        .write(&gone, &stored)?
                        .ok_or_else(|| Error::Later(format!("the card of {table} has changed")))
                };
                // On a full disk, the files make room for the card.
                note().or_else(|error| {
                    if site.room.is_full() {
                        empty(&gone.folder()).map_err(Error::from).and_then(|()| note())
                    } else {
                        Err(error)
                    }
                })?;
                Some(gone)
            }
            None => stored.card.filter(|card| card.is_removed),
        };
        if let Some(folder) = gone.map(|card| card.folder()) {
            empty(&folder)?;
            site.copies.forget(&folder, Duration::ZERO)?;
        }
        site.purge_journal(table, u64::MAX)?;
        site.dir.end_removal(table)?;
        locked(&self.0.state).removed.remove(table);
        Ok(())
    }
}
