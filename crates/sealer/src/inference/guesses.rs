//! Guesses: pins that a producer has declared, as opposed to those that a user has set.
//!
//! A guess sets a column's position and initial type before its first value. Unlike a user's pin, it does not fix the
//! type: the column still widens losslessly. A value that would need a lossy conversion goes into `_rest` instead.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::inference::choice::Choice;
use crate::inference::kind::{DIGITS_MAX, Kind};
use crate::inference::pins::{Pin, path_text};
use crate::inference::tree::{Node, Shape};

/// The digits of the largest `long`.
const LONG_DIGITS: u8 = 19;

/// The scale of a decimal that is widened to hold doubles, which have no fixed scale.
const SCALE_FOR_DOUBLES: u8 = 9;

/// The extra attributes of a pin that is a guess. With [`Choice::Auto`], the type is inferred from the first value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Guess {
    /// The column's rank in the order of declaration. `None` for a column that had values before its guess.
    pub(super) position: Option<u32>,
    /// The unit of the column's numbers, such as `us` for durations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unit: Option<String>,
    /// Whether the guess replaces the column's type even if that is no lossless widening, because two schemas of the
    /// producer disagree about the column.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_promotion: bool,
}

impl Pin {
    /// Returns a guess: a column type that a producer declares. Without a `kind`, the type is inferred from the first
    /// value. `unit` names the unit of the column's numbers.
    ///
    /// # Errors
    /// Those of [`Pin::new`], and one for a unit that is not a short word.
    pub fn guess(path: &str, kind: Option<&str>, unit: Option<&str>) -> Result<Pin, String> {
        let is_word = |unit: &str| {
            (1..=16).contains(&unit.len()) && unit.bytes().all(|byte| byte.is_ascii_alphabetic())
        };
        if let Some(unit) = unit.filter(|unit| !is_word(unit)) {
            return Err(format!("{unit:?} is not a unit such as ms"));
        }
        let guess = Guess { unit: unit.map(str::to_owned), ..Guess::default() };
        Ok(Pin { guess: Some(guess), ..Pin::new(path, kind.unwrap_or("auto"))? })
    }

    /// Returns a guess for the column with these keys. `[]` leads to the items of a list.
    ///
    /// # Errors
    /// The path is invalid, or the column cannot have this type.
    pub fn guess_at(keys: &[String], kind: &str) -> Result<Pin, String> {
        Pin::guess(&path_text(keys.iter().map(String::as_str)), Some(kind), None)
    }

    pub(super) fn is_promotion(&self) -> bool {
        self.guess.as_ref().is_some_and(|guess| guess.is_promotion)
    }

    /// Returns whether a producer has declared this pin, as opposed to a user.
    pub fn is_guess(&self) -> bool {
        self.guess.is_some()
    }

    /// Returns whether it is a guess that leaves the type to the column's first value.
    pub fn is_untyped(&self) -> bool {
        self.is_guess() && self.choice == Choice::Auto
    }

    /// Returns the unit of the column's numbers, if its producer has named one.
    pub fn unit(&self) -> Option<&str> {
        self.guess.as_ref()?.unit.as_deref()
    }

    pub(super) fn position(&self) -> Option<u32> {
        self.guess.as_ref()?.position
    }
}

impl Kind {
    /// Returns the type to which a column of this type should be widened for values of `wanted`. All existing values
    /// stay unchanged in it. Returns `None` if this type is wide enough, or no such type exists.
    pub fn widened_for(self, wanted: Kind) -> Option<Kind> {
        if (self, wanted) == (Kind::Date, Kind::LocalTime) {
            return Some(wanted);
        }
        let (integer_digits, scale) = self.digits()?;
        let (wanted_integer_digits, wanted_scale) = match wanted {
            Kind::Double => (DIGITS_MAX, SCALE_FOR_DOUBLES),
            exact => exact.digits()?,
        };
        // A decimal holds all numbers with its integer digits, but a long holds only some with 19.
        let is_wide_enough = self == wanted
            || (wanted_integer_digits < integer_digits + u8::from(self != Kind::Long)
                && wanted_scale <= scale);
        // Use the maximum precision at once, because each widening rewrites the table.
        let wider = Kind::Decimal(DIGITS_MAX, wanted_scale.clamp(scale, DIGITS_MAX - integer_digits));
        (!is_wide_enough && wider != self).then_some(wider)
    }

