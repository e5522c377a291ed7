//! Applies pins (type overrides, parsers and drops) to a schema, and decides whether existing rows must be rewritten.
//!
//! - The pin `auto` removes the pin of its path.
//! - A *guess* is a pin that a producer has declared. It only sets a column's initial type, or widens it.
//! - A *past drop* is a drop that has ended. It still applies to the records up to its end.
//! - The *rule* is the version of the inference algorithm.

use crate::inference::choice::Choice;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, looks_like_data};
use crate::inference::pins::{ITEMS, Pin, is_similar, keys_of};
use crate::inference::tree::{Node, PastDrop, Shape, Tally};

impl Shape {
    /// Returns the table's pins: its type overrides, parsers and dropped columns.
    pub fn pins(&self) -> &[Pin] {
        &self.pins
    }

    /// Replaces the SQL column names in a pin's path by their JSON keys.
    pub fn with_keys(&self, mut pin: Pin) -> Pin {
        // The path of a mistyped pin may be the SQL name of another column, which must not be removed instead.
        if (pin.is_dropped() || pin.is_auto()) && self.pin_on(&pin.path).is_some() {
            return pin;
        }
        let with_placeholders = self.pins.iter().any(Pin::is_guess).then(|| self.with_unused_pins());
        let mut fields = with_placeholders.as_deref().unwrap_or(self).root.fields.as_slice();
        for step in &mut pin.path {
            let by_name = || fields.iter().find(|field| field.name == *step && field.key != ITEMS);
            let Some(field) = fields.iter().find(|field| field.key == *step).or_else(by_name) else { break };
            step.clone_from(&field.key);
            fields = &field.fields;
        }
        // A dropped path has no column to take its keys from, so `auto` takes them from a similar drop.
        if pin.is_auto()
            && self.root.find(&pin.path).is_none()
            && let Some(table_pin) = self
                .pins
                .iter()
                .find(|table_pin| table_pin.is_dropped() && is_similar(&table_pin.path, &pin.path))
        {
            pin.path.clone_from(&table_pin.path);
        }
        pin
    }

    /// Returns whether the table has this pin. The pin `auto` counts as present if its path has no pin.
    pub fn has_pin(&self, pin: &Pin) -> bool {
        self.pin_on(&pin.path).map_or_else(|| pin.is_auto(), |table_pin| table_pin == pin)
    }

    /// Returns the pin that the table has for a path.
    pub fn pin_at(&self, path: &str) -> Option<&Pin> {
        self.pins.iter().find(|pin| pin.path() == path)
    }

    /// Like [`Shape::pin_at`], for a path that is already split into steps.
    pub(super) fn pin_on(&self, path: &[String]) -> Option<&Pin> {
        self.pins.iter().find(|pin| pin.path == path)
    }

    /// Returns whether applying a pin would rewrite all rows.
    pub fn is_rewritten_by(&self, pin: &Pin) -> bool {
        !self.has_pin(pin) && self.clone().pin(pin)
    }

    /// Like [`Shape::pin`], for a table whose rows end with `last_record`. It also upgrades the rule if the pin needs
    /// that, and turns a drop that the pin replaces into a past drop.
    pub(crate) fn pin_after(&mut self, pin: &Pin, last_record: u64) -> bool {
        if !pin.is_plain() || pin.is_guess() {
            self.upgrade_rule_at(last_record + 1);
        }
        if let Some(dropped) = self.pin_on(&pin.path).filter(|table_pin| table_pin.is_dropped()) {
            self.add_past_drops(&[self.past_drop(dropped, last_record)], last_record);
        }
        self.pin(pin)
    }

