//! `sum` and `avg` with a total of 256 bits.
//!
//! `DataFusion`'s totals wrap around, for decimals at 128 bits and for nanoseconds after 292 years. Its `avg(DISTINCT …)`
//! removes duplicates after converting to doubles, as which different integers can be equal.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Decimal256Array, Float64Array, Int64Array,
    IntervalMonthDayNanoArray,
};
use datafusion::arrow::compute::kernels::numeric::{div, neg};
use datafusion::arrow::compute::{cast, not, nullif, prep_null_mask_filter};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Decimal128Type, Decimal256Type,
    DecimalType, Field, FieldRef, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
    i256,
};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};

use crate::kernels::{query_error, to_float};

/// The most digits of a decimal whose sum cannot wrap around within ten billion rows.
const SAFE_DIGITS: u8 = 28;

const TOTAL: DataType = DataType::Decimal256(DECIMAL256_MAX_PRECISION, 0);
const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// Returns the function for `avg(DISTINCT …)` until the type of its argument is final. Its mean of decimals is a double.
pub fn distinct_mean_function() -> AggregateUDF {
    exact_function(true)
}

/// Returns the replacement for a `sum` or an `avg` whose argument has this final type, if it needs one.
pub fn total_function_for(function: &AggregateUDF, argument: &DataType) -> Option<Arc<AggregateUDF>> {
    let is_exact_mean = *function == distinct_mean_function();
    match (function.name(), argument) {
        ("sum", DataType::Decimal128(digits, _)) if *digits > SAFE_DIGITS => {
            Some(Arc::new(exact_function(false)))
        }
        ("sum", DataType::Duration(_) | &INTERVAL) => Some(Arc::new(exact_function(false))),
        ("avg", DataType::Duration(_)) => Some(Arc::new(exact_function(true))),
        ("avg", DataType::Decimal128(..)) => None,
        ("avg", _) if is_exact_mean && !argument.is_integer() => Some(avg_udaf()),
        _ => None,
    }
}

