//! Describes an inferred schema to the user: its columns, and notes on the values that have no column.
//!
//! A *misfit* is a value that does not match its column's type. The row keeps it as JSON in `_rest`, like the values
//! of keys without a column. `_raw` keeps whole records that cannot be rebuilt from their rows. A *guess* is a pin
//! that a producer has declared.

use std::borrow::Cow;

use quantity::{counted, shell_word};

use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, plain_name};
use crate::inference::pins::{ITEMS, Pin, path_text};
use crate::inference::time::Form;
use crate::inference::tree::{Count, FIELDS_MAX, Node, Shape};

/// A column of a table with an inferred schema.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct ShapedColumn {
    /// The keys that lead to its values, as [`Pin::new`](crate::Pin::new) reads them.
    pub path: String,
    /// The same path with SQL names instead of keys.
    pub name: String,
    /// Its type.
    pub kind: Kind,
    /// The record that created the column.
    pub since: u64,
    /// The record that widened the column from long to double.
    pub widened_at: Option<u64>,
    /// Whether a user has pinned the type.
    pub is_pinned: bool,
    /// Whether a producer has declared the type.
    pub is_guessed: bool,
    /// Whether the column is a long that would widen to a double when a value has a fraction.
    pub takes_fractions: bool,
    /// Whether its name has a suffix, because the default name was taken.
    pub is_renamed: bool,
    /// The number of misfits (type mismatches), which are in `_rest` instead of this column.
    pub misfits: u64,
    /// The first record with such a value.
    pub first_misfit: Option<u64>,
    /// The type that would accept all misfits.
    pub suggested_kind: Option<Kind>,
    /// How many cells hold a converted value, whose original is in `_exact`.
    pub conversions: u64,
    /// For dates and timestamps that are not in `_exact`: their original strftime format, and UTC offset in minutes.
    pub sent_as: Option<(String, i64)>,
}

impl Shape {
    /// Returns all columns, each followed by its descendants.
    pub fn columns(&self) -> Vec<ShapedColumn> {
        let mut sorted = Cow::Borrowed(self);
        if self.pins.iter().any(Pin::is_guess) {
            sorted.to_mut().sort_declared();
        }
        let mut columns = Vec::new();
        visit(&sorted.root, &mut Vec::new(), &mut |ancestors, node| {
            let keys = || ancestors.iter().map(|node| node.key.as_str());
            let tally = &node.tally;
            columns.push(ShapedColumn {
                path: path_text(keys()),
                name: path_text(
                    ancestors.iter().map(|node| if node.key == ITEMS { ITEMS } else { &node.name }),
                ),
                kind: node.kind,
                since: node.since,
                widened_at: node.widened_at,
                is_pinned: self.pins.iter().any(|pin| keys().eq(&pin.path) && !pin.is_guess()),
                is_guessed: node.is_guessed,
                takes_fractions: node.has_twin,
                is_renamed: node.key != ITEMS && !node.name.eq_ignore_ascii_case(&plain_name(&node.key)),
                misfits: tally.misfits.times,
                first_misfit: tally.misfits.first,
                suggested_kind: tally.suggested_kind,
                conversions: tally.conversions,
                sent_as: sent_as(node),
            });
        });
        columns
    }

    /// Returns how many values are in no column, but in `_rest` or `_raw`.
    pub fn misfits(&self) -> u64 {
        fn misfits_within(node: &Node) -> u64 {
            node.tally.misfits.times
                + node.tally.without_column()
                + node.fields.iter().map(misfits_within).sum::<u64>()
        }
        self.unread.times + self.framed.times + misfits_within(&self.root)
    }

    /// Returns the notes for the user, as sentences: on records and keys without a column, on drops, on values that a
    /// parser has rejected, and on pins that have no value yet.
    pub fn notes(&self) -> Vec<String> {
        self.notes_on("NAME")
    }

