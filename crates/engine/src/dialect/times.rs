//! Times as people type them, and lengths of time in a form that can be compared.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

const DAY_NS: i128 = 86_400_000_000_000;

/// Turns `2026-03-01 09:00` into `2026-03-01 09:00:00`, and leaves any other text as it is.
pub(super) fn with_seconds(time: &str) -> String {
    match time.split_at_checked("2026-03-01 09:00".len()) {
        Some((start, zone)) if start.get(13..14) == Some(":") && !zone.starts_with(':') => {
            format!("{start}:00{zone}")
        }
        _ => time.to_owned(),
    }
}

/// Returns the function that gives an interval as whole days and the rest, with 30 days for a month. Arrow compares the months
/// first and then the days, so it takes 48 hours for less than a day.
pub(super) fn in_days() -> ScalarUDF {
    let normal = |IntervalMonthDayNano { months, days, nanoseconds }| {
        let all = (i128::from(months) * 30 + i128::from(days)) * DAY_NS + i128::from(nanoseconds);
        Some(IntervalMonthDayNano::new(0, (all / DAY_NS).try_into().ok()?, (all % DAY_NS).try_into().ok()?))
    };
    let run = move |values: &[ColumnarValue]| -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(values)?;
        let intervals = arrays.first().and_then(AsArray::as_primitive_opt::<IntervalMonthDayNanoType>);
        let normal: IntervalMonthDayNanoArray =
            intervals.ok_or_else(|| exec_datafusion_err!("this is no interval"))?.unary_opt(normal);
        Ok(ColumnarValue::Array(Arc::new(normal) as ArrayRef))
    };
    create_udf("in_days", vec![INTERVAL], INTERVAL, Volatility::Immutable, Arc::new(run))
}
