//! The `TableProvider` for system tables. A scan computes only the columns that the query reads.

use std::collections::HashSet;
use std::ptr;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{
    ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray, new_null_array,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Constraint, Constraints, DFSchema, ScalarValue, internal_datafusion_err};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::unnormalize_cols;
use datafusion::logical_expr::{Expr, LogicalPlan, TableProviderFilterPushDown, TableScan, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures_util::future::{BoxFuture, try_join_all};
use query_wire::EngineRequest;
use serde_json::Value;

use crate::catalog::listed::ListedColumns;
use crate::catalog::rows::{Row, attribute, is_table_attribute, is_type_attribute};
use crate::catalog::system_tables::{ColumnValue, Source, SystemTable};
use crate::catalog::udf::split_lists;
use crate::catalog::{Catalog, Origin};
use crate::error::external_error;
use crate::ipc::ServerLink;
use crate::semantics::Semantics;
use crate::table::arrow_fields;

/// How many schemas are requested from the server at once.
const SCHEMA_REQUESTS_MAX: usize = 8;

/// Returns the columns of a view. Only planning tells them, and the planner itself needs the catalog.
pub(crate) type DescribeView =
    for<'v> fn(View<'v>, &'v dyn Session, &'v ServerLink) -> BoxFuture<'v, Result<Vec<Field>>>;

#[derive(Clone, Copy)]
pub(crate) struct View<'v> {
    pub(crate) namespace: &'v str,
    pub(crate) name: &'v str,
    pub(crate) sql: &'v str,
}

#[derive(Clone, Debug)]
pub(crate) struct CatalogTable {
    table: &'static SystemTable,
    catalog: Arc<Catalog>,
    link: ServerLink,
    describe_view: DescribeView,
    schema: SchemaRef,
    constraints: Constraints,
    restrictions: Vec<Restriction>,
}

/// Only the tables are needed that agree in `attribute` with a row of `other` that passes `filters`.
#[derive(Clone, Debug)]
struct Restriction {
    attribute: &'static str,
    other: CatalogTable,
    filters: Vec<Expr>,
}

/// Returns how many of the last columns of a table in `FROM` are left out of `*`.
pub(crate) fn hidden_columns(plan: &LogicalPlan) -> usize {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => hidden_columns(&alias.input),
        LogicalPlan::TableScan(scan) => CatalogTable::of(scan).map_or(0, |it| it.table.hidden_columns()),
        _ => 0,
    }
}

impl CatalogTable {
    pub(crate) fn new(
        table: &'static SystemTable,
        catalog: Arc<Catalog>,
        link: &ServerLink,
        describe_view: DescribeView,
    ) -> CatalogTable {
        let mut fields = table.fields();
        if catalog.is_http {
            fields = fields.iter().map(|it| Field::new(it.name(), it.data_type().clone(), true)).collect();
        }
        // A query that groups by a key may select the other columns of its table.
        let key = table.columns.iter().position(|column| column.name == "oid");
        let keys = key.map(|index| Constraint::PrimaryKey(vec![index])).into_iter().collect();
        let schema = Arc::new(Schema::new(fields));
        CatalogTable {
            table,
            catalog,
            link: link.clone(),
            describe_view,
            schema,
            constraints: Constraints::new_unverified(keys),
            restrictions: Vec::new(),
        }
    }

    /// Returns the system table that a scan reads.
    pub(super) fn of(scan: &TableScan) -> Option<CatalogTable> {
        source_as_provider(&scan.source).ok()?.downcast_ref::<CatalogTable>().cloned()
    }

    /// Returns this table of columns with only the rows whose `column` can equal `other_column` of the `other` scan.
    /// Returns `None` if that tells nothing new about their tables.
    pub(super) fn restricted(
        mut self,
        column: &str,
        other: &TableScan,
        other_column: &str,
    ) -> Option<CatalogTable> {
        let filters = unnormalize_cols(other.filters.iter().cloned());
        let other = CatalogTable { restrictions: Vec::new(), ..CatalogTable::of(other)? };
        let value = self.table.column(column)?.value;
        let ColumnValue::Attribute(attribute @ ("table" | "table_oid")) = value else { return None };
        let is_known = self.restrictions.iter().any(|known| {
            known.attribute == attribute
                && ptr::eq(known.other.table, other.table)
                && known.filters == filters
        });
        let is_same_key = other.table.column(other_column)?.value == value;
        if self.table.source != Source::Columns || !is_same_key || filters.is_empty() || is_known {
            return None;
        }
        self.restrictions.push(Restriction { attribute, other, filters });
        Some(self)
    }

