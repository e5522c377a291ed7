//! `Shape`: the columns that the records so far have made, and what did not fit them. Each chunk stores it as it was
//! after its last record.

use serde::{Deserialize, Serialize};
use text_fields::{TimeFormat, TimeZone};

use crate::shape::decimal_mark::DecimalMark;
use crate::shape::kind::Kind;
use crate::shape::pins::Pin;
use crate::shape::time::{Form, Unit};
use crate::values::envelope::Stamp;

/// The version of the rule for new records.
const RULE: u32 = 2;

/// Rule 2 with pins that parse or drop. Only a table with such pins has it, so that earlier programs can read all others.
const RULE_WITH_PARSING: u32 = 3;

/// Rule 3 with guesses, time zones, units, further line formats and decoded records. Only a table with those has it.
const RULE_WITH_GUESSES: u32 = 4;

/// The most columns with values. The last ones are kept for keys at the top, and those before them for the fields of
/// objects at the top, so that deep keys which come early cannot push these out.
pub(super) const LEAVES_MAX: usize = 1000;
pub(super) const SHALLOW_LEAVES_MAX: usize = 950;
pub(super) const NESTED_LEAVES_MAX: usize = 800;
/// The most fields of a nested object.
pub(super) const FIELDS_MAX: usize = 512;
pub(super) const FIELDS_MAX_OF_RULE_1: usize = 128;
/// The most levels. A list counts as one.
pub(super) const DEPTH_MAX: usize = 8;

/// A stamp with a higher partition cannot be one of a topic, and must not make the shape long.
const PARTITIONS_MAX: usize = 1 << 12;

/// Field ids up to this one are for system columns.
const SYSTEM_ID_MAX: u32 = 18;

/// The columns that the records so far have made, and what did not fit them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias("schema"))]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of the stored format")]
pub struct Shape {
    rule: u32,
    /// The first record that follows rule 2, in a table that began with rule 1. Earlier ones keep rule 1 when a pin makes
    /// their rows again.
    #[serde(default, skip_serializing_if = "is_default")]
    rule_2_from: u64,
    /// Grows with each change of the columns.
    pub(super) changes: u32,
    pub(super) last_id: u32,
    pub(super) pins: Vec<Pin>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) past_drops: Vec<PastDrop>,
    /// Whether a record had another type than 0, so that the table has `_type`.
    pub(super) has_types: bool,
    /// Whether a record was an envelope, so that the table has `_key` and the like.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_envelopes: bool,
    /// The next offset of each partition from 1 on, as far as stamps have shown it. It is there once a record had a stamp, so that
    /// the table has `_partition` and `_offset`. A log that has lost its records continues with these.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) partitions: Option<Vec<u64>>,
    /// How many records the partitions from 1 on have had, if lost records have made that differ from the sum of their
    /// next offsets.
    #[serde(default, skip_serializing_if = "is_default")]
    other_records: Option<u64>,
    /// Whether a value was JSON in the frame of a Schema Registry, so that the table has `_schema_id`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_schema_ids: bool,
    /// Whether a key was decoded, so that the table has `_key_json`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_decoded_keys: bool,
    /// Whether a row keeps the sent bytes of a decoded value, so that the table has `_encoded`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_encoded_values: bool,
    /// The last record whose row has only the decoded form of its value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) last_decoded: u64,
    /// The records that are neither JSON nor lines of text.
    pub(super) unread: Count,
    /// The records whose cells have U+FFFD in the place of something that is no character.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) repaired: Count,
    /// The envelopes whose values begin like those of a Schema Registry, and are no JSON. They are not among the unread records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) framed: Count,
    /// Only an excerpt has this, and is never stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) trial: Option<Trial>,
    /// Its misfits are the records that are no objects.
    pub(super) root: Node,
}

/// A column that was dropped, and is accepted again. The records from before stay without its values, also when they are
/// sealed from the log again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PastDrop {
    /// The last record that loses its values.
    pub last_record: u64,
    /// The pin that dropped it, and those that parsed strings at the time.
    pub(super) pins: Vec<Pin>,
}

