//! `RowBuilder`: converts each record to exactly one Arrow row, and evolves the schema as it goes.
//!
//! A record first tries the [`fast_path`], and falls back to the [`general_path`].
//!
//! A *cell* is the value of one column in one row. Three system columns keep what the cells lose: `_rest` has the
//! values that fit no column, `_exact` the originals of converted values, and `_raw` the bytes of a record that
//! cannot be rebuilt otherwise. The *rule* is the version of the inference algorithm.

mod compact;
mod fast_path;
mod general_path;
mod parsed_fields;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use arrow_array::{ArrayRef, RecordBatch, make_array};
use arrow_schema::{ArrowError, DataType, Field};
use rtrans::{RecordRef, TypeNo};

use crate::inference::arrays::converted;
use crate::inference::document::{parse, text_of};
use crate::inference::drops::Drops;
use crate::inference::envelopes;
use crate::inference::lines::{as_text, is_framed, is_meant_as_json, may_be_line, repaired};
use crate::inference::pins::Pin;
use crate::inference::record_limits::{CELLS_MAX, FEW_VALUES_BYTES, VALUES_MAX, unparse_long_lists};
use crate::inference::rows::fast_path::{FastPath, QuotedKey};
use crate::inference::rows::general_path::{RecordSplitter, Remainder};
use crate::inference::schema::View;
use crate::inference::time::LastDay;
use crate::inference::tree::{LEAVES_MAX, Node, Shape};
use crate::values::cells::Cells;
use crate::values::envelope::{Envelope, Stamp};
use crate::values::json::{Json, Limits};
use crate::values::value::Cell;

/// A batch is full when it reaches this many rows, bytes of records, or cells.
const BATCH_ROWS: usize = 8 << 10;
const BATCH_BYTES: usize = 4 << 20;
const BATCH_CELLS: usize = 1 << 20;

/// A batch is also full at this many list items. An item may be two bytes in its record, but needs sixty in memory.
const BATCH_ITEMS: usize = 1 << 17;

/// The maximum number of objects in one record's lists that get cells. Each needs memory in every column of its list,
/// even if it is empty.
const OBJECTS_MAX: usize = 1 << 16;

/// The estimated memory of a cell with its twin, of a parsed JSON value, and of a column's metadata.
const CELL_BYTES: usize = 36;
const VALUE_BYTES: usize = 64;
const COLUMN_BYTES: usize = 4 << 10;

/// Builds batches of rows from records. Holds the current batch, and the schema as of its last row.
#[derive(Debug)]
pub(crate) struct RowBuilder {
    shape: Shape,
    /// During a rewrite, the schema of the rows from which the records were rebuilt.
    source_shape: Option<Arc<Shape>>,
    drops: Drops,
    /// Whether a pin parses `_text`.
    parses_lines: bool,
    /// The number of leaf columns.
    leaves: usize,
    root: ColumnBuilder,
    /// The system columns that every table has, in the order of [`Shape::system_fields`].
    system: [Cells; 5],
    /// `_type`.
    types: Cells,
    /// `_key`, `_headers`, `_sent_at` and `_tombstone`.
    envelope_cells: [Cells; 4],
    /// `_partition` and `_offset`.
    partition_cells: [Cells; 2],
    /// `_schema_id`, `_key_json` and `_encoded`.
    schema_ids: Cells,
    key_json: Cells,
    encoded: Cells,
    /// The number of rows in the batch, and the size of their records.
    len: usize,
    bytes: usize,
    /// How many items the lists of these rows have, and how many of them are objects.
    items: usize,
    objects: usize,
    fast_path: FastPath,
    /// The last record's append time, and the same in microseconds. The records of one append share it.
    appended_at: Option<SystemTime>,
    appended_micros: Option<i64>,
}

/// Buffers the cells of one column. Nulls are added lazily, before the next non-null cell, so a missing key costs
/// nothing.
#[derive(Debug, Default)]
struct ColumnBuilder {
    cells: Cells,
    /// For a list column, the total number of items in the batch.
    items: usize,
    /// One builder for each child column, and their indexes by key.
    fields: Vec<ColumnBuilder>,
    indexes: HashMap<String, usize>,
    /// The column's JSON key, and the serial number of the last object in which the fast path found it.
    key: QuotedKey,
    serial: u64,
    /// For a timestamp column, the fast path's cache of the last date.
    day: LastDay,
    /// For a JSON column, the last object or array that the fast path stored, and whether it is non-empty.
    last_json: String,
    last_json_has_value: bool,
}

