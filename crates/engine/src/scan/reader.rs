//! `Scan`: one execution of a table scan, which opens footers and units of work with `DataFusion`'s Parquet reader.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNode;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::datasource::physical_plan::{FileScanConfig, FileSource};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, RowGroupMetaData};
use datafusion::physical_expr::expressions::DynamicFilterPhysicalExpr;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_expr::{PhysicalExpr, conjunction_opt, split_conjunction};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use ngram_filter::Search;
use query_wire::{AggregatesKey, EngineRequest};

use crate::error::external_error;
use crate::scan::cache_keys::CacheKeys;
use crate::scan::counts::{Counts, Outcome};
use crate::scan::search::search_for;
use crate::table::{BoundsFilter, Leaf, TableSource};

type Expr = Arc<dyn PhysicalExpr>;
pub(crate) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// How many bytes are prefetched from the end of a Parquet file to get its footer.
const FOOTER_PREFETCH_BYTES: usize = 64 << 10;

/// What the reader of a column takes besides its data.
const COLUMN_READER_BYTES: usize = 128 << 10;

pub(super) struct Scan {
    pub(super) table: Arc<TableSource>,
    /// The columns to which the predicate and the projection refer.
    pub(super) schema: SchemaRef,
    pub(super) predicate: Option<Expr>,
    /// The conditions for row groups, and each by itself for pages. They have no dynamic filter.
    pub(super) bounds: Option<BoundsFilter>,
    pub(super) page_bounds: Vec<BoundsFilter>,
    pub(super) search: Search,
    pub(super) cache_keys: Option<Arc<CacheKeys>>,
    /// Whether the query may end before the scan, as with a `LIMIT`.
    pub(super) may_end_early: bool,
    /// For a top-k sort, `DataFusion` reads the most promising row groups of a file first, and then prunes the others.
    pub(super) reads_whole_files: bool,
    pub(super) counts: Counts,
    pub(super) context: Arc<TaskContext>,
    config: FileScanConfig,
    source: Arc<dyn FileSource>,
    filtered: Vec<Leaf>,
    projected: Vec<Leaf>,
}

/// Some row groups of one file.
pub(super) struct Unit {
    /// Its extensions have the footer, and select the rows.
    pub(super) file: PartitionedFile,
    pub(super) rows: usize,
    /// An estimate of what its reader takes.
    pub(super) memory_bytes: usize,
    pub(super) key: Option<AggregatesKey>,
}

/// A unit that is ready for its consumer, who takes either its rows or its aggregates.
pub(crate) struct OpenUnit {
    scan: Arc<Scan>,
    rows: usize,
    batches: Batches,
    pub(crate) key: Option<AggregatesKey>,
    aggregates: Option<Bytes>,
}

impl Scan {
    pub(super) fn new(
        config: &FileScanConfig,
        table: Arc<TableSource>,
        may_end_early: bool,
        cache_keys: Option<Arc<CacheKeys>>,
        context: Arc<TaskContext>,
    ) -> Scan {
        let batch_rows = config.batch_size.unwrap_or_else(|| context.session_config().batch_size());
        let source = config.file_source().with_batch_size(batch_rows);
        let schema = Arc::clone(source.table_schema().table_schema());

        let predicate = source.filter();
        let conjuncts = predicate.iter().flat_map(split_conjunction).cloned();
        let (dynamic, mut fixed): (Vec<_>, Vec<_>) = conjuncts.partition(is_dynamic);
        for conjunct in table.condition.iter().flat_map(split_conjunction) {
            if !fixed.contains(conjunct) {
                fixed.push(Arc::clone(conjunct));
            }
        }

        let projection = source.projection().into_iter().flat_map(ProjectionExprs::expr_iter);
        let is_hidden = |conjunct: &&Expr| BoundsFilter::has_hidden_operand(conjunct, &schema);
        let page_bounds =
            fixed.iter().filter(is_hidden).filter_map(|it| BoundsFilter::new(it, &schema)).collect();
        let fixed = conjunction_opt(fixed);

        Scan {
            bounds: fixed.as_ref().and_then(|fixed| BoundsFilter::new(fixed, &schema)),
            page_bounds,
            search: fixed.as_ref().map_or(Search::Unknown, |fixed| search_for(fixed, &schema)),
            cache_keys,
            may_end_early,
            reads_whole_files: may_end_early && !dynamic.is_empty(),
            counts: Counts::register(source.metrics(), &table),
            filtered: predicate.iter().flat_map(|expr| Leaf::all_in(expr, &schema)).collect(),
            projected: projection.flat_map(|expr| Leaf::all_in(&expr, &schema)).collect(),
            config: config.clone(),
            table,
            schema,
            predicate,
            context,
            source,
        }
    }

