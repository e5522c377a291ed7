//! Keeps rewrites from repeating a volatile expression such as `random()`, whose copies would have different values.

use std::sync::Arc;

use datafusion::arrow::compute::and_kleene;
use datafusion::arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{Expr, cast};
use datafusion::sql::sqlparser::ast;

use crate::dialect::comparisons::Operand;
use crate::dialect::udf::from_kernel;
use crate::dialect::walk::rewrite_exprs;
use crate::error::invalid_query;
use engine_rows::query_error;

const VOLATILE_FUNCTIONS: [&str; 3] = ["rand", "random", "uuid"];

pub(super) fn is_volatile(expr: &ast::Expr) -> bool {
    let mut is_volatile = false;
    let _infallible = rewrite_exprs(&mut expr.clone(), |node| {
        if let ast::Expr::Function(call) = node {
            let name = call.name.to_string().to_lowercase();
            is_volatile |= VOLATILE_FUNCTIONS.contains(&name.trim_matches('"'));
        }
        Ok(())
    });
    is_volatile
}

/// Returns the error for a form that would evaluate a volatile operand more than once.
pub(super) fn volatile_operand_error(form: &str) -> DataFusionError {
    query_error(
        format!("{form} cannot take a value that depends on random() or uuid()"),
        "compute the value in a subquery, and use its column",
    )
}

/// Plans `value BETWEEN low AND high` as one function call. Unlike two comparisons, it cannot prune files.
pub(super) fn between_once([value, low, high]: [Operand; 3], schema: &DFSchema) -> Result<Expr> {
    let operands = [
        value.coerce_for_comparison(&low)?,
        low.coerce_for_comparison(&value)?,
        high.coerce_for_comparison(&value)?,
    ]
    .map(|expr| Operand::new(expr, schema));
    let common = operands
        .iter()
        .try_fold(DataType::Null, |common, operand| comparison_coercion(&common, &operand.data_type))
        .ok_or_else(|| invalid_query("the bounds of BETWEEN cannot be compared with its value"))?;
    let arguments = operands.map(|operand| cast(operand.expr, common.clone()));
    let types = [common.clone(), common.clone(), common];
    let between = from_kernel("between_once", types, DataType::Boolean, |[values, lows, highs]| {
        Ok(Arc::new(and_kleene(&gt_eq(values, lows)?, &lt_eq(values, highs)?)?))
    });
    Ok(between.call(arguments.into()))
}
