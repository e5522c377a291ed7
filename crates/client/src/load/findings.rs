//! Tells the user what a load does with each file that is not simply new.

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::escape_control;
use quantity::{counted, shell_word};

use crate::load::files::{list_names, note_names};
use crate::load::input::Input;
use crate::load::matching::Doubt;
use crate::load::options::LoadOptions;
use crate::load::progress::{History, KnownAs, Step};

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
            Step::Send { history: History::Known | History::Moved(_), .. } if !options.resumes() => {
                found.repeated.push(name);
            }
            Step::Send { history: History::Replaced, .. } if options.resumes() => found.replaced.push(name),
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
    found.print(notes);
}

impl Findings {
    fn print(&self, notes: &Notes) {
        let note = |names: &[String], what: &str| note_names(notes, names, "file", what);
        note(&self.equal, "identical to an earlier file, and also appended");
        note(&self.duplicates, "skipped as a link to another one, or as its compressed copy");
        note(&self.repeated, "appended before, and now appended again (--resume sends only what is missing)");
        note(&self.replaced, "new at the path of a known one, and appended in full");
        note(&self.complete, "skipped as already appended");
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
    let (doubt, known) = match step {
        Step::Invalid(failure) => return Some(failure.clone()),
        Step::Doubtful { doubt, known } => (doubt, known),
        _ => return None,
    };

    let other = known.as_ref().and_then(|known| known.path.as_deref()).unwrap_or("a known file");
    let reason = match doubt {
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
        Doubt::Edited => format!(
            "it has only some of the records that were appended from {other}, as an edited file would"
        ),
        Doubt::ReadDifferently => "it was appended before with another format or other options".to_owned(),
        Doubt::MayHaveLostRecords => "the stream may have lost some of its records".to_owned(),
        Doubt::ProgressLost => {
            "the table may have its records, because a recovery has lost which files were loaded".to_owned()
        }
    };

    let skipped = match known {
        Some(KnownAs { records, .. }) => {
            format!("its first {} if the stream has those", counted(*records, "record"))
        }
        None => "it".to_owned(),
    };
    let dashes = if options.stream.starts_with('-') { "-- " } else { "" };
    let arguments = options.arguments_for(&input.path);
    let hint = if *doubt == Doubt::ProgressLost {
        format!(
            "with the same other options, run `loghold append --resume --as-known {arguments}` to skip {skipped}, but only \
             if the table has all that it skips; after `loghold stream set {dashes}{} load-progress=default`, --resume sends all others",
            shell_word(&options.stream)
        )
    } else {
        format!(
            "with the same other options, run `loghold append {arguments}` to send all of it, or \
             `loghold append --resume --as-known {arguments}` to skip {skipped}"
        )
    };
    Some(CommandError::new(Exit::Incomplete, format!("{}: {reason}", input.name())).hint(hint))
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
            notes.print_error(&failure);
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
