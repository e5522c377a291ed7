//! Regular expression functions.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::DataType::{self, Int64, Utf8};
use datafusion::error::Result;
use datafusion::functions::regex::regexplike::RegexpLikeFunc;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

use crate::dialect::udf::from_kernel;

pub(super) fn functions() -> [ScalarUDF; 3] {
    let extract = from_kernel("regexp_extract", [Utf8, Utf8, Int64], Utf8, |[texts, patterns, groups]| {
        Ok(Arc::new(engine_rows::regexp_extract(
            texts.as_string(),
            patterns.as_string(),
            groups.as_primitive(),
        )?))
    });
    let template = from_kernel("regexp_template", [Utf8], Utf8, |[replacements]| {
        Ok(Arc::new(engine_rows::regexp_templates(replacements.as_string())))
    });
    [extract, template, ScalarUDF::new_from_impl(RegexpLike::default())]
}

/// `DataFusion`'s `regexp_like`, which the optimizer turns into `LIKE` only where that keeps its meaning.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
struct RegexpLike(RegexpLikeFunc);

impl ScalarUDFImpl for RegexpLike {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.invoke_with_args(call)
    }

    fn simplify(&self, arguments: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let pattern = arguments.get(1).and_then(|pattern| pattern.as_literal()?.try_as_str()?);
        // Each alternative of the pattern would evaluate the text again.
        let is_volatile = arguments.iter().any(Expr::is_volatile);
        match pattern {
            Some(pattern) if !is_volatile && !may_match_like_metacharacter(pattern) => {
                self.0.simplify(arguments, context)
            }
            _ => Ok(ExprSimplifyResult::Original(arguments)),
        }
    }
}

/// Returns whether a regex may match a literal `%`, `_` or backslash. Such a regex must not become a `LIKE`, because
/// `DataFusion`'s optimizer copies literal characters into the `LIKE` pattern without escaping them.
fn may_match_like_metacharacter(pattern: &str) -> bool {
    [r"\\", r"\x", r"\u", r"\U", "_", "%"].iter().any(|part| pattern.contains(part))
}
