//! `ColumnsRead`: the columns that a query has read, with the schemas that it saw. They tell whether a pin changes its result.

use std::collections::{BTreeMap, BTreeSet};

use sealer::{Pin, Shape};

/// By the table of each stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ColumnsRead(BTreeMap<String, TableRead>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct TableRead {
    shape: Shape,
    /// The SQL names of top-level columns. `None` if the optimizer has removed the scan, as for a condition on the time
    /// of day. Another run may then read any column.
    names: Option<BTreeSet<String>>,
}

impl TableRead {
    fn may_read(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(name))
    }
}

impl ColumnsRead {
    pub(super) fn add_table(&mut self, table: &str, shape: &Shape) {
        self.0.insert(table.to_owned(), TableRead { shape: shape.clone(), names: None });
    }

    pub(super) fn add_columns(&mut self, table: &str, names: Vec<String>) {
        if let Some(read) = self.0.get_mut(table) {
            read.names.get_or_insert_default().extend(names);
        }
    }

    /// Adds what a `later` run has read. One that has failed tells only of the tables that it has scanned.
    pub(crate) fn extend(&mut self, later: ColumnsRead, has_failed: bool) {
        self.0.retain(|table, _| has_failed || later.0.contains_key(table));
        for (table, mut read) in later.0.into_iter().filter(|(_, read)| !has_failed || read.names.is_some()) {
            if let Some(earlier) = self.0.remove(&table).and_then(|earlier| earlier.names) {
                read.names.get_or_insert_default().extend(earlier);
            }
            self.0.insert(table, read);
        }
    }

    /// Returns how a pin would change the query's result, with the rewrite, or `None` if it would not.
    pub(crate) fn effect_of(&self, table: &str, pin: &Pin) -> Option<String> {
        let read = self.0.get(table)?;
        read.shape.effect_on_reader(pin, |name| read.may_read(name))
    }

    /// Returns whether the query would find nothing after a pin, without an error.
    pub(crate) fn is_silenced_by(&self, table: &str, pin: &Pin) -> bool {
        self.0.get(table).is_some_and(|read| read.shape.silences_reader(pin, |name| read.may_read(name)))
    }

    /// Returns how many values the query sees as NULL, by `table.column`.
    pub(crate) fn misfits(&self) -> BTreeMap<String, u64> {
        let of_table = |(table, read): (&String, &TableRead)| -> Vec<_> {
            let columns = read.shape.misfits_of_reader(|name| read.may_read(name));
            columns.into_iter().map(|column| (format!("{table}.{}", column.name), column.misfits)).collect()
        };
        self.0.iter().flat_map(of_table).collect()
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
