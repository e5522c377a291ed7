//! Aggregates over windows, above all over frames whose start moves.
//!
//! `DataFusion` subtracts each row that leaves the frame. With floats, a NaN, an infinity or the rounding error of a large
//! value then stays in the result for the rest of the partition. This module never subtracts: it keeps the frame in a
//! queue of two stacks, which takes a constant number of merges per row on average.

use std::fmt::Debug;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, FieldRef, Float64Type, Schema};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};
use datafusion::physical_expr::PhysicalExpr;

/// The aggregates, besides those of [`Statistic`] and `regr_*`, that use the queue. Each has a state of constant size.
const MERGEABLE: [&str; 10] = [
    "any_value",
    "arg_max",
    "arg_min",
    "bit_and",
    "bit_or",
    "bool_and",
    "bool_or",
    "corr",
    "covar_pop",
    "covar_samp",
];

/// Wraps an aggregate for a window. `argument` is the type of its first argument, before coercion.
///
/// The wrapper is neither reversible nor monotonic. To save a sort, `DataFusion` would feed `string_agg` its rows
/// backwards, or take a running `max` for sorted although it begins with NULLs.
pub fn window_aggregate(inner: &Arc<AggregateUDF>, argument: &DataType) -> AggregateUDF {
    let statistic = match inner.name() {
        "sum" if argument.is_floating() => Some(Statistic::Sum),
        "avg" if argument.is_floating() || argument.is_integer() => Some(Statistic::Mean),
        "var" => Some(Statistic::Variance { is_sample: true }),
        "var_pop" => Some(Statistic::Variance { is_sample: false }),
        "stddev" => Some(Statistic::Deviation { is_sample: true }),
        "stddev_pop" => Some(Statistic::Deviation { is_sample: false }),
        _ => None,
    };
    AggregateUDF::new_from_impl(WindowAggregate { inner: Arc::clone(inner), statistic })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct WindowAggregate {
    inner: Arc<AggregateUDF>,
    /// Set for the frequent aggregates, which have a faster summary than the state of `inner`.
    statistic: Option<Statistic>,
}

impl AggregateUDFImpl for WindowAggregate {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(fields)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let is_mergeable =
            self.statistic.is_some() || MERGEABLE.contains(&self.name()) || self.name().starts_with("regr_");
        if args.is_distinct || !is_mergeable {
            return self.inner.create_sliding_accumulator(args);
        }
        if let Some(statistic) = self.statistic {
            return Ok(Box::new(Frame::new(statistic)));
        }
        Ok(Box::new(Frame::new(States {
            function: Arc::clone(&self.inner),
            return_field: args.return_field,
            schema: args.schema.clone(),
            exprs: args.exprs.to_vec(),
            expr_fields: args.expr_fields.to_vec(),
        })))
    }
}

/// An aggregate that summarises consecutive rows. `merge` must be associative.
trait Summarizer: Debug + Send + Sync + 'static {
    type Summary: Clone + Debug + Send + Sync;

    fn summarize(&self, arguments: &[ArrayRef], row: usize) -> Result<Self::Summary>;
    fn merge(&self, older: &Self::Summary, newer: &Self::Summary) -> Result<Self::Summary>;
    fn evaluate(&self, summary: Option<&Self::Summary>) -> Result<ScalarValue>;
}

/// The rows of a frame. They enter `newer`, and move to `older` all at once, when a row must leave and `older` is empty.
#[derive(Debug)]
struct Frame<S: Summarizer> {
    summarizer: S,
    /// Newest first. Each entry summarises its row and the newer rows of this stack.
    older: Vec<S::Summary>,
    /// Oldest first. Each entry summarises one row.
    newer: Vec<S::Summary>,
    /// The summary of all of `newer`.
    newer_total: Option<S::Summary>,
}

impl<S: Summarizer> Frame<S> {
    fn new(summarizer: S) -> Frame<S> {
        Frame { summarizer, older: Vec::new(), newer: Vec::new(), newer_total: None }
    }

    fn merge(&self, older: Option<&S::Summary>, newer: Option<&S::Summary>) -> Result<Option<S::Summary>> {
        match (older, newer) {
            (Some(older), Some(newer)) => self.summarizer.merge(older, newer).map(Some),
            _ => Ok(older.or(newer).cloned()),
        }
    }
}

fn row_count(arguments: &[ArrayRef]) -> usize {
    arguments.first().map_or(0, Array::len)
}

