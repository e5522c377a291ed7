//! Tells a file that is lost from one that was removed because its chunk is dead.

use chunk_store::{Error, ManifestChain};

/// Makes the error for a missing file a passing one, if its chunk has left the dataset since the chain was read. That
/// happens to a process that has stalled for longer than the grace.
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

/// Reads the chain to its end, and returns true if an object belongs to a chunk that it has no use for.
pub(crate) fn is_removed(chain: &mut ManifestChain, object: &str) -> Result<bool, Error> {
    let Some(folder) = chunk_store::chunk_folder(object) else { return Ok(false) };
    chain.refresh()?;
    Ok(chain.epoch() > 0 && chain.live().iter().all(|chunk| chunk.path != folder))
}
