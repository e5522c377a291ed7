//! Parses a plan file in two steps: `serde` reads the TOML into the `Written…` types, which mirror the file as the user
//! wrote it, and their `validate` methods convert them to a [`Plan`]. Each error names the key or the line to correct.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use chrono::FixedOffset;
use chunk_store::Error;
use quantity::{parse_age, parse_bytes, parse_duration};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use strsim::levenshtein;

use super::upkeep::{Expiry, Upkeep};
use super::{Columns, Cut, Filter, Finality, Late, Layout, Numbering, Parent, Plan, RESERVED, Retain, Table};
use crate::inference::Pin;
use crate::values::column::{Column, Encoding, Type};
use crate::values::json_path::JsonPath;

/// The default size of a chunk: 256 MiB.
const DEFAULT_CHUNK_BYTES: u64 = 256 << 20;
/// The largest size of a chunk, because it is built in memory.
const CHUNK_BYTES_MAX: u64 = 2 << 30;
/// A manifest lists at most 64 files, and the chunk needs some besides its tables.
const TABLES_MAX: usize = 62;

pub(super) fn parse(text: &str) -> Result<Plan, Error> {
    let written: WrittenPlan = toml::from_str(text).map_err(|error| syntax_error(text, &error))?;
    let plan = written.validate()?;
    if plan.upkeep.is_some() && plan.layout == Layout::Sqd {
        return Err(Error::plan(
            "upkeep",
            "readers of the sqd layout rely on listings, so its chunks cannot be compacted or deleted",
        ));
    }
    Ok(plan)
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenPlan {
    dataset: String,
    store: String,
    #[serde(default)]
    cut: WrittenCut,
    #[serde(default)]
    first_block: u64,
    numbering: Option<TextOr<WrittenNumbering>>,
    finality: Option<TextOr<WrittenLag>>,
    late: Option<String>,
    zone: Option<String>,
    parent: Option<WrittenParent>,
    layout: Option<String>,
    retain: Option<String>,
    consumer: Option<String>,
    upkeep: Option<WrittenUpkeep>,
    table: Vec<WrittenTable>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenUpkeep {
    grace: Option<String>,
    expire: Option<TextOr<Vec<String>>>,
}

#[derive(Default, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenCut {
    records: Option<u64>,
    bytes: Option<TextOr<u64>>,
    age: Option<String>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields, expecting = "\"one-per-block\" or { field = \"name\" }")]
struct WrittenNumbering {
    field: TextOr<Vec<String>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields, expecting = "\"mark\" or { lag = N }, N blocks")]
struct WrittenLag {
    #[serde(deserialize_with = "lag")]
    lag: u64,
}

/// Deserializes a lag. It is read as a signed integer, so that a negative one gets a helpful error.
fn lag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let lag = i64::deserialize(deserializer)?;
    u64::try_from(lag)
        .map_err(|_| de::Error::custom("finality is \"mark\" or { lag = N }, N blocks, 0 or more"))
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenParent {
    r#type: Option<u32>,
    hash: String,
    parent: String,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenTable {
    r#type: Option<u32>,
    r#where: Option<toml::Table>,
    file: String,
    columns: TextOr<Vec<WrittenColumn>>,
    pins: Option<toml::Table>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields, expecting = "a column such as { name = \"hash\", type = \"binary\" }")]
struct WrittenColumn {
    name: String,
    r#type: String,
    from: Option<String>,
    required: Option<bool>,
    optional: Option<bool>,
    encoding: Option<String>,
}

