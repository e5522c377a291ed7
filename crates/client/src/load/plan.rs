//! Makes the plan of a load. It reads the files and the stream, and changes neither.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use api::reports::sources::{LabelRequest, SourcesReport};
use cli::args::stream::InputFormat;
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
use crate::load::earlier::EarlierFiles;
use crate::load::files::{ListedFile, Listing, is_named_parquet};
use crate::load::hashing::Fingerprint;
use crate::load::identity::Split;
use crate::load::input::Input;
use crate::load::known::{EntryId, KnownFiles};
use crate::load::losses::{Losses, find_losses};
use crate::load::matching::{Match, Matching};
use crate::load::open_files::RemovedFile;
use crate::load::options::{LoadOptions, Mode, ParseOption};
use crate::load::path_values::PartitionTypes;
use crate::load::pipe;
use crate::load::planner::Planner;
use crate::load::prepared::Load;
use crate::load::step::Step;
use crate::load::survey::{LastFile, Surveyor};
use crate::load::text::TextSurvey;
use crate::parquet::ParquetLoad;

pub(super) struct Plan {
    pub(super) load: Load,
    pub(super) labels: Vec<LabelRequest>,
    /// The top-level keys of its JSON, in quotes.
    pub(super) keys: BTreeSet<Vec<u8>>,
    pub(super) consumers: Vec<String>,
    /// Whether the stream has forgotten files, and nothing tells which.
    pub(super) may_repeat_forgotten: bool,
}

/// What the earlier attempts to plan a load have left.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The pipes that they have saved.
    spools: BTreeMap<PathBuf, Arc<File>>,
    /// The files that do not fit the table.
    pub(super) refused: BTreeMap<PathBuf, CommandError>,
}

pub(super) fn plan(
    client: &ApiClient,
    runtime: &Handle,
    options: &LoadOptions,
    attempts: &mut Attempts,
    cache: &mut FileCache,
) -> CommandResult<Plan> {
    let notes = &client.notes;
    let mut planned = inspect(options, notes, &mut attempts.spools, &cache.removed)?;
    // The list comes first, so that no label describes a later version of a file than the one that is hashed.
    let known = KnownFiles::from(runtime.block_on(fetch_known(client, options, &planned))?);
    let mut files = hash(&mut planned, &known, cache, options, notes)?;
    skip_needless_removed_files(&mut planned, &mut files, &known, options);
    let matching = Matching::new(&known, &files, options);
    let mut steps = Planner::new(options, &known, &matching);

    let inputs: Vec<&Input> = planned.iter().map(|(input, _)| input).collect();
    let has_parquet = inputs.iter().any(|input| input.file.as_ref().is_some_and(|file| file.is_parquet));
    if options.like.is_some() && !has_parquet {
        return Err(CommandError::usage("--like needs a Parquet file"));
    }
    let mut columns = Columns::new(client, runtime, options, &inputs);
    if options.is_strict()
        && known.oldest_first().len() > 0
        && (0..files.len()).any(|index| matching.of(index) == Match::New)
    {
        columns.prefetch();
    }
    let mut parquet = runtime.block_on(ParquetLoad::new(client, options.like.as_deref()))?;
    let is_named_data =
        |input: &Input| matches!(input.format, Format::Json | Format::Csv) || is_named_parquet(&input.path);
    let mut surveyor = Surveyor {
        options,
        notes,
        columns: &mut columns,
        parquet: &mut parquet,
        has_named_data: inputs.iter().any(|input| input.is_from_directory && is_named_data(input)),
        keys: BTreeSet::new(),
        cache,
        earlier: if options.skips_known() { EarlierFiles::of(&known) } else { EarlierFiles::default() },
        has_known_files: options.skips_known() && known.oldest_first().len() > 0,
        comparer: Comparer::default(),
        text: TextSurvey::default(),
        last: LastFile::default(),
    };
    plan_files(&mut planned, &files, &matching, attempts, &mut steps, &mut surveyor)?;

    let Surveyor { keys, mut comparer, text, .. } = surveyor;
    cache.keep(planned.iter().map(|(input, _)| input));
    // The first load of `--follow` may have no lines yet, and the next ones need the pin.
    if matches!(options.parse, Some(ParseOption::Pin(_))) && known.oldest_first().len() == 0 {
        comparer.look_up_text(&mut columns)?;
    }
    comparer.print_notes(notes);
    let line_pin = text.finish(comparer.text_column.map(|found| cache.text_column(found)), options, notes);
    parquet.finish_validation(notes);
    columns.plan_added(Some(&parquet))?;

    let losses = if options.resumes {
        find_losses(&planned, &files, &known, &matching, options)
    } else {
        Losses::default()
    };
    for id in losses.to_close {
        steps.labels.close(known.get(id));
    }
    let path_of = |id: &EntryId| known.get(*id).path().unwrap_or_default().to_owned();
    let vanished = losses.followed.iter().filter(|_| !cache.has_seen_files);
    let load = Load {
        options: options.clone(),
        notes: notes.clone(),
        planned,
        columns: Mutex::new(columns),
        line_pin,
        losses: losses.unsent.iter().map(path_of).collect(),
        vanished: vanished.map(|id| (path_of(id), known.get(*id).progress.records)).collect(),
        is_checked: false,
    };
    Ok(Plan {
        load,
        labels: steps.labels.finish(&matching),
        keys,
        consumers: known.consumers.clone(),
        may_repeat_forgotten: options.skips_known()
            && known.is_incomplete
            && known.forgotten_before().is_none(),
    })
}

