//! `ScanExec`: executes a table scan that `DataFusion` has planned.
//!
//! `DataFusion`'s own operator opens one file after the other, and awaits each footer, Bloom filter and row group in
//! turn. This one reads a *unit* at a time, which is a row group or a few small ones, and keeps Parquet's dictionaries.
//!
//! | module | job |
//! |---|---|
//! | `queue` | hands out the units in order, and works ahead |
//! | `selection` | finds the units of a file, without the rows that cannot match |
//! | `footer_bounds` | rules out row groups and pages by their bounds |
//! | `search`, `json_text` | turn a predicate into a search in n-gram filters |
//! | `cache_keys` | identifies the partial aggregates of a unit |
//! | `state` | what the units of a scan share |
//! | `units` | opens a unit, and chooses its reader |
//! | `leaf_plan`, `vector_file`, `vector_reader` | filter and read a unit as vectors |
//! | `counts` | the metrics |

mod cache_keys;
mod counts;
mod footer_bounds;
mod json_text;
mod leaf_plan;
mod queue;
mod search;
mod selection;
mod state;
mod units;
mod vector_file;
mod vector_reader;

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_datafusion_err};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfig};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coop::cooperative;
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, Count, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use futures_util::{StreamExt, TryStreamExt};

use crate::memory::ReadAheadMemory;
pub(crate) use crate::scan::cache_keys::{CacheKeys, PlanDigest};
use crate::scan::queue::UnitQueue;
pub(crate) use crate::scan::queue::Units;
pub(crate) use crate::scan::state::Demand;
use crate::scan::state::Scan;
pub(crate) use crate::scan::units::{OpenUnit, Vectors};
use crate::table::TableSource;

pub(crate) struct ScanExec {
    /// Describes the scan, and has its metrics. It is never executed.
    original: DataSourceExec,
    config: FileScanConfig,
    pub(crate) table: Arc<TableSource>,
    demand: Demand,
    scan: OnceLock<Result<Arc<Scan>, Arc<DataFusionError>>>,
    /// The queue of all partitions, unless each must read its own files.
    shared: OnceLock<Arc<UnitQueue>>,
}

impl ScanExec {
    /// Returns `None` if `original` does not scan a table of the server.
    pub(crate) fn new(original: &DataSourceExec, demand: Demand) -> Option<ScanExec> {
        let config = original.data_source().downcast_ref::<FileScanConfig>()?;
        Some(ScanExec {
            original: original.clone(),
            config: config.clone(),
            table: TableSource::of(config)?,
            demand,
            scan: OnceLock::new(),
            shared: OnceLock::new(),
        })
    }

    /// Returns the keys for an aggregate of this scan, given the digest of the operators above it. `None` if its
    /// rows are not a pure function of the files.
    pub(crate) fn cache_keys(&self, mut digest: PlanDigest) -> Option<CacheKeys> {
        let source = self.config.file_source();
        let schema = source.table_schema().table_schema();
        digest.add(&self.table.semantics);
        digest.add(schema);
        for expr in source.projection()?.expr_iter() {
            digest.add_expr(&expr, schema)?;
        }
        CacheKeys::new(digest, source.filter().as_ref(), schema)
    }

    /// Returns some of the units, each with its key if there are `keys`. The streams of all calls have all units together.
    pub(crate) fn any_units(
        &self,
        keys: Option<&Arc<CacheKeys>>,
        context: &Arc<TaskContext>,
    ) -> Result<Units> {
        self.shared_units(self.scan(keys, context)?, 0)
    }

    /// Returns the metric for a consumer of units.
    pub(crate) fn output_rows(&self) -> Count {
        MetricBuilder::new(self.config.file_source().metrics()).output_rows(0)
    }

    fn scan(&self, keys: Option<&Arc<CacheKeys>>, context: &Arc<TaskContext>) -> Result<Arc<Scan>> {
        let new = || {
            Scan::new(&self.config, Arc::clone(&self.table), self.demand, keys.cloned(), Arc::clone(context))
        };
        self.scan
            .get_or_init(|| new().map(Arc::new).map_err(Arc::new))
            .clone()
            .map_err(DataFusionError::Shared)
    }

    fn shared_units(&self, scan: Arc<Scan>, spare_threads: usize) -> Result<Units> {
        let memory = read_ahead_memory(&scan)?;
        let queue = self.shared.get_or_init(|| {
            let mut files = self.all_files();
            // Units balance the partitions better than the byte ranges of a split file do.
            if !scan.reads_whole_files {
                files.retain_mut(|file| file.range.take().is_none_or(|range| range.start == 0));
            }
            UnitQueue::new(scan, self.config.file_source().reorder_files(files), memory, spare_threads)
        });
        Ok(Arc::clone(queue).units())
    }

    /// Takes one file of each group in turn, which restores the order in which they were dealt.
    fn all_files(&self) -> Vec<PartitionedFile> {
        let groups = &self.config.file_groups;
        let longest = groups.iter().map(FileGroup::len).max().unwrap_or(0);
        (0..longest)
            .flat_map(|index| groups.iter().filter_map(move |group| group.files().get(index)))
            .cloned()
            .collect()
    }

    fn units(&self, partition: usize, context: &Arc<TaskContext>) -> Result<Units> {
        let scan = self.scan(None, context)?;
        let is_ordered = self.config.preserves_file_order() || self.config.output_partitioning.is_some();
        // The partitions of an ordered scan are consumed one after the other. Without a filter, the consumer is the
        // bottleneck, and batches that were read ahead would only wait.
        let is_sequential = is_ordered || self.config.file_groups.len() == 1;
        let threads = read_ahead_memory(&scan)?.threads;
        let spare_threads =
            if is_sequential && scan.predicate.is_some() && threads > 1 { threads } else { 0 };
        if !is_ordered {
            return self.shared_units(scan, spare_threads);
        }
        let files = self.config.file_groups.get(partition).map(|group| group.files().to_vec());
        let files = files.ok_or_else(|| internal_datafusion_err!("a scan has no partition {partition}"))?;
        let memory = read_ahead_memory(&scan)?;
        Ok(UnitQueue::new(scan, files, memory, spare_threads).units())
    }
}

fn read_ahead_memory(scan: &Scan) -> Result<Arc<ReadAheadMemory>> {
    let memory = scan.context.session_config().get_extension();
    memory.ok_or_else(|| internal_datafusion_err!("the session has no memory for reading ahead"))
}

impl fmt::Debug for ScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt(f)
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_as(format, f)
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &str {
        self.original.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.original.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.original.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    /// A recursive query executes its plan again.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        let reset = ScanExec::new(&self.original, self.demand);
        Ok(Arc::new(reset.ok_or_else(|| internal_datafusion_err!("a scan has lost its table"))?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = self.units(partition, &context)?.map_ok(OpenUnit::into_batches).try_flatten();
        let schema = self.schema();
        let batches = batches.map(move |batch| batch?.flatten(&schema));
        let batches = Box::pin(cooperative(RecordBatchStreamAdapter::new(self.schema(), batches)));
        let metrics = BaselineMetrics::new(self.config.file_source().metrics(), partition);
        Ok(Box::pin(LimitStream::new(batches, 0, self.config.limit, metrics)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.original.metrics()
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        self.original.statistics_from_inputs(inputs, args)
    }

    fn fetch(&self) -> Option<usize> {
        self.original.fetch()
    }
}
