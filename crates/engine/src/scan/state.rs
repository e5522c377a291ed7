//! `Scan`: one execution of a table scan, and what all of its units share.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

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
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, conjunction_opt, split_conjunction};
use datafusion::physical_expr_common::physical_expr::{snapshot_generation, snapshot_physical_expr};
use engine_rows::PageCache;
use ngram_filter::Search;

use crate::ipc::locked;
use crate::scan::cache_keys::CacheKeys;
use crate::scan::counts::Counts;
use crate::scan::leaf_plan::{Condition, LeafPlan};
use crate::scan::search::search_for;
use crate::table::{BoundsFilter, FOOTER_PREFETCH_BYTES, Leaf, TableSource};

type Expr = Arc<dyn PhysicalExpr>;

/// What the reader of a column takes besides its data.
const COLUMN_READER_BYTES: usize = 128 << 10;

/// A scan that may end early begins with few rows, and with more in each step.
const FIRST_STEP_ROWS: usize = 2048;
const STEP_GROWTH: usize = 8;

/// Which rows of a scan its query needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    All,
    /// The query may end before the scan, as with a `LIMIT`.
    Some,
    /// A top-k sort takes them in any order, and descends. So it probably needs the last ones.
    Last,
}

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
    /// `None` if only `DataFusion`'s reader is used.
    pub(super) vectors: Option<(Arc<LeafPlan>, Arc<PageCache>)>,
    demand: Demand,
    /// For a top-k sort, the most promising row groups of a file come first, and its dynamic filter then prunes the others.
    pub(super) reads_whole_files: bool,
    pub(super) reads_backwards: bool,
    pub(super) batch_rows: usize,
    step_rows: AtomicUsize,
    dynamic: Option<Expr>,
    last_dynamic: Mutex<Arc<DynamicFilter>>,
    pub(super) counts: Counts,
    pub(super) context: Arc<TaskContext>,
    pub(super) config: FileScanConfig,
    pub(super) source: Arc<dyn FileSource>,
    filtered: Vec<Leaf>,
    projected: Vec<Leaf>,
}

/// The dynamic filters at one moment.
#[derive(Default)]
pub(super) struct DynamicFilter {
    generation: u64,
    pub(super) conditions: Vec<Condition>,
    pub(super) bounds: Option<BoundsFilter>,
}

impl Scan {
    pub(super) fn new(
        config: &FileScanConfig,
        table: Arc<TableSource>,
        demand: Demand,
        cache_keys: Option<Arc<CacheKeys>>,
        context: Arc<TaskContext>,
    ) -> Result<Scan> {
        let batch_rows = config.batch_size.unwrap_or_else(|| context.session_config().batch_size());
        let source = config.file_source().with_batch_size(batch_rows);
        let schema = Arc::clone(source.table_schema().table_schema());

        let predicate = source.filter();
        let conjuncts = predicate.iter().flat_map(split_conjunction).cloned();
        let (dynamic, mut fixed): (Vec<_>, Vec<_>) = conjuncts.partition(is_dynamic);
        let outputs: Vec<_> = source.projection().into_iter().flat_map(ProjectionExprs::expr_iter).collect();
        let vectors = match context.session_config().get_extension() {
            Some(cache)
                if source.table_schema().virtual_columns().is_empty() && !outputs.iter().any(names_file) =>
            {
                Some((Arc::new(LeafPlan::new(&fixed, &dynamic, &outputs, &schema)?), cache))
            }
            _ => None,
        };

        for conjunct in table.condition.iter().flat_map(split_conjunction) {
            if !fixed.contains(conjunct) {
                fixed.push(Arc::clone(conjunct));
            }
        }
        let page_bounds = fixed.iter().filter_map(|it| BoundsFilter::new(it, &schema)).collect();
        let fixed = conjunction_opt(fixed);

        Ok(Scan {
            bounds: fixed.as_ref().and_then(|fixed| BoundsFilter::new(fixed, &schema)),
            page_bounds,
            search: fixed.as_ref().map_or(Search::Unknown, |fixed| search_for(fixed, &schema)),
            cache_keys,
            demand,
            reads_whole_files: demand != Demand::All && !dynamic.is_empty(),
            reads_backwards: demand == Demand::Last,
            step_rows: AtomicUsize::new(FIRST_STEP_ROWS),
            dynamic: conjunction_opt(dynamic),
            last_dynamic: Mutex::default(),
            counts: Counts::register(source.metrics(), &table),
            filtered: predicate.iter().flat_map(|expr| Leaf::all_in(expr, &schema)).collect(),
            projected: outputs.iter().flat_map(|expr| Leaf::all_in(expr, &schema)).collect(),
            config: config.clone(),
            batch_rows,
            vectors,
            table,
            schema,
            predicate,
            context,
            source,
        })
    }

    pub(super) fn may_end_early(&self) -> bool {
        self.demand != Demand::All
    }

    /// Returns how many rows to filter next, unless it is a whole row group.
    pub(super) fn next_step(&self) -> Option<usize> {
        let grow = |rows: usize| rows.checked_mul(STEP_GROWTH).filter(|_| self.may_end_early());
        self.step_rows.try_update(Ordering::Relaxed, Ordering::Relaxed, grow).ok()
    }

    /// Returns the current state of the dynamic filters.
    pub(super) fn dynamic_filter(&self, plan: &LeafPlan) -> Result<Arc<DynamicFilter>> {
        let mut last = locked(&self.last_dynamic);
        if let Some(filter) = &self.dynamic
            && let generation = snapshot_generation(filter)
            && generation != last.generation
        {
            let snapshot = snapshot_physical_expr(Arc::clone(filter))?;
            *last = Arc::new(DynamicFilter {
                generation,
                conditions: plan.dynamic_conditions(&snapshot, &self.schema)?,
                bounds: BoundsFilter::new(&snapshot, &self.schema),
            });
        }
        Ok(Arc::clone(&last))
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
        let footer = reader.fetch_metadata().await.map_err(|error| {
            let message = format!("cannot read the footer of the file {}: {error}", meta.location);
            DataFusionError::from(ParquetError::General(message))
        })?;
        Ok(self.table.renamed.apply_to(footer)?)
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
        let batch_rows = self.batch_rows;
        let of_group = |group: &RowGroupMetaData| {
            columns.iter().map(|(index, is_kept)| column_memory(group, *index, *is_kept, batch_rows)).sum()
        };
        footer.row_groups().iter().map(of_group).collect()
    }
}

/// Only `DataFusion`'s reader evaluates `input_file_name()`, and the virtual column behind `file_row_index()`.
fn names_file(expr: &Expr) -> bool {
    let is_call = |node: &Expr| {
        node.downcast_ref::<ScalarFunctionExpr>().is_some_and(|it| it.name() == "input_file_name")
    };
    expr.exists(|node| Ok(is_call(node))).unwrap_or(true)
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
