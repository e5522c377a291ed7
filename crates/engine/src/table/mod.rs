//! `DaemonTable`: a table of the daemon, as `DataFusion` scans it.
//!
//! Files are matched with the table by the names of columns, at every depth. That is right because a column never changes
//! its name: an older file only lacks some, or has a long where the table has a double now.

mod store;
mod types;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, ScalarValue, Statistics, internal_datafusion_err};
use datafusion::datasource::file_format::FileFormat;
use datafusion::datasource::file_format::parquet::ParquetFormat;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, ParquetSource};
use datafusion::error::Result;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use query_wire::{Ask, File, Table};

use crate::fault::failed;
use crate::link::Link;
pub(crate) use crate::table::store::{STORE, Store};
pub(crate) use crate::table::types::{is_text, sql_name};

/// A scan of more columns gets bounds only for those of its conditions, and for the two that rows are usually sorted by.
const FEW_COLUMNS: usize = 8;

#[derive(Debug)]
pub(crate) struct DaemonTable {
    link: Link,
    number: usize,
    schema: SchemaRef,
    /// The field id of each column.
    ids: Vec<u32>,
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
        // Each file has statistics for each column of the scan, so the scan knows only the columns that it reads.
        let places = projection.map_or_else(|| (0..self.ids.len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(self.schema.project(&places)?);
        let ids: Vec<u32> = places.iter().filter_map(|place| self.ids.get(*place).copied()).collect();
        let is_wanted = |name: &str| {
            places.len() <= FEW_COLUMNS
                || ["_record", "_appended_at"].contains(&name)
                || filters.iter().flat_map(Expr::column_refs).any(|column| column.name == name)
        };
        let bounded = schema.fields().iter().zip(&ids).filter(|(field, _)| {
            matches!(field.data_type(), DataType::Int64 | DataType::Timestamp(..)) && is_wanted(field.name())
        });
        let ask = Ask::Files(self.number, bounded.map(|(_, id)| *id).collect());
        let files: Vec<File> = self.link.ask_for(ask).await.map_err(failed)?;
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let rows = files.iter().map(|file| file.rows).sum();
        let (threads, mut files) = (state.config().target_partitions().min(files.len()), files);
        if threads > 1 {
            // The order is free then. A search for the newest rows can skip all files after the first ones.
            files.reverse();
        }
        let mut groups = vec![FileGroup::default(); threads];
        for (file, place) in files.into_iter().zip((0..threads).cycle()) {
            if let Some(group) = groups.get_mut(place) {
                group.push(with_bounds(file, &schema, &ids));
            }
        }
        let scan = FileScanConfigBuilder::new(
            ObjectStoreUrl::parse(STORE)?,
            Arc::new(ParquetSource::new(Arc::clone(&schema))),
        )
        .with_file_groups(groups)
        .with_preserve_order(state.config().target_partitions() == 1)
        .with_statistics(statistics(rows, &schema))
        .with_limit(limit);
        let format = ParquetFormat::new().with_options(state.default_table_options().parquet);
        format.create_physical_plan(state, scan.build()).await
    }
}

fn statistics(rows: u64, schema: &Schema) -> Statistics {
    Statistics::new_unknown(schema)
        .with_num_rows(usize::try_from(rows).map_or(Precision::Absent, Precision::Exact))
}

/// `DataFusion` skips files only by bounds that are called exact. It takes no result from those of a single file.
fn with_bounds(file: File, schema: &Schema, ids: &[u32]) -> PartitionedFile {
    let mut known = statistics(file.rows, schema);
    for ((column, field), id) in known.column_statistics.iter_mut().zip(schema.fields()).zip(ids) {
        let Some(bounds) = file.bounds.iter().find(|bounds| bounds.column == *id) else { continue };
        let value = |number| match field.data_type() {
            DataType::Timestamp(_, zone) => ScalarValue::TimestampMicrosecond(Some(number), zone.clone()),
            _ => ScalarValue::Int64(Some(number)),
        };
        *column = ColumnStatistics::new_unknown()
            .with_min_value(Precision::Exact(value(bounds.least)))
            .with_max_value(Precision::Exact(value(bounds.greatest)));
    }
    PartitionedFile::new(file.name, file.bytes).with_statistics(Arc::new(known))
}
