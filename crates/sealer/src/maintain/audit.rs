//! `audit`: verifies the manifests, column lists and files of a store, and reports what is missing or corrupt.

use std::collections::HashSet;

use chunk_store::{Error, Manifest, Problem, Problems, Store, chunk_folder, inspect};
use quantity::counted;
use ring::digest::{SHA256, digest};

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::{footer, rows_of, schema_of};
use crate::files::stored_shape::{StoredShape, generation, tables_of};

/// How much of each file is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Depth {
    /// Only the Parquet footer, which verifies the file's existence, length, columns and number of rows.
    Footers,
    /// The whole file, which verifies its digests too.
    Digests,
}

/// What a store contains, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Audit {
    /// How many manifests it should have.
    pub manifests: u64,
    /// How many chunks make up the dataset. Replaced chunks are not examined, because nothing reads them.
    pub chunks: usize,
    /// How many files these chunks have.
    pub files: usize,
    /// The size of these files.
    pub bytes: u64,
    /// The objects that are missing or damaged.
    pub problems: Vec<Problem>,
}

/// Verifies a store, and continues after each problem. It only reads, so sealers and compactions may run at the same
/// time. `progress` gets the bytes verified so far, and the total.
///
/// # Errors
/// [`Error::Store`].
pub fn audit(store: &Store, depth: Depth, progress: &mut dyn FnMut(u64, u64)) -> Result<Audit, Error> {
    let mut problems = Problems::default();
    let mut found = inspect(store, &mut problems)?;
    let field_ids = problems.note(FieldIds::of(&found.chain))?;
    if let Some(field_ids) = &field_ids {
        problems.note(field_ids.ensure_no_gap(store))?;
    }

    let mut done = 0;
    let bytes = found.chunks.iter().map(Manifest::bytes).sum();
    for chunk in &found.chunks {
        problems.note(StoredShape::of(store, chunk))?;
        let field_ids = field_ids.as_ref().filter(|_| generation(chunk).is_none());
        for file in tables_of(chunk) {
            if depth == Depth::Digests {
                problems.note(check_digests(store, chunk, file))?;
            }
            problems.note(check_footer(store, chunk, file, field_ids))?;
        }
        done += chunk.bytes();
        progress(done, bytes);
    }

    // Ignore problems in chunks that were replaced during the audit, because their files may have been deleted.
    if found.chain.epoch() > 0 && found.chain.refresh().is_ok() {
        let live: HashSet<&str> = found.chain.live().into_iter().map(|chunk| chunk.path.as_str()).collect();
        problems.retain(|name| chunk_folder(name).is_none_or(|folder| live.contains(folder)));
    }

    Ok(Audit {
        manifests: found.manifests,
        chunks: found.chunks.len(),
        files: found.chunks.iter().map(|chunk| chunk.files.len()).sum(),
        bytes,
        problems: problems.into_vec(),
    })
}

fn check_digests(store: &Store, chunk: &Manifest, file: &str) -> Result<(), Error> {
    let sha256 = hex::encode(digest(&SHA256, &store.read_file(chunk, file)?));
    let is_right = chunk.files.get(file).is_some_and(|entry| entry.sha256 == sha256);
    if is_right { Ok(()) } else { Err(misstated(chunk, file, &format!("the SHA-256 {sha256}"))) }
}

fn check_footer(
    store: &Store,
    chunk: &Manifest,
    file: &str,
    field_ids: Option<&FieldIds>,
) -> Result<(), Error> {
    let footer = footer(store, chunk, file)?;
    let rows = rows_of(&footer);
    let schema = schema_of(&chunk.object_name(file), &footer)?;
    if chunk.files.get(file).is_some_and(|entry| entry.rows != rows) {
        // Reading the whole file checks its digest, which tells a corrupt file from a wrong manifest.
        store.read_file(chunk, file)?;
        return Err(misstated(chunk, file, &counted(rows, "row")));
    }
    match field_ids {
        Some(field_ids) => field_ids.ensure_listed(store, chunk, file, &schema),
        None => Ok(()),
    }
}

/// Returns the error for a manifest that is wrong about a file, although that file matches its BLAKE3.
fn misstated(chunk: &Manifest, file: &str, fact: &str) -> Error {
    let what = format!("it is wrong about {}, which is intact and has {fact}", chunk.object_name(file));
    Error::damaged(format!("manifests/{:020}.json", chunk.sequence), what)
}
