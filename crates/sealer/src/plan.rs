//! `Plan`: the configuration of a sealer. It says which tables a log's records go to, where chunks end, and where they
//! are stored. This file has its types, and `parse` reads them from TOML.
//!
//! A plan can describe a blockchain. So a *block* may have several records, may be *linked* to the previous block
//! by a hash, and is *final* once it can no longer be rolled back. A table is *raw* (unchanged records), *typed* (the
//! plan lists its columns), or *auto* (its schema is inferred).

mod parse;
pub(crate) mod upkeep;

use std::time::{Duration, SystemTime};

use chunk_store::Error;

use crate::inference::{PastDrop, Pin, Shape};
use crate::plan::upkeep::Upkeep;
use crate::values::column::Column;
use crate::values::json::Json;
use crate::values::json_path::JsonPath;

/// The file in which a chunk keeps the rejected records: those that fit no table of the plan.
pub(crate) const REJECTED: &str = "_rejected.parquet";
/// The names of the two columns with which each raw or typed table begins: the record's block, and its id.
pub(crate) const BLOCK_NUMBER: &str = "block_number";
pub(crate) const TRANSID: &str = "transid";

/// The reserved column names: the built-in columns, and the partition columns that engines derive from the data
/// manager's directory names. A partition column would hide a file's own column of the same name.
pub(crate) const RESERVED: [&str; 6] =
    [BLOCK_NUMBER, TRANSID, "dataset_id", "first_block", "last_block", "chunk"];

/// What to seal, where chunks end, and where to store them.
///
/// ```
/// let plan = sealer::Plan::parse(r#"
///     dataset = "ethereum-mainnet"
///     store = "file:///srv/sealed/ethereum"
///     numbering = "one-per-block"
///     finality = { lag = 64 }
///     [cut]
///     records = 10_000
///     age = "10m"
///     [[table]]
///     file = "records.parquet"
///     columns = "raw"
/// "#)?;
/// assert_eq!(plan.dataset, "ethereum-mainnet");
/// # Ok::<(), sealer::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The name of the dataset.
    pub dataset: String,
    /// The URL of the store, with the prefix: `file://`, `s3://`, `gs://` or `az://`.
    pub store: String,
    /// Where chunks end.
    pub cut: Cut,
    /// The first block of the dataset.
    pub first_block: u64,
    /// How records get their block numbers.
    pub numbering: Numbering,
    /// Which blocks are final.
    pub finality: Finality,
    /// What happens to a record that comes too late for its block.
    pub late: Late,
    /// The fields that link blocks by their hashes, if the links are checked.
    pub parent: Option<Parent>,
    /// How objects are named.
    pub layout: Layout,
    /// Whether the log keeps records after they are sealed.
    pub retain: Retain,
    /// The name of the sealer as a consumer of the log.
    pub consumer: String,
    /// The tables.
    pub tables: Vec<Table>,
    /// The maintenance settings in `[upkeep]`, for a [`Keeper`](crate::Keeper).
    pub upkeep: Option<Upkeep>,
}

/// How records get their block numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Numbering {
    /// Each record is a block: `first_block + id - 1`.
    OnePerBlock,
    /// The first of these fields that the JSON payload has. Numbers never decrease, and may have gaps.
    Fields(Vec<JsonPath>),
}

/// Which blocks are final. Only final blocks are sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finality {
    /// A block is final when the newest block's number is higher by at least this much.
    Lag(u64),
    /// Everything up to the log's *mark* is final: the last record that its writer has declared final.
    Mark,
}

/// What happens to a record of an earlier block than the last one, or to a linked block that appears again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Late {
    /// Sealing stops before the record, until an operator intervenes.
    #[default]
    Stop,
    /// It is stored with the rejected records, and sealing continues.
    Reject,
}

/// The fields that link a block to the one before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parent {
    /// The type of the records that have these fields. `None`: every record that has both.
    pub type_no: Option<u32>,
    /// The hash of a block.
    pub hash: JsonPath,
    /// The hash of the previous block.
    pub parent: JsonPath,
}

/// How objects are named.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// `chunks/<first>-<last>-<digest>/<file>`.
    #[default]
    Loghold,
    /// `<top>/<first>-<last>-<hash>/<file>`, as in the blockchain archives of SQD (Subsquid).
    Sqd,
}

/// Log retention: which records the log keeps after sealing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retain {
    /// Every record.
    #[default]
    All,
    /// Only unsealed records, and those that another consumer has not read yet.
    Unsealed,
}

/// A table. Each chunk has one file of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The type of the records in the table. `None`: every type.
    pub type_no: Option<u32>,
    /// The values that a record must have to be in the table.
    pub filter: Filter,
    /// The name of the file.
    pub file: String,
    /// Its columns.
    pub columns: Columns,
}

