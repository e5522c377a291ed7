//! Chooses a file's Parquet writer properties: dictionaries, compression and Bloom filters. They are fixed before the
//! first row is written, so they are chosen by trial encodings of the first *portion*, the first batch of rows that the
//! writer gets. Pure.
//!
//! `properties` is for tables whose columns a plan defines. `properties_of_shape` and the `SHAPED_…` constants are for
//! tables with an inferred schema.

use std::io;

use arrow_array::RecordBatch;
use arrow_schema::{DataType, Field, Schema};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::{Compression, Encoding, Type, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData, SortingColumn};
use parquet::file::properties::{
    EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion,
};
use parquet::schema::types::ColumnPath;

use crate::inference::RECORD;
use crate::plan::TRANSID;

/// The `created_by` value versions the encoding, and not the program. Change it whenever the same rows give other
/// bytes. The n-gram filter has its own version.
pub(super) const CREATED_BY: &str = "loghold sealer 8";
pub(super) const SHAPED_CREATED_BY: &str = "loghold sealer 9";
/// The number of rows in a row group and in a page. Engines skip whole groups and pages.
const ROW_GROUP_ROWS: usize = 64 << 10;
const PAGE_ROWS: usize = 8 << 10;
/// The rows in a page of high-cardinality strings, such as hashes. In pages over 256 KiB, Zstandard searches less
/// thoroughly, and saves 6 % less.
pub(super) const TEXT_PAGE_ROWS: usize = 4 << 10;
/// Large payloads end a row group earlier, so that a reader can decode one in memory.
const ROW_GROUP_BYTES: usize = 128 << 20;
/// Compresses as well as level 3, in two thirds of the time.
const ZSTD_LEVEL: i32 = 2;
/// The levels that are tried for high-cardinality strings, fastest first. A higher level does not make hashes smaller.
const ZSTD_LEVELS: [i32; 3] = [-1, 1, ZSTD_LEVEL];
/// The length to which strings and binary values are truncated in statistics. More would not improve pruning.
const STATISTICS_BYTES: usize = 32;
/// With fewer rows than this, it hardly matters which columns have dictionaries.
pub(super) const SAMPLE_ROWS_MIN: usize = 1 << 10;
/// Even with fewer rows, a column of at least this size is sampled.
const SAMPLE_COLUMN_BYTES_MIN: usize = 256 << 10;
/// The page size for list items. Until a page ends, the writer buffers eight bytes for each dictionary-encoded item,
/// which may take a single bit in the page.
const LIST_PAGE_BYTES: usize = 128 << 10;
/// The rows in a row group of a table with an inferred schema. An engine evaluates a predicate once for each entry of
/// a group's dictionary, and with half as many rows a text search takes a third longer.
pub(super) const SHAPED_GROUP_ROWS: usize = 128 << 10;
/// The size limit of such a row group, which the writer and the readers hold in memory.
const SHAPED_GROUP_BYTES: usize = 24 << 20;
/// The level for such a table's high-cardinality columns. A higher level hardly makes them smaller.
const SHAPED_ZSTD_LEVEL: i32 = 1;
/// A file with only one portion, and more columns than this, gets no dictionaries. Building them would take longer than
/// writing its few rows.
const WIDE_COLUMNS: usize = 256;
/// A numeric column gets a dictionary up to this estimated number of distinct values: a quarter of a row group.
const DISTINCT_NUMBERS_MAX: f64 = 32_768.0;
/// The false positive rate of Bloom filters. They then need two to four bytes for each distinct id.
const BLOOM_FALSE_POSITIVE_RATE: f64 = 0.002;

/// Returns the properties that all files share. Files are sorted by their first column.
fn common_properties() -> Result<WriterPropertiesBuilder, ParquetError> {
    Ok(WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_1_0)
        .set_created_by(CREATED_BY.to_owned())
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL)?))
        .set_max_row_group_row_count(Some(ROW_GROUP_ROWS))
        .set_max_row_group_bytes(Some(ROW_GROUP_BYTES))
        .set_data_page_row_count_limit(PAGE_ROWS)
        // The writer checks its limits after each batch of this many rows.
        .set_write_batch_size(1024)
        // If a column falls back from its dictionary halfway, fastparquet 2026.11 reads the remaining values as null.
        .set_dictionary_page_size_limit(ROW_GROUP_BYTES)
        .set_statistics_enabled(EnabledStatistics::Page)
        .set_statistics_truncate_length(Some(STATISTICS_BYTES))
        .set_column_index_truncate_length(Some(STATISTICS_BYTES))
        .set_sorting_columns(Some(vec![SortingColumn {
            column_idx: 0,
            descending: false,
            nulls_first: false,
        }])))
}

