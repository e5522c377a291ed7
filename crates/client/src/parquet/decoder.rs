//! Decodes a Parquet file into small batches of its physical values.
//!
//! The library's conversions to Arrow types lose data: an INT96 timestamp wraps around outside the years 1677 to 2262,
//! and an interval loses its months. So it gets a schema without logical types, and [`Scalar`] interprets the values.

use std::cell::Cell;
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};

use arrow_array::{ArrayRef, Int64Array, RecordBatch};
use arrow_schema::{DataType, Field, FieldRef, Fields, Schema};
use cli::process::exit::{Cause, CommandError, CommandResult};
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder,
};
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::{CompressionCodec, Type as PhysicalType};
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    FileMetaData, ParquetMetaData, ParquetMetaDataReader, ParquetStatisticsPolicy, RowGroupMetaData,
};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

use crate::parquet::annotations::{RangeIndex, ensure_known, range_index};
use crate::parquet::scalars::Scalar;

const MAGIC: [u8; 4] = *b"PAR1";
const ENCRYPTED_MAGIC: [u8; 4] = *b"PARE";

/// The first byte of a page header, and of the footer. It tells a truncated file from text that begins with `PAR1`.
const THRIFT_FIRST_FIELD: u8 = 0x15;

/// The size of a batch, if its rows are of average size.
const BATCH_BYTES: u64 = 4 << 20;
const BATCH_ROWS_MAX: usize = 1024;

/// The most memory of a decoded value, without the bytes of a string.
const VALUE_BYTES: u64 = 20;

/// A row's JSON has at least a byte for so many of its decompressed pages, and so many bytes for each of its values.
const PAGE_BYTES_PER_JSON_BYTE: u64 = 8;
const JSON_BYTES_PER_VALUE: u64 = 2;

const INT96_BYTES: i32 = 12;

thread_local! {
    /// Whether this thread is in [`decode`], which reports a panic as damage to the file.
    static IS_DECODING: Cell<bool> = const { Cell::new(false) };
}

#[derive(Debug)]
pub(super) struct Decoder {
    file: File,
    bytes: u64,
    metadata: ArrowReaderMetadata,
    rows: u64,
    /// The columns of a batch. The `index` is the first.
    schema: Arc<Schema>,
    scalar_types: Vec<Scalar>,
    index: Option<RangeIndex>,
}

/// Returns whether a regular file is a Parquet file, or the beginning of one. Does not move the file's offset.
pub(crate) fn is_parquet(file: &File) -> io::Result<bool> {
    let Some([start @ .., next]) = bytes_at::<5>(file, 0)? else { return Ok(false) };
    Ok(match start {
        MAGIC if next == THRIFT_FIRST_FIELD => true,
        // Text may also begin and end with these letters, but a footer's length has a zero byte.
        MAGIC | ENCRYPTED_MAGIC => {
            trailer(file)?.is_some_and(|trailer| trailer.contains(&0) && trailer.ends_with(&start))
        }
        _ => false,
    })
}

