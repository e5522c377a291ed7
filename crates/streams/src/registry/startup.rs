//! Startup of the named streams: claims their namespace, recovers from the journal, and after a failover continues the
//! previous owner's tables.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use chunk_store::{ManifestChain, Origin};
use host::locked;
use rtrans::TransId;

use crate::error::{Error, Superseded};
use crate::journal::Journal;
use crate::journal::reconcile::Outcome;
use crate::metadata::StreamMetadata;
use crate::metadata::defaults::StreamDefaults;
use crate::metadata::dir::{MetadataLoadError, StreamsDir};
use crate::metadata::name::{SEALER, table_of};
use crate::metadata::ownership::IfClaimed;
use crate::metadata::settings::suspend_retention;
use crate::node::{Node, NodeConfig};
use crate::registry::monitors::monitor_node;
use crate::registry::{Streams, UnreadableStream};
use crate::stream::NamedStream;
use crate::threads::parallel_map;

/// How long a normal start waits for its fencing check. An unreachable store must not delay the start.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// How many tables are recovered in parallel.
const RECOVERY_THREADS: usize = 8;

/// How many times startup attempts the first replication round to the journal.
const FIRST_ROUND_ATTEMPTS: usize = 3;

impl Streams {
    /// Opens the named streams of a data directory. The first start, a failover and `--ack bucket` require the store.
    /// Other starts succeed without it. Call this only once, and not from an async task.
    ///
    /// # Errors
    /// [`Error::NotOwner`] if another server owns the directory or the namespace; [`Error::Invalid`] if the directory
    /// belongs to another store or namespace; disk and store errors.
    pub fn open_node(&self, config: NodeConfig, defaults: StreamDefaults) -> Result<(), Error> {
        let dir = StreamsDir::open(&config.dir)?;
        self.open_node_in(config, dir, defaults)
    }

    pub(crate) fn open_node_in(
        &self,
        config: NodeConfig,
        dir: StreamsDir,
        defaults: StreamDefaults,
    ) -> Result<(), Error> {
        let node = Arc::new(config.open(dir, defaults, &self.0.clock)?);
        if self.0.node.set(Arc::clone(&node)).is_err() {
            return Err(Error::Invalid("a server can have only one data directory for streams".to_owned()));
        }
        self.check_disk_space();
        if let Some(journal) = node.journal.as_ref().filter(|_| self.0.runtime.is_some()) {
            journal.allow_threads();
        }

        let journal_needs_store = node
            .journal
            .as_ref()
            .is_some_and(|journal| journal.acks_from_bucket() || !journal.was_used_before());
        let needs_store = node.is_taking_over || journal_needs_store;
        // Store requests fail fast until the claim is written, because the store's URL may be mistyped. Once this
        // server owns the namespace, no other can serve its streams, so store requests retry through a short outage.
        let retry_guard = if needs_store {
            node.ownership.ensure_owner()?;
            Some(node.config.store.insist())
        } else {
            None
        };

        let outcome = self.claim_and_reconcile(&node, needs_store)?;
        let is_store_reachable = outcome.is_some();
        // In a copy of a store, a table may have rows that the journal lacks. Comparing each restored log with its table
        // is slow, so it is skipped after a failover from an owner that was seen to use this very store.
        let is_trusted =
            |outcome: Outcome| node.config.if_claimed == IfClaimed::Elected && !outcome.was_damaged;
        let may_lack_rows = outcome.is_some_and(|outcome| outcome.was_restored && !is_trusted(outcome));

        let diverged = node.dir.diverged_tables()?;
        let is_taking_over = node.is_taking_over || may_lack_rows || !diverged.is_empty();
        if is_taking_over {
            node.ownership.ensure_owner()?;
            self.adopt_tables(&node)?;
        }
        match is_store_reachable.then(|| node.synchronize_definitions()) {
            // Values would be stored without their columns while their schemas are unknown.
            Some(Err(error)) if is_taking_over || node.config.if_claimed == IfClaimed::Elected => {
                return Err(error);
            }
            _retried_at_next_poll => {}
        }

        locked(&self.0.state).pending_removals = node.dir.pending_removals()?.into_iter().collect();
        self.0.groups.load(&node.dir);
        let streams = self.load_streams(&node)?;
        for table in
            diverged.iter().filter(|table| streams.iter().all(|stream| stream.state.table != **table))
        {
            for name in node.dir.diverged_logs(table)? {
                node.dir.set_diverged_aside(&name, &Superseded::DivergedLog.into())?;
            }
            node.dir.end_join(table)?;
        }

        if is_taking_over {
            self.for_each_parallel(&streams, |stream| stream.run_step(continue_table).unwrap_or(Ok(())))?;
        }
        // Make each log's record ids match those in its table now. Otherwise the stream's sealer does it later, and
        // clients have to wait until the ids are final.
        if is_store_reachable {
            let unaligned: Vec<_> =
                streams.iter().filter(|stream| stream.ensure_ids_final().is_err()).collect();
            self.for_each_parallel(&unaligned, |stream| {
                stream.run_step(NamedStream::align_if_due);
                Ok(())
            })?;
        }

        if let Some(journal) = &node.journal {
            self.start_journal(journal)?;
        }
        drop(retry_guard);

        for (table, objects) in node.journal.iter().flat_map(|journal| journal.remote_files().lost_objects())
        {
            let objects = objects.into_iter().take(10).collect::<Vec<_>>().join(" ");
            tracing::warn!(table, objects, "the journal has lost objects with records of this stream");
        }

        for stream in &streams {
            self.register_named(stream);
        }
        self.spawn_monitor(monitor_node(Arc::downgrade(&self.0)));
        Ok(())
    }

