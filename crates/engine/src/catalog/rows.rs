//! `Row`: the object that a row of a system table describes, and its attributes as text.

use datafusion::arrow::datatypes::{DataType, Field};
use engine_rows::postgres::time::Zone;
use engine_rows::postgres::{PgType, type_modifier};
use engine_rows::sql_type_name;
use query_wire::PostgresCursor;
use query_wire::settings::{Definition, value_of};

use crate::catalog::objects::{function_oid, io_function, listed_types};
use crate::catalog::system_tables::Source;
use crate::catalog::{Catalog, Origin, Schema, Table};

/// The row of a column also has the column's type, table and schema.
#[derive(Clone, Copy)]
pub(super) struct Row<'c> {
    catalog: &'c Catalog,
    schema: Option<&'c Schema>,
    pub(super) table: Option<&'c Table>,
    /// The column's number, from 1, and its field.
    column: Option<(usize, &'c Field)>,
    pg_type: Option<PgType>,
    setting: Option<&'c str>,
    cursor: Option<&'c PostgresCursor>,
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
            cursor: None,
            time_zone: None,
        };
        let tables = catalog.tables.iter().map(|it| Row { schema: Some(&it.schema), table: Some(it), ..row });

        match source {
            Source::None => Vec::new(),
            Source::One => vec![row],
            Source::Schemas => catalog.schemas.iter().map(|it| Row { schema: Some(it), ..row }).collect(),
            Source::Tables | Source::Columns => tables.collect(),
            Source::BaseTables => tables.filter(|it| !it.is_view()).collect(),
            Source::UserTables => tables
                .filter(|it| it.table.is_some_and(|table| matches!(table.origin, Origin::Server(_))))
                .collect(),
            Source::Views => tables.filter(Row::is_view).collect(),
            Source::Types => listed_types().map(|it| Row { pg_type: Some(it), ..row }).collect(),
            // All arrays have the same function.
            Source::ReceiveFunctions => listed_types()
                .filter(|it| it.element().is_none_or(|element| element == PgType::Text))
                .map(|it| Row { pg_type: Some(it), ..row })
                .collect(),
            Source::TimeZones => Zone::names().map(|it| Row { time_zone: Some(it), ..row }).collect(),
            Source::Settings => {
                let changed = catalog.session.settings.iter().map(|(name, _)| name.as_str());
                let custom = changed.filter(|name| Definition::find(name).is_none());
                let names = Definition::all().iter().map(|definition| definition.name).chain(custom);
                names.map(|it| Row { setting: Some(it), ..row }).collect()
            }
            Source::Cursors => {
                catalog.session.cursors.iter().map(|it| Row { cursor: Some(it), ..row }).collect()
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

    fn is_view(&self) -> bool {
        self.table.is_some_and(Table::is_view)
    }

    /// Returns a part of the setting's definition, unless that is empty.
    fn of_setting(&self, part: fn(&Definition) -> &str) -> Option<String> {
        Some(part(Definition::find(self.setting?)?)).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// Returns a value of the setting as `pg_settings` has it: a number is in the setting's own unit.
    fn without_unit(&self, value: &str) -> String {
        let number = self.setting.and_then(Definition::find).and_then(|definition| definition.number(value));
        number.map_or_else(|| value.to_owned(), |number| number.to_string())
    }

    /// Returns the time zone, and the current instant in microseconds.
    fn zone_now(&self) -> Option<(Zone, i64)> {
        Some((Zone::of_session(self.time_zone?).ok()?, self.catalog.now.timestamp_micros()))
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

/// Returns whether an attribute tells a client the type of a column.
pub(super) fn is_type_attribute(name: &str) -> bool {
    matches!(name, "type" | "type_oid" | "column_type")
}

/// Returns the function that computes `$name` of `contents.txt`.
pub(super) fn attribute(name: &str) -> Option<Attribute> {
    let attribute: Attribute = match name {
        "user" => |row| Some(row.catalog.session.user.clone()),
        "database" => |row| Some(row.catalog.session.database.clone()),
        "process_id" => |row| Some(row.catalog.session.process_id.to_string()),
        "application" => |row| value_of(&row.catalog.session, "application_name").map(str::to_owned),
        "transaction" => |row| Some(row.catalog.transaction_id().to_string()),
        "cursor" => |row| Some(row.cursor?.name.clone()),
        "cursor_is_holdable" => |row| Some(row.cursor?.is_holdable.to_string()),
        "cursor_is_binary" => |row| Some(row.cursor?.is_binary.to_string()),
        "setting" => |row| Some(row.setting?.to_owned()),
        "setting_value" => |row| Some(row.without_unit(value_of(&row.catalog.session, row.setting?)?)),
        "setting_default" => |row| Some(row.without_unit(&Definition::find(row.setting?)?.default)),
        "setting_unit" => |row| row.of_setting(|it| it.unit),
        "setting_context" => |row| row.of_setting(|it| it.context),
        "setting_kind" => |row| row.of_setting(|it| it.kind),
        "setting_minimum" => |row| row.of_setting(|it| it.minimum),
        "setting_maximum" => |row| row.of_setting(|it| it.maximum),
        "setting_choices" => |row| row.of_setting(|it| it.choices),
        "time_zone" => |row| Some(row.time_zone?.to_owned()),
        "time_zone_abbreviation" => |row| row.zone_now().map(|(zone, now)| zone.abbreviation_at(now)),
        "time_zone_offset" => {
            |row| row.zone_now().map(|(zone, now)| format!("{} seconds", zone.offset_at(now)))
        }
        "time_zone_is_dst" => |row| row.zone_now().map(|(zone, now)| zone.is_dst_at(now).to_string()),
        "schema" => |row| Some(row.schema?.name.clone()),
        "schema_oid" => |row| Some(row.schema?.oid.to_string()),
        "table" => |row| Some(row.table?.name.clone()),
        "table_oid" => |row| Some(row.table?.oid.to_string()),
        "table_type" => |row| Some(if row.is_view() { "VIEW" } else { "BASE TABLE" }.to_owned()),
        "table_kind" => |row| Some(if row.is_view() { "v" } else { "r" }.to_owned()),
        "view_sql" => |row| row.table?.view_sql().map(str::to_owned),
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
