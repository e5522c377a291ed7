//! Recognizes the format of the strings in a column from some records, and suggests the pin that parses them.

use std::collections::BTreeMap;

use quantity::shell_word;
use rtrans::Record;
use text_fields::LineFormat;

use crate::shape::bounds::VALUES_MAX;
use crate::shape::choice::{Choice, Parser};
use crate::shape::document::{is_void, parse};
use crate::shape::kind::Kind;
use crate::shape::lines::{as_text, may_be_line};
use crate::shape::names::TEXT;
use crate::shape::pins::Pin;
use crate::shape::report::pin_command;
use crate::shape::tree::{Node, Shape};
use crate::values::envelope::Envelope;
use crate::values::json::Json;

/// For each column, the parser that would read each of its strings.
type Samples = BTreeMap<Vec<String>, Vec<Option<Parser>>>;

impl Shape {
    /// Returns a sentence for each unpinned text column in which most values of these records have one known format.
    pub fn notes_on_formats(&self, stream: &str, records: &[Record]) -> Vec<String> {
        let mut samples = Samples::new();
        for record in records {
            let value = Envelope::value_of(record.type_no, &record.bytes);
            let json = parse(value, VALUES_MAX).map(|(json, _)| json);
            if let Some(Json::Map(entries)) = &json {
                for (key, value) in entries.iter().filter(|(key, _)| key != TEXT) {
                    sample(&self.root, (&[], key), value, &mut samples);
                }
            } else if may_be_line(value, json.as_ref(), Envelope::is_type(record.type_no))
                && let Some(line) = as_text(value)
            {
                sample(&self.root, (&[], TEXT), &Json::Text(line), &mut samples);
            }
        }
        let pins = samples.into_iter().filter_map(|(path, parsers)| {
            let count = |parser: &Parser| parsers.iter().flatten().filter(|other| *other == parser).count();
            let parser = parsers.iter().flatten().find(|parser| 2 * count(parser) > parsers.len())?;
            Pin::of(path, Choice::Fields(parser.clone())).ok()
        });
        let note = |pin: Pin| {
            let (path, format) = (pin.path(), pin.type_text());
            let command =
                format!("{} {} {}", pin_command(stream, &path), shell_word(&path), shell_word(&format));
            format!("the values of {path} have a known format; to split them into columns: {command}")
        };
        pins.filter(|pin| self.obstacle_to(pin).is_none()).map(note).collect()
    }
}

fn sample(parent: &Node, (above, key): (&[String], &str), value: &Json<'_>, samples: &mut Samples) {
    let Some(column) = parent.fields.iter().find(|field| field.key == key && !field.is_pinned) else {
        return;
    };
    let path = [above, &[key.to_owned()]].concat();
    match (column.kind, value) {
        (Kind::Text, Json::Text(text)) => samples.entry(path).or_default().push(recognize(text)),
        (Kind::Struct, Json::Map(entries)) => {
            for (key, value) in entries {
                sample(column, (&path, key), value, samples);
            }
        }
        _ => {}
    }
}

fn recognize(text: &str) -> Option<Parser> {
    match parse(text.as_bytes(), VALUES_MAX) {
        Some((object @ Json::Map(_), _)) => (!is_void(&object)).then_some(Parser::Json),
        _ => LineFormat::recognize(text).map(Parser::Line),
    }
}
