//! Converts an inferred schema to Arrow fields, and defines the system columns.
//!
//! There are two views. Parquet files have *twins*: hidden double columns that shadow long columns, so that widening
//! a long rewrites no file. Query engines see each column only once.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::{DataType, Field, Fields, Schema, SchemaRef, TimeUnit};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

use crate::inference::kind::Kind;
use crate::inference::tree::{Node, Shape};
use crate::values::column::timestamp;

/// The column with the id of each row's record.
pub(crate) const RECORD: &str = "_record";
pub(super) const APPENDED_AT: &str = "_appended_at";
pub(super) const TYPE: &str = "_type";
pub(crate) const KEY: &str = "_key";
pub(super) const HEADERS: &str = "_headers";
pub(super) const SENT_AT: &str = "_sent_at";
pub(crate) const TOMBSTONE: &str = "_tombstone";
pub(super) const PARTITION: &str = "_partition";
pub(super) const REST: &str = "_rest";
pub(super) const EXACT: &str = "_exact";
pub(super) const RAW: &str = "_raw";

// A user's column may already have one of these four names. The system column then gets the fallback name.
const OFFSET: &str = "_offset";
const SCHEMA_ID: &str = "_schema_id";
const KEY_JSON: &str = "_key_json";
const ENCODED: &str = "_encoded";
const FALLBACK_KEY_JSON: &str = "kafka$key_json";
const FALLBACK_ENCODED: &str = "kafka$encoded";
const FALLBACK_OFFSET: &str = "kafka$offset";
const FALLBACK_SCHEMA_ID: &str = "kafka$schema_id";

/// Returns whether a table can have a system column with this name, now or after some later record.
pub(super) fn is_system_name(name: &str) -> bool {
    let in_every_table = [RECORD, APPENDED_AT, REST, EXACT, RAW];
    let optional_names =
        [TYPE, KEY, HEADERS, SENT_AT, TOMBSTONE, PARTITION, OFFSET, SCHEMA_ID, KEY_JSON, ENCODED];
    let fallback_names = [FALLBACK_OFFSET, FALLBACK_SCHEMA_ID, FALLBACK_KEY_JSON, FALLBACK_ENCODED];
    in_every_table
        .iter()
        .chain(&optional_names)
        .chain(&fallback_names)
        .any(|system| system.eq_ignore_ascii_case(name))
}

/// Whether twins are among the columns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    File,
    Table,
}

impl Shape {
    /// Returns the columns of a file. The system columns come first, because rows are sorted by the first column.
    pub(crate) fn file_schema(&self) -> SchemaRef {
        Arc::new(Schema::new([self.system_fields(), self.root.child_fields(View::File)].concat()))
    }

    /// Returns the columns that engines see. The user's columns come first.
    pub(crate) fn table_fields(&self) -> Fields {
        [self.root.child_fields(View::Table), self.system_fields()].concat().into()
    }

    /// Returns the schema version, which increases with each change of the columns.
    pub(crate) fn version(&self) -> u32 {
        self.changes
    }

    /// Returns the highest field id, which may be that of a twin.
    pub(crate) fn last_field_id(&self) -> u32 {
        self.last_id + 1
    }

    /// Returns the system columns that this table has, with their fixed field ids.
    pub(super) fn system_fields(&self) -> Vec<Field> {
        let mut fields = vec![
            numbered(RECORD, DataType::Int64, 1).with_nullable(false),
            numbered(APPENDED_AT, timestamp(TimeUnit::Microsecond), 2),
            numbered(REST, DataType::Utf8, 6),
            numbered(EXACT, DataType::Utf8, 7),
            numbered(RAW, DataType::Binary, 8),
        ];
        fields.extend(self.has_types.then(|| numbered(TYPE, DataType::Int64, 9)));
        if self.has_envelopes {
            fields.extend([
                numbered(KEY, DataType::Utf8, 3),
                numbered(HEADERS, DataType::Utf8, 4),
                numbered(SENT_AT, timestamp(TimeUnit::Microsecond), 5),
                numbered(TOMBSTONE, DataType::Boolean, 10),
            ]);
        }
        if self.partitions.is_some() {
            fields.extend([
                numbered(PARTITION, DataType::Int64, 11),
                numbered(self.offset_name(), DataType::Int64, 12),
            ]);
        }
        fields.extend(self.has_schema_ids.then(|| numbered(self.schema_id_name(), DataType::Int64, 13)));
        fields.extend(self.has_decoded_keys.then(|| numbered(self.key_json_name(), DataType::Utf8, 14)));
        fields.extend(self.has_encoded_values.then(|| numbered(self.encoded_name(), DataType::Binary, 15)));
        fields
    }

