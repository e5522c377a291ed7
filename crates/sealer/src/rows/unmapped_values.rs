//! Finds *unmapped* values: those in a record's JSON that no column of the plan stores. They are in no chunk, so the
//! sealer reports them to the user.
//!
//! `MappedPaths` is the tree of the paths that the plan stores. Each record is compared with it, and `UnmappedValues` counts
//! the remaining keys.

use std::fmt::{self, Write};

use quantity::counted;
use rtrans::TransId;

use crate::plan::{Numbering, Plan};
use crate::values::json::Json;
use crate::values::json_path::{JsonPath, Keys, index_of};

/// The maximum number of keys that are counted separately. More would not help to correct a plan.
const KEYS_MAX: usize = 20;
/// A longer key is data rather than a field name.
const KEY_BYTES_MAX: usize = 200;

/// The unmapped values: those that no column reads. Nulls do not count, nor do records that a raw table or
/// `_rejected.parquet` keeps. `loghold seal` prints this as a sentence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnmappedValues {
    keys: Vec<String>,
    /// One for each key.
    counts: Vec<UnmappedCount>,
    /// The shared count of all keys beyond `KEYS_MAX`, or longer than `KEY_BYTES_MAX`.
    others: Option<UnmappedCount>,
}

/// The records in which one key had an unmapped value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnmappedCount {
    /// The number of records.
    pub records: u64,
    /// The first of them.
    pub first: TransId,
    /// The last of them, so that a record counts once.
    last: TransId,
}

impl UnmappedValues {
    /// Returns the first 20 keys in the order in which they appeared, written as a column's `from` would name them.
    /// The empty key stands for a record that is a scalar.
    pub fn keys(&self) -> impl Iterator<Item = (&str, UnmappedCount)> {
        self.keys.iter().map(String::as_str).zip(self.counts.iter().copied())
    }

    /// Returns one count for all keys that [`UnmappedValues::keys`] omits: those after the first 20, and very long ones.
    pub fn others(&self) -> Option<UnmappedCount> {
        self.others
    }

    /// Returns true if there was no unmapped value.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.others.is_none()
    }

    /// Counts an unmapped value of `key` in the record `id`. For `search_start`, see [`index_of`].
    fn count(&mut self, key: &str, id: TransId, search_start: &mut usize) {
        let first_count = UnmappedCount { records: 1, first: id, last: id };
        let count = match index_of(&self.keys, key, search_start) {
            Some(index) => self.counts.get_mut(index),
            None if self.keys.len() < KEYS_MAX && key.len() <= KEY_BYTES_MAX => {
                self.keys.push(key.to_owned());
                Some(self.counts.push_mut(first_count))
            }
            None => Some(self.others.get_or_insert(first_count)),
        };
        if let Some(count) = count.filter(|count| count.last != id) {
            count.records += 1;
            count.last = id;
        }
    }
}

impl fmt::Display for UnmappedValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name =
            |key: &str| if key.is_empty() { "the value itself".to_owned() } else { format!("{key:?}") };
        let others = self.others.map(|count| ("other keys".to_owned(), count));
        let named_counts: Vec<_> = self.keys().map(|(key, count)| (name(key), count)).chain(others).collect();
        f.write_str("no column takes")?;
        for (index, equal_counts) in named_counts.chunk_by(|(_, one), (_, other)| one == other).enumerate() {
            let Some((_, UnmappedCount { records, first, .. })) = equal_counts.first() else { continue };
            let names = equal_counts.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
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

    /// Adds a table. Indexes above 63 share the last bit, but a parsed plan never has that many tables.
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
    whole_tables: TableSet,
    /// The tables that store a value nested within it.
    partial_tables: TableSet,
    keys: Vec<String>,
    /// One for each key.
    children: Vec<PathNode>,
}

/// The JSON paths whose values a plan's tables store.
#[derive(Debug)]
pub(crate) struct MappedPaths {
    root: PathNode,
    /// For each top-level key that the parser keeps, the tables that store its whole value. This avoids a search of the
    /// tree for nearly every value.
    whole_tables: Vec<TableSet>,
}

/// The traversal of one record in search of unmapped values.
struct Traversal<'a> {
    unmapped: &'a mut UnmappedValues,
    id: TransId,
    /// The tables that got a row for the record.
    tables: TableSet,
    /// The path of the current value's parent, with a trailing dot.
    parent_path: String,
    /// Where the next search in `unmapped`'s keys begins.
    search_start: usize,
}

