//! Functions with several signatures, among which the types of the arguments choose as in `PostgreSQL`.
//!
//! The choice is made anew whenever `DataFusion` asks, because only its analyzer settles the type of a `UNION`.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use datafusion::arrow::compute::{CastOptions, cast_with_options, take};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, IntervalUnit, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::config::{ConfigOptions, ConfigTimeZone};
use datafusion::error::Result;
use datafusion::logical_expr::interval_arithmetic::Interval as Bounds;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::postgres::PgType;
use crate::postgres::time::call::Call;
use crate::postgres::time::fields::Unit;
use crate::postgres::time::{DAY, Zone, rejected};
use crate::timestamps::for_each_key;
use crate::types::is_string;

/// Precedes the name of each function, so that `DataFusion`'s function of that name stays available to macros.
pub const FUNCTION_PREFIX: &str = "pg_time_";

/// The type of a parameter or a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `date`. This and the next two convert implicitly to each later one of them.
    Date,
    /// `timestamp without time zone`.
    Timestamp,
    /// `timestamp with time zone`.
    Instant,
    /// `time without time zone`.
    Time,
    /// `interval`.
    Interval,
    /// A string.
    Text,
    /// A string that is usually constant and costly to parse: a unit, a zone or a pattern.
    Setting,
    /// Any integer as a parameter, and `integer` as a result.
    Integer,
    /// `bigint`.
    BigInteger,
    /// Any number as a parameter, and `double precision` as a result.
    Double,
    /// An integer or a decimal as a parameter, which the kernel gets as text. As a result, the field of `extract`.
    Exact,
    /// `boolean`.
    Boolean,
    /// A list of `Timestamp`.
    Timestamps,
    /// A list of `Instant`.
    Instants,
}

impl Kind {
    /// Returns the kind of a date, time or interval of any precision.
    pub fn of(data_type: &DataType) -> Option<Kind> {
        match data_type {
            DataType::Date32 | DataType::Date64 => Some(Kind::Date),
            DataType::Timestamp(_, None) => Some(Kind::Timestamp),
            DataType::Timestamp(_, Some(_)) => Some(Kind::Instant),
            DataType::Time32(_) | DataType::Time64(_) => Some(Kind::Time),
            DataType::Interval(_) | DataType::Duration(_) => Some(Kind::Interval),
            _ => None,
        }
    }

    /// Returns the Arrow type. An instant is labelled UTC in every session, as in tables, so filters need no cast.
    pub fn data_type(self) -> DataType {
        match self {
            Kind::Date => DataType::Date32,
            Kind::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Kind::Instant => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Kind::Time => DataType::Time64(TimeUnit::Microsecond),
            Kind::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Kind::Text | Kind::Setting => DataType::Utf8,
            Kind::Integer => DataType::Int32,
            Kind::BigInteger => DataType::Int64,
            Kind::Double => DataType::Float64,
            Kind::Exact => DataType::Decimal128(22, 6),
            Kind::Boolean => DataType::Boolean,
            Kind::Timestamps => DataType::new_list(Kind::Timestamp.data_type(), true),
            Kind::Instants => DataType::new_list(Kind::Instant.data_type(), true),
        }
    }

    /// Returns the type's name in messages.
    pub fn name(self) -> String {
        PgType::default_for(&self.data_type()).sql_name()
    }

    /// Returns how far an argument is from this parameter, or `None` if it does not convert implicitly.
    fn distance(self, argument: &DataType) -> Option<u32> {
        match (self, Kind::of(argument)) {
            (Kind::Text | Kind::Setting, _) if is_unknown(argument) => Some(0),
            (Kind::Exact, _) => (argument.is_numeric() && !argument.is_floating()).then_some(0),
            _ if is_unknown(argument) => Some(1),
            (_, Some(kind)) if kind == self => Some(0),
            (Kind::Instant, Some(Kind::Date)) => Some(2),
            (Kind::Timestamp, Some(Kind::Date))
            | (Kind::Instant, Some(Kind::Timestamp))
            | (Kind::Interval, Some(Kind::Time)) => Some(3),
            (Kind::Integer, _) if argument.is_integer() => Some(0),
            (Kind::Double, _) if argument.is_numeric() => Some(u32::from(!argument.is_floating())),
            _ => None,
        }
    }

