//! `Group`: the records of one table. `Kinds`: finds a key with few values that divides the records into
//! kinds with different keys. Each kind gets a table of its own.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::new_name;
use super::sample::{Sample, entries};
use super::words::Words;
use crate::values::json::Json;
use crate::values::json_path::JsonPath;

/// The highest number of tables in a plan.
const TABLES_MAX: usize = 62;
/// File names may be longer, but they would be hard to read.
const NAME_CHARS_MAX: usize = 60;

/// The records of one table, and the condition that selects them.
#[derive(Clone, Debug, Default)]
pub(super) struct Group<'a> {
    pub(super) type_no: Option<u32>,
    /// A place, and the value that all of them have there, as text.
    pub(super) kind: Option<(JsonPath, String)>,
    /// The name of the table.
    pub(super) name: String,
    pub(super) sample: Sample<'a>,
}

impl<'a> Group<'a> {
    /// Groups the records by their type numbers, and by the kinds that they name.
    pub(super) fn all(sample: &Sample<'a>) -> Vec<Group<'a>> {
        let types = Group::by_type(sample);
        let kinds: Vec<Group<'a>> = types.iter().flat_map(Group::divide).collect();
        let mut groups = if kinds.len() <= TABLES_MAX { kinds } else { types };
        let mut names = BTreeSet::new();
        for group in &mut groups {
            group.name = file_name(&group.name, &mut names);
        }
        groups
    }

    /// Returns a group for each type number if the types have different keys, or else one group for all.
    fn by_type(sample: &Sample<'a>) -> Vec<Group<'a>> {
        let types = sample.by_type();
        let columns = types.values().filter(|sample| sample.has_columns()).count();
        let is_mixed = columns > 0 && columns < types.len();
        if types.len() > KINDS_MAX || !(is_mixed || Kinds::of(sample).are_types()) {
            return vec![Group { name: "records".to_owned(), sample: sample.clone(), ..Group::default() }];
        }
        let group = |(type_no, sample)| Group {
            type_no: Some(type_no),
            name: format!("type-{type_no}"),
            sample,
            ..Group::default()
        };
        types.into_iter().map(group).collect()
    }

    fn divide(&self) -> Vec<Group<'a>> {
        if !self.sample.has_columns() {
            return vec![self.clone()];
        }
        let kinds = Kinds::of(&self.sample);
        let Some((place, values)) = kinds.divide() else {
            // If all records of a type name the same kind, the table is named after it.
            let name = kinds.name().filter(|_| self.type_no.is_some());
            return vec![Group { name: name.map_or_else(|| self.name.clone(), plural), ..self.clone() }];
        };
        let mut samples = self.sample.by(|document| value_at(document, place));
        let group = |value: &String| Group {
            type_no: self.type_no,
            kind: Some((place.clone(), value.clone())),
            name: if value.bytes().any(|byte| byte.is_ascii_alphabetic()) {
                plural(value)
            } else {
                format!("{}-{value}", place.as_str())
            },
            sample: samples.remove(&Some(value.clone())).unwrap_or_default(),
        };
        values.iter().map(group).collect()
    }
}

/// Returns the plural of a name if it only takes an `s`: `blocks` for `block`.
fn plural(name: &str) -> String {
    let is_word = name.len() > 2 && name.bytes().all(|letter| letter.is_ascii_lowercase());
    // Not for words such as `clicked`, `data`, `news` and `entry`.
    let is_odd = name.ends_with(['a', 'h', 'i', 'o', 's', 'x', 'y', 'z'])
        || name.ends_with("ed")
        || name.ends_with("ing");
    if is_word && !is_odd { format!("{name}s") } else { name.to_owned() }
}

/// Returns a name that is valid for a file, and that no other table has.
fn file_name(text: &str, names: &mut BTreeSet<String>) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
    let plain: String =
        text.chars().take(NAME_CHARS_MAX).map(|letter| if is_plain(letter) { letter } else { '-' }).collect();
    let plain = plain.trim_start_matches(['.', '_', '-']);
    new_name(if plain.is_empty() { "records" } else { plain }, '-', names)
}

