//! Matches the names in a file's header to a table's columns, ignoring case as SQL does. JSON keys only match exactly.

use std::collections::{BTreeMap, BTreeSet};

use crate::inference::names::plain_name;
use crate::inference::pins::Pin;
use crate::inference::tree::{Node, Shape};

/// A column or a pin within one struct.
struct Candidate<'a> {
    key: &'a str,
    /// The names that match, best first: the key, the SQL name, and both in lower case.
    spellings: [String; 4],
}

/// The candidates by the path of their struct.
#[derive(Default)]
struct Candidates<'a>(BTreeMap<Vec<String>, Vec<Candidate<'a>>>);

impl Shape {
    /// Replaces the names in the paths of one header by the keys of the matching columns. `others` has the pins that
    /// the table may lack, and the columns of earlier headers.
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
    let mut found: BTreeMap<String, &str> = BTreeMap::new();
    let mut taken = BTreeSet::new();
    for rank in 0..4 {
        for name in &names {
            if found.contains_key(name.as_str()) {
                continue;
            }
            let spelling = if rank < 2 { (*name).clone() } else { name.to_lowercase() };
            let is_match = |candidate: &&Candidate<'_>| {
                candidate.spellings.get(rank) == Some(&spelling) && !taken.contains(candidate.key)
            };
            if let Some(candidate) = candidates.iter().find(is_match) {
                taken.insert(candidate.key);
                found.insert((*name).clone(), candidate.key);
            }
        }
    }

    for name in names {
        if let Some(key) = found.get(name.as_str()) {
            (*key).clone_into(name);
        }
    }
}
