//! `RecordSplitter`: the general path from a record to its row, for the records that the fast path rejects. It splits
//! parsed JSON into cells and a remainder, and creates the columns that are missing.
//!
//! - A *cell* is one value of a column. `cell_index` is its row number, or its item number within a list column.
//! - The *remainder* is JSON: `_rest` has the values that fit no column, and `_exact` the originals of converted ones.
//! - An *empty* value is null, `[]`, `{}`, or consists only of those. It implies no type, and is NULL unless its
//!   column is JSON or declared.
//! - A key *looks like data* if it resembles an id, a date or a path. It gets no column without a pin.
//! - A *guess* is a pin that a producer has declared.

use std::borrow::Cow;

use crate::inference::cell::infer_kind;
use crate::inference::document::is_empty_value;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, is_id_key, is_labels_key, looks_like_data, new_name, plain_name};
use crate::inference::pins::{ITEMS, Pin};
use crate::inference::rows::ColumnBuilder;
use crate::inference::rows::fast_path::QuotedKey;
use crate::inference::tree::{
    Count, DEPTH_MAX, FIELDS_MAX, FIELDS_MAX_OF_RULE_1, LEAVES_MAX, NESTED_LEAVES_MAX, Node,
    SHALLOW_LEAVES_MAX,
};
use crate::values::json::Json;
use crate::values::value::Cell;

/// The state that all columns share while one record is split. Most fields borrow from the schema or the batch.
pub(super) struct RecordSplitter<'s> {
    /// The record's id.
    pub(super) record: u64,
    /// During a rewrite, the root of the columns from which the record was rebuilt.
    pub(super) earlier: Option<&'s Node>,
    pub(super) appended_micros: Option<i64>,
    /// Whether the record follows version 2 or later of the inference algorithm.
    pub(super) has_rule_2: bool,
    /// The table's first record of rule 6, if this one follows it too.
    pub(super) rule_6_from: Option<u64>,
    /// The name that the next new column must leave to a later key of its object.
    pub(super) awaited_name: Option<String>,
    pub(super) pins: &'s [Pin],
    /// The names of the table's optional system columns, which a new top-level column must avoid.
    pub(super) unreserved_names: [Option<&'static str>; 4],
    /// The schema's last field id, its version, and its number of leaf columns.
    pub(super) last_id: &'s mut u32,
    pub(super) changes: &'s mut u32,
    pub(super) leaves: &'s mut usize,
    /// In a dry run, counts the numbers that a double column has rounded.
    pub(super) rounded: Option<&'s mut Count>,
    /// How many more objects in this record's lists may get cells.
    pub(super) objects_left: usize,
    /// How many list items the batch has, and how many of them are in lists of structs.
    pub(super) items: &'s mut usize,
    pub(super) objects: &'s mut usize,
}

/// The path of a value in its record, as a linked list from the last step up to the root.
#[derive(Clone, Copy)]
pub(super) struct Path<'p> {
    pub(super) step: &'p str,
    pub(super) parent_path: Option<&'p Path<'p>>,
}

/// The parts of a value that go into `_rest` and `_exact`. List items are keyed by their index.
#[derive(Default)]
pub(super) struct Remainder<'a> {
    pub(super) rest: Option<Json<'a>>,
    pub(super) exact: Option<Json<'a>>,
}

