//! Finds the known files that are gone, although the stream lacks their last records.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::load::files::has_rotated_sibling;
use crate::load::identity::{Directory, FileState, Split};
use crate::load::input::Input;
use crate::load::known::{EntryId, KnownFiles};
use crate::load::matching::{Fingerprint, Matching};
use crate::load::options::LoadOptions;
use crate::load::progress::{History, Loss, Step};
use crate::load::rotation::may_be_rotated;

/// What a command has in the place of known files.
#[derive(Debug, Default)]
struct Successors<'a> {
    /// The paths of new files with records, and of those without.
    replaced: BTreeSet<&'a str>,
    emptied: BTreeSet<&'a str>,
    /// The names of the files that cannot be read yet.
    waiting: Vec<String>,
}

pub(super) fn find_losses(
    planned: &[(Input, Step)],
    files: &[Option<Fingerprint>],
    known: &KnownFiles,
    matching: &Matching<'_>,
    options: &LoadOptions,
) -> Vec<Loss> {
    let successors = Successors::of(planned, files);
    let splits = Split::all(options.each.as_ref());
    let has_records = |id: &EntryId| known.get(*id).progress.records > 0;
    let mut losses = Vec::new();
    for (id, entry) in known.oldest_first() {
        let Some((path, state)) = entry.path().zip(entry.state.as_ref()) else { continue };
        // An entry without records has no reliable place in the order.
        let is_last = !has_records(&id) || known.at_path(path).iter().copied().rfind(has_records) == Some(id);
        let is_reported = state.directory == Some(Directory::REPORTED);
        if !entry.is_unfinished(&splits) || !is_last || is_reported || matching.is_claimed(id) {
            continue;
        }
        if successors.waiting.iter().any(|name| may_be_rotated(path, name)) {
            continue;
        }

        let is_replaced = successors.replaced.contains(path);
        if is_replaced || is_gone(path, state, &successors, options) {
            // A new label would put the entry after the file that has replaced it, if that gets records.
            losses.push(Loss { id, needs_label: !(is_replaced && has_records(&id)) });
        }
    }
    losses
}

impl<'a> Successors<'a> {
    fn of(planned: &[(Input, Step)], files: &'a [Option<Fingerprint>]) -> Successors<'a> {
        let mut successors = Successors::default();
        for ((input, step), file) in planned.iter().zip(files) {
            match (step, file) {
                (Step::Wait, _) => successors.waiting.push(input.name()),
                (Step::Send { history: History::Replaced, .. }, Some(file)) => {
                    successors.replaced.insert(&file.path);
                }
                (Step::Nothing, Some(file)) => {
                    successors.emptied.insert(&file.path);
                }
                _ => {}
            }
        }
        successors
    }
}

/// Returns whether a file of this command has lost its records. Another job or another host may load into the same stream.
fn is_gone(path: &str, state: &FileState, successors: &Successors<'_>, options: &LoadOptions) -> bool {
    if state.directory.is_none() || state.directory != Directory::of(path) {
        return false;
    }
    let covers = |argument: PathBuf| {
        let file = Path::new(path);
        file.starts_with(&argument) || (argument.is_file() && argument.parent() == file.parent())
    };
    let is_covered = || options.paths.iter().filter_map(|argument| argument.canonicalize().ok()).any(covers);
    successors.emptied.contains(path)
        || (!Path::new(path).exists() && is_covered() && !has_rotated_sibling(path))
}
