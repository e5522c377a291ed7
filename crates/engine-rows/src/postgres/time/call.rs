//! Applies a function of plain values to the rows of arrays.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray, BooleanArray, Decimal128Array, Float64Array, Int64Array, IntervalMonthDayNanoArray,
    ListArray, StringArray,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Float64Type, Int64Type, IntervalMonthDayNanoType};
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;

use crate::postgres::time::{Interval, Kind, Zone};

/// The arguments of a call, for some rows. A row with a NULL gives NULL.
pub(super) struct Call<'a> {
    /// The value of each argument of the kind [`Kind::Setting`].
    pub(super) settings: Vec<&'a str>,
    /// The other arguments. Dates, times of day and timestamps are integers here.
    pub(super) columns: Vec<ArrayRef>,
    /// The kind of the first date, time of day or timestamp, or else `Interval`.
    pub(super) kind: Kind,
    pub(super) session: Zone,
    /// The session's zone as the configuration names it.
    pub(super) session_name: &'a str,
}

pub(super) trait Input<'a>: Sized {
    fn values(array: &'a ArrayRef) -> impl Iterator<Item = Option<Self>>;
}

pub(super) trait Output: Sized {
    fn array(values: Vec<Option<Self>>) -> ArrayRef;
}

impl Call<'_> {
    pub(super) fn setting(&self, index: usize) -> &str {
        self.settings.get(index).copied().unwrap_or_default()
    }

    /// Returns the zone on whose calendar the first timestamp lies. A local time behaves like an instant in UTC.
    pub(super) fn zone(&self) -> Zone {
        if self.kind == Kind::Instant { self.session } else { Zone::UTC }
    }

    pub(super) fn unary<'c, A: Input<'c>, O: Output>(
        &'c self,
        function: &dyn Fn(A) -> Result<O>,
    ) -> Result<ArrayRef> {
        let [first] = take_function_args("a function", &self.columns)?;
        collect(A::values(first).map(|value| value.map(function)))
    }

    pub(super) fn binary<'c, A: Input<'c>, B: Input<'c>, O: Output>(
        &'c self,
        function: &dyn Fn(A, B) -> Result<O>,
    ) -> Result<ArrayRef> {
        let [first, second] = take_function_args("a function", &self.columns)?;
        collect(
            A::values(first).zip(B::values(second)).map(|(first, second)| Some(function(first?, second?))),
        )
    }

    pub(super) fn ternary<'c, A: Input<'c>, B: Input<'c>, C: Input<'c>, O: Output>(
        &'c self,
        function: &dyn Fn(A, B, C) -> Result<O>,
    ) -> Result<ArrayRef> {
        let [first, second, third] = take_function_args("a function", &self.columns)?;
        let rows = A::values(first).zip(B::values(second)).zip(C::values(third));
        collect(rows.map(|((first, second), third)| Some(function(first?, second?, third?))))
    }

    /// Applies a function of `N` integers and a number of seconds.
    pub(super) fn with_seconds<const N: usize, O: Output>(
        &self,
        function: &dyn Fn([i64; N], f64) -> Result<O>,
    ) -> Result<ArrayRef> {
        let mut columns: Vec<_> = self.columns.iter().take(N).map(i64::values).collect();
        let [seconds] = take_function_args("a function", self.columns.iter().skip(N))?;
        collect(f64::values(seconds).map(|seconds| {
            let row: Vec<_> = columns.iter_mut().map(|column| column.next().flatten()).collect();
            let integers = row.into_iter().collect::<Option<Vec<_>>>()?.try_into().ok()?;
            Some(function(integers, seconds?))
        }))
    }
}

fn collect<O: Output>(rows: impl Iterator<Item = Option<Result<O>>>) -> Result<ArrayRef> {
    let mut values = Vec::with_capacity(rows.size_hint().0);
    for row in rows {
        values.push(row.transpose()?);
    }
    Ok(O::array(values))
}

macro_rules! inputs {
    ($($native:ty: $arrow:ty),*) => {$(
        impl<'a> Input<'a> for $native {
            fn values(array: &'a ArrayRef) -> impl Iterator<Item = Option<Self>> {
                array.as_primitive::<$arrow>().iter()
            }
        }
    )*};
}

inputs!(i64: Int64Type, f64: Float64Type, Interval: IntervalMonthDayNanoType);

impl<'a> Input<'a> for &'a str {
    fn values(array: &'a ArrayRef) -> impl Iterator<Item = Option<Self>> {
        array.as_string::<i32>().iter()
    }
}

macro_rules! outputs {
    ($($native:ty: $array:ty),*) => {$(
        impl Output for $native {
            fn array(values: Vec<Option<Self>>) -> ArrayRef {
                Arc::new(values.into_iter().collect::<$array>())
            }
        }
    )*};
}

outputs!(
    bool: BooleanArray,
    i64: Int64Array,
    i128: Decimal128Array,
    f64: Float64Array,
    Interval: IntervalMonthDayNanoArray,
    String: StringArray
);

impl<O: Output> Output for Option<O> {
    fn array(values: Vec<Option<Self>>) -> ArrayRef {
        O::array(values.into_iter().map(Option::flatten).collect())
    }
}

/// A series. That of a NULL is empty.
impl Output for Vec<i64> {
    fn array(values: Vec<Option<Self>>) -> ArrayRef {
        let offsets = OffsetBuffer::from_lengths(values.iter().map(|list| list.as_ref().map_or(0, Vec::len)));
        let elements: Int64Array = values.into_iter().flatten().flatten().collect();
        let field = Arc::new(Field::new_list_field(DataType::Int64, true));
        Arc::new(ListArray::new(field, offsets, Arc::new(elements), None))
    }
}
