//! What a shape tells its user: the columns with their misfits, and sentences about what has no column.

use quantity::counted;

use crate::shape::kind::Kind;
use crate::shape::names::plain_name;
use crate::shape::pins::{ITEMS, path_text};
use crate::shape::tree::{Count, FIELDS_MAX, LEAVES_MAX, NESTED_LEAVES_MAX, Node, Shape};

/// A column of a table that shapes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShapedColumn {
    /// The keys that lead to its values, as [`Pin::new`](crate::Pin::new) reads them.
    pub path: String,
    /// The same with the names that SQL shows.
    pub name: String,
    /// Its type.
    pub kind: Kind,
    /// The record that made it.
    pub since: u64,
    /// The record whose fraction made a double of a long.
    pub widened_at: Option<u64>,
    /// Whether a person has chosen the type.
    pub is_pinned: bool,
    /// Whether another key had its name first.
    pub is_renamed: bool,
    /// How many of its values are in `_rest`, and not in its cells.
    pub misfits: u64,
    /// The first record with such a value.
    pub first_misfit: Option<u64>,
    /// The type that would take all of them.
    pub mend: Option<Kind>,
    /// How many cells show another form than the record had, which is in `_exact`.
    pub conversions: u64,
}

impl Shape {
    /// Returns all columns, each before those within it.
    pub fn columns(&self) -> Vec<ShapedColumn> {
        let mut columns = Vec::new();
        visit(&self.root, &mut Vec::new(), &mut |way, node| {
            let (keys, tally) = (|| way.iter().map(|node| node.key.as_str()), &node.tally);
            columns.push(ShapedColumn {
                path: path_text(keys()),
                name: path_text(way.iter().map(|node| if node.key == ITEMS { ITEMS } else { &node.name })),
                kind: node.kind,
                since: node.since,
                widened_at: node.widened_at,
                is_pinned: self.pins.iter().any(|pin| keys().eq(&pin.path)),
                is_renamed: node.key != ITEMS && !node.name.eq_ignore_ascii_case(&plain_name(&node.key)),
                misfits: tally.misfits.times,
                first_misfit: tally.misfits.first,
                mend: tally.mend,
                conversions: tally.conversions,
            });
        });
        columns
    }

    /// Returns how many values are in no column, but in `_rest` or `_raw`.
    pub fn misfits(&self) -> u64 {
        fn below(node: &Node) -> u64 {
            node.tally.misfits.times + node.tally.refused.times + node.fields.iter().map(below).sum::<u64>()
        }
        self.unread.times + self.framed.times + below(&self.root)
    }

    /// Returns a sentence for each kind of records and keys that have no column, and for each pin without one.
    pub fn notes(&self) -> Vec<String> {
        let said = |count: Count, noun, what: &str| {
            count
                .first
                .map(|first| format!("{} {what}; the first is in record {first}", counted(count.times, noun)))
        };
        let leaves = self.root.leaves();
        let refused = |path: &str, node: &Node| {
            let is_at_top = path.is_empty();
            let limit = if leaves >= LEAVES_MAX || (!is_at_top && leaves >= NESTED_LEAVES_MAX) {
                format!(", or the table has too many columns ({leaves})")
            } else if !is_at_top && node.fields.len() >= FIELDS_MAX {
                format!(", or the object has over {FIELDS_MAX} keys")
            } else {
                String::new()
            };
            let place = if is_at_top { "at the top".to_owned() } else { format!("of {path}") };
            let what =
                format!("{place} went into _rest, because the key looks like an id, a day or a path{limit}");
            said(node.tally.refused, "value", &what)
        };
        let mut notes = Vec::new();
        notes.extend(said(self.unread, "record", "could not be read as JSON, and went into _raw"));
        let framed = "had the frame of a Schema Registry, and went into _raw, because Loghold knows no registry and makes columns only of plain JSON";
        notes.extend(said(self.framed, "value", framed));
        notes.extend(said(self.root.tally.misfits, "record", "had no object, and went into _rest"));
        notes.extend(refused("", &self.root));
        let mut unused: Vec<_> = self.pins.iter().collect();
        visit(&self.root, &mut Vec::new(), &mut |way, node| {
            let keys = || way.iter().map(|node| node.key.as_str());
            notes.extend(refused(&path_text(keys()), node));
            unused.retain(|pin| !keys().eq(&pin.path));
        });
        notes.extend(unused.iter().map(|pin| format!("the pin of {pin} has no value yet")));
        notes
    }
}

/// Calls a function with each column below this one, and the columns that lead to it, itself included.
fn visit<'n>(node: &'n Node, way: &mut Vec<&'n Node>, each: &mut dyn FnMut(&[&'n Node], &'n Node)) {
    for field in &node.fields {
        way.push(field);
        each(way, field);
        visit(field, way, each);
        way.pop();
    }
}
