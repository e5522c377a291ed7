//! Tells a producer whether a new column needs a pin (a type override), or can infer its type from its first value.
//!
//! It needs one if a later value would be a *misfit*: a value that does not match the inferred type, and so goes into
//! `_rest` instead of the column.

use crate::inference::cell::infer_kind;
use crate::inference::document::parse;
use crate::inference::pins::Pin;
use crate::inference::tree::{FIELDS_MAX, Node};
use crate::values::json::Limits;

impl Pin {
    /// Returns whether the type that the first of these JSON values gives to the top-level column `key` would reject
    /// any of them.
    pub fn is_needed_for_values(key: &str, values: &[String]) -> bool {
        let values: Vec<_> = values.iter().filter_map(|json| parse(json.as_bytes(), Limits::NONE)).collect();
        let Some((first, _)) = values.first() else { return false };
        let (kind, has_twin) = infer_kind(key, 1, FIELDS_MAX, first);
        // A scratch column, whose id, key, name and record numbers do not matter. `cell` returns `None` for a misfit.
        let mut column = Node::new(0, "", String::new(), kind, 0);
        column.has_twin = has_twin;
        values.iter().any(|(value, _)| column.cell(value, 0, false).is_none())
    }
}