    /// Records each drop of `chunk_shape` that this schema lacks as a past drop, up to `last_record`, the chunk's end.
    ///
    /// This matters when an unfinished drop is reverted, but the original chunks are lost: the rewritten chunk stays,
    /// and its rows no longer have the dropped values.
    pub(crate) fn inherit_drops(&mut self, chunk_shape: &Shape, last_record: u64) {
        for dropped in chunk_shape.pins.iter().filter(|pin| pin.is_dropped()) {
            let covers_chunk =
                |past: &PastDrop| past.last_record >= last_record && past.pins.contains(dropped);
            if !self.has_pin(dropped) && !self.past_drops.iter().any(covers_chunk) {
                let inherited = chunk_shape.past_drop(dropped, last_record);
                self.past_drops.retain(|past| past.pins != inherited.pins);
                self.past_drops.push(inherited);
            }
        }
    }

    /// Returns the drops that have ended.
    pub fn past_drops(&self) -> &[PastDrop] {
        &self.past_drops
    }

    /// Returns whether the recorded past drops cover `past`. A drop that applies to no record is always covered.
    pub(crate) fn has_past_drop(&self, past: &PastDrop) -> bool {
        past.last_record == 0 || self.past_drops.iter().any(|recorded| recorded.covers(past))
    }

    /// Adds the past drops that this schema lacks. Returns whether the existing rows, which end with `last_record`,
    /// may still have values that those drops remove.
    pub(crate) fn add_past_drops(&mut self, drops: &[PastDrop], last_record: u64) -> bool {
        let mut concerns_rows = false;
        for past in drops {
            if !self.has_past_drop(past) {
                let is_dropped = past.pins.first().is_some_and(|pin| self.has_pin(pin));
                concerns_rows |= !is_dropped && !self.has_past_drop(&past.until(last_record));
                self.upgrade_rule_at(last_record + 1);
                self.past_drops.push(past.clone());
            }
        }
        concerns_rows
    }

    /// Catches up with a stream's `pins` and `past_drops`. For each drop of this schema that has ended, it records
    /// the past drop, and removes the pin unless `pins` has it again. The schema's rows end with `last_record`.
    ///
    /// A drop that the schema never had is left to the sealer, which must also rewrite those rows.
    pub(crate) fn follow_drops(&mut self, pins: &[Pin], past_drops: &[PastDrop], last_record: u64) {
        let is_still_pinned = |past: &&PastDrop| past.pins.first().is_some_and(|pin| self.has_pin(pin));
        let ending_drops: Vec<PastDrop> = past_drops.iter().filter(is_still_pinned).cloned().collect();
        self.add_past_drops(&ending_drops, last_record);
        for dropped in ending_drops.iter().filter_map(|past| past.pins.first()) {
            if !pins.contains(dropped) {
                self.pin(&dropped.removal());
            }
        }
    }

    /// Catches up with the types among a stream's `pins`, so that later rows get no inferred ones, which could round their
    /// values. Pins that need a rewrite of the rows up to `last_record`, or that end a drop, are left to the sealer.
    pub(crate) fn follow_types(&mut self, pins: &[Pin], last_record: u64) {
        for pin in pins {
            let concerns_drop = pin.is_dropped() || self.pin_on(&pin.path).is_some_and(Pin::is_dropped);
            if !concerns_drop && !self.has_pin(pin) && !self.clone().pin_after(pin, last_record) {
                self.pin_after(pin, last_record);
            }
        }
    }

    /// Returns the [`PastDrop`] that replaces the pin `dropped` if its column accepts values again after `last_record`.
    pub fn past_drop(&self, dropped: &Pin, last_record: u64) -> PastDrop {
        let parsing_pins = self.pins.iter().filter(|pin| pin.parser().is_some());
        PastDrop { last_record, pins: [dropped].into_iter().chain(parsing_pins).cloned().collect() }
    }

