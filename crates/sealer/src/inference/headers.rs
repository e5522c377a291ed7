//! Matches the column names in the header of a file that is being loaded, such as a CSV file, to a table's columns.
//!
//! Inference matches JSON keys exactly. A header's names also match a column's SQL name, and ignore case, so they are
//! first replaced by the columns' keys. Each name is passed as the path of a [`Pin`].

use std::collections::{BTreeMap, BTreeSet};

use crate::inference::names::{TEXT, plain_name};
use crate::inference::pins::Pin;
use crate::inference::tree::{Node, Shape};

/// A field of one struct that a name can match. It is an existing column, or a step in the path of a pin.
struct Candidate<'a> {
    key: &'a str,
    /// The names that match, best first: the key, the SQL name, and then the SQL name and the key in lower case.
    spellings: [String; 4],
}

/// The candidates by the path of their struct.
#[derive(Default)]
struct Candidates<'a>(BTreeMap<Vec<String>, Vec<Candidate<'a>>>);

impl Shape {
    /// Replaces the names in the paths of `header` by the keys of the matching columns. `others` has further
    /// candidates: the pins that the table may not have applied yet, and the columns of earlier headers.
    ///
    /// An exact match wins, and no two names match the same column.
    pub fn match_header(&self, others: &[Pin], header: &mut [Pin]) {
        let mut candidates = Candidates::default();
        candidates.add_columns(&self.root, &mut Vec::new());
        for pin in self.pins.iter().chain(others).filter(|pin| !pin.is_auto()) {
            for (depth, key) in pin.path.iter().enumerate() {
                candidates.add(pin.path.split_at(depth).0, key, &plain_name(key));
            }
        }

        // Match level by level, because the candidates for a name depend on the key that its parent has matched.
        for depth in 0..header.iter().map(|pin| pin.path.len()).max().unwrap_or(0) {
            let mut by_parent: BTreeMap<Vec<String>, Vec<&mut String>> = BTreeMap::new();
            for pin in header.iter_mut() {
                if let Some((parent, [name, ..])) = pin.path.split_at_mut_checked(depth) {
                    by_parent.entry(parent.to_vec()).or_default().push(name);
                }
            }
            for (parent, names) in by_parent {
                match_siblings(candidates.0.get(&parent).map_or(&[], Vec::as_slice), names);
            }
        }
    }

    /// Returns the paths of the top-level columns that a complete file would have: those with values, and those that a
    /// producer has declared. The fields of parsed lines count as `_text`. `requested` has the stream's pins.
    pub fn input_columns(&self, requested: &[Pin]) -> Vec<String> {
        let pins = self.effective_pins(requested);
        let stored = self.root.fields.iter().map(|field| if field.is_parsed { TEXT } else { &field.key });
        let declared = pins.iter().filter(|pin| pin.is_guess()).filter_map(|pin| pin.path.first());
        let mut seen = BTreeSet::new();
        let keys = stored.chain(declared.map(String::as_str)).filter(|key| seen.insert(*key));
        keys.map(Pin::path_of_key).collect()
    }
}

impl<'a> Candidates<'a> {
    fn add_columns(&mut self, parent: &'a Node, path: &mut Vec<String>) {
        for field in &parent.fields {
            self.add(path, &field.key, &field.name);
            path.push(field.key.clone());
            self.add_columns(field, path);
            path.pop();
        }
    }

    fn add(&mut self, parent: &[String], key: &'a str, name: &str) {
        let siblings = self.0.entry(parent.to_vec()).or_default();
        if siblings.iter().all(|sibling| sibling.key != key) {
            let spellings = [key.to_owned(), name.to_owned(), name.to_lowercase(), key.to_lowercase()];
            siblings.push(Candidate { key, spellings });
        }
    }
}

/// Matches the names within one struct. `names` repeats the name of a nested struct for each column within it.
fn match_siblings(candidates: &[Candidate<'_>], names: Vec<&mut String>) {
    let mut key_by_name: BTreeMap<String, &str> = BTreeMap::new();
    let mut matched_keys = BTreeSet::new();
    // `rank` is an index into `Candidate::spellings`. All names try a better spelling before any tries a worse one.
    for rank in 0..4 {
        for name in &names {
            if key_by_name.contains_key(name.as_str()) {
                continue;
            }
            let spelling = if rank < 2 { (*name).clone() } else { name.to_lowercase() };
            let is_match = |candidate: &&Candidate<'_>| {
                candidate.spellings.get(rank) == Some(&spelling) && !matched_keys.contains(candidate.key)
            };
            if let Some(candidate) = candidates.iter().find(is_match) {
                matched_keys.insert(candidate.key);
                key_by_name.insert((*name).clone(), candidate.key);
            }
        }
    }

    for name in names {
        if let Some(key) = key_by_name.get(name.as_str()) {
            (*key).clone_into(name);
        }
    }
}
