//! The signatures of all functions, operators and casts.

use std::sync::{Arc, LazyLock};

use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::logical_expr::ScalarUDF;

use crate::postgres::time::Kind::{
    BigInteger, Boolean, Date, Double, Exact, Instant, Instants, Integer, Interval, Setting, Text, Time,
    Timestamp, Timestamps,
};
use crate::postgres::time::calendar::{
    self, add, checked, make_date, make_interval, make_time, negate, rounded,
};
use crate::postgres::time::fields::{self, Unit};
use crate::postgres::time::kernels::{
    add_to_date, age, bucket, bucket_from_origin, date_diff, date_of, date_part, divide, extract,
    make_timestamp, multiply, parse, print, round_timestamps, series, shift, strftime, subtract, time_of,
    to_char, to_instant, to_local, truncate, try_parse, unchanged,
};
use crate::postgres::time::numbers::NumberPattern;
use crate::postgres::time::overloads::{FUNCTION_PREFIX, Overload, overloaded};
use crate::postgres::time::patterns::{Scanned, parse_pattern};
use crate::postgres::time::zone::parse_offset;
use crate::postgres::time::{self, DAY, HOUR, Kind, MINUTE, Zone, format, input, parse_interval};

type Functions = &'static [(&'static str, &'static [Overload])];

const CASTS: Functions = &[
    (
        "cast_to_date",
        &[
            Overload(&[Text], Date, |call| parse(call, Date)),
            Overload(&[Instant], Date, date_of),
            Overload(&[Timestamp], Date, date_of),
            Overload(&[Date], Date, unchanged),
        ],
    ),
    (
        "cast_to_timestamp",
        &[
            Overload(&[Text], Timestamp, |call| parse(call, Timestamp)),
            Overload(&[Instant], Timestamp, |call| to_local(call, call.session)),
            Overload(&[Date], Timestamp, |call| call.unary(&calendar::start_of_day)),
            Overload(&[Timestamp], Timestamp, unchanged),
        ],
    ),
    (
        "cast_to_timestamptz",
        &[
            Overload(&[Text], Instant, |call| parse(call, Instant)),
            Overload(&[Timestamp], Instant, |call| to_instant(call, call.session)),
            Overload(&[Date], Instant, |call| {
                call.unary(&|day| Ok(call.session.instant(calendar::start_of_day(day)?)))
            }),
            Overload(&[Instant], Instant, unchanged),
        ],
    ),
    (
        "cast_to_time",
        &[
            Overload(&[Text], Time, |call| parse(call, Time)),
            Overload(&[Instant], Time, time_of),
            Overload(&[Timestamp], Time, time_of),
            Overload(&[Interval], Time, |call| {
                call.unary(&|interval| Ok(calendar::add_to_time(0, interval)))
            }),
            Overload(&[Time], Time, unchanged),
        ],
    ),
    (
        "cast_to_interval",
        &[
            Overload(&[Text], Interval, |call| call.unary(&parse_interval)),
            Overload(&[Time], Interval, |call| call.unary(&|time| make_interval(0, 0, time))),
            Overload(&[Interval], Interval, unchanged),
        ],
    ),
    (
        "cast_to_text",
        &[
            Overload(&[Instant], Text, print),
            Overload(&[Timestamp], Text, print),
            Overload(&[Date], Text, print),
            Overload(&[Time], Text, print),
            Overload(&[Interval], Text, print),
        ],
    ),
    ("try_cast_to_date", &[Overload(&[Text], Date, |call| try_parse(call, Date))]),
    ("try_cast_to_timestamp", &[Overload(&[Text], Timestamp, |call| try_parse(call, Timestamp))]),
    ("try_cast_to_timestamptz", &[Overload(&[Text], Instant, |call| try_parse(call, Instant))]),
    ("try_cast_to_time", &[Overload(&[Text], Time, |call| try_parse(call, Time))]),
    (
        "try_cast_to_interval",
        &[Overload(&[Text], Interval, |call| call.unary(&|text| Ok(parse_interval(text).ok())))],
    ),
    (
        "with_precision",
        &[
            Overload(&[Instant, Integer], Instant, round_timestamps),
            Overload(&[Timestamp, Integer], Timestamp, round_timestamps),
            Overload(&[Time, Integer], Time, |call| {
                call.binary(&|time, places| Ok(calendar::round_time(time, places)))
            }),
        ],
    ),
];

