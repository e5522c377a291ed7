//! The `TableProvider` for the server's tables.
//!
//! Columns of files are matched with the table's schema by name, at every depth. That is correct once `renamed` has
//! seen a footer: an older file can only lack columns, or have a long where the table now has a double. On the
//! `PostgreSQL` port, files can also have a decimal where the table has a long.

mod adapter;
mod bounds;
mod checksums;
mod leaves;
mod limit_pushdown;
mod monotonic;
mod pruning;
mod range_cache;
mod readers;
mod record_order;
mod renamed;
mod source;
mod store;
mod types;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, internal_datafusion_err};
use datafusion::datasource::physical_plan::parquet::DefaultParquetFileReaderFactory;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::{PhysicalExpr, conjunction_opt};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::metrics::Count;
use query_wire::{DataFile, EngineRequest, TableSnapshot};

use crate::error::external_error;
use crate::ipc::ServerLink;
use crate::semantics::Semantics;
use crate::table::adapter::FileAdapterFactory;
pub(crate) use crate::table::bounds::{Bounds, BoundsFilter};
pub(crate) use crate::table::checksums::FOOTER_PREFETCH_BYTES;
use crate::table::checksums::FileChecksums;
pub(crate) use crate::table::leaves::{Leaf, string_literal};
use crate::table::limit_pushdown::RecordLimit;
pub(crate) use crate::table::limit_pushdown::RecordLimitPushdown;
use crate::table::pruning::{file_with_statistics, prune_files, scan_statistics};
pub(crate) use crate::table::range_cache::RangeCache;
pub(crate) use crate::table::readers::Footer;
use crate::table::readers::Readers;
use crate::table::record_order::record_ordering;
pub(crate) use crate::table::record_order::{RECORD_COLUMN, RecordOrder, record_column};
use crate::table::renamed::RenamedColumns;
pub(crate) use crate::table::source::TableSource;
use crate::table::store::{STORE_URL, ServerStore};
use crate::table::types::BoundedLeaves;
pub(crate) use crate::table::types::arrow_fields;

/// From this many rows on, an input gets estimates of its size, so that a join builds its hash table from the smaller
/// side. Below, either side fits in memory.
pub(crate) const LARGE_INPUT_ROWS: usize = 100_000;

/// The largest `LIMIT` whose rows are assumed to fit in memory.
pub(crate) const SMALL_LIMIT_MAX: usize = 10_000;

/// A scan of up to this many columns requests min/max bounds for all of them. A wider scan requests them only for
/// filtered columns and for the usual sort keys, `_record` and `_appended_at`.
const NARROW_SCAN_COLUMNS_MAX: usize = 8;

#[derive(Clone, Debug)]
pub(crate) struct ServerTable {
    link: ServerLink,
    handle: usize,
    schema: SchemaRef,
    /// The Iceberg field id of each column.
    field_ids: Vec<u32>,
    bounded: Arc<BoundedLeaves>,
    renamed: Arc<RenamedColumns>,
    semantics: Semantics,
    uses_cache: bool,
    /// The pushed-down `ORDER BY _record LIMIT n`, if the query needs no other rows.
    record_limit: Option<RecordLimit>,
    /// Whether each partition of the scan must be sorted by `_record`.
    is_ordered: bool,
}

impl ServerTable {
    pub(crate) fn new(link: &ServerLink, table: &TableSnapshot, semantics: Semantics) -> Result<ServerTable> {
        let fields = arrow_fields(&table.schema, semantics)
            .ok_or_else(|| internal_datafusion_err!("a column has an unknown type"))?;
        let (ids, fields): (_, Vec<_>) = fields.into_iter().unzip();
        Ok(ServerTable {
            link: link.clone(),
            handle: table.number,
            schema: Arc::new(Schema::new(fields)),
            field_ids: ids,
            bounded: Arc::new(types::bounded_leaves(&table.schema)),
            renamed: Arc::new(RenamedColumns::of(&table.schema)),
            semantics,
            uses_cache: table.uses_cache,
            record_limit: None,
            is_ordered: false,
        })
    }

