//! Converts `DataFusion` errors into messages for users, with a position in the query and a "did you mean" hint.

mod constructs;
mod limitations;
mod readable;
mod sql_state;
mod syntax;
mod tokens;

use datafusion::common::{Column, Diagnostic, SchemaError, Span};
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::ast::Ident;
use query_wire::{QueryError, QueryErrorKind};

use crate::error::constructs::lambda_error;
use crate::error::limitations::limitation_error;
use crate::error::readable::readable;
use crate::error::sql_state::sql_state;
use crate::error::syntax::{invalid_limit_error, syntax_error};
use crate::error::tokens::position_of;

pub(crate) use crate::error::constructs::{
    ASOF_HINT, ORDINALITY_HINT, PIVOT_HINT, SAMPLE_HINT, UNPIVOT_HINT, function_hint,
};

/// Messages are truncated to this length, because they may quote a whole query or value.
const MESSAGE_CHARS_MAX: usize = 600;
const LISTED_NAMES_MAX: usize = 20;

/// Parts of `DataFusion`'s messages, each with the hint that such a message gets.
const HINTS: [(&str, &str); 8] = [
    ("exceeds the representable i64 range", TIMESTAMP_RANGE_HINT),
    ("can be represented as nanoseconds", TIMESTAMP_RANGE_HINT),
    ("WITH query name", "a CTE needs a name of its own, also in a nested WITH"),
    ("given as column alias", "give each column one name"),
    (
        "duplicate unqualified field",
        "give the columns different aliases, in a subquery if they are group keys",
    ),
    ("Too many columns", "select one column; to compare several, write EXISTS with a condition for each"),
    ("Slice subscript requires", "write both bounds, as in tags[2:len(tags)]"),
    (" to UUID", "a UUID is a string here: cast it to VARCHAR"),
];
const TIMESTAMP_RANGE_HINT: &str =
    "TIMESTAMP ranges from 1678 to 2261; cast all of the values to TIMESTAMP(6)";

/// An error about an unknown name. The name's position in the query is looked up when the error is reported.
#[derive(Debug)]
struct UnknownNameError {
    error: QueryError,
    name: String,
}

impl std::fmt::Display for UnknownNameError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.error.fmt(f)
    }
}

impl std::error::Error for UnknownNameError {}

pub(crate) fn external_error(error: QueryError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

pub(crate) fn invalid_query(message: impl Into<String>) -> DataFusionError {
    external_error(QueryError::new(QueryErrorKind::Query, message))
}

/// The hint for a statement that would write.
pub(crate) const HOW_TO_WRITE: &str = "append records with loghold append, or with POST /v1/streams/NAME/records; \
     erase them with loghold stream erase; create a view with loghold view create";

/// Returns the error for a valid form that the engine lacks, with `PostgreSQL`'s code for that.
pub(crate) fn unsupported(message: impl Into<String>) -> DataFusionError {
    engine_rows::postgres::sql_error("0A000", message)
}

/// Returns an error with `PostgreSQL`'s code for it, and a hint.
pub(crate) fn rejected(code: &str, message: impl Into<String>, hint: impl Into<String>) -> DataFusionError {
    external_error(QueryError::new(QueryErrorKind::Query, message).hint(hint).sql_state(code))
}

/// Returns an error at the position of an identifier.
pub(crate) fn invalid_name(name: &Ident, message: String, hint: impl Into<String>) -> DataFusionError {
    let place = Some((name.span.start.line, name.span.start.column)).filter(|(line, _)| *line > 0);
    external_error(QueryError { place, ..QueryError::new(QueryErrorKind::Query, message).hint(hint) })
}

/// Returns the error for an unknown column. A candidate without a table may be the path of a struct field.
pub(crate) fn unknown_column(name: &Ident, candidates: Vec<Column>) -> DataFusionError {
    let field = Box::new(Column::new_unqualified(&name.value));
    let error = SchemaError::FieldNotFound { field, valid_fields: candidates };
    let position = Diagnostic::new_error("", Span::try_from_sqlparser_span(name.span));
    DataFusionError::SchemaError(Box::new(error), Box::new(None)).with_diagnostic(position)
}

/// Returns the error for an unknown name, with a hint that suggests the closest of `candidates`.
pub(crate) fn unknown_name<'k>(
    error: QueryError,
    name: &str,
    candidates: impl Iterator<Item = &'k str>,
) -> DataFusionError {
    let error = QueryError { hint: error.hint.clone().or_else(|| suggestion(name, candidates)), ..error };
    DataFusionError::External(Box::new(UnknownNameError { error, name: name.to_owned() }))
}

/// Returns those of `names` that are `name` with a suffix such as `_2`. Keys that would share a column name get those.
pub(crate) fn numbered_names<'k>(
    name: &str,
    names: impl Iterator<Item = &'k str>,
) -> impl Iterator<Item = &'k str> {
    names.filter(move |other| {
        other.rsplit_once('_').is_some_and(|(stem, number)| stem == name && number.parse::<u8>().is_ok())
    })
}

