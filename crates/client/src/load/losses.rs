//! Finds the known files that are gone, although the stream lacks their last records, or may lack them.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use crate::load::files::has_rotated_sibling;
use crate::load::hashing::Fingerprint;
use crate::load::identity::{Directory, FileState, Inode, Split};
use crate::load::input::Input;
use crate::load::known::{EntryId, KnownFiles};
use crate::load::matching::Matching;
use crate::load::options::LoadOptions;
use crate::load::rotation::{is_rotated_name, may_be_rotated, paths_before_rotation, plain_name};
use crate::load::step::{History, Step};
use crate::load::vanished::Followed;

/// The known files that a load no longer has.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Those whose last records the stream lacks.
    pub(super) unsent: Vec<EntryId>,
    /// Those that a follower has read, and that may have got further lines. Rotated files get none.
    pub(super) followed: Vec<EntryId>,
    /// Those that need a label, so that no later load finds them again.
    pub(super) to_close: Vec<EntryId>,
}

/// What a command has in the place of known files.
#[derive(Debug, Default)]
struct Successors<'a> {
    /// The paths of new files with records, and of those without.
    replaced: BTreeSet<&'a str>,
    emptied: BTreeSet<&'a str>,
    /// The names of the files that cannot be read yet.
    waiting: Vec<String>,
    /// The files that are open or listed, but were not compared with the known ones.
    unmatched: BTreeSet<Inode>,
}

pub(super) fn find_losses(
    planned: &[(Input, Step)],
    files: &[Option<Fingerprint>],
    known: &KnownFiles,
    matching: &Matching<'_>,
    options: &LoadOptions,
) -> Losses {
    let successors = Successors::of(planned, files);
    let splits = Split::all(options.each.as_ref());
    let has_records = |id: &EntryId| known.get(*id).progress.records > 0;
    let is_open = |id: &EntryId| !known.get(*id).state.as_ref().is_some_and(FileState::is_closed);
    let followed =
        std::cell::LazyCell::new(|| Followed::new(options, planned.iter().map(|(input, _)| &input.path)));
    let mut directories = HashMap::new();
    let mut losses = Losses::default();
    for (id, entry) in known.oldest_first().filter(|(id, _)| is_open(id) && !matching.is_claimed(*id)) {
        let Some((path, state)) = entry.path().zip(entry.state.as_ref()) else { continue };
        if successors.waiting.iter().any(|name| may_be_rotated(path, name)) {
            continue;
        }
        let directory = || Directory::of(path);
        let is_on_this_host = state.directory.is_some()
            && state.directory == *directories.entry(Path::new(path).parent()).or_insert_with(directory);

        if entry.is_unfinished(&splits) {
            // An entry without records has no reliable place in the order.
            let last = known.at_path(path).iter().copied().rfind(|id| has_records(id) && is_open(id));
            let is_replaced = successors.replaced.contains(path);
            let is_gone = is_replaced || (is_on_this_host && is_gone(path, &successors, options));
            if is_gone && (!has_records(&id) || last == Some(id)) {
                losses.unsent.push(id);
                losses.to_close.push(id);
            }
        } else if options.follows
            && is_on_this_host
            && !successors.unmatched.contains(&state.inode)
            && followed.name_of(path).is_some()
        {
            let mut originals = paths_before_rotation(path).into_iter();
            let is_rotated = originals
                .any(|old| is_rotated_name(plain_name(&old), plain_name(path)) && Path::new(&old).exists());
            losses.followed.extend((!is_rotated).then_some(id));
            losses.to_close.push(id);
        }
    }
    losses
}

impl<'a> Successors<'a> {
    fn of(planned: &[(Input, Step)], files: &'a [Option<Fingerprint>]) -> Successors<'a> {
        let mut successors = Successors::default();
        for ((input, step), file) in planned.iter().zip(files) {
            successors.unmatched.extend(input.inode().filter(|_| file.is_none()));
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

/// Returns whether a file of this command has lost its records. Another job may load into the same stream.
fn is_gone(path: &str, successors: &Successors<'_>, options: &LoadOptions) -> bool {
    let covers = |argument: PathBuf| {
        let file = Path::new(path);
        file.starts_with(&argument) || (argument.is_file() && argument.parent() == file.parent())
    };
    let is_covered = || options.paths.iter().filter_map(|argument| argument.canonicalize().ok()).any(covers);
    successors.emptied.contains(path)
        || (!Path::new(path).exists() && is_covered() && !has_rotated_sibling(path))
}
