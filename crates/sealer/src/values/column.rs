//! `Column`: a column that a plan defines, with the JSON path of its value and its type. This file parses the names of
//! types, and maps them to Arrow types. `value` converts the values.
//!
//! A store that the first releases of Loghold created keeps their Arrow types: see `TypeSet`.

use std::fmt;
use std::sync::Arc;

use arrow_schema::{DataType, Field, TimeUnit};
use chrono::FixedOffset;

use crate::values::json::Json;
use crate::values::json_path::JsonPath;
use crate::values::value::{Cell, ParseOptions, fill, preview, unscaled};

/// A column of a typed table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub(crate) name: String,
    pub(crate) kind: Type,
    /// The path of its value in the payload.
    pub(crate) from: JsonPath,
    /// The plan's `required` key. `None` means "required" in stores of the first releases, and "optional" in others.
    pub(crate) required: Option<bool>,
    pub(crate) encoding: Encoding,
    /// The time zone of timestamp strings that name none.
    pub(crate) zone: Option<FixedOffset>,
}

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    /// Also accepts 0 and 1, and strings such as `true`.
    Bool,
    /// An integer, which may be written as `1.0` or as a string.
    I64,
    /// Like `I64`, but not negative.
    U64,
    /// The double nearest to a number, which may be written as a string.
    F64,
    /// A string. A number is kept as it is written.
    Utf8,
    /// Any value, as JSON text with its numbers as they are written.
    Json,
    /// Bytes, written as a string of hexadecimal digits, with or without `0x`, or as base64.
    Binary,
    /// A Unix timestamp in this unit, or a timestamp as a string.
    Timestamp(TimeUnit),
    Date,
    Decimal(Decimal),
    List(Box<Type>),
}

/// The mapping of a plan's types to Parquet types. A store never changes it, because engines cannot open a table
/// whose files have different types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TypeSet {
    /// The types of the first releases: unsigned integers, timestamps in several units, and columns that are required
    /// unless the plan makes them optional.
    First,
    /// Types that every reader supports: signed integers, timestamps in microseconds, and columns that are nullable
    /// unless the plan requires them.
    #[default]
    Common,
}

/// How a string encodes bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    #[default]
    Hex,
    Base64,
}

/// The names of the types without parameters, in the order in which messages list them.
const NAMES: [(&str, Type); 12] = [
    ("bool", Type::Bool),
    ("i64", Type::I64),
    ("u64", Type::U64),
    ("f64", Type::F64),
    ("utf8", Type::Utf8),
    ("json", Type::Json),
    ("binary", Type::Binary),
    ("timestamp_s", Type::Timestamp(TimeUnit::Second)),
    ("timestamp_ms", Type::Timestamp(TimeUnit::Millisecond)),
    ("timestamp_us", Type::Timestamp(TimeUnit::Microsecond)),
    ("timestamp_ns", Type::Timestamp(TimeUnit::Nanosecond)),
    ("date", Type::Date),
];

impl Type {
    /// Returns the type with one of the [names](Type::names).
    pub(crate) fn of_name(name: &str) -> Option<Type> {
        let name = name.trim();
        let items = name.strip_prefix("list").and_then(|rest| rest.trim().strip_circumfix('(', ')'));
        if let Some(items) = items {
            // Most engines have no type for lists of lists. `json` can hold them.
            return Type::of_name(items)
                .filter(|item_type| !matches!(item_type, Type::List(_)))
                .map(|item_type| Type::List(Box::new(item_type)));
        }
        let named = NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, kind)| kind);
        named.or_else(|| Decimal::of_name(name).map(Type::Decimal))
    }

    pub(crate) fn names() -> String {
        format!("{}, decimal(p, s) with p up to 38, list(TYPE)", NAMES.map(|(name, _)| name).join(", "))
    }

    /// Whether a value may be a string that encodes bytes.
    pub(crate) fn has_bytes(&self) -> bool {
        match self {
            Type::List(items) => items.has_bytes(),
            kind => matches!(kind, Type::Binary | Type::Decimal(_)),
        }
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Type::Decimal(decimal) => decimal.to_string(),
            Type::List(items) => format!("list({})", items.name()),
            _ => NAMES.iter().find(|(_, kind)| kind == self).map_or_default(|(name, _)| (*name).to_owned()),
        }
    }

    pub(crate) fn data_type(&self, types: TypeSet) -> DataType {
        match (self, types) {
            (Type::Bool, _) => DataType::Boolean,
            (Type::I64, _) => DataType::Int64,
            (Type::U64, TypeSet::First) => DataType::UInt64,
            (Type::U64, TypeSet::Common) => Decimal::U64.data_type(),
            (Type::F64, _) => DataType::Float64,
            (Type::Utf8 | Type::Json, _) => DataType::Utf8,
            (Type::Binary, _) => DataType::Binary,
            (Type::Timestamp(_), TypeSet::Common) => timestamp(TimeUnit::Microsecond),
            // Parquet has no unit for seconds, so they are kept as milliseconds.
            (Type::Timestamp(TimeUnit::Second), _) => timestamp(TimeUnit::Millisecond),
            (Type::Timestamp(unit), _) => timestamp(*unit),
            (Type::Date, _) => DataType::Date32,
            (Type::Decimal(decimal), _) => decimal.data_type(),
            // The Parquet specification prescribes the name `element`.
            (Type::List(items), _) => {
                DataType::List(Arc::new(Field::new("element", items.data_type(types), true)))
            }
        }
    }
}

