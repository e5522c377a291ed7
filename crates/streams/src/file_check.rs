//! `FileCheck`: asks a store for the files of its chunks, a few at a time.

use std::collections::BTreeSet;

use sealer::{Error, Manifest, Store};

use crate::condition::{Concern, Condition};

/// How many chunks one check covers in a directory. In a bucket each file costs a request, so it covers one.
const CHUNKS_IN_DIRECTORY: usize = 256;

/// The most files that are remembered as missing. All of them are asked for again at each check.
const MISSING_MAX: usize = 8;

/// The last bytes of every Parquet file.
const PARQUET_END: &[u8] = b"PAR1";

#[derive(Debug, Default)]
pub(crate) struct FileCheck {
    /// How many chunks were checked. They take turns.
    checked: usize,
    missing: BTreeSet<String>,
}

impl FileCheck {
    /// Returns the names of files that are missing, or that do not end where and as they should.
    pub(crate) fn check(
        &mut self,
        store: &Store,
        is_directory: bool,
        chunks: &[Manifest],
    ) -> Result<Vec<String>, Error> {
        let count = if is_directory { CHUNKS_IN_DIRECTORY } else { 1 }.min(chunks.len());
        let has_missing = |chunk: &&Manifest| self.missing.iter().any(|name| name.starts_with(&chunk.path));
        let next = chunks.iter().cycle().skip(self.checked % chunks.len().max(1)).take(count);
        // A rule of the bucket that removes old objects takes the first chunk first.
        let due: Vec<&Manifest> =
            chunks.iter().filter(has_missing).chain(chunks.first()).chain(next).collect();
        let mut missing = BTreeSet::new();
        for chunk in due {
            for (file, entry) in &chunk.files {
                let name = chunk.object_name(file);
                match store.place().get_part(&name, entry.bytes.saturating_sub(4)..entry.bytes) {
                    Ok(Some(end)) if *end == *PARQUET_END || !name.ends_with(".parquet") => {}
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

/// Returns the condition for the missing files of a dataset, if there are any.
pub(crate) fn condition(dataset: &str, missing: &[String]) -> Option<Condition> {
    let what = || format!("files of {dataset} are not in its store, or are damaged: {}", missing.join(", "));
    (!missing.is_empty()).then(|| Concern::FilesMissing.because(what()))
}
