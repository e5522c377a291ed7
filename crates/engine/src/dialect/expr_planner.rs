//! A planner hook for the type-dependent differences from `DuckDB`. For example, `DataFusion` would let integers
//! overflow silently, and would truncate integer division.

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
use query_wire::{QueryError, QueryErrorKind};

use crate::dialect::comparisons::Operand;
use crate::dialect::temporal::{INTERVAL, interval_key};
use crate::error::{invalid_query, unknown_name};
use engine_rows::sql_type_name;

/// Placeholder functions, whose calls the planner hook replaces. They are registered only so that their names resolve.
const PLACEHOLDER_FUNCTIONS: [&str; 4] = ["double_if_decimal", "widened_if_whole", "in_utc", "epoch_ms"];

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

pub(super) fn functions() -> [ScalarUDF; 4] {
    PLACEHOLDER_FUNCTIONS.map(|name| {
        let run = move |_: &[ColumnarValue]| plan_err!("{name} takes one value");
        create_udf(name, Vec::new(), DataType::Null, Volatility::Immutable, Arc::new(run))
    })
}

impl ExprPlanner for DialectPlanner {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{
            Divide, DuckIntegerDivide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus,
        };
        let compares = matches!(raw.op, Eq | NotEq | Lt | LtEq | Gt | GtEq);
        // Leave operators other than comparisons and arithmetic, such as `AND`, unchanged without inferring their
        // operand types. Inference walks the whole expression, which would be slow for a predicate with thousands of
        // terms.
        if !compares && !matches!(raw.op, Plus | Minus | Multiply | Divide | DuckIntegerDivide | Modulo) {
            return Ok(PlannerResult::Original(raw));
        }
        let left = Operand::new(raw.left, schema);
        let right = Operand::new(raw.right, schema);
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
        let are_numbers = types.iter().all(DataType::is_numeric);
        let as_type = |to: DataType| [&raw.left, &raw.right].map(|side| cast(side.clone(), to.clone()));
        let checked = |function: &ScalarUDF| function.call(as_type(DataType::Int64).into());
        Ok(PlannerResult::Planned(match raw.op {
            Plus if are_integers => checked(&self.add),
            Minus if are_integers => checked(&self.subtract),
            Multiply if are_integers => checked(&self.multiply),
            Divide if are_numbers => {
                let [left, right] = as_type(DataType::Float64);
                left / right
            }
            DuckIntegerDivide
                if types.iter().all(is_integral) && !types.iter().all(DataType::is_signed_integer) =>
            {
                // `DataFusion` divides integers as decimals unless both are signed, which would keep a fraction. So
                // subtract the remainder first.
                let remainder = raw.left.clone() % raw.right.clone();
                cast((raw.left - remainder) / raw.right, DataType::Decimal128(38, 0))
            }
            DuckIntegerDivide => raw.left / raw.right,
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }

    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let name = raw.func.name();
        let is_rewritten = PLACEHOLDER_FUNCTIONS.contains(&name)
            || ["character_length", "contains", "date_part", "to_timestamp"].contains(&name);
        if !is_rewritten {
            return Ok(PlannerResult::Original(raw));
        }
        let Some((first, rest)) = raw.args.split_first() else {
            return Ok(PlannerResult::Original(raw));
        };
        let data_type = first.get_type(schema)?;
        let value = first.clone();
        let milliseconds = DataType::Timestamp(TimeUnit::Millisecond, None);
        Ok(PlannerResult::Planned(match (name, rest, &data_type) {
            ("widened_if_whole", [], _) if data_type.is_integer() => cast(value, DataType::Decimal128(28, 0)),
            ("widened_if_whole", [], DataType::Boolean) => cast(value, DataType::Int64),
            // `AT TIME ZONE` returns an instant, whose date parts must be taken in the session's time zone (UTC).
            ("in_utc", [], DataType::Timestamp(unit, Some(_))) => {
                cast(value, DataType::Timestamp(*unit, Some("UTC".into())))
            }
            // Convert the seconds to whole microseconds first. A double lacks nanosecond precision, so a fraction of
            // .123 would become .122999.
            ("to_timestamp", [], DataType::Float64) => {
                let microseconds = cast(value * lit(1e6), DataType::Int64);
                raw.func.call(vec![cast(microseconds, DataType::Timestamp(TimeUnit::Microsecond, None))])
            }
            ("double_if_decimal", [], DataType::Decimal128(..)) => cast(value, DataType::Float64),
            ("widened_if_whole" | "in_utc" | "double_if_decimal", [], _) => value,
            ("date_part", [duration], _) if matches!(duration.get_type(schema)?, DataType::Duration(_)) => {
                raw.func.call(vec![value, interval_key(duration.clone(), &INTERVAL)])
            }
            ("epoch_ms", [], _) if data_type.is_numeric() => cast(cast(value, DataType::Int64), milliseconds),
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
        let mut expr = Expr::Column(Column::from((table, field)));
        let mut field = field;
        for name in path {
            let Ok(inner) = find_field(field.name(), field.data_type(), name) else {
                let missing = MissingField {
                    parent: field.clone(),
                    name: name.clone(),
                    signature: Signature::nullary(Volatility::Immutable),
                };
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
            && let Some(Some(name)) = name.try_as_str()
            && let Ok(data_type @ DataType::Struct(_)) = raw.expr.get_type(schema)
        {
            let field = find_field("this struct", &data_type, name)?;
            return Ok(PlannerResult::Planned(get_field(raw.expr, field.name().as_str())));
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Returns whether a type holds only integers. Sums, and integer columns wider than 64 bits, are decimals with scale 0.
fn is_integral(data_type: &DataType) -> bool {
    data_type.is_integer() || matches!(data_type, DataType::Decimal128(_, 0))
}

/// Stands in for a reference to a missing struct field, and fails during type inference. If `expr_planner` failed while
/// planning the identifier, `DataFusion` would replace the error with its own.
#[derive(Debug, PartialEq, Eq, Hash)]
struct MissingField {
    parent: Field,
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for MissingField {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        let field = find_field(self.parent.name(), self.parent.data_type(), &self.name)?;
        Ok(field.data_type().clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        plan_err!("there is no field {}", self.name)
    }
}

/// Finds a struct field by name, ignoring case. `parent` names the struct in error messages.
fn find_field<'t>(parent: &str, data_type: &'t DataType, name: &str) -> Result<&'t Field> {
    let fields = match data_type {
        DataType::Struct(fields) => fields,
        DataType::List(_) => {
            return Err(invalid_query(format!("{parent} is a list: write {parent}[1].{name}, or unnest it")));
        }
        _ => {
            return Err(invalid_query(format!(
                "{parent} is {}, and has no fields. For JSON in a text, write {parent}->>'{name}'",
                sql_type_name(data_type)
            )));
        }
    };
    if let Some(field) = fields.iter().find(|field| field.name().to_lowercase() == name.to_lowercase()) {
        return Ok(field);
    }
    let error = QueryError::new(QueryErrorKind::Query, format!("{parent} has no field {name}"));
    Err(unknown_name(error, name, fields.iter().map(|field| field.name().as_str())))
}
