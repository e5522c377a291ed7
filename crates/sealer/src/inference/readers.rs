//! What a pin (a type override, a parser or a drop) does to the result of a stored query.
//!
//! A query is known by the top-level columns that it reads, so a pin within a struct concerns all readers of that struct.

use crate::inference::kind::Kind;
use crate::inference::names::TEXT;
use crate::inference::pins::Pin;
use crate::inference::report::ShapedColumn;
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
    /// an SQL name that `is_read` accepts. Returns `None` if the result stays.
    pub fn effect_on_reader(&self, pin: &Pin, is_read: impl Fn(&str) -> bool) -> Option<String> {
        let pin = self.with_keys(pin.clone());
        if !self.is_rewritten_by(&pin) {
            return None;
        }
        let columns = self.with_unused_pins();
        let mut read_columns = columns.root.fields.iter().filter(|column| is_read(&column.name));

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
            let name = changed.iter().find(|name| is_read(name))?;
            Some(format!("{name} has other values of {}: check how the query uses it", pin.path()))
        })
    }

    /// Returns whether such a query would still run after a pin, but find NULL where its values were.
    pub fn silences_reader(&self, pin: &Pin, is_read: impl Fn(&str) -> bool) -> bool {
        pin.parses_lines() && self.is_rewritten_by(pin) && is_read(TEXT) && !is_read(RAW)
    }

    /// Returns the columns with misfits that such a query reads.
    pub fn misfits_of_reader(&self, is_read: impl Fn(&str) -> bool) -> Vec<ShapedColumn> {
        let mut columns = self.columns();
        columns.retain(|column| {
            column.misfits > 0 && column.name.split(['.', '[']).next().is_some_and(&is_read)
        });
        columns
    }

    fn effect_on_column(&self, pin: &Pin) -> String {
        let path = pin.path();
        let column = self.root.find(&pin.path);
        let name = self.sql_name_of(&pin.path).unwrap_or_else(|| path.clone());
        if pin.is_dropped() {
            return format!("{path} is dropped: remove it from the query");
        }
        if pin.parser().is_some() {
            return format!(
                "{path} is split into fields: for the whole string, write {}",
                json_path(EXACT, &pin.path)
            );
        }

        let before = column.map(|column| column.kind);
        if before == Some(Kind::Struct) && pin.is_auto() {
            return format!("{path} is a string again, without fields: search it as text");
        }
        let after = pin.type_text();
        let advice = match pin.kind() {
            Kind::Date | Kind::Time | Kind::LocalTime => {
                "compare it with such values, or print it with strftime or AT TIME ZONE"
            }
            _ => "check how the query uses it",
        };
        match before.and_then(|before| Some((before, rewrite(pin, &name, before)?))) {
            Some((before, sql)) => {
                format!("{path} changes from {before} to {after}: for the earlier values, write {sql}")
            }
            None => format!("{path} gets the type {after}: {advice}"),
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

/// Returns the SQL for the values that the column `name` had before a pin, if there is any.
fn rewrite(pin: &Pin, name: &str, before: Kind) -> Option<String> {
    let sql_type = sql_type_of(before).filter(|_| !pin.is_auto() && before != pin.kind())?;
    match (before, pin.kind()) {
        (_, Kind::Text) => Some(format!("TRY_CAST({name} AS {sql_type})")),
        // `_exact` lacks the spellings that the column can print again.
        (_, Kind::Date | Kind::Time | Kind::LocalTime | Kind::Json | Kind::Struct | Kind::List) => None,
        _ => {
            let [exact, rest] = [EXACT, REST].map(|column| json_path(column, &pin.path));
            Some(format!("TRY_CAST(coalesce({exact}, {rest}, {name}::VARCHAR) AS {sql_type})"))
        }
    }
}

/// Returns the SQL for the text at a path within a JSON column.
fn json_path(column: &str, path: &[String]) -> String {
    let step = |(index, key): (usize, &String)| {
        let arrow = if index + 1 == path.len() { "->>" } else { "->" };
        format!("{arrow}'{}'", key.replace('\'', "''"))
    };
    format!("({column}{})", path.iter().enumerate().map(step).collect::<String>())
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
