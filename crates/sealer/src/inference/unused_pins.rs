//! Adds placeholder columns for pins (type overrides) that have no value yet, so that a query can already refer to
//! them.
//!
//! A placeholder is in no file and in no stored schema. The first value creates the real column, with the same name and
//! another field id.

use std::borrow::Cow;

use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, looks_like_data, new_name, plain_name};
use crate::inference::pins::{ITEMS, Pin};
use crate::inference::tree::{FIELDS_MAX, NESTED_LEAVES_MAX, Node, Shape};

/// Field ids and schema versions from this number on are reserved for placeholders.
const PLACEHOLDER_MIN: u32 = 1 << 24;

impl Shape {
    /// Returns the schema that engines see, with the placeholder columns.
    pub(crate) fn with_unused_pins(&self) -> Cow<'_, Shape> {
        if self.pins.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut with_placeholders = self.clone();
        let mut last_id = PLACEHOLDER_MIN;
        // In a crowded table, inference creates no more structs or lists.
        let is_crowded = self.root.leaves() >= NESTED_LEAVES_MAX;

        // A pin whose name a system column already has gets no placeholder, because two columns of one name would
        // make the table unreadable.
        let collides_with_system_column = |step: &String| {
            self.unreserved_names()
                .into_iter()
                .flatten()
                .any(|name| name.eq_ignore_ascii_case(&plain_name(step)))
        };
        let drops: Vec<&Pin> = self.pins.iter().filter(|pin| pin.is_dropped()).collect();
        let is_dropped = |pin: &Pin| drops.iter().any(|dropped| dropped.drops(pin));
        let mut pins: Vec<&Pin> = self.pins.iter().collect();
        pins.retain(|pin| !pin.path.first().is_some_and(collides_with_system_column) && !is_dropped(pin));
        // An untyped guess (a column that a producer has declared without a type) gets a text placeholder. Those come
        // last, so that a pin on a field within such a column can make it a struct first.
        pins.sort_by_key(|pin| (pin.is_untyped(), pin.position()));

        for pin in pins {
            add_placeholders(&mut with_placeholders.root, pin, &pin.path, is_crowded, &mut last_id);
        }
        with_placeholders.sort_declared();

        if last_id > PLACEHOLDER_MIN {
            // ClickHouse caches columns by schema version, so each set of placeholders needs its own version.
            let digest = blake3::hash(format!("{} {:?}", self.changes, self.pins).as_bytes());
            let number = digest.as_bytes().first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
            with_placeholders.last_id = last_id;
            // The shift keeps the version within the range of an `i32`.
            with_placeholders.changes = PLACEHOLDER_MIN + (number >> 2);
        }
        Cow::Owned(with_placeholders)
    }
}

/// Adds the columns for the remaining `path` of a pin, unless inference would not create them for a real value.
fn add_placeholders(parent: &mut Node, pin: &Pin, path: &[String], is_crowded: bool, last_id: &mut u32) {
    let Some((step, rest)) = path.split_first() else { return };
    if parent.kind != if step == ITEMS { Kind::List } else { Kind::Struct } {
        return;
    }
    if let Some(existing_column) = parent.fields.iter_mut().find(|field| field.key == *step) {
        return add_placeholders(existing_column, pin, rest, is_crowded, last_id);
    }

    let is_at_top = path.len() == pin.path.len();
    let is_full = is_crowded || (!is_at_top && (parent.is_closed || parent.fields.len() >= FIELDS_MAX));
    if !rest.is_empty() && (is_full || path.iter().rev().skip(1).any(|step| looks_like_data(step))) {
        return;
    }

    let kind = rest.first().map_or(pin.kind(), |next| if next == ITEMS { Kind::List } else { Kind::Struct });
    let sibling_names = parent.fields.iter().map(|field| field.name.as_str());
    let name =
        if step == ITEMS { "element".to_owned() } else { new_name(step, sibling_names, is_at_top, true) };
    // Field ids come in pairs, because the odd one is reserved for the twin.
    *last_id += 2;
    let mut column = Node::new(*last_id, step, name, kind, 0);
    add_placeholders(&mut column, pin, rest, is_crowded, last_id);
    // A struct of parsed fields has `_text`, for the strings that do not match.
    if kind == Kind::Struct && rest.is_empty() {
        *last_id += 2;
        column.fields.push(Node::new(*last_id, TEXT, TEXT.to_owned(), Kind::Text, 0));
    }
    let is_suffixed = column.name != column.key;
    parent.fields.push(column);
    if is_suffixed {
        parent.rename_shadowing();
    }
}
