//! `PgType`: the `PostgreSQL` type under which a client sees an Arrow column.

use datafusion::arrow::datatypes::{DataType, Field};

use crate::postgres::JsonKind;
use crate::types::is_string;

/// The key in a field's metadata that declares another type than the default one. Its value is a [`PgType::name`].
pub const TYPE_KEY: &str = "postgres.type";

/// The name of the element field of a stored list. `DataFusion` names that of a computed list `item`.
const STORED_ELEMENT: &str = "element";

/// A built-in type of `PostgreSQL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant has its name in `pg_type`")]
pub enum PgType {
    Bool,
    Bytea,
    /// The one-byte `"char"` of the catalog. SQL's `char(n)` is `Bpchar`.
    Char,
    Name,
    Int8,
    Int2,
    Int2Vector,
    Int4,
    Regproc,
    Text,
    Oid,
    OidVector,
    Json,
    Float4,
    Float8,
    Unknown,
    Bpchar,
    Varchar,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Numeric,
    Regprocedure,
    Regclass,
    Regtype,
    Void,
    Uuid,
    Jsonb,
    Regnamespace,
    Regrole,
    /// An array with one dimension.
    Array(&'static PgType),
}

/// The row of `pg_type` for a scalar type.
struct Entry {
    scalar: PgType,
    oid: u32,
    /// 0 if the type has no array type.
    array_oid: u32,
    /// The name of the array type, which is that of the scalar type after an underscore.
    array_name: &'static str,
    sql_name: &'static str,
    length: i16,
}

const fn entry(
    scalar: PgType,
    oid: u32,
    array_oid: u32,
    array_name: &'static str,
    sql_name: &'static str,
    length: i16,
) -> Entry {
    Entry { scalar, oid, array_oid, array_name, sql_name, length }
}

static ENTRIES: [Entry; 32] = [
    entry(PgType::Bool, 16, 1000, "_bool", "boolean", 1),
    entry(PgType::Bytea, 17, 1001, "_bytea", "bytea", -1),
    entry(PgType::Char, 18, 1002, "_char", "\"char\"", 1),
    entry(PgType::Name, 19, 1003, "_name", "name", 64),
    entry(PgType::Int8, 20, 1016, "_int8", "bigint", 8),
    entry(PgType::Int2, 21, 1005, "_int2", "smallint", 2),
    entry(PgType::Int2Vector, 22, 1006, "_int2vector", "int2vector", -1),
    entry(PgType::Int4, 23, 1007, "_int4", "integer", 4),
    entry(PgType::Regproc, 24, 1008, "_regproc", "regproc", 4),
    entry(PgType::Text, 25, 1009, "_text", "text", -1),
    entry(PgType::Oid, 26, 1028, "_oid", "oid", 4),
    entry(PgType::OidVector, 30, 1013, "_oidvector", "oidvector", -1),
    entry(PgType::Json, 114, 199, "_json", "json", -1),
    entry(PgType::Float4, 700, 1021, "_float4", "real", 4),
    entry(PgType::Float8, 701, 1022, "_float8", "double precision", 8),
    entry(PgType::Unknown, 705, 0, "_unknown", "unknown", -2),
    entry(PgType::Bpchar, 1042, 1014, "_bpchar", "character", -1),
    entry(PgType::Varchar, 1043, 1015, "_varchar", "character varying", -1),
    entry(PgType::Date, 1082, 1182, "_date", "date", 4),
    entry(PgType::Time, 1083, 1183, "_time", "time without time zone", 8),
    entry(PgType::Timestamp, 1114, 1115, "_timestamp", "timestamp without time zone", 8),
    entry(PgType::Timestamptz, 1184, 1185, "_timestamptz", "timestamp with time zone", 8),
    entry(PgType::Interval, 1186, 1187, "_interval", "interval", 16),
    entry(PgType::Numeric, 1700, 1231, "_numeric", "numeric", -1),
    entry(PgType::Regprocedure, 2202, 2207, "_regprocedure", "regprocedure", 4),
    entry(PgType::Regclass, 2205, 2210, "_regclass", "regclass", 4),
    entry(PgType::Regtype, 2206, 2211, "_regtype", "regtype", 4),
    entry(PgType::Void, 2278, 0, "_void", "void", 4),
    entry(PgType::Uuid, 2950, 2951, "_uuid", "uuid", 16),
    entry(PgType::Jsonb, 3802, 3807, "_jsonb", "jsonb", -1),
    entry(PgType::Regnamespace, 4089, 4090, "_regnamespace", "regnamespace", 4),
    entry(PgType::Regrole, 4096, 4097, "_regrole", "regrole", 4),
];

/// The spellings in SQL that are neither a type's name nor the one that `format_type` prints.
const ALIASES: [(&str, PgType); 6] = [
    ("int", PgType::Int4),
    ("float", PgType::Float8),
    ("double", PgType::Float8),
    ("decimal", PgType::Numeric),
    ("dec", PgType::Numeric),
    ("char", PgType::Bpchar),
];

impl PgType {
    /// Returns the scalar types, and then the array types.
    pub fn all() -> impl Iterator<Item = PgType> {
        let scalars = ENTRIES.iter().map(|entry| entry.scalar);
        scalars.clone().chain(scalars.filter_map(PgType::array))
    }

