//! The fast path from a record to its row. It scans the JSON text once and builds no tree, but handles only records
//! whose values fit their columns exactly and do not change the schema. For any other record it rolls back its cells.
//!
//! The fast and the general path must produce the same row, because a chunk's bytes depend only on its records.
//!
//! - A *cell* is one value of a column. `cell_index` is its row number, or its item number within a list column.
//! - The `start` and `end` of a value are byte offsets in the record's text.
//! - An *empty* value is null, `[]`, `{}`, or consists only of those.
//! - The system column `_exact` keeps, as JSON, what the cells alone cannot give back.
//! - A reading function returns `None` if the record needs the general path.

use std::borrow::Cow;

use crate::inference::kind::Kind;
use crate::inference::rows::ColumnBuilder;
use crate::inference::rows::compact::CompactScanner;
use crate::inference::tree::Node;
use crate::values::json::{Json, find_special};
use crate::values::value::Cell;

/// A number with this many digits is exact as a double, and so is the power of ten by which it is divided.
const DIGITS_MAX: usize = 15;
const POWERS: [f64; DIGITS_MAX + 1] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];

/// The maximum number of null-valued keys without a column in one record. The check for duplicates is quadratic.
const NULL_KEYS_MAX: usize = 32;

/// The longest value that a JSON column caches, to compare it with the next one.
const CACHED_BYTES_MAX: usize = 2 << 10;

/// The maximum backoff: how many records skip the fast path after repeated failures.
const SKIPS_MAX: u32 = 64;

/// A key in JSON syntax, with its quotes, prepared for fast comparison.
#[derive(Debug, Default)]
pub(super) struct QuotedKey {
    text: String,
    /// The first 16 bytes of `text`, and a mask of those that exist.
    head: u128,
    mask: u128,
}

/// The state of the fast path, which is reused between records.
#[derive(Debug, Default)]
pub(super) struct FastPath {
    /// The current record's `_exact`, without the outer braces. It has the nulls, the empty lists and the nanoseconds.
    exact: String,
    /// Increases with each object. A column stores the last serial number that it saw, to detect duplicate keys.
    serial: u64,
    /// The current record's keys that have no column.
    null_keys: Vec<NullKey>,
    /// How many items the current record's lists have, and how many of them are objects.
    pub(super) items: usize,
    pub(super) objects: usize,
    /// A record with more objects in its lists takes the general path.
    pub(super) objects_max: usize,
    /// Whether the record follows version 2 or later of the inference algorithm.
    pub(super) has_rule_2: bool,
    compact: CompactScanner,
    /// How many more records skip the fast path.
    skips_left: u32,
    /// How many records will skip it after the next failure. This backoff grows with failures, and shrinks with
    /// successes.
    next_skips: u32,
}

/// A key whose value is null, and that has no column.
#[derive(Clone, Copy, Debug)]
struct NullKey {
    /// The serial number of its object.
    serial: u64,
    /// Its byte range in the record, including the quotes.
    start: usize,
    end: usize,
}

/// The result of [`short_number`].
struct ShortNumber {
    /// The index after the number's last digit.
    end: usize,
    /// All digits as one integer, without the sign and the decimal point.
    is_negative: bool,
    digits: u64,
    /// How many of the digits follow the decimal point.
    scale: usize,
}

impl QuotedKey {
    pub(super) fn new(key: &str) -> QuotedKey {
        let text = crate::inference::document::quoted(key);
        let mut head = [0; 16];
        let mut mask = [0; 16];
        for ((head, mask), byte) in head.iter_mut().zip(&mut mask).zip(text.bytes()) {
            *head = byte;
            *mask = u8::MAX;
        }
        QuotedKey { text, head: u128::from_le_bytes(head), mask: u128::from_le_bytes(mask) }
    }

    #[inline]
    fn is_prefix_of(&self, rest: &[u8]) -> bool {
        match rest.first_chunk() {
            Some(head) if self.text.len() <= head.len() => {
                u128::from_le_bytes(*head) & self.mask == self.head
            }
            _ => rest.starts_with(self.text.as_bytes()),
        }
    }
}

