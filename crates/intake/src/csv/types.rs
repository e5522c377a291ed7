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
}

/// A column that a file needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// The column's key in the records.
    pub name: String,
    /// The type to declare if the table does not have the column yet. `None` if its first value may choose.
    pub pin: Option<String>,
    /// The type that an existing column of numbers or dates would need for all that are here.
    pub widest: Option<String>,
    /// Whether the file has a value for it.
    pub has_values: bool,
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
    /// A producer has declared this type.
    Guessed(&'a str),
    /// A person has pinned this type.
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

    /// Returns whether all rows have been seen.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns whether any cell has a value.
    pub fn has_values(&self) -> bool {
        self.columns.iter().any(|column| !column.is_empty())
    }

    /// Adds the columns of another file, which notes call `file`. Returns `false`, and changes nothing, if its header,
    /// its delimiter or its decimal separator differs.
    pub fn merge(&mut self, other: &ColumnTypes, file: &str) -> bool {
        let own = self.locale.decimals;
        let others = other.locale.decimals;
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

    /// Returns the keys of the records, in the order of the header.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|column| !column.is_system).map(|column| column.name.as_str())
    }

    /// Returns the [names](ColumnTypes::names) that get a column. One without a header cell needs a value for that.
    pub fn names_of_columns(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|column| column.is_needed()).map(|column| column.name.as_str())
    }

    /// Replaces the [names](ColumnTypes::names) by the keys of the table's columns.
    pub fn rename(&mut self, keys: impl IntoIterator<Item = String>) {
        for (column, key) in self.columns.iter_mut().filter(|column| !column.is_system).zip(keys) {
            column.name = key;
        }
    }

    /// Returns the columns that the file needs. `needs_pin` gets a name and JSON values that stand for its numbers, and
    /// says whether only a pin gives them a column that holds them.
    pub fn declarations(&self, needs_pin: impl Fn(&str, &[String]) -> bool) -> Vec<Declaration> {
        let declaration = |column: &Column| {
            let pin = if needs_pin(&column.name, &column.samples(self.locale)) {
                column.table_type(self.locale)
            } else {
                column.required_pin(self.locale)
            };
            let widest = match column.target {
                Target::Number(_) => Some(column.numbers.exact_type()),
                Target::Time { .. } => column.dates.has_local_times().then(|| "local_time".to_owned()),
                _ => None,
            };
            Declaration { name: column.name.clone(), pin, widest, has_values: column.has_values() }
        };
        let is_needed = |column: &&Column| column.is_needed();
        self.columns.iter().filter(is_needed).map(declaration).collect()
    }

    /// Adapts the conversion to the types that the table has. `stored` returns that of a column by its name.
    pub fn adapt<'a>(&mut self, stored: impl Fn(&str) -> StoredType<'a>) {
        for column in self.columns.iter_mut().filter(|column| !column.is_system) {
            let stored = stored(&column.name);
            column.is_pinned = matches!(stored, StoredType::Pinned(_));
            column.is_long = matches!(
                stored,
                StoredType::Inferred("long") | StoredType::Guessed("long") | StoredType::Pinned("long")
            );
            column.target = stored.into();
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

    fn has_same_header(&self, other: &ColumnTypes) -> bool {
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
        let kind = match stored {
            StoredType::Absent => return Target::New,
            StoredType::Unknown => return Target::Unknown,
            StoredType::Inferred(kind) | StoredType::Guessed(kind) | StoredType::Pinned(kind) => kind,
        };
        match kind.split('(').next().unwrap_or_default() {
            _ if kind == COMMA_NUMBER => Target::Number(Some(b',')),
            _ if kind == POINT_NUMBER => Target::Number(Some(b'.')),
            "long" | "double" | "decimal" => Target::Number(None),
            "date" | "time" | "local_time" | "timestamp" => {
                Target::Time { kind: kind.to_owned(), is_lenient: stored != StoredType::Inferred(kind) }
            }
            "bool" => Target::Boolean,
            "text" if stored == StoredType::Pinned(kind) => Target::PinnedText,
            "text" => Target::Text,
            _ => Target::Other,
        }
    }
}
