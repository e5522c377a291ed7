//! `Keys`: numbers the distinct combinations of some vectors in the order of their first appearance.
//!
//! Each key becomes a word: its bits, or the number of its string. If all keys have dictionaries, only the first row of
//! each combination of ids is looked up.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayData, ArrayRef, AsArray, BooleanArray, make_array};
use datafusion::arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::error::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;

use crate::groups::UNKNOWN;
use crate::groups::string_table::{StringTable, string_table};
use crate::groups::word_table::{WORDS_MAX, WordTable, Words, word_table};
use crate::vectors::Vector;

/// The most combinations of the ids of several keys that get a direct lookup.
const COMBINATIONS_MAX: usize = 1 << 16;

/// Marks a combination whose first row is about to be looked up.
const PENDING: u32 = UNKNOWN - 1;

pub(super) struct Keys {
    table: Table,
    combinations: NumbersById,
}

enum Table {
    String(Box<dyn StringTable>),
    Words(Vec<KeyColumn>, Box<dyn WordTable>),
    /// For many keys, or those of other types.
    General(Box<dyn GroupValues>),
}

enum KeyColumn {
    Bits(DataType),
    Strings(Box<dyn StringTable>, NumbersById),
}

/// Remembers the numbers of ids, as long as the dictionaries stay the same.
#[derive(Default)]
struct NumbersById {
    dictionaries: Vec<ArrayRef>,
    numbers: Vec<u32>,
}

impl NumbersById {
    /// Returns the number of each id. `look_up` gets the first row of each id that is new, and returns their numbers.
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    fn get(
        &mut self,
        dictionaries: &[&ArrayRef],
        ids: &[u32],
        look_up: impl FnOnce(Vec<u32>) -> Result<Vec<u32>>,
    ) -> Result<Vec<u32>> {
        let is_known = self.dictionaries.len() == dictionaries.len()
            && self.dictionaries.iter().zip(dictionaries).all(|(known, new)| Arc::ptr_eq(known, new));
        if !is_known {
            self.dictionaries = dictionaries.iter().copied().cloned().collect();
            self.numbers.clear();
            self.numbers.resize(dictionaries.iter().map(Array::len).product(), UNKNOWN);
        }

        let mut numbers: Vec<u32> = ids.iter().map(|id| self.numbers[*id as usize]).collect();
        if numbers.contains(&UNKNOWN) {
            let first_rows = self.mark_new(ids);
            let new_ids: Vec<u32> = first_rows.iter().map(|row| ids[*row as usize]).collect();
            for (id, number) in new_ids.into_iter().zip(look_up(first_rows)?) {
                self.numbers[id as usize] = number;
            }
            numbers.iter_mut().zip(ids).for_each(|(number, id)| *number = self.numbers[*id as usize]);
        }
        Ok(numbers)
    }

    /// Returns the first row of each id that has no number.
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    fn mark_new(&mut self, ids: &[u32]) -> Vec<u32> {
        let mut first_rows = vec![0; ids.len()];
        let mut count = 0_usize;
        for (row, id) in (0..u32::MAX).zip(ids) {
            let number = &mut self.numbers[*id as usize];
            first_rows[count] = row;
            count = count.wrapping_add(usize::from(*number == UNKNOWN));
            *number = PENDING.min(*number);
        }
        first_rows.truncate(count);
        first_rows
    }
}

impl Keys {
    pub(super) fn new(schema: &SchemaRef) -> Result<Keys> {
        let columns: Option<Vec<_>> =
            schema.fields().iter().map(|key| KeyColumn::new(key.data_type())).collect();
        let table = match columns.map(<[KeyColumn; 1]>::try_from) {
            Some(Ok([KeyColumn::Strings(strings, _)])) => Table::String(strings),
            Some(Ok(column)) => Table::Words(column.into(), word_table(1)),
            Some(Err(columns)) if columns.len() <= WORDS_MAX => {
                let words = word_table(columns.len());
                Table::Words(columns, words)
            }
            _ => Table::General(new_group_values(Arc::clone(schema), &GroupClustering::None)?),
        };
        Ok(Keys { table, combinations: NumbersById::default() })
    }

