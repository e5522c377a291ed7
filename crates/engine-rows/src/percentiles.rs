//! Exact percentiles and medians of numbers, timestamps and intervals.
//!
//! `DataFusion`'s accumulators collect the values of each group in a list, and this module selects from those lists.
//! `DataFusion`'s own `percentile_cont` takes only numbers and a single fraction, and interpolates with six digits.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Float64Array, Int64Array,
    IntervalMonthDayNanoArray, ListArray, RecordBatch, UInt64Array, make_comparator,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{SortOptions, cast, take};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Field, FieldRef, Float64Type, Int64Type, IntervalMonthDayNanoType,
    IntervalUnit, Schema, TimeUnit,
};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::functions_aggregate::median::median_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};

use crate::intervals::{interval_length, interval_of_length};
use crate::kernels::{query_error, to_float, to_integer};
use crate::types::sql_type_name;

/// The denominator of the weight with which integers and decimals are interpolated.
const WEIGHT_SCALE: i128 = 1_000_000_000_000;

/// A kind of percentile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PercentileKind {
    /// Interpolates between the two nearest values.
    Continuous,
    /// Returns one of the values.
    Discrete,
    /// The continuous percentile of 0.5.
    Median,
}

/// Returns the aggregate function. Its arguments are the value and, except for the median, a constant fraction or list of
/// fractions.
pub fn percentile_function(kind: PercentileKind, is_descending: bool) -> AggregateUDF {
    AggregateUDF::new_from_impl(Percentile::new(kind, is_descending))
}