    pub(super) fn offset_name(&self) -> &'static str {
        self.unless_taken(OFFSET, FALLBACK_OFFSET)
    }

    pub(super) fn schema_id_name(&self) -> &'static str {
        self.unless_taken(SCHEMA_ID, FALLBACK_SCHEMA_ID)
    }

    pub(crate) fn key_json_name(&self) -> &'static str {
        self.unless_taken(KEY_JSON, FALLBACK_KEY_JSON)
    }

    pub(super) fn encoded_name(&self) -> &'static str {
        self.unless_taken(ENCODED, FALLBACK_ENCODED)
    }

    /// Returns the default names of the optional system columns that this table has, and that are not reserved. Such
    /// a name goes to whichever comes first: the system column, or a user's key.
    pub(super) fn unreserved_names(&self) -> [Option<&'static str>; 4] {
        [
            self.partitions.is_some().then_some(OFFSET),
            self.has_schema_ids.then_some(SCHEMA_ID),
            self.has_decoded_keys.then_some(KEY_JSON),
            self.has_encoded_values.then_some(ENCODED),
        ]
    }

    /// Returns `name`, or `fallback` if a user's column has that name. `fallback` has a dollar sign, which no user's
    /// column name can have.
    fn unless_taken(&self, name: &'static str, fallback: &'static str) -> &'static str {
        if self.root.fields.iter().any(|field| field.name.eq_ignore_ascii_case(name)) {
            fallback
        } else {
            name
        }
    }
}

impl Node {
    /// Returns the fields of a struct in their order, and then their twins.
    pub(super) fn child_fields(&self, view: View) -> Vec<Field> {
        let twins = self.fields.iter().filter(|field| view == View::File && field.items().has_twin);
        let twins = twins.map(|field| field.twin().with_name(format!("_twin_{}", field.id + 1)));
        self.fields.iter().map(|field| field.field(view)).chain(twins).collect()
    }

    fn field(&self, view: View) -> Field {
        let data_type = match (self.kind, self.fields.first()) {
            (Kind::List, Some(items)) => DataType::List(Arc::new(items.field(view))),
            (Kind::Struct | Kind::List, _) => DataType::Struct(self.child_fields(view).into()),
            (Kind::Json | Kind::Text, _) => DataType::Utf8,
            (Kind::Bool, _) => DataType::Boolean,
            (Kind::Long, _) => DataType::Int64,
            (Kind::Double, _) => DataType::Float64,
            (Kind::Decimal(digits, scale), _) => DataType::Decimal128(digits, scale.cast_signed()),
            (Kind::Date, _) => DataType::Date32,
            (Kind::Time, _) => timestamp(TimeUnit::Microsecond),
            (Kind::LocalTime, _) => DataType::Timestamp(TimeUnit::Microsecond, None),
        };
        numbered(&self.name, data_type, self.visible_id())
    }

    /// Returns the field of this column's twin: a double, or a list of doubles.
    fn twin(&self) -> Field {
        let data_type =
            self.fields.first().map_or(DataType::Float64, |items| DataType::List(Arc::new(items.twin())));
        numbered(&self.name, data_type, self.id + 1)
    }
}

/// Returns a nullable field with a Parquet field id.
fn numbered(name: &str, data_type: DataType, id: u32) -> Field {
    let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
    Field::new(name, data_type, true).with_metadata(id)
}

/// Returns the field id of a column.
pub(crate) fn id_of(field: &Field) -> Option<u32> {
    field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.parse().ok()
}
