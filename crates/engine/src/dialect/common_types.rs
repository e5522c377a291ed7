//! An analyzer rule for values of different types that meet in one result, as in `CASE`, `coalesce` or `UNION`.
//!
//! `DataFusion` would round a double to a decimal with 15 places, and fail at a NaN or a large value. It would also turn
//! the difference of two timestamps into an interval without days, and give a date more precision than its year allows.
//! This rule changes types, so it runs before all others. The planner hooks translate by type, so it also runs on each
//! table before the query that reads it is planned.

use std::mem;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, Projection, Union, cast,
};
use datafusion::optimizer::AnalyzerRule;

use crate::dialect::comparisons::Operand;
use crate::dialect::temporal::{INTERVAL, interval_key};
use crate::dialect::time_range::in_microseconds;

/// The functions whose arguments get one type.
const MERGING_FUNCTIONS: [&str; 6] = ["coalesce", "greatest", "least", "make_array", "nullif", "nvl"];

#[derive(Debug)]
pub(super) struct CommonTypes;

impl AnalyzerRule for CommonTypes {
    fn name(&self) -> &'static str {
        "common_types"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        with_final_types(plan)
    }
}

pub(super) fn with_final_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut has_changed = false;
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let node = match node {
            LogicalPlan::Union(union) => unify_union(union, has_changed)?,
            node => unify_expressions(node)?,
        };
        has_changed |= node.transformed;
        if has_changed { node.data.recompute_schema().map(Transformed::yes) } else { Ok(node) }
    })?;
    Ok(rewritten.data)
}

/// Applies the rule to one expression. A planner hook needs this if its translation depends on the final type.
pub(super) fn with_final_type(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let expr = expr.transform_up(|mut expr| {
        if let Expr::ScalarSubquery(query) = &mut expr {
            query.subquery = Arc::new(with_final_types(LogicalPlan::clone(&query.subquery))?);
        }
        Ok(Transformed::yes(expr))
    })?;
    Ok(unify_expression(expr.data, schema)?.data)
}

/// Gives the dates and timestamps in a column of `VALUES` one type, before `DataFusion` hides theirs behind casts.
pub(super) fn unify_column(mut values: Vec<Expr>) -> Result<Vec<Expr>> {
    let schema = DFSchema::empty();
    for value in &mut values {
        *value = with_final_type(mem::take(value), &schema)?;
    }
    // A number such as `2 * 1.5` must not turn a column of decimals into doubles.
    if values.iter().any(|value| matches!(value.get_type(&schema), Ok(DataType::Timestamp(..)))) {
        unify(values.iter_mut().collect(), &schema);
    }
    Ok(values)
}

fn unify_expressions(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = merge_schema(&plan.inputs());
    let mut has_changed_keys = false;
    if let LogicalPlan::Join(join) = &mut plan {
        for (left, right) in &mut join.on {
            has_changed_keys |= unify(vec![left, right], &schema);
        }
    }
    let names = NamePreserver::new(&plan);
    let rewrite = |expr: Expr| {
        let name = names.save(&expr);
        Ok(unify_expression(expr, &schema)?.update_data(|expr| name.restore(expr)))
    };
    let mut rewritten = plan.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(rewrite),
        _ => rewrite(expr),
    })?;
    rewritten.transformed |= has_changed_keys;
    Ok(rewritten)
}

fn unify_expression(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_up(|mut expr| {
        let mut has_changed = keep_local_time(&mut expr, schema);
        has_changed |= !is_real_arithmetic(&expr, schema) && unify(merged_values(&mut expr), schema);
        Ok(Transformed::new_transformed(expr, has_changed))
    })
}

/// A `REAL` plus a decimal is a `REAL`, as in `DuckDB`, and `DataFusion` plans it so.
fn is_real_arithmetic(expr: &Expr, schema: &DFSchema) -> bool {
    let is_real = |operand: &Expr| matches!(operand.get_type(schema), Ok(DataType::Float32));
    matches!(expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right })
        if is_real(left) || is_real(right))
}