impl Decoder {
    /// Reads the footer.
    pub(super) fn open(file: File) -> CommandResult<Decoder> {
        let bytes = file.metadata().map_err(|error| read_error(&error))?.len();
        match trailer(&file).map_err(|error| read_error(&error))? {
            Some(trailer) if trailer.ends_with(&MAGIC) => {}
            Some(trailer) if trailer.ends_with(&ENCRYPTED_MAGIC) => {
                return Err(CommandError::usage("encrypted Parquet files are not supported"));
            }
            _ => {
                return Err(CommandError::usage("the Parquet file has no footer")
                    .hint("the file is truncated, or still being written")
                    .caused_by(Cause::UnfinishedFile));
            }
        }

        let original = decode(|| {
            ParquetMetaDataReader::new().with_arrow_reader_options(Some(&options())).parse_and_finish(&file)
        })?;
        ensure_readable(&original)?;
        let footer = original.file_metadata();
        // Arrow's writers store their own schema, which has the types that Parquet lacks. It is optional.
        let arrow_schema =
            decode(|| parquet_to_arrow_schema(footer.schema_descr(), footer.key_value_metadata())).ok();
        ensure_known(footer, arrow_schema.as_ref())?;
        let mut scalar_types = scalar_types(footer, arrow_schema.as_ref());

        let in_groups = original.row_groups().iter().map(|group| group.num_rows().cast_unsigned());
        // Some writers leave the footer's count at 0.
        let rows = match footer.num_rows() {
            0 => in_groups.fold(0, u64::saturating_add),
            rows => rows.cast_unsigned(),
        };
        let index = range_index(footer, rows)?;

        let physical_schema = decode(|| without_logical_types(footer.schema()))?;
        drop(original);
        let metadata = decode(|| read_footer(&file, physical_schema, rows))?;
        let mut fields: Vec<FieldRef> = metadata.schema().fields().to_vec();
        if let Some(index) = &index {
            fields.insert(0, Arc::new(Field::new(&index.name, DataType::Int64, false)));
            scalar_types.insert(0, Scalar::Signed);
        }

        Ok(Decoder {
            file,
            bytes,
            metadata,
            rows,
            schema: Arc::new(Schema::new(fields)),
            scalar_types,
            index,
        })
    }

    /// Fails if the footer shows that some row is too large, so that its pages are not decompressed.
    pub(super) fn ensure_rows_may_fit(&self, record_bytes_max: usize) -> CommandResult<()> {
        for group in self.metadata.metadata().row_groups() {
            for column in group.columns() {
                let bytes = column.uncompressed_size().unsigned_abs() / PAGE_BYTES_PER_JSON_BYTE;
                let bytes =
                    bytes.max(column.num_values().unsigned_abs().saturating_mul(JSON_BYTES_PER_VALUE));
                if bytes.checked_div(group.num_rows().unsigned_abs()) > Some(record_bytes_max as u64) {
                    let name = column.column_path().string();
                    return Err(CommandError::usage(format!(
                        "the column {name} has rows of more than {record_bytes_max} bytes as JSON, which is the limit"
                    )));
                }
            }
        }
        Ok(())
    }

    pub(super) fn fields(&self) -> &Fields {
        self.schema.fields()
    }

    /// Returns the type of each leaf of [`Decoder::fields`], in depth-first order.
    pub(super) fn scalar_types(&self) -> &[Scalar] {
        &self.scalar_types
    }

    /// Returns whether the file was written with the library that Loghold uses.
    pub(super) fn may_be_from_loghold(&self) -> bool {
        self.metadata
            .metadata()
            .file_metadata()
            .created_by()
            .is_some_and(|name| name.starts_with("parquet-rs"))
    }

    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    /// Calls `on_batch` with each batch, and with an estimate of the bytes read so far. Only the current page of each
    /// column is in memory.
    pub(super) fn each_batch(
        &self,
        mut on_batch: impl FnMut(&RecordBatch, u64) -> CommandResult<()>,
    ) -> CommandResult<()> {
        let mut rows_read = 0_u64;
        let mut rows_expected = 0_u64;
        for (index, group) in self.metadata.metadata().row_groups().iter().enumerate() {
            if group.num_rows() == 0 {
                continue;
            }
            let file = self.file.try_clone().map_err(|error| read_error(&error))?;
            let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(file, self.metadata.clone());
            let mut batches =
                decode(|| builder.with_row_groups(vec![index]).with_batch_size(batch_rows(group)).build())?;
            rows_expected = rows_expected.saturating_add(group.num_rows().cast_unsigned());
            while let Some(batch) = decode(|| batches.next().transpose())? {
                let batch = self.with_index(batch, rows_read)?;
                rows_read += batch.num_rows() as u64;
                let bytes_read =
                    u128::from(self.bytes) * u128::from(rows_read) / u128::from(self.rows().max(1));
                on_batch(&batch, u64::try_from(bytes_read).unwrap_or(self.bytes))?;
            }
            ensure_rows(rows_read, rows_expected)?;
        }
        ensure_rows(rows_read, self.rows())
    }

