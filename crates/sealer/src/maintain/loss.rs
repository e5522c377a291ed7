//! Data loss in a store. [`Loss::of`] finds the missing or corrupt chunks and manifests, and [`accept_loss`] drops
//! them, so that the rest can be read again.
//!
//! If the manifest chain is broken, the chunks come from its [`Salvage`], the part that is still readable. A *column
//! list* is an object in the store with the field ids and types of a plan's columns.

use chunk_store::{Error, Manifest, ManifestChain, Origin, Salvage, Store};
use host::Clock;

use crate::files::checked_file::footer;
use crate::files::field_ids::FieldIds;

use crate::files::stored_shape::{StoredShape, is_torn};
use crate::iceberg::published::Publisher;
use crate::seal::publishing::RACES_MAX;

/// How many bytes of the newest chunks are verified in full. Compaction reads these chunks, and stops at a corrupt
/// file.
const VERIFIED_BYTES_MAX: u64 = 256 << 20;

/// The parts that a store has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// Why the manifest chain cannot be read, if so. It is unknown which rows a missing manifest covered.
    pub broken_chain: Option<String>,
    /// The chunks that lack a file, or have a damaged one, each with the name of such a file.
    pub chunks: Vec<(Manifest, String)>,
    /// The number of intact chunks.
    pub chunks_left: usize,
}

impl Loss {
    /// Examines a store, and changes nothing. Reads the newest 256 MiB in full, and the footer of every other file.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the only loss is a column list, which [`accept_loss`] cannot drop;
    /// [`Error::NewerFormat`]; [`Error::Store`].
    pub fn of(store: &Store) -> Result<Loss, Error> {
        let mut chain = ManifestChain::of(store);
        match chain.refresh_whole() {
            Err(broken @ Error::Damaged { .. }) => {
                let salvage = Salvage::of(store)?;
                let uncovered_directories = salvage.uncovered_directories(store)?;
                let reason = match uncovered_directories.first() {
                    None => broken.to_string(),
                    Some(first) => format!(
                        "{broken}; no remaining manifest covers the rows in {} of the directories, such as \
                         {first}, and maintenance removes them after the grace period",
                        uncovered_directories.len()
                    ),
                };
                Ok(Loss { broken_chain: Some(reason), ..Loss::among(store, salvage.chunks().collect())? })
            }
            refresh_result => {
                let mut loss = refresh_result.and_then(|()| Loss::among(store, chain.live()))?;
                // A chunk that was replaced during the check is not lost.
                chain.refresh()?;
                loss.chunks.retain(|(chunk, _)| chain.is_live(chunk));

                // A chain that reads without an error may still lack its newest manifests.
                match Origin::ensure_all_manifests(&mut chain) {
                    Err(error @ Error::Damaged { .. }) => loss.broken_chain = Some(error.to_string()),
                    result => result?,
                }
                if loss.is_empty() {
                    FieldIds::checked(&chain)?.ensure_no_gap(store)?;
                }
                Ok(loss)
            }
        }
    }

    /// Returns true if nothing is lost.
    pub fn is_empty(&self) -> bool {
        self.broken_chain.is_none() && self.chunks.is_empty()
    }

    /// Checks these chunks, which must be ordered oldest first, and returns the loss among them.
    fn among(store: &Store, chunks: Vec<&Manifest>) -> Result<Loss, Error> {
        let mut loss = Loss::default();
        let mut unchecked_bytes = chunks.iter().map(|chunk| chunk.bytes()).sum::<u64>();
        for chunk in chunks {
            let mut tables = chunk.files.keys().filter(|file| file.ends_with(".parquet"));
            let check_result = if unchecked_bytes <= VERIFIED_BYTES_MAX {
                store.verify(chunk)
            } else {
                tables.try_for_each(|file| footer(store, chunk, file).map(drop))
            };
            unchecked_bytes -= chunk.bytes();

            // A schema file that matches its digest is not lost, even if it cannot be decoded.
            let mut has_intact_schema_file = false;
            let read_file =
                |name: &str| store.read_file(chunk, name).inspect(|_| has_intact_schema_file = true);
            match check_result.and_then(|()| StoredShape::read_with(chunk, read_file)) {
                Ok(_) => loss.chunks_left += 1,
                Err(Error::Damaged { name, .. }) if !has_intact_schema_file => {
                    loss.chunks.push((chunk.clone(), name));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(loss)
    }
}

/// Starts an epoch that drops the lost chunks, and returns what was lost. A chunk is dropped entirely, even if some of
/// its files remain. Versions without epochs reject the store afterwards. Nothing changes if nothing is lost.
///
/// # Errors
/// [`Error::Damaged`] if the store cannot have epochs, no manifest is left, or a column list is lost;
/// [`Error::Store`].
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
            result => result?,
        }
        if loss.broken_chain.is_some() {
            Origin::of(&mut chain)?.forget_missing(store)?;
        }

        let still_live = loss.chunks.iter().map(|(chunk, _)| chunk).filter(|chunk| chain.is_live(chunk));
        let drops: Vec<String> = still_live.map(|chunk| chunk.chunk.clone()).collect();
        if drops.is_empty() || chain.begin_epoch(drops, clock)? {
            // A torn table, in which no generation has all rows, gets no Iceberg metadata until its sealer has
            // repaired it. The keeper then writes the metadata.
            if !is_torn(&chain) {
                Publisher::default().publish(&chain, clock)?;
            }
            return Ok(loss);
        }
    }
    let what = format!("accepting the loss failed after {RACES_MAX} conflicts with other writers");
    Err(Error::Store { what, is_transient: true })
}
