//! Connects the columns of CSV with those of the table that receives it. `loghold append` and the server both use this,
//! so that they read a file alike.

use std::cell::Cell;

use intake::{ColumnTypes, StoredType};
use quantity::shell_word;
use sealer::Pin;

use crate::reports::columns::{ColumnType, DECLARED_COLUMNS_MAX};

/// Follows the advice to pin a column as anything but text, which takes every value.
const PIN_WARNING: &str = "a pin rewrites all rows of its column: cells that do not fit become NULL, and their values move to _rest";

/// Returns the columns to declare or to look up before the rows are converted. Most files have none.
pub(crate) fn wanted_columns(types: &ColumnTypes) -> Vec<ColumnType> {
    let declarations = types.declarations(needs_pin).into_iter().take(DECLARED_COLUMNS_MAX);
    declarations.map(|column| ColumnType::new(Pin::path_of_key(&column.name), column.pin)).collect()
}

fn needs_pin(name: &str, samples: &[String]) -> bool {
    Pin::is_needed_for(name) || Pin::is_needed_for_values(name, samples)
}

/// Adapts the conversion to the response for [`wanted_columns`], and returns notes about the declaration.
///
/// A failure is only a note, because appends do not depend on the store, and a later pin can still read the values.
pub(crate) fn adapt_to_table(
    types: &mut ColumnTypes,
    response: Result<Vec<ColumnType>, String>,
) -> Vec<String> {
    let mut notes = Vec::new();
    let columns = response.unwrap_or_else(|error| {
        notes.push(format!("the table's columns could not be declared, so dates may stay text: {error}"));
        Vec::new()
    });
    let declarations = types.declarations(needs_pin);
    notes.extend(declarations.iter().zip(&columns).find_map(|(declaration, column)| {
        let (name, pin, obstacle) = (&declaration.name, declaration.pin.as_ref()?, column.obstacle.as_ref()?);
        Some(format!("the column {name:?} is the first that cannot be declared, as {pin}: {obstacle}"))
    }));
    types.adapt(declarations.iter().enumerate().map(|(position, declaration)| {
        let stored = match columns.get(position) {
            Some(ColumnType { kind: Some(kind), is_pinned: true, .. }) => StoredType::Pinned(kind),
            Some(ColumnType { kind: Some(kind), .. }) => StoredType::Inferred(kind),
            Some(_) if declaration.pin.is_none() => StoredType::Absent,
            _ => StoredType::Unknown,
        };
        (declaration.name.as_str(), stored)
    }));
    notes
}

/// Returns the notes about the columns, with commands for this stream.
///
/// # Errors
/// The reason why the table would misread the rows.
pub(crate) fn column_notes(types: &ColumnTypes, stream: &str) -> Result<Vec<String>, String> {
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
