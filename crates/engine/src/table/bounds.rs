//! What is known about files before they are opened, and which of them a condition rules out.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::pruning::PrunableStatistics;
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, DFSchema, ScalarValue, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::conjunction_opt;
use datafusion::physical_optimizer::pruning::PruningPredicateBuilder;
use query_wire::File;

pub(super) fn statistics(rows: u64, schema: &Schema) -> Statistics {
    Statistics::new_unknown(schema)
        .with_num_rows(usize::try_from(rows).map_or(Precision::Absent, Precision::Exact))
}

/// `DataFusion` skips files only by bounds that are called exact. It takes no result from those of a single file.
pub(super) fn with_bounds(file: File, schema: &Schema, ids: &[u32]) -> PartitionedFile {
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

/// Returns the files that may have rows for these conditions. A scan would test each file by itself, which takes far longer.
pub(super) fn possible(
    mut files: Vec<PartitionedFile>,
    conditions: &[Expr],
    schema: &SchemaRef,
    state: &dyn Session,
) -> Vec<PartitionedFile> {
    let verdicts = || {
        let columns = DFSchema::try_from(Arc::clone(schema)).ok()?;
        let known =
            conditions.iter().filter_map(|one| state.create_physical_expr(one.clone(), &columns).ok());
        let test = PruningPredicateBuilder::new()
            .with_file_schema(Arc::clone(schema))
            .try_build(conjunction_opt(known)?)
            .ok()?;
        let bounds = files.iter().map(|file| file.statistics.clone()).collect::<Option<_>>()?;
        test.prune(&PrunableStatistics::new(bounds, Arc::clone(schema))).ok()
    };
    let mut verdicts = verdicts().into_iter().flatten();
    files.retain(|_| verdicts.next().unwrap_or(true));
    files
}
