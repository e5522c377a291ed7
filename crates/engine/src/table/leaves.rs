//! `Leaf`: a column or a field of a struct, as expressions name it and files store it.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

type Expr = Arc<dyn PhysicalExpr>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leaf {
    /// The name of the column, and those of the fields within it.
    pub(crate) path: Vec<String>,
    /// Its type in the table. It may be a list or a struct, which has several columns in a file.
    pub(crate) data_type: DataType,
}

impl Leaf {
    /// Returns the leaf whose values an expression returns unchanged.
    pub(crate) fn of(expr: &Expr, schema: &Schema) -> Option<Leaf> {
        Some(Leaf { path: path_of(expr)?, data_type: expr.data_type(schema).ok()? })
    }

    /// Returns all leaves that an expression reads.
    pub(crate) fn all_in(expr: &Expr, schema: &Schema) -> Vec<Leaf> {
        let mut leaves = Vec::new();
        let _infallible = expr.apply(|node| {
            let Some(leaf) = Leaf::of(node, schema) else { return Ok(TreeNodeRecursion::Continue) };
            if !leaves.contains(&leaf) {
                leaves.push(leaf);
            }
            Ok(TreeNodeRecursion::Jump)
        });
        leaves
    }
}

fn path_of(expr: &Expr) -> Option<Vec<String>> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return Some(vec![column.name().to_owned()]);
    }
    let call = ScalarFunctionExpr::try_downcast_func::<GetFieldFunc>(expr.as_ref())?;
    let (parent, names) = call.args().split_first()?;
    let mut path = path_of(parent)?;
    for name in names {
        path.push(string_literal(name)?.to_owned());
    }
    Some(path)
}

/// Returns the value of an expression that is a string and not NULL.
pub(crate) fn string_literal(expr: &Expr) -> Option<&str> {
    expr.downcast_ref::<Literal>()?.value().try_as_str()?
}
