//! `loghold demo`: demonstrates chunk downloads, verification and repair, step by step, on one machine and without a
//! network.

mod chain;
mod dataset;
mod endpoint;
mod faulty_server;
mod steps;
mod table;

use std::path::{Path, PathBuf};

use api::reports::path::PathReport;
use cli::args::settings::Settings;
use cli::args::{DemoArguments, OutputFormat};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_text;
use cli::process::stop::StopFlag;
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use host::Disk;
use serde::Serialize;

use crate::standalone::demo::dataset::DemoChunk;
use crate::standalone::demo::steps::Step;

/// The size limit of the input file.
const INPUT_BYTES_MAX: usize = 512 << 20;

pub(crate) fn run(arguments: &DemoArguments, settings: &Settings) -> CommandResult<Exit> {
    let chunks = load_chunks(arguments)?;
    let notes = Notes::new(settings);
    let dir = DemoDir::choose(arguments, settings)?;
    let result = run_steps(settings.format, &dir.path, chunks);

    let removed = if dir.is_kept {
        notes.note(&format!("the data directory is kept: {}", dir.path.display()));
        Ok(())
    } else {
        dir.remove()
    };

    result?;
    removed?;
    Ok(Exit::Done)
}

/// One step of the demo. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct StepReport<'a> {
    number: usize,
    what: &'a str,
    proof: &'a str,
    files: Vec<FileReport<'a>>,
    seconds: f64,
}

#[derive(Debug, Serialize)]
struct FileReport<'a> {
    #[serde(flatten)]
    path: PathReport,
    sha256: &'a str,
}

impl StepReport<'_> {
    fn new(step: &Step) -> StepReport<'_> {
        let Step { number, what, proof, files, seconds } = step;
        let files =
            files.iter().map(|file| FileReport { path: PathReport::new(&file.path), sha256: &file.sha256 });
        StepReport { number: *number, what, proof, files: files.collect(), seconds: *seconds }
    }
}

fn run_steps(format: OutputFormat, data_dir: &Path, chunks: Vec<DemoChunk>) -> CommandResult<()> {
    let stop = StopFlag::listen(|_| {})?;
    let mut out = OutputWriter::new(format);
    let mut printed = Ok(());
    let result = steps::run(data_dir, chunks, &mut |step| {
        printed = out.print_line(&StepReport::new(step), &step.to_string());
        printed.is_ok() && stop.exit().is_none()
    });
    printed?;
    out.finish()?;
    result.map_err(|error| match error {
        steps::Error::DataManagerImpl(error) => error.into(),
        steps::Error::Io(message, error) => CommandError::io(message, &error),
        steps::Error::Corrupt(message) => CommandError::new(Exit::Corrupt, message),
        steps::Error::CheckFailed(message) => CommandError::new(Exit::Error, message),
        stopped @ steps::Error::Stopped(_) => {
            CommandError::new(stop.exit().unwrap_or(Exit::Error), stopped.to_string())
        }
    })
}

fn load_chunks(arguments: &DemoArguments) -> CommandResult<Vec<DemoChunk>> {
    let Some(input) = &arguments.input else { return Ok(chain::chain(arguments.chunks)) };
    let text = read_text(input, INPUT_BYTES_MAX)?;
    let chunks = dataset::split_into_chunks(&text)
        .map_err(|reason| CommandError::usage(format!("{}: {reason}", input.display())))?;
    if chunks.len() < 2 {
        return Err(CommandError::usage(
            "the input has blocks for one chunk only, and the demo needs two: give more blocks",
        ));
    }
    Ok(chunks)
}

/// The demo's data directory, and whether it is kept afterwards.
struct DemoDir {
    path: PathBuf,
    is_kept: bool,
}

impl DemoDir {
    fn choose(arguments: &DemoArguments, settings: &Settings) -> CommandResult<DemoDir> {
        // The demo creates and corrupts chunks, so it ignores data directories that come from environment variables.
        match settings.global.data_dir.as_slice() {
            [] => {
                let path = std::env::temp_dir().join(format!("loghold-demo-{}", std::process::id()));
                if path.exists() {
                    let message = format!("{} exists, and the demo would delete it", path.display());
                    return Err(CommandError::usage(message).hint("name an empty directory with --data-dir"));
                }
                Ok(DemoDir { path, is_kept: arguments.keep })
            }
            [path] => {
                let names = Disk::open(path).and_then(|disk| disk.list(Path::new("")));
                if names.map_err(|error| CommandError::io("listing the data directory", &error))?.is_empty() {
                    return Ok(DemoDir { path: path.clone(), is_kept: true });
                }
                Err(CommandError::usage(format!("the data directory {} is not empty", path.display())).hint(
                    "the demo deletes and corrupts chunks: give it a directory of its own, or omit \
                     --data-dir",
                ))
            }
            _ => Err(CommandError::usage("the demo accepts only one data directory")),
        }
    }

    fn remove(&self) -> CommandResult<()> {
        let failed = |error: std::io::Error| CommandError::io("removing the demo's directory", &error);
        let Some(parent) = self.path.parent() else { return Ok(()) };
        let Some(name) = self.path.file_name() else { return Ok(()) };
        Disk::open(parent).and_then(|disk| disk.remove_tree(Path::new(name))).map_err(failed)
    }
}
