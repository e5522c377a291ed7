//! The last step of `list` and `string_agg` with an `ORDER BY`: sorts what each group has collected.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, LargeStringArray, ListArray, UInt64Array};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, cast, take};
use datafusion::arrow::datatypes::{ArrowNativeType, DataType, Field};
use datafusion::common::internal_err;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

/// Returns a function that takes a list of structs, each with a value and then one sort key for each of `order`. It gives
/// the sorted values of the type `value`: as a list, or joined to one string if there is a `separator`.
pub fn sorted_values_function(
    value: DataType,
    order: Vec<SortOptions>,
    separator: Option<String>,
) -> ScalarUDF {
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::new_from_impl(SortedValues { value, order, separator, signature })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SortedValues {
    value: DataType,
    order: Vec<SortOptions>,
    separator: Option<String>,
    signature: Signature,
}

impl ScalarUDFImpl for SortedValues {
    fn name(&self) -> &'static str {
        "sorted_values"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.separator {
            Some(_) => DataType::LargeUtf8,
            None => DataType::new_list(self.value.clone(), true),
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [lists] = take_function_args(self.name(), &call.args)?;
        let sorted = self.sort(lists.to_array(call.number_rows)?.as_list())?;
        Ok(ColumnarValue::Array(match &self.separator {
            Some(separator) => join(&sorted, separator)?,
            None => Arc::new(sorted),
        }))
    }
}

impl SortedValues {
    fn sort(&self, lists: &ListArray) -> Result<ListArray> {
        let Some((values, keys)) = lists.values().as_struct().columns().split_first() else {
            return internal_err!("the structs of a sorted list have no value");
        };
        let sort_column = |(key, options): (&ArrayRef, &SortOptions)| SortColumn {
            values: Arc::clone(key),
            options: Some(*options),
        };
        let keys: Vec<_> = keys.iter().zip(&self.order).map(sort_column).collect();
        let comparator = LexicographicalComparator::try_new(&keys)?;
        let mut indexes = Vec::new();
        let mut rows = Vec::new();
        for (start, length) in lists.offsets().iter().zip(lists.offsets().lengths()) {
            rows.extend(start.as_usize()..start.as_usize() + length);
            rows.sort_by(|left, right| comparator.compare(*left, *right));
            indexes.extend(rows.drain(..).map(|row| row as u64));
        }
        Ok(ListArray::try_new(
            Arc::new(Field::new_list_field(self.value.clone(), true)),
            OffsetBuffer::from_lengths(lists.offsets().lengths()),
            cast(&take(values, &UInt64Array::from(indexes), None)?, &self.value)?,
            lists.nulls().cloned(),
        )?)
    }
}

/// Joins the strings of each list, and skips NULLs. A list without strings gives NULL.
fn join(lists: &ListArray, separator: &str) -> Result<ArrayRef> {
    let texts = cast(lists.values(), &DataType::LargeUtf8)?;
    let mut texts = texts.as_string::<i64>().iter();
    let join_next = |length| {
        let parts: Vec<&str> = texts.by_ref().take(length).flatten().collect();
        (!parts.is_empty()).then(|| parts.join(separator))
    };
    Ok(Arc::new(lists.offsets().lengths().map(join_next).collect::<LargeStringArray>()))
}
