//! `copy_table`: an online backup. It copies a consistent snapshot of a store while sealers and compactors keep
//! running.

use std::collections::HashSet;

use chunk_store::{Error, Manifest, ManifestChain, SharedChunk, Store};

use crate::files::stored_shape::visible_chunks;
use crate::maintain::retention_clock::FOLDER;
use crate::seal::publishing::RACES_MAX;

/// Copies the store of a table with an inferred schema. Returns the copied chain, and the error for the first file that
/// the source has lost, if any. The copy lacks the lost files too.
///
/// Each file is checked against its digest. A second call copies only the new chunks. Nothing else may use the target
/// store.
///
/// # Errors
/// [`Error::Damaged`] if the source's manifests cannot be read; errors of both stores.
#[doc(alias("backup"))]
pub fn copy_table(from: &Store, to: &Store) -> Result<(ManifestChain, Option<Error>), Error> {
    let mut chain = ManifestChain::of(from);
    'restart: for _ in 0..RACES_MAX {
        chain.copy_to(to)?;
        // During a pin's rewrite, queries still see replaced chunks, so those are needed besides the live ones.
        let needed_chunks: Vec<&Manifest> =
            chain.live_chunks().chain(visible_chunks(&chain)?).map(SharedChunk::manifest).collect();
        let mut first_loss = None;
        for chunk in &needed_chunks {
            match copy_chunk(chunk, from, to) {
                // The chunk was replaced or has expired during the copy, and garbage collection has deleted its file.
                Err(Error::Damaged { name, .. }) if is_obsolete(&name, &chain)? => continue 'restart,
                Err(damaged @ Error::Damaged { .. }) => first_loss = first_loss.or(Some(damaged)),
                result => result?,
            }
        }

        // Delete the chunks of earlier copies that are no longer needed.
        let needed_paths: HashSet<&str> = needed_chunks.iter().map(|chunk| chunk.path.as_str()).collect();
        let copied_paths = to.place().folders("chunks")?.into_iter().map(|name| format!("chunks/{name}"));
        copied_paths
            .filter(|path| !needed_paths.contains(path.as_str()))
            .try_for_each(|path| to.place().remove_folder(&path))?;
        // Copy the clock of retention, its limits for merged chunks, and the marker of an unfinished repair.
        for name in ["clock", "limits", "repair"].map(|note| format!("{FOLDER}/{note}.json")) {
            if let Some(bytes) = from.place().get(&name, u64::MAX)? {
                to.place().put(&name, bytes)?;
            }
        }
        return Ok((chain, first_loss));
    }
    let what = "copying the table: its files kept being replaced during the copy".to_owned();
    Err(Error::Store { what, is_transient: true })
}

/// Copies those files of a chunk that the target lacks.
fn copy_chunk(chunk: &Manifest, from: &Store, to: &Store) -> Result<(), Error> {
    let copied_files = to.place().list(&chunk.path, "")?;
    let mut missing_files = chunk.files.keys().filter(|file| !copied_files.contains(file));
    missing_files.try_for_each(|file| to.place().put(&chunk.object_name(file), from.read_file(chunk, file)?))
}

/// Returns whether the source no longer needs a file, after reading the manifests that follow `copied_chain`.
fn is_obsolete(name: &str, copied_chain: &ManifestChain) -> Result<bool, Error> {
    let mut chain = copied_chain.clone();
    chain.refresh()?;
    Ok(!chain.live_chunks().chain(visible_chunks(&chain)?).any(|chunk| name.starts_with(&chunk.path)))
}