impl RowBuilder {
    pub(crate) fn new(shape: Shape) -> RowBuilder {
        let leaves = shape.root.leaves() + shape.dry_run.as_ref().map_or(0, |dry_run| dry_run.other_leaves);
        let root = ColumnBuilder::of(&shape.root);

        RowBuilder {
            source_shape: None,
            drops: Drops::of(&shape),
            parses_lines: shape.pins.iter().any(Pin::parses_lines),
            shape,
            leaves,
            root,
            system: Default::default(),
            types: Cells::default(),
            envelope_cells: Default::default(),
            partition_cells: Default::default(),
            schema_ids: Cells::default(),
            key_json: Cells::default(),
            encoded: Cells::default(),
            len: 0,
            bytes: 0,
            items: 0,
            objects: 0,
            fast_path: FastPath::default(),
            appended_at: None,
            appended_micros: None,
        }
    }

    /// Declares that the next records are rebuilt from rows of the schema `source_shape`.
    pub(crate) fn rewrite_from(&mut self, source_shape: &Arc<Shape>) {
        if !self.shape.follows_rule_1() {
            self.shape.root.inherit_doubles(&source_shape.root);
        }
        self.source_shape = Some(Arc::clone(source_shape));
    }

    pub(super) fn shape(&self) -> &Shape {
        &self.shape
    }

    pub(crate) fn into_shape(self) -> Shape {
        self.shape
    }

    /// Discards the rows, and keeps the schema.
    pub(super) fn discard(&mut self) {
        *self = RowBuilder::new(std::mem::replace(&mut self.shape, Shape::empty()));
    }

    pub(crate) fn add(&mut self, record: RecordRef<'_>) {
        self.add_with_path(record, true);
    }

    /// Adds a record, and returns whether it took the fast path.
    pub(super) fn add_with_path(&mut self, record: RecordRef<'_>, may_use_fast_path: bool) -> bool {
        let envelope = Envelope::read(record.type_no, record.bytes);
        let value = envelope.as_ref().map_or(Some(record.bytes), Envelope::value_for_table);
        let stripped = value.and_then(|value| self.drops.apply(record.id.get(), value, envelope.is_some()));
        let value = stripped.as_deref().or(value);

        if self.appended_at != record.appended_at {
            let since_epoch = record.appended_at.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            self.appended_at = record.appended_at;
            self.appended_micros =
                since_epoch.and_then(|since_epoch| since_epoch.as_micros().try_into().ok());
        }

        self.add_optional_cells(record.type_no, envelope.as_ref());
        if let Some(envelope) = &envelope {
            if let Some(stamp) = envelope.stamp {
                self.add_stamp(stamp, record.id.get());
            }
            self.add_decoded_cells(envelope, record.id.get(), stripped.is_some());
        }

        let framed = value
            .filter(|_| envelope.is_some() && self.shape.rule_for(record.id.get()) >= 2)
            .and_then(envelopes::unframed);
        let json = framed.map_or(value, |(_, json)| Some(json));
        // `_schema_id` must exist before this record's keys get their column names, which must not collide with it.
        if let Some((schema_id, _)) = framed {
            // The first such record adds the column, which is a new schema version.
            self.shape.changes += u32::from(!std::mem::replace(&mut self.shape.has_schema_ids, true));
            self.schema_ids.put_number(self.len, schema_id.into());
        }

        let may_use_fast_path = may_use_fast_path
            && !(envelope.is_some() && json.is_some_and(begins_with_space))
            && !(self.parses_lines && json.is_some_and(may_wrap_line));
        let small_json = json.filter(|value| may_use_fast_path && value.len() <= FEW_VALUES_BYTES);
        // A record that might exceed a per-record limit takes the general path.
        self.fast_path.objects_max = OBJECTS_MAX.min((CELLS_MAX - FEW_VALUES_BYTES) / self.leaves.max(1));
        self.fast_path.has_rule_2 = self.shape.rule_for(record.id.get()) >= 2;
        let is_fast = small_json
            .is_some_and(|value| self.fast_path.add(&mut self.shape.root, &mut self.root, self.len, value));
        if !is_fast {
            self.add_general(record.id.get(), value, json, envelope.is_some());
        }

        let [ids, times, _, exact, _] = &mut self.system;
        if is_fast {
            self.items += self.fast_path.items;
            self.objects += self.fast_path.objects;
            if let Some(text) = self.fast_path.exact() {
                exact.put_text(self.len, &text);
            }
        }

        ids.put_number(self.len, record.id.get().into());
        if let Some(micros) = self.appended_micros {
            times.put_number(self.len, micros.into());
        }
        self.len += 1;
        self.bytes += record.bytes.len();
        is_fast
    }

