//! What all cells of one CSV column have shown, and how the column is therefore converted and declared.

use crate::csv::cell::CellKind::{
    CommaOrThousands, DecimalComma, DecimalPoint, Integer, Missing, PointOrThousands, Text, Year,
};
use crate::csv::cell::{CellKind, respell_number};
use crate::csv::conversion::is_padded_digit;
use crate::csv::date::Date;
use crate::csv::dates::{Dates, Order, Reading};
use crate::csv::kinds::{CellKinds, DecimalSeparators, JsonType};
use crate::csv::numbers::Numbers;

/// The maximum number of characters of a cell that a note quotes.
const SHOWN_CHARS_MAX: usize = 40;

/// The pins that read text as numbers with a decimal comma, and with a decimal point.
pub(super) const COMMA_NUMBER: &str = "double(1.234,5)";
pub(super) const POINT_NUMBER: &str = "double(1,234.5)";

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent findings")]
pub(super) struct Column {
    pub(super) name: String,
    /// The kinds of the cells as they are written, and after [`respell_number`].
    written_kinds: CellKinds,
    respelled_kinds: CellKinds,
    pub(super) dates: Dates,
    /// The number of cells that are neither dates nor missing values.
    pub(super) other_cells: u64,
    pub(super) numbers: Numbers,
    /// Whether the first cell of a file begins like a date in RFC 3339, from which a table would infer a type.
    begins_with_iso_date: bool,
    /// Whether a cell in quotes is a number that would lose its last zeros.
    pub(super) has_quoted_zeros: bool,
    /// Whether its header cell is empty, so that it gets no column without a value.
    pub(super) is_unnamed: bool,
    /// Whether it is a system column of an export.
    pub(super) is_system: bool,
    pub(super) first_exponent: Option<Example>,
    pub(super) first_date: Option<Example>,
    pub(super) first_other: Option<Example>,
    /// The first cell that is not a plain number.
    pub(super) first_irregular: Option<Example>,
    /// The first cell that is no number in any spelling.
    pub(super) first_non_number: Option<Example>,
    pub(super) target: Target,
    /// Whether a person has chosen the type of the table's column, and whether that is `long`.
    pub(super) is_pinned: bool,
    pub(super) is_long: bool,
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
    /// It does not exist yet.
    #[default]
    New,
    /// Its type is unknown. It may have text, so values keep the form in which tables already have them: `.097` and `NA`
    /// among dates stay text.
    Unknown,
    /// A person has pinned it as text.
    PinnedText,
    /// It is text by a guess.
    Text,
    Boolean,
    /// It has numbers. The decimal separator is the one that its pin names.
    Number(Option<u8>),
    /// It has dates or timestamps of this type. It is lenient if it has a pin, and so reads more than RFC 3339.
    Time {
        kind: String,
        is_lenient: bool,
    },
    /// It has another type, such as `json`.
    Other,
}

/// What the columns of a file say about each other's ambiguous cells.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Locale {
    pub(super) delimiter: u8,
    pub(super) decimals: DecimalSeparators,
    pub(super) order: Option<Order>,
}

