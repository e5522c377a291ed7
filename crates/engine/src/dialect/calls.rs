//! A planner hook for the calls of functions whose translation depends on the types or the clauses of the call.

use std::mem;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_nested::expr_fn::{array_has, array_length};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawScalarExpr, RawWindowExpr,
};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{
    AggregateUDF, Expr, ExprSchemable, ScalarUDF, WindowFunctionDefinition, cast, lit,
};
use engine_rows::{
    PercentileKind, arg_extreme_functions, distinct_mean_function, distinct_percentile_function,
    percentile_function, query_error,
};

use crate::dialect::common_types::with_final_type;
use crate::dialect::comparisons::Operand;
use crate::dialect::json_path::plan_json_call;
use crate::dialect::projected_subqueries::name_subqueries;
use crate::dialect::series::{self, SERIES_FUNCTIONS};
use crate::dialect::temporal::{self, INTERVAL, LOCAL_TIMESTAMP, interval_key};
use crate::dialect::udf::placeholder;
use crate::dialect::volatility::{between_once, volatile_operand_error};
use crate::error::invalid_query;

/// Placeholder functions, whose calls the planner hook replaces. They are registered only so that their names resolve.
const PLACEHOLDER_FUNCTIONS: [&str; 7] = [
    "between_once",
    "date_diff",
    "days_if_duration",
    "distinct_summand",
    "double_if_decimal",
    "epoch_ms",
    "widened_if_whole",
];

/// The type to which `sum` widens integers, so that their sum has 38 digits.
const SUMMAND: DataType = DataType::Decimal128(28, 0);

pub(super) fn functions() -> [ScalarUDF; 7] {
    PLACEHOLDER_FUNCTIONS.map(placeholder)
}

pub(super) fn aggregates() -> impl Iterator<Item = AggregateUDF> {
    let discrete = percentile_function(PercentileKind::Discrete, false);
    arg_extreme_functions().into_iter().chain([discrete])
}

#[derive(Debug)]
pub(super) struct CallPlanner;

impl ExprPlanner for CallPlanner {
    fn plan_scalar(&self, mut raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let operand = |expr: &Expr| Operand::new(expr.clone(), schema);
        let planned = match (raw.func.name(), raw.args.as_slice()) {
            ("between_once", [value, low, high]) => {
                Some(between_once([value, low, high].map(operand), schema)?)
            }
            ("date_diff", [unit, start, end]) => {
                Some(temporal::date_diff(unit.clone(), operand(start), operand(end))?)
            }
            ("timezone", [zone, time]) => {
                let time = with_final_type(time.clone(), schema)?;
                Some(temporal::at_time_zone(zone.clone(), operand(&time))?)
            }
            // `DataFusion` would give the date nanoseconds, which end in the year 2262.
            ("date_trunc", [unit, date]) if operand(date).data_type == DataType::Date32 => {
                Some(raw.func.call(vec![unit.clone(), cast(date.clone(), LOCAL_TIMESTAMP)]))
            }
            (name @ ("concat" | "concat_ws"), arguments) => {
                reject_list_concatenation(name, arguments, schema)?;
                None
            }
            (name @ ("json_extract" | "json_extract_string" | "to_json"), _) => {
                plan_json_call(name, &mut raw.args, schema)?
            }
            ("coalesce" | "nvl", _) => {
                raw.args = with_typed_literals(&raw, schema)?;
                None
            }
            (name, _) if SERIES_FUNCTIONS.contains(&name) => {
                if !series::steps_through_dates(&raw.args, schema) {
                    raw.args = series::coerce_arguments(raw.args, schema);
                }
                None
            }
            _ => plan_by_first_argument(&raw, schema)?,
        };

        match planned {
            Some(planned) => Ok(PlannerResult::Planned(planned)),
            None if PLACEHOLDER_FUNCTIONS.contains(&raw.func.name()) => {
                Err(invalid_query(format!("{} takes other arguments", raw.func.name())))
            }
            None => Ok(PlannerResult::Original(raw)),
        }
    }

