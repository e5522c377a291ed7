//! The columns of one Parquet file, with the keys that their values get in records.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use api::reports::columns::ColumnType;
use api::reports::stream::StreamReport;
use arrow_schema::{DataType, Field, Fields};
use intake::export::SYSTEM_NAMES;
use sealer::{Kind, Pin};

use crate::parquet::caveats::{Caveat, Caveats};
use crate::parquet::scalars::{Scalar, write_string};

#[derive(Debug)]
pub(super) struct Column {
    /// The position among the fields of its struct.
    pub(super) index: usize,
    /// Its name in the file.
    pub(super) name: String,
    pub(super) key: String,
    /// The key of the table's column, if that is spelled differently.
    pub(super) table_key: Option<String>,
    /// The key of the table's column as JSON, with its colon.
    pub(super) label: String,
    /// The keys that lead to it, as a pin names them.
    pub(super) path: String,
    pub(super) layout: Layout,
    /// Whether it is part of a map, whose values are stored as JSON.
    pub(super) is_in_map: bool,
    /// Whether the exported stream has another type for it, so that the query has replaced it.
    pub(super) is_retyped: bool,
}

#[derive(Debug)]
pub(super) enum Layout {
    Scalar(Scalar),
    Struct(Vec<Column>),
    List(Box<Column>),
    Map { keys: Box<Column>, values: Box<Column> },
}

/// The columns of the stream from which a file was exported.
#[derive(Debug)]
pub(super) struct SourceColumns {
    by_name: BTreeMap<String, SourceColumn>,
    paths: BTreeSet<String>,
    /// The types with a format, by path.
    formats: BTreeMap<String, String>,
}

#[derive(Debug)]
struct SourceColumn {
    path: String,
    /// `None` for a pin that has a format, and no value yet.
    kind: Option<Kind>,
}

/// Where a column is.
#[derive(Default)]
struct Position {
    /// The path of keys.
    path: String,
    /// The path of the names in the file.
    names: String,
    is_in_map: bool,
}

struct SchemaBuilder<'a> {
    scalar_types: slice::Iter<'a, Scalar>,
    source: Option<&'a SourceColumns>,
    caveats: &'a mut Caveats,
}

pub(super) fn file_columns(
    fields: &Fields,
    scalar_types: &[Scalar],
    source: Option<&SourceColumns>,
    caveats: &mut Caveats,
) -> Vec<Column> {
    SchemaBuilder { scalar_types: scalar_types.iter(), source, caveats }.fields(fields, &Position::default())
}

/// Returns the path of a struct's field. The path of the record itself is empty.
pub(super) fn field_path(parent: &str, key: &str) -> String {
    format!("{parent}{}{}", if parent.is_empty() { "" } else { "." }, Pin::path_of_key(key))
}

pub(super) fn items_path(list: &str) -> String {
    format!("{list}[]")
}

pub(super) fn label_of(key: &str) -> String {
    let mut label = String::new();
    write_string(key, &mut label);
    label + ":"
}

impl SourceColumns {
    pub(super) fn new(stream: &StreamReport) -> SourceColumns {
        let entry = |name: &str, path: &str, kind: &str| {
            (name.to_owned(), SourceColumn { path: path.to_owned(), kind: kind.parse().ok() })
        };
        // An export also has a column for each pin without a value, which the stream does not list among its columns.
        let pins =
            stream.pins.iter().chain(&stream.guesses).map(|pin| entry(&pin.path, &pin.path, &pin.kind));
        let columns = stream.columns.iter().map(|column| entry(&column.name, &column.path, &column.kind));
        let entries = pins.chain(columns);
        let paths = entries.clone().map(|(_, column)| column.path).collect();
        let formats = stream.pins.iter().chain(&stream.guesses).filter(|pin| pin.has_format());
        let formats = formats.map(|pin| (pin.path.clone(), pin.kind.clone())).collect();
        SourceColumns { by_name: entries.collect(), paths, formats }
    }

    /// Gives a column the format of the stream's dates or numbers, so that the copy reads the same files.
    pub(super) fn restore_format(&self, column: &mut ColumnType) {
        let Some(format) = self.formats.get(&column.path) else { return };
        let kind =
            Pin::new(&column.path, format).map(|pin| pin.kind()).ok().filter(|kind| *kind != Kind::Text);
        if kind.is_some_and(|kind| column.kind == Some(kind.to_string())) {
            column.kind = Some(format.clone());
        }
    }

    /// Returns whether the stream has a column or a pin for the values at a path of keys.
    pub(super) fn has_path(&self, path: &str) -> bool {
        self.paths.contains(path)
    }

