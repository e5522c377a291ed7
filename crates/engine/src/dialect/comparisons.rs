//! Type checking and coercion for the operands of comparisons.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};
use engine_rows::{is_string, parse_interval, query_error, sql_type_name};

use crate::dialect::temporal::{interval_key, is_interval, with_seconds};
use crate::dialect::time_range::{is_distant, now_in_microseconds};
use crate::dialect::udf::from_kernel;

const BOOLEAN_LITERALS: [&str; 6] = ["true", "false", "t", "f", "1", "0"];

/// An expression with its type.
#[derive(Clone)]
pub(super) struct Operand {
    pub(super) expr: Expr,
    /// The expression's type, or `Null` if type inference fails. `DataFusion` reports that error later.
    pub(super) data_type: DataType,
}

/// A group of mutually comparable types. A comparison across families is rejected, because `DataFusion` would, for
/// example, compare a number with a date as days since 1970.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TypeFamily {
    DateTime,
    TimeOfDay,
    Interval,
    Boolean,
    Number,
}

impl TypeFamily {
    /// Returns a type's family (group of mutually comparable types). `None` for strings, which are parsed as the other
    /// operand's type, and for NULL and nested types.
    fn of(data_type: &DataType) -> Option<TypeFamily> {
        match data_type {
            DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => Some(TypeFamily::DateTime),
            DataType::Time32(_) | DataType::Time64(_) => Some(TypeFamily::TimeOfDay),
            DataType::Boolean => Some(TypeFamily::Boolean),
            _ if is_interval(data_type) => Some(TypeFamily::Interval),
            _ if data_type.is_numeric() => Some(TypeFamily::Number),
            _ => None,
        }
    }

    fn hint(self) -> &'static str {
        match self {
            TypeFamily::DateTime => {
                "quote a date, as in '2026-01-01', or convert Unix seconds with to_timestamp(1767225600)"
            }
            TypeFamily::TimeOfDay => "quote a time of day, as in '09:30:00'",
            TypeFamily::Interval => "give the interval a unit, as in INTERVAL 15 MINUTE",
            TypeFamily::Boolean | TypeFamily::Number => "write true or false",
        }
    }
}

impl Operand {
    pub(super) fn new(expr: Expr, schema: &DFSchema) -> Operand {
        Operand { data_type: expr.get_type(schema).unwrap_or(DataType::Null), expr }
    }

