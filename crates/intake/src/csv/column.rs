//! Infers the type of a CSV column (number, boolean or string) from all of its cells.
//!
//! A table takes a column's type from its first value. If each cell were typed on its own, the postcode 10115 would
//! create a numeric column that cannot hold 01067.

use crate::csv::cell::CellKind;
use crate::csv::cell::CellKind::{
    Boolean, CommaGroups, CommaOrThousands, DecimalComma, DecimalPoint, DecoratedInteger, DigitString,
    Integer, Missing, PointGroups, PointOrThousands, Text, Year,
};

/// The maximum number of characters of a cell that a warning quotes.
const SHOWN_CHARS_MAX: usize = 40;

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(super) name: String,
    /// A bit set of the `CellKind`s (integer, boolean, missing and so on) seen in this column.
    seen_kinds: u16,
    /// The line number and text of the first cell that is not a plain number.
    first_irregular: Option<(u64, String)>,
}

/// The JSON type to which a column's cells are converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnType {
    /// Numbers with this decimal separator.
    Number(u8),
    Boolean,
    Text,
}

/// The decimal separators that the file's columns use unambiguously. They decide how `1,234` and `1.234` are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DecimalSeparators {
    has_points: bool,
    pub(super) has_commas: bool,
}

impl DecimalSeparators {
    /// Decimal commas count only if the delimiter is not a comma. Spreadsheets in such locales use another delimiter,
    /// so `"1,5"` in a comma-delimited file is a list.
    pub(super) fn detect(columns: &[Column], delimiter: u8) -> DecimalSeparators {
        DecimalSeparators {
            has_points: columns.iter().any(Column::has_decimal_points),
            has_commas: delimiter != b',' && columns.iter().any(Column::has_decimal_commas),
        }
    }
}

impl Column {
    pub(super) fn new(name: String) -> Column {
        Column { name, seen_kinds: 0, first_irregular: None }
    }

    /// Records the syntactic kind of a cell, such as integer or boolean. Returns whether that kind is new to this
    /// column.
    pub(super) fn observe(&mut self, text: &str, line: u64) -> bool {
        let cell = CellKind::classify(text);
        let is_new = !self.has(cell);
        self.seen_kinds |= bit(cell);
        if self.first_irregular.is_none() && !matches!(cell, Missing | Year | Integer | DecimalPoint) {
            self.first_irregular = Some((line, text.chars().take(SHOWN_CHARS_MAX).collect()));
        }
        is_new
    }

    pub(super) fn inferred_type(
        &self,
        DecimalSeparators { has_points, has_commas }: DecimalSeparators,
    ) -> ColumnType {
        let is_ambiguous = self.has_only(&[Year, Integer, PointOrThousands, CommaOrThousands]);
        if self.has_decimal_points()
            || self.has_only(&[Year, Integer])
            || !has_commas
                && (self.has_only(&[Year, Integer, PointOrThousands]) || is_ambiguous && has_points)
        {
            ColumnType::Number(b'.')
        } else if has_commas && (self.has_decimal_commas() || is_ambiguous && !has_points) {
            ColumnType::Number(b',')
        } else if self.has_only(&[Boolean]) {
            ColumnType::Boolean
        } else {
            ColumnType::Text
        }
    }

    /// Returns a warning for the sender if the column is converted in a way that may be surprising.
    pub(super) fn warning(&self, decimals: DecimalSeparators) -> Option<String> {
        let name = &self.name;
        let has_numbers =
            self.has(Year) || self.has(Integer) || self.has(DecimalPoint) || self.has(DecimalComma);
        let is_plainly_text =
            self.has(DigitString) || self.has(PointGroups) || self.has(Text) && !has_numbers;
        let thousands =
            |decimal| if decimal == b'.' { (CommaOrThousands, "comma") } else { (PointOrThousands, "point") };
        match (self.inferred_type(decimals), &self.first_irregular) {
            (ColumnType::Text, Some((line, cell))) if !is_plainly_text => Some(format!(
                "the column {name:?} stays text, because {cell:?} in line {line} is not clearly a number"
            )),
            (ColumnType::Number(decimal), _) if self.has(thousands(decimal).0) => {
                Some(format!("in the column {name:?}, a {} divides thousands", thousands(decimal).1))
            }
            (ColumnType::Number(_) | ColumnType::Boolean, _) if self.has(Missing) => {
                Some(format!("in the column {name:?}, cells such as NA, NULL and #DIV/0! count as empty"))
            }
            _ => None,
        }
    }

    fn has_decimal_points(&self) -> bool {
        self.has(DecimalPoint)
            && self.has_only(&[
                Year,
                Integer,
                DecoratedInteger,
                PointOrThousands,
                CommaOrThousands,
                DecimalPoint,
                CommaGroups,
            ])
    }

    fn has_decimal_commas(&self) -> bool {
        self.has(DecimalComma)
            && self.has_only(&[
                Year,
                Integer,
                DecoratedInteger,
                PointOrThousands,
                CommaOrThousands,
                DecimalComma,
                PointGroups,
            ])
    }

    fn has(&self, cell: CellKind) -> bool {
        self.seen_kinds & bit(cell) != 0
    }

    /// Returns whether the column has at least one cell of the given kinds, and all its other cells are missing values.
    fn has_only(&self, cells: &[CellKind]) -> bool {
        let allowed = cells.iter().fold(0, |mask, cell| mask | bit(*cell));
        self.seen_kinds & allowed != 0 && self.seen_kinds & !(allowed | bit(Missing)) == 0
    }
}

fn bit(cell: CellKind) -> u16 {
    1 << cell as u16
}
