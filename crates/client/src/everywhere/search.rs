//! Finds a value in one stream: in its table, and in the records that its table does not show in full.

use std::collections::BTreeMap;
use std::ops::Range;

use api::reports::stream::StreamReport;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::text::sql::sql_literal;
use ngram_filter::Word;
use reqwest::Method;
use serde::Deserialize;

use crate::client::ApiClient;
use crate::erase_selection::too_scattered;
use crate::query::query_rows;
use crate::record_set::{RecordSet, RecordSetBuilder};

/// The server has assigned these numbers. `_encoded` has the same values as the columns that were decoded from it.
const SKIPPED_COLUMNS: [&str; 6] = ["_record", "_partition", "_offset", "_type", "_schema_id", "_encoded"];

/// These have `\x` and hexadecimal digits in the place of bytes that are not plain text.
const BINARY_COLUMNS: [&str; 2] = ["_key", "_headers"];

/// What a preview says in the place of a column, for a value that only the log has.
const ONLY_IN_LOG: &str = "only in the log:";

/// How many records one request reads from the log.
const PAGE_RECORDS: u64 = 1000;

/// The value to find.
pub(super) struct Needle {
    pub(super) text: String,
    pub(super) word: Word,
}

/// What a stream has of a value.
pub(super) struct Matches {
    pub(super) records: RecordSet,
    /// The number of records by column.
    pub(super) columns: BTreeMap<String, u64>,
    /// Whether the name of a column, or of a pin, has the value.
    pub(super) is_in_column_name: bool,
    /// The log's files up to this record may have values that neither a query nor a consumer gets. 0 if they have none.
    pub(super) hidden_upto: u64,
}

/// A line of a response with records.
#[derive(Deserialize)]
struct LogLine {
    id: Option<u64>,
    text: Option<String>,
    hex: Option<String>,
    key: Option<String>,
    #[serde(default)]
    headers: Vec<(String, Option<String>)>,
    problem: Option<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    detail: String,
}

pub(super) async fn search(client: &ApiClient, name: &str, needle: &Needle) -> CommandResult<Matches> {
    let stream: StreamReport = client.get(&[name]).await?;
    let (headings, _) = query_rows(client, &format!("FROM \"{name}\" LIMIT 0")).await?;
    let mut names: Vec<String> = headings.into_iter().map(|heading| heading.name).collect();
    let has_types = names.iter().any(|name| name == "_type");
    names.retain(|name| !SKIPPED_COLUMNS.contains(&name.as_str()));

    let value = sql_literal(&needle.text);
    let quoted: Vec<String> = names.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect();
    let mark = |(index, column)| format!("CASE WHEN has_word({value}, {column}) THEN '{index}' END");
    let marks: Vec<String> = quoted.iter().enumerate().map(mark).collect();
    let sql = format!(
        "SELECT _record, concat_ws(' ', {}) FROM \"{name}\" WHERE has_word({value}, {})",
        marks.join(", "),
        quoted.join(", ")
    );

    let mut ids = Vec::new();
    let mut columns = BTreeMap::new();
    for row in query_rows(client, &sql).await?.1 {
        let [Some(id), Some(marks)] = row.as_slice() else {
            return Err(client.unexpected_response("a row has no id"));
        };
        ids.push(id.parse().map_err(|_| client.unexpected_response("a row has no id"))?);
        for column in marks.split(' ').filter_map(|index| names.get(index.parse::<usize>().ok()?)) {
            *columns.entry(column.clone()).or_default() += 1;
        }
    }
    ids.sort_unstable();
    for column in BINARY_COLUMNS.into_iter().filter(|column| names.iter().any(|name| name == column)) {
        for id in search_binary(client, name, column, needle).await? {
            if let Err(index) = ids.binary_search(&id) {
                ids.insert(index, id);
                *columns.entry(column.to_owned()).or_default() += 1;
            }
        }
    }

    let (_, rows) = query_rows(client, &format!("SELECT min(_record) FROM \"{name}\"")).await?;
    let first_row = rows.iter().flatten().flatten().find_map(|first| first.parse().ok()).unwrap_or(u64::MAX);
    // The rows before this one have expired, or may lack a dropped column.
    let first_whole = first_row.max(stream.dropped_upto.map_or(0, |last| last + 1)).min(stream.log.next);
    let first_in_log = stream.log.first.unwrap_or(stream.log.next);
    let hidden_upto = if has_types { first_whole } else { first_whole.min(first_in_log) }.saturating_sub(1);
    let mut in_log = search_log(client, name, first_in_log..first_whole, &needle.word).await?;
    in_log.retain(|id| ids.binary_search(id).is_err());
    if !in_log.is_empty() {
        columns.insert(ONLY_IN_LOG.to_owned(), in_log.len() as u64);
    }

    let mut records = RecordSetBuilder::default();
    let records =
        records.extend(&[ids, in_log].concat()).and_then(|()| records.finish()).map_err(too_scattered)?;
    // A path separates its keys by dots, and quotes those that have one.
    let has_value = |path: &str| {
        path.contains('"') && needle.word.is_in(path)
            || path.split(['.', '[']).any(|key| needle.word.is_in(key))
    };
    let mut paths =
        stream.columns.iter().map(|column| &column.path).chain(stream.pins.iter().map(|pin| &pin.path));
    Ok(Matches { records, columns, is_in_column_name: paths.any(|path| has_value(path)), hidden_upto })
}

