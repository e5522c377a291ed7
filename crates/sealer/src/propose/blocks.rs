//! `Blocks`: finds the keys by which records name their blocks, if the numbers clearly rise.

use super::sample::{Sample, entries};
use super::words::Words;
use crate::values::json::Json;
use crate::values::json_path::JsonPath;
use crate::values::value::whole;

/// Keys with these names name a block. The most certain ones come first.
const NAMES: [&str; 9] = [
    "blocknumber",
    "blocknum",
    "blockno",
    "blockheight",
    "blockslot",
    "headernumber",
    "headerheight",
    "headerslot",
    "blockindex",
];
/// Keys with these names may name a block. Then their numbers must follow each other.
const PERHAPS: [&str; 5] = ["number", "height", "slot", "block", "resultnumber"];
/// Numbers follow each other if at most one of this many steps leaves a gap.
const STEPS_FOR_GAP: usize = 10;
/// Engines support no higher numbers.
const BLOCKS_MAX: u64 = i64::MAX as u64;
/// After this many keys were found, no others are searched for.
const FIELDS_MAX: usize = 8;

/// How records name their blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Blocks {
    /// The first of these keys that a record has names its block.
    pub(super) fields: Vec<JsonPath>,
    pub(super) first: u64,
}

/// A key that may name the block of a record.
#[derive(Clone, Debug)]
struct Field {
    /// Its place in the lists of names.
    rank: usize,
    path: JsonPath,
    is_used: bool,
}

/// The block numbers that records have in some fields.
#[derive(Debug, Default)]
struct Numbers {
    fields: Vec<Field>,
    first: Option<u64>,
    last_id: u64,
    last: u64,
    steps: usize,
    gaps: usize,
}

impl Blocks {
    /// Returns `None` unless each record names a block, and no number is lower than the one before.
    pub(super) fn find(sample: &Sample<'_>) -> Option<Blocks> {
        let fields = fields(sample);
        // A single key for all records is the simplest plan. Among several keys the most certain one comes
        // first.
        let alone = fields.iter().map(|field| vec![field.clone()]);
        let numbers = |fields| Numbers { fields, ..Numbers::default() };
        let mut tried: Vec<Numbers> = alone.chain([fields.clone()]).map(numbers).collect();
        for (record, document) in sample.documents() {
            tried.retain_mut(|numbers| numbers.add(record.id.get(), &document));
        }
        tried.into_iter().find_map(Numbers::blocks)
    }

    /// Returns the field by which these records name their block. It needs no column.
    pub(super) fn field_of(&self, sample: &Sample<'_>) -> Option<&str> {
        let is_in =
            |field: &&JsonPath| sample.documents().any(|(_, document)| field.find(&document).is_some());
        self.fields.iter().find(is_in).map(JsonPath::as_str)
    }
}

fn fields(sample: &Sample<'_>) -> Vec<Field> {
    let mut fields: Vec<Field> = Vec::new();
    for (_, document) in sample.documents() {
        for (key, value) in entries(&document) {
            let paths = entries(value).iter().map(|(inner, value)| (format!("{key}.{inner}"), value));
            for (path, value) in paths.chain([(key.to_string(), value)]) {
                let name = Words::of(&path).joined();
                let rank = NAMES.iter().chain(&PERHAPS).position(|known| *known == name);
                let is_new = !fields.iter().any(|field| field.path.as_str() == path);
                if let (Some(rank), Some(path), true) =
                    (rank, JsonPath::new(&path), is_new && whole(value).is_some())
                {
                    fields.push(Field { rank, path, is_used: false });
                }
            }
        }
        if fields.len() >= FIELDS_MAX {
            break;
        }
    }
    fields.sort_by_key(|field| field.rank);
    fields
}

impl Numbers {
    /// Adds a record. Returns false if it has no number, or a lower one than the record before.
    fn add(&mut self, id: u64, document: &Json<'_>) -> bool {
        let found =
            self.fields.iter_mut().find_map(|field| Some((field.path.find(document)?, &mut field.is_used)));
        let Some((value, is_used)) = found else { return false };
        let number = whole(value).and_then(|number| u64::try_from(number).ok());
        let Some(number) = number.filter(|number| *number < BLOCKS_MAX && *number >= self.last) else {
            return false;
        };
        *is_used = true;
        // The sample leaves out records, so only neighbours count.
        if self.first.is_some() && id == self.last_id + 1 && number > self.last {
            self.steps += 1;
            self.gaps += usize::from(number > self.last + 1);
        }
        self.first.get_or_insert(number);
        (self.last_id, self.last) = (id, number);
        true
    }

    fn blocks(self) -> Option<Blocks> {
        let first = self.first?;
        let used: Vec<&Field> = self.fields.iter().filter(|field| field.is_used).collect();
        let is_sure = used.iter().any(|field| field.rank < NAMES.len());
        let is_plain = self.steps > 0 && self.gaps <= self.steps / STEPS_FOR_GAP;
        let fields = used.iter().map(|field| field.path.clone()).collect();
        (is_sure || is_plain).then_some(Blocks { fields, first })
    }
}
