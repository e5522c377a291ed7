//! Inference for a single value: the type that it gives a new column, and its conversion to an existing column's type.
//!
//! - A *cell* is the converted value. It is *exact* if the original JSON value can be rebuilt from it.
//! - A *misfit* is a value that the column's type rejects.
//! - A column's *form* is the notation of its first timestamp, in which its cells are written when they are rebuilt.
//! - A *guess* is a pin that a producer has declared. Unlike a user's pin, it allows no lossy conversion.

use std::borrow::Cow;

use text_fields::Timestamp;

use crate::inference::document::{quoted, text_of};
use crate::inference::kind::{DIGITS_MAX, Kind};
use crate::inference::names::{is_date_key, is_id_key, is_time_key, looks_like_data};
use crate::inference::number::{EXACT_INTEGER_MAX, Number};
use crate::inference::time::{Form, MICROS, MICROS_IN_DAY, Time, Unit, is_calendar_hour};
use crate::inference::time_pattern;
use crate::inference::tree::{DEPTH_MAX, Node};
use crate::values::json::Json;
use crate::values::value::Cell;

/// Infers a column's type from its first value. Also returns whether the column gets a twin (a shadow double column).
///
/// `key` is the last key of the column's path, which has `depth` steps. An object with more than `fields_max` keys
/// becomes JSON.
pub(super) fn infer_kind(key: &str, depth: usize, fields_max: usize, value: &Json<'_>) -> (Kind, bool) {
    let kind = match (value, Time::of(value).map(|time| time.form)) {
        (Json::Unparsed(_), _) => Kind::Json,
        (Json::Map(_) | Json::List(_), _) if depth >= DEPTH_MAX => Kind::Json,
        (Json::Map(entries), _)
            if entries.len() > fields_max || entries.iter().any(|(key, _)| looks_like_data(key)) =>
        {
            Kind::Json
        }
        (Json::Map(_), _) => Kind::Struct,
        (Json::List(_), _) => Kind::List,
        (Json::Bool(_), _) => Kind::Bool,
        (_, Some(Form::Day)) => Kind::Date,
        (_, Some(Form::Text { zone, .. })) if zone.is_empty() => Kind::LocalTime,
        (_, Some(Form::Text { .. })) => Kind::Time,
        // A number such as 2026030109 under a key that ends with `date` is YYYYMMDDHH, and not a Unix timestamp.
        (_, Some(Form::Count(_))) if is_calendar_hour(value) && is_date_key(key) => Kind::Long,
        (_, Some(Form::Count(unit))) if is_time_key(key, &unit) => Kind::Time,
        (Json::Text(_), _) => Kind::Text,
        _ => Number::of(value).map_or(Kind::Text, kind_of_number),
    };
    // An id never has a fraction, so it needs no twin.
    (kind, kind == Kind::Long && !is_id_key(key))
}

fn kind_of_number(number: Number<'_>) -> Kind {
    match number.unscaled(DIGITS_MAX, 0) {
        _ if number.is_written_as_fraction() => Kind::Double,
        Some(integer) if integer.unsigned_abs() <= EXACT_INTEGER_MAX => Kind::Long,
        Some(_) => Kind::Decimal(DIGITS_MAX, 0),
        None => Kind::Text,
    }
}

