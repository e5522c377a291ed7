//! Passes the leased files to the child process of `loghold with`: as a JSON file in the data directory, and as an
//! environment variable if the list fits.
//!
//! A list that is too long for the variable is omitted there, never truncated.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use cli::process::exit::{CommandError, CommandResult, Exit};
use data_manager::DataManagerImpl;
use host::Disk;

use crate::chunk_operations::selection::FileReport;

/// Linux limits one environment variable, including its name, to 128 KiB. All variables and arguments also share a
/// total limit.
const VARIABLE_BYTES_MAX: usize = 96 << 10;

/// The subdirectory of a data directory that holds the file lists, each named after its lease.
const LISTS_DIR: &str = ".lists";

/// A file list on disk, which is deleted on drop. If the process is killed, the next command deletes the file once the
/// lease has ended.
#[derive(Debug)]
pub struct FileList {
    disk: Disk,
    /// The path of the list's JSON file, relative to the data directory.
    path: PathBuf,
    /// The value of `LOGHOLD_FILES`: one path per line. `None` if that is too long, or if a path contains a line feed.
    pub lines: Option<OsString>,
}

impl FileList {
    /// Writes the file list of an existing lease into a data directory.
    pub fn write(data_dir: &Path, lease: &str, files: &[FileReport]) -> CommandResult<FileList> {
        let path = Path::new(LISTS_DIR).join(format!("{lease}.json"));
        let write = || {
            let mut bytes = serde_json::to_vec_pretty(files)?;
            bytes.push(b'\n');
            let disk = Disk::open(data_dir)?;
            disk.ensure_dir(Path::new(LISTS_DIR))?;
            let file = disk.create_file(&path)?;
            let list = FileList { disk, path: path.clone(), lines: join_paths(files) };
            file.write_all_at(&bytes, 0)?;
            Ok(list)
        };
        write().map_err(|error: io::Error| {
            let shown = data_dir.join(&path);
            let failure =
                CommandError::io(format_args!("writing the list of files, {}", shown.display()), &error);
            // Map `Exit::NotFound` to a general error, because scripts take that exit code to mean a missing chunk.
            let exit = if failure.exit == Exit::NotFound { Exit::Error } else { failure.exit };
            CommandError { exit, ..failure }
        })
    }

    /// Returns the path of the JSON file.
    pub fn path(&self) -> PathBuf {
        self.disk.root().join(&self.path)
    }
}

impl Drop for FileList {
    fn drop(&mut self) {
        // Errors are ignored: another process may already have deleted the file.
        drop(self.disk.remove_file(&self.path));
    }
}

/// Deletes the file lists that killed `loghold with` processes have left, if their leases have ended. This cannot race
/// with a new list: the caller has the hold open, so it knows every lease for which one could be written.
///
/// Errors are ignored: a leftover list is harmless, and the next command tries again.
pub(crate) fn remove_stale_lists(manager: &DataManagerImpl, data_dirs: &[PathBuf]) {
    let lists = Path::new(LISTS_DIR);
    for disk in data_dirs.iter().filter_map(|dir| Disk::open(dir).ok()) {
        let Ok(entries) = disk.list(lists) else { continue };
        let leases = manager.leases();
        for entry in entries {
            let is_held = leases.iter().any(|status| *format!("{}.json", status.lease.name) == *entry.name);
            if !is_held && host::OwnNames(&["with-#-%.json"]).has_file(&entry.name.to_string_lossy()) {
                drop(disk.remove_file(&lists.join(&entry.name)));
            }
        }
    }
}

fn join_paths(files: &[FileReport]) -> Option<OsString> {
    let mut lines = OsString::new();
    for file in files {
        let path = file.path.to_path_buf().into_os_string();
        if path.as_encoded_bytes().contains(&b'\n') || lines.len() + path.len() >= VARIABLE_BYTES_MAX {
            return None;
        }
        if !lines.is_empty() {
            lines.push("\n");
        }
        lines.push(path);
    }
    Some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::chunk::BlocksReport;
    use crate::reports::path::PathReport;

    fn file(path: &str) -> FileReport {
        FileReport {
            path: PathReport::new(path.as_ref()),
            name: "blocks.parquet".to_string(),
            chunk: String::new(),
            block_range: BlocksReport { start: 0, end: 1 },
            lease: None,
        }
    }

    #[test]
    fn a_list_is_one_path_a_line_or_not_there() {
        assert_eq!(join_paths(&[file("/a b"), file("/c")]), Some("/a b\n/c".into()));
        assert_eq!(join_paths(&[file("/a\nb")]), None);
        let long: Vec<FileReport> = (0..VARIABLE_BYTES_MAX / 4).map(|_| file("/abc")).collect();
        assert_eq!(join_paths(&long), None);
    }
}
