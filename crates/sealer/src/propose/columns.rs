//! Proposes the columns of a table: chooses the keys that become columns, and a name and a type for each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chrono::{Offset, Utc};

use super::new_name;
use super::sample::Sample;
use super::seen::Seen;
use super::text::quoted;
use super::words::Words;
use crate::plan::RESERVED;
use crate::values::column::{Encoding, Type, TypeSet};
use crate::values::json::Json;
use crate::values::json_path::JsonPath;
use crate::values::value::{Cell, Spelling, fill};

/// The columns of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ColumnLines {
    /// The line of each column in a plan.
    pub(super) lines: Vec<String>,
    /// Whether the columns contain everything that is in the records.
    pub(super) are_all: bool,
    /// Whether some time names no zone.
    pub(super) need_zone: bool,
}

impl ColumnLines {
    /// Proposes at most `max` columns for these records. The places in `said` need none, because the plan
    /// mentions them already.
    pub(super) fn of(sample: &Sample<'_>, said: &[&str], max: usize) -> ColumnLines {
        let mut tree = KeyTree::default();
        sample.documents().for_each(|(_, document)| tree.root.add(&document, &mut tree.count));
        let (paths, are_all) = tree.choose(max);
        let paths = paths.iter().filter(|path| !said.contains(&path.as_str()));
        let candidate = |path| Candidate { path, seen: Seen::default(), types: Vec::new() };
        let mut columns: Vec<Candidate> =
            paths.filter_map(|path| JsonPath::new(path)).map(candidate).collect();
        for (_, document) in sample.documents() {
            for column in &mut columns {
                column.path.find(&document).into_iter().for_each(|value| column.seen.add(value));
            }
        }
        columns.iter_mut().for_each(Candidate::suggest);
        for (_, document) in sample.documents() {
            for column in &mut columns {
                column.check(&document);
            }
        }
        let mut names = BTreeSet::from(RESERVED.map(str::to_owned));
        let lines = columns.iter().map(|column| column.line(&mut names)).collect();
        ColumnLines { lines, are_all, need_zone: columns.iter().any(Candidate::needs_zone) }
    }
}

/// A possible column.
#[derive(Debug)]
struct Candidate {
    path: JsonPath,
    seen: Seen,
    /// The types that may fit, the best one first.
    types: Vec<Type>,
}

impl Candidate {
    fn suggest(&mut self) {
        let key = self.path.as_str().rsplit('.').next().unwrap_or_default();
        self.types = self.seen.types(&Words::of(key)).iter().filter_map(|name| Type::of_name(name)).collect();
    }

    /// Drops the types that would reject this record.
    fn check(&mut self, document: &Json<'_>) {
        let spelling = Spelling { types: TypeSet::Common, encoding: Encoding::Hex, zone: Some(Utc.fix()) };
        if let Some(value) = self.path.find(document) {
            self.types.retain(|of| fill(&mut Cell::Null, of, value, spelling).is_ok());
        }
    }

    fn type_name(&self) -> String {
        self.types.first().map(Type::name).unwrap_or_default()
    }

    fn needs_zone(&self) -> bool {
        self.seen.needs_zone() && self.type_name().contains("timestamp")
    }

    /// Returns the column as a plan writes it.
    fn line(&self, names: &mut BTreeSet<String>) -> String {
        let path = self.path.as_str();
        let (name, type_name) = (column_name(path, names), self.type_name());
        let from = if name == path { String::new() } else { format!(", from = {}", quoted(path)) };
        let line = format!("  {{ name = {}, type = {}{from} }},", quoted(&name), quoted(&type_name));
        match self.seen.unit(&type_name) {
            Some(unit) => format!("{line}  # {unit} since 1970"),
            None if self.seen.is_nothing() => format!("{line}  # null in all that was looked at"),
            None => line,
        }
    }
}