/// Returns the properties for a table with an inferred schema.
///
/// Such a table may have a thousand columns, so small portions are not sampled in full: see [`sample_of`].
/// `first_portion` is `None` for a file with only one portion. That file is soon compacted, and sampling would take
/// longer than writing it.
pub(super) fn properties_of_shape(
    schema: &Schema,
    first_portion: Option<&RecordBatch>,
) -> Result<WriterProperties, ParquetError> {
    let mut properties = common_properties()?
        .set_created_by(SHAPED_CREATED_BY.to_owned())
        .set_max_row_group_row_count(Some(SHAPED_GROUP_ROWS))
        .set_max_row_group_bytes(Some(SHAPED_GROUP_BYTES))
        .set_column_dictionary_enabled(RECORD.into(), false)
        .set_column_encoding(RECORD.into(), Encoding::DELTA_BINARY_PACKED);

    let fields = schema.flattened_fields();
    if first_portion.is_none() && fields.len() > WIDE_COLUMNS {
        properties = properties.set_dictionary_enabled(false);
    }

    if fields.iter().any(|field| matches!(field.data_type(), DataType::List(_))) {
        let leaves = ArrowSchemaConverter::new().convert(schema)?;
        for items in leaves.columns().iter().filter(|leaf| leaf.max_rep_level() > 0) {
            properties = properties.set_column_data_page_size_limit(items.path().clone(), LIST_PAGE_BYTES);
        }
    }

    for id_field in schema.fields().iter().filter(|field| first_portion.is_some() && is_id(field)) {
        let path = ColumnPath::new(vec![id_field.name().clone()]);
        properties = properties
            .set_column_bloom_filter_fpp(path.clone(), BLOOM_FALSE_POSITIVE_RATE)
            .set_column_bloom_filter_max_ndv(path, SHAPED_GROUP_ROWS as u64);
    }

    let Some(sample) = first_portion.and_then(sample_of) else { return Ok(properties.build()) };
    let fast_compression = Compression::ZSTD(ZstdLevel::try_new(SHAPED_ZSTD_LEVEL)?);
    // High-cardinality columns lose their dictionary, except for numbers that are likely to repeat within a row group.
    // To estimate that, the sample is encoded once more, as two row groups.
    let two_groups =
        WriterProperties::builder().set_max_row_group_row_count(Some(sample.num_rows().div_ceil(2)));
    let high_cardinality = high_cardinality_columns(&sample)?;
    let has_numbers = high_cardinality.iter().any(|column| !is_text(&column.plain));
    let halves = has_numbers.then(|| trial_encoding(&sample, two_groups)).transpose()?;

    for HighCardinalityColumn { index, plain, dictionary_bytes } in high_cardinality {
        let dictionary_bytes_of_half = |half_index: usize| {
            dictionary_bytes_of(halves.as_ref()?.row_groups().get(half_index)?.columns().get(index)?)
        };
        let is_low_cardinality =
            |(first_half, second_half)| has_few_distinct_values([first_half, second_half, dictionary_bytes]);
        if is_text(&plain)
            || !dictionary_bytes_of_half(0).zip(dictionary_bytes_of_half(1)).is_some_and(is_low_cardinality)
        {
            properties = properties
                .set_column_dictionary_enabled(plain.column_path().clone(), false)
                .set_column_compression(plain.column_path().clone(), fast_compression);
        }
    }
    Ok(properties.build())
}

/// Returns whether a column holds string ids. These get a Bloom filter, because min/max statistics cannot prune a
/// lookup.
fn is_id(field: &Field) -> bool {
    let name = field.name();
    *field.data_type() == DataType::Utf8
        && (["id", "uuid"].contains(&name.as_str())
            || ["_id", "Id", "ID", "_uuid"].iter().any(|suffix| name.ends_with(suffix)))
}

