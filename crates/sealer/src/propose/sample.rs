//! `Sample`: some records of a log, in order. They are parsed again for each pass, because all of them at
//! once would take many times their size.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rtrans::Record;

use crate::values::json::Json;

/// Some records.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample<'a> {
    /// The records that are JSON objects, in order.
    objects: Vec<&'a Record>,
    pub(super) others: Vec<&'a Record>,
}

impl<'a> Sample<'a> {
    pub(super) fn of(records: &'a [Record]) -> Sample<'a> {
        let (objects, others) = records.iter().partition(|record| object(record).is_some());
        Sample { objects, others }
    }

    /// Returns true if the records can have columns. A log of JSON may contain some other lines, which are
    /// rejected then.
    pub(super) fn has_columns(&self) -> bool {
        self.objects.len() > self.others.len().saturating_mul(3)
    }

    /// Returns the JSON objects with their records.
    pub(super) fn documents(&self) -> impl Iterator<Item = (&'a Record, Json<'a>)> {
        self.objects.iter().filter_map(|record| Some((*record, object(record)?)))
    }

    /// Groups the JSON objects by a value.
    pub(super) fn by<T: Ord>(&self, of: impl Fn(&Json<'a>) -> T) -> BTreeMap<T, Sample<'a>> {
        let mut samples: BTreeMap<T, Sample<'a>> = BTreeMap::new();
        for (record, document) in self.documents() {
            samples.entry(of(&document)).or_default().objects.push(record);
        }
        samples
    }

    /// Groups all records by their type numbers.
    pub(super) fn by_type(&self) -> BTreeMap<u32, Sample<'a>> {
        let mut types: BTreeMap<u32, Sample<'a>> = BTreeMap::new();
        for record in &self.objects {
            types.entry(record.type_no.0).or_default().objects.push(record);
        }
        for record in &self.others {
            types.entry(record.type_no.0).or_default().others.push(record);
        }
        types
    }

    /// Returns true if the records that are not JSON objects look like CSV.
    pub(super) fn is_separated(&self) -> bool {
        are_separated(self.others.iter().map(|record| std::str::from_utf8(&record.bytes).ok()))
    }
}

fn object(record: &Record) -> Option<Json<'_>> {
    Json::parse(&record.bytes).ok().filter(|json| matches!(json, Json::Map(_)))
}

/// Returns the entries of an object. Any other value has none.
pub(super) fn entries<'a, 'b>(value: &'a Json<'b>) -> &'a [(Cow<'b, str>, Json<'b>)] {
    match value {
        Json::Map(map) => map,
        _ => &[],
    }
}

/// How many lines are examined.
const LINES_MAX: usize = 1_000;

/// Recognizes CSV: all lines have the same number of commas, semicolons or tabs.
fn are_separated<'a>(lines: impl Iterator<Item = Option<&'a str>>) -> bool {
    let lines: Vec<Option<&str>> = lines.take(LINES_MAX).collect();
    [',', ';', '\t'].into_iter().any(|separator| {
        let mut counts = lines.iter().map(|line| line.map(|line| count(line, separator)));
        // A single line may be a sentence.
        let first = counts.next().flatten().filter(|count| *count > 0 && lines.len() > 1);
        first.is_some() && counts.all(|count| count == first)
    })
}

/// Counts the separators outside of quotes. A quote within a text is written twice, which does not change the
/// count.
fn count(line: &str, separator: char) -> usize {
    let parts = line.split('"').step_by(2);
    parts.map(|part| part.matches(separator).count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn are(lines: &[&str]) -> bool {
        are_separated(lines.iter().map(|line| Some(*line)))
    }

    #[test]
    fn lines_with_as_many_separators_each_are_csv() {
        assert!(are(&["id,name,amount", "1,Anna,12.50", "2,\"Smith, J.\",3.20", "3,\"a \"\"b, c\"\"\","]));
        assert!(are(&["a;b", "1,5;2", "1;2,5"]));
        assert!(are(&["a\tb", "\t"]));
    }

    #[test]
    fn other_lines_are_not() {
        for lines in [&["1", "2"][..], &["Hello, world"], &["one, two", "three"], &[]] {
            assert!(!are(lines), "{lines:?}");
        }
        assert!(!are_separated([Some("a,b"), None].into_iter()));
    }
}
