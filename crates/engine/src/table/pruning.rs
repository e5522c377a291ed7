//! File-level column statistics, and file pruning based on them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Fields, Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::pruning::PrunableStatistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{ColumnStatistics, DFSchema, ScalarValue, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::conjunction_opt;
use datafusion::physical_optimizer::pruning::PruningPredicateBuilder;
use engine_rows::is_string;
use query_wire::DataFile;

use crate::table::LARGE_INPUT_ROWS;
use crate::table::record_order::{RECORD_COLUMN, RECORD_FIELD_ID};

/// A guess at the decoded size of a string or a list. Manifests have only the compressed size of whole files.
const VARIABLE_WIDTH_BYTES: usize = 32;

/// The longest `IN` list by which `DataFusion` prunes by default.
const SHORT_LIST_MAX: usize = 20;

/// Returns the row count of a scan, and an estimate of its size if it is large.
pub(super) fn scan_statistics(rows: u64, schema: &Schema) -> Statistics {
    let statistics = statistics(rows, schema);
    match statistics.num_rows {
        Precision::Exact(rows @ LARGE_INPUT_ROWS..) => statistics
            .with_total_byte_size(Precision::Inexact(rows.saturating_mul(row_bytes(schema.fields())))),
        _ => statistics,
    }
}

fn row_bytes(fields: &Fields) -> usize {
    let widths = fields.iter().map(|field| match field.data_type() {
        DataType::Struct(inner) => row_bytes(inner),
        DataType::Boolean => 1,
        other => other.primitive_width().unwrap_or(VARIABLE_WIDTH_BYTES),
    });
    widths.sum()
}

fn statistics(rows: u64, schema: &Schema) -> Statistics {
    Statistics::new_unknown(schema)
        .with_num_rows(usize::try_from(rows).map_or(Precision::Absent, Precision::Exact))
}

/// Describes a file with its min/max statistics. They are marked exact, because `DataFusion` prunes only by exact
/// bounds. That is safe, because it never computes a result from per-file statistics.
pub(super) fn file_with_statistics(file: DataFile, schema: &Schema, field_ids: &[u32]) -> PartitionedFile {
    let mut stats = statistics(file.rows, schema);
    for ((column, field), id) in stats.column_statistics.iter_mut().zip(schema.fields()).zip(field_ids) {
        let Some(bounds) = file.bounds.iter().find(|bounds| bounds.column == *id) else { continue };
        let value = |number| match field.data_type() {
            DataType::Timestamp(_, zone) => ScalarValue::TimestampMicrosecond(Some(number), zone.clone()),
            _ => ScalarValue::Int64(Some(number)),
        };
        *column = ColumnStatistics::new_unknown()
            .with_min_value(Precision::Exact(value(bounds.least)))
            .with_max_value(Precision::Exact(value(bounds.greatest)));
        // Bounds prove that one file follows another only if the column has no NULL.
        if field.name() == RECORD_COLUMN && *id == RECORD_FIELD_ID {
            column.null_count = Precision::Exact(0);
        }
    }
    PartitionedFile::new(file.name, file.bytes).with_statistics(Arc::new(stats))
}

/// Returns the files that may have rows matching `filters`. Prunes all files in one pass, which is far faster than the
/// scan's own check of each file.
pub(super) fn prune_files(
    mut files: Vec<PartitionedFile>,
    filters: &[Expr],
    schema: &SchemaRef,
    state: &dyn Session,
) -> Vec<PartitionedFile> {
    let evaluate = || {
        let columns = DFSchema::try_from(Arc::clone(schema)).ok()?;
        let conjuncts =
            filters.iter().filter_map(|filter| state.create_physical_expr(filter.clone(), &columns).ok());
        let mut builder = PruningPredicateBuilder::new().with_file_schema(Arc::clone(schema));
        if !filters.iter().any(|filter| matches!(filter.exists(|expr| Ok(is_costly_list(expr))), Ok(true))) {
            builder = builder.with_max_in_list_size(usize::MAX);
        }
        let predicate = builder.try_build(conjunction_opt(conjuncts)?).ok()?;
        let bounds = files.iter().map(|file| file.statistics.clone()).collect::<Option<_>>()?;
        predicate.prune(&PrunableStatistics::new(bounds, Arc::clone(schema))).ok()
    };
    if let Some(may_match) = evaluate() {
        let mut may_match = may_match.into_iter();
        files.retain(|_| may_match.next().unwrap_or(true));
    }
    files
}

/// Returns whether pruning by an `IN` list would need one comparison for each of its many values. `DataFusion` has a
/// compact form only for a column among constants of some types.
fn is_costly_list(expr: &Expr) -> bool {
    let Expr::InList(list) = expr else { return false };
    let is_compact = |value: &Expr| {
        let data_type = value.as_literal().map(ScalarValue::data_type);
        data_type.is_some_and(|it| it.is_integer() || is_string(&it) || matches!(it, DataType::Timestamp(..)))
    };
    list.list.len() > SHORT_LIST_MAX
        && !(matches!(*list.expr, Expr::Column(_)) && list.list.iter().all(is_compact))
}
