//! `Row`: the object that a row of a system table describes, and its attributes as text.

use datafusion::arrow::datatypes::{DataType, Field};
use engine_rows::postgres::time::Zone;
use engine_rows::postgres::{PgType, type_modifier};
use engine_rows::sql_type_name;

use crate::catalog::objects::{function_oid, io_function, listed_types};
use crate::catalog::system_tables::Source;
use crate::catalog::{Catalog, Schema, Table};

/// The row of a column also has the column's type, table and schema.
#[derive(Clone, Copy)]
pub(super) struct Row<'c> {
    catalog: &'c Catalog,
    schema: Option<&'c Schema>,
    pub(super) table: Option<&'c Table>,
    /// The column's number, from 1, and its field.
    column: Option<(usize, &'c Field)>,
    pg_type: Option<PgType>,
    setting: Option<&'c (String, String)>,
    time_zone: Option<&'static str>,
}

pub(super) type Attribute = fn(&Row<'_>) -> Option<String>;

impl<'c> Row<'c> {
    /// Returns the rows of a source. For columns, it returns those of their tables.
    pub(super) fn all(catalog: &'c Catalog, source: Source) -> Vec<Row<'c>> {
        let row = Row {
            catalog,
            schema: None,
            table: None,
            column: None,
            pg_type: None,
            setting: None,
            time_zone: None,
        };
        let tables = catalog.tables.iter().map(|it| Row { schema: Some(&it.schema), table: Some(it), ..row });
        match source {
            Source::None => Vec::new(),
            Source::One => vec![row],
            Source::Schemas => catalog.schemas.iter().map(|it| Row { schema: Some(it), ..row }).collect(),
            Source::Tables | Source::Columns => tables.collect(),
            Source::BaseTables => tables.filter(|it| it.view_sql().is_none()).collect(),
            Source::Views => tables.filter(|it| it.view_sql().is_some()).collect(),
            Source::Types => listed_types().map(|it| Row { pg_type: Some(it), ..row }).collect(),
            // All arrays have the same function.
            Source::ReceiveFunctions => listed_types()
                .filter(|it| it.element().is_none_or(|element| element == PgType::Text))
                .map(|it| Row { pg_type: Some(it), ..row })
                .collect(),
            Source::TimeZones => Zone::names().map(|it| Row { time_zone: Some(it), ..row }).collect(),
            Source::Settings => {
                catalog.session.settings.iter().map(|it| Row { setting: Some(it), ..row }).collect()
            }
        }
    }

    /// Returns a row for each column of this row's table.
    pub(super) fn columns(self, fields: &'c [Field]) -> impl Iterator<Item = Row<'c>> {
        let row = move |(number, field)| Row {
            column: Some((number, field)),
            pg_type: Some(PgType::of(field)),
            ..self
        };
        (1..).zip(fields).map(row)
    }

    fn view_sql(&self) -> Option<&'c str> {
        self.table?.view_sql()
    }

    /// Returns the type in `information_schema`: over HTTP as `DESCRIBE` names it.
    fn column_type(&self) -> Option<String> {
        Some(match self.pg_type? {
            _ if self.catalog.is_http => sql_type_name(self.column?.1.data_type()),
            PgType::Array(_) | PgType::Int2Vector | PgType::OidVector => "ARRAY".to_owned(),
            scalar => scalar.sql_name(),
        })
    }

    /// Returns the precision of a numeric column, the radix of that precision, and its scale.
    fn precision(&self) -> Option<(u8, u8, Option<i8>)> {
        Some(match (self.pg_type?, self.column?.1.data_type()) {
            (PgType::Int2, _) => (16, 2, Some(0)),
            (PgType::Int4, _) => (32, 2, Some(0)),
            (PgType::Int8, _) => (64, 2, Some(0)),
            (PgType::Float4, _) => (24, 2, None),
            (PgType::Float8, _) => (53, 2, None),
            (_, DataType::Decimal128(precision, scale)) => (*precision, 10, Some(*scale)),
            _ => return None,
        })
    }
}

/// Returns whether an attribute is known before a table's columns are.
pub(super) fn is_table_attribute(name: &str) -> bool {
    !name.starts_with("column") && !name.starts_with("type")
}

/// Returns the function that computes `$name` of `system_tables.txt`.
pub(super) fn attribute(name: &str) -> Option<Attribute> {
    let attribute: Attribute = match name {
        "user" => |row| Some(row.catalog.session.user.clone()),
        "database" => |row| Some(row.catalog.session.database.clone()),
        "setting" => |row| Some(row.setting?.0.clone()),
        "setting_value" => |row| Some(row.setting?.1.clone()),
        "time_zone" => |row| Some(row.time_zone?.to_owned()),
        "schema" => |row| Some(row.schema?.name.clone()),
        "schema_oid" => |row| Some(row.schema?.oid.to_string()),
        "table" => |row| Some(row.table?.name.clone()),
        "table_oid" => |row| Some(row.table?.oid.to_string()),
        "table_type" => |row| Some(row.view_sql().map_or("BASE TABLE", |_| "VIEW").to_owned()),
        "table_kind" => |row| Some(row.view_sql().map_or("r", |_| "v").to_owned()),
        "view_sql" => |row| row.view_sql().map(str::to_owned),
        "column" => |row| Some(row.column?.1.name().clone()),
        "column_number" => |row| Some(row.column?.0.to_string()),
        "column_modifier" => |row| Some(type_modifier(row.column?.1).to_string()),
        "column_type" => |row| row.column_type(),
        "column_precision" => |row| Some(row.precision()?.0.to_string()),
        "column_radix" => |row| Some(row.precision()?.1.to_string()),
        "column_scale" => |row| Some(row.precision()?.2?.to_string()),
        "type" => |row| Some(row.pg_type?.name().to_owned()),
        "type_oid" => |row| Some(row.pg_type?.oid().to_string()),
        "type_length" => |row| Some(row.pg_type?.length().to_string()),
        "type_by_value" => |row| Some((1..=8).contains(&row.pg_type?.length()).to_string()),
        "type_element" => |row| Some(row.pg_type?.element().map_or(0, PgType::oid).to_string()),
        "type_array" => |row| {
            let array = row.pg_type?.array().filter(|array| Some(*array) != row.pg_type);
            Some(array.map_or(0, PgType::oid).to_string())
        },
        "type_input" => |row| Some(io_function(row.pg_type?, "in")),
        "type_output" => |row| Some(io_function(row.pg_type?, "out")),
        "type_receive" => |row| Some(io_function(row.pg_type?, "recv")),
        "type_receive_oid" => |row| Some(function_oid(&io_function(row.pg_type?, "recv")).to_string()),
        "type_send" => |row| Some(io_function(row.pg_type?, "send")),
        "type_category" => |row| Some(category(row.pg_type?).to_string()),
        "type_alignment" => |row| Some(alignment(row.pg_type?).to_string()),
        "type_storage" => |row| Some(storage(row.pg_type?).to_string()),
        "type_time_precision" => |row| match row.pg_type? {
            PgType::Date => Some("0".to_owned()),
            PgType::Timestamp | PgType::Timestamptz => Some("6".to_owned()),
            _ => None,
        },
        _ => return None,
    };
    Some(attribute)
}

fn category(pg_type: PgType) -> char {
    match pg_type {
        PgType::Array(_) | PgType::Int2Vector | PgType::OidVector => 'A',
        PgType::Bool => 'B',
        PgType::Date | PgType::Time | PgType::Timestamp | PgType::Timestamptz => 'D',
        PgType::Name | PgType::Text | PgType::Bpchar | PgType::Varchar => 'S',
        PgType::Interval => 'T',
        PgType::Bytea | PgType::Json | PgType::Jsonb | PgType::Uuid => 'U',
        PgType::Char => 'Z',
        _ => 'N',
    }
}

fn alignment(pg_type: PgType) -> char {
    match pg_type {
        PgType::Array(element) if alignment(*element) == 'd' => 'd',
        PgType::Bool | PgType::Char | PgType::Name | PgType::Uuid => 'c',
        PgType::Int2 => 's',
        _ if pg_type.length() >= 8 => 'd',
        _ => 'i',
    }
}

fn storage(pg_type: PgType) -> char {
    match pg_type {
        PgType::Numeric => 'm',
        PgType::Int2Vector | PgType::OidVector => 'p',
        _ if pg_type.length() < 0 => 'x',
        _ => 'p',
    }
}
