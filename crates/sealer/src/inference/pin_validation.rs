//! Validates a pin against a table's schema. Dropped values are gone for good, so a pin is rejected if it could drop
//! other values than the user means, or could let dropped values in again.

use crate::inference::choice::Parser;
use crate::inference::kind::Kind;
use crate::inference::names::TEXT;
use crate::inference::pins::{ITEMS, Pin, is_similar, keys_of, path_text};
use crate::inference::schema::{EXACT, RAW, REST, is_system_name};
use crate::inference::tree::Shape;

impl Shape {
    /// Returns the reason why the table rejects a pin, if it does.
    pub fn obstacle_to(&self, pin: &Pin) -> Option<String> {
        let is_same_column = |other: &Pin| other.path == pin.path && (pin.is_dropped() || pin.is_auto());
        if let Some(dropped) = self.pins.iter().find(|other| other.drops(pin) && !is_same_column(other)) {
            return Some(format!("{} is dropped: to accept it again, pin it as auto", dropped.path()));
        }
        if pin.is_dropped() {
            return self.obstacle_to_drop(pin);
        }
        let needs_no_parent = pin.is_auto() || self.inferred_json_above(pin).is_some();
        let wrong_parent = || if needs_no_parent { None } else { self.wrong_parent(pin) };
        self.dropped_field(pin).or_else(wrong_parent)
    }

    /// Rejects a pin below a column whose type cannot contain it.
    fn wrong_parent(&self, pin: &Pin) -> Option<String> {
        let shown = self.with_unused_pins();
        let mut node = &shown.root;
        for (depth, step) in pin.path.iter().enumerate() {
            if node.kind != if step == ITEMS { Kind::List } else { Kind::Struct } {
                let above = path_text(pin.path.iter().take(depth).map(String::as_str));
                let kind = node.kind;
                let hint = if kind == Kind::Json {
                    format!(": a query finds its keys with {above}->>'KEY'")
                } else {
                    String::new()
                };
                return Some(format!(
                    "{above} is {kind}, so {} cannot have its own column{hint}",
                    pin.path()
                ));
            }
            node = node.fields.iter().find(|field| field.key == *step)?;
        }
        None
    }

    /// Rejects a change of the parser while one of its fields is dropped. The parser locates the part of the string
    /// to remove: without the old parser that part would stay, and a wrong pattern would remove another part.
    fn dropped_field(&self, pin: &Pin) -> Option<String> {
        let known = self.pin_on(&pin.path);
        if known == Some(pin) {
            return None;
        }
        let new = pin
            .parser()
            .filter(|parser| matches!(parser, Parser::Line(format) if format.pattern().is_some()));
        let parsers = [known.and_then(Pin::parser), new];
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

    fn obstacle_to_drop(&self, pin: &Pin) -> Option<String> {
        let path = pin.path();
        let spellings = pin.spellings();
        let is_source = |known: &&Pin| {
            let source = [known.parent_of_fields(), &[TEXT.to_owned()]].concat();
            known.parser().is_some() && spellings.contains(&source)
        };
        if let Some(parsing) = self.pins.iter().find(is_source) {
            return Some(format!(
                "{path} is the source of the fields that the pin of {parsing} finds: drop those one by one, or erase \
                 the rows in which {path} is not null"
            ));
        }

        if self.root.find(&pin.path).is_some() {
            return None;
        }
        let has_pin = self.pin_on(&pin.path).is_some();
        let columns = self.columns_dropped_by(pin);
        // A column that matches with different keys has a dot in a key, and the drop is meant to cover it.
        if !has_pin && columns.iter().any(|column| keys_of(column).ne(keys_of(&pin.path))) {
            return None;
        }

        // The drop of a mistyped pin must not empty another column.
        let meant = if has_pin { columns } else { self.columns_similar_to(&pin.path) };
        if let Some(meant) = meant.first() {
            let meant = path_text(meant.iter().map(String::as_str));
            let remark = if has_pin { "; to remove only the pin, pin it as auto" } else { "" };
            return Some(format!("the table has no column {path}, but it has {meant}{remark}"));
        }
        if has_pin { None } else { self.within_system_column(pin).or_else(|| self.within_text(pin)) }
    }

    /// Rejects dropping a system column, because a drop only removes keys from a record's value.
    fn within_system_column(&self, pin: &Pin) -> Option<String> {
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
    fn within_text(&self, pin: &Pin) -> Option<String> {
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
        let (above, _) = self.columns_above(pin).into_iter().find(|(_, node)| node.kind == Kind::Text)?;
        let above = path_text(above.iter().map(String::as_str));
        Some(format!(
            "{above} is text, so {path} would stay in its strings: first pin {above} as fields(FORMAT), or drop {above}"
        ))
    }

    /// Returns the paths of the columns that a user could have meant by `path`.
    pub(super) fn columns_similar_to(&self, path: &[String]) -> Vec<Vec<String>> {
        let dotted = |path: &[String]| keys_of(path).collect::<Vec<_>>().join(".").to_lowercase();
        let mut all = self.column_paths();
        all.retain(|column| is_similar(column, path) || dotted(column) == dotted(path));
        all
    }
}