impl Column {
    pub(super) fn new(name: String, is_unnamed: bool) -> Column {
        Column { name, is_unnamed, ..Column::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.written_kinds == CellKinds::default()
    }

    /// Returns whether it has a cell that is neither blank nor a missing value such as `NA`.
    pub(super) fn has_values(&self) -> bool {
        !self.is_empty() && !self.written_kinds.has_only_missing()
    }

    /// Returns whether the table gets a column for it.
    pub(super) fn is_needed(&self) -> bool {
        !self.is_system && (self.has_values() || !self.is_unnamed)
    }

    /// Records a trimmed cell that is not blank. Returns whether that may change the file's [`Locale`].
    pub(super) fn observe(&mut self, text: &str, line: u64) -> bool {
        let evidence = |column: &Column| {
            (
                column.written_kinds,
                column.respelled_kinds,
                column.dates.order(),
                column.numbers.may_be_codes(),
            )
        };
        let before = evidence(self);

        if self.is_empty() {
            self.begins_with_iso_date =
                text.get(..10).and_then(Date::parse).is_some_and(|date| date.is_rfc_3339);
        }
        let written = CellKind::classify(text);
        let kind = respell_number(text, written).map_or(written, |(_, kind)| kind);
        self.written_kinds.insert(written);
        self.respelled_kinds.insert(kind);

        let example = || Example { text: text.chars().take(SHOWN_CHARS_MAX).collect(), line, file: None };
        if !matches!(kind, Missing | Year | Integer | DecimalPoint) {
            self.first_irregular.get_or_insert_with(example);
        }
        if matches!(kind, Text | CellKind::Formatted | CellKind::Boolean | CellKind::DigitString)
            && !is_padded_digit(text)
        {
            self.first_non_number.get_or_insert_with(example);
        }
        self.numbers.observe(text, kind);
        if self.numbers.has_exponent() {
            self.first_exponent.get_or_insert_with(example);
        }

        if let Some(date) = (kind == Text).then_some(text).and_then(Date::parse) {
            self.dates.observe(date);
            self.first_date.get_or_insert_with(example);
        } else if kind != Missing {
            self.other_cells += 1;
            self.first_other.get_or_insert_with(example);
        }

        before != evidence(self)
    }

    /// Adds the cells of the same column of another file.
    pub(super) fn merge(&mut self, other: &Column, file: &str) {
        self.written_kinds.merge(other.written_kinds);
        self.respelled_kinds.merge(other.respelled_kinds);
        self.dates.merge(&other.dates);
        self.other_cells += other.other_cells;
        self.numbers.merge(&other.numbers);
        self.begins_with_iso_date |= other.begins_with_iso_date;
        self.has_quoted_zeros |= other.has_quoted_zeros;
        for (own, other) in [
            (&mut self.first_exponent, &other.first_exponent),
            (&mut self.first_date, &other.first_date),
            (&mut self.first_other, &other.first_other),
            (&mut self.first_irregular, &other.first_irregular),
            (&mut self.first_non_number, &other.first_non_number),
        ] {
            if own.is_none() {
                own.clone_from(other);
                if let Some(example) = own {
                    example.file.get_or_insert_with(|| file.to_owned());
                }
            }
        }
    }

    /// Returns a copy that itself shows what the other columns of its file say about its ambiguous cells.
    pub(super) fn resolved(&self, locale: Locale) -> Column {
        let mut column = self.clone();
        let DecimalSeparators { has_points, has_commas } = locale.decimals;
        if self.kinds().is_ambiguous() && has_points != has_commas {
            let fraction = if has_points { DecimalPoint } else { DecimalComma };
            column.written_kinds.insert(fraction);
            column.respelled_kinds.insert(fraction);
        }
        if let Some(order) = locale.order {
            column.dates.assume(order);
        }
        column
    }

    pub(super) fn replace_findings(&mut self, merged: &Column) {
        *self = Column { name: std::mem::take(&mut self.name), ..merged.clone() };
    }

    pub(super) fn kinds(&self) -> CellKinds {
        match self.target {
            Target::Unknown | Target::PinnedText | Target::Text | Target::Other => self.written_kinds,
            Target::Number(_) => self.respelled_kinds.numbers(),
            _ => self.respelled_kinds,
        }
    }

    pub(super) fn json_type(&self, locale: Locale) -> JsonType {
        let kinds = self.kinds();
        match (&self.target, kinds.json_type(locale.decimals)) {
            (Target::Text | Target::PinnedText, _) => JsonType::Text,
            (Target::Number(stored), _) => {
                self.decimal_for_table(*stored, locale).map_or(JsonType::Text, JsonType::Number)
            }
            _ if self.numbers.may_be_codes() => JsonType::Text,
            // Most files with semicolons come from locales with a decimal comma.
            _ if locale.delimiter == b';' && self.is_doubtful(locale) => JsonType::Text,
            (_, inferred) => inferred,
        }
    }

    /// Returns the decimal separator that decides what `1.200` and `1,200` mean for a numeric column of the table, whose
    /// type may name one. `None` if the evidence is missing or contradictory.
    fn decimal_for_table(&self, stored: Option<u8>, locale: Locale) -> Option<u8> {
        let kinds = self.kinds();
        let is_comma_delimited = locale.delimiter == b',';
        let has_commas = kinds.has(DecimalComma) && self.reads_decimal_commas(locale);
        match (stored, kinds.has(DecimalPoint), has_commas) {
            (Some(b','), true, false) if is_comma_delimited => Some(b'.'),
            (Some(b','), false, false) if is_comma_delimited && !self.is_pinned => None,
            (Some(b','), true, false) | (Some(b'.'), false, true) | (None, true, true) => None,
            (Some(stored), ..) => Some(stored),
            (None, true, false) => Some(b'.'),
            (None, false, true) => Some(b','),
            (None, false, false) if !self.is_doubtful(locale) => {
                let is_comma =
                    kinds.is_ambiguous() && locale.decimals.has_commas && !locale.decimals.has_points;
                Some(if is_comma { b',' } else { b'.' })
            }
            (None, false, false) => {
                let may_be_thousands =
                    kinds.has(CommaOrThousands) || (self.is_long && locale.delimiter == b';');
                (!may_be_thousands).then_some(b'.')
            }
        }
    }

    /// Returns whether `19,99` is a number, and not a list.
    pub(super) fn reads_decimal_commas(&self, locale: Locale) -> bool {
        locale.delimiter != b',' || self.target == Target::Number(Some(b','))
    }

    /// Returns whether `(5)`, `+49` and `12E4` may be codes, because neither the table nor the file has fractions here.
    pub(super) fn may_have_codes(&self) -> bool {
        self.is_long && !self.numbers.has_fractions()
    }

    /// Returns whether the table would have to guess what a cell such as `1.200` means.
    pub(super) fn is_undecided(&self, locale: Locale) -> bool {
        let Target::Number(stored) = self.target else { return false };
        let is_read =
            self.kinds().has(PointOrThousands) || (stored.is_some() && self.kinds().has(CommaOrThousands));
        is_read && self.decimal_for_table(stored, locale).is_none()
    }

    /// Returns whether nothing in the file shows what the column's `1.200` or `1,200` means.
    pub(super) fn is_doubtful(&self, locale: Locale) -> bool {
        let kinds = self.kinds();
        kinds.is_ambiguous()
            && locale.decimals.has_points == locale.decimals.has_commas
            && (locale.delimiter != b',' || kinds.has(CommaOrThousands))
    }

    pub(super) fn has_only_dates(&self) -> bool {
        self.dates.count > 0 && self.other_cells == 0
    }

    pub(super) fn has_mostly_dates(&self) -> bool {
        self.dates.count > 0 && self.dates.count >= self.other_cells
    }

    /// Returns the pin without which a table would not read the column correctly, now or in a later file.
    pub(super) fn required_pin(&self, locale: Locale) -> Option<String> {
        match (self.dates.reading(locale.order).filter(|_| self.has_only_dates()), self.json_type(locale)) {
            (Some(Reading::Pin(pin) | Reading::ConventionalPin(pin)), _) => Some(pin),
            (Some(Reading::Inferred(_)), _) | (_, JsonType::Boolean) => None,
            (_, JsonType::Text) => self.begins_with_iso_date.then(|| "text".to_owned()),
            (_, JsonType::Number(decimal)) => self.numbers.wide_type().or_else(|| {
                // The pin remembers the decimal comma for a later file that has only numbers such as `1.200`.
                let has_fractions = self.kinds().has(DecimalComma) || self.kinds().has(CommaOrThousands);
                match decimal {
                    b',' => has_fractions.then(|| COMMA_NUMBER.to_owned()),
                    // Such a cell is sent as a string, which would make a text column.
                    _ => self.has_quoted_zeros.then(|| "double".to_owned()),
                }
            }),
        }
    }

    /// Returns the type that suits all cells, or `None` if there are none.
    pub(super) fn table_type(&self, locale: Locale) -> Option<String> {
        if !self.has_values() {
            return None;
        }
        let inferred = match (self.json_type(locale), self.dates.reading(locale.order)) {
            (_, Some(Reading::Inferred(kind))) if self.has_only_dates() => kind,
            (JsonType::Number(_), _) if self.kinds().has_only_integers() => "long",
            (JsonType::Number(_), _) => "double",
            (JsonType::Boolean, _) => "bool",
            (JsonType::Text, _) => "text",
        };
        Some(self.required_pin(locale).unwrap_or_else(|| inferred.to_owned()))
    }

    /// Returns JSON values that stand for the column's numbers. It is empty if the cells are not sent as numbers.
    pub(super) fn samples(&self, locale: Locale) -> Vec<String> {
        if matches!(self.json_type(locale), JsonType::Number(_)) {
            self.numbers.samples()
        } else {
            Vec::new()
        }
    }

    pub(super) fn has_decimal_comma(&self) -> bool {
        self.respelled_kinds.has(DecimalComma)
    }

    /// Returns whether all cells are numbers, of which some are not in the standard spelling.
    pub(super) fn has_irregular_numbers(&self, locale: Locale) -> bool {
        let kinds = self.respelled_kinds;
        let has_separators = kinds.has(DecimalComma)
            || kinds.has(CommaOrThousands)
            || kinds.has(PointOrThousands) && locale.delimiter != b',';
        (kinds.fits(b'.') || kinds.fits(b','))
            && (has_separators || kinds != self.written_kinds || self.numbers.may_be_codes())
    }
}
