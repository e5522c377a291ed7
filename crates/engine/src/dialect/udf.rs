//! Scalar functions that are a plain array kernel.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::plan_err;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, create_udf,
};

type Kernel<const N: usize> = fn([&ArrayRef; N]) -> Result<ArrayRef>;

/// Wraps an array kernel as a scalar function. `DataFusion` casts the arguments to `inputs`, and all arrays that the
/// kernel gets have the same length.
///
/// Functions with the same name and inputs are equal, so the planner recognises an expression that a query repeats.
pub(crate) fn from_kernel<const N: usize>(
    name: &'static str,
    inputs: [DataType; N],
    output: DataType,
    kernel: Kernel<N>,
) -> ScalarUDF {
    let signature = Signature::exact(inputs.into(), Volatility::Immutable);
    ScalarUDF::new_from_impl(KernelFunction { name, signature, output, kernel })
}

/// Returns a function whose calls a planner hook replaces. It is registered only so that its name resolves.
pub(super) fn placeholder(name: &'static str) -> ScalarUDF {
    let run = move |_: &[ColumnarValue]| plan_err!("{name} takes other arguments");
    create_udf(name, Vec::new(), DataType::Null, Volatility::Immutable, Arc::new(run))
}

#[derive(Debug)]
struct KernelFunction<const N: usize> {
    name: &'static str,
    signature: Signature,
    output: DataType,
    kernel: Kernel<N>,
}

impl<const N: usize> ScalarUDFImpl for KernelFunction<N> {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.output.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays: Vec<_> =
            call.args.iter().map(|value| value.to_array(call.number_rows)).collect::<Result<_>>()?;
        (self.kernel)(take_function_args(self.name, &arrays)?).map(ColumnarValue::Array)
    }
}

impl<const N: usize> PartialEq for KernelFunction<N> {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.signature == other.signature
    }
}

impl<const N: usize> Eq for KernelFunction<N> {}

impl<const N: usize> Hash for KernelFunction<N> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
