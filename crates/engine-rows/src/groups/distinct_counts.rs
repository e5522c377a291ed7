//! `count(DISTINCT x)` with one table of the pairs of a group and a value. Its state is `DataFusion`'s: a list of values.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, UInt64Array};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::filter;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, UInt64Type};
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};

use crate::groups::keys::Keys;
use crate::vectors::Vector;

pub(super) struct DistinctCounts {
    /// The field of a state's elements.
    element: FieldRef,
    schema: SchemaRef,
    pairs: Keys,
    counts: Vec<i64>,
}

impl DistinctCounts {
    /// Returns `None` for a state that is no list of `value`, and for the types whose equality is not that of their bits.
    pub(super) fn new(value: &DataType, states: &[FieldRef]) -> Result<Option<DistinctCounts>> {
        let [state] = states else { return Ok(None) };
        let DataType::List(element) = state.data_type() else { return Ok(None) };
        let is_simple =
            matches!(value, DataType::Int64 | DataType::Date32 | DataType::Timestamp(..) | DataType::Utf8);
        if !is_simple || element.data_type() != value {
            return Ok(None);
        }

        let fields =
            vec![Field::new("group", DataType::UInt64, false), Field::new("value", value.clone(), false)];
        let schema = Arc::new(Schema::new(fields));
        Ok(Some(DistinctCounts {
            element: Arc::clone(element),
            pairs: Keys::new(&schema)?,
            schema,
            counts: Vec::new(),
        }))
    }

    #[expect(clippy::indexing_slicing, reason = "groups are within their count")]
    fn add(&mut self, values: &ArrayRef, groups: Vec<u64>, count: usize) -> Result<()> {
        self.counts.resize(count, 0);
        let mut pair: [ArrayRef; 2] = [Arc::new(UInt64Array::from(groups)), Arc::clone(values)];
        if let Some(nulls) = values.nulls().filter(|nulls| nulls.null_count() > 0) {
            let is_valid = BooleanArray::new(nulls.inner().clone(), None);
            pair = [filter(&pair[0], &is_valid)?, filter(&pair[1], &is_valid)?];
        }

        // A new pair gets the next number.
        let mut next = self.pairs.len();
        let groups = pair[0].as_primitive::<UInt64Type>().values().clone();
        for (number, group) in self.pairs.intern(&pair.map(Vector::Flat), 0)?.into_iter().zip(&groups) {
            let is_new = number as usize == next;
            next = next.wrapping_add(usize::from(is_new));
            self.counts[index(*group)] += i64::from(is_new);
        }
        Ok(())
    }
}

#[expect(clippy::cast_possible_truncation, reason = "it was an index")]
fn index(group: u64) -> usize {
    group as usize
}

impl GroupsAccumulator for DistinctCounts {
    #[expect(clippy::indexing_slicing, reason = "groups are within their count")]
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        self.add(&values[0], groups.iter().map(|group| *group as u64).collect(), count)
    }

    #[expect(clippy::indexing_slicing, reason = "groups are within their count")]
    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        let lists = states[0].as_list::<i32>();
        let mut repeated = Vec::new();
        for (length, group) in lists.offsets().lengths().zip(groups) {
            repeated.resize(repeated.len() + length, *group as u64);
        }
        let first = lists.value_offsets()[0].cast_unsigned() as usize;
        self.add(&lists.values().slice(first, repeated.len()), repeated, count)
    }

    /// A `GroupTable` takes all groups at once.
    fn evaluate(&mut self, _: EmitTo) -> Result<ArrayRef> {
        self.pairs = Keys::new(&self.schema)?;
        Ok(Arc::new(Int64Array::from(std::mem::take(&mut self.counts))))
    }

    #[expect(clippy::indexing_slicing, reason = "groups are within their count")]
    fn state(&mut self, _: EmitTo) -> Result<Vec<ArrayRef>> {
        let pairs = std::mem::replace(&mut self.pairs, Keys::new(&self.schema)?).finish()?;
        let lengths = std::mem::take(&mut self.counts).into_iter().map(|count| index(count.cast_unsigned()));
        let offsets = OffsetBuffer::<i32>::from_lengths(lengths);

        // Sorts the pairs by their groups, whose sizes are known.
        let mut next = offsets.to_vec();
        let mut order = vec![0; pairs[0].len()];
        for (pair, group) in (0..u32::MAX).zip(pairs[0].flatten()?.as_primitive::<UInt64Type>().values()) {
            let position = &mut next[index(*group)];
            order[position.cast_unsigned() as usize] = pair;
            *position += 1;
        }
        let values = pairs[1].take(&order.into())?.flatten()?;
        Ok(vec![Arc::new(ListArray::try_new(Arc::clone(&self.element), offsets, values, None)?)])
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("a distinct count always has groups")
    }

    fn size(&self) -> usize {
        self.pairs.bytes() + self.counts.capacity() * size_of::<i64>()
    }
}
