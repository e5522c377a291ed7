//! Remembers which pinned columns would be doubles without their pins.
//!
//! A record that is rebuilt from its row has `20` for `20.0`, so removing a pin would otherwise infer a long.

use crate::inference::kind::Kind;
use crate::inference::tree::Node;

impl Node {
    pub(super) fn is_inferred_double(&self) -> bool {
        !self.kind.is_nested() && (self.kind == Kind::Double) != self.is_closed
    }

    /// Records whether the pin has changed this column to or from a double. The flag is stored in `is_closed`, which
    /// older versions ignore outside structs. They would reject a new key, and that would break a rolling update.
    pub(super) fn set_inferred_double(&mut self, is_double: bool) {
        if self.is_pinned && !self.kind.is_nested() {
            self.is_closed = (self.kind == Kind::Double) != is_double;
        }
    }

    /// Carries the inferred types over from the columns that the same rows had before a rewrite.
    pub(super) fn inherit_doubles(&mut self, earlier: &Node) {
        self.set_inferred_double(earlier.is_inferred_double());
        for field in self.fields.iter_mut().filter(|field| field.is_pinned || field.kind.is_nested()) {
            if let Some(earlier) = earlier.fields.iter().find(|earlier| earlier.key == field.key) {
                field.inherit_doubles(earlier);
            }
        }
    }
}
