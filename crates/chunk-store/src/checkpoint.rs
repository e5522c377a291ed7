//! Checkpoints: objects with copies of many consecutive manifests, which a store gets until its first epoch. They are
//! unrelated to the journal's checkpoints.
//!
//! With them, a new reader needs a few dozen requests instead of one for each manifest. A worker that needs a few
//! thousand manifests out of a million reads them here, without loading the chain.

use bytes::Bytes;

use crate::error::Error;
use crate::manifest::{Manifest, digest_of, manifest_name};
use crate::store::Store;

/// The numbers of manifests that a checkpoint can have. Wherever a larger checkpoint starts, a smaller one starts too.
pub(crate) const CHECKPOINT_SIZES: [u64; 3] =
    [CHECKPOINT_SIZE_MIN, 16 * CHECKPOINT_SIZE_MIN, 256 * CHECKPOINT_SIZE_MIN];
pub(crate) const CHECKPOINT_SIZE_MIN: u64 = 16;

/// The largest checkpoint. If one would be larger it is not written, and its manifests are read one by one.
const BYTES_MAX: u64 = 64 << 20;

/// A checkpoint is only worth reading if more than 1/16 of its manifests are wanted.
const WANTED_ONE_IN: u64 = 16;

/// A checkpoint of `size` manifests, the last of which has the number `last_sequence`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) size: u64,
    pub(crate) last_sequence: u64,
}

impl Checkpoint {
    fn name(self) -> String {
        format!("checkpoints/{}/{:020}.jsonl", self.size, self.last_sequence)
    }

    /// Reads the manifests, one on each line. Returns `None` if the checkpoint is missing or too large.
    pub(crate) fn read(self, store: &Store) -> Result<Option<Bytes>, Error> {
        match store.place().get(&self.name(), BYTES_MAX) {
            // `Damaged` means that the object exceeds `BYTES_MAX`.
            Err(Error::Damaged { .. }) => Ok(None),
            read => read,
        }
    }

    pub(crate) fn write(self, store: &Store, manifests: Vec<u8>) -> Result<(), Error> {
        if manifests.len() as u64 > BYTES_MAX {
            return Ok(());
        }
        store.place().put(&self.name(), manifests.into())
    }
}

impl Store {
    /// Reads the manifests with these ascending numbers, and passes each to `take`. Stops at the first number that the
    /// store does not have, and returns it.
    ///
    /// Unlike [`ManifestChain`](crate::ManifestChain), this does not check that each manifest follows the one
    /// before.
    ///
    /// # Errors
    /// Those of [`Store::manifest`].
    pub fn some_manifests(
        &self,
        numbers: &[u64],
        take: &mut dyn FnMut(Manifest),
    ) -> Result<Option<u64>, Error> {
        self.read_from_checkpoints(numbers, &CHECKPOINT_SIZES, take)
    }

    /// Reads all manifests, and passes each to `take`. At most one checkpoint is in memory at a time.
    ///
    /// # Errors
    /// Those of [`Store::manifest`].
    pub fn each_manifest(&self, take: &mut dyn FnMut(Manifest)) -> Result<(), Error> {
        let batch_size = CHECKPOINT_SIZES.into_iter().max().unwrap_or(1);
        let mut batch_start = 1;
        loop {
            let numbers: Vec<u64> = (batch_start..batch_start + batch_size).collect();
            if self.some_manifests(&numbers, take)?.is_some() {
                return Ok(());
            }
            batch_start += batch_size;
        }
    }

    /// Like [`Store::some_manifests`]. Tries the checkpoints of the largest of `sizes`, and falls back to smaller
    /// ones and finally to single manifests.
    fn read_from_checkpoints(
        &self,
        numbers: &[u64],
        sizes: &[u64],
        take: &mut dyn FnMut(Manifest),
    ) -> Result<Option<u64>, Error> {
        let Some((size, smaller_sizes)) = sizes.split_last() else {
            for number in numbers {
                let Some(manifest) = self.manifest(*number)? else { return Ok(Some(*number)) };
                take(manifest);
            }
            return Ok(None);
        };

        let checkpoint_index_of = |number: &u64| number.saturating_sub(1) / size;
        for wanted_numbers in
            numbers.chunk_by(|one, next| checkpoint_index_of(one) == checkpoint_index_of(next))
        {
            let is_worth_reading = wanted_numbers.len() as u64 > size / WANTED_ONE_IN;
            let checkpoint = Checkpoint {
                size: *size,
                last_sequence: (wanted_numbers.first().map_or(0, checkpoint_index_of) + 1) * size,
            };
            let checkpointed_manifests =
                if is_worth_reading { self.read_from_checkpoint(checkpoint, wanted_numbers)? } else { None };
            match checkpointed_manifests {
                Some(manifests) => manifests.into_iter().for_each(&mut *take),
                None => {
                    if let Some(missing) = self.read_from_checkpoints(wanted_numbers, smaller_sizes, take)? {
                        return Ok(Some(missing));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns the wanted manifests from a checkpoint, or `None` if it is missing or corrupt.
    fn read_from_checkpoint(
        &self,
        checkpoint: Checkpoint,
        wanted_numbers: &[u64],
    ) -> Result<Option<Vec<Manifest>>, Error> {
        let Some(bytes) = checkpoint.read(self)? else { return Ok(None) };
        let mut lines = (checkpoint.last_sequence - checkpoint.size + 1..)
            .zip(bytes.split_inclusive(|byte| *byte == b'\n'))
            .peekable();
        let manifests = wanted_numbers.iter().map(|number| {
            let (_, line) = lines.find(|(line_sequence, _)| line_sequence == number)?;
            let manifest = Manifest::decode(&manifest_name(*number), line).ok()?;
            // Each manifest contains the digest of the previous one, so the next line reveals a corrupt copy.
            let matches_next_line = lines.peek().is_none_or(|(_, next_line)| {
                str::from_utf8(next_line).is_ok_and(|next_line| next_line.contains(&digest_of(line)))
            });
            (manifest.sequence == *number && matches_next_line).then_some(manifest)
        });
        Ok(manifests.collect())
    }
}