/// The columns of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Columns {
    /// The unchanged record: `block_number`, `transid`, `type`, `appended_at`, `bytes`.
    Raw,
    /// `block_number`, `transid`, and values from the JSON payload.
    Typed(Vec<Column>),
    /// An inferred schema. The table must be the only one of its plan, and accept every record as a block of its own.
    Auto {
        /// The type overrides.
        pins: Vec<Pin>,
        /// The columns that were dropped for earlier records, and accept values again. The plan carries them, so that
        /// they apply even if the chunks that recorded them are lost.
        past_drops: Vec<PastDrop>,
    },
}

impl Table {
    /// Returns true if the table may contain records of this type.
    pub fn takes(&self, type_no: u32) -> bool {
        self.type_no.is_none_or(|table_type| table_type == type_no)
    }

    /// Returns the JSON paths that the filter and the columns read.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &JsonPath> {
        self.filter.conditions.iter().map(|(path, _)| path).chain(self.column_paths())
    }

    /// Returns the JSON paths whose values a row preserves: those of the columns, and those that the filter fixes to
    /// one value.
    pub(crate) fn stored_paths(&self) -> impl Iterator<Item = &JsonPath> {
        let single_value_conditions = self.filter.conditions.iter().filter(|(_, values)| values.len() == 1);
        single_value_conditions.map(|(path, _)| path).chain(self.column_paths())
    }

    /// Returns the JSON paths that the columns read.
    pub(crate) fn column_paths(&self) -> impl Iterator<Item = &JsonPath> {
        let columns = if let Columns::Typed(columns) = &self.columns { columns.as_slice() } else { &[] };
        columns.iter().map(|column| &column.from)
    }
}

impl Plan {
    /// Parses a plan.
    ///
    /// # Errors
    /// [`Error::Plan`], which names the key.
    pub fn parse(text: &str) -> Result<Plan, Error> {
        parse::parse(text)
    }

    /// Returns the table that contains every record unchanged, if there is one.
    pub fn raw_table(&self) -> Option<&Table> {
        self.tables
            .iter()
            .find(|table| table.type_no.is_none() && table.filter.is_empty() && table.columns == Columns::Raw)
    }

    /// Returns the table with an inferred schema, if the plan has one.
    pub fn auto_table(&self) -> Option<&Table> {
        self.tables.iter().find(|table| matches!(table.columns, Columns::Auto { .. }))
    }

    /// Returns the plan's pins (type overrides) for the table with an inferred schema.
    pub fn pins(&self) -> &[Pin] {
        if let Some(Table { columns: Columns::Auto { pins, .. }, .. }) = self.auto_table() {
            pins
        } else {
            &[]
        }
    }

    /// Returns the past drops of that table.
    pub(crate) fn past_drops(&self) -> &[PastDrop] {
        match self.auto_table() {
            Some(Table { columns: Columns::Auto { past_drops, .. }, .. }) => past_drops,
            _ => &[],
        }
    }

    /// Returns the inferred schema before the first record, which has only the plan's pins and past drops.
    pub(crate) fn first_shape(&self) -> Shape {
        let mut shape = Shape::new(self.pins());
        shape.add_past_drops(self.past_drops(), 0);
        shape
    }

    /// Returns whether every record can be rebuilt from the chunks.
    pub fn keeps_records(&self) -> bool {
        self.raw_table().or(self.auto_table()).is_some()
    }

    /// Fails if a table with an inferred schema would not have exactly one row for each record.
    pub(crate) fn ensure_auto_is_valid(&self) -> Result<(), Error> {
        let Some(table) = self.auto_table() else { return Ok(()) };
        let rules = [
            ("table", self.tables.len() == 1, "must be the only table in its plan"),
            ("table.where", table.type_no.is_none() && table.filter.is_empty(), "must accept every record"),
            ("numbering", self.numbering == Numbering::OnePerBlock, "must use record numbers as its blocks"),
            ("parent", self.parent.is_none(), "cannot have linked blocks"),
            ("layout", self.layout == Layout::Loghold, "must use Loghold's layout"),
        ];
        for (key, is_met, rule) in rules {
            if !is_met {
                return Err(Error::plan(key, format!("a table with columns = \"auto\" {rule}")));
            }
        }
        Ok(())
    }

    /// Whether the payloads of this type are parsed as JSON for the plan's own columns and filters.
    pub(crate) fn reads_json(&self, type_no: u32) -> bool {
        let is_typed = |table: &Table| matches!(table.columns, Columns::Typed(_));
        self.has_block_fields(type_no)
            || self
                .tables
                .iter()
                .any(|table| table.takes(type_no) && (is_typed(table) || !table.filter.is_empty()))
    }

    /// Whether the payloads of this type contain block numbers, or the hashes that link blocks.
    pub(crate) fn has_block_fields(&self, type_no: u32) -> bool {
        let has_links = |parent: &Parent| parent.type_no.is_none_or(|block_type| block_type == type_no);
        self.numbering != Numbering::OnePerBlock || self.parent.as_ref().is_some_and(has_links)
    }

    /// Returns true if a sealer with this plan needs the log's writer, and not only a reader.
    pub fn needs_writer(&self) -> bool {
        self.finality == Finality::Mark || self.retain == Retain::Unsealed
    }
}

