//! What writers say about a Parquet file beyond the types that Loghold reads. Stored values without their annotation would
//! mean something else: the month 2026-01 of pandas is stored as 672.

use arrow_schema::{DataType, Field, Schema};
use cli::process::exit::{CommandError, CommandResult};
use parquet::basic::{LogicalType, Type as PhysicalType};
use parquet::file::metadata::FileMetaData;
use parquet::schema::types::Type;
use serde::Deserialize;

const ARROW_SCHEMA_KEY: &str = "ARROW:schema";
const PANDAS_KEY: &str = "pandas";

/// The extension types of Arrow whose stored integers or bytes are read as what they mean.
const KNOWN_EXTENSIONS: [&str; 3] = ["arrow.uuid", "arrow.json", "geoarrow.wkb"];

/// An index of pandas with consecutive values, which is in no column.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct RangeIndex {
    pub(super) name: String,
    pub(super) start: i64,
    stop: i64,
    pub(super) step: i64,
}

#[derive(Deserialize)]
struct PandasMetadata {
    index_columns: Vec<serde_json::Value>,
}

/// Fails for a column whose meaning would be lost. `arrow_schema` is `None` if the file's own cannot be read.
pub(super) fn ensure_known(metadata: &FileMetaData, arrow_schema: Option<&Schema>) -> CommandResult<()> {
    let has_unknown_types = arrow_schema.is_none() && value_of(metadata, ARROW_SCHEMA_KEY).is_some();
    for column in metadata.schema().get_fields() {
        if let Some(kind) = unknown_type(column, has_unknown_types) {
            return Err(refusal(column.name(), kind, "cast it to JSON, a decimal or a string"));
        }
    }
    for field in arrow_schema.iter().flat_map(|schema| schema.fields()) {
        match unknown_extension(field) {
            Some(kind @ "pandas.period") => {
                return Err(refusal(
                    field.name(),
                    kind,
                    "convert it with `.dt.to_timestamp()` or `.astype(str)`",
                ));
            }
            Some(kind) => return Err(refusal(field.name(), kind, "cast it to a plain type")),
            None => {}
        }
    }
    Ok(())
}

/// Returns the file's named index, if only its metadata has it.
pub(super) fn range_index(metadata: &FileMetaData, rows: u64) -> CommandResult<Option<RangeIndex>> {
    let pandas =
        value_of(metadata, PANDAS_KEY).and_then(|json| serde_json::from_str::<PandasMetadata>(json).ok());
    let mut indexes = pandas.into_iter().flat_map(|pandas| pandas.index_columns);
    let Some(index) = indexes.find_map(|index| serde_json::from_value::<RangeIndex>(index).ok()) else {
        return Ok(None);
    };
    if metadata.schema().get_fields().iter().any(|column| column.name() == index.name) {
        return Ok(None);
    }
    let span = i128::from(index.stop) - i128::from(index.start);
    let step = i128::from(index.step);
    let length = (span + step - step.signum()).checked_div(step).map(|length| length.max(0));
    if length == Some(rows.into()) {
        return Ok(Some(index));
    }
    Err(CommandError::usage(format!(
        "the index {} of pandas does not match the rows of this file",
        index.name
    ))
    .hint("write the file with `index=True`"))
}

fn value_of<'a>(metadata: &'a FileMetaData, key: &str) -> Option<&'a str> {
    metadata.key_value_metadata()?.iter().find(|pair| pair.key == key)?.value.as_deref()
}

/// Returns the type of a column or of one within it, if it is not supported. With `has_unknown_types`, only the Arrow
/// schema says what its fixed-length bytes are, as for the 128-bit integers of Polars.
fn unknown_type(column: &Type, has_unknown_types: bool) -> Option<&'static str> {
    match (column.get_basic_info().logical_type_ref(), column) {
        (Some(LogicalType::Variant(_)), _) => Some("VARIANT"),
        (Some(LogicalType::_Unknown { .. }), _) => Some("one that is newer than this program"),
        (_, Type::GroupType { fields, .. }) => {
            fields.iter().find_map(|field| unknown_type(field, has_unknown_types))
        }
        (None, Type::PrimitiveType { physical_type: PhysicalType::FIXED_LEN_BYTE_ARRAY, .. })
            if has_unknown_types =>
        {
            Some("one of an Arrow schema that cannot be read, such as Int128")
        }
        _ => None,
    }
}

fn unknown_extension(field: &Field) -> Option<&str> {
    match field.data_type() {
        DataType::Struct(fields) => fields.iter().find_map(|field| unknown_extension(field)),
        DataType::List(inner)
        | DataType::LargeList(inner)
        | DataType::FixedSizeList(inner, _)
        | DataType::Map(inner, _) => unknown_extension(inner),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => None,
        _ => field.extension_type_name().filter(|name| !KNOWN_EXTENSIONS.contains(name)),
    }
}

fn refusal(column: &str, kind: &str, advice: &str) -> CommandError {
    CommandError::usage(format!("the column {column} has a type that tables do not support: {kind}"))
        .hint(format!("before you write the file, {advice}"))
}
