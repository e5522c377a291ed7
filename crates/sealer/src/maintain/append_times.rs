//! `AppendTimes`: when the records of a chunk were appended, which retention and compaction need to know.

use std::collections::HashMap;

use chunk_store::{Error, Manifest, ManifestChain, SharedChunk, Summary};
use host::unix_ms;

use crate::maintain::tiers::LAST_TIER;

/// Looks up append times in the chunks' manifests. Manifests from before the first epoch have no append times. For
/// those chunks, the modification time of their files is used, which is later than any of their records. The map
/// caches the modification times by chunk directory.
#[derive(Debug, Default)]
pub(crate) struct AppendTimes(HashMap<String, Option<u64>>);

impl AppendTimes {
    /// Returns the append times of a chunk's first and last record, in milliseconds since the Unix epoch, if known.
    pub(crate) fn of(&mut self, chain: &ManifestChain, chunk: &Manifest) -> Result<Option<[u64; 2]>, Error> {
        if let Some(times) = chain.appended_ms(chunk) {
            return Ok(Some(times));
        }
        if !self.0.contains_key(&chunk.path) {
            let times =
                chain.store().place().list_dated(&chunk.path)?.into_iter().filter_map(|(_, time)| time);
            self.0.insert(chunk.path.clone(), times.max().map(unix_ms));
        }
        Ok(self.0.get(&chunk.path).copied().flatten().map(|time| [time; 2]))
    }

    /// Returns the summary (append times and tier) for a chunk that replaces the consecutive chunks `run`. The
    /// columns' minimums and maximums are added later. Returns `None` before the first epoch, when manifests have no
    /// summaries, and if the times are unknown.
    pub(crate) fn merged_summary(
        &mut self,
        chain: &ManifestChain,
        run: &[Manifest],
    ) -> Result<Option<Summary>, Error> {
        let (Some(first), Some(last), true) = (run.first(), run.last(), chain.epoch() > 0) else {
            return Ok(None);
        };
        let highest_tier =
            run.iter().filter_map(|chunk| chain.shared(chunk)).map(SharedChunk::tier).max().unwrap_or(0);
        // A merge raises the tier. The rewrite of a single chunk keeps it.
        let tier = highest_tier.saturating_add((run.len() > 1).into());
        // After a failover, a later record can have an earlier time.
        let latest_ms = run
            .iter()
            .filter_map(|chunk| chain.appended_ms(chunk))
            .map(|[_, last_ms]| last_ms)
            .max()
            .unwrap_or(0);
        let times = self.of(chain, first)?.zip(self.of(chain, last)?);
        Ok(times.map(|([first_ms, _], [_, last_ms])| Summary {
            appended_ms: [first_ms, last_ms.max(latest_ms)],
            tier: tier.min(LAST_TIER),
            ..Summary::default()
        }))
    }

    /// Evicts the chunks that are no longer live from the cache.
    pub(crate) fn forget_dead(&mut self, chain: &ManifestChain) {
        let live_entries = chain.live().into_iter().filter_map(|chunk| self.0.remove_entry(&chunk.path));
        self.0 = live_entries.collect();
    }
}