    fn add_stamp(&mut self, stamp: Stamp, id: u64) {
        self.shape.note_stamp(stamp);
        let [partitions, offsets] = &mut self.partition_cells;
        partitions.put_number(self.len, stamp.partition.into());
        offsets.put_number(self.len, stamp.offset(id).cast_signed().into());
    }

    /// Fills `_key_json` and `_encoded`. The original bytes are left out if they contain the value of a dropped column.
    fn add_decoded_cells(&mut self, envelope: &Envelope<'_>, id: u64, has_dropped_value: bool) {
        if envelope.decoded_key.is_none() && envelope.decoded_value.is_none() {
            return;
        }
        let shape = &mut self.shape;
        if let Some(json) = envelope.decoded_key {
            shape.changes += u32::from(!std::mem::replace(&mut shape.has_decoded_keys, true));
            self.key_json.put_text(self.len, &String::from_utf8_lossy(json));
        }
        if let Some(sent) = envelope.decoded_value.and(envelope.value) {
            if envelope.keeps_sent_value && !has_dropped_value {
                shape.changes += u32::from(!std::mem::replace(&mut shape.has_encoded_values, true));
                self.encoded.pad_to(self.len);
                self.encoded.push(Cell::Bytes(Cow::Borrowed(sent)));
            } else {
                shape.last_decoded = shape.last_decoded.max(id);
            }
        }
    }

    /// Adds any record's value by the general path. `json` is the value without its Schema Registry framing.
    fn add_general(&mut self, id: u64, value: Option<&[u8]>, json: Option<&[u8]>, has_envelope: bool) {
        let has_rule_2 = self.shape.rule_for(id) >= 2;
        let limits = if has_rule_2 { VALUES_MAX } else { Limits::NONE };
        let parsed = json.and_then(|json| parse(json, limits));
        let repaired_json = json.filter(|_| has_rule_2 && parsed.is_none()).and_then(repaired);
        // A repaired record differs from the original, so it always needs `_raw`.
        let mut parsed = parsed.or_else(|| Some((parse(repaired_json.as_ref()?, limits)?.0, true)));
        if let Some((record, _)) = parsed.as_mut().filter(|_| has_rule_2) {
            unparse_long_lists(&self.shape.root, record);
        }

        let unreserved_names = self.shape.unreserved_names();
        let rule_6_from = (self.shape.rule_for(id) >= 6).then_some(self.shape.rule_6_from);
        let Shape { changes, last_id, pins, unread, repaired, framed, dry_run, root, .. } = &mut self.shape;
        let leaves = &mut self.leaves;
        let items = &mut self.items;
        let objects = &mut self.objects;
        let mut splitter = RecordSplitter {
            record: id,
            earlier: self.source_shape.as_ref().map(|shape| &shape.root),
            appended_micros: self.appended_micros,
            has_rule_2,
            rule_6_from,
            awaited_name: None,
            pins,
            unreserved_names,
            last_id,
            changes,
            leaves,
            rounded: dry_run.as_mut().map(|dry_run| &mut dry_run.rounded),
            objects_left: OBJECTS_MAX,
            items,
            objects,
        };

        let line = || value.filter(|_| has_rule_2).and_then(as_text);
        let mut is_repaired = parsed.is_some() && repaired_json.is_some();
        let is_line = |value: &&[u8]| may_be_line(value, parsed.as_ref().map(|(json, _)| json), has_envelope);
        let line_remainder = value
            .filter(is_line)
            .and_then(|line| splitter.line_of_fields(root, &mut self.root, self.len, line));

        let wrapped_line = match &mut parsed {
            Some((Json::Map(entries), _)) if has_rule_2 && !has_envelope => {
                splitter.wrapped_line(root, &mut self.root, self.len, entries)
            }
            _ => None,
        };

        // `needs_raw` says that the record cannot be rebuilt from its cells, so `_raw` must keep its bytes.
        let (remainder, needs_raw) = match parsed {
            // A line that a pin has parsed into fields.
            _ if let Some(remainder) = line_remainder => {
                is_repaired = value.is_some_and(|line| simdutf8::basic::from_utf8(line).is_err());
                (remainder, true)
            }
            Some((_, needs_raw)) if let Some((line, remainder)) = wrapped_line => {
                if !needs_raw {
                    return self.add_wrapped_line(remainder, &line);
                }
                (remainder, true)
            }
            Some((Json::Map(entries), needs_raw)) => {
                let may_be_binary = has_envelope && json.is_some_and(begins_with_space);
                (splitter.object(root, &mut self.root, self.len, None, entries), needs_raw || may_be_binary)
            }
            Some((non_object, needs_raw)) => {
                // A line such as `404` is JSON only by chance.
                let line =
                    if matches!(non_object, Json::List(_) | Json::Unparsed(_)) { None } else { line() };
                if !line.is_some_and(|line| splitter.line(root, &mut self.root, self.len, &line)) {
                    root.tally.misfits.add(id);
                }
                // A Kafka value may be binary, so it must be rebuilt byte for byte.
                let needs_raw = needs_raw || (has_envelope && value != Some(text_of(&non_object).as_bytes()));
                (Remainder { rest: Some(non_object), exact: None }, needs_raw)
            }

            // A tombstone.
            None if value.is_none() => (Remainder::default(), false),
            // Binary data with Schema Registry framing, which was not decoded.
            None if has_envelope && value.is_some_and(is_framed) => {
                framed.add(id);
                (Remainder::default(), true)
            }
            // A line of text, or binary data.
            None => {
                let line = line().filter(|line| splitter.line(root, &mut self.root, self.len, line));
                is_repaired = matches!(line, Some(Cow::Owned(_)));
                if line.is_none_or(|line| is_meant_as_json(&line)) {
                    unread.add(id);
                }
                (Remainder::default(), true)
            }
        };

        if is_repaired {
            repaired.add(id);
        }
        self.add_remainder(remainder, value.filter(|_| needs_raw));
    }

