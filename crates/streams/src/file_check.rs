//! `FileCheck`: verifies that the data files of a store's chunks exist, a few chunks at a time.

use std::collections::BTreeSet;

use sealer::{Error, SharedChunk, Store};

use crate::condition::{Condition, ConditionKind};

/// How many chunks one check covers in a local directory. In a bucket each file costs a request, so a check advances by
/// one chunk.
const CHUNKS_PER_DIRECTORY_CHECK: usize = 256;

/// The maximum number of files remembered as missing. Every check probes all of them again.
const MISSING_MAX: usize = 8;

/// The last bytes of every Parquet file.
const PARQUET_MAGIC: &[u8] = b"PAR1";

#[derive(Debug, Default)]
pub(crate) struct FileCheck {
    /// The number of chunks checked so far. Checks go round-robin through the chunks, and continue from this count.
    checked: usize,
    missing: BTreeSet<String>,
}

impl FileCheck {
    /// Returns the names of files that are missing, truncated, or lack the Parquet magic bytes at their recorded end.
    pub(crate) fn check(
        &mut self,
        store: &Store,
        is_directory: bool,
        chunks: &[SharedChunk],
    ) -> Result<Vec<String>, Error> {
        let count = if is_directory { CHUNKS_PER_DIRECTORY_CHECK } else { 1 }.min(chunks.len());
        let has_missing =
            |chunk: &&SharedChunk| self.missing.iter().any(|name| name.starts_with(&chunk.path));
        let next = chunks.iter().cycle().skip(self.checked % chunks.len().max(1)).take(count);
        // The oldest chunk is always checked, because a bucket lifecycle rule would delete it first.
        let due: Vec<&SharedChunk> =
            chunks.iter().filter(has_missing).chain(chunks.first()).chain(next).collect();
        let mut missing = BTreeSet::new();
        for chunk in due {
            for (file, entry) in &chunk.files {
                let name = chunk.object_name(file);
                match store.place().get_part(&name, entry.bytes.saturating_sub(4)..entry.bytes) {
                    Ok(Some(end)) if *end == *PARQUET_MAGIC || !name.ends_with(".parquet") => {}
                    Ok(_) | Err(Error::Damaged { .. }) => drop(missing.insert(name)),
                    Err(error) => return Err(error),
                }
            }
        }
        self.checked += count;
        self.missing = missing.into_iter().take(MISSING_MAX).collect();
        Ok(self.missing.iter().cloned().collect())
    }
}

/// Returns the health condition for the missing data files of a dataset, if there are any.
pub(crate) fn missing_files_condition(dataset: &str, missing: &[String]) -> Option<Condition> {
    if missing.is_empty() {
        return None;
    }
    let message =
        format!("files of {dataset} are missing from its store, or are corrupt: {}", missing.join(", "));
    Some(ConditionKind::FilesMissing.with_message(message))
}