impl FastPath {
    /// Stores a record in the cells of row `cell_index`. Returns false, and leaves the cells unchanged, if it needs the
    /// general path.
    pub(super) fn add(
        &mut self,
        root: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        bytes: &[u8],
    ) -> bool {
        if let Some(left) = self.skips_left.checked_sub(1) {
            self.skips_left = left;
            return false;
        }

        self.exact.clear();
        self.null_keys.clear();
        self.items = 0;
        self.objects = 0;
        let mut read = || {
            let text = simdutf8::basic::from_utf8(bytes).ok()?;
            let start = next_token(text, 0).filter(|(first, _)| *first == b'{')?.1;
            let (end, _) = self.read_object(text, start + 1, root, builder, cell_index)?;
            next_token(text, end).is_none().then_some(())
        };

        let is_fast = read().is_some();
        if is_fast {
            self.next_skips /= 2;
        } else {
            builder
                .fields
                .iter_mut()
                .zip(&root.fields)
                .for_each(|(builder, node)| builder.roll_back(node, cell_index));
            self.skips_left = self.next_skips;
            self.next_skips = (2 * self.next_skips + 1).min(SKIPS_MAX);
        }
        is_fast
    }

    /// Returns the cell of `_exact` for the record that was just added.
    pub(super) fn exact(&self) -> Option<String> {
        (!self.exact.is_empty()).then(|| ["{", self.exact.trim_end_matches(','), "}"].concat())
    }

    /// Reads an object, starting after its opening brace. Returns its end, and whether it is non-empty.
    fn read_object(
        &mut self,
        text: &str,
        body_start: usize,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
    ) -> Option<(usize, bool)> {
        self.serial += 1;
        let serial = self.serial;
        let mut expected_index = 0;
        let mut has_value = false;
        let mut start = next_token(text, body_start)?.1;

        loop {
            // Most records have their keys in the same order as the first record.
            let rest = text.as_bytes().get(start..)?;
            let expected_field =
                builder.fields.get(expected_index).filter(|field| field.key.is_prefix_of(rest));
            let (key_end, column_index) = if let Some(field) = expected_field {
                (start + field.key.text.len(), Some(expected_index))
            } else {
                let key = unescaped_string(text, start)?;
                (start + key.len() + 2, builder.indexes.get(key).copied())
            };

            let colon = next_token(text, key_end).filter(|(byte, _)| *byte == b':')?.1;
            let (first, value_start) = next_token(text, colon + 1)?;
            let end = if let Some(column_index) = column_index {
                let field = node.fields.get_mut(column_index)?;
                let child = builder.fields.get_mut(column_index)?;
                // The column has already seen this object, so the key is a duplicate.
                if std::mem::replace(&mut child.serial, serial) == serial {
                    return None;
                }
                expected_index = column_index + 1;
                if matches!(first, b'n' | b'{' | b'[') {
                    let key_start_in_exact = self.exact.len();
                    self.exact.extend([child.key.text.as_str(), ":"]);
                    let (end, field_has_value) =
                        self.read_nested(text, value_start, field, child, cell_index, key_start_in_exact)?;
                    has_value |= field_has_value;
                    end
                } else {
                    has_value = true;
                    read_scalar(text, value_start, field, child, cell_index)
                        .or_else(|| self.read_sub_micros(text, value_start, field, child, cell_index))?
                }
            } else {
                self.read_null_key(text, NullKey { serial, start, end: key_end }, value_start)?
            };

            match next_token(text, end)? {
                (b',', comma) => start = next_token(text, comma + 1)?.1,
                (b'}', brace) => return Some((brace + 1, has_value)),
                _ => return None,
            }
        }
    }

