//! The rule for one value: which type it chooses for a new column, and what a column shows for it.

use std::borrow::Cow;

use crate::shape::document::text_of;
use crate::shape::kind::{DIGITS_MAX, Kind};
use crate::shape::names::{is_data, names_id, names_time};
use crate::shape::number::{Number, WHOLE_IN_DOUBLE_MAX};
use crate::shape::time::{Form, MICROS_IN_DAY, Time};
use crate::shape::tree::{DEPTH_MAX, FIELDS_MAX, Node};
use crate::values::json::Json;
use crate::values::value::Cell;

/// Returns the type that a first value chooses, and whether the column has a twin. `key` is the last key of its
/// path, which has `depth` steps.
pub(super) fn first_kind(key: &str, depth: usize, value: &Json<'_>) -> (Kind, bool) {
    let kind = match (value, Time::of(value).map(|time| time.form)) {
        (Json::Unbuilt(_), _) => Kind::Json,
        (Json::Map(_) | Json::List(_), _) if depth >= DEPTH_MAX => Kind::Json,
        (Json::Map(all), _) if all.len() > FIELDS_MAX || all.iter().any(|(key, _)| is_data(key)) => {
            Kind::Json
        }
        (Json::Map(_), _) => Kind::Struct,
        (Json::List(_), _) => Kind::List,
        (Json::Bool(_), _) => Kind::Bool,
        (_, Some(Form::Day)) => Kind::Date,
        (_, Some(Form::Text { zone, .. })) if zone.is_empty() => Kind::LocalTime,
        (_, Some(Form::Text { .. })) => Kind::Time,
        (_, Some(Form::Count(unit))) if names_time(key, &unit) => Kind::Time,
        (Json::Text(_), _) => Kind::Text,
        _ => Number::of(value).map_or(Kind::Text, kind_of_number),
    };
    (kind, kind == Kind::Long && !names_id(key))
}

fn kind_of_number(number: Number<'_>) -> Kind {
    match number.units(DIGITS_MAX, 0) {
        _ if number.is_written_as_fraction() => Kind::Double,
        Some(whole) if whole.unsigned_abs() <= WHOLE_IN_DOUBLE_MAX => Kind::Long,
        Some(_) => Kind::Decimal(DIGITS_MAX, 0),
        None => Kind::Text,
    }
}

/// Reads `"true"`, `"FALSE"`, `1` and `"0"`.
fn spelt_bool(value: &Json<'_>) -> Option<bool> {
    match value.compared()?.to_ascii_lowercase().as_str() {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

impl Node {
    /// Returns what this column shows for a value, and whether the value can be rebuilt from that. `None` for a
    /// misfit. The value may widen the column, or end its twin.
    #[inline]
    pub(super) fn cell<'v>(&mut self, value: &'v Json<'_>, record: u64) -> Option<(Cell<'v>, bool)> {
        match (self.kind, value) {
            (Kind::Text, Json::Text(text)) => Some((Cell::Text(Cow::Borrowed(text)), true)),
            (Kind::Text | Kind::Json, _) => {
                Some((Cell::Text(text_of(value).into()), self.kind == Kind::Json))
            }
            (Kind::Bool, Json::Bool(is_true)) => Some((Cell::Bool(*is_true), true)),
            (Kind::Bool, _) if self.is_pinned => Some((Cell::Bool(spelt_bool(value)?), false)),
            (Kind::Date | Kind::Time | Kind::LocalTime, _) => Time::of(value)
                .filter(|time| self.is_pinned || self.shows(time))
                .map(|time| self.time_cell(&time)),
            (Kind::Long | Kind::Double | Kind::Decimal(..), _) => {
                let (cell, is_exact) = self.number_cell(Number::of(value)?, record)?;
                Some((cell, is_exact && !matches!(value, Json::Text(_))))
            }
            (Kind::Bool | Kind::Struct | Kind::List, _) => None,
        }
    }

    /// Returns whether a cell would have the day and the time of day that were sent.
    fn shows(&self, time: &Time<'_>) -> bool {
        match (self.kind, &time.form) {
            (Kind::Time, _) | (_, Form::Day) => true,
            (Kind::LocalTime, Form::Text { zone, .. }) => zone.is_empty(),
            _ => false,
        }
    }

    fn time_cell(&mut self, time: &Time<'_>) -> (Cell<'static>, bool) {
        if self.kind == Kind::Date {
            return (Cell::Whole(time.micros.div_euclid(MICROS_IN_DAY).into()), time.form == Form::Day);
        }
        let form = self.form.get_or_insert_with(|| time.form.owned());
        (Cell::Whole(time.micros.into()), time.is_whole && time.form == *form)
    }

    #[inline]
    fn number_cell(&mut self, number: Number<'_>, record: u64) -> Option<(Cell<'static>, bool)> {
        if let Kind::Decimal(digits, scale) = self.kind {
            return Some((Cell::Whole(number.units(digits, scale)?), true));
        }
        if let Some(whole) = number.units(DIGITS_MAX, 0).filter(|_| self.kind == Kind::Long) {
            // Widening would round this number, so the column stays a long for good.
            self.has_twin &= whole.unsigned_abs() <= WHOLE_IN_DOUBLE_MAX;
            return i64::try_from(whole).is_ok().then_some((Cell::Whole(whole), true));
        }
        let (double, is_exact) = number.double().filter(|_| self.kind == Kind::Double || self.has_twin)?;
        if self.has_twin {
            (self.kind, self.has_twin, self.widened_at) = (Kind::Double, false, Some(record));
        }
        Some((Cell::F64(double), is_exact))
    }

    /// Counts a value that no cell shows, and notes which type would have taken it.
    pub(super) fn count_misfit(&mut self, value: &Json<'_>, record: u64) {
        let is_numeric = matches!(self.kind, Kind::Long | Kind::Decimal(..));
        let scale = if let Kind::Decimal(_, scale) = self.kind { scale } else { 0 };
        let mend = match Number::of(value).filter(|_| is_numeric) {
            _ if self.kind.is_nested() => Kind::Json,
            _ if self.kind == Kind::Bool && spelt_bool(value).is_some() => Kind::Bool,
            _ if matches!(self.kind, Kind::Date | Kind::LocalTime) && Time::of(value).is_some() => Kind::Time,
            Some(number) if number.units(DIGITS_MAX, scale).is_some() => Kind::Decimal(DIGITS_MAX, scale),
            Some(number) if number.units(DIGITS_MAX, 9).is_some() => Kind::Decimal(DIGITS_MAX, 9),
            _ => Kind::Text,
        };
        self.tally.misfits.add(record);
        self.tally.mend =
            Some(if self.tally.mend.is_none_or(|known| known == mend) { mend } else { Kind::Text });
    }
}
