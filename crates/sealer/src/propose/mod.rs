//! `Proposal`: a plan for a log, made from some of its records.

mod blocks;
mod columns;
mod groups;
mod sample;
mod seen;
mod text;
mod words;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rtrans::Record;

use self::blocks::Blocks;
use self::columns::ColumnLines;
use self::groups::Group;
use self::sample::Sample;
use self::text::Lines;

/// The highest number of columns in a table.
const COLUMNS_MAX: usize = 200;
/// The highest number of columns in all tables together: a plan has a mebibyte at most, and a line may have
/// 350 bytes.
const COLUMNS_OF_ALL_MAX: usize = 2_500;
/// This many records are enough to show the effect of a plan.
const SHOWN: usize = 4;

/// A plan for a log, made from some of its records. `loghold seal --example` prints it.
///
/// ```
/// use rtrans::{Record, TransId, TypeNo};
///
/// let bytes = br#"{"user":{"id":7},"amount":12.5}"#.to_vec();
/// let record = Record { id: TransId::FIRST, type_no: TypeNo(0), appended_at: None, bytes };
/// let text = sealer::Proposal::of(&[record]).to_toml("file:///srv/sealed");
/// assert!(text.contains(r#"{ name = "user_id", type = "i64", from = "user.id" }"#));
/// ```
#[derive(Clone, Debug)]
pub struct Proposal {
    first_blocks: RangeInclusive<u64>,
    /// The lines before the one that names the store, and the lines after it.
    head: Lines,
    rest: Lines,
}

impl Proposal {
    /// Proposes a plan for a log with these records, which must be in order.
    pub fn of(records: &[Record]) -> Proposal {
        let sample = Sample::of(records);
        let groups = Group::all(&sample);
        // Only JSON objects can name their blocks.
        let are_named = groups.iter().all(|group| group.sample.has_columns());
        let blocks = if are_named { Blocks::find(&sample) } else { None };
        let columns_max = COLUMNS_MAX.min(COLUMNS_OF_ALL_MAX / groups.len().max(1));
        let columns = |group: &Group<'_>| {
            let kind = group.kind.iter().map(|(place, _)| place.as_str());
            let named = blocks.as_ref().and_then(|blocks| blocks.field_of(&group.sample));
            let said: Vec<&str> = kind.chain(named).collect();
            group.sample.has_columns().then(|| ColumnLines::of(&group.sample, &said, columns_max))
        };
        let columns: Vec<Option<ColumnLines>> = groups.iter().map(columns).collect();
        let raw = groups.iter().filter(|group| !group.sample.has_columns());
        let strays = sample.others.len() - raw.map(|group| group.sample.others.len()).sum::<usize>();
        let block = |record: Option<&Record>| record.map_or(0, |record| record.id.get().saturating_sub(1));
        let few = block(records.first())..=block(records.iter().take(SHOWN).next_back());
        Proposal {
            first_blocks: blocks.as_ref().map_or(few, |blocks| blocks.first..=blocks.first),
            head: Lines::head(records.len(), strays),
            rest: Lines::rest(blocks.as_ref(), &groups, &columns),
        }
    }

    /// Returns the first blocks that the plan makes of the records, to show some rows.
    pub fn first_blocks(&self) -> RangeInclusive<u64> {
        self.first_blocks.clone()
    }

    /// Returns the text of the plan.
    pub fn to_toml(&self, store: &str) -> String {
        self.head.clone().with_store(store, &self.rest)
    }
}

/// Returns a name that is not taken yet, in upper or lower case: this one, or else the same with a number.
fn new_name(plain: &str, separator: char, names: &mut BTreeSet<String>) -> String {
    let others = (2..).map(|number: usize| format!("{plain}{separator}{number}"));
    let mut all = [plain.to_owned()].into_iter().chain(others);
    // There are more numbers than names, so one is free.
    all.find(|name| names.insert(name.to_lowercase())).unwrap_or_default()
}