    /// Requests the table's files, with the bounds that a scan of `schema` needs. It filters by the leaves `filtered`.
    async fn files(&self, schema: &Schema, filtered: &[Leaf]) -> Result<Vec<DataFile>> {
        let is_narrow = schema.fields().len() <= NARROW_SCAN_COLUMNS_MAX;
        let columns = schema.fields().iter().map(|field| field.name());
        let columns =
            columns.filter(|name| is_narrow || [RECORD_COLUMN, "_appended_at"].contains(&name.as_str()));
        let paths =
            columns.map(|name| vec![name.clone()]).chain(filtered.iter().map(|leaf| leaf.path.clone()));
        let ids = paths.filter_map(|path| self.bounded.get(&path).copied()).collect();
        let names = schema.fields().iter().map(|field| field.name().clone()).collect();
        self.link.request_json(EngineRequest::Files(self.handle, ids, names)).await.map_err(external_error)
    }

    fn source(
        &self,
        state: &dyn Session,
        files: &[DataFile],
        condition: Option<Arc<dyn PhysicalExpr>>,
        skipped_rows: u64,
    ) -> Result<TableSource> {
        let cache =
            state.config().get_extension().ok_or_else(|| internal_datafusion_err!("no range cache"))?;
        Ok(TableSource {
            store: Arc::new(ServerStore {
                link: self.link.clone(),
                cache,
                files: Arc::new(FileChecksums::of(files)),
                downloaded_bytes: Count::new(),
            }),
            renamed: Arc::clone(&self.renamed),
            semantics: self.semantics,
            condition,
            uses_cache: self.uses_cache,
            leaves: self.schema.flattened_fields().len(),
            skipped_rows,
        })
    }
}

#[async_trait]
impl TableProvider for ServerTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // Project the schema first, because every file carries statistics for every column of the scan's schema.
        let indices = projection.map_or_else(|| (0..self.field_ids.len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(self.schema.project(&indices)?);
        let field_ids: Vec<u32> =
            indices.iter().filter_map(|index| self.field_ids.get(*index).copied()).collect();

        let columns = DFSchema::try_from(Arc::clone(&schema))?;
        let condition = conjunction_opt(
            filters.iter().filter_map(|it| state.create_physical_expr(it.clone(), &columns).ok()),
        );
        let filtered = condition.as_ref().map_or_default(|condition| Leaf::all_in(condition, &schema));

        let mut files = self.files(&schema, &filtered).await?;
        let rows_in = |files: &[DataFile]| files.iter().map(|file| file.rows).sum::<u64>();
        let all_rows = rows_in(&files);
        let limit_predicate = self.record_limit.and_then(|end| end.prune(&mut files));
        if let Some(condition) = &condition {
            prune_files(&mut files, condition, &schema, &self.bounded);
        }
        let rows = rows_in(&files);
        self.link.scan_counts().skipped_by_bounds += all_rows - rows;
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }

        let table = Arc::new(self.source(state, &files, condition, all_rows - rows)?);
        let readers = Readers(DefaultParquetFileReaderFactory::new(Arc::clone(&table.store) as _));
        let mut source = ParquetSource::new(Arc::clone(&schema))
            .with_table_parquet_options(state.default_table_options().parquet)
            .with_parquet_file_reader_factory(Arc::new(readers));
        if let Some(predicate) = limit_predicate {
            source = source.with_predicate(state.create_physical_expr(predicate, &columns)?);
        }

        let describe =
            |file| file_with_statistics(file, &schema, &field_ids).with_extension(Arc::clone(&table));
        let mut files: Vec<_> = files.into_iter().map(describe).collect();
        let partitions = state.config().target_partitions().min(files.len());
        if partitions > 1 && !self.is_ordered {
            // A parallel scan need not preserve order. Reading the newest files first lets a top-k query for recent
            // rows skip the rest.
            files.reverse();
        }
        let mut groups = vec![FileGroup::default(); partitions];
        for (file, index) in files.into_iter().zip((0..partitions).cycle()) {
            if let Some(group) = groups.get_mut(index) {
                group.push(file);
            }
        }

        let ordering = record_ordering(&schema).filter(|_| self.is_ordered);
        let scan = FileScanConfigBuilder::new(ObjectStoreUrl::parse(STORE_URL)?, Arc::new(source))
            .with_file_groups(groups)
            .with_expr_adapter(Some(Arc::new(FileAdapterFactory)))
            .with_preserve_order(state.config().target_partitions() == 1)
            .with_output_ordering(ordering.into_iter().collect())
            .with_statistics(scan_statistics(rows, &schema))
            .with_limit(limit);
        Ok(DataSourceExec::from_data_source(scan.build()))
    }
}