/// Returns a new name that resembles the key, and that SQL accepts without quotes.
fn column_name(path: &str, names: &mut BTreeSet<String>) -> String {
    let plain: String =
        path.chars().map(|letter| if letter.is_alphanumeric() { letter } else { '_' }).collect();
    let plain = if path.starts_with('_') { plain.as_str() } else { plain.trim_start_matches('_') };
    new_name(if plain.is_empty() { "column" } else { plain }, '_', names)
}

/// How many different keys are examined. Nobody would read a plan with more.
const PLACES_MAX: usize = 10_000;
/// Longer paths get no column, so that the plan stays readable.
const PATH_BYTES_MAX: usize = 128;
/// Values that are nested more deeply stay JSON.
const DEPTH_MAX: usize = 4;
/// If an object has more keys, and each record has only a few of them, then the keys are data.
const KEYS_MAX: usize = 16;

/// A key, and the keys within its values.
#[derive(Debug, Default)]
struct KeyNode {
    /// Its number in the order in which the keys appeared.
    order: usize,
    /// How often its value was an object.
    maps: usize,
    /// How often its value was neither an object nor null.
    others: usize,
    keys: BTreeMap<String, KeyNode>,
}

/// The keys of some records.
#[derive(Debug, Default)]
struct KeyTree {
    root: KeyNode,
    /// How many new keys appeared. Those after the first [`PLACES_MAX`] are not examined.
    count: usize,
}

impl KeyTree {
    /// Chooses at most `columns_max` places for columns, in the order of the records' keys. If there are too
    /// many, objects stay whole, and then rare keys are left out. Returns whether the places contain
    /// everything that is in the records.
    fn choose(&self, columns_max: usize) -> (Vec<String>, bool) {
        let (mut found, mut are_all) = (Vec::new(), true);
        for depth in (1..=DEPTH_MAX).rev() {
            found.clear();
            are_all = self.root.choose("", depth, &mut found);
            if found.len() <= columns_max {
                break;
            }
        }
        are_all &= self.count <= PLACES_MAX && found.len() <= columns_max;
        let mut places: Vec<(usize, (usize, String))> = found.into_iter().enumerate().collect();
        places.sort_by_key(|(order, (times, _))| (Reverse(*times), *order));
        places.truncate(columns_max);
        places.sort_by_key(|(order, _)| *order);
        // A key that contains a dot may have the same path as a nested key. One column is enough, because its
        // path finds either.
        let mut known = BTreeSet::new();
        let paths = places.into_iter().map(|(_, (_, path))| path);
        (paths.filter(|path| known.insert(path.clone())).collect(), are_all)
    }
}

impl KeyNode {
    /// Adds a value. `count` is the number of keys in the whole tree.
    fn add(&mut self, value: &Json<'_>, count: &mut usize) {
        let Json::Map(map) = value else {
            self.others += usize::from(*value != Json::Null);
            return;
        };
        self.maps += 1;
        for (key, value) in map {
            if !self.keys.contains_key(&**key) {
                *count += 1;
                if *count > PLACES_MAX {
                    continue;
                }
                self.keys.insert(key.to_string(), KeyNode { order: *count, ..KeyNode::default() });
            }
            self.keys.get_mut(&**key).into_iter().for_each(|place| place.add(value, count));
        }
    }

    /// Finds the places that could be columns, with the number of records that have them. Returns false if
    /// a plan cannot name some of them.
    fn choose(&self, path: &str, depth: usize, found: &mut Vec<(usize, String)>) -> bool {
        let mut keys: Vec<(&String, &KeyNode)> = self.keys.iter().collect();
        keys.sort_by_key(|(_, place)| place.order);
        let mut are_all = true;
        for (key, place) in keys {
            let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            if !is_nameable(&path) {
                are_all = false;
            } else if depth > 1 && place.is_record(&path) {
                are_all &= place.choose(&path, depth - 1, found);
            } else {
                found.push((place.times(), path));
            }
        }
        are_all
    }

    /// Returns how often it had a value.
    fn times(&self) -> usize {
        self.maps + self.others
    }

