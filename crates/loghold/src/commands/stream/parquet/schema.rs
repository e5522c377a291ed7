//! The columns of one Parquet file, with the keys that their values get in records.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use arrow_schema::{DataType, Field, Fields};
use sealer::{Kind, Pin};

use crate::commands::stream::parquet::caveats::{Caveat, Caveats};
use crate::commands::stream::parquet::scalars::{Scalar, write_string};
use crate::commands::stream::report::StreamDetails;

#[derive(Debug)]
pub(super) struct Column {
    /// The position among the fields of its struct.
    pub(super) index: usize,
    pub(super) key: String,
    /// The key as JSON, with its colon.
    pub(super) label: String,
    /// The keys that lead to it, as a pin names them.
    pub(super) path: String,
    pub(super) layout: Layout,
    /// Whether it is part of a map, whose values are stored as JSON.
    pub(super) is_in_map: bool,
    /// Whether a row has had a value here. From then on the table has the column.
    pub(super) has_value: Cell<bool>,
}

#[derive(Debug)]
pub(super) enum Layout {
    Scalar(Scalar),
    Struct(Vec<Column>),
    List(Box<Column>),
    Map { keys: Box<Column>, values: Box<Column> },
}

/// The columns of the stream from which a file was exported, by SQL name.
#[derive(Debug)]
pub(super) struct SourceColumns(BTreeMap<String, SourceColumn>);

#[derive(Debug)]
struct SourceColumn {
    path: String,
    is_json: bool,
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
    pub(super) fn new(stream: &StreamDetails) -> SourceColumns {
        let entry = |name: &str, path: &str, kind: &str| {
            let is_json = kind.parse() == Ok(Kind::Json);
            (name.to_owned(), SourceColumn { path: path.to_owned(), is_json })
        };
        // An export also has a column for each pin without a value, which the stream does not list among its columns.
        let pins = stream.pins.iter().map(|pin| entry(&pin.path, &pin.path, &pin.kind));
        let columns = stream.columns.iter().map(|column| entry(&column.name, &column.path, &column.kind));
        SourceColumns(pins.chain(columns).collect())
    }

    /// Returns the key of a struct's field.
    fn key(&self, parent: &Position, names: &str) -> Option<String> {
        let step = self.0.get(names)?.path.strip_prefix(&parent.path)?;
        let step = step.strip_prefix('.').unwrap_or(step);
        if step.starts_with('"') { serde_json::from_str(step).ok() } else { Some(step.to_owned()) }
    }

    fn is_json(&self, names: &str) -> bool {
        self.0.get(names).is_some_and(|column| column.is_json)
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
            let (mut key, mut number) = (wanted.clone(), 1);
            while taken.contains(&key) || (number > 1 && keys.contains(&key)) {
                number += 1;
                key = format!("{wanted}_{number}");
            }
            taken.insert(key.clone());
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
                let (path, names) = (items_path(&position.path), items_path(&position.names));
                Layout::List(Box::new(self.column(items, Position { path, names, ..position })))
            }
            DataType::Map(entries, _) => self.map(entries, &position),
            _ => Layout::Scalar(self.scalar(&position)),
        };
        let Position { path, is_in_map, .. } = position;
        let (index, key, label, has_value) = Default::default();
        Column { index, key, label, path, layout, is_in_map, has_value }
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
        let was_json =
            !position.is_in_map && self.source.is_some_and(|source| source.is_json(&position.names));
        if scalar == Scalar::Text && was_json { Scalar::Json } else { scalar }
    }
}
