//! The differences from `DuckDB` that depend on the types of values. `DataFusion` would let whole numbers overflow in silence,
//! and would cut the fraction off a quotient.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Datum};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{Column, DFSchema, ScalarValue, TableReference, plan_err};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::functions::math::expr_fn::round;
use datafusion::functions_nested::expr_fn::{array_has, array_length};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, GetFieldAccess, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, cast, create_udf, lit,
};
use datafusion::physical_expr_common::datum::apply;
use datafusion::sql::sqlparser::ast::BinaryOperator;
use query_wire::{Cause, Fault};

use crate::dialect::times::{INTERVAL, in_days, with_seconds};
use crate::fault::{unknown, wrong};
use engine_rows::{is_text, sql_name};

/// The planner replaces each call of these. They are registered only so that their names are known.
const REPLACED: [&str; 4] = ["double_if_decimal", "widened_if_whole", "rounded_if_fraction", "epoch_ms"];

#[derive(Debug)]
struct Typed {
    add: ScalarUDF,
    subtract: ScalarUDF,
    multiply: ScalarUDF,
    in_days: ScalarUDF,
}

pub(crate) fn planner() -> Arc<dyn ExprPlanner> {
    let checked = |name, kernel: fn(&dyn Datum, &dyn Datum) -> Result<ArrayRef, ArrowError>| {
        let run = move |values: &[ColumnarValue]| {
            let [left, right] = values else { return plan_err!("an operator has two sides") };
            apply(left, right, kernel)
        };
        create_udf(name, vec![DataType::Int64; 2], DataType::Int64, Volatility::Immutable, Arc::new(run))
    };
    Arc::new(Typed {
        add: checked("add", numeric::add),
        subtract: checked("subtract", numeric::sub),
        multiply: checked("multiply", numeric::mul),
        in_days: in_days(),
    })
}

pub(super) fn functions() -> [ScalarUDF; 4] {
    REPLACED.map(|name| {
        let run = move |_: &[ColumnarValue]| plan_err!("{name} takes one value");
        create_udf(name, Vec::new(), DataType::Null, Volatility::Immutable, Arc::new(run))
    })
}

impl Typed {
    /// Converts one side of an operator, given its own type and that of the other side.
    fn fitted(&self, side: Expr, (own, other): (&DataType, &DataType), compares: bool) -> Expr {
        let is_length = |of: &DataType| matches!(of, DataType::Interval(_) | DataType::Duration(_));
        let (is_length, others_is_length) = (is_length(own), is_length(other));
        match (&side, other) {
            _ if compares
                && (is_length || is_text(own))
                && (others_is_length || is_text(other))
                && (is_length || others_is_length) =>
            {
                self.in_days.call(vec![cast(side, INTERVAL)])
            }
            // A date would stay a date, and lose the hours.
            _ if *own == DataType::Date32 && others_is_length => {
                cast(side, DataType::Timestamp(TimeUnit::Microsecond, None))
            }
            // In nanoseconds, the year 9999 would be too large.
            (
                Expr::Literal(ScalarValue::Utf8(Some(text)), _),
                DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _),
            ) if compares => cast(lit(with_seconds(text)), other.clone()),
            // The shortest text of a double is what was typed.
            (Expr::Literal(ScalarValue::Float64(Some(number)), _), DataType::Decimal128(..)) => {
                let text = number.to_string();
                let (digits, scale) = (
                    text.bytes().filter(u8::is_ascii_digit).count(),
                    text.split('.').nth(1).map_or(0, str::len),
                );
                let exact = u8::try_from(digits)
                    .ok()
                    .filter(|digits| (1..=18).contains(digits))
                    .zip(i8::try_from(scale).ok());
                exact.map_or(side, |(digits, scale)| cast(lit(text), DataType::Decimal128(digits, scale)))
            }
            _ => side,
        }
    }
}

