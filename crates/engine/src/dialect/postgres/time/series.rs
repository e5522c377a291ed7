//! `generate_series`, with `PostgreSQL`'s column name and result types.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::range::gen_series_udf;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, cast, ident};
use datafusion::sql::sqlparser::ast::{Ident, TableFactor};
use engine_rows::postgres::time::{FUNCTION_PREFIX, Kind, function};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::time::planner::call;
use crate::dialect::series::{COLUMN, plan_arguments, plan_series, unnested};
use crate::dialect::syntax::table_alias;
use crate::error::rejected;

const NAME: &str = "generate_series";

#[derive(Debug)]
pub(super) struct SeriesPlanner;

impl RelationPlanner for SeriesPlanner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let (arguments, alias) = match &relation {
            TableFactor::Table { name, args: Some(arguments), alias, with_ordinality: false, .. }
                if name.to_string().eq_ignore_ascii_case(NAME) =>
            {
                (plan_arguments(NAME, arguments, context)?, alias.clone())
            }
            _ => return Ok(RelationPlanning::Original(Box::new(relation))),
        };
        let no_columns = DFSchema::empty();
        let operands: Vec<_> =
            arguments.into_iter().map(|argument| Operand::new(argument, &no_columns)).collect();
        let (rows, value) = if operands.iter().any(needs_list) {
            (unnested(list(operands)?)?, ident(COLUMN))
        } else {
            let data_type = number_type(&operands)?;
            (plan_series(NAME, as_integers(operands), context)?, cast(ident(COLUMN), data_type))
        };
        let alias = alias.unwrap_or_else(|| table_alias(Ident::new(NAME)));
        let plan = LogicalPlanBuilder::from(rows).project([value.alias(&alias.name.value)])?.build()?;
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, Some(alias)))))
    }
}

/// Plans a series as a list.
pub(super) fn list(arguments: Vec<Operand>) -> Result<Expr> {
    if arguments.iter().any(|argument| Kind::of(&argument.data_type).is_some()) {
        return call(function("series")?, arguments);
    }
    let data_type = DataType::new_list(number_type(&arguments)?, true);
    Ok(cast(gen_series_udf().call(as_integers(arguments)), data_type))
}

/// The table function streams its rows. But it takes no NULL, and evaluates its arguments before their casts are in the
/// session's zone.
fn needs_list(argument: &Operand) -> bool {
    let is_unsuitable = |expr: &Expr| {
        Ok(match expr {
            Expr::ScalarFunction(call) => call.name().starts_with(FUNCTION_PREFIX),
            Expr::Literal(constant, _) => constant.is_null(),
            other => matches!(other, Expr::Placeholder(_)),
        })
    };
    Kind::of(&argument.data_type).is_some() || matches!(argument.expr.exists(is_unsuitable), Ok(true))
}

/// Returns the type of a series of numbers: `integer`, `bigint` or `numeric`.
fn number_type(arguments: &[Operand]) -> Result<DataType> {
    let mut widest = DataType::Int32;
    for argument in arguments {
        match (&argument.data_type, argument.expr.as_literal()) {
            (_, Some(ScalarValue::Int64(Some(number)))) if i32::try_from(*number).is_ok() => {}
            (DataType::Int16 | DataType::Int32 | DataType::Null, _) => {}
            _ if argument.as_string_literal().is_some() => {}
            (DataType::Decimal128(_, 0), _) => widest = DataType::Decimal128(19, 0),
            (integer, _) if integer.is_integer() => {
                if widest == DataType::Int32 {
                    widest = DataType::Int64;
                }
            }
            _ => {
                let hint = "cast the arguments to bigint, and multiply the result by a fraction";
                return Err(rejected(
                    "0A000",
                    format!("{NAME} takes integers, or two timestamps and an interval"),
                    hint,
                ));
            }
        }
    }
    Ok(widest)
}

fn as_integers(arguments: Vec<Operand>) -> Vec<Expr> {
    arguments.into_iter().map(|argument| cast(argument.expr, DataType::Int64)).collect()
}
