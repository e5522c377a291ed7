//! `Seen`: what the values at one place of the records look like, and which column types may fit them.
//! Whether a type really accepts each value is tested with the column itself.

use super::words::Words;
use crate::values::json::Json;
use crate::values::time_text::{TextTime, time_in_text};

/// Properties that a value may have, one bit each.
type Looks = u32;

const TRUTH: Looks = 1;
const NUMBER: Looks = 1 << 1;
const TEXT: Looks = 1 << 2;
const LIST: Looks = 1 << 3;
const MAP: Looks = 1 << 4;
/// A number, or a text that is written like one: neither `007` nor `+49`.
const NUMERAL: Looks = 1 << 5;
const FRACTION: Looks = 1 << 6;
/// A numeral with so many digits that it counts small units, such as wei.
const LONG: Looks = 1 << 7;
/// `0x` and an even number of digits, as bytes are written.
const BYTES: Looks = 1 << 8;
/// `0x` and digits without leading zeros, as numbers are written.
const QUANTITY: Looks = 1 << 9;
const DAY: Looks = 1 << 10;
/// A time as text, with or without a zone.
const TIME: Looks = 1 << 11;
const WITHOUT_ZONE: Looks = 1 << 12;
const SECONDS: Looks = 1 << 13;
const MILLISECONDS: Looks = 1 << 14;
const MICROSECONDS: Looks = 1 << 15;
const NANOSECONDS: Looks = 1 << 16;
const OF_1970: Looks = 1 << 17;
/// A property of all texts that are times or days.
const ANY_TIME: Looks = SECONDS;
/// Such a text fits a time column of any unit.
const ANY_UNIT: Looks = SECONDS | MILLISECONDS | MICROSECONDS | NANOSECONDS;

/// Returns the properties if something is so, and none otherwise.
fn when(is_so: bool, looks: Looks) -> Looks {
    if is_so { looks } else { 0 }
}

/// The units in which times are counted: the column type, the name of the unit, and how many there are in a
/// second.
const UNITS: [(Looks, &str, &str, i128); 4] = [
    (SECONDS, "timestamp_s", "seconds", 1),
    (MILLISECONDS, "timestamp_ms", "milliseconds", 1_000),
    (MICROSECONDS, "timestamp_us", "microseconds", 1_000_000),
    (NANOSECONDS, "timestamp_ns", "nanoseconds", 1_000_000_000),
];
/// From 2000 to 2100. A number is within this range in one unit at most.
const TIMES: std::ops::Range<i128> = 946_684_800..4_102_444_800;

/// The types for whole numbers, the smaller one first.
const WHOLE: [&str; 2] = ["i64", "decimal(38, 0)"];

/// Longer texts are not times.
const TIME_BYTES_MAX: usize = 40;

/// Only amounts in the smallest units have this many digits.
const LONG_DIGITS: usize = 10;

/// What the values at one place look like.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    /// The properties that all values have.
    all: Looks,
    /// The properties that at least one value has.
    some: Looks,
    /// The items of the values that are lists.
    items: Option<Box<Seen>>,
}

impl Default for Seen {
    fn default() -> Seen {
        Seen { all: Looks::MAX, some: 0, items: None }
    }
}

impl Seen {
    pub(super) fn add(&mut self, value: &Json<'_>) {
        if *value == Json::Null {
            return;
        }
        if value.text().is_some_and(|text| text.trim().is_empty()) {
            // It is null for every type except texts, so it fits all of them.
            self.some |= TEXT;
            return;
        }
        // After one value that is not a time, the others need not be examined for times.
        let looks = looks(value, self.all & ANY_TIME != 0);
        self.all &= looks;
        self.some |= looks;
        if let Json::List(list) = value {
            let items = self.items.get_or_insert_default();
            for item in list {
                items.add(item);
            }
        }
    }

    /// Returns true if all values were null.
    pub(super) fn is_nothing(&self) -> bool {
        self.some == 0
    }

    /// Returns true if a time names no zone.
    pub(super) fn needs_zone(&self) -> bool {
        self.some & WITHOUT_ZONE != 0 || self.items.as_ref().is_some_and(|items| items.needs_zone())
    }

    /// Returns the types that may fit the values, the best one first. The last one is `json`, which accepts
    /// everything.
    pub(super) fn types(&self, key: &Words) -> Vec<String> {
        let mut types: Vec<String> = match &self.items {
            Some(items) if self.all & LIST != 0 => {
                // A list within a list stays JSON, and so does a list whose items are unknown.
                let is_flat = !items.is_nothing() && items.some & (LIST | MAP) == 0;
                let types = if is_flat { items.types(key) } else { Vec::new() };
                types.iter().filter(|name| *name != "json").map(|name| format!("list({name})")).collect()
            }
            _ if self.some & (LIST | MAP) != 0 || self.is_nothing() => Vec::new(),
            _ if self.all == Looks::MAX => vec!["utf8".to_owned()],
            _ if self.some & TRUTH != 0 => vec!["bool".to_owned(), "utf8".to_owned()],
            _ => self.types_of_scalars(key).into_iter().chain(["utf8"]).map(str::to_owned).collect(),
        };
        types.push("json".to_owned());
        types
    }

