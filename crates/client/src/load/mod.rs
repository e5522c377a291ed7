//! Everything that `loghold append` decides before it sends the first record. Each module imports only those below it.
//!
//! | modules | job |
//! |---|---|
//! | this one | plans a load and tries it, and only then changes the stream: first the columns, then the labels |
//! | `dry_run`, `trial` | what the table would make of the records |
//! | `plan` | takes each input through the stages below |
//! | `prepared`, `pipe`, `findings` | reads the records to send, and tells the user about the rest |
//! | `losses`, `vanished` | the known files that are gone |
//! | `planner`, `labeller`, `overlap` | which records of a parsed file are sent, and what the stream remembers of it |
//! | `survey`, `cache` | parses a file once before it is sent |
//! | `comparison`, `columns`, `text`, `header` | its columns and those of the table |
//! | `matching`, `step`, `earlier` | which known file a hashed one is |
//! | `input`, `hashing`, `blocks`, `path_values` | reads and hashes one file |
//! | `open_files`, `files`, `table_formats` | turns the arguments into files |
//! | `labels`, `known`, `identity`, `cells` | what a stream stores about a file |
//! | `options`, `rotation`, `file_id` | what arguments, names and metadata say |

mod blocks;
mod cache;
mod cells;
mod columns;
mod comparison;
mod dry_run;
mod earlier;
mod file_id;
mod files;
mod findings;
mod hashing;
mod header;
mod identity;
mod input;
mod known;
mod labeller;
mod labels;
mod losses;
mod matching;
mod open_files;
mod options;
mod overlap;
mod path_values;
mod pipe;
mod plan;
mod planner;
mod prepared;
mod rotation;
mod step;
mod survey;
mod table_formats;
mod text;
mod trial;
mod vanished;

use cli::args::OutputFormat;
use cli::process::exit::{CommandError, CommandResult, Exit};
use host::locked;
use tokio::runtime::Handle;

use crate::client::ApiClient;
use crate::load::findings::{print_consumers, print_findings};
use crate::load::plan::{Attempts, Plan};
use crate::load::trial::Trial;

pub(crate) use cache::FileCache;
pub(crate) use files::Listing;
pub(crate) use labels::copy_progress;
pub(crate) use open_files::OpenFiles;
pub(crate) use options::LoadOptions;
pub(crate) use prepared::Load;
pub(crate) use vanished::find_vanished;

/// How often a load is planned. It starts again if another load has stored the same labels or columns meanwhile, and
/// without the files that do not fit the table.
const ATTEMPTS_MAX: usize = 10;

/// Plans a load, and prepares the stream for it. Returns `None` after it has printed a dry run. It blocks, and must not be
/// called on the runtime's thread.
pub(crate) fn prepare(
    client: &ApiClient,
    runtime: &Handle,
    options: &LoadOptions,
    cache: &mut FileCache,
    format: OutputFormat,
) -> CommandResult<Option<Load>> {
    let mut attempts = Attempts::default();
    for _ in 0..ATTEMPTS_MAX {
        let Plan { mut load, labels, keys, consumers, may_repeat_forgotten } =
            plan::plan(client, runtime, options, &mut attempts, cache)?;
        let trial = Trial::run(&load, &keys)?;
        if let Some(trial) = trial.as_ref().filter(|_| options.is_dry_run) {
            print_findings(&load.planned, options, &load.notes);
            print_consumers(&consumers, options, &load.notes);
            dry_run::print(trial, &load, format)?;
            load.print_losses();
            trial.ensure_all_fit(&load)?;
            load.ensure_none_refused()?;
            return load.ensure_nothing_left().map(|()| None);
        }
        if let Some(trial) = &trial
            && let Err(failure) = trial.ensure_all_fit(&load)
        {
            // Only a load that is run again and again goes on without a file.
            if !options.resumes {
                return Err(failure);
            }
            attempts.refused.extend(trial.refusals(&load, failure));
            continue;
        }

        let mut columns = locked(&load.columns);
        if let Some(pin) = &load.line_pin {
            columns.pin_lines(pin)?;
        }
        columns.widen(trial.as_ref().map_or_default(|trial| trial.widenings.as_slice()))?;
        if !(columns.declare()? && runtime.block_on(labels::store(client, &options.stream, &labels))?) {
            continue;
        }
        drop(columns);

        cache.has_seen_files = true;
        let has_advice = |trial: &Trial| api::batch_hint::hint(&trial.after.columns()).is_some();
        load.is_checked = options.is_strict()
            && !trial.as_ref().is_some_and(has_advice)
            && load.planned.iter().all(|(input, _)| input.file.is_some());
        print_findings(&load.planned, options, &load.notes);
        load.print_losses();
        if load.sent_files().next().is_some() {
            if may_repeat_forgotten {
                load.notes.print_line(
                    "warning: the stream may contain records from files that it no longer tracks, and these would be \
                     duplicated: its log was corrupt, or is older than its table",
                );
            }
            print_consumers(&consumers, options, &load.notes);
        }
        return Ok(Some(load));
    }
    Err(CommandError::new(Exit::Locked, "other loads of the same files keep overtaking this one"))
}