/// Returns the hint for a name that several keys would have, and that therefore none has.
fn shared_name_hint<'k>(name: &str, names: impl Iterator<Item = &'k str>) -> Option<String> {
    let numbered: Vec<&str> = numbered_names(name, names).collect();
    (numbered.len() > 1)
        .then(|| format!("write {}; `loghold stream show` lists their keys", numbered.join(" or ")))
}

/// Returns a hint that names the closest of `candidates`, or lists them if none is close.
fn suggestion<'k>(name: &str, candidates: impl Iterator<Item = &'k str>) -> Option<String> {
    let mut candidates: Vec<&str> = candidates.collect();
    if let Some(hint) = shared_name_hint(name, candidates.iter().copied()) {
        return Some(hint);
    }
    // The overloads of a function have one name.
    candidates.dedup();
    if candidates.is_empty() {
        return None;
    }

    did_you_mean(name, candidates.iter().copied()).or_else(|| {
        let more = if candidates.len() > LISTED_NAMES_MAX { " and more" } else { "" };
        candidates.truncate(LISTED_NAMES_MAX);
        Some(format!("there are {}{more}", candidates.join(", ")))
    })
}

/// Returns a hint that names the closest of `candidates`, if one is close.
fn did_you_mean<'k>(name: &str, candidates: impl Iterator<Item = &'k str>) -> Option<String> {
    let name = name.to_lowercase();
    // A path such as `properties.mag` is also similar to its last part. Of equally similar candidates, the last one wins.
    let similarity = |other: &&str| {
        let other = other.to_lowercase();
        let last_part = other.rsplit('.').next().unwrap_or_default();
        strsim::jaro_winkler(&name, &other).max(strsim::jaro_winkler(&name, last_part))
    };
    let nearest = candidates.max_by(|left, right| similarity(left).total_cmp(&similarity(right)))?;
    (similarity(&nearest) >= 0.75).then(|| format!("did you mean {nearest}?"))
}

pub(crate) fn from_datafusion(error: &DataFusionError, sql: &str, functions: &[&str]) -> QueryError {
    let error = error.iter().next().unwrap_or(error);
    let mut converted = convert(error, sql, functions);
    if converted.cause == QueryErrorKind::Query
        && let Some(error) = lambda_error(sql)
    {
        return error;
    }

    if converted.hint.is_none() {
        converted.hint =
            HINTS.iter().find(|(part, _)| converted.what.contains(part)).map(|(_, hint)| (*hint).to_owned());
    }
    if converted.sql_state.is_none() && converted.cause == QueryErrorKind::Query {
        converted.sql_state = sql_state(error.find_root(), &converted.what).map(Box::from);
    }
    converted.what = converted.what.chars().take(MESSAGE_CHARS_MAX).collect();
    converted
}

fn convert(error: &DataFusionError, sql: &str, functions: &[&str]) -> QueryError {
    let span = error.diagnostic().and_then(|diagnostic| diagnostic.span);
    let position = span.map(|span| (span.start.line, span.start.column)).filter(|(line, _)| *line > 0);

    match error.find_root() {
        DataFusionError::External(inner)
            if let Some(UnknownNameError { error, name }) = inner.downcast_ref() =>
        {
            QueryError { place: position_of(name, sql), ..error.clone() }
        }
        DataFusionError::External(inner) if let Some(converted) = inner.downcast_ref::<QueryError>() => {
            converted.clone()
        }
        DataFusionError::SQL(error, _) => syntax_error(error, sql),
        DataFusionError::SchemaError(error, _)
            if let SchemaError::FieldNotFound { field, valid_fields } = &**error =>
        {
            unknown_column_error(field, valid_fields, position, sql)
        }
        DataFusionError::ResourcesExhausted(_) => QueryError::new(QueryErrorKind::Memory, ""),
        DataFusionError::ParquetError(error) => {
            QueryError::new(QueryErrorKind::Table, format!("a file of the table cannot be read: {error}"))
        }
        DataFusionError::ExecutionJoin(error) => from_panic(&error.to_string()),
        DataFusionError::Plan(message)
            if let Some((name, _)) =
                message.strip_prefix("Invalid function '").and_then(|rest| rest.split_once('\'')) =>
        {
            if functions.contains(&name) {
                return QueryError {
                    place: position_of(name, sql),
                    ..QueryError::new(QueryErrorKind::Query, format!("{name} takes other arguments"))
                };
            }
            let hint = function_hint(name).or_else(|| did_you_mean(name, functions.iter().copied()));
            QueryError {
                hint,
                place: position_of(name, sql),
                ..QueryError::new(QueryErrorKind::Query, format!("there is no function {name}"))
            }
        }
        other if let Some(converted) = ungrouped_column_error(&other.message(), sql) => converted,
        other if let Some(converted) = argument_type_error(&other.message(), sql) => converted,
        other if let Some(converted) = coercion_error(&other.message(), sql) => converted,
        other if let Some(converted) = invalid_limit_error(&other.message(), sql) => converted,
        other if let Some(converted) = limitation_error(&other.message()) => converted,
        DataFusionError::NotImplemented(message) => {
            let message = readable(message);
            QueryError {
                place: position,
                ..QueryError::new(
                    QueryErrorKind::Query,
                    format!("this query needs an unsupported feature: {message}"),
                )
            }
        }
        other => QueryError {
            place: position,
            ..QueryError::new(QueryErrorKind::Query, readable(&other.message()))
        },
    }
}

