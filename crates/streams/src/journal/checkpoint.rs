//! Journal checkpoints. A checkpoint copies the extents (byte ranges of data files) that share an object into dedicated
//! objects per data file, uploads lost extents again, and writes the whole replicated state (`Image`).
//!
//! Checkpoints limit the size of the journal and the duration of a failover. They also let erased records leave the
//! bucket.

use std::collections::BTreeSet;

use host::locked;

use crate::error::Error;
use crate::journal::image::{
    DataFile, Extent, ExtentState, Image, JournalPosition, ObjectId, PlacedExtent, SMALL_TRANSFER_BYTES,
};
use crate::journal::load::catch_damage;
use crate::journal::object::{Checkpoint, EXTENT_BYTES_MAX, ObjectBuilder, ObjectName, Sharing};
use crate::journal::store::Listing;
use crate::journal::{JournalContext, local};
use crate::threads::parallel_map;

/// A log data file whose list of extents the checkpoint changes.
struct Rewrite<'a> {
    shared: &'a JournalContext,
    folder: String,
    number: u64,
    file: DataFile,
}

/// Compacts and repairs the extents of `checkpoint.image`, and stores the checkpoint. Later replication rounds may run
/// concurrently. On success, the objects that it has made obsolete may be deleted.
pub(super) fn write(
    shared: &JournalContext,
    mut checkpoint: Checkpoint,
    listing: &Listing,
    missing: &BTreeSet<ObjectName>,
) -> Result<Checkpoint, Error> {
    let position = checkpoint.position();
    checkpoint.image.mark_lost(|extent| missing.contains(&ObjectName::from_id(extent.source)));
    let rewrites: Vec<Rewrite> = checkpoint
        .image
        .data_files()
        .filter(|(.., file)| file.extents_to_keep() < file.extents.len() || file.has_lost_extents())
        .map(|(folder, number, file)| Rewrite {
            shared,
            folder: folder.to_owned(),
            number,
            file: file.clone(),
        })
        .collect();
    let all_small = rewrites.iter().all(|rewrite| rewrite.bytes() < SMALL_TRANSFER_BYTES);
    let threads = if all_small { shared.store.small_concurrency } else { shared.store.large_concurrency };
    let rewritten = parallel_map(threads, &rewrites, |rewrite| rewrite.run(position, listing))?;
    let apply = |image: &mut Image| {
        for (rewrite, extents) in rewrites.iter().zip(&rewritten) {
            image.replace_extents(&rewrite.folder, rewrite.number, &rewrite.file.extents, extents);
        }
    };

    apply(&mut checkpoint.image);
    shared.store.put_checkpoint(&checkpoint)?;
    // Fencing check before any object is deleted: a new owner that loaded the journal before this checkpoint still
    // needs them.
    shared.ensure_owner()?;
    let mut image = locked(&shared.image);
    // Nothing may be deleted once replication has stopped: a shutdown may have written a handover object for the next
    // owner, which still refers to the objects that this checkpoint replaces.
    shared.progress.ensure_running()?;
    apply(&mut image);
    Ok(checkpoint)
}

