//! Applies a [`BoundsFilter`] to the row groups and pages of a Parquet file.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use datafusion::parquet::arrow::{ProjectionMask, parquet_to_arrow_schema_by_columns};
use datafusion::parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use engine_rows::is_string;

use crate::table::{Bounds, BoundsFilter, Leaf, RECORD_COLUMN};

/// Returns which row groups may have a match.
pub(super) fn matching_groups(filter: &BoundsFilter, footer: &ParquetMetaData) -> Vec<bool> {
    matching(filter, footer, footer.row_groups())
}

pub(super) fn may_match_group(filter: &BoundsFilter, footer: &ParquetMetaData, group: usize) -> bool {
    matching(filter, footer, std::slice::from_ref(footer.row_group(group))) != [false]
}

fn matching(filter: &BoundsFilter, footer: &ParquetMetaData, groups: &[RowGroupMetaData]) -> Vec<bool> {
    let rows: UInt64Array = groups.iter().map(|group| group.num_rows().cast_unsigned()).collect();
    filter.may_match(Arc::new(rows), &|leaf| {
        let field = Field::new("", leaf.data_type.clone(), true);
        let converter = converter(footer, column_of(leaf, footer)?, &field)?;
        Some(Bounds {
            least: converter.row_group_mins(groups).ok()?,
            greatest: converter.row_group_maxes(groups).ok()?,
            nulls: Some(Arc::new(converter.row_group_null_counts(groups).ok()?)),
        })
    })
}

/// Returns the rows of a group's pages that may have a match. `None` if the filter or the file does not tell.
pub(super) fn matching_pages(
    filter: &BoundsFilter,
    footer: &ParquetMetaData,
    group: usize,
) -> Option<Vec<Range<usize>>> {
    let leaf = filter.only_leaf()?;
    let field = Field::new("", leaf.data_type.clone(), true);
    let converter = converter(footer, column_of(leaf, footer)?, &field)?;
    let index = footer.page_index()?.as_ref();
    let rows = converter.data_page_row_counts(index, footer.row_groups(), [&group]).ok()??;
    let least = converter.data_page_mins(index, [&group]).ok()?;
    let greatest = converter.data_page_maxes(index, [&group]).ok()?;
    let nulls: ArrayRef = Arc::new(converter.data_page_null_counts(index, [&group]).ok()?);
    let bounds = |_: &Leaf| {
        Some(Bounds {
            least: Arc::clone(&least),
            greatest: Arc::clone(&greatest),
            nulls: Some(Arc::clone(&nulls)),
        })
    };
    let mut start = 0;
    let mut matching = Vec::new();
    for (rows, may_match) in rows.iter().zip(filter.may_match(Arc::new(rows.clone()), &bounds)) {
        let page = start..start + usize::try_from(rows?).ok()?;
        start = page.end;
        matching.extend(may_match.then_some(page));
    }
    (i64::try_from(start) == Ok(footer.row_group(group).num_rows())).then_some(matching)
}

fn converter<'a>(
    footer: &'a ParquetMetaData,
    column: usize,
    field: &'a Field,
) -> Option<StatisticsConverter<'a>> {
    let metadata = footer.file_metadata();
    let converter = StatisticsConverter::from_column_index(column, field, metadata.schema_descr()).ok()?;
    let orders = metadata.column_orders().map(Vec::as_slice);
    Some(converter.with_missing_null_counts_as_zero(false).with_column_orders(orders))
}

/// Returns the file's column for a leaf, if it has the leaf's type.
fn column_of(leaf: &Leaf, footer: &ParquetMetaData) -> Option<usize> {
    // The tables of plans may have NaN, which bounds leave out. They have no structs, and no `_record`.
    let schema = footer.file_metadata().schema_descr();
    let is_of_stream =
        leaf.path.len() > 1 || schema.columns().first().is_some_and(|it| it.name() == RECORD_COLUMN);
    if leaf.data_type.is_floating() && !is_of_stream {
        return None;
    }
    let column =
        schema.columns().iter().position(|it| it.max_rep_level() == 0 && it.path().parts() == leaf.path)?;
    let alone =
        parquet_to_arrow_schema_by_columns(schema, ProjectionMask::leaves(schema, [column]), None).ok()?;
    let is_same = match (alone.flattened_fields().last()?.data_type(), &leaf.data_type) {
        (DataType::Timestamp(stored, _), DataType::Timestamp(wanted, _)) => stored == wanted,
        (stored, wanted) => stored == wanted || (is_string(stored) && is_string(wanted)),
    };
    is_same.then_some(column)
}
