//! Makes the plan of a load. It reads the files and the stream, and changes neither.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use api::reports::sources::{LabelRequest, SourcesReport};
use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use host::Clock;
use intake::Format;
use quantity::counted;
use rtrans::Sources;
use tokio::runtime::Handle;

use crate::client::ApiClient;
use crate::load::cache::FileCache;
use crate::load::columns::Columns;
use crate::load::comparison::{Comparer, Extent};
use crate::load::files::{ListedFile, Listing, is_named_parquet};
use crate::load::input::Input;
use crate::load::known::KnownFiles;
use crate::load::matching::{Fingerprint, Match, Matching};
use crate::load::options::{LoadOptions, ParseOption};
use crate::load::path_values::PartitionTypes;
use crate::load::progress::{History, Planner, Step};
use crate::load::survey::{LastFile, Surveyor};
use crate::load::text::TextSurvey;
use crate::load::{Load, pipe};
use crate::parquet::ParquetLoad;

pub(super) struct Plan {
    pub(super) load: Load,
    pub(super) labels: Vec<LabelRequest>,
    /// The top-level keys of its JSON, if a trial needs them.
    pub(super) keys: BTreeSet<Vec<u8>>,
    /// Whether the stream has forgotten files.
    pub(super) is_incomplete: bool,
}

/// `spools` has the pipes that an earlier attempt has saved.
pub(super) fn plan(
    client: &ApiClient,
    runtime: &Handle,
    options: &LoadOptions,
    spools: &mut BTreeMap<PathBuf, Arc<File>>,
    cache: &mut FileCache,
) -> CommandResult<Plan> {
    let notes = &client.notes;
    let mut planned = inspect(options, notes, spools)?;
    // The list comes first, so that no label describes a later version of a file than the one that is hashed.
    let report = runtime.block_on(fetch_known(client, options, &planned))?;
    let is_tracked = report.is_some();
    let known = report.map(KnownFiles::from).unwrap_or_default();
    let files = hash(&mut planned, &known, cache, options, notes)?;
    let matching = Matching::new(&known, &files, options.resumes());
    let mut steps = Planner::new(options, &known, &matching);

    let has_parquet =
        planned.iter().any(|(input, _)| input.file.as_ref().is_some_and(|file| file.is_parquet));
    if options.like.is_some() && !has_parquet {
        return Err(CommandError::usage("--like needs a Parquet file"));
    }
    let mut columns = Columns::new(client, runtime, options, has_parquet);
    let mut parquet = runtime.block_on(ParquetLoad::new(client, options.like.as_deref()))?;
    let is_named_data =
        |input: &Input| matches!(input.format, Format::Json | Format::Csv) || is_named_parquet(&input.path);
    let mut surveyor = Surveyor {
        options,
        notes,
        columns: &mut columns,
        parquet: &mut parquet,
        has_named_data: planned.iter().any(|(input, _)| input.is_from_directory && is_named_data(input)),
        keys: BTreeSet::new(),
        cache,
        comparer: Comparer::default(),
        text: TextSurvey::default(),
        last: LastFile::default(),
    };

    for (index, ((input, step), file)) in planned.iter_mut().zip(&files).enumerate() {
        let Some(file) = file else { continue };
        let found = matching.of(index);
        if let Some(delayed) = surveyor.cache.delayed_step(input, Some(&found)) {
            *step = delayed;
            continue;
        }
        let began = Clock::system().monotonic();
        *step = plan_file(input, file, found.clone(), &mut steps, &mut surveyor)?;
        input.read_time += Clock::system().monotonic().saturating_sub(began);
        surveyor.cache.back_off(input, Some(&found), step);
        if !is_tracked && step.sends() {
            *step = Step::Untracked;
        }
    }

    let Surveyor { keys, mut comparer, text, .. } = surveyor;
    cache.keep(planned.iter().map(|(input, _)| input));
    // The first load of `--follow` may have no lines yet, and the next ones need the pin.
    if matches!(options.parse, Some(ParseOption::Pin(_))) && known.oldest_first().len() == 0 {
        comparer.look_up_text(&mut columns)?;
    }
    comparer.print_notes(notes);
    let line_pin = text.finish(comparer.text_column.map(|found| cache.text_column(found)), options, notes);
    let losses = if options.resumes() { find_losses(&planned, &files, &mut steps) } else { Vec::new() };

    parquet.finish_validation(notes);
    columns.plan_added(Some(&parquet))?;
    let labels = if known.has_labels { steps.finish() } else { Vec::new() };
    let columns = Mutex::new(columns);
    let load = Load { options: options.clone(), notes: notes.clone(), planned, columns, line_pin, losses };
    Ok(Plan { load, labels, keys, is_incomplete: known.is_incomplete })
}

fn plan_file(
    input: &mut Input,
    file: &Fingerprint,
    found: Match,
    steps: &mut Planner<'_>,
    surveyor: &mut Surveyor<'_>,
) -> CommandResult<Step> {
    let labels_before = steps.label_count();
    let planned = steps.step(input, file, found, surveyor).and_then(|step| {
        let is_part = matches!(&step, Step::Send { numbers, .. } if numbers.start > 0);
        if step.sends() {
            surveyor.add_columns(input, if is_part { Extent::Part } else { Extent::WholeFile })?;
        }
        Ok(step)
    });
    planned.or_else(|failure| {
        steps.take_back_labels(labels_before);
        step_after(failure, input, surveyor.options)
    })
}