impl ExprPlanner for Typed {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{
            Divide, DuckIntegerDivide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus,
        };
        let compares = matches!(raw.op, Eq | NotEq | Lt | LtEq | Gt | GtEq);
        // Finding a type walks the whole expression, which would take long in a condition with thousands of parts.
        if !compares && !matches!(raw.op, Plus | Minus | Multiply | Divide | DuckIntegerDivide | Modulo) {
            return Ok(PlannerResult::Original(raw));
        }
        let types = [&raw.left, &raw.right].map(|side| side.get_type(schema).unwrap_or(DataType::Null));
        let [of_left, of_right] = &types;
        let (left, right) = (
            self.fitted(raw.left, (of_left, of_right), compares),
            self.fitted(raw.right, (of_right, of_left), compares),
        );
        let raw = RawBinaryExpr { op: raw.op, left, right };
        let (are_whole, are_numbers) =
            (types.iter().all(DataType::is_integer), types.iter().all(DataType::is_numeric));
        let as_type = |of: DataType| [&raw.left, &raw.right].map(|side| cast(side.clone(), of.clone()));
        let checked = |function: &ScalarUDF| function.call(as_type(DataType::Int64).into());
        Ok(PlannerResult::Planned(match raw.op {
            Plus if are_whole => checked(&self.add),
            Minus if are_whole => checked(&self.subtract),
            Multiply if are_whole => checked(&self.multiply),
            Divide if are_numbers => {
                let [left, right] = as_type(DataType::Float64);
                left / right
            }
            DuckIntegerDivide => raw.left / raw.right,
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }

    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let name = raw.func.name();
        let (Some((first, rest)), true) = (
            raw.args.split_first(),
            REPLACED.contains(&name) || ["character_length", "contains", "date_part"].contains(&name),
        ) else {
            return Ok(PlannerResult::Original(raw));
        };
        let (of, value) = (first.get_type(schema)?, first.clone());
        let milliseconds = DataType::Timestamp(TimeUnit::Millisecond, None);
        Ok(PlannerResult::Planned(match (name, rest, &of) {
            ("widened_if_whole", [], _) if of.is_integer() => cast(value, DataType::Decimal128(28, 0)),
            ("widened_if_whole", [], DataType::Boolean) => cast(value, DataType::Int64),
            ("rounded_if_fraction", [], _) if of.is_numeric() && !of.is_integer() => round(vec![value]),
            ("double_if_decimal", [], DataType::Decimal128(..)) => cast(value, DataType::Float64),
            ("widened_if_whole" | "rounded_if_fraction" | "double_if_decimal", [], _) => value,
            ("date_part", [length], _) if matches!(length.get_type(schema)?, DataType::Duration(_)) => {
                raw.func.call(vec![value, self.in_days.call(vec![cast(length.clone(), INTERVAL)])])
            }
            ("epoch_ms", [], _) if of.is_numeric() => cast(cast(value, DataType::Int64), milliseconds),
            ("epoch_ms", [], _) => cast(cast(value, milliseconds), DataType::Int64),
            ("character_length", [], DataType::List(_)) => cast(array_length(value), DataType::Int64),
            ("contains", [item], DataType::List(_)) => array_has(value, item.clone()),
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }

    fn plan_compound_identifier(
        &self,
        field: &Field,
        table: Option<&TableReference>,
        path: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let (mut expr, mut field) = (Expr::Column(Column::from((table, field))), field);
        for name in path {
            let Ok(inner) = field_in(field.name(), field.data_type(), name) else {
                let missing = NoField(field.clone(), name.clone(), Signature::nullary(Volatility::Immutable));
                return Ok(PlannerResult::Planned(ScalarUDF::new_from_impl(missing).call(Vec::new())));
            };
            field = inner;
            expr = get_field(expr, field.name().as_str());
        }
        Ok(PlannerResult::Planned(expr))
    }

    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        if let GetFieldAccess::NamedStructField { name } = &raw.field_access
            && let (Some(Some(name)), Ok(of @ DataType::Struct(_))) =
                (name.try_as_str(), raw.expr.get_type(schema))
        {
            let field = field_in("this struct", &of, name)?;
            return Ok(PlannerResult::Planned(get_field(raw.expr, field.name().as_str())));
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Fails when it is asked for its type. `DataFusion` ignores an error in the planning of a path, and then reports its own.
#[derive(Debug, PartialEq, Eq, Hash)]
struct NoField(Field, String, Signature);

impl ScalarUDFImpl for NoField {
    fn name(&self) -> &str {
        &self.1
    }

    fn signature(&self) -> &Signature {
        &self.2
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        field_in(self.0.name(), self.0.data_type(), &self.1).map(|field| field.data_type().clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        plan_err!("there is no field {}", self.1)
    }
}

/// Finds a field of a struct, whatever its case.
fn field_in<'t>(owner: &str, of: &'t DataType, name: &str) -> Result<&'t Field> {
    let fields = match of {
        DataType::Struct(fields) => fields,
        DataType::List(_) => {
            return Err(wrong(format!("{owner} is a list: write {owner}[1].{name}, or unnest it")));
        }
        _ => {
            return Err(wrong(format!(
                "{owner} is {}, and has no fields. For JSON in a text, write {owner}->>'{name}'",
                sql_name(of)
            )));
        }
    };
    fields
        .iter()
        .find(|field| field.name().to_lowercase() == name.to_lowercase())
        .map(AsRef::as_ref)
        .ok_or_else(|| {
            let fault = Fault::new(Cause::Query, format!("{owner} has no field {name}"));
            unknown(fault, name, fields.iter().map(|field| field.name().as_str()))
        })
}
