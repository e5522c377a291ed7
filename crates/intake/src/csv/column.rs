//! What all cells of one CSV column have shown, and how the column is therefore converted and declared.

use crate::csv::cell::CellKind::{
    CommaOrThousands, DecimalComma, DecimalPoint, Integer, Missing, PointOrThousands, Text, Year,
};
use crate::csv::cell::{CellKind, respell_number};
use crate::csv::date::Date;
use crate::csv::dates::{Dates, Order, Reading};
use crate::csv::kinds::{CellKinds, DecimalSeparators, JsonType};

/// The maximum number of characters of a cell that a note quotes.
const SHOWN_CHARS_MAX: usize = 40;

/// Every integer with so many digits fits into a `long`, and into a `decimal(38,0)`.
const LONG_DIGITS_MAX: usize = 18;
const DECIMAL_DIGITS_MAX: usize = 38;

/// The pins that read text as numbers with a decimal comma, and with a decimal point.
pub(super) const COMMA_NUMBER: &str = "double(1.234,5)";
pub(super) const POINT_NUMBER: &str = "double(1,234.5)";

#[derive(Clone, Debug, Default)]
pub(super) struct Column {
    pub(super) name: String,
    /// The kinds of the cells as they are written, and after [`respell_number`].
    written_kinds: CellKinds,
    respelled_kinds: CellKinds,
    pub(super) dates: Dates,
    /// The number of cells that are neither dates nor missing values.
    pub(super) other_cells: u64,
    digits_max: usize,
    pub(super) first_date: Option<Example>,
    pub(super) first_other: Option<Example>,
    /// The first cell that is not a plain number.
    pub(super) first_irregular: Option<Example>,
    pub(super) target: Target,
}

/// A cell that a note quotes.
#[derive(Clone, Debug)]
pub(super) struct Example {
    pub(super) text: String,
    pub(super) line: u64,
    /// The cell's file, unless it is the first of those that are judged together.
    pub(super) file: Option<String>,
}

/// The table's column that receives the values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Target {
    /// It does not exist yet, or its type makes no difference.
    #[default]
    New,
    /// Its type is unknown. It may have text, so values keep the form in which tables already have them: `.097` and `NA`
    /// among dates stay text.
    Unknown,
    /// It is pinned as text, and gets its values in the same form.
    PinnedText,
    /// It is text because its first value was. Numbers keep their spelling, so that one pin can read all of them.
    Text,
    /// It has numbers. The decimal separator is the one that its pin names.
    Number(Option<u8>),
    /// It has dates or timestamps of this type.
    Time(String),
}

/// What the columns of a file say about each other's ambiguous cells.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Locale {
    pub(super) delimiter: u8,
    pub(super) decimals: DecimalSeparators,
    pub(super) order: Option<Order>,
}

impl Column {
    pub(super) fn new(name: String) -> Column {
        Column { name, ..Column::default() }
    }

    /// Records a trimmed cell that is not empty. Returns whether that may change the file's [`Locale`].
    pub(super) fn observe(&mut self, text: &str, line: u64) -> bool {
        let before = (self.written_kinds, self.respelled_kinds, self.dates.order());
        let written = CellKind::classify(text);
        let kind = respell_number(text, written).map_or(written, |(_, kind)| kind);
        self.written_kinds.insert(written);
        self.respelled_kinds.insert(kind);
        let example = || Example { text: text.chars().take(SHOWN_CHARS_MAX).collect(), line, file: None };
        if !matches!(kind, Missing | Year | Integer | DecimalPoint) {
            self.first_irregular.get_or_insert_with(example);
        }
        if kind == Integer {
            self.digits_max = self.digits_max.max(text.trim_start_matches('-').len());
        }
        if let Some(date) = Some(text).filter(|_| kind == Text).and_then(Date::parse) {
            self.dates.observe(date);
            self.first_date.get_or_insert_with(example);
        } else if kind != Missing {
            self.other_cells += 1;
            self.first_other.get_or_insert_with(example);
        }
        before != (self.written_kinds, self.respelled_kinds, self.dates.order())
    }