/// Returns the part of a first portion that is worth sampling. If it has few rows, that is only its large columns.
fn sample_of(first_portion: &RecordBatch) -> Option<RecordBatch> {
    if first_portion.num_rows() >= SAMPLE_ROWS_MIN {
        return Some(first_portion.slice(0, first_portion.num_rows().min(TEXT_PAGE_ROWS)));
    }
    let is_large = |index: &usize| {
        first_portion
            .column(*index)
            .to_data()
            .get_slice_memory_size()
            .is_ok_and(|bytes| bytes >= SAMPLE_COLUMN_BYTES_MIN)
    };
    let large_columns: Vec<usize> = (0..first_portion.num_columns()).filter(is_large).collect();
    first_portion.project(&large_columns).ok().filter(|_| !large_columns.is_empty())
}

/// Estimates whether a numeric column has at most [`DISTINCT_NUMBERS_MAX`] distinct values, from the dictionary sizes
/// of the two halves of a sample and of the whole.
///
/// This is a capture-recapture (Lincoln-Petersen) estimate, based on the values that occur in both halves. Prices
/// rarely repeat within a sample, but often within a row group. Timestamps that repeat only in adjacent rows have no
/// overlap.
#[expect(clippy::cast_precision_loss, reason = "it is an estimate")]
fn has_few_distinct_values(sizes: [i64; 3]) -> bool {
    // Each distinct number takes eight bytes of a dictionary. The estimate is the product of the halves' counts,
    // divided by their overlap.
    let [first_half, second_half, whole] = sizes.map(|bytes| bytes as f64 / 8.0);
    first_half * second_half <= DISTINCT_NUMBERS_MAX * (first_half + second_half - whole)
}

/// Returns the properties for a table whose columns a plan defines.
pub(super) fn properties(first_portion: &RecordBatch) -> Result<WriterProperties, ParquetError> {
    let mut properties = common_properties()?;
    let (texts, numbers): (Vec<_>, Vec<_>) =
        high_cardinality_columns(first_portion)?.into_iter().map(|column| column.plain).partition(is_text);
    for column in numbers {
        properties = properties.set_column_dictionary_enabled(column.column_path().clone(), false);
    }

    for (path, compression) in compressions(first_portion, &texts)? {
        properties = properties
            .set_column_dictionary_enabled(path.clone(), false)
            .set_column_data_page_row_count_limit(path.clone(), TEXT_PAGE_ROWS)
            .set_column_compression(path, compression);
    }

    // Delta encoding saves 2 % of a file. fastparquet misreads it if a delta needs more than 28 bits, so only this
    // column uses it: the ids in a chunk never differ by that much.
    let transid = ColumnPath::from(TRANSID);
    properties = properties
        .set_column_dictionary_enabled(transid.clone(), false)
        .set_column_encoding(transid, Encoding::DELTA_BINARY_PACKED);

    // This column marks a table of unchanged records, whose payloads need neither a dictionary nor statistics.
    if first_portion.schema().column_with_name("appended_at").is_some() {
        let payload = ColumnPath::from("bytes");
        properties = properties
            .set_column_dictionary_enabled(payload.clone(), false)
            .set_column_statistics_enabled(payload, EnabledStatistics::None);
    }
    Ok(properties.build())
}

/// A column whose values rarely repeat in the first rows.
struct HighCardinalityColumn {
    /// The index among the leaf columns.
    index: usize,
    /// The column's metadata when it is encoded without a dictionary.
    plain: ColumnChunkMetaData,
    dictionary_bytes: i64,
}

/// Returns the columns whose first rows have too many distinct values for a dictionary.
fn high_cardinality_columns(first_portion: &RecordBatch) -> Result<Vec<HighCardinalityColumn>, ParquetError> {
    let with_dictionaries = |is_enabled| WriterProperties::builder().set_dictionary_enabled(is_enabled);
    let with_dictionary = trial_encoding(first_portion, with_dictionaries(true))?;
    let plain = trial_encoding(first_portion, with_dictionaries(false))?;
    let high_cardinality = columns(&with_dictionary).zip(columns(&plain)).enumerate().filter_map(
        |(index, (with_dictionary, plain))| {
            // Strings benefit from a dictionary even if few of them repeat, numbers only if half of them do.
            let percent = if is_text(plain) { 95 } else { 50 };
            let bytes = dictionary_bytes_of(with_dictionary)
                .filter(|bytes| 100 * bytes > percent * plain.uncompressed_size())?;
            Some(HighCardinalityColumn { index, plain: plain.clone(), dictionary_bytes: bytes })
        },
    );
    Ok(high_cardinality.collect())
}

