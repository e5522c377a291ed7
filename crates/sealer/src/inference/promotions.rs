//! Type promotions: guesses that widen a column, so that it accepts the values of all versions of a producer's schema.

use crate::inference::choice::Choice;
use crate::inference::guesses::Guess;
use crate::inference::kind::{DIGITS_MAX, Kind};
use crate::inference::pins::{ITEMS, Pin};
use crate::inference::tree::{Node, Shape};

impl Kind {
    /// Returns the common supertype of this type and `other`.
    fn common_with(self, other: Kind) -> Kind {
        let is_number = |kind: Kind| kind == Kind::Double || kind.digits().is_some();
        let rank = |kind| [Kind::Date, Kind::LocalTime, Kind::Time].iter().position(|time| *time == kind);
        if self == other || matches!(self, Kind::Text | Kind::Json) {
            return self;
        }
        if let Some(((whole, scale), (other_whole, other_scale))) = self.digits().zip(other.digits()) {
            let whole = whole.max(other_whole);
            let scale = scale.max(other_scale);
            return match whole + scale {
                _ if self == Kind::Long && other_scale == 0 && other_whole < whole => self,
                digits @ ..=DIGITS_MAX => Kind::Decimal(digits, scale),
                _ => Kind::Text,
            };
        }
        match rank(self).zip(rank(other)) {
            Some((own, others)) if own < others => other,
            Some(_) => self,
            None if is_number(self) && is_number(other) => Kind::Double,
            None if self.is_nested() || other.is_nested() || other == Kind::Json => Kind::Json,
            None => Kind::Text,
        }
    }
}

impl Shape {
    /// Returns the guesses that widen existing columns for the values of the `declared` ones. They rewrite the table.
    /// `requested` has the stream's pins. A user's pin is never replaced.
    pub fn promotions(&self, requested: &[Pin], declared: &[Pin]) -> Vec<Pin> {
        let mut pinned = self.clone();
        for pin in requested.iter().filter(|pin| !self.has_pin(pin)) {
            pinned.pin(pin);
        }
        let shown = pinned.with_unused_pins();
        let mut promotions: Vec<Pin> = Vec::new();
        for (path, kind) in declared.iter().filter_map(|pin| too_narrow(&shown.root, pin)) {
            let is_chosen = |pin: &Pin| !pin.is_guess() && !pin.is_dropped() && pin.path.starts_with(path);
            if pinned.pins.iter().any(is_chosen) || promotions.iter().any(|pin| pin.path == path) {
                continue;
            }
            let known = pinned.pin_on(path).and_then(|known| known.guess.clone()).unwrap_or_default();
            let guess = Some(Guess { is_promotion: true, ..known });
            promotions.push(Pin { path: path.to_vec(), choice: Choice::Type(kind), guess });
        }
        promotions
    }
}

/// Returns the column along a declared path that cannot hold the declared values, with the type that it needs.
fn too_narrow<'p>(root: &Node, declared: &'p Pin) -> Option<(&'p [String], Kind)> {
    let mut node = root;
    for (depth, step) in declared.path.iter().enumerate() {
        node = node.fields.iter().find(|field| field.key == *step)?;
        let (path, below) = declared.path.split_at(depth + 1);
        let wanted = match below.first() {
            Some(step) if step == ITEMS => Kind::List,
            Some(_) => Kind::Struct,
            None => declared.kind(),
        };
        if node.kind != wanted {
            return Some((path, node.kind.common_with(wanted))).filter(|(_, kind)| *kind != node.kind);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_types_are_promoted_to_one_that_has_the_values_of_both() {
        for (stored, declared, promoted) in [
            ("a long", "a double", Some("a as double")),
            ("a double", "a long", None),
            ("a long", "a decimal(18,0)", None),
            ("a long", "a decimal(19,0)", Some("a as decimal(19,0)")),
            ("a decimal(10,2)", "a decimal(6,4)", Some("a as decimal(12,4)")),
            ("a decimal(38,0)", "a decimal(6,4)", Some("a as text")),
            ("a date", "a local_time", Some("a as local_time")),
            ("a time", "a date", None),
            ("a long", "a time", Some("a as text")),
            ("a text", "a.b long", None),
            ("a long", "a.b long", Some("a as json")),
            ("a[].b long", "a[] bool", Some("a[] as json")),
        ] {
            let [stored, declared] = [stored, declared].map(|text| text.split_once(' ').unwrap());
            let guess = |(path, kind)| Pin::guess(path, Some(kind), None).unwrap();
            let found = Shape::empty().promotions(&[guess(stored)], &[guess(declared)]);
            assert_eq!(found.first().map(Pin::to_string).as_deref(), promoted, "{stored:?} {declared:?}");
            let chosen = Pin::new(stored.0, stored.1).unwrap();
            assert_eq!(Shape::empty().promotions(&[chosen], &[guess(declared)]), []);
        }
    }
}
