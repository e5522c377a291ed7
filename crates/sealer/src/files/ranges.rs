//! Computes the *range* of each column in a file: its minimum, its maximum and its number of nulls. Engines get the
//! ranges as Iceberg's lower and upper bounds, and skip files by them. They come from the statistics in the Parquet
//! footer.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use chunk_store::{ColumnRange, Error};
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::Type;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};

use crate::files::field_ids::TableColumn;
use crate::files::parquet_file::{CREATED_WITHOUT_NAN, read_error};

/// The maximum number of columns with a range in one file. Each range needs memory for every chunk.
pub(crate) const COLUMNS_MAX: usize = 200;

/// A value in Iceberg's single-value serialization.
type Value = Vec<u8>;

/// Returns the ranges in the Parquet files of a new chunk.
pub(crate) fn ranges_of(files: &[(String, Bytes)]) -> Result<BTreeMap<String, Vec<ColumnRange>>, Error> {
    let ranges_of_file = |(name, bytes): &(String, Bytes)| {
        let footer =
            ParquetMetaDataReader::new().parse_and_finish(bytes).map_err(|error| read_error(name, error))?;
        Ok((name.clone(), column_ranges(&footer, &numbered_columns(&footer))))
    };
    files.iter().filter(|(name, _)| name.ends_with(".parquet")).map(ranges_of_file).collect()
}

/// Returns a file's first [`COLUMNS_MAX`] scalar columns that have field ids. Names and ids come from the file itself,
/// because in another file the same name may have another id.
pub(crate) fn numbered_columns(footer: &ParquetMetaData) -> Vec<TableColumn> {
    let schema = parquet_to_arrow_schema(footer.file_metadata().schema_descr(), None);
    schema.iter().flat_map(|schema| TableColumn::scalars_of(schema.fields())).take(COLUMNS_MAX).collect()
}

/// Returns the ranges of all columns whose values can be compared.
pub(crate) fn column_ranges(metadata: &ParquetMetaData, columns: &[TableColumn]) -> Vec<ColumnRange> {
    // Statistics ignore NaN, so ranges are only valid for files whose writer is known to write none.
    let creator = metadata.file_metadata().created_by();
    if !creator.is_some_and(|creator| CREATED_WITHOUT_NAN.contains(&creator)) {
        return Vec::new();
    }
    columns.iter().filter_map(|column| column_range(metadata, column)).collect()
}

/// Returns a column's range over all row groups, or `None` if it is unknown in one of them.
fn column_range(metadata: &ParquetMetaData, column: &TableColumn) -> Option<ColumnRange> {
    let mut range: Option<(Value, Value)> = None;
    let mut nulls = 0;
    for group in metadata.row_groups() {
        let is_match = |column_chunk: &&ColumnChunkMetaData| {
            let path = column_chunk.column_path().parts();
            // A dotted name is a top-level column, or the path of a struct field outside any list.
            path == [column.name.as_str()]
                || (column_chunk.column_descr().max_rep_level() == 0 && column.name.split('.').eq(path))
        };
        let statistics = group.columns().iter().find(is_match)?.statistics()?;
        let nulls_of_group = statistics.null_count_opt()?;
        nulls += nulls_of_group;
        // A row group with nothing but nulls has no range.
        if i64::try_from(nulls_of_group) == Ok(group.num_rows()) {
            continue;
        }

        let to_iceberg =
            |value: Option<&[u8]>| single_value(&column.kind, statistics.physical_type(), value?);
        let group_min = to_iceberg(statistics.min_bytes_opt())?;
        let group_max = to_iceberg(statistics.max_bytes_opt())?;
        let (least, greatest) = range.unwrap_or_else(|| (group_min.clone(), group_max.clone()));
        let is_less = |one: &[u8], other: &[u8]| compare(&column.kind, one, other).map(Ordering::is_lt);
        range = Some((
            if is_less(&group_min, &least)? { group_min } else { least },
            if is_less(&greatest, &group_max)? { group_max } else { greatest },
        ));
    }

    let (mut least, mut greatest) = range?;
    // SQL treats -0.0 and 0.0 as equal, but Iceberg's readers do not. So a range that ends at zero includes both.
    let is_zero =
        |value: &[u8]| column.kind == "f64" && compare("f64", value, &[0; 8]) == Some(Ordering::Equal);
    if is_zero(&least) {
        least = (-0.0_f64).to_le_bytes().into();
    }
    if is_zero(&greatest) {
        greatest = 0.0_f64.to_le_bytes().into();
    }
    Some(ColumnRange { column: column.id, least, greatest, nulls })
}

