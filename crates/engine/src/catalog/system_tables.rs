//! `SystemTable`: the declaration of a table in `pg_catalog` or `information_schema`.

use std::collections::HashMap;
use std::sync::LazyLock;

use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use engine_rows::postgres::PgType;

use crate::catalog::{INFORMATION_SCHEMA, PG_CATALOG};

static TABLES: LazyLock<Vec<SystemTable>> = LazyLock::new(|| {
    let mut tables =
        parse_declarations(include_str!("declarations.txt")).expect("the declarations are valid");
    add_contents(&mut tables, include_str!("contents.txt")).expect("the contents fit the declarations");
    tables
});

/// The columns that every table has, and that `*` leaves out. A view has none.
const HIDDEN_COLUMNS: usize = 3;

#[derive(Debug)]
pub(crate) struct SystemTable {
    pub(super) schema: &'static str,
    pub(super) name: &'static str,
    pub(super) oid: u32,
    pub(super) is_view: bool,
    pub(super) source: Source,
    /// The hidden ones are last.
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
    /// The base tables that are not system tables.
    UserTables,
    Views,
    Columns,
    Types,
    /// Each function that `pg_type.typreceive` names.
    ReceiveFunctions,
    Settings,
    TimeZones,
    Cursors,
}

impl Source {
    /// Returns whether each row belongs to a table.
    pub(super) fn has_tables(self) -> bool {
        matches!(
            self,
            Source::Tables | Source::BaseTables | Source::UserTables | Source::Views | Source::Columns
        )
    }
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

    pub(super) fn hidden_columns(&self) -> usize {
        if self.is_view { 0 } else { HIDDEN_COLUMNS }
    }

    /// Returns all columns, with the hidden ones.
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
        PgType::Float8 => DataType::Float64,
        PgType::Numeric => DataType::Decimal128(38, 0),
        PgType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
        PgType::Bytea => DataType::Binary,
        PgType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        PgType::Int2Vector => DataType::new_list(DataType::Int16, true),
        PgType::OidVector => DataType::new_list(DataType::Int64, true),
        PgType::Array(element) => DataType::new_list(arrow_type(*element), true),
        _ => DataType::Utf8,
    }
}

/// Splits a file into entries. Each is the words of a line, and of the indented lines after it.
fn entries(text: &'static str) -> Vec<Vec<&'static str>> {
    let mut entries = Vec::<Vec<&str>>::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match entries.last_mut() {
            Some(words) if line.starts_with(' ') => words.extend(line.split_whitespace()),
            _ => entries.push(line.split_whitespace().collect()),
        }
    }
    entries
}

fn parse_declarations(text: &'static str) -> Option<Vec<SystemTable>> {
    let types: HashMap<&str, PgType> = PgType::all().map(|pg_type| (pg_type.name(), pg_type)).collect();
    let mut tables = Vec::new();
    for words in entries(text) {
        let ([qualified_name, oid, kind], declared) = words.split_first_chunk()?;
        let (schema, name) = qualified_name.split_once('.')?;

        let mut columns = Vec::new();
        for column in declared {
            let (name, type_name) = column.split_once(':')?;
            columns.push(SystemColumn { name, pg_type: *types.get(type_name)?, value: ColumnValue::Null });
        }

        let is_view = *kind == "v";
        if !is_view {
            let hidden: [_; HIDDEN_COLUMNS] = [
                ("tableoid", ColumnValue::Constant(oid)),
                ("xmin", ColumnValue::Attribute("transaction")),
                ("xmax", ColumnValue::Constant("0")),
            ];
            columns.extend(hidden.map(|(name, value)| SystemColumn { name, pg_type: PgType::Oid, value }));
        }

        tables.push(SystemTable {
            schema,
            name,
            oid: oid.parse().ok()?,
            is_view,
            source: Source::None,
            columns,
        });
    }
    Some(tables)
}

fn add_contents(tables: &mut [SystemTable], text: &'static str) -> Option<()> {
    for words in entries(text) {
        let ([qualified_name, source], values) = words.split_first_chunk()?;
        let table =
            tables.iter_mut().find(|it| qualified_name.split_once('.') == Some((it.schema, it.name)))?;
        table.source = match *source {
            "one" => Source::One,
            "schemas" => Source::Schemas,
            "tables" => Source::Tables,
            "base_tables" => Source::BaseTables,
            "user_tables" => Source::UserTables,
            "views" => Source::Views,
            "columns" => Source::Columns,
            "types" => Source::Types,
            "receive_functions" => Source::ReceiveFunctions,
            "settings" => Source::Settings,
            "time_zones" => Source::TimeZones,
            "cursors" => Source::Cursors,
            _ => return None,
        };
        for assignment in values {
            let (name, value) = assignment.split_once('=')?;
            let column = table.columns.iter_mut().find(|column| column.name == name)?;
            column.value =
                value.strip_prefix('$').map_or(ColumnValue::Constant(value), ColumnValue::Attribute);
        }
    }
    Some(())
}
