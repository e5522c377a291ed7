//! The part of the general path that parses strings into columns, for pins of the type `fields(…)`. The string is
//! either a *line*, or the value of a key. A line is a whole record, or is *wrapped*: the `_text` of an object.
//!
//! The row keeps the original string in `_exact` or `_raw`, and the record is rebuilt from that alone. So the parsed
//! fields need no entries in `_exact`, and a wrong pin loses no data. A field that does not match its column's type is
//! a *misfit*, and goes into `_rest`.

use std::borrow::Cow;
use std::mem;

use text_fields::{Field, Hint, LineFormat};

use crate::inference::choice::Parser;
use crate::inference::document::{parse, text_of};
use crate::inference::kind::Kind;
use crate::inference::lines::{as_text, is_line};
use crate::inference::names::{TEXT, is_id_key};
use crate::inference::record_limits::{VALUES_MAX, unparse_long_lists};
use crate::inference::rows::ColumnBuilder;
use crate::inference::rows::general_path::{Path, RecordSplitter, Remainder};
use crate::inference::time::MICROS_IN_DAY;
use crate::inference::time_pattern;
use crate::inference::tree::Node;
use crate::values::json::Json;
use crate::values::value::Cell;

impl<'s> RecordSplitter<'s> {
    pub(super) fn parser_at(&self, path: &Path<'_>) -> Option<&'s Parser> {
        self.pins.iter().find_map(|pin| pin.parser().filter(|_| path.is(&pin.path)))
    }

    /// Parses a line into top-level columns. Returns `None` if `_text` has no parsing pin, or the line does not match.
    pub(super) fn line_of_fields(
        &mut self,
        root: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        line: &[u8],
    ) -> Option<Remainder<'static>> {
        let parser = self.parser_at(&Path { step: TEXT, parent_path: None })?;
        self.parse_fields(root, builder, cell_index, None, parser, &as_text(line)?)
    }

    /// Stores the fields of an object's `_text`, and then its other entries, which hide fields of the same name. Returns the
    /// line, and a remainder with those entries as `exact`. If no pin parses the line, `entries` stays as it is.
    pub(super) fn wrapped_line<'a>(
        &mut self,
        root: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        entries: &mut Vec<(Cow<'a, str>, Json<'a>)>,
    ) -> Option<(Cow<'a, str>, Remainder<'static>)> {
        let Parser::Line(format) = self.parser_at(&Path { step: TEXT, parent_path: None })? else {
            return None;
        };
        let position = entries.iter().position(|(key, _)| key == TEXT)?;
        let Some((_, Json::Text(line))) = entries.get(position).cloned() else { return None };
        let is_text = is_line(line.as_bytes(), false) && as_text(line.as_bytes()).is_some();
        let Some(mut fields) = format.parse(&line, self.appended_micros).filter(|_| is_text) else {
            root.tally.unmatched.add(self.record);
            return None;
        };

        entries.remove(position);
        fields.retain(|field| entries.iter().all(|(key, _)| key != field.key));
        let may_repeat_keys = *format == LineFormat::Logfmt;
        let mut misfits = self.line_fields(root, builder, cell_index, None, &fields, may_repeat_keys);
        let exact = text_of(&Json::Map(entries.clone()));
        if let Some(Json::Map(others)) = self.object(root, builder, cell_index, None, mem::take(entries)).rest
        {
            for (key, value) in others {
                misfits.add(Remainder { rest: Some(value), exact: None }, || key.clone());
            }
        }

        let remainder = Remainder { exact: Some(Json::Unparsed(exact.into())), ..owned_misfits(&misfits) };
        drop(misfits);
        Some((line, remainder))
    }

    /// Parses a string into the fields of a struct. A string that does not match goes into the struct's `_text`.
    pub(super) fn string<'a>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        path: &Path<'_>,
        parser: &Parser,
        text: Cow<'a, str>,
    ) -> Remainder<'a> {
        // A struct's cell only marks it as non-null.
        builder.put(cell_index, Cell::Integer(0));
        let remainder =
            self.parse_fields(node, builder, cell_index, Some(path), parser, &text).unwrap_or_else(|| {
                let unmatched = vec![(Cow::Borrowed(TEXT), Json::Text(Cow::Borrowed(&text)))];
                owned_misfits(&self.object(node, builder, cell_index, Some(path), unmatched))
            });
        Remainder { rest: remainder.rest, exact: Some(Json::Text(text)) }
    }

    /// Stores the fields of a string in a struct's columns, and returns their misfits, or `None` if it does not match.
    fn parse_fields(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        parent_path: Option<&Path<'_>>,
        parser: &Parser,
        text: &str,
    ) -> Option<Remainder<'static>> {
        match parser {
            Parser::Json => {
                if let Some((mut object, _)) = parse(text.as_bytes(), VALUES_MAX) {
                    unparse_long_lists(node, &mut object);
                    if let Json::Map(entries) = object {
                        return Some(owned_misfits(&self.object(
                            node,
                            builder,
                            cell_index,
                            parent_path,
                            entries,
                        )));
                    }
                }
            }
            Parser::Line(format) => {
                if let Some(fields) = format.parse(text, self.appended_micros) {
                    let may_repeat_keys = *format == LineFormat::Logfmt;
                    let misfits =
                        self.line_fields(node, builder, cell_index, parent_path, &fields, may_repeat_keys);
                    return Some(owned_misfits(&misfits));
                }
            }
        }
        node.tally.unmatched.add(self.record);
        None
    }

    /// Stores the fields that a line format has found in the columns of `node`, and returns their misfits.
    fn line_fields<'f>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        parent_path: Option<&Path<'_>>,
        mut fields: &'f [Field<'_>],
        may_repeat_keys: bool,
    ) -> Remainder<'f> {
        let mut remainder = Remainder::default();
        let mut expected_index = 0;
        while let Some((field, later_fields)) = fields.split_first() {
            fields = later_fields;
            // As in JSON, the last value of a key counts.
            if may_repeat_keys && later_fields.iter().any(|other| other.key == field.key) {
                continue;
            }

            let path = Path { step: field.key, parent_path };
            // Most lines have their fields in the order of the columns, which saves the lookup.
            let is_expected = node.fields.get(expected_index).is_some_and(|column| column.key == field.key);
            let mut index =
                if is_expected { Some(expected_index) } else { builder.indexes.get(field.key).copied() };
            if index.is_none() {
                if self.pins.iter().any(|pin| path.is_dropped_by(pin)) {
                    continue;
                }
                index = self.new_parsed_column(node, builder, &path, field);
            }
            expected_index = index.map_or(expected_index, |index| index + 1);
            if field.text.is_empty() {
                continue;
            }

            let column = index.and_then(|index| node.fields.get(index));
            if let Some(number) = column.and_then(|column| time_cell(column, field))
                && let Some(cells) = index.and_then(|index| builder.fields.get_mut(index))
            {
                cells.put(cell_index, Cell::Integer(number.into()));
                continue;
            }

            let takes_text = column.is_some_and(|column| matches!(column.kind, Kind::Text | Kind::Struct));
            let value = if takes_text { Json::Text(Cow::Borrowed(&field.text)) } else { typed_value(field) };
            let rest = self.field(node, builder, index, cell_index, &path, value).rest;
            remainder.add(Remainder { rest, exact: None }, || Cow::Borrowed(field.key));
        }
        remainder
    }

    /// Creates the column of a parsed field. If the format defines the field's type, even an empty value creates it.
    #[cold]
    fn new_parsed_column(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        path: &Path<'_>,
        field: &Field<'_>,
    ) -> Option<usize> {
        // A column's type is inferred from its first value, so choose a stand-in value of the right type.
        let text = Json::Text("".into());
        let time = Json::Text("1970-01-01T00:00:00Z".into());
        let first_value = match field.hint {
            Hint::Text => text,
            Hint::Integer => Json::Integer(0),
            Hint::Time(_) | Hint::LocalTime(_) => time,
            _ if field.text.is_empty() => return None,
            _ if let Some((_, has_zone)) = timestamp(field) => {
                if has_zone {
                    time
                } else {
                    Json::Text("1970-01-01T00:00:00".into())
                }
            }
            // Ids and versions stay strings: the next id may have letters, and version 1.10 is not 1.1.
            _ if is_id_key(field.key) || field.key.to_ascii_lowercase().ends_with("version") => text,
            _ => typed_value(field),
        };
        let index = self.new_column(node, builder, path, &first_value)?;
        node.fields.get_mut(index)?.is_parsed = path.parent_path.is_none();
        Some(index)
    }
}

