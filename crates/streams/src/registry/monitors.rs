//! Background tasks that all named streams share: they monitor disk space, poll the store for fencing, and expire
//! consumer groups.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use host::locked;
use sealer::Objects;
use tokio::time::sleep;

use crate::error::Error;
use crate::journal::Journal;
use crate::metadata::ballast;
use crate::registry::startup::metadata_from_store;
use crate::registry::{Registry, Streams, UnreadableStream};
use crate::task::blocking;

/// How often the free disk space is checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often the fencing check runs.
const FENCING_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often the store's schemas and views are compared with the directory's.
const DEFINITIONS_AUDIT_INTERVAL: Duration = Duration::from_mins(1);

/// The longest interval between two checks for expired consumer groups.
const GROUP_CHECK_INTERVAL_MAX: Duration = Duration::from_mins(10);

/// How often the temporary files of expired query snapshots are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The hint at the end of an error message about a log and a table that do not belong together.
const TAKE_OVER_HINT: &str = " (after a restored backup, a lost log or a forced truncate, start the server once with \
    --take-over, which keeps the records of both)";

pub(super) async fn sweep_snapshots(objects: Objects) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let objects = objects.clone();
        drop(chunk_store::spawn_store_work(move || objects.sweep()).await);
    }
}

pub(super) async fn monitor_node(registry: Weak<Registry>) {
    tokio::join!(
        monitor_disk_space(&registry),
        monitor_store(&registry),
        monitor_groups(&registry),
        monitor_definitions(&registry),
        reserve_ballast(&registry)
    );
}

/// Reserves the space for the next start, as soon as there is some.
async fn reserve_ballast(registry: &Weak<Registry>) {
    while let Some(streams) = registry.upgrade().map(Streams).filter(|streams| streams.journal().is_some()) {
        let reserve = move || Ok::<_, Error>(ballast::reserve(streams.node()?.dir.disk())?);
        if blocking(reserve).await.is_ok_and(|is_whole| is_whole) {
            return;
        }
        sleep(FENCING_CHECK_INTERVAL).await;
    }
}

async fn monitor_definitions(registry: &Weak<Registry>) {
    loop {
        sleep(DEFINITIONS_AUDIT_INTERVAL).await;
        let Some(streams) = registry.upgrade().map(Streams) else { return };
        drop(chunk_store::spawn_store_work(move || streams.audit_definitions()).await);
    }
}

/// Updates the free disk space. Wakes the keepers (compactors) when the store's disk runs short of space or recovers,
/// so that they delete or compact.
async fn monitor_disk_space(registry: &Weak<Registry>) {
    let mut was_short = false;
    while let Some(streams) = registry.upgrade().map(Streams) {
        let check = move || {
            streams.check_disk_space();
            let store_space = streams.node().ok().and_then(|node| node.store_space());
            let is_short = store_space.is_some_and(|space| space.is_low);
            if is_short != was_short {
                for stream in streams.named() {
                    stream.output.wake_keeper();
                }
            }
            is_short
        };
        was_short = chunk_store::spawn_store_work(check).await.unwrap_or(was_short);
        sleep(DISK_CHECK_INTERVAL).await;
    }
}

/// Periodically expires idle consumer groups. Each check writes the groups' idle times to disk, so checks are rare
/// unless the expiry time is short.
async fn monitor_groups(registry: &Weak<Registry>) {
    let mut elapsed = Duration::ZERO;
    while let Some(streams) = registry.upgrade().map(Streams) {
        let Ok(expiry) = streams.node().map(|node| node.defaults().group_expiry) else { return };
        let _retried_and_reported_by_the_logs = blocking(move || streams.expire_groups(elapsed)).await;
        elapsed = (expiry / 4).clamp(DISK_CHECK_INTERVAL, GROUP_CHECK_INTERVAL_MAX);
        sleep(elapsed).await;
    }
}

/// Polls the store until this server is fenced.
async fn monitor_store(registry: &Weak<Registry>) {
    let mut are_tables_compared = false;
    let mut is_first_poll = true;
    while let Some(streams) = registry.upgrade().map(Streams) {
        match streams.poll_store(are_tables_compared).await {
            Ok(()) => are_tables_compared = true,
            Err(Error::NotOwner(reason)) => {
                tracing::warn!("{reason}: this server no longer accepts or seals records");
                return;
            }
            // Ignore errors other than fencing, because the health conditions of the sealers already report a failing
            // store.
            Err(_) => {}
        }
        // Finishing a stream's removal evicts its files from the bucket cache, which may not be open yet at the first
        // poll of the store. So the second poll follows soon if a removal is pending.
        let should_retry_soon = is_first_poll && !locked(&streams.0.state).pending_removals.is_empty();
        let pause = if should_retry_soon { DISK_CHECK_INTERVAL } else { FENCING_CHECK_INTERVAL };
        drop(streams);
        is_first_poll = false;
        sleep(pause).await;
    }
}

