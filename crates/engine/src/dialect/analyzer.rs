//! An analyzer rule for the expressions that have no planner hook: casts, `IN`, `CASE`, sort keys, frames and NaN.
//!
//! It runs before `DataFusion`'s type coercion, so each cast that it sees is explicit. It changes no result's name or type.

use std::sync::Arc;

use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::round;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_nested::expr_fn::array_compact;
use datafusion::logical_expr::expr::{
    AggregateFunction, InSubquery, ScalarFunction, SetComparison, Sort, WindowFunction,
};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, merge_schema};
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, binary_expr,
    cast, lit, try_cast, when,
};
use datafusion::optimizer::AnalyzerRule;
use engine_rows::{arg_extreme_functions, is_string, query_error, sql_type_name, total_function_for};

use crate::dialect::comparisons::{Operand, common_nested_type, nested_order};
use crate::dialect::frames::{rewrite_frame, with_wide_range_keys};
use crate::dialect::json_path::as_json;
use crate::dialect::keys::{merge_equal_keys, normalize, normalize_zeros, replace_by_key};
use crate::dialect::rounding::{round_to_places, round_to_precision, with_rounded_members};
use crate::dialect::simplifier_guards::guard;
use crate::dialect::strings::parse_list;
use crate::dialect::temporal::{INTERVAL, parse_interval, try_parse_interval};
use crate::dialect::udf::from_kernel;
use crate::dialect::volatility::volatile_operand_error;

/// The functions that can return NaN even if no argument is NaN.
const NAN_SOURCES: [&str; 14] = [
    "acos", "acosh", "asin", "atanh", "cos", "cot", "ln", "log", "log10", "log2", "power", "sin", "sqrt",
    "tan",
];

#[derive(Debug)]
pub(crate) struct DialectRule;

impl AnalyzerRule for DialectRule {
    fn name(&self) -> &'static str {
        "dialect"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(rewrite_node)?.data)
    }
}

fn rewrite_node(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let rewriter = Rewriter { schema: merge_schema(&plan.inputs()) };
    if let LogicalPlan::Sort(sort) = &mut plan {
        rewriter.rewrite_sort_keys(&mut sort.expr);
    }
    let names = NamePreserver::new(&plan);
    let rewrite = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| rewriter.rewrite(expr).map(Transformed::yes))?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    };
    let rewritten = plan.map_expressions(|expr| match expr {
        // Each member of a grouping set is an output column, whose name must be preserved.
        Expr::GroupingSet(_) => expr.map_children(rewrite),
        _ => rewrite(expr),
    })?;
    let plan = with_wide_range_keys(with_aliased_windows(rewritten.data), &rewriter.schema)?;
    merge_equal_keys(plan, &rewriter.schema).map(Transformed::yes)
}

/// Gives all calls of a window an alias. `DataFusion` spells a shared sort key differently in calls with and without one,
/// and then asserts that the keys are equal.
fn with_aliased_windows(mut plan: LogicalPlan) -> LogicalPlan {
    if let LogicalPlan::Window(window) = &mut plan
        && window.window_expr.len() > 1
    {
        for call in window.window_expr.iter_mut().filter(|call| !matches!(call, Expr::Alias(_))) {
            let name = call.schema_name().to_string();
            *call = call.clone().alias(name);
        }
    }
    plan
}

/// Rewrites an expression that is evaluated while planning, before the rule runs.
pub(super) fn rewrite_constant(expr: Expr) -> Result<Expr> {
    let rewriter = Rewriter { schema: DFSchema::empty() };
    Ok(expr.transform_up(|expr| rewriter.rewrite(expr).map(Transformed::yes))?.data)
}

struct Rewriter {
    schema: DFSchema,
}

