//! The order of `_record`. A stream's files, and the rows in each, are sorted by it, so `ORDER BY _record` only has to
//! merge the scan's partitions.
//!
//! A scan declares this order only if the query sorts by it. Other scans read the newest files first, and let an idle
//! thread take files from another.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr, TableScan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr, expressions};

use crate::table::{SMALL_LIMIT_MAX, ServerTable};

/// The column with the record id, which is unique within a stream.
pub(crate) const RECORD_COLUMN: &str = "_record";
pub(super) const RECORD_FIELD_ID: u32 = 1;

/// The optimizer rule that makes a scan declare its order if a sort or a window needs it.
#[derive(Debug)]
pub(crate) struct RecordOrder;

impl OptimizerRule for RecordOrder {
    fn name(&self) -> &'static str {
        "record_order"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if let Some((key, input)) = first_sort_key(&plan)
            && key.asc
            && let Some(RecordScan { table, .. }) = RecordScan::behind(&key.expr, input)
            && !table.is_ordered
        {
            return with_table(plan, ServerTable { is_ordered: true, ..table });
        }
        Ok(Transformed::no(plan))
    }
}

/// Returns the first key by which `plan` sorts all of its input, and that input.
fn first_sort_key(plan: &LogicalPlan) -> Option<(SortExpr, &LogicalPlan)> {
    match plan {
        // With a small limit, a top-k is better: it prunes the files of all threads as soon as one has found the rows.
        LogicalPlan::Sort(sort) if sort.fetch.is_none_or(|rows| rows > SMALL_LIMIT_MAX) => {
            Some((sort.expr.first()?.clone(), &*sort.input))
        }
        LogicalPlan::Window(window) => match window.window_expr.first()?.clone().unalias() {
            Expr::WindowFunction(call) if call.params.partition_by.is_empty() => {
                Some((call.params.order_by.first()?.clone(), &*window.input))
            }
            _ => None,
        },
        _ => None,
    }
}

/// The scan whose `_record` a sort key is.
pub(super) struct RecordScan {
    pub(super) table: ServerTable,
    /// Whether every row of the table reaches the sort.
    pub(super) is_complete: bool,
}

impl RecordScan {
    /// Finds it if `plan` only filters and projects one table, and `key` is that table's `_record`.
    pub(super) fn behind(key: &Expr, plan: &LogicalPlan) -> Option<RecordScan> {
        let column = key.try_as_col()?;
        let index = plan.schema().maybe_index_of_column(column)?;
        match plan {
            LogicalPlan::Projection(node) => {
                RecordScan::behind(&node.expr.get(index)?.clone().unalias(), &node.input)
            }
            LogicalPlan::SubqueryAlias(node) => {
                let column = node.input.schema().columns().into_iter().nth(index)?;
                RecordScan::behind(&Expr::Column(column), &node.input)
            }
            LogicalPlan::Filter(node) => {
                Some(RecordScan { is_complete: false, ..RecordScan::behind(key, &node.input)? })
            }
            LogicalPlan::TableScan(scan) if column.name == RECORD_COLUMN => Some(RecordScan {
                table: stream_table(scan)?,
                is_complete: scan.filters.is_empty() && scan.fetch.is_none() && scan.skip.is_none(),
            }),
            _ => None,
        }
    }
}

/// Returns the scanned table if it has `_record`.
fn stream_table(scan: &TableScan) -> Option<ServerTable> {
    let table = source_as_provider(&scan.source).ok()?.downcast_ref::<ServerTable>()?.clone();
    let id = *table.field_ids.get(table.schema.index_of(RECORD_COLUMN).ok()?)?;
    (id == RECORD_FIELD_ID).then_some(table)
}

/// Returns the `_record` of a scan that has no projection yet.
pub(crate) fn record_column(scan: &TableScan) -> Option<Column> {
    stream_table(scan).map(|_| Column::new(Some(scan.table_name.clone()), RECORD_COLUMN))
}

/// Replaces the table of the only scan in `plan`.
pub(super) fn with_table(plan: LogicalPlan, table: ServerTable) -> Result<Transformed<LogicalPlan>> {
    let source = provider_as_source(Arc::new(table));
    plan.transform_down(|node| match node {
        LogicalPlan::TableScan(mut scan) => {
            scan.source = Arc::clone(&source);
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        other => Ok(Transformed::no(other)),
    })
}

/// Returns the order to declare for a scan with this schema. `DataFusion` verifies with the bounds of the files that
/// they follow each other in each partition, and otherwise sorts.
pub(super) fn record_ordering(schema: &Schema) -> Option<LexOrdering> {
    let column = expressions::Column::new_with_schema(RECORD_COLUMN, schema).ok()?;
    let options = SortOptions { descending: false, nulls_first: false };
    LexOrdering::new([PhysicalSortExpr::new(Arc::new(column), options)])
}