impl<S: Summarizer> Accumulator for Frame<S> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for row in 0..row_count(arguments) {
            let summary = self.summarizer.summarize(arguments, row)?;
            self.newer_total = self.merge(self.newer_total.as_ref(), Some(&summary))?;
            self.newer.push(summary);
        }
        Ok(())
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for _ in 0..row_count(arguments) {
            if self.older.is_empty() {
                while let Some(summary) = self.newer.pop() {
                    let merged = self.merge(Some(&summary), self.older.last())?;
                    self.older.extend(merged);
                }
                self.newer_total = None;
            }
            self.older.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.summarizer.evaluate(self.merge(self.older.last(), self.newer_total.as_ref())?.as_ref())
    }

    fn size(&self) -> usize {
        size_of_val(self) + (self.older.capacity() + self.newer.capacity()) * size_of::<S::Summary>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window frame has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window frame has no partial state")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Statistic {
    Sum,
    Mean,
    Variance { is_sample: bool },
    Deviation { is_sample: bool },
}

#[derive(Clone, Copy, Debug, Default)]
struct Moments {
    count: f64,
    sum: f64,
    mean: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
}

impl Summarizer for Statistic {
    type Summary = Moments;

    fn summarize(&self, arguments: &[ArrayRef], row: usize) -> Result<Moments> {
        let Some(values) = arguments.first().and_then(|values| values.as_primitive_opt::<Float64Type>())
        else {
            return internal_err!("a moving statistic takes doubles");
        };
        if values.is_null(row) {
            return Ok(Moments::default());
        }
        let value = values.value(row);
        Ok(Moments {
            count: 1.0,
            sum: value,
            mean: value,
            squares: if value.is_finite() { 0.0 } else { f64::NAN },
        })
    }

    fn merge(&self, older: &Moments, newer: &Moments) -> Result<Moments> {
        if older.count == 0.0 || newer.count == 0.0 {
            return Ok(if older.count == 0.0 { *newer } else { *older });
        }
        let count = older.count + newer.count;
        let distance = newer.mean - older.mean;
        Ok(Moments {
            count,
            sum: older.sum + newer.sum,
            mean: older.mean + distance * newer.count / count,
            squares: older.squares + newer.squares + distance * distance * older.count * newer.count / count,
        })
    }

    fn evaluate(&self, summary: Option<&Moments>) -> Result<ScalarValue> {
        let Moments { count, sum, squares, .. } = summary.copied().unwrap_or_default();
        let variance = |is_sample: bool| {
            let degrees_of_freedom = count - f64::from(is_sample);
            (degrees_of_freedom > 0.0).then(|| squares / degrees_of_freedom)
        };
        let result = match *self {
            Statistic::Sum => (count > 0.0).then_some(sum),
            Statistic::Mean => (count > 0.0).then(|| sum / count),
            Statistic::Variance { is_sample } => variance(is_sample),
            Statistic::Deviation { is_sample } => variance(is_sample).map(f64::sqrt),
        };
        // The sum of two opposite infinities is a negative NaN, which would sort below all numbers.
        Ok(ScalarValue::Float64(result.map(|result| if result.is_nan() { f64::NAN } else { result })))
    }
}

/// Summarises rows as the partial state of any aggregate.
#[derive(Debug)]
struct States {
    function: Arc<AggregateUDF>,
    return_field: FieldRef,
    schema: Schema,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    expr_fields: Vec<FieldRef>,
}

impl States {
    fn accumulator_of(&self, states: &[&Vec<ArrayRef>]) -> Result<Box<dyn Accumulator>> {
        let mut accumulator = self.function.accumulator(AccumulatorArgs {
            return_field: Arc::clone(&self.return_field),
            schema: &self.schema,
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: self.function.name(),
            is_distinct: false,
            exprs: &self.exprs,
            expr_fields: &self.expr_fields,
        })?;
        for state in states {
            accumulator.merge_batch(state)?;
        }
        Ok(accumulator)
    }
}

impl Summarizer for States {
    type Summary = Vec<ArrayRef>;

    fn summarize(&self, arguments: &[ArrayRef], row: usize) -> Result<Vec<ArrayRef>> {
        let mut accumulator = self.accumulator_of(&[])?;
        accumulator.update_batch(&arguments.iter().map(|values| values.slice(row, 1)).collect::<Vec<_>>())?;
        accumulator.state()?.iter().map(ScalarValue::to_array).collect()
    }

    fn merge(&self, older: &Vec<ArrayRef>, newer: &Vec<ArrayRef>) -> Result<Vec<ArrayRef>> {
        self.accumulator_of(&[older, newer])?.state()?.iter().map(ScalarValue::to_array).collect()
    }

    fn evaluate(&self, summary: Option<&Vec<ArrayRef>>) -> Result<ScalarValue> {
        self.accumulator_of(summary.as_slice())?.evaluate()
    }
}
