//! Sums of 64-bit integers in 128 bits, which cannot overflow. Their states are those of `DataFusion`'s sum of decimals.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Int64Array, PrimitiveArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Int64Type};
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};

use crate::vectors::Vector;

/// The accumulator for many groups.
pub(super) struct IntegerSums {
    data_type: DataType,
    sums: Vec<i128>,
    has_value: Vec<bool>,
}

impl IntegerSums {
    pub(super) fn new(data_type: DataType) -> IntegerSums {
        IntegerSums { data_type, sums: Vec::new(), has_value: Vec::new() }
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "groups are within their count, and ids within their entries"
    )]
    fn add<T: ArrowPrimitiveType<Native: Into<i128>>>(
        &mut self,
        values: &PrimitiveArray<T>,
        groups: &[usize],
        count: usize,
    ) {
        self.sums.resize(count, 0);
        self.has_value.resize(count, false);
        let mut add = |value: T::Native, group: usize| {
            self.sums[group] = self.sums[group].wrapping_add(value.into());
            self.has_value[group] = true;
        };
        match values.nulls() {
            None => values.values().iter().zip(groups).for_each(|(value, group)| add(*value, *group)),
            Some(nulls) => nulls.valid_indices().for_each(|row| add(values.value(row), groups[row])),
        }
    }
}

impl GroupsAccumulator for IntegerSums {
    #[expect(
        clippy::indexing_slicing,
        reason = "groups are within their count, and ids within their entries"
    )]
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        self.add(values[0].as_primitive::<Int64Type>(), groups, count);
        Ok(())
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "groups are within their count, and ids within their entries"
    )]
    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.add(states[0].as_primitive::<Decimal128Type>(), groups, count);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let has_value = emit_to.take_needed(&mut self.has_value);
        let nulls = has_value.contains(&false).then(|| BooleanBuffer::from(has_value).into());
        let sums = Decimal128Array::new(emit_to.take_needed(&mut self.sums).into(), nulls);
        Ok(Arc::new(sums.with_data_type(self.data_type.clone())))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("a sum of integers always has groups")
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.has_value.capacity()
    }
}

/// Sums whole vectors. All sums of one column in a batch share the counts of its ids.
#[derive(Default)]
pub(super) struct VectorSums {
    /// The last ids, and how often each occurs.
    counted: Option<(ScalarBuffer<u32>, Vec<u32>)>,
}

impl VectorSums {
    /// Returns `None` if all values are NULL.
    #[expect(
        clippy::indexing_slicing,
        reason = "groups are within their count, and ids within their entries"
    )]
    pub(super) fn sum(&mut self, values: &Vector) -> Result<Option<i128>> {
        let (entries, ids) = match values {
            Vector::Encoded { entries, ids } if entries.len() <= ids.len() => {
                (entries.as_primitive::<Int64Type>(), ids)
            }
            other => return Ok(sum_of(other.flatten()?.as_primitive())),
        };

        let counts = match self.counted.take() {
            Some((known, counts)) if known.ptr_eq(ids) && counts.len() == entries.len() => counts,
            _ => {
                let mut counts = vec![0_u32; entries.len()];
                ids.iter().for_each(|id| counts[*id as usize] = counts[*id as usize].wrapping_add(1));
                counts
            }
        };
        let (mut sum, mut has_value) = (0_i128, false);
        for (entry, count) in entries.iter().zip(&counts) {
            let Some(entry) = entry else { continue };
            sum = sum.wrapping_add(i128::from(entry).wrapping_mul(i128::from(*count)));
            has_value |= *count > 0;
        }
        self.counted = Some((ids.clone(), counts));
        Ok(has_value.then_some(sum))
    }
}

fn sum_of(values: &Int64Array) -> Option<i128> {
    if values.null_count() > 0 || values.is_empty() {
        return values.iter().flatten().map(i128::from).reduce(i128::wrapping_add);
    }

    // The sums of the halves fit in 64 bits, so the compiler can use vector instructions.
    let (mut high, mut low) = (0_i64, 0_i64);
    for value in values.values() {
        high = high.wrapping_add(value >> 32);
        low = low.wrapping_add(value & 0xffff_ffff);
    }
    Some((i128::from(high) << 32) + i128::from(low))
}