/// Returns the paths of the files whose last records can no longer be loaded.
fn find_losses(
    planned: &[(Input, Step)],
    files: &[Option<Fingerprint>],
    steps: &mut Planner<'_>,
) -> Vec<String> {
    let mut replaced = BTreeSet::new();
    for ((_, step), file) in planned.iter().zip(files) {
        match (step, file) {
            // It may be the missing file, under another name.
            (Step::Wait, _) => return Vec::new(),
            (Step::Send { history: History::Replaced, .. }, Some(file)) => {
                replaced.insert(file.path.as_str());
            }
            _ => {}
        }
    }
    steps.find_losses(&replaced)
}

fn inspect(
    options: &LoadOptions,
    notes: &Notes,
    spools: &mut BTreeMap<PathBuf, Arc<File>>,
) -> CommandResult<Vec<(Input, Step)>> {
    let listing = Listing::of(options)?;
    if !options.follows {
        listing.print_notes(notes);
    }
    listing.ensure_none_empty(options)?;

    let partitions = PartitionTypes::of(listing.files.iter().map(|file| file.path.as_path()));
    let mut planned = Vec::new();
    for ListedFile { path, is_from_directory, failure } in listing.files {
        let mut input = Input::new(path, is_from_directory, options);
        input.path_values = partitions.values_of(&input.path, options.filename.as_deref());
        let mut step = Step::Untracked;
        if let Some(failure) = failure.or_else(|| input.inspect(spools.get(&input.path).cloned()).err()) {
            step = step_after(failure, &input, options)?;
        } else if input.file.is_none() && options.resumes() {
            return Err(CommandError::usage(format!("--resume needs files, and {} is a pipe", input.name())).hint(
                "a pipe cannot be identified before it is read: save the data to a file, which may be compressed",
            ));
        } else if input.file.is_none() && options.needs_trial() {
            let spool = Arc::new(pipe::spool(&input)?);
            spools.insert(input.path.clone(), Arc::clone(&spool));
            input.inspect(Some(spool))?;
        }
        planned.push((input, step));
    }
    Ok(planned)
}

/// Returns the files that the stream remembers, or `None` if this load cannot store its progress. That is an error if it
/// resumes.
async fn fetch_known(
    client: &ApiClient,
    options: &LoadOptions,
    inputs: &[(Input, Step)],
) -> CommandResult<Option<SourcesReport>> {
    if inputs.len() > Sources::REMEMBERED {
        let reason = format!("a stream tracks at most {}", counted(Sources::REMEMBERED, "file"));
        if options.resumes() {
            return Err(CommandError::usage(format!("{reason}, and this load has {}", inputs.len())).hint(
                "move the files that are loaded to another directory, or load them in several commands",
            ));
        }
        client.notes.note(&format!("{reason}, so this load cannot be resumed"));
        return Ok(None);
    }
    // A load that resumes also looks for files that are gone.
    if !options.resumes() && inputs.iter().all(|(input, _)| input.file.is_none() || input.is_spooled()) {
        return Ok(None);
    }
    let report = client.get_if_supported::<SourcesReport>(&[&options.stream, "sources"]).await?;
    if options.resumes() && report.is_none() {
        let message = format!("the server at {} does not track load progress", client.server);
        return Err(CommandError::new(Exit::Error, message).hint("--resume needs a server of this version"));
    }
    if options.resumes() && report.as_ref().is_some_and(|report| !report.has_labels) {
        client.notes.print_line(
            "warning: the server does not store the paths of files, so an edited file counts as new",
        );
    }
    Ok(report)
}

fn hash(
    planned: &mut [(Input, Step)],
    known: &KnownFiles,
    cache: &mut FileCache,
    options: &LoadOptions,
    notes: &Notes,
) -> CommandResult<Vec<Option<Fingerprint>>> {
    let mut meter = ProgressMeter::new(notes, "hashed");
    let bytes_total = planned.iter().filter_map(|(input, _)| input.bytes()).sum();
    let mut bytes_done = 0;
    let mut files = Vec::new();
    for (input, step) in planned {
        if let Some(delayed) = cache.delayed_step(input, None) {
            *step = delayed;
            files.push(None);
            continue;
        }

        let began = Clock::system().monotonic();
        // Any other file is hashed again, because it may begin with what the stream has learned since.
        let earlier =
            cache.read_state(input).filter(|state| state.is_known(known) || cache.is_delayed(input));
        let file = input.fingerprint(known, options, earlier);
        input.read_time = Clock::system().monotonic().saturating_sub(began);
        files.push(match file {
            Ok(file) => file,
            Err(failure) => {
                *step = step_after(failure, input, options)?;
                cache.back_off(input, None, step);
                None
            }
        });
        bytes_done += input.bytes().unwrap_or(0);
        meter.show(bytes_done, Some(bytes_total), String::new);
    }
    Ok(files)
}

/// Decides about a file that cannot be read. Only a load that resumes goes on without it, because only its next run can
/// send the file alone.
fn step_after(failure: CommandError, input: &Input, options: &LoadOptions) -> CommandResult<Step> {
    let is_being_written = input.may_grow && failure.cause == Cause::UnfinishedFile;
    let has_changed = ((input.is_from_directory || options.follows) && failure.exit == Exit::NotFound)
        || input.has_changed();
    let is_about_file = !matches!(failure.cause, Cause::Request | Cause::MissingScope | Cause::InvalidToken);
    match options.resumes() {
        true if is_being_written || has_changed => Ok(Step::Wait),
        true if is_about_file => Ok(Step::Invalid(failure)),
        _ => Err(failure),
    }
}
