//! `Drops`: removes the values of dropped columns from a record, before its row is built.
//!
//! It edits the record's bytes, so the values cannot reach any part of the row: a cell, a twin, a JSON column, `_rest`,
//! `_exact` or `_raw`. All other bytes stay. The removal is idempotent, which a rewrite relies on.
//!
//! Each edit is a *splice*, which replaces a byte range. A *past drop* is a drop that has ended, and that still
//! applies to the records up to its end.

use std::cell::Cell;

use rtrans::{Record, TypeNo};
use text_fields::{Edit, LineFormat, Splice, offset_in};

use crate::inference::choice::Parser;
use crate::inference::envelopes::unframed;
use crate::inference::lines::{as_text, is_framed, is_line, relocate_to_json, relocate_to_record, repaired};
use crate::inference::names::TEXT;
use crate::inference::pins::{Pin, keys_of};
use crate::inference::tree::{PastDrop, Shape};
use crate::values::envelope::Envelope;
use crate::values::json::Json;

/// Filters that remove dropped values, each with the last record to which it applies.
#[derive(Debug)]
pub struct Drops(Vec<(u64, Filter)>);

/// Removes the values of purged columns from new records, before they reach the log.
#[derive(Debug)]
pub struct Purge(Filter);

/// Why a record may have a value that cannot be removed.
type Obstacle = Cell<Option<&'static str>>;

const NOT_JSON: &str = "it has invalid JSON";

/// A tree of the keys to drop from a value. On a list, the filter applies to each item, so a key is also dropped
/// where a record has a list instead of the expected object.
#[derive(Clone, Debug, Default)]
struct Filter {
    is_dropped: bool,
    /// The pin's parser, if the value is a string with fields.
    parser: Option<Parser>,
    fields: Vec<(String, Filter)>,
}

impl Shape {
    /// Returns the last record whose row may lack values because of a dropped column. That is 0 if no column was ever
    /// dropped, and `u64::MAX` while a drop is in effect. Such a record cannot be rebuilt from its row.
    pub fn last_incomplete_record(&self) -> u64 {
        if self.pins.iter().any(Pin::is_dropped) {
            return u64::MAX;
        }
        self.past_drops.iter().map(|past| past.last_record).max().unwrap_or(0)
    }

    /// Returns a record without the values that this table drops, or `None` if it has no such values.
    pub fn without_dropped(&self, record: &Record) -> Option<Record> {
        Drops::of(self).strip(record)
    }
}

impl PastDrop {
    /// Returns the path of the column.
    pub fn path(&self) -> String {
        self.pins.first().map_or_default(Pin::path)
    }

    /// Returns whether this drop removes all that `other` does.
    pub fn covers(&self, other: &PastDrop) -> bool {
        self.last_record >= other.last_record && self.pins.first() == other.pins.first()
    }

    /// Returns this drop, ended at `last_record` at the latest.
    #[must_use]
    pub fn until(&self, last_record: u64) -> PastDrop {
        PastDrop { last_record: self.last_record.min(last_record), pins: self.pins.clone() }
    }
}

impl Drops {
    /// Returns the filters of these drops.
    pub fn new(drops: &[PastDrop]) -> Drops {
        Drops(drops.iter().map(|past| (past.last_record, Filter::of(&past.pins))).collect())
    }

    /// Adds the drops among `pins`, for all records.
    #[must_use]
    pub fn and_current(mut self, pins: &[Pin]) -> Drops {
        self.0.extend(Some((u64::MAX, Filter::of(pins))).filter(|(_, filter)| !filter.fields.is_empty()));
        self
    }

    /// Returns a record without its dropped values, or `None` if it has none.
    pub fn strip(&self, record: &Record) -> Option<Record> {
        let envelope = Envelope::read(record.type_no, &record.bytes);
        let value = Envelope::value_for_table_of(record.type_no, &record.bytes);
        let stripped_value = self.apply(record.id.get(), value, envelope.is_some())?;
        let Some(envelope) = envelope else { return Some(Record { bytes: stripped_value, ..*record }) };
        let mut bytes = Vec::new();
        match envelope.decoded_value {
            // Consumers cannot decode a binary value with a part cut out, so the original bytes stay only in the log.
            Some(_) => Envelope { decoded_value: Some(&stripped_value), keeps_sent_value: false, ..envelope },
            None => Envelope { value: Some(&stripped_value), ..envelope },
        }
        .write(&mut bytes);
        Some(Record { bytes, ..*record })
    }

    /// Returns the filters of a schema's past drops, and of its current drops, which apply to all records.
    pub(super) fn of(shape: &Shape) -> Drops {
        Drops::new(&shape.past_drops).and_current(&shape.pins)
    }

    /// Returns a record's value without the dropped parts, or `None` if it has none.
    pub(super) fn apply(&self, record: u64, value: &[u8], has_envelope: bool) -> Option<Vec<u8>> {
        let mut stripped_value: Option<Vec<u8>> = None;
        for (_, filter) in self.0.iter().filter(|(last_record, _)| record <= *last_record) {
            stripped_value = filter
                .strip_value(stripped_value.as_deref().unwrap_or(value), has_envelope, &Obstacle::default())
                .or(stripped_value);
        }
        stripped_value
    }
}