    /// Reads a timestamp with sub-microsecond digits, which go into `_exact`.
    #[inline(never)]
    fn read_sub_micros(
        &mut self,
        text: &str,
        start: usize,
        node: &Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
    ) -> Option<usize> {
        let (value, end) = Json::scalar_at(text, start).filter(|_| self.has_rule_2)?;
        let (micros, digits) = node.sub_micros(&value)?;
        builder.cells.put_number(cell_index, micros.into());
        self.exact.extend([&builder.key.text, ":\"", &digits, "\","]);
        Some(end)
    }

    /// Reads an object or an array into a JSON column. Returns its end, and whether it is non-empty.
    fn read_json(
        &mut self,
        text: &str,
        start: usize,
        builder: &mut ColumnBuilder,
        cell_index: usize,
    ) -> Option<(usize, bool)> {
        let cached_json = &mut builder.last_json;
        // Consecutive records often repeat a value, such as the attributes of their sender.
        if cached_json.is_empty() || !text.get(start..)?.starts_with(&**cached_json) {
            let (end, has_value) = self.compact.read(text.as_bytes(), start)?;
            let json = text.get(start..end)?;
            if json.len() > CACHED_BYTES_MAX {
                builder.cells.put_text(cell_index, json);
                return Some((end, has_value));
            }
            json.clone_into(cached_json);
            builder.last_json_has_value = has_value;
        }
        builder.cells.put_text(cell_index, cached_json);
        Some((start + cached_json.len(), builder.last_json_has_value))
    }

    /// Reads the value of a key without a column, which has to be null.
    fn read_null_key(&mut self, text: &str, null_key: NullKey, value_start: usize) -> Option<usize> {
        let key = text.get(null_key.start..null_key.end)?;
        let is_duplicate = |other: &NullKey| {
            other.serial == null_key.serial && text.get(other.start..other.end) == Some(key)
        };
        if self.null_keys.len() == NULL_KEYS_MAX || self.null_keys.iter().any(is_duplicate) {
            return None;
        }
        self.null_keys.push(null_key);
        self.exact.extend([key, ":null,"]);
        text.get(value_start..)?.starts_with("null").then_some(value_start + 4)
    }

    /// Reads null, an object or a list. Returns its end, and whether it is non-empty.
    ///
    /// The caller has appended the value's key to `self.exact` at `key_start_in_exact`. The key is removed again
    /// unless the value adds something to `_exact`.
    fn read_nested(
        &mut self,
        text: &str,
        start: usize,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
        key_start_in_exact: usize,
    ) -> Option<(usize, bool)> {
        let first = *text.as_bytes().get(start)?;
        let empty = match (first, node.kind) {
            (b'n', _) => Some(("null,", text.get(start..)?.starts_with("null").then_some(start + 4)?)),
            (b'[', Kind::List) => {
                next_token(text, start + 1).filter(|(byte, _)| *byte == b']').map(|(_, end)| ("[],", end + 1))
            }
            (b'{', Kind::Struct) => None,
            (_, Kind::Json) => {
                self.exact.truncate(key_start_in_exact);
                return self.read_json(text, start, builder, cell_index);
            }
            _ => return None,
        };

        if let Some((empty, end)) = empty {
            // An empty list's cell is its length, 0.
            if first == b'[' {
                builder.put(cell_index, Cell::Integer(0));
            }
            self.exact.push_str(empty);
            return Some((end, false));
        }

        self.exact.push('{');
        let content_start = self.exact.len();
        let end = if first == b'{' {
            // A struct's cell only marks it as non-null.
            builder.put(cell_index, Cell::Integer(0));
            self.read_object(text, start + 1, node, builder, cell_index)
                .filter(|(_, has_value)| *has_value)?
                .0
        } else {
            self.read_list(text, start + 1, node, builder, cell_index)?
        };

        // If no child has added anything to `_exact`, remove the key. Otherwise replace the last comma by a brace.
        if self.exact.len() == content_start {
            self.exact.truncate(key_start_in_exact);
        } else {
            self.exact.pop();
            self.exact.push_str("},");
        }
        Some((end, true))
    }

