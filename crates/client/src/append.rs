//! `loghold append`: sends the records of files and pipes to a stream. Each batch has an idempotency key, so retries
//! create no duplicates, and says which records of which files it has, so that a later run can resume.

use std::cell::Cell;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::reports::protocol::{Appended, EACH_ADVICE, FRAMES};
use api::reports::sources::{SOURCES_HEADER, SourcesReport, format_parts};
use bytes::Bytes;
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::{AppendArguments, InputFormat};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped, spawn_detached};
use cli::process::stop_signal::Cancellation;
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use cli::terminal::output::{escape_control, print, print_object};
use quantity::{counted, shell_word};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::batches::{BatchQueue, Origin};
use crate::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::load::{Load, LoadOptions, copy_progress};
use crate::report::StreamDetails;
use crate::resume_hint::resume_hint;

/// The timeout of the requests after the last append, which only check its outcome.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// What the server has acknowledged. The JSON field names are a stable interface.
#[derive(Debug, Default, Serialize)]
struct AppendReport<'a> {
    stream: &'a str,
    records: u64,
    /// The ids of the first and the last record. Records of other producers may lie between them.
    first: Option<u64>,
    last: Option<u64>,
    /// With `--resume`, the records that the stream already had.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<u64>,
    /// With `--resume`, the files whose end is left for a later run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<String>,
    /// The name of the input that is being sent.
    #[serde(skip)]
    current_input: Option<String>,
    /// The number of records in a request that got no response. They may or may not have been appended.
    #[serde(skip)]
    in_doubt: u64,
}

/// Appends the inputs to the stream, and prints a report. After a failure, the error says how to resume, if possible.
pub fn run(arguments: &AppendArguments, settings: &Settings) -> CommandResult<Exit> {
    let name = arguments.stream.name.as_str();
    let runtime = current_thread_runtime()?;
    let mut client = ApiClient::new(&arguments.server, settings)?;
    client.retry_timeout = arguments.patience;
    if arguments.text.multiline.is_some() && matches!(arguments.format, InputFormat::Json | InputFormat::Csv)
    {
        return Err(CommandError::usage("--multiline joins lines of text, so the format must be lines"));
    }
    check_stdin_usage(arguments, &client.notes)?;
    runtime.block_on(client.preflight(name))?;

    let mut sent = AppendReport { stream: name, ..AppendReport::default() };
    let planner = client.clone();
    let handle = runtime.handle().clone();
    let options = LoadOptions::new(arguments);
    let format = settings.format;
    let prepared =
        runtime.block_on(streams::blocking(move || Load::prepare(&planner, &handle, &options, format)));
    let prepared =
        prepared.map_err(|failure| if arguments.dry_run { failure } else { sent.with_progress(failure) });
    let Some(load) = prepared?.map(Arc::new) else {
        return Ok(Exit::Done);
    };
    sent.skipped = arguments.resume.then(|| load.skipped());

    let reads_stdin = load.names().contains(&None);
    let result =
        run_until_stopped(runtime, Cancellation::default(), send(&client, arguments, &load, &mut sent));
    let failure = match result {
        Ok(Exit::Done) => {
            load.ensure_none_refused().map_err(|failure| sent.with_total(failure))?;
            sent.waiting = load.waiting();
            return sent.print(settings.format);
        }
        Ok(exit) => CommandError::new(exit, "stopped by a signal"),
        // The same command would only fail again if the very first request was rejected.
        Err(failure) if sent.records == 0 && sent.in_doubt == 0 && !arguments.resume => {
            return Err(sent.with_progress(failure));
        }
        Err(failure) => failure,
    };

    let mut failure = sent.with_progress(failure);
    if load.is_resumable() {
        let resume = resume_hint(std::env::args_os().collect(), &client.server, reads_stdin);
        failure.hint = Some(failure.hint.map_or_else(|| resume.clone(), |hint| format!("{hint}; {resume}")));
    }
    Err(failure)
}

impl AppendReport<'_> {
    fn print(&self, format: OutputFormat) -> CommandResult<Exit> {
        if format != OutputFormat::Table {
            return print_object(format, self, Vec::new);
        }
        let skipped = self.skipped.filter(|skipped| *skipped > 0);
        let skipped = skipped
            .map(|skipped| format!(", and skipped {skipped} already in the stream"))
            .unwrap_or_default();
        print(|out| {
            writeln!(
                out,
                "appended {} to {}{skipped}",
                counted(self.records, "record"),
                escape_control(self.stream)
            )
        })
    }

    fn with_total(&self, failure: CommandError) -> CommandError {
        let message =
            format!("{}; appended {} from other files", failure.message, counted(self.records, "record"));
        CommandError { message, ..failure }
    }

    /// Extends an error message with the number of records that were appended before the error.
    fn with_progress(&self, failure: CommandError) -> CommandError {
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

/// Checks the use of stdin, so that a user who forgot an argument is not left waiting at a silent terminal.
fn check_stdin_usage(arguments: &AppendArguments, notes: &Notes) -> CommandResult<()> {
    let name = &arguments.stream.name;
    match arguments.files.iter().filter(|path| path.as_os_str() == "-").count() {
        2.. => Err(CommandError::usage("stdin can be read only once: give - only once")),
        1 if io::stdin().is_terminal() && Path::new(name).is_file() => {
            Err(CommandError::usage(format!("{name} is a file, but the stream name must come first"))
                .hint(format!("loghold append NAME {name}")))
        }
        1 if arguments.files.len() == 1 && Path::new(name).is_file() => {
            notes.note(&format!(
                "{name} is the stream name here, and the records are read from stdin: to load the file {name}, \
                 run `loghold append NAME {name}`"
            ));
            Ok(())
        }
        1 if io::stdin().is_terminal() => {
            notes.note("type one record per line, and finish with ^D");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Sends the records, and checks the outcome.
async fn send(
    client: &ApiClient,
    arguments: &AppendArguments,
    load: &Arc<Load>,
    sent: &mut AppendReport<'_>,
) -> CommandResult<Exit> {
    send_batches(client, load, sent).await?;
    if load.needs_final_check()
        && let Some(report) = try_get::<SourcesReport>(client, &[sent.stream, "sources"]).await
    {
        load.ensure_stored(report)?;
    }
    if let Some(source) = &arguments.like {
        copy_progress(client, source, sent.stream, sent.records + sent.skipped.unwrap_or(0)).await?;
    }
    if sent.records > 0 {
        report_misfits(client, sent.stream, arguments.each.is_some()).await;
    }
    Ok(Exit::Done)
}

async fn send_batches(
    client: &ApiClient,
    load: &Arc<Load>,
    sent: &mut AppendReport<'_>,
) -> CommandResult<()> {
    let bytes_total = load.bytes();
    let names = load.names();
    let batches = spawn_reader(Arc::clone(load))?;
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
            let request =
                client.stream_request(Method::POST, &[sent.stream, "records"], &[]).timeout(RESPONSE_TIMEOUT);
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
        sent.skipped = sent.skipped.map(|skipped| skipped + batch.records.saturating_sub(records));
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
async fn report_misfits(client: &ApiClient, name: &str, is_unwrapped: bool) {
    let Some(stream) = try_get::<StreamDetails>(client, &[name]).await else { return };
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