impl Purge {
    /// `pins` has the drops of the purged columns, and the pins that parse strings.
    pub fn new(pins: &[Pin]) -> Purge {
        Purge(Filter::of(pins))
    }

    /// Returns a record's bytes without the purged values, or `None` if it has none.
    ///
    /// # Errors
    /// Returns why the record may have a value that cannot be removed.
    pub fn strip(&self, type_no: TypeNo, bytes: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
        let envelope = Envelope::read(type_no, bytes);
        let value = Envelope::value_for_table_of(type_no, bytes);
        let json = unframed(value).filter(|_| envelope.is_some()).map_or(value, |(_, json)| json);
        let obstacle = Obstacle::default();

        if envelope.as_ref().is_some_and(|envelope| envelope.decoded_value.is_some()) {
            // A schema may oblige its producer to send the field, without a value.
            let is_blank = |splice: &Splice| {
                let removed = json.get(splice.range.clone()).unwrap_or_default();
                removed == b"," || [&b"\":null"[..], b"\":\"\""].iter().any(|blank| removed.ends_with(blank))
            };
            let has_value = !self.0.splices_in_document(json, &obstacle).iter().all(is_blank);
            let reason = has_value.then_some("its Avro or Protobuf value has the field").or(obstacle.get());
            return reason.map_or(Ok(None), Err);
        }
        if !json.is_empty() && is_line(json, false) {
            self.check_line(json)?;
        }

        let stripped = self.0.strip_value(value, envelope.is_some(), &obstacle);
        if let Some(reason) = obstacle.get() {
            return Err(reason);
        }
        let (Some(envelope), Some(value)) = (envelope, &stripped) else { return Ok(stripped) };
        let mut bytes = Vec::new();
        Envelope { value: Some(value), ..envelope }.write(&mut bytes);
        Ok(Some(bytes))
    }

    /// Fails if a value that is no JSON object or list may have a purged field that no pin removes.
    fn check_line(&self, value: &[u8]) -> Result<(), &'static str> {
        const BINARY: &str = "it is binary, or too long for a line";
        let Purge(filter) = self;
        if opens_object(value) {
            return Err(NOT_JSON);
        }
        as_text(value).filter(|_| !is_framed(value)).ok_or(BINARY)?;
        let is_parsed = matches!(&filter.parser, Some(Parser::Line(format)) if filter.has_field_of(format));
        if is_parsed || filter.field(TEXT).is_some_and(|text| text.is_dropped) {
            return Ok(());
        }
        let is_binary = |character: char| character.is_ascii_control() && !"\t\n\r\x1b".contains(character);
        let line = str::from_utf8(value).ok().filter(|line| !line.contains(is_binary)).ok_or(BINARY)?;
        if filter.is_named_in(line) { Err("it is text that names the field") } else { Ok(()) }
    }
}

/// Returns whether a text begins as a JSON object or a list of objects does.
fn opens_object(text: &[u8]) -> bool {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii_start();
    text.strip_prefix(b"[").unwrap_or(text).trim_ascii_start().starts_with(b"{")
}

impl Filter {
    /// Builds the tree from the drops among `pins`, and attaches the parsers that lie on their paths.
    fn of(pins: &[Pin]) -> Filter {
        let mut root = Filter::default();
        for keys in pins.iter().filter(|pin| pin.is_dropped()).flat_map(Pin::spellings) {
            keys.iter().map(String::as_str).fold(&mut root, Filter::field_or_new).is_dropped = true;
        }
        for pin in pins.iter().filter(|pin| pin.parser().is_some()) {
            if let Some(filter) = keys_of(pin.parent_of_fields()).try_fold(&mut root, Filter::field_mut) {
                filter.parser = pin.parser().cloned();
            }
        }
        // The pin of lines also parses the key `_text` of an object.
        if root.parser.is_some() && !root.fields.is_empty() && root.field(TEXT).is_none() {
            root.fields.push((TEXT.to_owned(), root.clone()));
        }
        root
    }

    fn field(&self, key: &str) -> Option<&Filter> {
        self.fields.iter().find(|(field_key, _)| field_key == key).map(|(_, filter)| filter)
    }

    fn has_field_of(&self, format: &LineFormat) -> bool {
        self.fields.iter().any(|(key, _)| format.may_have(key))
    }

    /// Returns whether a text has a dropped key before something that could introduce its value.
    fn is_named_in(&self, text: &str) -> bool {
        self.fields.iter().any(|(key, filter)| {
            let is_key = |rest: &str| rest.starts_with(['"', '\'', '\\', '=', ':', '>']);
            (filter.is_dropped && text.split(key.as_str()).skip(1).any(is_key)) || filter.is_named_in(text)
        })
    }

    fn field_mut(&mut self, key: &str) -> Option<&mut Filter> {
        self.fields.iter_mut().find(|(field_key, _)| field_key == key).map(|(_, filter)| filter)
    }

