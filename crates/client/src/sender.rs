//! Sends the records of a load. Each batch has an idempotency key, so retries create no duplicates, and says which records
//! of which files it has, so that a later run can resume.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use api::reports::protocol::{Appended, EACH_ADVICE, FRAMES};
use api::reports::sources::{SOURCES_HEADER, SourcesReport, format_parts};
use api::reports::stream::StreamReport;
use bytes::Bytes;
use cli::args::OutputFormat;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::spawn_detached;
use cli::terminal::meter::ProgressMeter;
use cli::terminal::output::{escape_control, print, print_object};
use quantity::{counted, shell_word};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batches::{BatchQueue, Origin};
use crate::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::load::Load;

/// The timeout of the requests after the last append, which only check its outcome.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// What the server has acknowledged. The JSON field names are a stable interface.
#[derive(Debug, Default, Serialize)]
pub(crate) struct AppendReport<'a> {
    pub(crate) stream: &'a str,
    pub(crate) records: u64,
    /// The ids of the first and the last record. Records of other producers may lie between them.
    first: Option<u64>,
    last: Option<u64>,
    /// The records that the stream already had. Without `--resume`, it is left out if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) skipped: Option<u64>,
    /// With `--resume`, the files whose end is left for a later run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) waiting: Vec<String>,
    /// The name of the input that is being sent.
    #[serde(skip)]
    current_input: Option<String>,
    /// The number of records in a request that got no response. They may or may not have been appended.
    #[serde(skip)]
    pub(crate) in_doubt: u64,
}

