//! Validates a pin (a type override, a parser or a drop) against a table's schema, before the pin is stored.
//!
//! Dropped values are gone for good. So a pin is rejected if it could drop other values than the user means, or could
//! let dropped values in again. Each check returns the reason for its rejection, or `None` if the pin passes.

use crate::inference::choice::Parser;
use crate::inference::kind::Kind;
use crate::inference::names::TEXT;
use crate::inference::pins::{ITEMS, Pin, is_similar, keys_of, path_text};
use crate::inference::schema::{EXACT, RAW, REST, is_system_name};
use crate::inference::tree::Shape;

impl Shape {
    /// Returns the reason why the table rejects a pin, if it does.
    pub fn obstacle_to(&self, pin: &Pin) -> Option<String> {
        // Within a dropped column, the only valid pins repeat the drop, or end it with `auto`.
        let repeats_or_ends_drop =
            |other: &Pin| other.path == pin.path && (pin.is_dropped() || pin.is_auto());
        if let Some(dropped) = self.pins.iter().find(|other| other.drops(pin) && !repeats_or_ends_drop(other))
        {
            return Some(format!("{} is dropped: to accept it again, pin it as auto", dropped.path()));
        }
        if pin.is_dropped() {
            return self.drop_rejection(pin);
        }
        let skips_parent_check = pin.is_auto() || self.inferred_json_above(pin).is_some();
        let parent_rejection = || if skips_parent_check { None } else { self.parent_rejection(pin) };
        self.parser_change_rejection(pin).or_else(parent_rejection)
    }

    /// Rejects a pin below a column whose type cannot contain it.
    fn parent_rejection(&self, pin: &Pin) -> Option<String> {
        let with_placeholders = self.with_unused_pins();
        let mut node = &with_placeholders.root;
        for (depth, step) in pin.path.iter().enumerate() {
            if node.kind != if step == ITEMS { Kind::List } else { Kind::Struct } {
                let parent_path = path_text(pin.path.iter().take(depth).map(String::as_str));
                let kind = node.kind;
                let hint = if kind == Kind::Json {
                    format!(": a query finds its keys with {parent_path}->>'KEY'")
                } else {
                    String::new()
                };
                return Some(format!(
                    "{parent_path} is {kind}, so {} cannot have its own column{hint}",
                    pin.path()
                ));
            }
            node = node.fields.iter().find(|field| field.key == *step)?;
        }
        None
    }

    /// Rejects a change of the parser while one of its fields is dropped. The parser locates the part of the string
    /// to remove: without the old parser that part would stay, and a wrong pattern would remove another part.
    fn parser_change_rejection(&self, pin: &Pin) -> Option<String> {
        let current_pin = self.pin_on(&pin.path);
        if current_pin == Some(pin) {
            return None;
        }
        let new_pattern = pin
            .parser()
            .filter(|parser| matches!(parser, Parser::Line(format) if format.pattern().is_some()));
        let parsers = [current_pin.and_then(Pin::parser), new_pattern];
        let dropped = self.pins.iter().filter(|other| other.is_dropped()).find(|dropped| {
            let keys = dropped.keys_within(pin.parent_of_fields());
            keys.iter().any(|key| parsers.iter().flatten().any(|parser| parser.may_have(key)))
        })?;
        let dropped = dropped.path();
        let path = pin.path();
        Some(format!(
            "the dropped column {dropped} depends on how {path} is parsed: pin {dropped} as auto first, and drop it \
             again afterwards"
        ))
    }

    /// Rejects a drop of the `_text` column of a parser, of a path that is probably mistyped, or of something that a
    /// drop cannot remove.
    fn drop_rejection(&self, pin: &Pin) -> Option<String> {
        let path = pin.path();
        let spellings = pin.spellings();
        let is_source = |table_pin: &&Pin| {
            let source = [table_pin.parent_of_fields(), &[TEXT.to_owned()]].concat();
            table_pin.parser().is_some() && spellings.contains(&source)
        };
        if let Some(parsing_pin) = self.pins.iter().find(is_source) {
            return Some(format!(
                "{path} is the source of the fields that the pin of {parsing_pin} finds: drop those one by one, or \
                 erase the rows in which {path} is not null"
            ));
        }

        if self.root.find(&pin.path).is_some() {
            return None;
        }
        let has_pin = self.pin_on(&pin.path).is_some();
        let columns = self.columns_dropped_by(pin);
        // The path is no typo if it drops a column with other keys, as `a.b` drops the single key `"a.b"`.
        if !has_pin && columns.iter().any(|column| keys_of(column).ne(keys_of(&pin.path))) {
            return None;
        }

        // The path has no column. If it is pinned already, reject a drop that would remove another column. Otherwise
        // reject it if a similar column suggests a typo.
        let similar_columns = if has_pin { columns } else { self.columns_similar_to(&pin.path) };
        if let Some(similar_column) = similar_columns.first() {
            let similar_column = path_text(similar_column.iter().map(String::as_str));
            let remark = if has_pin { "; to remove only the pin, pin it as auto" } else { "" };
            return Some(format!("the table has no column {path}, but it has {similar_column}{remark}"));
        }
        if has_pin {
            None
        } else {
            self.system_column_rejection(pin).or_else(|| self.unparsed_string_rejection(pin))
        }
    }

    /// Rejects dropping a system column, because a drop only removes keys from a record's value.
    fn system_column_rejection(&self, pin: &Pin) -> Option<String> {
        let first = pin.path.first().filter(|first| is_system_name(first))?;
        if self.root.find(std::slice::from_ref(first)).is_some() {
            return None;
        }
        let hint = if [REST, EXACT, RAW].iter().any(|name| name.eq_ignore_ascii_case(first)) {
            "drop a key by its path in the record, which also removes it there"
        } else {
            "to remove such values, erase their rows with `loghold stream erase`"
        };
        Some(format!("{first} is a system column, which cannot be dropped, not even in part: {hint}"))
    }

    /// Rejects a drop within a string that no pin parses, because it would remove nothing.
    fn unparsed_string_rejection(&self, pin: &Pin) -> Option<String> {
        if !self.json_columns_above(pin).is_empty() {
            return None;
        }
        let path = pin.path();
        if let [first, fields @ ..] = pin.path.as_slice()
            && first == TEXT
            && !fields.is_empty()
        {
            let field = path_text(fields.iter().map(String::as_str));
            return Some(format!(
                "the table has no column {path}: once {TEXT} is pinned as fields(FORMAT), drop its field as {field}"
            ));
        }
        let (text_column, _) =
            self.columns_above(pin).into_iter().find(|(_, node)| node.kind == Kind::Text)?;
        let text_column = path_text(text_column.iter().map(String::as_str));
        Some(format!(
            "{text_column} is text, so {path} would stay in its strings: first pin {text_column} as fields(FORMAT), \
             or drop {text_column}"
        ))
    }

    /// Returns the paths of the columns that a user could have meant by `path`.
    pub(super) fn columns_similar_to(&self, path: &[String]) -> Vec<Vec<String>> {
        let dotted = |path: &[String]| keys_of(path).collect::<Vec<_>>().join(".").to_lowercase();
        let mut paths = self.column_paths();
        paths.retain(|column| is_similar(column, path) || dotted(column) == dotted(path));
        paths
    }
}