    fn field_or_new(&mut self, key: &str) -> &mut Filter {
        if self.field(key).is_none() {
            self.fields.push((key.to_owned(), Filter::default()));
        }
        self.field_mut(key).expect("the field was just added")
    }

    /// Returns a record's value without the dropped parts, or `None` if nothing is removed.
    fn strip_value(&self, value: &[u8], has_envelope: bool, obstacle: &Obstacle) -> Option<Vec<u8>> {
        let drops_lines = self.field(TEXT).is_some_and(|text| text.is_dropped);
        if (drops_lines || self.parser.is_some())
            && is_line(value, has_envelope)
            && let Some(line) = as_text(value)
        {
            if drops_lines {
                return Some(b"{}".to_vec());
            }
            let mut splices = self.splices_in_string(&line, obstacle);
            relocate_to_record(&mut splices, value);
            return Splice::apply(&splices, value);
        }
        let json = unframed(value).filter(|_| has_envelope).map_or(value, |(_, json)| json);
        let mut splices = self.splices_in_document(json, obstacle);
        // Shift the splices past the Schema Registry framing.
        Splice::relocate(&mut splices, value.len() - json.len(), []);
        Splice::apply(&splices, value)
    }

    /// Returns the splices that remove the dropped values from a JSON text.
    fn splices_in_document(&self, json: &[u8], obstacle: &Obstacle) -> Vec<Splice> {
        let find = |json: &[u8]| {
            let document = simdutf8::basic::from_utf8(json).ok()?;
            let mut splices = Vec::new();
            let value = document.strip_prefix('\u{feff}').unwrap_or(document).trim_ascii_start();
            self.value(document, value, &mut splices, obstacle).map(|()| splices)
        };
        let find_in_repaired = || {
            let mut splices = find(&repaired(json)?)?;
            relocate_to_record(&mut splices, json);
            Some(splices)
        };
        let splices = find(json).or_else(find_in_repaired);
        if splices.is_none() && opens_object(json) {
            obstacle.set(Some(NOT_JSON));
        }
        splices.unwrap_or_default()
    }

    /// Returns the splices that remove the dropped fields from a parsed string.
    fn splices_in_string(&self, text: &str, obstacle: &Obstacle) -> Vec<Splice> {
        match &self.parser {
            None => Vec::new(),
            Some(Parser::Json) => self.splices_in_document(text.as_bytes(), obstacle),
            Some(Parser::Line(format)) => {
                let mut has_fields = false;
                let splices = format.edit(text, |field| {
                    has_fields = true;
                    match self.field(field.key) {
                        Some(filter) if filter.is_dropped => Edit::Remove,
                        Some(filter) => Edit::Within(filter.splices_in_string(&field.text, obstacle)),
                        None => Edit::Keep,
                    }
                });
                if !has_fields && !text.trim().is_empty() && self.has_field_of(format) {
                    obstacle.set(Some("its text does not match the pin that parses it"));
                }
                splices
            }
        }
    }

    /// Adds the splices for `json`, a value that is a slice of `document`. Returns `None` for invalid JSON.
    fn value(
        &self,
        document: &str,
        json: &str,
        splices: &mut Vec<Splice>,
        obstacle: &Obstacle,
    ) -> Option<()> {
        match json.as_bytes().first()? {
            b'{' => self.object(document, json, splices, obstacle),
            b'[' => Json::each_item(json, |item| self.valid_value(document, item, splices, obstacle)),
            b'"' if self.parser.is_some() => {
                let mut string_splices =
                    self.splices_in_string(Json::scalar_at(json, 0)?.0.text()?, obstacle);
                relocate_to_json(&mut string_splices, offset_in(document, json), json);
                splices.append(&mut string_splices);
                Some(())
            }
            _ => Some(()),
        }
    }

    /// Like [`Filter::value`], for JSON that the scan of its parent has already validated.
    fn valid_value(&self, document: &str, json: &str, splices: &mut Vec<Splice>, obstacle: &Obstacle) {
        let _is_valid = self.value(document, json, splices, obstacle);
    }

    /// Like [`Filter::value`], for an object.
    fn object(
        &self,
        document: &str,
        json: &str,
        splices: &mut Vec<Splice>,
        obstacle: &Obstacle,
    ) -> Option<()> {
        let mut end = offset_in(document, json) + 1;
        let mut has_kept_entry = false;
        Json::each_entry(json, |key, value| {
            // An entry begins with the comma before its key.
            let start = std::mem::replace(&mut end, offset_in(document, value) + value.len());
            let filter = self.field(&key);
            if filter.is_some_and(|filter| filter.is_dropped) {
                splices.push(Splice { range: start..end, text: "" });
                return;
            }
            // If all entries before this one are dropped, it becomes the first, and must lose its comma.
            if !has_kept_entry
                && let Some(entry) = document.split_at(start).1.trim_ascii_start().strip_prefix(',')
            {
                splices.push(Splice { range: start..offset_in(document, entry), text: "" });
            }
            has_kept_entry = true;
            if let Some(filter) = filter {
                filter.valid_value(document, value, splices, obstacle);
            }
        })
    }
}