    /// Returns the unit in which times are counted, if the type is one for times.
    pub(super) fn unit(&self, type_name: &str) -> Option<&'static str> {
        let is_counted = self.some & (NUMBER | NUMERAL | QUANTITY) != 0;
        let unit = UNITS.iter().find(|(_, name, ..)| *name == type_name);
        unit.filter(|_| is_counted).map(|(_, _, unit, _)| *unit)
    }

    fn types_of_scalars(&self, key: &Words) -> Vec<&'static str> {
        let all = self.all;
        if all & DAY != 0 {
            return vec!["date"];
        }
        if all & TIME != 0 {
            // Sealing considers a column that only has times in 1970 to be a mistake.
            return if all & OF_1970 != 0 { Vec::new() } else { vec!["timestamp_us"] };
        }
        let unit = UNITS.iter().find(|(unit, ..)| all & unit != 0 && key.are_time());
        let mut types: Vec<&str> = unit.map(|(_, name, ..)| *name).into_iter().collect();
        // If the digits may be bytes or a number, the name of the key decides.
        if all & QUANTITY != 0 && (all & BYTES == 0 || key.are_quantity()) {
            types.extend(if key.are_amount() { &WHOLE[1..] } else { &WHOLE });
        } else if all & BYTES != 0 {
            types.push("binary");
        } else {
            types.extend(self.types_of_numbers(key));
        }
        types
    }

    fn types_of_numbers(&self, key: &Words) -> Vec<&'static str> {
        let (all, some) = (self.all, self.some);
        if all & NUMERAL == 0 {
            return Vec::new();
        }
        if some & NUMBER != 0 {
            return if some & FRACTION != 0 { vec!["f64"] } else { WHOLE.to_vec() };
        }
        // All values are texts. Most of them are names that only happen to consist of digits.
        match (key.are_amount(), key.are_count()) {
            (true, _) if some & FRACTION != 0 => vec!["f64"],
            (true, _) if some & LONG != 0 => WHOLE[1..].to_vec(),
            (false, true) if some & FRACTION == 0 => WHOLE.to_vec(),
            _ => Vec::new(),
        }
    }
}

fn looks(value: &Json<'_>, may_be_time: bool) -> Looks {
    match value {
        Json::Null => 0,
        Json::Bool(_) => TRUTH,
        Json::Whole(number) => NUMBER | NUMERAL | units(*number),
        Json::Decimal(text) => NUMBER | looks_of_numeral(text),
        Json::List(_) => LIST,
        Json::Map(_) | Json::Fields(..) => MAP,
        Json::Text(text) => {
            TEXT | match text.strip_prefix("0x") {
                Some(digits) => looks_of_hexadecimal(digits),
                None if is_numeral(text) => looks_of_numeral(text),
                None if may_be_time => looks_of_time(text),
                None => 0,
            }
        }
    }
}

/// Returns true if a text is written like a number: no leading zeros, no sign except a minus, and digits
/// after a point.
fn is_numeral(text: &str) -> bool {
    let number = text.strip_prefix('-').unwrap_or(text);
    let (whole, part) = number.split_once('.').unwrap_or((number, "0"));
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    are_digits(whole) && are_digits(part) && (whole == "0" || !whole.starts_with('0'))
}

fn looks_of_numeral(text: &str) -> Looks {
    let is_fraction = text.contains(['.', 'e', 'E']);
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let whole = text.split(['.', 'e', 'E']).next().unwrap_or_default();
    let is_long = !is_fraction && digits >= LONG_DIGITS;
    NUMERAL | when(is_fraction, FRACTION) | when(is_long, LONG) | units(whole.parse().unwrap_or_default())
}

fn looks_of_hexadecimal(digits: &str) -> Looks {
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return 0;
    }
    let is_quantity = digits == "0" || !(digits.is_empty() || digits.starts_with('0'));
    when(digits.len().is_multiple_of(2), BYTES)
        | when(is_quantity, QUANTITY)
        | units(i128::from_str_radix(digits, 16).unwrap_or_default())
}

/// Returns the units in which this number is a time between 2000 and 2100.
fn units(number: i128) -> Looks {
    let are = UNITS.iter().filter(|(.., per_second)| TIMES.contains(&(number / per_second)));
    are.fold(0, |looks, (unit, ..)| looks | unit)
}

