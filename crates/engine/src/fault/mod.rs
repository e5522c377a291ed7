//! Turns an error into a sentence, with its place in the query and the nearest name.

mod syntax;

use datafusion::common::{Column, SchemaError};
use datafusion::error::DataFusionError;
use query_wire::{Cause, Fault};

use crate::fault::syntax::{of_count, of_interval, of_syntax, place_of};

/// A message may quote a whole query, or a whole value.
const LETTERS_MAX: usize = 600;
const NAMES_MAX: usize = 20;

/// A name that is not there. Its place is found when the error is reported.
#[derive(Debug)]
struct Unknown(Fault, String);

impl std::fmt::Display for Unknown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Unknown {}

pub(crate) fn failed(fault: Fault) -> DataFusionError {
    DataFusionError::External(Box::new(fault))
}

pub(crate) fn wrong(what: impl Into<String>) -> DataFusionError {
    failed(Fault::new(Cause::Query, what))
}

/// Returns the error for a name that is none of the known ones.
pub(crate) fn unknown<'k>(fault: Fault, name: &str, known: impl Iterator<Item = &'k str>) -> DataFusionError {
    DataFusionError::External(Box::new(Unknown(
        Fault { hint: suggestion(name, known), ..fault },
        name.to_owned(),
    )))
}

fn suggestion<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> Option<String> {
    let (name, known): (_, Vec<&str>) = (name.to_lowercase(), known.collect());
    let likeness = |other: &&str| strsim::jaro_winkler(&name, &other.to_lowercase());
    let nearest = known.iter().copied().max_by(|one, other| likeness(one).total_cmp(&likeness(other)))?;
    Some(if likeness(&nearest) >= 0.75 {
        format!("did you mean {nearest}?")
    } else {
        let more = if known.len() > NAMES_MAX { " and more" } else { "" };
        format!("there are {}{more}", known.into_iter().take(NAMES_MAX).collect::<Vec<_>>().join(", "))
    })
}

pub(crate) fn of(error: &DataFusionError, sql: &str, functions: &[&str]) -> Fault {
    let error = error.iter().next().unwrap_or(error);
    let span = error.diagnostic().and_then(|diagnostic| diagnostic.span);
    let spanned = span.map(|span| (span.start.line, span.start.column)).filter(|(line, _)| *line > 0);
    let mut fault = match error.find_root() {
        DataFusionError::External(own) if let Some(Unknown(fault, name)) = own.downcast_ref() => {
            Fault { place: place_of(name, sql), ..fault.clone() }
        }
        DataFusionError::External(own) if let Some(fault) = own.downcast_ref::<Fault>() => fault.clone(),
        DataFusionError::SQL(error, _) => of_syntax(error, sql),
        DataFusionError::SchemaError(error, _)
            if let SchemaError::FieldNotFound { field, valid_fields } = &**error =>
        {
            of_column(field, valid_fields, spanned, sql)
        }
        DataFusionError::ResourcesExhausted(_) => Fault::new(Cause::Memory, ""),
        DataFusionError::ParquetError(error) => {
            Fault::new(Cause::Table, format!("a file of the table cannot be read: {error}"))
        }
        DataFusionError::ExecutionJoin(error) => of_panic(&error.to_string()),
        DataFusionError::Plan(what)
            if let Some((name, _)) =
                what.strip_prefix("Invalid function '").and_then(|rest| rest.split_once('\'')) =>
        {
            if functions.contains(&name) {
                return Fault {
                    place: place_of(name, sql),
                    ..Fault::new(Cause::Query, format!("{name} takes other arguments"))
                };
            }
            let hint = suggestion(name, functions.iter().copied()).filter(|hint| hint.ends_with('?'));
            Fault {
                hint,
                place: place_of(name, sql),
                ..Fault::new(Cause::Query, format!("there is no function {name}"))
            }
        }
        other if let Some(fault) = of_ungrouped(&other.message(), sql) => fault,
        other if let Some(fault) = of_misfit(&other.message(), sql) => fault,
        other if let Some(fault) = of_interval(&other.message(), sql) => fault,
        other if let Some(fault) = of_count(&other.message(), sql) => fault,
        DataFusionError::NotImplemented(what) if what.contains("ubquery") || what.contains("Exists") => {
            Fault::new(Cause::Query, "the engine cannot answer a subquery of this form")
                .hint("write it as a join")
        }
        DataFusionError::NotImplemented(what) => {
            // The rest prints the syntax tree.
            let what = what.split(['{', '(']).next().unwrap_or_default().trim();
            Fault {
                place: spanned,
                ..Fault::new(
                    Cause::Query,
                    format!("the engine lacks something that this query needs: {what}"),
                )
            }
        }
        other => {
            // The lines after the first list signatures, or ask for a report to the engine's authors.
            let what = other.message();
            Fault {
                place: spanned,
                ..Fault::new(Cause::Query, what.lines().next().unwrap_or_default().trim_end_matches('.'))
            }
        }
    };
    fault.what = fault.what.replace("Utf8View", "VARCHAR").chars().take(LETTERS_MAX).collect();
    fault
}

