//! `ColumnPlan`: compares the columns of tabular input with those of the table that receives it. `loghold append` and the
//! server both use this, so that they read a file alike.

use std::cell::Cell;
use std::collections::HashMap;

use intake::{ColumnTypes, StoredType};
use quantity::shell_word;
use sealer::{Kind, Pin};

use crate::reports::columns::{ColumnType, DECLARED_COLUMNS_MAX};

/// Follows the advice to pin a column as anything but text, which takes every value.
const PIN_WARNING: &str = "a pin rewrites all rows of its column: cells that do not fit become NULL, and their values move to _rest";

#[derive(Debug, Default)]
pub struct ColumnPlan {
    /// The columns by path, as they will be once the `new` ones are declared. One is missing if its lookup has failed.
    known: HashMap<String, ColumnType>,
    /// The columns to declare, in order.
    new: Vec<ColumnType>,
    /// The wider type of each existing column that may not hold all values of the input.
    widenings: Vec<(String, Kind)>,
}

impl ColumnPlan {
    /// Adds the response to a lookup.
    pub fn add_found(&mut self, columns: &[ColumnType]) {
        for column in columns {
            self.known.entry(column.path.clone()).or_insert_with(|| column.clone());
        }
    }

    pub fn get(&self, path: &str) -> Option<&ColumnType> {
        self.known.get(path)
    }

    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.known.keys()
    }

    pub fn new_columns(&self) -> &[ColumnType] {
        &self.new
    }

    pub fn widenings(&self) -> &[(String, Kind)] {
        &self.widenings
    }

    /// Plans a column, unless it exists. One without values in the input replaces no earlier declaration.
    pub fn want(&mut self, wanted: ColumnType, has_values: bool) {
        let Some(known) = self.known.get_mut(&wanted.path) else { return };
        if known.kind.is_some() || (known.is_declared && !has_values) {
            return;
        }
        if known.obstacle.is_none() {
            known.kind.clone_from(&wanted.kind);
            known.is_declared = true;
            known.is_guessed = wanted.kind.is_some();
        }
        match self.new.iter_mut().find(|planned| planned.path == wanted.path) {
            Some(planned) => *planned = wanted,
            None => self.new.push(wanted),
        }
    }

    /// Notes that the input has values of the type `kind` for a column, which may have to be widened for them.
    pub fn offer(&mut self, path: &str, kind: &str) {
        let is_new = self.new.iter().any(|planned| planned.path == path);
        let Some(known) = self.known.get(path).filter(|known| !known.is_pinned && !is_new) else { return };
        let stored = known.kind.as_ref().and_then(|stored| stored.parse::<Kind>().ok());
        let Some((stored, kind)) = stored.zip(kind.parse::<Kind>().ok()) else { return };
        if known.takes_fractions && matches!(kind, Kind::Double | Kind::Decimal(..=15, _)) {
            return;
        }
        match self.widenings.iter_mut().find(|(other, _)| other == path) {
            Some((_, wider)) => *wider = wider.widened_for(kind).unwrap_or(*wider),
            None => self.widenings.extend(stored.widened_for(kind).map(|wider| (path.to_owned(), wider))),
        }
    }

    /// Returns whether another producer has given a new column another type or unit since it was looked up.
    pub fn is_outdated_by(&self, declared: &[ColumnType]) -> bool {
        let kind = |column: &ColumnType| {
            Pin::new(&column.path, column.kind.as_ref()?).ok().map(|pin| pin.type_text())
        };
        self.new.iter().zip(declared).any(|(wanted, declared)| {
            declared.kind.is_some() && (kind(wanted) != kind(declared) || wanted.unit != declared.unit)
        })
    }

    /// Takes the response to the declaration of the new columns. Returns a note if one has not got its type.
    ///
    /// A failure is only a note, because appends do not depend on the store, and a later pin can still read the values.
    pub fn add_declared(&mut self, response: Result<Vec<ColumnType>, String>) -> Option<String> {
        let wanted = std::mem::take(&mut self.new);
        let mut note = response.as_ref().err().map(|error| lookup_failure(error));
        let mut declared = response.unwrap_or_default().into_iter();
        for wanted in wanted {
            match (declared.next(), wanted.kind) {
                (Some(ColumnType { obstacle: Some(obstacle), .. }), Some(kind)) => {
                    let path = &wanted.path;
                    note.get_or_insert(format!(
                        "the column {path} is the first that cannot be declared, as {kind}: {obstacle}"
                    ));
                    self.known.remove(path);
                }
                (Some(column), _) => drop(self.known.insert(wanted.path, column)),
                (None, Some(_)) => drop(self.known.remove(&wanted.path)),
                (None, None) => {}
            }
        }
        note
    }

    /// Plans the columns of CSV whose header was looked up, and adapts its conversion to them.
    pub fn want_csv(&mut self, types: &mut ColumnTypes) {
        self.adapt_csv(types);
        let needs_pin = |name: &str, samples: &[String]| {
            Pin::is_needed_for(name) || Pin::is_needed_for_values(name, samples)
        };
        for column in types.declarations(needs_pin) {
            let path = Pin::path_of_key(&column.name);
            if let Some(widest) = &column.widest {
                self.offer(&path, widest);
            }
            self.want(ColumnType::new(path, column.pin), column.has_values);
        }
        self.adapt_csv(types);
    }

    pub fn adapt_csv(&self, types: &mut ColumnTypes) {
        types.adapt(|name| match self.known.get(&Pin::path_of_key(name)) {
            Some(ColumnType { kind: Some(kind), is_pinned: true, .. }) => StoredType::Pinned(kind),
            Some(ColumnType { kind: Some(kind), is_guessed: true, .. }) => StoredType::Guessed(kind),
            Some(ColumnType { kind: Some(kind), .. }) => StoredType::Inferred(kind),
            Some(_) => StoredType::Absent,
            None => StoredType::Unknown,
        });
    }
}

/// Returns the paths of a CSV header, to look them up.
pub fn csv_header(types: &ColumnTypes) -> Vec<String> {
    types.names().take(DECLARED_COLUMNS_MAX).map(Pin::path_of_key).collect()
}

/// Gives the columns of CSV the keys that their names have `found`.
pub fn rename_csv(types: &mut ColumnTypes, found: &[ColumnType]) {
    types.rename(found.iter().map_while(|column| column.keys.first().cloned()));
}

pub fn lookup_failure(error: &str) -> String {
    format!(
        "the table's columns could not be read or declared, so dates may stay text, and names must match exactly: {error}"
    )
}

/// Returns the notes about the columns, with commands for this stream.
///
/// # Errors
/// The reason why the table would misread the rows.
pub fn column_notes(types: &ColumnTypes, stream: &str) -> Result<Vec<String>, String> {
    let needs_warning = Cell::new(false);
    let pin_command = |name: &str, kind: &str| {
        needs_warning.set(needs_warning.get() || kind != "text");
        let path = Pin::path_of_key(name);
        // A word that begins with a dash would be taken for an option.
        let dashes = if stream.starts_with('-') || path.starts_with('-') { "-- " } else { "" };
        format!(
            "loghold stream pin {dashes}{} {} {}",
            shell_word(stream),
            shell_word(&path),
            shell_word(kind)
        )
    };
    if let Some(conflict) = types.conflict(pin_command) {
        return Err(format!("{conflict}; {PIN_WARNING}"));
    }
    let mut notes = types.notes(pin_command);
    notes.extend(needs_warning.get().then(|| PIN_WARNING.to_owned()));
    Ok(notes)
}