    /// Adds the cells of the same column of another file.
    pub(super) fn merge(&mut self, other: &Column, file: &str) {
        self.written_kinds.merge(other.written_kinds);
        self.respelled_kinds.merge(other.respelled_kinds);
        self.dates.merge(&other.dates);
        self.other_cells += other.other_cells;
        self.digits_max = self.digits_max.max(other.digits_max);
        for (own, other) in [
            (&mut self.first_date, &other.first_date),
            (&mut self.first_other, &other.first_other),
            (&mut self.first_irregular, &other.first_irregular),
        ] {
            if own.is_none() {
                *own = other.clone().map(|example| Example { file: Some(file.to_owned()), ..example });
            }
        }
    }

    pub(super) fn kinds(&self) -> CellKinds {
        if self.may_have_text() { self.written_kinds } else { self.respelled_kinds }
    }

    fn may_have_text(&self) -> bool {
        matches!(self.target, Target::Unknown | Target::PinnedText | Target::Text)
    }

    pub(super) fn json_type(&self, locale: Locale) -> JsonType {
        let kinds = self.kinds();
        match (&self.target, kinds.json_type(locale.decimals)) {
            (Target::Text, JsonType::Number(_)) => JsonType::Text,
            (Target::Number(Some(decimal)), inferred)
                if kinds.fits(*decimal) && (inferred == JsonType::Text || self.is_doubtful(locale)) =>
            {
                JsonType::Number(*decimal)
            }
            (Target::Number(_), inferred) => inferred,
            // Most files with semicolons come from locales with a decimal comma.
            _ if locale.delimiter == b';' && self.is_doubtful(locale) => JsonType::Text,
            (_, inferred) => inferred,
        }
    }

    /// Returns whether nothing in the file shows what the column's `1.200` or `1,200` means.
    pub(super) fn is_doubtful(&self, locale: Locale) -> bool {
        let kinds = self.kinds();
        kinds.is_ambiguous()
            && locale.decimals.has_points == locale.decimals.has_commas
            && (locale.delimiter != b',' || kinds.has(CommaOrThousands))
    }

    /// Returns whether cells such as `NA` count as empty.
    pub(super) fn omits_missing(&self, json_type: JsonType) -> bool {
        json_type != JsonType::Text || self.has_only_dates() && !self.may_have_text()
    }

    pub(super) fn has_only_dates(&self) -> bool {
        self.dates.count > 0 && self.other_cells == 0
    }

    /// Returns the pin without which a table would not read the column correctly, now or in a later file.
    pub(super) fn required_pin(&self, locale: Locale) -> Option<String> {
        match self.dates.reading(locale.order).filter(|_| self.has_only_dates()) {
            Some(Reading::Pin(pin) | Reading::ConventionalPin(pin)) => Some(pin),
            // The pin remembers the decimal comma for a later file that has only numbers such as `1.200`.
            _ if self.json_type(locale) == JsonType::Number(b',') => {
                let has_fractions = self.kinds().has(DecimalComma) || self.kinds().has(CommaOrThousands);
                has_fractions.then(|| COMMA_NUMBER.to_owned())
            }
            _ => None,
        }
    }

    /// Returns the type that suits all cells, or `None` if there are none.
    pub(super) fn table_type(&self, locale: Locale) -> Option<&'static str> {
        if self.written_kinds == CellKinds::default() {
            return None;
        }
        Some(match (self.json_type(locale), self.dates.reading(locale.order)) {
            (_, Some(Reading::Inferred(kind))) if self.has_only_dates() => kind,
            (JsonType::Number(_), _) if !self.kinds().has_only_integers() => "double",
            (JsonType::Number(_), _) if self.digits_max <= LONG_DIGITS_MAX => "long",
            (JsonType::Number(_), _) if self.digits_max <= DECIMAL_DIGITS_MAX => "decimal(38,0)",
            (JsonType::Boolean, _) => "bool",
            _ => "text",
        })
    }

    /// Returns whether the conversion or the notes depend on the type of the table's column.
    pub(super) fn depends_on_table(&self, locale: Locale) -> bool {
        let kinds = self.respelled_kinds;
        let has_separators = kinds.has(DecimalComma)
            || kinds.has(CommaOrThousands)
            || kinds.has(PointOrThousands) && locale.delimiter != b',';
        let has_irregular_numbers =
            (kinds.fits(b'.') || kinds.fits(b',')) && (has_separators || kinds != self.written_kinds);
        let has_irregular_dates = match self.dates.reading(locale.order) {
            Some(Reading::Inferred(_)) => self.has_only_dates() && kinds.has(Missing),
            Some(_) => self.dates.count > self.other_cells,
            None => false,
        };
        has_irregular_numbers || has_irregular_dates
    }
}