fn of_column(field: &Column, valid_fields: &[Column], spanned: Option<(u64, u64)>, sql: &str) -> Fault {
    // In `custmer.city`, the first name is the wrong one unless it is a table's.
    let is_table = valid_fields.iter().any(|known| known.relation == field.relation);
    let name = field.relation.as_ref().filter(|_| !is_table).map_or(&*field.name, |first| first.table());
    let hint = suggestion(name, valid_fields.iter().map(|known| known.name.as_str()));
    let names_path = name.split_once('.').is_some_and(|(first, _)| {
        valid_fields.iter().any(|known| {
            let table = known.relation.as_ref().map_or("", |table| table.table());
            [&*known.name, table].iter().any(|known| known.eq_ignore_ascii_case(first))
        })
    });
    let hint = if names_path { Some(quoted_apart(name)) } else { with_quotes(hint, name, sql) };
    let place = spanned.or_else(|| place_of(name, sql));
    Fault { hint, place, ..Fault::new(Cause::Query, format!("there is no column {name}")) }
}

/// Adds to the hint for an unknown column that it may be a text in the wrong quotes.
fn with_quotes(hint: Option<String>, name: &str, sql: &str) -> Option<String> {
    let Some((before, _)) = sql.split_once(&format!("\"{name}\"")) else { return hint };
    let quotes = format!("a text has single quotes: '{}'", name.replace('\'', "''"));
    Some(match hint.filter(|hint| hint.ends_with('?')) {
        Some(nearest) if before.trim_end().ends_with('=') => format!("{quotes}; or {nearest}"),
        Some(nearest) => nearest,
        None => quotes,
    })
}

fn quoted_apart(path: &str) -> String {
    format!("each name has its own quotes: \"{}\"", path.replace('.', "\".\""))
}

/// Shortens an error that lists every type which a function takes.
fn of_misfit(message: &str, sql: &str) -> Option<Fault> {
    let (name, rest) = message.strip_prefix("Function '")?.split_once("' failed to match any signature")?;
    let kind = rest.split_once("but received ")?.1.split(|letter: char| !letter.is_alphanumeric()).next()?;
    let value = if kind == "String" { "a text".to_owned() } else { format!("a value of the type {kind}") };
    let fault = Fault::new(Cause::Query, format!("{name} does not take {value}"));
    Some(Fault {
        place: place_of(name, sql),
        ..fault.hint("convert the value first, as in TRY_CAST(x AS DOUBLE)")
    })
}

/// Shortens the error for a column beside an aggregate, which speaks of wildcards where there are none.
fn of_ungrouped(message: &str, sql: &str) -> Option<Fault> {
    let column = message.split_once("must appear in the GROUP BY clause")?.0.rsplit('"').nth(1)?;
    let name = column.rsplit('.').next()?;
    let fault = Fault::new(Cause::Query, format!("{name} is neither in GROUP BY nor within an aggregate"));
    Some(Fault { place: place_of(name, sql), ..fault.hint("add GROUP BY ALL") })
}

/// Arrow panics when it gets no memory.
pub(crate) fn of_panic(message: &str) -> Fault {
    let cause = if message.to_lowercase().contains("alloc") { Cause::Memory } else { Cause::Engine };
    Fault::new(
        cause,
        format!(
            "the engine has failed at this query: {}",
            message.chars().take(LETTERS_MAX).collect::<String>()
        ),
    )
}