    /// Applies a pin. Returns whether the existing rows must be rewritten, which starts with
    /// [`Shape::reset_counts`]. A column that only changes its type keeps its name.
    pub(crate) fn pin(&mut self, pin: &Pin) -> bool {
        let replaced = self.pin_on(&pin.path).cloned();
        self.pins.retain(|table_pin| table_pin.path != pin.path);
        if !pin.is_auto() {
            self.pins.push(pin.clone());
        }

        let concerns_lines = pin.parses_lines() || replaced.as_ref().is_some_and(Pin::parses_lines);
        if concerns_lines {
            self.root.fields.retain(|field| !field.is_parsed);
            self.changes += 1;
        }
        // The order of the columns may change.
        self.changes += u32::from(pin.is_guess() || replaced.as_ref().is_some_and(Pin::is_guess));

        let concerns_column = match pin.choice {
            Choice::Auto if !pin.is_guess() => replaced.is_some() && self.remove_column(&pin.path),
            // A user's pin has ended, and the guess gives the column its initial type again.
            _ if pin.is_guess() && replaced.as_ref().is_some_and(|it| !it.is_guess() && !it.is_dropped()) => {
                self.remove_column(&pin.path)
            }
            // Without a column, values may still be in JSON, in `_rest` or in `_raw`.
            Choice::Dropped => {
                let columns = self.columns_dropped_by(pin);
                for column in &columns {
                    self.remove_column(column);
                }
                !columns.is_empty() || replaced.is_none() || !self.has_only_columns_above(pin)
            }
            _ => self.set_type(pin),
        };
        concerns_lines || concerns_column
    }

    /// Gives the pin's type to its column, if that exists. Returns whether the existing rows must be rewritten.
    fn set_type(&mut self, pin: &Pin) -> bool {
        if let Some(json_path) = self.inferred_json_above(pin) {
            return self.remove_column(json_path);
        }

        let counts_crowded_separately = self.rule_for(0) >= 2;
        let mut node = &mut self.root;
        for step in &pin.path {
            // If the key has no column, earlier rows may have its values in `_rest`, and then need a rewrite. Since
            // rule 2, a key that does not look like data can only be there if the struct or the table was full.
            let may_have_values_in_rest =
                if pin.is_guess() && counts_crowded_separately && !looks_like_data(step) {
                    node.tally.crowded.times > 0
                } else {
                    node.tally.without_column() > 0
                };
            let Some(field) = node.fields.iter_mut().find(|field| field.key == *step) else {
                return may_have_values_in_rest;
            };
            node = field;
        }

        let kind = pin.kind();
        let format = pin.time_format().cloned();
        let decimal_mark = pin.decimal_mark();
        let zone = pin.time_zone();
        let unit = pin.time_unit();
        let is_same_type = node.kind == kind
            && node.format == format
            && node.decimal_mark == decimal_mark
            && node.zone == zone
            && node.unit == unit;

        // A guess that comes after the first value changes a column only to widen it.
        let widens = pin.is_promotion() || kind.has_all_values_of(node.kind);
        if pin.is_guess() && (is_same_type || pin.is_untyped() || !widens) {
            return false;
        }
        if is_same_type && kind != Kind::Struct {
            // A pinned column never widens, so it needs no twin.
            node.has_twin = false;
            node.is_pinned = true;
            node.is_guessed = false;
            // A rewrite may move the values that did not fit from `_rest` into the column.
            return node.tally.misfits.times > 0;
        }

        // The new type needs a new field id. Ids come in pairs, because the odd one is reserved for the twin.
        self.last_id += 2;
        self.changes += 1;
        let keeps_form = node.format.is_none() && format.is_none() && zone.is_none() && unit.is_none();

        *node = Node {
            form: node.form.clone().filter(|_| keeps_form),
            format,
            zone,
            unit,
            decimal_mark,
            is_pinned: true,
            is_guessed: pin.is_guess(),
            is_parsed: node.is_parsed,
            // Some of the numbers that were taken for Unix timestamps may have fractions.
            has_twin: pin.is_promotion() && (node.kind, kind) == (Kind::Time, Kind::Long),
            ..Node::new(self.last_id, &node.key, node.name.clone(), kind, node.since)
        };
        // A struct of parsed fields has `_text`, for the strings that do not match.
        if kind == Kind::Struct {
            self.last_id += 2;
            node.fields.push(Node::new(self.last_id, TEXT, TEXT.to_owned(), Kind::Text, node.since));
        }
        true
    }

