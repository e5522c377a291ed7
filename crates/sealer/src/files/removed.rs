//! Distinguishes a lost file from one that was deleted because its chunk was replaced or has expired.

use chunk_store::{Error, ManifestChain};

/// Turns the error for a missing file into a transient one, if its chunk has left the dataset since the chain was
/// read. That happens to a process that has stalled for longer than the grace period.
pub(crate) fn unless_removed(chain: &ManifestChain, error: Error) -> Error {
    let Error::Damaged { name, .. } = &error else { return error };
    let mut newer = chain.clone();
    match is_removed(&mut newer, name) {
        Ok(true) => {
            Error::Store { what: format!("{name} was replaced or has expired meanwhile"), is_transient: true }
        }
        Err(unknown) if unknown.is_transient() => unknown,
        _ => error,
    }
}

/// Refreshes the chain, and returns whether an object belongs to a chunk that is no longer live, and may be deleted.
pub(crate) fn is_removed(chain: &mut ManifestChain, object: &str) -> Result<bool, Error> {
    let Some(folder) = chunk_store::chunk_folder(object) else { return Ok(false) };
    chain.refresh()?;
    Ok(chain.epoch() > 0 && chain.live().iter().all(|chunk| chunk.path != folder))
}
