//! The file with the prompt's history. Each line is one input as a JSON string, so an input may have several lines.
//!
//! Every access takes the file's lock, so prompts that run at the same time keep each other's entries.

use std::fs::{DirBuilder, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

/// When the file would exceed this size, its older half is dropped.
const FILE_BYTES_MAX: usize = 1 << 20;

/// A longer input is not saved, because it would displace many others.
const ENTRY_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct HistoryFile {
    pub(super) path: PathBuf,
}

impl HistoryFile {
    /// Returns the file in the XDG state directory, or `None` if the environment names no such directory and no home.
    pub(super) fn of_user() -> Option<HistoryFile> {
        let dir = |name| std::env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
        let state = dir("XDG_STATE_HOME").or_else(|| Some(dir("HOME")?.join(".local/state")))?;
        Some(HistoryFile { path: state.join("loghold/sql_history") })
    }

    /// Returns the entries, oldest first. Damaged lines are skipped.
    pub(super) fn load(&self) -> io::Result<Vec<String>> {
        let (_, content) = self.open()?;
        Ok(content
            .split(|byte| *byte == b'\n')
            .filter_map(|line| serde_json::from_slice(line).ok())
            .collect())
    }

    pub(super) fn append(&self, entry: &str) -> io::Result<()> {
        let line = serde_json::to_string(entry)? + "\n";
        if line.len() > ENTRY_BYTES_MAX {
            return Ok(());
        }
        let (mut file, content) = self.open()?;
        if content.len() + line.len() > FILE_BYTES_MAX {
            let (_, newer) = content.split_at(content.len() / 2);
            file.set_len(0)?;
            file.write_all(newer.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default())?;
        }
        // A full disk may have cut the last line off.
        if content.last().is_some_and(|byte| *byte != b'\n') {
            file.write_all(b"\n")?;
        }
        file.write_all(line.as_bytes())
    }

    /// Opens and locks the file, and reads it up to the size limit from its end.
    #[expect(clippy::disallowed_methods, reason = "the user's own file is no part of a data directory")]
    fn open(&self) -> io::Result<(File, Vec<u8>)> {
        if let Some(dir) = self.path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut file = File::options().read(true).append(true).create(true).mode(0o600).open(&self.path)?;
        file.lock()?;
        file.seek(io::SeekFrom::Start(file.metadata()?.len().saturating_sub(FILE_BYTES_MAX as u64)))?;
        let mut content = Vec::new();
        (&file).take(FILE_BYTES_MAX as u64).read_to_end(&mut content)?;
        Ok((file, content))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn history() -> (tempfile::TempDir, HistoryFile) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state/loghold/sql_history");
        (dir, HistoryFile { path })
    }

    #[test]
    fn entries_are_private_and_survive_a_torn_line() {
        let (_dir, history) = history();
        history.append("SELECT\n'\\n';").unwrap();
        history.open().unwrap().0.write_all(b"\"SELE").unwrap();
        history.append("FROM é;").unwrap();
        assert_eq!(history.load().unwrap(), ["SELECT\n'\\n';", "FROM é;"]);
        assert_eq!(history.path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn concurrent_prompts_keep_the_newest_entries_within_the_limit() {
        let (_dir, history) = history();
        let padding = " ".repeat(20_000);
        std::thread::scope(|scope| {
            for writer in ["a", "b"] {
                let history = &history;
                let padding = &padding;
                scope.spawn(move || {
                    (0..40).for_each(|n| history.append(&format!("{writer}{n}{padding}")).unwrap());
                });
            }
        });
        history.append(&padding.repeat(4)).unwrap();
        assert!(history.path.metadata().unwrap().len() <= FILE_BYTES_MAX as u64);
        let entries = history.load().unwrap();
        assert!(entries.len() >= 25 && entries.iter().all(|entry| entry.len() < 20_010));
        for writer in ["a", "b"] {
            let kept = entries.iter().filter_map(|entry| entry.trim_end().strip_prefix(writer)?.parse().ok());
            let kept: Vec<usize> = kept.collect();
            assert_eq!(kept, (40 - kept.len()..40).collect::<Vec<_>>());
        }
    }
}
