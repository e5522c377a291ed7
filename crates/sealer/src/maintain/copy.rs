//! `copy_table`: an online backup. It copies a consistent snapshot of a store while sealers and compactors keep
//! running.

use std::collections::HashSet;

use chunk_store::{Error, Manifest, ManifestChain, Store};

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
/// [`Error::Damaged`] if its manifests cannot be read; those of both stores.
#[doc(alias("backup"))]
pub fn copy_table(from: &Store, to: &Store) -> Result<(ManifestChain, Option<Error>), Error> {
    let mut chain = ManifestChain::of(from);
    'restart: for _ in 0..RACES_MAX {
        chain.copy_to(to)?;
        let needed: Vec<&Manifest> = chain.live().into_iter().chain(visible_chunks(&chain)?).collect();
        let mut loss = None;
        for chunk in &needed {
            match copy_chunk(chunk, from, to) {
                // The copy has outlasted the grace period, and garbage collection has deleted the file.
                Err(Error::Damaged { name, .. }) if is_obsolete(&name, &chain)? => continue 'restart,
                Err(damaged @ Error::Damaged { .. }) => loss = loss.or(Some(damaged)),
                copied => copied?,
            }
        }

        // Delete the chunks of earlier copies that are no longer needed.
        let needed: HashSet<&str> = needed.iter().map(|chunk| chunk.path.as_str()).collect();
        let copied = to.place().folders("chunks")?.into_iter().map(|name| format!("chunks/{name}"));
        copied
            .filter(|path| !needed.contains(path.as_str()))
            .try_for_each(|path| to.place().remove_folder(&path))?;
        for name in ["clock", "limits"].map(|note| format!("{FOLDER}/{note}.json")) {
            if let Some(bytes) = from.place().get(&name, u64::MAX)? {
                to.place().put(&name, bytes)?;
            }
        }
        return Ok((chain, loss));
    }
    let what = "copying the table: its files kept being replaced during the copy".to_owned();
    Err(Error::Store { what, is_transient: true })
}

fn copy_chunk(chunk: &Manifest, from: &Store, to: &Store) -> Result<(), Error> {
    let copied = to.place().list(&chunk.path, "")?;
    let mut missing = chunk.files.keys().filter(|file| !copied.contains(file));
    missing.try_for_each(|file| to.place().put(&chunk.object_name(file), from.read_file(chunk, file)?))
}

/// Returns whether a file that the chain `before` needed has become obsolete since.
fn is_obsolete(name: &str, before: &ManifestChain) -> Result<bool, Error> {
    let mut chain = before.clone();
    chain.refresh()?;
    Ok(!chain.live().into_iter().chain(visible_chunks(&chain)?).any(|chunk| name.starts_with(&chunk.path)))
}
