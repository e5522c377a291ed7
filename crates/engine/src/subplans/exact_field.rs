//! The readers of a materialized plan get its batches as they are, and some operators demand exactly the schema that they
//! were planned for. Optimizing changes the nullability and the metadata of columns.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ExpressionPlacement, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};

use crate::plans::{columns, projected};

/// Gives the columns of an optimized plan the fields of `schema`, which have the same types.
pub(super) fn with_exact_fields(plan: LogicalPlan, schema: &Schema) -> Result<LogicalPlan> {
    let outputs = columns(plan.schema()).into_iter().zip(schema.fields()).map(|(column, field)| {
        let function =
            ExactField { field: Arc::clone(field), signature: Signature::any(1, Volatility::Immutable) };
        ScalarUDF::new_from_impl(function).call(vec![column]).alias(field.name())
    });
    let outputs = outputs.collect();
    projected(plan, outputs)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactField {
    field: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for ExactField {
    fn name(&self) -> &'static str {
        "exact_field"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    /// It costs nothing, so sorted rows are not spread over threads for it.
    fn placement(&self, _: &[ExpressionPlacement]) -> ExpressionPlacement {
        ExpressionPlacement::Column
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value] = take_function_args(self.name(), call.args)?;
        Ok(value)
    }
}
