//! `Drops`: removes the values of dropped columns from a record, before its row is made.
//!
//! This works on the record's bytes, so no part of the row can have the values: neither a cell nor its twin, a JSON column,
//! `_rest`, `_exact` or `_raw`. Removing them a second time changes nothing, which a rewrite relies on.

use rtrans::Record;
use text_fields::Edit;

use crate::shape::bounds::VALUES_MAX;
use crate::shape::choice::Parser;
use crate::shape::document::{parse, quoted};
use crate::shape::lines::{as_text, may_be_line, repaired};
use crate::shape::names::TEXT;
use crate::shape::pins::{Pin, keys_of};
use crate::shape::sent::unframed;
use crate::shape::tree::Shape;
use crate::values::envelope::Envelope;
use crate::values::json::Json;

/// The filters of a shape, each with the last record to which it applies.
#[derive(Debug)]
pub(super) struct Drops(Vec<(u64, Filter)>);

/// What is dropped from a value. It applies to each item of a list, so a value that fits no column loses the same keys.
#[derive(Debug, Default)]
struct Filter {
    is_dropped: bool,
    /// The pin's parser, if the value is a string with fields.
    parser: Option<Parser>,
    fields: Vec<(String, Filter)>,
}

impl Shape {
    /// Returns the last record whose row may lack values because of a dropped column: 0 if none ever was, and `u64::MAX`
    /// while one is. Such a record cannot be rebuilt from its row.
    pub fn last_incomplete_record(&self) -> u64 {
        if self.pins.iter().any(Pin::is_dropped) {
            return u64::MAX;
        }
        self.past_drops.iter().map(|past| past.last_record).max().unwrap_or(0)
    }

    /// Returns what a record's row has of it, or `None` if no column of it is dropped.
    pub fn without_dropped(&self, record: &Record) -> Option<Record> {
        let envelope = Envelope::read(record.type_no, &record.bytes);
        let value = Envelope::value_of(record.type_no, &record.bytes);
        let kept = Drops::of(self).apply(record.id.get(), value, envelope.is_some())?;
        let Some(envelope) = envelope else { return Some(Record { bytes: kept, ..*record }) };
        let mut bytes = Vec::new();
        Envelope { value: Some(&kept), ..envelope }.write(&mut bytes);
        Some(Record { bytes, ..*record })
    }
}

impl Drops {
    pub(super) fn of(shape: &Shape) -> Drops {
        let past = shape.past_drops.iter().map(|past| (past.last_record, &past.pins));
        let all = past.chain([(u64::MAX, &shape.pins)]).map(|(last, pins)| (last, Filter::of(pins)));
        Drops(all.filter(|(_, filter)| !filter.fields.is_empty()).collect())
    }

    /// Returns the value of a record without what is dropped, or `None` if it has nothing of that.
    pub(super) fn apply(&self, record: u64, value: &[u8], has_envelope: bool) -> Option<Vec<u8>> {
        let mut kept: Option<Vec<u8>> = None;
        for (_, filter) in self.0.iter().filter(|(last, _)| record <= *last) {
            kept = filter.record(kept.as_deref().unwrap_or(value), has_envelope).or(kept);
        }
        kept
    }
}

impl Filter {
    fn of(pins: &[Pin]) -> Filter {
        let mut root = Filter::default();
        for pin in pins.iter().filter(|pin| pin.is_dropped()) {
            keys_of(&pin.path).fold(&mut root, Filter::field_or_new).is_dropped = true;
        }
        for pin in pins.iter().filter(|pin| pin.parser().is_some()) {
            let path = if pin.parses_lines() { &[] } else { pin.path.as_slice() };
            if let Some(filter) = keys_of(path).try_fold(&mut root, Filter::field_mut) {
                filter.parser = pin.parser().cloned();
            }
        }
        root
    }

    fn field(&self, key: &str) -> Option<&Filter> {
        self.fields.iter().find(|(own, _)| own == key).map(|(_, filter)| filter)
    }

    fn field_mut(&mut self, key: &str) -> Option<&mut Filter> {
        self.fields.iter_mut().find(|(own, _)| own == key).map(|(_, filter)| filter)
    }

    fn field_or_new(&mut self, key: &str) -> &mut Filter {
        if self.field(key).is_none() {
            self.fields.push((key.to_owned(), Filter::default()));
        }
        self.field_mut(key).expect("the field was just added")
    }