/// Returns the cell for a field that the line format has parsed as a timestamp, if the column accepts it.
fn time_cell(column: &Node, field: &Field<'_>) -> Option<i64> {
    let micros_per_unit = match column.kind {
        _ if column.format.is_some() || column.unit.is_some() => return None,
        Kind::Time | Kind::LocalTime => 1,
        Kind::Date => MICROS_IN_DAY,
        _ => return None,
    };
    let (micros, has_zone) = timestamp(field)?;
    let fits = match column.kind {
        Kind::Time => true,
        Kind::LocalTime => field.hint == Hint::Timestamp && !has_zone,
        _ => false,
    };
    // Only a user's pin allows a lossy conversion. A guess, which a producer has declared, does not.
    if !fits && (!column.is_pinned || column.is_guessed) {
        return None;
    }
    column.utc_micros(micros, has_zone).map(|micros| micros.div_euclid(micros_per_unit))
}

/// Returns the microseconds of a field that its format knows to be a timestamp, and whether it has a zone.
fn timestamp(field: &Field<'_>) -> Option<(i64, bool)> {
    match field.hint {
        Hint::Timestamp => time_pattern::read_any(&Json::Text(Cow::Borrowed(&field.text))),
        Hint::LocalTime(micros) => Some((micros?, false)),
        _ => Some((field.micros()?, true)),
    }
}

/// Converts a field's text to a JSON number, boolean or string.
fn typed_value<'f>(field: &'f Field<'_>) -> Json<'f> {
    match &*field.text {
        text if field.is_number() => {
            text.parse::<i64>().map_or(Json::Decimal(text), |integer| Json::Integer(integer.into()))
        }
        text @ ("true" | "false") if field.hint == Hint::Bare => Json::Bool(text == "true"),
        text => Json::Text(Cow::Borrowed(text)),
    }
}

/// Returns an owned copy of the misfits, which no longer borrows from the parsed string.
fn owned_misfits(remainder: &Remainder<'_>) -> Remainder<'static> {
    Remainder { rest: remainder.rest.as_ref().map(|rest| Json::Unparsed(text_of(rest).into())), exact: None }
}