/// Searches the keys or headers that the table has as hexadecimal digits, which the text index cannot do.
async fn search_binary(
    client: &ApiClient,
    name: &str,
    column: &str,
    needle: &Needle,
) -> CommandResult<Vec<u64>> {
    let in_any_case = |character: char| {
        let forms =
            [character.to_string(), character.to_lowercase().collect(), character.to_uppercase().collect()];
        format!("(?:{})", forms.map(hex::encode).join("|"))
    };
    let pattern: String = needle.text.chars().map(in_any_case).collect();
    let sql = format!("SELECT _record, {column} FROM \"{name}\" WHERE regexp_matches({column}, '{pattern}')");
    let matching_id = |row: Vec<Option<String>>| match row.as_slice() {
        [Some(id), Some(text)] if has_in_digits(text, &needle.word) => id.parse().ok(),
        _ => None,
    };
    Ok(query_rows(client, &sql).await?.1.into_iter().filter_map(matching_id).collect())
}

fn has_in_digits(text: &str, word: &Word) -> bool {
    let digits = text
        .split("\\x")
        .skip(1)
        .filter_map(|rest| rest.split(|digit: char| !digit.is_ascii_hexdigit()).next());
    digits
        .filter_map(|digits| hex::decode(digits).ok())
        .any(|bytes| word.is_in(&String::from_utf8_lossy(&bytes)))
}

async fn search_log(
    client: &ApiClient,
    name: &str,
    range: Range<u64>,
    word: &Word,
) -> CommandResult<Vec<u64>> {
    let mut ids = Vec::new();
    let end = range.end;
    let mut next = (!range.is_empty()).then(|| ("start", "first".to_owned()));
    let limit = PAGE_RECORDS.to_string();
    while let Some((parameter, start)) = next.take() {
        let request = || {
            client.stream_request(Method::GET, &[name, "records"], &[(parameter, &start), ("limit", &limit)])
        };
        let body = client.fetch_streaming(request).await?.bytes().await;
        let body = body.map_err(|error| client.unexpected_response(&error.to_string()))?;
        for line in serde_json::Deserializer::from_slice(&body).into_iter::<LogLine>() {
            let line = line.map_err(|error| client.unexpected_response(&error.to_string()))?;
            if let Some(problem) = line.problem {
                return Err(CommandError::new(Exit::Incomplete, problem.detail));
            }
            ids.extend(line.id.filter(|_| line.has(word)));
            next = line.id.map(|id| id + 1).filter(|next| *next < end).map(|next| ("from", next.to_string()));
        }
    }
    Ok(ids)
}

impl LogLine {
    fn has(&self, word: &Word) -> bool {
        let bytes = self.hex.as_ref().and_then(|digits| hex::decode(digits).ok()).unwrap_or_default();
        let headers = self.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
        headers
            .chain([self.text.as_ref(), self.key.as_ref()])
            .flatten()
            .any(|text| word.is_in(text) || has_in_digits(text, word))
            || word.is_in(&String::from_utf8_lossy(&bytes))
    }
}
