//! `generate_series` and `range`. `DataFusion`'s table functions take only constants of exact types, and lowercase names.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, ScalarValue, TableReference, UnnestOptions};
use datafusion::error::Result;
use datafusion::functions_nested::range::{gen_series_udf, range_udf};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, cast};
use datafusion::sql::sqlparser::ast::{
    FunctionArg, FunctionArgExpr, Ident, SetExpr, TableFactor, TableFunctionArgs, TableWithJoins,
};
use engine_rows::is_string;

use crate::dialect::analyzer::rewrite_constant;
use crate::dialect::comparisons::Operand;
use crate::dialect::parser::parse_select;
use crate::dialect::syntax::{as_path, contains, query_of, table_alias};
use crate::dialect::temporal::INTERVAL;
use crate::error::invalid_query;

pub(super) const SERIES_FUNCTIONS: [&str; 2] = ["generate_series", "range"];

/// The name that `DataFusion`'s table functions give their column.
pub(super) const COLUMN: &str = "value";

#[derive(Debug)]
pub(super) struct SeriesPlanner;

impl RelationPlanner for SeriesPlanner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let TableFactor::Table { name, args: Some(arguments), alias, .. } = &relation else {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        };
        let name = name.to_string().to_lowercase();
        if !SERIES_FUNCTIONS.contains(&name.as_str()) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let planned = plan_arguments(&name, arguments, context)?;
        let plan = plan_series(&name, coerce_arguments(planned, &DFSchema::empty()), context)?;
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias.clone()))))
    }
}

/// Turns a series whose arguments have columns into a `LATERAL` subquery, which can see the tables before it.
pub(super) fn as_lateral_subquery(factor: &mut TableFactor) -> Result<()> {
    let (name, arguments, alias) = match factor {
        TableFactor::Table { name, args: Some(arguments), alias, .. } => (name, &arguments.args, alias),
        TableFactor::Function { name, args, alias, .. } => (name, &*args, alias),
        _ => return Ok(()),
    };
    let function = name.to_string().to_lowercase();
    if !SERIES_FUNCTIONS.contains(&function.as_str()) {
        return Ok(());
    }
    let mut has_column = false;
    for argument in arguments {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument {
            has_column |= contains(value, |part| as_path(part).is_some())?;
        }
    }
    if !has_column {
        return Ok(());
    }

    let mut rows = parse_select(&format!("SELECT * FROM {function}()"))?;
    if let [TableWithJoins { relation: TableFactor::Table { args, alias: own_alias, .. }, .. }] =
        &mut rows.from[..]
    {
        *args = Some(TableFunctionArgs { args: arguments.clone(), settings: None });
        own_alias.clone_from(alias);
    }
    let name = alias.take().map_or_else(|| Ident::new(function), |alias| alias.name);
    let subquery = query_of(SetExpr::Select(Box::new(rows)));
    *factor = TableFactor::Derived { lateral: true, subquery, alias: Some(table_alias(name)), sample: None };
    Ok(())
}

/// Plans the arguments of a call in `FROM`.
pub(super) fn plan_arguments(
    name: &str,
    arguments: &TableFunctionArgs,
    context: &mut dyn RelationPlannerContext,
) -> Result<Vec<Expr>> {
    let mut planned = Vec::new();
    for argument in &arguments.args {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument else {
            return Err(invalid_query(format!("{name} takes no named arguments")));
        };
        planned.push(context.sql_expr_to_logical_expr(argument.clone(), &DFSchema::empty())?);
    }
    Ok(planned)
}

pub(super) fn plan_series(
    name: &str,
    arguments: Vec<Expr>,
    context: &dyn RelationPlannerContext,
) -> Result<LogicalPlan> {
    let is_variable = |argument: &Expr| {
        argument.contains_outer()
            || matches!(argument.exists(|expr| Ok(matches!(expr, Expr::ScalarSubquery(_)))), Ok(true))
    };
    if arguments.iter().any(is_variable) {
        // The table function streams its rows, but needs its bounds while planning. The scalar function builds a list.
        let function = if name == "range" { range_udf() } else { gen_series_udf() };
        return unnested(function.call(arguments));
    }
    let arguments = arguments.into_iter().map(rewrite_constant).collect::<Result<_>>()?;
    let source = context.context_provider().get_table_function_source(name, arguments)?;
    LogicalPlanBuilder::scan(TableReference::bare(format!("{name}()")), source, None)?.build()
}

/// Returns a table with a row for each element of a list.
pub(super) fn unnested(list: Expr) -> Result<LogicalPlan> {
    LogicalPlanBuilder::empty(true)
        .project([list.alias(COLUMN)])?
        .unnest_column_with_options(COLUMN, UnnestOptions::new().with_preserve_nulls(false))?
        .build()
}

/// Returns whether the bounds are dates, and the step is a literal of whole days. The scalar functions then give dates.
pub(super) fn steps_through_dates(arguments: &[Expr], schema: &DFSchema) -> bool {
    let [start, end, Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(step)), _)] = arguments else {
        return false;
    };
    let is_date = |bound: &Expr| matches!(bound.get_type(schema), Ok(DataType::Date32));
    is_date(start) && is_date(end) && step.nanoseconds == 0
}

/// Casts the arguments to `BIGINT`, or to two timestamps and an interval. Between two dates, `DataFusion` would drop the
/// hours of the step.
pub(super) fn coerce_arguments(arguments: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let operands: Vec<_> = arguments.into_iter().map(|argument| Operand::new(argument, schema)).collect();
    let zone = operands.iter().find_map(|operand| match &operand.data_type {
        DataType::Timestamp(_, zone) => zone.clone(),
        _ => None,
    });
    let is_temporal = operands.iter().any(|operand| operand.data_type.is_temporal());
    let coerce = |(position, Operand { expr, data_type }): (usize, Operand)| match data_type {
        _ if is_temporal && (data_type.is_temporal() || is_string(&data_type)) => {
            let timestamp = DataType::Timestamp(TimeUnit::Nanosecond, zone.clone());
            cast(expr, if position < 2 { timestamp } else { INTERVAL })
        }
        _ if data_type.is_integer() || matches!(data_type, DataType::Decimal128(_, 0)) => {
            cast(expr, DataType::Int64)
        }
        _ => expr,
    };
    operands.into_iter().enumerate().map(coerce).collect()
}
