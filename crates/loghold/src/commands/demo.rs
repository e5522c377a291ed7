//! `loghold demo`: runs the crate `demo`, and prints its steps in the formats of this program.

use std::path::{Path, PathBuf};

use demo::{DemoChunk, Step};
use host::Disk;
use serde::Serialize;

use crate::args::settings::Settings;
use crate::args::{DemoArguments, OutputFormat};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::read_text;
use crate::process::stop::Stop;
use crate::reports::path::PathReport;
use crate::terminal::notes::Notes;
use crate::terminal::output::Stream;

/// The largest file of records that is read.
const INPUT_BYTES_MAX: usize = 512 << 20;

pub(crate) fn run(arguments: &DemoArguments, settings: &Settings) -> Outcome<Exit> {
    let chunks = chunks(arguments)?;
    let notes = Notes::new(settings);
    let place = Place::choose(arguments, settings)?;
    let told = tell(settings.format, &place.path, chunks);
    let removed = if place.is_kept {
        notes.say(&format!("the data directory is kept: {}", place.path.display()));
        Ok(())
    } else {
        place.remove()
    };
    told.and(removed).map(|()| Exit::Done)
}

/// A step, as the JSON formats print it. Its fields are an interface.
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

fn tell(format: OutputFormat, data_dir: &Path, chunks: Vec<DemoChunk>) -> Outcome<()> {
    let stop = Stop::listen(|_| {})?;
    let (mut out, mut printed) = (Stream::new(format), Ok(()));
    let told = demo::tell(data_dir, chunks, &mut |step| {
        printed = out.print_line(&StepReport::new(step), &step.to_string());
        printed.is_ok() && stop.exit().is_none()
    });
    printed.and_then(|()| out.end())?;
    told.map_err(|error| match error {
        demo::Error::Hold(error) => error.into(),
        demo::Error::Io(what, error) => Failure::io(what, &error),
        demo::Error::Corrupt(what) => Failure::new(Exit::Corrupt, what),
        demo::Error::Wrong(what) => Failure::new(Exit::Error, what),
        stopped @ demo::Error::Stopped(_) => {
            Failure::new(stop.exit().unwrap_or(Exit::Error), stopped.to_string())
        }
    })
}

fn chunks(arguments: &DemoArguments) -> Outcome<Vec<DemoChunk>> {
    let Some(input) = &arguments.input else { return Ok(demo::chain(arguments.chunks)) };
    let text = read_text(input, INPUT_BYTES_MAX)?;
    let cut = demo::cut(&text).map_err(|reason| Failure::usage(format!("{}: {reason}", input.display())))?;
    if cut.len() < 2 {
        return Err(Failure::usage(
            "the input has blocks for one chunk only, and the story needs two: give more blocks",
        ));
    }
    Ok(cut)
}

/// Where the demo's data directory is.
struct Place {
    path: PathBuf,
    is_kept: bool,
}

impl Place {
    fn choose(arguments: &DemoArguments, settings: &Settings) -> Outcome<Place> {
        // The demo makes and damages chunks, so it never uses the directories that the environment names.
        match settings.given.data_dir.as_slice() {
            [] => {
                let path = std::env::temp_dir().join(format!("loghold-demo-{}", std::process::id()));
                if path.exists() {
                    let message = format!("{} exists, and the demo would delete it", path.display());
                    return Err(Failure::usage(message).hint("name an empty directory with --data-dir"));
                }
                Ok(Place { path, is_kept: arguments.keep })
            }
            [path] => {
                let names = Disk::open(path).and_then(|disk| disk.list(Path::new("")));
                if names.map_err(|error| Failure::io("listing the data directory", &error))?.is_empty() {
                    return Ok(Place { path: path.clone(), is_kept: true });
                }
                Err(Failure::usage(format!("the data directory {} is not empty", path.display()))
                    .hint("the demo deletes and damages chunks: give it a directory of its own, or none"))
            }
            _ => Err(Failure::usage("the demo takes one data directory")),
        }
    }

    fn remove(&self) -> Outcome<()> {
        let failed = |error: std::io::Error| Failure::io("removing the demo's directory", &error);
        let (Some(parent), Some(name)) = (self.path.parent(), self.path.file_name()) else { return Ok(()) };
        Disk::open(parent).and_then(|disk| disk.remove_tree(Path::new(name))).map_err(failed)
    }
}
