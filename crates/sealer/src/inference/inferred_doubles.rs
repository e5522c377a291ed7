//! Remembers which pinned columns would be doubles without their pins (type overrides).
//!
//! Removing a pin rewrites the table: each record is rebuilt from its row, and the column's type is inferred again. A
//! rebuilt record has `20` where the original had `20.0`, so a double column would otherwise come back as a long.
//!
//! The flag reuses `Node::is_closed`, which older versions ignore outside structs. They would reject a new key in the
//! stored schema, and that would break a rolling update. On a leaf column, `is_closed` means that the pin has changed
//! the type to or from a double.

use crate::inference::kind::Kind;
use crate::inference::tree::Node;

impl Node {
    /// Returns whether this column would be a double without its pin.
    pub(super) fn is_inferred_double(&self) -> bool {
        !self.kind.is_nested() && (self.kind == Kind::Double) != self.is_closed
    }

    /// Records whether this column would be a double without its pin. Only a pinned leaf column needs the record.
    pub(super) fn set_inferred_double(&mut self, is_double: bool) {
        if self.is_pinned && !self.kind.is_nested() {
            self.is_closed = (self.kind == Kind::Double) != is_double;
        }
    }

    /// Carries the inferred types over from the columns that the same rows had before a rewrite.
    pub(super) fn inherit_doubles(&mut self, before_rewrite: &Node) {
        self.set_inferred_double(before_rewrite.is_inferred_double());
        for field in self.fields.iter_mut().filter(|field| field.is_pinned || field.kind.is_nested()) {
            if let Some(before_rewrite) = before_rewrite.fields.iter().find(|column| column.key == field.key)
            {
                field.inherit_doubles(before_rewrite);
            }
        }
    }
}
