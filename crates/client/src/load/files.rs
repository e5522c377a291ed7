//! Turns the arguments of `loghold append` into a list of files: directories are expanded, and nothing is opened.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{DirEntry, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use host::if_exists;
use quantity::counted;

use crate::load::file_id::{FileId, stamp_of};
use crate::load::options::LoadOptions;
use crate::load::rotation::{is_rotated_name, plain_name};
use crate::load::table_formats::Table;

/// How many names a note lists, unless `--verbose` is set.
const NAMES_MAX: usize = 5;

/// The extensions of files that describe data, and of those that are backups or not finished, in lower case.
const AUXILIARY_EXTENSIONS: [&str; 23] = [
    "crc",
    "md5",
    "sha1",
    "sha256",
    "sha512",
    "md5sum",
    "sha256sum",
    "checksum",
    "sig",
    "asc",
    "md",
    "rst",
    "pdf",
    "part",
    "partial",
    "filepart",
    "crdownload",
    "download",
    "tmp",
    "swp",
    "bak",
    "orig",
    "lock",
];

/// The names of such files, in lower case and without `.txt`.
const AUXILIARY_NAMES: [&str; 20] = [
    "readme.html",
    "license",
    "licence",
    "notice",
    "changelog",
    "md5sum",
    "md5sums",
    "sha1sum",
    "sha1sums",
    "sha256sum",
    "sha256sums",
    "sha512sums",
    "checksum",
    "checksums",
    "checksums.csv",
    "manifest",
    "manifest.json",
    "datapackage.json",
    "thumbs.db",
    "desktop.ini",
];

/// The files of a command. The arguments keep their order, and a directory is sorted by name at each level.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(super) files: Vec<ListedFile>,
    skipped: Vec<String>,
    /// The directories of the Parquet files that the arguments name.
    parquet_dirs: BTreeSet<PathBuf>,
    hasher: DefaultHasher,
}

#[derive(Debug)]
pub(super) struct ListedFile {
    pub(super) path: PathBuf,
    pub(super) is_from_directory: bool,
    /// Why an entry of a directory cannot be loaded. It may itself be a directory.
    pub(super) failure: Option<CommandError>,
    /// Which file it was, and when that was written, in seconds since the Unix epoch.
    pub(super) identity: Option<(FileId, i64)>,
}

impl Listing {
    pub(crate) fn of(options: &LoadOptions) -> CommandResult<Listing> {
        let mut listing = Listing::default();
        for path in &options.paths {
            match path.metadata() {
                _ if path.as_os_str() == "-" => listing.add(path.clone(), false, None),
                Ok(metadata) if metadata.is_dir() => listing.add_directory(path, options)?,
                Ok(metadata) => {
                    listing
                        .parquet_dirs
                        .extend(path.parent().filter(|_| is_named_parquet(path)).map(Path::to_owned));
                    if options.follows {
                        listing.add_rotated(path, options);
                        listing.add_rotated_targets(path, options);
                    }
                    listing.add(path.clone(), false, Some(&metadata));
                }
                // A rotation has renamed the file, and its program has not yet created the next.
                Err(error) if options.follows && error.kind() == io::ErrorKind::NotFound => {
                    listing.add_rotated(path, options);
                }
                Err(error) if options.follows => listing.add_failure(path, read_error(path, &error)),
                Err(error) => return Err(missing_file_error(path, &error)),
            }
        }
        Ok(listing)
    }

    /// Checks the arguments of `--follow` at its start, and prints the notes on them.
    pub(crate) fn ensure_followable(options: &LoadOptions, notes: &Notes) -> CommandResult<()> {
        for path in &options.paths {
            let is_stdin = path.as_os_str() == "-";
            let metadata = if is_stdin { None } else { Some(path.metadata()) };
            let metadata = metadata.transpose().map_err(|error| missing_file_error(path, &error))?;
            if !metadata.is_some_and(|metadata| metadata.is_file() || metadata.is_dir()) {
                return Err(CommandError::usage("--follow needs files or directories")
                    .hint("the records of a pipe are appended as they arrive, without that option"));
            }
        }
        Listing::of(options)?.print_notes(notes);
        Ok(())
    }

