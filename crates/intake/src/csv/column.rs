//! `Column`: decides from all cells of a column whether they are numbers, booleans or text.
//!
//! A table takes the type of a column from its first value. If each cell were judged alone, the postcode 10115
//! would make a column of numbers, in which 01067 has no place.

use crate::csv::cell::Cell;
use crate::csv::cell::Cell::{
    Boolean, Code, Comma, CommaGroups, CommaOrThousands, Dressed, Missing, Point, PointGroups,
    PointOrThousands, Text, Whole, Year,
};

/// A note shows so many characters of a cell.
const SHOWN_CHARS_MAX: usize = 40;

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(super) name: String,
    /// A bit for each kind of cell that the column has had.
    seen: u16,
    /// The first cell that is no plain number, with its line.
    odd: Option<(u64, String)>,
}

/// How the cells of a column are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Numbers with this mark before their decimals.
    Number(u8),
    Boolean,
    Text,
}

/// Which marks the columns of a file clearly put before decimals. They decide what `1,234` and `1.234` mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Decimals {
    has_points: bool,
    pub(super) has_commas: bool,
}

impl Decimals {
    /// Spreadsheets choose another delimiter where the comma marks decimals, so `"1,5"` between commas is a list.
    pub(super) fn of(columns: &[Column], delimiter: u8) -> Decimals {
        Decimals {
            has_points: columns.iter().any(Column::has_decimal_points),
            has_commas: delimiter != b',' && columns.iter().any(Column::has_decimal_commas),
        }
    }
}

impl Column {
    pub(super) fn new(name: String) -> Column {
        Column { name, seen: 0, odd: None }
    }

    /// Returns whether the cell is the first of its kind.
    pub(super) fn see(&mut self, text: &str, line: u64) -> bool {
        let cell = Cell::of(text);
        let is_new = !self.has(cell);
        self.seen |= bit(cell);
        if self.odd.is_none() && !matches!(cell, Missing | Year | Whole | Point) {
            self.odd = Some((line, text.chars().take(SHOWN_CHARS_MAX).collect()));
        }
        is_new
    }

    pub(super) fn kind(&self, Decimals { has_points, has_commas }: Decimals) -> Kind {
        let is_open = self.has_only(&[Year, Whole, PointOrThousands, CommaOrThousands]);
        if self.has_decimal_points()
            || self.has_only(&[Year, Whole])
            || !has_commas && (self.has_only(&[Year, Whole, PointOrThousands]) || is_open && has_points)
        {
            Kind::Number(b'.')
        } else if has_commas && (self.has_decimal_commas() || is_open && !has_points) {
            Kind::Number(b',')
        } else if self.has_only(&[Boolean]) {
            Kind::Boolean
        } else {
            Kind::Text
        }
    }

    /// Returns what the sender should know about the column.
    pub(super) fn note(&self, decimals: Decimals) -> Option<String> {
        let name = &self.name;
        let has_numbers = self.has(Year) || self.has(Whole) || self.has(Point) || self.has(Comma);
        let is_plainly_text = self.has(Code) || self.has(PointGroups) || self.has(Text) && !has_numbers;
        let thousands =
            |mark| if mark == b'.' { (CommaOrThousands, "comma") } else { (PointOrThousands, "point") };
        match (self.kind(decimals), &self.odd) {
            (Kind::Text, Some((line, cell))) if !is_plainly_text => Some(format!(
                "the column {name:?} stays text, because {cell:?} in line {line} is not clearly a number"
            )),
            (Kind::Number(mark), _) if self.has(thousands(mark).0) => {
                Some(format!("in the column {name:?}, a {} divides thousands", thousands(mark).1))
            }
            (Kind::Number(_) | Kind::Boolean, _) if self.has(Missing) => {
                Some(format!("in the column {name:?}, cells such as NA, NULL and #DIV/0! count as empty"))
            }
            _ => None,
        }
    }

    fn has_decimal_points(&self) -> bool {
        self.has(Point)
            && self.has_only(&[Year, Whole, Dressed, PointOrThousands, CommaOrThousands, Point, CommaGroups])
    }

    fn has_decimal_commas(&self) -> bool {
        self.has(Comma)
            && self.has_only(&[Year, Whole, Dressed, PointOrThousands, CommaOrThousands, Comma, PointGroups])
    }

    fn has(&self, cell: Cell) -> bool {
        self.seen & bit(cell) != 0
    }

    /// Returns whether there are cells of these kinds, and no others but missing values.
    fn has_only(&self, cells: &[Cell]) -> bool {
        let allowed = cells.iter().fold(0, |all, cell| all | bit(*cell));
        self.seen & allowed != 0 && self.seen & !(allowed | bit(Missing)) == 0
    }
}

fn bit(cell: Cell) -> u16 {
    1 << cell as u16
}
