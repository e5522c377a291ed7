//! Guesses: pins that a producer has declared, as opposed to those that a user has set.
//!
//! A guess sets a column's position and initial type before its first value. Unlike a user's pin, it does not fix the
//! type: the column still widens losslessly, and a value that would need a lossy conversion is a misfit.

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
    /// Orders the declared columns. `None` for a column that had values before its guess.
    pub(super) position: Option<u32>,
    /// The unit of the column's numbers, such as `us` for durations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unit: Option<String>,
    /// Whether it replaces any type, because two schemas disagree about the column.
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

    /// Serializes the type together with the attributes of a guess, for [`Pin::parse_stored`].
    pub(crate) fn stored_type_text(&self) -> String {
        match &self.guess {
            Some(guess) => serde_json::to_string(&(guess, &self.choice)).expect("a guess becomes JSON"),
            None => self.type_text(),
        }
    }

    /// Reads what [`Pin::path`] and [`Pin::stored_type_text`] have written.
    pub(crate) fn parse_stored(path: &str, text: &str) -> Result<Pin, String> {
        match serde_json::from_str::<(Guess, String)>(text) {
            Ok((guess, kind)) => Ok(Pin { guess: Some(guess), ..Pin::parse(path, &kind)? }),
            Err(_) => Pin::parse(path, text),
        }
    }
}

impl Kind {
    /// Returns a wider type that holds all values of this one unchanged, and more values of `wanted`, if there is one.
    pub fn widened_for(self, wanted: Kind) -> Option<Kind> {
        if (self, wanted) == (Kind::Date, Kind::LocalTime) {
            return Some(wanted);
        }
        let (whole, scale) = self.digits()?;
        let (wanted_whole, wanted_scale) = match wanted {
            Kind::Double => (DIGITS_MAX, SCALE_FOR_DOUBLES),
            exact => exact.digits()?,
        };
        let is_enough =
            self == wanted || (wanted_whole < whole + u8::from(self != Kind::Long) && wanted_scale <= scale);
        // Use the maximum precision at once, because each widening rewrites the table.
        let wider = Kind::Decimal(DIGITS_MAX, wanted_scale.clamp(scale, DIGITS_MAX - whole));
        (!is_enough && wider != self).then_some(wider)
    }

    /// Returns the digits before and after the point of an exact number.
    pub(super) fn digits(self) -> Option<(u8, u8)> {
        match self {
            Kind::Long => Some((LONG_DIGITS, 0)),
            Kind::Decimal(digits, scale) => Some((digits - scale, scale)),
            _ => None,
        }
    }

    pub(super) fn has_all_values_of(self, other: Kind) -> bool {
        match (self, self.digits().zip(other.digits())) {
            (Kind::Decimal(..), Some((own, other))) => own.0 >= other.0 && own.1 >= other.1,
            _ => self == other || (other, self) == (Kind::Date, Kind::LocalTime),
        }
    }
}

impl Shape {
    /// Returns the guess that widens the column of `wanted` to its type. `None` if the column has that type already.
    /// `requested` has the stream's pins.
    ///
    /// # Errors
    /// The column cannot be widened to that type.
    pub fn widening(&self, requested: &[Pin], wanted: &Pin) -> Result<Option<Pin>, String> {
        let path = wanted.path();
        let column = self.root.find(&wanted.path);
        let pins = self.effective_pins(requested);
        let known = pins.iter().copied().find(|known| known.path == wanted.path);
        let has_format = |known: &Pin| column.map_or(!known.is_plain(), Node::has_pinned_time_syntax);
        if let Some(pin) = known.filter(|known| !known.is_guess() || has_format(known)) {
            return Err(format!("the stream has the pin of {pin}"));
        }
        let stored =
            column.map(|column| column.kind).or(known.filter(|known| !known.is_untyped()).map(Pin::kind));
        let stored = stored.ok_or_else(|| format!("the table has no column {path}"))?;

        match wanted.choice {
            Choice::Type(kind) if kind == stored => Ok(None),
            // Each widening rewrites the table, so there are few steps.
            Choice::Type(kind @ (Kind::LocalTime | Kind::Decimal(DIGITS_MAX, _)))
                if kind.has_all_values_of(stored) =>
            {
                let guess = known.and_then(|known| known.guess.clone()).unwrap_or_default();
                Ok(Some(Pin { guess: Some(guess), ..wanted.clone() }))
            }
            _ => Err(format!("{path} is {stored}, which does not widen to {}", wanted.type_text())),
        }
    }

    /// Puts the top-level columns in the order of their declaration. A declared column moves only forwards, up to the
    /// first one that was declared after it. This is not the order of the files, which follows the first values.
    pub(super) fn sort_declared(&mut self) {
        let fields = &mut self.root.fields;
        let indexes: HashMap<&str, usize> =
            fields.iter().zip(0..).map(|(field, at)| (field.key.as_str(), at)).collect();
        let mut positions: HashMap<usize, u32> = HashMap::new();
        for pin in &self.pins {
            if let Some((index, position)) =
                pin.path.first().and_then(|key| indexes.get(key.as_str())).zip(pin.position())
            {
                positions.entry(*index).and_modify(|first| *first = position.min(*first)).or_insert(position);
            }
        }

        let mut declared: Vec<(u32, usize)> =
            positions.into_iter().map(|(index, position)| (position, index)).collect();
        declared.sort_unstable();
        let mut order: Vec<(usize, u32)> = (0..fields.len()).map(|index| (index, 0)).collect();
        let mut earliest = usize::MAX;
        for (position, index) in declared.into_iter().rev() {
            earliest = earliest.min(index);
            if let Some(rank) = order.get_mut(index) {
                *rank = (earliest, position);
            }
        }

        let mut ranked: Vec<_> = order.into_iter().zip(std::mem::take(fields)).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        *fields = ranked.into_iter().map(|(_, field)| field).collect();
    }
}