impl Rewriter {
    fn rewrite(&self, mut expr: Expr) -> Result<Expr> {
        match &mut expr {
            Expr::Cast(cast) => {
                self.rewrite_cast_input(&mut cast.expr, cast.field.data_type(), false)?;
            }
            Expr::TryCast(cast) => {
                self.rewrite_cast_input(&mut cast.expr, cast.field.data_type(), true)?;
            }
            Expr::BinaryExpr(binary) => self.rewrite_comparison(binary)?,
            Expr::InList(list) => self.coerce_candidates(&mut list.expr, &mut list.list)?,
            Expr::Case(case) => self.rewrite_case(case)?,
            Expr::InSubquery(InSubquery { expr, subquery, .. }) => {
                self.rewrite_subquery_comparison(expr, Operator::Eq, subquery)?;
            }
            Expr::SetComparison(SetComparison { expr, op, subquery, .. }) => {
                self.rewrite_subquery_comparison(expr, *op, subquery)?;
            }
            Expr::AggregateFunction(call) => self.rewrite_aggregate(call)?,
            Expr::WindowFunction(call) => self.rewrite_window(call)?,
            Expr::Negative(value)
                if let Ok(integer) = value.get_type(&self.schema)
                    && integer.is_signed_integer() =>
            {
                // `DataFusion`'s negation wraps around at the smallest integer.
                let negate =
                    from_kernel("negate", [integer.clone()], integer, |[values]| Ok(numeric::neg(values)?));
                return Ok(negate.call(vec![Expr::clone(value)]));
            }
            Expr::ScalarFunction(call) if call.name().starts_with("array_has") => {
                self.rewrite_list_search(call)?;
                // `DataFusion` does not look at a list if the other one is empty, and would miss that it is NULL.
                // A volatile list must not be evaluated twice.
                let stable_lists = call.args.iter().filter(|list| !list.is_volatile());
                if call.name() != "array_has"
                    && let Some(are_known) = conjunction(stable_lists.cloned().map(Expr::is_not_null))
                {
                    return when(are_known, expr).end();
                }
                // It also simplifies a search in an empty constant to false, even if the value is NULL.
                if let [list, wanted] = call.args.as_slice()
                    && may_be_empty_constant(list)?
                    && !wanted.is_volatile()
                {
                    return when(wanted.clone().is_not_null(), expr).end();
                }
            }
            Expr::ScalarFunction(call) => {
                let replacement = self.rewrite_comparing_function(call)?;
                if let Some(replacement) = replacement.or_else(|| round_to_places(call, &self.schema)) {
                    return Ok(cast(replacement, expr.get_type(&self.schema)?));
                }
            }
            _ => {}
        }
        guard(self.with_canonical_nans(expr), &self.schema)
    }

    fn operand(&self, expr: &Expr) -> Operand {
        Operand::new(expr.clone(), &self.schema)
    }

    fn has_type(&self, expr: &Expr, data_type: &DataType) -> bool {
        expr.get_type(&self.schema).is_ok_and(|actual| actual == *data_type)
    }

    /// Adjusts the input of a cast. Arrow would truncate fractions instead of rounding, convert between numbers and
    /// dates as days since 1970, parse an interval without a unit as months, and wrap any value in a list.
    fn rewrite_cast_input(&self, input: &mut Expr, to: &DataType, is_try_cast: bool) -> Result<()> {
        let Operand { expr, data_type: from } = self.operand(input);
        let rejected = |hint: &str| {
            Err(query_error(format!("cannot cast {} to {}", sql_type_name(&from), sql_type_name(to)), hint))
        };
        if (from.is_numeric() && *to == DataType::Date32) || (from == DataType::Date32 && to.is_numeric()) {
            return rejected(
                "quote a date, as in '2026-01-01', or count days from DATE '1970-01-01' with + and -",
            );
        }

        let whole = with_rounded_members(&from, to);
        if to.is_integer() && from.is_numeric() && !from.is_integer() {
            *input = round(vec![expr]);
        } else if whole != from {
            *input = if is_try_cast { try_cast(expr, whole) } else { cast(expr, whole) };
        } else if let Some(rounded) = round_to_precision(&expr, &from, to, is_try_cast) {
            *input = rounded;
        } else if *to == DataType::Boolean && (from.is_integer() || from.is_floating()) {
            // `DataFusion` prunes files by casting their bounds, but both -1 and 1 are true, and the 0 between them is not.
            *input = expr.not_eq(lit(ScalarValue::new_zero(&from)?));
        } else if *to == INTERVAL && is_string(&from) {
            *input = if is_try_cast { try_parse_interval(expr) } else { parse_interval(expr) };
        } else if let DataType::List(element) = to
            && !from.is_nested()
            && !from.is_null()
        {
            if !is_string(&from) {
                return rejected("write a list in brackets, as in [x]");
            }
            if element.data_type().is_nested() {
                return rejected("cast it to VARCHAR[], and read the elements with ->");
            }
            *input = parse_list(expr, is_try_cast);
        }
        Ok(())
    }