/// The highest number of kinds. If a key has more values, they are probably names or countries.
const KINDS_MAX: usize = 24;
/// Longer values do not name a kind.
const VALUE_BYTES_MAX: usize = 64;
/// How many different keys are compared at most.
const KEYS_MAX: usize = 10_000;
/// How many places are examined at most.
const PLACES_MAX: usize = 64;
/// How deeply these places may be nested.
const DEPTH_MAX: usize = 3;

/// Keys with these names usually name the kind, so that a few records are enough.
const KIND_NAMES: &str = "kind type event eventtype eventname recordtype messagetype msgtype entity entitytype \
    objecttype table topic";
/// The largest share of keys that records of different kinds may have in common. Keys that all records have
/// do not count.
const SHARED_MAX: f64 = 0.4;
/// How much larger this share must be for records of the same kind.
const GAP_MIN: f64 = 0.25;
/// How many records are needed for each value of a key that has none of these names.
const RECORDS_EACH_MIN: usize = 5;

/// The keys of some records, and the places that might divide them.
#[derive(Debug, Default)]
struct Kinds {
    /// The number of each key, also of keys in nested objects.
    keys: BTreeMap<String, usize>,
    /// The keys of each record.
    records: Vec<Vec<usize>>,
    /// The records divided by their type numbers.
    types: Division,
    /// The records divided by their values at a place.
    divisions: Vec<(JsonPath, Division)>,
}

/// Records divided by their values.
#[derive(Debug, Default)]
struct Division {
    values: Vec<String>,
    /// For each record, the index of its value.
    of_records: Vec<usize>,
}

/// The share of their keys that two records have in common.
#[derive(Clone, Copy, Debug)]
struct Shared {
    by_same: f64,
    by_different: f64,
    /// Like `by_different`, but with the keys that all records have.
    by_different_of_all: f64,
    /// The number of kinds that only have those keys.
    bare: usize,
}

/// Returns the value at a place, if it can be a table's condition.
fn value_at(document: &Json<'_>, place: &JsonPath) -> Option<String> {
    place.find(document).and_then(as_condition)
}

fn as_condition(value: &Json<'_>) -> Option<String> {
    value.compared().filter(|text| text.len() <= VALUE_BYTES_MAX).map(Cow::into_owned)
}

impl Kinds {
    fn of(sample: &Sample<'_>) -> Kinds {
        let mut kinds = Kinds::default();
        sample.documents().for_each(|(record, document)| kinds.add(&document, record.type_no.0));
        kinds
    }

    fn add(&mut self, document: &Json<'_>, type_no: u32) {
        if self.records.is_empty() {
            let mut places = places(document);
            places.sort_by_key(|place| !is_name(place));
            places.truncate(PLACES_MAX);
            self.divisions = places.into_iter().map(|place| (place, Division::default())).collect();
        }
        self.types.add(type_no.to_string());
        self.divisions.retain_mut(|(place, division)| {
            value_at(document, place).is_some_and(|value| division.add(value))
        });
        let mut keys = BTreeSet::new();
        for (key, value) in entries(document) {
            keys.extend(self.number(key.to_string()));
            keys.extend(entries(value).iter().filter_map(|(inner, _)| self.number(format!("{key}.{inner}"))));
        }
        self.records.push(keys.into_iter().collect());
    }

    fn number(&mut self, key: String) -> Option<usize> {
        let next = self.keys.len();
        if next == KEYS_MAX {
            return self.keys.get(&key).copied();
        }
        Some(*self.keys.entry(key).or_insert(next))
    }

    /// Returns true if records with different type numbers have different keys.
    fn are_types(&self) -> bool {
        let types = self.types.values.len();
        (2..=KINDS_MAX).contains(&types) && self.shared(&self.types).are_kinds(types)
    }