    /// Returns the number of each row's group. The dictionaries are used by `related_rows` in all.
    pub(super) fn intern(&mut self, keys: &[Vector], related_rows: usize) -> Result<Vec<u32>> {
        let Keys { table, combinations } = self;
        let Some((dictionaries, ids)) = combined_ids(keys, related_rows) else { return table.intern(keys) };
        combinations.get(&dictionaries, &ids, |rows| {
            let rows = rows.into();
            table.intern(&keys.iter().map(|key| key.take(&rows)).collect::<Result<Vec<_>>>()?)
        })
    }

    pub(super) fn len(&self) -> usize {
        match &self.table {
            Table::String(strings) => strings.len(),
            Table::Words(_, words) => words.len(),
            Table::General(groups) => groups.len(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let of_column = |column: &KeyColumn| match column {
            KeyColumn::Bits(_) => 0,
            KeyColumn::Strings(strings, by_id) => strings.bytes() + 4 * by_id.numbers.capacity(),
        };
        4 * self.combinations.numbers.capacity()
            + match &self.table {
                Table::String(strings) => strings.bytes(),
                Table::Words(columns, words) => words.bytes() + columns.iter().map(of_column).sum::<usize>(),
                Table::General(groups) => groups.size(),
            }
    }

    /// Returns the keys by their numbers.
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    pub(super) fn finish(self) -> Result<Vec<Vector>> {
        match self.table {
            Table::String(mut strings) => Ok(vec![Vector::Flat(strings.finish())]),
            Table::General(mut groups) => {
                Ok(groups.emit(EmitTo::All)?.into_iter().map(Vector::Flat).collect())
            }
            Table::Words(columns, table) => {
                let (words, nulls) = table.into_words();
                let null_bits = nulls.iter().fold(0, |all, bits| all | bits);
                let finish = |((column, words), bit): ((KeyColumn, Vec<u64>), u8)| {
                    let is_valid = |row: usize| nulls[row] >> bit & 1 == 0;
                    let nulls = (null_bits >> bit & 1 == 1)
                        .then(|| BooleanBuffer::collect_bool(words.len(), is_valid));
                    column.finish(words, nulls.map(NullBuffer::new))
                };
                columns.into_iter().zip(words).zip(0..).map(finish).collect()
            }
        }
    }
}

/// Returns an id for each row's combination of entries, if there are few enough of those.
fn combined_ids(keys: &[Vector], related_rows: usize) -> Option<(Vec<&ArrayRef>, ScalarBuffer<u32>)> {
    let mut encoded = Vec::new();
    let mut combinations = 1_usize;
    for key in keys {
        let Vector::Encoded { entries, ids } = key else { return None };
        combinations = combinations.checked_mul(entries.len())?;
        encoded.push((entries, ids));
    }
    let dictionaries = encoded.iter().map(|(entries, _)| *entries).collect();

    let ((_, first), others) = encoded.split_first()?;
    if others.is_empty() {
        return Some((dictionaries, (*first).clone()));
    }
    if combinations > COMBINATIONS_MAX.min(8 * related_rows) {
        return None;
    }
    let mut combined = first.to_vec();
    for (entries, ids) in others {
        let size = u32::try_from(entries.len()).ok()?;
        combined
            .iter_mut()
            .zip(ids.iter())
            .for_each(|(all, id)| *all = all.wrapping_mul(size).wrapping_add(*id));
    }
    Some((dictionaries, combined.into()))
}

impl Table {
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    fn intern(&mut self, keys: &[Vector]) -> Result<Vec<u32>> {
        let mut numbers = Vec::new();
        match self {
            Table::String(strings) => match &keys[0] {
                Vector::Flat(values) => strings.intern(values, None, &mut numbers)?,
                Vector::Encoded { entries, ids } => strings.intern(entries, Some(ids), &mut numbers)?,
            },
            Table::Words(columns, table) => {
                let mut nulls = Vec::new();
                let mut words = Vec::new();
                for ((column, key), bit) in columns.iter_mut().zip(keys).zip(0..) {
                    words.push(column.words(key, 1 << bit, &mut nulls)?);
                }
                table.intern(
                    &Words { columns: words.iter().map(AsRef::as_ref).collect(), nulls: &nulls },
                    &mut numbers,
                );
            }
            Table::General(table) => {
                let mut groups = Vec::new();
                table.intern(&keys.iter().map(Vector::flatten).collect::<Result<Vec<_>>>()?, &mut groups)?;
                numbers.extend(groups.into_iter().map(|group| u32::try_from(group).unwrap_or(UNKNOWN)));
            }
        }
        Ok(numbers)
    }
}

impl KeyColumn {
    fn new(data_type: &DataType) -> Option<KeyColumn> {
        if *data_type == DataType::Boolean || matches!(data_type.primitive_width(), Some(4 | 8)) {
            return Some(KeyColumn::Bits(data_type.clone()));
        }
        string_table(data_type).map(|strings| KeyColumn::Strings(strings, NumbersById::default()))
    }

    /// Returns a word for each row, and sets `null_bit` in `nulls` for those that are NULL.
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    fn words(&mut self, key: &Vector, null_bit: u8, nulls: &mut Vec<u8>) -> Result<ScalarBuffer<u64>> {
        let mut numbers = Vec::new();
        match (self, key) {
            (KeyColumn::Bits(_), _) => return Ok(bits_of(&key.flatten()?, null_bit, nulls)),
            (KeyColumn::Strings(strings, _), Vector::Flat(values)) => {
                strings.intern(values, None, &mut numbers)?;
            }
            (KeyColumn::Strings(strings, by_id), Vector::Encoded { entries, ids }) => {
                numbers = by_id.get(&[entries], ids, |rows| {
                    let new_ids: Vec<u32> = rows.into_iter().map(|row| ids[row as usize]).collect();
                    let mut numbers = Vec::new();
                    strings.intern(entries, Some(&new_ids), &mut numbers).map(|()| numbers)
                })?;
            }
        }
        Ok(numbers.into_iter().map(u64::from).collect())
    }

    #[expect(clippy::cast_possible_truncation, reason = "these words were made of 32 bits")]
    #[expect(
        clippy::indexing_slicing,
        reason = "ids are within their entries, and all keys have the same rows"
    )]
    fn finish(self, words: Vec<u64>, nulls: Option<NullBuffer>) -> Result<Vector> {
        let rows = words.len();
        let narrow = |words: &[u64]| words.iter().map(|word| *word as u32).collect::<Vec<u32>>();
        let data_type = match self {
            KeyColumn::Strings(mut strings, _) => {
                return Ok(Vector::Encoded { entries: strings.finish(), ids: narrow(&words).into() });
            }
            KeyColumn::Bits(DataType::Boolean) => {
                let values = BooleanBuffer::collect_bool(rows, |row| words[row] != 0);
                return Ok(Vector::Flat(Arc::new(BooleanArray::new(values, nulls))));
            }
            KeyColumn::Bits(data_type) => data_type,
        };
        let values =
            if data_type.primitive_width() == Some(4) { narrow(&words).into() } else { Buffer::from(words) };
        Ok(Vector::Flat(make_array(
            ArrayData::builder(data_type).len(rows).add_buffer(values).nulls(nulls).build()?,
        )))
    }
}

#[expect(clippy::indexing_slicing, reason = "ids are within their entries, and all keys have the same rows")]
fn bits_of(values: &ArrayRef, null_bit: u8, nulls: &mut Vec<u8>) -> ScalarBuffer<u64> {
    let data = normalize_floats(values).to_data();
    let words: ScalarBuffer<u64> = match data.data_type().primitive_width() {
        Some(8) => ScalarBuffer::new(data.buffers()[0].clone(), data.offset(), data.len()),
        Some(_) => data.buffer::<u32>(0)[..data.len()].iter().copied().map(u64::from).collect(),
        None => values.as_boolean().values().iter().map(u64::from).collect(),
    };
    let Some(validity) = values.nulls().filter(|it| it.null_count() > 0) else { return words };

    nulls.resize(words.len(), 0);
    let mut words = words.to_vec();
    for row in (!validity.inner()).set_indices() {
        words[row] = 0;
        nulls[row] |= null_bit;
    }
    words.into()
}
