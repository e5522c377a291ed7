//! Tells the user what a load does with each file that is not simply new.

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::escape_control;
use quantity::{counted, shell_word};
use rtrans::Sources;

use crate::load::files::{list_names, note_names};
use crate::load::input::Input;
use crate::load::options::LoadOptions;
use crate::load::step::{Alignment, Doubt, History, Original, Step};

/// How many refusals are explained, unless `--verbose` is set.
const REFUSALS_MAX: usize = 20;

/// The files that each note names.
#[derive(Debug, Default)]
struct Findings {
    equal: Vec<String>,
    duplicates: Vec<String>,
    repeated: Vec<String>,
    replaced: Vec<String>,
    complete: Vec<String>,
    moved: Vec<String>,
    partial: Vec<String>,
    cut_lines: Vec<String>,
    open_lines: Vec<String>,
    open_events: Vec<String>,
    unfinished: Vec<String>,
}

pub(super) fn print_findings(planned: &[(Input, Step)], options: &LoadOptions, notes: &Notes) {
    let mut found = Findings::default();
    for (input, step) in planned {
        let name = input.name();
        match step {
            Step::Send { numbers, .. } if numbers.end == 0 => {}
            Step::Send { history: History::Equal, .. } => found.equal.push(name),
            Step::Send { history: History::Known | History::Moved(_), .. } if !options.skips_known() => {
                found.repeated.push(name);
            }
            Step::Send { history: History::Replaced, .. } if options.resumes => found.replaced.push(name),
            Step::Send { history: History::Moved(old), numbers, .. } if numbers.is_empty() => {
                found.moved.push(format!("{name} (was {old})"));
            }
            _ if input.parsed.as_ref().is_some_and(|parsed| parsed.sent_lines > 0) => {}
            Step::Send { history: History::CutLine, numbers, .. } => {
                found.cut_lines.push(format!("{name} (record {})", numbers.start + 1));
            }
            Step::Send { numbers, .. } if numbers.is_empty() => found.complete.push(name),
            Step::Send { numbers, .. } if numbers.start > 0 => {
                found.partial.push(format!(
                    "{name} ({} of {})",
                    numbers.start,
                    counted(numbers.end, "record")
                ));
            }
            Step::Duplicate => found.duplicates.push(name),
            Step::Wait => found.unfinished.push(name),
            _ => {}
        }

        if input.has_open_record && input.is_multiline && !input.is_paused {
            found.open_events.push(input.name());
        } else if input.has_open_record {
            found.open_lines.push(input.name());
        }
    }

    if options.follows && !notes.is_verbose() {
        // All else is the routine of a log directory.
        found = Findings { equal: found.equal, cut_lines: found.cut_lines, ..Findings::default() };
    }
    found.print(notes, options);
}

/// Says who else gets the records of a load.
pub(super) fn print_consumers(consumers: &[String], options: &LoadOptions, notes: &Notes) {
    let name_of = |name: &String| name.strip_prefix("kafka.").unwrap_or(name).to_owned();
    let names: Vec<String> = consumers.iter().filter(|name| !name.is_empty()).map(name_of).collect();
    let names = if names.is_empty() { String::new() } else { format!(" ({})", list_names(notes, &names)) };
    if !(consumers.is_empty() || options.is_table_only || options.follows) {
        notes.note(&format!(
            "{}{names} will get these records as new ones; --table-only loads history without delivering it",
            counted(consumers.len(), "consumer")
        ));
    }
}

impl Findings {
    fn print(&self, notes: &Notes, options: &LoadOptions) {
        let note = |names: &[String], what: &str| note_names(notes, names, "file", what);
        note(&self.equal, "identical to an earlier file, and also appended");
        note(&self.duplicates, "skipped as a link to another one, or as its compressed copy");
        note(&self.repeated, "appended before, and now appended again");
        note(&self.replaced, "new at the path of a known one, and appended in full");
        let again = if options.resumes { "" } else { " (--again sends all)" };
        note(&self.complete, &format!("skipped as already appended{again}"));
        note(&self.moved, "skipped as renamed or compressed");
        note(&self.partial, "resumed after the records that the stream already has");
        note(
            &self.open_lines,
            "ending within a record, which waits for its line break, for --complete, or until the file is an hour old",
        );
        note(&self.open_events, "just written, so the last event waits for the next run");
        note(&self.unfinished, "not complete yet, and left for the next run");
        if !self.cut_lines.is_empty() {
            let names = list_names(notes, &self.cut_lines);
            notes.print_line(&format!(
                "warning: an earlier load ended in the middle of a line, so the table has its part besides the whole \
                 line: {}",
                escape_control(&names)
            ));
        }
    }
}

/// Returns why a file is not sent, and how to go on.
pub(super) fn refusal(input: &Input, step: &Step, options: &LoadOptions) -> Option<CommandError> {
    match step {
        Step::Invalid(failure) => Some(failure.clone()),
        Step::Doubtful(doubt, original) => {
            let message = format!("{}: {}", input.name(), reason(doubt, original.as_ref()));
            Some(CommandError::new(Exit::Incomplete, message).hint(way_on(
                doubt,
                original.as_ref(),
                input,
                options,
            )))
        }
        _ => None,
    }
}