    /// Returns the place whose values divide the records best, and the values in the order in which they
    /// appeared.
    fn divide(&self) -> Option<(&JsonPath, &[String])> {
        let divides = self.divisions.iter().filter(|(_, division)| division.values.len() > 1);
        let judged = divides.filter_map(|(place, division)| {
            let shared = self.shared(division);
            let is_sure = is_name(place)
                || (self.records.len() >= RECORDS_EACH_MIN * division.values.len()
                    && shared.by_different_of_all <= SHARED_MAX);
            (is_sure && shared.are_kinds(division.values.len())).then_some((shared, place, division))
        });
        let best = judged.max_by(|(shared, place, division), (other, other_place, other_division)| {
            let by_name = is_name(place).cmp(&is_name(other_place));
            let by_gap = shared.gap().total_cmp(&other.gap());
            by_name.then(by_gap).then(other_division.values.len().cmp(&division.values.len()))
        });
        best.map(|(_, place, division)| (place, division.values.as_slice()))
    }

    /// Returns the kind if all records name the same one.
    fn name(&self) -> Option<&str> {
        self.divisions.iter().find_map(|(place, division)| match division.values.as_slice() {
            [name] if is_name(place) => Some(name.as_str()),
            _ => None,
        })
    }

    fn shared(&self, division: &Division) -> Shared {
        let mut groups = vec![(0, vec![0; self.keys.len()]); division.values.len()];
        let mut all = vec![0; self.keys.len()];
        for (keys, value) in self.records.iter().zip(&division.of_records) {
            let Some((records, counts)) = groups.get_mut(*value) else { continue };
            *records += 1;
            for key in keys {
                counts.get_mut(*key).into_iter().for_each(|count| *count += 1);
                all.get_mut(*key).into_iter().for_each(|count| *count += 1);
            }
        }
        let share = |(records, counts): &(u32, Vec<u32>)| -> Vec<f64> {
            counts.iter().map(|count| f64::from(*count) / f64::from(*records)).collect()
        };
        let shares: Vec<Vec<f64>> = groups.iter().map(share).collect();
        let vary = |share: &Vec<f64>| -> Vec<f64> {
            let varying = share.iter().zip(&all).filter(|(_, count)| **count < self.records.len());
            varying.map(|(share, _)| *share).collect()
        };
        let varying: Vec<Vec<f64>> = shares.iter().map(vary).collect();
        Shared {
            by_same: mean(varying.iter().map(|one| common(one, one))),
            by_different: mean(pairs(&varying)),
            by_different_of_all: mean(pairs(&shares)),
            bare: varying.iter().filter(|share| share.iter().all(|share| *share < 0.5)).count(),
        }
    }
}

/// Returns the places with a value that can be a table's condition.
fn places(document: &Json<'_>) -> Vec<JsonPath> {
    let mut found = Vec::new();
    let mut left = vec![(String::new(), document, 1)];
    while let Some((above, value, depth)) = left.pop() {
        for (key, value) in entries(value) {
            let path = format!("{above}{key}");
            if !entries(value).is_empty() && depth < DEPTH_MAX {
                left.push((format!("{path}."), value, depth + 1));
            }
            found.extend(as_condition(value).and_then(|_| JsonPath::new(&path)));
        }
    }
    found
}

fn is_name(place: &JsonPath) -> bool {
    let key = place.as_str().rsplit('.').next().unwrap_or_default();
    KIND_NAMES.split(' ').any(|name| name == Words::of(key).joined())
}

impl Division {
    /// Adds a record's value. Returns false if there are too many different values.
    fn add(&mut self, value: String) -> bool {
        let known = self.values.iter().position(|other| *other == value);
        self.of_records.push(known.unwrap_or(self.values.len()));
        if known.is_none() && self.values.len() <= KINDS_MAX {
            self.values.push(value);
        }
        self.values.len() <= KINDS_MAX
    }
}

impl Shared {
    fn gap(self) -> f64 {
        self.by_same - self.by_different
    }

    /// One of several kinds may have no keys of its own. With only two kinds, that would rather be a single
    /// kind with optional keys.
    fn are_kinds(self, count: usize) -> bool {
        self.by_different <= SHARED_MAX && self.gap() >= GAP_MIN && self.bare <= usize::from(count > 2)
    }
}

fn pairs(shares: &[Vec<f64>]) -> impl Iterator<Item = f64> {
    let others = |index| shares.iter().skip(index + 1);
    shares.iter().enumerate().flat_map(move |(index, one)| others(index).map(|other| common(one, other)))
}

