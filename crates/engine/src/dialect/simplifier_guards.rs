//! Disguises the expressions that `DataFusion`'s simplifier would change in meaning.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast};

use crate::dialect::udf::from_kernel;

pub(super) fn guard(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    match &mut expr {
        // `x * 0` becomes that zero, which lacks the scale of the product.
        Expr::BinaryExpr(BinaryExpr { op: Operator::Multiply, .. }) => {
            if let Ok(product) = expr.get_type(schema)
                && product.is_decimal()
            {
                return Ok(cast(expr, product));
            }
        }
        // A comparison drops the cast, although that turns numbers with too many digits into NULL.
        Expr::TryCast(cast) if cast.field.data_type().is_decimal() && cast.expr.any_column_refs() => {
            let decimal = cast.field.data_type().clone();
            let opaque = from_kernel("opaque", [decimal.clone()], decimal, |[values]| Ok(Arc::clone(values)));
            return Ok(opaque.call(vec![expr]));
        }
        Expr::InList(list) => guard_single_subquery(&mut list.list, schema)?,
        // A search in this list becomes `IN`.
        Expr::ScalarFunction(call) if call.name() == "make_array" => {
            guard_single_subquery(&mut call.args, schema)?;
        }
        _ => {}
    }
    Ok(expr)
}

/// `IN` with one scalar subquery becomes `IN (subquery)`, for which no row means false instead of NULL.
fn guard_single_subquery(elements: &mut [Expr], schema: &DFSchema) -> Result<()> {
    if let [element] = elements
        && element.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_))))?
    {
        *element = cast(element.clone(), element.get_type(schema)?);
    }
    Ok(())
}
