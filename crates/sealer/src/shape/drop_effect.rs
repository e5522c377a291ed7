//! `DropEffect`: what a drop removes from a table, and what it leaves. It claims only what the shape shows.

use quantity::counted;
use text_fields::LineFormat;

use crate::shape::choice::Parser;
use crate::shape::kind::Kind;
use crate::shape::names::TEXT;
use crate::shape::pins::{Pin, keys_of, path_text};
use crate::shape::schema::{REST, is_system_name};
use crate::shape::tree::{Node, Shape};

/// What a drop removes from the existing rows of a table, and what it leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DropEffect {
    /// Whether it removes a column.
    pub has_column: bool,
    /// Says which old values it removes, if any.
    pub old_values: String,
    /// Names each place of this table that keeps values which the user may mean.
    pub unreached: Vec<String>,
}

impl Shape {
    /// Returns what a pin from [`Pin::dropped`] would do to this table.
    pub fn effect_of_drop(&self, pin: &Pin) -> DropEffect {
        let columns: Vec<String> = self.columns_dropped_by(pin).iter().map(|path| text(path)).collect();
        let (path, places) = (pin.path(), self.places_without_columns(pin));
        let old_values = match self.pin_on(&pin.path) {
            _ if !columns.is_empty() => {
                format!("removed with the column {}", columns.join(" and the column "))
            }
            Some(known) if known.is_dropped() => format!("none, because {path} was dropped before"),
            _ if !places.is_empty() => format!(
                "no column has this path; removed from {} if exactly this key is there, which a query can confirm",
                places.join(" and ")
            ),
            Some(known) => format!("none found; only the pin of {known} is removed"),
            None => format!("none found, because the table has no column or key {path}"),
        };
        DropEffect { has_column: !columns.is_empty(), old_values, unreached: self.unreached_by(pin) }
    }

    /// Returns the columns that may have a dropped key within their JSON. A shape does not know such keys.
    pub(super) fn places_without_columns(&self, pin: &Pin) -> Vec<String> {
        let above = self.columns_above(pin);
        let has_json =
            |node: &Node| node.kind == Kind::Json || (node.kind == Kind::Text && node.tally.conversions > 0);
        let has_rest =
            above.iter().any(|(_, node)| node.tally.misfits.times + node.tally.without_column() > 0);
        let columns = above.iter().filter(|(_, node)| has_json(node)).map(|(path, _)| text(path));
        columns.chain(has_rest.then(|| REST.to_owned())).collect()
    }

    fn unreached_by(&self, pin: &Pin) -> Vec<String> {
        let system = pin.path.first().filter(|first| is_system_name(first));
        let mut places: Vec<String> =
            system.map(|name| format!("the system column {name}")).into_iter().collect();
        let dotted = |path: &[String]| keys_of(path).collect::<Vec<_>>().join(".");
        let (own, prefix) = (dotted(&pin.path), dotted(&pin.path) + ".");
        let is_longer = |column: &&Vec<String>| {
            let parent = column.split_last().map_or_else(String::new, |(_, parent)| dotted(parent));
            dotted(column).starts_with(&prefix) && parent.len() < own.len()
        };
        let longer: Vec<String> =
            self.column_paths().iter().filter(is_longer).map(|path| text(path)).collect();
        if !longer.is_empty() {
            places.push(format!("longer keys, each of which needs its own drop: {}", longer.join(", ")));
        }
        places.extend(self.pins.iter().flat_map(|parsing| self.unreached_in_strings(pin, parsing)));
        places
    }

    /// Names what the strings that `parsing` splits keep of a dropped field.
    fn unreached_in_strings(&self, pin: &Pin, parsing: &Pin) -> Vec<String> {
        let parent = parsing.parent_of_fields();
        let (Some(parser), Some(node)) = (parsing.parser(), self.root.find(parent)) else {
            return Vec::new();
        };
        let mut keys = pin.keys_within(parent);
        keys.retain(|key| parser.may_have(key));
        let drops_any = |some: &[&str]| keys.iter().any(|key| some.contains(&key.as_str()));
        let column = |key: &str| text(&[parent, &[key.to_owned()]].concat());
        let mut places = Vec::new();
        if !keys.is_empty() && node.tally.unmatched.times > 0 {
            places.push(format!(
                "the whole text of {} that did not match the pin of {parsing}; to remove it, erase the rows in which \
                 {} is not null",
                counted(node.tally.unmatched.times, if parent.is_empty() { "line" } else { "string" }),
                column(TEXT)
            ));
        }
        match parser {
            Parser::Line(LineFormat::Syslog) if drops_any(&["facility", "severity"]) => {
                places
                    .push("the priority number of each line, which has its facility and severity".to_owned());
            }
            Parser::Line(LineFormat::AccessLog)
                if drops_any(&["method", "path", "protocol"])
                    && node.fields.iter().any(|field| field.key == "request") =>
            {
                places.push(format!("the malformed requests in the column {}", column("request")));
            }
            _ => {}
        }
        places
    }
}

fn text(path: &[String]) -> String {
    path_text(path.iter().map(String::as_str))
}
