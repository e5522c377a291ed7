//! Declarations: the types that a producer wants for columns that do not exist yet. They become pins (type
//! overrides), but never change an existing column, and never cause a rewrite.
//!
//! A declared pin may be a *guess*, which only sets the column's initial type. An *untyped* guess leaves the type to
//! the first value, and only sets the column's position.

use crate::inference::document::parse;
use crate::inference::kind::Kind;
use crate::inference::names::{looks_like_data, plain_name};
use crate::inference::pins::{ITEMS, Pin, path_text};
use crate::inference::tree::{LEAVES_MAX, Node, Shape};
use crate::values::json::Limits;

/// The state of a declared column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Declared {
    /// The column does not exist, and the declared pin can be added.
    New,
    /// The column exists with this inferred type.
    Inferred(Kind),
    /// The column already has this pin.
    Pinned(Pin),
    /// The pin cannot be added, for this reason.
    Blocked(String),
}

impl Kind {
    /// Returns whether a column that is pinned as this type has the same cell for two JSON values.
    pub fn gives_same_cell(self, one: &str, other: &str) -> bool {
        let values = [one, other].map(|json| parse(json.as_bytes(), Limits::NONE));
        let [Some((one, _)), Some((other, _))] = &values else { return false };
        let mut column = Node::new(0, "", String::new(), self, 0);
        column.is_pinned = true;
        matches!((column.cell(one, 0, false), column.cell(other, 0, false)), (Some((one, _)), Some((other, _))) if one == other)
    }
}

impl Pin {
    /// Returns the path of a top-level key, in quotes if it needs them.
    pub fn path_of_key(key: &str) -> String {
        path_text([key].into_iter())
    }

    /// Returns whether a key gets a column only if it is pinned, because it looks like data, such as an id or a date.
    pub fn is_needed_for(key: &str) -> bool {
        looks_like_data(key)
    }
}

impl Shape {
    /// Returns the SQL name that a key gets without a pin, unless another column has that name.
    pub fn default_name(key: &str) -> Option<String> {
        (!looks_like_data(key)).then(|| plain_name(key))
    }

    /// Returns the state of each of the `declared` columns, in order. `shape` is `None` for a table without records.
    /// `requested` has the stream's pins, which the table may not have applied yet.
    pub fn declare(shape: Option<&Shape>, requested: &[Pin], declared: &[Pin]) -> Vec<Declared> {
        let empty = Shape::new(&[]);
        let shape = shape.unwrap_or(&empty);
        let mut pins = shape.effective_pins(requested);
        // Pins are exempt from the limit on columns, so declarations have to check it themselves.
        let unused_pin_count =
            pins.iter().filter(|pin| matches!(find_column(&shape.root, &pin.path), Ok(None))).count();
        let mut column_count = shape.root.leaves() + unused_pin_count;

        let mut states = Vec::new();
        for pin in declared {
            let is_counted = pins.iter().any(|existing_pin| existing_pin.path == pin.path);
            let state = match shape.state_of(pin, &pins) {
                Declared::New if column_count >= LEAVES_MAX && !is_counted => {
                    Declared::Blocked(format!("a table can have at most {LEAVES_MAX} columns"))
                }
                state => state,
            };
            if state == Declared::New {
                pins.push(pin);
                column_count += usize::from(!is_counted);
            }
            states.push(state);
        }
        states
    }

    /// Returns the pin that the table has for the column of `pin`, or will have once it has applied those `requested`.
    pub fn effective_pin<'a>(&'a self, requested: &'a [Pin], pin: &Pin) -> Option<&'a Pin> {
        requested
            .iter()
            .chain(&self.pins)
            .find(|existing_pin| existing_pin.path == pin.path)
            .filter(|existing_pin| !existing_pin.is_auto())
    }

    /// Returns the pins that the table will have once it has applied those `requested`.
    pub(super) fn effective_pins<'a>(&'a self, requested: &'a [Pin]) -> Vec<&'a Pin> {
        let mut pins: Vec<&Pin> = requested.iter().collect();
        pins.extend(self.pins.iter().filter(|pin| requested.iter().all(|other| other.path != pin.path)));
        pins.retain(|pin| !pin.is_auto());
        pins
    }

    /// Gives each guess in `declared` its position in the order of declaration: the position that its column already
    /// has, or else the next unused one.
    pub fn position_guesses(&self, requested: &[Pin], declared: &mut [Pin]) {
        let mut next_position =
            requested.iter().chain(&self.pins).filter_map(Pin::position).max().map_or(0, |last| last + 1);
        for pin in declared {
            let existing_position = self.effective_pin(requested, pin).and_then(Pin::position);
            if let Some(guess) = &mut pin.guess {
                guess.position = existing_position.or(Some(next_position));
                next_position += u32::from(existing_position.is_none());
            }
        }
    }

    /// Returns the state of one declared column. `pins` has the effective pins, and the declarations accepted so far.
    fn state_of(&self, pin: &Pin, pins: &[&Pin]) -> Declared {
        if pin.is_auto() || pin.is_dropped() || pin.parser().is_some() {
            return Declared::Blocked(format!("only `loghold stream pin` accepts {}", pin.type_text()));
        }
        // A guess stays until its column has a value, because its producer may be sending rows that rely on it. A
        // later declaration replaces only an untyped guess.
        let is_unused = matches!(find_column(&self.root, &pin.path), Ok(None));
        if let Some(existing_pin) = pins.iter().find(|existing_pin| existing_pin.path == pin.path)
            && (!existing_pin.is_guess()
                || (is_unused && (!existing_pin.is_untyped() || *existing_pin == pin)))
        {
            return Declared::Pinned(Pin::clone(existing_pin));
        }
        match find_column(&self.root, &pin.path) {
            Ok(Some(column)) => return Declared::Inferred(column.kind),
            Ok(None) => {}
            Err(reason) => return Declared::Blocked(reason),
        }

        let is_in_the_way = |existing_pin: &&&Pin| {
            existing_pin.path != pin.path
                && !existing_pin.is_untyped()
                && are_in_conflict(&existing_pin.path, &pin.path)
        };
        if let Some(existing_pin) = pins.iter().find(is_in_the_way) {
            return Declared::Blocked(format!("the stream has the pin of {existing_pin}"));
        }
        if self.is_rewritten_by(pin) {
            return Declared::Blocked(
                "the table would have to be rewritten, which `loghold stream pin` does".to_owned(),
            );
        }
        Declared::New
    }
}

/// Returns the column at a path. Fails if a column on the way has a type that cannot contain it.
fn find_column<'n>(root: &'n Node, path: &[String]) -> Result<Option<&'n Node>, String> {
    let mut node = root;
    for (depth, step) in path.iter().enumerate() {
        let container = if step == ITEMS && depth > 0 { Kind::List } else { Kind::Struct };
        if node.kind != container {
            let parent = path_text(path.iter().take(depth).map(String::as_str));
            return Err(format!("the column {parent} is {}", node.kind));
        }
        let Some(field) = node.fields.iter().find(|field| field.key == *step) else { return Ok(None) };
        node = field;
    }
    Ok(Some(node))
}

/// Returns whether two paths cannot both have a column: one is inside the other, or one needs a list where the other
/// needs a struct.
fn are_in_conflict(one: &[String], other: &[String]) -> bool {
    match one.iter().zip(other).enumerate().find(|(_, (one, other))| one != other) {
        Some((depth, (one, other))) => depth > 0 && (one == ITEMS || other == ITEMS),
        None => true,
    }
}