const OPERATORS: Functions = &[
    (
        "+",
        &[
            Overload(&[Instant, Interval], Instant, |call| {
                call.binary(&|time, step| add(time, step, call.zone()))
            }),
            Overload(&[Interval, Instant], Instant, |call| {
                call.binary(&|step, time| add(time, step, call.zone()))
            }),
            Overload(&[Timestamp, Interval], Timestamp, |call| {
                call.binary(&|time, step| add(time, step, Zone::UTC))
            }),
            Overload(&[Interval, Timestamp], Timestamp, |call| {
                call.binary(&|step, time| add(time, step, Zone::UTC))
            }),
            Overload(&[Date, Integer], Date, |call| call.binary(&calendar::add_days)),
            Overload(&[Integer, Date], Date, |call| call.binary(&calendar::add_days)),
            Overload(&[Date, Interval], Timestamp, |call| call.binary(&add_to_date)),
            Overload(&[Interval, Date], Timestamp, |call| call.binary(&|step, day| add_to_date(day, step))),
            Overload(&[Time, Interval], Time, |call| {
                call.binary(&|time, step| Ok(calendar::add_to_time(time, step)))
            }),
            Overload(&[Interval, Time], Time, |call| {
                call.binary(&|step, time| Ok(calendar::add_to_time(time, step)))
            }),
            Overload(&[Interval, Interval], Interval, |call| call.binary(&calendar::add_intervals)),
        ],
    ),
    (
        "-",
        &[
            Overload(&[Instant, Instant], Interval, |call| call.binary(&calendar::difference)),
            Overload(&[Timestamp, Timestamp], Interval, |call| call.binary(&calendar::difference)),
            Overload(&[Date, Date], Integer, |call| call.binary(&|end: i64, start: i64| Ok(end - start))),
            Overload(&[Time, Time], Interval, |call| {
                call.binary(&|end: i64, start: i64| make_interval(0, 0, end - start))
            }),
            Overload(&[Instant, Interval], Instant, subtract),
            Overload(&[Timestamp, Interval], Timestamp, subtract),
            Overload(&[Date, Integer], Date, |call| {
                call.binary(&|day, days: i64| calendar::add_days(day, days.saturating_neg()))
            }),
            Overload(&[Date, Interval], Timestamp, |call| {
                call.binary(&|day, step| add_to_date(day, negate(step)?))
            }),
            Overload(&[Time, Interval], Time, |call| {
                call.binary(&|time, step| Ok(calendar::add_to_time(time, negate(step)?)))
            }),
            Overload(&[Interval, Interval], Interval, |call| {
                call.binary(&|left, right| calendar::add_intervals(left, negate(right)?))
            }),
        ],
    ),
    (
        "*",
        &[
            Overload(&[Interval, Double], Interval, |call| multiply(call.columns.iter())),
            Overload(&[Double, Interval], Interval, |call| multiply(call.columns.iter().rev())),
        ],
    ),
    ("/", &[Overload(&[Interval, Double], Interval, divide)]),
];