/// Returns the share of keys that records of two kinds have in common, of all keys that either has. The
/// arguments say how often each key occurs.
fn common(one: &[f64], other: &[f64]) -> f64 {
    let both: f64 = one.iter().zip(other).map(|(one, other)| one * other).sum();
    let either: f64 = one.iter().zip(other).map(|(one, other)| one + other - one * other).sum();
    if either > 0.0 { both / either } else { 1.0 }
}

fn mean(numbers: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = numbers.fold((0.0, 0.0), |(sum, count), number| (sum + number, count + 1.0));
    if count > 0.0 { sum / count } else { 1.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_put_in_the_plural_where_that_is_sure() {
        for (name, names) in [
            ("block", "blocks"),
            ("transaction", "transactions"),
            ("data", "data"),
            ("log", "logs"),
            ("logged", "logged"),
            ("booking", "booking"),
            ("PushEvent", "PushEvent"),
            ("order.paid", "order.paid"),
            ("entry", "entry"),
        ] {
            assert_eq!(plural(name), names);
        }
    }

    #[test]
    fn each_file_has_a_plain_name_of_its_own() {
        let mut names = BTreeSet::new();
        let found = ["a/b", "A b", "../é", "", "_rejected", "a-b", &"x".repeat(300)]
            .map(|text| file_name(text, &mut names));
        assert_eq!(
            found[..6],
            ["a-b", "A-b-2", "records", "records-2", "rejected", "a-b-3"].map(str::to_owned)
        );
        assert_eq!(found[6].len(), NAME_CHARS_MAX);
    }

    /// Returns the key that divides these records, and the number of kinds.
    fn divided(documents: &[String]) -> Option<(String, usize)> {
        let mut kinds = Kinds::default();
        for document in documents {
            kinds.add(&Json::parse(document.as_bytes()).unwrap(), 0);
        }
        kinds.divide().map(|(place, values)| (place.as_str().to_owned(), values.len()))
    }

    fn some(count: usize, document: impl Fn(usize) -> String) -> Vec<String> {
        (0..count).map(document).collect()
    }

    #[test]
    fn a_key_for_kinds_divides_few_records() {
        let documents =
            [r#"{"kind":"a","x":1,"id":1}"#, r#"{"kind":"b","y":1,"z":1,"id":2}"#].map(str::to_owned);
        assert_eq!(divided(&documents), Some(("kind".to_owned(), 2)));
        // With more records, a key of any name does.
        let documents = some(20, |id| format!(r#"{{"w":{0},"x{0}":1,"y{0}":1,"all":1}}"#, id % 2));
        assert_eq!(divided(&documents), Some(("w".to_owned(), 2)));
        assert_eq!(divided(&documents[..4]), None);
    }

    #[test]
    fn records_that_are_alike_are_not_divided() {
        // A single kind, in which some records have more keys.
        let level = |id| format!(r#"{{"type":{},"at":1{}}}"#, id % 2, ["", r#","line":1,"why":1"#][id % 2]);
        assert_eq!(divided(&some(100, level)), None);
        let country = |id| format!(r#"{{"country":{0},"a":1,"b":1,"c":1,"tax{0}":1}}"#, id % 2);
        assert_eq!(divided(&some(100, country)), None);
        let optional = |id| format!(r#"{{"type":{},"a":1,"b":1,"{}":1}}"#, id % 2, ["c", "d"][id / 2 % 2]);
        assert_eq!(divided(&some(100, optional)), None);
        let names = |id| format!(r#"{{"type":"{id}","a{id}":1}}"#);
        assert_eq!(divided(&some(KINDS_MAX, names)), Some(("type".to_owned(), KINDS_MAX)));
        assert_eq!(divided(&some(KINDS_MAX + 1, names)), None);
    }

    #[test]
    fn a_key_that_some_records_lack_divides_nothing() {
        let documents = some(20, |id| {
            if id == 9 { r#"{"z":1}"#.to_owned() } else { format!(r#"{{"type":{0},"a{0}":1}}"#, id % 2) }
        });
        assert_eq!(divided(&documents), None);
    }
}