    fn plan_aggregate(&self, mut raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        name_casts(&mut raw.args);
        raw.args.iter_mut().chain(raw.filter.as_deref_mut()).for_each(name_subqueries);
        if raw.distinct && raw.func.name() == "avg" {
            raw.func = Arc::new(distinct_mean_function());
        }
        let is_descending = raw.order_by.first().is_some_and(|key| !key.asc);
        if let Some(percentile) = exact_percentile(raw.func.name(), &raw.args, raw.distinct, is_descending) {
            raw.func = percentile;
            raw.order_by.clear();
        } else if raw.func.name() == "any_value" && !raw.order_by.is_empty() {
            // `DataFusion`'s `any_value` ignores the order.
            raw.func = first_value_udaf();
            raw.null_treatment = Some(NullTreatment::IgnoreNulls);
        } else if matches!(raw.func.name(), "arg_max" | "arg_min") && !raw.order_by.is_empty() {
            // Only calls with a volatile argument get here: `macros` has expanded the others.
            return Err(volatile_operand_error(&format!("{} with ORDER BY", raw.func.name())));
        } else {
            return Ok(PlannerResult::Original(raw));
        }
        let RawAggregateExpr { func, args, distinct, filter, order_by, null_treatment } = raw;
        let call = AggregateFunction::new_udf(func, args, distinct, filter, order_by, null_treatment);
        Ok(PlannerResult::Planned(Expr::AggregateFunction(call)))
    }

