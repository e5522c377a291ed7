//! The tasks that watch over all streams: they look at their disk, at their store, and at their groups of readers.

use std::sync::Weak;
use std::time::Duration;

use host::locked;
use sealer::Objects;
use tokio::time::sleep;

use crate::error::{Error, blocking};
use crate::registry::start::card_from_store;
use crate::registry::{Shared, Streams, Unreadable};

/// How often the disk is looked at, and the store asked whether the namespace is still this daemon's.
const ROOM_EVERY: Duration = Duration::from_millis(500);
const CLAIM_EVERY: Duration = Duration::from_secs(10);
const GROUPS_EVERY: Duration = Duration::from_mins(10);

/// How often the files of old snapshots are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// What mends a log and a table that do not belong together. It ends a sentence.
const TAKE_OVER: &str = " (after a restored backup, a lost log or a forced truncate, start the daemon once with --take-over, which keeps the records of both)";

pub(super) async fn sweep(objects: Objects) {
    loop {
        sleep(SWEEP_EVERY).await;
        let objects = objects.clone();
        drop(chunk_store::spawn_store_work(move || objects.sweep()).await);
    }
}

pub(super) async fn watch_site(own: Weak<Shared>) {
    tokio::join!(watch_room(&own), watch_store(&own), watch_groups(&own));
}

/// Wakes the keepers when the store's disk becomes short of space or recovers, so that they delete or merge.
async fn watch_room(own: &Weak<Shared>) {
    let mut was_short = false;
    while let Some(own) = own.upgrade().map(Streams) {
        let check = move || {
            own.look_at_room();
            let is_short =
                own.open_site().ok().and_then(|site| site.store_space()).is_some_and(|space| space.is_short);
            if is_short != was_short {
                for stream in own.named() {
                    stream.outputs().iter().for_each(|output| output.wake_keeper());
                }
            }
            is_short
        };
        was_short = chunk_store::spawn_store_work(check).await.unwrap_or(was_short);
        sleep(ROOM_EVERY).await;
    }
}

/// Lets groups expire. Their idle times are written down at each look, so the looks are rare unless the expiry is short.
async fn watch_groups(own: &Weak<Shared>) {
    let mut passed = Duration::ZERO;
    while let Some(own) = own.upgrade().map(Streams) {
        let Ok(expiry) = own.open_site().map(|site| site.rules().group_expiry) else { return };
        let _tried_again_and_reported_by_the_logs = blocking(move || own.age_groups(passed)).await;
        passed = (expiry / 4).clamp(ROOM_EVERY, GROUPS_EVERY);
        sleep(passed).await;
    }
}

async fn watch_store(own: &Weak<Shared>) {
    // The first try of a removal may come before the daemon has opened its cache.
    let (mut is_compared, mut is_first) = (false, true);
    while let Some(own) = own.upgrade().map(Streams) {
        match own.look_at_store(is_compared).await {
            Err(Error::Claimed(taken)) => {
                return tracing::warn!("{taken}: this one takes no more records, and seals none");
            }
            // The sealers report a store that fails.
            looked => is_compared |= looked.is_ok(),
        }
        let pause =
            if is_first && !locked(&own.0.state).removed.is_empty() { ROOM_EVERY } else { CLAIM_EVERY };
        drop(own);
        is_first = false;
        sleep(pause).await;
    }
}

impl Streams {
    pub(crate) fn look_at_room(&self) {
        let Ok(site) = self.open_site() else { return };
        let (space, away) =
            (site.dir.space(), site.dir.expect_in_place().err().map(|error| error.to_string()));
        if let Some(space) = space {
            site.room.note(space, site.rules().keep_free);
        }
        let mut state = locked(&self.0.state);
        (state.away, state.free_bytes) = (away, space.map(|space| space.free));
    }

    /// Notices a take-over, and finishes the removals that were interrupted. Unless that has succeeded before, it also compares
    /// the tables of the store with the streams of the directory.
    pub(crate) async fn look_at_store(&self, is_compared: bool) -> Result<(), Error> {
        let site = std::sync::Arc::clone(self.open_site()?);
        let listed = blocking(move || {
            site.tenure.expect_own()?;
            Ok((!is_compared).then(|| site.cards.tables()).transpose())
        });
        let listed = listed.await.inspect_err(|error| {
            let mut state = locked(&self.0.state);
            let overtaken = state.members.values_mut().filter(|_| matches!(error, Error::Claimed(_)));
            overtaken
                .filter(|member| member.stream.named().is_some())
                .for_each(|member| member.tasks.clear());
        })?;
        let removed = locked(&self.0.state).removed.clone();
        for table in removed {
            let _tried_again = self.in_turn(table, Streams::finish_removal).await;
        }
        for table in listed?.into_iter().flatten() {
            if !matches!(self.of_table(&table), Ok(Some(_))) {
                self.in_turn(table, Streams::compare_table).await?;
            }
        }
        Ok(())
    }

    async fn in_turn(
        &self,
        table: String,
        work: fn(&Streams, &str) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (own, turn) = (self.clone(), self.turn_for(&table).await);
        blocking(move || work(&own, &table).map(|()| drop(turn))).await
    }

    /// Gives a stream the card of the store if it has lost its own. After a restored backup, the store may also have tables that
    /// the directory has never heard of.
    fn compare_table(&self, table: &str) -> Result<(), Error> {
        let (site, state) = (self.open_site()?, locked(&self.0.state));
        let lacks_card = state.unreadable.get(table).is_some_and(|one| one.lacks_card);
        // Its stream may have been made or removed since the list.
        if state.knows(table) && !lacks_card {
            return Ok(());
        }
        drop(state);
        let has_chunks = match card_from_store(site, table) {
            Ok(Some(card)) if lacks_card => {
                site.dir.save_card(table, &card)?;
                tracing::warn!(
                    stream = card.name,
                    "its stream.json was damaged or missing, and is taken from the store"
                );
                self.start(&self.stream_with(card, site));
                return Ok(());
            }
            Ok(Some(card)) => {
                site.cards.store_in(&card.folder()).dataset().map(|name| name.is_some()).map_err(Error::from)
            }
            other => other.map(|_| false),
        };
        if !lacks_card
            && (matches!(has_chunks, Err(Error::Tables(sealer::Error::Damaged { .. }))) || has_chunks?)
        {
            let why = format!(
                "the store has its table, and the directory {} has no log of it{TAKE_OVER}",
                site.site.dir.display()
            );
            locked(&self.0.state).unreadable.insert(table.to_owned(), Unreadable { why, lacks_card: false });
        }
        Ok(())
    }
}