    /// Returns a file's footer. The cache keeps the page index with it, which takes longer to decode than a lookup.
    pub(super) async fn footer(
        &self,
        file: &PartitionedFile,
        index: PageIndexPolicy,
    ) -> Result<Arc<ParquetMetaData>> {
        let meta = &file.object_meta;
        let reader = DFParquetMetadata::new(self.table.store.as_ref(), meta)
            .with_file_metadata_cache(Some(
                self.context.runtime_env().cache_manager.get_file_metadata_cache(),
            ))
            .with_metadata_size_hint(Some(FOOTER_PREFETCH_BYTES))
            .with_page_index_policy(Some(index));
        reader.fetch_metadata().await.map_err(|error| {
            let message = format!("cannot read the footer of the file {}: {error}", meta.location);
            DataFusionError::from(ParquetError::General(message))
        })
    }

    /// Estimates the memory for reading each row group of a file.
    pub(super) fn memory_by_group(&self, footer: &ParquetMetaData) -> Vec<usize> {
        let mut columns = Vec::new();
        for (index, column) in footer.file_metadata().schema_descr().columns().iter().enumerate() {
            let is_among =
                |leaves: &[Leaf]| leaves.iter().any(|leaf| column.path().parts().starts_with(&leaf.path));
            let is_filtered = is_among(&self.filtered);
            let is_projected = is_among(&self.projected);
            if is_filtered || is_projected {
                columns.push((index, is_filtered && is_projected));
            }
        }
        let batch_rows = self.context.session_config().batch_size();
        let of_group = |group: &RowGroupMetaData| {
            columns.iter().map(|(index, is_kept)| column_memory(group, *index, *is_kept, batch_rows)).sum()
        };
        footer.row_groups().iter().map(of_group).collect()
    }

    /// Looks for a unit's aggregates in the server's cache. Its rows are read only when they are polled.
    pub(super) async fn open(self: Arc<Scan>, unit: Unit) -> Result<OpenUnit> {
        let Unit { file, rows, key, .. } = unit;
        let mut aggregates = None;
        if let Some(key) = &key {
            let cached = self.table.store.link.request(EngineRequest::Aggregates(key.clone())).await;
            aggregates = Some(cached.map_err(external_error)?).filter(|bytes| !bytes.is_empty());
        }
        let batches = stream::once(Arc::clone(&self).read(file)).try_flatten().boxed();
        Ok(OpenUnit { scan: self, rows, batches, key, aggregates })
    }

    async fn read(self: Arc<Scan>, file: PartitionedFile) -> Result<Batches> {
        let opener = self.source.create_morselizer(Arc::clone(&self.table.store) as _, &self.config, 0)?;
        let mut planners = VecDeque::from([opener.plan_file(file)?]);
        let mut streams = Vec::new();
        while let Some(planner) = planners.pop_front() {
            let Some(mut plan) = planner.plan()? else { continue };
            for morsel in plan.take_morsels() {
                streams.push(morsel.into_stream());
            }
            planners.extend(plan.take_ready_planners());
            if let Some(pending) = plan.take_pending_planner() {
                planners.push_back(pending.await?);
            }
        }
        Ok(stream::iter(streams).flatten().boxed())
    }
}

impl OpenUnit {
    /// Reads up to the first batch, unless the aggregates are cached. The reader fetches and filters a whole row group
    /// before it returns a row of it, so this does all the waiting, and for a selective filter all the work.
    pub(super) async fn read_ahead(mut self) -> Result<OpenUnit> {
        if self.aggregates.is_none() {
            self.batches = match self.batches.try_next().await? {
                Some(first) => stream::iter([Ok(first)]).chain(self.batches).boxed(),
                None => stream::empty().boxed(),
            };
        }
        Ok(self)
    }

    /// Returns the encoded partial aggregates, if the cache had them.
    pub(crate) fn take_aggregates(&mut self) -> Option<Bytes> {
        self.aggregates.take().inspect(|_| self.scan.counts.add(Outcome::Cached, self.rows))
    }

    pub(crate) fn into_batches(self) -> Batches {
        self.scan.counts.add(Outcome::Scanned, self.rows);
        self.batches
    }
}

fn is_dynamic(expr: &Expr) -> bool {
    expr.exists(|node| Ok(node.is::<DynamicFilterPhysicalExpr>())).unwrap_or(true)
}

/// `is_kept` says that the column is both filtered and returned. The reader then keeps its decoded values.
fn column_memory(group: &RowGroupMetaData, index: usize, is_kept: bool, batch_rows: usize) -> usize {
    let size = |number: i64| usize::try_from(number).unwrap_or(0);
    let column = group.column(index);
    let decoded = size(column.unencoded_byte_array_data_bytes().unwrap_or(0)) + 8 * size(column.num_values());
    let batch = decoded / size(group.num_rows()).div_ceil(batch_rows).max(1);
    let page =
        if column.dictionary_page_offset().is_some() { size(column.uncompressed_size()) } else { batch };
    size(column.compressed_size()) + page + batch + COLUMN_READER_BYTES + if is_kept { decoded } else { 0 }
}
