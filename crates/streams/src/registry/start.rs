//! The start of a daemon's named streams: claims their namespace, and continues the tables of a lost machine.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use chunk_store::{ManifestChain, Origin};
use host::locked;
use rtrans::{Reader, TransId};

use crate::error::Error;
use crate::registry::watching::watch_site;
use crate::registry::{Streams, Unreadable};
use crate::site::card::Card;
use crate::site::dir::{NoCard, StreamsDir};
use crate::site::journal::Journal;
use crate::site::name::{SEALER, table_of};
use crate::site::own_files::TABLE_FILES;
use crate::site::rules::Rules;
use crate::site::settings::doubt_bound;
use crate::site::{OpenSite, Site};
use crate::stream::Stream;
use crate::threads::map_in;

/// How long a start waits to hear whether its namespace was taken over. A store that is away must not delay it.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How many tables a take-over continues at a time.
const THREADS: usize = 8;

/// How often a start tries the first round of its journal.
const ROUNDS_MAX: usize = 3;

impl Streams {
    /// Opens the named streams of a directory. The first start and a take-over wait for the store, and later ones do not. It
    /// can be called once, and not within a task.
    ///
    /// # Errors
    /// [`Error::Claimed`] if another daemon has the directory or the namespace; [`Error::Invalid`] if the directory
    /// has had another store or namespace; those of the disk and the store.
    pub fn enter(&self, site: Site, rules: Rules) -> Result<(), Error> {
        let dir = StreamsDir::open(&site.dir)?;
        self.enter_dir(site, dir, rules)
    }

    pub(crate) fn enter_dir(&self, site: Site, dir: StreamsDir, rules: Rules) -> Result<(), Error> {
        let site = Arc::new(site.open(dir, rules, &self.0.clock)?);
        self.0
            .site
            .set(Arc::clone(&site))
            .map_err(|_| Error::Invalid("a daemon has one directory of streams".to_owned()))?;
        self.look_at_room();
        let needs_store = site.is_taking_over
            || site.journal.iter().any(|journal| journal.holds_answers() || !journal.was_joined_before());
        // A store that has never answered may be mistyped. After the claim, no other daemon serves the streams.
        let insisting =
            needs_store.then(|| site.tenure.expect_own().map(|()| site.site.store.insist())).transpose()?;
        let is_store_there = self.claim_and_join(&site, needs_store)?;
        let strays = site.dir.strays()?;
        let is_taking_over = site.is_taking_over || !strays.is_empty();
        if is_taking_over {
            site.tenure.expect_own()?;
            self.adopt_tables(&site)?;
        }
        locked(&self.0.state).removed = site.dir.removals()?.into_iter().collect();
        self.0.groups.read(&site.dir);
        let mut streams = Vec::new();
        for (table, card) in site.dir.streams()? {
            match card {
                Ok(card) => streams.push(self.stream_with(card, &site)),
                Err(NoCard { why, is_lost }) => {
                    locked(&self.0.state).unreadable.insert(table, Unreadable { why, lacks_card: is_lost });
                }
            }
        }
        self.for_each(&strays, |table| carry_over(&site, table, &streams))?;
        if is_taking_over {
            self.for_each(&streams, |stream| stream.step(continue_table).unwrap_or(Ok(())))?;
        }
        // Otherwise their sealers do this, and clients have to wait.
        let unsettled: Vec<_> =
            streams.iter().filter(|stream| is_store_there && stream.expect_numbered().is_err()).collect();
        self.for_each(&unsettled, |stream| {
            stream.step(Stream::align_if_due);
            Ok(())
        })?;
        site.journal.iter().try_for_each(|journal| self.start_journal(journal))?;
        drop(insisting);
        for stream in &streams {
            self.start(stream);
        }
        self.watch(watch_site(Arc::downgrade(&self.0)));
        Ok(())
    }

    /// Claims the namespace unless that is done, and gives the directory what the journal has beyond it. Returns false if
    /// the store is away, and the daemon can begin without it.
    fn claim_and_join(&self, site: &Arc<OpenSite>, is_claimed: bool) -> Result<bool, Error> {
        let journal = site.journal.as_ref();
        if is_claimed {
            return journal.map_or(Ok(()), Journal::join).map(|()| true);
        }
        if !self.claim_in_time(site)? {
            return Ok(false);
        }
        match journal.map_or(Ok(()), Journal::join) {
            // The journal tries again, and reports it.
            Err(Error::Tables(sealer::Error::Store { .. }) | Error::Later(_)) => Ok(false),
            joined => joined.map(|()| true),
        }
    }

    fn start_journal(&self, journal: &Journal) -> Result<(), Error> {
        journal.begin_taking()?;
        // The logs may end with records that were never acknowledged. No reader gets them before the bucket has them.
        if journal.holds_answers() {
            (1..ROUNDS_MAX).fold(journal.take_round(), |tried, _| tried.or_else(|_| journal.take_round()))?;
        }
        self.0.runtime.iter().try_for_each(|_| journal.start())
    }

    /// Fails if the store says in time that another daemon has the namespace. Returns false if the claim is written later.
    fn claim_in_time(&self, site: &Arc<OpenSite>) -> Result<bool, Error> {
        let (own, (sender, answer)) = (Arc::clone(site), sync_channel(1));
        let claim = move || drop(sender.send(own.tenure.expect_own()));
        match &self.0.runtime {
            Some(runtime) => drop(runtime.spawn_blocking(claim)),
            None => claim(),
        }
        let is_claimed = answer.recv_timeout(ANSWER_MAX).is_ok_and(|claimed| claimed.is_ok());
        site.tenure.expect_not_lost().map(|()| is_claimed)
    }

