//! File-level column statistics, and file pruning based on them.

use std::sync::Arc;

use datafusion::arrow::array::{Int64Array, UInt64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Fields, Schema};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, ScalarValue, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::physical_expr::PhysicalExpr;
use query_wire::{ColumnBounds, DataFile};

use crate::table::LARGE_INPUT_ROWS;
use crate::table::bounds::{Bounds, BoundsFilter};
use crate::table::record_order::{RECORD_COLUMN, RECORD_FIELD_ID};
use crate::table::types::BoundedLeaves;

/// A guess at the decoded size of a string or a list. Manifests have only the compressed size of whole files.
const VARIABLE_WIDTH_BYTES: usize = 32;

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

/// Describes a file with its min/max statistics. Except for `_record`, they are exact: the sealer takes them from the
/// values that it writes, and a file never loses a row.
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

/// Removes the files that have no row for which `condition` is true. Prunes all files in one pass, which is far faster
/// than the scan's own check of each file.
pub(super) fn prune_files(
    files: &mut Vec<DataFile>,
    condition: &Arc<dyn PhysicalExpr>,
    schema: &Schema,
    bounded: &BoundedLeaves,
) {
    let Some(filter) = BoundsFilter::new(condition, schema) else { return };
    let rows: UInt64Array = files.iter().map(|file| file.rows).collect();
    let may_match = filter.may_match(Arc::new(rows), &|leaf| {
        let id = bounded.get(&leaf.path)?;
        let array = |end: fn(&ColumnBounds) -> i64| {
            let bounds = files.iter().map(|file| file.bounds.iter().find(|bounds| bounds.column == *id));
            cast(&bounds.map(|bounds| bounds.map(end)).collect::<Int64Array>(), &leaf.data_type).ok()
        };
        Some(Bounds { least: array(|it| it.least)?, greatest: array(|it| it.greatest)?, nulls: None })
    });
    let mut may_match = may_match.into_iter();
    files.retain(|_| may_match.next().unwrap_or(true));
}