impl<'s> RecordSplitter<'s> {
    /// Stores a value in the column's cell `cell_index`, and returns what the cell cannot represent.
    #[inline]
    fn split<'a>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        path: &Path<'_>,
        value: Json<'a>,
    ) -> Remainder<'a> {
        let is_kept_if_empty = || match (node.kind, &value) {
            (Kind::Json, value) => *value != Json::Null,
            (Kind::Struct, Json::Map(_)) => node.is_declared(),
            (Kind::List, Json::List(items)) => !items.is_empty() && node.is_declared(),
            _ => false,
        };
        if is_empty_value(&value) && !is_kept_if_empty() {
            if node.kind == Kind::List && matches!(&value, Json::List(items) if items.is_empty()) {
                builder.put(cell_index, Cell::Integer(0));
            }
            return Remainder { rest: None, exact: Some(value) };
        }

        let value = match (node.kind, value) {
            (Kind::Struct, Json::Map(entries)) => {
                // A struct's cell only marks it as non-null.
                builder.put(cell_index, Cell::Integer(0));
                return self.object(node, builder, cell_index, Some(path), entries);
            }
            (Kind::Struct, Json::Text(text)) if let Some(parser) = self.parser_at(path) => {
                return self.string(node, builder, cell_index, path, parser, text);
            }
            (Kind::List, Json::List(items)) if objects_in(&items) <= self.objects_left => {
                self.objects_left -= objects_in(&items);
                return self.list(node, builder, cell_index, path, items);
            }
            (_, value) => value,
        };

        let kind_before = node.kind;
        let had_twin = node.has_twin;
        let cell = node.cell(&value, self.record, self.rule_6_from.is_some());
        if node.kind != kind_before || node.has_twin != had_twin {
            *self.changes += 1;
        }
        if node.kind != kind_before {
            builder.cells.widen();
        }

        let Some((cell, is_exact)) = cell else {
            node.count_misfit(&value, self.record);
            if let Some(rule_6_from) = self.rule_6_from {
                node.note_promotion(&value, self.record, rule_6_from);
            }
            return Remainder { rest: Some(value), exact: None };
        };
        if let Some(rounded) = &mut self.rounded
            && !is_exact
            && node.rounds(&value)
        {
            rounded.add(self.record);
        }

        builder.put(cell_index, cell);
        // If a timestamp has lost only its sub-microsecond digits, `_exact` keeps just those.
        if !is_exact
            && self.has_rule_2
            && let Some((_, digits)) = node.sub_micros(&value)
        {
            return Remainder { rest: None, exact: Some(Json::Text(digits.into_owned().into())) };
        }
        node.tally.conversions += u64::from(!is_exact);
        Remainder { rest: None, exact: (!is_exact).then_some(value) }
    }

    /// Stores a line of text in `_text`. Returns false if that column has another type, or cannot be created because
    /// the table is full.
    pub(super) fn line(
        &mut self,
        root: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        text: &str,
    ) -> bool {
        let index = builder.indexes.get(TEXT).copied();
        let fits = match index.and_then(|index| root.fields.get(index)) {
            Some(column) => column.kind == Kind::Text,
            None => {
                *self.leaves < LEAVES_MAX
                    && self.pins.iter().all(|pin| pin.path != [TEXT] || pin.kind() == Kind::Text)
            }
        };
        if fits {
            self.field(
                root,
                builder,
                index,
                cell_index,
                &Path { step: TEXT, parent_path: None },
                Json::Text(text.into()),
            );
        }
        fits
    }

    /// Splits each entry of an object into its column of the struct `node`.
    pub(super) fn object<'a>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        parent_path: Option<&Path<'_>>,
        entries: Vec<(Cow<'a, str>, Json<'a>)>,
    ) -> Remainder<'a> {
        let mut remainder = Remainder::default();
        let mut expected_index = 0;
        let mut entries = entries.into_iter();
        while let Some((key, value)) = entries.next() {
            // Most records have their keys in the same order as the first record.
            let is_expected = node.fields.get(expected_index).is_some_and(|field| field.key == key);
            let index = if is_expected { Some(expected_index) } else { builder.indexes.get(&*key).copied() };
            expected_index = index.map_or(expected_index, |index| index + 1);
            self.awaited_name = None;
            if index.is_none()
                && self.rule_6_from.is_some()
                && !is_empty_value(&value)
                && !looks_like_data(&key)
            {
                let name = plain_name(&key);
                let later = entries.as_slice().iter().take(LEAVES_MAX);
                let is_awaited =
                    name != key && later.map(|(later_key, _)| later_key).any(|later_key| *later_key == name);
                self.awaited_name = is_awaited.then_some(name);
            }
            let child_remainder =
                self.field(node, builder, index, cell_index, &Path { step: &key, parent_path }, value);
            remainder.add(child_remainder, || key.clone());
        }
        remainder
    }

    /// Stores a list's length in its cell, and splits each item into the item column.
    fn list<'a>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        parent_path: &Path<'_>,
        items: Vec<Json<'a>>,
    ) -> Remainder<'a> {
        let mut remainder = Remainder::default();
        let path = Path { step: ITEMS, parent_path: Some(parent_path) };
        let start = builder.items;
        builder.put(cell_index, Cell::Integer(items.len() as i128));
        builder.items += items.len();
        *self.items += items.len();

        for (item_index, item) in items.into_iter().enumerate() {
            let index = (!node.fields.is_empty()).then_some(0);
            let child_remainder = self.field(node, builder, index, start + item_index, &path, item);
            remainder.add(child_remainder, || item_index.to_string().into());
        }

        // In a list of structs, every item needs a cell in all columns, even if it is not an object.
        if node.fields.first().is_some_and(|element| element.kind == Kind::Struct) {
            *self.objects += builder.items - start;
        }
        remainder
    }

    /// Splits a field of a struct or an item of a list. `index` is that of its column, if the column exists.
    #[inline]
    pub(super) fn field<'a>(
        &mut self,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        index: Option<usize>,
        cell_index: usize,
        path: &Path<'_>,
        value: Json<'a>,
    ) -> Remainder<'a> {
        let index = match index {
            None if is_empty_value(&value) => match self.column_for_empty(node, builder, path, &value) {
                None => return Remainder { rest: None, exact: Some(value) },
                declared => declared,
            },
            None => self.new_column(node, builder, path, &value),
            existing => existing,
        };

        if let Some((field, field_builder)) =
            index.and_then(|index| node.fields.get_mut(index).zip(builder.fields.get_mut(index)))
        {
            return self.split(field, field_builder, cell_index, path, value);
        }
        if looks_like_data(path.step) {
            node.tally.refused.add(self.record);
        } else {
            node.tally.crowded.add(self.record);
        }
        Remainder { rest: Some(value), exact: None }
    }

    /// Creates the column for an empty value, if a guess declares its type.
    #[cold]
    fn column_for_empty(
        &mut self,
        parent: &mut Node,
        builder: &mut ColumnBuilder,
        path: &Path<'_>,
        value: &Json<'_>,
    ) -> Option<usize> {
        if *value == Json::Null {
            return None;
        }
        let inner_steps =
            self.pins.iter().filter(|pin| pin.is_guess() && !pin.is_untyped()).find_map(|pin| {
                let (prefix, inner_steps) = pin.path.split_at_checked(path.steps().count())?;
                let declares_value = match inner_steps.first() {
                    Some(step) if step == ITEMS => matches!(value, Json::List(_)),
                    Some(_) => matches!(value, Json::Map(_)),
                    None => pin.kind() == Kind::Json,
                };
                let is_reachable = !inner_steps.iter().rev().skip(1).any(|step| looks_like_data(step));
                let is_dropped = || self.pins.iter().any(|other| other.drops(pin));
                (declares_value && is_reachable && path.is(prefix) && !is_dropped()).then_some(inner_steps)
            })?;
        self.columns_down_to(parent, builder, path, inner_steps)
    }

    /// Creates the column at `path`, and its descendants along `inner_steps`. Returns the column's index.
    fn columns_down_to(
        &mut self,
        parent: &mut Node,
        builder: &mut ColumnBuilder,
        path: &Path<'_>,
        inner_steps: &[String],
    ) -> Option<usize> {
        let empty = match inner_steps.first() {
            Some(step) if step == ITEMS => Json::List(Vec::new()),
            Some(_) => Json::Map(Vec::new()),
            None => Json::Null,
        };
        let index = self.new_column(parent, builder, path, &empty)?;
        if let Some((step, rest)) = inner_steps.split_first()
            && let Some((node, builder)) = parent.fields.get_mut(index).zip(builder.fields.get_mut(index))
            && node.kind.is_nested()
            && node.fields.is_empty()
        {
            self.columns_down_to(node, builder, &Path { step, parent_path: Some(path) }, rest);
        }
        Some(index)
    }

    /// Creates the column for a key's first value, and returns its index, or `None` if the key gets no column. A key
    /// that is rejected once is always rejected, so no column lacks some of its values.
    #[cold]
    pub(super) fn new_column(
        &mut self,
        parent: &mut Node,
        builder: &mut ColumnBuilder,
        path: &Path<'_>,
        value: &Json<'_>,
    ) -> Option<usize> {
        // A key that looks like data, or that exceeds a column limit, gets a column only if it is pinned.
        let depth = path.steps().count();
        let is_in_struct = parent.kind == Kind::Struct;
        let is_at_top = depth == 1;
        let is_shallow = depth == 2 && is_in_struct && self.has_rule_2;
        let pin = self.pins.iter().find(|pin| path.is(&pin.path) && !pin.is_dropped());
        let fields_max = if self.has_rule_2 { FIELDS_MAX } else { FIELDS_MAX_OF_RULE_1 };
        let is_full = if is_at_top {
            *self.leaves >= LEAVES_MAX
        } else {
            let leaves_max = if is_shallow { SHALLOW_LEAVES_MAX } else { NESTED_LEAVES_MAX };
            // Parquet does not allow empty structs, so the first field is always accepted.
            (parent.is_closed || *self.leaves >= leaves_max || parent.fields.len() >= fields_max)
                && !parent.fields.is_empty()
        };
        if is_in_struct && pin.is_none() && (is_full || looks_like_data(path.step)) {
            return None;
        }

        // Choose the type: the pinned one, or else the inferred one with some exceptions.
        let pin = pin.filter(|pin| !pin.is_untyped());
        let key = path.steps().find(|step| *step != ITEMS).unwrap_or_default();
        let has_too_many_objects =
            matches!(value, Json::List(items) if objects_in(items) > self.objects_left);
        let is_table_crowded = *self.leaves >= NESTED_LEAVES_MAX && (is_at_top || is_shallow);
        let may_be_struct =
            self.has_rule_2 && matches!(value, Json::Map(_)) && depth < DEPTH_MAX && !is_table_crowded;
        let key_towards_pin = self.step_to_pin(path).filter(|_| may_be_struct && pin.is_none());
        // A rebuilt record has `20` for `20.0`, which must not turn a double column into a long.
        let was_double =
            self.earlier.and_then(|root| path.find_in(root)).is_some_and(Node::is_inferred_double);
        let inferred = match infer_kind(key, depth, fields_max, value) {
            (Kind::Long | Kind::Decimal(..), _) if was_double => (Kind::Double, false),
            inferred => inferred,
        };
        let (kind, has_twin) = match (pin, inferred) {
            (Some(pin), _) => (pin.kind(), pin.is_guess() && pin.kind() == Kind::Long && !is_id_key(key)),
            (None, _) if self.has_rule_2 && is_at_top && key == TEXT => (Kind::Text, false),
            (None, _) if key_towards_pin.is_some() => (Kind::Struct, false),
            (None, (Kind::Struct, _)) if self.has_rule_2 && is_labels_key(path.step) => (Kind::Json, false),
            (None, (kind, _)) if kind.is_nested() && (has_too_many_objects || is_table_crowded) => {
                (Kind::Json, false)
            }
            (None, chosen) => chosen,
        };

        // Field ids come in pairs, because the odd one is reserved for the twin.
        *self.last_id += 2;
        *self.changes += 1;
        *self.leaves += usize::from(!kind.is_nested());
        let unreserved_names = self.unreserved_names.into_iter().flatten().filter(|_| is_at_top);
        let awaited_name = self.awaited_name.take();
        let taken_names = parent
            .fields
            .iter()
            .map(|field| field.name.as_str())
            .chain(awaited_name.as_deref())
            .chain(unreserved_names.map(|name| name as &str));
        let name = if parent.kind == Kind::List {
            "element".to_owned()
        } else {
            new_name(path.step, taken_names, is_at_top, self.has_rule_2)
        };
        builder.indexes.insert(path.step.to_owned(), parent.fields.len());
        builder.fields.push(ColumnBuilder { key: QuotedKey::new(path.step), ..ColumnBuilder::default() });

        let mut node = Node {
            has_twin,
            format: pin.and_then(Pin::time_format).cloned(),
            zone: pin.and_then(Pin::time_zone),
            unit: pin.and_then(Pin::time_unit),
            decimal_mark: pin.and_then(Pin::decimal_mark),
            is_pinned: pin.is_some(),
            is_guessed: pin.is_some_and(Pin::is_guess),
            ..Node::new(*self.last_id, path.step, name, kind, self.record)
        };
        if self.has_rule_2 && !is_empty_value(value) {
            node.set_inferred_double(inferred.0 == Kind::Double);
        }
        let is_suffixed = node.name != node.key;
        parent.fields.push(node);
        if is_suffixed {
            parent.rename_shadowing();
        }

        // Parquet does not allow empty structs, and this value might create no field: all its keys may look like
        // data, or a string may not match its parser. So create one field now.
        let first_field = match pin {
            Some(_) => Some((TEXT, Json::Text("".into()))),
            None => key_towards_pin
                .map(|step| (step, self.first_value(&Path { step, parent_path: Some(path) }, value))),
        };
        if let Some((step, value)) = first_field.filter(|_| kind == Kind::Struct)
            && let Some((node, builder)) = parent.fields.last_mut().zip(builder.fields.last_mut())
        {
            self.new_column(node, builder, &Path { step, parent_path: Some(path) }, &value);
        }
        Some(parent.fields.len() - 1)
    }

    /// Returns the first value for a column that is created together with its `parent` object, because it leads to a
    /// pin. The value is always an object, unless the column itself is pinned.
    fn first_value<'a>(&self, path: &Path<'_>, parent: &Json<'a>) -> Json<'a> {
        let is_pinned = self.pins.iter().any(|pin| path.is(&pin.path) && !pin.is_dropped());
        if let Json::Map(entries) = parent
            && let Some((_, value)) = entries.iter().find(|(key, _)| key == path.step)
            && (is_pinned || matches!(value, Json::Map(_)))
        {
            return value.clone();
        }
        Json::Map(Vec::new())
    }

    /// Returns the next key on the way to a pinned column within an object, which then has to be a struct.
    fn step_to_pin(&self, path: &Path<'_>) -> Option<&'s str> {
        self.pins.iter().find_map(|pin| {
            let (prefix, inner_steps) = pin.path.split_at_checked(path.steps().count())?;
            let is_reachable = !inner_steps.iter().any(|step| step == ITEMS)
                && !inner_steps.iter().rev().skip(1).any(|step| looks_like_data(step));
            inner_steps
                .first()
                .filter(|_| {
                    is_reachable && path.is(prefix) && !self.pins.iter().any(|other| other.drops(pin))
                })
                .map(String::as_str)
        })
    }
}