    /// Reads a list, starting after its opening bracket, and returns its end. No item may be empty.
    fn read_list(
        &mut self,
        text: &str,
        mut search_start: usize,
        node: &mut Node,
        builder: &mut ColumnBuilder,
        cell_index: usize,
    ) -> Option<usize> {
        let item = node.fields.first_mut()?;
        let child = builder.fields.first_mut()?;

        for item_index in 0.. {
            let (first, start) = next_token(text, search_start)?;
            let end = if matches!(first, b'{' | b'[') {
                let key_start_in_exact = self.exact.len();
                self.exact.extend(["\"", &item_index.to_string(), "\":"]);
                self.objects += usize::from(first == b'{');
                if self.objects > self.objects_max {
                    return None;
                }
                self.read_nested(text, start, item, child, builder.items + item_index, key_start_in_exact)
                    .filter(|(_, has_value)| *has_value)?
                    .0
            } else {
                read_scalar(text, start, item, child, builder.items + item_index)?
            };

            match next_token(text, end)? {
                (b',', comma) => search_start = comma + 1,
                (b']', bracket) => {
                    builder.put(cell_index, Cell::Integer(item_index as i128 + 1));
                    builder.items += item_index + 1;
                    self.items += item_index + 1;
                    return Some(bracket + 1);
                }
                _ => break,
            }
        }
        None
    }
}

impl ColumnBuilder {
    /// Truncates this column to `len` cells, and its child columns accordingly.
    fn roll_back(&mut self, node: &Node, mut len: usize) {
        if node.kind == Kind::List {
            // A list's cells are lengths, so their sum is the number of items to remove.
            self.items -= self.cells.sum_from(len);
            self.cells.truncate_if_longer(len);
            len = self.items;
        } else {
            self.cells.truncate_if_longer(len);
        }
        self.fields.iter_mut().zip(&node.fields).for_each(|(builder, node)| builder.roll_back(node, len));
    }
}

/// Returns the next byte that is not whitespace, and its index.
#[inline]
fn next_token(text: &str, mut position: usize) -> Option<(u8, usize)> {
    loop {
        let byte = *text.as_bytes().get(position)?;
        // The first comparison alone decides for most bytes.
        if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
            return Some((byte, position));
        }
        position += 1;
    }
}

/// Returns the string that begins with the quote at `start`, if it has no escapes.
#[expect(clippy::inline_always, reason = "each call of it would take as long as most texts")]
#[inline(always)]
fn unescaped_string(text: &str, start: usize) -> Option<&str> {
    let (b'"', rest) = text.as_bytes().get(start..)?.split_first()? else { return None };
    let len = find_special(rest).filter(|len| rest.get(*len) == Some(&b'"'))?;
    text.get(start + 1..start + 1 + len)
}

/// Stores a string, a number or a boolean in its cell, and returns its end.
#[expect(clippy::inline_always, reason = "each call of it would take as long as most values")]
#[inline(always)]
fn read_scalar(
    text: &str,
    start: usize,
    node: &mut Node,
    builder: &mut ColumnBuilder,
    cell_index: usize,
) -> Option<usize> {
    match node.kind {
        Kind::Text if let Some(plain) = unescaped_string(text, start) => {
            builder.cells.put_text(cell_index, plain);
            return Some(start + plain.len() + 2);
        }
        Kind::Long | Kind::Double
            if let Some(ShortNumber { end, is_negative, digits, scale }) =
                short_number(text.as_bytes(), start) =>
        {
            if node.kind == Kind::Double {
                #[expect(clippy::cast_precision_loss, reason = "a short number has less than 53 bits")]
                let double = digits as f64 / POWERS.get(scale)?;
                builder
                    .cells
                    .put_number(cell_index, if is_negative { -double } else { double }.to_bits().into());
                return Some(end);
            } else if scale == 0 {
                builder
                    .cells
                    .put_number(cell_index, if is_negative { -i128::from(digits) } else { digits.into() });
                return Some(end);
            }
        }
        // Without a twin, a long needs no check that a double holds it.
        Kind::Long
            if !node.has_twin
                && let Some((number, end)) = long_integer(text, start) =>
        {
            builder.cells.put_number(cell_index, number.into());
            return Some(end);
        }
        Kind::Time | Kind::LocalTime
            if let Some(form) = &node.form
                && let Some(plain) = unescaped_string(text, start)
                && let Some(micros) = builder.day.read(plain, form) =>
        {
            builder.cells.put_number(cell_index, micros.into());
            return Some(start + plain.len() + 2);
        }
        _ => {}
    }

    convert_scalar(text, start, node, builder, cell_index)
}