const FUNCTIONS: Functions = &[
    (
        "extract",
        &[
            Overload(&[Setting, Instant], Exact, extract),
            Overload(&[Setting, Timestamp], Exact, extract),
            Overload(&[Setting, Date], Exact, extract),
            Overload(&[Setting, Time], Exact, extract),
            Overload(&[Setting, Interval], Exact, extract),
        ],
    ),
    (
        "date_part",
        &[
            Overload(&[Setting, Instant], Double, date_part),
            Overload(&[Setting, Timestamp], Double, date_part),
            Overload(&[Setting, Date], Double, date_part),
            Overload(&[Setting, Time], Double, date_part),
            Overload(&[Setting, Interval], Double, date_part),
        ],
    ),
    (
        "date_trunc",
        &[
            Overload(&[Setting, Instant], Instant, |call| truncate(call, call.session)),
            Overload(&[Setting, Timestamp], Timestamp, |call| truncate(call, Zone::UTC)),
            Overload(&[Setting, Instant, Setting], Instant, |call| {
                truncate(call, Zone::parse(call.setting(1))?)
            }),
            Overload(&[Setting, Interval], Interval, |call| {
                let unit = Unit::parse(call.setting(0))?;
                call.unary(&|interval| fields::truncate_interval(unit, interval))
            }),
        ],
    ),
    (
        "date_bin",
        &[
            Overload(&[Interval, Instant, Instant], Instant, |call| call.ternary(&calendar::bin)),
            Overload(&[Interval, Timestamp, Timestamp], Timestamp, |call| call.ternary(&calendar::bin)),
        ],
    ),
    (
        "timezone",
        &[
            Overload(&[Setting, Instant], Timestamp, |call| to_local(call, Zone::parse(call.setting(0))?)),
            Overload(&[Setting, Timestamp], Instant, |call| to_instant(call, Zone::parse(call.setting(0))?)),
            Overload(&[Interval, Instant], Timestamp, |call| shift(call, 1)),
            Overload(&[Interval, Timestamp], Instant, |call| shift(call, -1)),
        ],
    ),
    (
        "to_char",
        &[
            Overload(&[Instant, Setting], Text, to_char),
            Overload(&[Timestamp, Setting], Text, to_char),
            Overload(&[Interval, Setting], Text, |call| {
                let pattern = parse_pattern(call.setting(0))?;
                call.unary(&|interval| format::format_interval(interval, &pattern))
            }),
            Overload(&[Double, Setting], Text, |call| {
                let pattern = NumberPattern::parse(call.setting(0))?;
                call.unary(&|number| pattern.format_double(number))
            }),
            Overload(&[Exact, Setting], Text, |call| {
                let pattern = NumberPattern::parse(call.setting(0))?;
                call.unary(&|number| Ok(pattern.format_exact(number)))
            }),
        ],
    ),
    (
        "to_timestamp",
        &[
            Overload(&[Double], Instant, |call| call.unary(&calendar::from_unix_seconds)),
            Overload(&[Text, Setting], Instant, |call| {
                let pattern = parse_pattern(call.setting(0))?;
                call.unary(&|text| Scanned::read(text, &pattern)?.instant(call.session))
            }),
        ],
    ),
    (
        "to_date",
        &[Overload(&[Text, Setting], Date, |call| {
            let pattern = parse_pattern(call.setting(0))?;
            call.unary(&|text| Scanned::read(text, &pattern)?.days())
        })],
    ),
    (
        "make_date",
        &[Overload(&[Integer; 3], Date, |call| {
            call.ternary(&|year, month, day| Ok(make_date(year, month, day)? / DAY))
        })],
    ),
    (
        "make_time",
        &[Overload(&[Integer, Integer, Double], Time, |call| {
            call.with_seconds(&|[hour, minute], seconds| make_time(hour, minute, rounded(seconds * 1e6)?))
        })],
    ),
    ("make_timestamp", &[Overload(FIELDS, Timestamp, |call| make_timestamp(call, Zone::UTC))]),
    (
        "make_timestamptz",
        &[
            Overload(FIELDS, Instant, |call| make_timestamp(call, call.session)),
            Overload(&[Integer, Integer, Integer, Integer, Integer, Double, Setting], Instant, |call| {
                let offset = parse_offset(call.setting(0)).map(Zone::Fixed);
                make_timestamp(call, offset.map_or_else(|| Zone::parse(call.setting(0)), Ok)?)
            }),
        ],
    ),
    (
        "make_interval",
        &[Overload(&[Integer, Integer, Integer, Integer, Integer, Integer, Double], Interval, |call| {
            call.with_seconds(&|[years, months, weeks, days, hours, minutes], seconds| {
                let sum = |count: i64, unit: i64, rest: i64| count.saturating_mul(unit).saturating_add(rest);
                let time = sum(hours, HOUR, sum(minutes, MINUTE, rounded(seconds * 1e6)?));
                make_interval(sum(years, 12, months), sum(weeks, 7, days), time)
            })
        })],
    ),
    (
        "age",
        &[Overload(&[Instant, Instant], Interval, age), Overload(&[Timestamp, Timestamp], Interval, age)],
    ),
    ("justify_hours", &[Overload(&[Interval], Interval, |call| call.unary(&calendar::justify_hours))]),
    ("justify_days", &[Overload(&[Interval], Interval, |call| call.unary(&calendar::justify_days))]),
    ("justify_interval", &[Overload(&[Interval], Interval, |call| call.unary(&calendar::justify_interval))]),
    (
        "isfinite",
        &[
            Overload(&[Instant], Boolean, |call| call.unary(&|_: i64| Ok(true))),
            Overload(&[Interval], Boolean, |call| call.unary(&|_: time::Interval| Ok(true))),
        ],
    ),
    (
        "series",
        &[
            Overload(&[Instant, Instant, Interval], Instants, series),
            Overload(&[Timestamp, Timestamp, Interval], Timestamps, series),
        ],
    ),
];