/// Like [`percentile_function`], for a call with `DISTINCT`. It converts integers to doubles only after duplicates are
/// removed, because different integers can become the same double.
pub fn distinct_percentile_function(kind: PercentileKind, is_descending: bool) -> AggregateUDF {
    AggregateUDF::new_from_impl(Percentile {
        collects_integers: true,
        ..Percentile::new(kind, is_descending)
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Percentile {
    kind: PercentileKind,
    is_descending: bool,
    collects_integers: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Percentile {
    // Calls with different results need different names, because a plan refers to an aggregate by its name.
    fn name(&self) -> &str {
        match (self.kind, self.is_descending) {
            (PercentileKind::Median, _) => "median",
            (PercentileKind::Continuous, false) => "percentile_cont",
            (PercentileKind::Continuous, true) => "percentile_cont_descending",
            (PercentileKind::Discrete, false) => "percentile_disc",
            (PercentileKind::Discrete, true) => "percentile_disc_descending",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn supports_within_group_clause(&self) -> bool {
        self.kind != PercentileKind::Median
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    /// Leaves invalid arguments to `return_type`, whose errors reach the user unchanged.
    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let value = |data_type: &DataType| {
            let is_collected = self.collects_integers && data_type.is_numeric();
            if is_collected { data_type.clone() } else { self.value_type(data_type) }
        };
        let fraction = |data_type: &DataType| match data_type {
            DataType::List(_) => DataType::new_list(DataType::Float64, true),
            _ => DataType::Float64,
        };
        Ok(types.iter().take(1).map(value).chain(types.iter().skip(1).map(fraction)).collect())
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let name = self.name();
        let (value, is_list) = match (self.kind, types) {
            (PercentileKind::Median, [value]) => (value, false),
            (PercentileKind::Continuous | PercentileKind::Discrete, [value, fraction]) => {
                (value, fraction.is_nested())
            }
            _ => {
                let hint = "write median(x), quantile_cont(x, 0.95) or quantile_disc(x, [0.5, 0.95])";
                return Err(query_error(format!("{name} takes other arguments"), hint));
            }
        };
        let value = &self.value_type(value);
        let can_interpolate = value.is_numeric()
            || matches!(value, DataType::Timestamp(..) | DataType::Duration(_) | DataType::Interval(_));
        if self.kind != PercentileKind::Discrete && !can_interpolate {
            return Err(query_error(
                format!("{name} does not take a value of type {}", sql_type_name(value)),
                "convert the value first, as in TRY_CAST(x AS DOUBLE)",
            ));
        }
        Ok(if is_list { DataType::new_list(value.clone(), true) } else { value.clone() })
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let list = |value: &FieldRef| {
            let data_type = DataType::new_list(value.data_type().clone(), true);
            Arc::new(Field::new(format_state_name(args.name, "values"), data_type, true))
        };
        Ok(args.input_fields.iter().take(1).map(list).collect())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let selection = self.selection(&args)?;
        let values = array_agg_udaf().accumulator(AccumulatorArgs { ignore_nulls: true, ..args })?;
        Ok(Box::new(PercentileAccumulator { values, selection }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        let selection = self.selection(&args)?;
        // Both have the list of values as their first state. `median` needs less memory, but takes no other types.
        let is_double = args.expr_fields.first().is_some_and(|field| *field.data_type() == DataType::Float64);
        let collector = if is_double && !args.is_distinct { median_udaf() } else { array_agg_udaf() };
        let values = collector.create_groups_accumulator(AccumulatorArgs { ignore_nulls: true, ..args })?;
        Ok(Box::new(PercentileAccumulator { values, selection }))
    }
}

impl Percentile {
    fn new(kind: PercentileKind, is_descending: bool) -> Percentile {
        let signature = Signature::user_defined(Volatility::Immutable);
        Percentile { kind, is_descending, collects_integers: false, signature }
    }

    /// Returns the type of a percentile of such values.
    fn value_type(&self, data_type: &DataType) -> DataType {
        match data_type {
            DataType::Null => DataType::Float64,
            _ if self.kind == PercentileKind::Discrete => data_type.clone(),
            // A decimal without a scale is a sum of integers, whose percentiles have fractions.
            DataType::Float32 | DataType::Decimal128(_, 1..) => data_type.clone(),
            DataType::Date32 => DataType::Timestamp(TimeUnit::Microsecond, None),
            _ if data_type.is_numeric() => DataType::Float64,
            _ => data_type.clone(),
        }
    }

    fn selection(&self, args: &AccumulatorArgs<'_>) -> Result<Selection> {
        let invalid = || {
            let hint = "write a number from 0 to 1, or a list of them, as in 0.95 or [0.5, 0.95]";
            query_error(format!("{} has an invalid fraction", self.name()), hint)
        };
        let argument = match args.exprs.get(1) {
            Some(expr) => {
                let no_columns = RecordBatch::new_empty(Arc::new(Schema::empty()));
                expr.evaluate(&no_columns).map_err(|_| invalid())?.into_array(1)?
            }
            None => ScalarValue::from(0.5).to_array()?,
        };
        let list = argument.as_list_opt::<i32>().and_then(|lists| lists.iter().next().flatten());
        let numbers =
            list.as_ref().unwrap_or(&argument).as_primitive_opt::<Float64Type>().ok_or_else(invalid)?;
        let fractions = numbers.iter().map(|number| number.filter(|number| (0.0..=1.0).contains(number)));
        Ok(Selection {
            fractions: fractions.collect::<Option<_>>().ok_or_else(invalid)?,
            value_type: args
                .expr_fields
                .first()
                .map_or(DataType::Null, |field| self.value_type(field.data_type())),
            is_list: list.is_some(),
            is_discrete: self.kind == PercentileKind::Discrete,
            is_descending: self.is_descending,
        })
    }
}

#[derive(Debug)]
struct Selection {
    fractions: Vec<f64>,
    value_type: DataType,
    is_list: bool,
    is_discrete: bool,
    is_descending: bool,
}

impl Selection {
    /// Returns the result for each list of values. The lists contain no NULLs.
    fn evaluate(&self, lists: &ListArray) -> Result<ArrayRef> {
        let selected = self.select_by_type(lists)?;
        if !self.is_list {
            return Ok(selected);
        }
        let has_values: Vec<bool> = (0..lists.len()).map(|group| !rows_of(lists, group).is_empty()).collect();
        let lengths = has_values.iter().map(|has_values| usize::from(*has_values) * self.fractions.len());
        let offsets = OffsetBuffer::from_lengths(lengths);
        let item = Arc::new(Field::new_list_field(selected.data_type().clone(), true));
        Ok(Arc::new(ListArray::try_new(item, offsets, selected, Some(has_values.into()))?))
    }

    fn select_by_type(&self, lists: &ListArray) -> Result<ArrayRef> {
        let values = &cast(lists.values(), &self.value_type)?;
        let selected: ArrayRef = match values.data_type() {
            DataType::Float32 | DataType::Float64 => {
                let doubles = cast(values, &DataType::Float64)?;
                let doubles = doubles.as_primitive::<Float64Type>();
                let selected =
                    self.select(lists, |row| doubles.value(row), f64::total_cmp, interpolate_doubles);
                Arc::new(Float64Array::from(selected))
            }
            DataType::Int64 | DataType::Timestamp(..) | DataType::Duration(_) => {
                let integers = cast(values, &DataType::Int64)?;
                let integers = integers.as_primitive::<Int64Type>();
                let interpolate = |low: i64, high: i64, weight| {
                    let between = interpolate_integers(low.into(), high.into(), weight, Rounding::Nearest);
                    between.try_into().unwrap_or(high)
                };
                Arc::new(Int64Array::from(self.select(
                    lists,
                    |row| integers.value(row),
                    Ord::cmp,
                    interpolate,
                )))
            }
            DataType::Decimal128(..) => {
                let decimals = values.as_primitive::<Decimal128Type>();
                let interpolate =
                    |low, high, weight| interpolate_integers(low, high, weight, Rounding::TowardZero);
                let selected = self.select(lists, |row| decimals.value(row), Ord::cmp, interpolate);
                Arc::new(Decimal128Array::from(selected).with_data_type(values.data_type().clone()))
            }
            DataType::Interval(IntervalUnit::MonthDayNano) => {
                let intervals = values.as_primitive::<IntervalMonthDayNanoType>();
                let interpolate =
                    |low, high, weight| interpolate_integers(low, high, weight, Rounding::Nearest);
                let lengths =
                    self.select(lists, |row| interval_length(intervals.value(row)), Ord::cmp, interpolate);
                Arc::new(
                    lengths
                        .into_iter()
                        .map(|length| interval_of_length(length?))
                        .collect::<IntervalMonthDayNanoArray>(),
                )
            }
            _ if self.is_discrete => {
                let compare = make_comparator(values, values, SortOptions::default())?;
                let rows =
                    self.select(lists, |row| row, |left, right| compare(*left, *right), |low, _, _| low);
                let rows: UInt64Array = rows.into_iter().map(|row| u64::try_from(row?).ok()).collect();
                take(values, &rows, None)?
            }
            other => return internal_err!("cannot interpolate values of type {other}"),
        };
        Ok(cast(&selected, values.data_type())?)
    }

    /// Returns the percentiles of all groups, one after the other. A group without values contributes a `None`, or
    /// nothing if the result is a list.
    fn select<V: Copy>(
        &self,
        lists: &ListArray,
        value: impl Fn(usize) -> V,
        compare: impl Fn(&V, &V) -> Ordering,
        interpolate: impl Fn(V, V, f64) -> V,
    ) -> Vec<Option<V>> {
        let mut selected = Vec::new();
        let mut values = Vec::new();
        for group in 0..lists.len() {
            values.clear();
            values.extend(rows_of(lists, group).map(&value));
            if values.is_empty() {
                selected.extend((!self.is_list).then_some(None));
                continue;
            }
            for fraction in &self.fractions {
                let (index, weight) = self.position(*fraction, values.len());
                let (_, low, higher) = values.select_nth_unstable_by(index, &compare);
                let high = if weight > 0.0 { higher.iter().copied().min_by(&compare) } else { None };
                selected.push(Some(high.map_or(*low, |high| interpolate(*low, high, weight))));
            }
        }
        selected
    }

    /// Returns the index of a percentile among `count` ascending values, and the weight of the next value.
    fn position(&self, fraction: f64, count: usize) -> (usize, f64) {
        let last = to_float(count as i128 - 1);
        // Undo the rounding error of a product: 0.07 * 100 must be 7, and not slightly more.
        let exact = |product: f64| {
            if (product - product.round()).abs() <= 4.0 * f64::EPSILON * product {
                product.round()
            } else {
                product
            }
        };
        let position = if self.is_discrete {
            exact(fraction * (last + 1.0)).ceil().max(1.0) - 1.0
        } else {
            exact(fraction * last)
        };
        let position = if self.is_descending { last - position } else { position };
        let index = to_integer(position).and_then(|index| usize::try_from(index).ok());
        (index.unwrap_or(0), position.fract())
    }
}

fn rows_of(lists: &ListArray, group: usize) -> std::ops::Range<usize> {
    let offset = |index: usize| lists.offsets().get(index).and_then(|offset| usize::try_from(*offset).ok());
    match (offset(group), offset(group + 1)) {
        (Some(start), Some(end)) if lists.is_valid(group) => start..end,
        _ => 0..0,
    }
}

fn interpolate_doubles(low: f64, high: f64, weight: f64) -> f64 {
    let distance = high - low;
    if distance.is_finite() { low + distance * weight } else { low * (1.0 - weight) + high * weight }
}

#[derive(Clone, Copy)]
enum Rounding {
    Nearest,
    TowardZero,
}

fn interpolate_integers(low: i128, high: i128, weight: f64, rounding: Rounding) -> i128 {
    let weight = to_integer((weight * to_float(WEIGHT_SCALE)).round()).unwrap_or(0);
    // Split both values, because the distance between two decimals of 38 digits can overflow.
    let mix = |low: i128, high: i128| low * (WEIGHT_SCALE - weight) + high * weight;
    let remainders = mix(low % WEIGHT_SCALE, high % WEIGHT_SCALE);
    let floor = mix(low / WEIGHT_SCALE, high / WEIGHT_SCALE) + remainders.div_euclid(WEIGHT_SCALE);
    let fraction = remainders.rem_euclid(WEIGHT_SCALE);
    let rounds_up = match rounding {
        Rounding::Nearest => fraction >= WEIGHT_SCALE / 2,
        Rounding::TowardZero => floor < 0 && fraction > 0,
    };
    floor + i128::from(rounds_up)
}

#[derive(Debug)]
struct PercentileAccumulator<A> {
    values: A,
    selection: Selection,
}

/// Drops the fraction from the arguments.
fn value_argument(arguments: &[ArrayRef]) -> &[ArrayRef] {
    arguments.get(..1).unwrap_or_default()
}

impl Accumulator for PercentileAccumulator<Box<dyn Accumulator>> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(value_argument(arguments))
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values.retract_batch(value_argument(arguments))
    }

    fn supports_retract_batch(&self) -> bool {
        self.values.supports_retract_batch()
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
        ScalarValue::try_from_array(&self.selection.evaluate(&list)?, 0)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size()
    }
}

impl GroupsAccumulator for PercentileAccumulator<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.values.update_batch(value_argument(arguments), groups, filter, group_count)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.values.merge_batch(states, groups, group_count)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(self.values.state(emit_to)?.into_iter().take(1).collect())
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        Ok(self.values.convert_to_state(value_argument(arguments), filter)?.into_iter().take(1).collect())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let states = self.values.state(emit_to)?;
        let Some(lists) = states.first().and_then(|state| state.as_list_opt::<i32>()) else {
            return internal_err!("the state of a percentile is not a list");
        };
        self.selection.evaluate(lists)
    }

    fn size(&self) -> usize {
        self.values.size()
    }

    fn shrink_to_fit(&mut self) {
        self.values.shrink_to_fit();
    }
}