    /// Converts an argument to the form in which a kernel reads it.
    fn prepare(self, argument: &ArrayRef) -> Result<ArrayRef> {
        match (self, argument.data_type()) {
            // Arrow's own conversion of such a decimal may miss the nearest double.
            (Kind::Double, DataType::Decimal256(..) | DataType::Decimal128(_, 7..)) => {
                convert(&convert(argument, &DataType::Utf8)?, &DataType::Float64)
            }
            (Kind::Interval, DataType::Time64(unit)) => {
                let elapsed = convert(&convert(argument, &DataType::Int64)?, &DataType::Duration(*unit))?;
                convert(&elapsed, &self.data_type())
            }
            (Kind::Double | Kind::Interval | Kind::Text, _) => convert(argument, &self.data_type()),
            (Kind::Exact, _) => convert(argument, &DataType::Utf8),
            _ => convert(argument, &DataType::Int64),
        }
    }
}

/// A string counts as a literal, whose type the context decides.
fn is_unknown(data_type: &DataType) -> bool {
    data_type.is_null() || is_string(data_type)
}

fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// The parameters, the result and the kernel of one signature. Of two that fit equally well, the first is chosen.
#[derive(Debug)]
pub(super) struct Overload(
    pub(super) &'static [Kind],
    pub(super) Kind,
    pub(super) fn(&Call<'_>) -> Result<ArrayRef>,
);

#[derive(Debug)]
struct Overloaded {
    name: String,
    signature: Signature,
    overloads: &'static [Overload],
}

/// The functions are immutable within a query, and no plan outlives its query.
pub(super) fn overloaded(name: &str, overloads: &'static [Overload]) -> ScalarUDF {
    let signature = Signature::user_defined(Volatility::Immutable);
    ScalarUDF::new_from_impl(Overloaded { name: format!("{FUNCTION_PREFIX}{name}"), signature, overloads })
}

impl Overloaded {
    fn short_name(&self) -> &str {
        self.name.trim_start_matches(FUNCTION_PREFIX)
    }

    fn closest(&self, arguments: &[DataType]) -> Option<(u32, &'static Overload)> {
        let distance = |overload: &'static Overload| {
            let distances = overload.0.iter().zip(arguments).map(|(kind, argument)| kind.distance(argument));
            (overload.0.len() == arguments.len()).then_some((distances.sum::<Option<u32>>()?, overload))
        };
        self.overloads.iter().filter_map(distance).min_by_key(|(distance, _)| *distance)
    }

    fn choose(&self, arguments: &[DataType]) -> Result<&'static Overload> {
        let name = self.short_name();
        let is_operator = !name.starts_with(char::is_alphabetic);
        // An operator first assumes that an unknown operand has the type of the other one.
        if is_operator
            && arguments.iter().any(is_unknown)
            && let Some(kind) = arguments.iter().find_map(Kind::of)
            && let Some((0, overload)) = self.closest(&[kind.data_type(), kind.data_type()])
        {
            return Ok(overload);
        }
        self.closest(arguments).map(|(_, overload)| overload).ok_or_else(|| {
            let types: Vec<_> = arguments.iter().map(|it| PgType::default_for(it).sql_name()).collect();
            if is_operator {
                let message = format!("operator does not exist: {}", types.join(&format!(" {name} ")));
                return rejected(
                    "42883",
                    message,
                    "give a number a unit, as in now() - n * interval '1 day'",
                );
            }
            let message = format!("function {name}({}) does not exist", types.join(", "));
            rejected("42883", message, "you might need to add explicit type casts")
        })
    }

    fn evaluate(
        overload: &Overload,
        arguments: &[ColumnarValue],
        rows: usize,
        into: Target<'_>,
    ) -> Result<ArrayRef> {
        let Overload(parameters, _, kernel) = overload;
        let kind = parameters.iter().copied().find(|kind| *kind <= Kind::Time).unwrap_or(Kind::Interval);
        let session_name = into.config.execution.time_zone.as_ref().map_or_default(ConfigTimeZone::as_str);
        let mut call = Call {
            settings: Vec::new(),
            columns: Vec::new(),
            kind,
            session: Zone::of_config(into.config)?,
            session_name,
        };

        for (position, (parameter, argument)) in parameters.iter().zip(arguments).enumerate() {
            match (parameter, argument) {
                (_, ColumnarValue::Scalar(value)) if value.is_null() => {
                    return Ok(new_null_array(into.data_type, rows));
                }
                (Kind::Setting, ColumnarValue::Scalar(value)) => {
                    call.settings.extend(value.try_as_str().flatten());
                }
                (Kind::Setting, ColumnarValue::Array(settings)) => {
                    let settings = convert(settings, &DataType::Utf8)?;
                    return for_each_key(settings.as_string(), into.data_type, |setting, rows| {
                        let select = |(index, argument): (usize, &ColumnarValue)| match argument {
                            _ if index == position => Ok(ColumnarValue::Scalar(setting.into())),
                            ColumnarValue::Array(array) => Ok(ColumnarValue::Array(take(array, rows, None)?)),
                            scalar @ ColumnarValue::Scalar(_) => Ok(scalar.clone()),
                        };
                        let selected: Vec<_> =
                            arguments.iter().enumerate().map(select).collect::<Result<_>>()?;
                        Overloaded::evaluate(overload, &selected, rows.len(), into)
                    });
                }
                _ => call.columns.push(parameter.prepare(&argument.to_array(rows)?)?),
            }
        }

        let result = kernel(&call)?;
        match result.as_primitive_opt::<Decimal128Type>() {
            Some(digits) => Ok(Arc::new(digits.clone().with_data_type(into.data_type.clone()))),
            None => convert(&result, into.data_type),
        }
    }
}