/// A column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of the stored format")]
pub(super) struct Node {
    /// It is even. The next one belongs to its twin.
    pub(super) id: u32,
    pub(super) key: String,
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: Kind,
    /// The record that made it.
    pub(super) since: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) form: Option<Form<'static>>,
    /// The format of its pin, in which its dates or timestamps are read and rebuilt.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) format: Option<TimeFormat>,
    /// The time zone of its pin. Such a column has no `form`, and `_exact` has all its values.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) zone: Option<TimeZone>,
    /// The unit of its pin, in which its numbers count from 1970. Such a column has no `form`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) unit: Option<Unit>,
    /// The decimal mark of its pin, with which its strings are read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) decimal_mark: Option<DecimalMark>,
    /// A field of a line made this top-level column, so it goes when the pin of `_text` changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_parsed: bool,
    /// A person has chosen its type, so it also takes values that it can only show in part.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_pinned: bool,
    /// Its pin is a guess, so it reads the same spellings, but takes no value that it can only show in part.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_guessed: bool,
    /// Files also have this long as a double, so that it can be widened without rewriting them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) has_twin: bool,
    /// This struct was full under rule 1, and gets no more fields. Earlier rows have values of those keys in `_rest`.
    /// For a pinned column without fields, see [`Node::set_inferred_double`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_closed: bool,
    /// The record from which on the name means the twin.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) widened_at: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) tally: Tally,
    /// A list has exactly one, and a struct below the root at least one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) fields: Vec<Node>,
}