/// A string or a `T`. Unlike an untagged enum, it reports why a `T` is invalid.
enum TextOr<T> {
    Text(String),
    Other(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for TextOr<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TextOr<T>, D::Error> {
        deserializer.deserialize_any(TextOrVisitor(PhantomData))
    }
}

struct TextOrVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for TextOrVisitor<T> {
    type Value = TextOr<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a number, a list or a table")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<TextOr<T>, E> {
        Ok(TextOr::Text(text.to_owned()))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<TextOr<T>, E> {
        T::deserialize(de::value::I64Deserializer::new(number)).map(TextOr::Other)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<TextOr<T>, A::Error> {
        T::deserialize(SeqAccessDeserializer::new(items)).map(TextOr::Other)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<TextOr<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(entries)).map(TextOr::Other)
    }
}

impl WrittenPlan {
    fn validate(self) -> Result<Plan, Error> {
        if self.dataset.is_empty() || self.dataset.len() > 255 || self.dataset.chars().any(char::is_control) {
            return Err(Error::plan("dataset", "must have 1 to 255 bytes, and no control characters"));
        }

        let layouts = [("loghold", Layout::Loghold), ("sqd", Layout::Sqd)];
        let layout = parse_choice("layout", self.layout.as_deref(), layouts)?;
        let retains = [("all", Retain::All), ("unsealed", Retain::Unsealed)];
        let retain = parse_choice("retain", self.retain.as_deref(), retains)?;
        let late =
            parse_choice("late", self.late.as_deref(), [("stop", Late::Stop), ("reject", Late::Reject)])?;

        let consumer = self.consumer.unwrap_or_else(|| "sealer".to_owned());
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if !(1..=64).contains(&consumer.len()) || !consumer.bytes().all(is_allowed) {
            return Err(Error::plan(
                "consumer",
                "a name must have 1 to 64 characters from A-Z a-z 0-9 . _ -",
            ));
        }

        let zone = self.zone.as_deref().map(parse_zone).transpose()?;
        // With an inferred schema, each record is a block and is final at once, so these two keys are optional.
        let is_auto = self.table.iter().any(WrittenTable::is_auto);
        let missing_key_error = |key| Error::plan("text", format!("missing field `{key}`"));
        let default_numbering = is_auto.then_some(Ok(Numbering::OnePerBlock));
        let default_finality = is_auto.then_some(Ok(Finality::Lag(0)));
        let plan = Plan {
            dataset: self.dataset,
            store: self.store,
            cut: self.cut.validate()?,
            first_block: self.first_block,
            numbering: self
                .numbering
                .map(parse_numbering)
                .or(default_numbering)
                .ok_or_else(|| missing_key_error("numbering"))??,
            finality: self
                .finality
                .map(parse_finality)
                .or(default_finality)
                .ok_or_else(|| missing_key_error("finality"))??,
            late,
            parent: self.parent.as_ref().map(parse_parent).transpose()?,
            layout,
            retain,
            consumer,
            tables: parse_tables(self.table, layout, zone)?,
            upkeep: self.upkeep.map(WrittenUpkeep::validate).transpose()?,
        };
        plan.ensure_auto_is_valid()?;
        Ok(plan)
    }
}

impl WrittenTable {
    fn is_auto(&self) -> bool {
        matches!(&self.columns, TextOr::Text(name) if name == "auto")
    }
}

/// Parses `{ price = "double", user.id = "text", "items[].price" = "double" }`. TOML turns dotted keys into nested
/// tables.
fn parse_pins(path_prefix: &str, written: toml::Table) -> Result<Vec<Pin>, Error> {
    let mut pins = Vec::new();
    for (name, value) in written {
        let path = format!("{path_prefix}{name}");
        match value {
            toml::Value::Table(nested_table) => pins.extend(parse_pins(&format!("{path}."), nested_table)?),
            value => {
                let pin = Pin::new(&path, value.as_str().unwrap_or_default());
                pins.push(pin.map_err(|reason| Error::plan("table.pins", reason))?);
            }
        }
    }
    Ok(pins)
}

impl WrittenUpkeep {
    fn validate(self) -> Result<Upkeep, Error> {
        let grace = self.grace.map_or(Ok(Upkeep::default().grace), |text| parse_age(&text));
        let limits = match self.expire {
            None => Vec::new(),
            Some(TextOr::Text(limit)) => vec![limit],
            Some(TextOr::Other(limits)) => limits,
        };
        let expire =
            limits.iter().filter_map(|text| Expiry::parse(text).transpose()).collect::<Result<_, _>>();
        Ok(Upkeep {
            grace: grace.map_err(|reason| Error::plan("upkeep.grace", reason))?,
            expire: expire.map_err(|reason| Error::plan("upkeep.expire", reason))?,
            publishes_iceberg: false,
        })
    }
}

impl WrittenCut {
    fn validate(self) -> Result<Cut, Error> {
        let bytes = match self.bytes {
            None => DEFAULT_CHUNK_BYTES,
            Some(TextOr::Other(bytes)) => bytes,
            Some(TextOr::Text(text)) => {
                parse_bytes(&text).map_err(|reason| Error::plan("cut.bytes", reason))?
            }
        };
        if !(1..=CHUNK_BYTES_MAX).contains(&bytes) {
            return Err(Error::plan("cut.bytes", format!("{bytes} is not within 1 to {CHUNK_BYTES_MAX}")));
        }
        if self.records == Some(0) {
            return Err(Error::plan("cut.records", "must be at least 1"));
        }
        let age = self.age.map(|text| parse_duration(&text)).transpose();
        let age = age.map_err(|reason| Error::plan("cut.age", reason))?;
        Ok(Cut { records: self.records, bytes, age })
    }
}

/// Parses a fixed UTC offset. Zone names are rejected, because they would need the history of daylight saving time.
fn parse_zone(text: &str) -> Result<FixedOffset, Error> {
    let offset = if text.eq_ignore_ascii_case("utc") { "+00:00" } else { text };
    offset.parse().map_err(|_| {
        let hint = "expected \"UTC\", or an offset such as \"+02:00\"; for zones with daylight saving time, have the \
             producer write timestamps with their offset";
        not_one_of_error("zone", text, hint)
    })
}

fn parse_parent(written: &WrittenParent) -> Result<Parent, Error> {
    let hash = parse_path("parent.hash", &written.hash)?;
    let parent = parse_path("parent.parent", &written.parent)?;
    Ok(Parent { type_no: written.r#type, hash, parent })
}

fn parse_numbering(written: TextOr<WrittenNumbering>) -> Result<Numbering, Error> {
    let fields = match written {
        TextOr::Text(name) if name == "one-per-block" => return Ok(Numbering::OnePerBlock),
        TextOr::Text(name) => {
            return Err(not_one_of_error("numbering", &name, "\"one-per-block\", { field = \"number\" }"));
        }
        TextOr::Other(WrittenNumbering { field: TextOr::Text(field) }) => vec![field],
        TextOr::Other(WrittenNumbering { field: TextOr::Other(fields) }) => fields,
    };
    if fields.is_empty() {
        return Err(Error::plan("numbering.field", "must name at least one field"));
    }
    let paths = fields.iter().map(|field| parse_path("numbering.field", field));
    paths.collect::<Result<_, _>>().map(Numbering::Fields)
}

fn parse_finality(written: TextOr<WrittenLag>) -> Result<Finality, Error> {
    match written {
        TextOr::Other(WrittenLag { lag }) => Ok(Finality::Lag(lag)),
        TextOr::Text(name) if name == "mark" => Ok(Finality::Mark),
        TextOr::Text(name) => Err(not_one_of_error("finality", &name, "\"mark\", { lag = 64 }")),
    }
}

fn parse_tables(
    written: Vec<WrittenTable>,
    layout: Layout,
    zone: Option<FixedOffset>,
) -> Result<Vec<Table>, Error> {
    if written.is_empty() || written.len() > TABLES_MAX {
        return Err(Error::plan("table", format!("a plan must have 1 to {TABLES_MAX} tables")));
    }

    let mut file_names = BTreeSet::new();
    let mut tables = Vec::new();
    for table in written {
        check_file_name(&table.file)?;
        if !file_names.insert(table.file.to_ascii_lowercase()) {
            return Err(Error::plan("table.file", format!("{} appears twice", table.file)));
        }

        let columns = match (table.is_auto(), table.pins) {
            (true, written) => {
                Columns::Auto { pins: parse_pins("", written.unwrap_or_default())?, past_drops: Vec::new() }
            }
            (false, None) => parse_columns(table.columns, &table.file, zone)?,
            (false, Some(_)) => {
                return Err(Error::plan("table.pins", "only a table with columns = \"auto\" can have pins"));
            }
        };
        let filter = Filter { conditions: parse_conditions("", table.r#where.unwrap_or_default())? };
        tables.push(Table { type_no: table.r#type, filter, file: table.file, columns });
    }

    if layout == Layout::Sqd && !file_names.contains("blocks.parquet") {
        return Err(Error::plan(
            "layout",
            "an SQD chunk is complete only with its blocks.parquet: give one table that file name",
        ));
    }
    Ok(tables)
}

/// Converts `{ kind = "log", user.id = [1, 2] }` to paths with their values. TOML turns dotted keys into nested tables.
fn parse_conditions(path_prefix: &str, written: toml::Table) -> Result<Vec<(JsonPath, Vec<String>)>, Error> {
    let mut conditions = Vec::new();
    for (name, value) in written {
        let name = format!("{path_prefix}{name}");
        let values = match value {
            toml::Value::Table(nested_table) => {
                conditions.extend(parse_conditions(&format!("{name}."), nested_table)?);
                continue;
            }
            toml::Value::Array(values) => values,
            value => vec![value],
        };

        let as_text = |value: toml::Value| match value {
            toml::Value::String(text) => Ok(text),
            toml::Value::Integer(number) => Ok(number.to_string()),
            toml::Value::Boolean(is_true) => Ok(is_true.to_string()),
            _ => {
                Err(Error::plan("table.where", format!("{name} must be a string, an integer, true or false")))
            }
        };
        let values = values.into_iter().map(as_text).collect::<Result<_, _>>()?;
        conditions.push((parse_path("table.where", &name)?, values));
    }
    Ok(conditions)
}

fn check_file_name(file: &str) -> Result<(), Error> {
    let reject = |what: &str| Err(Error::plan("table.file", format!("{file:?} {what}")));
    let Some(stem) = file.strip_suffix(".parquet") else { return reject("does not end in .parquet") };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if stem.is_empty() || stem.starts_with(['.', '_']) || file.len() > 128 || !stem.bytes().all(is_plain) {
        return reject(
            "is not a plain name: use up to 128 characters from A-Z a-z 0-9 . _ -, starting with a letter or digit",
        );
    }
    Ok(())
}

fn parse_columns(
    written: TextOr<Vec<WrittenColumn>>,
    file: &str,
    zone: Option<FixedOffset>,
) -> Result<Columns, Error> {
    let written = match written {
        TextOr::Text(name) if name == "raw" => return Ok(Columns::Raw),
        TextOr::Text(name) => {
            return Err(not_one_of_error("table.columns", &name, "\"auto\", \"raw\", a list of columns"));
        }
        TextOr::Other(columns) => columns,
    };

    let mut names = BTreeSet::from(RESERVED.map(str::to_owned));
    let mut columns = Vec::new();
    for column in written {
        let key_of = |part: &str| format!("table.columns.{part} of {} in {file}", column.name);
        if column.name.is_empty() || !names.insert(column.name.to_lowercase()) {
            return Err(Error::plan(
                key_of("name"),
                "the name is empty, a duplicate (SQL names are case-insensitive), a built-in column \
                 (block_number, transid), or a name that engines derive from the chunk directories (dataset_id, \
                 first_block, last_block, chunk): rename the column, and set its source path with `from`",
            ));
        }

        let from = parse_path(&key_of("from"), column.from.as_ref().unwrap_or(&column.name))?;
        let Some(column_type) = Type::of_name(&column.r#type) else {
            return Err(not_one_of_error(&key_of("type"), &column.r#type, &Type::names()));
        };

        let encodings = [("hex", Encoding::Hex), ("base64", Encoding::Base64)];
        let encoding = parse_choice(&key_of("encoding"), column.encoding.as_deref(), encodings)?;
        if column.encoding.is_some() && !column_type.has_bytes() {
            return Err(Error::plan(key_of("encoding"), "applies only to binary and decimal columns"));
        }

        if column.required.is_some() && column.required == column.optional {
            return Err(Error::plan(key_of("required"), "contradicts `optional`: remove one of them"));
        }
        let required = column.required.or(column.optional.map(|optional| !optional));
        columns.push(Column { name: column.name, kind: column_type, from, required, encoding, zone });
    }
    Ok(Columns::Typed(columns))
}

/// Returns the option that the plan names for `key`. If the key is missing, returns the first option.
fn parse_choice<T: Copy>(key: &str, written: Option<&str>, options: [(&str, T); 2]) -> Result<T, Error> {
    let [(_, default), _] = options;
    let Some(written) = written else { return Ok(default) };
    let chosen_value = options.iter().find(|(name, _)| *name == written).map(|(_, value)| *value);
    chosen_value.ok_or_else(|| not_one_of_error(key, written, &options.map(|(name, _)| name).join(", ")))
}

/// Returns the error for a value that is none of the allowed `options`.
fn not_one_of_error(key: &str, value: &str, options: &str) -> Error {
    Error::plan(key, format!("{value:?} is not one of {options}"))
}

/// Parses the JSON path in `text`. An error names the plan's `key`.
fn parse_path(key: &str, text: &str) -> Result<JsonPath, Error> {
    JsonPath::new(text).ok_or_else(|| Error::plan(key, format!("{text:?} has an empty part")))
}

/// The maximum length of a quoted line in an error. The file may not be a plan at all, and have very long lines.
const LINE_CHARS_MAX: usize = 200;

/// Converts a TOML error to a one-line message that quotes the offending line.
fn syntax_error(text: &str, error: &toml::de::Error) -> Error {
    let mut reason = error.message().trim_end().replace('\n', ", ");
    if let Some(suggested_key) = suggested_key(&reason) {
        reason = format!("{reason}: did you mean `{suggested_key}`?");
    }

    // A missing key has no line.
    let span = error.span().filter(|_| !reason.starts_with("missing field"));
    let Some(text_before_error) = span.and_then(|span| text.get(..span.start)) else {
        return Error::plan("text", reason);
    };
    let line_index = text_before_error.matches('\n').count();
    let line = text.lines().nth(line_index).unwrap_or_default().trim();
    let ellipsis = if line.chars().nth(LINE_CHARS_MAX).is_some() { "…" } else { "" };
    let line: String = line.chars().take(LINE_CHARS_MAX).collect();
    Error::plan(format!("line {}", line_index.saturating_add(1)), format!("`{line}{ellipsis}`: {reason}"))
}

/// Keys of a plan, with the names that other programs use for them.
const KEY_ALIASES: [(&str, &str); 9] = [
    ("from", "path source field key"),
    ("required", "nullable not_null"),
    ("where", "filter"),
    ("type", "kind"),
    ("encoding", "format"),
    ("zone", "timezone tz"),
    ("store", "url"),
    ("file", "name"),
    ("table", "tables"),
];

/// Suggests a key for a misspelled one, given `serde`'s message: "unknown field `a`, expected one of `b`, `c`".
fn suggested_key(reason: &str) -> Option<&str> {
    // Every second piece is a name between backticks: first the unknown key, and then the valid ones.
    let mut quoted_names = reason.strip_prefix("unknown field ")?.split('`').skip(1).step_by(2);
    let unknown_key = quoted_names.next()?.to_lowercase();
    let valid_keys: Vec<&str> = quoted_names.collect();

    let distances = valid_keys.iter().copied().map(|key| (levenshtein(&unknown_key, key), key));
    let similar_keys =
        distances.filter(|(edits, key)| *edits <= key.len() / 3 + 1 && *edits < unknown_key.len());
    let is_alias = |(key, aliases): &&(&str, &str)| {
        aliases.split(' ').any(|alias| alias == unknown_key) && valid_keys.contains(key)
    };
    let aliased_key = KEY_ALIASES.iter().find(is_alias).map(|(key, _)| *key);
    aliased_key.or_else(|| similar_keys.min().map(|(_, key)| key))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::values::column::Decimal;
    use crate::values::json::Json;

    const GOOD: &str = r#"
dataset = "eth"
store = "file:///srv/sealed"
first_block = 17
numbering = { field = ["number", "block_number"] }
finality = "mark"
late = "reject"
zone = "+02:00"
parent = { type = 1, hash = "hash", parent = "header.parentHash" }
layout = "sqd"
retain = "unsealed"
[cut]
records = 5
bytes = "64MiB"
age = "10m"
[[table]]
type = 1
where = { kind = "block", meta.status = [1, true] }
file = "blocks.parquet"
columns = [{ name = "hash", type = "binary", required = true }, { name = "at", type = "timestamp_s", from = "timestamp", optional = true }, { name = "fee", type = "decimal(38, 0)", encoding = "base64" }]
[[table]]
file = "records.parquet"
columns = "raw"
"#;

    #[test]
    fn a_plan_is_read_with_all_its_parts() {
        let plan = Plan::parse(GOOD).unwrap();
        assert_eq!(plan.cut, Cut { records: Some(5), bytes: 64 << 20, age: Some(Duration::from_mins(10)) });
        assert_eq!((plan.first_block, plan.finality, plan.layout), (17, Finality::Mark, Layout::Sqd));
        assert_eq!(plan.late, Late::Reject);
        assert_eq!(plan.raw_table().unwrap().file, "records.parquet");
        let Columns::Typed(columns) = &plan.tables[0].columns else { panic!("typed") };
        assert_eq!((columns[1].from.as_str(), columns[1].required), ("timestamp", Some(false)));
        assert_eq!((columns[0].required, columns[2].required), (Some(true), None));
        assert_eq!(columns[2].kind, Type::Decimal(Decimal { precision: 38, scale: 0 }));
        assert!(plan.needs_writer());
        for (text, is_taken) in [
            (r#"{"kind":"block","meta":{"status":"1"}}"#, true),
            (r#"{"kind":"block","meta":{"status":true}}"#, true),
            (r#"{"kind":"block","meta":{"status":2}}"#, false),
        ] {
            assert_eq!(
                plan.tables[0].filter.takes(&Json::parse(text.as_bytes()).unwrap()),
                is_taken,
                "{text}"
            );
        }
    }

    #[test]
    fn every_mistake_names_its_key() {
        for (from, to, key) in [
            ("\"eth\"", "\"\"", "dataset"),
            ("\"mark\"", "\"soon\"", "finality"),
            ("\"mark\"", "{ lags = 1 }", "unknown field `lags`"),
            ("\"mark\"", "{ lag = -1 }", "0 or more"),
            ("\"mark\"", "5", "expected \"mark\" or"),
            ("\"sqd\"", "\"other\"", "layout"),
            ("\"unsealed\"", "\"some\"", "retain"),
            ("\"reject\"", "\"drop\"", "late"),
            ("\"+02:00\"", "\"Europe/Berlin\"", "zone"),
            ("\"64MiB\"", "\"64 miles\"", "cut.bytes"),
            ("\"64MiB\"", "0", "cut.bytes"),
            ("records = 5", "records = 0", "cut.records"),
            ("\"10m\"", "\"soon\"", "cut.age"),
            ("\"header.parentHash\"", "\"header.\"", "parent.parent"),
            ("[\"number\", \"block_number\"]", "[]", "numbering.field"),
            ("[1, true]", "[1.5]", "table.where: meta.status"),
            ("records.parquet", "blocks.parquet", "table.file"),
            ("records.parquet", "../records.parquet", "table.file"),
            ("\"raw\"", "\"cooked\"", "table.columns"),
            ("\"binary\"", "\"hex\"", "table.columns.type of hash in blocks.parquet"),
            ("\"base64\"", "\"base32\"", "table.columns.encoding of fee in blocks.parquet"),
            ("optional = true", "encoding = \"hex\"", "table.columns.encoding of at in blocks.parquet"),
            ("required = true", "required = true, optional = true", "table.columns.required of hash"),
            ("decimal(38, 0)", "decimal(39, 0)", "table.columns.type of fee in blocks.parquet"),
            ("name = \"hash\"", "name = \"transid\"", "table.columns.name of transid in blocks.parquet"),
            ("name = \"hash\"", "name = \"AT\"", "table.columns.name of at in blocks.parquet"),
            ("\"blocks.parquet\"", "\"heads.parquet\"", "layout"),
            ("first_block", "firstblock", "did you mean `first_block`?"),
            ("dataset =", "data_set =", "did you mean `dataset`?"),
            ("from = \"timestamp\"", "path = \"timestamp\"", "did you mean `from`?"),
            ("from = \"timestamp\"", "form = \"timestamp\"", "did you mean `from`?"),
            (
                "from = \"timestamp\"",
                "colour = \"timestamp\"",
                "unknown field `colour`, expected one of `name`",
            ),
        ] {
            assert!(GOOD.contains(from), "{from}");
            let error = Plan::parse(&GOOD.replacen(from, to, 1)).unwrap_err().to_string();
            assert!(error.contains(key), "{from} -> {to}: {error}");
        }
    }
}
