//! What a pin (a type override, a parser or a drop) does to the result of a stored query.
//!
//! A query is known by the top-level columns that it reads, so a pin within a struct concerns all readers of that struct.

use std::collections::BTreeSet;

use crate::inference::kind::Kind;
use crate::inference::names::TEXT;
use crate::inference::pins::Pin;
use crate::inference::schema::{EXACT, RAW, REST};
use crate::inference::tree::{Node, Shape};

impl Shape {
    /// Returns the pins that a user has set or removed between this schema and a `later` one. A removal is the pin `auto`.
    pub fn pins_until(&self, later: &Shape) -> Vec<Pin> {
        let added = later.pins.iter().filter(|pin| !pin.is_guess() && !self.pins.contains(pin)).cloned();
        let is_removed = |pin: &&Pin| !pin.is_guess() && later.pin_on(&pin.path).is_none_or(Pin::is_guess);
        let ended_drops = later.past_drops.iter().filter(|past| !self.past_drops.contains(past));
        let removed = self.pins.iter().filter(is_removed).map(Pin::removal);
        added.chain(removed).chain(ended_drops.filter_map(|past| past.pins.first().cloned())).collect()
    }

    /// Returns how a pin changes the result of a query, and how to rewrite that. The query reads the top-level columns with
    /// the SQL names in `read`. Returns `None` if the result stays.
    pub fn effect_on_reader(&self, pin: &Pin, read: &BTreeSet<String>) -> Option<String> {
        let pin = self.with_keys(pin.clone());
        if !self.is_rewritten_by(&pin) {
            return None;
        }
        let columns = self.with_unused_pins();
        let mut read_columns = columns.root.fields.iter().filter(|column| read.contains(&column.name));

        let replaced = self.pin_on(&pin.path);
        let effect = if pin.parses_lines() || replaced.is_some_and(Pin::parses_lines) {
            read_columns.find_map(|column| effect_of_line_pin(&pin, column))
        } else {
            let spellings = if pin.is_dropped() { pin.spellings() } else { vec![pin.path.clone()] };
            let is_concerned = |column: &Node| spellings.iter().any(|keys| keys.first() == Some(&column.key));
            read_columns.any(is_concerned).then(|| columns.effect_on_column(&pin))
        };

        effect.or_else(|| {
            let changed: &[&str] = if pin.is_dropped() { &[REST, EXACT, RAW] } else { &[REST, EXACT] };
            let name = changed.iter().find(|name| read.contains(**name))?;
            Some(format!("{name} has other values of {}: check how the query uses it", pin.path()))
        })
    }

    fn effect_on_column(&self, pin: &Pin) -> String {
        let path = pin.path();
        let column = self.root.find(&pin.path);
        let name = self.sql_name_of(&pin.path).unwrap_or_else(|| path.clone());
        if pin.is_dropped() {
            return format!("{path} is dropped: remove it from the query");
        }
        if pin.parser().is_some() {
            let keys =
                pin.path.iter().map(|key| format!("'{}'", key.replace('\'', "''"))).collect::<Vec<_>>();
            let (last, parents) = keys.split_last().map_or(("", &[][..]), |(last, parents)| (last, parents));
            let parents: String = parents.iter().flat_map(|key| ["->", key]).collect();
            return format!(
                "{path} is split into fields: for the whole string, write ({EXACT}{parents}->>{last})"
            );
        }

        match column.map(|column| column.kind) {
            Some(Kind::Struct) if pin.is_auto() => {
                format!("{path} is a string again, without fields: search it as text")
            }
            Some(before)
                if !pin.is_auto()
                    && before != pin.kind()
                    && let Some(sql) = sql_type_of(before) =>
            {
                let after = pin.kind();
                format!(
                    "{path} changes from {before} to {after}: for the earlier type, write TRY_CAST({name} AS {sql})"
                )
            }
            _ => format!("{path} gets the type {}: check how the query uses it", pin.type_text()),
        }
    }

    fn sql_name_of(&self, path: &[String]) -> Option<String> {
        let name = |length: usize| Some(format!("\"{}\"", self.root.find(path.get(..length)?)?.name));
        Some((1..=path.len()).map(name).collect::<Option<Vec<_>>>()?.join("."))
    }
}

/// `pin` begins, changes or ends the parsing of lines.
fn effect_of_line_pin(pin: &Pin, column: &Node) -> Option<String> {
    let name = &column.name;
    match pin.parser() {
        Some(_) if column.key == TEXT => Some(format!(
            "{TEXT} is NULL in parsed lines: write coalesce({TEXT}, decode_lossy({RAW})) instead"
        )),
        None if column.key == TEXT => Some(format!("{TEXT} has all lines, and not only the unmatched ones")),
        Some(parser) if parser.may_have(&column.key) => {
            Some(format!("{name} gets its values from other lines: check which rows the query should count"))
        }
        _ if column.is_parsed => {
            Some(format!("the lines fill {name} no more: search {TEXT} or decode_lossy({RAW})"))
        }
        _ => None,
    }
}

fn sql_type_of(kind: Kind) -> Option<String> {
    let name = match kind {
        Kind::Bool => "BOOLEAN",
        Kind::Long => "BIGINT",
        Kind::Double => "DOUBLE",
        Kind::Decimal(digits, scale) => return Some(format!("DECIMAL({digits},{scale})")),
        Kind::Text => "VARCHAR",
        Kind::Date => "DATE",
        Kind::Time => "TIMESTAMPTZ",
        Kind::LocalTime => "TIMESTAMP",
        Kind::Json | Kind::Struct | Kind::List => return None,
    };
    Some(name.to_owned())
}
