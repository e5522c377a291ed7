//! `Column`: decides from all cells of a column whether they are numbers, booleans or text.
//!
//! A table takes the type of a column from its first value. If each cell were judged alone, the postcode 10115
//! would make a column of numbers, in which 01067 has no place.

use crate::csv::cell::Cell;

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(super) name: String,
    /// A bit for each kind of cell that the column has had.
    seen: u16,
    /// The first cell that looks like a number, but may not be taken for one.
    doubtful: Option<String>,
}

/// How the cells of a column are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Number,
    Boolean,
    Text,
}

/// Which mark a file puts before decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decimals {
    Point,
    Comma,
}

impl Column {
    pub(super) fn new(name: String) -> Column {
        Column { name, seen: 0, doubtful: None }
    }

    pub(super) fn see(&mut self, cell: Cell, text: &str) {
        self.seen |= bit(cell);
        let is_doubtful =
            matches!(cell, Cell::Comma | Cell::CommaOrThousands | Cell::PointOrThousands | Cell::Formatted);
        if is_doubtful && self.doubtful.is_none() {
            self.doubtful = Some(text.to_owned());
        }
    }

    /// Returns whether the column shows that a comma marks decimals.
    pub(super) fn has_decimal_commas(&self) -> bool {
        self.has(Cell::Comma) && self.kind(Decimals::Comma) == Kind::Number
    }

    pub(super) fn kind(&self, decimals: Decimals) -> Kind {
        let only = |cells: &[Cell]| {
            let allowed = cells.iter().fold(0, |all, cell| all | bit(*cell));
            self.seen & allowed != 0 && self.seen & !(allowed | bit(Cell::Missing)) == 0
        };
        let with_point = only(&[Cell::Year, Cell::Whole, Cell::Point, Cell::PointOrThousands]);
        let is_number = match decimals {
            Decimals::Point => with_point,
            Decimals::Comma => {
                only(&[Cell::Year, Cell::Whole, Cell::Comma, Cell::CommaOrThousands])
                    || with_point && self.has(Cell::Point)
            }
        };
        match (is_number, only(&[Cell::Boolean])) {
            (true, _) => Kind::Number,
            (_, true) => Kind::Boolean,
            _ => Kind::Text,
        }
    }

    /// Returns what the sender should know about the column.
    pub(super) fn note(&self, decimals: Decimals) -> Option<String> {
        let name = &self.name;
        let has_numbers = [Cell::Year, Cell::Whole, Cell::Point].into_iter().any(|cell| self.has(cell));
        match (self.kind(decimals), &self.doubtful) {
            (Kind::Text, Some(cell)) if !self.has(Cell::Text) => Some(format!(
                "the column {name:?} stays text, because {cell:?} is not a plain number: for numbers, save them like 1234.5"
            )),
            (Kind::Text, _) if has_numbers && self.has(Cell::Text) => {
                Some(format!("the column {name:?} stays text, because only some of its cells are numbers"))
            }
            (Kind::Number | Kind::Boolean, _) if self.has(Cell::Missing) => {
                Some(format!("in the column {name:?}, cells such as NA and NULL count as empty"))
            }
            _ => None,
        }
    }

    fn has(&self, cell: Cell) -> bool {
        self.seen & bit(cell) != 0
    }
}

fn bit(cell: Cell) -> u16 {
    1 << cell as u16
}
