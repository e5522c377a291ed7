//! Why a table cannot take a pin. A dropped value is gone for good, so whatever could drop other values than the user
//! means, or could let dropped ones in again, is rejected.

use text_fields::LineFormat;

use crate::shape::choice::Parser;
use crate::shape::kind::Kind;
use crate::shape::names::TEXT;
use crate::shape::pinning::is_similar;
use crate::shape::pins::{ITEMS, Pin, keys_of, path_text};
use crate::shape::tree::{Node, Shape};

impl Shape {
    /// Says why the table cannot take a pin, if that is so.
    pub fn obstacle_to(&self, pin: &Pin) -> Option<String> {
        let is_same_column = |other: &Pin| other.path == pin.path && (pin.is_dropped() || pin.is_auto());
        if let Some(dropped) = self.pins.iter().find(|other| other.drops(pin) && !is_same_column(other)) {
            return Some(format!("{} is dropped: to accept it again, pin it as auto", dropped.path()));
        }
        if pin.is_dropped() {
            return self.obstacle_to_drop(pin);
        }
        let wrong_parent = || if pin.is_auto() { None } else { self.wrong_parent(pin) };
        self.dropped_field(pin).or_else(wrong_parent)
    }

    fn wrong_parent(&self, pin: &Pin) -> Option<String> {
        let shown = self.with_unused_pins();
        let mut node = &shown.root;
        for (depth, step) in pin.path.iter().enumerate() {
            if node.kind != if step == ITEMS { Kind::List } else { Kind::Struct } {
                let (above, kind) = (path_text(pin.path.iter().take(depth).map(String::as_str)), node.kind);
                let way = if kind == Kind::Json {
                    format!(": a query finds its keys with {above}->>'KEY'")
                } else {
                    String::new()
                };
                return Some(format!("{above} is {kind}, so {} can have no column{way}", pin.path()));
            }
            node = node.fields.iter().find(|field| field.key == *step)?;
        }
        None
    }

    /// A parser finds the part of a string that a dropped field has. Without the old parser that part would stay, and with a
    /// wrong pattern another part would go.
    fn dropped_field(&self, pin: &Pin) -> Option<String> {
        let known = self.pin_on(&pin.path);
        if known == Some(pin) {
            return None;
        }
        let new = pin.parser().filter(|parser| matches!(parser, Parser::Line(LineFormat::Pattern(_))));
        let parsers = [known.and_then(Pin::parser), new];
        let parent: &[String] = if pin.path == [TEXT] { &[] } else { &pin.path };
        let dropped = self.pins.iter().filter(|other| other.is_dropped()).find(|dropped| {
            let key = dropped.path.strip_prefix(parent).and_then(<[String]>::first);
            key.is_some_and(|key| parsers.iter().flatten().any(|parser| parser.may_have(key)))
        })?;
        let (dropped, path) = (dropped.path(), pin.path());
        Some(format!(
            "the dropped column {dropped} depends on how {path} is parsed: pin {dropped} as auto first, and drop it \
             again afterwards"
        ))
    }

    fn obstacle_to_drop(&self, pin: &Pin) -> Option<String> {
        let path = pin.path();
        let (last, parent) = pin.path.split_last()?;
        let parsed = if parent.is_empty() { pin.path.as_slice() } else { parent };
        if last == TEXT
            && let Some(parsing) = self.pin_on(parsed).filter(|known| known.parser().is_some())
        {
            return Some(format!(
                "{path} is the source of the fields that the pin of {parsing} finds: drop those one by one, or erase \
                 the rows in which {path} is not null"
            ));
        }
        if self.root.find(&pin.path).is_some() {
            return None;
        }
        let has_pin = self.pin_on(&pin.path).is_some();
        if !has_pin && self.system_fields().iter().any(|field| field.name().eq_ignore_ascii_case(&path)) {
            return Some(format!("{path} is a system column, which cannot be dropped"));
        }
        // A drop passes through lists, so it would also empty a column whose path differs only in those.
        let is_at_risk = |column: &Vec<String>| !has_pin || keys_of(column).eq(keys_of(&pin.path));
        let meant = self.columns_similar_to(&pin.path).into_iter().find(is_at_risk)?;
        let meant = path_text(meant.iter().map(String::as_str));
        let remark = if has_pin { "; to remove only the pin, pin it as auto" } else { "" };
        Some(format!("the table has no column {path}, but it has {meant}{remark}"))
    }

    /// Returns the paths of the columns that a person could mean by a path.
    pub(super) fn columns_similar_to(&self, path: &[String]) -> Vec<Vec<String>> {
        fn collect(node: &Node, above: &[String], all: &mut Vec<Vec<String>>) {
            for field in &node.fields {
                let path = [above, std::slice::from_ref(&field.key)].concat();
                collect(field, &path, all);
                all.extend((field.key != ITEMS).then_some(path));
            }
        }
        let mut all = Vec::new();
        collect(&self.root, &[], &mut all);
        all.retain(|column| is_similar(column, path));
        all
    }
}