/// Gives each hashed file its step.
fn plan_files(
    planned: &mut [(Input, Step)],
    files: &[Option<Fingerprint>],
    matching: &Matching<'_>,
    attempts: &Attempts,
    steps: &mut Planner<'_>,
    surveyor: &mut Surveyor<'_>,
) -> CommandResult<()> {
    let options = surveyor.options;
    // The stream would forget the first of these before their records are sent.
    let is_new = |index: &usize| matching.of(*index) == Match::New;
    let mut excess = (0..files.len()).filter(is_new).count().saturating_sub(Sources::REMEMBERED);
    for (index, ((input, step), file)) in planned.iter_mut().zip(files).enumerate() {
        let Some(file) = file else { continue };
        let found = matching.of(index);
        if let Some(failure) = attempts.refused.get(&input.path) {
            *step = Step::Invalid(failure.clone());
            continue;
        }
        if let Some(delayed) = surveyor.cache.delayed_step(input, Some(&found)) {
            *step = delayed;
            continue;
        }

        let began = Clock::system().monotonic();
        let labels_before = steps.labels.count();
        *step = if input.is_transient(options) {
            plan_transient(input, surveyor)?
        } else {
            plan_file(input, file, found.clone(), steps, surveyor)?
        };
        input.read_time += Clock::system().monotonic().saturating_sub(began);
        surveyor.cache.back_off(input, Some(&found), step);

        if let Some(labelled) = steps.labelled.take().filter(|_| step.sends() && options.skips_known()) {
            surveyor.earlier.add(labelled);
        }
        if excess > 0 && found == Match::New && step.sends() {
            steps.labels.take_back(labels_before);
            *step = Step::Untracked;
            excess -= 1;
        }
    }
    Ok(())
}

/// A saved pipe is checked like a file, but the stream does not remember it.
fn plan_transient(input: &mut Input, surveyor: &mut Surveyor<'_>) -> CommandResult<Step> {
    if surveyor.survey(input, None)?.records == 0 {
        return Ok(Step::Nothing);
    }
    surveyor.add_columns(input, Extent::WholeFile)?;
    Ok(Step::Untracked)
}

fn plan_file(
    input: &mut Input,
    file: &Fingerprint,
    found: Match,
    steps: &mut Planner<'_>,
    surveyor: &mut Surveyor<'_>,
) -> CommandResult<Step> {
    let labels_before = steps.labels.count();
    let planned = step_with_mixed_lines(input, file, found, steps, surveyor).and_then(|step| {
        let is_part = matches!(&step, Step::Send { numbers, .. } if numbers.start > 0);
        if step.sends() {
            surveyor.add_columns(input, if is_part { Extent::Part } else { Extent::WholeFile })?;
        }
        Ok(step)
    });
    planned.or_else(|failure| {
        steps.labels.take_back(labels_before);
        step_after(failure, input, surveyor.options)
    })
}

/// A stack trace in a JSON log must not stop `--follow`, so such a file is read as with `--format lines`.
fn step_with_mixed_lines(
    input: &mut Input,
    file: &Fingerprint,
    found: Match,
    steps: &mut Planner<'_>,
    surveyor: &mut Surveyor<'_>,
) -> CommandResult<Step> {
    let options = surveyor.options;
    let is_log = input.format == Format::JsonOrLines || matches!(found, Match::Known(_));
    let may_mix = is_log && options.follows && options.format == InputFormat::Auto && options.each.is_none();
    let failure = match steps.step(input, file, found.clone(), surveyor) {
        Err(failure) if may_mix && failure.cause == Cause::InvalidJson => failure,
        planned => return planned,
    };

    input.format = Format::Lines;
    input.has_mixed_lines = true;
    match steps.step(input, file, found, surveyor)? {
        step @ Step::Send { .. } => Ok(step),
        _ => Err(failure),
    }
}