/// Returns the Arrow type of UTC timestamps in this unit.
pub(crate) fn timestamp(unit: TimeUnit) -> DataType {
    DataType::Timestamp(unit, Some("UTC".into()))
}

impl Column {
    pub(crate) fn is_required(&self, types: TypeSet) -> bool {
        self.required.unwrap_or(types == TypeSet::First)
    }

    pub(crate) fn field(&self, types: TypeSet) -> Field {
        Field::new(&self.name, self.kind.data_type(types), !self.is_required(types))
    }

    /// Stores the record's value in `cell`, which must be null, or returns why the value does not fit. `key` is the
    /// index of the column's key in `document`, if that is known: see [`JsonPath::find_at`].
    #[inline]
    pub(crate) fn fill<'a>(
        &self,
        cell: &mut Cell<'a>,
        document: &'a Json<'_>,
        key: Option<usize>,
        types: TypeSet,
    ) -> Result<(), String> {
        let Some(value) = self.from.find_at(document, key) else { return self.ensure_optional(types) };
        let options = ParseOptions { types, encoding: self.encoding, zone: self.zone };
        match fill(cell, &self.kind, value, options) {
            Ok(()) if matches!(cell, Cell::Null) => self.ensure_optional(types),
            Ok(()) => Ok(()),
            Err(advice) => Err(self.mismatch_reason(value, advice)),
        }
    }

    /// Fails if the column is required. It is called for a missing value.
    fn ensure_optional(&self, types: TypeSet) -> Result<(), String> {
        if self.is_required(types) { Err(format!("{} is missing", self.from.as_str())) } else { Ok(()) }
    }

    #[cold]
    fn mismatch_reason(&self, value: &Json<'_>, advice: &str) -> String {
        let reason = format!("{} is no {}: {}", self.from.as_str(), self.kind.name(), preview(value));
        if advice.is_empty() { reason } else { format!("{reason} ({advice})") }
    }
}

/// The maximum precision of a decimal. Engines support no higher one.
const PRECISION_MAX: u8 = 38;

/// The precision and scale of the type `decimal(p, s)`, for amounts of money that must be added up without loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// The highest number of digits: 1 to 38.
    pub(crate) precision: u8,
    /// The number of digits after the point.
    pub(crate) scale: u8,
}

impl Decimal {
    /// The type for unsigned 64-bit integers, which Iceberg lacks.
    pub(crate) const U64: Decimal = Decimal { precision: 20, scale: 0 };

    /// Parses the name of a type: `decimal(38, 0)` or `decimal(38)`.
    pub(crate) fn of_name(name: &str) -> Option<Decimal> {
        let numbers = name.trim().strip_prefix("decimal")?.trim_start().strip_circumfix('(', ')')?;
        let (precision, scale) = numbers.split_once(',').unwrap_or((numbers, "0"));
        let decimal =
            Decimal { precision: precision.trim().parse().ok()?, scale: scale.trim().parse().ok()? };
        let is_valid = (1..=PRECISION_MAX).contains(&decimal.precision) && decimal.scale <= decimal.precision;
        is_valid.then_some(decimal)
    }

    pub(crate) fn data_type(self) -> DataType {
        DataType::Decimal128(self.precision, i8::try_from(self.scale).expect("it is 38 at most"))
    }

    /// Returns the unscaled value (the number times 10^`scale`) of a number, or of a string with a decimal or
    /// hexadecimal number. Returns `None` if it would lose digits.
    pub(crate) fn read(self, value: &Json<'_>) -> Option<i128> {
        unscaled(value, self.scale).and_then(|units| self.within_precision(units))
    }

