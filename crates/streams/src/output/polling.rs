//! Polls the tables of an output: follows new manifests, looks for missing files, and prepares the head for queries.

use std::time::Duration;

use host::locked;
use rtrans::Reader;

use crate::output::status::NextChunk;
use crate::output::{Output, SealingMode, Tables, unsealed_bytes};
use crate::panic_guard::catch_panic;

/// How often a bucket that other processes may write is polled while its tables are being queried. A poll takes up to
/// seven requests. A local directory is read at every poll.
const QUERIED_REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// How often any other bucket is polled. If this process owns the store, the poll only detects lost objects and the
/// changes of `loghold store` commands.
const IDLE_REFRESH_INTERVAL: Duration = Duration::from_mins(10);

/// With a longer seal interval, the head is prepared even if nobody queries the table, so that the stream's count of
/// misfits is never older than this.
const SEAL_INTERVAL_MAX: Duration = Duration::from_mins(15);

impl Output {
    /// Polls the dataset: reads new manifests if necessary, prepares the head, and updates the health status.
    pub fn poll(&self) {
        let result = self.try_poll();
        locked(&self.status).poll_failure = result.err();
    }

    /// Like [`Output::poll`], and records a panic as a failure.
    pub(crate) fn poll_catching_panic(&self) {
        let result = catch_panic(|| self.try_poll());
        locked(&self.status).poll_failure = result.err();
    }

    /// Makes the next poll read the store, however recent the last one is.
    pub(crate) fn expire_last_poll(&self) {
        locked(&self.status).refreshed_at = None;
    }

    fn try_poll(&self) -> Result<(), sealer::Error> {
        let needs_store = self.needs_store();
        if needs_store {
            locked(&self.status).waiting_since.get_or_insert(self.now());
        }
        let current = self.source().ensure_current();
        if needs_store {
            locked(&self.status).waiting_since = None;
        }
        current?;
        let (tables, log) = self.tables()?;
        self.poll_tables(&tables, &log)
    }

    fn poll_tables(&self, tables: &Tables, log: &Reader) -> Result<(), sealer::Error> {
        let Tables { plan, store, live, shared, .. } = tables;
        let sealed = log.consumer_status(&plan.consumer)?.and_then(|sealer| sealer.position);
        // `None` if the store has to be read first.
        let lacks_chunks =
            || Some(live.table_status(log)?.first_unsealed.is_some_and(|first| Some(first) <= sealed));

        let status = locked(&self.status);
        let interval = if status.is_queried && shared.is_none() {
            QUERIED_REFRESH_INTERVAL
        } else {
            IDLE_REFRESH_INTERVAL
        };
        let is_healthy = status.poll_failure.is_none() && status.missing_files.is_empty();
        let is_recent = status.refreshed_at.is_some_and(|at| self.now().saturating_sub(at) < interval);
        drop(status);

        let is_refresh_due = !is_healthy || !is_recent || store.url().starts_with("file:");
        if !is_refresh_due && shared.is_some() && lacks_chunks() == Some(true) {
            // After a failure the chunks are still lacking, so the refresh below reports it.
            drop(live.catch_up(log));
        }

        let mut refreshed = Ok(());
        if is_refresh_due || lacks_chunks() != Some(false) {
            locked(&self.status).waiting_since = Some(self.now());
            refreshed = live.refresh(log).and_then(|()| self.check_files(tables, log));
            let mut status = locked(&self.status);
            status.refreshed_at = Some(self.now());
            status.waiting_since = None;
            status.is_queried = false;
        }

        // Prepare the head (the unsealed records) for the next query. Errors are ignored: a sealer may trim the records
        // concurrently, and a persistent error also fails the next snapshot.
        let _left_to_snapshots =
            if self.should_read_ahead(tables) { live.tend(log) } else { live.tend_between_chunks(log) };
        if locked(&self.status).snapshot_failure.is_some() {
            drop(self.snapshot());
        }

        let is_elsewhere = self.settings().sealing == SealingMode::External;
        let next_chunk = is_elsewhere
            .then(|| NextChunk { is_due: live.is_due(log), bytes: unsealed_bytes(plan, log, sealed) });
        let table_status = live.table_status(log);
        locked(&self.status).record_poll(table_status.as_ref(), next_chunk, self.now());

        if let Some(table_status) = &table_status {
            self.request_promotions(&table_status.dataset);
        }

        // A new dataset version may make maintenance due: another process may have sealed or compacted chunks, or
        // accepted a data loss.
        let version = table_status.map(|table_status| table_status.dataset.version());
        let previous_version = std::mem::replace(&mut locked(&self.status).version, version);
        if previous_version != version {
            self.wake_keeper();
        }
        refreshed
    }

    /// Returns whether new records should be encoded before a query asks for them. The sealer encodes them a second
    /// time, so this only pays if a query comes first.
    fn should_read_ahead(&self, Tables { plan, shared, .. }: &Tables) -> bool {
        let status = locked(&self.status);
        let now = self.now();
        if status.is_sealing(now) {
            // The sealer reads them soon, and reports the rejected ones.
            return false;
        }
        // Declared columns can reject a record or halt the sealer, and only the head shows that before a chunk is due.
        let can_wait_for_sealer = plan.auto_table().is_some()
            && shared.is_some()
            && plan.cut.age.is_some_and(|age| age <= SEAL_INTERVAL_MAX)
            && !status.is_sealer_late(now);
        !can_wait_for_sealer || status.expects_query(now)
    }

    fn check_files(&self, tables: &Tables, log: &Reader) -> Result<(), sealer::Error> {
        let Some(table_status) = tables.live.table_status(log) else { return Ok(()) };
        let is_directory = tables.store.url().starts_with("file:");
        let missing = locked(&self.file_check).check(
            &tables.store,
            is_directory,
            table_status.dataset.shared_chunks(),
        )?;
        locked(&self.status).missing_files = missing;
        Ok(())
    }
}
