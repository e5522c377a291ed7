//! `ColumnsRead`: the columns that a query has read, with the schemas that it saw. They tell whether a pin changes its result.

use std::collections::{BTreeMap, BTreeSet};

use sealer::{Pin, Shape};

/// By the table of each stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ColumnsRead(BTreeMap<String, TableRead>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct TableRead {
    shape: Shape,
    /// The SQL names of top-level columns.
    names: BTreeSet<String>,
}

impl ColumnsRead {
    pub(super) fn add_table(&mut self, table: &str, shape: &Shape) {
        self.0.insert(table.to_owned(), TableRead { shape: shape.clone(), names: BTreeSet::new() });
    }

    pub(super) fn add_columns(&mut self, table: &str, names: Vec<String>) {
        if let Some(read) = self.0.get_mut(table) {
            read.names.extend(names);
        }
    }

    /// Returns how a pin would change the query's result, with the rewrite, or `None` if it would not.
    pub(crate) fn effect_of(&self, table: &str, pin: &Pin) -> Option<String> {
        let read = self.0.get(table)?;
        read.shape.effect_on_reader(pin, &read.names)
    }

    /// Returns how the pins that a `later` run of the query saw have changed its result.
    pub(crate) fn change_until(&self, later: &ColumnsRead) -> Option<String> {
        later.0.iter().find_map(|(table, later)| {
            let pins = self.0.get(table)?.shape.pins_until(&later.shape);
            let effect = pins.iter().find_map(|pin| self.effect_of(table, pin))?;
            Some(format!("the schema of {table} has changed: {effect}"))
        })
    }
}
