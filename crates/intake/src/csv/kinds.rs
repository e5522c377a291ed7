//! Decides from the kinds of a column's cells whether it has numbers, booleans or strings.
//!
//! A table takes a column's type from its first value. If each cell were typed on its own, the postcode 10115 would
//! create a numeric column that cannot hold 01067.

use crate::csv::cell::CellKind;
use crate::csv::cell::CellKind::{
    Boolean, CommaGroups, CommaOrThousands, DecimalComma, DecimalPoint, DecoratedInteger, DigitString,
    Formatted, Integer, Missing, PointGroups, PointOrThousands, Text, Year,
};

/// The set of the kinds that occur in a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CellKinds(u16);

/// The JSON type to which a column's cells are converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonType {
    /// Numbers with this decimal separator.
    Number(u8),
    Boolean,
    Text,
}

/// The decimal separators that the file's columns use unambiguously. They decide how `1,234` and `1.234` are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DecimalSeparators {
    pub(super) has_points: bool,
    pub(super) has_commas: bool,
}

impl DecimalSeparators {
    /// Decimal commas count only if the delimiter is not a comma. Spreadsheets in such locales use another delimiter,
    /// so `"1,5"` in a comma-delimited file is a list.
    pub(super) fn detect(
        mut columns: impl Iterator<Item = CellKinds> + Clone,
        delimiter: u8,
    ) -> DecimalSeparators {
        DecimalSeparators {
            has_points: columns.clone().any(CellKinds::has_decimal_points),
            has_commas: delimiter != b',' && columns.any(CellKinds::has_decimal_commas),
        }
    }
}

impl CellKinds {
    pub(super) fn insert(&mut self, kind: CellKind) {
        self.0 |= bit(kind);
    }

    pub(super) fn merge(&mut self, other: CellKinds) {
        self.0 |= other.0;
    }

    /// Returns only the kinds that are numbers with some decimal separator.
    pub(super) fn numbers(self) -> CellKinds {
        CellKinds(self.0 & !(bit(Boolean) | bit(Formatted) | bit(DigitString) | bit(Text)))
    }

    pub(super) fn has_only_missing(self) -> bool {
        self.0 == bit(Missing)
    }

    pub(super) fn json_type(
        self,
        DecimalSeparators { has_points, has_commas }: DecimalSeparators,
    ) -> JsonType {
        let is_ambiguous = self.has_only(&[Year, Integer, PointOrThousands, CommaOrThousands]);
        if self.has_decimal_points()
            || self.has_only_integers()
            || !has_commas
                && (self.has_only(&[Year, Integer, PointOrThousands]) || is_ambiguous && has_points)
        {
            JsonType::Number(b'.')
        } else if has_commas && (self.has_decimal_commas() || is_ambiguous && !has_points) {
            JsonType::Number(b',')
        } else if self.has_only(&[Boolean]) {
            JsonType::Boolean
        } else {
            JsonType::Text
        }
    }

    pub(super) fn has_only_integers(self) -> bool {
        self.has_only(&[Year, Integer])
    }

    /// Returns whether the column has numbers such as `1.234`, and none that shows its decimal separator.
    pub(super) fn is_ambiguous(self) -> bool {
        self.has_only(&[Year, Integer, PointOrThousands, CommaOrThousands]) && !self.has_only_integers()
    }

    /// Returns whether all cells are numbers if the decimal separator is `decimal`.
    pub(super) fn fits(self, decimal: u8) -> bool {
        let (fraction, groups) =
            if decimal == b'.' { (DecimalPoint, CommaGroups) } else { (DecimalComma, PointGroups) };
        self.has_only(&[
            Year,
            Integer,
            DecoratedInteger,
            PointOrThousands,
            CommaOrThousands,
            fraction,
            groups,
        ])
    }

    fn has_decimal_points(self) -> bool {
        self.has(DecimalPoint) && self.fits(b'.')
    }

    fn has_decimal_commas(self) -> bool {
        self.has(DecimalComma) && self.fits(b',')
    }

    pub(super) fn has(self, kind: CellKind) -> bool {
        self.0 & bit(kind) != 0
    }

    /// Returns whether the column has at least one cell of the given kinds, and all its other cells are missing values.
    pub(super) fn has_only(self, kinds: &[CellKind]) -> bool {
        let allowed = kinds.iter().fold(0, |mask, kind| mask | bit(*kind));
        self.0 & allowed != 0 && self.0 & !(allowed | bit(Missing)) == 0
    }
}

fn bit(kind: CellKind) -> u16 {
    1 << kind as u16
}
