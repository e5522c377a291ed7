//! Merges the deletions of directory and store, and requests the work that follows for log and table.

use chunk_store::{Manifest, ManifestChain};
use rtrans::Reader;
use sealer::Shape;

use crate::error::Error;
use crate::id_set::IdSet;
use crate::metadata::deletions::EndedDrop;
use crate::output::ranges_with_erased_rows;
use crate::stream::deletion::requests::ErasureRequest;
use crate::stream::{NamedStream, rows};

impl NamedStream {
    /// Merges the deletions by union. `log` must have the table's ids. The requests are stored first, because nothing
    /// shows afterwards which side lacked a deletion.
    pub(crate) fn merge_deletions(&self, log: &Reader) -> Result<(), Error> {
        let state = &self.state;
        if let Some(stored) = state.unmerged_deletions() {
            let local = &state.metadata().deletions;
            if local.erased != stored.erased {
                let missed_by_table =
                    local.erased.without(&stored.erased).without(&state.erasures.pending()?);
                state.erasures.add(ErasureRequest::unfinished(missed_by_table))?;
                self.purge_log_upto(
                    stored.erased.without(&local.erased).within(0..log.next_id().get()).last(),
                )?;
            }
            if stored.purged_upto > local.purged_upto {
                self.purge_log_upto(log.next_id().previous().map(|last| last.get().min(stored.purged_upto)))?;
            }
            state.adopt_stored_deletions()?;
        }
        self.list_earlier_erasures(log)
    }

    pub(crate) fn purge_log_upto(&self, last: Option<u64>) -> Result<(), Error> {
        match last {
            Some(last) => self.state.erasures.add(ErasureRequest::purge(last, 0)),
            None => Ok(()),
        }
    }

    /// Requests the removal of erased rows that the table has, or is going to get from the log: another server has not
    /// finished an erasure, or the store has lost its result. Reads no chunk.
    pub(crate) fn find_erased_rows(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let deletions = &state.metadata().deletions;
        let Some(table_status) = output.table_status().filter(|_| !deletions.erased.is_empty()) else {
            return Ok(());
        };
        let done = deletions.erased.without(&state.erasures.requested()?);
        let mut reappeared = IdSet::default();
        for ids in ranges_with_erased_rows(&table_status.dataset, self.reader()?.first_id().get(), &done) {
            reappeared = reappeared.union(&done.within(ids));
        }
        if state.erasures.ensure_no_row_reappeared().is_err() {
            reappeared = reappeared.without(&state.erasures.pending()?);
        }
        state.erasures.add(ErasureRequest::reappeared(reappeared))?;
        if deletions.applied < done.len() {
            state.erasures.add(ErasureRequest::unfinished(done.without(&state.erasures.pending()?)))?;
        }
        Ok(())
    }

    /// Adds the past drops that only the table's schema has: those of earlier versions, and those that the sealer has
    /// ended a few records later than it was asked to.
    pub(crate) fn adopt_drops_of(&self, schema: Option<&Shape>) -> Result<(), Error> {
        let state = &self.state;
        for range in schema.map_or_default(Shape::past_drops) {
            if !state.deletions().drops.iter().any(|known| known.range.covers(range)) {
                let at_ms = state.metadata().auto_since_ms(&range.path()).unwrap_or(0);
                state.add_stored_drop(EndedDrop { at_ms, is_from_schema: true, range: range.clone() })?;
            }
        }
        Ok(())
    }

    /// Returns the record up to which the log may have erased records that are not listed yet, or 0. That needs a directory
    /// that is older than an erasure by an earlier version.
    pub(crate) fn unlisted_upto(&self) -> Result<u64, Error> {
        let erased_upto = self.state.metadata().erased_upto;
        let is_outdated = |request: &ErasureRequest| request.count == 0 && request.is_in_log();
        if erased_upto > self.state.deletions().listed_upto
            && self.state.erasures.all()?.iter().any(is_outdated)
        {
            return Ok(erased_upto);
        }
        Ok(0)
    }

    /// Migrates the erasures of earlier versions, which stored only the highest id: once, the ids without a row are listed.
    fn list_earlier_erasures(&self, log: &Reader) -> Result<(), Error> {
        let state = &self.state;
        let upto = state.metadata().erased_upto;
        if upto <= state.metadata().deletions.listed_upto {
            return Ok(());
        }

        let mut chain = ManifestChain::of(&state.table_store());
        chain.refresh()?;
        let chunks = chain.live();
        let mut erased = IdSet::default();
        for chunk in chunks.iter().filter(|chunk| chunk.first_transid <= upto) {
            self.add_ids_without_rows(chunk, &mut erased)?;
        }
        let mut erased = erased.within(0..upto + 1);

        let in_log = log.first_id().get()..log.next_id().get();
        // The ids before the first row may have expired, even within a chunk that compaction has merged with an emptied
        // one. A directory that has seen the last erasure has requests for those of their records that it must hide.
        if self.unlisted_upto()? == 0
            && let Some(oldest) = chunks.first()
        {
            let first_row = erased.first_absent(oldest.first_transid);
            erased = erased.without(&erased.within(in_log.start..in_log.end.min(first_row)));
        }

        self.purge_log_upto(erased.within(in_log).last())?;
        state.update_metadata(|metadata, _| {
            let deletions = &mut metadata.deletions;
            deletions.applied += erased.without(&deletions.erased).len();
            deletions.erased = deletions.erased.union(&erased);
            deletions.listed_upto = upto;
        })
    }

    fn add_ids_without_rows(&self, chunk: &Manifest, missing: &mut IdSet) -> Result<(), Error> {
        let mut unchecked = rows::ids_of(chunk);
        if rows::count(chunk) == unchecked.end - unchecked.start {
            return Ok(());
        }
        for row in rows::records(&self.state.table_store(), unchecked.clone()) {
            let id = row?.id.get();
            missing.insert_range(unchecked.start..id);
            unchecked.start = id + 1;
        }
        missing.insert_range(unchecked);
        Ok(())
    }
}
