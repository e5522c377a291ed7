//! `Counts`: what a scan has skipped, found in the cache and downloaded, for `EXPLAIN ANALYZE` and the server's metrics.

use datafusion::physical_plan::metrics::{
    Count, ExecutionPlanMetricsSet, MetricBuilder, MetricCategory, MetricValue,
};

use crate::ipc::ServerLink;
use crate::table::TableSource;

/// What has become of some rows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    SkippedByBounds,
    SkippedByNgrams,
    Cached,
    Scanned,
}

#[derive(Debug)]
pub(super) struct Counts {
    pub(super) files_opened: Count,
    pub(super) bytes_scanned: Count,
    pub(super) skipped_by_bloom_filters: Count,
    /// The rows that conditions have dropped.
    pub(super) dropped_rows: Count,
    pub(super) damaged_filters: Count,
    skipped_by_bounds: Count,
    skipped_by_ngrams: Count,
    cached: Count,
    scanned: Count,
    link: ServerLink,
}

impl Counts {
    pub(super) fn register(metrics: &ExecutionPlanMetricsSet, table: &TableSource) -> Counts {
        let counter = |name: &'static str| MetricBuilder::new(metrics).global_counter(name);
        let count = table.store.downloaded_bytes.clone();
        MetricBuilder::new(metrics).build(MetricValue::Count { name: "bytes_downloaded".into(), count });
        let counts = Counts {
            files_opened: counter("files_opened"),
            bytes_scanned: MetricBuilder::new(metrics)
                .with_category(MetricCategory::Bytes)
                .global_counter("bytes_scanned"),
            skipped_by_bloom_filters: counter("rows_skipped_by_bloom_filters"),
            dropped_rows: counter("pushdown_rows_pruned"),
            damaged_filters: counter("ngram_filters_damaged"),
            skipped_by_bounds: counter("rows_skipped_by_bounds"),
            skipped_by_ngrams: counter("rows_skipped_by_ngrams"),
            cached: counter("rows_cached"),
            scanned: counter("rows_scanned"),
            link: table.store.link.clone(),
        };
        // The server's count has these already.
        counts.skipped_by_bounds.add(usize::try_from(table.skipped_rows).unwrap_or(0));
        counts
    }

    pub(super) fn add(&self, outcome: Outcome, rows: usize) {
        let mut totals = self.link.scan_counts();
        let (count, total) = match outcome {
            Outcome::SkippedByBounds => (&self.skipped_by_bounds, &mut totals.skipped_by_bounds),
            Outcome::SkippedByNgrams => (&self.skipped_by_ngrams, &mut totals.skipped_by_ngrams),
            Outcome::Cached => (&self.cached, &mut totals.cached),
            Outcome::Scanned => (&self.scanned, &mut totals.scanned),
        };
        count.add(rows);
        *total += rows as u64;
    }
}