impl Streams {
    /// Writes the schemas and views again if the store has lost or damaged them. Blocks on the store. After a failure, each
    /// poll of the store tries again.
    pub fn audit_definitions(&self) {
        let _retried_at_next_poll = self.node().and_then(|node| node.audit_definitions());
    }

    /// Updates the free disk space, and checks that the data directory is still mounted.
    pub(crate) fn check_disk_space(&self) {
        let Ok(node) = self.node() else { return };
        let space = node.dir.space();
        let dir_error = node.dir.ensure_in_place().err().map(|error| error.to_string());
        if let Some(space) = space {
            let mut unsealed_bytes = 0;
            if node.config.store.url().starts_with("file:") {
                for stream in self.named() {
                    unsealed_bytes += locked(stream.log().ingest_rate()).unsealed_bytes;
                }
            }
            node.disk_space.update(space, node.defaults().keep_free, unsealed_bytes);
        }
        let mut state = locked(&self.0.state);
        state.dir_error = dir_error;
        state.free_bytes = space.map(|space| space.free);
    }

    /// Runs the fencing check, and finishes interrupted removals. Unless `are_tables_compared`, also compares the
    /// tables in the store with the streams in the directory.
    pub(crate) async fn poll_store(&self, are_tables_compared: bool) -> Result<(), Error> {
        let node = std::sync::Arc::clone(self.node()?);
        let checked = blocking(move || {
            node.ownership.ensure_owner()?;
            let _retried_at_next_poll = node.ownership.publish_certificate();
            let _retried_at_next_poll = node.synchronize_definitions();
            // Defer an error from listing the store's tables, so that interrupted stream removals are still attempted
            // first.
            Ok(if are_tables_compared { Ok(BTreeSet::new()) } else { node.metadata_store.tables() })
        });
        let tables_to_compare = match checked.await {
            Ok(listing) => listing,
            Err(fenced @ Error::NotOwner(_)) => {
                self.stop_named_tasks();
                return Err(fenced);
            }
            Err(error) => return Err(error),
        };

        // Whatever has removed objects of the journal, such as a restore, has probably changed the tables too.
        if self.journal().is_some_and(Journal::take_has_lost_objects) {
            self.named().iter().for_each(|stream| stream.output.expire_last_poll());
            self.node()?.definitions.invalidate();
        }

        let removed = locked(&self.0.state).pending_removals.clone();
        for table in removed {
            let _retried_at_next_poll = self.with_table_lock(table, Streams::finish_removal).await;
        }

        for table in tables_to_compare? {
            if !matches!(self.by_table(&table), Ok(Some(_))) {
                self.with_table_lock(table, Streams::compare_table).await?;
            }
        }
        Ok(())
    }

    /// Stops the sealing and the maintenance of all named streams, after fencing.
    fn stop_named_tasks(&self) {
        let mut state = locked(&self.0.state);
        for entry in state.entries.values_mut() {
            if !entry.stream.is_single_log() {
                entry.stop_tasks();
            }
        }
    }

    /// Runs `work` on a blocking thread while holding the table's lock.
    async fn with_table_lock(
        &self,
        table: String,
        work: fn(&Streams, &str) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let streams = self.clone();
        let table_lock = self.lock_table(&table).await;
        blocking(move || {
            let _table_lock = table_lock;
            work(&streams, &table)
        })
        .await
    }

    /// Handles a table in the store that has no open stream. If only the local metadata is lost, repairs it from the
    /// store. If the directory lacks the stream entirely, as after restoring a backup, marks the table as unreadable.
    fn compare_table(&self, table: &str) -> Result<(), Error> {
        let node = self.node()?;
        let state = locked(&self.0.state);
        let lacks_metadata = state.unreadable.get(table).is_some_and(|unreadable| unreadable.lacks_metadata);
        // The stream may have been created or removed since the store was listed.
        if state.contains_table(table) && !lacks_metadata {
            return Ok(());
        }
        drop(state);

        let stored = metadata_from_store(node, table);
        if lacks_metadata {
            if let Ok(Some(metadata)) = stored {
                node.dir.save_metadata(table, &metadata)?;
                tracing::warn!(
                    stream = metadata.name,
                    "the stream's stream.json was corrupt or missing, and was restored from the store"
                );
                self.register_named(&self.new_named_stream(metadata, node));
            }
            return Ok(());
        }

        let dataset = match stored {
            Ok(Some(metadata)) => {
                node.metadata_store.store_in(&metadata.folder()).dataset().map_err(Error::from)
            }
            Ok(None) => Ok(None),
            Err(error) => Err(error),
        };

        match dataset {
            Ok(None) => Ok(()),
            // A damaged table may have rows too, so it must not be treated as empty.
            Ok(Some(_))
            | Err(Error::Tables(sealer::Error::Damaged { .. } | sealer::Error::NewerFormat { .. })) => {
                let reason = format!(
                    "the store has its table, but the directory {} has no log for it{TAKE_OVER_HINT}",
                    node.config.dir.display()
                );
                let unreadable = UnreadableStream { error: Error::data_dir(reason), lacks_metadata: false };
                locked(&self.0.state).unreadable.insert(table.to_owned(), unreadable);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}
