//! Gives the columns of a file the keys and the units that the table has for them.

use std::collections::BTreeMap;

use cli::process::exit::CommandResult;
use sealer::Pin;

use crate::parquet::MatchHeader;
use crate::parquet::caveats::{Caveat, Caveats};
use crate::parquet::scalars::Scalar;
use crate::parquet::schema::{Column, Layout, label_of};
use crate::parquet::types::{fields_of, leaf_paths};

/// The units of durations, by their digits after the second.
const UNITS: [(u32, &str); 4] = [(0, "s"), (3, "ms"), (6, "us"), (9, "ns")];

const ITEMS: &str = "[]";

/// What differs between a file and the table, by the keys that lead to a column in the file.
#[derive(Debug, Default)]
pub(super) struct Targets {
    keys: BTreeMap<Vec<String>, String>,
    units: BTreeMap<Vec<String>, u32>,
}

impl Targets {
    /// `units` has those of the load's earlier files, and gets the new ones.
    pub(super) fn find(
        columns: &[Column],
        units: &mut BTreeMap<String, u32>,
        match_header: MatchHeader<'_>,
    ) -> CommandResult<Targets> {
        let mut durations = BTreeMap::new();
        for column in columns {
            find_durations(column, &mut durations);
        }
        let mut targets = Targets::default();
        let paths = leaf_paths(fields_of(columns));
        for (path, found) in paths.iter().zip(match_header(paths.clone())?) {
            let own = Pin::new(path, "text").map_or_default(|pin| pin.keys().to_vec());
            for (depth, (name, key)) in own.iter().zip(&found.keys).enumerate() {
                if name != key {
                    targets.keys.insert(own.split_at(depth + 1).0.to_vec(), key.clone());
                }
            }
            if let Some(digits) = durations.get(path.as_str()) {
                let stored = UNITS.iter().find(|(_, name)| found.unit.as_deref() == Some(name));
                let unit = units.entry(found.path).or_insert(stored.map_or(*digits, |(digits, _)| *digits));
                targets.units.insert(own, *unit);
            }
        }
        Ok(targets)
    }

    pub(super) fn apply(&self, columns: &mut [Column], caveats: &mut Caveats) {
        for column in columns {
            self.apply_at(column, &mut vec![column.key.clone()], caveats);
        }
    }

    fn apply_at(&self, column: &mut Column, keys: &mut Vec<String>, caveats: &mut Caveats) {
        if let Some(key) = self.keys.get(keys) {
            column.label = label_of(key);
            column.table_key = Some(key.clone());
        }
        let mut apply_within = |inner: &mut Column, key: String| {
            keys.push(key);
            self.apply_at(inner, keys, caveats);
            keys.pop();
        };
        match &mut column.layout {
            Layout::Struct(fields) => {
                for field in fields {
                    apply_within(field, field.key.clone());
                }
            }
            Layout::List(items) => apply_within(items, ITEMS.to_owned()),
            Layout::Map { values, .. } => apply_within(values, String::new()),
            Layout::Scalar(Scalar::Duration { digits, shown_digits }) => {
                *shown_digits = self.units.get(keys).copied().unwrap_or(*digits);
                caveats.mark(Caveat::Duration { digits: *shown_digits }, &column.path);
            }
            Layout::Scalar(_) => {}
        }
    }
}

pub(super) fn unit_name(digits: u32) -> Option<String> {
    UNITS.iter().find(|(own, _)| *own == digits).map(|(_, name)| (*name).to_owned())
}

fn find_durations<'a>(column: &'a Column, durations: &mut BTreeMap<&'a str, u32>) {
    match &column.layout {
        Layout::Scalar(Scalar::Duration { digits, .. }) => drop(durations.insert(&column.path, *digits)),
        Layout::Struct(fields) => fields.iter().for_each(|field| find_durations(field, durations)),
        Layout::List(items) => find_durations(items, durations),
        Layout::Scalar(_) | Layout::Map { .. } => {}
    }
}