fn looks_of_time(text: &str) -> Looks {
    let time = ANY_UNIT | TIME | when(text.starts_with("1970-"), OF_1970);
    match time_in_text(text, None) {
        _ if text.len() > TIME_BYTES_MAX => 0,
        TextTime::Nanos(_) => time,
        TextTime::NoZone => time | WITHOUT_ZONE,
        TextTime::Day => ANY_UNIT | DAY | WITHOUT_ZONE,
        TextTime::Year | TextTime::None => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(values: &[&str]) -> Seen {
        let mut seen = Seen::default();
        for value in values {
            seen.add(&Json::parse(value.as_bytes()).unwrap());
        }
        seen
    }

    fn types(key: &str, values: &[&str]) -> String {
        seen(values).types(&Words::of(key)).join(" ")
    }

    #[test]
    fn numbers_are_as_wide_as_they_need_to_be() {
        assert_eq!(types("a", &["1", "null", "-5"]), "i64 decimal(38, 0) utf8 json");
        assert_eq!(types("a", &["1", "2.5", "\"3.20\""]), "f64 utf8 json");
        assert_eq!(types("a", &["1", "\"x\""]), "utf8 json");
        assert_eq!(types("a", &["true", "1"]), "bool utf8 json");
    }

    #[test]
    fn texts_of_digits_are_numbers_only_where_they_are_amounts() {
        assert_eq!(types("value", &["\"0\"", "\"1000000000000000000\""]), "decimal(38, 0) utf8 json");
        assert_eq!(types("price", &["\"0.00001000\"", "\"12\""]), "f64 utf8 json");
        assert_eq!(types("gasUsed", &["\"21000\""]), "i64 decimal(38, 0) utf8 json");
        for (key, value) in [
            ("value", "12"),
            ("value", "007"),
            ("amount", "+49"),
            ("amount", "1e5"),
            ("amount", ""),
            ("version", "1.10"),
            ("id", "1000000000000000000"),
            ("price_code", "1000000000000000000"),
            ("phone", "4915112345678"),
        ] {
            assert_eq!(types(key, &[&format!("\"{value}\"")]), "utf8 json", "{key}: {value}");
        }
    }

    #[test]
    fn hexadecimal_digits_are_bytes_or_quantities() {
        assert_eq!(types("hash", &["\"0xaa\"", "\"0x0b\""]), "binary utf8 json");
        assert_eq!(types("data", &["\"0x\"", "\"0xab\""]), "binary utf8 json");
        assert_eq!(types("a", &["\"0x0\"", "\"0x10\""]), "i64 decimal(38, 0) utf8 json");
        assert_eq!(types("gasPrice", &["\"0x3b9aca00\""]), "decimal(38, 0) utf8 json");
        assert_eq!(types("chainId", &["\"0x89\""]), "i64 decimal(38, 0) utf8 json");
        for odd in ["0x012", "0xyz", "0X10", "aa"] {
            assert_eq!(types("hash", &[&format!("\"{odd}\"")]), "utf8 json", "{odd}");
        }
    }

    #[test]
    fn times_are_found_by_their_form_or_by_key_and_range() {
        let text = seen(&["\"2024-05-01T10:00:00Z\"", "\"2024-05-01T12:00:00.5+02:00\""]);
        assert_eq!(text.types(&Words::default()).join(" "), "timestamp_us utf8 json");
        assert_eq!((text.unit("timestamp_us"), text.needs_zone()), (None, false));
        assert!(seen(&["\"2024-05-01 10:00:00\""]).needs_zone());
        assert_eq!(types("a", &["\"2024-05-01\""]), "date utf8 json");
        for (value, unit) in [
            ("1764590400", "s"),
            ("1699999999.123456", "s"),
            ("\"1534614057.321\"", "s"),
            ("\"0x64b03553\"", "s"),
            ("1764590400000", "ms"),
            ("1764590400000000", "us"),
            ("1764590400000000000", "ns"),
        ] {
            assert!(types("created_at", &[value]).starts_with(&format!("timestamp_{unit} ")), "{value}");
            assert!(!types("id", &[value]).contains("timestamp"), "{value}");
        }
        assert_eq!(seen(&["1764590400000"]).unit("timestamp_ms"), Some("milliseconds"));
        // One of the values is not a time in the same unit.
        assert_eq!(types("time", &["1764590400", "12"]), "i64 decimal(38, 0) utf8 json");
        assert_eq!(types("time", &["1764590400", "1764590400000"]), "i64 decimal(38, 0) utf8 json");
    }

    #[test]
    fn lists_of_one_kind_are_lists_and_the_rest_is_json() {
        assert_eq!(types("topics", &["[\"0x01\",\"0x02\"]", "[]", "null"]), "list(binary) list(utf8) json");
        for values in [&["[]"][..], &["null"], &["[[1]]"], &["[{}]"], &["{}"], &["[1]", "1"]] {
            assert_eq!(types("a", values), "json", "{values:?}");
        }
    }
}