    /// Keeps a parsed line in `_raw`, as if it were a whole record. `remainder` has the rest of its object.
    fn add_wrapped_line(&mut self, remainder: Remainder<'_>, line: &str) {
        self.shape.has_wrapped_lines = true;
        self.add_remainder(remainder, Some(line.as_bytes()));
    }

    /// Fills `_rest`, `_exact` and `_raw`.
    fn add_remainder(&mut self, remainder: Remainder<'_>, raw: Option<&[u8]>) {
        // These are the last three of `self.system`.
        let text = |part: Json<'_>| Cell::Text(text_of(&part).into());
        let raw = raw.map(|value| Cell::Bytes(Cow::Borrowed(value)));
        for (column, cell) in
            self.system.iter_mut().skip(2).zip([remainder.rest.map(text), remainder.exact.map(text), raw])
        {
            if let Some(cell) = cell {
                column.pad_to(self.len);
                column.push(cell);
            }
        }
    }

    /// Fills the system columns that a table only gets with the first record that needs them.
    fn add_optional_cells(&mut self, type_no: TypeNo, envelope: Option<&Envelope<'_>>) {
        let put = |column: &mut Cells, cell: Cell<'_>| {
            column.pad_to(self.len);
            column.push(cell);
        };
        let has_columns = if let Some(envelope) = envelope {
            for (column, cell) in self.envelope_cells.iter_mut().zip(envelopes::cells(envelope)) {
                if let Some(cell) = cell {
                    put(column, cell);
                }
            }
            &mut self.shape.has_envelopes
        } else if type_no.0 != 0 {
            put(&mut self.types, Cell::Integer(type_no.0.into()));
            &mut self.shape.has_types
        } else {
            return;
        };
        self.shape.changes += u32::from(!std::mem::replace(has_columns, true));
    }

    /// Returns whether the batch is full. This depends only on the records, so batch boundaries are deterministic.
    pub(crate) fn is_full(&self) -> bool {
        self.len >= BATCH_ROWS
            || self.bytes >= BATCH_BYTES
            || self.items >= BATCH_ITEMS
            || (self.len + self.objects) * self.leaves >= BATCH_CELLS
    }

    /// Returns whether the batch must end before this record. Each column that the record creates adds a null to
    /// every earlier row, which could exceed the limit on cells.
    pub(crate) fn is_full_for(&self, record: &[u8]) -> bool {
        let is_too_many = |keys: usize| (self.len + self.items) * keys.min(LEAVES_MAX) > BATCH_CELLS;
        // Two upper bounds on the number of keys, the cheap one first: an entry has at least five bytes, and a colon.
        is_too_many(record.len() / 5) && is_too_many(memchr::memchr_iter(b':', record).count())
    }

    /// Estimates the batch's peak memory, including its conversion to Arrow arrays.
    pub(crate) fn memory_bytes(&self) -> usize {
        ((self.len + self.objects) * self.leaves + self.items) * CELL_BYTES
            + 3 * self.bytes
            + self.leaves * COLUMN_BYTES
    }

    /// Estimates the memory that a large record needs while it is added, and while its row is written.
    pub(crate) fn memory_bytes_for(record: &[u8]) -> usize {
        let values = memchr::memchr3_iter(b',', b'[', b'{', record).take(CELLS_MAX).count();
        let cells = if record.contains(&b'[') { (values * LEAVES_MAX).min(CELLS_MAX) } else { 0 };
        6 * record.len() + values * VALUE_BYTES + cells * CELL_BYTES
    }

    /// Finishes the batch, and returns it with the file schema.
    pub(crate) fn take(&mut self) -> Result<RecordBatch, ArrowError> {
        let mut columns = Vec::new();
        let types = self.shape.has_types.then_some(&mut self.types);
        let envelope_cells = self.shape.has_envelopes.then_some(&mut self.envelope_cells);
        let partition_cells = self.shape.partitions.is_some().then_some(&mut self.partition_cells);
        let system = self.system.iter_mut().chain(types).chain(envelope_cells.into_iter().flatten());
        let system = system
            .chain(partition_cells.into_iter().flatten())
            .chain(self.shape.has_schema_ids.then_some(&mut self.schema_ids))
            .chain(self.shape.has_decoded_keys.then_some(&mut self.key_json))
            .chain(self.shape.has_encoded_values.then_some(&mut self.encoded));
        for (field, cells) in self.shape.system_fields().iter().zip(system) {
            columns.push(make_array(cells.take_padded(field.data_type(), self.len)?));
        }

        let root = &self.shape.root;
        columns.extend(self.root.take_fields(root, &root.child_fields(View::File), self.len)?);

        self.len = 0;
        self.bytes = 0;
        self.items = 0;
        self.objects = 0;
        RecordBatch::try_new(self.shape.file_schema(), columns)
    }
}

