//! File-level column statistics, and file pruning based on them.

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
use query_wire::DataFile;

pub(super) fn statistics(rows: u64, schema: &Schema) -> Statistics {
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
        let predicate = PruningPredicateBuilder::new()
            .with_file_schema(Arc::clone(schema))
            .try_build(conjunction_opt(conjuncts)?)
            .ok()?;
        let bounds = files.iter().map(|file| file.statistics.clone()).collect::<Option<_>>()?;
        predicate.prune(&PrunableStatistics::new(bounds, Arc::clone(schema))).ok()
    };
    if let Some(may_match) = evaluate() {
        let mut may_match = may_match.into_iter();
        files.retain(|_| may_match.next().unwrap_or(true));
    }
    files
}
