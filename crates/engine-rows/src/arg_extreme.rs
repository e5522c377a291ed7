//! `arg_max` and `arg_min` as aggregates of their own. The dialect prefers `first_value(… ORDER BY …)`, which is faster
//! with many groups, but which cannot be a window function and evaluates its arguments twice.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, make_comparator};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

/// Returns `arg_max` and `arg_min`. They skip rows whose value or key is NULL, and the first of equal keys wins.
pub fn arg_extreme_functions() -> [AggregateUDF; 2] {
    [true, false].map(|is_max| {
        AggregateUDF::new_from_impl(ArgExtreme {
            is_max,
            signature: Signature::any(2, Volatility::Immutable),
        })
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ArgExtreme {
    is_max: bool,
    signature: Signature,
}

impl AggregateUDFImpl for ArgExtreme {
    fn name(&self) -> &str {
        if self.is_max { "arg_max" } else { "arg_min" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let [value, _] = take_function_args(self.name(), types)?;
        Ok(value.clone())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let state = |(name, input): (&str, &FieldRef)| {
            Arc::new(Field::new(format_state_name(args.name, name), input.data_type().clone(), true))
        };
        Ok(["value", "key"].into_iter().zip(args.input_fields).map(state).collect())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let [value, key] = take_function_args(self.name(), args.expr_fields)?;
        Ok(Box::new(BestRow {
            order: SortOptions { descending: self.is_max, nulls_first: false },
            value: ScalarValue::try_from(value.data_type())?,
            key: ScalarValue::try_from(key.data_type())?,
        }))
    }
}

/// The row that sorts first so far. Its key is NULL until there is one.
#[derive(Debug)]
struct BestRow {
    order: SortOptions,
    value: ScalarValue,
    key: ScalarValue,
}

impl Accumulator for BestRow {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let [values, keys] = take_function_args("arg_max", arguments)?;
        let compare = make_comparator(keys, keys, self.order)?;
        let rows = (0..keys.len()).filter(|row| values.is_valid(*row) && keys.is_valid(*row));
        if let Some(best) = rows.min_by(|left, right| compare(*left, *right))
            && make_comparator(keys, &self.key.to_array()?, self.order)?(best, 0).is_lt()
        {
            self.value = ScalarValue::try_from_array(values, best)?.compacted();
            self.key = ScalarValue::try_from_array(keys, best)?.compacted();
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.value.clone(), self.key.clone()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.value.clone())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.value.size() + self.key.size()
    }
}