/// Returns the size of a column's dictionary page, if it has one.
fn dictionary_bytes_of(column: &ColumnChunkMetaData) -> Option<i64> {
    column.dictionary_page_offset().map(|start| column.data_page_offset() - start)
}

/// Chooses the fastest compression for each of these columns that makes the first page at most 1 % larger
/// than the best.
fn compressions(
    first_portion: &RecordBatch,
    texts: &[ColumnChunkMetaData],
) -> Result<Vec<(ColumnPath, Compression)>, ParquetError> {
    if texts.is_empty() {
        return Ok(Vec::new());
    }

    let schema = first_portion.schema();
    let names = texts.iter().filter_map(|text| text.column_path().parts().first());
    let rows =
        first_portion.project(&names.map(|name| schema.index_of(name)).collect::<Result<Vec<_>, _>>()?)?;
    let page = rows.slice(0, rows.num_rows().min(TEXT_PAGE_ROWS));

    let mut trials = Vec::new();
    for level in ZSTD_LEVELS {
        let compression = Compression::ZSTD(ZstdLevel::try_new(level)?);
        let properties = WriterProperties::builder()
            .set_dictionary_enabled(false)
            .set_data_page_row_count_limit(TEXT_PAGE_ROWS)
            .set_compression(compression);
        trials.push((compression, trial_encoding(&page, properties)?));
    }

    let choices = texts.iter().enumerate().filter_map(|(index, text)| {
        let size = |trial| columns(trial).nth(index).map(ColumnChunkMetaData::compressed_size);
        let best_size = trials.iter().filter_map(|(_, trial)| size(trial)).min()?;
        let (compression, _) =
            trials.iter().find(|(_, trial)| size(trial) <= Some(best_size + best_size / 100))?;
        Some((text.column_path().clone(), *compression))
    });
    Ok(choices.collect())
}

fn is_text(column: &ColumnChunkMetaData) -> bool {
    column.column_type() == Type::BYTE_ARRAY
}

/// Encodes rows as a trial, and returns only the metadata, with the sizes.
fn trial_encoding(
    rows: &RecordBatch,
    properties: WriterPropertiesBuilder,
) -> Result<ParquetMetaData, ParquetError> {
    let properties = properties
        .set_dictionary_page_size_limit(ROW_GROUP_BYTES)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_offset_index_disabled(true);
    let options =
        ArrowWriterOptions::new().with_skip_arrow_metadata(true).with_properties(properties.build());
    let mut writer = ArrowWriter::try_new_with_options(io::sink(), rows.schema(), options)?;
    writer.write(rows)?;
    writer.close()
}