/// Converts a value from Parquet's statistics to Iceberg's serialization. They differ only for decimals, which
/// Iceberg stores big-endian, in as few bytes as possible.
fn single_value(kind: &str, physical_type: Type, value: &[u8]) -> Option<Value> {
    if !kind.starts_with("decimal") {
        return Some(value.into());
    }
    let number = match physical_type {
        Type::INT32 => i32::from_le_bytes(value.try_into().ok()?).into(),
        Type::INT64 => i64::from_le_bytes(value.try_into().ok()?).into(),
        _ => decimal(value)?,
    };
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    // Drop the leading bytes that only repeat the sign, but keep at least one sign bit.
    number.to_be_bytes().get((sign_bits as usize - 1) / 8..).map(Value::from)
}

/// Parses the unscaled value of a decimal, in big-endian two's complement.
fn decimal(value: &[u8]) -> Option<i128> {
    let (first, rest) = value.split_first().filter(|_| value.len() <= 16)?;
    Some(rest.iter().fold(first.cast_signed().into(), |number: i128, byte| number << 8 | i128::from(*byte)))
}

/// Compares two values in Iceberg's serialization. Returns `None` for the unsigned integers of the first releases.
fn compare(kind: &str, one: &[u8], other: &[u8]) -> Option<Ordering> {
    fn compare_as<const N: usize, T: PartialOrd>(
        decode: fn([u8; N]) -> T,
        values: [&[u8]; 2],
    ) -> Option<Ordering> {
        let [one, other] = values;
        decode(one.try_into().ok()?).partial_cmp(&decode(other.try_into().ok()?))
    }
    match kind {
        "bool" | "utf8" | "binary" => Some(one.cmp(other)),
        "date" => compare_as(i32::from_le_bytes, [one, other]),
        "i64" | "timestamp_us" => compare_as(i64::from_le_bytes, [one, other]),
        "f64" => compare_as(f64::from_le_bytes, [one, other]),
        _ if kind.starts_with("decimal") => Some(decimal(one)?.cmp(&decimal(other)?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{Float64Array, RecordBatch};
    use parquet::arrow::ArrowWriter;
    use parquet::file::properties::WriterProperties;

    use super::*;

    #[test]
    fn a_decimal_has_its_highest_byte_first_and_no_byte_too_many() {
        for (number, bytes) in
            [(0, &[0][..]), (127, &[127]), (128, &[0, 128]), (-1, &[255]), (-129, &[255, 127])]
        {
            let found = single_value("decimal(12, 2)", Type::INT64, &i64::to_le_bytes(number)).unwrap();
            assert_eq!((&*found, decimal(&found)), (bytes, Some(number.into())));
        }
    }

    #[test]
    fn a_column_has_ends_in_files_of_each_version_that_wrote_no_nan() {
        let column = TableColumn { id: 1, element: None, name: "price".to_owned(), kind: "f64".to_owned() };
        for (creator, has_ends) in [
            ("loghold sealer 2", false),
            ("loghold sealer 3", true),
            ("loghold sealer 4", true),
            ("loghold sealer 5", true),
        ] {
            let prices = Arc::new(Float64Array::from(vec![0.5, 2.5]));
            let rows = RecordBatch::try_from_iter([("price", prices as _)]).unwrap();
            let properties = WriterProperties::builder().set_created_by(creator.to_owned()).build();
            let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), Some(properties)).unwrap();
            writer.write(&rows).unwrap();
            let found = column_ranges(&writer.close().unwrap(), std::slice::from_ref(&column));
            assert_eq!(!found.is_empty(), has_ends, "{creator}");
        }
    }
}
