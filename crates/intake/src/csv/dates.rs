//! Judges the dates of a whole column, and finds the pin that reads them.

use crate::csv::date::{Date, Format, Time};

/// What at least one date of a column has shown. Each is a bit of [`Dates::findings`].
#[derive(Clone, Copy)]
enum Finding {
    NotDayFirst,
    NotMonthFirst,
    WithoutTime,
    LocalTime,
    ZonedTime,
    Fraction,
    NotRfc3339,
    /// No single pin reads all dates.
    MixedFormats,
    /// A time zone can move a time of the first or the last year out of the range of timestamps.
    NearLimit,
}

/// Whether the day or the month comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    DayFirst,
    MonthFirst,
}

/// A summary of the dates in a column.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dates {
    pub(super) count: u64,
    /// The format of the first date. It has no time if it is unambiguous, because one pin reads all such dates.
    format: Option<(Format, Option<Time>)>,
    findings: u16,
}

/// How the dates of a column can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// A table infers this type by itself.
    Inferred(&'static str),
    /// A pin of this type reads them.
    Pin(String),
    /// The same, but only convention says that the day comes first, as in `01.02.2026`.
    ConventionalPin(String),
    /// Only their author knows which of these pins is right.
    Ambiguous(Vec<String>),
    /// No single pin reads them.
    Mixed,
}

impl Dates {
    pub(super) fn observe(&mut self, date: Date) {
        let [fits_day_first, fits_month_first] = date.fits_order;
        let findings = [
            (Finding::NotDayFirst, !fits_day_first),
            (Finding::NotMonthFirst, !fits_month_first),
            (Finding::WithoutTime, date.time.is_none()),
            (Finding::LocalTime, date.time.is_some_and(|time| time.zone.is_empty())),
            (Finding::ZonedTime, date.time.is_some_and(|time| !time.zone.is_empty())),
            (Finding::Fraction, date.time.is_some_and(|time| time.has_fraction)),
            (Finding::NotRfc3339, !date.is_rfc_3339),
            (Finding::NearLimit, date.time.is_some() && date.is_in_first_or_last_year()),
        ];
        let findings = findings.iter().filter(|(_, holds)| *holds).fold(0, |all, (one, _)| all | bit(*one));
        // The directive for a fraction also reads a time without one.
        let time = date.time.filter(|_| date.format != Format::Unambiguous);
        let format = Some((date.format, time.map(|time| Time { has_fraction: false, ..time })));
        self.merge(&Dates { count: 1, format, findings });
    }

    pub(super) fn merge(&mut self, other: &Dates) {
        self.count += other.count;
        self.findings |= other.findings;
        if let Some(format) = other.format
            && *self.format.get_or_insert(format) != format
        {
            self.findings |= bit(Finding::MixedFormats);
        }
    }

    /// Records an order that other columns prove, unless these dates have their own.
    pub(super) fn assume(&mut self, order: Order) {
        if matches!(self.format, Some((Format::Numeric { .. }, _))) && self.order().is_none() {
            self.findings |= bit(match order {
                Order::DayFirst => Finding::NotMonthFirst,
                Order::MonthFirst => Finding::NotDayFirst,
            });
        }
    }

    /// Returns whether a column may read one of these dates and not another. Unambiguous dates have any spellings.
    pub(super) fn may_fit_in_part(&self, column_has_format: bool) -> bool {
        self.has(Finding::NearLimit)
            || (column_has_format && matches!(self.format, Some((Format::Unambiguous, _))))
    }

    /// Returns the order that these dates prove, if any.
    pub(super) fn order(&self) -> Option<Order> {
        match (self.has(Finding::NotDayFirst), self.has(Finding::NotMonthFirst)) {
            (false, true) => Some(Order::DayFirst),
            (true, false) => Some(Order::MonthFirst),
            _ => None,
        }
    }

    /// Returns `None` if there are no dates. `file_order` is the order on which the other columns agree.
    pub(super) fn reading(&self, file_order: Option<Order>) -> Option<Reading> {
        let (format, time) = self.format?;
        if self.has(Finding::MixedFormats)
            || self.has(Finding::NotDayFirst) && self.has(Finding::NotMonthFirst)
        {
            return Some(Reading::Mixed);
        }
        let (separator, has_century) = match format {
            Format::Unambiguous => return Some(self.unambiguous_reading()),
            Format::NamedMonthWithoutCentury { separator } => {
                return Some(Reading::Ambiguous(vec![
                    self.pin(&format!("%d{separator}%b{separator}%y"), time),
                ]));
            }
            Format::Numeric { separator, has_century } => (separator, has_century),
        };
        let year = if has_century { "%Y" } else { "%y" };
        let pin = |order| match order {
            Order::DayFirst => self.pin(&format!("%d{separator}%m{separator}{year}"), time),
            Order::MonthFirst => self.pin(&format!("%m{separator}%d{separator}{year}"), time),
        };
        Some(match self.order().or(file_order) {
            Some(order) if has_century => Reading::Pin(pin(order)),
            // The century is in doubt, and the year may come first.
            Some(order) => Reading::Ambiguous(vec![pin(order)]),
            None if has_century && separator == '.' => Reading::ConventionalPin(pin(Order::DayFirst)),
            None => Reading::Ambiguous(vec![pin(Order::DayFirst), pin(Order::MonthFirst)]),
        })
    }

    /// Returns the type that holds all dates.
    pub(super) fn kind(&self) -> &'static str {
        if self.has(Finding::ZonedTime) {
            "time"
        } else if self.has(Finding::LocalTime) {
            "local_time"
        } else {
            "date"
        }
    }

    pub(super) fn has_local_times(&self) -> bool {
        self.has(Finding::LocalTime)
    }

    /// Returns whether all are dates, all are timestamps without a zone, or all have one.
    pub(super) fn has_one_kind(&self) -> bool {
        let kinds = [Finding::WithoutTime, Finding::LocalTime, Finding::ZonedTime];
        kinds.iter().filter(|finding| self.has(**finding)).count() <= 1
    }

    fn unambiguous_reading(&self) -> Reading {
        let kind = self.kind();
        // A table takes the type from the first value, and would need a rewrite for another.
        if self.has(Finding::NotRfc3339) || !self.has_one_kind() {
            Reading::Pin(kind.to_owned())
        } else {
            Reading::Inferred(kind)
        }
    }

    fn pin(&self, date: &str, time: Option<Time>) -> String {
        let Some(Time { prefix, has_seconds, half_day, zone, .. }) = time else {
            return format!("date({date})");
        };
        let hour = if half_day.is_empty() { "%H" } else { "%I" };
        let seconds = if has_seconds { ":%S" } else { "" };
        let fraction = if self.has(Finding::Fraction) { "%.f" } else { "" };
        format!("timestamp({date}{prefix}{hour}:%M{seconds}{fraction}{half_day}{zone})")
    }

    fn has(&self, finding: Finding) -> bool {
        self.findings & bit(finding) != 0
    }
}

/// Returns the part of a type such as `date(%d.%m.%Y)` after its name. One type has several names.
pub(super) fn format_of(kind: &str) -> Option<&str> {
    kind.split_once('(').map(|(_, format)| format)
}

fn bit(finding: Finding) -> u16 {
    1 << finding as u8
}
