//! Selects the rows for `loghold stream erase`, and previews them.

use std::path::Path;

use api::reports::protocol::without_position;
use api::reports::stream::{ColumnReport, StreamReport};
use api::reports::table::{StreamRow, StreamsReport};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_text;
use cli::terminal::output::{escape_control, print_message};
use quantity::{counted, shell_word};
use query_wire::Format;
use serde::Serialize;
use streams::table_of;

use crate::client::ApiClient;
use crate::query::{query_rows, stream_query};
use crate::record_set::{RUNS_MAX, RecordSet, RecordSetBuilder, TooScattered};
use crate::{erase_ambiguity, record_ids};

const INPUT_BYTES_MAX: usize = 256 << 20;
const SAMPLE_ROWS: u64 = 5;
const SAMPLE_COLUMNS: usize = 8;
const VALUE_CHARS_MAX: usize = 60;
const NAMED_RECORDS_MAX: u64 = 10;

/// What an erasure would delete. `--dry-run` prints these fields.
#[derive(Debug, Serialize)]
pub(crate) struct Preview {
    pub(crate) table: String,
    selected: u64,
    /// The table's total row count, if the server knows it.
    rows: Option<u64>,
    /// A sample of the selected rows, shortened for display.
    sample: Vec<String>,
}

impl Preview {
    pub(crate) async fn fetch(
        client: &ApiClient,
        name: &str,
        records: &RecordSet,
        condition: &str,
    ) -> CommandResult<Preview> {
        let StreamRow { table, rows, .. } = client.get(&[name]).await?;
        // Omit the sample rows if their query fails, because erasing by id must also work on a server without SQL.
        let sample = sample_rows(client, name, records, condition).await.unwrap_or_default();
        Ok(Preview { table, selected: records.len(), rows, sample })
    }

    pub(crate) fn lines(&self) -> Vec<(&'static str, String)> {
        let count = match self.rows {
            Some(rows) => format!("{} of {}", self.selected, counted(rows, "row")),
            None => counted(self.selected, "row"),
        };
        let rows = self.sample.iter().map(|row| ("such as", row.clone()));
        [("selected", format!("{count} of {}", self.table))].into_iter().chain(rows).collect()
    }
}

/// Returns sample rows, evenly spaced from the first to the last selected record, so that a condition that is too broad
/// is noticed. Columns that the condition mentions are shown first.
async fn sample_rows(
    client: &ApiClient,
    name: &str,
    records: &RecordSet,
    condition: &str,
) -> CommandResult<Vec<String>> {
    let positions = (0..SAMPLE_ROWS).map(|step| step * records.len().saturating_sub(1) / (SAMPLE_ROWS - 1));
    let ids: Vec<_> =
        positions.filter_map(|position| records.get(position)).map(|id| id.to_string()).collect();
    let (headings, rows) =
        query_rows(client, &format!("FROM \"{name}\" WHERE _record IN ({})", ids.join(", "))).await?;
    let words: Vec<_> = condition.split(|letter: char| !letter.is_alphanumeric() && letter != '_').collect();
    let is_named =
        |column: &str| column == "_record" || words.iter().any(|word| word.eq_ignore_ascii_case(column));
    let describe = |row: Vec<Option<String>>| {
        let mut values: Vec<_> = headings.iter().map(|heading| heading.name.as_str()).zip(row).collect();
        values.retain(|(column, value)| is_named(column) || (value.is_some() && *column != "_appended_at"));
        values.sort_by_key(|(column, _)| (*column != "_record", !is_named(column)));
        let pairs = values
            .iter()
            .take(SAMPLE_COLUMNS)
            .map(|(column, value)| format!("{column}={}", truncate_value(value.as_deref())));
        escape_control(&pairs.collect::<Vec<_>>().join("  ")).into_owned()
    };
    Ok(rows.into_iter().map(describe).collect())
}