/// The fast path knows no escapes in keys, so it could find `_text` only in this spelling.
fn may_wrap_line(json: &[u8]) -> bool {
    memchr::memmem::find(json, b"\"_text\"").is_some()
}

/// Returns whether a JSON text may be a binary message by chance. A Protobuf message whose first field holds a JSON
/// object begins with a line feed, and its length may be another whitespace character.
fn begins_with_space(json: &[u8]) -> bool {
    json.first().is_some_and(u8::is_ascii_whitespace)
}

impl ColumnBuilder {
    fn of(node: &Node) -> ColumnBuilder {
        let indexes = node.fields.iter().enumerate().map(|(index, field)| (field.key.clone(), index));
        ColumnBuilder {
            fields: node.fields.iter().map(ColumnBuilder::of).collect(),
            indexes: indexes.collect(),
            key: QuotedKey::new(&node.key),
            ..ColumnBuilder::default()
        }
    }

    #[inline]
    fn put(&mut self, cell_index: usize, cell: Cell<'_>) {
        self.cells.pad_to(cell_index);
        self.cells.push(cell);
    }

    /// Finishes the child columns of a struct or a list. `arrow_fields` has the node's children, and then their twins.
    fn take_fields(
        &mut self,
        node: &Node,
        arrow_fields: &[Field],
        len: usize,
    ) -> Result<Vec<ArrayRef>, ArrowError> {
        let mut columns = Vec::new();
        for ((builder, node), field) in self.fields.iter_mut().zip(&node.fields).zip(arrow_fields) {
            columns.push(builder.take(node, field.data_type(), len)?);
        }
        let longs = node.fields.iter().zip(&columns).filter(|(field, _)| field.items().has_twin);
        let twins = longs.zip(arrow_fields.iter().skip(columns.len()));
        let twins = twins.map(|((_, longs), twin)| converted(longs, twin.data_type()));
        let twins = twins.collect::<Result<Vec<_>, _>>()?;
        Ok([columns, twins].concat())
    }

    /// Finishes this column as an array of `len` values.
    fn take(&mut self, node: &Node, data_type: &DataType, len: usize) -> Result<ArrayRef, ArrowError> {
        let (fields, inner_len): (Vec<Field>, _) = match data_type {
            DataType::Struct(fields) => (fields.iter().map(|field| Field::clone(field)).collect(), len),
            DataType::List(items) => (vec![Field::clone(items)], std::mem::take(&mut self.items)),
            _ => return self.cells.take_padded(data_type, len).map(make_array),
        };
        self.cells.pad_to(len);
        let content =
            self.take_fields(node, &fields, inner_len)?.iter().map(|column| column.to_data()).collect();
        self.cells.take_nested(data_type, content).map(make_array)
    }
}