/// Leaves out the removed files whose records are in the stream, or in a listed file such as their compressed copy.
fn skip_needless_removed_files(
    planned: &mut [(Input, Step)],
    files: &mut [Option<Fingerprint>],
    known: &KnownFiles,
    options: &LoadOptions,
) {
    let splits = Split::all(options.each.as_ref());
    let is_sent = |file: &Fingerprint| {
        let mut entries = known.with_inode(file.inode).iter().map(|id| known.get(*id));
        entries.any(|entry| entry.version.content == file.content && !entry.is_unfinished(&splits))
    };
    let contents_of = |file: &Fingerprint| {
        file.prefixes.iter().map(|prefix| prefix.content).chain([file.content]).collect::<Vec<_>>()
    };
    let listed = planned.iter().zip(&*files).filter(|((input, _), _)| !input.is_removed);
    let contents: BTreeSet<_> = listed.filter_map(|(_, file)| file.as_ref()).flat_map(contents_of).collect();

    for ((input, step), file) in planned.iter_mut().zip(files) {
        // The longest one says which file it is.
        let is_copied = |file: &Fingerprint| {
            let known = file.prefixes.iter().map(|prefix| prefix.content).max_by_key(|content| content.bytes);
            known.iter().chain([&file.content]).any(|content| contents.contains(content))
        };
        if input.is_removed && file.take_if(|file| is_sent(file) || is_copied(file)).is_some() {
            *step = Step::Duplicate;
        }
    }
}

fn inspect(
    options: &LoadOptions,
    notes: &Notes,
    spools: &mut BTreeMap<PathBuf, Arc<File>>,
    removed: &[RemovedFile],
) -> CommandResult<Vec<(Input, Step)>> {
    let listing = Listing::of(options)?;
    if !options.follows {
        listing.print_notes(notes);
    }
    listing.ensure_none_empty(options)?;

    let paths = removed.iter().map(|file| &file.path).chain(listing.files.iter().map(|file| &file.path));
    let partitions = PartitionTypes::of(paths.map(PathBuf::as_path));
    let mut planned = Vec::new();
    for RemovedFile { path, file, .. } in removed {
        let mut input = Input::new(path.clone(), true, options);
        input.path_values = partitions.values_of(path, options.filename.as_deref());
        input.is_removed = true;
        let is_listed = |input: &Input| {
            listing.files.iter().any(|listed| listed.identity.map(|(id, _)| id) == input.file_id())
        };
        if input.inspect(Some(Arc::clone(file))).is_ok() && !is_listed(&input) {
            planned.push((input, Step::Untracked));
        }
    }

    for ListedFile { path, is_from_directory, failure, .. } in listing.files {
        let mut input = Input::new(path, is_from_directory, options);
        input.path_values = partitions.values_of(&input.path, options.filename.as_deref());
        let mut step = Step::Untracked;
        if let Some(failure) = failure.or_else(|| input.inspect(spools.get(&input.path).cloned()).err()) {
            step = step_after(failure, &input, options)?;
        } else if input.file.is_none() && (options.resumes || options.mode == Mode::AsKnown) {
            return Err(CommandError::usage(format!("--resume and --as-known need files, and {} is a pipe", input.name())).hint(
                "a pipe cannot be identified before it is read: save the data to a file, which may be compressed",
            ));
        } else if input.file.is_none() && options.spools_pipes() {
            let spool = Arc::new(pipe::spool(&input)?);
            spools.insert(input.path.clone(), Arc::clone(&spool));
            input.inspect(Some(spool))?;
        }
        planned.push((input, step));
    }
    Ok(planned)
}

/// Returns the files that the stream remembers, unless the load has only pipes.
async fn fetch_known(
    client: &ApiClient,
    options: &LoadOptions,
    inputs: &[(Input, Step)],
) -> CommandResult<SourcesReport> {
    if inputs.len() > Sources::REMEMBERED {
        let reason = format!("a stream remembers at most {}", counted(Sources::REMEMBERED, "file"));
        if options.resumes {
            return Err(CommandError::usage(format!("{reason}, and this load has {}", inputs.len()))
                .hint("move the files that are loaded to another directory"));
        }
        client
            .notes
            .note(&format!("{reason}, so a later load refuses the first ones of this one: move them away"));
    }
    // A load that resumes also looks for files that are gone.
    if !options.resumes && inputs.iter().all(|(input, _)| input.is_transient(options)) {
        return Ok(SourcesReport::default());
    }
    client.get(&[&options.stream, "sources"]).await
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
    match options.resumes {
        true if is_being_written || has_changed => Ok(Step::Wait),
        true if is_about_file => Ok(Step::Invalid(failure)),
        _ => Err(failure),
    }
}
