//! Tells the sender of CSV about columns that are read in a way that may be surprising, and names the pin that helps.

use std::fmt::{self, Display, Formatter};

use crate::csv::cell::CellKind::{
    CommaOrThousands, DecimalComma, DecimalPoint, DecoratedInteger, DigitString, Integer, Missing,
    PointGroups, PointOrThousands, Text, Year,
};
use crate::csv::column::{COMMA_NUMBER, Column, Example, Locale, POINT_NUMBER, Target};
use crate::csv::dates::{Reading, format_of};
use crate::csv::kinds::JsonType;
use crate::csv::types::ColumnTypes;

impl ColumnTypes {
    /// Returns a note for each column that is read in a way that may be surprising. `pin_command` returns the command that
    /// pins the column with a name as a type.
    pub fn notes(&self, pin_command: impl Fn(&str, &str) -> String) -> Vec<String> {
        let mut notes = Vec::new();
        let has_commas = |column: &Column| {
            let is_ambiguous = column.kinds().has(CommaOrThousands) || column.kinds().has(PointOrThousands);
            column.json_type(self.locale) == JsonType::Number(b',')
                && (is_ambiguous || column.has_decimal_comma())
        };
        if self.columns.iter().any(has_commas) {
            notes.push("a comma in a number is read as the decimal separator".to_owned());
        }
        for column in self.columns.iter().filter(|column| !column.is_system) {
            let command = |kind: &str| format!("`{}`", pin_command(&column.name, kind));
            notes.extend(if column.has_mostly_dates() {
                date_note(column, self.locale, &command)
            } else {
                number_note(column, self.locale, &command)
            });
        }
        notes
    }

    /// Returns why the rows must not be appended, if the table would swap the day and the month of a column, or
    /// may take a thousands separator for a decimal one.
    pub fn conflict(&self, pin_command: impl Fn(&str, &str) -> String) -> Option<String> {
        if let Some(column) = self.columns.iter().find(|column| column.is_undecided(self.locale)) {
            return Some(format!(
                "in the column {:?}, numbers such as 1.200 and 1,200 are ambiguous, given the table and the other cells: \
                 run `{}` if the decimal separator is a comma, or `{}` if it is a point",
                column.name,
                pin_command(&column.name, COMMA_NUMBER),
                pin_command(&column.name, POINT_NUMBER)
            ));
        }
        self.columns.iter().find_map(|column| {
            let (Target::Time { kind: stored, .. }, Reading::Pin(pin)) = (&column.target, column.dates.reading(self.locale.order)?)
            else {
                return None;
            };
            let format = format_of(&pin)?;
            let swapped: Vec<_> = format.split("%d").map(|part| part.replace("%m", "%d")).collect();
            let swapped = swapped.join("%m");
            (swapped != format && format_of(stored) == Some(&swapped)).then(|| {
                format!(
                    "the column {:?} has the type {stored}, but its values here are {pin}, so days and months would be \
                     swapped: use another stream, or if the column's type is wrong, run `{}`",
                    column.name,
                    pin_command(&column.name, &pin)
                )
            })
        })
    }
}

fn date_note(column: &Column, locale: Locale, command: &dyn Fn(&str) -> String) -> Option<String> {
    let name = &column.name;
    let date = column.first_date.as_ref()?;
    let reading = column.dates.reading(locale.order)?;
    let needs_text_pin = column.required_pin(locale).is_some_and(|pin| pin == "text");
    let not_a_date = |other: &Example, pin: &str| {
        format!(
            "the column {name:?} stays text, because {other} is not a date: to read the others, run {}",
            command(pin)
        )
    };

    match (&column.target, reading, &column.first_other) {
        // A number is a Unix time.
        (Target::Time { .. }, _, Some(other)) => {
            other.text.parse::<f64>().is_err().then(|| misfit_note(name, other, "a date"))
        }
        (Target::Time { kind, .. }, Reading::ConventionalPin(_), _) if !kind.contains("%m.%d") => {
            Some(format!("in the column {name:?}, {date} is read with the day first"))
        }
        // Somebody else has chosen the pin, or the declaration has failed and has its own note.
        (Target::PinnedText, ..) if !needs_text_pin => None,
        (Target::Unknown, ..) if needs_text_pin => None,
        (Target::Time { .. } | Target::Number(_) | Target::Boolean | Target::Other, ..)
        | (_, Reading::Inferred(_), None) => None,
        (_, Reading::Inferred(kind), Some(other)) => Some(not_a_date(other, kind)),
        (_, Reading::Mixed, _) => {
            Some(format!("the column {name:?} stays text, because its dates differ in format"))
        }
        (_, Reading::Ambiguous(pins), _) => {
            let commands: Vec<String> = pins.iter().map(|pin| command(pin)).collect();
            Some(format!(
                "the column {name:?} stays text, because {date} is ambiguous: choose its format with {}",
                commands.join(" or ")
            ))
        }
        (_, Reading::Pin(pin) | Reading::ConventionalPin(pin), Some(other)) => Some(not_a_date(other, &pin)),
        (_, Reading::Pin(pin) | Reading::ConventionalPin(pin), None) => {
            Some(format!("the column {name:?} keeps its type: to read its dates, run {}", command(&pin)))
        }
    }
}