/// Returns the operands of an expression that `DataFusion` coerces to one type.
fn merged_values(expr: &mut Expr) -> Vec<&mut Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, Minus, NotEq, Plus};
    match expr {
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, result)| &mut **result);
            results.chain(case.else_expr.as_deref_mut()).collect()
        }
        Expr::ScalarFunction(call) if MERGING_FUNCTIONS.contains(&call.name()) => {
            call.args.iter_mut().collect()
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Plus | Minus | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            right,
        }) => {
            vec![&mut **left, &mut **right]
        }
        Expr::InList(list) => list.list.iter_mut().chain([&mut *list.expr]).collect(),
        _ => Vec::new(),
    }
}

/// Converts the values that need it, and returns whether there are any.
fn unify(values: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    let operands: Vec<_> = values.iter().map(|value| Operand::new(Expr::clone(value), schema)).collect();
    let mut has_changed = false;
    for (value, operand) in values.into_iter().zip(&operands) {
        if let Some(converted) = convert(operand, &operands) {
            *value = converted;
            has_changed = true;
        }
    }
    has_changed
}

fn convert(operand: &Operand, all: &[Operand]) -> Option<Expr> {
    // A literal such as `0.5` stands for a decimal here.
    let is_double = |other: &Operand| other.data_type.is_floating() && other.as_exact_decimal().is_none();
    match &operand.data_type {
        decimal if decimal.is_decimal() && all.iter().any(is_double) => {
            Some(cast(operand.expr.clone(), DataType::Float64))
        }
        duration @ DataType::Duration(_) if all.iter().any(|other| other.data_type == INTERVAL) => {
            Some(interval_key(operand.expr.clone(), duration))
        }
        _ => in_microseconds(operand, all).or_else(|| date_as_instant(operand, all)),
    }
}

/// Casts a date beside a `TIMESTAMPTZ` to that type, because `DataFusion` would drop the time zone of both.
fn date_as_instant(operand: &Operand, all: &[Operand]) -> Option<Expr> {
    if operand.data_type != DataType::Date32 {
        return None;
    }
    let zoned = all.iter().find(|other| matches!(other.data_type, DataType::Timestamp(_, Some(_))))?;
    Some(cast(operand.expr.clone(), zoned.data_type.clone()))
}

/// Lets `nullif` of a local time and a `TIMESTAMPTZ` return a local time. Returns whether the call has changed.
fn keep_local_time(expr: &mut Expr, schema: &DFSchema) -> bool {
    if let Expr::ScalarFunction(call) = expr
        && let ("nullif", [value, other]) = (call.func.name(), call.args.as_mut_slice())
        && let Ok(DataType::Timestamp(_, None)) = value.get_type(schema)
        && let Ok(DataType::Timestamp(unit, Some(_))) = other.get_type(schema)
    {
        *other = cast(other.clone(), DataType::Timestamp(unit, None));
        return true;
    }
    false
}

/// `has_new_types` says that the types of the inputs may have changed.
fn unify_union(union: Union, has_new_types: bool) -> Result<Transformed<LogicalPlan>> {
    // The inputs of `UNION BY NAME` claim the union's types, and not those of their expressions.
    let inputs = union.inputs.iter().map(|input| LogicalPlan::clone(input).recompute_schema());
    let mut inputs = inputs.collect::<Result<Vec<_>>>()?;
    let mut has_changed = has_new_types;
    for position in 0..union.schema.fields().len() {
        let column_of = |input: &LogicalPlan| {
            Operand::new(Expr::from(input.schema().qualified_field(position)), input.schema())
        };
        let columns: Vec<_> = inputs.iter().map(column_of).collect();
        for (input, column) in inputs.iter_mut().zip(&columns) {
            if let Some(converted) = convert(column, &columns) {
                *input = with_column(input.clone(), position, &converted)?;
                has_changed = true;
            }
        }
    }
    if !has_changed {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let union = Union::try_new_with_loose_types(inputs.into_iter().map(Arc::new).collect())?;
    Ok(Transformed::yes(LogicalPlan::Union(union)))
}

fn with_column(input: LogicalPlan, position: usize, value: &Expr) -> Result<LogicalPlan> {
    let columns = input.schema().columns().into_iter().enumerate().map(|(index, column)| {
        if index == position {
            value.clone().alias_qualified(column.relation, column.name)
        } else {
            Expr::Column(column)
        }
    });
    Projection::try_new(columns.collect(), Arc::new(input)).map(LogicalPlan::Projection)
}
