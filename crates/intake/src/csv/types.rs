//! [`ColumnTypes`]: the judgement of all columns of one or more CSV files.

use crate::csv::column::{COMMA_NUMBER, Column, Locale, POINT_NUMBER, Target};
use crate::csv::kinds::DecimalSeparators;

/// What a first pass over CSV has found in each column. A second pass uses it to convert all cells of a column
/// consistently. Its size does not depend on the number of rows. It is empty for other formats.
#[derive(Clone, Debug, Default)]
pub struct ColumnTypes {
    pub(super) columns: Vec<Column>,
    /// Follows from `columns`. Cached so that converting a row with few cells does not scan all columns.
    pub(super) locale: Locale,
    /// Whether all rows have been seen. That is not so for the beginning of a pipe.
    pub(super) is_complete: bool,
    reports_empty_columns: bool,
}

/// A column about which the table has to be consulted before the rows are converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// The column's key in the records.
    pub name: String,
    /// The type to pin if the table does not have the column yet.
    pub pin: Option<String>,
}

/// The type that a table has for a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredType<'a> {
    /// The table does not have the column.
    Absent,
    /// The table could not be consulted, or did not take the pin.
    Unknown,
    /// The column has this type from its first value.
    Inferred(&'a str),
    /// The column has a pin of this type.
    Pinned(&'a str),
}

impl ColumnTypes {
    pub(super) fn new(columns: Vec<Column>, delimiter: u8) -> ColumnTypes {
        ColumnTypes { columns, locale: Locale { delimiter, ..Locale::default() }, ..ColumnTypes::default() }
    }

    /// Returns whether there are no columns, as for input that is not CSV.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Adds the columns of another file, which notes call `file`. Returns `false`, and changes nothing, if its header,
    /// its delimiter or its decimal separator differs.
    pub fn merge(&mut self, other: &ColumnTypes, file: &str) -> bool {
        let (own, others) = (self.locale.decimals, other.locale.decimals);
        let is_decided = |decimals: DecimalSeparators| decimals.has_points != decimals.has_commas;
        if !self.has_same_header(other) || is_decided(own) && is_decided(others) && own != others {
            return false;
        }
        for (column, other) in self.columns.iter_mut().zip(&other.columns) {
            column.merge(other, file);
        }
        self.is_complete &= other.is_complete;
        self.update_locale();
        true
    }

    /// Adds a note about the named columns that have no value and that the table lacks. They get no pin, because any
    /// guess could be wrong for the values of a later load. It has no effect if there are no rows, or if more may follow.
    pub fn report_empty_columns(&mut self) {
        self.reports_empty_columns = self.is_complete && !self.columns.iter().all(Column::is_empty);
    }

    pub(super) fn is_reported_empty(&self, column: &Column) -> bool {
        self.reports_empty_columns && column.is_empty() && !column.may_stay_absent
    }

    /// Returns the columns about which the table has to be consulted. Most files have none. `needs_pin` gets a name and
    /// JSON values that stand for its numbers, and says whether only a pin gives them a column that holds them.
    pub fn declarations(&self, needs_pin: impl Fn(&str, &[String]) -> bool) -> Vec<Declaration> {
        let declaration = |column: &Column| {
            if self.is_reported_empty(column) {
                return Some(Declaration { name: column.name.clone(), pin: None });
            }
            let pin = if needs_pin(&column.name, &column.samples(self.locale)) {
                column.table_type(self.locale)
            } else {
                column.required_pin(self.locale)
            };
            (pin.is_some() || column.depends_on_table(self.locale))
                .then(|| Declaration { name: column.name.clone(), pin })
        };
        self.columns.iter().filter_map(declaration).collect()
    }

    /// Adapts the conversion to the types that the table has for the columns of [`ColumnTypes::declarations`], which
    /// must be in the same order.
    pub fn adapt<'a>(&mut self, stored: impl IntoIterator<Item = (&'a str, StoredType<'a>)>) {
        let mut columns = self.columns.iter_mut();
        for (name, stored) in stored {
            if let Some(column) = columns.find(|column| column.name == name) {
                column.target = stored.into();
            }
        }
        self.update_locale();
    }

    /// Adapts the notes about a whole pipe to the types that its beginning has given to new columns.
    pub fn adapt_to_beginning(&mut self, beginning: &ColumnTypes) {
        for (column, earlier) in self.columns.iter_mut().zip(&beginning.columns) {
            if column.target == Target::New
                && let Some(kind) = earlier.table_type(beginning.locale).filter(|kind| kind != "text")
            {
                column.target = StoredType::Inferred(&kind).into();
            }
        }
    }

    pub(super) fn has_same_header(&self, other: &ColumnTypes) -> bool {
        self.locale.delimiter == other.locale.delimiter
            && self
                .columns
                .iter()
                .map(|column| &column.name)
                .eq(other.columns.iter().map(|column| &column.name))
    }

    pub(super) fn update_locale(&mut self) {
        let kinds = self.columns.iter().filter(|column| !column.numbers.may_be_codes()).map(Column::kinds);
        self.locale.decimals = DecimalSeparators::detect(kinds, self.locale.delimiter);
        let dates = self.columns.iter().filter(|column| column.has_only_dates());
        let mut orders = dates.filter_map(|column| column.dates.order());
        self.locale.order = orders.next().filter(|first| orders.all(|order| order == *first));
    }
}

impl From<StoredType<'_>> for Target {
    fn from(stored: StoredType<'_>) -> Target {
        let (kind, is_pinned) = match stored {
            StoredType::Absent => return Target::New,
            StoredType::Unknown => return Target::Unknown,
            StoredType::Inferred(kind) => (kind, false),
            StoredType::Pinned(kind) => (kind, true),
        };
        match kind.split('(').next().unwrap_or_default() {
            _ if kind == COMMA_NUMBER => Target::Number(Some(b',')),
            _ if kind == POINT_NUMBER => Target::Number(Some(b'.')),
            "long" | "double" | "decimal" => Target::Number(None),
            "date" | "time" | "local_time" | "timestamp" => Target::Time(kind.to_owned()),
            "text" if is_pinned => Target::PinnedText,
            "text" => Target::Text,
            _ => Target::Other,
        }
    }
}