fn misfit_note(name: &str, cell: &Example, expected: &str) -> String {
    format!("in the column {name:?}, {cell} is not {expected}: such cells are NULL, and are kept in _rest")
}

/// Returns whether a numeric column of the table gets a cell as a string, although it has the spelling of a number.
pub(super) fn has_unclear_numbers(column: &Column, kind: JsonType, locale: Locale) -> bool {
    let kinds = column.kinds();
    (kinds.has(CommaOrThousands) && kind == JsonType::Text)
        || (kinds.has(DecimalComma) && !column.reads_decimal_commas(locale))
        || (kinds.has(PointGroups) && kind != JsonType::Number(b','))
        || (kinds.has(DecoratedInteger) && column.may_have_codes())
}

fn number_note(column: &Column, locale: Locale, command: &dyn Fn(&str) -> String) -> Option<String> {
    let name = &column.name;
    let kinds = column.kinds();
    let has_numbers = [Year, Integer, DecimalPoint, DecimalComma].into_iter().any(|kind| kinds.has(kind));
    let is_plainly_text = kinds.has(DigitString) || kinds.has(PointGroups) || kinds.has(Text) && !has_numbers;
    let thousands =
        |decimal| if decimal == b'.' { (CommaOrThousands, "comma") } else { (PointOrThousands, "point") };
    let is_doubtful = column.is_doubtful(locale);
    let is_too_wide = column.numbers.wide_type().is_some_and(|kind| kind == "text");

    match (column.json_type(locale), &column.first_irregular) {
        _ if matches!(column.target, Target::Number(_))
            && let Some(cell) = &column.first_non_number =>
        {
            Some(misfit_note(name, cell, "a number"))
        }
        (kind, cell)
            if matches!(column.target, Target::Number(_)) && has_unclear_numbers(column, kind, locale) =>
        {
            cell.as_ref().map(|cell| misfit_note(name, cell, "clearly a number"))
        }
        (JsonType::Text, _) if matches!(column.target, Target::Number(_)) => None,
        (JsonType::Text, _) if column.target == Target::New && kinds.has_only_missing() => Some(format!(
            "the column {name:?} has only cells such as NA and NULL, which are read as empty: if they are text, \
             first run {}",
            command("text")
        )),
        (JsonType::Text, _)
            if matches!(
                column.target,
                Target::Time { .. } | Target::Boolean | Target::PinnedText | Target::Other
            ) =>
        {
            None
        }
        (JsonType::Text, Some(cell)) if is_doubtful => Some(format!(
            "the column {name:?} stays text, because {cell} is ambiguous: run {} if the decimal separator is a \
             comma, or {} if it is a point",
            command(COMMA_NUMBER),
            command(POINT_NUMBER)
        )),
        (JsonType::Text, _) if column.numbers.may_be_codes() && kinds.fits(b'.') => Some(format!(
            "the column {name:?} stays text, because {} may be a code: if it is a number, run {}",
            column.first_exponent.as_ref()?,
            command("double")
        )),
        (JsonType::Text, _) if is_too_wide && kinds.fits(b'.') => {
            Some(format!("the column {name:?} stays text, because no numeric type holds all its values"))
        }
        _ if column.target == Target::Text && column.has_irregular_numbers(locale) => {
            let has_commas =
                column.has_decimal_comma() || kinds.json_type(locale.decimals) == JsonType::Number(b',');
            let pin = command(if has_commas { COMMA_NUMBER } else { POINT_NUMBER });
            Some(format!("the column {name:?} keeps its type: to read its numbers, run {pin}"))
        }
        (JsonType::Text, Some(cell)) if kinds.has(DecimalComma) && kinds.fits(b',') => Some(format!(
            "the column {name:?} stays text, because {cell} may be a list: if it is a number, run {}",
            command(COMMA_NUMBER)
        )),
        (JsonType::Text, Some(cell)) if !is_plainly_text && column.target != Target::Text => Some(format!(
            "the column {name:?} stays text if it is new, because {cell} is not clearly a number"
        )),
        (JsonType::Number(b'.'), Some(cell))
            if is_doubtful && !matches!(column.target, Target::Number(Some(_))) =>
        {
            Some(format!(
                "in the column {name:?}, {cell} is read as a fraction, although the point may be a thousands \
                 separator"
            ))
        }
        (JsonType::Number(decimal), _) if kinds.has(thousands(decimal).0) => Some(format!(
            "in the column {name:?}, a {} is read as the thousands separator",
            thousands(decimal).1
        )),
        (JsonType::Number(_) | JsonType::Boolean, _) if kinds.has(Missing) => {
            Some(format!("in the column {name:?}, cells such as NA, NULL and #DIV/0! are read as empty"))
        }
        _ => None,
    }
}

impl Display for Example {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{:?} in line {}", self.text, self.line)?;
        if let Some(file) = &self.file {
            write!(out, " of {file}")?;
        }
        Ok(())
    }
}