    /// Returns the type with this OID.
    pub fn from_oid(oid: u32) -> Option<PgType> {
        PgType::all().find(|candidate| candidate.oid() == oid)
    }

    /// Returns the type with this name in `pg_type`, such as `int8` or `_text`.
    pub fn from_name(name: &str) -> Option<PgType> {
        PgType::all().find(|candidate| candidate.name() == name)
    }

    /// Returns the type that a cast names, such as `BIGINT`, `pg_catalog.int8`, `varchar(3)` or `text[]`.
    pub fn from_sql_name(name: &str) -> Option<PgType> {
        if let Some(element) = name.strip_suffix("[]") {
            return PgType::from_sql_name(element)?.array();
        }
        let name = match (name.split_once('('), name.split_once(')')) {
            (Some((before, _)), Some((_, after))) => format!("{}{after}", before.trim_end()).to_lowercase(),
            _ => name.to_lowercase(),
        };
        let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        let names = ENTRIES.iter().map(|entry| (entry.sql_name, entry.scalar));
        match names.chain(ALIASES).find(|(spelling, _)| *spelling == name) {
            Some((_, found)) => Some(found),
            None => PgType::from_name(name.trim_matches('"')),
        }
    }

    /// Returns the type of a column. A declared type counts only if it fits the Arrow type, because some plans keep a
    /// field's metadata although they change its type.
    pub fn of(field: &Field) -> PgType {
        declared_type(field).unwrap_or_else(|| PgType::default_for(field.data_type()))
    }

    /// Returns the type of a column that declares none. A stored list is `jsonb`, like the record that it is part of. A
    /// list of scalars that a query computes is an array.
    pub fn default_for(data_type: &DataType) -> PgType {
        match data_type {
            DataType::Boolean => PgType::Bool,
            DataType::Int8 | DataType::Int16 | DataType::UInt8 => PgType::Int2,
            DataType::Int32 | DataType::UInt16 => PgType::Int4,
            // `DataFusion` returns ranks and lengths as unsigned integers.
            DataType::Int64 | DataType::UInt64 => PgType::Int8,
            DataType::UInt32 => PgType::Oid,
            DataType::Float16 | DataType::Float32 => PgType::Float4,
            DataType::Float64 => PgType::Float8,
            DataType::FixedSizeBinary(16) => PgType::Uuid,
            DataType::Binary
            | DataType::LargeBinary
            | DataType::BinaryView
            | DataType::FixedSizeBinary(_) => PgType::Bytea,
            DataType::Date32 | DataType::Date64 => PgType::Date,
            DataType::Time32(_) | DataType::Time64(_) => PgType::Time,
            DataType::Timestamp(_, None) => PgType::Timestamp,
            DataType::Timestamp(_, Some(_)) => PgType::Timestamptz,
            DataType::Interval(_) | DataType::Duration(_) => PgType::Interval,
            DataType::Dictionary(_, values) => PgType::default_for(values),
            DataType::RunEndEncoded(_, values) => PgType::default_for(values.data_type()),
            _ if data_type.is_decimal() => PgType::Numeric,
            _ if JsonKind::of(data_type) == Some(JsonKind::Json) => PgType::Json,
            _ if let Some(element) = element_field(data_type)
                && element.name() != STORED_ELEMENT
                && is_scalar(element.data_type()) =>
            {
                PgType::of(element).array().unwrap_or(PgType::Jsonb)
            }
            _ if data_type.is_nested() => PgType::Jsonb,
            _ => PgType::Text,
        }
    }