    /// Constructs the streams of the directory, and records those whose metadata cannot be read.
    fn load_streams(&self, node: &Arc<Node>) -> Result<Vec<NamedStream>, Error> {
        let mut streams = Vec::new();
        for (table, metadata) in node.dir.streams()? {
            match metadata {
                Ok(metadata) => streams.push(self.new_named_stream(metadata, node)),
                Err(error) => {
                    let unreadable = UnreadableStream { error: error.source, lacks_metadata: error.is_lost };
                    locked(&self.0.state).unreadable.insert(table, unreadable);
                }
            }
        }
        Ok(streams)
    }

    /// Claims the namespace if necessary, and restores what the directory lacks from the journal. Returns `None` if the
    /// store is unreachable and the server can start without it.
    fn claim_and_reconcile(&self, node: &Arc<Node>, is_claimed: bool) -> Result<Option<Outcome>, Error> {
        if !is_claimed && !self.claim_with_timeout(node)? {
            return Ok(None);
        }
        let Some(journal) = &node.journal else { return Ok(Some(Outcome::default())) };
        match journal.reconcile(node.config.if_claimed) {
            Ok(outcome) => Ok(Some(outcome)),
            // The store is unreachable, and this start does not require it. The replication thread later retries
            // reconciling with the journal, and reports any failure.
            Err(Error::Tables(sealer::Error::Store { .. }) | Error::Unavailable(_)) if !is_claimed => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn start_journal(&self, journal: &Journal) -> Result<(), Error> {
        journal.prepare_for_writes()?;
        // With `--ack bucket`, replicate before serving: the logs may end with unacknowledged records, which no reader
        // may see until the journal has them.
        if journal.acks_from_bucket() {
            let mut attempt = 1;
            while let Err(error) = journal.run_round() {
                if attempt == FIRST_ROUND_ATTEMPTS {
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

    /// Tries to write this server's claim to the namespace within [`CLAIM_TIMEOUT`], and returns whether that
    /// succeeded. If not, the claim is written later. Fails only if another server turns out to own the namespace.
    fn claim_with_timeout(&self, node: &Arc<Node>) -> Result<bool, Error> {
        let node_for_thread = Arc::clone(node);
        let (sender, receiver) = sync_channel(1);
        let claim = move || drop(sender.send(node_for_thread.ownership.ensure_owner()));
        match &self.0.runtime {
            Some(runtime) => drop(runtime.spawn_blocking(claim)),
            None => claim(),
        }
        let is_claimed = matches!(receiver.recv_timeout(CLAIM_TIMEOUT), Ok(Ok(())));
        node.ownership.ensure_not_fenced()?;
        Ok(is_claimed)
    }

    /// Creates a local stream for each stream in the store, and sets aside the local streams that the store has
    /// recorded as removed.
    fn adopt_tables(&self, node: &Node) -> Result<(), Error> {
        let local = node.dir.streams()?;
        let removed = node.dir.pending_removals()?;
        let mut tables = node.metadata_store.tables()?;
        tables.extend(local.keys().cloned());
        let tables: Vec<String> = tables.into_iter().filter(|table| !removed.contains(table)).collect();
        self.for_each_parallel(&tables, |table| match adopt_table(node, table, local.get(table)) {
            Err(Error::Tables(
                error @ (sealer::Error::Damaged { .. } | sealer::Error::NewerFormat { .. }),
            )) => {
                tracing::warn!(table, %error, "the name of its stream cannot be read");
                Ok(())
            }
            // One log that cannot be opened must not fail the startup. Its stream's health conditions report the error.
            Err(Error::Log(error)) => {
                tracing::warn!(table, %error, "the log of its stream cannot be opened");
                Ok(())
            }
            adopted => adopted,
        })
    }

    /// Runs blocking store work on several threads, or on one in a simulation. Writes heartbeats between the items.
    fn for_each_parallel<T: Sync>(
        &self,
        items: &[T],
        work: impl Fn(&T) -> Result<(), Error> + Sync,
    ) -> Result<(), Error> {
        let journal = self.node()?.journal.as_ref();
        let threads = if self.0.runtime.is_some() { RECOVERY_THREADS } else { 1 };
        parallel_map(threads, items, |item| {
            if let Some(journal) = journal {
                journal.heartbeat();
            }
            work(item)
        })?;
        Ok(())
    }
}

/// Reconciles one table of the directory with the store. `local` is `None` if the directory has no such stream.
fn adopt_table(
    node: &Node,
    table: &str,
    local: Option<&Result<StreamMetadata, MetadataLoadError>>,
) -> Result<(), Error> {
    let dir = &node.dir;
    let stored = node.metadata_store.read(table)?.metadata;
    if let Some(tombstone) = &stored
        && tombstone.is_removed
    {
        // Delete a removed stream's table files again: the previous owner may have crashed during the removal, or a
        // delayed write may have arrived after it.
        node.metadata_store.delete_table_files(&tombstone.folder())?;
    }

    match local {
        Some(Ok(local)) => {
            if let Some(merged) = local.merge(stored.as_ref())
                && table_belongs_to_log(node, local, &merged)?
            {
                return dir.create_log(table, &node.clock);
            }
            let path = dir.set_aside(table)?;
            tracing::warn!(
                stream = local.name,
                "it was removed after this directory was copied, so its log was moved to {}",
                path.display()
            );
        }
        Some(Err(MetadataLoadError { is_lost: false, .. })) => return Ok(()),
        Some(Err(_)) | None => {}
    }

    if let Some(metadata) = metadata_from_store(node, table)? {
        dir.create_stream(table, &metadata, &node.clock)?;
    }
    Ok(())
}

/// Returns false if an older version of Loghold has removed the stream. Those versions had no stream ids, so the only
/// evidence is that the namespace had a later owner, and the table has none of the records that this log has sealed.
fn table_belongs_to_log(node: &Node, local: &StreamMetadata, merged: &StreamMetadata) -> Result<bool, Error> {
    if local.id.is_some() || !node.has_later_claim {
        return Ok(true);
    }
    let Ok(log) = node.dir.log_location(&table_of(&local.name), &local.name).open_reader() else {
        return Ok(true);
    };
    let has_sealed = matches!(log.consumer_status(SEALER), Ok(Some(sealer)) if sealer.position.is_some());
    if !has_sealed {
        return Ok(true);
    }
    let mut chain = ManifestChain::of(&node.metadata_store.store_in(&merged.folder()));
    chain.refresh()?;
    Ok(chain.head().is_some() && Origin::of(&mut chain)?.first_unsealed(&log) != Some(TransId::FIRST))
}

/// Returns the metadata to use for a table whose stream has none in the data directory: the store's copy, or `None` if
/// the store has no live stream for the table.
pub(super) fn metadata_from_store(node: &Node, table: &str) -> Result<Option<StreamMetadata>, Error> {
    let stored = node.metadata_store.read_or_reconstruct(table)?;
    let Some(mut metadata) = stored.metadata.filter(|metadata| !metadata.is_removed) else { return Ok(None) };
    if stored.is_damaged {
        // The newest metadata version in the store is damaged, so an older one was read. The damaged one may have set a
        // longer retention, so no rows may expire until an operator sets the retention.
        suspend_retention(&mut metadata, node.now_ms());
    }
    Ok(Some(metadata))
}

/// After a failover, makes a stream's log the source of further rows for the previous owner's table. Fails only if
/// ownership is lost or cannot be verified: one damaged table must not block the others, and its health conditions
/// report it.
fn continue_table(stream: &NamedStream) -> Result<(), Error> {
    let Err(error) = stream.continue_table() else {
        let _retried_by_the_sealer = stream.apply_recovered_types();
        return Ok(());
    };
    let must_abort = match &error {
        Error::Tables(error) => error.is_transient() && stream.state.node.ownership.ensure_owner().is_err(),
        Error::NotOwner(_) => true,
        _ => false,
    };
    if must_abort {
        return Err(error);
    }
    tracing::warn!(stream = stream.name(), %error, "its log does not continue its table yet");
    Ok(())
}
