//! What a table cannot show exactly as the files have it. Each kind is reported once for the whole command, with the
//! columns that it concerns.

use std::collections::BTreeMap;

use quantity::counted;

/// The most columns that a note names.
const LISTED_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caveat {
    MixedTypes,
    Untyped,
    DuplicateName,
    NestedAsJson,
    WideDecimal,
    TimeAsText,
    Duration { digits: u32 },
    Binary,
    NotFinite,
    YearOutOfRange,
    Nanoseconds,
    InvalidJson,
    Empty,
    NotCopied,
    CopiedAsData,
    MisfitCopied,
    MisfitDropped,
    RawDropped,
    OriginalDropped,
}

/// For each caveat, the number of affected values by column. It is 0 if the caveat concerns the whole column.
#[derive(Debug, Default)]
pub(super) struct Caveats(BTreeMap<Caveat, BTreeMap<String, u64>>);

impl Caveat {
    /// Returns whether the caveat comes from a column's type, and so does not apply to a value inside JSON.
    pub(super) fn needs_typed_column(self) -> bool {
        matches!(self, Caveat::NotFinite | Caveat::YearOutOfRange | Caveat::Nanoseconds | Caveat::Empty)
    }

    fn description(self) -> &'static str {
        match self {
            Caveat::MixedTypes => {
                "the files have different types, so a new column gets a common type, and _exact or _rest \
                 keeps the values that it cannot represent"
            }
            Caveat::Untyped => "a nested column without a type and without values is not created",
            Caveat::DuplicateName => "a duplicate column name gets a numeric suffix",
            Caveat::NestedAsJson => {
                "a struct or list becomes JSON if it is too deep, or if its name looks like data"
            }
            Caveat::WideDecimal => "decimals of more than 38 digits become text",
            Caveat::TimeAsText => "times of day and intervals become ISO 8601 strings",
            Caveat::Duration { digits: 0 } => "durations become numbers of seconds",
            Caveat::Duration { digits: 3 } => "durations become numbers of milliseconds",
            Caveat::Duration { digits: 6 } => "durations become numbers of microseconds",
            Caveat::Duration { .. } => "durations become numbers of nanoseconds",
            Caveat::Binary => "binary values that are not plain text become \\x and their hexadecimal digits",
            Caveat::NotFinite => "NaN and infinities are NULL in a numeric column, and are kept in _rest",
            Caveat::YearOutOfRange => {
                "timestamps outside the years 1 to 9999 are NULL, and are kept in _rest"
            }
            Caveat::Nanoseconds => {
                "timestamp columns have microsecond precision, and the nanoseconds are kept in _exact"
            }
            Caveat::InvalidJson => "values that are not valid JSON become JSON strings",
            Caveat::Empty => {
                "lists, structs and maps that contain no value may be NULL, and are kept in _exact"
            }
            Caveat::NotCopied => "the records get new ids and arrival times, so these columns are not copied",
            Caveat::CopiedAsData => "these system columns become ordinary columns, with names such as _key_2",
            Caveat::MisfitCopied => {
                "misfits (type mismatches) in _rest are copied where the cell is NULL, so export without \
                 _rest if the query masks one of these columns"
            }
            Caveat::MisfitDropped => {
                "misfits (type mismatches) in _rest are not copied where the query has changed or omitted \
                 their column"
            }
            Caveat::RawDropped => {
                "a row is copied from its cells, and not from its original record, if that has other values or keys"
            }
            Caveat::OriginalDropped => {
                "original spellings in _exact are not copied where they do not match a cell of the file"
            }
        }
    }
}

impl Caveats {
    /// Records a caveat of a whole column.
    pub(super) fn mark(&mut self, caveat: Caveat, column: &str) {
        self.add(caveat, column, 0);
    }

    /// Records a caveat of one value.
    pub(super) fn count(&mut self, caveat: Caveat, column: &str) {
        self.add(caveat, column, 1);
    }

    fn add(&mut self, caveat: Caveat, column: &str, values: u64) {
        let columns = self.0.entry(caveat).or_default();
        match columns.get_mut(column) {
            Some(count) => *count += values,
            None => drop(columns.insert(column.to_owned(), values)),
        }
    }

    pub(super) fn may_cause_misfits(&self) -> bool {
        let causes = [Caveat::MixedTypes, Caveat::NotFinite, Caveat::YearOutOfRange, Caveat::Untyped];
        self.0.keys().any(|caveat| causes.contains(caveat) || matches!(caveat, Caveat::Duration { .. }))
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let describe = |(column, values): (&String, &u64)| match values {
            0 => column.clone(),
            values => format!("{column} ({})", counted(*values, "value")),
        };
        let note = |(caveat, columns): (&Caveat, &BTreeMap<String, u64>)| {
            format!("{}: {}", caveat.description(), listed(columns.iter().map(describe).collect()))
        };
        self.0.iter().map(note).collect()
    }
}

/// Joins the columns that a note names.
pub(crate) fn listed(mut columns: Vec<String>) -> String {
    let others = columns.len().saturating_sub(LISTED_MAX);
    if others > 0 {
        columns.truncate(LISTED_MAX);
        columns.push(format!("and {others} more"));
    }
    columns.join(", ")
}