    /// Like [`Shape::notes`], with the name of a stream in the commands that they advise.
    pub fn notes_on(&self, stream: &str) -> Vec<String> {
        self.notes_with_optional_pins(stream, &[])
    }

    /// Like [`Shape::notes_on`], but does not report that one of the `optional` pins has no value.
    pub fn notes_with_optional_pins(&self, stream: &str, optional: &[Pin]) -> Vec<String> {
        let mut notes = self.notes_on_records();
        notes.extend(self.pins.iter().flat_map(|pin| self.notes_on_pin(stream, pin)));
        notes.extend(self.notes_on_all_keys(stream));

        let has_parsed_lines = self.root.fields.iter().any(|field| field.is_parsed);
        let may_be_unused = |pin: &&Pin| {
            !(pin.is_dropped() || (pin.parses_lines() && has_parsed_lines) || optional.contains(pin))
        };
        let mut unused: Vec<_> = self.pins.iter().filter(may_be_unused).collect();
        visit(&self.root, &mut Vec::new(), &mut |ancestors, _| {
            let keys = || ancestors.iter().map(|node| node.key.as_str());
            unused.retain(|pin| !keys().eq(&pin.path));
        });

        let (declared, unused): (Vec<_>, Vec<_>) = unused.into_iter().partition(|pin| pin.is_guess());
        if !declared.is_empty() {
            let paths: Vec<String> = declared.into_iter().map(Pin::path).collect();
            notes.push(format!("these declared columns have no value yet: {}", paths.join(", ")));
        }
        match &unused.iter().map(ToString::to_string).collect::<Vec<_>>()[..] {
            [] => {}
            [pin] => notes.push(format!("the pin of {pin} has no value yet")),
            pins => notes.push(format!("these pins have no value yet: {}", pins.join(", "))),
        }
        notes
    }

    /// Returns only those notes of [`Shape::notes_on`] that count records or values without a column.
    pub fn notes_on_values(&self, stream: &str) -> Vec<String> {
        let mut notes = self.notes_on_records();
        notes.extend(self.pins.iter().filter_map(|pin| self.note_on_unmatched(pin)));
        notes.extend(self.notes_on_all_keys(stream));
        notes
    }

    fn notes_on_records(&self) -> Vec<String> {
        let unread = "could not be read as JSON, and went into _raw";
        let repaired = "had invalid characters, which appear as U+FFFD and are kept in _raw";
        let framed = "had Schema Registry framing, and went into _raw, because the schema was unknown or did not \
             match; the server's log has the cause";
        let records = [
            count_note(self.unread, "record", unread),
            count_note(self.repaired, "record", repaired),
            count_note(self.framed, "value", framed),
            count_note(self.root.tally.misfits, "record", "had no JSON object, and went into _rest"),
        ];
        records.into_iter().flatten().collect()
    }

    fn notes_on_all_keys(&self, stream: &str) -> Vec<String> {
        let leaves = self.root.leaves();
        let mut notes: Vec<String> = self.notes_on_keys(stream, "", &self.root, leaves).collect();
        visit(&self.root, &mut Vec::new(), &mut |ancestors, node| {
            if node.tally.without_column() > 0 {
                let path = path_text(ancestors.iter().map(|node| node.key.as_str()));
                notes.extend(self.notes_on_keys(stream, &path, node, leaves));
            }
        });
        notes
    }

    /// Returns the notes on one pin: for a drop, how to end it and which similar columns remain; for a parser, the
    /// values that it has rejected.
    fn notes_on_pin(&self, stream: &str, pin: &Pin) -> Vec<String> {
        let path = pin.path();
        if pin.is_dropped() {
            let command = format!("{} {} auto", pin_command(stream, &path), shell_word(&path));
            let similar = self.columns_similar_to(&pin.path).into_iter().map(|similar_path| {
                let similar_path = path_text(similar_path.iter().map(String::as_str));
                format!("{similar_path} is not dropped, because its key differs from {path}")
            });
            return [format!("{path} is dropped; to accept it again: {command}")]
                .into_iter()
                .chain(similar)
                .collect();
        }
        self.note_on_unmatched(pin).into_iter().collect()
    }

