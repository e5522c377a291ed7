//! `audit`: verifies the manifests, column lists and files of a store, and reports what is missing or corrupt.
//!
//! A *column list* is an object in the store with the field ids and types of the columns that a plan defines.

use std::collections::HashSet;

use chunk_store::{Error, Manifest, Problem, Problems, Store, chunk_folder, inspect};
use quantity::counted;
use ring::digest::{SHA256, digest};

use crate::files::checked_file::footer;
use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::{rows_of, schema_of};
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
    /// How many manifests the store should have.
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
    let mut inspection = inspect(store, &mut problems)?;
    // `Problems::note` records damage and returns `None`, so that the audit continues.
    let field_ids = problems.note(FieldIds::of(&inspection.chain))?;
    if let Some(field_ids) = &field_ids {
        problems.note(field_ids.ensure_no_gap(store))?;
    }

    let mut verified_bytes = 0;
    let bytes = inspection.chunks.iter().map(Manifest::bytes).sum();
    for chunk in &inspection.chunks {
        problems.note(StoredShape::of(store, chunk))?;
        // A chunk with a generation has an inferred schema, whose columns are in no column list.
        let field_ids = field_ids.as_ref().filter(|_| generation(chunk).is_none());
        for file in tables_of(chunk) {
            if depth == Depth::Digests {
                problems.note(check_digests(store, chunk, file))?;
            }
            problems.note(check_footer(store, chunk, file, field_ids))?;
        }
        verified_bytes += chunk.bytes();
        progress(verified_bytes, bytes);
    }

    // Ignore problems in chunks that were replaced during the audit, because their files may have been deleted.
    if inspection.chain.epoch() > 0 && inspection.chain.refresh().is_ok() {
        let live_folders: HashSet<&str> =
            inspection.chain.live().into_iter().map(|chunk| chunk.path.as_str()).collect();
        problems.retain(|name| chunk_folder(name).is_none_or(|folder| live_folders.contains(folder)));
    }

    Ok(Audit {
        manifests: inspection.manifests,
        chunks: inspection.chunks.len(),
        files: inspection.chunks.iter().map(|chunk| chunk.files.len()).sum(),
        bytes,
        problems: problems.into_vec(),
    })
}

/// Checks both digests of a file: reading it checks its BLAKE3, and its SHA-256 is compared here.
fn check_digests(store: &Store, chunk: &Manifest, file: &str) -> Result<(), Error> {
    let sha256 = hex::encode(digest(&SHA256, &store.read_file(chunk, file)?));
    let matches_manifest = chunk.files.get(file).is_some_and(|entry| entry.sha256 == sha256);
    if matches_manifest {
        Ok(())
    } else {
        Err(wrong_manifest_error(chunk, file, &format!("the SHA-256 {sha256}")))
    }
}

/// Checks a file's row count against its manifest, and its columns against `field_ids`, if given.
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
        return Err(wrong_manifest_error(chunk, file, &counted(rows, "row")));
    }
    match field_ids {
        Some(field_ids) => field_ids.ensure_listed(store, chunk, file, &schema),
        None => Ok(()),
    }
}

/// Returns the error for a manifest that is wrong about a file, although that file matches its BLAKE3.
fn wrong_manifest_error(chunk: &Manifest, file: &str, fact: &str) -> Error {
    let what = format!("it is wrong about {}, which is intact and has {fact}", chunk.object_name(file));
    Error::damaged(format!("manifests/{:020}.json", chunk.sequence), what)
}
