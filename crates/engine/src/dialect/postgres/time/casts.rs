//! Casts from and to dates, times and intervals.

use std::slice;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::datetime;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WindowFrameBound, cast, lit};
use datafusion::optimizer::AnalyzerRule;
use engine_rows::is_string;
use engine_rows::postgres::PgType;
use engine_rows::postgres::time::{Kind, Zone, function};

use crate::dialect::comparisons::Operand;
use crate::error::rejected;

/// Returns the start of the statement.
pub(super) fn now() -> Expr {
    let mut config = ConfigOptions::default();
    config.execution.time_zone = "UTC".parse().ok();
    cast(datetime::now(&config).call(Vec::new()), Kind::Instant.data_type())
}

/// Converts a value to a kind of date or time, or such a value to text.
pub(super) fn convert(value: Operand, to: Kind) -> Result<Expr> {
    if let Some(moment) = relative_literal(&value, to)? {
        return convert(moment, to);
    }
    let from = Kind::of(&value.data_type);
    let input = match from.map(Kind::data_type) {
        Some(usual) if usual != value.data_type => cast(value.expr, usual),
        _ => value.expr,
    };
    if from == Some(to) {
        return Ok(input);
    }
    let target = PgType::default_for(&to.data_type());
    let function = function(&format!("cast_to_{}", target.name()))?;
    if function.return_type(slice::from_ref(&value.data_type)).is_err() {
        let hint =
            "convert Unix seconds with to_timestamp(n), and a number of days with n * interval '1 day'";
        let source = PgType::default_for(&value.data_type).sql_name();
        return Err(rejected("42846", format!("cannot cast type {source} to {}", target.sql_name()), hint));
    }
    Ok(function.call(vec![input]))
}

/// Returns what `'now'`, `'today'`, `'tomorrow'` or `'yesterday'` stands for.
fn relative_literal(value: &Operand, to: Kind) -> Result<Option<Operand>> {
    let Some(text) = value.as_string_literal() else { return Ok(None) };
    let days = match text.trim().to_ascii_lowercase().as_str() {
        "now" if to <= Kind::Time => {
            return Ok(Some(Operand { expr: now(), data_type: Kind::Instant.data_type() }));
        }
        "today" if to <= Kind::Instant => 0,
        "tomorrow" if to <= Kind::Instant => 1,
        "yesterday" if to <= Kind::Instant => -1,
        _ => return Ok(None),
    };
    let today = function("cast_to_date")?.call(vec![now()]);
    Ok(Some(Operand { expr: function("+")?.call(vec![today, lit(days)]), data_type: DataType::Date32 }))
}

/// The analyzer rules around `DataFusion`'s type coercion. They change no name or type.
#[derive(Clone, Copy, Debug)]
pub(super) enum CastRule {
    /// Casts the string literals that functions take as times. The coercion would parse them itself, in UTC.
    BeforeCoercion,
    /// Replaces each cast, also those that the coercion has added.
    AfterCoercion,
}

impl AnalyzerRule for CastRule {
    fn name(&self) -> &'static str {
        match self {
            CastRule::BeforeCoercion => "time_literals",
            CastRule::AfterCoercion => "casts_in_session_zone",
        }
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let zone = Zone::of_config(config)?;
        Ok(plan.transform_up_with_subqueries(|node| rewrite_node(node, *self, zone))?.data)
    }
}

fn rewrite_node(plan: LogicalPlan, rule: CastRule, zone: Zone) -> Result<Transformed<LogicalPlan>> {
    let is_candidate = |expr: &Expr| {
        Ok(match rule {
            CastRule::BeforeCoercion => {
                matches!(expr, Expr::ScalarFunction(call) if call.args.iter().any(is_string_literal))
            }
            CastRule::AfterCoercion => {
                matches!(expr, Expr::Cast(_) | Expr::WindowFunction(_)) || is_interval_parser(expr)
            }
        })
    };
    let search = plan.apply_expressions(|expr| {
        Ok(if expr.exists(is_candidate)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(plan));
    }

    let schema = merge_schema(&plan.inputs());
    let names = NamePreserver::new(&plan);
    let rewrite = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| match rule {
            CastRule::BeforeCoercion => Ok(cast_literal_arguments(expr, &schema)),
            CastRule::AfterCoercion => rewrite_expr(expr, &schema, zone),
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    };
    plan.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(rewrite),
        _ => rewrite(expr),
    })
}

