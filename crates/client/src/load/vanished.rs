//! Finds the files that have left their path while no follower ran. Rotation may have given them any name, so they are
//! recognized by their inode and their content.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use api::reports::sources::SourcesReport;

use crate::load::file_id::FileId;
use crate::load::files::{Listing, sorted_entries};
use crate::load::identity::{Inode, has_content, has_head};
use crate::load::known::KnownFiles;
use crate::load::options::LoadOptions;
use crate::load::rotation::{is_rotated_name, plain_name, without_compression};

/// The paths that a follower is responsible for, without their links.
#[derive(Debug)]
pub(super) struct Followed {
    /// Each with the name under which it is followed.
    files: HashMap<PathBuf, PathBuf>,
    directories: Vec<(PathBuf, PathBuf)>,
}

impl Followed {
    pub(super) fn new<'a>(options: &LoadOptions, listed: impl Iterator<Item = &'a PathBuf>) -> Followed {
        let resolve = |path: &PathBuf| Some((path.canonicalize().ok()?, path.clone()));
        let directories = options.paths.iter().filter(|path| path.is_dir()).filter_map(resolve).collect();
        Followed { files: listed.filter_map(resolve).collect(), directories }
    }

    /// Returns the name under which the path of a label is followed, if it is.
    pub(super) fn name_of(&self, path: &str) -> Option<PathBuf> {
        let path = Path::new(path);
        let within =
            |(resolved, given): &(PathBuf, PathBuf)| Some(given.join(path.strip_prefix(resolved).ok()?));
        self.files.get(path).cloned().or_else(|| self.directories.iter().find_map(within))
    }
}

/// Returns the name under which each such file was followed, and its present path. It is sought in its own directory, and in
/// those directly below.
pub(crate) fn find_vanished(report: SourcesReport, options: &LoadOptions) -> Vec<(PathBuf, PathBuf)> {
    let listing = Listing::of(options).unwrap_or_default();
    let followed = Followed::new(options, listing.files.iter().map(|file| &file.path));
    let is_listed =
        |id: FileId| listing.files.iter().any(|file| file.identity.is_some_and(|(own, _)| own == id));
    let links = listing.files.iter().map(|file| &file.path).filter(|path| path.is_symlink());
    let behind_links: HashSet<PathBuf> =
        links.filter_map(|link| series_of(&link.canonicalize().ok()?)).collect();
    let known = KnownFiles::from(report);
    let mut neighbours = HashMap::new();
    let mut found = Vec::new();
    for (_, entry) in known.oldest_first() {
        let Some((path, state)) =
            entry.path().zip(entry.state.as_ref()).filter(|(_, state)| !state.is_closed())
        else {
            continue;
        };
        let Some(dir) = Path::new(path).parent() else { continue };
        // A link may lead to the next file of a series by now. Only a followed file has its directory stored.
        let former_target = || {
            let path = PathBuf::from(path);
            (state.directory.is_some() && behind_links.contains(&series_of(&path)?)).then_some(path)
        };
        let Some(name) = followed.name_of(path).or_else(former_target) else { continue };
        let content = &state.version.content;
        if let Ok(metadata) = Path::new(path).metadata()
            && Inode::of(&metadata) == state.inode
            && has_head(Path::new(path), content)
        {
            let is_missed = metadata.len() > content.bytes && !is_listed(FileId::of(&metadata));
            found.extend(is_missed.then(|| (name, PathBuf::from(path))));
            continue;
        }
        let candidates = neighbours.entry(dir).or_insert_with(|| {
            let mut files = files_in(dir, 1);
            files.retain(|(_, id, _)| !is_listed(*id));
            files
        });
        let present = candidates.iter().find(|(other, _, inode)| {
            (*inode == state.inode || has_rotated_name(path, other)) && has_content(other, content)
        });
        let Some((present, ..)) = present else { continue };
        found.push((name.clone(), present.clone()));
        let later = candidates
            .iter()
            .filter(|(other, ..)| is_later_rotation(path, present, other) && !has_content(other, content));
        found.extend(later.map(|(other, ..)| (name.clone(), other.clone())));
    }
    // The newest are the likeliest to have unread lines.
    found.reverse();
    found
}

/// Returns a path without the digits of its name, in which alone the files of one log differ.
fn series_of(path: &Path) -> Option<PathBuf> {
    Some(path.with_file_name(path.file_name()?.to_str()?.replace(|letter: char| letter.is_ascii_digit(), "")))
}

/// Returns whether `other` has had the path `path` after `rotated`, and was then moved beside it. Of a file and its
/// compressed copy, only the former counts.
fn is_later_rotation(path: &str, rotated: &Path, other: &Path) -> bool {
    let modified = |file: &Path| file.metadata().and_then(|metadata| metadata.modified()).ok();
    let name = other.to_string_lossy();
    let plain = Path::new(without_compression(&name));
    (plain == other || !plain.exists())
        && other.parent() == rotated.parent()
        && has_rotated_name(path, other)
        && modified(other) >= modified(rotated)
}

fn has_rotated_name(path: &str, other: &Path) -> bool {
    let other = other.to_string_lossy();
    is_rotated_name(plain_name(path), plain_name(&other)) || path == without_compression(&other)
}

fn files_in(dir: &Path, depth: usize) -> Vec<(PathBuf, FileId, Inode)> {
    let mut files = Vec::new();
    for (_, entry) in sorted_entries(dir).unwrap_or_default() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_file() => {
                files.push((entry.path(), FileId::of(&metadata), Inode::of(&metadata)));
            }
            Ok(metadata) if metadata.is_dir() && depth > 0 => {
                files.extend(files_in(&entry.path(), depth - 1));
            }
            _ => {}
        }
    }
    files
}