    /// Returns the note on the values that a pin's parser has rejected, if there are any.
    fn note_on_unmatched(&self, pin: &Pin) -> Option<String> {
        let path = pin.path();
        let (node, fallback_column) = match pin.parser() {
            None => return None,
            Some(_) if pin.parses_lines() => (Some(&self.root), path),
            Some(_) => (self.root.find(&pin.path), format!("{path}.{TEXT}")),
        };
        let outcome = format!("did not match the pin of {pin}, and went into {fallback_column}");
        count_note(node?.tally.unmatched, "value", &outcome)
    }

    /// Returns the notes on why keys of the struct `node` have no column, each with the pin that fixes it. `leaves`
    /// is the table's number of leaf columns.
    fn notes_on_keys(
        &self,
        stream: &str,
        path: &str,
        node: &Node,
        leaves: usize,
    ) -> impl Iterator<Item = String> {
        // Version 1 of the inference algorithm (rule 1) had lower limits, and counted both causes as `refused`.
        let may_have_been_full = node.is_closed || (self.follows_rule_1() && node.was_full_by_rule_1(leaves));
        let crowded_cause = if !path.is_empty() && node.fields.len() >= FIELDS_MAX {
            format!("the object has over {FIELDS_MAX} keys")
        } else if may_have_been_full {
            "the object or the table was full".to_owned()
        } else {
            format!("the table has too many columns ({leaves})")
        };
        let other_cause = if may_have_been_full { format!(", or {crowded_cause}") } else { String::new() };
        let refused_cause = format!("the key looks like an id, a day or a path{other_cause}");

        let command = pin_command(stream, path);
        let (place, fix) = if path.is_empty() {
            ("at the top level".to_owned(), format!("to give one of these keys a column: {command} KEY text"))
        } else {
            (
                format!("of {path}"),
                format!(
                    "to give one of these keys a column: {command} {} text; to have all its keys in one \
                     column: {command} {} json",
                    shell_word(&format!("{path}.KEY")),
                    shell_word(path)
                ),
            )
        };

        [(node.tally.refused, refused_cause), (node.tally.crowded, crowded_cause)].into_iter().filter_map(
            move |(count, cause)| {
                Some(format!(
                    "{}; {fix}",
                    count_note(count, "value", &format!("{place} went into _rest, because {cause}"))?
                ))
            },
        )
    }
}

/// Returns the value of [`ShapedColumn::sent_as`].
fn sent_as(node: &Node) -> Option<(String, i64)> {
    let form = match node.kind {
        Kind::Date => Some(&Form::Day),
        Kind::Time | Kind::LocalTime => node.form.as_ref(),
        _ => None,
    };
    let (pattern, minutes) = form?.strftime();
    Some((node.format.as_ref().map_or(pattern, ToString::to_string), minutes))
}

/// Returns the start of the command that pins `path`, up to and including the stream's name.
pub(super) fn pin_command(stream: &str, path: &str) -> String {
    // A word that begins with a dash would be taken for an option.
    let separator = if stream.starts_with('-') || path.starts_with('-') { "-- " } else { "" };
    format!("loghold stream pin {separator}{}", shell_word(stream))
}

fn count_note(count: Count, noun: &str, outcome: &str) -> Option<String> {
    count
        .first
        .map(|first| format!("{} {outcome}; the first is in record {first}", counted(count.times, noun)))
}

/// Calls `visitor` for every descendant of `node`, with the chain of columns that leads to it, itself included.
fn visit<'n>(node: &'n Node, ancestors: &mut Vec<&'n Node>, visitor: &mut dyn FnMut(&[&'n Node], &'n Node)) {
    for field in &node.fields {
        ancestors.push(field);
        visitor(ancestors, field);
        visit(field, ancestors, visitor);
        ancestors.pop();
    }
}