fn truncate_value(value: Option<&str>) -> String {
    let value = value.unwrap_or("NULL");
    let ellipsis = if value.chars().count() > VALUE_CHARS_MAX { "…" } else { "" };
    format!("{value:.VALUE_CHARS_MAX$}{ellipsis}")
}

/// Returns the sorted ids of the rows that match. A single query selects them all, so they come from one snapshot.
pub(crate) async fn by_condition(
    client: &ApiClient,
    name: &str,
    condition: &str,
) -> CommandResult<RecordSet> {
    // Fetching the columns also checks that a stream has exactly this name. SQL alone would resolve similar table names
    // too.
    let StreamReport { columns, .. } = client.get(&[name]).await?;
    let reject = |reason: &str| {
        CommandError::usage(format!("nothing was erased: {reason}"))
            .hint("compare a column, as in --where \"id = 7\"")
    };
    if condition.trim().is_empty() {
        return Err(reject("the condition is empty"));
    }

    // Require a boolean condition. SQL treats every nonzero number as true, so a forgotten comparison would erase
    // nearly everything.
    let sql = format!("SELECT arrow_typeof(\n{condition}\n) FROM \"{name}\" LIMIT 1");
    let (_, types) = query_rows(client, &sql).await.map_err(condition_error)?;
    if types.iter().flatten().flatten().any(|name| name != "Boolean") {
        return Err(reject("the condition is not a boolean expression"));
    }

    if let Some(column) = erase_ambiguity::shadowed_column(condition, &columns) {
        let message = format!(
            "nothing was erased: the key {} is in the column {}, because another key differs from it only in case",
            column.path, column.name
        );
        return Err(CommandError::usage(message).hint(format!(
            "write {} for this key, or spell the other one as `loghold stream show {name}` does",
            column.name
        )));
    }

    let records = select(client, name, condition, "true").await?;
    ensure_no_misfit_selectable(client, name, condition, &columns).await?;
    ensure_no_misfit_in_other_streams(client, name, condition).await?;
    warn_of_converted_containers(client, name, condition, &columns).await?;
    warn_of_undecoded_records(client, name, condition, &columns).await?;
    if let Some(partial) = erase_ambiguity::with_partial_matches(condition)
        && select(client, name, &partial, "true").await? != records
    {
        return Err(CommandError::usage("nothing was erased: the selected rows depend on whether ~ matches \
                                        a substring or the whole string, and engines differ on that")
.hint("use regexp_matches(column, 'pattern') to match a substring, or put ^ and $ around the pattern to \
       match the whole string"));
    }
    if records.is_empty() {
        return Err(CommandError::new(Exit::NotFound, "no row matches the condition, so nothing was erased"));
    }
    Ok(records)
}

/// Returns the sorted ids of the rows that match both the user's `condition` and the generated `filter`.
async fn select(client: &ApiClient, name: &str, condition: &str, filter: &str) -> CommandResult<RecordSet> {
    // CASE rejects a condition with a stray `)`, which could close the parentheses. Only those let the scan skip files.
    let sql = format!(
        "SELECT _record FROM \"{name}\" WHERE {filter} AND CASE WHEN\n{condition}\nTHEN true END AND (\n{condition}\n)"
    );
    let mut records = RecordSetBuilder::default();
    // A response that fails ends with its reason, which is no id. So a parse error counts only if the query succeeds.
    let mut parse_error = None;
    let mut add_lines = |lines: &[u8]| match record_ids::parse(&String::from_utf8_lossy(lines)) {
        Ok(ids) => records.extend(&ids).map_err(too_scattered),
        Err(reason) => {
            parse_error.get_or_insert(reason);
            Ok(())
        }
    };
    let mut unparsed = Vec::new();
    let collect = |bytes: &[u8]| {
        unparsed.extend_from_slice(bytes);
        let lines_end = unparsed.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        add_lines(unparsed.drain(..lines_end).as_slice())
    };
    stream_query(client, &sql, Format::Csv, collect).await.map_err(condition_error)?;
    add_lines(&unparsed).map_err(condition_error)?;
    match parse_error {
        Some(reason) => Err(client.unexpected_response(&reason)),
        None => records.finish().map_err(|error| condition_error(too_scattered(error))),
    }
}

