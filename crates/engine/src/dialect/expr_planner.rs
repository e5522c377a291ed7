//! A planner hook for operators. It adds `//` and the scaling of intervals, and rejects what
//! `DataFusion` would get silently wrong, such as an integer overflow.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Datum};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarUDF, Volatility, cast, create_udf};
use datafusion::physical_expr_common::datum::apply;
use datafusion::sql::sqlparser::ast::BinaryOperator;

use crate::dialect::comparisons::Operand;
use crate::dialect::temporal::{is_interval, scale_interval};
use crate::dialect::udf::from_kernel;
use engine_rows::query_error;

/// The type of a sum of integers.
const HUGEINT: DataType = DataType::Decimal128(38, 0);

#[derive(Debug)]
struct DialectPlanner {
    add: ScalarUDF,
    subtract: ScalarUDF,
    multiply: ScalarUDF,
}

pub(crate) fn planner() -> Arc<dyn ExprPlanner> {
    let checked = |name, kernel: fn(&dyn Datum, &dyn Datum) -> Result<ArrayRef, ArrowError>| {
        let run = move |values: &[ColumnarValue]| {
            let [left, right] = values else { return plan_err!("an operator has two sides") };
            apply(left, right, kernel)
        };
        create_udf(name, vec![DataType::Int64; 2], DataType::Int64, Volatility::Immutable, Arc::new(run))
    };
    Arc::new(DialectPlanner {
        add: checked("add", numeric::add),
        subtract: checked("subtract", numeric::sub),
        multiply: checked("multiply", numeric::mul),
    })
}

impl ExprPlanner for DialectPlanner {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{
            And, Divide, DuckIntegerDivide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Or, Plus,
        };
        if matches!(raw.op, And | Or) {
            ensure_condition(&raw.left, &raw.op)?;
            ensure_condition(&raw.right, &raw.op)?;
        }

        let compares = matches!(raw.op, Eq | NotEq | Lt | LtEq | Gt | GtEq);
        // Leave operators other than comparisons and arithmetic, such as `AND`, unchanged without inferring their
        // operand types. Inference walks the whole expression, which would be slow for a predicate with thousands of
        // terms.
        if !compares && !matches!(raw.op, Plus | Minus | Multiply | Divide | DuckIntegerDivide | Modulo) {
            return Ok(PlannerResult::Original(raw));
        }

        let left = Operand::new(raw.left, schema);
        let right = Operand::new(raw.right, schema);
        if !compares && let Some(planned) = plan_temporal_arithmetic(&left, &raw.op, &right)? {
            return Ok(PlannerResult::Planned(planned));
        }

        let raw = if compares {
            RawBinaryExpr {
                op: raw.op,
                left: left.coerce_for_comparison(&right)?,
                right: right.coerce_for_comparison(&left)?,
            }
        } else {
            RawBinaryExpr {
                op: raw.op,
                left: left.coerce_for_arithmetic(&right),
                right: right.coerce_for_arithmetic(&left),
            }
        };

        let types = [left.data_type, right.data_type];
        let are_integers = types.iter().all(DataType::is_integer);
        let has_huge_literal = [&raw.left, &raw.right]
            .iter()
            .any(|side| matches!(side, Expr::Literal(ScalarValue::UInt64(_), _)));
        let as_type = |to: DataType| [&raw.left, &raw.right].map(|side| cast(side.clone(), to.clone()));
        let checked = |function: &ScalarUDF| function.call(as_type(DataType::Int64).into());
        Ok(PlannerResult::Planned(match raw.op {
            Plus if are_integers => checked(&self.add),
            Minus if are_integers => checked(&self.subtract),
            Multiply if are_integers => checked(&self.multiply),
            // `DataFusion` divides integers as decimals unless both are signed, which would keep a fraction.
            DuckIntegerDivide if are_integers && !has_huge_literal => {
                let [left, right] = as_type(DataType::Int64);
                left / right
            }
            DuckIntegerDivide if types.iter().all(is_integral) => {
                let divide = from_kernel("divide_integers", [HUGEINT; 2], HUGEINT, |[left, right]| {
                    Ok(Arc::new(engine_rows::divide_integers(left.as_primitive(), right.as_primitive())?))
                });
                divide.call(as_type(HUGEINT).into())
            }
            DuckIntegerDivide if types.iter().all(DataType::is_numeric) => {
                let [left, right] = as_type(DataType::Float64);
                left / right
            }
            DuckIntegerDivide => raw.left / raw.right,
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }
}

/// Rejects a literal in the place of a condition, as in `n = 1 OR 2`.
fn ensure_condition(operand: &Expr, operator: &BinaryOperator) -> Result<()> {
    match operand.as_literal() {
        Some(value) if !matches!(value, ScalarValue::Boolean(_) | ScalarValue::Null) => {
            let value = if value.data_type().is_numeric() { value.to_string() } else { format!("'{value}'") };
            Err(query_error(
                format!("{operator} takes conditions, and {value} is not one"),
                "repeat the column, as in n = 1 OR n = 2, or write n IN (1, 2)",
            ))
        }
        _ => Ok(()),
    }
}

/// Plans arithmetic between a number and an interval, and rejects it between a number and a timestamp.
fn plan_temporal_arithmetic(
    left: &Operand,
    operator: &BinaryOperator,
    right: &Operand,
) -> Result<Option<Expr>> {
    let (other, number) = if right.data_type.is_numeric() { (left, right) } else { (right, left) };
    if !number.data_type.is_numeric() {
        return Ok(None);
    }
    let scale = |is_division| Ok(Some(scale_interval(other.clone(), number.expr.clone(), is_division)));
    match operator {
        BinaryOperator::Multiply if is_interval(&other.data_type) => scale(false),
        BinaryOperator::Divide if is_interval(&left.data_type) => scale(true),
        BinaryOperator::Plus | BinaryOperator::Minus
            if matches!(other.data_type, DataType::Timestamp(..)) =>
        {
            Err(query_error(
                format!("cannot use {operator} between a timestamp and a number"),
                format!("give the number a unit, as in now() {operator} INTERVAL 30 DAY"),
            ))
        }
        _ => Ok(None),
    }
}

/// Returns whether a type holds only integers. Sums, and integer columns wider than 64 bits, are decimals with scale 0.
fn is_integral(data_type: &DataType) -> bool {
    data_type.is_integer() || matches!(data_type, DataType::Decimal128(_, 0))
}