    /// Returns the field with this type declared in its metadata.
    pub fn declare(self, mut field: Field) -> Field {
        field.metadata_mut().insert(TYPE_KEY.to_owned(), self.name().to_owned());
        field
    }

    /// Returns its OID.
    pub fn oid(self) -> u32 {
        if self.element().is_some() { self.entry().array_oid } else { self.entry().oid }
    }

    /// Returns its name in `pg_type`, such as `int8` or `_int8`.
    pub fn name(self) -> &'static str {
        let array_name = self.entry().array_name;
        if self.element().is_some() { array_name } else { array_name.trim_start_matches('_') }
    }

    /// Returns its name as `format_type` prints it, such as `bigint` or `bigint[]`.
    pub fn sql_name(self) -> String {
        format!("{}{}", self.entry().sql_name, if self.element().is_some() { "[]" } else { "" })
    }

    /// Returns the size of a value in bytes, or a negative number if that varies.
    pub fn length(self) -> i16 {
        if self.element().is_some() { -1 } else { self.entry().length }
    }

    /// Returns the type of an array of this type. That of an array is the array's own.
    pub fn array(self) -> Option<PgType> {
        let entry = self.entry();
        (entry.array_oid != 0).then_some(PgType::Array(&entry.scalar))
    }

    /// Returns the type of the elements, if this is an array.
    pub fn element(self) -> Option<PgType> {
        if let PgType::Array(element) = self { Some(*element) } else { None }
    }

    /// Returns whether a value of this type is an OID that is printed as a name.
    pub fn is_object_name(self) -> bool {
        use PgType::{Regclass, Regnamespace, Regproc, Regprocedure, Regrole, Regtype};
        matches!(self, Regclass | Regnamespace | Regproc | Regprocedure | Regrole | Regtype)
    }

    /// Returns whether the values of an Arrow type can be sent as this type.
    pub fn fits(self, data_type: &DataType) -> bool {
        let elements_fit = |element: PgType| {
            element_field(data_type)
                .is_some_and(|field| is_scalar(field.data_type()) && element.fits(field.data_type()))
        };
        match self {
            _ if data_type.is_null() || self == PgType::default_for(data_type) => true,
            _ if let DataType::Dictionary(_, values) = data_type => self.fits(values),
            _ if self.is_object_name() => is_string(data_type) || data_type.is_integer(),
            PgType::Varchar | PgType::Bpchar | PgType::Name | PgType::Char => is_string(data_type),
            PgType::Json | PgType::Jsonb => is_string(data_type) || data_type.is_nested(),
            PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Oid => data_type.is_integer(),
            PgType::Numeric => data_type.is_numeric(),
            PgType::Int2Vector => elements_fit(PgType::Int2),
            PgType::OidVector => elements_fit(PgType::Oid),
            PgType::Array(element) => elements_fit(*element),
            _ => false,
        }
    }

    /// Returns the entry of this type, or of its elements.
    fn entry(self) -> &'static Entry {
        match self {
            PgType::Array(element) => element.entry(),
            _ => ENTRIES.iter().find(|entry| entry.scalar == self).expect("each scalar type has an entry"),
        }
    }
}

/// Returns a column's type modifier. Only a decimal with a fixed scale has one.
pub fn type_modifier(field: &Field) -> i32 {
    match field.data_type() {
        DataType::Decimal128(precision, scale @ 0..) => (i32::from(*precision) << 16) + i32::from(*scale) + 4,
        _ => -1,
    }
}

fn is_scalar(data_type: &DataType) -> bool {
    !data_type.is_nested() || JsonKind::of(data_type).is_some()
}

fn declared_type(field: &Field) -> Option<PgType> {
    PgType::from_name(field.metadata().get(TYPE_KEY)?).filter(|declared| declared.fits(field.data_type()))
}

/// Returns the field of the elements, for any of Arrow's list types.
pub(super) fn element_field(data_type: &DataType) -> Option<&Field> {
    match data_type {
        DataType::List(element)
        | DataType::LargeList(element)
        | DataType::ListView(element)
        | DataType::LargeListView(element)
        | DataType::FixedSizeList(element, _) => Some(element),
        _ => None,
    }
}