    /// Whether each of its keys can be a column.
    fn is_record(&self, path: &str) -> bool {
        let times = self.keys.values().map(KeyNode::times).sum::<usize>();
        let is_sparse = self.keys.len() > KEYS_MAX && times < self.maps.saturating_mul(self.keys.len()) / 3;
        let is_name = |key: &String| {
            is_nameable(&format!("{path}.{key}"))
                && !key.starts_with("0x")
                && !key.bytes().all(|byte| byte.is_ascii_digit())
        };
        self.others == 0 && !is_sparse && !self.keys.is_empty() && self.keys.keys().all(is_name)
    }
}

fn is_nameable(path: &str) -> bool {
    quoted(path).len() <= PATH_BYTES_MAX && JsonPath::new(path).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_has_a_name_of_its_own() {
        let mut names = BTreeSet::from(RESERVED.map(str::to_owned));
        let found = [
            "user.country",
            "user_country",
            "ID",
            "id",
            "chunk",
            "Block_Number",
            "@timestamp",
            "_id",
            "日",
            "..",
            "a b",
        ]
        .map(|path| column_name(path, &mut names));
        assert_eq!(
            found,
            [
                "user_country",
                "user_country_2",
                "ID",
                "id_2",
                "chunk_2",
                "Block_Number_2",
                "timestamp",
                "_id",
                "日",
                "column",
                "a_b"
            ]
        );
    }

    fn chosen(documents: &[&str], columns_max: usize) -> (String, bool) {
        let mut tree = KeyTree::default();
        for document in documents {
            tree.root.add(&Json::parse(document.as_bytes()).unwrap(), &mut tree.count);
        }
        let (paths, are_all) = tree.choose(columns_max);
        (paths.join(" "), are_all)
    }

    #[test]
    fn objects_are_taken_apart_as_far_as_they_are_alike() {
        let documents = [
            r#"{"z":1,"user":{"id":1,"at":{"b":{"c":{"d":1}}}},"any":{"a":1},"none":{},"a.b":1}"#,
            r#"{"user":null,"any":2,"new":1}"#,
        ];
        assert_eq!(chosen(&documents, 9), ("z user.id user.at.b.c any none a.b new".to_owned(), true));
        assert_eq!(chosen(&documents, 6), ("z user any none a.b new".to_owned(), true));
        assert_eq!(chosen(&documents, 2), ("z any".to_owned(), false));
    }

    #[test]
    fn rare_keys_are_left_out_first() {
        assert_eq!(chosen(&[r#"{"a":1,"b":1,"c":1}"#, r#"{"b":1,"c":1}"#], 2), ("b c".to_owned(), false));
    }

    #[test]
    fn an_object_that_maps_names_stays_whole() {
        let documents: Vec<String> = (0..40).map(|id| format!(r#"{{"scores":{{"u{id}":1}}}}"#)).collect();
        let documents: Vec<&str> = documents.iter().map(String::as_str).collect();
        assert_eq!(chosen(&documents, 99), ("scores".to_owned(), true));
        for keys in [r#"{"1":1}"#, r#"{"0xab":1}"#, r#"{"":1}"#, r#"{"a.":1}"#] {
            assert_eq!(chosen(&[&format!(r#"{{"a":{keys}}}"#)], 99), ("a".to_owned(), true), "{keys}");
        }
    }

    #[test]
    fn keys_that_a_plan_cannot_name_are_left_out() {
        let long = "x".repeat(PATH_BYTES_MAX + 1);
        assert_eq!(chosen(&[&format!(r#"{{"":1,"a..b":1,"{long}":1,"c":1}}"#)], 99), ("c".to_owned(), false));
        let many: Vec<String> = (0..=PLACES_MAX).map(|key| format!("\"a{key}\":1")).collect();
        assert!(!chosen(&[&format!("{{{}}}", many.join(","))], PLACES_MAX).1);
    }
}
