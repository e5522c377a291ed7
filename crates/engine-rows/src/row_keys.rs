//! Functions that turn values of any types into one binary key, and back.
//!
//! Two keys are equal only if no expression can tell their values apart. So NULL equals NULL, and -0.0 differs from 0.0.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, new_null_array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

/// Returns the key of `values`, which have the types of `fields`. It is never NULL.
#[must_use]
pub fn row_key(values: Vec<Expr>, fields: &Fields) -> Expr {
    let signature = Signature::variadic_any(Volatility::Immutable);
    let types = fields.iter().map(|field| field.data_type().clone()).collect();
    ScalarUDF::new_from_impl(Encode { signature, types }).call(values)
}

/// Returns the value at `index` of a key whose values have the types of `fields`, or NULL if the key is NULL.
#[must_use]
pub fn row_key_value(key: Expr, fields: &Fields, index: usize) -> Expr {
    let signature = Signature::exact(vec![DataType::Binary], Volatility::Immutable);
    // `DataFusion` tells the outputs of a projection apart by their names.
    let name = format!("row_key_value_{index}");
    ScalarUDF::new_from_impl(Decode { name, signature, fields: fields.clone(), index }).call(vec![key])
}

fn converter<'t>(types: impl Iterator<Item = &'t DataType>) -> Result<RowConverter> {
    Ok(RowConverter::new(types.cloned().map(SortField::new).collect())?)
}

fn arrays(call: &ScalarFunctionArgs) -> Result<Vec<ArrayRef>> {
    call.args.iter().map(|value| value.to_array(call.number_rows)).collect()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Encode {
    signature: Signature,
    types: Vec<DataType>,
}

impl ScalarUDFImpl for Encode {
    fn name(&self) -> &'static str {
        "row_key"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Binary)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // The optimizer tries conditions on a NULL without a type, which has another encoding.
        let mut columns = arrays(&call)?;
        for (column, data_type) in columns.iter_mut().zip(&self.types) {
            if column.data_type().is_null() {
                *column = new_null_array(data_type, column.len());
            }
        }

        let rows = converter(columns.iter().map(|column| column.data_type()))?.convert_columns(&columns)?;
        Ok(ColumnarValue::Array(Arc::new(rows.try_into_binary()?)))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Decode {
    name: String,
    signature: Signature,
    fields: Fields,
    index: usize,
}

impl Decode {
    fn field(&self) -> Result<&FieldRef> {
        self.fields.get(self.index).map_or_else(|| internal_err!("a key has no value {}", self.index), Ok)
    }
}

impl ScalarUDFImpl for Decode {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.field()?.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(self.field()?.as_ref().clone().with_nullable(true)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arguments = arrays(&call)?;
        let Some(keys) = arguments.first().and_then(|keys| keys.as_binary_opt::<i32>()) else {
            return internal_err!("a key must be binary");
        };

        let converter = converter(self.fields.iter().map(|field| field.data_type()))?;
        let nulls: Vec<_> = self.fields.iter().map(|field| new_null_array(field.data_type(), 1)).collect();
        let nulls = converter.convert_columns(&nulls)?;
        let parser = converter.parser();
        let rows = keys.iter().map(|key| key.map_or_else(|| nulls.row(0), |key| parser.parse(key)));

        // The converter returns the values of a dictionary without it.
        let values = converter.convert_rows(rows)?.swap_remove(self.index);
        Ok(ColumnarValue::Array(cast(&values, self.field()?.data_type())?))
    }
}