    /// Returns the key of a struct's field.
    fn key(&self, parent: &Position, names: &str) -> Option<String> {
        let step = self.by_name.get(names)?.path.strip_prefix(&parent.path)?;
        let step = step.strip_prefix('.').unwrap_or(step);
        if step.starts_with('"') { serde_json::from_str(step).ok() } else { Some(step.to_owned()) }
    }

    fn kind(&self, names: &str) -> Option<Kind> {
        self.by_name.get(names)?.kind
    }
}

impl Layout {
    /// Returns whether it has a column with a type, so that a table can show it while it is empty.
    pub(super) fn has_type(&self) -> bool {
        match self {
            Layout::Struct(fields) => fields.iter().any(|field| field.layout.has_type()),
            Layout::List(items) => items.layout.has_type(),
            other => other.kind().is_some(),
        }
    }

    /// Returns `None` for a column without a type.
    pub(super) fn kind(&self) -> Option<Kind> {
        match self {
            Layout::Scalar(scalar) => scalar.kind(),
            Layout::Struct(_) => Some(Kind::Struct),
            Layout::List(_) => Some(Kind::List),
            Layout::Map { .. } => Some(Kind::Json),
        }
    }
}

impl SchemaBuilder<'_> {
    fn fields(&mut self, fields: &Fields, parent: &Position) -> Vec<Column> {
        let key_of = |name: &String| {
            let key = self.source.and_then(|source| source.key(parent, &field_path(&parent.names, name)));
            key.unwrap_or_else(|| name.clone())
        };
        let keys: Vec<String> = fields.iter().map(|field| key_of(field.name())).collect();

        let mut taken = BTreeSet::new();
        let mut columns = Vec::new();
        for (index, (field, wanted)) in fields.iter().zip(&keys).enumerate() {
            let mut key = wanted.clone();
            let mut number = 1;
            // A system column of an export gives no key, so it does not compete with a user's key such as `_raw`.
            let is_system = self.source.is_some()
                && parent.names.is_empty()
                && SYSTEM_NAMES.contains(&field.name().as_str());
            if !is_system {
                while taken.contains(&key) || (number > 1 && keys.contains(&key)) {
                    number += 1;
                    key = format!("{wanted}_{number}");
                }
                taken.insert(key.clone());
            }

            let position = Position {
                path: field_path(&parent.path, &key),
                names: field_path(&parent.names, field.name()),
                is_in_map: parent.is_in_map,
            };
            if number > 1 {
                self.caveats.mark(Caveat::DuplicateName, &position.path);
            }
            columns.push(Column { index, label: label_of(&key), key, ..self.column(field, position) });
        }
        columns
    }

    /// Returns a column without a key.
    fn column(&mut self, field: &Field, position: Position) -> Column {
        let layout = match field.data_type() {
            DataType::Struct(fields) => Layout::Struct(self.fields(fields, &position)),
            DataType::List(items) => {
                let path = items_path(&position.path);
                let names = items_path(&position.names);
                Layout::List(Box::new(self.column(items, Position { path, names, ..position })))
            }
            DataType::Map(entries, _) => self.map(entries, &position),
            _ => Layout::Scalar(self.scalar(&position)),
        };
        let is_retyped = match (self.source_kind(&position), layout.kind()) {
            // The column may have widened since the export.
            (None, _) | (Some(Kind::Double), Some(Kind::Long)) => false,
            (source, own) => source != own,
        };
        let Position { path, is_in_map, .. } = position;
        let (index, key, table_key, label) = Default::default();
        Column {
            index,
            name: field.name().clone(),
            key,
            label,
            path,
            layout,
            is_in_map,
            is_retyped,
            table_key,
        }
    }

    fn source_kind(&self, position: &Position) -> Option<Kind> {
        self.source.filter(|_| !position.is_in_map)?.kind(&position.names)
    }

    fn map(&mut self, entries: &Field, position: &Position) -> Layout {
        let DataType::Struct(fields) = entries.data_type() else {
            unreachable!("the entries of a map are structs")
        };
        let [keys, values] = &fields[..] else { unreachable!("an entry of a map has a key and a value") };
        let inside =
            || Position { path: position.path.clone(), names: position.names.clone(), is_in_map: true };
        Layout::Map {
            keys: Box::new(self.column(keys, inside())),
            values: Box::new(self.column(values, inside())),
        }
    }

    fn scalar(&mut self, position: &Position) -> Scalar {
        let scalar = *self.scalar_types.next().expect("each leaf of the schema has a type");
        if let Some(caveat) = scalar.caveat() {
            self.caveats.mark(caveat, &position.path);
        }
        let was_json = self.source_kind(position) == Some(Kind::Json);
        if scalar == Scalar::Text && was_json { Scalar::Json } else { scalar }
    }
}