/// Like [`read_scalar`], with the general conversion instead of the shortcuts.
#[inline(never)]
fn convert_scalar(
    text: &str,
    start: usize,
    node: &mut Node,
    builder: &mut ColumnBuilder,
    cell_index: usize,
) -> Option<usize> {
    // The value could change the schema, which only the general path may do: it could widen a long column or remove
    // its twin, or be the column's first timestamp, whose notation (`form`) the schema records.
    let lacks_form = matches!(node.kind, Kind::Time | Kind::LocalTime) && node.form.is_none();
    if node.has_twin || (lacks_form && node.unit.is_none()) {
        return None;
    }
    let (value, end) = match unescaped_string(text, start) {
        Some(plain) => (Json::Text(Cow::Borrowed(plain)), start + plain.len() + 2),
        None => Json::scalar_at(text, start)?,
    };
    // What only rule 6 reads is left to the general path, which knows the rule of the record.
    let (cell, _) = node.cell(&value, 0, false).filter(|(_, is_exact)| *is_exact)?;
    builder.put(cell_index, cell);
    Some(end)
}

/// Reads an integer of more than [`DIGITS_MAX`] digits that fits 64 bits, such as a hash. Also returns its end.
fn long_integer(text: &str, start: usize) -> Option<(i64, usize)> {
    let rest = text.get(start..)?;
    let unsigned = rest.strip_prefix('-').unwrap_or(rest);
    let digits = unsigned.bytes().take_while(u8::is_ascii_digit).count();
    let (number, after) = rest.split_at(rest.len() - unsigned.len() + digits);
    let is_integer = digits > DIGITS_MAX && !unsigned.starts_with('0') && !after.starts_with(['.', 'e', 'E']);
    Some((number.parse().ok().filter(|_| is_integer)?, start + number.len()))
}

/// Reads a number without an exponent and with at most [`DIGITS_MAX`] digits.
#[expect(clippy::inline_always, reason = "its result would go through the memory")]
#[inline(always)]
fn short_number(bytes: &[u8], start: usize) -> Option<ShortNumber> {
    let is_negative = *bytes.get(start)? == b'-';
    let digits_start = start + usize::from(is_negative);
    let mut digits = 0_u64;
    let mut read_digits = |mut position: usize| {
        while let Some(digit) =
            bytes.get(position).map(|byte| byte.wrapping_sub(b'0')).filter(|digit| *digit < 10)
        {
            digits = digits.wrapping_mul(10).wrapping_add(digit.into());
            position += 1;
        }
        position
    };

    let point = read_digits(digits_start);
    let end = if bytes.get(point) == Some(&b'.') {
        Some(read_digits(point + 1)).filter(|end| *end > point + 1)?
    } else {
        point
    };

    let integer_len = point - digits_start;
    let scale = (end - point).saturating_sub(1);
    // JSON needs an integer part, and allows no leading zeros.
    let is_valid = integer_len == 1 || (integer_len > 1 && bytes.get(digits_start) != Some(&b'0'));
    let has_exponent = matches!(bytes.get(end), Some(b'e' | b'E'));
    (is_valid && !has_exponent && integer_len + scale <= DIGITS_MAX).then_some(ShortNumber {
        end,
        is_negative,
        digits,
        scale,
    })
}
