//! `sum` and `avg` of intervals. `DataFusion` has no such `avg`, and its `sum` wraps around after 292 years.

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type, IntervalMonthDayNanoType};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use crate::intervals::scale_parts;
use crate::kernels::to_float;
use crate::postgres::sql_error;
use crate::postgres::time::calendar::{make_interval, parts};
use crate::postgres::time::{Kind, out_of_range};

const STATE: [&str; 4] = ["months", "days", "microseconds", "count"];

/// Returns `avg` or `sum` for intervals.
pub fn interval_aggregate(is_average: bool) -> AggregateUDF {
    let signature = Signature::exact(vec![Kind::Interval.data_type()], Volatility::Immutable);
    AggregateUDF::new_from_impl(IntervalAggregate { signature, is_average })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct IntervalAggregate {
    signature: Signature,
    is_average: bool,
}

impl AggregateUDFImpl for IntervalAggregate {
    fn name(&self) -> &str {
        if self.is_average { "avg_of_intervals" } else { "sum_of_intervals" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(Kind::Interval.data_type())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(STATE
            .map(|part| Field::new(format_state_name(args.name, part), DataType::Int64, true).into())
            .into())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct {
            return Err(sql_error("0A000", "sum and avg of intervals take no DISTINCT"));
        }
        Ok(Box::new(Totals { totals: [0; 4], is_average: self.is_average }))
    }
}

#[derive(Debug)]
struct Totals {
    /// In the order of [`STATE`].
    totals: [i64; 4],
    is_average: bool,
}

impl Totals {
    fn add(&mut self, values: &[ArrayRef], sign: i64) -> Result<()> {
        let intervals = values.iter().flat_map(AsArray::as_primitive::<IntervalMonthDayNanoType>);
        for (months, days, microseconds) in intervals.flatten().map(parts) {
            for (total, part) in self.totals.iter_mut().zip([months, days, microseconds, 1]) {
                *total = total.checked_add(sign * part).ok_or_else(|| out_of_range("interval"))?;
            }
        }
        Ok(())
    }
}

impl Accumulator for Totals {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values, 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values, -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(self.totals.map(ScalarValue::from).into())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for (total, column) in self.totals.iter_mut().zip(states) {
            let sum = column.as_primitive::<Int64Type>().iter().flatten().try_fold(*total, i64::checked_add);
            *total = sum.ok_or_else(|| out_of_range("interval"))?;
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let [months, days, microseconds, count] = self.totals;
        let result = if count == 0 {
            None
        } else if self.is_average {
            let divide = |part| part / to_float(count.into());
            let totals = [months, days, microseconds].map(|total| to_float(total.into()));
            Some(scale_parts(totals, divide).ok_or_else(|| out_of_range("interval"))?)
        } else {
            Some(make_interval(months, days, microseconds)?)
        };
        Ok(ScalarValue::IntervalMonthDayNano(result))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}
