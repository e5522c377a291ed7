//! The column types that the files of one command need together.

use std::collections::BTreeMap;

use api::reports::column_plan::ColumnPlan;
use api::reports::columns::ColumnType;
use sealer::{Kind, Pin};

use crate::parquet::caveats::{Caveat, Caveats, listed};
use crate::parquet::scalars::DECIMAL_DIGITS_MAX;
use crate::parquet::schema::{Column, Layout, field_path, items_path};

/// The decimal type that holds every `long`.
const LONG_AS_DECIMAL: Kind = Kind::Decimal(19, 0);

#[derive(Debug, Default)]
pub(super) enum Type {
    /// No file has had a type for the column.
    #[default]
    Unknown,
    Scalar(Kind),
    Struct(Fields),
    List(Box<Type>),
}

/// The fields of a struct by key, in the order of their first appearance.
pub(super) type Fields = Vec<(String, Type)>;

#[derive(Debug, Default)]
pub(super) struct TableTypes(Fields);

impl Type {
    fn of(column: &Column) -> Type {
        match &column.layout {
            Layout::Scalar(scalar) => scalar.kind().map_or(Type::Unknown, Type::Scalar),
            Layout::Struct(fields) => Type::Struct(fields_of(fields)),
            Layout::List(items) => Type::List(Box::new(Type::of(items))),
            Layout::Map { .. } => Type::Scalar(Kind::Json),
        }
    }

    fn merge(&mut self, other: Type, path: &str, caveats: &mut Caveats) {
        match (&mut *self, other) {
            (_, Type::Unknown) => {}
            (Type::Unknown, other) => *self = other,
            (Type::Struct(fields), Type::Struct(others)) => merge_fields(fields, others, path, caveats),
            (Type::List(items), Type::List(other)) => items.merge(*other, &items_path(path), caveats),
            (Type::Scalar(kind), Type::Scalar(other)) if *kind == other => {}
            (Type::Scalar(kind), Type::Scalar(other)) => {
                *kind = common_kind(*kind, other);
                caveats.mark(Caveat::MixedTypes, path);
            }
            _ => {
                *self = Type::Scalar(Kind::Json);
                caveats.mark(Caveat::MixedTypes, path);
            }
        }
    }

    /// Turns the structs and lists that a table cannot have into JSON.
    fn settle(&mut self, path: &str, is_named_like_data: bool, caveats: &mut Caveats) {
        let is_too_deep = || Pin::new(&items_path(path), "json").is_err();
        match self {
            Type::Unknown => caveats.mark(Caveat::Untyped, path),
            Type::Scalar(_) => {}
            // Only a pin gives such a key a column, and a struct or a list cannot be pinned.
            _ if is_named_like_data || is_too_deep() => {
                *self = Type::Scalar(Kind::Json);
                caveats.mark(Caveat::NestedAsJson, path);
            }
            Type::Struct(fields) => settle_fields(fields, path, caveats),
            Type::List(items) => items.settle(&items_path(path), false, caveats),
        }
    }

    fn push_columns(&self, path: String, columns: &mut Vec<ColumnType>) {
        match self {
            Type::Unknown => columns.push(ColumnType::new(path, None)),
            Type::Scalar(kind) => columns.push(ColumnType::new(path, Some(kind.to_string()))),
            Type::Struct(fields) => push_fields(fields, &path, columns),
            Type::List(items) => items.push_columns(items_path(&path), columns),
        }
    }
}

impl TableTypes {
    /// Adds the columns of a file.
    pub(super) fn add(&mut self, fields: Fields, caveats: &mut Caveats) {
        merge_fields(&mut self.0, fields, "", caveats);
    }

    /// Call this after the last file.
    pub(super) fn settle(&mut self, caveats: &mut Caveats) {
        for (key, field) in self.0.iter_mut().filter(|(_, field)| !matches!(field, Type::Unknown)) {
            field.settle(&field_path("", key), Pin::is_needed_for(key), caveats);
        }
    }