    /// Returns a number that changes when a file appears, vanishes, is renamed or is written.
    pub(crate) fn digest(&self) -> u64 {
        self.hasher.finish()
    }

    pub(super) fn print_notes(&self, notes: &Notes) {
        note_names(notes, &self.skipped, "name", "skipped as hidden, auxiliary or not a regular file");
        if let Some(table) = self.parquet_dirs.iter().find_map(|dir| Table::around(dir)) {
            notes.print_line(&format!("warning: {}", table.description()));
        }
    }

    /// Fails for a directory without files. One that is loaded again and again may be empty in between.
    pub(super) fn ensure_none_empty(&self, options: &LoadOptions) -> CommandResult<()> {
        let is_empty =
            |dir: &&PathBuf| dir.is_dir() && !self.files.iter().any(|file| file.path.starts_with(dir));
        match options.paths.iter().filter(|path| path.as_os_str() != "-").find(is_empty) {
            Some(dir) if !options.resumes => {
                Err(CommandError::usage(format!("the directory {} has no files to append", dir.display())))
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, path: PathBuf, is_from_directory: bool, metadata: Option<&Metadata>) {
        (path.as_os_str(), metadata.map(stamp_of)).hash(&mut self.hasher);
        let identity = metadata.filter(|file| file.is_file()).map(|file| (FileId::of(file), file.mtime()));
        self.files.push(ListedFile { path, is_from_directory, failure: None, identity });
    }

    fn add_failure(&mut self, path: &Path, failure: CommandError) {
        self.files.push(ListedFile {
            path: path.to_owned(),
            is_from_directory: true,
            failure: Some(failure),
            identity: None,
        });
    }

    fn add_directory(&mut self, dir: &Path, options: &LoadOptions) -> CommandResult<()> {
        match Table::around(dir).map_or_else(|| self.walk(dir, options), |table| Err(table.error())) {
            Err(failure) if options.follows => self.add_failure(dir, failure),
            result => result?,
        }
        Ok(())
    }

    fn walk(&mut self, dir: &Path, options: &LoadOptions) -> CommandResult<()> {
        for (name, entry) in sorted_entries(dir).map_err(|error| read_error(dir, &error))? {
            let path = entry.path();
            if let Err(failure) = self.add_entry(&name, &entry, options) {
                self.add_failure(&path, failure);
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, name: &OsStr, entry: &DirEntry, options: &LoadOptions) -> CommandResult<()> {
        let path = entry.path();
        let read_error = |error| read_error(&entry.path(), &error);
        if is_auxiliary(name) {
            self.skipped.push(path.display().to_string());
        } else if entry.file_type().map_err(read_error)?.is_dir() {
            if let Some(table) = Table::at(&path) {
                return Err(table.error());
            }
            self.walk(&path, options)?;
        } else if !describes_data(name)
            && let Some(metadata) =
                if_exists(target_metadata(entry)).map_err(read_error)?.filter(Metadata::is_file)
        {
            if options.follows && entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
                self.add_rotated_targets(&path, options);
            }
            self.add(path, true, Some(&metadata));
        } else {
            // A link to a directory could form a cycle, a named pipe could block for ever, and a file may have vanished.
            self.skipped.push(path.display().to_string());
        }
        Ok(())
    }

    /// The file behind a link rotates in its own directory, as those of Kubernetes do.
    fn add_rotated_targets(&mut self, link: &Path, options: &LoadOptions) {
        if link.is_symlink()
            && let Ok(target) = link.canonicalize()
        {
            self.add_rotated(&target, options);
        }
    }

    /// Adds the files that rotation has made of one that the arguments name, because they may have its last lines.
    fn add_rotated(&mut self, path: &Path, options: &LoadOptions) {
        let Some(dir) = path.parent() else { return };
        let original = path.file_name().unwrap_or_default().to_string_lossy();
        for (name, entry) in sorted_entries(&Path::new(".").join(dir)).unwrap_or_default() {
            let rotated = dir.join(&name);
            if is_rotated_name(&original, &name.to_string_lossy())
                && !(is_auxiliary(&name) || describes_data(&name) || options.paths.contains(&rotated))
                && let Some(metadata) = target_metadata(&entry).ok().filter(Metadata::is_file)
            {
                self.add(rotated, false, Some(&metadata));
            }
        }
    }
}

pub(super) fn is_named_parquet(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("parquet"))
}

#[expect(clippy::disallowed_methods, reason = "the user's own directory is no part of the server's disk")]
pub(super) fn sorted_entries(dir: &Path) -> io::Result<Vec<(OsString, DirEntry)>> {
    let entries = std::fs::read_dir(dir)?.map(|entry| entry.map(|entry| (entry.file_name(), entry)));
    let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
    entries.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    Ok(entries)
}

/// Returns whether a directory of this host has a file whose name says that it is the one from `path`, after a rotation.
pub(super) fn has_rotated_sibling(path: &str) -> bool {
    let entries = Path::new(path).parent().and_then(|dir| sorted_entries(dir).ok()).unwrap_or_default();
    entries.iter().any(|(name, _)| is_rotated_name(plain_name(path), &name.to_string_lossy()))
}

/// Follows a link. For other entries, it saves the lookup of the whole path.
fn target_metadata(entry: &DirEntry) -> io::Result<Metadata> {
    if entry.file_type()?.is_symlink() { entry.path().metadata() } else { entry.metadata() }
}

fn read_error(path: &Path, error: &io::Error) -> CommandError {
    CommandError::io(format!("reading {}", path.display()), error)
}

/// Returns whether a name is hidden, or is one that Spark, Hadoop or an editor gives to a file that has no data. A Hive
/// partition such as `_day=1` has data.
fn is_auxiliary(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with('.')
        || (name.starts_with('_') && !name.contains('='))
        || ["~", "_$folder$"].iter().any(|suffix| name.ends_with(suffix))
}

/// Returns whether a file is documentation, a checksum, a backup or an unfinished download.
fn describes_data(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_ascii_lowercase();
    let name = name.strip_suffix(".txt").unwrap_or(&name);
    AUXILIARY_NAMES.contains(&name)
        || (name.contains("readme") && !name.contains('.'))
        || name.rsplit_once('.').is_some_and(|(_, last)| AUXILIARY_EXTENSIONS.contains(&last))
}

/// Prints one note for all `names`, such as `2 files WHAT: a, b`. Prints nothing if there are none.
pub(super) fn note_names(notes: &Notes, names: &[String], noun: &str, what: &str) {
    if !names.is_empty() {
        notes.note(&format!("{} {what}: {}", counted(names.len(), noun), list_names(notes, names)));
    }
}

pub(super) fn list_names(notes: &Notes, names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() && !notes.is_verbose() => {
            format!("{} and {} more (--verbose lists them)", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

fn missing_file_error(path: &Path, error: &io::Error) -> CommandError {
    let name = path.to_string_lossy();
    let failure = CommandError::io(format!("reading {name}"), error);
    if error.kind() != io::ErrorKind::NotFound {
        failure
    } else if name.contains("://") {
        CommandError { message: format!("{name} is a URL, and append reads only local files"), ..failure }
            .hint("download the files first, as with `aws s3 sync`, and append their directory")
    } else if name.contains(['*', '?', '[']) {
        let message = format!("there is no file {name}: the pattern was quoted, or the shell found no match");
        CommandError { message, ..failure }
            .hint("append does not expand glob patterns: remove the quotes, or give the directory")
    } else {
        failure
    }
}
