//! Tells why a chunk's file is missing. The keeper deletes the files of replaced and expired chunks after a grace
//! period, so a process with an outdated manifest chain may miss a file although nothing is lost. It only needs to
//! retry.

use chunk_store::{Error, ManifestChain};

/// Returns `error` unchanged, unless it is about a file whose chunk has left the dataset since `chain` was read. In
/// that case, or if the store is too unreliable just now to tell, returns a transient error.
pub(crate) fn unless_removed(chain: &ManifestChain, error: Error) -> Error {
    let Error::Damaged { name, .. } = &error else { return error };
    let mut refreshed_chain = chain.clone();
    match is_removed(&mut refreshed_chain, name) {
        Ok(true) => {
            Error::Store { what: format!("{name} was replaced or has expired meanwhile"), is_transient: true }
        }
        Err(refresh_error) if refresh_error.is_transient() => refresh_error,
        _ => error,
    }
}

/// Refreshes the chain, and returns whether an object belongs to a chunk that is no longer part of the dataset, and may
/// have been deleted.
pub(crate) fn is_removed(chain: &mut ManifestChain, object: &str) -> Result<bool, Error> {
    let Some(folder) = chunk_store::chunk_folder(object) else { return Ok(false) };
    chain.refresh()?;
    // The keeper deletes nothing before it has started the first epoch.
    Ok(chain.epoch() > 0 && chain.live().iter().all(|chunk| chunk.path != folder))
}
