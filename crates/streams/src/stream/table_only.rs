//! Records that are only for the table, such as history that is loaded into a live topic.
//!
//! Their type says so, and is written, replicated and sealed with them. No consumer gets a record of that type. Lag and
//! retention count ids instead, so the runs of such records are looked up where the log begins and where consumers stand.

use std::collections::BTreeSet;

use host::locked;
use rtrans::{Reader, TransId};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::append::TABLE_ONLY;
use crate::log::trim::Trim;
use crate::stream::NamedStream;

/// What is known of a log's table-only records.
#[derive(Debug, Default)]
pub(super) struct TableOnlyRuns {
    ids: IdSet,
    /// The records at which the last search has ended, because they are for consumers.
    ends: BTreeSet<TransId>,
    /// The log's first leader epoch. After a rollback, an id may have another record.
    epoch: i32,
}

impl NamedStream {
    /// Returns the table-only records that were found so far. Does not block.
    pub(super) fn table_only_ids(&self) -> IdSet {
        let runs = locked(&self.state.table_only);
        if runs.epoch == self.log().first_epoch() { runs.ids.clone() } else { IdSet::default() }
    }

    /// Returns whether the last `count` records before the log's start were only for the table.
    pub(crate) fn begins_after_table_only(&self, first: u64, count: u64) -> bool {
        let trimmed = &self.state.metadata().deletions.table_only;
        count > 0 && first.checked_sub(count).is_some_and(|from| trimmed.first_absent(from) >= first)
    }

    /// Moves consumers past the table-only records ahead of them, and trims the sealed ones with which the log begins.
    pub(super) fn release_table_only(&self) -> Result<(), Error> {
        if self.ensure_ids_final().is_err() {
            return Ok(());
        }
        let log = self.reader()?;
        let epoch = self.log().first_epoch();
        let known = self.table_only_ids();
        let known_ends = {
            let runs = locked(&self.state.table_only);
            if runs.epoch == epoch { runs.ends.clone() } else { BTreeSet::new() }
        };

        let first = log.first_id();
        let (internal, consumers): (Vec<_>, Vec<_>) =
            log.consumers()?.into_iter().partition(|consumer| self.is_internal_consumer(&consumer.name));
        let first_unsealed =
            internal.iter().map(|consumer| TransId::after(consumer.position)).min().unwrap_or(first);
        let starts =
            consumers.iter().map(|consumer| TransId::after(consumer.position).max(first)).chain([first]);
        let mut ids = known.clone();
        let mut ends = BTreeSet::new();
        for start in starts {
            let Some(start) = TransId::new(ids.first_absent(start.get())) else { continue };
            let end = if known_ends.contains(&start) { Some(start) } else { add_run(&log, start, &mut ids) };
            ends.extend(end);
        }
        let has_new = ids != known;
        let before = ids.first_absent(first.get()).min(first_unsealed.get());
        *locked(&self.state.table_only) = TableOnlyRuns { ids, ends, epoch };

        if has_new {
            self.state.erasures.invalidate_unreadable();
            self.skip_unreadable();
        }
        // The log must continue its base.
        if before > first.get() && self.settings().base_from.is_none() {
            let trimmed = first.get()..before;
            if self.state.metadata().deletions.table_only.first_absent(trimmed.start) < trimmed.end {
                self.state.update_metadata(|metadata, _| {
                    metadata.deletions.table_only.insert_range(trimmed.clone());
                })?;
            }
            self.trim_best_effort(&Trim { before: Some(before), seen_by_all: true, ..Trim::default() });
        }
        Ok(())
    }
}

/// Adds the table-only records from `start` on to `ids`. Returns the record that follows them, if it can be read.
fn add_run(log: &Reader, start: TransId, ids: &mut IdSet) -> Option<TransId> {
    if start >= log.next_id() || log.is_absent(start) {
        return None;
    }
    for batch in log.batches(start..log.next_id()).in_passing() {
        let batch = batch.ok()?;
        let other = batch.records().find(|record| record.type_no != TABLE_ONLY).map(|record| record.id);
        let end = other.or(batch.records().last().map(|last| last.id.next()))?;
        ids.insert_range(batch.first().get()..end.get());
        if other.is_some() {
            return other;
        }
    }
    None
}
