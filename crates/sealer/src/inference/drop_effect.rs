//! `DropEffect`: tells the user what dropping a column would remove from a table, and where copies of its values may
//! remain. It is derived from the schema alone.
//!
//! Copies are common in *change events* (change data capture, as from Debezium). Such an event has two *images* of a
//! database row, under the keys `before` and `after`, and the operation under `op`.

use quantity::counted;
use text_fields::LineFormat;

use crate::inference::choice::Parser;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, plain_name};
use crate::inference::pins::{Pin, keys_of, path_text};
use crate::inference::schema::{REST, is_system_name};
use crate::inference::tree::{Node, Shape};

/// Flattened change events put these prefixes on a column name, to tell the two images apart.
const VERSION_PREFIXES: [&str; 4] = ["before_", "after_", "old_", "new_"];

/// What a drop removes from the existing rows of a table, and what it leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DropEffect {
    /// Whether the drop removes a column.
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
        let columns: Vec<String> =
            self.columns_dropped_by(pin).iter().map(|path| display_path(path)).collect();
        let path = pin.path();
        let json_columns = self.json_columns_above(pin);
        let old_values = match self.pin_on(&pin.path) {
            _ if !columns.is_empty() => {
                format!("removed with the column {}", columns.join(" and the column "))
            }
            Some(existing_pin) if existing_pin.is_dropped() => {
                format!("none, because {path} was dropped before")
            }
            _ if !json_columns.is_empty() => format!(
                "no column has this path; removed from {} if exactly this key is there, which a query can confirm",
                json_columns.join(" and ")
            ),
            Some(existing_pin) => format!("none found; only the pin of {existing_pin} is removed"),
            None => format!("none found, because the table has no column or key {path}"),
        };
        DropEffect { has_column: !columns.is_empty(), old_values, unreached: self.unreached_by(pin) }
    }

    /// Returns the columns whose JSON may contain the dropped key, possibly including `_rest`. The schema does not
    /// track keys within JSON.
    pub(super) fn json_columns_above(&self, pin: &Pin) -> Vec<String> {
        let ancestors = self.columns_above(pin);
        // A text column stores objects as JSON text, and counts them as conversions.
        let has_json =
            |node: &Node| node.kind == Kind::Json || (node.kind == Kind::Text && node.tally.conversions > 0);
        let has_rest =
            ancestors.iter().any(|(_, node)| node.tally.misfits.times + node.tally.without_column() > 0);
        let columns = ancestors.iter().filter(|(_, node)| has_json(node)).map(|(path, _)| display_path(path));
        columns.chain(has_rest.then(|| REST.to_owned())).collect()
    }

    /// Returns the value of [`DropEffect::unreached`].
    fn unreached_by(&self, pin: &Pin) -> Vec<String> {
        let system_column = pin.path.first().filter(|first| is_system_name(first));
        let mut descriptions: Vec<String> =
            system_column.map(|name| format!("the system column {name}")).into_iter().collect();

        // Dropping `a` does not remove a separate key `"a.b"`, although its path looks like a field of `a`.
        let dotted = |path: &[String]| keys_of(path).collect::<Vec<_>>().join(".");
        let dropped_path = dotted(&pin.path);
        let prefix = dotted(&pin.path) + ".";
        let has_longer_key = |column: &&Vec<String>| {
            let parent = column.split_last().map_or_else(String::new, |(_, parent)| dotted(parent));
            dotted(column).starts_with(&prefix) && parent.len() < dropped_path.len()
        };
        let longer_keys: Vec<String> =
            self.column_paths().iter().filter(has_longer_key).map(|path| display_path(path)).collect();
        if !longer_keys.is_empty() {
            descriptions
                .push(format!("longer keys, each of which needs its own drop: {}", longer_keys.join(", ")));
        }

        let copies = self.likely_copies(pin);
        if !copies.is_empty() {
            descriptions
                .push(format!("possible copies, each of which needs its own drop: {}", copies.join(", ")));
        }
        descriptions
            .extend(self.pins.iter().flat_map(|parsing_pin| self.unreached_in_strings(pin, parsing_pin)));
        descriptions
    }

    /// Returns the columns that a drop leaves, and that have the name of the dropped key or mirror its struct.
    fn likely_copies(&self, pin: &Pin) -> Vec<String> {
        let dropped_columns = self.columns_dropped_by(pin);
        let name = base_name(&pin.path);
        let mut copies = Vec::new();
        for path in self.present_and_expected_columns(pin) {
            if dropped_columns.iter().any(|column| path.starts_with(column) || column.starts_with(&path)) {
                continue;
            }
            let is_other_image = self.other_image(&pin.path).is_some_and(|other| other == path);
            if is_other_image
                || base_name(&path) == name
                || dropped_columns.iter().any(|column| self.mirrors(&path, column))
            {
                copies.push(display_path(&path));
            }
        }
        copies
    }

    /// Returns the paths of all columns, and the paths that will probably get a column: those of pins, and the
    /// dropped path in the other image. Users drop columns during the initial snapshot of a change stream, whose
    /// events have no `before` yet.
    fn present_and_expected_columns(&self, pin: &Pin) -> Vec<Vec<String>> {
        let mut paths = self.column_paths();
        for path in
            self.pins.iter().map(|table_pin| table_pin.path.clone()).chain(self.other_image(&pin.path))
        {
            let is_dropped = Pin::dropped(&display_path(&path)).is_ok_and(|path_as_pin| {
                self.pins.iter().chain([pin]).any(|table_pin| table_pin.drops(&path_as_pin))
            });
            if !is_dropped && !paths.contains(&path) {
                paths.push(path);
            }
        }
        paths
    }

    /// For a path within `after` of a change event, returns the same path within `before`, and the other way round.
    fn other_image(&self, path: &[String]) -> Option<Vec<String>> {
        let image_depth = path.iter().position(|key| key == "before" || key == "after")?;
        let (envelope, inner_path) = path.split_at(image_depth);
        // Without a sibling column `op`, this is not a change event.
        self.root.find(&[envelope, &["op".to_owned()]].concat())?;
        let (image, inner_path) = inner_path.split_first()?;
        let other_key = if image == "after" { "before" } else { "after" };
        Some([envelope, &[other_key.to_owned()], inner_path].concat())
    }

    /// Returns whether both columns are structs, and one has all keys of the other. A key that was always null has no
    /// column, so the two images of a changed row need not have the same fields.
    fn mirrors(&self, one: &[String], other: &[String]) -> bool {
        let (Some(one), Some(other)) = (self.root.find(one), self.root.find(other)) else { return false };
        let fields = &one.items().fields;
        let other_fields = &other.items().fields;
        let shared_keys =
            fields.iter().filter(|field| other_fields.iter().any(|other| other.key == field.key)).count();
        shared_keys > 0 && shared_keys == fields.len().min(other_fields.len())
    }

    /// Describes what remains of the field that `pin` drops in the strings that `parsing_pin` parses.
    fn unreached_in_strings(&self, pin: &Pin, parsing_pin: &Pin) -> Vec<String> {
        let parent = parsing_pin.parent_of_fields();
        let (Some(parser), Some(node)) = (parsing_pin.parser(), self.root.find(parent)) else {
            return Vec::new();
        };

        let mut keys = pin.keys_within(parent);
        keys.retain(|key| parser.may_have(key));
        let drops_any = |names: &[&str]| keys.iter().any(|key| names.contains(&key.as_str()));
        let column = |key: &str| display_path(&[parent, &[key.to_owned()]].concat());

        let mut descriptions = Vec::new();
        if !keys.is_empty() && node.tally.unmatched.times > 0 {
            descriptions.push(format!(
                "the whole text of {} that did not match the pin of {parsing_pin}; to remove it, erase the rows in \
                 which {} is not null",
                counted(node.tally.unmatched.times, if parent.is_empty() { "line" } else { "string" }),
                column(TEXT)
            ));
        }

        match parser {
            Parser::Line(LineFormat::Syslog | LineFormat::SyslogV2)
                if drops_any(&["facility", "severity"]) =>
            {
                descriptions
                    .push("the priority number of each line, which has its facility and severity".to_owned());
            }
            Parser::Line(LineFormat::AccessLog)
                if drops_any(&["method", "path", "protocol"])
                    && node.fields.iter().any(|field| field.key == "request") =>
            {
                descriptions.push(format!("the malformed requests in the column {}", column("request")));
            }
            _ => {}
        }
        descriptions
    }
}

/// Returns the last name in a path, without its case, its separators and any of the [`VERSION_PREFIXES`].
fn base_name(path: &[String]) -> String {
    let key = keys_of(path).last().unwrap_or_default();
    let name = plain_name(key.rsplit('.').next().unwrap_or(key)).to_lowercase();
    VERSION_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(&name).replace('_', "")
}

fn display_path(path: &[String]) -> String {
    path_text(path.iter().map(String::as_str))
}