    /// Adds the column of the index to a batch that follows `rows_before`.
    fn with_index(&self, batch: RecordBatch, rows_before: u64) -> CommandResult<RecordBatch> {
        let Some(RangeIndex { start, step, .. }) = self.index else { return Ok(batch) };
        let rows = (rows_before.cast_signed()..).take(batch.num_rows());
        let index: ArrayRef =
            Arc::new(rows.map(|row| start.wrapping_add(row.wrapping_mul(step))).collect::<Int64Array>());
        RecordBatch::try_new(Arc::clone(&self.schema), [&[index], batch.columns()].concat()).map_err(damaged)
    }
}

fn bytes_at<const N: usize>(file: &File, offset: u64) -> io::Result<Option<[u8; N]>> {
    let mut bytes = [0; N];
    match file.read_exact_at(&mut bytes, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        result => result.map(|()| Some(bytes)),
    }
}

/// Returns the last bytes of a file: in Parquet, the length of the footer and the magic bytes.
fn trailer(file: &File) -> io::Result<Option<[u8; 8]>> {
    bytes_at(file, file.metadata()?.len().saturating_sub(8))
}

fn options() -> ArrowReaderOptions {
    ArrowReaderOptions::new()
        .with_skip_arrow_metadata(true)
        .with_column_stats_policy(ParquetStatisticsPolicy::SkipAll)
        .with_encoding_stats_policy(ParquetStatisticsPolicy::SkipAll)
        .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll)
}

/// Reads the footer again, with another `schema`.
fn read_footer(file: &File, schema: TypePtr, rows: u64) -> Result<ArrowReaderMetadata, ParquetError> {
    let schema = Arc::new(SchemaDescriptor::new(schema));
    let physical = ArrowReaderMetadata::load(file, options().with_parquet_schema(Arc::clone(&schema)))?;
    let fields: Fields = physical.schema().fields().iter().map(with_views).collect();
    let footer = physical.metadata().file_metadata();
    let created_by = footer.created_by().map(str::to_owned);
    let footer = FileMetaData::new(footer.version(), rows.cast_signed(), created_by, None, schema, None);
    let groups = physical.metadata().row_groups().iter().map(with_valid_offsets).collect::<Result<_, _>>()?;
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
    ArrowReaderMetadata::try_new(Arc::new(ParquetMetaData::new(footer, groups)), options)
}

/// Some writers give a column without a dictionary the offset 0 for it, where the magic bytes are.
fn with_valid_offsets(group: &RowGroupMetaData) -> Result<RowGroupMetaData, ParquetError> {
    let columns = group.columns().iter().map(|column| {
        let offset = column.dictionary_page_offset().filter(|offset| *offset > 0);
        column.clone().into_builder().set_dictionary_page_offset(offset).build()
    });
    group.clone().into_builder().set_column_metadata(columns.collect::<Result<_, _>>()?).build()
}

fn scalar_types(metadata: &FileMetaData, arrow_schema: Option<&Schema>) -> Vec<Scalar> {
    let mut arrow_types = Vec::new();
    for field in arrow_schema.into_iter().flat_map(Schema::fields) {
        push_leaves(field.data_type(), &mut arrow_types);
    }
    let columns = metadata.schema_descr().columns().iter().enumerate();
    columns.map(|(index, column)| Scalar::of(column, arrow_types.get(index).copied())).collect()
}

fn push_leaves<'a>(data_type: &'a DataType, leaves: &mut Vec<&'a DataType>) {
    match data_type {
        DataType::Struct(fields) => fields.iter().for_each(|field| push_leaves(field.data_type(), leaves)),
        DataType::List(inner)
        | DataType::LargeList(inner)
        | DataType::ListView(inner)
        | DataType::LargeListView(inner)
        | DataType::FixedSizeList(inner, _)
        | DataType::Map(inner, _) => push_leaves(inner.data_type(), leaves),
        DataType::Dictionary(_, values) => push_leaves(values, leaves),
        leaf => leaves.push(leaf),
    }
}

