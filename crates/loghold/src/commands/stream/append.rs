//! `loghold append`: sends the records of files and pipes to a stream, in batches that are each stored once.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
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
use crate::commands::log::meter::Meter;
use crate::commands::stream::batches::Batches;
use crate::commands::stream::client::{ANSWER_MAX, Client};
use crate::commands::stream::inputs::Input;
use crate::commands::stream::report::Stream;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{in_thread, run_until_stopped, runtime, start_thread};
use crate::process::stop_signal::Until;
use crate::reports::protocol::{Appended, FRAMES};
use crate::terminal::notes::Notes;
use crate::terminal::output::{plain, print, print_object};

/// How long the command waits to hear of values without a column.
const MISFITS_TIME_MAX: Duration = Duration::from_secs(5);

/// What the daemon has acknowledged. Its fields are stable.
#[derive(Debug, Serialize)]
struct Sent<'a> {
    stream: &'a str,
    records: u64,
    /// The ids of the first and the last record. Records of other senders may lie between them.
    first: Option<u64>,
    last: Option<u64>,
    /// The records of a request that has no answer, so that they may have been appended.
    #[serde(skip)]
    in_doubt: u64,
}

pub(crate) fn run(arguments: &AppendArguments, settings: &Settings) -> Outcome<Exit> {
    let (name, runtime) = (arguments.stream.name.as_str(), runtime()?);
    let mut client = Client::new(&arguments.server, settings)?;
    client.patience = arguments.patience;
    expect_input(arguments, &client.notes)?;
    runtime.block_on(client.expect_welcome(name))?;
    let mut sent = Sent { stream: name, records: 0, first: None, last: None, in_doubt: 0 };
    let inputs = check(arguments, &client.notes).map_err(|failure| sent.explain(failure))?;
    let ended = run_until_stopped(runtime, Until::default(), send(&client, inputs, &mut sent));
    match ended.map_err(|failure| sent.explain(failure))? {
        Exit::Done if settings.format == OutputFormat::Table => {
            print(|out| writeln!(out, "appended {} to {}", counted(sent.records, "record"), plain(name)))
        }
        Exit::Done => print_object(settings.format, &sent, Vec::new),
        exit => Err(sent.explain(Failure::new(exit, "stopped by a signal"))),
    }
}

impl Sent<'_> {
    /// Adds to a failure how far the command has come.
    fn explain(&self, failure: Failure) -> Failure {
        let done = match self.records {
            0 if self.in_doubt > 0 => "no record was acknowledged".to_owned(),
            0 => "nothing was appended".to_owned(),
            1 => "the first record was appended".to_owned(),
            records => format!("the first {records} records were appended"),
        };
        let doubt =
            (self.in_doubt > 0).then(|| format!(", and the next {} may have been appended", self.in_doubt));
        Failure { message: format!("{}; {done}{}", failure.message, doubt.unwrap_or_default()), ..failure }
    }
}

/// Keeps a user who forgot a word from waiting at a silent terminal.
fn expect_input(arguments: &AppendArguments, notes: &Notes) -> Outcome<()> {
    let name = &arguments.stream.name;
    match arguments.files.iter().filter(|path| path.as_os_str() == "-").count() {
        2.. => Err(Failure::usage("stdin can be read only once: give - only once")),
        1 if io::stdin().is_terminal() && Path::new(name).is_file() => {
            Err(Failure::usage(format!("{name} is a file, but the name of the stream comes first"))
                .hint(format!("loghold append NAME {name}")))
        }
        1 if io::stdin().is_terminal() => {
            notes.say("type a record on each line, and end with ^D");
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check(arguments: &AppendArguments, notes: &Notes) -> Outcome<Vec<Input>> {
    let check = |path: &Path| {
        let format = match arguments.format {
            InputFormat::Auto => Format::of_file(&path.file_name().unwrap_or_default().to_string_lossy()),
            InputFormat::Json => Format::Json,
            InputFormat::Csv => Format::Csv,
            InputFormat::Lines => Format::Lines,
        };
        let mut meter = Meter::new(notes, "checked");
        Input::check(path, (format, arguments.each.clone()), notes, |done, all| {
            meter.show(done, Some(all), String::new);
        })
    };
    arguments.files.iter().map(|path| check(path)).collect()
}

async fn send(client: &Client, inputs: Vec<Input>, sent: &mut Sent<'_>) -> Outcome<Exit> {
    let bytes_all: Option<u64> = inputs.iter().map(Input::bytes).sum();
    let is_unwrapped = inputs.iter().any(Input::is_unwrapped);
    let batches = start_reading(inputs, client.notes.clone())?;
    let mut meter = Meter::new(&client.notes, "appended").with_bar(bytes_all);
    // The keys of a hasher come from the system's random numbers, so no other run has these keys.
    let run = [0, 1].map(|half| format!("{:016x}", RandomState::new().hash_one(half))).concat();
    loop {
        let batches = batches.clone();
        let Some(batch) = in_thread("the reader", move || batches.take()).await?? else {
            mention_misfits(client, sent.stream, is_unwrapped).await;
            return Ok(Exit::Done);
        };
        let (key, body) = (format!("{run}-{}", sent.records), Bytes::from(batch.frames));
        let request = || {
            let request = client.request(Method::POST, &[sent.stream, "records"], &[]).timeout(ANSWER_MAX);
            request.header(CONTENT_TYPE, FRAMES).header("idempotency-key", &key).body(body.clone())
        };
        sent.in_doubt = batch.records;
        let answer: Outcome<Appended> = client.ask(request).await;
        if answer.is_ok() || !client.is_in_doubt.get() {
            sent.in_doubt = 0;
        }
        let Appended { first, records, .. } = answer?;
        sent.records += records;
        sent.first = sent.first.or(first);
        sent.last = first.map(|first| (first + records).saturating_sub(1));
        meter.show(batch.input_bytes, bytes_all, || format!(", {}", counted(sent.records, "record")));
    }
}

/// A header such as `km/h` gets no column. The records are safe, so no failure of this question counts.
async fn mention_misfits(client: &Client, name: &str, is_unwrapped: bool) {
    let answer = async {
        let answer = client.request(Method::GET, &[name], &[]).timeout(MISFITS_TIME_MAX).send().await.ok()?;
        serde_json::from_slice::<Stream>(&answer.bytes().await.ok()?).ok()
    };
    let Some(stream) = answer.await else { return };
    stream
        .notes
        .iter()
        .filter(|note| !is_unwrapped && note.contains("?each="))
        .for_each(|note| client.notes.say(note));
    if stream.row.misfits > 0 {
        let values = counted(stream.row.misfits, "value");
        client.notes.say(&format!("the table has {values} in _rest or _raw: `loghold stream show` says why"));
    }
}

fn start_reading(inputs: Vec<Input>, notes: Notes) -> Outcome<Batches> {
    let batches = Batches::default();
    let filled = batches.clone();
    start_thread("input", move || {
        let read = Cell::new(0);
        let push = |record: &[u8]| filled.push(record, read.get());
        filled.end(inputs.iter().try_for_each(|input| input.read(&notes, &read, push)));
    })?;
    Ok(batches)
}
