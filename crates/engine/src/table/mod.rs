//! The `TableProvider` for the server's tables.
//!
//! Columns of files are matched with the table's schema by name, at every depth. That is correct because columns are
//! never renamed: an older file can only lack columns, or have a long where the table now has a double.

mod bounds;
mod ends;
mod indexed;
mod pieces;
mod store;
mod types;
mod views;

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
use query_wire::{Ask, File, Table};

use crate::fault::failed;
use crate::link::Link;
use crate::table::bounds::{possible, statistics, with_bounds};
pub(crate) use crate::table::ends::EndsOnly;
use crate::table::ends::{End, RECORD_COLUMN};
use crate::table::indexed::Indexed;
pub(crate) use crate::table::pieces::Pieces;
pub(crate) use crate::table::store::{STORE, Store};
pub(crate) use crate::table::views::with_views;

/// A scan of up to this many columns requests min/max bounds for all of them. A wider scan requests them only for
/// filtered columns and for the usual sort keys, `_record` and `_appended_at`.
const FEW_COLUMNS: usize = 8;

/// How many bytes are prefetched from the end of a Parquet file to get its footer.
const END_BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
pub(crate) struct DaemonTable {
    link: Link,
    number: usize,
    schema: SchemaRef,
    /// The Iceberg field id of each column.
    ids: Vec<u32>,
    /// The pushed-down `ORDER BY _record LIMIT n`, if the query needs no other rows.
    end: Option<End>,
}

impl DaemonTable {
    pub(crate) fn new(link: &Link, table: &Table) -> Result<DaemonTable> {
        let fields = types::fields(&table.schema)
            .ok_or_else(|| internal_datafusion_err!("a column has an unknown type"))?;
        let (ids, fields): (_, Vec<_>) = fields.into_iter().unzip();
        Ok(DaemonTable {
            link: link.clone(),
            number: table.number,
            schema: Arc::new(Schema::new(fields)),
            ids,
            end: None,
        })
    }
}

#[async_trait]
impl TableProvider for DaemonTable {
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
        let indices = projection.map_or_else(|| (0..self.ids.len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(self.schema.project(&indices)?);
        let field_ids: Vec<u32> = indices.iter().filter_map(|index| self.ids.get(*index).copied()).collect();
        let needs_bounds = |name: &str| {
            indices.len() <= FEW_COLUMNS
                || [RECORD_COLUMN, "_appended_at"].contains(&name)
                || filters.iter().flat_map(Expr::column_refs).any(|column| column.name == name)
        };
        let bounded = schema.fields().iter().zip(&field_ids).filter(|(field, _)| {
            matches!(field.data_type(), DataType::Int64 | DataType::Timestamp(..))
                && needs_bounds(field.name())
        });
        let request = Ask::Files(self.number, bounded.map(|(_, id)| *id).collect());
        let mut files: Vec<File> = self.link.ask_for(request).await.map_err(failed)?;
        let mut source = source_of(&schema, state, !filters.is_empty() || self.end.is_some())?;
        if let Some(end) = self.end
            && let Some(predicate) = end.narrow(&mut files)
        {
            source = source.with_predicate(
                state.create_physical_expr(predicate, &DFSchema::try_from(Arc::clone(&schema))?)?,
            );
        }
        let files = files.into_iter().map(|file| with_bounds(file, &schema, &field_ids));
        let mut files = possible(files.collect(), filters, &schema, state);
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let rows =
            files.iter().filter_map(|file| file.statistics.as_ref()?.num_rows.get_value()).sum::<usize>()
                as u64;
        let partitions = state.config().target_partitions().min(files.len());
        if partitions > 1 {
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
        let scan = FileScanConfigBuilder::new(ObjectStoreUrl::parse(STORE)?, Arc::new(source))
            .with_file_groups(groups)
            .with_preserve_order(state.config().target_partitions() == 1)
            .with_statistics(statistics(rows, &schema))
            .with_limit(limit);
        Ok(DataSourceExec::from_data_source(scan.build()))
    }
}

fn source_of(schema: &SchemaRef, state: &dyn Session, has_filter: bool) -> Result<ParquetSource> {
    let runtime = state.runtime_env();
    let options = state.default_table_options().parquet;
    let store = runtime.object_store(ObjectStoreUrl::parse(STORE)?)?;
    let readers = CachedParquetFileReaderFactory::new(store, runtime.cache_manager.get_file_metadata_cache());
    let source = ParquetSource::new(Arc::clone(schema))
        .with_table_parquet_options(options)
        .with_metadata_size_hint(END_BYTES);
    Ok(source.with_parquet_file_reader_factory(if has_filter {
        Arc::new(Indexed(readers))
    } else {
        Arc::new(readers)
    }))
}
