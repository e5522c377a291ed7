//! `Untaken`: counts unmapped values, which no column of the plan reads, and which are therefore in no chunk.

use std::fmt::{self, Write};

use quantity::counted;
use rtrans::TransId;

use crate::plan::{Numbering, Plan};
use crate::values::json::Json;
use crate::values::json_path::{JsonPath, Keys, index_of};

/// More keys would not help to correct a plan, and records may have any number of them.
const KEYS_MAX: usize = 20;
/// A longer key is data rather than a field name.
const KEY_BYTES_MAX: usize = 200;

/// The unmapped values: those that no column reads. Nulls do not count, nor do records that a raw table or
/// `_rejected.parquet` keeps. `loghold seal` prints this as a sentence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias("unmapped values"))]
pub struct Untaken {
    keys: Vec<String>,
    /// One for each key.
    counts: Vec<UntakenCount>,
    others: Option<UntakenCount>,
}

/// The records in which one key had an unmapped value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UntakenCount {
    /// The number of records.
    pub records: u64,
    /// The first of them.
    pub first: TransId,
    /// The last of them, so that a record counts once.
    last: TransId,
}

impl Untaken {
    /// Returns the first 20 keys in the order in which they appeared, written as a column's `from` would name them.
    /// The empty key stands for a record that is a scalar.
    pub fn keys(&self) -> impl Iterator<Item = (&str, UntakenCount)> {
        self.keys.iter().map(String::as_str).zip(self.counts.iter().copied())
    }

    /// Returns the records with further keys, or with very long ones.
    pub fn others(&self) -> Option<UntakenCount> {
        self.others
    }

    /// Returns true if there was no unmapped value.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.others.is_none()
    }

    /// Counts a key of a record. The search for it begins at `next`.
    fn count(&mut self, key: &str, id: TransId, next: &mut usize) {
        let once = UntakenCount { records: 1, first: id, last: id };
        let count = match index_of(&self.keys, key, next) {
            Some(index) => self.counts.get_mut(index),
            None if self.keys.len() < KEYS_MAX && key.len() <= KEY_BYTES_MAX => {
                self.keys.push(key.to_owned());
                Some(self.counts.push_mut(once))
            }
            None => Some(self.others.get_or_insert(once)),
        };
        if let Some(count) = count.filter(|count| count.last != id) {
            count.records += 1;
            count.last = id;
        }
    }
}

impl fmt::Display for Untaken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name =
            |key: &str| if key.is_empty() { "the value itself".to_owned() } else { format!("{key:?}") };
        let others = self.others.map(|count| ("other keys".to_owned(), count));
        let all: Vec<_> = self.keys().map(|(key, count)| (name(key), count)).chain(others).collect();
        f.write_str("no column takes")?;
        for (index, alike) in all.chunk_by(|(_, one), (_, other)| one == other).enumerate() {
            let Some((_, UntakenCount { records, first, .. })) = alike.first() else { continue };
            let names = alike.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
            let comma = if index == 0 { "" } else { "," };
            let records = counted(*records, "record");
            write!(f, "{comma} {names} (in {records}, first in record {first})")?;
        }
        Ok(())
    }
}

/// A bit set of a plan's tables, by their indexes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableSet(u64);

impl TableSet {
    const ALL: TableSet = TableSet(u64::MAX);

    /// A parsed plan has fewer tables than this set has bits. Further ones share the last bit.
    pub(crate) fn with(self, table: usize) -> TableSet {
        TableSet(self.0 | 1 << table.min(63))
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn intersects(self, other: TableSet) -> bool {
        self.0 & other.0 != 0
    }
}

/// A node in the tree of the JSON paths that a plan reads.
#[derive(Debug, Default)]
struct PathNode {
    /// The tables that store the whole value at this path.
    whole: TableSet,
    /// The tables that store a part of it.
    part: TableSet,
    keys: Vec<String>,
    /// One for each key.
    below: Vec<PathNode>,
}

/// The JSON paths whose values a plan's tables store.
#[derive(Debug)]
pub(crate) struct MappedPaths {
    root: PathNode,
    /// For each key of the projection, the tables that store its whole value. This avoids a search for nearly every
    /// value.
    whole: Vec<TableSet>,
}

/// The traversal of one record in search of unmapped values.
struct Traversal<'a> {
    untaken: &'a mut Untaken,
    id: TransId,
    tables: TableSet,
    /// The path of the current value's parent, with a trailing dot.
    above: String,
    next: usize,
}

