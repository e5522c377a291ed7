//! The differences from `DuckDB` that depend on the types of values. `DataFusion` would let whole numbers overflow in silence,
//! and would cut the fraction off a quotient.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Datum};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{Column, DFSchema, TableReference, plan_err};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::get_field;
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

use crate::dialect::comparisons::Operand;
use crate::dialect::times::{INTERVAL, interval_key};
use crate::fault::{unknown, wrong};
use engine_rows::sql_name;

/// The planner replaces each call of these. They are registered only so that their names are known.
const REPLACED: [&str; 4] = ["double_if_decimal", "widened_if_whole", "in_utc", "epoch_ms"];

#[derive(Debug)]
struct Typed {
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
    Arc::new(Typed {
        add: checked("add", numeric::add),
        subtract: checked("subtract", numeric::sub),
        multiply: checked("multiply", numeric::mul),
    })
}

pub(super) fn functions() -> [ScalarUDF; 4] {
    REPLACED.map(|name| {
        let run = move |_: &[ColumnarValue]| plan_err!("{name} takes one value");
        create_udf(name, Vec::new(), DataType::Null, Volatility::Immutable, Arc::new(run))
    })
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
        let [left, right] = [raw.left, raw.right].map(|side| Operand::new(side, schema));
        let raw = if compares {
            RawBinaryExpr {
                op: raw.op,
                left: left.compared_with(&right)?,
                right: right.compared_with(&left)?,
            }
        } else {
            RawBinaryExpr { op: raw.op, left: left.combined_with(&right), right: right.combined_with(&left) }
        };
        let types = [left.data_type, right.data_type];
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
            DuckIntegerDivide
                if types.iter().all(is_integral) && !types.iter().all(DataType::is_signed_integer) =>
            {
                // `DataFusion` divides these as decimals, which would keep a fraction.
                let remainder = raw.left.clone() % raw.right.clone();
                cast((raw.left - remainder) / raw.right, DataType::Decimal128(38, 0))
            }
            DuckIntegerDivide => raw.left / raw.right,
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }

    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let name = raw.func.name();
        let (Some((first, rest)), true) = (
            raw.args.split_first(),
            REPLACED.contains(&name)
                || ["character_length", "contains", "date_part", "to_timestamp"].contains(&name),
        ) else {
            return Ok(PlannerResult::Original(raw));
        };
        let (of, value) = (first.get_type(schema)?, first.clone());
        let milliseconds = DataType::Timestamp(TimeUnit::Millisecond, None);
        Ok(PlannerResult::Planned(match (name, rest, &of) {
            ("widened_if_whole", [], _) if of.is_integer() => cast(value, DataType::Decimal128(28, 0)),
            ("widened_if_whole", [], DataType::Boolean) => cast(value, DataType::Int64),
            // The result of AT TIME ZONE is an instant. Its parts are those of the session's zone.
            ("in_utc", [], DataType::Timestamp(unit, Some(_))) => {
                cast(value, DataType::Timestamp(*unit, Some("UTC".into())))
            }
            // A double has no exact nanoseconds, so .123 would become .122999.
            ("to_timestamp", [], DataType::Float64) => {
                let microseconds = cast(value * lit(1e6), DataType::Int64);
                raw.func.call(vec![cast(microseconds, DataType::Timestamp(TimeUnit::Microsecond, None))])
            }
            ("double_if_decimal", [], DataType::Decimal128(..)) => cast(value, DataType::Float64),
            ("widened_if_whole" | "in_utc" | "double_if_decimal", [], _) => value,
            ("date_part", [length], _) if matches!(length.get_type(schema)?, DataType::Duration(_)) => {
                raw.func.call(vec![value, interval_key(length.clone(), &INTERVAL)])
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

/// Sums, and columns of integers beyond 64 bits, are decimals without a scale.
fn is_integral(data_type: &DataType) -> bool {
    data_type.is_integer() || matches!(data_type, DataType::Decimal128(_, 0))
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