/// Loghold's own functions, in the session's zone.
const ADDITIONS: Functions = &[
    (
        "time_bucket",
        &[
            Overload(&[Interval, Instant], Instant, |call| bucket(call, None, call.session)),
            Overload(&[Interval, Timestamp], Timestamp, |call| bucket(call, None, Zone::UTC)),
            Overload(&[Interval, Instant, Setting], Instant, |call| match call.setting(0) {
                zone if zone.starts_with(char::is_alphabetic) => bucket(call, None, Zone::parse(zone)?),
                origin => bucket(call, Some(input::parse(origin, Instant, call.session)?), call.session),
            }),
            Overload(&[Interval, Instant, Instant], Instant, bucket_from_origin),
            Overload(&[Interval, Timestamp, Timestamp], Timestamp, bucket_from_origin),
        ],
    ),
    (
        "strftime",
        &[Overload(&[Instant, Setting], Text, strftime), Overload(&[Timestamp, Setting], Text, strftime)],
    ),
    (
        "date_diff",
        &[
            Overload(&[Setting, Instant, Instant], BigInteger, date_diff),
            Overload(&[Setting, Timestamp, Timestamp], BigInteger, date_diff),
            Overload(&[Setting, Time, Time], BigInteger, date_diff),
        ],
    ),
    (
        "epoch_ms",
        &[
            Overload(&[Double], Instant, |call| {
                call.unary(&|count| checked(rounded(count)?.saturating_mul(1000)))
            }),
            Overload(&[Instant], BigInteger, |call| call.unary(&|time: i64| Ok(time / 1000))),
            Overload(&[Timestamp], BigInteger, |call| call.unary(&|time: i64| Ok(time / 1000))),
        ],
    ),
];

/// A year, month, day, hour and minute, and seconds.
const FIELDS: &[Kind] = &[Integer, Integer, Integer, Integer, Integer, Double];

static ALL: LazyLock<Vec<Arc<ScalarUDF>>> = LazyLock::new(|| {
    let all = [CASTS, OPERATORS, FUNCTIONS, ADDITIONS].into_iter().flatten();
    all.map(|(name, overloads)| Arc::new(overloaded(name, overloads))).collect()
});

/// Returns all functions, operators and casts.
pub fn functions() -> &'static [Arc<ScalarUDF>] {
    &ALL
}

/// Looks up a function by its name without the prefix.
pub fn function(name: &str) -> Result<&'static ScalarUDF> {
    let found = ALL.iter().find(|function| function.name().strip_prefix(FUNCTION_PREFIX) == Some(name));
    found.map(AsRef::as_ref).ok_or_else(|| internal_datafusion_err!("there is no function {name}"))
}