fn unknown_column_error(
    field: &Column,
    valid_fields: &[Column],
    position: Option<(u64, u64)>,
    sql: &str,
) -> QueryError {
    let name = field.name.as_str();
    let names = valid_fields.iter().map(|column| column.name.as_str());
    let nearest = did_you_mean(name, names.clone());
    let is_quoted_path = name.split_once('.').is_some_and(|(first, _)| {
        valid_fields.iter().any(|column| {
            let table = column.relation.as_ref().map_or("", |table| table.table());
            column.name.eq_ignore_ascii_case(first) || table.eq_ignore_ascii_case(first)
        })
    });
    let hint = if is_quoted_path {
        Some(quoted_path_hint(name))
    } else if let Some(hint) = shared_name_hint(name, names.clone()) {
        Some(hint)
    } else if let Some((before, _)) = sql.split_once(&format!("\"{name}\"")) {
        Some(quoting_hint(name, before, nearest))
    } else {
        nearest.or_else(|| suggestion(name, names.filter(|name| !name.contains('.'))))
    };

    let position = position.or_else(|| position_of(name, sql));
    QueryError {
        hint,
        place: position,
        ..QueryError::new(QueryErrorKind::Query, format!("there is no column {name}"))
    }
}

/// Returns the hint for an unknown column in double quotes, which follows the SQL text `before`. The user may have meant
/// a string literal.
fn quoting_hint(name: &str, before: &str, nearest: Option<String>) -> String {
    let quotes = format!("strings use single quotes: '{}'", name.replace('\'', "''"));
    match nearest {
        Some(nearest) if before.trim_end().ends_with('=') => format!("{quotes}; or {nearest}"),
        Some(nearest) => nearest,
        None => quotes,
    }
}

fn quoted_path_hint(path: &str) -> String {
    format!("quote each name separately: \"{}\"", path.replace('.', "\".\""))
}

/// Shortens the error for an argument of the wrong type, which lists every signature of the function.
fn argument_type_error(message: &str, sql: &str) -> Option<QueryError> {
    let (name, rest) = message.strip_prefix("Function '")?.split_once('\'')?;
    let (expected, received) = rest.split_once("but received ")?;
    if received.starts_with(|ch: char| ch.is_ascii_digit()) {
        let error = QueryError::new(QueryErrorKind::Query, format!("{name} takes other arguments"));
        return Some(QueryError { place: position_of(name, sql), ..error });
    }
    let type_name = received.split(|ch: char| !ch.is_alphanumeric()).next()?;
    let value = if type_name == "String" {
        "a string".to_owned()
    } else {
        format!("a value of the type {}", readable(type_name).to_uppercase())
    };
    let error = QueryError::new(QueryErrorKind::Query, format!("{name} does not take {value}"));
    let conversion = if expected.contains("Timestamp") {
        "to_timestamp(x)"
    } else if expected.contains("String") {
        "x::VARCHAR"
    } else {
        "TRY_CAST(x AS DOUBLE)"
    };
    let hint = format!("convert the value first, as in {conversion}");
    Some(QueryError { place: position_of(name, sql), ..error.hint(hint) })
}

/// Shortens the error for arguments that fit no signature, which ends with a debug dump of the signatures.
fn coercion_error(message: &str, sql: &str) -> Option<QueryError> {
    let (name, rest) = message.split_once("to satisfy a call to '")?.1.split_once('\'')?;
    let types = readable(rest.split_once("coercion from ")?.1.split_once(" to the signature")?.0);
    let error = QueryError::new(QueryErrorKind::Query, format!("{name} does not take {types}"));
    Some(QueryError { place: position_of(name, sql), ..error })
}

/// Shortens the error for a column that is neither grouped nor aggregated. The original mentions wildcards even if the
/// query has none.
fn ungrouped_column_error(message: &str, sql: &str) -> Option<QueryError> {
    let column = message.split_once("must appear in the GROUP BY clause")?.0.rsplit('"').nth(1)?;
    let name = &readable(column.rsplit('.').next()?);
    let fault = QueryError::new(
        QueryErrorKind::Query,
        format!("{name} is neither in GROUP BY nor within an aggregate"),
    );
    let hint = format!("name the keys after GROUP BY, with {name} among them, or write any_value({name})");
    Some(QueryError { place: position_of(name, sql), ..fault.hint(hint) })
}

/// Converts a panic message into a query error. Arrow panics when an allocation fails, so such a panic counts as out of
/// memory.
pub(crate) fn from_panic(message: &str) -> QueryError {
    let cause = if message.to_lowercase().contains("alloc") {
        QueryErrorKind::Memory
    } else {
        QueryErrorKind::Engine
    };
    QueryError::new(
        cause,
        format!("the query engine failed: {}", message.chars().take(MESSAGE_CHARS_MAX).collect::<String>()),
    )
}