fn reason(doubt: &Doubt, original: Option<&Original>) -> String {
    let other = original.and_then(|original| original.path.as_deref()).unwrap_or("a known file");
    match doubt {
        Doubt::Copy(path) => format!("it may be a copy of {path}, which has the same records"),
        Doubt::SameStart => {
            format!("it begins with all records of {other}, and may be that file or a new one")
        }
        Doubt::EarlierVersion => {
            "it begins like an earlier file at its path, which was replaced since".to_owned()
        }
        Doubt::OtherPartition => {
            "its content was appended before with other key=value directories".to_owned()
        }
        Doubt::SharedRecords => {
            format!(
                "it may repeat rows that were appended from {other}, as an edited file or a second export would"
            )
        }
        Doubt::SharedGrowth => format!("it has grown by rows that were appended from {other}"),
        Doubt::ReadDifferently => "it was appended before with another format or other options".to_owned(),
        Doubt::CutRecord(_) => format!(
            "its record {} was appended without a line break, and has grown since",
            original.map_or(0, |original| original.records)
        ),
        Doubt::MayHaveLostRecords => "the stream may have lost some of its records".to_owned(),
        Doubt::ProgressLost => {
            "the table may have its records, because a recovery has lost which files were loaded".to_owned()
        }
        Doubt::MayBeForgotten => format!(
            "it may have been loaded, because it is older than the last {} that the stream remembers",
            counted(Sources::REMEMBERED, "file")
        ),
    }
}

/// A hint spells a command out only if that neither loses nor doubles a record.
fn way_on(doubt: &Doubt, original: Option<&Original>, input: &Input, options: &LoadOptions) -> String {
    const AGAIN: &str = "if all its records are new, load it alone with --again";
    let as_known =
        format!("run `{}` with the same other options", options.command_with("--as-known", &input.path));
    let skipped = original
        .map_or("it".to_owned(), |original| format!("its first {}", counted(original.records, "record")));
    let dashes = if options.stream.starts_with('-') { "-- " } else { "" };
    let stream = format!("{dashes}{}", shell_word(&options.stream));
    match (doubt, original.map(|original| original.alignment)) {
        (Doubt::CutRecord(id), _) => {
            let erase = id.map_or_default(|id| {
                format!(" with `loghold stream erase --yes --where '_record = {id}' {stream}`")
            });
            format!(
                "erase the incomplete row{erase}, and then {as_known}, which sends that record whole, and the rest; {AGAIN}"
            )
        }
        (Doubt::ProgressLost, _) => format!(
            "{as_known} to skip {skipped}, but only if the table has all that it skips; after `loghold stream set \
             {stream} load-progress=default`, a load sends all others"
        ),
        (Doubt::MayHaveLostRecords, _) => format!(
            "to do without the lost ones, {as_known}; to get them back, erase the file's other rows, and load it alone \
             with --again"
        ),
        (Doubt::SharedGrowth, _) => format!(
            "put the new records into a file of their own, and move this one out of the load; only if all after {skipped} \
             are new, load it alone with --as-known"
        ),
        (Doubt::MayBeForgotten, _) => {
            "move the files that are loaded to another directory, and load the others with --again".to_owned()
        }
        (Doubt::ReadDifferently, _) => format!(
            "give the options of the first load, or add --as-known if they split it into the same records; {AGAIN}"
        ),
        (_, None | Some(Alignment::Same)) => format!("to skip {skipped}, {as_known}; {AGAIN}"),
        (_, Some(Alignment::EndsInPlace)) => format!(
            "it does not begin with exactly the known records; --as-known skips {skipped} all the same, so add it only if \
             they differ in nothing but columns or spelling; {AGAIN}"
        ),
        (_, Some(Alignment::Unknown | Alignment::Shifted)) => format!(
            "the known records are not its first ones, so put the new ones into a file of their own, and move this one \
             out of the load; {AGAIN}"
        ),
    }
}

/// Prints each refusal, and fails if there is one. Invalid input decides the exit code.
pub(super) fn ensure_none_refused(
    planned: &[(Input, Step)],
    options: &LoadOptions,
    notes: &Notes,
) -> CommandResult<()> {
    let mut names = Vec::new();
    let mut exit = Exit::Incomplete;
    for (input, step) in planned {
        if let Some(failure) = refusal(input, step, options) {
            if names.len() < REFUSALS_MAX || notes.is_verbose() {
                notes.print_error(&failure);
            }
            names.push(input.name());
            if failure.exit != Exit::Incomplete {
                exit = failure.exit;
            }
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    Err(CommandError::new(
        exit,
        format!("{} refused: {}", counted(names.len(), "file"), list_names(notes, &names)),
    ))
}