    /// Returns the number of digits before and after the point, for a long or a decimal.
    pub(super) fn digits(self) -> Option<(u8, u8)> {
        match self {
            Kind::Long => Some((LONG_DIGITS, 0)),
            Kind::Decimal(digits, scale) => Some((digits - scale, scale)),
            _ => None,
        }
    }

    /// Returns whether a column of type `other` can be converted to this type without changing any value.
    pub(super) fn has_all_values_of(self, other: Kind) -> bool {
        match (self, self.digits().zip(other.digits())) {
            (Kind::Decimal(..), Some((own, other))) => own.0 >= other.0 && own.1 >= other.1,
            _ => self == other || (other, self) == (Kind::Date, Kind::LocalTime),
        }
    }
}

impl Shape {
    /// Returns the guess that widens the column of `wanted` to its type. `None` if the column has that type already.
    /// `requested` has the stream's pins, which the table may not have applied yet.
    ///
    /// # Errors
    /// The column cannot be widened to that type.
    pub fn widening(&self, requested: &[Pin], wanted: &Pin) -> Result<Option<Pin>, String> {
        let path = wanted.path();
        let column = self.root.find(&wanted.path);
        let pins = self.effective_pins(requested);
        let existing_pin = pins.iter().copied().find(|existing_pin| existing_pin.path == wanted.path);
        let has_format =
            |existing_pin: &Pin| column.map_or(!existing_pin.is_plain(), Node::has_pinned_time_syntax);
        if let Some(pin) =
            existing_pin.filter(|existing_pin| !existing_pin.is_guess() || has_format(existing_pin))
        {
            return Err(format!("the stream has the pin of {pin}"));
        }
        let current_kind = column
            .map(|column| column.kind)
            .or(existing_pin.filter(|existing_pin| !existing_pin.is_untyped()).map(Pin::kind));
        let current_kind = current_kind.ok_or_else(|| format!("the table has no column {path}"))?;

        match wanted.choice {
            Choice::Type(kind) if kind == current_kind => Ok(None),
            // Each widening rewrites the table, so a decimal must go to the maximum precision at once.
            Choice::Type(kind @ (Kind::LocalTime | Kind::Decimal(DIGITS_MAX, _)))
                if kind.has_all_values_of(current_kind) =>
            {
                let guess =
                    existing_pin.and_then(|existing_pin| existing_pin.guess.clone()).unwrap_or_default();
                Ok(Some(Pin { guess: Some(guess), ..wanted.clone() }))
            }
            _ => Err(format!("{path} is {current_kind}, which does not widen to {}", wanted.type_text())),
        }
    }

    /// Sorts the top-level columns into the order of their declaration. A declared column only moves towards the
    /// front, until it precedes all columns that were declared after it. Files keep the order of the first values.
    pub(super) fn sort_declared(&mut self) {
        let fields = &mut self.root.fields;
        let indexes: HashMap<&str, usize> =
            fields.iter().zip(0..).map(|(field, index)| (field.key.as_str(), index)).collect();
        // For each column index, the lowest position that is declared for the column or a field within it.
        let mut positions: HashMap<usize, u32> = HashMap::new();
        for pin in &self.pins {
            if let Some((index, position)) =
                pin.path.first().and_then(|key| indexes.get(key.as_str())).zip(pin.position())
            {
                positions
                    .entry(*index)
                    .and_modify(|lowest| *lowest = position.min(*lowest))
                    .or_insert(position);
            }
        }

        let mut declared_columns: Vec<(u32, usize)> =
            positions.into_iter().map(|(index, position)| (position, index)).collect();
        declared_columns.sort_unstable();
        // A declared column sorts at the lowest index among itself and those declared later, and then by position.
        let mut sort_keys: Vec<(usize, u32)> = (0..fields.len()).map(|index| (index, 0)).collect();
        let mut lowest_index = usize::MAX;
        for (position, index) in declared_columns.into_iter().rev() {
            lowest_index = lowest_index.min(index);
            if let Some(sort_key) = sort_keys.get_mut(index) {
                *sort_key = (lowest_index, position);
            }
        }

        let mut ranked: Vec<_> = sort_keys.into_iter().zip(std::mem::take(fields)).collect();
        ranked.sort_by_key(|(sort_key, _)| *sort_key);
        *fields = ranked.into_iter().map(|(_, field)| field).collect();
    }
}