fn is_string_literal(expr: &Expr) -> bool {
    expr.as_literal().is_some_and(|literal| literal.try_as_str().is_some())
}

fn cast_literal_arguments(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let mut has_changed = false;
    if let Expr::ScalarFunction(call) = &mut expr
        && call.args.iter().any(is_string_literal)
        && let Ok(fields) = call.args.iter().map(|it| Ok(it.to_field(schema)?.1)).collect::<Result<Vec<_>>>()
        && let Ok(parameters) = fields_with_udf(&fields, call.func.as_ref())
    {
        for (argument, parameter) in call.args.iter_mut().zip(parameters) {
            if is_string_literal(argument) && Kind::of(parameter.data_type()).is_some() {
                *argument = cast(argument.clone(), parameter.data_type().clone());
                has_changed = true;
            }
        }
    }
    Transformed::new_transformed(expr, has_changed)
}

/// Returns whether this is a call of the common dialect's parser, which has other rules for fractions.
fn is_interval_parser(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == "parse_interval")
}

fn rewrite_expr(expr: Expr, schema: &DFSchema, zone: Zone) -> Result<Transformed<Expr>> {
    let replacement = match &expr {
        Expr::Cast(cast) => replace_cast(&cast.expr, cast.field.data_type(), schema)?,
        Expr::ScalarFunction(call) if is_interval_parser(&expr) => {
            Some(function("cast_to_interval")?.call(call.args.clone()))
        }
        Expr::WindowFunction(call) => {
            check_frame(call, schema, zone)?;
            None
        }
        _ => None,
    };
    Ok(replacement.map_or(Transformed::no(expr), Transformed::yes))
}

fn replace_cast(value: &Expr, to: &DataType, schema: &DFSchema) -> Result<Option<Expr>> {
    let Ok(from) = value.get_type(schema) else { return Ok(None) };
    if !depends_on_session(&from, to) {
        return Ok(None);
    }
    if from.is_nested() {
        let message = "cannot convert the dates or times inside an array or a row";
        return Err(rejected("0A000", message, "cast each element, as in '2026-01-01'::timestamptz"));
    }
    let kind = Kind::of(to).unwrap_or(Kind::Text);
    let converted = convert(Operand { expr: value.clone(), data_type: from }, kind)?;
    Ok(Some(if kind.data_type() == *to { converted } else { cast(converted, to.clone()) }))
}

/// Returns whether a cast converts among strings and the kinds of dates and times, at any depth.
fn depends_on_session(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::List(from), DataType::List(to)) => depends_on_session(from.data_type(), to.data_type()),
        (DataType::Struct(from), DataType::Struct(to)) => from.iter().zip(to).any(|(field, by_position)| {
            let target = to.find(field.name()).map_or(by_position, |(_, by_name)| by_name);
            depends_on_session(field.data_type(), target.data_type())
        }),
        _ => match (Kind::of(from), Kind::of(to)) {
            (Some(from), Some(to)) => from != to,
            (Some(_), None) => is_string(to),
            (None, Some(_)) => is_string(from),
            (None, None) => false,
        },
    }
}

/// Rejects a `RANGE` offset whose length depends on the session's zone. `DataFusion` would measure it in UTC.
fn check_frame(call: &WindowFunction, schema: &DFSchema, zone: Zone) -> Result<()> {
    let depends_on_zone = |bound: &WindowFrameBound| match bound {
        WindowFrameBound::Preceding(ScalarValue::IntervalMonthDayNano(Some(offset)))
        | WindowFrameBound::Following(ScalarValue::IntervalMonthDayNano(Some(offset))) => {
            (offset.months != 0 && zone != Zone::UTC) || (offset.days != 0 && matches!(zone, Zone::Named(_)))
        }
        _ => false,
    };
    let frame = &call.params.window_frame;
    if (depends_on_zone(&frame.start_bound) || depends_on_zone(&frame.end_bound))
        && let [key] = call.params.order_by.as_slice()
        && Kind::of(&key.expr.get_type(schema)?) == Some(Kind::Instant)
    {
        let message =
            "a RANGE of days or months over timestamp with time zone is supported only in the time zone UTC";
        return Err(rejected("0A000", message, "write hours, as in '24 hours', or order by time::timestamp"));
    }
    Ok(())
}
