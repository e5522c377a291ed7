//! Judges columns of the same name together, across files with different headers.

use std::collections::HashMap;

use crate::csv::column::{Column, Locale};
use crate::csv::kinds::DecimalSeparators;
use crate::csv::types::ColumnTypes;

/// The columns that have one name, and at least one value each.
#[derive(Default)]
struct Pool {
    merged: Column,
    members: usize,
    has_other_than_numbers: bool,
    /// What the files of the members use.
    decimals: DecimalSeparators,
    has_comma_delimiter: bool,
    has_other_delimiter: bool,
}

impl ColumnTypes {
    /// Gives each column what the other groups have found in their columns of that name. A group comes with the name of
    /// its first file.
    pub fn share(groups: &mut [(&mut ColumnTypes, &str)]) {
        let mut pools: HashMap<String, Pool> = HashMap::new();
        for (types, file) in groups.iter() {
            for column in types.columns.iter().filter(|column| !column.is_empty()) {
                pools.entry(column.name.clone()).or_default().add(column, types.locale, file);
            }
        }
        for (types, _) in groups {
            for column in &mut types.columns {
                if let Some(pool) = pools.get(&column.name) {
                    pool.apply(column);
                }
            }
            types.update_locale();
        }
    }
}

impl Pool {
    fn add(&mut self, column: &Column, locale: Locale, file: &str) {
        self.merged.merge(&column.resolved(locale), file);
        self.members += 1;
        self.has_other_than_numbers |= !column.kinds().fits(b'.') && !column.kinds().fits(b',');
        self.decimals.has_points |= locale.decimals.has_points;
        self.decimals.has_commas |= locale.decimals.has_commas;
        self.has_comma_delimiter |= locale.delimiter == b',';
        self.has_other_delimiter |= locale.delimiter != b',';
    }

    fn apply(&self, column: &mut Column) {
        let locales_differ = self.decimals.has_points && self.decimals.has_commas
            || self.has_comma_delimiter && self.has_other_delimiter;
        if column.is_empty() {
            return;
        }
        if locales_differ && !self.has_other_than_numbers {
            // Each file has its own spelling of numbers, but one type has to hold them all.
            column.numbers = self.merged.numbers;
        } else if self.members > 1 {
            column.replace_findings(&self.merged);
        }
    }
}
