//! The planner hook for struct fields, as in `customer.city`. Their names ignore case.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawFieldAccessExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess};
use engine_rows::{query_error, sql_type_name};
use query_wire::{QueryError, QueryErrorKind};

use crate::dialect::scope::{is_same_name, other_key};
use crate::error::{invalid_query, unknown_name};

#[derive(Debug)]
pub(super) struct StructFieldPlanner;

impl ExprPlanner for StructFieldPlanner {
    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let GetFieldAccess::NamedStructField { name } = &raw.field_access else {
            return Ok(PlannerResult::Original(raw));
        };
        let name = name.to_string();
        let parent = display_name(&raw.expr);
        match raw.expr.get_type(schema)? {
            DataType::Struct(fields) => {
                let names = fields.iter().map(|field| field.name().as_str());
                let Some(field) = names.clone().find(|field| is_same_name(field, &name)) else {
                    let error =
                        QueryError::new(QueryErrorKind::Query, format!("{parent} has no field {name}"));
                    return Err(unknown_name(error, &name, names));
                };
                if let Some((message, hint)) = other_key(&name, field, names) {
                    return Err(query_error(message, hint));
                }
                Ok(PlannerResult::Planned(get_field(raw.expr, field)))
            }
            DataType::Map(..) | DataType::Dictionary(..) | DataType::Null => Ok(PlannerResult::Original(raw)),
            DataType::List(_) => {
                Err(invalid_query(format!("{parent} is a list: write {parent}[1].{name}, or unnest it")))
            }
            other => Err(invalid_query(format!(
                "{parent} is {}, and has no fields. For JSON in a string, write {parent}->>'{name}'",
                sql_type_name(&other)
            ))),
        }
    }
}

/// Returns the name of a column or field for error messages, without the `#` suffix of an internal label.
fn display_name(expr: &Expr) -> String {
    match expr {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
            column.name.split('#').next().unwrap_or_default().to_owned()
        }
        Expr::ScalarFunction(call)
            if let ("get_field", Some(Expr::Literal(field, _))) = (call.name(), call.args.last()) =>
        {
            field.to_string()
        }
        _ => "value".to_owned(),
    }
}
