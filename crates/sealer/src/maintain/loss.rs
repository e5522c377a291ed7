//! `accept_loss`: gives up the chunks and manifests that somebody else has removed, so that the rest can be read.

use chunk_store::{Error, Manifest, ManifestChain, Origin, Salvage, Store};
use host::Clock;

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::footer;
use crate::files::shaped::{Shaped, is_torn};
use crate::iceberg::static_files::renew_iceberg;
use crate::seal::publishing::RACES_MAX;

/// How many bytes of the newest chunks are read in full. Merges read these, and stop at a damaged file.
const VERIFIED_BYTES_MAX: u64 = 256 << 20;

/// The parts that a store has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// Why its chain of manifests cannot be read. Nobody knows the rows of a manifest that is gone.
    pub broken_chain: Option<String>,
    /// The chunks that lack a file, or have a damaged one, each with the name of such a file.
    pub chunks: Vec<(Manifest, String)>,
    /// How many chunks are whole.
    pub chunks_left: usize,
}

impl Loss {
    /// Examines a store, and changes nothing. It reads the newest 256 MiB in full, and the end of each other file.
    ///
    /// # Errors
    /// [`Error::Damaged`] if only a list of columns is lost, which cannot be given up; [`Error::Store`].
    pub fn of(store: &Store) -> Result<Loss, Error> {
        let mut chain = ManifestChain::of(store);
        match chain.refresh_whole() {
            Err(broken @ Error::Damaged { .. }) => {
                let salvage = Salvage::of(store)?;
                let unnamed = salvage.unnamed(store)?;
                let why = match unnamed.first() {
                    None => broken.to_string(),
                    Some(first) => format!(
                        "{broken}; no remaining manifest covers the rows in {} of the directories, such as \
                         {first}, and maintenance removes them after the grace period",
                        unnamed.len()
                    ),
                };
                Ok(Loss { broken_chain: Some(why), ..Loss::among(store, salvage.chunks().collect())? })
            }
            read => {
                let mut loss = read.and_then(|()| Loss::among(store, chain.live()))?;
                chain.refresh()?;
                loss.chunks.retain(|(chunk, _)| chain.is_live(chunk));
                match Origin::expect_all_manifests(&mut chain) {
                    Err(newest @ Error::Damaged { .. }) => loss.broken_chain = Some(newest.to_string()),
                    checked => checked?,
                }
                if loss.is_empty() {
                    FieldIds::checked(&chain)?.expect_no_later(store)?;
                }
                Ok(loss)
            }
        }
    }

    /// Returns true if nothing is lost.
    pub fn is_empty(&self) -> bool {
        self.broken_chain.is_none() && self.chunks.is_empty()
    }

    fn among(store: &Store, chunks: Vec<&Manifest>) -> Result<Loss, Error> {
        let mut loss = Loss::default();
        let mut bytes_left = chunks.iter().map(|chunk| chunk.bytes()).sum::<u64>();
        for chunk in chunks {
            let mut tables = chunk.files.keys().filter(|file| file.ends_with(".parquet"));
            let checked = if bytes_left <= VERIFIED_BYTES_MAX {
                store.verify(chunk)
            } else {
                tables.try_for_each(|file| footer(store, chunk, file).map(drop))
            };
            bytes_left -= chunk.bytes();
            match checked.and_then(|()| Shaped::of(store, chunk)) {
                Ok(_) => loss.chunks_left += 1,
                Err(Error::Damaged { name, .. }) => loss.chunks.push((chunk.clone(), name)),
                Err(error) => return Err(error),
            }
        }
        Ok(loss)
    }
}

/// Begins an epoch without the chunks that are lost, and returns what was lost. A chunk goes whole, even if some of its
/// files are there. Released programs refuse the store afterwards. Nothing changes if nothing is lost.
///
/// # Errors
/// [`Error::Damaged`] if the store cannot have epochs, no manifest is left, or a list of columns is lost; [`Error::Store`].
pub fn accept_loss(store: &Store, clock: &Clock) -> Result<Loss, Error> {
    let loss = Loss::of(store)?;
    if loss.is_empty() {
        return Ok(loss);
    }
    for _ in 0..RACES_MAX {
        let mut chain = ManifestChain::of(store);
        match chain.refresh_whole() {
            Err(Error::Damaged { .. }) if loss.broken_chain.is_some() => {
                Salvage::of(store)?.begin_epoch(store, clock)?;
                continue;
            }
            read => read?,
        }
        if loss.broken_chain.is_some() {
            Origin::of(&mut chain)?.forget_missing(store)?;
        }
        let still_live = loss.chunks.iter().map(|(chunk, _)| chunk).filter(|chunk| chain.is_live(chunk));
        let drops: Vec<String> = still_live.map(|chunk| chunk.chunk.clone()).collect();
        if drops.is_empty() || chain.begin_epoch(drops, clock)? {
            // A torn table has no description until its sealer has run. Upkeep renews it then.
            if !is_torn(&chain) {
                renew_iceberg(store, chain.mark())?;
            }
            return Ok(loss);
        }
    }
    let what = format!("accepting the loss failed after {RACES_MAX} conflicts with other writers");
    Err(Error::Store { what, is_transient: true })
}