/// Returns the column chunks of all row groups.
pub(super) fn columns(metadata: &ParquetMetaData) -> impl Iterator<Item = &ColumnChunkMetaData> {
    metadata.row_groups().iter().flat_map(RowGroupMetaData::columns)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::builder::{Float64Builder, ListBuilder};
    use arrow_array::{ArrayRef, BinaryArray, Int64Array, StringArray};
    use host::sim::Random;

    use super::*;

    #[test]
    fn numbers_get_a_dictionary_if_they_come_back_within_a_row_group() {
        let mut dice = Random::new(1);
        let mut column = |value: fn(u64, &mut Random) -> u64| -> ArrayRef {
            Arc::new((0..8192).map(|row| value(row, &mut dice).cast_signed()).collect::<Int64Array>())
        };
        let columns = [
            ("status", column(|_, dice| dice.below(5)), true),
            ("cents", column(|_, dice| dice.below(10_000)), true),
            ("user", column(|_, dice| dice.below(1_000_000)), false),
            ("id", column(|row, _| row), false),
            ("time", column(|row, _| row * 2 / 3), false),
        ];
        let rows =
            RecordBatch::try_from_iter(columns.clone().map(|(name, values, _)| (name, values))).unwrap();
        let chosen = properties_of_shape(&rows.schema(), Some(&rows)).unwrap();
        for (name, _, has_dictionary) in columns {
            assert_eq!(chosen.dictionary_enabled(&name.into()), has_dictionary, "{name}");
        }
    }

    #[test]
    fn texts_that_are_named_as_ids_get_a_bloom_filter_unless_the_file_is_short() {
        let text: ArrayRef = Arc::new(StringArray::from(vec!["a"]));
        let number: ArrayRef = Arc::new(Int64Array::from(vec![1]));
        let columns = [
            ("id", &text, true),
            ("trace_id", &text, true),
            ("orderId", &text, true),
            ("paid", &text, false),
            ("user_id", &number, false),
        ];
        let rows =
            RecordBatch::try_from_iter(columns.map(|(name, values, _)| (name, Arc::clone(values)))).unwrap();
        for first in [Some(&rows), None] {
            let chosen = properties_of_shape(&rows.schema(), first).unwrap();
            for (name, _, has_filter) in columns {
                assert_eq!(
                    chosen.bloom_filter_properties(&name.into()).is_some(),
                    has_filter && first.is_some(),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn a_few_rows_decide_about_their_large_columns_alone() {
        let mut dice = Random::new(1);
        let mut texts = |bytes: usize, kinds: u64| -> ArrayRef {
            let text = |_| format!("{:016x}", dice.below(kinds)).repeat(bytes / 16);
            Arc::new(StringArray::from_iter_values((0..100).map(text)))
        };
        let mut embeddings = ListBuilder::new(Float64Builder::new());
        embeddings
            .extend((0..100).map(|row| Some((0..1_000).map(move |at| Some(f64::from(row * 1_000 + at))))));
        let columns = [
            ("page", texts(20_000, u64::MAX), false),
            ("template", texts(20_000, 3), true),
            ("name", texts(16, u64::MAX), true),
            ("embedding.list.item", Arc::new(embeddings.finish()), false),
        ];
        let named = columns.clone().map(|(path, values, _)| (path.split('.').next().unwrap(), values));
        let rows = RecordBatch::try_from_iter(named).unwrap();
        let chosen = properties_of_shape(&rows.schema(), Some(&rows)).unwrap();
        for (name, _, has_dictionary) in columns {
            let path = ColumnPath::new(name.split('.').map(str::to_owned).collect());
            assert_eq!(chosen.dictionary_enabled(&path), has_dictionary, "{name}");
            let has_short_pages = chosen.column_data_page_size_limit(&path) == LIST_PAGE_BYTES;
            assert_eq!(has_short_pages, name.contains("list"), "{name}");
        }
    }

    #[test]
    fn a_short_file_has_dictionaries_unless_it_is_wide() {
        for (columns, has_dictionary) in [(20, true), (900, false)] {
            let fields = (0..columns).map(|number| Field::new(format!("k{number}"), DataType::Int64, true));
            let chosen = properties_of_shape(&Schema::new(fields.collect::<Vec<_>>()), None).unwrap();
            assert_eq!(chosen.dictionary_enabled(&"k1".into()), has_dictionary, "{columns} columns");
        }
    }

    #[test]
    fn texts_are_compressed_as_quickly_as_their_size_allows() {
        let mut dice = Random::new(1);
        let hashes = BinaryArray::from_iter_values(
            (0..8_192).map(|_| [(); 4].map(|()| dice.next().to_le_bytes()).concat()),
        );
        let texts = StringArray::from_iter_values(hashes.iter().flatten().map(hex::encode));
        let columns: [(&str, ArrayRef); 2] = [("hash", Arc::new(hashes)), ("text", Arc::new(texts))];
        let rows = RecordBatch::try_from_iter(columns).unwrap();
        let high_cardinality: Vec<_> =
            high_cardinality_columns(&rows).unwrap().into_iter().map(|column| column.plain).collect();
        let chosen = compressions(&rows, &high_cardinality).unwrap();
        let zstd = |level| Compression::ZSTD(ZstdLevel::try_new(level).unwrap());
        assert_eq!(
            chosen,
            [(ColumnPath::from("hash"), zstd(-1)), (ColumnPath::from("text"), zstd(ZSTD_LEVEL))]
        );
    }
}
