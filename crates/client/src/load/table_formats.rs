//! Recognises the directories of Delta, Iceberg and Hudi tables. Their files also have deleted rows and earlier versions
//! of rows, and only the table's metadata says which rows count.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use cli::process::exit::CommandError;

/// The root directory of a table.
#[derive(Debug)]
pub(super) struct Table {
    format: &'static str,
    root: PathBuf,
}

impl Table {
    /// Returns the table whose root is `dir`.
    pub(super) fn at(dir: &Path) -> Option<Table> {
        let format = if dir.join("_delta_log").is_dir() {
            "Delta"
        } else if dir.join(".hoodie").is_dir() {
            "Hudi"
        } else if has_iceberg_metadata(&dir.join("metadata")) {
            "Iceberg"
        } else {
            return None;
        };
        Some(Table { format, root: dir.to_owned() })
    }

    /// Returns the table that `dir` is, or is a part of.
    pub(super) fn around(dir: &Path) -> Option<Table> {
        // Joining makes `.` of an empty path.
        Path::new(".").join(dir).canonicalize().ok()?.ancestors().find_map(Table::at)
    }

    /// Says why its files are not its rows.
    pub(super) fn description(&self) -> String {
        let root = self.root.display();
        let format = self.format;
        format!(
            "{root} is a table in the {format} format, whose files may also contain deleted rows and \
             duplicates"
        )
    }

    pub(super) fn error(&self) -> CommandError {
        CommandError::usage(self.description()).hint(format!(
            "export its rows to Parquet with an engine that reads {}, such as Spark or Trino, into a \
             directory outside the table, and append that directory; to append the table's files as they \
             are, name each file",
            self.format
        ))
    }
}

#[expect(clippy::disallowed_methods, reason = "the user's own directory is no part of the server's disk")]
fn has_iceberg_metadata(dir: &Path) -> bool {
    std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| is_iceberg_metadata(&entry.file_name()))
}

/// The name begins with the version, as in `v3.metadata.json` or `00003-UUID.gz.metadata.json`.
fn is_iceberg_metadata(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.trim_start_matches('v').starts_with(|first: char| first.is_ascii_digit())
        && name.trim_end_matches(".gz").ends_with(".metadata.json")
}
