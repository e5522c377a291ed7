//! `Shape`: a table's inferred schema, as a tree of columns. Each chunk stores the schema as of its last record.
//!
//! - The *rule* is the version of the inference algorithm.
//! - A *cell* is the value of one column in one row.
//! - A *misfit* is a value that does not match its column's type. The row keeps it as JSON in `_rest`.
//! - A *guess* is a pin that a producer has declared. It only sets a column's initial type.
//! - A *stamp* is the Kafka partition of a record, and the count from which its offset follows.
//! - A *decoded* key or value was converted to JSON from Avro or Protobuf.

use serde::{Deserialize, Serialize};
use text_fields::{TimeFormat, TimeZone};
use versioned::{DecodeError, Format};

use crate::inference::decimal_mark::DecimalMark;
use crate::inference::kind::Kind;
use crate::inference::pins::Pin;
use crate::inference::time::{Form, Unit};
use crate::values::envelope::Stamp;

/// The version of the inference rule for new records.
const RULE: u32 = 6;
/// Rules 3 to 5 only add features to rule 2, so this one stands for all of them.
const RULE_5: u32 = 5;
const FORMAT: Format = Format { name: "table schema", key: "rule", newest: RULE };

/// The maximum number of leaf columns. Those beyond `SHALLOW_LEAVES_MAX` are reserved for top-level keys, and those
/// beyond `NESTED_LEAVES_MAX` for the first two levels, so that deeply nested keys cannot use up all columns.
pub(super) const LEAVES_MAX: usize = 1000;
pub(super) const SHALLOW_LEAVES_MAX: usize = 950;
pub(super) const NESTED_LEAVES_MAX: usize = 800;
/// The maximum number of fields in a nested struct.
pub(super) const FIELDS_MAX: usize = 512;
pub(super) const FIELDS_MAX_OF_RULE_1: usize = 128;
/// The maximum nesting depth. A list counts as one level.
pub(super) const DEPTH_MAX: usize = 8;

/// No topic has this many partitions. Higher partition numbers are ignored, so that a bad stamp cannot bloat the
/// schema.
const PARTITIONS_MAX: usize = 1 << 12;

/// Field ids up to this one are for system columns.
const SYSTEM_ID_MAX: u32 = 18;

/// A table's inferred schema: its columns, its pins (type overrides), and counts of the values that did not fit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias("schema"))]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of the stored format")]
pub struct Shape {
    rule: u32,
    /// In a table that began with rule 1, the first record that follows rule 2. Earlier records keep rule 1 when a
    /// pin rewrites their rows.
    #[serde(default, skip_serializing_if = "is_default")]
    rule_2_from: u64,
    /// Likewise, the first record that follows rule 6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) rule_6_from: u64,
    /// The schema version, which increases with each change of the columns.
    pub(super) changes: u32,
    /// The last even field id that was assigned.
    pub(super) last_id: u32,
    pub(super) pins: Vec<Pin>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) past_drops: Vec<PastDrop>,
    /// Whether any record had a type other than 0, so that the table has `_type`.
    pub(super) has_types: bool,
    /// Whether any record was an envelope, so that the table has `_key`, `_headers`, `_sent_at` and `_tombstone`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_envelopes: bool,
    /// The next offset of each Kafka partition from 1 on. It is `Some` once a record had a [`Stamp`], and the table
    /// then has `_partition` and `_offset`. A log that has lost its records continues from these offsets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) partitions: Option<Vec<u64>>,
    /// How many records are not in partition 0. It is `None` while that equals the sum of `partitions`, which it does
    /// unless records were lost.
    #[serde(default, skip_serializing_if = "is_default")]
    other_records: Option<u64>,
    /// Whether any value was JSON with Schema Registry framing, so that the table has `_schema_id`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_schema_ids: bool,
    /// Whether a key was decoded, so that the table has `_key_json`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_decoded_keys: bool,
    /// Whether any row keeps the original bytes of a decoded value, so that the table has `_encoded`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_encoded_values: bool,
    /// The last record whose row has only the decoded form of its value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) last_decoded: u64,
    /// Whether any row has a line in `_raw`, and the other entries of the line's object in `_exact`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_wrapped_lines: bool,
    /// The records that are neither JSON nor lines of text.
    pub(super) unread: Count,
    /// The records with invalid characters, which their cells have as U+FFFD.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) repaired: Count,
    /// The envelopes whose values have Schema Registry framing, but are not JSON. `unread` does not count them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) framed: Count,
    /// The state of a dry run. Only a [`Shape::excerpt`] has it, so it is never stored.
    #[serde(rename = "trial", default, skip_serializing_if = "is_default")]
    pub(super) dry_run: Option<DryRunState>,
    /// The struct of the top-level columns. Its misfits are the records that are not JSON objects.
    pub(super) root: Node,
}