/// Reads `"true"`, `"FALSE"`, `1` and `"0"`.
fn parse_bool(value: &Json<'_>) -> Option<bool> {
    match value.comparison_text()?.to_ascii_lowercase().as_str() {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

impl Node {
    /// Converts a value to this column's type. Returns the cell, and whether the value can be rebuilt from it
    /// exactly, or `None` for a misfit. The value may widen the column, or remove its twin.
    ///
    /// With rule 6, an inferred column reads all notations that a pinned one does. No cell that an earlier rule gives
    /// differs.
    #[inline]
    pub(super) fn cell<'v>(
        &mut self,
        value: &'v Json<'_>,
        record: u64,
        has_rule_6: bool,
    ) -> Option<(Cell<'v>, bool)> {
        let reads_all_notations = self.is_pinned || has_rule_6;
        match (self.kind, value) {
            (Kind::Text, Json::Text(text)) => Some((Cell::Text(Cow::Borrowed(text)), true)),
            (Kind::Text | Kind::Json, _) => {
                Some((Cell::Text(text_of(value).into()), self.kind == Kind::Json))
            }
            (Kind::Bool, Json::Bool(is_true)) => Some((Cell::Bool(*is_true), true)),
            (Kind::Bool, _) if reads_all_notations => Some((Cell::Bool(parse_bool(value)?), false)),
            // A pin has set the zone, the unit or the format of this column's dates or timestamps.
            _ if self.zone.is_some() => Some((Cell::Integer(self.zoned_micros(value)?.into()), false)),
            _ if let Some(unit) = self.unit => self.counted_cell(unit, value),
            _ if self.format.is_some() => self.formatted_cell(value),
            (Kind::Date | Kind::Time | Kind::LocalTime, _) => Time::of(value)
                .or_else(|| time_pattern::read(value.text().filter(|_| reads_all_notations)?))
                .or_else(|| self.before_epoch(value).filter(|_| has_rule_6))
                .filter(|time| self.accepts(time, reads_all_notations))
                .map(|time| self.time_cell(&time, value)),
            (Kind::Double, Json::Text(text)) if let Some(mark) = self.decimal_mark => {
                Some((Cell::F64(mark.read(text)?), false))
            }
            (Kind::Long | Kind::Double | Kind::Decimal(..), _) => {
                let (cell, is_exact) = self.number_cell(Number::of(value)?, record)?;
                Some((cell, is_exact && !matches!(value, Json::Text(_))))
            }
            (Kind::Bool | Kind::Struct | Kind::List, _) => None,
        }
    }

    /// Returns whether the column accepts a timestamp: the user pinned its type, or the conversion keeps date and
    /// time of day.
    fn accepts(&self, time: &Time<'_>, reads_all_notations: bool) -> bool {
        let has_no_offset = time.has_no_offset();
        match self.kind {
            _ if self.is_pinned && !self.is_guessed => true,
            Kind::Time => true,
            Kind::LocalTime => has_no_offset,
            // A date column.
            _ => {
                time.form == Form::Day
                    || (reads_all_notations && has_no_offset && time.micros % MICROS_IN_DAY == 0)
            }
        }
    }

    /// Reads 0 or a negative number in the unit of the column's Unix timestamps. Programs send those for a time that is
    /// not set, so they say nothing against the column's type.
    fn before_epoch(&self, value: &Json<'_>) -> Option<Time<'static>> {
        let Some(form @ Form::Count(unit)) = &self.form else { return None };
        let (micros, is_lossless) = Unit::named(unit)?.read(Number::of(value)?)?;
        (micros <= 0 && is_lossless && value.text().is_none()).then(|| Time {
            micros,
            form: form.clone(),
            is_lossless,
        })
    }

    /// Converts a parsed timestamp. The column's first timestamp sets its `form`.
    fn time_cell(&mut self, time: &Time<'_>, value: &Json<'_>) -> (Cell<'static>, bool) {
        if self.kind == Kind::Date {
            return (Cell::Integer(time.micros.div_euclid(MICROS_IN_DAY).into()), time.form == Form::Day);
        }
        let form = self.form.get_or_insert_with(|| time.form.owned());
        let is_exact = match form {
            Form::Pattern { .. } | Form::Quoted(_) => {
                value.text().is_some_and(|text| form.write(time.micros) == Some(quoted(text)))
            }
            _ => time.is_lossless && time.form == *form,
        };
        (Cell::Integer(time.micros.into()), is_exact)
    }

    /// Parses a value with the pinned format, or else as RFC 3339. A number is not implicitly a Unix timestamp.
    fn formatted_cell(&mut self, value: &Json<'_>) -> Option<(Cell<'static>, bool)> {
        let format = self.format.as_ref()?;
        let as_rfc_3339 = || Some(Timestamp { micros: Time::of(value)?.micros, offset_minutes: 0 });
        let read =
            format.read(&value.comparison_text()?).or_else(|| value.text().and_then(|_| as_rfc_3339()));
        let Timestamp { micros, offset_minutes } = read.filter(|read| MICROS.contains(&read.micros))?;
        let micros_per_unit = if self.kind == Kind::Date { MICROS_IN_DAY } else { 1 };

        if self.is_guessed && micros % micros_per_unit != 0 {
            return None;
        }
        if self.kind != Kind::Date && self.form.is_none() {
            self.form = Some(Form::Pattern { pattern: format.to_string(), minutes: offset_minutes.into() });
        }

        let cell = micros.div_euclid(micros_per_unit);
        let is_exact =
            value.text().is_some_and(|text| format.writes(self.timestamp(cell * micros_per_unit), text));
        Some((Cell::Integer(cell.into()), is_exact))
    }

    /// Parses a Unix timestamp in the pinned unit, or else RFC 3339.
    fn counted_cell(&self, unit: Unit, value: &Json<'_>) -> Option<(Cell<'static>, bool)> {
        let (micros, is_lossless) = match Number::of(value) {
            Some(count) => unit.read(count)?,
            None => (Time::of(value)?.micros, false),
        };
        let micros_per_unit = if self.kind == Kind::Date { MICROS_IN_DAY } else { 1 };
        let is_exact = is_lossless && micros % micros_per_unit == 0 && value.text().is_none();
        Some((Cell::Integer(micros.div_euclid(micros_per_unit).into()), is_exact))
    }

    /// Parses a timestamp for a column with a pinned zone, and converts it to UTC.
    fn zoned_micros(&self, value: &Json<'_>) -> Option<i64> {
        let (micros, has_zone) = match &self.format {
            Some(format) => match format.read(&value.comparison_text()?) {
                Some(read) => (read.micros, false),
                None => value.text().and_then(|_| time_pattern::read_any(value))?,
            },
            None => time_pattern::read_any(value)?,
        };
        self.utc_micros(micros, has_zone)
    }

    /// Converts a timestamp to UTC. One without a zone is in the column's pinned zone.
    pub(super) fn utc_micros(&self, micros: i64, has_zone: bool) -> Option<i64> {
        let micros = match self.zone {
            Some(zone) if !has_zone => zone.to_utc(micros)?,
            _ => micros,
        };
        MICROS.contains(&micros).then_some(micros)
    }

    /// Returns a cell's microseconds with the UTC offset of the column's first value, for a column with a pinned
    /// format.
    pub(super) fn timestamp(&self, micros: i64) -> Timestamp {
        let minutes = if let Some(Form::Pattern { minutes, .. }) = self.form { minutes } else { 0 };
        Timestamp { micros, offset_minutes: minutes.try_into().unwrap_or(0) }
    }

    /// Splits a timestamp into its microseconds and its sub-microsecond digits, if the cell would lose nothing else.
    pub(super) fn sub_micros<'v>(&self, value: &'v Json<'_>) -> Option<(i64, Cow<'v, str>)> {
        let form = self.form.as_ref().filter(|_| matches!(self.kind, Kind::Time | Kind::LocalTime))?;
        let time = Time::of(value).filter(|time| self.accepts(time, true))?;
        let is_exact = time.is_lossless && time.form == *form;
        Some((time.micros, time.sub_micro_digits(value, form).filter(|_| !is_exact)?))
    }

    /// Converts a number. One with a fraction widens a long column to a double, if the column has a twin.
    #[inline]
    fn number_cell(&mut self, number: Number<'_>, record: u64) -> Option<(Cell<'static>, bool)> {
        if let Kind::Decimal(digits, scale) = self.kind {
            return Some((Cell::Integer(number.unscaled(digits, scale)?), true));
        }

        if let Some(integer) = number.unscaled(DIGITS_MAX, 0).filter(|_| self.kind == Kind::Long) {
            // Widening would round an integer beyond 2^53, so such a value removes the twin, and the column stays a
            // long.
            self.has_twin &= integer.unsigned_abs() <= EXACT_INTEGER_MAX;
            return i64::try_from(integer).is_ok().then_some((Cell::Integer(integer), true));
        }

        let (double, is_exact) = number.double().filter(|_| self.kind == Kind::Double || self.has_twin)?;
        if self.has_twin {
            self.kind = Kind::Double;
            self.has_twin = false;
            self.widened_at = Some(record);
        }
        Some((Cell::F64(double), is_exact))
    }

    /// Returns whether this is a double column that the user has not pinned, and would round the value's integer part.
    pub(super) fn rounds(&self, value: &Json<'_>) -> bool {
        let double = Number::of(value).and_then(Number::double);
        self.kind == Kind::Double
            && (!self.is_pinned || self.is_guessed)
            && double.is_some_and(|(double, is_exact)| !is_exact && double.abs() >= 2_f64.powi(53))
    }

    /// Counts a misfit, and updates the type that would have accepted all misfits.
    pub(super) fn count_misfit(&mut self, value: &Json<'_>, record: u64) {
        let is_numeric = matches!(self.kind, Kind::Long | Kind::Decimal(..));
        let scale = if let Kind::Decimal(_, scale) = self.kind { scale } else { 0 };
        let is_time = || Time::of(value).is_some() || value.text().and_then(time_pattern::read).is_some();
        // The column's first value may have been a number, such as a duration, that only looked like a Unix timestamp.
        let has_unix_timestamps = self.kind == Kind::Time && matches!(self.form, Some(Form::Count(_)));

        let suggested_kind = match Number::of(value).filter(|_| is_numeric || has_unix_timestamps) {
            _ if self.kind.is_nested() => Kind::Json,
            _ if self.has_pinned_time_syntax() => Kind::Text,
            _ if self.kind == Kind::Bool && parse_bool(value).is_some() => Kind::Bool,
            _ if matches!(self.kind, Kind::Date | Kind::LocalTime | Kind::Time) && is_time() => Kind::Time,
            Some(number) if has_unix_timestamps => {
                let is_long =
                    number.unscaled(DIGITS_MAX, 0).is_some_and(|integer| i64::try_from(integer).is_ok());
                if is_long { Kind::Long } else { number.double().map_or(Kind::Text, |_| Kind::Double) }
            }
            Some(number) if number.unscaled(DIGITS_MAX, scale).is_some() => Kind::Decimal(DIGITS_MAX, scale),
            Some(number) if number.unscaled(DIGITS_MAX, 9).is_some() => Kind::Decimal(DIGITS_MAX, 9),
            _ => Kind::Text,
        };

        self.tally.misfits.add(record);
        self.tally.suggested_kind =
            Some(match (self.tally.suggested_kind.unwrap_or(suggested_kind), suggested_kind) {
                (earlier_kind, _) if earlier_kind == suggested_kind => suggested_kind,
                (Kind::Long | Kind::Double, Kind::Long | Kind::Double) => Kind::Double,
                _ => Kind::Text,
            });
    }
}
