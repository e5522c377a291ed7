//! The list of files for a command: a JSON file in the data directory, and a variable if the list fits into
//! one.
//!
//! A list that is too long is left out of the variable as a whole.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use data_manager::Hold;
use host::Disk;

use crate::operations::selection::FileReport;
use crate::process::exit::{Exit, Failure, Outcome};

/// Linux allows 128 KiB for one variable with its name. All variables share their room with the arguments.
const VARIABLE_BYTES_MAX: usize = 96 << 10;

/// The directory of the lists in a data directory. Each file has the name of its lease.
const LISTS: &str = ".lists";

/// A list. Its file is removed when this is dropped. If the process is killed, the next command removes the
/// file once the lease is over.
#[derive(Debug)]
pub(crate) struct FileList {
    disk: Disk,
    /// Relative to the data directory.
    path: PathBuf,
    /// One path on each line. `None` if this is too long, or if a path contains a line feed.
    pub(crate) lines: Option<OsString>,
}

impl FileList {
    /// Writes the list of files of an existing lease into a data directory.
    pub(crate) fn write(data_dir: &Path, lease: &str, files: &[FileReport]) -> Outcome<FileList> {
        let path = Path::new(LISTS).join(format!("{lease}.json"));
        let write = || {
            let mut bytes = serde_json::to_vec_pretty(files)?;
            bytes.push(b'\n');
            let disk = Disk::open(data_dir)?;
            disk.ensure_dir(Path::new(LISTS))?;
            let file = disk.create_file(&path)?;
            let list = FileList { disk, path: path.clone(), lines: lines_of(files) };
            file.write_all_at(&bytes, 0)?;
            Ok(list)
        };
        write().map_err(|error: io::Error| {
            let shown = data_dir.join(&path);
            let failure = Failure::io(format_args!("writing the list of files, {}", shown.display()), &error);
            // The exit code for "not found" would stand for a missing chunk.
            let exit = if failure.exit == Exit::NotFound { Exit::Error } else { failure.exit };
            Failure { exit, ..failure }
        })
    }

    /// Returns the path of the JSON file.
    pub(crate) fn path(&self) -> PathBuf {
        self.disk.root().join(&self.path)
    }
}

impl Drop for FileList {
    fn drop(&mut self) {
        // If somebody else has removed the file, that is fine too.
        drop(self.disk.remove_file(&self.path));
    }
}

/// Removes the lists of leases that are over, which killed runs have left. The hold is open, so nobody can be
/// writing a list for a lease that is not known here.
///
/// A list that cannot be removed does no harm. It stays for the next command.
pub(crate) fn sweep(hold: &Hold, data_dirs: &[PathBuf]) {
    let lists = Path::new(LISTS);
    for disk in data_dirs.iter().filter_map(|dir| Disk::open(dir).ok()) {
        let Ok(entries) = disk.list(lists) else { continue };
        let leases = hold.leases();
        for entry in entries {
            let is_held = leases.iter().any(|status| *format!("{}.json", status.lease.name) == *entry.name);
            if !is_held && host::OwnNames(&["with-#-%.json"]).has_file(&entry.name.to_string_lossy()) {
                drop(disk.remove_file(&lists.join(&entry.name)));
            }
        }
    }
}

fn lines_of(files: &[FileReport]) -> Option<OsString> {
    let mut lines = OsString::new();
    for file in files {
        let path = file.path.exact().into_os_string();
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
        assert_eq!(lines_of(&[file("/a b"), file("/c")]), Some("/a b\n/c".into()));
        assert_eq!(lines_of(&[file("/a\nb")]), None);
        let long: Vec<FileReport> = (0..VARIABLE_BYTES_MAX / 4).map(|_| file("/abc")).collect();
        assert_eq!(lines_of(&long), None);
    }
}
