//! Publishes a chunk in the place of others.

use chunk_store::{Error, Manifest, ManifestChain};

use crate::plan::Plan;
use crate::seal::sealing::{Files, reserve_directory};

/// How often another writer may publish first before this one gives up.
pub(crate) const RACES_MAX: usize = 64;

/// Writes the files of a chunk that has the records of a run, and publishes it. `None` if another writer has
/// replaced one of the run first.
pub(crate) fn replace(
    plan: &Plan,
    chain: &mut ManifestChain,
    run: &[Manifest],
    (mut manifest, files): (Manifest, Files),
) -> Result<Option<Manifest>, Error> {
    let store = chain.store().clone();
    manifest.replaces = run.iter().map(|chunk| chunk.chunk.clone()).collect();
    if !is_still_live(chain, run)? {
        return Ok(None);
    }
    reserve_directory(&store, plan, &mut manifest)?;
    for (name, bytes) in files {
        store.place().put(&manifest.object_name(&name), bytes)?;
    }
    store.verify(&manifest)?;
    for _ in 0..RACES_MAX {
        if !is_still_live(chain, run)? {
            return Ok(None);
        }
        manifest.sequence = chain.next_sequence();
        manifest.previous = chain.last().map(Manifest::digest);
        if chain.publish(&manifest)? {
            return Ok(Some(manifest));
        }
    }
    let blocks = format!("{}..={}", manifest.first_block, manifest.last_block);
    let what = format!("merging blocks {blocks} was given up: other writers were first {RACES_MAX} times");
    Err(Error::Store { what, is_transient: true })
}

/// Reads the chain to its end, and returns true if no other compaction has replaced one of these chunks.
pub(crate) fn is_still_live(chain: &mut ManifestChain, run: &[Manifest]) -> Result<bool, Error> {
    chain.refresh()?;
    Ok(run.iter().all(|chunk| chain.is_live(chunk)))
}
