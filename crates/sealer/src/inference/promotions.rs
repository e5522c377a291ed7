//! Type promotion: widens a column, so that it accepts the values of all versions of a producer's schema.
//!
//! A producer declares its column types as *guesses*: pins (type overrides) that, unlike a user's, may still widen. A
//! *promotion* is a guess that replaces the type of an existing column by a common supertype. A value can call for one
//! too: a timestamp in a column of dates, or a number that disproves a guess of Unix timestamps.

use crate::inference::choice::Choice;
use crate::inference::guesses::Guess;
use crate::inference::kind::{DIGITS_MAX, Kind};
use crate::inference::pins::{ITEMS, Pin};
use crate::inference::time::{Form, Time};
use crate::inference::time_pattern;
use crate::inference::tree::{Node, Shape};
use crate::values::json::Json;

/// The numbers of a column are no Unix timestamps if one in so many records has one that is out of their range. Fewer are
/// errors of a sender, which must not change the type of a long-standing column.
const RECORDS_PER_COUNTEREXAMPLE: u64 = 100;

impl Kind {
    /// Returns the common supertype of this type and `other`.
    fn common_with(self, other: Kind) -> Kind {
        let is_number = |kind: Kind| kind == Kind::Double || kind.digits().is_some();
        let time_rank =
            |kind| [Kind::Date, Kind::LocalTime, Kind::Time].iter().position(|time| *time == kind);
        if self == other || matches!(self, Kind::Text | Kind::Json) {
            return self;
        }
        if let Some(((integer_digits, scale), (other_integer_digits, other_scale))) =
            self.digits().zip(other.digits())
        {
            let integer_digits = integer_digits.max(other_integer_digits);
            let scale = scale.max(other_scale);
            return match integer_digits + scale {
                // A long holds every integer with fewer than its 19 digits.
                _ if self == Kind::Long && other_scale == 0 && other_integer_digits < integer_digits => self,
                digits @ ..=DIGITS_MAX => Kind::Decimal(digits, scale),
                _ => Kind::Text,
            };
        }
        match time_rank(self).zip(time_rank(other)) {
            Some((own_rank, other_rank)) if own_rank < other_rank => other,
            Some(_) => self,
            None if is_number(self) && is_number(other) => Kind::Double,
            None if self.is_nested() || other.is_nested() || other == Kind::Json => Kind::Json,
            None => Kind::Text,
        }
    }
}

impl Pin {
    /// Merges this guess with a `later` one for the same column, into one that holds the values of both. The order matters
    /// only for the position, and for guesses with a format.
    #[must_use]
    pub fn widened_by(&self, later: &Pin) -> Pin {
        let (Choice::Type(one), Choice::Type(other)) = (&self.choice, &later.choice) else {
            return if later.is_untyped() { self.clone() } else { later.clone() };
        };
        let kind = match [one.common_with(*other), other.common_with(*one)] {
            [Kind::Json, _] | [_, Kind::Json] => Kind::Json,
            [_, common] if common == *other => common,
            [common, _] => common,
        };
        // A table may have either type.
        let is_promotion = one != other || self.is_promotion() || later.is_promotion();
        let guess = Some(Guess { is_promotion, ..self.guess.clone().unwrap_or_default() });
        Pin { path: self.path.clone(), choice: Choice::Type(kind), guess }
    }

    /// Returns the type that the column at the first `steps` of its path must have.
    fn kind_at(&self, steps: usize) -> Kind {
        match self.path.get(steps) {
            Some(step) if step == ITEMS => Kind::List,
            Some(_) => Kind::Struct,
            None => self.kind(),
        }
    }

    /// Returns whether this is a user's pin or drop that decides about the column of `declared`, or about one around it.
    pub fn overrides(&self, declared: &Pin) -> bool {
        !self.is_guess() && !self.is_auto() && (declared.path.starts_with(&self.path) || self.drops(declared))
    }
}

impl Node {
    /// Notes the promotion that gives a misfit of rule 6 its cell, if there is one. The misfit is counted already.
    pub(super) fn note_promotion(&mut self, value: &Json<'_>, record: u64, rule_6_from: u64) {
        if (self.is_pinned && !self.is_guessed) || self.has_pinned_time_syntax() {
            return;
        }
        let tally = &self.tally;
        let needed = match self.kind {
            Kind::Date | Kind::LocalTime => Time::of(value)
                .or_else(|| time_pattern::read(value.text()?))
                .map(|time| if time.has_no_offset() { Kind::LocalTime } else { Kind::Time }),
            // A column from before that rule keeps the values of its rows, and a converted cell may have been a string.
            Kind::Time if matches!(self.form, Some(Form::Count(_))) && !self.is_pinned => {
                let is_disproved = self.since >= rule_6_from
                    && tally.conversions == 0
                    && tally.misfits.times * RECORDS_PER_COUNTEREXAMPLE >= record.saturating_sub(self.since);
                tally.suggested_kind.filter(|kind| is_disproved && matches!(kind, Kind::Long | Kind::Double))
            }
            _ => None,
        };
        if let Some(needed) = needed {
            self.tally.promotion =
                Some(tally.promotion.map_or(needed, |earlier| earlier.common_with(needed)));
        }
    }

    fn collect_promotions(&self, path: &mut Vec<String>, found: &mut Vec<(Vec<String>, Kind)>) {
        found.extend(self.tally.promotion.map(|kind| (path.clone(), kind)));
        for field in
            self.fields.iter().filter(|field| field.kind.is_nested() || field.tally.promotion.is_some())
        {
            path.push(field.key.clone());
            field.collect_promotions(path, found);
            path.pop();
        }
    }
}