    /// Checks and rewrites a comparison. `expr_planner` has already coerced the operands of `=`, `<>`, `<`, `<=`, `>`
    /// and `>=`, unless the comparison comes from `ALL`.
    fn rewrite_comparison(&self, binary: &mut BinaryExpr) -> Result<()> {
        match binary.op {
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
                self.coerce_candidates(&mut binary.left, [&mut *binary.right])?;
            }
            Operator::Eq => self.operand(&binary.left).ensure_comparable(&self.operand(&binary.right))?,
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                let left = self.operand(&binary.left);
                let right = self.operand(&binary.right);
                left.ensure_comparable(&right)?;
                if let Some(order) = nested_order(&left, &right) {
                    *binary.left = order;
                    *binary.right = lit(0_i64);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Coerces a value and the candidates that it is compared with, as in `IN` and `CASE value WHEN`.
    fn coerce_candidates<'e>(
        &self,
        value: &mut Expr,
        candidates: impl IntoIterator<Item = &'e mut Expr>,
    ) -> Result<()> {
        let mut candidates: Vec<_> = candidates.into_iter().collect();
        let original = self.operand(value);
        for candidate in &candidates {
            let converted = original.coerce_for_comparison(&self.operand(candidate))?;
            if converted != original.expr {
                *value = converted;
            }
        }
        let value = self.operand(value);
        for candidate in &mut candidates {
            let operand = self.operand(candidate);
            **candidate = match operand.as_exact_decimal() {
                // Compare an integer with a double literal as a decimal. Otherwise that one double would make
                // `DataFusion` coerce all other candidates to doubles.
                Some(exact) if value.data_type.is_integer() => exact,
                _ => operand.coerce_for_comparison(&value)?,
            };
        }
        Ok(())
    }

    /// Makes `array_has`, `array_has_any` and `array_has_all` compare as `=` does. They would find NULL, and miss -0.0.
    fn rewrite_list_search(&self, call: &mut ScalarFunction) -> Result<()> {
        let [list, wanted] = call.args.as_mut_slice() else { return Ok(()) };
        let Operand { expr, data_type: DataType::List(element) } = self.operand(list) else { return Ok(()) };
        let sought = self.operand(wanted);
        if call.func.name() == "array_has" {
            sought.ensure_comparable(&Operand { expr, data_type: element.data_type().clone() })?;
        } else if matches!(sought.data_type, DataType::List(_)) {
            *wanted = array_compact(sought.expr);
        }
        normalize_zeros(list, &self.schema);
        normalize_zeros(wanted, &self.schema);
        Ok(())
    }

    fn rewrite_case(&self, case: &mut Case) -> Result<()> {
        if let Some(value) = &mut case.expr {
            self.coerce_candidates(value, case.when_then_expr.iter_mut().map(|(when, _)| &mut **when))?;
            for key in case.when_then_expr.iter_mut().map(|(when, _)| when).chain([value]) {
                normalize_zeros(key, &self.schema);
            }
        }
        Ok(())
    }

    fn rewrite_subquery_comparison(
        &self,
        value: &mut Expr,
        op: Operator,
        subquery: &mut Subquery,
    ) -> Result<()> {
        let schema = subquery.subquery.schema();
        let columns: Vec<_> =
            schema.columns().into_iter().map(|column| Operand::new(Expr::Column(column), schema)).collect();
        let [column] = columns.as_slice() else {
            if let Expr::ScalarFunction(row) = value {
                for (element, column) in row.args.iter().zip(&columns) {
                    self.operand(element).ensure_comparable(column)?;
                }
            }
            return Ok(());
        };
        let outer = self.operand(value);
        *value = outer.coerce_for_comparison(column)?;
        let mut key = column.coerce_for_comparison(&outer)?;
        // `DataFusion` runs this subquery comparison as a hash join, which fails to match equal structs and lists. So
        // both sides are compared as JSON.
        if op == Operator::Eq
            && let Some(common) = common_nested_type(&outer, column)
        {
            *value = as_json(cast(outer.expr, common.clone()));
            key = as_json(cast(key, common));
        }
        if key != column.expr {
            let plan = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
            subquery.subquery = Arc::new(plan.project([key.alias("subquery_key")])?.build()?);
        }
        Ok(())
    }

    /// Rewrites `nullif`, `greatest` or `least` as a `CASE` where the built-in kernel would compare differently from
    /// `=` or `<`.
    fn rewrite_comparing_function(&self, call: &ScalarFunction) -> Result<Option<Expr>> {
        let op = match call.name() {
            "nullif" => Operator::Eq,
            "greatest" => Operator::Gt,
            "least" => Operator::Lt,
            _ => return Ok(None),
        };

        let operands: Vec<_> = call.args.iter().map(|argument| self.operand(argument)).collect();
        let Some((first, others)) = operands.split_first() else { return Ok(None) };
        for other in others {
            first.ensure_comparable(other)?;
        }

        let compare = |left: &Operand, right: &Operand| -> Result<Expr> {
            Ok(binary_expr(left.coerce_for_comparison(right)?, op, right.coerce_for_comparison(left)?))
        };
        let has = |data_type| operands.iter().any(|operand| operand.data_type == data_type);
        if has(INTERVAL) && call.args.iter().any(Expr::is_volatile) {
            return Err(volatile_operand_error(&format!("{} of intervals", call.name())));
        }

        match (op, others) {
            // The `nullif` kernel treats -0.0 and 0.0 as different.
            (Operator::Eq, [other])
                if has(INTERVAL) || (has(DataType::Float64) && !first.expr.is_volatile()) =>
            {
                when(compare(first, other)?, lit(ScalarValue::Null)).otherwise(first.expr.clone()).map(Some)
            }
            (Operator::Gt | Operator::Lt, _) if has(INTERVAL) => {
                let mut best = first.clone();
                for other in others {
                    let is_better = compare(other, &best)?.or(best.expr.clone().is_null());
                    best = self.operand(&when(is_better, other.expr.clone()).otherwise(best.expr)?);
                }
                Ok(Some(best.expr))
            }
            _ => Ok(None),
        }
    }

    fn rewrite_aggregate(&self, call: &mut AggregateFunction) -> Result<()> {
        if let ("arg_min" | "arg_max", [_, key]) = (call.func.name(), call.params.args.as_mut_slice()) {
            replace_by_key(key, &self.schema);
        }

        if let [value] = call.params.args.as_slice()
            && matches!(call.func.name(), "min" | "max")
            && self.has_type(value, &INTERVAL)
        {
            if value.is_volatile() {
                return Err(volatile_operand_error(&format!("{} of intervals", call.func.name())));
            }
            call.params.order_by = vec![value.clone().sort(call.func.name() == "min", false)];
            call.params.distinct = false;
            call.func = first_value_udaf();
        }

        if let [value] = call.params.args.as_slice()
            && let Some(function) = total_function_for(&call.func, &self.operand(value).data_type)
        {
            call.func = function;
        }

        self.rewrite_estimated_values(call.func.name(), &mut call.params.args);
        self.rewrite_sort_keys(&mut call.params.order_by);
        if call.params.distinct {
            self.rewrite_distinct_arguments(call.func.name(), &mut call.params.args);
            // With `DISTINCT`, the sort keys must be among the arguments.
            if let Some(last) = call.params.order_by.last_mut() {
                normalize_zeros(&mut last.expr, &self.schema);
            }
        }
        Ok(())
    }

    /// Lets `approx_distinct` count floats by their text, because it does not take them.
    fn rewrite_estimated_values(&self, function: &str, arguments: &mut [Expr]) {
        if let ("approx_distinct", [value]) = (function, arguments)
            && self.operand(value).data_type.is_floating()
        {
            normalize_zeros(value, &self.schema);
            *value = cast(value.clone(), DataType::Utf8);
        }
    }

    fn rewrite_distinct_arguments(&self, function: &str, arguments: &mut [Expr]) {
        for argument in arguments.iter_mut().filter(|argument| argument.as_literal().is_none()) {
            normalize_zeros(argument, &self.schema);
            // The other aggregates return the intervals, which must keep their months.
            if function == "count" {
                replace_by_key(argument, &self.schema);
            }
        }
    }

    fn rewrite_window(&self, call: &mut WindowFunction) -> Result<()> {
        // Intervals are compared by their keys, but the result must keep its months.
        if let (name @ ("min" | "max"), [value]) = (call.fun.name(), call.params.args.as_slice())
            && self.has_type(value, &INTERVAL)
        {
            if value.is_volatile() {
                return Err(volatile_operand_error(&format!("{name} of intervals")));
            }
            let [arg_max, arg_min] = arg_extreme_functions();
            call.fun = Arc::new(if name == "max" { arg_max } else { arg_min }).into();
            call.params.args.push(value.clone().unalias());
            call.params.distinct = false;
        }
        if let ("min" | "max", [key]) | ("arg_min" | "arg_max", [_, key]) =
            (call.fun.name(), call.params.args.as_mut_slice())
        {
            replace_by_key(key, &self.schema);
        }

        if let (name @ ("lag" | "lead"), [value, _, default]) = (call.fun.name(), call.params.args.as_slice())
            && self.operand(value).data_type.is_integer()
            && matches!(default.as_literal(), Some(ScalarValue::Float64(Some(number))) if number.fract() != 0.0)
        {
            return Err(query_error(
                format!("the default of {name} has a fraction, but its value is an integer"),
                format!("cast the value, as in {name}(x::DOUBLE, 1, 0.5)"),
            ));
        }
        if let ("nth_value", [_, Expr::Literal(ScalarValue::Int64(Some(..0)), _)]) =
            (call.fun.name(), call.params.args.as_slice())
        {
            return Err(query_error(
                "nth_value takes no negative position",
                "reverse the window's ORDER BY and its frame",
            ));
        }

        self.rewrite_estimated_values(call.fun.name(), &mut call.params.args);
        if call.params.distinct {
            self.rewrite_distinct_arguments(call.fun.name(), &mut call.params.args);
        }
        let sort_keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
        for key in call.params.partition_by.iter_mut().chain(sort_keys) {
            normalize(key, &self.schema);
        }
        rewrite_frame(call, &self.schema)
    }

    /// The last key keeps its zeros, whose order is then free, so that a sort by one column can still prune files.
    fn rewrite_sort_keys(&self, keys: &mut [Sort]) {
        let Some((last, others)) = keys.split_last_mut() else { return };
        replace_by_key(&mut last.expr, &self.schema);
        for key in others {
            normalize(&mut key.expr, &self.schema);
        }
    }

    /// Wraps a computed double so that all its NaNs have the same sign, and compare as equal. Stored columns have no
    /// NaN and are not wrapped, so filters on them still prune files.
    fn with_canonical_nans(&self, expr: Expr) -> Expr {
        let may_create_nan = match &expr {
            Expr::BinaryExpr(binary) => binary.op.is_numerical_operators(),
            Expr::Negative(_) => true,
            Expr::ScalarFunction(call) => NAN_SOURCES.contains(&call.name()),
            _ => false,
        };
        if !may_create_nan || !self.has_type(&expr, &DataType::Float64) {
            return expr;
        }
        let canonical = from_kernel("canonical_nans", [DataType::Float64], DataType::Float64, |[values]| {
            Ok(engine_rows::canonical_nans(values))
        });
        canonical.call(vec![expr])
    }
}

/// Returns whether `list` is a constant whose elements are not written out. A search among written elements stays as it
/// is, because it becomes an `IN` that prunes chunks.
fn may_be_empty_constant(list: &Expr) -> Result<bool> {
    let has_elements = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => call.name() == "make_array" && !call.args.is_empty(),
        Expr::Literal(ScalarValue::List(list), _) => !list.values().is_empty(),
        _ => false,
    };
    Ok(!list.any_column_refs() && !list.exists(|expr| Ok(has_elements(expr)))?)
}