    /// Returns the path of the pin's ancestor that was inferred as JSON, if this pin turns that column into a struct.
    pub(super) fn inferred_json_above<'p>(&self, pin: &'p Pin) -> Option<&'p [String]> {
        let is_json = |path: &[String]| self.root.find(path).is_some_and(|node| node.kind == Kind::Json);
        let mut splits = (1..pin.path.len()).map(|depth| pin.path.split_at(depth));
        let (json_path, inner_steps) = splits.find(|(json_path, _)| is_json(json_path))?;
        // Inference creates no list for a pin, and no struct for a key that looks like data.
        let is_reachable = !inner_steps.iter().any(|step| step == ITEMS)
            && !inner_steps.iter().rev().skip(1).any(|step| looks_like_data(step));
        let may_change = !pin.is_guess() && self.pin_on(json_path).is_none() && self.rule_for(0) >= 2;
        (is_reachable && may_change).then_some(json_path)
    }

    /// Removes the column at `path`, and returns whether it existed.
    fn remove_column(&mut self, path: &[String]) -> bool {
        let is_removed = self.root.remove(path);
        self.changes += u32::from(is_removed);
        is_removed
    }

    /// Returns the paths of the columns that a drop removes, without those within them.
    pub(super) fn columns_dropped_by(&self, pin: &Pin) -> Vec<Vec<String>> {
        let spellings = pin.spellings();
        let mut paths = self.column_paths();
        paths.retain(|path| spellings.iter().any(|keys| keys_of(path).eq(keys)));
        paths
    }

    /// Returns the paths of all columns, except for the item columns of lists.
    pub(super) fn column_paths(&self) -> Vec<Vec<String>> {
        let paths = self.root.with_descendants(&[]).into_iter().map(|(path, _)| path);
        paths.filter(|path| path.len() == 1 || path.last().is_some_and(|step| step != ITEMS)).collect()
    }

    /// Returns the root, and the columns whose values may contain those that a pin drops.
    pub(super) fn columns_above(&self, pin: &Pin) -> Vec<(Vec<String>, &Node)> {
        let mut columns = self.root.with_descendants(&[]);
        columns.retain(|(path, _)| !pin.keys_within(path).is_empty());
        columns
    }

    /// Returns whether all values along a dropped path went into struct or list columns, so that no JSON can contain
    /// it.
    fn has_only_columns_above(&self, pin: &Pin) -> bool {
        let has_only_child_columns = |node: &Node| node.kind.is_nested() && node.tally == Tally::default();
        self.unread.times == 0 && self.columns_above(pin).iter().all(|(_, node)| has_only_child_columns(node))
    }
}

impl Node {
    /// Returns this column, which is at `path`, and all columns within it.
    fn with_descendants(&self, path: &[String]) -> Vec<(Vec<String>, &Node)> {
        let mut columns = vec![(path.to_vec(), self)];
        for field in &self.fields {
            columns.extend(field.with_descendants(&[path, std::slice::from_ref(&field.key)].concat()));
        }
        columns
    }

    pub(super) fn find(&self, path: &[String]) -> Option<&Node> {
        path.iter().try_fold(self, |node, step| node.fields.iter().find(|field| field.key == *step))
    }

    /// Removes a descendant column, and the ancestors that become empty, because Parquet does not allow empty structs.
    fn remove(&mut self, path: &[String]) -> bool {
        let Some((step, rest)) = path.split_first() else { return false };
        let Some(field) = self.fields.iter_mut().find(|field| field.key == *step) else { return false };
        if !rest.is_empty() && !field.remove(rest) {
            return false;
        }
        if rest.is_empty() || field.fields.is_empty() {
            self.fields.retain(|field| field.key != *step);
        }
        true
    }
}
