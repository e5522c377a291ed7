//! `Proposal`: a plan file for a new user to start from. Its only table has an inferred schema, so the same plan fits
//! any log.

use std::ops::RangeInclusive;

use rtrans::Record;

use crate::values::envelope::Envelope;
use crate::values::json::{Json, Limits};

/// The number of records that are inspected and previewed. They are enough to show the effect of a plan.
const PREVIEW_RECORDS: usize = 4;

const TEXT_BEFORE_STORE: &str = r#"# Each record becomes one row. `loghold seal --help` has the other keys.
dataset = "example"
"#;

const TEXT_AFTER_STORE: &str = r#"
[cut]                                   # what ends a chunk
records = 10000
age = "1m"                              # `loghold seal --end` does not wait for that

[upkeep]                                # merges chunks, and removes replaced files
# expire = "30d"                        # removes older rows; or a size, as "1TiB"

[[table]]
file = "records.parquet"
columns = "auto"                        # each key becomes a column; what fits none stays in _rest
# pins = { price = "decimal(18,2)" }    # chooses the type of a column, also later
"#;

const NO_JSON_ADVICE: &str = r#"
# The log begins with records that are no JSON. Their bytes go to the column _raw.
# To get columns from CSV, append the file to a log of its own in this way:
# duckdb -c "COPY (FROM 'x.csv') TO '/dev/stdout' (FORMAT json)" | loghold log append --create
"#;

/// A starter plan, which turns each record of any log into one row. `loghold seal --example` prints it.
///
/// ```
/// let text = sealer::Proposal::of(&[]).to_toml("file:///srv/sealed");
/// assert!(sealer::Plan::parse(&text)?.auto_table().is_some());
/// # Ok::<(), sealer::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The blocks of the previewed records.
    first_blocks: RangeInclusive<u64>,
    /// A comment for the end of the plan.
    advice: &'static str,
}

impl Proposal {
    /// Proposes a plan for a log that begins with these records. They only affect the plan's comments.
    pub fn of(records: &[Record]) -> Proposal {
        let first_records = records.get(..PREVIEW_RECORDS).unwrap_or(records);
        // In this plan each record is a block. Ids start at 1, and blocks at 0.
        let block_of = |record: Option<&Record>| record.map_or(0, |record| record.id.get().saturating_sub(1));
        let is_json = |record: &Record| {
            Json::parse_leniently(Envelope::value_of(record.type_no, &record.bytes), Limits::NONE).is_some()
        };
        let advice =
            if first_records.is_empty() || first_records.iter().any(is_json) { "" } else { NO_JSON_ADVICE };
        Proposal { first_blocks: block_of(first_records.first())..=block_of(first_records.last()), advice }
    }

    /// Returns the block numbers of the first few records, for a preview of their rows.
    pub fn first_blocks(&self) -> RangeInclusive<u64> {
        self.first_blocks.clone()
    }

    /// Returns the text of the plan.
    pub fn to_toml(&self, store: &str) -> String {
        // A TOML string has the escapes of JSON, and must also escape DEL.
        let quoted = serde_json::Value::from(store).to_string().replace('\u{7f}', "\\u007f");
        let store = format!("store = {quoted}");
        format!(
            "{TEXT_BEFORE_STORE}{store:<39} # or s3://bucket/prefix, gs://, az://\n{TEXT_AFTER_STORE}{}",
            self.advice
        )
    }
}
