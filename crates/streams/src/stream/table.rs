//! The table of a named stream: snapshots for queries, and the steps of sealing and maintenance.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use rtrans::TransId;
use sealer::{Dataset, Keeper, NewestRows, Shape, SharedChunk};

use crate::error::Error;
use crate::log::trim::Trim;
use crate::metadata::ownership::IfClaimed;
use crate::metadata::settings::EffectiveSettings;
use crate::output::{NextStep, Output};
use crate::stream::NamedStream;
use crate::task::blocking;

/// How many of the log's newest records show the format of a text column, and the size of the longest that is read.
const SAMPLE_RECORDS: u64 = 16;
const SAMPLE_RECORD_BYTES_MAX: usize = 16 << 10;

/// The identity and effective settings of a named stream.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StreamInfo {
    /// The unique id of the stream. `None` for a stream created by an earlier version, until the store has been read.
    pub id: Option<String>,
    /// The URL of the table's store.
    pub store: String,
    /// The effective settings.
    pub settings: EffectiveSettings,
}

impl NamedStream {
    /// Returns [`StreamInfo::id`]. Does not block.
    pub fn id(&self) -> Option<String> {
        self.state.metadata().id.clone()
    }

    /// Returns the stream's identity and settings. Does not block.
    pub fn info(&self) -> StreamInfo {
        let store = self.state.table_store().url().to_owned();
        let settings = EffectiveSettings::clone(&self.settings());
        StreamInfo { id: self.id(), store, settings }
    }

    /// Returns the stream's table with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`Output::snapshot`]. Also fails if the store is needed and has been unresponsive for several seconds.
    pub async fn snapshot(&self) -> Result<Dataset, Error> {
        self.state.node.ensure_current().await?;
        self.for_query(Output::snapshot).await
    }

    /// Returns the newest `count` rows of the stream's table.
    ///
    /// # Errors
    /// Those of [`NamedStream::snapshot`] and of [`Dataset::newest_rows`].
    pub async fn newest_rows(&self, count: usize) -> Result<NewestRows, Error> {
        let table = self.snapshot().await?;
        let store = self.state.table_store();
        let scratch = self.0.scratch.clone();
        blocking(move || Ok(table.newest_rows_within(&scratch, &store, count)?)).await
    }

    /// Suggests a pin for each text column of `schema` whose newest values in the log have a known format. Records that
    /// cannot be read, or that a restore has left in the bucket, are skipped. Blocks on the disk.
    pub fn notes_on_formats(&self, schema: &Shape) -> Vec<String> {
        let Ok(log) = self.reader() else { return Vec::new() };
        let next = TransId::after(log.last()).get();
        let first = next.saturating_sub(SAMPLE_RECORDS).max(log.first_id().get());
        let ids = (first..next).filter_map(TransId::new).filter(|id| !log.is_absent(*id));
        let is_short =
            |id: &TransId| log.peek(*id).is_some_and(|record| record.len <= SAMPLE_RECORD_BYTES_MAX);
        let records: Vec<_> = ids.filter(is_short).filter_map(|id| log.read(id).ok()?).collect();
        schema.notes_on_formats(self.name(), &records)
    }

    /// Returns the table's folder within the namespace. The stream metadata determines the folder, so the local
    /// metadata is first merged with the store's copy, if necessary.
    pub(crate) async fn folder(&self) -> Result<String, Error> {
        let state = &self.state;
        if !state.is_current() {
            self.for_query(|output| output.for_query(|| Ok(()))).await?;
        }
        Ok(state.metadata().folder())
    }

    async fn for_query<T: Send + 'static>(
        &self,
        work: fn(&Output) -> Result<T, sealer::Error>,
    ) -> Result<T, Error> {
        let output = &self.output;
        let task_output = Arc::clone(output);
        output.fail_fast_if_unresponsive(blocking(move || Ok(work(&task_output)?))).await
    }

    /// Resumes sealing and maintenance of a table that was paused after repeated crashes. Returns whether the table was
    /// paused.
    pub(crate) fn resume(&self) -> bool {
        let NamedStream { state, output, .. } = self;
        let was_paused = state.crash_guard.resume();
        output.clear_failures();
        output.wake();
        was_paused
    }

    /// Runs one sealer step, and returns when to run the next one.
    pub(super) fn seal_step(&self) -> NextStep {
        let output = &self.output;
        let mut next_step =
            output.run_sealer_step(|| self.prepare_sealing().map_err(Error::into_sealer_error));
        // After a takeover, the table may have diverged from the log because the previous owner sealed one last chunk.
        // The log is then made to continue the table after that chunk.
        let may_continue = self.state.node.config.if_claimed == IfClaimed::TakeOver && output.has_diverged();
        if (may_continue && self.continue_table().is_ok())
            || self.roll_back_failed_pins(output.sealer_failure().as_ref())
            || (!matches!(next_step, NextStep::After(_)) && self.promote_columns())
        {
            next_step = NextStep::After(Duration::ZERO);
        }
        let unsealed = self.backlogs().pop().map_or(0, |backlog| backlog.records);
        locked(self.log().ingest_rate()).set_unsealed(unsealed);
        next_step
    }

    /// Prepares a sealer step: rolls back aborted pins (type overrides), and compares the log with the table.
    pub(super) fn prepare_sealing(&self) -> Result<(), Error> {
        if self.state.pin_control.is_aborted() {
            self.roll_back_pins()?;
        }
        self.resume_declared_types();
        self.align_if_due()
    }

    /// Replicates and seals all records, and returns the last sealed one.
    pub(super) fn seal_all(&self) -> Result<u64, Error> {
        self.output.seal_now()?;
        // Queries read the newly sealed records from the log until the manifests are reloaded.
        self.output.refresh()?;
        self.output.with_keeper(Keeper::last_sealed)?.ok_or(Error::Interrupted)
    }

    /// Runs one step of compaction, retention and erasure, and returns when to run the next one.
    pub(super) fn maintenance_step(&self) -> NextStep {
        let next_maintenance = self.output.run_maintenance_step();
        self.trim_expired();
        let next_erasure = self.advance_erasures();
        self.measure_dead_files();
        next_maintenance.earlier(next_erasure)
    }

    /// Applies the table's retention to the log: trims the records of expired rows, as far as all consumers have read
    /// them.
    fn trim_expired(&self) {
        let NamedStream { state, output, .. } = self;
        let Some(table_status) = output.table_status() else { return };
        if state.settings().maintenance.expire.is_empty() {
            return;
        }
        let Some(next) = table_status.first_unsealed else { return };
        let chunks = table_status.dataset.shared_chunks();
        let has_rows = |chunk: &&SharedChunk| chunk.files.values().any(|file| file.rows > 0);
        let first = chunks.iter().find(has_rows);
        let last = chunks.last();
        // The log may still number its records differently from the table, so the trim point is found by counting the
        // unexpired records back from the log's first unsealed one.
        let sealed_and_kept =
            first.zip(last).map_or(0, |(first, last)| last.last_transid - first.first_transid + 1);
        let before = next.get().saturating_sub(sealed_and_kept);
        if last.is_some() && self.known_first_id().is_ok_and(|first| first.get() < before) {
            self.trim_best_effort(&Trim { before: Some(before), seen_by_all: true, ..Trim::default() });
        }
    }
}