    /// Converts an unscaled value in big-endian two's complement, as Debezium and Avro write it.
    pub(crate) fn of_bytes(self, bytes: &[u8]) -> Option<i128> {
        let sign_byte = if bytes.first()? & 0x80 == 0 { 0 } else { 0xff };
        let mut extended_bytes = [sign_byte; 16];
        extended_bytes.get_mut(16_usize.checked_sub(bytes.len())?..)?.copy_from_slice(bytes);
        self.within_precision(i128::from_be_bytes(extended_bytes))
    }

    /// Returns the unscaled value, or `None` if it has more digits than the precision allows.
    fn within_precision(self, units: i128) -> Option<i128> {
        (units.unsigned_abs() < 10u128.pow(self.precision.into())).then_some(units)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "decimal({}, {})", self.precision, self.scale)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn each_type_has_a_name() {
        for name in ["i64", "timestamp_ns", "date", "decimal(18, 8)", "list(binary)", "list(decimal(5, 0))"] {
            assert_eq!(Type::of_name(name).unwrap().name(), name);
        }
        assert_eq!(Type::of_name("list( i64 )").unwrap().name(), "list(i64)");
        for name in ["", "list", "list()", "list(list(i64))", "List(i64)", "dates"] {
            assert_eq!(Type::of_name(name), None, "{name}");
        }
    }

    #[test]
    fn null_fits_unless_the_column_is_required_or_the_store_began_before_that_word() {
        let document = Json::parse(br#"{"a":null,"b":"","c":1}"#).unwrap();
        let read = |from: &str, required, types| {
            let column = Column {
                name: "a".to_owned(),
                kind: Type::I64,
                from: JsonPath::new(from).unwrap(),
                required,
                encoding: Encoding::Hex,
                zone: None,
            };
            let mut cell = Cell::Null;
            column.fill(&mut cell, &document, None, types).map(|()| cell)
        };
        for from in ["a", "b", "x"] {
            assert_eq!(read(from, None, TypeSet::Common), Ok(Cell::Null));
            assert_eq!(read(from, Some(false), TypeSet::First), Ok(Cell::Null));
            assert_eq!(read(from, None, TypeSet::First), Err(format!("{from} is missing")));
            assert_eq!(read(from, Some(true), TypeSet::Common), Err(format!("{from} is missing")));
        }
        assert_eq!(read("c", Some(true), TypeSet::Common), Ok(Cell::Integer(1)));
    }

    #[test]
    fn it_is_named_as_in_sql() {
        for (name, numbers) in [
            ("decimal(38, 0)", Some((38, 0))),
            ("decimal(18,8)", Some((18, 8))),
            ("decimal( 5 )", Some((5, 0))),
            ("decimal", None),
            ("decimal()", None),
            ("decimal(0, 0)", None),
            ("decimal(39, 0)", None),
            ("decimal(5, 6)", None),
            ("decimal(5, -1)", None),
            ("decimal(5, 1, 2)", None),
        ] {
            let found = Decimal::of_name(name).map(|decimal| (decimal.precision, decimal.scale));
            assert_eq!(found, numbers, "{name}");
        }
    }

    #[test]
    fn numbers_keep_all_their_digits_or_do_not_fit() {
        let wei = Decimal { precision: 38, scale: 0 };
        let price = Decimal { precision: 10, scale: 8 };
        for (decimal, json, units) in [
            (wei, "58750003716598352816469", Some(58_750_003_716_598_352_816_469)),
            (wei, "\"20000000000000000001\"", Some(20_000_000_000_000_000_001)),
            (wei, "\"0x1158e460913d00001\"", Some(20_000_000_000_000_000_001)),
            (wei, "-5e3", Some(-5_000)),
            (wei, "0.5", None),
            (wei, "\"99999999999999999999999999999999999999\"", Some(10i128.pow(38) - 1)),
            (wei, "100000000000000000000000000000000000000", None),
            (wei, "\"0xffffffffffffffffffffffffffffffffffffffff\"", None),
            (wei, "\"0x-1\"", None),
            (wei, "\"0x\"", None),
            (wei, "true", None),
            (price, "\"0.00001000\"", Some(1_000)),
            (price, "99.99999999", Some(9_999_999_999)),
            (price, "100", None),
            (price, "0.000000001", None),
        ] {
            assert_eq!(decimal.read(&Json::parse(json.as_bytes()).unwrap()), units, "{decimal} of {json}");
        }
    }
}
