//! `loghold append`: sends the records of files and pipes to a stream. Each batch has an idempotency key, so retries
//! create no duplicates.

use std::cell::Cell;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use intake::Format;
use quantity::counted;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::{AppendArguments, InputFormat};
use crate::commands::log::meter::ProgressMeter;
use crate::commands::stream::batches::BatchQueue;
use crate::commands::stream::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::commands::stream::inputs::Input;
use crate::commands::stream::report::StreamDetails;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::runtime::{current_thread_runtime, run_until_stopped, spawn_detached};
use crate::process::stop_signal::Cancellation;
use crate::reports::protocol::{Appended, FRAMES};
use crate::terminal::notes::Notes;
use crate::terminal::output::{escape_control, print, print_object};

/// The timeout of the final request that checks for misfits (values that do not match a column's type).
const MISFITS_TIMEOUT: Duration = Duration::from_secs(5);

/// What the server has acknowledged. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct AppendReport<'a> {
    stream: &'a str,
    records: u64,
    /// The ids of the first and the last record. Records of other producers may lie between them.
    first: Option<u64>,
    last: Option<u64>,
    /// The number of records in a request that got no response. They may or may not have been appended.
    #[serde(skip)]
    in_doubt: u64,
}

pub(crate) fn run(arguments: &AppendArguments, settings: &Settings) -> CommandResult<Exit> {
    let name = arguments.stream.name.as_str();
    let runtime = current_thread_runtime()?;
    let mut client = ApiClient::new(&arguments.server, settings)?;
    client.retry_timeout = arguments.patience;
    check_stdin_usage(arguments, &client.notes)?;
    runtime.block_on(client.preflight(name))?;
    let mut sent = AppendReport { stream: name, records: 0, first: None, last: None, in_doubt: 0 };
    let inputs = validate_inputs(arguments, &client.notes).map_err(|failure| sent.with_progress(failure))?;
    let result =
        run_until_stopped(runtime, Cancellation::default(), send_batches(&client, inputs, &mut sent));
    match result.map_err(|failure| sent.with_progress(failure))? {
        Exit::Done if settings.format == OutputFormat::Table => print(|out| {
            writeln!(out, "appended {} to {}", counted(sent.records, "record"), escape_control(name))
        }),
        Exit::Done => print_object(settings.format, &sent, Vec::new),
        exit => Err(sent.with_progress(CommandError::new(exit, "stopped by a signal"))),
    }
}

impl AppendReport<'_> {
    /// Extends an error message with the number of records that were appended before the error.
    fn with_progress(&self, failure: CommandError) -> CommandError {
        let done = match self.records {
            0 if self.in_doubt > 0 => "no record was acknowledged".to_owned(),
            0 => "nothing was appended".to_owned(),
            1 => "the first record was appended".to_owned(),
            records => format!("the first {records} records were appended"),
        };
        let doubt =
            (self.in_doubt > 0).then(|| format!(", and the next {} may have been appended", self.in_doubt));
        CommandError {
            message: format!("{}; {done}{}", failure.message, doubt.unwrap_or_default()),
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
            Err(CommandError::usage(format!("{name} is a file, but the name of the stream comes first"))
                .hint(format!("loghold append NAME {name}")))
        }
        1 if io::stdin().is_terminal() => {
            notes.note("type a record on each line, and end with ^D");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Validates all input files before anything is sent.
fn validate_inputs(arguments: &AppendArguments, notes: &Notes) -> CommandResult<Vec<Input>> {
    let check = |path: &Path| {
        let format = match arguments.format {
            InputFormat::Auto => {
                Format::from_file_name(&path.file_name().unwrap_or_default().to_string_lossy())
            }
            InputFormat::Json => Format::Json,
            InputFormat::Csv => Format::Csv,
            InputFormat::Lines => Format::Lines,
        };
        let mut meter = ProgressMeter::new(notes, "checked");
        Input::validate(path, format, arguments.each.clone(), notes, |done, total| {
            meter.show(done, Some(total), String::new);
        })
    };
    arguments.files.iter().map(|path| check(path)).collect()
}

async fn send_batches(
    client: &ApiClient,
    inputs: Vec<Input>,
    sent: &mut AppendReport<'_>,
) -> CommandResult<Exit> {
    let bytes_total: Option<u64> = inputs.iter().map(Input::bytes).sum();
    let is_unwrapped = inputs.iter().any(Input::is_unwrapped);
    let batches = spawn_reader(inputs, client.notes.clone())?;
    let mut meter = ProgressMeter::new(&client.notes, "appended").with_bar(bytes_total);
    // The random prefix of this run's idempotency keys.
    let mut run_id = [0; 16];
    getrandom::fill(&mut run_id).expect("Linux provides random bytes");
    let run_id = hex::encode(run_id);
    loop {
        let batches = batches.clone();
        let Some(batch) = streams::blocking(move || batches.take()).await? else {
            report_misfits(client, sent.stream, is_unwrapped).await;
            return Ok(Exit::Done);
        };
        let key = format!("{run_id}-{}", sent.records);
        let body = Bytes::from(batch.frames);
        let request = || {
            let request =
                client.stream_request(Method::POST, &[sent.stream, "records"], &[]).timeout(RESPONSE_TIMEOUT);
            request.header(CONTENT_TYPE, FRAMES).header("idempotency-key", &key).body(body.clone())
        };
        sent.in_doubt = batch.records;
        let response: CommandResult<Appended> = client.fetch_json(request).await;
        if response.is_ok() || !client.is_in_doubt.get() {
            sent.in_doubt = 0;
        }
        let Appended { first, records, .. } = response?;
        sent.records += records;
        sent.first = sent.first.or(first);
        sent.last = first.map(|first| (first + records).saturating_sub(1));
        meter.show(batch.input_bytes, bytes_total, || format!(", {}", counted(sent.records, "record")));
    }
}

/// Tells the user about values that got no column, such as those under a CSV header like `km/h`. This is best effort:
/// the records are already stored, so errors are ignored.
async fn report_misfits(client: &ApiClient, name: &str, is_unwrapped: bool) {
    let response = async {
        let response =
            client.stream_request(Method::GET, &[name], &[]).timeout(MISFITS_TIMEOUT).send().await.ok()?;
        serde_json::from_slice::<StreamDetails>(&response.bytes().await.ok()?).ok()
    };
    let Some(stream) = response.await else { return };
    for note in &stream.notes {
        if !is_unwrapped && note.contains("?each=") {
            client.notes.note(note);
        }
    }
    if stream.row.misfits > 0 {
        let values = counted(stream.row.misfits, "value");
        client
            .notes
            .note(&format!("the table has {values} in _rest or _raw: `loghold stream show` says why"));
    }
}

fn spawn_reader(inputs: Vec<Input>, notes: Notes) -> CommandResult<BatchQueue> {
    let batches = BatchQueue::default();
    let producer = batches.clone();
    spawn_detached("input", move || {
        let bytes_read = Cell::new(0);
        let push = |record: &[u8]| producer.push(record, bytes_read.get());
        producer.close(inputs.iter().try_for_each(|input| input.read(&notes, &bytes_read, push)));
    })?;
    Ok(batches)
}
