//! The names of types in casts.

use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, ExactNumberInfo, Ident, TimezoneInfo};
use engine_rows::postgres::PgType;

use crate::dialect::syntax::quoted;

/// Replaces a type of `PostgreSQL` with one spelling of it. Those that the parser lacks get their name in `pg_type`.
pub(super) fn canonicalize(data_type: &mut DataType) {
    *data_type = match &mut *data_type {
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::Qualified(element, _),
        ) => {
            canonicalize(element);
            DataType::Array(ArrayElemTypeDef::SquareBracket(element.clone(), None))
        }
        DataType::Float(ExactNumberInfo::Precision(..=24)) => DataType::Real,
        DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => {
            DataType::Numeric(*digits)
        }
        DataType::Varchar(length) | DataType::CharacterVarying(length) | DataType::CharVarying(length) => {
            DataType::Varchar(*length)
        }
        DataType::Char(length) | DataType::Character(length) => DataType::Char(*length),
        DataType::Timestamp(precision, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            DataType::Timestamp(*precision, TimezoneInfo::WithTimeZone)
        }
        DataType::Timestamp(precision, _) => DataType::Timestamp(*precision, TimezoneInfo::None),
        DataType::String(None) => DataType::Text,
        DataType::Time(..) | DataType::Interval { .. } => return,
        DataType::Custom(_, modifiers) if !modifiers.is_empty() => return,
        other => match PgType::from_sql_name(&other.to_string()) {
            Some(known) => spelling(known),
            None => return,
        },
    };
}

pub(super) fn spelling(pg_type: PgType) -> DataType {
    match pg_type {
        PgType::Bool => DataType::Boolean,
        PgType::Int2 => DataType::SmallInt(None),
        PgType::Int4 => DataType::Integer(None),
        PgType::Int8 => DataType::BigInt(None),
        PgType::Float4 => DataType::Real,
        PgType::Float8 => DataType::DoublePrecision,
        PgType::Numeric => DataType::Numeric(ExactNumberInfo::None),
        PgType::Text => DataType::Text,
        PgType::Varchar => DataType::Varchar(None),
        PgType::Bpchar => DataType::Char(None),
        PgType::Bytea => DataType::Bytea,
        PgType::Date => DataType::Date,
        PgType::Time => DataType::Time(None, TimezoneInfo::None),
        PgType::Timestamp => DataType::Timestamp(None, TimezoneInfo::None),
        PgType::Timestamptz => DataType::Timestamp(None, TimezoneInfo::WithTimeZone),
        PgType::Interval => DataType::Interval { fields: None, precision: None },
        PgType::Json => DataType::JSON,
        PgType::Jsonb => DataType::JSONB,
        // Without its quotes, it would be `char(1)`.
        PgType::Char => DataType::Custom(quoted(pg_type.name()).into(), Vec::new()),
        PgType::Uuid => DataType::Uuid,
        PgType::Regclass => DataType::Regclass,
        PgType::Array(element) => {
            DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(spelling(*element)), None))
        }
        _ => DataType::Custom(Ident::new(pg_type.name()).into(), Vec::new()),
    }
}

/// Returns the type that a canonical spelling stands for, or `None` if `PostgreSQL` lacks it.
pub(super) fn pg_type(data_type: &DataType) -> Option<PgType> {
    match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => pg_type(element)?.array(),
        DataType::Custom(_, modifiers) if !modifiers.is_empty() => None,
        _ => PgType::from_sql_name(&data_type.to_string()),
    }
}
