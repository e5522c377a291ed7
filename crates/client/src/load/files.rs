//! Turns the arguments of `loghold append` into a list of files: directories are expanded, and nothing is opened.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use host::if_exists;
use quantity::counted;

use crate::load::options::LoadOptions;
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

/// Replaces each directory by the files below it, sorted by name at each level. The arguments keep their order. Each file
/// comes with whether it is from a directory.
pub(super) fn expand(options: &LoadOptions, notes: &Notes) -> CommandResult<Vec<(PathBuf, bool)>> {
    let mut files = Vec::new();
    let mut skipped = Vec::new();
    let mut parquet_dirs = BTreeSet::new();

    for path in &options.paths {
        match path.metadata() {
            _ if path.as_os_str() == "-" => files.push((path.clone(), false)),
            Ok(metadata) if metadata.is_dir() => {
                if let Some(table) = Table::around(path) {
                    return Err(table.error());
                }
                let count_before = files.len();
                walk(path, &mut files, &mut skipped)?;
                // A directory that is loaded again and again may be empty in between.
                if files.len() == count_before && !options.resumes() {
                    note_skipped(&skipped, notes);
                    return Err(CommandError::usage(format!(
                        "the directory {} has no files to append",
                        path.display()
                    )));
                }
            }
            Ok(_) => {
                parquet_dirs.extend(path.parent().filter(|_| is_named_parquet(path)));
                files.push((path.clone(), false));
            }
            Err(error) => return Err(missing_file_error(path, &error)),
        }
    }

    note_skipped(&skipped, notes);
    if let Some(table) = parquet_dirs.into_iter().find_map(Table::around) {
        notes.print_line(&format!("warning: {}", table.description()));
    }
    Ok(files)
}

pub(super) fn is_named_parquet(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("parquet"))
}

#[expect(clippy::disallowed_methods, reason = "the user's own directory is no part of the server's disk")]
fn walk(dir: &Path, files: &mut Vec<(PathBuf, bool)>, skipped: &mut Vec<String>) -> CommandResult<()> {
    let read_error = |path: &Path, error| CommandError::io(format!("reading {}", path.display()), &error);
    let entries = std::fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut entries = entries.map_err(|error| read_error(dir, error))?;
    entries.sort_by_cached_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        if is_auxiliary(&entry.file_name()) {
            skipped.push(path.display().to_string());
        } else if entry.file_type().map_err(|error| read_error(&path, error))?.is_dir() {
            if let Some(table) = Table::at(&path) {
                return Err(table.error());
            }
            walk(&path, files, skipped)?;
        } else if !describes_data(&entry.file_name())
            && if_exists(path.metadata())
                .map_err(|error| read_error(&path, error))?
                .is_some_and(|file| file.is_file())
        {
            files.push((path, true));
        } else {
            // A link to a directory could form a cycle, a named pipe could block for ever, and a file may have vanished.
            skipped.push(path.display().to_string());
        }
    }
    Ok(())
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

fn note_skipped(skipped: &[String], notes: &Notes) {
    note_names(notes, skipped, "name", "skipped as hidden, auxiliary or not a regular file");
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