impl<'a> AppendReport<'a> {
    pub(crate) fn new(stream: &'a str) -> AppendReport<'a> {
        AppendReport { stream, ..AppendReport::default() }
    }

    pub(crate) fn print(&self, format: OutputFormat) -> CommandResult<Exit> {
        if format != OutputFormat::Table {
            return print_object(format, self, Vec::new);
        }
        let skipped = self.skipped.filter(|skipped| *skipped > 0);
        let skipped =
            skipped.map_or_default(|skipped| format!(", and skipped {skipped} already in the stream"));
        print(|out| {
            writeln!(
                out,
                "appended {} to {}{skipped}",
                counted(self.records, "record"),
                escape_control(self.stream)
            )
        })
    }

    pub(crate) fn with_total(&self, failure: CommandError) -> CommandError {
        let message =
            format!("{}; appended {} from other files", failure.message, counted(self.records, "record"));
        CommandError { message, ..failure }
    }

    /// Extends an error message with the number of records that were appended before the error.
    pub(crate) fn with_progress(&self, failure: CommandError) -> CommandError {
        let done = match self.records {
            0 if self.in_doubt > 0 => "no record was acknowledged".to_owned(),
            0 => "nothing was appended".to_owned(),
            records if self.skipped > Some(0) => format!("this run appended {}", counted(records, "record")),
            1 => "the first record was appended".to_owned(),
            records => format!("the first {records} records were appended"),
        };
        let doubt =
            (self.in_doubt > 0).then(|| format!(", and the next {} may have been appended", self.in_doubt));
        let place = self.current_input.as_ref().map(|name| format!("; the load stopped in {name}"));
        CommandError {
            message: format!(
                "{}; {done}{}{}",
                failure.message,
                doubt.unwrap_or_default(),
                place.unwrap_or_default()
            ),
            ..failure
        }
    }
}

/// Sends the records of a load, and fails unless the stream has all of them afterwards.
pub(crate) async fn send(
    client: &ApiClient,
    load: &Arc<Load>,
    sent: &mut AppendReport<'_>,
) -> CommandResult<()> {
    let batches = spawn_reader(Arc::clone(load))?;
    send_batches(client, load, &batches, sent).await.inspect_err(|_| batches.abandon())?;
    if load.needs_final_check()
        && let Some(report) = try_get::<SourcesReport>(client, &[sent.stream, "sources"]).await
    {
        load.ensure_stored(report)?;
    }
    Ok(())
}

async fn send_batches(
    client: &ApiClient,
    load: &Load,
    batches: &BatchQueue,
    sent: &mut AppendReport<'_>,
) -> CommandResult<()> {
    let bytes_total = load.bytes();
    let names = load.names();
    let query: &[_] = if load.options.is_table_only { &[("table-only", "true")] } else { &[] };
    let mut meter = ProgressMeter::new(&client.notes, "appended").with_bar(bytes_total);

    // The random prefix of this run's idempotency keys.
    let mut run_id = [0; 16];
    getrandom::fill(&mut run_id).expect("Linux provides random bytes");
    let run_id = hex::encode(run_id);

    for batch_number in 0_u64.. {
        let batches = batches.clone();
        // A read error names its file itself.
        let next = streams::blocking(move || batches.take()).await.inspect_err(|_| sent.current_input = None);
        let Some(batch) = next? else { break };
        let key = format!("{run_id}-{batch_number}");
        let body = Bytes::from(batch.frames);
        let request = || {
            let request = client
                .stream_request(Method::POST, &[sent.stream, "records"], query)
                .timeout(RESPONSE_TIMEOUT);
            let request =
                request.header(CONTENT_TYPE, FRAMES).header("idempotency-key", &key).body(body.clone());
            if batch.parts.is_empty() {
                request
            } else {
                request.header(SOURCES_HEADER, format_parts(&batch.parts))
            }
        };

        sent.current_input = names.get(batch.first_input).cloned().flatten();
        sent.in_doubt = batch.records;
        let response: CommandResult<Appended> = client.fetch_json(request).await;
        if response.is_ok() || !client.is_in_doubt.get() {
            sent.in_doubt = 0;
        }
        let Appended { first, records, .. } = response?;

        sent.records += records;
        // The server skips the records that another load of the same file has appended meanwhile.
        if records < batch.records {
            *sent.skipped.get_or_insert(0) += batch.records - records;
        }
        sent.first = sent.first.or(first);
        sent.last = first.map(|first| (first + records).saturating_sub(1)).or(sent.last);
        meter.show(batch.input_bytes, bytes_total, || format!(", {}", counted(sent.records, "record")));
    }

    sent.current_input = None;
    Ok(())
}

/// Returns the JSON at a path below `/v1/streams`, without retries. Errors are ignored, because the records are already
/// acknowledged.
async fn try_get<T: DeserializeOwned>(client: &ApiClient, path: &[&str]) -> Option<T> {
    let response = client.stream_request(Method::GET, path, &[]).timeout(CHECK_TIMEOUT).send().await.ok()?;
    serde_json::from_slice(&response.bytes().await.ok()?).ok()
}

/// Tells the user about values that got no column, such as those under a JSON key like `km/h`.
pub(crate) async fn report_misfits(client: &ApiClient, name: &str, is_unwrapped: bool) {
    let Some(stream) = try_get::<StreamReport>(client, &[name]).await else { return };
    for note in &stream.notes {
        if !is_unwrapped && note.contains(EACH_ADVICE) {
            client.notes.note(note);
        }
    }
    if stream.row.misfits > 0 {
        let values = counted(stream.row.misfits, "value");
        let command = format!("loghold stream show {}", shell_word(name));
        client.notes.note(&format!("the table has {values} in _rest or _raw: `{command}` explains why"));
    }
}

fn spawn_reader(load: Arc<Load>) -> CommandResult<BatchQueue> {
    let batches = BatchQueue::default();
    let producer = batches.clone();
    spawn_detached("input", move || {
        let bytes_read = Cell::new(0);
        producer.close(load.read_all(&bytes_read, |record, input, part| {
            producer.push(record, &Origin { input, input_bytes: bytes_read.get(), part });
        }));
    })?;
    Ok(batches)
}