    /// This and the next two methods return `None` if nothing is removed.
    fn record(&self, value: &[u8], has_envelope: bool) -> Option<Vec<u8>> {
        let drops_lines = self.field(TEXT).is_some_and(|text| text.is_dropped);
        if (drops_lines || self.parser.is_some())
            && is_line(value, has_envelope)
            && let Some(line) = as_text(value)
        {
            return if drops_lines {
                Some(b"{}".to_vec())
            } else {
                self.string(&line).map(String::into_bytes)
            };
        }
        let json = unframed(value).filter(|_| has_envelope).map_or(value, |(_, json)| json);
        let frame = value.get(..value.len() - json.len())?;
        Some([frame, self.document(json)?.as_bytes()].concat())
    }

    fn document(&self, json: &[u8]) -> Option<String> {
        let mut kept = String::with_capacity(json.len());
        let mut copy = |json: &[u8]| {
            kept.clear();
            let text = simdutf8::basic::from_utf8(json).ok()?;
            self.copy(text.strip_prefix('\u{feff}').unwrap_or(text), &mut kept)
        };
        let is_changed = copy(json).or_else(|| copy(&repaired(json)?))?;
        is_changed.then_some(kept)
    }

    fn string(&self, text: &str) -> Option<String> {
        match self.parser.as_ref()? {
            Parser::Json => self.document(text.as_bytes()),
            Parser::Line(format) => format.edit(text, |field| match self.field(field.key) {
                Some(filter) if filter.is_dropped => Edit::Remove,
                Some(filter) => filter.string(&field.text).map_or(Edit::Keep, Edit::Replace),
                None => Edit::Keep,
            }),
        }
    }

    /// Appends a JSON value to `out` without what is dropped. Returns whether there was any, or `None` for invalid JSON.
    fn copy(&self, json: &str, out: &mut String) -> Option<bool> {
        let kept = match json.trim_ascii_start().as_bytes().first()? {
            b'{' => return self.copy_object(json, out),
            b'[' => return self.copy_list(json, out),
            b'"' if self.parser.is_some() => self.string(Json::single_at(json, 0)?.0.text()?),
            _ => None,
        };
        out.push_str(kept.as_deref().map(quoted).as_deref().unwrap_or(json));
        Some(kept.is_some())
    }

    fn copy_object(&self, json: &str, out: &mut String) -> Option<bool> {
        let (mut rest, mut separator, mut is_changed) = (json, "", false);
        out.push('{');
        Json::each_entry(json, |key, value| {
            let before = take_through(&mut rest, value);
            let filter = self.field(&key);
            if filter.is_some_and(|filter| filter.is_dropped) {
                is_changed = true;
                return;
            }
            // The key and its colon follow a brace or a comma.
            out.extend([separator, before.trim_ascii_start().get(1..).unwrap_or_default()]);
            separator = ",";
            match filter {
                Some(filter) => is_changed |= filter.copy(value, out) == Some(true),
                None => out.push_str(value),
            }
        })?;
        out.push_str(if rest.len() == json.len() { "}" } else { rest });
        Some(is_changed)
    }

    fn copy_list(&self, json: &str, out: &mut String) -> Option<bool> {
        let (mut rest, mut is_changed) = (json, false);
        Json::each_item(json, |item| {
            out.push_str(take_through(&mut rest, item));
            is_changed |= self.copy(item, out) == Some(true);
        })?;
        out.push_str(rest);
        Some(is_changed)
    }
}

/// Moves `rest` past `part`, which must be a slice of it, and returns the text before `part`.
fn take_through<'t>(rest: &mut &'t str, part: &str) -> &'t str {
    let (before, from_part) = rest.split_at(part.as_ptr().addr() - rest.as_ptr().addr());
    *rest = from_part.split_at(part.len()).1;
    before
}

fn is_line(value: &[u8], has_envelope: bool) -> bool {
    let parsed = parse(value, VALUES_MAX);
    let mended = if parsed.is_none() { repaired(value) } else { None };
    let parsed = parsed.or_else(|| parse(mended.as_ref()?, VALUES_MAX));
    may_be_line(value, parsed.as_ref().map(|(json, _)| json), has_envelope)
}
