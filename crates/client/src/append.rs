//! `loghold append`: sends the records of files and pipes to a stream.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;

use cli::args::settings::Settings;
use cli::args::stream::{AppendArguments, InputFormat};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;

use crate::client::ApiClient;
use crate::follow;
use crate::load::{self, FileCache, Load, LoadOptions, copy_progress};
use crate::resume_hint::resume_hint;
use crate::sender::{self, AppendReport, report_misfits};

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
    let options = LoadOptions::new(arguments)?;
    if arguments.follow {
        return follow::run(runtime, client, options, settings.format);
    }
    check_stdin_usage(arguments, &client.notes)?;
    runtime.block_on(client.preflight(name))?;

    let mut sent = AppendReport::new(name);
    let mut planner = client.clone();
    // A load may be planned several times.
    planner.notes = client.notes.without_duplicates();
    let handle = runtime.handle().clone();
    let format = settings.format;
    let prepare = move || load::prepare(&planner, &handle, &options, &mut FileCache::default(), format);
    let prepared = runtime.block_on(streams::blocking(prepare));
    let prepared =
        prepared.map_err(|failure| if arguments.dry_run { failure } else { sent.with_progress(failure) });
    let Some(load) = prepared?.map(Arc::new) else {
        return Ok(Exit::Done);
    };
    sent.skipped = (arguments.resume || load.skipped() > 0).then(|| load.skipped());

    let reads_stdin = load.names().contains(&None);
    let result =
        run_until_stopped(runtime, Cancellation::default(), send(&client, arguments, &load, &mut sent));
    let failure = match result {
        Ok(Exit::Done) => {
            load.ensure_none_refused().map_err(|failure| sent.with_total(failure))?;
            sent.waiting = load.waiting();
            let exit = sent.print(settings.format)?;
            return load.ensure_nothing_left().map(|()| exit);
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
    sender::send(client, load, sent).await?;
    if let Some(source) = &arguments.like {
        copy_progress(client, source, sent.stream, sent.records + sent.skipped.unwrap_or(0)).await?;
    }
    if sent.records > 0 && !load.is_checked {
        report_misfits(client, sent.stream, arguments.each.is_some()).await;
    }
    Ok(Exit::Done)
}
