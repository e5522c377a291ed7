//! Journal checkpoints. A checkpoint copies the extents (byte ranges of data files) that share an object into dedicated
//! objects per data file, writes the whole replicated state (`Image`), and deletes the objects that are no longer
//! needed.
//!
//! Checkpoints limit the size of the journal and the duration of a failover. They also remove erased records from the
//! bucket.

use host::locked;

use crate::error::Error;
use crate::journal::image::{
    DataFile, Extent, Image, JournalPosition, ObjectId, PlacedExtent, SMALL_TRANSFER_BYTES,
};
use crate::journal::object::{Checkpoint, EXTENT_BYTES_MAX, ObjectBuilder, ObjectName, Sharing};
use crate::journal::{JournalContext, local};
use crate::threads::parallel_map;

/// A log data file whose replicated byte ranges (extents) the checkpoint will merge into fewer objects.
struct FragmentedFile {
    folder: String,
    number: u64,
    file: DataFile,
}

/// Compacts the extents of `checkpoint.image` (the replicated state as of one entry), stores the checkpoint, and
/// deletes the objects that it makes obsolete. Later replication rounds may run concurrently.
pub(super) fn run(shared: &JournalContext, mut checkpoint: Checkpoint) -> Result<(), Error> {
    let position = checkpoint.position();
    let fragmented: Vec<FragmentedFile> = checkpoint
        .image
        .data_files()
        .filter(|(.., file)| file.extents_to_keep() < file.extents.len())
        .map(|(folder, number, file)| FragmentedFile {
            folder: folder.to_owned(),
            number,
            file: file.clone(),
        })
        .collect();
    let all_small = fragmented.iter().all(|input| bytes_to_rewrite(&input.file) < SMALL_TRANSFER_BYTES);
    let threads = if all_small { shared.store.small_concurrency } else { shared.store.large_concurrency };
    let compacted = parallel_map(threads, &fragmented, |input| {
        compact_file(shared, position, &input.folder, &input.file)
    })?;
    let apply_compaction = |image: &mut Image| {
        for (input, extents) in fragmented.iter().zip(&compacted) {
            image.replace_extents(&input.folder, input.number, &input.file.extents, extents);
        }
    };

    apply_compaction(&mut checkpoint.image);
    shared.store.put(ObjectName::Checkpoint(position), &ObjectBuilder::new(0).finish(&checkpoint))?;
    // Fencing check before deleting objects: a new owner that loaded the journal before this checkpoint still needs
    // them.
    shared.ensure_owner()?;
    {
        let mut image = locked(&shared.image);
        // Delete nothing once replication has stopped: a shutdown may have written a handover object for the next
        // owner, which still refers to the objects that this checkpoint replaces.
        shared.progress.ensure_running()?;
        apply_compaction(&mut image);
    }
    shared.store.delete_obsolete(&checkpoint)
}

fn bytes_to_rewrite(file: &DataFile) -> u64 {
    file.extents.iter().skip(file.extents_to_keep()).map(|extent| extent.len).sum()
}

/// Merges the trailing extents (replicated byte ranges) of a data file into objects that hold only this file's bytes.
/// Returns the file's complete new list of extents.
fn compact_file(
    shared: &JournalContext,
    position: JournalPosition,
    folder: &str,
    file: &DataFile,
) -> Result<Vec<Extent>, Error> {
    let kept = file.extents_to_keep();
    let local_file = local::open_data_file(shared.dir.disk(), folder, file).ok();
    let mut extents: Vec<Extent> = file.extents.iter().take(kept).copied().collect();
    let mut remaining = file.placed_extents().skip(kept).peekable();
    while remaining.peek().is_some() {
        // Each new object takes as many extents (replicated byte ranges) as fit into `EXTENT_BYTES_MAX`, and at least
        // one.
        let mut inputs = Vec::new();
        let mut len = 0;
        while let Some(input) =
            remaining.next_if(|next| len == 0 || len + next.extent.len <= EXTENT_BYTES_MAX)
        {
            len += input.extent.len;
            inputs.push(input);
        }
        let id = ObjectId { position, part: shared.next_part() };
        let mut builder = ObjectBuilder::new(len);
        let read_into = |buffer: &mut [u8]| read_extents(shared, local_file.as_ref(), &inputs, buffer);
        extents.push(builder.add_extent(id, Sharing::Dedicated, len, read_into)?);
        shared.store.put(ObjectName::Part(id), &builder.finish(&()))?;
    }
    Ok(extents)
}

/// Fills `buffer` with consecutive extents (replicated byte ranges) of a data file. Prefers the local file, and falls
/// back to the bucket if the file was trimmed or is damaged.
fn read_extents(
    shared: &JournalContext,
    local_file: Option<&host::File>,
    inputs: &[PlacedExtent],
    mut buffer: &mut [u8],
) -> Result<(), Error> {
    for &PlacedExtent { file_offset, extent } in inputs {
        let (target, rest) = buffer.split_at_mut(usize::try_from(extent.len).unwrap_or(0));
        buffer = rest;
        let was_read = local_file.is_some_and(|file| file.read_exact_at(target, file_offset).is_ok());
        if !was_read || crc32fast::hash(target) != extent.crc {
            target.copy_from_slice(&shared.store.get_extent(extent)?);
        }
    }
    Ok(())
}