/// A drop that has ended: the column accepts values again. Earlier records still lose their values of that column,
/// even if they are sealed from the log again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PastDrop {
    /// The last record to which the drop applies.
    pub last_record: u64,
    /// The pin that dropped the column, followed by the pins that parsed strings at the time.
    pub(super) pins: Vec<Pin>,
}

/// A column in the schema tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of the stored format")]
pub(super) struct Node {
    /// The field id, which is even. The column's twin has the next one.
    pub(super) id: u32,
    /// The JSON key of the column's values.
    pub(super) key: String,
    /// The column's name in SQL.
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: Kind,
    /// The record that created the column.
    pub(super) since: u64,
    /// How the column's first timestamp was written.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) form: Option<Form<'static>>,
    /// The pinned format, with which dates or timestamps are parsed and rebuilt.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) format: Option<TimeFormat>,
    /// The pinned time zone. Such a column has no `form`, and `_exact` has all its values.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) zone: Option<TimeZone>,
    /// The pinned unit of Unix timestamps. Such a column has no `form`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) unit: Option<Unit>,
    /// The pinned decimal mark, with which strings are parsed as numbers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) decimal_mark: Option<DecimalMark>,
    /// Whether a field of a parsed line created this top-level column. It is removed when the pin of `_text` changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_parsed: bool,
    /// Whether a pin chose the type. Unless that is a guess, the column also accepts lossy conversions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_pinned: bool,
    /// Whether the pin is a guess. The column then parses what a pinned one does, but accepts no lossy conversion.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_guessed: bool,
    /// Whether files also store this long as a double, so that the column can be widened without rewriting them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_twin: bool,
    /// Whether this struct was full under rule 1. It then gets no more fields, because earlier rows have the values
    /// of other keys in `_rest`. A pinned leaf column reuses the flag: see [`Node::set_inferred_double`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_closed: bool,
    /// The record that widened this long to a double. From then on, the column's name refers to its twin.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) widened_at: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) tally: Tally,
    /// The child columns. A list has exactly one, and each struct but the root has at least one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) fields: Vec<Node>,
}

/// Counts the values of a column that were not stored in their cells unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Tally {
    pub(super) misfits: Count,
    /// The type that would have accepted all misfits.
    #[serde(rename = "mend")]
    pub(super) suggested_kind: Option<Kind>,
    /// The type to which the column has to be promoted, because it has no cell for a valid value.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) promotion: Option<Kind>,
    /// The values whose cell has a converted form, and whose original is in `_exact`.
    pub(super) conversions: u64,
    /// The values in a struct whose keys got no column, because the keys look like data, such as ids. The keys are
    /// not recorded, because they would stay in the schema after their rows are erased. Versions that knew only rule
    /// 1 also counted `crowded` here.
    pub(super) refused: Count,
    /// The values whose keys got no column, because the struct or the table was full.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) crowded: Count,
    /// The strings that the pin of a struct could not split into fields. For the root, these are lines.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) unmatched: Count,
}

