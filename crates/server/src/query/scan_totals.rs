//! `ScanTotals`: what all queries have skipped, found in the cache and downloaded, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use query_wire::ScanCounts;

/// The metric labels of the rows, in the order of [`ScanCounts`].
const OUTCOMES: [&str; 4] = ["skipped_by_bounds", "skipped_by_ngrams", "cached", "scanned"];

#[derive(Debug, Default)]
pub(crate) struct ScanTotals {
    rows: [AtomicU64; 4],
    downloaded_bytes: AtomicU64,
}

impl ScanTotals {
    pub(super) fn add_rows(&self, counts: ScanCounts) {
        let ScanCounts { skipped_by_bounds, skipped_by_ngrams, cached, scanned } = counts;
        for (total, rows) in self.rows.iter().zip([skipped_by_bounds, skipped_by_ngrams, cached, scanned]) {
            total.fetch_add(rows, Ordering::Relaxed);
        }
    }

    pub(super) fn add_download(&self, bytes: u64) {
        self.downloaded_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the rows of each outcome, with its metric label.
    pub(crate) fn rows(&self) -> Vec<(&'static str, u64)> {
        OUTCOMES.into_iter().zip(self.rows.iter().map(|rows| rows.load(Ordering::Relaxed))).collect()
    }

    pub(crate) fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.load(Ordering::Relaxed)
    }
}