impl Shape {
    /// Returns the promotions that the table's values call for. Until they are applied, those values are misfits.
    pub fn promotions_for_values(&self) -> Vec<Pin> {
        let mut found = Vec::new();
        self.root.collect_promotions(&mut Vec::new(), &mut found);
        let promotion = |(path, kind): (Vec<String>, Kind)| {
            let earlier = self.pin_on(&path).and_then(|pin| pin.guess.clone()).unwrap_or_default();
            Pin { path, choice: Choice::Type(kind), guess: Some(Guess { is_promotion: true, ..earlier }) }
        };
        found.into_iter().map(promotion).collect()
    }

    /// Returns the promotions that existing columns need to hold the `declared` types. Applying them rewrites the
    /// table.
    ///
    /// `requested` has the stream's pins, which the table may not have applied yet. A user's pin is never replaced.
    pub fn promotions(&self, requested: &[Pin], declared: &[Pin]) -> Vec<Pin> {
        let mut pinned_shape = self.clone();
        for pin in requested.iter().filter(|pin| !self.has_pin(pin)) {
            pinned_shape.pin(pin);
        }
        // A column that only has a pin so far, and no value, may need a promotion too.
        let with_placeholders = pinned_shape.with_unused_pins();
        let mut promotions: Vec<Pin> = Vec::new();
        for (path, kind) in declared.iter().filter_map(|pin| find_narrow_column(&with_placeholders.root, pin))
        {
            let is_user_pin = |pin: &Pin| !pin.is_guess() && !pin.is_dropped() && pin.path.starts_with(path);
            if pinned_shape.pins.iter().any(is_user_pin) || promotions.iter().any(|pin| pin.path == path) {
                continue;
            }
            let existing_guess = pinned_shape
                .pin_on(path)
                .and_then(|existing_pin| existing_pin.guess.clone())
                .unwrap_or_default();
            let guess = Some(Guess { is_promotion: true, ..existing_guess });
            promotions.push(Pin { path: path.to_vec(), choice: Choice::Type(kind), guess });
        }
        promotions
    }

    /// Returns the guesses that keep all values in their columns once the user's pin `hiding` ends. It hides the column of
    /// `declared`, so no promotion is found for that. `known` has the earlier guesses.
    pub fn hidden_guesses(&self, hiding: &Pin, mut known: Vec<Pin>, declared: &Pin) -> Vec<Pin> {
        let guess = |path: &[String], kind| Pin {
            path: path.to_vec(),
            choice: Choice::Type(kind),
            guess: Some(Guess { is_promotion: true, ..Guess::default() }),
        };
        let mut guesses = Vec::new();
        known.retain(|pin| pin.path.starts_with(&hiding.path));
        // Of the values that no schema has declared, only the user's type is known.
        if let Choice::Type(kind) = hiding.choice
            && known.is_empty()
            && self.root.find(&hiding.path).is_some()
        {
            guesses.push(guess(&hiding.path, kind));
            known.extend(guesses.clone());
        }

        for earlier in known.iter().filter(|pin| !pin.is_untyped() && !declared.is_untyped()) {
            let depth =
                earlier.path.iter().zip(&declared.path).take_while(|(one, other)| one == other).count();
            let kinds = [earlier, declared].map(|pin| pin.kind_at(depth));
            if depth > 0 && kinds[0] != kinds[1] && earlier.path != declared.path {
                guesses.push(guess(declared.path.split_at(depth).0, kinds[0].common_with(kinds[1])));
            }
        }
        guesses.push(declared.clone());
        guesses
    }
}

/// Returns the column along a declared path that cannot hold the declared values, with the type that it needs.
fn find_narrow_column<'p>(root: &Node, declared: &'p Pin) -> Option<(&'p [String], Kind)> {
    let mut node = root;
    for (depth, step) in declared.path.iter().enumerate() {
        node = node.fields.iter().find(|field| field.key == *step)?;
        let (path, _) = declared.path.split_at(depth + 1);
        let needed_kind = declared.kind_at(depth + 1);
        if node.kind != needed_kind {
            return Some((path, node.kind.common_with(needed_kind))).filter(|(_, kind)| *kind != node.kind);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_merge_to_the_same_type_in_any_order_and_any_number_of_times() {
        let kinds = [
            "long",
            "double",
            "decimal(18,0)",
            "decimal(10,2)",
            "decimal(6,4)",
            "date",
            "time",
            "text",
            "json",
        ];
        let guesses = kinds.map(|kind| Pin::guess("a", Some(kind), None).unwrap());
        for one in &guesses {
            assert_eq!(one.widened_by(one), *one);
            for other in &guesses {
                let merged = one.widened_by(other);
                for again in [other.widened_by(one), merged.widened_by(one), one.widened_by(&merged)] {
                    assert_eq!(again, merged, "{one} and {other}");
                }
            }
        }
    }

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
            let promotions = Shape::empty().promotions(&[guess(stored)], &[guess(declared)]);
            assert_eq!(
                promotions.first().map(Pin::to_string).as_deref(),
                promoted,
                "{stored:?} {declared:?}"
            );
            let user_pin = Pin::new(stored.0, stored.1).unwrap();
            assert_eq!(Shape::empty().promotions(&[user_pin], &[guess(declared)]), []);
        }
    }
}