impl MappedPaths {
    /// Documents must be parsed with these `keys`.
    pub(crate) fn new(plan: &Plan, keys: &Keys) -> MappedPaths {
        let mut root = PathNode::default();
        if let Numbering::Fields(fields) = &plan.numbering {
            // Each table has it as `block_number`.
            for field in fields {
                root.add(field, TableSet::ALL);
            }
        }
        for (number, table) in plan.tables.iter().enumerate() {
            table.stored_paths().for_each(|path| root.add(path, TableSet::default().with(number)));
        }
        let whole = |key: &String| root.find(key, &mut 0).map(|node| node.whole).unwrap_or_default();
        MappedPaths { whole: keys.named().iter().map(whole).collect(), root }
    }

    /// Counts a record's values that none of `tables` stores. These are the tables that got a row for it.
    pub(crate) fn count(&self, untaken: &mut Untaken, id: TransId, document: &Json<'_>, tables: TableSet) {
        let mut traversal = Traversal { untaken, id, tables, above: String::new(), next: 0 };
        let Json::Fields(keys, values) = document else {
            if !traversal.enter(&self.root, document) {
                traversal.note("");
            }
            return;
        };
        for ((key, value), whole) in keys.iter().zip(values).zip(&self.whole) {
            if !whole.intersects(tables) {
                traversal.visit(&self.root, key, value, &mut 0);
            }
        }
        values.iter().skip(keys.len()).filter_map(Json::text).for_each(|key| traversal.note(key));
    }
}

impl PathNode {
    fn add(&mut self, path: &JsonPath, tables: TableSet) {
        let mut node = self;
        for key in path.as_str().split('.') {
            node.part.0 |= tables.0;
            let at = index_of(&node.keys, key, &mut 0).unwrap_or_else(|| {
                node.keys.push(key.to_owned());
                node.below.push(PathNode::default());
                node.below.len() - 1
            });
            let Some(below) = node.below.get_mut(at) else { return };
            node = below;
        }
        node.whole.0 |= tables.0;
    }

    /// Returns the node for a record's key. A key with dots descends several levels, as a path does.
    fn find(&self, key: &str, next: &mut usize) -> Option<&PathNode> {
        if let Some(at) = index_of(&self.keys, key, next) {
            return self.below.get(at);
        }
        let (first, rest) = key.split_once('.')?;
        self.below.get(index_of(&self.keys, first, &mut 0)?)?.find(rest, &mut 0)
    }
}

impl Traversal<'_> {
    /// Visits the values in an object or a list. Returns false for any other value.
    fn enter(&mut self, node: &PathNode, value: &Json<'_>) -> bool {
        let next = &mut 0;
        match value {
            Json::Map(entries) => entries.iter().for_each(|(key, value)| self.visit(node, key, value, next)),
            Json::List(items) => {
                let mut key = String::new();
                for (index, item) in items.iter().enumerate() {
                    key.clear();
                    let _never_fails = write!(key, "{index}");
                    self.visit(node, &key, item, next);
                }
            }
            _ => return false,
        }
        true
    }

    fn visit(&mut self, above: &PathNode, key: &str, value: &Json<'_>, next: &mut usize) {
        if matches!(value, Json::Null) {
            return;
        }
        match above.find(key, next) {
            Some(node) if node.whole.intersects(self.tables) => {}
            Some(node) if node.part.intersects(self.tables) => {
                let length = self.above.len();
                self.above.extend([key, "."]);
                let has_parts = self.enter(node, value);
                self.above.truncate(length);
                if !has_parts {
                    self.note(key);
                }
            }
            _ => self.note(key),
        }
    }

    fn note(&mut self, key: &str) {
        if self.above.is_empty() {
            return self.untaken.count(key, self.id, &mut self.next);
        }
        let length = self.above.len();
        self.above.push_str(key);
        self.untaken.count(&self.above, self.id, &mut self.next);
        self.above.truncate(length);
    }
}