fn exact_function(is_mean: bool) -> AggregateUDF {
    AggregateUDF::new_from_impl(ExactTotal { is_mean, signature: Signature::any(1, Volatility::Immutable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactTotal {
    is_mean: bool,
    signature: Signature,
}

impl AggregateUDFImpl for ExactTotal {
    fn name(&self) -> &str {
        if self.is_mean { "avg" } else { "sum" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match types {
            [length @ (DataType::Duration(_) | INTERVAL)] => Ok(length.clone()),
            [DataType::Decimal256(..)] => avg_udaf().return_type(types),
            [DataType::Decimal128(_, scale)] if !self.is_mean => {
                Ok(DataType::Decimal128(DECIMAL128_MAX_PRECISION, *scale))
            }
            _ => Ok(DataType::Float64),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if args.is_distinct {
            return array_agg_udaf().state_fields(args);
        }
        let field =
            |name, data_type| Arc::new(Field::new(format_state_name(args.name, name), data_type, true));
        Ok(vec![field("total", TOTAL), field("count", DataType::Int64)])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let totals = self.totals(&args);
        if !args.is_distinct {
            return Ok(Box::new(OneGroup(totals)));
        }
        let values = array_agg_udaf().accumulator(AccumulatorArgs { ignore_nulls: true, ..args })?;
        Ok(Box::new(DistinctTotal { values, empty: totals }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.totals(&args)))
    }
}

impl ExactTotal {
    fn totals(&self, args: &AccumulatorArgs<'_>) -> Totals {
        let scale = match args.expr_fields.first().map(|field| field.data_type()) {
            Some(DataType::Decimal128(_, scale)) => *scale,
            _ => 0,
        };
        Totals { is_mean: self.is_mean, scale, output: args.return_type().clone(), groups: Vec::new() }
    }
}

#[derive(Clone, Debug)]
struct Totals {
    is_mean: bool,
    /// The scale of the argument, which the totals leave out.
    scale: i8,
    output: DataType,
    /// The total and the number of values of each group.
    groups: Vec<(i256, i64)>,
}

/// Returns each value as an integer. An interval has its nanoseconds from bit 0, its days from 128 and its months from 192.
fn summands(values: &ArrayRef) -> Result<Decimal256Array> {
    let summands = match values.data_type() {
        DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().unary(i256::from_i128),
        &INTERVAL => {
            values.as_primitive::<IntervalMonthDayNanoType>().unary::<_, Decimal256Type>(|interval| {
                let high = (i128::from(interval.months) << 64) + i128::from(interval.days);
                i256::from_parts(0, high) + i256::from(interval.nanoseconds)
            })
        }
        DataType::Duration(_) => return summands(&cast(values, &DataType::Int64)?),
        integer if integer.is_integer() => {
            return summands(&cast(values, &DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0))?);
        }
        other => return internal_err!("no exact total takes the type {other}"),
    };
    Ok(summands.with_data_type(TOTAL))
}

/// The inverse of [`summands`] for a total of intervals. Returns `None` if a part is out of range.
fn interval_of(total: i256) -> Option<IntervalMonthDayNano> {
    let nanoseconds = total.as_i128();
    let (_, high) = (total - i256::from_i128(nanoseconds)).to_parts();
    let days = (high << 64) >> 64;
    let months = (high - days) >> 64;
    Some(IntervalMonthDayNano::new(
        months.try_into().ok()?,
        days.try_into().ok()?,
        nanoseconds.try_into().ok()?,
    ))
}

impl Totals {
    fn results(&self, groups: &[(i256, i64)]) -> Result<ArrayRef> {
        let totals = || groups.iter().map(|(total, count)| (*count > 0).then_some((*total, *count)));
        let too_long =
            || query_error("overflow in a sum of intervals", "add up seconds, as in sum(epoch(x))");
        Ok(match &self.output {
            DataType::Float64 => {
                let sums: Decimal256Array = totals().map(|group| Some(group?.0)).collect();
                let sums = cast(
                    &sums.with_precision_and_scale(DECIMAL256_MAX_PRECISION, self.scale)?,
                    &self.output,
                )?;
                let counts: Float64Array =
                    groups.iter().map(|(_, count)| to_float((*count).into())).collect();
                div(&sums, &counts)?
            }
            DataType::Decimal128(digits, _) => {
                let narrow = |(total, _): (i256, i64)| {
                    let sum = total
                        .to_i128()
                        .filter(|sum| Decimal128Type::is_valid_decimal_precision(*sum, *digits));
                    sum.ok_or_else(|| {
                        query_error("overflow in a sum of more than 38 digits", "write sum(x::DOUBLE)")
                    })
                };
                let sums: Result<Decimal128Array> =
                    totals().map(|group| group.map(narrow).transpose()).collect();
                Arc::new(sums?.with_data_type(self.output.clone()))
            }
            DataType::Duration(_) => {
                let narrow = |(total, count): (i256, i64)| {
                    let length = if self.is_mean { total / i256::from(count) } else { total };
                    length.to_i128().and_then(|length| i64::try_from(length).ok()).ok_or_else(too_long)
                };
                let lengths: Result<Int64Array> =
                    totals().map(|group| group.map(narrow).transpose()).collect();
                cast(&lengths?, &self.output)?
            }
            &INTERVAL if !self.is_mean => {
                let narrow = |(total, _)| interval_of(total).ok_or_else(too_long);
                let sums: Result<IntervalMonthDayNanoArray> =
                    totals().map(|group| group.map(narrow).transpose()).collect();
                Arc::new(sums?)
            }
            other => return internal_err!("no exact total has the type {other}"),
        })
    }
}

fn states_of(groups: &[(i256, i64)]) -> Vec<ArrayRef> {
    let totals = Decimal256Array::from_iter_values(groups.iter().map(|(total, _)| *total));
    let counts = Int64Array::from_iter_values(groups.iter().map(|(_, count)| *count));
    vec![Arc::new(totals.with_data_type(TOTAL)), Arc::new(counts)]
}

impl GroupsAccumulator for Totals {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.merge_batch(&self.convert_to_state(arguments, filter)?, groups, group_count)
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let [values] = arguments else { return internal_err!("a total has one argument") };
        let mut totals: ArrayRef = Arc::new(summands(values)?);
        if let Some(filter) = filter {
            let passes = if filter.null_count() > 0 { prep_null_mask_filter(filter) } else { filter.clone() };
            totals = nullif(&totals, &not(&passes)?)?;
        }
        Ok(vec![totals, Arc::new(Int64Array::from_value(1, values.len()))])
    }

    /// A state whose total is NULL counts for nothing.
    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        let [totals, counts] = states else { return internal_err!("a total has two states") };
        self.groups.resize(group_count, (i256::ZERO, 0));
        let states =
            totals.as_primitive::<Decimal256Type>().iter().zip(counts.as_primitive::<Int64Type>().values());
        for ((total, count), group) in states.zip(groups) {
            if let (Some(total), Some(group)) = (total, self.groups.get_mut(*group)) {
                *group = (group.0.wrapping_add(total), group.1 + count);
            }
        }
        Ok(())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(states_of(&emit_to.take_needed(&mut self.groups)))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let groups = emit_to.take_needed(&mut self.groups);
        self.results(&groups)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<(i256, i64)>()
    }
}

#[derive(Debug)]
struct OneGroup(Totals);

impl OneGroup {
    fn group(&self) -> [(i256, i64); 1] {
        [self.0.groups.first().copied().unwrap_or_default()]
    }
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.merge_batch(&self.0.convert_to_state(arguments, None)?)
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let states = self.0.convert_to_state(arguments, None)?;
        self.merge_batch(&states.iter().map(|state| neg(state)).collect::<Result<Vec<_>, _>>()?)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states.first().map_or(0, Array::len)], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        states_of(&self.group()).iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.0.results(&self.group())?, 0)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.0.size()
    }
}

#[derive(Debug)]
struct DistinctTotal {
    /// Collects the distinct values.
    values: Box<dyn Accumulator>,
    empty: Totals,
}

impl Accumulator for DistinctTotal {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(arguments)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let ScalarValue::List(list) = self.values.evaluate()? else {
            return internal_err!("array_agg returned no list");
        };
        let mut total = OneGroup(self.empty.clone());
        for values in list.iter().flatten() {
            total.update_batch(&[values])?;
        }
        total.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size()
    }
}