/// Fails if `condition` could select a row with a misfit (a value of the wrong type) in a column that it mentions. The
/// table has NULL in place of a misfit, so the condition does not see the record's value.
async fn ensure_no_misfit_selectable(
    client: &ApiClient,
    name: &str,
    condition: &str,
    columns: &[ColumnReport],
) -> CommandResult<()> {
    for column in erase_ambiguity::columns_with_misfits(condition, columns) {
        let misfit = erase_ambiguity::misfit_expression(column);
        let filter =
            format!("{misfit} IS NOT NULL AND {}", erase_ambiguity::without_misfits(condition, columns));
        let Some((count, ids)) = first_records(client, name, &filter).await? else { continue };
        let message = format!(
            "nothing was erased: the condition cannot see {} in {count} (_record {ids}), whose value does not match the \
             column type",
            column.name
        );
        let pin = column.suggested_pin.as_ref().map_or_default(|kind| {
            let words = [name, &column.path, kind].map(shell_word);
            format!("run `loghold stream pin {}` and compare the column as {kind}, or ", words.join(" "))
        });
        return Err(CommandError::usage(message).hint(format!(
            "{pin}compare {misfit} too, which has those values; to keep those rows, write (CONDITION) AND {misfit} IS NULL"
        )));
    }
    Ok(())
}

/// Fails if a subquery of `condition` may read a column with misfits in another stream, also through views. Any row there
/// may decide about any row here.
async fn ensure_no_misfit_in_other_streams(
    client: &ApiClient,
    name: &str,
    condition: &str,
) -> CommandResult<()> {
    if !erase_ambiguity::mentions(condition, "from") {
        return Ok(());
    }
    let StreamsReport { streams, mut views, .. } = client.get(&[]).await?;
    let mut sql = condition.to_owned();
    while let Some(index) = views.iter().position(|view| erase_ambiguity::mentions(&sql, &view.name)) {
        sql = format!("{sql}\n{}", views.swap_remove(index).sql);
    }

    let is_read = |other: &str| {
        erase_ambiguity::mentions(&sql, other) || erase_ambiguity::mentions(&sql, &table_of(other))
    };
    for other in streams.iter().map(|stream| &stream.name).filter(|other| *other != name && is_read(other)) {
        let StreamReport { columns, .. } = client.get(&[other]).await?;
        let Some(column) = erase_ambiguity::columns_with_misfits(&sql, &columns).pop() else { continue };
        let message = format!(
            "nothing was erased: the condition cannot see {} in {} of {other}, whose value does not match the column type",
            column.name,
            counted(column.misfits, "record")
        );
        let pin = column.suggested_pin.as_ref().map_or_default(|kind| {
            let words = [other.as_str(), &column.path, kind].map(shell_word);
            format!("run `loghold stream pin {}` and compare the column as {kind}, or ", words.join(" "))
        });
        let misfit = erase_ambiguity::misfit_expression(column);
        return Err(CommandError::usage(message)
            .hint(format!("{pin}compare {misfit} in the subquery too, which has those values")));
    }
    Ok(())
}

/// Warns if a text column in `condition` has objects or arrays. Their cells are JSON text, so a comparison with a value
/// inside them is false. Converted numbers and booleans compare as expected.
async fn warn_of_converted_containers(
    client: &ApiClient,
    name: &str,
    condition: &str,
    columns: &[ColumnReport],
) -> CommandResult<()> {
    for column in erase_ambiguity::columns_with_conversions(condition, columns) {
        let original = erase_ambiguity::original_expression(column);
        let sql =
            format!("SELECT _record FROM \"{name}\" WHERE substr({original}, 1, 1) IN ('[', '{{') LIMIT 1");
        let (_, rows) = query_rows(client, &sql).await.map_err(condition_error)?;
        if !rows.is_empty() {
            print_message(&format!(
                "warning: the condition may miss values of {} inside objects or arrays that were converted to \
                 text: to search those too, add OR {original} LIKE '%VALUE%'",
                column.name
            ));
        }
    }
    Ok(())
}