    /// Returns the rows that may pass the filters. For a table of columns, those are the rows of their tables.
    fn rows(&self, filters: &[Expr], state: &dyn Session) -> Result<Vec<Row<'_>>> {
        let mut rows = Row::all(&self.catalog, self.table.source);
        for restriction in &self.restrictions {
            let Some(key) = attribute(restriction.attribute) else { continue };
            let keys: HashSet<_> =
                restriction.other.rows(&restriction.filters, state)?.iter().map(key).collect();
            rows.retain(|row| keys.contains(&key(row)));
        }
        for filter in filters {
            rows = self.matching(rows, filter, state)?;
        }
        Ok(rows)
    }

    /// Returns whether a filter selects whole tables. Only their schemas are then requested.
    fn selects_tables(&self, filter: &Expr) -> bool {
        let is_known = |name: &str| match self.table.column(name).map(|column| column.value) {
            Some(ColumnValue::Attribute(attribute)) => is_table_attribute(attribute),
            value => value.is_some(),
        };
        let needs_other_rows = |part: &Expr| {
            use Expr::{Exists, InSubquery, OuterReferenceColumn, ScalarSubquery, SetComparison};
            Ok(matches!(
                part,
                Exists(_) | InSubquery(_) | OuterReferenceColumn(..) | ScalarSubquery(_) | SetComparison(_)
            ))
        };
        self.table.source.has_tables()
            && matches!(filter.exists(needs_other_rows), Ok(false))
            && filter.column_refs().iter().all(|column| is_known(&column.name))
    }

    fn matching<'c>(&self, rows: Vec<Row<'c>>, filter: &Expr, state: &dyn Session) -> Result<Vec<Row<'c>>> {
        let indices = filter.column_refs().into_iter().map(|column| self.schema.index_of(&column.name));
        let batch = self.batch(&rows, &indices.collect::<Result<Vec<_>, _>>()?)?;
        let predicate = state.create_physical_expr(filter.clone(), &DFSchema::try_from(batch.schema())?)?;
        let matches = predicate.evaluate(&batch)?.into_array(rows.len())?;
        let Some(matches) = matches.as_boolean_opt() else { return Ok(rows) };
        Ok(rows
            .into_iter()
            .zip(matches)
            .filter(|(_, matches)| *matches == Some(true))
            .map(|(row, _)| row)
            .collect())
    }

    /// Returns the columns of a row's table. One that cannot be read now has none, so that it hides no other table.
    async fn fields_of(&self, row: &Row<'_>, state: &dyn Session) -> Result<Vec<Field>> {
        let Some(table) = row.table else { return Ok(Vec::new()) };
        let request = match &table.origin {
            Origin::System(system) => {
                let mut fields = system.fields();
                fields.truncate(fields.len() - system.hidden_columns());
                return Ok(fields);
            }
            Origin::View { namespace, sql } => {
                let view = View { namespace, name: &table.name, sql };
                return Ok((self.describe_view)(view, state, &self.link).await.unwrap_or_default());
            }
            Origin::Server(namespace) => EngineRequest::Schema(namespace.clone(), table.name.clone()),
        };
        let schema: Value = self.link.request_json(request).await.map_err(external_error)?;
        let semantics = if self.catalog.is_http { Semantics::DuckDb } else { Semantics::Postgres };
        Ok(arrow_fields(&schema, semantics).into_iter().flatten().map(|(_, field)| field).collect())
    }

    fn batch(&self, rows: &[Row<'_>], indices: &[usize]) -> Result<RecordBatch> {
        let schema = Arc::new(self.schema.project(indices)?);
        let values = indices.iter().filter_map(|index| self.table.columns.get(*index));
        let arrays = values.zip(schema.fields()).map(|(column, field)| array(column.value, field, rows));
        let arrays = arrays.collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(schema, arrays, &options)?)
    }
}

fn array(value: ColumnValue, field: &Field, rows: &[Row<'_>]) -> Result<ArrayRef> {
    match value {
        ColumnValue::Null => Ok(new_null_array(field.data_type(), rows.len())),
        ColumnValue::Constant(text) => {
            ScalarValue::from(text).cast_to(field.data_type())?.to_array_of_size(rows.len())
        }
        ColumnValue::Attribute(name) => {
            let compute =
                attribute(name).ok_or_else(|| internal_datafusion_err!("there is no attribute {name}"))?;
            let texts: StringArray = rows.iter().map(compute).collect();
            match field.data_type() {
                DataType::List(_) => Ok(split_lists(&texts, ",")),
                other => Ok(cast(&texts, other)?),
            }
        }
    }
}

#[async_trait]
impl TableProvider for CatalogTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.constraints)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(filters
            .iter()
            .map(|filter| if self.selects_tables(filter) { Inexact } else { Unsupported })
            .collect())
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let indices = projection.map_or_else(|| (0..self.table.columns.len()).collect(), <[usize]>::to_vec);
        let is_columns = self.table.source == Source::Columns;
        // The filters are evaluated again above the scan, so here they only save requests.
        let mut rows = self.rows(if is_columns { filters } else { &[] }, state)?;
        let mut fields = Vec::new();
        if is_columns {
            for tables in rows.chunks(SCHEMA_REQUESTS_MAX) {
                let requests: Vec<_> = tables.iter().map(|table| self.fields_of(table, state)).collect();
                fields.extend(try_join_all(requests).await?);
            }
            let mut columns = indices.iter().filter_map(|index| self.table.columns.get(*index));
            if let Some(listed) = state.config().get_extension::<ListedColumns>()
                && columns
                    .any(|it| matches!(it.value, ColumnValue::Attribute(name) if is_type_attribute(name)))
            {
                for (row, fields) in rows.iter().zip(&fields) {
                    listed.add(row, fields);
                }
            }
            rows = rows.iter().zip(&fields).flat_map(|(table, fields)| table.columns(fields)).collect();
        }
        let batch = self.batch(&rows, &indices)?;
        let schema = batch.schema();
        Ok(MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?)
    }
}
