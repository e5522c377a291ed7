//! The `TableProvider` for the server's tables.
//!
//! Columns of files are matched with the table's schema by name, at every depth. That is correct because columns are
//! never renamed: an older file can only lack columns, or have a long where the table now has a double. On the
//! `PostgreSQL` port, files can also have a decimal where the table has a long.

mod adapter;
mod limit_pushdown;
mod page_index;
mod pruning;
mod range_cache;
mod record_order;
mod store;
mod string_views;
mod types;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, internal_datafusion_err};
use datafusion::datasource::physical_plan::parquet::CachedParquetFileReaderFactory;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use query_wire::{DataFile, EngineRequest, TableSnapshot};

use crate::error::external_error;
use crate::ipc::ServerLink;
use crate::semantics::Semantics;
pub(crate) use crate::table::adapter::FileAdapter;
use crate::table::adapter::FileAdapterFactory;
use crate::table::limit_pushdown::RecordLimit;
pub(crate) use crate::table::limit_pushdown::RecordLimitPushdown;
use crate::table::page_index::WithPageIndex;
use crate::table::pruning::{file_with_statistics, prune_files, scan_statistics};
pub(crate) use crate::table::range_cache::RangeCache;
use crate::table::record_order::{RECORD_COLUMN, record_ordering};
pub(crate) use crate::table::record_order::{RecordOrder, record_column};
pub(crate) use crate::table::store::{STORE_URL, ServerStore};
pub(crate) use crate::table::string_views::with_string_views;
pub(crate) use crate::table::types::arrow_fields;

/// From this many rows on, an input gets estimates of its size, so that a join builds its hash table from the smaller
/// side. Below, either side fits in memory.
pub(crate) const LARGE_INPUT_ROWS: usize = 100_000;

/// The largest `LIMIT` whose rows are assumed to fit in memory.
pub(crate) const SMALL_LIMIT_MAX: usize = 10_000;

/// A scan of up to this many columns requests min/max bounds for all of them. A wider scan requests them only for
/// filtered columns and for the usual sort keys, `_record` and `_appended_at`.
const NARROW_SCAN_COLUMNS_MAX: usize = 8;

/// How many bytes are prefetched from the end of a Parquet file to get its footer.
const FOOTER_PREFETCH_BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
pub(crate) struct ServerTable {
    link: ServerLink,
    handle: usize,
    schema: SchemaRef,
    /// The Iceberg field id of each column.
    field_ids: Vec<u32>,
    /// The ids of the columns that files store as decimals, and whose bounds are thus no integers.
    narrowable_ids: Vec<u32>,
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
            narrowable_ids: types::narrowable_ids(&table.schema),
            record_limit: None,
            is_ordered: false,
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
        let needs_bounds = |name: &str| {
            indices.len() <= NARROW_SCAN_COLUMNS_MAX
                || [RECORD_COLUMN, "_appended_at"].contains(&name)
                || filters.iter().flat_map(Expr::column_refs).any(|column| column.name == name)
        };
        let bounded = schema.fields().iter().zip(&field_ids).filter(|(field, id)| {
            matches!(field.data_type(), DataType::Int64 | DataType::Timestamp(..))
                && needs_bounds(field.name())
                && !self.narrowable_ids.contains(id)
        });
        let request = EngineRequest::Files(self.handle, bounded.map(|(_, id)| *id).collect());
        let mut files: Vec<DataFile> = self.link.request_json(request).await.map_err(external_error)?;
        let mut source = parquet_source(&schema, state, !filters.is_empty() || self.record_limit.is_some())?;
        if let Some(end) = self.record_limit
            && let Some(predicate) = end.prune(&mut files)
        {
            source = source.with_predicate(
                state.create_physical_expr(predicate, &DFSchema::try_from(Arc::clone(&schema))?)?,
            );
        }
        let files = files.into_iter().map(|file| file_with_statistics(file, &schema, &field_ids));
        let mut files = prune_files(files.collect(), filters, &schema, state);
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let rows =
            files.iter().filter_map(|file| file.statistics.as_ref()?.num_rows.get_value()).sum::<usize>()
                as u64;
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

fn parquet_source(schema: &SchemaRef, state: &dyn Session, has_filter: bool) -> Result<ParquetSource> {
    let runtime = state.runtime_env();
    let options = state.default_table_options().parquet;
    let store = runtime.object_store(ObjectStoreUrl::parse(STORE_URL)?)?;
    let readers = CachedParquetFileReaderFactory::new(store, runtime.cache_manager.get_file_metadata_cache());
    let source = ParquetSource::new(Arc::clone(schema))
        .with_table_parquet_options(options)
        .with_metadata_size_hint(FOOTER_PREFETCH_BYTES);
    Ok(source.with_parquet_file_reader_factory(if has_filter {
        Arc::new(WithPageIndex(readers))
    } else {
        Arc::new(readers)
    }))
}