/// The values of a column that did not simply go into their cells.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Tally {
    pub(super) misfits: Count,
    /// The type that would have taken all misfits.
    pub(super) mend: Option<Kind>,
    pub(super) conversions: u64,
    /// The values in a struct whose keys got no column, because they are data. No such key is kept here, because a shape
    /// outlives an erasure. Programs that knew only rule 1 have counted the crowded ones here too.
    pub(super) refused: Count,
    /// Those whose keys got none because the struct or the table was full.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) crowded: Count,
    /// The strings that the pin of a struct could not split into fields. For the root, these are lines.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) unmatched: Count,
}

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
    /// Returns the shape of a table without records and pins.
    pub fn empty() -> Shape {
        Shape::new(&[])
    }

    /// Returns the shape of a table without records.
    pub(crate) fn new(pins: &[Pin]) -> Shape {
        let mut shape = Shape {
            rule: RULE,
            rule_2_from: 0,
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
            unread: Count::default(),
            repaired: Count::default(),
            framed: Count::default(),
            trial: None,
            root: Node::new(0, ("", String::new()), Kind::Struct, 0),
        };
        shape.update_rule();
        shape
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Shape, String> {
        #[derive(Deserialize)]
        struct Version {
            rule: u32,
        }
        let wrong = |error: serde_json::Error| format!("not a valid table schema: {error}");
        match serde_json::from_slice(bytes).map_err(wrong)? {
            Version { rule: 1..=RULE_WITH_GUESSES } => serde_json::from_slice(bytes).map_err(wrong),
            Version { rule } => Err(format!(
                "it uses schema inference rule {rule}, but this version of Loghold supports rules up to \
                 {RULE_WITH_GUESSES}"
            )),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("numbers, texts and lists become JSON");
        bytes.push(b'\n');
        bytes
    }

    /// Lets a table of rule 1 follow rule 2 from a record on, which has to come after all its records.
    pub(crate) fn move_on_at(&mut self, record: u64) {
        fn close(node: &mut Node, leaves: usize) {
            node.is_closed = node.was_full_by_rule_1(leaves);
            node.fields.iter_mut().for_each(|field| close(field, leaves));
        }
        if self.rule < RULE {
            let leaves = self.root.leaves();
            close(&mut self.root, leaves);
            self.rule = RULE;
            self.rule_2_from = record;
        }
    }

    pub(crate) fn has_newest_rule(&self) -> bool {
        self.rule >= RULE
    }

    /// Gives a table of rule 2 or later the lowest one of these that its pins allow.
    pub(super) fn update_rule(&mut self) {
        let is_plain = self.pins.iter().all(Pin::is_plain) && self.past_drops.is_empty();
        let past_pins = self.past_drops.iter().flat_map(|past| &past.pins);
        let needs_rule_4 =
            self.pins.iter().chain(past_pins).any(Pin::needs_version_4) || self.has_decoded_records();
        if self.has_newest_rule() {
            self.rule = match is_plain {
                _ if needs_rule_4 => RULE_WITH_GUESSES,
                true => RULE,
                false => RULE_WITH_PARSING,
            };
        }
    }

    pub(super) fn has_decoded_records(&self) -> bool {
        self.has_decoded_keys || self.has_encoded_values || self.last_decoded > 0
    }

    /// Returns the last record whose row lacks the bytes that its binary value was decoded from, or 0. What is rebuilt from
    /// such a row has JSON in their place, which no consumer expects.
    pub fn last_record_without_sent_value(&self) -> u64 {
        self.last_decoded
    }

    /// Returns the version of the rule for a record.
    pub(super) fn rule_for(&self, record: u64) -> u32 {
        if record < self.rule_2_from { 1 } else { self.rule }
    }

    /// Returns the next offset of each partition from 1 on. A partition that is missing has had no record.
    pub fn next_offsets(&self) -> &[u64] {
        self.partitions.as_deref().unwrap_or_default()
    }

    /// Returns how many records are not in partition 0, as far as stamps have shown it. The offsets of partition 0 follow
    /// from this number and the record ids.
    pub fn other_records(&self) -> u64 {
        self.other_records.unwrap_or_else(|| self.next_offsets_sum())
    }

    fn next_offsets_sum(&self) -> u64 {
        self.next_offsets().iter().fold(0, |sum, next| sum.saturating_add(*next))
    }

    /// Advances the offsets past a record. A stamp that was seen before changes nothing, because a pin makes rows again.
    pub(crate) fn note_stamp(&mut self, stamp: Stamp) {
        self.changes += u32::from(self.partitions.is_none());
        let mut other_records = self.other_records();
        let offsets = self.partitions.get_or_insert_default();
        match (stamp.partition as usize).checked_sub(1) {
            None => other_records = other_records.max(stamp.count),
            Some(place) if place < PARTITIONS_MAX => {
                offsets.resize(offsets.len().max(place + 1), 0);
                if let Some(next) = offsets.get_mut(place).filter(|next| **next <= stamp.count) {
                    *next = stamp.count.saturating_add(1);
                    other_records = other_records.saturating_add(1);
                }
            }
            Some(_) => {}
        }
        self.other_records = (other_records != self.next_offsets_sum()).then_some(other_records);
    }

    /// Takes the partition offsets of another shape, unless that would add their columns.
    pub(crate) fn take_offsets_of(&mut self, other: &Shape) {
        if self.partitions.is_some() && other.partitions.is_some() {
            self.partitions.clone_from(&other.partitions);
            self.other_records = other.other_records;
        }
    }

    /// Sets all counts to zero, before the same records are added again.
    pub(crate) fn forget_counts(&mut self) {
        fn forget(node: &mut Node) {
            node.tally = Tally::default();
            node.fields.iter_mut().for_each(forget);
        }
        (self.unread, self.repaired, self.framed) = Default::default();
        forget(&mut self.root);
    }
}

impl Node {
    pub(super) fn new(id: u32, (key, name): (&str, String), kind: Kind, since: u64) -> Node {
        let (form, is_pinned, has_twin, is_closed, widened_at, tally, fields) = Default::default();
        Node {
            id,
            key: key.to_owned(),
            name,
            kind,
            since,
            form,
            format: None,
            zone: None,
            unit: None,
            decimal_mark: None,
            is_parsed: false,
            is_pinned,
            is_guessed: false,
            has_twin,
            is_closed,
            widened_at,
            tally,
            fields,
        }
    }

    /// Returns whether its pin says how its dates or timestamps are written.
    pub(super) fn has_pinned_spelling(&self) -> bool {
        self.format.is_some() || self.zone.is_some() || self.unit.is_some()
    }

    /// Returns the column with the values of a list, or of a list of lists. Any other column returns itself.
    pub(super) fn items(&self) -> &Node {
        self.fields.first().filter(|_| self.kind == Kind::List).map_or(self, Node::items)
    }

    /// Returns the field id that its name stands for. A list follows its items.
    pub(super) fn shown_id(&self) -> u32 {
        self.id + u32::from(self.items().widened_at.is_some())
    }

    /// Returns whether this struct may have refused keys for lack of room, in a table of rule 1 with so many columns.
    pub(super) fn was_full_by_rule_1(&self, leaves: usize) -> bool {
        let is_root = self.id == 0;
        let is_full = leaves >= NESTED_LEAVES_MAX || self.fields.len() >= FIELDS_MAX_OF_RULE_1;
        self.tally.without_column() > 0 && if is_root { leaves >= LEAVES_MAX } else { is_full }
    }

    pub(super) fn leaves(&self) -> usize {
        if self.kind.is_nested() { self.fields.iter().map(Node::leaves).sum() } else { 1 }
    }
}

impl Tally {
    pub(super) fn without_column(&self) -> u64 {
        self.refused.times + self.crowded.times
    }
}

/// What a dry run needs besides the columns of its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Trial {
    /// How many other columns count against the table's limits.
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