    fn plan_window(&self, mut raw: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        // Reject the clauses that `DataFusion` would ignore.
        let respects_nulls = raw.null_treatment == Some(NullTreatment::RespectNulls);
        let ignored_clause = match &raw.func_def {
            WindowFunctionDefinition::WindowUDF(_) => raw.distinct.then_some("DISTINCT"),
            WindowFunctionDefinition::AggregateUDF(function) => {
                (respects_nulls && !function.supports_null_handling_clause()).then_some("RESPECT NULLS")
            }
        };
        if let Some(clause) = ignored_clause {
            return Err(invalid_query(format!("{} takes no {clause}", raw.func_def.name())));
        }
        name_casts(&mut raw.args);
        let keys = raw.partition_by.iter_mut().chain(raw.order_by.iter_mut().map(|key| &mut key.expr));
        raw.args.iter_mut().chain(raw.filter.as_deref_mut()).chain(keys).for_each(name_subqueries);
        if let Some(percentile) = exact_percentile(raw.func_def.name(), &raw.args, raw.distinct, false) {
            raw.func_def = WindowFunctionDefinition::AggregateUDF(percentile);
        } else if raw.distinct && raw.func_def.name() == "avg" {
            raw.func_def = WindowFunctionDefinition::AggregateUDF(Arc::new(distinct_mean_function()));
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Gives the first argument of an aggregate or window function a name that shows its casts. A plan refers to a call by a
/// name without them, so it could not have both `max(ts)` and `max(ts::DATE)`.
fn name_casts(arguments: &mut [Expr]) {
    let is_cast = |expr: &Expr| {
        Ok(match expr {
            Expr::Cast(cast) => *cast.field.data_type() != SUMMAND,
            other => matches!(other, Expr::TryCast(_)),
        })
    };
    if let Some(argument) = arguments.first_mut()
        && matches!(argument.exists(is_cast), Ok(true))
    {
        let name = argument.to_string();
        *argument = mem::take(argument).alias(name);
    }
}

fn plan_by_first_argument(raw: &RawScalarExpr, schema: &DFSchema) -> Result<Option<Expr>> {
    let name = raw.func.name();
    let is_rewritten = PLACEHOLDER_FUNCTIONS.contains(&name)
        || ["character_length", "contains", "date_part", "to_timestamp"].contains(&name);
    let Some((first, rest)) = raw.args.split_first().filter(|_| is_rewritten) else { return Ok(None) };

    let data_type = first.get_type(schema)?;
    let value = first.clone();
    let milliseconds = DataType::Timestamp(TimeUnit::Millisecond, None);
    Ok(Some(match (name, rest, &data_type) {
        ("widened_if_whole", [], _) if data_type.is_integer() => cast(value, SUMMAND),
        ("widened_if_whole", [], DataType::Boolean) => cast(value, DataType::Int64),
        // Convert the seconds to whole microseconds first. A double lacks nanosecond precision, so a fraction of .123
        // would become .122999.
        ("to_timestamp", [], DataType::Float64) => {
            let microseconds = cast(value * lit(1e6), DataType::Int64);
            raw.func.call(vec![cast(microseconds, DataType::Timestamp(TimeUnit::Microsecond, None))])
        }
        ("double_if_decimal", [], DataType::Decimal128(..)) => cast(value, DataType::Float64),
        ("days_if_duration", [], DataType::Duration(_)) => interval_key(value, &data_type),
        ("widened_if_whole" | "distinct_summand" | "double_if_decimal" | "days_if_duration", [], _) => value,
        // `DataFusion` counts 360 days to a year, and not 365.25.
        ("date_part", [interval], _) if is_epoch(first) && interval.get_type(schema)? == INTERVAL => {
            let years = cast(raw.func.call(vec![lit("year"), interval.clone()]), DataType::Float64);
            raw.func.call(raw.args.clone()) + years * lit(5.25 * 86_400.0)
        }
        ("date_part", [duration], _) if matches!(duration.get_type(schema)?, DataType::Duration(_)) => {
            raw.func.call(vec![value, interval_key(duration.clone(), &INTERVAL)])
        }
        ("epoch_ms", [], _) if data_type.is_numeric() => cast(cast(value, DataType::Int64), milliseconds),
        ("epoch_ms", [], _) => cast(cast(value, LOCAL_TIMESTAMP), DataType::Int64) / lit(1000_i64),
        ("character_length", [], DataType::List(_)) => cast(array_length(value), DataType::Int64),
        ("contains", [item], DataType::List(_)) => array_has(value, item.clone()),
        _ => return Ok(None),
    }))
}

/// Rejects the calls in which `DuckDB` takes the elements of lists. `DataFusion` would take the text of each list.
fn reject_list_concatenation(name: &str, arguments: &[Expr], schema: &DFSchema) -> Result<()> {
    let is_list = |argument: &&Expr| matches!(argument.get_type(schema), Ok(DataType::List(_)));
    let hint = match (name, arguments.iter().filter(is_list).count()) {
        ("concat_ws", 1..) => "write array_to_string(list, ','), or cast the list to VARCHAR",
        ("concat", lists @ 2..) if lists == arguments.len() => {
            "write list_concat, or cast the lists to VARCHAR"
        }
        _ => return Ok(()),
    };
    Err(query_error(format!("{name} does not take lists"), hint))
}

fn is_epoch(part: &Expr) -> bool {
    part.as_literal()
        .and_then(|part| part.try_as_str()?)
        .is_some_and(|part| part.eq_ignore_ascii_case("epoch"))
}

/// Returns the arguments of `coalesce` or `ifnull`, with each string literal cast to the type of the other arguments.
fn with_typed_literals(raw: &RawScalarExpr, schema: &DFSchema) -> Result<Vec<Expr>> {
    let operands: Vec<_> = raw.args.iter().map(|argument| Operand::new(argument.clone(), schema)).collect();
    let mut typed = operands.iter().filter(|operand| operand.as_string_literal().is_none());
    let common =
        typed.try_fold(DataType::Null, |common, operand| comparison_coercion(&common, &operand.data_type));
    let other = Operand { expr: Expr::default(), data_type: common.unwrap_or(DataType::Null) };
    let convert = |operand: Operand| match operand.parse_literal_like(&other) {
        Ok(parsed) => Ok(parsed.unwrap_or(operand.expr)),
        // `ifnull(n, 'none')` returns a string.
        Err(_) if raw.func.name() == "nvl" => Ok(operand.expr),
        Err(error) => Err(error),
    };
    operands.into_iter().map(convert).collect()
}

/// Returns the replacement for a percentile function. `DataFusion`'s own `percentile_cont` stays only for a fraction that
/// is not a constant.
fn exact_percentile(
    name: &str,
    arguments: &[Expr],
    is_distinct: bool,
    is_descending: bool,
) -> Option<Arc<AggregateUDF>> {
    let is_variable = |expr: &Expr| Ok(matches!(expr, Expr::Column(_) | Expr::ScalarSubquery(_)));
    let is_constant =
        || !matches!(arguments, [_, fraction] if matches!(fraction.exists(is_variable), Ok(true)));
    let function = if is_distinct { distinct_percentile_function } else { percentile_function };
    let kind = match name {
        "median" => return Some(Arc::new(function(PercentileKind::Median, false))),
        "percentile_cont" if is_constant() => PercentileKind::Continuous,
        "percentile_disc" => PercentileKind::Discrete,
        _ => return None,
    };
    Some(Arc::new(function(kind, is_descending)))
}
