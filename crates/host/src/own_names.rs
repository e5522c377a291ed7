//! Deletion by name: a program removes only the paths that it could have created itself.

use std::io;
use std::path::{Path, PathBuf};

use crate::{Disk, Kind, if_exists, is_unpublished};

/// The paths of the files that a program creates below one directory. Everything else there is *foreign*.
///
/// Within one component, `#` stands for a decimal number, `%` for at least 8 lower-case hex digits, and `*` for anything.
/// A last component `**` takes a whole directory, so the name before it must contain an id or a digest. The temporary
/// files of [`Disk::publish_file`] are included.
#[derive(Clone, Copy, Debug)]
pub struct OwnNames(pub &'static [&'static str]);

const HEX_DIGITS_MIN: usize = 8;

impl OwnNames {
    /// Returns whether a file with this relative path is one of the program's own.
    pub fn has_file(self, path: &str) -> bool {
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        if is_unpublished(name.as_ref()) {
            return parent.is_empty() || self.has_dir(parent);
        }
        self.0.iter().any(|pattern| matches!(rest_after(pattern, path), Some("" | "**")))
    }

    /// Returns whether a directory with this relative path can contain files of the program.
    pub fn has_dir(self, path: &str) -> bool {
        self.0.iter().any(|pattern| rest_after(pattern, path).is_some_and(|rest| !rest.is_empty()))
    }

    /// Returns whether this path and everything below it belong to the program.
    pub fn has_tree(self, path: &str) -> bool {
        self.0.iter().any(|pattern| rest_after(pattern, path) == Some("**"))
    }
}

/// Returns the components of a pattern that follow those which `path` matches.
fn rest_after<'p>(mut pattern: &'p str, path: &str) -> Option<&'p str> {
    for name in path.split('/') {
        if pattern == "**" {
            break;
        }
        let (first, rest) = pattern.split_once('/').unwrap_or((pattern, ""));
        if first.is_empty() || !matches(first.as_bytes(), name.as_bytes()) {
            return None;
        }
        pattern = rest;
    }
    Some(pattern)
}

fn matches(pattern: &[u8], name: &[u8]) -> bool {
    let Some((first, rest)) = pattern.split_first() else { return name.is_empty() };
    let lengths = match first {
        b'#' => 1..=name.iter().take_while(|byte| byte.is_ascii_digit()).count(),
        b'%' => {
            HEX_DIGITS_MIN..=name.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')).count()
        }
        b'*' => 0..=name.len(),
        _ if name.first() == Some(first) => 1..=1,
        _ => return false,
    };
    lengths.rev().any(|len| matches(rest, name.split_at(len).1))
}

/// The entries below a directory, divided into the program's own and foreign ones.
#[derive(Default)]
struct Listing {
    /// Files and whole trees.
    own: Vec<(PathBuf, Kind)>,
    /// Directories without a foreign entry, children first.
    own_dirs: Vec<PathBuf>,
    foreign: Vec<PathBuf>,
}

impl Disk {
    /// Returns the foreign entries below `dir`, or `dir` itself if it is no directory. A missing `dir` has none.
    pub fn foreign_entries(&self, dir: &Path, names: OwnNames) -> io::Result<Vec<PathBuf>> {
        Ok(self.classify(dir, names)?.foreign)
    }

    /// Removes the program's own entries below `dir`, and each directory without foreign entries, including `dir`.
    /// Returns whether nothing is left. It follows no symbolic link, and is idempotent.
    pub fn remove_own(&self, dir: &Path, names: OwnNames) -> io::Result<bool> {
        let listing = self.classify(dir, names)?;
        for (path, kind) in &listing.own {
            if_exists(if *kind == Kind::Dir { self.remove_tree(path) } else { self.remove_file(path) })?;
        }
        for path in listing.own_dirs.iter().filter(|path| !path.as_os_str().is_empty()) {
            if_exists(self.remove_dir(path))?;
        }
        Ok(listing.foreign.is_empty())
    }

    /// Returns whether [`Disk::lock`] would overwrite a file of somebody else. A lock file begins with a process id, and
    /// may be empty or zeroed after a crash.
    pub fn is_foreign_lock(&self, path: &Path) -> io::Result<bool> {
        if if_exists(self.stat(path))?.is_none_or(|stat| stat.kind != Kind::File || stat.len == 0) {
            return Ok(false);
        }
        let mut start = [0; 32];
        self.open_file(path)?.read_up_to_at(&mut start, 0)?;
        let mut first_line = start.iter().take_while(|byte| **byte != b'\n');
        Ok(!first_line.all(|byte| matches!(byte, b'0'..=b'9' | b' ' | 0)))
    }

    fn classify(&self, dir: &Path, names: OwnNames) -> io::Result<Listing> {
        let mut listing = Listing::default();
        match if_exists(self.stat(dir))? {
            Some(stat) if stat.kind == Kind::Dir => self.classify_below(dir, "", names, &mut listing)?,
            Some(_) => listing.foreign.push(dir.to_owned()),
            None => {}
        }
        Ok(listing)
    }

    fn classify_below(
        &self,
        dir: &Path,
        prefix: &str,
        names: OwnNames,
        listing: &mut Listing,
    ) -> io::Result<()> {
        let foreign_before = listing.foreign.len();
        for entry in if_exists(self.list(dir))?.unwrap_or_default() {
            let path = dir.join(&entry.name);
            let relative = format!("{prefix}{}", entry.name.display());
            match entry.kind {
                kind if names.has_tree(&relative) => listing.own.push((path, kind)),
                Kind::File if names.has_file(&relative) => listing.own.push((path, Kind::File)),
                Kind::Dir if names.has_dir(&relative) => {
                    self.classify_below(&path, &format!("{relative}/"), names, listing)?;
                }
                _ => listing.foreign.push(path),
            }
        }
        if listing.foreign.len() == foreign_before {
            listing.own_dirs.push(dir.to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: OwnNames = OwnNames(&["tail", "#/data.#", "chunks/#-%/**", "offsets/*.json"]);

    #[test]
    fn a_pattern_matches_whole_components() {
        for own in ["tail", "0/data.12", "chunks/1-0123abcd/a/b", "offsets/a.b.json", "7/.unpublished-3"] {
            assert!(NAMES.has_file(own), "{own}");
        }
        for foreign in [
            "tail/a",
            "tail/",
            "tails",
            "0",
            "0/data.",
            "0/data.1.bak",
            "chunks/1-cafe/a",
            "offsets/a/b.json",
            "a/.unpublished-3",
            ".unpublished-draft",
        ] {
            assert!(!NAMES.has_file(foreign), "{foreign}");
        }
    }

    #[test]
    fn foreign_entries_stay_with_their_parents() {
        let root = tempfile::tempdir().unwrap();
        let disk = Disk::open(root.path()).unwrap();
        for file in
            ["d/tail", "d/0/data.0", "d/1/data.0", "d/1/notes", "d/chunks/1-0123abcd/a"].map(Path::new)
        {
            disk.create_dir_all(file.parent().unwrap()).unwrap();
            disk.create_file(file).unwrap();
        }
        let dir = Path::new("d");
        assert!(!disk.remove_own(dir, NAMES).unwrap());
        assert_eq!(disk.foreign_entries(dir, OwnNames(&["*/none"])).unwrap(), [Path::new("d/1/notes")]);
        disk.remove_file(Path::new("d/1/notes")).unwrap();
        assert!(disk.remove_own(dir, NAMES).unwrap());
        assert!(disk.list(Path::new("")).unwrap().is_empty());
    }
}
