//! Startup of the named streams: claims their namespace, recovers from the journal, and after a failover continues the
//! previous owner's tables.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use chunk_store::{ManifestChain, Origin};
use host::locked;
use rtrans::TransId;

use crate::error::Error;
use crate::registry::watching::watch_site;
use crate::registry::{Streams, Unreadable};
use crate::site::card::Card;
use crate::site::dir::{NoCard, StreamsDir};
use crate::site::journal::Journal;
use crate::site::name::{SEALER, table_of};
use crate::site::rules::Rules;
use crate::site::settings::doubt_bound;
use crate::site::{OpenSite, Site};
use crate::stream::Stream;
use crate::threads::map_in;

/// How long a normal start waits for its fencing check. An unreachable store must not delay the start.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How many tables are recovered in parallel.
const THREADS: usize = 8;

/// How many times startup tries the journal's first round.
const ROUNDS_MAX: usize = 3;

impl Streams {
    /// Opens the named streams of a data directory. The first start, a failover and `--ack bucket` require the store.
    /// Other starts succeed without it. Call this only once, and not from an async task.
    ///
    /// # Errors
    /// [`Error::NotOwner`] if another server owns the directory or the namespace; [`Error::Invalid`] if the directory
    /// belongs to another store or namespace; disk and store errors.
    pub fn enter(&self, config: Site, defaults: Rules) -> Result<(), Error> {
        let dir = StreamsDir::open(&config.dir)?;
        self.enter_dir(config, dir, defaults)
    }

    pub(crate) fn enter_dir(&self, config: Site, dir: StreamsDir, defaults: Rules) -> Result<(), Error> {
        let node = Arc::new(config.open(dir, defaults, &self.0.clock)?);
        if self.0.site.set(Arc::clone(&node)).is_err() {
            return Err(Error::Invalid("a daemon has one directory of streams".to_owned()));
        }
        self.look_at_room();

        let journal_needs_store = node
            .journal
            .as_ref()
            .is_some_and(|journal| journal.holds_answers() || !journal.was_joined_before());
        let needs_store = node.is_taking_over || journal_needs_store;
        // Fail fast until the claim is written, because the store's URL may be mistyped. After the claim, no other
        // server serves the streams, so requests retry through a short outage.
        let retry_guard = if needs_store {
            node.tenure.expect_own()?;
            Some(node.site.store.insist())
        } else {
            None
        };
        let is_store_reachable = self.claim_and_join(&node, needs_store)?;

        let diverged = node.dir.strays()?;
        let is_taking_over = node.is_taking_over || !diverged.is_empty();
        if is_taking_over {
            node.tenure.expect_own()?;
            self.adopt_tables(&node)?;
        }
        locked(&self.0.state).removed = node.dir.removals()?.into_iter().collect();
        self.0.groups.read(&node.dir);
        let streams = self.load_streams(&node)?;
        self.for_each(&diverged, |table| carry_over(&node, table, &streams))?;
        if is_taking_over {
            self.for_each(&streams, |stream| stream.step(continue_table).unwrap_or(Ok(())))?;
        }
        // Align record ids with the tables now. Otherwise the sealers do it later, and clients have to wait.
        if is_store_reachable {
            let unaligned: Vec<_> =
                streams.iter().filter(|stream| stream.expect_numbered().is_err()).collect();
            self.for_each(&unaligned, |stream| {
                stream.step(Stream::align_if_due);
                Ok(())
            })?;
        }
        if let Some(journal) = &node.journal {
            self.start_journal(journal)?;
        }
        drop(retry_guard);

        for stream in &streams {
            self.start(stream);
        }
        self.watch(watch_site(Arc::downgrade(&self.0)));
        Ok(())
    }