impl MappedPaths {
    /// Documents must be parsed with these `keys`.
    pub(crate) fn new(plan: &Plan, keys: &Keys) -> MappedPaths {
        let mut root = PathNode::default();
        if let Numbering::Fields(fields) = &plan.numbering {
            // Every table stores these fields, in its column `block_number`.
            for field in fields {
                root.add(field, TableSet::ALL);
            }
        }
        for (index, table) in plan.tables.iter().enumerate() {
            table.stored_paths().for_each(|path| root.add(path, TableSet::default().with(index)));
        }
        let whole_tables_of = |key: &String| root.find(key, &mut 0).map_or_default(|node| node.whole_tables);
        MappedPaths { whole_tables: keys.named().iter().map(whole_tables_of).collect(), root }
    }

    /// Counts a record's values that none of `tables` stores. These are the tables that got a row for it.
    pub(crate) fn count(
        &self,
        unmapped: &mut UnmappedValues,
        id: TransId,
        document: &Json<'_>,
        tables: TableSet,
    ) {
        let mut traversal = Traversal { unmapped, id, tables, parent_path: String::new(), search_start: 0 };
        let Json::Fields(keys, values) = document else {
            if !traversal.visit_children(&self.root, document) {
                // The record is a scalar, which is reported under the empty key.
                traversal.count_unmapped("");
            }
            return;
        };
        for ((key, value), whole_tables) in keys.iter().zip(values).zip(&self.whole_tables) {
            if !whole_tables.intersects(tables) {
                traversal.visit(&self.root, key, value, &mut 0);
            }
        }
        // After the values, the parser has appended the names of all keys that the plan does not mention.
        values.iter().skip(keys.len()).filter_map(Json::text).for_each(|key| traversal.count_unmapped(key));
    }
}

impl PathNode {
    /// Records that `tables` store the value at `path`, and creates the missing nodes.
    fn add(&mut self, path: &JsonPath, tables: TableSet) {
        let mut node = self;
        for key in path.as_str().split('.') {
            node.partial_tables.0 |= tables.0;
            let index = index_of(&node.keys, key, &mut 0).unwrap_or_else(|| {
                node.keys.push(key.to_owned());
                node.children.push(PathNode::default());
                node.children.len() - 1
            });
            let Some(child) = node.children.get_mut(index) else { return };
            node = child;
        }
        node.whole_tables.0 |= tables.0;
    }

    /// Returns the node for a record's key. A key with dots descends several levels, as a path does.
    fn find(&self, key: &str, search_start: &mut usize) -> Option<&PathNode> {
        if let Some(index) = index_of(&self.keys, key, search_start) {
            return self.children.get(index);
        }
        let (first, rest) = key.split_once('.')?;
        self.children.get(index_of(&self.keys, first, &mut 0)?)?.find(rest, &mut 0)
    }
}

impl Traversal<'_> {
    /// Visits the values in an object or a list. Returns false for any other value.
    fn visit_children(&mut self, node: &PathNode, value: &Json<'_>) -> bool {
        let search_start = &mut 0;
        match value {
            Json::Map(entries) => {
                for (key, value) in entries {
                    self.visit(node, key, value, search_start);
                }
            }
            Json::List(items) => {
                let mut key = String::new();
                for (index, item) in items.iter().enumerate() {
                    key.clear();
                    let _never_fails = write!(key, "{index}");
                    self.visit(node, &key, item, search_start);
                }
            }
            _ => return false,
        }
        true
    }

    /// Counts the unmapped values at or below `key`, which is a key or a list index within `parent`.
    fn visit(&mut self, parent: &PathNode, key: &str, value: &Json<'_>, search_start: &mut usize) {
        if matches!(value, Json::Null) {
            return;
        }
        match parent.find(key, search_start) {
            Some(node) if node.whole_tables.intersects(self.tables) => {}
            Some(node) if node.partial_tables.intersects(self.tables) => {
                let parent_path_len = self.parent_path.len();
                self.parent_path.extend([key, "."]);
                let is_container = self.visit_children(node, value);
                self.parent_path.truncate(parent_path_len);
                if !is_container {
                    self.count_unmapped(key);
                }
            }
            _ => self.count_unmapped(key),
        }
    }

    /// Counts `key` of the current parent as unmapped, under its full path.
    fn count_unmapped(&mut self, key: &str) {
        if self.parent_path.is_empty() {
            return self.unmapped.count(key, self.id, &mut self.search_start);
        }
        let parent_path_len = self.parent_path.len();
        self.parent_path.push_str(key);
        self.unmapped.count(&self.parent_path, self.id, &mut self.search_start);
        self.parent_path.truncate(parent_path_len);
    }
}