    /// Gives the directory a stream for each one that the store has, and takes out those that the store knows to be removed.
    fn adopt_tables(&self, site: &OpenSite) -> Result<(), Error> {
        let (own, removed) = (site.dir.streams()?, site.dir.removals()?);
        let mut tables = site.cards.tables()?;
        tables.extend(own.keys().cloned());
        let tables: Vec<String> = tables.into_iter().filter(|table| !removed.contains(table)).collect();
        self.for_each(&tables, |table| match adopt(site, table, own.get(table)) {
            Err(Error::Tables(error @ sealer::Error::Damaged { .. })) => {
                tracing::warn!(table, %error, "the name of its stream cannot be read");
                Ok(())
            }
            // The stream's conditions say more about its log.
            Err(Error::Log(error)) => {
                tracing::warn!(table, %error, "the log of its stream cannot be opened");
                Ok(())
            }
            adopted => adopted,
        })
    }

    /// Does work that waits for the store, in several threads unless this is a simulation.
    fn for_each<T: Sync>(
        &self,
        all: &[T],
        work: impl Fn(&T) -> Result<(), Error> + Sync,
    ) -> Result<(), Error> {
        let journal = self.open_site()?.journal.as_ref();
        let threads = if self.0.runtime.is_some() { THREADS } else { 1 };
        map_in(threads, all, |item| {
            journal.inspect(|journal| journal.pulse());
            work(item)
        })
        .map(drop)
    }
}

/// Gives a stream what only its stray has. A stray that does not fit stays on the disk, because it may have the only copy.
fn carry_over(site: &OpenSite, table: &str, streams: &[Stream]) -> Result<(), Error> {
    let stream = streams.iter().find(|stream| table_of(stream.name()) == table);
    let removed = || Error::Superseded("it was removed after this directory was copied".to_owned());
    match stream.ok_or_else(removed).and_then(|stream| stream.unless_removed(Stream::take_from_stray)) {
        Ok(()) => site.dir.remove_stray(table),
        Err(Error::Tables(error)) if error.is_transient() => Err(error.into()),
        Err(why) => {
            tracing::warn!(
                table,
                "{why}, so its log has moved to {}",
                site.dir.set_stray_aside(table)?.display()
            );
            Ok(())
        }
    }
}

fn adopt(site: &OpenSite, table: &str, own: Option<&Result<Card, NoCard>>) -> Result<(), Error> {
    let (dir, stored) = (&site.dir, site.cards.read(table)?);
    if let Some(gone) = stored.card.as_ref().filter(|card| card.is_removed) {
        // The daemon before may have died during the removal, or a late request may have arrived after it.
        site.cards.store_in(&gone.folder()).place().remove_own("", TABLE_FILES)?;
    }
    match own {
        Some(Ok(own))
            if own.meet(stored.card.as_ref()).map_or(Ok(false), |met| has_its_table(site, own, &met))? =>
        {
            return dir.make_log(table, &site.clock);
        }
        Some(Ok(own)) => {
            let path = dir.set_aside(table)?;
            tracing::warn!(
                stream = own.name,
                "it was removed after this directory was copied, so its log has moved to {}",
                path.display()
            );
        }
        Some(Err(NoCard { is_lost: false, .. })) => return Ok(()),
        Some(Err(_)) | None => {}
    }
    card_from_store(site, table)?
        .map_or(Ok(()), |card| dir.make_log(table, &site.clock).and_then(|()| dir.save_card(table, &card)))
}

/// Returns false if an earlier program has removed a stream. It had no ids, so the only sign is that the store has gone on
/// without any of the records that this log has sealed.
fn has_its_table(site: &OpenSite, own: &Card, met: &Card) -> Result<bool, Error> {
    let log = (own.id.is_none() && site.has_gone_on)
        .then(|| site.dir.home_of(&table_of(&own.name), &own.name).reader().ok());
    let has_sealed = |log: &Reader| {
        log.consumer_status(SEALER).is_ok_and(|sealer| sealer.is_some_and(|own| own.position.is_some()))
    };
    let Some(log) = log.flatten().filter(has_sealed) else { return Ok(true) };
    let mut chain = ManifestChain::of(&site.cards.store_in(&met.folder()));
    chain.refresh()?;
    Ok(chain.head().is_some() && Origin::of(&mut chain)?.first_unsealed(&log) != Some(TransId::FIRST))
}

/// Returns the card for a directory that has none, if the store has a stream of this table.
pub(super) fn card_from_store(site: &OpenSite, table: &str) -> Result<Option<Card>, Error> {
    let stored = site.cards.read_any(table)?;
    let mut card = stored.card.filter(|card| !card.is_removed);
    if let Some(card) = card.as_mut().filter(|_| stored.is_damaged) {
        doubt_bound(card, site.now_ms());
    }
    Ok(card)
}

/// One damaged table must not keep the others from going on. Its own conditions report it.
fn continue_table(stream: &Stream) -> Result<(), Error> {
    match stream.continue_table() {
        Err(Error::Tables(error))
            if error.is_transient()
                && stream.named().is_some_and(|named| named.site.tenure.expect_own().is_err()) =>
        {
            Err(error.into())
        }
        Err(error @ Error::Claimed(_)) => Err(error),
        Err(error) => {
            tracing::warn!(stream = stream.name(), %error, "its log does not continue its table yet");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}