    /// Constructs the streams of the directory, and records those whose metadata cannot be read.
    fn load_streams(&self, node: &Arc<OpenSite>) -> Result<Vec<Stream>, Error> {
        let mut streams = Vec::new();
        for (table, metadata) in node.dir.streams()? {
            match metadata {
                Ok(metadata) => streams.push(self.stream_with(metadata, node)),
                Err(error) => {
                    let unreadable = Unreadable { why: error.why, lacks_card: error.is_lost };
                    locked(&self.0.state).unreadable.insert(table, unreadable);
                }
            }
        }
        Ok(streams)
    }

    /// Claims the namespace if necessary, and restores what the directory lacks from the journal. Returns false if the
    /// store is unreachable and the server can start without it.
    fn claim_and_join(&self, node: &Arc<OpenSite>, is_claimed: bool) -> Result<bool, Error> {
        if !is_claimed && !self.claim_in_time(node)? {
            return Ok(false);
        }
        let Some(journal) = &node.journal else { return Ok(true) };
        match journal.join() {
            Ok(()) => Ok(true),
            // The replication thread retries, and reports the failure.
            Err(Error::Tables(sealer::Error::Store { .. }) | Error::Later(_)) if !is_claimed => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn start_journal(&self, journal: &Journal) -> Result<(), Error> {
        journal.begin_taking()?;
        // The logs may end with unacknowledged records, which no reader may see before they are replicated.
        if journal.holds_answers() {
            let mut attempt = 1;
            while let Err(error) = journal.take_round() {
                if attempt == ROUNDS_MAX {
                    return Err(error);
                }
                attempt += 1;
            }
        }
        if self.0.runtime.is_some() {
            journal.start()?;
        }
        Ok(())
    }

    /// Tries to write the claim within [`CLAIM_TIMEOUT`], and returns whether that succeeded. If not, the claim is
    /// written later. Fails only if another server turns out to own the namespace.
    fn claim_in_time(&self, node: &Arc<OpenSite>) -> Result<bool, Error> {
        let node_for_thread = Arc::clone(node);
        let (sender, receiver) = sync_channel(1);
        let claim = move || drop(sender.send(node_for_thread.tenure.expect_own()));
        match &self.0.runtime {
            Some(runtime) => drop(runtime.spawn_blocking(claim)),
            None => claim(),
        }
        let is_claimed = matches!(receiver.recv_timeout(ANSWER_MAX), Ok(Ok(())));
        node.tenure.expect_not_lost()?;
        Ok(is_claimed)
    }

    /// Creates a local stream for each stream in the store, and sets aside the local streams that the store has
    /// recorded as removed.
    fn adopt_tables(&self, node: &OpenSite) -> Result<(), Error> {
        let local = node.dir.streams()?;
        let removed = node.dir.removals()?;
        let mut tables = node.cards.tables()?;
        tables.extend(local.keys().cloned());
        let tables: Vec<String> = tables.into_iter().filter(|table| !removed.contains(table)).collect();
        self.for_each(&tables, |table| match adopt(node, table, local.get(table)) {
            Err(Error::Tables(error @ sealer::Error::Damaged { .. })) => {
                tracing::warn!(table, %error, "the name of its stream cannot be read");
                Ok(())
            }
            // The stream's health conditions report the details.
            Err(Error::Log(error)) => {
                tracing::warn!(table, %error, "the log of its stream cannot be opened");
                Ok(())
            }
            adopted => adopted,
        })
    }

    /// Runs blocking store work on several threads, or on one in a simulation. Writes heartbeats between the items.
    fn for_each<T: Sync>(
        &self,
        items: &[T],
        work: impl Fn(&T) -> Result<(), Error> + Sync,
    ) -> Result<(), Error> {
        let journal = self.open_site()?.journal.as_ref();
        let threads = if self.0.runtime.is_some() { THREADS } else { 1 };
        map_in(threads, items, |item| {
            if let Some(journal) = journal {
                journal.pulse();
            }
            work(item)
        })?;
        Ok(())
    }
}

/// Moves the records that only a diverged log has into its restored stream. If that is impossible, the diverged log is
/// set aside, because it may have the only copy.
fn carry_over(node: &OpenSite, table: &str, streams: &[Stream]) -> Result<(), Error> {
    let result = match streams.iter().find(|stream| table_of(stream.name()) == table) {
        Some(stream) => stream.unless_removed(Stream::take_from_stray),
        None => Err(Error::Superseded("it was removed after this directory was copied".to_owned())),
    };
    match result {
        Ok(()) => node.dir.remove_stray(table),
        Err(Error::Tables(error)) if error.is_transient() => Err(error.into()),
        Err(reason) => {
            tracing::warn!(
                table,
                "{reason}, so its log has moved to {}",
                node.dir.set_stray_aside(table)?.display()
            );
            Ok(())
        }
    }
}

/// Reconciles one table of the directory with the store. `local` is `None` if the directory has no such stream.
fn adopt(node: &OpenSite, table: &str, local: Option<&Result<Card, NoCard>>) -> Result<(), Error> {
    let dir = &node.dir;
    let stored = node.cards.read(table)?.card;
    if let Some(tombstone) = &stored
        && tombstone.is_removed
    {
        // The previous owner may have crashed during the removal, or a delayed write may have arrived after it.
        node.cards.delete_table_files(&tombstone.folder())?;
    }
    match local {
        Some(Ok(local)) => {
            if let Some(merged) = local.meet(stored.as_ref())
                && has_its_table(node, local, &merged)?
            {
                return dir.make_log(table, &node.clock);
            }
            let path = dir.set_aside(table)?;
            tracing::warn!(
                stream = local.name,
                "it was removed after this directory was copied, so its log has moved to {}",
                path.display()
            );
        }
        Some(Err(NoCard { is_lost: false, .. })) => return Ok(()),
        Some(Err(_)) | None => {}
    }
    if let Some(metadata) = card_from_store(node, table)? {
        dir.make(table, &metadata, &node.clock)?;
    }
    Ok(())
}

/// Returns false if an older version of Loghold has removed the stream. Those versions had no stream ids, so the only
/// evidence is that the namespace had a later owner, and the table has none of the records that this log has sealed.
fn has_its_table(node: &OpenSite, local: &Card, merged: &Card) -> Result<bool, Error> {
    if local.id.is_some() || !node.has_gone_on {
        return Ok(true);
    }
    let Ok(log) = node.dir.home_of(&table_of(&local.name), &local.name).reader() else { return Ok(true) };
    let has_sealed = matches!(log.consumer_status(SEALER), Ok(Some(sealer)) if sealer.position.is_some());
    if !has_sealed {
        return Ok(true);
    }
    let mut chain = ManifestChain::of(&node.cards.store_in(&merged.folder()));
    chain.refresh()?;
    Ok(chain.head().is_some() && Origin::of(&mut chain)?.first_unsealed(&log) != Some(TransId::FIRST))
}

/// Returns the store's metadata for a directory that has none, unless the store has no live stream for this table.
pub(super) fn card_from_store(node: &OpenSite, table: &str) -> Result<Option<Card>, Error> {
    let stored = node.cards.read_any(table)?;
    let Some(mut metadata) = stored.card.filter(|metadata| !metadata.is_removed) else { return Ok(None) };
    if stored.is_damaged {
        // The damaged version may have had a longer retention.
        doubt_bound(&mut metadata, node.now_ms());
    }
    Ok(Some(metadata))
}

/// Makes a stream's log continue its table. Fails only if ownership is lost or cannot be verified: one damaged table
/// must not block the others, and its health conditions report it.
fn continue_table(stream: &Stream) -> Result<(), Error> {
    let Err(error) = stream.continue_table() else { return Ok(()) };
    let must_abort = match &error {
        Error::Tables(error) => {
            error.is_transient()
                && stream.named().is_some_and(|named| named.site.tenure.expect_own().is_err())
        }
        Error::Claimed(_) => true,
        _ => false,
    };
    if must_abort {
        return Err(error);
    }
    tracing::warn!(stream = stream.name(), %error, "its log does not continue its table yet");
    Ok(())
}