/// Names the records that the condition has not examined, because their value or key could not be decoded.
async fn warn_of_undecoded_records(
    client: &ApiClient,
    name: &str,
    condition: &str,
    columns: &[ColumnReport],
) -> CommandResult<()> {
    let has_column = |wanted: &str| columns.iter().any(|column| column.name == wanted);
    let mentions = |column| erase_ambiguity::mentions(condition, column);
    if !mentions("_raw") {
        let filter = if has_column("_text") {
            "_raw IS NOT NULL AND _text IS DISTINCT FROM decode_lossy(_raw)"
        } else {
            "_raw IS NOT NULL"
        };
        if let Some((count, ids)) = first_records(client, name, filter).await? {
            print_message(&format!(
                "warning: the condition could not examine {count} whose value was not decoded in full (_record {ids}): to \
                 search those too, add OR decode_lossy(_raw) LIKE '%VALUE%'"
            ));
        }
    }

    if mentions("_key_json")
        && let Some((count, ids)) =
            first_records(client, name, "_key IS NOT NULL AND _key_json IS NULL").await?
    {
        print_message(&format!(
            "warning: _key_json is NULL in {count} whose key was not decoded (_record {ids}): look at their _key"
        ));
    }
    Ok(())
}

/// Returns the number of the records that match `filter` and the first of their ids, both as text. `None` if there is none.
async fn first_records(
    client: &ApiClient,
    name: &str,
    filter: &str,
) -> CommandResult<Option<(String, String)>> {
    let rows = format!("FROM \"{name}\" WHERE {filter}");
    let sql =
        format!("SELECT _record, (SELECT count(*) {rows}) {rows} ORDER BY _record LIMIT {NAMED_RECORDS_MAX}");
    let (_, rows) = query_rows(client, &sql).await.map_err(condition_error)?;
    let Some(count) = rows.first().and_then(|row| row.last()?.as_ref()?.parse::<u64>().ok()) else {
        return Ok(None);
    };

    let ids: Vec<&str> = rows.iter().filter_map(|row| row.first()?.as_deref()).collect();
    let more = if count > NAMED_RECORDS_MAX { ", …" } else { "" };
    Ok(Some((counted(count, "record"), format!("{}{more}", ids.join(", ")))))
}

/// Returns the sorted ids on stdin.
pub(crate) fn from_stdin() -> CommandResult<RecordSet> {
    let text = read_text(Path::new("-"), INPUT_BYTES_MAX)?;
    let hint = "nothing was erased. Give --where CONDITION, or pipe `loghold query -o raw 'SELECT _record FROM … WHERE …'` into this command";
    let records = record_ids::parse(&String::from_utf8_lossy(&text))
        .map_err(|reason| CommandError::usage(reason).hint(hint))?;
    // Empty input is an error, because the query that feeds the pipe may have failed.
    if records.is_empty() {
        return Err(CommandError::new(Exit::NotFound, "stdin lists no records, so nothing was erased"));
    }
    let mut set = RecordSetBuilder::default();
    set.extend(&records).and_then(|()| set.finish()).map_err(|error| condition_error(too_scattered(error)))
}

pub(crate) fn too_scattered(TooScattered(first_excess): TooScattered) -> CommandError {
    CommandError::usage(format!("the selected rows form more than {RUNS_MAX} separate ranges of records"))
        .hint(format!(
            "add `AND _record < {first_excess}`, and continue when `loghold stream show` lists no erasure"
        ))
}

/// Converts a query error, and removes its line and column, which refer to the generated SQL instead of the user's
/// condition.
fn condition_error(failure: CommandError) -> CommandError {
    let cause = without_position(&failure.message).replace(
        &format!("{}WHEN", query_wire::UNEXPECTED_TOKEN),
        "the condition is not a single complete expression",
    );
    CommandError { message: format!("nothing was erased: {cause}"), ..failure }
}
