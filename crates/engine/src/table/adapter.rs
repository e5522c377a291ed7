//! Adapts a scan's expressions to each file, and keeps its conditions on lists from being ignored.
//!
//! `DataFusion` moves a condition on a list into the scan if it has a null check or an `array_has` anywhere. It tests that
//! again for each file, and silently drops the condition if the test then fails. The check can be gone by then: it may
//! have become a constant because the file lacks its column.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, is_not_null, is_null};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{
    DefaultPhysicalExprAdapter, PhysicalExprAdapter, PhysicalExprAdapterFactory,
};

type Expr = Arc<dyn PhysicalExpr>;

#[derive(Debug)]
pub(super) struct FileAdapterFactory;

impl PhysicalExprAdapterFactory for FileAdapterFactory {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        Ok(Arc::new(FileAdapter::new(table, file)))
    }
}

#[derive(Debug)]
struct FileAdapter {
    default: DefaultPhysicalExprAdapter,
    file: SchemaRef,
}

impl FileAdapter {
    fn new(table: SchemaRef, file: SchemaRef) -> FileAdapter {
        FileAdapter { default: DefaultPhysicalExprAdapter::new(table, Arc::clone(&file)), file }
    }
}

impl PhysicalExprAdapter for FileAdapter {
    fn rewrite(&self, expr: Expr) -> Result<Expr> {
        Ok(with_null_checks(self.default.rewrite(expr)?, &self.file)?.data)
    }
}

/// Adds `OR (list IS NULL AND list IS NOT NULL)`, which changes no result, to each conjunct that reads a list.
fn with_null_checks(expr: Expr, file: &Schema) -> Result<Transformed<Expr>> {
    if expr.downcast_ref::<BinaryExpr>().is_some_and(|binary| *binary.op() == Operator::And) {
        return expr.map_children(|conjunct| with_null_checks(conjunct, file));
    }
    match stored_list(&expr, file)? {
        Some(list) if matches!(expr.data_type(file), Ok(DataType::Boolean)) => {
            let never = BinaryExpr::new(is_null(Arc::clone(&list))?, Operator::And, is_not_null(list)?);
            Ok(Transformed::yes(Arc::new(BinaryExpr::new(expr, Operator::Or, Arc::new(never)))))
        }
        _ => Ok(Transformed::no(expr)),
    }
}

/// Returns a column or a struct field that is a list, if the expression reads one.
fn stored_list(expr: &Expr, file: &Schema) -> Result<Option<Expr>> {
    let mut list = None;
    expr.apply(|node| {
        if is_stored(node) && matches!(node.data_type(file), Ok(DataType::List(_))) {
            list = Some(Arc::clone(node));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(list)
}

/// A field is behind a cast if the file's struct differs from the table's.
fn is_stored(expr: &Expr) -> bool {
    if let Some(call) = ScalarFunctionExpr::try_downcast_func::<GetFieldFunc>(expr.as_ref()) {
        let parent = call.args().first();
        return parent.is_some_and(|parent| {
            is_stored(parent.downcast_ref::<CastExpr>().map_or(parent, CastExpr::expr))
        });
    }
    expr.is::<Column>()
}