/// Returns whether a checkpoint would recover a lost extent.
pub(super) fn can_repair(shared: &JournalContext, listing: &Listing, image: &Image) -> Result<bool, Error> {
    for (folder, number, file) in image.data_files().filter(|(.., file)| file.has_lost_extents()) {
        let rewrite = Rewrite { shared, folder: folder.to_owned(), number, file: file.clone() };
        for placed in file.placed_extents().filter(|placed| placed.extent.state == ExtentState::Lost) {
            if rewrite.is_on_disk(placed) || rewrite.is_back(placed.extent, listing)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl Rewrite<'_> {
    /// Returns how many bytes the rewrite uploads at most.
    fn bytes(&self) -> u64 {
        let kept = self.file.extents_to_keep();
        let extents = self.file.extents.iter().enumerate();
        extents
            .filter(|(index, extent)| *index >= kept || extent.state == ExtentState::Lost)
            .map(|(_, extent)| extent.len)
            .sum()
    }

    /// Uploads the file's trailing and lost extents as objects that hold only this file's bytes. Returns the file's
    /// complete new list of extents.
    fn run(&self, position: JournalPosition, listing: &Listing) -> Result<Vec<Extent>, Error> {
        let kept = self.file.extents_to_keep();
        let mut extents = Vec::new();
        let mut inputs = Vec::new();
        let mut input_bytes = 0;

        for (index, placed) in self.file.placed_extents().enumerate() {
            let mut extent = placed.extent;
            let is_rewritten = match extent.state {
                ExtentState::Intact => index >= kept,
                ExtentState::Lost => self.is_on_disk(placed),
                ExtentState::GivenUp => false,
            };
            if !inputs.is_empty() && (!is_rewritten || input_bytes + extent.len > EXTENT_BYTES_MAX) {
                extents.push(self.upload(position, &std::mem::take(&mut inputs))?);
                input_bytes = 0;
            }

            if is_rewritten {
                inputs.push(placed);
                input_bytes += extent.len;
                continue;
            }
            if extent.state == ExtentState::Lost && self.is_back(extent, listing)? {
                extent.state = ExtentState::Intact;
            }
            extents.push(extent);
        }

        if !inputs.is_empty() {
            extents.push(self.upload(position, &inputs)?);
        }
        Ok(extents)
    }

    fn is_on_disk(&self, placed: PlacedExtent) -> bool {
        local::read_extent(self.shared.dir.disk(), &self.folder, &self.file, placed).is_some()
    }

    /// Returns whether somebody has put a lost extent's object back, so that the file can be fetched. If the local file
    /// exists without these bytes, the extent stays lost until the next start restores the log again.
    fn is_back(&self, extent: Extent, listing: &Listing) -> Result<bool, Error> {
        Ok(listing.contains(ObjectName::from_id(extent.source))
            && local::is_stand_in(self.shared.dir.disk(), &self.folder, &self.file)
            && catch_damage(self.shared.store.get_extent(extent))?.is_ok())
    }

    /// Uploads consecutive extents as one.
    fn upload(&self, position: JournalPosition, inputs: &[PlacedExtent]) -> Result<Extent, Error> {
        let len = inputs.iter().map(|input| input.extent.len).sum();
        let id = ObjectId { position, part: self.shared.next_part() };
        let mut builder = ObjectBuilder::new(len);
        let extent =
            builder.add_extent(id, Sharing::Dedicated, len, |buffer| self.read_extents(inputs, buffer))?;
        self.shared.store.put(ObjectName::Part(id), &builder.finish(&()))?;
        Ok(extent)
    }

    /// Fills `buffer` with consecutive extents. Prefers the local file, and falls back to the bucket if the file was
    /// trimmed or is damaged.
    fn read_extents(&self, inputs: &[PlacedExtent], mut buffer: &mut [u8]) -> Result<(), Error> {
        let local_file = local::open_data_file(self.shared.dir.disk(), &self.folder, &self.file).ok();
        for &PlacedExtent { file_offset, extent } in inputs {
            let (target, rest) = buffer.split_at_mut(usize::try_from(extent.len).unwrap_or(0));
            buffer = rest;
            let was_read =
                local_file.as_ref().is_some_and(|file| file.read_exact_at(target, file_offset).is_ok());
            if was_read && crc32fast::hash(target) == extent.crc {
                continue;
            }
            let downloaded = self.shared.store.get_extent(extent);
            if matches!(downloaded, Err(Error::Tables(sealer::Error::Damaged { .. }))) {
                // This checkpoint fails, and the next one leaves the extent as it is.
                locked(&self.shared.image).mark_lost(|other| other.has_same_location(extent));
            }
            target.copy_from_slice(&downloaded?);
        }
        Ok(())
    }
}