    pub(super) fn columns(&self) -> Vec<ColumnType> {
        let mut columns = Vec::new();
        push_fields(&self.0, "", &mut columns);
        // Only a top-level column can be declared without a type.
        columns.retain(|column| {
            column.kind.is_some() || Pin::new(&column.path, "text").is_ok_and(|pin| pin.keys().len() == 1)
        });
        columns
    }
}

/// Returns the keys that columns have in records, with their types.
pub(super) fn fields_of(columns: &[Column]) -> Fields {
    let field =
        |column: &Column| (column.table_key.as_ref().unwrap_or(&column.key).clone(), Type::of(column));
    columns.iter().map(field).collect()
}

/// Returns the paths of the columns that a table would have for one file.
pub(super) fn leaf_paths(mut fields: Fields) -> Vec<String> {
    settle_fields(&mut fields, "", &mut Caveats::default());
    let mut columns = Vec::new();
    push_fields(&fields, "", &mut columns);
    columns.into_iter().map(|column| column.path).collect()
}

/// Names the columns that did not get the wanted type.
pub(crate) fn conflict_notes(wanted: &[ColumnType], plan: &ColumnPlan) -> Vec<String> {
    let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for column in wanted {
        let path = &column.path;
        let Some((wanted, declared)) = column.kind.as_deref().zip(plan.get(path)) else { continue };
        let name = |kind: &str| Pin::new(path, kind).map(|pin| pin.kind()).ok();
        let widens = (declared.takes_fractions && wanted == "double")
            || plan.widenings().iter().any(|(other, _)| other == path);
        if widens || declared.kind.as_deref().is_some_and(|kind| name(kind) == name(wanted)) {
            continue;
        }
        let (reason, column) = match (&declared.kind, declared.obstacle.as_deref()) {
            (Some(kind), _) => (
                "existing columns keep their types, and _exact or _rest keeps the values that they cannot \
                 represent"
                    .to_owned(),
                format!("{path} ({kind} instead of {wanted})"),
            ),
            (None, obstacle) => (
                format!(
                    "these columns do not get the files' types, because {}",
                    obstacle.unwrap_or_default()
                ),
                format!("{path} ({wanted})"),
            ),
        };
        by_reason.entry(reason).or_default().push(column);
    }
    by_reason.into_iter().map(|(reason, columns)| format!("{reason}: {}", listed(columns))).collect()
}

fn merge_fields(fields: &mut Fields, others: Fields, path: &str, caveats: &mut Caveats) {
    for (key, other) in others {
        match fields.iter_mut().find(|(known, _)| *known == key) {
            Some((_, known)) => known.merge(other, &field_path(path, &key), caveats),
            None => fields.push((key, other)),
        }
    }
}

fn settle_fields(fields: &mut Fields, path: &str, caveats: &mut Caveats) {
    for (key, field) in fields {
        field.settle(&field_path(path, key), Pin::is_needed_for(key), caveats);
    }
}

fn push_fields(fields: &Fields, path: &str, columns: &mut Vec<ColumnType>) {
    for (key, field) in fields {
        field.push_columns(field_path(path, key), columns);
    }
}

/// Returns a type that takes the values of two different types.
fn common_kind(one: Kind, other: Kind) -> Kind {
    let as_decimal = |kind| if kind == Kind::Long { LONG_AS_DECIMAL } else { kind };
    let is_time = |kind| matches!(kind, Kind::Date | Kind::LocalTime | Kind::Time);
    match (as_decimal(one), as_decimal(other)) {
        (Kind::Decimal(digits, scale), Kind::Decimal(other_digits, other_scale)) => {
            let whole_digits = (digits - scale).max(other_digits - other_scale);
            let scale = scale.max(other_scale);
            Kind::Decimal((whole_digits + scale).min(DECIMAL_DIGITS_MAX), scale)
        }
        (Kind::Decimal(..), Kind::Double) | (Kind::Double, Kind::Decimal(..)) => Kind::Double,
        (Kind::Date, Kind::LocalTime) | (Kind::LocalTime, Kind::Date) => Kind::LocalTime,
        _ if is_time(one) && is_time(other) => Kind::Time,
        (Kind::Json, _) | (_, Kind::Json) => Kind::Json,
        _ => Kind::Text,
    }
}
