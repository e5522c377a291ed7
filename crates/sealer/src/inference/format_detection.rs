//! Advises the user on pins (type overrides). It looks for a known format, such as JSON, a log line or a timestamp,
//! in a column's values in sample records, and suggests the command that parses them.

use std::collections::BTreeMap;

use quantity::shell_word;
use rtrans::Record;
use text_fields::LineFormat;

use crate::inference::choice::{Choice, Parser};
use crate::inference::document::{is_empty_value, parse};
use crate::inference::envelopes::unframed;
use crate::inference::kind::Kind;
use crate::inference::lines::{as_text, may_be_line};
use crate::inference::names::{TEXT, is_time_key};
use crate::inference::number::Number;
use crate::inference::pins::Pin;
use crate::inference::record_limits::VALUES_MAX;
use crate::inference::report::pin_command;
use crate::inference::time::{Form, Time, Unit};
use crate::inference::time_pattern;
use crate::inference::tree::{Node, Shape};
use crate::values::envelope::Envelope;
use crate::values::json::Json;

/// For each column path, the pin type that would parse each sampled value, or `None` if the value has no known format.
type Samples = BTreeMap<Vec<String>, Vec<Option<Choice>>>;

impl Shape {
    /// Returns a sentence for each unpinned text column in which most values of these records have one known format,
    /// and for each column of dates or timestamps that needs a unit or a format for them.
    pub fn notes_on_formats(&self, stream: &str, records: &[Record]) -> Vec<String> {
        let mut samples = Samples::new();
        for record in records {
            let value = Envelope::value_for_table_of(record.type_no, &record.bytes);
            let framed = unframed(value).filter(|_| Envelope::is_type(record.type_no));
            let json = parse(framed.map_or(value, |(_, json)| json), VALUES_MAX).map(|(json, _)| json);
            if let Some(Json::Map(entries)) = &json {
                for (key, value) in entries {
                    match value {
                        _ if key != TEXT => sample(&self.root, &[], key, value, &mut samples),
                        Json::Text(line) if !Envelope::is_type(record.type_no) => {
                            self.sample_line(line, &mut samples);
                        }
                        _ => {}
                    }
                }
            } else if may_be_line(value, json.as_ref(), Envelope::is_type(record.type_no))
                && let Some(line) = as_text(value)
            {
                self.sample_line(&line, &mut samples);
            }
        }

        // A column gets a suggestion if more than half of its samples agree.
        let pins = samples.into_iter().filter_map(|(path, choices)| {
            let count = |choice: &Choice| choices.iter().flatten().filter(|other| *other == choice).count();
            let choice = choices.iter().flatten().find(|choice| 2 * count(choice) > choices.len())?;
            Pin::of(path, choice.clone()).ok()
        });

        let note = |pin: Pin| {
            let path = pin.path();
            let format = pin.type_text();
            let command =
                format!("{} {} {}", pin_command(stream, &path), shell_word(&path), shell_word(&format));
            let purpose = match (pin.parser(), pin.time_unit()) {
                (Some(_), _) => "split them into columns",
                (_, Some(_)) => "read all of them in one unit",
                _ if pin.kind() == Kind::Date => "read them as dates",
                _ => "read them as timestamps",
            };
            format!("the values of {path} have a known format; to {purpose}: {command}")
        };
        pins.filter(|pin| self.obstacle_to(pin).is_none()).map(note).collect()
    }

    /// Samples a line, or its fields if a pin splits it: the message of a container is often JSON.
    fn sample_line(&self, line: &str, samples: &mut Samples) {
        match self.pins.iter().find(|pin| pin.parses_lines()).and_then(Pin::parser) {
            Some(Parser::Line(format)) => {
                for field in format.parse(line, None).unwrap_or_default() {
                    sample(&self.root, &[], field.key, &Json::Text(field.text), samples);
                }
            }
            _ => sample(&self.root, &[], TEXT, &Json::Text(line.into()), samples),
        }
    }
}

/// Adds the pin type that would parse a value, or each value within it, to the samples of its column.
fn sample(parent: &Node, parent_path: &[String], key: &str, value: &Json<'_>, samples: &mut Samples) {
    let Some(column) = parent.fields.iter().find(|field| field.key == key) else { return };
    let path = [parent_path, &[key.to_owned()]].concat();
    let has_misfits_or_conversions = column.tally.misfits.times + column.tally.conversions > 0;
    match (column.kind, value) {
        (Kind::Date | Kind::Time | Kind::LocalTime, _)
            if has_misfits_or_conversions && !column.has_pinned_time_syntax() =>
        {
            samples.entry(path).or_default().extend(time_choice(column, value).map(Some));
        }
        _ if column.is_pinned => {}
        (Kind::Text, Json::Text(text)) => samples.entry(path).or_default().push(text_choice(key, text)),
        (Kind::Struct, Json::Map(entries)) => {
            for (key, value) in entries {
                sample(column, &path, key, value, samples);
            }
        }
        _ => {}
    }
}

/// Returns the pin type for a value that a date or timestamp column rejects, or interprets in another unit.
fn time_choice(column: &Node, value: &Json<'_>) -> Option<Choice> {
    let form = Time::of(value).map(|time| time.form);
    match (column.kind, &column.form, Number::of(value)) {
        (Kind::Date, _, None) => zoned_date_choice(value.text()?),
        (Kind::Date, _, Some(count)) => {
            Unit::Days.read(count).map(|_| Choice::Counted(Kind::Date, Unit::Days))
        }
        (kind, Some(Form::Count(unit)), Some(_)) if form != column.form => {
            Some(Choice::Counted(kind, Unit::named(unit)?))
        }
        _ => None,
    }
}

/// Recognizes `2026-03-01Z`, which is how Debezium writes a date as text.
fn zoned_date_choice(text: &str) -> Option<Choice> {
    let day = Json::Text(text.strip_suffix('Z')?.into());
    Time::of(&day).filter(|time| time.form == Form::Day).and_then(|_| "date(%FZ)".parse().ok())
}

/// Returns the pin type that would parse a string of the text column `key`, if the string has a known format.
fn text_choice(key: &str, text: &str) -> Option<Choice> {
    if let Some(date) = zoned_date_choice(text) {
        return Some(date);
    }
    if is_time_key(key, "") && time_pattern::read(text).is_some() {
        return Some(Choice::Type(Kind::Time));
    }
    let parser = match parse(text.as_bytes(), VALUES_MAX) {
        Some((object @ Json::Map(_), _)) => (!is_empty_value(&object)).then_some(Parser::Json),
        _ => LineFormat::recognize(text).map(Parser::Line),
    };
    parser.map(Choice::Fields)
}