impl Node {
    /// Returns whether a producer has declared this column, or one within it.
    pub(in crate::inference) fn is_declared(&self) -> bool {
        self.is_guessed || self.fields.iter().any(Node::is_declared)
    }
}

/// Returns the length of a list that contains an object, or else 0. Each item of such a list needs cells in many
/// columns.
fn objects_in(items: &[Json<'_>]) -> usize {
    if items.iter().any(|item| matches!(item, Json::Map(_))) { items.len() } else { 0 }
}

impl Path<'_> {
    /// Returns whether this path consists of `steps`, which begin at the root.
    pub(super) fn is(&self, steps: &[String]) -> bool {
        steps.iter().rev().map(String::as_str).eq(self.steps())
    }

    /// Returns whether a pin drops exactly this path.
    pub(super) fn is_dropped_by(&self, pin: &Pin) -> bool {
        // This runs for each line, so the expensive comparison comes last.
        pin.is_dropped()
            && pin.path.last().is_some_and(|last| self.step.ends_with(last.as_str()))
            && (self.is(&pin.path) || pin.spellings().iter().any(|keys| self.is(keys)))
    }

    fn find_in<'n>(&self, root: &'n Node) -> Option<&'n Node> {
        let parent = match self.parent_path {
            Some(parent_path) => parent_path.find_in(root)?,
            None => root,
        };
        parent.fields.iter().find(|field| field.key == self.step)
    }

    /// Returns the steps in reverse order, from the last one up to the root.
    fn steps(&self) -> impl Iterator<Item = &str> {
        std::iter::successors(Some(self), |path| path.parent_path).map(|path| path.step)
    }
}

impl<'a> Remainder<'a> {
    /// Adds the remainder of one field or item under its key.
    #[inline]
    pub(super) fn add(&mut self, child_remainder: Remainder<'a>, key: impl Fn() -> Cow<'a, str>) {
        if child_remainder.rest.is_none() && child_remainder.exact.is_none() {
            return;
        }
        for (parent_part, part) in
            [(&mut self.rest, child_remainder.rest), (&mut self.exact, child_remainder.exact)]
        {
            if let Some(part) = part
                && let Json::Map(entries) = parent_part.get_or_insert(Json::Map(Vec::new()))
            {
                entries.push((key(), part));
            }
        }
    }
}