/// Keeps only the annotations of lists and maps. INT96 becomes a byte array, whose encodings are the same.
fn without_logical_types(node: &Type) -> Result<TypePtr, ParquetError> {
    let info = node.get_basic_info();
    let node = match node {
        Type::PrimitiveType { physical_type, type_length, .. } => {
            let (physical_type, length) = match physical_type {
                PhysicalType::INT96 => (PhysicalType::FIXED_LEN_BYTE_ARRAY, INT96_BYTES),
                other => (*other, *type_length),
            };
            let builder = Type::primitive_type_builder(info.name(), physical_type);
            builder.with_length(length).with_repetition(info.repetition()).build()
        }
        Type::GroupType { fields, .. } => {
            let fields = fields.iter().map(|field| without_logical_types(field)).collect::<Result<_, _>>()?;
            let builder = Type::group_type_builder(info.name())
                .with_converted_type(info.converted_type())
                .with_fields(fields);
            if info.has_repetition() { builder.with_repetition(info.repetition()) } else { builder }.build()
        }
    };
    node.map(Arc::new)
}

/// Reads byte arrays as views into their page. Otherwise a long value in a dictionary would be copied for each row.
fn with_views(field: &FieldRef) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::Binary => DataType::BinaryView,
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(with_views).collect()),
        DataType::List(items) => DataType::List(with_views(items)),
        DataType::Map(entries, is_sorted) => DataType::Map(with_views(entries), *is_sorted),
        other => other.clone(),
    };
    Arc::new(Field::clone(field).with_data_type(data_type))
}

fn ensure_readable(metadata: &ParquetMetaData) -> CommandResult<()> {
    for column in metadata.row_groups().iter().flat_map(RowGroupMetaData::columns) {
        if column.file_path().is_some_and(|path| !path.is_empty()) {
            return Err(CommandError::usage("this Parquet file contains only the metadata of other files"));
        }
        let is_supported = match column.compression_codec() {
            CompressionCodec::UNCOMPRESSED | CompressionCodec::ZSTD => true,
            CompressionCodec::LZO => false,
            // The other codecs come with the SQL engine.
            _ => cfg!(feature = "engine"),
        };
        if !is_supported {
            let name = column.column_path().string();
            let codec = column.compression_codec();
            return Err(CommandError::usage(format!(
                "the column {name} is compressed with {codec:?}, which this build cannot read"
            ))
            .hint("write the file with the codec zstd"));
        }
    }
    Ok(())
}

fn batch_rows(group: &RowGroupMetaData) -> usize {
    let column_bytes = group.columns().iter().map(|column| {
        let decoded = column.num_values().unsigned_abs().saturating_mul(VALUE_BYTES);
        decoded.saturating_add(column.uncompressed_size().unsigned_abs())
    });
    let row_bytes = column_bytes.fold(0, u64::saturating_add) / group.num_rows().unsigned_abs().max(1);
    usize::try_from(BATCH_BYTES / row_bytes.max(1)).unwrap_or(usize::MAX).clamp(1, BATCH_ROWS_MAX)
}

fn ensure_rows(found: u64, expected: u64) -> CommandResult<()> {
    if found == expected {
        Ok(())
    } else {
        Err(damaged(format!("it has {found} rows instead of {expected}")))
    }
}

/// Runs a step of the library, which panics on some kinds of damage.
fn decode<T, E: Display>(step: impl FnOnce() -> Result<T, E>) -> CommandResult<T> {
    static QUIET_HOOK: Once = Once::new();
    QUIET_HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_DECODING.get() {
                print(info);
            }
        }));
    });
    IS_DECODING.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(step));
    IS_DECODING.set(false);
    result.map_err(|_| damaged("its data is inconsistent"))?.map_err(|error| {
        let message = error.to_string();
        damaged(message.trim_start_matches("Parquet argument error: ").trim_start_matches("Parquet error: "))
    })
}

fn damaged(reason: impl Display) -> CommandError {
    CommandError::usage(format!("the Parquet file is corrupt or unreadable: {reason}"))
}

fn read_error(error: &io::Error) -> CommandError {
    CommandError::io("reading the file", error)
}
