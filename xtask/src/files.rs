//! The files of the project as git sees them: tracked, and new ones that are not ignored.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Longer files are data, which no rule is about.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// Returns the directory of the workspace's `Cargo.toml`.
pub(crate) fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    here.parent().map_or_else(|| here.clone(), Path::to_path_buf)
}

/// Every file of the project, by its path from the root, with `/` between the parts.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    /// The text of a file; `None` for one that is too long or not UTF-8.
    pub(crate) files: BTreeMap<String, Option<String>>,
}

impl Tree {
    /// Reads the tree below `root`, which must be a git working copy.
    pub(crate) fn load(root: &Path) -> Result<Tree, String> {
        let text = |bytes: Vec<u8>| {
            Some(bytes)
                .filter(|bytes| bytes.len() <= TEXT_BYTES_MAX)
                .and_then(|bytes| String::from_utf8(bytes).ok())
        };
        Ok(Tree { files: read_all(root, text)? })
    }

    /// Returns the text files, ordered by path.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().filter_map(|(path, text)| Some((path.as_str(), text.as_deref()?)))
    }

    #[cfg(test)]
    pub(crate) fn of(files: &[(&str, &str)]) -> Tree {
        let owned = |(path, text): &(&str, &str)| ((*path).to_owned(), Some((*text).to_owned()));
        Tree { files: files.iter().map(owned).collect() }
    }
}

/// Reads each file of the project, and converts its bytes with `make`.
fn read_all<T>(root: &Path, make: impl Fn(Vec<u8>) -> T) -> Result<BTreeMap<String, T>, String> {
    let listing = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"])
        .current_dir(root)
        .output()
        .map_err(|error| format!("git cannot be run: {error}"))?;
    if !listing.status.success() {
        return Err(format!("git ls-files failed: {}", String::from_utf8_lossy(&listing.stderr).trim()));
    }
    let paths = String::from_utf8_lossy(&listing.stdout);
    // Git still lists a file that was deleted from the disk but not yet from the index.
    let read = |path: &str| Some((path.to_owned(), make(std::fs::read(root.join(path)).ok()?)));
    Ok(paths.split('\0').filter(|path| !path.is_empty()).filter_map(read).collect())
}

/// Returns the text of a file, or `None` if it cannot be read.
pub(crate) fn text(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// Returns the names in a directory, sorted, or none if the directory is missing.
pub(crate) fn names(directory: &Path) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(directory) else { return Vec::new() };
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Removes a directory and its content. A missing directory is no error.
pub(crate) fn remove(directory: &Path) -> Result<(), String> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("{} cannot be removed: {error}", directory.display()))
        }
        _ => Ok(()),
    }
}

pub(crate) fn remove_file(path: &Path) -> Result<(), String> {
    std::fs::remove_file(path).map_err(|error| format!("{} cannot be removed: {error}", path.display()))
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), String> {
    std::fs::rename(from, to).map_err(|error| format!("{} cannot be renamed: {error}", from.display()))
}

/// Creates a directory and its parents. An existing directory is no error.
pub(crate) fn make_directory(directory: &Path) -> Result<(), String> {
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("{} cannot be created: {error}", directory.display()))
}

pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|error| format!("{} cannot be written: {error}", path.display()))
}
