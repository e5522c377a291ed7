//! Runs the query of a rule at its interval, and turns the rows into alerts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::reports::alerts::{Alert, Labels};
use host::{locked, unix_ms};
use query_wire::{QueryError, QueryErrorKind, ResultColumn};
use streams::Streams;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, timeout_at};

use crate::alerts::outbox::now_unix_ms;
use crate::alerts::rule::{ALERTS_MAX, Evaluation, Rule};
use crate::query::{QueryTrace, ResultPiece, TablesRead};

/// Rows with the same labels are one alert, so a result may have many.
const RESULT_BYTES_MAX: usize = 16 << 20;

/// Longer values are cut.
const LABEL_CHARS_MAX: usize = 500;
const SUMMARY_CHARS_MAX: usize = 2000;

/// A query that fails for a reason of the server, such as a full queue, is tried once more after this pause.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// A rule that fails is evaluated at least this often.
const FAILING_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Starts SQL with all permissions, and the result format `Cells`. Returns `None` if the server has stopped.
pub(crate) trait QueryRunner:
    Fn(&str) -> Option<RunningQuery> + Clone + Send + Sync + 'static
{
}

impl<F: Fn(&str) -> Option<RunningQuery> + Clone + Send + Sync + 'static> QueryRunner for F {}

#[derive(Debug)]
pub(crate) struct RunningQuery {
    pub(crate) pieces: Receiver<ResultPiece>,
    pub(crate) tables: Arc<Mutex<TablesRead>>,
    pub(crate) trace: Arc<Mutex<QueryTrace>>,
    pub(crate) streams: Streams,
}

/// Returns when the server stops.
pub(super) async fn run(rule: Arc<Rule>, run_query: impl QueryRunner) {
    let mut logged_error = None;
    loop {
        let config = rule.state().config.clone();
        let started_at = Instant::now();
        let Some(evaluation) = evaluate(&config.sql, &run_query).await else { return };
        if let Some(error) = evaluation.error.as_ref().filter(|_| evaluation.error != logged_error) {
            tracing::warn!("the alert rule {} fails: {error}", config.name);
        }
        logged_error.clone_from(&evaluation.error);
        let interval =
            if logged_error.is_some() { config.every.min(FAILING_INTERVAL_MAX) } else { config.every };
        if rule.state().config.sql == config.sql {
            rule.update(evaluation, now_unix_ms());
        }
        let _is_due = timeout_at(started_at + interval, rule.evaluation_due.notified()).await;
    }
}

async fn evaluate(sql: &str, run_query: &impl QueryRunner) -> Option<Evaluation> {
    let mut query = run_query(sql)?;
    let mut result = collect(&mut query.pieces).await;
    if result
        .as_ref()
        .is_err_and(|error| !matches!(error.cause, QueryErrorKind::Query | QueryErrorKind::NoTable))
    {
        sleep(RETRY_DELAY).await;
        query = run_query(sql)?;
        result = collect(&mut query.pieces).await;
    }
    let tables = locked(&query.tables).clone();
    let QueryTrace { columns, opened_at } = std::mem::take(&mut *locked(&query.trace));
    let stream = tables.first_stream(&query.streams);
    let mut evaluation = Evaluation { tables, columns, stream, ..Evaluation::default() };
    let seen_unix_ms = opened_at.map_or_else(now_unix_ms, unix_ms);
    let error = match result {
        Ok(lines) => add_alerts(&mut evaluation, &lines, seen_unix_ms).err(),
        Err(QueryError { what, hint: Some(hint), .. }) => Some(format!("{what}; {hint}")),
        Err(error) => Some(error.what),
    };
    evaluation.error = error.map(|error| shortened(error, SUMMARY_CHARS_MAX));
    Some(evaluation)
}

/// Returns the result, or its start if that exceeds the limit. A shutdown stops the rules before it cancels their queries.
async fn collect(pieces: &mut Receiver<ResultPiece>) -> Result<Vec<u8>, QueryError> {
    let interrupted = || Err(QueryError::new(QueryErrorKind::Engine, "the query was interrupted"));
    let mut result = Vec::new();
    while result.len() <= RESULT_BYTES_MAX
        && let Some(piece) = pieces.recv().await.unwrap_or_else(interrupted)?
    {
        result.extend_from_slice(&piece);
    }
    Ok(result)
}

/// Of the rows with the same labels, the first one counts. The rows before an error stay alerts.
fn add_alerts(evaluation: &mut Evaluation, result: &[u8], seen_unix_ms: u64) -> Result<(), String> {
    let too_many = || format!("the query returns too many rows: group them into at most {ALERTS_MAX}");
    let mut lines = result.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let columns: Vec<ResultColumn> =
        serde_json::from_slice(lines.next().unwrap_or_default()).map_err(|_| "the query has no result")?;
    columns.iter().try_for_each(|column| ensure_label_name(&column.name))?;
    let now_ms = now_unix_ms();
    for line in lines {
        let cells: Vec<Option<String>> = serde_json::from_slice(line).map_err(|_| too_many())?;
        let mut alert =
            Alert { labels: Labels::new(), value: None, summary: None, since_unix_ms: now_ms, seen_unix_ms };
        for (column, cell) in columns.iter().zip(cells) {
            let Some(text) = cell.filter(|text| !text.is_empty()) else { continue };
            match column.name.to_ascii_lowercase().as_str() {
                "value" => alert.value = Some(shortened(text, LABEL_CHARS_MAX)),
                "summary" => alert.summary = Some(shortened(text, SUMMARY_CHARS_MAX)),
                _ => drop(alert.labels.insert(column.name.clone(), shortened(text, LABEL_CHARS_MAX))),
            }
        }
        if evaluation.alerts.len() == ALERTS_MAX && !evaluation.alerts.contains_key(&alert.labels) {
            return Err(too_many());
        }
        evaluation.alerts.entry(alert.labels.clone()).or_insert(alert);
    }
    if result.len() > RESULT_BYTES_MAX { Err(too_many()) } else { Ok(()) }
}

/// Alertmanager rejects other names. They also keep an unnamed `count(*)` from being a label, which would make a new alert
/// of each count.
fn ensure_label_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_valid && name != "alertname" {
        return Ok(());
    }
    Err(format!(
        "the column {name} needs another name: write AS value, AS summary, or AS and the name of a label"
    ))
}

fn shortened(mut text: String, chars_max: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.truncate(end);
        text.push('…');
    }
    text
}