/// The limits of a chunk. It ends with the block in which it reaches one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The number of records.
    pub records: Option<u64>,
    /// The size of the payloads in bytes. There always is a limit, because a chunk is built in memory.
    pub bytes: u64,
    /// How long the first record has waited.
    pub age: Option<Duration>,
}

/// The records that wait for the next chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Pending {
    /// The number of records.
    pub records: u64,
    /// The size of their payloads in bytes.
    pub bytes: u64,
    /// When the first of them was appended.
    pub oldest: Option<SystemTime>,
}

impl Pending {
    /// Adds a record.
    pub fn add(&mut self, bytes: usize, appended_at: Option<SystemTime>) {
        if self.records == 0 {
            self.oldest = appended_at;
        }
        self.records += 1;
        self.bytes += bytes as u64;
    }
}

impl Cut {
    /// Returns true if the records fill a chunk, whatever their age.
    pub fn is_full(&self, pending: &Pending) -> bool {
        pending.records > 0
            && (self.records.is_some_and(|records| pending.records >= records) || pending.bytes >= self.bytes)
    }

    /// Returns true if the records have waited long enough to become a chunk, however few they are.
    pub fn is_due(&self, pending: &Pending, now: SystemTime) -> bool {
        self.due_in(pending, now).is_some_and(|remaining| remaining.is_zero())
    }

    /// Returns how long the records still have to wait; `None` if they never become a chunk by their age.
    pub fn due_in(&self, pending: &Pending, now: SystemTime) -> Option<Duration> {
        let age = self.age?;
        let oldest = pending.oldest?;
        if pending.records == 0 {
            return None;
        }
        // If the clock was set back, the record seems younger, and only waits longer.
        Some(age.saturating_sub(now.duration_since(oldest).unwrap_or_default()))
    }
}

/// The values that a record must have to be in a table. An empty filter selects all records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Each path must have one of its values. They are compared as strings: `1` equals `"1"`.
    conditions: Vec<(JsonPath, Vec<String>)>,
}

impl Filter {
    /// Returns true if it selects every record.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Returns whether a record meets all conditions.
    pub(crate) fn takes(&self, document: &Json<'_>) -> bool {
        self.conditions.iter().all(|(path, values)| {
            let record_value = path.find(document).and_then(Json::comparison_text);
            record_value.is_some_and(|record_value| values.iter().any(|value| *value == record_value))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn pending(records: u64, bytes: u64, oldest: u64) -> Pending {
        Pending { records, bytes, oldest: Some(at(oldest)) }
    }

    #[test]
    fn any_bound_that_is_reached_ends_a_chunk() {
        let cut = Cut { records: Some(3), bytes: 100, age: Some(Duration::from_secs(10)) };
        assert!(!cut.is_full(&pending(2, 99, 0)));
        assert!(cut.is_full(&pending(3, 0, 0)));
        assert!(cut.is_full(&pending(1, 100, 0)));
        assert!(!cut.is_due(&pending(1, 1, 5), at(14)));
        assert!(cut.is_due(&pending(1, 1, 5), at(15)));
    }

    #[test]
    fn nothing_is_never_a_chunk() {
        let cut = Cut { records: Some(0), bytes: 0, age: Some(Duration::ZERO) };
        assert!(!cut.is_full(&Pending::default()));
        assert!(!cut.is_due(&Pending { oldest: Some(at(0)), ..Pending::default() }, at(9)));
    }

    #[test]
    fn the_age_is_that_of_the_first_record_also_when_the_clock_went_back() {
        let mut pending = Pending::default();
        pending.add(1, Some(at(20)));
        pending.add(1, Some(at(90)));
        let cut = Cut { records: None, bytes: 100, age: Some(Duration::from_secs(10)) };
        assert_eq!(cut.due_in(&pending, at(24)), Some(Duration::from_secs(6)));
        assert_eq!(cut.due_in(&pending, at(3)), Some(Duration::from_secs(10)));
    }

    #[test]
    fn all_conditions_have_to_hold_and_one_value_of_each() {
        let path = |text| JsonPath::new(text).unwrap();
        let conditions = vec![
            (path("kind"), vec!["log".to_owned(), "event".to_owned()]),
            (path("meta.level"), vec!["3".to_owned()]),
        ];
        let filter = Filter { conditions };
        for (text, is_taken) in [
            (r#"{"kind":"log","meta":{"level":3}}"#, true),
            (r#"{"kind":"event","meta":{"level":"3"}}"#, true),
            (r#"{"kind":"log","meta":{"level":4}}"#, false),
            (r#"{"kind":"log"}"#, false),
            (r#"{"kind":["log"],"meta":{"level":3}}"#, false),
            ("1", false),
        ] {
            assert_eq!(filter.takes(&Json::parse(text.as_bytes()).unwrap()), is_taken, "{text}");
        }
        assert!(Filter::default().takes(&Json::Null));
    }
}
