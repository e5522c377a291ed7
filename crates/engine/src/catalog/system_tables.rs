//! `SystemTable`: the declaration of a table in `pg_catalog` or `information_schema`.

use std::sync::LazyLock;

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use engine_rows::postgres::PgType;

use crate::catalog::{INFORMATION_SCHEMA, PG_CATALOG};

static TABLES: LazyLock<Vec<SystemTable>> =
    LazyLock::new(|| parse(include_str!("system_tables.txt")).expect("the declarations are valid"));

#[derive(Debug)]
pub(crate) struct SystemTable {
    pub(super) schema: &'static str,
    pub(super) name: &'static str,
    pub(super) oid: u32,
    pub(super) source: Source,
    pub(super) columns: Vec<SystemColumn>,
}

/// What a table has a row for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    None,
    One,
    Schemas,
    /// Each table and each view.
    Tables,
    BaseTables,
    Views,
    Columns,
    Types,
    /// Each function that `pg_type.typreceive` names.
    ReceiveFunctions,
    Settings,
    TimeZones,
}

#[derive(Debug)]
pub(super) struct SystemColumn {
    pub(super) name: &'static str,
    pub(super) pg_type: PgType,
    pub(super) value: ColumnValue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnValue {
    Null,
    Constant(&'static str),
    Attribute(&'static str),
}

impl SystemTable {
    pub(super) fn all() -> &'static [SystemTable] {
        &TABLES
    }

    /// Finds `SCHEMA.NAME`, or a bare name in `pg_catalog`.
    pub(crate) fn find(qualified_name: &str) -> Option<&'static SystemTable> {
        let lowercase = qualified_name.to_ascii_lowercase();
        let (schema, name) = lowercase.split_once('.').unwrap_or((PG_CATALOG, &lowercase));
        // Other queries need not wait for the declarations to be parsed.
        if schema != INFORMATION_SCHEMA && !name.starts_with("pg_") {
            return None;
        }
        TABLES.iter().find(|table| table.schema == schema && table.name == name)
    }

    pub(crate) fn is_in_information_schema(&self) -> bool {
        self.schema == INFORMATION_SCHEMA
    }

    pub(crate) fn is_always_empty(&self) -> bool {
        self.source == Source::None
    }

    pub(crate) fn has_only_receive_functions(&self) -> bool {
        self.source == Source::ReceiveFunctions
    }

    pub(crate) fn is_always_null(&self, column: &str) -> bool {
        self.column(column).is_some_and(|column| column.value == ColumnValue::Null)
    }

    /// Returns the text that a column has in every row.
    pub(crate) fn constant_text(&self, column: &str) -> Option<&'static str> {
        let column = self.column(column).filter(|column| arrow_type(column.pg_type) == DataType::Utf8)?;
        if let ColumnValue::Constant(text) = column.value { Some(text) } else { None }
    }

    pub(crate) fn column_type(&self, column: &str) -> Option<PgType> {
        self.column(column).map(|column| column.pg_type)
    }

    pub(super) fn column(&self, name: &str) -> Option<&SystemColumn> {
        self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        self.columns.iter().map(|column| declared_field(column.name, column.pg_type)).collect()
    }
}

/// Returns a field that a client sees with this type.
pub(super) fn declared_field(name: &str, pg_type: PgType) -> Field {
    let field = Field::new(name, arrow_type(pg_type), true);
    if PgType::of(&field) == pg_type { field } else { pg_type.declare(field) }
}

fn arrow_type(pg_type: PgType) -> DataType {
    match pg_type {
        PgType::Bool => DataType::Boolean,
        PgType::Int2 => DataType::Int16,
        PgType::Int4 => DataType::Int32,
        PgType::Int8 | PgType::Oid => DataType::Int64,
        PgType::Float4 => DataType::Float32,
        PgType::Bytea => DataType::Binary,
        PgType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        PgType::Int2Vector => DataType::new_list(DataType::Int16, true),
        PgType::OidVector => DataType::new_list(DataType::Int64, true),
        PgType::Array(element) => DataType::new_list(arrow_type(*element), true),
        _ => DataType::Utf8,
    }
}

fn parse(text: &'static str) -> Option<Vec<SystemTable>> {
    let mut tables = Vec::<SystemTable>::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        if line.starts_with(' ') {
            for word in words {
                tables.last_mut()?.columns.push(parse_column(word)?);
            }
            continue;
        }
        let (schema, name) = words.next()?.split_once('.')?;
        let oid = words.next()?.parse().ok()?;
        let source = match words.next()? {
            "none" => Source::None,
            "one" => Source::One,
            "schemas" => Source::Schemas,
            "tables" => Source::Tables,
            "base_tables" => Source::BaseTables,
            "views" => Source::Views,
            "columns" => Source::Columns,
            "types" => Source::Types,
            "receive_functions" => Source::ReceiveFunctions,
            "settings" => Source::Settings,
            "time_zones" => Source::TimeZones,
            _ => return None,
        };
        tables.push(SystemTable { schema, name, oid, source, columns: Vec::new() });
    }
    Some(tables)
}

fn parse_column(word: &'static str) -> Option<SystemColumn> {
    let (name, rest) = word.split_once(':')?;
    let (type_name, value) = match (rest.split_once("=$"), rest.split_once('=')) {
        (Some((type_name, attribute)), _) => (type_name, ColumnValue::Attribute(attribute)),
        (None, Some((type_name, text))) => (type_name, ColumnValue::Constant(text)),
        (None, None) => (rest, ColumnValue::Null),
    };
    Some(SystemColumn { name, pg_type: PgType::from_name(type_name)?, value })
}
