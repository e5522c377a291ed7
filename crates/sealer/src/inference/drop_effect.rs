//! `DropEffect`: what dropping a column removes from a table, and what it leaves. It is derived from the schema alone.

use quantity::counted;
use text_fields::LineFormat;

use crate::inference::choice::Parser;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, plain_name};
use crate::inference::pins::{Pin, keys_of, path_text};
use crate::inference::schema::{REST, is_system_name};
use crate::inference::tree::{Node, Shape};

/// Flattened change events put these before the name of a column.
const VERSION_PREFIXES: [&str; 4] = ["before_", "after_", "old_", "new_"];

/// What a drop removes from the existing rows of a table, and what it leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DropEffect {
    /// Whether it removes a column.
    pub has_column: bool,
    /// A sentence that says which existing values are removed, if any.
    pub old_values: String,
    /// Describes each part of the table that the drop does not affect, but that may hold values which the user wants
    /// gone.
    pub unreached: Vec<String>,
}

impl Shape {
    /// Returns what a pin from [`Pin::dropped`] would do to this table.
    pub fn effect_of_drop(&self, pin: &Pin) -> DropEffect {
        let columns: Vec<String> = self.columns_dropped_by(pin).iter().map(|path| text(path)).collect();
        let path = pin.path();
        let places = self.json_columns_above(pin);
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

    /// Returns the columns whose JSON may contain the dropped key. The schema does not track keys within JSON.
    pub(super) fn json_columns_above(&self, pin: &Pin) -> Vec<String> {
        let above = self.columns_above(pin);
        let has_json =
            |node: &Node| node.kind == Kind::Json || (node.kind == Kind::Text && node.tally.conversions > 0);
        let has_rest =
            above.iter().any(|(_, node)| node.tally.misfits.times + node.tally.without_column() > 0);
        let columns = above.iter().filter(|(_, node)| has_json(node)).map(|(path, _)| text(path));
        columns.chain(has_rest.then(|| REST.to_owned())).collect()
    }

    /// Returns the value of [`DropEffect::unreached`].
    fn unreached_by(&self, pin: &Pin) -> Vec<String> {
        let system = pin.path.first().filter(|first| is_system_name(first));
        let mut places: Vec<String> =
            system.map(|name| format!("the system column {name}")).into_iter().collect();

        let dotted = |path: &[String]| keys_of(path).collect::<Vec<_>>().join(".");
        let own = dotted(&pin.path);
        let prefix = dotted(&pin.path) + ".";
        let is_longer = |column: &&Vec<String>| {
            let parent = column.split_last().map_or_else(String::new, |(_, parent)| dotted(parent));
            dotted(column).starts_with(&prefix) && parent.len() < own.len()
        };
        let longer: Vec<String> =
            self.column_paths().iter().filter(is_longer).map(|path| text(path)).collect();
        if !longer.is_empty() {
            places.push(format!("longer keys, each of which needs its own drop: {}", longer.join(", ")));
        }

        let copies = self.likely_copies(pin);
        if !copies.is_empty() {
            places.push(format!("possible copies, each of which needs its own drop: {}", copies.join(", ")));
        }
        places.extend(self.pins.iter().flat_map(|parsing| self.unreached_in_strings(pin, parsing)));
        places
    }

    /// Returns the columns that a drop leaves, and that have the name of the dropped key or mirror its struct.
    fn likely_copies(&self, pin: &Pin) -> Vec<String> {
        let dropped = self.columns_dropped_by(pin);
        let name = base_name(&pin.path);
        let mut copies = Vec::new();
        for path in self.present_and_expected_columns(pin) {
            if dropped.iter().any(|column| path.starts_with(column) || column.starts_with(&path)) {
                continue;
            }
            let is_other_image = self.other_image(&pin.path).is_some_and(|other| other == path);
            if is_other_image
                || base_name(&path) == name
                || dropped.iter().any(|column| self.mirrors(&path, column))
            {
                copies.push(text(&path));
            }
        }
        copies
    }

    /// Returns the paths of all columns, and those that will probably get a column. Users drop columns during the
    /// initial snapshot of a change stream, whose events have no `before` yet.
    fn present_and_expected_columns(&self, pin: &Pin) -> Vec<Vec<String>> {
        let mut paths = self.column_paths();
        for path in self.pins.iter().map(|known| known.path.clone()).chain(self.other_image(&pin.path)) {
            let is_dropped = Pin::dropped(&text(&path))
                .is_ok_and(|expected| self.pins.iter().chain([pin]).any(|known| known.drops(&expected)));
            if !is_dropped && !paths.contains(&path) {
                paths.push(path);
            }
        }
        paths
    }

    /// For a path within `after` of a change event, returns the same path within `before`, and the other way round.
    fn other_image(&self, path: &[String]) -> Option<Vec<String>> {
        let image = path.iter().position(|key| key == "before" || key == "after")?;
        let (envelope, within) = path.split_at(image);
        self.root.find(&[envelope, &["op".to_owned()]].concat())?;
        let (image, within) = within.split_first()?;
        let other = if image == "after" { "before" } else { "after" };
        Some([envelope, &[other.to_owned()], within].concat())
    }

    /// Returns whether both columns are structs, and one has all keys of the other. A key that was always null has no
    /// column, so the two images of a changed row need not have the same fields.
    fn mirrors(&self, one: &[String], other: &[String]) -> bool {
        let (Some(one), Some(other)) = (self.root.find(one), self.root.find(other)) else { return false };
        let fields = &one.items().fields;
        let others = &other.items().fields;
        let common = fields.iter().filter(|field| others.iter().any(|other| other.key == field.key)).count();
        common > 0 && common == fields.len().min(others.len())
    }

    /// Describes what remains of a dropped field in the strings that the pin `parsing` parses.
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
            Parser::Line(LineFormat::Syslog | LineFormat::SyslogV2)
                if drops_any(&["facility", "severity"]) =>
            {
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

/// Returns the last name in a path, without its case, its separators and any of the [`VERSION_PREFIXES`].
fn base_name(path: &[String]) -> String {
    let key = keys_of(path).last().unwrap_or_default();
    let name = plain_name(key.rsplit('.').next().unwrap_or(key)).to_lowercase();
    VERSION_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(&name).replace('_', "")
}

fn text(path: &[String]) -> String {
    path_text(path.iter().map(String::as_str))
}
