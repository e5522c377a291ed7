//! Kernels that round doubles to decimal places, and timestamps to a precision.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Float64Array, TimestampMicrosecondArray};
use datafusion::arrow::compute::binary;
use datafusion::arrow::datatypes::{Float64Type, Int64Type, TimestampMicrosecondType};
use datafusion::error::Result;

/// Applies `round` at a number of decimal places. A double that overflows when it is scaled has no digits there, and
/// stays as it is.
pub fn round_doubles(values: &ArrayRef, places: &ArrayRef, round: fn(f64) -> f64) -> Result<ArrayRef> {
    let at_places = |value: f64, places: i64| {
        let factor = 10_f64.powi(i32::try_from(places.clamp(-400, 400)).unwrap_or_default());
        let rounded = round(value * factor) / factor;
        if rounded.is_finite() {
            rounded
        } else if factor == 0.0 && value.is_finite() {
            0.0
        } else {
            value
        }
    };
    let rounded: Float64Array =
        binary(values.as_primitive::<Float64Type>(), places.as_primitive::<Int64Type>(), at_places)?;
    Ok(Arc::new(rounded))
}

/// Rounds timestamps in microseconds to the nearest multiple of a positive step, and a half away from 1970.
pub fn round_timestamps(times: &ArrayRef, steps: &ArrayRef) -> Result<ArrayRef> {
    let round = |time: i64, step: i64| {
        time.saturating_add(time.signum() * (step / 2)).checked_div(step).map_or(time, |steps| steps * step)
    };
    let rounded: TimestampMicrosecondArray =
        binary(times.as_primitive::<TimestampMicrosecondType>(), steps.as_primitive::<Int64Type>(), round)?;
    Ok(Arc::new(rounded.with_data_type(times.data_type().clone())))
}
