//! Finds a value in one stream: in its table, and in the records that its table does not show in full.

use std::collections::BTreeMap;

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

/// What a preview says in the place of a column, for a value that only the log has.
const ONLY_IN_LOG: &str = "(only in the log)";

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
    /// Whether the name of a column has the value.
    pub(super) is_in_column_name: bool,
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

    let mut in_log = search_log(client, &stream, &needle.word).await?;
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
    Ok(Matches {
        records,
        columns,
        is_in_column_name: stream.columns.iter().any(|column| has_value(&column.path)),
    })
}

/// Searches the records whose rows have expired, or may lack a dropped column.
async fn search_log(client: &ApiClient, stream: &StreamReport, word: &Word) -> CommandResult<Vec<u64>> {
    let name = stream.row.name.as_str();
    let (_, rows) = query_rows(client, &format!("SELECT min(_record) FROM \"{name}\"")).await?;
    let first_row = rows.iter().flatten().flatten().find_map(|first| first.parse().ok()).unwrap_or(u64::MAX);
    let end = first_row.max(stream.dropped_upto.map_or(0, |last| last + 1)).min(stream.log.next);

    let mut ids = Vec::new();
    let mut next = stream.log.first.filter(|first| *first < end).map(|_| ("start", "first".to_owned()));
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
        headers.chain([self.text.as_ref(), self.key.as_ref()]).flatten().any(|text| word.is_in(text))
            || word.is_in(&String::from_utf8_lossy(&bytes))
    }
}