/// What all rows of a call have in common.
#[derive(Clone, Copy)]
struct Target<'a> {
    data_type: &'a DataType,
    config: &'a ConfigOptions,
}

impl ScalarUDFImpl for Overloaded {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Leaves a mismatch to `return_type`, because `DataFusion` would turn the error into text here.
    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let Ok(Overload(parameters, ..)) = self.choose(arguments) else { return Ok(arguments.to_vec()) };
        let coerce = |(kind, argument): (&Kind, &DataType)| match kind {
            _ if argument.is_numeric() || (is_string(argument) && is_string(&kind.data_type())) => {
                argument.clone()
            }
            // Arrow has no such cast, so `prepare` does it.
            Kind::Interval if Kind::of(argument) == Some(Kind::Time) => Kind::Time.data_type(),
            _ => kind.data_type(),
        };
        Ok(parameters.iter().zip(arguments).map(coerce).collect())
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(self.choose(arguments)?.1.data_type())
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let types: Vec<_> = call.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let data_type = match (self.choose(&types)?, call.scalar_arguments) {
            (Overload([_, kind], Kind::Exact, _), [Some(unit), _]) => {
                let scale = Unit::parse(unit.try_as_str().flatten().unwrap_or_default())?.scale(*kind);
                DataType::Decimal128(16 + scale.unsigned_abs(), scale)
            }
            (overload, _) => overload.1.data_type(),
        };
        // A cast is replaced after the schemas are known, so its replacement must not be more nullable.
        let is_nullable =
            !self.short_name().starts_with("cast") || call.arg_fields.iter().any(|it| it.is_nullable());
        Ok(Arc::new(Field::new(&self.name, data_type, is_nullable)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<_> = call.args.iter().map(ColumnarValue::data_type).collect();
        let into = Target { data_type: call.return_type(), config: &call.config_options };
        Overloaded::evaluate(self.choose(&types)?, &call.args, call.number_rows, into)
            .map(ColumnarValue::Array)
    }

    /// Turns the comparison of a cast with a constant, such as `time::date = '2026-01-01'`, into a range that prunes files.
    fn preimage(
        &self,
        arguments: &[Expr],
        constant: &Expr,
        info: &SimplifyContext,
    ) -> Result<PreimageResult> {
        let ([value], Some(constant)) = (arguments, constant.as_literal()) else {
            return Ok(PreimageResult::None);
        };
        let from = info.get_data_type(value)?;
        let session = Zone::of_config(info.config_options())?;
        let zone = if Kind::of(&from) == Some(Kind::Instant) { session } else { Zone::UTC };
        let (bounds, zone) = match (self.short_name(), &from, constant) {
            (
                "cast_to_date",
                DataType::Timestamp(TimeUnit::Microsecond, _),
                ScalarValue::Date32(Some(day)),
            ) => ([0, 1].map(|days| zone.instant((i64::from(*day) + days).saturating_mul(DAY))), zone),
            (
                "cast_to_timestamptz",
                DataType::Timestamp(TimeUnit::Microsecond, None),
                ScalarValue::TimestampMicrosecond(Some(instant), _),
            ) => ([0, 1].map(|later| session.local(*instant).saturating_add(later)), session),
            _ => return Ok(PreimageResult::None),
        };
        if !bounds.iter().all(|bound| zone.is_steady_at(*bound)) {
            return Ok(PreimageResult::None);
        }
        let [lower, upper] = bounds.map(|bound| ScalarValue::Int64(Some(bound)).cast_to(&from));
        Ok(PreimageResult::Range {
            expr: value.clone(),
            interval: Box::new(Bounds::try_new(lower?, upper?)?),
        })
    }
}

impl PartialEq for Overloaded {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Overloaded {}

impl Hash for Overloaded {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