    /// Returns this operand, coerced for a comparison with `other`.
    pub(super) fn coerce_for_comparison(&self, other: &Operand) -> Result<Expr> {
        self.ensure_comparable(other)?;
        if is_interval(&self.data_type) || (is_string(&self.data_type) && is_interval(&other.data_type)) {
            return Ok(interval_key(self.expr.clone(), &self.data_type));
        }
        // `DataFusion` parses a string literal for the other types itself. For a timestamp, it would use nanosecond
        // precision, which overflows after the year 2262.
        if let Some(parsed) = self.parse_literal_like(other)?
            && let DataType::Boolean | DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _) =
                other.data_type
        {
            return Ok(parsed);
        }
        if let Some(now) = now_in_microseconds(self, other) {
            return Ok(now);
        }
        // Compare a decimal with a double as doubles. `DataFusion` would round the double to a decimal, and fail at a
        // NaN or a large value.
        if self.data_type.is_decimal() && other.data_type.is_floating() && other.as_exact_decimal().is_none()
        {
            return Ok(cast(self.expr.clone(), DataType::Float64));
        }
        Ok(self.coerce_for_arithmetic(other))
    }

    pub(super) fn as_string_literal(&self) -> Option<&str> {
        self.expr.as_literal()?.try_as_str()?
    }

    /// Casts a string literal to the type of `other`. `None` if this is no string literal, or `other` is a string, NULL or
    /// nested. Fails with a hint if the string is not a value of that type.
    pub(super) fn parse_literal_like(&self, other: &Operand) -> Result<Option<Expr>> {
        let Some((literal, family)) = self.as_string_literal().zip(TypeFamily::of(&other.data_type)) else {
            return Ok(None);
        };
        if family == TypeFamily::Interval {
            return Ok(Some(lit(ScalarValue::IntervalMonthDayNano(Some(parse_interval(literal)?)))));
        }

        let text = with_seconds(literal);
        let data_type = match &other.data_type {
            DataType::Timestamp(_, zone) if is_distant(&text) => {
                DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
            }
            data_type => data_type.clone(),
        };
        let is_valid = match family {
            TypeFamily::Boolean => BOOLEAN_LITERALS.contains(&text.to_lowercase().as_str()),
            _ => ScalarValue::from(text.as_str()).cast_to(&data_type).is_ok(),
        };
        if is_valid {
            return Ok(Some(cast(lit(text), data_type)));
        }

        let hint = match (family, &other.expr) {
            (TypeFamily::DateTime, _) => "write it as '2026-01-01' or '2026-01-01 09:30:00'".to_owned(),
            (TypeFamily::Number, Expr::Column(column)) if column.relation.is_some() => format!(
                "write a number without quotes; a string that did not fit the column is in _rest->>'{}'",
                column.name
            ),
            (TypeFamily::Number, _) => {
                "write a number without quotes, or cast the other value to VARCHAR".to_owned()
            }
            _ => family.hint().to_owned(),
        };
        Err(query_error(format!("'{literal}' is not a valid {}", sql_type_name(&other.data_type)), hint))
    }

    /// Returns this operand, coerced for arithmetic with `other`.
    pub(super) fn coerce_for_arithmetic(&self, other: &Operand) -> Expr {
        // Give a date or a coarse timestamp microseconds before adding or subtracting an interval. Otherwise the result
        // would keep its type, and lose the interval's hours or fractions.
        let zone = match &self.data_type {
            DataType::Date32 => Some(None),
            DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) => Some(zone.clone()),
            _ => None,
        };
        if let Some(zone) = zone.filter(|_| is_interval(&other.data_type)) {
            return cast(self.expr.clone(), DataType::Timestamp(TimeUnit::Microsecond, zone));
        }
        match self.as_exact_decimal() {
            Some(exact) if other.data_type.is_decimal() => exact,
            _ => self.expr.clone(),
        }
    }

    pub(super) fn ensure_comparable(&self, other: &Operand) -> Result<()> {
        match conflicting_family(&self.data_type, &other.data_type) {
            Some(family) => {
                let message = format!("cannot compare {} with {}", self.describe(), other.describe());
                Err(query_error(message, family.hint()))
            }
            None => Ok(()),
        }
    }

    /// Returns a double literal as the decimal that was typed, which is its shortest representation.
    pub(super) fn as_exact_decimal(&self) -> Option<Expr> {
        let Expr::Literal(ScalarValue::Float64(Some(number)), _) = self.expr else { return None };
        let text = number.to_string();
        let digits = u8::try_from(text.bytes().filter(u8::is_ascii_digit).count()).ok()?;
        let scale = i8::try_from(text.split('.').nth(1).map_or(0, str::len)).ok()?;
        (1..=18).contains(&digits).then(|| cast(lit(text), DataType::Decimal128(digits, scale)))
    }

    fn describe(&self) -> String {
        let data_type = sql_type_name(&self.data_type);
        match &self.expr {
            Expr::Column(column) if column.relation.is_some() => format!("`{}` ({data_type})", column.name),
            Expr::Literal(value, _) if self.data_type.is_numeric() => format!("{value} ({data_type})"),
            _ => format!("a value of type {data_type}"),
        }
    }
}

/// Returns -1, 0 or 1 for the order of two nested values. `None` if they are not nested, or have no common type.
pub(super) fn nested_order(left: &Operand, right: &Operand) -> Option<Expr> {
    let common = common_nested_type(left, right)?;
    let arguments = [left, right].map(|operand| cast(operand.expr.clone(), common.clone()));
    let compare =
        from_kernel("compare_nested", [common.clone(), common], DataType::Int64, |[left, right]| {
            Ok(Arc::new(engine_rows::compare_nested(left, right)?))
        });
    Some(compare.call(arguments.into()))
}

pub(super) fn common_nested_type(left: &Operand, right: &Operand) -> Option<DataType> {
    if !left.data_type.is_nested() || !right.data_type.is_nested() {
        return None;
    }
    comparison_coercion(&left.data_type, &right.data_type)
}

/// If two types cannot be compared, returns the family (group of comparable types) that the user probably meant, which
/// selects the error's hint. For a date and a number, that is `DateTime`.
fn conflicting_family(left: &DataType, right: &DataType) -> Option<TypeFamily> {
    match (left, right) {
        (DataType::List(left), DataType::List(right)) => {
            conflicting_family(left.data_type(), right.data_type())
        }
        (DataType::Struct(left), DataType::Struct(right)) => {
            left.iter().zip(right).find_map(|(field, by_position)| {
                let other = right.find(field.name()).map_or(by_position, |(_, by_name)| by_name);
                conflicting_family(field.data_type(), other.data_type())
            })
        }
        _ => {
            let (left, right) = TypeFamily::of(left).zip(TypeFamily::of(right))?;
            (left != right).then_some(left.min(right))
        }
    }
}