/// How often something occurred, and in which record first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Count {
    pub(super) times: u64,
    pub(super) first: Option<u64>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Shape {
    /// Returns the schema of a table without records and pins.
    pub fn empty() -> Shape {
        Shape::new(&[])
    }

    /// Returns the schema of a table without records.
    pub(crate) fn new(pins: &[Pin]) -> Shape {
        Shape {
            rule: RULE,
            rule_2_from: 0,
            rule_6_from: 0,
            changes: 0,
            last_id: SYSTEM_ID_MAX,
            pins: pins.iter().filter(|pin| !pin.is_auto()).cloned().collect(),
            past_drops: Vec::new(),
            has_types: false,
            has_envelopes: false,
            partitions: None,
            other_records: None,
            has_schema_ids: false,
            has_decoded_keys: false,
            has_encoded_values: false,
            last_decoded: 0,
            has_wrapped_lines: false,
            unread: Count::default(),
            repaired: Count::default(),
            framed: Count::default(),
            dry_run: None,
            root: Node::new(0, "", String::new(), Kind::Struct, 0),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Shape, DecodeError> {
        let mut shape: Shape = FORMAT.decode(bytes)?;
        if shape.rule < RULE {
            shape.rule = if shape.rule == 1 { 1 } else { RULE_5 };
            shape.changes += u32::from(shape.root.rename_all_shadowing());
        }
        Ok(shape)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("numbers, texts and lists become JSON");
        bytes.push(b'\n');
        bytes
    }

    /// Upgrades a table to the newest rule, starting at `record`, which must follow all its existing records.
    pub(crate) fn upgrade_rule_at(&mut self, record: u64) {
        fn close_if_full(node: &mut Node, leaves: usize) {
            node.is_closed = node.was_full_by_rule_1(leaves);
            node.fields.iter_mut().for_each(|field| close_if_full(field, leaves));
        }
        if self.follows_rule_1() {
            let leaves = self.root.leaves();
            close_if_full(&mut self.root, leaves);
            self.rule_2_from = record;
        }
        if !self.has_newest_rule() {
            self.rule = RULE;
            self.rule_6_from = record;
        }
    }

    pub(super) fn follows_rule_1(&self) -> bool {
        self.rule == 1
    }

    pub(crate) fn has_newest_rule(&self) -> bool {
        self.rule >= RULE
    }

    /// Returns the last record whose row has only the decoded form of its binary value, or 0. A record that is
    /// rebuilt from such a row has JSON instead of the original bytes, which no consumer expects.
    pub fn last_record_without_sent_value(&self) -> u64 {
        self.last_decoded
    }

    /// Returns the version of the inference rule that applies to a record.
    pub(super) fn rule_for(&self, record: u64) -> u32 {
        if record < self.rule_2_from {
            1
        } else if record < self.rule_6_from {
            RULE_5
        } else {
            self.rule
        }
    }

    /// Returns the next offset of each partition from 1 on. A partition that is missing has had no record.
    pub fn next_offsets(&self) -> &[u64] {
        self.partitions.as_deref().unwrap_or_default()
    }

    /// Returns how many records are not in partition 0, according to their stamps. The offsets of partition 0 follow
    /// from this number and the record ids.
    pub fn other_records(&self) -> u64 {
        self.other_records.unwrap_or_else(|| self.next_offsets_sum())
    }

    fn next_offsets_sum(&self) -> u64 {
        self.next_offsets().iter().fold(0, |sum, next| sum.saturating_add(*next))
    }

    /// Advances the partition offsets past a record. This is idempotent, because a rewrite adds the same records again.
    pub(crate) fn note_stamp(&mut self, stamp: Stamp) {
        self.changes += u32::from(self.partitions.is_none());
        let mut other_records = self.other_records();
        let offsets = self.partitions.get_or_insert_default();
        match (stamp.partition as usize).checked_sub(1) {
            // The stamp of a record in partition 0 counts the records in all other partitions.
            None => other_records = other_records.max(stamp.count),
            Some(index) if index < PARTITIONS_MAX => {
                offsets.resize(offsets.len().max(index + 1), 0);
                if let Some(next_offset) =
                    offsets.get_mut(index).filter(|next_offset| **next_offset <= stamp.count)
                {
                    *next_offset = stamp.count.saturating_add(1);
                    other_records = other_records.saturating_add(1);
                }
            }
            Some(_) => {}
        }
        self.other_records = (other_records != self.next_offsets_sum()).then_some(other_records);
    }

    /// Copies the partition offsets of another schema, unless that would add `_partition` and `_offset` to this one.
    pub(crate) fn take_offsets_of(&mut self, other: &Shape) {
        if self.partitions.is_some() && other.partitions.is_some() {
            self.partitions.clone_from(&other.partitions);
            self.other_records = other.other_records;
        }
    }

    /// Sets all counts to zero, before the same records are added again.
    pub(crate) fn reset_counts(&mut self) {
        fn reset_tallies(node: &mut Node) {
            node.tally = Tally::default();
            node.fields.iter_mut().for_each(reset_tallies);
        }
        self.unread = Count::default();
        self.repaired = Count::default();
        self.framed = Count::default();
        reset_tallies(&mut self.root);
    }
}

impl Node {
    pub(super) fn new(id: u32, key: &str, name: String, kind: Kind, since: u64) -> Node {
        Node {
            id,
            key: key.to_owned(),
            name,
            kind,
            since,
            form: None,
            format: None,
            zone: None,
            unit: None,
            decimal_mark: None,
            is_parsed: false,
            is_pinned: false,
            is_guessed: false,
            has_twin: false,
            is_closed: false,
            widened_at: None,
            tally: Tally::default(),
            fields: Vec::new(),
        }
    }

    /// Returns whether a pin sets the format, zone or unit of the column's dates or timestamps.
    pub(super) fn has_pinned_time_syntax(&self) -> bool {
        self.format.is_some() || self.zone.is_some() || self.unit.is_some()
    }

    /// Returns the innermost item column of a list. Any other column returns itself.
    pub(super) fn items(&self) -> &Node {
        self.fields.first().filter(|_| self.kind == Kind::List).map_or(self, Node::items)
    }

    /// Returns the field id that the column's name refers to: that of its twin, once the column or its items are
    /// widened.
    pub(super) fn visible_id(&self) -> u32 {
        self.id + u32::from(self.items().widened_at.is_some())
    }

    /// Returns whether rule 1 may have rejected keys because this struct, or the table with its `leaves`, was full.
    pub(super) fn was_full_by_rule_1(&self, leaves: usize) -> bool {
        let is_root = self.id == 0;
        let is_full = leaves >= NESTED_LEAVES_MAX || self.fields.len() >= FIELDS_MAX_OF_RULE_1;
        self.tally.without_column() > 0 && if is_root { leaves >= LEAVES_MAX } else { is_full }
    }

    /// Gives the suffix `_1` to each field whose name is the key of another field, such as the field `version` of the key
    /// `@version`. That name then means no column, and so never the wrong one. Returns whether there is such a field.
    pub(super) fn rename_shadowing(&mut self) -> bool {
        let mut is_renamed = false;
        while let Some(index) = self.fields.iter().position(|field| {
            field.name != field.key && self.fields.iter().any(|other| other.key == field.name)
        }) {
            let taken: Vec<String> = self.fields.iter().map(|field| field.name.to_lowercase()).collect();
            let Some(Node { name, .. }) = self.fields.get_mut(index) else { break };
            while taken.contains(&name.to_lowercase()) {
                name.push_str("_1");
            }
            is_renamed = true;
        }
        is_renamed
    }

    fn rename_all_shadowing(&mut self) -> bool {
        let is_renamed = self.rename_shadowing();
        self.fields.iter_mut().fold(is_renamed, |is_renamed, field| field.rename_all_shadowing() | is_renamed)
    }

    /// Returns the number of leaf columns, which are those that hold values.
    pub(super) fn leaves(&self) -> usize {
        if self.kind.is_nested() { self.fields.iter().map(Node::leaves).sum() } else { 1 }
    }
}

impl Tally {
    /// Returns the number of values whose keys got no column.
    pub(super) fn without_column(&self) -> u64 {
        self.refused.times + self.crowded.times
    }
}

/// The state that a dry run keeps in its schema excerpt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DryRunState {
    /// How many columns outside the excerpt count against the table's limits.
    pub(super) other_leaves: usize,
    /// The numbers beyond 2^53 that a double has rounded.
    pub(super) rounded: Count,
}

impl Count {
    pub(super) fn add(&mut self, record: u64) {
        self.times += 1;
        self.first.get_or_insert(record);
    }
}
