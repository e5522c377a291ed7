//! `has_word(value, column, …)`: whether one of the columns has a value as a whole word, at any depth.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, BooleanArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{exec_err, plan_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use ngram_filter::Word;

#[derive(Debug, PartialEq, Eq, Hash)]
struct HasWord(Signature);

pub(crate) fn function() -> ScalarUDF {
    ScalarUDF::new_from_impl(HasWord(Signature::variadic_any(Volatility::Immutable)))
}

/// Returns whether a number or a date can equal the value. No n-gram filter has those.
pub(crate) fn may_be_number(value: &str) -> bool {
    value.chars().all(|character| character.is_ascii_digit() || ".-".contains(character))
        && value.matches('.').count() <= 1
}

impl ScalarUDFImpl for HasWord {
    fn name(&self) -> &'static str {
        "has_word"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let usage = || {
            plan_datafusion_err!(
                "has_word takes a constant string with a letter or a digit, and then columns"
            )
        };
        let Some((ColumnarValue::Scalar(value), columns)) = call.args.split_first() else {
            return Err(usage());
        };
        let value = value.try_as_str().flatten().ok_or_else(usage)?;
        let word = Word::new(value).ok_or_else(usage)?;
        let mut found = vec![false; call.number_rows];
        for column in columns {
            mark(&word, value, &column.to_array(call.number_rows)?, &mut found)?;
        }
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(found))))
    }
}

/// Sets `found` for each row of `column` that has the value.
fn mark(word: &Word, value: &str, column: &dyn Array, found: &mut [bool]) -> Result<()> {
    if column.logical_null_count() == column.len() {
        return Ok(());
    }
    let mut mark_where = |has_value: &dyn Fn(usize) -> bool| {
        for (row, found) in found.iter_mut().enumerate() {
            *found = *found || (column.is_valid(row) && has_value(row));
        }
    };
    match column.data_type() {
        DataType::Utf8 => mark_where(&|row| word.is_in(column.as_string::<i32>().value(row))),
        DataType::Utf8View => mark_where(&|row| word.is_in(column.as_string_view().value(row))),
        DataType::Binary => {
            mark_where(&|row| word.is_in(&String::from_utf8_lossy(column.as_binary::<i32>().value(row))));
        }
        DataType::LargeUtf8 => mark(word, value, &cast(column, &DataType::Utf8View)?, found)?,
        DataType::BinaryView | DataType::LargeBinary => {
            mark(word, value, &cast(column, &DataType::Binary)?, found)?;
        }
        DataType::Dictionary(_, values) => mark(word, value, &cast(column, values)?, found)?,
        DataType::Struct(_) => {
            let mut in_fields = vec![false; column.len()];
            for field in column.as_struct().columns() {
                mark(word, value, field, &mut in_fields)?;
            }
            mark_where(&|row| in_fields.get(row) == Some(&true));
        }
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            let mut in_items = vec![false; list.values().len()];
            mark(word, value, list.values(), &mut in_items)?;
            let offset = |row: usize| {
                list.value_offsets().get(row).map_or(0, |offset| offset.cast_unsigned() as usize)
            };
            mark_where(&|row| {
                in_items.get(offset(row)..offset(row + 1)).is_some_and(|items| items.contains(&true))
            });
        }
        DataType::Boolean | DataType::Timestamp(..) => {}
        other if !other.is_primitive() => {
            return exec_err!("has_word cannot search a value of the type {other}");
        }
        _ if !may_be_number(value) => {}
        DataType::Float64 => {
            let number = value.parse::<f64>().ok().filter(|number| number.to_string() == value);
            mark_where(&|row| Some(column.as_primitive::<Float64Type>().value(row)) == number);
        }
        _ => {
            let texts = cast(column, &DataType::Utf8)?;
            mark_where(&|row| texts.as_string::<i32>().value(row) == value);
        }
    }
    Ok(())
}
